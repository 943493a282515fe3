/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node's statistics are the sums over its Raft groups, and no field is left out. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "kv/group/group.h"

/* Every field is a 64-bit number, except one flag that takes the room of one. */
union words {
    struct kv_machine_stats stats;
    uint64_t at[sizeof(struct kv_machine_stats) / 8];
};

static void
every_number_is_added(void **state)
{
    const size_t flag = offsetof(struct kv_machine_stats, on_disk) / 8;
    union words one, sum;
    memset(&sum, 0, sizeof sum);
    for (size_t i = 0; i < sizeof one.at / 8; i++)
        one.at[i] = i == flag ? 0 : i + 1;
    one.stats.on_disk = true;
    kv_stats_add(&sum.stats, &one.stats);
    one.stats.on_disk = false;
    kv_stats_add(&sum.stats, &one.stats);
    assert_true(sum.stats.on_disk);
    for (size_t i = 0; i < sizeof one.at / 8; i++)
        if (i != flag)
            assert_int_equal(sum.at[i], 2 * (i + 1));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_number_is_added)};
    return cmocka_run_group_tests_name("group stats", tests, NULL, NULL);
}
