/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/guard.h"

#include <inttypes.h>
#include <stdio.h>

#include "cluster/admin/access.h"
#include "kv/server/local.h"

#define AUDIT_BYTES_MAX 2048

struct rule {
    const char *command;
    enum skein_role role;
    enum { TOKENS_ONLY, READS, CHANGES } kind; /* the other two bind anonymous clients too */
    const char *subcommands[10];               /* none: the whole command */
};

/* For a token, whatever is not listed needs admin. */
static const struct rule rules[] = {
    {"auth", SKEIN_ROLE_NONE},
    {"hello", SKEIN_ROLE_NONE},
    {"quit", SKEIN_ROLE_NONE},
    {"reset", SKEIN_ROLE_NONE},
    {"ping", SKEIN_ROLE_OBSERVER},
    {"info", SKEIN_ROLE_OBSERVER},
    {"command", SKEIN_ROLE_OBSERVER},
    {"client", SKEIN_ROLE_OBSERVER, TOKENS_ONLY, {"capa", "getname", "id", "setinfo", "setname"}},
    {"skein", SKEIN_ROLE_OBSERVER, TOKENS_ONLY, {"help", "leader", "slot"}},
    {"skein", SKEIN_ROLE_NONE, TOKENS_ONLY, {"api"}}, /* it checks the operation's role */
    {"config", SKEIN_ROLE_MONITOR, READS, {"get"}},
    {"skein", SKEIN_ROLE_ADMIN, TOKENS_ONLY, {"once", "read", "session"}},
    {"skein", SKEIN_ROLE_ADMIN, READS},
    {"config", SKEIN_ROLE_ADMIN, CHANGES, {"set", "rewrite", "resetstat"}},
};

static struct rule
rule_of(const struct kv_arg *argv, uint32_t argc)
{
    enum skein_role role;
    bool changes;
    if (kv_local_is(&argv[0], "skein") && kv_manage_rule(argv, argc, &role, &changes))
        return (struct rule){"skein", role, changes ? CHANGES : READS};
    for (size_t i = 0; i < BASE_COUNT_OF(rules); i++) {
        const char *const *subcommands = rules[i].subcommands;
        if (!kv_local_is(&argv[0], rules[i].command))
            continue;
        if (!subcommands[0])
            return rules[i];
        for (size_t k = 0; argc > 1 && k < BASE_COUNT_OF(rules[i].subcommands) && subcommands[k];
             k++)
            if (kv_local_is(&argv[1], subcommands[k]))
                return rules[i];
    }
    return (struct rule){"", SKEIN_ROLE_ADMIN};
}

/* Whether any rule for the command binds anonymous clients. */
static bool
manages(const struct kv_command *command)
{
    return command && (strcmp(command->name, "skein") == 0 || strcmp(command->name, "config") == 0);
}

bool
kv_guard_is_token(const struct kv_face *face, struct kv_arg password)
{
    size_t count = strlen(ACCESS_TOKEN_PREFIX);
    return face->options.guard && password.count > count &&
           memcmp(password.data, ACCESS_TOKEN_PREFIX, count) == 0;
}

bool
kv_guard_permits(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_face *face = conn->face;
    uint64_t token_id = conn->user.token_id;
    if (!face->options.guard || (!token_id && (face->access.has_passwords || !manages(command))))
        return true;
    const struct rule rule = rule_of(conn->parser.argv, conn->parser.argc);
    return (!token_id && rule.kind == TOKENS_ONLY) ||
           face->options.guard->role(face, token_id) >= rule.role;
}

static const char *
actor_of(const struct kv_conn *conn, char out[KV_USER_NAME_BYTES_MAX + 32])
{
    const struct kv_user *user = &conn->user;
    if (user->token_id)
        snprintf(out, KV_USER_NAME_BYTES_MAX + 32, "token:%s:%016" PRIx64, user->name,
                 user->token_id);
    else
        snprintf(out, KV_USER_NAME_BYTES_MAX + 32, "user:%s", user->name);
    return user->token_id || conn->face->access.has_passwords ? out : "anonymous";
}

void
kv_guard_deny(struct kv_conn *conn, const struct kv_command *command)
{
    enum skein_role role = conn->face->options.guard->role(conn->face, conn->user.token_id);
    char actor[KV_USER_NAME_BYTES_MAX + 32];
    kv_guard_audit(conn, conn->parser.argv, conn->parser.argc,
                   (struct kv_arg){(const uint8_t *)"-", 1});
    kv_reply_errorf(
        conn_buffer_out(conn),
        "NOPERM this user has no permissions to run the '%s' command: it needs the role "
        "%s, and %s has the role %s",
        command ? command->name : "unknown",
        skein_role_name(rule_of(conn->parser.argv, conn->parser.argc).role), actor_of(conn, actor),
        skein_role_name(role));
}

static bool
begins(struct kv_arg text, const char *word)
{
    return text.count >= strlen(word) && memcmp(text.data, word, strlen(word)) == 0;
}

void
kv_guard_audit(const struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc,
               struct kv_arg reply)
{
    struct kv_guard *guard = conn->face->options.guard;
    struct wire_writer text = {0};
    char actor[KV_USER_NAME_BYTES_MAX + 32];
    /* Clients try each node until one leads, which is no attempt worth recording. */
    if (!guard || argc < 2 || begins(reply, "-NOTLEADER") || begins(reply, "-BUSY"))
        return;
    const struct rule rule = rule_of(argv, argc);
    if (rule.kind != CHANGES)
        return;
    bool is_config = strcmp(rule.command, "config") == 0;
    for (uint32_t i = 1; i < argc && text.count + argv[i].count < AUDIT_BYTES_MAX; i++) {
        if (is_config && i > 1 && i % 2 == 1) /* a value, which may be a secret */
            continue;
        wire_put_raw(&text, " ", i > 1);
        wire_put_raw(&text, argv[i].data, argv[i].count);
    }
    guard->audit(guard, actor_of(conn, actor), is_config ? "CONFIG" : "SKEIN",
                 bytes_borrow(text.data, text.count), !begins(reply, "-"));
    wire_writer_deinit(&text);
}

void
kv_guard_run(struct kv_local *local, const struct kv_command *command, const struct kv_arg *argv,
             uint32_t argc)
{
    size_t at = local->out->count;
    command->local(local, argv, argc);
    if (manages(command))
        kv_guard_audit(local->conn, argv, argc,
                       (struct kv_arg){local->out->data + at, local->out->count - at});
}
