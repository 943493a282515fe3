/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the router, the helpers and the middleware do what their headers say. */
#include <stdio.h>
#include <stdlib.h>

#include "skein/file.h"
#include "skein/http_main.h"
#include "skein/log.h"
#include "skein/struct.h"
#include "tests/http/fixture.h"
#ifdef HAVE_JANSSON
#include <jansson.h>
#endif
#ifdef HAVE_ZLIB
#include <zlib.h>
#endif

#define GET(target, headers) rig_fetch("GET", target, headers, NULL)

static void
use(const char *prefix, skein_http_handler *middleware, void *arg)
{
    REQUIRE(skein_http_use(rig.router, prefix, middleware, arg) == 0);
}

static int
show(struct skein_http_exchange *x, void *arg)
{
    char text[256];
    const char *id = skein_http_param(x, "id"), *rest = skein_http_param(x, "rest");
    snprintf(text, sizeof(text), "id=%s rest=%s", id ? id : "-", rest ? rest : "-");
    return skein_http_reply_text(x, 200, text);
}

static void
routes(void)
{
    rig_route("GET", "/users/:id", show);
    rig_route("DELETE", "/users/:id", show);
    rig_route("GET", "/users/me", show);
    rig_route("GET", "/users/:id/files/*rest", show);
    EXPECT(skein_http_route(rig.router, "GET", "/users/:name", show, NULL) == -SKEIN_EEXIST);
    EXPECT(skein_http_route(rig.router, "GET", "users", show, NULL) == -SKEIN_EINVALID);
    EXPECT(skein_http_route(rig.router, "GET", "/*/a", show, NULL) == -SKEIN_EINVALID);
    EXPECT(skein_http_use(rig.router, "/users/*", show, NULL) == -SKEIN_EINVALID);
    rig_start();
    FINISH(GET("/users/%C3%A9?id=2", NULL), 200, "id=\xc3\xa9 rest=-");
    FINISH(GET("/users/me", NULL), 200, "id=- rest=-");
    FINISH(rig_fetch("DELETE", "/users/me", NULL, NULL), 200, "id=me rest=-");
    FINISH(GET("/users/me/files/a/b.c", NULL), 200, "id=me rest=a/b.c");
    FINISH(GET("/users/7/files/", NULL), 200, "id=7 rest=");
    FINISH(GET("/users/", NULL), 404, NULL);
    FINISH(GET("/users/a%2Ffiles%2fb", NULL), 200, "id=a/files/b rest=-");
    FINISH(GET("/users/%2F/files/a%2Fb/c?%2F", NULL), 200, "id=/ rest=a/b/c");
    FINISH(GET("/users%2F7", NULL), 404, NULL);
    FINISH(GET("/users/a%2F..", NULL), 400, NULL);
    struct skein_http_exchange *x = rig_fetch("PUT", "/users/7", NULL, NULL);
    EXPECT_TEXT(skein_http_header(x, "allow"), "GET, DELETE, HEAD");
    FINISH(x, 405, NULL);
}

static int
fail_as_told(struct skein_http_exchange *x, void *arg)
{
    return -(int)rig.count;
}

static void
errors(void)
{
    static const int statuses[][2] = {
        {SKEIN_ENOLEADER, 503}, {SKEIN_ENOTLEADER, 503}, {SKEIN_ESTALE, 503},
        {SKEIN_EMOVED, 503},    {SKEIN_ECLOSED, 503},    {SKEIN_ELATCHED, 503},
        {SKEIN_EREMOVED, 503},  {ECONNREFUSED, 502},     {SKEIN_EUNKNOWN, 504},
        {SKEIN_ETIMEDOUT, 504}, {SKEIN_EEXIST, 409},     {SKEIN_EREFUSED, 409},
        {SKEIN_EREPEATED, 409}, {SKEIN_ESESSION, 410}};
    rig_route("GET", "/fail", fail_as_told);
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(statuses); i++) {
        rig.count = (unsigned)statuses[i][0];
        FINISH(GET("/fail", NULL), statuses[i][1], NULL);
    }
}

static int
show_form(struct skein_http_exchange *x, void *arg)
{
    const char *value;
    int rc = skein_http_form(x, "a b", &value, SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_reply_text(x, 200, value ? value : "none");
}

static void
forms(void)
{
    const char *const *type = HEADERS("Content-Type", "application/x-www-form-urlencoded; a=b");
    rig_route("POST", "/form", show_form);
    rig_start();
    FINISH(rig_fetch("POST", "/form", type, "a=1&&a+bc=2&a%20b=x%3D+%00%z&a+b=3"), 200, "x= %00%z");
    FINISH(rig_fetch("POST", "/form", type, "a+b"), 200, "");
    FINISH(rig_fetch("POST", "/form", type, ""), 200, "none");
    FINISH(rig_fetch("POST", "/form", NULL, "a+b=1"), 415, NULL);
}

#ifdef HAVE_JANSSON
static int
wrap_json(struct skein_http_exchange *x, void *arg)
{
    json_t *value;
    int rc = skein_http_json(x, &value, SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_reply_json(x, 200, json_pack("{s:o}", "got", value));
}

static int
name_as_json(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_json(x, 200, json_string(skein_http_query(x, "name")));
}

static void
json(void)
{
    const char *const *type = HEADERS("Content-Type", "application/json; charset=utf-8");
    char deep[4001] = "";
    memset(deep, '[', 2000);
    memset(deep + 2000, ']', 2000);
    rig_route("POST", "/json", wrap_json);
    rig_route("GET", "/name", name_as_json);
    rig_start();
    FINISH(GET("/name?name=%C3%A9", NULL), 200, "\"\xc3\xa9\"");
    FINISH(GET("/name?name=%E9", NULL), 400, NULL);
    FINISH(rig_fetch("POST", "/json", type, "\xef\xbb\xbf[1, \"[\\\"\"]\r\n"), 200,
           "{\"got\":[1,\"[\\\"\"]}");
    FINISH(rig_fetch("POST", "/json", HEADERS("Content-Type", "a/b+json"), "1"), 200, NULL);
    FINISH(rig_fetch("POST", "/json", type, "{\"a\":1,\"a\":2}"), 400,
           "a is repeated (line 1, column 12)\n");
    FINISH(rig_fetch("POST", "/json", type, "\n[1e999]"), 400,
           "[0] is too large a number (line 2, column 6)\n");
    FINISH(rig_fetch("POST", "/json", type, deep), 400, NULL);
    deep[2128] = '\0';
    FINISH(rig_fetch("POST", "/json", type, deep + 2000 - 128), 200, NULL);
    FINISH(rig_fetch("POST", "/json", NULL, "1"), 415, NULL);
#define NUMBERS                                                                    \
    "[19.99,-0.1,0.30000000000000004,0.7999999999999999,100.0,1e23,5e-324,1.1e-7," \
    "1.7976931348623157e308,9007199254740993,\"0.10000000000000001\","             \
    "{\"\\\"0.10000000000000001\":0.1}]"
    FINISH(rig_fetch("POST", "/json", type, NUMBERS), 200, "{\"got\":" NUMBERS "}");
    struct skein_http_exchange *x = GET("/", NULL);
    json_t *price = json_real(19.99);
    EXPECT_TEXT(skein_http_json_text(x, price), "19.99");
    EXPECT_TEXT(skein_http_json_text(x, NULL), NULL);
    json_decref(price);
    FINISH(x, 200, NULL);
}
#endif

struct search {
    uint32_t id, limit;
    bool is_open, has_since;
    uint64_t since_ms;
    const char *text;
};
SKEIN_STRUCT(search, SKEIN_MEMBER(id), SKEIN_MEMBER(limit, SKEIN_OR_ZERO),
             SKEIN_MEMBER(is_open, SKEIN_NAMED("open"), SKEIN_OR_ZERO), SKEIN_MEMBER(text),
             SKEIN_TIME(since_ms, SKEIN_MS, SKEIN_NAMED("since"), SKEIN_IF(has_since)))

static int
echo_search(struct skein_http_exchange *x, void *arg)
{
    struct search search;
    int rc = strcmp(skein_http_method(x), "GET") == 0
                 ? skein_http_read_params(x, SKEIN_AS(search, &search))
                 : skein_http_read_struct(x, SKEIN_AS(search, &search), SKEIN_NEVER);
    struct skein_arena arena = skein_http_arena(x);
    EXPECT(skein_arena_alloc(&arena, 100) != NULL);
    if (rc < 0 && skein_http_query(x, "json"))
        return skein_http_errors_as_json(x, 400, NULL);
    return rc < 0 ? rc : skein_http_reply_struct(x, 200, SKEIN_AS(search, &search));
}

static void
structs(void)
{
    const char *const *type = HEADERS("Content-Type", "application/json");
    char deep[256] = "{\"id\":1,\"text\":\"\",\"extra\":";
    strcpy((char *)memset((char *)memset(deep + strlen(deep), '[', 64) + 64, ']', 64) + 64, "}");
    rig_route("GET", "/s/:id", echo_search);
    rig_route("POST", "/s", echo_search);
    rig_start();
    FINISH(GET("/s/1", NULL), 400, "text is missing\n");
    FINISH(GET("/s/x?text", NULL), 400, "id must be an integer from 0 to 4294967295\n");
    FINISH(GET("/s/1?text=%E9&json", NULL), 400,
           "{\"error\":\"text must be UTF-8\",\"field\":\"text\"}");
    FINISH(GET("/s/1?id=2&text=&limit=&open=on&since=2026-11-20T21%3A00", NULL), 200,
           "{\"id\":1,\"limit\":0,\"open\":true,\"text\":\"\","
           "\"since\":\"2026-11-20T21:00:00.000000Z\"}");
    FINISH(rig_fetch("POST", "/s", NULL, "{}"), 415, NULL);
    FINISH(rig_fetch("POST", "/s", type, deep), 400,
           "the JSON is nested more than 64 levels deep (line 1, column 1)\n");
    FINISH(rig_fetch("POST", "/s", type, "\n{\"text\":7}"), 400,
           "text must be a string (line 2, column 9)\n");
    FINISH(rig_fetch("POST", "/s", type, "{\"id\":1,\"text\":\"a\\n\"}"), 200,
           "{\"id\":1,\"limit\":0,\"open\":false,\"text\":\"a\\n\",\"since\":null}");
}

static void
authentication(void)
{
    static struct skein_http_auth_options auth = {"a \"realm\"", "s3cret", "ann", "pass:word"};
    static struct skein_http_auth_options unset = {.token = ""};
    use("/api", skein_http_bearer_auth, &auth);
    use("/site/", skein_http_basic_auth, &auth);
    use("/unset", skein_http_bearer_auth, &unset);
    rig_route("GET", "/*rest", show);
    rig_start();
    FINISH(GET("/api/x", HEADERS("Authorization", "bearer s3cret")), 200, NULL);
    FINISH(GET("/api/x", HEADERS("Authorization", "Bearer s3cre")), 401, NULL);
    FINISH(GET("/api/x", HEADERS("Authorization", "Bearer s3crets3cret")), 401, NULL);
    FINISH(GET("/unset", HEADERS("Authorization", "Bearer ")), 401, NULL);
    FINISH(GET("//./%61pi%2Fx", NULL), 401, NULL);
    FINISH(GET("/apiary", NULL), 200, NULL);
    FINISH(GET("/site", HEADERS("Authorization", "Basic YW5uOnBhc3M6d29yZA==")), 200, NULL);
    FINISH(GET("/site", HEADERS("Authorization", "Basic Ym9iOnBhc3M6d29yZA==")), 401, NULL);
    struct skein_http_exchange *x = GET("/site", HEADERS("Authorization", "Basic !"));
    EXPECT_TEXT(skein_http_header(x, "www-authenticate"),
                "Basic realm=\"a \\\"realm\\\"\", charset=\"UTF-8\"");
    FINISH(x, 401, NULL);
}

static void
cors(void)
{
    static struct skein_http_cors_options options = {
        .origins = "https://a.test, https://b.test", .credentials = true, .max_age_s = 60};
    use("/", skein_http_cors, &options);
    rig_start();
    struct skein_http_exchange *x = rig_fetch(
        "OPTIONS", "/", HEADERS("Origin", "https://b.test", "Access-Control-Request-Method", "PUT"),
        NULL);
    EXPECT_TEXT(skein_http_header(x, "access-control-allow-methods"), "PUT");
    EXPECT_TEXT(skein_http_header(x, "access-control-allow-credentials"), "true");
    EXPECT_TEXT(skein_http_header(x, "access-control-max-age"), "60");
    FINISH(x, 204, "");
    x = GET("/missing", HEADERS("Origin", "https://a.test"));
    EXPECT_TEXT(skein_http_header(x, "access-control-allow-origin"), "https://a.test");
    FINISH(x, 404, NULL);
    x = GET("/", HEADERS("Origin", "https://a.tes"));
    EXPECT_TEXT(skein_http_header(x, "access-control-allow-origin"), NULL);
    EXPECT_TEXT(skein_http_header(x, "vary"), "Origin");
    FINISH(x, 200, "hello");
}

static void
rate_limit(void)
{
    struct skein_http_limiter_options options = {0.1, 2, "X-Client"};
    struct skein_http_limiter *limiter;
    REQUIRE(skein_http_limiter_open_why(&limiter, &options, NULL) == 0);
    use("/", skein_http_rate_limit, limiter);
    rig_start();
    FINISH(GET("/", NULL), 200, NULL);
    FINISH(GET("/", NULL), 200, NULL);
    struct skein_http_exchange *x = GET("/", NULL);
    EXPECT_TEXT(skein_http_header(x, "retry-after"), "10");
    FINISH(x, 429, NULL);
    FINISH(GET("/", HEADERS("X-Client", "other")), 200, NULL);
    EXPECT(skein_sleep(skein_deadline_in(10 * SECOND_NS)) == 0);
    FINISH(GET("/", NULL), 200, NULL);
    FINISH(GET("/", NULL), 429, NULL);
    /* Among this many clients, dozens would share a bucket if only their hashes counted. */
    for (int i = 0; i < 3 * 2000; i++) {
        char client[16];
        snprintf(client, sizeof(client), "%d", i / 3);
        FINISH(GET("/", HEADERS("X-Client", client)), i % 3 < 2 ? 200 : 429, NULL);
    }
    skein_http_limiter_close(limiter);
}

static int
buffer_body(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    int rc = skein_http_body(x, &body, NULL, soon());
    return rc < 0 ? rc : skein_http_next(x);
}

static int
consume_body(struct skein_http_exchange *x, void *arg)
{
    while (skein_http_read(x, (char[4]){0}, 4, soon()) > 0)
        continue;
    return skein_http_next(x);
}

static int
echo_in_pieces(struct skein_http_exchange *x, void *arg)
{
    char text[64] = "";
    ssize_t n;
    while ((n = skein_http_read(x, text + strlen(text), 3, soon())) > 0)
        continue;
    return n < 0 ? (int)n : skein_http_reply_text(x, 200, text);
}

static void
body_after_middleware(void)
{
    use("/", buffer_body, NULL);
    use("/twice", consume_body, NULL);
    rig_route("PUT", "/:name", echo_in_pieces);
    rig_start();
    FINISH(rig_fetch("PUT", "/once", NULL, "the report"), 200, "the report");
    FINISH(rig_fetch("PUT", "/twice", NULL, "the report"), 200, "the report");
}

static void
consumed_body_is_an_error(void)
{
    use("/", consume_body, NULL);
    rig_route("PUT", "/:name", echo_in_pieces);
    rig_start();
    FINISH(rig_fetch("PUT", "/a", NULL, "the report"), 500, NULL);
    FINISH(rig_fetch("PUT", "/a", NULL, ""), 200, "");
}

static int
vary_by_cookie(struct skein_http_exchange *x, void *arg)
{
    skein_http_set_header(x, "Vary", "Cookie");
    return skein_http_reply_text(x, 200, "hello");
}

static void
handler_adds_to_vary(void)
{
    static struct skein_http_cors_options options = {.origins = "https://a.test"};
    use("/", skein_http_gzip, NULL);
    use("/", skein_http_cors, &options);
    rig_route("GET", "/page", vary_by_cookie);
    rig_start();
    struct skein_http_exchange *x = GET("/page", NULL);
    EXPECT(skein_http_header_has(x, "vary", "cookie") &&
           skein_http_header_has(x, "vary", "origin"));
    EXPECT(skein_http_header_has(x, "vary", "accept-encoding"));
    FINISH(x, 200, "hello");
}

#ifdef HAVE_ZLIB
static size_t
pack(void *data, size_t count, Bytef *out, uInt out_bytes)
{
    z_stream z = {.next_in = data, .avail_in = (uInt)count};
    z.next_out = out;
    z.avail_out = out_bytes;
    REQUIRE(deflateInit2(&z, 1, Z_DEFLATED, 31, 8, Z_RLE) == Z_OK);
    REQUIRE(deflate(&z, Z_FINISH) == Z_STREAM_END && deflateEnd(&z) == Z_OK);
    return z.total_out;
}

/* Returns the gzip of @count zero bytes. */
static size_t
compress_zeros(size_t count, Bytef *out, uInt out_bytes)
{
    void *zeros = mem_zalloc(count);
    size_t bytes = pack(zeros, count, out, out_bytes);
    mem_free(zeros);
    return bytes;
}

/* Sends "hello", compressed rig.count times, under the lines of Content-Encoding in @codings. */
static int
send_layers(struct skein_http_exchange *x, void *codings)
{
    Bytef data[2][512] = {"hello"};
    size_t bytes = 5;
    for (unsigned i = 0; i < rig.count; i++)
        bytes = pack(data[i % 2], bytes, data[(i + 1) % 2], sizeof(data[0]));
    for (const char **line = codings; *line; line++)
        skein_http_add_header(x, "Content-Encoding", *line);
    return skein_http_end(x, data[rig.count % 2], bytes, soon());
}

static void
coding_lists(void)
{
    static const struct {
        const char *first, *second;
        unsigned layer_count;
        bool decoded;
    } lists[] = {{"gzip, identity", NULL, 1, true},
                 {"identity", "GZIP", 1, true},
                 {"gzip,x-gzip", NULL, 2, true},
                 {"gzip", "gzip", 2, true},
                 {"gzip, gzip", "gzip,,gzip", 4, true},
                 {"gzip,gzip,gzip", "gzip,gzip", 5, false},
                 {"gzip", "br", 1, false},
                 {"identity", "gzipped", 1, false}};
    static const char *lines[3];
    if (rig.version == 20) /* the decoder must also work on a body that is buffered already */
        use("/echo", buffer_body, NULL);
    use("/echo", skein_http_gzip, NULL);
    REQUIRE(skein_http_route(rig.router, "GET", "/layers", send_layers, lines) == 0);
    rig.client_options.decompress = true;
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(lists); i++) {
        bool decoded = lists[i].decoded;
        lines[0] = lists[i].first;
        lines[1] = lists[i].second;
        rig.count = lists[i].layer_count;
        struct skein_http_exchange *x = GET("/layers", NULL);
        EXPECT_TEXT(skein_http_header(x, "content-encoding"), decoded ? NULL : lines[0]);
        FINISH(x, 200, decoded ? "hello" : NULL);
        x = rig_begin("POST", "/echo");
        EXPECT(send_layers(x, lines) == 0);
        FINISH(x, decoded ? 200 : 415, decoded ? "hello" : NULL);
    }
}

static void
post_gzip(const void *data, size_t bytes, int status)
{
    struct skein_http_exchange *x = rig_begin("POST", "/echo");
    skein_http_add_header(x, "Content-Encoding", "gzip");
    EXPECT(skein_http_end(x, data, bytes, soon()) == 0);
    FINISH(x, status, NULL);
}

static void
gzip(void)
{
    static char text[150001];
    Bytef packed[8192];
    for (size_t i = 0; i + 1 < sizeof(text); i++)
        text[i] = (char)('a' + (i * i >> 7) % 26);
    use("/", skein_http_gzip, NULL);
    rig.client_options.decompress = true;
    rig.server_options.body_bytes_max = 200000;
    rig_start();
    FINISH(rig_fetch("POST", "/echo", NULL, text), 200, text);
    static const char *const accepts[][2] = {
        {"br, gzip;q=0.5", "gzip"}, {"gzip; q=0.0, *", NULL}, {"br", NULL}};
    for (size_t i = 0; i < BASE_COUNT_OF(accepts); i++) {
        struct skein_http_exchange *x =
            rig_fetch("POST", "/echo", HEADERS("Accept-Encoding", accepts[i][0]), text + 149000);
        EXPECT_TEXT(skein_http_header(x, "content-encoding"), accepts[i][1]);
        FINISH(x, 200, NULL);
    }
    size_t bytes = compress_zeros(200000, packed, sizeof(packed));
    post_gzip(packed, bytes, 200);
    post_gzip(packed, bytes - 1, 400);
    post_gzip("not gzip", 8, 400);
    post_gzip(packed, compress_zeros(2 << 20, packed, sizeof(packed)), 413);
    FINISH(rig_fetch("POST", "/echo", HEADERS("Content-Encoding", "br"), "x"), 415, NULL);
}

/* Declares 1,000 bytes and streams the first half. The rest follows once rig.count is 1, and never
 * if it is 2. */
static int
stream_halves(struct skein_http_exchange *x, void *arg)
{
    static const char half[500];
    skein_http_set_header(x, "Content-Type", "text/plain");
    skein_http_set_header(x, "Content-Length", "1000");
    int rc = skein_http_write(x, half, sizeof(half), soon());
    WAIT_UNTIL(rig.count > 0);
    return rc == 0 && rig.count == 1 ? skein_http_write(x, half, sizeof(half), soon()) : rc;
}

static void
gzip_of_a_short_stream(void)
{
    const char *body;
    use("/", skein_http_gzip, NULL);
    rig_route("GET", "/halves", stream_halves);
    rig.client_options.decompress = true;
    rig_start();
    for (unsigned ending = 1; ending <= 2; ending++) {
        rig.count = 0;
        struct skein_http_exchange *x = GET("/halves", NULL);
        REQUIRE(x);
        rig.count = ending;
        EXPECT((skein_http_body(x, &body, NULL, soon()) == 0) == (ending == 1));
        skein_http_close(x);
    }
}

static void
gzip_leaves_memory_for_requests(void)
{
    static char text[400001];
    struct skein_http_exchange *streams[20];
    memset(text, 'a', sizeof(text) - 1);
    use("/", skein_http_gzip, NULL);
    rig_route("GET", "/halves", stream_halves);
    rig.server_options.memory_bytes_max = 4 << 20;
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(streams); i++)
        REQUIRE((streams[i] = GET("/halves", HEADERS("Accept-Encoding", "gzip"))));
    EXPECT_TEXT(skein_http_header(streams[0], "content-encoding"), "gzip");
    FINISH(rig_fetch("POST", "/echo", NULL, text), 200, text);
    rig.count = 1;
    for (size_t i = 0; i < BASE_COUNT_OF(streams); i++)
        FINISH(streams[i], 200, NULL);
}
#endif

static char log_line[1024];

static void
keep_line(void *owner, const char *line, uint64_t bytes)
{
    if (memmem(line, bytes, " http ", 6))
        snprintf(log_line, sizeof(log_line), "%.*s", (int)bytes, line);
}

static void
log_and_metrics(void)
{
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_INFO);
    const char *page = "";
    sink.write = keep_line;
    struct skein_log_sink *before = skein_log_set_sink(&sink);
    use("/users", skein_http_access_log, NULL);
    use("/", skein_http_measure, NULL);
    rig_route("GET", "/users/:id", show);
    rig_route("GET", "/metrics", skein_http_serve_metrics);
    rig_start();
    log_line[0] = '\0';
    FINISH(GET("/users/\"7?secret", NULL), 200, NULL);
    WAIT_UNTIL(log_line[0]);
    EXPECT(strstr(log_line, "method=GET path=\"/users/\\\"7\" version="));
    EXPECT(strstr(log_line, " status=200 bytes=12 ") && !strstr(log_line, "secret"));
    struct skein_http_exchange *x = GET("/metrics", NULL);
    EXPECT(skein_http_body(x, &page, NULL, soon()) == 0);
    EXPECT(strstr(page, "route=\"/users/:id\"") && strstr(page, "skein_http_route_duration"));
    EXPECT(strstr(page, "skein_http_responses_total{server=\"http\",status=\"2xx\"} 1\n"));
    skein_http_close(x);
    static const char *const accepts[][2] = {
        {"application/openmetrics-text;version=1.0.0;q=0", "text/plain"},
        {"application/openmetrics-text;q=0.3, text/plain;version=0.0.4;q=0.4", "text/plain"},
        {"application/openmetrics-text;version=1.0.0;q=0.5, */*;q=0.1", "application/open"}};
    for (size_t i = 0; i < BASE_COUNT_OF(accepts); i++) {
        x = GET("/metrics", HEADERS("Accept", accepts[i][0], "Accept-Encoding", "gzip"));
        EXPECT(strstr(skein_http_header(x, "content-type"), accepts[i][1]));
#ifdef HAVE_ZLIB
        EXPECT_TEXT(skein_http_header(x, "content-encoding"), "gzip");
#endif
        FINISH(x, 200, NULL);
    }
    skein_log_set_sink(before);
}

static void
percent_encoding(void)
{
    char text[32];
    EXPECT(skein_http_encode(text, 3, " ") == -SKEIN_ETOOBIG && text[0] == '\0');
    EXPECT(skein_http_encode(text, 4, " ") == 3);
    EXPECT(skein_http_encode(text, sizeof(text), "aZ9-._~/?&=+%#\xff") == 31);
    EXPECT_TEXT(text, "aZ9-._~%2F%3F%26%3D%2B%25%23%FF");
}

static int
check_result(void *arg, char out_detail[256])
{
    return rig.result;
}

static int
check_forever(void *arg, char out_detail[256])
{
    return rig.count > 0 ? skein_sleep(SKEIN_NEVER) : 0;
}

/* From its second run on, it ignores its deadline, as a file operation does. */
static int
check_stuck(void *run_count, char out_detail[256])
{
    skein_shield(true);
    if (++*(int *)run_count > 1)
        (void)skein_sleep(skein_deadline_in(90 * SECOND_NS));
    skein_shield(false);
    return 0;
}

static void
a_stuck_check_fails(void)
{
    struct skein_health *health = skein_health_open();
    struct skein_scope scope;
    int run_count = 0;
    skein_scope_init(&scope);
    REQUIRE(skein_health_watch(health, &scope, "disk", check_stuck, &run_count, 0) == 0);
    (void)skein_sleep(skein_deadline_in(61 * SECOND_NS));
    EXPECT(skein_health_run(health, SKEIN_HEALTH_READY, NULL, NULL));
    (void)skein_sleep(skein_deadline_in(2 * SECOND_NS));
    EXPECT(!skein_health_run(health, SKEIN_HEALTH_READY, NULL, NULL));
    (void)skein_sleep(skein_deadline_in(30 * SECOND_NS));
    EXPECT(skein_health_run(health, SKEIN_HEALTH_READY, NULL, NULL));
    /* The check is now known to be this slow, so its third run does not fail it. */
    (void)skein_sleep(skein_deadline_in(80 * SECOND_NS));
    EXPECT(run_count == 3 && skein_health_run(health, SKEIN_HEALTH_READY, NULL, NULL));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_health_close(health);
}

static void
probes_under_an_own_runtime(void)
{
    struct skein_health *health = skein_health_open();
    struct skein_scope scope;
    skein_scope_init(&scope);
    REQUIRE(skein_health_add(health, "pump", SKEIN_HEALTH_LIVE, check_result, NULL) == 0);
    REQUIRE(skein_health_watch(health, &scope, "remote", check_forever, NULL, 0) == 0);
    REQUIRE(skein_http_route(rig.router, "GET", "/live", skein_http_serve_healthz, health) == 0);
    REQUIRE(skein_http_route(rig.router, "GET", "/ready", skein_http_serve_readyz, health) == 0);
    rig_start();
    FINISH(rig_fetch("GET", "/ready", NULL, NULL), 200, NULL);
    rig.count = 1;
    (void)skein_sleep(skein_deadline_in(8 * SECOND_NS));
    FINISH(rig_fetch("GET", "/ready", NULL, NULL), 503, NULL);
    FINISH(rig_fetch("GET", "/live", NULL, NULL), 200, NULL);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    FINISH(rig_fetch("GET", "/ready", NULL, NULL), 200, NULL);
    rig.result = -SKEIN_ELATCHED;
    FINISH(rig_fetch("GET", "/live", NULL, NULL), 503, NULL);
    skein_health_close(health);
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"routes", routes, 0},
        {"errors", errors, 0},
        {"forms", forms, 0},
#ifdef HAVE_JANSSON
        {"json", json, ON_KERNEL},
#endif
        {"structs", structs, 0},
        {"authentication", authentication, 0},
        {"probes_under_an_own_runtime", probes_under_an_own_runtime, IN_SIMULATOR},
        {"stuck_check", a_stuck_check_fails, IN_SIMULATOR},
        {"cors", cors, 0},
        {"body_after_middleware", body_after_middleware, 0},
        {"consumed_body_is_an_error", consumed_body_is_an_error, 0},
        {"handler_adds_to_vary", handler_adds_to_vary, 0},
        {"rate_limit", rate_limit, IN_SIMULATOR},
#ifdef HAVE_ZLIB
        {"gzip", gzip, 0},
        {"gzip_of_a_short_stream", gzip_of_a_short_stream, 0},
        {"gzip_leaves_memory_for_requests", gzip_leaves_memory_for_requests, IN_SIMULATOR},
        {"coding_lists", coding_lists, 0},
#endif
        {"log_and_metrics", log_and_metrics, ON_KERNEL},
        {"percent_encoding", percent_encoding, ON_KERNEL | ONLY_H1},
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
