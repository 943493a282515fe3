/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SHORTCUT_GATE_H
#define KV_SHORTCUT_GATE_H

#include <stdbool.h>

#include "skein/fiber.h"

/*
 * A write shuts out its node's abandoned writes by taking the node's serial to a leader's log
 * (replica/order.h). Two shortcuts do not: a write that changes nothing can be answered by a read,
 * and another node can coordinate a transaction. They are therefore off from an abandoned write
 * until every partition has committed an empty batch, which opens the gate.
 */

struct kv_server;

struct kv_shortcut_gate {
    uint64_t serial;  /* that all partitions have taken */
    uint64_t next_ns; /* no attempt to open the gate begins earlier */
    struct skein_scope fiber;
};

void kv_shortcut_gate_init(struct kv_shortcut_gate *shortcuts);
void kv_shortcut_gate_deinit(struct kv_shortcut_gate *shortcuts);
/* kv_shortcut_gate_is_open - whether a write may take a shortcut. If not, the gate is opened in the
 * background. It does not suspend. */
bool kv_shortcut_gate_is_open(struct kv_server *server);

#endif
