/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_TRANSFER_H
#define REPLICA_SNAPSHOT_TRANSFER_H

#include <stdbool.h>
#include <stdint.h>

#include "disk/checkpoint/checkpoint.h"
#include "raft/raft.h"
#include "skein/fiber.h"
#include "skein/error.h"

struct host;
struct replica;

/* snapshot_send_keeps - the first index that followers go on with whom a snapshot is being sent to,
 * or just was; UINT64_MAX: none. */
uint64_t snapshot_send_keeps(const struct replica *replica);
/* snapshot_throttle - wait until @count bytes more of a snapshot may leave this node. 0,
 * -SKEIN_ECANCELED. */
int snapshot_throttle(struct host *host, uint64_t count) SKEIN_MUST_CHECK;
/* snapshot_send_begin - stream the checkpoint that @message names, then send @message. One transfer
 * a peer. */
void snapshot_send_begin(struct replica *replica, const struct raft_message *message);
/* snapshot_send_wanted - this node leads in @term and goes on. */
bool snapshot_send_wanted(const struct replica *replica, uint64_t term);
/* snapshot_send_hold - the log keeps what those need to whom a snapshot is being sent, within its
 * bound. */
void snapshot_send_hold(struct replica *replica);
/* snapshot_tail_send - who was sent @message gets the entries behind its snapshot from the disk,
 * until the core goes on. Suspends. **Returns** 0; -SKEIN_ENOTFOUND: they are gone;
 * -SKEIN_ETIMEDOUT: nothing is accepted; -SKEIN_ECANCELED; as wal_read. */
int snapshot_tail_send(struct replica *replica,
                       const struct raft_message *message) SKEIN_MUST_CHECK;
void snapshot_send_on_ack(struct host *host, uint32_t from, struct bytes message);
void snapshot_send_end_all(struct replica *replica);

/* witness_open_snapshot - open a checkpoint with the header of the file @path and no content.
 * Suspends. **Returns** a handle; an error of reading or writing a checkpoint. */
int witness_open_snapshot(struct replica *replica, uint32_t node, const char *path);

#endif
