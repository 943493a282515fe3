/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PEER_TABLE_H
#define REPLICA_PEER_TABLE_H

#include <stdint.h>

/*
 * What a node knows about whether its peers answer (docs/design/0098-silence.md).
 *
 * These functions run on any shard, do not suspend, and accept a NULL @table and any @node.
 */

struct peer_table;
struct replica;
struct replica_link;

/* link_peer_table - the table of a node's link, which owns it; NULL if it has none. */
struct peer_table *link_peer_table(const struct replica_link *link);
/* replica_peer_table - the table of the replica's node, or NULL. */
struct peer_table *replica_peer_table(const struct replica *replica);

/* peer_table_round_trip_ns - the measured round trip to @node, or 0 if it is unknown. */
uint64_t peer_table_round_trip_ns(const struct peer_table *table, uint32_t node);
/* peer_table_round_trip_max_ns - the longest of these to any peer, or 0. */
uint64_t peer_table_round_trip_max_ns(const struct peer_table *table);

#endif
