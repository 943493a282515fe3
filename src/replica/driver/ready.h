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

/* ready_take - take Readies until there is none, or enough for one turn: the group is signalled
 * again. */
void ready_take(struct replica *replica);
/* ready_send - what the core has to say and nothing else (a beat, its answer) is said at once,
 * without a turn. Returns whether nothing is left to be done: else the group needs one. */
bool ready_send(struct replica *replica) SKEIN_MUST_CHECK;
/* ready_complete - step what became durable. */
void ready_complete(struct replica *replica);
/* ready_drop_writes - free the writes that the log does not have, just before @replica is freed. */
void ready_drop_writes(struct replica *replica);

#endif
