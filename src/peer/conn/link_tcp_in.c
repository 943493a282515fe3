/* SPDX-License-Identifier: Apache-2.0 */
/* The peer port: it admits members to the link, and passes other connections to the mesh, the
 * pings or the relay. */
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

struct inbound {
    struct peer_inbound base;
    bool is_socket;                 /* it came from the TCP port, and is not a QUIC stream */
    struct skein_stream *innermost; /* the original stream, which the connection's may wrap */
    struct skein_public_key listed; /* the listed key of its node when it was judged */
};

void
link_tcp_refuse(struct peer_conn *conn, const char *why)
{
    struct link_tcp *tcp = link_tcp_of_conn(conn);
    tcp->conns.stats.refused++;
    obs_log(OBS_WARN, "link", "connection refused", "node=%u from=%u why=\"%s\"", tcp->node,
            conn->node, why);
}

/* Whether the other end of @conn may speak as @node. */
static enum link_verdict
authorize(const struct peer_conn *conn, uint32_t node, struct bytes credential)
{
    struct link_tcp *tcp = link_tcp_of_conn(conn);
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
    if (out && peer_table_admits(tcp->conns.table, PEER_MEMBERS, node, &conn->key, credential))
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
    struct link_tcp *tcp = link_tcp_of_conn(conn);
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES] = "none";
    if (replica_key_is_set(&conn->key))
        skein_public_key_format(&conn->key, key);
    tcp->conns.stats.refused++;
    obs_log(OBS_WARN, "link", "connection refused", "node=%u from=%u key=%s why=\"%s\"", tcp->node,
            node, key, link_verdict_text(verdict));
}

/* Returns the key that the table lists for @node, or without a listing the key of @conn. */
static struct skein_public_key
listed_key(const struct peer_conn *conn, uint32_t node)
{
    struct link_tcp *tcp = link_tcp_of_conn(conn);
    struct replica_peer peer = {.key = conn->key};
    (void)peer_table_listing(tcp->conns.table, PEER_MEMBERS, node, &peer);
    return peer.key;
}

static struct inbound *
inbound_of(struct peer_conn *conn)
{
    return BASE_CONTAINER_OF(conn, struct inbound, base.conn);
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
    struct link_tcp *tcp = link_tcp_of_conn(conn);
    uint32_t node = greeting->hello.from;
    if (answer->verdict == LINK_WELCOME)
        answer->verdict = authorize(conn, node, greeting->credential);
    answer->verdict = refine_refusal(tcp, answer->verdict, &greeting->hello, greeting->credential);
    tcp->conns.stats.verdicts[answer->verdict]++;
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
    struct link_tcp *tcp = link_tcp_of_conn(conn);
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
    bool is_lost = out->accepted && link_tcp_is_in_use(out, out->accepted);
    if (out->accepted)
        peer_conn_end(out->accepted);
    out->accepted = conn;
    if (is_lost)
        tcp->handler->on_lost(tcp->handler->owner, node);
    if (conn->channel > LINK_CONTROL)
        return 0;
    tcp->conns.stats.welcomed_older += conn->version < LINK_VERSION_MAX;
    obs_log(OBS_INFO, "link", "peer connected", "node=%u from=%u version=%u encrypted=%d",
            tcp->node, node, conn->version, conn->channel != LINK_PLAIN);
    return 0;
}

/* On the TCP port of a node with a key, the first bytes distinguish TLS, plaintext and the clients
 * of its relay. */
static int
authenticate(struct inbound *in, uint64_t deadline_ns)
{
    struct peer_conn *conn = &in->base.conn;
    struct link_tcp *tcp = link_tcp_of_conn(conn);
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

/* Gives a connection that has begun with a preface to the pings or to the mesh. */
static void
hand_over(struct inbound *in)
{
    enum link_channel channel = in->base.greeting.channel;
    struct peer_conn *conn = &in->base.conn;
    struct link_tcp *tcp = link_tcp_of_conn(conn);
    const struct peer_node *node = tcp->base.node;
    /* A socket cannot move once it runs TLS, and only relays make a shard use QUIC. */
    bool may_move = in->is_socket ? !replica_key_is_set(&conn->key)
                                  : channel == LINK_SHARD && link_relays(&tcp->base);
    if (!may_move) {
        link_tcp_refuse(conn, "the peer's first message is not a handshake");
    } else if (channel == LINK_PINGS) {
        ping_accept(&in->base, in->innermost);
    } else if (!node->accepts_shards) {
        /* Do not warn, because the port opens before the mesh starts and closes after it stops. */
        tcp->conns.stats.refused++;
    } else if (in->is_socket) {
        mesh_take(node->shards[0]->mesh, socket_stream_take(in->innermost), NULL, in->base.frame);
    } else {
        mesh_take(node->shards[0]->mesh, -1, conn->stream, in->base.frame);
        conn->stream = NULL;
    }
}

/* **Returns** 0 if the connection now belongs to a member, or an error. */
static int
shake_hands(struct inbound *in, uint64_t deadline_ns)
{
    struct peer_conn *conn = &in->base.conn;
    struct peer_greeting *greeting = &in->base.greeting;
    bool is_keyed = replica_key_is_set(&conn->key);
    uint32_t limit_bytes = is_keyed ? LINK_KEYED_HELLO_BYTES_MAX : LINK_HELLO_BYTES_MAX;
    int rc = peer_conn_read_frame(conn, limit_bytes, &in->base.frame, deadline_ns);
    if (conn->fault)
        link_tcp_refuse(conn, conn->fault);
    else if (rc == -SKEIN_ETIMEDOUT)
        link_tcp_refuse(conn, "the peer did not send its handshake in time");
    if (rc < 0)
        return rc;
    rc = peer_greeting_decode(in->base.frame, is_keyed, greeting);
    if (rc < 0) {
        link_tcp_refuse(conn, "the peer's first message is not a handshake");
        return rc;
    }
    if (greeting->channel >= LINK_MEMBER_END) {
        hand_over(in);
        return -SKEIN_ECLOSED;
    }
    rc = peer_inbound_accept(&in->base, NULL, judge, skein_deadline_in(PEER_HANDSHAKE_NS));
    return rc < 0 ? rc : attach(conn);
}

void
link_tcp_accept(struct peer_inbound *inbound)
{
    struct inbound *in = inbound_of(&inbound->conn);
    uint64_t deadline_ns = skein_deadline_in(PEER_HANDSHAKE_NS);
    if (authenticate(in, deadline_ns) == 0 && shake_hands(in, deadline_ns) == 0)
        peer_inbound_serve(inbound);
    if (in->is_socket)
        skein_acceptor_release(&link_tcp_of_conn(&inbound->conn)->acceptor);
}

/* Returns whether a connection from @host may be accepted, if need be in a stranger's place. */
static bool
make_room(struct link_tcp *tcp, uint64_t host)
{
    struct peer_conn_set *conns = &tcp->conns;
    uint32_t count_max = LINK_TCP_INBOUND_MAX + (tcp->secure ? LINK_TCP_INBOUND_KEYED : 0);
    while (!skein_cancelled() && conns->inbound_count >= count_max) {
        struct net_guard_entry *evicted = net_guard_evict(&conns->strangers, host);
        if (!evicted)
            return false;
        link_tcp_refuse(&BASE_CONTAINER_OF(evicted, struct peer_inbound, stranger)->conn,
                        "the peer has sent no handshake, and other connections are waiting");
        (void)!skein_wait(&conns->inbound_ended, SKEIN_NEVER);
    }
    return !skein_cancelled();
}

static void
begin_inbound(struct link_tcp *tcp, struct skein_stream *stream, bool is_socket, uint64_t host)
{
    struct inbound *in = mem_alloc(sizeof *in);
    *in = (struct inbound){.base.conn.stream = stream, .is_socket = is_socket, .innermost = stream};
    if (make_room(tcp, host) && peer_inbound_start(&tcp->conns, &in->base) == 0) {
        net_guard_enter(&tcp->conns.strangers, &in->base.stranger, host);
        net_guard_watch(&in->base.stranger, stream);
        return;
    }
    tcp->conns.stats.refused++;
    mem_free(in);
    skein_stream_close(stream);
    if (is_socket)
        skein_acceptor_release(&tcp->acceptor);
}

void
link_tcp_on_stream(void *owner, struct skein_stream *stream)
{
    begin_inbound(owner, stream, false, 0);
}

void
link_tcp_listen(void *arg)
{
    struct link_tcp *tcp = arg;
    struct skein_addr peer;
    int handle;
    while ((handle = skein_acceptor_accept(&tcp->acceptor, &peer, SKEIN_NEVER)) >= 0)
        begin_inbound(tcp, skein_stream_from_socket(handle), true, net_guard_host(&peer));
}
