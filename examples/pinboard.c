/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pinboard that several households share. Each runs one node behind its own router, and every
 * node has all notes. docs/library/peer-to-peer.md shows how to start and join it.
 *
 *   cc -o pinboard pinboard.c $(pkg-config --cflags --libs skein)
 *   curl -d 'Dinner is at eight.' localhost:7001/notes     pins a note
 *   curl localhost:7001/notes                              prints the last 100 notes
 *   curl -X POST localhost:7001/bell/2                     rings at node 2, without the log
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/fiber.h"
#include "skein/http.h"
#include "skein/node_cluster.h"
#include "skein/table.h"

#define NOTE_COUNT_MAX 100
#define NOTE_BYTES_MAX 1000
#define BELL "pinboard-bell/1"
#define TIMEOUT_NS (5 * SKEIN_SECOND)

/* ---- the replicated state: the number of notes so far, and the last ones in a ring ---- */

static uint64_t
count_notes(struct skein_table *table)
{
    uint64_t count = 0;
    skein_table_read(table, "count", 5, &count, sizeof count);
    return count;
}

static void
apply(void *table, const struct skein_command *note, struct skein_reply *reply)
{
    uint64_t count = count_notes(table);
    uint8_t slot = (uint8_t)(count++ % NOTE_COUNT_MAX);
    skein_table_write(table, &slot, 1, note->data, note->count);
    skein_table_write(table, "count", 5, &count, sizeof count);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    uint64_t count = count_notes(table);
    for (uint64_t i = count > NOTE_COUNT_MAX ? count - NOTE_COUNT_MAX : 0; i < count; i++) {
        uint8_t slot = (uint8_t)(i % NOTE_COUNT_MAX);
        struct skein_bytes note;
        if (skein_table_get(table, &slot, 1, &note) < 0)
            continue;
        skein_reply_put(reply, note.data, note.count);
        skein_reply_put(reply, "\n", 1);
        skein_bytes_unref(&note);
    }
}

static int
pin_note(struct skein_http_exchange *x, void *node)
{
    const char *note;
    size_t bytes;
    int rc = skein_http_body(x, &note, &bytes, skein_deadline_in(TIMEOUT_NS));
    if (rc < 0)
        return rc;
    if (bytes == 0 || bytes > NOTE_BYTES_MAX)
        return skein_http_reply_text(x, 400, "a note has 1 to 1000 bytes\n");
    const struct skein_partition_request request = {
        .command = note, .command_bytes = bytes, .write = true};
    struct skein_bytes reply;
    if ((rc = skein_node_request(node, &request, &reply, SKEIN_NEVER)) < 0)
        return rc;
    skein_bytes_unref(&reply);
    return skein_http_reply_text(x, 200, "pinned\n");
}

static int
list_notes(struct skein_http_exchange *x, void *node)
{
    const struct skein_partition_request request = {
        .key = "", .command = "all", .command_bytes = 3};
    struct skein_bytes notes;
    int rc = skein_node_request(node, &request, &notes, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    rc = skein_http_reply(x, 200, "text/plain; charset=utf-8", notes.data, notes.count);
    skein_bytes_unref(&notes);
    return rc;
}

/* ---- the doorbell, a protocol of our own: each stream is one ring, and one byte confirms it ----
 */

static void
answer_bell(void *arg, struct skein_quic_conn *conn, uint32_t from)
{
    struct skein_stream *stream;
    while (skein_quic_stream_accept(conn, &stream, skein_deadline_in(TIMEOUT_NS)) == 0) {
        printf("node %u rings\n", from);
        (void)!skein_stream_write(stream, "!", 1, skein_deadline_in(TIMEOUT_NS));
        skein_stream_close(stream);
    }
}

static int
ring_bell(struct skein_http_exchange *x, void *node)
{
    uint64_t deadline_ns = skein_deadline_in(TIMEOUT_NS);
    struct skein_quic_conn *conn = NULL;
    struct skein_stream *stream = NULL;
    char *end, answer;
    unsigned long number = strtoul(skein_http_param(x, "node"), &end, 10);
    int rc = -SKEIN_EINVALID;
    if (*end == '\0' && number <= UINT16_MAX)
        rc = skein_node_connect(node, (uint32_t)number, BELL, &conn, deadline_ns);
    if (rc == 0)
        rc = skein_quic_stream_open(conn, &stream, deadline_ns);
    if (rc == 0)
        rc = skein_stream_read_all(stream, &answer, 1, deadline_ns);
    skein_stream_close(stream);
    skein_quic_conn_close(conn);
    if (rc == -SKEIN_ENOTFOUND || rc == -SKEIN_EINVALID)
        return skein_http_reply_text(x, 404, "no other node has that number\n");
    if (rc < 0)
        return skein_http_reply_text(x, 502, "that node does not answer\n");
    return skein_http_reply_text(x, 200, "rung\n");
}

/* ---- the node ---- */

static struct skein_http_router *router;
static struct skein_http_server *server;
static struct skein_scope fibers;

static void
print_changes(void *node)
{
    struct skein_node_view view = SKEIN_ZEROED;
    while (skein_node_wait_view(node, &view, SKEIN_NEVER) == 0) {
        uint32_t voter_count = 0;
        for (uint32_t i = 0; i < view.member_count; i++)
            voter_count += view.members[i].votes;
        if (view.leader_node == 0)
            printf("there is no leader\n");
        else if (view.member_count > 0)
            printf("%u of %u members vote, and node %u leads\n", voter_count, view.member_count,
                   view.leader_node);
    }
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    skein_http_server_stop(server, deadline_ns);
    skein_http_router_close(router);
    skein_scope_join(&fibers);
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = listen;
    options.handler = skein_http_dispatch;
    options.arg = router = skein_http_router_open();
    options.all_shards = false; /* the node's QUIC endpoint belongs to shard 0 */
    skein_scope_init(&fibers);
    int rc = skein_http_route(router, "POST", "/notes", pin_note, node);
    if (rc == 0)
        rc = skein_http_route(router, "GET", "/notes", list_notes, node);
    if (rc == 0)
        rc = skein_http_route(router, "POST", "/bell/:node", ring_bell, node);
    if (rc == 0)
        rc = skein_node_serve(node, BELL, SKEIN_ROLE_ADMIN, answer_bell, NULL, out_why);
    if (rc == 0)
        rc = skein_http_server_start(&server, &options, out_why);
    if (rc == 0)
        rc = skein_spawn(&fibers, "changes", print_changes, node, SKEIN_STACK_SMALL);
    if (rc < 0)
        stop(arg, 0);
    return rc < 0 ? rc : skein_http_server_port(server);
}

int
main(int argc, char **argv)
{
    static const struct skein_machine_ops machine = {
        .name = "pinboard", .apply = apply, .query = query};
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    options.machine = &machine;
    options.start = start;
    options.stop = stop;
    setvbuf(stdout, NULL, _IOLBF, 0);
    return skein_node_main(&options, argc, argv);
}
