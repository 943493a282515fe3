/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_MEM_CACHE_H
#define BASE_MEM_CACHE_H

#include <stdbool.h>
#include <stddef.h>

/*
 * A per-thread cache of recently freed small blocks, in front of malloc. glibc caches only seven
 * blocks of each size, while a server frees the blocks of all the requests of a commit at once, and
 * needs as many again for the next commit. Without this cache, most of them would take malloc's
 * slow path, through memory that is no longer in the CPU caches.
 *
 * A thread keeps at most MEM_CACHE_BLOCKS_MAX blocks of each size up to 1 KiB, about 8 MiB in all.
 */

#define MEM_CACHE_BLOCKS_MAX 256u

/*
 * mem_cache_enable - enable the cache for the whole process. Only the code that runs a program's
 * `main` calls this, once.
 * **Returns** false under a sanitizer, which must see every free, and without glibc.
 */
bool mem_cache_enable(void);
/*
 * mem_cache_flush - free this thread's cached blocks. Every other thread empties its cache when it
 * next frees a block.
 */
void mem_cache_flush(void);

/*
 * While the cache is enabled, freed blocks of at least MEM_CACHE_LARGE_BYTES keep their pages for
 * reuse, up to MEM_CACHE_LARGE_TOTAL_BYTES in all. The pages of further blocks return to the system
 * at once.
 */
#define MEM_CACHE_LARGE_BYTES ((size_t)1 << 20)
#define MEM_CACHE_LARGE_TOTAL_BYTES ((size_t)256 << 20)

/* mem_cache_block_bytes - the size of @block, which is from malloc. It is 0 where no block may be
 * kept: under a sanitizer, and without glibc. */
size_t mem_cache_block_bytes(void *block);

/* The rest is for mem.c. mem_cache_take - return a cached block of at least @bytes, or NULL. */
void *mem_cache_take(size_t bytes);
/* mem_cache_note_large - record that a large block is about to be allocated with malloc. */
void mem_cache_note_large(size_t bytes);
/* mem_cache_put - keep or free @block, which is from malloc. */
void mem_cache_put(void *block);

#endif
