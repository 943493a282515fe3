/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BARRIER_H
#define KV_BARRIER_H

#include <stdbool.h>

#include "skein/fiber.h"

/*
 * A write shuts out its node's abandoned writes by taking the node's serial to a leader's log
 * (replica/order.h). Two shortcuts do not: a write that changes nothing can be answered by a read,
 * and another node can coordinate a transaction. They are therefore off from an abandoned write
 * until every partition has committed a barrier, which is an empty batch.
 */

struct kv_server;

struct kv_barrier {
    uint64_t serial;  /* that all partitions have taken */
    uint64_t next_ns; /* no barrier begins earlier */
    struct skein_scope fiber;
};

void kv_barrier_init(struct kv_barrier *barrier);
void kv_barrier_deinit(struct kv_barrier *barrier);
/* kv_barrier_is_passed - whether a write may take a shortcut. If not, a barrier runs in the
 * background. It does not suspend. */
bool kv_barrier_is_passed(struct kv_server *server);

#endif
