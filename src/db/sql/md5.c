/* SPDX-License-Identifier: Apache-2.0 */
#include "db/sql/md5.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>

#define BLOCK_BYTES 64
#define LENGTH_BYTES 8

/* Entry i is the integer part of 2^32 * |sin(i + 1)|. */
static const uint32_t sines[64] = {
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501,
    0x698098d8, 0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821,
    0xf61e2562, 0xc040b340, 0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8,
    0x21e1cde6, 0xc33707d6, 0xf4d50d87, 0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a,
    0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c, 0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70,
    0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039, 0xe6db99e5, 0x1fa27cf8, 0xc4ac5665,
    0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92, 0xffeff47d, 0x85845dd1,
    0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb, 0xeb86d391};

static void
add_block(uint32_t state[4], const uint32_t words[16])
{
    static const uint8_t shifts[4][4] = {
        {7, 12, 17, 22}, {5, 9, 14, 20}, {4, 11, 16, 23}, {6, 10, 15, 21}};
    uint32_t a = state[0], b = state[1], c = state[2], d = state[3];
    for (unsigned step = 0; step < 64; step++) {
        const uint32_t mixes[] = {(b & c) | (~b & d), (b & d) | (c & ~d), b ^ c ^ d, c ^ (b | ~d)};
        const unsigned indexes[] = {step, 5 * step + 1, 3 * step + 5, 7 * step};
        unsigned round = step / 16, shift = shifts[round][step % 4];
        uint32_t sum = a + mixes[round] + sines[step] + words[indexes[round] % 16];
        a = d;
        d = c;
        c = b;
        b += sum << shift | sum >> (32 - shift);
    }
    state[0] += a;
    state[1] += b;
    state[2] += c;
    state[3] += d;
}

void
db_md5(const void *data, size_t bytes, char out_text[DB_MD5_TEXT_BYTES])
{
    uint32_t state[4] = {0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476}, words[16] = {0};
    size_t padded_bytes = (bytes + LENGTH_BYTES) / BLOCK_BYTES * BLOCK_BYTES + BLOCK_BYTES;
    size_t length_at = padded_bytes - LENGTH_BYTES;
    for (size_t at = 0; at < padded_bytes; at++) {
        uint8_t byte = at == bytes ? 0x80 : 0;
        if (at < bytes)
            byte = ((const uint8_t *)data)[at];
        else if (at >= length_at)
            byte = (uint8_t)((uint64_t)bytes * 8 >> 8 * (at - length_at));
        words[at % BLOCK_BYTES / 4] |= (uint32_t)byte << 8 * (at % 4);
        if (at % BLOCK_BYTES == BLOCK_BYTES - 1) {
            add_block(state, words);
            memset(words, 0, sizeof(words));
        }
    }
    for (size_t i = 0; i < 16; i++)
        snprintf(out_text + 2 * i, 3, "%02x", (unsigned)(state[i / 4] >> 8 * (i % 4) & 0xff));
}
