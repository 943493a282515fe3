/* SPDX-License-Identifier: Apache-2.0 */
/* A node that reports itself ready has all that was applied anywhere before its process began. */
#include "cluster/partition/map/map.h"
#include "kv/sim/oracle/oracle.h"

void
sim_oracle_on_start(struct sim_node *node)
{
    const struct sim_cluster *cluster = node->cluster;
    node->was_ready = false;
    if (!cluster->oracle)
        return;
    for (uint32_t group = 0;
         group < cluster->plan.group_count || group < cluster->oracle->part_replica_count;
         group++) {
        struct oracle_group *known = oracle_known(cluster, group);
        if (known && known->applied_count > 0)
            known->owed[node->host->number - 1] = known->applied_count - 1;
    }
}

void
oracle_ready(const struct oracle_view *view)
{
    const struct replica *replica = view->replica;
    uint64_t owed = view->known->owed[view->number - 1];
    uint64_t applied = replica ? replica->applied_index : 0;
    /* After a recovery, the indexes of the old and the new cluster cannot be compared. */
    if (applied > 0 && oracle_lineage(replica) != view->known->lineage)
        return;
    if (applied < owed)
        oracle_violation(view,
                         "node %u is ready at index %" PRIu64 ", though %" PRIu64
                         " was applied before it started",
                         view->number, applied, owed);
}

static void
check(struct sim_node *node, uint32_t group)
{
    const struct oracle_view view = {.cluster = node->cluster,
                                     .known = oracle_known(node->cluster, group),
                                     .group = group,
                                     .number = node->host->number,
                                     .replica = sim_node_group(node, group)};
    if (view.known)
        oracle_ready(&view);
}

void
sim_oracle_ready(struct sim_node *node)
{
    struct partition_map *map = sim_node_map(node);
    uint32_t group_count = sim_node_is_data_node(node) ? 0 : node->cluster->plan.group_count;
    for (uint32_t group = 0; group < group_count; group++)
        check(node, group);
    /* A replica that a move adds or removes does not count. Nor does a copy without a vote once
     * the process has been ready, because splits do not wait for such copies. */
    for (uint32_t i = 0; map && i < map->count; i++) {
        struct partition *partition = &map->partitions[i];
        const struct partition_holder *holder = partition_holder(partition, node->host->number);
        if (holder && !partition->moving && !(holder->role == PARTITION_LEARNER && node->was_ready))
            check(node, partition->id);
    }
    node->was_ready = true;
}
