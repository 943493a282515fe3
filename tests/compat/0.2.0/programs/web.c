/* SPDX-License-Identifier: Apache-2.0 */
/* An HTTPS server with a router, middleware, WebSocket and gRPC, and clients of each. Links with
 * skein. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/http_client.h>
#include <skein/http_middleware.h>
#include <skein/rpc.h>
#include <skein/tls.h>
#include <skein/websocket.h>

#define SECOND UINT64_C(1000000000)
#define SOON skein_deadline_in(10 * SECOND)
#define CHECK(condition)                                                    \
    do {                                                                    \
        if (!(condition)) {                                                 \
            fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition); \
            exit(1);                                                        \
        }                                                                   \
    } while (0)

static const struct skein_rpc_method say = {.path = "/demo.Echo/Say",
                                            .codec = &skein_rpc_bytes_codec};

static int
greet(struct skein_http_exchange *x, void *arg)
{
    char text[128];
    const char *body;
    int rc = skein_http_body(x, &body, NULL, SOON);
    if (rc < 0)
        return rc;
    snprintf(text, sizeof text, "%s %s", body, skein_http_param(x, "name"));
    return skein_http_reply_text(x, 201, text);
}

static int
echo_messages(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws *ws;
    struct skein_ws_message m;
    int rc = skein_ws_accept(x, NULL, &ws);
    if (rc < 0)
        return rc;
    while (skein_ws_recv(ws, &m, SOON) == 0 &&
           skein_ws_send(ws, m.type, m.data, m.count, SOON) == 0)
        continue;
    skein_ws_close(ws, SOON);
    return 0;
}

static int
echo_call(struct skein_rpc_call *call, void *request, void *arg)
{
    if (((struct skein_rpc_bytes *)request)->count == 0)
        return skein_rpc_fail(call, SKEIN_RPC_INVALID_ARGUMENT, "say something");
    return skein_rpc_send(call, request);
}

static void
expect(struct skein_http_client *client, unsigned port, const char *path, const char *token,
       int version, int status, const char *text)
{
    char url[128];
    const char *body;
    struct skein_http_exchange *x;
    struct skein_http_field field = {"authorization", token};
    struct skein_http_request request = {.method = "POST",
                                         .url = url,
                                         .headers = &field,
                                         .header_count = token != NULL,
                                         .body = "hello",
                                         .body_bytes = 5};
    snprintf(url, sizeof url, "https://127.0.0.1:%u%s", port, path);
    CHECK(skein_http_fetch(client, &request, &x, SOON) == 0);
    CHECK(skein_http_body(x, &body, NULL, SOON) == 0);
    CHECK(skein_http_status(x) == status && skein_http_version(x) == version);
    CHECK(!text || strcmp(body, text) == 0);
    skein_http_close(x);
}

static int
run(void *arg)
{
    static struct skein_http_auth_options auth = {.token = "s3cret"};
    char why[SKEIN_WHY_BYTES], url[128];
    struct skein_rpc_server *rpc = skein_rpc_server_open(NULL);
    struct skein_http_router *router = skein_http_router_open();
    CHECK(skein_rpc_server_add(rpc, &say, echo_call, NULL) == 0);
    CHECK(skein_http_use(router, "/greet", skein_http_bearer_auth, &auth) == 0);
    CHECK(skein_http_route(router, "POST", "/greet/:name", greet, NULL) == 0);
    CHECK(skein_http_route(router, "POST", "/demo.Echo/*", skein_rpc_dispatch, rpc) == 0);
    CHECK(skein_http_route(router, "GET", "/ws", echo_messages, NULL) == 0);

    struct skein_tls_options server_tls = {.self_signed_name = "localhost"};
    struct skein_tls_options client_tls = {.insecure_skip_verify = true};
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_server *server;
    options.listen = "127.0.0.1:0";
    options.handler = skein_http_dispatch;
    options.arg = router;
    options.tls = &server_tls;
    CHECK(skein_http_server_start(&server, &options, why) == 0);
    unsigned port = skein_http_server_port(server);

    for (int version = 11; version <= 20; version += 9) {
        struct skein_http_client_options client_options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
        struct skein_http_client *client;
        client_options.tls = &client_tls;
        client_options.protocol = version == 11 ? SKEIN_HTTP_1 : SKEIN_HTTP_AUTO;
        CHECK(skein_http_client_open(&client, &client_options) == 0);
        expect(client, port, "/greet/a%20b", "Bearer s3cret", version, 201, "hello a b");
        expect(client, port, "/greet/a", NULL, version, 401, NULL);
        expect(client, port, "/nowhere", NULL, version, 404, NULL);

        struct skein_ws *ws;
        struct skein_ws_message m;
        snprintf(url, sizeof url, "wss://127.0.0.1:%u/ws", port);
        CHECK(skein_ws_connect(client, &(struct skein_http_request){.url = url}, NULL, &ws, NULL,
                               SOON) == 0);
        CHECK(skein_ws_send(ws, SKEIN_WS_TEXT, "ping", 4, SOON) == 0);
        CHECK(skein_ws_recv(ws, &m, SOON) == 0 && m.type == SKEIN_WS_TEXT &&
              strcmp(m.data, "ping") == 0);
        skein_ws_close(ws, SOON);
        skein_http_client_close(client);
    }

    struct skein_rpc_channel_options channel_options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_rpc_channel *channel;
    void *response;
    channel_options.http.tls = &client_tls;
    snprintf(url, sizeof url, "127.0.0.1:%u", port);
    CHECK(skein_rpc_channel_open(&channel, url, &channel_options) == 0);
    struct skein_rpc_call *call = skein_rpc_open(channel, &say, SOON);
    CHECK(skein_rpc_unary(call, &(struct skein_rpc_bytes){"abc", 3}, &response) == SKEIN_RPC_OK);
    struct skein_rpc_bytes *bytes = response;
    CHECK(bytes->count == 3 && memcmp(bytes->data, "abc", 3) == 0);
    skein_rpc_close(call);
    call = skein_rpc_open(channel, &say, SOON);
    CHECK(skein_rpc_unary(call, &(struct skein_rpc_bytes){"", 0}, &response) ==
          SKEIN_RPC_INVALID_ARGUMENT);
    CHECK(strcmp(skein_rpc_status_message(call), "say something") == 0);
    skein_rpc_close(call);
    skein_rpc_channel_close(channel);

    skein_http_server_stop(server, SOON);
    skein_http_router_close(router);
    skein_rpc_server_close(rpc);
    return 0;
}

int
main(void)
{
    struct skein_runtime_options options = {.shard_count = 2};
    char why[SKEIN_WHY_BYTES];
    int result;
    CHECK(skein_runtime_run(&options, run, NULL, &result, why) == 0 && result == 0);
    puts("ok");
    return 0;
}
