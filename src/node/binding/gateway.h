/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_BINDING_GATEWAY_H
#define NODE_BINDING_GATEWAY_H

#include "base/bytes.h"
#include "base/wire.h"
#include "skein/call.h"
#include "skein/unstable/binding.h"

/* The shard's side of a struct skein_gateway. All of this runs on one shard. */

struct gateway;

struct gateway_ops {
    /* Carries out @call in a fiber, until its deadline_ns. @scratch is the fiber's own buffer. */
    int (*execute)(void *owner, const struct skein_gateway_call *call, struct wire_writer *scratch,
                   struct bytes *out_reply);
    /* The deadline of a call that comes now with @timeout_ns. */
    uint64_t (*deadline_ns)(void *owner, uint64_t timeout_ns);
    /* These two may be NULL, and must not suspend. */
    void (*on_done)(void *owner);
    void (*on_finish)(void *owner); /* skein_gateway_finish was called; may come again */
    /* Both or neither. `start` tries to begin @call without a fiber, and returns whether it has. It
     * then calls gateway_end_started later, and at the latest in `end_started`. */
    bool (*start)(void *owner, struct skein_gateway_call *call, struct wire_writer *scratch);
    void (*end_started)(void *owner);
};

/* gateway_open - begin to accept calls. Other threads wake this shard through @runtime. Without one
 * the owner must call gateway_dispatch. */
struct gateway *gateway_open(const struct skein_gateway *handle, struct skein_runtime *runtime,
                             const struct gateway_ops *ops, void *owner);
/* gateway_dispatch - start the calls that were submitted. It does not suspend. */
void gateway_dispatch(struct gateway *gateway);
/* gateway_owner_of - the `owner` of the gateway that has accepted @call. */
void *gateway_owner_of(const struct skein_gateway_call *call);
/* gateway_end_started - end a call of `start`. With -SKEIN_EMOVED it goes to `execute` instead. */
void gateway_end_started(struct skein_gateway_call *call, int status, struct bytes reply);
/* gateway_close - refuse new calls, cancel the others, and wait until they are done. */
void gateway_close(struct gateway *gateway);
/* gateway_abandon - end the calls of a simulated machine whose fibers will never run again. */
void gateway_abandon(struct gateway *gateway);

/* Carries out calls on shard 0 of the owner, a struct skein_node. */
extern const struct gateway_ops binding_node_ops;

#endif
