/* SPDX-License-Identifier: Apache-2.0 */
/* Submitting a turn to several partitions (kv/server/turn/turn_partitions.h): in parallel, in two
 * phases, or as a transaction. */
#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/compat/features.h"
#include "kv/machine/txn_commands.h"
#include "kv/server/turn/turn_partitions.h"
#include "kv/server/conn/watch.h"
#include "kv/server/txn/outcome.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* Bulk turns pause for this many times the duration of one that was in vain. */
#define BULK_PAUSE_FACTOR 10u
/* After a conflict, only long pipelines become bulk turns for this time. */
#define CONTENDED_NS UINT64_C(3000000000)
/* A conflict weighs as much as three successes, so they are frequent above a quarter. */
#define CONFLICT_WEIGHT 3u
#define CONFLICT_SCORE_MAX 48u
/* How long a connection shares nothing after a turn that was too large or had long replies. */
#define ALONE_NS UINT64_C(2500000000)
#define SLOW_NS UINT64_C(500000000)
/* A turn is slow only if it also takes as long as this many commits. */
#define SLOW_COMMIT_COUNT 8u
/* While a connection's turns are slow, it shares only this many in each cycle. */
#define SLOW_SHARED_COUNT 2u
#define SLOW_CYCLE_COUNT 16u

/* ---- keeping trouble to the connection that causes it ---- */

/* A shared batch does not show whose key has made it wait. After slow turns each client therefore
 * runs alone, and is back once a turn is quick. A single slow turn is excused, as by a stall. Slow
 * clients retry now and then, because an overloaded node may be slow for the lack of sharing. */
static bool
may_share(const struct kv_conn *conn)
{
    return buggify("load.combining_goes_on") ||
           (conn->turns.slow_count < SLOW_SHARED_COUNT &&
            skein_coarse_now_ns() >= conn->turns.alone_until_ns);
}

static void
note_pace(struct kv_conn *conn, uint64_t begun_ns)
{
    uint64_t took_ns = skein_coarse_now_ns() - begun_ns;
    bool is_slow = took_ns >= SLOW_NS &&
                   took_ns >= SLOW_COMMIT_COUNT * conn->server->txn.coordinator.commit_ns;
    conn->turns.slow_count = is_slow ? (conn->turns.slow_count + 1) % SLOW_CYCLE_COUNT : 0;
}

/* Judges @calls, which the connection has made by itself, so that it alone is the cause of their
 * results. */
static void
note_own_calls(const struct kv_turn_end *ending, const struct kv_call *calls, uint32_t count)
{
    size_t reply_bytes = 0;
    bool is_too_large = false;
    for (uint32_t i = 0; i < count; i++) {
        const struct replica_call *call = &calls[i].call;
        is_too_large |= call->status == KV_TXN_TOO_LARGE || call->status == KV_TXN_NO_ROOM;
        reply_bytes += call->reply.count;
    }
    if (is_too_large || reply_bytes > ending->turn->count * KV_COMBINE_REPLY_BYTES)
        ending->conn->turns.alone_until_ns = skein_coarse_now_ns() + ALONE_NS;
}

/* Pauses the connection's bulk turns after its own transaction has ended with @rc in @took_ns. */
static void
pause_bulk_turns(struct kv_turn_history *history, int rc, uint64_t took_ns)
{
    uint64_t now_ns = skein_coarse_now_ns(), pause_ns = BULK_PAUSE_FACTOR * took_ns;
    /* These come from an outage. Separate turns would wait for it just as long. */
    if (rc == -SKEIN_ENOLEADER || rc == KV_TXN_LATE || rc == KV_TXN_LOCKED)
        return;
    /* A wait for a lock or for a new map says nothing about the cost of the commands. */
    if (rc == -SKEIN_EBUSY || rc == -SKEIN_EMOVED || rc == KV_TXN_PRUNING)
        pause_ns = amount_min(pause_ns, CONTENDED_NS);
    history->bulk_paused_until_ns = now_ns + pause_ns;
    if (rc == -SKEIN_EBUSY)
        history->contended_until_ns = now_ns + CONTENDED_NS;
}

/* ---- transactions ---- */

/* Returns NULL if the turn's route combines no clients. */
static struct kv_combiner *
combiner_of(const struct kv_turn_end *ending)
{
    struct kv_server *server = ending->conn->server;
    if (ending->plan.route != KV_ROUTE_BULK_COMBINED && ending->plan.route != KV_ROUTE_BULK_MIXED)
        return NULL;
    if (ending->calls->call.kind == REPLICA_READ)
        return &server->read_combiner;
    return ending->plan.route == KV_ROUTE_BULK_MIXED ? &server->mixed_combiner : &server->combiner;
}

/* A client that is alone gains nothing, unless it is only the first of the last wave to return. A
 * trace would cover the commands of other clients. Commands across partitions may need the
 * coordinator to execute them, which would then have to execute the others' commands too. Without
 * markers, skein undo could not tell the clients apart. */
static bool
may_combine(const struct kv_turn_end *ending, const struct kv_combiner *combiner)
{
    const struct kv_server *server = ending->conn->server;
    return (server->clients.waiting_count > 1 || combiner->commit.client_count > 1) &&
           !ending->is_traced && ending->turn->spread.spanning_count == 0 &&
           kv_server_has(server, KV_FEATURE_UNITS) && may_share(ending->conn);
}

/* Counts the end of a bulk turn that yields, and returns whether it has met a conflict that is an
 * exception. Waiting for the locks is then far cheaper than a commit for each change of partition.
 * On hot keys it is the other way round, because all clients share those commits. */
static bool
is_rare_conflict(struct kv_server *server, int rc)
{
    uint32_t *score = &server->bulk_conflict_score;
    if (rc != -SKEIN_EBUSY) {
        *score -= *score > 0;
        return false;
    }
    *score = amount_min(*score + CONFLICT_WEIGHT, CONFLICT_SCORE_MAX);
    return *score < CONFLICT_SCORE_MAX;
}

/* Runs the turn as a transaction of this connection alone. */
static int
call_coordinator(const struct kv_turn_end *ending, struct replica_call *call)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn *turn = ending->turn;
    uint64_t deadline_ns = skein_coarse_now_ns() + conn->server->options.command_timeout_ns;
    if (ending->plan.sharing != KV_SHARING_MIXED)
        return kv_txn_submit(conn, call, deadline_ns);
    if (ending->plan.route != KV_ROUTE_BULK && !combiner_of(ending))
        return kv_txn_submit_alone(conn, call, deadline_ns);
    struct kv_txn_bulk bulk = {.fetched_bytes_max =
                                   call->command.count +
                                   KV_BULK_FETCHED_BYTES * kv_batch_count_of(call->command),
                               .yields = turn->count < KV_BULK_LONG_ENTRIES &&
                                         turn->spread.spanning_count < KV_BULK_LONG_SPANNING &&
                                         !buggify("load.conflicts_persist"),
                               .needs_one_clock = turn->spread.has_spanning_multi};
    int rc = kv_txn_submit_bulk(conn, call, &bulk, deadline_ns);
    if (!bulk.yields || conn->server->options.reorders_pipelines ||
        !is_rare_conflict(conn->server, rc))
        return rc;
    bulk.yields = false;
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
    struct kv_combiner *combiner = combiner_of(ending);
    uint64_t begun_ns = skein_coarse_now_ns();
    if (!combiner || ending->plan.sharing != KV_SHARING_MIXED || !may_combine(ending, combiner) ||
        !kv_combine_bulk(conn->server, combiner, ending->calls, ending->turn->count,
                         begun_ns + conn->server->options.command_timeout_ns)) {
        begun_ns = skein_coarse_now_ns();
        call->status = call_coordinator(ending, call);
        note_own_calls(ending, ending->calls, 1);
    }
    if (combiner)
        note_pace(conn, begun_ns);
    int rc = call->status;
    if (rc == -SKEIN_EUNKNOWN && call->reply.count > 0) {
        ending->has_lost_replies = true;
        call->status = 0;
        return;
    }
    /* Some entries may not need the partition that is silent, or the key that is busy. */
    bool may_spare = kv_turn_may_spare_entries(ending, call) || rc == -SKEIN_ENOLEADER ||
                     (rc == -SKEIN_EBUSY && ending->plan.sharing == KV_SHARING_MIXED);
    if (rc != -SKEIN_EMOVED && !(may_spare && ending->turn->count > 1))
        return;
    sometimes("pipeline.transaction_taken_apart");
    pause_bulk_turns(&conn->turns, rc, skein_coarse_now_ns() - begun_ns);
    if (ending->turn->kind == KV_TURN_BULK) /* the order among partitions divides it */
        kv_turn_divide(ending, 0, 1);
    else
        kv_turn_divide_refused(ending, 0);
}

bool
kv_turn_reroute(struct kv_turn_end *ending, uint32_t batch)
{
    const struct kv_turn *turn = ending->turn;
    const struct replica_call *call = &ending->calls[batch].call;
    if (call->status == -SKEIN_EMOVED) {
        if (ending->is_guarded)
            kv_conn_assume_changed(ending->conn);
        sometimes("pipeline.batch_moved");
        kv_turn_divide(ending, batch, 1);
        return true;
    }
    if (!(turn->traits & KV_TRAIT_SCRIPT) || !kv_reply_is_elsewhere(call->reply))
        return false;
    /* A transaction sends messages through the partition of its first key. After a split that may
     * be another one than they would use alone, and later messages could pass them. */
    if (kv_turn_may_transact(ending->conn, turn) &&
        !(turn->traits & (KV_TRAIT_LIMITS_GROWTH | KV_TRAIT_MESSAGE)))
        submit_transaction(ending);
    else
        kv_turn_divide(ending, batch, turn->count);
    return true;
}

/* ---- parallel batches ---- */

static void
submit_all(struct kv_server *server, struct kv_call *calls, uint32_t count, bool is_reversed,
           uint64_t deadline_ns)
{
    while (count > 1 && is_reversed) {
        kv_submit_all(server, &calls[--count], 1, deadline_ns);
        (void)!skein_sleep(skein_deadline_in(server->options.command_timeout_ns / 50));
        is_reversed = buggify("pipeline.batches_in_reverse");
    }
    kv_submit_all(server, calls, count, deadline_ns);
}

/* Submits copies of the batches that begin with their stamps (kv/server/turn/stamps.h). */
static void
submit_stamped(struct kv_server *server, struct kv_call *calls, uint32_t count, bool is_reversed,
               uint64_t deadline_ns)
{
    struct kv_call *stamped = mem_alloc(count * sizeof(*stamped));
    struct wire_writer batch = {0};
    uint32_t epoch = 0;
    for (uint32_t i = 0; i < count; i++) {
        skein_assert(calls[i].call.kind == REPLICA_READ);
        kv_batch_begin(&batch, &server->options.limits);
        epoch = kv_stamps_put(server, calls[i].slots, &batch);
        kv_batch_append(&batch, calls[i].call.command);
        stamped[i] = calls[i];
        stamped[i].call.command = bytes_copy(batch.data, batch.count);
    }
    wire_writer_deinit(&batch);
    submit_all(server, stamped, count, is_reversed, deadline_ns);
    for (uint32_t i = 0; i < count; i++) {
        bytes_unref(&stamped[i].call.command);
        stamped[i].call.command = calls[i].call.command;
        calls[i] = stamped[i];
        (void)kv_stamps_take(server, calls[i].slots, epoch, &calls[i].call);
    }
    mem_free(stamped);
}

void
kv_turn_call_partitions(const struct kv_turn_end *ending, struct kv_call *calls, uint32_t count,
                        uint64_t deadline_ns)
{
    struct kv_server *server = ending->conn->server;
    bool is_reversed = count > 1 && buggify("pipeline.batches_in_reverse");
    bool is_combinable = ending->plan.route == KV_ROUTE_COMBINED;
    bool writes = calls->call.kind == REPLICA_WRITE;
    uint64_t begun_ns = skein_coarse_now_ns();
    /* A trace would cover the commands of other clients. */
    if (!is_combinable || ending->is_traced || is_reversed || !may_share(ending->conn) ||
        (writes && server->txn.has_stuck_lock) ||
        !kv_combine_all(server, calls, count, deadline_ns)) {
        if (ending->plan.is_stamped)
            submit_stamped(server, calls, count, is_reversed, deadline_ns);
        else
            submit_all(server, calls, count, is_reversed, deadline_ns);
        if (is_combinable)
            note_own_calls(ending, calls, count);
    }
    if (is_combinable)
        note_pace(ending->conn, begun_ns);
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
    return ending->turn->spread.late_batches && call->kind == REPLICA_READ &&
           kv_reply_has_no_room(call->reply, &ending->conn->server->options.limits);
}

static void
judge(struct kv_turn_end *ending, uint32_t batch)
{
    note_answer(ending, &ending->calls[batch]);
    if (has_overflowed_early(ending, &ending->calls[batch].call))
        kv_turn_divide_refused(ending, batch);
    else
        kv_turn_judge(ending, batch);
}

/* Submits the batches whose bits are set in @chosen. */
static void
submit_phase(struct kv_turn_end *ending, uint64_t chosen)
{
    uint32_t batch_count = ending->turn->batch_count, count = 0;
    struct kv_call *own = mem_alloc(batch_count * sizeof(*own));
    for (uint32_t i = 0; i < batch_count; i++)
        if (chosen >> i & 1)
            own[count++] = ending->calls[i];
    skein_assert(count > 0 && !(ending->turn->traits & KV_TRAIT_SCRIPT) && !ending->is_guarded);
    kv_turn_submit_batches(ending, own, count);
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
    if (!turn->spread.late_batches) {
        kv_turn_submit_batches(ending, ending->calls, turn->batch_count);
        for (uint32_t i = 0; i < turn->batch_count; i++)
            judge(ending, i);
        return;
    }
    submit_phase(ending, ~turn->spread.late_batches);
    /* A late batch must follow all early ones, so it is repeated with them. */
    if (ending->repeated)
        ending->repeated |= turn->spread.late_batches;
    else
        submit_phase(ending, turn->spread.late_batches);
}

void
kv_turn_submit_to_partitions(struct kv_turn_end *ending)
{
    skein_assert(ending->plan.route != KV_ROUTE_PLAIN);
    if (ending->plan.route == KV_ROUTE_PARALLEL || ending->plan.route == KV_ROUTE_COMBINED)
        submit_parallel(ending);
    else
        submit_transaction(ending);
}
