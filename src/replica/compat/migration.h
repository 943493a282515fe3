/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_MIGRATION_H
#define REPLICA_MIGRATION_H

#include "replica/replica.h"

/*
 * The migration of a user's state to a new edition (docs/design/0093-service-upgrades.md).
 *
 * Invariants:
 * - Steps run only in entries that set an edition, so every replica runs them at the same indexes.
 * - The record in the table of the sessions changes together with the state, and is saved with it.
 * - The migration to one edition ends before that to the next one begins.
 */

/* migration_is_pending - whether steps remain. It is false while a snapshot is being loaded. */
bool migration_is_pending(const struct replica *replica);

/* migration_step - @entry has set the edition, which was @before. Run the next step, if any. */
void migration_step(struct replica *replica, const struct raft_entry *entry, uint16_t before);

/* migration_prolong - in this thread's simulated upgrade, make a small table's migration last as a
 * large one's does: its first step has one entry, and no other follows while *@is_paused. NULL ends
 * that. */
void migration_prolong(const bool *is_paused);
bool migration_is_prolonged(void);
bool migration_is_paused(void);

#endif
