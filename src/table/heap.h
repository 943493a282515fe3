/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_HEAP_H
#define TABLE_HEAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

/*
 * The memory of one table: its slabs, large records and nodes (docs/design/storage.md).
 *
 * A heap is a list of *segments*, each mapped from the system and divided into blocks of any size.
 * Free blocks merge with their neighbours and are kept in lists by size, as in TLSF (Masmano et
 * al., 2004), so acquiring and releasing take constant time. Unlike malloc, the heap knows what
 * kind of thing each block holds. It can therefore *evacuate* a sparse segment: the table moves the
 * blocks elsewhere, and the segment is unmapped.
 */

/* The largest block. Larger values come from malloc, so that they can be shared instead of
 * copied. */
#define HEAP_BLOCK_BYTES_MAX ((size_t)2 << 20)
#define HEAP_HUGE_PAGE_BYTES ((size_t)2 << 20)
/* A segment is not worth evacuating if less than 1/HEAP_DENSE_DIVISOR of it is free. */
#define HEAP_DENSE_DIVISOR 32u
#define HEAP_BIN_COUNT 640u

enum heap_kind {
    HEAP_FREE,
    HEAP_VACATED, /* free, but not to be reused, because its segment is being evacuated */
    HEAP_SLAB,
    HEAP_RECORD,
    HEAP_NODE,
    HEAP_ORPHAN, /* a record that has left its table, and that a reader still holds */
};

/* The header of each block. Sizes are in words of 8 bytes, and include this header. */
struct heap_block {
    uint32_t words : 23, slack_bytes : 9;
    /* The block's offset in its segment; 0 if the block is from malloc. */
    uint32_t offset_words : 23;
    uint32_t kind : 7, follows_free : 1, is_last : 1;
};

struct heap_options {
    size_t segment_bytes_min; /* does not apply to a segment for a single block */
    /* Get segments with mmap, instead of from mem_try_alloc. */
    bool maps;
    bool has_huge_pages; /* use huge pages even while the heap is small */
    /* Called after the heap has grown, and when released_total has reached notify_at. */
    void (*on_change)(void *arg);
    void *arg;
};

struct heap {
    struct heap_options options;
    uint64_t used_bytes, free_bytes;
    /* The bytes released so far, not counting evacuated blocks, and the total at which on_change is
     * called. */
    uint64_t released_total, notify_at;
    /* The number of segments ever added, which is also used to number them. */
    uint64_t segment_total;
    /* The rest is private. */
    struct skein_list segments;
    struct heap_segment *spare; /* an empty segment that is kept for reuse */
    struct heap_evacuation {
        struct heap_segment *segment; /* NULL if no evacuation is in progress */
        struct heap_block *next, *offered;
        struct heap_block *vacated; /* the block before `next`, if it is HEAP_VACATED */
    } evacuation;
    bool is_closed;
    uint64_t filled_bins[HEAP_BIN_COUNT / 64];
    struct heap_gap *bins[HEAP_BIN_COUNT];
};

struct heap *heap_open(const struct heap_options *options);
/* heap_close - close @heap, which may be NULL. Only HEAP_ORPHAN blocks may remain, and the heap is
 * freed with the last of them. */
void heap_close(struct heap *heap);

/* heap_acquire - allocate a block that is aligned to 8 bytes. Returns NULL if the heap cannot
 * grow. */
void *heap_acquire(struct heap *heap, enum heap_kind kind, size_t bytes) SKEIN_MUST_CHECK;
/* heap_alloc, heap_try_alloc - like mem_alloc and mem_try_alloc. They fall back to those functions
 * if @heap is NULL or cannot grow, and the block then never moves. */
void *heap_alloc(struct heap *heap, enum heap_kind kind, size_t bytes);
void *heap_try_alloc(struct heap *heap, enum heap_kind kind, size_t bytes) SKEIN_MUST_CHECK;
/* heap_release - free a block from heap_acquire, heap_alloc or heap_try_alloc. */
void heap_release(void *data);

static inline struct heap_block *
heap_block_of(const void *data)
{
    return (struct heap_block *)((uintptr_t)data - sizeof(struct heap_block));
}

/* heap_block_bytes - return the size that was passed to heap_acquire for this block. */
static inline size_t
heap_block_bytes(const void *data)
{
    const struct heap_block *block = heap_block_of(data);
    return ((size_t)block->words - 1) * 8 - block->slack_bytes;
}

/* heap_step_bytes - by how much the heap would grow now. */
size_t heap_step_bytes(const struct heap *heap);

/* heap_evacuation_begin - start evacuating the sparsest segment with a number up to @number_max. No
 * new block is placed there. Returns false if all those segments are dense. */
bool heap_evacuation_begin(struct heap *heap, uint64_t number_max);
/* heap_evacuation_next - return the next block of the segment being evacuated, or NULL at its end.
 * The caller moves its contents and releases it, or leaves it there. */
void *heap_evacuation_next(struct heap *heap);
/* heap_evacuation_end - unmap the segment being evacuated, if any. Returns false if blocks are left
 * in it, in which case it returns to use under a new number. */
bool heap_evacuation_end(struct heap *heap);

#endif
