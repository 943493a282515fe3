/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_ROUTER_H
#define PARTITION_ROUTER_H

#include "replica/txn/coordinator.h"

/* The way from a coordinator of transactions to their participants. */

struct partition_shard;

struct partition_router {
    struct txn_coordinator coordinator;
    struct partition_shard *shard; /* of the current shard; may be NULL or without a map */
    struct replica *root;          /* whose groups are the partitions until then; may be NULL */
};

/* partition_router_init - **Ownership**: txn_coordinator_deinit. */
void partition_router_init(struct partition_router *router, struct partition_shard *shard,
                           struct replica *root);

/* partition_coordinator - that of a shard of a partitioned node. */
struct txn_coordinator *partition_coordinator(struct partition_shard *shard);

/* partition_has_live_leader - whether this shard knows a leader of the partition @id that the
 * failure detector does not suspect. */
bool partition_has_live_leader(struct partition_shard *shard, uint32_t id);
/* partition_known_term - the latest term in which this shard knows that the partition @id has had a
 * leader, or 0. */
uint64_t partition_known_term(struct partition_shard *shard, uint32_t id);

/* partition_call_each - partition_call_all, for the calls of a transaction. */
void partition_call_each(struct partition_shard *shard, struct txn_call *calls, uint32_t count,
                         uint64_t deadline_ns);

#endif
