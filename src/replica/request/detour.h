/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DETOUR_H
#define REPLICA_DETOUR_H

#include <stdbool.h>
#include <stdint.h>

/*
 * A node that is cut off from the leader sends its clients' requests on a *detour* through a
 * follower that can reach the leader.
 *
 *   node 2 --(cut off)-- node 1, the leader
 *      \--- node 3 ---/
 *
 * The follower passes a request only to the leader that it follows. A former leader follows only
 * leaders of later terms, so the term rises with each further hop, and a request cannot go in a
 * circle. Only the origin may choose any node. Below log edition 7 it takes no detour during an
 * election, because a write that is lost on the way could not be looked up.
 */

struct peer;
struct replica;

/* detour_target - the node for this node's requests: @leader, or a follower for a detour if the
 * leader is mute, disconnected or unknown (0). It is 0 if there is neither. */
uint32_t detour_target(struct replica *replica, uint32_t leader, uint64_t now_ns);
/* detour_is_heard - whether @peer is connected, and its last status is not overdue. */
bool detour_is_heard(const struct replica *replica, const struct peer *peer, uint64_t now_ns);
/* detour_is_mute - whether @node is known not to answer (peer/liveness/peer_path.h). */
bool detour_is_mute(const struct replica *replica, uint32_t node, uint64_t now_ns);
/* detour_goes_through - whether the current detour goes through @node. */
bool detour_goes_through(const struct replica *replica, uint32_t node);
/* detour_refused - @node cannot reach a leader either, so choose another detour after a pause. */
void detour_refused(struct replica *replica, uint32_t node, uint64_t now_ns);

#endif
