/* SPDX-License-Identifier: Apache-2.0 */
/* Ending the transactions whose coordinator has gone silent (docs/design/0049-transactions.md). Any
 * number of nodes may do so at once, and may crash at any step. */
#include "base/mem.h"
#include "replica/fence.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "replica/txn/coordinator.h"
#include "skein/error.h"
#include "skein/shard.h"

#define MS_NS UINT64_C(1000000)
#define LOOK_NS (100 * MS_NS)
#define STEP_NS (1000 * MS_NS)
#define RUNNING_MAX 64u

struct recovery {
    struct txn_coordinator *coordinator;
    struct replica *replica;
    struct skein_scope scope;
    uint32_t running_count;
};

struct job {
    struct recovery *recovery;
    struct txn_id id;
    struct wire_writer members;
};

/* What the members have answered. */
struct tally {
    size_t counts[TXN_NO_SESSION + 1];
    bool is_complete;
};

static struct replica_call
call_of(const struct job *job, enum txn_op op, uint64_t ticket)
{
    uint8_t id[TXN_ID_BYTES];
    wire_store(id, job->id.timestamp, 8);
    wire_store(id + 8, job->id.random, 8);
    const struct txn_request request = {.op = op,
                                        .id = job->id,
                                        .flags = TXN_FORCED,
                                        .ticket = ticket,
                                        .forgotten =
                                            bytes_borrow(id, op == TXN_FORGET ? sizeof id : 0),
                                        .members = txn_view(&job->members)};
    return (struct replica_call){.kind = REPLICA_WRITE,
                                 .session = TXN_SESSION,
                                 .sequence = SESSIONS_OPEN,
                                 .command = txn_request_encode(&request)};
}

/* Frees the call. A FREEZE learns the members, and from a committed record their tickets. */
static void
count_answer(struct job *job, enum txn_op op, struct replica_call *call, struct tally *tally)
{
    struct txn_reply reply;
    if (call->status == 0 && txn_reply_decode(call->reply, &reply) &&
        (op != TXN_FREEZE || reply.list.count % TXN_MEMBER_BYTES == 0)) {
        tally->counts[reply.verdict]++;
        if (op == TXN_FREEZE && (reply.verdict == TXN_COMMITTED || job->members.count == 0)) {
            job->members.count = 0;
            wire_put_raw(&job->members, reply.list.data, reply.list.count);
        }
    } else {
        tally->is_complete = false;
    }
    bytes_unref(&call->command);
    bytes_unref(&call->reply);
}

/* This replica is not among the members if it has inherited the record in a split. */
static struct tally
tell_self(struct job *job, enum txn_op op)
{
    struct tally tally = {.is_complete = true};
    struct replica_call call = call_of(job, op, 0);
    call.replica = job->recovery->replica;
    replica_submit_any(&call, 1, skein_deadline_in(STEP_NS));
    count_answer(job, op, &call, &tally);
    return tally;
}

static struct tally
tell_members(struct job *job, enum txn_op op)
{
    struct txn_coordinator *coordinator = job->recovery->coordinator;
    struct tally tally = {.is_complete = true};
    uint32_t count = (uint32_t)(job->members.count / TXN_MEMBER_BYTES);
    if (count == 0)
        return tally;
    struct txn_call *calls = mem_alloc(count * sizeof(*calls));
    for (size_t i = 0; i < count; i++) {
        const uint8_t *member = job->members.data + i * TXN_MEMBER_BYTES;
        calls[i] = (struct txn_call){(uint32_t)wire_load(member, 4),
                                     call_of(job, op, wire_load(member + 4, 8))};
    }
    coordinator->call_all(coordinator, calls, count, skein_deadline_in(STEP_NS));
    for (uint32_t i = 0; i < count; i++)
        count_answer(job, op, &calls[i].call, &tally);
    mem_free(calls);
    return tally;
}

/* The decision may go only when nobody can ask for it any more. */
static void
finish_commit(struct job *job)
{
    if (!tell_members(job, TXN_COMMIT).is_complete)
        return;
    (void)tell_members(job, TXN_FORGET);
    (void)tell_self(job, TXN_FORGET);
}

static void
recover(struct job *job)
{
    struct tally tally = tell_self(job, TXN_FREEZE);
    /* Without members the final LOCK was not granted here, and now never will be. */
    if (tally.counts[TXN_FROZEN] && job->members.count > 0)
        tally = tell_members(job, TXN_FREEZE);
    else if (!tally.counts[TXN_FROZEN] && !tally.counts[TXN_COMMITTED])
        return;
    if (tally.counts[TXN_COMMITTED]) {
        finish_commit(job);
    } else if (tally.is_complete || tally.counts[TXN_ABSENT]) {
        /* A member without a record either never prepared, or all members have committed. */
        if (!tell_self(job, TXN_ABORT).is_complete)
            return;
        (void)tell_members(job, TXN_ABORT);
    } else {
        return;
    }
    job->recovery->replica->parking.recovered_count++;
}

static void
job_main(void *arg)
{
    struct job *job = arg;
    struct recovery *recovery = job->recovery;
    struct txn_record *record = txn_record_find(&recovery->replica->sessions->locks, job->id);
    if (record && record->state == TXN_STATE_COMMITTED) {
        wire_put_raw(&job->members, record->members.data, record->members.count);
        finish_commit(job);
    } else if (record) {
        recover(job);
    }
    record = txn_record_find(&recovery->replica->sessions->locks, job->id);
    if (record)
        record->due_ns = skein_deadline_in(record->state == TXN_STATE_COMMITTED ? STEP_NS : 0);
    recovery->running_count--;
    wire_writer_deinit(&job->members);
    mem_free(job);
}

/* A commit holds no locks, so it can wait. At random times, one member mostly does for all. */
static uint64_t
patience_ns(const struct txn_record *record)
{
    uint64_t patience_ns = record->patience_ms * MS_NS;
    uint64_t spread_ns = (record->members.count / TXN_MEMBER_BYTES + 1) * 2 * LOOK_NS;
    return record->state == TXN_STATE_COMMITTED ? 2 * patience_ns + skein_random() % spread_ns
                                                : patience_ns;
}

static void
look(struct recovery *recovery, struct skein_list *records, bool may_act)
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
        /* The copy in a split gets all its entries from the parent. */
        bool may_act = rc != -SKEIN_ECANCELED && !replica->load && replica_leads(replica) &&
                       fence_generation(replica) >= replica->fence.least_generation;
        look(recovery, &locks->holding, may_act);
        look(recovery, &locks->committed, may_act && recovery->running_count < RUNNING_MAX / 2);
    }
    skein_scope_cancel(&recovery->scope);
    skein_scope_join(&recovery->scope);
    mem_free(recovery);
}

int
txn_recovery_start(struct txn_coordinator *coordinator, struct replica *replica,
                   struct skein_scope *scope)
{
    if (!replica->host->options.machine_ops->txn_edition)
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
