/* SPDX-License-Identifier: Apache-2.0 */
/* The inbox, and the calls that take messages out of it. */
#include <errno.h>

#include "base/mem.h"
#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/peer/neighbour.h"
#include "msg/story.h"

#define CAPACITY_MIN 4

/* ---- lanes ---- */

void
msg_inbox_init(struct skein_msg_socket *socket)
{
    const struct skein_msg_options *options = &socket->options;
    struct msg_inbox *inbox = &socket->inbox;
    list_init(&inbox->turns);
    inbox->lanes = HASH_TABLE_OF(struct msg_lane, origin_link, origin, socket->seed);
    inbox->common.refs = 1;
    inbox->common.conflates =
        options->latest_only ||
        (socket->pattern == SKEIN_MSG_SUB && options->overflow == SKEIN_MSG_OVERFLOW_CONFLATE);
    msg_store_init(&inbox->latest, true, socket->seed);
    skein_waitq_init(&inbox->readable);
    skein_waitq_init(&inbox->drained);
    socket->partials.inbox_bytes_max = options->recv_bytes_max;
    skein_waitq_init(&socket->partials.released);
}

void
msg_inbox_deinit(struct skein_msg_socket *socket)
{
    skein_assert(list_is_empty(&socket->inbox.turns) && socket->partials.bytes == 0);
    msg_store_clear(&socket->inbox.latest);
    hash_table_deinit(&socket->inbox.lanes);
    mem_free(socket->inbox.common.slots);
}

void
msg_lane_grow(struct msg_lane *lane)
{
    size_t capacity = lane->capacity ? 2 * lane->capacity : CAPACITY_MIN;
    struct skein_msg *slots = mem_alloc(capacity * sizeof(slots[0]));
    for (size_t i = 0; i < lane->count; i++)
        slots[i] = *msg_lane_at(lane, i);
    mem_free(lane->slots);
    lane->slots = slots;
    lane->capacity = capacity;
    lane->first = 0;
}

void
msg_lane_shrink(struct msg_inbox *inbox, struct msg_lane *lane)
{
    lane->shrinks = lane->count > 0;
    if (lane->count > 0)
        return;
    mem_free(lane->slots);
    lane->slots = NULL;
    lane->capacity = 0;
    if (lane->refs > 0)
        return;
    hash_table_remove(&inbox->lanes, lane);
    mem_free(lane);
}

/* Whether all peers must share one queue (lane) of the inbox. For example, the end of a survey must
 * follow its responses, and an XPUB must receive a cancellation after its subscription. */
static bool
needs_one_order(const struct skein_msg_socket *socket)
{
    enum skein_msg_pattern pattern = socket->pattern;
    return pattern == SKEIN_MSG_REQ || pattern == SKEIN_MSG_SURVEYOR || pattern == SKEIN_MSG_PAIR ||
           pattern == SKEIN_MSG_PUB || pattern == SKEIN_MSG_PUSH || socket->inbox.common.conflates;
}

void
msg_lane_join(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    if (needs_one_order(socket))
        return;
    /* A sender that has reconnected reuses its lane, so that its new messages cannot overtake its
     * earlier messages. */
    uint64_t origin = msg_peer_origin(peer);
    struct msg_lane *lane = NULL;
    /* An empty lane matters only while an ended connection is still being read into it. */
    do
        lane = hash_table_find(&socket->inbox.lanes, origin, lane);
    while (lane && lane->count == 0 && lane->draining_count == 0);
    if (!lane) {
        lane = mem_zalloc(sizeof(*lane));
        lane->origin = origin;
        if (origin != 0)
            hash_table_add(&socket->inbox.lanes, lane);
    }
    peer->lane = lane;
    peer->lane->refs++;
}

void
msg_lane_leave(struct msg_peer *peer)
{
    struct msg_lane *lane = peer->lane;
    peer->lane = NULL;
    if (lane != &peer->socket->inbox.common && --lane->refs == 0)
        msg_lane_shrink(&peer->socket->inbox, lane);
}

/* ---- messages ---- */

bool
msg_parts_open(struct skein_msg *message, size_t count)
{
    message->parts = mem_try_alloc(count * sizeof(message->parts[0]));
    return message->parts != NULL;
}

void
msg_parts_add(struct skein_msg *message, struct skein_bytes_buf *buf, const uint8_t *data,
              size_t count)
{
    struct skein_bytes *parts = (struct skein_bytes *)(uintptr_t)message->parts;
    parts[message->part_count++] = msg_view(buf, data, count);
    message->internal.queued_bytes += (uint32_t)(sizeof(parts[0]) + count);
}

static void
release_parts(struct skein_msg *message)
{
    struct skein_bytes *parts = (struct skein_bytes *)(uintptr_t)message->parts;
    for (uint32_t i = 0; i < message->part_count; i++)
        msg_unref(&parts[i]);
    mem_free(parts);
    message->parts = NULL;
    message->part_count = 0;
}

static inline void
release(struct skein_msg *message)
{
    if (MSG_UNLIKELY(message->parts))
        release_parts(message);
    msg_unref(&message->topic);
    msg_unref(&message->body);
    if (message->identity) {
        struct msg_peer *peer = msg_peer_of(message);
        if (MSG_UNLIKELY(peer->sender.requests.count > 0))
            msg_held_on_release(peer, message);
        msg_peer_unref(peer);
    }
}

void
skein_msg_release(struct skein_msg *messages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct skein_msg *message = &messages[i];
        release(message);
        message->topic.count = message->body.count = 0;
        message->identity = NULL;
        message->internal.queued_bytes = 0; /* the message cannot be replied to any more */
    }
}

/* ---- taking ---- */

/* Takes @count messages from @lane. A peer whose reading was paused is resumed only once half of
 * its receive budget is free, so that it can read a whole batch. Without @out_messages they are
 * released. **Returns** the bytes that were freed. */
static inline __attribute__((always_inline)) uint64_t
take_from(struct msg_lane *lane, struct skein_msg *out_messages, size_t count)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        struct skein_msg *message = msg_lane_at(lane, i);
        bytes += message->internal.queued_bytes;
        if (message->identity) {
            struct msg_peer *peer = msg_peer_of(message);
            peer->traffic.recv_queue_bytes -= message->internal.queued_bytes;
            if (peer->paused && peer->traffic.recv_queue_bytes <= peer->recv_bytes_max / 2)
                msg_wake_all(&peer->resumed);
        }
        if (out_messages)
            out_messages[i] = *message;
        else
            release(message);
    }
    lane->count -= count;
    /* Restart an empty ring at slot 0, so that the same few slots stay in the processor's cache. */
    lane->first = lane->count == 0 ? 0 : lane->first + count;
    return bytes;
}

static inline __attribute__((always_inline)) size_t
take_or_release(struct skein_msg_socket *socket, struct skein_msg *out_messages, size_t count)
{
    struct msg_inbox *inbox = &socket->inbox;
    uint64_t bytes = 0;
    count = msg_min(count, inbox->count);
    for (size_t taken = 0; taken < count;) {
        struct msg_lane *lane = LIST_ENTRY(inbox->turns.next, struct msg_lane, link);
        bool alone = lane->link.next == &inbox->turns;
        size_t share = alone ? count - taken : 1;
        bytes += take_from(lane, out_messages ? out_messages + taken : NULL, share);
        taken += share;
        if (lane->count > 0 && alone)
            break;
        list_remove(&lane->link);
        if (lane->count > 0)
            list_push_back(&inbox->turns, &lane->link);
        else if (MSG_UNLIKELY(lane->shrinks))
            msg_lane_shrink(inbox, lane);
    }
    inbox->count -= count;
    msg_neighbour_count(&socket->neighbour.taken_count, count);
    while (MSG_UNLIKELY(inbox->latest.count > inbox->count))
        msg_store_delete(&inbox->latest, msg_store_oldest(&inbox->latest));
    socket->stats.traffic.recv_queue_bytes -= bytes;
    if (socket->stats.traffic.recv_queue_bytes <= socket->options.recv_bytes_max / 2)
        msg_wake_all(&inbox->drained);
    if (socket->requests.capacity > 0)
        msg_wake_all(&socket->room); /* unread outcomes count toward request_count_max */
    return count;
}

static __attribute__((nonnull)) size_t
take(struct skein_msg_socket *socket, struct skein_msg *out_messages, size_t count)
{
    return take_or_release(socket, out_messages, count);
}

size_t
msg_inbox_peek(const struct skein_msg_socket *socket, const struct skein_msg **out_messages,
               size_t count)
{
    const struct skein_list *turns = &socket->inbox.turns;
    if (socket->inbox.count == 0 || turns->next->next != turns || socket->pool.is_worker ||
        socket->pattern == SKEIN_MSG_ROUTER || story_is_on())
        return 0;
    const struct msg_lane *lane = LIST_ENTRY(turns->next, struct msg_lane, link);
    *out_messages = msg_lane_at(lane, 0);
    size_t until_wrap_count = lane->capacity - (size_t)(*out_messages - lane->slots);
    return msg_min(count, msg_min(lane->count, until_wrap_count));
}

void
msg_inbox_skip(struct skein_msg_socket *socket, size_t count)
{
    take_or_release(socket, NULL, count);
}

void
msg_inbox_discard(struct skein_msg_socket *socket)
{
    struct skein_msg message;
    while (take(socket, &message, 1) == 1) {
        socket->report.unread_count += message.identity != NULL;
        skein_msg_release(&message, 1);
    }
}

uint64_t
msg_inbox_discard_expired(struct skein_msg_socket *socket)
{
    while (socket->inbox.count > 0) {
        struct skein_msg message =
            *msg_lane_at(LIST_ENTRY(socket->inbox.turns.next, struct msg_lane, link), 0);
        if (!message.identity || message.deadline_ns == 0)
            break;
        /* The application may hang. Its sender then passes it over only because these messages
         * count against the sender's limit, or else because they fill the queues. */
        struct msg_sender *sender = &msg_peer_of(&message)->sender;
        if (sender->wants_reports || sender->discarded_bytes >= socket->options.peer_recv_bytes_max)
            break;
        uint64_t grace_ns = socket->inbox.count == 1 ? MSG_POLL_GRACE_NS : 0;
        if (skein_now_ns() < message.deadline_ns + grace_ns)
            return message.deadline_ns;
        sender->discarded_bytes += message.internal.queued_bytes;
        take(socket, &message, 1);
        msg_worker_skip(&message);
    }
    return SKEIN_NEVER;
}

static int
wait_for_message(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    if (!msg_socket_receives(socket))
        return -EOPNOTSUPP;
    int rc = 0;
    while (rc == 0 && socket->inbox.count == 0 && !socket->pool.is_worker)
        rc = msg_socket_wait(socket, &socket->inbox.readable, deadline_ns);
    return rc;
}

/* Receives messages on a socket that is a worker in a pool, skipping those that have expired. It
 * returns the same values as skein_msg_recv_batch. */
static __attribute__((noinline)) int
take_work(struct skein_msg_socket *socket, struct skein_msg *out_messages, size_t count,
          uint64_t deadline_ns)
{
    size_t taken_count = 0;
    if (!socket->pool.is_pumped)
        msg_worker_on_return(socket);
    for (;;) {
        while (taken_count < count && take(socket, &out_messages[taken_count], 1) == 1)
            taken_count += msg_worker_on_taken(socket, &out_messages[taken_count]);
        if (msg_socket_has_left(socket))
            msg_wake_all(&socket->inbox.readable);
        if (taken_count > 0)
            break;
        if (msg_socket_has_left(socket) && !socket->closing)
            return -SKEIN_EEOF;
        int rc = msg_socket_wait(socket, &socket->inbox.readable, deadline_ns);
        if (rc < 0)
            return rc;
    }
    if (socket->pattern == SKEIN_MSG_ROUTER)
        msg_router_label(socket, out_messages, taken_count);
    if (story_is_on())
        msg_story_received(socket, out_messages, taken_count);
    return (int)taken_count;
}

int
skein_msg_recv_batch(struct skein_msg_socket *socket, struct skein_msg *out_messages, size_t count,
                     uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    USAGE_REQUIRE(count > 0, "`count` is 0; pass at least 1");
    int rc = socket->inbox.count > 0 ? 0 : wait_for_message(socket, deadline_ns);
    if (rc < 0)
        return rc;
    if (MSG_UNLIKELY(socket->pool.is_worker))
        return take_work(socket, out_messages, msg_min(count, INT32_MAX), deadline_ns);
    count = take(socket, out_messages, msg_min(count, INT32_MAX));
    if (socket->pattern == SKEIN_MSG_ROUTER)
        msg_router_label(socket, out_messages, count);
    if (story_is_on())
        msg_story_received(socket, out_messages, count);
    return (int)count;
}

int
skein_msg_recv(struct skein_msg_socket *socket, struct skein_msg *out_message, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    int rc = socket->inbox.count > 0 ? 0 : wait_for_message(socket, deadline_ns);
    if (rc < 0)
        return rc;
    if (MSG_UNLIKELY(socket->pool.is_worker)) {
        rc = take_work(socket, out_message, 1, deadline_ns);
        return rc < 0 ? rc : 0;
    }
    take(socket, out_message, 1);
    if (socket->pattern == SKEIN_MSG_ROUTER)
        msg_router_label(socket, out_message, 1);
    if (story_is_on())
        msg_story_received(socket, out_message, 1);
    return 0;
}
