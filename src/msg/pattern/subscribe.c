/* SPDX-License-Identifier: Apache-2.0 */
/* A subscriber's filters: telling publishers about them, and applying them where those cannot. */
#include <errno.h>

#include "base/mem.h"
#include "base/usage.h"
#include "msg/pattern/pattern.h"

/* msg-rs never answers the offer of extensions. After this fraction of handshake_ns a silent
 * publisher is taken for it. */
#define OFFER_WAIT_DIVISOR 10

/* Each filter is in the socket's index under its literal prefix, so a match lists candidates. */
struct filter {
    struct topic_subscriber subscriber;
    struct skein_list link;
    size_t ref_count;
    size_t prefix_bytes, bytes; /* they differ if there is a wildcard */
    char text[];
};

static struct filter *
candidate(const struct skein_msg_socket *socket, size_t index)
{
    return BASE_CONTAINER_OF(socket->topics.matches[index], struct filter, subscriber);
}

static size_t
prefix_bytes_of(const struct skein_msg_socket *socket, const void *text, size_t count)
{
    return socket->options.prefix_topics || count == 0 ? count : topic_pattern_prefix(text, count);
}

static struct filter *
find(struct skein_msg_socket *socket, const void *text, size_t count)
{
    size_t match_count = topic_match(&socket->topics, text, count);
    for (size_t i = 0; i < match_count; i++) {
        struct filter *filter = candidate(socket, i);
        if (filter->bytes == count && (count == 0 || memcmp(filter->text, text, count) == 0))
            return filter;
    }
    return NULL;
}

static bool
shares_prefix(struct skein_msg_socket *socket, const struct filter *filter)
{
    size_t match_count = topic_match(&socket->topics, filter->text, filter->prefix_bytes);
    for (size_t i = 0; i < match_count; i++)
        if (candidate(socket, i) != filter &&
            candidate(socket, i)->prefix_bytes == filter->prefix_bytes)
            return true;
    return false;
}

static void
tell(struct msg_peer *peer, bool add, const struct filter *filter)
{
    if (peer->dialect == SKEIN_MSG_DIALECT_SP)
        return;
    if (peer->dialect == SKEIN_MSG_DIALECT_MSG) {
        msg_native_put_filter(peer, add, filter->text, filter->bytes);
        peer->control.filter_count++;
    } else if (add || !shares_prefix(peer->socket, filter)) {
        msg_zmtp_put_filter(peer, add, filter->text, filter->prefix_bytes);
    }
    msg_peer_wake_writer(peer);
}

static void
tell_all(struct skein_msg_socket *socket, bool add, const struct filter *filter)
{
    for (size_t i = socket->peers.count; i-- > 0;)
        tell(socket->peers.ready[i], add, filter);
}

void
msg_filters_send(struct msg_peer *peer)
{
    list_for_each (link, &peer->socket->filters)
        tell(peer, true, LIST_ENTRY(link, struct filter, link));
}

static void
close_filter(struct skein_msg_socket *socket, struct filter *filter)
{
    topic_remove_subscriber(&socket->topics, &filter->subscriber);
    list_remove(&filter->link);
    mem_free(filter);
}

void
msg_filters_deinit(struct skein_msg_socket *socket)
{
    list_for_each_safe (link, &socket->filters)
        close_filter(socket, LIST_ENTRY(link, struct filter, link));
}

int
skein_msg_subscribe(struct skein_msg_socket *socket, const void *filter, size_t filter_bytes)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (socket->pattern != SKEIN_MSG_SUB)
        return -EOPNOTSUPP;
    if (filter_bytes > SKEIN_MSG_TOPIC_BYTES_MAX ||
        (!socket->options.prefix_topics && filter_bytes > 0 &&
         !topic_pattern_valid(TOPIC_DOTTED, filter, filter_bytes)))
        return -SKEIN_EINVALID;
    struct filter *entry = find(socket, filter, filter_bytes);
    if (entry) {
        entry->ref_count++;
        return 0;
    }
    entry = mem_zalloc(sizeof(*entry) + filter_bytes);
    entry->ref_count = 1;
    entry->bytes = filter_bytes;
    entry->prefix_bytes = prefix_bytes_of(socket, filter, filter_bytes);
    frame_copy((uint8_t *)entry->text, filter, filter_bytes);
    int rc = topic_subscribe(&socket->topics, &entry->subscriber, TOPIC_PREFIX, entry->text,
                             entry->prefix_bytes);
    if (rc < 0) {
        close_filter(socket, entry);
        return rc;
    }
    list_push_back(&socket->filters, &entry->link);
    tell_all(socket, true, entry);
    return 0;
}

int
skein_msg_unsubscribe(struct skein_msg_socket *socket, const void *filter, size_t filter_bytes)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (socket->pattern != SKEIN_MSG_SUB)
        return -EOPNOTSUPP;
    struct filter *entry = find(socket, filter, filter_bytes);
    if (!entry)
        return -SKEIN_ENOTFOUND;
    if (--entry->ref_count == 0) {
        tell_all(socket, false, entry);
        close_filter(socket, entry);
    }
    return 0;
}

/* **Returns** 0 if the subscriptions are in effect at @peer, or else when to look again. */
static uint64_t
pending_until_ns(const struct msg_peer *peer, uint64_t now_ns)
{
    const struct msg_control *control = &peer->control;
    if (peer->extended)
        return control->filter_ack_count == control->filter_count ? 0 : SKEIN_NEVER;
    if (peer->traffic.send_queue_bytes > 0)
        return now_ns + MSG_MS;
    uint64_t until_ns =
        msg_after(peer->ready_ns, peer->socket->options.handshake_ns / OFFER_WAIT_DIVISOR);
    return control->offered && control->read_count == 0 && until_ns > now_ns ? until_ns : 0;
}

int
skein_msg_wait_subscribed(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (socket->pattern != SKEIN_MSG_SUB)
        return -EOPNOTSUPP;
    for (;;) {
        uint64_t now_ns = skein_now_ns(), until_ns = socket->peers.count > 0 ? 0 : SKEIN_NEVER;
        for (size_t i = 0; i < socket->peers.count && until_ns == 0; i++)
            until_ns = pending_until_ns(socket->peers.ready[i], now_ns);
        if (until_ns == 0)
            break;
        int rc = msg_socket_wait(socket, &socket->changed, msg_min(until_ns, deadline_ns));
        if (rc < 0 && (rc != -SKEIN_ETIMEDOUT || until_ns >= skein_deadline_nearest(deadline_ns)))
            return rc;
    }
    bool refused = socket->filter_refused;
    socket->filter_refused = false;
    return refused ? -EACCES : 0;
}

void
msg_subscriber_on_unfiltered(struct msg_peer *peer, struct skein_msg *message, bool has_topic)
{
    struct skein_msg_socket *socket = peer->socket;
    struct skein_bytes topic = has_topic ? message->topic : message->body;
    size_t match_count = topic_match(&socket->topics, topic.data, topic.count);
    const struct filter *best = NULL;
    for (size_t i = 0; i < match_count; i++) {
        const struct filter *filter = candidate(socket, i);
        /* Where the topic has no end, a wildcard cannot be checked. */
        if (has_topic && filter->prefix_bytes < filter->bytes &&
            !topic_pattern_matches(TOPIC_DOTTED, filter->text, filter->bytes, topic.data,
                                   topic.count))
            continue;
        if (!best || filter->prefix_bytes > best->prefix_bytes)
            best = filter;
    }
    if (!best) {
        msg_peer_refuse(peer, message, SKEIN_MSG_DROP_FILTERED);
        return;
    }
    if (!has_topic) {
        message->topic = msg_view(topic.buf, topic.data, best->prefix_bytes);
        message->flags = SKEIN_MSG_TOPIC_IN_BODY;
    }
    msg_subscriber_deliver(peer, message);
}

void
msg_subscriber_on_sequence(struct msg_peer *peer, uint32_t sequence)
{
    uint32_t count = sequence - peer->sequence;
    peer->sequence = sequence;
    peer->gap_count = (uint32_t)msg_min((uint64_t)peer->gap_count + count, UINT32_MAX);
    peer->traffic.gap_count += count;
    peer->socket->stats.traffic.gap_count += count;
}
