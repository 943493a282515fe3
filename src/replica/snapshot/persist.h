/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_PERSIST_H
#define REPLICA_SNAPSHOT_PERSIST_H

#include "replica/state/replica.h"

/* State machines that keep their state on disk themselves. */

/* persist_take - make the machine's current state, which @info describes, durable. An error fails
 * the replica. Suspends. */
int persist_take(struct replica *replica, const struct checkpoint_info *info) SKEIN_MUST_CHECK;
/* persist_write - the same for a machine without a replica. */
int persist_write(const struct replica_machine_ops *ops, void *machine, struct sessions *sessions,
                  const struct checkpoint_info *info) SKEIN_MUST_CHECK;
/* persist_load - at the start, read where the machine's own state stands, and its sessions.
 * @out_roster is zeroed by the caller. **Returns** -SKEIN_ENOTFOUND if it has no state. */
int persist_load(struct replica *replica, struct checkpoint_info *out_info,
                 struct roster *out_roster, char out_why[512]) SKEIN_MUST_CHECK;

#endif
