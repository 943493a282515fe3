/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: timeouts keep their order at every distance, follow the link, and survive absurd samples.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/units.h"
#include "peer/timeouts.h"

#define LAN_NS (MS_NS / 10)

static void
a_stall_in_a_sample_has_a_bounded_effect(void **state)
{
    assert_true(timeout_for(TIMEOUT_ANSWER, 500 * MS_NS, UINT64_MAX) <= 10 * SECOND_NS);
    assert_true(timeout_for(TIMEOUT_SILENCE, 500 * MS_NS, UINT64_MAX) <= 10 * SECOND_NS);
}

static void
all_wait_equally_long_on_a_lan(void **state)
{
    for (enum timeout kind = TIMEOUT_EXCHANGE; kind <= TIMEOUT_ABANDON; kind++) {
        uint64_t default_ns = timeout_for(kind, 500 * MS_NS, LAN_NS);
        assert_int_equal(timeout_for(kind, 200 * MS_NS, LAN_NS), default_ns);
        assert_int_equal(timeout_for(kind, 5 * SECOND_NS, LAN_NS), default_ns);
        assert_int_equal(timeouts_ns((struct timeouts){0}, kind), default_ns);
    }
}

static void
kinds_keep_their_order_and_follow_the_link(void **state)
{
    for (uint64_t trip_ns = LAN_NS; trip_ns <= 700 * MS_NS; trip_ns += trip_ns / 4) {
        /* The link is measured, or the operator has followed the manual, or both. */
        const struct timeouts nodes[] = {
            {500 * MS_NS, trip_ns}, {5 * trip_ns, 0}, {5 * trip_ns, trip_ns}};
        assert_true(timeouts_ns(nodes[0], TIMEOUT_BARRIER) >= 5 * trip_ns);
        for (size_t i = 0; i < 3; i++) {
            assert_true(timeouts_ns(nodes[i], TIMEOUT_EXCHANGE) >= 2 * trip_ns);
            assert_true(timeouts_ns(nodes[i], TIMEOUT_FAILOVER) > 2 * nodes[i].election_ns);
            for (enum timeout kind = TIMEOUT_EXCHANGE; kind < TIMEOUT_ABANDON; kind++)
                assert_true(timeouts_ns(nodes[i], kind) < timeouts_ns(nodes[i], kind + 1));
        }
    }
}

static void
no_measurement_changes_the_command_timeout(void **state)
{
    assert_int_equal(timeout_for(TIMEOUT_COMMAND, SECOND_NS, 0), 5 * SECOND_NS);
    assert_int_equal(timeout_for(TIMEOUT_COMMAND, SECOND_NS, 700 * MS_NS), 5 * SECOND_NS);
    assert_int_equal(timeout_for(TIMEOUT_COMMAND, 3 * SECOND_NS, 0), 15 * SECOND_NS);
}

static void
twice_as_long_is_much(void **state)
{
    assert_false(timeouts_differ_much(SECOND_NS, 2 * SECOND_NS - 1));
    assert_true(timeouts_differ_much(SECOND_NS, 2 * SECOND_NS));
    assert_true(timeouts_differ_much(2 * SECOND_NS, SECOND_NS));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stall_in_a_sample_has_a_bounded_effect),
        cmocka_unit_test(all_wait_equally_long_on_a_lan),
        cmocka_unit_test(kinds_keep_their_order_and_follow_the_link),
        cmocka_unit_test(no_measurement_changes_the_command_timeout),
        cmocka_unit_test(twice_as_long_is_much),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
