/* SPDX-License-Identifier: Apache-2.0 */
/* Writing heads and bodies. */
#include <errno.h>

#include "http/h1/h1.h"

/* Larger pieces are sent from the caller's memory, without a copy. */
#define COPY_BYTES_MAX 4096
#define HOLD_BYTES_MAX 32768
#define CHUNK_SPARE_BYTES 32
/* Some parsers keep a chunk's size in a signed number of 32 bits. */
#define CHUNK_BYTES_MAX ((size_t)1 << 30)

static void
put_fields(struct http_buffer *output, const struct http_fields *fields)
{
    char *at = output->data + output->end;
    for (uint32_t i = 0; i < fields->count; i++) {
        at = stpcpy(at, fields->at[i].name);
        at = mempcpy(at, ": ", 2);
        at = stpcpy(at, fields->at[i].value);
        at = mempcpy(at, "\r\n", 2);
    }
    output->end = (size_t)(at - output->data);
    HTTP_PUT_LITERAL(output, "\r\n");
}

int
h1_put_hints(struct h1_exchange *h1, const struct http_fields *hints)
{
    size_t bytes = H1_HEAD_SPARE_BYTES;
    for (uint32_t i = 0; i < hints->count; i++)
        bytes += strlen(hints->at[i].name) + strlen(hints->at[i].value) + 4;
    int rc = http_buffer_reserve(&h1->output, h1->x.budget, bytes);
    if (rc < 0)
        return rc;
    HTTP_PUT_LITERAL(&h1->output, "HTTP/1.1 103 Early Hints\r\n");
    put_fields(&h1->output, hints);
    return 0;
}

void
h1_put_headers(struct h1_exchange *h1, bool framed)
{
    struct http_buffer *output = &h1->output;
    struct http_outgoing *out = &h1->x.out;
    /* Trailers can only follow chunks. The length is enforced all the same. */
    bool needs_chunks = out->trailers.count > 0 && h1->x.version == 11 && http_sends_body(&h1->x);
    if (framed && out->length != HTTP_LENGTH_UNKNOWN && !needs_chunks) {
        HTTP_PUT_LITERAL(output, "Content-Length: ");
        output->end += http_format_number(output->data + output->end, out->length);
        HTTP_PUT_LITERAL(output, "\r\n");
    } else if (framed && http_sends_body(&h1->x)) {
        h1->sends_chunks = h1->x.version == 11;
        h1->sends_until_close = !h1->sends_chunks;
        if (h1->sends_chunks)
            HTTP_PUT_LITERAL(output, "Transfer-Encoding: chunked\r\n");
        else
            out->close = true;
    }
    out->refuses_trailers =
        !h1->sends_chunks && out->length != HTTP_LENGTH_UNKNOWN && http_sends_body(&h1->x);
    if (out->close)
        HTTP_PUT_LITERAL(output, "Connection: close\r\n");
    else if (h1->x.version == 10)
        HTTP_PUT_LITERAL(output, "Connection: keep-alive\r\n");
    put_fields(output, &out->headers);
    out->head_sent = true;
}

static int
write_out(struct h1_exchange *h1, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    struct h1_conn *conn = h1->conn;
    conn->write_count++;
    int rc = conn->broken
                 ? -EPIPE
                 : http_io_writev(&conn->writing, conn->stream, iov, iov_count, deadline_ns);
    conn->broken = rc < 0;
    h1->output.end = 0;
    return rc;
}

int
h1_flush(struct h1_exchange *h1, uint64_t deadline_ns)
{
    struct iovec iov = {h1->output.data, h1->output.end};
    return iov.iov_len > 0 ? write_out(h1, &iov, 1, deadline_ns) : 0;
}

static void
put_chunk_size(struct http_buffer *output, size_t count)
{
    int shift = 0;
    while (count >> shift >= 16)
        shift += 4;
    for (; shift >= 0; shift -= 4)
        output->data[output->end++] = "0123456789abcdef"[count >> shift & 15];
    HTTP_PUT_LITERAL(output, "\r\n");
}

/* A server sends all pieces of one write as one chunk, because some clients of streams take each
 * chunk for a message. After a probe's zeros, the size of such a chunk might have too many digits.
 */
static void
begin_chunk(struct h1_exchange *h1, size_t piece_bytes)
{
    size_t following_bytes = h1->x.out.following_bytes;
    if (!h1->x.front || h1->probe_bytes > 0 || following_bytes > CHUNK_BYTES_MAX)
        following_bytes = 0;
    put_chunk_size(&h1->output, piece_bytes + following_bytes);
    h1->is_within_chunk = following_bytes > 0;
}

int
h1_put_body(struct h1_exchange *h1, const void *data, size_t count, bool last, bool hold,
            uint64_t deadline_ns)
{
    struct http_buffer *output = &h1->output;
    bool copy = count <= COPY_BYTES_MAX;
    size_t room = (copy ? count : 0) + CHUNK_SPARE_BYTES + (last ? h1->x.out.field_bytes : 0);
    int rc = http_buffer_reserve(output, h1->x.budget, room);
    if (rc < 0)
        return rc;
    if (h1->is_within_chunk)
        h1->is_within_chunk = h1->x.out.following_bytes > 0;
    else if (h1->sends_chunks && count > 0)
        begin_chunk(h1, count);
    size_t before = output->end;
    if (copy)
        http_buffer_put(output, data, count);
    if (h1->sends_chunks && count > 0 && !h1->is_within_chunk)
        HTTP_PUT_LITERAL(output, "\r\n");
    if (h1->sends_chunks && last) {
        HTTP_PUT_LITERAL(output, "0\r\n");
        put_fields(output, &h1->x.out.trailers);
    }
    if (copy)
        return hold && output->end < HOLD_BYTES_MAX ? 0 : h1_flush(h1, deadline_ns);
    struct iovec iov[3] = {{output->data, before},
                           {(void *)(uintptr_t)data, count},
                           {output->data + before, output->end - before}};
    return write_out(h1, iov, iov[2].iov_len > 0 ? 3 : 2, deadline_ns);
}
