/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a double is written in the fewest digits that read back, and as the C library writes them.
 */
#include <float.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

#include "base/prng.h"
#include "base/text/real.h"

#define FRACTION_MASK ((UINT64_C(1) << 52) - 1)

static void
expect_like_printf(double value)
{
    char text[REAL_TEXT_BYTES], wanted[40];
    uint64_t bits;
    if (!isfinite(value))
        return;
    memcpy(&bits, &value, sizeof(bits));
    size_t bytes = real_format(text, value);
    assert_int_equal(bytes, strlen(text));
    assert_true(strtod(text, NULL) == value);
    int digits = value > -DBL_MIN && value < DBL_MIN ? 1 : DBL_DIG;
    do
        snprintf(wanted, sizeof(wanted), "%.*g", digits++, value);
    while (strtod(wanted, NULL) != value);
    /* At a power of two, a shorter form may read back although it is not the nearest. */
    if ((bits & FRACTION_MASK) != 0 || bytes >= strlen(wanted))
        assert_string_equal(text, wanted);
}

static void
expect_bits(uint64_t bits)
{
    double value;
    memcpy(&value, &bits, sizeof(value));
    expect_like_printf(value);
}

static void
the_edges_of_every_exponent(void **state)
{
    for (uint64_t exponent = 0; exponent < 2048; exponent++) {
        expect_bits(exponent << 52);
        expect_bits(exponent << 52 | 1);
        expect_bits(exponent << 52 | FRACTION_MASK);
    }
    for (uint64_t tiny = 0; tiny < 1000; tiny++)
        expect_bits(UINT64_C(1) << 63 | tiny);
}

static void
random_numbers(void **state)
{
    struct prng prng;
    prng_init(&prng, 1);
    for (int i = 0; i < 20000; i++) {
        char text[40];
        expect_bits(prng_next(&prng));
        expect_like_printf((double)(prng_next(&prng) >> prng_below(&prng, 64)) / 4);
        snprintf(text, sizeof(text), "%de%d", (int)prng_below(&prng, 2000),
                 (int)prng_below(&prng, 60) - 30);
        expect_like_printf(strtod(text, NULL));
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_edges_of_every_exponent),
        cmocka_unit_test(random_numbers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
