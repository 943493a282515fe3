/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FOLLOWER_READS_H
#define REPLICA_FOLLOWER_READS_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Where a linearizable read with replica_call.prefers_local is answered
 * (docs/design/0105-follower-reads.md). A follower asks the leader for a read index and answers
 * from its own state, as at REPLICA_FOLLOWER. But it forwards the read instead of waiting for
 * anything that the leader need not wait for.
 *
 * 1. Both routes are linearizable, so nothing here decides whether a reply is correct.
 * 2. A read changes its route at most once: request_requeue clears prefers_local.
 */

struct read_batch;
struct replica;

/* follower_reads_route - leave the queued reads to the leader unless this replica can answer them
 * promptly. **Returns** whether any stays here. */
bool follower_reads_route(struct replica *replica, uint64_t now_ns);

/* follower_reads_review - forward the reads whose index will not come, or is not applied in time.
 * Call it after each turn and each tick. */
void follower_reads_review(struct replica *replica);

/* follower_reads_forward - forward those reads of @batch that the leader may answer. */
void follower_reads_forward(struct replica *replica, struct read_batch *batch);

/* follower_reads_asked_ns - since when such a read has waited for its index; 0 if none does. */
uint64_t follower_reads_asked_ns(const struct replica *replica);

#endif
