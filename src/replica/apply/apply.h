/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_APPLY_H
#define REPLICA_APPLY_APPLY_H

#include "replica/state/replica.h"

/* Committed entries reach the state machine. */

/* edition_apply - an entry that sets it. */
void edition_apply(struct replica *replica, const struct raft_entry *entry);
void apply_entries(struct replica *replica, const struct raft_entry *entries, size_t count);
/* apply_alone - @entry, by a replica without a core: nobody waits for it, and the configuration is
 * the only thing that its changes reach. */
void apply_alone(struct replica *replica, const struct raft_entry *entry);
/* apply_fail_unreadable - whoever wrote @entry meant something by it: to go on without it would be
 * to differ from those who know what. */
void apply_fail_unreadable(struct replica *replica, const struct raft_entry *entry);
/* apply_forget_proposals - what was proposed up to @index may or may not be in the state that a
 * snapshot brought. */
void apply_forget_proposals(struct replica *replica, uint64_t index);

#endif
