/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A protocol of one's own over QUIC: each request is a stream, on which the client sends text and
 * the server answers with the same text in capitals. The client dials the server by its key, and
 * the server learns the client's key from the connection. Both run in this process.
 *
 *     quic_protocol TEXT...
 */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "skein/core.h"
#include "skein/quic.h"

#define PROTOCOL "shout/1"
#define TIMEOUT_NS (30 * SKEIN_SECOND)

static struct node {
    struct skein_key key;
    struct skein_addr addr;
    struct skein_quic *quic;
} server, client;
static struct skein_scope fibers;

static int
node_open(struct node *node)
{
    struct skein_quic_options options = SKEIN_QUIC_OPTIONS_INIT;
    struct skein_tls_options tls = SKEIN_TLS_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX] = "cannot generate a key";
    tls.key = &node->key;
    node->addr = (struct skein_addr){.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    int rc = skein_key_generate(&node->key);
    if (rc == 0)
        rc = skein_tls_open_why(&options.tls, &tls, why);
    if (rc == 0 && (rc = skein_quic_open_why(&node->quic, &node->addr, &options, why)) == 0)
        skein_quic_local(node->quic, &node->addr);
    else
        fprintf(stderr, "quic_protocol: %s\n", why);
    skein_tls_close(options.tls);
    return rc;
}

static void
serve_request(void *stream)
{
    unsigned char text[4096];
    ssize_t count;
    while ((count = skein_stream_read(stream, text, sizeof(text), SKEIN_NEVER)) > 0) {
        for (ssize_t i = 0; i < count; i++)
            text[i] = (unsigned char)toupper(text[i]);
        if (skein_stream_write(stream, text, (size_t)count, SKEIN_NEVER) < 0)
            break;
    }
    skein_stream_close(stream);
}

static void
serve_connection(void *conn)
{
    struct skein_quic_conn_info info;
    skein_quic_conn_info(conn, &info);
    printf("connection from %s\n", info.identity->name);
    for (struct skein_stream *stream; skein_quic_stream_accept(conn, &stream, SKEIN_NEVER) == 0;)
        if (skein_spawn(&fibers, "request", serve_request, stream, SKEIN_STACK_SMALL) < 0)
            skein_stream_close(stream);
    skein_quic_conn_close(conn);
}

static void
serve(void *quic)
{
    for (struct skein_quic_conn *conn; skein_quic_accept(quic, PROTOCOL, &conn, SKEIN_NEVER) == 0;)
        if (skein_spawn(&fibers, "connection", serve_connection, conn, SKEIN_STACK_SMALL) < 0)
            skein_quic_conn_close(conn);
}

/* The pool dials once, and all requests share that connection. */
static int
request(struct skein_quic_pool *pool, const char *text, uint64_t deadline_ns)
{
    struct skein_quic_peer peer = {&server.key.public_key, .addrs = &server.addr, .addr_count = 1};
    struct skein_stream *stream = NULL;
    char reply[4096];
    ssize_t rc = skein_quic_pool_stream(pool, &peer, PROTOCOL, &stream, NULL, deadline_ns);
    if (rc == 0 && (rc = skein_stream_write(stream, text, strlen(text), deadline_ns)) == 0)
        rc = skein_stream_shutdown(stream, deadline_ns);
    while (rc >= 0 && (rc = skein_stream_read(stream, reply, sizeof(reply), deadline_ns)) > 0)
        fwrite(reply, 1, (size_t)rc, stdout);
    putchar('\n');
    skein_stream_close(stream);
    return (int)rc;
}

static int
run(void *arg)
{
    int rc;
    skein_scope_init(&fibers);
    if (!(rc = node_open(&server)) && !(rc = node_open(&client)) &&
        !(rc = skein_quic_listen(server.quic, PROTOCOL)) &&
        !(rc = skein_spawn(&fibers, "serve", serve, server.quic, SKEIN_STACK_SMALL))) {
        struct skein_quic_pool *pool = skein_quic_pool_open(client.quic, NULL);
        for (char **text = arg; *text && rc == 0; text++)
            rc = request(pool, *text, skein_deadline_in(TIMEOUT_NS));
        skein_quic_pool_close(pool);
    }
    skein_quic_close(client.quic, skein_deadline_in(TIMEOUT_NS));
    skein_quic_close(server.quic, 0); /* this ends the server's fibers */
    skein_scope_join(&fibers);
    if (rc < 0)
        fprintf(stderr, "quic_protocol: %s\n", skein_error_text(rc));
    return rc < 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.shard_count = 1;
    char why[SKEIN_WHY_BYTES_MAX] = "usage: quic_protocol TEXT...";
    int result = 1;
    if (argc < 2 || skein_runtime_run(&options, run, argv + 1, &result, why) < 0)
        fprintf(stderr, "quic_protocol: %s\n", why);
    return result;
}
