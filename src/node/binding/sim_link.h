/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_BINDING_SIM_LINK_H
#define NODE_BINDING_SIM_LINK_H

#include "node/binding/gateway.h"
#include "skein/fiber.h"

/*
 * Carries a gateway's calls over the simulated network, in place of the service's own port. Each
 * call has a connection of its own, and then passes through a gateway on the node, as in
 * production. Both ends are one program, so the format is private.
 */

#define SIM_LINK_PORT 7001

struct sim_link_server {
    struct skein_gateway handle;
    struct gateway *gateway;
    struct gateway_ops ops;
    struct skein_scope scope;
    int listener;
};

/* sim_link_serve - **Returns** 0, or an error of a socket or of skein_spawn. */
int sim_link_serve(struct sim_link_server *server, const struct gateway_ops *ops,
                   struct skein_node *node, uint32_t number) SKEIN_MUST_CHECK;
void sim_link_stop(struct sim_link_server *server);

/* The functions of struct gateway_ops for the clients' machine. They ignore @owner. */
int sim_link_execute(void *owner, const struct skein_gateway_call *call,
                     struct wire_writer *scratch, struct bytes *out_reply);
uint64_t sim_link_deadline_ns(void *owner, uint64_t timeout_ns);

#endif
