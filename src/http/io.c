/* SPDX-License-Identifier: Apache-2.0 */
#include "http/io.h"
#include "core/owner.h"

#include <string.h>

#include "base/mem.h"
#include "core/fiber/fiber.h"
#include "core/io/file.h"
#include "core/io/splice.h"
#include "net/progress.h"
#include "net/stream/bulk.h"

/* A deadline that never comes, but unlike SKEIN_NEVER gives a wait a timer. The calls below use it,
 * because fiber_expire can only interrupt a wait that has a timer. */
#define DISTANT_NS (SKEIN_NEVER - 1)

ssize_t
http_io_read(struct http_io *io, struct skein_stream *stream, void *data, size_t count,
             uint64_t deadline_ns)
{
    struct skein_deadline deadline;
    skein_deadline_push(&deadline, DISTANT_NS);
    io->fiber = skein_fiber_self();
    ssize_t n = skein_stream_read(stream, data, count, deadline_ns);
    io->fiber = NULL;
    skein_deadline_pop(&deadline);
    return n;
}

int
http_io_writev(struct http_io *io, struct skein_stream *stream, struct iovec *iov, int iov_count,
               uint64_t deadline_ns)
{
    struct skein_deadline deadline;
    skein_deadline_push(&deadline, DISTANT_NS);
    io->fiber = skein_fiber_self();
    int rc = stream_writev_fresh(stream, iov, iov_count, deadline_ns);
    io->fiber = NULL;
    skein_deadline_pop(&deadline);
    return rc;
}

ssize_t
http_io_splice(struct http_io *reading, struct http_io *writing, struct splice_call *call)
{
    struct skein_deadline deadline;
    skein_deadline_push(&deadline, DISTANT_NS);
    reading->fiber = writing->fiber = skein_fiber_self();
    ssize_t n = splice_run(call);
    reading->fiber = writing->fiber = NULL;
    skein_deadline_pop(&deadline);
    return n;
}

int64_t
http_io_send_file(struct http_io *io, struct file_sending *sending, uint64_t deadline_ns)
{
    struct skein_deadline deadline;
    skein_deadline_push(&deadline, DISTANT_NS);
    io->fiber = skein_fiber_self();
    int64_t n = file_send_some(sending, deadline_ns);
    io->fiber = NULL;
    skein_deadline_pop(&deadline);
    return n;
}

void
http_io_interrupt(struct http_io *io)
{
    if (io->fiber)
        fiber_expire(io->fiber);
}

/* Discards input for a second. Returns whether the peer may send more. */
static bool
discard_input(struct skein_stream *stream)
{
    const size_t waste_bytes = 16384;
    uint64_t deadline_ns = skein_deadline_in(SECOND_NS);
    char *waste = mem_alloc(waste_bytes);
    ssize_t n;
    while ((n = skein_stream_read(stream, waste, waste_bytes, deadline_ns)) > 0 &&
           skein_now_ns() < deadline_ns && !skein_cancelled())
        skein_yield();
    mem_free(waste);
    return (n > 0 || n == -SKEIN_ETIMEDOUT) && !skein_cancelled() &&
           skein_now_ns() < skein_deadline_ns();
}

void
http_linger(struct skein_stream *stream, uint64_t write_ns)
{
    /* A TLS stream ends with an alert, which may have to wait for room like any other write. */
    uint64_t stalled_ns = skein_deadline_in(write_ns > SECOND_NS ? write_ns : SECOND_NS);
    if (skein_stream_shutdown(stream, stalled_ns) < 0 || write_ns == 0)
        return;
    int64_t bytes, before_bytes = INT64_MAX;
    while (discard_input(stream) && (bytes = net_unacked_bytes(stream)) > HTTP_FAREWELL_BYTES_MAX) {
        if (bytes + NET_PROGRESS_BYTES_MIN <= before_bytes) {
            before_bytes = bytes;
            stalled_ns = skein_deadline_in(write_ns);
        } else if (skein_now_ns() >= stalled_ns) {
            return;
        }
    }
}

uint64_t
http_age_deadline(uint64_t age_ns)
{
    if (age_ns == 0 || age_ns > SKEIN_NEVER / 2)
        return SKEIN_NEVER;
    return skein_deadline_in(age_ns - age_ns / 10 + skein_random() % (age_ns / 5 + 1));
}

struct prefixed {
    struct skein_stream base;
    struct skein_stream *inner;
    size_t begin, end;
    char data[];
};

static struct skein_stream *
inner_of(struct skein_stream *stream)
{
    return ((struct prefixed *)stream)->inner;
}

static ssize_t
prefixed_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    struct prefixed *prefixed = (struct prefixed *)stream;
    if (prefixed->begin == prefixed->end)
        return skein_stream_read(prefixed->inner, data, count, deadline_ns);
    count = http_min(count, prefixed->end - prefixed->begin);
    memcpy(data, prefixed->data + prefixed->begin, count);
    prefixed->begin += count;
    return (ssize_t)count;
}

static int
prefixed_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    return skein_stream_writev(inner_of(stream), iov, iov_count, deadline_ns);
}

static int
prefixed_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    return skein_stream_shutdown(inner_of(stream), deadline_ns);
}

static void
prefixed_close(struct skein_stream *stream)
{
    STREAM_CLOSE(stream);
    skein_stream_close(inner_of(stream));
    mem_free(stream);
}

static int
prefixed_peer(struct skein_stream *stream, struct skein_endpoint *out_endpoint)
{
    return skein_stream_peer(inner_of(stream), out_endpoint);
}

static void
prefixed_identity(struct skein_stream *stream, struct skein_identity *out_identity)
{
    skein_stream_identity(inner_of(stream), out_identity);
}

static const char *
prefixed_protocol(struct skein_stream *stream)
{
    return skein_stream_protocol(inner_of(stream));
}

static int
prefixed_socket(struct skein_stream *stream)
{
    return skein_stream_socket(inner_of(stream));
}

static const struct skein_stream_ops prefixed_ops = {
    .read = prefixed_read,
    .writev = prefixed_writev,
    .shutdown = prefixed_shutdown,
    .close = prefixed_close,
    .peer = prefixed_peer,
    .identity = prefixed_identity,
    .protocol = prefixed_protocol,
    .socket = prefixed_socket,
};

struct skein_stream *
http_prefixed_stream(struct skein_stream *inner, const void *data, size_t count)
{
    if (count == 0)
        return inner;
    struct prefixed *prefixed = mem_alloc(sizeof(*prefixed) + count);
    skein_stream_init(&prefixed->base, &prefixed_ops);
    prefixed->inner = inner;
    prefixed->begin = 0;
    prefixed->end = count;
    memcpy(prefixed->data, data, count);
    return &prefixed->base;
}
