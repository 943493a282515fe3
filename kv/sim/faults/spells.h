/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SPELLS_H
#define SIM_SPELLS_H

#include "base/prng.h"
#include "sim/world/world.h"

/* A spell is a disturbance that lasts for many timeouts, whereas most faults end within one
 * timeout. The spells are slow disks, slow links, a series of planned leadership transfers, and a
 * follower that is left behind. They have a random stream of their own, so spells=off does not
 * change the rest of a run. */

struct sim_cluster;
struct sim_plan;

struct sim_spells {
    struct prng random;
    struct sim_event event;
    enum {
        SIM_SPELL_NONE,
        SIM_SPELL_DISKS,
        SIM_SPELL_LINKS,
        SIM_SPELL_TRANSFERS,
        SIM_SPELL_STRANDED
    } kind;
    uint64_t end_ns;        /* the end of the current spell or pause */
    uint32_t slow_nodes;    /* a bit for each node whose syncs are delayed */
    uint64_t sync_delay_ns; /* the delay of those syncs */
    uint64_t window_bytes;  /* the network's window between spells */
    uint32_t stranded_node; /* the follower that has been left behind, or 0 */
};

/* sim_spells_draw - draw the plan's spells and the sizes of its jobs. Call it before the settings
 * are applied. */
void sim_spells_draw(struct sim_plan *plan, bool may_be_gentle);
/* sim_spells_make_gentle - remove from @plan every fault that makes a node or a link fail, and turn
 * spells on. */
void sim_spells_make_gentle(struct sim_plan *plan);
void sim_spells_start(struct sim_cluster *cluster);
void sim_spells_stop(struct sim_cluster *cluster);
/* sim_spells_sync_delay_ns - how much longer each sync of node @number takes now. */
uint64_t sim_spells_sync_delay_ns(const struct sim_cluster *cluster, uint32_t number);

#endif
