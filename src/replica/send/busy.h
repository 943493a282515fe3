/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_BUSY_H
#define REPLICA_BUSY_H

#include "base/bytes.h"
#include "base/list.h"

/*
 * A command is applied without interruption, and the node is silent meanwhile. So before long work
 * a node tells its peers how long it may take. For that time, its followers do not count toward an
 * election, and its leader counts it as alive. A notice of 0 or a broken connection ends the wait.
 *
 * Hosts that share a shard are silent together, so they send their notices together.
 *
 * Both rules only postpone a change of leader, as a slow clock would, so they cannot break safety.
 * The notice is an ENVELOPE_BEAT followed by a u16 of milliseconds.
 */

#define BUSY_MS_MAX 30000u

struct host;
struct replica;

/* busy_expect - the driver is about to work for up to @ms. Suspends briefly if that is announced.
 */
void busy_expect(struct host *host, uint64_t ms);
/* busy_capture_ms - how long the machine is known to hold the thread while it captures its state.
 */
uint64_t busy_capture_ms(const struct replica *replica);
/* busy_end_round - the driver's round is over. */
void busy_end_round(struct host *host);
/* busy_on_beat - take the notice that @message may carry. */
void busy_on_beat(struct host *host, uint32_t from, struct bytes message);
/* busy_tick - excuse busy followers. Returns true if the leader is busy, and no tick is to count.
 */
bool busy_tick(struct replica *replica, uint64_t now_ns);

#endif
