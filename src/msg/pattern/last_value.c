/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The last-value cache of a PUB: the latest message of each topic, for new subscriptions. An entry
 * that leaves the cache stays allocated while it is queued for a subscriber (backlog.c).
 *
 * The cache uses these fields of an entry:
 * - message.tag is a counter that grows with each cached publication.
 * - message.peer is the key of the publisher behind a proxy, or 0 for the socket's own message.
 * - serial is that of the latest subscription which has received the message.
 * - id is that of the last search that found the entry, so that a search lists it only once.
 */
#include <stdlib.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "msg/pattern.h"

/* ---- entries that are queued for subscribers ---- */

void
msg_last_values_unref(struct skein_msg_socket *socket, struct msg_entry *entry)
{
    skein_assert(entry->ref_count > 0);
    if (--entry->ref_count > 0 || list_is_linked(&entry->link))
        return;
    socket->last_values.waiting_bytes -= entry->bytes;
    msg_entry_close(entry);
}

void
msg_last_values_retire(struct skein_msg_socket *socket, struct msg_entry *entry)
{
    skein_assert(!list_is_linked(&entry->link));
    if (entry->ref_count > 0)
        socket->last_values.waiting_bytes += entry->bytes;
    else
        msg_entry_close(entry);
}

/* Limits the memory of last values that are queued for subscribers. While they exceed the budget,
 * it drops the queued values of the subscriber whose last write is the oldest. */
void
msg_last_values_enforce_budget(struct skein_msg_socket *socket)
{
    const struct skein_msg_options *options = &socket->options;
    uint64_t bytes_max = msg_after(options->send_bytes_max, options->last_value_bytes_max);
    while (MSG_UNLIKELY(socket->last_values.waiting_bytes > bytes_max)) {
        struct msg_peer *slowest = NULL;
        for (size_t i = 0; i < socket->peers.count; i++) {
            struct msg_peer *peer = socket->peers.ready[i];
            if (peer->feed.values.entry_count > 0 &&
                (!slowest || peer->wrote_ns < slowest->wrote_ns))
                slowest = peer;
        }
        if (!slowest)
            return;
        msg_backlog_drop_values(slowest);
        msg_refuse_own(socket, REFUSAL_FULL,
                       "last values were dropped: those that wait for slow subscribers exceed "
                       "send_bytes_max");
    }
}

/* ---- the cache ---- */

static void
take_out(struct skein_msg_socket *socket, struct msg_entry *entry)
{
    sometimes_if(entry->ref_count > 0, "msg.last_value_replaced_while_awaited");
    hash_table_remove(&socket->cache_by_peer, entry);
    msg_store_remove(&socket->cache, entry);
    msg_last_values_retire(socket, entry);
}

static void
forget(struct skein_msg_socket *socket, struct msg_entry *entry)
{
    struct msg_last_values *values = &socket->last_values;
    struct skein_bytes topic = entry->message.topic;
    topic_unsubscribe(&values->index, &values->topics, TOPIC_PREFIX, topic.data, topic.count);
    take_out(socket, entry);
}

void
msg_last_values_put(struct skein_msg_socket *socket, struct msg_entry *entry,
                    const struct msg_audience *audience)
{
    struct msg_last_values *values = &socket->last_values;
    struct skein_bytes topic = entry->message.topic;
    struct msg_entry *old = msg_store_find(&socket->cache, topic);
    bool too_big = entry->bytes > socket->options.last_value_bytes_max;
    if (too_big || audience->is_unreliable) {
        if (old)
            forget(socket, old);
        msg_last_values_retire(socket, entry);
        if (too_big)
            msg_refuse_own(socket, REFUSAL_LIMIT,
                           "a publication is not cached, because it exceeds last_value_bytes_max");
        return;
    }
    if (old) {
        take_out(socket, old);
    } else {
        int rc =
            topic_subscribe(&values->index, &values->topics, TOPIC_PREFIX, topic.data, topic.count);
        skein_assert(rc == 1);
    }
    entry->message.tag = ++values->serial;
    entry->message.peer = audience->source;
    entry->serial = msg_min(audience->until, socket->shared->serial);
    msg_store_push(&socket->cache, entry);
    if (audience->source != 0)
        hash_table_add(&socket->cache_by_peer, entry);
    while (socket->cache.bytes > socket->options.last_value_bytes_max)
        forget(socket, msg_store_oldest(&socket->cache));
}

void
msg_last_values_forget_source(struct skein_msg_socket *socket, uint64_t key)
{
    struct msg_entry *entry;
    if (key != 0) {
        while ((entry = hash_table_find(&socket->cache_by_peer, key, NULL)))
            forget(socket, entry);
        return;
    }
    list_for_each_safe (link, &socket->cache.entries) {
        entry = LIST_ENTRY(link, struct msg_entry, link);
        if (entry->message.peer != 0)
            forget(socket, entry);
    }
}

/* ---- searching ---- */

struct visit {
    struct msg_search *search;
    enum topic_kind kind;
    struct skein_bytes filter;
    uint64_t serial;
};

static void
consider(void *arg, const struct topic_subscription *item)
{
    const struct visit *visit = arg;
    struct msg_search *search = visit->search;
    struct msg_entry *entry = msg_store_find(
        &search->socket->cache, skein_bytes_static(item->pattern, item->pattern_bytes));
    skein_assert(entry);
    bool by_body = visit->kind == TOPIC_PREFIX && !msg_topic_is_separate(&entry->message);
    struct skein_bytes topic = by_body ? entry->message.body : entry->message.topic;
    if (entry->id == search->id || entry->serial >= visit->serial ||
        !topic_pattern_matches(visit->kind, visit->filter.data, visit->filter.count, topic.data,
                               topic.count))
        return;
    if (search->laggards && visit->serial > msg_laggards_limit(search->laggards, entry))
        return;
    entry->id = search->id;
    mem_grow(&search->found, &search->capacity, search->count, sizeof(struct msg_entry *));
    search->found[search->count++] = entry;
}

void
msg_last_values_find(struct msg_search *search, enum topic_kind kind, struct skein_bytes filter,
                     uint64_t serial)
{
    struct msg_last_values *values = &search->socket->last_values;
    struct visit visit = {search, kind, filter, serial};
    if (search->id == 0 && (search->id = ++values->search_id) == 0) {
        list_for_each (link, &search->socket->cache.entries)
            LIST_ENTRY(link, struct msg_entry, link)->id = 0;
        search->id = ++values->search_id;
    }
    size_t prefix_bytes =
        kind == TOPIC_DOTTED ? topic_pattern_prefix(filter.data, filter.count) : filter.count;
    /* Also visit the topics that are shorter than the prefix, because a prefix filter may continue
     * into the body. */
    topic_visit_related(&values->index, TOPIC_PREFIX, filter.data, prefix_bytes, consider, &visit);
}

static int
compare_age(const void *a, const void *b)
{
    uint64_t x = (*(const struct msg_entry *const *)a)->message.tag;
    uint64_t y = (*(const struct msg_entry *const *)b)->message.tag;
    return (x > y) - (x < y);
}

void
msg_last_values_send(struct msg_search *search, struct msg_peer *peer)
{
    unsigned flags = peer->feed.is_proxy ? FEED_VALUE | FEED_FOR_NEW | FEED_NOT_FOR_OLD : 0;
    if (search->count > 1)
        qsort((void *)search->found, search->count, sizeof(struct msg_entry *), compare_age);
    for (size_t i = 0; i < search->count && peer->state == PEER_READY && !peer->socket->closing;
         i++) {
        /* The publisher of a forwarded value may have left already, so record an interruption of
         * the feed. If a publisher reconnects later, this subscriber is then told of it too. */
        if (search->found[i]->message.peer != 0)
            peer->socket->proxy_state.interrupted_ns = skein_now_ns();
        if (msg_publisher_admits(peer, &search->found[i]->message))
            msg_backlog_add_value(peer, search->found[i], flags);
    }
    mem_free((void *)search->found);
    msg_last_values_enforce_budget(peer->socket);
}

void
msg_last_values_forget_uncovered(struct skein_msg_socket *socket, struct skein_msg_socket *sub,
                                 struct skein_bytes prefix)
{
    struct msg_search search = {.socket = socket};
    uint64_t serial = msg_sources_answer(sub) ? socket->proxy_state.settled_serial : UINT64_MAX;
    msg_last_values_find(&search, TOPIC_PREFIX, prefix, UINT64_MAX);
    for (size_t i = 0; i < search.count; i++) {
        struct msg_entry *entry = search.found[i];
        if (entry->message.peer != 0 && msg_match(&sub->topics, &entry->message, 0, serial) == 0)
            forget(socket, entry);
    }
    mem_free((void *)search.found);
}

void
msg_last_values_deinit(struct skein_msg_socket *socket)
{
    skein_assert(socket->last_values.waiting_bytes == 0);
    topic_remove_subscriber(&socket->last_values.index, &socket->last_values.topics);
    topic_index_deinit(&socket->last_values.index);
}
