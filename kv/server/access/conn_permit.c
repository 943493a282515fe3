/* SPDX-License-Identifier: Apache-2.0 */
/* Judging a connection's commands by its rules, and auditing them (kv/server/access/login.h). */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "kv/command/command.h"
#include "kv/server/access/acl_cache.h"
#include "kv/server/access/guard.h"
#include "kv/server/conn/watch.h"
#include "kv/server/local.h"
#include "kv/server/timeouts.h"
#include "obs/log.h"
#include "replica/control.h"
#include "skein/call.h"
#include "skein/shard.h"

#define ONCE_COMMAND_INDEX 4 /* SKEIN ONCE session sequence command */
#define AUDIT_BYTES_MAX 2048
#define ACTOR_BYTES (KV_USER_NAME_BYTES_MAX + 32)
#define ROLE_CATEGORIES (KV_ACL_OBSERVER | KV_ACL_MONITOR | KV_ACL_MEMBER_MANAGER)

/* A management operation needs its role by every route. */
static struct kv_request
request_of(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    static const uint32_t by_role[] = {
        [SKEIN_ROLE_NONE] = ROLE_CATEGORIES | KV_ACL_READ_ONLY | KV_ACL_READ_WRITE,
        [SKEIN_ROLE_OBSERVER] = ROLE_CATEGORIES | KV_ACL_READ_ONLY | KV_ACL_READ_WRITE,
        [SKEIN_ROLE_MONITOR] = KV_ACL_MONITOR | KV_ACL_MEMBER_MANAGER,
        [SKEIN_ROLE_MEMBER_MANAGER] = KV_ACL_MEMBER_MANAGER,
        [SKEIN_ROLE_ADMIN] = KV_ACL_READS_ALL | KV_ACL_WRITES_ALL};
    struct kv_request request = kv_request_of(command, argv, argc);
    enum skein_role role;
    bool changes;
    if (command->local == kv_local_skein && kv_manage_rule(argv, argc, &role, &changes))
        request.categories = by_role[role] | KV_ACL_SLOW | KV_ACL_MANAGEMENT |
                             (role > SKEIN_ROLE_OBSERVER ? KV_ACL_ADMIN | KV_ACL_DANGEROUS : 0) |
                             (changes ? KV_ACL_AUDITED : 0);
    return request;
}

/* The action that an alias stands for, whose rules must allow it too. False if it is no alias. */
static bool
resolve_alias(struct kv_request *request)
{
    const struct kv_arg *action = kv_sentinel_failover_argv;
    if (request->command->local != kv_local_sentinel || request->argc < 2 ||
        !kv_local_is(&request->argv[1], "failover"))
        return false;
    *request =
        request_of(kv_command_find(action[0]), action, BASE_COUNT_OF(kv_sentinel_failover_argv));
    return true;
}

/* These subcommands of SKEIN make the changes of others. A rule that denies such a change by name
 * denies them too, unless another rule allows them by name. False if @request is not denied so;
 * otherwise it becomes the denied part. */
static bool
find_denied_part(struct kv_arg rules, struct kv_request *request)
{
#define ARG(literal)                                    \
    {                                                   \
        (const uint8_t *)(literal), sizeof(literal) - 1 \
    }
#define PART(whole, part)                     \
    {                                         \
        whole, "skein|" whole, "skein|" part, \
        {                                     \
            ARG("skein"), ARG(part)           \
        }                                     \
    }
    static const struct {
        const char *verb, *whole_rule, *part_rule;
        struct kv_arg argv[2];
    } parts[] = {PART("replace", "add"), PART("replace", "remove"), PART("set", "add"),
                 PART("set", "remove"),  PART("set", "promote"),    PART("invite", "add")};
    if (request->command->local != kv_local_skein || request->argc < 2)
        return false;
    for (size_t i = 0; i < BASE_COUNT_OF(parts); i++) {
        if (!kv_local_is(&request->argv[1], parts[i].verb) ||
            !kv_rules_have(rules, KV_RULE_DENY_COMMAND, parts[i].part_rule) ||
            kv_rules_have(rules, KV_RULE_ALLOW_COMMAND, parts[i].whole_rule))
            continue;
        struct kv_request part = request_of(request->command, parts[i].argv, 2);
        if (kv_rules_check(rules, &part).refusal != KV_ALLOWED) {
            *request = part;
            return true;
        }
    }
    return false;
}

/* The write within SKEIN ONCE; NULL for any other command. */
static const struct kv_command *
inner_write(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command->local != kv_local_skein || argc <= ONCE_COMMAND_INDEX ||
        !kv_local_is(&argv[1], "once"))
        return NULL;
    const struct kv_command *inner = kv_command_find(argv[ONCE_COMMAND_INDEX]);
    return inner && inner->kind == KV_WRITE ? inner : NULL;
}

struct kv_verdict
kv_access_judge(struct kv_arg rules, const struct kv_command *command, const struct kv_arg *argv,
                uint32_t argc, struct kv_request *out_request)
{
    *out_request = request_of(command, argv, argc);
    /* Without its subcommand a command only reports that one is missing. */
    if (command->kind == KV_LOCAL && (command->flags & KV_FLAG_NO_AUTH ||
                                      (command->subcommands && command->arity < -1 && argc < 2)))
        return (struct kv_verdict){KV_ALLOWED};
    struct kv_verdict verdict = kv_rules_check(rules, out_request);
    if (verdict.refusal == KV_ALLOWED && resolve_alias(out_request))
        return kv_rules_check(rules, out_request);
    if (verdict.refusal == KV_ALLOWED && find_denied_part(rules, out_request))
        return (struct kv_verdict){KV_REFUSED_COMMAND};
    const struct kv_command *inner = inner_write(command, argv, argc);
    if (verdict.refusal != KV_ALLOWED || !inner)
        return verdict;
    *out_request = kv_request_of(inner, argv + ONCE_COMMAND_INDEX, argc - ONCE_COMMAND_INDEX);
    return kv_rules_check(rules, out_request);
}

static enum kv_preset
anonymous_role(const struct kv_server *server)
{
    struct kv_acl_cache *cache = server->options.acl_cache;
    struct kv_guard *guard = server->options.guard;
    if (!cache)
        return KV_PRESET_ADMIN;
    bool is_reported = guard && server->admin && !cache->view(cache).registry;
    return (enum kv_preset)(is_reported ? guard->reported_role(guard)
                                        : cache->anonymous_role(cache));
}

/* A node without the cluster's users takes every client for "default" with all rights. So there the
 * anonymous role, which it hears from the leader, limits all that only an admin may do. */
static bool
is_limited_by_anonymous_role(const struct kv_server *server, uint32_t categories)
{
    struct kv_acl_cache *cache = server->options.acl_cache;
    if (categories & KV_ACL_MANAGEMENT)
        return true;
    return cache && !(categories & (KV_ACL_READ_ONLY | KV_ACL_READ_WRITE)) &&
           !cache->view(cache).registry && server->options.is_member;
}

/* @out_preset: whose rules have decided. */
static struct kv_verdict
judge(const struct kv_conn *conn, const struct kv_command *command, struct kv_request *out_request,
      enum kv_preset *out_preset)
{
    const struct kv_resp *parser = &conn->parser;
    struct kv_verdict verdict = kv_access_judge(kv_login_rules(&conn->user), command, parser->argv,
                                                parser->argc, out_request);
    *out_preset = conn->user.preset;
    if (verdict.refusal != KV_ALLOWED || conn->user.proof != KV_BY_DEFAULT ||
        command->kind != KV_LOCAL || command->flags & KV_FLAG_NO_AUTH ||
        !is_limited_by_anonymous_role(conn->server, out_request->categories))
        return verdict;
    /* A witness refuses a change to everybody, with an error after which tools try another node. */
    enum skein_role role;
    bool changes;
    if (conn->server->options.is_witness && command->local == kv_local_skein &&
        kv_manage_rule(parser->argv, parser->argc, &role, &changes) && role > SKEIN_ROLE_MONITOR)
        return verdict;
    *out_preset = anonymous_role(conn->server);
    return kv_rules_check(kv_preset_rules(*out_preset), out_request);
}

bool
kv_conn_permit(struct kv_conn *conn, const struct kv_command **command)
{
    struct kv_request request;
    enum kv_preset preset;
    if (conn->user.proof == KV_BY_NOTHING)
        return *command && (*command)->flags & KV_FLAG_NO_AUTH;
    if (!*command)
        return true;
    if (kv_conn_witness_lacks(conn, *command))
        return false;
    /* Applications usually have this preset. It has all keys and channels, so the category decides.
     */
    if (conn->user.preset == KV_PRESET_READ_WRITE && (*command)->kind != KV_LOCAL &&
        !(*command)->subcommands && kv_command_categories(*command, NULL) & KV_ACL_READ_WRITE)
        return true;
    /* The machine then refuses any write that the script attempts. */
    if (conn->user.preset == KV_PRESET_READ_ONLY && (*command)->counts_keys &&
        !((*command)->flags & KV_FLAG_READONLY)) {
        char name[KV_REQUEST_NAME_BYTES];
        snprintf(name, sizeof(name), "%s_ro", (*command)->name);
        *command = kv_command_find(kv_arg_of(name));
        conn->parser.argv[0] = kv_arg_of((*command)->name);
    }
    return judge(conn, *command, &request, &preset).refusal == KV_ALLOWED;
}

bool
kv_conn_may_see_key(const struct kv_conn *conn, struct kv_arg key)
{
    return kv_rules_reveal_key(kv_login_rules(&conn->user), key, KV_REVEAL_IN_EVENT);
}

bool
kv_conn_may_monitor(const struct kv_conn *conn)
{
    const struct kv_arg name = kv_arg_of("monitor");
    struct kv_request request = kv_request_of(kv_command_find(name), &name, 1);
    return kv_rules_check(kv_login_rules(&conn->user), &request).refusal == KV_ALLOWED;
}

/* ---- a node whose rules may be outdated ---- */

static bool
reaches_current_data(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_resp *parser = &conn->parser;
    /* A transaction reaches its data at EXEC, which fails if its rules have changed until then. */
    if (kv_conn_is_exec(conn, command))
        return conn->multi.write || conn->reads.level != REPLICA_STALE ||
               conn->server->options.acl_cache->is_outrun;
    if (conn->multi.open && (command->kind != KV_LOCAL || command->counts_keys))
        return false;
    if (command->kind != KV_LOCAL)
        return command->kind == KV_WRITE || conn->reads.level != REPLICA_STALE;
    if (kv_conn_is_snapshot(parser->argv, parser->argc))
        return !kv_conn_wants_stale_snapshot(conn);
    return command->counts_keys || command->local == kv_local_sync ||
           inner_write(command, parser->argv, parser->argc);
}

static bool
is_reported_closed(const struct kv_server *server)
{
    struct kv_guard *guard = server->options.guard;
    return guard && server->admin && guard->is_reported_closed(guard);
}

static bool
starts_tracking(const struct kv_conn *conn, const struct kv_command *command)
{
    return command->needs == KV_NEEDS_CLIENTS && conn->parser.argc > 1 &&
           kv_local_is(&conn->parser.argv[1], "tracking");
}

/* Whether the node has been out of touch for longer than a stale read allows. The read can then
 * succeed only with data that the node has yet to get. */
static bool
has_outlived_bound(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_acl_cache *cache = conn->server->options.acl_cache;
    bool reads = conn->multi.open ? kv_conn_is_exec(conn, command)
                                  : command->kind == KV_READ || command->counts_keys;
    if (!reads || conn->reads.level != REPLICA_STALE || cache->fresh_until_ns == 0)
        return false;
    return cache->in_touch_until_ns == 0 ||
           amount_less(skein_coarse_now_ns(), cache->in_touch_until_ns) > conn->reads.stale_ns;
}

/* The node's own users do not depend on the rules, but a write depends on the setting "following",
 * which arrives with them. */
static bool
lacks_settings(const struct kv_conn *conn, const struct kv_command *command)
{
    return conn->user.proof == KV_BY_FILE && !kv_access_may_deliver(conn->server) &&
           (conn->multi.open ? kv_conn_is_exec(conn, command) && conn->multi.write
                             : command->kind == KV_WRITE || command->local == kv_local_evalsha ||
                                   inner_write(command, conn->parser.argv, conn->parser.argc));
}

/* Stale data is as old as the node's rules, unless they are outrun. Without any rules, a client may
 * still set its connection up and look at the node's status, which shows why the node is waiting.
 * That ends once another node has reported that the cluster is closed. */
static enum root_trust
trust_needed(const struct kv_conn *conn, const struct kv_command *command)
{
    if (reaches_current_data(conn, command) || has_outlived_bound(conn, command))
        return ROOT_FRESH;
    bool is_outrun = conn->server->options.acl_cache->is_outrun;
    enum root_trust for_stale_data = is_outrun ? ROOT_FRESH : ROOT_KNOWN;
    if (command->kind != KV_LOCAL || command->counts_keys || command->local == kv_local_subscribe ||
        kv_conn_is_snapshot(conn->parser.argv, conn->parser.argc) ||
        (is_outrun && starts_tracking(conn, command)))
        return for_stale_data;
    if (command->flags & KV_FLAG_NO_AUTH)
        return ROOT_UNKNOWN;
    struct kv_request request = request_of(command, conn->parser.argv, conn->parser.argc);
    if (!(request.categories & (KV_ACL_READ_ONLY | KV_ACL_OBSERVER | KV_ACL_MONITOR)))
        return for_stale_data;
    return is_reported_closed(conn->server) ? ROOT_KNOWN : ROOT_UNKNOWN;
}

bool
kv_conn_must_settle(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_acl_cache *cache = conn->server->options.acl_cache;
    if (!cache || skein_coarse_now_ns() < cache->fresh_until_ns || !command)
        return false;
    if (!kv_login_depends_on_cluster(&conn->user))
        return lacks_settings(conn, command);
    return trust_needed(conn, command) > (cache->fresh_until_ns ? ROOT_KNOWN : ROOT_UNKNOWN);
}

static void
refuse_as_loading(struct kv_conn *conn)
{
    kv_reply_error(conn_buffer_out(conn),
                   "LOADING this node does not know the cluster's users yet; try again");
}

/* The commands that arrived together share one timeout. */
static int
await_trust(struct kv_conn *conn, enum root_trust trust)
{
    struct kv_server *server = conn->server;
    struct kv_acl_cache *cache = server->options.acl_cache;
    uint64_t wait_ns = server->options.command_timeout_ns;
    if (trust == ROOT_FRESH && conn->user.proof == KV_BY_FILE)
        return kv_access_await_settings(server, conn->active_ns + wait_ns);
    if (trust == ROOT_KNOWN)
        wait_ns = amount_min(wait_ns, timeouts_ns(kv_server_timeouts(server), TIMEOUT_FAILOVER));
    return cache->settle(cache, trust, conn->active_ns + wait_ns);
}

bool
kv_conn_await_rules(struct kv_conn *conn)
{
    if (conn->server->options.acl_cache->fresh_until_ns || await_trust(conn, ROOT_KNOWN) == 0)
        return true;
    refuse_as_loading(conn);
    return false;
}

/* Whether the next commands of a pipeline would do harm without @command: they would run one by
 * one, unguarded or in another database. Redis accepts these commands even while it is loading. */
static bool
governs_next_commands(const struct kv_command *command)
{
    return command->local == kv_local_multi || command->local == kv_local_watch ||
           command->local == kv_local_select;
}

bool
kv_conn_settle(struct kv_conn *conn, const struct kv_command *command)
{
    struct kv_server *server = conn->server;
    const struct replica *root = server->options.replica;
    uint64_t timeout_ns = server->options.command_timeout_ns;
    enum root_trust trust =
        conn->user.proof == KV_BY_FILE ? ROOT_FRESH : trust_needed(conn, command);
    int rc = await_trust(conn, trust);
    /* Only a node that knows its rules can tell whether they suffice. */
    if (rc == 0 && trust == ROOT_KNOWN && trust_needed(conn, command) == ROOT_FRESH) {
        trust = ROOT_FRESH;
        rc = await_trust(conn, trust);
    }
    bool is_loading =
        rc == -SKEIN_ENOLEADER && (trust == ROOT_KNOWN || (root && control_figures(root).leader));
    if (rc == -SKEIN_ENOLEADER && !reaches_current_data(conn, command) &&
        has_outlived_bound(conn, command))
        rc = -SKEIN_ESTALE;
    if (conn->closing)
        kv_reply_error(conn_buffer_out(conn), "NOAUTH Authentication required.");
    else if (is_loading)
        refuse_as_loading(conn);
    else if (rc < 0 && kv_conn_is_snapshot(conn->parser.argv, conn->parser.argc))
        kv_conn_refuse_snapshot(conn, rc);
    else if (rc < 0)
        kv_conn_error(conn_buffer_out(conn), rc, command->kind == KV_READ, timeout_ns);
    /* An outage must raise the same alert whether its commands wait here or in a replica. */
    server->stats.failed_batches += rc < 0 && trust == ROOT_FRESH;
    if (rc < 0 && command->local == kv_local_exec) {
        kv_conn_multi_reset(conn);
        kv_conn_unwatch(conn);
    } else if (rc < 0 && conn->multi.open) {
        kv_conn_multi_spoil(conn);
    } else if (rc < 0 && governs_next_commands(command)) {
        conn->closing = true;
    }
    return rc == 0 && !conn->closing;
}

/* ---- the audit log ---- */

static const char *
actor_of(const struct kv_conn *conn, char out[ACTOR_BYTES])
{
    const struct kv_login *user = &conn->user;
    if (user->proof == KV_BY_TOKEN)
        snprintf(out, ACTOR_BYTES, "token:%s:%016" PRIx64, user->name, user->token_id);
    else
        snprintf(out, ACTOR_BYTES, "user:%s", user->name);
    return user->proof == KV_BY_DEFAULT ? "anonymous" : out;
}

static bool
is_user(const struct kv_server *server, struct kv_arg name)
{
    struct kv_account account;
    bool exists = kv_access_find(server, name, &account);
    bytes_unref(&account.record);
    return exists;
}

static bool
is_deluser(const struct kv_request *request)
{
    return request->command->local == kv_local_acl && kv_local_is(&request->argv[1], "deluser");
}

/* A slip can put a password anywhere in CONFIG SET or ACL, so an argument of theirs is recorded
 * only if it is known to be something else. */
static bool
may_record(const struct kv_server *server, const struct kv_request *request, uint32_t index,
           bool done)
{
    struct kv_arg arg = request->argv[index];
    if (index == 1) /* only known subcommands are audited */
        return true;
    if (request->command->local == kv_local_config)
        return index % 2 == 0 && kv_local_is_setting(server, &arg);
    if (request->command->local != kv_local_acl)
        return true;
    if (is_deluser(request))
        return is_user(server, arg);
    if (index == 2)
        return done || is_user(server, arg);
    return done && arg.count > 0 && !kv_account_may_hold_password(arg);
}

/* **Ownership**: wire_writer_deinit. */
static struct wire_writer
describe_arguments(const struct kv_server *server, const struct kv_request *request, bool done)
{
    const struct kv_arg *argv = request->argv;
    struct wire_writer text = {0};
    for (uint32_t i = 1; i < request->argc && text.count + argv[i].count < AUDIT_BYTES_MAX; i++) {
        if (!may_record(server, request, i, done))
            continue;
        wire_put_raw(&text, " ", i > 1);
        wire_put_raw(&text, argv[i].data, argv[i].count);
    }
    return text;
}

static void
write_record(struct kv_guard *guard, const char *actor, const struct kv_command *command,
             const struct wire_writer *arguments, bool done)
{
    char operation[KV_REQUEST_NAME_BYTES] = "";
    for (size_t i = 0; command->name[i]; i++)
        operation[i] = (char)toupper(command->name[i]);
    if (guard)
        guard->audit(guard, actor, operation, bytes_borrow(arguments->data, arguments->count),
                     done);
}

static void
audit(struct kv_server *server, const char *actor, const struct kv_request *request, bool done)
{
    if (!(request->categories & KV_ACL_AUDITED))
        return;
    struct wire_writer arguments = describe_arguments(server, request, done);
    write_record(server->options.guard, actor, request->command, &arguments, done);
    wire_writer_deinit(&arguments);
}

/* The reply to these comes from a batch or is streamed, and what they did cannot be undone. */
static bool
is_audited_early(const struct kv_request *request)
{
    return request->command->kind != KV_LOCAL || request->command->local == kv_local_sync ||
           kv_conn_is_snapshot(request->argv, request->argc);
}

void
kv_conn_audit_early(struct kv_conn *conn, const struct kv_command *command,
                    const struct kv_arg *argv, uint32_t argc)
{
    char actor[ACTOR_BYTES];
    const struct kv_command *inner = inner_write(command, argv, argc);
    struct kv_request request =
        inner ? kv_request_of(inner, argv + ONCE_COMMAND_INDEX, argc - ONCE_COMMAND_INDEX)
              : kv_request_of(command, argv, argc);
    if (request.categories & KV_ACL_AUDITED && is_audited_early(&request))
        audit(conn->server, actor_of(conn, actor), &request, true);
}

struct script_record {
    struct kv_guard *guard; /* it outlives all servers */
    const struct kv_command *command;
};

static void
write_script_record(void *arg)
{
    struct script_record *record = arg;
    write_record(record->guard, "script", record->command, &(struct wire_writer){0}, true);
    mem_free(record);
}

/* A script runs on any shard and cannot suspend, and the audit log belongs to shard 0. */
void
kv_server_audit_script(struct kv_server *server, const struct kv_command *command)
{
    struct script_record *record = mem_alloc(sizeof(*record));
    *record = (struct script_record){
        server->worker.main ? server->worker.guard : server->options.guard, command};
    if (!server->worker.main) {
        write_script_record(record);
    } else if (skein_post(0, write_script_record, record) < 0) {
        obs_log(OBS_WARN, "audit", "cannot record a command of a script", "command=%s",
                command->name);
        mem_free(record);
    }
}

void
kv_conn_run_local(struct kv_local *local, const struct kv_command *command,
                  const struct kv_arg *argv, uint32_t argc)
{
    struct kv_server *server = local->server;
    struct kv_request request = request_of(command, argv, argc);
    struct wire_writer arguments = {0};
    char actor[ACTOR_BYTES];
    size_t at = local->out->count;
    if (!(request.categories & KV_ACL_AUDITED) || is_audited_early(&request)) {
        command->local(local, argv, argc);
        return;
    }
    if (is_deluser(&request)) { /* its users can be recognized only beforehand */
        kv_access_learn(server);
        arguments = describe_arguments(server, &request, false);
    }
    command->local(local, argv, argc);
    enum kv_error_code error =
        kv_reply_error_code(bytes_borrow(local->out->data + at, local->out->count - at));
    bool done = error == KV_NO_ERROR || error == KV_ERROR_UNKNOWN;
    if (!is_deluser(&request))
        arguments = describe_arguments(server, &request, done);
    /* Clients try each node until one leads, which is no attempt worth recording. */
    if (error != KV_ERROR_NOTLEADER && error != KV_ERROR_BUSY)
        write_record(server->options.guard, actor_of(local->conn, actor), command, &arguments,
                     done);
    wire_writer_deinit(&arguments);
}

/* ---- refusing ---- */

static enum kv_preset
least_role(uint32_t categories)
{
    return categories & KV_ACL_OBSERVER         ? KV_PRESET_OBSERVER
           : categories & KV_ACL_MONITOR        ? KV_PRESET_MONITOR
           : categories & KV_ACL_MEMBER_MANAGER ? KV_PRESET_MEMBER_MANAGER
                                                : KV_PRESET_ADMIN;
}

static void
explain(struct kv_conn *conn, const struct kv_request *request, struct kv_verdict verdict,
        enum kv_preset preset)
{
    static const char head[] = "NOPERM this user has no permissions to";
    struct wire_writer *out = conn_buffer_out(conn);
    char name[KV_REQUEST_NAME_BYTES], actor[ACTOR_BYTES];
    const char *what = verdict.refusal == KV_REFUSED_KEY ? "keys" : "channels";
    bool may_write = request->categories & KV_ACL_READ_WRITE;
    kv_request_name(request, name);
    if (preset <= KV_PRESET_ADMIN)
        kv_reply_errorf(
            out, "%s run the '%s' command: it needs the role %s, and %s has the role %s", head,
            request->command->name, kv_preset_name(least_role(request->categories)),
            actor_of(conn, actor), kv_preset_name(preset));
    else if (preset != KV_PRESET_CUSTOM)
        kv_reply_errorf(out, "%s run the '%s' command: it needs %s rights, and %s has %s rights",
                        head, request->command->name,
                        kv_preset_name(may_write ? KV_PRESET_READ_WRITE : KV_PRESET_ADMIN),
                        conn->user.name, kv_preset_name(preset));
    else if (verdict.refusal == KV_REFUSED_COMMAND)
        kv_reply_errorf(out, "%s run the '%s' command", head, name);
    else if (verdict.needs_all)
        kv_reply_errorf(out, "%s run the '%s' command: it needs access to all %s", head, name,
                        what);
    else
        kv_reply_errorf(out, "%s access one of the %s used as arguments", head, what);
}

void
kv_conn_deny(struct kv_conn *conn, const struct kv_command *command)
{
    char name[KV_REQUEST_NAME_BYTES], actor[ACTOR_BYTES];
    struct kv_request request;
    enum kv_preset preset;
    const char *lack =
        conn->user.proof == KV_BY_NOTHING ? NULL : kv_conn_witness_lacks(conn, command);
    if (lack) {
        kv_reply_errorf(conn_buffer_out(conn),
                        "WITNESS this node is a witness and %s; use another node", lack);
        if (conn->multi.open)
            kv_conn_multi_spoil(conn);
        return;
    }
    conn->server->access.denied_count++;
    if (conn->user.proof == KV_BY_NOTHING) {
        kv_reply_errorf(conn_buffer_out(conn), "NOAUTH Authentication required.%s",
                        kv_access_lacks_password(conn->server)
                            ? " This node has no password, but its cluster requires logins. Log in "
                              "as a user of the cluster, or start the node with --requirepass-file "
                              "or --allow-open-node."
                            : "");
        kv_conn_count_refusal(conn);
        return;
    }
    struct kv_verdict verdict = judge(conn, command, &request, &preset);
    /* The rules may have changed while the commands before this one were running. */
    if (verdict.refusal == KV_ALLOWED)
        verdict.refusal = KV_REFUSED_COMMAND;
    if (verdict.refusal == KV_REFUSED_COMMAND)
        verdict.object = kv_arg_of(kv_request_name(&request, name));
    /* Libraries try subcommands that a server may lack whenever they connect. */
    bool is_unknown = command->subcommands && command->local != kv_local_skein &&
                      conn->parser.argc > 1 &&
                      kv_subcommand_arity(command, conn->parser.argv[1]) == 0;
    if (!is_unknown)
        kv_acl_log_add(conn, &(struct kv_refused){verdict.refusal, kv_arg_of(conn->user.name),
                                                  verdict.object});
    audit(conn->server, actor_of(conn, actor), &request, false);
    /* The certificate may have a user who is allowed this, so a tool must try another node. */
    if (conn->server->options.is_witness && conn->user.proof == KV_BY_DEFAULT && conn->tls &&
        conn->server->options.access.tls_client_ca_file)
        kv_reply_error(conn_buffer_out(conn), "WITNESS this node is a witness and does not know "
                                              "the users of certificates; use another node");
    else
        explain(conn, &request, verdict, preset);
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
}
