/* SPDX-License-Identifier: Apache-2.0 */
/* Answers reads once their read index has been applied, and counts the load of finished
 * requests. */
#include "replica/request/answer.h"

#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "replica/fence.h"
#include "replica/replica.h"
#include "replica/request/internal.h"
#include "replica/request/parking.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/send/busy.h"
#include "replica/send/send.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "replica/txn/participant.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The limits on the reply bytes and the duration of one turn of answering reads. Without them, a
 * leader could copy replies for seconds, and its heartbeats would come too late. */
#define TURN_REPLY_BYTES ((uint64_t)16 << 20)
#define TURN_READ_NS UINT64_C(20000000)

/* Reads are answered in turns, so that heartbeats go out in between. */
struct read_turn {
    uint64_t reply_bytes, begun_ns;
    bool is_over;
};

/* An unconfirmed read counts if its answer names the current term. A deposed leader that is
 * catching up would name its successor's term, although it may lack writes that preceded the read.
 */
static bool
has_lost_its_leader(const struct replica *replica, const struct request *request)
{
    return request->is_unconfirmed && !replica_is_leader(replica);
}

/* Runs the read on the state machine. Returns false if the machine gave up because the read is
 * long. The read is then repeated after the peers have been told that this node will be busy. */
static bool
query(struct replica *replica, struct request *request, uint64_t now_ms)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    struct replica_command command = {.index = replica->applied_index,
                                      .time_ms = replica->log_time_ms,
                                      .data = request->command,
                                      .now_ms = now_ms,
                                      .term = replica->applied_term,
                                      .edition = replica->edition.machine,
                                      .is_long = request->resolve_need == RESOLVE_LONG};
    command.pause = command.is_long ? pause_work : NULL;
    command.pause_owner = replica->host;
    command.deadline_ns = request->deadline_ns;
    command.locks = txn_held_locks(replica);
    command.usage_records = read_report_usage(replica);
    replica->host->running.request = request;
    ops->query(replica->machine, &command, &replica->host->reply);
    replica->host->running.request = NULL;
    pause_end(replica->host);
    if (command.is_long || !ops->resolver || !ops->resolver->gave_up(replica->machine))
        return true;
    request->resolve_need = RESOLVE_LONG;
    return false;
}

bool
apply_parked_read(struct replica *replica, struct request *request)
{
    struct wire_writer *out = &replica->host->reply;
    /* A long read is requeued instead of answered here. The peers must first be told that this node
     * will be busy, and only the normal path of reads does that. */
    bool answered = request->resolve_need != RESOLVE_LONG &&
                    !has_lost_its_leader(replica, request) &&
                    request->generation == fence_generation(replica) &&
                    query(replica, request, replica_now_ms(replica));
    bool has_failed = persist_machine_failed(replica);
    if (answered && !has_failed)
        request_finish(replica, request, 0, out->data, out->count);
    else if (!has_failed)
        request_requeue(replica, request);
    out->count = 0;
    return !has_failed;
}

bool
answer_lease_holds(struct replica *replica, const struct replica_call *call, uint64_t *out_now_ms)
{
    const struct host *host = replica->host;
    uint64_t index;
    /* A round that has suspended may be in the middle of a script, and owns the reply's buffer. A
     * machine on disk must read ahead first. */
    if (!replica->raft || !host->schedule.is_attached || host->schedule.is_in_round ||
        replica->load || replica_is_halted(replica) || host->options.machine_ops->persist)
        return false;
    if (raft_read_lease(replica->raft, skein_boot_ns(), &index) < 0 ||
        index > replica->applied_index || call->generation != fence_generation(replica) ||
        txn_read_blocker(replica, call->command))
        return false;
    *out_now_ms = replica->log_time_ms;
    if (read_time_has_no_timer(replica))
        return true;
    *out_now_ms = replica_now_ms(replica);
    return read_time_overdue_ns(replica, *out_now_ms) == 0;
}

void
answer_by_lease(struct replica *replica, struct request *request, uint64_t now_ms)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    struct wire_writer *out = &replica->host->reply;
    char why[512];
    skein_assert(request->level == REPLICA_LEASE && out->count == 0);
    sometimes("reads.by_lease");
    replica->counters.lease_reads++;
    request->state = REQUEST_READING;
    request->timing.sent_ns = request->timing.committed_ns = request->timing.begun_ns;
    bool is_answered = query(replica, request, now_ms);
    skein_assert(is_answered);
    /* A failure lasts, so the driver finds it too when the caller submits the read again. */
    if (ops->failure && ops->failure(replica->machine, why) < 0)
        request_finish(replica, request, -SKEIN_EBUSY, NULL, 0);
    else
        request_finish(replica, request, 0, out->data, out->count);
    out->count = 0;
}

/* Moves the reads that must wait for log time to advance into a new batch. The new batch goes to
 * the front of the list, so that the caller's loop over the batches does not reach it again. */
static void
hold_for_log_time(struct replica *replica, struct read_batch *batch, uint64_t now_ms)
{
    struct read_batch *held = NULL;
    uint64_t overdue_ns = read_time_overdue_ns(replica, now_ms);
    if (overdue_ns == 0)
        return;
    follower_reads_forward(replica, batch); /* log time advances on the leader first */
    uint64_t now_ns = skein_now_ns();
    list_for_each_safe (link, &batch->requests) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->generation != fence_generation(replica) ||
            !read_time_holds(replica, request, overdue_ns, now_ns))
            continue;
        if (!held) {
            held = mem_zalloc(sizeof *held);
            held->index = batch->index;
            list_init(&held->requests);
            list_push_front(&replica->reads.batches, &held->link);
        }
        list_remove(link);
        list_push_back(&held->requests, link);
    }
}

static void
answer_batch(struct replica *replica, struct read_batch *batch, struct read_turn *turn)
{
    skein_assert(batch->index != 0 && batch->index <= replica->applied_index);
    if (batch->begun_boot_ns > replica->reads.fresh_ns)
        replica->reads.fresh_ns = batch->begun_boot_ns;
    struct wire_writer *out = &replica->host->reply;
    uint64_t now_ns = turn->begun_ns, now_ms = replica_now_ms(replica);
    uint32_t count = 0, generation = fence_generation(replica);
    hold_for_log_time(replica, batch, now_ms);
    while (!list_is_empty(&batch->requests)) {
        if (turn->is_over)
            return;
        struct request *request = LIST_ENTRY(batch->requests.next, struct request, link);
        skein_assert(request->kind == REPLICA_READ && request->state == REQUEST_READING);
        request->timing.committed_ns = now_ns;
        /* Refuse a read that was routed by an outdated partition map. An empty query is exempt,
         * because it only waits for this node to catch up. Do not move this check before the read
         * barrier: recovery/aside_barrier.c treats the refusal as proof that the barrier has
         * passed. */
        if (request->generation != generation && request->command.count > 0 &&
            !mutation_on(MUTATION_STALE_MAP)) {
            request_finish(replica, request, -SKEIN_EMOVED, NULL, 0);
            continue;
        }
        if (has_lost_its_leader(replica, request)) {
            request_requeue(replica, request);
            continue;
        }
        bool may_wait =
            replica->sessions->locks.held_count || replica->host->options.machine_ops->is_keyless;
        uint64_t blocker =
            may_wait && !request->is_barrier ? txn_read_blocker(replica, request->command) : 0;
        /* A follower passes a read that is blocked by a lock on to the leader. The leader learns
         * first of the lock's release, and keeps waiting reads from starving. */
        if (blocker && request->prefers_local) {
            sometimes("reads.follower_meets_lock");
            request_requeue(replica, request);
            continue;
        }
        if (blocker) {
            txn_park(replica, request, blocker);
            continue;
        }
        bool answered = request->is_barrier || query(replica, request, now_ms);
        if (persist_machine_failed(replica) || !answered) {
            out->count = 0;
            turn->is_over = true;
            return;
        }
        sometimes_if(request->prefers_local, "reads.follower_answers");
        replica->counters.follower_reads += request->prefers_local;
        turn->reply_bytes += out->count;
        turn->is_over = turn->reply_bytes >= TURN_REPLY_BYTES ||
                        skein_now_ns() - turn->begun_ns >= TURN_READ_NS;
        request_finish(replica, request, 0, out->data, out->count);
        out->count = 0;
        count++;
    }
    reads_answered(replica, batch, count);
    list_remove(&batch->link);
    mem_free(batch);
}

void
apply_reads(struct replica *replica)
{
    bool answered = false;
    if (replica->load || replica->reads.more || list_is_empty(&replica->reads.batches) ||
        replica->quarantine.cause != QUARANTINE_NONE)
        return;
    persist_prepare_reads(replica);
    struct read_turn turn = {.begun_ns = skein_now_ns()};
    list_for_each_safe (link, &replica->reads.batches) {
        struct read_batch *batch = LIST_ENTRY(link, struct read_batch, link);
        if (batch->index == 0 || batch->index > replica->applied_index)
            continue;
        answer_batch(replica, batch, &turn);
        if (replica_is_halted(replica))
            return;
        replica->reads.more = turn.is_over;
        if (replica->reads.more)
            break;
        answered = true;
    }
    if (replica->reads.more || (answered && !list_is_empty(&replica->queue)))
        replica_signal(replica);
    /* Count this turn as busy time, because one round of the driver may run such a turn for each of
     * many Raft groups. */
    if (replica->reads.more)
        busy_expect(replica->host, (skein_now_ns() - turn.begun_ns) / 1000000);
}

void
balance_note(struct replica *replica, const struct request *request, size_t reply_bytes)
{
    bool led = request->state == REQUEST_PROPOSED || request->state == REQUEST_READING;
    uint64_t bytes = BALANCE_REQUEST_BYTES + request->command.count + reply_bytes;
    /* Report the load of a read that this follower has answered to the leader. Moving the
     * leadership would not shift that load, but splitting the partition would spread it. */
    if (led && request->prefers_local && replica->host->options.is_partition)
        replica->reads.report.load_bytes += bytes;
    if (!led || reads_is_local(request) || !replica_is_leader(replica))
        return;
    replica->load_now.bytes += bytes;
    if (request->origin == 0 && request->kind == REPLICA_WRITE)
        replica->load_now.own_bytes += bytes;
}
