/* SPDX-License-Identifier: Apache-2.0 */
/* A timeline as a person sees it: times that can be restored, gaps, and missing pieces. */
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "cluster/shipping/inventory.h"

struct periods {
    struct ship_period *list;
    size_t count, capacity;
};

static void
append(char out[SHIP_KEYS_BYTES], const char *separator, const char *text)
{
    size_t at = strlen(out);
    snprintf(out + at, SHIP_KEYS_BYTES - at, "%s%s", at > 0 ? separator : "", text);
}

void
ship_range_keys(const struct ship_timeline *timeline, const struct ship_range *range,
                uint64_t until_ms, char out[SHIP_KEYS_BYTES])
{
    const char *last = ship_head_key(&timeline->head, &range->base);
    snprintf(out, SHIP_KEYS_BYTES, "%s", range->base.is_encrypted ? last : "");
    for (size_t i = 0; i < timeline->piece_count; i++) {
        const struct ship_piece *piece = &timeline->pieces[i];
        if (!ship_range_has(range, piece) || !piece->is_encrypted || piece->from_ms >= until_ms)
            continue;
        const char *key = ship_head_key(&timeline->head, piece);
        if (strcmp(key, last) != 0)
            append(out, " and ", key);
        last = key;
    }
}

struct ship_text
ship_hole_text(const struct ship_hole *hole)
{
    struct ship_text out;
    if (hole->first_number == 0)
        snprintf(out.text, sizeof out.text, "the backup before piece %" PRIu64 " is missing",
                 hole->last_number);
    else if (hole->first_number == hole->last_number)
        snprintf(out.text, sizeof out.text, "piece %" PRIu64 " is missing", hole->last_number);
    else
        snprintf(out.text, sizeof out.text, "pieces %" PRIu64 " to %" PRIu64 " are missing",
                 hole->first_number, hole->last_number);
    return out;
}

static void
add(struct periods *periods, const struct ship_period *period)
{
    mem_grow(&periods->list, &periods->capacity, periods->count, sizeof *period);
    periods->list[periods->count++] = *period;
}

/* Leaves out the gaps that only the cursor shows. */
static void
add_restorable(struct periods *periods, const struct ship_head *head, struct ship_period rest)
{
    for (size_t i = 0; i < head->gap_count; i++) {
        const struct ship_period gap = {SHIP_GAP, amount_max(head->gaps[i].from_ms, rest.from_ms),
                                        amount_min(head->gaps[i].until_ms, rest.until_ms),
                                        " for a new partition"};
        if (gap.from_ms >= gap.until_ms)
            continue;
        struct ship_period before = rest;
        before.until_ms = gap.from_ms;
        if (before.from_ms < before.until_ms)
            add(periods, &before);
        add(periods, &gap);
        if (head->gaps[i].until_ms > rest.until_ms)
            return;
        rest.from_ms = gap.until_ms;
    }
    add(periods, &rest);
}

struct ship_period *
ship_periods(const struct ship_timeline *timeline, size_t *out_count)
{
    /* A backup that stands for the end, so that the loop also closes the last period. */
    const struct ship_range end = {{UINT64_MAX, timeline->until_ms}};
    const struct ship_range *open = NULL; /* the newest range of `good` */
    struct ship_period good = {SHIP_RESTORABLE, .until_ms = timeline->from_ms};
    struct periods periods = {0};
    size_t hole = 0;
    for (size_t i = 0; i <= timeline->range_count; i++) {
        const struct ship_range *range = i < timeline->range_count ? &timeline->ranges[i] : &end;
        const struct ship_piece *base = &range->base;
        struct ship_period bad = {SHIP_GAP, good.until_ms, base->from_ms};
        for (; hole < timeline->hole_count && timeline->holes[hole].last_number <= base->number;
             hole++) {
            bad.kind = SHIP_MISSING;
            append(bad.detail, ", ", ship_hole_text(&timeline->holes[hole]).text);
        }
        bool is_broken = bad.kind == SHIP_MISSING || (open && bad.from_ms < bad.until_ms);
        if (open && (is_broken || range == &end ||
                     strcmp(ship_head_key(&timeline->head, &open->base),
                            ship_head_key(&timeline->head, base)) != 0)) {
            if (!is_broken)
                good.until_ms = base->from_ms;
            ship_range_keys(timeline, open, good.until_ms, good.detail);
            if (good.from_ms < good.until_ms || is_broken || range == &end)
                add_restorable(&periods, &timeline->head, good);
            open = NULL;
        }
        /* The next backup may reach back over the missing pieces. */
        if (bad.until_ms < bad.from_ms)
            bad.until_ms = bad.from_ms;
        if (is_broken)
            add(&periods, &bad);
        if (!open || base->from_ms < good.from_ms)
            good.from_ms = base->from_ms;
        if (!open || range->until_ms > good.until_ms)
            good.until_ms = range->until_ms;
        open = range;
    }
    *out_count = periods.count;
    return periods.list;
}
