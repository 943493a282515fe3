/* SPDX-License-Identifier: Apache-2.0 */
/* Submitting a turn's batches, and deciding which are repeated (kv/server/turn/turn_end.h). */
#include "base/sometimes.h"
#include "kv/machine/noop.h"
#include "kv/server/blocking/pop.h"
#include "kv/server/turn/turn_partitions.h"
#include "kv/server/conn/abandon.h"
#include "kv/server/conn/watch.h"
#include "kv/server/txn/outcome.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* After this many consecutive turns whose writes changed nothing, a connection first tries its
 * writes as reads, which need no log entry. The threshold keeps failed tries rare. */
#define NOOP_TURNS_MIN 8u
/* If a batch took longer than this to be refused, its entries are repeated one at a time, so that a
 * smaller batch cannot waste as much time again. */
#define SLOW_REFUSAL_NS UINT64_C(900000000)

/* ---- calling ---- */

static void
make_calls(const struct kv_turn_end *ending, struct kv_call *calls, uint32_t count,
           uint64_t deadline_ns)
{
    if (ending->conn->is_popping)
        kv_pop_submit_all(ending->conn, calls, count, deadline_ns);
    else if (ending->plan.route == KV_ROUTE_PLAIN)
        kv_submit_all(ending->conn->server, calls, count, deadline_ns);
    else
        kv_turn_call_partitions(ending, calls, count, deadline_ns);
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
    make_calls(ending, calls, count, deadline_ns);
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

void
kv_turn_submit_batches(const struct kv_turn_end *ending, struct kv_call *calls, uint32_t count)
{
    struct kv_turn_history *history = &ending->conn->turns;
    uint64_t timeout_ns = ending->conn->server->options.command_timeout_ns;
    uint64_t begun_ns = skein_coarse_now_ns(), deadline_ns = begun_ns + timeout_ns;
    bool is_noop = ending->plan.may_try_as_reads;
    if (is_noop &&
        (history->noop_count >= NOOP_TURNS_MIN || buggify("pipeline.expects_no_change")) &&
        kv_shortcut_gate_is_open(ending->conn->server)) {
        if (try_as_reads(ending, calls, count, deadline_ns - timeout_ns / 2))
            return;
        history->noop_count = 0;
    }
    make_calls(ending, calls, count, deadline_ns);
    if (is_noop)
        history->noop_count = were_noops(calls, count) ? (uint8_t)(history->noop_count + 1) : 0;
    for (uint32_t i = 0; i < count; i++)
        if (calls[i].call.status < 0)
            kv_txn_explain(ending->conn, &calls[i].call, begun_ns);
}

/* ---- judging ---- */

bool
kv_turn_may_spare_entries(const struct kv_turn_end *ending, const struct replica_call *call)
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
    /* A smaller batch may fit in the full queue. In a batch combined with other clients' commands,
     * the cause may be a lock on another client's key. */
    case -SKEIN_EBUSY:
    case KV_TXN_LATE:
        return ending->turn->traits & KV_TRAIT_WIDE || ending->plan.route == KV_ROUTE_COMBINED;
    default:
        return false;
    }
}

void
kv_turn_divide_refused(struct kv_turn_end *ending, uint32_t batch)
{
    bool is_locked = ending->calls[batch].call.status == KV_TXN_LOCKED;
    bool was_slow = skein_coarse_now_ns() - ending->begun_ns > SLOW_REFUSAL_NS;
    sometimes("pipeline.shared_batch_repeated");
    ending->has_met_lock |= is_locked;
    kv_turn_divide(ending, batch, was_slow && !is_locked ? ending->turn->count : KV_TURN_PIECES);
}

void
kv_turn_judge(struct kv_turn_end *ending, uint32_t batch)
{
    struct replica_call *call = &ending->calls[batch].call;
    if (kv_turn_reroute(ending, batch))
        return;
    if (ending->turn->count > 1 && kv_turn_may_spare_entries(ending, call))
        kv_turn_divide_refused(ending, batch);
    else if (ending->is_guarded && call->status == 0)
        kv_conn_unguard(ending->conn, &call->reply);
}

/* ---- a turn ---- */

/* Returns false, without beginning @abandon, if the turn only reads. */
static bool
begin_writes(const struct kv_turn_end *ending, struct kv_abandon *abandon)
{
    struct kv_slots slots = KV_SLOTS_NONE;
    for (uint32_t i = 0; i < ending->turn->batch_count; i++)
        if (ending->calls[i].call.kind == REPLICA_WRITE)
            slots = kv_slots_join(slots, ending->calls[i].slots);
    if (kv_slots_is_empty(slots))
        return false;
    if (kv_turn_is_transaction(ending->turn->kind))
        slots = KV_SLOTS_ALL;
    kv_abandon_begin(abandon, ending->conn, slots, ending->calls->call.command);
    return true;
}

void
kv_turn_refuse(struct kv_turn_end *ending, int status)
{
    for (uint32_t i = 0; i < ending->turn->batch_count; i++)
        ending->calls[i].call.status = status;
}

static void
route_batches(struct kv_turn_end *ending)
{
    if (ending->conn->has_dropped_write) { /* no command may follow that (conn/abandon.h) */
        kv_turn_refuse(ending, -SKEIN_ENOLEADER);
    } else if (ending->plan.route == KV_ROUTE_PLAIN) {
        skein_assert(ending->turn->batch_count == 1);
        kv_turn_submit_batches(ending, ending->calls, 1);
        kv_turn_judge(ending, 0);
    } else {
        kv_turn_submit_to_partitions(ending);
    }
}

/* The entries have run together, so the statistics give each an equal share of the time. */
static void
record_duration(const struct kv_turn_end *ending, uint64_t took_ns)
{
    struct kv_server *server = ending->conn->server;
    const struct kv_turn *turn = ending->turn;
    uint64_t share_ns = took_ns / turn->count;
    for (const struct kv_turn_entry *one = turn->entries; one < turn->entries + turn->count; one++)
        server->command_stats
            .rows[one->multi_count ? kv_stats_row(kv_turn_command_of(one)) : one->row]
            .took_ns += share_ns;
    for (uint32_t i = 0; i < turn->batch_count; i++)
        kv_server_metrics_batch(server, ending->calls[i].call.kind == REPLICA_WRITE, took_ns);
}

void
kv_turn_submit(struct kv_turn_end *ending)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    const struct replica_call *first = &ending->calls[0].call;
    struct kv_measure measure;
    struct kv_abandon abandon;
    uint64_t begun_ns = ending->begun_ns = skein_coarse_now_ns();
    uint32_t other_count = 0; /* the entries outside the first batch */
    for (uint32_t i = 1; turn->batch_count > 1 && i < turn->count; i++)
        other_count += turn->entries[i].batch != 0;
    kv_measure_begin(&measure, begun_ns);
    ending->is_traced = !measure.begun_ns || measure.span.record;
    conn->server->clients.waiting_count++;
    conn->is_popping = turn->traits & KV_TRAIT_POP;
    conn->has_steady_replies = !(turn->traits & KV_TRAIT_VARYING);
    bool writes = begin_writes(ending, &abandon);
    route_batches(ending);
    if (writes)
        kv_abandon_end(&abandon);
    conn->is_popping = conn->has_steady_replies = false;
    conn->server->clients.waiting_count--;
    uint64_t ended_ns = skein_coarse_now_ns();
    record_duration(ending, ended_ns - begun_ns);
    kv_measure_end_batch(&measure, conn, first->command, other_count, first->status, ended_ns);
}
