/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An HTTP/1.1 and HTTP/2 server on all cores, with a router. Ends at SIGTERM or Ctrl-C.
 *
 *     http_server 8080                          on 127.0.0.1; ADDRESS:PORT works too
 *     http_server 8443 server.pem server.key    with TLS
 *
 *     curl localhost:8080/                      hello
 *     curl localhost:8080/echo -d anything      anything
 *     curl localhost:8080/hello/you             hello, you
 *     curl localhost:8080/metrics
 *     ws://localhost:8080/ws                    a WebSocket echo
 */
#include <stdio.h>
#include <string.h>

#include "skein/http.h"
#include "skein/http_middleware.h"
#include "skein/tls.h"
#include "skein/websocket.h"

static int
hello(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_text(x, 200, "hello");
}

static int
greet(struct skein_http_exchange *x, void *arg)
{
    char text[128];
    snprintf(text, sizeof(text), "hello, %s", skein_http_param(x, "name"));
    return skein_http_reply_text(x, 200, text);
}

/* Many clients send all of a request before they read, so the body is not echoed piece by piece. */
static int
echo(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    size_t bytes;
    int rc = skein_http_body(x, &body, &bytes, SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_reply(x, 200, "application/octet-stream", body, bytes);
}

static int
echo_messages(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    options.message_bytes_max = 16 << 20;
    struct skein_ws *ws;
    struct skein_ws_message m;
    int rc = skein_ws_accept(x, &options, &ws);
    if (rc < 0)
        return rc;
    while (skein_ws_recv(ws, &m, SKEIN_NEVER) == 0 &&
           skein_ws_send(ws, m.type, m.data, m.count, SKEIN_NEVER) == 0)
        continue;
    skein_ws_close(ws, skein_deadline_in(SKEIN_SECOND));
    return 0;
}

static bool
add_routes(struct skein_http_router *router)
{
    return skein_http_route(router, "GET", "/", hello, NULL) == 0 &&
           skein_http_route(router, "GET", "/hello/:name", greet, NULL) == 0 &&
           skein_http_route(router, "POST", "/echo", echo, NULL) == 0 &&
           skein_http_route(router, "GET", "/ws", echo_messages, NULL) == 0 &&
           skein_http_route(router, "GET", "/metrics", skein_http_serve_metrics, NULL) == 0;
}

int
main(int argc, char **argv)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_tls_options tls = SKEIN_TLS_OPTIONS_INIT;
    char address[SKEIN_ENDPOINT_TEXT_BYTES];
    if ((argc != 2 && argc != 4) || argv[1][0] == '-') {
        fprintf(stderr, "usage: http_server [ADDRESS:]PORT [CERTIFICATE.pem KEY.pem]\n");
        return 2;
    }
    snprintf(address, sizeof(address), "%s%s", strchr(argv[1], ':') ? "" : "127.0.0.1:", argv[1]);
    if (argc == 4) {
        tls.certificate.chain_file = argv[2];
        tls.certificate.key_file = argv[3];
        tls.allow_tls12 = true; /* nginx before 1.23.4 has nothing newer by default */
        options.tls = &tls;
    }
    struct skein_http_router *router = skein_http_router_open();
    options.name = "http_server";
    options.listen = address;
    options.handler = skein_http_dispatch;
    options.arg = router;
    int status = add_routes(router) ? skein_http_main(&options) : 1;
    skein_http_router_close(router);
    return status;
}
