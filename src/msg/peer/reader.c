/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills a peer's receive buffer. Messages are parsed in place and keep the buffer alive. The buffer
 * grows with the traffic and shrinks when the peer goes idle.
 */
#include "msg/inbox.h"
#include "msg/stats.h"
#include "msg/transport/inproc.h"
#include "msg/wire/dialect.h"

#define BUFFER_BYTES_MIN ((size_t)1024)
#define IDLE_NS (100 * MSG_MS)
/* From this size, reads end where a message is expected to, so no part of one has to be moved. */
#define LARGE_BYTES ((size_t)8 << 10)
#define LARGE_BUFFER_BYTES ((size_t)256 << 10)

static size_t
unread_bytes(const struct msg_input *input)
{
    return (size_t)((uintptr_t)input->end - (uintptr_t)input->at);
}

static void
use_buffer(struct msg_input *input, struct skein_bytes buffer, size_t filled_bytes)
{
    msg_unref(&input->buffer);
    input->buffer = buffer;
    input->at = msg_writable(buffer);
    input->end = input->at + filled_bytes;
    input->limit = input->at + buffer.count;
}

/* Moves the unread bytes to a new buffer of at least @bytes. */
static int
replace_buffer(struct msg_peer *peer, size_t bytes)
{
    struct msg_input *input = &peer->input;
    size_t count = unread_bytes(input);
    struct skein_bytes buffer = msg_buffer_alloc(peer->queue.buffers, bytes);
    if (!buffer.buf)
        return msg_peer_fail(peer, -SKEIN_ENOMEM, "no memory for a buffer of %zu bytes", bytes);
    frame_copy(msg_writable(buffer), input->at, count);
    use_buffer(input, buffer, count);
    return 0;
}

int
msg_reader_unread(struct msg_peer *peer, uint8_t byte)
{
    if (replace_buffer(peer, BUFFER_BYTES_MIN) < 0)
        return peer->error;
    *peer->input.end++ = byte;
    return 0;
}

/* **Returns** how many bytes to read at input->end; 0 if the peer has failed. */
static size_t
make_room(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    size_t expected = input->need_bytes, wanted = input->buffer_bytes;
    if (expected < LARGE_BYTES && unread_bytes(input) == 0 && input->message_bytes >= LARGE_BYTES)
        expected = msg_min(input->message_bytes, LARGE_BUFFER_BYTES);
    bool large = expected >= LARGE_BYTES;
    if (large && wanted < 4 * expected)
        wanted = msg_min(4 * expected, LARGE_BUFFER_BYTES);
    if (input->buffer.buf && input->at == input->end && input->buffer.buf->refs == 1)
        input->at = input->end = msg_writable(input->buffer);
    bool fits = input->buffer.buf && (size_t)(input->limit - input->at) >= expected &&
                (large || (size_t)(input->limit - input->end) >= wanted / 4);
    if (!fits && replace_buffer(peer, wanted > expected ? wanted : expected) < 0)
        return 0;
    size_t span = (size_t)(input->limit - input->at);
    return (large ? span - span % expected : span) - unread_bytes(input);
}

static void
on_end(struct msg_peer *peer, ssize_t result)
{
    if (result < 0)
        msg_peer_fail(peer, (int)result, NULL);
    else if (peer->shut_down)
        msg_peer_fail(peer, -SKEIN_ECLOSED, "the socket was closed");
    else if (unread_bytes(&peer->input) > 0)
        msg_peer_fail(peer, -SKEIN_EPROTO, "the connection ended in the middle of a message");
    else if (!peer->endpoint->place.listens && peer->traffic.received_bytes == 0 &&
             peer->dialect == SKEIN_MSG_DIALECT_MSG)
        msg_peer_fail(peer, -SKEIN_EEOF,
                      "the peer closed the connection; check its pattern, dialect and token");
    else
        msg_peer_fail(peer, -SKEIN_EEOF, "the peer closed the connection");
}

/* Gives a large buffer back, unless a large message is arriving in it. */
static void
on_idle(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    input->buffer_bytes = BUFFER_BYTES_MIN;
    input->message_bytes = 0;
    if (input->need_bytes <= BUFFER_BYTES_MIN)
        (void)replace_buffer(peer, BUFFER_BYTES_MIN);
}

/* **Returns** how many bytes were added. */
static size_t
read_stream(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    size_t room = make_room(peer);
    if (room == 0)
        return 0;
    bool may_shrink = input->buffer.count > BUFFER_BYTES_MIN &&
                      (input->need_bytes <= BUFFER_BYTES_MIN || input->message_bytes > 0);
    ssize_t n = skein_stream_read(peer->stream, input->end, room,
                                  may_shrink ? skein_coarse_now_ns() + IDLE_NS : SKEIN_NEVER);
    if (n == -SKEIN_ETIMEDOUT && may_shrink)
        on_idle(peer);
    else if (n <= 0)
        on_end(peer, n);
    if (n <= 0)
        return 0;
    input->end += n;
    if ((size_t)n >= input->buffer_bytes / 2)
        input->buffer_bytes = msg_min(4 * input->buffer_bytes, peer->socket->read_bytes_max);
    return (size_t)n;
}

/* Parses the sender's own buffers. They end between frames or between a header and a large body,
 * except for the byte that told the dialect. */
static size_t
read_inproc(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    struct skein_bytes piece;
    size_t count = unread_bytes(input);
    if (count == 0) {
        msg_unref(&input->buffer);
        input->at = input->end = input->limit = NULL;
    }
    ssize_t n = msg_inproc_take(peer->stream, &piece);
    if (n <= 0) {
        on_end(peer, n);
        return 0;
    }
    if (count == 0) {
        use_buffer(input, piece, piece.count);
    } else if (peer->state == PEER_FAILED || !msg_native_consume_split(peer, piece)) {
        if (replace_buffer(peer, count + piece.count) == 0)
            input->end = frame_copy(input->end, piece.data, piece.count);
        msg_unref(&piece);
    }
    return (size_t)n;
}

static void
wait_for_budget(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    bool shared = socket->stats.traffic.recv_queue_bytes >= socket->options.recv_bytes_max;
    peer->paused = true;
    int rc = skein_wait(shared ? &socket->inbox.drained : &peer->resumed, SKEIN_NEVER);
    peer->paused = false;
    peer->control.silent_ns = 0;
    if (rc < 0)
        msg_peer_fail(peer, rc, NULL);
}

static void
consume(struct msg_peer *peer)
{
    peer->input.read_ns = skein_coarse_now_ns();
    if (peer->dialect == SKEIN_MSG_DIALECT_MSG)
        msg_native_consume(peer);
    else if (peer->dialect == SKEIN_MSG_DIALECT_SP)
        msg_sp_consume(peer);
    else
        msg_zmtp_consume(peer);
    msg_stats_flush_latency(peer);
    if (MSG_UNLIKELY(peer->socket->closing))
        msg_inbox_discard(peer->socket);
}

void
msg_reader_run(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    bool inproc = peer->dialect == SKEIN_MSG_DIALECT_MSG && msg_inproc_is(peer->stream);
    size_t batch_bytes = 0;
    peer->input.buffer_bytes = BUFFER_BYTES_MIN;
    while (peer->state != PEER_FAILED) {
        consume(peer);
        if (peer->state == PEER_FAILED)
            break;
        if (peer->input.need_bytes == 0) {
            if (!msg_peer_may_read(peer))
                wait_for_budget(peer);
            continue;
        }
        /* The application takes a batch while it is in the processor's cache. */
        if (batch_bytes >= socket->read_bytes_max / 2) {
            batch_bytes = 0;
            skein_yield();
        }
        size_t n = inproc ? read_inproc(peer) : read_stream(peer);
        if (n == 0)
            continue;
        batch_bytes += n;
        peer->control.silent_ns = 0;
        peer->traffic.received_bytes += n;
        socket->stats.traffic.received_bytes += n;
        msg_stats_sample(peer);
    }
}
