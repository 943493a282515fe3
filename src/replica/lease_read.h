/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LEASE_READ_H
#define REPLICA_LEASE_READ_H

#include <stdbool.h>

struct replica_call;

/*
 * replica_read_in_place - answer a REPLICA_LEASE read in the calling fiber, without the driver. The
 * caller vouches that the query is quick, needs little stack, and never pauses or gives up. While
 * the machine has no timer, and so no time left to tell, the query gets log time as its now_ms.
 * **Returns** true, with the call's status 0 and its reply. If the read would have to wait for
 * anything, or would fail, it returns false, and the caller submits it as usual.
 * **Runs on** the replica's shard, in a fiber, does not suspend.
 */
bool replica_read_in_place(struct replica_call *call);

#endif
