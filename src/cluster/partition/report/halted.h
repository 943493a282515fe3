/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_HALTED_H
#define PARTITION_HALTED_H

#include "cluster/partition/node.h"
#include "peer/call.h"
#include "replica/fatal.h"

/* The replicas that have halted at a fatal entry, in the root or in a partition. Everything runs on
 * shard 0, and suspends. */

#define HALTED_ALL UINT32_MAX

struct halted_replica {
    uint32_t node;
    struct fatal_halt halt;
    struct wire_writer writes; /* with PEER_HALTED_WRITES: lines, as fatal_list_writes gives them */
};

struct halted_replicas {
    struct halted_replica *list;
    size_t count, capacity;
};

/* halted_of_node - list this node's halted replicas. **Ownership**: halted_replicas_deinit. */
void halted_of_node(struct partition_shard *shard, struct halted_replicas *out);
/*
 * halted_of_cluster - list the halted replicas of Raft group @group, or of all groups with
 * HALTED_ALL. @service is PEER_HALTED, PEER_HALTED_WRITES or PEER_HALTED_RETRY. It asks @node, or
 * every node if @node is 0, and needs no leader. On a LAN it takes at most two seconds, or four
 * with PEER_HALTED_RETRY. **Ownership**: halted_replicas_deinit.
 */
void halted_of_cluster(struct partition_shard *shard, enum peer_service service, uint32_t group,
                       uint32_t node, struct halted_replicas *out);
void halted_replicas_deinit(struct halted_replicas *replicas);

#endif
