/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns a suspected burst into a selection: a span of time, a prefix and databases. The burst only
 * says where to look. Within the span, all writes of its command on such keys are taken, except
 * those of a size that also occurs around the span, which may be the application's. Nothing here
 * needs to be right for the report to be true, because damage.c counts whatever is not taken.
 */
#include "app/backup/history/mistake.h"
#include "base/amount.h"

/* Batches up to this far apart are reported together, although they are not undone together. */
#define REPORTED_PAUSE_MS 30000u
/* Writes that occur in this many ticks around the span probably occur within it too. */
#define HABIT_COUNT 3u

bool
selection_covers(const struct burst *span, uint8_t db, struct kv_arg key)
{
    size_t bytes = span->first.prefix_bytes;
    return (span->db_mask >> db & 1) && key.count >= bytes &&
           (bytes == 0 || memcmp(key.data, span->first.key, bytes) == 0);
}

/* Whether @tick has the command and the kind of keys of @burst. */
static bool
is_alike(const struct burst *burst, const struct burst *tick)
{
    const struct row *a = &burst->first, *b = &tick->first;
    if (tick->label == burst->label || a->flushes || b->flushes)
        return tick->label == burst->label;
    return strcmp(a->name, b->name) == 0 &&
           selection_covers(burst, b->db, (struct kv_arg){b->key, b->key_bytes}) &&
           (a->prefix_bytes > 0 || b->prefix_bytes == 0 || row_stem(a) == row_stem(b));
}

/* A command that hits the same keys again is a later write, or another mistake. */
static bool
is_fresh(const struct burst *burst)
{
    return burst->fresh_count > 0 &&
           2 * burst->fresh_count >= burst->key_count - burst->quick_count;
}

struct burst
selection_span(const struct bursts *bursts, const struct burst *burst, uint64_t from_ms,
               uint64_t pause_ms_max)
{
    struct burst span = *burst;
    uint64_t longest_ms = 0, previous_ms = UINT64_MAX;
    size_t count = bursts->ticks.count;
    /* Go forward, back and forward again, because each direction may find a longer pause. */
    for (size_t step = 0; step < 3 * count; step++) {
        bool goes_back = step / count == 1;
        const struct burst *tick =
            &bursts->ticks.list[goes_back ? 2 * count - 1 - step : step % count];
        if (!is_alike(burst, tick) || (tick->is_routine && !tick->is_large))
            continue;
        uint64_t time_ms = tick->first.time_ms;
        uint64_t pause_ms = goes_back ? amount_less(span.first.time_ms, tick->last_ms)
                                      : amount_less(time_ms, span.last_ms);
        if (step < count && time_ms >= span.first.time_ms && tick->last_ms <= span.last_ms) {
            longest_ms = amount_max(longest_ms, amount_less(time_ms, previous_ms));
            previous_ms = tick->last_ms;
        }
        bool extends = goes_back ? time_ms < span.first.time_ms && is_fresh(burst)
                                 : tick->last_ms > span.last_ms;
        /* A few single writes belong to the loop only if they keep its pace. */
        bool is_batch = tick->is_large || tick->touched_max > 1 || tick->fresh_count >= BULK_KEYS;
        if (!extends || !is_fresh(tick) || time_ms < from_ms || pause_ms > pause_ms_max ||
            (!is_batch && pause_ms > SHORT_PAUSE_MS + 2 * longest_ms))
            continue;
        longest_ms = amount_max(longest_ms, is_batch ? pause_ms : 0);
        burst_join(&span, tick);
    }
    return span;
}

static uint64_t
distance_from(const struct mistake *mistake, const struct burst *tick)
{
    return amount_max(amount_less(mistake->from_ms, tick->last_ms),
                      amount_less(tick->first.time_ms, mistake->until_ms));
}

/* A script may go through several prefixes or databases, or update an index as it goes. So its
 * command near the span, and any command within it, is reported on all keys, unless it is routine
 * at other times too. */
static void
find_nearby(const struct burst_list *ticks, struct mistake *mistake)
{
    struct numbers routine = {0};
    for (size_t i = 0; i < ticks->count; i++)
        if (ticks->list[i].is_routine && distance_from(mistake, &ticks->list[i]) > FOLLOW_MS)
            numbers_add(&routine, ticks->list[i].family);
    (void)numbers_sort(&routine);
    for (size_t i = 0; i < ticks->count; i++) {
        const struct burst *tick = &ticks->list[i];
        bool has_command = strcmp(tick->first.name, mistake->span.first.name) == 0;
        if (distance_from(mistake, tick) <= (has_command ? NEAR_MS : 0) &&
            !numbers_has(&routine, tick->family))
            numbers_add(&mistake->nearby, tick->family);
    }
    (void)numbers_sort(&mistake->nearby);
    mem_free(routine.list);
}

void
selection_propose(const struct bursts *bursts, const struct burst *burst, bool is_named,
                  struct mistake *mistake)
{
    const struct burst near = selection_span(bursts, burst, 0, REPORTED_PAUSE_MS);
    /* The longer the span is, the rarer the writes that may have fallen into it. */
    uint64_t margin_ms = CHAIN_MS + 10 * (mistake->until_ms - mistake->from_ms);
    uint32_t counts[ROW_SIZE_COUNT] = {0}, fresh_counts[ROW_SIZE_COUNT] = {0};
    uint32_t largest[ROW_SIZE_COUNT] = {0};
    mistake->near_from_ms = amount_less(near.first.time_ms, NEAR_MS);
    mistake->is_running = mistake->until_ms >= mistake->ongoing_ms;
    mistake->near_until_ms = mistake->is_running ? UINT64_MAX : near.last_ms + NEAR_MS;
    mistake->family_mask = bursts_family_mask(bursts);
    mistake->span.key_count = 0;
    for (size_t i = 0; i < bursts->ticks.count; i++) {
        const struct burst *tick = &bursts->ticks.list[i];
        uint64_t distance_ms = distance_from(mistake, tick);
        unsigned size = row_size(&tick->first);
        if (!is_alike(burst, tick) || distance_ms > margin_ms)
            continue;
        if (distance_ms == 0) {
            numbers_add(&mistake->families, tick->family);
            mistake->span.key_count += tick->key_count;
        }
        if ((distance_ms == 0 || tick->is_large) && tick->last_ms < mistake->ongoing_ms)
            continue;
        /* A loop that is still running casts doubt on its keys, but is taken. */
        fresh_counts[size] += tick->fresh_count > 0 && (tick->is_routine || !tick->is_large);
        largest[size] = (uint32_t)amount_max(largest[size], tick->touched_max);
        mistake->is_shared[size] |= ++counts[size] >= HABIT_COUNT || tick->fresh_count > 0;
        /* An operator who names the first write of a burst selects the writes of that size. */
        if (fresh_counts[size] >= HABIT_COUNT && !(is_named && size == row_size(&burst->first)))
            mistake->touched_min[size] = 2 * largest[size];
    }
    (void)numbers_sort(&mistake->families);
    find_nearby(&bursts->ticks, mistake);
}

bool
mistake_has(const struct mistake *mistake, const struct kv_write *write, const struct row *row,
            uint64_t slack_ms)
{
    uint64_t time_ms = write->time_ms;
    if (numbers_has(&mistake->identities, write->identity))
        return true;
    if (write->is_signed || row->touched_count == 0)
        return false;
    if (time_ms < mistake->from_ms || time_ms > mistake->until_ms + slack_ms)
        return false;
    if (mistake->has_all_writes)
        return time_ms <= mistake->until_ms;
    uint32_t family = row_family(row);
    if (numbers_has(&mistake->companions, family))
        return true;
    return time_ms >= mistake->span.first.time_ms && time_ms <= mistake->span.last_ms + slack_ms &&
           numbers_has(&mistake->families, family & mistake->family_mask) &&
           row->touched_count >= mistake->touched_min[row_size(row)];
}
