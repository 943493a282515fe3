/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_UNSTABLE_SHARD_H
#define SKEIN_UNSTABLE_SHARD_H

#include "skein/shard.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Calls on a shard for the simulator and the store. Any release may change or remove them. */

/*
 * skein_shard_abandon - stop a shard as if it had crashed. No fiber runs again or is unwound, and
 * the stacks return to their pool. The memory of the shard and its fibers is not freed; the
 * simulator discards it with the node's arena.
 */
void skein_shard_abandon(struct skein_shard *shard);

/*
 * skein_hurry - suspend completion batching (gather_ns in skein/backend.h) on the current shard.
 * While it is on, the shard wakes at the first completion. Use it while many clients wait for one
 * event, such as a sync or a peer's reply. Calls nest: match each true with a false. Does not
 * suspend.
 */
void skein_hurry(bool on);

#ifdef __cplusplus
}
#endif

#endif
