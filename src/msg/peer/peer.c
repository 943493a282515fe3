/* SPDX-License-Identifier: Apache-2.0 */
/* The life of a connection, and the socket's table of peers. */
#include "msg/peer.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/callback.h"
#include "base/mem.h"
#include "core/sched/internal.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"
#include "msg/stats.h"

/* A connection that lasted this long resets its dialer's backoff. */
#define USEFUL_NS SECOND_NS
/* How long a connection beyond peer_count_max may take to send its first frame. That frame shows
 * whether the peer understands a REFUSAL. */
#define SURPLUS_NS SECOND_NS
/* The memory that one unread subscription message uses in an XPUB's inbox, for a typical filter. */
#define UNREAD_SUBSCRIPTION_BYTES ((uint64_t)256)

/* ---- the table ---- */

static void
divide_budget(struct skein_msg_socket *socket)
{
    size_t count = socket->peers.count > 0 ? socket->peers.count : 1;
    size_t half_bytes = socket->options.send_bytes_max / 2;
    skein_assert(socket->peers.lent_bytes <= half_bytes);
    socket->peers.share_bytes = (half_bytes - socket->peers.lent_bytes) / count;
}

void
msg_peer_set_loan(struct msg_peer *peer, size_t bytes)
{
    struct msg_peers *peers = &peer->socket->peers;
    peers->lent_bytes = peers->lent_bytes - peer->throttle.lent_bytes + bytes;
    peer->throttle.lent_bytes = bytes;
    divide_budget(peer->socket);
}

static void
update_share(struct skein_msg_socket *socket)
{
    divide_budget(socket);
    socket->stats.peer_count = socket->peers.count;
    skein_wake_all(&socket->room);
    skein_wake_all(&socket->changed);
}

static void
table_add(struct msg_peer *peer)
{
    struct msg_peers *peers = &peer->socket->peers;
    if (2 * peers->count >= peers->slot_count) {
        size_t count = peers->slot_count ? 2 * peers->slot_count : 8;
        peers->slots = mem_realloc(peers->slots, count * sizeof(struct msg_peer *));
        while (peers->slot_count < count)
            peers->slots[peers->slot_count++] = NULL;
    }
    while (peers->slots[peers->slot_next])
        peers->slot_next = (peers->slot_next + 1) % peers->slot_count;
    peers->slots[peers->slot_next] = peer;
    peer->id = (uint64_t)++peers->serial << 32 | peers->slot_next;
    mem_grow(&peers->ready, &peers->capacity, peers->count, sizeof(struct msg_peer *));
    peer->ready_index = peers->count;
    peers->ready[peers->count++] = peer;
    msg_balance_add(peer);
    update_share(peer->socket);
}

static void
table_remove(struct msg_peer *peer)
{
    struct msg_peers *peers = &peer->socket->peers;
    struct msg_peer *last = peers->ready[--peers->count];
    peers->ready[peer->ready_index] = last;
    last->ready_index = peer->ready_index;
    peers->slots[(uint32_t)peer->id] = NULL;
    msg_router_remove(peer);
    msg_balance_remove(peer);
    msg_peer_set_loan(peer, 0);
    update_share(peer->socket);
}

struct msg_peer *
msg_peer_find(const struct skein_msg_socket *socket, uint64_t id)
{
    const struct msg_peers *peers = &socket->peers;
    struct msg_peer *peer = (uint32_t)id < peers->slot_count ? peers->slots[(uint32_t)id] : NULL;
    return peer && peer->id == id ? peer : NULL;
}

/* Only a SUB or a PULL waits for an earlier connection to end. With other patterns, the application
 * may need the new connection to make progress. */
bool
msg_peer_has_predecessor(const struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    if (!peer->extended || (socket->pattern != SKEIN_MSG_SUB && socket->pattern != SKEIN_MSG_PULL))
        return false;
    list_for_each (link, &socket->peers.draining) {
        const struct msg_peer *old = LIST_ENTRY(link, struct msg_peer, link);
        if (old->id < peer->id && old->control.remote_id == peer->control.remote_id)
            return true;
    }
    return false;
}

/* ---- events ---- */

static void
describe(const struct msg_peer *peer, const char *why, char out_text[MSG_ERROR_BYTES])
{
    bool from = peer->endpoint->place.listens && peer->address[0];
    snprintf(out_text, MSG_ERROR_BYTES, "%.200s%s%.64s: %.230s", peer->endpoint->url,
             from ? " from " : "", from ? peer->address : "", why);
}

void
msg_peer_note_error(const struct msg_peer *peer, const char *why)
{
    char text[MSG_ERROR_BYTES];
    describe(peer, why, text);
    msg_socket_note_error(peer->socket, text);
}

void
msg_peer_report(struct msg_peer *peer, enum skein_msg_event_kind kind, int error, const char *why)
{
    struct skein_msg_socket *socket = peer->socket;
    char text[MSG_ERROR_BYTES];
    describe(peer, why, text);
    if (error < 0 && error != -SKEIN_ECLOSED)
        msg_socket_note_error(socket, text);
    struct skein_msg_event event = {.kind = kind,
                                    .endpoint = peer->endpoint->number,
                                    .peer = peer->id,
                                    .identity = peer->id ? &peer->identity : NULL,
                                    .error = error,
                                    .text = text,
                                    .routing_id = peer->routing_id};
    if (socket->options.on_event)
        CALLBACK(socket->options.on_event(socket->options.arg, &event));
}

static void
count_failure(const struct msg_peer *peer)
{
    struct skein_msg_stats *stats = &peer->socket->stats;
    if (peer->error == -SKEIN_ECLOSED)
        return;
    if (peer->error == -SKEIN_EBUSY)
        stats->refused_count++;
    else if (peer->id == 0 && !peer->stream && !peer->endpoint->place.listens)
        stats->dial_failure_count++;
    else if (peer->id == 0)
        stats->handshake_failure_count++;
    if (peer->error == -SKEIN_EPROTO || peer->error == -SKEIN_ETOOBIG)
        stats->protocol_error_count++;
}

/* ---- states ---- */

int
msg_peer_meet(struct msg_peer *peer, enum skein_msg_pattern remote)
{
    enum skein_msg_pattern pattern = peer->socket->pattern;
    if (!msg_patterns_match(pattern, remote))
        return msg_peer_fail(peer, -EPROTOTYPE, "a %s socket cannot talk to the peer's %s socket",
                             skein_msg_pattern_name(pattern), skein_msg_pattern_name(remote));
    if (pattern == SKEIN_MSG_PUB)
        peer->role = ROLE_PUBLISH;
    else if (pattern == SKEIN_MSG_SUB)
        peer->role = ROLE_SUBSCRIBE;
    else if (pattern == SKEIN_MSG_REQ || pattern == SKEIN_MSG_SURVEYOR || remote == SKEIN_MSG_REP)
        peer->role = ROLE_ASK;
    else if (pattern == SKEIN_MSG_REP || pattern == SKEIN_MSG_RESPONDENT || remote == SKEIN_MSG_REQ)
        peer->role = ROLE_ANSWER;
    else
        peer->role = ROLE_PLAIN;
    /* Two routers that throttled each other would deadlock. */
    peer->throttled =
        peer->role == ROLE_ANSWER || (pattern == SKEIN_MSG_ROUTER && remote != SKEIN_MSG_ROUTER);
    return 0;
}

static void
leave_handshake(struct msg_peer *peer)
{
    net_guard_leave(&peer->handshake);
    peer->socket->stats.handshake_count--;
}

static int
refuse_surplus(struct msg_peer *peer)
{
    return msg_peer_fail(peer, -SKEIN_EBUSY, "too many connections; peer_count_max is %" PRIu32,
                         peer->socket->options.peer_count_max);
}

static void
evict(struct net_guard_entry *entry)
{
    struct msg_peer *peer = BASE_CONTAINER_OF(entry, struct msg_peer, handshake);
    const struct skein_msg_socket *socket = peer->socket;
    if (socket->peers.count + socket->stats.handshake_count > socket->options.peer_count_max)
        refuse_surplus(peer);
    else
        msg_peer_fail(peer, -SKEIN_EBUSY, "the handshake has stalled, and descriptors are short");
}

void
msg_peers_guard_init(struct skein_msg_socket *socket)
{
    net_guard_init(&socket->peers.handshaking,
                   (struct net_guard_options){.count_max = socket->options.peer_count_max,
                                              .timeout_ns = socket->options.handshake_ns,
                                              .evict = evict});
}

int
msg_peer_check_count(struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    return socket->peers.count < socket->options.peer_count_max ? 0 : refuse_surplus(peer);
}

/* The last error explains timeouts, so it must not suggest that @endpoint is still unreachable. */
static void
outdate_last_error(const struct msg_endpoint *endpoint)
{
    static const char remark[] = " (it has connected since)";
    const char *error = endpoint->socket->last_error;
    size_t url_bytes = strlen(endpoint->url);
    char text[MSG_ERROR_BYTES];
    if (endpoint->place.listens || strncmp(error, endpoint->url, url_bytes) != 0 ||
        strncmp(error + url_bytes, ": ", 2) != 0 || strstr(error, remark))
        return;
    snprintf(text, sizeof(text), "%.*s%s", (int)(sizeof(text) - sizeof(remark)), error, remark);
    msg_socket_note_error(endpoint->socket, text);
}

int
msg_peer_ready(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_endpoint *endpoint = peer->endpoint;
    if (peer->state != PEER_HANDSHAKE || msg_peer_check_count(peer) < 0)
        return peer->error;
    if (socket->pattern == SKEIN_MSG_PAIR && socket->peers.count > 0)
        return msg_peer_fail(peer, -SKEIN_EBUSY, "this pair socket has a peer already");
    leave_handshake(peer);
    peer->state = PEER_READY;
    peer->ready_ns = peer->wrote_ns = skein_coarse_now_ns();
    table_add(peer);
    bool has_own_name = msg_router_add(peer);
    msg_lane_join(peer);
    peer->is_held = msg_peer_has_predecessor(peer);
    socket->stats.connect_count++;
    if (endpoint->was_connected) {
        socket->stats.reconnect_count++;
        peer->next_flags = SKEIN_MSG_RECONNECTED;
    }
    endpoint->was_connected = !endpoint->place.listens;
    outdate_last_error(endpoint);
    msg_stats_add_peer(peer);
    msg_control_start_heartbeats(peer);
    msg_peer_report(peer, SKEIN_MSG_CONNECTED, 0, "connected");
    if (!has_own_name)
        msg_router_refuse_name(peer);
    if (peer->role == ROLE_SUBSCRIBE) {
        msg_source_on_ready(peer);
        msg_filters_send(peer);
    } else if (peer->role == ROLE_PUBLISH && peer->dialect == SKEIN_MSG_DIALECT_SP) {
        /* An SP subscriber filters by itself, so it gets everything. */
        msg_publisher_on_filter(peer, true, TOPIC_PREFIX, "", 0);
    } else if (!peer->extended) {
        msg_worker_dismiss(peer);
    }
    msg_requests_pump(socket);
    msg_leftovers_pump(socket);
    if (socket->closing)
        msg_peer_wake_writer(peer);
    return peer->error;
}

static void
drop_queues(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    msg_peer_count_dequeued(peer, peer->queue.bytes + peer->backlog.bytes);
    size_t count = peer->backlog.count + msg_send_queue_clear(&peer->queue);
    msg_store_clear(&peer->backlog);
    count += msg_backlog_clear_values(peer);
    bool closed = socket->closing && peer->error == -SKEIN_ECLOSED;
    msg_peer_count_drop(peer, closed ? SKEIN_MSG_DROP_CLOSED : SKEIN_MSG_DROP_DISCONNECTED, count);
    if (socket->closing)
        socket->report.unsent_count += count;
}

void
msg_peer_stop_sending(struct msg_peer *peer)
{
    skein_assert(peer->state == PEER_READY);
    peer->state = PEER_DRAINING;
    list_push_back(&peer->socket->peers.draining, &peer->link);
    peer->socket->peers.draining_count++;
    peer->lane->draining_count++;
    skein_timer_cancel(&peer->timer);
    if (!peer->dismissed)
        msg_leftovers_keep(peer);
    drop_queues(peer);
    table_remove(peer);
    if (peer->role == ROLE_SUBSCRIBE)
        msg_source_on_stop(peer);
    /* Lift the peer's receive budget to avoid a deadlock: a dialer reconnects only after it has
     * read this connection to its end, and an application that is blocked in a send receives
     * nothing until then. The remaining data is at most what the kernel has buffered. */
    if (!peer->endpoint->place.listens &&
        (peer->socket->pattern == SKEIN_MSG_DEALER || peer->socket->pattern == SKEIN_MSG_PAIR))
        peer->recv_bytes_max = peer->socket->options.recv_bytes_max;
    skein_wake_all(&peer->resumed);
}

int
msg_peer_fail(struct msg_peer *peer, int error, const char *format, ...)
{
    skein_assert(error < 0);
    if (peer->state == PEER_FAILED)
        return peer->error;
    /* A connection's fiber is cancelled from outside only when its endpoint closes. */
    peer->error = error == -SKEIN_ECANCELED ? -SKEIN_ECLOSED : error;
    if (format) {
        char why[SKEIN_WHY_BYTES_MAX];
        va_list arguments;
        va_start(arguments, format);
        vsnprintf(why, sizeof(why), format, arguments);
        va_end(arguments);
        peer->why = mem_strdup(why);
    }
    count_failure(peer);
    bool was_draining = peer->state == PEER_DRAINING;
    if (peer->state == PEER_HANDSHAKE) {
        leave_handshake(peer);
        drop_queues(peer);
    } else {
        if (peer->state == PEER_READY)
            msg_peer_stop_sending(peer);
        list_remove(&peer->link);
        peer->socket->peers.draining_count--;
        peer->lane->draining_count--;
        msg_wake_all(&peer->socket->changed);
    }
    skein_timer_cancel(&peer->timer);
    peer->state = PEER_FAILED;
    msg_control_on_end(peer);
    if (was_draining)
        msg_control_settle_late(peer);
    skein_scope_cancel(&peer->writer);
    if (peer->reader)
        fiber_cancel(peer->reader);
    return peer->error;
}

int
msg_peer_too_big(struct msg_peer *peer, uint64_t bytes)
{
    peer->control.read_count++; /* so that the sender does not count it as lost too */
    msg_peer_count_drop(peer, SKEIN_MSG_DROP_TOO_BIG, 1);
    return msg_peer_fail(peer, -SKEIN_ETOOBIG,
                         "the peer sent a message of %" PRIu64 " bytes; message_bytes_max is %zu",
                         bytes, peer->socket->options.message_bytes_max);
}

uint64_t
msg_peer_origin(const struct msg_peer *peer)
{
    if (!peer->endpoint->place.listens)
        return (uint64_t)peer->endpoint->number + 1;
    if (peer->routing_id.count > 0)
        return msg_store_hash(&peer->socket->cache, peer->routing_id);
    return peer->control.remote_id;
}

struct skein_bytes
msg_peer_own_routing_id(const struct msg_peer *peer)
{
    const struct skein_msg_options *options = &peer->socket->options;
    const char *text = peer->endpoint->options.zmtp.routing_id;
    return text ? skein_bytes_static(text, strlen(text))
                : skein_bytes_static(options->routing_id, options->routing_id_bytes);
}

void
msg_peer_free(struct msg_peer *peer)
{
    if (peer->credential)
        peer->credential->release(peer->credential);
    mem_free(msg_writable(peer->routing_id));
    /* Freed this late because the envelopes of unread messages are parsed with it. */
    mem_free(peer->zmtp);
    mem_free(peer);
}

/* ---- the fiber ---- */

static void
finish(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_endpoint *endpoint = peer->endpoint;
    skein_assert(peer->state == PEER_FAILED);
    peer->reader = NULL;
    list_remove(&peer->endpoint_link);
    msg_publisher_on_peer_end(peer);
    msg_sources_catch_up(socket);
    msg_worker_on_peer_end(peer);
    msg_raw_on_peer_end(peer);
    msg_lane_leave(peer);
    msg_leftovers_pump(socket);
    if (peer->id != 0)
        msg_requests_on_peer_end(peer);
    if (peer->id != 0 || peer->error != -SKEIN_ECLOSED)
        msg_peer_report(peer, peer->id != 0 ? SKEIN_MSG_DISCONNECTED : SKEIN_MSG_FAILED,
                        peer->error, peer->why ? peer->why : skein_error_text(peer->error));
    skein_timer_cancel(&peer->writer_retry);
    skein_scope_join(&peer->writer);
    skein_assert(peer->traffic.send_queue_bytes == 0);
    msg_refusal_write_last(peer);
    /* In these dialects the sender takes an orderly end as proof that its messages were read. */
    if (peer->id != 0 && peer->dialect != SKEIN_MSG_DIALECT_MSG)
        msg_control_reset_if_unread(peer);
    skein_stream_close(peer->stream);
    msg_stats_remove_peer(peer);
    msg_send_queue_deinit(&peer->queue);
    msg_unref(&peer->input.buffer);
    if (peer->zmtp)
        curve_session_deinit(&peer->zmtp->curve);
    mem_free(peer->why);
    endpoint->was_useful = peer->id != 0 && (peer->traffic.received_count > 0 ||
                                             skein_now_ns() - peer->ready_ns >= USEFUL_NS);
    if (!endpoint->place.listens && peer->id != 0 && peer->traffic.received_count == 0)
        endpoint->socket->mute_count++;
    skein_wake_all(&endpoint->ended);
    msg_peer_unref(peer);
}

static void
peer_main(void *arg)
{
    struct msg_peer *peer = arg;
    uint64_t deadline_ns = skein_deadline_in(peer->socket->options.handshake_ns);
    peer->reader = skein_fiber_self();
    if (peer->state == PEER_HANDSHAKE && msg_handshake(peer, deadline_ns) == 0)
        msg_reader_run(peer);
    finish(peer);
}

static size_t
recv_bytes_max_of(const struct skein_msg_socket *socket)
{
    const struct skein_msg_options *options = &socket->options;
    /* Two cases use the socket's whole budget. Pausing a REQ's replies early could deadlock a
     * caller that is still sending. Pausing a conflating socket would keep the latest values from
     * replacing the stale ones. */
    if (socket->pattern == SKEIN_MSG_REQ || socket->inbox.common.conflates)
        return options->recv_bytes_max;
    /* Allow enough space for all of a peer's subscriptions, because they must take effect even at
     * an XPUB whose application does not read them. */
    if (socket->pattern == SKEIN_MSG_PUB)
        return msg_min(options->recv_bytes_max, msg_max(options->peer_recv_bytes_max,
                                                        socket->settings.subscription_count_max *
                                                            UNREAD_SUBSCRIPTION_BYTES));
    return options->peer_recv_bytes_max;
}

/* At peer_count_max, closes an unfinished handshake. One accepted connection at a time may
 * exceed the limit, because only its first frame shows whether it can be sent the reason for its
 * refusal. */
static void
make_place_for(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    net_guard_evict(&socket->peers.handshaking, 0);
    if (socket->peers.count < socket->options.peer_count_max)
        return;
    if (peer->endpoint->place.listens)
        skein_timer_arm(&peer->timer, skein_deadline_in(SURPLUS_NS));
    else
        refuse_surplus(peer);
}

int
msg_peer_start(struct msg_endpoint *endpoint, struct skein_stream *stream)
{
    struct skein_msg_socket *socket = endpoint->socket;
    const struct skein_msg_options *options = &socket->options;
    struct msg_peer *peer = mem_zalloc(sizeof(*peer));
    /* The stack is large, because hooks, TLS and compression run foreign code on it. */
    int rc = skein_spawn(&endpoint->scope, "msg-peer", peer_main, peer, SKEIN_STACK_LARGE);
    if (rc < 0) {
        mem_free(peer);
        return rc;
    }
    peer->socket = socket;
    peer->socket_id = socket->id;
    peer->endpoint = endpoint;
    list_push_back(&endpoint->peers, &peer->endpoint_link);
    peer->stream = stream;
    peer->refs = 1;
    peer->recv_bytes_max = recv_bytes_max_of(socket);
    peer->lane = &socket->inbox.common;
    peer->subscriber.count_max = socket->settings.subscription_count_max;
    peer->subscriber.bytes_max = socket->settings.subscription_bytes_max / 2;
    peer->queue.buffers = socket->shared->buffers;
    peer->control.heartbeat_ns = options->heartbeat_ns;
    msg_store_init(&peer->backlog, options->overflow == SKEIN_MSG_OVERFLOW_CONFLATE, socket->seed);
    msg_store_init(&peer->feed.held, true, socket->seed);
    msg_held_init(peer);
    list_init(&peer->requests);
    skein_scope_init(&peer->writer);
    skein_waitq_init(&peer->resumed);
    skein_timer_init(&peer->timer, msg_control_on_timer, peer);
    skein_timer_init(&peer->writer_retry, msg_writer_on_retry, peer);
    socket->stats.handshake_count++;
    if (socket->peers.count + socket->stats.handshake_count > options->peer_count_max)
        make_place_for(peer);
    if (peer->state != PEER_HANDSHAKE)
        return 0;
    net_guard_enter(&socket->peers.handshaking, &peer->handshake, 0);
    if (stream)
        net_guard_watch(&peer->handshake, stream);
    else
        net_guard_hear(&peer->handshake); /* our own dial is no silent stranger */
    return 0;
}

int
skein_msg_disconnect(struct skein_msg_socket *socket, uint64_t peer_id)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    struct msg_peer *peer = msg_peer_find(socket, peer_id);
    if (!peer)
        return -SKEIN_ENOTFOUND;
    peer->dismissed = true;
    msg_peer_fail(peer, -ECONNABORTED, "the application disconnected the peer");
    return 0;
}
