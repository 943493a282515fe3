/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_NUMBERS_H
#define APP_HISTORY_NUMBERS_H

#include <stdlib.h>

#include "base/mem.h"

/* A set that one pass collects and the next pass searches. A zeroed set is empty. */
struct numbers {
    uint64_t *list; /* **Ownership**: mem_free. */
    size_t count, sorted_count, capacity;
};

static inline int
numbers_compare(const void *left, const void *right)
{
    const uint64_t *a = left, *b = right;
    return (*a > *b) - (*a < *b);
}

/* numbers_has - whether @number was added before the last numbers_sort. */
static inline bool
numbers_has(const struct numbers *set, uint64_t number)
{
    return set->list &&
           bsearch(&number, set->list, set->sorted_count, sizeof number, numbers_compare);
}

static inline void
numbers_add(struct numbers *set, uint64_t number)
{
    mem_grow(&set->list, &set->capacity, set->count, sizeof number);
    if (!numbers_has(set, number))
        set->list[set->count++] = number;
}

/* numbers_sort - **Returns** whether the set has grown since the last call. */
static inline bool
numbers_sort(struct numbers *set)
{
    if (set->count == set->sorted_count)
        return false;
    set->sorted_count = set->count;
    qsort(set->list, set->count, sizeof *set->list, numbers_compare);
    return true;
}

#endif
