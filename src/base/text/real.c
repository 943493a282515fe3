/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shortest digits of a double, by Raffaello Giulietti's algorithm Schubfach. It scales the
 * interval of the numbers that read back as the double by a power of ten, such that the interval
 * holds at least one integer and at most one multiple of ten. That multiple is the shortest form,
 * and without one the nearest integer is.
 */
#include "base/text/real.h"

#include <float.h>
#include <math.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/assert.h"
#include "base/text/decimal.h"

#define FRACTION_BITS 52
#define EXPONENT_BIAS 1075 /* for a significand that is an integer */
#define POWER_MIN (-292)
#define POWER_MAX 324
/* Enough for 2^128 * 10^324, and for 128 significant bits of the top limb divided by 10^292. */
#define LIMB_COUNT 20

/* ---- the powers of ten ---- */

/* The leading 128 bits of each power, plus one. Computing them once takes some microseconds. */
static __uint128_t powers[POWER_MAX - POWER_MIN + 1];

/* @limbs is a number with its least significant limb first. */
static __uint128_t
leading_bits(const uint64_t limbs[LIMB_COUNT])
{
    size_t top = LIMB_COUNT - 1;
    while (limbs[top] == 0)
        top--;
    skein_assert(top >= 2);
    int shift = __builtin_clzll(limbs[top]);
    return ((__uint128_t)limbs[top] << 64 | limbs[top - 1]) << shift |
           (__uint128_t)limbs[top - 2] << shift >> 64;
}

static void
compute_powers(void)
{
    uint64_t rising[LIMB_COUNT] = {[2] = 1}, falling[LIMB_COUNT] = {[LIMB_COUNT - 1] = 1};
    for (int power = 0; power <= POWER_MAX; power++) {
        powers[power - POWER_MIN] = leading_bits(rising) + 1;
        __uint128_t carry = 0;
        for (size_t i = 0; i < LIMB_COUNT; i++, carry >>= 64) {
            carry += (__uint128_t)rising[i] * 10;
            rising[i] = (uint64_t)carry;
        }
    }
    for (int power = -1; power >= POWER_MIN; power--) {
        __uint128_t rest = 0;
        for (size_t i = LIMB_COUNT; i-- > 0; rest %= 10) {
            rest = rest << 64 | falling[i];
            falling[i] = (uint64_t)(rest / 10);
        }
        powers[power - POWER_MIN] = leading_bits(falling) + 1;
    }
}

/* ---- the digits ---- */

struct scientific {
    uint64_t digits;
    int exponent; /* of the last digit */
};

/* Returns @power * @value / 2^128, made odd if it is inexact. It then compares with an even number
 * as the exact result would. */
static uint64_t
scale(__uint128_t power, uint64_t value)
{
    __uint128_t product = (power >> 64) * value + ((__uint128_t)(uint64_t)power * value >> 64);
    return (uint64_t)(product >> 64) | ((uint64_t)product > 1);
}

/* @bits are those of a positive double. The digits may end in zeros. */
static struct scientific
shortest(uint64_t bits)
{
    uint64_t fraction = bits & ((UINT64_C(1) << FRACTION_BITS) - 1);
    int biased = (int)(bits >> FRACTION_BITS);
    uint64_t significand = biased ? fraction | UINT64_C(1) << FRACTION_BITS : fraction;
    int binary = (biased ? biased : 1) - EXPONENT_BIAS;
    /* Below a power of two, the neighbour is only half as far away. */
    bool is_uneven = fraction == 0 && biased > 1;
    /* The constants are log10(2), log10(4/3) and log2(10) in fixed point. */
    int exponent = (binary * 1262611 - (is_uneven ? 524031 : 0)) >> 22;
    int shift = binary + (-exponent * 1741647 >> 19) + 1;
    __uint128_t power = powers[-exponent - POWER_MIN];

    /* These count quarters. A reader rounds ties to even, so an odd significand lacks its bounds.
     */
    uint64_t middle = scale(power, 4 * significand << shift);
    uint64_t low = scale(power, (4 * significand - 2 + is_uneven) << shift) + (significand & 1);
    uint64_t high = scale(power, (4 * significand + 2) << shift) - (significand & 1);

    uint64_t ones = middle / 4, tens = ones / 10;
    bool fits_below = low <= 40 * tens, fits_above = 40 * (tens + 1) <= high;
    if (tens > 0 && fits_below != fits_above)
        return (struct scientific){tens + fits_above, exponent + 1};
    fits_below = low <= 4 * ones;
    fits_above = 4 * (ones + 1) <= high;
    if (fits_below != fits_above)
        return (struct scientific){ones + fits_above, exponent};
    uint64_t halfway = 4 * ones + 2;
    return (struct scientific){ones + (middle + (ones & 1) > halfway), exponent};
}

/* ---- the text ---- */

/* Writes eight digits. It splits the number into halves, quarters and digits within one word, and
 * divides by multiplying with 2^20 / 100 and 2^10 / 10. */
static void
put_eight(char *out, uint32_t value)
{
    uint64_t halves = value / 10000 | (uint64_t)(value % 10000) << 32;
    uint64_t hundreds = (halves * 10486 >> 20) & UINT64_C(0x0000007f0000007f);
    uint64_t pairs = hundreds | (halves - 100 * hundreds) << 16;
    uint64_t tens = (pairs * 103 >> 10) & UINT64_C(0x000f000f000f000f);
    uint64_t text = (tens | (pairs - 10 * tens) << 8) + UINT64_C(0x3030303030303030);
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    text = __builtin_bswap64(text);
#endif
    memcpy(out, &text, sizeof(text));
}

/* The first of the @count digits has the decimal exponent @leading. Returns the text's end. */
static char *
lay_out(char *at, const char *digits, size_t count, int leading)
{
    bool has_exponent = leading < -4 || (leading >= DBL_DIG && leading >= (int)count);
    if (!has_exponent && leading < 0)
        return mempcpy(mempcpy(at, "0.000", (size_t)(1 - leading)), digits, count);
    size_t whole = has_exponent ? 1 : (size_t)leading + 1;
    if (count > whole) {
        at = mempcpy(at, digits, whole);
        *at++ = '.';
        at = mempcpy(at, digits + whole, count - whole);
    } else {
        at = mempcpy(at, digits, count);
        at = mempcpy(at, "00000000000000", whole - count); /* at most DBL_DIG - 1 */
    }
    if (!has_exponent)
        return at;
    unsigned magnitude = (unsigned)(leading < 0 ? -leading : leading);
    *at++ = 'e';
    *at++ = leading < 0 ? '-' : '+';
    return decimal_put_padded(at, magnitude, magnitude < 100 ? 2 : 3);
}

size_t
real_format(char out[REAL_TEXT_BYTES], double value)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    skein_assert(isfinite(value));
    uint64_t bits;
    memcpy(&bits, &value, sizeof(bits));
    char *at = out;
    if (bits >> 63)
        *at++ = '-';
    bits &= UINT64_MAX >> 1;
    if (bits == 0)
        return (size_t)(stpcpy(at, "0") - out);
    pthread_once(&once, compute_powers);
    struct scientific number = shortest(bits);

    const uint64_t eight = 100000000;
    char digits[DBL_DECIMAL_DIG], *first = digits, *end = digits + sizeof(digits);
    digits[0] = (char)('0' + number.digits / eight / eight);
    put_eight(digits + 1, (uint32_t)(number.digits / eight % eight));
    put_eight(digits + 9, (uint32_t)(number.digits % eight));
    while (*first == '0')
        first++;
    int leading = number.exponent + (int)(end - first) - 1;
    while (end[-1] == '0')
        end--;
    at = lay_out(at, first, (size_t)(end - first), leading);
    *at = '\0';
    return (size_t)(at - out);
}
