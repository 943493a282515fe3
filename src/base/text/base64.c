/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/base64.h"

#include <string.h>

#ifdef __x86_64__
#include <tmmintrin.h>
#define HAS_BLOCKS __builtin_cpu_supports("ssse3")
#elif defined(__aarch64__) && defined(__ARM_NEON)
#include <arm_neon.h>
#define HAS_BLOCKS 1
#endif

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

#define RUN_13(first, value)                                                              \
    [(first)] = (value), (value) + 1, (value) + 2, (value) + 3, (value) + 4, (value) + 5, \
    (value) + 6, (value) + 7, (value) + 8, (value) + 9, (value) + 10, (value) + 11, (value) + 12

/* Each digit's value plus 1, and 0 for other characters. */
static const uint8_t successors[256] = {RUN_13('A', 1),
                                        RUN_13('N', 14),
                                        RUN_13('a', 27),
                                        RUN_13('n', 40),
                                        ['0'] = 53,
                                        54,
                                        55,
                                        56,
                                        57,
                                        58,
                                        59,
                                        60,
                                        61,
                                        62,
                                        ['+'] = 63,
                                        ['/'] = 64};

#ifdef __x86_64__
/* A block is 12 bytes or 16 digits. Both loops read and write 16 bytes at a time, so they stop
 * early, and return the number of blocks that they have converted. */

static inline __m128i
above(__m128i bytes, char limit, char step)
{
    return _mm_and_si128(_mm_cmpgt_epi8(bytes, _mm_set1_epi8(limit)), _mm_set1_epi8(step));
}

static inline __m128i
within(__m128i bytes, char first, char last)
{
    return _mm_and_si128(_mm_cmpgt_epi8(bytes, _mm_set1_epi8((char)(first - 1))),
                         _mm_cmplt_epi8(bytes, _mm_set1_epi8((char)(last + 1))));
}

__attribute__((target("ssse3"))) static size_t
encode_blocks(const uint8_t *bytes, size_t count, char *out_text)
{
    const __m128i to_groups = _mm_setr_epi8(2, 1, 0, -1, 5, 4, 3, -1, 8, 7, 6, -1, 11, 10, 9, -1);
    size_t done = 0;
    for (; 12 * done + 16 <= count; done++) {
        __m128i groups =
            _mm_shuffle_epi8(_mm_loadu_si128((const void *)(bytes + 12 * done)), to_groups);
        __m128i values = _mm_srli_epi32(groups, 18) |
                         (_mm_srli_epi32(groups, 4) & _mm_set1_epi32(63 << 8)) |
                         (_mm_slli_epi32(groups, 10) & _mm_set1_epi32(63 << 16)) |
                         (_mm_slli_epi32(groups, 24) & _mm_set1_epi32(63 << 24));
        /* Each step leads from the end of one run of the alphabet to the start of the next. */
        __m128i text = _mm_add_epi8(values, _mm_set1_epi8('A'));
        text = _mm_add_epi8(text, above(values, 25, 'a' - 'Z' - 1));
        text = _mm_add_epi8(text, above(values, 51, '0' - 'z' - 1));
        text = _mm_add_epi8(text, above(values, 61, '+' - '9' - 1));
        text = _mm_add_epi8(text, above(values, 62, '/' - '+' - 1));
        _mm_storeu_si128((void *)(out_text + 16 * done), text);
    }
    return done;
}

/* It also stops before a block that has another character. */
__attribute__((target("ssse3"))) static size_t
decode_blocks(const char *text, size_t length, uint8_t *out_bytes, size_t count)
{
    const __m128i to_bytes = _mm_setr_epi8(2, 1, 0, 6, 5, 4, 10, 9, 8, 14, 13, 12, -1, -1, -1, -1);
    size_t done = 0;
    for (; 16 * done + 16 <= length && 12 * done + 16 <= count; done++) {
        __m128i block = _mm_loadu_si128((const void *)(text + 16 * done));
        __m128i steps = (within(block, 'A', 'Z') & _mm_set1_epi8(0 - 'A')) |
                        (within(block, 'a', 'z') & _mm_set1_epi8(26 - 'a')) |
                        (within(block, '0', '9') & _mm_set1_epi8(52 - '0')) |
                        (_mm_cmpeq_epi8(block, _mm_set1_epi8('+')) & _mm_set1_epi8(62 - '+')) |
                        (_mm_cmpeq_epi8(block, _mm_set1_epi8('/')) & _mm_set1_epi8(63 - '/'));
        if (_mm_movemask_epi8(_mm_cmpeq_epi8(steps, _mm_setzero_si128())))
            break;
        /* Two multiplications join neighbours: 6 bits to 12, and 12 to 24. */
        __m128i pairs = _mm_maddubs_epi16(_mm_add_epi8(block, steps), _mm_set1_epi16(1 << 8 | 64));
        __m128i groups = _mm_madd_epi16(pairs, _mm_set1_epi32(1 << 16 | 4096));
        _mm_storeu_si128((void *)(out_bytes + 12 * done), _mm_shuffle_epi8(groups, to_bytes));
    }
    return done;
}
#elif defined(HAS_BLOCKS)
/* The same with NEON, which converts four blocks at a time. Its loads and stores sort the bytes by
 * their places in a group, and one instruction looks up a table of 64 bytes. */

static size_t
encode_blocks(const uint8_t *bytes, size_t count, char *out_text)
{
    const uint8x16x4_t digits = vld1q_u8_x4((const uint8_t *)alphabet);
    size_t done = 0;
    for (; 12 * done + 48 <= count; done += 4) {
        uint8x16x3_t in = vld3q_u8(bytes + 12 * done);
        uint8x16x4_t text = {{vqtbl4q_u8(digits, in.val[0] >> 2),
                              vqtbl4q_u8(digits, (in.val[0] << 4 | in.val[1] >> 4) & 63),
                              vqtbl4q_u8(digits, (in.val[1] << 2 | in.val[2] >> 6) & 63),
                              vqtbl4q_u8(digits, in.val[2] & 63)}};
        vst4q_u8((uint8_t *)out_text + 16 * done, text);
    }
    return done;
}

static size_t
decode_blocks(const char *text, size_t length, uint8_t *out_bytes, size_t count)
{
    const uint8x16x4_t low = vld1q_u8_x4(successors), high = vld1q_u8_x4(successors + 64);
    size_t done = 0;
    for (; 16 * done + 64 <= length && 12 * done + 48 <= count; done += 4) {
        uint8x16x4_t in = vld4q_u8((const uint8_t *)text + 16 * done);
        /* An index beyond a table gives 0, so any other character becomes 255. */
        for (int i = 0; i < 4; i++)
            in.val[i] = (vqtbl4q_u8(low, in.val[i]) | vqtbl4q_u8(high, in.val[i] - 64)) - 1;
        if (vmaxvq_u8(in.val[0] | in.val[1] | in.val[2] | in.val[3]) > 63)
            break;
        uint8x16x3_t bytes = {{in.val[0] << 2 | in.val[1] >> 4, in.val[1] << 4 | in.val[2] >> 2,
                               in.val[2] << 6 | in.val[3]}};
        vst3q_u8(out_bytes + 12 * done, bytes);
    }
    return done;
}
#endif

static inline void
put_group(char *out_text, const uint8_t *bytes)
{
    uint32_t group = (uint32_t)bytes[0] << 16 | (uint32_t)bytes[1] << 8 | bytes[2];
    out_text[0] = alphabet[group >> 18];
    out_text[1] = alphabet[group >> 12 & 63];
    out_text[2] = alphabet[group >> 6 & 63];
    out_text[3] = alphabet[group & 63];
}

size_t
base64_encode(const void *data, size_t count, char *out_text)
{
    const uint8_t *bytes = data;
    size_t at = 0, length = 0;
#ifdef HAS_BLOCKS
    if (HAS_BLOCKS) {
        at = 12 * encode_blocks(bytes, count, out_text);
        length = at / 3 * 4;
    }
#endif
    for (; count - at >= 3; at += 3, length += 4)
        put_group(out_text + length, bytes + at);
    size_t rest = count - at;
    if (rest > 0) {
        put_group(out_text + length, (uint8_t[]){bytes[at], rest == 2 ? bytes[at + 1] : 0, 0});
        memset(out_text + length + rest + 1, '=', 3 - rest);
        length += 4;
    }
    out_text[length] = '\0';
    return length;
}

/* Returns the 24 bits of four digits. Any other character sets the bits above them. */
static inline uint32_t
take_group(const char *text)
{
    const uint8_t *digits = (const uint8_t *)text;
    return (successors[digits[0]] - 1u) << 18 | (successors[digits[1]] - 1u) << 12 |
           (successors[digits[2]] - 1u) << 6 | (successors[digits[3]] - 1u);
}

ssize_t
base64_decode(const char *text, size_t length, void *out_data, size_t capacity)
{
    uint8_t *bytes = out_data;
    if (length > 0 && length % 4 == 0 && text[length - 1] == '=')
        length -= text[length - 2] == '=' ? 2 : 1;
    size_t count = length / 4 * 3 + length % 4 * 3 / 4, at = 0, done = 0;
    if (length % 4 == 1 || count > capacity)
        return -1;
#ifdef HAS_BLOCKS
    if (HAS_BLOCKS) {
        at = 16 * decode_blocks(text, length, bytes, count);
        done = at / 4 * 3;
    }
#endif
    uint32_t all = 0;
    for (; length - at >= 4; at += 4) {
        uint32_t group = take_group(text + at);
        all |= group;
        bytes[done++] = (uint8_t)(group >> 16);
        bytes[done++] = (uint8_t)(group >> 8);
        bytes[done++] = (uint8_t)group;
    }
    if (at < length) {
        char last[] = "AAAA";
        memcpy(last, text + at, length - at);
        uint32_t group = take_group(last);
        all |= group;
        for (int shift = 16; done < count; shift -= 8)
            bytes[done++] = (uint8_t)(group >> shift);
    }
    return all >> 24 ? -1 : (ssize_t)count;
}
