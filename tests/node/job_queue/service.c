/* SPDX-License-Identifier: Apache-2.0 */
/* With main.c, all that turns the state machine and its handlers into a node of a cluster. */
#include "queue.h"

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct service *service = arg;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = listen;
    options.handler = queue_handle;
    options.arg = node;
    int rc = skein_http_server_start(&service->server, &options, out_why);
    return rc < 0 ? rc : skein_http_server_port(service->server);
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    skein_http_server_stop(((struct service *)arg)->server, deadline_ns);
}

struct skein_node_options
queue_service(struct service *service)
{
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    options.machine = &queue_machine;
    options.drop = queue_drop;
    options.merge = queue_merge;
    options.frees = queue_frees;
    options.arg = service;
    options.start = start;
    options.stop = stop;
    options.env_prefix = "JOBS_";
    return options;
}
