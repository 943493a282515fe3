/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_CLIENT_PROXY_H
#define HTTP_CLIENT_PROXY_H

#include "http/url.h"
#include "skein/http_client.h"

/* A client's forward proxies: which one a URL takes, and tunnels through them. */

struct http_origin;

struct http_proxy {
    struct http_url url;  /* only the host and the port; a port of 0 means no proxy */
    char *authorization;  /* the value of Proxy-Authorization, or NULL */
    const char *unusable; /* the variable that holds a proxy we cannot use; else NULL */
};

/* Zeroed has no proxies. */
struct http_proxies {
    struct http_proxy plain, secure;
    char *exceptions; /* as NO_PROXY; may be NULL */
};

/* http_proxies_init - read the options, and the environment if they say so.
 * **Returns** 0; -SKEIN_EINVALID for a malformed `proxy`, which is logged. A malformed variable
 * only marks its proxy as unusable. Call deinit either way. */
int http_proxies_init(struct http_proxies *proxies,
                      const struct skein_http_client_options *options) SKEIN_MUST_CHECK;
void http_proxies_deinit(struct http_proxies *proxies);
/* http_proxies_choose - the proxy for @url, which may be unusable, or NULL. */
const struct http_proxy *http_proxies_choose(const struct http_proxies *proxies,
                                             const struct http_url *url);
/* http_proxies_unusable - the same if that proxy is unusable, else NULL. Such a request must fail,
 * because going directly would bypass what the user has asked for. */
const struct http_proxy *http_proxies_unusable(const struct http_proxies *proxies,
                                               const struct http_url *url);

/* http_proxy_tunnel - ask the proxy at the other end of *@stream to connect it to @origin. It may
 * replace *@stream. **Returns** 0; -SKEIN_EREFUSED; -ECONNREFUSED if the proxy cannot connect. */
int http_proxy_tunnel(struct http_origin *origin, struct skein_stream **stream,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
