/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: spans are sampled and bounded as configured, reach a custom exporter, and keep their trace
 * across HTTP, RPC and messaging. All in memory, in virtual time. */
#include <locale.h>
#include <stdlib.h>

#include "base/units.h"
#include "core/trace/trace.h"
#include "skein/http_client.h"
#include "skein/rpc.h"
#include "skein/telemetry.h"
#include "telemetry/otlp.h"
#include "tests/support/clock_world.h"
#include "tests/support/msg_fixture.h"
#include "tests/support/rpc_calls.h"

#define PARENT "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
#define KEPT_MAX 16

static struct fixture {
    struct skein_telemetry *telemetry;
    struct {
        struct skein_span_data data;
        char name[64], last_text[300], attributes[512];
        bool failed;
    } kept[KEPT_MAX];
    size_t span_count;
    uint64_t gauge_seen, overflow_seen;
    bool hangs, closed;
    struct skein_scope serving;
    struct skein_rpc_channel *channel;
    char state[64];
} s;

/* Writes "key=value " for each attribute. */
static void
list_attributes(const struct skein_span_data *span, char *out, size_t bytes)
{
    out[0] = '\0';
    for (uint32_t i = 0; i < span->attribute_count; i++) {
        const struct skein_attribute *attribute = &span->attributes[i];
        size_t at = strlen(out);
        if (attribute->text)
            snprintf(out + at, bytes - at, "%s=%s ", attribute->key, attribute->text);
        else
            snprintf(out + at, bytes - at, "%s=%d ", attribute->key, (int)attribute->number);
    }
}

static int
keep_spans(void *arg, const struct skein_span_data *const *spans, size_t count,
           uint64_t deadline_ns)
{
    if (s.hangs)
        return skein_sleep(deadline_ns) < 0 ? -SKEIN_ECANCELED : -SKEIN_ETIMEDOUT;
    for (size_t i = 0; i < count; i++) {
        size_t at = s.span_count++ % KEPT_MAX;
        s.kept[at].data = *spans[i];
        s.kept[at].failed = spans[i]->error != NULL;
        snprintf(s.kept[at].name, sizeof(s.kept[at].name), "%s", spans[i]->name);
        for (uint32_t k = 0; k < spans[i]->attribute_count; k++)
            if (spans[i]->attributes[k].text)
                snprintf(s.kept[at].last_text, sizeof(s.kept[at].last_text), "%s",
                         spans[i]->attributes[k].text);
        list_attributes(spans[i], s.kept[at].attributes, sizeof(s.kept[at].attributes));
    }
    return 0;
}

static int
note_series(void *owner, const struct skein_series *series)
{
    if (strcmp(series->metric->name, "test_level") == 0)
        s.gauge_seen = series->value;
    if (series->label_count == 1 && strcmp(series->labels[0].value, "queue_full") == 0)
        s.overflow_seen = series->value;
    return 0;
}

static int
keep_metrics(void *arg, const struct skein_snapshot *snapshot, uint64_t deadline_ns)
{
    return skein_snapshot_visit(snapshot, note_series, NULL);
}

static void
note_closed(void *arg)
{
    s.closed = true;
}

static void
start(double ratio, uint32_t queue_spans_max)
{
    struct skein_telemetry_options options = SKEIN_TELEMETRY_OPTIONS_INIT;
    s = (struct fixture){0};
    options.exporter = (struct skein_exporter){keep_spans, keep_metrics, note_closed};
    options.sample_ratio = ratio;
    options.queue_spans_max = queue_spans_max;
    MUST_BE(skein_telemetry_open_why(&s.telemetry, &options, NULL), 0);
}

static void
finish(void)
{
    skein_telemetry_close(s.telemetry, skein_deadline_in(SECOND_NS));
    MUST(s.closed);
}

static void
parse_headers(void)
{
    static const char *const bad[] = {
        "",
        "00",
        PARENT "-more",
        PARENT "0",
        "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
        "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
        "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
        "01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01.more"};
    struct skein_trace_context context;
    char text[SKEIN_TRACE_TEXT_BYTES];
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        MUST_BE(skein_trace_parse(bad[i], &context), -SKEIN_EINVALID);
    MUST_BE(
        skein_trace_parse("01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more", &context),
        0);
    MUST_BE(strcmp(skein_trace_format(&context, text), PARENT), 0);
}

static void
make_spans(size_t count, const struct skein_trace_context *parent)
{
    for (size_t i = 0; i < count; i++) {
        struct skein_span span;
        skein_span_begin(&span, "work", SKEIN_SPAN_INTERNAL, parent);
        skein_span_end(&span, 0);
    }
}

static void
sample(void)
{
    struct skein_trace_context parent;
    MUST_BE(skein_trace_parse(PARENT, &parent), 0);
    start(0.01, 2048);
    make_spans(100000, NULL);
    skein_sleep(skein_deadline_in(10 * SECOND_NS));
    MUST(s.span_count > 850 && s.span_count < 1150);
    s.span_count = 0;
    make_spans(10, &parent);
    parent.flags = 0;
    make_spans(1000, &parent);
    struct skein_span span;
    parent.flags = 0x82; /* the flag for a random id stays, and an unknown one goes */
    skein_span_begin(&span, "random", SKEIN_SPAN_INTERNAL, &parent);
    MUST_BE(skein_trace_current()->flags, 2);
    skein_span_end(&span, 0);
    finish();
    MUST_BE(s.span_count, 10);
}

static void
stay_bounded(void)
{
    static const struct skein_metric row = {"test_level", "A level.", SKEIN_GAUGE, 0, 8};
    static const uint64_t level = 7;
    struct skein_span span;
    start(1, 8);
    skein_span_begin(&span, "many", SKEIN_SPAN_INTERNAL, NULL);
    skein_span_set_text(&span, "text", "\xc3\xa9\xff\xe2\x82");
    for (int i = 0; i < 20; i++)
        skein_span_set_number(&span, (char[]){(char)('a' + i), '\0'}, i);
    skein_span_end(&span, -SKEIN_EBUSY);
    skein_sleep(skein_deadline_in(10 * SECOND_NS));
    MUST(s.kept[0].failed && s.kept[0].data.dropped_attribute_count == 5);
    MUST_BE(strcmp(s.kept[0].last_text, "\xc3\xa9???"), 0);
    MUST_BE(skein_metrics_add(skein_shard_metrics(), &level, &row, 1, NULL, 0), 0);
    s.hangs = true;
    uint64_t begun_ns = skein_now_ns();
    for (int i = 0; i < 100; i++) {
        make_spans(1, NULL);
        skein_yield();
    }
    MUST_BE(skein_now_ns(), begun_ns);
    finish();
    MUST(skein_now_ns() < begun_ns + 2 * SECOND_NS);
    MUST(s.gauge_seen == 7 && s.overflow_seen == 92);
    skein_metrics_remove(skein_shard_metrics(), &level);
}

static void
replace_attributes(void)
{
    struct skein_span span;
    char text[201] = "";
    start(1, 8);
    skein_span_begin(&span, "first name", SKEIN_SPAN_INTERNAL, NULL);
    skein_span_set_number(&span, "state", 0);
    skein_span_set_text(&span, "tenant", "acme");
    trace_rename(&span, "second name");
    trace_fail(&span, "broken");
    for (int i = 0; i < 200; i++) {
        text[i] = 'x';
        skein_span_set_text(&span, "state", text);
        skein_span_set_number(&span, "attempt", i);
    }
    const struct skein_span_data *data = &span.record->data;
    MUST(data->attribute_count == 3 && data->dropped_attribute_count == 0);
    MUST(strcmp(data->name, "second name") == 0 && strcmp(data->error, "broken") == 0);
    MUST(strcmp(data->attributes[0].key, "tenant") == 0);
    MUST(strcmp(data->attributes[0].text, "acme") == 0);
    MUST(strcmp(data->attributes[1].text, text) == 0 && data->attributes[2].number == 199);
    skein_span_end(&span, 0);
    finish();
}

struct requests {
    int first_result;
    size_t count, series_count;
};

static int
count_series(void *owner, const struct wire_writer *message)
{
    struct requests *requests = owner;
    const uint8_t *at = message->data, *end = at + message->count;
    MUST(message->count < 1 << 20 && memmem(at, message->count, "test_wide", 9));
    for (; (at = memmem(at, (size_t)(end - at), "tenant", 6)); at++)
        requests->series_count++;
    return requests->count++ == 0 ? requests->first_result : 0;
}

static void
split_large_batches(void)
{
    enum { COUNT = 12000 };
    static const struct skein_span_data *spans[COUNT];
    static const int results[] = {0, -SKEIN_EREFUSED, -SKEIN_ETIMEDOUT};
    const struct otlp_pairs resource = {0};
    char value[201];
    snprintf(value, sizeof(value), "%0200d", 0);
    const struct skein_attribute attribute = {"tenant", value};
    const struct skein_span_data span = {
        .name = "test_wide", .attributes = &attribute, .attribute_count = 1};
    for (size_t i = 0; i < COUNT; i++)
        spans[i] = &span;
    for (size_t i = 0; i < BASE_COUNT_OF(results); i++) {
        struct requests requests = {results[i]};
        MUST_BE(otlp_encode_spans(&resource, spans, COUNT, count_series, &requests), results[i]);
        MUST(results[i] == -SKEIN_ETIMEDOUT ? requests.count == 1 : requests.series_count == COUNT);
    }
}

/* The last field of the request is the point's value: field 4, the double 2^63. */
static int
expect_double(void *owner, const struct wire_writer *message)
{
    MUST_BE(memcmp(message->data + message->count - 9, "\x21\0\0\0\0\0\0\xe0\x43", 9), 0);
    return 0;
}

static void
keep_counters_positive(void)
{
    static const struct skein_metric row = {"test_huge_total", "Huge.", SKEIN_COUNTER, 0, 8};
    static const uint64_t count = UINT64_C(1) << 63;
    const struct otlp_pairs resource = {0};
    struct skein_metrics *metrics = skein_metrics_open(NULL);
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    MUST_BE(skein_metrics_add(metrics, &count, &row, 1, NULL, 0), 0);
    MUST(!skein_metrics_snapshot(metrics, snapshot, &(uint64_t){0}, 100, 0));
    MUST_BE(otlp_encode_metrics(&resource, snapshot, 0, expect_double, NULL), 0);
    skein_snapshot_close(snapshot);
    skein_metrics_close(metrics);
}

/* This needs a locale with a decimal comma to be installed. Nothing is sampled, so nothing is sent.
 */
static void
read_the_ratio_in_any_locale(void)
{
    struct skein_telemetry *telemetry;
    struct skein_span span;
    char why[SKEIN_WHY_BYTES_MAX];
    if (!setlocale(LC_NUMERIC, "de_DE.UTF-8"))
        (void)setlocale(LC_NUMERIC, "de_DE");
    unsetenv("OTEL_SDK_DISABLED");
    setenv("OTEL_TRACES_EXPORTER", "otlp", 1);
    setenv("OTEL_METRICS_EXPORTER", "none", 1);
    setenv("OTEL_TRACES_SAMPLER", "traceidratio", 1);
    setenv("OTEL_TRACES_SAMPLER_ARG", "0.0", 1);
    MUST_BE(skein_telemetry_open_otlp(&telemetry, "test", NULL, 0, why), 0);
    skein_span_begin(&span, "work", SKEIN_SPAN_INTERNAL, NULL);
    MUST(telemetry && !skein_span_is_recording(&span));
    skein_span_end(&span, 0);
    skein_telemetry_close(telemetry, 0);
    (void)setlocale(LC_NUMERIC, "C");
}

static void
split_large_exports(void)
{
    enum { COUNT = 20000 };
    static const struct skein_metric row = {"test_wide", "Wide.", SKEIN_GAUGE, 0, 8};
    static const uint64_t level = 1;
    const struct otlp_pairs resource = {0};
    struct skein_metrics *metrics = skein_metrics_open(&(struct skein_metrics_options){~0u, ~0u});
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    for (int i = 0; i < COUNT; i++) {
        char value[101];
        snprintf(value, sizeof(value), "%0100d", i);
        MUST_BE(
            skein_metrics_add(metrics, &level, &row, 1, &(struct skein_label){"tenant", value}, 1),
            0);
    }
    MUST(!skein_metrics_snapshot(metrics, snapshot, &(uint64_t){0}, 2 * COUNT, 0));
    static const int results[] = {0, -SKEIN_EREFUSED, -SKEIN_ETIMEDOUT};
    for (size_t i = 0; i < BASE_COUNT_OF(results); i++) {
        struct requests requests = {results[i]};
        MUST_BE(otlp_encode_metrics(&resource, snapshot, 0, count_series, &requests), results[i]);
        MUST(results[i] == -SKEIN_ETIMEDOUT ? requests.count == 1 : requests.series_count == COUNT);
    }
    skein_snapshot_close(snapshot);
    skein_metrics_close(metrics);
}

#ifdef HAVE_RPC
static const struct skein_rpc_method method = {"/t.T/Fail", &skein_rpc_bytes_codec};

static int
on_call(struct skein_rpc_call *call, void *request, void *arg)
{
    const char *state = skein_rpc_metadata(call, "tracestate", NULL);
    snprintf(s.state, sizeof(s.state), "%s", state ? state : "");
    return SKEIN_RPC_NOT_FOUND;
}

static int
on_request(struct skein_http_exchange *x, void *arg)
{
    void *response;
    struct skein_rpc_call *call = skein_rpc_open(s.channel, &method, SKEIN_NEVER);
    MUST_BE(request_status(call, &(struct skein_rpc_bytes){"", 0}, &response), SKEIN_RPC_NOT_FOUND);
    skein_rpc_close(call);
    return skein_http_reply_text(x, 200, "done");
}

static struct skein_http_server *server;

static void
serve(void *stream)
{
    skein_http_server_serve(server, stream);
}

static int
connect_pipe(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    MUST_BE(skein_stream_pipe(ends, 0), 0);
    MUST_BE(skein_spawn(&s.serving, "serve", serve, ends[1], SKEIN_STACK_SMALL), 0);
    *out_stream = ends[0];
    return 0;
}

static const struct skein_span_data *
expect_child(const struct skein_trace_context *parent, const char *name, enum skein_span_kind kind,
             bool failed)
{
    for (size_t i = 0; i < s.span_count; i++) {
        const struct skein_span_data *span = &s.kept[i].data;
        if (memcmp(span->parent_id, parent->span_id, 8) != 0)
            continue;
        MUST_BE(memcmp(span->context.trace_id, parent->trace_id, 16), 0);
        MUST(strcmp(s.kept[i].name, name) == 0 && span->kind == kind && s.kept[i].failed == failed);
        return span;
    }
    MUST(!"a child");
    return NULL;
}

/* A request from outside reaches a handler, which makes a call. */
static void
cross_http_and_rpc(const char *more_state, const char *passed_state)
{
    const struct skein_http_field headers[] = {
        {"Traceparent", PARENT}, {"tracestate", "a=1"}, {"tracestate", more_state}};
    const struct skein_http_request request = {
        .url = "http://test/items/7", .headers = headers, .header_count = 3};
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_rpc_channel_options calling = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_http_router *router = skein_http_router_open();
    struct skein_rpc_server *rpc = skein_rpc_server_open(NULL);
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    struct skein_trace_context parent;
    char why[512];
    start(0, 2048);
    skein_scope_init(&s.serving);
    MUST_BE(skein_rpc_server_add(rpc, &method, on_call, NULL), 0);
    MUST_BE(skein_http_route(router, "POST", method.path, skein_rpc_dispatch, rpc), 0);
    MUST_BE(skein_http_route(router, "GET", "/items/:id", on_request, NULL), 0);
    options.handler = skein_http_dispatch;
    options.arg = router;
    calling.http.connect = connect_pipe;
    MUST_BE(skein_http_server_start(&server, &options, why), 0);
    MUST_BE(skein_rpc_channel_open_why(&s.channel, "test", &calling, NULL), 0);
    MUST_BE(skein_http_client_open_why(&client, &calling.http, NULL), 0);
    MUST_BE(skein_http_fetch(client, &request, &x, SKEIN_NEVER), 0);
    skein_http_close(x);
    skein_http_client_close(client);
    skein_rpc_channel_close(s.channel);
    skein_scope_join(&s.serving);
    skein_http_server_stop(server, SKEIN_NEVER);
    skein_http_router_close(router);
    skein_rpc_server_close(rpc);
    finish();
    MUST_BE(skein_trace_parse(PARENT, &parent), 0);
    MUST(s.span_count == 3 && strcmp(s.state, passed_state) == 0);
    const struct skein_span_data *span =
        expect_child(&parent, "GET /items/:id", SKEIN_SPAN_SERVER, false);
    span = expect_child(&span->context, "t.T/Fail", SKEIN_SPAN_CLIENT, true);
    /* NOT_FOUND is no fault of the server, just as 404 is none. */
    expect_child(&span->context, "t.T/Fail", SKEIN_SPAN_SERVER, false);
}

static void
spans_follow_the_http_conventions(void)
{
    const struct skein_http_request request = {.method = "BREW", .url = "http://test:81/"};
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_client_options calling = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_http_router *router = skein_http_router_open();
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    struct skein_span root;
    start(1, 2048);
    skein_scope_init(&s.serving);
    options.handler = skein_http_dispatch;
    options.arg = router;
    calling.connect = connect_pipe;
    MUST_BE(skein_http_server_start(&server, &options, NULL), 0);
    MUST_BE(skein_http_client_open_why(&client, &calling, NULL), 0);
    skein_span_begin(&root, "root", SKEIN_SPAN_INTERNAL, NULL);
    MUST_BE(skein_http_fetch(client, &request, &x, SKEIN_NEVER), 0);
    skein_http_close(x);
    skein_http_client_close(client);
    skein_scope_join(&s.serving);
    skein_span_end(&root, 0);
    skein_http_server_stop(server, SKEIN_NEVER);
    skein_http_router_close(router);
    finish();
    MUST_BE(s.span_count, 3);
    for (size_t i = 0; i < 2; i++) { /* the client's and the server's */
        MUST(strstr(s.kept[i].attributes, "url.scheme=http server.address=test server.port=81 "));
        MUST(strstr(s.kept[i].attributes, "http.request.method=_OTHER "));
        MUST(strstr(s.kept[i].attributes, "http.request.method_original=BREW "));
    }
}

static void
state_crosses_http_and_rpc(void)
{
    char long_state[600];
    snprintf(long_state, sizeof(long_state), "b=2 ,c%0250d=%0255d,d=4", 3, 3);
    cross_http_and_rpc(long_state, "a=1,b=2"); /* only its first entry fits */
    cross_http_and_rpc("b=2,Not an entry", "");
}
#endif

#ifdef HAVE_MSG
static void
expect_message(struct skein_msg_socket *socket, const struct skein_msg *sent, bool is_traced)
{
    struct skein_msg got;
    MUST_BE(skein_msg_recv(socket, &got, msg_test_soon()), 0);
    MUST(skein_bytes_equal(got.body, sent->body) && got.part_count == sent->part_count);
    MUST_BE(skein_msg_trace(&got) != NULL, is_traced);
    if (is_traced)
        MUST_BE(memcmp(skein_msg_trace(&got), skein_trace_current(),
                       sizeof(struct skein_trace_context)),
                0);
    skein_msg_release(&got, 1);
}

/* The second subscriber behaves as msg-rs does, and must get the plain message. */
static void
publish(enum skein_msg_compression compression, size_t bytes, const char *url)
{
    static const char body[20000];
    const struct skein_msg_options options = {.compression = compression,
                                              .message_bytes_max = sizeof(body)};
    struct skein_msg_socket *publisher = msg_test_open(SKEIN_MSG_PUB, &options), *subscribers[2];
    struct skein_msg message = skein_msg_of(body, bytes);
    struct skein_span span;
    msg_test_listen(publisher, url, NULL);
    for (size_t i = 0; i < 2; i++) {
        subscribers[i] = msg_test_open(SKEIN_MSG_SUB, &options);
        MUST(skein_msg_connect(subscribers[i], url,
                               &(struct skein_msg_endpoint_options){.no_extensions = i},
                               NULL) >= 0);
        MUST_BE(skein_msg_subscribe(subscribers[i], "t", 1), 0);
        skein_sleep(skein_deadline_in(SECOND_NS));
    }
    for (int is_traced = 1; is_traced >= 0; is_traced--) {
        if (is_traced)
            skein_span_begin(&span, "publish", SKEIN_SPAN_PRODUCER, NULL);
        MUST_BE(skein_msg_publish(publisher, "t", body, bytes, msg_test_soon()), 0);
        expect_message(subscribers[0], &message, is_traced);
        expect_message(subscribers[1], &message, false);
        skein_span_end(&span, 0);
    }
    skein_msg_close(subscribers[0], 0, NULL);
    skein_msg_close(subscribers[1], 0, NULL);
    skein_msg_close(publisher, 0, NULL);
}

/* A client that resends keeps a copy of each request, which must keep the context. */
static void
request_before_connecting(void)
{
    const struct skein_bytes part = skein_bytes_static("part", 4);
    struct skein_msg message = skein_msg_of("body", 4);
    struct skein_msg_socket *replier = msg_test_open(SKEIN_MSG_REP, NULL);
    struct skein_msg_socket *asker =
        msg_test_open(SKEIN_MSG_REQ, &(struct skein_msg_options){.resend = true});
    struct skein_span span;
    message.parts = &part;
    message.part_count = 1;
    skein_span_begin(&span, "ask", SKEIN_SPAN_CLIENT, NULL);
    MUST_BE(skein_msg_send_batch(asker, &message, 1, msg_test_soon()), 1);
    MUST(skein_msg_connect(asker, msg_test_listen(replier, "inproc://ask", NULL), NULL, NULL) >= 0);
    expect_message(replier, &message, true);
    skein_span_end(&span, 0);
    skein_msg_close(asker, 0, NULL);
    skein_msg_close(replier, 0, NULL);
}
#endif

static int
run(void *arg)
{
    parse_headers();
    make_spans(1, NULL); /* without an exporter */
    sample();
    stay_bounded();
    replace_attributes();
    split_large_batches();
    split_large_exports();
    keep_counters_positive();
    read_the_ratio_in_any_locale();
#ifdef HAVE_RPC
    state_crosses_http_and_rpc();
    spans_follow_the_http_conventions();
#endif
#ifdef HAVE_MSG
    start(1, 2048);
    publish(SKEIN_MSG_COMPRESS_NONE, 0, "inproc://empty");
    publish(SKEIN_MSG_COMPRESS_NONE, 20000, "inproc://largest");
    publish(SKEIN_MSG_COMPRESS_LZ4, 20000, "inproc://compressed");
    request_before_connecting();
    finish();
#endif
    return 0;
}

int
main(void)
{
    struct clock_world world;
    clock_world_open(&world);
    int rc = clock_world_run(&world, (struct skein_shard_options){0}, run, NULL);
    clock_world_close(&world);
    return rc != 0;
}
