/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which backups and history files ("pieces") are removed.
 *
 * Invariants:
 * - A time from `oldest_ms` on that could be restored before can still be restored. A timeline is
 *   cut at a backup that begins by then, and reaches as far as any before it. No range depends on a
 *   piece before its backup, so it does not matter which of those pieces a removal leaves behind.
 * - The newest `count_min` backups stay, and at least one.
 * - A timeline stays whole unless the current cluster descends from it. It may be all that is left
 *   of a lost cluster, whose nodes have founded an empty one.
 * - An ancestor is removed only after its own parent has been removed.
 * - A file whose name is not in Skein's format stays.
 */
#include <stdlib.h>

#include "base/mutation.h"
#include "base/units.h"
#include "cluster/shipping/inventory.h"

/*
 * A range that ends this long after the timeline's last piece is not trusted, because a clock must
 * have been set back.
 */
#define AHEAD_MS_MAX HOUR_MS

static bool
is_among_newest(const struct ship_inventory *inventory, const struct ship_range *range,
                uint32_t count)
{
    size_t newer_count = 0;
    for (size_t i = 0; i < inventory->count; i++)
        for (size_t k = 0; k < inventory->timelines[i].range_count; k++)
            newer_count += inventory->timelines[i].ranges[k].base.until_ms > range->base.until_ms;
    return newer_count < count || newer_count == 0;
}

static bool
is_outreached(const struct ship_timeline *timeline, const struct ship_range *range)
{
    for (const struct ship_range *other = timeline->ranges; other < range; other++)
        if (other->until_ms > range->until_ms && other->until_ms < timeline->end_ms + AHEAD_MS_MAX)
            return true;
    return false;
}

/*
 * Returns the piece number of the oldest backup to keep in @timeline: 0 to keep all pieces, and
 * UINT64_MAX to keep none.
 */
static uint64_t
first_kept(const struct ship_inventory *inventory, const struct ship_timeline *timeline,
           bool must_stay, struct ship_retention retention)
{
    uint64_t number = 0;
    for (size_t i = 0; i < timeline->range_count; i++) {
        const struct ship_range *range = &timeline->ranges[i];
        if (range->base.from_ms > retention.oldest_ms)
            return mutation_on(MUTATION_SHIP_EXPIRES_NEEDED) ? range->base.number : number;
        if (!is_outreached(timeline, range))
            number = range->base.number;
        if (is_among_newest(inventory, range, retention.count_min))
            return number;
    }
    return must_stay || timeline->until_ms >= retention.oldest_ms ? number : UINT64_MAX;
}

/* Like first_kept, but it also considers the other timelines, and piece numbers that were
 * reused. */
static uint64_t
choose_first_kept(const struct ship_inventory *inventory, const char *id, const char *current,
                  struct ship_retention retention)
{
    const struct ship_timeline *timeline = ship_inventory_find(inventory, id);
    skein_assert(timeline);
    if (!ship_inventory_descends(inventory, current, id))
        return 0;
    /*
     * Do not remove a whole timeline while its parent timeline exists. Only the child's cursor
     * names the parent, so if the child were removed and the parent's removal then failed, the
     * parent would never expire.
     */
    bool must_stay =
        strcmp(id, current) == 0 || ship_inventory_find(inventory, timeline->head.parent);
    uint64_t first = first_kept(inventory, timeline, must_stay, retention);
    /*
     * If the numbering has restarted, remove nothing until all the reused numbers can expire
     * together. The old and new numberings can be told apart only while the first piece of each
     * exists.
     */
    return first > timeline->reused_number ? first : 0;
}

void
ship_expire(struct ship_inventory *inventory, const char *current, struct ship_retention retention,
            struct place_files *out_paths)
{
    for (size_t i = 0; i < inventory->count; i++) {
        struct ship_timeline *timeline = &inventory->timelines[i];
        uint64_t first = choose_first_kept(inventory, timeline->id, current, retention);
        size_t kept_count = 0;
        for (size_t k = 0; k < timeline->piece_count; k++) {
            const struct ship_piece piece = timeline->pieces[k];
            if (piece.number > first || (piece.number == first && piece.kind != SHIP_LOG))
                timeline->pieces[kept_count++] = piece;
            else
                place_files_add(out_paths, ship_piece_path(timeline->id, &piece).text, piece.bytes);
        }
        timeline->piece_count = kept_count;
        if (first == UINT64_MAX && timeline->head.last.number > 0) {
            place_files_add(out_paths, ship_path(timeline->id, "cursor").text, -1);
            ship_head_deinit(&timeline->head);
        }
    }
    for (size_t i = 0; i < inventory->count; i++)
        ship_timeline_judge(&inventory->timelines[i]);
}

bool
ship_has_lost(const struct ship_timeline *timeline, uint64_t oldest_ms)
{
    if (timeline->hole_count == 0)
        return false;
    uint64_t number = timeline->holes[timeline->hole_count - 1].last_number;
    for (size_t i = 0; i < timeline->range_count; i++) {
        const struct ship_piece *base = &timeline->ranges[i].base;
        if (base->number >= number && base->from_ms <= oldest_ms)
            return false;
    }
    return true;
}

static int
compare_names(const void *left, const void *right)
{
    const struct place_file *a = left, *b = right;
    return strcmp(a->name, b->name);
}

void
ship_select_backups(const struct place_files *files, struct place_files *out_backups)
{
    uint64_t time_ms;
    *out_backups = (struct place_files){0};
    for (size_t i = 0; i < files->count; i++)
        if (ship_backup_parse(files->list[i].name, &time_ms))
            place_files_add(out_backups, files->list[i].name, files->list[i].bytes);
    if (out_backups->count > 0)
        qsort(out_backups->list, out_backups->count, sizeof *out_backups->list, compare_names);
}

/*
 * Detects a cluster that has lost its data and started again empty. A backup's name does not
 * identify its cluster, so a large drop in size is the only sign of that.
 */
bool
ship_has_shrunk(const struct place_file *earlier, const struct place_file *later)
{
    return later->bytes >= 0 && later->bytes <= earlier->bytes / 2;
}

void
ship_expire_backups(const struct place_files *files, const char *stored,
                    struct ship_retention retention, struct place_files *out_paths,
                    struct place_files *out_spared)
{
    struct place_files backups;
    uint64_t time_ms;
    ship_select_backups(files, &backups);
    /*
     * Backups whose names sort after @stored were made with a wrong clock, and do not count among
     * the newest.
     */
    const struct place_file *newest = place_files_find(&backups, stored);
    skein_assert(newest);
    for (const struct place_file *backup = backups.list; backup < newest; backup++) {
        if ((size_t)(newest - backup) < retention.count_min ||
            !ship_backup_parse(backup->name, &time_ms) || time_ms >= retention.oldest_ms)
            continue;
        bool is_spared = ship_has_shrunk(backup, backup + 1) && ship_has_shrunk(backup, newest);
        place_files_add(is_spared ? out_spared : out_paths, backup->name, backup->bytes);
    }
    place_files_deinit(&backups);
}
