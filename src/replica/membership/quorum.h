/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_QUORUM_H
#define REPLICA_QUORUM_H

#include "raft/raft.h"

/*
 * Whether a set of voters can serve. The guards of a change of members, can-stop and the health
 * verdict all decide by this, and differ only in their evidence
 * (docs/design/membership.md).
 *
 * The voters serve if a majority of them is current, all of that majority reach each other, and one
 * of it holds the data. A voter that reaches a majority whose members are cut off from each other
 * is not enough: they refuse it their votes if its log is shorter, and none of them can win.
 *
 * Everything here is pure. A mask has one bit for each place in `voters`.
 */

struct replica_quorum {
    uint32_t voter_count, current_count;
    struct replica_voter {
        uint32_t node;
        bool is_current, is_witness;
        uint32_t cut_mask; /* the voters that it does not reach */
    } voters[RAFT_MEMBERS_MAX];
};

void replica_quorum_add(struct replica_quorum *quorum, uint32_t node, bool is_current,
                        bool is_witness);
/* replica_quorum_cut - the voters at the places @a and @b do not reach each other. */
void replica_quorum_cut(struct replica_quorum *quorum, uint32_t a, uint32_t b);
/* replica_quorum_mask - the places of @node; 0 if it does not vote. */
uint32_t replica_quorum_mask(const struct replica_quorum *quorum, uint32_t node);

/* replica_quorum_serves - whether the voters serve without those in @lost_mask. */
bool replica_quorum_serves(const struct replica_quorum *quorum, uint32_t lost_mask);
/* replica_quorum_spare_count - how many voters can be lost, whichever they are. It is negative if
 * they do not serve now. */
int replica_quorum_spare_count(const struct replica_quorum *quorum);
/* replica_quorum_find_cut - if the voters would serve without @lost_mask but for the links between
 * them, name two nodes that do not reach each other. **Returns** whether that is so. */
bool replica_quorum_find_cut(const struct replica_quorum *quorum, uint32_t lost_mask,
                             uint32_t out_nodes[2]);

#endif
