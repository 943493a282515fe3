/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ws://HOST:PORT/PATH and wss://. They run over the transports tcp and tls, and take their options.
 * SP follows nng's mapping, one SP message in each WebSocket message. The other dialects use the
 * connection as a plain byte stream.
 */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "http/ws/stream.h"
#include "msg/peer.h"
#include "msg/socket.h"
#include "msg/transport/builtin.h"
#include "skein/fiber.h"

/* Room for a topic and a route, which message_bytes_max does not count. */
#define OVERHEAD_BYTES ((size_t)128 << 10)
/* In a byte stream, a peer may put any number of messages into one WebSocket message. */
#define STREAM_MESSAGE_BYTES ((size_t)64 << 20)

/* The tcp or tls transport that carries the WebSocket, and the endpoint's address without its
 * path. */
struct lower {
    const struct skein_msg_transport *transport;
    struct skein_msg_place place;
    char address[SKEIN_MSG_URL_BYTES];
    const char *path;
    char *why; /* receives the reason if connecting fails */
};

struct ws_listener {
    struct lower lower;
    void *inner;
    struct skein_http_server *server;
};

/* A fiber-local pointer through which the HTTP handler `upgrade` returns the accepted WebSocket to
 * `prepare`. Both run in the same fiber. */
static const struct skein_local accepted = {NULL};

static int
lower_init(struct lower *lower, const char *scheme, const struct skein_msg_place *place,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    size_t length = strcspn(place->address, "/");
    *lower = (struct lower){
        .transport = skein_msg_transport_find(scheme), .place = *place, .why = out_why};
    snprintf(lower->address, sizeof(lower->address), "%.*s", (int)length, place->address);
    lower->place.address = lower->address;
    lower->path = place->address[length] ? place->address + length : "/";
    if (lower->transport)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "this build has no TLS; use ws://");
    return -SKEIN_EINVALID;
}

static int
check(const char *scheme, const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct lower lower;
    int rc = lower_init(&lower, scheme, place, out_why);
    return rc == 0 && lower.transport->check ? lower.transport->check(&lower.place, out_why) : rc;
}

/* Returns the WebSocket's options. Pings and write timeouts are off, because the messaging socket
 * has its own heartbeats and write budgets. The WebSocket does need a size limit, because the
 * socket can check an SP message's size only once the whole message has arrived. */
static struct skein_ws_options
options_with(const struct skein_msg_place *place, const char *const *protocols, bool is_sp)
{
    size_t bytes_max = place->socket->options.message_bytes_max + OVERHEAD_BYTES;
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    options.protocols = protocols;
    options.compress = false;
    options.message_bytes_max = is_sp ? bytes_max : msg_max(bytes_max, STREAM_MESSAGE_BYTES);
    options.ping_ns = 0;
    options.write_ns = SKEIN_NEVER;
    options.ignore_server_stop = true; /* connections outlive their listener */
    return options;
}

static bool
speaks_sp(const struct skein_ws *ws)
{
    struct skein_ws_info info;
    skein_ws_info(ws, &info);
    return info.protocol != NULL;
}

static struct skein_stream *
stream_of(struct skein_ws *ws)
{
    ws_meter(ws, MSG_LAYER_BYTES_FIRST);
    return speaks_sp(ws) ? ws_stream_of_records(ws) : skein_ws_stream(ws);
}

static int
connect_lower(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct lower *lower = arg;
    return lower->transport->connect(&lower->place, out_stream, lower->why, deadline_ns);
}

static int
dial(const char *scheme, const struct skein_msg_place *place, struct skein_stream **out_stream,
     char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    struct lower lower;
    struct skein_http_client *client;
    struct skein_http_client_options http = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    http.protocol = SKEIN_HTTP_1;
    http.connect = connect_lower;
    http.arg = &lower;
    http.redirect_count_max = 0;
    int rc = lower_init(&lower, scheme, place, out_why), status = 0;
    if (rc < 0 || (rc = skein_http_client_open_why(&client, &http, NULL)) < 0)
        return rc;
    char url[SKEIN_MSG_URL_BYTES + 8];
    snprintf(url, sizeof(url), "ws://%s", place->address);
    bool sp = place->dialect == SKEIN_MSG_DIALECT_SP;
    const char *const protocols[] = {sp ? place->sp_protocol : NULL, NULL};
    const struct skein_ws_options options = options_with(place, protocols, sp);
    struct skein_ws *ws;
    rc = skein_ws_connect(client, &(struct skein_http_request){.url = url}, &options, &ws, &status,
                          deadline_ns);
    skein_http_client_close(client);
    if (rc == 0 && sp && !speaks_sp(ws)) {
        skein_ws_close(ws, 0);
        rc = -SKEIN_EPROTO;
    }
    if (rc == 0)
        *out_stream = stream_of(ws);
    else if (status != 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "the WebSocket handshake failed (HTTP status %d); check the path, the pattern and "
                 "the dialect",
                 status);
    return rc;
}

static int
upgrade(struct skein_http_exchange *x, void *arg)
{
    const struct lower *lower = arg;
    const struct skein_msg_place *place = &lower->place;
    bool sp = (place->dialect_mask & 1u << SKEIN_MSG_DIALECT_SP) && place->sp_protocol;
    const char *const protocols[] = {sp ? place->sp_protocol : NULL, NULL};
    bool has_protocol = skein_http_header(x, "sec-websocket-protocol") != NULL;
    const struct skein_ws_options options = options_with(place, protocols, has_protocol);
    if (strcmp(skein_http_path(x), lower->path) != 0)
        return -SKEIN_ENOTFOUND;
    if (has_protocol &&
        !(sp && skein_http_header_has(x, "sec-websocket-protocol", place->sp_protocol)))
        return skein_http_reply_text(x, 400, "the subprotocol does not match this socket\n");
    return skein_ws_accept(x, &options, skein_local_get(&accepted));
}

static int
listen_on(const char *scheme, const struct skein_msg_place *place, void **out_listener,
          char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct ws_listener *listener = mem_zalloc(sizeof(*listener));
    struct lower *lower = &listener->lower;
    struct skein_http_server_options http = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    http.handler = upgrade;
    http.arg = lower;
    http.name = place->address;
    http.head_ns = place->socket->options.handshake_ns;
    http.all_shards = http.http2 = false;
    int rc = lower_init(lower, scheme, place, out_why);
    if (rc == 0)
        rc = skein_http_server_start(&listener->server, &http, NULL);
    memcpy(out_address, lower->address, SKEIN_MSG_URL_BYTES);
    if (rc == 0)
        rc = lower->transport->listen(&lower->place, &listener->inner, out_address, out_why);
    if (rc < 0) {
        skein_http_server_stop(listener->server, 0);
        mem_free(listener);
        return rc;
    }
    size_t length = strlen(out_address);
    snprintf(out_address + length, SKEIN_MSG_URL_BYTES - length, "%s",
             place->address + strlen(lower->address));
    *out_listener = listener;
    return 0;
}

static int
accept_one(void *arg, struct skein_stream **out_stream)
{
    struct ws_listener *listener = arg;
    return listener->lower.transport->accept(listener->inner, out_stream);
}

static int
prepare(void *arg, struct skein_stream **stream, char out_why[SKEIN_WHY_BYTES_MAX],
        uint64_t deadline_ns)
{
    struct ws_listener *listener = arg;
    const struct skein_msg_transport *lower = listener->lower.transport;
    int rc = lower->prepare ? lower->prepare(listener->inner, stream, out_why, deadline_ns) : 0;
    if (rc < 0)
        return rc;
    struct skein_ws *ws = NULL;
    struct skein_deadline deadline;
    skein_local_set(&accepted, &ws);
    skein_deadline_push(&deadline, deadline_ns);
    skein_http_server_serve(listener->server, *stream);
    skein_deadline_pop(&deadline);
    skein_local_set(&accepted, NULL);
    *stream = ws ? stream_of(ws) : NULL;
    if (ws)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "no WebSocket request for this path and pattern arrived");
    return skein_cancelled()               ? -SKEIN_ECANCELED
           : skein_now_ns() >= deadline_ns ? -SKEIN_ETIMEDOUT
                                           : -SKEIN_EPROTO;
}

static void
close_listener(void *arg)
{
    struct ws_listener *listener = arg;
    listener->lower.transport->close(listener->inner);
    skein_http_server_stop(listener->server, 0);
    mem_free(listener);
}

/* The two schemes differ only in the transport underneath. */
#define DEFINE_TRANSPORT(name, below)                                                           \
    static int check_##name(const struct skein_msg_place *place, char why[SKEIN_WHY_BYTES_MAX]) \
    {                                                                                           \
        return check(below, place, why);                                                        \
    }                                                                                           \
    static int dial_##name(const struct skein_msg_place *place, struct skein_stream **out,      \
                           char why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)                 \
    {                                                                                           \
        return dial(below, place, out, why, deadline_ns);                                       \
    }                                                                                           \
    static int listen_##name(const struct skein_msg_place *place, void **out,                   \
                             char address[SKEIN_MSG_URL_BYTES], char why[SKEIN_WHY_BYTES_MAX])  \
    {                                                                                           \
        return listen_on(below, place, out, address, why);                                      \
    }                                                                                           \
    static const struct skein_msg_transport transport_##name = {.scheme = #name,                \
                                                                .check = check_##name,          \
                                                                .connect = dial_##name,         \
                                                                .listen = listen_##name,        \
                                                                .accept = accept_one,           \
                                                                .prepare = prepare,             \
                                                                .close = close_listener}

DEFINE_TRANSPORT(ws, "tcp");
DEFINE_TRANSPORT(wss, "tls");

const struct skein_msg_transport *const msg_websocket_transports[] = {&transport_ws,
                                                                      &transport_wss};
