/* SPDX-License-Identifier: Apache-2.0 */
/* The records of an established TLS connection, as a skein_stream. */
#include "net/tls/stream.h"
#include "core/owner.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "net/progress.h"
#include "net/stream/bulk.h"
#include "net/tls/transport.h"
#include "obs/log.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define RECORD_BYTES ((size_t)16 << 10)
#define RECORD_OVERHEAD_BYTES ((size_t)64)
/* The two buffers grow only while bulk data flows. */
#define BUFFER_BYTES_MIN ((size_t)2 << 10)
#define BATCH_BYTES ((size_t)128 << 10)
#define WARNING_COUNT_MAX 8
#define FILLS_PER_YIELD 32
#define LAST_ALERT_NS UINT64_C(2000000)
/* For a client that has only written: how long its close waits for session tickets, how long for
 * a server that takes nothing, and how often it looks. */
#define TICKET_WAIT_NS (250 * MS_NS)
#define DELIVERY_STALL_NS (5 * SECOND_NS)
#define DELIVERY_CHECK_NS (25 * MS_NS)
/* A read that waits no longer than this only looks whether the server has complained. */
#define POLL_NS (10 * MS_NS)
/* TCP sends this much at once, so it is on its way before a reset can discard it. */
#define FIRST_FLIGHT_BYTES 8192

static struct tls_stream *
tls_of(struct skein_stream *stream)
{
    return BASE_CONTAINER_OF(stream, struct tls_stream, base);
}

static size_t
smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static bool
reserve(struct tls_buffer *buffer, size_t more_bytes)
{
    if (buffer->capacity - buffer->end >= more_bytes)
        return true;
    size_t capacity = buffer->end + (more_bytes > BUFFER_BYTES_MIN ? more_bytes : BUFFER_BYTES_MIN);
    uint8_t *data = mem_try_realloc(buffer->data, capacity);
    if (!data)
        return false;
    buffer->data = data;
    buffer->capacity = capacity;
    return true;
}

static ssize_t
pull(gnutls_transport_ptr_t arg, void *data, size_t count)
{
    struct tls_stream *s = arg;
    count = smaller(count, s->in.end - s->in.begin);
    if (count == 0) {
        gnutls_transport_set_errno(s->session.gnutls, EAGAIN);
        return -1;
    }
    memcpy(data, s->in.data + s->in.begin, count);
    s->in.begin += count;
    s->pulled_bytes += count;
    return (ssize_t)count;
}

static int
can_pull(gnutls_transport_ptr_t arg, unsigned timeout_ms)
{
    const struct tls_stream *s = arg;
    return s->in.end > s->in.begin;
}

static ssize_t
push(gnutls_transport_ptr_t arg, const void *data, size_t count)
{
    struct tls_stream *s = arg;
    if (s->out.end > 2 * BATCH_BYTES || !reserve(&s->out, count)) {
        gnutls_transport_set_errno(s->session.gnutls, ENOMEM);
        return -1;
    }
    memcpy(s->out.data + s->out.end, data, count);
    s->out.end += count;
    return (ssize_t)count;
}

void
tls_stream_attach(struct tls_stream *s)
{
    gnutls_transport_set_ptr(s->session.gnutls, s);
    gnutls_transport_set_pull_function(s->session.gnutls, pull);
    gnutls_transport_set_pull_timeout_function(s->session.gnutls, can_pull);
    gnutls_transport_set_push_function(s->session.gnutls, push);
}

int
tls_stream_fill(struct tls_stream *s, uint64_t deadline_ns)
{
    struct tls_buffer *in = &s->in;
    skein_assert(in->begin == in->end);
    /* The size of the last read decides the size of the buffer for the next. */
    size_t wanted = in->capacity;
    if (in->end == in->capacity)
        wanted = smaller(in->capacity * 4, BATCH_BYTES);
    if (in->end < BUFFER_BYTES_MIN || !s->session.verified)
        wanted = BUFFER_BYTES_MIN;
    if (wanted != in->capacity) {
        mem_free(in->data);
        *in = (struct tls_buffer){0};
        if (!reserve(in, wanted))
            return -SKEIN_ENOMEM;
    }
    in->begin = in->end = 0;
    ssize_t n = skein_stream_read(s->transport, in->data, in->capacity, deadline_ns);
    if (n <= 0)
        return n < 0 ? (int)n : -SKEIN_EEOF;
    in->end = (size_t)n;
    return 0;
}

int
tls_stream_flush(struct tls_stream *s, uint64_t deadline_ns)
{
    if (s->out.end == 0)
        return 0;
    /* The reader may make GnuTLS append while this waits, which must not move the bytes in flight.
     */
    struct tls_buffer sending = s->out;
    s->out = (struct tls_buffer){0};
    s->flushing = true;
    int rc = stream_writev_fresh(s->transport, &(struct iovec){sending.data, sending.end}, 1,
                                 deadline_ns);
    s->flushing = false;
    if (!s->out.data && sending.capacity <= BUFFER_BYTES_MIN)
        s->out = (struct tls_buffer){.data = sending.data, .capacity = sending.capacity};
    else
        mem_free(sending.data);
    if (rc < 0)
        s->write_rc = -EPIPE; /* a part of a record may have been sent */
    return rc;
}

void
tls_stream_flush_briefly(struct tls_stream *s)
{
    if (s->write_rc == 0 && !s->flushing)
        tls_stream_flush(s, skein_deadline_in(LAST_ALERT_NS));
}

bool
tls_stream_tolerates(struct tls_stream *s, int gnutls_code)
{
    if (gnutls_code == GNUTLS_E_WARNING_ALERT_RECEIVED)
        return ++s->warning_count <= WARNING_COUNT_MAX;
    return gnutls_code == GNUTLS_E_AGAIN || gnutls_code == GNUTLS_E_INTERRUPTED;
}

/* Decrypts what has been received already. The end or an error is recorded for the next read. */
static size_t
decrypt(struct tls_stream *s, uint8_t *data, size_t count)
{
    gnutls_session_t gnutls = s->session.gnutls;
    size_t have = 0;
    while (have < count && !s->ended && s->read_rc == 0 &&
           (s->in.begin < s->in.end || gnutls_record_check_pending(gnutls) > 0)) {
        ssize_t n = gnutls_record_recv(gnutls, data + have, count - have);
        if (n > 0)
            have += (size_t)n;
        else if (n == 0)
            s->ended = true;
        else if (!tls_stream_tolerates(s, (int)n))
            s->read_rc = tls_session_explain(&s->session, (int)n);
    }
    if (s->ticket_arrived && s->read_rc == 0) {
        s->ticket_arrived = false;
        tls_ticket_store(&s->session, s->server);
    }
    return have;
}

/* A read has timed out, so the connection is probably idle. */
static void
drop_empty_buffers(struct tls_stream *s)
{
    skein_assert(s->in.begin == s->in.end);
    mem_free(s->in.data);
    s->in = (struct tls_buffer){0};
    if (s->out.end > 0)
        return;
    mem_free(s->out.data);
    s->out = (struct tls_buffer){0};
}

static ssize_t
receive(struct tls_stream *s, void *data, size_t count, uint64_t deadline_ns)
{
    for (unsigned fills = 1;; fills++) {
        size_t have = decrypt(s, data, count);
        if (have > 0 || s->ended)
            return (ssize_t)have;
        if (s->read_rc < 0)
            return s->read_rc;
        /* A peer that sends only records without data must not keep the shard or the caller. */
        if (fills % FILLS_PER_YIELD == 0) {
            skein_yield();
            if (skein_now_ns() >= skein_deadline_nearest(deadline_ns))
                return -SKEIN_ETIMEDOUT;
        }
        int rc = tls_stream_fill(s, deadline_ns);
        if (rc == -SKEIN_ETIMEDOUT)
            drop_empty_buffers(s);
        if (rc < 0)
            return rc;
    }
}

static ssize_t
tls_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    struct tls_stream *s = tls_of(stream);
    /* An uploader may poll for a complaint, or have a fiber that waits for one all along. */
    if (!s->has_received && deadline_ns > skein_deadline_in(POLL_NS))
        s->wrote_last = false;
    s->has_tried_reading = true;
    ssize_t n = receive(s, data, count, deadline_ns);
    s->has_received |= n > 0;
    if (s->has_received || n == 0)
        s->wrote_last = false;
    return n;
}

static int
encrypt_all(struct tls_stream *s, const uint8_t *data, size_t count)
{
    while (count > 0) {
        ssize_t n = gnutls_record_send(s->session.gnutls, data, count);
        if (n < 0)
            return s->write_rc = n == GNUTLS_E_PUSH_ERROR
                                     ? -SKEIN_ENOMEM
                                     : tls_session_explain(&s->session, (int)n);
        data += n;
        count -= (size_t)n;
    }
    return 0;
}

/* Takes the next @count bytes from the vector, and copies them to @out unless that is NULL. */
static void
consume(struct iovec **iov, size_t count, uint8_t *out)
{
    while (count > 0) {
        size_t piece = smaller(count, (*iov)->iov_len);
        if (piece == 0) {
            ++*iov;
            continue;
        }
        if (out)
            out = mempcpy(out, (*iov)->iov_base, piece);
        (*iov)->iov_base = (char *)(*iov)->iov_base + piece;
        (*iov)->iov_len -= piece;
        count -= piece;
    }
}

/* Encrypts the next @count bytes in full records: small pieces are joined, large ones not copied.
 */
static int
encrypt_batch(struct tls_stream *s, struct iovec **iov, size_t count)
{
    if (!reserve(&s->out, count + (count / RECORD_BYTES + 1) * RECORD_OVERHEAD_BYTES))
        return s->write_rc = -SKEIN_ENOMEM;
    uint8_t *joined = NULL;
    int rc = 0;
    while (count > 0 && rc == 0) {
        size_t bytes = smaller(count, RECORD_BYTES);
        while ((*iov)->iov_len == 0)
            ++*iov;
        const uint8_t *record = (*iov)->iov_base;
        bool scattered = (*iov)->iov_len < bytes;
        if (scattered && !joined)
            joined = mem_alloc(bytes);
        consume(iov, bytes, scattered ? joined : NULL);
        rc = encrypt_all(s, scattered ? joined : record, bytes);
        count -= bytes;
    }
    mem_free(joined);
    return rc;
}

static int
tls_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    struct tls_stream *s = tls_of(stream);
    size_t left = 0;
    for (int i = 0; i < iov_count; i++)
        left += iov[i].iov_len;
    int rc = s->write_rc;
    while (left > 0 && rc == 0) {
        size_t batch = smaller(left, BATCH_BYTES);
        left -= batch;
        rc = encrypt_batch(s, &iov, batch);
        if (rc == 0)
            rc = tls_stream_flush(s, deadline_ns);
        if (rc == 0 && left > 0)
            rc = s->write_rc; /* another fiber may have shut the stream down */
    }
    s->wrote_last = rc == 0;
    return rc;
}

static int
tls_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    struct tls_stream *s = tls_of(stream);
    /* Beside an unfinished write there is no clean end, and the peer must see the truncation. */
    bool clean = s->write_rc == 0 && !s->flushing;
    s->write_rc = -EPIPE;
    int rc = 0;
    if (clean && gnutls_bye(s->session.gnutls, GNUTLS_SHUT_WR) == 0)
        rc = tls_stream_flush(s, deadline_ns);
    return rc < 0 ? rc : skein_stream_shutdown(s->transport, deadline_ns);
}

void
tls_stream_free(struct tls_stream *s)
{
    tls_session_deinit(&s->session);
    mem_free(s->in.data);
    mem_free(s->out.data);
    mem_free(s);
}

/* Whoever makes the socket reset at its close does not want the data to look complete. */
static bool
resets_at_close(struct skein_stream *transport)
{
    int handle = skein_stream_socket(transport);
    int64_t linger_s;
    return handle >= 0 && skein_net_get(handle, SKEIN_SOCKET_LINGER_S, &linger_s) == 0 &&
           linger_s == 0;
}

/* A close does not wait for a slow reader. Unlike TCP, a full Unix socket would not take the last
 * alert, so its buffer is enlarged. */
static void
make_room_for_alert(struct skein_stream *transport)
{
    struct skein_endpoint peer;
    int handle = skein_stream_socket(transport);
    int64_t bytes;
    if (handle >= 0 && skein_stream_peer(transport, &peer) == 0 && peer.is_unix &&
        skein_net_get(handle, SKEIN_SOCKET_SEND_BUFFER_BYTES, &bytes) == 0)
        (void)!skein_net_set(handle, SKEIN_SOCKET_SEND_BUFFER_BYTES, 2 * bytes);
}

static void
report_stalled_server(struct skein_stream *transport, int64_t bytes)
{
    struct skein_endpoint peer;
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    bool is_known = skein_stream_peer(transport, &peer) == 0;
    obs_log(OBS_WARN, "tls", "closed a stream whose server takes no data, which may lose the rest",
            "peer=%s undelivered_bytes=%" PRId64 " fix=\"%s\"",
            is_known ? skein_net_format(&peer, text) : "unknown", bytes,
            "read the server's answer, or the end of the stream, before you close");
}

/*
 * A socket that is closed with unread input, or gets input afterwards, is reset, and its unsent
 * data is lost. TLS sends records that no program asks for. A server's session tickets can arrive
 * at any time before its first data, so a client that has only written must go on reading until the
 * server has taken everything. It does so before the close returns, because the process may then
 * exit.
 */
static void
await_delivery(struct tls_stream *s, uint64_t stalled_ns)
{
    uint64_t quiet_ns = skein_deadline_in(TICKET_WAIT_NS);
    int64_t before_bytes = net_unacked_bytes(s->transport);
    uint8_t *waste = mem_alloc(RECORD_BYTES);
    for (;;) {
        ssize_t n = receive(s, waste, RECORD_BYTES, skein_deadline_in(DELIVERY_CHECK_NS));
        if (n == 0 || (n < 0 && n != -SKEIN_ETIMEDOUT))
            break; /* the server sends nothing more */
        int64_t bytes = net_unacked_bytes(s->transport);
        uint64_t now_ns = skein_now_ns();
        if (bytes < before_bytes)
            stalled_ns = now_ns + DELIVERY_STALL_NS;
        before_bytes = bytes;
        if (now_ns < (bytes > 0 ? stalled_ns : quiet_ns))
            continue;
        if (bytes > 0)
            report_stalled_server(s->transport, bytes);
        break;
    }
    mem_free(waste);
}

/* Reads the records of TLS itself that have arrived, such as a close_notify, so that only unread
 * data resets the connection, as without TLS. */
static void
absorb_records(struct tls_stream *s)
{
    uint8_t byte;
    if (!s->ended && net_unacked_bytes(s->transport) > 0)
        (void)receive(s, &byte, 1, 0);
}

static void
send_last_alert(struct tls_stream *s, bool resets, uint64_t deadline_ns)
{
    /* Without an alert, nginx takes even a reset for the end of the data. */
    int rc = resets ? gnutls_alert_send(s->session.gnutls, GNUTLS_AL_FATAL, GNUTLS_A_INTERNAL_ERROR)
                    : gnutls_bye(s->session.gnutls, GNUTLS_SHUT_WR);
    if (rc < 0 || s->flushing)
        return;
    make_room_for_alert(s->transport);
    tls_stream_flush(s, deadline_ns);
}

/* Ends a stream whose last write has succeeded, and whose application awaits no answer. */
static void
finish_delivery(struct tls_stream *s)
{
    bool has_only_written = !(s->session.flags & TLS_SESSION_SERVER) && !s->has_received;
    /* A protocol that has greeted a silent server must be able to give it up at once. */
    if (has_only_written && s->has_tried_reading)
        has_only_written = net_unacked_bytes(s->transport) > FIRST_FLIGHT_BYTES;
    skein_shield(true);
    if (!has_only_written)
        absorb_records(s);
    uint64_t alert_ns = skein_deadline_in(has_only_written ? DELIVERY_STALL_NS : LAST_ALERT_NS);
    if (s->write_rc == 0 && s->read_rc == 0)
        send_last_alert(s, false, alert_ns);
    if (has_only_written)
        await_delivery(s, alert_ns);
    skein_shield(false);
}

static void
tls_close(struct skein_stream *stream)
{
    STREAM_CLOSE(stream);
    struct tls_stream *s = tls_of(stream);
    if (s->read_rc == 0 && (s->write_rc == 0 || s->wrote_last)) {
        bool resets = resets_at_close(s->transport);
        if (s->wrote_last && !resets && skein_stream_socket(s->transport) >= 0)
            finish_delivery(s);
        else if (s->write_rc == 0)
            send_last_alert(s, resets, skein_deadline_in(LAST_ALERT_NS));
    }
    skein_stream_close(s->transport);
    tls_stream_free(s);
}

static int
tls_peer(struct skein_stream *stream, struct skein_endpoint *out_endpoint)
{
    return skein_stream_peer(tls_of(stream)->transport, out_endpoint);
}

static void
tls_identity(struct skein_stream *stream, struct skein_identity *out_identity)
{
    *out_identity = tls_of(stream)->session.identity;
}

static const char *
tls_protocol(struct skein_stream *stream)
{
    return tls_of(stream)->protocol[0] ? tls_of(stream)->protocol : NULL;
}

static int
tls_socket(struct skein_stream *stream)
{
    return skein_stream_socket(tls_of(stream)->transport);
}

static const struct skein_stream_ops tls_ops = {
    .read = tls_read,
    .writev = tls_writev,
    .shutdown = tls_shutdown,
    .close = tls_close,
    .peer = tls_peer,
    .identity = tls_identity,
    .protocol = tls_protocol,
    .socket = tls_socket,
};

struct tls_stream *
tls_stream_open(struct skein_stream *transport)
{
    struct tls_stream *s = mem_zalloc(sizeof(*s));
    skein_stream_init(&s->base, &tls_ops);
    s->transport = transport;
    return s;
}

struct skein_stream *
tls_stream_transport(struct skein_stream *stream)
{
    skein_assert(stream->ops == &tls_ops);
    return tls_of(stream)->transport;
}

int
tls_stream_take_input(struct skein_stream *stream, const void *data, size_t count)
{
    struct tls_buffer *in = &tls_of(stream)->in;
    if (!reserve(in, count))
        return -SKEIN_ENOMEM;
    memcpy(in->data + in->end, data, count);
    in->end += count;
    return 0;
}

int
skein_tls_info(struct skein_stream *stream, struct skein_tls_info *out_info)
{
    USAGE_INITIALIZED(stream, ops, "skein_stream_connect or skein_stream_init");
    if (stream->ops != &tls_ops)
        return -SKEIN_EINVALID;
    const struct tls_session *session = &tls_of(stream)->session;
    *out_info = (struct skein_tls_info){
        .version = gnutls_protocol_get_name(gnutls_protocol_get_version(session->gnutls)),
        .cipher = gnutls_cipher_get_name(gnutls_cipher_get(session->gnutls)),
        .server_name = session->name,
        .resumed = gnutls_session_is_resumed(session->gnutls),
        .error = &session->error,
    };
    return 0;
}
