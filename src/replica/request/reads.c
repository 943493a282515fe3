/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads by their level (replica.h; docs/design/replication.md).
 *
 *   LINEARIZABLE  at the leader, by a round of heartbeats --------------+
 *   LEASE         at the leader, by its lease; without one by a round --+--> a batch with an index,
 *   FOLLOWER      here, by a round of the leader's ---------------------+    answered when applied
 *   STALE         here, at once while the last round is recent enough, else by a round
 *
 * A linearizable read with prefers_local takes the route of FOLLOWER while that is quick
 * (follower_reads.c).
 *
 * A quick lease read of the leader's own client need not come here (replica/lease_read.h).
 *
 * A "round" is one ReadIndex exchange, in which a quorum confirms that the leader still leads.
 *
 * A transaction's first reads are unconfirmed: the leader answers them at its commit index, and
 * the transaction's next request takes the place of the round (docs/design/partitions.md).
 *
 * Suppose that a node begins a round at time t and gets a read index. Once it has applied that
 * index, its state includes everything that was committed before t.
 */
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "replica/audit.h"
#include "replica/request/answer.h"
#include "replica/request/internal.h"
#include "replica/request/group_commit.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/request/wave.h"
#include "skein/shard.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/timer.h"

/* How often a follower repeats its request for a read index before it gives up. The request takes
 * two round trips, and each may take nearly an election timeout. */
#define REPEAT_COUNT_MAX 3u

static struct read_batch *
batch_new(struct replica *replica)
{
    struct read_batch *batch = mem_zalloc(sizeof *batch);
    list_init(&batch->requests);
    list_push_back(&replica->reads.batches, &batch->link);
    return batch;
}

static void
batch_drop(struct replica *replica, struct read_batch *batch)
{
    skein_assert(batch->index == 0);
    sometimes("reads.round_dropped");
    while (!list_is_empty(&batch->requests))
        request_requeue(replica, LIST_ENTRY(batch->requests.next, struct request, link));
    list_remove(&batch->link);
    mem_free(batch);
}

/* Returns the batch's reads to the queue, because no leader can be asked for a read index now. The
 * next tick tries again. */
static void
put_back(struct replica *replica, struct read_batch *batch)
{
    struct skein_list *link;
    while ((link = list_pop_front(&batch->requests))) {
        LIST_ENTRY(link, struct request, link)->state = REQUEST_QUEUED;
        list_push_back(&replica->queue, link);
    }
    list_remove(&batch->link);
    mem_free(batch);
}

static void
join(struct read_batch *batch, struct request *request)
{
    skein_assert(request->kind == REPLICA_READ && request->state == REQUEST_QUEUED);
    list_remove(&request->link);
    request->state = REQUEST_READING;
    request->timing.sent_ns = skein_coarse_now_ns();
    list_push_back(&batch->requests, &request->link);
}

bool
reads_is_local(const struct request *request)
{
    return request->kind == REPLICA_READ &&
           (request->level >= REPLICA_FOLLOWER || request->prefers_local);
}

static bool
needs_round(const struct replica *replica, const struct request *request)
{
    return request->kind == REPLICA_READ && (replica_is_leader(replica) || reads_is_local(request));
}

static uint32_t
count_waiting(const struct replica *replica)
{
    uint32_t count = 0;
    list_for_each (link, &replica->queue)
        count += needs_round(replica, LIST_ENTRY(link, struct request, link));
    return count;
}

void
reads_answered(struct replica *replica, const struct read_batch *batch, uint32_t count)
{
    if (batch->begun_ns)
        group_commit_expect(&replica->reads.returning, count_waiting(replica), count,
                            batch->begun_ns, skein_now_ns());
}

/* Whether new reads should wait for the @running round to end, so that they share the next round.
 * If the reads could be forwarded instead, they wait only briefly, because forwarding would have
 * sent them at once and a distant follower's round takes long. */
static bool
awaits_round(struct replica *replica, const struct read_batch *running, bool replaces_forwarding,
             uint64_t now_ns)
{
    if (replaces_forwarding)
        return group_commit_until(replica, running->begun_ns + GROUP_COMMIT_NS_MAX, now_ns);
    return now_ns - running->begun_ns < replica->host->options.tick_ns;
}

/* Whether the queued reads should wait for other clients' reads (group commit). */
static bool
awaits_more_reads(struct replica *replica, uint64_t now_ns)
{
    if (!wave_is_on(replica->host))
        return count_waiting(replica) < replica->reads.returning.count &&
               group_commit_until(replica, replica->reads.returning.end_ns, now_ns);
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (needs_round(replica, request) && !wave_holds(request))
            return false;
    }
    return true;
}

/* Tells the simulator's judge that a follower has asked its leader for a read index. That proves as
 * much as hearing a heartbeat does (raft/reads/read_index.c). */
static __attribute__((cold, noinline)) void
audit_question(const struct replica *replica)
{
    struct audit_event event = {AUDIT_STEP, audit_replica_of(replica), .is_heartbeat = true};
    if (!replica_is_leader(replica))
        (void)audit_hook(&event);
}

/* Starts one ReadIndex round for all queued reads that need it. On a leader, those include the
 * reads that other nodes have forwarded. */
static void
begin_round(struct replica *replica, uint64_t now_ns)
{
    struct read_batch *last =
        list_is_empty(&replica->reads.batches)
            ? NULL
            : LIST_ENTRY(replica->reads.batches.prev, struct read_batch, link);
    bool replaces_forwarding = follower_reads_route(replica, now_ns);
    if (last && last->index == 0 && awaits_round(replica, last, replaces_forwarding, now_ns))
        return;
    if (!replica->reads.proof_wanted && awaits_more_reads(replica, now_ns))
        return;
    struct read_batch *batch = replica->reads.proof_wanted ? batch_new(replica) : NULL;
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (!needs_round(replica, request))
            continue;
        if (!batch)
            batch = batch_new(replica);
        join(batch, request);
    }
    if (!batch)
        return;
    batch->context = ++replica->reads.next_context;
    batch->begun_ns = now_ns;
    batch->begun_boot_ns = skein_boot_ns();
    replica->reads.proof_wanted = false;
    read_report_send_usage(replica);
    if (raft_read_index(replica->raft, batch->context) < 0)
        put_back(replica, batch);
    else if (audit_is_on())
        audit_question(replica);
}

bool
reads_prove(struct replica *replica, uint64_t since_boot_ns, uint64_t now_ns)
{
    const struct read_batch *last =
        list_is_empty(&replica->reads.batches)
            ? NULL
            : LIST_ENTRY(replica->reads.batches.prev, struct read_batch, link);
    if (replica->reads.fresh_ns >= since_boot_ns)
        return true;
    if (!replica->raft || (last && last->begun_boot_ns >= since_boot_ns))
        return false;
    replica->reads.proof_wanted = true;
    begin_round(replica, now_ns);
    replica_signal(replica);
    return false;
}

/* Answers lease reads without a round, if the leader's lease is valid. The clock must be read after
 * the requests have arrived, so that any earlier pause of this process counts against the lease. */
static void
read_by_lease(struct replica *replica)
{
    struct read_batch *batch = NULL;
    uint64_t index = 0;
    bool any = false;
    list_for_each (link, &replica->queue)
        any |= LIST_ENTRY(link, struct request, link)->level == REPLICA_LEASE;
    if (!any)
        return;
    if (raft_read_lease(replica->raft, skein_boot_ns(), &index) < 0) {
        sometimes("reads.lease_missing");
        return;
    }
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_READ || request->level != REPLICA_LEASE)
            continue;
        if (!batch)
            batch = batch_new(replica);
        join(batch, request);
        replica->counters.lease_reads++;
    }
    skein_assert(batch && index != 0);
    sometimes("reads.by_lease");
    batch->index = index;
    apply_reads(replica);
}

/* Answers a transaction's unconfirmed reads at the commit index, without a round. Until the leader
 * has applied an entry of its own term, that index may be outdated, so they take a round like other
 * reads. */
static void
read_unconfirmed(struct replica *replica)
{
    struct read_batch *batch = NULL;
    if (replica->applied_term != raft_term(replica->raft))
        return;
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (!request->is_unconfirmed)
            continue;
        if (!batch)
            batch = batch_new(replica);
        join(batch, request);
    }
    if (!batch)
        return;
    sometimes("reads.unconfirmed");
    batch->index = raft_figures(replica->raft).commit;
    apply_reads(replica);
}

static void
read_stale(struct replica *replica)
{
    struct read_batch *batch = NULL;
    uint64_t now_ns = 0;
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_READ || request->level != REPLICA_STALE)
            continue;
        if (now_ns == 0)
            now_ns = skein_boot_ns();
        uint64_t age_ns = replica->reads.fresh_ns ? now_ns - replica->reads.fresh_ns : UINT64_MAX;
        if (mutation_on(MUTATION_STALE_UNBOUNDED))
            age_ns = 0;
        sometimes_if(age_ns > request->stale_ns, "reads.too_stale");
        if (age_ns > request->stale_ns)
            continue;
        /* Once half of the allowed staleness is used up, start a round in the background, so that
         * later stale reads need not wait for it. */
        replica->reads.proof_wanted |= age_ns > request->stale_ns / 2;
        if (!batch)
            batch = batch_new(replica);
        join(batch, request);
        sometimes("reads.stale_at_once");
        replica->counters.stale_reads++;
    }
    if (!batch)
        return;
    batch->index = replica->applied_index ? replica->applied_index : 1;
    apply_reads(replica);
}

/* A deliberate bug that the simulator must detect (base/mutation.h): it answers reads from the
 * local state without a round, so they may be stale. */
static void
read_own_state(struct replica *replica)
{
    struct read_batch *batch = NULL;
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_READ)
            continue;
        if (!batch)
            batch = batch_new(replica);
        join(batch, request);
    }
    if (!batch)
        return;
    batch->index = replica->applied_index ? replica->applied_index : 1;
    apply_reads(replica);
}

static bool
any_queued(const struct replica *replica)
{
    list_for_each (link, &replica->queue)
        if (LIST_ENTRY(link, struct request, link)->kind == REPLICA_READ)
            return true;
    return false;
}

void
reads_take(struct replica *replica, uint64_t now_ns)
{
    if (!replica->reads.proof_wanted && !any_queued(replica))
        return;
    if (mutation_on(MUTATION_READ_OWN_STATE))
        read_own_state(replica);
    read_stale(replica);
    if (replica_is_leader(replica)) {
        read_by_lease(replica);
        read_unconfirmed(replica);
    }
    begin_round(replica, now_ns);
}

void
reads_drop(struct replica *replica)
{
    list_for_each_safe (link, &replica->reads.batches) {
        struct read_batch *batch = LIST_ENTRY(link, struct read_batch, link);
        if (batch->index == 0)
            batch_drop(replica, batch);
    }
}

/*
 * Repeats a follower's unanswered requests for a read index, which may have been lost. A leader
 * needs no such retry, because each heartbeat repeats its round. A request may also be merely slow,
 * so it is repeated with the same context, and an answer to any copy counts.
 */
void
reads_tick(struct replica *replica, uint64_t now_ns)
{
    const struct replica_options *options = &replica->host->options;
    uint64_t patience_ns = options->tick_ns * options->election_ticks / 2;
    if (replica_is_leader(replica))
        return;
    list_for_each_safe (link, &replica->reads.batches) {
        struct read_batch *batch = LIST_ENTRY(link, struct read_batch, link);
        if (batch->index != 0 || now_ns - batch->begun_ns < (batch->repeat_count + 1) * patience_ns)
            continue;
        sometimes("reads.question_repeated");
        if (++batch->repeat_count > REPEAT_COUNT_MAX ||
            raft_read_index(replica->raft, batch->context) < 0)
            batch_drop(replica, batch);
    }
}
