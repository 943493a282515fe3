/* SPDX-License-Identifier: Apache-2.0 */
/* The receiving half: accepted connections, their hello, and the frames that follow. */
#include "peer/conn/link_tcp_internal.h"

#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "net/quic/relay.h"
#include "net/stream/socket.h"
#include "peer/durations.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/socket.h"
#include "obs/log.h"
#include "peer/conn/mesh.h"
#include "peer/table/entry.h"
#include "skein/error.h"

void
link_tcp_cancel_inbound(const struct link_tcp_outbound *out, const struct peer_conn *except)
{
    list_for_each (link, &out->tcp->inbounds) {
        struct link_tcp_inbound *in = LIST_ENTRY(link, struct link_tcp_inbound, link);
        if (&in->conn != except && in->conn.node == out->node && in->conn.channel == out->channel)
            skein_scope_cancel(&in->scope);
    }
}

/* Whether the other end of @conn may speak as @node. */
static enum link_verdict
authorize(const struct peer_conn *conn, uint32_t node, struct bytes credential)
{
    struct link_tcp *tcp = conn->owner;
    const struct replica_link_handler *handler = tcp->handler;
    const struct link_tcp_outbound *out = link_tcp_find(tcp, node, conn->channel);
    /* Answer "not yet" while the members are unknown, because a refusal would wrongly tell a member
     * that it was removed. */
    if (!handler)
        return LINK_NOT_YET;
    if (conn->channel == LINK_PLAIN && out)
        return LINK_WELCOME;
    if (conn->channel == LINK_PLAIN)
        return link_tcp_find(tcp, node, LINK_CONTROL) ? LINK_NEEDS_KEY : LINK_WRONG_NODE;
    if (out && peer_table_admits(tcp->peer_table, PEER_MEMBERS, node, &conn->key, credential))
        return LINK_WELCOME;
    if (node == LINK_RELAY_APPLICANT)
        return LINK_WRONG_NODE;
    return handler->admit(handler->owner, node, &conn->key, credential);
}

/* Returns a more exact refusal if the peer belongs to another cluster, judging by the cluster id
 * (the claim) in its hello. Accepted peers are not checked here, because their status messages
 * carry the same claim. */
static enum link_verdict
refine_refusal(const struct link_tcp *tcp, enum link_verdict verdict,
               const struct link_hello *hello, struct bytes credential)
{
    const struct replica_link_handler *handler = tcp->handler;
    bool is_unknown =
        verdict == LINK_WRONG_NODE || verdict == LINK_WRONG_KEY || verdict == LINK_NEEDS_KEY;
    if (!is_unknown || !handler || !handler->on_claim)
        return verdict;
    enum link_verdict refined =
        handler->on_claim(handler->owner, hello->from, &hello->claim, credential);
    return refined == LINK_WELCOME ? verdict : refined;
}

static void
deny(struct peer_conn *conn, uint32_t node, enum link_verdict verdict)
{
    struct link_tcp *tcp = conn->owner;
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES] = "none";
    if (replica_key_is_set(&conn->key))
        skein_public_key_format(&conn->key, key);
    tcp->stats.refused++;
    obs_log(OBS_WARN, "link", "connection refused", "node=%u from=%u key=%s why=\"%s\"", tcp->node,
            node, key, link_verdict_text(verdict));
}

/* Returns the key that the table lists for @node, or without a listing the key of @conn. */
static struct skein_public_key
listed_key(const struct peer_conn *conn, uint32_t node)
{
    struct link_tcp *tcp = conn->owner;
    struct replica_peer peer = {.key = conn->key};
    (void)peer_table_listing(tcp->peer_table, PEER_MEMBERS, node, &peer);
    return peer.key;
}

static struct link_tcp_inbound *
inbound_of(struct peer_conn *conn)
{
    return BASE_CONTAINER_OF(conn, struct link_tcp_inbound, conn);
}

/* Says why @node must wait. A reason is padded with zeros, so that its length distinguishes it from
 * a struct link_loading. */
static void
explain_wait(const struct link_tcp *tcp, uint32_t node, struct peer_answer *answer)
{
    const struct replica_link_handler *handler = tcp->handler;
    _Static_assert(LINK_REASON_BYTES > LINK_LOADING_BYTES, "the details hold the figures");
    if (!handler) {
        link_loading_encode(answer->details, &tcp->loading);
        answer->details_bytes = LINK_LOADING_BYTES;
        return;
    }
    const char *reason = handler->explain_wait ? handler->explain_wait(handler->owner, node) : NULL;
    if (!reason)
        return;
    memcpy(answer->details, reason, strnlen(reason, LINK_REASON_BYTES - 1));
    answer->details_bytes = LINK_REASON_BYTES;
}

static void
judge(struct peer_conn *conn, const struct peer_greeting *greeting, struct peer_answer *answer)
{
    struct link_tcp *tcp = conn->owner;
    uint32_t node = greeting->hello.from;
    if (answer->verdict == LINK_WELCOME)
        answer->verdict = authorize(conn, node, greeting->credential);
    answer->verdict = refine_refusal(tcp, answer->verdict, &greeting->hello, greeting->credential);
    tcp->stats.verdicts[answer->verdict]++;
    inbound_of(conn)->listed = listed_key(conn, node);
    if (answer->verdict == LINK_NOT_YET)
        explain_wait(tcp, node, answer);
    else if (answer->verdict != LINK_WELCOME)
        deny(conn, node, answer->verdict);
}

/* Makes the welcomed @conn its peer's accepted connection. */
static int
attach(struct peer_conn *conn)
{
    struct link_tcp *tcp = conn->owner;
    uint32_t node = conn->node;
    /* Look the peer up again. It may have been dropped, or its key replaced, while the write was
     * suspended. */
    struct link_tcp_outbound *out = link_tcp_find(tcp, node, conn->channel);
    const struct skein_public_key listed_now = listed_key(conn, node);
    if (!out || (conn->channel != LINK_PLAIN &&
                 !skein_public_key_equal(&listed_now, &inbound_of(conn)->listed)))
        return -SKEIN_ECLOSED;
    /*
     * Report the old connection as lost, because a dialler that reconnects has abandoned it. The
     * dialler may also have restarted after a power loss, in which case no connection breaks until
     * something is sent.
     */
    if (out->accepted && link_tcp_carrier(out) == out->accepted)
        tcp->handler->on_lost(tcp->handler->owner, node);
    link_tcp_cancel_inbound(out, conn);
    net_guard_leave(&inbound_of(conn)->stranger);
    link_tcp_conn_up(conn, out, false);
    if (conn->channel > LINK_CONTROL)
        return 0;
    tcp->stats.welcomed_older += conn->version < tcp->versions.max;
    obs_log(OBS_INFO, "link", "peer connected", "node=%u from=%u version=%u encrypted=%d",
            tcp->node, node, conn->version, conn->channel != LINK_PLAIN);
    return 0;
}

/* On the TCP port of a node with a key, the first bytes distinguish TLS, plaintext and the clients
 * of its relay. */
static int
authenticate(struct link_tcp_inbound *in, uint64_t deadline_ns)
{
    struct peer_conn *conn = &in->conn;
    struct link_tcp *tcp = conn->owner;
    if (!tcp->secure)
        return 0;
    int rc = in->is_socket ? link_secure_accept(tcp->secure, &conn->stream, deadline_ns) : 0;
    if (rc == LINK_SECURE_TUNNEL) {
        if (tcp->relaying.server)
            quic_relay_take_tcp(tcp->relaying.server, socket_stream_take(in->innermost));
        else
            link_tcp_refuse(conn, "the peer takes this node for a relay, which it is not");
        return -SKEIN_ECLOSED;
    }
    if (rc < 0) {
        if (rc != -SKEIN_ECANCELED && rc != -SKEIN_EEOF)
            link_tcp_refuse(conn,
                            "the peer did not complete a TLS handshake with a raw public key");
        return rc;
    }
    peer_conn_note_key(conn);
    return 0;
}

/* Gives a connection that has begun with a preface, in @frame, to the pings or to the mesh. */
static void
hand_over(struct link_tcp_inbound *in, enum link_channel channel, struct bytes frame)
{
    struct peer_conn *conn = &in->conn;
    struct link_tcp *tcp = conn->owner;
    const struct peer_node *node = tcp->base.node;
    /* A socket cannot move once it runs TLS, and only relays make a shard use QUIC. */
    bool may_move = in->is_socket ? !replica_key_is_set(&conn->key)
                                  : channel == LINK_SHARD && link_relays(&tcp->base);
    if (!may_move) {
        link_tcp_refuse(conn, "the peer's first message is not a handshake");
    } else if (channel == LINK_PINGS) {
        ping_accept(tcp->peer_table, socket_stream_take(in->innermost), frame);
    } else if (!node->accepts_shards) {
        /* Do not warn, because the port opens before the mesh starts and closes after it stops. */
        tcp->stats.refused++;
    } else if (in->is_socket) {
        mesh_take(node->shards[0]->mesh, socket_stream_take(in->innermost), NULL, frame);
    } else {
        mesh_take(node->shards[0]->mesh, -1, conn->stream, frame);
        conn->stream = NULL;
    }
}

/* **Returns** 0 if the connection now belongs to a member, or an error. */
static int
shake_hands(struct link_tcp_inbound *in, uint64_t deadline_ns)
{
    struct peer_conn *conn = &in->conn;
    struct peer_greeting greeting;
    struct bytes frame;
    bool is_keyed = replica_key_is_set(&conn->key);
    int rc = peer_conn_read_frame(
        conn, is_keyed ? LINK_KEYED_HELLO_BYTES_MAX : LINK_HELLO_BYTES_MAX, &frame, deadline_ns);
    if (conn->fault)
        link_tcp_refuse(conn, conn->fault);
    else if (rc == -SKEIN_ETIMEDOUT)
        link_tcp_refuse(conn, "the peer did not send its handshake in time");
    if (rc < 0)
        return rc;
    const struct peer_end end = link_tcp_end(conn->owner);
    rc = peer_greeting_decode(frame, is_keyed, &greeting);
    if (rc < 0) {
        link_tcp_refuse(conn, "the peer's first message is not a handshake");
    } else if (greeting.channel >= LINK_MEMBER_END) {
        hand_over(in, greeting.channel, frame);
        rc = -SKEIN_ECLOSED;
    } else {
        rc = peer_conn_accept(conn, &end, &greeting, judge, skein_deadline_in(PEER_HANDSHAKE_NS));
    }
    bytes_unref(&frame);
    return rc < 0 ? rc : attach(conn);
}

static void
read_inbound(void *arg)
{
    struct link_tcp_inbound *in = arg;
    struct peer_conn *conn = &in->conn;
    struct link_tcp *tcp = conn->owner;
    uint64_t deadline_ns = skein_deadline_in(PEER_HANDSHAKE_NS);
    if (authenticate(in, deadline_ns) == 0 && shake_hands(in, deadline_ns) == 0)
        (void)link_tcp_receive(conn);
    link_tcp_conn_close(conn);
    if (in->is_socket)
        skein_acceptor_release(&tcp->acceptor);
    net_guard_leave(&in->stranger);
    in->done = true;
}

static void
free_inbound(struct link_tcp *tcp, struct link_tcp_inbound *in)
{
    list_remove(&in->link); /* unlink first, because the join suspends and other fibers accept */
    net_guard_leave(&in->stranger);
    skein_scope_join(&in->scope);
    tcp->inbound_count--;
    mem_free(in);
}

static void
reap(struct link_tcp *tcp)
{
    list_for_each_safe (link, &tcp->inbounds) {
        struct link_tcp_inbound *in = LIST_ENTRY(link, struct link_tcp_inbound, link);
        if (in->done) /* its fiber has returned, so this does not suspend */
            free_inbound(tcp, in);
    }
}

static void
begin_inbound(struct link_tcp *tcp, struct skein_stream *stream, bool is_socket, uint64_t host)
{
    struct link_tcp_inbound *in = mem_zalloc(sizeof *in);
    skein_scope_init(&in->scope);
    in->conn = (struct peer_conn){.owner = tcp, .scope = &in->scope, .stream = stream};
    in->is_socket = is_socket;
    in->innermost = stream;
    list_push_back(&tcp->inbounds, &in->link);
    tcp->inbound_count++;
    int rc = skein_spawn(&in->scope, "link-read", read_inbound, in, link_tcp_stack(tcp));
    if (rc < 0) {
        skein_stream_close(in->conn.stream);
        if (is_socket)
            skein_acceptor_release(&tcp->acceptor);
        in->done = true;
        return;
    }
    net_guard_enter(&tcp->strangers, &in->stranger, host);
    net_guard_watch(&in->stranger, stream);
}

static void
evict(struct net_guard_entry *entry)
{
    struct link_tcp_inbound *in = BASE_CONTAINER_OF(entry, struct link_tcp_inbound, stranger);
    link_tcp_refuse(&in->conn, "the peer has sent no handshake, and other connections are waiting");
    skein_scope_cancel(&in->scope);
}

void
link_tcp_init_inbounds(struct link_tcp *tcp)
{
    list_init(&tcp->inbounds);
    net_guard_init(&tcp->strangers, (struct net_guard_options){.count_max = LINK_TCP_INBOUND_MAX,
                                                               .timeout_ns = PEER_HANDSHAKE_NS,
                                                               .evict = evict});
}

/* Returns whether a connection from @host may be accepted, if need be in a stranger's place. */
static bool
has_room(struct link_tcp *tcp, uint64_t host)
{
    if (tcp->inbound_count < LINK_TCP_INBOUND_MAX + (tcp->secure ? LINK_TCP_INBOUND_KEYED : 0))
        return true;
    struct net_guard_entry *evicted = net_guard_evict(&tcp->strangers, host);
    if (evicted)
        free_inbound(tcp, BASE_CONTAINER_OF(evicted, struct link_tcp_inbound, stranger));
    return evicted != NULL;
}

static bool
make_room(struct link_tcp *tcp, uint64_t host)
{
    link_tcp_reap_outbounds(tcp);
    reap(tcp);
    if (!skein_cancelled() && has_room(tcp, host))
        return true;
    tcp->stats.refused++;
    return false;
}

void
link_tcp_on_stream(void *owner, struct skein_stream *stream)
{
    if (make_room(owner, 0))
        begin_inbound(owner, stream, false, 0);
    else
        skein_stream_close(stream);
}

void
link_tcp_accept(void *arg)
{
    struct link_tcp *tcp = arg;
    struct skein_addr peer;
    int handle;
    while ((handle = skein_acceptor_accept(&tcp->acceptor, &peer, SKEIN_NEVER)) >= 0) {
        uint64_t host = net_guard_host(&peer);
        if (make_room(tcp, host)) {
            begin_inbound(tcp, skein_stream_from_socket(handle), true, host);
            continue;
        }
        skein_acceptor_release(&tcp->acceptor);
        skein_close(handle);
    }
}

void
link_tcp_end_inbounds(struct link_tcp *tcp)
{
    list_for_each (link, &tcp->inbounds)
        skein_scope_cancel(&LIST_ENTRY(link, struct link_tcp_inbound, link)->scope);
    while (!list_is_empty(&tcp->inbounds))
        free_inbound(tcp, LIST_ENTRY(tcp->inbounds.next, struct link_tcp_inbound, link));
}
