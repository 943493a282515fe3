/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_AMOUNT_H
#define BASE_AMOUNT_H

#include <stdint.h>

/* Arithmetic on amounts, such as bytes, which are never negative. */

static inline uint64_t
amount_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t
amount_max(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* amount_less - @a minus @b, or 0. */
static inline uint64_t
amount_less(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

#endif
