/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DRIVER_H
#define REPLICA_DRIVER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/list.h"
#include "replica/request/wave.h"
#include "replica/state/replica.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/*
 * The driver steps the Raft groups of one host, or of all hosts that share a shard
 * (docs/design/partitions.md). Whoever has work for a host signals it, and the driver
 * gives one round (round.c) to each signalled host in turn. The log's writer and the links run
 * after that, so the hosts share a sync and a packet.
 *
 * One fiber does all that until a round suspends, as for a long script or a read from disk. A spare
 * fiber then serves the other hosts. A host is never in two rounds at once.
 */

struct host;
struct replica;

/* driver_init_host - @host can be signalled, but gets no round before driver_attach. */
void driver_init_host(struct host *host);
/* driver_attach - **Returns** 0, or as skein_spawn. */
int driver_attach(struct host *host) SKEIN_MUST_CHECK;
/* driver_detach - wait for the end of @host's round, and give it no more. Suspends. */
void driver_detach(struct host *host);

/* ---- round.c ---- */
/* round_run - everything that is due for @host. It may suspend. **Returns** when it is next due. */
uint64_t round_run(struct host *host);

/* ---- round_audit.c ---- */
/* round_audit - assert, after a round in the simulator, that all of @host's work has a wake-up. */
void round_audit(struct host *host);

/* ---- inbox.c ---- */

#define REPLICA_INBOX_BYTES_MAX ((uint64_t)128 << 20)

void inbox_on_message(void *owner, uint32_t from, struct bytes message);
void inbox_on_lost(void *owner, uint32_t node);
void inbox_on_doubt(void *owner, uint32_t node);
void inbox_on_down(void *owner, uint32_t node);
void inbox_process(struct host *host);

/* ---- round.c ---- */

/* What a round of the driver calls within this folder. */

/* membership_turn - gossip when it is time, decide when everybody was heard. Suspends when it
 * writes. */
void membership_turn(struct host *host, uint64_t now_ns);
/* membership_is_settled - whether it is enough to call membership_turn once in each tick. */
bool membership_is_settled(const struct host *host);
void membership_on_message(struct host *host, uint32_t from, struct bytes message);
/* stall_tick - a leader whose disk does not answer hands leadership over. */
void stall_tick(struct replica *replica, uint64_t now_ns);

#endif
