/* SPDX-License-Identifier: Apache-2.0 */
/* The fixture of a release's HTTP tests runs each case on one simulated machine, through private
 * headers. check-behaviour.py gives it this header instead, which does the same with skein/sim.h.
 */
#ifndef COMPAT_PUBLIC_WORLD_H
#define COMPAT_PUBLIC_WORLD_H

#include "skein/core.h"
#include "skein/sim.h"

static const bool h2_available = true;

struct sim_host {
    struct sim_world *world;
    int (*main_fn)(void *arg);
    void *main_arg;
    void (*on_exit)(struct sim_host *host, int result);
};

struct sim_world {
    uint64_t seed;
    void *owner;
    struct sim_host host;
    bool is_stopped;
};

#define sim_world_open(world_, seed_, trace) (*(world_) = (struct sim_world){.seed = (seed_)})
#define sim_host_add(world_, options) ((world_)->host.world = (world_), &(world_)->host)
#define sim_host_start(host) ((void)0)
#define sim_world_stop(world_) ((world_)->is_stopped = true)
#define sim_world_close(world_) ((void)0)

/* A machine whose function returns is started again, so this one waits for the end of the run. */
static inline int
run_host(struct skein_sim *sim, uint32_t node, void *arg)
{
    struct sim_host *host = &((struct sim_world *)arg)->host;
    host->on_exit(host, host->main_fn(host->main_arg));
    return skein_sleep(SKEIN_NEVER);
}

static inline int
await_host(struct skein_sim *sim, void *arg)
{
    const struct sim_world *world = arg;
    int rc = 0;
    while (!world->is_stopped && rc == 0)
        rc = skein_sleep(skein_deadline_in(UINT64_C(10000000000)));
    return rc;
}

static inline bool
sim_world_run(struct sim_world *world, uint64_t time_ns_max)
{
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    options.seed = world->seed;
    options.node_count = 1;
    options.node_main = run_host;
    options.workload_main = await_host;
    options.arg = world;
    options.faults = 0;
    options.time_ns_max = time_ns_max;
    return skein_sim_run(&options, &result) == 0 && result.verdict == SKEIN_SIM_PASSED;
}

#endif
