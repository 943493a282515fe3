/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletions are counted for each second and each family: commands of about one size, on keys that
 * begin alike. A family that deletes for several seconds is judged by itself, against its own usual
 * rate. All the others are added up, because one mistake may hit keys of many kinds.
 */
#include "app/history/deletions.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "base/crc32c.h"
#include "base/mem.h"

#define STEADY_SECONDS 4u
/* A second with so many times its family's median stands out. */
#define SPIKE_FACTOR 3u

static int
compare_numbers(const void *left, const void *right)
{
    const uint64_t *a = left, *b = right;
    return (*a > *b) - (*a < *b);
}

static int
compare_beginnings(const void *left, const void *right)
{
    const struct burst *a = left, *b = right;
    int order = compare_numbers(&a->first.time_ms, &b->first.time_ms);
    return order ? order : compare_numbers(&a->first.order, &b->first.order);
}

static void
append(struct bursts *bursts, const struct burst *burst)
{
    mem_grow(&bursts->list, &bursts->capacity, bursts->count, sizeof *burst);
    bursts->list[bursts->count++] = *burst;
}

/* They are sorted by second, and flushes come after a second's other deletions. */
static void
add_second(struct bursts *bursts, const struct burst *added)
{
    const struct row *row = &added->first;
    uint64_t second = added->last_second;
    size_t low = 0, high = bursts->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const struct burst *burst = &bursts->list[middle];
        if (2 * burst->last_second + burst->first.flushes < 2 * second + row->flushes)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == bursts->count || bursts->list[low].last_second != second ||
        bursts->list[low].first.flushes != row->flushes) {
        mem_grow(&bursts->list, &bursts->capacity, bursts->count, sizeof *bursts->list);
        memmove(bursts->list + low + 1, bursts->list + low,
                (bursts->count++ - low) * sizeof *bursts->list);
        bursts->list[low] = (struct burst){*row, 0, second};
    }
    struct burst *burst = &bursts->list[low];
    burst->key_count += added->key_count;
    if (compare_beginnings(added, burst) < 0)
        burst->first = *row;
}

/* Of "app:user:7f3a" it is "app:user:", of "lock17" "lock", and of a random name nothing. */
static size_t
stem_bytes(const struct row *row)
{
    size_t at = 0, bytes = 0;
    for (unsigned count = 0; at < row->key_bytes && count < 2 && !isdigit(row->key[at]); at++) {
        if (ispunct(row->key[at]) && at > 0) {
            bytes = at + 1;
            count++;
        }
    }
    size_t end = at;
    while (end < row->key_bytes && isdigit(row->key[end]))
        end++;
    return bytes == 0 && end > at && end == row->key_bytes ? at : bytes;
}

/* The last two take the small and the large commands of all families that have found no place. */
static struct family *
family_of(struct deletions *deletions, const struct row *row)
{
    uint32_t hash = crc32c(2u * row->db + row_is_large(row), row->key, stem_bytes(row));
    for (size_t i = 0; i < FAMILY_COUNT_MAX - 2; i++) {
        struct family *family = &deletions->families[i];
        if (family->seconds.count == 0)
            family->hash = hash;
        if (family->hash == hash)
            return family;
    }
    return &deletions->families[FAMILY_COUNT_MAX - 2 + row_is_large(row)];
}

void
deletions_see(struct deletions *deletions, uint64_t time_ms)
{
    if (deletions->first_second == 0 || time_ms / 1000 < deletions->first_second)
        deletions->first_second = time_ms / 1000;
    deletions->last_second = amount_max(deletions->last_second, time_ms / 1000);
}

void
deletions_add(struct deletions *deletions, const struct row *row)
{
    add_second(row->flushes ? &deletions->large : &family_of(deletions, row)->seconds,
               &(struct burst){*row, row->key_count, row->time_ms / 1000});
}

/* Keeps the large ones, and joins those of consecutive seconds. A slow second before one may be its
 * beginning. */
static void
merge_bursts(struct bursts *bursts)
{
    struct burst previous = {0};
    size_t count = 0;
    for (size_t i = 0; i < bursts->count; i++) {
        struct burst burst = bursts->list[i], *last = count ? &bursts->list[count - 1] : NULL;
        bool is_large = burst.first.flushes || burst.key_count >= MANY_KEYS;
        bool continues = last && !burst.first.flushes && !last->first.flushes &&
                         last->last_second + 1 == burst.last_second &&
                         previous.key_count >= MANY_KEYS;
        bool follows_start = !burst.first.flushes && previous.key_count > 0 &&
                             previous.last_second + 1 == burst.last_second && !continues &&
                             previous.key_count + burst.key_count >= MANY_KEYS &&
                             previous.first.time_ms % 1000 >= 500;
        const struct burst own = burst;
        if (follows_start) {
            burst.first = previous.first;
            burst.key_count += previous.key_count;
        }
        if (continues) {
            last->key_count += burst.key_count;
            last->last_second = burst.last_second;
        } else if ((is_large || follows_start) &&
                   !(last && row_is_copy(&last->first, &burst.first))) {
            bursts->list[count++] = burst;
        }
        previous = own;
    }
    bursts->count = count;
}

/* A mistake among keys of the same kind may have begun late in the second before its spike. Too
 * early a write loses less than too late a one. */
static void
take_spikes(struct bursts *seconds, struct bursts *spikes)
{
    uint64_t *counts = mem_alloc(seconds->count * sizeof *counts);
    for (size_t i = 0; i < seconds->count; i++)
        counts[i] = seconds->list[i].key_count;
    qsort(counts, seconds->count, sizeof *counts, compare_numbers);
    uint64_t usual_count = counts[(seconds->count - 1) / 2];
    mem_free(counts);
    for (size_t i = 0; i < seconds->count; i++) {
        struct burst *second = &seconds->list[i], spike = *second;
        if (second->key_count < SPIKE_FACTOR * usual_count + MANY_KEYS)
            continue;
        spike.key_count -= usual_count;
        second->key_count = usual_count;
        if (i > 0 && second[-1].last_second + 1 == second->last_second)
            spike.first = second[-1].first;
        add_second(spikes, &spike);
    }
}

/* It is routine if it goes on for most of the listed time. Otherwise its own bursts remain. */
static void
judge_steady(struct deletions *deletions, struct bursts *seconds)
{
    if (seconds->count <= (deletions->last_second - deletions->first_second) * 3 / 4) {
        merge_bursts(seconds);
        return;
    }
    struct burst all = {seconds->list[0].first, 0, seconds->list[seconds->count - 1].last_second};
    for (size_t i = 0; i < seconds->count; i++)
        all.key_count += seconds->list[i].key_count;
    if (all.key_count >= MANY_KEYS)
        append(&deletions->routine, &all);
    seconds->count = 0;
}

void
deletions_judge(struct deletions *deletions)
{
    struct bursts *large = &deletions->large;
    for (size_t i = 0; i < FAMILY_COUNT_MAX; i++) {
        struct bursts *seconds = &deletions->families[i].seconds;
        if (seconds->count >= STEADY_SECONDS) {
            take_spikes(seconds, large);
            judge_steady(deletions, seconds);
            continue;
        }
        for (size_t k = 0; k < seconds->count; k++)
            add_second(large, &seconds->list[k]);
        seconds->count = 0;
    }
    merge_bursts(large);
    for (size_t i = 0; i < FAMILY_COUNT_MAX; i++)
        for (size_t k = 0; k < deletions->families[i].seconds.count; k++)
            append(large, &deletions->families[i].seconds.list[k]);
    if (large->count > 1)
        qsort(large->list, large->count, sizeof *large->list, compare_beginnings);
}

void
deletions_deinit(struct deletions *deletions)
{
    for (size_t i = 0; i < FAMILY_COUNT_MAX; i++)
        mem_free(deletions->families[i].seconds.list);
    mem_free(deletions->large.list);
    mem_free(deletions->routine.list);
}
