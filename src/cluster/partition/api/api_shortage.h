/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_SHORTAGE_H
#define CLUSTER_PARTITION_API_SHORTAGE_H

#include "cluster/partition/node.h"
#include "replica/api/shortage.h"

/* Extends replica/api/shortage.h to partitions. All nodes hear of a shortage, and a write meets
 * only the shortages of its own partition's voters. */

/* It begins zeroed. */
struct partition_shortage {
    struct shortage base;
    struct partition_host *host;
    uint32_t node;
    struct unmeasured *shards;
};

/* partition_shortage_start - like shortage_start, on shard 0 of the node with the number @node. */
int partition_shortage_start(struct partition_shortage *shortage, struct partition_host *host,
                             uint32_t node, struct shortage_options options,
                             char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* partition_shortage_deinit - call it after shortage_stop, when no write is in progress. */
void partition_shortage_deinit(struct partition_shortage *shortage);
/* partition_shortage_applies - whether a write of @bytes for @key meets a shortage. It runs on any
 * shard. */
bool partition_shortage_applies(struct partition_shortage *shortage, struct bytes key,
                                size_t bytes);

#endif
