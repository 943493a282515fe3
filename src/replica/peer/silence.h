/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PEER_SILENCE_H
#define REPLICA_PEER_SILENCE_H

#include "replica/state/replica.h"

/*
 * How a host uses the node's table of peers (replica/liveness/peer_table.h). The host pings a peer
 * when a message is overdue, probes the link if a ping is overdue too, and starts elections.
 */

/* silence_on_leader - record that @peer has sent an append or a heartbeat as the leader of
 * @replica. */
void silence_on_leader(struct replica *replica, struct peer *peer);
/* silence_on_pre_vote - handle a pre-vote request. Call it before passing the request to Raft. */
void silence_on_pre_vote(struct replica *replica);
/* silence_tick_group - check for overdue messages. Call it at each tick of an awake Raft group. */
void silence_tick_group(struct replica *replica, uint64_t now_ns);
/* silence_turn - ping overdue peers, and act on those that have become silent. Call it in each
 * round, after the round's messages. */
void silence_turn(struct host *host, uint64_t now_ns);
/* silence_due_ns - when silence_turn must next run, or SKEIN_NEVER. */
uint64_t silence_due_ns(struct host *host);

#endif
