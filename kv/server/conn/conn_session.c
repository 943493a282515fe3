/* SPDX-License-Identifier: Apache-2.0 */
/* SKEIN SESSION and SKEIN ONCE: writes that are executed once (kv/server/conn.h). */
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/spare.h"
#include "cluster/partition/node.h"
#include "kv/compat/commands.h"
#include "kv/compat/features.h"
#include "kv/server/conn/expiry.h"
#include "kv/command/command.h"
#include "kv/machine/txn_commands.h"
#include "kv/server/conn.h"
#include "kv/server/conn/following.h"
#include "kv/server/conn/session.h"
#include "kv/server/local.h"
#include "kv/server/turn/submit.h"
#include "kv/server/txn/outcome.h"
#include "kv/server/write_target.h"
#include "replica/session/sessions.h"
#include "skein/shard.h"

#define TTL_MS 600000
#define ID_DIGITS 16u
/* The arguments of SKEIN ONCE <session> <sequence> <command>. */
#define ONCE_ARGC_MIN 5u

static uint64_t
deadline(const struct kv_conn *conn)
{
    return skein_deadline_in(conn->server->options.command_timeout_ns);
}

static bool
parse_id(const struct kv_arg *arg, uint64_t *out_id)
{
    uint64_t id = 0;
    for (size_t i = 0; i < arg->count; i++) {
        uint8_t c = arg->data[i];
        bool letter = (c >= 'a' && c <= 'f') || (c >= 'A' && c <= 'F');
        if (!letter && (c < '0' || c > '9'))
            return false;
        id = id << 4 | (uint64_t)(letter ? (c | 0x20) - 'a' + 10 : c - '0');
    }
    *out_id = id;
    return arg->count == ID_DIGITS && id != 0;
}

static bool
uses_map(const struct kv_server *server)
{
    return server->layout->epoch || !server->options.replica;
}

/* If the cluster gets its map meanwhile, the session is opened again through the map, because
 * the Raft groups may have been copied before they had the session. */
static int
open_everywhere(struct kv_conn *conn, uint64_t ttl_ms, uint64_t *out_id)
{
    struct kv_server *server = conn->server;
    struct replica *replica = server->options.replica;
    int rc = uses_map(server) ? 0
             : server->group_count > 1
                 ? replica_session_open_all(replica, ttl_ms, deadline(conn), out_id)
                 : replica_session_open(replica, ttl_ms, deadline(conn), out_id);
    return rc == 0 && uses_map(server)
               ? partition_session_open(server->partitions, ttl_ms, deadline(conn), out_id)
               : rc;
}

static void
open_session(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc)
{
    int64_t ttl_ms = TTL_MS;
    uint64_t id;
    char text[ID_DIGITS + 1];
    if (argc == 1 && (!kv_resp_integer(argv[0].data, argv[0].count, &ttl_ms) ||
                      ttl_ms < SESSIONS_TTL_MS_MIN || ttl_ms > SESSIONS_TTL_MS_MAX)) {
        kv_reply_errorf(conn_buffer_out(conn),
                        "ERR a session's idle timeout must be %u to %u milliseconds",
                        SESSIONS_TTL_MS_MIN, SESSIONS_TTL_MS_MAX);
        return;
    }
    int rc = open_everywhere(conn, (uint64_t)ttl_ms, &id);
    if (rc == -SKEIN_EBUSY) {
        kv_reply_errorf(
            conn_buffer_out(conn),
            "BUSY no session was opened: %u are in use (SKEIN SESSION CLOSE ends one), or "
            "too many commands are waiting; try again later",
            SESSIONS_COUNT_MAX);
        return;
    }
    if (rc < 0) {
        kv_conn_error(conn_buffer_out(conn), rc, false, conn->server->options.command_timeout_ns);
        return;
    }
    snprintf(text, sizeof(text), "%016" PRIx64, id);
    kv_reply_bulk(conn_buffer_out(conn), text, ID_DIGITS);
}

static void
close_session(struct kv_conn *conn, const struct kv_arg *argv)
{
    uint64_t id;
    if (!parse_id(&argv[0], &id)) {
        kv_reply_error(conn_buffer_out(conn), "ERR a session id must have 16 hexadecimal digits");
        return;
    }
    struct replica *replica = conn->server->options.replica;
    int rc = uses_map(conn->server)
                 ? partition_session_close(conn->server->partitions, id, deadline(conn))
             : conn->server->group_count > 1
                 ? replica_session_close_all(replica, id, deadline(conn))
                 : replica_session_close(replica, id, deadline(conn));
    if (rc < 0)
        kv_conn_error(conn_buffer_out(conn), rc, false, conn->server->options.command_timeout_ns);
    else
        kv_reply_simple(conn_buffer_out(conn), "OK");
}

/* Returns NULL, after replying with an error, if the command is not a write. */
static const struct kv_command *
find_write(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_command_find(argv[0]);
    struct wire_writer *out = conn_buffer_out(conn);
    if (!command)
        kv_reply_unknown_command(out, argv, argc);
    else if (!kv_command_arity_ok(command, argc))
        kv_reply_wrong_arity(out, command);
    else if (strcmp(command->name, "evalsha") == 0)
        kv_reply_error(out, "ERR SKEIN ONCE cannot run EVALSHA; send the script with EVAL");
    else if (command->kind != KV_WRITE)
        kv_reply_errorf(out, "ERR '%s' writes nothing: it needs no session", command->name);
    else if (!kv_conn_refuse_old_rules(conn) && !kv_conn_too_new(conn, argv, argc))
        return command;
    return NULL;
}

bool
kv_session_is_refusal(int rc, struct bytes reply)
{
    static const char limit[] = "-ERR the commands ";
    if (rc < 0)
        return rc != -SKEIN_EREPEATED && rc != -SKEIN_ECANCELED;
    if (kv_reply_is_shortage(reply) ||
        (reply.count > strlen(limit) && memcmp(reply.data, limit, strlen(limit)) == 0))
        return true;
    return reply.count > 0 && reply.data[0] == KV_DISCARDED;
}

/* Submits @batch to its partition or, if it needs several and @may_span, as a transaction. */
static int
submit_batch(struct kv_conn *conn, struct kv_slots slots, bool may_span,
             const struct wire_writer *batch, struct replica_call *call)
{
    struct kv_server *server = conn->server;
    int rc = -SKEIN_EBUSY;
    uint64_t begun_ns = skein_now_ns();
    if (!spare_allows(2 * batch->count)) /* the batch is copied again, after the session's header */
        return KV_TXN_NO_ROOM;
    call->command = bytes_copy(batch->data, batch->count);
    server->clients.waiting_count++;
    if (!kv_server_is_congested(server))
        rc = kv_submit(server, slots, call, deadline(conn));
    /* A write with an unknown outcome cannot be repeated unchanged once a split has separated its
     * keys. */
    bool has_moved = rc == -SKEIN_EMOVED || (rc == -SKEIN_EUNKNOWN && call->is_doubtful &&
                                             !kv_layout_find(server->layout, slots));
    if ((has_moved && may_span) || (rc == 0 && kv_reply_is_elsewhere(call->reply))) {
        bytes_unref(&call->reply);
        rc = kv_txn_submit(conn, call, deadline(conn));
    } else if (call->status < 0) {
        kv_txn_explain(conn, call, begun_ns);
        rc = call->status;
    }
    server->clients.waiting_count--;
    bytes_unref(&call->command);
    if (!call->is_doubtful || !kv_session_is_refusal(rc, call->reply))
        return rc;
    bytes_unref(&call->reply);
    return -SKEIN_EUNKNOWN;
}

/* A write of SKEIN ONCE. */
struct once_write {
    uint64_t id, sequence;
    const struct kv_command *command;
    const struct kv_arg *argv;
    uint32_t argc;
    struct kv_slots slots;
};

/* Submits @write in each encoding that a batch with the shortage @lack may have had. */
static int
submit_forms(struct kv_conn *conn, const struct once_write *write, enum kv_lack lack,
             struct replica_call *out_call)
{
    struct kv_server *server = conn->server;
    struct wire_writer out = {0};
    bool may_span = !conn->redirect.is_wanted || write->command->scatter != KV_SCATTER_REFUSED;
    struct kv_context context = kv_conn_context(conn);
    context.lack = (uint8_t)lack;
    kv_batch_begin(&out, &server->options.limits);
    if (write->command->revised)
        kv_compat_raise(&out, write->command, kv_server_edition(server));
    if (lack != KV_LACKS_NOTHING) {
        /* The higher edition must not change the protocol of the reply. */
        context.resp3 &=
            context.db || context.rules.count > 0 ||
            amount_max(out.data[0], kv_edition_of(write->argv, write->argc)) >= KV_EDITION_TYPES;
        kv_batch_require(&out, KV_FEATURE_SCRIPT_SHORTAGE);
    }
    kv_batch_add_in(&out, &context, write->argv, write->argc);
    int rc = -SKEIN_EINVALID;
    /* The second form is of an edition that records no shortage. */
    for (uint32_t form = 0; rc == -SKEIN_EINVALID && (form == 0 || lack == KV_LACKS_NOTHING) &&
                            kv_compat_session_form(conn, &out, form);
         form++) {
        *out_call = (struct replica_call){
            .kind = REPLICA_WRITE, .session = write->id, .sequence = write->sequence};
        rc = submit_batch(conn, write->slots, may_span, &out, out_call);
    }
    wire_writer_deinit(&out);
    return rc;
}

/* -SKEIN_EINVALID can mean that the sequence number was first used with another encoding of the
 * batch, as when a script's first attempt met another shortage. So the other encodings are tried
 * too. That is safe, because a write with a used sequence number applies nothing. */
static int
submit_encodings(struct kv_conn *conn, const struct once_write *write,
                 struct replica_call *out_call)
{
    static const enum kv_lack lacks[] = {KV_LACKS_NOTHING, KV_LACKS_MEMORY, KV_LACKS_DISK};
    const struct kv_write_target target = {write->command, write->argv, write->argc};
    bool is_script = write->command->counts_keys;
    enum kv_lack lack = KV_LACKS_NOTHING;
    if (is_script && kv_server_has(conn->server, KV_FEATURE_SCRIPT_SHORTAGE))
        lack = kv_conn_lack(conn, &target);
    int rc = submit_forms(conn, write, lack, out_call);
    if (rc != -SKEIN_EINVALID || !is_script ||
        !kv_server_await(conn->server, KV_FEATURE_SCRIPT_SHORTAGE, deadline(conn)))
        return rc;
    for (size_t i = 0; i < BASE_COUNT_OF(lacks) && rc == -SKEIN_EINVALID; i++)
        if (lacks[i] != lack)
            rc = submit_forms(conn, write, lacks[i], out_call);
    return rc;
}

/* Submits the write as a batch of its own. Returns false, without a reply, if it spans several
 * partitions and cannot be a transaction. */
static bool
submit_once(struct kv_conn *conn, const struct once_write *write)
{
    struct kv_server *server = conn->server;
    struct replica_call call = {0};
    uint64_t begun_ns = skein_now_ns();
    if (kv_conn_doubts_expiry(conn, write->command, write->argv, write->argc) &&
        kv_conn_refuse_expiry(conn, write->command, write->argv, write->argc))
        return true;
    int rc = submit_encodings(conn, write, &call);
    if (rc == -SKEIN_EMOVED)
        return false;
    if (server->partitions && (rc == 0 || rc == -SKEIN_EREPEATED))
        partition_session_used(server->partitions, write->id);
    kv_server_metrics_batch(server, true, skein_now_ns() - begun_ns);
    server->stats.batches++;
    server->stats.failed_batches += rc < 0;
    if (rc < 0)
        kv_conn_fail(conn, rc, false);
    else
        conn_buffer_reply(conn, call.reply);
    return true;
}

static void
once(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc)
{
    uint64_t id;
    int64_t sequence;
    if (!parse_id(&argv[0], &id) || !kv_resp_integer(argv[1].data, argv[1].count, &sequence) ||
        sequence < 1) {
        kv_reply_error(conn_buffer_out(conn),
                       "ERR SKEIN ONCE takes a session id of 16 hexadecimal digits, a sequence "
                       "number of at least 1, and a command");
        return;
    }
    argv += 2;
    argc -= 2;
    const struct kv_command *command = find_write(conn, argv, argc);
    if (command && conn->server->options.is_following &&
        kv_conn_is_read_only(conn, command, argv)) {
        kv_conn_refuse_read_only(conn);
        return;
    }
    if (!command || (!kv_conn_has_room(conn, NULL, command, argv, argc) &&
                     kv_conn_refuse_growth(conn, &(struct kv_write_target){command, argv, argc},
                                           command->counts_keys)))
        return;
    kv_server_metrics_command(conn->server, command);
    if (conn->tracker)
        kv_tracking_note(conn, command, argv, argc);
    const struct once_write write = {id,   (uint64_t)sequence,           command, argv,
                                     argc, kv_route(command, argv, argc)};
    if (submit_once(conn, &write))
        return;
    if (command->scatter == KV_SCATTER_REFUSED)
        kv_reply_error(conn_buffer_out(conn), kv_conn_crossslot(conn));
    else if (!kv_conn_refuse_without(conn, KV_FEATURE_TXN_TIME) && !submit_once(conn, &write))
        kv_reply_error(conn_buffer_out(conn), KV_REPLY_NOTYET);
}

bool
kv_conn_is_session(const struct kv_arg *argv, uint32_t argc)
{
    return argc >= 2 && kv_local_is(&argv[0], "skein") &&
           (kv_local_is(&argv[1], "session") || kv_local_is(&argv[1], "once"));
}

void
kv_conn_session(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_local local = {.server = conn->server, .conn = conn, .out = conn_buffer_out(conn)};
    if (kv_local_is(&argv[1], "once") && argc >= ONCE_ARGC_MIN)
        once(conn, argv + 2, argc - 2);
    else if (kv_local_is(&argv[1], "once"))
        kv_local_wrong_arity(&local, "skein", "once");
    else if (argc >= 3 && argc <= 4 && kv_local_is(&argv[2], "open"))
        open_session(conn, argv + 3, argc - 3);
    else if (argc == 4 && kv_local_is(&argv[2], "close"))
        close_session(conn, argv + 3);
    else
        kv_reply_error(local.out, "ERR SKEIN SESSION takes OPEN [milliseconds] or CLOSE <session>");
}
