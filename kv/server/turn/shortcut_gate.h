/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SHORTCUT_GATE_H
#define KV_SHORTCUT_GATE_H

#include <stdbool.h>

#include "skein/fiber.h"

/*
 * A write is *abandoned* if its call ended while a copy may still be in flight. It must never be
 * applied after a later write of the same node. Normally the later write ensures that: it carries
 * the node's raised serial number to the leader, which then refuses lower numbers
 * (replica/order.h).
 *
 * Two shortcuts carry no serial number: answering a write that changes nothing with a read, and
 * letting another node coordinate a transaction. So an abandoned write closes this gate, which
 * turns both shortcuts off. The gate opens again when every partition has committed an empty batch
 * with the new serial number.
 */

struct kv_server;

struct kv_shortcut_gate {
    uint64_t serial;  /* the node's last serial number that all partitions have seen */
    uint64_t next_ns; /* no attempt to open the gate begins earlier */
    struct skein_scope fiber;
};

void kv_shortcut_gate_init(struct kv_shortcut_gate *shortcuts);
void kv_shortcut_gate_deinit(struct kv_shortcut_gate *shortcuts);
/* kv_shortcut_gate_is_open - whether a write may take a shortcut. If not, the gate is opened in the
 * background. It does not suspend. */
bool kv_shortcut_gate_is_open(struct kv_server *server);
/* kv_shortcut_gate_await - the same, but wait until @deadline_ns for an attempt to open it that is
 * under way. Suspends. */
bool kv_shortcut_gate_await(struct kv_server *server, uint64_t deadline_ns);

#endif
