/* SPDX-License-Identifier: Apache-2.0 */
/* Channels, and one call on a client. */
#include <errno.h>
#include <stdio.h>

#include "base/callback.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/text/url.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/trace/trace.h"
#include "core/why.h"
#include "http/h2/h2.h"
#include "rpc/client.h"
#include "rpc/gzip.h"
#include "rpc/metrics.h"
#include "rpc/text.h"
#include "skein/version.h"

/* Recognizes the gRPC names of Unix sockets, and writes them as skein_net_parse reads them. */
static bool
unix_address_of(const char *target, char *out, size_t out_bytes)
{
    const char *name = http_skip_prefix(target, "unix-abstract:");
    const char *path = http_skip_prefix(target, "unix:");
    uint64_t port;
    if (!name && (!path || http_parse_length(path, &port)))
        return false; /* "unix:80" is a host */
    if (path && strncmp(path, "///", 3) == 0)
        path += 2;
    snprintf(out, out_bytes, "unix:%s%s", name ? "@" : "", name ? name : path);
    return true;
}

static struct skein_rpc_channel_options
rpc_channel_options_complete(const struct skein_rpc_channel_options *options)
{
    static const struct skein_rpc_channel_options usual = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_rpc_channel_options own = options ? *options : usual;
    OPTION_DEFAULT(message_bytes_max);
    return own;
}

int
skein_rpc_channel_open_why(struct skein_rpc_channel **out_channel, const char *target,
                           const struct skein_rpc_channel_options *options,
                           char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(rpc_channel_options, options, out_why);
    const struct skein_rpc_channel_options own = rpc_channel_options_complete(options);
    options = &own;
    char address[RPC_TARGET_BYTES_MAX + sizeof("unix:@")];
    const char *backend = address, *host = http_skip_prefix(target, "dns:///");
    bool is_unix = unix_address_of(target, address, sizeof(address));
    host = is_unix ? "localhost" : host ? host : target;
    struct url_span name;
    uint16_t port;
    if (url_split_host((struct url_span){host, strlen(host)}, &name, &port) ||
        strlen(target) > RPC_TARGET_BYTES_MAX || strpbrk(host, "/?#@ \t\r\n"))
        return why_fail(out_why, -SKEIN_EINVALID,
                        "the target must be HOST:PORT, dns:///HOST:PORT, unix:PATH or "
                        "unix-abstract:NAME, not \"%.100s\"",
                        target);
    if (is_unix && (options->http.backend_count > 0 || options->http.connect))
        return why_fail(out_why, -SKEIN_EINVALID,
                        "a Unix target cannot be combined with http.backends and http.connect");
    struct skein_rpc_channel *channel = mem_zalloc(sizeof(*channel));
    OBJECT_OPEN(channel);
    channel->shard = skein_shard_current();
    channel->options = *options;
    struct skein_http_client_options http = channel->options.http;
    http.protocol = SKEIN_HTTP_2;
    http.decompress = false;
    http.body_bytes_max = UINT64_MAX;
    if (!http.user_agent)
        http.user_agent = "grpc-skein/" SKEIN_VERSION_STRING;
    if (is_unix) {
        http.backends = &backend;
        http.backend_count = 1;
    }
    snprintf(channel->origin, sizeof(channel->origin), "http%s://%s", http.tls ? "s" : "", host);
    skein_budget_init(&channel->memory, NULL, UINT64_MAX);
    int rc = skein_http_client_open_why(&channel->http, &http, out_why);
    /* skein_retry_init cannot fail, because the HTTP client has checked the same options. */
    skein_assert(rc < 0 || skein_retry_init(&channel->retry, &http.pool.retry) == 0);
    if (rc < 0)
        mem_free(channel);
    else
        *out_channel = channel;
    return rc;
}

void
skein_rpc_channel_close(struct skein_rpc_channel *channel)
{
    OBJECT_CHECK_OR_NULL(channel);
    if (!channel)
        return;
    OWNER_CHECK(channel->shard);
    skein_http_client_close(channel->http);
    OBJECT_CLOSE(channel);
    mem_free(channel);
}

struct skein_rpc_call *
skein_rpc_open(struct skein_rpc_channel *channel, const struct skein_rpc_method *method,
               uint64_t deadline_ns)
{
    OBJECT_CHECK(channel);
    OWNER_CHECK(channel->shard);
    const struct skein_rpc_channel_options *options = &channel->options;
    struct skein_rpc_call *call = mem_alloc(sizeof(*call));
    *call = (struct skein_rpc_call){.shard = channel->shard,
                                    .method = method,
                                    .deadline_ns = skein_deadline_nearest(deadline_ns),
                                    .message_bytes_max = options->message_bytes_max,
                                    .code = RPC_UNDECIDED,
                                    .out.budget = &channel->memory,
                                    .compresses = options->compress && http_has_gzip,
                                    .channel = channel,
                                    .metrics = rpc_metrics_begin(RPC_CLIENT, method),
                                    .begun_ns = skein_now_ns(),
                                    .wait_for_ready = options->wait_for_ready};
    OBJECT_OPEN(call);
    skein_mutex_init(&call->sending);
    while (call->intercepted_count < options->interceptor_count && call->code == RPC_UNDECIDED) {
        const struct skein_rpc_interceptor *next =
            &options->interceptors[call->intercepted_count++];
        int code = next->before ? CALLBACK(next->before(call, next->arg)) : SKEIN_RPC_OK;
        if (code != SKEIN_RPC_OK)
            call->code = code > 0 ? code : SKEIN_RPC_UNKNOWN;
    }
    return call;
}

void
skein_rpc_wait_for_ready(struct skein_rpc_call *call, bool wait)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    USAGE_REQUIRE(call->channel != NULL,
                  "the call belongs to a server; in a handler, return a status instead");
    OBJECT_CHECK(call->channel);
    call->wait_for_ready = wait;
}

/* Returns whether @code means that a working service has rejected the request or its credentials,
 * as opposed to having failed. */
static bool
is_refusal(int code)
{
    return code == SKEIN_RPC_UNAUTHENTICATED || code == SKEIN_RPC_PERMISSION_DENIED ||
           code == SKEIN_RPC_INVALID_ARGUMENT || code == SKEIN_RPC_FAILED_PRECONDITION ||
           code == SKEIN_RPC_OUT_OF_RANGE;
}

int
rpc_blame_back_end(const struct skein_rpc_call *call, int rc)
{
    if (rc >= 0)
        return rc;
    /* These statuses are not recorded as failures. Like a duplicate key in a database, they are a
     * working service's answers about the data. */
    if ((call->code == SKEIN_RPC_NOT_FOUND || call->code == SKEIN_RPC_ALREADY_EXISTS) &&
        rc == skein_rpc_code_error(call->code))
        return failure_forget(rc);
    unsigned flags = FAILURE_UPSTREAM;
    if (call->maybe_executed || call->maybe_executed_before)
        flags |= FAILURE_MAY_HAVE_ACTED;
    if (is_refusal(call->code))
        flags |= FAILURE_ANSWER;
    if (call->code == RPC_UNDECIDED)
        return failure_of(rc, flags, call->method->path);
    return failure_record(rc, flags, "%s: %s: %s", call->method->path,
                          skein_rpc_code_name(call->code), skein_rpc_status_message(call));
}

/* Counts the call once its final status is known, which may be long before it is closed. */
static void
count_end(struct skein_rpc_call *call)
{
    if (!call->metrics || call->code == RPC_UNDECIDED)
        return;
    uint64_t now_ns = skein_now_ns();
    rpc_metrics_end(call->metrics, call->code, now_ns - call->begun_ns);
    call->metrics = NULL;
    /* A call that got no connection has no exchange and so no span. Add one that shows the
     * failure. */
    struct skein_span span;
    if (!call->x && trace_current_span() &&
        trace_begin_detached(&span, "grpc", SKEIN_SPAN_CLIENT, NULL)) {
        rpc_describe(call, &span, call->code);
        trace_end_at(&span, 0, call->begun_ns, now_ns);
    }
}

/* ---- the request ---- */

/*
 * Returns an error if further messages can no longer reach a handler. Writes do not show that,
 * because a server may discard the rest of a request, and a write that need not wait has no use for
 * the deadline. The call stays undecided, so that its responses and its status can still be read.
 */
static int
check_receiver(struct skein_rpc_call *call)
{
    if (!call->x)
        return 0;
    const char *status = h2_grpc_status(call->x);
    if (status && rpc_code_parse(status) == SKEIN_RPC_OK)
        return call->method->client_streams ? -SKEIN_ECLOSED : 0;
    if (call->deadline_ns != SKEIN_NEVER && skein_now_ns() >= call->deadline_ns)
        return -SKEIN_ETIMEDOUT;
    return status ? skein_rpc_code_error(rpc_code_parse(status)) : 0;
}

int
rpc_client_send(struct skein_rpc_call *call, const void *message)
{
    int rc = check_receiver(call);
    if (rc < 0) {
        call->sending_ended = true;
        return rpc_blame_back_end(call, rc);
    }
    rc = rpc_encode(call, message);
    if (rc < 0)
        return failure_of(rc, FAILURE_ANSWER, "encoding a gRPC request");
    call->sent_count++;
    rc = rpc_transmit(call, !call->method->client_streams);
    /* A single request stays, in case the call must move to another connection. */
    if (call->method->client_streams)
        rpc_empty(call, &call->out.bytes);
    return rpc_blame_back_end(call, rc);
}

int
skein_rpc_end_sending(struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    USAGE_REQUIRE(call->channel != NULL,
                  "the call belongs to a server; in a handler, return a status instead");
    OBJECT_CHECK(call->channel);
    if (call->sending_ended)
        return 0;
    call->out.bytes.end = 0;
    return rpc_blame_back_end(call, rpc_transmit(call, true));
}

/* ---- the response ---- */

/* Maps an HTTP status to a gRPC status, for an answer that comes from a proxy or a web server
 * instead of a gRPC server. */
static int
code_of_status(int status)
{
    switch (status) {
    case 400:
        return SKEIN_RPC_INTERNAL;
    case 401:
        return SKEIN_RPC_UNAUTHENTICATED;
    case 403:
        return SKEIN_RPC_PERMISSION_DENIED;
    case 404:
        return SKEIN_RPC_UNIMPLEMENTED;
    case 429:
    case 502:
    case 503:
    case 504:
        return SKEIN_RPC_UNAVAILABLE;
    default:
        return SKEIN_RPC_UNKNOWN;
    }
}

static int
await_head(struct skein_rpc_call *call)
{
    if (call->head_received)
        return 0;
    int status = rpc_await_status(call);
    if (status < 0)
        return status;
    call->head_received = true;
    if (skein_http_header(call->x, "grpc-status") ||
        (status == 200 && rpc_content_type_valid(skein_http_header(call->x, "content-type"))))
        return 0;
    return rpc_end(call, code_of_status(status), "%s: HTTP status %d",
                   status == 431 ? "the metadata is too large for the server"
                                 : "the answer is not gRPC",
                   status);
}

int
skein_rpc_await_head(struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    return call->channel ? rpc_blame_back_end(call, await_head(call)) : -SKEIN_EINVALID;
}

static void
take_status(struct skein_rpc_call *call)
{
    const char *code = skein_rpc_metadata(call, "grpc-status", NULL);
    const char *text = skein_rpc_metadata(call, "grpc-message", NULL);
    if (call->code != RPC_UNDECIDED)
        return;
    if (!code) {
        rpc_end(call, SKEIN_RPC_INTERNAL, "the response ended without grpc-status");
        return;
    }
    call->code = rpc_code_parse(code);
    mem_free(call->text);
    call->text = mem_strdup(text ? text : "");
    rpc_message_decode(call->text);
}

int
rpc_client_recv(struct skein_rpc_call *call)
{
    int rc = call->code == RPC_UNDECIDED ? await_head(call) : 0;
    if (rc == 0 && call->code == RPC_UNDECIDED && (rc = rpc_read(call)) == 0)
        take_status(call);
    if (rc == 0 && call->code != SKEIN_RPC_OK)
        rc = -SKEIN_ECLOSED;
    return rpc_blame_back_end(call, rc);
}

static int
await_end(struct skein_rpc_call *call)
{
    (void)!skein_rpc_end_sending(call);
    bool has_single = call->message && !call->method->server_streams;
    if (call->code == RPC_UNDECIDED && await_head(call) == 0 && rpc_read_end(call, has_single) == 0)
        take_status(call);
    skein_assert(call->code != RPC_UNDECIDED);
    return call->code;
}

static int
report_status(struct skein_rpc_call *call)
{
    count_end(call);
    return rpc_blame_back_end(call, skein_rpc_code_error(call->code));
}

int
skein_rpc_wait(struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    await_end(call);
    return report_status(call);
}

/* ---- unary calls ---- */

static void
attempt(struct skein_rpc_call *call)
{
    (void)rpc_transmit(call, true);
    bool answered = call->code == RPC_UNDECIDED && await_head(call) == 0 && rpc_read(call) == 1;
    call->sending_ended = true;
    if (await_end(call) == SKEIN_RPC_OK && !answered) {
        call->code = RPC_UNDECIDED;
        rpc_end(call, SKEIN_RPC_INTERNAL, "the response has no message");
    }
}

/* Returns whether the call has been made ready for another attempt. */
static bool
back_off(struct skein_rpc_call *call, uint32_t attempt_index)
{
    uint64_t delay_ns;
    if (call->code != SKEIN_RPC_UNAVAILABLE ||
        (call->maybe_executed && !call->method->idempotent) ||
        skein_retry_take(&call->channel->retry, attempt_index, skein_random(), &delay_ns) < 0 ||
        skein_deadline_in(delay_ns) >= call->deadline_ns)
        return false;
    struct skein_http_exchange *x = call->x;
    rpc_describe_span(call, call->code);
    rpc_release_message(call);
    call->x = NULL;
    call->code = RPC_UNDECIDED;
    call->replay.last = false;
    call->maybe_executed_before |= call->maybe_executed;
    call->sending_ended = call->receiving_ended = call->head_received = call->maybe_executed =
        false;
    skein_http_close(x);
    rpc_begin(call, delay_ns);
    return true;
}

int
skein_rpc_request(struct skein_rpc_call *call, const void *request, void **out_response)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    USAGE_REQUIRE(
        call->channel && call->sent_count == 0,
        "the call has been sent before, or is a server's; use skein_rpc_open for each request");
    OBJECT_CHECK(call->channel);
    int rc = rpc_encode(call, request);
    if (call->method->client_streams || call->method->server_streams)
        rpc_end(call, SKEIN_RPC_INTERNAL,
                "%s is a streaming method; use skein_rpc_send and skein_rpc_recv",
                call->method->path);
    else if (rc < 0)
        rpc_end(call, SKEIN_RPC_INTERNAL, "the request cannot be encoded: %s",
                skein_error_text(rc));
    call->sent_count++;
    skein_retry_call(&call->channel->retry);
    struct failures *paused = failure_pause();
    for (uint32_t i = 0; call->code == RPC_UNDECIDED; i++) {
        attempt(call);
        if (!back_off(call, i))
            break;
    }
    failure_resume(paused);
    *out_response = call->code == SKEIN_RPC_OK ? call->message : NULL;
    return report_status(call);
}

int
skein_rpc_code_error(int code)
{
    static const int errors[] = {
        [SKEIN_RPC_CANCELLED] = -SKEIN_ECANCELED,
        [SKEIN_RPC_UNKNOWN] = -SKEIN_EUNKNOWN,
        [SKEIN_RPC_INVALID_ARGUMENT] = -SKEIN_EINVALID,
        [SKEIN_RPC_DEADLINE_EXCEEDED] = -SKEIN_ETIMEDOUT,
        [SKEIN_RPC_NOT_FOUND] = -SKEIN_ENOTFOUND,
        [SKEIN_RPC_ALREADY_EXISTS] = -SKEIN_EEXIST,
        [SKEIN_RPC_PERMISSION_DENIED] = -SKEIN_EREFUSED,
        [SKEIN_RPC_RESOURCE_EXHAUSTED] = -SKEIN_EBUSY,
        [SKEIN_RPC_FAILED_PRECONDITION] = -SKEIN_EREFUSED,
        [SKEIN_RPC_ABORTED] = -SKEIN_EBUSY,
        [SKEIN_RPC_OUT_OF_RANGE] = -SKEIN_EINVALID,
        [SKEIN_RPC_UNIMPLEMENTED] = -EOPNOTSUPP,
        [SKEIN_RPC_INTERNAL] = -SKEIN_EPROTO,
        [SKEIN_RPC_UNAVAILABLE] = -ENOTCONN,
        [SKEIN_RPC_DATA_LOSS] = -SKEIN_ECORRUPT,
        [SKEIN_RPC_UNAUTHENTICATED] = -SKEIN_EIDENTITY,
    };
    return (unsigned)code < BASE_COUNT_OF(errors) ? errors[code] : -SKEIN_EUNKNOWN;
}

int
skein_rpc_status(const struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    return call->code == RPC_UNDECIDED ? -SKEIN_EAGAIN : call->code;
}

void
skein_rpc_cancel(struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    USAGE_REQUIRE(call->channel != NULL,
                  "the call belongs to a server; in a handler, return a status instead");
    OBJECT_CHECK(call->channel);
    rpc_end(call, SKEIN_RPC_CANCELLED, "the caller cancelled the call");
}

void
skein_rpc_close(struct skein_rpc_call *call)
{
    OBJECT_CHECK_OR_NULL(call);
    if (!call)
        return;
    skein_rpc_cancel(call);
    count_end(call);
    while (call->intercepted_count > 0) {
        const struct skein_rpc_interceptor *last =
            &call->channel->options.interceptors[--call->intercepted_count];
        if (last->after)
            CALLBACK(last->after(call, call->code, last->arg));
    }
    rpc_describe_span(call, call->code);
    skein_http_close(call->x);
    rpc_call_deinit(call);
    OBJECT_CLOSE(call);
    mem_free(call);
}
