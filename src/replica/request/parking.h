/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REQUEST_PARKING_H
#define REPLICA_REQUEST_PARKING_H

#include "replica/state/replica.h"

/* Requests that wait for the lock of a transaction. */

struct request;

/* txn_park - take @request from wherever it is. It was not executed. */
void txn_park(struct replica *replica, struct request *request, uint64_t blocker);
/* txn_answer_parked - answer the parked reads that no lock holds up any more. */
void txn_answer_parked(struct replica *replica);
/* txn_unpark - the same, and queue such writes again. */
void txn_unpark(struct replica *replica);
/* txn_arrange_queue - on the leader, while requests are parked: put them behind the requests that
 * will release their locks, and hold new transactions back for one that starves. */
void txn_arrange_queue(struct replica *replica);

#endif
