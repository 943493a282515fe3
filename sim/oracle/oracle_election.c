/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/oracle/oracle.h"

/* A node whose record of this term was overwritten by a later term may have voted for the leader.
 */
static uint32_t
vote_count(const struct oracle_view *view, uint64_t term)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->cluster->plan.node_count; i++) {
        const struct vote *vote = &view->known->votes[i][term % ORACLE_VOTE_TERMS];
        count += i + 1 == view->number || vote->term > term ||
                 (vote->term == term && vote->candidate == view->status.id);
    }
    return count;
}

/* Raft section 5.2. */
void
oracle_election(const struct oracle_view *view)
{
    struct oracle_group *known = view->known;
    uint64_t term = view->status.hard_state.term;
    if (view->status.role != RAFT_LEADER || term > ORACLE_NUMBER_MAX)
        return;
    while (known->leader_count <= term) {
        mem_grow(&known->leaders, &known->leader_capacity, known->leader_count,
                 sizeof(known->leaders[0]));
        known->leaders[known->leader_count++] = 0;
    }
    if (known->leaders[term] == 0) {
        view->cluster->elections++;
        if (oracle_can_count(view->cluster) &&
            vote_count(view, term) <= view->cluster->plan.node_count / 2)
            oracle_violation(view, "node %u leads in term %" PRIu64 " without a majority of votes",
                             view->number, term);
    }
    if (known->leaders[term] != 0 && known->leaders[term] != view->number)
        oracle_violation(view, "nodes %u and %u both lead in term %" PRIu64, known->leaders[term],
                         view->number, term);
    known->leaders[term] = view->number;
}
