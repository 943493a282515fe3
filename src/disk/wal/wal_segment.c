/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of a segment file, and the keeper fiber that prepares and removes segments.
 *
 *   N.wal.tmp or M.wal.free -> N.wal (spare) -> active -> full -> N.wal.free or deleted
 *
 * Invariants:
 * - Segment numbers are consecutive, also after a crash.
 * - A file gets its name N.wal only after its header is durable. A crash before the rename leaves a
 *   .tmp file, which recovery deletes, or a .free file. A crash after it leaves a blank spare.
 * - Each segment has a higher generation than all before it, so the old blocks of a recycled file
 *   read as blank.
 * - Only the oldest segment is removed, when no group pins it and a later carry is durable.
 */
#include <errno.h>
#include <string.h>

#include "base/audit_act.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "disk/pace.h"
#include "disk/wal/wal_int.h"
#include "obs/log.h"
#include "skein/error.h"
#include "skein/shard.h"

#define FILL_BYTES (256u << 10)
#define BULK_WRITE_BYTES (256u << 10)
#define TIGHT_NS UINT64_C(5000000000)

/* A deleted segment that is still open, so that its blocks can be freed in steps. */
struct remains {
    int handle; /* -1: none */
    uint64_t bytes;
    struct disk_pace pace;
};

static int segment_renew(struct wal *wal, int handle, uint32_t number);
static int segment_fill(struct wal *wal, int handle, uint32_t number, bool is_new);
static int oldest_remove(struct wal *wal, struct remains *remains);
static bool oldest_unneeded(const struct wal *wal);

/* Syncs the file @name, and durably renames it to segment @number. */
static int
segment_publish(struct wal *wal, int handle, const char *name, uint32_t number)
{
    char path[WAL_PATH_BYTES];
    wal_path(wal, number, "", path);
    int rc = skein_file_sync(handle, 0);
    if (rc == 0)
        rc = skein_file_rename(name, path);
    if (rc == 0)
        rc = skein_file_sync_directory(wal->dir);
    audit_act_if(rc == 0, AUDIT_ACT_PUBLISHED, NULL, path, 0);
    return rc;
}

static void
leftover_remove(const char *path)
{
    int rc = skein_file_unlink(path, 0);
    if (rc < 0 && rc != -ENOENT)
        obs_log(OBS_WARN, "wal", "cannot remove a leftover file", "path=%s cause=%s", path,
                skein_error_name(rc));
}

static int
segment_open(struct wal *wal, uint32_t number)
{
    char name[WAL_PATH_BYTES];
    bool recycles = wal->spare.free_count > 0;
    uint32_t flags = SKEIN_FILE_RDWR | SKEIN_FILE_DIRECT;
    if (recycles)
        wal_path(wal, wal->spare.free_numbers[--wal->spare.free_count], ".free", name);
    else
        wal_path(wal, number, ".tmp", name);
    int handle = skein_file_open(
        name, recycles ? flags : flags | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (handle < 0)
        return handle;
    int rc =
        recycles ? segment_renew(wal, handle, number) : segment_fill(wal, handle, number, true);
    if (rc == 0)
        rc = segment_publish(wal, handle, name, number);
    if (rc < 0) {
        (void)skein_close(handle);
        leftover_remove(name);
        return rc;
    }
    wal->stats.recycled_count += recycles;
    return handle;
}

int
wal_segment_prepare(struct wal *wal, uint32_t number)
{
    skein_assert(wal->spare.handle < 0 && number > wal->end.segment);
    if (number > WAL_SEGMENT_NUMBER_MAX)
        return -EOVERFLOW;
    int handle = segment_open(wal, number);
    if (handle < 0)
        return handle;
    wal->spare.handle = handle;
    wal->spare.generation = wal->spare.next_generation++;
    wal->spare.block_count = (uint32_t)(wal->options.segment_bytes / WAL_BLOCK_BYTES);
    return 0;
}

int
wal_segment_resume(struct wal *wal, const struct wal_found *found)
{
    char path[WAL_PATH_BYTES];
    uint32_t number = wal->end.segment + 1;
    if (!found->spare_usable || found->spare_bytes != wal->options.segment_bytes)
        return wal_segment_prepare(wal, number);
    wal_path(wal, number, "", path);
    int handle = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_DIRECT, 0);
    if (handle < 0)
        return handle;
    wal->spare.handle = handle;
    wal->spare.generation = found->spare_generation;
    wal->spare.block_count = (uint32_t)(found->spare_bytes / WAL_BLOCK_BYTES);
    return 0;
}

static void
header_make(const struct wal *wal, uint8_t block[WAL_BLOCK_BYTES], uint32_t number)
{
    struct wal_header header = {.identity = wal->options.identity,
                                .segment = number,
                                .generation = wal->spare.next_generation,
                                .segment_bytes = wal->options.segment_bytes};
    wal_header_encode(block, &header);
}

static int
segment_check_header(int handle, uint8_t *block)
{
    struct wal_header header;
    uint32_t version;
    ssize_t got = skein_file_pread(handle, block, WAL_BLOCK_BYTES, 0);
    if (got < 0)
        return (int)got;
    if (got < WAL_BLOCK_BYTES || wal_header_decode(block, &header, &version) < 0)
        return -SKEIN_ECORRUPT;
    return 0;
}

/* Recycles a file by rewriting only its header. The file is zeroed instead if its header is
 * unreadable. */
static int
segment_renew(struct wal *wal, int handle, uint32_t number)
{
    uint8_t *block = mem_alloc_aligned(WAL_BLOCK_BYTES, WAL_BLOCK_BYTES);
    int rc = segment_check_header(handle, block);
    if (rc == 0) {
        sometimes("wal.segment_recycled");
        header_make(wal, block, number);
        rc = skein_file_pwrite(handle, block, WAL_BLOCK_BYTES, 0, 0);
        wal->stats.fill_bytes += WAL_BLOCK_BYTES;
    } else {
        obs_log(OBS_WARN, "wal", "an old segment is damaged, so it is zeroed before it is reused",
                "cause=%s", skein_error_name(rc));
        rc = segment_fill(wal, handle, number, false);
    }
    mem_free(block);
    return rc;
}

/* The spare is to be ready when the active segment is three quarters full. */
static bool
fill_is_behind(const struct wal *wal, uint64_t filled_bytes)
{
    double used =
        wal->active.block_count ? (double)wal->active.next_block / wal->active.block_count : 1;
    return wal->active.rotate_due || wal->closing || !list_is_empty(&wal->spare.prepared.waiters) ||
           0.75 * (double)filled_bytes < used * (double)wal->options.segment_bytes;
}

/* Leaves the disk to the log's own writes for a while, unless the spare would then be late. */
static void
fill_pause(struct wal *wal, struct disk_pace *pace, uint64_t filled_bytes)
{
    uint64_t now_ns = skein_now_ns();
    uint64_t until_ns = now_ns + disk_pace_pause_ns(pace, wal->stats.writes, now_ns);
    while (until_ns > now_ns && !fill_is_behind(wal, filled_bytes) &&
           skein_wait(&wal->keeper.wake, until_ns) == 0)
        continue;
    pace->step_begun_ns = skein_now_ns();
}

/* Allocates the file in one piece and then zeroes it, so that later syncs need no metadata
 * update. In a bulk load those updates cost less than writing everything twice, and allocated
 * blocks read as zeros anyway. */
static int
segment_fill(struct wal *wal, int handle, uint32_t number, bool is_new)
{
    uint64_t bytes = wal->options.segment_bytes;
    int rc = skein_file_allocate(handle, 0, bytes);
    if (rc < 0 && rc != -EOPNOTSUPP && rc != -ENOSYS && rc != -EINVAL)
        return rc;
    if (rc == 0 && is_new && wal->spare.is_bulk)
        bytes = WAL_BLOCK_BYTES;
    uint64_t chunk_bytes = bytes < FILL_BYTES ? bytes : FILL_BYTES;
    uint8_t *chunk = mem_alloc_aligned(WAL_BLOCK_BYTES, chunk_bytes);
    memset(chunk, 0, chunk_bytes);
    header_make(wal, chunk, number);
    struct disk_pace pace = disk_pace_begin(wal->stats.writes, skein_now_ns());
    rc = 0;
    for (uint64_t offset = 0; offset < bytes && rc == 0;) {
        uint64_t count = bytes - offset < chunk_bytes ? bytes - offset : chunk_bytes;
        rc = skein_file_pwrite(handle, chunk, count, offset, 0);
        if (offset == 0)
            memset(chunk, 0, WAL_BLOCK_BYTES);
        if (rc == 0 && wal->writer.done)
            rc = -SKEIN_ECLOSED;
        offset += count;
        wal->stats.fill_bytes += count;
        if (rc == 0 && offset < bytes)
            fill_pause(wal, &pace, offset);
    }
    mem_free(chunk);
    return rc;
}

/* Waits until the keeper has prepared the spare. Unlike a failed write, a failed preparation is
 * safe to retry, because it involves no log data. */
static int
spare_await(struct wal *wal)
{
    for (uint32_t tries = 1; wal->spare.handle < 0; tries++) {
        wal->spare.error = 0;
        skein_wake_all(&wal->keeper.wake);
        int rc = skein_wait(&wal->spare.prepared, SKEIN_NEVER);
        if (rc < 0)
            return rc;
        if (wal->spare.handle >= 0 || wal->spare.error == 0)
            continue;
        /* A burst of connections holds descriptors until each of them has been refused. */
        bool full = wal->spare.error == -ENOSPC || wal->spare.error == -EDQUOT ||
                    wal->spare.error == -EMFILE || wal->spare.error == -ENFILE;
        if (!full || wal->closing || tries == WAL_SPACE_TRIES)
            return wal->spare.error;
        sometimes("wal.spare_retried");
        rc = skein_sleep(skein_deadline_in(WAL_SPACE_WAIT_NS));
        if (rc < 0)
            return rc;
    }
    return 0;
}

int
wal_segment_advance(struct wal *wal)
{
    int rc = spare_await(wal);
    if (rc < 0)
        return rc;
    if (wal->active.handle >= 0) {
        (void)skein_close(wal->active.handle);
        wal->segments.items[wal->segments.count - 1].used_blocks = wal->active.next_block;
        wal->spare.is_bulk = (uint64_t)wal->active.next_block * WAL_BLOCK_BYTES >
                             (wal->stats.writes - wal->spare.begun_writes) * BULK_WRITE_BYTES;
    }
    wal->spare.begun_writes = wal->stats.writes;
    wal->active.handle = wal->spare.handle;
    wal->active.generation = wal->spare.generation;
    wal->active.block_count = wal->spare.block_count;
    wal->active.number =
        wal->segments.count ? wal->segments.items[wal->segments.count - 1].number + 1 : 1;
    wal->active.next_block = 1;
    wal->active.rotate_due = false;
    if (wal->active.first_number == 0)
        wal->active.first_number = wal->active.number;
    wal->spare.handle = -1;
    wal_segments_add(&wal->segments, wal->active.number);
    wal_holds_expire(wal);
    skein_wake_all(&wal->keeper.wake);
    return wal_newest_write(wal);
}

static bool
spare_due(const struct wal *wal)
{
    return wal->latched == 0 && wal->spare.handle < 0 && wal->spare.error == 0;
}

static bool
is_tight(const struct wal *wal)
{
    return wal->spare.tight_until_ns && skein_now_ns() < wal->spare.tight_until_ns;
}

uint64_t
wal_take_written(struct wal *wal)
{
    uint64_t bytes = wal->stats.write_bytes - wal->taken_bytes;
    wal->taken_bytes += bytes;
    return bytes;
}

bool
wal_free_space(struct wal *wal)
{
    bool has_files = wal->latched == 0 && (wal->spare.free_count > 0 || oldest_unneeded(wal));
    wal->spare.tight_until_ns = skein_deadline_in(TIGHT_NS);
    if (has_files)
        skein_wake_all(&wal->keeper.wake);
    return has_files;
}

static void
free_remove(struct wal *wal)
{
    char path[WAL_PATH_BYTES];
    wal_path(wal, wal->spare.free_numbers[--wal->spare.free_count], ".free", path);
    leftover_remove(path);
}

/* Checks for work before it waits, because a wake-up is lost while the keeper does I/O. */
static void
keeper_wait(struct wal *wal)
{
    if (spare_due(wal) || wal->writer.done)
        return;
    int rc = skein_wait(&wal->keeper.wake, SKEIN_NEVER);
    skein_assert(rc == 0);
}

/* Frees part of a deleted file and then pauses. It skips the pause while there is no spare, which
 * may need the space. */
static void
remains_shrink(struct wal *wal, struct remains *remains)
{
    remains->pace.step_begun_ns = skein_now_ns();
    remains->bytes -= remains->bytes < DISK_PACE_FREE_BYTES ? remains->bytes : DISK_PACE_FREE_BYTES;
    if (remains->bytes == 0 || is_tight(wal) ||
        skein_file_truncate(remains->handle, remains->bytes) < 0) {
        wal_handle_close(&remains->handle);
        wal->spare.error = 0;
        return;
    }
    uint64_t now_ns = skein_now_ns();
    uint64_t until_ns = now_ns + disk_pace_pause_ns(&remains->pace, wal->stats.writes, now_ns);
    while (until_ns > now_ns && wal->spare.handle >= 0 && !wal->writer.done &&
           skein_wait(&wal->keeper.wake, until_ns) == 0)
        continue;
}

void
wal_keeper(void *arg)
{
    struct wal *wal = arg;
    struct remains remains = {.handle = -1};
    skein_shield(true);
    while (!wal->writer.done) {
        if (spare_due(wal)) {
            wal->spare.error = wal_segment_prepare(wal, wal->active.number + 1);
            if (wal->spare.error < 0 && wal->spare.error != -SKEIN_ECLOSED &&
                wal->spare.error != wal->spare.logged_error)
                obs_log(OBS_WARN, "wal", "cannot prepare the next segment", "cause=%s",
                        skein_error_name(wal->spare.error));
            wal->spare.logged_error = wal->spare.error;
            skein_wake_all(&wal->spare.prepared);
        } else if (remains.handle >= 0) {
            remains_shrink(wal, &remains);
        } else if (wal->spare.free_count > 0 && is_tight(wal)) {
            free_remove(wal);
        } else if (wal->latched == 0 && oldest_unneeded(wal) && oldest_remove(wal, &remains) == 0) {
            wal->spare.error = 0;
        } else if (wal->latched == 0 && wal_move_due(wal)) {
            (void)!wal_move_read(wal);
        } else {
            keeper_wait(wal);
        }
    }
    wal_handle_close(&remains.handle);
    wal_handle_close(&wal->spare.handle);
    wal->keeper.done = true;
    skein_shield(false);
}

static bool
oldest_unneeded(const struct wal *wal)
{
    if (wal->segments.count < 2)
        return false;
    const struct wal_segment *oldest = &wal->segments.items[0];
    return oldest->pin_count == 0 && wal_write_has_left(wal, oldest->number);
}

int
wal_free_note(struct wal *wal, uint32_t number)
{
    char path[WAL_PATH_BYTES];
    struct skein_stat stat;
    wal_path(wal, number, ".free", path);
    int rc = skein_file_stat(path, &stat);
    if (rc < 0)
        return rc;
    if (wal->spare.free_count == WAL_FREE_MAX || stat.size_bytes != wal->options.segment_bytes)
        return skein_file_unlink(path, 0);
    wal->spare.free_numbers[wal->spare.free_count++] = number;
    return 0;
}

/* Syncs the directory after each removal, so that a crash leaves no gap in the numbers. A deleted
 * file is truncated only after that sync, or a crash could bring it back incomplete. */
static int
oldest_remove(struct wal *wal, struct remains *remains)
{
    char path[WAL_PATH_BYTES], free_path[WAL_PATH_BYTES];
    uint32_t number = wal->segments.items[0].number;
    bool recycles = wal->spare.free_count < WAL_FREE_MAX && !wal->segments.items[0].unclean;
    wal_path(wal, number, "", path);
    wal_path(wal, number, ".free", free_path);
    bool is_large = wal->options.segment_bytes > DISK_PACE_FREE_BYTES;
    int handle = is_large && !recycles ? skein_file_open(path, SKEIN_FILE_RDWR, 0) : -1;
    int rc = recycles ? skein_file_rename(path, free_path) : skein_file_unlink(path, 0);
    if (rc == 0 || rc == -ENOENT)
        rc = skein_file_sync_directory(wal->dir);
    if (rc == 0 && recycles)
        rc = wal_free_note(wal, number);
    if (rc < 0) {
        obs_log(OBS_WARN, "wal", "cannot remove a segment", "path=%s cause=%s", path,
                skein_error_name(rc));
        wal_handle_close(&handle);
        return rc;
    }
    if (handle >= 0)
        *remains = (struct remains){handle, wal->options.segment_bytes,
                                    disk_pace_begin(wal->stats.writes, skein_now_ns())};
    skein_assert(wal->segments.items[0].number == number && oldest_unneeded(wal));
    wal->segments.count--;
    memmove(wal->segments.items, wal->segments.items + 1,
            wal->segments.count * sizeof(*wal->segments.items));
    return 0;
}
