/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What happens to messages for a slow peer. Encoded frames cannot be taken back, so the policies
 * that drop older messages keep only a short send queue, and whole messages in a backlog behind it.
 */
#include <errno.h>

#include "msg/pattern.h"

/* A Skein subscriber sees the skipped sequence number. */
static void
count_drop(struct msg_peer *peer, enum skein_msg_drop reason)
{
    msg_peer_count_drop(peer, reason, 1);
    if (peer->role == ROLE_PUBLISH && peer->extended) {
        peer->sequence++;
        peer->gap_unreported = true;
    }
}

static void
delete_entry(struct msg_peer *peer, struct msg_entry *entry)
{
    msg_peer_count_dequeued(peer, entry->bytes);
    msg_store_delete(&peer->backlog, entry);
}

static bool
push(struct msg_peer *peer, const struct msg_outgoing *out)
{
    struct msg_entry *entry = msg_entry_open(out->message);
    if (!entry)
        return false;
    entry->id = out->id;
    entry->stamp_us = out->stamp_us;
    struct msg_entry *old = msg_store_find(&peer->backlog, entry->message.topic);
    if (old) {
        delete_entry(peer, old);
        count_drop(peer, SKEIN_MSG_DROP_REPLACED);
    }
    while (peer->backlog.count > 0 && !msg_peer_has_room(peer, entry->bytes)) {
        delete_entry(peer, msg_store_oldest(&peer->backlog));
        count_drop(peer, SKEIN_MSG_DROP_OLDEST);
    }
    /* These policies promise the latest message, so it is kept even if it alone is too much. */
    msg_store_push(&peer->backlog, entry);
    msg_peer_count_queued(peer, entry->bytes);
    return true;
}

void
msg_backlog_offer(struct msg_peer *peer, struct msg_outgoing *out)
{
    enum skein_msg_overflow policy = peer->socket->options.overflow;
    if (policy == SKEIN_MSG_OVERFLOW_DISCONNECT) {
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_DISCONNECTED, 1);
        msg_peer_fail(peer, -ENOBUFS,
                      "the peer is too slow, and its send queue is full; see peer_send_bytes_max");
        return;
    }
    if ((policy == SKEIN_MSG_OVERFLOW_DROP_OLDEST || policy == SKEIN_MSG_OVERFLOW_CONFLATE) &&
        push(peer, out))
        return;
    /* Every peer had room, but those before this one may have used up the shared budget. */
    if (policy == SKEIN_MSG_OVERFLOW_BLOCK && !out->may_drop && msg_peer_put(peer, out) == 0)
        return;
    count_drop(peer, SKEIN_MSG_DROP_NEWEST);
    msg_peer_count_burst(peer, out->queued_bytes);
}

void
msg_backlog_refill(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    bool yield_due = socket->yield_due;
    while (peer->backlog.count > 0 && peer->queue.bytes < socket->committed_bytes_max) {
        struct msg_entry *entry = msg_store_oldest(&peer->backlog);
        struct msg_outgoing out = {
            .message = &entry->message, .id = entry->id, .stamp_us = entry->stamp_us};
        if (msg_peer_put(peer, &out) < 0)
            count_drop(peer, SKEIN_MSG_DROP_OLDEST);
        msg_outgoing_deinit(&out);
        delete_entry(peer, entry);
    }
    if (peer->backlog.count == 0)
        msg_store_clear(&peer->backlog);
    socket->yield_due = yield_due;
}
