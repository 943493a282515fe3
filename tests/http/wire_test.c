/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: bytes that our own client would never send get the right status or a closed connection. */
#include "http/ws/deflate.h"
#include "http/ws/frame.h"
#include "skein/websocket.h"
#include "tests/http/fixture.h"

#define HOST "Host: a\r\n"
#define GET "GET / HTTP/1.1\r\n" HOST
#define POST "POST /echo HTTP/1.1\r\n" HOST
#define CHUNKED POST "Transfer-Encoding: chunked\r\n\r\n"
#define LAST GET "Connection: close\r\n\r\n"

/* The statuses of all responses in @text, such as "200 400". */
static const char *
statuses_of(const char *text)
{
    static char list[4096];
    char *at = list;
    for (; (text = strstr(text, "HTTP/1.1 ")); text += 9)
        at = mempcpy(at, text + 8, 4);
    *at = '\0';
    return list + (at > list);
}

static void
requests(void)
{
    /* Each is followed by a good request, which must be answered only if the framing was clear. */
    static const char *const cases[][2] = {
        {GET "\r\n", "200 200"},
        {"\r\n" GET "\r\n", "200 200"},
        {"GET http://b HTTP/1.1\r\n" HOST "\r\n", "200 200"},
        {"OPTIONS * HTTP/1.1\r\n" HOST "\r\n", "404 200"},
        {"GET / HTTP/1.0\r\n\r\n", "200"},
        {"GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n", "200 200"},
        {GET "Content-Length: 3\r\n\r\nGET", "200 200"},
        {GET "Transfer-Encoding: Chunked\r\n\r\n3\r\nGET\r\n0\r\n\r\n", "200 200"},
        {CHUNKED "01;a=\"b\"\r\nx\r\n0 ;c\r\nA: b\r\n\r\n", "200 200"},
        {"GET /../etc/passwd HTTP/1.1\r\n" HOST "\r\n", "400 200"},
        {"GET /a/..%2fb HTTP/1.1\r\n" HOST "\r\n", "400 200"},
        {"GET /a%00 HTTP/1.1\r\n" HOST "\r\n", "400 200"},
        {"GET /a%f HTTP/1.1\r\n" HOST "\r\n", "400 200"},
        {POST "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "400"},
        {POST "Transfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n", "400"},
        {POST "Content-Length: 0\r\nContent-Length: 1\r\n\r\n", "400"},
        {POST "Content-Length: 1, 1\r\n\r\nx", "400"},
        {POST "Content-Length: +1\r\n\r\nx", "400"},
        {POST "Content-Length:\r\n\r\n", "400"},
        {POST "Content-Length: 18446744073709551616\r\n\r\n", "400"},
        {POST "Content-Length : 0\r\n\r\n", "400"},
        {POST "Content-Length: 99999999999\r\n\r\n", "413"},
        {POST "Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n", "400"},
        {POST "Transfer-Encoding: chunked, identity\r\n\r\n0\r\n\r\n", "400"},
        {POST "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "400"},
        {POST "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", "501"},
        {"POST /echo HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "400"},
        {CHUNKED "1\nx\r\n0\r\n\r\n", "400"},
        {CHUNKED "1;a\nx\r\n0\r\n\r\n", "400"},
        {CHUNKED "1\r\nxy\r\n0\r\n\r\n", "400"},
        {CHUNKED "0x1\r\nx\r\n0\r\n\r\n", "400"},
        {CHUNKED "10000000000000001\r\nx\r\n0\r\n\r\n", "400"},
        {CHUNKED "0\r\n\n", "400"},
        {CHUNKED "0\r\nA: b\n\r\n", "400"},
        {GET "A: b\r\n folded\r\n\r\n", "400"},
        {GET "A: b\rc\r\n\r\n", "400"},
        {GET "A: b\n\r\n", "400"},
        {GET "A: 0123456789\x7f\r\n\r\n", "400"},
        {GET HOST "\r\n", "400"},
        {"GET / HTTP/1.1\r\n\r\n", "400"},
        {"GET / HTTP/1.1\r\nHost: a/b\r\n\r\n", "400"},
        {"GET  / HTTP/1.1\r\n" HOST "\r\n", "400"},
        {"GET a HTTP/1.1\r\n" HOST "\r\n", "400"},
        {"GET / HTTP/3.0\r\n" HOST "\r\n", "505"},
        {"CONNECT a:1 HTTP/1.1\r\n" HOST "\r\n", "501"},
        {GET "Expect: miracle\r\n\r\n", "417"},
        {GET "Expect: 100-continue\r\nContent-Length: 9\r\n\r\n", "200"},
    };
    char text[512];
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        snprintf(text, sizeof(text), "%s" LAST, cases[i][0]);
        unsigned failed_count = rig.check.failed_count;
        EXPECT_TEXT(statuses_of(rig_read_all(rig_connect(text))), cases[i][1]);
        if (rig.check.failed_count > failed_count)
            fprintf(stderr, "    for: %s\n", cases[i][0]);
    }
}

/* Checks the responses to @head, @count times @piece, and @tail. */
static void
repeat(const char *head, const char *piece, size_t count, const char *tail, const char *expected)
{
    char *text = mem_alloc(strlen(head) + count * strlen(piece) + strlen(tail) + 1);
    char *at = stpcpy(text, head);
    while (count-- > 0)
        at = stpcpy(at, piece);
    stpcpy(at, tail);
    const char *statuses = statuses_of(rig_read_all(rig_connect(text)));
    if (expected)
        EXPECT_TEXT(statuses, expected);
    else
        EXPECT(strlen(statuses) == 4 * 301 - 1 && strspn(statuses, "20 ") == strlen(statuses));
    mem_free(text);
}

static void
sizes(void)
{
    rig_start();
    repeat(GET "A: ", "a", 32000, "\r\n\r\n" LAST, "200 200");
    repeat(GET "A: ", "a", 33000, "\r\n\r\n" LAST, "431");
    repeat("GET /", "a", 33000, " HTTP/1.1\r\n\r\n", "414");
    repeat(GET, "A: b\r\n", 200, "\r\n" LAST, "431");
    repeat(CHUNKED "1;", "a", 20000, "\r\nx\r\n0\r\n\r\n" LAST, "400");
    repeat(CHUNKED "0\r\nA: ", "a", 33000, "\r\n\r\n" LAST, "413");
    repeat(CHUNKED, "1\r\nx\r\n", 10000, "0\r\n\r\n" LAST, "200 200");
    repeat("", CHUNKED "3\r\nabc\r\n0\r\nA: b\r\n\r\n", 300, LAST, NULL);
    repeat("", POST "Content-Length: 3\r\n\r\nabc", 300, LAST, NULL);
}

static void
byte_by_byte(void)
{
    static const char text[] = CHUNKED "2;x\r\nab\r\n1\r\nc\r\n0\r\nA: b\r\n\r\n" LAST;
    rig_start();
    struct skein_stream *stream = rig_connect("");
    for (const char *at = text; *at; at++)
        EXPECT(skein_stream_write(stream, at, 1, soon()) == 0 &&
               skein_sleep(skein_deadline_in(10 * MS_NS)) == 0);
    const char *answer = rig_read_all(stream);
    EXPECT_TEXT(statuses_of(answer), "200 200");
    EXPECT(strstr(answer, "\r\n\r\nabcHTTP/1.1"));
}

static void
continue_is_sent_on_demand(void)
{
    char text[26] = "";
    rig_start();
    struct skein_stream *stream =
        rig_connect(POST "Expect: 100-continue\r\nContent-Length: 1\r\n\r\n");
    EXPECT(skein_stream_read_all(stream, text, 25, soon()) == 0);
    EXPECT_TEXT(text, "HTTP/1.1 100 Continue\r\n\r\n");
    EXPECT(skein_stream_write(stream, "x" LAST, sizeof(LAST), soon()) == 0);
    EXPECT_TEXT(statuses_of(rig_read_all(stream)), "200 200");
}

static void
expect_end_after(struct skein_stream *stream, uint64_t seconds_min, uint64_t seconds_max,
                 const char *statuses)
{
    uint64_t begun_ns = skein_now_ns();
    EXPECT_TEXT(statuses_of(rig_read_all(stream)), statuses);
    uint64_t seconds = (skein_now_ns() - begun_ns + SECOND_NS / 2) / SECOND_NS;
    EXPECT(seconds >= seconds_min && seconds <= seconds_max);
}

static void
slow_senders(void)
{
    rig_start();
    expect_end_after(rig_connect(""), 10, 10, "");
    expect_end_after(rig_connect(GET "\r\n"), 75, 75, "200");
    expect_end_after(rig_connect(POST "Content-Length: 2\r\n\r\nx"), 30, 30, "408");
    struct skein_stream *stream = rig_connect(GET "\r\n" GET);
    for (int i = 0; i < 3; i++) {
        EXPECT(skein_sleep(skein_deadline_in(3 * SECOND_NS)) == 0);
        EXPECT(skein_stream_write(stream, "A: b\r\n", 6, soon()) == 0);
        FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    }
    expect_end_after(stream, 0, 1, "200 408");
}

/* ---- HTTP/2 frames ---- */

enum { DATA = 0, HEAD = 1, RST_STREAM = 3, SETTINGS = 4, PING = 6, GOAWAY = 7, WINDOW_UPDATE = 8 };
#define END_STREAM 1
#define END_HEADERS 4
/* GET http://a/wait in HPACK. */
#define BLOCK "\x82\x86\x04\x05/wait\x01\x01\x61"

static int
send_frame(struct skein_stream *stream, uint8_t type, uint8_t flags, uint32_t id, const void *data,
           size_t count)
{
    uint8_t head[9] = {0, (uint8_t)(count >> 8), (uint8_t)count,     type,       flags,
                       0, (uint8_t)(id >> 16),   (uint8_t)(id >> 8), (uint8_t)id};
    struct iovec iov[2] = {{head, sizeof(head)}, {(void *)(uintptr_t)data, count}};
    return skein_stream_writev(stream, iov, 2, soon());
}

static struct skein_stream *
connect_h2(void)
{
    struct skein_stream *stream = rig_connect("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    EXPECT(send_frame(stream, SETTINGS, 0, 0, "", 0) == 0);
    return stream;
}

/* Ignores cancellation for a while, as one that waits for a disk does. */
static int
stubborn(struct skein_http_exchange *x, void *arg)
{
    rig.count++;
    skein_shield(true);
    (void)skein_sleep(skein_deadline_in(5 * SECOND_NS));
    skein_shield(false);
    return 0;
}

static void
reset_flood(void)
{
    rig_route("GET", "/wait", stubborn);
    rig_route("GET", "/metrics", skein_http_serve_metrics);
    rig_start();
    struct skein_stream *stream = connect_h2();
    int rc = 0;
    for (uint32_t id = 1; id < 5000 && rc == 0; id += 2) {
        rc = send_frame(stream, HEAD, END_STREAM | END_HEADERS, id, BLOCK, sizeof(BLOCK) - 1);
        (void)skein_sleep(skein_deadline_in(MS_NS / 4));
        if (rc == 0)
            rc = send_frame(stream, RST_STREAM, 0, id, "\0\0\0\x08", 4);
    }
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    expect_end_after(stream, 0, 6, "");
    EXPECT(rig.count > 0 && rig.count <= 2 * rig.server_options.stream_count_max);
    struct skein_http_exchange *x = rig_fetch("GET", "/metrics", NULL, NULL);
    const char *page = "";
    EXPECT(x && skein_http_body(x, &page, NULL, soon()) == 0);
    EXPECT(strstr(page, "skein_http_reset_floods_total{server=\"http\"} 1\n"));
    skein_http_close(x);
}

static int
endless(struct skein_http_exchange *x, void *arg)
{
    rig.count++;
    int rc = rig.result == 200 ? skein_http_write(x, "a", 1, soon()) : 0;
    return rc < 0 ? rc : skein_sleep(SKEIN_NEVER);
}

static void
ordinary_cancellations(void)
{
    rig_route("GET", "/wait", endless);
    rig_start();
    struct skein_stream *stream = connect_h2();
    /* The first half is cancelled right after its answers, and the second after a timeout. */
    for (uint32_t round = 0; round < 30; round++) {
        uint32_t first = 200 * round + 1;
        rig.result = round < 15 ? 200 : 0;
        for (uint32_t id = first; id < first + 200; id += 2)
            REQUIRE(send_frame(stream, HEAD, END_STREAM | END_HEADERS, id, BLOCK,
                               sizeof(BLOCK) - 1) == 0);
        WAIT_UNTIL(rig.count == 100 * (round + 1));
        if (rig.result == 0)
            (void)skein_sleep(skein_deadline_in(50 * MS_NS));
        for (uint32_t id = first; id < first + 200; id += 2)
            REQUIRE(send_frame(stream, RST_STREAM, 0, id, "\0\0\0\x08", 4) == 0);
    }
    skein_stream_close(stream);
}

static int
subscribe(struct skein_http_exchange *x, void *arg)
{
    EXPECT(skein_http_admit(x, (enum skein_http_tier)3, 0) == -SKEIN_EINVALID);
    int rc = skein_http_admit(x, SKEIN_HTTP_TIER_LASTING, 0);
    return rc < 0 ? rc : endless(x, arg);
}

static void
clients_leave_a_reserve(void)
{
    struct skein_stream *silent[60];
    rig_route("GET", "/wait", subscribe);
    rig.server_options.stream_count_max = 2000;
    rig_start();
    skein_http_server_limit_clients(rig.server, 4 << 20);
    struct skein_stream *stream = connect_h2();
    for (uint32_t id = 1; id < 3000; id += 2)
        EXPECT(send_frame(stream, HEAD, END_STREAM | END_HEADERS, id, BLOCK, sizeof(BLOCK) - 1) ==
               0);
    for (size_t i = 0; i < BASE_COUNT_OF(silent); i++)
        silent[i] = rig_connect("");
    (void)skein_sleep(skein_deadline_in(SECOND_NS));
    EXPECT(rig.count > 10 && rig.count < 500);
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    FINISH(rig_fetch("GET", "/wait", NULL, NULL), 503, NULL);
    skein_stream_close(stream);
    for (size_t i = 0; i < BASE_COUNT_OF(silent); i++)
        skein_stream_close(silent[i]);
}

static int
download(struct skein_http_exchange *x, void *arg)
{
    static const char body[60000];
    return skein_http_reply(x, 200, NULL, body, sizeof(body));
}

static void
stalled_responses_give_way(void)
{
    rig_route("GET", "/wait", download);
    rig.server_options.memory_bytes_max = 2 << 20;
    rig_start();
    struct skein_stream *stream = connect_h2();
    for (uint32_t id = 1; id < 100; id += 2)
        EXPECT(send_frame(stream, HEAD, END_STREAM | END_HEADERS, id, BLOCK, sizeof(BLOCK) - 1) ==
               0);
    (void)skein_sleep(skein_deadline_in(100 * MS_NS));
    FINISH(rig_fetch("GET", "/wait", NULL, NULL), 200, NULL);
    skein_stream_close(stream);
}

static int
send_away(struct skein_http_exchange *x, void *arg)
{
    skein_http_drain_connection(x);
    rig.result = skein_sleep(skein_deadline_in(3 * SECOND_NS));
    return 0;
}

static void
drained_connection(void)
{
    rig_route("GET", "/wait", send_away);
    rig_start();
    expect_end_after(rig_connect("GET /wait HTTP/1.1\r\nHost: a\r\n\r\n"), 2, 5, "200");
    struct skein_stream *stream = connect_h2();
    EXPECT(send_frame(stream, HEAD, END_STREAM | END_HEADERS, 1, BLOCK, sizeof(BLOCK) - 1) == 0);
    expect_end_after(stream, 2, 5, "");
    EXPECT(rig.result == 0);
}

/* What a client has received on a connection. */
struct received {
    size_t body_bytes;
    bool is_complete; /* stream 1 has ended */
    uint32_t last_id; /* of the last GOAWAY */
};

/* Reads frames until the connection ends, and closes it. */
static struct received
read_frames(struct skein_stream *stream)
{
    static uint8_t data[16384];
    struct received received = {0};
    for (uint8_t head[9]; skein_stream_read_all(stream, head, sizeof(head), soon()) == 0;) {
        size_t bytes = (size_t)(head[1] << 8 | head[2]);
        if (bytes > 0 && skein_stream_read_all(stream, data, bytes, soon()) < 0)
            break;
        if (head[3] == DATA && head[8] == 1) {
            received.body_bytes += bytes;
            received.is_complete |= head[4] & END_STREAM;
        } else if (head[3] == GOAWAY) {
            received.last_id = (uint32_t)(data[0] << 24 | data[1] << 16 | data[2] << 8 | data[3]);
        }
    }
    skein_stream_close(stream);
    return received;
}

/* Sends stream 1, with windows so large that only TCP holds its response back. */
static struct skein_stream *
request_without_flow_control(void)
{
    struct skein_stream *stream = connect_h2();
    EXPECT(send_frame(stream, SETTINGS, 0, 0, "\0\x04\x40\0\0\0", 6) == 0);
    EXPECT(send_frame(stream, WINDOW_UPDATE, 0, 0, "\x40\0\0\0", 4) == 0);
    EXPECT(send_frame(stream, HEAD, END_STREAM | END_HEADERS, 1, BLOCK, sizeof(BLOCK) - 1) == 0);
    return stream;
}

static const char piece[65536];

/* The first request begins the drain and gets a large response. The others are only counted. */
static int
drain_behind_data(struct skein_http_exchange *x, void *arg)
{
    int rc = 0;
    if (rig.count++ > 0)
        return 0;
    skein_http_drain_connection(x);
    (void)skein_sleep(skein_deadline_in(100 * MS_NS));
    for (int i = 0; i < 200 && rc == 0; i++)
        rc = skein_http_write(x, piece, sizeof(piece), soon());
    return rc;
}

/* A client sends a request again if GOAWAY leaves it out, so that request must not have run. */
static void
request_while_goaway_waits(void)
{
    rig_route("GET", "/wait", drain_behind_data);
    rig_start();
    struct skein_stream *stream = request_without_flow_control();
    (void)skein_sleep(skein_deadline_in(5 * SECOND_NS));
    EXPECT(send_frame(stream, HEAD, END_STREAM | END_HEADERS, 3, BLOCK, sizeof(BLOCK) - 1) == 0);
    (void)skein_sleep(skein_deadline_in(SECOND_NS));
    struct received received = read_frames(stream);
    EXPECT(received.is_complete && received.last_id == 1);
    EXPECT(rig.count == 1);
}

static int
answer_late(struct skein_http_exchange *x, void *arg)
{
    int rc = skein_sleep(skein_deadline_in(10 * SECOND_NS));
    return rc < 0 ? rc : skein_http_reply_text(x, 200, "late");
}

/* After an outage, the requests that have timed out meanwhile arrive together with their resets. */
static void
resets_spare_earlier_streams(void)
{
    rig_route("GET", "/wait", answer_late);
    rig_start();
    struct skein_stream *stream = request_without_flow_control();
    int rc = 0;
    for (uint32_t id = 3; id < 5000 && rc == 0; id += 2) {
        rc = send_frame(stream, HEAD, END_STREAM | END_HEADERS, id, BLOCK, sizeof(BLOCK) - 1);
        if (rc == 0)
            rc = send_frame(stream, RST_STREAM, 0, id, "\0\0\0\x08", 4);
    }
    struct received received = read_frames(stream);
    EXPECT(received.is_complete && received.last_id > 0 && received.last_id < 4000);
}

#ifdef __linux__
#define LAST_PIECE_COUNT 8

static int
send_last_response(struct skein_http_exchange *x, void *arg)
{
    int rc = 0;
    for (int i = 0; i < LAST_PIECE_COUNT && rc == 0; i++)
        rc = skein_http_write(x, piece, sizeof(piece), soon());
    return rc;
}

/* A frame that reaches a closed socket makes the kernel drop what it has yet to send. */
static void
last_response_to_a_slow_client(void)
{
    rig_route("GET", "/wait", send_last_response);
    rig_start();
    struct skein_stream *stream = request_without_flow_control();
    EXPECT(send_frame(stream, GOAWAY, 0, 0, "\0\0\0\0\0\0\0\0", 8) == 0);
    (void)skein_sleep(skein_deadline_in(1500 * MS_NS));
    EXPECT(send_frame(stream, PING, 0, 0, "12345678", 8) == 0);
    struct received received = read_frames(stream);
    EXPECT(received.is_complete && received.body_bytes == LAST_PIECE_COUNT * sizeof(piece));
}
#endif

static void
header_bomb(void)
{
    /* One table entry of 4,000 bytes, and 12,000 references to it. */
    static const char entry[] = BLOCK "\x40\x01x\x7f\xa1\x1e";
    char block[16384];
    rig_route("GET", "/wait", stubborn);
    rig.server_options.memory_bytes_max = 100000;
    rig_start();
    memset(block, 0xbe, sizeof(block));
    memset(mempcpy(block, entry, sizeof(entry) - 1), 'a', 4000);
    struct skein_stream *stream = connect_h2();
    EXPECT(send_frame(stream, HEAD, END_STREAM | END_HEADERS, 1, block, sizeof(block)) == 0);
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    expect_end_after(stream, 74, 80, "");
    EXPECT(rig.count == 0);
}

static int
count_request(struct skein_http_exchange *x, void *arg)
{
    rig.count++;
    return 0;
}

/* Older versions of nghttp2 end the connection at the repeated id, and newer ones ignore it. */
static void
frames_for_closed_streams(void)
{
    rig_route("GET", "/wait", count_request);
    rig_start();
    EXPECT_TEXT(rig_read_all(rig_connect("NOT A PREFACE\r\n\r\n")), "");
    struct skein_stream *stream = connect_h2();
    for (int i = 0; i < 2; i++) {
        EXPECT(send_frame(stream, HEAD, END_STREAM | END_HEADERS, 1, BLOCK, sizeof(BLOCK) - 1) ==
               0);
        EXPECT(skein_sleep(skein_deadline_in(SECOND_NS)) == 0);
    }
    EXPECT(rig.count == 1);
    skein_stream_close(stream);
}

/* Sends `name value` lines as a header block without compression. */
static void
send_fields(struct skein_stream *stream, uint32_t id, uint8_t flags, const char *lines)
{
    char block[256], *at = block;
    for (; *lines; lines = strchr(lines, '\n') + 1) {
        size_t name_bytes = strcspn(lines, " ");
        const char *value = lines + name_bytes + 1;
        size_t value_bytes = strcspn(value, "\n");
        *at++ = 0;
        *at++ = (char)name_bytes;
        at = mempcpy(at, lines, name_bytes);
        *at++ = (char)value_bytes;
        at = mempcpy(at, value, value_bytes);
    }
    EXPECT(send_frame(stream, HEAD, END_HEADERS | flags, id, block, (size_t)(at - block)) == 0);
}

/* Returns the code with which the stream @id is reset, or -1 if it ends in order. */
static int
await_end(struct skein_stream *stream, uint32_t id)
{
    for (uint8_t head[9], data[1024];;) {
        REQUIRE(skein_stream_read_all(stream, head, sizeof(head), soon()) == 0);
        size_t bytes = (size_t)(head[1] << 8 | head[2]);
        REQUIRE(bytes <= sizeof(data) && head[3] != GOAWAY);
        REQUIRE(skein_stream_read_all(stream, data, bytes, soon()) == 0);
        if (head[8] == id && head[3] == RST_STREAM)
            return data[3];
        if (head[8] == id && head[3] <= HEAD && (head[4] & END_STREAM))
            return -1;
    }
}

static int
count_whole_request(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    int rc = skein_http_body(x, &body, NULL, soon());
    rig.count += rc == 0;
    return rc;
}

static void
a_malformed_request_ends_only_its_stream(void)
{
#define LINE ":method PUT\n:scheme http\n:path /wait\n"
#define GOOD LINE ":authority a\n"
    static const struct {
        const char *head, *body, *trailers;
    } cases[] = {
        {LINE},
        {GOOD "Upper a\n"},
        {GOOD "a(b c\n"},
        {GOOD " nameless\n"},
        {GOOD "a b\rc\n"},
        {GOOD "a  padded\n"},
        {GOOD ":path /\n"},
        {GOOD ":status 200\n"},
        {GOOD ":protocol websocket\n"},
        {GOOD "connection close\n"},
        {GOOD "transfer-encoding chunked\n"},
        {GOOD "te gzip\n"},
        {GOOD "upgrade h2c\n"},
        {GOOD "keep-alive 5\n"},
        {GOOD "proxy-connection close\n"},
        {GOOD "a padded \n"},
        {LINE "a b\n:authority a\n"},
        {LINE ":authority a b\n"},
        {LINE "host a\nhost b\n"},
        {":method GET\n:path /wait\n:authority a\n"},
        {":method G T\n:scheme http\n:path /wait\n:authority a\n"},
        {":method GET\n:scheme 1\n:path /wait\n:authority a\n"},
        {":method GET\n:scheme http\n:path \n:authority a\n"},
        {":method GET\n:scheme http\n:path *\n:authority a\n"},
        {":method GET\n:scheme http\n:path /a b\n:authority a\n"},
        {":method CONNECT\n:path /wait\n:authority a\n"},
        {GOOD "content-length 1\n"},
        {GOOD "content-length -1\n"},
        {GOOD "content-length 1\ncontent-length 1\n", "a"},
        {GOOD "content-length 2\n", "a"},
        {GOOD "content-length 2\n", "abc"},
        {GOOD "content-length 2\n", "a", "a b\n"},
        {GOOD, "a", ":path /\n"},
    };
    rig_route("PUT", "/wait", count_whole_request);
    rig_start();
    struct skein_stream *stream = connect_h2();
    send_fields(stream, 1, 0, LINE "host a\nte trailers\ncontent-length 2\n");
    uint32_t id = 3;
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++, id += 2) {
        const char *body = cases[i].body, *trailers = cases[i].trailers;
        send_fields(stream, id, body ? 0 : END_STREAM, cases[i].head);
        if (body)
            EXPECT(send_frame(stream, DATA, trailers ? 0 : END_STREAM, id, body, strlen(body)) ==
                   0);
        if (trailers)
            send_fields(stream, id, END_STREAM, trailers);
        EXPECT_TEXT(await_end(stream, id) == 1 ? "refused" : cases[i].head, "refused");
    }
    send_fields(stream, id, 0, GOOD);
    send_fields(stream, id, 0, "trailers without-an-end\n");
    EXPECT(await_end(stream, id) == 1);
    EXPECT(send_frame(stream, DATA, END_STREAM, 1, "ab", 2) == 0);
    EXPECT(await_end(stream, 1) == -1 && rig.count == 1);
    skein_stream_close(stream);
}

static int
large_download(struct skein_http_exchange *x, void *arg)
{
    static const char body[1 << 20];
    return skein_http_reply(x, 200, NULL, body, sizeof(body));
}

/* nghttp2 1.67 and 1.68 count each frame that arrives for a cancelled stream against the peer. */
static void
cancelled_downloads_end_no_other_request(void)
{
    rig_route("GET", "/large", large_download);
    rig_start();
    struct skein_http_exchange *other = rig_begin("POST", "/echo");
    EXPECT(skein_http_write(other, "a", 1, soon()) == 0);
    for (int i = 0; i < 300; i++)
        skein_http_close(rig_fetch("GET", "/large", NULL, NULL));
    EXPECT(skein_http_end(other, "b", 1, soon()) == 0);
    EXPECT(skein_http_await(other, soon()) == 200);
    FINISH(other, 200, "ab");
}

static void
stalled_frames(void)
{
    rig_start();
    expect_end_after(connect_h2(), 75, 80, "");
    struct skein_stream *stream = connect_h2();
    EXPECT(send_frame(stream, HEAD, END_STREAM, 1, BLOCK, sizeof(BLOCK) - 1) == 0);
    expect_end_after(stream, 10, 13, "");
    /* A window of 0 keeps the response from leaving. */
    stream = connect_h2();
    EXPECT(send_frame(stream, SETTINGS, 0, 0, "\0\x04\0\0\0\0", 6) == 0);
    EXPECT(send_frame(stream, HEAD, END_STREAM | END_HEADERS, 1, BLOCK, sizeof(BLOCK) - 1) == 0);
    expect_end_after(stream, 60, 140, "");
}

static int
send_half(struct skein_http_exchange *x, void *arg)
{
    int rc = skein_http_write(x, "half", 4, soon());
    return rc == 0 && skein_http_query(x, "fail") ? -SKEIN_ECORRUPT : rc;
}

static void
cut_body_without_framing(void)
{
    static const char *const requests[] = {"GET /half HTTP/1.0\r\n\r\n",
                                           "GET /half?fail=1 HTTP/1.0\r\n\r\n"};
    rig_route("GET", "/half", send_half);
    rig_start();
    for (size_t fails = 0; fails < BASE_COUNT_OF(requests); fails++) {
        struct skein_stream *stream = rig_connect(requests[fails]);
        char text[512];
        ssize_t n;
        while ((n = skein_stream_read(stream, text, sizeof(text), soon())) > 0)
            continue;
        EXPECT(n == (fails ? -ECONNRESET : 0));
        skein_stream_close(stream);
    }
}

static int
upgrade_and_reset(struct skein_http_exchange *x, void *arg)
{
    struct skein_stream *stream;
    char byte;
    skein_http_add_header(x, "Upgrade", "raw");
    REQUIRE(skein_http_upgrade(x, &stream, soon()) == 0);
    EXPECT(skein_stream_read(stream, &byte, 1, soon()) == 1);
    EXPECT(skein_net_set(skein_stream_socket(stream), SKEIN_SOCKET_LINGER_S, 0) == 0);
    skein_stream_close(stream);
    return 0;
}

/* A cut body relies on this: no close_notify comes before the reset. */
static void
reset_under_tls(void)
{
    struct skein_stream *stream;
    char byte;
    rig_route("GET", "/raw", upgrade_and_reset);
    rig_start();
    if (rig.transport != TLS)
        return;
    struct skein_http_exchange *x = rig_fetch("GET", "/raw", HEADERS("Upgrade", "raw"), NULL);
    REQUIRE(skein_http_upgrade(x, &stream, soon()) == 0);
    skein_http_close(x);
    EXPECT(skein_stream_write(stream, "x", 1, soon()) == 0);
    ssize_t n = skein_stream_read(stream, &byte, 1, soon());
    EXPECT(n < 0 && n != -SKEIN_ETIMEDOUT);
    skein_stream_close(stream);
}

static int
await_departure(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    EXPECT(skein_http_wait_gone(x, soon()) == -SKEIN_EINVALID);
    EXPECT(skein_http_body(x, &body, NULL, soon()) == 0);
    rig.count++;
    rig.result = skein_http_wait_gone(x, skein_deadline_in(SECOND_NS));
    rig.done_count++;
    return 0;
}

/* A request that comes during the wait is no departure, and is served next. */
static void
departure(void)
{
    static const char request[] = "POST /wait HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx";
    rig_route("POST", "/wait", await_departure);
    rig_start();
    struct skein_stream *stream = rig_connect(request);
    WAIT_UNTIL(rig.count == 1);
    EXPECT(skein_stream_write(stream, request, strlen(request), soon()) == 0);
    WAIT_UNTIL(rig.count == 2);
    EXPECT(rig.result == -SKEIN_ETIMEDOUT);
    skein_stream_close(stream);
    WAIT_UNTIL(rig.done_count == 2);
    EXPECT(rig.result == 0);
}

/* A client with the query "listen" joins @room, and what any client sends is broadcast to it. */
static int
chat(struct skein_http_exchange *x, void *room)
{
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    options.queue_bytes_max = 256 << 10;
    struct skein_ws *ws;
    struct skein_ws_message m;
    int rc = skein_ws_accept(x, &options, &ws);
    if (rc < 0)
        return rc;
    if (skein_http_query(x, "listen"))
        skein_ws_group_join(room, ws);
    rig.count++;
    while (skein_ws_recv(ws, &m, SKEIN_NEVER) == 0)
        skein_ws_broadcast(room, m.type, m.data, m.count);
    skein_ws_close(ws, 0);
    rig.done_count++;
    return 0;
}

#define WEBSOCKET                                                                     \
    HOST "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n" \
         "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"

struct burst {
    size_t message_bytes, count;
    bool is_compressed;
    struct skein_stream *sender;
};

static void
send_burst(void *arg)
{
    static const uint8_t zeros[20000];
    const struct burst *burst = arg;
    int window_bits = burst->is_compressed && ws_deflate_available() ? 15 : 0;
    struct bytes frame =
        ws_frame_encode(WS_FINAL | WS_BINARY, zeros, burst->message_bytes, zeros, window_bits);
    char *all = mem_alloc(frame.count * burst->count);
    for (size_t i = 0; i < burst->count; i++)
        memcpy(all + i * frame.count, frame.data, frame.count);
    EXPECT(skein_stream_write(burst->sender, all, frame.count * burst->count, soon()) == 0);
    mem_free(all);
    bytes_unref(&frame);
}

/* One client's burst must not make the server disconnect another that reads at full speed. */
static void
broadcast_of_a_burst(void)
{
    static char input[256 << 10];
    struct burst bursts[] = {{20, 20000, false}, {1000, 600, true}, {20000, 30, true}};
    struct skein_ws_group *room = skein_ws_group_open();
    REQUIRE(skein_http_route(rig.router, "GET", "/chat", chat, room) == 0);
    rig_start();
    for (unsigned i = 0; i < BASE_COUNT_OF(bursts); i++) {
        struct burst *burst = &bursts[i];
        struct skein_stream *member = rig_connect("GET /chat?listen HTTP/1.1\r\n" WEBSOCKET "\r\n");
        burst->sender = rig_connect("GET /chat HTTP/1.1\r\n" WEBSOCKET
                                    "Sec-WebSocket-Extensions: permessage-deflate\r\n\r\n");
        WAIT_UNTIL(rig.count == 2 * (i + 1));
        struct skein_scope scope;
        skein_scope_init(&scope);
        REQUIRE(skein_spawn(&scope, "sender", send_burst, burst, SKEIN_STACK_SMALL) == 0);
        size_t bytes = 0, total_bytes = burst->count * burst->message_bytes;
        ssize_t n = 1;
        while (bytes < total_bytes &&
               (n = skein_stream_read(member, input, sizeof(input), soon())) > 0)
            bytes += (size_t)n;
        EXPECT(n > 0 && skein_ws_group_dropped_count(room) == 0);
        skein_scope_join(&scope);
        skein_stream_close(member);
        skein_stream_close(burst->sender);
        WAIT_UNTIL(rig.done_count == rig.count);
    }
    skein_ws_group_close(room);
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"requests", requests, ONLY_H1},
        {"cut_body_without_framing", cut_body_without_framing, ONLY_H1 | ON_KERNEL},
        {"reset_under_tls", reset_under_tls, ONLY_H1 | ON_KERNEL | ALL_TRANSPORTS},
        {"departure", departure, ONLY_H1 | IN_SIMULATOR},
        {"broadcast_of_a_burst", broadcast_of_a_burst, ONLY_H1 | ON_KERNEL},
        {"sizes", sizes, ONLY_H1},
        {"byte_by_byte", byte_by_byte, ONLY_H1 | IN_SIMULATOR},
        {"continue_is_sent_on_demand", continue_is_sent_on_demand, ONLY_H1},
        {"slow_senders", slow_senders, ONLY_H1 | IN_SIMULATOR},
        {"reset_flood", reset_flood, ONLY_H2 | IN_SIMULATOR},
        {"ordinary_cancellations", ordinary_cancellations, ONLY_H2 | IN_SIMULATOR},
        {"clients_leave_a_reserve", clients_leave_a_reserve, ONLY_H2 | IN_SIMULATOR},
        {"stalled_responses_give_way", stalled_responses_give_way, ONLY_H2 | IN_SIMULATOR},
        {"drained_connection", drained_connection, ONLY_H2 | IN_SIMULATOR},
        {"request_while_goaway_waits", request_while_goaway_waits, ONLY_H2 | IN_SIMULATOR},
        {"resets_spare_earlier_streams", resets_spare_earlier_streams, ONLY_H2 | IN_SIMULATOR},
#ifdef __linux__
        {"last_response_to_a_slow_client", last_response_to_a_slow_client, ONLY_H2 | ON_KERNEL},
#endif
        {"header_bomb", header_bomb, ONLY_H2 | IN_SIMULATOR},
        {"frames_for_closed_streams", frames_for_closed_streams, ONLY_H2 | IN_SIMULATOR},
        {"a_malformed_request_ends_only_its_stream", a_malformed_request_ends_only_its_stream,
         ONLY_H2 | IN_SIMULATOR},
        {"cancelled_downloads_end_no_other_request", cancelled_downloads_end_no_other_request,
         ONLY_H2 | ON_KERNEL},
        {"stalled_frames", stalled_frames, ONLY_H2 | IN_SIMULATOR},
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
