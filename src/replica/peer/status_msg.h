/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATUS_MSG_H
#define REPLICA_STATUS_MSG_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "skein/socket.h"

/*
 * The node status message, which each node sends to the others once a second. If both nodes have a
 * long heartbeat interval (timeout_keep_alive_ns), an unchanged status is repeated more rarely. The
 * status is not replicated state, but nodes do act on it:
 *
 * - The client address is reported to clients as the leader's (docs/design/replication.md).
 * - The election rank, the load, the disk's speed and a complaint can cause a leadership transfer.
 * - The edition tells the leader when it may raise the cluster's edition, which cannot be undone
 *   (replica/edition.h).
 * - The clock bounds log time (trusted_time.h), and the lowest write rate limits the leader.
 * - The peers that it hears, and its address, can make the leader refuse a change of members.
 * - The process ids reveal a duplicate node, which then exits (twin.c).
 *
 * A false message can therefore stop a node, so it needs the same trust in its sender as a Raft
 * message.
 */

struct host;
struct replica;

/* status_msg_write_rate - the lowest limit on the write rate that this node or a live voter asks
 * for; 0 if there is no limit. */
uint64_t status_msg_write_rate(const struct host *host, uint64_t now_ns);
/* status_msg_tick - send the status to the peers when it is due. */
void status_msg_tick(struct host *host, uint64_t now_ns);

/* status_msg_on_message - handle an ENVELOPE_STATUS_MSG from node @from. */
void status_msg_on_message(struct host *host, uint32_t from, struct bytes message);

/* status_msg_client - the client address of @node. Its port is 0 if @node has not reported it. */
struct skein_addr status_msg_client(struct host *host, uint32_t node);

/* status_msg_may_yield - whether the replica may transfer its leadership: it has committed in its
 * term, and no change of members is running. */
bool status_msg_may_yield(const struct replica *replica);

/* status_msg_heir - the Raft id of @node if it is a responsive voter that has nearly caught up, and
 * so may take over as leader; else RAFT_NONE. */
uint64_t status_msg_heir(const struct replica *replica, uint32_t node);

/* status_msg_has_yielded - record a transfer attempt. The next attempt waits for ten election
 * timeouts. */
void status_msg_has_yielded(struct replica *replica, uint64_t now_ns);

/*
 * status_msg_yield - on a leader, transfer leadership to a responsive voter that has a lower rank
 * and has caught up. It looks for such a voter once per election timeout, and attempts a transfer
 * at most once in ten election timeouts.
 */
void status_msg_yield(struct replica *replica, uint64_t now_ns);

#endif
