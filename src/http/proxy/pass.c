/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One request through a reverse proxy. The handler's fiber copies the response. If the request's
 * body has not arrived whole, a second fiber copies it meanwhile, because a backend may answer
 * while it still reads.
 *
 * A message that breaks off on one side is aborted on the other, and never ended, so that neither
 * side takes a part of a body for all of it.
 */
#include <errno.h>
#include <stdio.h>

#include "core/owner.h"
#include "http/blame.h"
#include "http/proxy/proxy.h"
#include "http/trace.h"

struct pass {
    struct skein_http_exchange *x, *upstream;
    const struct skein_http_proxy_options *options;
    char *request_piece, *response_piece;
    /* Its `body` is what had arrived at the start: all of it, unless `is_uploading`. */
    struct skein_http_request request;
    uint64_t request_length;
    struct skein_scope fibers;
    bool is_uploading;
    uint64_t uploaded_ns;
    int client_failure; /* of reading from the client */
    char why[SKEIN_WHY_BYTES];
};

static uint64_t
next_deadline(const struct pass *pass)
{
    return skein_deadline_in(pass->options->timeout_ns);
}

/* Returns -SKEIN_ETIMEDOUT if nothing has arrived, which is not held against the sender. */
static ssize_t
read_without_waiting(struct skein_http_exchange *from, char *piece, size_t count)
{
    struct failures *paused = failure_pause();
    ssize_t n = skein_http_read(from, piece, count, 0);
    failure_resume(paused);
    if (n == -SKEIN_ETIMEDOUT) {
        from->in.timed_out = false;
        from->in.failure = 0;
    }
    return n;
}

static bool
is_grpc_call(const struct skein_http_exchange *x)
{
    const char *type = skein_http_header(x, "content-type");
    const char *rest = type ? http_skip_prefix(type, "application/grpc") : NULL;
    return x->version == 20 && rest && (*rest == '\0' || *rest == '+' || *rest == ';');
}

/* ---- failures ---- */

/* A gRPC client reads 502 and 504 as UNAVAILABLE, and would repeat a call that may have run. */
static int
reply_grpc_error(struct skein_http_exchange *x, int status, bool may_have_acted)
{
    const char *code = "13";
    x->rpc_status = "INTERNAL";
    if (status != 500 && !may_have_acted) {
        code = "14";
        x->rpc_status = "UNAVAILABLE";
    } else if (status == 504) {
        code = "4";
        x->rpc_status = "DEADLINE_EXCEEDED";
    }
    if (x->span)
        trace_fail(x->span, x->rpc_status);
    skein_http_set_header(x, "grpc-status", code);
    skein_http_set_header(x, "grpc-message",
                          "the backend has failed; the proxy's log has the cause");
    return skein_http_reply(x, 200, "application/grpc", NULL, 0);
}

static int
fail_with(struct pass *pass, int status, int rc)
{
    struct skein_http_exchange *x = pass->x;
    const char *why = pass->why[0] ? pass->why : skein_error_text(rc);
    const struct failure *failure = failure_find(rc);
    bool may_have_acted = !failure || (failure->flags & FAILURE_MAY_HAVE_ACTED);
    failure_record(rc, FAILURE_UPSTREAM | FAILURE_MAY_HAVE_ACTED, "proxying to %.80s: %s",
                   pass->options->url, why);
    http_blame_server(x, rc);
    if (x->out.head_sent)
        return rc;
    if (is_grpc_call(x))
        return reply_grpc_error(x, status, may_have_acted);
    return skein_http_reply_error(x, status);
}

/* An error of the client's body aborts the backend's exchange, so it is the cause if it is set. */
static int
fail(struct pass *pass, int rc)
{
    int client_rc = pass->client_failure;
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    if (client_rc == -SKEIN_ENOMEM)
        return fail_with(pass, 500, client_rc);
    if (client_rc < 0 && pass->x->out.head_sent)
        return http_blame_peer(pass->x, client_rc, NULL);
    if (client_rc == -SKEIN_ETOOBIG)
        return skein_http_reply_error(pass->x, 413);
    if (client_rc < 0)
        return skein_http_reply_error(pass->x, client_rc == -SKEIN_ETIMEDOUT ? 408 : 400);
    return fail_with(pass, rc == -SKEIN_ETIMEDOUT ? 504 : 502, rc);
}

static void
abandon(struct pass *pass, int client_rc)
{
    pass->client_failure = pass->x->in.failure = client_rc;
    skein_http_abort(pass->upstream, SKEIN_HTTP_RESET_CANCEL);
}

/* ---- the request ---- */

/* A request that is held whole can be sent again if the backend refuses it unprocessed, as HTTP/2
 * servers do whenever they retire a connection. So a body that is known to be short is awaited. */
static int
take_arrived_body(struct pass *pass)
{
    struct skein_http_exchange *x = pass->x;
    if (x->in.body_complete) { /* middleware has read it, as for a signature */
        pass->request.body = x->in.body.data;
        pass->request.body_bytes = x->in.body.end;
        return 0;
    }
    pass->request_length = x->in.coding ? HTTP_LENGTH_UNKNOWN : x->in.length;
    bool is_short = pass->request_length < PROXY_PIECE_BYTES;
    size_t bytes = 0;
    ssize_t n;
    do {
        char *rest = pass->request_piece + bytes;
        if (is_short)
            n = skein_http_read(x, rest, PROXY_PIECE_BYTES - bytes, SKEIN_NEVER);
        else
            n = read_without_waiting(x, rest, PROXY_PIECE_BYTES - bytes);
        if (n > 0)
            bytes += (size_t)n;
    } while (n > 0 && bytes < PROXY_PIECE_BYTES);
    if (n < 0 && (is_short || n != -SKEIN_ETIMEDOUT))
        return pass->client_failure = (int)n;
    pass->request.body = pass->request_piece;
    pass->request.body_bytes = bytes;
    pass->is_uploading = n != 0 || x->in.trailers.count > 0;
    return 0;
}

/* A backend may answer without taking the whole body, so a failed write only ends the upload. */
static void
upload_main(void *arg)
{
    struct pass *pass = arg;
    ssize_t n = (ssize_t)pass->request.body_bytes;
    int rc;
    do {
        pass->uploaded_ns = skein_now_ns();
        rc = skein_http_write(pass->upstream, pass->request_piece, (size_t)n, next_deadline(pass));
        if (rc == 0)
            n = skein_http_read(pass->x, pass->request_piece, PROXY_PIECE_BYTES, SKEIN_NEVER);
    } while (rc == 0 && n > 0);
    if (n < 0 && !skein_cancelled()) {
        abandon(pass, (int)n);
    } else if (rc == 0 && n == 0) {
        proxy_copy_trailers(pass->upstream, pass->x);
        (void)!skein_http_end(pass->upstream, NULL, 0, next_deadline(pass));
        pass->uploaded_ns = skein_now_ns();
    }
    pass->is_uploading = false;
}

/* The backend's time counts from the end of the upload, which has timeouts of its own. Returns
 * whether a wait that has timed out at *@deadline_ns should go on until the new value. */
static bool
extend_for_upload(const struct pass *pass, uint64_t *deadline_ns)
{
    uint64_t now_ns = skein_now_ns();
    if (now_ns < *deadline_ns) /* the connection itself has timed out */
        return false;
    uint64_t since_ns = pass->is_uploading ? now_ns : pass->uploaded_ns;
    *deadline_ns = skein_deadline_nearest(http_after(since_ns, pass->options->timeout_ns));
    return since_ns > 0 && *deadline_ns > now_ns;
}

static int
send_and_await(struct pass *pass, struct skein_http_client *client)
{
    /* This repeats a request that is safe to repeat, if its connection fails. */
    if (!pass->is_uploading)
        return skein_http_fetch(client, &pass->request, &pass->upstream, next_deadline(pass));
    int rc = skein_http_begin(client, &pass->request, &pass->upstream, next_deadline(pass));
    if (rc < 0)
        return rc;
    pass->upstream->out.length = pass->request_length;
    rc = skein_spawn(&pass->fibers, "proxy-upload", upload_main, pass, SKEIN_STACK_SMALL);
    if (rc < 0)
        return rc;
    uint64_t deadline_ns = next_deadline(pass);
    do
        rc = skein_http_await(pass->upstream, deadline_ns);
    while (rc == -SKEIN_ETIMEDOUT && extend_for_upload(pass, &deadline_ns));
    if (rc == -SKEIN_EAGAIN)
        snprintf(pass->why, sizeof(pass->why),
                 "the backend has not processed the request, and a streamed body cannot be resent");
    return rc;
}

/* ---- the response ---- */

/* Without this, a silent event stream would keep its connection to the backend for `idle_ns`. */
static void
watch_client_main(void *arg)
{
    struct pass *pass = arg;
    if (skein_http_wait_gone(pass->x, SKEIN_NEVER) == 0)
        abandon(pass, -ECONNRESET);
}

static ssize_t
read_response(struct pass *pass, uint64_t wait_ns)
{
    uint64_t deadline_ns = skein_deadline_in(wait_ns);
    ssize_t n;
    do
        n = skein_http_read(pass->upstream, pass->response_piece, PROXY_PIECE_BYTES, deadline_ns);
    while (n == -SKEIN_ETIMEDOUT && extend_for_upload(pass, &deadline_ns));
    return n;
}

static int
copy_response(struct pass *pass)
{
    struct skein_http_exchange *x = pass->x, *upstream = pass->upstream;
    uint64_t wait_ns = pass->options->timeout_ns;
    /* The head of a stream must not wait for the body. An empty response must be one frame of
     * HTTP/2, because that is how gRPC reports an early error. */
    ssize_t n = read_without_waiting(upstream, pass->response_piece, PROXY_PIECE_BYTES);
    if (n < 0 && n != -SKEIN_ETIMEDOUT)
        return fail(pass, (int)n);
    skein_http_set_status(x, upstream->status);
    proxy_copy_response_headers(x, upstream);
    if (skein_http_header_has(upstream, "content-type", "text/event-stream")) {
        wait_ns = pass->options->idle_ns;
        if (!pass->is_uploading && x->version < 20)
            (void)!skein_spawn(&pass->fibers, "proxy-watch", watch_client_main, pass,
                               SKEIN_STACK_SMALL);
    }
    while (n != 0) {
        int rc = skein_http_write(x, pass->response_piece, n > 0 ? (size_t)n : 0, SKEIN_NEVER);
        if (rc < 0)
            return rc;
        if ((n = read_response(pass, wait_ns)) < 0)
            return fail(pass, (int)n);
    }
    proxy_copy_trailers(x, upstream);
    return skein_http_end(x, NULL, 0, SKEIN_NEVER);
}

static int
switch_protocols(struct pass *pass)
{
    struct skein_stream *backend;
    if (!proxy_wants_websocket(pass->x) || pass->is_uploading ||
        !skein_http_header_has(pass->upstream, "upgrade", "websocket"))
        return fail(pass, -SKEIN_EPROTO);
    int rc = skein_http_upgrade(pass->upstream, &backend, next_deadline(pass));
    if (rc < 0)
        return fail(pass, rc);
    proxy_copy_response_headers(pass->x, pass->upstream);
    /* The tunnel may last for days, and must not count against the pool's limit. */
    skein_http_close(pass->upstream);
    pass->upstream = NULL;
    rc = proxy_tunnel(pass->x, backend, pass->options, pass->request_piece);
    skein_stream_close(backend);
    return rc;
}

static int
forward(struct pass *pass, const struct skein_http_proxy *proxy)
{
    struct skein_http_client *client;
    if (pass->x->in.bytes > 0 && !pass->x->in.body_complete) {
        snprintf(pass->why, sizeof(pass->why),
                 "the handler has consumed the request's body; read it with skein_http_body");
        return fail_with(pass, 500, -SKEIN_EINVALID);
    }
    if (pass->options->grpc && is_grpc_call(pass->x))
        skein_http_limit_body(pass->x, UINT64_MAX, SKEIN_NEVER);
    int rc = proxy_client(pass->x, proxy, &client, pass->why);
    if (rc < 0)
        return fail_with(pass, 500, rc);
    if ((rc = take_arrived_body(pass)) < 0 || (rc = send_and_await(pass, client)) < 0)
        return fail(pass, rc);
    pass->why[0] = '\0'; /* an earlier attempt may have failed */
    if (pass->upstream->status == 101)
        return switch_protocols(pass);
    if (pass->upstream->status > 599)
        return fail(pass, -SKEIN_EPROTO);
    return copy_response(pass);
}

int
skein_http_proxy_pass_with(struct skein_http_exchange *x, struct skein_http_proxy *proxy,
                           const struct skein_http_field *headers, size_t header_count)
{
    OBJECT_CHECK(x);
    OBJECT_CHECK(proxy);
    OWNER_CHECK(x->shard);
    USAGE_REQUIRE(x->front, "the exchange is a client's; pass the one that a handler was given");
    struct pass pass = {.x = x, .options = &proxy->options};
    struct http_fields fields;
    int rc = proxy_request_headers(x, proxy, headers, header_count, &fields);
    if (rc == -SKEIN_EINVALID || x->target[0] != '/')
        return skein_http_reply_error(x, 400);
    pass.request = (struct skein_http_request){x->method, proxy_url(x, proxy), fields.at,
                                               fields.count, .out_why = pass.why};
    pass.request_piece = skein_http_alloc(x, (size_t)2 * PROXY_PIECE_BYTES);
    if (rc < 0 || !pass.request.url || !pass.request_piece)
        return -SKEIN_ENOMEM;
    pass.response_piece = pass.request_piece + PROXY_PIECE_BYTES;
    skein_scope_init(&pass.fibers);
    rc = forward(&pass, proxy);
    skein_scope_cancel(&pass.fibers);
    skein_scope_join(&pass.fibers);
    skein_http_close(pass.upstream);
    /* The backend may have acted, so no error may now become a status that invites a retry. */
    if (rc == -SKEIN_ENOMEM)
        return failure_of(rc, FAILURE_MAY_HAVE_ACTED, "proxying");
    return rc;
}

int
skein_http_proxy_pass(struct skein_http_exchange *x, void *proxy)
{
    OBJECT_CHECK(x);
    return skein_http_proxy_pass_with(x, proxy, NULL, 0);
}
