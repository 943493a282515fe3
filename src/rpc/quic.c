/* SPDX-License-Identifier: Apache-2.0 */
/* Calls between nodes: each QUIC stream carries one HTTP/2 connection. */
#include "skein/quic.h"

#include "base/mem.h"
#include "base/usage.h"
#include "core/fiber/fiber.h"
#include "skein/fiber.h"
#include "skein/rpc.h"

struct served {
    struct skein_http_server *http;
    struct skein_quic_conn *conn;
    struct skein_stream *stream;
};

static void
serve_stream(void *arg)
{
    struct served served = *(struct served *)arg;
    mem_free(arg);
    skein_http_server_serve(served.http, served.stream);
}

static bool
spawn(struct skein_scope *scope, void (*fn)(void *arg), struct served served)
{
    struct served *copy = mem_alloc(sizeof(*copy));
    *copy = served;
    if (fiber_admit(scope, "rpc-quic", fn, copy, SKEIN_STACK_SMALL) == 0)
        return true;
    mem_free(copy);
    return false;
}

static void
serve_conn(void *arg)
{
    struct served served = *(struct served *)arg;
    struct skein_scope streams;
    mem_free(arg);
    skein_scope_init(&streams);
    while (skein_quic_stream_accept(served.conn, &served.stream, SKEIN_NEVER) == 0)
        if (!spawn(&streams, serve_stream, served))
            skein_stream_close(served.stream);
    skein_scope_join(&streams);
    skein_quic_conn_close(served.conn);
}

int
skein_rpc_serve_quic(struct skein_http_server *http, struct skein_quic *quic)
{
    OBJECT_CHECK(http);
    OBJECT_CHECK(quic);
    struct served served = {.http = http};
    struct skein_scope conns;
    int rc = skein_quic_listen(quic, SKEIN_RPC_QUIC_PROTOCOL);
    if (rc < 0 && rc != -SKEIN_EEXIST)
        return rc;
    skein_scope_init(&conns);
    while ((rc = skein_quic_accept(quic, SKEIN_RPC_QUIC_PROTOCOL, &served.conn, SKEIN_NEVER)) == 0)
        if (!spawn(&conns, serve_conn, served))
            skein_quic_conn_close(served.conn);
    skein_scope_cancel(&conns);
    skein_scope_join(&conns);
    return rc;
}

int
skein_rpc_connect_quic(void *target, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    const struct skein_rpc_quic_target *to = target;
    return skein_quic_pool_stream(to->pool, to->peer, SKEIN_RPC_QUIC_PROTOCOL, out_stream, NULL,
                                  deadline_ns);
}
