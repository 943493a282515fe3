/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the client pools, redirects, retries and balances, and survives servers that misbehave. */
#include "http/client/proxy.h"
#include "http/url.h"
#include "skein/dns.h"
#include "skein/version.h"
#include "skein/websocket.h"
#include "tests/http/fixture.h"

static int
show_port(struct skein_http_exchange *x, void *arg)
{
    struct skein_endpoint peer;
    EXPECT(skein_http_peer(x, &peer) == 0);
    rig.count += peer.addr.port != rig.done_count;
    rig.done_count = peer.addr.port;
    return skein_http_reply_text(x, 200, "ignored");
}

static void
connections_are_reused(void)
{
    rig_route("GET", "/port", show_port);
    rig.server_options.idle_ns = 20 * SECOND_NS;
    rig_start();
    for (int i = 0; i < 5; i++)
        FINISH(rig_fetch("GET", "/port", NULL, NULL), 200, NULL);
    EXPECT(rig.count == 1);
    EXPECT(skein_sleep(skein_deadline_in(27 * SECOND_NS)) == 0);
    FINISH(rig_fetch("POST", "/echo", NULL, "a"), 200, "a");
    FINISH(rig_fetch("GET", "/port", NULL, NULL), 200, NULL);
    EXPECT(rig.count == 2);
}

static int
redirect(struct skein_http_exchange *x, void *arg)
{
    const char *to = skein_http_query(x, "to"), *status = skein_http_param(x, "status");
    skein_http_set_header(x, "Location", to ? to : skein_http_target(x));
    return skein_http_reply_text(x, 300 + status[2] - '0', "moved");
}

static int
show_credentials(struct skein_http_exchange *x, void *arg)
{
    const char *value = skein_http_header(x, "authorization");
    value = value ? value : skein_http_header(x, "x-api-key");
    value = value ? value : skein_http_header(x, "accept");
    return skein_http_reply_text(x, 200, value ? value : "none");
}

static void
redirects(void)
{
    char target[128];
    struct skein_dns *dns;
    struct skein_dns_options dns_options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns_entry entry = {"other.test",
                                    {.ip = {[10] = 255, [11] = 255, [12] = 10, [15] = 1}}};
    dns_options.resolv_conf_path = dns_options.hosts_path = NULL;
    dns_options.entries = &entry;
    dns_options.entry_count = 1;
    REQUIRE(skein_dns_open_why(&dns, &dns_options, NULL) == 0);
    rig.client_options.dns = dns;
    rig.client_options.origin_count_max = 1;
    rig_route(NULL, "/r/:status", redirect);
    rig_route(NULL, "/who", show_credentials);
    rig_start();
    FINISH(rig_fetch("POST", "/r/307?to=../echo", NULL, "kept"), 200, "kept");
    FINISH(rig_fetch("POST", "/r/303?to=/echo", HEADERS("Content-Length", "4"), "lost"), 200, "");
    FINISH(rig_fetch("POST", "/r/302?to=/", NULL, "lost"), 200, "hello");
    FINISH(rig_fetch("GET", "/r/301", NULL, NULL), -ELOOP, NULL);
    FINISH(rig_fetch("GET", "/r/301?to=file:///etc/passwd", NULL, NULL), -SKEIN_EPROTO, NULL);
    FINISH(rig_fetch("GET", "/r/302?to=/who", HEADERS("Authorization", "a"), NULL), 200, "a");
    snprintf(target, sizeof(target), "/r/302?to=//other.test:%u/who", rig.endpoint.addr.port);
    FINISH(rig_fetch("GET", target, HEADERS("Authorization", "a"), NULL), 200, "none");
    FINISH(rig_fetch("GET", target, HEADERS("X-Api-Key", "a", "Accept", "b/c"), NULL), 200, "b/c");
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    skein_http_client_close(rig.client);
    rig.client = NULL;
    skein_dns_close(dns);
}

static void
urls(void)
{
    static const char *const references[][2] = {
        {"g", "http://a/b/c/g"},
        {"./g/", "http://a/b/c/g/"},
        {"/g?x/../y", "http://a/g?x/../y"},
        {"?y", "http://a/b/c/d?y"},
        {"", "http://a/b/c/d?q"},
        {"..", "http://a/b/"},
        {"../../../g", "http://a/g"},
        {"//h/i", "http://h/i"},
        {"https://h", "https://h"},
        {"/a b/\xc3\xa9%20?c d", "http://a/a%20b/%C3%A9%20?c%20d"},
    };
    static const char *const bad[] = {"",
                                      "a/b",
                                      "ftp://a",
                                      "http://",
                                      "http://a:0",
                                      "http://a:65536",
                                      "http://u:p@a/",
                                      "http://a/b c",
                                      "http://[::1",
                                      "http://a/\r\nX: y"};
    struct http_url url;
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        EXPECT(!http_url_parse(bad[i], &url));
    EXPECT(http_url_parse("HTTPS://[::1]?a", &url) && url.port == 443);
    EXPECT_TEXT(url.host, "::1");
    REQUIRE(http_url_parse("http://a/b/c/d?q#f", &url));
    for (size_t i = 0; i < BASE_COUNT_OF(references); i++) {
        char *text = http_url_resolve(&url, references[i][0]);
        EXPECT_TEXT(text, references[i][1]);
        mem_free(text);
    }
}

static int
fail_twice(struct skein_http_exchange *x, void *arg)
{
    if (++rig.count % 3 == 0)
        return skein_http_reply_text(x, 200, "third");
    skein_http_abort(x, SKEIN_HTTP_RESET_INTERNAL_ERROR);
    return 0;
}

static void
retries(void)
{
    struct skein_http_exchange *x = NULL;
    rig_route(NULL, "/flaky", fail_twice);
    rig_start();
    FINISH(rig_fetch("PUT", "/flaky", NULL, "body"), 200, "third");
    EXPECT(!rig_fetch("POST", "/flaky", NULL, "body") && rig.count == 4);
    struct skein_http_request request = {"POST", rig_url("/flaky"), .idempotent = true};
    EXPECT(skein_http_fetch(rig.client, &request, &x, soon()) == 0 && rig.count == 6);
    skein_http_close(x);
}

static int
count_request(struct skein_http_exchange *x, void *counter)
{
    ++*(unsigned *)counter;
    return 0;
}

static void
balancing(void)
{
    struct skein_http_server *servers[2];
    unsigned counts[2] = {0};
    const char *backends[] = {"10.0.0.1:8001", "10.0.0.1:8002", "10.0.0.1:8003"};
    for (size_t i = 0; i < 2; i++) {
        struct skein_http_server_options options = rig.server_options;
        options.listen = backends[i];
        options.handler = count_request;
        options.arg = &counts[i];
        REQUIRE(skein_http_server_start(&servers[i], &options, NULL) == 0);
    }
    rig.client_options.backends = backends;
    rig.client_options.backend_count = 3;
    rig_start();
    for (int i = 0; i < 40; i++) {
        FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "");
        (void)skein_sleep(skein_deadline_in(200 * MS_NS));
    }
    EXPECT(counts[0] >= 10 && counts[1] >= 10);
    skein_http_server_stop(servers[0], soon());
    for (int i = 0; i < 10; i++)
        FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "");
    skein_http_server_stop(servers[1], soon());
    for (int i = 0; i < 200 && rig.result != -SKEIN_EBUSY && rig.result != -SKEIN_ENOTFOUND; i++)
        EXPECT(!rig_fetch("GET", "/", NULL, NULL));
    EXPECT(rig.result == -SKEIN_EBUSY || rig.result == -SKEIN_ENOTFOUND);
}

/* Hands the far end of the connection to the case, which plays the server. */
static int
connect_canned(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    struct skein_stream **far = arg;
    REQUIRE(skein_stream_pipe(ends, 0) == 0);
    *out_stream = ends[0];
    *far = ends[1];
    return 0;
}

#define OK "HTTP/1.1 200 OK\r\n"

static void
responses(void)
{
    static const struct {
        const char *text;
        int result;
        const char *body;
    } cases[] = {
        {"HTTP/1.0 200 OK\r\n\r\nuntil close", 0, "until close"},
        {"HTTP/1.1 200\nContent-Length: 1\n\nab", 0, "a"},
        {"HTTP/1.1 103 A\r\nLink: b\r\n\r\nHTTP/1.1 304 B\r\nContent-Length: 9\r\n\r\nx", 0, ""},
        {"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab", -SKEIN_EEOF},
        {"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n", -SKEIN_ETOOBIG},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n", -SKEIN_EEOF},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nContent-Length: 1\r\n\r\n",
         -SKEIN_EPROTO},
        {"HTTP/1.1 2000 OK\r\n\r\n", -SKEIN_EPROTO},
        {"-ERR unknown command\r\n\r\n", -SKEIN_EPROTO},
        {"HTTP/1.1 200 OK\r\n", -SKEIN_EEOF},
        /* Sloppy, but with one meaning. */
        {"\r\nhttp/1.1  200\tOK\r\nContent-Length: 1\r\ncontent-length: 1 ,1\r\n\r\nab", 0, "a"},
        {OK " a\r\nno colon\r\nA B: c\r\nD : \1\r\n: e\r\nContent-Length:\r\n 1\r\n\r\nab", 0, "a"},
        {OK "Transfer-Encoding: identity\r\nContent-Length: 1\r\n\r\nab", 0, "a"},
        {OK "Transfer-Encoding: chunked\n\n1\na\n1 \r\nb\r\n0\nA : b\n\n", 0, "ab"},
        {OK "Transfer-Encoding: chunked\n\n0\n\n", 0, ""},
        {"HTTP/1.1 204 A\r\nTransfer-Encoding: chunked\r\nContent-Length: 0\r\n\r\n", 0, ""},
        /* Ambiguous. */
        {OK "Content-Length: 1\r\nContent-Length: 2\r\n\r\nab", -SKEIN_EPROTO},
        {OK "Content-Length: 1, 2\r\n\r\nab", -SKEIN_EPROTO},
        {OK "Content-Length: 1\r\n 2\r\n\r\nab", -SKEIN_EPROTO},
        {OK "Content-Length : 1\r\n\r\nab", -SKEIN_EPROTO},
        {OK "A: b\r\n Content-Length: 1\r\n\r\nab", -SKEIN_EPROTO},
        {OK "A: b\rContent-Length: 1\r\n\r\nab", -SKEIN_EPROTO},
    };
    struct skein_stream *far;
    rig.client_options.connect = connect_canned;
    rig.client_options.arg = (void *)&far;
    rig.client_options.body_bytes_max = 50;
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        const char *body = NULL;
        struct skein_http_exchange *x = rig_begin("GET", "/");
        EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
        EXPECT(skein_stream_write(far, cases[i].text, strlen(cases[i].text), soon()) == 0);
        EXPECT(skein_stream_shutdown(far, soon()) == 0);
        if (!EXPECT(skein_http_body(x, &body, NULL, soon()) == cases[i].result))
            fprintf(stderr, "    for: %s\n", cases[i].text);
        EXPECT_TEXT(body, cases[i].body);
        skein_http_close(x);
        skein_stream_close(far);
    }
}

static void
many_interim_responses(void)
{
    static const int counts[] = {100, 1000}, results[] = {200, -SKEIN_EPROTO};
    static const char interim[] = "HTTP/1.1 102 Processing\r\n\r\n", head[] = OK "\r\n";
    struct skein_stream *far;
    rig.client_options.connect = connect_canned;
    rig.client_options.arg = (void *)&far;
    rig.client_options.head_bytes_max = 1024;
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(counts); i++) {
        struct skein_http_exchange *x = rig_begin("GET", "/");
        for (int sent = 0; sent < counts[i]; sent++)
            EXPECT(skein_stream_write(far, interim, strlen(interim), soon()) == 0);
        EXPECT(skein_stream_write(far, head, strlen(head), soon()) == 0);
        EXPECT(skein_http_await(x, soon()) == results[i]);
        skein_http_close(x);
        skein_stream_close(far);
    }
}

static void
long_and_folded_heads(void)
{
    const struct skein_http_field *fields;
    struct skein_stream *far;
    char head[2048], *at = stpcpy(head, OK "Folded: a,\r\n\t Content-Length\r\nSpaced : b\1c\r\n");
    for (int i = 0; i < 200; i++)
        at = stpcpy(at, "A: b\r\n");
    at = stpcpy(at, "\r\n");
    rig.client_options.connect = connect_canned;
    rig.client_options.arg = (void *)&far;
    rig_start();
    struct skein_http_exchange *x = rig_begin("GET", "/");
    EXPECT(skein_stream_write(far, head, (size_t)(at - head), soon()) == 0);
    EXPECT(skein_http_await(x, soon()) == 200 && skein_http_headers(x, &fields) == 202);
    EXPECT_TEXT(skein_http_header(x, "folded"), "a, Content-Length");
    EXPECT_TEXT(skein_http_header(x, "spaced"), "b c");
    skein_http_close(x);
    skein_stream_close(far);
}

static int
show_agents(struct skein_http_exchange *x, void *arg)
{
    const struct skein_http_field *fields;
    int rc = 0;
    for (size_t i = 0, count = skein_http_headers(x, &fields); i < count && rc == 0; i++)
        if (strcmp(fields[i].name, "user-agent") == 0)
            rc = skein_http_write(x, fields[i].value, strlen(fields[i].value), SKEIN_NEVER);
    return rc;
}

static void
user_agents(void)
{
    rig_route("GET", "/agent", show_agents);
    rig_start();
    FINISH(rig_fetch("GET", "/agent", NULL, NULL), 200, "skein/" SKEIN_VERSION_STRING);
    FINISH(rig_fetch("GET", "/agent", HEADERS("user-agent", "mine"), NULL), 200, "mine");
    struct skein_http_exchange *x = rig_begin("GET", "/agent");
    EXPECT(skein_http_add_header(x, "User-Agent", "late") == 0);
    EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
    FINISH(x, 200, "late");
    skein_http_client_close(rig.client);
    rig.client_options.user_agent = "a\r\nb: c";
    EXPECT(skein_http_client_open_why(&rig.client, &rig.client_options, NULL) == -SKEIN_EINVALID);
    rig.client_options.user_agent = "app/1";
    REQUIRE(skein_http_client_open_why(&rig.client, &rig.client_options, NULL) == 0);
    FINISH(rig_fetch("GET", "/agent", NULL, NULL), 200, "app/1");
}

static void
proxy_exceptions(void)
{
    static const struct {
        const char *no_proxy, *url;
        bool direct;
    } cases[] = {
        {"", "http://a.test", false},
        {"b.test,*", "http://a.test", true},
        {"A.test", "https://x.a.TEST.", true},
        {" b.test , .a.test", "http://a.test", true},
        {"*.a.test", "http://x.a.test", true},
        {"a.test", "http://ba.test", false},
        {"a.test:81", "http://a.test:81", true},
        {"a.test:81", "http://a.test", false},
        {"0.1", "http://10.0.0.1", false},
        {"10.0.0.0/9", "http://10.127.0.1", true},
        {"10.0.0.0/9", "http://10.128.0.1", false},
        {"10.0.0.1/33,::/0,.,:", "http://10.0.0.1", false},
        {"::1", "http://[0::1]:81", true},
        {"[::1]:82", "http://[::1]:81", false},
        {"fd00::/8", "http://[fd12::1]", true},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct skein_http_client_options options = {.proxy = "p.test:3128",
                                                    .no_proxy = cases[i].no_proxy};
        struct http_proxies proxies;
        struct http_url url;
        REQUIRE(http_proxies_init(&proxies, &options) == 0 && http_url_parse(cases[i].url, &url));
        if (!EXPECT(!http_proxies_choose(&proxies, &url) == cases[i].direct))
            fprintf(stderr, "    for %s with %s\n", cases[i].url, cases[i].no_proxy);
        http_proxies_deinit(&proxies);
    }
}

/* Our server takes whole URLs as a proxy does, and refuses CONNECT. */
static void
websocket_needs_a_tunnel(void)
{
    char why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_http_request request = {.url = "http://far.test/", .out_why = why};
    struct skein_http_exchange *x = NULL;
    struct skein_ws *ws;
    rig_start();
    skein_http_client_close(rig.client);
    rig.client_options.proxy = rig_url("");
    REQUIRE(skein_http_client_open_why(&rig.client, &rig.client_options, NULL) == 0);
    rig.result = skein_http_fetch(rig.client, &request, &x, soon());
    FINISH(x, 200, "hello");
    request.url = "ws://far.test/";
    EXPECT(skein_ws_connect(rig.client, &request, NULL, &ws, NULL, soon()) == -ECONNREFUSED);
    EXPECT(strstr(why, ": the proxy answers CONNECT with 501"));
}

static void
failures_name_their_cause(void)
{
    char why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_http_request request = {.url = "http://u:p@far.test/", .out_why = why};
    struct skein_http_exchange *x = NULL;
    rig_route(NULL, "/r/:status", redirect);
    rig_start();
    EXPECT(skein_http_fetch(rig.client, &request, &x, soon()) == -SKEIN_EINVALID);
    EXPECT(strstr(why, "Authorization header"));
    request.url = rig_url("/r/302?to=http://u:p@far.test/");
    EXPECT(skein_http_fetch(rig.client, &request, &x, soon()) == -SKEIN_EPROTO);
    EXPECT(strstr(why, "a URL with a user"));
    FINISH(rig_fetch("GET", "/r/302?to=/%3Fa@b", NULL, NULL), 200, "hello");

    skein_http_client_close(rig.client);
    rig.client_options.proxy = "10.0.0.1:9";
    REQUIRE(skein_http_client_open_why(&rig.client, &rig.client_options, NULL) == 0);
    request.url = "http://far.test/";
    EXPECT(skein_http_fetch(rig.client, &request, &x, soon()) == -ECONNREFUSED);
    EXPECT(strstr(why, "through the proxy 10.0.0.1:9: the proxy itself cannot be reached"));
}

static void
silent_server(void)
{
    struct skein_stream *far;
    struct skein_http_exchange *x;
    rig.client_options.connect = connect_canned;
    rig.client_options.arg = (void *)&far;
    rig_start();
    struct skein_http_request request = {.url = rig_url("/")};
    uint64_t begun_ns = skein_now_ns();
    EXPECT(skein_http_fetch(rig.client, &request, &x, begun_ns + SECOND_NS) == -SKEIN_ETIMEDOUT);
    /* The client gives the connection up, on HTTP/2 because it was never greeted. */
    (void)rig_read_all(far);
    EXPECT(skein_now_ns() - begun_ns < 9 * SECOND_NS);
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"connections_are_reused", connections_are_reused, IN_SIMULATOR},
        {"redirects", redirects, IN_SIMULATOR},
        {"urls", urls, ON_KERNEL | ONLY_H1},
        {"retries", retries, 0},
        {"balancing", balancing, IN_SIMULATOR},
        {"responses", responses, ONLY_H1},
        {"many_interim_responses", many_interim_responses, ONLY_H1},
        {"long_and_folded_heads", long_and_folded_heads, ONLY_H1},
        {"user_agents", user_agents, 0},
        {"proxy_exceptions", proxy_exceptions, ON_KERNEL | ONLY_H1},
        {"websocket_needs_a_tunnel", websocket_needs_a_tunnel, ONLY_H1 | IN_SIMULATOR},
        {"failures_name_their_cause", failures_name_their_cause, ONLY_H1 | IN_SIMULATOR},
        {"silent_server", silent_server, IN_SIMULATOR},
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
