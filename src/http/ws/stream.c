/* SPDX-License-Identifier: Apache-2.0 */
/* A WebSocket connection as a byte stream. */
#include "http/ws/stream.h"
#include "core/owner.h"

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "http/ws/conn.h"

/* Writes are cut to this size, so that they stay below any sensible message limit of the peer. */
#define PIECE_BYTES_MAX ((size_t)64 << 10)
#define LENGTH_BYTES 8

struct ws_stream {
    struct skein_stream base;
    struct skein_ws *ws;
    bool records;
    struct skein_ws_message unread; /* the rest of the last message */
    uint8_t unread_length[LENGTH_BYTES];
    size_t unread_length_count;
    uint64_t unwritten_bytes; /* of the record being written */
    size_t written_length_count;
    bool is_cut; /* a write is waiting or has failed, so the data has no clean end */
};

static struct ws_stream *
of(struct skein_stream *stream)
{
    return BASE_CONTAINER_OF(stream, struct ws_stream, base);
}

static ssize_t
ws_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    struct ws_stream *s = of(stream);
    while (s->unread.count == 0 && s->unread_length_count == 0) {
        int rc = skein_ws_recv(s->ws, &s->unread, deadline_ns);
        if (rc == -SKEIN_ECLOSED)
            return s->ws->is_cut ? -ECONNRESET : 0;
        if (rc < 0)
            return rc;
        s->unread_length_count = s->records ? LENGTH_BYTES : 0;
        for (size_t i = 0; i < s->unread_length_count; i++)
            s->unread_length[i] = (uint8_t)((uint64_t)s->unread.count >> (56 - 8 * i));
    }
    size_t head = count < s->unread_length_count ? count : s->unread_length_count;
    memcpy(data, s->unread_length + LENGTH_BYTES - s->unread_length_count, head);
    s->unread_length_count -= head;
    size_t body = count - head < s->unread.count ? count - head : s->unread.count;
    memcpy((char *)data + head, s->unread.data, body);
    s->unread.data += body;
    s->unread.count -= body;
    return (ssize_t)(head + body);
}

static int
write_records(struct ws_stream *s, const uint8_t *data, size_t count, uint64_t deadline_ns)
{
    int rc = 0;
    while (count > 0 && rc == 0) {
        for (; count > 0 && s->written_length_count < LENGTH_BYTES; count--) {
            s->unwritten_bytes = s->unwritten_bytes << 8 | *data++;
            s->written_length_count++;
        }
        if (s->written_length_count < LENGTH_BYTES || (count == 0 && s->unwritten_bytes > 0))
            break;
        size_t piece = count < PIECE_BYTES_MAX ? count : PIECE_BYTES_MAX;
        piece = piece < s->unwritten_bytes ? piece : (size_t)s->unwritten_bytes;
        s->unwritten_bytes -= piece;
        bool last = s->unwritten_bytes == 0;
        rc = skein_ws_send_fragment(s->ws, SKEIN_WS_BINARY, data, piece, last, deadline_ns);
        s->written_length_count = last ? 0 : LENGTH_BYTES;
        data += piece;
        count -= piece;
    }
    return rc;
}

static int
write_bytes(struct ws_stream *s, const uint8_t *data, size_t count, uint64_t deadline_ns)
{
    int rc = 0;
    for (size_t at = 0; at < count && rc == 0; at += PIECE_BYTES_MAX) {
        size_t piece = count - at < PIECE_BYTES_MAX ? count - at : PIECE_BYTES_MAX;
        rc = skein_ws_send(s->ws, SKEIN_WS_BINARY, data + at, piece, deadline_ns);
    }
    return rc;
}

static int
ws_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    struct ws_stream *s = of(stream);
    bool was_cut = s->is_cut;
    int rc = 0;
    s->is_cut = true;
    for (int i = 0; i < iov_count && rc == 0; i++)
        rc = (s->records ? write_records : write_bytes)(s, iov[i].iov_base, iov[i].iov_len,
                                                        deadline_ns);
    /* Closing a stream does not wait, so nothing that was written may stay in the queue. */
    if (rc == 0)
        rc = skein_ws_flush(s->ws, deadline_ns);
    s->is_cut = was_cut || rc < 0;
    return rc;
}

static void
report_if_cut(struct ws_stream *s)
{
    if (s->is_cut)
        ws_queue_close(s->ws, SKEIN_WS_INTERNAL_ERROR, NULL);
}

static int
ws_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    const struct skein_ws *ws = of(stream)->ws;
    report_if_cut(of(stream));
    if (ws->close_queued && ws->own_close_code != SKEIN_WS_NORMAL)
        return -EPIPE; /* the peer will read an error, and not the end */
    int rc = skein_ws_shutdown(of(stream)->ws, SKEIN_WS_NORMAL, NULL);
    return rc < 0 ? rc : skein_ws_flush(of(stream)->ws, deadline_ns);
}

static void
ws_close(struct skein_stream *stream)
{
    STREAM_CLOSE(stream);
    report_if_cut(of(stream));
    skein_ws_close(of(stream)->ws, 0);
    mem_free(of(stream));
}

static int
ws_peer(struct skein_stream *stream, struct skein_endpoint *out_endpoint)
{
    return skein_stream_peer(of(stream)->ws->stream, out_endpoint);
}

static void
ws_identity(struct skein_stream *stream, struct skein_identity *out_identity)
{
    skein_stream_identity(of(stream)->ws->stream, out_identity);
}

static const char *
ws_protocol(struct skein_stream *stream)
{
    return of(stream)->ws->protocol;
}

static int
ws_socket(struct skein_stream *stream)
{
    return skein_stream_socket(of(stream)->ws->stream);
}

static const struct skein_stream_ops ws_ops = {ws_read, ws_writev,   ws_shutdown, ws_close,
                                               ws_peer, ws_identity, ws_protocol, ws_socket};

struct skein_stream *
skein_ws_stream(struct skein_ws *ws)
{
    OBJECT_CHECK(ws);
    OWNER_CHECK(ws->shard);
    struct ws_stream *s = mem_zalloc(sizeof(*s));
    skein_stream_init(&s->base, &ws_ops);
    s->ws = ws;
    ws->half_close = true;
    return &s->base;
}

struct skein_stream *
ws_stream_of_records(struct skein_ws *ws)
{
    struct skein_stream *stream = skein_ws_stream(ws);
    of(stream)->records = true;
    return stream;
}

void
ws_meter(struct skein_ws *ws, size_t bytes)
{
    ws->allowed_bytes = ws->first_allowed_bytes = bytes;
}
