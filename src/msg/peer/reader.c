/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills a peer's receive buffer. Messages are parsed in place and keep the buffer alive. The buffer
 * grows with the traffic and shrinks when the peer goes idle.
 */
#include <errno.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"
#include "msg/peer/neighbour.h"
#include "msg/peer/target.h"
#include "msg/stats.h"
#include "msg/transport/inproc.h"
#include "msg/dialect.h"

#define BUFFER_BYTES_MIN ((size_t)1024)
#define IDLE_NS (100 * MS_NS)
/* From this message size, a read stops at the expected end of a message, so that no partial message
 * has to be copied to another buffer. */
#define LARGE_BYTES MSG_LARGE_BYTES
#define LARGE_BUFFER_BYTES MSG_BUFFER_SHARED_BYTES
/* After this many bulk messages of one size, a read may take several at once. */
#define STEADY_COUNT 16
/* A message above this size needs a reservation in the socket's budget before it is read. */
#define UNRESERVED_BYTES_MAX ((size_t)64 << 10)
/* let_threads_catch_up explains these. */
#define LEAD_BYTES_MAX ((size_t)256 << 10)
#define LEAD_WAIT_NS MS_NS
#define BEHIND_NS (100 * MS_NS)
#define PROGRESS_NS (500 * MS_NS)
#define RESERVE_RETRY_NS (250 * MS_NS)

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

void
msg_input_drop_runs(struct msg_input *input)
{
    for (size_t i = 0; i < input->run_count; i++)
        msg_unref(&input->runs[i]);
    mem_free(input->runs);
    input->runs = NULL;
    input->run_count = input->run_capacity = input->run_bytes = 0;
}

static bool
is_within_message(const struct msg_input *input)
{
    return unread_bytes(input) > 0 || input->run_count > 0;
}

/* Whether the next messages will probably have the size of the last, and share a buffer. */
static bool
is_steady(const struct msg_peer *peer)
{
    const struct msg_input *input = &peer->input;
    return input->repeat_count >= STEADY_COUNT && input->message_bytes <= LARGE_BUFFER_BYTES / 2 &&
           (input->need_bytes < LARGE_BYTES || input->need_bytes == input->message_bytes) &&
           !msg_target_is_expected(peer->socket);
}

/* Prepares the buffer for a bulk message. The read is limited to end just after that message, with
 * enough for the next header, because bytes beyond it may have to be copied to another buffer.
 * **Returns** as make_room. */
static size_t
make_room_for_bulk(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    size_t count = unread_bytes(input), wanted = input->need_bytes + BUFFER_BYTES_MIN;
    bool begins = count <= 2 * BUFFER_BYTES_MIN;
    /* Replace a buffer that is much too large, because a message keeps its whole buffer alive. */
    bool wasteful = begins && input->buffer.count > msg_max(LARGE_BUFFER_BYTES, 3 * wanted);
    if (begins && !msg_buffer_is_shared(input->buffer.buf)) {
        input->at = memmove(msg_writable(input->buffer), input->at, count);
        input->end = input->at + count;
    }
    if ((wasteful || (size_t)(input->limit - input->at) < input->need_bytes) &&
        replace_buffer(peer, wanted) < 0)
        return 0;
    return msg_min((size_t)(input->limit - input->at), wanted) - count;
}

/* Prepares the receive buffer for the next read. **Returns** how many bytes to read at input->end;
 * 0 if the peer has failed. */
static size_t
make_room(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    size_t expected = input->need_bytes, wanted = input->buffer_bytes;
    if (msg_max(expected, input->message_bytes) >= MSG_BULK_BYTES && !is_steady(peer)) {
        if (expected >= MSG_BULK_BYTES)
            return make_room_for_bulk(peer);
    } else if (expected < LARGE_BYTES && input->message_bytes >= LARGE_BYTES &&
               (unread_bytes(input) == 0 || input->message_bytes >= MSG_BULK_BYTES)) {
        expected = input->message_bytes;
    }
    bool large = expected >= LARGE_BYTES;
    if (large && wanted < 4 * expected)
        wanted = msg_min(4 * expected, LARGE_BUFFER_BYTES);
    if (input->buffer.buf && input->at == input->end && !msg_buffer_is_shared(input->buffer.buf))
        input->at = input->end = msg_writable(input->buffer);
    bool fits = input->buffer.buf && (size_t)(input->limit - input->at) >= expected &&
                (large || (size_t)(input->limit - input->end) >= wanted / 4);
    /* Do not reuse the buffer of a huge message for smaller messages, because they have no
     * reservation in the budget for it. */
    if (input->buffer.count > LARGE_BUFFER_BYTES && input->buffer.count / 4 > input->need_bytes &&
        input->buffer.count / 4 > input->message_bytes)
        fits = false;
    if (!fits && replace_buffer(peer, wanted > expected ? wanted : expected) < 0)
        return 0;
    size_t span = (size_t)(input->limit - input->at);
    size_t room = (large ? span - span % expected : span) - unread_bytes(input);
    if (expected >= MSG_BULK_BYTES || input->buffer_bytes >= peer->socket->read_bytes_max)
        return room;
    /* After a bulk message, reads grow only step by step, because another bulk message may follow
     * soon. */
    return msg_min(room, msg_max(input->buffer_bytes, input->need_bytes - unread_bytes(input)));
}

static void
on_end(struct msg_peer *peer, ssize_t result)
{
    /* nng answers the end of a TLS stream by closing its socket without a close_notify alert. */
    if (result == -SKEIN_EEOF && peer->shut_down && peer->dialect == SKEIN_MSG_DIALECT_SP)
        result = 0;
    if (result == 0)
        msg_control_on_eof(peer);
    if (result == -SKEIN_ETOOBIG && peer->sp_websocket) {
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_TOO_BIG, 1);
        msg_peer_fail(peer, -SKEIN_ETOOBIG,
                      "the peer sent too large a WebSocket message; message_bytes_max is %zu",
                      peer->socket->options.message_bytes_max);
    }
    /* Count a half-received message as dropped, unless the sender is Skein, which counts the loss
     * itself. */
    if (peer->state != PEER_FAILED && peer->id != 0 && !peer->extended && !peer->shut_down &&
        peer->role != ROLE_PUBLISH && result != -SKEIN_ECANCELED && is_within_message(&peer->input))
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_DISCONNECTED, 1);
    if (result < 0)
        msg_peer_fail(peer, (int)result, NULL);
    else if (peer->shut_down)
        msg_peer_fail(peer, -SKEIN_ECLOSED, "the socket was closed");
    else if (is_within_message(&peer->input))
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
    msg_lane_shrink(&peer->socket->inbox, peer->lane);
    if (input->need_bytes <= BUFFER_BYTES_MIN)
        (void)replace_buffer(peer, BUFFER_BYTES_MIN);
}

/* ---- the budget of half-received messages ---- */

/* Sets the peer's reservation for a large message. The inbox always keeps a little of the budget,
 * so that small messages can pass while other peers are slow to finish large messages. */
static void
set_reservation(struct msg_peer *peer, size_t bytes)
{
    struct msg_partials *partials = &peer->socket->partials;
    size_t bytes_max = peer->socket->options.recv_bytes_max;
    partials->bytes += bytes - peer->input.reserved_bytes;
    partials->inbox_bytes_max = bytes_max - msg_min(partials->bytes, bytes_max / 16 * 15);
    peer->input.reserved_bytes = bytes;
}

static void
release_reservation(struct msg_peer *peer)
{
    struct msg_partials *partials = &peer->socket->partials;
    set_reservation(peer, 0);
    if (partials->overdrawn == peer)
        partials->overdrawn = NULL;
    if (peer->state == PEER_FAILED)
        msg_wake_all(&peer->socket->inbox.drained);
    if (list_is_empty(&partials->released.waiters))
        return;
    skein_wake_all(&partials->released);
    skein_yield(); /* otherwise this peer's next message would always reserve first */
}

static void
pause_on(struct msg_peer *peer, struct skein_waitq *queue, uint64_t deadline_ns)
{
    struct msg_input *input = &peer->input;
    /* While the socket is short of memory, the buffer of the last message is not kept. */
    if (queue != &peer->resumed && input->reserved_bytes == 0 &&
        input->buffer.count > LARGE_BUFFER_BYTES && unread_bytes(input) < input->buffer.count / 2 &&
        replace_buffer(peer, unread_bytes(input)) < 0)
        return;
    peer->paused = true;
    bool watched = peer->control.takes_busy && !peer->control.is_busy &&
                   peer->control.heartbeat_ns != SKEIN_NEVER;
    bool tells = peer->control.wants_progress && peer->state == PEER_READY;
    /* Counted before the wait, so that an application that catches up at once causes no report. */
    uint64_t taken_count = tells ? msg_neighbour_taken_count(&peer->socket->neighbour) : 0;
    if (watched || tells)
        deadline_ns =
            msg_min(skein_coarse_now_ns() + (watched ? BEHIND_NS : PROGRESS_NS), deadline_ns);
    int rc = skein_wait(queue, deadline_ns);
    if (rc == -SKEIN_ETIMEDOUT && watched)
        msg_control_on_behind(peer);
    if (rc == -SKEIN_ETIMEDOUT && tells && peer->state == PEER_READY)
        msg_control_tell_progress(peer, taken_count);
    peer->paused = false;
    peer->control.has_paused = peer->sender.offset.has_paused = true;
    peer->control.silent_ns = 0;
    peer->control.heard_bytes = 0; /* the peer was not silent; this side did not read */
    if (rc < 0 && rc != -SKEIN_ETIMEDOUT)
        msg_peer_fail(peer, rc, NULL);
}

/*
 * Reserves part of the socket's receive budget for the large message that is arriving. Reservations
 * may fill three quarters of the budget, and one peer at a time may exceed that. Otherwise ZMTP
 * peers, which reserve part by part, could all wait for more space and deadlock. **Returns** true
 * if reading may continue; false after a wait, in which case the caller tries again.
 */
static bool
reserve(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_partials *partials = &socket->partials;
    size_t bytes = peer->input.run_bytes + msg_max(peer->input.need_bytes, peer->input.layer_bytes);
    size_t bytes_max = socket->options.recv_bytes_max;
    if (bytes <= UNRESERVED_BYTES_MAX || bytes <= peer->input.reserved_bytes)
        return true;
    uint64_t queued_bytes = socket->stats.traffic.recv_queue_bytes;
    uint64_t after = queued_bytes + partials->bytes + bytes - peer->input.reserved_bytes;
    if (after > bytes_max / 4 * 3 && partials->overdrawn != peer) {
        if (partials->overdrawn || queued_bytes >= bytes_max) {
            pause_on(peer, &partials->released, skein_deadline_in(RESERVE_RETRY_NS));
            return false;
        }
        partials->overdrawn = peer;
    }
    set_reservation(peer, bytes);
    return true;
}

static void
on_stalled(struct msg_peer *peer)
{
    if (list_is_empty(&peer->socket->partials.released.waiters))
        return;
    if (!peer->extended)
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_DISCONNECTED, 1);
    msg_peer_fail(peer, -ENOBUFS,
                  "the peer stopped in the middle of a message, and others need the memory");
}

/* ---- reading ---- */

/* **Returns** how many bytes were added. */
static size_t
read_stream(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    size_t room = reserve(peer) ? make_room(peer) : 0;
    if (room == 0)
        return 0;
    bool bulk = msg_max(input->need_bytes, input->message_bytes) >= MSG_BULK_BYTES;
    if (bulk && msg_target_claim(peer)) {
        size_t count = 0;
        ssize_t last = msg_target_read(peer, &count);
        if (last <= 0)
            on_end(peer, last);
        return count;
    }
    bool may_shrink = input->buffer.count > BUFFER_BYTES_MIN &&
                      (input->need_bytes <= BUFFER_BYTES_MIN || input->message_bytes > 0);
    uint64_t deadline_ns = SKEIN_NEVER;
    if (may_shrink)
        deadline_ns = skein_coarse_now_ns() + IDLE_NS;
    else if (input->reserved_bytes > 0)
        deadline_ns = skein_deadline_in(peer->socket->options.heartbeat_timeout_ns);
    ssize_t n = skein_stream_read(peer->stream, input->end, room, deadline_ns);
    if (n == -SKEIN_ETIMEDOUT && may_shrink)
        on_idle(peer);
    else if (n == -SKEIN_ETIMEDOUT && deadline_ns <= skein_now_ns())
        on_stalled(peer);
    else if (n == -SKEIN_EAGAIN)
        input->layer_bytes = msg_min(2 * msg_max(input->layer_bytes, MSG_LAYER_BYTES_FIRST),
                                     peer->socket->options.message_bytes_max);
    else if (n <= 0)
        on_end(peer, n);
    if (n <= 0)
        return 0;
    input->layer_bytes = 0;
    input->end += n;
    if (bulk)
        input->buffer_bytes = BUFFER_BYTES_MIN;
    else if ((size_t)n >= input->buffer_bytes / 2)
        input->buffer_bytes = msg_min(4 * input->buffer_bytes, peer->socket->read_bytes_max);
    return (size_t)n;
}

/* Takes over the sender's buffers without copying them. Such a buffer ends between two frames, or
 * between a header and its large body. The exception is the first byte, which was read alone to
 * detect the dialect. */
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
    if (peer->is_held) {
        peer->is_held = msg_peer_has_predecessor(peer);
        sometimes_if(peer->is_held, "msg.connection_waits_for_predecessor");
        if (peer->is_held)
            pause_on(peer, &socket->changed, SKEIN_NEVER);
    } else if (socket->stats.traffic.recv_queue_bytes >= socket->partials.inbox_bytes_max) {
        pause_on(peer, &socket->inbox.drained, SKEIN_NEVER);
    } else {
        uint64_t until_ns = msg_stall_relieve(peer);
        if (until_ns != 0)
            pause_on(peer, &peer->resumed, until_ns);
    }
}

/*
 * A fiber takes its messages when the reader yields, but a thread does not. A reader that is always
 * ready can keep its whole budget ahead of the threads, and then every message passes through
 * memory that has left the processor's cache. So the reader waits briefly for threads that are
 * working off this peer's messages, which @taken_count from the previous call shows. The next
 * message is already there, so they lose no time. A subscriber never waits, because its publisher
 * might drop messages meanwhile.
 */
static void
let_threads_catch_up(struct msg_peer *peer, uint64_t *taken_count)
{
    struct skein_msg_socket *socket = peer->socket;
    bool is_taking = socket->neighbour.taken_count != *taken_count;
    bool may_drop = socket->pattern == SKEIN_MSG_SUB || socket->pattern == SKEIN_MSG_BUS ||
                    socket->pattern == SKEIN_MSG_RESPONDENT || peer->lane->conflates;
    if (is_taking && !may_drop && peer->traffic.recv_queue_bytes > LEAD_BYTES_MAX) {
        uint64_t deadline_ns = skein_deadline_in(LEAD_WAIT_NS);
        peer->paused = true;
        while (peer->state == PEER_READY && peer->traffic.recv_queue_bytes > LEAD_BYTES_MAX / 2 &&
               skein_wait(&peer->resumed, deadline_ns) == 0)
            continue;
        peer->paused = false;
    }
    *taken_count = socket->neighbour.taken_count;
}

static void
consume(struct msg_peer *peer)
{
    const uint8_t *at = peer->input.at;
    size_t message_bytes = peer->input.message_bytes;
    peer->input.read_ns = skein_coarse_now_ns();
    if (peer->dialect == SKEIN_MSG_DIALECT_MSG)
        msg_native_consume(peer);
    else if (peer->dialect == SKEIN_MSG_DIALECT_SP)
        msg_sp_consume(peer);
    else
        msg_zmtp_consume(peer);
    if (MSG_UNLIKELY(peer->socket->target.peer == peer))
        msg_target_finish(peer);
    msg_stats_flush_latency(peer);
    if (MSG_UNLIKELY(peer->socket->pool.chooses))
        msg_balance_on_input(peer);
    if (MSG_UNLIKELY(peer->socket->closing))
        msg_inbox_discard(peer->socket);
    struct msg_input *input = &peer->input;
    if (input->at == at)
        return;
    input->has_tried_target = false;
    bool repeats = input->message_bytes == message_bytes && message_bytes >= MSG_BULK_BYTES &&
                   (size_t)(input->at - at) % message_bytes == 0;
    input->repeat_count = repeats ? input->repeat_count + 1 : 0;
    if (MSG_UNLIKELY(input->reserved_bytes > 0) && input->run_count == 0)
        release_reservation(peer);
}

void
msg_reader_run(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    bool inproc = peer->dialect == SKEIN_MSG_DIALECT_MSG && msg_inproc_is(peer->stream);
    size_t batch_bytes = 0;
    uint64_t taken_count = 0;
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
        /* Yield after each batch, so that the application takes the messages while they are in the
         * processor's cache. */
        if (batch_bytes >= socket->read_bytes_max / 2) {
            batch_bytes = 0;
            skein_yield();
            if (socket->pool.is_pumped && !socket->pool.is_worker)
                let_threads_catch_up(peer, &taken_count);
        }
        size_t n = inproc ? read_inproc(peer) : read_stream(peer);
        if (n == 0)
            continue;
        batch_bytes += n;
        peer->control.silent_ns = 0;
        peer->traffic.received_bytes += n;
        socket->stats.traffic.received_bytes += n;
        /* Skip the sample, which may suspend, while this peer reads into the application's buffer:
         * msg_target_finish has to run first. */
        if (socket->target.peer != peer)
            msg_stats_sample(peer);
    }
    msg_input_drop_runs(&peer->input);
    if (peer->input.reserved_bytes > 0)
        release_reservation(peer);
}
