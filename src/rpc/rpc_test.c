/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: bad requests get the right status; deadlines and cancellation reach the handler; only safe
 * calls are repeated; streams, metadata and interceptors work. All in memory, in virtual time. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <cmocka.h>

#include "base/units.h"
#include "skein/unstable/rpc.h"
#include "tests/support/rpc_calls.h"
#ifdef HAVE_JANSSON
#include <jansson.h>
#endif

#include "http/exchange.h"
#include "rpc/server.h"
#include "rpc/text.h"
#include "tests/support/check.h"
#include "tests/support/clock_world.h"

#define BYTES(literal)               \
    &(struct skein_rpc_bytes)        \
    {                                \
        literal, sizeof(literal) - 1 \
    }
#define LIMIT_BYTES 100000

static struct check check;

static struct fixture {
    struct skein_rpc_server *server;
    struct skein_http_server *http;
    struct skein_rpc_channel *channel;
    struct skein_scope serving;
    int refusal_count;        /* connections still to be refused */
    int stream_refusal_count; /* calls still to be refused unprocessed */
    int run_count, wait_result, last_code;
    struct skein_waitq news;
    bool has_news;
    const struct skein_budget *budget; /* the server's, once a chat has begun */
} s;

static const struct skein_rpc_method echo_method = {"/t.T/Echo", &skein_rpc_bytes_codec};
static const struct skein_rpc_method safe_method = {"/t.T/Safe", &skein_rpc_bytes_codec,
                                                    .idempotent = true};
static const struct skein_rpc_method chat_method = {"/t.T/Chat", &skein_rpc_bytes_codec,
                                                    .client_streams = true, .server_streams = true};

static bool
is(const void *message, const char *text)
{
    const struct skein_rpc_bytes *bytes = message;
    return bytes && pb_equal((struct pb_bytes){bytes->data, bytes->count}, pb_text(text));
}

static int
echo(struct skein_rpc_call *call, void *request, void *arg)
{
    s.run_count++;
    if (is(request, "wait"))
        return s.wait_result = skein_sleep(skein_deadline_in(1000 * SECOND_NS));
    if (is(request, "flaky") && s.run_count < 3)
        return -SKEIN_EBUSY;
    if (is(request, "stale") || is(request, "unknown"))
        return is(request, "stale") ? -SKEIN_ESTALE : -SKEIN_EUNKNOWN;
    if (is(request, "head")) {
        CHECK(&check, skein_rpc_add_metadata(call, "early", "1", 1) == 0);
        CHECK(&check, skein_rpc_send_head(call) == 0 && skein_rpc_send_head(call) == 0);
        CHECK(&check, skein_rpc_add_metadata(call, "late", "1", 1) == -SKEIN_ECLOSED);
        skein_sleep(skein_deadline_in(10 * SECOND_NS));
    }
    if (is(request, "metadata only"))
        return skein_rpc_add_metadata(call, "early", "1", 1) < 0 ? 0 : SKEIN_RPC_NOT_FOUND;
    if (is(request, "trailers") || is(request, "head, and trailers")) {
        if (!is(request, "trailers"))
            CHECK(&check, skein_rpc_add_metadata(call, "early", "1", 1) == 0);
        CHECK(&check, skein_rpc_add_trailer(call, "request-id", "5", 1) == 0);
        CHECK(&check, skein_rpc_add_trailer(call, "cost", "7", 1) == 0);
        return skein_rpc_fail(call, SKEIN_RPC_ABORTED, "busy");
    }
    if (is(request, "details")) {
        static const char details[60000];
        CHECK(&check, skein_rpc_add_metadata(call, "a-bin", details, 60000) == -SKEIN_ETOOBIG);
        CHECK(&check, skein_rpc_add_trailer(call, "a-bin", details, 48800) == 0);
        CHECK(&check, skein_rpc_add_trailer(call, "b-bin", details, 1000) == -SKEIN_ETOOBIG);
        return skein_rpc_fail(call, SKEIN_RPC_ABORTED, "%1000s", "has no room either");
    }
    if (is(request, "pieces") || is(request, "cut short")) {
        CHECK(&check, skein_rpc_send_piece(call, "p", 1, UINT32_MAX) == -SKEIN_ETOOBIG);
        CHECK(&check, skein_rpc_send_piece(call, "pi", 2, 4) == 0);
        CHECK(&check, skein_rpc_send_piece(call, "ec", 2, 3) == -SKEIN_EINVALID);
        CHECK(&check, skein_rpc_send(call, request) == -SKEIN_EINVALID);
        return is(request, "pieces") ? skein_rpc_send_piece(call, "eces", 4, 0) : 0;
    }
    if (is(request, "piece")) {
        CHECK(&check, skein_rpc_send_piece(call, "piece", 5, 0) == 0);
        CHECK(&check, skein_rpc_send_piece(call, "again", 5, 0) == -SKEIN_EINVALID);
        return 0;
    }
    if (is(request, "fail"))
        return skein_rpc_fail(call, SKEIN_RPC_ABORTED, " 100%%\r\nx: \xc3\xa9 ");
    return is(request, "mute") ? SKEIN_RPC_OK : skein_rpc_send(call, request);
}

static int
chat(struct skein_rpc_call *call, void *request, void *arg)
{
    void *message;
    s.budget = skein_rpc_exchange(call)->budget;
    int rc = skein_rpc_send(call, BYTES("hello"));
    while (rc == 0 && (rc = skein_rpc_recv(call, &message)) == 1)
        rc = skein_rpc_send(call, message);
    return s.wait_result = rc;
}

static const struct skein_rpc_method feed_method = {"/t.T/Feed", &skein_rpc_bytes_codec,
                                                    .client_streams = true, .server_streams = true};

static int
feed(struct skein_rpc_call *call, void *request, void *arg)
{
    void *message;
    CHECK(&check, skein_rpc_wait_input(call, &s.news, 0) == -SKEIN_ETIMEDOUT);
    CHECK(&check,
          skein_rpc_wait_input(call, &s.news, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    int rc = skein_rpc_send(call, BYTES("hello"));
    while (rc == 0 && (rc = skein_rpc_wait_input(call, &s.news, SKEIN_NEVER)) == 0)
        if (s.has_news)
            rc = skein_rpc_send(call, BYTES("news"));
    if (rc == 1 && (rc = skein_rpc_recv(call, &message)) == 1)
        rc = skein_rpc_send(call, message);
    return rc;
}

static void
stream_with_one_fiber(void)
{
    void *message;
    skein_waitq_init(&s.news);
    struct skein_rpc_call *call = skein_rpc_open(s.channel, &feed_method, SKEIN_NEVER);
    CHECK(&check, skein_rpc_wait_input(call, &s.news, 0) == -SKEIN_EINVALID);
    CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "hello"));
    skein_sleep(skein_deadline_in(10 * SECOND_NS));
    s.has_news = true;
    skein_wake_one(&s.news);
    CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "news"));
    s.has_news = false;
    CHECK(&check, skein_rpc_send(call, BYTES("bye")) == 0);
    CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "bye"));
    CHECK(&check, wait_status(call) == SKEIN_RPC_OK);
    skein_rpc_close(call);
}

static int
authorize(struct skein_rpc_call *call, void *arg)
{
    size_t count;
    const char *token = skein_rpc_metadata(call, "token-bin", &count);
    if (token && count == 1)
        return SKEIN_RPC_UNAUTHENTICATED;
    if (token)
        CHECK(&check, skein_rpc_add_trailer(call, "seen-bin", token, count) == 0);
    return skein_rpc_next(call);
}

static void
note_code(struct skein_rpc_call *call, int code, void *arg)
{
    s.last_code = code;
}

static int
refuse_secrets(struct skein_rpc_call *call, void *arg)
{
    return strstr(skein_rpc_call_method(call)->path, "Secret") ? SKEIN_RPC_PERMISSION_DENIED : 0;
}

static int
dispatch_or_refuse(struct skein_http_exchange *x, void *server)
{
    if (s.stream_refusal_count == 0)
        return skein_rpc_dispatch(x, server);
    s.stream_refusal_count--;
    skein_http_abort(x, SKEIN_HTTP_RESET_REFUSED_STREAM);
    return 0;
}

static void
serve(void *stream)
{
    skein_http_server_serve(s.http, stream);
}

static int
connect_pipe(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    if (s.refusal_count > 0 && s.refusal_count--)
        return -ECONNREFUSED;
    skein_assert(skein_stream_pipe(ends, 0) == 0);
    skein_assert(skein_spawn(&s.serving, "serve", serve, ends[1], SKEIN_STACK_SMALL) == 0);
    *out_stream = ends[0];
    return 0;
}

static int
code_of(const struct skein_rpc_method *method, const struct skein_rpc_bytes *request,
        uint64_t timeout_ns)
{
    void *response;
    s.run_count = 0;
    struct skein_rpc_call *call = skein_rpc_open(s.channel, method, skein_deadline_in(timeout_ns));
    int code = request_status(call, request, &response);
    const struct skein_rpc_bytes *got = response;
    CHECK(&check, code != SKEIN_RPC_OK ? !got
                                       : got->count == request->count &&
                                             !memcmp(got->data, request->data, got->count));
    skein_rpc_close(call);
    CHECK(&check, s.last_code == code);
    return code;
}

static void
statuses(void)
{
    static const struct skein_rpc_method absent = {"/t.T/Absent", &skein_rpc_bytes_codec};
    static const struct skein_rpc_method secret = {"/t.T/Secret", &skein_rpc_bytes_codec};
    static char large[LIMIT_BYTES + 1];
    s.refusal_count = 1; /* a call that never left is repeated */
    CHECK(&check, code_of(&echo_method, BYTES(""), SECOND_NS) == SKEIN_RPC_OK);
    CHECK(&check,
          code_of(&echo_method, &(struct skein_rpc_bytes){large, LIMIT_BYTES}, SECOND_NS) == 0);
    CHECK(&check, code_of(&echo_method, &(struct skein_rpc_bytes){large, sizeof(large)},
                          SECOND_NS) == SKEIN_RPC_RESOURCE_EXHAUSTED);
    CHECK(&check, code_of(&absent, BYTES("x"), SECOND_NS) == SKEIN_RPC_UNIMPLEMENTED);
    CHECK(&check, code_of(&secret, BYTES("x"), SECOND_NS) == SKEIN_RPC_PERMISSION_DENIED);
    CHECK(&check, code_of(&echo_method, BYTES("piece"), SECOND_NS) == SKEIN_RPC_OK);
    CHECK(&check, code_of(&echo_method, BYTES("pieces"), SECOND_NS) == SKEIN_RPC_OK);
    CHECK(&check, code_of(&echo_method, BYTES("cut short"), SECOND_NS) == SKEIN_RPC_INTERNAL);
    CHECK(&check, code_of(&echo_method, BYTES("mute"), SECOND_NS) == SKEIN_RPC_INTERNAL);
    CHECK(&check, code_of(&echo_method, BYTES("stale"), SECOND_NS) == SKEIN_RPC_UNAVAILABLE);
    CHECK(&check, code_of(&echo_method, BYTES("unknown"), SECOND_NS) == SKEIN_RPC_UNKNOWN);
    CHECK(&check, code_of(&echo_method, BYTES("flaky"), SECOND_NS) == SKEIN_RPC_UNAVAILABLE &&
                      s.run_count == 1);
    CHECK(&check,
          code_of(&safe_method, BYTES("flaky"), SECOND_NS) == SKEIN_RPC_OK && s.run_count == 3);
    CHECK(&check, code_of(&safe_method, BYTES("wait"), SECOND_NS) == SKEIN_RPC_DEADLINE_EXCEEDED);
    skein_sleep(skein_deadline_in(SECOND_NS));
    CHECK(&check, s.run_count == 1 && s.wait_result < 0);
}

static uint64_t
time_ping(struct skein_stream *stream, const char *data)
{
    uint8_t head[9], payload[256];
    uint64_t begun_ns = skein_now_ns(), deadline_ns = begun_ns + SECOND_NS;
    skein_assert(skein_stream_write(stream, "\0\0\10\6\0\0\0\0\0", 9, deadline_ns) == 0);
    skein_assert(skein_stream_write(stream, data, 8, deadline_ns) == 0);
    do {
        skein_assert(skein_stream_read_all(stream, head, 9, deadline_ns) == 0);
        skein_assert(skein_stream_read_all(stream, payload, head[2], deadline_ns) == 0);
    } while (head[3] != 6);
    CHECK(&check, head[4] == 1 && memcmp(payload, data, 8) == 0);
    return skein_now_ns() - begun_ns;
}

/* Only the ping with which grpc-go measures the bandwidth is answered late. */
static void
pings(void)
{
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
    struct skein_stream *stream = NULL;
    skein_assert(connect_pipe(NULL, &stream, SKEIN_NEVER) == 0);
    skein_assert(skein_stream_write(stream, preface, sizeof(preface) - 1, SKEIN_NEVER) == 0);
    CHECK(&check, time_ping(stream, "\2\4\20\20\11\16\7\7") > SECOND_NS / 100);
    CHECK(&check, time_ping(stream, "any ping") < SECOND_NS / 100);
    skein_stream_close(stream);
}

static void
metadata(void)
{
    void *response;
    size_t count = 0;
    struct skein_rpc_call *call = skein_rpc_open(s.channel, &echo_method, SKEIN_NEVER);
    CHECK(&check, skein_rpc_add_metadata(call, "a", "b\r\nc: d", 7) == -SKEIN_EINVALID);
    CHECK(&check, skein_rpc_add_metadata(call, "grpc-status", "0", 1) == -SKEIN_EINVALID);
    CHECK(&check, skein_rpc_add_metadata(call, "token-bin", "\0\xff\n\1", 4) == 0);
    CHECK(&check, request_status(call, BYTES("fail"), &response) == SKEIN_RPC_ABORTED);
    CHECK(&check, strcmp(skein_rpc_status_message(call), " 100%\r\nx: \xc3\xa9 ") == 0);
    const char *seen = skein_rpc_metadata(call, "seen-bin", &count);
    CHECK(&check, seen && count == 4 && memcmp(seen, "\0\xff\n\1", 4) == 0);
    /* A value is decoded once, so a stream may ask for it with every message. */
    CHECK(&check, skein_rpc_metadata(call, "seen-bin", &count) == seen && count == 4);
    skein_rpc_close(call);
    call = skein_rpc_open(s.channel, &echo_method, SKEIN_NEVER);
    CHECK(&check, skein_rpc_add_metadata(call, "token-bin", "!", 1) == 0);
    CHECK(&check, request_status(call, BYTES("x"), &response) == SKEIN_RPC_UNAUTHENTICATED);
    skein_rpc_close(call);
    /* Too much metadata neither costs the status nor hides behind another error. */
    static const char large[30000];
    CHECK(&check, code_of(&echo_method, BYTES("details"), SECOND_NS) == SKEIN_RPC_ABORTED);
    call = skein_rpc_open(s.channel, &echo_method, SKEIN_NEVER);
    CHECK(&check, skein_rpc_add_metadata(call, "a-bin", large, sizeof(large)) == 0);
    CHECK(&check, request_status(call, BYTES("x"), &response) == SKEIN_RPC_UNKNOWN);
    CHECK(&check, strstr(skein_rpc_status_message(call), "metadata is too large"));
    skein_rpc_close(call);
}

static void
send_many(void *call)
{
    static char text[3000];
    for (int i = 0; i < 1000; i++)
        CHECK(&check, skein_rpc_send(call, &(struct skein_rpc_bytes){text, (size_t)i * 3}) == 0);
    CHECK(&check, skein_rpc_end_sending(call) == 0);
}

static void
cancel_later(void *call)
{
    skein_sleep(skein_deadline_in(3600 * SECOND_NS));
    skein_rpc_cancel(call);
}

static void
streams(void)
{
    struct skein_scope scope;
    void *message;
    size_t count = 0;
    skein_scope_init(&scope);
    struct skein_rpc_call *call = skein_rpc_open(s.channel, &chat_method, SKEIN_NEVER);
    CHECK(&check, skein_spawn(&scope, "sender", send_many, call, SKEIN_STACK_SMALL) == 0);
    CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "hello"));
    while (skein_rpc_recv(call, &message) == 1)
        CHECK(&check, ((struct skein_rpc_bytes *)message)->count == 3 * count++);
    skein_scope_join(&scope);
    CHECK(&check, count == 1000 && wait_status(call) == SKEIN_RPC_OK);
    skein_rpc_close(call);

    /* An idle stream stays open, and a cancellation reaches both ends. */
    call = skein_rpc_open(s.channel, &chat_method, SKEIN_NEVER);
    CHECK(&check, skein_spawn(&scope, "canceller", cancel_later, call, SKEIN_STACK_SMALL) == 0);
    CHECK(&check, skein_rpc_recv(call, &message) == 1);
    CHECK(&check, skein_rpc_recv(call, &message) < 0);
    CHECK(&check, scope.live_count == 0 && wait_status(call) == SKEIN_RPC_CANCELLED);
    skein_scope_join(&scope);
    skein_rpc_close(call);
    skein_sleep(skein_deadline_in(SECOND_NS));
    CHECK(&check, s.wait_result < 0);
}

/* Open streams must not keep the memory of their largest messages, which all clients need. */
static void
idle_streams(void)
{
    static char large[LIMIT_BYTES];
    struct skein_rpc_call *calls[8];
    void *message;
    skein_entropy(large, sizeof(large));
    for (size_t i = 0; i < BASE_COUNT_OF(calls); i++) {
        calls[i] = skein_rpc_open(s.channel, &chat_method, SKEIN_NEVER);
        CHECK(&check, skein_rpc_recv(calls[i], &message) == 1);
        CHECK(&check,
              skein_rpc_send(calls[i], &(struct skein_rpc_bytes){large, sizeof(large)}) == 0);
        CHECK(&check, skein_rpc_recv(calls[i], &message) == 1);
    }
    skein_sleep(skein_deadline_in(60 * SECOND_NS));
    CHECK(&check, s.budget->used_bytes < 2 * LIMIT_BYTES);
    for (size_t i = 0; i < BASE_COUNT_OF(calls); i++)
        skein_rpc_close(calls[i]);
}

static void
heads(void)
{
    void *message;
    uint64_t begun_ns = skein_now_ns();
    struct skein_rpc_call *call = skein_rpc_open(s.channel, &echo_method, SKEIN_NEVER);
    CHECK(&check, skein_rpc_send_head(call) == -SKEIN_EINVALID);
    CHECK(&check, skein_rpc_send(call, BYTES("head")) == 0 && skein_rpc_await_head(call) == 0);
    CHECK(&check, skein_rpc_metadata(call, "early", NULL) && skein_now_ns() < begun_ns + SECOND_NS);
    CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "head"));
    CHECK(&check, wait_status(call) == SKEIN_RPC_OK);
    skein_rpc_close(call);
    /* A head with metadata is not trailers-only. */
    call = skein_rpc_open(s.channel, &echo_method, SKEIN_NEVER);
    CHECK(&check, request_status(call, BYTES("metadata only"), &message) == SKEIN_RPC_NOT_FOUND);
    struct skein_http_exchange *x = skein_rpc_exchange(call);
    CHECK(&check, skein_http_header(x, "early") && skein_http_trailer(x, "grpc-status"));
    skein_rpc_close(call);
}

/* A client's retry policy applies only to a response that is trailers-only. */
static void
pushing_back(void)
{
    for (int has_head = 0; has_head < 2; has_head++) {
        void *message;
        struct skein_rpc_call *call = skein_rpc_open(s.channel, &echo_method, SKEIN_NEVER);
        const void *request = has_head ? BYTES("head, and trailers") : BYTES("trailers");
        CHECK(&check, request_status(call, request, &message) == SKEIN_RPC_ABORTED);
        CHECK(&check, strcmp(skein_rpc_status_message(call), "busy") == 0);
        const struct skein_http_field *fields;
        CHECK(&check, skein_http_trailers(skein_rpc_exchange(call), &fields) == (has_head ? 4 : 0));
        CHECK(&check, skein_rpc_metadata(call, "request-id", NULL) &&
                          skein_rpc_metadata(call, "cost", NULL));
        skein_rpc_close(call);
    }
}

/* A server that ends each call with PERMISSION_DENIED, after a head if its id is 3. It neither
 * resets the stream nor opens its window, both of which HTTP/2 leaves to the server. */
static void
serve_curtly(void *stream)
{
    static const char greeting[] = "\0\0\0\4\0\0\0\0\0"
                                   "\0\0\4\10\0\0\0\0\0\1\0\0\0";
    static const char head[] = "\x88\x0f\x10\20application/grpc",
                      status[] = "\0\13grpc-status\0017";
    static uint8_t payload[16384];
    uint8_t frame[9];
    int rc = skein_stream_read_all(stream, payload, 24, SKEIN_NEVER);
    rc |= skein_stream_write(stream, greeting, sizeof(greeting) - 1, SKEIN_NEVER);
    while (rc == 0 && skein_stream_read_all(stream, frame, 9, SKEIN_NEVER) == 0) {
        rc = skein_stream_read_all(stream, payload, (size_t)frame[1] << 8 | frame[2], SKEIN_NEVER);
        if (frame[3] != 1)
            continue;
        const char id = (char)frame[8];
        const bool apart = id == 3;
        const char first[9] = {0, 0, sizeof(head) - 1, 1, apart ? 4 : 1, 0, 0, 0, id};
        const char last[9] = {0, 0, sizeof(status) - 1, apart ? 1 : 9, apart ? 5 : 4, 0, 0, 0, id};
        rc |= skein_stream_write(stream, first, 9, SKEIN_NEVER);
        rc |= skein_stream_write(stream, head, sizeof(head) - 1, SKEIN_NEVER);
        skein_sleep(skein_deadline_in(MS_NS));
        rc |= skein_stream_write(stream, last, 9, SKEIN_NEVER);
        rc |= skein_stream_write(stream, status, sizeof(status) - 1, SKEIN_NEVER);
    }
    skein_stream_close(stream);
}

static int
connect_curt(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    skein_assert(skein_stream_pipe(ends, 0) == 0);
    skein_assert(skein_spawn(&s.serving, "curt", serve_curtly, ends[1], SKEIN_STACK_SMALL) == 0);
    *out_stream = ends[0];
    return 0;
}

static void
unread_requests(void)
{
    static char text[1000000];
    const struct skein_rpc_bytes large = {text, sizeof(text)};
    struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_rpc_channel *channel;
    options.http.connect = connect_curt;
    skein_assert(skein_rpc_channel_open_why(&channel, "t:1", &options, NULL) == 0);
    for (int i = 0; i < 3; i++) {
        struct skein_rpc_call *call = skein_rpc_open(channel, i < 2 ? &chat_method : &echo_method,
                                                     skein_deadline_in(10 * SECOND_NS));
        CHECK(&check, skein_rpc_send(call, &large) < 0);
        CHECK(&check, wait_status(call) == SKEIN_RPC_PERMISSION_DENIED);
        skein_rpc_close(call);
    }
    skein_rpc_channel_close(channel);
}

/* Sends a message every 100 ms until that fails, and returns how many were taken. */
static int
send_slowly(struct skein_rpc_call *call)
{
    int count = 0;
    while (count < 50 && skein_rpc_send(call, BYTES("x")) == 0) {
        count++;
        skein_sleep(skein_deadline_in(100 * MS_NS));
    }
    return count;
}

static void
slow_senders(void)
{
    void *message;
    struct skein_rpc_call *call = skein_rpc_open(s.channel, &chat_method, SKEIN_NEVER);
    CHECK(&check, skein_rpc_add_metadata(call, "token-bin", "x", 1) == 0);
    CHECK(&check, skein_rpc_send(call, BYTES("x")) == 0 &&
                      skein_sleep(skein_deadline_in(100 * MS_NS)) == 0);
    CHECK(&check, skein_rpc_send(call, BYTES("x")) == -SKEIN_EIDENTITY);
    CHECK(&check, wait_status(call) == SKEIN_RPC_UNAUTHENTICATED);
    skein_rpc_close(call);

    call = skein_rpc_open(s.channel, &chat_method, skein_deadline_in(250 * MS_NS));
    CHECK(&check, send_slowly(call) == 3);
    CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "hello"));
    CHECK(&check, wait_status(call) == SKEIN_RPC_DEADLINE_EXCEEDED);
    skein_rpc_close(call);

    /* This handler returns OK after one message, so further ones would be lost. */
    s.has_news = false;
    skein_waitq_init(&s.news);
    call = skein_rpc_open(s.channel, &feed_method, SKEIN_NEVER);
    CHECK(&check, skein_rpc_recv(call, &message) == 1);
    CHECK(&check, send_slowly(call) < 50 && skein_rpc_send(call, BYTES("x")) < 0 &&
                      wait_status(call) == SKEIN_RPC_OK);
    skein_rpc_close(call);
}

static void
cancel_in_a_moment(void *call)
{
    skein_sleep(skein_deadline_in(SECOND_NS));
    skein_rpc_cancel(call);
}

static void
cancelling_before_a_retry(void)
{
    struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_rpc_channel *channel;
    struct skein_scope scope;
    void *response;
    options.http.connect = connect_pipe;
    options.http.pool.retry.delay_ns = options.http.pool.retry.delay_ns_max = 1000 * SECOND_NS;
    skein_assert(skein_rpc_channel_open_why(&channel, "t:1", &options, NULL) == 0);
    struct skein_rpc_call *call = skein_rpc_open(channel, &safe_method, SKEIN_NEVER);
    uint64_t late_ns = skein_deadline_in(2 * SECOND_NS);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "cancel", cancel_in_a_moment, call, SKEIN_STACK_SMALL) == 0);
    CHECK(&check, request_status(call, BYTES("stale"), &response) == SKEIN_RPC_CANCELLED);
    CHECK(&check, skein_now_ns() < late_ns);
    skein_scope_join(&scope);
    skein_rpc_close(call);
    skein_rpc_channel_close(channel);
}

static void
send_two(void *call)
{
    CHECK(&check, skein_rpc_send(call, BYTES("a")) == 0);
    skein_yield();
    CHECK(&check, skein_rpc_send(call, BYTES("b")) == 0 && skein_rpc_end_sending(call) == 0);
}

static void
refused_calls(void)
{
    struct skein_scope scope;
    void *message;
    skein_scope_init(&scope);
    for (int i = 0; i < 30; i++) {
        s.stream_refusal_count = 4;
        CHECK(&check, code_of(&echo_method, BYTES("x"), SECOND_NS) == 0 && s.run_count == 1);
        s.stream_refusal_count = i % 5;
        struct skein_rpc_call *call = skein_rpc_open(s.channel, &chat_method, SKEIN_NEVER);
        if (i % 2)
            send_two(call);
        else
            CHECK(&check, skein_spawn(&scope, "sender", send_two, call, SKEIN_STACK_SMALL) == 0);
        CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "hello"));
        CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "a"));
        CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "b"));
        CHECK(&check, skein_rpc_recv(call, &message) == 0 && wait_status(call) == 0);
        skein_scope_join(&scope);
        skein_rpc_close(call);
    }
    s.stream_refusal_count = 1000;
    CHECK(&check, code_of(&echo_method, BYTES("x"), 100 * SECOND_NS) == SKEIN_RPC_UNAVAILABLE);
    CHECK(&check, s.stream_refusal_count > 900);
    s.stream_refusal_count = 0;
}

static void
waiting_for_ready(void)
{
    static const struct {
        bool wait, cancel;
        int refusal_count;
        uint64_t timeout_ns;
        int code;
    } rows[] = {{false, false, 20, 100 * SECOND_NS, SKEIN_RPC_UNAVAILABLE},
                {true, false, 1000, 100 * SECOND_NS, SKEIN_RPC_DEADLINE_EXCEEDED},
                {true, true, 100000, SKEIN_NEVER, SKEIN_RPC_CANCELLED},
                {true, false, 20, 100 * SECOND_NS, SKEIN_RPC_OK}};
    struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_rpc_channel *channel;
    struct skein_scope scope;
    options.http.connect = connect_pipe;
    options.wait_for_ready = true;
    skein_scope_init(&scope);
    CHECK(&check,
          skein_rpc_channel_open_why(&channel, "unix:/a", &options, NULL) == -SKEIN_EINVALID);
    CHECK(&check, skein_rpc_channel_open_why(&channel, "t:99999", NULL, NULL) == -SKEIN_EINVALID);
    CHECK(&check, skein_rpc_channel_open_why(&channel, "[::1", NULL, NULL) == -SKEIN_EINVALID);
    CHECK(&check, skein_rpc_channel_open_why(&channel, "dns:t:1", NULL, NULL) == -SKEIN_EINVALID);
    CHECK(&check, skein_rpc_channel_open_why(&channel, "unix:", NULL, NULL) == -SKEIN_EINVALID);
    skein_assert(skein_rpc_channel_open_why(&channel, "unix:1", &options, NULL) == 0);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        void *response;
        struct skein_rpc_call *call =
            skein_rpc_open(channel, &echo_method, skein_deadline_in(rows[i].timeout_ns));
        s.refusal_count = rows[i].refusal_count;
        if (!rows[i].wait)
            skein_rpc_wait_for_ready(call, false);
        if (rows[i].cancel)
            CHECK(&check,
                  skein_spawn(&scope, "cancel", cancel_later, call, SKEIN_STACK_SMALL) == 0);
        CHECK(&check, request_status(call, BYTES("x"), &response) == rows[i].code);
        CHECK(&check,
              rows[i].code == SKEIN_RPC_OK || rows[i].cancel ||
                  strstr(skein_rpc_status_message(call), "unix port 1: Connection refused"));
        skein_scope_join(&scope);
        skein_rpc_close(call);
    }
    /* A cleanup's call keeps its own deadline. */
    void *response;
    uint64_t deadline_ns = skein_deadline_in(10 * SECOND_NS);
    skein_rpc_channel_close(channel);
    skein_assert(skein_rpc_channel_open_why(&channel, "unix:1", &options, NULL) == 0);
    s.refusal_count = 1000;
    skein_shield(true);
    struct skein_rpc_call *call = skein_rpc_open(channel, &echo_method, deadline_ns);
    CHECK(&check, request_status(call, BYTES("x"), &response) == SKEIN_RPC_DEADLINE_EXCEEDED);
    CHECK(&check, skein_now_ns() == deadline_ns);
    skein_shield(false);
    s.refusal_count = 0;
    skein_rpc_close(call);
    skein_rpc_channel_close(channel);
}

static void
malformed_requests(void)
{
    static const struct {
        const char *body;
        size_t count;
        struct skein_http_field extra;
        int code;
    } rows[] = {
        {"", 0, {"a", "b"}, SKEIN_RPC_INTERNAL},
        {"\0\0\0", 3, {"a", "b"}, SKEIN_RPC_INTERNAL},
        {"\0\0\0\0\2x", 6, {"a", "b"}, SKEIN_RPC_INTERNAL},
        {"\2\0\0\0\0", 5, {"a", "b"}, SKEIN_RPC_INTERNAL},
        {"\0\0\0\0\0\0\0\0\0\0", 10, {"a", "b"}, SKEIN_RPC_INTERNAL},
        {"\0\xff\xff\xff\xff", 5, {"a", "b"}, SKEIN_RPC_RESOURCE_EXHAUSTED},
        {"\1\0\0\0\1x", 6, {"a", "b"}, SKEIN_RPC_INTERNAL},
        {"\1\0\0\0\1x", 6, {"grpc-encoding", "brotli"}, SKEIN_RPC_UNIMPLEMENTED},
        {"\0\0\0\0\0", 5, {"grpc-timeout", "soon"}, SKEIN_RPC_INTERNAL},
        {"\0\0\0\0\4wait", 9, {"grpc-timeout", "5m"}, SKEIN_RPC_DEADLINE_EXCEEDED},
        {"\0\0\0\0\0", 5, {"grpc-timeout", "99999999H"}, SKEIN_RPC_OK},
    };
    struct skein_http_client *client;
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    options.protocol = SKEIN_HTTP_2;
    options.connect = connect_pipe;
    skein_assert(skein_http_client_open_why(&client, &options, NULL) == 0);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const struct skein_http_field headers[] = {{"content-type", "application/grpc"},
                                                   rows[i].extra};
        const struct skein_http_request request = {"POST", "http://t/t.T/Echo", headers,
                                                   2,      rows[i].body,        rows[i].count};
        struct skein_http_exchange *x;
        const char *body;
        skein_assert(skein_http_fetch(client, &request, &x, SKEIN_NEVER) == 0);
        CHECK(&check, skein_http_body(x, &body, NULL, SKEIN_NEVER) == 0);
        const char *code =
            (rows[i].code ? skein_http_header : skein_http_trailer)(x, "grpc-status");
        if (!CHECK(&check, code && rpc_code_parse(code) == rows[i].code))
            fprintf(stderr, "row %zu: %s\n", i, code ? code : "no status");
        skein_http_close(x);
    }
    skein_http_client_close(client);
}

static void
health(void)
{
    static const struct skein_rpc_method watch = {"/grpc.health.v1.Health/Watch",
                                                  &skein_rpc_bytes_codec, .server_streams = true};
    void *message;
    struct skein_rpc_call *call = skein_rpc_open(s.channel, &watch, SKEIN_NEVER);
    CHECK(&check, skein_rpc_send(call, BYTES("\x0a\x03t.T")) == 0);
    CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "\x08\x01"));
    CHECK(&check, skein_rpc_server_set_serving(s.server, "t.U", false) == -SKEIN_ENOTFOUND);
    CHECK(&check, skein_rpc_server_set_serving(s.server, "t.T", false) == 0);
    CHECK(&check, skein_rpc_recv(call, &message) == 1 && is(message, "\x08\x02"));
    skein_rpc_close(call);
}

#ifdef HAVE_JANSSON
static int
echo_json(struct skein_rpc_call *call, void *request, void *arg)
{
    return skein_rpc_send(call, request);
}
#endif

static void
json_codec(void)
{
#ifdef HAVE_JANSSON
    static const struct skein_rpc_method method = {"/t.T/Json", &skein_rpc_json_codec};
    static const struct skein_rpc_method raw = {"/t.T/Json", &skein_rpc_bytes_codec};
    static char deep[2000];
    memset(deep, '[', sizeof(deep));
    void *response;
    json_t *request = json_pack("{s:[i,s]}", "a", 1, "\"]");
    CHECK(&check, skein_rpc_server_add(s.server, &method, echo_json, NULL) == 0);
    struct skein_rpc_call *call = skein_rpc_open(s.channel, &method, SKEIN_NEVER);
    CHECK(&check, request_status(call, request, &response) == 0 && json_equal(request, response));
    skein_rpc_close(call);
    json_decref(request);
    CHECK(&check, code_of(&raw, &(struct skein_rpc_bytes){deep, sizeof(deep)}, SECOND_NS) ==
                      SKEIN_RPC_INTERNAL);
#endif
}

static int
all_cases(void *compress)
{
    static const struct skein_rpc_interceptor interceptor = {refuse_secrets, note_code};
    struct skein_rpc_server_options server = {LIMIT_BYTES, *(bool *)compress, true, true};
    struct skein_http_server_options http = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_rpc_channel_options channel = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    s = (struct fixture){.server = skein_rpc_server_open(&server)};
    skein_scope_init(&s.serving);
    skein_rpc_server_intercept(s.server, authorize, NULL);
    CHECK(&check, skein_rpc_server_add(s.server, &echo_method, echo, NULL) == 0);
    CHECK(&check, skein_rpc_server_add(s.server, &echo_method, echo, NULL) == -SKEIN_EEXIST);
    CHECK(&check, skein_rpc_server_add(s.server, &safe_method, echo, NULL) == 0);
    CHECK(&check, skein_rpc_server_add(s.server, &chat_method, chat, NULL) == 0);
    CHECK(&check, skein_rpc_server_add(s.server, &feed_method, feed, NULL) == 0);
    http.handler = dispatch_or_refuse;
    http.arg = s.server;
    http.all_shards = false;
    channel.http.connect = connect_pipe;
    channel.compress = server.compress;
    channel.interceptors = &interceptor;
    channel.interceptor_count = 1;
    skein_assert(skein_http_server_start(&s.http, &http, NULL) == 0);
    skein_assert(skein_rpc_channel_open_why(&s.channel, "t:1", &channel, NULL) == 0);
    statuses();
    metadata();
    streams();
    idle_streams();
    heads();
    pushing_back();
    unread_requests();
    slow_senders();
    cancelling_before_a_retry();
    pings();
    refused_calls();
    waiting_for_ready();
    malformed_requests();
    health();
    json_codec();
    stream_with_one_fiber();
    skein_rpc_channel_close(s.channel);
    skein_scope_join(&s.serving);
    skein_http_server_stop(s.http, 0);
    skein_rpc_server_close(s.server);
    return 0;
}

static void
calls(void **state)
{
    for (int i = 0; i < 2; i++) {
        struct clock_world world;
        clock_world_open(&world);
        assert_int_equal(
            clock_world_run(&world, (struct skein_shard_options){0}, all_cases, &(bool){i}), 0);
        clock_world_close(&world);
        assert_int_equal(check.failed_count, 0);
    }
}

static void
timeouts(void **state)
{
    static const char *const malformed[] = {"", "1", "S", "-1S", "1s", "1SS", "123456789S"};
    char text[RPC_TIMEOUT_TEXT_BYTES];
    uint64_t ns;
    for (size_t i = 0; i < BASE_COUNT_OF(malformed); i++)
        assert_false(rpc_timeout_parse(malformed[i], &ns));
    for (uint64_t given = 1; given < UINT64_MAX / 7; given = given * 7 + 2) {
        rpc_timeout_format(given, text);
        assert_true(rpc_timeout_parse(text, &ns) && ns >= given && ns - given <= given / 10000);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(calls), cmocka_unit_test(timeouts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
