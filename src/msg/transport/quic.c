/* SPDX-License-Identifier: Apache-2.0 */
/* quic://: one connection with one stream, which the dialer opens. */
#include "msg/transport/quic.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/options.h"
#include "msg/socket.h"
#include "msg/transport/ip.h"
#include "net/addr.h"
#include "net/quic/admission.h"
#include "net/quic/unacked.h"
#include "net/tls/open.h"
#include "net/tls/secret.h"
#include "skein/msg_quic.h"

#define PROTOCOL "msg"
#define DRAIN_NS_DEFAULT UINT64_C(5000000000)
#define IDLE_NS_MIN (30 * SECOND_NS)
/* How many QUIC connections may exist beyond peer_count_max. This leaves space for connections that
 * are being refused or are closing. */
#define SURPLUS_COUNT 1024

struct endpoint {
    struct skein_quic *quic;
    uint64_t drain_ns;
    struct skein_msg_socket *socket;
    /* Identifies the listener when a rejected connection is reported. */
    const struct skein_msg_place *place;
};

/* The connection as a stream. msg-rs opens its stream only with its first message, so an accepted
 * connection gets `inner` in the first read or write. */
struct session {
    struct skein_stream base;
    struct skein_quic_conn *conn;
    struct skein_stream *inner;
    bool accepting;
    struct skein_waitq accepted;
    struct endpoint own; /* a dialer's own endpoint */
};

static struct session *
session_of(struct skein_stream *stream)
{
    return BASE_CONTAINER_OF(stream, struct session, base);
}

static int
await_inner(struct session *session, uint64_t deadline_ns)
{
    int rc = 0;
    while (rc == 0 && session->accepting)
        rc = skein_wait(&session->accepted, deadline_ns);
    if (rc < 0 || session->inner)
        return rc;
    session->accepting = true;
    rc = skein_quic_stream_accept(session->conn, &session->inner, deadline_ns);
    session->accepting = false;
    skein_wake_all(&session->accepted);
    return rc;
}

static ssize_t
session_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    struct session *session = session_of(stream);
    int rc = await_inner(session, deadline_ns);
    return rc < 0 ? rc : skein_stream_read(session->inner, data, count, deadline_ns);
}

static int
session_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    struct session *session = session_of(stream);
    int rc = await_inner(session, deadline_ns);
    return rc < 0 ? rc : skein_stream_writev(session->inner, iov, iov_count, deadline_ns);
}

static int
session_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    struct session *session = session_of(stream);
    if (session->inner)
        return skein_stream_shutdown(session->inner, deadline_ns);
    skein_quic_conn_abort(session->conn, 0);
    return 0;
}

static void
endpoint_close(struct endpoint *endpoint)
{
    uint64_t deadline_ns = skein_deadline_in(endpoint->drain_ns);
    if (endpoint->quic && endpoint->socket->drain_until_ns != 0)
        deadline_ns = msg_min(deadline_ns, endpoint->socket->drain_until_ns);
    skein_quic_close(endpoint->quic, deadline_ns);
}

static void
session_close(struct skein_stream *stream)
{
    struct session *session = session_of(stream);
    skein_stream_close(session->inner);
    skein_quic_conn_close(session->conn);
    endpoint_close(&session->own);
    mem_free(session);
}

static int
session_peer(struct skein_stream *stream, struct skein_endpoint *out_endpoint)
{
    struct skein_quic_conn_info info;
    skein_quic_conn_info(session_of(stream)->conn, &info);
    *out_endpoint = (struct skein_endpoint){.addr = info.peer};
    return 0;
}

static void
session_identity(struct skein_stream *stream, struct skein_identity *out_identity)
{
    struct skein_quic_conn_info info;
    skein_quic_conn_info(session_of(stream)->conn, &info);
    *out_identity = *info.identity;
}

static const char *
session_protocol(struct skein_stream *stream)
{
    return PROTOCOL;
}

static const struct skein_stream_ops session_ops = {
    .read = session_read,
    .writev = session_writev,
    .shutdown = session_shutdown,
    .close = session_close,
    .peer = session_peer,
    .identity = session_identity,
    .protocol = session_protocol,
};

void
msg_quic_abort_if_unread(struct skein_stream *stream, bool has_refused)
{
    if (stream->ops != &session_ops)
        return;
    struct session *session = session_of(stream);
    uint8_t byte;
    if (session->inner && quic_stream_unacked_bytes(session->inner) == 0 &&
        (has_refused || skein_stream_read(session->inner, &byte, 1, 0) > 0))
        skein_quic_conn_abort(session->conn, 0);
}

static struct session *
session_new(struct skein_quic_conn *conn)
{
    struct session *session = mem_zalloc(sizeof(*session));
    skein_stream_init(&session->base, &session_ops);
    skein_waitq_init(&session->accepted);
    session->conn = conn;
    return session;
}

static struct skein_msg_quic_options
options_of(const struct skein_msg_place *place)
{
    const struct skein_msg_quic_options *options = place->options;
    return options ? *options : (struct skein_msg_quic_options){0};
}

static int
explain(int rc, const struct skein_tls_error *error, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *text = error->failure != SKEIN_TLS_OK ? error->text
                       : rc == -EOPNOTSUPP            ? "this build has no QUIC"
                                                      : skein_error_text(rc);
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%.*s", SKEIN_WHY_BYTES_MAX - 1, text);
    return rc;
}

/* Derives QUIC's limits from the socket's, unless the user has set them, so that the socket's
 * limits are reached first. */
static void
follow_socket(struct skein_quic_options *quic, const struct skein_msg_options *socket)
{
    if (quic->connection_count_max == 0)
        quic->connection_count_max =
            (uint32_t)msg_min((uint64_t)socket->peer_count_max + SURPLUS_COUNT, UINT32_MAX);
    if (quic->handshake_timeout_ns == 0)
        quic->handshake_timeout_ns = socket->handshake_ns;
    if (quic->idle_timeout_ns == 0 && socket->heartbeat_ns != SKEIN_NEVER)
        quic->idle_timeout_ns = msg_max(IDLE_NS_MIN, socket->heartbeat_timeout_ns);
}

static int
endpoint_open(struct endpoint *endpoint, const struct skein_msg_place *place,
              const struct skein_addr *local, struct skein_tls_error *out_error)
{
    struct skein_msg_quic_options options = options_of(place);
    struct skein_tls_options fallback = {.self_signed_name = place->listens ? "localhost" : NULL};
    struct skein_tls *own = NULL;
    int rc = options.quic.tls ? 0 : tls_open(&own, &fallback, out_error);
    options.quic.tls = own ? own : options.quic.tls;
    options.quic.stream_count_max = 1;
    follow_socket(&options.quic, &place->socket->options);
    *endpoint =
        (struct endpoint){.drain_ns = options.drain_ns ? options.drain_ns : DRAIN_NS_DEFAULT,
                          .socket = place->socket,
                          .place = place};
    /*
     * With a stateless reset key, a restarted listener ends its former connections at once. A
     * throwaway certificate has no lasting secret, so its key is all zeros. Forging a reset then
     * needs only the connection ID. That is acceptable, because only an attacker on the path sees
     * the ID, and such an attacker can impersonate this listener anyway.
     */
    struct skein_key reset_key = {0};
    _Static_assert(sizeof(reset_key.seed) == DIGEST_BYTES, "the secret is the seed");
    if (rc == 0 && place->listens && !options.quic.reset_key &&
        (own || tls_lasting_secret(options.quic.tls, reset_key.seed)))
        options.quic.reset_key = &reset_key;
    if (rc == 0)
        rc = skein_quic_open_why(&endpoint->quic, local, &options.quic, NULL);
    explicit_bzero(&reset_key, sizeof(reset_key));
    skein_tls_close(own);
    return rc;
}

static int
quic_check(const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(msg_quic_options, place->options, out_why);
    struct skein_msg_place tcp = *place;
    tcp.options = NULL;
    return msg_transport_tcp.check(&tcp, out_why);
}

/* The wildcard address of @remote's family. */
static struct skein_addr
any_like(const struct skein_addr *remote)
{
    struct skein_addr any_v4 = {.ip = {[10] = 0xff, [11] = 0xff}};
    return memcmp(remote->ip, any_v4.ip, 12) == 0 ? any_v4 : (struct skein_addr){0};
}

static int
connect_one(const struct skein_msg_place *place, const struct skein_addr *remote,
            struct skein_stream **out_stream, char *out_why, uint64_t deadline_ns)
{
    char host[SKEIN_MSG_URL_BYTES];
    uint16_t port;
    int rc = skein_msg_address_split(place->address, host, &port, out_why);
    if (rc < 0)
        return rc;
    struct skein_tls_peer server = options_of(place).server;
    struct skein_quic_peer peer = {server.key, server.name ? server.name : host, remote, 1};
    struct skein_addr local = any_like(remote);
    struct skein_tls_error error = {0};
    struct session *session = session_new(NULL);
    rc = endpoint_open(&session->own, place, &local, &error);
    if (rc == 0)
        rc = skein_quic_connect(session->own.quic, &peer, PROTOCOL, &session->conn, &error,
                                deadline_ns);
    if (rc == 0)
        rc = skein_quic_stream_open(session->conn, &session->inner, deadline_ns);
    if (rc < 0) {
        skein_stream_close(&session->base);
        return explain(rc, &error, out_why);
    }
    *out_stream = &session->base;
    return 0;
}

static void
quic_close(void *endpoint)
{
    endpoint_close(endpoint);
    mem_free(endpoint);
}

static void
on_rejection(void *arg, const struct skein_addr *peer, int error, const char *why)
{
    const struct endpoint *endpoint = arg;
    char from[NET_ADDR_TEXT_BYTES];
    msg_listener_report(endpoint->socket, endpoint->place, net_addr_format(peer, from), error, why);
}

static int
listen_one(const struct skein_msg_place *place, struct skein_addr *local, void **out_listener,
           char *out_why)
{
    struct skein_tls_error error = {0};
    struct endpoint *endpoint = mem_alloc(sizeof(*endpoint));
    int rc = endpoint_open(endpoint, place, local, &error);
    if (rc == 0)
        rc = skein_quic_listen(endpoint->quic, PROTOCOL);
    if (rc < 0) {
        quic_close(endpoint);
        return explain(rc, &error, out_why);
    }
    if (options_of(place).quic.budget_bytes == 0)
        quic_budget_for_all(endpoint->quic);
    quic_report_rejections(endpoint->quic, (struct quic_rejection_handler){on_rejection, endpoint});
    skein_quic_local(endpoint->quic, local);
    *out_listener = endpoint;
    return 0;
}

static int
quic_accept(void *listener, struct skein_stream **out_stream)
{
    struct skein_quic_conn *conn;
    int rc = skein_quic_accept(((struct endpoint *)listener)->quic, PROTOCOL, &conn, SKEIN_NEVER);
    if (rc == 0)
        *out_stream = &session_new(conn)->base;
    return rc;
}

static const struct msg_ip_ops quic_ops = {connect_one, listen_one, quic_accept, quic_close};

static int
quic_connect(const struct skein_msg_place *place, struct skein_stream **out_stream,
             char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    return msg_ip_connect(&quic_ops, SKEIN_DNS_ANY, place, out_stream, out_why, deadline_ns);
}

static int
quic_listen(const struct skein_msg_place *place, void **out_listener,
            char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    return msg_ip_listen(&quic_ops, SKEIN_DNS_ANY, place, out_listener, out_address, out_why);
}

const struct skein_msg_transport msg_transport_quic = {
    .scheme = "quic",
    .check = quic_check,
    .connect = quic_connect,
    .listen = quic_listen,
    .accept = msg_ip_accept,
    .close = msg_ip_close,
};
