/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_PLAIN_H
#define BASE_PLAIN_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#ifdef __SSE2__
#include <emmintrin.h>
#endif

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
#ifdef __SSE2__
    for (; end - at >= 16; at += 16) {
        __m128i block = _mm_loadu_si128((const void *)at);
        /* The comparison is signed, so the bytes above 127 are below the space too. */
        __m128i low = kind == PLAIN_ASCII
                          ? _mm_cmplt_epi8(block, _mm_set1_epi8(' '))
                          : _mm_cmpeq_epi8(_mm_min_epu8(block, _mm_set1_epi8(' ' - 1)), block);
        __m128i marks = _mm_or_si128(_mm_cmpeq_epi8(block, _mm_set1_epi8('"')),
                                     _mm_cmpeq_epi8(block, _mm_set1_epi8('\\')));
        unsigned found = (unsigned)_mm_movemask_epi8(_mm_or_si128(low, marks));
        if (found)
            return at + __builtin_ctz(found);
    }
#endif
    return plain_end_portable(at, end, kind);
}

#endif
