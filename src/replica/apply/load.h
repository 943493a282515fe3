/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_LOAD_H
#define REPLICA_APPLY_LOAD_H

#include "replica/state/replica.h"

/* The state machine takes over a checkpoint or a snapshot. */

/* load_at_start - the machine becomes what the file @path holds, and the replica stands there.
 * Suspends. */
int load_at_start(struct replica *replica, const char *path, struct checkpoint_info *out_info,
                  char out_why[512]) SKEIN_MUST_CHECK;
/* load_stand_at - the machine holds the state that @info and @roster describe. */
void load_stand_at(struct replica *replica, const struct checkpoint_info *info,
                   const struct roster *roster);
/*
 * The same beside the driver. load_begin: the core has taken @snapshot over, its file is here. The
 * fiber that receives snapshots finds load_wanted and calls load_run, which suspends; meanwhile
 * replica.load is set, the machine is nobody's, and load_holds keeps what the core hands out for
 * applying (false: nothing loads). load_complete, in the driver's turn, ends it.
 */
void load_begin(struct replica *replica, const struct raft_snapshot *snapshot);
bool load_wanted(const struct replica *replica);
void load_run(struct replica *replica);
bool load_holds(struct replica *replica, const struct raft_entry *entries, size_t count);
void load_complete(struct replica *replica);
/* load_drop - free a load that no fiber runs any more, just before @replica is freed. */
void load_drop(struct replica *replica);

#endif
