/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_UPGRADE_UPGRADE_H
#define REPLICA_UPGRADE_UPGRADE_H

#include <stdbool.h>
#include <stdint.h>

#include "replica/edition.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- migration.c ---- */

/*
 * The migration of a user's state to a new edition (docs/design/services.md).
 *
 * Invariants:
 * - Steps run only in entries that set an edition, so every replica runs them at the same indexes.
 * - The migration's cursor is a record in the session table. It changes together with the state,
 *   and is saved with the state.
 * - The migration to one edition ends before the migration to the next edition begins.
 */

struct raft_entry;
struct replica;

/* migration_is_pending - whether steps remain. It is false while a snapshot is being loaded. */
bool migration_is_pending(const struct replica *replica);
/* migration_pending_edition - the edition to which those steps belong, or 0. */
uint32_t migration_pending_edition(const struct replica *replica);

/* migration_step - run the next step of the migration, if there is one. Call it after applying
 * @entry, which sets the edition. @before is the state machine's edition before that entry. */
void migration_step(struct replica *replica, const struct raft_entry *entry, uint16_t before);

/* migration_prolong - make migrations on this thread last longer, so that a simulation with a small
 * table behaves as with a large table. The first step then visits only one row, and no further step
 * is proposed while *@is_paused is true. Passing NULL turns this off. */
void migration_prolong(const bool *is_paused);
bool migration_is_prolonged(void);
bool migration_is_paused(void);

/* ---- refusal.c ---- */

/*
 * Refusing a peer whose release is too old (oldest.h).
 *
 * Invariants:
 * - Only the edition in such a peer's status messages is read. Raft sees it as down.
 * - The peer still holds back the Raft group's edition, so nothing is stored that it cannot read.
 * - The few messages that precede its first status message are handled as usual. That is safe,
 *   because Raft's messages and the log's entries mean the same in all releases.
 */

struct host;
struct peer;

/* refusal_own_release - the release that @host reports, in the form of SKEIN_VERSION_NUMBER. */
uint32_t refusal_own_release(const struct host *host);

/* refusal_applies - whether a peer that reports @release is too old. */
bool refusal_applies(const struct host *host, uint32_t release);

/* refusal_note - record that @peer, which reads up to @edition, is too old. If the remaining voters
 * do not form a majority, the host fails with -SKEIN_EFORMAT, because it could never serve. */
void refusal_note(struct host *host, struct peer *peer, struct replica_edition edition);

#endif
