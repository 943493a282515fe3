/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PROPOSE_WRITE_LIMIT_H
#define REPLICA_PROPOSE_WRITE_LIMIT_H

#include <stdbool.h>
#include <stdint.h>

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

#endif
