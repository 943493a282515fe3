/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A proxy's side of its connections to publishers: fetching last values (see fetch.c), and telling
 * subscribers about gaps and reconnects.
 *
 * The proxy's own cache keeps a value only while the next publication of its topic is sure to
 * arrive. So it deletes a publisher's values when the connection breaks or has a gap, and the
 * values of a prefix when that prefix loses its last subscriber.
 */
#include "base/sometimes.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

/* How long cached values wait for all publishers, which may have newer values of their topics. */
#define OVERDUE_NS (100 * MS_NS)

static bool
answers(const struct msg_peer *peer)
{
    return peer->source.is_announced && peer->control.takes_feeds;
}

bool
msg_sources_answer(const struct skein_msg_socket *socket)
{
    for (size_t i = 0; i < socket->peers.count; i++)
        if (answers(socket->peers.ready[i]))
            return true;
    return false;
}

/* ---- outdated values ---- */

/* Deletes the cached values of the publisher @key, or of all publishers if @key is 0. */
static void
forget_at(struct skein_msg_socket *pub, uint64_t key)
{
    for (size_t i = 0; i < pub->peers.count; i++)
        pub->peers.ready[i]->feed.is_stale = true;
    msg_last_values_forget_source(pub, key);
}

static void
forget(struct skein_msg_socket *socket, uint64_t key)
{
    if (socket->proxy_state.downstream)
        forget_at(socket->proxy_state.downstream, key);
    else
        socket->proxy_state.has_forgotten = true;
}

void
msg_source_forget(struct msg_peer *peer)
{
    forget(peer->socket, peer->source.key);
}

static void
note_interruption(const struct skein_msg_socket *socket, uint64_t age_ns)
{
    struct skein_msg_socket *pub = socket->proxy_state.downstream;
    uint64_t now_ns = skein_now_ns();
    if (pub && age_ns <= now_ns)
        pub->proxy_state.interrupted_ns = msg_max(pub->proxy_state.interrupted_ns, now_ns - age_ns);
}

/* Tells every subscriber of the gap or reconnect, because the topics of the missed publications are
 * unknown. */
static void
pass_on_missed(struct skein_msg_socket *pub, const struct skein_msg *message)
{
    const struct msg_peer *peer = msg_peer_of(message);
    sometimes_if(message->gap_count > 0, "msg.proxy_passes_gap_on");
    forget_at(pub, peer->source.key);
    /* Iterate backwards, because a peer that fails is replaced by the array's last peer. */
    for (size_t i = pub->peers.count; i-- > 0;) {
        struct msg_peer *subscriber = pub->peers.ready[i];
        bool was_there = subscriber->feed.first_serial <= peer->source.reconnected_serial &&
                         subscriber->ready_ns <= pub->proxy_state.interrupted_ns;
        struct msg_missed missed = {message->gap_count,
                                    (message->flags & SKEIN_MSG_RECONNECTED) && was_there};
        if (subscriber->subscriber.subscriptions.count > 0 &&
            (missed.count || missed.reconnected)) {
            msg_backlog_note_missed(subscriber, missed);
            msg_peer_wake_writer(subscriber);
        }
    }
}

void
msg_source_on_loss(struct skein_msg_socket *pub, const struct skein_msg *message)
{
    struct skein_msg lost = *message;
    lost.gap_count += lost.gap_count < UINT32_MAX;
    pass_on_missed(pub, &lost);
}

/* ---- fetching ---- */

static void
announce(struct msg_peer *peer)
{
    if (peer->source.is_announced || !(peer->control.offered || peer->extended))
        return;
    peer->source.is_announced = true;
    msg_native_put_proxy_notice(peer);
    peer->control.filter_count++;
    msg_peer_wake_writer(peer);
}

/* Sends a fetch if there are new subscriptions and no fetch is unanswered. This runs in the writer
 * fiber, so that all subscriptions made since its last run share one fetch. */
void
msg_source_before_write(struct msg_peer *peer)
{
    struct msg_source *source = &peer->source;
    uint64_t serial = peer->socket->proxy_state.serial;
    if (!answers(peer) || source->asked_serial != source->answered_serial ||
        source->asked_serial == serial)
        return;
    source->asked_serial = serial;
    msg_control_put(peer, CONTROL_FEED, FEED_FETCH, 0);
}

/* Records that the proxy has forwarded all that the publisher sent before it answered the fetch
 * @serial. **Returns** false if that was already recorded. */
static bool
advance(struct msg_peer *peer, uint64_t serial)
{
    struct msg_source *source = &peer->source;
    if (serial <= source->forwarded_serial)
        return false;
    if (source->stale_serial > source->forwarded_serial)
        msg_source_forget(peer);
    source->forwarded_serial = serial;
    return true;
}

static void
settle(struct skein_msg_socket *socket)
{
    struct skein_msg_socket *xpub = socket->proxy_state.downstream;
    uint64_t serial = socket->proxy_state.serial;
    if (!xpub || xpub->proxy_state.upstream != socket)
        return;
    /* The search stops at a publisher that allows no progress, and starts there the next time. So
     * all the answers to one fetch together cost about two passes over the publishers. */
    size_t first = socket->proxy_state.laggard_index;
    for (size_t i = 0; i < socket->peers.count && serial > xpub->proxy_state.settled_serial; i++) {
        const struct msg_peer *peer = socket->peers.ready[(first + i) % socket->peers.count];
        socket->proxy_state.laggard_index = peer->ready_index;
        if (answers(peer))
            serial = msg_min(serial, peer->source.forwarded_serial);
    }
    msg_publisher_settle(xpub, serial);
}

/* Has msg_sources_catch_up look at @peer, if its last answer has not taken effect yet. */
static void
note_news(struct msg_peer *peer)
{
    struct msg_source *source = &peer->source;
    if (source->forwarded_serial >= source->answered_serial || peer->state != PEER_READY ||
        list_is_linked(&source->news_link))
        return;
    list_push_back(&peer->socket->proxy_state.news, &source->news_link);
    peer->socket->proxy_state.has_news = true;
}

void
msg_sources_catch_up(struct skein_msg_socket *socket)
{
    struct msg_proxy_state *proxy_state = &socket->proxy_state;
    if (!proxy_state->has_news || proxy_state->is_forwarding || !proxy_state->downstream)
        return;
    proxy_state->has_news = false;
    /* A publisher that has messages in the inbox is noted again when those are forwarded. */
    for (struct skein_list *link; (link = list_pop_front(&proxy_state->news));) {
        struct msg_peer *peer = BASE_CONTAINER_OF(link, struct msg_peer, source.news_link);
        if (peer->traffic.recv_queue_bytes == 0)
            advance(peer, peer->source.answered_serial);
    }
    settle(socket);
}

void
msg_source_on_frame(struct msg_peer *peer, uint32_t flags, struct skein_bytes body)
{
    struct msg_source *source = &peer->source;
    if (flags & FEED_AUDIENCE)
        source->audience = flags & FEED_AUDIENCE_MASK;
    if (flags & FEED_RECONNECTED) {
        peer->next_flags |= SKEIN_MSG_RECONNECTED;
        source->reconnected_serial = peer->socket->shared->serial;
        note_interruption(peer->socket,
                          body.count >= FEED_AGE_BYTES ? frame_load(body.data, FEED_AGE_BYTES) : 0);
    }
    if (!(flags & FEED_DONE))
        return;
    source->answered_serial = source->asked_serial;
    if (flags & FEED_STALE)
        source->stale_serial = source->asked_serial;
    note_news(peer);
    msg_sources_catch_up(peer->socket);
    if (source->asked_serial < peer->socket->proxy_state.serial)
        msg_peer_wake_writer(peer);
}

/* Stores in the message which subscriptions it is for, as a range of serials (fetch.c). That must
 * happen on arrival, because the serials may advance while the message waits in the inbox. `tag`
 * gets the upper end of the range, and route_bytes_or_id its distance from answered_serial. */
void
msg_source_stamp(const struct msg_peer *peer, struct skein_msg *message)
{
    const struct msg_source *source = &peer->source;
    if (!answers(peer))
        return;
    message->flags |= MSG_STAMPED | (uint32_t)source->audience << MSG_AUDIENCE_SHIFT;
    message->tag = source->audience & FEED_FOR_NEW ? source->asked_serial : source->answered_serial;
    if (source->answered_serial > 0)
        message->internal.route_bytes_or_id =
            (uint32_t)msg_min(message->tag - source->answered_serial, UINT32_MAX);
}

/* ---- publishers that are slow to answer ---- */

uint64_t
msg_laggards_limit(const struct msg_laggards *laggards, const struct msg_entry *entry)
{
    uint64_t serial = UINT64_MAX;
    const struct hash_table *sources = &laggards->socket->proxy_state.sources;
    for (struct msg_peer *peer = NULL;
         (peer = hash_table_find(sources, entry->message.peer, peer));)
        if (answers(peer) && peer->source.forwarded_serial < laggards->serial)
            serial = msg_min(serial, peer->source.forwarded_serial);
    return serial;
}

static void
serve_overdue(struct skein_msg_socket *socket, uint64_t serial)
{
    struct skein_msg_socket *xpub = socket->proxy_state.downstream;
    if (xpub->proxy_state.settled_serial < serial)
        msg_publisher_serve_overdue(xpub, serial, &(struct msg_laggards){socket, serial});
}

uint64_t
msg_sources_watch(struct skein_msg_socket *socket)
{
    struct msg_proxy_state *state = &socket->proxy_state;
    const struct skein_msg_socket *xpub = state->downstream;
    if (!xpub || xpub->proxy_state.upstream != socket || xpub->options.last_value_bytes_max == 0 ||
        xpub->proxy_state.settled_serial >= state->serial) {
        state->overdue_ns = 0;
        return SKEIN_NEVER;
    }
    if (skein_now_ns() < state->overdue_ns)
        return state->overdue_ns;
    if (state->overdue_ns != 0)
        serve_overdue(socket, state->overdue_serial);
    state->overdue_serial = state->serial;
    state->overdue_ns = skein_deadline_in(OVERDUE_NS);
    return state->overdue_ns;
}

/* ---- connections ---- */

/* Whether @peer may be an earlier publisher that has restarted. A publisher that dials cannot be
 * recognized after a restart. So once such a publisher has left, any newcomer may be the same
 * publisher, and subscribers may have missed what it has published meanwhile. */
static bool
may_have_returned(const struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    if (!peer->endpoint->place.listens ||
        !(socket->proxy_state.downstream || socket->proxy_state.fetches))
        return false;
    if (peer->extended && hash_table_find(&socket->proxy_state.sources, peer->source.key, NULL)) {
        note_interruption(socket, 0);
        return true;
    }
    return socket->proxy_state.has_lost_dialer;
}

void
msg_source_on_ready(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    uint64_t origin = msg_peer_origin(peer);
    peer->source.key = origin != 0 ? origin : peer->id;
    peer->source.reconnected_serial = socket->shared->serial;
    if (may_have_returned(peer))
        peer->next_flags |= SKEIN_MSG_RECONNECTED;
    hash_table_add(&socket->proxy_state.sources, peer);
    if (peer->next_flags & SKEIN_MSG_RECONNECTED)
        msg_source_forget(peer);
    if (socket->proxy_state.fetches)
        announce(peer);
}

/* Deletes the cached values of a publisher whose connection has ended, because they may become
 * outdated. They are kept only if the publisher had dialed and has closed in good order, because it
 * then publishes nothing more. */
void
msg_source_on_stop(struct msg_peer *peer)
{
    bool has_dialed = peer->endpoint->place.listens;
    bool has_closed =
        peer->extended ? peer->control.answered_count > 0 : peer->error == -SKEIN_EEOF;
    note_interruption(peer->socket, 0);
    peer->socket->proxy_state.has_lost_dialer |= has_dialed;
    hash_table_remove(&peer->socket->proxy_state.sources, peer);
    list_remove(&peer->source.news_link);
    peer->source.is_lost = !has_dialed || !has_closed;
    if (peer->source.is_lost)
        msg_source_forget(peer);
    peer->socket->proxy_state.has_news = true;
}

/* ---- the proxy ---- */

static struct msg_audience
audience_of(struct msg_peer *peer, const struct skein_msg *message)
{
    struct msg_audience audience = {.until = UINT64_MAX, .source = peer->source.key};
    unsigned flags = message->flags >> MSG_AUDIENCE_SHIFT;
    if (!(message->flags & MSG_STAMPED))
        return audience;
    uint32_t span = message->internal.route_bytes_or_id;
    uint64_t answered_serial = message->tag;
    if (flags & FEED_FOR_NEW)
        answered_serial = span > 0 ? message->tag - span : 0;
    if (advance(peer, answered_serial))
        settle(peer->socket);
    audience.until = message->tag;
    audience.after = flags & FEED_NOT_FOR_OLD ? answered_serial : 0;
    audience.is_value = flags & FEED_VALUE;
    return audience;
}

int
msg_source_forward(struct skein_msg_socket *socket, struct skein_msg *message)
{
    struct skein_msg_socket *pub = socket->proxy_state.downstream;
    struct msg_peer *peer = msg_peer_of(message);
    if (MSG_UNLIKELY(message->gap_count > 0 || (message->flags & SKEIN_MSG_RECONNECTED))) {
        pass_on_missed(pub, message);
        /* A proxy that is stopped in the wait below tries this message again. */
        message->gap_count = 0;
        message->flags &= ~SKEIN_MSG_RECONNECTED;
    }
    struct msg_audience audience = audience_of(peer, message);
    note_news(peer);
    uint32_t flags = message->flags;
    message->flags &= ~MSG_PROXY_FLAGS;
    if (pub->options.last_value_bytes_max > 0)
        audience.is_unreliable = msg_match(&socket->topics, message, 0, audience.until) == 0;
    struct msg_outgoing out;
    int rc = pub->closing ? -SKEIN_ECLOSED : msg_outgoing_init(&out, pub, message);
    if (rc == 0) {
        rc = msg_publish_for(pub, &out, &audience, SKEIN_NEVER);
        /* The topic may have lost its last subscriber while the message waited for room. */
        if (rc == 0 && pub->cache.count > 0 && !audience.is_unreliable &&
            msg_match(&socket->topics, message, 0, audience.until) == 0)
            msg_last_values_forget_uncovered(pub, socket, message->topic);
        msg_outgoing_deinit(&out);
    }
    if (MSG_UNLIKELY(rc < 0)) {
        message->flags = flags;
        return rc;
    }
    if (MSG_UNLIKELY(peer->state != PEER_READY))
        note_interruption(socket, 0);
    /* While this message waited in the inbox, a later gap or disconnect became known. So the value
     * that was just cached may be outdated. */
    if (MSG_UNLIKELY(peer->source.is_lost || peer->gap_count > 0))
        msg_source_forget(peer);
    if (MSG_UNLIKELY(pub->yield_due))
        msg_socket_yield(pub, SKEIN_NEVER);
    return 0;
}

void
msg_sources_link(struct skein_msg_socket *socket, struct skein_msg_socket *pub)
{
    struct msg_proxy_state *proxy_state = &socket->proxy_state;
    proxy_state->downstream = pub;
    note_interruption(socket, 0); /* a publisher may have been lost while no proxy ran */
    if (proxy_state->has_forgotten)
        forget(socket, 0);
    proxy_state->has_forgotten = false;
    for (size_t i = 0; i < socket->peers.count; i++)
        note_news(socket->peers.ready[i]);
    if (!socket->is_xpub_or_xsub || !pub->is_xpub_or_xsub)
        return;
    /* A conflating socket uses no fetches, because a last value for one subscriber could replace a
     * publication for all subscribers. */
    if (!proxy_state->fetches && !socket->inbox.common.conflates) {
        proxy_state->fetches = true;
        proxy_state->serial = ++socket->shared->serial;
        for (size_t i = socket->peers.count; i-- > 0;)
            announce(socket->peers.ready[i]);
    }
    msg_xpub_link(pub, socket);
    proxy_state->has_news = true;
    msg_sources_catch_up(socket);
}

/* Flags a reconnect for the XPUB's subscribers, in case the XPUB is used again. The closing XSUB
 * has discarded its unforwarded publications, and receives no later publications. */
static void
flag_end_of_source(struct skein_msg_socket *socket)
{
    const struct skein_msg_socket *pub = socket->proxy_state.downstream;
    note_interruption(socket, 0);
    for (size_t i = pub->peers.count; !pub->closing && i-- > 0;) {
        struct msg_peer *subscriber = pub->peers.ready[i];
        if (subscriber->subscriber.subscriptions.count == 0)
            continue;
        msg_backlog_note_missed(subscriber, (struct msg_missed){.reconnected = true});
        msg_peer_wake_writer(subscriber);
    }
}

/* Detaches the socket from its proxy. Unless the socket is closing, its state is kept, so that a
 * later proxy continues where this one has stopped. */
void
msg_sources_unlink(struct skein_msg_socket *socket)
{
    struct skein_msg_socket *pub = socket->proxy_state.downstream;
    if (socket->closing) {
        forget(socket, 0);
        flag_end_of_source(socket);
    }
    socket->proxy_state.downstream = NULL;
    if (pub->proxy_state.upstream != socket)
        return;
    pub->proxy_state.upstream = NULL;
    if (socket->closing)
        msg_publisher_settle(pub, socket->shared->serial);
}
