/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replay can start from a base (a stored checkpoint) on two conditions. The base's chain must
 * have been in use at the requested time, and the entries after the base must be known to be
 * complete up to that time. An entry with a later time proves that they are, and so does a
 * watermark (HISTORY_WATERMARK).
 *
 * The newest base that is well before the time is preferred, and otherwise the oldest. A replay
 * cannot go back before a base, so a base close to the time may contain writes that the other
 * partitions cannot match.
 */
#include "cluster/history/start.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"

/* How far the entries after a base continue without a gap. */
struct reach {
    uint64_t next_index, time_ms, watermark_ms;
    const struct archive_item *last;  /* the last item that was used */
    const struct archive_item *after; /* the first item after a gap; may be NULL */
    bool is_enough;
};

/*
 * Checks when the chain came into use (since_ms), and not the log time of its base. A restored or
 * recovered cluster begins with a base whose log time is from before that cluster existed.
 */
bool
start_was_in_use(const struct archive_chain *chain, uint64_t time_ms)
{
    for (const struct archive_item *item = chain->first; item < chain->end; item++)
        if (item->block.since_ms && item->block.since_ms <= time_ms)
            return true;
    return false;
}

static struct reach
follow(const struct archive_chain *chain, const struct archive_item *base,
       const struct start_wish *wish)
{
    struct reach reach = {
        .next_index = base->block.index + 1, .time_ms = base->block.time_ms, .last = base};
    for (const struct archive_item *item = chain->first; item < chain->end && !reach.after;
         item++) {
        const struct history_block *block = &item->block;
        if (block->index > reach.next_index) {
            reach.after = item;
        } else if (block->kind == HISTORY_ENTRIES && item->end_index > reach.next_index) {
            reach.next_index = item->end_index;
            reach.last = item;
            reach.is_enough |= block->time_ms > wish->time_ms;
            reach.time_ms = block->time_ms > reach.time_ms ? block->time_ms : reach.time_ms;
        }
    }
    for (const struct archive_item *watermark = chain->first; watermark < chain->end; watermark++) {
        if (watermark->block.kind != HISTORY_WATERMARK)
            continue;
        if (watermark->block.index >= reach.next_index) {
            reach.after = reach.after ? reach.after : watermark;
            continue;
        }
        reach.is_enough |= watermark->block.time_ms >= wish->time_ms;
        reach.watermark_ms = amount_max(reach.watermark_ms, watermark->block.time_ms);
    }
    reach.time_ms = amount_max(reach.time_ms, reach.watermark_ms);
    if (wish->write_index)
        reach.is_enough = reach.next_index > wish->write_index;
    return reach;
}

static bool
may_serve(const struct archive_item *base, const struct start_wish *wish)
{
    if (base->block.kind != HISTORY_BASE)
        return false;
    return wish->write_index ? base->block.index < wish->write_index
                             : base->block.time_ms <= wish->base_ms_max;
}

static bool
is_better(const struct archive_item *base, const struct archive_item *best, uint64_t time_ms)
{
    if (!best)
        return true;
    /* Both chains were in use, so prefer the later chain, which has replaced the other. */
    if (history_chain_compare(&base->block.chain, &best->block.chain) != 0)
        return base->block.since_ms > best->block.since_ms;
    return base->block.time_ms + HISTORY_SKEW_MS <= time_ms;
}

static int
explain(const struct archive *archive, const struct start_wish *wish, const struct reach *furthest,
        char out_why[512])
{
    char wanted[MOMENT_TEXT_BYTES], reached[MOMENT_TEXT_BYTES];
    moment_format_time(wish->time_ms, wanted);
    if (!furthest->last) {
        snprintf(out_why, 512, "the history of partition %" PRIu32 " does not reach back to %s",
                 wish->partition, wanted);
        return -SKEIN_ENOTFOUND;
    }
    moment_format_time(furthest->time_ms, reached);
    if (!furthest->after || archive->piece_count == 1) {
        snprintf(out_why, 512,
                 "the history of partition %" PRIu32 " is known to be complete only up to %s%s",
                 wish->partition, reached, furthest->after ? ", where it has a gap" : "");
        return -SKEIN_ENOTFOUND;
    }
    snprintf(out_why, 512,
             "a piece is missing between %.150s and %.150s: partition %" PRIu32
             " lacks entry %" PRIu64 ", and is complete only up to %.32s",
             archive->pieces[furthest->last->piece].path,
             archive->pieces[furthest->after->piece].path, wish->partition, furthest->next_index,
             reached);
    return -SKEIN_ECORRUPT;
}

int
start_choose(const struct archive *archive, const struct start_wish *wish, struct start *out_start,
             char out_why[512])
{
    struct reach furthest = {0};
    const struct archive_item *baseless = NULL;
    uint32_t chain_count = 0;
    *out_start = (struct start){0};
    for (struct archive_chain chain = {0}; archive_next_chain(archive, &chain);) {
        const struct history_chain *id = &chain.first->block.chain;
        bool has_base = false;
        if (id->partition != wish->partition)
            continue;
        out_start->has_other_chains = chain_count++ > 0;
        if ((wish->lineage && memcmp(id->lineage, wish->lineage, sizeof id->lineage) != 0) ||
            !(wish->is_founded || start_was_in_use(&chain, wish->time_ms)))
            continue;
        for (const struct archive_item *base = chain.first; base < chain.end; base++) {
            has_base |= base->block.kind == HISTORY_BASE;
            if (!may_serve(base, wish))
                continue;
            struct reach reach = follow(&chain, base, wish);
            if (!furthest.last || reach.time_ms >= furthest.time_ms)
                furthest = reach;
            if (reach.is_enough &&
                is_better(base, out_start->base, wish->time_ms - wish->lead_ms)) {
                out_start->chain = chain;
                out_start->base = base;
                out_start->reach_ms = reach.time_ms;
                out_start->watermark_ms = reach.after ? 0 : reach.watermark_ms;
            }
        }
        baseless = has_base ? baseless : chain.first;
    }
    if (out_start->base)
        return 0;
    if (!baseless || furthest.last || archive->piece_count == 1)
        return explain(archive, wish, &furthest, out_why);
    snprintf(
        out_why, 512,
        "a piece is missing before %.300s: no piece has the first checkpoint of partition %" PRIu32,
        archive->pieces[baseless->piece].path, wish->partition);
    return -SKEIN_ECORRUPT;
}
