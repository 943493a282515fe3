/* SPDX-License-Identifier: Apache-2.0 */
/* A subscriber's filters. They are sent to the publishers, and are applied locally for publishers
 * that cannot apply them. */
#include <errno.h>

#include "base/usage.h"
#include "msg/pattern.h"

/* How often a subscriber looks whether a silent publisher has turned out to be msg-rs. */
#define LOOK_NS (20 * MS_NS)

struct filter {
    const void *text;
    size_t prefix_bytes, bytes; /* the two sizes differ if the filter has a wildcard */
    enum topic_kind kind;       /* how this socket applies the filter to messages of SP and ZMTP */
};

static struct filter
filter_of(const struct skein_msg_socket *socket, const void *text, size_t count)
{
    size_t prefix_bytes = socket->options.prefix_topics ? count : topic_pattern_prefix(text, count);
    return (struct filter){text, prefix_bytes, count,
                           prefix_bytes < count ? TOPIC_DOTTED : TOPIC_PREFIX};
}

static void
tell(struct msg_peer *peer, bool add, struct filter filter)
{
    if (peer->dialect == SKEIN_MSG_DIALECT_SP)
        return;
    if (peer->dialect == SKEIN_MSG_DIALECT_MSG) {
        msg_native_put_filter(peer, add, filter.text, filter.bytes);
        peer->control.filter_count++;
    } else {
        msg_zmtp_put_filter(peer, add, filter.text, filter.prefix_bytes);
    }
    msg_peer_wake_writer(peer);
}

static void
index_prefix(struct msg_filters *filters, struct filter filter)
{
    int rc = topic_subscribe(&filters->prefix_index, &filters->prefixes, TOPIC_PREFIX, filter.text,
                             filter.prefix_bytes);
    skein_assert(rc >= 0);
}

void
msg_filters_send(struct msg_peer *peer)
{
    struct msg_filters *filters = &peer->socket->filters;
    const struct topic_list *list = &filters->own.subscriptions;
    bool needs_prefixes = peer->dialect != SKEIN_MSG_DIALECT_MSG && !filters->has_prefixes;
    filters->has_prefixes |= needs_prefixes;
    for (uint32_t i = 0; i < list->count; i++) {
        struct filter filter =
            filter_of(peer->socket, list->items[i]->pattern, list->items[i]->pattern_bytes);
        if (needs_prefixes)
            index_prefix(filters, filter);
        tell(peer, true, filter);
    }
}

/* At a proxy, makes the next fetch of last values (fetch.c) include the latest subscription.
 * **Returns** the serial of that fetch. */
static uint64_t
note_serial(struct skein_msg_socket *socket)
{
    if (socket->proxy_state.fetches)
        socket->proxy_state.serial = socket->shared->serial;
    return socket->proxy_state.serial;
}

/* Sends an existing filter again, so that publishers resend its last values or their refusal. Only
 * Skein publishers can do either, so the others are skipped. */
void
msg_filters_repeat(struct skein_msg_socket *socket, const void *filter, size_t count)
{
    note_serial(socket);
    if (count > SKEIN_MSG_TOPIC_BYTES_MAX)
        return;
    for (size_t i = socket->peers.count; i-- > 0;)
        if (socket->peers.ready[i]->extended)
            tell(socket->peers.ready[i], true, filter_of(socket, filter, count));
}

void
msg_filters_deinit(struct skein_msg_socket *socket)
{
    struct msg_filters *filters = &socket->filters;
    topic_remove_subscriber(&socket->topics, &filters->own);
    topic_remove_subscriber(&filters->prefix_index, &filters->prefixes);
    topic_index_deinit(&filters->prefix_index);
}

bool
msg_filter_is_valid(bool has_prefix_topics, const void *filter, size_t filter_bytes)
{
    return filter_bytes <= SKEIN_MSG_TOPIC_BYTES_MAX &&
           (has_prefix_topics || topic_pattern_valid(TOPIC_DOTTED, filter, filter_bytes));
}

int
msg_filters_add(struct skein_msg_socket *socket, const void *filter, size_t filter_bytes)
{
    if (!msg_filter_is_valid(socket->options.prefix_topics, filter, filter_bytes))
        return -SKEIN_EINVALID;
    struct msg_filters *filters = &socket->filters;
    struct filter added = filter_of(socket, filter, filter_bytes);
    int rc = topic_subscribe(&socket->topics, &filters->own, added.kind, filter, filter_bytes);
    if (rc <= 0)
        return rc;
    if (filters->has_prefixes)
        index_prefix(filters, added);
    topic_renew(&socket->topics,
                topic_find(&socket->topics, &filters->own, added.kind, filter, filter_bytes),
                note_serial(socket), 0);
    for (size_t i = socket->peers.count; i-- > 0;)
        tell(socket->peers.ready[i], true, added);
    return 1;
}

int
skein_msg_subscribe(struct skein_msg_socket *socket, const void *filter, size_t filter_bytes)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (socket->pattern != SKEIN_MSG_SUB)
        return -EOPNOTSUPP;
    socket->shared->serial += socket->proxy_state.fetches;
    int rc = msg_filters_add(socket, filter, filter_bytes);
    return rc < 0 ? rc : 0;
}

int
skein_msg_unsubscribe(struct skein_msg_socket *socket, const void *filter, size_t filter_bytes)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (socket->pattern != SKEIN_MSG_SUB)
        return -EOPNOTSUPP;
    struct msg_filters *filters = &socket->filters;
    struct filter removed = filter_of(socket, filter, filter_bytes);
    int rc = topic_unsubscribe(&socket->topics, &filters->own, removed.kind, filter, filter_bytes);
    if (rc <= 0)
        return rc;
    bool prefix_is_unused = topic_unsubscribe(&filters->prefix_index, &filters->prefixes,
                                              TOPIC_PREFIX, filter, removed.prefix_bytes) == 1;
    for (size_t i = socket->peers.count; i-- > 0;)
        if (prefix_is_unused || socket->peers.ready[i]->dialect == SKEIN_MSG_DIALECT_MSG)
            tell(socket->peers.ready[i], false, removed);
    if (socket->proxy_state.downstream)
        msg_last_values_forget_uncovered(socket->proxy_state.downstream, socket,
                                         skein_bytes_static(filter, removed.prefix_bytes));
    else
        socket->proxy_state.has_forgotten = true;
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
        return now_ns + MS_NS;
    /* msg-rs never answers the offer of extensions, but a stalled Skein publisher is as silent. */
    return control->offered && control->read_count == 0 ? now_ns + LOOK_NS : 0;
}

int
skein_msg_wait_subscribed(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (socket->pattern != SKEIN_MSG_SUB)
        return -EOPNOTSUPP;
    /* Each search starts at the peer that was last awaited, and not at those that have answered. */
    for (size_t at = 0;;) {
        uint64_t now_ns = skein_now_ns(), until_ns = socket->peers.count > 0 ? 0 : SKEIN_NEVER;
        for (size_t i = 0; i < socket->peers.count && until_ns == 0; i++) {
            until_ns = pending_until_ns(socket->peers.ready[at % socket->peers.count], now_ns);
            at += until_ns == 0;
        }
        if (until_ns == 0)
            break;
        int rc = msg_socket_wait(socket, &socket->changed, msg_min(until_ns, deadline_ns));
        if (rc == 0 || (rc == -SKEIN_ETIMEDOUT && until_ns < skein_deadline_nearest(deadline_ns)))
            continue;
        struct msg_peers *peers = &socket->peers;
        if (rc == -SKEIN_ETIMEDOUT && peers->count > 0 &&
            !peers->ready[at % peers->count]->extended)
            msg_peer_note_error(peers->ready[at % peers->count],
                                "the publisher has not answered; if it is msg-rs, connect with "
                                "no_extensions");
        return rc;
    }
    int error = socket->filters.error;
    socket->filters.error = 0;
    return error;
}

void
msg_subscriber_on_unfiltered(struct msg_peer *peer, struct skein_msg *message, bool has_topic)
{
    struct skein_msg_socket *socket = peer->socket;
    struct skein_bytes topic = has_topic ? message->topic : message->body;
    if (socket->filters.catch_up)
        socket->filters.catch_up(socket->filters.catch_up_arg);
    topic_restrict(&socket->topics, 0, UINT64_MAX);
    /* If the topic is not delimited from the body, wildcards cannot be matched, and only the
     * filters' prefixes are compared. */
    ptrdiff_t prefix_bytes =
        has_topic ? 0
                  : topic_longest_prefix(&socket->filters.prefix_index, topic.data, topic.count);
    if (prefix_bytes < 0 ||
        (has_topic && topic_match(&socket->topics, topic.data, topic.count) == 0)) {
        msg_peer_refuse(peer, message, SKEIN_MSG_DROP_FILTERED);
        return;
    }
    if (!has_topic) {
        message->topic = msg_view(topic.buf, topic.data, (size_t)prefix_bytes);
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
