/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_PROXY_PROXY_H
#define HTTP_PROXY_PROXY_H

#include "http/exchange.h"
#include "skein/http_proxy.h"

/* The reverse proxy. Here `x` is the client's exchange, and `upstream` the one with the backend. */

/* The buffer for each direction of a body or a tunnel. */
#define PROXY_PIECE_BYTES 16384

/* It does not change after it was opened, so all shards can read it. */
struct skein_http_proxy {
    uint64_t magic; /* base/usage.h */
    struct skein_http_proxy_options options;
    struct skein_http_client_options client;
    bool has_path; /* in `options.url` */
};

/* ---- proxy.c ---- */

/* proxy_client - the client of this shard of @x's server. Returns as skein_http_client_open. */
int proxy_client(struct skein_http_exchange *x, const struct skein_http_proxy *proxy,
                 struct skein_http_client **out_client,
                 char out_why[SKEIN_WHY_BYTES]) SKEIN_MUST_CHECK;

/* ---- head.c: all results lie in the memory of @x ---- */

/* proxy_url - the URL of the request at the backend; NULL if there is no memory. */
const char *proxy_url(struct skein_http_exchange *x, const struct skein_http_proxy *proxy);
/* proxy_request_headers - the headers for the backend, without Content-Length. Returns 0;
 * -SKEIN_EINVALID if the request's host cannot be forwarded; -SKEIN_ENOMEM. */
int proxy_request_headers(struct skein_http_exchange *x, const struct skein_http_proxy *proxy,
                          const struct skein_http_field *overrides, size_t override_count,
                          struct http_fields *out_headers) SKEIN_MUST_CHECK;
/* proxy_wants_websocket - whether the request asks for the only upgrade that is forwarded. */
bool proxy_wants_websocket(const struct skein_http_exchange *x);
/* proxy_copy_response_headers, proxy_copy_trailers - a field that is refused fails the next write.
 */
void proxy_copy_response_headers(struct skein_http_exchange *x,
                                 const struct skein_http_exchange *upstream);
void proxy_copy_trailers(struct skein_http_exchange *to, const struct skein_http_exchange *from);

/* ---- tunnel.c ---- */

/* proxy_tunnel - answer 101, and copy bytes in both directions until either side or the server
 * ends. @buffers has two pieces. Returns 0, or an error of skein_http_upgrade. */
int proxy_tunnel(struct skein_http_exchange *x, struct skein_stream *backend,
                 const struct skein_http_proxy_options *options, char *buffers) SKEIN_MUST_CHECK;

#endif
