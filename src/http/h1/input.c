/* SPDX-License-Identifier: Apache-2.0 */
/* The input buffer of a connection, and reading a body from it. */
#include <errno.h>

#include "base/mem.h"
#include "http/h1/h1.h"
#include "net/stream/bulk.h"

#define LARGE_BYTES_MIN 16384
/* A read gets at least this much room, unless a head is close to its limit. */
#define ROOM_BYTES_MIN 1024

void
h1_conn_init(struct h1_conn *conn, struct skein_stream *stream, struct skein_budget *budget,
             char *small, size_t small_bytes, size_t head_bytes_max)
{
    *conn = (struct h1_conn){.stream = stream,
                             .budget = budget,
                             .data = small,
                             .small = small,
                             .capacity = small_bytes,
                             .small_bytes = small_bytes,
                             .head_bytes_max = head_bytes_max};
}

static size_t
large_bytes(const struct h1_conn *conn)
{
    return conn->head_bytes_max > LARGE_BYTES_MIN ? conn->head_bytes_max : LARGE_BYTES_MIN;
}

static void
free_large(struct h1_conn *conn, char *data)
{
    if (!data || data == conn->small)
        return;
    skein_budget_give(conn->budget, large_bytes(conn));
    mem_free(data);
}

void
h1_conn_unpin(struct h1_conn *conn)
{
    free_large(conn, conn->retired);
    conn->retired = NULL;
    conn->pinned = false;
    if (conn->begin < conn->end)
        return;
    free_large(conn, conn->data);
    conn->data = conn->small;
    conn->capacity = conn->small_bytes;
    conn->begin = conn->end = 0;
    conn->filled = false;
}

void
h1_conn_deinit(struct h1_conn *conn)
{
    conn->begin = conn->end;
    h1_conn_unpin(conn);
}

static int
make_room(struct h1_conn *conn)
{
    size_t have = conn->end - conn->begin;
    bool grow = conn->data == conn->small && conn->filled;
    if (!grow && conn->capacity - conn->end >= ROOM_BYTES_MIN && (have > 0 || conn->pinned))
        return 0;
    char *to = conn->data;
    if (grow || conn->pinned) {
        if (skein_budget_take(conn->budget, large_bytes(conn)) < 0)
            return -SKEIN_ENOMEM;
        if (!(to = mem_try_alloc(large_bytes(conn)))) {
            skein_budget_give(conn->budget, large_bytes(conn));
            return -SKEIN_ENOMEM;
        }
        conn->retired = conn->data;
        conn->capacity = large_bytes(conn);
        conn->pinned = false;
    }
    memmove(to, conn->data + conn->begin, have);
    conn->data = to;
    conn->begin = 0;
    conn->end = have;
    return 0;
}

int
h1_fill(struct h1_conn *conn, uint64_t deadline_ns)
{
    int rc = make_room(conn);
    if (rc < 0)
        return rc;
    ssize_t n = http_io_read(&conn->reading, conn->stream, conn->data + conn->end,
                             conn->capacity - conn->end, deadline_ns);
    if (n <= 0) {
        conn->was_reset = n == -ECONNRESET;
        return n < 0 ? (int)n : -SKEIN_EEOF;
    }
    conn->end += (size_t)n;
    conn->filled = conn->end == conn->capacity;
    return 0;
}

ssize_t
h1_find_head(struct h1_conn *conn)
{
    size_t count = http_min(conn->end - conn->begin, conn->head_bytes_max);
    size_t bytes = h1_head_bytes(conn->data + conn->begin, count, &conn->scanned);
    if (bytes > 0)
        conn->scanned = 0;
    return bytes == 0 && count == conn->head_bytes_max ? -SKEIN_ETOOBIG : (ssize_t)bytes;
}

char *
h1_take_head(struct h1_conn *conn, size_t bytes)
{
    conn->begin += bytes;
    conn->pinned = true;
    return conn->data + conn->begin - bytes;
}

struct skein_stream *
h1_take_stream(struct h1_conn *conn)
{
    struct skein_stream *stream =
        http_prefixed_stream(conn->stream, conn->data + conn->begin, conn->end - conn->begin);
    conn->stream = NULL;
    conn->begin = conn->end;
    return stream;
}

void
h1_exchange_init(struct h1_exchange *h1, const struct http_exchange_ops *ops, struct h1_conn *conn)
{
    http_exchange_init(&h1->x, ops, conn->budget, h1->memory, sizeof(h1->memory));
    h1->x.in.headers = (struct http_fields){h1->fields, 0, BASE_COUNT_OF(h1->fields)};
    h1->conn = conn;
    h1->body = H1_BODY_DONE;
    h1->chunks = (struct h1_chunks){0};
    h1->read_failure = 0;
    h1->probe_bytes = 0;
    h1->holds_head = h1->is_socket_full = false;
    h1->peer_closes = h1->sends_chunks = h1->is_within_chunk = h1->sends_until_close = false;
}

int
h1_reserve_fields(struct skein_http_exchange *x, const char *text, size_t bytes, uint32_t count_max)
{
    const size_t line_bytes_min = sizeof("a:\n") - 1;
    uint32_t count = 0;
    if (bytes <= x->in.headers.capacity * line_bytes_min)
        return 0;
    for (const char *at = text; (at = memchr(at, '\n', (size_t)(text + bytes - at))); at++)
        count++;
    count = (uint32_t)http_min(count, count_max);
    if (count <= x->in.headers.capacity)
        return 0;
    struct skein_http_field *fields = skein_http_alloc(x, count * sizeof(*fields));
    if (!fields)
        return -SKEIN_ENOMEM;
    x->in.headers = (struct http_fields){fields, 0, count};
    return 0;
}

void
h1_expect_body(struct h1_exchange *h1, const struct h1_head *head, enum h1_body unframed)
{
    h1->x.in.length = head->length;
    if (head->chunked) {
        h1->body = H1_BODY_CHUNKED;
    } else if (head->length == HTTP_LENGTH_UNKNOWN) {
        h1->body = unframed;
    } else if (head->length > 0) {
        h1->body = H1_BODY_LENGTH;
        h1->chunks.left = head->length;
    }
}

/* Takes buffered bytes, or else reads straight into the caller's memory. */
static ssize_t
take(struct h1_conn *conn, void *data, size_t count, uint64_t deadline_ns)
{
    if (conn->begin == conn->end)
        return http_io_read(&conn->reading, conn->stream, data, count, deadline_ns);
    count = http_min(count, conn->end - conn->begin);
    memcpy(data, conn->data + conn->begin, count);
    conn->begin += count;
    return (ssize_t)count;
}

/* Adds what waits in the socket to the buffered start of a long body, so that the caller can pass
 * both on in one write. Returns the number of bytes, and keeps a failure for the next read. */
static size_t
take_arrived(struct h1_exchange *h1, void *data, size_t count)
{
    struct h1_conn *conn = h1->conn;
    int handle = socket_stream_plain_handle(conn->stream);
    if (handle < 0 || !conn->filled)
        return 0;
    ssize_t n = socket_recv_now(handle, data, count);
    if (n < 0 && n != -SKEIN_EAGAIN)
        h1->read_failure = (int)n;
    return n > 0 ? (size_t)n : 0;
}

static ssize_t
take_counted(struct h1_exchange *h1, void *data, size_t count, uint64_t deadline_ns)
{
    bool is_buffered = h1->conn->begin < h1->conn->end;
    count = http_min(count, h1->chunks.left);
    ssize_t n = take(h1->conn, data, count, deadline_ns);
    if (n <= 0)
        return n < 0 ? n : -SKEIN_EEOF;
    if (is_buffered && (size_t)n < count && count >= STREAM_BULK_BYTES_MIN)
        n += (ssize_t)take_arrived(h1, (char *)data + n, count - (size_t)n);
    h1->chunks.left -= (uint64_t)n;
    if (h1->body == H1_BODY_LENGTH && h1->chunks.left == 0)
        h1->body = H1_BODY_DONE;
    return n;
}

/* Returns 1 once the trailers are complete, and 0 if more input is needed. */
static int
take_trailers(struct h1_exchange *h1)
{
    struct h1_conn *conn = h1->conn;
    const char *at = conn->data + conn->begin;
    if (h1->chunks.sloppy && conn->begin < conn->end && at[0] == '\n') {
        conn->begin++;
        return 1;
    }
    if (conn->end - conn->begin < 2)
        return 0;
    if (at[0] == '\r' && at[1] == '\n') {
        conn->begin += 2;
        return 1;
    }
    if (!http_token_chars[(uint8_t)at[0]])
        return -SKEIN_EPROTO;
    ssize_t bytes = h1_find_head(conn);
    if (bytes <= 0)
        return (int)bytes;
    char *text = http_copy(&h1->x, at, (size_t)bytes);
    struct http_fields fields = {.capacity = HTTP_FIELD_COUNT_MAX};
    fields.at = skein_http_alloc(&h1->x, HTTP_FIELD_COUNT_MAX * sizeof(fields.at[0]));
    if (!text || !fields.at)
        return -SKEIN_ENOMEM;
    conn->begin += (size_t)bytes;
    if (h1_parse_trailers(text, (size_t)bytes, h1->chunks.sloppy, &fields) != 0)
        return -SKEIN_EPROTO;
    h1->x.in.trailers = fields;
    return 1;
}

static ssize_t
read_chunked(struct h1_exchange *h1, void *data, size_t count, uint64_t deadline_ns)
{
    struct h1_conn *conn = h1->conn;
    for (;;) {
        ssize_t n = h1_chunks_step(&h1->chunks, conn->data + conn->begin, conn->end - conn->begin);
        if (n < 0)
            return n;
        conn->begin += (size_t)n;
        if (h1->chunks.state == H1_CHUNK_DATA && h1->chunks.left > 0)
            return take_counted(h1, data, count, deadline_ns);
        int rc = h1->chunks.state == H1_CHUNK_TRAILERS ? take_trailers(h1) : 0;
        if (rc == 1) {
            h1->body = H1_BODY_DONE;
            return 0;
        }
        if (rc == 0)
            rc = h1_fill(conn, deadline_ns);
        if (rc < 0)
            return rc;
    }
}

ssize_t
h1_read(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    struct h1_exchange *h1 = h1_of(x);
    ssize_t n = h1->read_failure;
    if (n < 0 || h1->body == H1_BODY_DONE)
        return n;
    if (h1->body == H1_BODY_CHUNKED)
        n = read_chunked(h1, data, count, deadline_ns);
    else if (h1->body == H1_BODY_LENGTH)
        n = take_counted(h1, data, count, deadline_ns);
    else if ((n = take(h1->conn, data, count, deadline_ns)) == 0)
        h1->body = H1_BODY_DONE;
    if (n < 0 && n != -SKEIN_ETIMEDOUT && n != -SKEIN_ECANCELED)
        h1->read_failure = (int)n;
    return n;
}

void
h1_abort(struct skein_http_exchange *x, uint32_t code)
{
    http_io_interrupt(&h1_of(x)->conn->reading);
    http_io_interrupt(&h1_of(x)->conn->writing);
}

struct skein_stream *
h1_transport(struct skein_http_exchange *x)
{
    return h1_of(x)->conn->stream;
}
