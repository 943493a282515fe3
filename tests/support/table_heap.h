/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SUPPORT_TABLE_HEAP_H
#define SUPPORT_TABLE_HEAP_H

#include "base/arena.h"
#include "table/memtable.h"

/* What is in use of @arena, without the free part of @table's heap. That part would hide a copy of
 * a value, and the heap's growth would look like one. */
static inline size_t
memory_in_use(const struct mem_arena *arena, struct table *table)
{
    const struct heap *heap = NULL;
    if (!table->ops->disk)
        heap = BASE_CONTAINER_OF(table, struct memtable, base)->slabs.heap;
    return arena_used_bytes(arena) - (heap ? heap->free_bytes : 0);
}

#endif
