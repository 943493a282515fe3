/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RELAY_H
#define REPLICA_RELAY_H

#include <stdbool.h>
#include <stdint.h>

/*
 * A node that is cut off from the leader, and reaches a node that is not: what its clients want
 * goes by way of that one.
 *
 *   node 2 --(no way)-- node 1, the leader
 *      \--- node 3 ---/
 *
 * Whoever hands on another's request gives it to the leader that it follows itself, and to nobody
 * else. Who was the leader of a term follows only those of later terms, so a request passes nodes
 * of higher and higher terms, and never goes round in a circle. Only its origin, which knows no
 * way to a leader, gives it to just anybody. Below log edition 7 it does not do so while an
 * election may be on, because a write that is lost on the way could not be looked up.
 */

struct peer;
struct replica;

/* relay_target - to whom this node's requests go: @leader, or, when that is mute, not connected
 * or unknown (0), a node that is there. 0: nobody. */
uint32_t relay_target(struct replica *replica, uint32_t leader, uint64_t now_ns);
/* relay_is_heard - whether @peer is connected, and as audible as a follower must be. */
bool relay_is_heard(const struct replica *replica, const struct peer *peer, uint64_t now_ns);
/* relay_is_mute - whether @node is known not to answer (replica/peer_path.h). */
bool relay_is_mute(const struct replica *replica, uint32_t node, uint64_t now_ns);
/* relay_asks - @node is asked in the place of the leader that this one knows and has no way to. */
bool relay_asks(const struct replica *replica, uint32_t node);
/* relay_refused - @node does not know a leader either, or no way to it: another one is asked, after
 * a pause. */
void relay_refused(struct replica *replica, uint32_t node, uint64_t now_ns);

#endif
