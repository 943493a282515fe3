/* SPDX-License-Identifier: Apache-2.0 */
/* Submitting a turn's batches, and deciding which are repeated (kv/server/conn/turn_end.h). */
#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/machine/noop.h"
#include "kv/machine/txn_commands.h"
#include "kv/server/conn/turn_end.h"
#include "kv/server/conn/watch.h"
#include "kv/server/txn/outcome.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* Batches with so many commands on average gain nothing from kv/server/combine.h. */
#define LONG_BATCH_COMMANDS 16u
/* Writes are tried as reads after so many turns without a change, so few tries can be in vain. */
#define NOOP_TURNS_MIN 8u
/* Bulk turns pause for this many times the duration of one that was in vain. */
#define BULK_PAUSE_FACTOR 10u
/* After a conflict, only long pipelines become bulk turns for this time. */
#define CONTENDED_NS UINT64_C(3000000000)
/* A coordinator fetches whole values and logs them again. Beyond this much for each command, it
 * is cheaper to send the commands to their keys. */
#define BULK_FETCHED_BYTES (UINT64_C(8) << 10)
/* A refusal that has taken so long is not risked again: its entries are repeated one by one. */
#define SLOW_REFUSAL_NS UINT64_C(900000000)

/* ---- calling partitions ---- */

/* A batch's marks, and a trace, would cover the commands of other clients. */
static bool
may_combine(const struct kv_turn_end *ending, const struct kv_measure *measure)
{
    const struct kv_turn *turn = ending->turn;
    return turn->batch_count > 1 && turn->entries_max == KV_TURN_FIRST_TRY &&
           (turn->brief_count == turn->count || turn->fast_read_count == turn->count) &&
           turn->count < turn->batch_count * LONG_BATCH_COMMANDS && !ending->conn->tracker &&
           !turn->limits_growth && measure->begun_ns && !measure->span.record;
}

static void
call_partitions(const struct kv_turn_end *ending, struct kv_call *calls, uint32_t count,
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
may_be_noop(const struct kv_turn_end *ending)
{
    const struct kv_turn *turn = ending->turn;
    if (turn->entries_max != KV_TURN_FIRST_TRY || turn->has_multi || ending->conn->watch ||
        ending->conn->tracker)
        return false;
    for (uint32_t i = 0; i < turn->count; i++)
        if (!kv_noop_is_known(kv_turn_command_of(&turn->entries[i])))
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
try_as_reads(const struct kv_turn_end *ending, struct kv_call *calls, uint32_t count,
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
submit_batches(const struct kv_turn_end *ending, struct kv_call *calls, uint32_t count)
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

/* ---- judging ---- */

/* Whether @call has applied nothing, for a reason that need not concern each of its entries. */
static bool
may_spare_entries(const struct kv_turn_end *ending, const struct replica_call *call)
{
    switch (call->status) {
    case 0:
        return call->reply.count > 0 && call->reply.data[0] == KV_DISCARDED;
    case -SKEIN_ETOOBIG:
    case -SKEIN_ENOMEM:
    case KV_TXN_TOO_LARGE:
    case KV_TXN_TOO_SLOW:
    case KV_TXN_TOO_BUSY:
    case KV_TXN_NO_ROOM:
    case KV_TXN_PRUNING:
    case KV_TXN_LOCKED:
        return true;
    case -SKEIN_EBUSY: /* a queue may have room for less, or another client's key was locked */
        return ending->turn->is_wide || ending->combines;
    default:
        return false;
    }
}

static void
divide(struct kv_turn_end *ending, uint32_t batch)
{
    bool is_locked = ending->calls[batch].call.status == KV_TXN_LOCKED;
    bool was_slow = skein_coarse_now_ns() - ending->begun_ns > SLOW_REFUSAL_NS;
    sometimes("pipeline.shared_batch_repeated");
    ending->has_met_lock |= is_locked;
    kv_turn_divide(ending, batch, was_slow && !is_locked ? ending->turn->count : KV_TURN_PIECES);
}

static int
call_coordinator(const struct kv_turn_end *ending, struct replica_call *call)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    uint64_t deadline_ns = skein_coarse_now_ns() + conn->server->options.command_timeout_ns;
    if (!ending->is_mixed)
        return kv_txn_submit(conn, call, deadline_ns);
    if (turn->kind != KV_TURN_BULK)
        return kv_txn_submit_alone(conn, call, deadline_ns);
    const struct kv_txn_bulk bulk = {.fetched_bytes_max =
                                         call->command.count +
                                         BULK_FETCHED_BYTES * kv_batch_count_of(call->command),
                                     .yields = turn->count < KV_BULK_LONG_ENTRIES &&
                                               turn->spanning_count < KV_BULK_LONG_SPANNING &&
                                               !buggify("load.conflicts_persist"),
                                     .needs_one_clock = turn->has_spanning_multi};
    return kv_txn_submit_bulk(conn, call, &bulk, deadline_ns);
}

/* Runs the turn's only batch as a transaction. */
static void
submit_transaction(struct kv_turn_end *ending)
{
    struct kv_conn *conn = ending->conn;
    struct replica_call *call = &ending->calls->call;
    skein_assert(ending->turn->batch_count == 1);
    bytes_unref(&call->reply);
    int rc = call_coordinator(ending, call);
    if (rc == -SKEIN_EUNKNOWN && call->reply.count > 0) {
        ending->has_lost_replies = true;
        call->status = 0;
        return;
    }
    /* Some entries may not need the partition that is silent, or the key that is busy. */
    bool may_spare = may_spare_entries(ending, call) || rc == -SKEIN_ENOLEADER ||
                     (rc == -SKEIN_EBUSY && ending->is_mixed);
    if (rc != -SKEIN_EMOVED && !(may_spare && ending->turn->count > 1))
        return;
    sometimes("pipeline.transaction_taken_apart");
    uint64_t now_ns = skein_coarse_now_ns();
    conn->turns.bulk_paused_until_ns = now_ns + BULK_PAUSE_FACTOR * (now_ns - ending->begun_ns);
    if (rc == -SKEIN_EBUSY)
        conn->server->turn.contended_until_ns = now_ns + CONTENDED_NS;
    if (ending->turn->kind == KV_TURN_BULK) /* the order among partitions divides it */
        kv_turn_divide(ending, 0, 1);
    else
        divide(ending, 0);
}

/* Bulk turns avoid a silent partition, so none of them would learn that it is back. */
static void
note_answer(const struct kv_turn_end *ending, const struct kv_call *call)
{
    struct kv_server *server = ending->conn->server;
    if (server->txn.coordinator.silent_count > 0 && call->call.status == 0 &&
        call->call.kind == REPLICA_WRITE)
        txn_note_answer(&server->txn.coordinator,
                        kv_layout_owner(server->layout, call->slots.first)->id);
}

/* A read that has found no room for its reply cannot be repeated after the late batches. */
static bool
has_overflowed_early(const struct kv_turn_end *ending, const struct replica_call *call)
{
    return ending->turn->late_batches && call->kind == REPLICA_READ &&
           kv_reply_has_no_room(call->reply, &ending->conn->server->options.limits);
}

/* Decides what becomes of a batch that its partition has answered. */
static void
judge(struct kv_turn_end *ending, uint32_t batch)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    struct replica_call *call = &ending->calls[batch].call;
    note_answer(ending, &ending->calls[batch]);
    if (call->status == -SKEIN_EMOVED) {
        if (ending->is_guarded)
            kv_conn_assume_changed(conn);
        sometimes("pipeline.batch_moved");
        kv_turn_divide(ending, batch, 1);
    } else if (turn->has_script && kv_reply_is_elsewhere(call->reply)) {
        if (kv_turn_may_transact(conn, turn) && !turn->limits_growth)
            submit_transaction(ending);
        else
            kv_turn_divide(ending, batch, turn->count);
    } else if (turn->count > 1 &&
               (may_spare_entries(ending, call) || has_overflowed_early(ending, call))) {
        divide(ending, batch);
    } else if (ending->is_guarded && call->status == 0) {
        kv_conn_unguard(conn, &call->reply);
    }
}

/* ---- a turn ---- */

/* Submits the batches whose bits are set in @chosen. */
static void
submit_phase(struct kv_turn_end *ending, uint64_t chosen)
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
simulate_split(struct kv_turn_end *ending)
{
    const struct kv_turn *turn = ending->turn;
    if (turn->count > 1 && ending->conn->server->layout->count > 1 &&
        turn->entries_max == KV_TURN_FIRST_TRY && !ending->is_guarded &&
        buggify("pipeline.batch_refused"))
        ending->calls[skein_random() % turn->batch_count].slots = KV_SLOTS_ALL;
}

static void
submit_parallel(struct kv_turn_end *ending)
{
    const struct kv_turn *turn = ending->turn;
    simulate_split(ending);
    if (!turn->late_batches) {
        submit_batches(ending, ending->calls, turn->batch_count);
        for (uint32_t i = 0; i < turn->batch_count; i++)
            judge(ending, i);
        return;
    }
    submit_phase(ending, ~turn->late_batches);
    /* A late batch must follow all early ones, so it is repeated with them. */
    if (ending->repeated)
        ending->repeated |= turn->late_batches;
    else
        submit_phase(ending, turn->late_batches);
}

void
kv_turn_submit(struct kv_turn_end *ending)
{
    struct kv_server *server = ending->conn->server;
    const struct kv_turn *turn = ending->turn;
    const struct kv_call *calls = ending->calls;
    struct kv_measure measure;
    uint64_t begun_ns = ending->begun_ns = skein_coarse_now_ns();
    uint32_t other_count = 0;
    for (uint32_t i = 1; turn->batch_count > 1 && i < turn->count; i++)
        other_count += turn->entries[i].batch != 0;
    kv_measure_begin(&measure, begun_ns);
    ending->combines = may_combine(ending, &measure);
    server->clients.waiting_count++;
    if (turn->kind == KV_TURN_PARALLEL)
        submit_parallel(ending);
    else
        submit_transaction(ending);
    server->clients.waiting_count--;
    uint64_t ended_ns = skein_coarse_now_ns(), share_ns = (ended_ns - begun_ns) / turn->count;
    for (const struct kv_turn_entry *one = turn->entries; one < turn->entries + turn->count; one++)
        server->command_stats
            .rows[one->multi_count ? kv_stats_row(kv_turn_command_of(one)) : one->row]
            .took_ns += share_ns;
    for (uint32_t i = 0; i < turn->batch_count; i++)
        kv_server_metrics_batch(server, calls[i].call.kind == REPLICA_WRITE, ended_ns - begun_ns);
    kv_measure_end_batch(&measure, ending->conn, calls[0].call.command, other_count,
                         calls[0].call.status, ended_ns);
}
