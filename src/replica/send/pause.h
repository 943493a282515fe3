/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PAUSE_H
#define REPLICA_PAUSE_H

#include "base/bytes.h"
#include "skein/fiber.h"

/*
 * Long work that can be given up, such as a script. The driver pauses in the middle of it, so that
 * the shard's other fibers run and one of them can interrupt it (replica_interrupt).
 *
 * The driver does nothing else meanwhile, so the machine's state stays the same. It is walking a
 * list of requests, so no request may leave one until `ended` is woken.
 *
 * Peers learn of such work, and interrupt it, by an ENVELOPE_BEAT followed by one byte, which older
 * nodes ignore.
 */

struct host;

/* pause_work - for replica_command.pause. Suspends briefly. True if the work is to be given up. */
bool pause_work(void *host);
/* pause_end - the machine has returned from work that may have paused. */
void pause_end(struct host *host);
/* pause_on_beat - take the notice that @message may carry. */
void pause_on_beat(struct host *host, uint32_t from, struct bytes message);

#endif
