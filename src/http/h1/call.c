/* SPDX-License-Identifier: Apache-2.0 */
/* The client's side of an HTTP/1.1 exchange. */
#include <errno.h>

#include "base/mem.h"
#include "http/h1/h1.h"

/* Interim responses may together be as large as this many of the largest heads. Their number has no
 * limit, because a server may send "102 Processing" for as long as it works. */
#define INTERIM_HEAD_COUNT 16
#define EMPTY_LINE_BYTES_MAX 16

/*
 * A server may refuse a request after its head and stop reading. So while a large body is sent and
 * the caller is not waiting for the response, a separate fiber waits for it (RFC 9112, section
 * 9.5).
 */
struct lookout {
    struct skein_scope fiber;
    bool caller_awaits;
    bool body_refused;
};

struct call {
    struct h1_exchange h1;
    struct h1_conn conn;
    struct lookout lookout;
    bool reused, heard;
    uint32_t empty_line_bytes;
    uint64_t interim_bytes;
    char small[8192];
};

static int
put_head(struct h1_exchange *h1)
{
    struct skein_http_exchange *x = &h1->x;
    struct http_buffer *output = &h1->output;
    size_t method = strlen(x->method), target = strlen(x->target), host = strlen(x->authority);
    int rc = http_buffer_reserve(output, x->budget,
                                 H1_HEAD_SPARE_BYTES + method + target + host + x->out.field_bytes);
    if (rc < 0)
        return rc;
    http_buffer_put(output, x->method, method);
    HTTP_PUT_LITERAL(output, " ");
    http_buffer_put(output, x->target, target);
    HTTP_PUT_LITERAL(output, " HTTP/1.1\r\nHost: ");
    http_buffer_put(output, x->authority, host);
    HTTP_PUT_LITERAL(output, "\r\n");
    h1_put_headers(h1, x->out.length != 0 || !http_list_find("GET,HEAD,CONNECT", x->method));
    return 0;
}

static bool
is_tunnel(const struct skein_http_exchange *x)
{
    return strcmp(x->method, "CONNECT") == 0;
}

static int
take_head(struct call *call, size_t bytes)
{
    struct h1_exchange *h1 = &call->h1;
    struct skein_http_exchange *x = &h1->x;
    struct h1_head head = {0};
    char *text = h1_take_head(&call->conn, bytes);
    bool bodiless = x->is_head || is_tunnel(x);
    /* A response may have more fields than a request, and only `head_bytes_max` limits them. */
    int rc = h1_reserve_fields(x, text, bytes, UINT32_MAX);
    if (rc == 0 && h1_parse_response(text, bytes, bodiless, &x->in.headers, &head) != 0)
        rc = -SKEIN_EPROTO;
    if (rc == 0 && head.status < 200)
        rc = http_keep_hints(x, head.status);
    if (rc < 0 || (head.status < 200 && head.status != 101)) {
        x->in.headers.count = 0;
        h1_conn_unpin(&call->conn);
        call->interim_bytes += bytes;
        if (rc == 0 && call->interim_bytes / INTERIM_HEAD_COUNT > call->conn.head_bytes_max)
            return -SKEIN_EPROTO;
        return rc;
    }
    x->status = head.status;
    x->version = is_tunnel(x) ? 11 : head.version; /* proxies often answer CONNECT as HTTP/1.0 */
    h1->chunks.sloppy = true;
    if (!bodiless && http_status_has_body(head.status))
        h1_expect_body(h1, &head, H1_BODY_UNTIL_CLOSE);
    h1->peer_closes = head.close || head.status == 101 || h1->body == H1_BODY_UNTIL_CLOSE;
    bool complete =
        h1->body == H1_BODY_DONE ||
        (h1->body == H1_BODY_LENGTH && h1->chunks.left <= call->conn.end - call->conn.begin);
    call->lookout.body_refused = head.status >= 300 || (head.close && complete);
    if (call->lookout.body_refused)
        http_io_interrupt(&call->conn.writing);
    if (x->on_answer)
        x->on_answer(x);
    return 0;
}

/* Skips empty lines before a response, because some servers end a body with a line break that its
 * length does not count. */
static int
skip_empty_lines(struct call *call)
{
    struct h1_conn *conn = &call->conn;
    for (; conn->begin < conn->end; conn->begin++) {
        char c = conn->data[conn->begin];
        if (c != '\r' && c != '\n') {
            call->heard = true;
            break;
        }
        if (++call->empty_line_bytes > EMPTY_LINE_BYTES_MAX)
            return -SKEIN_EPROTO;
    }
    return 0;
}

static int
read_head(struct call *call, uint64_t deadline_ns)
{
    int rc = call->h1.read_failure;
    while (rc == 0 && call->h1.x.status == 0 && (rc = skip_empty_lines(call)) == 0) {
        if (call->lookout.caller_awaits && http_has_hints(&call->h1.x))
            return 0;
        ssize_t bytes = h1_find_head(&call->conn);
        if (bytes > 0)
            rc = take_head(call, (size_t)bytes);
        else
            rc = bytes < 0 ? (int)bytes : h1_fill(&call->conn, deadline_ns);
    }
    if (rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_ECANCELED)
        return rc;
    if (rc < 0 && call->reused && !call->heard)
        call->h1.x.loss = HTTP_LOSS_STALE;
    return call->h1.read_failure = rc;
}

static void
lookout_main(void *call)
{
    (void)read_head(call, SKEIN_NEVER);
}

static void
stop_lookout(struct lookout *lookout)
{
    if (lookout->fiber.live_count == 0)
        return;
    skein_scope_cancel(&lookout->fiber);
    skein_scope_join(&lookout->fiber);
}

static int
call_send(struct skein_http_exchange *x, const void *data, size_t count, bool last,
          uint64_t deadline_ns)
{
    struct call *call = (struct call *)x;
    struct lookout *lookout = &call->lookout;
    if (lookout->body_refused)
        return -EPIPE;
    int rc = x->out.head_sent ? 0 : put_head(h1_of(x));
    /* Start the fiber that waits for an early response only for a large body. A small body fits in
     * the socket buffers even if nobody reads it. */
    if (rc == 0 && x->out.bytes + count >= HTTP_PIECE_BYTES && x->status == 0 &&
        call->h1.read_failure == 0 && !lookout->caller_awaits && lookout->fiber.live_count == 0) {
        skein_scope_init(&lookout->fiber);
        rc = skein_spawn(&lookout->fiber, "http-lookout", lookout_main, call, SKEIN_STACK_SMALL);
        rc = rc < 0 ? -SKEIN_ENOMEM : 0;
    }
    if (rc == 0)
        rc = h1_put_body(h1_of(x), data, count, last, false, deadline_ns);
    return rc == -SKEIN_ETIMEDOUT && lookout->body_refused ? -EPIPE : rc;
}

static int
call_await(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    struct call *call = (struct call *)x;
    call->lookout.caller_awaits = true;
    stop_lookout(&call->lookout);
    int rc = x->aborted ? -ECONNABORTED : read_head(call, deadline_ns);
    call->lookout.caller_awaits = false;
    x->in.timed_out = rc == -SKEIN_ETIMEDOUT;
    return rc;
}

static int
call_upgrade(struct skein_http_exchange *x, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    if (is_tunnel(x) ? x->status / 100 != 2 : x->status != 101)
        return -SKEIN_EINVALID;
    *out_stream = h1_take_stream(h1_of(x)->conn);
    return 0;
}

/* Skips an unread body that has fully arrived, so that the connection can be reused. */
static void
skip_buffered_body(struct call *call)
{
    struct h1_conn *conn = &call->conn;
    if (call->h1.body == H1_BODY_LENGTH && call->h1.chunks.left == conn->end - conn->begin) {
        conn->begin = conn->end;
        call->h1.body = H1_BODY_DONE;
    }
}

static enum skein_outcome
outcome_of(const struct call *call)
{
    const struct h1_exchange *h1 = &call->h1;
    const struct skein_http_exchange *x = &h1->x;
    if (x->aborted || x->upgraded || x->loss == HTTP_LOSS_STALE)
        return SKEIN_OUTCOME_NONE;
    if (!x->out.head_sent)
        return SKEIN_OUTCOME_OK;
    if (h1->read_failure < 0 || (x->status == 0 && x->in.timed_out))
        return SKEIN_OUTCOME_FAILED;
    bool complete = x->status != 0 && x->out.ended && h1->body == H1_BODY_DONE &&
                    call->conn.begin == call->conn.end;
    return complete && !h1->peer_closes && !x->out.close ? SKEIN_OUTCOME_OK : SKEIN_OUTCOME_NONE;
}

static enum skein_outcome
call_close(struct skein_http_exchange *x)
{
    struct call *call = (struct call *)x;
    stop_lookout(&call->lookout);
    skip_buffered_body(call);
    enum skein_outcome outcome = outcome_of(call);
    http_buffer_deinit(&call->h1.output, x->budget);
    http_exchange_deinit(x);
    h1_conn_deinit(&call->conn);
    mem_free(call);
    return outcome;
}

static const struct http_exchange_ops call_ops = {.read = h1_read,
                                                  .send = call_send,
                                                  .abort = h1_abort,
                                                  .transport = h1_transport,
                                                  .upgrade = call_upgrade,
                                                  .await = call_await,
                                                  .close = call_close};

struct skein_http_exchange *
h1_call_open(struct skein_stream *stream, bool reused, struct skein_budget *budget,
             size_t head_bytes_max)
{
    struct call *call = mem_alloc(sizeof(*call));
    h1_conn_init(&call->conn, stream, budget, call->small, sizeof(call->small), head_bytes_max);
    h1_exchange_init(&call->h1, &call_ops, &call->conn);
    call->h1.output = (struct http_buffer){0};
    call->lookout = (struct lookout){0};
    call->reused = reused;
    call->heard = false;
    call->empty_line_bytes = 0;
    call->interim_bytes = 0;
    return &call->h1.x;
}
