/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_COMPAT_PEERS_H
#define CLUSTER_COMPAT_PEERS_H

#include <stdbool.h>

/* What a node does instead when its peers run release 0.2.0. */

struct admin_call;
struct partition_shard;
struct replica_reports;

/* compat_probe_replicas - find out which replicas on such nodes have caught up. Suspends. */
void compat_probe_replicas(struct partition_shard *shard, bool has_map,
                           struct replica_reports *replica_reports);
/* compat_refer_to_members - such members take no forwarded calls, so fail @call with their
 * addresses, at which skein cluster then asks. */
void compat_refer_to_members(struct admin_call *call);

#endif
