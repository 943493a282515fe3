/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Raw ROUTER and DEALER sockets, which expose ZeroMQ's envelopes as parts of the message in every
 * dialect. A ROUTER turns the dialect's form of a request's return address into parts, and back. In
 * the dialects other than ZMTP, a DEALER cannot pass parts through a REP, so it keeps each envelope
 * until the reply arrives.
 */
#include <errno.h>

#include "base/mem.h"
#include "msg/pattern.h"
#include "msg/codec/error.h"
#include "msg/codec/trace.h"

/* A generated routing id consists of a zero byte and the peer's number. */
#define GENERATED_ID_BYTES 9
#define ID_BYTES 4
#define KEY_BYTES 12
#define SWEEP_NS (100 * MS_NS)
/* The flag of an error reply that a proxy has made itself. */
#define MSG_GIVEN_UP 0x20000000u

/* **Returns** a view of @message without its first @count parts. */
static struct skein_msg
rest_of(const struct skein_msg *message, uint32_t count)
{
    skein_assert(count <= message->part_count);
    return (struct skein_msg){.body = msg_part_at(message, count),
                              .parts = count > 0 ? message->parts + count : message->parts,
                              .part_count = message->part_count - count,
                              .status = skein_msg_error(message),
                              .deadline_ns = message->deadline_ns,
                              .flags =
                                  message->flags & (MSG_TRACE_TO_SEND | SKEIN_MSG_SHARE_PARTS)};
}

/* Finds the end of the envelope, which is the first empty part from @first on. **Returns** the
 * index after that part, or 0 if there is no such part with a body after it. */
static uint32_t
envelope_end(const struct skein_msg *message, uint32_t first)
{
    for (uint32_t i = first; i < message->part_count && i - first < MSG_ENVELOPE_PART_COUNT_MAX;
         i++)
        if (msg_part_at(message, i).count == 0)
            return i + 1;
    return 0;
}

/* Inserts copies of the @count parts in @heads at the front of a received message. @count is at
 * least 1. */
static void
prepend(struct msg_peer *peer, struct skein_msg *message, const struct skein_bytes *heads,
        size_t count)
{
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++)
        bytes += heads[i].count;
    struct skein_bytes buffer = msg_buffer_alloc(peer->queue.buffers, bytes);
    if (!buffer.buf)
        mem_exhausted("the envelope of a received message cannot be copied");
    size_t old_count = message->part_count + ((message->flags & MSG_TRACE_RECEIVED) != 0);
    struct skein_bytes *parts = mem_alloc((count + old_count) * sizeof(parts[0]));
    parts[count - 1] = message->body;
    for (size_t i = 0; i < old_count; i++)
        parts[count + i] = message->parts[i];
    uint8_t *at = msg_writable(buffer);
    for (size_t i = 0; i < count; i++) {
        *(i == 0 ? &message->body : &parts[i - 1]) = msg_view(buffer.buf, at, heads[i].count);
        at = frame_copy(at, heads[i].data, heads[i].count);
    }
    msg_unref(&buffer);
    mem_free((void *)(uintptr_t)message->parts);
    message->parts = parts;
    message->part_count += (uint32_t)count;
    message->internal.queued_bytes += (uint32_t)(bytes + count * sizeof(parts[0]));
}

/* ---- ROUTER ---- */

void
msg_raw_wrap(struct skein_msg *message)
{
    struct msg_peer *peer = msg_peer_of(message);
    struct skein_bytes heads[1 + MSG_ENVELOPE_PART_COUNT_MAX] = {peer->routing_id};
    uint8_t generated[GENERATED_ID_BYTES] = {0}, id[ID_BYTES];
    uint32_t route_bytes = message->internal.route_bytes_or_id;
    size_t count = 1;
    if (peer->routing_id.count == 0) {
        frame_store(generated + 1, peer->id, 8);
        heads[0] = skein_bytes_static(generated, sizeof(generated));
    }
    if (peer->role == ROLE_ANSWER && peer->dialect == SKEIN_MSG_DIALECT_ZMTP) {
        count += msg_zmtp_route_split(peer, message->internal.route, route_bytes, heads + 1);
    } else if (peer->role == ROLE_ANSWER) {
        frame_store(id, message->internal.route_bytes_or_id, ID_BYTES);
        heads[1] = peer->dialect == SKEIN_MSG_DIALECT_SP
                       ? skein_bytes_static(message->internal.route, route_bytes)
                       : skein_bytes_static(id, ID_BYTES);
        count = 3;
    }
    prepend(peer, message, heads, count);
    message->topic = (struct skein_bytes){0};
    message->internal.route = NULL;
    message->internal.route_bytes_or_id = 0;
}

/* Turns the @count parts of an envelope back into the dialect's form of a request's return
 * address. */
static int
restore_request(const struct msg_peer *peer, const struct skein_bytes *envelope, size_t count,
                struct skein_msg *request, struct skein_bytes *out_buffer)
{
    struct skein_bytes route = envelope[0];
    if (peer->dialect == SKEIN_MSG_DIALECT_MSG) {
        if (count != 2 || route.count != ID_BYTES)
            return -SKEIN_EINVALID;
        request->internal.route_bytes_or_id = (uint32_t)frame_load(route.data, ID_BYTES);
        return 0;
    }
    if (peer->dialect == SKEIN_MSG_DIALECT_ZMTP) {
        route = *out_buffer = msg_zmtp_route_join(peer, envelope, count);
        if (!route.buf)
            return -SKEIN_ENOMEM;
    } else if (count != 2 || route.count % ID_BYTES != 0 || route.count > MSG_SP_ROUTE_BYTES_MAX) {
        return -SKEIN_EINVALID;
    }
    request->internal.route = route.data;
    request->internal.route_bytes_or_id = (uint32_t)route.count;
    return 0;
}

int
msg_raw_route(struct skein_msg_socket *socket, const struct skein_msg *message,
              uint64_t deadline_ns)
{
    struct skein_bytes name = message->body, buffer = {0};
    if (message->part_count == 0)
        return -SKEIN_EINVALID;
    struct msg_peer *peer = name.count == GENERATED_ID_BYTES && name.data[0] == 0
                                ? msg_peer_find(socket, frame_load(name.data + 1, 8))
                                : msg_router_find(socket, name);
    if (!peer)
        return -SKEIN_ENOTFOUND;
    bool answers = peer->role == ROLE_ANSWER;
    uint32_t skipped = answers ? envelope_end(message, 1) : 1;
    if (skipped == 0)
        return -SKEIN_EINVALID;
    /* A client that expects no replies reads none, and a queue full of errors would throttle it. */
    if (MSG_UNLIKELY(message->flags & MSG_GIVEN_UP) &&
        peer->traffic.send_queue_bytes > socket->options.peer_send_bytes_max / 2) {
        msg_peer_count_sent(peer);
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_NEWEST, 1);
        return 0;
    }
    struct skein_msg rest = rest_of(message, skipped), request = {.peer = peer->id};
    struct msg_outgoing out;
    rest.peer = peer->id;
    int rc = msg_outgoing_init(&out, socket, &rest);
    if (rc < 0)
        return rc;
    /* An error reaches a DEALER as an error too, or else with the prefix that marks its text. */
    if (!answers && rest.status < 0 && (peer->extended || rest.part_count == 0))
        rc = msg_replies_send(socket, &request, &out, deadline_ns);
    else if (!answers)
        rc = msg_router_send(socket, &out, deadline_ns);
    else if ((rc = restore_request(peer, message->parts, skipped - 1, &request, &buffer)) == 0)
        rc = msg_replies_send(socket, &request, &out, deadline_ns);
    msg_outgoing_deinit(&out);
    msg_unref(&buffer);
    return rc;
}

void
msg_raw_refuse(struct skein_msg_socket *router, const struct skein_msg *message)
{
    static const char text[] = "the request or its reply exceeds the proxy's message_bytes_max";
    struct skein_bytes parts[1 + MSG_ENVELOPE_PART_COUNT_MAX];
    uint32_t count = (uint32_t)msg_max(envelope_end(message, 1), 1);
    for (uint32_t i = 1; i < count; i++)
        parts[i - 1] = msg_part_at(message, i);
    parts[count - 1] = skein_bytes_static(text, sizeof(text) - 1);
    struct skein_msg error = {
        .body = message->body, .parts = parts, .part_count = count, .flags = MSG_GIVEN_UP};
    msg_error_attach(&error, SKEIN_ETOOBIG);
    (void)!msg_raw_route(router, &error, SKEIN_MSG_NOW); /* the client may be gone or stuck */
}

/* ---- DEALER ---- */

static struct skein_bytes
key_of(const struct msg_peer *peer, uint32_t id, uint8_t key[KEY_BYTES])
{
    frame_store(frame_store(key, peer->id, 8), id, ID_BYTES);
    return skein_bytes_static(key, KEY_BYTES);
}

static bool
has_room_for_envelope(const struct skein_msg_socket *socket)
{
    return socket->cache.count < socket->options.request_count_max &&
           socket->cache.bytes <= socket->options.send_bytes_max / 2;
}

static void
forget_envelope(struct skein_msg_socket *socket, struct msg_entry *entry)
{
    struct msg_peer *peer = msg_peer_find(socket, entry->message.peer);
    if (peer)
        peer->envelopes.count--;
    hash_table_remove(&socket->cache_by_peer, entry);
    msg_store_delete(&socket->cache, entry);
}

/* **Returns** how many requests were sent to @peer after the request @id. */
static uint32_t
count_after(const struct msg_peer *peer, uint32_t id)
{
    return (peer->sequence - id) & INT32_MAX;
}

/* Deletes the envelopes of expired requests, which workers skip without a reply. **Returns** the
 * time for the next sweep. */
static uint64_t
sweep_expired_envelopes(struct skein_msg_socket *socket)
{
    uint64_t now_ns = skein_now_ns(), next_ns = SKEIN_NEVER;
    list_for_each_safe (link, &socket->cache.entries) {
        struct msg_entry *entry = LIST_ENTRY(link, struct msg_entry, link);
        if (entry->message.deadline_ns <= now_ns)
            forget_envelope(socket, entry);
        else
            next_ns = msg_min(next_ns, entry->message.deadline_ns);
    }
    return msg_max(next_ns, now_ns + SWEEP_NS);
}

/* Puts the envelope of @entry in front of its reply, and forgets it. */
static void
return_envelope(struct msg_peer *peer, struct skein_msg *reply, struct msg_entry *entry)
{
    struct skein_bytes heads[MSG_ENVELOPE_PART_COUNT_MAX];
    for (uint32_t i = 0; i < entry->id; i++)
        heads[i] = msg_part_at(&entry->message, i);
    if (entry->id > 0)
        prepend(peer, reply, heads, entry->id);
    forget_envelope(peer->socket, entry);
}

/* Answers the request of @entry with an error, in the name of @worker. @text is static. */
static void
give_up(struct msg_peer *worker, struct msg_entry *entry, uint32_t code, const char *text)
{
    struct skein_msg *reply = msg_inbox_begin(worker->lane, skein_bytes_static(text, strlen(text)));
    reply->flags = worker->socket->is_proxied ? MSG_GIVEN_UP : 0;
    msg_error_attach(reply, code);
    return_envelope(worker, reply, entry);
    msg_peer_commit(worker, reply);
}

/* Whether requests queue at @worker, so that one more would only wait there. */
static bool
has_backlog(const struct msg_peer *worker, uint64_t now_ns)
{
    return worker->control.peer_is_busy ||
           (worker->traffic.send_queue_bytes > 0 && worker->wrote_ns + SWEEP_NS <= now_ns);
}

/*
 * A REP need not answer, so envelopes pile up, and at their limit the oldest request gets an error.
 * But the limit is also reached when requests merely queue at the workers, and then the sender has
 * to wait. So the oldest request is given up at once only if its worker has passed over most of its
 * unanswered requests by answering a later one. Otherwise its worker must have answered nothing for
 * timeout_ns, and @next, which is to get the new request, must be ready for more work.
 * **Returns** 0 if another envelope can be kept, or else when to try again.
 */
static uint64_t
make_room_for_envelope(struct skein_msg_socket *socket, const struct msg_peer *next)
{
    if (has_room_for_envelope(socket))
        return 0;
    uint64_t now_ns = skein_now_ns();
    if (socket->sweep_ns <= now_ns)
        socket->sweep_ns = sweep_expired_envelopes(socket);
    while (!has_room_for_envelope(socket)) {
        struct msg_entry *oldest = msg_store_oldest(&socket->cache);
        struct msg_peer *worker = msg_peer_find(socket, oldest->message.peer);
        if (!worker) /* its connection is ending, which answers all its requests */
            return now_ns + SWEEP_NS;
        if (count_after(worker, worker->envelopes.answered_id) > worker->envelopes.count / 2) {
            uint64_t since_ns = msg_max(oldest->stamp_us * 1000, worker->envelopes.answered_ns);
            uint64_t until_ns = msg_after(since_ns, socket->options.timeout_ns);
            if (until_ns > now_ns)
                return msg_min(until_ns, socket->sweep_ns);
            if (has_backlog(next, now_ns))
                return now_ns + SWEEP_NS;
        }
        /* The errors count against the budget for received messages, as replies do. */
        if (worker->traffic.recv_queue_bytes >= worker->recv_bytes_max)
            return now_ns + MS_NS;
        give_up(worker, oldest, SKEIN_ETIMEDOUT,
                "the proxy has too many unanswered requests, and gave this one up");
    }
    return 0;
}

static int
ask(struct msg_peer *peer, const struct skein_msg *message)
{
    struct skein_msg_socket *socket = peer->socket;
    /* Without an empty part, the first part alone is the envelope, because Skein's own DEALER sends
     * no empty part after a ROUTER's routing id. */
    uint32_t count = envelope_end(message, 0);
    if (count == 0 && message->part_count > 0)
        count = 1;
    struct skein_msg rest = rest_of(message, count);
    struct msg_outgoing out;
    int rc = msg_outgoing_init(&out, socket, &rest);
    if (rc < 0)
        return rc;
    out.id = peer->sequence = peer->sequence % INT32_MAX + 1;
    uint8_t key[KEY_BYTES];
    struct skein_msg envelope = {.topic = key_of(peer, out.id, key)};
    if (count > 0) {
        envelope.body = message->body;
        envelope.parts = message->parts;
        envelope.part_count = count - 1;
    }
    struct msg_entry *entry = msg_entry_open(&envelope);
    rc = entry ? msg_peer_send_work(peer, &out, message->deadline_ns) : -SKEIN_ENOMEM;
    msg_outgoing_deinit(&out);
    if (rc < 0) {
        msg_entry_close(entry);
        return rc;
    }
    /* Ids wrap around, so an old entry may exist. */
    struct msg_entry *stale = msg_store_find(&socket->cache, envelope.topic);
    if (stale)
        forget_envelope(socket, stale);
    entry->id = count;
    entry->stamp_us = skein_coarse_now_ns() / 1000;
    entry->message.peer = peer->id;
    bool expires = socket->settings.send_deadlines && message->deadline_ns != 0;
    entry->message.deadline_ns = expires ? message->deadline_ns : SKEIN_NEVER;
    socket->sweep_ns = msg_min(socket->sweep_ns, entry->message.deadline_ns);
    msg_store_push(&socket->cache, entry);
    hash_table_add(&socket->cache_by_peer, entry);
    peer->envelopes.count++;
    peer->keeps_envelopes = true;
    return 0;
}

int
msg_raw_deal(struct skein_msg_socket *socket, struct msg_outgoing *out, uint64_t deadline_ns)
{
    for (;;) {
        struct msg_peer *peer = NULL;
        int rc = 0;
        while (rc == 0 && !(peer = msg_next_peer(socket, out->queued_bytes)))
            rc = msg_stall_wait(socket, NULL, deadline_ns);
        if (rc < 0)
            return rc;
        if (peer->role != ROLE_ASK)
            return msg_peer_send_work(peer, out, out->message->deadline_ns);
        uint64_t until_ns = make_room_for_envelope(socket, peer);
        if (until_ns == 0)
            return ask(peer, out->message);
        rc = msg_socket_wait(socket, &socket->room, msg_min(until_ns, deadline_ns));
        if (rc < 0 && (rc != -SKEIN_ETIMEDOUT || until_ns >= skein_deadline_nearest(deadline_ns)))
            return rc;
    }
}

void
msg_raw_on_reply(struct msg_peer *peer, struct skein_msg *message, uint32_t id)
{
    struct skein_msg_socket *socket = peer->socket;
    uint8_t key[KEY_BYTES];
    struct msg_entry *entry = msg_store_find(&socket->cache, key_of(peer, id, key));
    peer->envelopes.answered_ns = skein_coarse_now_ns();
    if (count_after(peer, id) < count_after(peer, peer->envelopes.answered_id))
        peer->envelopes.answered_id = id;
    if (!entry && socket->options.raw) {
        msg_peer_refuse(peer, message, SKEIN_MSG_DROP_LATE);
        return;
    }
    if (entry) {
        return_envelope(peer, message, entry);
        msg_wake_all(&socket->room);
    }
    msg_peer_commit(peer, message);
}

void
msg_raw_on_peer_end(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    if (!peer->keeps_envelopes)
        return;
    uint64_t now_ns = skein_now_ns();
    for (struct msg_entry *entry;
         (entry = hash_table_find(&socket->cache_by_peer, peer->id, NULL));) {
        if (socket->closing || entry->message.deadline_ns <= now_ns)
            forget_envelope(socket, entry);
        else
            give_up(peer, entry, ECONNRESET, "the connection to the worker ended before its reply");
    }
    msg_wake_all(&socket->room);
}
