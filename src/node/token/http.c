/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster's tokens as bearer tokens (RFC 6750). */
#include "node/token/http.h"

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "base/usage.h"
#include "core/sched/internal.h"
#include "http/server/server.h"

#define PARAMETER "access_token"
/* A short request is not cut off, so that one which revokes its own token gets its answer. */
#define GRACE_NS SECOND_NS

/* ---- a request that holds a token ---- */

static void
free_if_unused(struct token_request *request)
{
    if (request->x || request->warrant.socket)
        return;
    token_release(&request->holder);
    skein_timer_cancel(&request->grace);
    mem_free(request);
}

static void
destroy_request(void *value)
{
    struct token_request *request = value;
    request->x = NULL;
    free_if_unused(request);
}

static void
release_warrant(struct http_warrant *warrant)
{
    warrant->socket = NULL;
    free_if_unused(BASE_CONTAINER_OF(warrant, struct token_request, warrant));
}

static const struct skein_local request_key = {destroy_request};

static void
end_now(void *arg)
{
    struct token_request *request = arg;
    struct skein_http_exchange *x = request->x;
    if (request->warrant.socket)
        request->warrant.end(request->warrant.socket, request->cause == -EACCES);
    if (!x || (x->out.ended && !x->upgraded))
        return;
    /* The call's memory is gone once it has a status. */
    if (request->set_status && !x->rpc_status)
        request->set_status(request->call, request->cause);
    else
        skein_http_abort(x, SKEIN_HTTP_RESET_CANCEL);
    fiber_cancel(request->handler);
}

static void
end_request(struct token_holder *holder, int cause)
{
    struct token_request *request = BASE_CONTAINER_OF(holder, struct token_request, holder);
    const struct skein_http_exchange *x = request->x;
    request->cause = cause;
    if (!x || x->out.head_sent || x->upgraded || skein_now_ns() >= request->grace_until_ns)
        end_now(request);
    else
        skein_timer_arm(&request->grace, request->grace_until_ns);
}

int
token_request_admit(struct skein_http_exchange *x, const char *text,
                    struct token_request **out_request)
{
    if ((*out_request = skein_http_value(x, &request_key)))
        return 0;
    struct token_request *request = mem_alloc(sizeof *request);
    *request = (struct token_request){.holder.end = end_request,
                                      .warrant.release = release_warrant,
                                      .x = x,
                                      .handler = skein_fiber_self()};
    int rc = token_admit(text, &request->holder, &request->token);
    if (rc == -EACCES && text)
        http_count_failed_login(x, ACCESS_FAILED_LOGINS_MAX);
    if (rc < 0) {
        mem_free(request);
        return rc == -EOPNOTSUPP ? -SKEIN_EAGAIN : rc; /* a witness, so another node may serve it */
    }
    request->grace_until_ns = skein_coarse_now_ns() + GRACE_NS;
    skein_timer_init(&request->grace, end_now, request);
    skein_http_set_value(x, &request_key, request);
    skein_http_set_value(x, &http_warrant_key, &request->warrant);
    *out_request = request;
    return 0;
}

const struct skein_token *
skein_token_of_request(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    const struct token_request *request = skein_http_value(x, &request_key);
    return request ? &request->token : NULL;
}

/* ---- the middleware ---- */

/* Removes the parameter from the request's target, which a handler may log or a proxy pass on. */
static int
hide_parameter(struct skein_http_exchange *x)
{
    char *target = skein_http_alloc(x, strlen(x->target) + 1);
    if (!target)
        return -SKEIN_ENOMEM;
    const char *at = strchrnul(x->target, '?');
    char *end = mempcpy(target, x->target, (size_t)(at - x->target));
    for (char separator = '?'; *at++; at += strcspn(at, "&")) {
        if (strncmp(at, PARAMETER "=", sizeof PARAMETER) == 0)
            continue;
        *end++ = separator;
        end = mempcpy(end, at, strcspn(at, "&"));
        separator = '&';
    }
    *end = '\0';
    x->target = target;
    return 0;
}

static int
find_text(struct skein_http_exchange *x, const char **out_text)
{
    const char *in_query = skein_http_query(x, PARAMETER);
    *out_text = http_credentials_of(x, "Bearer");
    if (!in_query)
        return 0;
    int rc = hide_parameter(x);
    if (rc < 0 || *out_text || !(x->is_head || strcmp(x->method, "GET") == 0))
        return rc;
    *out_text = in_query;
    /* Without an Authorization header, a shared cache would take the response to be public. */
    return skein_http_set_header(x, "Cache-Control", "private");
}

static int
challenge(struct skein_http_exchange *x, int status, const char *header)
{
    int rc = skein_http_set_header(x, "WWW-Authenticate", header);
    return rc < 0 ? rc : skein_http_reply_error(x, status);
}

int
skein_token_http(struct skein_http_exchange *x, void *scope)
{
    OBJECT_CHECK(x);
    struct token_request *request;
    const char *text;
    int rc = find_text(x, &text);
    if (rc < 0)
        return rc;
    rc = token_request_admit(x, text, &request);
    if (rc == -EACCES)
        return challenge(x, 401, text ? "Bearer error=\"invalid_token\"" : "Bearer");
    /* An EventSource tries again after a broken connection, but not after an error status. */
    if (rc < 0 && skein_http_header_has(x, "accept", "text/event-stream"))
        skein_http_abort(x, SKEIN_HTTP_RESET_CANCEL);
    if (rc < 0)
        return rc;
    if (scope && !skein_token_allows(&request->token, scope, NULL, 0))
        return challenge(x, 403, "Bearer error=\"insufficient_scope\"");
    return skein_http_next(x);
}
