/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_SNAPSHOT_RECEIVE_H
#define REPLICA_APPLY_SNAPSHOT_RECEIVE_H

#include "replica/state/replica.h"

/* A snapshot from the leader becomes a file. */

/* snapshot_receive_signal - wake or start the fiber that writes chunks and loads snapshots. */
void snapshot_receive_signal(struct replica *replica);
void snapshot_receive_on_chunk(struct host *host, uint32_t from, struct bytes message);
/* snapshot_receive_may_step - the file that a RAFT_SNAPSHOT needs is here, or the message is stale
 * anyway. */
bool snapshot_receive_may_step(const struct replica *replica, const struct raft_snapshot *snapshot);

#endif
