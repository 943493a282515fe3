/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a peer's send queue. The fiber starts with the first queued byte and runs when the sender
 * suspends, so it finds the sender's whole burst. It ends when the queue is empty.
 */
#include "msg/pattern.h"
#include "msg/peer/control.h"
#include "msg/stats.h"
#include "msg/transport/inproc.h"

#define WRITE_PIECE_COUNT_MAX MSG_INPROC_PIECE_COUNT_MAX
/* The approximate size limit of one write. Senders get their queue budget back only when a write
 * completes, so a larger write would block them for longer. */
#define WRITE_BYTES_MAX ((size_t)512 << 10)
#define RETRY_NS (10 * MS_NS)

uint8_t *
msg_peer_reserve(struct msg_peer *peer, size_t bytes)
{
    if (peer->state > PEER_READY || peer->shut_down)
        return NULL;
    uint8_t *space = msg_send_queue_reserve(&peer->queue, bytes);
    if (space)
        msg_peer_count_queued(peer, bytes);
    else
        msg_peer_fail(peer, -SKEIN_ENOMEM, NULL);
    return space;
}

static int
write_pieces(struct msg_peer *peer, struct msg_piece *pieces, size_t count)
{
    struct iovec iov[WRITE_PIECE_COUNT_MAX];
    if (msg_inproc_is(peer->stream))
        return msg_inproc_give(peer->stream, pieces, count);
    for (size_t i = 0; i < count; i++)
        iov[i] = (struct iovec){msg_writable(pieces[i].bytes), pieces[i].bytes.count};
    return skein_stream_writev(peer->stream, iov, (int)count, SKEIN_NEVER);
}

static void
write_batch(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_piece pieces[WRITE_PIECE_COUNT_MAX];
    size_t bytes = peer->queue.bytes;
    size_t count =
        msg_send_queue_take(&peer->queue, pieces, WRITE_PIECE_COUNT_MAX,
                            msg_min(WRITE_BYTES_MAX, socket->options.peer_send_bytes_max / 2));
    bytes -= peer->queue.bytes;
    for (size_t i = 0; i < count; i++)
        peer->in_flight_count += pieces[i].message_count;
    peer->control.written_count += peer->in_flight_count;
    peer->burst_bytes = 0;
    bool has_rest = peer->queue.bytes > 0;
    int rc = write_pieces(peer, pieces, count);
    peer->within_frame = has_rest || rc < 0;
    for (size_t i = 0; i < count; i++)
        msg_unref(&pieces[i].bytes);
    msg_peer_count_dequeued(peer, bytes);
    msg_wake_all(&socket->room);
    msg_stall_on_write(peer);
    if (rc < 0) {
        if (peer->state == PEER_READY && rc != -SKEIN_ENOMEM)
            msg_peer_stop_sending(peer);
        else if (peer->state != PEER_DRAINING)
            msg_peer_fail(peer, rc, NULL);
        msg_leftovers_pump(socket);
        return;
    }
    peer->control.last_write_count = peer->in_flight_count;
    socket->written_count += peer->in_flight_count;
    peer->in_flight_count = 0;
    peer->wrote_ns = skein_coarse_now_ns();
    peer->traffic.sent_bytes += bytes;
    socket->stats.traffic.sent_bytes += bytes;
    if (!list_is_empty(&socket->requests.unsent))
        msg_requests_pump(socket);
    msg_leftovers_pump(socket);
    msg_stats_sample(peer);
}

static void
writer_main(void *arg)
{
    struct msg_peer *peer = arg;
    while (peer->state <= PEER_READY) {
        if (msg_peer_has_backlog(peer))
            msg_backlog_refill(peer);
        if (peer->feed.gap_unreported && !msg_peer_has_backlog(peer)) {
            peer->feed.gap_unreported = false;
            peer->control.status_due = true;
        }
        if (peer->control.status_due || peer->socket->closing)
            msg_control_before_write(peer);
        if (peer->sender.report_due)
            msg_worker_put_report(peer);
        if (peer->source.is_announced)
            msg_source_before_write(peer);
        if (peer->queue.bytes == 0 && !msg_peer_has_backlog(peer))
            break;
        if (peer->queue.bytes > 0)
            write_batch(peer);
    }
    /* Wake the senders that wait for space, because the backlog may have emptied without a
     * write. */
    msg_wake_all(&peer->socket->room);
    msg_send_queue_clear(&peer->queue); /* free the queue's memory while the peer is idle */
    if (peer->socket->closing)
        msg_control_on_drained(peer);
    peer->writing = false;
}

void
msg_writer_on_retry(void *arg)
{
    struct msg_peer *peer = arg;
    peer->writing = false;
    msg_writer_start(peer);
}

void
msg_writer_start(struct msg_peer *peer)
{
    if (peer->state > PEER_READY || peer->shut_down)
        return;
    int rc = skein_spawn(&peer->writer, "msg-writer", writer_main, peer, SKEIN_STACK_LARGE);
    /* One publication starts the writers of all peers at once, which can need more stacks than the
     * process may have. Most writers end after their first write, so retry shortly. */
    if (rc < 0 && peer->state == PEER_READY) {
        msg_peer_note_error(peer, "writing is delayed, because there is no free fiber or stack");
        skein_timer_arm(&peer->writer_retry, skein_deadline_in(RETRY_NS));
    } else if (rc < 0) {
        msg_peer_fail(peer, rc, "cannot start a fiber to write: %s", skein_error_text(rc));
        return;
    }
    peer->writing = true;
    peer->wrote_ns = skein_coarse_now_ns();
}
