/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_INTERLEAVINGS_SHARDS_H
#define TESTS_INTERLEAVINGS_SHARDS_H

/* Real shards with their fibers and ports, on a backend that can only sleep and be woken. */

#include "core/smp/mailbox_port.h"
#include "tests/interleavings/checker.h"

/* shards_open - open a runtime of @count shards, whose inboxes have @inbox_count cells. */
struct skein_runtime *shards_open(unsigned count, enum port_fence fence, uint32_t inbox_count);
/* shards_start - run shard @index on a new thread, until @main_fn has returned. */
void shards_start(unsigned index, int (*main_fn)(void *arg));
/* shards_join - wait for the threads. shards_close then frees the runtime. */
void shards_join(void);
void shards_close(void);

/* shards_await - in a shard's main fiber, wait for @count calls of shards_count on that shard. */
void shards_await(unsigned count);
void shards_count(void *unused);

#endif
