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

/* snapshot_send_keeps - the first log index needed by followers that are receiving a snapshot or
 * have just received one; UINT64_MAX if there are none. */
uint64_t snapshot_send_keeps(const struct replica *replica);
/* snapshot_throttle - wait until @count bytes more of a snapshot may leave this node. 0,
 * -SKEIN_ECANCELED. */
int snapshot_throttle(struct host *host, uint64_t count) SKEIN_MUST_CHECK;
/* snapshot_send_begin - bring the addressee of Raft's @message up to the log in memory, by entries
 * from the disk or by a snapshot. */
void snapshot_send_begin(struct replica *replica, const struct raft_message *message);
/* snapshot_send_copy - stream a checkpoint after @beyond_index to the quarantined peer @node, or
 * see to it that there will be one. Call it again for as long as the peer asks. */
void snapshot_send_copy(struct replica *replica, uint32_t node, uint64_t beyond_index);
/* snapshot_send_on_response - @message is a follower's answer to an append. */
void snapshot_send_on_response(struct replica *replica, uint32_t from,
                               const struct raft_message *message);
void snapshot_send_on_ack(struct host *host, uint32_t from, struct bytes message);
void snapshot_send_end_all(struct replica *replica);

#endif
