/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the pieces for a restore. The replay then checks their content. */
#include <stdio.h>

#include "base/amount.h"
#include "cluster/history/fetch.h"
#include "cluster/shipping/inventory.h"
#include "skein/error.h"

static bool
has_prefix(const struct ship_timeline *timeline, const char *prefix)
{
    return strncmp(timeline->id, prefix, strlen(prefix)) == 0;
}

/* Whether @newer was restored or recovered from @older, and began after that had ended. */
static bool
succeeds(const struct ship_inventory *inventory, const struct ship_timeline *newer,
         const struct ship_timeline *older)
{
    return older->until_ms < newer->begun_ms &&
           ship_inventory_descends(inventory, newer->id, older->id);
}

/* Being newer is not enough, because nodes that have lost their disks found an empty cluster. */
static bool
may_be_latest(const struct ship_inventory *inventory, const struct ship_timeline *timeline,
              const char *prefix)
{
    for (size_t i = 0; i < inventory->count; i++)
        if (has_prefix(&inventory->timelines[i], prefix) &&
            succeeds(inventory, &inventory->timelines[i], timeline))
            return false;
    return true;
}

static int
choose_timeline(const struct ship_inventory *inventory, const char *prefix,
                struct ship_choice *choice, char out_why[512])
{
    uint64_t time_ms = choice->time_ms;
    size_t named_count = 0;
    for (size_t i = 0; i < inventory->count; i++) {
        const struct ship_timeline *timeline = &inventory->timelines[i];
        if (!has_prefix(timeline, prefix))
            continue;
        named_count++;
        bool fits = timeline->from_ms <= time_ms && time_ms <= timeline->until_ms;
        if (time_ms == SHIP_LATEST)
            fits = may_be_latest(inventory, timeline, prefix);
        /* Where two numberings of one timeline overlap, either has the same writes. */
        if (fits && choice->timeline && strcmp(choice->timeline->id, timeline->id) != 0) {
            snprintf(out_why, 512, "timelines %.8s and %.8s %s; choose one with --timeline",
                     choice->timeline->id, timeline->id,
                     time_ms == SHIP_LATEST
                         ? "could both be meant: the later one is not known to continue the "
                           "earlier one, and may be a new, empty cluster"
                         : "were both shipped at that time");
            return -SKEIN_EIDENTITY;
        }
        if (fits)
            choice->timeline = timeline;
    }
    if (choice->timeline)
        return 0;
    if (named_count == 0)
        snprintf(out_why, 512, "there is no timeline %.32s", prefix);
    else
        snprintf(out_why, 512, "%s is outside the shipped history", ship_time(time_ms).text);
    return -SKEIN_ENOTFOUND;
}

bool
ship_choose_older(struct ship_choice *choice)
{
    const struct ship_timeline *timeline = choice->timeline;
    size_t count =
        choice->range ? (size_t)(choice->range - timeline->ranges) : timeline->range_count;
    while (count-- > 0) {
        const struct ship_range *range = &timeline->ranges[count];
        if (range->base.from_ms <= choice->time_ms && choice->time_ms <= range->until_ms) {
            choice->range = range;
            return true;
        }
    }
    return false;
}

int
ship_choose(const struct ship_inventory *inventory, uint64_t time_ms, const char *prefix,
            struct ship_choice *out_choice, char out_why[512])
{
    *out_choice = (struct ship_choice){.time_ms = time_ms};
    int rc = choose_timeline(inventory, prefix, out_choice, out_why);
    if (rc < 0)
        return rc;
    if (time_ms == SHIP_LATEST)
        time_ms = out_choice->time_ms = out_choice->timeline->until_ms;
    if (ship_choose_older(out_choice))
        return 0;
    size_t count;
    struct ship_period *periods = ship_periods(out_choice->timeline, &count);
    bool is_missing = false;
    uint64_t reached_ms = 0;
    for (size_t i = 0; i < count; i++)
        if (periods[i].kind == SHIP_RESTORABLE && periods[i].until_ms <= time_ms)
            reached_ms = periods[i].until_ms;
    for (size_t i = 0; i < count; i++)
        is_missing |= periods[i].kind == SHIP_MISSING && periods[i].from_ms <= time_ms &&
                      time_ms <= periods[i].until_ms;
    mem_free(periods);
    snprintf(out_why, 512, "%s %s%s%s", ship_time(time_ms).text,
             is_missing ? "needs pieces that are missing" : "lies in a gap",
             reached_ms ? "; the latest earlier time that can be restored is " : "",
             reached_ms ? ship_time(reached_ms).text : "");
    return is_missing ? -SKEIN_ECORRUPT : -SKEIN_ENOTFOUND;
}

struct ship_piece *
ship_choice_pieces(const struct ship_choice *choice, size_t *out_count)
{
    const struct ship_timeline *timeline = choice->timeline;
    struct ship_piece *pieces = mem_alloc(timeline->piece_count * sizeof *pieces);
    uint64_t last_number = choice->range->last_number;
    uint64_t reach_ms = choice->range->base.until_ms;
    size_t count = 0;
    pieces[count++] = choice->range->base;
    for (size_t i = 0; i < timeline->piece_count; i++) {
        const struct ship_piece *log = &timeline->pieces[i];
        if (!ship_range_has(choice->range, log) || log->number > last_number)
            continue;
        pieces[count++] = *log;
        if (log->from_ms > reach_ms)
            continue;
        reach_ms = amount_max(reach_ms, log->until_ms);
        /* The transactions that were open at that time end a little later. */
        if (log->until_ms >= choice->time_ms + HISTORY_SKEW_MS)
            last_number = log->number;
    }
    *out_count = count;
    return pieces;
}
