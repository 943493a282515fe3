/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PARTITION_FUNCTIONS_H
#define KV_PARTITION_FUNCTIONS_H

#include "cluster/partition/node.h"
#include "kv/command/batch.h"

/*
 * Every partition has all libraries of functions, so a recovered partition gets them from another.
 * The root's first Raft group keeps a spare copy, for when every partition is lost. Both functions
 * suspend.
 */

/* kv_functions_replenish - add the cluster's libraries to the recovered partition that @replica
 * leads. **Returns** 0, or an error if no copy could be read or written. */
int kv_functions_replenish(struct partition_shard *shard, struct replica *replica,
                           const struct kv_limits *limits, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* kv_functions_save_spare - replace the root's copy. **Returns** false if that takes over a second.
 */
bool kv_functions_save_spare(struct partition_shard *shard, const struct kv_limits *limits);

#endif
