/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ending a turn (kv/server/conn/turn.h):
 *
 *   take the batches --> submit the early ones --> submit the late ones --> reply in order
 *                                  |                        |                     ^
 *                                  +------- refused: repeat its entries ----------+
 *
 * The entries of a refused batch go into a new turn when their place among the replies comes, so
 * their replies are sent as they are made. A late batch must follow all early ones, and is
 * therefore repeated with them, without having been submitted.
 */
#include <string.h>

#include "base/copy.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "kv/machine/noop.h"
#include "kv/machine/txn_commands.h"
#include "kv/server/conn.h"
#include "kv/server/conn/scatter.h"
#include "kv/server/conn/watch.h"
#include "kv/server/submit.h"
#include "kv/server/txn/outcome.h"
#include "resp/resp_reply.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define SHORT_REPLY_BYTES 16u
#define OK_REPLY "+OK\r\n"
#define OK_BYTES (sizeof OK_REPLY - 1)
/* Batches with so many commands on average gain nothing from kv/server/combine.h. */
#define LONG_BATCH_COMMANDS 16u
/* Writes are tried as reads after so many turns without a change, so few tries can be in vain. */
#define NOOP_TURNS_MIN 8u
/* Bulk turns pause for this many times the duration of one that was in vain. */
#define BULK_PAUSE_FACTOR 10u

struct ending {
    struct kv_conn *conn;
    const struct kv_turn *turn;
    struct kv_call *calls; /* one for each batch */
    /* The pending replies from the first entry on, which are those of local commands. */
    struct wire_writer local;
    bool is_shared; /* with KV_SHARE_RUNS it would have been several turns */
    bool is_guarded, combines;
    bool has_lost_replies; /* some are KV_TXN_REPLY_LOST */
    uint64_t repeated;     /* bit: the entries of this batch are repeated */
    enum kv_sharing repeat_sharing;
};

static const struct kv_command *
command_of(const struct kv_turn_entry *entry)
{
    if (entry->multi_count == 0)
        return &kv_data_commands[entry->row];
    static __thread const struct kv_command *exec; /* each transaction's reply needs it */
    if (!exec)
        exec = kv_command_find((struct kv_arg){(const uint8_t *)"exec", 4});
    return exec;
}

/* ---- taking ---- */

static void
take_local_replies(struct ending *ending)
{
    const struct kv_turn *turn = ending->turn;
    size_t first_at = turn->entries[0].reply_at;
    bool has_between = turn->entries[turn->count - 1].reply_at > first_at;
    ending->is_shared =
        turn->sharing == KV_SHARE_ALL && turn->count > 1 &&
        (has_between || turn->has_multi || turn->is_wide || turn->kind == KV_TURN_BULK);
    if (conn_buffer_pending(ending->conn) == first_at)
        return;
    struct wire_writer *out = conn_buffer_out(ending->conn);
    size_t bytes = out->count - first_at;
    if (bytes < SPARE_LARGE_BYTES) {
        wire_put_raw(&ending->local, out->data + first_at, bytes);
        out->count = first_at;
        return;
    }
    /* The few replies before the turn are copied instead. */
    ending->local = *out;
    *out = (struct wire_writer){0};
    wire_put_raw(out, ending->local.data, first_at);
    memmove(ending->local.data, ending->local.data + first_at, bytes);
    ending->local.count = bytes;
}

/* A read that finds no room for its reply cannot be repeated after a later write, nor can a script
 * after a limit. Such a batch must be tried before it is applied. */
static void
mark_if_shared(const struct ending *ending, struct kv_open_batch *batch)
{
    static const uint8_t name = KV_INTERNAL_SHARED;
    if (!ending->is_shared || (batch->long_count < 2 && !ending->turn->has_script))
        return;
    batch->writes |= ending->turn->late_batches != 0;
    if (batch->writes)
        kv_batch_add(&batch->data, &(struct kv_arg){&name, 1}, 1);
}

/* Empties the server's batches, which other connections use once this one suspends. The calls
 * borrow their commands from the one buffer that is returned. It is NULL if there is no memory. */
static struct bytes_buf *
take_batches(struct ending *ending)
{
    struct kv_conn *conn = ending->conn;
    struct kv_turn_batches *open = &conn->server->turn;
    struct kv_open_batch *batches = open->batches;
    uint32_t count = ending->turn->batch_count;
    size_t bytes = 0, at = 0;
    for (struct kv_open_batch *batch = batches; batch < batches + count; batch++) {
        skein_assert(batch->data.count > 0 && open->batch_of_part[batch->phase][batch->part] != 0);
        if (batch->is_guarded)
            kv_conn_guard(conn, &batch->data, batch->slots, KV_GUARD_LOOK);
        mark_if_shared(ending, batch);
        bytes += batch->data.count;
    }
    ending->is_guarded = batches[0].is_guarded;
    open->order = (struct kv_turn_order){0};
    open->is_open = false;
    struct bytes whole = {0}; /* a lone large batch is not copied */
    if (count == 1 && bytes >= SPARE_LARGE_BYTES)
        whole = spare_take(&batches->data);
    struct bytes_buf *buf = whole.buf ? whole.buf : conn_buffer_command(conn, bytes);
    for (uint32_t i = 0; i < count; i++) {
        struct wire_writer *data = &batches[i].data;
        struct bytes command = whole;
        if (buf && !whole.buf)
            command = (struct bytes){.buf = buf,
                                     .data = memcpy(buf->data + at, data->data, data->count),
                                     .count = data->count};
        ending->calls[i] = (struct kv_call){.slots = batches[i].slots,
                                            .call = kv_conn_call(conn, batches[i].writes, command)};
        open->batch_of_part[batches[i].phase][batches[i].part] = 0;
        at += data->count;
        data->count = 0;
        if (data->capacity > 4 * KV_CONN_BATCH_BYTES / (i == 0 ? 1 : 16))
            wire_writer_deinit(data);
    }
    return buf;
}

/* ---- submitting ---- */

/* The marks of a tracking client, and a trace, would cover the commands of other clients. */
static bool
may_combine(const struct ending *ending, const struct kv_measure *measure)
{
    const struct kv_turn *turn = ending->turn;
    return turn->batch_count > 1 && turn->sharing == KV_SHARE_ALL &&
           (turn->brief_count == turn->count || turn->fast_read_count == turn->count) &&
           turn->count < turn->batch_count * LONG_BATCH_COMMANDS && !ending->conn->tracker &&
           measure->begun_ns && !measure->span.record;
}

static void
call_partitions(const struct ending *ending, struct kv_call *calls, uint32_t count,
                uint64_t deadline_ns)
{
    struct kv_server *server = ending->conn->server;
    while (count > 1 && buggify("pipeline.batches_in_reverse")) {
        kv_submit_all(server, &calls[--count], 1, deadline_ns);
        (void)!skein_sleep(skein_deadline_in(server->options.command_timeout_ns / 50));
    }
    if (!ending->combines || !kv_combine_all(server, calls, count, deadline_ns))
        kv_submit_all(server, calls, count, deadline_ns);
}

static bool
may_be_noop(const struct ending *ending)
{
    const struct kv_turn *turn = ending->turn;
    if (turn->sharing != KV_SHARE_ALL || turn->has_multi || ending->conn->watch ||
        ending->conn->tracker)
        return false;
    for (uint32_t i = 0; i < turn->count; i++)
        if (!kv_noop_is_known(command_of(&turn->entries[i])))
            return false;
    return true;
}

static bool
were_noops(const struct kv_call *calls, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (calls[i].call.status < 0 || !kv_noop_is_reply(calls[i].call.reply))
            return false;
    return true;
}

/* Submits writes as linearizable reads. False if they may change something, and need the log. */
static bool
try_as_reads(const struct ending *ending, struct kv_call *calls, uint32_t count,
             uint64_t deadline_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        skein_assert(calls[i].call.level == REPLICA_LINEARIZABLE);
        calls[i].call.kind = REPLICA_READ;
    }
    call_partitions(ending, calls, count, deadline_ns);
    bool are_answered = were_noops(calls, count);
    sometimes_if(are_answered, "pipeline.write_answered_as_read");
    sometimes_if(!are_answered, "pipeline.write_tried_in_vain");
    for (uint32_t i = 0; i < count; i++) {
        calls[i].call.kind = REPLICA_WRITE;
        if (!are_answered)
            bytes_unref(&calls[i].call.reply);
    }
    return are_answered;
}

/* Submits @count batches in parallel. */
static void
submit_batches(const struct ending *ending, struct kv_call *calls, uint32_t count)
{
    struct kv_turn_history *history = &ending->conn->turns;
    uint64_t timeout_ns = ending->conn->server->options.command_timeout_ns;
    uint64_t begun_ns = skein_coarse_now_ns(), deadline_ns = begun_ns + timeout_ns;
    bool is_noop = may_be_noop(ending);
    if (is_noop &&
        (history->noop_count >= NOOP_TURNS_MIN || buggify("pipeline.expects_no_change")) &&
        kv_barrier_is_passed(ending->conn->server)) {
        if (try_as_reads(ending, calls, count, deadline_ns - timeout_ns / 2))
            return;
        history->noop_count = 0;
    }
    call_partitions(ending, calls, count, deadline_ns);
    if (is_noop)
        history->noop_count = were_noops(calls, count) ? (uint8_t)(history->noop_count + 1) : 0;
    for (uint32_t i = 0; i < count; i++)
        if (calls[i].call.status < 0)
            kv_txn_explain(ending->conn, &calls[i].call, begun_ns);
}

/* Invariant 2. */
static void
repeat(struct ending *ending, uint32_t batch, bool was_split)
{
    bool keeps_runs = ending->is_shared || (was_split && ending->turn->sharing != KV_SHARE_NOTHING);
    sometimes_if(ending->is_shared && !was_split, "pipeline.shared_batch_repeated");
    ending->repeated |= UINT64_C(1) << batch;
    if (ending->repeat_sharing != KV_SHARE_NOTHING)
        ending->repeat_sharing = keeps_runs ? KV_SHARE_RUNS : KV_SHARE_NOTHING;
    ending->calls[batch].call.status = 0;
}

static bool
is_discarded(const struct ending *ending, const struct replica_call *call)
{
    return call->reply.count > 0 && call->reply.data[0] == KV_DISCARDED && ending->turn->count > 1;
}

/* Whether a transaction has failed for a reason that need not concern each entry. */
static bool
may_spare_entries(const struct ending *ending, int rc)
{
    switch (rc) {
    case -SKEIN_EMOVED:
        return true;
    case -SKEIN_ENOLEADER:
    case KV_TXN_TOO_LARGE:
    case KV_TXN_TOO_SLOW:
    case KV_TXN_TOO_BUSY:
    case KV_TXN_NO_ROOM:
    case KV_TXN_PRUNING:
        return ending->turn->count > 1;
    case KV_TXN_LOCKED:
    case -SKEIN_EBUSY:
        return ending->is_shared;
    default:
        return false;
    }
}

static void
submit_transaction(struct ending *ending)
{
    struct kv_conn *conn = ending->conn;
    struct replica_call *call = &ending->calls->call;
    uint64_t begun_ns = skein_coarse_now_ns();
    uint64_t deadline_ns = begun_ns + conn->server->options.command_timeout_ns;
    bytes_unref(&call->reply);
    int rc = ending->is_shared ? kv_txn_submit_alone(conn, call, deadline_ns)
                               : kv_txn_submit(conn, call, deadline_ns);
    if (rc == -SKEIN_EUNKNOWN && call->reply.count > 0) {
        ending->has_lost_replies = true;
        call->status = 0;
    }
    if (!is_discarded(ending, call) && !may_spare_entries(ending, rc))
        return;
    sometimes("pipeline.transaction_taken_apart");
    repeat(ending, 0, false);
    uint64_t now_ns = skein_coarse_now_ns();
    conn->turns.bulk_paused_until_ns = now_ns + BULK_PAUSE_FACTOR * (now_ns - begun_ns);
}

/* Bulk turns avoid a silent partition, so none of them would learn that it is back. */
static void
note_answer(const struct ending *ending, const struct kv_call *call)
{
    struct kv_server *server = ending->conn->server;
    if (server->txn.coordinator.silent_count > 0 && call->call.status == 0 &&
        call->call.kind == REPLICA_WRITE)
        txn_note_answer(&server->txn.coordinator,
                        kv_layout_owner(server->layout, call->slots.first)->id);
}

/* Decides what becomes of a batch that its partition has answered. */
static void
judge(struct ending *ending, uint32_t batch)
{
    struct kv_conn *conn = ending->conn;
    struct replica_call *call = &ending->calls[batch].call;
    bool is_elsewhere = ending->turn->has_script && kv_reply_is_elsewhere(call->reply);
    bool need_not_fail_all = call->status == KV_TXN_LOCKED || call->status == -SKEIN_ETOOBIG ||
                             (call->status == -SKEIN_EBUSY && ending->turn->is_wide);
    note_answer(ending, &ending->calls[batch]);
    if (call->status == -SKEIN_EMOVED) {
        if (ending->is_guarded)
            kv_conn_assume_changed(conn);
        sometimes("pipeline.batch_moved");
        repeat(ending, batch, true);
    } else if (is_elsewhere && kv_turn_may_transact(conn, ending->turn)) {
        submit_transaction(ending);
    } else if (is_elsewhere || is_discarded(ending, call) ||
               (ending->is_shared && need_not_fail_all)) {
        repeat(ending, batch, false);
    } else if (ending->is_guarded && call->status == 0) {
        kv_conn_unguard(conn, &call->reply);
    }
}

/* Submits the batches whose bits are set in @chosen. */
static void
submit_phase(struct ending *ending, uint64_t chosen)
{
    uint32_t batch_count = ending->turn->batch_count, count = 0;
    struct kv_call *own = mem_alloc(batch_count * sizeof(*own));
    for (uint32_t i = 0; i < batch_count; i++)
        if (chosen >> i & 1)
            own[count++] = ending->calls[i];
    skein_assert(count > 0 && !ending->turn->has_script && !ending->is_guarded);
    submit_batches(ending, own, count);
    for (uint32_t i = batch_count; i-- > 0;) {
        if (chosen >> i & 1) {
            ending->calls[i] = own[--count];
            judge(ending, i);
        }
    }
    mem_free(own);
}

/* A split seldom meets a turn of a given shape. No partition has all slots, so a batch that asks
 * for them is refused as after a split. */
static void
simulate_split(struct ending *ending)
{
    const struct kv_turn *turn = ending->turn;
    if (turn->count > 1 && ending->conn->server->layout->count > 1 &&
        turn->sharing == KV_SHARE_ALL && !ending->is_guarded && buggify("pipeline.batch_refused"))
        ending->calls[skein_random() % turn->batch_count].slots = KV_SLOTS_ALL;
}

static void
submit(struct ending *ending)
{
    struct kv_server *server = ending->conn->server;
    const struct kv_turn *turn = ending->turn;
    const struct kv_call *calls = ending->calls;
    struct kv_measure measure;
    uint64_t begun_ns = skein_coarse_now_ns();
    uint32_t other_count = 0;
    for (uint32_t i = 1; turn->batch_count > 1 && i < turn->count; i++)
        other_count += turn->entries[i].batch != 0;
    kv_measure_begin(&measure, begun_ns);
    ending->combines = may_combine(ending, &measure);
    server->clients.waiting_count++;
    if (turn->kind == KV_TURN_PARALLEL)
        simulate_split(ending);
    if (turn->kind != KV_TURN_PARALLEL) {
        submit_transaction(ending);
    } else if (turn->late_batches) {
        submit_phase(ending, ~turn->late_batches);
        if (ending->repeated)
            ending->repeated |= turn->late_batches;
        else
            submit_phase(ending, turn->late_batches);
    } else {
        submit_batches(ending, ending->calls, turn->batch_count);
        for (uint32_t i = 0; i < turn->batch_count; i++)
            judge(ending, i);
    }
    server->clients.waiting_count--;
    uint64_t ended_ns = skein_coarse_now_ns(), share_ns = (ended_ns - begun_ns) / turn->count;
    for (const struct kv_turn_entry *one = turn->entries; one < turn->entries + turn->count; one++)
        server->command_stats.rows[one->multi_count ? kv_stats_row(command_of(one)) : one->row]
            .took_ns += share_ns;
    for (uint32_t i = 0; i < turn->batch_count; i++)
        kv_server_metrics_batch(server, calls[i].call.kind == REPLICA_WRITE, ended_ns - begun_ns);
    kv_measure_end_batch(&measure, ending->conn, calls[0].call.command, other_count,
                         calls[0].call.status, ended_ns);
}

/* ---- repeating ---- */

struct repetition {
    struct kv_turn turn;
    struct kv_arg *argv;
    size_t argv_capacity;
    uint32_t argc;
    uint32_t read_count; /* the entries that the readers have passed */
    struct kv_batch_reader readers[];
};

static struct repetition *
open_repetition(const struct ending *ending)
{
    uint32_t count = ending->turn->batch_count;
    struct repetition *again = mem_zalloc(sizeof(*again) + count * sizeof(*again->readers));
    kv_turn_begin(&again->turn, ending->repeat_sharing);
    for (uint32_t i = 0; i < count; i++) {
        int rc = kv_batch_open(&again->readers[i], ending->calls[i].call.command);
        skein_assert(rc == 0);
    }
    return again;
}

/* Reads the next command that a client has sent. A message has an internal form too. */
static const struct kv_command *
read_command(struct repetition *again, struct kv_batch_reader *reader)
{
    do {
        int rc = kv_batch_next(reader, &again->argv, &again->argv_capacity, &again->argc);
        skein_assert(rc == 0);
    } while (again->argv[0].count == 1 && again->argv[0].data[0] != KV_INTERNAL_PUBLISH);
    return kv_data_command_find(again->argv[0]);
}

static void
repeat_multi(struct kv_conn *conn, struct repetition *again, const struct kv_turn_entry *entry)
{
    struct kv_batch_reader *reader = &again->readers[entry->batch];
    struct wire_writer out = {0}, texts = {0};
    struct kv_slots slots = KV_SLOTS_NONE;
    struct bytes reply = {0};
    kv_batch_begin(&out, &reader->limits);
    kv_batch_require(&out, reader->edition);
    for (uint32_t i = 0; i < entry->multi_count; i++) {
        const struct kv_command *command = read_command(again, reader);
        bool is_sharded = command->internal && again->argv[3].data[0];
        size_t command_at = out.count;
        slots = kv_slots_join(slots, is_sharded ? kv_slots_of(again->argv[1])
                                                : kv_route(command, again->argv, again->argc));
        kv_batch_add_in(&out, &reader->context, again->argv, again->argc);
        kv_batch_share_texts(&out, command_at, &texts);
    }
    struct bytes batch = spare_take(&out);
    wire_writer_deinit(&out);
    wire_writer_deinit(&texts);
    int rc = kv_conn_submit(conn, slots, entry->writes, batch, &reply);
    bytes_unref(&batch);
    if (rc < 0)
        kv_conn_fail(conn, rc, !entry->writes);
    else
        kv_conn_exec_reply(conn, entry->multi_count, reply);
    bytes_unref(&reply);
}

static int
repeat_entry(const struct ending *ending, struct repetition *again, uint32_t place)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn_entry *entries = ending->turn->entries, *entry = &entries[place];
    const struct kv_command *command = command_of(entry);
    for (; again->read_count < place; again->read_count++) {
        const struct kv_turn_entry *passed = &entries[again->read_count];
        for (uint32_t i = 0; i == 0 || i < passed->multi_count; i++)
            (void)read_command(again, &again->readers[passed->batch]);
    }
    again->read_count++;
    uint8_t db = conn->db;
    int rc = KV_TURN_ALONE;
    if (entry->multi_count == 0) {
        if (read_command(again, &again->readers[entry->batch])->internal) {
            again->argv[0] = (struct kv_arg){(const uint8_t *)command->name, strlen(command->name)};
            again->argc = 3;
        }
        conn->db = again->readers[entry->batch].context.db; /* a SELECT may have followed */
        if (!command->script || again->turn.sharing != KV_SHARE_NOTHING)
            rc = kv_turn_add(conn, &again->turn, command, again->argv, again->argc);
    }
    if (rc == KV_TURN_ALONE && (rc = kv_turn_end(conn, &again->turn)) == 0) {
        size_t mark = conn_buffer_pending(conn);
        if (entry->multi_count > 0)
            repeat_multi(conn, again, entry);
        else
            kv_conn_scatter(conn, 0, 0, command, again->argv, again->argc);
        conn_buffer_count_reply(conn, command, mark, false);
    }
    conn->db = db;
    return rc;
}

/* ---- replying ---- */

/* The length of the first @count replies. 0 if another node has sent too few or malformed ones. */
static size_t
measure_replies(struct bytes replies, uint32_t count)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct kv_reply_scan scan = {.resp3 = true};
        size_t left = replies.count - bytes;
        if (left == 0 || kv_reply_scan(&scan, replies.data + bytes, left, left) != 1)
            return 0;
        bytes += scan.position;
    }
    return bytes;
}

/* Replies that have no line beginning with a minus sign hold no error, and need no parsing. */
static bool
may_hold_error(struct bytes replies)
{
    /* memchr is many times faster than memmem, and often finds nothing. */
    const uint8_t *sign = replies.count ? memchr(replies.data, '-', replies.count) : NULL;
    return sign && (sign == replies.data ||
                    memmem(sign - 1, replies.count - (size_t)(sign - 1 - replies.data), "\n-", 2));
}

/* The reply to most writes is a short line that is no error. */
static bool
put_short(struct wire_writer *out, struct bytes *replies)
{
    const uint8_t *data = replies->data;
    size_t count = 4,
           limit = replies->count < SHORT_REPLY_BYTES ? replies->count : SHORT_REPLY_BYTES;
    if (limit < count || (data[0] != '+' && data[0] != ':') || data[2] == '\n')
        return false;
    while (count <= limit && data[count - 1] != '\n')
        count++;
    if (count > limit)
        return false;
    mem_copy(wire_put_space(out, count), data, count);
    replies->data += count;
    replies->count -= count;
    return true;
}

/* Equal replies need not be put in order. */
static bool
are_all_ok(const struct kv_turn *turn, const struct kv_call *calls)
{
    size_t bytes = 0;
    for (const struct kv_call *one = calls; one < calls + turn->batch_count; one++) {
        struct bytes reply = one->call.reply;
        if (one->call.status < 0 || reply.count < OK_BYTES ||
            memcmp(reply.data, OK_REPLY, OK_BYTES) != 0 ||
            memcmp(reply.data, reply.data + OK_BYTES, reply.count - OK_BYTES) != 0)
            return false;
        bytes += reply.count;
    }
    return bytes == turn->count * OK_BYTES;
}

/* Whether entry @place found no room because the replies of a batch share --reply-bytes-max, and
 * can be repeated because no write has followed it. */
static bool
was_crowded_out(const struct ending *ending, uint32_t place, struct bytes replies)
{
    const struct kv_turn *turn = ending->turn;
    const struct kv_turn_entry *entry = &turn->entries[place];
    if (place == 0 || ending->conn->watch || !may_hold_error(replies) ||
        !kv_reply_has_too_large(replies, &ending->conn->server->options.limits))
        return false;
    for (const struct kv_turn_entry *later = entry; later < turn->entries + turn->count; later++)
        if (later->writes && (later->batch == entry->batch || turn->late_batches))
            return false;
    return true;
}

static bool
has_lost_reply(struct bytes replies)
{
    for (size_t bytes; (bytes = measure_replies(replies, 1)) > 0;) {
        if (bytes == sizeof(KV_TXN_REPLY_LOST) - 1 &&
            memcmp(replies.data, KV_TXN_REPLY_LOST, bytes) == 0)
            return true;
        replies = bytes_borrow(replies.data + bytes, replies.count - bytes);
    }
    return false;
}

/* False if the entry is to be repeated instead. */
static bool
put_reply(struct ending *ending, uint32_t place)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn_entry *entry = &ending->turn->entries[place];
    struct replica_call *call = &ending->calls[entry->batch].call;
    if (ending->repeated >> entry->batch & 1)
        return false;
    if (call->status == 0 && !entry->multi_count && put_short(conn_buffer_out(conn), &call->reply))
        return true;
    size_t mark = conn_buffer_pending(conn);
    struct bytes own = bytes_borrow(call->reply.data, call->reply.count);
    /* A MULTI that is alone may have been discarded. */
    if (entry->multi_count == 0 || ending->turn->count > 1)
        own.count = measure_replies(own, entry->multi_count ? entry->multi_count : 1);
    if (call->status < 0 || own.count == 0 || (ending->has_lost_replies && has_lost_reply(own))) {
        kv_conn_fail(conn, call->status < 0 ? call->status : -SKEIN_EUNKNOWN, !entry->writes);
    } else if (was_crowded_out(ending, place, own)) {
        repeat(ending, entry->batch, false);
        return false;
    } else if (entry->multi_count > 0) {
        kv_conn_exec_reply(conn, entry->multi_count, own);
    } else {
        conn_buffer_put(conn, own.data, own.count);
    }
    if (own.count > 0) {
        call->reply.data += own.count;
        call->reply.count -= own.count;
    }
    conn_buffer_count_reply(conn, command_of(entry), mark, false);
    return true;
}

/* The replies of the local commands after entry @place. */
static void
put_local_replies(const struct ending *ending, uint32_t place)
{
    const struct kv_turn *turn = ending->turn;
    size_t begin = turn->entries[place].reply_at - turn->entries[0].reply_at;
    size_t end = ending->local.count;
    if (place + 1 < turn->count)
        end = turn->entries[place + 1].reply_at - turn->entries[0].reply_at;
    if (end > begin)
        conn_buffer_put(ending->conn, ending->local.data + begin, end - begin);
}

static __attribute__((noinline)) int
put_each_reply(struct ending *ending)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    struct repetition *again = NULL;
    int rc = 0;
    for (uint32_t i = 0; i < turn->count && rc == 0; i++) {
        /* A run of commands ends at a local one. */
        if (again && turn->entries[i].reply_at > turn->entries[i - 1].reply_at)
            rc = kv_turn_end(conn, &again->turn);
        if (rc == 0 && !put_reply(ending, i)) {
            again = again ? again : open_repetition(ending);
            rc = repeat_entry(ending, again, i);
        }
        if (ending->local.count > 0)
            put_local_replies(ending, i);
        if (rc == 0 && conn_buffer_pending(conn) > KV_CONN_PENDING_BYTES_MAX)
            rc = again ? kv_turn_send_if_long(conn, &again->turn) : conn_output_send(conn);
    }
    if (again) {
        int ended = kv_turn_end(conn, &again->turn);
        rc = rc < 0 ? rc : ended;
        mem_free(again->argv);
        mem_free(again);
    }
    return rc;
}

static int
put_replies(struct ending *ending)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    struct replica_call *first = &ending->calls->call;
    if (ending->repeated || turn->has_multi ||
        turn->entries[turn->count - 1].reply_at > turn->entries[0].reply_at)
        return put_each_reply(ending);
    if (turn->batch_count == 1 && first->status == 0 && !may_hold_error(first->reply) &&
        (first->reply.count == 0 || first->reply.data[0] != KV_DISCARDED)) {
        conn_buffer_reply(conn, first->reply);
        first->reply = (struct bytes){0};
    } else if (are_all_ok(turn, ending->calls)) {
        uint8_t *to = wire_put_space(conn_buffer_out(conn), turn->count * OK_BYTES);
        for (size_t i = 0; i < turn->count; i++)
            memcpy(to + i * OK_BYTES, OK_REPLY, OK_BYTES);
    } else {
        return put_each_reply(ending);
    }
    put_local_replies(ending, turn->count - 1);
    return conn_buffer_pending(conn) > KV_CONN_PENDING_BYTES_MAX ? conn_output_send(conn) : 0;
}

/* In an outage each turn of a pipeline takes a whole timeout. The client then needs the errors so
 * far, and only a write shows that it has given up, so that the rest need not be tried for minutes.
 * A tracking client gets no reply to a write before its invalidations. */
static int
send_if_late(struct kv_conn *conn)
{
    if (conn->input.begin == conn->input.end || conn->sender.unsent_bytes > 0)
        return 0;
    uint64_t since_ns = conn->active_ns;
    if (conn->sender.progress_ns > since_ns)
        since_ns = conn->sender.progress_ns;
    if (skein_coarse_now_ns() < since_ns + conn->server->options.command_timeout_ns ||
        (conn->tracker && conn->tracker->has_written))
        return 0;
    return conn_output_send(conn);
}

int
kv_turn_end(struct kv_conn *conn, struct kv_turn *turn)
{
    struct kv_server *server = conn->server;
    uint32_t count = turn->batch_count;
    if (count == 0)
        return 0;
    struct kv_call one, *calls = count == 1 ? &one : mem_alloc(count * sizeof(*calls));
    struct ending ending = {conn, turn, calls};
    skein_assert(count <= turn->count && turn->brief_count <= turn->count);
    take_local_replies(&ending);
    int refusal = kv_server_is_congested(server) ? -SKEIN_EBUSY : 0;
    struct bytes commands = {.buf = take_batches(&ending)};
    refusal = commands.buf ? refusal : -SKEIN_ENOMEM;
    if (refusal == 0)
        submit(&ending);
    for (uint32_t i = 0; i < count; i++) {
        calls[i].call.status = refusal ? refusal : calls[i].call.status;
        server->stats.failed_batches += calls[i].call.status < 0;
    }
    server->stats.batches += count;
    int rc = put_replies(&ending);
    conn_buffer_command_done(conn, &commands);
    for (uint32_t i = 0; i < count; i++)
        bytes_unref(&calls[i].call.reply);
    if (calls != &one)
        mem_free(calls);
    if (turn->entries != turn->first_entries)
        mem_free(turn->entries);
    wire_writer_deinit(&ending.local);
    kv_turn_begin(turn, turn->sharing);
    return rc < 0 ? rc : send_if_late(conn);
}

int
kv_turn_send_if_long(struct kv_conn *conn, struct kv_turn *turn)
{
    if (conn_buffer_pending(conn) <= KV_CONN_PENDING_BYTES_MAX)
        return turn->count == 0 ? send_if_late(conn) : 0;
    int rc = kv_turn_end(conn, turn);
    return rc < 0 ? rc : conn_output_send(conn);
}
