/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The log does not say which client sent a write, so a mistake is recognized by its pattern. Writes
 * are counted by family (row_family) and in short intervals (ticks), and are judged in three steps:
 *
 * 1. Each family is judged against its own usual rate. Its spikes are bursts. The rest is routine
 *    if it goes on for most of the time or keeps hitting the same keys, and otherwise it forms
 *    bursts between its pauses. Hot keys do not count when the routine is searched for spikes once
 *    more, so that they cannot hide a mass change.
 * 2. Families with few writes are pooled by command and judged again, because one mistake may hit
 *    keys of many kinds.
 * 3. Bursts of one command that begin and end together are one burst.
 */
#include "app/backup/history/bursts.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "base/hash/crc32c.h"
#include "base/mem.h"

#define TICK_SHIFT 5u /* 32 ms */
#define TICK_MS (UINT64_C(1) << TICK_SHIFT)
/* Beyond this many ticks, the ticks get longer, up to a second. After that, families are merged. */
#define TICK_COUNT_MAX ((size_t)1 << 19)
#define LONGER_TICK_STEPS 5u

/* A second is a spike if it has this many times its family's median count. */
#define SPIKE_FACTOR 3u

#define ORDER_OF(a, b) (((a) > (b)) - ((a) < (b)))

int
row_compare(const void *left, const void *right)
{
    const struct row *a = left, *b = right;
    int order = ORDER_OF(a->time_ms, b->time_ms);
    return order ? order : ORDER_OF(a->order, b->order);
}

static int
compare_pools(const void *left, const void *right)
{
    const struct burst *a = left, *b = right;
    return a->pool != b->pool ? ORDER_OF(a->pool, b->pool) : row_compare(a, b);
}

static void
sort(struct burst_list *bursts, int (*compare)(const void *, const void *))
{
    if (bursts->count > 1)
        qsort(bursts->list, bursts->count, sizeof *bursts->list, compare);
}

static void
append(struct burst_list *bursts, const struct burst *burst)
{
    mem_grow(&bursts->list, &bursts->capacity, bursts->count, sizeof *burst);
    bursts->list[bursts->count++] = *burst;
}

void
burst_join(struct burst *burst, const struct burst *other)
{
    if (burst->key_count == 0 && !burst->first.flushes) {
        *burst = *other;
        return;
    }
    enum harm harm = other->first.harm > burst->first.harm ? other->first.harm : burst->first.harm;
    uint8_t shared_bytes =
        row_shared_bytes(&burst->first, other->first.key, other->first.key_bytes);
    if (row_compare(other, burst) < 0)
        burst->first = other->first;
    burst->first.harm = harm;
    burst->first.prefix_bytes = (uint8_t)amount_min(shared_bytes, other->first.prefix_bytes);
    burst->last_ms = amount_max(burst->last_ms, other->last_ms);
    burst->key_count += other->key_count;
    burst->repeat_count += other->repeat_count;
    burst->quick_count += other->quick_count;
    burst->hot_count += other->hot_count;
    burst->db_mask |= other->db_mask;
    burst->creates |= other->creates;
    burst->fresh_count += other->fresh_count;
    burst->undone_count += other->undone_count;
    burst->touched_max = (uint32_t)amount_max(burst->touched_max, other->touched_max);
}

/* ---- families ---- */

/* The length of a key's stem, which is "app:user:" for "app:user:7f3a", "lock" for "lock17", and
 * empty for a random name. */
static size_t
stem_bytes(const uint8_t *key, size_t key_bytes)
{
    size_t at = 0, bytes = 0;
    for (unsigned count = 0; at < key_bytes && count < 2 && !isdigit(key[at]); at++) {
        if (ispunct(key[at]) && at > 0) {
            bytes = at + 1;
            count++;
        }
    }
    size_t end = at;
    while (end < key_bytes && isdigit(key[end]))
        end++;
    return bytes == 0 && end > at && end == key_bytes ? at : bytes;
}

uint32_t
key_stem(uint8_t db, const uint8_t *key, size_t bytes)
{
    return crc32c(db, key, stem_bytes(key, amount_min(bytes, KEY_SHOWN_BYTES)));
}

uint8_t
row_shared_bytes(const struct row *row, const uint8_t *key, size_t bytes)
{
    size_t end = amount_min(row->prefix_bytes, stem_bytes(key, amount_min(bytes, KEY_SHOWN_BYTES)));
    uint8_t at = 0;
    while (at < end && key[at] == row->key[at])
        at++;
    return at;
}

unsigned
row_size(const struct row *row)
{
    return row->touched_count >= BULK_KEYS ? 2 : row->touched_count > 1;
}

static uint32_t
command_hash(const struct row *row)
{
    return crc32c(row->flushes + 2u * row->is_transaction, row->name, strlen(row->name));
}

uint32_t
row_stem(const struct row *row)
{
    return key_stem(row->db, row->key, row->key_bytes);
}

/* The family of a flush ignores the key's stem, so that all of its parts get the same family. */
uint32_t
row_family(const struct row *row)
{
    if (row->flushes)
        return command_hash(row) ^ row->db;
    return command_hash(row) * 31 + ROW_SIZE_COUNT * row_stem(row) + row_size(row);
}

/* ---- counting ---- */

uint32_t
bursts_family_mask(const struct bursts *bursts)
{
    return UINT32_MAX >> amount_min(amount_less(bursts->coarseness, LONGER_TICK_STEPS), 31);
}

/* Ticks move when their array grows, so the slots hold indexes. With base/hash/table.h, counting a
 * write takes 9 % more instructions. */
static uint32_t *
find_slot(const struct bursts *bursts, const struct burst *tick)
{
    uint64_t shift = TICK_SHIFT + amount_min(bursts->coarseness, LONGER_TICK_STEPS);
    uint64_t interval = tick->first.time_ms >> shift;
    for (size_t at = crc32c(tick->family, &interval, sizeof interval);; at++) {
        uint32_t *slot = &bursts->slots[at % bursts->slot_count];
        const struct burst *other = *slot ? &bursts->ticks.list[*slot - 1] : NULL;
        if (!other || (other->family == tick->family && other->first.time_ms >> shift == interval))
            return slot;
    }
}

static void
count_tick(struct bursts *bursts, struct burst tick)
{
    tick.pool = tick.family &= bursts_family_mask(bursts);
    uint32_t *slot = find_slot(bursts, &tick);
    if (*slot) {
        burst_join(&bursts->ticks.list[*slot - 1], &tick);
        return;
    }
    append(&bursts->ticks, &tick);
    *slot = (uint32_t)bursts->ticks.count;
}

static void
grow_table(struct bursts *bursts)
{
    size_t count = bursts->ticks.count;
    if (count >= TICK_COUNT_MAX)
        bursts->coarseness++;
    else
        bursts->slot_count = 4 * count + 64;
    mem_free(bursts->slots);
    bursts->slots = mem_zalloc(bursts->slot_count * sizeof *bursts->slots);
    bursts->ticks.count = 0;
    for (size_t i = 0; i < count; i++)
        count_tick(bursts, bursts->ticks.list[i]);
}

void
bursts_see(struct bursts *bursts, uint64_t time_ms)
{
    if (bursts->first_second == 0 || time_ms / 1000 < bursts->first_second)
        bursts->first_second = time_ms / 1000;
    bursts->last_second = amount_max(bursts->last_second, time_ms / 1000);
}

void
bursts_add(struct bursts *bursts, const struct row *row)
{
    if (2 * bursts->ticks.count >= bursts->slot_count)
        grow_table(bursts);
    count_tick(bursts, (struct burst){*row, row->time_ms, row->key_count, row->repeat_count,
                                      row->quick_count, row->fresh_count, row->db_mask,
                                      row->touched_count, row->creates, .family = row_family(row)});
}

struct burst *
bursts_tick(struct bursts *bursts, uint32_t family, uint64_t time_ms)
{
    const struct burst tick = {.first.time_ms = time_ms,
                               .family = family & bursts_family_mask(bursts)};
    uint32_t number = bursts->slot_count ? *find_slot(bursts, &tick) : 0;
    return number ? &bursts->ticks.list[number - 1] : NULL;
}

/* ---- one family or pool ---- */

/* The ticks that are judged together, in the order of time. */
struct pool {
    struct bursts *bursts;
    struct burst *ticks;
    size_t count;
    bool is_final;    /* these ticks will not be pooled and judged again */
    bool counts_cold; /* count only the first write of each key, and no write of a hot key */
};

static uint64_t
weight_at(const struct pool *pool, size_t at)
{
    const struct burst *tick = &pool->ticks[at];
    if (!pool->counts_cold)
        return tick->key_count;
    return tick->label ? 0 : amount_less(tick->key_count, tick->repeat_count + tick->hot_count);
}

static uint64_t
second_of(const struct burst *tick)
{
    return tick->first.time_ms / 1000;
}

static uint64_t
pause_before(const struct burst *tick)
{
    return amount_less(tick->first.time_ms, tick[-1].last_ms);
}

/* The burst's keys, not counting a key that is written again within SHORT_PAUSE_MS. Many writes to
 * a few keys are not a mass change. */
static uint64_t
distinct_count(const struct burst *burst)
{
    return burst->key_count - burst->quick_count;
}

static bool
is_large(const struct burst *ticks, size_t count)
{
    uint64_t sum = 0;
    for (size_t i = 0, oldest = 0; i < count && sum < MANY_KEYS; i++) {
        sum += distinct_count(&ticks[i]);
        while (ticks[oldest].first.time_ms + 1000 < ticks[i].first.time_ms)
            sum -= distinct_count(&ticks[oldest++]);
    }
    return sum >= MANY_KEYS || ticks[0].first.flushes;
}

static struct burst
label_ticks(struct bursts *bursts, struct burst *ticks, size_t count)
{
    struct burst all = {0};
    bursts->label_count++;
    for (size_t i = 0; i < count; i++) {
        skein_assert(ticks[i].label == 0);
        ticks[i].label = bursts->label_count;
        burst_join(&all, &ticks[i]);
    }
    return all;
}

static uint64_t
median(uint64_t *numbers, size_t count)
{
    qsort(numbers, count, sizeof *numbers, numbers_compare);
    return numbers[(count - 1) / 2];
}

/* Sums the second that begins at tick @at. **Returns** the first tick of the next second. */
static size_t
sum_second(const struct pool *pool, size_t at, uint64_t *out_sum)
{
    size_t end = at;
    for (*out_sum = 0;
         end < pool->count && second_of(&pool->ticks[end]) == second_of(&pool->ticks[at]); end++)
        *out_sum += weight_at(pool, end);
    return end;
}

struct usual {
    size_t second_count;
    uint64_t per_second, per_tick;
};

static struct usual
find_usual(const struct pool *pool)
{
    uint64_t *sums = mem_alloc(2 * pool->count * sizeof *sums), *peaks = sums + pool->count;
    struct usual usual = {0};
    for (size_t at = 0, end; at < pool->count; at = end, usual.second_count++) {
        end = sum_second(pool, at, &sums[usual.second_count]);
        peaks[usual.second_count] = 0;
        for (size_t i = at; i < end; i++)
            peaks[usual.second_count] = amount_max(peaks[usual.second_count], weight_at(pool, i));
    }
    usual.per_second = median(sums, usual.second_count);
    usual.per_tick = median(peaks, usual.second_count);
    mem_free(sums);
    return usual;
}

/* Finds the end of a mass change that passes over its keys several times. **Returns** the last tick
 * of the repeats that follow @last without a pause, or @last if the repeats last as long as routine
 * writes do. */
static size_t
end_of_repeats(const struct pool *pool, size_t last)
{
    const struct burst *ticks = pool->ticks;
    size_t at = last;
    while (at + 1 < pool->count && !ticks[at + 1].label && ticks[at + 1].repeat_count > 0 &&
           pause_before(&ticks[at + 1]) < SHORT_PAUSE_MS)
        if (second_of(&ticks[++at]) >= second_of(&ticks[last]) + STEADY_SECONDS - 1)
            return last;
    return at;
}

/* Turns a spike into a burst. The spike lies in the ticks from @at to @end, but may begin and end
 * in the seconds around them. Its first and last writes may be too few to stand out, so the burst
 * gets one more tick on each side. */
static void
take_spike(struct pool *pool, size_t at, size_t end, uint64_t level)
{
    struct burst *ticks = pool->ticks;
    size_t first = at, last = end - 1;
    while (first < end && (weight_at(pool, first) <= level || ticks[first].label))
        first++;
    while (last > first && weight_at(pool, last) <= level)
        last--;
    if (first == end) { /* no single tick stands out from the routine */
        for (first = at; first < end && ticks[first].label;)
            first++;
        last = end - 1;
    }
    if (first == end)
        return;
    for (size_t i = first; i-- > 0 && !ticks[i].label &&
                           ticks[i].last_ms + SHORT_PAUSE_MS > ticks[first].first.time_ms;)
        first = weight_at(pool, i) > level ? i : first;
    for (size_t i = last + 1; i < pool->count && !ticks[i].label &&
                              ticks[i].first.time_ms < ticks[last].last_ms + SHORT_PAUSE_MS;
         i++)
        last = weight_at(pool, i) > level ? i : last;
    /* All keys are new to an application that has just started, although its rate is as usual. */
    if (pool->counts_cold && second_of(&ticks[first]) <= second_of(ticks) + 1 &&
        ticks->is_routine && last + 1 < pool->count &&
        pause_before(&ticks[last + 1]) < LONG_PAUSE_MS)
        return;
    if (pool->counts_cold)
        last = end_of_repeats(pool, last);
    if (first > 0 && !ticks[first - 1].label && pause_before(&ticks[first]) < TICK_MS)
        first--;
    if (last + 1 < pool->count && !ticks[last + 1].label &&
        pause_before(&ticks[last + 1]) < TICK_MS)
        last++;
    /* End the burst before any tick that already belongs to an earlier spike. */
    for (size_t i = first; i < last; i++)
        last = ticks[i + 1].label ? i : last;
    struct burst spike = label_ticks(pool->bursts, ticks + first, last + 1 - first);
    append(distinct_count(&spike) < BULK_KEYS ? &pool->bursts->small : &pool->bursts->large,
           &spike);
}

static void
take_spikes(struct pool *pool, const struct usual *usual)
{
    size_t begin = SIZE_MAX;
    for (size_t at = 0, end; at < pool->count; at = end) {
        uint64_t sum;
        end = sum_second(pool, at, &sum);
        bool is_spike = sum >= SPIKE_FACTOR * usual->per_second + MANY_KEYS;
        if (begin != SIZE_MAX && (!is_spike || pause_before(&pool->ticks[at]) >= LONG_PAUSE_MS)) {
            take_spike(pool, begin, at, 2 * usual->per_tick);
            begin = SIZE_MAX;
        }
        if (is_spike && begin == SIZE_MAX)
            begin = at;
    }
    if (begin != SIZE_MAX)
        take_spike(pool, begin, pool->count, 2 * usual->per_tick);
}

static struct burst
sum_unlabelled(const struct pool *pool)
{
    struct burst all = {0};
    for (size_t i = 0; i < pool->count; i++)
        if (!pool->ticks[i].label)
            burst_join(&all, &pool->ticks[i]);
    return all;
}

static bool
take_routine(struct pool *pool, const struct usual *usual)
{
    struct bursts *bursts = pool->bursts;
    struct burst all = sum_unlabelled(pool);
    /* An application that has started recently is judged by the time since then. */
    uint64_t since = pool->ticks->is_routine ? second_of(pool->ticks) : bursts->first_second;
    bool is_steady = usual->second_count >= STEADY_SECONDS &&
                     usual->second_count > (bursts->last_second - since) * 3 / 4;
    if (!is_steady && all.repeat_count <= all.key_count * 3 / 4)
        return false;
    pool->counts_cold = true;
    const struct usual cold =
        usual->second_count >= STEADY_SECONDS ? find_usual(pool) : (struct usual){0};
    take_spikes(pool, &cold);
    all = sum_unlabelled(pool);
    all.label = ++bursts->label_count;
    for (size_t i = 0; i < pool->count; i++) {
        pool->ticks[i].label = pool->ticks[i].label ? pool->ticks[i].label : all.label;
        pool->ticks[i].is_routine = true;
    }
    if (all.key_count >= MANY_KEYS)
        append(&bursts->routine, &all);
    return true;
}

static bool
is_stray(const struct burst *tick, uint64_t pause_ms, uint64_t average_count)
{
    bool is_apart = pause_ms >= SHORT_PAUSE_MS || tick->repeat_count == tick->key_count;
    return is_apart && tick->key_count < BULK_KEYS && 4 * tick->key_count < average_count;
}

static void
take_run(struct pool *pool, struct burst *ticks, size_t count)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < count; i++)
        sum += ticks[i].key_count;
    uint64_t average_count = ticks[0].first.flushes ? 0 : sum / count;
    for (; count > 1 && is_stray(ticks, pause_before(ticks + 1), average_count); count--)
        ticks++;
    while (count > 1 && is_stray(ticks + count - 1, pause_before(ticks + count - 1), average_count))
        count--;
    bool stands_out = is_large(ticks, count);
    if (!stands_out && !pool->is_final)
        return;
    const struct burst run = label_ticks(pool->bursts, ticks, count);
    append(stands_out ? &pool->bursts->large : &pool->bursts->small, &run);
}

static bool
begins_run(const struct burst *tick)
{
    bool follows_hot_key = 16 * distinct_count(tick - 1) < tick[-1].key_count;
    bool repeats = 2 * tick->repeat_count > tick->key_count || follows_hot_key;
    return tick->label || pause_before(tick) >= (repeats ? SHORT_PAUSE_MS : LONG_PAUSE_MS);
}

/* Whether the writes pass once over keys that were there before them, and still do so at about the
 * rate of a mass. An application returns to its keys, or works on keys that are new. */
static bool
is_sweep(const struct pool *pool, const struct usual *usual)
{
    const struct burst *first = pool->ticks, *last = first + pool->count - 1;
    uint64_t return_count = 0, new_tick_count = 0, last_count = 0;
    for (const struct burst *tick = first; tick <= last; tick++) {
        return_count += tick->repeat_count - tick->quick_count;
        new_tick_count += tick->first.created_ms > first->first.time_ms;
        if (tick->last_ms + 1000 >= last->last_ms)
            last_count += distinct_count(tick);
    }
    return return_count < BULK_KEYS && 4 * new_tick_count < pool->count &&
           2 * amount_min(last_count, usual->per_second) >= MANY_KEYS;
}

static void
judge_pool(struct pool *pool)
{
    struct burst *ticks = pool->ticks;
    if (!ticks[0].first.flushes) {
        const struct usual usual = find_usual(pool);
        /* A faulty loop does not become routine because nobody has stopped it yet. */
        if (is_sweep(pool, &usual))
            for (size_t i = 0; i < pool->count; i++)
                ticks[i].is_routine = false;
        if (usual.second_count >= STEADY_SECONDS)
            take_spikes(pool, &usual);
        if (take_routine(pool, &usual))
            return;
    }
    for (size_t at = 0, end; at < pool->count; at = end) {
        for (end = at + 1; !ticks[at].label && end < pool->count && !begins_run(&ticks[end]);)
            end++;
        if (!ticks[at].label)
            take_run(pool, ticks + at, end - at);
    }
}

/* ---- all families ---- */

static void
judge_pools(struct bursts *bursts, bool is_final)
{
    struct burst *ticks = bursts->ticks.list;
    sort(&bursts->ticks, compare_pools);
    for (size_t at = 0, end; at < bursts->ticks.count; at = end) {
        for (end = at + 1; end < bursts->ticks.count && ticks[end].pool == ticks[at].pool;)
            end++;
        if (!ticks[at].label)
            judge_pool(&(struct pool){bursts, ticks + at, end - at, is_final});
    }
}

/* Whether this write could also appear as a transaction. A node may run part of a client's pipeline
 * as transactions, and the log then does not show the original commands. */
static bool
may_be_in_transaction(const struct row *row)
{
    return row->within || row->touched_count > 1 || strcmp(row->name, "script") == 0;
}

/* Two bursts belong together if each covers at least half of the other's time. They also do if
 * they are on keys of one kind and are adjacent, as when a client deletes keys in chunks and the
 * last chunk is short. */
static bool
belong_together(const struct burst *a, const struct burst *b)
{
    const struct row *x = &a->first, *y = &b->first;
    uint64_t from_ms = amount_max(x->time_ms, y->time_ms);
    uint64_t until_ms = amount_min(a->last_ms, b->last_ms);
    uint64_t longer_ms = amount_max(a->last_ms - x->time_ms, b->last_ms - y->time_ms);
    bool is_alike = row_stem(x) == row_stem(y) && x->harm == y->harm && !x->flushes && !y->flushes;
    if (is_alike && (x->is_transaction || y->is_transaction) && may_be_in_transaction(x) &&
        may_be_in_transaction(y))
        return from_ms < until_ms + LONG_PAUSE_MS;
    /* If a node has run part of a pipeline as transactions, the rest runs as single commands,
     * before and among those transactions. */
    if (x->is_transaction && x->touched_count >= BULK_KEYS && !y->is_transaction &&
        row_stem(x) == row_stem(y) && strcmp(x->name, y->name) == 0)
        return b->last_ms <= a->last_ms && b->last_ms + SHORT_PAUSE_MS > x->time_ms &&
               y->time_ms + LONG_PAUSE_MS > x->time_ms;
    if (command_hash(x) != command_hash(y))
        return false;
    if (is_alike && row_size(x) != row_size(y))
        return from_ms <= until_ms + TICK_MS;
    if (b->key_count - b->repeat_count < BULK_KEYS) /* a burst this small may overlap by chance */
        return false;
    return from_ms <= until_ms && 2 * (until_ms - from_ms + 1) >= longer_ms + 1;
}

/* Merges @other into one of the first @count large bursts, if one is close in time and belongs
 * with it. Returns whether it did. */
static bool
absorb(struct burst_list *large, size_t count, const struct burst *other, uint32_t *labels)
{
    for (size_t i = count; i-- > 0;) {
        if (other->first.time_ms > large->list[i].last_ms + LONG_PAUSE_MS ||
            !belong_together(&large->list[i], other))
            continue;
        burst_join(&large->list[i], other);
        labels[other->label] = large->list[i].label;
        return true;
    }
    return false;
}

void
bursts_judge(struct bursts *bursts)
{
    struct burst_list *small = &bursts->small, *large = &bursts->large;
    struct burst *ticks = bursts->ticks.list;
    (void)numbers_sort(&bursts->ongoing);
    for (size_t i = 0; i < bursts->ticks.count; i++)
        ticks[i].is_routine = numbers_has(&bursts->ongoing, ticks[i].family);
    judge_pools(bursts, false);
    for (size_t i = 0; i < bursts->ticks.count; i++)
        ticks[i].pool = ticks[i].label ? 0 : command_hash(&ticks[i].first) | 1;
    judge_pools(bursts, true);

    uint32_t *labels = mem_zalloc((bursts->label_count + 1) * sizeof *labels);
    size_t count = 0;
    sort(large, row_compare);
    for (size_t i = 0; i < large->count; i++)
        if (!absorb(large, count, &large->list[i], labels))
            large->list[count++] = large->list[i];
    large->count = count;
    for (size_t i = 0; i < count; i++)
        labels[large->list[i].label] = large->list[i].label;
    for (size_t i = 0; i < small->count; i++)
        (void)absorb(large, count, &small->list[i], labels);
    for (size_t i = 0; i < bursts->ticks.count; i++) {
        ticks[i].label = labels[ticks[i].label];
        ticks[i].is_large = ticks[i].label != 0;
    }
    sort(&bursts->ticks, row_compare);
    sort(large, row_compare);
    sort(&bursts->routine, row_compare);
    mem_free(labels);
}

void
bursts_deinit(struct bursts *bursts)
{
    mem_free(bursts->ticks.list);
    mem_free(bursts->slots);
    mem_free(bursts->ongoing.list);
    mem_free(bursts->large.list);
    mem_free(bursts->small.list);
    mem_free(bursts->routine.list);
    *bursts = (struct bursts){0};
}
