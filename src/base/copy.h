/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_COPY_H
#define BASE_COPY_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* mem_copy - memcpy for what is usually a few dozen bytes, where the call would cost more than the
 * copy. Two moves that overlap cover each range of sizes. Pointers may be NULL if @count is 0. */
static inline __attribute__((always_inline)) void
mem_copy(void *to_any, const void *from_any, size_t count)
{
    uint8_t *to = to_any;
    const uint8_t *from = from_any;
    if (count > 32) {
        /* Given a bound on the count, gcc would inline a string instruction that starts slowly. */
        __asm__("" : "+r"(count));
        memcpy(to, from, count);
    } else if (count >= 16) {
        memcpy(to, from, 16);
        memcpy(to + count - 16, from + count - 16, 16);
    } else if (count >= 8) {
        memcpy(to, from, 8);
        memcpy(to + count - 8, from + count - 8, 8);
    } else if (count >= 4) {
        memcpy(to, from, 4);
        memcpy(to + count - 4, from + count - 4, 4);
    } else if (count > 0) {
        to[0] = from[0];
        to[count / 2] = from[count / 2];
        to[count - 1] = from[count - 1];
    }
}

#endif
