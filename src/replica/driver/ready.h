/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_READY_H
#define REPLICA_READY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "disk/wal/wal.h"
#include "raft/raft.h"

/* A Ready whose log write is in flight. */
struct durable_write {
    struct skein_list link;
    struct wal_write write;
    struct raft_ready ready;
    struct replica *replica;
    int status;
};

struct replica;

/* ready_take - send, persist and apply the Raft core's Readies. If work remains at the end of the
 * turn, the replica is signalled for another. */
void ready_take(struct replica *replica);
/* ready_send - a fast path for when the core has only short messages, such as heartbeats.
 * **Returns** false if it has other work, for which the replica needs a turn. */
bool ready_send(struct replica *replica) SKEIN_MUST_CHECK;
/* ready_complete - release the responses of the writes that have become durable. */
void ready_complete(struct replica *replica);
/* ready_drop_writes - free the writes that the log does not have, just before @replica is freed. */
void ready_drop_writes(struct replica *replica);

#endif
