/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/internal.h"
#include "sim/oracle/oracle.h"

/* How many of the voters have said in this term that they have @commit on their disks, or may have:
 * of who is in a later one it is not remembered. The leader itself says it to nobody. */
static uint32_t
durable_count(const struct oracle_view *view, uint64_t commit)
{
    const struct raft_config *config = &view->status.config;
    uint64_t term = view->status.hard_state.term;
    uint32_t count = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        uint32_t node = replica_raft_node(config->ids[i]);
        const struct promise *promise = &view->known->promises[node - 1];
        if (config->ids[i] == view->status.id)
            count += view->replica->raft->log.stable >= commit;
        else
            count += promise->raft_id == config->ids[i] &&
                     (promise->term > term || (promise->term == term && promise->index >= commit));
    }
    return count;
}

bool
oracle_can_count(const struct sim_cluster *cluster)
{
    bool same = !cluster->members && !cluster->plan.link_tcp && cluster->joins == 0;
    for (uint32_t i = 0; i < cluster->plan.node_count && same; i++)
        same = !cluster->nodes[i].replaced;
    return same;
}

/* Raft section 5.4.2, figure 8; and what is committed is durable on a majority. */
void
oracle_commit(const struct oracle_view *view)
{
    const struct reign *reign = &view->reign;
    uint64_t term = view->status.hard_state.term, commit = view->status.hard_state.commit;
    if (view->status.role != RAFT_LEADER || reign->term == 0 || commit <= reign->commit)
        return;
    uint64_t entry_term = raft_entry_term(view->replica->raft, commit);
    if (entry_term != 0 && entry_term != term)
        oracle_violation(view,
                         "node %u leads in term %" PRIu64 " and committed index %" PRIu64
                         " of term %" PRIu64 " by counting",
                         view->number, term, commit, entry_term);
    uint32_t majority = view->cluster->plan.node_count / 2 + 1;
    if (oracle_can_count(view->cluster) && durable_count(view, commit) < majority)
        oracle_violation(view,
                         "node %u leads in term %" PRIu64 " and committed index %" PRIu64
                         ", which is durable on no majority",
                         view->number, term, commit);
}
