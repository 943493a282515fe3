/* SPDX-License-Identifier: Apache-2.0 */
/* Gives a checkpoint a second name in the folder of history, and then it is neither recycled nor
 * truncated (checkpoint_prune). Where there are no hard links it is copied, and the copy gets its
 * name only once it is durable. */
#include <errno.h>

#include "base/units.h"
#include "core/io/space.h"
#include "disk/checkpoint/checkpoint_block.h"
#include "replica/history/folder.h"
#include "replica/history/recorder.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/state/replica.h"
#include "skein/file.h"
#include "skein/shard.h"

#define FLUSH_NS (2000 * MS_NS)
#define LOOK_NS (200 * MS_NS)
#define PIECE_BYTES ((size_t)256 << 10)
#define PIECES_PER_SYNC 32u
/* A state machine has a table on disk because its state is large, and writing all of it every half
 * hour would then be most of the disk's work. */
#define TABLE_BYTES_MAX (UINT64_C(1) << 30)

static uint64_t
table_bytes(const struct replica *replica)
{
    struct skein_names names = {0};
    struct skein_stat stat;
    uint64_t bytes = 0;
    char *dir = history_path(replica->dir, replica->host->options.machine_ops->directory);
    (void)!skein_file_list(dir, &names);
    for (size_t i = 0; i < names.count; i++) {
        char *path = history_path(dir, names.names[i]);
        if (skein_file_stat(path, &stat) == 0)
            bytes += stat.size_bytes;
        mem_free(path);
    }
    skein_names_deinit(&names);
    mem_free(dir);
    return bytes;
}

/* Dropping a child's keys changes every page of a table on disk. While a file is being written
 * from it no page is reused, so the table would fill the disk. */
static bool
yields_to_split(const struct replica *replica, const struct history_base_order *order)
{
    return replica->fence.is_shrinking && persist_is_machines(replica) && !order->is_lent;
}

/* So that no checkpoint is written in vain. */
static int
check_fit(const struct replica *replica, const struct history_base_order *order, uint64_t index_min)
{
    uint64_t bytes = replica->checkpoint.file_bytes;
    bool needs_file = replica->checkpoint.file_index < index_min;
    if (needs_file && persist_is_machines(replica) &&
        replica->host->options.machine_ops->directory) {
        bytes = table_bytes(replica);
        if (!order->is_lent && bytes > TABLE_BYTES_MAX)
            return -EFBIG;
    }
    if (needs_file && replica->room.is_measured)
        bytes = replica->room.state_bytes;
    if (bytes > order->bytes_max)
        return -SKEIN_ETOOBIG;
    return needs_file && yields_to_split(replica, order) ? -SKEIN_EAGAIN : 0;
}

static int
read_time(const struct replica_backup_file *file, uint64_t *out_time_ms)
{
    struct checkpoint_info *info = mem_alloc(sizeof *info);
    uint8_t *unit = mem_alloc(CHECKPOINT_UNIT_BYTES);
    uint32_t seed, version;
    ssize_t got = skein_file_pread(file->handle, unit, CHECKPOINT_UNIT_BYTES, 0);
    int rc = got < 0 ? (int)got : -SKEIN_ECORRUPT;
    if (got == CHECKPOINT_UNIT_BYTES &&
        (rc = checkpoint_header_decode(unit, info, &seed, &version)) == 0)
        *out_time_ms = info->time_ms;
    mem_free(unit);
    mem_free(info);
    return rc;
}

/* During an upgrade the node may go back to release 0.5.0, which recycles a file with two names. */
static bool
may_link(const struct replica *replica)
{
    const struct replica_edition edition = replica->edition;
    if (edition.log >= REPLICA_EDITION_CONTROL)
        return edition.log >= REPLICA_EDITION_RANGES;
    return edition.machine >= replica->host->options.machine_ops->edition;
}

/* The checkpoint is open as a backup, so it is not recycled before it has the new name. */
static int
link_checkpoint(const struct replica *replica, const struct history_name *name)
{
    const struct history_folder *folder = replica->host->options.history;
    char from[CHECKPOINT_PATH_BYTES];
    char *path = history_name_path(folder->dir, name);
    skein_assert(replica->host->checkpoints.backups_open > 0);
    checkpoint_path(replica->dir, name->index, from, sizeof from);
    int rc = skein_file_mkdir(folder->dir, 0700);
    if (rc == 0 || rc == -EEXIST)
        rc = folder->is_on ? file_link(from, path) : -SKEIN_ECLOSED;
    if (rc == 0) /* a name that is lost leaves a gap, like any other failure */
        (void)!skein_file_sync_directory(folder->dir);
    mem_free(path);
    return rc;
}

static int
copy(const struct replica *replica, const struct replica_backup_file *file, int target)
{
    const struct history_folder *folder = replica->host->options.history;
    struct progress_task task;
    replica_progress_begin(replica, &task, PROGRESS_HISTORY, 0);
    progress_phase(&task, "copying a base", file->bytes);
    uint8_t *piece = mem_try_alloc(PIECE_BYTES);
    int rc = piece ? 0 : -SKEIN_ENOMEM;
    for (uint64_t at = 0, count = 1; rc == 0 && at < file->bytes; count++) {
        ssize_t got = skein_file_pread(file->handle, piece, PIECE_BYTES, at);
        if (got <= 0)
            rc = got < 0 ? (int)got : -SKEIN_ECORRUPT;
        if (rc == 0)
            rc = skein_file_pwrite(target, piece, (size_t)got, at, 0);
        at += rc == 0 ? (uint64_t)got : 0;
        progress_reach(&task, at);
        if (rc == 0 && count % PIECES_PER_SYNC == 0)
            rc = skein_file_sync(target, SKEIN_FILE_DATA_ONLY);
        if (rc == 0 && at < file->bytes)
            rc = skein_sleep(skein_deadline_in(MS_NS));
        if (folder->is_closing || !folder->is_on)
            rc = -SKEIN_ECLOSED;
    }
    progress_end(&task);
    mem_free(piece);
    return rc;
}

static int
store(const struct replica *replica, const struct replica_backup_file *file,
      const struct history_name *name)
{
    const struct history_folder *folder = replica->host->options.history;
    char *temporary = history_path(folder->dir, HISTORY_TEMPORARY_NAME);
    int rc = skein_file_mkdir(folder->dir, 0700), target = -1;
    if (rc == 0 || rc == -EEXIST)
        rc = target = skein_file_open(temporary,
                                      SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (rc >= 0 && (rc = copy(replica, file, target)) == 0)
        rc = skein_file_sync(target, 0);
    char *path = history_name_path(folder->dir, name);
    if (rc == 0)
        rc = skein_file_rename_durable(temporary, path);
    skein_shield(true);
    if (target >= 0)
        skein_close(target);
    if (rc < 0)
        (void)!skein_file_unlink(temporary, 0);
    skein_shield(false);
    mem_free(path);
    mem_free(temporary);
    return rc;
}

/* Whether a split's child has begun with the state at @index. It may have recorded nothing yet. */
static bool
is_first_state(const struct replica *replica, uint64_t index)
{
    if (replica->recorder.run == 0)
        return replica->fence.is_disposable;
    return replica->fence.least_generation > 0 && index == replica->recorder.run;
}

static int
store_checkpoint(struct replica *replica, const struct history_base_order *order,
                 uint64_t index_min, struct history_name *name)
{
    const struct history_folder *folder = replica->host->options.history;
    struct replica_backup_file file;
    int rc = check_fit(replica, order, index_min);
    if (rc < 0)
        return rc;
    rc = -SKEIN_ETIMEDOUT;
    while (rc == -SKEIN_ETIMEDOUT && !folder->is_closing && folder->is_on) {
        rc = replica_backup_since(replica, index_min, skein_deadline_in(LOOK_NS), &file);
        if (rc == -SKEIN_ETIMEDOUT && (replica->checkpoint.failure || replica_is_halted(replica)))
            rc = -SKEIN_EAGAIN; /* the other replicas must not wait for this one */
        if (rc == -SKEIN_ETIMEDOUT && yields_to_split(replica, order)) {
            replica_backup_abandon(replica);
            rc = -SKEIN_EAGAIN;
        }
    }
    if (rc < 0)
        return rc;
    name->index = file.index;
    name->kept_ms = skein_wall_ns() / MS_NS;
    if (!order->is_lent && !order->has_base && is_first_state(replica, file.index))
        name->kind = HISTORY_FILE_FIRST_BASE;
    rc = file.bytes > order->bytes_max ? -SKEIN_ETOOBIG : read_time(&file, &name->time_ms);
    if (rc == 0 && (!may_link(replica) || link_checkpoint(replica, name) < 0))
        rc = store(replica, &file, name);
    replica_backup_close(replica, &file);
    return rc;
}

int
history_store_base(struct replica *replica, const struct history_base_order *order)
{
    const struct recorder *recorder = &replica->recorder;
    uint64_t applied_index = replica->applied_index;
    if (applied_index == 0 || witness_is_self(replica) || replica->load ||
        replica_is_halted(replica) || (order->has_base && applied_index <= order->newest_index))
        return -SKEIN_EAGAIN;
    if (order->only_if_changed && recorder_is_unchanged(replica, order->newest_index))
        return HISTORY_UNCHANGED;
    recorder_post_size(replica);
    int rc = history_flush(replica, skein_deadline_in(FLUSH_NS));
    if (rc < 0)
        return rc;
    uint64_t index_min = applied_index;
    /* An idle recorder does not notice that its files were erased. */
    if (!order->wants_fresh && history_has_logs(replica) && recorder->next_index > applied_index)
        index_min = recorder->run > order->index_min ? recorder->run : order->index_min;
    if (order->has_base && index_min <= order->newest_index)
        index_min = order->newest_index + 1;
    /* After a restart, the folder has more than is applied at first. */
    if (index_min > replica->applied_index)
        return -SKEIN_EAGAIN;
    struct history_name name = {history_chain_of(replica),
                                order->is_lent ? HISTORY_FILE_LENT_BASE : HISTORY_FILE_BASE,
                                .kept_ms = skein_wall_ns() / MS_NS};
    if (index_min == 0)
        return store(replica, &(struct replica_backup_file){0}, &name);
    rc = store_checkpoint(replica, order, index_min, &name);
    if (rc == 0 && name.index > recorder->run)
        recorder_end_file(replica);
    return rc;
}
