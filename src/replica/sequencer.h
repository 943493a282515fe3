/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SEQUENCER_H
#define REPLICA_SEQUENCER_H

#include <stdbool.h>

#include "base/bytes.h"

/*
 * A sequencer tells a leader in which order to log the attempts of blocked clients (*waiters*)
 * (docs/design/replication.md). It only delays and reorders writes that are concurrent and not yet
 * in the log, so it may use knowledge that is not replicated.
 */

struct replica;

struct sequenced_write {
    uint64_t waiter;
    uint64_t arrived_ns;
    bool is_released; /* the write is on its way into the log, or logged but not yet applied */
    uint64_t rank;    /* for the sequencer's own use */
    size_t position;  /* the original index in the array, before sorting */
    struct request *request;
};

struct sequencer_round {
    /* All attempts of blocked clients that the leader has not applied yet, whether held or
     * released. The array is empty if no attempt is still held. */
    struct sequenced_write *writes;
    size_t count;
    bool is_settled; /* A write that is released now would be the next write to be applied. */
    uint64_t now_ns, leader_since_ns;
};

/* The callbacks run between two entries, and must not suspend. */
struct replica_sequencer {
    /* waiter_of - return the id of the waiter if @command is a blocked client's attempt, or else 0.
     * @command may be any bytes. */
    uint64_t (*waiter_of)(struct bytes command);
    /* arrange - sort the writes, and release those that may be logged. It is called before every
     * entry. **Returns** when to call it again at the latest, if any write is still held. */
    uint64_t (*arrange)(struct replica_sequencer *sequencer, const struct sequencer_round *round);
    /* The replica sets this once every member would use its sequencer if it became the leader. */
    bool is_in_force;
    /* The replica sets this to when it first heard from the leader's process, which may have missed
     * entries that were applied before then. It is 0 on the leader. */
    uint64_t leader_met_ns;
};

/* replica_set_sequencer - set the replica's sequencer. @sequencer is borrowed until it is replaced,
 * and may be NULL. */
void replica_set_sequencer(struct replica *replica, struct replica_sequencer *sequencer);

#endif
