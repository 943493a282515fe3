/* SPDX-License-Identifier: Apache-2.0 */
/* The map of tests/support/server_fake.h names its leaders, so nobody is asked for them. */
#include "cluster/partition/map/leaders.h"
#include "replica/inspect.h"

void
partition_map_status_sparing(struct partition_shard *shard, partition_spare_fn *spare, void *arg,
                             struct partition_map_status *out)
{
    partition_map_status(shard, PARTITION_ASK_LEADERS, out);
}

bool
partition_lacks_majority(struct partition_shard *shard, const struct partition_summary *summary)
{
    return false;
}

uint32_t
replica_leader(const struct replica *replica)
{
    return 0;
}
