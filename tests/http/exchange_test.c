/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: an exchange behaves alike in both versions, over every transport and in the simulator. */
#include "http/scan.h"
#include "http/text.h"
#include "tests/http/fixture.h"

#define LARGE_BYTES (1 << 20)

static int
describe(struct skein_http_exchange *x, void *arg)
{
    char text[512];
    struct skein_identity peer;
    const struct skein_http_field *fields;
    size_t count = skein_http_headers(x, &fields);
    skein_http_identity(x, &peer);
    EXPECT(skein_http_version(x) == rig.version);
    if (rig.transport == TLS)
        EXPECT_TEXT(peer.name, "CN=client");
    else
        EXPECT(peer.kind == (rig.transport == UNIX ? SKEIN_IDENTITY_USER : SKEIN_IDENTITY_NONE));
    snprintf(text, sizeof(text), "%s %s %s %s %s=%s %s", skein_http_method(x),
             skein_http_authority(x), skein_http_path(x), skein_http_query(x, "q"),
             fields[count - 1].name, skein_http_header(x, "X-NAME"), skein_http_target(x));
    skein_http_add_header(x, "Set-Cookie", "a=1");
    skein_http_add_header(x, "Set-Cookie", "b=2");
    return skein_http_reply_text(x, 201, text);
}

static void
simple(void)
{
    const struct skein_http_field *fields;
    unsigned cookie_count = 0;
    rig_route(NULL, "/a b/*", describe);
    rig.client_options.user_agent = "";
    rig_start();
    struct skein_http_exchange *x =
        rig_fetch("PUT", "/a%20b//./c?q=1+%26#x", HEADERS("Host", "h:1", "X-Name", " v "), NULL);
    REQUIRE(x);
    for (size_t i = 0, count = skein_http_headers(x, &fields); i < count; i++)
        cookie_count += strcmp(fields[i].name, "set-cookie") == 0;
    EXPECT(cookie_count == 2 && skein_http_version(x) == rig.version);
    EXPECT(strlen(skein_http_header(x, "date")) == 29);
    FINISH(x, 201, "PUT h:1 /a b/c 1 & x-name=v /a%20b//./c?q=1+%26");
    FINISH(rig_fetch("POST", "/echo", NULL, "body"), 200, "body");
    FINISH(rig_fetch("POST", "/echo", NULL, NULL), 200, "");
    x = rig_fetch("HEAD", "", NULL, NULL);
    EXPECT_TEXT(skein_http_header(x, "content-length"), "5");
    FINISH(x, 200, "");
    FINISH(rig_fetch("GET", "/missing", NULL, NULL), 404, "Not Found\n");
}

static int
describe_empty_file(struct skein_http_exchange *x, void *arg)
{
    EXPECT(!skein_http_header(x, "transfer-encoding") && !skein_http_header(x, "content-length"));
    return skein_http_set_header(x, "Content-Length", "0");
}

/* Many servers read no body after HEAD, and would take a last chunk for the next request. */
static void
head_has_no_body(void)
{
    rig_route("GET", "/empty", describe_empty_file);
    rig_start();
    FINISH(rig_fetch("GET", "/empty", NULL, NULL), 200, "");
    struct skein_http_exchange *x = rig_fetch("HEAD", "/empty", NULL, NULL);
    REQUIRE(x);
    EXPECT_TEXT(skein_http_header(x, "content-length"), "0");
    FINISH(x, 200, "");
}

static int
echo_streaming(struct skein_http_exchange *x, void *arg)
{
    char piece[5000];
    ssize_t n;
    while ((n = skein_http_read(x, piece, sizeof(piece), SKEIN_NEVER)) > 0)
        if ((n = skein_http_write(x, piece, (size_t)n, SKEIN_NEVER)) < 0)
            break;
    return n < 0 ? (int)n : skein_http_add_trailer(x, "Seen", skein_http_trailer(x, "sum"));
}

static void
write_pattern(void *x)
{
    char piece[251 * 40];
    for (size_t i = 0; i < sizeof(piece); i++)
        piece[i] = (char)(i % 251);
    for (size_t sent = 0; sent < LARGE_BYTES; sent += sizeof(piece))
        EXPECT(skein_http_write(x, piece, sizeof(piece), soon()) == 0);
    EXPECT(skein_http_add_trailer(x, "Sum", "42") == 0);
    EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
    EXPECT(skein_http_write(x, "x", 1, soon()) == -SKEIN_ECLOSED);
    rig.done_count++;
}

static void
duplex_with_trailers(void)
{
    unsigned char piece[7001];
    size_t total = 0, wrong = 0;
    ssize_t n;
    rig_route("POST", "/stream", echo_streaming);
    rig_start();
    struct skein_http_exchange *x = rig_begin("POST", "/stream");
    rig_spawn(write_pattern, x);
    while ((n = skein_http_read(x, piece, sizeof(piece), soon())) > 0)
        for (ssize_t i = 0; i < n; i++)
            wrong += piece[i] != total++ % 251;
    EXPECT(n == 0 && wrong == 0 && total == (size_t)105 * 251 * 40);
    EXPECT_TEXT(skein_http_trailer(x, "seen"), "42");
    WAIT_UNTIL(rig.done_count == 1);
    skein_http_close(x);
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
}

static int
send_sized(struct skein_http_exchange *x, void *arg)
{
    bool is_late = skein_http_param(x, "when")[0] == 'l';
    EXPECT(is_late || skein_http_add_trailer(x, "Sum", "42") == 0);
    EXPECT(skein_http_set_header(x, "Content-Length", "5") == 0);
    EXPECT(skein_http_write(x, "hel", 3, soon()) == 0);
    EXPECT(!is_late || skein_http_add_trailer(x, "Sum", "42") ==
                           (skein_http_version(x) == 20 ? 0 : -SKEIN_ECLOSED));
    return skein_http_end(x, "lo", 2, soon());
}

static void
trailers_with_a_length_arrive_or_are_refused(void)
{
    const char *body;
    rig_route("GET", "/sized/:when", send_sized);
    rig_start();
    struct skein_http_exchange *x = rig_fetch("GET", "/sized/early", NULL, NULL);
    REQUIRE(x && skein_http_body(x, &body, NULL, soon()) == 0);
    EXPECT_TEXT(body, "hello");
    EXPECT_TEXT(skein_http_trailer(x, "sum"), "42");
    skein_http_close(x);
    FINISH(rig_fetch("GET", "/sized/late", NULL, NULL), 200, "hello");
}

static int
endless(struct skein_http_exchange *x, void *arg)
{
    static const char piece[16384];
    int rc;
    while ((rc = skein_http_write(x, piece, sizeof(piece), SKEIN_NEVER)) == 0)
        rig.count++;
    rig.done_count++;
    return rc;
}

static void
slow_reader(void)
{
    rig_route("GET", "/endless", endless);
    rig_start();
    struct skein_http_exchange *x = rig_fetch("GET", "/endless", NULL, NULL);
    EXPECT(skein_sleep(skein_deadline_in(30 * SECOND_NS)) == 0);
    EXPECT(rig.count > 0 && rig.count < 1024 && rig.done_count == 0);
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    WAIT_UNTIL(rig.done_count == 1); /* write_ns */
    skein_http_close(x);
    FINISH(rig_fetch("HEAD", "/endless", NULL, NULL), 200, "");
    WAIT_UNTIL(rig.done_count == 2);
}

static int
sleep_forever(struct skein_http_exchange *x, void *arg)
{
    rig.count++;
    EXPECT(skein_sleep(SKEIN_NEVER) == -SKEIN_ECANCELED);
    rig.result = (int)skein_http_reset_code(x);
    rig.done_count++;
    return 0;
}

static void
reset_cancels_the_handler(void)
{
    rig_route("GET", "/sleep", sleep_forever);
    rig_start();
    struct skein_http_exchange *x = rig_begin("GET", "/sleep");
    EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
    WAIT_UNTIL(rig.count == 1);
    EXPECT(skein_http_await(x, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    skein_http_close(x);
    WAIT_UNTIL(rig.done_count == 1);
    EXPECT(rig.result == SKEIN_HTTP_RESET_CANCEL);
    /* A stream that is cancelled before its head has left. */
    x = rig_begin("GET", "/");
    EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
    skein_http_close(x);
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
}

static void
await_aborted(void *x)
{
    EXPECT(skein_http_await(x, SKEIN_NEVER) == -ECONNABORTED);
    EXPECT(!skein_cancelled() && skein_deadline_ns() == SKEIN_NEVER);
    rig.result = 1;
}

static void
abort_wakes_the_reader(void)
{
    rig_start();
    struct skein_http_exchange *x = rig_begin("POST", "/echo");
    EXPECT(skein_http_write(x, "a", 1, soon()) == 0);
    rig_spawn(await_aborted, x);
    skein_yield();
    skein_http_abort(x, SKEIN_HTTP_RESET_CANCEL);
    WAIT_UNTIL(rig.result == 1);
    EXPECT(skein_http_write(x, "a", 1, soon()) == -ECONNABORTED);
    skein_http_close(x);
}

static int
misbehave(struct skein_http_exchange *x, void *arg)
{
    const char *how = skein_http_param(x, "how");
    if (strcmp(how, "header") == 0) {
        EXPECT(skein_http_add_header(x, "X", "a\r\nSet-Cookie: b") == -SKEIN_EINVALID);
        EXPECT(skein_http_add_header(x, "X", "0123456789\nb") == -SKEIN_EINVALID);
        EXPECT(skein_http_add_header(x, "X\r\nY", "a") == -SKEIN_EINVALID);
        EXPECT(skein_http_add_header(x, "Transfer-Encoding", "chunked") == -SKEIN_EINVALID);
        EXPECT(skein_http_add_trailer(x, "X", "a\r") == -SKEIN_EINVALID);
        return skein_http_reply_text(x, 200, "must not be sent");
    }
    if (strcmp(how, "long") == 0) {
        skein_http_set_header(x, "Content-Length", "1");
        return skein_http_end(x, "ab", 2, SKEIN_NEVER);
    }
    if (strcmp(how, "short") == 0) {
        skein_http_set_header(x, "Content-Length", "9");
        return skein_http_write(x, "ab", 2, SKEIN_NEVER);
    }
    if (strcmp(how, "midway") == 0)
        return skein_http_write(x, "ab", 2, SKEIN_NEVER) == 0 ? -EIO : 0;
    skein_http_set_status(x, 204);
    return strcmp(how, "empty") == 0 ? skein_http_end(x, "ab", 2, SKEIN_NEVER) : -SKEIN_EBUSY;
}

static void
faults_of_handlers(void)
{
    const char *body;
    rig_route(NULL, "/bad/:how", misbehave);
    rig_start();
    FINISH(rig_fetch("GET", "/bad/header", NULL, NULL), 500, "Internal Server Error\n");
    FINISH(rig_fetch("GET", "/bad/long", NULL, NULL), 500, NULL);
    FINISH(rig_fetch("GET", "/bad/busy", NULL, NULL), 503, NULL);
    FINISH(rig_fetch("GET", "/bad/empty", NULL, NULL), 204, "");
    for (int i = 0; i < 2; i++) {
        struct skein_http_exchange *x =
            rig_fetch("POST", i ? "/bad/short" : "/bad/midway", NULL, "");
        int rc = x ? skein_http_body(x, &body, NULL, soon()) : rig.result;
        EXPECT(rc == -ECONNRESET || rc == -SKEIN_EEOF);
        skein_http_close(x);
    }
    FINISH(rig_fetch("GET", "/", HEADERS("X", "a\nb"), NULL), -SKEIN_EINVALID, NULL);
}

static void
limits(void)
{
    char *text = mem_zalloc(LARGE_BYTES + 1);
    memset(text, 'a', LARGE_BYTES);
    rig.server_options.body_bytes_max = 300000;
    rig.server_options.head_bytes_max = 8192;
    rig.server_options.memory_bytes_max = 200000;
    rig_start();
    const char *end = text + LARGE_BYTES;
    FINISH(rig_fetch("GET", "/", HEADERS("X", end - 7000), NULL), 200, "hello");
    FINISH(rig_fetch("GET", "/", HEADERS("X", end - 9000), NULL), 431, NULL);
    FINISH(rig_fetch("GET", "/a/%2e%2E/b", NULL, NULL), 400, NULL);
    FINISH(rig_fetch("POST", "/echo", NULL, end - 20000), 200, end - 20000);
    /* HTTP/2 may run out of budget for what it receives ahead, and reset the stream instead. */
    for (int i = 0; i < 2; i++) {
        struct skein_http_exchange *x = rig_fetch("POST", "/echo", NULL, i ? text : end - 290000);
        if (x || rig.version == 11)
            FINISH(x, i ? 413 : 503, NULL);
        else
            EXPECT(rig.result == -ECONNRESET);
    }
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    mem_free(text);
}

static void
streamed_body_limit(void)
{
    rig.server_options.body_bytes_max = 10;
    rig_start();
    struct skein_http_exchange *x = rig_begin("POST", "/echo");
    EXPECT(skein_http_write(x, "0123456789a", 11, soon()) == 0);
    FINISH(x, 413, NULL);
    FINISH(rig_fetch("POST", "/echo", NULL, "0123456789a"), 413, NULL);
    FINISH(rig_fetch("POST", "/echo", NULL, "0123456789"), 200, "0123456789");
}

static void
slow_body(void)
{
    int rc = -SKEIN_ETIMEDOUT;
    rig_start();
    uint64_t begun_ns = skein_now_ns();
    struct skein_http_exchange *x = rig_begin("POST", "/echo");
    while (rc == -SKEIN_ETIMEDOUT && skein_http_write(x, "a", 1, soon()) == 0)
        rc = skein_http_await(x, skein_deadline_in(7 * SECOND_NS));
    EXPECT(skein_now_ns() - begun_ns >= 30 * SECOND_NS &&
           skein_now_ns() - begun_ns < 32 * SECOND_NS);
    FINISH(x, 408, NULL);
}

static void
expect_continue(void)
{
    rig_start();
    FINISH(rig_fetch("POST", "/echo", HEADERS("Expect", "100-continue"), "body"), 200, "body");
    struct skein_http_exchange *x = rig_begin("POST", "/echo");
    skein_http_add_header(x, "Expect", "100-continue");
    EXPECT(skein_http_write(x, NULL, 0, soon()) == 0);
    EXPECT(skein_http_await(x, skein_deadline_in(20 * MS_NS)) == -SKEIN_ETIMEDOUT);
    EXPECT(skein_http_end(x, "late", 4, soon()) == 0);
    FINISH(x, 200, "late");
}

static int
send_events(struct skein_http_exchange *x, void *arg)
{
    EXPECT(skein_http_send_event(x, "a\nb", NULL, "", SKEIN_NEVER) == -SKEIN_EINVALID);
    EXPECT(skein_http_send_event(x, "tick", "1", "one\r\ntwo\rthree", SKEIN_NEVER) == 0);
    WAIT_UNTIL(rig.count == 1);
    char text[1024];
    snprintf(text, sizeof text, "%255d\r\n%256d\r%300d\n", 1, 2, 3);
    EXPECT(skein_http_send_event(x, NULL, NULL, text, SKEIN_NEVER) == 0);
    return skein_http_send_event(x, NULL, NULL, NULL, SKEIN_NEVER);
}

static void
events(void)
{
    char first, rest[1024];
    rig_route("GET", "/events", send_events);
    rig_start();
    struct skein_http_exchange *x = rig_fetch("GET", "/events", NULL, NULL);
    EXPECT_TEXT(skein_http_header(x, "content-type"), "text/event-stream");
    EXPECT_TEXT(skein_http_header(x, "x-accel-buffering"), "no");
    EXPECT(skein_http_read(x, &first, 1, soon()) == 1 && first == 'e');
    rig.count = 1;
    snprintf(rest, sizeof rest,
             "vent: tick\nid: 1\ndata: one\ndata: two\ndata: three\n\n"
             "data: %255d\ndata: %256d\ndata: %300d\ndata: \n\n:\n\n",
             1, 2, 3);
    FINISH(x, 200, rest);
}

static int
switch_protocols(struct skein_http_exchange *x, void *arg)
{
    struct skein_stream *stream;
    char text[4];
    skein_http_add_header(x, "Connection", "Upgrade");
    skein_http_add_header(x, "Upgrade", "test");
    REQUIRE(skein_http_upgrade(x, &stream, soon()) == 0);
    EXPECT(skein_stream_write(stream, "hi", 2, soon()) == 0);
    EXPECT(skein_stream_read_all(stream, text, 4, soon()) == 0);
    EXPECT(skein_stream_write(stream, text, 4, soon()) == 0);
    skein_stream_close(stream);
    return 0;
}

static void
upgrade(void)
{
    struct skein_stream *stream;
    rig_route("GET", "/up", switch_protocols);
    rig_start();
    struct skein_http_exchange *x =
        rig_fetch("GET", "/up", HEADERS("Connection", "Upgrade", "Upgrade", "test"), NULL);
    REQUIRE(x && skein_http_upgrade(x, &stream, soon()) == 0);
    skein_http_close(x);
    skein_http_client_close(rig.client);
    rig.client = NULL;
    EXPECT(skein_stream_write(stream, "ping", 4, soon()) == 0);
    EXPECT_TEXT(rig_read_all(stream), "hiping");
    if (rig.transport == TCP)
        EXPECT(strstr(rig_read_all(rig_connect("GET /up HTTP/1.1\r\nHost: a\r\n\r\npong")),
                      "test\r\n\r\nhipong"));
}

static int
wait_for_drain(struct skein_http_exchange *x, void *arg)
{
    rig.count++;
    WAIT_UNTIL(skein_http_draining(x));
    EXPECT(skein_sleep(skein_deadline_in(3 * SECOND_NS)) == 0);
    return skein_http_reply_text(x, 200, "finished");
}

static void
fetch_finishing(void *arg)
{
    FINISH(rig_fetch("POST", "/finishing", NULL, NULL), 200, "finished");
}

static void
fetch_cut_off(void *arg)
{
    EXPECT(!rig_fetch("POST", "/sleep", NULL, NULL));
}

static void
connect_late(void *arg)
{
    struct skein_stream *stream;
    EXPECT(skein_sleep(skein_deadline_in(SECOND_NS)) == 0);
    EXPECT(skein_stream_connect(&stream, &rig.endpoint, NULL, soon()) == -ECONNREFUSED);
}

static void
drain(bool stuck)
{
    rig_route("POST", "/finishing", wait_for_drain);
    rig_route("POST", "/sleep", sleep_forever);
    rig_start();
    struct skein_stream *idle = rig_connect("");
    rig_spawn(fetch_finishing, NULL);
    if (stuck)
        rig_spawn(fetch_cut_off, NULL);
    WAIT_UNTIL(rig.count == 1u + stuck);
    rig_spawn(connect_late, NULL);
    uint64_t begun_ns = skein_now_ns();
    skein_http_server_stop(rig.server, begun_ns + 8 * SECOND_NS);
    rig.server = NULL;
    EXPECT((skein_now_ns() - begun_ns >= 8 * SECOND_NS) == stuck && rig.done_count == stuck);
    EXPECT_TEXT(rig_read_all(idle), "");
    skein_scope_join(&rig.fibers);
}

static void
drain_lets_requests_finish(void)
{
    drain(false);
}

static void
drain_has_a_deadline(void)
{
    drain(true);
}

static void
fetch_several(void *arg)
{
    for (int i = 0; i < 3; i++)
        FINISH(rig_fetch("POST", "/echo", NULL, arg), 200, arg);
    rig.done_count++;
}

static void
many_at_once(void)
{
    static char bodies[150][8];
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(bodies); i++) {
        snprintf(bodies[i], sizeof(bodies[i]), "%zu", i);
        rig_spawn(fetch_several, bodies[i]);
    }
    WAIT_UNTIL(rig.done_count == BASE_COUNT_OF(bodies));
}

#define BURST_COUNT 24

static void
count_destroyed(void *value)
{
    rig.result++;
}

/* Each leaves something else behind in its fiber, or waits for all the others. */
static int
untidy(struct skein_http_exchange *x, void *arg)
{
    static const struct skein_local key = {count_destroyed};
    EXPECT(!skein_local_get(&key) && !skein_cancelled());
    EXPECT(strcmp(skein_fiber_name(skein_fiber_self()), "renamed") != 0);
    unsigned turn = rig.count++;
    if (turn % 4 == 1)
        skein_local_set(&key, x);
    if (turn % 4 == 2)
        skein_fiber_set_name("renamed");
    if (turn % 4 == 3)
        WAIT_UNTIL(rig.count % BURST_COUNT == 0);
    return skein_http_reply_text(x, 200, "done");
}

static void
handlers_of_a_burst_are_independent(void)
{
    struct skein_http_exchange *calls[BURST_COUNT];
    rig_route("GET", "/untidy", untidy);
    rig_start();
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    for (size_t i = 0; i < BURST_COUNT; i++) {
        calls[i] = rig_begin("GET", "/untidy");
        EXPECT(skein_http_end(calls[i], NULL, 0, soon()) == 0);
    }
    for (size_t i = 0; i < BURST_COUNT; i++) {
        EXPECT(skein_http_await(calls[i], soon()) == 200);
        FINISH(calls[i], 200, "done");
    }
    WAIT_UNTIL(rig.result == BURST_COUNT / 4);
}

/* Each byte at each position of each length, between neighbours that must not be read. */
static void
scans_agree_with_the_grammar(void)
{
    for (size_t count = 1; count <= 50; count++) {
        for (size_t at = 0; at < count * 256; at++) {
            char padded[52] = "", *text = memset(padded + 1, 'a', count);
            uint8_t c = (uint8_t)at;
            text[at / 256] = (char)c;
            bool is_name = (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-';
            bool is_printable = c >= ' ' && c <= '~';
            bool is_value = is_printable || c == '\t' || c >= 0x80;
            REQUIRE(http_value_span(text, count) == (is_value ? count : at / 256));
            REQUIRE(http_is_usual(text, count, HTTP_USUAL_NAME) == (HAVE_LANES && is_name));
            REQUIRE(http_is_usual(text, count, HTTP_USUAL_VALUE) == (HAVE_LANES && is_printable));
            REQUIRE(http_is_usual(text, count, HTTP_USUAL_PATH) ==
                    (HAVE_LANES && is_printable && c != ' '));
            REQUIRE(http_is_usual(text, count, HTTP_USUAL_AUTHORITY) ==
                    (HAVE_LANES && (is_name || c == '.' || c == ':')));
        }
    }
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"scans_agree_with_the_grammar", scans_agree_with_the_grammar, ON_KERNEL | ONLY_H1},
        {"simple", simple, ALL_TRANSPORTS},
        {"head_has_no_body", head_has_no_body, 0},
        {"duplex_with_trailers", duplex_with_trailers, ALL_TRANSPORTS},
        {"trailers_with_a_length_arrive_or_are_refused",
         trailers_with_a_length_arrive_or_are_refused, 0},
        {"slow_reader", slow_reader, IN_SIMULATOR},
        {"reset_cancels_the_handler", reset_cancels_the_handler, ONLY_H2 | ALL_TRANSPORTS},
        {"abort_wakes_the_reader", abort_wakes_the_reader, ALL_TRANSPORTS},
        {"faults_of_handlers", faults_of_handlers, 0},
        {"limits", limits, 0},
        {"streamed_body_limit", streamed_body_limit, 0},
        {"slow_body", slow_body, IN_SIMULATOR},
        {"expect_continue", expect_continue, 0},
        {"events", events, 0},
        {"upgrade", upgrade, ONLY_H1 | ALL_TRANSPORTS},
        {"drain_lets_requests_finish", drain_lets_requests_finish, IN_SIMULATOR},
        {"drain_has_a_deadline", drain_has_a_deadline, IN_SIMULATOR},
        {"many_at_once", many_at_once, 0},
        {"handlers_of_a_burst_are_independent", handlers_of_a_burst_are_independent, ONLY_H2},
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
