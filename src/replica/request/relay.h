/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RELAY_H
#define REPLICA_RELAY_H

#include <stdbool.h>
#include <stdint.h>

/*
 * A node that is cut off from the leader sends its clients' requests on a *detour* through a
 * follower that can reach the leader. The identifiers here call that follower a "relay". It has
 * nothing to do with the relays for nodes behind NATs (link/link_relay.h).
 *
 *   node 2 --(no way)-- node 1, the leader
 *      \--- node 3 ---/
 *
 * The follower passes a request only to the leader that it follows. A former leader follows only
 * leaders of later terms, so the term rises with each further hop, and a request cannot go in a
 * circle. Only the origin may choose any node. Below log edition 7 it takes no detour during an
 * election, because a write that is lost on the way could not be looked up.
 */

struct peer;
struct replica;

/* relay_target - the node for this node's requests: @leader, or a follower for a detour if the
 * leader is mute, disconnected or unknown (0). It is 0 if there is neither. */
uint32_t relay_target(struct replica *replica, uint32_t leader, uint64_t now_ns);
/* relay_is_heard - whether @peer is connected, and its last status is not overdue. */
bool relay_is_heard(const struct replica *replica, const struct peer *peer, uint64_t now_ns);
/* relay_is_mute - whether @node is known not to answer (replica/peer_path.h). */
bool relay_is_mute(const struct replica *replica, uint32_t node, uint64_t now_ns);
/* relay_asks - whether the current detour goes through @node. */
bool relay_asks(const struct replica *replica, uint32_t node);
/* relay_refused - @node cannot reach a leader either, so choose another detour after a pause. */
void relay_refused(struct replica *replica, uint32_t node, uint64_t now_ns);

#endif
