/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DISTANCES_H
#define SIM_DISTANCES_H

#include "base/prng.h"
#include "sim/world/world.h"

/*
 * The distances between the nodes. Some seeds leave the LAN: each pair of nodes then has a round
 * trip of its own, the nodes are configured as the manual advises for the longest one, and a
 * firewall may drop the protocol that their link does not use. Clients stay beside their nodes.
 *
 * None of this is a fault, so oracle_calm.c judges a distant run without faults like any other.
 * Such a run may also have one outage. The judge pauses for the outage and a time to recover, and
 * then finds any false verdict or detour that has outlived its cause.
 *
 * The draws have a random stream of their own, so a seed that stays on the LAN is not affected.
 */

struct sim_cluster;
struct sim_plan;
struct sim_run_options;

struct sim_distances {
    struct prng random;
    struct sim_event firewall_event, hiccup_event, outage_event;
    uint64_t outage_ns, healed_ns, recovered_ns; /* all SKEIN_NEVER without an outage */
};

/* sim_distances_draw - draw the plan's longest round trip and the related options. Call it before
 * the settings are applied. */
void sim_distances_draw(struct sim_plan *plan, const struct sim_run_options *options);
/* sim_distances_fit - give the otherwise final @plan the timeouts that suit its distances. */
void sim_distances_fit(struct sim_plan *plan);
/* sim_distances_start - call this once all hosts exist. */
void sim_distances_start(struct sim_cluster *cluster);
void sim_distances_stop(struct sim_cluster *cluster);

/* sim_formed_ns - how long after its start a cluster without faults has formed and settled. */
uint64_t sim_formed_ns(const struct sim_plan *plan);
/* sim_outage_has_begun - whether the one fault of a calm run has struck. */
bool sim_outage_has_begun(const struct sim_cluster *cluster);

/* sim_stretch_ns - scale @lan_ns, a time that suffices on a LAN, to this run's distances. Clients,
 * operators and oracles use it for their timeouts. It is deliberately not derived from the
 * product's timeouts. */
uint64_t sim_stretch_ns(const struct sim_plan *plan, uint64_t lan_ns);

#endif
