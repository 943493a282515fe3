/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_PLAIN_H
#define BASE_PLAIN_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/text/lanes.h"

/* Finding the end of plain text, which can stand between quotes as it is: text without quotes,
 * backslashes and bytes below the space. */

enum plain_kind { PLAIN_ASCII, PLAIN_ANY /* which includes the bytes above 127 */ };

static inline bool
plain_byte(uint8_t byte, enum plain_kind kind)
{
    return byte >= ' ' && byte != '"' && byte != '\\' && (kind == PLAIN_ANY || byte < 0x80);
}

/*
 * Each subtraction sets the top bit of an ASCII byte that is smaller than the subtracted value. The
 * XORs first turn quotes and backslashes into zeros, so that subtracting 1 finds them.
 */
static inline bool
plain_word(uint64_t word, enum plain_kind kind)
{
    const uint64_t ones = UINT64_C(0x0101010101010101);
    uint64_t found =
        (word - ones * ' ') | ((word ^ (ones * '"')) - ones) | ((word ^ (ones * '\\')) - ones);
    return ((kind == PLAIN_ASCII ? found | word : found & ~word) & (ones * 0x80)) == 0;
}

/* plain_end_portable - like plain_end, without vector instructions. */
static inline const char *
plain_end_portable(const char *at, const char *end, enum plain_kind kind)
{
    for (uint64_t word; end - at >= 8; at += 8) {
        memcpy(&word, at, sizeof(word));
        if (!plain_word(word, kind))
            break;
    }
    while (at < end && plain_byte((uint8_t)*at, kind))
        at++;
    return at;
}

/* plain_end - the first byte of [@at, @end) that is not plain, or @end. */
static inline __attribute__((always_inline)) const char *
plain_end(const char *at, const char *end, enum plain_kind kind)
{
#if HAVE_LANES
    for (; end - at >= 16; at += 16) {
        lanes block = lanes_load(at);
        /* The first comparison is signed, so the bytes above 127 are below the space too. */
        lanes low = kind == PLAIN_ASCII ? block < ' ' : (lanes)((unsigned_lanes)block < ' ');
        uint64_t found = lanes_found(low | (block == '"') | (block == '\\'));
        if (found)
            return at + lanes_first(found);
    }
#endif
    return plain_end_portable(at, end, kind);
}

#endif
