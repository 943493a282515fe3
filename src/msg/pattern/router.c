/* SPDX-License-Identifier: Apache-2.0 */
/* ROUTER: routing ids, and sending to the peer that a message names. */
#include <errno.h>

#include "base/mem.h"
#include "base/usage.h"
#include "msg/pattern.h"

/* ---- routing ids ---- */

/* The old connection of a peer that has reconnected may look alive for a long time. */
struct msg_peer *
msg_router_find(const struct skein_msg_socket *socket, struct skein_bytes routing_id)
{
    struct msg_peer *latest = NULL;
    uint64_t key = msg_store_hash(&socket->cache, routing_id);
    for (struct msg_peer *peer = NULL; (peer = hash_table_find(&socket->routes, key, peer));)
        if (skein_bytes_equal(peer->routing_id, routing_id) && (!latest || peer->id > latest->id))
            latest = peer;
    return latest;
}

static bool
is_same_identity(const struct skein_identity *a, const struct skein_identity *b)
{
    return a->kind == b->kind && strcmp(a->name, b->name) == 0;
}

static void
set_name(struct msg_peer *peer, struct skein_bytes routing_id)
{
    uint8_t *copy = routing_id.count > 0 ? mem_alloc(routing_id.count) : NULL;
    if (copy)
        memcpy(copy, routing_id.data, routing_id.count);
    mem_free(msg_writable(peer->routing_id));
    peer->routing_id = skein_bytes_static(copy, routing_id.count);
}

bool
msg_router_add(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    const char *given = peer->endpoint->options.peer_routing_id;
    if (given)
        set_name(peer, skein_bytes_static(given, strlen(given)));
    if (peer->routing_id.count == 0)
        return true;
    /* Nobody gets the messages of another user by choosing that user's routing id. */
    const struct msg_peer *holder = msg_router_find(socket, peer->routing_id);
    if (!given && holder && !is_same_identity(&holder->identity, &peer->identity)) {
        set_name(peer, (struct skein_bytes){0});
        return false;
    }
    peer->route_key = msg_store_hash(&socket->cache, peer->routing_id);
    hash_table_add(&socket->routes, peer);
    msg_wake_all(&socket->changed);
    return true;
}

void
msg_router_refuse_name(struct msg_peer *peer)
{
    msg_refuse(peer, REFUSAL_DENIED, "a routing id: a peer with another identity holds it");
}

void
msg_router_name(struct msg_peer *peer, struct skein_bytes routing_id)
{
    /* ZeroMQ reserves the ids that start with a zero byte for the ROUTER. */
    if (peer->socket->pattern != SKEIN_MSG_ROUTER || peer->routing_id.count > 0 ||
        routing_id.count == 0 || routing_id.count > SKEIN_MSG_ROUTING_ID_BYTES_MAX ||
        routing_id.data[0] == 0)
        return;
    set_name(peer, routing_id);
    /* A Skein REQ is ready before its HELLO. */
    if (peer->state == PEER_READY && !msg_router_add(peer))
        msg_router_refuse_name(peer);
}

void
msg_router_remove(struct msg_peer *peer)
{
    hash_table_remove(&peer->socket->routes, peer);
}

/* A reply with an envelope belongs to its connection: a new REQ could take it for another's. */
struct msg_peer *
msg_router_successor(const struct skein_msg_socket *socket, const struct skein_msg *request)
{
    struct msg_peer *peer = msg_router_find(socket, request->topic);
    if (!peer || peer->role != ROLE_PLAIN || request->internal.route_bytes_or_id != 0)
        return NULL;
    return !request->identity || is_same_identity(request->identity, &peer->identity) ? peer : NULL;
}

/* With several requests open, a message could answer the wrong one, unless their envelopes are
 * equal, as those of a plain ZeroMQ REQ are. */
static void
note_request(struct msg_asked *asked, const struct skein_msg *request)
{
    const uint8_t *route = request->internal.route;
    uint32_t bytes_or_id = request->internal.route_bytes_or_id;
    if (asked->count++ > 0) {
        asked->is_known = asked->is_known && route && bytes_or_id == asked->route_bytes_or_id &&
                          memcmp(route, asked->route, bytes_or_id) == 0;
        return;
    }
    asked->is_known = !route || bytes_or_id <= sizeof(asked->route);
    asked->route_bytes_or_id = bytes_or_id;
    if (route && asked->is_known)
        memcpy(asked->route, route, bytes_or_id);
}

void
msg_router_on_answer(struct skein_msg_socket *socket, uint64_t peer_id)
{
    struct msg_peer *peer = msg_peer_find(socket, peer_id);
    if (peer && peer->asked.count > 0 && --peer->asked.count == 0)
        peer->asked.is_known = false;
}

void
msg_router_label(struct skein_msg_socket *socket, struct skein_msg *messages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct msg_peer *peer = msg_peer_of(&messages[i]);
        messages[i].topic = peer->routing_id;
        if (socket->options.raw)
            msg_raw_wrap(&messages[i]);
        else if (peer->role == ROLE_ANSWER)
            note_request(&peer->asked, &messages[i]);
    }
}

int
skein_msg_wait_routing_id(struct skein_msg_socket *socket, const void *routing_id,
                          size_t routing_id_bytes, uint64_t *out_peer, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    struct skein_bytes wanted = skein_bytes_static(routing_id, routing_id_bytes);
    const struct msg_peer *peer = NULL;
    int rc = socket->pattern == SKEIN_MSG_ROUTER ? 0 : -EOPNOTSUPP;
    while (rc == 0 && !(peer = msg_router_find(socket, wanted)))
        rc = msg_socket_wait(socket, &socket->changed, deadline_ns);
    if (out_peer)
        *out_peer = rc == 0 ? peer->id : 0;
    return rc;
}

/* ---- sending ---- */

static struct msg_peer *
addressee_of(const struct skein_msg_socket *socket, const struct skein_msg *message)
{
    return message->peer != 0 ? msg_peer_find(socket, message->peer)
                              : msg_router_find(socket, message->topic);
}

/* A thread's copy of a received message has no identity, and the application may have given it
 * another peer, whose dialect cannot read its envelope. */
static bool
has_envelope_for(const struct msg_peer *peer, const struct skein_msg *message)
{
    if (message->peer != peer->id || message->internal.queued_bytes == 0)
        return false;
    if (message->identity)
        return message->identity == &peer->identity;
    const uint8_t *route = message->internal.route;
    uint32_t bytes_or_id = message->internal.route_bytes_or_id;
    if (peer->dialect == SKEIN_MSG_DIALECT_MSG)
        return !route && (bytes_or_id != 0 || !peer->extended);
    if (!route || bytes_or_id == 0)
        return false;
    if (peer->dialect == SKEIN_MSG_DIALECT_SP)
        return bytes_or_id % 4 == 0 && bytes_or_id <= MSG_SP_ROUTE_BYTES_MAX;
    return msg_zmtp_route_is_valid(peer, route, bytes_or_id);
}

/* A REQ takes only a message with the envelope of one of its requests. */
static int
send_to_requester(struct msg_peer *peer, struct msg_outgoing *out, uint64_t deadline_ns)
{
    const struct skein_msg *message = out->message;
    if (has_envelope_for(peer, message))
        return msg_replies_send(peer->socket, message, out, deadline_ns);
    if (peer->asked.is_known) {
        struct msg_asked asked = peer->asked; /* sending may suspend */
        struct skein_msg request = {
            .peer = peer->id,
            .internal = {.route = asked.route, .route_bytes_or_id = asked.route_bytes_or_id}};
        return msg_replies_send(peer->socket, &request, out, deadline_ns);
    }
    /* As in ZeroMQ, a message to a routing id goes out anyway, behind an empty part. */
    if (message->peer != 0 || peer->dialect != SKEIN_MSG_DIALECT_ZMTP)
        return -SKEIN_EINVALID;
    struct skein_bytes route = msg_zmtp_route_join(peer, &(struct skein_bytes){0}, 1);
    struct skein_msg request = {
        .peer = peer->id,
        .internal = {.route = route.data, .route_bytes_or_id = (uint32_t)route.count}};
    int rc = route.buf ? msg_replies_send(peer->socket, &request, out, deadline_ns) : -SKEIN_ENOMEM;
    msg_unref(&route);
    return rc;
}

/* **Returns** 1 if the message is dealt with; 0 to try again; an error. */
static int
on_overflow(struct msg_peer *peer, struct msg_outgoing *out, uint64_t deadline_ns)
{
    struct skein_msg_socket *socket = peer->socket;
    enum skein_msg_overflow policy = socket->options.overflow;
    if (policy == SKEIN_MSG_OVERFLOW_DROP_NEWEST || policy == SKEIN_MSG_OVERFLOW_DISCONNECT) {
        msg_peer_count_sent(peer);
        msg_backlog_offer(peer, out);
        return 1;
    }
    if (policy == SKEIN_MSG_OVERFLOW_BLOCK || deadline_ns == SKEIN_MSG_NOW)
        return msg_stall_wait(socket, peer, deadline_ns);
    peer->refs++;
    int rc = msg_replies_wait_for_room(peer, out->queued_bytes, deadline_ns);
    if (rc == 0 && peer->state == PEER_READY && (rc = msg_peer_send(peer, out)) == 0)
        rc = 1;
    msg_peer_unref(peer);
    return rc;
}

int
msg_router_send(struct skein_msg_socket *socket, struct msg_outgoing *out, uint64_t deadline_ns)
{
    for (;;) {
        struct msg_peer *peer = addressee_of(socket, out->message);
        if (!peer)
            return -SKEIN_ENOTFOUND;
        if (peer->role == ROLE_ANSWER) {
            uint64_t peer_id = peer->id;
            int rc = send_to_requester(peer, out, deadline_ns);
            if (rc == 0)
                msg_router_on_answer(socket, peer_id);
            return rc;
        }
        if (msg_peer_has_room(peer, out->queued_bytes))
            return msg_peer_send(peer, out);
        int rc = on_overflow(peer, out, deadline_ns);
        if (rc != 0)
            return rc < 0 ? rc : 0;
    }
}
