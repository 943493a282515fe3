/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_MEM_CACHE_H
#define BASE_MEM_CACHE_H

#include <stdbool.h>
#include <stddef.h>

/*
 * Each thread's recently freed small blocks, in front of malloc. glibc keeps only seven of a size,
 * while a server frees those of all the requests of a commit at once, and needs as many again for
 * the next. The rest would take malloc's slow path, through memory that has left the caches.
 *
 * A thread keeps at most MEM_CACHE_BLOCKS_MAX blocks of each size up to 1 KiB, about 8 MiB in all.
 */

#define MEM_CACHE_BLOCKS_MAX 256u

/* mem_cache_enable - for the whole process. Only what runs a program's `main` calls it, once.
 * **Returns** false under a sanitizer, which must see every free, and without glibc. */
bool mem_cache_enable(void);
/* mem_cache_flush - free this thread's blocks. Other threads do so when they next free one. */
void mem_cache_flush(void);

/* While the cache is enabled, freed blocks of at least this size keep their pages for reuse only up
 * to the total. The pages of further ones return to the system at once. */
#define MEM_CACHE_LARGE_BYTES ((size_t)1 << 20)
#define MEM_CACHE_LARGE_TOTAL_BYTES ((size_t)256 << 20)

/* For mem.c. mem_cache_take - a block of at least @bytes, or NULL. */
void *mem_cache_take(size_t bytes);
/* mem_cache_note_large - a large block is about to be taken from malloc. */
void mem_cache_note_large(size_t bytes);
/* mem_cache_put - keep or free @block, which is from malloc. */
void mem_cache_put(void *block);

#endif
