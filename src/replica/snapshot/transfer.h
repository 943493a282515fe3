/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_TRANSFER_H
#define REPLICA_SNAPSHOT_TRANSFER_H

#include <stdbool.h>
#include <stdint.h>

#include "disk/checkpoint/checkpoint.h"
#include "raft/raft.h"
#include "replica/peer/inbox.h"
#include "skein/fiber.h"
#include "skein/error.h"

/* The snapshots that a host is sending, of all its Raft groups (snapshot_send.c). */
struct host_sends {
    uint32_t active;
    uint32_t silent; /* of them: their receiver does not answer */
};

/* Chunks of a snapshot that wait for the disk: twice what a sender has on the way. */
#define REPLICA_CHUNKS_PENDING 8u

/* A snapshot coming in (snapshot_receive.c). */
struct snapshot_receive {
    uint32_t from;
    uint64_t transfer; /* 0: none */
    uint64_t term;     /* of its sender */
    struct checkpoint_identity file;
    struct raft_snapshot snapshot;
    struct checkpoint_receiver *receiver;
    bool running; /* it has a fiber: while there is something to do */
    bool busy;    /* it reads or syncs what came */
    struct inbox_message pending[REPLICA_CHUNKS_PENDING];
    uint32_t pending_count;
    uint64_t ended[8]; /* transfers that are over */
    uint32_t ended_next;
    struct raft_snapshot installed; /* verified and durable, may be stepped */
    struct skein_waitq wake;
};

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
/* snapshot_receive_signal - chunks or a file to load wait: its fiber runs, or is started. */
void snapshot_receive_signal(struct replica *replica);
void snapshot_receive_on_chunk(struct host *host, uint32_t from, struct bytes message);
/* snapshot_receive_may_step - the file that a RAFT_SNAPSHOT needs is here, or the message is stale
 * anyway. */
bool snapshot_receive_may_step(const struct replica *replica, const struct raft_snapshot *snapshot);

#endif
