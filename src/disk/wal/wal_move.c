/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the live entries of quiet groups out of the oldest segment, so that one idle group cannot
 * keep the entire log on disk (docs/design/partitions.md).
 *
 *   wal_move_due -> WAL_MOVE_READING (keeper) -> WAL_MOVE_WRITING (writer) -> pins released
 *
 * Invariants:
 * - At most one move runs, and the writer has finished with its segment.
 * - A move changes no group's state. It copies only entries that are still live when they are
 *   written, so it cannot revive an entry that was overwritten during the read.
 * - A group's pin on the old segment is released only after its copies are durable.
 *
 * A crash before the copies are durable leaves the originals. A crash after that, but before the
 * segment is removed, leaves both, and recovery ignores the duplicates.
 */
#include <errno.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "disk/wal/wal_int.h"
#include "obs/log.h"
#include "skein/error.h"
#include "skein/file.h"

/* A log with fewer segments is too short to be worth a move. */
#define MOVE_SEGMENTS_MIN 4u
/* Groups that still write will reach a checkpoint, which frees the oldest segment without reading
 * it. The log waits for that until it has so many segments. */
#define MOVE_SEGMENTS_BUSY_MIN 6u
/* The oldest segment is emptied when at most this part of it, or of the whole log, is live. */
#define MOVE_SHARE 8u
/* Each new segment allows this many moves. One would only keep the log's length constant, and the
 * second lets a log that has grown shrink again. */
#define MOVES_PER_SEGMENT 2u
/* The writer serves the queue again after moving about this many bytes. */
#define MOVE_ROUND_BYTES (256u << 10)
/* Adds the budget for new segments. Unused budget accumulates up to the number of segments. */
static void
moves_earn(struct wal *wal)
{
    if (wal->carried == wal->mover.budget_segment)
        return;
    uint64_t left = wal->mover.budget +
                    MOVES_PER_SEGMENT * (uint64_t)(wal->carried - wal->mover.budget_segment);
    wal->mover.budget = left < wal->segments.count ? (uint32_t)left : (uint32_t)wal->segments.count;
    wal->mover.budget_segment = wal->carried;
}

bool
wal_move_due(struct wal *wal)
{
    moves_earn(wal);
    if (wal->mover.move || wal->mover.budget == 0 || wal->mover.refused_segment == wal->carried ||
        wal->segments.count < MOVE_SEGMENTS_MIN)
        return false;
    /* A single group frees its segments by its own checkpoints. Its entries also must stay in
     * order, because log repair relies on that (wal_salvage.h). */
    if (wal->groups.count < 2)
        return false;
    const struct wal_segment *oldest = &wal->segments.items[0];
    if (oldest->pin_count == 0 || !wal_write_has_left(wal, oldest->number))
        return false;
    uint64_t bytes = 0, all_bytes = 0;
    bool is_held = false; /* a move skips entries before the log start, which a hold needs */
    bool are_busy = wal->segments.count < MOVE_SEGMENTS_BUSY_MIN;
    for (size_t i = 0; i < wal->groups.count; i++) {
        const struct wal_group *group = wal->groups.items[i];
        for (size_t p = 0; p < group->pin_count; p++)
            all_bytes += group->pins[p].bytes;
        if (group->pin_count == 0 || group->pins[0].segment != oldest->number)
            continue;
        bytes += group->pins[0].bytes;
        is_held |= group->held_index > 0 && group->held_index + 1 < group->state.start_index;
        are_busy &= group->pins[group->pin_count - 1].segment + 1 >= wal->carried;
    }
    /* If most of the log is obsolete, move even a full segment. Otherwise a group that wrote much
     * and then went idle would pin everything that the others write later. */
    bool is_sparse = all_bytes <= wal->segments.count * wal->options.segment_bytes / MOVE_SHARE;
    bool is_little =
        !is_held && !are_busy && (is_sparse || bytes <= wal->options.segment_bytes / MOVE_SHARE);
    if (is_little)
        wal->mover.budget--;
    else
        wal->mover.refused_segment = wal->carried;
    return is_little;
}

/* Loads only live entries, whose size wal_move_due has bounded. */
static bool
is_wanted(void *owner, uint32_t id, uint64_t index)
{
    const struct wal *wal = owner;
    const struct wal_group *group = wal_groups_find(&wal->groups, id);
    return group && group->pin_count > 0 && group->pins[0].segment == wal->mover.move->segment &&
           index > group->state.start_index && index <= group->pins[0].index_max;
}

int
wal_move_read(struct wal *wal)
{
    skein_assert(!wal->mover.move && wal_write_has_left(wal, wal->segments.items[0].number));
    struct wal_move *move = mem_zalloc(sizeof(*move));
    wal->mover.move = move;
    move->segment = wal->segments.items[0].number;
    wal_scan_init(&move->scan, &wal->options.identity);
    move->scan.frames.keep = is_wanted;
    move->scan.frames.keep_owner = wal;
    uint8_t *chunk = mem_alloc_aligned(WAL_BLOCK_BYTES, WAL_READ_BYTES);
    int rc = wal_segment_feed(wal, &move->scan, move->segment, chunk);
    for (uint32_t number = move->segment + 1;
         rc == 0 && wal_frame_unfinished(&move->scan, move->segment); number++)
        rc = number <= wal->active.number ? wal_segment_feed(wal, &move->scan, number, chunk)
                                          : -SKEIN_ECORRUPT;
    mem_free(chunk);
    buggify_pause("wal.move_before_write");
    if (rc == 0 && buggify("wal.move_read_error"))
        rc = -EIO;
    if (rc == 0) {
        /* Only the keeper removes segments, so the file was not recycled during the read. */
        skein_assert(move->segment == wal->segments.items[0].number);
        move->state = WAL_MOVE_WRITING;
        skein_wake_one(&wal->writer.wake);
        return 0;
    }
    sometimes("wal.move_read_failed");
    if (rc != -SKEIN_ECLOSED)
        obs_log(OBS_WARN, "wal",
                "cannot read the entries that must be moved out of the oldest segment",
                "segment=%u block=%u cause=%s", move->scan.at.segment, move->scan.at.block,
                skein_error_name(rc));
    wal->mover.refused_segment = wal->carried;
    wal_move_free(wal);
    return rc;
}

/* The entries of @found that have been neither compacted nor overwritten since they were read. */
static struct raft_entry *
live_of(const struct wal_group *group, const struct wal_group *found, size_t *out_count)
{
    size_t from = 0, to = found->entry_count;
    while (from < to && found->entries[from].index <= group->state.start_index)
        from++;
    while (to > from && found->entries[to - 1].index > group->pins[0].index_max)
        to--;
    sometimes_if(to - from < found->entry_count, "wal.move_overtaken");
    *out_count = to - from;
    return found->entries + from;
}

/* The length of the first run of consecutive indexes. A frame cannot have a gap, and earlier moves
 * may have left gaps in this segment. */
static size_t
run_of(const struct raft_entry *entries, size_t count)
{
    size_t run = 1;
    while (run < count && entries[run].index == entries[run - 1].index + 1)
        run++;
    return run;
}

bool
wal_move_is_writing(const struct wal_mover *mover)
{
    return mover->move && mover->move->state == WAL_MOVE_WRITING;
}

int
wal_move_put(struct wal *wal)
{
    struct wal_move *move = wal->mover.move;
    uint64_t budget = MOVE_ROUND_BYTES;
    int rc = 0;
    skein_assert(wal_move_is_writing(&wal->mover) && move->segment < wal->active.number);
    /* The pins must reflect every encoded frame, or live_of could miss an overwrite. */
    skein_assert(wal->batch.effect_count == 0);
    while (rc == 0 && budget > 0 && move->next < move->scan.groups.count) {
        const struct wal_group *found = move->scan.groups.items[move->next++];
        struct wal_group *group = wal_groups_find(&wal->groups, found->id);
        if (!group || group->forgetting || group->pin_count == 0 ||
            group->pins[0].segment != move->segment)
            continue;
        size_t count;
        struct raft_entry *entries = live_of(group, found, &count);
        while (rc == 0 && count > 0) {
            size_t run = run_of(entries, count);
            uint64_t bytes = 0;
            sometimes("wal.entries_moved");
            rc = wal_moved_put(wal, group, entries, run, &bytes);
            budget -= bytes < budget ? bytes : budget;
            wal->stats.moved_bytes += bytes;
            entries += run;
            count -= run;
        }
        if (rc == 0)
            wal_unpin_put(wal, group, move->segment);
    }
    if (rc == 0 && move->next == move->scan.groups.count)
        wal_move_free(wal);
    return rc;
}

void
wal_move_free(struct wal *wal)
{
    if (!wal->mover.move)
        return;
    wal_scan_deinit(&wal->mover.move->scan);
    mem_free(wal->mover.move);
    wal->mover.move = NULL;
}
