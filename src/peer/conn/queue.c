/* SPDX-License-Identifier: Apache-2.0 */
/* Queues the messages for a connection, and writes them. */
#include "peer/conn/conn.h"

#include "base/copy.h"
#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "base/spare.h"
#include "peer/conn/bulk.h"
#include "peer/durations.h"
#include "peer/transport/link_tcp.h"
#include "skein/shard.h"

/* A shorter message is cheaper to copy than to send from its own buffer, and is never paced. */
#define LONG_BYTES_MIN 1024u
/* A batch frees a larger buffer after use. */
#define KEPT_BYTES_MAX ((size_t)1 << 20)
/* The limits of one vectored send. */
#define SEND_VECTOR_COUNT 256
#define SEND_BYTES ((size_t)1 << 20)

void
peer_queue_init(struct peer_queue *queue)
{
    *queue = (struct peer_queue){0};
    skein_waitq_init(&queue->wake);
}

static void
empty(struct peer_batch *batch)
{
    for (size_t i = 0; i < batch->long_count; i++)
        bytes_unref(&batch->longs[i].rest);
    batch->frames.count = batch->long_count = batch->bytes = 0;
    batch->message_count = batch->bulk_count = 0;
}

static void
free_batch(struct peer_batch *batch)
{
    empty(batch);
    wire_writer_deinit(&batch->frames);
    mem_free(batch->longs);
    *batch = (struct peer_batch){0};
}

void
peer_queue_clear(struct peer_queue *queue)
{
    skein_assert(queue->writing.message_count == 0);
    free_batch(&queue->waiting);
    free_batch(&queue->writing);
}

bool
peer_queue_put(struct peer_queue *queue, const struct peer_parts *parts, bool is_bulk)
{
    struct peer_batch *batch = &queue->waiting;
    size_t leading = parts->head.count + parts->first.count, count = leading + parts->rest.count;
    bool is_long = count >= LONG_BYTES_MIN || is_bulk, is_shared = is_long && parts->rest.buf;
    size_t at = batch->frames.count, copied = is_shared ? leading : count;
    skein_assert(count > 0);
    if (!spare_reserve(&batch->frames, LINK_FRAME_HEADER_BYTES + copied))
        return false;
    uint8_t *header = wire_put_space(&batch->frames, LINK_FRAME_HEADER_BYTES + copied);
    uint8_t *payload = header + LINK_FRAME_HEADER_BYTES;
    if (leading > 0) {
        mem_copy(payload, parts->head.data, parts->head.count);
        mem_copy(payload + parts->head.count, parts->first.data, parts->first.count);
    }
    if (!is_shared)
        mem_copy(payload + leading, parts->rest.data, parts->rest.count);
    uint32_t checksum = copied > 0 ? crc32c(0, payload, copied) : 0;
    if (is_shared)
        checksum = crc32c(checksum, parts->rest.data, parts->rest.count);
    wire_store(header, count, 4);
    wire_store(header + 4, checksum, 4);
    if (is_long) {
        mem_grow(&batch->longs, &batch->long_capacity, batch->long_count, sizeof *batch->longs);
        batch->longs[batch->long_count++] = (struct peer_long_message){
            at, LINK_FRAME_HEADER_BYTES + copied,
            is_shared ? bytes_ref(parts->rest) : (struct bytes){0}, is_bulk};
        batch->bulk_count += is_bulk;
    }
    batch->message_count++;
    batch->bytes += LINK_FRAME_HEADER_BYTES + count;
    skein_wake_all(&queue->wake);
    return true;
}

void
peer_queue_take(struct peer_queue *queue)
{
    const struct peer_batch unused = queue->writing;
    skein_assert(unused.message_count == 0 && queue->waiting.message_count > 0);
    queue->writing = queue->waiting;
    queue->waiting = unused;
}

void
peer_queue_done(struct peer_queue *queue)
{
    empty(&queue->writing);
    if (queue->writing.frames.capacity > KEPT_BYTES_MAX)
        wire_writer_deinit(&queue->writing.frames);
}

/* ---- writing ---- */

/* The next vectored send. After an error nothing more is sent. */
struct sending {
    struct peer_conn *conn;
    uint64_t timeout_ns;
    int rc;
    int iov_count;
    size_t bytes;
    struct iovec iov[SEND_VECTOR_COUNT];
};

static inline void
flush(struct sending *sending)
{
    if (sending->rc == 0 && sending->iov_count > 0)
        sending->rc = skein_stream_writev(sending->conn->stream, sending->iov, sending->iov_count,
                                          skein_deadline_in(sending->timeout_ns));
    sending->iov_count = 0;
    sending->bytes = 0;
}

static inline void
add_piece(struct sending *sending, const uint8_t *data, size_t count)
{
    sending->iov[sending->iov_count++] = (struct iovec){(void *)(uintptr_t)data, count};
    sending->bytes += count;
    if (sending->iov_count == SEND_VECTOR_COUNT || sending->bytes >= SEND_BYTES)
        flush(sending);
}

static inline void
add(struct sending *sending, const uint8_t *data, size_t count)
{
    for (; count > SEND_BYTES; data += SEND_BYTES, count -= SEND_BYTES)
        add_piece(sending, data, SEND_BYTES);
    if (count > 0)
        add_piece(sending, data, count);
}

static void
send_paced(struct sending *sending, const uint8_t *data, size_t count)
{
    struct peer_conn *conn = sending->conn;
    flush(sending);
    if (!conn->bulk)
        conn->bulk = mem_zalloc(sizeof *conn->bulk);
    if (sending->rc == 0)
        sending->rc = bulk_write(conn->bulk, conn->stream, data, count, sending->timeout_ns);
}

/* Returns whether @message is sent under congestion control. That applies to a large entry, and
 * also to the appends that follow it. Raft's own congestion control mistakes the large entry's
 * transmission time for latency, so those appends may be far larger than the line's real window. */
static bool
is_paced(const struct peer_conn *conn, const struct peer_long_message *message)
{
    size_t payload_bytes = message->count - LINK_FRAME_HEADER_BYTES + message->rest.count;
    return message->is_bulk || (conn->bulk && payload_bytes > conn->bulk->flow.window.bytes &&
                                skein_now_ns() < conn->bulk->looked_ns + PEER_AFTER_BULK_NS);
}

int
peer_conn_write(struct peer_conn *conn, const struct peer_batch *batch, uint64_t timeout_ns)
{
    const uint8_t *frames = batch->frames.data;
    size_t added = 0;       /* the bytes of `frames` that have been passed on */
    struct sending sending; /* an initializer would clear 4 KiB of vectors for each batch */
    sending.conn = conn;
    sending.timeout_ns = timeout_ns;
    sending.rc = sending.iov_count = 0;
    sending.bytes = 0;
    for (size_t i = 0; i < batch->long_count; i++) {
        const struct peer_long_message *message = &batch->longs[i];
        size_t end = message->at + message->count;
        if (is_paced(conn, message)) {
            add(&sending, frames + added, message->at - added);
            send_paced(&sending, frames + message->at, message->count);
            send_paced(&sending, message->rest.data, message->rest.count);
            added = end;
        } else if (message->rest.count > 0) {
            add(&sending, frames + added, end - added);
            add(&sending, message->rest.data, message->rest.count);
            added = end;
        }
    }
    add(&sending, frames + added, batch->frames.count - added);
    flush(&sending);
    if (sending.rc < 0)
        conn->hung_up |= link_is_hang_up(sending.rc);
    return sending.rc;
}
