/* SPDX-License-Identifier: Apache-2.0 */
/* Subscriptions as messages: an XPUB receives them, and an XSUB sends them on. */
#include <stdio.h>

#include "base/mem.h"
#include "msg/pattern.h"
#include "msg/stats.h"

/* Adds or removes one subscription in the count for @prefix. **Returns** whether the count has
 * risen from 0 or fallen to 0. */
static bool
count_prefix(struct skein_msg_socket *socket, bool add, struct skein_bytes prefix)
{
    struct msg_entry *entry = msg_store_find(&socket->prefixes, prefix);
    if (!entry) {
        skein_assert(add);
        if (!(entry = msg_entry_open(&(struct skein_msg){.topic = prefix})))
            mem_exhausted("a subscription cannot be recorded");
        msg_store_push(&socket->prefixes, entry);
    }
    if (add)
        return entry->id++ == 0;
    if (--entry->id > 0)
        return false;
    msg_store_delete(&socket->prefixes, entry);
    return true;
}

static bool
is_filter(const struct skein_msg *message)
{
    return message->body.count > 0 && message->body.data[0] <= 1;
}

/* Applies a subscription or cancellation message to @xsub. **Returns** whether it added a new
 * prefix, which was then sent to the publishers. */
static bool
apply(struct skein_msg_socket *xsub, struct skein_msg *message)
{
    const uint8_t *prefix = message->body.data + 1;
    size_t count = message->body.count - 1;
    message->flags |= MSG_APPLIED;
    if (message->body.data[0] == 0) {
        (void)skein_msg_unsubscribe(xsub, prefix, count);
        return false;
    }
    int rc = msg_filters_add(xsub, prefix, count);
    if (rc < 0)
        msg_stats_count_unsendable(xsub, -SKEIN_ETOOBIG);
    return rc == 1;
}

void
msg_xpub_on_filter(struct msg_peer *peer, bool add, enum topic_kind kind, const void *filter,
                   size_t count)
{
    struct skein_msg_socket *socket = peer->socket;
    if (!socket->is_xpub_or_xsub || socket->closing)
        return;
    if (kind == TOPIC_DOTTED)
        count = topic_pattern_prefix(filter, count);
    struct skein_bytes prefix = skein_bytes_static(filter, count);
    if (!count_prefix(socket, add, prefix) && !socket->options.verbose_subscriptions) {
        if (add)
            msg_xpub_ask_again(socket, TOPIC_PREFIX, prefix);
        return;
    }
    struct skein_bytes body = msg_buffer_alloc(socket->shared->buffers, 1 + count);
    if (!body.buf)
        mem_exhausted("a subscription cannot be reported");
    frame_copy(frame_store(msg_writable(body), add, 1), filter, count);
    body.count = 1 + count;
    /* Leave this message out of the received count, because no peer has counted it as sent. */
    struct skein_msg *message = msg_inbox_begin(peer->lane, body);
    message->peer = peer->id;
    message->identity = &peer->identity;
    peer->refs++;
    peer->traffic.recv_queue_bytes += message->internal.queued_bytes;
    msg_inbox_commit(socket, peer->lane, message);
    /* In a proxy the XSUB gets the change at once, so that both sockets see changes in the same
     * order. */
    if (socket->proxy_state.upstream && !apply(socket->proxy_state.upstream, message) && add)
        msg_xpub_ask_again(socket, TOPIC_PREFIX, prefix);
}

void
msg_xpub_ask_again(struct skein_msg_socket *socket, enum topic_kind kind, struct skein_bytes filter)
{
    if (socket->proxy_state.upstream)
        msg_filters_repeat(socket->proxy_state.upstream, filter.data,
                           kind == TOPIC_DOTTED ? topic_pattern_prefix(filter.data, filter.count)
                                                : filter.count);
}

/* Fetches the last values for the subscriptions that were made while no proxy was running. The
 * subscriptions themselves are already in effect. */
static void
ask_for_unasked(struct msg_peer *peer, uint64_t serial)
{
    const struct topic_list *list = &peer->subscriber.subscriptions;
    for (uint32_t i = 0; i < list->count; i++) {
        struct topic_subscription *item = list->items[i];
        if (item->renewed != MSG_SERIAL_UNASKED)
            continue;
        topic_renew(&peer->socket->topics, item, item->since, serial);
        msg_xpub_ask_again(peer->socket, item->kind,
                           skein_bytes_static(item->pattern, item->pattern_bytes));
    }
}

void
msg_xpub_link(struct skein_msg_socket *socket, struct skein_msg_socket *xsub)
{
    const struct msg_lane *lane = &socket->inbox.common;
    socket->proxy_state.upstream = xsub;
    for (size_t i = 0; i < lane->count; i++) {
        struct skein_msg *message = msg_lane_at(lane, i);
        if (is_filter(message) && !(message->flags & MSG_APPLIED))
            apply(xsub, message);
    }
    if (!socket->proxy_state.has_unasked)
        return;
    socket->proxy_state.has_unasked = false;
    uint64_t serial = ++socket->shared->serial;
    for (size_t i = 0; i < socket->peers.count; i++)
        ask_for_unasked(socket->peers.ready[i], serial);
}

void
msg_xpub_on_peer_end(struct msg_peer *peer)
{
    const struct topic_list *list = &peer->subscriber.subscriptions;
    for (uint32_t i = 0; i < list->count; i++)
        msg_xpub_on_filter(peer, false, list->items[i]->kind, list->items[i]->pattern,
                           list->items[i]->pattern_bytes);
}

struct upstream_refusal {
    enum msg_refusal reason;
    size_t prefix_bytes;
    char why[SKEIN_WHY_BYTES_MAX];
};

static void
pass_refusal_on(void *arg, const struct topic_subscription *item)
{
    const struct upstream_refusal *refusal = arg;
    struct msg_peer *peer = BASE_CONTAINER_OF(item->subscriber, struct msg_peer, subscriber);
    size_t prefix_bytes = item->pattern_bytes;
    if (item->kind == TOPIC_DOTTED)
        prefix_bytes = topic_pattern_prefix(item->pattern, item->pattern_bytes);
    /* The subscription stays, because other publishers may have accepted it. */
    if (prefix_bytes == refusal->prefix_bytes && peer->state == PEER_READY)
        msg_refuse_subscription(peer, refusal->reason,
                                skein_bytes_static(item->pattern, item->pattern_bytes),
                                refusal->why);
}

void
msg_xsub_on_refusal(struct skein_msg_socket *socket, enum msg_refusal reason,
                    struct skein_bytes prefix, const char *why)
{
    const struct skein_msg_socket *xpub = socket->proxy_state.downstream;
    if (!xpub || xpub->proxy_state.upstream != socket)
        return;
    struct upstream_refusal refusal = {.reason = reason, .prefix_bytes = prefix.count};
    snprintf(refusal.why, sizeof(refusal.why), "behind the proxy, %s", why);
    for (int kind = TOPIC_DOTTED; kind <= TOPIC_PREFIX; kind++)
        topic_visit_related(&xpub->topics, kind, prefix.data, prefix.count, pass_refusal_on,
                            &refusal);
}

/* Only ZMTP can carry a message from a subscriber to its publisher. */
static void
send_upstream(struct skein_msg_socket *socket, struct msg_outgoing *out)
{
    bool matched = false;
    for (size_t i = socket->peers.count; i-- > 0;) {
        struct msg_peer *peer = socket->peers.ready[i];
        if (peer->dialect != SKEIN_MSG_DIALECT_ZMTP)
            continue;
        matched = true;
        if (!msg_peer_has_room(peer, out->queued_bytes) || msg_peer_send(peer, out) < 0) {
            msg_peer_count_sent(peer);
            msg_peer_count_drop(peer, SKEIN_MSG_DROP_NEWEST, 1);
        }
    }
    socket->stats.unmatched_count += !matched;
}

int
msg_xsub_send(struct skein_msg_socket *socket, struct msg_outgoing *out)
{
    struct skein_bytes body = out->message->body;
    if (out->message->flags & MSG_APPLIED)
        return 0;
    if (!is_filter(out->message)) {
        send_upstream(socket, out);
        return 0;
    }
    if (body.count - 1 > SKEIN_MSG_TOPIC_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    if (body.data[0] == 1)
        return skein_msg_subscribe(socket, body.data + 1, body.count - 1);
    /* Like ZeroMQ, ignore the cancellation of an unknown filter. */
    (void)skein_msg_unsubscribe(socket, body.data + 1, body.count - 1);
    return 0;
}
