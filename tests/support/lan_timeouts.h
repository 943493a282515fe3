/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SUPPORT_LAN_TIMEOUTS_H
#define SUPPORT_LAN_TIMEOUTS_H

#include "cluster/partition/timeouts.h"

/* For a test whose replicas or partitions are fakes. These replace the library's functions. */

struct timeouts
replica_timeouts(const struct replica *replica)
{
    return (struct timeouts){0};
}

struct timeouts
partition_timeouts(const struct partition_shard *shard)
{
    return (struct timeouts){0};
}

#endif
