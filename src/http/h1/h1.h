/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_H1_H1_H
#define HTTP_H1_H1_H

#include "http/h1/parse.h"
#include "skein/sync.h"

/* An HTTP/1 connection and its current exchange, as both sides use them. */

/*
 * Input is read into a small buffer of the owner's, and moves to a large one only while a long
 * head, a chunked body or a long pipeline needs it. The head of the current exchange is parsed in
 * place, so the buffer that holds it is pinned until the exchange ends.
 */
struct h1_conn {
    struct skein_stream *stream; /* NULL after an upgrade */
    struct skein_budget *budget;
    char *data, *small;
    size_t begin, end, capacity, small_bytes;
    char *retired; /* a replaced large buffer, which is kept because it holds the head */
    size_t scanned, head_bytes_max;
    bool pinned, filled;
    bool was_reset; /* a read has met a reset; after any other end, the peer may still read */
    bool broken;    /* a write failed */
    struct http_io reading, writing;
    uint32_t write_count; /* tells one write from the next; it wraps around */
};

enum h1_body { H1_BODY_DONE, H1_BODY_LENGTH, H1_BODY_CHUNKED, H1_BODY_UNTIL_CLOSE };

struct h1_exchange {
    struct skein_http_exchange x;
    struct h1_conn *conn;
    enum h1_body body;
    struct h1_chunks chunks; /* `left` also counts down a Content-Length */
    int read_failure;
    bool peer_closes, sends_chunks;
    bool is_within_chunk;   /* the next piece continues a chunk whose size has been sent */
    bool sends_until_close; /* only the end of the connection ends the body */
    bool is_socket_full;    /* after the last part of a file */
    bool holds_head;        /* the head stays in the output, to leave with a file */
    uint8_t probe_bytes;    /* of the next status line or chunk size, which are already sent */
    /* Unsent output. On a server it outlasts the exchange, to collect a pipeline's responses. */
    struct http_buffer output;
    /* Needed because the reading fiber also flushes, and sends 100 Continue. */
    struct skein_mutex output_lock;
    struct skein_http_field fields[32]; /* a longer head has its own array */
    _Alignas(16) char memory[2048];
};

static inline struct h1_exchange *
h1_of(struct skein_http_exchange *x)
{
    return (struct h1_exchange *)x;
}

/* ---- input.c ---- */

void h1_conn_init(struct h1_conn *conn, struct skein_stream *stream, struct skein_budget *budget,
                  char *small, size_t small_bytes, size_t head_bytes_max);
/* h1_conn_unpin - call this when the exchange has ended. It frees the large buffers, unless input
 * is left. */
void h1_conn_unpin(struct h1_conn *conn);
void h1_conn_deinit(struct h1_conn *conn);
/* h1_fill - read more input. Returns 0; -SKEIN_EEOF; -SKEIN_ENOMEM; an error of the stream. */
int h1_fill(struct h1_conn *conn, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* h1_find_head - the length of the buffered head; 0 if it is incomplete; -SKEIN_ETOOBIG. */
ssize_t h1_find_head(struct h1_conn *conn);
/* h1_take_head - consume and pin @bytes. Returns where they lie. */
char *h1_take_head(struct h1_conn *conn, size_t bytes);
/* h1_take_stream - give up the connection, with the input that is left. */
struct skein_stream *h1_take_stream(struct h1_conn *conn);

void h1_exchange_init(struct h1_exchange *h1, const struct http_exchange_ops *ops,
                      struct h1_conn *conn);
/* h1_reserve_fields - make space for up to @count_max fields of the head @text. Returns 0 or
 * -SKEIN_ENOMEM. */
int h1_reserve_fields(struct skein_http_exchange *x, const char *text, size_t bytes,
                      uint32_t count_max) SKEIN_MUST_CHECK;
void h1_expect_body(struct h1_exchange *h1, const struct h1_head *head, enum h1_body unframed);
ssize_t h1_read(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns);
void h1_abort(struct skein_http_exchange *x, uint32_t code);
struct skein_stream *h1_transport(struct skein_http_exchange *x);

/* ---- output.c: the caller holds output_lock if another fiber may use the exchange ---- */

/* Space for the start line without its target, and for the headers that Skein adds. */
#define H1_HEAD_SPARE_BYTES 256

/* h1_put_hints - append a whole "103 Early Hints". Returns 0 or -SKEIN_ENOMEM. */
int h1_put_hints(struct h1_exchange *h1, const struct http_fields *hints) SKEIN_MUST_CHECK;
/* h1_put_headers - append the framing, the caller's headers and the empty line. The space must
 * be reserved. */
void h1_put_headers(struct h1_exchange *h1, bool framed);
/* h1_put_body - append or send body bytes; @hold allows them to stay in the buffer. */
int h1_put_body(struct h1_exchange *h1, const void *data, size_t count, bool last, bool hold,
                uint64_t deadline_ns) SKEIN_MUST_CHECK;
int h1_flush(struct h1_exchange *h1, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- probe.c: whether a client whose input has ended is still there ---- */

/* h1_probe - send one byte of the response early, if that is possible. The request's body must have
 * been read. Another fiber may be sending the response. Suspends. */
void h1_probe(struct h1_exchange *h1);
/* h1_probe_by_keepalive - let the kernel probe too, which works at any point of a response. It
 * causes a reset only once the client's system has forgotten the socket, after about a minute. */
void h1_probe_by_keepalive(struct h1_exchange *h1);
/* h1_is_reset - whether the connection has failed. */
bool h1_is_reset(struct h1_exchange *h1);
/* h1_skip_probed - remove what the probes have sent from the status line that is now the output. */
void h1_skip_probed(struct h1_exchange *h1);
/* h1_reset_at_close - choose whether closing resets the connection, also if the process dies. */
void h1_reset_at_close(struct h1_exchange *h1, bool reset);

/* ---- splice.c ---- */

/* h1_send_file - send the next of @bytes of the response of @x from a file, within the kernel,
 * after the head if that is still due. @x may have any version. Returns how many it has sent; 0 if
 * the caller must read and write them; an error of skein_http_write. */
int64_t h1_send_file(struct skein_http_exchange *x, int handle, uint64_t offset, uint64_t bytes);
/* h1_suits_splice - whether the connections and the length of @from's response allow splicing. */
bool h1_suits_splice(struct skein_http_exchange *to, struct skein_http_exchange *from);
/* h1_may_splice - whether the next part of the response that the client's exchange @from reads can
 * go to the server's exchange @to within the kernel. Either may have any version. */
bool h1_may_splice(struct skein_http_exchange *to, struct skein_http_exchange *from);
/* h1_splice - move the next part of the response within the kernel, waiting for it until
 * @deadline_ns. Returns its size, or an error of skein_http_read, or of skein_http_write if
 * `to->out.failure` is set. */
ssize_t h1_splice(struct skein_http_exchange *to, struct skein_http_exchange *from,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- serve.c ---- */

struct http_conn;
/* h1_serve - serve requests, or hand over to HTTP/2 after its preface. Returns false at the
 * connection's end. If the server has accepted the connection itself, it returns true once that has
 * been idle for a while, and the next call passes @was_idle. */
bool h1_serve(struct http_conn *conn, bool was_idle);
/* h1_drop_spares - free the exchanges that a shard keeps for reuse. */
void h1_drop_spares(struct http_front *front);

/* ---- call.c ---- */

/* h1_call_open - create a client's exchange that borrows @stream. @reused says that the connection
 * was idle before. */
struct skein_http_exchange *h1_call_open(struct skein_stream *stream, bool reused,
                                         struct skein_budget *budget, size_t head_bytes_max);

#endif
