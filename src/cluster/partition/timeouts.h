/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_TIMEOUTS_H
#define PARTITION_TIMEOUTS_H

#include "peer/timeouts.h"

struct partition_shard;

/* partition_timeouts - the timeouts of the shard's node, which need not have any replica. */
struct timeouts partition_timeouts(const struct partition_shard *shard);

/*
 * node_timeouts - the node's timeouts, taken from @partitions or else from @root. Either may be
 * NULL, and if both are, all timeouts are 0.
 */
static inline struct timeouts
node_timeouts(const struct replica *root, const struct partition_shard *partitions)
{
    if (partitions)
        return partition_timeouts(partitions);
    return root ? replica_timeouts(root) : (struct timeouts){0};
}

#endif
