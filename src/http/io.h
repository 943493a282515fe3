/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_IO_H
#define HTTP_IO_H

#include "base/units.h"
#include "skein/fiber.h"
#include "skein/stream.h"

/* A connection that has been idle for this long gives its spare memory back. */
#define HTTP_TRIM_NS UINT64_C(1000000000)

struct file_sending;
struct splice_call;

/* One direction of a stream, whose calls another fiber can interrupt. A zeroed struct is idle. */
struct http_io {
    struct skein_fiber *fiber;
};

ssize_t http_io_read(struct http_io *io, struct skein_stream *stream, void *data, size_t count,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;
int http_io_writev(struct http_io *io, struct skein_stream *stream, struct iovec *iov,
                   int iov_count, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* http_io_splice - like splice_run, but it can be interrupted through either direction. */
ssize_t http_io_splice(struct http_io *reading, struct http_io *writing,
                       struct splice_call *call) SKEIN_MUST_CHECK;
/* http_io_send_file - like file_send_some, but it can be interrupted. */
int64_t http_io_send_file(struct http_io *io, struct file_sending *sending, uint64_t deadline_ns);
/* http_io_interrupt - make the call in progress, if any, time out now. Unlike a cancellation, this
 * leaves the fiber's later calls alone. */
void http_io_interrupt(struct http_io *io);

/* The frames and alerts that end a connection take fewer bytes than this. They are not worth
 * waiting for, because a vanished peer would then delay every shutdown. */
#define HTTP_FAREWELL_BYTES_MAX 256

/* http_linger - shut @stream down and, unless @write_ns is 0, discard its input. Input to a closed
 * socket resets the connection, and the peer could lose the last response. So this waits for a
 * second, and then while the peer takes what waits in the kernel without a stall of @write_ns. It
 * returns as soon as the input ends. */
void http_linger(struct skein_stream *stream, uint64_t write_ns);

/* http_prefixed_stream - a stream that yields a copy of @data and then continues with @inner, which
 * it owns. */
struct skein_stream *http_prefixed_stream(struct skein_stream *inner, const void *data,
                                          size_t count);

/* http_after - @now_ns + @delay_ns, saturating. */
static inline uint64_t
http_after(uint64_t now_ns, uint64_t delay_ns)
{
    return delay_ns > SKEIN_NEVER - now_ns ? SKEIN_NEVER : now_ns + delay_ns;
}

static inline uint64_t
http_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* http_age_deadline - when a connection that opens now reaches @age_ns, give or take a tenth, so
 * that connections which opened together do not end together. SKEIN_NEVER for an age of 0. */
uint64_t http_age_deadline(uint64_t age_ns);

#endif
