/* SPDX-License-Identifier: Apache-2.0 */
/* For sanitizers_test.sh: a correct program that does what confuses a sanitizer which knows nothing
 * of fibers. With the argument "wrong", a fiber overruns an array. */
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/sim.h>

static int
wait_deep(int depth)
{
    char name[24];
    snprintf(name, sizeof(name), "%d", depth);
    return (depth ? wait_deep(depth - 1) : skein_sleep(SKEIN_NEVER)) + name[0];
}

/* A crash abandons its stack, and the next life reuses it. */
static int
node(struct skein_sim *sim, uint32_t number, void *arg)
{
    char page[4096];
    snprintf(page, sizeof(page), "%4000u", number);
    return wait_deep(20);
}

static int
workload(struct skein_sim *sim, void *arg)
{
    return skein_sleep(skein_deadline_in(20000000000u));
}

static int64_t
count(void *arg)
{
    ++*(int *)arg;
    return 0;
}

static void
hold_memory(void *arg)
{
    void *volatile held = malloc(100);
    (void)skein_sleep(SKEIN_NEVER);
    free(held);
}

static int
run(void *arg)
{
    static jmp_buf back;
    char small[8];
    static int total;
    snprintf(small, arg ? 16 : 8, "%s", arg ? (char *)arg : "");
    if (!setjmp(back))
        longjmp(back, 1);
    for (int i = 0; i < 1000; i++) {
        total++;
        if (skein_call(1, count, &total, SKEIN_NEVER) < 0)
            return 1;
    }
    if (skein_spawn(skein_shard_scope(), "holder", hold_memory, NULL, SKEIN_STACK_SMALL) < 0)
        return 1;
    skein_yield();
    exit(total == 2000 ? 0 : 1); /* what a waiting fiber holds is no leak */
}

int
main(int argc, char **argv)
{
    struct skein_sim_options sim = {.seed = 1,
                                    .node_count = 1,
                                    .node_main = node,
                                    .workload_main = workload,
                                    .faults = SKEIN_SIM_CRASH};
    struct skein_sim_result outcome;
    struct skein_runtime_options options = {.shard_count = 2};
    char why[SKEIN_WHY_BYTES_MAX], wrong[] = "far too long";
    int result;
    if (skein_sim_run(&sim, &outcome) < 0 || outcome.crashes == 0)
        return 2;
    return skein_runtime_run(&options, run, argc > 1 ? wrong : NULL, &result, why) < 0 ? 2 : result;
}
