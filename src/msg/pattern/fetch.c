/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a subscription takes effect at a publisher, also through a chain of proxies.
 *
 * A proxy gives each subscription a serial number, and passes its prefix on to the publisher. The
 * publisher holds these subscriptions back until the proxy sends a "fetch" frame. It then applies
 * them all at one point of its stream, sends their last values, and ends with FEED_DONE. Each
 * publication has an audience: the proxy's subscriptions from before the fetch, those of the fetch,
 * or both. This guarantees the following:
 *
 * - A subscriber gets a publisher's stream from the very point at which it got the last values.
 * - Last values reach only the subscriptions that asked for them, and a proxy need not store them.
 * - A subscription is acknowledged once every publisher has answered. It is then "settled".
 *
 * A connection has one fetch at a time, and the subscriptions that arrive meanwhile share the next.
 * A proxy in the middle of a chain gives one serial to all subscriptions of a fetch, and answers
 * the fetch once that serial is settled. This file is the publisher's side, and source.c is the
 * proxy's.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

/* ---- subscribing and cancelling ---- */

static void
refuse_filter(struct msg_peer *peer, int error, struct skein_bytes filter)
{
    const struct msg_settings *settings = &peer->socket->settings;
    char why[SKEIN_WHY_BYTES_MAX];
    if (error == -EACCES) {
        msg_refuse_subscription(peer, REFUSAL_DENIED, filter, "authorize denied it");
        return;
    }
    if (error == -SKEIN_EINVALID) {
        msg_refuse_subscription(
            peer, REFUSAL_MALFORMED, filter,
            "a filter is limited to 65,535 bytes and 32 wildcards, with > last");
        return;
    }
    if (msg_max(peer->subscriber.subscriptions.count, peer->feed.held.count) >=
        settings->subscription_count_max)
        snprintf(why, sizeof(why),
                 "too many subscriptions; the limit subscription_count_max is %" PRIu32,
                 settings->subscription_count_max);
    else
        snprintf(why, sizeof(why),
                 "the limit subscription_bytes_max is %zu, and half of that for one peer",
                 settings->subscription_bytes_max);
    msg_refuse_subscription(peer, REFUSAL_LIMIT, filter, why);
}

/* **Returns** the serial for new subscriptions; 0 if they take effect at once. */
static uint64_t
next_serial(struct skein_msg_socket *socket)
{
    const struct skein_msg_socket *xsub = socket->proxy_state.upstream;
    return xsub && msg_sources_answer(xsub) ? ++socket->shared->serial : 0;
}

static void
await_settling(struct msg_peer *peer, uint64_t serial)
{
    peer->feed.last_serial = serial;
    if (!list_is_linked(&peer->feed.link))
        list_push_back(&peer->socket->proxy_state.unsettled, &peer->feed.link);
}

/* **Returns** whether the peer should get the filter's last values. That is so for a new
 * subscription, and for one that a proxy repeats on behalf of a new subscriber. */
static bool
subscribe(struct msg_peer *peer, enum topic_kind kind, struct skein_bytes filter, uint64_t serial)
{
    struct skein_msg_socket *socket = peer->socket;
    int rc = -EACCES;
    if (msg_authorized(peer, SKEIN_MSG_ACCESS_SUBSCRIBE, filter))
        rc = topic_subscribe(&socket->topics, &peer->subscriber, kind, filter.data, filter.count);
    if (rc < 0) {
        refuse_filter(peer, rc, filter);
        return false;
    }
    struct topic_subscription *item =
        topic_find(&socket->topics, &peer->subscriber, kind, filter.data, filter.count);
    /* Do not count repeated subscriptions, because msg-rs and ZeroMQ cancel only once, however
     * often they have subscribed. */
    item->ref_count = 1;
    /* If the peer already has this subscription, still pass it upstream. The peer may be a proxy
     * from before 0.8.0, which repeats a filter in case a publisher further upstream has refused
     * it. */
    if (rc == 0 && !peer->feed.is_proxy) {
        msg_xpub_ask_again(socket, kind, filter);
        return false;
    }
    bool is_unasked = socket->is_xpub_or_xsub && !socket->proxy_state.upstream;
    socket->proxy_state.has_unasked |= is_unasked;
    topic_renew(&socket->topics, item, rc == 1 ? serial : item->since,
                is_unasked ? MSG_SERIAL_UNASKED : serial);
    if (peer->subscriber.subscriptions.count == 1 && rc == 1)
        peer->feed.first_serial = serial;
    if (rc == 0)
        peer->feed.settled_count = 0;
    if (serial != 0)
        await_settling(peer, serial);
    if (rc == 1)
        msg_xpub_on_filter(peer, true, kind, filter.data, filter.count);
    else
        msg_xpub_ask_again(socket, kind, filter);
    msg_wake_all(&socket->changed);
    return true;
}

static void
cancel(struct msg_peer *peer, enum topic_kind kind, struct skein_bytes filter)
{
    struct topic_index *topics = &peer->socket->topics;
    peer->feed.settled_count = 0; /* the list changes its order */
    if (topic_unsubscribe(topics, &peer->subscriber, kind, filter.data, filter.count) == 1)
        msg_xpub_on_filter(peer, false, kind, filter.data, filter.count);
}

static void
hold(struct msg_peer *peer, enum topic_kind kind, struct skein_bytes filter)
{
    struct msg_entry *entry = msg_entry_open(&(struct skein_msg){.topic = filter});
    if (!entry)
        mem_exhausted("a subscription cannot be recorded");
    entry->id = kind;
    entry->serial = peer->feed.last_serial;
    msg_store_push(&peer->feed.held, entry);
}

static void
on_proxy_filter(struct msg_peer *peer, bool add, enum topic_kind kind, struct skein_bytes filter)
{
    struct msg_store *held = &peer->feed.held;
    struct msg_entry *entry = msg_store_find(held, filter);
    if (!add) {
        if (entry)
            msg_store_delete(held, entry);
        cancel(peer, kind, filter);
    } else if (!entry && (held->count >= peer->subscriber.count_max ||
                          held->bytes >= peer->subscriber.bytes_max)) {
        refuse_filter(peer, -SKEIN_ETOOBIG, filter);
    } else if (!entry) {
        hold(peer, kind, filter);
    }
}

/* A subscriber that adds a filter and then cancels an overlapping one must miss nothing in between.
 * So a proxy postpones a cancellation until the peer's earlier subscriptions are settled. */
void
msg_publisher_on_filter(struct msg_peer *peer, bool add, enum topic_kind kind, const void *text,
                        size_t count)
{
    struct skein_msg_socket *socket = peer->socket;
    struct skein_bytes filter = skein_bytes_static(text, count);
    if (peer->feed.is_proxy) {
        on_proxy_filter(peer, add, kind, filter);
        return;
    }
    struct msg_entry *cancellation = msg_store_find(&peer->feed.held, filter);
    if (add) {
        if (cancellation) {
            msg_store_delete(&peer->feed.held, cancellation);
            cancel(peer, kind, filter);
        }
        uint64_t serial = next_serial(socket);
        struct msg_search search = {.socket = socket};
        if (subscribe(peer, kind, filter, serial) && serial == 0) {
            msg_last_values_find(&search, kind, filter, UINT64_MAX);
            msg_last_values_send(&search, peer);
        }
    } else if (!list_is_linked(&peer->feed.link)) {
        cancel(peer, kind, filter);
    } else if (!cancellation && topic_find(&socket->topics, &peer->subscriber, kind, text, count)) {
        sometimes("msg.cancellation_held");
        hold(peer, kind, filter);
    }
}

/* ---- fetches ---- */

static void
release_cancellations(struct msg_peer *peer, uint64_t serial)
{
    struct msg_store *held = &peer->feed.held;
    list_for_each_safe (link, &held->entries) {
        struct msg_entry *entry = LIST_ENTRY(link, struct msg_entry, link);
        if (entry->serial > serial)
            return;
        cancel(peer, entry->id, entry->message.topic);
        msg_store_delete(held, entry);
    }
    msg_store_clear(held);
}

void
msg_publisher_on_proxy(struct msg_peer *peer)
{
    if (peer->feed.is_proxy)
        return;
    release_cancellations(peer, UINT64_MAX);
    peer->feed.is_proxy = true;
}

void
msg_publisher_acknowledge(struct msg_peer *peer)
{
    if (peer->feed.held.count > 0 || list_is_linked(&peer->feed.link))
        return;
    peer->control.filter_ack_count = peer->control.filter_count;
    msg_control_send_status(peer);
}

void
msg_publisher_on_fetch(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_feed *feed = &peer->feed;
    if (!feed->is_proxy || feed->is_fetching) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer asked for last values out of turn");
        return;
    }
    struct msg_search search = {.socket = socket};
    uint64_t serial = next_serial(socket);
    feed->is_fetching = true;
    list_for_each (link, &feed->held.entries) {
        const struct msg_entry *entry = LIST_ENTRY(link, struct msg_entry, link);
        if (subscribe(peer, entry->id, entry->message.topic, serial) && serial == 0)
            msg_last_values_find(&search, entry->id, entry->message.topic, UINT64_MAX);
    }
    msg_store_clear(&feed->held);
    msg_last_values_send(&search, peer);
    if (serial != 0 && feed->last_serial == serial)
        feed->fetch_serial = serial;
    else if (peer->state == PEER_READY)
        msg_backlog_add_value(peer, NULL, FEED_DONE);
    msg_publisher_acknowledge(peer);
}

/* ---- settling ---- */

/* Sends values from the proxy's own cache, for the topics on which a newly settled subscription has
 * received nothing from the publishers. */
static void
send_own_values(struct msg_peer *peer, uint64_t after, uint64_t until,
                const struct msg_laggards *laggards)
{
    const struct topic_list *list = &peer->subscriber.subscriptions;
    struct msg_search search = {.socket = peer->socket, .laggards = laggards};
    for (uint32_t i = peer->feed.settled_count; i < list->count; i++) {
        const struct topic_subscription *item = list->items[i];
        if (i == peer->feed.settled_count &&
            item->renewed <= peer->socket->proxy_state.settled_serial)
            peer->feed.settled_count++;
        if (item->renewed <= after || item->renewed > until)
            continue;
        msg_last_values_find(&search, item->kind,
                             skein_bytes_static(item->pattern, item->pattern_bytes), item->renewed);
        sometimes_if(search.count > 0, "msg.proxy_serves_own_values");
        if (!peer->feed.is_proxy) { /* each subscription gets its own copy */
            msg_last_values_send(&search, peer);
            search = (struct msg_search){.socket = peer->socket, .laggards = laggards};
        }
    }
    msg_last_values_send(&search, peer);
}

void
msg_publisher_settle(struct skein_msg_socket *socket, uint64_t serial)
{
    uint64_t previous = socket->proxy_state.settled_serial;
    if (serial <= previous)
        return;
    socket->proxy_state.settled_serial = serial;
    list_for_each_safe (link, &socket->proxy_state.unsettled) {
        struct msg_peer *peer = BASE_CONTAINER_OF(link, struct msg_peer, feed.link);
        struct msg_feed *feed = &peer->feed;
        if (socket->cache.count > 0)
            send_own_values(peer, previous, serial, NULL);
        if (!feed->is_proxy)
            release_cancellations(peer, serial);
        if (feed->fetch_serial != 0 && feed->fetch_serial <= serial && peer->state == PEER_READY) {
            feed->fetch_serial = 0;
            msg_backlog_add_value(peer, NULL, FEED_DONE);
        }
        if (feed->last_serial <= serial) {
            list_remove(link);
            msg_publisher_acknowledge(peer);
        }
    }
    msg_wake_all(&socket->changed);
}

void
msg_publisher_serve_overdue(struct skein_msg_socket *socket, uint64_t serial,
                            const struct msg_laggards *laggards)
{
    /* This runs repeatedly while a publisher is frozen, so skip the subscriptions that already have
     * every value that they may get. */
    uint64_t after = serial;
    list_for_each (link, &socket->cache.entries) {
        const struct msg_entry *entry = LIST_ENTRY(link, struct msg_entry, link);
        uint64_t served = msg_max(entry->serial, socket->proxy_state.settled_serial);
        if (served < after && served < msg_laggards_limit(laggards, entry))
            after = served;
    }
    if (after == serial)
        return;
    list_for_each_safe (link, &socket->proxy_state.unsettled)
        send_own_values(BASE_CONTAINER_OF(link, struct msg_peer, feed.link), after, serial,
                        laggards);
    /* Record who has each value, so that settling does not send it again. */
    list_for_each (link, &socket->cache.entries) {
        struct msg_entry *entry = LIST_ENTRY(link, struct msg_entry, link);
        entry->serial =
            msg_max(entry->serial, msg_min(serial, msg_laggards_limit(laggards, entry)));
    }
}

void
msg_publisher_on_peer_end(struct msg_peer *peer)
{
    list_remove(&peer->feed.link);
    msg_store_clear(&peer->feed.held);
    msg_xpub_on_peer_end(peer);
    topic_remove_subscriber(&peer->socket->topics, &peer->subscriber);
}
