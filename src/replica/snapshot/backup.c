/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes a backup of one running Raft group, as an open checkpoint file. A backup of several groups
 * needs them all at the same moment, and uses these steps:
 *
 *   claim -> begin (captures the state) -> finish (the file is durable) -> unclaim
 *
 * Invariants: while a group is claimed, no other checkpoint begins; and while a backup is open, no
 * checkpoint file is truncated or recycled. A crash leaves only ordinary checkpoints behind.
 */
#include "replica/snapshot/backup.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/replica.h"
#include "replica/snapshot/transfer.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/group.h"

/* Raises backups_open before the open suspends, so that pruning cannot truncate the file. */
static int
open_newest(struct replica *replica, struct replica_backup_file *out_file)
{
    char path[4096];
    struct replica_backup_file file = {.index = replica->checkpoint.file_index};
    checkpoint_path(replica->dir, file.index, path, sizeof path);
    replica->host->checkpoints.backups_open++;
    buggify_pause("backup.before_open");
    file.handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    int rc = file.handle < 0 ? file.handle : skein_file_size(file.handle, &file.bytes);
    if (rc == 0) {
        *out_file = file;
        return 0;
    }
    if (file.handle >= 0)
        skein_close(file.handle);
    replica->host->checkpoints.backups_open--;
    return rc;
}

/* A machine that persists itself has no use for the file. Whoever else waits for one asks again.
 * Any other machine's checkpoint goes on, because it shortens the log. */
void
replica_backup_abandon(struct replica *replica)
{
    if (!persist_is_machines(replica))
        return;
    replica->checkpoint.wanted = false;
    replica->checkpoint.is_abandoned = true;
    replica_want_checkpoint(replica);
}

int
replica_backup(struct replica *replica, uint64_t deadline_ns, struct replica_backup_file *out_file)
{
    return replica_backup_since(replica, replica->applied_index, deadline_ns, out_file);
}

int
replica_backup_since(struct replica *replica, uint64_t wanted, uint64_t deadline_ns,
                     struct replica_backup_file *out_file)
{
    if (witness_is_self(replica))
        return -EOPNOTSUPP;
    if (wanted == 0)
        return -SKEIN_ENOTFOUND;
    while (!replica->host->ending && replica->phase != REPLICA_FAILED) {
        uint64_t index = replica->checkpoint.file_index;
        int rc;
        if (index >= wanted) {
            rc = open_newest(replica, out_file);
            if (rc != -ENOENT || index == replica->checkpoint.file_index)
                return rc;
            sometimes("backup.file_replaced_while_opening");
            continue; /* a newer checkpoint replaced it during the open */
        }
        /* A file that is being written may do, and then no second one is needed. */
        replica->checkpoint.wanted |= replica->room.file.index < wanted;
        checkpoint_signal(replica);
        uint64_t failures = replica->checkpoint.failures;
        rc = skein_wait(&replica->checkpoint.ended, deadline_ns);
        if (rc == -SKEIN_ECANCELED)
            replica_backup_abandon(replica);
        if (rc == 0 && replica->checkpoint.failures > failures && persist_is_machines(replica))
            rc = replica->checkpoint.failure == -ENOSPC ? -ENOSPC : 0;
        if (rc < 0)
            return rc;
    }
    return -SKEIN_ECLOSED;
}

int
replica_backup_claim(struct replica *replica, uint64_t deadline_ns)
{
    struct replica_checkpoint *checkpoint = &replica->checkpoint;
    int rc = witness_is_self(replica) ? -EOPNOTSUPP : 0;
    while (rc == 0 && checkpoint->is_claimed)
        rc = skein_wait(&checkpoint->ended, deadline_ns);
    if (rc < 0)
        return rc;
    checkpoint->is_claimed = true;
    while (rc == 0 && checkpoint->busy)
        rc = skein_wait(&checkpoint->ended, deadline_ns);
    if (rc < 0)
        replica_backup_unclaim(replica);
    return rc;
}

void
replica_backup_unclaim(struct replica *replica)
{
    skein_assert(replica->checkpoint.is_claimed);
    replica->checkpoint.is_claimed = false;
    skein_wake_all(&replica->checkpoint.ended);
    checkpoint_signal(replica);
}

int
replica_backup_begin(struct replica *replica)
{
    struct replica_checkpoint *checkpoint = &replica->checkpoint;
    skein_assert(checkpoint->is_claimed && !checkpoint->busy);
    if (replica->host->ending)
        return -SKEIN_ECLOSED;
    int rc = skein_spawn_at(SKEIN_PRIORITY_LOW, &replica->host->scope, "checkpoint",
                            checkpoint_run_claimed, replica, SKEIN_STACK_LARGE);
    checkpoint->busy = rc == 0;
    checkpoint->claimed_index = 0;
    while (rc == 0 && checkpoint->busy && checkpoint->claimed_index == 0)
        rc = skein_wait(&checkpoint->ended, SKEIN_NEVER);
    return rc == 0 && checkpoint->claimed_index == 0 ? -SKEIN_EBUSY : rc;
}

int
replica_backup_finish(struct replica *replica, uint64_t deadline_ns,
                      struct replica_backup_file *out_file)
{
    struct replica_checkpoint *checkpoint = &replica->checkpoint;
    int rc = 0;
    skein_assert(checkpoint->is_claimed && checkpoint->claimed_index > 0);
    buggify_pause("backup.before_finish");
    while (rc == 0 && checkpoint->busy)
        rc = skein_wait(&checkpoint->ended, deadline_ns);
    if (rc == -SKEIN_ECANCELED)
        replica_backup_abandon(replica);
    if (rc == 0 && checkpoint->file_index != checkpoint->claimed_index) {
        /* Either the write failed, or a snapshot from the leader has replaced the state. */
        rc = checkpoint->failure ? checkpoint->failure : -SKEIN_EBUSY;
    }
    return rc < 0 ? rc : open_newest(replica, out_file);
}

void
replica_backup_close(struct replica *replica, struct replica_backup_file *file)
{
    skein_assert(replica->host->checkpoints.backups_open > 0);
    skein_close(file->handle);
    replica->host->checkpoints.backups_open--;
}

int
replica_backup_pause(struct replica *replica, uint64_t count)
{
    return snapshot_throttle(replica->host, count);
}
