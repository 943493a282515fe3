/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DEFERRED_APPEND_H
#define REPLICA_DEFERRED_APPEND_H

#include "replica/state/replica.h"

/*
 * Deferred appends (docs/design/replication.md). An append costs a follower two wake-ups and a
 * sync, whatever its size, and a commit needs only a quorum. So while entries follow each other
 * closely, the followers that acknowledged first get each entry at once, and the others get several
 * in one message:
 *
 *   entry       1   2   3   4     5   6 ...
 *   quickest    1   2   3   4     5   6
 *   the other               1234          <- a race for 4: the winner is the quickest from then on
 *
 * No entry is left out or reordered, and the Raft core sees only a network that is slower by at
 * most DEFERRED_APPEND_NS_MAX. That is also the longest extra delay of a commit when the quickest
 * follower stops answering.
 *
 * Each partition of a large cluster gets only an entry or two in that time. To batch more, its
 * appends are deferred again and again, until the next heartbeat, as long as commits keep up
 * without them.
 *
 * Nothing here suspends.
 */

#define DEFERRED_APPEND_NS_MAX UINT64_C(5000000)
/* If a driver has several Raft groups, their deferred appends are due at multiples of this period
 * instead. A longer period would save a little more work, but would also delay subscribers on the
 * node whose appends are deferred. */
#define DEFERRED_APPEND_PERIOD_NS (2 * DEFERRED_APPEND_NS_MAX)
/* Deferred appends are sent at once when they reach this size. */
#define DEFERRED_APPEND_BYTES_MAX ((size_t)128 << 10)

/* deferred_append_on_accepted - record that @node has confirmed that its disk has this leader's log
 * up to @index. */
void deferred_append_on_accepted(struct replica *replica, uint32_t node, uint64_t index,
                                 uint64_t now_ns);

/* deferred_append_hurry - do not defer the next append to @node, which waits for it
 * (request/wave.h). */
void deferred_append_hurry(struct replica *replica, uint32_t node);

/* deferred_append_to_origin - the next entry has a write of @node. It gets that entry at once, and
 * if it is nearly as quick as the quickest follower, it takes that follower's place. */
void deferred_append_to_origin(struct replica *replica, uint32_t node);

/* deferred_append_on_append - decide how long the appends for @peer may wait. Call it before adding
 * @message to them. */
void deferred_append_on_append(struct replica *replica, struct peer *peer,
                               const struct raft_message *message, uint64_t now_ns);

/* deferred_append_prolong - if @peer's appends are due but still few, let them wait another period.
 */
void deferred_append_prolong(struct host *host, struct peer *peer, uint64_t now_ns);

/* deferred_append_holds - whether @peer's appends are deferred, until peer.appends_due_ns. */
bool deferred_append_holds(const struct peer *peer, uint64_t now_ns);

#endif
