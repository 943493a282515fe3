/* SPDX-License-Identifier: Apache-2.0 */
/* Sending one message to many peers: publications, surveys and the bus. */
#include <errno.h>

#include "base/callback.h"
#include "base/sometimes.h"
#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/pattern/gather.h"

/* A publisher without subscribers yields after this many messages, so that new connections can be
 * accepted. */
#define UNMATCHED_YIELD_COUNT 1024
/* A publisher pauses to gather messages (gather.h) only if it has this many subscribers. With
 * fewer, the pause saves too little CPU time. A publisher that feeds a proxy may pause anyway,
 * because a proxy can have any number of subscribers. */
#define GATHER_PEER_COUNT_MIN 4

static struct msg_peer *
peer_of(struct topic_subscriber *subscriber)
{
    return BASE_CONTAINER_OF(subscriber, struct msg_peer, subscriber);
}

static inline void
offer(struct msg_peer *peer, struct msg_outgoing *out)
{
    const struct skein_msg_socket *socket = peer->socket;
    msg_peer_count_sent(peer);
    if (MSG_UNLIKELY(msg_peer_has_backlog(peer) ||
                     peer->queue.bytes >= socket->committed_bytes_max ||
                     !msg_peer_has_room(peer, out->queued_bytes) || msg_peer_put(peer, out) < 0))
        msg_backlog_offer(peer, out);
    msg_peer_wake_writer(peer);
}

static inline bool
admits(struct msg_peer *peer, const struct skein_msg *message)
{
    if (MSG_UNLIKELY(peer->state != PEER_READY)) {
        /* Count the message as dropped. A failed peer still matches, because it keeps its
         * subscriptions until its fiber has ended. */
        msg_peer_count_sent(peer);
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_DISCONNECTED, 1);
        peer->socket->yield_due = true;
        return false;
    }
    if (MSG_UNLIKELY(peer->socket->options.authorize) &&
        !CALLBACK(msg_authorized(peer, SKEIN_MSG_ACCESS_RECEIVE, message->topic))) {
        msg_peer_count_sent(peer);
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_DENIED, 1);
        msg_peer_count_burst(peer, MSG_FRAMING_BYTES);
        return false;
    }
    return true;
}

bool
msg_publisher_admits(struct msg_peer *peer, const struct skein_msg *message)
{
    return admits(peer, message);
}

static void
count_unmatched(struct skein_msg_socket *socket)
{
    if (++socket->stats.unmatched_count % UNMATCHED_YIELD_COUNT == 0)
        socket->yield_due = true;
}

/* Copies a large borrowed body once, so that all queues can refer to it. If that fails, each queue
 * tries to make its own copy. */
static __attribute__((noinline)) void
share_body(struct skein_msg_socket *socket, struct msg_outgoing *out, struct skein_msg *shared)
{
    const struct skein_msg *message = out->message;
    struct skein_bytes body = msg_buffer_alloc(socket->shared->buffers, message->body.count);
    if (!body.buf)
        return;
    memcpy(msg_writable(body), message->body.data, message->body.count);
    body.count = message->body.count;
    *shared = (struct skein_msg){
        .body = body, .topic = message->topic, .parts = message->parts, .flags = message->flags};
    out->message = shared;
}

static inline bool
should_share(const struct skein_msg *message, size_t peer_count)
{
    return peer_count > 1 && message->body.count >= SKEIN_MSG_NO_COPY_BYTES && !message->body.buf &&
           message->part_count == 0;
}

static inline void
unshare_body(struct msg_outgoing *out, struct skein_msg *shared, const struct skein_msg *message)
{
    if (MSG_UNLIKELY(out->message == shared))
        msg_unref(&shared->body);
    out->message = message;
}

/* ---- BUS and SURVEYOR ---- */

int
msg_broadcast_wait(struct skein_msg_socket *socket, const struct msg_outgoing *out,
                   uint64_t deadline_ns)
{
    if (socket->options.overflow != SKEIN_MSG_OVERFLOW_BLOCK)
        return 0;
    /* After a wait every peer is checked again, beginning with the one that was full. */
    for (size_t i = 0, at = 0; i < socket->peers.count;) {
        if (msg_peer_has_room(socket->peers.ready[at % socket->peers.count], out->queued_bytes)) {
            i++;
            at++;
            continue;
        }
        int rc = msg_socket_wait(socket, &socket->room, deadline_ns);
        if (rc < 0)
            return rc;
        i = 0;
    }
    return 0;
}

void
msg_broadcast(struct skein_msg_socket *socket, struct msg_outgoing *out)
{
    const struct skein_msg *message = out->message;
    struct skein_msg shared;
    if (socket->peers.count == 0)
        count_unmatched(socket);
    if (should_share(message, socket->peers.count))
        share_body(socket, out, &shared);
    /* Iterate backwards, because a peer that is disconnected is replaced by the array's last
     * peer. */
    for (size_t i = socket->peers.count; i-- > 0;)
        offer(socket->peers.ready[i], out);
    unshare_body(out, &shared, message);
}

/* ---- PUB ---- */

static inline bool
all_have_room(const struct skein_msg_socket *socket, size_t match_count, size_t bytes)
{
    for (size_t i = 0; i < match_count; i++)
        if (!msg_peer_has_room(peer_of(socket->topics.matches[i]), bytes) &&
            peer_of(socket->topics.matches[i])->state == PEER_READY)
            return false;
    return true;
}

/* Whether @peer is a proxy that waits for the answer to a fetch (fetch.c), and the subscriptions
 * that it made with that fetch are in the publication's @audience. */
static inline bool
is_for_fetch(const struct msg_peer *peer, const struct msg_audience *audience)
{
    return peer->feed.fetch_serial > audience->after && peer->feed.fetch_serial <= audience->until;
}

static inline __attribute__((always_inline)) void
offer_to_matches(struct skein_msg_socket *socket, struct msg_outgoing *out,
                 const struct msg_audience *audience, size_t count)
{
    const struct skein_msg *message = out->message;
    struct skein_msg shared;
    if (MSG_UNLIKELY(should_share(message, count)))
        share_body(socket, out, &shared);
    for (size_t i = 0; i < count; i++) {
        struct msg_peer *peer = peer_of(socket->topics.matches[i]);
        out->id = is_for_fetch(peer, audience) ? FEED_FOR_NEW : 0;
        if (admits(peer, out->message))
            offer(peer, out);
    }
    unshare_body(out, &shared, message);
}

static void
add_value_to_matches(struct skein_msg_socket *socket, struct msg_entry *entry,
                     const struct msg_audience *audience, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct msg_peer *peer = peer_of(socket->topics.matches[i]);
        unsigned flags = FEED_VALUE | (is_for_fetch(peer, audience) ? FEED_FOR_NEW : 0) |
                         (audience->after != 0 ? FEED_NOT_FOR_OLD : 0);
        /* Each matching new subscription gets its own copy of the value, as it would from the
         * publisher. A downstream proxy gets at most one, and makes the copies itself. */
        uint32_t copy_count = peer->subscriber.hit_count;
        if (peer->feed.is_proxy)
            copy_count = flags != (FEED_VALUE | FEED_NOT_FOR_OLD);
        else
            flags = 0;
        for (; copy_count > 0 && admits(peer, &entry->message); copy_count--) {
            msg_peer_count_burst(peer, entry->bytes);
            msg_backlog_add_value(peer, entry, flags);
        }
    }
}

static __attribute__((noinline)) int
publish_and_keep(struct skein_msg_socket *socket, struct msg_outgoing *out,
                 const struct msg_audience *audience, size_t count)
{
    struct msg_entry *entry = msg_entry_open_cached(out->message);
    if (!entry)
        return -SKEIN_ENOMEM;
    entry->stamp_us = out->stamp_us;
    /* This reference keeps the entry alive if a peer fails just after the entry was queued for
     * it. */
    entry->ref_count = 1;
    if (audience->is_value)
        add_value_to_matches(socket, entry, audience, count);
    else
        offer_to_matches(socket, out, audience, count);
    entry->ref_count--;
    if (socket->options.last_value_bytes_max > 0)
        msg_last_values_put(socket, entry, audience);
    else
        msg_last_values_retire(socket, entry);
    msg_last_values_enforce_budget(socket);
    return 0;
}

static inline __attribute__((always_inline)) int
publish(struct skein_msg_socket *socket, struct msg_outgoing *out,
        const struct msg_audience *audience, uint64_t deadline_ns)
{
    size_t count;
    for (;;) {
        count = msg_match(&socket->topics, out->message, audience->after, audience->until);
        if (socket->options.overflow != SKEIN_MSG_OVERFLOW_BLOCK || audience->is_value ||
            all_have_room(socket, count, out->queued_bytes))
            break;
        int rc = msg_socket_wait(socket, &socket->room, deadline_ns);
        if (rc < 0)
            return rc;
    }
    out->stamp_us = msg_stamp_us(socket);
    if (MSG_UNLIKELY(count == 0))
        count_unmatched(socket);
    if (MSG_UNLIKELY(socket->options.last_value_bytes_max > 0 || audience->is_value))
        return publish_and_keep(socket, out, audience, count);
    offer_to_matches(socket, out, audience, count);
    return 0;
}

int
msg_publish(struct skein_msg_socket *socket, struct msg_outgoing *out, uint64_t deadline_ns)
{
    static const struct msg_audience everyone = {.until = UINT64_MAX};
    return publish(socket, out, &everyone, deadline_ns);
}

int
msg_publish_for(struct skein_msg_socket *socket, struct msg_outgoing *out,
                const struct msg_audience *audience, uint64_t deadline_ns)
{
    return publish(socket, out, audience, deadline_ns);
}

uint64_t
msg_publisher_end_turn(const struct skein_msg_socket *socket, struct msg_gather *gather)
{
    uint64_t window_ns = socket->settings.gather_ns, now_ns = skein_coarse_now_ns();
    bool fans_out = socket->peers.count >= GATHER_PEER_COUNT_MIN;
    for (size_t i = 0; !fans_out && i < socket->peers.count; i++)
        fans_out = socket->peers.ready[i]->feed.is_proxy;
    if (window_ns == SKEIN_NEVER || !fans_out) {
        *gather = (struct msg_gather){.period_ns = now_ns};
        return 0;
    }
    if (!msg_gather_end_turn(gather, window_ns, socket->batch_bytes, now_ns))
        return 0;
    sometimes("msg.feed_gathers");
    return now_ns + window_ns;
}

/* Counts only the subscribers that are still connected. A peer that has failed stays in the index
 * until its fiber has run. */
static size_t
count_subscribers(struct skein_msg_socket *socket, const void *topic, size_t topic_bytes)
{
    const struct msg_proxy_state *proxy_state = &socket->proxy_state;
    topic_restrict(&socket->topics, 0,
                   proxy_state->upstream ? proxy_state->settled_serial : UINT64_MAX);
    size_t match_count = topic_match(&socket->topics, topic, topic_bytes), count = 0;
    for (size_t i = 0; i < match_count; i++)
        count += peer_of(socket->topics.matches[i])->state == PEER_READY;
    return count;
}

int
skein_msg_wait_subscribers(struct skein_msg_socket *socket, const void *topic, size_t topic_bytes,
                           size_t count, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    int rc = socket->pattern == SKEIN_MSG_PUB ? 0 : -EOPNOTSUPP;
    while (rc == 0 &&
           (socket->peers.count < count || count_subscribers(socket, topic, topic_bytes) < count))
        rc = msg_socket_wait(socket, &socket->changed, deadline_ns);
    return rc;
}
