/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A reverse proxy on all cores. It balances requests over HTTP/1.1 backends, avoids those that
 * fail, and streams bodies and WebSocket connections with backpressure. Ends at SIGTERM or Ctrl-C.
 *
 *     http_proxy 127.0.0.1:8080 127.0.0.1:8081 127.0.0.1:8082
 */
#include <stdio.h>

#include "skein/http_proxy.h"

int
main(int argc, char **argv)
{
    if (argc < 3) {
        fprintf(stderr, "usage: http_proxy ADDRESS:PORT BACKEND...\n");
        return 1;
    }
    struct skein_http_client_options backends = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    backends.backends = (const char *const *)argv + 2;
    backends.backend_count = (uint32_t)argc - 2;

    struct skein_http_proxy_options route = SKEIN_HTTP_PROXY_OPTIONS_INIT;
    route.url = "http://backend"; /* with `backends`, this name is never looked up */
    route.keep_host = true;
    route.client = &backends;

    struct skein_http_proxy *proxy;
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_http_proxy_open(&proxy, &route, why) < 0) {
        fprintf(stderr, "http_proxy: %s\n", why);
        return 1;
    }
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = argv[1];
    options.handler = skein_http_proxy_pass;
    options.arg = proxy;
    options.body_bytes_max = UINT64_MAX; /* the backends have limits of their own */
    int status = skein_http_main(&options);
    skein_http_proxy_close(proxy);
    return status;
}
