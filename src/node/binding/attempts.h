/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_BINDING_ATTEMPTS_H
#define NODE_BINDING_ATTEMPTS_H

#include "base/bytes.h"
#include "base/wire.h"
#include "skein/unstable/binding.h"

/* The attempts of one handler, on shard 0. */
struct attempt_queue {
    struct skein_list offered, taken;
    struct skein_waitq takers;
};

/* The handlers of one node. It holds no memory, so a simulated crash may abandon it. */
struct binding_attempts {
    struct skein_handler rows[SKEIN_BINDING_HANDLER_COUNT_MAX + 1];
    struct attempt_queue queues[SKEIN_BINDING_HANDLER_COUNT_MAX];
};

/* binding_attempts_init - make rows of @handlers, which may be NULL, that offer their attempts to
 * the gateway. **Returns** the `handlers` of the node's options. */
const struct skein_handler *binding_attempts_init(struct binding_attempts *attempts,
                                                  const struct skein_handler *handlers);

/* binding_attempt_take, binding_attempt_end - carry out the calls of those kinds. The first
 * suspends, and appends its reply to @out. */
int binding_attempt_take(struct skein_node *node, const struct skein_gateway_call *call,
                         struct wire_writer *out) SKEIN_MUST_CHECK;
int binding_attempt_end(struct skein_node *node,
                        const struct skein_gateway_call *call) SKEIN_MUST_CHECK;

#endif
