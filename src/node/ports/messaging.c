/* SPDX-License-Identifier: Apache-2.0 */
/* The messaging port of a node: a REP socket that the service's `on_message` serves. */
#include <stdio.h>

#include "base/assert.h"
#include "node/service.h"

static int
serve_main(void *arg)
{
    struct skein_node *node = arg;
    return skein_msg_serve(node->ports.messaging.socket, node->options.on_message,
                           node->options.arg);
}

static int
listen_and_serve(struct skein_node *node, char out_why[512])
{
    struct node_messaging *messaging = &node->ports.messaging;
    struct skein_msg_endpoint_options endpoint = {.hook = node->options.messaging_hook};
    messaging->secure.tls = node->ports.tls;
    if (strncmp(messaging->url, "tls://", 6) == 0)
        endpoint.transport_options = &messaging->secure;
    int number = skein_msg_listen(messaging->socket, messaging->url, &endpoint, out_why);
    if (number < 0)
        return number;
    snprintf(messaging->url, sizeof messaging->url, "%s",
             skein_msg_endpoint_url(messaging->socket, number));
    skein_scope_init(&messaging->scope);
    int rc = skein_task_spawn(&messaging->server, &messaging->scope, "messaging", serve_main, node,
                              SKEIN_STACK_SMALL);
    if (rc < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

int
node_messaging_open(struct skein_node *node, char out_why[512])
{
    struct node_messaging *messaging = &node->ports.messaging;
    struct skein_msg_options options = SKEIN_MSG_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX] = "";
    if (node->options.messaging)
        options = *node->options.messaging;
    if (!options.name)
        options.name = "messaging";
    if (!messaging->url[0])
        (void)node_messaging_url(node->node.settings, messaging->url);
    int rc = skein_msg_open(&messaging->socket, SKEIN_MSG_REP, &options, why);
    if (rc < 0) {
        snprintf(out_why, 512, "options.messaging: %.480s", why);
        return rc;
    }
    if ((rc = listen_and_serve(node, why)) < 0) {
        snprintf(out_why, 512, "--messaging: %.480s", why);
        (void)skein_msg_close(messaging->socket, 0, NULL);
        messaging->socket = NULL;
        return rc;
    }
    skein_log(SKEIN_LOG_INFO, "serve", "messaging", "url=%s", messaging->url);
    return 0;
}

void
node_messaging_leave(struct node_messaging *messaging)
{
    int rc = messaging->socket ? skein_msg_leave(messaging->socket) : 0;
    skein_assert(rc == 0);
}

void
node_messaging_close(struct node_messaging *messaging, uint64_t deadline_ns)
{
    int result;
    if (!messaging->socket)
        return;
    (void)!skein_task_join(&messaging->server, deadline_ns, &result);
    skein_scope_cancel(&messaging->scope);
    skein_scope_join(&messaging->scope);
    (void)skein_msg_close(messaging->socket, deadline_ns, NULL);
    messaging->socket = NULL;
}
