/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/shipping/inventory.h"

#include <errno.h>
#include <stdlib.h>

#define FOREIGN_COUNT_MAX 20u

/* ---- judging ---- */

struct walk {
    struct ship_timeline *timeline;
    size_t ended_count; /* of ranges; the others belong to the chain that is being followed */
    uint64_t reach_ms;  /* of that chain */
};

static uint64_t
later(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms > b_ms ? a_ms : b_ms;
}

static void
end_chain(struct walk *walk)
{
    struct ship_timeline *timeline = walk->timeline;
    for (; walk->ended_count < timeline->range_count; walk->ended_count++) {
        struct ship_range *range = &timeline->ranges[walk->ended_count];
        range->last_number = timeline->last_number;
        range->until_ms = range->base.until_ms;
        if (range->base.number < range->last_number)
            range->until_ms = later(range->until_ms, walk->reach_ms);
    }
}

static void
add_hole(struct ship_timeline *timeline, struct ship_hole hole)
{
    mem_grow(&timeline->holes, &timeline->hole_capacity, timeline->hole_count, sizeof hole);
    timeline->holes[timeline->hole_count++] = hole;
}

static void
follow(struct walk *walk, const struct ship_piece *piece)
{
    struct ship_timeline *timeline = walk->timeline;
    bool is_link = piece->kind != SHIP_BASE;
    uint64_t needed = piece->number - is_link;
    bool has_hole = needed > timeline->last_number;
    if (has_hole || piece->kind == SHIP_START)
        end_chain(walk);
    if (has_hole)
        add_hole(timeline, (struct ship_hole){timeline->last_number + 1, needed, walk->reach_ms});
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

/* The late upload of a shipper whose successor could continue the old chain after all. */
static bool
is_stray_start(const struct ship_timeline *timeline, size_t at)
{
    const struct ship_piece *start = &timeline->pieces[at];
    const struct ship_piece *end = timeline->pieces + timeline->piece_count;
    for (const struct ship_piece *next = start + 1; next < end && next->number == start->number;
         next++)
        if (start->kind == SHIP_START && next->kind == SHIP_LOG && next->until_ms > start->until_ms)
            return true;
    return false;
}

/* Only the cursor shows that the last pieces have gone. */
static void
follow_head(struct walk *walk)
{
    struct ship_timeline *timeline = walk->timeline;
    const struct ship_piece *last = &timeline->head.last;
    uint64_t first_number = timeline->last_number + 1;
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
    timeline->begun_ms = timeline->until_ms = first->until_ms;
    timeline->last_number = first->number;
    if (first->kind == SHIP_LOG)
        add_hole(timeline, (struct ship_hole){0, first->number, first->from_ms});
    else if (timeline->piece_count == 0 && first->number > 0)
        add_hole(timeline, (struct ship_hole){first->number, first->number, first->from_ms});
    for (size_t i = 0; i < timeline->piece_count; i++)
        if (!is_stray_start(timeline, i))
            follow(&walk, &timeline->pieces[i]);
    end_chain(&walk);
    follow_head(&walk);
}

const struct ship_range *
ship_timeline_present(const struct ship_timeline *timeline)
{
    if (timeline->range_count == 0)
        return NULL;
    const struct ship_range *range = &timeline->ranges[timeline->range_count - 1];
    if (range->last_number < timeline->last_number ||
        range->until_ms < timeline->head.last.until_ms)
        return NULL;
    return range;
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

/* Newer versions of rclone upload to NAME.*.partial. */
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
        /* A file system that has crashed or run full leaves these. As a backup, one would let the
         * intact ones before it expire. */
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
                      "'history/%s/%s' is foreign: it is no piece of that timeline, and is neither "
                      "used nor removed",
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
    /* In this order, because a cursor is stored after its piece. */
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

static int
add_timeline(struct place *place, bool warns, const char *folder, struct ship_inventory *inventory)
{
    struct ship_timeline timeline = {0};
    size_t digit_count = strspn(folder, "0123456789abcdef");
    if (digit_count != SHIP_TIMELINE_BYTES - 1 || strcmp(folder + digit_count, "/") != 0)
        return 0;
    memcpy(timeline.id, folder, digit_count);
    int rc = read_timeline(place, warns, &timeline);
    /* A listing is no snapshot, so a shipper that is at work can make something seem lost. */
    if (rc == -ENODATA || (rc == 0 && timeline.hole_count > 0))
        rc = read_timeline(place, false, &timeline);
    if (rc == -ENODATA)
        place_say(
            place, PLACE_ERROR,
            "history/%s/cursor is listed, but cannot be read; check the right to read objects",
            timeline.id);
    if (rc < 0 || timeline.last_number == 0) {
        timeline_deinit(&timeline);
        return rc;
    }
    mem_grow(&inventory->timelines, &inventory->capacity, inventory->count, sizeof timeline);
    inventory->timelines[inventory->count++] = timeline;
    return 0;
}

int
ship_inventory_read(struct place *place, bool warns, struct ship_inventory *out_inventory)
{
    struct place_files folders = {0};
    *out_inventory = (struct ship_inventory){0};
    int rc = place->list(place, "history/", &folders, place_deadline(place, 0));
    for (size_t i = 0; rc == 0 && i < folders.count; i++)
        rc = add_timeline(place, warns, folders.list[i].name, out_inventory);
    place_files_deinit(&folders);
    if (out_inventory->count > 0)
        qsort(out_inventory->timelines, out_inventory->count, sizeof *out_inventory->timelines,
              compare_timelines);
    if (rc < 0)
        place_say(place, PLACE_ERROR, "cannot list BACKUP_TO");
    return rc;
}

struct ship_timeline *
ship_inventory_find(const struct ship_inventory *inventory, const char *id)
{
    for (size_t i = 0; i < inventory->count; i++)
        if (strcmp(inventory->timelines[i].id, id) == 0)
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
