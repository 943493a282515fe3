/* SPDX-License-Identifier: Apache-2.0 */
/* A QUIC stream as the program sees it. */
#include "net/quic/internal.h"
#include "core/owner.h"
#include "net/quic/unacked.h"

static const struct skein_stream_ops stream_ops;

static struct quic_stream *
stream_of(struct skein_stream *base)
{
    skein_assert(base->ops == &stream_ops);
    return BASE_CONTAINER_OF(base, struct quic_stream, base);
}

struct quic_stream *
quic_stream_new(struct skein_quic_conn *conn, int64_t id, bool remote)
{
    struct quic_stream *stream = mem_zalloc(sizeof(*stream));
    skein_stream_init(&stream->base, &stream_ops);
    stream->conn = conn;
    stream->held = stream->known = true;
    stream->priority = SKEIN_QUIC_NORMAL;
    stream->id = id;
    stream->remote = remote;
    stream->window_bytes = quic_budget_opening_window(conn, remote);
    skein_waitq_init(&stream->readable);
    skein_waitq_init(&stream->writable);
    list_push_back(&conn->streams, &stream->link);
    conn->ref_count++;
    conn->held_stream_count++;
    conn->stream_count++;
    conn->stream_count_peak = MAX(conn->stream_count_peak, conn->stream_count);
    conn->quic->stats.memory_bytes += sizeof(*stream);
    return stream;
}

void
quic_stream_check_unused(struct quic_stream *stream)
{
    struct skein_quic_conn *conn = stream->conn;
    if (stream->held || stream->known)
        return;
    /* Let the peer open another stream only now, so that its stream limit also covers the streams
     * that the program is still using. */
    if (stream->remote && conn->ng) {
        ngtcp2_conn_extend_max_streams_bidi(conn->ng, 1);
        quic_conn_schedule(conn);
    }
    conn->quic->stats.memory_bytes -= sizeof(*stream);
    conn->stream_count--;
    list_remove(&stream->link);
    list_remove(&stream->incoming_link);
    mem_free(stream);
    quic_conn_unref(conn);
}

void
quic_stream_schedule(struct quic_stream *stream)
{
    bool has_work = stream->out.unsent_bytes > 0 || stream->fin_wanted != stream->fin_sent;
    if (!has_work || stream->out_error || list_is_linked(&stream->send_link))
        return;
    list_push_back(&stream->conn->sendable[stream->priority], &stream->send_link);
    quic_conn_schedule(stream->conn);
}

static void
return_credit(struct quic_stream *stream, size_t count)
{
    struct skein_quic_conn *conn = stream->conn;
    quic_budget_return(conn, count);
    stream->unreturned_bytes += count;
    /* Grant new flow control credit only once over half of the stream's window has been read,
     * because ngtcp2 does not announce smaller increases. */
    if (stream->unreturned_bytes <= stream->window_bytes / 2 || !stream->known)
        return;
    if (ngtcp2_conn_extend_max_stream_offset(conn->ng, stream->id, stream->unreturned_bytes) < 0) {
        quic_conn_fail(conn, NGTCP2_ERR_NOMEM);
        return;
    }
    stream->unreturned_bytes = 0;
    quic_conn_schedule(conn);
}

static ssize_t
stream_read(struct skein_stream *base, void *data, size_t count, uint64_t deadline_ns)
{
    struct quic_stream *stream = stream_of(base);
    int rc = 0;
    skein_assert(!stream->direct);
    stream->direct = data;
    stream->direct_capacity = count;
    stream->direct_bytes = 0;
    while (rc == 0 && !stream->in.bytes && !stream->direct_bytes && !stream->in_ended &&
           !stream->in_error)
        rc = skein_wait(&stream->readable, deadline_ns);
    stream->direct = NULL;
    size_t got = stream->direct_bytes, more = MIN(count - got, stream->in.bytes);
    quic_buffer_take(&stream->in, &stream->conn->quic->chunks, (uint8_t *)data + got, more);
    got += more;
    if (got == 0)
        return stream->in_ended ? 0 : stream->in_error ? stream->in_error : rc;
    return_credit(stream, got);
    return (ssize_t)got;
}

static struct quic_stream *
next_writer(const struct skein_quic_conn *conn)
{
    for (size_t i = 0; i < SKEIN_QUIC_PRIORITY_COUNT; i++)
        if (!list_is_empty(&conn->writers[i]))
            return LIST_ENTRY(conn->writers[i].next, struct quic_stream, writer_link);
    return NULL;
}

void
quic_conn_wake_writer(struct skein_quic_conn *conn)
{
    struct quic_stream *next = next_writer(conn);
    if (next)
        skein_wake_all(&next->writable);
}

/* Only one writer is woken at a time, so each passes on the space that it has left. */
static void
leave_writers(struct quic_stream *stream)
{
    if (!list_is_linked(&stream->writer_link))
        return;
    list_remove(&stream->writer_link);
    quic_conn_wake_writer(stream->conn);
}

static size_t
write_room(const struct quic_stream *stream)
{
    const struct quic_stream *next = next_writer(stream->conn);
    return next && next->priority < stream->priority ? 0 : quic_budget_write_room(stream);
}

/* The caller must call leave_writers afterwards. */
static int
write_piece(struct quic_stream *stream, const uint8_t *data, size_t count, uint64_t deadline_ns)
{
    struct skein_quic_conn *conn = stream->conn;
    for (;;) {
        if (stream->out_error || stream->fin_wanted)
            return stream->out_error ? stream->out_error : -EPIPE;
        size_t piece = MIN(count, write_room(stream)), before = stream->out.bytes;
        bool stored = quic_buffer_append(&stream->out, &conn->quic->chunks, data, piece);
        conn->unacked_bytes += stream->out.bytes - before;
        if (!stored)
            return -SKEIN_ENOMEM;
        quic_stream_schedule(stream);
        if (piece == count)
            return 0;
        data += piece;
        count -= piece;
        /* A writer keeps its place in the line until it has got some space. */
        if (piece > 0)
            leave_writers(stream);
        bool stream_full = stream->out.bytes >= quic_budget_stream_window(conn) / 2;
        if (!stream_full && !list_is_linked(&stream->writer_link))
            list_push_back(&conn->writers[stream->priority], &stream->writer_link);
        int rc = skein_wait(&stream->writable, deadline_ns);
        if (rc < 0)
            return rc;
    }
}

static int
stream_writev(struct skein_stream *base, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    struct quic_stream *stream = stream_of(base);
    bool was_cut = stream->is_cut;
    int rc = 0;
    stream->is_cut = true;
    for (int i = 0; i < iov_count && rc == 0; i++)
        rc = write_piece(stream, iov[i].iov_base, iov[i].iov_len, deadline_ns);
    stream->is_cut = was_cut || rc < 0;
    leave_writers(stream);
    return rc;
}

static int
stream_shutdown(struct skein_stream *base, uint64_t deadline_ns)
{
    struct quic_stream *stream = stream_of(base);
    if (stream->fin_wanted)
        return 0;
    if (stream->is_cut && !stream->out_error) {
        struct skein_quic_conn *conn = stream->conn;
        quic_stream_fail_output(stream, -EPIPE);
        if (ngtcp2_conn_shutdown_stream_write(conn->ng, 0, stream->id, 0) < 0)
            quic_conn_fail(conn, NGTCP2_ERR_NOMEM);
        quic_conn_schedule(conn);
        stream->fin_wanted = true;
        return 0;
    }
    stream->fin_wanted = true;
    quic_stream_schedule(stream);
    return stream->out_error;
}

static void
discard_input(struct quic_stream *stream)
{
    size_t count = stream->in.bytes;
    quic_buffer_take(&stream->in, &stream->conn->quic->chunks, NULL, count);
    quic_budget_return(stream->conn, count);
}

static void
stream_close(struct skein_stream *base)
{
    STREAM_CLOSE(base);
    struct quic_stream *stream = stream_of(base);
    struct skein_quic_conn *conn = stream->conn;
    discard_input(stream);
    stream_shutdown(base, 0);
    if (stream->known && !stream->in_ended && !stream->in_error) {
        if (ngtcp2_conn_shutdown_stream_read(conn->ng, 0, stream->id, 0) < 0)
            quic_conn_fail(conn, NGTCP2_ERR_NOMEM);
        quic_conn_schedule(conn);
    }
    stream->held = false;
    conn->held_stream_count--;
    conn->last_used_ns = skein_coarse_now_ns();
    quic_conn_check_released(conn);
    quic_stream_check_unused(stream);
}

static int
stream_peer(struct skein_stream *base, struct skein_endpoint *out_endpoint)
{
    const struct quic_route *route = &stream_of(base)->conn->route;
    if (route->relayed)
        return -EOPNOTSUPP;
    *out_endpoint = (struct skein_endpoint){.addr = route->remote};
    return 0;
}

static void
stream_identity(struct skein_stream *base, struct skein_identity *out_identity)
{
    *out_identity = stream_of(base)->conn->identity;
}

static const char *
stream_protocol(struct skein_stream *base)
{
    return stream_of(base)->conn->protocol;
}

static const struct skein_stream_ops stream_ops = {
    .read = stream_read,
    .writev = stream_writev,
    .shutdown = stream_shutdown,
    .close = stream_close,
    .peer = stream_peer,
    .identity = stream_identity,
    .protocol = stream_protocol,
};

int
skein_quic_stream_open(struct skein_quic_conn *conn, struct skein_stream **out_stream,
                       uint64_t deadline_ns)
{
    OBJECT_CHECK(conn);
    OWNER_CHECK(conn->quic->shard);
    if (conn->ng && ngtcp2_conn_get_streams_bidi_left(conn->ng) <= conn->woken_opener_count) {
        int rc = skein_wait(&conn->openers, deadline_ns);
        if (rc < 0)
            return rc;
        if (conn->ng)
            conn->woken_opener_count--;
    }
    if (conn->error)
        return conn->error;
    int64_t id;
    if (ngtcp2_conn_open_bidi_stream(conn->ng, &id, NULL) < 0)
        return -SKEIN_ENOMEM;
    struct quic_stream *stream = quic_stream_new(conn, id, false);
    ngtcp2_conn_set_stream_user_data(conn->ng, id, stream);
    list_push_back(&conn->opened, &stream->incoming_link);
    quic_conn_schedule(conn);
    *out_stream = &stream->base;
    return 0;
}

int
skein_quic_stream_accept(struct skein_quic_conn *conn, struct skein_stream **out_stream,
                         uint64_t deadline_ns)
{
    OBJECT_CHECK(conn);
    OWNER_CHECK(conn->quic->shard);
    while (list_is_empty(&conn->incoming)) {
        int rc = conn->error ? conn->error : skein_wait(&conn->changed, deadline_ns);
        if (rc < 0)
            return rc;
    }
    *out_stream =
        &LIST_ENTRY(list_pop_front(&conn->incoming), struct quic_stream, incoming_link)->base;
    return 0;
}

int64_t
quic_stream_unacked_bytes(struct skein_stream *base)
{
    if (base->ops != &stream_ops)
        return -EOPNOTSUPP;
    const struct quic_stream *stream = stream_of(base);
    return stream->out_error ? stream->out_error : (int64_t)stream->out.bytes;
}

void
skein_quic_stream_set_priority(struct skein_stream *base, enum skein_quic_priority priority)
{
    STREAM_CHECK(base);
    USAGE_REQUIRE((unsigned)priority < SKEIN_QUIC_PRIORITY_COUNT,
                  "`priority` is out of range; pass a value of its enum");
    struct quic_stream *stream = stream_of(base);
    stream->priority = priority;
    leave_writers(stream);
    skein_wake_all(&stream->writable); /* its writer belongs in another line now */
    list_remove(&stream->send_link);
    quic_stream_schedule(stream);
}

void
skein_quic_stream_reset(struct skein_stream *base)
{
    STREAM_CHECK(base);
    struct quic_stream *stream = stream_of(base);
    struct skein_quic_conn *conn = stream->conn;
    discard_input(stream);
    stream->in_ended = false;
    stream->in_error = -SKEIN_ECLOSED;
    skein_wake_all(&stream->readable);
    quic_stream_fail_output(stream, -SKEIN_ECLOSED);
    if (stream->known && compat_reset_stream(conn->ng, stream->id) < 0)
        quic_conn_fail(conn, NGTCP2_ERR_NOMEM);
    quic_conn_schedule(conn);
}
