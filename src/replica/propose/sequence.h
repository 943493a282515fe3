/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PROPOSE_SEQUENCE_H
#define REPLICA_PROPOSE_SEQUENCE_H

#include "replica/sequencer.h"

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

/* sequence_yield - move new attempts behind the writes that must be resolved, which cannot follow a
 * write of a session in one entry. **Returns** whether the queue has changed. */
bool sequence_yield(struct replica *replica);

#endif
