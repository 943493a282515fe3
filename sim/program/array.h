/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_ARRAY_H
#define SIM_ARRAY_H

#include <string.h>

#include "base/mem.h"

/* A growing array in the C library's heap, whichever machine's arena is current. */
struct sim_array {
    void *items;
    size_t count, capacity;
};

/* sim_array_push - **Returns** a new, zeroed item. */
static inline void *
sim_array_push(struct sim_array *array, size_t item_bytes)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    mem_grow(&array->items, &array->capacity, array->count, item_bytes);
    mem_arena_set_current(arena);
    return memset((char *)array->items + array->count++ * item_bytes, 0, item_bytes);
}

static inline void
sim_array_deinit(struct sim_array *array)
{
    mem_free(array->items);
    *array = (struct sim_array){0};
}

#endif
