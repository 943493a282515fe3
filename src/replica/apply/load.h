/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_LOAD_H
#define REPLICA_APPLY_LOAD_H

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
/* load_drop - free a load that no fiber runs any more, just before @replica is freed. */
void load_drop(struct replica *replica);
/* load_alone - for a replica without Raft, from a part of any file. */
int load_alone(struct replica *replica, const char *path, struct checkpoint_part part,
               char out_why[512]) SKEIN_MUST_CHECK;

#endif
