/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the backup of an unpartitioned cluster, from a stream of the state if it can, and otherwise
 * from checkpoint files (docs/design/recovery.md).
 *
 * Invariant: unless the backup is stale, the state is captured after a read barrier that began
 * after the call, so it has every write that was acknowledged before.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "core/io/space.h"
#include "replica/control.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/state_stream.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)256 << 10)
#define LOOK_NS UINT64_C(250000000)

struct backup {
    struct host *host;
    struct backup_sink *sink;
    uint64_t deadline_ns;
    char *why;
    struct progress_task task;
    /* Of the fiber that waits for the files. */
    struct replica_backup_file files[CHECKPOINT_SET_MAX];
    bool has_result;
    int result;
    struct skein_waitq ended;
    uint8_t piece[PIECE_BYTES];
};

static int
put_piece(struct backup *backup, size_t count)
{
    if (backup->host->ending)
        return -SKEIN_ECLOSED;
    if (skein_now_ns() >= backup->deadline_ns)
        return -SKEIN_ETIMEDOUT;
    int rc = backup->sink->is_local ? 0 : replica_backup_pause(backup->host->groups[0], count);
    if (rc == 0)
        rc = backup->sink->write(backup->sink, backup->piece, count);
    progress_add(&backup->task, count);
    return rc;
}

/* ---- from a stream ---- */

static int
send_stream(struct backup *backup)
{
    struct replica *replica = backup->host->groups[0];
    struct state_stream *stream = NULL;
    uint64_t asked = audit_moment();
    uint64_t until_ns = amount_min(backup->deadline_ns, skein_deadline_in(PROGRESS_PATIENCE_NS));
    int rc = backup->sink->is_stale ? 0 : control_catch_up(replica, until_ns);
    if (rc < 0 || (rc = state_stream_open(&stream, replica, STATE_STREAM_CHECKPOINT, "backup")) < 0)
        return rc;
    audit_act_if(!backup->sink->is_stale, AUDIT_ACT_VOUCHES, replica, "a backup", asked);
    /* Only now, because the cluster may have been partitioned just before the capture. */
    rc = replica_check_unpartitioned(replica);
    progress_phase(&backup->task, "sending", backup->sink->expected_bytes);
    for (ssize_t count = PIECE_BYTES; rc == 0 && count == PIECE_BYTES;) {
        count = state_stream_read(stream, backup->piece, PIECE_BYTES);
        rc = count < 0 ? (int)count : put_piece(backup, (size_t)count);
    }
    sometimes_if(rc == 0, "backup.streamed");
    snprintf(backup->why, 512, "%s", state_stream_why(stream));
    state_stream_close(stream);
    return rc;
}

/* ---- from files ---- */

static void
take_files(void *arg)
{
    struct backup *backup = arg;
    const struct host *host = backup->host;
    if (backup->sink->is_stale)
        backup->result = replica_backup_stale(host->groups, host->group_count, backup->deadline_ns,
                                              backup->files);
    else
        backup->result = replica_backup_groups(host->groups, host->group_count, backup->deadline_ns,
                                               backup->files);
    backup->has_result = true;
    skein_wake_all(&backup->ended);
}

static void
close_files(struct backup *backup)
{
    for (uint32_t i = 0; i < backup->host->group_count; i++)
        replica_backup_close(backup->host->groups[i], &backup->files[i]);
}

/* Tells the sink while checkpoints advance, which also shows when its reader has left. */
static int
watch_checkpoints(struct backup *backup)
{
    struct progress_watch watch = progress_watch_begin(replica_progress(backup->host->groups[0]),
                                                       PROGRESS_OF(PROGRESS_CHECKPOINT));
    int rc = 0;
    while (rc == 0 && !backup->has_result) {
        uint64_t count = watch.count;
        rc = skein_wait(&backup->ended, skein_deadline_in(LOOK_NS));
        if (rc == -SKEIN_ETIMEDOUT && !progress_has_stalled(&watch))
            rc = watch.count == count ? 0 : put_piece(backup, 0);
    }
    return rc;
}

static int
await_files(struct backup *backup)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    skein_waitq_init(&backup->ended);
    progress_phase(&backup->task, "waiting for a checkpoint", 0);
    int rc = skein_spawn(&scope, "backup", take_files, backup, SKEIN_STACK_LARGE);
    if (rc < 0)
        return rc;
    rc = watch_checkpoints(backup);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    if (rc < 0 && backup->result == 0)
        close_files(backup);
    return rc < 0 ? rc : backup->result;
}

static int
send_file(struct backup *backup, const struct replica_backup_file *file)
{
    int rc = 0;
    for (uint64_t at = 0; at < file->bytes && rc == 0;) {
        ssize_t got = skein_file_pread(file->handle, backup->piece,
                                       amount_min(file->bytes - at, PIECE_BYTES), at);
        if (got <= 0)
            return got < 0 ? (int)got : -SKEIN_EEOF;
        rc = put_piece(backup, (size_t)got);
        at += (uint64_t)got;
    }
    return rc;
}

static int
send_files(struct backup *backup)
{
    uint32_t count = backup->host->group_count;
    uint64_t sizes[CHECKPOINT_SET_MAX], bytes = count > 1 ? CHECKPOINT_SET_HEAD_BYTES : 0;
    int rc = await_files(backup);
    if (rc < 0) {
        snprintf(backup->why, 512, "no checkpoint could be made (%s)", skein_error_name(rc));
        return rc;
    }
    for (uint32_t i = 0; i < count; i++)
        bytes += sizes[i] = backup->files[i].bytes;
    backup->sink->expected_bytes = bytes;
    progress_phase(&backup->task, "sending", bytes);
    if (count > 1) {
        checkpoint_set_head(backup->piece, sizes, count);
        rc = put_piece(backup, CHECKPOINT_SET_HEAD_BYTES);
    }
    for (uint32_t i = 0; i < count && rc == 0; i++)
        rc = send_file(backup, &backup->files[i]);
    close_files(backup);
    return rc;
}

/* ---- either ---- */

static void
explain(int rc, char why[512])
{
    if (rc == -SKEIN_EMOVED)
        snprintf(why, 512,
                 "the cluster is partitioned, and a backup of this replica would lack the data of "
                 "the partitions");
    else if (rc == -SKEIN_ENOTFOUND)
        snprintf(why, 512, "this node has applied nothing yet");
    else if (rc == -SKEIN_EBUSY)
        snprintf(
            why, 512,
            "this node is busy, or its state is being replaced; save again, or ask another node");
    else if (rc == -EOPNOTSUPP)
        snprintf(why, 512, "a witness makes no backup; ask another node");
    else if (rc < 0 && !why[0])
        snprintf(why, 512, "the backup was interrupted: %s (%s)", skein_error_text(rc),
                 skein_error_name(rc));
}

int
replica_backup_send(struct replica *any, struct backup_sink *sink, uint64_t deadline_ns,
                    char out_why[512])
{
    struct host *host = any->host;
    if (host->group_count > CHECKPOINT_SET_MAX) {
        snprintf(out_why, 512, "a backup can hold at most %u Raft groups, and there are %u",
                 CHECKPOINT_SET_MAX, host->group_count);
        return -SKEIN_ETOOBIG;
    }
    struct backup *backup = mem_zalloc(sizeof *backup);
    backup->host = host;
    backup->sink = sink;
    backup->deadline_ns = deadline_ns;
    backup->why = out_why;
    out_why[0] = '\0';
    sink->expected_bytes = 0;
    for (uint32_t i = 0; i < host->group_count; i++)
        sink->expected_bytes += state_stream_expected_bytes(host->groups[i]);
    replica_progress_begin(any, &backup->task, PROGRESS_BACKUP, 0);
    /* The header of several groups has their lengths. */
    bool streams = host->group_count == 1 && state_stream_is_offered(any) && !sink->needs_length;
    int rc = streams ? send_stream(backup) : send_files(backup);
    progress_end(&backup->task);
    mem_free(backup);
    explain(rc, out_why);
    return rc;
}

struct saving {
    struct replica *replica;
    const char *path;
    uint64_t deadline_ns;
};

/* A file on the node's own disk must not be why writes are refused. A file system of the same size
 * is taken for that disk. */
static int
check_room(const struct saving *saving, char out_why[512])
{
    const struct host *host = saving->replica->host;
    char part[4096];
    struct backend_space space;
    uint64_t bytes = 0;
    snprintf(part, sizeof part, "%.4000s.part", saving->path);
    if (!host->options.account || replica_check_unpartitioned(saving->replica) < 0 ||
        file_space(part, &space) < 0)
        return 0;
    for (uint32_t i = 0; i < host->group_count; i++)
        bytes += state_stream_expected_bytes(host->groups[i]);
    const struct account_disk disk = account_disk(host->options.account);
    uint64_t room_bytes = disk.slack_bytes + amount_less(space.free_bytes, disk.free_bytes);
    room_bytes = amount_min(room_bytes, space.free_bytes + disk.freeable_bytes - disk.free_bytes);
    if (disk.total_bytes == 0 || space.total_bytes != disk.total_bytes || bytes <= room_bytes)
        return 0;
    snprintf(
        out_why, 512,
        "node %u lacks about %" PRIu64
        " MiB of disk space; skein snapshot save needs none if it has the same version as the node",
        host->options.node, ((bytes - room_bytes) >> 20) + 1);
    return -ENOSPC;
}

static int
make_saved(void *arg, struct backup_sink *sink, char out_why[512])
{
    const struct saving *saving = arg;
    char why[512];
    int rc = check_room(saving, why);
    if (rc == 0)
        rc = replica_backup_send(saving->replica, sink, saving->deadline_ns, why);
    if (rc < 0)
        snprintf(out_why, 512, "cannot write the backup %.160s: %.320s", saving->path, why);
    return rc;
}

int
replica_backup_save(struct replica *any, const char *path, uint64_t deadline_ns, char out_why[512])
{
    struct host *host = any->host;
    if (host->stopping) {
        snprintf(out_why, 512, "this node is stopping");
        return -SKEIN_ECLOSED;
    }
    host->requests.local_count++; /* makes replica_stop wait for this backup */
    int rc = backup_save(path, make_saved, &(struct saving){any, path, deadline_ns}, out_why);
    if (--host->requests.local_count == 0)
        skein_wake_all(&host->requests.idle_wake);
    return rc;
}
