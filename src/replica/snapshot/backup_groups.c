/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checkpoints of all Raft groups of a node, for one backup (docs/design/recovery.md).
 *
 *   claim all -> lock all -> catch up and capture -> unlock -> wait for the files
 *
 * Invariant: if the machine has transactions, all groups are captured under the locks of one
 * transaction, so the backup has all or none of any other transaction. If this node crashes with
 * the locks held, transaction recovery releases them.
 */
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/snapshot/backup.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "replica/txn/txn_snapshot.h"
#include "skein/error.h"
#include "skein/shard.h"

#define ATTEMPT_COUNT 4u

struct groups {
    struct txn_coordinator coordinator;
    struct replica *const *replicas; /* in the order of their numbers */
    uint32_t count;
    uint64_t deadline_ns;
    struct replica_backup_file *files;
    uint32_t file_count; /* how many of the files are open */
};

/* Runs a follower read in every group, so that each local replica has all acknowledged writes. */
static int
catch_up(const struct groups *groups, uint64_t deadline_ns)
{
    struct replica_call *calls = mem_alloc(groups->count * sizeof *calls);
    int rc = 0;
    for (uint32_t i = 0; i < groups->count; i++)
        calls[i] = (struct replica_call){
            .replica = groups->replicas[i], .kind = REPLICA_READ, .level = REPLICA_FOLLOWER};
    replica_submit_all(calls, groups->count, deadline_ns);
    for (uint32_t i = 0; i < groups->count; i++) {
        rc = rc < 0 ? rc : calls[i].status;
        bytes_unref(&calls[i].reply);
    }
    mem_free(calls);
    return rc;
}

static int
check_unpartitioned(const struct groups *groups)
{
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < groups->count; i++)
        rc = replica_check_unpartitioned(groups->replicas[i]);
    return rc;
}

static void
close_files(struct groups *groups)
{
    for (uint32_t i = 0; i < groups->file_count; i++)
        replica_backup_close(groups->replicas[i], &groups->files[i]);
    groups->file_count = 0;
}

static int
take_as_applied(struct groups *groups)
{
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < groups->count; i++) {
        rc = replica_backup(groups->replicas[i], groups->deadline_ns, &groups->files[i]);
        groups->file_count += rc == 0;
    }
    return rc;
}

static int
take_one_by_one(struct groups *groups)
{
    uint64_t asked = audit_moment();
    int rc = catch_up(groups, groups->deadline_ns);
    audit_act_if(rc == 0, AUDIT_ACT_VOUCHES, groups->replicas[0], "a backup", asked);
    return rc < 0 ? rc : take_as_applied(groups);
}

/* ---- a consistent snapshot ---- */

static void
call_all(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
         uint64_t deadline_ns)
{
    const struct groups *groups = BASE_CONTAINER_OF(coordinator, struct groups, coordinator);
    struct replica_call *own = mem_alloc(count * sizeof *own);
    for (uint32_t i = 0; i < count; i++) {
        own[i] = calls[i].call;
        own[i].replica = groups->replicas[calls[i].partition];
    }
    replica_submit_any(own, count, deadline_ns);
    for (uint32_t i = 0; i < count; i++) {
        skein_assert(own[i].command.data == calls[i].call.command.data);
        calls[i].call = own[i];
    }
    mem_free(own);
}

static struct timeouts
timeouts(struct txn_coordinator *coordinator)
{
    return replica_timeouts(
        BASE_CONTAINER_OF(coordinator, struct groups, coordinator)->replicas[0]);
}

static int
capture(void *arg, uint64_t patience_ns)
{
    const struct groups *groups = arg;
    uint64_t asked = audit_moment();
    int rc = catch_up(groups, skein_deadline_in(patience_ns));
    if (rc == -SKEIN_ENOLEADER || rc == -SKEIN_ETIMEDOUT)
        return -SKEIN_ESTALE;
    for (uint32_t i = 0; rc == 0 && i < groups->count; i++) {
        buggify_pause("txn.backup_between_captures");
        audit_act(AUDIT_ACT_VOUCHES, groups->replicas[i], "a backup", asked);
        rc = replica_backup_begin(groups->replicas[i]);
    }
    return rc;
}

static int
take_at_once(struct groups *groups, uint32_t attempt)
{
    struct txn_target *targets = mem_alloc(groups->count * sizeof *targets);
    const struct txn_snapshot snapshot = {targets, groups->count, attempt, capture, groups};
    uint32_t claimed_count = 0;
    /*
     * Catch up before taking locks, so that writers do not wait for a node that lags far behind.
     * This also precedes the claims, because a Raft group may need to send a new checkpoint to a
     * member before it can commit.
     */
    int rc = catch_up(groups, groups->deadline_ns);
    while (rc == 0 && claimed_count < groups->count) {
        targets[claimed_count] = (struct txn_target){claimed_count};
        rc = replica_backup_claim(groups->replicas[claimed_count], groups->deadline_ns);
        claimed_count += rc == 0;
    }
    uint64_t until_ns = timeouts_deadline(replica_timeouts(groups->replicas[0]), TIMEOUT_ABANDON);
    if (rc == 0)
        rc = txn_hold_snapshot(&groups->coordinator, &snapshot,
                               until_ns < groups->deadline_ns ? until_ns : groups->deadline_ns);
    for (uint32_t i = 0; i < claimed_count; i++) {
        if (rc == 0)
            rc = replica_backup_finish(groups->replicas[i], groups->deadline_ns, &groups->files[i]);
        groups->file_count += rc == 0;
        replica_backup_unclaim(groups->replicas[i]);
    }
    mem_free(targets);
    return rc;
}

static int
take_consistently(struct groups *groups)
{
    int rc = -SKEIN_ESTALE;
    for (uint32_t i = 0; (rc == -SKEIN_ESTALE || rc == -SKEIN_EBUSY) && i < ATTEMPT_COUNT; i++) {
        sometimes_if(i > 0, "backup.groups_retried");
        close_files(groups);
        if ((rc = check_unpartitioned(groups)) == 0)
            rc = take_at_once(groups, i);
    }
    return rc;
}

static int
run(int (*take)(struct groups *groups), struct replica *const *replicas, uint32_t count,
    uint64_t deadline_ns, struct replica_backup_file *out_files)
{
    struct groups *groups = mem_alloc(sizeof *groups);
    *groups = (struct groups){
        {.call_all = call_all, .timeouts = timeouts}, replicas, count, deadline_ns, out_files};
    int rc = take(groups);
    /* Check again, because the data may have been split into partitions meanwhile. */
    if (rc == 0)
        rc = check_unpartitioned(groups);
    if (rc < 0)
        close_files(groups);
    skein_assert(groups->file_count == (rc < 0 ? 0 : count));
    txn_coordinator_deinit(&groups->coordinator);
    mem_free(groups);
    return rc;
}

int
replica_backup_groups(struct replica *const *replicas, uint32_t count, uint64_t deadline_ns,
                      struct replica_backup_file *out_files)
{
    bool needs_locks = count > 1 && replicas[0]->host->options.machine_ops->txn_edition;
    return run(needs_locks ? take_consistently : take_one_by_one, replicas, count, deadline_ns,
               out_files);
}

int
replica_backup_stale(struct replica *const *replicas, uint32_t count, uint64_t deadline_ns,
                     struct replica_backup_file *out_files)
{
    return run(take_as_applied, replicas, count, deadline_ns, out_files);
}
