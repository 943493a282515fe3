/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a batch waits for most of the last one's clients, and only briefly. A lone client never
 * waits, and one pause hardly changes the estimate of a commit's time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/units.h"
#include "replica/request/group_commit.h"
#include "replica/state/replica.h"

static void
test_most_clients_are_awaited(void **state)
{
    struct returning returning = {0};
    group_commit_expect(&returning, 3, 100, 0, 300 * US_NS);
    assert_in_range(returning.count, 3 + 51, 3 + 99);
    assert_int_equal(returning.end_ns, 600 * US_NS);
    group_commit_expect(&returning, 0, 1, 0, 300 * US_NS);
    assert_int_equal(returning.count, 0);
}

static void
test_a_pause_changes_little(void **state)
{
    struct returning returning = {0};
    group_commit_expect(&returning, 0, 100, 0, 300 * US_NS);
    group_commit_expect(&returning, 0, 100, SECOND_NS, 60 * SECOND_NS);
    assert_int_equal(returning.end_ns, 60 * SECOND_NS + GROUP_COMMIT_NS_MAX);
    assert_in_range(returning.round_ns, 300 * US_NS, 600 * US_NS);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_most_clients_are_awaited),
        cmocka_unit_test(test_a_pause_changes_little),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
