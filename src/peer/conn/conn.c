/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the frames of a connection, and closes it. */
#include "peer/conn/conn.h"

#include "base/mem.h"
#include "base/mutation.h"
#include "peer/liveness/peer_table.h"
#include "peer/transport/link_tcp.h"
#include "skein/error.h"
#include "skein/net.h"
#include "skein/stream.h"
#include "skein/timer.h"

/* The receive buffer's size limits. A burst of calls that is read in several pieces costs several
 * log entries and syncs, so a shard's connection needs a large buffer. A node has many of those, so
 * each buffer starts small, and doubles only when a read fills it. */
#define RECEIVE_BYTES_MIN ((size_t)32 << 10)
#define RECEIVE_BYTES_MAX ((size_t)512 << 10)
/* Nothing is sent back on a shard's connection, so each quick ACK would cost a packet of its own.
 * They are turned off again after this many reads, because Linux resumes them after a pause. */
#define DELAY_ACKS_READ_COUNT 8u

void
peer_conn_close(struct peer_conn *conn)
{
    skein_stream_close(conn->stream);
    mem_free(conn->bulk);
    conn->stream = NULL;
    conn->bulk = NULL;
    peer_queue_clear(&conn->queue);
}

/* Describes an error of link_frame_feed. */
static const char *
fault_of(int error)
{
    if (error == -SKEIN_ETOOBIG)
        return "the peer sent an empty or oversized frame";
    if (error == -SKEIN_ENOMEM)
        return "there is no memory for the peer's frame";
    return "the peer sent a frame with a wrong checksum";
}

int
peer_conn_read_frame(struct peer_conn *conn, uint32_t limit_bytes, struct bytes *out_payload,
                     uint64_t deadline_ns)
{
    struct link_frame_parser parser = {.limit_bytes = limit_bytes};
    uint8_t piece[256];
    size_t left = LINK_FRAME_HEADER_BYTES;
    int rc = 0;
    while (rc == 0) {
        const uint8_t *data = piece;
        size_t count = left < sizeof piece ? left : sizeof piece;
        if ((rc = skein_stream_read_all(conn->stream, piece, count, deadline_ns)) < 0)
            break;
        if ((rc = link_frame_feed(&parser, &data, &count, out_payload)) < 0) {
            conn->fault = fault_of(rc);
            rc = -SKEIN_EPROTO;
        }
        left = (size_t)wire_load(parser.header, 4) - parser.count;
    }
    link_frame_parser_deinit(&parser);
    return rc < 0 ? rc : 0;
}

struct reader {
    struct link_frame_parser parser;
    uint8_t *buffer;
    size_t buffer_bytes;
    uint32_t read_count;
};

static int
deliver_frames(struct peer_conn *conn, struct reader *reader, const uint8_t *data, size_t count,
               peer_conn_deliver *deliver)
{
    int rc = 0;
    while (rc == 0 && count > 0) {
        struct bytes message;
        rc = link_frame_feed(&reader->parser, &data, &count, &message);
        if (rc < 0) {
            conn->fault = fault_of(rc);
            return -SKEIN_EEOF;
        }
        if (rc == 1) {
            rc = deliver(conn, message);
            bytes_unref(&message);
        }
    }
    return rc;
}

/* Tunes a shard's connection after a read, which may have @filled its space. */
static void
follow_load(struct peer_conn *conn, struct reader *reader, bool filled)
{
    if (++reader->read_count % DELAY_ACKS_READ_COUNT == 0 && skein_stream_socket(conn->stream) >= 0)
        (void)!skein_net_set(skein_stream_socket(conn->stream), SKEIN_SOCKET_QUICKACK, 0);
    if (!filled)
        return;
    if (reader->buffer_bytes < RECEIVE_BYTES_MAX)
        reader->buffer = mem_realloc(reader->buffer, reader->buffer_bytes *= 2);
    skein_yield();
}

int
peer_conn_receive(struct peer_conn *conn, struct peer_table *table, uint32_t limit_bytes,
                  peer_conn_deliver *deliver)
{
    struct reader reader = {
        .parser = {.limit_bytes = limit_bytes, .trusted = replica_key_is_set(&conn->key)},
        .buffer = mem_alloc(RECEIVE_BYTES_MIN),
        .buffer_bytes = RECEIVE_BYTES_MIN};
    int rc = 0;
    skein_assert(conn->node != 0);
    while (rc == 0) {
        /* Read the rest of a long frame straight into its payload. If little of it remains, use the
         * buffer, so that the same read also gets the following frames. */
        uint8_t *data = NULL;
        size_t space_bytes = link_frame_space(&reader.parser, &data);
        if (space_bytes < reader.buffer_bytes) {
            data = reader.buffer;
            space_bytes = reader.buffer_bytes;
        }
        ssize_t n = skein_stream_read(conn->stream, data, space_bytes, SKEIN_NEVER);
        if (n <= 0) {
            rc = n == 0 ? -SKEIN_EEOF : (int)n;
            conn->hung_up |= link_is_hang_up(rc);
            break;
        }
        rc = deliver_frames(conn, &reader, data, (size_t)n, deliver);
        /* On a slow line a long message takes seconds, and the answers to pings wait behind it. Its
         * pieces are then the only sign that the peer is alive. */
        if (rc == 0 && reader.parser.buf && !mutation_on(MUTATION_PIECES_UNHEARD))
            peer_table_on_heard(table, conn->node, skein_coarse_now_ns());
        if (rc == 0 && conn->channel == LINK_SHARD)
            follow_load(conn, &reader, (size_t)n >= reader.buffer_bytes);
    }
    link_frame_parser_deinit(&reader.parser);
    mem_free(reader.buffer);
    return rc;
}
