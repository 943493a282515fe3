/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: slow, long and abandoned requests harm no others. Each case fills something that requests
 * share, and checks that a quick request is served, or meets the limit that the manual states. */
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "core/io/work.h"
#include "skein/file.h"
#include "skein/http_proxy.h"
#include "tests/http/fixture.h"

#define GET(target) rig_fetch("GET", target, NULL, NULL)
#define TIMEOUT_NS (5 * SECOND_NS)

static const char *const addresses[] = {"10.0.0.1:8001", "10.0.0.1:8002"};

static struct backend_state {
    struct skein_http_server *server;
    unsigned begun_count, held_count, quick_count, written_bytes;
    bool is_frozen;
} backends[2];
static struct skein_http_proxy *proxy;

static void
pause_for(uint64_t ns)
{
    (void)skein_sleep(skein_deadline_in(ns));
}

/* /slow never answers, and /stream goes quiet after its head. */
static int
serve_backend(struct skein_http_exchange *x, void *arg)
{
    struct backend_state *backend = arg;
    const char *body, *type = skein_http_query(x, "type");
    size_t bytes;
    backend->begun_count++;
    int rc = skein_http_body(x, &body, &bytes, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    backend->written_bytes += (unsigned)bytes;
    if (strstr(skein_http_path(x), "/quick") && !backend->is_frozen) {
        backend->quick_count++;
        return skein_http_reply_text(x, 200, "quick");
    }
    if (strcmp(skein_http_path(x), "/late") == 0) {
        pause_for(SECOND_NS);
        return skein_http_reply_text(x, 200, "late");
    }
    if (strcmp(skein_http_path(x), "/stream") == 0) {
        skein_http_set_header(x, "Content-Type", type ? type : "text/event-stream");
        rc = skein_http_write(x, "\n", 1, SKEIN_NEVER);
    }
    backend->held_count++;
    if (rc == 0)
        rc = skein_http_wait_gone(x, SKEIN_NEVER);
    backend->held_count--;
    skein_http_abort(x, SKEIN_HTTP_RESET_CANCEL);
    return rc;
}

static void
start_backend(size_t index)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = addresses[index];
    options.name = addresses[index];
    options.handler = serve_backend;
    options.arg = &backends[index];
    REQUIRE(skein_http_server_start(&backends[index].server, &options, NULL) == 0);
}

static void
stop_backend(size_t index)
{
    skein_http_server_stop(backends[index].server, 0);
    backends[index].server = NULL;
}

static struct skein_http_client_options
backend_options(uint32_t count)
{
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    options.protocol = rig.version == 20 ? SKEIN_HTTP_2 : SKEIN_HTTP_1;
    options.backends = addresses;
    options.backend_count = count;
    return options;
}

static void
start_proxy(struct skein_http_client_options client, const struct skein_http_proxy_options *wanted,
            uint64_t timeout_ns)
{
    struct skein_http_proxy_options options =
        wanted ? *wanted : (struct skein_http_proxy_options){0};
    options.url = "http://backend";
    options.timeout_ns = timeout_ns;
    options.client = &client;
    memset(backends, 0, sizeof(backends));
    for (uint32_t i = 0; i < client.backend_count; i++)
        start_backend(i);
    REQUIRE(skein_http_proxy_open(&proxy, &options, NULL) == 0);
    REQUIRE(skein_http_route(rig.router, NULL, "/*", skein_http_proxy_pass, proxy) == 0);
    rig.client_options.pool.conn_count_max = 4000;
    rig_start();
}

/* The rig's client then talks to the backend itself. */
static void
start_direct(void)
{
    memset(backends, 0, sizeof(backends));
    proxy = NULL;
    start_backend(0);
    rig.client_options.backends = addresses;
    rig.client_options.backend_count = 1;
    rig_start();
}

static void
stop(void)
{
    skein_http_server_stop(rig.server, 0);
    rig.server = NULL;
    stop_backend(0);
    stop_backend(1);
    skein_http_proxy_close(proxy);
}

static struct skein_http_exchange *
send_only(const char *target)
{
    struct skein_http_exchange *x = rig_begin("GET", target);
    EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
    return x;
}

static void
close_all(struct skein_http_exchange **open, size_t count)
{
    for (size_t i = 0; i < count; i++)
        skein_http_close(open[i]);
}

static void
expect_quick(unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        FINISH(GET("/quick"), 200, "quick");
}

/* ---- circuit breakers ---- */

static void
fail_many(void)
{
    for (int i = 0; i < 40; i++)
        skein_http_close(GET("/quick"));
}

static void
only_backend_is_never_refused(void)
{
    start_proxy(backend_options(1), NULL, 0);
    stop_backend(0);
    fail_many();
    FINISH(GET("/quick"), 502, NULL);
    start_backend(0);
    struct skein_http_exchange *stream = GET("/stream");
    EXPECT(stream && skein_http_status(stream) == 200);
    expect_quick(10);
    skein_http_close(stream);
    stop();
}

static void
last_backend_is_never_refused(void)
{
    start_proxy(backend_options(2), NULL, 0);
    stop_backend(0);
    for (int i = 0; i < 300; i++) { /* its breaker stays open ever longer */
        expect_quick(1);
        pause_for(100 * MS_NS);
    }
    start_backend(0);
    stop_backend(1);
    pause_for(50 * MS_NS);
    expect_quick(10);
    stop();
}

static void
expect_failing_fast(void)
{
    stop_backend(0);
    fail_many();
    start_backend(0);
    FINISH(GET("/quick"), 502, NULL);
    EXPECT(backends[0].begun_count == 0);
    pause_for(2 * SECOND_NS);
    expect_quick(10);
    stop();
}

static void
proxy_fails_fast_if_asked(void)
{
    struct skein_http_proxy_options wanted = SKEIN_HTTP_PROXY_OPTIONS_INIT;
    struct skein_http_client_options client = backend_options(1);
    wanted.fail_fast = true;
    client.pool.retry.attempt_count_max = 1;
    start_proxy(client, &wanted, 0);
    expect_failing_fast();
}

static void
changed_breaker_does_not_fail_fast(void)
{
    struct skein_http_client_options client = backend_options(1);
    client.pool.breaker.open_ns = 2 * SECOND_NS;
    client.pool.retry.attempt_count_max = 1;
    start_proxy(client, NULL, 0);
    stop_backend(0);
    fail_many();
    start_backend(0);
    expect_quick(10);
    stop();
}

static void
trial_ends_with_the_head(void)
{
    struct skein_http_exchange *streams[5];
    start_direct();
    stop_backend(0);
    fail_many();
    FINISH(GET("/quick"), -SKEIN_EBUSY, NULL);
    start_backend(0);
    pause_for(2 * SECOND_NS);
    for (size_t i = 0; i < BASE_COUNT_OF(streams); i++)
        EXPECT((streams[i] = GET("/stream")) != NULL);
    expect_quick(10);
    close_all(streams, BASE_COUNT_OF(streams));
    stop();
}

static void
slow_route_opens_no_breaker(void)
{
    struct skein_http_exchange *slow[120];
    struct skein_http_client_options client = backend_options(2);
    client.pool.balancer = SKEIN_BALANCER_ROUND_ROBIN;
    start_proxy(client, NULL, TIMEOUT_NS);
    /* All the timeouts fall on one backend, while the other is seen to answer. */
    for (size_t i = 0; i < BASE_COUNT_OF(slow); i++) {
        slow[i] = send_only("/slow");
        WAIT_UNTIL(backends[0].held_count + backends[1].held_count == i + 1);
        expect_quick(1);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(slow); i++)
        FINISH(slow[i], 504, NULL);
    backends[0].quick_count = backends[1].quick_count = 0;
    expect_quick(10);
    EXPECT(backends[0].quick_count > 0 && backends[1].quick_count > 0);
    stop();
}

static void
frozen_backend_is_left_out(void)
{
    struct skein_http_exchange *sent[80];
    struct skein_http_client_options client = backend_options(2);
    char target[32];
    client.pool.balancer = SKEIN_BALANCER_ROUND_ROBIN;
    start_proxy(client, NULL, TIMEOUT_NS);
    backends[0].is_frozen = true;
    for (size_t i = 0; i < BASE_COUNT_OF(sent); i++) {
        snprintf(target, sizeof(target), "/quick/%zu", i);
        sent[i] = send_only(target);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(sent); i++)
        EXPECT(skein_http_await(sent[i], soon()) >= 200);
    close_all(sent, BASE_COUNT_OF(sent));
    EXPECT(backends[0].begun_count == BASE_COUNT_OF(sent) / 2);
    expect_quick(10);
    stop();
}

/* ---- clients that leave ---- */

static void
backend_learns_that_the_client_left(void)
{
    static const char *const targets[] = {"/slow", "/stream", "/stream?type=application/x-ndjson"};
    start_proxy(backend_options(1), NULL, 3600 * SECOND_NS);
    for (size_t i = 0; i < 3 * BASE_COUNT_OF(targets); i++) {
        struct skein_http_exchange *x = rig_begin(i % 3 ? "POST" : "GET", targets[i / 3]);
        if (i % 3 == 2) { /* a streamed body */
            EXPECT(skein_http_write(x, "a", 1, soon()) == 0);
            pause_for(SECOND_NS);
        }
        EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
        pause_for(SECOND_NS);
        EXPECT(backends[0].held_count == 1);
        skein_http_close(x);
        pause_for(3 * SECOND_NS);
        EXPECT(backends[0].held_count == 0);
    }
    stop();
}

/* The writes wait for the only connection until long after their clients have left. */
static void
write_of_a_departed_client_is_delivered(void)
{
    static char large[100000];
    struct skein_http_client_options client = backend_options(1);
    start_proxy(client, &(struct skein_http_proxy_options){.conn_count_max = 1}, 0);
    struct skein_http_exchange *holder = GET("/stream");
    skein_stream_close(rig_connect("GET /quick HTTP/1.1\r\nHost: a\r\n\r\n"));
    skein_stream_close(
        rig_connect("PUT /slow HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc"));
    struct skein_stream *upload =
        rig_connect("POST /slow HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\n");
    pause_for(10 * SECOND_NS);
    skein_http_close(holder);
    EXPECT(skein_stream_write(upload, large, sizeof(large), soon()) == 0);
    skein_stream_close(upload);
    pause_for(20 * SECOND_NS);
    EXPECT(backends[0].written_bytes == 3 + sizeof(large));
    EXPECT(backends[0].quick_count == 0 && backends[0].held_count == 0);
    stop();
}

#define H2_PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
/* The frames of "POST /slow" on the stream @id, with three bytes of its body. */
#define H2_POST(id, data_flags)                     \
    "\0\0\14\1\4\0\0\0" id "\x83\x86\4\5/slow\1\1z" \
    "\0\0\3\0" data_flags "\0\0\0" id "xyz"

/* Of four requests, the last is incomplete. The connection closes at once, or a while later. */
static void
writes_outlive_an_http2_connection(void)
{
    static const char frames[] =
        H2_PREFACE H2_POST("\1", "\1") H2_POST("\3", "\1") H2_POST("\5", "\1") H2_POST("\7", "\0");
    struct skein_http_client_options client = backend_options(1);
    client.protocol = SKEIN_HTTP_1;
    start_proxy(client, &(struct skein_http_proxy_options){.conn_count_max = 1}, 0);
    for (unsigned i = 0; i < 2; i++) {
        struct skein_http_exchange *holder = GET("/stream");
        struct skein_stream *stream = rig_connect("");
        EXPECT(skein_stream_write(stream, frames, sizeof(frames) - 1, soon()) == 0);
        if (i == 1)
            pause_for(SECOND_NS);
        EXPECT(skein_stream_shutdown(stream, soon()) == 0);
        pause_for(10 * SECOND_NS);
        skein_stream_close(stream);
        skein_http_close(holder);
        pause_for(10 * SECOND_NS);
        EXPECT(backends[0].written_bytes == (i + 1) * 9 && backends[0].held_count == 0);
    }
    /* The server's stop does not wait for a delivery. */
    struct skein_http_exchange *holder = GET("/stream");
    struct skein_stream *stream = rig_connect("");
    EXPECT(skein_stream_write(stream, frames, sizeof(frames) - 1, soon()) == 0);
    pause_for(SECOND_NS);
    skein_stream_close(stream);
    pause_for(SECOND_NS);
    uint64_t until_ns = skein_deadline_in(SECOND_NS);
    stop();
    EXPECT(skein_now_ns() < until_ns);
    skein_http_close(holder);
}

static const char *
ask_half_closed(void)
{
    struct skein_stream *stream = rig_connect("GET /late HTTP/1.1\r\nHost: a\r\n\r\n");
    EXPECT(skein_stream_shutdown(stream, soon()) == 0);
    return rig_read_all(stream);
}

static void
half_closed_client_is_probed(void)
{
    start_proxy(backend_options(1), NULL, 0);
    const char *late = ask_half_closed();
    EXPECT(strncmp(late, "HTTP/1.1 200 OK\r\n", 17) == 0 && strstr(late, "\r\n\r\nlate"));
    /* This one waits until the probes have no bytes left. */
    struct skein_stream *slow = rig_connect("GET /slow HTTP/1.1\r\nHost: a\r\n\r\n");
    EXPECT(skein_stream_shutdown(slow, soon()) == 0);
    pause_for(60 * SECOND_NS);
    EXPECT(strncmp(rig_read_all(slow), "HTTP/1.1 504 ", 13) == 0);
    /* Neither a pipelined request nor the next one is lost to the watch. */
    struct skein_stream *stream = rig_connect("GET /late HTTP/1.1\r\nHost: a\r\n\r\n");
    static const char next[] = "GET /quick HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    pause_for(SECOND_NS / 2);
    EXPECT(skein_stream_write(stream, next, strlen(next), soon()) == 0);
    const char *text = rig_read_all(stream);
    EXPECT(strstr(text, "\r\nlate") && strstr(text, "\r\nquick"));
    FINISH(GET("/late"), 200, "late");
    FINISH(GET("/late"), 200, "late");
    stop();
}

static void
half_closed_client_is_served_if_asked(void)
{
    struct skein_http_proxy_options wanted = SKEIN_HTTP_PROXY_OPTIONS_INIT;
    wanted.serve_half_closed = true;
    start_proxy(backend_options(1), &wanted, 0);
    EXPECT(strstr(ask_half_closed(), "\r\n\r\nlate"));
    stop();
}

/* ---- pools, streams, connections and memory ---- */

/* On HTTP/2 they also exceed `stream_count_max` of both servers. */
static void
long_requests_leave_room_in_the_proxy(void)
{
    static struct skein_http_exchange *open[1100];
    start_proxy(backend_options(1), NULL, 3600 * SECOND_NS);
    for (size_t i = 0; i < BASE_COUNT_OF(open); i++)
        open[i] = send_only(i % 10 ? "/stream" : "/slow");
    pause_for(5 * SECOND_NS);
    REQUIRE(backends[0].held_count == BASE_COUNT_OF(open));
    expect_quick(3);
    close_all(open, BASE_COUNT_OF(open));
    stop();
}

static void
expect_limit_of_64(struct skein_http_client_options client, uint32_t own_count_max)
{
    struct skein_http_exchange *open[70];
    start_proxy(client, &(struct skein_http_proxy_options){.conn_count_max = own_count_max}, 0);
    for (size_t i = 0; i < BASE_COUNT_OF(open); i++)
        open[i] = send_only("/slow");
    pause_for(SECOND_NS);
    EXPECT(backends[0].held_count == 64);
    close_all(open, BASE_COUNT_OF(open));
    stop();
}

static void
proxy_obeys_its_limit(void)
{
    expect_limit_of_64(backend_options(1), 64);
}

static void
proxy_obeys_the_limit_of_its_pool(void)
{
    struct skein_http_client_options client = backend_options(1);
    client.pool.conn_count_max = 64;
    expect_limit_of_64(client, 0);
}

static int
fetch_briefly(const char *target)
{
    struct skein_http_exchange *x = NULL;
    struct skein_http_request request = {.url = rig_url(target)};
    int rc = skein_http_fetch(rig.client, &request, &x, skein_deadline_in(TIMEOUT_NS));
    if (rc == 0)
        rc = skein_http_status(x);
    skein_http_close(x);
    return rc;
}

/* Those who wait for a connection time out, which is not held against the server. */
static void
full_pool_of_a_client_is_a_limit(void)
{
    struct skein_http_exchange *open[64];
    start_direct();
    for (size_t i = 0; i < BASE_COUNT_OF(open); i++)
        open[i] = GET("/stream");
    for (int i = 0; i < 25; i++)
        EXPECT(fetch_briefly("/quick") == -SKEIN_ETIMEDOUT);
    skein_http_close(open[0]);
    expect_quick(3);
    close_all(open + 1, BASE_COUNT_OF(open) - 1);
    stop();
}

static void
connections_of_a_server_are_a_limit(void)
{
    struct skein_http_exchange *open[4];
    rig.server_options.connection_count_max = BASE_COUNT_OF(open);
    start_proxy(backend_options(1), NULL, 0);
    for (size_t i = 0; i < BASE_COUNT_OF(open); i++)
        open[i] = GET("/stream");
    EXPECT(fetch_briefly("/quick") == -SKEIN_ETIMEDOUT);
    skein_http_close(open[0]);
    expect_quick(3);
    close_all(open + 1, BASE_COUNT_OF(open) - 1);
    stop();
}

/* By default, a shard's memory holds an event stream on each of its connections. */
static void
event_streams_fit_the_memory_of_a_server(void)
{
    struct skein_http_exchange *open[100];
    rig.server_options.memory_bytes_max /= rig.server_options.connection_count_max;
    rig.server_options.memory_bytes_max *= BASE_COUNT_OF(open);
    start_proxy(backend_options(1), NULL, 0);
    for (size_t i = 0; i < BASE_COUNT_OF(open); i++)
        EXPECT((open[i] = GET("/stream")) && skein_http_status(open[i]) == 200);
    expect_quick(3);
    close_all(open, BASE_COUNT_OF(open));
    stop();
}

/* ---- helper threads ---- */

static atomic_uint started_count;
static atomic_bool is_released;

static int64_t
block(void *arg)
{
    started_count++;
    while (!is_released)
        usleep(1000);
    return 7;
}

static int64_t
count_start(void *arg)
{
    started_count++;
    return 7;
}

static void
block_user_thread(void *arg)
{
    EXPECT(skein_work(block, NULL) == 7);
}

static void
block_statement_thread(void *arg)
{
    int reason;
    EXPECT(work_statement(block, NULL, NULL, &reason, SKEIN_NEVER) == 7);
}

static void
fill_threads(void (*blocker)(void *arg), unsigned running_count)
{
    for (int i = 0; i < 6; i++)
        rig_spawn(blocker, NULL);
    WAIT_UNTIL(started_count == running_count);
}

static void
blocked_work_leaves_other_threads(void)
{
    struct skein_stat stat;
    int reason;
    started_count = 0;
    is_released = false;
    fill_threads(block_user_thread, 2);
    EXPECT(work_statement(count_start, NULL, NULL, &reason, soon()) == 7);
    fill_threads(block_statement_thread, 5);
    if (EXPECT(work_until(count_start, NULL, NULL, &reason, soon()) == 7))
        EXPECT(skein_file_stat("/", &stat) == 0);
    is_released = true;
    skein_scope_join(&rig.fibers);
}

static void
work_until_cancelled(void *arg)
{
    rig.count++;
    EXPECT(skein_work_until(count_start, NULL, SKEIN_NEVER) == -SKEIN_ECANCELED);
    EXPECT(skein_work_until(count_start, NULL, SKEIN_NEVER) == -SKEIN_ECANCELED);
}

/* No work begins at once in the simulator, so there it needs no queue to wait in. */
static void
abandoned_work_does_not_start(void)
{
    struct skein_scope callers;
    started_count = 0;
    is_released = false;
    EXPECT(skein_work_until(count_start, NULL, skein_now_ns()) == -SKEIN_ETIMEDOUT);
    if (!rig.simulated)
        fill_threads(block_user_thread, 2);
    unsigned count = started_count;
    EXPECT(skein_work_until(count_start, NULL, skein_deadline_in(rig.simulated ? 1 : MS_NS)) ==
           -SKEIN_ETIMEDOUT);
    skein_scope_init(&callers);
    REQUIRE(skein_spawn(&callers, "caller", work_until_cancelled, NULL, SKEIN_STACK_SMALL) == 0);
    while (rig.count == 0)
        skein_yield();
    skein_scope_cancel(&callers);
    skein_scope_join(&callers);
    EXPECT(started_count == count);
    /* The plain form runs in any case. */
    skein_scope_cancel(&rig.fibers);
    is_released = true;
    skein_scope_join(&rig.fibers);
    EXPECT(started_count == (rig.simulated ? 0 : 6));
    EXPECT(skein_work_until(count_start, NULL, soon()) == 7);
}

int
main(int argc, char **argv)
{
#define CASE(name, flags)  \
    {                      \
#name, name, flags \
    }
    static const struct rig_case cases[] = {
        CASE(only_backend_is_never_refused, IN_SIMULATOR),
        CASE(last_backend_is_never_refused, IN_SIMULATOR),
        CASE(proxy_fails_fast_if_asked, IN_SIMULATOR),
        CASE(changed_breaker_does_not_fail_fast, IN_SIMULATOR),
        CASE(trial_ends_with_the_head, IN_SIMULATOR),
        CASE(slow_route_opens_no_breaker, IN_SIMULATOR),
        CASE(frozen_backend_is_left_out, IN_SIMULATOR | ONLY_H1),
        CASE(backend_learns_that_the_client_left, IN_SIMULATOR),
        CASE(write_of_a_departed_client_is_delivered, IN_SIMULATOR | ONLY_H1),
        CASE(writes_outlive_an_http2_connection, IN_SIMULATOR | ONLY_H2),
        CASE(half_closed_client_is_probed, IN_SIMULATOR | ONLY_H1),
        CASE(half_closed_client_is_served_if_asked, IN_SIMULATOR | ONLY_H1),
        CASE(long_requests_leave_room_in_the_proxy, IN_SIMULATOR),
        CASE(proxy_obeys_its_limit, IN_SIMULATOR | ONLY_H1),
        CASE(proxy_obeys_the_limit_of_its_pool, IN_SIMULATOR | ONLY_H1),
        CASE(full_pool_of_a_client_is_a_limit, IN_SIMULATOR | ONLY_H1),
        CASE(connections_of_a_server_are_a_limit, IN_SIMULATOR | ONLY_H1),
        CASE(event_streams_fit_the_memory_of_a_server, IN_SIMULATOR),
        CASE(blocked_work_leaves_other_threads, ON_KERNEL | ONLY_H1),
        CASE(abandoned_work_does_not_start, ONLY_H1),
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
