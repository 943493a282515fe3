/* SPDX-License-Identifier: Apache-2.0 */
/* The sending half: writes the messages that are queued for a peer to its current connection. */
#include "base/mem.h"
#include "base/units.h"
#include "peer/conn/bulk.h"
#include "peer/conn/link_tcp_internal.h"
#include "peer/durations.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/shard.h"

/*
 * The limits on messages (two iovecs each) and on bytes in one vectored send. The timeout
 * LINK_TCP_SEND_NS applies to each send, so that a long message on a slow link is not mistaken for
 * a stuck connection.
 */
#define BATCH_MAX 128
#define SEND_BYTES ((size_t)1 << 20)

struct sending {
    struct iovec iov[2 * BATCH_MAX];
    int iov_count;
    size_t bytes;
};

static void
add(struct sending *sending, const void *data, size_t count)
{
    sending->iov[sending->iov_count++] = (struct iovec){(void *)(uintptr_t)data, count};
    sending->bytes += count;
}

/* Adds the next part of @message, of whose payload *@sent bytes were added before. Returns whether
 * the message is now complete. */
static bool
add_message(struct sending *sending, const struct link_tcp_message *message, size_t *sent)
{
    if (*sent == 0)
        add(sending, message->header, LINK_FRAME_HEADER_BYTES);
    size_t left = message->payload.count - *sent;
    size_t count = left < SEND_BYTES ? left : SEND_BYTES;
    add(sending, message->payload.data + *sent, count);
    *sent = count < left ? *sent + count : 0;
    return count == left;
}

/* Returns whether @message is sent under congestion control. That applies to a large entry, and
 * also to the appends that follow it. Raft's own congestion control mistakes the large entry's
 * transmission time for latency, so those appends may be far larger than the link's real window. */
static bool
is_paced(const struct link_tcp_conn *conn, const struct link_tcp_message *message)
{
    return message->is_bulk ||
           (conn->bulk && message->payload.count > conn->bulk->flow.window.bytes &&
            skein_now_ns() < conn->bulk->looked_ns + PEER_AFTER_BULK_NS);
}

static int
send_bulk(struct link_tcp_conn *conn, const struct link_tcp_message *message)
{
    if (!conn->bulk)
        conn->bulk = mem_zalloc(sizeof *conn->bulk);
    int rc = bulk_write(conn->bulk, conn->stream, message->header, LINK_FRAME_HEADER_BYTES,
                        LINK_TCP_SEND_NS);
    if (rc == 0)
        rc = bulk_write(conn->bulk, conn->stream, message->payload.data, message->payload.count,
                        LINK_TCP_SEND_NS);
    if (rc == 0) {
        conn->tcp->stats.sent++;
        conn->tcp->stats.sent_bytes += LINK_FRAME_HEADER_BYTES + message->payload.count;
    }
    return rc;
}

static int
send_batch(struct link_tcp_conn *conn, struct link_tcp_message *batch, size_t count)
{
    struct link_tcp *tcp = conn->tcp;
    size_t sent = 0; /* the payload bytes already sent of the message at `at` */
    for (size_t at = 0; at < count;) {
        if (sent == 0 && is_paced(conn, &batch[at])) {
            int rc = send_bulk(conn, &batch[at++]);
            if (rc < 0)
                return rc;
            continue;
        }
        struct sending sending; /* an initializer would clear 4 KiB of vectors for each message */
        sending.iov_count = 0;
        sending.bytes = 0;
        size_t first = at;
        while (at < count && (sent > 0 || !is_paced(conn, &batch[at])) &&
               sending.iov_count < 2 * BATCH_MAX - 1 && sending.bytes < SEND_BYTES)
            at += add_message(&sending, &batch[at], &sent);
        int rc = skein_stream_writev(conn->stream, sending.iov, sending.iov_count,
                                     skein_deadline_in(LINK_TCP_SEND_NS));
        if (rc < 0)
            return rc;
        tcp->stats.sent += at - first;
        tcp->stats.sent_bytes += sending.bytes;
    }
    return 0;
}

/* Waits while the `ahead` lane is writing on the carrier. This happens if the standby connection
 * becomes the carrier during a write. */
static int
wait_for_carrier(struct link_tcp_outbound *out)
{
    int rc = 0;
    while (rc == 0 && out->ahead.writing && out->ahead.writing == link_tcp_carrier(out))
        rc = skein_wait(&out->idle, SKEIN_NEVER);
    return rc;
}

/* Sends a batch on the lane's connection. If the connection fails or is stuck, this cancels its
 * reader, which closes it. */
static int
send_by(struct link_tcp_lane *lane, struct link_tcp_message *batch, size_t count)
{
    struct link_tcp_outbound *out = lane->out;
    bool is_main = lane == &out->main;
    int rc = is_main ? wait_for_carrier(out) : 0;
    if (rc < 0)
        return rc;
    struct link_tcp_conn *conn = is_main ? link_tcp_carrier(out) : link_tcp_standby(out);
    if (!conn) {
        out->tcp->stats.dropped_unconnected += count;
        return 0;
    }
    lane->writing = conn;
    rc = send_batch(conn, batch, count);
    lane->writing = NULL;
    conn->hung_up |= link_is_hang_up(rc);
    if (rc < 0 && (out->dialled == conn || out->accepted == conn))
        skein_scope_cancel(conn->scope);
    skein_wake_all(&out->idle);
    return rc == -SKEIN_ECANCELED ? rc : 0;
}

/* The writer takes the whole queue and sends it, while new messages collect in a second array. */
void
link_tcp_write(void *arg)
{
    struct link_tcp_lane *lane = arg;
    struct link_tcp_message *batch = NULL;
    size_t batch_capacity = 0;
    int rc = 0;
    for (;;) {
        while (lane->count == 0 && rc == 0)
            rc = skein_wait(&lane->wake, SKEIN_NEVER);
        if (rc < 0)
            break;
        struct link_tcp_message *taken = lane->queue;
        size_t taken_capacity = lane->capacity, taken_count = lane->count;
        uint64_t taken_bytes = lane->bytes;
        lane->queue = batch;
        lane->capacity = batch_capacity;
        lane->count = 0;
        batch = taken;
        batch_capacity = taken_capacity;
        rc = send_by(lane, batch, taken_count);
        skein_assert(lane->bytes >= taken_bytes && taken_count <= batch_capacity);
        lane->bytes -= taken_bytes;
        for (size_t i = 0; i < taken_count; i++) {
            lane->bulk_count -= batch[i].is_bulk;
            bytes_unref(&batch[i].payload);
        }
    }
    mem_free(batch);
    lane->out->live_count--;
}
