/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_PROXY_PROXY_H
#define HTTP_PROXY_PROXY_H

#include "http/exchange.h"
#include "skein/http_proxy.h"
#include "skein/timer.h"

/* The reverse proxy. Here `x` is the exchange with the client, and `upstream` is the exchange with
 * the backend. */

/* The buffer for each direction of a body or a tunnel. */
#define PROXY_PIECE_BYTES 16384

/* The struct does not change after it was opened, so all shards can read it. */
struct skein_http_proxy {
    uint64_t magic; /* base/usage.h */
    struct skein_http_proxy_options options;
    struct skein_http_client_options client;
    bool has_path; /* `options.url` has a path */
};

/* ---- proxy.c ---- */

/* proxy_client - get the proxy's HTTP client for the current shard of @x's server. Returns as
 * skein_http_client_open_why. */
int proxy_client(struct skein_http_exchange *x, const struct skein_http_proxy *proxy,
                 struct skein_http_client **out_client,
                 char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- head.c: all results lie in the memory of @x ---- */

/* proxy_url - the URL of the request at the backend; NULL if there is no memory. */
const char *proxy_url(struct skein_http_exchange *x, const struct skein_http_proxy *proxy);
/* proxy_sets_itself - whether a peer's header with this lower-case @name is never passed on. */
bool proxy_sets_itself(const char *name);
/* proxy_request_headers - the headers for the backend, without Content-Length. Returns 0;
 * -SKEIN_EINVALID if the request's host cannot be forwarded; -SKEIN_ENOMEM. */
int proxy_request_headers(struct skein_http_exchange *x, const struct skein_http_proxy *proxy,
                          const struct skein_http_field *overrides, size_t override_count,
                          struct http_fields *out_headers) SKEIN_MUST_CHECK;
/* proxy_wants_websocket - whether the request asks for the only upgrade that is forwarded. */
bool proxy_wants_websocket(const struct skein_http_exchange *x);
/* proxy_copy_response_headers - copy all headers except Content-Length. Here and in
 * proxy_copy_trailers, a field that is refused makes the next write fail. */
void proxy_copy_response_headers(struct skein_http_exchange *x,
                                 const struct skein_http_exchange *upstream);
void proxy_copy_trailers(struct skein_http_exchange *to, const struct skein_http_exchange *from,
                         const struct skein_http_proxy *proxy);

/* ---- watch.c ---- */

/* Ends the request at the backend when its client has left. */
struct proxy_watch {
    struct skein_http_exchange *x;
    struct http_tap *tap;
    struct skein_timer timer;
    struct skein_scope fiber;
    bool has_events; /* the response is an event stream */
    bool has_left;
};

void proxy_watch_init(struct proxy_watch *watch, struct skein_http_exchange *x,
                      struct http_tap *tap);
/* proxy_watch_start - start watching for the client to leave. Call it once the request's body has
 * been read, because from then on only the watch may read from the connection. */
void proxy_watch_start(struct proxy_watch *watch);
/* proxy_watch_stop - stop watching. It may suspend, and may be called more than once. */
void proxy_watch_stop(struct proxy_watch *watch);
/* proxy_abandon - abort the current attempt, and let no other begin. */
void proxy_abandon(struct http_tap *tap);

/* ---- tunnel.c ---- */

/* proxy_tunnel - answer 101, and copy frames in both directions until either side or the server
 * ends. Returns 0; -SKEIN_ENOMEM; an error of skein_http_upgrade. */
int proxy_tunnel(struct skein_http_exchange *x, struct skein_stream *backend,
                 const struct skein_http_proxy_options *options) SKEIN_MUST_CHECK;

#endif
