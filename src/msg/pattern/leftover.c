/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a connection of a PUSH, DEALER or PAIR ends, its unwritten messages ("leftovers") go to the
 * next peer. The send queue is kept as it is, so normal sending pays nothing for this. Its frames
 * are decoded one message at a time, because the next peer may have another dialect or key.
 */
#include "base/mem.h"
#include "msg/pattern.h"
#include "msg/codec/compress.h"
#include "msg/peer/control.h"

struct leftover {
    struct skein_list link;
    struct msg_send_queue queue;
    size_t count; /* the number of messages, including `next` */
    size_t bytes; /* its share of the socket's send_queue_bytes */

    /* How the frames were encoded. */
    enum skein_msg_dialect dialect;
    bool asks, sp_ipc, sp_hops, encrypted;
    struct curve_session curve;

    /* The piece of the queue that is being decoded; `at` is the position. */
    struct skein_bytes piece;
    size_t at;
    struct skein_bytes plain; /* a decompressed body */
    uint64_t deadline_ns;     /* the deadline of the next message, or 0 */
    struct skein_bytes *parts;
    /* The next message's parts, including its body; 0 if it is not decoded yet. */
    size_t part_count, part_capacity;
};

/* ---- decoding this socket's own frames ---- */

/* Takes the next piece of the queue for decoding. **Returns** how many messages start in it. */
static size_t
take_piece(struct leftover *left)
{
    struct msg_piece piece = {0};
    size_t count = msg_send_queue_take(&left->queue, &piece, 1, SIZE_MAX);
    skein_assert(count == 1);
    msg_unref(&left->piece);
    left->piece = piece.bytes;
    left->at = 0;
    return piece.message_count;
}

/* Joins a message's large parts, which are queued as separate pieces, to the piece in which the
 * message starts. */
static void
join_continuations(struct leftover *left)
{
    const struct msg_piece *next = left->queue.pieces + left->queue.first;
    size_t count = 0, bytes = left->piece.count;
    for (; count < left->queue.count && next[count].message_count == 0; count++)
        bytes += next[count].bytes.count;
    if (count == 0)
        return;
    struct skein_bytes joined = msg_buffer_alloc(left->queue.buffers, bytes);
    if (!joined.buf)
        mem_exhausted("a queued message cannot be passed to the next peer");
    uint8_t *at = frame_copy(msg_writable(joined), left->piece.data, left->piece.count);
    while (count-- > 0) {
        take_piece(left);
        at = frame_copy(at, left->piece.data, left->piece.count);
    }
    msg_unref(&left->piece);
    left->piece = joined;
    left->piece.count = bytes;
}

/* Finds the next message's header. It skips the pieces in which no message starts, which hold
 * control frames or the rest of a half-written message. */
static const uint8_t *
find_header(struct leftover *left)
{
    if (left->at == left->piece.count) {
        while (take_piece(left) == 0)
            continue;
        join_continuations(left);
    }
    return left->piece.data + left->at;
}

static struct skein_bytes
take_body(struct leftover *left, size_t header_bytes, size_t count)
{
    left->at += header_bytes;
    skein_assert(count <= left->piece.count - left->at);
    left->at += count;
    return (struct skein_bytes){.data = left->piece.data + left->at - count, .count = count};
}

static void
add_part(struct leftover *left, const uint8_t *data, size_t count)
{
    mem_grow(&left->parts, &left->part_capacity, left->part_count, sizeof(left->parts[0]));
    left->parts[left->part_count++] = (struct skein_bytes){.data = data, .count = count};
}

static int
decode_native(struct leftover *left)
{
    struct frame frame = {0};
    struct skein_bytes body;
    left->deadline_ns = 0;
    do {
        frame_parse_msg(find_header(left), SIZE_MAX, &frame);
        body = take_body(left, frame.header_bytes, frame.body_bytes);
        if (frame.type == FRAME_CONTROL && frame.flags == CONTROL_DEADLINE)
            left->deadline_ns = frame_load(body.data + 8, 8);
    } while (frame.type != FRAME_DATA);
    unsigned kind = frame.flags & ~(FRAME_FLAG_PARTS | FRAME_FLAG_TRACE | FRAME_FLAG_ERROR);
    if (kind != COMPRESS_NONE) {
        struct skein_bytes plain;
        int rc = compress_decode(kind, body.data, body.count, INT32_MAX, &plain);
        if (rc < 0)
            return rc;
        body = left->plain = plain;
    }
    if (!(frame.flags & FRAME_FLAG_PARTS)) {
        add_part(left, body.data, body.count);
        return 0;
    }
    for (size_t at = 0; at < body.count; at += 4 + frame_load(body.data + at, 4))
        add_part(left, body.data + at + 4, frame_load(body.data + at, 4));
    left->part_count -= (frame.flags & FRAME_FLAG_TRACE) != 0;
    return 0;
}

static int
decode_sp(struct leftover *left)
{
    struct frame frame = {0};
    size_t prefix_bytes = left->asks || left->sp_hops ? 4 : 0;
    frame_parse_sp(find_header(left), SIZE_MAX, left->sp_ipc, &frame);
    struct skein_bytes body =
        take_body(left, frame.header_bytes + prefix_bytes, frame.body_bytes - prefix_bytes);
    add_part(left, body.data, body.count);
    return 0;
}

static int
decode_zmtp(struct leftover *left)
{
    size_t envelope_count = left->asks ? 2 : 0;
    for (bool more = true; more;) {
        struct frame frame = {0};
        frame_parse_zmtp(find_header(left), SIZE_MAX, &frame);
        struct skein_bytes part = take_body(left, frame.header_bytes, frame.body_bytes);
        size_t overhead = left->encrypted ? CURVE_OVERHEAD_BYTES : 0;
        unsigned flags = frame.flags;
        if (left->encrypted) {
            int opened = curve_open(&left->curve, msg_writable(part), part.count);
            skein_assert(opened >= 0);
            flags = (opened & CURVE_FLAG_MORE ? ZMTP_FLAG_MORE : 0) |
                    (opened & CURVE_FLAG_COMMAND ? ZMTP_FLAG_COMMAND : 0);
        }
        if (flags & ZMTP_FLAG_COMMAND)
            continue;
        if (envelope_count > 0)
            envelope_count--;
        else
            add_part(left, part.data + overhead, part.count - overhead);
        more = flags & ZMTP_FLAG_MORE;
    }
    return 0;
}

static int
decode(struct leftover *left)
{
    if (left->dialect == SKEIN_MSG_DIALECT_MSG)
        return decode_native(left);
    return left->dialect == SKEIN_MSG_DIALECT_SP ? decode_sp(left) : decode_zmtp(left);
}

/* ---- keeping and sending ---- */

static bool
is_worth_keeping(const struct msg_peer *peer)
{
    enum skein_msg_pattern pattern = peer->socket->pattern;
    /* A listening PAIR keeps no leftovers, because its next client may be somebody else. Nor does a
     * raw DEALER keep requests, because their envelopes are deleted when the connection ends. */
    return pattern == SKEIN_MSG_PUSH || (pattern == SKEIN_MSG_DEALER && !peer->keeps_envelopes) ||
           (pattern == SKEIN_MSG_PAIR && !peer->endpoint->place.listens);
}

void
msg_leftovers_keep(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    size_t count = msg_send_queue_message_count(&peer->queue);
    if (count == 0 || !is_worth_keeping(peer))
        return;
    struct leftover *left = mem_alloc(sizeof(*left));
    *left = (struct leftover){.queue = peer->queue,
                              .count = count,
                              .bytes = peer->queue.bytes,
                              .dialect = peer->dialect,
                              .asks = peer->role == ROLE_ASK,
                              .sp_ipc = peer->sp_ipc,
                              .sp_hops = peer->sp_hops,
                              .encrypted = peer->zmtp && peer->zmtp->encrypted};
    if (left->encrypted) { /* decrypt the queue as the other side would */
        left->curve = peer->zmtp->curve;
        left->curve.is_server = !left->curve.is_server;
        left->curve.received_nonce = 0;
    }
    peer->traffic.send_queue_bytes -= left->bytes;
    peer->queue = (struct msg_send_queue){.buffers = left->queue.buffers};
    /* These leftovers go first. Any others were still waiting when this peer got its messages, so
     * they are newer. */
    list_push_front(&socket->leftovers.queues, &left->link);
    socket->leftovers.go_first = true;
    /* A closing socket now has more to send to its other peers, so it must announce the close to
     * them again afterwards. */
    for (size_t i = 0; socket->closing && i < socket->peers.count; i++)
        socket->peers.ready[i]->control.farewell_sent &= socket->peers.ready[i]->shut_down;
}

static void
leftover_close(struct skein_msg_socket *socket, struct leftover *left)
{
    socket->stats.traffic.send_queue_bytes -= left->bytes;
    list_remove(&left->link);
    msg_send_queue_deinit(&left->queue);
    msg_unref(&left->piece);
    msg_unref(&left->plain);
    if (left->encrypted)
        curve_session_deinit(&left->curve);
    mem_free(left->parts);
    mem_free(left);
}

static int
send_next(struct skein_msg_socket *socket, struct leftover *left)
{
    int rc = left->part_count > 0 ? 0 : decode(left);
    if (rc < 0)
        return rc;
    skein_assert(left->part_count > 0);
    struct skein_msg message = {.body = left->parts[0],
                                .parts = left->parts + 1,
                                .part_count = (uint32_t)left->part_count - 1,
                                .deadline_ns = left->deadline_ns};
    struct msg_outgoing out;
    if ((rc = msg_outgoing_init(&out, socket, &message)) < 0)
        return rc;
    socket->leftovers.go_first = false;
    rc = msg_deal(socket, &out, SKEIN_MSG_NOW);
    socket->leftovers.go_first = true;
    msg_outgoing_deinit(&out);
    /* The message was already counted when it was first sent. */
    socket->stats.traffic.sent_count -= rc == 0;
    return rc;
}

void
msg_leftovers_pump(struct skein_msg_socket *socket)
{
    struct msg_leftovers *leftovers = &socket->leftovers;
    if (!leftovers->go_first)
        return;
    bool yield_due = socket->yield_due;
    while (!list_is_empty(&leftovers->queues)) {
        struct leftover *left = LIST_ENTRY(leftovers->queues.next, struct leftover, link);
        int rc = send_next(socket, left);
        if (rc == -SKEIN_EAGAIN || rc == -SKEIN_ECLOSED) /* no peer has room */
            break;
        socket->stats.traffic.drop_counts[SKEIN_MSG_DROP_DISCONNECTED] += rc < 0;
        size_t bytes = left->queue.bytes + left->piece.count - left->at;
        socket->stats.traffic.send_queue_bytes -= left->bytes - bytes;
        left->bytes = bytes;
        left->part_count = 0;
        msg_unref(&left->plain);
        if (--left->count == 0)
            leftover_close(socket, left);
    }
    socket->yield_due = yield_due;
    leftovers->go_first = !list_is_empty(&leftovers->queues);
    if (!leftovers->go_first) {
        skein_wake_all(&socket->room);
        skein_wake_all(&socket->changed);
    }
}

void
msg_leftovers_deinit(struct skein_msg_socket *socket)
{
    list_for_each_safe (link, &socket->leftovers.queues) {
        struct leftover *left = LIST_ENTRY(link, struct leftover, link);
        socket->stats.traffic.drop_counts[SKEIN_MSG_DROP_CLOSED] += left->count;
        socket->report.unsent_count += left->count;
        leftover_close(socket, left);
    }
    socket->leftovers.go_first = false;
}
