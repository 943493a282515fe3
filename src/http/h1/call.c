/* SPDX-License-Identifier: Apache-2.0 */
/* The client's side of an HTTP/1.1 exchange. */
#include "base/mem.h"
#include "http/h1/h1.h"

#define INTERIM_COUNT_MAX 16

struct call {
    struct h1_exchange h1;
    struct h1_conn conn;
    uint32_t interim_count;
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
    h1_put_headers(h1, x->out.length != 0 || (!x->is_head && strcmp(x->method, "GET") != 0));
    return 0;
}

static int
call_send(struct skein_http_exchange *x, const void *data, size_t count, bool last,
          uint64_t deadline_ns)
{
    int rc = x->out.head_sent ? 0 : put_head(h1_of(x));
    return rc < 0 ? rc : h1_put_body(h1_of(x), data, count, last, false, deadline_ns);
}

static int
take_head(struct call *call, size_t bytes)
{
    struct h1_exchange *h1 = &call->h1;
    struct skein_http_exchange *x = &h1->x;
    struct h1_head head;
    int refusal = h1_parse_response(h1_take_head(&call->conn, bytes), bytes, &x->in.headers, &head);
    if (refusal != 0 || (head.status < 200 && head.status != 101)) {
        x->in.headers.count = 0;
        h1_conn_unpin(&call->conn);
        if (refusal == 431)
            return -SKEIN_ETOOBIG;
        return refusal != 0 || ++call->interim_count > INTERIM_COUNT_MAX ? -SKEIN_EPROTO : 0;
    }
    x->status = head.status;
    x->version = head.version;
    if (!x->is_head && http_status_has_body(head.status))
        h1_expect_body(h1, &head, H1_BODY_UNTIL_CLOSE);
    h1->peer_closes = head.close || head.status == 101 || h1->body == H1_BODY_UNTIL_CLOSE;
    return 0;
}

static int
call_await(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    struct call *call = (struct call *)x;
    int rc = call->h1.read_failure;
    while (rc == 0 && x->status == 0) {
        ssize_t bytes = h1_find_head(&call->conn);
        if (bytes > 0)
            rc = take_head(call, (size_t)bytes);
        else
            rc = bytes < 0 ? (int)bytes : h1_fill(&call->conn, deadline_ns);
    }
    x->in.timed_out = rc == -SKEIN_ETIMEDOUT;
    if (rc != -SKEIN_ETIMEDOUT && rc != -SKEIN_ECANCELED)
        call->h1.read_failure = rc;
    return rc;
}

static int
call_upgrade(struct skein_http_exchange *x, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    if (x->status != 101)
        return -SKEIN_EINVALID;
    *out_stream = h1_take_stream(h1_of(x)->conn);
    return 0;
}

/* A body that the caller ignored need not cost the connection, if all of it has arrived. */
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
    if (x->aborted || x->upgraded)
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
h1_call_open(struct skein_stream *stream, struct skein_budget *budget, size_t head_bytes_max)
{
    struct call *call = mem_alloc(sizeof(*call));
    h1_conn_init(&call->conn, stream, budget, call->small, sizeof(call->small), head_bytes_max);
    h1_exchange_init(&call->h1, &call_ops, &call->conn);
    call->h1.output = (struct http_buffer){0};
    call->interim_count = 0;
    return &call->h1.x;
}
