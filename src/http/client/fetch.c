/* SPDX-License-Identifier: Apache-2.0 */
/* Requests: their heads, retries and redirects. */
#include <errno.h>

#include "base/mem.h"
#include "core/owner.h"
#include "http/client/client.h"
#include "http/trace.h"

/* One request of a chain of redirects. */
struct hop {
    struct skein_http_request request;
    struct http_url url;
    bool foreign;  /* the chain has left the first origin, so credentials stay behind */
    bool bodiless; /* a redirect has turned the request into a GET */
};

static bool
is_any(const char *name, const char *list)
{
    return http_list_find(list, name) != NULL;
}

static const char *
find_header(const struct skein_http_request *request, const char *name)
{
    for (size_t i = 0; i < request->header_count; i++)
        if (http_same(request->headers[i].name, name))
            return request->headers[i].value;
    return NULL;
}

static int
hop_init(struct hop *hop, const struct skein_http_request *request)
{
    hop->request = *request;
    hop->foreign = hop->bodiless = false;
    if (!request->method)
        hop->request.method = "GET";
    bool valid = request->url && http_url_parse(request->url, &hop->url) &&
                 http_token_bytes(hop->request.method) > 0 &&
                 strcmp(hop->request.method, "CONNECT") != 0;
    return valid ? 0 : -SKEIN_EINVALID;
}

static int
describe(struct skein_http_client *client, struct skein_http_exchange *x, const struct hop *hop)
{
    const struct skein_http_request *request = &hop->request;
    const struct http_url *url = &hop->url;
    char *target = skein_http_alloc(x, url->target_bytes + 2);
    x->method = http_copy(x, request->method, strlen(request->method));
    x->authority = http_copy(x, url->authority, strlen(url->authority));
    if (!target || !x->method || !x->authority)
        return -SKEIN_ENOMEM;
    target[0] = '/';
    *(char *)mempcpy(target + (url->target[0] != '/'), url->target, url->target_bytes) = '\0';
    x->target = target;
    x->secure = url->secure;
    x->is_head = strcmp(x->method, "HEAD") == 0;
    x->in.bytes_max = client->options.body_bytes_max;
    int rc = 0;
    for (size_t i = 0; i < request->header_count && rc == 0; i++) {
        const struct skein_http_field *field = &request->headers[i];
        if (!(hop->foreign &&
              is_any(field->name, "authorization,cookie,proxy-authorization,host")) &&
            !(hop->bodiless && http_skip_prefix(field->name, "content-")))
            rc = skein_http_add_header(x, field->name, field->value);
    }
    if (rc == 0 && trace_may_be_on())
        rc = http_trace_request(x);
    x->decompress = client->options.decompress && http_has_gzip &&
                    !find_header(request, "accept-encoding") && !find_header(request, "range");
    return rc == 0 && x->decompress ? skein_http_add_header(x, "Accept-Encoding", "gzip") : rc;
}

static int
begin_at(struct http_origin *origin, const struct hop *hop, struct skein_http_exchange **out_x,
         uint64_t deadline_ns)
{
    struct skein_http_exchange *x;
    int rc = http_origin_begin(origin, &x, deadline_ns);
    if (rc < 0)
        return rc;
    if ((rc = describe(origin->client, x, hop)) < 0)
        skein_http_close(x);
    else
        *out_x = x;
    return rc;
}

static int
origin_of(struct skein_http_client *client, const struct hop *hop, struct http_origin **out_origin)
{
    bool upgrade = find_header(&hop->request, "upgrade") != NULL;
    return http_origin_acquire(client, &hop->url, upgrade, out_origin);
}

int
skein_http_begin(struct skein_http_client *client, const struct skein_http_request *request,
                 struct skein_http_exchange **out_exchange, uint64_t deadline_ns)
{
    OWNER_CHECK(client->shard);
    struct hop hop;
    struct http_origin *origin;
    int rc = hop_init(&hop, request);
    if (rc < 0 || (rc = origin_of(client, &hop, &origin)) < 0)
        return rc;
    rc = begin_at(origin, &hop, out_exchange, deadline_ns);
    origin->use_count--;
    return rc;
}

static bool
is_lost_connection(int rc)
{
    return rc == -ECONNRESET || rc == -EPIPE || rc == -SKEIN_EEOF;
}

static int
send_and_await(struct skein_http_exchange *x, const struct hop *hop, uint64_t deadline_ns)
{
    int rc = skein_http_end(x, hop->request.body, hop->request.body_bytes, deadline_ns);
    /* A server may answer, with 413 for example, and close before it has read the whole body. */
    if (rc == 0 || is_lost_connection(rc))
        rc = skein_http_await(x, deadline_ns);
    return rc < 0 ? rc : 0;
}

static bool
may_repeat(const struct skein_http_request *request, int rc)
{
    return rc == -SKEIN_EAGAIN ||
           (is_lost_connection(rc) &&
            (request->idempotent || is_any(request->method, "GET,HEAD,PUT,DELETE,OPTIONS,TRACE")));
}

static int
fetch_with_retries(struct http_origin *origin, const struct hop *hop,
                   struct skein_http_exchange **out_x, uint64_t deadline_ns)
{
    skein_retry_call(&origin->retry);
    for (uint32_t attempt = 0;; attempt++) {
        uint64_t delay_ns;
        /* The pool has its own retries for connecting. */
        int rc = begin_at(origin, hop, out_x, deadline_ns);
        if (rc < 0 || (rc = send_and_await(*out_x, hop, deadline_ns)) == 0)
            return rc;
        skein_http_close(*out_x);
        *out_x = NULL;
        if (!may_repeat(&hop->request, rc) ||
            skein_retry_take(&origin->retry, attempt, skein_random(), &delay_ns) < 0 ||
            skein_deadline_in(delay_ns) >= deadline_ns)
            return rc;
        if ((rc = skein_sleep(skein_deadline_in(delay_ns))) < 0)
            return rc;
    }
}

static const char *
location_of(const struct skein_http_exchange *x)
{
    bool moved = (x->status >= 301 && x->status <= 303) || x->status == 307 || x->status == 308;
    return moved ? skein_http_header(x, "location") : NULL;
}

/* RFC 9110, section 15.4. */
static int
follow(struct hop *hop, int status, const char *url_text)
{
    struct http_url url;
    if (!http_url_parse(url_text, &url))
        return -SKEIN_EPROTO;
    if (hop->url.secure && !url.secure)
        return -SKEIN_EREFUSED;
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
skein_http_fetch(struct skein_http_client *client, const struct skein_http_request *request,
                 struct skein_http_exchange **out_exchange, uint64_t deadline_ns)
{
    OWNER_CHECK(client->shard);
    uint32_t count_max = client->options.redirect_count_max;
    struct hop hop;
    char *url_text = NULL; /* that `hop.url` points into, after a redirect */
    int rc = hop_init(&hop, request);
    for (uint32_t count = 0; rc == 0; count++) {
        struct http_origin *origin;
        struct skein_http_exchange *x;
        if ((rc = origin_of(client, &hop, &origin)) < 0)
            break;
        rc = fetch_with_retries(origin, &hop, &x, deadline_ns);
        origin->use_count--;
        if (rc < 0)
            break;
        const char *location = count_max > 0 ? location_of(x) : NULL;
        if (!location) {
            *out_exchange = x;
            break;
        }
        char *next = http_url_resolve(&hop.url, location);
        rc = count == count_max ? -ELOOP : follow(&hop, x->status, next);
        mem_free(url_text);
        url_text = next;
        skein_http_close(x);
    }
    mem_free(url_text);
    return rc;
}
