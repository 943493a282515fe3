/* SPDX-License-Identifier: Apache-2.0 */
/* ACL: the node's users (kv/server/users.h) in Redis' terms. It changes none of them. */
#include <string.h>

#include "kv/command/docs.h"
#include "kv/server/local.h"
#include "skein/shard.h"

#define PASSWORD_BITS_MAX 4096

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
    return index < access->has_passwords ? &access->users.list[index] : NULL;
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
        kv_reply_array(local->out, KV_CATEGORY_COUNT);
        for (size_t i = 0; i < KV_CATEGORY_COUNT; i++)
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

void
kv_local_acl(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const char refused[] = "Refused; edit the users file instead.";
    static const struct kv_subcommand rows[] = {
        {"cat", -2, acl_cat, "[<category>]", "List the categories, or the commands of one."},
        {"deluser", -3, acl_change, "<username> ...", refused},
        {"dryrun", -4, acl_dryrun, "<username> <command> [<arg> ...]",
         "Report whether the user may run the command."},
        {"genpass", -2, acl_genpass, "[<bits>]", "Generate a random password."},
        {"getuser", 3, acl_getuser, "<username>", "Describe a user."},
        {"list", 2, acl_users, "", "Describe all users."},
        {"load", 2, acl_change, "", refused},
        {"save", 2, acl_change, "", refused},
        {"setuser", -3, acl_change, "<username> [<rule> ...]", refused},
        {"users", 2, acl_users, "", "List the names of all users."},
        {"whoami", 2, acl_whoami, "", "Return the user of this connection."}};
    kv_local_dispatch(local, "ACL", rows, BASE_COUNT_OF(rows), argv, argc);
}
