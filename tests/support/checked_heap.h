/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CHECKED_HEAP_H
#define CHECKED_HEAP_H

#include <stdio.h>
#include <sys/mman.h>

#include "base/arena.h"
#include "base/assert.h"
#include "base/mem.h"

/*
 * For tests: between checked_heap_begin and checked_heap_end this thread allocates from an arena
 * (base/arena.h), which shows leaks and uses of freed memory without a sanitizer.
 */

static inline struct mem_arena *
checked_heap(void)
{
    static struct mem_arena *arena;
    if (arena)
        return arena;
    uint8_t *map = mmap(NULL, 2 * ARENA_REGION_BYTES, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    skein_assert(map != MAP_FAILED);
    return arena = arena_init(map + -(uintptr_t)map % ARENA_REGION_BYTES, (size_t)1 << 30);
}

static inline void
checked_heap_begin(void)
{
    mem_arena_set_current(checked_heap());
}

/* checked_heap_end - whether everything has been freed. */
static inline bool
checked_heap_end(void)
{
    size_t used_bytes = arena_used_bytes(checked_heap());
    mem_arena_set_current(NULL);
    if (used_bytes > 0)
        fprintf(stderr, "%zu bytes were not freed\n", used_bytes);
    return used_bytes == 0;
}

#endif
