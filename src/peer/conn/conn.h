/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_CONN_H
#define PEER_CONN_H

#include "base/wire.h"
#include "peer/link.h"
#include "peer/wire/hello.h"
#include "skein/fiber.h"

/*
 * The one kind of connection between two nodes (docs/design/nodes.md). It is a stream of
 * TCP, TLS or QUIC that begins with the handshake (handshake.h), and then carries the frames of its
 * queue. Its owner decides whom to dial and when, and which of its connections a message takes:
 *
 *   the link (link_tcp.c)       between members; always dialled, and used in both directions
 *   the mesh (mesh.c)           between shards; dialled on demand, and used in one direction
 *   the pings (ping_handshake.c) after the handshake, the socket goes to a thread
 *
 * The same fibers dial, accept and serve the connections of the first two (set.h).
 */

struct bulk_writer;
struct peer_conn_set;
struct peer_table;
struct skein_stream;

/* The limit on unsent bytes in the socket between two members. It is small, so that the queue shows
 * nearly all the data that a new message has to wait for. */
#define PEER_UNSENT_BYTES (128u << 10)

/* ---- the queue ---- */

/* A long message in a batch. It may have to be paced, and need not have been copied. */
struct peer_long_message {
    size_t at, count;  /* where it begins in `frames`, and how many of its bytes are there */
    struct bytes rest; /* the bytes that follow those */
    bool is_bulk;
};

struct peer_batch {
    struct wire_writer frames;
    struct peer_long_message *longs;
    size_t long_count, long_capacity;
    uint32_t message_count, bulk_count;
    size_t bytes; /* all that it puts on the wire */
};

/* The messages that wait for a connection. One fiber takes them all and writes them, while new
 * messages collect in the other batch. The owner limits the size. */
struct peer_queue {
    struct peer_batch waiting, writing;
    struct skein_waitq wake; /* woken for each message */
};

void peer_queue_init(struct peer_queue *queue);
/* peer_queue_clear - drop the waiting messages, and free all memory. Nobody may be writing. */
void peer_queue_clear(struct peer_queue *queue);

/* The parts of one message, of which any two may be empty. */
struct peer_parts {
    struct bytes head, first;
    struct bytes rest; /* if it is long and has a buffer, the queue takes a reference to it */
};
/* peer_queue_put - queue a message. @is_bulk has it written under congestion control (bulk.h).
 * **Returns** false if there is no memory for it. */
bool peer_queue_put(struct peer_queue *queue, const struct peer_parts *parts,
                    bool is_bulk) SKEIN_MUST_CHECK;

/* peer_queue_is_busy - whether a new message would wait long. The owner then sends heartbeats on
 * another connection, so that a large transfer does not delay them. */
static inline bool
peer_queue_is_busy(const struct peer_queue *queue)
{
    return queue->waiting.bytes + queue->writing.bytes > ((size_t)128 << 10) ||
           queue->waiting.bulk_count + queue->writing.bulk_count > 0;
}

/* peer_queue_take, peer_queue_done - make the waiting messages the batch `writing`, and drop that
 * batch after it has been written. */
void peer_queue_take(struct peer_queue *queue);
void peer_queue_done(struct peer_queue *queue);

/* ---- the connection ---- */

/* A zeroed connection is closed. */
struct peer_conn {
    struct peer_conn_set *set; /* NULL if the connection only shakes hands */
    struct skein_fiber *fiber; /* the fiber that opens, reads and closes it, while that runs */
    struct skein_stream *stream;
    struct peer_queue queue;
    bool is_dialled; /* by this node */
    bool is_up;      /* it is being served */

    /* The results of the handshake. */
    uint32_t node; /* 0 until then */
    enum link_channel channel;
    uint16_t version;
    struct skein_public_key key; /* the key that the peer has proved; all zero on plaintext */

    struct bulk_writer *bulk; /* NULL until it has carried a bulk message */
    bool hung_up;             /* a read or write has failed with an error of link_is_hang_up */
    const char *fault;        /* what was wrong with the peer's last frame, or NULL */
};

/* peer_conn_close - close the stream, if there is one, and drop the queued messages. Nobody may be
 * using the stream. Suspends. */
void peer_conn_close(struct peer_conn *conn);

/* ---- receiving; both suspend ---- */

/* peer_conn_read_frame - read one frame of at most @limit_bytes, and no byte beyond it.
 * **Ownership**: bytes_unref. **Returns** 0; -SKEIN_EPROTO, with `fault` set; the stream's error.
 */
int peer_conn_read_frame(struct peer_conn *conn, uint32_t limit_bytes, struct bytes *out_payload,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* Takes a @message, which is borrowed. It must not suspend. An error ends the connection. */
typedef int peer_conn_deliver(struct peer_conn *conn, struct bytes message);
/* peer_conn_receive - deliver messages of at most @limit_bytes until the connection ends. It tells
 * @table, which may be NULL, that the peer is heard while a long message arrives.
 * **Returns** why it has: -SKEIN_EEOF, also with `fault` set; the error of the stream or of
 * @deliver. */
int peer_conn_receive(struct peer_conn *conn, struct peer_table *table, uint32_t limit_bytes,
                      peer_conn_deliver *deliver);

/* ---- sending ---- */

/* peer_conn_write - write @batch. @timeout_ns applies to each piece, so that a long message on a
 * slow line is not mistaken for a stuck connection. Suspends. **Returns** as skein_stream_write. */
int peer_conn_write(struct peer_conn *conn, const struct peer_batch *batch,
                    uint64_t timeout_ns) SKEIN_MUST_CHECK;

#endif
