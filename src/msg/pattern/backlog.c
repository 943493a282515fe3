/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages that wait for a slow peer. Encoded frames cannot be removed from the send queue, so
 * the policies that drop older messages keep that queue short, and hold later messages unencoded in
 * a backlog.
 *
 * Last values wait in a second queue, as references to shared entries. They do not count against
 * the peer's budget, and are encoded only as fast as the peer reads. Each item has a position, by
 * which the two queues are merged into one order. A gap is recorded on the item that follows it.
 */
#include <errno.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

/* Queued last values count as this many bytes of the send queue, so that flushing and closing wait
 * for them. */
#define VALUES_QUEUED_BYTES 1
#define VALUE_CAPACITY_MIN 16

/* ---- gaps ---- */

static void
add_missed(uint32_t *count, bool *reconnected, struct msg_missed missed)
{
    *count = (uint32_t)msg_min((uint64_t)*count + missed.count, INT32_MAX);
    *reconnected |= missed.reconnected;
}

static struct msg_missed
missed_before(const struct msg_entry *entry)
{
    return (struct msg_missed){entry->message.gap_count,
                               (entry->message.flags & SKEIN_MSG_RECONNECTED) != 0};
}

static void
add_missed_before(struct msg_entry *entry, struct msg_missed missed)
{
    bool reconnected = false;
    add_missed(&entry->message.gap_count, &reconnected, missed);
    if (reconnected)
        entry->message.flags |= SKEIN_MSG_RECONNECTED;
}

static struct msg_missed
take_tail(struct msg_peer *peer)
{
    struct msg_missed tail = peer->feed.tail;
    peer->feed.tail = (struct msg_missed){0};
    return tail;
}

static void
put_reconnected(struct msg_peer *peer)
{
    uint8_t *body = msg_control_put(peer, CONTROL_FEED, FEED_RECONNECTED, FEED_AGE_BYTES);
    if (body)
        frame_store(body, skein_now_ns() - peer->socket->proxy_state.interrupted_ns,
                    FEED_AGE_BYTES);
}

/* Tells a Skein subscriber what it has missed. A gap is sent as skipped sequence numbers. */
static void
encode_missed(struct msg_peer *peer, struct msg_missed missed)
{
    if (peer->role != ROLE_PUBLISH || !peer->extended)
        return;
    /* A subscriber before 0.8.0 does not know the frame for a reconnect, and a stuck subscriber's
     * queue must not grow with such frames. Both get a gap instead. */
    if (missed.reconnected && peer->control.takes_feeds &&
        peer->queue.bytes < peer->socket->options.peer_send_bytes_max)
        put_reconnected(peer);
    else if (missed.reconnected && missed.count == 0)
        missed.count = 1;
    peer->sequence += missed.count;
    peer->feed.gap_unreported |= missed.count > 0;
}

void
msg_backlog_note_missed(struct msg_peer *peer, struct msg_missed missed)
{
    peer->feed.is_stale = true;
    if (msg_peer_has_backlog(peer))
        add_missed(&peer->feed.tail.count, &peer->feed.tail.reconnected, missed);
    else
        encode_missed(peer, missed);
}

static void
count_drop(struct msg_peer *peer, enum skein_msg_drop reason)
{
    msg_peer_count_drop(peer, reason, 1);
    msg_backlog_note_missed(peer, (struct msg_missed){.count = 1});
}

/* ---- last values ---- */

static struct msg_value *
value_at(const struct msg_values *values, size_t index)
{
    return &values->items[values->first + index];
}

/* **Returns** the first value that follows the backlog's entry at @position, or NULL. */
static struct msg_value *
value_after(const struct msg_values *values, uint64_t position)
{
    size_t low = 0, high = values->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (value_at(values, middle)->position > position)
            high = middle;
        else
            low = middle + 1;
    }
    return low < values->count ? value_at(values, low) : NULL;
}

static void
set_value_count(struct msg_peer *peer, size_t count)
{
    struct msg_values *values = &peer->feed.values;
    struct msg_last_values *shared = &peer->socket->last_values;
    shared->waiting_bytes -= values->count * sizeof(values->items[0]);
    shared->waiting_bytes += count * sizeof(values->items[0]);
    if (values->count == 0 && count > 0)
        msg_peer_count_queued(peer, VALUES_QUEUED_BYTES);
    if (values->count > 0 && count == 0)
        msg_peer_count_dequeued(peer, VALUES_QUEUED_BYTES);
    values->count = count;
    if (count > 0)
        return;
    skein_assert(values->entry_count == 0);
    mem_free(values->items);
    *values = (struct msg_values){0};
}

void
msg_backlog_add_value(struct msg_peer *peer, struct msg_entry *entry, unsigned flags)
{
    struct msg_values *values = &peer->feed.values;
    skein_assert(peer->state == PEER_READY);
    if (values->first + values->count == values->capacity) {
        if (values->count > 0)
            memmove(values->items, value_at(values, 0), values->count * sizeof(values->items[0]));
        values->first = 0;
        values->capacity = msg_max(2 * values->count, VALUE_CAPACITY_MIN);
        values->items = mem_realloc(values->items, values->capacity * sizeof(values->items[0]));
    }
    struct msg_missed tail = take_tail(peer);
    *value_at(values, values->count) = (struct msg_value){entry, peer->feed.position, tail.count,
                                                          tail.reconnected, (uint8_t)flags};
    set_value_count(peer, values->count + 1);
    if (entry) {
        entry->ref_count++;
        values->entry_count++;
        msg_peer_count_sent(peer);
    }
    msg_peer_wake_writer(peer);
}

static void
release_value(struct msg_peer *peer, struct msg_value *value)
{
    if (!value->entry)
        return;
    msg_last_values_unref(peer->socket, value->entry);
    peer->feed.values.entry_count--;
    value->entry = NULL;
    value->flags = 0;
}

size_t
msg_backlog_clear_values(struct msg_peer *peer)
{
    struct msg_values *values = &peer->feed.values;
    size_t entry_count = values->entry_count;
    for (size_t i = 0; i < values->count; i++)
        release_value(peer, value_at(values, i));
    set_value_count(peer, 0);
    return entry_count;
}

/* Dropped values at the same position are merged into one item that records their gap. */
void
msg_backlog_drop_values(struct msg_peer *peer)
{
    struct msg_values *values = &peer->feed.values;
    size_t kept_count = 0;
    sometimes("msg.last_values_dropped");
    /* A proxy gets last values at the publisher's pace, so they can exceed its budget on every
     * attempt. If it disconnected the peer, that peer would fetch them again without end. */
    if (peer->socket->options.overflow == SKEIN_MSG_OVERFLOW_DISCONNECT &&
        !peer->socket->proxy_state.upstream) {
        msg_peer_fail(peer, -ENOBUFS,
                      "the peer is too slow for its last values; see send_bytes_max");
        return;
    }
    msg_peer_count_drop(peer, SKEIN_MSG_DROP_OLDEST, values->entry_count);
    peer->feed.is_stale = true;
    uint64_t first_position = peer->feed.position;
    if (peer->backlog.count > 0)
        first_position = msg_store_oldest(&peer->backlog)->message.tag;
    for (size_t i = 0; i < values->count; i++) {
        struct msg_value value = *value_at(values, i);
        struct msg_value *last = kept_count > 0 ? value_at(values, kept_count - 1) : NULL;
        value.position = msg_max(value.position, first_position);
        value.gap_count += value.entry != NULL;
        release_value(peer, &value);
        if (last && last->position == value.position && last->flags == 0) {
            add_missed(&last->gap_count, &last->reconnected,
                       (struct msg_missed){value.gap_count, value.reconnected});
            last->flags = value.flags;
        } else {
            *value_at(values, kept_count++) = value;
        }
    }
    set_value_count(peer, kept_count);
}

/* ---- the overflow policies ---- */

static void
delete_entry(struct msg_peer *peer, struct msg_entry *entry)
{
    msg_peer_count_dequeued(peer, entry->bytes);
    msg_store_delete(&peer->backlog, entry);
}

/* Drops @entry from the backlog. The loss is recorded on the item that follows @entry or, if there
 * is none, on the next item to be queued, so that the subscriber learns of it at the right point of
 * its stream. */
static void
drop_entry(struct msg_peer *peer, struct msg_entry *entry, enum skein_msg_drop reason)
{
    struct msg_missed missed = missed_before(entry);
    struct msg_value *value = value_after(&peer->feed.values, entry->message.tag);
    struct msg_entry *next = NULL;
    if (entry->link.next != &peer->backlog.entries)
        next = LIST_ENTRY(entry->link.next, struct msg_entry, link);
    missed.count++;
    if (value && (!next || value->position <= next->message.tag))
        add_missed(&value->gap_count, &value->reconnected, missed);
    else if (next)
        add_missed_before(next, missed);
    else
        add_missed(&peer->feed.tail.count, &peer->feed.tail.reconnected, missed);
    peer->feed.is_stale = true;
    msg_peer_count_drop(peer, reason, 1);
    delete_entry(peer, entry);
}

static bool
push(struct msg_peer *peer, const struct msg_outgoing *out, bool displaces)
{
    struct msg_entry *entry = msg_entry_open(out->message);
    if (!entry)
        return false;
    entry->id = out->id;
    entry->stamp_us = out->stamp_us;
    struct msg_entry *old = msg_store_find(&peer->backlog, entry->message.topic);
    if (old)
        drop_entry(peer, old, SKEIN_MSG_DROP_REPLACED);
    while (displaces && peer->backlog.count > 0 && !msg_peer_has_room(peer, entry->bytes))
        drop_entry(peer, msg_store_oldest(&peer->backlog), SKEIN_MSG_DROP_OLDEST);
    /* DROP_OLDEST and CONFLATE promise to deliver the latest message, so it is kept even if it
     * alone exceeds the budget. */
    entry->message.tag = peer->feed.position++;
    entry->message.flags &= ~SKEIN_MSG_RECONNECTED;
    add_missed_before(entry, take_tail(peer));
    msg_store_push(&peer->backlog, entry);
    msg_peer_count_queued(peer, entry->bytes);
    return true;
}

void
msg_backlog_offer(struct msg_peer *peer, struct msg_outgoing *out)
{
    enum skein_msg_overflow policy = peer->socket->options.overflow;
    bool displaces =
        policy == SKEIN_MSG_OVERFLOW_DROP_OLDEST || policy == SKEIN_MSG_OVERFLOW_CONFLATE;
    /* Under BLOCK, the sender has checked that every peer has space. The copies for earlier peers
     * may since have used up the shared budget, but the message must not be dropped. */
    bool blocks = policy == SKEIN_MSG_OVERFLOW_BLOCK;
    if (msg_peer_has_backlog(peer) || displaces) {
        /* A policy that never drops older messages gets here only if the peer already has a
         * backlog, which queued last values have started. The new message must then wait behind
         * that backlog. */
        bool fits =
            blocks || peer->backlog.count == 0 || msg_peer_has_room(peer, out->queued_bytes);
        sometimes_if(peer->feed.values.entry_count > 0, "msg.publication_behind_last_values");
        if ((displaces || fits) && push(peer, out, displaces))
            return;
    } else if (blocks && msg_peer_put(peer, out) == 0) {
        return;
    }
    if (policy == SKEIN_MSG_OVERFLOW_DISCONNECT) {
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_DISCONNECTED, 1);
        msg_peer_fail(peer, -ENOBUFS,
                      "the peer is too slow, and its send queue is full; see peer_send_bytes_max");
        return;
    }
    count_drop(peer, SKEIN_MSG_DROP_NEWEST);
    msg_peer_count_burst(peer, out->queued_bytes);
}

/* ---- from the backlog to the send queue ---- */

/* The caller must have removed @entry from its queue, because encoding may fail the peer, which
 * frees both queues. */
static void
encode_entry(struct msg_peer *peer, const struct msg_entry *entry, uint32_t id)
{
    struct msg_outgoing out = {.message = &entry->message, .id = id, .stamp_us = entry->stamp_us};
    if (peer->state != PEER_READY) {
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_DISCONNECTED, 1);
    } else if (msg_peer_put(peer, &out) < 0) {
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_OLDEST, 1);
        peer->feed.is_stale = true;
        encode_missed(peer, (struct msg_missed){.count = 1});
    }
    msg_outgoing_deinit(&out);
}

static void
encode_value(struct msg_peer *peer)
{
    struct msg_feed *feed = &peer->feed;
    struct msg_value value = *value_at(&feed->values, 0);
    feed->values.first++;
    feed->values.entry_count -= value.entry != NULL;
    set_value_count(peer, feed->values.count - 1);
    encode_missed(peer, (struct msg_missed){value.gap_count, value.reconnected});
    if (value.entry) {
        encode_entry(peer, value.entry, value.flags);
        msg_last_values_unref(peer->socket, value.entry);
    } else if (value.flags == FEED_DONE) {
        /* Tell the proxy that its fetch is answered, and whether it may have missed publications.
         * `is_stale` stays set while more items are queued, because the loss may lie after this
         * frame in the stream, and the next FEED_DONE must then report it too. */
        msg_control_put(peer, CONTROL_FEED, FEED_DONE | (feed->is_stale ? FEED_STALE : 0), 0);
        feed->is_stale &= msg_peer_has_backlog(peer);
        feed->is_fetching = false;
    }
}

/* Last values may fill only a few batches of the send queue, which leaves the rest of the budget to
 * new publications. */
static bool
has_room_for_value(const struct msg_peer *peer)
{
    size_t batch_bytes = peer->socket->batch_bytes;
    return peer->queue.bytes == 0 ||
           (peer->queue.bytes < 2 * batch_bytes && msg_peer_has_room(peer, batch_bytes));
}

void
msg_backlog_refill(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    const struct msg_values *values = &peer->feed.values;
    bool yield_due = socket->yield_due;
    while (msg_peer_has_backlog(peer) && peer->queue.bytes < socket->committed_bytes_max) {
        struct msg_entry *entry = peer->backlog.count > 0 ? msg_store_oldest(&peer->backlog) : NULL;
        if (!entry || (values->count > 0 && value_at(values, 0)->position <= entry->message.tag)) {
            if (!has_room_for_value(peer))
                break;
            encode_value(peer);
            continue;
        }
        msg_peer_count_dequeued(peer, entry->bytes);
        msg_store_remove(&peer->backlog, entry);
        encode_missed(peer, missed_before(entry));
        encode_entry(peer, entry, entry->id);
        msg_entry_close(entry);
    }
    if (!msg_peer_has_backlog(peer)) {
        msg_store_clear(&peer->backlog);
        encode_missed(peer, take_tail(peer));
    }
    socket->yield_due = yield_due;
}
