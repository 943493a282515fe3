/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REQUEST_PARKING_H
#define REPLICA_REQUEST_PARKING_H

#include "replica/state/replica.h"

/* Requests that wait for the lock of a transaction. */

struct request;
struct txn_request;

/* txn_park - take @request from wherever it is. It was not executed. */
void txn_park(struct replica *replica, struct request *request, uint64_t blocker);
/* txn_answer_parked - answer the parked reads that no lock holds up any more. */
void txn_answer_parked(struct replica *replica);
/* txn_unpark - the same, and queue such writes again. */
void txn_unpark(struct replica *replica);
/* txn_take_conflict - @lock, the command of @request, has just been applied with TXN_CONFLICT.
 * **Returns** whether it was a queueing LOCK, which is now parked or answered. */
bool txn_take_conflict(struct replica *replica, struct request *request,
                       const struct txn_request *lock);
/* txn_arrange_queue - on the leader, while requests are parked or have claims: put them behind the
 * requests that will release their locks, and hold back the LOCKs whose turn has not come. */
void txn_arrange_queue(struct replica *replica);

#endif
