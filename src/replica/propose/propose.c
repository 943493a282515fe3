/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Dispatches a replica's queued requests: writes go into the log, reads go to ReadIndex, and a
 * follower forwards requests to the leader.
 *
 * A leader makes each entry in three steps. It plans which writes the entry takes and whether to
 * wait for more, builds the entry, and proposes it to the Raft core.
 *
 * Invariants:
 * 1. A write enters the log only in the term in which it was admitted (replica/order.h).
 * 2. An entry takes the first writes of the queue, in their order. They stay queued until the core
 *    has accepted the entry, so a refusal loses nothing.
 */
#include "base/audit_act.h"
#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/control/internal.h"
#include "replica/peer/foreign_cluster.h"
#include "replica/propose/propose.h"
#include "replica/replica.h"
#include "replica/request/forward.h"
#include "replica/request/group_commit.h"
#include "replica/request/parking.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/request/wave.h"
#include "replica/send/deferred_append.h"
#include "skein/shard.h"
#include "replica/wire/entry.h"
#include "replica/request/detour.h"
#include "replica/propose/resolve.h"
#include "replica/send/send.h"
#include "replica/state/replica.h"
#include "replica/txn/participant.h"
#include "replica/state/trusted_time.h"
#include "skein/error.h"

/* The longest wait for the peers' clocks, which each reports once a second. */
#define CLOCKS_NS UINT64_C(1200000000)
/* The most entries that one turn of the driver proposes. Each entry has at most ENTRY_BYTES_MAX,
 * unless it holds a single command. */
#define TURN_ENTRIES 16u
/* Once the queued writes reach this size, they are proposed without waiting for more
 * (group_commit.c). */
#define GROUP_COMMIT_BYTES ((size_t)64 << 10)
/* A burst of writes has ended when none has arrived for 1/BURST_GAPS_PER_COMMIT of the time that a
 * commit takes. */
#define BURST_GAPS_PER_COMMIT 32u
/* Scripts run ahead of the entry in flight (resolve.h) only if a sync takes at least this long.
 * With faster syncs, replaying that entry costs more time than running ahead saves. */
#define SLOW_SYNC_NS (4 * MS_NS)
/* While the log is busy, a slow disk still gets an entry this often, up to so many in flight. */
#define SLOW_ENTRY_NS (25 * MS_NS)
#define SLOW_WRITES_AHEAD 16u
/* The most bytes of requests that the leader executes (resolves) for one entry. This bounds the
 * time that it takes to read them. */
#define RESOLVED_BYTES_MAX ((size_t)16 << 20)
/* A replica pauses only between entries, and a timer's commands may suddenly become costly. */
#define ENTRY_TIMERS_MAX 8u

/* Whether @request is a script that waits for a transaction's lock, and so cannot run until that
 * transaction's release has been applied. @released is the holder whose release was queued last. If
 * the script shared that entry, it would be parked again, and lose its turn to the next LOCK. */
static bool
awaits_release(const struct request *request, uint64_t *released)
{
    if (request->in_session && txn_is_request(request->command)) {
        if (txn_has_op(request->command, TXN_COMMIT) || txn_has_op(request->command, TXN_ABORT))
            *released = request->wait.blocker;
        return false;
    }
    return request->wait.blocker == *released &&
           (request->resolve_need == RESOLVE_YES || request->resolve_need == RESOLVE_LONG);
}

/* Returns how many writes at the front of the queue may share one entry, and sets @out_bytes to
 * that entry's minimum size. The writes stay in the queue. A script is logged as its effects, whose
 * size is known only once it has run, so resolve_build may take fewer writes. */
static uint32_t
measure_entry(struct replica *replica, bool classifies, size_t *out_bytes)
{
    uint32_t count = 0, timer_count = 0;
    uint64_t released = 0;
    size_t bytes = ENTRY_HEADER_BYTES, resolved_bytes = 0;
    list_for_each (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        if (bytes >= FULL_ENTRY_BYTES || resolved_bytes >= RESOLVED_BYTES_MAX)
            break;
        if (request->wait.blocker && awaits_release(request, &released))
            break;
        if (classifies)
            resolve_classify(replica, request);
        size_t more = entry_command_bytes(request->command.count, &request->stamp);
        if (request->resolve_need == RESOLVE_YES && !request->is_trial) {
            more -= request->command.count;
            resolved_bytes += request->command.count;
        }
        if (count > 0 && bytes + more > ENTRY_BYTES_MAX)
            break;
        bytes += more;
        count++;
        if (fence_is_request(request) || (request->is_timer && ++timer_count == ENTRY_TIMERS_MAX))
            break;
        /* Stop at twice the number of writes that filled the last resolved entry. Further writes
         * would probably not fit, so prefetching their data would be wasted. */
        if (resolved_bytes >= FULL_ENTRY_BYTES && replica->filling_count > 0 &&
            count > 2 * replica->filling_count) {
            bytes = FULL_ENTRY_BYTES;
            break;
        }
    }
    *out_bytes = bytes;
    return count;
}

static struct bytes
build_entry(struct replica *replica, uint32_t count, size_t bytes)
{
    struct entry_writer writer;
    entry_begin(&writer, bytes, replica_stamp(replica), count);
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        if (count-- == 0)
            break;
        entry_add(&writer, request->command, request->in_session);
    }
    /* Fill the rest of the entry with the numbers of the writes (replica/outcome.h). */
    uint32_t ordinal = 0;
    for (struct skein_list *link = replica->queue.next; writer.count < bytes; link = link->next) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        skein_assert(link != &replica->queue);
        if (request->kind == REPLICA_WRITE)
            entry_add_number(&writer, ordinal++, &request->stamp);
    }
    return entry_end(&writer);
}

static void
move_to_proposal(struct replica *replica, struct proposal *proposal, uint32_t count)
{
    uint32_t ordinal = 0;
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        if (ordinal == count)
            break;
        skein_assert(request->state == REQUEST_QUEUED && request->sequence.state != SEQUENCE_HELD);
        skein_assert(request->admitted_term == proposal->term); /* invariant 1 */
        list_remove(&request->link);
        request->state = REQUEST_PROPOSED;
        request->ordinal = ordinal++;
        request->proposal = proposal;
        audit_act(AUDIT_ACT_PROPOSED, replica, request, 0);
        if (request->origin && wave_is_on(replica->host)) /* it delays its sync for this entry */
            deferred_append_to_origin(replica, request->origin);
        if (fence_is_request(request)) {
            replica->fence.proposed_index = proposal->index;
            replica->fence.proposed_term = proposal->term;
        }
        proposal->has_timer |= request->is_timer;
        list_push_back(&proposal->requests, &request->link);
    }
    skein_assert(ordinal == count); /* invariant 2 */
}

static bool
has_only_held_writes(const struct replica *replica)
{
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind == REPLICA_WRITE && !wave_holds(request))
            return false;
    }
    return true;
}

/*
 * Returns whether to delay the next entry so that it collects more writes (group commit). It waits
 * while the previous entry is in flight, and then until most of that entry's clients have sent
 * their next write.
 */
static bool
awaits_more_writes(struct replica *replica, uint32_t count, size_t bytes, uint64_t now_ns)
{
    if (wave_is_on(replica->host))
        return has_only_held_writes(replica);
    /* An entry that is full of timers' commands can collect nothing more. */
    if (bytes >= GROUP_COMMIT_BYTES ||
        (count >= ENTRY_TIMERS_MAX &&
         LIST_ENTRY(replica->queue.next, struct request, link)->is_timer))
        return false;
    if (list_is_empty(&replica->proposals))
        return count < replica->writers.count &&
               group_commit_until(replica, replica->writers.end_ns, now_ns);
    const struct proposal *last = LIST_ENTRY(replica->proposals.prev, struct proposal, link);
    return group_commit_until(replica, last->begun_ns + GROUP_COMMIT_NS_MAX, now_ns);
}

/*
 * Returns whether an entry with scripts should wait for the end of a burst of calls. A script that
 * just misses such an entry has to wait for that entry's whole commit. The entry waits only after
 * an idle period or on slow disks. Under steady load on fast disks, it is better to commit some
 * calls while the others are being read.
 */
static bool
awaits_end_of_burst(struct replica *replica, uint32_t count, uint64_t now_ns)
{
    const struct returning *writers = &replica->writers;
    uint64_t first_ns = SKEIN_NEVER, last_ns = 0;
    bool is_alone = count == 1 && writers->awaited_count == 0;
    if (is_alone || wave_is_on(replica->host) || !list_is_empty(&replica->proposals))
        return false;
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE)
            continue;
        first_ns = amount_min(first_ns, request->sequence.arrived_ns);
        last_ns = amount_max(last_ns, request->sequence.arrived_ns);
    }
    uint64_t wait_ns_max = amount_max(writers->round_ns / 2, GROUP_COMMIT_NS_MAX);
    if (first_ns < writers->end_ns && wait_ns_max == GROUP_COMMIT_NS_MAX)
        return false;
    uint64_t until_ns = amount_min(last_ns + writers->round_ns / BURST_GAPS_PER_COMMIT,
                                   amount_max(first_ns, writers->answered_ns) + wait_ns_max);
    return group_commit_until(replica, until_ns, now_ns);
}

/* Returns whether to run the queued scripts now, before the entry in flight is applied (resolve.h).
 * That requires replaying the entry, which pays only if syncs are slow. It begins half a sync into
 * the wait for that entry, when many of the previous entry's clients have sent their next call. */
static bool
is_time_to_resolve_ahead(struct replica *replica, uint64_t now_ns)
{
    const struct returning *writers = &replica->writers;
    if (!resolve_may_go_ahead(replica))
        return false;
    if (buggify("script.resolves_ahead_at_once"))
        return true;
    uint64_t sync_ns = wal_sync_speed(replica->host->wal).median_us * US_NS;
    if (sync_ns < SLOW_SYNC_NS || wave_is_on(replica->host))
        return false;
    const struct proposal *last = LIST_ENTRY(replica->proposals.prev, struct proposal, link);
    uint64_t since_ns = amount_max(last->begun_ns, writers->answered_ns);
    return !group_commit_until(replica, since_ns + sync_ns / 2, now_ns);
}

void
propose_answered(struct replica *replica, const struct proposal *proposal)
{
    size_t bytes;
    if (wave_is_on(replica->host))
        return;
    uint32_t waiting = measure_entry(replica, false, &bytes);
    if (proposal->link.next != &replica->proposals)
        waiting += LIST_ENTRY(proposal->link.next, struct proposal, link)->write_count;
    group_commit_expect(&replica->writers, waiting, proposal->write_count, proposal->begun_ns,
                        skein_now_ns());
    if (replica->is_batching)
        replica_signal(replica);
}

/* The next entry takes the first `count` writes of the queue, and at least `bytes`. The leader must
 * first run `resolved_count` of those writes (resolve.h). */
struct entry_plan {
    uint32_t count, resolved_count;
    size_t bytes;
};

/* Returns false if the queue has no writes, or if they must wait. */
static bool
plan_entry(struct replica *replica, struct entry_plan *plan, uint64_t now_ns)
{
    if (!fence_admits_writes(replica))
        return false;
    plan->count = measure_entry(replica, false, &plan->bytes);
    if (plan->count == 0 || awaits_more_writes(replica, plan->count, plan->bytes, now_ns) ||
        !write_limit_admits(replica, now_ns))
        return false;
    plan->resolved_count = resolve_count(replica, plan->count);
    if (plan->resolved_count == 0)
        return true;
    /* A script is logged as its effects, which may be far smaller, so measure again. */
    if (plan->bytes >= GROUP_COMMIT_BYTES) {
        plan->count = measure_entry(replica, true, &plan->bytes);
        if (awaits_more_writes(replica, plan->count, plan->bytes, now_ns))
            return false;
        plan->resolved_count = resolve_count(replica, plan->count);
    }
    return plan->resolved_count == 0 || plan->bytes >= GROUP_COMMIT_BYTES ||
           !awaits_end_of_burst(replica, plan->count, now_ns);
}

/* The entry is empty if its scripts cannot run yet. Running them may suspend. */
static struct resolved
make_entry(struct replica *replica, const struct entry_plan *plan, uint64_t now_ns)
{
    uint32_t count = plan->count;
    if (plan->resolved_count == 0)
        return (struct resolved){.entry = build_entry(replica, count, plan->bytes), .count = count};
    uint32_t ahead_count =
        is_time_to_resolve_ahead(replica, now_ns) ? resolve_count_ahead(replica, count) : 0;
    if (ahead_count > 0)
        return resolve_build(replica, ahead_count, ahead_count, true);
    return resolve_build(replica, plan->resolved_count, count, false);
}

/* Proposes at most one entry, and returns whether it has. If the core refuses the entry, as it does
 * during a transfer of leadership, a later turn tries again. */
static bool
propose_entry(struct replica *replica, uint64_t now_ns)
{
    struct entry_plan plan;
    if (!plan_entry(replica, &plan, now_ns))
        return false;
    struct resolved made = make_entry(replica, &plan, now_ns);
    if (made.entry.count == 0)
        return false;
    write_limit_spend(replica, made.entry.count);
    struct proposal *proposal = mem_zalloc(sizeof *proposal);
    if (raft_propose(replica->raft, made.entry, &proposal->index, &proposal->term) < 0) {
        bytes_unref(&made.entry);
        mem_free(proposal);
        return false;
    }
    skein_assert(proposal->index > replica->applied_index &&
                 proposal->term >= replica->applied_term);
    if (made.is_replayable)
        proposal->replayable = made.entry;
    else
        bytes_unref(&made.entry);
    proposal->begun_ns = now_ns;
    proposal->write_count = made.count;
    list_init(&proposal->requests);
    move_to_proposal(replica, proposal, made.count);
    list_push_back(&replica->proposals, &proposal->link);
    return true;
}

/* Forwards @request to @node. Returns false if that is not possible now, for example because @node
 * has just refused the request. */
static bool
forward_to(struct replica *replica, struct request *request, uint32_t node, uint64_t now_ns)
{
    /* Ignore a refusal from before the last change of leader, because the node that refused the
     * request may have become the leader since. */
    bool refused = request->attempt.target == node && now_ns < request->refused_until_ns &&
                   request->timing.sent_ns >= replica->leader_since_ns;
    return node != 0 && !refused && forward_request(replica, request, node);
}

/* Forwards the queued requests of a replica that does not lead. A request from another node is
 * either passed on to the leader at once, or refused so that its origin can retry (detour.h). */
static void
forward_queue(struct replica *replica, uint64_t now_ns)
{
    bool has_stepped_down = raft_leader(replica->raft) == replica->host->raft_id;
    uint32_t leader = has_stepped_down ? 0 : beat_leader(replica);
    uint32_t target = detour_target(replica, leader, now_ns);
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->origin == 0) {
            /* If this fails, the request stays queued for a later turn. */
            if (!reads_is_local(request) && !wave_holds(request))
                (void)!forward_to(replica, request, target, now_ns);
        } else if (leader == request->origin || detour_is_mute(replica, leader, now_ns) ||
                   !forward_to(replica, request, leader, now_ns)) {
            request_finish(replica, request, -SKEIN_ENOTLEADER, NULL, 0);
        }
    }
}

/* Returns whether a new leader should delay writes until it knows its peers' clocks. After a
 * restart, it would otherwise stamp writes as if no time had passed while it was down. Their keys
 * would then expire early, and a restore to an earlier moment would include them. */
static bool
awaits_clocks(struct replica *replica, uint64_t now_ns)
{
    return now_ns - replica->leader_since_ns < CLOCKS_NS && trusted_time_ms(replica) == 0;
}

/* Returns whether the next entry should collect more requests, because REPLICA_WRITES_AHEAD log
 * writes are in flight (group commit). An entry that waits for the first of them to end just misses
 * the second one's sync, and so takes three syncs. Only fast disks can afford that. */
static bool
awaits_log(struct replica *replica, uint64_t now_ns)
{
    if (replica->writes.ahead < REPLICA_WRITES_AHEAD)
        return false;
    if (replica->writes.ahead >= SLOW_WRITES_AHEAD || list_is_empty(&replica->proposals))
        return true;
    const struct proposal *last = LIST_ENTRY(replica->proposals.prev, struct proposal, link);
    return group_commit_until(replica, last->begun_ns + SLOW_ENTRY_NS, now_ns);
}

static void
propose_writes(struct replica *replica, uint64_t now_ns)
{
    if (replica_is_halted(replica) || backlog_is_long(replica) || awaits_clocks(replica, now_ns) ||
        edition_holds_sessions(replica, now_ns))
        return;
    /* While a new edition waits for the locks to drain, only their holders may go on. */
    bool drains = edition_drains_locks(replica);
    if (drains && !txn_held_locks(replica))
        return;
    if (drains || !list_is_empty(&replica->parking.parked) || replica->parking.claim_count > 0)
        txn_arrange_queue(replica);
    request_admit_writes(replica);
    for (uint32_t i = 0; i < TURN_ENTRIES && !awaits_log(replica, now_ns); i++) {
        /* Making the previous entry may have suspended, so admit the writes that came meanwhile. */
        if (i > 0)
            request_admit_writes(replica);
        sequence_writes(replica, now_ns);
        if (!propose_entry(replica, now_ns) || list_is_empty(&replica->queue))
            return;
    }
    /* Writes remain. If the log is busy, the end of its next write brings another turn. */
    if (replica->writes.ahead < REPLICA_WRITES_AHEAD)
        replica_signal(replica);
}

void
propose_queue(struct replica *replica)
{
    sequence_begin_turn(replica);
    if (!replica->raft || list_is_empty(&replica->queue))
        return;
    uint64_t now_ns = skein_now_ns();
    if (foreign_cluster_holds_requests(replica->host, now_ns))
        return;
    /* A quarantined leader leaves the requests in the queue, to forward them to its successor. */
    if (replica->quarantine.cause != QUARANTINE_NONE && replica_is_leader(replica))
        return;
    reads_take(replica, now_ns);
    struct skein_list held;
    list_init(&held);
    lone_disk_hold_writes(replica, &held, now_ns);
    if (!list_is_empty(&replica->queue)) {
        if (replica_is_leader(replica))
            propose_writes(replica, now_ns);
        else
            forward_queue(replica, now_ns);
    }
    lone_disk_return_writes(replica, &held);
}
