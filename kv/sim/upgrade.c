/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/edition.h"
#include "kv/command/edition.h"
#include "kv/sim/cluster.h"

#define GAP_MS_MAX 4000

/* The longest pause between the upgrades of two nodes. With partitions it is short enough for all
 * upgrades to end before the faults do. Otherwise a move could be stuck: a partition that only
 * upgraded nodes hold raises its edition, and can then move to an older node only after that node's
 * upgrade. */
static uint64_t
gap_ms_max(const struct sim_plan *plan)
{
    uint64_t share_ms = plan->safety_ns / MS_NS / 2 / plan->founder_count + 1;
    return plan->partitions && share_ms < GAP_MS_MAX ? share_ms : GAP_MS_MAX;
}

/*
 * Upgrades a working cluster from the former build to this build, one node at a time. Each node is
 * told to end, and comes back with the new build. A process that is paused or still starting is
 * killed instead, or it would run the former build forever. The times come from a separate random
 * stream.
 */
static void
on_upgrade(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    uint32_t i = 0;
    while (i < cluster->plan.node_count && !cluster->nodes[i].older)
        i++;
    if (!cluster->faults_on || i == cluster->plan.node_count)
        return;
    cluster->nodes[i].older = false;
    cluster->upgrades++;
    sim_trace_text(&cluster->world.trace, i + 1, "fault", "upgrade");
    sim_node_stop(&cluster->nodes[i]);
    if (sim_node_up(&cluster->nodes[i]) && !cluster->nodes[i].stop_asked)
        sim_node_crash(&cluster->nodes[i], false, 10 * MS_NS);
    sim_event_at(&cluster->world, event,
                 cluster->world.now_ns +
                     prng_range(&cluster->upgrade_random, 1, gap_ms_max(&cluster->plan)) * MS_NS);
}

void
sim_upgrade_open(struct sim_cluster *cluster)
{
    if (!cluster->plan.upgrade)
        return;
    prng_init(&cluster->upgrade_random, cluster->plan.seed * 2);
    for (uint32_t i = 0; i < cluster->plan.founder_count; i++)
        cluster->nodes[i].older = true;
    cluster->upgrade_event = (struct sim_event){.fire = on_upgrade, .owner = cluster};
    sim_event_at(&cluster->world, &cluster->upgrade_event,
                 cluster->world.now_ns +
                     prng_range(&cluster->upgrade_random, 1, cluster->plan.safety_ns / MS_NS / 2) *
                         MS_NS);
}

void
sim_upgrade_close(struct sim_cluster *cluster)
{
    sim_event_cancel(&cluster->world, &cluster->upgrade_event);
}

struct replica_edition
sim_upgrade_edition(const struct sim_node *node)
{
    /* An older node lacks the newest log edition, so that the edition rises during the run. */
    static const struct replica_edition former = {REPLICA_EDITION_LOG - 1, KV_EDITION_SINCE};
    return node->older ? former : (struct replica_edition){0};
}
