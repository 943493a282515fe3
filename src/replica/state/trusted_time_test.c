/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node follows its clock, except for a large forward jump that has not lasted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/units.h"
#include "replica/state/trusted_time.h"

#define WALL_MS UINT64_C(1700000000000)

static void
small_steps_and_steps_back_are_followed(void **state)
{
    struct steady_clock clock = {0};
    assert_int_equal(steady_clock_read(&clock, WALL_MS, 0), WALL_MS);
    assert_int_equal(steady_clock_read(&clock, WALL_MS + 30000, 10), WALL_MS + 30000);
    assert_int_equal(steady_clock_read(&clock, WALL_MS - DAY_MS, 20), WALL_MS - DAY_MS);
    const uint64_t stepped_ms = WALL_MS - DAY_MS + TRUSTED_JUMP_MS;
    assert_int_equal(steady_clock_read(&clock, stepped_ms, 20), stepped_ms);
    assert_int_equal(steady_clock_read(&clock, stepped_ms + TRUSTED_JUMP_MS + 1, 20), stepped_ms);
}

static void
a_jump_counts_once_it_has_lasted(void **state)
{
    const uint64_t lasts_ms = TRUSTED_JUMP_LASTS_MS;
    struct steady_clock clock = {0};
    assert_int_equal(steady_clock_read(&clock, WALL_MS, 0), WALL_MS);
    assert_int_equal(steady_clock_read(&clock, WALL_MS + DAY_MS, 10), WALL_MS + 10);
    /* The clock is corrected, so the next jump waits anew. */
    assert_int_equal(steady_clock_read(&clock, WALL_MS + 20, 20), WALL_MS + 20);
    assert_int_equal(steady_clock_read(&clock, WALL_MS + DAY_MS, lasts_ms), WALL_MS + lasts_ms);
    assert_int_equal(steady_clock_read(&clock, WALL_MS + DAY_MS, 2 * lasts_ms - 1),
                     WALL_MS + 2 * lasts_ms - 1);
    assert_int_equal(steady_clock_read(&clock, WALL_MS + DAY_MS, 2 * lasts_ms), WALL_MS + DAY_MS);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(small_steps_and_steps_back_are_followed),
        cmocka_unit_test(a_jump_counts_once_it_has_lasted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
