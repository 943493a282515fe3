/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/membership/confchange.h"
#include "kv/sim/oracle/oracle.h"
#include "replica/replica.h"

void
oracle_members(const struct oracle_view *view)
{
    struct oracle_group *known = view->known;
    if (view->loading || view->replica->applied_index < known->members_index)
        return;
    known->members_index = view->replica->applied_index;
    known->members = view->replica->config;
}

void
sim_oracle_removed(struct sim_node *node)
{
    struct sim_cluster *cluster = node->cluster;
    for (uint32_t group = 0; group < cluster->plan.group_count; group++) {
        const struct raft_config *members = &cluster->oracle->groups[group].members;
        for (uint32_t i = 0; i < members->count; i++)
            if (replica_raft_node(members->ids[i]) == node->host->number &&
                (members->roles[i] & (RAFT_VOTER | RAFT_OUTGOING)))
                sim_violation(cluster, SIM_SAFETY,
                              "node %u ended as one that was removed, and has a vote in group %u",
                              node->host->number, group);
    }
}
