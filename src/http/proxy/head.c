/* SPDX-License-Identifier: Apache-2.0 */
/* The URL and the fields that a reverse proxy forwards. */
#include "http/form/remote.h"
#include "http/proxy/proxy.h"
#include "http/server/server.h"
#include "http/trace.h"
#include "http/url.h"

/* Skips one segment of @path. Empty segments and "." do not count, because the router ignores
 * them. */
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

/* Returns the part of the target from the route's wildcard on, or the whole target if the route has
 * no wildcard. It is cut from the undecoded target, because decoding would turn "%3F" into the
 * start of a query. */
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
    /* The target must begin like this, or it would become a part of the backend's host name. */
    skein_assert(*target == '/' || *target == '?' || *target == '\0');
    size_t base_bytes = strlen(base);
    if (base[base_bytes - 1] == '/' && *target == '/')
        base_bytes--;
    char *url = skein_http_alloc(x, base_bytes + strlen(target) + 1);
    if (url)
        stpcpy(mempcpy(url, base, base_bytes), target);
    return url;
}

/* Whether @name, which is in lower case like all received names, is among @names. This runs for
 * every field, so it avoids the slower http_list_find. */
static bool
is_among(const char *name, const char *const *names)
{
    for (; *names; names++)
        if (name[0] == (*names)[0] && strcmp(name, *names) == 0)
            return true;
    return false;
}

/* These fields describe one connection (RFC 9110, section 7.6.1). */
static const char *const hop_by_hop_names[] = {"connection",
                                               "keep-alive",
                                               "transfer-encoding",
                                               "te",
                                               "upgrade",
                                               "proxy-connection",
                                               "proxy-authorization",
                                               "proxy-authenticate",
                                               "http2-settings",
                                               NULL};

/* Whether the message's Connection header may name further hop-by-hop fields. */
static bool
has_own_hop_fields(const struct skein_http_exchange *from)
{
    const struct http_fields *in = &from->in.headers;
    for (uint32_t i = 0; i < in->count; i++)
        if (in->at[i].name[0] == 'c' && strcmp(in->at[i].name, "connection") == 0 &&
            !http_same(in->at[i].value, "keep-alive"))
            return true;
    return false;
}

static bool
is_hop_by_hop(const struct skein_http_exchange *from, bool has_own, const char *name)
{
    return is_among(name, hop_by_hop_names) ||
           (has_own && skein_http_header_has(from, "connection", name));
}

#define NAME_BYTES 128

/* Replaces underscores in @name by hyphens, and returns @name or @out. CGI, WSGI and Rack treat
 * both characters alike, so a client could otherwise forge one of the proxy's headers with an
 * underscore. */
static const char *
with_hyphens(const char *name, char out[NAME_BYTES])
{
    size_t bytes = 0;
    if (!strchr(name, '_'))
        return name;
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

/* The list includes "Proxy", because CGI would turn that header into the variable HTTP_PROXY. */
bool
proxy_sets_itself(const char *name)
{
    static const char *const names[] = {"forwarded",
                                        "x-forwarded-for",
                                        "x-forwarded-proto",
                                        "proxy",
                                        "host",
                                        "content-length",
                                        "expect",
                                        "traceparent",
                                        "tracestate",
                                        "transfer-encoding",
                                        NULL};
    char spelling[NAME_BYTES];
    return is_among(with_hyphens(name, spelling), names);
}

/* Backends trust these headers as a proxy's report of the client, the scheme or the host. */
static bool
is_forwarding(const char *name)
{
    static const char *const names[] = {"x-real-ip", "x-scheme", "x-url-scheme", "front-end-https",
                                        NULL};
    char spelling[NAME_BYTES];
    name = with_hyphens(name, spelling);
    return (name[0] == 'x' && http_skip_prefix(name, "x-forwarded-")) || is_among(name, names);
}

/* Whether a request's field may reach the backend as it is. */
static bool
may_pass(const struct skein_http_proxy *proxy, bool is_behind_proxy, const char *name)
{
    const char *listed = proxy->options.trusted_headers, *own = proxy->options.proxies.header;
    char spelling[NAME_BYTES];
    if (proxy_sets_itself(name))
        return false;
    if (listed && http_list_find(listed, name)) /* add_forwarding sets the host header instead */
        return is_behind_proxy && strcmp(name, "x-forwarded-host") != 0;
    if (listed && http_list_find(listed, with_hyphens(name, spelling)))
        return false;
    if (is_forwarding(name))
        return false;
    if (own && http_same(own, with_hyphens(name, spelling)))
        return is_behind_proxy && http_same(own, name);
    return true;
}

/* Whether @host is safe to put into Forwarded. A URL's host may contain separators, with which a
 * client could add its own "for=". */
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

/* The client's address, host and scheme, as the first trusted proxy saw them. */
struct origin {
    const char *address, *host;
    bool is_secure, is_behind_proxy;
    char address_text[INET6_ADDRSTRLEN];
};

static bool
is_word(struct http_text text, const char *word)
{
    return http_skip_prefix(text.begin, word) == text.end;
}

static int
find_origin(struct skein_http_exchange *x, const struct skein_http_proxy *proxy,
            struct origin *origin)
{
    const struct skein_http_proxies *proxies = &proxy->options.proxies;
    const struct skein_endpoint *peer = http_front_peer(x);
    struct http_remote remote = {0};
    bool is_known = peer && http_remote_find(x, proxies, peer, &remote) == 0;
    origin->address = http_remote_format(is_known ? &remote.endpoint : NULL, origin->address_text);
    origin->host = x->authority;
    origin->is_secure = x->front->server->tls != NULL;
    origin->is_behind_proxy = remote.is_behind_proxy;
    struct http_text scheme =
        http_remote_report(x, proxies, &remote, "proto=", "x-forwarded-proto");
    if (scheme.begin != scheme.end)
        origin->is_secure = is_word(scheme, "https") || is_word(scheme, "wss");
    if (!http_list_find(proxy->options.trusted_headers, "x-forwarded-host"))
        return 0;
    struct http_text host = http_remote_report(x, proxies, &remote, "host=", "x-forwarded-host");
    if (host.begin != host.end)
        origin->host = http_copy(x, host.begin, (size_t)(host.end - host.begin));
    return origin->host ? 0 : -SKEIN_ENOMEM;
}

static int
add_forwarding(struct skein_http_exchange *x, const struct origin *origin, bool keep_host,
               struct http_fields *headers)
{
    const char *scheme = origin->is_secure ? "https" : "http";
    bool is_ipv6 = strchr(origin->address, ':') != NULL;
    if (!is_plain_host(x->authority) ||
        (origin->host != x->authority && !is_plain_host(origin->host)))
        return -SKEIN_EINVALID;
    size_t address_bytes = strlen(origin->address);
    char *address = http_copy(x, origin->address, address_bytes);
    char *forwarded = skein_http_alloc(x, sizeof("for=\"[]\";proto=https;host=\"\"") +
                                              address_bytes + strlen(origin->host));
    if (!address || !forwarded)
        return -SKEIN_ENOMEM;
    char *at = stpcpy(stpcpy(forwarded, is_ipv6 ? "for=\"[" : "for="), address);
    at = stpcpy(stpcpy(at, is_ipv6 ? "]\";proto=" : ";proto="), scheme);
    stpcpy(stpcpy(stpcpy(at, ";host=\""), origin->host), "\"");
    const struct skein_http_field fields[] = {{"Forwarded", forwarded},
                                              {"X-Forwarded-For", address},
                                              {"X-Forwarded-Proto", scheme},
                                              {"X-Forwarded-Host", origin->host},
                                              {"Host", keep_host ? x->authority : ""}};
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < BASE_COUNT_OF(fields); i++)
        if (fields[i].value[0])
            rc = http_fields_add(x, headers, fields[i].name, fields[i].value);
    return rc;
}

/* Forwards the request's traceparent and tracestate, if they are valid. It adds nothing if this
 * server traces the request itself, because the HTTP client then sends the context of its own
 * span. */
static int
add_trace_context(struct skein_http_exchange *x, struct http_fields *headers)
{
    struct skein_trace_context parent;
    char state[HTTP_TRACE_STATE_BYTES_MAX + 1];
    state[0] = '\0';
    if (trace_current_span() || !http_trace_read_headers(x, &parent, state))
        return 0;
    int rc = http_fields_add(x, headers, "traceparent", skein_http_header(x, "traceparent"));
    if (rc == 0 && state[0])
        rc = add_copy(x, headers, "tracestate", state);
    return rc;
}

/* Only WebSocket upgrades are forwarded. Another upgrade, such as h2c, would let the client send
 * requests that no middleware sees. */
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
    struct origin origin;
    bool has_own = has_own_hop_fields(x);
    int rc = find_origin(x, proxy, &origin);
    if (rc == 0)
        rc = add_forwarding(x, &origin, proxy->options.keep_host, out_headers);
    for (uint32_t i = 0; rc == 0 && i < in->count; i++) {
        const char *name = in->at[i].name;
        if (!is_hop_by_hop(x, has_own, name) && may_pass(proxy, origin.is_behind_proxy, name) &&
            !is_overridden(name, overrides, override_count))
            rc = http_fields_add(x, out_headers, name, in->at[i].value);
    }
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

static bool
is_cors(const char *name)
{
    return http_skip_prefix(name, "access-control-") != NULL;
}

static bool
has_cors_policy(const struct skein_http_exchange *x)
{
    for (uint32_t i = 0; i < x->out.headers.count; i++)
        if (is_cors(x->out.headers.at[i].name))
            return true;
    return x->out.has_cors_policy;
}

void
proxy_copy_response_headers(struct skein_http_exchange *x,
                            const struct skein_http_exchange *upstream)
{
    const struct http_fields *in = &upstream->in.headers;
    /* Headers that middleware has set take precedence over the backend's. If middleware has a CORS
     * policy, all of the backend's CORS headers are dropped, because a mixture of two policies may
     * allow what neither does. */
    const struct http_fields own = x->out.headers;
    bool drops_cors = has_cors_policy(x), has_own = has_own_hop_fields(upstream);
    x->out.length = HTTP_LENGTH_UNKNOWN;
    for (uint32_t i = 0; i < in->count; i++) {
        const char *name = in->at[i].name;
        if (is_hop_by_hop(upstream, has_own, name) || strcmp(name, "content-length") == 0 ||
            (drops_cors && is_cors(name)))
            continue;
        if (own.count > 0 && http_fields_find(&own, name) &&
            !http_list_find("set-cookie,vary", name))
            continue;
        if (upstream->version < 20)
            http_add_parsed_header(x, &in->at[i]);
        else
            skein_http_add_header(x, name, in->at[i].value);
    }
}

void
proxy_copy_trailers(struct skein_http_exchange *to, const struct skein_http_exchange *from,
                    const struct skein_http_proxy *proxy)
{
    const struct http_fields *in = &from->in.trailers;
    for (uint32_t i = 0; i < in->count; i++) {
        const char *name = in->at[i].name;
        if (!is_hop_by_hop(from, true, name) && (!from->front || may_pass(proxy, false, name)))
            skein_http_add_trailer(to, name, in->at[i].value);
    }
}
