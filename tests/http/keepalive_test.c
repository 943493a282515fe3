/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: both sides notice a vanished peer and keep a quiet one, within gRPC's ping policy; old
 * connections are replaced; and WebSockets are told to go away. */
#include "skein/file.h"
#include "skein/tls.h"
#include "skein/websocket.h"
#include "tests/http/fixture.h"

enum { FRAME_SETTINGS = 4, FRAME_PING = 6, FLAG_ACK = 1 };

/* A link between the client and the server that counts the client's probes, and can be cut. */
static struct wire {
    struct skein_stream *near, *far;
    bool cut;
    unsigned ping_count, settings_count;
} wire;

static void
carry_frames(void *arg)
{
    static uint8_t frame[9 + 16384];
    int rc = skein_stream_read_all(wire.near, frame, 24, SKEIN_NEVER);
    for (size_t bytes = 24; rc == 0;) {
        if (!wire.cut && skein_stream_write(wire.far, frame, bytes, SKEIN_NEVER) < 0)
            break;
        if (skein_stream_read_all(wire.near, frame, 9, SKEIN_NEVER) < 0)
            break;
        wire.ping_count += frame[3] == FRAME_PING && !(frame[4] & FLAG_ACK);
        wire.settings_count += frame[3] == FRAME_SETTINGS && !(frame[4] & FLAG_ACK);
        bytes = 9 + (size_t)(frame[1] << 8 | frame[2]);
        rc = skein_stream_read_all(wire.near, frame + 9, bytes - 9, SKEIN_NEVER);
    }
    if (!wire.cut)
        (void)!skein_stream_shutdown(wire.far, SKEIN_NEVER);
}

static void
carry_both_ways(void *arg)
{
    struct skein_scope scope;
    char data[4096];
    skein_scope_init(&scope);
    REQUIRE(skein_spawn(&scope, "frames", carry_frames, NULL, SKEIN_STACK_SMALL) == 0);
    for (ssize_t n; (n = skein_stream_read(wire.far, data, sizeof(data), SKEIN_NEVER)) > 0;)
        if (!wire.cut)
            (void)!skein_stream_write(wire.near, data, (size_t)n, SKEIN_NEVER);
    skein_scope_join(&scope);
    skein_stream_close(wire.near);
    skein_stream_close(wire.far);
}

static int
connect_link(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    REQUIRE(skein_stream_pipe(ends, 0) == 0);
    wire = (struct wire){.near = ends[1], .far = rig_connect("")};
    rig_spawn(carry_both_ways, NULL);
    *out_stream = ends[0];
    return 0;
}

static int
hang(struct skein_http_exchange *x, void *arg)
{
    rig.count++;
    int rc = skein_sleep(SKEIN_NEVER);
    rig.done_count++;
    return rc;
}

static struct skein_http_exchange *
begin_hanging(void)
{
    struct skein_http_exchange *x = rig_begin("GET", "/hang");
    EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
    return x;
}

static void
expect_elapsed(uint64_t begun_ns, uint64_t seconds_min, uint64_t seconds_max)
{
    uint64_t seconds = (skein_now_ns() - begun_ns) / SECOND_NS;
    if (!EXPECT(seconds >= seconds_min && seconds <= seconds_max))
        fprintf(stderr, "    took %u s\n", (unsigned)seconds);
}

static void
vanished_peers(void)
{
    rig_route("GET", "/hang", hang);
    rig.client_options.connect = connect_link;
    rig_start();
    struct skein_http_exchange *x = begin_hanging();
    WAIT_UNTIL(rig.count == 1);
    uint64_t begun_ns = skein_now_ns();
    wire.cut = true;
    EXPECT(skein_http_await(x, soon()) == -ECONNRESET);
    expect_elapsed(begun_ns, 79, 83);
    skein_http_close(x);
    WAIT_UNTIL(rig.done_count == 1);
    expect_elapsed(begun_ns, 94, 100);
}

static void
quiet_peers(void)
{
    rig_route("GET", "/hang", hang);
    rig.client_options.connect = connect_link;
    rig.client_options.ping_ns = 10 * SECOND_NS;
    rig.client_options.ping_timeout_ns = rig.server_options.ping_timeout_ns = SECOND_NS;
    rig.server_options.ping_ns = 25 * SECOND_NS;
    rig_start();
    struct skein_http_exchange *quiet = begin_hanging();
    for (int i = 0; i < 10; i++) {
        struct skein_http_exchange *x = begin_hanging();
        EXPECT(skein_http_await(x, skein_deadline_in(SECOND_NS)) == -SKEIN_ETIMEDOUT);
        skein_http_close(x);
    }
    EXPECT(skein_http_await(quiet, skein_deadline_in(600 * SECOND_NS)) == -SKEIN_ETIMEDOUT);
    EXPECT(rig.done_count == 10 && wire.ping_count == 1 && wire.settings_count > 50);
    /* Data from the server allows another ping. */
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    WAIT_UNTIL(wire.ping_count == 2);
    skein_http_close(quiet);
}

static int
begin_and_hang(struct skein_http_exchange *x, void *arg)
{
    int rc = skein_http_write(x, NULL, 0, soon());
    return rc < 0 ? rc : hang(x, arg);
}

static void
give_up_a_request(void)
{
    struct skein_http_exchange *x = begin_hanging();
    EXPECT(skein_http_await(x, skein_deadline_in(SECOND_NS)) == -SKEIN_ETIMEDOUT);
    skein_http_close(x);
}

/* A request that could go elsewhere fails soon, while a stream gets all of `ping_timeout_ns`. */
static void
timeout_beside_a_stream(void)
{
    char byte;
    rig_route("GET", "/hang", hang);
    rig_route("GET", "/stream", begin_and_hang);
    rig.client_options.connect = connect_link;
    rig_start();
    struct skein_http_exchange *stream = rig_fetch("GET", "/stream", NULL, NULL);
    wire.cut = true;
    struct skein_http_exchange *waiting = begin_hanging();
    give_up_a_request();
    uint64_t begun_ns = skein_now_ns();
    EXPECT(skein_http_await(waiting, soon()) == -ECONNRESET);
    EXPECT(skein_http_reset_code(waiting) == 0);
    expect_elapsed(begun_ns, 4, 6);
    skein_http_close(waiting);
    EXPECT(skein_http_read(stream, &byte, 1, soon()) == -ECONNRESET);
    expect_elapsed(begun_ns, 19, 22);
    skein_http_close(stream);
}

static int
note_connection(struct skein_http_exchange *x, void *arg)
{
    struct skein_endpoint peer;
    EXPECT(skein_http_peer(x, &peer) == 0);
    rig.count += peer.addr.port != rig.done_count;
    rig.done_count = peer.addr.port;
    return 0;
}

static void
expect_replaced_every_ten_seconds(void)
{
    rig_route("POST", "/port", note_connection);
    rig_start();
    for (int i = 0; i < 200; i++) {
        FINISH(rig_fetch("POST", "/port", NULL, NULL), 200, "");
        (void)skein_sleep(skein_deadline_in(SECOND_NS / 2));
    }
    EXPECT(rig.count >= 8 && rig.count <= 12);
}

static const char *announced;

static void
announce_timeout(void *stream)
{
    char request[1024], reply[200];
    int bytes =
        snprintf(reply, sizeof(reply),
                 "HTTP/1.1 200 OK\r\nKeep-Alive: %s\r\nContent-Length: 0\r\n\r\n", announced);
    rig.count++;
    while (skein_stream_read(stream, request, sizeof(request), skein_deadline_in(60 * SECOND_NS)) >
           0)
        EXPECT(skein_stream_write(stream, reply, (size_t)bytes, SKEIN_NEVER) == 0);
    skein_stream_close(stream);
}

static int
connect_announcer(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    REQUIRE(skein_stream_pipe(ends, 0) == 0);
    rig_spawn(announce_timeout, ends[1]);
    *out_stream = ends[0];
    return 0;
}

static void
announced_timeouts(void)
{
    static const struct {
        const char *header;
        uint64_t pause_ms;
        bool is_reused;
    } rows[] = {{"timeout=5", 3900, true},       {"timeout=5, max=100", 4100, false},
                {"timeout=1", 400, true},        {"max=9, Timeout = \"1\"", 600, false},
                {"timeout=0", 0, false},         {"timeout=-1", 9000, true},
                {"timeout=, max=1", 9000, true}, {"timeout=99999999999999999999", 9000, true}};
    rig.client_options.connect = connect_announcer;
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        announced = rows[i].header;
        rig.count = 0;
        FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "");
        (void)skein_sleep(skein_deadline_in(rows[i].pause_ms * SECOND_NS / 1000));
        FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "");
        EXPECT(rig.count == (rows[i].is_reused ? 1 : 2));
        (void)skein_sleep(skein_deadline_in(100 * SECOND_NS));
    }
}

static void
age_on_the_server(void)
{
    rig.server_options.age_ns_max = 10 * SECOND_NS;
    expect_replaced_every_ten_seconds();
}

static void
age_on_the_client(void)
{
    rig.client_options.pool.lifetime_ns_max = 10 * SECOND_NS;
    expect_replaced_every_ten_seconds();
}

static void
grace_after_the_age(void)
{
    rig_route("GET", "/hang", hang);
    rig.client_options.pool.lifetime_ns_max = 5 * SECOND_NS; /* this never cuts a request */
    rig.server_options.age_ns_max = 10 * SECOND_NS;
    rig.server_options.age_grace_ns = 30 * SECOND_NS;
    rig_start();
    uint64_t begun_ns = skein_now_ns();
    struct skein_http_exchange *x = begin_hanging();
    EXPECT(skein_http_await(x, soon()) == -ECONNRESET);
    expect_elapsed(begun_ns, 39, 41);
    skein_http_close(x);
    WAIT_UNTIL(rig.done_count == 1);
}

/* ---- WebSocket ---- */

/* Takes a second to echo a message. After the message "push" it only sends. */
static int
slow_echo(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    struct skein_ws_message m;
    struct skein_ws *ws;
    options.age_ns_max = skein_http_query(x, "age") ? 100 * SECOND_NS : 0;
    options.ignore_server_stop = skein_http_query(x, "stay") != NULL;
    int rc = skein_ws_accept(x, &options, &ws);
    if (rc < 0)
        return rc;
    while (rc == 0 && skein_ws_recv(ws, &m, SKEIN_NEVER) == 0) {
        rig.count++;
        do {
            if ((rc = skein_sleep(skein_deadline_in(SECOND_NS))) == 0)
                rc = skein_ws_send(ws, m.type, m.data, m.count, SKEIN_NEVER);
        } while (rc == 0 && strcmp(m.data, "push") == 0);
    }
    skein_ws_close(ws, skein_deadline_in(SECOND_NS));
    return 0;
}

static struct skein_ws *
connect_ws(const char *target, const char *message)
{
    char url[sizeof(rig.url)];
    struct skein_ws *ws;
    snprintf(url, sizeof(url), "ws%s", rig_url(target) + strlen("http"));
    REQUIRE(skein_ws_connect(rig.client, &(struct skein_http_request){.url = url}, NULL, &ws, NULL,
                             soon()) == 0);
    EXPECT(!message || skein_ws_send(ws, SKEIN_WS_TEXT, message, strlen(message), soon()) == 0);
    return ws;
}

/* Returns the number of messages that came first. */
static unsigned
expect_going_away(struct skein_ws *ws)
{
    struct skein_ws_message m;
    struct skein_ws_info info;
    unsigned count = 0;
    while (skein_ws_recv(ws, &m, soon()) == 0)
        count++;
    skein_ws_info(ws, &info);
    EXPECT(info.close_code == SKEIN_WS_GOING_AWAY);
    skein_ws_close(ws, soon());
    return count;
}

static void
stop_server(void *arg)
{
    skein_http_server_stop(rig.server, skein_deadline_in(60 * SECOND_NS));
    rig.server = NULL;
}

static void
count_connection_fiber(void *count, const struct skein_fiber_info *info)
{
    *(unsigned *)count += strcmp(info->name, "http-connection") == 0;
}

static bool
connections_have_fibers(void)
{
    unsigned count = 0;
    skein_fibers_visit(count_connection_fiber, &count);
    return count > 0;
}

static void
send_and_expect_hello(struct skein_stream *stream, const char *text)
{
    char answer[512] = "";
    EXPECT(skein_stream_write(stream, text, strlen(text), soon()) == 0);
    for (size_t count = 0; !strstr(answer, "hello");) {
        ssize_t n = skein_stream_read(stream, answer + count, sizeof(answer) - 1 - count, soon());
        REQUIRE(n > 0);
        count += (size_t)n;
    }
}

#define HELLO_REQUEST "GET / HTTP/1.1\r\nHost: a\r\n\r\n"

static struct skein_stream *
connect_and_idle(void)
{
    struct skein_stream *stream = rig_connect("");
    send_and_expect_hello(stream, HELLO_REQUEST);
    (void)skein_sleep(skein_deadline_in(5 * SECOND_NS));
    EXPECT(!connections_have_fibers());
    return stream;
}

/* A connection that waits without a fiber is served, timed out, replaced and drained as usual. */
static void
idle_without_a_fiber(void)
{
    rig.server_options.idle_ns = 20 * SECOND_NS;
    rig.server_options.connection_count_max = 2;
    rig_start();
    struct skein_stream *first = connect_and_idle(), *second = connect_and_idle();
    uint64_t second_ns = skein_now_ns();
    send_and_expect_hello(first, HELLO_REQUEST);
    uint64_t first_ns = skein_now_ns();
    EXPECT_TEXT(rig_read_all(second), "");
    expect_elapsed(second_ns, 14, 16);
    EXPECT_TEXT(rig_read_all(first), "");
    expect_elapsed(first_ns, 19, 21);

    first = connect_and_idle();
    second = connect_and_idle();
    uint64_t begun_ns = skein_now_ns();
    struct skein_stream *newcomer = rig_connect("");
    send_and_expect_hello(newcomer, HELLO_REQUEST);
    EXPECT_TEXT(rig_read_all(first), "");
    skein_stream_close(newcomer);
    rig_spawn(stop_server, NULL);
    EXPECT_TEXT(rig_read_all(second), "");
    skein_scope_join(&rig.fibers);
    expect_elapsed(begun_ns, 0, 1);
}

static void
idle_with_tls(void)
{
    rig.transport = TLS;
    rig_start();
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    WAIT_UNTIL(!connections_have_fibers());
    FINISH(rig_fetch("POST", "/echo", NULL, "again"), 200, "again");
    struct skein_tls_stats stats;
    skein_tls_stats_read(skein_http_server_tls(rig.server), &stats);
    EXPECT(stats.handshake_count == 1);
}

/* The head of a WebSocket's request moves to a buffer of its own size, which later requests use if
 * the handler does not upgrade. */
static void
websocket_that_is_not_accepted(void)
{
    char text[6000];
    rig_start();
    struct skein_stream *stream = rig_connect("");
    send_and_expect_hello(stream, "GET /?websocket HTTP/1.1\r\nHost: a\r\n\r\nGET / HT");
    snprintf(text, sizeof(text), "TP/1.1\r\nHost: a\r\nA: %05000d\r\n\r\n", 0);
    send_and_expect_hello(stream, text);
    send_and_expect_hello(stream, HELLO_REQUEST);
    skein_stream_close(stream);
}

static void
websockets_at_a_stop(void)
{
    rig_route("GET", "/ws", slow_echo);
    rig_start();
    struct skein_ws *idle = connect_ws("/ws", NULL), *deaf = connect_ws("/ws", NULL);
    struct skein_ws *busy = connect_ws("/ws", "work"), *pushed = connect_ws("/ws", "push");
    WAIT_UNTIL(rig.count == 2);
    uint64_t begun_ns = skein_now_ns();
    rig_spawn(stop_server, NULL);
    EXPECT(expect_going_away(idle) == 0);
    expect_elapsed(begun_ns, 0, 0);
    EXPECT(expect_going_away(busy) == 1);
    EXPECT(expect_going_away(pushed) >= 2);
    skein_scope_join(&rig.fibers);
    expect_elapsed(begun_ns, 3, 5);
    skein_ws_close(deaf, 0);
}

static void
websocket_that_stays(void)
{
    struct skein_ws_message m;
    rig_route("GET", "/ws", slow_echo);
    rig_start();
    struct skein_ws *ws = connect_ws("/ws?stay", NULL);
    rig_spawn(stop_server, NULL);
    EXPECT(skein_ws_recv(ws, &m, skein_deadline_in(50 * SECOND_NS)) == -SKEIN_ETIMEDOUT);
    skein_ws_close(ws, soon());
}

static void
websocket_age(void)
{
    rig_route("GET", "/ws", slow_echo);
    rig_start();
    uint64_t begun_ns = skein_now_ns();
    EXPECT(expect_going_away(connect_ws("/ws?age", "work")) == 1);
    expect_elapsed(begun_ns, 90, 110);
}

/* ---- slow readers ---- */

/* Only Linux reports how much data waits ahead of a ping. */
#ifdef __linux__
#define STEP_BYTES 262144
#define STEP_COUNT 6

static char step_data[STEP_BYTES];

/* A silence is noticed only in skein_ws_recv, so each step is exactly one period of `ping_ns`. */
static int
send_to_slow_reader(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    struct skein_ws_message m;
    struct skein_ws *ws;
    options.ping_ns = 20 * MS_NS;
    REQUIRE(skein_ws_accept(x, &options, &ws) == 0);
    for (unsigned i = 0; i < STEP_COUNT; i++)
        EXPECT(skein_ws_send(ws, SKEIN_WS_BINARY, step_data, STEP_BYTES, soon()) == 0);
    for (unsigned i = 0; i < STEP_COUNT / 2; i++) {
        rig.count++;
        WAIT_UNTIL(rig.done_count == rig.count);
        (void)skein_sleep(skein_deadline_in(options.ping_ns));
        EXPECT(skein_ws_recv(ws, &m, skein_now_ns()) == -SKEIN_ETIMEDOUT);
    }
    rig.count = STEP_COUNT;
    /* The peer has then taken everything, and never answers. */
    EXPECT(skein_ws_recv(ws, &m, soon()) == -ETIMEDOUT);
    skein_ws_close(ws, 0);
    rig.result = 1;
    return 0;
}

static void
websocket_ping_behind_data(void)
{
    rig_route("GET", "/ws", send_to_slow_reader);
    rig_start();
    struct skein_stream *stream = rig_connect("");
    static const char request[] =
        "GET /ws HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
    EXPECT(skein_net_set(skein_stream_socket(stream), SKEIN_SOCKET_RECV_BUFFER_BYTES, 65536) == 0);
    EXPECT(skein_stream_write(stream, request, strlen(request), soon()) == 0);
    for (; rig.done_count < STEP_COUNT; rig.done_count++) {
        WAIT_UNTIL(rig.count > rig.done_count);
        EXPECT(skein_stream_read_all(stream, step_data, STEP_BYTES, soon()) == 0);
    }
    WAIT_UNTIL(rig.result == 1);
    skein_stream_close(stream);
}

static void
carry_back(void *arg)
{
    char data[4096];
    for (ssize_t n; (n = skein_stream_read(wire.far, data, sizeof(data), SKEIN_NEVER)) > 0;)
        (void)!skein_stream_write(wire.near, data, (size_t)n, SKEIN_NEVER);
}

/* Carries the client's bytes up to a total of rig.done_count. The rest waits in its socket. */
static void
carry_as_allowed(void *listener)
{
    struct skein_scope scope;
    char data[4096];
    int handle = skein_socket_accept(*(int *)listener, NULL, soon());
    REQUIRE(handle >= 0);
    wire = (struct wire){.near = skein_stream_from_socket(handle), .far = rig_connect("")};
    skein_scope_init(&scope);
    REQUIRE(skein_spawn(&scope, "back", carry_back, NULL, SKEIN_STACK_SMALL) == 0);
    for (ssize_t n, total = 0;
         (n = skein_stream_read(wire.near, data, sizeof(data), SKEIN_NEVER)) > 0; total += n) {
        WAIT_UNTIL(total < rig.done_count);
        (void)!skein_stream_write(wire.far, data, (size_t)n, SKEIN_NEVER);
    }
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_stream_close(wire.near);
    skein_stream_close(wire.far);
}

static void
timeout_behind_an_upload(void)
{
    char address[SKEIN_ENDPOINT_TEXT_BYTES], why[128];
    const char *backend = address;
    struct skein_endpoint endpoint;
    REQUIRE(skein_net_parse("127.0.0.1:0", &endpoint, why) == 0);
    int listener = skein_net_listen(&endpoint, NULL);
    REQUIRE(skein_net_set(listener, SKEIN_SOCKET_RECV_BUFFER_BYTES, 4096) == 0);
    REQUIRE(skein_net_local(listener, &endpoint) == 0);
    skein_net_format(&endpoint, address);
    rig.client_options.backends = &backend;
    rig.client_options.backend_count = 1;
    rig.client_options.pool.connect_ns_max = 3 * SECOND_NS;
    rig_start();
    rig.done_count = 4096;
    rig_spawn(carry_as_allowed, &listener);
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    /* The upload is too small for an update of its window, which would be a sign of life. */
    struct skein_http_exchange *upload = rig_begin("POST", "/echo");
    EXPECT(skein_http_end(upload, step_data, 120000, soon()) == 0);
    give_up_a_request();
    (void)skein_sleep(skein_deadline_in(1200 * MS_NS));
    rig.done_count = 65536;
    EXPECT(skein_http_await(upload, skein_deadline_in(3 * SECOND_NS)) == -SKEIN_ETIMEDOUT);
    rig.done_count = INT32_MAX;
    FINISH(upload, 200, NULL);
    skein_close(listener);
}
#endif

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"vanished_peers", vanished_peers, ONLY_H2 | IN_SIMULATOR},
        {"quiet_peers", quiet_peers, ONLY_H2 | IN_SIMULATOR},
        {"timeout_beside_a_stream", timeout_beside_a_stream, ONLY_H2 | IN_SIMULATOR},
        {"announced_timeouts", announced_timeouts, ONLY_H1 | IN_SIMULATOR},
        {"age_on_the_server", age_on_the_server, IN_SIMULATOR},
        {"age_on_the_client", age_on_the_client, IN_SIMULATOR},
        {"grace_after_the_age", grace_after_the_age, ONLY_H2 | IN_SIMULATOR},
        {"idle_without_a_fiber", idle_without_a_fiber, ONLY_H1 | IN_SIMULATOR},
        {"idle_with_tls", idle_with_tls, ONLY_H1 | ON_KERNEL | NEEDS_TLS},
        {"websocket_that_is_not_accepted", websocket_that_is_not_accepted, ONLY_H1},
        {"websockets_at_a_stop", websockets_at_a_stop, ONLY_H1 | IN_SIMULATOR},
        {"websocket_that_stays", websocket_that_stays, ONLY_H1 | IN_SIMULATOR},
        {"websocket_age", websocket_age, ONLY_H1 | IN_SIMULATOR},
#ifdef __linux__
        {"websocket_ping_behind_data", websocket_ping_behind_data, ONLY_H1 | ON_KERNEL},
        {"timeout_behind_an_upload", timeout_behind_an_upload, ONLY_H2 | ON_KERNEL},
#endif
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
