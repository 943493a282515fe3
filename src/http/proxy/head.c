/* SPDX-License-Identifier: Apache-2.0 */
/* The URL and the fields that a reverse proxy forwards. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <sys/socket.h>

#include "http/form/remote.h"
#include "http/proxy/proxy.h"
#include "http/server/server.h"
#include "http/trace.h"
#include "http/url.h"

/* The router ignores empty segments and ".", so they do not count here either. */
static const char *
skip_segment(const char *path)
{
    while (*path == '/') {
        const char *segment = path + 1;
        size_t bytes = strcspn(segment, "/?");
        bool is_dot =
            (bytes == 1 && *segment == '.') || (bytes == 3 && http_skip_prefix(segment, "%2e"));
        path = segment + bytes;
        if (bytes > 0 && !is_dot)
            break;
    }
    return path;
}

/* The backend gets the client's own encoding, since decoding would turn "%3F" into a query. */
static const char *
target_from_wildcard(const struct skein_http_exchange *x)
{
    const char *pattern = http_route_pattern(x), *target = x->target;
    const char *last = pattern ? strrchr(pattern, '/') : NULL;
    if (!last || last[1] != '*')
        return target;
    for (; pattern < last; pattern++)
        if (*pattern == '/')
            target = skip_segment(target);
    return target;
}

const char *
proxy_url(struct skein_http_exchange *x, const struct skein_http_proxy *proxy)
{
    const char *base = proxy->options.url;
    const char *target = proxy->has_path ? target_from_wildcard(x) : x->target;
    /* Any other text would become a part of the backend's host name. */
    skein_assert(*target == '/' || *target == '?' || *target == '\0');
    size_t base_bytes = strlen(base);
    if (base[base_bytes - 1] == '/' && *target == '/')
        base_bytes--;
    char *url = skein_http_alloc(x, base_bytes + strlen(target) + 1);
    if (url)
        stpcpy(mempcpy(url, base, base_bytes), target);
    return url;
}

/* These fields describe one connection (RFC 9110, section 7.6.1). */
static bool
is_hop_by_hop(const struct skein_http_exchange *from, const char *name)
{
    return http_list_find("connection,keep-alive,transfer-encoding,te,upgrade,proxy-connection,"
                          "proxy-authorization,proxy-authenticate,http2-settings",
                          name) ||
           skein_http_header_has(from, "connection", name);
}

#define NAME_BYTES 128

/* CGI, WSGI and Rack do not tell "_" from "-", so a client could forge a header of ours with the
 * other spelling. Returns @out. */
static const char *
with_hyphens(const char *name, char out[NAME_BYTES])
{
    size_t bytes = 0;
    for (; name[bytes] && bytes + 1 < NAME_BYTES; bytes++)
        out[bytes] = (char)(name[bytes] == '_' ? '-' : name[bytes]);
    out[bytes] = '\0';
    return out;
}

static bool
is_overridden(const char *name, const struct skein_http_field *overrides, size_t override_count)
{
    char theirs[NAME_BYTES], ours[NAME_BYTES];
    for (size_t i = 0; i < override_count; i++)
        if (http_same(with_hyphens(name, theirs), with_hyphens(overrides[i].name, ours)))
            return true;
    return false;
}

/* The proxy sets these fields itself. CGI would turn "Proxy" into the variable HTTP_PROXY. */
static bool
is_reserved(const char *name)
{
    char spelling[NAME_BYTES];
    name = with_hyphens(name, spelling);
    return http_skip_prefix(name, "x-forwarded-") ||
           http_list_find("forwarded,x-real-ip,proxy,host,content-length,expect,traceparent,"
                          "tracestate,transfer-encoding",
                          name);
}

/* A URL's host may contain separators, with which a client could add its own "for=". */
static bool
is_plain_host(const char *host)
{
    return strlen(host) < HTTP_AUTHORITY_BYTES && http_is_authority(host) &&
           !strpbrk(host, ",;=\"\\");
}

static int
add_copy(struct skein_http_exchange *x, struct http_fields *headers, const char *name,
         const char *value)
{
    const char *copy = http_copy(x, value, strlen(value));
    return copy ? http_fields_add(x, headers, name, copy) : -SKEIN_ENOMEM;
}

/* Where the request entered the first trusted proxy. */
struct origin {
    char address[INET6_ADDRSTRLEN];
    const char *host;
    bool is_secure;
};

static struct origin
origin_of(struct skein_http_exchange *x, const struct skein_http_proxies *proxies)
{
    static const uint8_t mapped[12] = {[10] = 0xff, 0xff};
    struct origin origin = {"unknown", x->authority, x->front->server->tls != NULL};
    struct skein_endpoint peer;
    if (skein_http_peer(x, &peer) == 0 && http_is_trusted_proxy(proxies->trusted, &peer) > 0) {
        const char *scheme = skein_http_header(x, "x-forwarded-proto");
        if (scheme)
            origin.is_secure = http_same(scheme, "https");
    }
    if (skein_http_remote(x, proxies, &peer) < 0 || peer.is_unix)
        return origin;
    if (memcmp(peer.addr.ip, mapped, sizeof(mapped)) == 0)
        inet_ntop(AF_INET, peer.addr.ip + sizeof(mapped), origin.address, sizeof(origin.address));
    else
        inet_ntop(AF_INET6, peer.addr.ip, origin.address, sizeof(origin.address));
    return origin;
}

static int
add_forwarding(struct skein_http_exchange *x, const struct skein_http_proxy_options *options,
               struct http_fields *headers)
{
    char forwarded[HTTP_AUTHORITY_BYTES + INET6_ADDRSTRLEN + 32];
    const struct origin origin = origin_of(x, &options->proxies);
    const char *scheme = origin.is_secure ? "https" : "http";
    bool is_ipv6 = strchr(origin.address, ':') != NULL;
    if (origin.host[0] && !is_plain_host(origin.host))
        return -SKEIN_EINVALID;
    snprintf(forwarded, sizeof(forwarded), "for=%s%s%s;proto=%s;host=\"%s\"", is_ipv6 ? "\"[" : "",
             origin.address, is_ipv6 ? "]\"" : "", scheme, origin.host);
    const struct skein_http_field fields[] = {{"Forwarded", forwarded},
                                              {"X-Forwarded-For", origin.address},
                                              {"X-Forwarded-Proto", scheme},
                                              {"X-Forwarded-Host", origin.host},
                                              {"Host", options->keep_host ? origin.host : ""}};
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < BASE_COUNT_OF(fields); i++)
        if (fields[i].value[0])
            rc = add_copy(x, headers, fields[i].name, fields[i].value);
    return rc;
}

/* Within a span, the client adds the context of a span of its own. Otherwise the caller's context
 * passes through, if it is valid. */
static int
add_trace_context(struct skein_http_exchange *x, struct http_fields *headers)
{
    struct skein_trace_context parent;
    char state[HTTP_TRACE_STATE_BYTES_MAX + 1] = "";
    if (trace_current_span() || !http_trace_read_headers(x, &parent, state))
        return 0;
    int rc = http_fields_add(x, headers, "traceparent", skein_http_header(x, "traceparent"));
    if (rc == 0 && state[0])
        rc = add_copy(x, headers, "tracestate", state);
    return rc;
}

/* Another upgrade, such as h2c, would let the client send requests that no middleware sees. */
bool
proxy_wants_websocket(const struct skein_http_exchange *x)
{
    return x->version == 11 && strcmp(x->method, "GET") == 0 &&
           skein_http_header_has(x, "connection", "upgrade") &&
           skein_http_header_has(x, "upgrade", "websocket");
}

static int
add_connection_headers(struct skein_http_exchange *x, struct http_fields *headers)
{
    if (proxy_wants_websocket(x)) {
        int rc = http_fields_add(x, headers, "Connection", "Upgrade");
        return rc < 0 ? rc : http_fields_add(x, headers, "Upgrade", "websocket");
    }
    /* gRPC servers require this header. */
    if (skein_http_header_has(x, "te", "trailers"))
        return http_fields_add(x, headers, "te", "trailers");
    return 0;
}

int
proxy_request_headers(struct skein_http_exchange *x, const struct skein_http_proxy *proxy,
                      const struct skein_http_field *overrides, size_t override_count,
                      struct http_fields *out_headers)
{
    const struct http_fields *in = &x->in.headers;
    *out_headers = (struct http_fields){0};
    int rc = add_forwarding(x, &proxy->options, out_headers);
    for (uint32_t i = 0; rc == 0 && i < in->count; i++)
        if (!is_hop_by_hop(x, in->at[i].name) && !is_reserved(in->at[i].name) &&
            !is_overridden(in->at[i].name, overrides, override_count))
            rc = http_fields_add(x, out_headers, in->at[i].name, in->at[i].value);
    if (rc == 0)
        rc = add_trace_context(x, out_headers);
    if (rc == 0)
        rc = add_connection_headers(x, out_headers);
    for (size_t i = 0; i < override_count; i++)
        http_fields_remove(out_headers, overrides[i].name);
    for (size_t i = 0; rc == 0 && i < override_count; i++)
        if (overrides[i].value)
            rc = http_fields_add(x, out_headers, overrides[i].name, overrides[i].value);
    return rc;
}

void
proxy_copy_response_headers(struct skein_http_exchange *x,
                            const struct skein_http_exchange *upstream)
{
    const struct http_fields *in = &upstream->in.headers;
    /* What middleware has set takes precedence: browsers refuse two CORS origins, for example. */
    const struct http_fields own = x->out.headers;
    for (uint32_t i = 0; i < in->count; i++) {
        const char *name = in->at[i].name;
        if (is_hop_by_hop(upstream, name) || http_same(name, "content-length"))
            continue;
        if (!http_fields_find(&own, name) || http_list_find("set-cookie,vary", name))
            skein_http_add_header(x, name, in->at[i].value);
    }
    const char *length = skein_http_header(upstream, "content-length");
    if (!length || !http_parse_digits(length, &x->out.length))
        x->out.length = HTTP_LENGTH_UNKNOWN;
}

void
proxy_copy_trailers(struct skein_http_exchange *to, const struct skein_http_exchange *from)
{
    const struct http_fields *in = &from->in.trailers;
    for (uint32_t i = 0; i < in->count; i++)
        if (!is_hop_by_hop(from, in->at[i].name) && !(from->front && is_reserved(in->at[i].name)))
            skein_http_add_trailer(to, in->at[i].name, in->at[i].value);
}
