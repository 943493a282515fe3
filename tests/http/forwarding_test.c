/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a reverse proxy mixes no policies, believes a balancer only in the form that it is known to
 * set, and passes early hints, long bodies and a shutdown on. */
#include <stdio.h>

#include "http/exchange.h"
#include "skein/http_proxy.h"
#include "skein/websocket.h"
#include "tests/http/fixture.h"

#define GET(target, headers) rig_fetch("GET", target, headers, NULL)
#define LONG_BYTES ((size_t)3 << 20)
#define LINK "</a.css>; rel=preload"

static struct skein_http_server *backend;
static struct skein_http_proxy *proxy;
static char long_body[LONG_BYTES + 1];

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

/* It ends the response only after the client has seen the hints. */
static int
hint(struct skein_http_exchange *x)
{
    struct skein_http_field fields[] = {{"link", LINK}, {"set-cookie", "early=1"}};
    EXPECT(x->ops->send_hints(x, &(struct http_fields){fields, 2, 2}) == 0);
    WAIT_UNTIL(rig.done_count > 0);
    return skein_http_reply_text(x, 200, "page");
}

/* "cut" breaks the body off, and "endless" goes on until the client has left. */
static int
send_long(struct skein_http_exchange *x)
{
    bool is_endless = skein_http_query(x, "endless");
    if (!is_endless && !skein_http_query(x, "cut"))
        return skein_http_reply_text(x, 200, long_body);
    int rc = skein_http_set_header(x, "Content-Length", "1000000000000");
    do
        rc = rc < 0 ? rc : skein_http_write(x, long_body, LONG_BYTES, SKEIN_NEVER);
    while (rc == 0 && is_endless);
    skein_http_abort(x, SKEIN_HTTP_RESET_INTERNAL_ERROR);
    rig.done_count++;
    return 0;
}

/* It sends one message in two parts, and keeps the close frame that it gets. */
static int
speak_websocket(struct skein_http_exchange *x)
{
    struct skein_stream *stream;
    uint8_t got[8];
    size_t bytes = 0;
    ssize_t n = 1;
    skein_http_set_header(x, "Connection", "Upgrade");
    skein_http_set_header(x, "Upgrade", "websocket");
    REQUIRE(skein_http_upgrade(x, &stream, soon()) == 0);
    EXPECT(skein_stream_write(stream, "\x81\x7e\x00\x80start", 9, soon()) == 0);
    while (n > 0 && bytes < sizeof(got))
        bytes += (size_t)(n = skein_stream_read(stream, got + bytes, sizeof(got) - bytes, soon()));
    EXPECT(n > 0 && got[0] == 0x88 && got[1] == 0x82);
    rig.result = (got[6] ^ got[2]) << 8 | (got[7] ^ got[3]);
    EXPECT(skein_stream_write(stream, long_body, 123, soon()) == 0);
    (void)!skein_stream_write(stream, "\x88\x00", 2, soon());
    skein_stream_close(stream);
    return 0;
}

static int
serve_backend(struct skein_http_exchange *x, void *arg)
{
    if (skein_http_query(x, "h"))
        return show_header(x);
    if (skein_http_query(x, "hint"))
        return hint(x);
    if (skein_http_query(x, "long"))
        return send_long(x);
    if (skein_http_query(x, "ws"))
        return speak_websocket(x);
    skein_http_add_header(x, "Access-Control-Allow-Origin", "*");
    skein_http_add_header(x, "Access-Control-Allow-Credentials", "true");
    skein_http_add_header(x, "Set-Cookie", "a=b");
    skein_http_add_header(x, "Location", "http://inside/x");
    return skein_http_reply_text(x, 200, "page");
}

static const char *
own_address(void)
{
    return rig.simulated ? "10.0.0.1" : "127.0.0.1";
}

static void
start(struct skein_http_proxies proxies, const struct skein_http_proxy_options *wanted)
{
    static const struct skein_http_client_options http2 = {.protocol = SKEIN_HTTP_2};
    static char url[64];
    char listen[32];
    struct skein_http_server_options server = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    snprintf(listen, sizeof(listen), "%s:0", own_address());
    server.listen = listen;
    server.name = "backend";
    server.handler = serve_backend;
    REQUIRE(skein_http_server_start(&backend, &server, NULL) == 0);
    snprintf(url, sizeof(url), "http://%s:%u", own_address(), skein_http_server_port(backend));
    struct skein_http_proxy_options options =
        wanted ? *wanted : (struct skein_http_proxy_options){0};
    options.url = url;
    options.proxies = proxies;
    options.client = rig.version == 20 ? &http2 : NULL;
    REQUIRE(skein_http_proxy_open(&proxy, &options, NULL) == 0);
    REQUIRE(skein_http_route(rig.router, NULL, "/:any", skein_http_proxy_pass, proxy) == 0);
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
bad_lists_of_headers(void)
{
    static const char *const lists[] = {"a b", "a:b", "X-Forwarded-Port, X-Forwarded-Proto",
                                        "forwarded", "Content_Length"};
    struct skein_http_proxy_options options = {"http://a"};
    for (size_t i = 0; i < BASE_COUNT_OF(lists); i++) {
        char why[SKEIN_WHY_BYTES_MAX] = "";
        options.trusted_headers = lists[i];
        EXPECT(skein_http_proxy_open(&proxy, &options, why) == -SKEIN_EINVALID &&
               strstr(why, "must"));
    }
}

static void
expect_cors(const char *target, const char *origin, const char *allowed, const char *credentials)
{
    struct skein_http_exchange *x = GET(target, HEADERS("Origin", origin));
    EXPECT_TEXT(skein_http_header(x, "access-control-allow-origin"), allowed);
    EXPECT_TEXT(skein_http_header(x, "access-control-allow-credentials"), credentials);
    FINISH(x, 200, "page");
}

static int
allow_by_hand(struct skein_http_exchange *x, void *arg)
{
    skein_http_set_header(x, "Access-Control-Allow-Origin", "https://a");
    return skein_http_next(x);
}

static void
one_cors_policy(void)
{
    static struct skein_http_cors_options cors = {.origins = "https://a"};
    REQUIRE(skein_http_use(rig.router, "/guarded", skein_http_cors, &cors) == 0);
    REQUIRE(skein_http_use(rig.router, "/own", allow_by_hand, NULL) == 0);
    start((struct skein_http_proxies){0}, NULL);
    expect_cors("/guarded", "https://a", "https://a", NULL);
    expect_cors("/guarded", "https://b", NULL, NULL);
    expect_cors("/own", "https://a", "https://a", NULL);
    expect_cors("/open", "https://b", "*", "true");
    stop();
}

static void
expect_scheme(const char *const *headers, const char *scheme)
{
    const char *forwarded = "";
    char part[32];
    FINISH(GET("/a?h=x-forwarded-proto", headers), 200, scheme);
    struct skein_http_exchange *x = GET("/a?h=forwarded", headers);
    snprintf(part, sizeof(part), ";proto=%s;", scheme);
    EXPECT(skein_http_body(x, &forwarded, NULL, soon()) == 0 && strstr(forwarded, part));
    skein_http_close(x);
}

static void
scheme_from_forwarded(void)
{
    const struct skein_http_proxy_options wanted = {.trusted_headers = "X-Forwarded-Host"};
    start((struct skein_http_proxies){"10.0.0.0/8, 127.0.0.1", "Forwarded"}, &wanted);
    expect_scheme(
        HEADERS("Forwarded", "Proto=\"HTTPS\";for=192.0.2.1", "X-Forwarded-Proto", "http"),
        "https");
    expect_scheme(HEADERS("Forwarded", "for=192.0.2.1;proto=http", "X-Forwarded-Proto", "https"),
                  "http");
    expect_scheme(HEADERS("Forwarded", "for=192.0.2.1", "X-Forwarded-Proto", "https"), "http");
    expect_scheme(HEADERS("Forwarded", "for=192.0.2.9;proto=https, for=192.0.2.1;proto=http"),
                  "http");
    expect_scheme(HEADERS("Forwarded", "for=192.0.2.1;proto=https, for=10.1.1.1;proto=http"),
                  "https");
    expect_scheme(HEADERS("Forwarded", "for=_hidden;proto=https"), "https");
    FINISH(GET("/a?h=x-forwarded-host", HEADERS("Forwarded", "for=192.0.2.1;host=\"shop:81\"",
                                                "X-Forwarded-Host", "forged")),
           200, "shop:81");
    stop();
}

static void
scheme_from_its_own_header(void)
{
    start((struct skein_http_proxies){own_address()}, NULL);
    expect_scheme(HEADERS("X-Forwarded-Proto", "https", "Forwarded", "for=192.0.2.1;proto=http"),
                  "https");
    expect_scheme(HEADERS("Forwarded", "for=192.0.2.1;proto=https"), "http");
    expect_scheme(HEADERS("X-Forwarded-Proto", "https", "X-Forwarded-Proto", "http"), "http");
    expect_scheme(HEADERS("X-Forwarded-Proto", "http, https"), "https");
    FINISH(GET("/a?h=x-forwarded-host", HEADERS("X-Forwarded-Host", "b", "Host", "a")), 200, "a");
    FINISH(GET("/a?h=x-forwarded-port", HEADERS("X-Forwarded-Port", "443")), 200, "");
    FINISH(GET("/a?h=x-url-scheme", HEADERS("X-Url-Scheme", "https")), 200, "");
    stop();
}

static void
try_listed_headers(bool is_trusted)
{
    struct skein_http_proxy_options wanted = SKEIN_HTTP_PROXY_OPTIONS_INIT;
    wanted.trusted_headers = "X-Forwarded-Host, x-forwarded-port,X-Tenant";
    start((struct skein_http_proxies){is_trusted ? own_address() : "192.0.2.7", "X-Client"},
          &wanted);
    const char *const *headers =
        HEADERS("Host", "a", "X-Forwarded-Host", "shop", "X-Forwarded-Port", "443", "X-Tenant", "7",
                "X_Tenant", "8", "X-Forwarded-Prefix", "/p", "X-Client", "192.0.2.1");
    FINISH(GET("/a?h=x-forwarded-host", headers), 200, is_trusted ? "shop" : "a");
    FINISH(GET("/a?h=x-forwarded-port", headers), 200, is_trusted ? "443" : "");
    FINISH(GET("/a?h=x-tenant", headers), 200, is_trusted ? "7" : "");
    FINISH(GET("/a?h=x-client", headers), 200, is_trusted ? "192.0.2.1" : "");
    FINISH(GET("/a?h=x_tenant", headers), 200, "");
    FINISH(GET("/a?h=x-forwarded-prefix", headers), 200, "");
    if (is_trusted)
        FINISH(GET("/a?h=forwarded", headers), 200, "for=192.0.2.1;proto=http;host=\"shop\"");
    FINISH(GET("/a", HEADERS("X-Forwarded-Host", "a\";for=b")), is_trusted ? 400 : 200, NULL);
    stop();
}

static void
listed_headers_of_a_balancer(void)
{
    try_listed_headers(true);
}

static void
listed_headers_of_a_stranger(void)
{
    try_listed_headers(false);
}

static int
rewrite(struct skein_http_exchange *x, const struct skein_http_exchange *from, void *location)
{
    EXPECT(skein_http_status(x) == 200 && skein_http_header(from, "location"));
    if (skein_http_query(x, "fail"))
        return -SKEIN_ENOTFOUND;
    if (skein_http_query(x, "own"))
        return skein_http_reply_text(x, 403, "a page of our own");
    skein_http_set_header(x, "Set-Cookie", NULL);
    return skein_http_set_header(x, "Location", location);
}

static void
hook_changes_the_response(void)
{
    static char location[] = "/x";
    struct skein_http_proxy_options wanted = SKEIN_HTTP_PROXY_OPTIONS_INIT;
    wanted.on_response = rewrite;
    wanted.arg = location;
    REQUIRE(skein_http_use(rig.router, "/a", allow_by_hand, NULL) == 0);
    start((struct skein_http_proxies){0}, &wanted);
    struct skein_http_exchange *x = GET("/a", NULL);
    EXPECT_TEXT(skein_http_header(x, "location"), "/x");
    EXPECT_TEXT(skein_http_header(x, "set-cookie"), NULL);
    FINISH(x, 200, "page");
    x = GET("/a?fail", NULL);
    EXPECT_TEXT(skein_http_header(x, "set-cookie"), NULL);
    EXPECT_TEXT(skein_http_header(x, "access-control-allow-origin"), "https://a");
    FINISH(x, 404, NULL);
    FINISH(GET("/a?own", NULL), 403, "a page of our own");
    stop();
}

static void
see_hints(struct http_tap *tap, const struct http_fields *hints)
{
    EXPECT(hints->count == 1);
    EXPECT_TEXT(http_fields_find(hints, "link"), LINK);
    rig.done_count++;
}

static void
early_hints(void)
{
    struct skein_http_proxy_options wanted = SKEIN_HTTP_PROXY_OPTIONS_INIT;
    wanted.http1_early_hints = true;
    start((struct skein_http_proxies){0}, rig.version == 20 ? NULL : &wanted);
    struct skein_http_exchange *x = rig_begin("GET", "/a?hint");
    struct http_tap tap = {.attempt = x, .on_hints = see_hints};
    x->tap = &tap;
    EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
    FINISH(x, 200, "page");
    EXPECT(rig.done_count == 1);
    FINISH(GET("/a?hint", NULL), 200, "page");
    if (rig.transport == TCP)
        EXPECT(strncmp(rig_read_all(rig_connect("GET /a?hint HTTP/1.0\r\n\r\n")), "HTTP/1.1 200",
                       12) == 0);
    stop();
}

/* Between plain sockets these are spliced. */
static void
long_bodies(void)
{
    const char *body;
    char piece[4096];
    start((struct skein_http_proxies){0}, NULL);
    for (int i = 0; i < 2; i++) {
        FINISH(GET("/a?long", NULL), 200, long_body);
        FINISH(rig_fetch("HEAD", "/a?long", NULL, NULL), 200, "");
        FINISH(GET("/a", NULL), 200, "page");
    }
    struct skein_http_exchange *x = GET("/a?long&cut", NULL);
    skein_http_limit_body(x, UINT64_MAX, SKEIN_NEVER);
    EXPECT(skein_http_body(x, &body, NULL, soon()) < 0);
    skein_http_close(x);
    x = GET("/a?long&endless", NULL);
    skein_http_limit_body(x, UINT64_MAX, SKEIN_NEVER);
    for (int i = 0; i < 100; i++)
        EXPECT(skein_http_read(x, piece, sizeof(piece), soon()) > 0);
    skein_http_close(x);
    WAIT_UNTIL(rig.done_count == 2);
    stop();
}

static void
stalled_reader_of_a_long_body(void)
{
    rig.server_options.write_ns = 100 * MS_NS;
    start((struct skein_http_proxies){0}, NULL);
    struct skein_stream *stream = rig_connect("GET /a?long&endless HTTP/1.1\r\nHost: a\r\n\r\n");
    WAIT_UNTIL(rig.done_count == 1);
    skein_stream_close(stream);
    stop();
}

static void
stop_proxy(void *arg)
{
    skein_http_server_stop(rig.server, SKEIN_NEVER);
    rig.server = NULL;
}

/* The server stops in the middle of a frame to the client, which still gets all of it. */
static void
websocket_goes_away(void)
{
    char text[512] = "";
    size_t bytes = 0;
    start((struct skein_http_proxies){0}, NULL);
    struct skein_stream *stream = rig_connect(
        "GET /a?ws HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n");
    while (!memmem(text, bytes, "start", 5)) {
        ssize_t n = skein_stream_read(stream, text + bytes, sizeof(text) - bytes, soon());
        REQUIRE(n > 0);
        bytes += (size_t)n;
    }
    rig_spawn(stop_proxy, NULL);
    snprintf(text, sizeof(text), "%.123s\x88\x02\x03\xe9", long_body);
    EXPECT_TEXT(rig_read_all(stream), text);
    skein_scope_join(&rig.fibers);
    EXPECT(rig.result == SKEIN_WS_GOING_AWAY);
    stop();
}

int
main(int argc, char **argv)
{
#define CASE(name, flags)  \
    {                      \
#name, name, flags \
    }
    static const struct rig_case cases[] = {
        CASE(bad_lists_of_headers, ON_KERNEL | ONLY_H1),
        CASE(one_cors_policy, 0),
        CASE(scheme_from_forwarded, 0),
        CASE(scheme_from_its_own_header, 0),
        CASE(listed_headers_of_a_balancer, 0),
        CASE(listed_headers_of_a_stranger, 0),
        CASE(hook_changes_the_response, 0),
        CASE(early_hints, ALL_TRANSPORTS),
        CASE(long_bodies, ALL_TRANSPORTS | ONLY_H1),
        CASE(stalled_reader_of_a_long_body, ONLY_H1),
        CASE(websocket_goes_away, IN_SIMULATOR | ONLY_H1),
    };
    for (size_t i = 0; i < LONG_BYTES; i++)
        long_body[i] = (char)('a' + i % 23);
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
