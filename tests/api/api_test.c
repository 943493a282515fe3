/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the public headers keep their promises, as seen by a program that uses nothing else.
 *
 *   api_test seastar        the behaviours that docs/library/from-seastar.md offers Seastar's users
 *   api_test conventions    the rules of docs/library/conventions.md
 *   api_test functions      small functions that no test of a layer calls
 */
#include "tests/api/cases.h"

struct check api_check;
static bool case_ended;

static int
run_case(void *arg)
{
    ((const struct api_case *)arg)->run();
    case_ended = true;
    return 0;
}

static int
node_main(struct skein_sim *sim, uint32_t node, void *arg)
{
    run_case(arg);
    skein_sleep(SKEIN_NEVER);
    return 0;
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (!case_ended && skein_sleep(skein_deadline_in(100 * MS_NS)) == 0)
        continue;
    return 0;
}

static void
run_in_place(struct api_case one)
{
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    struct skein_sim_result outcome;
    const struct skein_runtime_options real = {.shard_count = 1};
    const struct skein_sim_options simulated = {.node_count = 1,
                                                .shard_count = SHARD_COUNT,
                                                .node_main = node_main,
                                                .workload_main = workload_main,
                                                .arg = &one};
    if (one.place == ON_THREAD)
        run_case(&one);
    else if (one.place == ON_SHARD)
        MUST(skein_runtime_run(&real, run_case, &one, &result, why));
    else if (!EXPECT(skein_sim_run(&simulated, &outcome) == 0))
        fprintf(stderr, "%s\n", outcome.why);
}

static void
run_table(const struct api_case *cases)
{
    for (; cases->behaviour; cases++) {
        unsigned failed_count = api_check.failed_count;
        case_ended = false;
        run_in_place(*cases);
        EXPECT(case_ended);
        printf("%s %s\n", api_check.failed_count == failed_count ? "ok    " : "FAILED",
               cases->behaviour);
        fflush(stdout);
    }
}

int
main(int argc, char **argv)
{
    skein_assert(argc == 2);
    if (IS(argv[1], "seastar")) {
        run_table(seastar_runtime_cases);
        run_table(seastar_io_cases);
    } else {
        run_table(IS(argv[1], "conventions") ? convention_cases : function_cases);
    }
    return api_check.failed_count > 0;
}
