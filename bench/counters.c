/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The C side of the section `rust` of bench/run: counters in a table, and 256 fibers that write.
 * A connection sends milliseconds, and gets the number of writes and their nanoseconds.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/core.h"
#include "skein/node.h"
#include "skein/table.h"

#define WRITER_COUNT 256

static struct skein_node *node;
static struct skein_scope server;
static int listener;
static bool is_over, has_failed;
static uint64_t write_count;

static void
query(void *table, const struct skein_command *name, struct skein_reply *reply)
{
}

static void
apply(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    uint64_t count = 0;
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    count++;
    skein_table_write(table, name->data, name->count, &count, sizeof count);
    skein_reply_put(reply, &count, sizeof count);
}

static int
increment(const char *name, size_t bytes, uint64_t *out_count)
{
    const struct skein_partition_request request = {
        .key = "", .command = name, .command_bytes = bytes, .write = true};
    struct skein_bytes reply;
    int rc = skein_node_request(node, &request, &reply, SKEIN_NEVER);
    if (rc == 0 && reply.count == sizeof *out_count)
        memcpy(out_count, reply.data, sizeof *out_count);
    skein_bytes_unref(&reply);
    return rc;
}

static void
write_until_over(void *number)
{
    char name[32];
    size_t bytes = (size_t)snprintf(name, sizeof name, "counter-%08u", (unsigned)(uintptr_t)number);
    for (uint64_t last = 0, count = 0; !is_over; last = count, write_count++)
        if (increment(name, bytes, &count) < 0 || (last != 0 && count != last + 1))
            is_over = has_failed = true;
}

static void
run_turn(uint64_t milliseconds, char out_line[64])
{
    struct skein_scope writers;
    uint64_t start_ns = skein_now_ns();
    is_over = has_failed = false;
    write_count = 0;
    skein_scope_init(&writers);
    for (uintptr_t i = 0; i < WRITER_COUNT; i++)
        if (skein_spawn(&writers, "writer", write_until_over, (void *)i, SKEIN_STACK_SMALL) < 0)
            has_failed = true;
    (void)skein_sleep(start_ns + milliseconds * 1000000);
    is_over = true;
    skein_scope_join(&writers);
    if (has_failed)
        snprintf(out_line, 64, "failed\n");
    else
        snprintf(out_line, 64, "%" PRIu64 " %" PRIu64 "\n", write_count, skein_now_ns() - start_ns);
}

static void
serve(void *arg)
{
    struct skein_addr peer;
    for (int handle; (handle = skein_socket_accept(listener, &peer, SKEIN_NEVER)) >= 0;) {
        char request[32] = "", line[64] = "follower\n";
        struct skein_node_status status;
        ssize_t n = skein_socket_recv(handle, request, sizeof request - 1, SKEIN_NEVER);
        skein_node_status(node, &status);
        if (n > 0 && status.leads)
            run_turn(strtoull(request, NULL, 10), line);
        (void)!skein_socket_send(handle, line, strlen(line), SKEIN_NEVER);
        skein_close(handle);
    }
}

static int
start(void *arg, struct skein_node *started, const char *listen, char out_why[512])
{
    struct skein_addr addr;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_option_address(NULL, listen, &addr, why);
    if (rc < 0 || (rc = listener = skein_socket_listen(&addr, 16)) < 0)
        return rc;
    node = started;
    skein_scope_init(&server);
    rc = skein_spawn(&server, "server", serve, NULL, SKEIN_STACK_SMALL);
    return rc < 0 ? rc : addr.port;
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    skein_scope_cancel(&server);
    skein_scope_join(&server);
    skein_close(listener);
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
    return skein_node_main(&options, argc, argv);
}
