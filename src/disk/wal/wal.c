/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing the log. Opening has these steps:
 *
 *   wal_recover -> wal_salvage (only if corrupt) -> log_resume -> fibers_start
 *
 * Invariant: a process never appends to a segment that an earlier process wrote. It begins a new
 * segment, whose first batch records the recovered end. A crash before that batch is durable leaves
 * the log as it was found. After it, the old torn tail is ignored even if it was not yet truncated.
 */
#include "disk/wal/wal.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "disk/explain.h"
#include "disk/wal/wal_reload.h"
#include "disk/wal/wal_salvage.h"
#include "obs/log.h"
#include "skein/error.h"
#include "skein/group.h"
#include "skein/shard.h"

/* The most bytes of entries that opening the log keeps in memory although checkpoints already cover
 * them. If a lagging member needs older entries, they are read from the disk. */
#define COVERED_BYTES_MAX (UINT64_C(8) << 20)

static struct wal *wal_new(const struct wal_options *options);
static int directory_make(struct wal *wal, char out_why[512]);
static int log_resume(struct wal *wal, struct wal_scan *scan, const struct wal_found *found,
                      char out_why[512]);
static int fibers_start(struct wal *wal, struct skein_scope *scope);

void
wal_group_recovery_deinit(struct wal_group_recovery *recovery)
{
    for (size_t i = 0; i < recovery->entry_count; i++)
        bytes_unref(&recovery->entries[i].data);
    mem_free(recovery->entries);
    *recovery = (struct wal_group_recovery){0};
}

void
wal_recovery_deinit(struct wal_recovery *recovery)
{
    for (size_t i = 0; i < recovery->group_count; i++)
        wal_group_recovery_deinit(&recovery->groups[i]);
    mem_free(recovery->groups);
    *recovery = (struct wal_recovery){0};
}

struct wal_group_recovery
wal_recovery_take(struct wal_recovery *recovery, uint32_t group)
{
    struct wal_group_recovery taken = {.group = group};
    for (size_t low = 0, high = recovery->group_count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (recovery->groups[middle].group == group) {
            taken = recovery->groups[middle];
            recovery->groups[middle].entries = NULL;
            recovery->groups[middle].entry_count = 0;
            break;
        }
        if (recovery->groups[middle].group < group)
            low = middle + 1;
        else
            high = middle;
    }
    return taken;
}

void
wal_handle_close(int *handle)
{
    if (*handle >= 0)
        (void)skein_close(*handle);
    *handle = -1;
}

int
wal_open(struct wal **out_wal, const struct wal_options *options, struct skein_scope *scope,
         struct wal_recovery *out_recovery, char out_why[512])
{
    return wal_open_unloaded(out_wal, options, 0, scope, out_recovery, out_why);
}

int
wal_open_unloaded(struct wal **out_wal, const struct wal_options *options,
                  uint64_t loaded_bytes_max, struct skein_scope *scope,
                  struct wal_recovery *out_recovery, char out_why[512])
{
    struct wal_scan scan;
    struct wal_found found;
    skein_assert(options->segment_bytes >= WAL_SEGMENT_BYTES_MIN);
    skein_assert(options->segment_bytes <= WAL_SEGMENT_BYTES_MAX);
    skein_assert(options->segment_bytes % WAL_BLOCK_BYTES == 0);
    struct wal *wal = wal_new(options);
    wal_scan_init(&scan, &options->identity);
    scan.frames.covered_bytes_max = COVERED_BYTES_MAX;
    scan.frames.loaded_bytes_max = loaded_bytes_max;
    int rc = directory_make(wal, out_why);
    if (rc == 0)
        rc = wal_recover(wal, &scan, &found, out_why);
    if (rc == -SKEIN_ECORRUPT && options->on_damage && wal_scan_damaged(&scan))
        rc = wal_salvage(wal, &scan, &found, out_why);
    if (rc == 0)
        rc = log_resume(wal, &scan, &found, out_why);
    if (rc == 0)
        rc = wal_reached_open(wal, out_why);
    if (rc == 0) {
        rc = fibers_start(wal, scope);
        if (rc < 0)
            disk_explain(rc, "cannot start the log's fibers for", wal->dir, out_why);
    }
    if (rc == 0)
        *out_recovery = wal_scan_take(&scan, &wal->groups);
    wal_scan_deinit(&scan);
    if (rc < 0) {
        wal_handle_close(&wal->active.handle);
        wal_handle_close(&wal->newest_handle);
        wal_handle_close(&wal->reached.handle);
        wal->writer.done = wal->keeper.done = true;
        wal_free(wal);
        return rc;
    }
    *out_wal = wal;
    return 0;
}

static int
fibers_start(struct wal *wal, struct skein_scope *scope)
{
    int rc = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, scope, "wal keeper", wal_keeper, wal,
                            SKEIN_STACK_SMALL);
    if (rc < 0)
        return rc;
    rc = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, scope, "wal writer", wal_writer, wal,
                        SKEIN_STACK_SMALL);
    wal->writer.done = rc < 0;
    skein_wake_all(&wal->keeper.wake);
    if (rc == 0 && wal->options.scrub_period_ns > 0) {
        wal->scrubber.done = false;
        int scrubs = skein_spawn(scope, "wal scrubber", wal_scrubber, wal, SKEIN_STACK_SMALL);
        if (scrubs < 0) {
            wal->scrubber.done = true;
            obs_log(OBS_WARN, "wal", "the log will not be checked for corruption in the background",
                    "cause=%s", skein_error_name(scrubs));
        }
    }
    /* If the fiber that records how far the log has reached cannot start, go on without it. That is
     * safe, because the record is allowed to lag behind the log. */
    if (rc == 0 && wal->reached.handle >= 0 &&
        skein_spawn(scope, "wal reached", wal_reached_main, wal, SKEIN_STACK_SMALL) < 0)
        wal_handle_close(&wal->reached.handle);
    while (rc < 0 && !wal->keeper.done)
        skein_yield();
    return rc;
}

static struct wal *
wal_new(const struct wal_options *options)
{
    struct wal *wal = mem_zalloc(sizeof(*wal));
    wal->magic = WAL_MAGIC;
    wal->options = *options;
    wal->dir = mem_strdup(options->dir);
    wal->options.dir = wal->dir;
    wal->active.handle = -1;
    wal->newest_handle = -1;
    wal->reached.handle = -1;
    skein_waitq_init(&wal->reached.grown);
    skein_waitq_init(&wal->reached.ended);
    wal->spare.handle = -1;
    wal_batch_init(&wal->batch, options->segment_bytes);
    wal_queue_init(&wal->queue, options->segment_bytes);
    skein_waitq_init(&wal->writer.wake);
    skein_waitq_init(&wal->scrubber.wake);
    wal->scrubber.done = true;
    skein_waitq_init(&wal->spare.prepared);
    skein_waitq_init(&wal->keeper.wake);
    wal_metrics_open(wal);
    return wal;
}

/* Creates the directory, and syncs its parent so that the name survives a crash. */
static int
directory_make(struct wal *wal, char out_why[512])
{
    if (strlen(wal->dir) > WAL_PATH_BYTES - 32)
        return disk_explain(-ENAMETOOLONG, "cannot use the log's directory", wal->dir, out_why);
    int rc = skein_file_mkdir(wal->dir, 0700);
    if (rc == -EEXIST)
        return 0;
    if (rc < 0)
        return disk_explain(rc, "cannot create the log's directory", wal->dir, out_why);
    char *parent = mem_strdup(wal->dir);
    char *slash = strrchr(parent, '/');
    if (slash)
        slash[slash == parent] = '\0'; /* the root keeps its slash */
    rc = skein_file_sync_directory(slash ? parent : ".");
    if (rc < 0)
        disk_explain(rc, "cannot sync the parent of the log's directory", wal->dir, out_why);
    mem_free(parent);
    return rc;
}

/* Syncs the last recovered segment and the directory, because a process that was killed may have
 * left bytes that can be read but are not durable. */
static int
tail_sync(struct wal *wal)
{
    char path[WAL_PATH_BYTES];
    if (wal->end.segment != 0) {
        wal_path(wal, wal->end.segment, "", path);
        int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0);
        if (handle < 0)
            return handle;
        int rc = skein_file_sync(handle, 0);
        (void)skein_close(handle);
        if (rc < 0)
            return rc;
    }
    return skein_file_sync_directory(wal->dir);
}

/* Deletes the unused segments after @keep, highest first, so that a crash leaves no gap. */
static int
files_drop(struct wal *wal, uint32_t keep, uint32_t last)
{
    char path[WAL_PATH_BYTES];
    for (uint32_t number = last; number > keep; number--) {
        wal_path(wal, number, "", path);
        int rc = skein_file_unlink(path, 0);
        if (rc == 0)
            rc = skein_file_sync_directory(wal->dir);
        if (rc < 0)
            return rc;
    }
    return 0;
}

/* Frees the space after @end in the old last segment. A failure only wastes that space. */
static void
tail_cut(struct wal *wal, struct wal_position end)
{
    char path[WAL_PATH_BYTES];
    if (end.segment == 0)
        return;
    wal_path(wal, end.segment, "", path);
    int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0);
    if (handle < 0)
        return;
    int rc = skein_file_truncate(handle, (uint64_t)end.block * WAL_BLOCK_BYTES);
    if (rc < 0)
        obs_log(OBS_WARN, "wal", "cannot truncate the log segment", "path=%s cause=%s", path,
                skein_error_name(rc));
    (void)skein_close(handle);
}

/* Takes over the list of segments that recovery has built. */
static void
segments_take(struct wal *wal, struct wal_scan *scan)
{
    wal->segments = scan->segments;
    scan->segments = (struct wal_segments){0};
    for (size_t i = 0; i < wal->segments.count; i++) {
        struct wal_segment *segment = &wal->segments.items[i];
        /* Earlier segments are used up to the end of their files. */
        segment->used_blocks = segment->number == scan->end.segment ? scan->end.block : UINT32_MAX;
    }
}

/* Takes over the recovered groups, and releases the pins that their log starts cover. */
static void
groups_take(struct wal *wal, struct wal_scan *scan)
{
    wal->groups = scan->groups;
    scan->groups = (struct wal_groups){0};
    wal->totals.known_count = wal_groups_known_count(&wal->groups);
    for (size_t i = 0; i < wal->groups.count; i++) {
        struct wal_group *group = wal->groups.items[i];
        struct wal_summary summary = wal_group_summary(group);
        /* At this point, only a repair can have queued a new log start (wal_salvage.c). The lost
         * frames may have overwritten entries up to that start, so those entries cannot be
         * trusted. */
        if (list_is_linked(&group->compact_link))
            group->doubtful_index = group->compact_index;
        group->is_hold_inherited = wal->options.inherits_holds && group->pin_count > 0 &&
                                   group->pins[0].index_max <= group->state.start_index;
        if (group->is_hold_inherited)
            group->held_index = group->doubtful_index ? group->doubtful_index : 1;
        wal_group_unpin_start(group, &wal->segments, group->state.start_index);
        wal_raise_bounds(wal, &summary);
    }
}

/* Continues the log in a new segment, whose first batch records the recovered end. */
static int
log_resume(struct wal *wal, struct wal_scan *scan, const struct wal_found *found, char out_why[512])
{
    struct wal_position end = scan->end;
    wal->end = end;
    wal->batch.number = scan->lowest != 0 ? scan->batch_next : 1;
    wal->spare.next_generation = scan->generation_max + 1;
    segments_take(wal, scan);
    groups_take(wal, scan);
    skein_assert(wal->active.handle == -1 && wal->spare.handle == -1 && wal->reached.handle == -1);
    int rc = wal_newest_open(wal);
    if (rc == 0)
        rc = tail_sync(wal);
    if (rc == 0)
        rc = files_drop(wal, end.segment + 1, found->last_number);
    if (rc == 0)
        rc = wal_segment_resume(wal, found);
    if (rc == 0)
        rc = wal_batch_begin(wal);
    if (rc == 0)
        rc = wal_starts_put(wal);
    if (rc == 0)
        rc = wal_batch_flush(wal);
    if (rc < 0)
        return disk_explain(rc, "cannot write the log in", wal->dir, out_why);
    skein_assert(wal->active.number == end.segment + 1 && wal->carried == wal->active.number);
    skein_assert(list_is_empty(&wal->queue.compacts));
    if (!found->keeps_tail)
        tail_cut(wal, end);
    uint64_t torn_bytes = scan->torn_blocks * WAL_BLOCK_BYTES + scan->frames.void_bytes;
    sometimes_if(scan->torn_blocks > 0, "wal.torn_tail_dropped");
    sometimes_if(scan->frames.void_bytes > 0, "wal.incomplete_frame_dropped");
    if (torn_bytes > 0)
        obs_log(OBS_WARN, "wal", "dropped a torn final write, which was never acknowledged",
                "segment=%u offset=%" PRIu64 " bytes=%" PRIu64, end.segment,
                (uint64_t)end.block * WAL_BLOCK_BYTES, torn_bytes);
    return 0;
}

void
wal_stats(const struct wal *wal, struct wal_stats *out_stats)
{
    *out_stats = wal->stats;
    out_stats->segment_count = wal->segments.count;
    out_stats->group_count = wal->totals.known_count;
    out_stats->queued_bytes = wal->queue.bytes;
    out_stats->latched = wal->latched;
}

void
wal_close(struct wal *wal)
{
    skein_assert(wal->magic == WAL_MAGIC);
    wal->closing = true;
    skein_wake_all(&wal->writer.wake);
    skein_wake_all(&wal->scrubber.wake);
}

void
wal_free(struct wal *wal)
{
    if (!wal)
        return;
    skein_assert(wal->writer.done);
    skein_assert(wal->keeper.done);
    skein_assert(wal->scrubber.done);
    skein_assert(wal->active.handle == -1 && wal->newest_handle == -1);
    skein_assert(wal->spare.handle == -1 && wal->reached.handle == -1);
    skein_assert(wal->queue.bytes == 0 && wal->queue.urgent_count == 0 &&
                 wal->queue.lazy_count == 0);
    for (size_t i = 0; i < wal->groups.count; i++)
        skein_assert(wal->groups.items[i]->queued_count == 0);
    wal_metrics_close(wal);
    wal_move_free(wal);
    wal_segments_deinit(&wal->segments);
    wal_groups_deinit(&wal->groups);
    wal_batch_deinit(&wal->batch);
    mem_free(wal->dir);
    mem_free(wal);
}
