/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: every scenario passes, and the trouble that its name promises really happens. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "kv/sim/scenario.h"

static uint64_t
evidence(const char *name, const struct sim_run_result *result)
{
    if (strcmp(name, "crash-recovery") == 0)
        return result->crashes;
    if (strcmp(name, "snapshot-compaction") == 0)
        return result->snapshots;
    if (strcmp(name, "membership-change") == 0)
        return result->member_changes;
    if (strcmp(name, "rolling-upgrade") == 0)
        return result->upgrades;
    if (strcmp(name, "message-loss") == 0)
        return result->unknown_ops + result->failed_ops;
    return result->elections > result->group_count;
}

/* It takes seeds until one shows the trouble, so that a change to the random draws does no harm. */
static void
test_scenarios(void **state)
{
    for (const struct sim_scenario *scenario = sim_scenarios; scenario->name; scenario++) {
        struct sim_run_options run = {.seconds = 10, .group_count = 1};
        struct sim_run_result result;
        assert_int_equal(sim_scenario_apply(scenario->name, &run), 0);
        do {
            if (++run.seed > 10)
                fail_msg("%s: nothing of the kind happened in ten seeds", scenario->name);
            sim_run(&run, &result);
            if (result.verdict != SIM_PASSED)
                fail_msg("%s, seed %d: %s", scenario->name, (int)run.seed, result.reason);
        } while (evidence(scenario->name, &result) == 0);
        print_message("%s: seen in seed %d\n", scenario->name, (int)run.seed);
    }
    assert_int_equal(sim_scenario_apply("", &(struct sim_run_options){0}), -SKEIN_ENOTFOUND);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_scenarios)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
