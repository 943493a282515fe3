/* SPDX-License-Identifier: Apache-2.0 */
/* The owner of what structs point to: a list of blocks, or the memory of another owner. */
#include "core/type/type.h"

#include "base/mem.h"
#include "base/usage.h"

#define ALIGNMENT 16 /* which is also the room for a block's link to the previous one */
#define BLOCK_BYTES 1000
#define DEFAULT_BYTES_MAX ((size_t)64 << 20)

void *
type_alloc_block(const struct skein_arena *arena, size_t bytes)
{
    return arena && arena->bytes_max == SIZE_MAX ? mem_alloc(bytes) : mem_try_alloc(bytes);
}

void *
skein_arena_alloc(struct skein_arena *arena, size_t bytes)
{
    USAGE_NOT_NULL(arena);
    if (arena->alloc)
        return arena->alloc(arena->owner, bytes);
    if (bytes > SIZE_MAX / 2)
        return NULL;
    bytes = (bytes + !bytes + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
    size_t bytes_max = arena->bytes_max ? arena->bytes_max : DEFAULT_BYTES_MAX;
    if (arena->taken_bytes + bytes > bytes_max)
        return NULL;
    if (bytes > arena->free_bytes) {
        size_t room = bytes > BLOCK_BYTES ? bytes : BLOCK_BYTES;
        void **block = type_alloc_block(arena, ALIGNMENT + room);
        if (!block)
            return NULL;
        *block = arena->blocks;
        arena->blocks = block;
        arena->free = (char *)block + ALIGNMENT;
        arena->free_bytes = room;
    }
    arena->taken_bytes += bytes;
    arena->free_bytes -= bytes;
    arena->free += bytes;
    return arena->free - bytes;
}

void
skein_arena_deinit(struct skein_arena *arena)
{
    USAGE_NOT_NULL(arena);
    for (void **block; (block = arena->blocks); mem_free(block))
        arena->blocks = *block;
    arena->taken_bytes = arena->free_bytes = 0;
}

static void *
alloc_in_arena(void *arena, size_t bytes)
{
    return skein_arena_alloc(arena, bytes);
}

void
type_begin_json(struct skein_arena *arena, struct skein_json *json)
{
    *json = (struct skein_json){.alloc = alloc_in_arena, .owner = arena};
}
