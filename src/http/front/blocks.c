/* SPDX-License-Identifier: Apache-2.0 */
#include "http/front/blocks.h"

#include <string.h>

#include "base/mem.h"
#include "core/stack/context.h"

#define CLASS_STEP_BYTES ((size_t)64)

#ifdef CONTEXT_ASAN
#define KEPT_BYTES_MAX ((size_t)1) /* recycling would hide a use after free */
#else
#define KEPT_BYTES_MAX ((size_t)1 << 20)
#endif

struct h2_block {
    struct h2_block *next;
    size_t bytes;
    _Alignas(16) char data[];
};

static struct h2_block *
block_of(void *data)
{
    return BASE_CONTAINER_OF(data, struct h2_block, data);
}

void *
h2_block_alloc(size_t bytes, void *arg)
{
    struct h2_blocks *blocks = arg;
    size_t class_index = bytes / CLASS_STEP_BYTES;
    struct h2_block *block = NULL;
    if (class_index < H2_BLOCK_CLASS_COUNT) {
        bytes = (class_index + 1) * CLASS_STEP_BYTES - 1;
        block = blocks ? blocks->free[class_index] : NULL;
    }
    if (block) {
        blocks->free[class_index] = block->next;
        blocks->kept_bytes -= bytes;
    } else {
        block = mem_alloc(sizeof(*block) + bytes);
        block->bytes = bytes;
    }
    return block->data;
}

void
h2_block_free(void *data, void *arg)
{
    struct h2_blocks *blocks = arg;
    if (!data)
        return;
    struct h2_block *block = block_of(data);
    size_t class_index = block->bytes / CLASS_STEP_BYTES;
    if (!blocks || class_index >= H2_BLOCK_CLASS_COUNT ||
        blocks->kept_bytes + block->bytes > KEPT_BYTES_MAX) {
        mem_free(block);
        return;
    }
    block->next = blocks->free[class_index];
    blocks->free[class_index] = block;
    blocks->kept_bytes += block->bytes;
}

void *
h2_block_calloc(size_t count, size_t bytes, void *blocks)
{
    return memset(h2_block_alloc(count * bytes, blocks), 0, count * bytes);
}

void *
h2_block_realloc(void *data, size_t bytes, void *blocks)
{
    if (data && block_of(data)->bytes >= bytes)
        return data;
    void *larger = h2_block_alloc(bytes, blocks);
    if (data)
        memcpy(larger, data, block_of(data)->bytes);
    h2_block_free(data, blocks);
    return larger;
}

void
h2_blocks_deinit(struct h2_blocks *blocks)
{
    for (size_t i = 0; i < H2_BLOCK_CLASS_COUNT; i++) {
        for (struct h2_block *block; (block = blocks->free[i]); mem_free(block))
            blocks->free[i] = block->next;
    }
    blocks->kept_bytes = 0;
}
