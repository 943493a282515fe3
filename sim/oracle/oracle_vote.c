/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/oracle/oracle.h"

/* Raft section 5.2, whatever became of process and machine meanwhile. Messages to several nodes may
 * leave in another order than they were made in: so the last terms are remembered, not the last. */
void
oracle_vote(struct sim_cluster *cluster, uint32_t from, uint32_t group,
            const struct raft_message *sent)
{
    struct vote *vote =
        &cluster->oracle->groups[group].votes[from - 1][sent->term % ORACLE_VOTE_TERMS];
    bool asks = sent->type == RAFT_VOTE; /* who asks has voted for itself */
    if (!asks && (sent->type != RAFT_VOTE_RESPONSE || sent->reject))
        return;
    uint64_t candidate = asks ? sent->from : sent->to;
    if (vote->raft_id == sent->from && vote->term == sent->term && vote->candidate != candidate)
        sim_violation(cluster, SIM_SAFETY, "node %u has voted for two in term %" PRIu64, from,
                      sent->term);
    if (vote->raft_id != sent->from || vote->term <= sent->term)
        *vote = (struct vote){sent->from, sent->term, candidate};
}
