/* SPDX-License-Identifier: Apache-2.0 */
#include "base/hash/crc32c.h"

#include <stdbool.h>
#include <string.h>

#if defined(__x86_64__)
#include <nmmintrin.h>
#include <wmmintrin.h>
#elif defined(__aarch64__) && (defined(__linux__) || defined(__APPLE__))
#define HAVE_ARM_CRC 1
#include <arm_acle.h>
#include <arm_neon.h>
#ifdef __linux__
#include <sys/auxv.h>
#endif
#endif

#define POLYNOMIAL 0x82f63b78u

/* The table for one nibble is enough: this path is the fallback. */
static const uint32_t nibble_table[16] = {
    0x00000000, 0x105ec76f, 0x20bd8ede, 0x30e349b1, 0x417b1dbc, 0x5125dad3, 0x61c69362, 0x7198540d,
    0x82f63b78, 0x92a8fc17, 0xa24bb5a6, 0xb21572c9, 0xc38d26c4, 0xd3d3e1ab, 0xe330a81a, 0xf36e6f75,
};
_Static_assert(POLYNOMIAL == 0x82f63b78u, "the table belongs to this polynomial");

uint32_t
crc32c_portable(uint32_t seed, const void *data, size_t count)
{
    const uint8_t *p = data;
    uint32_t crc = ~seed;
    for (size_t i = 0; i < count; i++) {
        crc ^= p[i];
        crc = (crc >> 4) ^ nibble_table[crc & 15];
        crc = (crc >> 4) ^ nibble_table[crc & 15];
    }
    return ~crc;
}

#if defined(__x86_64__)
#define WITH_CRC __attribute__((target("crc32,sse4.2")))
#define WITH_MULTIPLICATION __attribute__((target("crc32,sse4.2,pclmul")))
#define HAS_CRC __builtin_cpu_supports("sse4.2")
#define HAS_MULTIPLICATION __builtin_cpu_supports("pclmul")
#define ADD_8 _mm_crc32_u8
#define ADD_32 _mm_crc32_u32
#define ADD_64 _mm_crc32_u64

WITH_MULTIPLICATION static inline uint64_t
multiply(uint64_t crc, uint32_t factor)
{
    return (uint64_t)_mm_cvtsi128_si64(
        _mm_clmulepi64_si128(_mm_cvtsi64_si128((long long)crc), _mm_cvtsi32_si128((int)factor), 0));
}
#elif defined(HAVE_ARM_CRC)
#define WITH_CRC __attribute__((target("+crc")))
#define WITH_MULTIPLICATION __attribute__((target("+crc+crypto")))
#ifdef __linux__
#define HAS_CRC (getauxval(AT_HWCAP) & HWCAP_CRC32)
#define HAS_MULTIPLICATION (getauxval(AT_HWCAP) & HWCAP_PMULL) /* a Raspberry Pi 4 lacks it */
#else
#define HAS_CRC true
#define HAS_MULTIPLICATION true
#endif
#define ADD_8 __crc32cb
#define ADD_32 __crc32cw
#define ADD_64(crc, word) __crc32cd((uint32_t)(crc), word)

WITH_MULTIPLICATION static inline uint64_t
multiply(uint64_t crc, uint32_t factor)
{
    return (uint64_t)vmull_p64(crc, factor);
}
#endif

#ifdef HAS_CRC
/*
 * The instruction takes up to three cycles and a new one can begin in each: three lanes side by
 * side. A lane's sum is moved over the bytes behind it by a multiplication with x to the power of 8
 * * bytes
 * - 33, modulo the polynomial (33: the product lies one bit and one word too high).
 */
#define LANE_BYTES 168
#define SHIFT_ONE_LANE 0x1b3d8f29
#define SHIFT_TWO_LANES 0xa60ce07b

WITH_MULTIPLICATION static uint64_t
shift(uint64_t crc, uint32_t factor)
{
    return ADD_64(0, multiply(crc, factor));
}

WITH_MULTIPLICATION __attribute__((always_inline)) static inline uint64_t
add_word(uint64_t crc, const uint8_t *p)
{
    uint64_t word;
    memcpy(&word, p, 8);
    return ADD_64(crc, word);
}

WITH_MULTIPLICATION static uint64_t
three_lanes(uint64_t crc, const uint8_t *p)
{
    uint64_t second = 0, third = 0;
    _Static_assert(LANE_BYTES % 24 == 0, "three words of each lane at a time");
    for (const uint8_t *end = p + LANE_BYTES; p < end; p += 24) {
        crc = add_word(crc, p);
        second = add_word(second, p + LANE_BYTES);
        third = add_word(third, p + 2 * LANE_BYTES);
        crc = add_word(crc, p + 8);
        second = add_word(second, p + LANE_BYTES + 8);
        third = add_word(third, p + 2 * LANE_BYTES + 8);
        crc = add_word(crc, p + 16);
        second = add_word(second, p + LANE_BYTES + 16);
        third = add_word(third, p + 2 * LANE_BYTES + 16);
    }
    return shift(crc, SHIFT_TWO_LANES) ^ shift(second, SHIFT_ONE_LANE) ^ third;
}

WITH_CRC static uint32_t
crc32c_hardware(uint32_t seed, const void *data, size_t count)
{
    const uint8_t *p = data;
    uint64_t crc = ~seed;
    bool lanes = count >= 3 * LANE_BYTES && HAS_MULTIPLICATION;
    for (; lanes && count >= 3 * LANE_BYTES; count -= 3 * LANE_BYTES, p += 3 * LANE_BYTES)
        crc = three_lanes(crc, p);
    for (; count >= 8; count -= 8, p += 8) {
        uint64_t word;
        memcpy(&word, p, 8);
        crc = ADD_64(crc, word);
    }
    if (count & 4) {
        uint32_t half;
        memcpy(&half, p, 4);
        crc = ADD_32((uint32_t)crc, half);
        p += 4;
    }
    for (count &= 3; count; count--, p++)
        crc = ADD_8((uint32_t)crc, *p);
    return ~(uint32_t)crc;
}

uint32_t
crc32c(uint32_t seed, const void *data, size_t count)
{
    return HAS_CRC ? crc32c_hardware(seed, data, count) : crc32c_portable(seed, data, count);
}
#else
uint32_t
crc32c(uint32_t seed, const void *data, size_t count)
{
    return crc32c_portable(seed, data, count);
}
#endif
