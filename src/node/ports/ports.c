/* SPDX-License-Identifier: Apache-2.0 */
#include "node/ports/ports.h"

#include <stdio.h>

#include "base/units.h"
#include "cluster/admin/insight.h"
#include "net/addr.h"
#include "node/service.h"

/* The leader waits a second longer than this before it removes the node (departure.c). */
#define LEAVE_DRAIN_NS (3 * SECOND_NS)

static bool
is_node_healthy(void *owner, enum skein_health_probe probe, char out_failed[HTTP_CHECK_NAME_BYTES])
{
    struct skein_admin *admin = ((struct skein_node *)owner)->node.admin;
    return !admin || admin_is_healthy(admin, probe, out_failed);
}

static const char *
object_to_options(const struct skein_node_options *options)
{
    const struct skein_http_server_options *http = options->http;
    if (http && (http->listen || http->tls))
        return "options.http must leave `listen` and `tls` unset, because they come from --listen "
               "and --tls-cert; a row with a `fallback` changes a flag's default";
    /* Rows cannot be added to the program's router, which may outlive this node. */
    if (http && !http->handler == !options->routes)
        return "set either options.routes or the `handler` of options.http";
    if (!options->on_message && (options->messaging || options->messaging_hook.run))
        return "options.messaging and options.messaging_hook need options.on_message";
    return NULL;
}

int
node_ports_init(struct skein_node *node, char out_why[512])
{
    const struct skein_node_options *options = &node->options;
    struct node_ports *ports = &node->ports;
    const char *objection = object_to_options(options);
    if (objection) {
        snprintf(out_why, 512, "%s", objection);
        return -SKEIN_EINVALID;
    }
    ports->web = (struct skein_http_main_options)SKEIN_HTTP_MAIN_OPTIONS_INIT;
    if (options->http)
        ports->web.server = *options->http;
    ports->web.state_bytes = options->state_bytes;
    ports->web.start = options->start_shard;
    ports->web.stop = options->stop_shard;
    ports->web.arg = options->arg;
    ports->readiness.owner = node;
    ports->readiness.is_owner_healthy = is_node_healthy;
    if (!options->routes)
        return 0;
    return http_add_routes(&ports->web.server, options->routes, &ports->router, out_why);
}

void
node_ports_deinit(struct node_ports *ports)
{
    skein_assert(!ports->hooks && !ports->server && !ports->tls);
    skein_http_router_close(ports->router);
}

struct skein_node *
skein_node_current(void)
{
    const struct http_readiness *readiness = http_hooks_readiness();
    return readiness ? readiness->owner : NULL;
}

/* ---- the ports ---- */

static int
open_tls(struct skein_node *node, char out_why[512])
{
    const struct node_settings *settings = node->node.settings;
    const struct node_port_settings *given = &settings->ports;
    struct node_ports *ports = &node->ports;
    const struct skein_tls_options tls = {
        .certificate = {.chain_file = given->certificate_file, .key_file = given->key_file},
        .ca_file = given->client_ca_file,
        .crl_file = given->crl_file,
        .allow_tls12 = settings->allow_tls12};
    if (!given->certificate_file)
        return 0;
    int rc = http_open_tls(&ports->tls, &tls, ports->web.server.http2, out_why);
    if (rc == 0 && (rc = node_credentials_use_tls(&node->credentials, ports->tls)) < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

static int
open_http(struct skein_node *node, char out_why[512])
{
    struct node_ports *ports = &node->ports;
    /* A port that was picked stays the same when the server starts again. */
    const struct skein_addr *addr =
        node->node.addr.port ? &node->node.addr : &node->node.settings->listen;
    ports->web.server.listen = net_addr_format(addr, ports->listen);
    int rc = http_server_start_with(&ports->server, &ports->web.server, ports->tls, out_why);
    if (rc == 0)
        node_announce_port(node, skein_http_server_port(ports->server));
    return rc;
}

static void
close_ports(struct node_ports *ports, uint64_t deadline_ns)
{
    ports->readiness.phase = HTTP_STOPPING;
    node_messaging_leave(&ports->messaging);
    skein_http_server_stop(ports->server, deadline_ns);
    ports->server = NULL;
    node_messaging_close(&ports->messaging, deadline_ns);
}

static int
open_ports(struct skein_node *node, char out_why[512])
{
    int rc = node_serves_http(&node->options) ? open_http(node, out_why) : 0;
    if (rc == 0 && node->options.on_message)
        rc = node_messaging_open(node, out_why);
    if (rc < 0)
        close_ports(&node->ports, 0);
    else
        node->ports.readiness.phase = HTTP_SERVING;
    return rc;
}

static int
on_leave(void *arg, bool is_leaving)
{
    struct skein_node *node = arg;
    struct node_ports *ports = &node->ports;
    char why[512] = "";
    int rc = 0;
    if (is_leaving)
        close_ports(ports, skein_deadline_in(LEAVE_DRAIN_NS));
    else if (!ports->server && !ports->messaging.socket && (rc = open_ports(node, why)) < 0)
        skein_log(SKEIN_LOG_WARN, "serve", "cannot serve clients again", "why=\"%s\"", why);
    return rc == 0 && ports->on_leave ? ports->on_leave(ports->leave_arg, is_leaving) : rc;
}

/* ---- starting and stopping ---- */

struct launch {
    struct skein_node *node;
    char *why;
    int result;
    bool is_done;
};

static void
hooks_main(void *arg)
{
    struct launch *launch = arg;
    struct node_ports *ports = &launch->node->ports;
    launch->result = http_hooks_start(&ports->hooks, &ports->web, &ports->readiness, launch->why);
    launch->is_done = true;
    skein_wake_all(&launch->node->node.ended);
}

/* A hook may wait for a leader or for another service, so a signal must be able to cancel it. */
static int
start_hooks(struct skein_node *node, char out_why[512])
{
    struct launch launch = {node, out_why};
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "start", hooks_main, &launch, SKEIN_STACK_SMALL);
    while (rc == 0 && !launch.is_done && !node->node.is_interrupted)
        rc = skein_wait(&node->node.ended, SKEIN_NEVER);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return rc < 0 ? rc : launch.result;
}

int
node_ports_start(struct skein_node *node, char out_why[512])
{
    if (!node_has_shard_hooks(&node->options))
        return 0;
    if (http_hooks_health()) {
        snprintf(out_why, 512,
                 "this runtime already has a web service or a node with routes, on_message or "
                 "shard hooks; give each its own process, or its own machine in the simulator");
        return -SKEIN_EEXIST;
    }
    if (node->node.admin)
        admin_use_readiness(node->node.admin, &node->ports.readiness);
    int rc = open_tls(node, out_why);
    if (rc == 0)
        rc = start_hooks(node, out_why);
    if (node->node.is_interrupted)
        return 0;
    if (rc == 0)
        rc = open_ports(node, out_why);
    if (rc == 0 && node_has_ports(&node->options) && node->replicas.root &&
        (rc = node_departure_start(&node->departure, node->replicas.root, on_leave, node)) < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

void
node_ports_linger(struct skein_node *node)
{
    uint64_t delay_ns = node->node.settings->ports.stop_delay_ns;
    bool was_serving = node->ports.readiness.phase == HTTP_SERVING;
    node->ports.readiness.phase = HTTP_STOPPING;
    if (was_serving && delay_ns > 0)
        (void)skein_sleep(skein_deadline_in(delay_ns));
}

void
node_ports_stop(struct skein_node *node, uint64_t deadline_ns)
{
    struct node_ports *ports = &node->ports;
    close_ports(ports, deadline_ns);
    skein_service_stop(ports->hooks);
    ports->hooks = NULL;
    skein_tls_close(ports->tls);
    ports->tls = NULL;
}
