/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_SIM_FLEET_H
#define NODE_SIM_FLEET_H

#include "skein/node.h"
#include "skein/sim.h"

/*
 * The nodes of a simulated service, and their rolling upgrade. A simulation has one thread, so the
 * nodes and the workload's machine share this struct.
 */

struct fleet_node {
    const struct skein_runtime *runtime; /* of its latest start */
    bool wants_old, runs_old;
    uint32_t order_count, begun_order; /* each order is a restart */
    bool has_served;                   /* since the last order */
    uint32_t failure_count;            /* after the faults */
};

struct fleet {
    const char *const *flags;
    size_t flag_count;
    uint32_t node_count;
    uint64_t faults_ns;
    bool upgrades;
    bool is_calm, has_only_new;
    bool is_raised;   /* the new edition is in force everywhere */
    bool is_paused;   /* the migration waits after its first step */
    bool is_migrated; /* the edition is raised, and no step remains */
    bool is_done;
    uint32_t hung_node; /* whose shutdown ran out of time without a fault, or 0 */
    struct fleet_node nodes[SKEIN_SIM_NODES_MAX + 1];
};

/* fleet_init - with @upgrades, the nodes begin on the old version. @flags are borrowed. */
void fleet_init(struct fleet *fleet, const struct skein_sim_options *options, bool upgrades,
                const char *const *flags, size_t flag_count);
/* fleet_end - after the run, because this thread's migrations refer to the fleet. */
void fleet_end(void);

/* fleet_begin_node - node @number starts. **Returns** whether it is to run the old version. */
bool fleet_begin_node(struct fleet *fleet, uint32_t number);
/* fleet_run_node - then run it until it fails or is to restart. If the program is to blame, and no
 * fault, @out_why says why, and is otherwise empty. **Returns** the node's error, or 0. */
int fleet_run_node(struct fleet *fleet, uint32_t number, const struct skein_node_options *options,
                   const struct skein_machine_extras *extras, char out_why[512]);
/* fleet_current - the number of the node whose code is running. */
uint32_t fleet_current(const struct fleet *fleet);

/* fleet_upgrade - a fiber of the workload's machine that sets is_done, unless it is cancelled. */
void fleet_upgrade(void *arg);

/* fleet_explain - fail the run if a shutdown hung. If the time ran out, say where. */
void fleet_explain(const struct fleet *fleet, struct skein_sim_result *result);

#endif
