/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_MIGRATION_H
#define REPLICA_MIGRATION_H

#include "replica/replica.h"

/*
 * The migration of a user's state to a new edition (docs/design/0093-service-upgrades.md).
 *
 * Invariants:
 * - Steps run only in entries that set an edition, so every replica runs them at the same indexes.
 * - The migration's cursor is a record in the session table. It changes together with the state,
 *   and is saved with the state.
 * - The migration to one edition ends before the migration to the next edition begins.
 */

/* migration_is_pending - whether steps remain. It is false while a snapshot is being loaded. */
bool migration_is_pending(const struct replica *replica);

/* migration_step - run the next step of the migration, if there is one. Call it after applying
 * @entry, which sets the edition. @before is the state machine's edition before that entry. */
void migration_step(struct replica *replica, const struct raft_entry *entry, uint16_t before);

/* migration_prolong - make migrations on this thread last longer, so that a simulation with a small
 * table behaves as with a large table. The first step then visits only one row, and no further step
 * is proposed while *@is_paused is true. Passing NULL turns this off. */
void migration_prolong(const bool *is_paused);
bool migration_is_prolonged(void);
bool migration_is_paused(void);

#endif
