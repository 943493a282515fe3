/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/reads/forwarded.h"

#include "base/mem.h"
#include "base/prng.h"

static uint64_t
scramble(uint64_t value)
{
    struct prng prng;
    prng_init(&prng, value);
    return prng_next(&prng);
}

/* Removes the answered and the lost reads. At least half of the array is free afterwards, so this
 * costs constant time for each read. */
static void
make_space(struct forwarded_reads *forwarded)
{
    size_t kept_count = 0;
    for (size_t i = 0; i < forwarded->count; i++) {
        const struct forwarded_read read = forwarded->reads[i];
        if (!read.is_answered && forwarded->number_last - read.number < FORWARDED_READS_WINDOW)
            forwarded->reads[kept_count++] = read;
    }
    forwarded->count = kept_count;
    mem_grow(&forwarded->reads, &forwarded->capacity, 2 * kept_count, sizeof *forwarded->reads);
}

uint64_t
forwarded_reads_add(struct forwarded_reads *forwarded, uint64_t context)
{
    if (forwarded->number_last == 0)
        forwarded->id_base = scramble(scramble(forwarded->seed) + context);
    forwarded->number_last++;
    if (forwarded->count == forwarded->capacity)
        make_space(forwarded);
    forwarded->reads[forwarded->count++] =
        (struct forwarded_read){.number = forwarded->number_last, .context = context};
    return forwarded->id_base + forwarded->number_last;
}

bool
forwarded_reads_answer(struct forwarded_reads *forwarded, uint64_t id, uint64_t *out_context)
{
    uint64_t number = id - forwarded->id_base;
    size_t low = 0, high = forwarded->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (forwarded->reads[middle].number < number)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == forwarded->count)
        return false;
    struct forwarded_read *read = &forwarded->reads[low];
    if (read->number != number || read->is_answered)
        return false;
    read->is_answered = true;
    *out_context = read->context;
    return true;
}

void
forwarded_reads_drop(struct forwarded_reads *forwarded)
{
    forwarded->count = 0;
}

void
forwarded_reads_deinit(struct forwarded_reads *forwarded)
{
    mem_free(forwarded->reads);
}
