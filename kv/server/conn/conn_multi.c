/* SPDX-License-Identifier: Apache-2.0 */
/* MULTI, EXEC and DISCARD: the commands of a transaction become one batch (kv/server/conn.h). */
#include <ctype.h>
#include <string.h>

#include "base/spare.h"
#include "kv/command/command.h"
#include "kv/command/room.h"
#include "kv/compat/features.h"
#include "kv/lua/vm.h"
#include "kv/server/blocking/pop.h"
#include "kv/server/conn.h"
#include "kv/machine/exec.h"
#include "kv/server/conn/evict.h"
#include "kv/server/blocking/moves.h"
#include "kv/server/conn/watch.h"
#include "kv/server/local.h"
#include "kv/server/monitor.h"
#include "resp/resp_reply.h"
#include "skein/error.h"

/* The length prefix of a command or an argument in a batch. */
#define FRAME_BYTES 4
#define QUEUED_REPLY "+QUEUED\r\n"
#define NAME_BYTES 32
#define LOCALS_PER_YIELD 64u

static size_t
held_bytes(const struct kv_conn_multi *multi)
{
    return multi->batch.count + multi->locals.count + multi->places.count;
}

void
kv_conn_multi_reset(struct kv_conn *conn)
{
    struct kv_conn_multi *multi = &conn->multi;
    skein_assert(conn->server->buffers.query_bytes >= held_bytes(multi));
    conn->server->buffers.query_bytes -= held_bytes(multi);
    wire_writer_deinit(&multi->batch);
    wire_writer_deinit(&multi->texts);
    wire_writer_deinit(&multi->locals);
    wire_writer_deinit(&multi->places);
    *multi = (struct kv_conn_multi){0};
}

/* The queued batch can no longer run, so its memory is freed without waiting for EXEC. */
void
kv_conn_multi_spoil(struct kv_conn *conn)
{
    kv_conn_multi_reset(conn);
    conn->multi.open = conn->multi.spoilt = true;
}

/* The bytes that a command adds to the batch, without a script's text. That text is stored only
 * once, and counts towards the size from the next command on. */
static size_t
batch_bytes(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    size_t bytes = FRAME_BYTES;
    for (uint32_t i = 0; i < argc; i++)
        bytes += FRAME_BYTES + argv[i].count;
    if (command->counts_keys && argv[1].count <= KV_LUA_TEXT_BYTES_MAX)
        bytes -= argv[1].count;
    return bytes;
}

static struct kv_slots
slots_so_far(const struct kv_conn *conn)
{
    return conn->multi.count ? conn->multi.slots : kv_conn_watched_slots(conn);
}

/* Returns an error text if adding @bytes would exceed the transaction's or the node's limits, or
 * else NULL. */
static const char *
refusal(const struct kv_conn *conn, size_t bytes)
{
    const struct kv_server *server = conn->server;
    uint64_t bytes_max = server->options.query_bytes_max;
    if (conn->multi.count + kv_batch_count(&conn->multi.locals) == KV_CONN_MULTI_COMMANDS)
        return "ERR the transaction has too many commands";
    if (held_bytes(&conn->multi) + bytes > bytes_max)
        return "ERR the transaction is larger than a command may be (--query-bytes-max)";
    if (server->buffers.query_bytes + bytes > kv_server_query_bytes_max(server))
        return "ERR the memory of this node for unfinished commands is used up";
    return NULL;
}

/* Checks the sizes of keys and values early, because the machine would refuse only this command
 * and apply the others. Returns false after replying with an error. */
static bool
sizes_ok(struct kv_conn *conn, const struct kv_command *command, const struct kv_arg *argv,
         uint32_t argc, size_t bytes)
{
    const struct kv_limits *limits = &conn->server->options.limits;
    if (bytes <= limits->key_bytes_max && bytes <= limits->value_bytes_max)
        return true;
    /* A library or a payload is not a single value, so the limit does not apply. */
    if (!kv_command_may_grow(command, argv) || command->script ||
        command->group == KV_GROUP_GENERIC)
        return true;
    struct kv_exec exec = {.limits = limits, .out = conn_buffer_out(conn)};
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t i = 1; i < argc; i++) {
        bool is_key = i == keys.extra ||
                      (i >= keys.first && i < keys.end && (i - keys.first) % keys.step == 0);
        if (!kv_exec_sizes_ok(&exec, is_key ? argv[i] : (struct kv_arg){0},
                              is_key ? 0 : argv[i].count))
            return false;
    }
    return true;
}

static void
begin(struct kv_conn *conn)
{
    kv_batch_begin(&conn->multi.batch, &conn->server->options.limits);
    if (conn->watch)
        kv_conn_guard(conn, &conn->multi.batch, KV_SLOTS_ALL, KV_GUARD_STOP);
}

static void
keep_local(struct kv_conn *conn, const struct kv_command *command, const struct kv_arg *argv,
           uint32_t argc)
{
    struct kv_conn_multi *multi = &conn->multi;
    int64_t db;
    if (!multi->locals.count)
        kv_batch_begin(&multi->locals, &conn->server->options.limits);
    kv_batch_add(&multi->locals, argv, argc);
    wire_put_u32(&multi->places, multi->count);
    if (command->local == kv_local_select && kv_resp_integer(argv[1].data, argv[1].count, &db) &&
        db >= 0 && db < KV_DB_COUNT)
        multi->db = (uint8_t)db;
}

void
kv_multi_note(struct kv_conn_multi *multi, const struct kv_command *command,
              const struct kv_arg *argv, uint32_t argc)
{
    multi->write |= command->kind == KV_WRITE;
    multi->changes_data |= kv_command_changes_data(command, argv);
    multi->grows |= kv_command_may_grow(command, argv);
    multi->has_script |= command->script;
    multi->pop_roles |= kv_pop_role_of(command);
    multi->may_vary |= kv_pop_may_vary(command);
    multi->is_costly |= !kv_turn_suits_bulk(command);
    multi->long_count += !command->publishes && !kv_command_replies_briefly(command, argv, argc);
}

static void
queue(struct kv_conn *conn, const struct kv_command *command, const struct kv_arg *argv,
      uint32_t argc)
{
    struct kv_conn_multi *multi = &conn->multi;
    bool is_local = command->kind == KV_LOCAL || kv_local_is_memory(argv, argc);
    if (!is_local && (kv_conn_too_new(conn, argv, argc) ||
                      (multi->db && kv_conn_refuse_without(conn, KV_FEATURE_DATABASES)))) {
        kv_conn_multi_spoil(conn);
        return;
    }
    struct kv_slots slots =
        kv_slots_join(slots_so_far(conn), is_local ? KV_SLOTS_NONE : kv_route(command, argv, argc));
    size_t bytes = batch_bytes(command, argv, argc);
    const char *why = kv_layout_find(conn->server->layout, slots) || kv_conn_may_span(conn)
                          ? refusal(conn, bytes)
                          : kv_conn_crossslot(conn);
    if (!why && !multi->spoilt && !spare_reserve(is_local ? &multi->locals : &multi->batch, bytes))
        why = KV_REPLY_NO_ROOM;
    if (why)
        kv_reply_error(conn_buffer_out(conn), why);
    if (why || !sizes_ok(conn, command, argv, argc, bytes)) {
        kv_conn_multi_spoil(conn);
        return;
    }
    wire_put_raw(conn_buffer_out(conn), QUEUED_REPLY, sizeof(QUEUED_REPLY) - 1);
    if (multi->spoilt)
        return;
    size_t before = held_bytes(multi);
    multi->slots = slots;
    if (is_local) {
        keep_local(conn, command, argv, argc);
    } else {
        if (multi->count++ == 0)
            begin(conn);
        if (command->kind == KV_WRITE && !multi->write)
            kv_tracking_tag(conn, &multi->batch);
        struct kv_context context = kv_conn_context(conn);
        context.db = multi->db;
        /* This flag makes the leader refuse the whole MULTI or none of it
         * (kv/machine/cost/trial.h). */
        context.in_multi = !multi->has_multi_flag && command->kind == KV_WRITE &&
                           !command->publishes && kv_room_is_limited(conn->server->options.room) &&
                           kv_server_has(conn->server, KV_FEATURE_MULTI_FLAG);
        multi->has_multi_flag |= context.in_multi;
        context.in_multi |= command->script;
        context.is_joined = multi->count > 1 && kv_server_has(conn->server, KV_FEATURE_JOINED);
        if (context.is_joined)
            kv_batch_require(&multi->batch, KV_EDITION_JOINED);
        context.is_traced = kv_monitor_traces(conn, command);
        multi->is_traced |= context.is_traced;
        size_t command_at = multi->batch.count;
        kv_conn_batch_add(conn, &multi->batch, &context, command, argv, argc);
        kv_batch_share_texts(&multi->batch, command_at, &multi->texts);
        kv_multi_note(multi, command, argv, argc);
        if (command->categories & KV_ACL_AUDITED)
            multi->audited = command;
    }
    conn->server->buffers.query_bytes += held_bytes(multi) - before;
}

/* Whether @command may be queued. Some commands are excluded because they would change how EXEC's
 * reply is sent, in the middle of that reply. A subscription would begin only after the
 * transaction, and so would miss its messages and those that follow its reads. */
static bool
may_queue(const struct kv_command *command, const struct kv_arg *argv)
{
    return !(command->flags & KV_FLAG_NO_MULTI) && command->local != kv_local_subscribe &&
           !(command->local == kv_local_client && kv_local_is(&argv[1], "reply"));
}

/* Within a MULTI, these commands are executed at once instead of being queued. */
static bool
ends_transaction(const struct kv_command *command)
{
    return command->local == kv_local_multi || command->local == kv_local_exec ||
           command->local == kv_local_discard || command->local == kv_local_quit ||
           command->local == kv_local_watch || command->local == kv_local_reset;
}

/* Redis checks a subcommand's name and arity as early as a command's, so a mistake in either spoils
 * the transaction. After such a mistake, this replies with the error and returns false. */
static bool
check_subcommand(struct kv_conn *conn, const struct kv_command *command, const struct kv_arg *argv,
                 uint32_t argc)
{
    if (!command->subcommands || argc < 2 || kv_local_is_memory(argv, argc))
        return true;
    struct kv_command own = {.arity = kv_subcommand_arity(command, argv[1])};
    if (own.arity != 0 && kv_command_arity_ok(&own, argc))
        return true;
    struct kv_local local = {.server = conn->server, .conn = conn, .out = conn_buffer_out(conn)};
    struct kv_arg name = kv_subcommand_find(command, argv[1]);
    char title[NAME_BYTES] = "";
    for (size_t i = 0; command->name[i] && i + 1 < sizeof(title); i++)
        title[i] = (char)toupper(command->name[i]);
    if (own.arity == 0)
        kv_local_unknown_subcommand(&local, &argv[1], title);
    else
        kv_reply_errorf(local.out, "ERR wrong number of arguments for '%s|%.*s' command",
                        command->name, (int)name.count, (const char *)name.data);
    return false;
}

bool
kv_conn_multi_queue(struct kv_conn *conn, const struct kv_command *command, bool arity_ok,
                    const struct kv_arg *argv, uint32_t argc)
{
    if (command && command->local == kv_local_exec && !arity_ok) {
        kv_conn_multi_reset(conn);
        kv_conn_unwatch(conn);
        kv_reply_error(conn_buffer_out(conn), "EXECABORT Transaction discarded because of: wrong "
                                              "number of arguments for 'exec' command");
        return true;
    }
    if (!conn->multi.open || (arity_ok && ends_transaction(command)))
        return false;
    if (kv_local_is_memory(argv, argc) || (arity_ok && may_queue(command, argv))) {
        if (check_subcommand(conn, command, argv, argc))
            queue(conn, command, argv, argc);
        else
            kv_conn_multi_spoil(conn);
        return true;
    }
    if (!command)
        kv_reply_unknown_command(conn_buffer_out(conn), argv, argc);
    else if (!arity_ok)
        kv_reply_wrong_arity(conn_buffer_out(conn), command);
    else
        kv_reply_error(conn_buffer_out(conn), "ERR Command not allowed inside a transaction");
    kv_conn_multi_spoil(conn);
    return true;
}

void
kv_local_multi(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    if (local->conn->multi.open) {
        kv_reply_error(local->out, "ERR MULTI calls can not be nested");
        return;
    }
    local->conn->multi.open = true;
    local->conn->multi.db = local->conn->db;
    kv_reply_simple(local->out, "OK");
}

void
kv_local_discard(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    if (!local->conn->multi.open) {
        kv_reply_error(local->out, "ERR DISCARD without MULTI");
        return;
    }
    kv_conn_multi_reset(local->conn);
    kv_conn_unwatch(local->conn);
    kv_reply_simple(local->out, "OK");
}

/* Handles an EXEC that has nothing to submit. kv_conn_exec handles every other EXEC. */
void
kv_local_exec(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_conn_multi *multi = &local->conn->multi;
    if (!multi->open) {
        kv_reply_error(local->out, "ERR EXEC without MULTI");
        return;
    }
    if (multi->spoilt)
        kv_reply_error(local->out, "EXECABORT Transaction discarded because of previous errors.");
    else if (multi->is_outdated)
        kv_reply_error(local->out, "NOPERM the rules of this user changed after MULTI; the "
                                   "transaction was discarded");
    else
        kv_reply_array(local->out, 0);
    kv_conn_multi_reset(local->conn);
    kv_conn_unwatch(local->conn);
}

bool
kv_conn_is_exec(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_conn_multi *multi = &conn->multi;
    return command->local == kv_local_exec && multi->open && !multi->spoilt &&
           !multi->is_outdated && (held_bytes(multi) > 0 || conn->watch);
}

/* A read-only MULTI with scripts may not share a batch. The scripts of a read-only batch share
 * their limits, and the leader runs no trial that would notice one script exhausting them. */
bool
kv_conn_exec_may_share(const struct kv_conn *conn)
{
    const struct kv_conn_multi *multi = &conn->multi;
    const struct kv_write_target target = {.batch = &multi->batch};
    return multi->count > 0 && multi->count <= KV_CONN_BATCH_COMMANDS && !multi->locals.count &&
           multi->batch.count <= KV_CONN_BATCH_BYTES && !multi->audited && !conn->watch &&
           !multi->is_traced && !(multi->grows && kv_conn_is_short(conn, &target)) &&
           (multi->write || (!multi->has_script && !conn->server->blocked.moves)) &&
           kv_server_has(conn->server, KV_FEATURE_SHARED_BATCHES);
}

/* The LOCAL commands of a transaction, which are kept after it ends until its reply is built. */
struct locals {
    struct wire_writer batch, places;
};

static void
put_next_reply(struct kv_conn *conn, struct wire_reader *replies)
{
    struct kv_reply_scan scan = {.resp3 = true};
    size_t left = wire_left(replies);
    size_t bytes = kv_reply_scan(&scan, replies->at, left, left) == 1 ? scan.position : left;
    conn_buffer_put(conn, wire_get_raw(replies, bytes), bytes);
}

/* Runs each LOCAL command at its place among the @replies of the batch. */
static void
interleave(struct kv_conn *conn, const struct locals *locals, struct bytes replies)
{
    struct wire_reader places = wire_reader_of(locals->places.data, locals->places.count);
    struct wire_reader rest = wire_reader_of(replies.data, replies.count);
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0, end_max = conn_buffer_pending(conn) + replies.count +
                                   conn->server->options.limits.reply_bytes_max;
    uint32_t argc, passed = 0;
    int rc = kv_batch_open(&reader, bytes_borrow(locals->batch.data, locals->batch.count));
    while (rc == 0 && (rc = kv_batch_next(&reader, &argv, &capacity, &argc)) == 0) {
        for (uint32_t place = wire_get_u32(&places); passed < place; passed++)
            put_next_reply(conn, &rest);
        if (reader.left % LOCALS_PER_YIELD == LOCALS_PER_YIELD - 1)
            skein_yield();
        struct kv_local local = {
            .server = conn->server, .conn = conn, .out = conn_buffer_out(conn)};
        if (local.out->count > end_max)
            kv_reply_too_large(local.out, &conn->server->options.limits);
        else if (kv_local_is_memory(argv, argc))
            kv_local_memory(&local, argv);
        else
            kv_conn_run_local(&local, kv_command_find(argv[0]), argv, argc);
    }
    conn_buffer_put(conn, rest.at, wire_left(&rest));
    mem_free(argv);
}

static bool
report_discard(struct kv_conn *conn, struct bytes reply)
{
    if (reply.count < 4 || reply.data[0] != KV_DISCARDED)
        return false;
    kv_reply_errorf(conn_buffer_out(conn), KV_EXECABORT "%.*s", (int)reply.count - 4,
                    (const char *)reply.data + 2);
    return true;
}

void
kv_conn_exec_reply(struct kv_conn *conn, uint32_t count, struct bytes replies)
{
    if (report_discard(conn, replies))
        return;
    kv_reply_array(conn_buffer_out(conn), count);
    conn_buffer_put(conn, replies.data, replies.count);
}

/* Checks for a shortage again, because memory or disk space may have become short since the
 * commands were queued. */
static bool
refuse_growth(struct kv_conn *conn)
{
    const struct kv_write_target target = {.batch = &conn->multi.batch};
    if (conn->multi.grows)
        kv_conn_keep_room(conn, &target, conn->multi.batch.count, conn->multi.count);
    if (kv_conn_is_too_large(conn, &target, conn->multi.batch.count, conn->multi.count)) {
        kv_reply_error(conn_buffer_out(conn), KV_EXECABORT KV_REPLY_NO_ROOM);
        return true;
    }
    const char *error =
        conn->multi.grows && kv_conn_is_short(conn, &target) ? kv_conn_admit(conn, &target) : NULL;
    if (error)
        kv_reply_errorf(conn_buffer_out(conn), KV_EXECABORT "%s", error);
    return error != NULL;
}

static void
submit(struct kv_conn *conn, const struct locals *locals)
{
    struct kv_server *server = conn->server;
    uint32_t count = conn->multi.count;
    struct kv_slots slots = slots_so_far(conn);
    bool write = conn->multi.write;
    bool is_traced = conn->multi.is_traced;
    size_t bytes = conn->multi.batch.count;
    struct skein_bytes_buf *buf = spare_allows(bytes) ? bytes_try_new(bytes) : NULL;
    struct bytes reply = {0}, batch = {0};
    if (buf) {
        memcpy(buf->data, conn->multi.batch.data, bytes);
        batch = bytes_of(buf, bytes);
    }
    const struct kv_command *audited = conn->multi.audited;
    if (audited)
        kv_conn_audit_early(conn, audited,
                            &(struct kv_arg){(const uint8_t *)audited->name, strlen(audited->name)},
                            1);
    kv_conn_multi_reset(conn);
    if (buf && (conn->watch || !write))
        kv_moves_await_batch(conn, batch);
    if (buf && conn->tracker)
        kv_tracking_note_batch(conn, batch);
    int rc = buf ? -SKEIN_EBUSY : -SKEIN_ENOMEM;
    if (buf && !kv_server_is_congested(server))
        rc = kv_conn_submit(conn, slots, write, batch, &reply);
    bytes_unref(&batch);
    server->stats.batches++;
    if (rc < 0) {
        server->stats.failed_batches++;
        kv_conn_fail(conn, rc, !write);
        return;
    }
    if (is_traced)
        kv_monitor_unwrap(conn, &reply);
    /* Look for the notice of a discarded batch both before and after the reply of WATCH's guard. A
     * leader's notice comes first, but a coordinator's may follow that reply. */
    if (report_discard(conn, reply) ||
        (conn->watch && (kv_conn_exec_stopped(conn, &reply) || report_discard(conn, reply)))) {
        bytes_unref(&reply);
        return;
    }
    kv_reply_array(conn_buffer_out(conn), count + kv_batch_count(&locals->batch));
    if (locals->batch.count) {
        interleave(conn, locals, reply);
        bytes_unref(&reply);
    } else {
        conn_buffer_reply(conn, reply);
    }
}

void
kv_conn_exec(struct kv_conn *conn)
{
    struct kv_conn_multi *multi = &conn->multi;
    struct locals locals = {multi->locals, multi->places};
    conn->server->buffers.query_bytes -= held_bytes(multi);
    multi->locals = multi->places = (struct wire_writer){0};
    /* Without a command for the machine, the watched keys must still be checked. */
    if (!multi->count && conn->watch)
        begin(conn);
    conn->server->buffers.query_bytes += held_bytes(multi);
    if (refuse_growth(conn) || (conn->watch && kv_conn_exec_stopped(conn, NULL))) {
        kv_conn_multi_reset(conn);
    } else if (multi->batch.count) {
        submit(conn, &locals);
    } else {
        kv_conn_multi_reset(conn);
        kv_reply_array(conn_buffer_out(conn), kv_batch_count(&locals.batch));
        interleave(conn, &locals, (struct bytes){0});
    }
    kv_conn_unwatch(conn);
    wire_writer_deinit(&locals.batch);
    wire_writer_deinit(&locals.places);
}

size_t
kv_conn_multi_bytes(const struct kv_conn *conn)
{
    return held_bytes(&conn->multi);
}
