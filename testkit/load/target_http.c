/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP target. Each connection is a client of its own, so that HTTP/2 does not merge them. */
#include <string.h>

#include "base/mem.h"
#include "http/url.h"
#include "net/dial.h"
#include "skein/tls.h"
#include "testkit/load/load.h"

struct http_target {
    struct skein_load_target base;
    char name[WHY_BYTES];
    struct skein_http_request request;
    struct skein_http_field headers[LOAD_HEADER_COUNT_MAX];
    struct skein_http_client_options options;
    struct skein_tls_options tls;
    struct skein_dns *dns;
};

struct connection {
    struct http_target *target;
    struct skein_http_client *client;
};

static int
http_call(void *connection, uint64_t deadline_ns, char out_why[WHY_BYTES])
{
    struct connection *c = connection;
    struct skein_http_exchange *x;
    char discarded[16384];
    ssize_t n = skein_http_fetch(c->client, &c->target->request, &x, deadline_ns);
    if (n < 0)
        return (int)n;
    do
        n = skein_http_read(x, discarded, sizeof(discarded), deadline_ns);
    while (n > 0);
    int status = skein_http_status(x);
    skein_http_close(x);
    return n < 0 ? (int)n : status >= 400 ? FAIL_WITH(1, out_why, "HTTP status %d", status) : 0;
}

static void
http_disconnect(void *connection)
{
    struct connection *c = connection;
    skein_http_client_close(c->client);
    mem_free(c);
}

/* The client dials on demand. A request that is begun and never sent makes it connect now. */
static int
http_connect(struct skein_load_target *base, void **out_connection, uint64_t deadline_ns,
             char out_why[WHY_BYTES])
{
    struct http_target *target = (struct http_target *)base;
    struct connection *c = mem_zalloc(sizeof(*c));
    struct skein_http_exchange *x = NULL;
    c->target = target;
    int rc = skein_http_client_open_why(&c->client, &target->options, NULL);
    if (rc < 0 && target->tls.ca_file)
        snprintf(out_why, WHY_BYTES, "%.100s: %s", target->tls.ca_file, skein_error_text(rc));
    else if (rc == 0 && (rc = skein_http_begin(c->client, &target->request, &x, deadline_ns)) < 0)
        snprintf(out_why, WHY_BYTES, "%s",
                 rc == -SKEIN_EIDENTITY  ? "the certificate is not trusted, or is for another name"
                 : rc == -SKEIN_EINVALID ? "the method or a header is not valid in HTTP"
                                         : net_dial_error_text(rc));
    if (rc < 0) {
        http_disconnect(c);
        return rc;
    }
    skein_http_close(x);
    *out_connection = c;
    return 0;
}

static void
http_close(struct skein_load_target *base)
{
    struct http_target *target = (struct http_target *)base;
    if (target->dns)
        skein_dns_close(target->dns);
    load_headers_free(target->headers);
    mem_free(target);
}

int
load_open_http(struct skein_load_target **out_target, const struct skein_load_request *request,
               char out_why[WHY_BYTES])
{
    struct http_url url;
    if (!http_url_parse(request->url, &url))
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "the URL must be http[s]://HOST[:PORT][/PATH]");
    struct http_target *target = mem_zalloc(sizeof(*target));
    const char *method = request->method ? request->method : request->body_bytes ? "POST" : "GET";
    snprintf(target->name, WHY_BYTES, "%s %s", method, request->url);
    target->base = (struct skein_load_target){target->name, http_connect, http_call,
                                              http_disconnect, http_close};
    target->request = (struct skein_http_request){method,          request->url,
                                                  target->headers, request->header_count,
                                                  request->body,   request->body_bytes};
    int rc = load_headers_split(request, target->headers, out_why);
    rc = rc < 0 ? rc : load_open_dns(&target->dns, out_why);
    if (rc < 0) {
        http_close(&target->base);
        return rc;
    }
    target->options = load_http_options(target->dns);
    target->options.protocol = request->http2 ? SKEIN_HTTP_2 : SKEIN_HTTP_1;
    if (request->ca_file) {
        target->tls = (struct skein_tls_options)SKEIN_TLS_OPTIONS_INIT;
        target->tls.ca_file = request->ca_file;
        target->options.tls = &target->tls;
    }
    *out_target = &target->base;
    return 0;
}

struct skein_http_client_options
load_http_options(struct skein_dns *dns)
{
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    options.dns = dns;
    options.redirect_count_max = 0;
    options.body_bytes_max = UINT64_MAX;
    options.pool.retry.attempt_count_max = 1;
    return options;
}
