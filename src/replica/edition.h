/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_EDITION_H
#define REPLICA_EDITION_H

#include "base/bytes.h"
#include "raft/raft.h"
#include "replica/machine.h"

/*
 * Which kinds of entries may be in the log (docs/design/replication.md).
 *
 *   every member says: up to 1.2 ---> the leader writes "1.2 from here on" ---> entries of 1.2
 *   one does not       ------------> nothing of 1.2 is written by anybody
 *
 * An edition has two numbers, each from 1 on: of the log (what the replica itself writes: entries,
 * sessions, changes of members) and of the machine (its commands). The one that counts is
 * replicated state: set by an entry, carried by checkpoints, raised when every member has said that
 * it reads the next one, and never lowered. A build that meets an edition, or an entry, that it
 * does not know stops its replica and says so: what it skipped or misread would make its state
 * differ.
 */

/* The newest that this build's replica reads; the machine says its own (replica/machine.h). */
#define REPLICA_EDITION_LOG 10u
#define REPLICA_EDITION_COMPARES 2u  /* sessions_compare */
#define REPLICA_EDITION_KEYS 3u      /* rosters of version 2 */
#define REPLICA_EDITION_CONTROL 4u   /* replica/control.h */
#define REPLICA_EDITION_DIGESTS 5u   /* replica/digest.h */
#define REPLICA_EDITION_RANGES 6u    /* digest_begin_range */
#define REPLICA_EDITION_DELTAS 6u    /* replica/divide.h */
#define REPLICA_EDITION_OUTCOMES 7u  /* replica/outcome.h */
#define REPLICA_EDITION_SEQUENCER 7u /* replica/sequencer.h */
#define REPLICA_EDITION_SERVICES 8u  /* docs/design/services.md */
#define REPLICA_EDITION_UNDO 9u      /* replica/api/adapter_undo.c */
#define REPLICA_EDITION_RENEWALS 9u  /* sessions_renew */
#define REPLICA_EDITION_SERIAL 9u    /* SESSIONS_SERIAL */
#define REPLICA_EDITION_BORROWED 10u /* sessions_encode_borrowing */
/* replica/registry.h */
#define REPLICA_EDITION_APP_RECORDS 9u
#define REPLICA_EDITION_TRIALS 10u /* replica/api/adapter_trial.c */
#define REPLICA_EDITION_ROUNDS 10u /* digest_begin_range with a spared node */
#define REPLICA_EDITION_FIRST ((struct replica_edition){1, 1})

/* edition_covers - @edition reads all that @other does. */
static inline bool
edition_covers(struct replica_edition edition, struct replica_edition other)
{
    return edition.log >= other.log && edition.machine >= other.machine;
}

/* edition_pack, edition_unpack - as a checkpoint's header has it; 0: the first one. */
uint32_t edition_pack(struct replica_edition edition);
struct replica_edition edition_unpack(uint32_t packed);

/* edition_bars_first_map - whether a restored cluster must not be partitioned yet. A split keeps
 * the edition from rising, so its partitions would take writes under the backup's rules. */
bool edition_bars_first_map(const struct replica *root);

#endif
