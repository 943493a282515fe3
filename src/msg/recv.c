/* SPDX-License-Identifier: Apache-2.0 */
/* The inbox, and the calls that take messages out of it. */
#include <errno.h>

#include "base/mem.h"
#include "msg/inbox.h"

#define CAPACITY_MIN 16

void
msg_inbox_grow(struct msg_inbox *inbox)
{
    size_t capacity = inbox->capacity ? 2 * inbox->capacity : CAPACITY_MIN;
    struct skein_msg *slots = mem_alloc(capacity * sizeof(slots[0]));
    for (size_t i = 0; i < inbox->count; i++)
        slots[i] = inbox->slots[(inbox->first + i) & (inbox->capacity - 1)];
    mem_free(inbox->slots);
    inbox->slots = slots;
    inbox->capacity = capacity;
    inbox->first = 0;
}

bool
msg_parts_open(struct skein_msg *message, size_t count)
{
    message->parts = mem_try_alloc(count * sizeof(message->parts[0]));
    return message->parts != NULL;
}

void
msg_parts_add(struct skein_msg *message, const uint8_t *data, size_t count)
{
    struct skein_bytes *parts = (struct skein_bytes *)(uintptr_t)message->parts;
    parts[message->part_count++] = msg_view(message->body.buf, data, count);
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

void
skein_msg_release(struct skein_msg *messages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct skein_msg *message = &messages[i];
        if (MSG_UNLIKELY(message->parts))
            release_parts(message);
        msg_unref(&message->topic);
        msg_unref(&message->body);
        message->topic.count = message->body.count = 0;
        if (message->identity)
            msg_peer_unref(msg_peer_of(message));
        message->identity = NULL;
        message->internal.queued_bytes = 0; /* it cannot be replied to any more */
    }
}

/* Readers resume when half of a budget is free, so that they have a batch to work on. */
static inline size_t
take(struct skein_msg_socket *socket, struct skein_msg *out_messages, size_t count)
{
    struct msg_inbox *inbox = &socket->inbox;
    uint64_t bytes = 0;
    count = msg_min(count, inbox->count);
    for (size_t i = 0; i < count; i++) {
        const struct skein_msg *message = &inbox->slots[(inbox->first + i) & (inbox->capacity - 1)];
        out_messages[i] = *message;
        bytes += message->internal.queued_bytes;
        if (!message->identity)
            continue;
        struct msg_peer *peer = msg_peer_of(message);
        peer->traffic.recv_queue_bytes -= message->internal.queued_bytes;
        if (peer->paused && peer->traffic.recv_queue_bytes <= peer->recv_bytes_max / 2)
            msg_wake_all(&peer->resumed);
    }
    inbox->count -= count;
    /* Starting over keeps the slots that are in use in the processor's cache. */
    inbox->first = inbox->count == 0 ? 0 : inbox->first + count;
    socket->stats.traffic.recv_queue_bytes -= bytes;
    if (socket->stats.traffic.recv_queue_bytes <= socket->options.recv_bytes_max / 2)
        msg_wake_all(&inbox->drained);
    if (socket->requests.capacity > 0)
        msg_wake_all(&socket->room); /* outcomes count toward request_count_max */
    return count;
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

static int
wait_for_message(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    if (socket->pattern == SKEIN_MSG_PUB || socket->pattern == SKEIN_MSG_PUSH)
        return -EOPNOTSUPP;
    int rc = 0;
    while (rc == 0 && socket->inbox.count == 0)
        rc = msg_socket_wait(socket, &socket->inbox.readable, deadline_ns);
    return rc;
}

int
skein_msg_recv_batch(struct skein_msg_socket *socket, struct skein_msg *out_messages, size_t count,
                     uint64_t deadline_ns)
{
    OWNER_CHECK(socket->shard);
    skein_assert(count > 0);
    int rc = socket->inbox.count > 0 ? 0 : wait_for_message(socket, deadline_ns);
    return rc < 0 ? rc : (int)take(socket, out_messages, msg_min(count, INT32_MAX));
}

int
skein_msg_recv(struct skein_msg_socket *socket, struct skein_msg *out_message, uint64_t deadline_ns)
{
    OWNER_CHECK(socket->shard);
    int rc = socket->inbox.count > 0 ? 0 : wait_for_message(socket, deadline_ns);
    if (rc == 0)
        take(socket, out_message, 1);
    return rc;
}
