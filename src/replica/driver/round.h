/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DRIVER_ROUND_H
#define REPLICA_DRIVER_ROUND_H

#include "replica/state/replica.h"

/* What a round of the driver calls within this folder. */

/* membership_turn - gossip when it is time, decide when everybody was heard. Suspends when it
 * writes. */
void membership_turn(struct host *host, uint64_t now_ns);
void membership_on_message(struct host *host, uint32_t from, struct bytes message);
/* stall_tick - a leader whose disk does not answer hands leadership over. */
void stall_tick(struct replica *replica, uint64_t now_ns);

#endif
