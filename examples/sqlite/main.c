/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replicated journal in SQLite.
 *
 *   cc -o journal main.c journal.c $(pkg-config --cflags --libs skein sqlite3)
 *   ./journal --node 1 --peers 1=127.0.0.1:7101 --data journal-1
 *   curl -d hello localhost:7001       appends a line, and prints its number
 *   curl localhost:7001/1              prints that line; without a number, how many there are
 */
#include <string.h>

#include "journal.h"
#include "skein/http.h"
#include "skein/node.h"

static int
handle(struct skein_http_exchange *x, void *node)
{
    struct skein_partition_request request = {.write = strcmp(skein_http_method(x), "POST") == 0};
    struct skein_bytes reply;
    const char *command = skein_http_path(x) + 1;
    request.command_bytes = strlen(command);
    int rc = request.write ? skein_http_body(x, &command, &request.command_bytes, SKEIN_NEVER) : 0;
    request.command = command;
    if (rc < 0 || (rc = skein_node_request(node, &request, &reply, SKEIN_NEVER)) < 0)
        return rc;
    rc = skein_http_reply(x, 200, "text/plain", reply.data, reply.count);
    skein_bytes_unref(&reply);
    return rc;
}

static struct skein_http_server *server;

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = listen;
    options.handler = handle;
    options.arg = node;
    options.body_bytes_max = JOURNAL_LINE_BYTES_MAX;
    int rc = skein_http_server_start(&server, &options, out_why);
    return rc < 0 ? rc : skein_http_server_port(server);
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    skein_http_server_stop(server, deadline_ns);
}

int
main(int argc, char **argv)
{
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    options.machine = &journal_machine;
    options.start = start;
    options.stop = stop;
    options.extras = &journal_extras;
    return skein_node_main(&options, argc, argv);
}
