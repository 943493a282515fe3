/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_INBOX_H
#define MSG_INBOX_H

#include "msg/peer.h"

/*
 * Each sender has a lane in the inbox, and the lanes take turns. A dialect builds each message
 * directly in the lane's next slot. The pattern then commits the slot or releases its contents,
 * without suspending in between.
 */

void msg_inbox_init(struct skein_msg_socket *socket);
/* msg_inbox_deinit - for an empty inbox whose peers have ended. */
void msg_inbox_deinit(struct skein_msg_socket *socket);

/* msg_inbox_discard - release every message, and count it as unread. */
void msg_inbox_discard(struct skein_msg_socket *socket);

/*
 * msg_inbox_discard_expired - skip a worker's expired messages before it asks for them.
 * **Returns** the deadline of the next message, or SKEIN_NEVER if that will not be discarded. A
 * deadline in the past belongs to the last message, which stays for MSG_POLL_GRACE_NS more.
 */
uint64_t msg_inbox_discard_expired(struct skein_msg_socket *socket);

/* msg_inbox_peek - show up to @count of the next messages in place. **Returns** how many there are;
 * 0 also if they need skein_msg_recv_batch, because senders take turns or a receive has more to do.
 */
size_t msg_inbox_peek(const struct skein_msg_socket *socket, const struct skein_msg **out_messages,
                      size_t count);
/* msg_inbox_skip - take and release @count messages that msg_inbox_peek has just shown. */
void msg_inbox_skip(struct skein_msg_socket *socket, size_t count);

/* msg_lane_join - give a peer that has become ready its lane. */
void msg_lane_join(struct msg_peer *peer);
/* msg_lane_leave - the peer adds no more messages. */
void msg_lane_leave(struct msg_peer *peer);
/* msg_lane_shrink - free the slots, now or when they are empty. */
void msg_lane_shrink(struct msg_inbox *inbox, struct msg_lane *lane);
void msg_lane_grow(struct msg_lane *lane);

/* msg_lane_at - the slot that is @index places after the oldest message. */
static inline struct skein_msg *
msg_lane_at(const struct msg_lane *lane, size_t index)
{
    return &lane->slots[(lane->first + index) & (lane->capacity - 1)];
}

/* msg_inbox_begin - the next slot, as a message with @body, whose reference it takes over. */
static inline struct skein_msg *
msg_inbox_begin(struct msg_lane *lane, struct skein_bytes body)
{
    if (MSG_UNLIKELY(lane->count == lane->capacity))
        msg_lane_grow(lane);
    struct skein_msg *message = msg_lane_at(lane, lane->count);
    /* Field by field, because compilers clear a struct of this size with a slow `rep stos`. */
    message->body = body;
    message->topic = (struct skein_bytes){0};
    message->parts = NULL;
    message->part_count = 0;
    message->status = 0;
    message->peer = message->tag = message->deadline_ns = 0;
    message->identity = NULL;
    message->gap_count = message->flags = 0;
    message->internal.route = NULL;
    message->internal.route_bytes_or_id = 0;
    message->internal.queued_bytes = (uint32_t)(sizeof(*message) + body.count);
    return message;
}

/* msg_inbox_commit - make the slot available to the application. */
static inline void
msg_inbox_commit(struct skein_msg_socket *socket, struct msg_lane *lane,
                 const struct skein_msg *message)
{
    socket->stats.traffic.recv_queue_bytes += message->internal.queued_bytes;
    socket->inbox.count++;
    if (lane->count++ == 0)
        list_push_back(&socket->inbox.turns, &lane->link);
    if (!list_is_empty(&socket->inbox.readable.waiters))
        skein_wake_one(&socket->inbox.readable);
}

/* msg_peer_sign - count @message as received and name @peer as its sender. */
static inline void
msg_peer_sign(struct msg_peer *peer, struct skein_msg *message)
{
    message->peer = peer->id;
    message->identity = &peer->identity;
    peer->refs++;
    peer->traffic.received_count++;
    peer->socket->stats.traffic.received_count++;
}

/* msg_conflate - let the slot replace the unread message of its topic, or else note its topic.
 * **Returns** whether the slot is used up. */
bool msg_conflate(struct msg_peer *peer, struct skein_msg *message);

/* msg_peer_commit - sign and commit the slot. */
static inline void
msg_peer_commit(struct msg_peer *peer, struct skein_msg *message)
{
    if (MSG_UNLIKELY(peer->lane->conflates) && msg_conflate(peer, message))
        return;
    msg_peer_sign(peer, message);
    peer->traffic.recv_queue_bytes += message->internal.queued_bytes;
    msg_inbox_commit(peer->socket, peer->lane, message);
}

/* msg_peer_refuse - release the slot instead of committing it. */
static inline void
msg_peer_refuse(struct msg_peer *peer, struct skein_msg *message, enum skein_msg_drop reason)
{
    skein_msg_release(message, 1);
    msg_peer_count_drop(peer, reason, 1);
}

/* msg_parts_open - room for @count parts of @message, which the caller adds one by one with
 * msg_parts_add. **Returns** false without memory. */
bool msg_parts_open(struct skein_msg *message, size_t count);
/* msg_parts_add - add a part that lies in @buf. */
void msg_parts_add(struct skein_msg *message, struct skein_bytes_buf *buf, const uint8_t *data,
                   size_t count);

#endif
