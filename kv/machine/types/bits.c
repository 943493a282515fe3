/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/types/bits.h"

#include "base/wire.h"

#ifdef __x86_64__
#include <immintrin.h>
#elif defined(__aarch64__) && defined(__ARM_NEON)
#include <arm_neon.h>
#define HAVE_NEON 1
#endif

#define INLINE static inline __attribute__((always_inline))
#define EACH_BYTE UINT64_C(0x0101010101010101)

/* Every 64-bit processor has vectors of this size. */
typedef uint64_t word_pair __attribute__((vector_size(16)));

INLINE word_pair
load_pair(const uint8_t *from)
{
    word_pair pair;
    memcpy(&pair, from, sizeof(pair));
    return pair;
}

/* ---- bitmaps ---- */

INLINE uint64_t
count_words(const uint8_t *data, size_t bytes)
{
    uint64_t count = 0;
    for (; bytes >= 32; data += 32, bytes -= 32)
        count += (unsigned)(__builtin_popcountll(wire_load(data, 8)) +
                            __builtin_popcountll(wire_load(data + 8, 8)) +
                            __builtin_popcountll(wire_load(data + 16, 8)) +
                            __builtin_popcountll(wire_load(data + 24, 8)));
    for (size_t i = 0; i < bytes; i++)
        count += (unsigned)__builtin_popcount(data[i]);
    return count;
}

#ifdef __x86_64__
#define AVX2 __attribute__((target("avx2,popcnt")))
#define IN_BOTH_LANES(...) _mm256_setr_epi8(__VA_ARGS__, __VA_ARGS__)

INLINE AVX2 __m256i
add_bytes(__m256i sums, __m256i bytes)
{
    return _mm256_add_epi64(sums, _mm256_sad_epu8(bytes, _mm256_setzero_si256()));
}

INLINE AVX2 uint64_t
total_of(__m256i sums)
{
    return (uint64_t)(sums[0] + sums[1] + sums[2] + sums[3]);
}

__attribute__((target("popcnt"))) static uint64_t
count_with_popcnt(const uint8_t *data, size_t bytes)
{
    return count_words(data, bytes);
}

/* A shuffle looks up the counts of 32 half bytes at once. */
static AVX2 uint64_t
count_with_avx2(const uint8_t *data, size_t bytes)
{
    const __m256i counts = IN_BOTH_LANES(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4);
    const __m256i half = _mm256_set1_epi8(15);
    __m256i sums = _mm256_setzero_si256();
    for (; bytes >= 32; data += 32, bytes -= 32) {
        __m256i bits = _mm256_loadu_si256((const void *)data);
        __m256i low = _mm256_shuffle_epi8(counts, bits & half);
        __m256i high = _mm256_shuffle_epi8(counts, _mm256_srli_epi16(bits, 4) & half);
        sums = add_bytes(sums, _mm256_add_epi8(low, high));
    }
    return total_of(sums) + count_words(data, bytes);
}
#endif

uint64_t
kv_bits_count(const uint8_t *data, size_t bytes)
{
#ifdef __x86_64__
    if (bytes >= 128 && __builtin_cpu_supports("avx2"))
        return count_with_avx2(data, bytes);
    if (__builtin_cpu_supports("popcnt"))
        return count_with_popcnt(data, bytes);
#endif
    uint64_t count = 0;
#ifdef HAVE_NEON
    for (; bytes >= 64; data += 64, bytes -= 64)
        count += vaddlvq_u8(vcntq_u8(vld1q_u8(data)) + vcntq_u8(vld1q_u8(data + 16)) +
                            vcntq_u8(vld1q_u8(data + 32)) + vcntq_u8(vld1q_u8(data + 48)));
#endif
    return count + count_words(data, bytes);
}

size_t
kv_bits_span(const uint8_t *data, size_t bytes, uint8_t byte)
{
    uint64_t word = byte * EACH_BYTE;
    size_t at = 0;
    for (; bytes - at >= 64; at += 64) {
        word_pair other = (load_pair(data + at) ^ word) | (load_pair(data + at + 16) ^ word) |
                          (load_pair(data + at + 32) ^ word) | (load_pair(data + at + 48) ^ word);
        if (other[0] | other[1])
            break;
    }
    while (bytes - at >= 8 && wire_load(data + at, 8) == word)
        at += 8;
    while (at < bytes && data[at] == byte)
        at++;
    return at;
}

static uint64_t
parity_mask(unsigned bits)
{
    return __builtin_parity(bits) ? UINT64_MAX : 0;
}

/* Any function of two bits is an exclusive or of some of 1, a, b and ab, so one loop does for all.
 */
void
kv_bits_combine(uint8_t *to, const uint8_t *from, size_t bytes, unsigned table)
{
    uint64_t one = parity_mask(table & 1), of_a = parity_mask(table & 5);
    uint64_t of_b = parity_mask(table & 3), of_both = parity_mask(table & 15);
    size_t at = 0;
    for (; bytes - at >= sizeof(word_pair); at += sizeof(word_pair)) {
        word_pair a = load_pair(to + at), b = load_pair(from + at);
        a = one ^ (b & of_b) ^ (a & (of_a ^ (b & of_both)));
        memcpy(to + at, &a, sizeof(a));
    }
    for (; at < bytes; at++)
        to[at] = (uint8_t)(one ^ (from[at] & of_b) ^ (to[at] & (of_a ^ (from[at] & of_both))));
}

/* ---- registers, eight at a time ---- */

INLINE uint64_t
unpack_word(const uint8_t *packed, size_t first)
{
    uint64_t x = wire_load(packed + first / 8 * 6 - 2, 8) >> 16;
    x = (x & 0xffffff) | x >> 24 << 32;
    x = (x & UINT64_C(0x00000fff00000fff)) | (x << 4 & UINT64_C(0x0fff00000fff0000));
    return (x & UINT64_C(0x003f003f003f003f)) | (x << 2 & UINT64_C(0x3f003f003f003f00));
}

INLINE void
pack_words(uint8_t *packed, const uint8_t *registers, size_t first)
{
    for (size_t i = first; i < KV_REGISTER_COUNT; i += 8) {
        uint64_t x = wire_load(registers + i, 8);
        x = (x & UINT64_C(0x003f003f003f003f)) | (x & UINT64_C(0x3f003f003f003f00)) >> 2;
        x = (x & UINT64_C(0x00000fff00000fff)) | (x & UINT64_C(0x0fff00000fff0000)) >> 4;
        wire_store(packed + i / 8 * 6, (x & 0xffffff) | x >> 32 << 24, 6);
    }
}

static void
merge_portably(uint8_t *registers, const uint8_t *packed)
{
    for (size_t i = 0; i < KV_REGISTER_COUNT; i += 8) {
        uint64_t old = wire_load(registers + i, 8), other = unpack_word(packed, i);
        /* The top bit of a byte survives the subtraction unless the other register is higher. */
        uint64_t keep = (((old | 0x80 * EACH_BYTE) - other) >> 7 & EACH_BYTE) * 0xff;
        wire_store(registers + i, (old & keep) | (other & ~keep), 8);
    }
}

static void
pack_portably(uint8_t *packed, const uint8_t *registers)
{
    pack_words(packed, registers, 0);
}

static bool
sum_portably(const uint8_t *data, bool is_packed, struct kv_register_sum *out_sum)
{
    uint64_t weight = 0, zero_count = 0, seen = 0;
    for (size_t i = 0; i < KV_REGISTER_COUNT; i += 8) {
        uint64_t word = is_packed ? unpack_word(data, i) : wire_load(data + i, 8);
        seen |= word;
        zero_count += ((0x40 * EACH_BYTE - word) >> 6 & EACH_BYTE) * EACH_BYTE >> 56;
#pragma GCC unroll 8
        for (unsigned shift = 0; shift < 64; shift += 8)
            weight += UINT64_C(1) << KV_SUMMED_RANK_MAX >> (word >> shift & 63);
    }
    *out_sum = (struct kv_register_sum){zero_count, weight - (zero_count << KV_SUMMED_RANK_MAX)};
    return !(seen & ~(KV_SUMMED_RANK_MAX * EACH_BYTE));
}

const struct kv_register_ops kv_registers_portable = {merge_portably, pack_portably, sum_portably};

/* ---- registers, 32 or 64 at a time ---- */

#ifdef __x86_64__
INLINE AVX2 __m256i
unpack_vector(const uint8_t *packed, size_t first)
{
    /* Each lane ends with its 12 bytes, so nothing behind the registers is read. */
    const uint8_t *from = packed + first / 32 * 24 - KV_PACKED_MARGIN_BYTES;
    __m256i x = _mm256_loadu2_m128i((const void *)(from + 12), (const void *)from);
    x = _mm256_shuffle_epi8(x,
                            IN_BOTH_LANES(4, 5, 5, 6, 7, 8, 8, 9, 10, 11, 11, 12, 13, 14, 14, 15));
    /* Every 16 bits now hold two registers, which the multiplication moves to their top. */
    x = _mm256_mullo_epi16(x, _mm256_set1_epi32(0x00010010));
    return (_mm256_srli_epi16(x, 4) & _mm256_set1_epi16(0x003f)) |
           (_mm256_srli_epi16(x, 2) & _mm256_set1_epi16(0x3f00));
}

static AVX2 void
merge_with_avx2(uint8_t *registers, const uint8_t *packed)
{
    for (size_t i = 0; i < KV_REGISTER_COUNT; i += 32) {
        void *at = registers + i;
        _mm256_storeu_si256(at, _mm256_max_epu8(_mm256_loadu_si256(at), unpack_vector(packed, i)));
    }
}

static AVX2 void
pack_with_avx2(uint8_t *packed, const uint8_t *registers)
{
    /* A store writes four bytes too many, so the last registers are left to the plain loop. */
    const size_t end = KV_REGISTER_COUNT - 32;
    for (size_t i = 0; i < end; i += 32) {
        __m256i x = _mm256_loadu_si256((const void *)(registers + i));
        x = _mm256_maddubs_epi16(x, _mm256_set1_epi16(0x4001));
        x = _mm256_madd_epi16(x, _mm256_set1_epi32(0x10000001));
        x = _mm256_shuffle_epi8(x,
                                IN_BOTH_LANES(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 3, 3, 3, 3));
        _mm_storeu_si128((void *)(packed + i / 32 * 24), _mm256_castsi256_si128(x));
        _mm_storeu_si128((void *)(packed + i / 32 * 24 + 12), _mm256_extracti128_si256(x, 1));
    }
    pack_words(packed, registers, end);
}

/* Each of the four bytes of the weights has a sum of its own. A shuffle gives 0 for an index with
 * the top bit set. Most vectors have no register above 15, and need only two of the sums. */
static AVX2 bool
sum_with_avx2(const uint8_t *data, bool is_packed, struct kv_register_sum *out_sum)
{
    const __m256i upper = IN_BOTH_LANES(-128, 64, 32, 16, 8, 4, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0);
    const __m256i lower = IN_BOTH_LANES(0, 0, 0, 0, 0, 0, 0, 0, -128, 64, 32, 16, 8, 4, 2, 1);
    __m256i sums[4] = {{0}}, zeros = {0};
    for (size_t i = 0; i < KV_REGISTER_COUNT; i += 32) {
        __m256i x =
            is_packed ? unpack_vector(data, i) : _mm256_loadu_si256((const void *)(data + i));
        __m256i index = _mm256_add_epi8(x, _mm256_set1_epi8(0x70));
        zeros = add_bytes(zeros, _mm256_cmpeq_epi8(x, _mm256_setzero_si256()));
        sums[3] = add_bytes(sums[3], _mm256_shuffle_epi8(upper, index));
        sums[2] = add_bytes(sums[2], _mm256_shuffle_epi8(lower, index));
        if (!_mm256_movemask_epi8(index))
            continue;
        if (!_mm256_testz_si256(x, _mm256_set1_epi8(~KV_SUMMED_RANK_MAX)))
            return false;
        index = _mm256_sub_epi8(x, _mm256_set1_epi8(16));
        sums[1] = add_bytes(sums[1], _mm256_shuffle_epi8(upper, index));
        sums[0] = add_bytes(sums[0], _mm256_shuffle_epi8(lower, index));
    }
    out_sum->zero_count = total_of(zeros) / 0xff;
    out_sum->weight = (total_of(sums[3]) << 24) + (total_of(sums[2]) << 16) +
                      (total_of(sums[1]) << 8) + total_of(sums[0]) -
                      (out_sum->zero_count << KV_SUMMED_RANK_MAX);
    return true;
}
#elif defined(HAVE_NEON)
/* NEON's loads and stores sort 64 registers by their places in a group of three bytes. */
static void
merge_with_neon(uint8_t *registers, const uint8_t *packed)
{
    for (size_t i = 0; i < KV_REGISTER_COUNT; i += 64) {
        uint8x16x3_t in = vld3q_u8(packed + i / 4 * 3);
        uint8x16x4_t own = vld4q_u8(registers + i);
        own.val[0] = vmaxq_u8(own.val[0], in.val[0] & 63);
        own.val[1] = vmaxq_u8(own.val[1], (in.val[0] >> 6 | in.val[1] << 2) & 63);
        own.val[2] = vmaxq_u8(own.val[2], (in.val[1] >> 4 | in.val[2] << 4) & 63);
        own.val[3] = vmaxq_u8(own.val[3], in.val[2] >> 2);
        vst4q_u8(registers + i, own);
    }
}

static void
pack_with_neon(uint8_t *packed, const uint8_t *registers)
{
    for (size_t i = 0; i < KV_REGISTER_COUNT; i += 64) {
        uint8x16x4_t in = vld4q_u8(registers + i);
        uint8x16x3_t bytes = {{in.val[0] | in.val[1] << 6, in.val[1] >> 2 | in.val[2] << 4,
                               in.val[2] >> 4 | in.val[3] << 2}};
        vst3q_u8(packed + i / 4 * 3, bytes);
    }
}
#endif

const struct kv_register_ops *
kv_registers(void)
{
#ifdef __x86_64__
    static const struct kv_register_ops avx2 = {merge_with_avx2, pack_with_avx2, sum_with_avx2};
    if (__builtin_cpu_supports("avx2"))
        return &avx2;
#endif
#ifdef HAVE_NEON
    static const struct kv_register_ops neon = {merge_with_neon, pack_with_neon, sum_portably};
    return &neon;
#else
    return &kv_registers_portable;
#endif
}
