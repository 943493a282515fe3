/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem_cache.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "base/have.h"
#include "base/page.h"

#if HAVE_MALLOPT
#include <malloc.h>
#endif

#if !defined(__has_feature)
#define __has_feature(name) 0 /* NOLINT(bugprone-reserved-identifier) */
#endif
#if !HAVE_MALLOPT || defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || \
    __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define CAN_CACHE 0
#else
#define CAN_CACHE 1
#endif

/*
 * A block of size class n has at least 16 * n + 8 bytes. These are the sizes that glibc allocates.
 */
#define CLASS_COUNT 65u

struct block {
    struct block *next;
};

struct cache {
    unsigned generation;
    struct {
        struct block *first;
        uint32_t count;
    } classes[CLASS_COUNT];
};

static atomic_bool is_enabled;
static atomic_uint generation;
/* The bytes of large blocks that were freed since the last flush and not allocated again. */
static atomic_size_t large_bytes;
static pthread_key_t key; /* only used to run on_thread_end when a thread exits */
static __thread struct cache *own;

static __attribute__((noinline)) void
empty(struct cache *cache)
{
    for (size_t i = 0; i < CLASS_COUNT; i++) {
        for (struct block *block; (block = cache->classes[i].first);) {
            cache->classes[i].first = block->next;
            free(block);
        }
        cache->classes[i].count = 0;
    }
    cache->generation = atomic_load_explicit(&generation, memory_order_relaxed);
}

static void
on_thread_end(void *cache)
{
    empty(cache);
    free(cache);
    own = NULL;
}

bool
mem_cache_enable(void)
{
    if (CAN_CACHE && !is_enabled)
        is_enabled = pthread_key_create(&key, on_thread_end) == 0;
    return is_enabled;
}

void
mem_cache_flush(void)
{
    atomic_fetch_add_explicit(&generation, 1, memory_order_relaxed);
    atomic_store_explicit(&large_bytes, 0, memory_order_relaxed);
    if (own)
        empty(own);
}

void
mem_cache_note_large(size_t bytes)
{
    size_t had = atomic_load_explicit(&large_bytes, memory_order_relaxed);
    while (had > 0 &&
           !atomic_compare_exchange_weak(&large_bytes, &had, had > bytes ? had - bytes : 0))
        continue;
}

/*
 * Frees a large block, and returns its pages to the system if too many free pages are retained
 * already. malloc itself keeps the pages of a free block unless the block lies at the heap's end.
 * malloc_trim is no alternative, because it returns all free pages while it holds malloc's lock,
 * which takes too long when gigabytes of values have been deleted.
 */
static __attribute__((noinline)) void
free_large(void *block, size_t bytes)
{
    if (atomic_load_explicit(&large_bytes, memory_order_relaxed) + bytes <=
        MEM_CACHE_LARGE_TOTAL_BYTES) {
        atomic_fetch_add_explicit(&large_bytes, bytes, memory_order_relaxed);
    } else {
        size_t skipped = -(uintptr_t)block % page_bytes();
        (void)madvise((char *)block + skipped, (bytes - skipped) / page_bytes() * page_bytes(),
                      MADV_DONTNEED);
    }
    free(block);
}

void *
mem_cache_take(size_t bytes)
{
    struct cache *cache = own;
    if (!cache || bytes > 16 * (CLASS_COUNT - 1) + 8)
        return NULL;
    size_t number = bytes <= 8 ? 1 : (bytes + 7) / 16;
    struct block *block = cache->classes[number].first;
    if (!block)
        return NULL;
    cache->classes[number].first = block->next;
    cache->classes[number].count--;
    return block;
}

size_t
mem_cache_block_bytes(void *block)
{
#if CAN_CACHE
    return malloc_usable_size(block);
#else
    return 0;
#endif
}

static size_t
class_of(void *block)
{
#if CAN_CACHE
    return (malloc_usable_size(block) - 8) / 16;
#else
    return CLASS_COUNT;
#endif
}

/* Creates this thread's cache. Returns NULL if there is no memory for it. */
static struct cache *
open_own(void)
{
    struct cache *cache = calloc(1, sizeof(*cache));
    if (cache && pthread_setspecific(key, cache) != 0) {
        free(cache);
        return NULL;
    }
    return own = cache;
}

/* Returns this thread's cache, which it first creates or empties, or NULL. */
static __attribute__((noinline, cold)) struct cache *
renew_own(void)
{
    struct cache *cache = own ? own : open_own();
    if (cache)
        empty(cache);
    return cache;
}

void
mem_cache_put(void *block)
{
    struct cache *cache = own;
    if (!cache || cache->generation != atomic_load_explicit(&generation, memory_order_relaxed))
        cache = is_enabled ? renew_own() : NULL;
    size_t number = cache ? class_of(block) : CLASS_COUNT;
    if (number == 0 || number >= CLASS_COUNT ||
        cache->classes[number].count == MEM_CACHE_BLOCKS_MAX) {
        if (number >= MEM_CACHE_LARGE_BYTES / 16)
            free_large(block, 16 * number);
        else
            free(block);
        return;
    }
    ((struct block *)block)->next = cache->classes[number].first;
    cache->classes[number].first = block;
    cache->classes[number].count++;
}
