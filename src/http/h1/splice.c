/* SPDX-License-Identifier: Apache-2.0 */
/* Passing a long body from a plain socket or a file to a plain socket, without copying it through
 * the process. */
#include <errno.h>

#include "core/backend/splice.h"
#include "core/io/file.h"
#include "core/io/send_retry.h"
#include "core/io/splice.h"
#include "http/blame.h"
#include "http/h1/h1.h"
#include "net/stream/socket.h"
#include "skein/timer.h"

/* Smaller bodies are not spliced, because copying them costs less than giving up the connection's
 * read-ahead. */
#define BODY_BYTES_MIN 65536
/* Less of a file is copied unless it is cached, which is cheaper than a trip to a helper thread. */
#define HELPER_BYTES_MIN ((uint64_t)256 << 10)
/* The number of pieces of HTTP_PIECE_BYTES in a full pipe. The write timeout applies to each piece,
 * so a splice gets this many times the timeout. */
#define PIECE_COUNT (SPLICE_HELD_BYTES_MAX / HTTP_PIECE_BYTES)

static bool
is_plain_socket(struct skein_http_exchange *x)
{
    return x->version < 20 && !x->aborted &&
           socket_stream_plain_handle(h1_of(x)->conn->stream) >= 0;
}

/* The request's body must have been read, because its reader may also write to the output. */
static bool
has_bare_body(struct skein_http_exchange *to)
{
    return !to->out.coding && to->out.failure == 0 && h1_of(to)->body == H1_BODY_DONE &&
           http_sends_body(to) && to->out.length != HTTP_LENGTH_UNKNOWN &&
           to->out.trailers.count == 0;
}

static bool
is_bare_sink(struct skein_http_exchange *to)
{
    return to->out.head_sent && h1_of(to)->output.end == 0 && has_bare_body(to);
}

static int
hold_head(struct skein_http_exchange *x)
{
    h1_of(x)->holds_head = true;
    int rc = skein_http_write(x, "", 0, SKEIN_NEVER);
    h1_of(x)->holds_head = false;
    return rc;
}

/* Sends the output and then a part of the range. */
static int64_t
send_file(struct h1_exchange *h1, int handle, uint64_t offset, uint64_t bytes, uint64_t deadline_ns)
{
    struct http_buffer *output = &h1->output;
    struct file_sending sending = {.socket = socket_stream_plain_handle(h1->conn->stream),
                                   .handle = handle,
                                   .offset = offset,
                                   .bytes = bytes,
                                   .continues = true,
                                   .is_full = h1->is_socket_full,
                                   .is_cached_only = output->end > 0 || bytes < HELPER_BYTES_MIN,
                                   .prefix = {output->data, output->end}};
    h1->conn->write_count++;
    int64_t n = http_io_send_file(&h1->conn->writing, &sending, deadline_ns);
    h1->is_socket_full = sending.is_full;
    output->end = sending.prefix.iov_len;
    memmove(output->data, sending.prefix.iov_base, output->end);
    return n;
}

int64_t
h1_send_file(struct skein_http_exchange *x, int handle, uint64_t offset, uint64_t bytes)
{
    if (!is_plain_socket(x) || !has_bare_body(x) || h1_of(x)->probe_bytes > 0)
        return 0;
    skein_assert(bytes <= x->out.length - x->out.bytes);
    int rc = x->out.head_sent ? 0 : hold_head(x);
    if (rc < 0 || h1_of(x)->conn->broken)
        return rc;
    uint64_t deadline_ns = http_after(skein_coarse_now_ns(), x->out.piece_ns);
    uint64_t retry_ns = send_retry_at(deadline_ns);
    int64_t n = send_file(h1_of(x), handle, offset, bytes, retry_ns);
    if (n > 0) {
        x->out.bytes += (uint64_t)n;
        return n;
    }
    /* A slow client gets ordinary writes, which notice even a little progress. */
    if (skein_now_ns() >= retry_ns && send_retry_is_due(n, retry_ns, deadline_ns))
        return 0;
    /* Any other failure may concern the file or the socket, which a read and a write tell apart. */
    if (n != -SKEIN_ETIMEDOUT && n != -SKEIN_ECANCELED)
        return 0;
    h1_of(x)->conn->broken = true;
    x->out.failure = x->aborted ? -ECONNABORTED : (int)n;
    return http_blame_peer(x, x->out.failure, NULL);
}

bool
h1_suits_splice(struct skein_http_exchange *to, struct skein_http_exchange *from)
{
    return from->in.length >= BODY_BYTES_MIN && is_plain_socket(from) && is_plain_socket(to);
}

bool
h1_may_splice(struct skein_http_exchange *to, struct skein_http_exchange *from)
{
    if (!h1_suits_splice(to, from))
        return false;
    const struct h1_exchange *source = h1_of(from);
    bool is_source_bare = source->body == H1_BODY_LENGTH && !from->in.coding &&
                          source->conn->begin == source->conn->end;
    return is_source_bare && is_bare_sink(to) &&
           to->out.length - to->out.bytes == source->chunks.left;
}

ssize_t
h1_splice(struct skein_http_exchange *to, struct skein_http_exchange *from, uint64_t deadline_ns)
{
    struct h1_exchange *source = h1_of(from), *sink = h1_of(to);
    struct splice_call call = {.to = socket_stream_plain_handle(sink->conn->stream),
                               .from = socket_stream_plain_handle(source->conn->stream),
                               .count = (size_t)http_min(source->chunks.left, SIZE_MAX),
                               .receive_deadline_ns = deadline_ns,
                               .is_shared = true,
                               .send_ns = http_min(to->out.piece_ns, SKEIN_NEVER / PIECE_COUNT) *
                                          PIECE_COUNT};
    skein_assert(call.to >= 0 && call.from >= 0 && call.count > 0);
    ssize_t n = http_io_splice(&source->conn->reading, &sink->conn->writing, &call);
    if (n > 0) {
        from->in.bytes += (uint64_t)n;
        to->out.bytes += (uint64_t)n;
        source->chunks.left -= (uint64_t)n;
        if (source->chunks.left == 0)
            source->body = H1_BODY_DONE;
        return n;
    }
    int rc = n == 0 ? -SKEIN_EEOF : (int)n;
    if (to->aborted || from->aborted)
        return -ECONNABORTED;
    if (call.has_taken) {
        sink->conn->broken = true;
        return to->out.failure = http_blame_peer(to, rc, NULL);
    }
    if (rc != -SKEIN_ETIMEDOUT && rc != -SKEIN_ECANCELED)
        source->read_failure = rc;
    return http_blame_peer(from, rc, NULL);
}
