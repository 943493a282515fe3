/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/shipping/inventory.h"

#include <errno.h>
#include <stdlib.h>

#include "base/amount.h"
#include "base/units.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define FOREIGN_COUNT_MAX 20u
/*
 * Before a listing that seems to lack files is repeated, the reader pauses for a call's timeout
 * divided by this number, but for at most a second.
 */
#define PAUSES_PER_PATIENCE 16u

/* ---- judging ---- */

/*
 * A shipper that sees an old cursor or an outdated listing reuses numbers, so the order of the
 * pieces' numbers can differ from the order of their times. Two things still hold:
 *
 * - A log has a higher number than the piece that it continues, and begins no later than that
 *   piece ends.
 * - No number is skipped, except by a numbering that has begun again.
 *
 * So a backup is continued by the logs with higher numbers, as far as their times join and no
 * number is missing. A range thus never depends on a piece before its backup.
 */

struct walk {
    struct ship_timeline *timeline;
    /* The number of ranges whose end is known. Later pieces may still extend the other ranges. */
    size_t ended_count;
    uint64_t reach_ms; /* the latest time that the pieces so far reach */
};

static uint64_t
later(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms > b_ms ? a_ms : b_ms;
}

/* Inserts @hole in order, unless a hole already ends at the same piece. */
static void
add_hole(struct ship_timeline *timeline, struct ship_hole hole)
{
    size_t at = timeline->hole_count;
    while (at > 0 && timeline->holes[at - 1].last_number > hole.last_number)
        at--;
    if (at > 0 && timeline->holes[at - 1].first_number > 0 &&
        timeline->holes[at - 1].last_number == hole.last_number)
        return;
    mem_grow(&timeline->holes, &timeline->hole_capacity, timeline->hole_count, sizeof hole);
    memmove(timeline->holes + at + 1, timeline->holes + at,
            (timeline->hole_count++ - at) * sizeof hole);
    timeline->holes[at] = hole;
}

bool
ship_range_has(const struct ship_range *range, const struct ship_piece *piece)
{
    return piece->kind == SHIP_LOG && range->base.number < piece->number &&
           piece->number <= range->last_number && piece->from_ms <= range->until_ms;
}

static void
measure_range(const struct ship_timeline *timeline, struct ship_range *range)
{
    range->until_ms = range->base.until_ms;
    for (size_t i = 0; i < timeline->piece_count; i++) {
        const struct ship_piece *piece = &timeline->pieces[i];
        if (ship_range_has(range, piece))
            range->until_ms = later(range->until_ms, piece->until_ms);
        /*
         * If the chain started again after a gap, end the range before the new start piece. The
         * times alone may hide the gap: the pieces' end times do not advance while a partition has
         * no leader, so later logs can seem to continue the range.
         */
        if (piece->kind == SHIP_START && piece->number > range->base.number &&
            piece->until_ms <= range->until_ms && range->until_ms < piece->from_ms)
            range->last_number = amount_min(range->last_number, piece->number - 1);
    }
}

/*
 * Records a hole before each log that starts later than any earlier backup and its logs reach,
 * although no piece number is missing. That happens if a piece is lost, and a shorter log with the
 * same number is left over.
 */
static void
find_unreached_logs(struct ship_timeline *timeline)
{
    uint64_t named_ms = 0;
    for (size_t i = 0; i < timeline->piece_count; i++) {
        const struct ship_piece *log = &timeline->pieces[i];
        uint64_t reach_ms = 0;
        for (size_t k = 0; log->kind == SHIP_LOG && k < timeline->range_count; k++) {
            const struct ship_range *range = &timeline->ranges[k];
            if (range->base.number < log->number && log->number <= range->last_number)
                reach_ms = later(reach_ms, range->until_ms);
        }
        if (reach_ms == 0 || reach_ms == named_ms || log->from_ms <= reach_ms)
            continue;
        add_hole(timeline, (struct ship_hole){log->number - 1, log->number - 1, reach_ms});
        named_ms = reach_ms;
    }
}

static void
end_ranges(struct walk *walk)
{
    struct ship_timeline *timeline = walk->timeline;
    for (; walk->ended_count < timeline->range_count; walk->ended_count++) {
        timeline->ranges[walk->ended_count].last_number = timeline->last_number;
        measure_range(timeline, &timeline->ranges[walk->ended_count]);
    }
}

static void
follow(struct walk *walk, const struct ship_piece *piece)
{
    struct ship_timeline *timeline = walk->timeline;
    bool is_link = piece->kind != SHIP_BASE;
    uint64_t needed = piece->number - is_link;
    bool has_hole = needed > timeline->last_number;
    /*
     * Do not report numbers that a shipper has skipped on purpose. If the numbering has restarted,
     * a shipper that sees both numberings continues after the highest old number that it has
     * listed. More old pieces may arrive after that listing, so accept a skip to any number up to
     * reused_number.
     */
    if (is_link && needed <= timeline->reused_number &&
        (piece->kind == SHIP_START || piece->from_ms <= walk->reach_ms))
        has_hole = false;
    if (has_hole) {
        end_ranges(walk);
        add_hole(timeline, (struct ship_hole){timeline->last_number + 1, needed, walk->reach_ms});
    }
    if (is_link)
        timeline->end_ms = piece->until_ms;
    if (is_link || has_hole)
        walk->reach_ms = later(walk->reach_ms, piece->until_ms);
    timeline->last_number = piece->number;
    timeline->until_ms = later(timeline->until_ms, piece->until_ms);
    if (piece->kind == SHIP_LOG)
        return;
    if (piece->from_ms < timeline->from_ms)
        timeline->from_ms = piece->from_ms;
    mem_grow(&timeline->ranges, &timeline->range_capacity, timeline->range_count,
             sizeof *timeline->ranges);
    timeline->ranges[timeline->range_count++] = (struct ship_range){*piece};
}

/*
 * Records a hole if the newest pieces are missing. Only the cursor, which names the last piece that
 * was stored, can reveal that.
 */
static void
follow_head(struct walk *walk)
{
    struct ship_timeline *timeline = walk->timeline;
    const struct ship_piece *last = &timeline->head.last;
    uint64_t first_number = timeline->last_number + 1;
    timeline->end_ms = later(timeline->end_ms, last->until_ms);
    if (last->number == timeline->last_number && last->until_ms > walk->reach_ms)
        first_number = last->number;
    if (first_number > last->number)
        return;
    add_hole(timeline, (struct ship_hole){first_number, last->number, walk->reach_ms});
    timeline->last_number = last->number;
    timeline->until_ms = later(timeline->until_ms, last->until_ms);
}

void
ship_timeline_judge(struct ship_timeline *timeline)
{
    const struct ship_piece *first =
        timeline->piece_count > 0 ? timeline->pieces : &timeline->head.last;
    struct walk walk = {timeline, 0, first->until_ms};
    timeline->range_count = timeline->hole_count = 0;
    timeline->from_ms = first->from_ms;
    timeline->begun_ms = timeline->until_ms = timeline->end_ms = first->until_ms;
    timeline->last_number = first->number;
    if (first->kind == SHIP_LOG)
        add_hole(timeline, (struct ship_hole){0, first->number, first->from_ms});
    else if (timeline->piece_count == 0 && first->number > 0)
        add_hole(timeline, (struct ship_hole){first->number, first->number, first->from_ms});
    for (size_t i = 0; i < timeline->piece_count; i++)
        follow(&walk, &timeline->pieces[i]);
    end_ranges(&walk);
    find_unreached_logs(timeline);
    follow_head(&walk);
}

bool
ship_range_is_present(const struct ship_timeline *timeline, const struct ship_range *range)
{
    return range->last_number == timeline->last_number && range->until_ms >= timeline->end_ms;
}

const struct ship_range *
ship_timeline_present(const struct ship_timeline *timeline)
{
    for (size_t i = timeline->range_count; i-- > 0;)
        if (ship_range_is_present(timeline, &timeline->ranges[i]))
            return &timeline->ranges[i];
    return NULL;
}

/* ---- reading ---- */

static int
compare_pieces(const void *left, const void *right)
{
    const struct ship_piece *a = left, *b = right;
    if (a->number != b->number)
        return a->number < b->number ? -1 : 1;
    if (a->kind != b->kind)
        return a->kind < b->kind ? -1 : 1;
    return (a->until_ms > b->until_ms) - (a->until_ms < b->until_ms);
}

static int
compare_timelines(const void *left, const void *right)
{
    const struct ship_timeline *a = left, *b = right;
    if (a->begun_ms != b->begun_ms)
        return a->begun_ms < b->begun_ms ? -1 : 1;
    return strcmp(a->id, b->id);
}

/*
 * Whether @name is the cursor file or an unfinished upload of it, which newer versions of rclone
 * name cursor.*.partial.
 */
static bool
is_cursor(const char *name)
{
    return strcmp(name, "cursor") == 0 ||
           (strncmp(name, "cursor.", strlen("cursor.")) == 0 && strstr(name, "partial"));
}

static void
take_files(struct place *place, bool warns, const struct place_files *files,
           struct ship_timeline *timeline)
{
    size_t foreign_count = 0;
    timeline->piece_count = 0;
    for (size_t i = 0; i < files->count; i++) {
        const char *name = files->list[i].name;
        struct ship_piece piece;
        bool is_piece = ship_piece_parse(timeline->id, name, &piece);
        /* Treat an empty file as missing. A file system that has crashed or filled up leaves such
         * files, and an empty backup would let the intact backups before it expire. */
        if (is_piece && files->list[i].bytes == 0) {
            if (warns && foreign_count++ < FOREIGN_COUNT_MAX)
                place_say(place, PLACE_WARNING,
                          "history/%s/%s is empty, and counts as missing; remove it", timeline->id,
                          name);
        } else if (is_piece) {
            piece.bytes = files->list[i].bytes;
            mem_grow(&timeline->pieces, &timeline->piece_capacity, timeline->piece_count,
                     sizeof piece);
            timeline->pieces[timeline->piece_count++] = piece;
        } else if (strncmp(name, SHIP_PART_PREFIX, strlen(SHIP_PART_PREFIX)) == 0) {
            timeline->has_parts = true;
        } else if (warns && !is_cursor(name) && foreign_count++ < FOREIGN_COUNT_MAX) {
            place_say(place, PLACE_WARNING,
                      "'history/%s/%s' is foreign: it is not a piece of that timeline, and is "
                      "neither used nor removed",
                      timeline->id, name);
        }
    }
    if (timeline->piece_count > 0)
        qsort(timeline->pieces, timeline->piece_count, sizeof *timeline->pieces, compare_pieces);
}

/* **Returns** -ENODATA if the cursor is listed, and yet reads as empty. */
static int
read_timeline(struct place *place, bool warns, struct ship_timeline *timeline)
{
    struct wire_writer text = {0};
    struct place_files files = {0};
    const char *id = timeline->id;
    ship_head_deinit(&timeline->head);
    /*
     * Read the cursor before listing the pieces. A cursor is stored after its piece, so in this
     * order the listing includes the piece that the cursor names.
     */
    int rc = place->read(place, ship_path(id, "cursor").text, &text, place_deadline(place, 0));
    if (rc == 0)
        rc = place->list(place, ship_path(id, "").text, &files, place_long_deadline(place));
    const struct place_file *cursor = place_files_find(&files, "cursor");
    if (rc == 0 && text.count == 0 && cursor && cursor->bytes > 0)
        rc = -ENODATA;
    if (rc == 0) {
        if (!ship_head_parse(id, bytes_borrow(text.data, text.count), &timeline->head) && cursor &&
            warns)
            place_say(place, PLACE_WARNING,
                      "history/%s/cursor is damaged or foreign, so it is not known whether later "
                      "pieces are missing",
                      id);
        take_files(place, warns, &files, timeline);
        ship_timeline_judge(timeline);
    }
    wire_writer_deinit(&text);
    place_files_deinit(&files);
    return rc;
}

static void
timeline_deinit(struct ship_timeline *timeline)
{
    ship_head_deinit(&timeline->head);
    mem_free(timeline->pieces);
    mem_free(timeline->ranges);
    mem_free(timeline->holes);
}

/* The time at which the numbering last restarted: the end of the newest piece with number 1, if
 * other pieces are older than that. Otherwise 0. */
static uint64_t
find_restart_ms(const struct ship_timeline *timeline)
{
    uint64_t restart_ms = 0;
    for (size_t i = 0; i < timeline->piece_count; i++) {
        const struct ship_piece *piece = &timeline->pieces[i];
        /* Start pieces with the number 1 come first in the list, ordered by end time. */
        if (piece->number == 1 && piece->kind == SHIP_START)
            restart_ms = piece->until_ms;
        else if (piece->until_ms < restart_ms)
            return restart_ms;
    }
    return 0;
}

/*
 * Adds an inventory entry for each numbering of @timeline, whose piece numbers may have restarted
 * at 1. **Ownership**: takes @timeline.
 */
static void
add_numberings(struct ship_inventory *inventory, struct ship_timeline timeline)
{
    for (;;) {
        struct ship_timeline earlier = {.is_superseded = true};
        uint64_t restart_ms = find_restart_ms(&timeline);
        size_t kept_count = 0;
        memcpy(earlier.id, timeline.id, sizeof earlier.id);
        for (size_t i = 0; i < timeline.piece_count; i++) {
            const struct ship_piece piece = timeline.pieces[i];
            if (piece.until_ms >= restart_ms) {
                timeline.pieces[kept_count++] = piece;
                continue;
            }
            mem_grow(&earlier.pieces, &earlier.piece_capacity, earlier.piece_count, sizeof piece);
            earlier.pieces[earlier.piece_count++] = piece;
            timeline.reused_number = piece.number;
        }
        timeline.piece_count = kept_count;
        ship_timeline_judge(&timeline);
        mem_grow(&inventory->timelines, &inventory->capacity, inventory->count, sizeof timeline);
        inventory->timelines[inventory->count++] = timeline;
        if (earlier.piece_count == 0)
            return;
        skein_assert(kept_count > 0);
        timeline = earlier;
    }
}

static int
add_timeline(struct place *place, bool warns, const char *id, struct ship_inventory *inventory)
{
    struct ship_timeline timeline = {0};
    uint64_t pause_ns = amount_min(place->patience_ns / PAUSES_PER_PATIENCE, SECOND_NS);
    memcpy(timeline.id, id, sizeof timeline.id - 1);
    int rc = read_timeline(place, warns, &timeline);
    /* Read again before reporting a loss, because a listing is not atomic, and an active shipper
     * can make a piece seem lost. */
    if (rc == -ENODATA || rc == -ENOENT || (rc == 0 && timeline.hole_count > 0)) {
        if (pause_ns > 0)
            (void)skein_sleep(skein_deadline_in(pause_ns));
        rc = read_timeline(place, false, &timeline);
    }
    if (rc == -ENODATA)
        place_say(
            place, PLACE_ERROR,
            "history/%s/cursor is listed, but cannot be read; check the permission to read objects",
            timeline.id);
    if (rc == -ENOENT) {
        place_say(place, PLACE_ERROR, "history/%s exists, but the store answers \"not found\"",
                  timeline.id);
        rc = -EIO;
    }
    if (rc < 0 || timeline.last_number == 0) {
        timeline_deinit(&timeline);
        return rc;
    }
    if (warns && find_restart_ms(&timeline) > 0)
        place_say(
            place, PLACE_WARNING,
            "the numbering of timeline %.8s began again at %s, so its parts are read separately",
            timeline.id, ship_time(find_restart_ms(&timeline)).text);
    add_numberings(inventory, timeline);
    qsort(inventory->timelines, inventory->count, sizeof *inventory->timelines, compare_timelines);
    return 0;
}

/*
 * A "not found" for history/ does not prove that there is no history, because the storage service
 * may be down. So in that case this lists the parent folder to confirm it.
 */
int
ship_list_timelines(struct place *place, struct place_files *out_folders)
{
    struct place_files top = {0};
    int rc = place->list(place, "history/", out_folders, place_deadline(place, 0));
    if (rc != -ENOENT)
        return rc;
    skein_assert(out_folders->count == 0);
    rc = place->list(place, "", &top, place_long_deadline(place));
    if (rc == 0 && place_files_find(&top, "history/"))
        rc = place->list(place, "history/", out_folders, place_deadline(place, 0));
    place_files_deinit(&top);
    return rc;
}

int
ship_inventory_read(struct place *place, bool warns, struct ship_inventory *out_inventory)
{
    struct place_files folders = {0};
    *out_inventory = (struct ship_inventory){0};
    int rc = ship_list_timelines(place, &folders);
    for (size_t i = 0; rc == 0 && i < folders.count; i++) {
        const char *name = folders.list[i].name;
        size_t digit_count = strspn(name, "0123456789abcdef");
        if (digit_count == SHIP_TIMELINE_BYTES - 1 && strcmp(name + digit_count, "/") == 0)
            rc = add_timeline(place, warns, name, out_inventory);
    }
    place_files_deinit(&folders);
    if (rc < 0)
        place_say_unlisted(place, rc);
    return rc;
}

int
ship_inventory_seek(struct place *place, const char *id, struct ship_inventory *inventory)
{
    struct wire_writer text = {0};
    if (ship_inventory_find(inventory, id))
        return 0;
    int rc = place->read(place, ship_path(id, "cursor").text, &text, place_deadline(place, 0));
    if (rc == 0 && text.count > 0)
        rc = add_timeline(place, false, id, inventory);
    wire_writer_deinit(&text);
    return rc;
}

bool
ship_inventory_descends(const struct ship_inventory *inventory, const char *id,
                        const char *ancestor)
{
    /* The loop is bounded, because cursors that were tampered with could form a cycle. */
    for (size_t i = 0; i < inventory->count && strcmp(id, ancestor) != 0; i++) {
        const struct ship_timeline *timeline = ship_inventory_find(inventory, id);
        if (!timeline)
            return false;
        id = timeline->head.parent;
    }
    return strcmp(id, ancestor) == 0;
}

uint64_t
ship_timeline_next_number(const struct ship_timeline *timeline)
{
    return amount_max(timeline->last_number, timeline->reused_number) + 1;
}

struct ship_timeline *
ship_inventory_find(const struct ship_inventory *inventory, const char *id)
{
    for (size_t i = 0; i < inventory->count; i++)
        if (strcmp(inventory->timelines[i].id, id) == 0 && !inventory->timelines[i].is_superseded)
            return &inventory->timelines[i];
    return NULL;
}

void
ship_inventory_deinit(struct ship_inventory *inventory)
{
    for (size_t i = 0; i < inventory->count; i++)
        timeline_deinit(&inventory->timelines[i]);
    mem_free(inventory->timelines);
    *inventory = (struct ship_inventory){0};
}
