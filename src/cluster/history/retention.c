/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A base and the entries up to the next base are a generation, and go together. To reach back for a
 * whole window, a chain keeps its newest base from before the window. A new base follows after half
 * a window, so nothing is kept for much longer than one and a half. If those entries have changed
 * no data, as with a worker that polls an empty queue, the base has nothing that must expire, and
 * stays.
 */
#include "cluster/history/retention.h"

#include <stdlib.h>

#define FUTURE_MS 60000u
/* This bounds the number of files after a base whose data is unchanged. */
#define UNCHANGED_WINDOWS_MAX 24u

/* The place of a file in the order in which files give way. */
struct victim {
    struct history_file *file;
    uint64_t rank;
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
    /* No newer base can be had; one that merely takes long is awaited. None comes during a
     * hold, so after a long one this base is all that leads to the last window. */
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

/* What has been replaced for longest goes first. The newest generations go last, beginning with
 * the largest. A hold protects the time before it, so what came later goes first, and backwards. */
static uint64_t
rank_of(const struct retention *retention, const struct history_shelf *shelf,
        const struct history_file *file, bool lives)
{
    const uint64_t tier = UINT64_C(1) << 60;
    uint64_t begun_ms = is_log(file) ? file->name.time_ms : file->name.kept_ms;
    bool has_base = false;
    if (file->name.kind == HISTORY_FILE_LENT_BASE)
        return 0;
    if (retention->held_since_ms && begun_ms > retention->held_since_ms)
        return tier - begun_ms % tier;
    for (const struct history_file *base = shelf->first; base < shelf->end; base++) {
        if (is_kept_base(base) && precedes(shelf, file, base))
            return tier + (has_base || !is_log(file) ? base->name.kept_ms : file->modified_ms);
        has_base |= is_kept_base(base);
    }
    if (!has_base || !lives)
        return tier + (has_base ? shelf->modified_ms : file->modified_ms);
    return 3 * tier - shelf->bytes;
}

/* A base is of no use without the entries after it, but those can still be listed and shipped. */
static int
compare_victims(const void *left, const void *right)
{
    const struct victim *a = left, *b = right;
    if (a->rank != b->rank)
        return a->rank < b->rank ? -1 : 1;
    if (is_log(a->file) != is_log(b->file))
        return is_log(a->file) ? 1 : -1;
    return (a->file > b->file) - (a->file < b->file);
}

uint64_t
retention_doom(const struct retention *retention, struct history_files *files)
{
    struct victim *victims = mem_alloc((files->count + 1) * sizeof *victims);
    struct history_shelf shelf = {0};
    uint64_t bytes = 0, lent_bytes = 0;
    size_t count = 0;
    bool is_held = retention->held_since_ms != 0;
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
            victims[count++] = (struct victim){file, rank_of(retention, &shelf, file, lives)};
        }
    }
    qsort(victims, count, sizeof *victims, compare_victims);
    for (size_t i = 0; i < count; i++) {
        struct history_file *file = victims[i].file;
        bool is_lent = file->name.kind == HISTORY_FILE_LENT_BASE;
        file->is_doomed = bytes > retention->room_bytes ||
                          (!is_held && !is_lent && bytes - lent_bytes > retention->limit_bytes);
        bytes -= file->is_doomed ? file->bytes : 0;
        lent_bytes -= file->is_doomed && is_lent ? file->bytes : 0;
    }
    mem_free(victims);
    return bytes;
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

/* The budget must hold two bases of each chain, and some entries. */
static uint64_t
room_for_base(const struct retention *retention, const struct history_files *files,
              uint32_t partition)
{
    struct history_shelf shelf = {0};
    uint64_t bytes = retention->limit_bytes / 5 * 2;
    while (history_shelf_next(files, &shelf)) {
        const struct history_file *base = newest_kept_base(&shelf);
        uint32_t other = shelf.first->name.chain.partition;
        if (base && other != partition && retention->is_hosted(retention, other))
            bytes -= base->bytes < bytes ? base->bytes : bytes;
    }
    return bytes;
}

bool
retention_wants_base(const struct retention *retention, const struct history_files *files,
                     uint32_t partition, struct history_base_order *out_order)
{
    const struct history_shelf shelf = retention_current(files, partition);
    const struct history_file *base = newest_kept_base(&shelf);
    *out_order = (struct history_base_order){.index_min = shelf.run_index};
    if (base) {
        uint64_t written_ms, bytes = bytes_after(&shelf, base, &written_ms), all_bytes = 0;
        for (size_t i = 0; i < files->count && bytes > 0; i++)
            all_bytes += files->list[i].bytes;
        /* Each chain renews its base once the busy ones together have filled their share. */
        bool is_long = all_bytes > retention->limit_bytes / 4 &&
                       (bytes >= retention->limit_bytes / 8 ||
                        (bytes >= base->bytes && bytes >= shelf.bytes / 3 &&
                         all_bytes > retention->limit_bytes / 2));
        out_order->has_base = true;
        out_order->newest_index = base->name.index;
        /* One that was stored while the clock was far ahead would not age until that time. */
        out_order->wants_fresh =
            is_older(retention, base->name.kept_ms, retention->window_ms / 2) ||
            base->name.kept_ms > retention->now_ms + FUTURE_MS;
        /* It could push the oldest out of the budget. */
        out_order->wants_fresh &= !retention->is_in_grace;
        out_order->only_if_changed =
            !is_long && bytes < base->bytes && base->name.kept_ms <= retention->now_ms &&
            !is_older(retention, base->name.kept_ms, UNCHANGED_WINDOWS_MAX * retention->window_ms);
        if (bytes == 0 || retention->held_since_ms || !(is_long || out_order->wants_fresh))
            return false;
    }
    out_order->bytes_max = room_for_base(retention, files, partition);
    return true;
}
