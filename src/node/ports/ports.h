/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_PORTS_H
#define NODE_PORTS_H

#include "http/server/main.h"
#include "net/addr.h"
#include "node/settings.h"
#include "skein/msg_tls.h"
#include "skein/node.h"

/*
 * The ports that a node opens for its service: HTTP on every shard, and a REP socket on shard 0.
 * They share one TLS context. Each shard's state and checks are those of a web service.
 *
 *   start:  the management API -> the shards' start hooks -> the ports
 *   stop:   the ports drain together -> the shards' stop hooks -> the service's `stop`
 *
 * So a request always finds its shard's state, and a hook may use all of the node. Before a removal
 * only the ports close, and they open again if the removal is abandoned.
 */

struct node_messaging {
    struct skein_msg_socket *socket; /* NULL while the port is closed */
    struct skein_msg_tls_options secure;
    char url[SKEIN_MSG_URL_BYTES]; /* with the port that was picked; "" until it has listened */
    struct skein_scope scope;
    struct skein_task server;
};

struct node_ports {
    struct skein_http_main_options web;
    struct http_readiness readiness;
    struct skein_http_router *router; /* NULL without `routes` */
    struct skein_service *hooks;
    struct skein_tls *tls;            /* NULL without --tls-cert */
    struct skein_http_server *server; /* NULL while the port is closed */
    char listen[NET_ADDR_TEXT_BYTES];
    struct node_messaging messaging;
    int (*on_leave)(void *arg, bool is_leaving); /* of skein_node_on_leave; may be NULL */
    void *leave_arg;
};

static inline bool
node_serves_http(const struct skein_node_options *options)
{
    return options->routes || options->http;
}

static inline bool
node_has_ports(const struct skein_node_options *options)
{
    return node_serves_http(options) || options->on_message;
}

static inline bool
node_has_shard_hooks(const struct skein_node_options *options)
{
    return node_has_ports(options) || options->state_bytes || options->start_shard ||
           options->stop_shard || options->handlers;
}

/* ---- ports.c ---- */

/* node_ports_init - check the service's options and build its router. It needs no shard. Call
 * node_ports_deinit whatever it returns. **Returns** 0; an error with @out_why. */
int node_ports_init(struct skein_node *node, char out_why[512]) SKEIN_MUST_CHECK;
void node_ports_deinit(struct node_ports *ports);

/* node_ports_start - Suspends. **Returns** 0, also after node_interrupt; an error with @out_why.
 * Call node_ports_stop in either case. */
int node_ports_start(struct skein_node *node, char out_why[512]) SKEIN_MUST_CHECK;
/* node_ports_linger - fail the readiness probes, but keep serving for --stop-delay-ms. */
void node_ports_linger(struct skein_node *node);
/* node_ports_stop - let the requests in flight finish until @deadline_ns. Suspends. */
void node_ports_stop(struct skein_node *node, uint64_t deadline_ns);

/* ---- checks.c ---- */

/* node_ports_complain - report the flags that contradict each other or leave a port open. */
void node_ports_complain(struct skein_config *config, const struct skein_node_options *options,
                         const struct node_settings *settings);
/* node_messaging_url - get --messaging, or its default. **Returns** false if that has no port. */
bool node_messaging_url(const struct node_settings *settings, char out_url[SKEIN_MSG_URL_BYTES]);
/* node_check_certificates - load the files of each certificate that @config names. Suspends.
 * **Returns** 0; an error of skein_tls_open_why, with @out_why. */
int node_check_certificates(const struct skein_config *config, char out_why[512]) SKEIN_MUST_CHECK;

/* ---- messaging.c ---- */

/* node_messaging_open - listen and serve. After an error nothing is open. Suspends. */
int node_messaging_open(struct skein_node *node, char out_why[512]) SKEIN_MUST_CHECK;
/* node_messaging_leave - ask the clients to send nothing more. It does not suspend. */
void node_messaging_leave(struct node_messaging *messaging);
/* node_messaging_close - after that, answer what they have sent until @deadline_ns. Suspends. */
void node_messaging_close(struct node_messaging *messaging, uint64_t deadline_ns);

#endif
