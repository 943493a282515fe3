/* SPDX-License-Identifier: Apache-2.0 */
#include "core/fiber/fiber.h"
#include "kv/server/blocking/moves.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/nodes/functions.h"
#include "kv/server/conn.h"

#include <string.h>

#include "base/units.h"
#include "skein/fiber.h"
#include "skein/group.h"
#include "skein/timer.h"
#include "skein/file.h"
#include "skein/socket.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/command/edition.h"
#include "kv/machine/txn_commands.h"
#include "kv/server/blocking/pop.h"
#include "kv/server/conn/abandon.h"
#include "kv/server/conn/expiry.h"
#include "kv/server/conn/following.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/turn/scatter.h"
#include "kv/server/conn/session.h"
#include "kv/server/conn/watch.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/local.h"
#include "kv/server/monitor.h"
#include "kv/server/pubsub/pubsub_remote.h"
#include "kv/server/turn/submit.h"
#include "kv/server/write_target.h"
#include "net/addr.h"
#include "obs/log.h"
#include "skein/error.h"

#define IDLE_NS SECOND_NS
#define LINGER_BYTES_MAX ((size_t)1 << 20)

/* A blocking command has its own session, and comes here only if the edition has none, or if it
 * needs a transaction. */
static int
submit_to_partition(struct kv_conn *conn, struct kv_slots slots, struct replica_call *call,
                    uint64_t deadline_ns)
{
    if (!conn->is_popping || conn->block)
        return kv_submit(conn->server, slots, call, deadline_ns);
    struct kv_call outer = {.slots = slots, .call = *call};
    kv_pop_submit_all(conn, &outer, 1, deadline_ns);
    call->reply = outer.call.reply;
    return call->status = outer.call.status;
}

int
kv_conn_submit(struct kv_conn *conn, struct kv_slots slots, bool write, struct bytes command,
               struct bytes *out_reply)
{
    struct kv_server *server = conn->server;
    struct replica_call call = kv_conn_call(conn, write, command);
    uint64_t begun_ns = skein_coarse_now_ns();
    struct kv_measure measure;
    struct kv_abandon abandon;
    bool may_abandon = write && !conn->block;
    server->clients.waiting_count++;
    kv_measure_begin(&measure, begun_ns);
    conn->is_popping = write && kv_pop_is_in(command);
    if (may_abandon)
        kv_abandon_begin(&abandon, conn, slots, command);
    int rc = submit_to_partition(conn, slots, &call, begun_ns + server->options.command_timeout_ns);
    if (rc == -SKEIN_EMOVED || (rc == 0 && kv_reply_is_elsewhere(call.reply))) {
        bytes_unref(&call.reply);
        rc = kv_txn_submit(conn, &call, begun_ns + server->options.command_timeout_ns);
    } else if (rc < 0) {
        kv_txn_explain(conn, &call, begun_ns);
        rc = call.status;
    }
    if (may_abandon)
        kv_abandon_end(&abandon);
    conn->is_popping = false;
    uint64_t ended_ns = skein_coarse_now_ns();
    *out_reply = call.reply;
    server->clients.waiting_count--;
    kv_server_metrics_batch(server, write, ended_ns - begun_ns);
    kv_measure_end_batch(&measure, conn, command, 0, rc, ended_ns);
    return rc;
}

static void
execute_measured(struct kv_local *local, const struct kv_command *command,
                 const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    struct kv_measure measure;
    uint64_t begun_ns = skein_now_ns();
    kv_measure_begin(&measure, begun_ns);
    if (kv_conn_is_exec(conn, command))
        kv_conn_exec(conn);
    else if (kv_conn_is_session(argv, argc))
        kv_conn_session(conn, argv, argc);
    else
        kv_conn_run_local(local, command, argv, argc);
    kv_measure_end_command(&measure, conn, conn->parser.argv, conn->parser.argc);
    conn->server->command_stats.rows[kv_stats_row(command)].took_ns += skein_now_ns() - begun_ns;
}

/* In RESP2 a subscriber may only listen, because it could not tell a reply from a message. */
static bool
only_listens(const struct kv_conn *conn)
{
    return conn->subscriber && !conn->resp3 && kv_conn_subscriptions(conn);
}

/* In the command table, MEMORY and OBJECT require a key. So a subcommand without a key, such as
 * MEMORY DOCTOR, fails the arity check, although more arguments would not help. It gets a clearer
 * error. */
static void
refuse_arity(struct wire_writer *out, const struct kv_command *command, uint32_t argc)
{
    if (argc == 2 && strcmp(command->name, "memory") == 0)
        kv_reply_error(out,
                       "ERR unknown subcommand or missing key: only MEMORY USAGE key, "
                       "MEMORY STATS and MEMORY PURGE are supported; INFO memory has more totals");
    else if (argc == 2 && strcmp(command->name, "object") == 0)
        kv_reply_error(out, "ERR unknown subcommand or missing key: only OBJECT ENCODING key and "
                            "OBJECT REFCOUNT key are supported");
    else
        kv_reply_wrong_arity(out, command);
}

/* Executes, queues or rejects a command that does not join a turn. Suspends. */
static int
execute(struct kv_conn *conn, const struct kv_command *command, bool arity_ok)
{
    const struct kv_arg *argv = conn->parser.argv;
    uint32_t argc = conn->parser.argc;
    if (arity_ok && only_listens(conn) && !command->for_subscribers) {
        kv_reply_errorf(
            conn_buffer_out(conn),
            "%s Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / "
            "QUIT / RESET are allowed in this context",
            command->local == kv_local_exec ? "EXECABORT Transaction discarded because of:" : "ERR",
            command->name);
        return 0;
    }
    if (kv_conn_multi_queue(conn, command, arity_ok, argv, argc))
        return 0;
    if (arity_ok && command->kind == KV_LOCAL)
        kv_conn_audit_early(conn, command, argv, argc);
    struct kv_local local = {.server = conn->server, .conn = conn, .out = conn_buffer_out(conn)};
    if (!command)
        kv_reply_unknown_command(local.out, argv, argc);
    else if (kv_local_is_memory(argv, argc) && !only_listens(conn))
        kv_local_memory(&local, argv);
    else if (!arity_ok)
        refuse_arity(local.out, command, argc);
    else if (kv_conn_is_snapshot(argv, argc))
        return kv_conn_send_snapshot(conn);
    else
        execute_measured(&local, command, argv, argc);
    return 0;
}

static bool
is_too_new(const struct kv_server *server, const struct kv_arg *argv, uint32_t argc)
{
    uint8_t edition = kv_edition_of(argv, argc);
    return edition > 1 && edition > kv_server_edition(server);
}

static inline bool
needs_own_turn(const struct kv_conn *conn, const struct kv_turn *turn,
               const struct kv_command *command)
{
    const struct kv_resp *parser = &conn->parser;
    return (command->blocks && kv_conn_may_block(command, parser->argv, parser->argc)) ||
           (turn->edition < KV_EDITION && is_too_new(conn->server, parser->argv, parser->argc));
}

static bool
changes_functions(const struct kv_command *command, const struct kv_arg *argv)
{
    return command->manages_functions &&
           (kv_local_is(&argv[1], "load") || kv_local_is(&argv[1], "delete") ||
            kv_local_is(&argv[1], "restore") || kv_local_is(&argv[1], "flush"));
}

static bool
asks_function_stats(const struct kv_conn *conn, const struct kv_command *command)
{
    return command->manages_functions && conn->parser.argc == 2 &&
           kv_local_is(&conn->parser.argv[1], "stats");
}

/* Whether the server builds or changes the reply (kv/server/monitor.h), which rules out a turn. */
static bool
is_watched(const struct kv_conn *conn, const struct kv_command *command)
{
    return kv_monitor_traces(conn, command) || asks_function_stats(conn, command);
}

/* Adds a data command to the turn. A command that spans partitions ends the turn and runs alone. */
static int
handle_data(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command)
{
    const struct kv_arg *argv = conn->parser.argv;
    uint32_t argc = conn->parser.argc;
    int rc;
    if (needs_own_turn(conn, turn, command)) {
        if ((rc = kv_turn_end(conn, turn)) < 0 || kv_conn_too_new(conn, argv, argc))
            return rc;
        if (command->blocks && kv_conn_may_block(command, argv, argc)) {
            if (conn->tracker && command->kind == KV_WRITE)
                kv_tracking_note(conn, command, argv, argc);
            return kv_conn_block(conn, kv_route(command, argv, argc), command);
        }
    }
    if (conn->server->blocked.moves && command->kind == KV_READ &&
        kv_moves_concern(conn->server, argv + 1, argc - 1)) {
        if ((rc = kv_turn_end(conn, turn)) < 0)
            return rc;
        kv_moves_await(conn, argv + 1, argc - 1);
    }
    if (command->categories & KV_ACL_AUDITED)
        kv_conn_audit_early(conn, command, argv, argc);
    if (conn->tracker)
        kv_tracking_note(conn, command, argv, argc);
    bool saves_spare = conn->server->layout->epoch && changes_functions(command, argv);
    rc = saves_spare || (command->script && is_watched(conn, command))
             ? KV_TURN_ALONE
             : kv_turn_add(conn, turn, command, argv, argc);
    if (rc != KV_TURN_ALONE || (rc = kv_turn_end(conn, turn)) < 0)
        return rc;
    size_t reply_start = conn_buffer_pending(conn);
    if (!asks_function_stats(conn, command) || !kv_conn_report_running(conn))
        kv_conn_scatter(conn, command, argv, argc);
    conn_buffer_count_reply(conn, command, reply_start, false);
    if (saves_spare)
        (void)kv_functions_save_spare(conn->server->partitions, &conn->server->options.limits);
    return kv_turn_send_if_long(conn, turn);
}

static void
await_invalidations(struct kv_conn *conn)
{
    if (!kv_follower_catch_up(conn->server, &KV_SLOTS_ALL, 1))
        kv_tracking_flush(conn->tracker);
}

/* Waits for the invalidations that the client's own writes cause, so that it does not find an old
 * value in its cache afterwards. */
static void
await_own_invalidations(struct kv_conn *conn)
{
    struct wire_writer *written = &conn->tracker->written;
    conn->tracker->has_written = conn->tracker->has_run_script = false;
    if (!kv_follower_catch_up_own(conn->server, (const void *)written->data,
                                  written->count / sizeof(struct kv_slots)))
        kv_tracking_flush(conn->tracker);
    wire_writer_deinit(written);
}

/* A passive command does not end the turn. A tracking client's PING does, to await
 * invalidations. */
static bool
is_passive(const struct kv_conn *conn, const struct kv_command *command)
{
    if (command->passive_subcommands)
        return kv_subcommand_is_among(conn->parser.argv[1], command->passive_subcommands);
    return command->passive && !(conn->tracker && command->local == kv_local_ping);
}

/* Whether a permitted command can be answered, or queued, before @turn is submitted. */
static bool
may_pass_turn(const struct kv_conn *conn, const struct kv_turn *turn,
              const struct kv_command *command, bool arity_ok)
{
    if (turn->edition < KV_EDITION_SHARED || conn->watch)
        return false;
    if (!arity_ok)
        return !kv_local_is_memory(conn->parser.argv, conn->parser.argc);
    if (command->kind != KV_LOCAL)
        return conn->multi.open && !needs_own_turn(conn, turn, command);
    return is_passive(conn, command);
}

/* Whether @command is an EXEC whose transaction shares a turn with other pipelined commands. A
 * MULTI outside a pipeline runs on its own, so that it is measured and traced as EXEC. */
static bool
exec_joins_turn(const struct kv_conn *conn, const struct kv_turn *turn,
                const struct kv_command *command)
{
    return kv_conn_is_exec(conn, command) &&
           (turn->count > 0 || conn->input.begin < conn->input.end) && kv_conn_exec_may_share(conn);
}

/* Handles every command except a data command that is to run now. */
static int
handle_other(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command,
             bool permitted, bool arity_ok)
{
    int rc;
    if (arity_ok && exec_joins_turn(conn, turn, command)) {
        if (conn->tracker)
            kv_tracking_note_batch(conn,
                                   bytes_borrow(conn->multi.batch.data, conn->multi.batch.count));
        if ((rc = kv_turn_add_multi(conn, turn, &conn->multi)) != KV_TURN_ALONE) {
            kv_conn_multi_reset(conn);
            return rc;
        }
    }
    if (!permitted || !may_pass_turn(conn, turn, command, arity_ok)) {
        if ((rc = kv_turn_end(conn, turn)) < 0)
            return rc;
        /* Yield now and then. Most local commands do not suspend, so a pipeline of them would keep
         * Raft waiting. */
        if (skein_should_yield())
            skein_yield();
        if (conn->tracker && arity_ok && command->local == kv_local_ping && !conn->multi.open)
            await_invalidations(conn);
        if (arity_ok && command->local == kv_local_unsubscribe && !conn->multi.open)
            kv_conn_await_messages(conn);
        kv_conn_push_flush(conn);
    }
    size_t reply_start = conn_buffer_pending(conn);
    rc = 0;
    if (permitted)
        rc = execute(conn, command, arity_ok);
    else
        kv_conn_deny(conn, command);
    conn_buffer_count_reply(conn, command, reply_start, !arity_ok || command->kind != KV_LOCAL);
    return rc < 0 ? rc : kv_turn_send_if_long(conn, turn);
}

/* A web page or a server-side request forgery can send an HTTP request here, and its body would be
 * parsed as inline commands. A POST line or a Host header always comes before the body. */
static bool
is_http(struct kv_arg name)
{
    struct kv_arg head = {name.data, name.count < 5 ? name.count : 5};
    return kv_local_is(&name, "post") || kv_local_is(&head, "host:");
}

static void
drop_http_client(struct kv_conn *conn)
{
    char text[NET_ADDR_TEXT_BYTES];
    obs_log(OBS_WARN, "kv", "closing a connection that sent an HTTP request", "client=%s",
            net_addr_format(&conn->peer, text));
    conn->server->stats.protocol_errors++;
    conn->closing = true;
}

/* Whether the command needs nothing that only shard 0 has. */
static bool
is_plain(const struct kv_command *command)
{
    if (!command || command->categories & KV_ACL_AUDITED)
        return false;
    if (command->kind != KV_LOCAL)
        return !command->publishes && (!command->script || command->counts_keys);
    return command->any_shard;
}

static void
count_command(struct kv_conn *conn, const struct kv_command *command)
{
    conn->info.command_count++;
    conn->info.last_command = command ? command : conn->info.last_command;
    kv_server_count_command(conn->server, conn->active_ns);
    kv_server_metrics_command(conn->server, command);
}

/* Returns 1 if it has refused the command for its expiry. */
static int
check_expiry(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command)
{
    const struct kv_resp *parser = &conn->parser;
    /* The most common of these commands, a SET without options, names no expiry. */
    if (!command->expires || (command->expires == KV_EXPIRES_AFTER_VALUE && parser->argc == 3) ||
        !kv_conn_doubts_expiry(conn, command, parser->argv, parser->argc))
        return 0;
    int rc = kv_turn_end(conn, turn);
    size_t reply_start = conn_buffer_pending(conn);
    if (rc < 0 || !kv_conn_refuse_expiry(conn, command, parser->argv, parser->argc))
        return rc;
    conn_buffer_count_reply(conn, command, reply_start, true);
    return 1;
}

/* Returns 1 if it has refused the command, because only skein follow may write. */
static int
check_following(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command)
{
    if (!kv_conn_is_read_only(conn, command, conn->parser.argv))
        return 0;
    int rc = kv_turn_end(conn, turn);
    if (rc < 0)
        return rc;
    size_t reply_start = conn_buffer_pending(conn);
    kv_conn_refuse_read_only(conn);
    if (command->local == kv_local_exec) {
        kv_conn_multi_reset(conn);
        kv_conn_unwatch(conn);
    }
    conn_buffer_count_reply(conn, command, reply_start, true);
    return 1;
}

/* Returns 1 if it has refused the command, because it might write under a backup's old rules. */
static int
check_rules(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command)
{
    if (command->kind != KV_WRITE || !kv_server_awaits_rules(conn->server))
        return 0;
    int rc = kv_turn_end(conn, turn);
    size_t reply_start = conn_buffer_pending(conn);
    if (rc < 0 || !kv_conn_refuse_old_rules(conn))
        return rc;
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
    conn_buffer_count_reply(conn, command, reply_start, true);
    return 1;
}

/* Redirects or refuses a data command if necessary, and then returns 1. */
static int
turn_away(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command)
{
    int rc;
    if (!conn->server->edition.is_newest && (rc = check_rules(conn, turn, command)) != 0)
        return rc;
    if (kv_conn_wants_redirects(conn) && kv_conn_is_misplaced(conn, command)) {
        if ((rc = kv_turn_end(conn, turn)) < 0 || kv_conn_redirect(conn, command))
            return rc < 0 ? rc : 1;
    }
    if (conn->server->options.is_following && (rc = check_following(conn, turn, command)) != 0)
        return rc;
    if ((rc = check_expiry(conn, turn, command)) != 0)
        return rc;
    if (kv_conn_has_room(conn, turn, command, conn->parser.argv, conn->parser.argc))
        return 0;
    if ((rc = kv_turn_end(conn, turn)) < 0)
        return rc;
    size_t reply_start = conn_buffer_pending(conn);
    const struct kv_write_target target = {command, conn->parser.argv, conn->parser.argc};
    bool refused = kv_conn_refuse_growth(conn, &target, command->counts_keys);
    conn_buffer_count_reply(conn, command, reply_start, true);
    return refused;
}

/* Whether the command needs something that only the other nodes know. An EVALSHA of a cached script
 * has become an EVAL by now. */
static bool
must_ask_nodes(const struct kv_server *server, const struct kv_command *command)
{
    if (command->publishes)
        return kv_pubsub_must_refresh(server);
    return command->local == kv_local_evalsha && kv_fanout_is_on(server);
}

/* Returns the command to run, which may have changed from EVALSHA to EVAL. Suspends. */
static const struct kv_command *
ask_nodes(struct kv_conn *conn, const struct kv_command *command)
{
    if (command->publishes)
        kv_pubsub_refresh(conn->server);
    else
        kv_local_fetch_script(conn->server, conn->parser.argv[1]);
    return kv_conn_script(conn, command);
}

/* Whether the permission check can be skipped, as for an admin's data and transaction commands. An
 * admin may use all data, and the anonymous role does not limit transactions. */
static bool
needs_no_permit(const struct kv_conn *conn, const struct kv_command *command)
{
    if (conn->user.preset != KV_PRESET_ADMIN || !command)
        return false;
    return command->kind != KV_LOCAL ||
           (command->group == KV_GROUP_TRANSACTIONS && !conn->server->options.is_witness);
}

static int
handle_command(struct kv_conn *conn, struct kv_turn *turn)
{
    const struct kv_resp *parser = &conn->parser;
    const struct kv_command *command = kv_command_find(parser->argv[0]);
    if (!command && is_http(parser->argv[0])) {
        drop_http_client(conn);
        return 0;
    }
    if (kv_conn_must_settle(conn, command)) {
        int status = kv_turn_end(conn, turn);
        if (status < 0 || !kv_conn_await_fresh_rules(conn, command))
            return status;
    }
    if (conn->reads.level == REPLICA_STALE)
        kv_conn_note_stale_read(conn);
    bool permitted = needs_no_permit(conn, command) || kv_conn_permit(conn, &command);
    bool arity_ok = permitted && command && kv_command_arity_ok(command, parser->argc);
    if (arity_ok && conn->server->pubsub.monitors && !(command->flags & KV_FLAG_ADMIN))
        kv_monitor_feed(conn);
    if (arity_ok && (command->kind == KV_LOCAL || command->script || command->caches_script))
        command = kv_conn_script(conn, command);
    if (arity_ok && must_ask_nodes(conn->server, command)) {
        int status = kv_turn_end(conn, turn);
        if (status < 0)
            return status;
        command = ask_nodes(conn, command);
    }
    if (conn->server->options.is_following && arity_ok)
        command = kv_conn_restrict_script(conn, command);
    if (conn->server->pause.until_ns && arity_ok && kv_conn_is_paused(conn, command)) {
        int status = kv_turn_end(conn, turn);
        if (status < 0 || (status = kv_conn_await_unpause(conn, command)) < 0)
            return status;
    }
    /* A blocking command that another shard has handed over was already counted there. */
    if (!conn->migration.block_rest.batch.count)
        count_command(conn, command);
    if (!is_plain(command))
        conn->migration.plain_count = 0;
    bool is_data = arity_ok && command->kind != KV_LOCAL;
    int rc = 0;
    if (is_data)
        rc = turn_away(conn, turn, command);
    else if (arity_ok && conn->server->options.is_following)
        rc = check_following(conn, turn, command);
    bool runs = rc == 0 && is_data && !conn->multi.open && !only_listens(conn);
    if (runs)
        rc = handle_data(conn, turn, command);
    conn->redirect.asking &= conn->multi.open || (command && command->local == kv_local_multi);
    if (runs || rc != 0)
        return runs || rc < 0 ? rc : 0;
    bool was_in_multi = conn->multi.open;
    rc = handle_other(conn, turn, command, permitted, arity_ok);
    /* ASKING ends with its transaction. */
    conn->redirect.asking &= !was_in_multi || conn->multi.open;
    return rc;
}

/* Whether another shard can run or queue @command, which has a valid arity. */
static bool
may_run_migrated(struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_resp *parser = &conn->parser;
    if (command->kind == KV_LOCAL)
        return command->local != kv_local_evalsha &&
               (command->local != kv_local_exec ||
                (!conn->multi.locals.count && !conn->multi.audited));
    return !is_too_new(conn->server, parser->argv, parser->argc) &&
           !(kv_conn_wants_redirects(conn) && kv_conn_is_misplaced(conn, command)) &&
           kv_conn_has_room(conn, NULL, command, parser->argv, parser->argc);
}

/* On another shard, anything but the common case ends the migration and is left for shard 0. */
static int
handle_migrated_command(struct kv_conn *conn, struct kv_turn *turn)
{
    struct kv_resp *parser = &conn->parser;
    const struct kv_command *command = kv_command_find(parser->argv[0]);
    int rc = 0;
    bool runs = is_plain(command) && kv_command_arity_ok(command, parser->argc) &&
                (conn->user.preset == KV_PRESET_ADMIN || kv_conn_permit(conn, &command));
    bool evaluates = runs && command->caches_script;
    if (evaluates && !kv_conn_has_script(conn, command)) {
        if ((rc = kv_turn_end(conn, turn)) < 0)
            return rc;
        runs = kv_conn_fetch_script(conn, command);
    }
    const struct kv_arg sent[] = {parser->argv[0], parser->argv[evaluates]};
    if (runs && command->local == kv_local_evalsha)
        command = kv_conn_script(conn, command);
    if (!runs || !may_run_migrated(conn, command)) {
        parser->argv[0] = sent[0];
        parser->argv[evaluates] = sent[1];
        conn->migration.is_parsed = conn->migration.current->is_over = true;
        return 0;
    }
    count_command(conn, command);
    if ((rc = check_expiry(conn, turn, command)) != 0)
        return rc < 0 ? rc : 0;
    if (command->kind != KV_LOCAL && !conn->multi.open)
        return handle_data(conn, turn, command);
    return handle_other(conn, turn, command, true, true);
}

/* CLIENT REPLY SKIP mutes exactly one command, so that command's reply must be complete before
 * replies resume. */
static int
count_skipped(struct kv_conn *conn, struct kv_turn *turn)
{
    if (conn->output.mode == KV_REPLIES_SKIP_NEXT) {
        conn->output.mode = KV_REPLIES_SKIP;
        return 0;
    }
    int rc = kv_turn_end(conn, turn);
    conn_buffer_set_replies(conn, KV_REPLIES_ON);
    return rc;
}

/* Refuses a command that the parser has skipped because it has too many arguments. */
static __attribute__((cold)) int
refuse_arguments(struct kv_conn *conn, struct kv_turn *turn)
{
    int rc = kv_turn_end(conn, turn);
    if (rc < 0)
        return rc;
    kv_reply_error(conn_buffer_out(conn), conn->parser.error);
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
    return conn->output.mode >= KV_REPLIES_SKIP_NEXT ? count_skipped(conn, turn) : 0;
}

/*
 * Counts the socket reads whose commands did not need shard 0. The count decides when the
 * connection migrates. A read that needed shard 0 has reset the count, and counts as one however
 * long it was. Otherwise a client with such a command in every pipeline would move back and forth
 * for each pipeline.
 */
static void
count_plain_read(struct kv_conn *conn, uint64_t command_count)
{
    uint64_t count = conn->migration.plain_count + 1;
    if (conn->migration.plain_count > 0)
        count += command_count / KV_MIGRATION_COMMANDS_PER_READ;
    conn->migration.plain_count =
        count < KV_MIGRATION_READS_MIN ? (uint32_t)count : KV_MIGRATION_READS_MIN;
}

/* Executes all complete commands in the input, and then reports a protocol error, if any. */
static int
execute_input(struct kv_conn *conn)
{
    struct kv_turn turn;
    kv_turn_begin(&turn, KV_TURN_FIRST_TRY);
    int rc = 0;
    int parsed = 1;
    uint64_t earlier_commands = conn->info.command_count;
    skein_assert(!conn->executing && !conn->receiving && !conn->migration.is_away);
    skein_assert(!conn->tracker || !conn->tracker->has_written);
    conn->executing = true;
    if (!conn->migration.current) {
        kv_access_follow(conn->server, false);
        kv_conn_follow_rules(conn);
    }
    while (!conn->closing && (!conn->server->stopping || turn.count)) {
        size_t consumed = 0;
        if (!conn->migration.is_parsed)
            parsed = kv_resp_next(&conn->parser, conn->input.data + conn->input.begin,
                                  conn->input.end - conn->input.begin, &consumed);
        conn->migration.is_parsed = false;
        conn->input.begin += consumed;
        if (parsed == -SKEIN_ETOOBIG) {
            parsed = 1;
            if ((rc = refuse_arguments(conn, &turn)) < 0)
                break;
            continue;
        }
        conn->turns.parsed_bytes += consumed;
        if (parsed <= 0)
            break;
        rc = conn->migration.current ? handle_migrated_command(conn, &turn)
                                     : handle_command(conn, &turn);
        if (!conn->migration.current)
            bytes_unref(&conn->migration.block_rest.batch);
        if (conn->tracker && !conn->multi.open && conn->info.last_command->local != kv_local_client)
            conn->tracker->has_chosen = false;
        if (rc == 0 && conn->output.mode >= KV_REPLIES_SKIP_NEXT)
            rc = count_skipped(conn, &turn);
        if (rc < 0 || conn->migration.is_parsed)
            break;
    }
    count_plain_read(conn, conn->info.command_count - earlier_commands);
    /* All connections share the batches, so they must be emptied even after an error. */
    int flushed = kv_turn_end(conn, &turn);
    kv_turn_end_window(&conn->turns);
    if (rc == 0)
        rc = flushed;
    if (rc == 0 && parsed < 0) {
        conn->server->stats.protocol_errors++;
        conn->closing = true;
        kv_reply_error(conn_buffer_out(conn), conn->parser.error);
    }
    if (rc == 0 && !conn->closing &&
        (conn->unauthenticated.until_ns || conn->info.command_count == 0))
        kv_conn_check_input(conn);
    if (conn->tracker && conn->tracker->has_written)
        await_own_invalidations(conn);
    skein_assert(conn->executing && !conn->receiving && !conn->block);
    conn->executing = false;
    kv_conn_push_flush(conn);
    return rc < 0 ? rc : conn_output_send_last(conn);
}

/* Not inlined, so that an idle connection's stack does not hold a turn. */
static __attribute__((noinline)) int
handle_received(struct kv_conn *conn)
{
    size_t begin = conn->input.begin;
    bool streams = conn->input.end - begin >= KV_STREAM_BYTES_MIN;
    uint64_t begun_ns = conn->active_ns;
    if (streams && conn->input.window_shift > 0)
        conn_input_read_ahead(conn, false);
    int rc = execute_input(conn);
    conn_input_stop_reading(conn);
    if (streams && conn->input.begin > begin)
        conn_input_adapt(conn, conn->input.begin - begin, skein_coarse_now_ns() - begun_ns);
    return rc;
}

/* Ends the fiber of an idle connection, because the stack would be most of its memory. A
 * connection with a login deadline or without a socket keeps its fiber. */
static bool
park(struct kv_conn *conn)
{
    int handle = skein_stream_socket(conn->stream);
    if (handle < 0 || conn->unauthenticated.until_ns || skein_cancelled())
        return false;
    conn->parked = poll_set_add(&conn->server->clients.parked, handle, conn);
    return true;
}

/* Returns the bytes received, or 0 if the stream has ended or the connection was parked. */
static ssize_t
receive(struct kv_conn *conn)
{
    skein_assert(!conn->receiving && !conn->executing);
    conn->active_ns = skein_coarse_now_ns(); /* the last command may have taken long */
    uint64_t idle_ns = conn->active_ns + IDLE_NS;
    uint64_t deadline_ns =
        conn->unauthenticated.until_ns ? conn->unauthenticated.until_ns : SKEIN_NEVER;
    conn->receiving = true;
    ssize_t n = conn_input_receive(conn, idle_ns < deadline_ns ? idle_ns : deadline_ns);
    if (n == -SKEIN_ETIMEDOUT && idle_ns < deadline_ns && !conn->closing) {
        wire_writer_deinit(&conn->output.joined);
        conn->sender.peak_bytes = 0;
        conn_input_shrink(conn);
        fiber_trim_stack();
        if (park(conn))
            return 0;
        n = conn_input_receive(conn, deadline_ns);
    }
    conn->receiving = false;
    conn->server->access.unauthenticated_drop_count +=
        n == -SKEIN_ETIMEDOUT && conn->unauthenticated.until_ns;
    if (n != -SKEIN_ENOMEM)
        return n;
    kv_reply_error(conn_buffer_out(conn),
                   "ERR the memory of this node for unfinished commands is used up");
    return conn_output_send(conn);
}

/* Serves a migrated connection. The end of the stream and a full buffer are left for shard 0 to
 * detect again. A socket write in progress cannot move to another shard, so the connection stays
 * as long as possible while it has unsent replies. */
int
kv_conn_serve_migration(struct kv_conn *conn)
{
    const struct kv_migration *migration = conn->migration.current;
    bool had_company = false;
    int rc = 0;
    skein_assert(conn->migration.plain_count > 0 && conn->active_ns > 0);
    /* A new partition map reaches a blocked connection only through the list of clients. */
    skein_assert(list_is_linked(&conn->link));
    while (rc == 0 && !migration->is_over && !conn->closing) {
        ssize_t n = conn_input_receive(conn, skein_coarse_now_ns() + KV_MIGRATION_IDLE_NS);
        bool is_idle = n == -SKEIN_ETIMEDOUT;
        bool is_recalled = atomic_load_explicit(conn->server->worker.recalls,
                                                memory_order_relaxed) != migration->recall_count;
        if (is_idle && !is_recalled && conn->sender.unsent_bytes > 0)
            continue;
        if (n <= 0 || is_recalled) {
            conn->migration.plain_count = 0;
            rc = n < 0 && !is_idle && n != -SKEIN_ENOMEM ? (int)n : 0;
            break;
        }
        if (conn->active_ns >= migration->until_ns && conn->sender.unsent_bytes == 0) {
            conn->migration.was_busy = had_company;
            break;
        }
        had_company |= conn->server->clients.waiting_count > 0;
        rc = handle_received(conn);
    }
    int drained = conn_output_drain(conn);
    return rc < 0 ? rc : drained;
}

/* Closing a socket with unread input resets the connection, which can discard the last replies. So
 * this shuts down the sending side first, and drains the input for a short while. */
static void
linger(struct kv_conn *conn)
{
    uint64_t deadline_ns = skein_deadline_in(SECOND_NS);
    size_t left = LINGER_BYTES_MAX;
    if (skein_stream_shutdown(conn->stream, deadline_ns) < 0)
        return;
    conn->receiving = true;
    while (left && conn->input.capacity) {
        ssize_t n =
            skein_stream_read(conn->stream, conn->input.data, conn->input.capacity, deadline_ns);
        if (n <= 0)
            break;
        left -= (size_t)n < left ? (size_t)n : left;
    }
    conn->receiving = false;
}

static void
conn_main(void *arg)
{
    struct kv_conn *conn = arg;
    struct kv_server *server = conn->server;
    struct crash_activity activity = kv_conn_activity(conn);
    (void)crash_set_activity(&activity);
    bool was_parked = conn->receiving;
    conn->receiving = false;
    ssize_t n = was_parked ? 0 : 1;
    int rc = was_parked ? 0 : kv_conn_secure(conn);
    while (!conn->closing && !server->stopping && rc == 0 && (n = receive(conn)) > 0) {
        rc = handle_received(conn);
        while (rc == 0 && kv_conn_may_migrate(conn) && (rc = kv_conn_migrate(conn)) == 0)
            rc = handle_received(conn);
        rc = rc > 0 ? 0 : rc;
    }
    if (conn->parked) {
        (void)crash_set_activity(NULL);
        return;
    }
    conn->closing = true;
    /* Replies to executed commands are sent despite cancellation. Only kv_conn_kill drops them. */
    skein_shield(true);
    int drained = conn_output_drain(conn);
    skein_shield(false);
    kv_conn_push_close(conn);
    if (rc == 0 && drained == 0 && n > 0)
        linger(conn);
    skein_assert(!conn->receiving && !conn->sending && !conn->migration.is_away &&
                 !conn->migration.of_subscriber);
    skein_assert(conn->closing && !conn->subscriber && !conn->tracker);
    skein_stream_close(conn->stream);
    kv_conn_untrack_unauthenticated(conn);
    server->access.leaving_count -= conn->unauthenticated.is_dropped;
    kv_conn_multi_reset(conn);
    kv_conn_unwatch(conn);
    conn_buffer_deinit(conn);
    bytes_unref(&conn->user.rules);
    bytes_unref(&conn->migration.block_rest.batch);
    kv_resp_deinit(&conn->parser);
    server->clients.count--;
    if (!conn->is_internal)
        skein_acceptor_release(kv_server_acceptor(server, conn->tls));
    (void)crash_set_activity(NULL);
    hash_table_remove(&server->clients.by_id, conn);
    list_remove(&conn->link);
    list_push_back(&server->clients.done, &conn->link);
    skein_wake_one(&server->clients.reaper_q);
}

int
kv_conn_unpark(struct kv_conn *conn)
{
    skein_assert(conn->receiving && conn->scope.live_count == 0);
    int rc = skein_spawn(&conn->scope, "client", conn_main, conn, SKEIN_STACK_SMALL);
    if (rc == 0) {
        poll_set_take(conn->parked);
        conn->parked = NULL;
    }
    return rc;
}

int
kv_conn_open(struct kv_server *server, struct skein_stream *stream, bool tls,
             const struct skein_addr *peer)
{
    struct kv_conn *conn = mem_zalloc(sizeof(*conn));
    conn->server = server;
    conn->stream = stream;
    conn->tls = tls;
    conn->peer = *peer;
    conn->redirect.is_wanted = server->options.redirects;
    conn->info.opened_ns = conn->active_ns = skein_coarse_now_ns();
    kv_resp_init(&conn->parser, server->options.query_bytes_max);
    skein_scope_init(&conn->scope);
    int rc = fiber_admit(&conn->scope, "client", conn_main, conn, SKEIN_STACK_SMALL);
    if (rc < 0) {
        mem_free(conn);
        return rc;
    }
    kv_conn_log_out(conn);
    conn->id = ++server->clients.last_id;
    server->clients.count++;
    list_push_back(&server->clients.open, &conn->link);
    hash_table_add(&server->clients.by_id, conn);
    return 0;
}
