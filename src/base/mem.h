/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_MEM_H
#define BASE_MEM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"

/*
 * Memory of node code.
 *
 * Everything above base allocates here and nowhere else, because a node must be droppable as a
 * whole: the simulator crashes nodes, and a crash does not unwind. A thread has a current arena.
 * NULL (the real world) means the C library's allocator; the simulator sets each node's own arena
 * while that node runs (base/arena.h). A block is freed to where it came from whatever the current
 * arena is: the owner is found from the address.
 *
 * Two kinds of call:
 *   mem_alloc...      for sizes the program itself bounds: never NULL. When the machine is out of
 *                     memory the process ends with one clear line; it is crash-safe, so ending is
 *                     the honest answer.
 *   mem_try_alloc...  for sizes that come from a peer, a file or a user (after the limit check):
 *                     NULL when there is no memory; the caller answers -SKEIN_ENOMEM.
 *
 * Invariant: a zero-byte request gives a unique pointer that may be freed.
 */

struct mem_arena;

/* mem_alloc - @bytes uninitialised bytes, aligned to 16. Never NULL. */
void *mem_alloc(size_t bytes) __attribute__((malloc, returns_nonnull));
/* mem_zalloc - the same, zeroed. */
void *mem_zalloc(size_t bytes) __attribute__((malloc));
/* mem_realloc - grow or shrink; @p may be NULL. Never NULL. */
void *mem_realloc(void *p, size_t bytes);
/* mem_try_alloc - as mem_alloc, but NULL when there is no memory. */
void *mem_try_alloc(size_t bytes) __attribute__((malloc)) SKEIN_MUST_CHECK;
/* mem_try_realloc - as mem_realloc, but NULL (and @p left alone) when there is no memory. */
void *mem_try_realloc(void *p, size_t bytes) SKEIN_MUST_CHECK;
/* mem_alloc_aligned - @align a power of two up to 4096; for O_DIRECT buffers. Free with mem_free.
 */
void *mem_alloc_aligned(size_t align, size_t bytes) __attribute__((malloc));
/* mem_alloc_contiguous - a long-lived O_DIRECT buffer of up to 2 MiB, aligned to 4096. From 1 MiB
 * it is one huge page where the kernel gives one: a device then gets a request in one piece, not in
 * one for each page. Free with mem_free. */
void *mem_alloc_contiguous(size_t bytes) __attribute__((malloc));
/* mem_free - @p may be NULL. */
void mem_free(void *p);
/* mem_strdup - a copy of @text. Never NULL. */
char *mem_strdup(const char *text);

/*
 * mem_prefer_huge_pages - ask for transparent huge pages for what the heap grows by from now on.
 * For the main thread of a program, never for the library: it tunes malloc for the whole process,
 * which then keeps up to 32 MiB free at the top. That holds also where the kernel has no huge
 * pages to give. Only glibc's main heap is advised.
 */
void mem_prefer_huge_pages(void);

/*
 * mem_fail_at - for tests: the @nth call of mem_try_alloc or mem_try_realloc on this thread from
 * now on gives NULL; 0: none does. Returns how many there were since it was called before.
 * (mem_alloc and its kind do not fail, and do not count.)
 */
uint64_t mem_fail_at(uint64_t nth);

/* mem_exhausted - there is no memory for what must not be left out: the process ends, and says so
 * with @text. */
_Noreturn void mem_exhausted(const char *text);

/* mem_try_fails - one such call of an allocator of its own: whether it is the one that is to fail.
 */
bool mem_try_fails(void);

/* mem_on_exhausted - from now on @handler is called on this thread instead, and must not return:
 * the simulator ends the node and goes on. NULL: the process ends. */
void mem_on_exhausted(void (*handler)(void *owner), void *owner);

/* mem_arena_set_current - the arena the calling thread allocates from; NULL: the C library's.
 * Returns the previous one, so that calls nest. */
struct mem_arena *mem_arena_set_current(struct mem_arena *arena);

/* mem_grow_now - mem_grow's part that is seldom needed. */
void mem_grow_now(void *array, size_t *capacity, size_t element_bytes);

/*
 * mem_grow - make room for one more element in a growing array (amortised doubling).
 * @array: pointer to the array pointer; @capacity: its capacity in elements, updated; @count: the
 * elements in use; @element_bytes: the size of one.
 */
static inline void
mem_grow(void *array, size_t *capacity, size_t count, size_t element_bytes)
{
    if (count >= *capacity)
        mem_grow_now(array, capacity, element_bytes);
}

#define MEM_LINE_BYTES 64u

/* mem_prefetch - @bytes from @at on will be read soon. A hint to the processor, nothing is read. */
static inline __attribute__((always_inline)) void
mem_prefetch(const void *at, size_t bytes)
{
    for (size_t i = 0; i < bytes; i += MEM_LINE_BYTES)
        __builtin_prefetch((const char *)at + i);
    if (bytes > 0)
        __builtin_prefetch((const char *)at + bytes - 1);
}

#endif
