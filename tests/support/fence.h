/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TEST_FENCE_H
#define TEST_FENCE_H

#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

#include "base/assert.h"

/* For tests: a place for a copy that is followed by unreadable memory, so that a read past its end
 * crashes. A fence is zeroed at first, and lasts as long as the process. */

#define FENCE_BYTES ((size_t)64 << 10) /* a multiple of every page size */

struct fence {
    uint8_t *pages;
};

/* fence_copy - replace the fence's copy by one of @data, and return it. */
static inline void *
fence_copy(struct fence *fence, const void *data, size_t count)
{
    if (!fence->pages) {
        fence->pages = mmap(NULL, 2 * FENCE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        skein_assert(fence->pages != MAP_FAILED);
        int rc = mprotect(fence->pages, FENCE_BYTES, PROT_READ | PROT_WRITE);
        skein_assert(rc == 0);
    }
    skein_assert(count <= FENCE_BYTES);
    return memcpy(fence->pages + FENCE_BYTES - count, data, count);
}

#endif
