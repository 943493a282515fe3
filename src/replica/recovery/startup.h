/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RECOVERY_STARTUP_H
#define REPLICA_RECOVERY_STARTUP_H

#include "replica/state/replica.h"

/* The state of a host is read from its data directory. */

/* recover_close_log - every write has completed when it returns. Suspends. */
void recover_close_log(struct host *host);
/* recover_make_directories - create the directories of groups 1 and above. Suspends. */
int recover_make_directories(struct host *host, char out_why[512]) SKEIN_MUST_CHECK;
/* recover_start - open machine state, log and raft for a disk that is bootstrapped. Suspends. */
int recover_start(struct host *host, char out_why[512]) SKEIN_MUST_CHECK;
/* recover_checkpoint - load the newest checkpoint, and describe it in @out_snapshot. Without one,
 * that has index 0 and the initial configuration. Suspends. */
int recover_checkpoint(struct replica *replica, struct raft_snapshot *out_snapshot,
                       char out_why[512]) SKEIN_MUST_CHECK;
/* recover_continues - whether @log's entries continue the history of @snapshot. */
bool recover_continues(const struct wal_group_recovery *log, const struct raft_snapshot *snapshot);

#endif
