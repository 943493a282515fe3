/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Conflation at the receiver: a message replaces the unread one of its topic, and keeps that one's
 * place. The entries of inbox.latest are in the order of the lane, and their ids count up.
 */
#include "msg/pattern.h"
#include "msg/codec/trace.h"

static void
move_to(struct skein_bytes buffer, uint8_t **at, struct skein_bytes *view)
{
    struct skein_bytes copy = msg_view(buffer.buf, *at, view->count);
    *at = frame_copy(*at, view->data, view->count);
    msg_unref(view);
    *view = copy;
}

/* The message of a rare topic would keep a whole receive buffer alive, which no budget counts. */
static void
leave_receive_buffer(struct msg_peer *peer, struct skein_msg *message)
{
    struct skein_bytes *parts = (struct skein_bytes *)(uintptr_t)message->parts;
    size_t bytes = message->topic.count + msg_payload_bytes(message);
    if (bytes > peer->input.buffer.count / 4)
        return;
    struct skein_bytes buffer = msg_buffer_alloc(peer->queue.buffers, bytes + TRACE_CONTEXT_BYTES);
    if (!buffer.buf)
        return;
    uint8_t *at = msg_writable(buffer);
    if (message->flags & MSG_TRACE_RECEIVED) { /* this part holds no reference of its own */
        const uint8_t *context = parts[message->part_count].data;
        parts[message->part_count].data = at;
        at = frame_copy(at, context, TRACE_CONTEXT_BYTES);
    }
    move_to(buffer, &at, &message->topic);
    move_to(buffer, &at, &message->body);
    for (uint32_t i = 0; i < message->part_count; i++)
        move_to(buffer, &at, &parts[i]);
    msg_unref(&buffer);
}

static void
replace(struct msg_peer *peer, struct skein_msg *old, struct skein_msg *message)
{
    struct skein_msg_traffic *traffic = &peer->socket->stats.traffic;
    msg_peer_of(old)->traffic.recv_queue_bytes -= old->internal.queued_bytes;
    traffic->recv_queue_bytes -= old->internal.queued_bytes;
    peer->traffic.recv_queue_bytes += message->internal.queued_bytes;
    traffic->recv_queue_bytes += message->internal.queued_bytes;
    /* The old message was counted as received, so this one counts as the drop. */
    msg_peer_count_drop(peer, SKEIN_MSG_DROP_REPLACED, 1);
    message->peer = peer->id;
    message->identity = &peer->identity;
    peer->refs++;
    message->gap_count =
        (uint32_t)msg_min((uint64_t)old->gap_count + message->gap_count, UINT32_MAX);
    message->flags |= old->flags & SKEIN_MSG_RECONNECTED;
    skein_msg_release(old, 1);
    *old = *message;
}

bool
msg_conflate(struct msg_peer *peer, struct skein_msg *message)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_store *latest = &socket->inbox.latest;
    skein_assert(latest->count == peer->lane->count);
    struct skein_msg key = {0};
    if (!socket->options.latest_only) {
        leave_receive_buffer(peer, message);
        key.topic = message->topic;
    }
    uint32_t first_id = latest->count > 0 ? msg_store_oldest(latest)->id : 0;
    struct msg_entry *entry = msg_store_find(latest, key.topic);
    if (entry) {
        replace(peer, msg_lane_at(peer->lane, entry->id - first_id), message);
        return true;
    }
    if (!(entry = msg_entry_open(&key))) {
        msg_peer_refuse(peer, message, SKEIN_MSG_DROP_TOO_BIG);
        return true;
    }
    entry->id = first_id + (uint32_t)latest->count;
    msg_store_push(latest, entry);
    message->internal.queued_bytes += (uint32_t)entry->bytes;
    return false;
}
