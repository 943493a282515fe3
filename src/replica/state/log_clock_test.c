/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: log time never goes back, never stands still, and is the wall clock's again after one that
 * was wrong; however often and however seldom it is asked for. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/units.h"
#include "replica/state/log_clock.h"

#define NOW_MS (UINT64_C(500000) * HOUR_MS) /* a wall clock */

static void
test_follows_the_wall_clock(void **state)
{
    (void)state;
    struct log_clock clock = {0};
    assert_int_equal(log_clock_stamp(&clock, NOW_MS, 5 * MS_NS), NOW_MS);
    assert_int_equal(log_clock_stamp(&clock, NOW_MS + 7, 6 * MS_NS), NOW_MS + 7);
    log_clock_see(&clock, NOW_MS + 3, 7 * MS_NS); /* an older stamp says nothing */
    assert_int_equal(log_clock_stamp(&clock, NOW_MS + 8, 7 * MS_NS), NOW_MS + 8);
}

/* A leader whose clock is a year ahead writes one entry; then another one leads for an hour. */
static void
goes_on(uint64_t step_ms)
{
    const uint64_t ahead_ms = NOW_MS + 8760 * HOUR_MS;
    struct log_clock clock = {0};
    log_clock_see(&clock, ahead_ms, 0);
    uint64_t last = ahead_ms;
    for (uint64_t at = step_ms; at <= HOUR_MS; at += step_ms) {
        uint64_t time_ms = log_clock_stamp(&clock, NOW_MS + at, at * MS_NS);
        assert_true(time_ms >= last);
        last = time_ms;
    }
    assert_in_range(last - ahead_ms, HOUR_MS * 62 / 64, HOUR_MS);
}

static void
test_never_stands_still(void **state)
{
    (void)state;
    goes_on(HOUR_MS);
    goes_on(1000);
    goes_on(1);
}

static void
test_is_caught_up_with(void **state)
{
    (void)state;
    struct log_clock clock = {0};
    log_clock_see(&clock, NOW_MS + 1000, 0); /* one second ahead */
    uint64_t at = 0;
    while (log_clock_stamp(&clock, NOW_MS + at, at * MS_NS) != NOW_MS + at)
        at += 100;
    assert_in_range(at, 60000, 70000);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_follows_the_wall_clock),
        cmocka_unit_test(test_never_stands_still),
        cmocka_unit_test(test_is_caught_up_with),
    };
    return cmocka_run_group_tests_name("replica log clock", tests, NULL, NULL);
}
