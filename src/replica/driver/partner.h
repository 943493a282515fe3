/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PARTNER_H
#define REPLICA_PARTNER_H

#include "replica/state/replica.h"

/*
 * The leaders of a transaction's partitions propose at the same moment. Two such leaders are
 * partners if each is a follower in the other's partition. When each uses the other for its quorum
 * and writes both entries with one sync, the two commits cost two syncs instead of four
 * (docs/design/0095-writes.md). The coordinator's node gets every entry at once (request/wave.h),
 * so it is the best partner of all the other leaders. This only affects timing. Nothing here
 * suspends.
 */

/* How long a leader's own write waits for its partner's entry. */
#define PARTNER_LINGER_NS 200000u

/* partner_on_entry - call this just before @entry is sent and logged. **Returns** whether @replica
 * leads and expects a partner's entry now. */
bool partner_on_entry(struct replica *replica, const struct raft_entry *entry);

#endif
