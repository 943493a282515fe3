/* SPDX-License-Identifier: Apache-2.0 */
/* Taking a turn's batches, and putting their replies in order (kv/server/turn/turn_end.h). */
#include <string.h>

#include "base/copy.h"
#include "base/mem.h"
#include "base/spare.h"
#include "kv/command/command.h"
#include "kv/command/room.h"
#include "kv/machine/exec.h"
#include "kv/machine/cost/shared.h"
#include "kv/machine/since.h"
#include "kv/server/turn/turn_end.h"
#include "kv/server/conn/lent.h"
#include "kv/server/conn/watch.h"
#include "kv/server/turn/replies.h"
#include "kv/server/txn/outcome.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define OK_REPLY "+OK\r\n"
#define OK_BYTES (sizeof OK_REPLY - 1)
/* After a turn whose reads averaged LONG_READ_BYTES or more, the next turn is limited to about
 * TURN_REPLY_BYTES of replies. A larger buffer would need fresh pages from the kernel, which costs
 * more than building and sending the replies. */
#define TURN_REPLY_BYTES ((size_t)8 << 20)
#define LONG_READ_BYTES ((size_t)64 << 10)

const struct kv_command *
kv_turn_command_of(const struct kv_turn_entry *entry)
{
    if (entry->multi_count == 0)
        return &kv_data_commands[entry->row];
    static __thread const struct kv_command *exec; /* cached, as every MULTI's reply needs it */
    if (!exec)
        exec = kv_command_find((struct kv_arg){(const uint8_t *)"exec", 4});
    return exec;
}

/* ---- taking ---- */

static struct kv_turn_summary
summarize(const struct kv_conn *conn, const struct kv_turn *turn)
{
    uint32_t traits = turn->traits;
    size_t bytes = 0;
    for (uint32_t i = 0; i < turn->batch_count; i++)
        bytes += conn->server->turn.batches[i].data.count;
    if (turn->count > KV_CONN_BATCH_COMMANDS || bytes > 2 * KV_WINDOW_BYTES_MIN)
        traits |= KV_TRAIT_LONG;
    if (turn->entries[turn->count - 1].reply_at > turn->entries[0].reply_at)
        traits |= KV_TRAIT_LOCAL_BETWEEN;
    if (turn->entries_max != KV_TURN_FIRST_TRY)
        traits |= KV_TRAIT_REPEATED;
    if (conn->watch)
        traits |= KV_TRAIT_WATCHING;
    if (conn->tracker)
        traits |= KV_TRAIT_TRACKING;
    /* Stale reads have no order even one after another. */
    if (turn->batch_count > 1 && !conn->server->options.reorders_pipelines &&
        conn->reads.level != REPLICA_STALE)
        traits |= KV_TRAIT_STAMPED;
    return (struct kv_turn_summary){turn->kind, traits, turn->edition, turn->count,
                                    turn->batch_count};
}

/* Sets aside the local replies since the first entry, to merge them with the entries' replies. */
static void
take_local_replies(struct kv_turn_end *ending)
{
    const struct kv_turn *turn = ending->turn;
    size_t first_at = turn->entries[0].reply_at;
    if (conn_buffer_pending(ending->conn) == first_at)
        return;
    struct wire_writer *out = conn_buffer_out(ending->conn);
    size_t bytes = out->count - first_at;
    if (bytes < SPARE_LARGE_BYTES) {
        wire_put_raw(&ending->local, out->data + first_at, bytes);
        out->count = first_at;
        return;
    }
    /* The local replies are large, so take over the whole buffer, and copy back only the few
     * replies that precede the turn. */
    ending->local = *out;
    *out = (struct wire_writer){0};
    wire_put_raw(out, ending->local.data, first_at);
    memmove(ending->local.data, ending->local.data + first_at, bytes);
    ending->local.count = bytes;
}

/* Adds the marks with which the leader refuses a whole batch that would reach a shared limit. */
static void
mark_batch(const struct kv_turn_summary *turn, struct kv_open_batch *batch,
           uint64_t allowance_bytes)
{
    enum kv_batch_check check = kv_turn_check_of(turn, batch->writes, batch->long_count);
    if (check == KV_CHECK_NOTHING)
        return;
    struct kv_shared markers = {.is_strict = check == KV_CHECK_STRICT};
    if (turn->traits & KV_TRAIT_LIMITS_GROWTH)
        markers.growth_bytes_max = allowance_bytes / turn->batch_count + KV_ROOM_SMALL_BYTES;
    else if (check == KV_CHECK_ESTIMATE)
        markers.growth_bytes_max = UINT64_MAX;
    kv_shared_put_markers(&batch->data, markers);
}

/* Empties the server's batches, which other connections use once this one suspends. The calls
 * borrow their commands from the one buffer that is returned. It is NULL if there is no memory. */
static struct skein_bytes_buf *
take_batches(struct kv_turn_end *ending, const struct kv_turn_summary *summary)
{
    struct kv_conn *conn = ending->conn;
    struct kv_turn_batches *open = &conn->server->turn;
    struct kv_open_batch *batches = open->batches;
    uint32_t count = ending->turn->batch_count;
    uint64_t allowance_bytes =
        ending->turn->traits & KV_TRAIT_LIMITS_GROWTH ? kv_conn_take_allowance(conn) : 0;
    size_t bytes = 0, at = 0;
    for (struct kv_open_batch *batch = batches; batch < batches + count; batch++) {
        skein_assert(batch->data.count > 0);
        if (batch->is_guarded)
            kv_conn_guard(conn, &batch->data, batch->slots, KV_GUARD_LOOK);
        mark_batch(summary, batch, allowance_bytes);
        bytes += batch->data.count;
    }
    ending->is_guarded = batches[0].is_guarded;
    open->is_open = false;
    struct bytes whole = {0}; /* a lone large batch is not copied */
    if (count == 1 && bytes >= SPARE_LARGE_BYTES)
        whole = spare_take(&batches->data);
    struct skein_bytes_buf *buf = whole.buf ? whole.buf : conn_buffer_command(conn, bytes);
    for (uint32_t i = 0; i < count; i++) {
        struct wire_writer *data = &batches[i].data;
        struct bytes command = whole;
        if (buf && !whole.buf)
            command = (struct bytes){.buf = buf,
                                     .data = memcpy(buf->data + at, data->data, data->count),
                                     .count = data->count};
        ending->calls[i] = (struct kv_call){.slots = batches[i].slots,
                                            .call = kv_conn_call(conn, batches[i].writes, command)};
        at += data->count;
        data->count = 0;
        if (data->capacity > 4 * KV_CONN_BATCH_BYTES / (i == 0 ? 1 : 16))
            wire_writer_deinit(data);
    }
    return buf;
}

/* ---- replying ---- */

/* Whether @replies contain an error, also inside an array. Bulk strings are skipped by their
 * length, so the time does not depend on their content. */
static bool
may_hold_error(struct bytes replies)
{
    const uint8_t *data = replies.data;
    if (replies.count == 0)
        return false;
    /* For many short replies memchr is faster, and it often finds nothing. */
    bool begins_long = data[0] == '$' && kv_replies_simple_bytes(replies) == 0;
    if (!begins_long && !memchr(data, '-', replies.count))
        return false;
    for (size_t at = 0; at < replies.count; at++) {
        uint8_t kind = data[at++];
        if (kind == '-')
            return true;
        if ((kind == '$' || kind == '=') && at < replies.count && data[at] != '-') {
            uint32_t bytes = 0;
            for (; at < replies.count && data[at] != '\r'; at++)
                bytes = 10 * bytes + (uint32_t)(data[at] - '0');
            at += (size_t)bytes + 3;
        }
        while (at < replies.count && data[at] != '\n')
            at++;
    }
    return false;
}

/* The same for the replies of @turn. A lone string or number needs no search. */
static bool
may_have_failed(const struct kv_turn *turn, struct bytes replies)
{
    uint8_t kind = replies.count > 0 ? replies.data[0] : 0;
    if (turn->count == 1 && (kind == '$' || kind == '+' || kind == ':'))
        return false;
    return kind == KV_DISCARDED || may_hold_error(replies);
}

/* The fast path for a short reply that is not an error: moves the first of @replies to @out.
 * Returns false for any other reply. */
static bool
put_short(struct wire_writer *out, struct bytes *replies)
{
    size_t count = kv_replies_simple_bytes(*replies);
    if (count == 0)
        return false;
    mem_copy(wire_put_space(out, count), replies->data, count);
    replies->data += count;
    replies->count -= count;
    return true;
}

/* Whether every command of the turn was answered with +OK. The replies of the batches then need not
 * be merged into the commands' order. */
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

/* Whether the read at entry @place should be repeated in a smaller turn. That is so if its reply
 * did not fit because the batch's replies share one limit, and if no later write of the turn could
 * change its result. */
static bool
was_crowded_out(const struct kv_turn_end *ending, uint32_t place, struct bytes replies)
{
    const struct kv_turn *turn = ending->turn;
    const struct kv_turn_entry *entry = &turn->entries[place];
    if (place == 0 || entry->writes || ending->conn->watch || !may_hold_error(replies) ||
        !kv_reply_has_no_room(replies, &ending->conn->server->options.limits))
        return false;
    for (const struct kv_turn_entry *later = entry; later < turn->entries + turn->count; later++)
        if (later->writes && (later->batch == entry->batch || turn->spread.late_batches))
            return false;
    return true;
}

static bool
has_lost_reply(struct bytes replies)
{
    for (size_t bytes; (bytes = kv_replies_bytes(replies, 1)) > 0;) {
        if (bytes == sizeof(KV_TXN_REPLY_LOST) - 1 &&
            memcmp(replies.data, KV_TXN_REPLY_LOST, bytes) == 0)
            return true;
        replies = bytes_borrow(replies.data + bytes, replies.count - bytes);
    }
    return false;
}

/* Appends the reply of entry @place. Returns false if the entry must be repeated instead. */
static bool
put_reply(struct kv_turn_end *ending, uint32_t place)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn_entry *entry = &ending->turn->entries[place];
    struct replica_call *call = &ending->calls[entry->batch].call;
    if (ending->repeated >> entry->batch & 1)
        return false;
    if (call->status == 0 && !entry->multi_count && put_short(conn_buffer_out(conn), &call->reply))
        return true;
    size_t reply_start = conn_buffer_pending(conn);
    struct bytes own = bytes_borrow(call->reply.data, call->reply.count);
    /* Find where this entry's replies end. A MULTI that is the turn's only entry takes the whole
     * reply, which may be a notice that it was discarded. */
    if (entry->multi_count == 0 || ending->turn->count > 1)
        own.count = kv_replies_bytes(own, entry->multi_count ? entry->multi_count : 1);
    if (call->status < 0 || own.count == 0 || (ending->has_lost_replies && has_lost_reply(own))) {
        kv_conn_fail(conn, call->status < 0 ? call->status : -SKEIN_EUNKNOWN, !entry->writes);
    } else if (was_crowded_out(ending, place, own)) {
        kv_turn_divide(ending, entry->batch, KV_TURN_PIECES);
        return false;
    } else if (entry->multi_count > 0) {
        kv_conn_exec_reply(conn, entry->multi_count, own);
    } else if (own.count > KV_CONN_PENDING_BYTES_MAX && call->reply.buf) {
        conn_buffer_reply(conn, bytes_slice(call->reply, 0, own.count));
    } else {
        conn_buffer_put(conn, own.data, own.count);
    }
    if (own.count > 0) {
        call->reply.data += own.count;
        call->reply.count -= own.count;
    }
    conn_buffer_count_reply(conn, kv_turn_command_of(entry), reply_start, false);
    return true;
}

/* As put_reply, for a stamped turn. If this read has taken effect later than the turn was sent, or
 * has yet to, the reads after it must be repeated (stamps.h). */
static bool
put_stamped_reply(struct kv_turn_end *ending, uint32_t place)
{
    uint32_t batch = ending->turn->entries[place].batch;
    struct replica_call *call = &ending->calls[batch].call;
    bool has_changed =
        !(ending->repeated >> batch & 1) && call->status == 0 && kv_since_take_mark(&call->reply);
    bool is_put = put_reply(ending, place);
    if ((has_changed || !is_put) && !ending->repeat && place + 1 < ending->turn->count)
        kv_turn_divide_reads(ending, place);
    return is_put;
}

/* Appends the replies of the local commands between entry @place and the next entry. */
static void
put_local_replies(const struct kv_turn_end *ending, uint32_t place)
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
put_each_reply(struct kv_turn_end *ending)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    int rc = 0;
    for (uint32_t i = 0; i < turn->count && rc == 0; i++) {
        if (!(ending->plan.is_stamped ? put_stamped_reply(ending, i) : put_reply(ending, i)))
            rc = kv_turn_repeat(ending, i);
        if (ending->local.count > 0)
            put_local_replies(ending, i);
        if (rc == 0 && conn_buffer_pending(conn) > KV_CONN_PENDING_BYTES_MAX)
            rc = ending->repeat ? kv_turn_send_if_long(conn, &ending->repeat->turn)
                                : conn_output_send(conn);
    }
    if (ending->repeat) {
        int ended = kv_turn_end_repeat(ending);
        rc = rc < 0 ? rc : ended;
    }
    return rc;
}

static int
send_if_long(struct kv_conn *conn)
{
    return conn_buffer_pending(conn) > KV_CONN_PENDING_BYTES_MAX ? conn_output_send(conn) : 0;
}

/* The replies are looked at one by one only if they must be merged, counted as errors, or repeated.
 * Usually a batch's replies go to the client as they are. */
static int
put_replies(struct kv_turn_end *ending)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    struct replica_call *first = &ending->calls->call;
    if (ending->repeated || turn->traits & KV_TRAIT_MULTI ||
        turn->entries[turn->count - 1].reply_at > turn->entries[0].reply_at)
        return put_each_reply(ending);
    if (turn->batch_count == 1 && first->status == 0 && !may_have_failed(turn, first->reply)) {
        conn_buffer_reply(conn, first->reply);
        first->reply = (struct bytes){0};
    } else if (are_all_ok(turn, ending->calls)) {
        uint8_t *to = wire_put_space(conn_buffer_out(conn), turn->count * OK_BYTES);
        for (size_t i = 0; i < turn->count; i++)
            memcpy(to + i * OK_BYTES, OK_REPLY, OK_BYTES);
    } else {
        return put_each_reply(ending);
    }
    /* Send long replies before the local replies are appended, because appending would copy
     * them. */
    int rc = send_if_long(conn);
    if (rc < 0 || ending->local.count == 0)
        return rc;
    put_local_replies(ending, turn->count - 1);
    return send_if_long(conn);
}

/* Sends the pending replies in the middle of a pipeline if they have waited for a command timeout.
 * In an outage each turn takes a whole timeout, and the client needs the errors so far. Also, only
 * writing to the socket reveals that the client has gone, which saves trying its other commands for
 * minutes. A tracking client that has written is excepted, because it must get its invalidations
 * before the replies. */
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

/* Counts the calls, and limits the next turn if this one has read long values. */
static void
note_calls(const struct kv_turn_end *ending, size_t lent_bytes)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    size_t read_bytes = lent_bytes;
    for (uint32_t i = 0; i < turn->batch_count; i++) {
        const struct replica_call *call = &ending->calls[i].call;
        if (call->kind == REPLICA_READ)
            read_bytes += call->reply.count;
        conn->server->stats.failed_batches += call->status < 0;
    }
    conn->server->stats.batches += turn->batch_count;
    conn->turns.entries_max = 0;
    if (read_bytes >= LONG_READ_BYTES * turn->count)
        conn->turns.entries_max = (uint16_t)(1 + TURN_REPLY_BYTES * turn->count / read_bytes);
}

static void
begin_next_turn(struct kv_turn_end *ending, struct kv_turn *turn)
{
    skein_assert(!ending->repeat);
    if (turn->entries != turn->first_entries)
        mem_free(turn->entries);
    wire_writer_deinit(&ending->local);
    /* If this turn was itself a repetition and had to be divided again, keep the lower entry limit
     * for the turns that follow, because they would probably be refused too. */
    if (ending->repeated && turn->entries_max != KV_TURN_FIRST_TRY &&
        ending->repeated_entries_max < turn->count)
        turn->entries_max = ending->repeated_entries_max;
    kv_turn_begin(turn, turn->entries_max);
}

/* Whether the reply of the turn's only batch usually goes to the client as it is, and may be sent
 * before the rest of the input is executed. */
static bool
may_take_loans(const struct kv_turn_end *ending, const struct kv_turn_summary *summary)
{
    const uint32_t obstacles = KV_TRAIT_SCRIPT | KV_TRAIT_MULTI | KV_TRAIT_LOCAL_BETWEEN |
                               KV_TRAIT_WATCHING | KV_TRAIT_TRACKING | KV_TRAIT_REPEATED;
    return summary->batch_count == 1 && ending->calls->call.kind == REPLICA_READ &&
           !(summary->traits & obstacles) && !ending->is_guarded &&
           (ending->plan.route == KV_ROUTE_PLAIN || ending->plan.route == KV_ROUTE_PARALLEL);
}

/* A reply with lent values is moved to @out_lent, which leaves the call's reply empty. */
static void
submit(struct kv_turn_end *ending, const struct kv_turn_summary *summary,
       struct kv_outgoing *out_lent)
{
    struct kv_conn *conn = ending->conn;
    struct replica_call *call = &ending->calls->call;
    struct kv_loans *loans = NULL;
    if (kv_conn_wants_loans(conn) && may_take_loans(ending, summary))
        loans = kv_conn_ask_for_loans(conn, call);
    kv_turn_submit(ending);
    if (loans)
        kv_conn_take_loans(conn, loans, call, may_hold_error, out_lent);
}

int
kv_turn_end(struct kv_conn *conn, struct kv_turn *turn)
{
    uint32_t count = turn->batch_count;
    if (count == 0)
        return 0;
    struct kv_call one, *calls = count == 1 ? &one : mem_alloc(count * sizeof(*calls));
    const struct kv_turn_summary summary = summarize(conn, turn);
    struct kv_turn_end ending = {conn, turn, calls, .plan = kv_turn_plan_of(&summary)};
    take_local_replies(&ending);
    bool is_congested = kv_server_is_congested(conn->server);
    /* Even a turn that is refused must empty the server's batches. */
    struct bytes commands = {.buf = take_batches(&ending, &summary)};
    struct kv_outgoing lent = {0};
    if (commands.buf && !is_congested)
        submit(&ending, &summary, &lent);
    else
        kv_turn_refuse(&ending, commands.buf ? -SKEIN_EBUSY : -SKEIN_ENOMEM);
    note_calls(&ending, lent.views.bytes);
    int rc = lent.views.bytes > 0 || lent.has_gap ? conn_output_send_lent(conn, &lent) : 0;
    if (rc == 0)
        rc = put_replies(&ending);
    conn_buffer_command_done(conn, &commands);
    for (uint32_t i = 0; i < count; i++)
        bytes_unref(&calls[i].call.reply);
    if (calls != &one)
        mem_free(calls);
    begin_next_turn(&ending, turn);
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
