/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/arena.h"
#include "base/have.h"
#include "base/mem_cache.h"
#include "base/mem_faults.h"
#include "base/mem_trim.h"
#include "base/surplus.h"

#if (HAVE_HUGE_PAGES && HAVE_MALLOPT) || defined(__GLIBC__)
#include <malloc.h>
#endif

#define ZERO_BY_HAND_BYTES_MAX 1024
#define HUGE_PAGE_BYTES ((size_t)2 << 20)
#define HEAP_STEP_BYTES (16 << 20)

static __thread struct mem_arena *current_arena;

struct mem_arena *
mem_arena_set_current(struct mem_arena *arena)
{
    struct mem_arena *previous = current_arena;
    current_arena = arena;
    return previous;
}

/*
 * Fault injection (mem_fail_at): the count of fallible allocations, and the number of the one that
 * is made to fail.
 */
static __thread uint64_t try_count;
static __thread uint64_t fail_at;
static __thread uint64_t fault_count;

uint64_t
mem_fail_at(uint64_t nth)
{
    uint64_t count = try_count;
    try_count = 0;
    fail_at = nth;
    return count;
}

static __thread void (*on_exhausted)(void *owner);
static __thread void *exhausted_owner;

void
mem_on_exhausted(void (*handler)(void *owner), void *owner)
{
    on_exhausted = handler;
    exhausted_owner = owner;
}

_Noreturn void
mem_exhausted(const char *text)
{
    if (on_exhausted)
        on_exhausted(exhausted_owner);
    base_die(__FILE__, __LINE__, text);
}

/*
 * The range of the C library's main heap that has been advised to use huge pages. Both are 0 unless
 * this thread has called mem_prefer_huge_pages.
 */
static __thread uintptr_t heap_begin, heap_end;
#if HAVE_HUGE_PAGES && HAVE_MALLOPT
static uintptr_t main_heap_begin; /* the same for all threads; set before others start */
#endif

void
mem_prefer_huge_pages(void)
{
#if HAVE_HUGE_PAGES && HAVE_MALLOPT
    /* The kernel provides a huge page only if its whole range is mapped at the first touch, so grow
     * the heap in large steps. Setting M_TOP_PAD stops malloc from raising the two thresholds
     * automatically, so set them too.
     */
    if (mallopt(M_TOP_PAD, HEAP_STEP_BYTES) && mallopt(M_MMAP_THRESHOLD, HEAP_STEP_BYTES) &&
        mallopt(M_TRIM_THRESHOLD, 2 * HEAP_STEP_BYTES))
        heap_begin = ((uintptr_t)sbrk(0) | (HUGE_PAGE_BYTES - 1)) + 1;
    main_heap_begin = heap_begin;
#endif
}

/* Repeats MADV_HUGEPAGE after the heap has grown, because the new part does not inherit it. */
static void
follow_heap(void)
{
#if HAVE_HUGE_PAGES && HAVE_MALLOPT
    uintptr_t end = (uintptr_t)sbrk(0);
    if (end > heap_end && end > heap_begin)
        (void)madvise((void *)heap_begin, end - heap_begin, MADV_HUGEPAGE);
    heap_end = end;
#else
    (void)heap_end;
#endif
}

void
mem_set_idle(bool is_idle)
{
#if HAVE_HUGE_PAGES && HAVE_MALLOPT
    uintptr_t end = (uintptr_t)sbrk(0);
    if (main_heap_begin && end > main_heap_begin)
        (void)madvise((void *)main_heap_begin, end - main_heap_begin,
                      is_idle ? MADV_NOHUGEPAGE : MADV_HUGEPAGE);
#endif
}

void
mem_trim(void)
{
    (void)surplus_flush();
    mem_cache_flush();
#ifdef __GLIBC__
    (void)malloc_trim(0);
#endif
}

static void
note_size(size_t bytes)
{
    if (bytes >= MEM_CACHE_LARGE_BYTES)
        mem_cache_note_large(bytes);
}

static __attribute__((noinline)) void *
take_large(size_t bytes)
{
    void *block = surplus_take(bytes);
    if (block)
        return block;
    note_size(bytes);
    block = malloc(bytes);
    return !block && surplus_flush() ? malloc(bytes) : block;
}

static void *
take(size_t bytes)
{
    if (current_arena)
        return arena_alloc(current_arena, 16, bytes);
    void *cached = mem_cache_take(bytes);
    if (cached)
        return cached;
    if (heap_begin)
        follow_heap();
    return bytes >= SURPLUS_BLOCK_BYTES_MIN ? take_large(bytes) : malloc(bytes ? bytes : 1);
}

bool
mem_try_fails(void)
{
    if (++try_count != fail_at)
        return false;
    fault_count++;
    return true;
}

uint64_t
mem_fault_count(void)
{
    return fault_count;
}

void *
mem_try_alloc(size_t bytes)
{
    return mem_try_fails() ? NULL : take(bytes);
}

void *
mem_alloc(size_t bytes)
{
    void *p = take(bytes);
    if (!p)
        mem_exhausted("out of memory");
    return p;
}

void *
mem_zalloc(size_t bytes)
{
    /* Use calloc only for large blocks. For small ones malloc and memset are faster, because calloc
     * bypasses the cache of freed blocks.
     */
    if (!current_arena && bytes > ZERO_BY_HAND_BYTES_MAX) {
        note_size(bytes);
        void *p = calloc(1, bytes);
        if (!p)
            mem_exhausted("out of memory");
        return p;
    }
    return memset(mem_alloc(bytes), 0, bytes);
}

/*
 * Like realloc, but moves a block of the main heap into the calling thread's heap. realloc grows a
 * block within its original heap. If another thread did that to a block of the main heap, such as
 * the buffer of a connection that it has borrowed, it would be the first to touch the new huge
 * pages, and the main thread's data would later lie on that thread's NUMA node.
 */
static void *
resize_in_own_heap(void *p, size_t bytes)
{
    note_size(bytes);
#if HAVE_HUGE_PAGES && HAVE_MALLOPT
    if (p && !heap_begin && main_heap_begin && (uintptr_t)p < (uintptr_t)sbrk(0)) {
        size_t had = malloc_usable_size(p);
        void *moved = malloc(bytes);
        if (moved) {
            memcpy(moved, p, had < bytes ? had : bytes);
            free(p);
        }
        return moved;
    }
#endif
    return realloc(p, bytes);
}

/* A buffer that grows moves into a kept block, whose pages are present already. */
static __attribute__((noinline)) void *
resize_large(void *p, size_t bytes)
{
    size_t had = surplus_is_allowed() ? mem_cache_block_bytes(p) : 0;
    /* realloc would cut off the rest of a kept block, which the buffer is about to grow into. */
    if (had >= bytes && had / 2 < bytes)
        return p;
    void *block = had > 0 && had < bytes ? surplus_take(bytes) : NULL;
    if (block) {
        memcpy(block, p, had);
        surplus_give(p, had);
        return block;
    }
    block = resize_in_own_heap(p, bytes);
    return !block && surplus_flush() ? resize_in_own_heap(p, bytes) : block;
}

static void *
retake(void *p, size_t bytes)
{
    if (!p)
        return take(bytes);
    struct mem_arena *owner = arena_owner(p);
    if (!owner && bytes >= SURPLUS_BLOCK_BYTES_MIN)
        return resize_large(p, bytes);
    if (!owner)
        return resize_in_own_heap(p, bytes ? bytes : 1);
    void *grown = arena_alloc(owner, 16, bytes);
    if (!grown)
        return NULL;
    size_t had = arena_block_bytes(p);
    memcpy(grown, p, had < bytes ? had : bytes);
    arena_free(owner, p);
    return grown;
}

void *
mem_try_realloc(void *p, size_t bytes)
{
    return mem_try_fails() ? NULL : retake(p, bytes);
}

void *
mem_realloc(void *p, size_t bytes)
{
    void *grown = retake(p, bytes);
    if (!grown)
        mem_exhausted("out of memory");
    return grown;
}

void *
mem_alloc_aligned(size_t align, size_t bytes)
{
    skein_assert(align >= 16 && align <= 4096 && (align & (align - 1)) == 0);
    void *p = NULL;
    note_size(bytes);
    if (current_arena)
        p = arena_alloc(current_arena, align, bytes);
    else if (posix_memalign(&p, align, bytes ? bytes : 1) != 0)
        p = NULL;
    if (!p)
        mem_exhausted("out of memory");
    return p;
}

void *
mem_alloc_contiguous(size_t bytes)
{
    skein_assert(bytes <= HUGE_PAGE_BYTES);
    void *p;
    if (current_arena || bytes < HUGE_PAGE_BYTES / 2 ||
        posix_memalign(&p, HUGE_PAGE_BYTES, HUGE_PAGE_BYTES) != 0)
        return mem_alloc_aligned(4096, bytes);
#if HAVE_HUGE_PAGES
    (void)madvise(p, HUGE_PAGE_BYTES, MADV_HUGEPAGE);
    /* Drop any small pages that remain from an earlier use of this range. */
    (void)madvise(p, HUGE_PAGE_BYTES, MADV_DONTNEED);
#endif
    return p;
}

/*
 * Returns the arena that owns @p, or NULL. The current arena is the usual case, so it is checked
 * first.
 */
static struct mem_arena *
owner_of(const void *p)
{
    uintptr_t region = (uintptr_t)p & ~(uintptr_t)(ARENA_REGION_BYTES - 1);
    return current_arena && region == (uintptr_t)current_arena ? current_arena : arena_owner(p);
}

void
mem_free(void *p)
{
    if (!p)
        return;
    struct mem_arena *owner = owner_of(p);
    if (owner)
        arena_free(owner, p);
    else
        mem_cache_put(p);
}

char *
mem_strdup(const char *text)
{
    size_t bytes = strlen(text) + 1;
    return memcpy(mem_alloc(bytes), text, bytes);
}

void
mem_grow_now(void *array, size_t *capacity, size_t element_bytes)
{
    size_t wanted = *capacity ? *capacity * 2 : 8;
    void **slot = array;
    *slot = mem_realloc(*slot, wanted * element_bytes);
    *capacity = wanted;
}
