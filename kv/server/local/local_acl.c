/* SPDX-License-Identifier: Apache-2.0 */
/* ACL: the users of the cluster, and those of this node's files, in Redis' terms. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/server/access/acl_cache.h"
#include "kv/server/local.h"
#include "skein/shard.h"

#define PASSWORD_BITS_MAX 4096
#define NAME_BYTES (KV_USER_NAME_BYTES_MAX + 1)
#define FROM_FILES                                                                                \
    "ERR this user is defined by --requirepass or the file of --users-file, which is read again " \
    "when it changes"

static bool
is_named(struct kv_arg name, const char *text)
{
    return name.count == strlen(text) && memcmp(name.data, text, name.count) == 0;
}

/* Replies with @text, and empties it. */
static void
put_text(struct kv_local *local, struct wire_writer *text)
{
    kv_reply_bulk(local->out, text->data, text->count);
    wire_writer_deinit(text);
}

/* ---- describing ---- */

static void
acl_whoami(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_local_bulk(local, local->conn->user.name);
}

static void
add_name(struct wire_writer *names, struct kv_arg name)
{
    uint8_t *place = wire_put_space(names, NAME_BYTES);
    memset(place, 0, NAME_BYTES);
    memcpy(place, name.data, name.count);
}

static void
add_name_of_record(void *names, struct bytes record)
{
    struct kv_account account;
    if (kv_account_decode(record, &account))
        add_name(names, account.name);
}

static int
compare_names(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* USERS and LIST. A name may come from several lines of a file and from the cluster. */
static void
acl_users(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_users *listed = &local->server->access.users;
    struct kv_acl_cache *cache = local->server->options.acl_cache;
    struct wire_writer names = {0}, lines = {0}, line = {0};
    uint64_t count = 0;
    kv_access_learn(local->server);
    add_name(&names, kv_arg_of(KV_USER_DEFAULT));
    for (size_t i = 0; i < listed->count; i++)
        add_name(&names, kv_arg_of(listed->list[i].name));
    if (cache && cache->view(cache).registry)
        registry_each(cache->view(cache).registry, ACCESS_USERS, add_name_of_record, &names);
    qsort(names.data, names.count / NAME_BYTES, NAME_BYTES, compare_names);
    for (size_t at = 0; at < names.count; at += NAME_BYTES) {
        const char *name = (const char *)names.data + at;
        struct kv_account account;
        if ((at > 0 && strcmp(name, name - NAME_BYTES) == 0) ||
            !kv_access_find(local->server, kv_arg_of(name), &account))
            continue;
        line.count = 0;
        if (kv_local_is(&argv[1], "users"))
            wire_put_raw(&line, name, strlen(name));
        else
            kv_account_describe(&account, &line);
        kv_reply_bulk(&lines, line.data, line.count);
        bytes_unref(&account.record);
        count++;
    }
    kv_reply_array(local->out, count);
    wire_put_raw(local->out, lines.data, lines.count);
    wire_writer_deinit(&names);
    wire_writer_deinit(&lines);
    wire_writer_deinit(&line);
}

static void
put_selector(struct kv_local *local, struct kv_arg selector)
{
    struct wire_writer text = {0};
    kv_local_bulk(local, "commands");
    kv_selector_describe_commands(selector, &text);
    put_text(local, &text);
    kv_local_bulk(local, "keys");
    kv_selector_describe_keys(selector, &text);
    put_text(local, &text);
    kv_local_bulk(local, "channels");
    kv_selector_describe_channels(selector, &text);
    put_text(local, &text);
}

static void
acl_getuser(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct wire_writer text = {0};
    struct kv_account account;
    struct kv_arg selector;
    uint64_t other_count = 0;
    kv_access_learn(local->server);
    if (!kv_access_find(local->server, argv[2], &account)) {
        kv_reply_null(local->out);
        return;
    }
    kv_local_map(local, 6);
    kv_local_bulk(local, "flags");
    kv_local_set(local, 1u + account.needs_no_password);
    kv_local_bulk(local, account.is_on ? "on" : "off");
    if (account.needs_no_password)
        kv_local_bulk(local, "nopass");
    kv_local_bulk(local, "passwords");
    kv_reply_array(local->out, account.digests.count / DIGEST_BYTES);
    for (size_t n = 0; n < account.digests.count / DIGEST_BYTES; n++) {
        kv_account_describe_digest(&account, n, &text);
        put_text(local, &text);
    }
    for (struct kv_arg rest = account.rules; kv_rules_next_selector(&rest, &selector);)
        other_count++;
    kv_rules_next_selector(&account.rules, &selector);
    put_selector(local, selector);
    kv_local_bulk(local, "selectors");
    kv_reply_array(local->out, other_count);
    for (uint64_t n = 0; n < other_count; n++) {
        kv_rules_next_selector(&account.rules, &selector);
        kv_local_map(local, 3);
        put_selector(local, selector);
    }
    bytes_unref(&account.record);
}

/* Appends the command, or those of its subcommands that are in @category. Returns how many. */
static uint64_t
list_in_category(const struct kv_command *command, uint32_t category, struct wire_writer *out)
{
    char name[KV_REQUEST_NAME_BYTES];
    uint64_t count = 0;
    if (!command->subcommands && kv_command_categories(command, NULL) & category) {
        kv_reply_bulk(out, command->name, strlen(command->name));
        count++;
    }
    for (const struct kv_subcommands *some = command->subcommands; some && some->names; some++) {
        for (const char *names = some->names; *names;) {
            const struct kv_arg argv[] = {kv_arg_of(command->name), kv_subcommand_next(&names)};
            struct kv_request request = kv_request_of(command, argv, 2);
            if (!(request.categories & category))
                continue;
            kv_reply_bulk(out, name, strlen(kv_request_name(&request, name)));
            count++;
        }
    }
    return count;
}

static void
put_category(struct kv_local *local, uint32_t category)
{
    const struct kv_command *command;
    struct wire_writer names = {0};
    uint64_t count = 0;
    for (size_t i = 0; (command = kv_command_at(i)); i++)
        count += list_in_category(command, category, &names);
    kv_reply_array(local->out, count);
    wire_put_raw(local->out, names.data, names.count);
    wire_writer_deinit(&names);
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
        put_category(local, UINT32_C(1) << category);
    }
}

static void
put_verdict(struct kv_local *local, const struct kv_account *account,
            const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_request request;
    struct wire_writer text = {0};
    char name[KV_REQUEST_NAME_BYTES];
    struct kv_verdict verdict = kv_access_judge(account->rules, command, argv, argc, &request);
    if (verdict.refusal == KV_ALLOWED) {
        kv_reply_simple(local->out, "OK");
        return;
    }
    kv_local_printf(&text, "This user has no permissions to ");
    if (verdict.refusal == KV_REFUSED_COMMAND) {
        kv_local_printf(&text, "run the '%s' command", kv_request_name(&request, name));
    } else {
        kv_local_printf(&text, "access the '");
        wire_put_raw(&text, verdict.object.data, verdict.object.count);
        kv_local_printf(&text, "' %s", verdict.refusal == KV_REFUSED_KEY ? "key" : "channel");
    }
    put_text(local, &text);
}

static void
acl_dryrun(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_command_find(argv[3]);
    struct kv_account account;
    kv_access_learn(local->server);
    if (!kv_access_find(local->server, argv[2], &account))
        kv_local_error_about(local, "ERR User '", &argv[2], "' not found");
    else if (!command)
        kv_local_error_about(local, "ERR Command '", &argv[3], "' not found");
    else if (!kv_command_arity_ok(command, argc - 3))
        kv_reply_wrong_arity(local->out, command);
    else
        put_verdict(local, &account, command, argv + 3, argc - 3);
    bytes_unref(&account.record);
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

/* ---- changing ---- */

static bool
allows_as_much(const struct kv_account *account, struct kv_arg rules)
{
    return kv_rules_cover(account->is_on ? account->rules : (struct kv_arg){0}, rules);
}

/* Whether tokens or keys could do more by their own role once their user is deleted. */
static bool
restricts_credentials(struct kv_acl_cache *cache, const struct kv_account *account,
                      char out_why[512])
{
    enum skein_role role = cache->role_without_user(
        cache->view(cache), bytes_borrow(account->name.data, account->name.count));
    if (role == SKEIN_ROLE_NONE || allows_as_much(account, kv_preset_rules((enum kv_preset)role)))
        return false;
    snprintf(out_why, 512,
             "ERR without the user '%.*s', a token or key of that name would have the role %s "
             "again; revoke it first, or change its rules with ACL SETUSER",
             (int)account->name.count, (const char *)account->name.data,
             kv_preset_name((enum kv_preset)role));
    return true;
}

/* The same for a certificate, which without its user is a client without credentials. */
static bool
restricts_certificate(const struct kv_server *server, const struct kv_account *account,
                      char out_why[512])
{
    struct kv_account anybody;
    if (!kv_account_name_is_certificate(account->name) || !kv_access_is_open(server))
        return false;
    bool gains = kv_access_find(server, kv_arg_of(KV_USER_DEFAULT), &anybody) &&
                 !allows_as_much(account, anybody.rules);
    bytes_unref(&anybody.record);
    if (gains)
        snprintf(out_why, 512,
                 "ERR without the user '%.*s', its certificate would have the rights of the user "
                 "'default'; to shut it out use ACL SETUSER with off, or first close 'default'",
                 (int)account->name.count, (const char *)account->name.data);
    return gains;
}

/* Makes the user's new record, which is empty without @rules. False, with @out_why, if refused. */
static bool
make_record(const struct kv_server *server, const struct kv_account *account,
            const struct kv_arg *rules, uint32_t count, struct wire_writer *out_record,
            char out_why[512])
{
    bool exists = account->record.count > 0;
    if (!rules)
        return !exists || !(restricts_credentials(server->options.acl_cache, account, out_why) ||
                            restricts_certificate(server, account, out_why));
    if (!exists && kv_account_may_hold_password(account->name)) {
        snprintf(out_why, 512,
                 "ERR the name looks like a password rule; the user's name comes first, as in ACL "
                 "SETUSER name on >password");
        return false;
    }
    return kv_account_edit(account, rules, count, out_record, out_why);
}

/* Reads the user's newest record, edits it, and swaps it in unless it has changed meanwhile.
 * Without @rules it deletes the user. **Returns** 0; 1 if there was nothing to change;
 * -SKEIN_ENOTFOUND after a concurrent change; -SKEIN_EREFUSED with @out_why; an error of the
 * replica. */
static int
try_change(struct kv_server *server, struct kv_arg name, const struct kv_arg *rules, uint32_t count,
           uint64_t deadline_ns, char out_why[512])
{
    struct kv_acl_cache *cache = server->options.acl_cache;
    struct kv_account account;
    struct wire_writer record = {0};
    char record_name[ACCESS_RECORD_NAME_BYTES];
    int rc = cache->sync(cache, deadline_ns);
    if (rc < 0 || !cache->view(cache).registry)
        return rc == 0 || rc == -SKEIN_ENOTFOUND || rc == -SKEIN_EUNKNOWN ? -SKEIN_ENOLEADER : rc;
    if (!kv_access_find(server, name, &account))
        account = (struct kv_account){.name = name};
    if (!make_record(server, &account, rules, count, &record, out_why))
        rc = -SKEIN_EREFUSED;
    else if (record.count == account.record.count &&
             (record.count == 0 || memcmp(record.data, account.record.data, record.count) == 0))
        rc = 1;
    int bytes = snprintf(record_name, sizeof(record_name), ACCESS_USERS "%.*s", (int)name.count,
                         (const char *)name.data);
    const struct registry_update update = {.action = REGISTRY_SWAP,
                                           .name = bytes_borrow(record_name, (size_t)bytes),
                                           .value = bytes_borrow(record.data, record.count),
                                           .expected = account.record};
    if (rc == 0)
        rc = cache->update(cache, &update, deadline_ns);
    wire_writer_deinit(&record);
    bytes_unref(&account.record);
    return rc;
}

/* **Returns** as try_change. After a negative code the error has been replied. */
static int
change(struct kv_local *local, struct kv_arg name, const struct kv_arg *rules, uint32_t count)
{
    struct kv_server *server = local->server;
    struct kv_acl_cache *cache = server->options.acl_cache;
    uint64_t deadline_ns = skein_deadline_in(server->options.command_timeout_ns);
    char why[512];
    int rc;
    if (!cache) {
        kv_reply_error(local->out, "ERR this node keeps no users");
        return -SKEIN_EREFUSED;
    }
    /* Every node must apply the change and enforce the rules. */
    if (kv_conn_refuse_without(local->conn, KV_FEATURE_USERS))
        return -SKEIN_EFORMAT;
    do
        rc = try_change(server, name, rules, count, deadline_ns, why);
    while (rc == -SKEIN_ENOTFOUND && skein_now_ns() < deadline_ns);
    if (rc == 0) /* a follower hears the outcome before it has applied the entry */
        (void)cache->sync(cache, deadline_ns);
    kv_access_follow(server, false);
    if (rc == -SKEIN_EREFUSED)
        kv_reply_error(local->out, why);
    else if (rc == -SKEIN_EAGAIN)
        kv_reply_errorf(local->out, "ERR the cluster has %u users, tokens and grants; remove some",
                        REGISTRY_RECORD_COUNT_MAX);
    else if (rc == -SKEIN_EFORMAT)
        kv_reply_error(local->out, "NOTYET creating the first user needs every member to be up");
    else if (rc < 0)
        kv_conn_error(local->out, rc == -SKEIN_ENOTFOUND ? -SKEIN_EBUSY : rc, false,
                      server->options.command_timeout_ns);
    return rc;
}

static void
acl_setuser(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_login *own = &local->conn->user;
    bool was_kept = own->is_kept;
    if (!kv_account_name_ok(argv[2])) {
        kv_reply_error(local->out, argv[2].count == 0 || argv[2].count > KV_USER_NAME_BYTES_MAX
                                       ? "ERR a user's name must have 1 to 64 bytes"
                                       : "ERR Usernames can't contain spaces or null characters");
        return;
    }
    if (kv_users_named(&local->server->access.users, argv[2])) {
        kv_reply_error(local->out, FROM_FILES);
        return;
    }
    /* A script that closes the user "default" usually has more to do afterwards. */
    own->is_kept |= own->proof != KV_BY_TOKEN && is_named(argv[2], own->name);
    int rc = change(local, argv[2], argv + 3, argc - 3);
    struct kv_account account;
    bool has_access = kv_access_find(local->server, kv_arg_of(own->name), &account) &&
                      account.is_on && (own->proof != KV_BY_DEFAULT || account.needs_no_password);
    bytes_unref(&account.record);
    own->is_kept = was_kept || (own->is_kept && !has_access);
    if (rc >= 0)
        kv_reply_simple(local->out, "OK");
}

static void
acl_deluser(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    int64_t count = 0;
    for (uint32_t i = 2; i < argc; i++) {
        bool is_listed = kv_users_named(&local->server->access.users, argv[i]);
        if (!is_listed && !is_named(argv[i], KV_USER_DEFAULT))
            continue;
        kv_reply_error(local->out,
                       is_listed ? FROM_FILES : "ERR The 'default' user cannot be removed");
        return;
    }
    for (uint32_t i = 2; i < argc; i++) {
        int rc = kv_account_name_ok(argv[i]) ? change(local, argv[i], NULL, 0) : 1;
        if (rc < 0)
            return;
        count += rc == 0;
    }
    kv_reply_integer(local->out, count);
}

static void
acl_save(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_simple(local->out, "OK");
}

static void
acl_load(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_error(local->out, "ERR there is no ACL file: the users of ACL SETUSER are replicated, "
                               "and the file of --users-file is read again when it changes");
}

void
kv_local_acl(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"cat", -2, acl_cat, "[<category>]", "List the categories, or the commands of one."},
        {"deluser", -3, acl_deluser, "<username> ...",
         "Delete users, and close their connections."},
        {"dryrun", -4, acl_dryrun, "<username> <command> [<arg> ...]",
         "Report whether the user may run the command."},
        {"genpass", -2, acl_genpass, "[<bits>]", "Generate a random password."},
        {"getuser", 3, acl_getuser, "<username>", "Describe a user."},
        {"list", 2, acl_users, "", "Describe all users."},
        {"load", 2, acl_load, "", "Refused, because there is no ACL file."},
        {"log", -2, kv_local_acl_log, "[<count> | RESET]",
         "List the newest refused logins and commands."},
        {"save", 2, acl_save, "", "Accepted; every change is durable already."},
        {"setuser", -3, acl_setuser, "<username> [<rule> ...]",
         "Create or change a user of the cluster."},
        {"users", 2, acl_users, "", "List the names of all users."},
        {"whoami", 2, acl_whoami, "", "Return the user of this connection."}};
    kv_local_dispatch(local, "ACL", rows, BASE_COUNT_OF(rows), argv, argc);
}
