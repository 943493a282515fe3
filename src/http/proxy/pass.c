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

#include "base/surplus.h"
#include "core/owner.h"
#include "http/blame.h"
#include "http/client/client.h"
#include "http/front/front.h"
#include "http/h1/h1.h"
#include "http/proxy/proxy.h"
#include "http/trace.h"
#include "net/progress.h"

/* Event streams get a small buffer, because they are many and long-lived, and their buffers count
 * against the server's memory. */
#define EVENT_PIECE_BYTES 4096
/* How often in each `timeout_ns` the end of an upload is checked for progress. */
#define BACKLOG_CHECK_COUNT 16

struct pass {
    struct skein_http_exchange *x, *upstream;
    const struct skein_http_proxy *proxy;
    const struct skein_http_proxy_options *options;
    struct http_tap tap;
    struct proxy_watch watch;
    char *request_piece;
    /* `request.body` is the part of the body that had arrived at the start. That is the whole body
     * unless `is_uploading` is set. */
    struct skein_http_request request;
    uint64_t request_length;
    struct skein_scope fibers;
    bool is_uploading, is_body_read;
    uint64_t uploaded_ns;
    int client_failure; /* the error from reading the client's body, or 0 */
    char why[SKEIN_WHY_BYTES_MAX];
};

static uint64_t
next_deadline(const struct pass *pass)
{
    return http_after(skein_coarse_now_ns(), pass->options->timeout_ns);
}

/* Returns -SKEIN_ETIMEDOUT if nothing has arrived, without recording a failure of the sender. */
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

/* Answers with a gRPC status. A gRPC client would read 502 and 504 as UNAVAILABLE, and repeat a
 * call that may have run. */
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

/* Answers a request that has failed with @rc. If reading the client's body has failed, that error
 * is the real cause, because it aborts the backend's exchange. */
static int
fail(struct pass *pass, int rc)
{
    int client_rc = pass->client_failure;
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    if (pass->watch.has_left) {
        pass->x->blame = HTTP_BLAME_CLIENT;
        skein_http_abort(pass->x, SKEIN_HTTP_RESET_CANCEL);
        return http_blame_peer(pass->x, -ECONNRESET, NULL);
    }
    if (client_rc == -SKEIN_ENOMEM && !pass->upstream) /* nothing was sent */
        return skein_http_reply_error(pass->x, 503);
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

/* ---- the request ---- */

static void
watch_client(struct pass *pass)
{
    if (!pass->proxy->options.serve_half_closed)
        proxy_watch_start(&pass->watch);
}

/* Reads the part of the body that has arrived, and waits for all of a body that is known to be
 * short. A request that is held whole can be sent again if the backend refuses it unprocessed, as
 * HTTP/2 servers do whenever they retire a connection. */
static int
take_arrived_body(struct pass *pass)
{
    struct skein_http_exchange *x = pass->x;
    if (x->in.body_complete) {
        /* Middleware has already read the body, for example to check a signature. */
        pass->request.body = x->in.body.data;
        pass->request.body_bytes = x->in.body.end;
        return 0;
    }
    pass->request_length = x->in.coding ? HTTP_LENGTH_UNKNOWN : x->in.length;
    bool is_short = pass->request_length < PROXY_PIECE_BYTES;
    /* One byte more lets the read find the end of the body. */
    size_t piece_bytes = is_short ? pass->request_length + 1 : PROXY_PIECE_BYTES, bytes = 0;
    char first;
    /* Read one byte first, because most requests have no body and need no buffer. */
    ssize_t n =
        is_short ? skein_http_read(x, &first, 1, SKEIN_NEVER) : read_without_waiting(x, &first, 1);
    if (n != 0 && !(pass->request_piece = skein_http_alloc(x, piece_bytes)))
        return pass->client_failure = -SKEIN_ENOMEM;
    if (n > 0)
        pass->request_piece[bytes++] = first;
    while (n > 0 && bytes < piece_bytes) {
        char *rest = pass->request_piece + bytes;
        if (is_short)
            n = skein_http_read(x, rest, piece_bytes - bytes, SKEIN_NEVER);
        else
            n = read_without_waiting(x, rest, piece_bytes - bytes);
        if (n > 0)
            bytes += (size_t)n;
    }
    if (n < 0 && (is_short || n != -SKEIN_ETIMEDOUT))
        return pass->client_failure = (int)n;
    pass->request.body = pass->request_piece;
    pass->request.body_bytes = bytes;
    pass->is_body_read = n == 0;
    pass->is_uploading = n != 0 || x->in.trailers.count > 0;
    return 0;
}

/* The end of a body can wait in the kernel for minutes if the backend reads slowly. The upload
 * lasts as long as that backlog shrinks, because the backend cannot answer before it has it. */
static void
follow_backlog(struct pass *pass)
{
    uint64_t gap_ns = pass->options->timeout_ns / BACKLOG_CHECK_COUNT;
    struct net_progress backlog = {0};
    do {
        uint64_t before_bytes = backlog.ahead_bytes;
        if (skein_sleep(skein_deadline_in(gap_ns)) < 0 || !pass->upstream ||
            pass->upstream->status != 0)
            return;
        struct skein_stream *stream = pass->upstream->ops->transport(pass->upstream);
        if (!stream)
            return;
        net_progress_mark(&backlog, stream);
        if (backlog.ahead_bytes < before_bytes)
            pass->uploaded_ns = skein_now_ns();
    } while (backlog.ahead_bytes > 0);
}

/* The fiber that copies the request's body to the backend. A failed write ends the upload but does
 * not fail the request, because a backend may answer without reading the whole body. */
static void
upload_main(void *arg)
{
    struct pass *pass = arg;
    ssize_t n = (ssize_t)pass->request.body_bytes;
    int rc;
    do {
        pass->uploaded_ns = skein_now_ns();
        rc = skein_http_write(pass->upstream, pass->request_piece, (size_t)n, next_deadline(pass));
        n = 0;
        if (rc == 0 && !pass->is_body_read)
            n = skein_http_read(pass->x, pass->request_piece, PROXY_PIECE_BYTES, SKEIN_NEVER);
    } while (rc == 0 && n > 0);
    if (n < 0 && !skein_cancelled()) {
        pass->client_failure = pass->x->in.failure = (int)n;
        proxy_abandon(&pass->tap);
    } else if (rc == 0 && n == 0) {
        proxy_copy_trailers(pass->upstream, pass->x, pass->proxy);
        (void)!skein_http_end(pass->upstream, NULL, 0, next_deadline(pass));
        pass->uploaded_ns = skein_now_ns();
        watch_client(pass);
    }
    pass->is_uploading = false;
    /* On HTTP/2, the backlog would include the data of other requests. */
    if (rc == 0 && n == 0 && pass->upstream->version < 20)
        follow_backlog(pass);
}

/* Moves *@deadline_ns after a wait for the backend has timed out, and returns whether to wait
 * again. The backend's timeout starts only when the upload of the request's body ends, because the
 * upload has timeouts of its own. */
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

/* Errors are ignored here, because sending the response will fail too and report them. */
static void
pass_hints_on(struct http_tap *tap, const struct http_fields *hints)
{
    const struct pass *pass = BASE_CONTAINER_OF(tap, struct pass, tap);
    struct skein_http_exchange *x = pass->x;
    bool is_welcome = x->version == 20 || pass->proxy->options.http1_early_hints;
    if (is_welcome && !x->out.head_sent && !x->aborted)
        (void)x->ops->send_hints(x, hints);
}

static int
send_and_await(struct pass *pass, struct skein_http_client *client)
{
    if (!pass->is_uploading) {
        watch_client(pass);
        /* This call retries after a failure of the connection, if the request is safe to repeat. */
        return http_fetch_tapped(client, &pass->request, &pass->tap, &pass->upstream,
                                 next_deadline(pass));
    }
    int rc =
        http_begin_tapped(client, &pass->request, &pass->tap, &pass->upstream, next_deadline(pass));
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

/* Gives the client's response the backend's head, as the program's hook has changed it. */
static int
adopt_head(struct pass *pass)
{
    struct skein_http_exchange *x = pass->x, *upstream = pass->upstream;
    const struct skein_http_proxy_options *options = &pass->proxy->options;
    struct http_fields own = x->out.headers;
    bool had_date = x->out.has_date;
    if (options->on_response && own.count > 0) {
        if (!(own.at = skein_http_alloc(x, own.count * sizeof(own.at[0]))))
            return -SKEIN_ENOMEM;
        memcpy(own.at, x->out.headers.at, own.count * sizeof(own.at[0]));
        own.capacity = own.count;
    }
    if (upstream->status != 101)
        skein_http_set_status(x, upstream->status);
    proxy_copy_response_headers(x, upstream);
    int rc = options->on_response ? options->on_response(x, upstream, options->arg) : 0;
    if (x->out.head_sent)
        return rc;
    if (rc < 0) { /* the error must not carry the backend's cookies, for example */
        x->out.headers = own;
        x->out.has_date = had_date;
        return rc;
    }
    const char *length = skein_http_header(upstream, "content-length");
    /* HTTP/2 can have both a length and trailers, but HTTP/1 has trailers only after chunks. */
    if (upstream->version >= 20 && x->version == 11 && skein_http_header(upstream, "trailer"))
        length = NULL;
    if (!length || !http_parse_digits(length, &x->out.length))
        x->out.length = HTTP_LENGTH_UNKNOWN;
    return 0;
}

/* The buffer for a response's body. */
struct piece {
    char *data;
    size_t bytes;
};

static ssize_t
read_response(struct pass *pass, struct piece piece, uint64_t deadline_ns)
{
    ssize_t n;
    do
        n = skein_http_read(pass->upstream, piece.data, piece.bytes, deadline_ns);
    while (n == -SKEIN_ETIMEDOUT && extend_for_upload(pass, &deadline_ns));
    return n;
}

/* Whether the whole response has been read, judging by its Content-Length. This is never true for
 * HTTP/2, where trailers may still follow the body. */
static bool
is_response_read(const struct skein_http_exchange *upstream)
{
    return upstream->version < 20 && upstream->in.bytes == upstream->in.length;
}

/* Sends the @n bytes that were read, or only the head if @n is negative, and then the rest. */
static int
copy_body(struct pass *pass, struct piece piece, ssize_t n, uint64_t wait_ns)
{
    struct skein_http_exchange *x = pass->x, *upstream = pass->upstream;
    while (n != 0 && !is_response_read(upstream)) {
        int rc = skein_http_write(x, piece.data, n > 0 ? (size_t)n : 0, SKEIN_NEVER);
        if (rc < 0)
            return rc;
        for (n = 0; n >= 0 && h1_may_splice(x, upstream);)
            n = h1_splice(x, upstream, skein_deadline_in(wait_ns));
        if (n < 0 && x->out.failure < 0)
            return (int)n;
        if (n >= 0)
            n = is_response_read(upstream) ? 0
                                           : read_response(pass, piece, skein_deadline_in(wait_ns));
        if (n < 0)
            return fail(pass, (int)n);
    }
    proxy_copy_trailers(x, upstream, pass->proxy);
    return skein_http_end(x, piece.data, n > 0 ? (size_t)n : 0, SKEIN_NEVER);
}

/* A body of a known length gets a larger buffer while memory is plentiful, because each write to
 * the client costs about as much as copying 30 kB. */
static size_t
choose_piece_bytes(const struct pass *pass, bool has_events)
{
    uint64_t length = pass->upstream->in.length;
    if (has_events)
        return http_min(EVENT_PIECE_BYTES, length);
    if (length <= PROXY_PIECE_BYTES || length == HTTP_LENGTH_UNKNOWN ||
        http_clients_lack_buffers(pass->x->front) || h1_suits_splice(pass->x, pass->upstream))
        return http_min(PROXY_PIECE_BYTES, length);
    /* The thread keeps blocks from this size on, so that their pages stay mapped. */
    return length <= SURPLUS_BLOCK_BYTES_MIN ? SURPLUS_BLOCK_BYTES_MIN : HTTP_PIECE_BYTES;
}

static int
copy_response(struct pass *pass)
{
    struct skein_http_exchange *x = pass->x, *upstream = pass->upstream;
    bool has_events = skein_http_header_has(upstream, "content-type", "text/event-stream");
    size_t piece_bytes = choose_piece_bytes(pass, has_events);
    /* Fall back to the stack if the budget is used up, because the backend has already acted. */
    char small[2048],
        *large = piece_bytes > sizeof(small) ? skein_http_alloc(x, piece_bytes) : NULL;
    const struct piece piece = {large ? large : small, large ? piece_bytes : sizeof(small)};
    /* Try one read before sending the head, to learn whether the body is empty. An empty response
     * must be sent as one HTTP/2 frame, which is how gRPC reports an early error. Do not wait,
     * because that would delay the head of a streamed response. */
    ssize_t n = read_without_waiting(upstream, piece.data, piece.bytes);
    if (n < 0 && n != -SKEIN_ETIMEDOUT)
        return fail(pass, (int)n);
    int rc = adopt_head(pass);
    if (rc < 0 || x->out.head_sent)
        return rc;
    pass->watch.has_events = has_events;
    return copy_body(pass, piece, n,
                     has_events ? pass->options->idle_ns : pass->options->timeout_ns);
}

static int
switch_protocols(struct pass *pass)
{
    struct skein_stream *backend;
    if (!proxy_wants_websocket(pass->x) || pass->is_uploading ||
        !skein_http_header_has(pass->upstream, "upgrade", "websocket"))
        return fail(pass, -SKEIN_EPROTO);
    proxy_watch_stop(&pass->watch);
    int rc = skein_http_upgrade(pass->upstream, &backend, next_deadline(pass));
    if (rc < 0)
        return fail(pass, rc);
    rc = adopt_head(pass);
    /* Close the exchange now, because the tunnel may last for days and must not count against the
     * pool's limit. */
    skein_http_close(pass->upstream);
    pass->upstream = NULL;
    if (rc == 0 && !pass->x->out.head_sent)
        rc = proxy_tunnel(pass->x, backend, pass->options);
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
    struct pass pass = {
        .x = x, .proxy = proxy, .options = &proxy->options, .tap.on_hints = pass_hints_on};
    struct http_fields fields;
    int rc = proxy_request_headers(x, proxy, headers, header_count, &fields);
    if (rc == -SKEIN_EINVALID || x->target[0] != '/')
        return skein_http_reply_error(x, 400);
    pass.request = (struct skein_http_request){x->method, proxy_url(x, proxy), fields.at,
                                               fields.count, .out_why = pass.why};
    if (rc < 0 || !pass.request.url)
        return -SKEIN_ENOMEM;
    skein_scope_init(&pass.fibers);
    proxy_watch_init(&pass.watch, x, &pass.tap);
    rc = forward(&pass, proxy);
    skein_scope_cancel(&pass.fibers);
    skein_scope_join(&pass.fibers);
    /* This comes after the upload has ended, because the upload may start the watch. */
    proxy_watch_stop(&pass.watch);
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
