/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CENSUS_H
#define KV_CENSUS_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * The key counts and the leaders of all partitions, as of at most a second ago.
 *
 * Clients send INFO or CLUSTER SLOTS whenever they connect, so these must be cheap, and must not
 * wait for a partition that is down. A census therefore asks nodes and not partitions: each node
 * describes all its replicas in one answer, without waking them. All clients of a node share one
 * census for a second, and none is taken while no client asks.
 *
 * Everything here runs on shard 0.
 */

struct kv_census;
struct kv_machine_stats;
struct kv_server;
struct partition_map_status;

/* kv_census_map_status - partition_map_status with each partition's leader. Suspends. */
void kv_census_map_status(struct kv_server *server, struct partition_map_status *out);
/* kv_census_count_keys - make stats->dbs cover all partitions, if kv_fanout_is_on. Suspends. */
void kv_census_count_keys(struct kv_server *server, struct kv_machine_stats *stats);
/* kv_census_serve - answer KV_FANOUT_CENSUS. Suspends. */
void kv_census_serve(struct kv_server *server, struct bytes request, struct wire_writer *out);
/* kv_census_unref - @census may be NULL. */
void kv_census_unref(struct kv_census *census);

#endif
