/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RECOVERY_LOG_RELOAD_H
#define REPLICA_RECOVERY_LOG_RELOAD_H

#include "replica/state/replica.h"

/* After a start, the older entries of a long log are read from the disk again, shortly before they
 * are applied (disk/wal/wal_reload.h). */

/* log_reload_loaded_bytes_max - how much of @host's own log stays in memory while it is opened. 0
 * is all of it. */
uint64_t log_reload_loaded_bytes_max(const struct host *host);
/* log_reload_begin - start the fiber that supplies Raft's unloaded entries, if there are any.
 * **Returns** 0, or as skein_spawn. */
int log_reload_begin(struct replica *replica, char out_why[512]) SKEIN_MUST_CHECK;

#endif
