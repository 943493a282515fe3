/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_WAVE_H
#define REPLICA_WAVE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "skein/timer.h"

/*
 * Group commit across the Raft groups of a driver. The groups share one log and one link to each
 * peer, so their entries share a sync and a message if they are proposed in the same round of the
 * driver. Each group alone sees too few writes to wait for the others.
 *
 * Therefore the writes that are submitted on this node leave in waves, whether it proposes or
 * forwards them (core/group_commit.h). A leader proposes a forwarded write at once, because the
 * write has waited at its origin.
 *
 * The entries of a wave come back to its origin from several leaders, one after another. The origin
 * waits for the last of them, and logs all with one sync.
 *
 * Reads that need a round of confirmation leave in waves of their own, so that the rounds of all
 * groups share one message to each peer. They never wait for a wave of writes, which needs a disk.
 *
 * A driver with one group has no waves: its leader collects the writes (group_commit.c).
 */

struct host;
struct replica;
struct request;
struct wave;

void wave_init(struct wave *wave);
void wave_deinit(struct wave *wave);
/* wave_is_on - whether the driver of @host has several groups. */
bool wave_is_on(const struct host *host);
/* wave_join - hold the queued @request for the next wave. false: it is to go at once. */
bool wave_join(struct host *host, struct request *request);
/* wave_holds - whether @request waits for its wave. */
bool wave_holds(const struct request *request);
/* wave_leave - @request has ended. */
void wave_leave(struct request *request);
/* wave_turn - release the next wave if it is due, and signal its groups. */
void wave_turn(struct wave *wave, uint64_t now_ns);
/* wave_on_entries - @replica is about to log entries. **Returns** how long that write may wait for
 * other entries of the last wave. */
uint32_t wave_on_entries(struct replica *replica);

#endif
