/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_APPLY_H
#define REPLICA_APPLY_APPLY_H

#include "replica/state/replica.h"

/* Committed entries reach the state machine. */

/* edition_apply - apply an entry that raises the edition. */
void edition_apply(struct replica *replica, const struct raft_entry *entry);
void apply_entries(struct replica *replica, const struct raft_entry *entries, size_t count);
/* apply_alone - apply @entry offline, without a Raft core or waiting requests. */
void apply_alone(struct replica *replica, const struct raft_entry *entry);
/* apply_fail_unreadable - fail the replica, because skipping @entry would make it diverge. */
void apply_fail_unreadable(struct replica *replica, const struct raft_entry *entry);
/* apply_forget_proposals - what was proposed up to @index may or may not be in the state that a
 * snapshot brought. */
void apply_forget_proposals(struct replica *replica, uint64_t index);
/* apply_command_alone - the same for one command, at the replica's applied index and log time. */
void apply_command_alone(struct replica *replica, struct bytes data, bool in_session);

#endif
