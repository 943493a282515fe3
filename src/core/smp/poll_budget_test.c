/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a shard polls only while it is nearly saturated with work that involves other shards. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "core/smp/poll_budget.h"

static struct poll_budget budget;
static uint64_t now_ns, received_count;

static int
reset(void **state)
{
    budget = (struct poll_budget){0};
    now_ns = UINT64_C(1000000000000);
    received_count = 0;
    return 0;
}

/* Returns in how many of 1,000 rounds of work and waiting the shard may poll. */
static unsigned
count_polls(uint64_t work_us, uint64_t wait_us, uint64_t message_count)
{
    unsigned count = 0;
    for (unsigned i = 0; i < 1000; i++) {
        now_ns += work_us * 1000;
        received_count += message_count;
        count += poll_budget_begin_wait(&budget, received_count, now_ns) > 0;
        now_ns += wait_us * 1000;
        poll_budget_charge(&budget, now_ns);
    }
    return count;
}

static void
test_light_load(void **state)
{
    assert_int_equal(count_polls(10, 100000, 1), 0);
    assert_int_equal(count_polls(5000, 100000, 1), 0);
    assert_int_equal(count_polls(740, 260, 1), 0);
}

static void
test_load_that_ends(void **state)
{
    assert_in_range(count_polls(800, 200, 1), 950, 999);
    assert_in_range(count_polls(10, 1000, 1), 1, 10);
}

static void
test_busy_alone(void **state)
{
    assert_int_equal(count_polls(990, 10, 0), 0);
    assert_int_equal(count_polls(990, 10, 1), 1000);
    assert_in_range(count_polls(990, 10, 0), 1, 5);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_light_load, reset),
        cmocka_unit_test_setup(test_load_that_ends, reset),
        cmocka_unit_test_setup(test_busy_alone, reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
