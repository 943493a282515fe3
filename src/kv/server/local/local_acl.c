/* SPDX-License-Identifier: Apache-2.0 */
/* ACL: the node's users (kv/server/users.h) in Redis' terms. It changes none of them. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/server/local.h"
#include "net/addr.h"
#include "skein/shard.h"

#define PASSWORD_BITS_MAX 4096
/* As in Redis. */
#define LOG_ENTRIES_MAX 128u
#define LOG_GROUPING_MS 60000u
#define LOG_COUNT_DEFAULT 10

struct kv_acl_log {
    struct refusal {
        const struct kv_command *command; /* NULL: a login */
        bool in_multi;
        char user[KV_USER_NAME_BYTES_MAX + 1];
        char client[NET_ADDR_TEXT_BYTES + 40];
        uint64_t id, count, first_ms, last_ms;
    } entries[LOG_ENTRIES_MAX]; /* newest first */
    uint32_t count;
    uint64_t next_id;
};

static const char *const rules[] = {[KV_RIGHTS_READ] = "+@all -@write -@admin",
                                    [KV_RIGHTS_WRITE] = "+@all -@admin",
                                    [KV_RIGHTS_ADMIN] = "+@all"};

static bool
is_named(const struct kv_user *user, struct kv_arg name)
{
    return strlen(user->name) == name.count && memcmp(user->name, name.data, name.count) == 0;
}

static struct kv_arg
name_of(const struct kv_user *user)
{
    return (struct kv_arg){(const uint8_t *)user->name, strlen(user->name)};
}

/* A node without users has the default user, who needs no password. */
static const struct kv_user *
user_at(const struct kv_access *access, size_t index)
{
    static const struct kv_user anybody = {.name = KV_USER_DEFAULT, .rights = KV_RIGHTS_ADMIN};
    if (!access->has_passwords)
        return index == 0 ? &anybody : NULL;
    return index < access->users.count ? &access->users.list[index] : NULL;
}

/* A user with several passwords has several rows, of which this is the first. */
static const struct kv_user *
find_user(const struct kv_access *access, struct kv_arg name)
{
    const struct kv_user *user;
    for (size_t i = 0; (user = user_at(access, i)) && !is_named(user, name); i++)
        continue;
    return user;
}

enum kv_rights
kv_access_rights_of(const struct kv_access *access, struct kv_arg name)
{
    const struct kv_user *user = find_user(access, name);
    return user ? user->rights : KV_RIGHTS_NONE;
}

static void
acl_whoami(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_local_bulk(local, local->conn->user.name);
}

/* USERS and LIST. Digests of passwords are never shown. */
static void
acl_users(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_access *access = &local->face->access;
    const struct kv_user *user;
    struct wire_writer line = {0};
    uint64_t count = 0;
    for (size_t i = 0; (user = user_at(access, i)); i++)
        count += find_user(access, name_of(user)) == user;
    kv_reply_array(local->out, count);
    for (size_t i = 0; (user = user_at(access, i)); i++) {
        if (find_user(access, name_of(user)) != user)
            continue;
        line.count = 0;
        if (kv_local_is(&argv[1], "users"))
            kv_local_printf(&line, "%s", user->name);
        else
            kv_local_printf(&line, "user %s on %s~* &* %s", user->name,
                            access->has_passwords ? "" : "nopass ", rules[user->rights]);
        kv_reply_bulk(local->out, line.data, line.count);
    }
    wire_writer_deinit(&line);
}

static void
acl_getuser(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_user *user = find_user(&local->face->access, argv[2]);
    bool open = !local->face->access.has_passwords;
    if (!user) {
        kv_reply_null(local->out);
        return;
    }
    kv_local_map(local, 6);
    kv_local_bulk(local, "flags");
    kv_local_set(local, 1 + open);
    kv_local_bulk(local, "on");
    if (open)
        kv_local_bulk(local, "nopass");
    kv_local_bulk(local, "passwords");
    kv_reply_array(local->out, 0);
    const char *const rest[] = {"commands", rules[user->rights], "keys", "~*", "channels",
                                "&*",       "selectors"};
    for (size_t i = 0; i < BASE_COUNT_OF(rest); i++)
        kv_local_bulk(local, rest[i]);
    kv_reply_array(local->out, 0);
}

static void
acl_cat(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    int category = argc == 3 ? kv_category_find(argv[2]) : -1;
    if (argc > 3) {
        kv_local_wrong_arity(local, "acl", "cat");
    } else if (argc == 2) {
        kv_reply_array(local->out, KV_REDIS_CATEGORY_COUNT);
        for (size_t i = 0; i < KV_REDIS_CATEGORY_COUNT; i++)
            kv_local_bulk(local, kv_category_names[i]);
    } else if (category < 0) {
        kv_local_error_about(local, "ERR Unknown category '", &argv[2], "'");
    } else {
        kv_local_command_names(local, UINT32_C(1) << category, NULL);
    }
}

static void
acl_dryrun(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_user *user = find_user(&local->face->access, argv[2]);
    const struct kv_command *command = kv_command_find(argv[3]);
    if (!user) {
        kv_local_error_about(local, "ERR User '", &argv[2], "' not found");
    } else if (!command) {
        kv_local_error_about(local, "ERR Command '", &argv[3], "' not found");
    } else if (!kv_command_arity_ok(command, argc - 3)) {
        kv_reply_wrong_arity(local->out, command);
    } else if (user->rights >= kv_rights_needed(command, argv + 3, argc - 3) ||
               kv_command_read_only_name(command)) {
        kv_reply_simple(local->out, "OK");
    } else {
        struct wire_writer text = {0};
        kv_local_printf(&text, "User %s has no permissions to run the '%s' command", user->name,
                        command->name);
        kv_reply_bulk(local->out, text.data, text.count);
        wire_writer_deinit(&text);
    }
}

static void
acl_genpass(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    uint8_t digits[PASSWORD_BITS_MAX / 4];
    int64_t bits = 256;
    if (argc > 3) {
        kv_local_wrong_arity(local, "acl", "genpass");
    } else if (argc == 3 && !kv_resp_integer(argv[2].data, argv[2].count, &bits)) {
        kv_reply_error(local->out, "ERR value is not an integer or out of range");
    } else if (bits < 1 || bits > PASSWORD_BITS_MAX) {
        kv_reply_errorf(local->out,
                        "ERR ACL GENPASS argument must be the number of bits for the output "
                        "password, a positive number up to %d",
                        PASSWORD_BITS_MAX);
    } else {
        size_t count = (size_t)(bits + 3) / 4;
        skein_entropy(digits, count);
        for (size_t i = 0; i < count; i++)
            digits[i] = (uint8_t) "0123456789abcdef"[digits[i] & 15];
        kv_reply_bulk(local->out, digits, count);
    }
}

static void
acl_change(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_error(local->out, "ERR users are defined by the file of --users-file, which is read "
                               "again when it changes");
}

static void
acl_deluser(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 2; i < argc; i++) {
        if (find_user(&local->face->access, argv[i])) {
            acl_change(local, argv, argc);
            return;
        }
    }
    kv_reply_integer(local->out, 0);
}

void
kv_acl_log_add(struct kv_conn *conn, struct kv_arg user, const struct kv_command *command)
{
    struct kv_access *access = &conn->face->access;
    struct kv_acl_log *log = access->log = access->log ? access->log : mem_zalloc(sizeof(*log));
    uint64_t now_ms = skein_wall_ns() / 1000000;
    struct refusal new = {command, conn->multi.open, .first_ms = now_ms, .last_ms = now_ms};
    char peer[NET_ADDR_TEXT_BYTES];
    /* An unknown name may be a password in the wrong place. */
    if (command || find_user(access, user))
        snprintf(new.user, sizeof(new.user), "%.*s", (int)user.count, (const char *)user.data);
    else
        snprintf(new.user, sizeof(new.user), "(unknown)");
    snprintf(new.client, sizeof(new.client), "id=%" PRIu64 " addr=%s", conn->id,
             net_addr_format(&conn->peer, peer));
    uint32_t at = 0;
    for (const struct refusal *old = log->entries; at < log->count; at++, old++)
        if (old->command == command &&
            old->in_multi == new.in_multi &&strcmp(old->user, new.user) == 0 &&
            now_ms - old->last_ms < LOG_GROUPING_MS)
            break;
    if (at < log->count) {
        new.id = log->entries[at].id;
        new.count = log->entries[at].count;
        new.first_ms = log->entries[at].first_ms;
    } else {
        new.id = log->next_id++;
        log->count += log->count < LOG_ENTRIES_MAX;
        at = log->count - 1;
    }
    new.count++;
    memmove(log->entries + 1, log->entries, at * sizeof(new));
    log->entries[0] = new;
}

static void
put_refusal(struct kv_local *local, const struct refusal *refusal)
{
    uint64_t now_ms = skein_wall_ns() / 1000000;
    uint64_t age_ms = now_ms > refusal->last_ms ? now_ms - refusal->last_ms : 0;
    const char *const texts[][2] = {{"reason", refusal->command ? "command" : "auth"},
                                    {"context", refusal->in_multi ? "multi" : "toplevel"},
                                    {"object", refusal->command ? refusal->command->name : "AUTH"},
                                    {"username", refusal->user},
                                    {"client-info", refusal->client}};
    static const char *const names[] = {"count", "entry-id", "timestamp-created",
                                        "timestamp-last-updated"};
    const uint64_t numbers[] = {refusal->count, refusal->id, refusal->first_ms, refusal->last_ms};
    char age[32];
    kv_local_map(local, BASE_COUNT_OF(texts) + BASE_COUNT_OF(names) + 1);
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        kv_local_bulk(local, names[i]);
        kv_reply_integer(local->out, (int64_t)numbers[i]);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++) {
        kv_local_bulk(local, texts[i][0]);
        kv_local_bulk(local, texts[i][1]);
    }
    kv_local_bulk(local, "age-seconds");
    snprintf(age, sizeof(age), "%.3f", (double)age_ms / 1000);
    if (local->conn->resp3)
        kv_local_printf(local->out, ",%s\r\n", age);
    else
        kv_local_bulk(local, age);
}

static void
acl_log(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_acl_log *log = local->face->access.log;
    int64_t wanted = LOG_COUNT_DEFAULT;
    if (argc > 3) {
        kv_local_wrong_arity(local, "acl", "log");
    } else if (argc == 3 && kv_local_is(&argv[2], "reset")) {
        if (log)
            log->count = 0;
        kv_reply_simple(local->out, "OK");
    } else if (argc == 3 && !kv_resp_integer(argv[2].data, argv[2].count, &wanted)) {
        kv_reply_error(local->out, "ERR value is not an integer or out of range");
    } else {
        uint32_t count = !log || wanted < 0    ? 0
                         : wanted < log->count ? (uint32_t)wanted
                                               : log->count;
        kv_reply_array(local->out, count);
        for (uint32_t i = 0; i < count; i++)
            put_refusal(local, &log->entries[i]);
    }
}

void
kv_local_acl(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const char refused[] = "Refused; edit the users file instead.";
    static const struct kv_subcommand rows[] = {
        {"cat", -2, acl_cat, "[<category>]", "List the categories, or the commands of one."},
        {"deluser", -3, acl_deluser, "<username> ...", "Refused for a user who exists."},
        {"dryrun", -4, acl_dryrun, "<username> <command> [<arg> ...]",
         "Report whether the user may run the command."},
        {"genpass", -2, acl_genpass, "[<bits>]", "Generate a random password."},
        {"getuser", 3, acl_getuser, "<username>", "Describe a user."},
        {"list", 2, acl_users, "", "Describe all users."},
        {"load", 2, acl_change, "", refused},
        {"log", -2, acl_log, "[<count> | RESET]", "List the newest refused logins and commands."},
        {"save", 2, acl_change, "", refused},
        {"setuser", -3, acl_change, "<username> [<rule> ...]", refused},
        {"users", 2, acl_users, "", "List the names of all users."},
        {"whoami", 2, acl_whoami, "", "Return the user of this connection."}};
    kv_local_dispatch(local, "ACL", rows, BASE_COUNT_OF(rows), argv, argc);
}
