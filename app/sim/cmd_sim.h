/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CMD_SIM_H
#define APP_CMD_SIM_H

#include "sim/hunt/hunt.h"
#include "kv/sim/run.h"

struct sim_flags {
    uint64_t seed, seeds, start, nodes, groups, seconds, clients, fault_steps, jobs, hunt,
        cpu_seconds;
    const char *trace, *history, *html, *faults, *set, *plan, *mutation, *scenario, *kinds;
    const char *world, *marks;
    bool json, log, first, shuffle, shrink, members, partitions, everything, quiesce,
        list_scenarios;
    enum kv_store store;
};

/* cmd_sim_hunt - `skein sim --hunt`. **Returns** the exit status. */
int cmd_sim_hunt(const struct sim_flags *flags);
/* cmd_sim_world - the world that --world names, or NULL after a message about the flags. */
const struct small_world *cmd_sim_world(const struct sim_flags *flags);
/* cmd_sim_trial - run the seed of a command line silently; fits sim_hunt_options.run. */
int cmd_sim_trial(const void *owner, int argc, char **argv, char out_why[SIM_HUNT_WHY_BYTES]);

#endif
