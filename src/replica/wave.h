/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_WAVE_INTERFACE_H
#define REPLICA_WAVE_INTERFACE_H

#include "core/group_commit.h"
#include "replica/submit.h"
#include "skein/fiber.h"

/*
 * Lets a call for another shard's replica leave with the waves of the caller's shard
 * (request/wave.h). A client's requests go now to one shard and now to another. If each shard
 * formed its own waves, it would wait for clients that are waiting elsewhere, and the waves would
 * crumble.
 *
 * Waves only delay calls. Nothing here affects a call's outcome.
 */

struct driver;

/* A request or a call in a wave. A zeroed member is in no wave. */
struct wave_member {
    struct group_commit_write write;
    struct skein_waitq *released; /* where the fiber of a call waits; NULL in a request */
};

/* wave_takes_calls - whether @driver has waves, and all nodes are near enough to share them. */
bool wave_takes_calls(const struct driver *driver);
/*
 * wave_await - hold @call until the next wave of @driver leaves. Suspends. The wave after that
 * waits briefly for wave_end_call, which must follow unless this fails.
 * **Returns** the size of the wave, or an error of skein_wait.
 */
int wave_await(struct driver *driver, struct wave_member *member, const struct replica_call *call,
               uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* wave_end_call - the call of @member has been answered or given up. */
void wave_end_call(struct driver *driver, struct wave_member *member, enum replica_kind kind);
/* wave_hasten - let the held requests of @kind leave in the next round of @driver, because one of
 * them has waited for its wave on another shard. */
void wave_hasten(struct driver *driver, enum replica_kind kind);

#endif
