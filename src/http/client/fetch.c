/* SPDX-License-Identifier: Apache-2.0 */
/* Requests: their heads, retries and redirects. */
#include <errno.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/options.h"
#include "core/failure.h"
#include "core/owner.h"
#include "core/story.h"
#include "http/client/client.h"
#include "http/client/resend.h"
#include "http/trace.h"

/* One request of a chain of redirects. */
struct hop {
    struct skein_http_request request;
    struct http_url url;
    struct http_tap *tap; /* may be NULL */
    bool foreign;         /* the chain has left the first origin, so no credentials are sent */
    bool bodiless;        /* a redirect has turned the request into a GET */
    bool may_have_acted;  /* a server may have processed this request or an earlier one */
    struct failures *paused;
    /* The reason for a failure, if the caller passed no `out_why`. It goes to the server's log. */
    char why[HTTP_REQUEST_WHY_BYTES];
};

static bool
is_any(const char *name, const char *list)
{
    return http_list_find(list, name) != NULL;
}

/* Returns whether a header may follow a redirect to another origin. A secret can have any name, so
 * these are only the standard headers that describe the body or the wanted response. */
static bool
is_harmless(const char *name)
{
    return is_any(name,
                  "accept,accept-charset,accept-encoding,accept-language,cache-control,"
                  "connection,content-disposition,content-encoding,content-language,"
                  "content-length,content-range,content-type,expect,idempotency-key,if-match,"
                  "if-modified-since,if-none-match,if-range,if-unmodified-since,origin,pragma,"
                  "range,sec-websocket-extensions,sec-websocket-key,sec-websocket-protocol,"
                  "sec-websocket-version,te,traceparent,upgrade,user-agent");
}

/* Records @text as the reason for the failure, and returns @rc. */
static int
explain(const struct hop *hop, int rc, const char *text)
{
    if (hop->request.out_why)
        snprintf(hop->request.out_why, HTTP_REQUEST_WHY_BYTES, "%.255s", text);
    return rc;
}

static const char *
find_header(const struct skein_http_request *request, const char *name)
{
    for (size_t i = 0; i < request->header_count; i++)
        if (http_same(request->headers[i].name, name))
            return request->headers[i].value;
    return NULL;
}

static bool
has_user(const char *url)
{
    const char *authority = strstr(url, "://");
    return authority && authority[3 + strcspn(authority + 3, "@/?#")] == '@';
}

/* The caller must call hop_finish afterwards, whatever the result. */
static int
hop_init(struct hop *hop, const struct skein_http_request *request, struct http_tap *tap)
{
    hop->tap = tap;
    hop->request = *request;
    hop->foreign = hop->bodiless = hop->may_have_acted = false;
    hop->why[0] = '\0';
    hop->paused = failure_pause();
    if (hop->paused && !request->out_why)
        hop->request.out_why = hop->why;
    if (!request->method)
        hop->request.method = "GET";
    const char *fault = OPTIONS_FAULT(http_request, request);
    if (fault)
        return explain(hop, -SKEIN_EINVALID, fault);
    if (request->url && has_user(request->url))
        return explain(hop, -SKEIN_EINVALID,
                       "the URL has a user; put credentials in an Authorization header");
    if (!request->url || !http_url_parse(request->url, &hop->url))
        return explain(hop, -SKEIN_EINVALID,
                       "the URL must be http[s]://HOST[:PORT][/PATH], without spaces");
    if (http_token_bytes(hop->request.method) == 0 || strcmp(hop->request.method, "CONNECT") == 0)
        return explain(hop, -SKEIN_EINVALID, "the method is malformed or is CONNECT");
    return 0;
}

/* Records the failure, if there is one, and returns @rc. */
static int
hop_finish(const struct hop *hop, int rc)
{
    if (!hop->paused)
        return rc;
    failure_resume(hop->paused);
    unsigned flags = hop->may_have_acted ? FAILURE_MAY_HAVE_ACTED : 0;
    if (rc == -SKEIN_EINVALID)
        return failure_record(rc, flags | FAILURE_ANSWER, "an outgoing request: %s",
                              hop->request.out_why);
    return failure_record(rc, flags | FAILURE_UPSTREAM, "%.16s to %.100s: %s", hop->request.method,
                          hop->url.authority, hop->request.out_why);
}

/* Builds the request target: the path and query, or the whole URL if the request goes to a proxy
 * (RFC 9112, section 3.2.2). */
static const char *
copy_target(struct skein_http_exchange *x, const struct http_url *url, bool for_proxy)
{
    size_t root_bytes = for_proxy ? strlen("http://") + strlen(url->authority) : 0;
    char *target = skein_http_alloc(x, root_bytes + url->target_bytes + 2), *at = target;
    if (!target)
        return NULL;
    if (for_proxy)
        at = stpcpy(stpcpy(at, "http://"), url->authority);
    at[0] = '/';
    *(char *)mempcpy(at + (url->target[0] != '/'), url->target, url->target_bytes) = '\0';
    return target;
}

static int
describe(struct http_origin *origin, struct skein_http_exchange *x, const struct hop *hop)
{
    struct skein_http_client *client = origin->client;
    const struct skein_http_request *request = &hop->request;
    const struct http_url *url = &hop->url;
    bool for_proxy = origin->proxy && !http_origin_tunnels(origin);
    x->target = copy_target(x, url, for_proxy);
    x->method = http_copy(x, request->method, strlen(request->method));
    x->authority = http_copy(x, url->authority, strlen(url->authority));
    if (!x->target || !x->method || !x->authority)
        return -SKEIN_ENOMEM;
    x->out.user_agent = client->user_agent;
    x->secure = url->secure;
    x->is_head = strcmp(x->method, "HEAD") == 0;
    x->in.bytes_max = client->options.body_bytes_max;
    int rc = 0;
    for (size_t i = 0; i < request->header_count && rc == 0; i++) {
        const struct skein_http_field *field = &request->headers[i];
        if ((!hop->foreign || is_harmless(field->name)) &&
            !(hop->bodiless && http_skip_prefix(field->name, "content-")))
            rc = skein_http_add_header(x, field->name, field->value);
    }
    if (rc == 0 && for_proxy && origin->proxy->authorization)
        rc = skein_http_set_header(x, "Proxy-Authorization", origin->proxy->authorization);
    if (rc == 0 && trace_may_be_on())
        rc = http_trace_request(x);
    x->decompress = client->options.decompress && http_has_gzip &&
                    !find_header(request, "accept-encoding") && !find_header(request, "range");
    return rc == 0 && x->decompress ? skein_http_add_header(x, "Accept-Encoding", "gzip") : rc;
}

static int
attach_tap(struct skein_http_exchange *x, struct http_tap *tap)
{
    if (tap->is_abandoned)
        return -ECONNABORTED;
    skein_assert(!tap->attempt);
    x->tap = tap;
    tap->attempt = x;
    tap->hints = (struct http_fields){0};
    return 0;
}

static int
begin_at(struct http_origin *origin, const struct hop *hop, bool verify,
         struct skein_http_exchange **out_x, uint64_t deadline_ns)
{
    struct skein_http_exchange *x;
    int rc = http_origin_begin(origin, verify, &x, deadline_ns);
    if (rc != 0 && hop->request.out_why)
        http_origin_explain(origin, rc, hop->request.out_why);
    if (rc != 0 && story_is_on())
        stand_in->story->tell("http", 0, NULL, 0, "%s %s://%s%.*s -> not sent: %s",
                              hop->request.method, hop->url.secure ? "https" : "http",
                              hop->url.authority, (int)hop->url.target_bytes, hop->url.target,
                              skein_error_name(rc));
    if (rc != 0)
        return rc;
    if (hop->tap)
        rc = attach_tap(x, hop->tap);
    if (rc == 0 && (rc = describe(origin, x, hop)) == 0) {
        *out_x = x;
        return 0;
    }
    skein_http_close(x);
    return explain(hop, rc, rc == -SKEIN_EINVALID ? "a header is malformed" : skein_error_text(rc));
}

static int
origin_of(struct skein_http_client *client, const struct hop *hop, struct http_origin **out_origin)
{
    const struct http_proxy *proxy = http_proxies_unusable(&client->proxies, &hop->url);
    if (proxy) {
        char text[HTTP_REQUEST_WHY_BYTES];
        snprintf(text, sizeof(text),
                 "%s must be http://[USER:PASSWORD@]HOST[:PORT]; SOCKS and TLS proxies are not "
                 "supported",
                 proxy->unusable);
        return explain(hop, -SKEIN_EINVALID, text);
    }
    bool upgrade = find_header(&hop->request, "upgrade") != NULL;
    int rc = http_origin_acquire(client, &hop->url, upgrade, out_origin);
    return rc < 0 ? explain(hop, rc, "the client's pool cannot be opened; check its options") : 0;
}

int
http_begin_tapped(struct skein_http_client *client, const struct skein_http_request *request,
                  struct http_tap *tap, struct skein_http_exchange **out_exchange,
                  uint64_t deadline_ns)
{
    struct hop hop;
    struct http_origin *origin;
    int rc = hop_init(&hop, request, tap);
    if (rc < 0 || (rc = origin_of(client, &hop, &origin)) < 0)
        return hop_finish(&hop, rc);
    rc = begin_at(origin, &hop, true, out_exchange, deadline_ns);
    origin->use_count--;
    return hop_finish(&hop, rc);
}

static bool
is_lost_connection(int rc)
{
    return rc == -ECONNRESET || rc == -EPIPE || rc == -SKEIN_EEOF;
}

static int
send_and_await(struct skein_http_exchange *x, struct hop *hop, uint64_t deadline_ns)
{
    int rc = skein_http_end(x, hop->request.body, hop->request.body_bytes, deadline_ns);
    /* Wait for a response even if the send has failed. A server may answer, with 413 for example,
     * and close before it has read the whole body. */
    if (rc == 0 || is_lost_connection(rc))
        rc = skein_http_await(x, deadline_ns);
    hop->may_have_acted |= rc != -SKEIN_EAGAIN;
    if (rc >= 0)
        return 0;
    return explain(hop, rc,
                   rc == -SKEIN_EAGAIN ? "the server has refused the request without processing it"
                                       : http_stream_error_text(x->ops->transport(x), rc));
}

/* The attempts at one request. */
struct attempts {
    bool idempotent;
    bool verify; /* check an idle connection first, because the request cannot be retried */
    uint32_t retry_count;
    struct http_resend resend;
};

static bool
may_repeat(struct http_origin *origin, struct attempts *attempts,
           const struct skein_http_exchange *x, int rc, uint64_t *out_delay_ns)
{
    if (rc == -SKEIN_EAGAIN)
        return http_resend_take(&attempts->resend, x, out_delay_ns);
    if (!is_lost_connection(rc) || !attempts->idempotent)
        return false;
    /* If an idle connection was reused without a check and then lost, the server had probably
     * closed it before. That is not the server's fault, so repeat the request without using up a
     * retry. */
    bool stale = x->loss == HTTP_LOSS_STALE && !attempts->verify;
    attempts->verify = true;
    *out_delay_ns = 0;
    return stale || skein_retry_take(&origin->retry, attempts->retry_count++, skein_random(),
                                     out_delay_ns) == 0;
}

static int
fetch_with_retries(struct http_origin *origin, struct hop *hop, struct skein_http_exchange **out_x,
                   uint64_t deadline_ns)
{
    struct attempts attempts = {
        .idempotent = hop->request.idempotent ||
                      is_any(hop->request.method, "GET,HEAD,PUT,DELETE,OPTIONS,TRACE")};
    attempts.verify = !attempts.idempotent;
    skein_retry_call(&origin->retry);
    for (;;) {
        uint64_t delay_ns;
        /* A failure to connect is not retried here, because the pool has its own retries for
         * that. */
        int rc = begin_at(origin, hop, attempts.verify, out_x, deadline_ns);
        if (rc != 0 || (rc = send_and_await(*out_x, hop, deadline_ns)) == 0)
            return rc;
        bool again = may_repeat(origin, &attempts, *out_x, rc, &delay_ns);
        skein_http_close(*out_x);
        *out_x = NULL;
        if (!again || skein_deadline_in(delay_ns) >= deadline_ns)
            return rc;
        if (delay_ns > 0 && (rc = skein_sleep(skein_deadline_in(delay_ns))) < 0)
            return explain(hop, rc, skein_error_text(rc));
    }
}

static const char *
location_of(const struct skein_http_exchange *x)
{
    bool moved = (x->status >= 301 && x->status <= 303) || x->status == 307 || x->status == 308;
    return moved ? skein_http_header(x, "location") : NULL;
}

/* Turns the request into the request for a redirect's target (RFC 9110, section 15.4). */
static int
follow(struct hop *hop, int status, const char *url_text)
{
    struct http_url url;
    if (has_user(url_text))
        return explain(hop, -SKEIN_EPROTO,
                       "a redirect leads to a URL with a user, which is not followed; set "
                       "redirect_count_max to 0 to get the redirect itself");
    if (!http_url_parse(url_text, &url))
        return explain(hop, -SKEIN_EPROTO, "a redirect leads to no valid http or https URL");
    if (hop->url.secure && !url.secure)
        return explain(hop, -SKEIN_EREFUSED, "a redirect leads from https to http");
    hop->foreign |= url.secure != hop->url.secure || url.port != hop->url.port ||
                    !http_same(url.host, hop->url.host);
    hop->url = url;
    const char *method = hop->request.method;
    if (status == 303 ? strcmp(method, "HEAD") != 0 : status < 303 && strcmp(method, "POST") == 0) {
        hop->request.method = "GET";
        hop->request.body_bytes = 0;
        hop->bodiless = true;
    }
    return 0;
}

int
http_fetch_tapped(struct skein_http_client *client, const struct skein_http_request *request,
                  struct http_tap *tap, struct skein_http_exchange **out_exchange,
                  uint64_t deadline_ns)
{
    uint32_t count_max = client->options.redirect_count_max;
    struct hop hop;
    char *url_text = NULL; /* after a redirect, `hop.url` points into this text */
    int rc = hop_init(&hop, request, tap);
    for (uint32_t count = 0; rc == 0; count++) {
        struct http_origin *origin;
        struct skein_http_exchange *x;
        if ((rc = origin_of(client, &hop, &origin)) < 0)
            break;
        rc = fetch_with_retries(origin, &hop, &x, deadline_ns);
        origin->use_count--;
        if (rc != 0)
            break;
        const char *location = count_max > 0 ? location_of(x) : NULL;
        if (!location) {
            *out_exchange = x;
            break;
        }
        char *next = http_url_resolve(&hop.url, location);
        rc = count == count_max ? explain(&hop, -ELOOP, "too many redirects (redirect_count_max)")
                                : follow(&hop, x->status, next);
        mem_free(url_text);
        url_text = next;
        skein_http_close(x);
    }
    mem_free(url_text);
    return hop_finish(&hop, rc);
}

int
skein_http_begin(struct skein_http_client *client, const struct skein_http_request *request,
                 struct skein_http_exchange **out_exchange, uint64_t deadline_ns)
{
    OBJECT_CHECK(client);
    OWNER_CHECK(client->shard);
    return http_begin_tapped(client, request, NULL, out_exchange, deadline_ns);
}

int
skein_http_fetch(struct skein_http_client *client, const struct skein_http_request *request,
                 struct skein_http_exchange **out_exchange, uint64_t deadline_ns)
{
    OBJECT_CHECK(client);
    OWNER_CHECK(client->shard);
    return http_fetch_tapped(client, request, NULL, out_exchange, deadline_ns);
}
