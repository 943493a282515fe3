/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/extents.h"

#include <string.h>

#include "base/amount.h"
#include "base/mem.h"

/* The first extent that ends after @offset. */
static size_t
find(const struct sim_extents *set, uint64_t offset)
{
    size_t low = 0, high = set->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (set->list[middle].end <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void
insert(struct sim_extents *set, size_t at, uint64_t offset, uint64_t end)
{
    if (offset >= end)
        return;
    mem_grow(&set->list, &set->capacity, set->count, sizeof(set->list[0]));
    memmove(set->list + at + 1, set->list + at, (set->count++ - at) * sizeof(set->list[0]));
    set->list[at] = (struct sim_extent){offset, end};
    set->bytes += end - offset;
}

/* Takes out the extents from @at on that overlap or touch @range, and widens it to hold them. */
static struct sim_extent
take(struct sim_extents *set, size_t at, struct sim_extent range)
{
    size_t next = at;
    for (; next < set->count && set->list[next].offset <= range.end; next++) {
        range.offset = amount_min(range.offset, set->list[next].offset);
        range.end = amount_max(range.end, set->list[next].end);
        set->bytes -= set->list[next].end - set->list[next].offset;
    }
    if (next > at)
        memmove(set->list + at, set->list + next, (set->count - next) * sizeof(set->list[0]));
    set->count -= next - at;
    return range;
}

void
sim_extents_add(struct sim_extents *set, uint64_t offset, uint64_t end)
{
    if (offset >= end)
        return;
    size_t at = find(set, amount_less(offset, 1));
    struct sim_extent whole = take(set, at, (struct sim_extent){offset, end});
    insert(set, at, whole.offset, whole.end);
}

void
sim_extents_remove(struct sim_extents *set, uint64_t offset, uint64_t end)
{
    if (offset >= end)
        return;
    size_t at = find(set, offset);
    struct sim_extent whole = take(set, at, (struct sim_extent){offset, end});
    insert(set, at, end, whole.end);
    insert(set, at, whole.offset, offset);
}

uint64_t
sim_extents_missing(const struct sim_extents *set, uint64_t offset, uint64_t end)
{
    uint64_t bytes = end - offset;
    for (size_t i = find(set, offset); i < set->count && set->list[i].offset < end; i++)
        bytes -= amount_min(end, set->list[i].end) - amount_max(offset, set->list[i].offset);
    return bytes;
}
