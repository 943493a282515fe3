/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ROLES_H
#define REPLICA_ROLES_H

#include "replica/membership/roster.h"

/*
 * A restore or a recovery founds a new cluster of one member, so the configuration forgets which
 * nodes were learners. A cluster with learners therefore keeps the roles in its registry too
 * (docs/design/recovery.md).
 *
 * A record with the id of an earlier cluster is inherited. Nodes that return get their roles from
 * it, until an operator orders members that it does not describe.
 */

#define ROLES_RECORD_NAME "roles"

struct replica;

struct roles_record {
    uint8_t cluster_id[16];
    uint32_t count;
    struct {
        uint16_t node;
        bool is_learner;
    } members[REPLICA_NODES_MAX];
};

/* u8 1 | 16 bytes cluster id | u8 count | count x (u16 node | u8 is a learner) */
void roles_encode(struct wire_writer *out, const struct roles_record *record);
/* roles_decode - any bytes. */
bool roles_decode(struct bytes data, struct roles_record *out_record);

/* roles_was_learner - whether @node is to return as a learner to a cluster of the nodes @roster.
 * That needs all former voters in @roster: without them, the learners are taking over. */
bool roles_was_learner(const struct replica *replica, const struct roster *roster, uint32_t node);

/* roles_keep - on the leader of the first Raft group, bring the record up to date. @is_ordered: an
 * operator has just begun a change of members. It suspends only if there is something to write.
 * **Returns** 0, or as control_update. */
int roles_keep(struct replica *replica, bool is_ordered, uint64_t deadline_ns);

#endif
