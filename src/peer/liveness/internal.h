/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LIVENESS_INTERNAL_H
#define PEER_LIVENESS_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>

#include "peer/liveness/peer_path.h"
#include "peer/liveness/peer_table.h"

/* The functions of the failure detector that only the link and the replica itself use. */

/* ---- the table ---- */

/* peer_table_on_answer - record that @node has answered a message of this node, which ends its
 * silence. */
void peer_table_on_answer(struct peer_table *table, uint32_t node, uint64_t now_ns);
/* peer_table_on_round_trip - record a round trip sample, from an answer that needed no work by the
 * peer. */
void peer_table_on_round_trip(struct peer_table *table, uint32_t node, uint64_t round_trip_ns);
/* peer_table_heard_ns - roughly when the last message of @node arrived, or 0. */
uint64_t peer_table_heard_ns(const struct peer_table *table, uint32_t node);
/* peer_table_ping - ping @node until it answers. Frequent calls share their pings. */
void peer_table_ping(struct peer_table *table, uint32_t node);
/* peer_table_is_pinging - whether a ping of @node is wanted or unanswered. */
bool peer_table_is_pinging(const struct peer_table *table, uint32_t node);
/* peer_table_ping_count - a number that changes whenever peer_table_is_pinging has become true for
 * some node. */
uint32_t peer_table_ping_count(const struct peer_table *table);
/* peer_table_verdict_ns - when to check peer_table_is_silent again, because unanswered pings may
 * have made @node silent by then; SKEIN_NEVER if no such decision is pending. */
uint64_t peer_table_verdict_ns(const struct peer_table *table, uint32_t node);
/* peer_table_doubt_ns - return when to start probing the other paths to @node, or SKEIN_NEVER if no
 * ping is pending. An overdue ping may mean that only the ping connection has failed. */
uint64_t peer_table_doubt_ns(const struct peer_table *table, uint32_t node);
/* peer_table_needs_round_trip - whether a probe should measure the round trip to @node, because no
 * pings are measuring it. */
bool peer_table_needs_round_trip(const struct peer_table *table, uint32_t node, uint64_t now_ns);
/* peer_table_silent_since_ns - when the pings of a silent @node began; otherwise SKEIN_NEVER. */
uint64_t peer_table_silent_since_ns(const struct peer_table *table, uint32_t node);
bool peer_table_may_lead(const struct peer_table *table, uint32_t node);
/* peer_table_decline - record for all shards that this node is too unreliable to lead. */
void peer_table_decline(struct peer_table *table, uint64_t until_ns);

/* ---- the path ---- */

/* peer_path_check - send a probe if the peer table needs it, either to check a peer that the pings
 * find silent or to measure the round trip. */
void peer_path_check(const struct peer_path *path, uint64_t now_ns);
/* peer_path_check_ns - when peer_path_check must next run, so that a peer that answers on this path
 * is not wrongly declared silent; or SKEIN_NEVER. */
uint64_t peer_path_check_ns(const struct peer_path *path);
/* peer_path_patience_ticks - how many probes, sent one per tick, a path with a short round trip may
 * leave unanswered. With more than that, the path counts as mute. */
uint32_t peer_path_patience_ticks(uint32_t election_ticks);

/* ---- deciding whether a write has crashed a peer (replica/outcome.h) ---- */

/* peer_table_announce_crash - tell the peers that this process is crashing, possibly because of a
 * write that is not in any log. It may run in a signal handler. */
void peer_table_announce_crash(struct peer_table *table);
/* peer_table_has_heard_crash - whether any peer has announced a crash since @since_ns. */
bool peer_table_has_heard_crash(const struct peer_table *table, uint64_t since_ns);
/* peer_table_could_miss_crash - whether @node has a key, but lacks the authenticated
 * connection on which it would announce a crash. */
bool peer_table_could_miss_crash(const struct peer_table *table, uint32_t node);
/* peer_table_has_kept_answering - whether @node has answered well after @since_ns, with no outage
 * of its pings. */
bool peer_table_has_kept_answering(const struct peer_table *table, uint32_t node,
                                   uint64_t since_ns);

#endif
