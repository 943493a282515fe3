/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: background work pauses while the log is being written, and only then. */
#include "disk/pace.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define STEP_NS UINT64_C(1000000)

/* Returns the pause after a step that ends at @end_ns. */
static uint64_t
step(struct disk_pace *pace, uint64_t log_write_count, uint64_t step_ns, uint64_t end_ns)
{
    pace->step_begun_ns = end_ns - step_ns;
    return disk_pace_pause_ns(pace, log_write_count, end_ns);
}

static void
test_full_speed_returns_when_the_log_rests(void **state)
{
    const uint64_t seen_ns = 2 * STEP_NS, rest_ns = seen_ns + DISK_PACE_BUSY_NS;
    struct disk_pace pace = disk_pace_begin(7, 0);
    assert_int_equal(step(&pace, 7, STEP_NS, STEP_NS), 0);
    assert_int_equal(step(&pace, 8, STEP_NS, seen_ns), DISK_PACE_FACTOR * STEP_NS);
    assert_int_equal(step(&pace, 8, STEP_NS, rest_ns - 1), DISK_PACE_FACTOR * STEP_NS);
    assert_int_equal(step(&pace, 8, 1, rest_ns), 0);
    assert_int_equal(step(&pace, 9, STEP_NS, rest_ns + STEP_NS), DISK_PACE_FACTOR * STEP_NS);
}

static void
test_a_stall_is_not_multiplied(void **state)
{
    struct disk_pace pace = disk_pace_begin(0, 0);
    assert_int_equal(disk_pace_pause_ns(&pace, 1, 1000 * STEP_NS), DISK_PACE_PAUSE_NS_MAX);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_full_speed_returns_when_the_log_rests),
        cmocka_unit_test(test_a_stall_is_not_multiplied),
    };
    return cmocka_run_group_tests_name("disk pace", tests, NULL, NULL);
}
