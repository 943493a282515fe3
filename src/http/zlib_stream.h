/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_ZLIB_STREAM_H
#define HTTP_ZLIB_STREAM_H

#define ZLIB_CONST
#include <zlib.h>

#include "base/mem.h"

/* zlib on Skein's allocator, so that a simulated crash frees its memory. */

static inline void *
http_zlib_allocate(void *opaque, unsigned count, unsigned bytes)
{
    return mem_try_alloc((size_t)count * bytes);
}

static inline void
http_zlib_release(void *opaque, void *memory)
{
    mem_free(memory);
}

static inline z_stream
http_zlib_stream(const void *input, size_t count)
{
    skein_assert(count <= UINT32_MAX);
    return (z_stream){.next_in = input,
                      .avail_in = (unsigned)count,
                      .zalloc = http_zlib_allocate,
                      .zfree = http_zlib_release};
}

/* zlib clears tables in proportion to its window, so a short message gets a small one. */
static inline int
http_zlib_window_bits(size_t count, int bits_max)
{
    while (bits_max > 9 && ((size_t)1 << (bits_max - 2)) > count)
        bits_max--;
    return bits_max;
}

#endif
