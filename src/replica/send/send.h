/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SEND_SEND_H
#define REPLICA_SEND_SEND_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "replica/state/replica.h"
#include "skein/fiber.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- beat.c ---- */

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

/* ---- commit_notice.c ---- */

/*
 * A follower learns of a commit from the next append. If none follows, its subscribers and blocked
 * clients would wait for a heartbeat, so the leader sends an empty append: at once after a lone
 * write, and after a short pause at the end of a run of writes. Under steady load it sends none
 * (docs/design/replication.md).
 */

/* commit_notice_on_entries - record that the leader has appended entries. */
void commit_notice_on_entries(struct replica *replica);

/* commit_notice_due_ns - when to call commit_notice_send; SKEIN_NEVER if there is nothing to tell.
 * Call it after each turn. */
uint64_t commit_notice_due_ns(struct replica *replica);

/* commit_notice_send - make Raft send the commit index. The messages come with the next Ready. */
void commit_notice_send(struct replica *replica);

/* ---- pause.c ---- */

/*
 * Long work that can be given up, such as a script. The driver pauses in the middle of it, so that
 * the shard's other fibers run and one of them can interrupt it (replica_interrupt).
 *
 * The driver does nothing else meanwhile, so the machine's state stays the same. It is walking a
 * list of requests, so no request may leave one until `ended` is woken.
 *
 * Peers learn of such work, and interrupt it, by an ENVELOPE_BEAT followed by one byte, which older
 * nodes ignore.
 */

struct host;

/* pause_work - for replica_command.pause. Suspends briefly. True if the work is to be given up. */
bool pause_work(void *host);
/* pause_end - the machine has returned from work that may have paused. */
void pause_end(struct host *host);
/* pause_on_beat - take the notice that @message may carry. */
void pause_on_beat(struct host *host, uint32_t from, struct bytes message);

#endif
