/* SPDX-License-Identifier: Apache-2.0 */
/* A learner never gets a vote in a partition, and one that was a voter loses its votes. */
#include "cluster/partition/map/map.h"
#include "kv/sim/oracle/oracle.h"
#include "replica/replica.h"

static bool
is_learner(const struct raft_config *root, uint32_t node)
{
    for (uint32_t i = 0; i < root->count; i++)
        if (replica_raft_node(root->ids[i]) == node)
            return root->roles[i] == RAFT_LEARNER;
    return false;
}

void
oracle_learner(const struct oracle_view *view)
{
    const struct raft_config *config = &view->replica->config;
    uint32_t *has_voted = &view->oracle->nodes_that_may_vote;
    for (uint32_t i = 0; i < config->count; i++) {
        uint32_t node = replica_raft_node(config->ids[i]);
        if (!(config->roles[i] & RAFT_VOTER))
            continue;
        /* A partition may be recovered from a learner's copy. */
        if (view->group < view->cluster->plan.group_count || sim_operator_recovers(view->cluster))
            *has_voted |= 1u << node;
        else if (!(*has_voted >> node & 1) && is_learner(&view->oracle->groups[0].members, node))
            oracle_violation(view, "node %u has a vote, though it has always been a learner", node);
    }
}

bool
oracle_learners_have_no_votes(const struct partition_map *map, const struct raft_config *root)
{
    const uint8_t barred = PARTITION_NODE_DRAINING | PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA;
    uint32_t successor_count = 0;
    bool any_votes = false;
    for (const struct partition_node *node = map->nodes; node < map->nodes + map->node_count;
         node++) {
        if (is_learner(root, node->peer.node))
            any_votes |= partition_map_votes(map, node->peer.node);
        else
            successor_count += !(node->flags & barred);
    }
    return !any_votes || successor_count == 0 || successor_count < map->policy.replica_count;
}
