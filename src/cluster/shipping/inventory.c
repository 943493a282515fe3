/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/shipping/inventory.h"

#include <errno.h>
#include <stdlib.h>

#include "base/amount.h"
#include "base/units.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define FOREIGN_COUNT_MAX 20u
/* A late listing gets this part of a call's time to catch up, and at most a second. */
#define PAUSES_PER_PATIENCE 16u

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

/* Keeps the holes in order, and names a piece only once. */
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
    return piece->kind == SHIP_LOG && range->first_number <= piece->number &&
           piece->number <= range->last_number && piece->from_ms <= range->until_ms &&
           (piece->number > range->base.number || piece->until_ms > range->base.until_ms);
}

/* Whether @log, which @range does not reach, follows a later backup that got a used number. It then
 * belongs to the next chain, and shows no loss. The `start` of that chain may have expired. */
static bool
is_of_next_chain(const struct ship_timeline *timeline, const struct ship_range *range,
                 const struct ship_piece *log)
{
    for (const struct ship_piece *backup = timeline->pieces; backup->number < log->number; backup++)
        if ((backup->kind == SHIP_START ||
             (backup->kind == SHIP_BASE && backup->number <= range->base.number)) &&
            range->until_ms < backup->until_ms && backup->until_ms <= log->until_ms)
            return true;
    return false;
}

/* Finds how far the logs from @first_number on continue the backup, by their times. **Returns** the
 * number of the chain's first log that begins after that, or 0 if there is none. */
static uint64_t
measure_range(const struct ship_timeline *timeline, struct ship_range *range, uint64_t first_number)
{
    const struct ship_range allowed = {range->base, first_number, range->last_number, UINT64_MAX};
    uint64_t unreached_number = 0;
    range->first_number = range->base.number + 1;
    range->until_ms = range->base.until_ms;
    for (size_t i = 0; i < timeline->piece_count; i++) {
        const struct ship_piece *log = &timeline->pieces[i];
        if (!ship_range_has(&allowed, log))
            continue;
        if (log->from_ms > range->until_ms) {
            if (unreached_number == 0 && !is_of_next_chain(timeline, range, log))
                unreached_number = log->number;
        } else if (log->until_ms > range->until_ms) {
            range->first_number = amount_min(range->first_number, log->number);
            range->until_ms = log->until_ms;
            unreached_number = 0;
        }
    }
    return unreached_number;
}

/* A shipper that saw an old cursor and a late listing has given @start a number that the chain
 * before it had used. That chain's last logs end before @start does, unlike those that follow it.
 * **Returns** the number of the last of them that leads on from @until_ms. */
static uint64_t
last_before_start(const struct ship_timeline *timeline, const struct ship_piece *start,
                  uint64_t until_ms)
{
    uint64_t number = timeline->last_number;
    for (const struct ship_piece *log = start;
         log < timeline->pieces + timeline->piece_count && log->number <= number + 1; log++) {
        if (log->kind != SHIP_LOG || log->from_ms > until_ms || log->until_ms > start->until_ms)
            continue;
        number = log->number;
        until_ms = later(until_ms, log->until_ms);
    }
    return number;
}

/* Consecutive numbers prove too little. A shorter log may be left over with the number of one that
 * is lost, and a shipper that saw an old cursor and a late listing has used numbers again. */
static void
end_range(struct ship_timeline *timeline, struct ship_range *range, uint64_t last_number)
{
    range->last_number = last_number;
    if (measure_range(timeline, range, range->base.number) == 0)
        return;
    /* Lower numbers count only now, because a clock may have gone back between two chains. */
    uint64_t unreached_number = measure_range(timeline, range, 0);
    if (unreached_number == 0)
        return;
    uint64_t lost_number = amount_max(unreached_number - 1, range->base.number);
    range->last_number = lost_number;
    add_hole(timeline, (struct ship_hole){lost_number, lost_number, range->until_ms});
}

static void
end_chain(struct walk *walk, uint64_t last_number)
{
    for (; walk->ended_count < walk->timeline->range_count; walk->ended_count++)
        end_range(walk->timeline, &walk->timeline->ranges[walk->ended_count], last_number);
}

static void
follow(struct walk *walk, const struct ship_piece *piece)
{
    struct ship_timeline *timeline = walk->timeline;
    bool is_link = piece->kind != SHIP_BASE;
    uint64_t needed = piece->number - is_link;
    bool has_hole = needed > timeline->last_number;
    /* A new numbering skips the rest of the old one as soon as a shipper has listed both. */
    if (is_link && needed == timeline->reused_number &&
        (piece->kind == SHIP_START || piece->from_ms <= walk->reach_ms))
        has_hole = false;
    if (has_hole)
        end_chain(walk, timeline->last_number);
    else if (piece->kind == SHIP_START)
        end_chain(walk, last_before_start(timeline, piece, walk->reach_ms));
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
    end_chain(&walk, timeline->last_number);
    follow_head(&walk);
}

/* Whether @range has a backup of the chain before, whose number the last chain has used again. */
static bool
is_left_behind(const struct ship_timeline *timeline, const struct ship_range *range)
{
    for (const struct ship_range *other = timeline->ranges; other < range; other++)
        if (other->base.until_ms > range->until_ms && other->last_number >= range->last_number)
            return true;
    return false;
}

const struct ship_range *
ship_timeline_present(const struct ship_timeline *timeline)
{
    if (timeline->range_count == 0)
        return NULL;
    const struct ship_range *range = &timeline->ranges[timeline->range_count - 1];
    while (is_left_behind(timeline, range))
        range--;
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

/* The end of the newest first piece, if other pieces are older than that; otherwise 0. */
static uint64_t
find_restart_ms(const struct ship_timeline *timeline)
{
    uint64_t restart_ms = 0;
    for (size_t i = 0; i < timeline->piece_count; i++) {
        const struct ship_piece *piece = &timeline->pieces[i];
        if (piece->number == 1 && piece->kind == SHIP_START) /* these come first, by their ends */
            restart_ms = piece->until_ms;
        else if (piece->until_ms < restart_ms)
            return restart_ms;
    }
    return 0;
}

/* Takes @timeline, and adds an entry for each of its numberings. */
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
    /* A listing is no snapshot, so a shipper that is at work can make something seem lost. */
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

/* Only a listing of the folder above proves that there is no history. */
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
    /* The count ends a cycle in cursors that were tampered with. */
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
