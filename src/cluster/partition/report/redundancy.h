/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_REDUNDANCY_H
#define PARTITION_REDUNDANCY_H

#include "cluster/partition/report/replica_reports.h"
#include "replica/membership/quorum.h"

/*
 * Which nodes the cluster can do without (docs/design/membership.md). can-stop, the
 * health verdict and the guard of a removal all ask here, so they cannot disagree. Everything is
 * pure.
 *
 * An answer must still hold when the operator acts on it. So each Raft group is judged with every
 * set of voters that it has or is about to have: both halves of a joint configuration, and the
 * result of a change of members or a move. The child of a pending split counts as a Raft group.
 * Reserved nodes count as lost.
 */

/* redundancy_quorum - the voters of @group as they are. @half: RAFT_VOTER, or RAFT_OUTGOING for the
 * other half of a joint configuration. Reserved nodes count here. */
struct replica_quorum redundancy_quorum(const struct replica_reports *group, uint8_t half);

/* redundancy_spare_count - how many nodes @group can lose, whichever they are. It is negative if
 * some set of its voters could not serve even now. */
int redundancy_spare_count(const struct replica_reports *group);
/* redundancy_vital_relay - if @group could lose any node but for its relayed links, a node whose
 * relay it needs; otherwise 0. */
uint32_t redundancy_vital_relay(const struct replica_reports *group);
/* redundancy_split_spare_count - the same for the child of the split; INT_MAX without one. */
int redundancy_split_spare_count(const struct replica_reports *all);

/* redundancy_can_lose - whether every Raft group in which one of the @count @nodes votes, now or
 * soon, serves without all of them. If not, @out_why names one that does not. */
bool redundancy_can_lose(const struct replica_reports *all, const uint32_t *nodes, uint32_t count,
                         char out_why[512]);

static inline bool
redundancy_can_stop(const struct replica_reports *all, uint32_t node, char out_why[512])
{
    return redundancy_can_lose(all, &node, 1, out_why);
}

#endif
