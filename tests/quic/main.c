/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: QUIC keeps the promises of skein/quic.h, on the kernel's sockets and in the simulator.
 *
 *     quic_test kernel [CASE]               on the backend that SKEIN_TEST_BACKEND names
 *     quic_test sim [CASE [FIRST [LAST]]]   with these seeds; CASE may be "all"
 */
#include <stdlib.h>

#include "sim/world/net/net.h"
#include "sim/world/world.h"
#include "tests/quic/cases.h"
#include "tests/support/net_fixture.h"

static const struct quic_case *current;

static int
run_current(void *check)
{
    current->run(check);
    return 0;
}

static void
on_exit_of_main(struct sim_host *host, int result)
{
    *(bool *)host->world->owner = true;
    sim_world_stop(host->world);
}

static bool
passes_in_simulator(uint64_t seed)
{
    struct sim_world world;
    struct check check = {0};
    bool done = false;
    sim_world_open(&world, seed, NULL);
    world.owner = &done;
    sim_net_options(world.net)->tail_per_mille = 0; /* the cases add their own delays */
    struct sim_host *host = sim_host_add(&world, NULL);
    host->main_fn = run_current;
    host->main_arg = &check;
    host->on_exit = on_exit_of_main;
    sim_host_start(host);
    bool passed = sim_world_run(&world, 3600 * SECOND_NS) && done && check.failed_count == 0;
    sim_world_close(&world);
    if (!passed)
        fprintf(stderr, "replay: quic_test sim %s %llu\n", current->name, (unsigned long long)seed);
    return passed;
}

int
main(int argc, char **argv)
{
    const struct quic_case *const lists[] = {connection_cases, stream_cases, network_cases,
                                             limit_cases,      pool_cases,   relay_cases};
    unsigned place = argc > 1 && strcmp(argv[1], "sim") == 0 ? IN_SIMULATOR : ON_KERNEL;
    const char *only = argc > 2 && strcmp(argv[2], "all") != 0 ? argv[2] : NULL;
    uint64_t first = argc > 3 ? strtoull(argv[3], NULL, 10) : 1;
    uint64_t last = argc > 4 ? strtoull(argv[4], NULL, 10) : first;
    unsigned run_count = 0, failed_count = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(lists); i++) {
        for (current = lists[i]; current->name; current++) {
            if (only ? strcmp(only, current->name) != 0 : !(current->places & place))
                continue;
            fprintf(stderr, "%s\n", current->name);
            run_count++;
            if (place == ON_KERNEL)
                net_test_run(run_current);
            for (uint64_t seed = first; place == IN_SIMULATOR && seed <= last; seed++)
                failed_count += !passes_in_simulator(seed);
        }
    }
    printf("%u cases, %u failures\n", run_count, failed_count);
    return run_count == 0 || failed_count > 0;
}
