/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REQUEST_LOCK_QUEUE_H
#define REPLICA_REQUEST_LOCK_QUEUE_H

#include "replica/locks/protocol.h"
#include "replica/state/replica.h"

/* Decides at a leader whether a transaction's LOCK goes into the log, waits or is refused. The
 * caller, parking.c, carries the decision out. */

struct request;

enum lock_turn { LOCK_GOES, LOCK_WAITS, LOCK_IS_REFUSED };

struct lock_ruling {
    enum lock_turn turn;
    struct txn_id rival; /* the transaction in the way, unless the LOCK goes */
    uint64_t hash;       /* a lock that both need, or TXN_ALL */
    bool is_unqueued;    /* the rival may wait for any transaction (invariant 4) */
};

/* lock_queue_refusal - the reply to a LOCK that is refused because of @ruling. */
struct txn_reply lock_queue_refusal(struct lock_ruling ruling);

/* lock_queue_enter, lock_queue_leave - a request in a session begins, or one with a claim ends. */
void lock_queue_enter(struct replica *replica, struct request *request);
void lock_queue_leave(struct replica *replica, struct request *request);

/* lock_queue_judge - rule on @lock, which is the decoded command of a queued or parked request. */
struct lock_ruling lock_queue_judge(struct replica *replica, const struct txn_request *lock);
/* lock_queue_judge_applied - the same for a LOCK that has just been applied with TXN_CONFLICT. It
 * gives LOCK_GOES if the cause was not another transaction's lock. */
struct lock_ruling lock_queue_judge_applied(struct replica *replica,
                                            const struct txn_request *lock);

#endif
