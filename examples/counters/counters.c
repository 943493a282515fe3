/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replicated counters in a table, which the library saves, stores on disk, splits and merges.
 *
 *   cc -o counters counters.c $(pkg-config --cflags --libs skein)
 *   ./counters --node 1 --peers 1=127.0.0.1:7101 --data counters-1 --store lmdb --partitions 8 &
 *   curl -X POST localhost:7001/apples      adds one, and prints the count
 *   curl localhost:7001/apples              prints the count
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "skein/http.h"
#include "skein/node.h"
#include "skein/table.h"

/* A command is a counter's name, and so is the key of its entry. */
static size_t
name_of(const void *bytes, size_t count, const void **out_key)
{
    *out_key = bytes;
    return count;
}

static void
query(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    uint64_t count = 0;
    char text[32];
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    snprintf(text, sizeof text, "%" PRIu64 "\n", count);
    skein_reply_put(reply, text, strlen(text));
}

static void
apply(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    uint64_t count = 0;
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    count++;
    skein_table_write(table, name->data, name->count, &count, sizeof count);
    query(table, name, reply);
}

static int
handle(struct skein_http_exchange *x, void *node)
{
    struct skein_partition_request request = {.write = strcmp(skein_http_method(x), "POST") == 0};
    request.key = request.command = skein_http_path(x) + 1;
    request.key_bytes = request.command_bytes = strlen(request.key);
    struct skein_bytes reply;
    int rc = skein_node_request(node, &request, &reply, skein_deadline_in(10 * SKEIN_SECOND));
    if (rc < 0)
        return rc;
    rc = skein_http_reply(x, 200, "text/plain; charset=utf-8", reply.data, reply.count);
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
    static const struct skein_machine_ops machine = {
        .name = "counters", .apply = apply, .query = query};
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    options.machine = &machine;
    options.start = start;
    options.stop = stop;
    options.key_of = name_of;
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.routing_key = name_of;
    return skein_node_main_with(&options, &extras, argc, argv);
}
