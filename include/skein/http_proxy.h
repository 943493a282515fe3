/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_HTTP_PROXY_H
#define SKEIN_HTTP_PROXY_H

#include "skein/error.h"
#include "skein/http_client.h"
#include "skein/http_form.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A reverse proxy, as a handler for the server of skein/http.h. It streams bodies in both
 * directions at once, and passes trailers and WebSocket connections through.
 *
 *     struct skein_http_proxy_options options = {.url = "http://127.0.0.1:9000"};
 *     struct skein_http_proxy *proxy;
 *     rc = skein_http_proxy_open(&proxy, &options, why);
 *     rc = skein_http_route(router, NULL, "/reports/:id", skein_http_proxy_pass, proxy);
 *
 * All shards share the proxy. Each shard of a server connects to the backend when it first needs
 * to, and closes its connections when the server stops.
 *
 * A header that middleware has set replaces the backend's. A request whose Content-Length is below
 * 16 KiB is read whole first, and is repeated as by skein_http_fetch. A streamed body is never sent
 * twice. A WebSocket ends if either side leaves a write waiting for timeout_ns. Each request takes
 * two open files, and a slow download up to four.
 *
 * If a client leaves after a complete request that may write, such as a POST, the backend first
 * gets all of it and 2 s to take it up. An HTTP/1 client that closes only its sending side gets its
 * response. During a response with a Content-Length, a departure shows only at the next write or
 * after about a minute.
 */

struct skein_http_proxy;

/* What these options point to is borrowed until the proxy is closed. */
struct skein_http_proxy_options {
    /* "http[s]://HOST[:PORT]" forwards the request's path as it is. If the URL has a path, even
     * "/", that path replaces what precedes the route's wildcard. */
    const char *url;
    bool keep_host; /* send the client's Host header, and not the host of `url` */
    /* The proxies in front of this one, whose forwarding headers are trusted. By default, none. */
    struct skein_http_proxies proxies;
    uint64_t timeout_ns; /* for each wait for the backend; 0: 60 s */
    uint64_t idle_ns;    /* a WebSocket or an event stream may be silent this long; 0: 1 hour */
    /* For TLS, HTTP/2, Unix sockets, several backends and the pool. Redirects are never
     * followed, and bodies never decoded. May be NULL. */
    const struct skein_http_client_options *client;
    /* The backend serves gRPC, whose streams may be long and silent. This selects HTTP/2, lifts the
     * server's limits on the bodies of calls, and makes `idle_ns` the default of `timeout_ns`. */
    bool grpc;
    /* Headers that pass from a trusted proxy and from nobody else, such as "X-Forwarded-Host,
     * X-Forwarded-Port". List only those that it always replaces. NULL: none. */
    const char *trusted_headers;
    /* Never test whether an HTTP/1 client that has closed its sending side has left. Its departure
     * is then noticed only when the response is written. */
    bool serve_half_closed;
    /* Use the circuit breakers as a client does: every timeout counts, and requests are refused
     * while all breakers are open. */
    bool fail_fast;
    /* Runs when @x has got the status and the headers of the @backend's response, and may change
     * them. It may also return an error as a handler does, which drops those headers. Or it may
     * answer by itself, after removing the headers that describe the backend's body, such as
     * Content-Encoding and ETag. It must not read that body. May be NULL. */
    int (*on_response)(struct skein_http_exchange *x, const struct skein_http_exchange *backend,
                       void *arg);
    void *arg;
    /* Pass "103 Early Hints" to HTTP/1.1 clients too. Some of them, such as Python's, mistake the
     * hints for the response. */
    bool http1_early_hints;
    /* The connections of each shard to the backend. 0: `client->pool.conn_count_max` if that is
     * set, and otherwise 65,536, so that each request gets a connection. */
    uint32_t conn_count_max;
    uint64_t reserved[8];
};

#define SKEIN_HTTP_PROXY_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_http_proxy_open - check the options and create a proxy. It needs no shard. @out_why, which
 * may be NULL, explains a failure.
 * **Returns** 0; -SKEIN_EINVALID if the URL, a backend, the list of proxies or `trusted_headers` is
 * malformed, or if the latter names a header that the proxy sets itself.
 */
int skein_http_proxy_open(struct skein_http_proxy **out_proxy,
                          const struct skein_http_proxy_options *options,
                          char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_http_proxy_close - free @proxy, which may be NULL, after its servers have stopped. */
void skein_http_proxy_close(struct skein_http_proxy *proxy);

/*
 * skein_http_proxy_pass - a handler that forwards the request through @proxy. If the backend fails,
 * it logs the cause and answers 502, or 504 after a timeout. It answers 503 only if the request was
 * not sent, and aborts a response that has begun. A gRPC call gets a gRPC status instead.
 * The server's limits on request bodies apply. If the client leaves, the request is ended at the
 * backend too.
 */
int skein_http_proxy_pass(struct skein_http_exchange *x, void *proxy);

/*
 * skein_http_proxy_pass_with - the same, for a handler of your own. Each of @headers replaces the
 * request's headers of that name, or removes them if its value is NULL.
 */
int skein_http_proxy_pass_with(struct skein_http_exchange *x, struct skein_http_proxy *proxy,
                               const struct skein_http_field *headers, size_t header_count);

#ifdef __cplusplus
}
#endif

#endif
