/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_GUARD_H
#define REPLICA_GUARD_H

#include "raft/raft.h"
#include "replica/membership/roster.h"

/*
 * The leader's check that the cluster will serve after a change of members
 * (docs/design/membership.md). A voter counts only if its disk answers, with the key
 * and at the address that it will have, and if nobody has reserved its stop. Nothing here suspends.
 */

struct replica;

/* What a change works toward. */
struct guard_target {
    const struct roster *roster;
    const uint8_t *roles; /* RAFT_VOTER or RAFT_LEARNER, beside roster->peers */
    bool has_found_nodes; /* discovery has seen the nodes at these addresses */
    bool replaces_absent; /* as in struct replica_change */
};

/* guard_objects_to_target - before a change begins: whether it would lock out a member that runs,
 * strand one that is down, or leave voters that cannot serve. New nodes count, because they vote
 * only once they answer. */
bool guard_objects_to_target(const struct replica *replica, const struct guard_target *target,
                             char out_why[512]);
/* guard_objects_to_step - before each entry: whether either half of @next could not serve with the
 * keys and addresses of @roster, or the entry would strand a member. */
bool guard_objects_to_step(const struct replica *replica, const struct guard_target *target,
                           const struct raft_config *next, const struct roster *roster,
                           char out_why[512]);
/* guard_objects_to_witness - whether the target would leave a single copy of the data, now that
 * its new node @node has turned out to be a witness. */
bool guard_objects_to_witness(const struct replica *replica, const struct guard_target *target,
                              uint32_t node, char out_why[512]);

#endif
