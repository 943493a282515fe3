/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Invariants:
 * - The blocks of a segment follow each other without a gap, up to the one with is_last.
 * - Each HEAP_FREE block is in the bin of its size. Unless it is the last, its last word repeats
 *   its size, and its successor has follows_free and is not HEAP_FREE.
 * - In the segment that is being evacuated, nothing ahead of the walk is merged or split, so the
 *   walk's position stays the start of a block. follows_free means nothing there.
 */
#include "table/heap.h"

#include <string.h>
#include <sys/mman.h>

#include "base/amount.h"
#include "base/have.h"
#include "base/mem.h"
#include "base/page.h"

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#else
#define ASAN_POISON_MEMORY_REGION(at, bytes) ((void)(at), (void)(bytes))
#define ASAN_UNPOISON_MEMORY_REGION(at, bytes) ((void)(at), (void)(bytes))
#endif

#define WORD_BYTES sizeof(struct heap_block)
#define BLOCK_WORDS_MIN 4u /* a struct heap_gap, and its size again */
#define BINS_PER_DOUBLING_LOG2 5u
/* 200 GB then need a tenth of the 65,530 mappings that Linux allows by default. */
#define SEGMENT_BYTES_MAX ((size_t)32 << 20)
/* A heap grows by this part of itself, until that is a huge page, and then by the second. */
#define SMALL_GROWTH_DIVISOR 8u
#define GROWTH_DIVISOR 32u
/* A segment has room for at least so many of the block that it is added for, or for exactly one. */
#define BLOCKS_PER_SEGMENT_MIN 8u
#define JUNK 0xdd
#define JUNK_BYTES_MAX 512u

struct heap_segment {
    struct heap *heap;
    struct skein_list link;
    uint64_t number;
    size_t bytes, used_bytes;
};

struct heap_gap {
    struct heap_block block;
    struct heap_gap *previous, *next;
};

_Static_assert(sizeof(struct heap_block) == 8 && sizeof(struct heap_segment) % 8 == 0, "words");

static struct heap_segment *
segment_of(struct heap_block *block)
{
    return (struct heap_segment *)(void *)(block - block->offset_words);
}

static struct heap_block *
first_block(struct heap_segment *segment)
{
    return (struct heap_block *)(segment + 1);
}

static struct heap_block *
next_block(struct heap_block *block)
{
    return block->is_last ? NULL : block + block->words;
}

/* ---- free blocks ---- */

static inline size_t
bin_of(uint32_t words)
{
    unsigned log2 = 31u - (unsigned)__builtin_clz(words | 1u << BINS_PER_DOUBLING_LOG2);
    unsigned shift = log2 - BINS_PER_DOUBLING_LOG2;
    return ((size_t)shift << BINS_PER_DOUBLING_LOG2) + (words >> shift);
}

/* The end of a segment is not written, so that its pages stay untouched until they are needed. */
static inline void
add_gap(struct heap *heap, struct heap_block *block)
{
    struct heap_gap *gap = (struct heap_gap *)(void *)block;
    size_t bin = bin_of(block->words);
    block->kind = HEAP_FREE;
    block->follows_free = false;
    if (!block->is_last) {
        block[block->words - 1] = *block;
        block[block->words].follows_free = true;
    }
    gap->previous = NULL;
    gap->next = heap->bins[bin];
    if (gap->next)
        gap->next->previous = gap;
    heap->bins[bin] = gap;
    heap->filled_bins[bin / 64] |= UINT64_C(1) << bin % 64;
}

static inline void
remove_gap(struct heap *heap, struct heap_block *block)
{
    struct heap_gap *gap = (struct heap_gap *)(void *)block;
    skein_assert(block->kind == HEAP_FREE);
    block->kind = HEAP_VACATED;
    if (gap->next)
        gap->next->previous = gap->previous;
    if (gap->previous) {
        gap->previous->next = gap->next;
        return;
    }
    size_t bin = bin_of(block->words);
    heap->bins[bin] = gap->next;
    if (!gap->next)
        heap->filled_bins[bin / 64] &= ~(UINT64_C(1) << bin % 64);
}

/* About the smallest free block of at least @words, or NULL. */
static inline struct heap_block *
find_gap(const struct heap *heap, uint32_t words)
{
    size_t bin = bin_of(words);
    if (heap->bins[bin] && heap->bins[bin]->block.words >= words)
        return &heap->bins[bin]->block;
    size_t at = bin / 64;
    uint64_t filled = heap->filled_bins[at] & ~UINT64_C(1) << bin % 64;
    while (!filled) {
        if (++at == BASE_COUNT_OF(heap->filled_bins))
            return NULL;
        filled = heap->filled_bins[at];
    }
    return &heap->bins[at * 64 + (size_t)__builtin_ctzll(filled)]->block;
}

static void
merge(struct heap_block *block, const struct heap_block *next)
{
    block->words += next->words;
    block->is_last = next->is_last;
}

/* ---- segments ---- */

static char *
map(size_t bytes)
{
    void *at = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    return at == MAP_FAILED ? NULL : at;
}

/* Unmapping the middle of a mapping fails if the process has too many. Its pages can still go. */
static void
unmap(void *at, size_t bytes)
{
    if (bytes > 0 && munmap(at, bytes) != 0)
        (void)madvise(at, bytes, MADV_DONTNEED);
}

static void *
map_segment(size_t bytes)
{
#if HAVE_HUGE_PAGES
    char *wide = bytes % HEAP_HUGE_PAGE_BYTES == 0 ? map(bytes + HEAP_HUGE_PAGE_BYTES) : NULL;
    if (wide) {
        /* The highest aligned part adjoins the previous segment, so the kernel merges the two. */
        size_t after_bytes = (uintptr_t)wide % HEAP_HUGE_PAGE_BYTES;
        char *aligned = wide + HEAP_HUGE_PAGE_BYTES - after_bytes;
        unmap(wide, (size_t)(aligned - wide));
        unmap(aligned + bytes, after_bytes);
        (void)madvise(aligned, bytes, MADV_HUGEPAGE);
        return aligned;
    }
#endif
    return map(bytes);
}

size_t
heap_step_bytes(const struct heap *heap)
{
    uint64_t bytes = heap->used_bytes / SMALL_GROWTH_DIVISOR;
    bool is_huge = bytes >= HEAP_HUGE_PAGE_BYTES ||
                   (heap->options.has_huge_pages && heap->used_bytes >= HEAP_HUGE_PAGE_BYTES / 4);
    size_t unit_bytes = is_huge ? HEAP_HUGE_PAGE_BYTES : heap->options.segment_bytes_min;
    if (is_huge)
        bytes = amount_min(heap->used_bytes / GROWTH_DIVISOR, SEGMENT_BYTES_MAX);
    return amount_max(bytes / unit_bytes, 1) * unit_bytes;
}

static bool
add_segment(struct heap *heap, size_t bytes)
{
    if (heap->options.maps)
        bytes = page_round_up(bytes);
    struct heap_segment *segment = heap->options.maps ? map_segment(bytes) : mem_try_alloc(bytes);
    if (!segment)
        return false;
    *segment = (struct heap_segment){.heap = heap, .number = ++heap->segment_total, .bytes = bytes};
    list_push_back(&heap->segments, &segment->link);
    *first_block(segment) = (struct heap_block){.words = (bytes - sizeof(*segment)) / WORD_BYTES,
                                                .offset_words = sizeof(*segment) / WORD_BYTES,
                                                .is_last = true};
    add_gap(heap, first_block(segment));
    heap->free_bytes += bytes;
    return true;
}

/* None of its blocks is in a bin. */
static void
remove_segment(struct heap *heap, struct heap_segment *segment)
{
    skein_assert(segment->used_bytes == 0);
    list_remove(&segment->link);
    heap->free_bytes -= segment->bytes;
    if (heap->spare == segment)
        heap->spare = NULL;
    ASAN_UNPOISON_MEMORY_REGION(segment, segment->bytes);
    if (heap->options.maps)
        unmap(segment, segment->bytes);
    else
        mem_free(segment);
}

static __attribute__((noinline)) bool
grow(struct heap *heap, size_t block_bytes)
{
    size_t step_bytes = heap_step_bytes(heap);
    size_t least_bytes = sizeof(struct heap_segment) + block_bytes;
    bool shares = block_bytes <= step_bytes / BLOCKS_PER_SEGMENT_MIN;
    if (!(shares && add_segment(heap, step_bytes)) && !add_segment(heap, least_bytes))
        return false;
    if (heap->options.on_change)
        heap->options.on_change(heap->options.arg);
    return true;
}

/* One empty segment stays, so that a value which comes and goes does not map one each time. */
static bool
keep_as_spare(struct heap *heap, struct heap_segment *segment)
{
    bool has_spare = heap->spare && heap->spare != segment && heap->spare->used_bytes == 0;
    if (has_spare || heap->is_closed ||
        segment->bytes > amount_max(heap_step_bytes(heap), HEAP_BLOCK_BYTES_MAX))
        return false;
    heap->spare = segment;
    return true;
}

struct heap *
heap_open(const struct heap_options *options)
{
    struct heap *heap = mem_zalloc(sizeof(*heap));
    skein_assert(options->segment_bytes_min >= 256 && options->segment_bytes_min % WORD_BYTES == 0);
    heap->options = *options;
    list_init(&heap->segments);
    return heap;
}

void
heap_close(struct heap *heap)
{
    if (!heap)
        return;
    (void)heap_evacuation_end(heap);
    heap->is_closed = true;
    if (heap->spare && heap->spare->used_bytes == 0) {
        remove_gap(heap, first_block(heap->spare));
        remove_segment(heap, heap->spare);
    }
    skein_assert((heap->used_bytes == 0) == list_is_empty(&heap->segments));
    if (heap->used_bytes == 0)
        mem_free(heap);
}

/* ---- blocks ---- */

/* Cuts @block, which is in no bin, to @words, if the rest can be a block. */
static inline void
split(struct heap *heap, struct heap_block *block, uint32_t words)
{
    uint32_t rest_words = block->words - words;
    ASAN_UNPOISON_MEMORY_REGION(block,
                                amount_min(block->words, words + BLOCK_WORDS_MIN) * WORD_BYTES);
    if (rest_words < BLOCK_WORDS_MIN) {
        if (!block->is_last)
            next_block(block)->follows_free = false;
        return;
    }
    block[words] = (struct heap_block){.words = rest_words,
                                       .offset_words = block->offset_words + words,
                                       .is_last = block->is_last};
    add_gap(heap, block + words);
    block->words = words;
    block->is_last = false;
}

void *
heap_acquire(struct heap *heap, enum heap_kind kind, size_t bytes)
{
    skein_assert(bytes <= HEAP_BLOCK_BYTES_MAX);
    uint32_t words = (uint32_t)amount_max(1 + (bytes + 7) / WORD_BYTES, BLOCK_WORDS_MIN);
    struct heap_block *block;
    do {
        block = find_gap(heap, words);
        if (block)
            remove_gap(heap, block);
        else if (!grow(heap, words * WORD_BYTES))
            return NULL;
    } while (!block || segment_of(block) == heap->evacuation.segment);
    split(heap, block, words);
    size_t block_bytes = block->words * WORD_BYTES;
    block->kind = kind;
    block->slack_bytes = block_bytes - WORD_BYTES - bytes;
    segment_of(block)->used_bytes += block_bytes;
    heap->used_bytes += block_bytes;
    heap->free_bytes -= block_bytes;
    return block + 1;
}

static void *
as_block(struct heap_block *from_malloc)
{
    if (!from_malloc)
        return NULL;
    *from_malloc = (struct heap_block){0};
    return from_malloc + 1;
}

void *
heap_alloc(struct heap *heap, enum heap_kind kind, size_t bytes)
{
    void *data = heap ? heap_acquire(heap, kind, bytes) : NULL;
    return data ? data : as_block(mem_alloc(WORD_BYTES + bytes));
}

void *
heap_try_alloc(struct heap *heap, enum heap_kind kind, size_t bytes)
{
    if (heap && mem_try_fails())
        return NULL;
    void *data = heap ? heap_acquire(heap, kind, bytes) : NULL;
    return data ? data : as_block(mem_try_alloc(WORD_BYTES + bytes));
}

/* The simulator and the sanitizer must notice the use of a block that was released or moved. */
static void
spoil(struct heap_block *block)
{
    memset(block + 1, JUNK, amount_min((block->words - 1) * WORD_BYTES, JUNK_BYTES_MAX));
    ASAN_POISON_MEMORY_REGION(block + BLOCK_WORDS_MIN - 1,
                              (block->words - BLOCK_WORDS_MIN) * WORD_BYTES);
}

static void
reuse(struct heap *heap, struct heap_segment *segment, struct heap_block *block)
{
    struct heap_block *next = next_block(block);
    if (next && next->kind == HEAP_FREE) {
        remove_gap(heap, next);
        merge(block, next);
    }
    if (block->follows_free) {
        struct heap_block *previous = block - block[-1].words;
        remove_gap(heap, previous);
        merge(previous, block);
        block = previous;
    }
    if (segment->used_bytes > 0 || keep_as_spare(heap, segment))
        add_gap(heap, block);
    else
        remove_segment(heap, segment);
}

void
heap_release(void *data)
{
    struct heap_block *block = heap_block_of(data);
    if (block->offset_words == 0) {
        mem_free(block);
        return;
    }
    struct heap_segment *segment = segment_of(block);
    struct heap *heap = segment->heap;
    size_t bytes = block->words * WORD_BYTES;
    skein_assert(block->kind > HEAP_VACATED && segment->used_bytes >= bytes);
    block->kind = HEAP_VACATED;
    segment->used_bytes -= bytes;
    heap->used_bytes -= bytes;
    heap->free_bytes += bytes;
    if (!heap->options.maps)
        spoil(block);
    if (segment == heap->evacuation.segment)
        return;
    reuse(heap, segment, block);
    heap->released_total += bytes;
    if (heap->is_closed) {
        if (heap->used_bytes == 0)
            mem_free(heap);
    } else if (heap->released_total >= heap->notify_at && heap->options.on_change) {
        heap->options.on_change(heap->options.arg);
    }
}

/* ---- evacuating ---- */

bool
heap_evacuation_begin(struct heap *heap, uint64_t number_max)
{
    struct heap_segment *sparsest = NULL;
    skein_assert(!heap->evacuation.segment);
    list_for_each (link, &heap->segments) {
        struct heap_segment *segment = LIST_ENTRY(link, struct heap_segment, link);
        size_t free_bytes = segment->bytes - segment->used_bytes;
        /* The newest is still being filled, and its blocks would only move to another new one. */
        bool is_filling = link == heap->segments.prev && free_bytes < heap_step_bytes(heap);
        if (is_filling || segment->number > number_max ||
            free_bytes < segment->bytes / HEAP_DENSE_DIVISOR)
            continue;
        if (!sparsest || (uint64_t)segment->used_bytes * sparsest->bytes <
                             (uint64_t)sparsest->used_bytes * segment->bytes)
            sparsest = segment;
    }
    if (sparsest)
        heap->evacuation = (struct heap_evacuation){sparsest, first_block(sparsest)};
    return sparsest != NULL;
}

void *
heap_evacuation_next(struct heap *heap)
{
    struct heap_evacuation *walk = &heap->evacuation;
    for (struct heap_block *block; (block = walk->next);) {
        if (block->kind == HEAP_FREE)
            remove_gap(heap, block);
        if (block->kind != HEAP_VACATED && block != walk->offered) {
            walk->offered = block;
            return block + 1;
        }
        walk->next = next_block(block);
        /* Merging behind the walk leaves heap_evacuation_end only a few blocks to look at. */
        if (block->kind != HEAP_VACATED)
            walk->vacated = NULL;
        else if (walk->vacated)
            merge(walk->vacated, block);
        else
            walk->vacated = block;
    }
    return NULL;
}

bool
heap_evacuation_end(struct heap *heap)
{
    struct heap_segment *segment = heap->evacuation.segment;
    struct heap_block *gap = NULL;
    if (!segment)
        return true;
    heap->evacuation = (struct heap_evacuation){0};
    for (struct heap_block *block = first_block(segment); block; block = next_block(block)) {
        if (block->kind == HEAP_FREE)
            remove_gap(heap, block);
        if (block->kind != HEAP_VACATED) {
            block->follows_free = false;
            if (gap)
                add_gap(heap, gap);
            gap = NULL;
        } else if (gap) {
            merge(gap, block);
        } else {
            gap = block;
        }
    }
    if (segment->used_bytes == 0) {
        remove_segment(heap, segment);
        return true;
    }
    if (gap)
        add_gap(heap, gap);
    segment->number = ++heap->segment_total;
    return false;
}
