/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_CARELESS_H
#define SIM_CARELESS_H

#include "replica/membership/member_change.h"
#include "kv/sim/operator/operator.h"

/*
 * Careless operators (skein sim --set careless=on). Two of them work at once, beside the careful
 * ones. They send the commands that manage members, leaders and partitions at random, with wrong
 * numbers, keys, roles and addresses and with outdated lists, but never with force. They stop any
 * node that a reservation allows. With api=on, other clients send the remaining operations.
 *
 *   careless.c        what they do, and how they correct an entry that has locked a node out
 *   careless_check.c  what must hold all the same: the cluster serves, it keeps its copies, and
 *                     what it has reported as done is so
 */

#define CARELESS_LIST_COUNT 4u
#define CARELESS_LIST_BYTES (REPLICA_NODES_MAX * SIM_PEER_TEXT_BYTES)

struct careless {
    /* Lists of the members, and each node's first key, as old files have them. */
    struct roster lists[CARELESS_LIST_COUNT];
    uint32_t list_count;
    struct skein_public_key first_keys[REPLICA_NODES_MAX];
    struct careless_node {
        bool is_claimed;     /* one of the operators is asking for it, or has stopped it */
        bool may_be_freed;   /* a RELEASE-STOP for it is on its way, or was never answered */
        uint64_t stopped_ns; /* by a reservation; 0 once it has been started again */
        uint64_t touched_ns; /* when it last was down or claimed */
    } nodes[REPLICA_NODES_MAX];
    uint64_t served_ns; /* when a read of every partition last began that then succeeded */
    /* Since then, how long a node that a Raft group needs was stopped to rotate its key. */
    uint64_t excused_ns;
    /* The newest map at the last look. */
    uint32_t voter_mask, replica_count;
    uint64_t policy_ns; /* when replica_count last changed */
};

/* These run on the operator's machine. */

/* careless_check_change - follow the change of members that @reply has announced. @before has
 * the members from before the request. Suspends. */
void careless_check_change(struct sim_operator *admin, const struct replica_change *change,
                           const struct roster *before, const char *reply);
/* careless_check_order - the cluster has accepted an order while its map had @epoch. If it has
 * taken at most one step since, @is_so must hold of the new map. */
void careless_check_order(struct sim_operator *admin, uint32_t epoch, const char *order,
                          bool (*is_so)(struct partition_map *map, const uint32_t *numbers),
                          const uint32_t *numbers);
/* careless_stored_epoch - of the newest map that any member has applied; 0 without one. */
uint32_t careless_stored_epoch(const struct sim_cluster *cluster);

#endif
