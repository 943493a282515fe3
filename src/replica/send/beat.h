/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SEND_BEAT_H
#define REPLICA_SEND_BEAT_H

#include "replica/state/replica.h"

/* Heartbeats between hosts whose Raft groups sleep. */

/* beat_tick - tell peers to whom nothing was said for a period that this node is there; wake the
 * groups that sleep under a leader on a node which fell silent. Nothing, unless groups may sleep.
 */
void beat_tick(struct host *host, uint64_t now_ns);
/* beat_tick_group - without beats, a group that a request waits for wakes to watch its leader. A
 * group whose leader's heartbeat is overdue probes that node. */
void beat_tick_group(struct replica *replica, uint64_t now_ns);
/* beat_probe_leader - send the leader's node a beat if the link is QUIC. A process that is killed
 * closes no QUIC connection, and its machine reports that only in answer to a packet. */
void beat_probe_leader(struct replica *replica);
/* beat_period_ns - a third of an election timeout, in whole ticks: how often that has to be. */
uint64_t beat_period_ns(const struct host *host);
/* beat_heard - @node said something: it is there. */
void beat_heard(struct host *host, uint32_t node);
/* beat_leader - the leader to report, or 0. Raft forgets a silent leader by standing for election,
 * which a witness, a learner and a node whose log is being repaired never do. */
uint32_t beat_leader(const struct replica *replica);

#endif
