/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LANES_H
#define BASE_LANES_H

/*
 * Searching text 16 bytes at a time, with SSE2 on x86-64 and NEON on aarch64. The compiler's vector
 * operators do the comparisons, which set each lane to -1 or 0. This header adds what they lack:
 * turning such a result into positions. HAVE_LANES is 0 on other processors.
 */

#include <stdint.h>
#include <string.h>

#if defined(__SSE2__)
#include <emmintrin.h>
#define HAVE_LANES 1
#elif defined(__aarch64__) && defined(__ARM_NEON) && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
#include <arm_neon.h>
#define HAVE_LANES 1
#else
#define HAVE_LANES 0
#endif

#if HAVE_LANES
typedef int8_t lanes __attribute__((vector_size(16)));
typedef uint8_t unsigned_lanes __attribute__((vector_size(16)));

static inline __attribute__((always_inline)) lanes
lanes_load(const char *at)
{
    lanes loaded;
    memcpy(&loaded, at, sizeof(loaded));
    return loaded;
}

/* lanes_positions - a number whose bit i is set if lane i of the comparison @matches is. */
static inline __attribute__((always_inline)) unsigned
lanes_positions(lanes matches)
{
#ifdef __SSE2__
    return (unsigned)_mm_movemask_epi8((__m128i)matches);
#else
    const uint8x16_t weights = {1, 2, 4, 8, 16, 32, 64, 128, 1, 2, 4, 8, 16, 32, 64, 128};
    uint8x16_t bits = vandq_u8((uint8x16_t)matches, weights);
    return vaddvq_u16(vreinterpretq_u16_u8(vzip1q_u8(bits, vextq_u8(bits, bits, 8))));
#endif
}

/* lanes_found - 0 if no lane of @matches is set, and otherwise an argument for lanes_first. On
 * NEON, it has four bits for each lane, which takes one instruction. */
static inline __attribute__((always_inline)) uint64_t
lanes_found(lanes matches)
{
#ifdef __SSE2__
    return lanes_positions(matches);
#else
    return vget_lane_u64(vreinterpret_u64_u8(vshrn_n_u16((uint16x8_t)matches, 4)), 0);
#endif
}

/* lanes_first - the first lane that was set. @found must not be 0. */
static inline __attribute__((always_inline)) int
lanes_first(uint64_t found)
{
#ifdef __SSE2__
    return __builtin_ctz((unsigned)found);
#else
    return __builtin_ctzll(found) / 4;
#endif
}
#endif

#endif
