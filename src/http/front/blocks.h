/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_H2_BLOCKS_H
#define HTTP_H2_BLOCKS_H

#include <stddef.h>

/*
 * nghttp2 makes about ten small allocations for each request. A burst of requests overflows the few
 * blocks that malloc keeps at hand, so a server keeps the freed ones itself, and its own streams
 * with them. Zeroed is empty.
 */

#define H2_BLOCK_CLASS_COUNT 40

struct h2_blocks {
    struct h2_block *free[H2_BLOCK_CLASS_COUNT];
    size_t kept_bytes;
};

/* These are the functions of nghttp2_mem. @blocks may be NULL, and then nothing is kept. Like
 * mem_alloc, they do not fail. */
void *h2_block_alloc(size_t bytes, void *blocks);
void *h2_block_calloc(size_t count, size_t bytes, void *blocks);
void *h2_block_realloc(void *data, size_t bytes, void *blocks);
void h2_block_free(void *data, void *blocks);

void h2_blocks_deinit(struct h2_blocks *blocks);

#endif
