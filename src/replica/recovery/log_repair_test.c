/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: whatever is damaged, and however often, a disk keeps the term it was in and its vote. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "replica/recovery/log_repair.h"
#include "tests/support/replica_cluster.h"

/* The second damage is found before the vote has come back into the log: what lies before it knows
 * the term alone. */
static void
damaged_twice(struct test_cluster *cluster)
{
    test_start_all(cluster);
    test_leader(cluster);
    struct replica *replica = cluster->nodes[0].replica;
    struct wal_damage damage = {
        .hard_state = {.term = 70, .vote = 2}, .last_index = 9, .last_term = 60, .why = "a test"};
    struct raft_hard_state left = {.term = 70};
    skein_assert(repair_on_damage(replica->host, &damage) == 0);
    damage.hard_state = left;
    skein_assert(repair_on_damage(replica->host, &damage) == 0);
    skein_assert(repair_merge(replica, &left));
    skein_assert(left.term == 70);
    skein_assert(left.vote == 2);
}

static void
test_damaged_twice(void **state)
{
    (void)state;
    test_run(2, damaged_twice);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_damaged_twice),
    };
    test_prepare();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
