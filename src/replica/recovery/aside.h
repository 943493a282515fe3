/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ASIDE_H
#define REPLICA_ASIDE_H

#include "replica/state/host.h"
#include "replica/recovery/quorum_rescue.h"

/*
 * Quarantines a data directory that is too corrupt to tell what the node has acknowledged
 * (docs/design/0007-repair.md). Its files are renamed to *.damaged, and the node gets a new
 * identity, with which it asks to join and never founds a cluster. put_back.h is the reverse.
 *
 *   aside_check -> aside_await_barrier -> aside_take
 *
 * Invariant: nothing is renamed before a majority without this replica has passed a read barrier
 * that began after the damage was found. For a partition's replica, its owner runs that barrier.
 *
 * All three suspend. @why has the damage, and a refusal appends its reason and the fix.
 */

/* aside_check - whether the directory that @host has failed to open may be quarantined.
 * **Returns** 0; -SKEIN_EREFUSED if there are no other voters, the options forbid it, or an earlier
 * quarantine's files are still there; -errno. */
int aside_check(const struct host *host, char why[512]) SKEIN_MUST_CHECK;

/* aside_await_barrier - wait until each Raft group of the cluster of @damaged has passed a barrier.
 * @host has a running link and an uninitialized bootstrap, and no driver yet.
 * **Returns** 0, or -SKEIN_EREFUSED once the wait is given up (replica_options.keeps_waiting). */
int aside_await_barrier(struct host *host, const struct identity *damaged,
                        char why[512]) SKEIN_MUST_CHECK;

/* aside_take - quarantine the state of @damaged. **Returns** 0 or -errno. */
int aside_take(const struct host *host, const struct identity *damaged,
               const char why[512]) SKEIN_MUST_CHECK;

#endif
