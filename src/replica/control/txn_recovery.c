/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovery ends a transaction whose coordinator has gone silent (docs/design/partitions.md).
 * The leader of each participant starts a job for every record that has not changed for a while:
 *
 *   FREEZING_SELF -> FREEZING_ALL -> COMMITTING -> FORGETTING -> DONE
 *                                 -> ABORTING -> DONE
 *
 * FREEZING_ALL is skipped if the local record settles the outcome: a committed record leads to
 * COMMITTING, and an unprepared one to ABORTING. txn/participant.c explains a record's states.
 *
 * The coordinator stores nothing, so the participants' records alone hold the outcome:
 *
 * 1. A transaction is committed as soon as one participant has committed it. The coordinator sends
 *    COMMIT only after all have prepared, so the others can always follow.
 * 2. A frozen participant refuses the coordinator, which may be merely slow. Once all are frozen
 *    and none has committed, none ever will, and it is safe to abort.
 * 3. A commit is forgotten only after every participant has applied it.
 *
 * Time decides only when a job starts, never its outcome. A job stores nothing either, and any
 * number may run at once. If one crashes or gets no answer, each record that is left starts
 * another.
 */
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "replica/fence.h"
#include "replica/replica.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "replica/txn/coordinator.h"
#include "skein/error.h"
#include "skein/shard.h"

#define LOOK_NS (100 * MS_NS)
#define RUNNING_MAX 64u

struct recovery {
    struct txn_coordinator *coordinator;
    struct replica *replica;
    struct skein_scope scope;
    uint32_t running_count;
};

enum job_state {
    JOB_FREEZING_SELF, /* freezing the local record, which lists the participants */
    JOB_FREEZING_ALL,  /* freezing all participants, whose answers decide the outcome */
    JOB_COMMITTING,    /* one participant has committed, so the others must too */
    JOB_FORGETTING,    /* all have committed, so the records are dropped */
    JOB_ABORTING,
    JOB_DONE /* finished, or left to a later job */
};

struct job {
    struct recovery *recovery;
    struct txn_id id;
    /* The encoded list of participants. Once a commit is known, it includes their record
     * numbers. */
    struct wire_writer participants;
    uint64_t time_ms; /* the commit's log time, or 0 */
};

/* What the participants have answered. */
struct tally {
    size_t counts[TXN_ONCE_REFUSED + 1]; /* by verdict */
    bool is_complete;                    /* all have answered */
};

static uint64_t
deadline_of(const struct job *job, enum timeout kind)
{
    return timeouts_deadline(replica_timeouts(job->recovery->replica), kind);
}

/* A participant whose leader answers may take long to commit. One that is silent must not keep the
 * job from acting on the other answers. */
static struct replica_call
call_of(const struct job *job, enum txn_op op, uint64_t record_number)
{
    uint8_t id[TXN_ID_BYTES];
    wire_store(id, job->id.timestamp, 8);
    wire_store(id + 8, job->id.random, 8);
    const struct txn_request request = {.op = op,
                                        .id = job->id,
                                        .flags = job->time_ms ? TXN_FORCED | TXN_TIMED : TXN_FORCED,
                                        .time_ms = job->time_ms,
                                        .record_number = record_number,
                                        .forgotten =
                                            bytes_borrow(id, op == TXN_FORGET ? sizeof id : 0),
                                        .participants = txn_view(&job->participants)};
    return (struct replica_call){.kind = REPLICA_WRITE,
                                 .session = TXN_SESSION,
                                 .sequence = SESSIONS_OPEN,
                                 .command = txn_request_encode(&request),
                                 .silent_after_ns = deadline_of(job, TIMEOUT_ANSWER)};
}

/* Counts the answer and frees the call. The answer to a FREEZE lists the participants, and a
 * participant that has committed adds the record numbers that a COMMIT needs. */
static void
count_answer(struct job *job, enum txn_op op, struct replica_call *call, struct tally *tally)
{
    struct txn_reply reply;
    if (call->status == 0 && !buggify("txn_loss.recovery_reply") &&
        txn_reply_decode(call->reply, &reply) &&
        (op != TXN_FREEZE || reply.list.count % TXN_PARTICIPANT_BYTES == 0)) {
        tally->counts[reply.verdict]++;
        if (op == TXN_FREEZE && (reply.verdict == TXN_COMMITTED || job->participants.count == 0)) {
            job->time_ms = reply.time_ms;
            job->participants.count = 0;
            wire_put_raw(&job->participants, reply.list.data, reply.list.count);
        }
    } else {
        tally->is_complete = false;
    }
    bytes_unref(&call->command);
    bytes_unref(&call->reply);
}

/* Sends a request to the local partition. This is needed in addition to tell_all, because a
 * partition that inherited a committed record in a split is not in the list of participants. */
static struct tally
tell_self(struct job *job, enum txn_op op)
{
    struct tally tally = {.is_complete = true};
    struct replica_call call = call_of(job, op, 0);
    call.replica = job->recovery->replica;
    replica_submit_any(&call, 1, deadline_of(job, TIMEOUT_OPERATION));
    count_answer(job, op, &call, &tally);
    return tally;
}

static struct tally
tell_all(struct job *job, enum txn_op op)
{
    struct txn_coordinator *coordinator = job->recovery->coordinator;
    struct tally tally = {.is_complete = true};
    uint32_t count = (uint32_t)(job->participants.count / TXN_PARTICIPANT_BYTES);
    if (count == 0)
        return tally;
    struct txn_call *calls = mem_alloc(count * sizeof(*calls));
    for (size_t i = 0; i < count; i++) {
        struct txn_participant participant = txn_participant_at(txn_view(&job->participants), i);
        calls[i] =
            (struct txn_call){participant.partition, call_of(job, op, participant.record_number)};
    }
    uint32_t sent_count = count;
    if (count > 1 && buggify("txn_loss.recovery_request")) {
        struct txn_call *lost = &calls[skein_random() % count], last = calls[--sent_count];
        calls[sent_count] = *lost;
        *lost = last;
        calls[sent_count].call.status = -SKEIN_ENOLEADER;
    }
    coordinator->call_all(coordinator, calls, sent_count, deadline_of(job, TIMEOUT_OPERATION));
    for (uint32_t i = 0; i < count; i++)
        count_answer(job, op, &calls[i].call, &tally);
    mem_free(calls);
    return tally;
}

static enum job_state
decide(struct job *job, enum job_state outcome)
{
    skein_assert(outcome == JOB_COMMITTING || outcome == JOB_ABORTING);
    job->recovery->replica->parking.recovered_count++;
    return outcome;
}

/* Freezes the local record, and chooses the next step from its state. The FREEZE goes through the
 * log, so it is ordered with the coordinator's last requests. A crash after it leaves a frozen
 * record, which keeps its locks until the next leader runs a job for it. */
static enum job_state
freeze_self(struct job *job)
{
    struct tally tally = tell_self(job, TXN_FREEZE);
    if (tally.counts[TXN_COMMITTED]) {
        sometimes("txn.recovery_overtaken_by_commit");
        return decide(job, JOB_COMMITTING);
    }
    if (!tally.counts[TXN_FROZEN]) /* the record is gone, or there was no answer */
        return JOB_DONE;
    if (job->participants.count > 0)
        return JOB_FREEZING_ALL;
    /* This partition has not prepared and now never will, so nobody can commit (invariant 1). */
    sometimes("txn.recovery_aborts_unprepared");
    return decide(job, JOB_ABORTING);
}

/* Freezes all participants, and decides the outcome from their answers. A crash here leaves only
 * some of them frozen. The coordinator may still commit at an unfrozen participant, and the next
 * job then finds that commit. */
static enum job_state
freeze_all(struct job *job)
{
    skein_assert(job->participants.count > 0);
    struct tally tally = tell_all(job, TXN_FREEZE);
    if (tally.counts[TXN_COMMITTED]) {
        sometimes("txn.recovery_commits");
        return decide(job, JOB_COMMITTING);
    }
    /*
     * Abort if a participant has no record. Either it never prepared or has aborted, so that no
     * participant can commit. Or it has forgotten the commit, in which case all have applied it
     * (invariant 3), and an ABORT removes only records that late copies of a LOCK have created.
     */
    if (tally.counts[TXN_ABSENT]) {
        sometimes("txn.recovery_aborts_absent");
        return decide(job, JOB_ABORTING);
    }
    if (tally.is_complete) { /* invariant 2 */
        sometimes("txn.recovery_aborts_frozen");
        return decide(job, JOB_ABORTING);
    }
    /* A silent participant may have committed, so the locks must stay until it answers. */
    sometimes("txn.recovery_in_doubt");
    return JOB_DONE;
}

/* Tells all participants to commit. A crash here leaves at least one committed record, from which
 * the next job learns the outcome. */
static enum job_state
commit_all(struct job *job)
{
    if (tell_all(job, TXN_COMMIT).is_complete)
        return JOB_FORGETTING;
    sometimes("txn.recovery_commit_incomplete");
    return JOB_DONE;
}

/* Tells all participants to drop their records. A crash here leaves some committed records, which
 * hold no locks and are dropped by later jobs. */
static enum job_state
forget_all(struct job *job)
{
    (void)tell_all(job, TXN_FORGET);
    (void)tell_self(job, TXN_FORGET);
    return JOB_DONE;
}

/* Aborts in the local partition first, and then in all others. After a crash between the two steps,
 * the other participants' jobs find the local record absent and abort too. */
static enum job_state
abort_all(struct job *job)
{
    if (tell_self(job, TXN_ABORT).is_complete) {
        buggify_pause("txn.recovery_between_aborts");
        (void)tell_all(job, TXN_ABORT);
    }
    return JOB_DONE;
}

static void
run_job(struct job *job, enum job_state state)
{
    static enum job_state (*const steps[])(struct job *) = {[JOB_FREEZING_SELF] = freeze_self,
                                                            [JOB_FREEZING_ALL] = freeze_all,
                                                            [JOB_COMMITTING] = commit_all,
                                                            [JOB_FORGETTING] = forget_all,
                                                            [JOB_ABORTING] = abort_all};
    while (state != JOB_DONE) {
        buggify_pause("txn.recovery_step");
        enum job_state next = steps[state](job);
        skein_assert(next > state);
        state = next;
    }
}

static void
job_main(void *arg)
{
    struct job *job = arg;
    struct recovery *recovery = job->recovery;
    struct txn_record *record = txn_record_find(&recovery->replica->sessions->locks, job->id);
    if (record && record->state == TXN_STATE_COMMITTED) {
        wire_put_raw(&job->participants, record->participants.data, record->participants.count);
        job->time_ms = record->time_ms;
        run_job(job, JOB_COMMITTING);
    } else if (record) {
        run_job(job, JOB_FREEZING_SELF);
    }
    /* If the record remains, schedule another job for it, immediately if it holds locks. */
    record = txn_record_find(&recovery->replica->sessions->locks, job->id);
    if (record)
        record->due_ns = skein_deadline_in(
            record->state == TXN_STATE_COMMITTED
                ? timeouts_ns(replica_timeouts(job->recovery->replica), TIMEOUT_ANSWER)
                : 0);
    skein_assert(recovery->running_count > 0);
    recovery->running_count--;
    wire_writer_deinit(&job->participants);
    mem_free(job);
}

/*
 * Returns how long a record may stay unchanged before recovery starts. A committed record holds no
 * locks and can wait longer. Its wait has jitter, so that one participant's job usually cleans up
 * for all.
 */
static uint64_t
patience_ns(const struct txn_record *record)
{
    uint64_t patience_ns = record->patience_ms * MS_NS;
    uint64_t jitter_ns = (record->participants.count / TXN_PARTICIPANT_BYTES + 1) * 2 * LOOK_NS;
    if (record->state == TXN_STATE_COMMITTED)
        return 2 * patience_ns + skein_random() % jitter_ns;
    return buggify("txn.recovery_impatient") ? 0 : patience_ns;
}

static void
start_due_jobs(struct recovery *recovery, struct skein_list *records, bool may_act)
{
    uint64_t now_ns = skein_now_ns();
    list_for_each (link, records) {
        struct txn_record *record = LIST_ENTRY(link, struct txn_record, link);
        if (record->due_ns == 0)
            record->due_ns = now_ns + patience_ns(record);
        if (!may_act || now_ns < record->due_ns || recovery->running_count >= RUNNING_MAX)
            continue;
        struct job *job = mem_alloc(sizeof(*job));
        *job = (struct job){recovery, record->id};
        if (skein_spawn(&recovery->scope, "txn-recovery", job_main, job, SKEIN_STACK_SMALL) < 0) {
            mem_free(job);
            return;
        }
        record->due_ns = SKEIN_NEVER;
        recovery->running_count++;
    }
}

static void
recovery_main(void *arg)
{
    struct recovery *recovery = arg;
    struct replica *replica = recovery->replica;
    struct txn_locks *locks = &replica->sessions->locks;
    skein_scope_init(&recovery->scope);
    for (int rc = 0; rc != -SKEIN_ECANCELED;) {
        rc = locks->record_count ? skein_sleep(skein_deadline_in(LOOK_NS))
                                 : skein_wait(&replica->parking.begun, SKEIN_NEVER);
        /* The child of an unfinished split must propose nothing, because it copies its parent's
         * log. */
        bool may_act = rc != -SKEIN_ECANCELED && !replica->load && replica_leads(replica) &&
                       fence_generation(replica) >= replica->fence.least_generation;
        start_due_jobs(recovery, &locks->holding, may_act);
        start_due_jobs(recovery, &locks->committed,
                       may_act && recovery->running_count < RUNNING_MAX / 2);
    }
    skein_scope_cancel(&recovery->scope);
    skein_scope_join(&recovery->scope);
    mem_free(recovery);
}

int
txn_recovery_start(struct txn_coordinator *coordinator, struct replica *replica,
                   struct skein_scope *scope)
{
    /* Without transactions, there are still the locks of a backup whose node has failed. */
    if (!replica->host->options.machine_ops->blocker)
        return 0;
    struct recovery *recovery = mem_alloc(sizeof(*recovery));
    *recovery = (struct recovery){coordinator, replica};
    int rc = skein_spawn(scope, "txn-recovery", recovery_main, recovery, SKEIN_STACK_SMALL);
    if (rc < 0)
        mem_free(recovery);
    return rc;
}

int
txn_recovery_start_all(struct txn_coordinator *coordinator, struct replica *any,
                       struct skein_scope *scope)
{
    int rc = 0;
    for (uint32_t i = 0; i < any->host->group_count && rc == 0; i++)
        rc = txn_recovery_start(coordinator, any->host->groups[i], scope);
    return rc;
}
