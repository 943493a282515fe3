/* SPDX-License-Identifier: Apache-2.0 */
#include "base/surplus.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "base/arena.h"
#include "base/mem.h"
#include "base/mem_cache.h"

#define BLOCK_COUNT_MAX 64
#define LIMIT_SHARE 128 /* for each thread */

struct kept {
    void *block;
    size_t bytes;
    unsigned sweep_count;
};

struct surplus {
    uint64_t (*read_limit)(void); /* NULL once `bytes_max` respects the limit */
    size_t count, bytes, bytes_max;
    struct kept blocks[BLOCK_COUNT_MAX]; /* the oldest first */
};

__thread bool surplus_needs_sweep;
static __thread struct surplus *own;
static atomic_bool is_forbidden;

void
surplus_begin(uint64_t (*read_limit)(void))
{
    if (!own && (own = calloc(1, sizeof(*own)))) {
        own->read_limit = read_limit;
        own->bytes_max = SURPLUS_BYTES_MAX;
    }
}

void
surplus_end(void)
{
    (void)surplus_flush();
    free(own);
    own = NULL;
}

void
surplus_forbid(void)
{
    is_forbidden = true;
}

bool
surplus_is_allowed(void)
{
    return own && !atomic_load_explicit(&is_forbidden, memory_order_relaxed);
}

static size_t
bytes_max(void)
{
    uint64_t limit_bytes = own->read_limit ? own->read_limit() : 0;
    own->read_limit = NULL;
    if (limit_bytes > 0)
        own->bytes_max = amount_min(limit_bytes / LIMIT_SHARE, own->bytes_max);
    return own->bytes_max;
}

bool
surplus_is_ample(void)
{
    return surplus_is_allowed() && bytes_max() == SURPLUS_BYTES_MAX;
}

static void *
remove_at(size_t index)
{
    struct kept *kept = &own->blocks[index];
    void *block = kept->block;
    own->bytes -= kept->bytes;
    memmove(kept, kept + 1, (--own->count - index) * sizeof(*kept));
    return block;
}

bool
surplus_sweep(void)
{
    if (!own)
        return false;
    for (size_t i = 0; i < own->count; i++)
        own->blocks[i].sweep_count++;
    while (own->count > 0 && own->blocks[0].sweep_count >= SURPLUS_SWEEP_COUNT)
        mem_free(remove_at(0));
    return own->count > 0;
}

bool
surplus_flush(void)
{
    bool has_blocks = own && own->count > 0;
    while (own && own->count > 0)
        mem_free(remove_at(own->count - 1));
    return has_blocks;
}

void
surplus_give(void *block, size_t bytes)
{
    /* The block may be larger than its user knows, because surplus_take may have provided it. */
    bool may_keep =
        bytes >= SURPLUS_BLOCK_BYTES_MIN && block && surplus_is_allowed() && !arena_owner(block);
    bytes = may_keep ? mem_cache_block_bytes(block) : 0;
    if (bytes < SURPLUS_BLOCK_BYTES_MIN || bytes > bytes_max() / 2) {
        mem_free(block);
        return;
    }
    while (own->count == BLOCK_COUNT_MAX || own->bytes + bytes > own->bytes_max)
        mem_free(remove_at(0));
    own->blocks[own->count++] = (struct kept){block, bytes};
    own->bytes += bytes;
    surplus_needs_sweep = true;
}

/* Of equal blocks it takes the newest, so that those beyond the need grow old. */
void *
surplus_take(size_t bytes)
{
    const struct kept *best = NULL;
    for (size_t i = 0; own && i < own->count; i++) {
        const struct kept *kept = &own->blocks[i];
        if (kept->bytes >= bytes && kept->bytes / 2 < bytes &&
            (!best || kept->bytes <= best->bytes))
            best = kept;
    }
    return best ? remove_at((size_t)(best - own->blocks)) : NULL;
}
