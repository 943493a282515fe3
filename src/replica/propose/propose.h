/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PROPOSE_PROPOSE_H
#define REPLICA_PROPOSE_PROPOSE_H

#include <stdbool.h>
#include <stdint.h>

#include "replica/sequencer.h"
#include "replica/state/replica.h"

/* Queued requests go to the log, to a round of reads, or to the leader. */

struct proposal;

/* propose_queue - hand every queued request to the log, the read index or the leader. */
void propose_queue(struct replica *replica);
/* propose_answered - an entry that this node proposed is applied. */
void propose_answered(struct replica *replica, const struct proposal *proposal);

/* ---- sequence.c ---- */

/*
 * The replica's side of replica/sequencer.h. A held write keeps the state REQUEST_QUEUED, so it
 * ends at its deadline as not applied. A write that changes its place is admitted again, because it
 * must not follow a later write of a client that has given up on it (replica/order.h).
 */

/* sequence_begin_turn - return the held writes to the queue, where they share the fate of the
 * others if this replica no longer leads. */
void sequence_begin_turn(struct replica *replica);

/* sequence_writes - on a leader that has admitted its queue: put the attempts in order, and take
 * out those that must wait. */
void sequence_writes(struct replica *replica, uint64_t now_ns);

/* ---- write_limit.c ---- */

/*
 * Slows writes down while background work on a voter is running out of room (state/room.h), or
 * while they outrun a split. Each node asks for a rate in its status messages, and a leader keeps
 * to the lowest.
 *
 * It admits all writes that wait, and then none until the rate has paid for them. That pause is
 * bounded, so a write is late but never fails for it. Reads are not held.
 */

struct host;
struct replica;

void write_limit_tick(struct host *host, uint64_t now_ns);
/* write_limit_on_applied - an entry has taken a group's count of logged bytes to @after_bytes. */
void write_limit_on_applied(struct host *host, uint64_t before_bytes, uint64_t after_bytes);
/* write_limit_admits - whether the leader may now propose an entry. If not, the
 * replica gets another turn when it may. */
bool write_limit_admits(struct replica *replica, uint64_t now_ns);
/* write_limit_spend - the leader proposes an entry that was admitted. */
void write_limit_spend(struct replica *replica, uint64_t entry_bytes);

/* ---- lone_disk.c ---- */

/* lone_disk_hold_writes - move the writes that wait for the peers of a restored node from the queue
 * to @held, and refuse those that cannot wait. lone_disk_return_writes puts them back in their
 * order. Proposing what remains runs no script, and so does not suspend. */
void lone_disk_hold_writes(struct replica *replica, struct skein_list *held, uint64_t now_ns);
void lone_disk_return_writes(struct replica *replica, struct skein_list *held);

#endif
