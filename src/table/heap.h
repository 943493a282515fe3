/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_HEAP_H
#define TABLE_HEAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

/*
 * The memory of one table: its slabs, large records and nodes (docs/design/0062-memory-table.md).
 *
 * A heap is a list of *segments*, each mapped from the system and divided into blocks of any size.
 * Free blocks merge with their neighbours and are kept in lists by size, as in TLSF (Masmano et
 * al., 2004), so acquiring and releasing take constant time. Unlike malloc, the heap knows what
 * kind of thing each block holds. It can therefore *evacuate* a sparse segment: the table moves the
 * blocks elsewhere, and the segment is unmapped.
 */

/* Larger values come from malloc, so that they can be shared instead of copied. */
#define HEAP_BLOCK_BYTES_MAX ((size_t)2 << 20)
#define HEAP_HUGE_PAGE_BYTES ((size_t)2 << 20)
/* A segment is not worth evacuating if less than this part of it is free. */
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

/* What precedes each block. Sizes are in words of 8 bytes, and include this header. */
struct heap_block {
    uint32_t words : 23, slack_bytes : 9;
    uint32_t offset_words : 23; /* from its segment; 0: the block is from malloc */
    uint32_t kind : 7, follows_free : 1, is_last : 1;
};

struct heap_options {
    size_t segment_bytes_min; /* unless it is for a single block */
    bool maps;                /* otherwise segments come from mem_try_alloc */
    bool has_huge_pages;      /* even while it is small */
    /* Called after the heap has grown, and when released_total has reached notify_at. */
    void (*on_change)(void *arg);
    void *arg;
};

struct heap {
    struct heap_options options;
    uint64_t used_bytes, free_bytes;
    uint64_t released_total, notify_at; /* bytes; what an evacuation moves does not count */
    uint64_t segment_total;             /* ever added; it numbers them */
    /* The rest is private. */
    struct skein_list segments;
    struct heap_segment *spare; /* it was kept when it became empty */
    struct heap_evacuation {
        struct heap_segment *segment; /* NULL: there is none */
        struct heap_block *next, *offered;
        struct heap_block *vacated; /* the block before `next`, if it is HEAP_VACATED */
    } evacuation;
    bool is_closed;
    uint64_t filled_bins[HEAP_BIN_COUNT / 64];
    struct heap_gap *bins[HEAP_BIN_COUNT];
};

struct heap *heap_open(const struct heap_options *options);
/* heap_close - only orphans may be left. The last of them frees the heap. @heap may be NULL. */
void heap_close(struct heap *heap);

/* heap_acquire - a block that is aligned to 8. NULL: the heap cannot grow. */
void *heap_acquire(struct heap *heap, enum heap_kind kind, size_t bytes) SKEIN_MUST_CHECK;
/* heap_alloc, heap_try_alloc - as mem_alloc and mem_try_alloc. Those stand in if @heap is NULL or
 * cannot grow, and the block then never moves. */
void *heap_alloc(struct heap *heap, enum heap_kind kind, size_t bytes);
void *heap_try_alloc(struct heap *heap, enum heap_kind kind, size_t bytes) SKEIN_MUST_CHECK;
/* heap_release - of a block from any of the three. */
void heap_release(void *data);

static inline struct heap_block *
heap_block_of(const void *data)
{
    return (struct heap_block *)((uintptr_t)data - sizeof(struct heap_block));
}

/* heap_block_bytes - what heap_acquire was asked for. */
static inline size_t
heap_block_bytes(const void *data)
{
    const struct heap_block *block = heap_block_of(data);
    return ((size_t)block->words - 1) * 8 - block->slack_bytes;
}

/* heap_step_bytes - by how much the heap would grow now. */
size_t heap_step_bytes(const struct heap *heap);

/* heap_evacuation_begin - choose the sparsest segment with a number up to @number_max. Nothing new
 * is placed there. False: all of them are dense. */
bool heap_evacuation_begin(struct heap *heap, uint64_t number_max);
/* heap_evacuation_next - the next block of that segment, or NULL at its end. The caller moves its
 * contents and releases it, or leaves it there. */
void *heap_evacuation_next(struct heap *heap);
/* heap_evacuation_end - unmap the segment, if any. False: blocks are left in it, so it is in use
 * again, under a new number. */
bool heap_evacuation_end(struct heap *heap);

#endif
