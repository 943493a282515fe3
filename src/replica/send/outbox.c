/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects Raft's messages for each peer, so that those of one round share a link message.
 *
 * A peer has two buffers. `appends` holds the messages with log entries, and `signs` all others,
 * which may overtake them. Otherwise a heartbeat could wait behind a large value for an election
 * timeout, and the leader would be deposed. Raft tolerates the loss of any message.
 */
#include "replica/send/outbox.h"

#include "base/mutation.h"
#include "base/spare.h"
#include "peer/conn/bulk.h"
#include "replica/wire/bulk.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/send/deferred_append.h"
#include "replica/state/replica.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* A piece of a catch-up ends its link message once that has this size. A follower acknowledges a
 * message only when all of it has arrived, so a whole window in one message would leave the line
 * idle for a round trip after each. */
#define CATCH_UP_MESSAGE_BYTES 1024u

static int
send_message(struct host *host, uint32_t node, struct wire_writer *out,
             int (*send)(struct replica_link *link, uint32_t node, struct bytes message))
{
    const struct replica_link_ops *ops = host->link->ops;
    struct bytes message = ops->copies ? bytes_borrow(out->data, out->count) : spare_take(out);
    struct peer *peer = host_peer(host, node);
    if (peer)
        peer->sent_ns = skein_coarse_now_ns();
    int rc = send(host->link, node, message);
    bytes_unref(&message);
    out->count = 0;
    if (out->capacity > ENVELOPE_FORWARD_BYTES_MAX * 2)
        wire_writer_deinit(out);
    return rc;
}

int
outbox_send_writer(struct host *host, uint32_t node, struct wire_writer *out)
{
    return send_message(host, node, out, host->link->ops->send);
}

int
outbox_send_ahead(struct host *host, uint32_t node, struct wire_writer *out)
{
    if (mutation_on(MUTATION_HEARTBEAT_QUEUED))
        return outbox_send_writer(host, node, out);
    return send_message(host, node, out, host->link->ops->send_ahead);
}

static void
flush_peer(struct host *host, struct peer *peer)
{
    if (peer->signs.count > 0)
        (void)!outbox_send_ahead(host, peer->node, &peer->signs);
    if (peer->appends.count > 0 && outbox_send_writer(host, peer->node, &peer->appends) < 0)
        host_note_dropped(host, peer);
}

void
outbox_flush(struct host *host)
{
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct peer *peer = peer_at(host, i);
        if (peer->appends.count > 0 && peer->appends_due_ns != 0) {
            uint64_t now_ns = skein_now_ns();
            deferred_append_prolong(host, peer, now_ns);
            if (deferred_append_holds(peer, now_ns))
                continue;
        }
        flush_peer(host, peer);
    }
    host->schedule.outbox_due_ns = outbox_due_ns(host);
}

uint64_t
outbox_due_ns(const struct host *host)
{
    uint64_t due_ns = SKEIN_NEVER;
    for (uint32_t i = 0; i < host->peer_count; i++)
        if (peer_at(host, i)->appends.count > 0 && peer_at(host, i)->appends_due_ns < due_ns)
            due_ns = peer_at(host, i)->appends_due_ns;
    return due_ns;
}

/* Returns whether @message carries entries that are already committed. No client waits for such
 * entries. */
static bool
is_catch_up(const struct raft_message *message)
{
    return message->entry_count > 0 && message->entries[0].index <= message->commit;
}

/* If memory is short, the message is dropped. Raft then sends the entries again, as it does after a
 * full queue. */
static bool
reserve_entries(struct wire_writer *out, const struct raft_message *message)
{
    size_t bytes = 0;
    for (size_t i = 0; i < message->entry_count; i++)
        bytes += message->entries[i].data.count;
    return spare_reserve(out, bytes);
}

void
outbox_send_raft(struct replica *replica, const struct raft_message *message)
{
    struct host *host = replica->host;
    struct peer *peer = host_peer(host, replica_raft_node(message->to));
    if (!peer)
        return;
    struct wire_writer *out = message->type == RAFT_APPEND ? &peer->appends : &peer->signs;
    /* A bulk append travels alone, because the link sends it with a lower priority. */
    bool is_bulk = bulk_is_append(message);
    if (out->count > ENVELOPE_RAFT_BYTES_MAX || is_bulk)
        flush_peer(host, peer);
    if (!reserve_entries(out, message)) {
        host_note_dropped(host, peer);
        return;
    }
    /* Do not defer entries for a follower that is catching up. The congestion control of the
     * catch-up would mistake the delay for queueing in the network. */
    if (is_catch_up(message))
        deferred_append_hurry(replica, peer->node);
    if (message->type == RAFT_APPEND)
        deferred_append_on_append(replica, peer, message, skein_now_ns());
    if (out->count == 0)
        envelope_begin_raft(out, host->identity.map.cluster);
    envelope_add_raft(out, replica->group, message);
    host->schedule.outbox_due_ns = 0;
    if (is_bulk && send_message(host, peer->node, out, link_send_bulk) < 0)
        host_note_dropped(host, peer);
    if (is_catch_up(message) && out->count >= CATCH_UP_MESSAGE_BYTES)
        flush_peer(host, peer);
}
