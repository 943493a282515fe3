/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a reverse proxy passes messages on whole and while they arrive, blames the side that has
 * failed, and lets no client forge what the backend learns about it. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "core/trace/trace.h"
#include "skein/http_proxy.h"
#include "skein/websocket.h"
#include "tests/http/fixture.h"

#define GET(target, headers) rig_fetch("GET", target, headers, NULL)
#define TRACE "00-0af7651916cd43dd8448eb211c80319c-"
#define PARENT TRACE "b7ad6b7169203331-00"

static struct skein_http_server *backend;
static struct skein_http_proxy *proxy;

/* Answers with all values of the header that the query names. */
static int
show_header(struct skein_http_exchange *x)
{
    const struct skein_http_field *fields;
    int rc = 0;
    for (size_t i = 0, count = skein_http_headers(x, &fields); rc == 0 && i < count; i++)
        if (strcmp(fields[i].name, skein_http_query(x, "h")) == 0)
            rc = skein_http_write(x, fields[i].value, strlen(fields[i].value), soon());
    return rc;
}

static int
echo_stream(struct skein_http_exchange *x)
{
    char piece[4096];
    ssize_t n = skein_http_write(x, NULL, 0, soon());
    while (n >= 0 && (n = skein_http_read(x, piece, sizeof(piece), soon())) > 0)
        n = skein_http_write(x, piece, (size_t)n, soon());
    if (skein_http_trailer(x, "sum"))
        skein_http_add_trailer(x, "sum", skein_http_trailer(x, "sum"));
    rig.result = (int)n;
    rig.done_count++;
    return (int)n;
}

static int
echo_websocket(struct skein_http_exchange *x)
{
    struct skein_ws *ws;
    struct skein_ws_message m;
    int rc = skein_ws_accept(x, NULL, &ws);
    if (rc < 0)
        return rc;
    while (skein_ws_recv(ws, &m, soon()) == 0 &&
           skein_ws_send(ws, m.type, m.data, m.count, soon()) == 0)
        continue;
    skein_ws_close(ws, soon());
    rig.done_count++;
    return 0;
}

/* No two nearby parts of it are alike, so bytes out of order would show. */
static const char *
numbered_text(size_t bytes)
{
    static char text[200016];
    for (size_t at = text[0] ? sizeof(text) : 0; at + 8 < sizeof(text); at += 8)
        snprintf(text + at, 9, "%07zu,", at % 1000000);
    return text + strlen(text) - bytes;
}

/* Sends a body of a known length in two parts, or only the first. */
static int
send_in_parts(struct skein_http_exchange *x)
{
    size_t bytes = strtoul(skein_http_query(x, "bytes"), NULL, 10);
    size_t first_bytes = strtoul(skein_http_query(x, "first"), NULL, 10);
    const char *text = numbered_text(bytes);
    skein_http_set_header(x, "Content-Length", skein_http_query(x, "bytes"));
    int rc = skein_http_write(x, text, first_bytes, soon());
    if (rc == 0 && first_bytes < bytes)
        rc = skein_sleep(skein_deadline_in(MS_NS));
    if (skein_http_query(x, "cut"))
        return -EIO;
    return rc < 0 ? rc : skein_http_end(x, text + first_bytes, bytes - first_bytes, soon());
}

static int
serve_backend(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    rig.count++;
    if (skein_http_query(x, "retire") && rig.count == 1) {
        skein_http_abort(x, SKEIN_HTTP_RESET_REFUSED_STREAM);
        return 0;
    }
    if (skein_http_query(x, "long")) {
        skein_http_limit_body(x, UINT64_MAX, SKEIN_NEVER);
        EXPECT(skein_http_body(x, &body, NULL, SKEIN_NEVER) == 0);
        EXPECT(skein_sleep(skein_deadline_in(100 * SECOND_NS)) == 0);
    }
    if (skein_http_query(x, "bytes"))
        return send_in_parts(x);
    if (skein_http_query(x, "h"))
        return show_header(x);
    if (skein_http_query(x, "stream"))
        return echo_stream(x);
    if (skein_http_query(x, "ws"))
        return echo_websocket(x);
    if (skein_http_query(x, "trailer")) {
        skein_http_set_header(x, "Content-Length", "2");
        skein_http_set_header(x, "Trailer", "sum");
        skein_http_add_trailer(x, "sum", "7");
        return skein_http_end(x, "ab", 2, soon());
    }
    if (skein_http_query(x, "refuse"))
        return skein_http_reply_text(x, 403, "no");
    if (skein_http_query(x, "events"))
        EXPECT(skein_http_send_event(x, NULL, NULL, "a", soon()) == 0);
    if (skein_http_query(x, "hang")) {
        EXPECT(skein_http_body(x, &body, NULL, soon()) == 0);
        EXPECT(skein_http_wait_gone(x, skein_deadline_in(600 * SECOND_NS)) != -SKEIN_ETIMEDOUT);
        rig.done_count++;
    }
    int rc = skein_http_body(x, &body, NULL, soon());
    if (skein_http_query(x, "die"))
        skein_http_abort(x, SKEIN_HTTP_RESET_INTERNAL_ERROR);
    skein_http_add_header(x, "Location", "/elsewhere");
    return rc < 0 ? rc : skein_http_reply_text(x, 302, body[0] ? body : skein_http_target(x));
}

static int
pass_as_user(struct skein_http_exchange *x, void *arg)
{
    static const struct skein_http_field headers[] = {{"X-User", "ann"}, {"Cookie", NULL}};
    const char *body;
    int rc = skein_http_body(x, &body, NULL, soon());
    return rc < 0 ? rc : skein_http_proxy_pass_with(x, proxy, headers, BASE_COUNT_OF(headers));
}

static const char *
own_address(void)
{
    return rig.simulated ? "10.0.0.1" : "127.0.0.1";
}

/* The proxy speaks the case's version of HTTP on both sides. */
static void
start(const char *path, struct skein_http_proxy_options options)
{
    static char url[64];
    char listen[32];
    struct skein_http_server_options server = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    snprintf(listen, sizeof(listen), "%s:0", own_address());
    server.listen = listen;
    server.name = "backend";
    server.handler = serve_backend;
    REQUIRE(skein_http_server_start(&backend, &server, NULL) == 0);
    snprintf(url, sizeof(url), "http://%s:%u%s", own_address(), skein_http_server_port(backend),
             path);
    static const struct skein_http_client_options http2 = {.protocol = SKEIN_HTTP_2};
    options.url = url;
    if (rig.version == 20 && !options.grpc)
        options.client = &http2;
    REQUIRE(skein_http_proxy_open(&proxy, &options, NULL) == 0);
    REQUIRE(skein_http_route(rig.router, NULL, "/api/*", skein_http_proxy_pass, proxy) == 0);
    rig_route(NULL, "/user", pass_as_user);
    rig.client_options.redirect_count_max = 0;
    rig_start();
}

static void
stop(void)
{
    skein_http_server_stop(rig.server, 0);
    rig.server = NULL;
    skein_http_server_stop(backend, 0);
    skein_http_proxy_close(proxy);
}

static void
bad_options(void)
{
    static const char *const backends[] = {"no port"};
    static const struct skein_http_client_options client = {.backends = backends,
                                                            .backend_count = 1};
    static const struct skein_http_proxy_options bad[] = {{NULL},
                                                          {"a:80"},
                                                          {"http://a/?b"},
                                                          {"http://a", .proxies = {"all"}},
                                                          {"http://a", .client = &client}};
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++) {
        char why[SKEIN_WHY_BYTES_MAX] = "";
        EXPECT(skein_http_proxy_open(&proxy, &bad[i], why) == -SKEIN_EINVALID &&
               strstr(why, "must"));
    }
}

static void
paths(void)
{
    start("/v1/", (struct skein_http_proxy_options){0});
    FINISH(GET("/api/a%2Fb%3F?c=%0D%0A", NULL), 302, "/v1/a%2Fb%3F?c=%0D%0A");
    FINISH(GET("//./%2E/%61pi/b", NULL), 302, "/v1/b");
    FINISH(GET("/api/", NULL), 302, "/v1/");
    FINISH(GET("/api/%2e%2e/secret", NULL), 400, NULL);
    FINISH(rig_fetch("POST", "/user", NULL, "signed"), 302, "signed");
    struct skein_http_exchange *x = rig_fetch("HEAD", "/api/b", NULL, NULL);
    EXPECT_TEXT(skein_http_header(x, "content-length"), "5");
    FINISH(x, 302, "");
    stop();
}

static void
forged_headers(void)
{
    char forwarded[80];
    snprintf(forwarded, sizeof(forwarded), "for=%s;proto=http;host=\"shop:81\"", own_address());
    start("", (struct skein_http_proxy_options){.keep_host = true});
    FINISH(GET("/api/a", NULL), 302, "/api/a");
    FINISH(GET("/api/?h=x-forwarded-for",
               HEADERS("X-Forwarded-For", "192.0.2.1", "Connection", "x-forwarded-for")),
           200, own_address());
    FINISH(GET("/api/?h=forwarded",
               HEADERS("Forwarded", "for=a", "X-Forwarded-Proto", "https", "Host", "shop:81")),
           200, forwarded);
    FINISH(GET("/api/", HEADERS("Host", "a;for=192.0.2.1")), 400, NULL);
    FINISH(GET("/api/?h=x_forwarded_for", HEADERS("X_Forwarded_For", "a")), 200, "");
    FINISH(GET("/api/?h=own_name", HEADERS("Own_Name", "a")), 200, "a");
    FINISH(GET("/api/?h=upgrade", HEADERS("Upgrade", "h2c", "Connection", "upgrade")), 200, "");
    FINISH(GET("/user?h=x-user", HEADERS("X-User", "root")), 200, "ann");
    FINISH(GET("/user?h=x_user", HEADERS("X_User", "root")), 200, "");
    FINISH(GET("/user?h=cookie", HEADERS("Cookie", "a=b")), 200, "");
    FINISH(rig_fetch("POST", "/api/?h=content-length", NULL, "four"), 200, "4");
    if (rig.version == 11)
        FINISH(GET("/api/?h=host", HEADERS("Host", "shop")), 200, "shop");
    stop();
}

static void
trusted_proxy(void)
{
    start("", (struct skein_http_proxy_options){.proxies = {own_address()}});
    FINISH(GET("/api/?h=forwarded", HEADERS("X-Forwarded-For", "192.0.2.1, 2001:db8::1",
                                            "X-Forwarded-Proto", "https", "Host", "a")),
           200, "for=\"[2001:db8::1]\";proto=https;host=\"a\"");
    stop();
}

static void
one_traceparent(void)
{
    struct tracer tracer = {.follow_parent = true};
    const char *seen;
    start("", (struct skein_http_proxy_options){0});
    FINISH(GET("/api/?h=traceparent", HEADERS("traceparent", PARENT)), 200, PARENT);
    FINISH(GET("/api/?h=traceparent", HEADERS("traceparent", PARENT, "traceparent", PARENT)), 200,
           "");
    REQUIRE(trace_install(&tracer));
    struct skein_http_exchange *x = GET("/api/?h=traceparent", HEADERS("traceparent", PARENT));
    REQUIRE(skein_http_body(x, &seen, NULL, soon()) == 0);
    EXPECT(strlen(seen) == strlen(PARENT) && strstr(seen, TRACE) && strcmp(seen, PARENT) != 0);
    skein_http_close(x);
    stop();
    trace_install(NULL);
}

static struct skein_http_exchange *
begin_echo(void)
{
    char got;
    struct skein_http_exchange *x = rig_begin("POST", "/api/?stream");
    EXPECT(skein_http_write(x, NULL, 0, soon()) == 0 && skein_http_await(x, soon()) == 200);
    for (const char *c = "abc"; *c; c++)
        EXPECT(skein_http_write(x, c, 1, soon()) == 0 && skein_http_read(x, &got, 1, soon()) == 1 &&
               got == *c);
    return x;
}

static void
streams(void)
{
    static char large[1 << 20];
    const char *body;
    memset(large, 'x', sizeof(large) - 1);
    start("", (struct skein_http_proxy_options){0});
    FINISH(rig_fetch("POST", "/api/", NULL, large), 302, large);
    FINISH(rig_fetch("POST", "/api/?refuse", NULL, large), 403, "no");
    struct skein_http_exchange *x = begin_echo();
    skein_http_add_trailer(x, "sum", "7");
    EXPECT(skein_http_end(x, NULL, 0, soon()) == 0 && skein_http_body(x, &body, NULL, soon()) == 0);
    EXPECT_TEXT(skein_http_trailer(x, "sum"), "7");
    skein_http_close(x);

    /* Neither side takes a part of a body for all of it. */
    skein_http_close(begin_echo());
    WAIT_UNTIL(rig.done_count == 2);
    EXPECT(rig.result < 0);
    x = begin_echo();
    skein_http_server_stop(backend, 0);
    backend = NULL;
    EXPECT(skein_http_body(x, &body, NULL, soon()) < 0);
    skein_http_close(x);
    stop();
}

static void
trailers_beside_a_length(void)
{
    static const struct skein_http_client_options http2 = {.protocol = SKEIN_HTTP_2};
    const char *body;
    start("", (struct skein_http_proxy_options){.client = &http2});
    struct skein_http_exchange *x = rig_fetch("GET", "/api/?trailer", NULL, NULL);
    EXPECT(skein_http_body(x, &body, NULL, soon()) == 0);
    EXPECT_TEXT(body, "ab");
    EXPECT_TEXT(skein_http_trailer(x, "sum"), "7");
    skein_http_close(x);
    stop();
}

static void
failures(void)
{
    rig.server_options.body_bytes_max = 8;
    start("", (struct skein_http_proxy_options){.timeout_ns = 2 * SECOND_NS});
    FINISH(rig_fetch("POST", "/api/", NULL, "more than eight"), 413, NULL);
    FINISH(rig_fetch("POST", "/api/?die", NULL, "once"), 502, NULL);
    EXPECT(rig.count == 1);
    FINISH(GET("/api/?hang", NULL), 504, NULL);
    skein_http_close(GET("/api/?events&hang", NULL));
    WAIT_UNTIL(rig.done_count == 2);

    /* A slow client does not use up the backend's time, and a silent one is itself to blame. */
    struct skein_http_exchange *x = rig_begin("POST", "/api/");
    EXPECT(skein_http_write(x, "a", 1, soon()) == 0);
    EXPECT(skein_sleep(skein_deadline_in(10 * SECOND_NS)) == 0);
    EXPECT(skein_http_end(x, "b", 1, soon()) == 0);
    FINISH(x, 302, "ab");
    x = rig_begin("POST", "/api/");
    EXPECT(skein_http_write(x, "a", 1, soon()) == 0);
    FINISH(x, 408, NULL);

    skein_http_server_stop(backend, 0);
    backend = NULL;
    FINISH(GET("/api/", NULL), 502, NULL);
    stop();
}

static void
refused_request_is_sent_again(void)
{
    start("", (struct skein_http_proxy_options){0});
    struct skein_http_exchange *x = rig_begin("POST", "/api/?retire");
    skein_http_set_header(x, "Content-Length", "2");
    EXPECT(skein_http_write(x, "a", 1, soon()) == 0);
    EXPECT(skein_sleep(skein_deadline_in(SECOND_NS)) == 0);
    EXPECT(skein_http_end(x, "b", 1, soon()) == 0);
    FINISH(x, 302, "ab");
    stop();
}

static void
many_event_streams(void)
{
    static const struct skein_http_client_options client = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_http_exchange *open[70];
    rig.client_options.pool.conn_count_max = BASE_COUNT_OF(open);
    start("", (struct skein_http_proxy_options){.client = &client});
    for (size_t i = 0; i < BASE_COUNT_OF(open); i++) {
        open[i] = GET("/api/?events&hang", NULL);
        REQUIRE(open[i] && skein_http_status(open[i]) == 200);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(open); i++)
        skein_http_close(open[i]);
    stop();
}

static void
expect_grpc_status(const char *target, const char *status)
{
    struct skein_http_exchange *x =
        rig_fetch("POST", target, HEADERS("Content-Type", "application/grpc+proto"), "call");
    EXPECT_TEXT(skein_http_header(x, "grpc-status"), status);
    FINISH(x, 200, "");
}

static void
grpc_failures(void)
{
    start("", (struct skein_http_proxy_options){.timeout_ns = 2 * SECOND_NS, .grpc = true});
    expect_grpc_status("/api/?die", "13");
    expect_grpc_status("/api/?hang", "4");
    skein_http_server_stop(backend, 0);
    backend = NULL;
    FINISH(GET("/api/", NULL), 502, NULL);
    expect_grpc_status("/api/", "14");
    stop();
}

static void
long_grpc_stream(void)
{
    rig.server_options.body_bytes_max = 8;
    start("", (struct skein_http_proxy_options){.grpc = true});
    FINISH(rig_fetch("POST", "/api/", NULL, "more than eight"), 413, NULL);
    struct skein_http_exchange *x = rig_begin("POST", "/api/?long");
    skein_http_set_header(x, "Content-Type", "application/grpc");
    EXPECT(skein_http_write(x, "more than ", 10, soon()) == 0);
    EXPECT(skein_sleep(skein_deadline_in(100 * SECOND_NS)) == 0);
    EXPECT(skein_http_end(x, "eight", 5, soon()) == 0);
    EXPECT(skein_http_await(x, SKEIN_NEVER) == 302);
    FINISH(x, 302, "more than eight");
    stop();
}

static struct skein_ws *
open_websocket(void)
{
    char url[sizeof(rig.url)];
    snprintf(url, sizeof(url), "ws%s", rig_url("/api/?ws") + strlen("http"));
    struct skein_http_request request = {.url = url};
    struct skein_ws *ws;
    struct skein_ws_message m;
    REQUIRE(skein_ws_connect(rig.client, &request, NULL, &ws, NULL, soon()) == 0);
    EXPECT(skein_ws_send(ws, SKEIN_WS_TEXT, "hi", 2, soon()) == 0);
    EXPECT(skein_ws_recv(ws, &m, soon()) == 0 && m.count == 2 && memcmp(m.data, "hi", 2) == 0);
    return ws;
}

static void
fetch_drawn_sizes(void *seed)
{
    static const size_t edges[] = {100, 8192, 16384, 32768, 65536, 190000};
    struct prng prng;
    prng_init(&prng, *(const uint64_t *)seed);
    for (int i = 0; i < 25; i++) {
        char target[96], url[sizeof(rig.url)];
        const char *body;
        size_t bytes = edges[prng_below(&prng, BASE_COUNT_OF(edges))];
        bytes = bytes - prng_below(&prng, prng_chance(&prng, 1, 2) ? 3 : bytes / 2) + 1;
        size_t first_bytes = prng_chance(&prng, 1, 2) ? bytes : prng_below(&prng, bytes);
        bool is_cut = first_bytes < bytes && prng_chance(&prng, 1, 4);
        snprintf(target, sizeof(target), "/api/a?bytes=%zu&first=%zu%s", bytes, first_bytes,
                 is_cut ? "&cut" : "");
        /* The call suspends, and the other fibers then overwrite rig.url. */
        memcpy(url, rig_url(target), sizeof(url));
        struct skein_http_exchange *x = NULL;
        int rc = skein_http_fetch(rig.client, &(struct skein_http_request){"GET", url}, &x, soon());
        rc = rc < 0 ? rc : skein_http_body(x, &body, NULL, soon());
        if (is_cut)
            EXPECT(rc < 0 || skein_http_status(x) == 502);
        else
            EXPECT(rc == 0 && strcmp(body, numbered_text(bytes)) == 0);
        skein_http_close(x);
    }
    rig.done_count++;
}

/* The connections change between reading ahead and receiving directly, and the buffers between
 * their sizes. */
static void
bodies_of_many_sizes(void)
{
    static uint64_t seeds[] = {1, 2, 3};
    start("", (struct skein_http_proxy_options){0});
    for (size_t i = 0; i < BASE_COUNT_OF(seeds); i++)
        rig_spawn(fetch_drawn_sizes, &seeds[i]);
    WAIT_UNTIL(rig.done_count == BASE_COUNT_OF(seeds));
    stop();
}

static void
stop_proxy(void *arg)
{
    skein_http_server_stop(rig.server, SKEIN_NEVER);
    rig.server = NULL;
}

static void
websockets(void)
{
    struct skein_ws_info info;
    struct skein_ws_message m;
    start("", (struct skein_http_proxy_options){0});
    skein_ws_close(open_websocket(), soon());
    WAIT_UNTIL(rig.done_count == 1);
    struct skein_ws *ws = open_websocket();
    rig_spawn(stop_proxy, NULL);
    EXPECT(skein_ws_recv(ws, &m, soon()) == -SKEIN_ECLOSED);
    skein_ws_info(ws, &info);
    EXPECT(info.close_code == SKEIN_WS_GOING_AWAY);
    skein_ws_close(ws, soon());
    WAIT_UNTIL(rig.done_count == 2 && !rig.server);
    stop();
}

static void
idle_websocket(void)
{
    struct skein_ws_message m;
    start("", (struct skein_http_proxy_options){.idle_ns = SECOND_NS});
    struct skein_ws *ws = open_websocket();
    EXPECT(skein_ws_recv(ws, &m, skein_deadline_in(5 * SECOND_NS)) == -SKEIN_EEOF);
    skein_ws_close(ws, 0);
    stop();
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"bad_options", bad_options, ON_KERNEL | ONLY_H1},
        {"paths", paths, 0},
        {"forged_headers", forged_headers, 0},
        {"trusted_proxy", trusted_proxy, 0},
        {"one_traceparent", one_traceparent, 0},
        {"streams", streams, ALL_TRANSPORTS},
        {"bodies_of_many_sizes", bodies_of_many_sizes, ALL_TRANSPORTS | ONLY_H1},
        {"trailers_beside_a_length", trailers_beside_a_length, ALL_TRANSPORTS},
        {"failures", failures, IN_SIMULATOR},
        {"refused_request_is_sent_again", refused_request_is_sent_again, IN_SIMULATOR | ONLY_H2},
        {"many_event_streams", many_event_streams, IN_SIMULATOR | ONLY_H1},
        {"grpc_failures", grpc_failures, IN_SIMULATOR | ONLY_H2},
        {"long_grpc_stream", long_grpc_stream, IN_SIMULATOR | ONLY_H2},
        {"websockets", websockets, ALL_TRANSPORTS},
        {"idle_websocket", idle_websocket, IN_SIMULATOR},
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
