/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LIVENESS_PEER_TABLE_H
#define PEER_LIVENESS_PEER_TABLE_H

#include "peer/table.h"
#include "peer/timeouts.h"

/*
 * What a node knows about whether its peers answer (docs/design/nodes.md). Every path to a
 * peer reports its evidence here: the link, each shard's connections for partitions, and the pings,
 * which a thread of the peer answers even while its shards are busy. A peer that completes no round
 * trip on any of them, although it is pinged, is *silent*.
 *
 *     while (!has_reply && !peer_table_is_silent(table, node))
 *         rc = skein_wait(&replied, peer_table_await(table, node, sent_ns));
 *
 * Whether one particular path answers is tracked separately (peer/liveness/peer_path.h), because
 * a shard can hang alone. The evidence may be false, so it affects only timing, and safety never
 * depends on it.
 *
 * These functions run on any shard, do not suspend, and accept a NULL @table and any @node.
 */

/* peer_table_has_detector - whether @table gathers evidence at all. */
bool peer_table_has_detector(const struct peer_table *table);

/* ---- evidence ---- */

/* peer_table_on_connected - record that @node has accepted a connection, which is a completed round
 * trip. @addr is where it can be pinged, or NULL. @key is the key that it has proved, or NULL. */
void peer_table_on_connected(struct peer_table *table, uint32_t node, const struct skein_addr *addr,
                             const struct skein_public_key *key);
/* peer_table_on_heard - record that a message from @node has arrived. This does not end its
 * silence, because @node may be unable to hear this node. */
void peer_table_on_heard(struct peer_table *table, uint32_t node, uint64_t now_ns);

/* peer_table_round_trip_ns - the measured round trip to @node, or 0 if it is unknown. */
uint64_t peer_table_round_trip_ns(const struct peer_table *table, uint32_t node);
/* peer_table_round_trip_max_ns - the longest round trip to any peer that has not left, or 0. */
uint64_t peer_table_round_trip_max_ns(const struct peer_table *table);
/* peer_table_timeout_ns - the length of a wait of this @kind for @node. */
uint64_t peer_table_timeout_ns(const struct peer_table *table, uint32_t node, enum timeout kind);

/* ---- gathering evidence ---- */

/*
 * peer_table_await - ping @node as needed on behalf of a caller that has waited for it
 * since @since_ns. A short wait causes no ping, a long one causes few, and none is sent
 * while other answers arrive.
 * **Returns** when to call it again, which is in the future and may be SKEIN_NEVER.
 */
uint64_t peer_table_await(struct peer_table *table, uint32_t node, uint64_t since_ns);
/* peer_table_watch - as peer_table_await, for a wait that is meant to be long. All such waits for
 * one node together cause at most two pings in each election timeout. */
uint64_t peer_table_watch(struct peer_table *table, uint32_t node, uint64_t since_ns);

/* ---- deciding whether to send a request to a peer ---- */

bool peer_table_is_silent(const struct peer_table *table, uint32_t node);
/* peer_table_is_unreliable - whether @node, or the network path to it, keeps failing, even if it
 * answers now. A detour through a third node is then faster. */
bool peer_table_is_unreliable(const struct peer_table *table, uint32_t node);

/* ---- deciding whether a node should lead ---- */

uint64_t peer_table_declines_until_ns(const struct peer_table *table);
/* peer_table_has_just_declined - whether this node declined to lead so recently that the cause
 * probably persists. */
bool peer_table_has_just_declined(const struct peer_table *table);

#endif
