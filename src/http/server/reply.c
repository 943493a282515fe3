/* SPDX-License-Identifier: Apache-2.0 */
/* Running a handler, turning its result into a response, and the helpers that handlers use. */
#include <errno.h>
#include <stdio.h>

#include "base/callback.h"
#include "core/fiber/request.h"
#include "core/owner.h"
#include "core/rejection.h"
#include "http/blame.h"
#include "http/server/server.h"
#include "http/status.h"
#include "http/trace.h"
#include "http/url.h"
#include "http/json.h"
#include "skein/json.h"
#include "skein/log.h"
#include "obs/log_fields.h"

int
skein_http_reply(struct skein_http_exchange *x, int status, const char *content_type,
                 const void *data, size_t count)
{
    OBJECT_CHECK(x);
    if (x->out.head_sent)
        return -SKEIN_ECLOSED;
    skein_http_set_status(x, status);
    int rc = content_type ? skein_http_set_header(x, "Content-Type", content_type) : 0;
    return rc < 0 ? rc : skein_http_end(x, data, count, SKEIN_NEVER);
}

int
skein_http_reply_text(struct skein_http_exchange *x, int status, const char *text)
{
    OBJECT_CHECK(x);
    static const char name[] = "Content-Type", type[] = "text/plain; charset=utf-8";
    OWNER_CHECK(x->shard);
    if (x->out.head_sent)
        return -SKEIN_ECLOSED;
    /* Add the header directly, because literals need neither the check nor the copy of
     * skein_http_set_header. */
    http_fields_remove(&x->out.headers, name);
    x->out.field_bytes += sizeof(name) + sizeof(type) + 2;
    int rc = http_fields_add(x, &x->out.headers, name, type);
    return rc < 0 ? rc : skein_http_reply(x, status, NULL, text, strlen(text));
}

int
skein_http_reply_error(struct skein_http_exchange *x, int status)
{
    OBJECT_CHECK(x);
    char text[sizeof(x->json_error->text) + 1];
    if (x->front && x->front->options->on_error && !x->failing) {
        x->failing = true;
        skein_http_set_status(x, status);
        return CALLBACK(x->front->options->on_error(x, status, x->front->options->arg));
    }
    snprintf(text, sizeof(text), "%s\n",
             status == x->explained_status && x->json_error ? x->json_error->text
                                                            : skein_http_reason(status));
    return skein_http_reply_text(x, status, text);
}

static int
status_of(const struct skein_http_exchange *x, int result)
{
    if (x->out.refused)
        return 500;
    if (result == -SKEIN_EREFUSED && x->is_refused)
        return x->explained_status;
    const struct failure *failure = failure_find(result);
    if (failure)
        return http_status_of_failure(failure);
    if (result == -ECONNRESET && x->in.failure == result)
        return 400;
    return result == -SKEIN_ETIMEDOUT && x->in.timed_out ? 408 : http_status_of_error(result);
}

/* Sends an error in place of the intended response. It drops the headers that described the
 * intended body, and keeps those that middleware added, such as CORS. */
static int
reply_instead(struct skein_http_exchange *x, int result)
{
    static const char *const names[] = {"content-length", "content-encoding",   "content-range",
                                        "etag",           "last-modified",      "cache-control",
                                        "location",       "content-disposition"};
    int status = status_of(x, result);
    if (status >= 500)
        http_blame_server(x, result);
    const struct failure *failure = failure_find(result);
    if (status == 503 && failure && failure->flags & FAILURE_PUBLIC)
        http_explain_refusal(x, status, failure->cause, "");
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        skein_http_set_header(x, names[i], NULL);
    x->out.trailers.count = 0;
    int rc = skein_http_reply_error(x, status);
    return rc < 0 || x->out.ended ? rc : skein_http_end(x, NULL, 0, SKEIN_NEVER);
}

/* Aborts a response that cannot be completed. It also records whether the client or the server is
 * at fault, because an aborted response has no status that shows this. */
static __attribute__((cold)) void
give_up(struct skein_http_exchange *x, int result)
{
    /* Blame the server if one of the handler's calls has failed, unless the handler was cancelled.
     * A client that leaves cancels the handler, so the failed call is then only a consequence. */
    bool call_failed = !skein_cancelled() && failure_find(result);
    bool bad_request = result == x->in.failure && status_of(x, result) < 500;
    if (call_failed || !(bad_request || http_front_client_left(x)))
        http_blame_server(x, result);
    else if (x->blame == HTTP_BLAME_NOBODY)
        x->blame = HTTP_BLAME_CLIENT;
    skein_http_abort(x, SKEIN_HTTP_RESET_INTERNAL_ERROR);
}

void
skein_http_finish(struct skein_http_exchange *x, int result)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if (x->finished || !x->front)
        return;
    x->finished = true;
    if (x->out.ended || x->aborted)
        return;
    /* A response to HEAD is complete with its head. */
    if (result >= 0 || (x->out.head_sent && !http_sends_body(x)))
        result = skein_http_end(x, NULL, 0, SKEIN_NEVER);
    if (result < 0 && !x->out.head_sent && !skein_cancelled())
        result = reply_instead(x, result);
    if (result < 0)
        give_up(x, result);
}

static int
set_path(struct skein_http_exchange *x)
{
    const char *target = x->target, *at = target;
    while (*at && *at != '?' && *at != '%' && (*at != '/' || (at[1] != '/' && at[1] != '.')))
        at++;
    if (!*at) {
        x->path = x->route_path = target;
        return 0;
    }
    char *path = skein_http_alloc(x, strcspn(target, "?") + 1);
    if (!path)
        return 503;
    if (!http_path_decode(target, path))
        return 400;
    x->path = x->route_path = path;
    if (!strcasestr(target, "%2f"))
        return 0;
    if (!(path = skein_http_alloc(x, strcspn(target, "?") + 1)))
        return 503;
    x->route_path = path;
    return http_path_decode_for_routing(target, path) ? 0 : 400;
}

/* Logs a statement that the database has rejected. The line names the route, because the path may
 * hold the user's values. */
static __attribute__((cold)) void
log_rejection(const struct skein_http_exchange *x)
{
    const char *fields = rejection_find(), *route = http_route_pattern(x);
    if (!fields)
        return;
    /* The path of a gRPC call is the name of its method. */
    if (x->rpc_status)
        route = x->path;
    struct log_text all = {0};
    log_put_fields(&all, "route=\"%s\" ", route ? route : "");
    log_put_raw(&all, fields, strlen(fields));
    log_fields_line(SKEIN_LOG_WARN, "db", "statement rejected", &all);
}

static void
run_handler(struct skein_http_exchange *x)
{
    skein_http_finish(x, x->front->options->handler(x, x->front->options->arg));
    if (x->status >= 400 || x->blame != HTTP_BLAME_NOBODY)
        log_rejection(x);
}

static const char *
run_traced(struct skein_http_exchange *x)
{
    run_handler(x);
    return http_route_pattern(x);
}

void
http_handle(struct skein_http_exchange *x, int refusal)
{
    struct http_front *front = x->front;
    struct fiber_request request;
    fiber_request_begin(&request);
    front->stats.request_count++;
    http_clients_begin_request(x->conn);
    if (refusal == 0)
        refusal = set_path(x);
    if (refusal != 0)
        skein_http_finish(x, skein_http_reply_error(x, refusal));
    else if (trace_may_be_on())
        http_trace_serve(x, run_traced);
    else
        run_handler(x);
    front->stats.request_count--;
    if (x->aborted)
        front->stats.aborted_count++;
    else
        front->stats.response_counts[x->status / 100 - 1]++;
    if (x->values)
        http_values_destroy(x);
    fiber_request_end(&request);
    front->clients.fiber_count -= x->admitted_fiber_count;
    http_clients_end_request(x->conn);
}

bool
skein_http_draining(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->front && x->front->draining;
}

void
skein_http_drain_connection(struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if (!x->front)
        return;
    x->out.close = true; /* this closes an HTTP/1 connection */
    if (x->conn->drain)
        x->conn->drain(x->conn->drain_arg);
}

/* ---- queries and forms ---- */

static int
find_parameter(struct skein_http_exchange *x, const char *form, const char *name,
               const char **out_value)
{
    size_t bytes;
    const char *encoded = http_form_find(form, name, &bytes);
    char *value = encoded ? skein_http_alloc(x, bytes + 1) : NULL;
    if (value)
        http_form_decode(encoded, bytes, value);
    *out_value = value;
    return encoded && !value ? -SKEIN_ENOMEM : 0;
}

const char *
skein_http_query(struct skein_http_exchange *x, const char *name)
{
    OBJECT_CHECK(x);
    const char *query = strchr(x->target, '?'), *value = NULL;
    if (query)
        (void)find_parameter(x, query + 1, name, &value);
    return value;
}

int
skein_http_form(struct skein_http_exchange *x, const char *name, const char **out_value,
                uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    const char *form;
    size_t bytes;
    if (!skein_http_header_has(x, "content-type", "application/x-www-form-urlencoded"))
        return http_blame_peer(x, -SKEIN_EFORMAT, "the body is not a form");
    int rc = skein_http_body(x, &form, &bytes, deadline_ns);
    if (rc == 0 && strlen(form) != bytes)
        rc = http_blame_peer(x, -SKEIN_EINVALID, "the form has a NUL byte");
    return rc < 0 ? rc : find_parameter(x, form, name, out_value);
}
