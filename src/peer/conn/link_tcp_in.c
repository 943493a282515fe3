/* SPDX-License-Identifier: Apache-2.0 */
/* The receiving half: accepted connections, their hello, and the frames that follow. */
#include "peer/conn/link_tcp_internal.h"

#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "net/quic/relay.h"
#include "net/stream/socket.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/socket.h"
#include "obs/log.h"
#include "peer/table/entry.h"
#include "skein/error.h"

void
link_tcp_cancel_inbound(const struct link_tcp_outbound *out, const struct link_tcp_conn *except)
{
    list_for_each (link, &out->tcp->inbounds) {
        struct link_tcp_inbound *in = LIST_ENTRY(link, struct link_tcp_inbound, link);
        if (&in->conn != except && in->conn.node == out->node && in->conn.channel == out->channel)
            skein_scope_cancel(&in->scope);
    }
}

/* Whether the other end of @conn may speak as @node. */
static enum link_verdict
authorize(const struct link_tcp_conn *conn, uint32_t node, struct bytes credential)
{
    const struct replica_link_handler *handler = conn->tcp->handler;
    const struct link_tcp_outbound *out = link_tcp_find(conn->tcp, node, conn->channel);
    /* Answer "not yet" while the members are unknown, because a refusal would wrongly tell a member
     * that it was removed. */
    if (!handler)
        return LINK_NOT_YET;
    if (conn->channel == LINK_PLAIN && out)
        return LINK_WELCOME;
    if (conn->channel == LINK_PLAIN)
        return link_tcp_find(conn->tcp, node, LINK_CONTROL) ? LINK_NEEDS_KEY : LINK_WRONG_NODE;
    if (out && peer_table_admits(conn->tcp->peer_table, PEER_MEMBERS, node, &conn->key, credential))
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
judge(struct link_tcp_conn *conn, struct bytes payload, struct link_answer *out_answer,
      uint32_t *out_node, uint16_t *out_version)
{
    const struct link_tcp *tcp = conn->tcp;
    struct link_hello hello;
    struct bytes credential = {0};
    int rc = replica_key_is_set(&conn->key)
                 ? link_keyed_hello_decode(payload, &hello, &conn->channel, &credential)
                 : link_hello_decode(payload, &hello);
    *out_answer =
        (struct link_answer){rc == -SKEIN_EFORMAT ? LINK_WRONG_VERSION : LINK_VERDICT_END, {0, 0}};
    if (rc < 0)
        return;
    *out_node = hello.from;
    *out_version = link_versions_choose(tcp->versions, hello.versions);
    out_answer->versions = tcp->versions;
    if (*out_version == 0)
        out_answer->verdict = LINK_WRONG_VERSION;
    else if (strcmp(hello.name, tcp->cluster_name) != 0)
        out_answer->verdict = LINK_WRONG_CLUSTER;
    else if (hello.to != tcp->node)
        out_answer->verdict = LINK_WRONG_NODE;
    else
        out_answer->verdict = authorize(conn, hello.from, credential);
    out_answer->verdict = refine_refusal(tcp, out_answer->verdict, &hello, credential);
    if (out_answer->verdict == LINK_WELCOME)
        out_answer->versions = (struct link_versions){*out_version, *out_version};
}

static void
deny(struct link_tcp_conn *conn, uint32_t node, enum link_verdict verdict)
{
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES] = "none";
    if (verdict == LINK_NOT_YET)
        return;
    if (replica_key_is_set(&conn->key))
        skein_public_key_format(&conn->key, key);
    conn->tcp->stats.refused++;
    obs_log(OBS_WARN, "link", "connection refused", "node=%u from=%u key=%s why=\"%s\"",
            conn->tcp->node, node, key, link_verdict_text(verdict));
}

static bool
give_to_guest(struct link_tcp_conn *conn, struct bytes payload)
{
    struct link_tcp_inbound *in = BASE_CONTAINER_OF(conn, struct link_tcp_inbound, conn);
    struct link_guest *guest = conn->tcp->guest;
    bool may_be_guest =
        in->is_socket ? !replica_key_is_set(&conn->key) : link_relays(&conn->tcp->base) != NULL;
    if (!may_be_guest || payload.count < 8 || wire_load(payload.data, 8) != LINK_GUEST_MAGIC)
        return false;
    if (in->is_socket && payload.count > 8 &&
        (payload.data[8] == PING_PLAINTEXT || payload.data[8] == PING_KEYED)) {
        ping_accept(conn->tcp->peer_table, socket_stream_take(in->innermost), payload);
        return true;
    }
    /* Refuse without a warning, because the port opens before the guest starts and closes after it
     * stops. */
    if (!guest) {
        conn->tcp->stats.refused++;
    } else if (in->is_socket) {
        guest->on_connection(guest, socket_stream_take(in->innermost), payload);
    } else {
        guest->on_stream(guest, conn->stream, payload);
        conn->stream = NULL;
    }
    return true;
}

static size_t
put_loading(uint8_t *frame, const struct link_loading *loading)
{
    link_loading_encode(frame + LINK_FRAME_HEADER_BYTES, loading);
    link_frame_header(frame, frame + LINK_FRAME_HEADER_BYTES, LINK_LOADING_BYTES);
    return LINK_FRAME_HEADER_BYTES + LINK_LOADING_BYTES;
}

/* Writes the reason why @node must wait. The text is padded with zeros, so that the frame's length
 * distinguishes it from a struct link_loading. */
static size_t
put_reason(uint8_t *frame, const struct replica_link_handler *handler, uint32_t node)
{
    const char *reason = handler->explain_wait ? handler->explain_wait(handler->owner, node) : NULL;
    if (!reason)
        return 0;
    memset(frame + LINK_FRAME_HEADER_BYTES, 0, LINK_REASON_BYTES);
    memcpy(frame + LINK_FRAME_HEADER_BYTES, reason, strnlen(reason, LINK_REASON_BYTES - 1));
    link_frame_header(frame, frame + LINK_FRAME_HEADER_BYTES, LINK_REASON_BYTES);
    return LINK_FRAME_HEADER_BYTES + LINK_REASON_BYTES;
}
_Static_assert(LINK_REASON_BYTES > LINK_LOADING_BYTES, "a buffer for a reason holds the figures");

/* Returns the key that the table lists for @node, or without a listing the key of @conn. */
static struct skein_public_key
listed_key(const struct link_tcp_conn *conn, uint32_t node)
{
    struct replica_peer peer = {.key = conn->key};
    (void)peer_table_listing(conn->tcp->peer_table, PEER_MEMBERS, node, &peer);
    return peer.key;
}

/* Answers a hello with a verdict in one frame. A malformed hello gets no answer. */
static int
answer_hello(struct link_tcp_conn *conn, struct bytes payload)
{
    struct link_tcp *tcp = conn->tcp;
    uint32_t node = 0;
    uint16_t version = 0;
    struct link_answer answer;
    if (give_to_guest(conn, payload))
        return -SKEIN_ECLOSED;
    judge(conn, payload, &answer, &node, &version);
    if (answer.verdict == LINK_VERDICT_END) {
        link_tcp_refuse(conn, "the peer's first message is not a handshake");
        return -SKEIN_EPROTO;
    }
    tcp->stats.verdicts[answer.verdict]++;
    const struct skein_public_key listed = listed_key(conn, node);
    uint8_t frame[2 * LINK_FRAME_HEADER_BYTES + LINK_ANSWER_BYTES_MAX + LINK_REASON_BYTES];
    size_t count = link_answer_encode(frame + LINK_FRAME_HEADER_BYTES, &answer);
    link_frame_header(frame, frame + LINK_FRAME_HEADER_BYTES, count);
    if (!tcp->handler && answer.verdict == LINK_NOT_YET)
        count += put_loading(frame + LINK_FRAME_HEADER_BYTES + count, &tcp->loading);
    else if (answer.verdict == LINK_NOT_YET)
        count += put_reason(frame + LINK_FRAME_HEADER_BYTES + count, tcp->handler, node);
    int rc = skein_stream_write(conn->stream, frame, LINK_FRAME_HEADER_BYTES + count,
                                skein_deadline_in(LINK_TCP_HELLO_NS));
    if (rc < 0)
        return rc;
    if (answer.verdict != LINK_WELCOME) {
        deny(conn, node, answer.verdict);
        return -SKEIN_EPROTO;
    }
    /* Look the peer up again. It may have been dropped, or its key replaced, while the write was
     * suspended. */
    struct link_tcp_outbound *out = link_tcp_find(tcp, node, conn->channel);
    const struct skein_public_key listed_now = listed_key(conn, node);
    if (!out || (conn->channel != LINK_PLAIN && !skein_public_key_equal(&listed_now, &listed)))
        return -SKEIN_ECLOSED;
    /*
     * Report the old connection as lost, because a dialler that reconnects has abandoned it. The
     * dialler may also have restarted after a power loss, in which case no connection breaks until
     * something is sent.
     */
    if (out->accepted && link_tcp_carrier(out) == out->accepted)
        tcp->handler->on_lost(tcp->handler->owner, node);
    link_tcp_cancel_inbound(out, conn);
    net_guard_leave(&BASE_CONTAINER_OF(conn, struct link_tcp_inbound, conn)->stranger);
    conn->version = version;
    link_tcp_conn_up(conn, out, false);
    if (conn->channel > LINK_CONTROL)
        return 0;
    tcp->stats.welcomed_older += version < tcp->versions.max;
    obs_log(OBS_INFO, "link", "peer connected", "node=%u from=%u version=%u encrypted=%d",
            tcp->node, node, version, conn->channel != LINK_PLAIN);
    return 0;
}

/* On the TCP port of a node with a key, the first bytes distinguish TLS, plaintext and the clients
 * of its relay. */
static int
authenticate(struct link_tcp_inbound *in, uint64_t deadline_ns)
{
    struct link_tcp_conn *conn = &in->conn;
    struct skein_identity identity;
    if (!conn->tcp->secure)
        return 0;
    int rc = in->is_socket ? link_secure_accept(conn->tcp->secure, &conn->stream, deadline_ns) : 0;
    if (rc == LINK_SECURE_TUNNEL) {
        if (conn->tcp->relaying.server)
            quic_relay_take_tcp(conn->tcp->relaying.server, socket_stream_take(in->innermost));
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
    skein_stream_identity(conn->stream, &identity);
    if (identity.kind == SKEIN_IDENTITY_KEY) {
        memcpy(conn->key.bytes, identity.key, sizeof conn->key.bytes);
        conn->parser.limit_bytes = LINK_KEYED_HELLO_BYTES_MAX;
    }
    return 0;
}

static void
read_inbound(void *arg)
{
    struct link_tcp_inbound *in = arg;
    struct link_tcp_conn *conn = &in->conn;
    uint64_t hello_deadline_ns = skein_deadline_in(LINK_TCP_HELLO_NS);
    int rc = authenticate(in, hello_deadline_ns);
    while (rc == 0) {
        uint64_t deadline_ns = conn->node ? SKEIN_NEVER : hello_deadline_ns;
        uint8_t *data;
        ssize_t n = link_tcp_conn_read(conn, &data, deadline_ns);
        if (n == -SKEIN_ETIMEDOUT)
            link_tcp_refuse(conn, "the peer did not send its handshake in time");
        rc = n <= 0 ? -SKEIN_EEOF : link_tcp_conn_take(conn, data, (size_t)n, answer_hello);
    }
    link_tcp_conn_close(conn);
    if (in->is_socket)
        skein_acceptor_release(&conn->tcp->acceptor);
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
    link_tcp_conn_deinit(&in->conn);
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
    link_tcp_conn_init(&in->conn, tcp, &in->scope, stream);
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
                                                               .timeout_ns = LINK_TCP_HELLO_NS,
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
