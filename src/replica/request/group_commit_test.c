/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: clients are awaited together where a commit takes longer than they do, and in halves where
 * they are many and slow; one pause changes nothing, and a lone client never waits.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/units.h"
#include "replica/request/group_commit.h"
#include "replica/state/replica.h"

struct load {
    struct returning returning;
    uint64_t now_ns;
};

/* How many are awaited after @rounds in which @clients come one by one and are committed. */
static uint32_t
awaited(struct load *load, uint32_t rounds, uint32_t clients, uint64_t pace_us, uint64_t commit_us)
{
    for (uint32_t round = 0; round < rounds; round++) {
        for (uint32_t i = 0; i < clients; i++)
            group_commit_on_request(&load->returning, load->now_ns += pace_us * US_NS);
        uint64_t begun_ns = load->now_ns;
        load->now_ns += commit_us * US_NS;
        group_commit_expect(&load->returning, 0, clients, begun_ns, load->now_ns);
        assert_in_range(load->returning.end_ns - load->now_ns, 1, GROUP_COMMIT_NS_MAX);
    }
    return load->returning.count;
}

static void
test_halves_while_clients_are_slower_than_disks(void **state)
{
    struct load load = {0};
    assert_int_equal(awaited(&load, 30, 100, 10, 5000), 80);
    assert_int_equal(awaited(&load, 30, 100, 10, 300), 45);
    assert_int_equal(awaited(&load, 30, 100, 1, 300), 80);
}

static void
test_a_pause_changes_nothing(void **state)
{
    struct load load = {0};
    assert_int_equal(awaited(&load, 30, 100, 1, 300), 80);
    load.now_ns += 60000000 * US_NS;
    assert_int_equal(awaited(&load, 1, 100, 1, 300), 80);
}

static void
test_few_stay_together(void **state)
{
    struct load load = {0};
    assert_int_equal(awaited(&load, 30, 32, 100, 300), 14);
    assert_int_equal(awaited(&load, 30, 31, 100, 300), 24);
    assert_int_equal(awaited(&load, 30, 10, 100, 300), 8);
    assert_int_equal(awaited(&load, 1, 1, 100, 300), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_halves_while_clients_are_slower_than_disks),
        cmocka_unit_test(test_a_pause_changes_nothing),
        cmocka_unit_test(test_few_stay_together),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
