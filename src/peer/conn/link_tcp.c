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
        if (out->node == node && out->channel == channel && !out->gone)
            return out;
    }
    return NULL;
}

enum skein_stack_class
link_tcp_stack(const struct link_tcp *tcp)
{
    return tcp->secure ? SKEIN_STACK_LARGE : SKEIN_STACK_SMALL;
}

static int
start_dialler(struct link_tcp_outbound *out)
{
    int rc = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &out->scope, "link-dial", link_tcp_dial, out,
                            link_tcp_stack(out->tcp));
    if (rc < 0)
        return rc;
    out->live_count++;
    struct link_tcp_lane *lanes[] = {&out->main, &out->ahead};
    size_t lane_count = out->channel <= LINK_CONTROL ? 2 : 1;
    for (size_t i = 0; i < lane_count && rc == 0; i++) {
        rc = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &out->scope, "link-write", link_tcp_write,
                            lanes[i], link_tcp_stack(out->tcp));
        out->live_count += rc == 0;
    }
    if (rc < 0)
        skein_scope_cancel(&out->scope);
    return rc;
}

static bool
knows_key(void *owner, const struct skein_public_key *key)
{
    return peer_table_knows_key(((struct link_tcp *)owner)->peer_table, key);
}

static int
listen_once(struct link_tcp *tcp)
{
    struct skein_dns_addresses own;
    if (tcp->listens)
        return tcp->listen_failure;
    int rc = link_resolve(&tcp->dns, &tcp->self, &own, skein_deadline_in(PEER_HANDSHAKE_NS));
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
        rc = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &tcp->scope, "link-accept", link_tcp_accept,
                            tcp, SKEIN_STACK_SMALL);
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
    list_for_each (at, &tcp->outbounds)
        if (rc == 0)
            rc = start_dialler(LIST_ENTRY(at, struct link_tcp_outbound, link));
    return rc;
}

static int
put(struct link_tcp_lane *lane, struct bytes message, bool is_bulk)
{
    struct link_tcp_outbound *out = lane->out;
    struct link_tcp *tcp = out->tcp;
    skein_assert(message.count >= 1 && message.count <= REPLICA_MESSAGE_BYTES_MAX);
    if (!link_tcp_carrier(out)) {
        tcp->stats.dropped_unconnected++;
        return -SKEIN_EAGAIN;
    }
    struct peer_queue *queue = &lane->messages;
    bool is_full =
        queue->waiting.bytes > 0 &&
        queue->waiting.bytes + queue->writing.bytes + message.count > tcp->queue_bytes_max;
    if (is_full || !peer_queue_put(queue, &(struct peer_parts){.rest = message}, is_bulk)) {
        tcp->stats.dropped_queue_full++;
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
        if (out && link_tcp_carrier(out))
            return out;
        down = out ? out : down;
    }
    return down;
}

static int
tcp_send(struct replica_link *link, uint32_t node, struct bytes message)
{
    struct link_tcp_outbound *out = choose(of_link(link), node, channel_of(message));
    return out ? put(&out->main, message, false) : -SKEIN_ENOTFOUND;
}

int
link_send_bulk(struct replica_link *link, uint32_t node, struct bytes message)
{
    struct link_tcp *tcp = link_tcp_of(link);
    struct link_tcp_outbound *out = tcp ? choose(tcp, node, channel_of(message)) : NULL;
    if (!out)
        return link->ops->send(link, node, message);
    return put(&out->main, message, true);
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
        const struct peer_conn *conn = appends ? link_tcp_carrier(appends) : NULL;
        if (conn &&
            appends->main.messages.waiting.bytes + appends->main.messages.writing.bytes == 0 &&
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
    bool busy = out->channel == LINK_PLAIN && peer_queue_is_busy(&out->main.messages) &&
                link_tcp_standby(out);
    return put(busy ? &out->ahead : &out->main, message, false);
}

static int
tcp_send_aside(struct replica_link *link, uint32_t node, struct bytes message)
{
    struct link_tcp_outbound *out = choose(of_link(link), node, LINK_CONTROL);
    return out && link_tcp_standby(out) ? put(&out->ahead, message, false) : -SKEIN_ENOTFOUND;
}

static bool
tcp_connected(struct replica_link *link, uint32_t node)
{
    struct link_tcp_outbound *out = choose(of_link(link), node, LINK_CONTROL);
    return out && link_tcp_carrier(out);
}

static bool
tcp_peer_key(struct replica_link *link, uint32_t node, struct skein_public_key *out_key)
{
    for (enum link_channel channel = LINK_CONTROL; channel < LINK_MEMBER_END; channel++) {
        const struct link_tcp_outbound *out = link_tcp_find(of_link(link), node, channel);
        const struct peer_conn *conn = out ? link_tcp_carrier(out) : NULL;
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
        if (out->gone)
            continue;
        if (node == tcp->node && out->accepted)
            return true;
        if (node == out->node && out->dialled && !out->dials_given)
            return true;
    }
    return false;
}

static bool
tcp_is_previous(struct replica_link *link, uint32_t node)
{
    const struct link_tcp_outbound *out = choose(of_link(link), node, LINK_CONTROL);
    const struct peer_conn *conn = out ? link_tcp_carrier(out) : NULL;
    return conn && conn->version < LINK_VERSION_MAX;
}

static void
tcp_stats(struct replica_link *link, struct replica_link_stats *out_stats)
{
    *out_stats = of_link(link)->stats;
}

static void
free_lane(struct link_tcp_lane *lane)
{
    skein_assert(!lane->writing);
    lane->out->tcp->stats.dropped_unconnected += lane->messages.waiting.message_count;
    peer_queue_clear(&lane->messages);
}

static void
free_outbound(struct link_tcp_outbound *out)
{
    skein_scope_join(&out->scope);
    skein_assert(out->live_count == 0);
    free_lane(&out->main);
    free_lane(&out->ahead);
    list_remove(&out->link);
    mem_free(out);
}

void
link_tcp_reap_outbounds(struct link_tcp *tcp)
{
    list_for_each_safe (link, &tcp->outbounds) {
        struct link_tcp_outbound *out = LIST_ENTRY(link, struct link_tcp_outbound, link);
        if (out->gone && out->live_count == 0)
            free_outbound(out);
    }
}

static struct link_tcp_outbound *
add_outbound(struct link_tcp *tcp, uint32_t node, enum link_channel channel)
{
    struct link_tcp_outbound *out = mem_zalloc(sizeof *out);
    out->tcp = tcp;
    out->node = node;
    out->channel = channel;
    skein_waitq_init(&out->control_up);
    skein_scope_init(&out->scope);
    out->main.out = out->ahead.out = out;
    peer_queue_init(&out->main.messages);
    peer_queue_init(&out->ahead.messages);
    skein_waitq_init(&out->idle);
    list_push_back(&tcp->outbounds, &out->link);
    return out;
}

static void
drop_outbound(struct link_tcp_outbound *out)
{
    out->gone = true;
    out->accepted = NULL;
    skein_scope_cancel(&out->scope);
    /* Cancel the reader directly. It could otherwise deliver more messages before the dialler
     * passes the cancellation on. */
    if (out->dialled)
        skein_scope_cancel(out->dialled->scope);
    link_tcp_cancel_inbound(out, NULL);
    link_tcp_reap_outbounds(out->tcp);
}

static void
tcp_drop_peer(struct replica_link *link, uint32_t node)
{
    for (enum link_channel channel = LINK_PLAIN; channel < LINK_MEMBER_END; channel++) {
        struct link_tcp_outbound *out = link_tcp_find(of_link(link), node, channel);
        if (out)
            drop_outbound(out);
    }
    peer_table_drop_member(of_link(link)->peer_table, node);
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
            skein_scope_cancel(conns[i]->scope);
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
    if (!allowed)
        return 0;
    out = add_outbound(tcp, peer->node, channel);
    int rc = tcp->started ? start_dialler(out) : 0;
    out->gone = rc < 0;
    return rc;
}

static int
tcp_set_peer(struct replica_link *link, const struct replica_peer *peer)
{
    struct link_tcp *tcp = of_link(link);
    struct replica_peer before = {0};
    int rc = 0;
    if (peer->node == tcp->node)
        return 0;
    (void)peer_table_listing(tcp->peer_table, PEER_MEMBERS, peer->node, &before);
    peer_table_set_member(tcp->peer_table, peer);
    for (enum link_channel channel = LINK_PLAIN; channel < LINK_MEMBER_END && rc == 0; channel++)
        rc = set_channel(tcp, &before, peer, channel);
    return rc == 0 && !choose(tcp, peer->node, LINK_CONTROL) ? -SKEIN_EIDENTITY : rc;
}

static void
tcp_stop(struct replica_link *link)
{
    struct link_tcp *tcp = of_link(link);
    tcp->stopping = true;
    skein_shield(true);
    peer_node_stop(link->node);
    skein_scope_cancel(&tcp->scope);
    link_secure_stop_accepting(tcp->secure);
    list_for_each (out, &tcp->outbounds)
        skein_scope_cancel(&LIST_ENTRY(out, struct link_tcp_outbound, link)->scope);
    skein_scope_join(&tcp->scope);
    link_tcp_end_inbounds(tcp);
    skein_assert(tcp->inbound_count == 0 && tcp->acceptor.live_count == 0);
    while (!list_is_empty(&tcp->outbounds))
        free_outbound(LIST_ENTRY(tcp->outbounds.next, struct link_tcp_outbound, link));
    if (tcp->listens && !tcp->lacks_tcp_port)
        skein_close(tcp->acceptor.listener);
    peer_node_close(link->node);
    skein_quic_relay_close(tcp->relaying.server);
    link_secure_close(tcp->secure);
    peer_table_unref(tcp->peer_table);
    link_addresses_deinit(&tcp->relaying.addresses);
    skein_dns_close(tcp->dns);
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

static void
open_peer_table(struct link_tcp *tcp, const struct link_tcp_options *options)
{
    /* Disable pings with relays, because relayed traffic can take a different path than pings
     * would. */
    bool has_pings = tcp->relaying.relays.count == 0;
    tcp->peer_table =
        peer_table_open(tcp->node, tcp->cluster_name, options->election_ns, tcp->secure, has_pings);
    tcp->peer_table->locate = options->locate;
    tcp->peer_table->locate_arg = options->locate_arg;
    tcp->base.node->table = tcp->peer_table;
    /* The QUIC endpoint and the relay look keys up until they are closed, after the node. */
    atomic_fetch_add(&tcp->peer_table->reference_count, 1);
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
    struct link_versions versions = options->versions;
    if (versions.max == 0)
        versions = (struct link_versions){LINK_VERSION_MIN, LINK_VERSION_MAX};
    if (versions.min < LINK_VERSION_MIN || versions.min > versions.max ||
        versions.max > LINK_VERSION_MAX)
        return -SKEIN_EINVALID;
    struct link_tcp *tcp = mem_zalloc(sizeof *tcp);
    tcp->versions = versions;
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
    skein_scope_init(&tcp->scope);
    link_tcp_init_inbounds(tcp);
    list_init(&tcp->outbounds);
    peer_node_open(&tcp->base, tcp->node);
    open_peer_table(tcp, options);
    for (uint32_t i = 0; i < options->peer_count; i++) {
        struct replica_peer peer = options->peers[i];
        if (peer.node != tcp->node)
            peer_table_give(tcp->peer_table, &peer);
        peer.key_unrecorded = true;
        /* An error is reported later, when the replica sets the peer again. */
        (void)tcp_set_peer(&tcp->base, &peer);
    }
    *out_link = &tcp->base;
    return 0;
}
