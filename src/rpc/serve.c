/* SPDX-License-Identifier: Apache-2.0 */
/* One call on a server, from its headers to its status. */
#include <errno.h>
#include <stdio.h>

#include "base/callback.h"
#include "base/usage.h"
#include "http/blame.h"
#include "http/exchange.h"
#include "http/front/front.h"
#include "http/status.h"
#include "rpc/call.h"
#include "rpc/gzip.h"
#include "rpc/metrics.h"
#include "rpc/server.h"
#include "rpc/text.h"

static int
code_of_error(int rc)
{
    switch (-rc) {
    case SKEIN_EINVALID:
    case SKEIN_EFORMAT:
        return SKEIN_RPC_INVALID_ARGUMENT;
    case SKEIN_ENOTFOUND:
        return SKEIN_RPC_NOT_FOUND;
    case SKEIN_EEXIST:
    case SKEIN_EREPEATED:
        return SKEIN_RPC_ALREADY_EXISTS;
    case SKEIN_EREFUSED:
    case SKEIN_ESESSION:
        return SKEIN_RPC_FAILED_PRECONDITION;
    case SKEIN_ECORRUPT:
        return SKEIN_RPC_DATA_LOSS;
    case SKEIN_ECANCELED:
        return SKEIN_RPC_CANCELLED;
    case SKEIN_ETOOBIG:
    case SKEIN_ENOMEM:
        return SKEIN_RPC_RESOURCE_EXHAUSTED;
    case SKEIN_ETIMEDOUT:
        return SKEIN_RPC_DEADLINE_EXCEEDED;
    default:
        break;
    }
    /* Use UNAVAILABLE where HTTP would use 502 or 503, so that both protocols invite a retry for
     * the same errors. */
    int status = http_status_of_error(rc);
    return status == 502 || status == 503 ? SKEIN_RPC_UNAVAILABLE : SKEIN_RPC_UNKNOWN;
}

/* The status for the error of a call that the handler made. */
static int
code_of_failure(const struct failure *failure)
{
    int code = code_of_error(failure->code), status = http_status_of_failure(failure);
    if (code == SKEIN_RPC_DEADLINE_EXCEEDED || code == SKEIN_RPC_DATA_LOSS ||
        failure->code == -SKEIN_EUNKNOWN || (code == SKEIN_RPC_CANCELLED && skein_cancelled()))
        return code;
    if (failure->flags & FAILURE_MAY_HAVE_ACTED)
        return SKEIN_RPC_INTERNAL;
    return status == 502 || status == 503 ? SKEIN_RPC_UNAVAILABLE : SKEIN_RPC_INTERNAL;
}

/* The split between server and client errors follows OpenTelemetry's conventions for gRPC. */
static bool
is_server_error(int code)
{
    return code == SKEIN_RPC_UNKNOWN || code == SKEIN_RPC_DEADLINE_EXCEEDED ||
           code == SKEIN_RPC_UNIMPLEMENTED || code == SKEIN_RPC_INTERNAL ||
           code == SKEIN_RPC_UNAVAILABLE || code == SKEIN_RPC_DATA_LOSS;
}

/* The status for the negative result of a handler or an interceptor. */
static int
fail_with(struct skein_rpc_call *call, int rc)
{
    const struct failure *failure = failure_find(rc);
    int code = failure ? code_of_failure(failure) : code_of_error(rc);
    if (is_server_error(code) && !http_front_client_left(call->x))
        http_blame_server(call->x, rc);
    if (call->text)
        return code;
    if (code != SKEIN_RPC_INTERNAL && failure && failure->flags & FAILURE_PUBLIC)
        return skein_rpc_fail(call, code, "%s", failure->cause);
    /* The cause may name tables and hosts, so only the log has it. */
    bool says_more = failure && strcmp(failure->cause, skein_error_text(rc)) != 0;
    if (says_more && (code == SKEIN_RPC_INTERNAL || code == SKEIN_RPC_UNAVAILABLE))
        return skein_rpc_fail(call, code,
                              "a call that the server made has failed; its log has the cause");
    return skein_rpc_fail(call, code, "%s", skein_error_text(rc));
}

static int
run_handler(struct skein_rpc_call *call)
{
    const struct skein_rpc_method *method = call->method;
    int rc = 0;
    if (!method->client_streams && (rc = rpc_read(call)) == 0)
        rc = rpc_end(call, SKEIN_RPC_INTERNAL, "the request has no message");
    if (rc == 1)
        rc = rpc_read_end(call, true);
    if (rc == 0)
        rc = call->route->handler(call, call->message, call->route->arg);
    if (rc == SKEIN_RPC_OK && !method->server_streams && call->sent_count == 0)
        rc = skein_rpc_fail(call, SKEIN_RPC_INTERNAL, "the handler returned OK without a response");
    return rc;
}

/* A C++ exception from a handler may pass through this function, which needs no cleanup, so that an
 * interceptor can catch it. The exception is stopped only if it leaves the outermost
 * interceptor. */
int
skein_rpc_next(struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    const struct skein_rpc_server *server = call->server;
    USAGE_REQUIRE(server && call->next_interceptor <= server->interceptor_count,
                  "it was called outside an interceptor of a server, or twice; call it once there");
    size_t at = call->next_interceptor++;
    int rc = at < server->interceptor_count
                 ? server->interceptors[at].run(call, server->interceptors[at].arg)
                 : run_handler(call);
    /* A failure of the call itself takes precedence over the handler's result. */
    if (call->code != RPC_UNDECIDED)
        return call->code;
    /* A handler may pass on the UNAVAILABLE status of a call that it made to a back end. Replace it
     * with that call's recorded error, so that the client is not invited to retry if the back end
     * may have acted. */
    if (rc == SKEIN_RPC_UNAVAILABLE && !call->text && failure_find(-ENOTCONN))
        rc = -ENOTCONN;
    if (rc >= 0)
        return rc <= SKEIN_RPC_UNAUTHENTICATED ? rc : SKEIN_RPC_UNKNOWN;
    return fail_with(call, rc);
}

void
skein_rpc_set_value(struct skein_rpc_call *call, const struct skein_local *key, void *value)
{
    OBJECT_CHECK(call);
    USAGE_REQUIRE(
        call->server != NULL,
        "the call belongs to a client; attach values in a server's interceptor or handler");
    skein_http_set_value(call->x, key, value);
}

void *
skein_rpc_value(const struct skein_rpc_call *call, const struct skein_local *key)
{
    OBJECT_CHECK(call);
    return call->server ? skein_http_value(call->x, key) : NULL;
}

static int
run(struct skein_rpc_call *call)
{
    const char *timeout = skein_http_header(call->x, "grpc-timeout");
    uint64_t timeout_ns;
    if (!call->route)
        return skein_rpc_fail(call, SKEIN_RPC_UNIMPLEMENTED, "no such method: %.200s",
                              skein_http_path(call->x));
    if (!timeout)
        return CALLBACK(skein_rpc_next(call));
    if (!rpc_timeout_parse(timeout, &timeout_ns))
        return skein_rpc_fail(call, SKEIN_RPC_INTERNAL, "grpc-timeout is malformed");
    struct skein_deadline deadline;
    call->deadline_ns = skein_deadline_in(timeout_ns);
    skein_deadline_push(&deadline, call->deadline_ns);
    int code = CALLBACK(skein_rpc_next(call));
    skein_deadline_pop(&deadline);
    call->deadline_ns = SKEIN_NEVER; /* the status is sent even if it is late */
    return code;
}

/*
 * Returns whether the status goes into the response's head, which gRPC calls trailers-only. Clients
 * treat every field of such a response as a trailer, so metadata for the head rules it out.
 *
 * Clients apply their retry policies only to such a response (gRFC A6). So the trailers of a
 * failure move into the head.
 */
static bool
prepare_trailers_only(struct skein_rpc_call *call, int code)
{
    struct http_outgoing *out = &call->x->out;
    if (call->head_sent || call->out.bytes.end > 0 || call->has_head_metadata)
        return false;
    if (!call->has_trailers)
        return true;
    if (code == SKEIN_RPC_OK)
        return false;
    uint32_t own_count = out->headers.count;
    int rc = 0;
    for (uint32_t i = 0; i < out->trailers.count && rc == 0; i++)
        rc = http_fields_add(call->x, &out->headers, out->trailers.at[i].name,
                             out->trailers.at[i].value);
    if (rc < 0 || !rpc_block_has_room(&out->headers, call->text ? 3 * strlen(call->text) : 0)) {
        out->headers.count = own_count;
        return false;
    }
    out->trailers.count = 0;
    return true;
}

static int
send_status(struct skein_rpc_call *call, int code)
{
    char number[3] = {(char)(code < 10 ? '0' + code : '1'),
                      (char)(code < 10 ? 0 : '0' + code - 10)};
    if (code != SKEIN_RPC_OK)
        call->out.bytes.end = 0;
    bool in_head = prepare_trailers_only(call, code);
    int (*add)(struct skein_http_exchange *, const char *, const char *) =
        in_head ? skein_http_add_header : skein_http_add_trailer;
    int rc = add(call->x, "grpc-status", number);
    char *text = call->text && code != SKEIN_RPC_OK
                     ? skein_http_alloc(call->x, 3 * strlen(call->text) + 1)
                     : NULL;
    if (rc == 0 && text) {
        rpc_message_encode(call->text, text);
        if (rpc_block_has_room(&call->x->out.trailers, strlen(text)))
            rc = add(call->x, "grpc-message", text);
    }
    return rc < 0 ? rc : rpc_write(call, true);
}

/* Decides whose fault it is that the call ends with @code. Returns the status to report, which
 * differs from @code if the client will never receive @code. */
static int
assign_blame(struct skein_rpc_call *call, int code)
{
    struct skein_http_exchange *x = call->x;
    if (x->blame == HTTP_BLAME_SERVER)
        return code;
    if (code != SKEIN_RPC_DEADLINE_EXCEEDED && http_front_client_left(x))
        code = SKEIN_RPC_CANCELLED;
    else if (call->owed_bytes > 0 && code == SKEIN_RPC_OK)
        code = SKEIN_RPC_INTERNAL;
    /* Blame the client for an unknown method or a malformed request, although gRPC prescribes
     * UNIMPLEMENTED and INTERNAL for them. */
    bool bad_request = call->next_interceptor == 0 || call->code == SKEIN_RPC_INTERNAL ||
                       call->code == SKEIN_RPC_UNIMPLEMENTED;
    if (code != SKEIN_RPC_OK)
        x->blame = is_server_error(code) && !bad_request ? HTTP_BLAME_SERVER : HTTP_BLAME_CLIENT;
    return code;
}

static int
run_observed(struct skein_rpc_call *call)
{
    struct rpc_method_metrics *metrics = rpc_metrics_begin(RPC_SERVER, call->method);
    uint64_t begun_ns = skein_now_ns();
    int code = run(call), reported = assign_blame(call, code);
    rpc_metrics_end(metrics, reported, skein_now_ns() - begun_ns);
    rpc_describe_span(call, reported);
    call->x->rpc_status = skein_rpc_code_name(reported);
    return code;
}

int
skein_rpc_dispatch(struct skein_http_exchange *x, void *arg)
{
    OBJECT_CHECK(x);
    const struct skein_rpc_server *server = arg;
    OBJECT_CHECK(server);
    if (strcmp(skein_http_method(x), "POST") != 0 ||
        !rpc_content_type_valid(skein_http_header(x, "content-type")))
        return skein_http_reply_text(x, 415, "this is a gRPC service; POST application/grpc\n");
    if (skein_http_version(x) != 20)
        return skein_http_reply_text(x, 505, "gRPC needs HTTP/2\n");
    struct skein_rpc_call call = {.shard = x->shard,
                                  .x = x,
                                  .deadline_ns = SKEIN_NEVER,
                                  .message_bytes_max = server->options.message_bytes_max,
                                  .code = RPC_UNDECIDED,
                                  .out.budget = x->budget,
                                  .compresses =
                                      server->options.compress && http_has_gzip &&
                                      skein_http_header_has(x, "grpc-accept-encoding", "gzip"),
                                  .server = server,
                                  .handler = skein_fiber_self(),
                                  .route = rpc_route_find(server, skein_http_path(x))};
    OBJECT_OPEN(&call);
    call.method = call.route ? call.route->method : NULL;
    /* A stream of requests may be long and idle. A single request keeps the HTTP server's timeout.
     */
    skein_http_limit_body(x, UINT64_MAX,
                          call.method && call.method->client_streams ? SKEIN_NEVER
                                                                     : x->in.credit_ns_max);
    int rc = rpc_add_head(&call);
    if (rc == 0 && skein_http_header(x, "grpc-encoding"))
        rc = skein_http_add_header(x, "grpc-accept-encoding",
                                   http_has_gzip ? "gzip,deflate,identity" : "identity");
    if (rc == 0) {
        int code = run_observed(&call);
        /* After half a message, return an error, which resets the stream, because a status cannot
         * follow a part of a message. */
        rc = call.owed_bytes > 0 ? -SKEIN_EEOF : send_status(&call, code);
    }
    rpc_call_deinit(&call);
    OBJECT_CLOSE(&call);
    return rc;
}
