/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which backups and pieces are removed.
 *
 * Invariants:
 * - A time from `oldest_ms` on that could be restored before can still be restored.
 * - The newest `count_min` backups stay, and at least one.
 * - A file whose name is not ours stays.
 */
#include <stdlib.h>

#include "base/mutation.h"
#include "cluster/shipping/inventory.h"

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

/* The number of the oldest backup that stays: 0 if all stays, and UINT64_MAX if nothing does. */
static uint64_t
first_kept(const struct ship_inventory *inventory, const struct ship_timeline *timeline,
           bool is_current, struct ship_retention retention)
{
    uint64_t number = 0;
    for (size_t i = 0; i < timeline->range_count; i++) {
        const struct ship_range *range = &timeline->ranges[i];
        if (range->base.from_ms > retention.oldest_ms)
            return mutation_on(MUTATION_SHIP_EXPIRES_NEEDED) ? range->base.number : number;
        number = range->base.number;
        if (is_among_newest(inventory, range, retention.count_min))
            return number;
    }
    return is_current || timeline->until_ms >= retention.oldest_ms ? number : UINT64_MAX;
}

void
ship_expire(struct ship_inventory *inventory, const char *current, struct ship_retention retention,
            struct place_files *out_paths)
{
    for (size_t i = 0; i < inventory->count; i++) {
        struct ship_timeline *timeline = &inventory->timelines[i];
        uint64_t first =
            first_kept(inventory, timeline, strcmp(timeline->id, current) == 0, retention);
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

void
ship_expire_backups(const struct place_files *files, const char *stored,
                    struct ship_retention retention, struct place_files *out_paths)
{
    struct place_files backups;
    uint64_t time_ms;
    ship_select_backups(files, &backups);
    for (size_t i = 0; i + retention.count_min < backups.count; i++) {
        const struct place_file *backup = &backups.list[i];
        if (ship_backup_parse(backup->name, &time_ms) && time_ms < retention.oldest_ms &&
            strcmp(backup->name, stored) != 0)
            place_files_add(out_paths, backup->name, backup->bytes);
    }
    place_files_deinit(&backups);
}
