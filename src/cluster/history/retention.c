/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A base (a stored checkpoint) and the entries up to the next base form a generation, and are
 * deleted together. Each chain (one partition's history) keeps its newest base from before the
 * retention window, so that the whole window can be restored. A new base is stored every half
 * window, so nothing is kept for much longer than one and a half windows. A base is not replaced if
 * the entries after it have changed no data, as when a worker polls an empty queue, because it then
 * holds nothing that must expire.
 *
 * A hold suspends the window and the budget, but not the disk's limit. At that limit, files are
 * deleted in the same order as without a hold, so new writes are always recorded.
 */
#include "cluster/history/retention.h"

#include <stdlib.h>

#include "base/amount.h"
#include "cluster/history/fetch.h"

#define FUTURE_MS 60000u
/*
 * A base whose data is unchanged is still replaced after this many windows, which bounds the number
 * of log files after it.
 */
#define UNCHANGED_WINDOWS_MAX 24u

/* When space is short, files are deleted in this order. */
enum tier {
    TIER_LENT,
    TIER_REPLACED,       /* replaced by a later generation, or entries without a base */
    TIER_NEWEST,         /* the last generation of a chain that the node has */
    TIER_UNSHIPPED_BASE, /* the first base of a split's child, not yet shipped */
    TIER_UNSHIPPED_LOG
};

struct victim {
    struct history_file *file;
    enum tier tier;
    uint64_t rank; /* within the tier */
};

static bool
is_log(const struct history_file *file)
{
    return file->name.kind == HISTORY_FILE_LOG;
}

static bool
is_kept_base(const struct history_file *file)
{
    return !is_log(file) && file->name.kind != HISTORY_FILE_LENT_BASE && !file->is_doomed;
}

static bool
is_older(const struct retention *retention, uint64_t time_ms, uint64_t age_ms)
{
    return time_ms + age_ms <= retention->now_ms;
}

/*
 * The part of the size limit that the newest bases (stored checkpoints) may use. The rest is for
 * log entries.
 */
static uint64_t
share_of_bases(const struct retention *retention)
{
    return retention->limit_bytes / 5 * 2;
}

/* Whether a shipper is active, and may not have stored all of @file yet. */
static bool
is_unshipped(const struct retention *retention, const struct history_file *file)
{
    uint64_t time_ms = is_log(file) ? file->modified_ms : file->name.kept_ms;
    return retention->shipped_ms > 0 &&
           !is_older(retention, retention->shipped_ms, retention->window_ms) &&
           time_ms + HISTORY_SKEW_MS >= retention->shipped_ms;
}

struct history_shelf
retention_current(const struct history_files *files, uint32_t partition)
{
    struct history_shelf current = {0}, shelf = {0};
    size_t low = 0, high = files->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (files->list[middle].name.chain.partition < partition)
            low = middle + 1;
        else
            high = middle;
    }
    shelf.end = low > 0 ? files->list + low : NULL;
    while (history_shelf_next(files, &shelf) && shelf.first->name.chain.partition == partition)
        if (shelf.modified_ms >= current.modified_ms)
            current = shelf;
    return current;
}

static bool
is_live(const struct retention *retention, const struct history_files *files,
        const struct history_shelf *shelf)
{
    uint32_t partition = shelf->first->name.chain.partition;
    return retention->is_hosted(retention, partition) &&
           retention_current(files, partition).first == shelf->first;
}

/* Whether a replay from @base needs nothing of @file. */
static bool
precedes(const struct history_shelf *shelf, const struct history_file *file,
         const struct history_file *base)
{
    return is_log(file) ? !history_log_follows(shelf, file, base->name.index) : file < base;
}

/* The bytes of the entries after @base, and when the first of their files was last written. */
static uint64_t
bytes_after(const struct history_shelf *shelf, const struct history_file *base,
            uint64_t *out_modified_ms)
{
    uint64_t bytes = 0;
    for (const struct history_file *file = shelf->first; file < shelf->end; file++) {
        if (!is_log(file) || precedes(shelf, file, base))
            continue;
        if (bytes == 0)
            *out_modified_ms = file->modified_ms;
        bytes += file->bytes;
    }
    return bytes;
}

/* ---- age ---- */

static void
expire(const struct retention *retention, const struct history_shelf *shelf)
{
    struct history_file *start = NULL, *newest = NULL;
    uint32_t partition = shelf->first->name.chain.partition;
    uint64_t unchanged_ms =
        partition < retention->unchanged_count ? retention->unchanged_ms[partition] : 0;
    uint64_t written_ms = 0;
    for (struct history_file *file = shelf->first; file < shelf->end; file++) {
        if (!is_kept_base(file))
            continue;
        newest = file;
        if (!start || is_older(retention, file->name.kept_ms, retention->window_ms))
            start = file;
    }
    /*
     * Delete the chain's only base once it is old and storing a newer base has failed, but not if
     * storing is merely slow. After a hold, wait one window first. Few bases are stored during a
     * hold, so this base may be the only one that can restore the last window.
     */
    if (start && start == newest && retention->has_failed_bases &&
        bytes_after(shelf, start, &written_ms) > 0 &&
        is_older(retention, written_ms, 2 * retention->window_ms) &&
        is_older(retention, unchanged_ms, 2 * retention->window_ms) &&
        is_older(retention, retention->last_held_ms, retention->window_ms))
        start = NULL;
    for (struct history_file *file = shelf->first; file < shelf->end; file++) {
        if (is_kept_base(file))
            file->is_doomed = !start || file < start;
        else if (is_log(file) && (!start || precedes(shelf, file, start)))
            file->is_doomed =
                is_older(retention, file->modified_ms, retention->window_ms) &&
                !(retention->keeps_lent && file->modified_ms >= retention->lent_since_ms);
    }
}

/* ---- size ---- */

/* Ranks @file for deletion. The files that were replaced longest ago are deleted first. The newest
 * generations are deleted last, beginning with the largest. */
static struct victim
victim_of(const struct retention *retention, const struct history_shelf *shelf,
          struct history_file *file, bool lives)
{
    bool has_base = false;
    if (file->name.kind == HISTORY_FILE_LENT_BASE)
        return (struct victim){file, TIER_LENT};
    if (file->name.kind == HISTORY_FILE_FIRST_BASE && is_unshipped(retention, file))
        return (struct victim){file, TIER_UNSHIPPED_BASE, file->name.kept_ms};
    for (const struct history_file *base = shelf->first; base < shelf->end; base++) {
        if (is_kept_base(base) && precedes(shelf, file, base))
            return (struct victim){file, TIER_REPLACED,
                                   has_base || !is_log(file) ? base->name.kept_ms
                                                             : file->modified_ms};
        has_base |= is_kept_base(base);
    }
    if (!has_base || !lives)
        return (struct victim){file, TIER_REPLACED,
                               has_base ? shelf->modified_ms : file->modified_ms};
    return (struct victim){file, TIER_NEWEST, UINT64_MAX - shelf->bytes};
}

/* Within a generation the base is deleted first. A base is useless without the entries after it,
 * but entries without a base can still be listed and shipped. */
static int
compare_victims(const void *left, const void *right)
{
    const struct victim *a = left, *b = right;
    if (a->tier != b->tier)
        return a->tier < b->tier ? -1 : 1;
    if (a->rank != b->rank)
        return a->rank < b->rank ? -1 : 1;
    if (is_log(a->file) != is_log(b->file))
        return is_log(a->file) ? 1 : -1;
    return (a->file > b->file) - (a->file < b->file);
}

static int
compare_newest_first(const void *left, const void *right)
{
    const struct history_file *a = ((const struct victim *)left)->file;
    const struct history_file *b = ((const struct victim *)right)->file;
    if (a->modified_ms != b->modified_ms)
        return a->modified_ms > b->modified_ms ? -1 : 1;
    return (a < b) - (a > b);
}

/*
 * Moves unshipped entries to the tier that is deleted last, because deleting them leaves a gap,
 * whereas a base can be stored again. Only the entries' share of the limit is protected, so that a
 * stalled shipper does not push out the bases that an undo needs.
 */
static void
protect_unshipped(const struct retention *retention, struct victim *victims, size_t count)
{
    uint64_t left_bytes = retention->limit_bytes - share_of_bases(retention);
    qsort(victims, count, sizeof *victims, compare_newest_first);
    for (struct victim *victim = victims; victim < victims + count; victim++) {
        if (!is_log(victim->file))
            continue;
        if (!is_unshipped(retention, victim->file) || victim->file->bytes > left_bytes)
            return;
        left_bytes -= victim->file->bytes;
        *victim = (struct victim){victim->file, TIER_UNSHIPPED_LOG, victim->file->modified_ms};
    }
}

struct retention_outcome
retention_doom(const struct retention *retention, struct history_files *files)
{
    struct victim *victims = mem_alloc((files->count + 1) * sizeof *victims);
    struct history_shelf shelf = {0};
    uint64_t bytes = 0, lent_bytes = 0, crowded_out_bytes = 0;
    size_t count = 0;
    bool is_held = retention->is_held;
    while (history_shelf_next(files, &shelf)) {
        bool lives = is_live(retention, files, &shelf);
        bool is_over = retention->window_ms == 0 ||
                       (!lives && !retention->is_in_grace &&
                        is_older(retention, shelf.modified_ms, retention->window_ms));
        if (!is_held && !retention->is_in_grace)
            expire(retention, &shelf);
        for (struct history_file *file = shelf.first; file < shelf.end; file++) {
            bool is_lent = file->name.kind == HISTORY_FILE_LENT_BASE;
            file->is_doomed |= (is_over && !is_held) || (is_lent && !retention->keeps_lent);
            if (file->is_doomed)
                continue;
            bytes += file->bytes;
            lent_bytes += is_lent ? file->bytes : 0;
            victims[count++] = victim_of(retention, &shelf, file, lives);
        }
    }
    protect_unshipped(retention, victims, count);
    qsort(victims, count, sizeof *victims, compare_victims);
    for (size_t i = 0; i < count; i++) {
        struct history_file *file = victims[i].file;
        bool is_lent = file->name.kind == HISTORY_FILE_LENT_BASE;
        file->is_doomed = bytes > retention->room_bytes ||
                          (!is_held && !is_lent && bytes - lent_bytes > retention->limit_bytes);
        if (!file->is_doomed)
            continue;
        bytes -= file->bytes;
        if (is_lent)
            lent_bytes -= file->bytes;
        else
            crowded_out_bytes += file->bytes;
    }
    mem_free(victims);
    return (struct retention_outcome){bytes, crowded_out_bytes};
}

/* ---- bases ---- */

static const struct history_file *
newest_kept_base(const struct history_shelf *shelf)
{
    const struct history_file *newest = NULL;
    for (const struct history_file *file = shelf->oldest_base; file && file < shelf->end; file++)
        if (is_kept_base(file))
            newest = file;
    return newest;
}

/* The space available for a new base of @partition. The budget must hold two bases of each chain,
 * and some entries. */
static uint64_t
room_for_base(const struct retention *retention, const struct history_files *files,
              uint32_t partition)
{
    struct history_shelf shelf = {0};
    uint64_t bytes = share_of_bases(retention);
    /*
     * If new bases for all partitions would fit together, do not subtract the existing bases. After
     * a split, the parent's base still holds its children's keys, and its size must not prevent the
     * children's bases from being stored.
     */
    if (retention->state_bytes > 0 && retention->state_bytes <= bytes)
        return bytes;
    while (history_shelf_next(files, &shelf)) {
        const struct history_file *base = newest_kept_base(&shelf);
        uint32_t other = shelf.first->name.chain.partition;
        if (base && other != partition && retention->is_hosted(retention, other))
            bytes = amount_less(bytes, base->bytes);
    }
    return bytes;
}

/* Whether a shipper has yet to fetch the beginning of the chain, as after a split. */
static bool
is_new_to_shipper(const struct retention *retention, const struct history_shelf *shelf)
{
    const struct history_file *first = shelf->first;
    return first && is_log(first) && first->name.index == first->name.run + 1 &&
           is_unshipped(retention, first) && first->name.time_ms >= retention->shipped_ms;
}

/*
 * Whether so many @bytes of entries follow @base that a new base is needed. The new base lets old
 * files be deleted while an undo stays possible.
 */
static bool
is_generation_long(const struct retention *retention, const struct history_files *files,
                   const struct history_shelf *shelf, const struct history_file *base,
                   uint64_t bytes)
{
    uint64_t all_bytes = 0, limit_bytes = retention->limit_bytes;
    for (size_t i = 0; i < files->count; i++)
        all_bytes += files->list[i].bytes;
    /*
     * During a hold, store a new base only when the disk is nearly full, because it takes space
     * from the held history.
     */
    if (retention->is_held)
        return all_bytes + retention->state_bytes > retention->room_bytes / 4 * 3 &&
               bytes >= base->bytes / 2 &&
               (double)bytes / (double)shelf->bytes >= (double)limit_bytes / 8 / (double)all_bytes;
    /*
     * Store a new base only if the whole history uses over a quarter of the limit, and this chain's
     * entries since its last base are a large part of that.
     */
    return all_bytes > limit_bytes / 4 &&
           (bytes >= limit_bytes / 8 ||
            (bytes >= base->bytes && bytes >= shelf->bytes / 3 && all_bytes > limit_bytes / 2));
}

bool
retention_wants_base(const struct retention *retention, const struct history_files *files,
                     uint32_t partition, struct history_base_order *out_order)
{
    const struct history_shelf shelf = retention_current(files, partition);
    const struct history_file *base = newest_kept_base(&shelf);
    *out_order = (struct history_base_order){.index_min = shelf.run_index};
    if (base) {
        uint64_t written_ms, bytes = bytes_after(&shelf, base, &written_ms);
        bool is_long = bytes > 0 && is_generation_long(retention, files, &shelf, base, bytes);
        out_order->has_base = true;
        out_order->newest_index = base->name.index;
        /* Also renew a base that was stored while the clock was far ahead, because it would not age
         * until that time. */
        out_order->wants_fresh =
            is_older(retention, base->name.kept_ms, retention->window_ms / 2) ||
            base->name.kept_ms > retention->now_ms + FUTURE_MS;
        /* Do not renew during a hold or the grace period, because a new base could push the oldest
         * out of the budget or off the disk. */
        out_order->wants_fresh &= !retention->is_in_grace && !retention->is_held;
        out_order->only_if_changed =
            !is_long && bytes < base->bytes && base->name.kept_ms <= retention->now_ms &&
            !is_older(retention, base->name.kept_ms, UNCHANGED_WINDOWS_MAX * retention->window_ms);
        if (bytes == 0 || !(is_long || out_order->wants_fresh))
            return false;
    }
    /* Allow this base even if the bases of all chains do not fit, because it prevents a gap in the
     * shipped history. */
    if (!base && is_new_to_shipper(retention, &shelf))
        out_order->bytes_max = share_of_bases(retention);
    else
        out_order->bytes_max = room_for_base(retention, files, partition);
    return true;
}
