/* SPDX-License-Identifier: Apache-2.0 */
/* From a new connection to its first frame: the transport, the hook, and the dialect. */
#include <errno.h>
#include <stdio.h>

#include "msg/dialect.h"

/* How many silent connections a PUB keeps beyond the handshake's deadline. */
#define SILENT_COUNT_MAX 256

static int
open_stream(struct msg_peer *peer, uint64_t deadline_ns)
{
    struct msg_endpoint *endpoint = peer->endpoint;
    const struct skein_msg_transport *transport = endpoint->options.transport;
    char why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_endpoint remote;
    int rc = 0;
    if (!endpoint->place.listens) {
        struct skein_stream *stream = NULL;
        snprintf(peer->address, sizeof(peer->address), "%.120s", endpoint->address);
        rc = transport->connect(&endpoint->place, &stream, why, deadline_ns);
        peer->stream = rc == 0 ? stream : NULL;
    } else {
        if (skein_stream_peer(peer->stream, &remote) == 0 && !remote.is_unix) {
            skein_net_format(&remote, peer->address);
            peer->handshake.host = net_guard_host(&remote.addr);
        }
        if (transport->prepare)
            rc = transport->prepare(endpoint->listener, &peer->stream, why, deadline_ns);
    }
    if (rc < 0)
        return msg_peer_fail(peer, rc, "%s", why[0] ? why : skein_error_text(rc));
    return peer->error;
}

static int
run_hook(struct msg_peer *peer, uint64_t deadline_ns)
{
    const struct skein_msg_hook *hook = &peer->endpoint->options.hook;
    struct skein_msg_handshake handshake = {
        .stream = peer->stream, .accepted = peer->endpoint->place.listens, .internal = peer};
    skein_stream_identity(peer->stream, &handshake.identity);
    int rc = 0;
    if (hook->run) {
        /* The deadline holds even for a hook that ignores it. */
        struct skein_deadline deadline;
        skein_deadline_push(&deadline, deadline_ns);
        peer->endpoint->hook_count++;
        rc = hook->run(hook->arg, &handshake, deadline_ns);
        peer->endpoint->hook_count--;
        peer->endpoint->has_hook_stream |= handshake.stream != peer->stream;
        skein_deadline_pop(&deadline);
    }
    peer->stream = handshake.stream;
    peer->identity = handshake.identity;
    peer->identity.name[sizeof(peer->identity.name) - 1] = '\0';
    if (rc < 0)
        return msg_peer_fail(peer, rc, "the connection hook failed: %s",
                             handshake.failure ? handshake.failure : skein_error_text(rc));
    return peer->error;
}

/*
 * A msg-rs subscriber is silent until its first subscription, and never notices a closed
 * connection. So a PUB goes on waiting for a limited number of silent connections.
 */
static ssize_t
read_first_byte(struct msg_peer *peer, uint8_t *out_byte, uint64_t *deadline_ns)
{
    struct skein_msg_socket *socket = peer->socket;
    ssize_t n = skein_stream_read(peer->stream, out_byte, 1, *deadline_ns);
    if (n != -SKEIN_ETIMEDOUT || socket->pattern != SKEIN_MSG_PUB ||
        !(peer->endpoint->place.dialect_mask & 1u << SKEIN_MSG_DIALECT_MSG) ||
        socket->peers.silent_count >= SILENT_COUNT_MAX)
        return n;
    socket->peers.silent_count++;
    n = skein_stream_read(peer->stream, out_byte, 1, SKEIN_NEVER);
    socket->peers.silent_count--;
    *deadline_ns = skein_deadline_in(socket->options.handshake_ns);
    return n;
}

static int
sniff(struct msg_peer *peer, uint8_t *out_byte, uint64_t *deadline_ns)
{
    ssize_t n = read_first_byte(peer, out_byte, deadline_ns);
    if (n == 0)
        return msg_peer_fail(peer, -SKEIN_EEOF,
                             "the peer closed the connection without sending anything");
    if (n == -SKEIN_ETIMEDOUT)
        return msg_peer_fail(peer, (int)n, "the peer sent nothing within handshake_ns");
    if (n < 0)
        return msg_peer_fail(peer, (int)n, NULL);
    if (*out_byte == 0x00)
        peer->dialect = SKEIN_MSG_DIALECT_SP;
    else if (*out_byte == 0xff)
        peer->dialect = SKEIN_MSG_DIALECT_ZMTP;
    else if (*out_byte >= FRAME_DATA && *out_byte <= FRAME_CONTROL)
        peer->dialect = SKEIN_MSG_DIALECT_MSG;
    else if (*out_byte == FRAME_TOKEN)
        return msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a token, but none is expected");
    else
        return msg_peer_fail(peer, -SKEIN_EPROTO, "the first byte 0x%02x belongs to no dialect%s",
                             *out_byte, *out_byte == 0x16 ? "; the peer seems to use TLS" : "");
    return peer->error;
}

int
msg_handshake(struct msg_peer *peer, uint64_t deadline_ns)
{
    const struct skein_msg_place *place = &peer->endpoint->place;
    if (open_stream(peer, deadline_ns) < 0)
        return peer->error;
    peer->sp_websocket = msg_sp_is_over_websocket(peer->stream);
    if (run_hook(peer, deadline_ns) < 0)
        return peer->error;
    uint8_t byte = 0;
    const uint8_t *first = place->listens && !peer->sp_websocket ? &byte : NULL;
    peer->dialect = peer->sp_websocket ? SKEIN_MSG_DIALECT_SP : place->dialect;
    if (first && sniff(peer, &byte, &deadline_ns) < 0)
        return peer->error;
    if (!(place->dialect_mask & 1u << peer->dialect))
        return msg_peer_fail(peer, -EPROTONOSUPPORT, "this endpoint does not serve the %s dialect",
                             skein_msg_dialect_name(peer->dialect));
    /* These peers would send messages as soon as they are greeted, and lose them. */
    if (peer->dialect != SKEIN_MSG_DIALECT_MSG && msg_peer_check_count(peer) < 0)
        return peer->error;
    if (peer->dialect == SKEIN_MSG_DIALECT_SP)
        return msg_sp_greet(peer, first, deadline_ns);
    if (peer->dialect == SKEIN_MSG_DIALECT_ZMTP)
        return msg_zmtp_greet(peer, first, deadline_ns);
    if (deadline_ns != SKEIN_NEVER)
        skein_timer_arm(&peer->timer, deadline_ns);
    return first ? msg_reader_unread(peer, byte) : msg_native_greet(peer);
}
