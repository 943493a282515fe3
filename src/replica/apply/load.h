/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_LOAD_H
#define REPLICA_APPLY_LOAD_H

#include "disk/checkpoint/checkpoint_stream.h"
#include "replica/state/replica.h"

/* The state machine takes over a checkpoint or a snapshot. */

/* load_at_start - load the checkpoint @path, and move the replica to its index. Suspends. */
int load_at_start(struct replica *replica, const char *path, struct checkpoint_info *out_info,
                  char out_why[512]) SKEIN_MUST_CHECK;
/* load_stand_at - move the replica to @info and @roster, whose state the machine already has. */
void load_stand_at(struct replica *replica, const struct checkpoint_info *info,
                   const struct roster *roster);
/* The steps of loading a snapshot while the driver runs; load.c describes them. load_holds queues
 * committed entries during a load, and returns false if there is no load. */
void load_begin(struct replica *replica, const struct raft_snapshot *snapshot);
bool load_wanted(const struct replica *replica);
void load_run(struct replica *replica);
bool load_holds(struct replica *replica, const struct raft_entry *entries, size_t count);
void load_complete(struct replica *replica);
/* load_early_begin - give up the empty state of a replica with an empty log. It then waits for a
 * snapshot, and load_early may be tried any number of times. */
void load_early_begin(struct replica *replica);
/* load_is_early - whether that has happened, and Raft has accepted no snapshot yet. */
bool load_is_early(const struct replica *replica);
/* load_early - load the snapshot @expected from @get. Suspends. */
int load_early(struct replica *replica, const struct raft_snapshot *expected,
               checkpoint_get_fn *get, void *owner, char out_why[512]) SKEIN_MUST_CHECK;
/* load_early_commit - after load_early, once any file is durable: move to that state. Suspends. */
int load_early_commit(struct replica *replica) SKEIN_MUST_CHECK;
/* load_drop - free a load that no fiber runs any more, just before @replica is freed. */
void load_drop(struct replica *replica);
/* load_alone - for a replica without Raft, from a part of any file. */
int load_alone(struct replica *replica, const char *path, struct checkpoint_part part,
               char out_why[512]) SKEIN_MUST_CHECK;

#endif
