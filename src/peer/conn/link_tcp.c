/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/conn/link_tcp_internal.h"

#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "net/addr.h"
#include "net/listen.h"
#include "peer/conn/bulk.h"
#include "peer/durations.h"
#include "peer/table/entry.h"
#include "peer/node.h"
#include "peer/timeouts.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/error.h"
#include "skein/group.h"
#include "skein/quic.h"

static struct link_tcp *
of_link(struct replica_link *link)
{
    return BASE_CONTAINER_OF(link, struct link_tcp, base);
}

struct link_tcp_outbound *
link_tcp_find(struct link_tcp *tcp, uint32_t node, enum link_channel channel)
{
    skein_assert(channel < LINK_MEMBER_END);
    list_for_each (link, &tcp->outbounds) {
        struct link_tcp_outbound *out = LIST_ENTRY(link, struct link_tcp_outbound, link);
        if (out->dialler.node == node && out->channel == channel)
            return out;
    }
    return NULL;
}

/* ---- the two connections of a channel ---- */

/* Returns the connection that carries the messages of @out, or NULL. Both sides prefer the
 * connection that the lower-numbered node dialled, so that TCP's acknowledgements are piggybacked
 * on answers. */
static struct peer_conn *
carrier_of(const struct link_tcp_outbound *out)
{
    if (!out->dialled || !out->accepted)
        return out->dialled ? out->dialled : out->accepted;
    return link_tcp_of_conn(out->dialled)->node < out->dialler.node ? out->dialled : out->accepted;
}

/* Returns the other connection, or NULL. */
static struct peer_conn *
standby_of(const struct link_tcp_outbound *out)
{
    return carrier_of(out) == out->dialled ? out->accepted : out->dialled;
}

bool
link_tcp_is_in_use(const struct link_tcp_outbound *out, const struct peer_conn *conn)
{
    return conn == carrier_of(out) ||
           (conn == standby_of(out) && conn->queue.waiting.bytes + conn->queue.writing.bytes > 0);
}

void
link_tcp_on_hang_up(struct link_tcp *tcp, uint32_t node)
{
    for (enum link_channel channel = LINK_PLAIN; channel < LINK_MEMBER_END; channel++) {
        const struct link_tcp_outbound *out = link_tcp_find(tcp, node, channel);
        if (out && carrier_of(out))
            return;
    }
    if (!tcp->stopping && tcp->handler->on_down)
        tcp->handler->on_down(tcp->handler->owner, node);
}

static void
on_end(struct peer_conn *conn)
{
    struct link_tcp *tcp = link_tcp_of_conn(conn);
    const struct replica_link_handler *handler = tcp->handler;
    struct link_tcp_outbound *out = link_tcp_find(tcp, conn->node, conn->channel);
    if (conn->fault)
        link_tcp_refuse(conn, conn->fault);
    if (!out)
        return;
    bool was_in_use = link_tcp_is_in_use(out, conn);
    if (out->dialled == conn)
        out->dialled = NULL;
    if (out->accepted == conn)
        out->accepted = NULL;
    if (!was_in_use || tcp->stopping)
        return;
    bool is_in_doubt = conn->hung_up && conn->channel == LINK_PLAIN && out->dialled;
    if (conn->hung_up)
        link_tcp_on_hang_up(tcp, conn->node);
    if (is_in_doubt && handler->on_doubt)
        handler->on_doubt(handler->owner, conn->node);
    handler->on_lost(handler->owner, conn->node);
}

static int
deliver(struct peer_conn *conn, struct bytes message)
{
    struct link_tcp *tcp = link_tcp_of_conn(conn);
    /* Check for a revoked key here, because buffered data is read without suspending. */
    if (conn->channel != LINK_PLAIN && skein_cancelled())
        return -SKEIN_EEOF;
    tcp->conns.stats.received++;
    tcp->conns.stats.received_bytes += message.count + LINK_FRAME_HEADER_BYTES;
    tcp->handler->on_message(tcp->handler->owner, conn->node, message);
    return 0;
}

static uint64_t
write_timeout_ns(const struct peer_conn_set *set)
{
    return PEER_DEAD_NS;
}

static const struct peer_conn_ops conn_ops = {.log_name = "link",
                                              .scope = PEER_MEMBERS,
                                              .message_bytes_max = REPLICA_MESSAGE_BYTES_MAX,
                                              .connect = link_tcp_connect,
                                              .accept = link_tcp_accept,
                                              .deliver = deliver,
                                              .on_end = on_end,
                                              .logs_failures = link_tcp_logs_failures,
                                              .write_timeout_ns = write_timeout_ns};

/* ---- starting ---- */

static void
dial_main(void *arg)
{
    struct link_tcp_outbound *out = arg;
    peer_dialler_run(&out->dialler, net_redial_of(PEER_BACKOFF_NS_MIN, PEER_BACKOFF_NS_MAX));
    if (out->dialler.is_stopped)
        mem_free(out);
}

static bool
knows_key(void *owner, const struct skein_public_key *key)
{
    return peer_table_knows_key(((struct link_tcp *)owner)->conns.table, key);
}

static int
listen_once(struct link_tcp *tcp)
{
    struct skein_dns_addresses own;
    if (tcp->listens)
        return tcp->listen_failure;
    int rc = link_resolve(&tcp->conns.dns, &tcp->self, &own, skein_deadline_in(PEER_HANDSHAKE_NS));
    if (rc == 0 && !tcp->lacks_tcp_port)
        rc = net_listen(&own.list[0], 64);
    if (rc < 0)
        return rc;
    if (!tcp->lacks_tcp_port)
        skein_acceptor_init(&tcp->acceptor, rc, UINT32_MAX);
    const struct link_secure_handler secure = {tcp, link_tcp_on_stream, knows_key};
    uint16_t last_port = link_addresses_load(&tcp->relaying.addresses);
    rc = tcp->secure ? link_secure_start(tcp->secure, &own.list[0], last_port, &secure) : 0;
    tcp->listens = true;
    if (rc == 0)
        rc = link_relay_start(tcp, &own.list[0]);
    if (rc == 0 && !tcp->lacks_tcp_port)
        rc = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &tcp->conns.fibers, "link-accept",
                            link_tcp_listen, tcp, SKEIN_STACK_SMALL);
    tcp->listen_failure = rc;
    return rc;
}

static void
tcp_say_loading(struct replica_link *link, const struct link_loading *figures)
{
    struct link_tcp *tcp = of_link(link);
    skein_assert(!tcp->handler);
    tcp->loading = *figures;
    (void)listen_once(tcp);
}

static int
tcp_start(struct replica_link *link, const struct replica_link_handler *handler)
{
    struct link_tcp *tcp = of_link(link);
    skein_assert(!tcp->started);
    tcp->handler = handler;
    int rc = listen_once(tcp);
    tcp->started = rc == 0;
    list_for_each (at, &tcp->outbounds) {
        struct link_tcp_outbound *out = LIST_ENTRY(at, struct link_tcp_outbound, link);
        if (rc == 0)
            rc = peer_dialler_start(&out->dialler, dial_main, out);
    }
    return rc;
}

/* ---- sending ---- */

/* Queues @message for @conn, which is NULL if the peer is not connected. */
static int
put(struct link_tcp *tcp, struct peer_conn *conn, struct bytes message, bool is_bulk)
{
    skein_assert(message.count >= 1 && message.count <= REPLICA_MESSAGE_BYTES_MAX);
    if (!conn) {
        tcp->conns.stats.dropped_unconnected++;
        return -SKEIN_EAGAIN;
    }
    struct peer_queue *queue = &conn->queue;
    bool is_full =
        queue->waiting.bytes > 0 &&
        queue->waiting.bytes + queue->writing.bytes + message.count > tcp->queue_bytes_max;
    if (is_full || !peer_queue_put(queue, &(struct peer_parts){.rest = message}, is_bulk)) {
        tcp->conns.stats.dropped_queue_full++;
        return -SKEIN_EAGAIN;
    }
    return 0;
}

static enum link_channel
channel_of(struct bytes message)
{
    switch (message.data[0]) {
    case LINK_KIND_RAFT:
        return LINK_APPENDS; /* all other Raft messages use send_ahead */
    case LINK_KIND_SNAPSHOT:
        return LINK_SNAPSHOTS;
    case LINK_KIND_FORWARD:
    case LINK_KIND_FORWARD_REPLY:
    case LINK_KIND_PEER:
        return LINK_FORWARDS;
    default:
        return LINK_CONTROL;
    }
}

/* Returns the first outbound to @node that is connected, trying @channel, the control channel and
 * plaintext in that order. If none is connected, it returns any that exists. */
static struct link_tcp_outbound *
choose(struct link_tcp *tcp, uint32_t node, enum link_channel channel)
{
    const enum link_channel order[] = {channel, LINK_CONTROL, LINK_PLAIN};
    struct link_tcp_outbound *down = NULL;
    if (!tcp->secure)
        return link_tcp_find(tcp, node, LINK_PLAIN);
    for (size_t i = 0; i < BASE_COUNT_OF(order); i++) {
        struct link_tcp_outbound *out = link_tcp_find(tcp, node, order[i]);
        if (out && carrier_of(out))
            return out;
        down = out ? out : down;
    }
    return down;
}

static int
send_in_turn(struct link_tcp *tcp, uint32_t node, struct bytes message, bool is_bulk)
{
    const struct link_tcp_outbound *out = choose(tcp, node, channel_of(message));
    if (!out)
        return -SKEIN_ENOTFOUND;
    /* If the carrier has changed during a transfer, that goes on where it began. Otherwise both
     * connections would be busy, and a heartbeat could take neither. */
    struct peer_conn *standby = standby_of(out);
    bool stays = standby && peer_queue_is_busy(&standby->queue);
    return put(tcp, stays ? standby : carrier_of(out), message, is_bulk);
}

static int
tcp_send(struct replica_link *link, uint32_t node, struct bytes message)
{
    return send_in_turn(of_link(link), node, message, false);
}

int
link_send_bulk(struct replica_link *link, uint32_t node, struct bytes message)
{
    struct link_tcp *tcp = link_tcp_of(link);
    return tcp ? send_in_turn(tcp, node, message, true) : link->ops->send(link, node, message);
}

/*
 * Chooses the outbound for a short message. Over TLS each channel is a TCP connection, and a
 * connection that is used in only one direction costs a bare ACK for each message. Raft's short
 * messages therefore use the appends' connection while its queue is empty.
 */
static struct link_tcp_outbound *
choose_ahead(struct link_tcp *tcp, uint32_t node, struct bytes message)
{
    if (tcp->secure && message.data[0] == LINK_KIND_RAFT) {
        struct link_tcp_outbound *appends = link_tcp_find(tcp, node, LINK_APPENDS);
        const struct peer_conn *conn = appends ? carrier_of(appends) : NULL;
        if (conn && conn->queue.waiting.bytes + conn->queue.writing.bytes == 0 &&
            skein_stream_socket(conn->stream) >= 0)
            return appends;
    }
    return choose(tcp, node, LINK_CONTROL);
}

/* Sends a short message on the same connection as the other messages, so that TCP's acknowledgement
 * is piggybacked on the answer. If that connection is busy, it uses the standby connection. */
static int
tcp_send_ahead(struct replica_link *link, uint32_t node, struct bytes message)
{
    struct link_tcp_outbound *out = choose_ahead(of_link(link), node, message);
    if (!out)
        return -SKEIN_ENOTFOUND;
    struct peer_conn *conn = carrier_of(out);
    if (out->channel == LINK_PLAIN && standby_of(out) && peer_queue_is_busy(&conn->queue))
        conn = standby_of(out);
    return put(of_link(link), conn, message, false);
}

static int
tcp_send_aside(struct replica_link *link, uint32_t node, struct bytes message)
{
    struct link_tcp_outbound *out = choose(of_link(link), node, LINK_CONTROL);
    struct peer_conn *conn = out ? standby_of(out) : NULL;
    return conn ? put(of_link(link), conn, message, false) : -SKEIN_ENOTFOUND;
}

/* ---- questions ---- */

static bool
tcp_connected(struct replica_link *link, uint32_t node)
{
    struct link_tcp_outbound *out = choose(of_link(link), node, LINK_CONTROL);
    return out && carrier_of(out);
}

static bool
tcp_peer_key(struct replica_link *link, uint32_t node, struct skein_public_key *out_key)
{
    for (enum link_channel channel = LINK_CONTROL; channel < LINK_MEMBER_END; channel++) {
        const struct link_tcp_outbound *out = link_tcp_find(of_link(link), node, channel);
        const struct peer_conn *conn = out ? carrier_of(out) : NULL;
        if (!conn)
            return false;
        *out_key = conn->key;
    }
    return true;
}

static bool
tcp_is_dialled(struct replica_link *link, uint32_t node)
{
    struct link_tcp *tcp = of_link(link);
    list_for_each (at, &tcp->outbounds) {
        const struct link_tcp_outbound *out = LIST_ENTRY(at, struct link_tcp_outbound, link);
        if (node == tcp->node && out->accepted)
            return true;
        if (node == out->dialler.node && out->dialled && !out->dials_given)
            return true;
    }
    return false;
}

static bool
tcp_is_previous(struct replica_link *link, uint32_t node)
{
    const struct link_tcp_outbound *out = choose(of_link(link), node, LINK_CONTROL);
    const struct peer_conn *conn = out ? carrier_of(out) : NULL;
    return conn && conn->version < LINK_VERSION_MAX;
}

static void
tcp_stats(struct replica_link *link, struct replica_link_stats *out_stats)
{
    *out_stats = of_link(link)->conns.stats;
}

/* ---- peers ---- */

static void
drop_outbound(struct link_tcp_outbound *out)
{
    list_remove(&out->link);
    if (out->accepted)
        peer_conn_end(out->accepted);
    peer_dialler_stop(&out->dialler);
    if (!out->dialler.is_running)
        mem_free(out);
}

static int
add_outbound(struct link_tcp *tcp, uint32_t node, enum link_channel channel)
{
    struct link_tcp_outbound *out = mem_zalloc(sizeof *out);
    out->channel = channel;
    peer_dialler_init(&out->dialler, &tcp->conns, node);
    out->dialler.is_eager = tcp->base.founding_wait_ns == PEER_REDIAL_LOOPBACK_NS;
    skein_waitq_init(&out->control_up);
    list_push_back(&tcp->outbounds, &out->link);
    int rc = tcp->started ? peer_dialler_start(&out->dialler, dial_main, out) : 0;
    if (rc < 0)
        drop_outbound(out);
    return rc;
}

static void
tcp_drop_peer(struct replica_link *link, uint32_t node)
{
    for (enum link_channel channel = LINK_PLAIN; channel < LINK_MEMBER_END; channel++) {
        struct link_tcp_outbound *out = link_tcp_find(of_link(link), node, channel);
        if (out)
            drop_outbound(out);
    }
    peer_table_drop_member(of_link(link)->conns.table, node);
}

static bool
is_allowed(const struct link_tcp *tcp, const struct replica_peer *peer, enum link_channel channel)
{
    const struct replica_keys *keys = tcp->base.keys;
    bool has_key = replica_key_is_set(&peer->key);
    if (channel != LINK_PLAIN)
        return keys && has_key;
    if (!keys)
        return true;
    if (has_key)
        return keys->migrating && peer->key_unrecorded;
    return keys->migrating ||
           (net_addr_is_loopback(&peer->addr) && net_addr_is_loopback(&tcp->self.addr));
}

/* Closes the connections that did not prove the new @key. A connection that was admitted by an
 * endorsement of the new key stays open. */
static void
change_key(struct link_tcp_outbound *out, const struct skein_public_key *key)
{
    struct peer_conn *conns[] = {out->dialled, out->accepted};
    for (size_t i = 0; i < BASE_COUNT_OF(conns); i++)
        if (conns[i] && !skein_public_key_equal(&conns[i]->key, key))
            peer_conn_end(conns[i]);
}

/* Makes one channel follow a change of its peer, which was listed as @before. */
static int
set_channel(struct link_tcp *tcp, const struct replica_peer *before,
            const struct replica_peer *peer, enum link_channel channel)
{
    struct link_tcp_outbound *out = link_tcp_find(tcp, peer->node, channel);
    bool allowed = is_allowed(tcp, peer, channel);
    if (out && allowed && peer_same_place(before, peer)) {
        if (channel != LINK_PLAIN && !skein_public_key_equal(&before->key, &peer->key))
            change_key(out, &peer->key);
        return 0;
    }
    if (out)
        drop_outbound(out);
    return allowed ? add_outbound(tcp, peer->node, channel) : 0;
}

static int
tcp_set_peer(struct replica_link *link, const struct replica_peer *peer)
{
    struct link_tcp *tcp = of_link(link);
    struct replica_peer before = {0};
    int rc = 0;
    if (peer->node == tcp->node)
        return 0;
    (void)peer_table_listing(tcp->conns.table, PEER_MEMBERS, peer->node, &before);
    peer_table_set_member(tcp->conns.table, peer);
    for (enum link_channel channel = LINK_PLAIN; channel < LINK_MEMBER_END && rc == 0; channel++)
        rc = set_channel(tcp, &before, peer, channel);
    return rc == 0 && !choose(tcp, peer->node, LINK_CONTROL) ? -SKEIN_EIDENTITY : rc;
}

/* ---- opening and closing ---- */

static void
tcp_stop(struct replica_link *link)
{
    struct link_tcp *tcp = of_link(link);
    tcp->stopping = true;
    skein_shield(true);
    skein_scope_cancel(&tcp->conns.fibers);
    link_secure_stop_accepting(tcp->secure);
    skein_scope_join(&tcp->conns.fibers);
    skein_assert(tcp->acceptor.live_count == 0);
    while (!list_is_empty(&tcp->outbounds))
        drop_outbound(LIST_ENTRY(tcp->outbounds.next, struct link_tcp_outbound, link));
    if (tcp->listens && !tcp->lacks_tcp_port)
        skein_close(tcp->acceptor.listener);
    peer_node_close(link->node);
    skein_quic_relay_close(tcp->relaying.server);
    link_secure_close(tcp->secure);
    peer_table_unref(tcp->conns.table);
    link_addresses_deinit(&tcp->relaying.addresses);
    peer_conn_set_deinit(&tcp->conns);
    skein_shield(false);
    mem_free(tcp->cluster_name);
    mem_free(tcp);
}

static const struct replica_link_ops tcp_ops = {.name = "tcp",
                                                .start = tcp_start,
                                                .send = tcp_send,
                                                .send_ahead = tcp_send_ahead,
                                                .connected = tcp_connected,
                                                .set_peer = tcp_set_peer,
                                                .drop_peer = tcp_drop_peer,
                                                .stats = tcp_stats,
                                                .stop = tcp_stop,
                                                .peer_key = tcp_peer_key,
                                                .send_aside = tcp_send_aside,
                                                .is_dialled = tcp_is_dialled,
                                                .is_previous = tcp_is_previous,
                                                .say_loading = tcp_say_loading};

struct link_tcp *
link_tcp_of(const struct replica_link *link)
{
    return link && link->ops == &tcp_ops ? of_link((struct replica_link *)(uintptr_t)link) : NULL;
}

struct skein_addr
link_tcp_listen_addr(struct replica_link *link)
{
    return link->ops == &tcp_ops ? of_link(link)->self.addr : (struct skein_addr){0};
}

/* Sets up the relays. A node without an address listens on all interfaces, at a free port unless it
 * is itself a relay. */
static void
take_relays(struct link_tcp *tcp, const struct link_tcp_options *options)
{
    const struct replica_peer *own =
        replica_relays_find(options->relays, &options->key->public_key);
    tcp->relaying.relays = *options->relays;
    link_addresses_init(&tcp->relaying.addresses, options->data_dir);
    tcp->relaying.election_ns = options->election_ns;
    tcp->lacks_tcp_port = tcp->self.addr.port == 0;
    if (tcp->lacks_tcp_port)
        tcp->self = (struct replica_peer){.addr.port = own ? own->addr.port : 0};
}

static struct peer_table *
open_peer_table(struct link_tcp *tcp, const struct link_tcp_options *options)
{
    /* Disable pings with relays, because relayed traffic can take a different path than pings
     * would. */
    bool has_pings = tcp->relaying.relays.count == 0;
    struct peer_table *table =
        peer_table_open(tcp->node, tcp->cluster_name, options->election_ns, tcp->secure, has_pings);
    table->locate = options->locate;
    table->locate_arg = options->locate_arg;
    /* The QUIC endpoint and the relay look keys up until they are closed, after the node. */
    atomic_fetch_add(&table->reference_count, 1);
    return table;
}

/*
 * Returns how long a new node waits for existing members to dial it. A member may need its longest
 * redial pause plus a handshake. No round trip has been measured yet, so the election timeout
 * serves as the estimate of distance.
 */
static uint64_t
await_members_ns(const struct link_tcp_options *options)
{
    uint64_t near_ns = options->key ? PEER_REDIAL_KEYED_NS : PEER_REDIAL_NS;
    uint64_t far_ns = timeout_for(TIMEOUT_ANSWER, options->election_ns, 0);
    return amount_max(near_ns, amount_min(far_ns, PEER_HANDSHAKE_NS));
}

int
link_tcp_open(struct replica_link **out_link, const struct link_tcp_options *options)
{
    const struct replica_peer *self = NULL;
    for (uint32_t i = 0; i < options->peer_count; i++)
        if (options->peers[i].node == options->node)
            self = &options->peers[i];
    size_t name_bytes = strlen(options->cluster_name);
    if (!self || options->peer_count > REPLICA_NODES_MAX || name_bytes == 0 || name_bytes > 64)
        return -SKEIN_EINVALID;
    struct link_tcp *tcp = mem_zalloc(sizeof *tcp);
    tcp->base.ops = &tcp_ops;
    tcp->cluster_name = mem_strdup(options->cluster_name);
    tcp->node = options->node;
    tcp->queue_bytes_max = options->queue_bytes_max;
    tcp->self = options->listen ? (struct replica_peer){.addr = *options->listen} : *self;
    if (options->listen && options->listen_host)
        snprintf(tcp->self.host, sizeof tcp->self.host, "%s", options->listen_host);
    if (options->key && options->relays && options->relays->count > 0)
        take_relays(tcp, options);
    tcp->base.listen_port = tcp->self.addr.port;
    tcp->loopback_only = options->loopback_only;
    if (options->key) {
        tcp->secure = link_secure_open(options);
        tcp->base.keys = link_secure_keys(tcp->secure);
    }
    /* Make a new node wait for existing members to dial it, unless it uses plaintext on loopback.
     * That setup is for development, where a quick first start matters more. */
    if (options->awaits_members && (options->key || !net_addr_is_loopback(&tcp->self.addr)))
        tcp->base.await_members_ns = await_members_ns(options);
    if (options->awaits_members)
        tcp->base.founding_wait_ns =
            net_addr_is_loopback(&tcp->self.addr) ? PEER_REDIAL_LOOPBACK_NS : PEER_REDIAL_NS;
    list_init(&tcp->outbounds);
    peer_node_open(&tcp->base, open_peer_table(tcp, options));
    peer_conn_set_init(&tcp->conns, &conn_ops, tcp->base.node->table, LINK_TCP_INBOUND_MAX,
                       PEER_HANDSHAKE_NS);
    if (!tcp->secure)
        tcp->conns.stack = SKEIN_STACK_SMALL;
    for (uint32_t i = 0; i < options->peer_count; i++) {
        struct replica_peer peer = options->peers[i];
        if (peer.node != tcp->node)
            peer_table_give(tcp->conns.table, &peer);
        peer.key_unrecorded = true;
        /* An error is reported later, when the replica sets the peer again. */
        (void)tcp_set_peer(&tcp->base, &peer);
    }
    *out_link = &tcp->base;
    return 0;
}
