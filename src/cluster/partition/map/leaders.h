/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_LEADERS_H
#define PARTITION_LEADERS_H

#include "cluster/partition/operator.h"

/* The map with its leaders, for a caller that must not ask every partition (map_status.c). */

/* It is called in the order of the slots, for each partition whose leader this node does not know.
 * @summary has the node's guess, which it may replace. It may suspend. **Returns** false if the
 * partition is to be asked. */
typedef bool partition_spare_fn(void *arg, struct partition_summary *summary);

/* partition_map_status_sparing - partition_map_status with PARTITION_ASK_LEADERS. */
void partition_map_status_sparing(struct partition_shard *shard, partition_spare_fn *spare,
                                  void *arg, struct partition_map_status *out);
/* partition_lacks_majority - whether at least half of the partition's voters are down. */
bool partition_lacks_majority(struct partition_shard *shard,
                              const struct partition_summary *summary);

#endif
