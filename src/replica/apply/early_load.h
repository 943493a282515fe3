/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_EARLY_LOAD_H
#define REPLICA_APPLY_EARLY_LOAD_H

#include "replica/state/replica.h"

/*
 * A replica without any state has nothing to lose, so it loads a snapshot while that arrives. A
 * machine that persists itself then needs no file beside its state (docs/design/replication.md).
 * The receiving fiber makes these calls, and all but the first two suspend.
 */

struct early_load;

/* early_load_suits - whether a snapshot of about @bytes is to be loaded in this way. */
bool early_load_suits(const struct replica *replica, uint64_t bytes);
/* early_load_open - **Returns** 0, or as skein_spawn. */
int early_load_open(struct early_load **out_early, struct replica *replica,
                    const struct raft_snapshot *snapshot) SKEIN_MUST_CHECK;
/* early_load_put - the next bytes of the file. It takes a reference. **Returns** 0, or the error of
 * the load. If that is the machine's, the replica has failed. */
int early_load_put(struct early_load *early, struct bytes data) SKEIN_MUST_CHECK;
/* early_load_commit - all bytes were put, and any file is durable. **Returns** as early_load_put.
 */
int early_load_commit(struct early_load *early) SKEIN_MUST_CHECK;
/* early_load_close - at any step. @early may be NULL. */
void early_load_close(struct early_load *early);

#endif
