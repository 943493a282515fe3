/* SPDX-License-Identifier: Apache-2.0 */
/* The answering side: replies, error replies, and recognizing a request that was sent again. */
#include <errno.h>

#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

#define KEY_BYTES 12
/* The status of a cache entry whose request the application still has. Its `peer` is the connection
 * that asked last. */
#define STATUS_PENDING 1
/* A ROUTER has other peers to serve, and waits only this long for one that takes nothing. */
#define ROUTER_PATIENCE_NS SECOND_NS

/* ---- repeated requests ---- */

static struct skein_bytes
key_of(uint64_t asker_id, uint32_t id, uint8_t key[KEY_BYTES])
{
    frame_store(frame_store(key, asker_id, 8), id, 4);
    return skein_bytes_static(key, KEY_BYTES);
}

static void
remember(struct skein_msg_socket *socket, const struct skein_msg *message, uint64_t peer_id)
{
    struct msg_entry *entry = msg_entry_open_cached(message);
    if (!entry)
        return;
    entry->message.peer = peer_id;
    msg_store_push(&socket->cache, entry);
    msg_store_trim(&socket->cache, socket->options.dedup_bytes_max);
}

/* A reply from the reader, which cannot wait. The peer is throttled, which bounds its queue. */
static void
answer_at_once(struct msg_peer *peer, uint32_t id, const struct skein_msg *reply)
{
    struct msg_outgoing out;
    if (peer->state != PEER_READY || peer->control.farewell_sent ||
        msg_outgoing_init(&out, peer->socket, reply) < 0)
        return;
    out.id = id;
    out.is_error = reply->status < 0;
    int rc = msg_peer_send(peer, &out);
    msg_outgoing_deinit(&out);
    if (rc < 0)
        msg_peer_fail(peer, rc, NULL);
}

void
msg_replies_on_resendable(struct msg_peer *peer, struct skein_msg *message)
{
    struct skein_msg_socket *socket = peer->socket;
    uint8_t key[KEY_BYTES];
    uint32_t id = message->internal.route_bytes_or_id;
    struct skein_msg pending = {.topic = key_of(peer->control.remote_id, id, key),
                                .status = STATUS_PENDING};
    struct msg_entry *entry = msg_store_find(&socket->cache, pending.topic);
    if (!entry) {
        remember(socket, &pending, peer->id);
        msg_peer_commit(peer, message);
        return;
    }
    msg_peer_refuse(peer, message, SKEIN_MSG_DROP_DUPLICATE);
    if (entry->message.status == STATUS_PENDING)
        entry->message.peer = peer->id;
    else
        answer_at_once(peer, id, &entry->message);
}

/* Keeps the reply for a repeat of its request. **Returns** the peer that waits for it, or NULL. */
static struct msg_peer *
remember_reply(struct skein_msg_socket *socket, uint64_t asker_id, uint64_t peer_id,
               const struct msg_outgoing *out)
{
    uint8_t key[KEY_BYTES];
    struct skein_msg reply = *out->message;
    reply.topic = key_of(asker_id, out->id, key);
    reply.status = out->is_error ? skein_msg_error(out->message) : 0;
    struct msg_entry *entry = msg_store_find(&socket->cache, reply.topic);
    if (entry) {
        peer_id = entry->message.peer;
        msg_store_delete(&socket->cache, entry);
    }
    remember(socket, &reply, peer_id);
    return msg_peer_find(socket, peer_id);
}

void
msg_replies_on_bad_request(struct msg_peer *peer, uint32_t id, int error)
{
    const char *text = error == -SKEIN_ECORRUPT ? "the request could not be decoded"
                                                : "the request exceeds message_bytes_max";
    struct skein_msg reply = skein_msg_of(text, strlen(text));
    reply.status = error;
    if (peer->extended)
        answer_at_once(peer, id, &reply);
}

/* ---- replying ---- */

/* One client that does not read must not hold up the replies to the others, so its queue may grow
 * beyond its own budget while the shared half of the socket's has room. */
static inline bool
has_room(const struct msg_peer *peer, size_t bytes)
{
    const struct skein_msg_socket *socket = peer->socket;
    return socket->stats.traffic.send_queue_bytes + bytes <= msg_peer_shared_bytes(peer) ||
           msg_peer_has_room(peer, bytes);
}

int
msg_replies_wait_for_room(struct msg_peer *peer, size_t bytes, uint64_t deadline_ns)
{
    struct skein_msg_socket *socket = peer->socket;
    bool hurried =
        socket->pattern == SKEIN_MSG_ROUTER && socket->options.overflow != SKEIN_MSG_OVERFLOW_BLOCK;
    int rc = 0;
    while (rc == 0 && peer->state == PEER_READY && !has_room(peer, bytes)) {
        uint64_t stalled_ns = msg_after(
            peer->wrote_ns, hurried ? ROUTER_PATIENCE_NS : socket->options.heartbeat_timeout_ns);
        if (stalled_ns <= skein_now_ns()) {
            if (hurried) {
                msg_stall_report(peer);
                return -ENOBUFS;
            }
            msg_peer_fail(peer, -ENOBUFS, "the peer has stopped reading its replies");
            break;
        }
        rc = msg_stall_wait(socket, peer, msg_min(deadline_ns, stalled_ns));
        if (rc == -SKEIN_ETIMEDOUT && stalled_ns < skein_deadline_nearest(deadline_ns))
            rc = 0;
    }
    return rc;
}

static int
send_error_as_text(struct msg_peer *peer, const struct msg_outgoing *out)
{
    struct skein_msg joined = skein_msg_of("ERROR: ", 7);
    const struct skein_bytes *text = &out->message->body;
    struct skein_bytes buffer =
        msg_buffer_alloc(peer->queue.buffers, joined.body.count + text->count);
    if (!buffer.buf)
        return -SKEIN_ENOMEM;
    frame_copy(frame_copy(msg_writable(buffer), joined.body.data, joined.body.count), text->data,
               text->count);
    buffer.count = joined.body.count + text->count;
    joined.body = buffer;
    struct msg_outgoing plain = {.message = &joined, .id = out->id, .route = out->route};
    int rc = msg_peer_send(peer, &plain);
    msg_outgoing_deinit(&plain);
    msg_unref(&buffer);
    return rc;
}

static __attribute__((noinline)) int
send_slowly(struct msg_peer *peer, struct msg_outgoing *out, uint64_t deadline_ns)
{
    struct skein_msg_socket *socket = peer->socket;
    int rc = msg_replies_wait_for_room(peer, out->queued_bytes, deadline_ns);
    if (rc < 0 && rc != -ENOBUFS)
        return rc;
    if (peer->control.resends) {
        struct msg_peer *latest = remember_reply(socket, peer->control.remote_id, peer->id, out);
        peer = latest ? latest : peer;
    }
    if (rc < 0) /* stop reading requests whose replies would be dropped too */
        peer->throttle.extra_bytes = 0;
    if (peer->state != PEER_READY || rc < 0) {
        msg_peer_count_sent(peer);
        msg_peer_count_drop(peer, rc < 0 ? SKEIN_MSG_DROP_NEWEST : SKEIN_MSG_DROP_DISCONNECTED, 1);
        return 0;
    }
    return out->is_error && !peer->extended ? send_error_as_text(peer, out)
                                            : msg_peer_send(peer, out);
}

/* The request is a copy that holds no reference to its peer, and that connection has ended. */
static int
send_to_departed(struct skein_msg_socket *socket, uint64_t peer_id, struct msg_outgoing *out)
{
    uint64_t asker_id = msg_control_resender_of(socket, peer_id);
    struct msg_peer *latest = asker_id ? remember_reply(socket, asker_id, peer_id, out) : NULL;
    if (latest)
        return msg_peer_send(latest, out);
    socket->stats.traffic.sent_count++;
    socket->stats.traffic.drop_counts[SKEIN_MSG_DROP_DISCONNECTED]++;
    return 0;
}

int
msg_replies_send(struct skein_msg_socket *socket, const struct skein_msg *request,
                 struct msg_outgoing *out, uint64_t deadline_ns)
{
    struct msg_peer *peer =
        request->identity ? msg_peer_of(request) : msg_peer_find(socket, request->peer);
    out->is_error = out->message->status < 0;
    if (MSG_UNLIKELY(peer && peer->sender.requests.count > 0))
        msg_held_on_reply(peer, request);
    if (MSG_UNLIKELY(!peer || peer->state != PEER_READY)) {
        struct msg_peer *successor = msg_router_successor(socket, request);
        peer = successor ? successor : peer;
    }
    if (!peer || peer->role == ROLE_ANSWER) {
        out->id = request->internal.route_bytes_or_id;
        out->route = request->internal.route;
    }
    if (MSG_UNLIKELY(!peer))
        return send_to_departed(socket, request->peer, out);
    if (peer->state == PEER_READY && !peer->control.resends && !out->is_error &&
        has_room(peer, out->queued_bytes))
        return msg_peer_send(peer, out);
    peer->refs++;
    int rc = send_slowly(peer, out, deadline_ns);
    msg_peer_unref(peer);
    return rc;
}

int
skein_msg_reply(struct skein_msg_socket *socket, const struct skein_msg *request,
                const struct skein_msg *reply, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (socket->pattern != SKEIN_MSG_REP && socket->pattern != SKEIN_MSG_RESPONDENT &&
        (socket->pattern != SKEIN_MSG_ROUTER || socket->options.raw))
        return -EOPNOTSUPP;
    /* The API for threads replies to copies, which have no identity. */
    if (request->identity ? msg_peer_of(request)->socket_id != socket->id
                          : request->internal.queued_bytes == 0)
        return -SKEIN_EINVALID;
    struct msg_outgoing out;
    int rc = socket->closing ? -SKEIN_ECLOSED : msg_outgoing_init(&out, socket, reply);
    if (rc < 0)
        return rc;
    rc = msg_replies_send(socket, request, &out, deadline_ns);
    msg_outgoing_deinit(&out);
    if (socket->pattern == SKEIN_MSG_ROUTER && rc == 0)
        msg_router_on_answer(socket, request->peer);
    if (rc == 0 && MSG_UNLIKELY(socket->yield_due))
        msg_socket_yield(socket, deadline_ns);
    return rc;
}
