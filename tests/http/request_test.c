/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: nothing of a request outlives it; and its status, log line, metrics and spans blame the
 * party that has failed, over HTTP and gRPC. */
#include <stdlib.h>

#include "core/trace/trace.h"
#include "skein/call.h"
#include "skein/db.h"
#include "skein/group.h"
#include "skein/log.h"
#include "skein/redis.h"
#include "skein/rpc.h"
#include "skein/unstable/rpc.h"
#include "skein/websocket.h"
#include "tests/http/fixture.h"
#include "tests/support/rpc_calls.h"

#define GET(target, headers) rig_fetch("GET", target, headers, NULL)

static void
use(const char *prefix, skein_http_handler *middleware, void *arg)
{
    REQUIRE(skein_http_use(rig.router, prefix, middleware, arg) == 0);
}

/* ---- what an operator sees ---- */

static struct {
    char log[1 << 16];
    size_t log_bytes;
    struct skein_log_sink sink, *sink_before;
    struct tracer tracer;
} seen;

static void
keep_line(void *owner, const char *line, uint64_t bytes)
{
    REQUIRE(seen.log_bytes + bytes < sizeof(seen.log));
    memcpy(seen.log + seen.log_bytes, line, bytes);
    seen.log_bytes += bytes;
    seen.log[seen.log_bytes] = '\0';
}

static uint64_t
stopped_clock(void *owner)
{
    return SECOND_NS;
}

static void
start_watched(void)
{
    memset(&seen, 0, sizeof(seen));
    seen.sink = (struct skein_log_sink){
        .level = SKEIN_LOG_INFO, .wall_ns = stopped_clock, .write = keep_line};
    seen.sink_before = skein_log_set_sink(&seen.sink);
    seen.tracer = (struct tracer){.threshold = UINT64_MAX, .count_max = 10000};
    REQUIRE(trace_install(&seen.tracer));
    use("/", skein_http_access_log, NULL);
    use("/", skein_http_measure, NULL);
    rig_route("GET", "/metrics", skein_http_serve_metrics);
    rig_start();
}

static void
stop_watched(void)
{
    skein_http_server_stop(rig.server, 0);
    rig.server = NULL;
    skein_log_set_sink(seen.sink_before);
    trace_install(NULL);
    while (seen.tracer.first) {
        struct skein_span_record *record = seen.tracer.first;
        seen.tracer.first = record->next;
        mem_free(record);
    }
    if (rig.check.failed_count > 0)
        fputs(seen.log, stderr);
}

static const struct skein_span_data *
await_span(const char *name)
{
    for (uint64_t until_ns = soon();; (void)skein_sleep(skein_deadline_in(MS_NS))) {
        for (const struct skein_span_record *at = seen.tracer.first; at; at = at->next)
            if (strcmp(at->data.name, name) == 0)
                return &at->data;
        REQUIRE(skein_now_ns() < until_ns);
    }
}

static bool
has_metric(const char *line)
{
    const char *text;
    struct skein_http_exchange *x = GET("/metrics", NULL);
    REQUIRE(x && skein_http_body(x, &text, NULL, soon()) == 0);
    bool found = strstr(text, line) != NULL;
    skein_http_close(x);
    return found;
}

/* ---- values ---- */

static char *
make_value(const char *text)
{
    rig.count++;
    return mem_strdup(text);
}

static void
destroy_value(void *value)
{
    EXPECT(skein_sleep(skein_deadline_in(MS_NS)) == 0);
    mem_free(value);
    rig.done_count++;
}

static const struct skein_local user_key = {destroy_value}, outer_key = {destroy_value};

static int
litter(struct skein_http_exchange *x, void *arg)
{
    static struct skein_deadline deadline;
    char *outer = skein_local_get(&outer_key);
    EXPECT_TEXT(outer, "outer");
    EXPECT(!skein_local_get(&user_key) && !skein_http_value(x, &user_key));
    EXPECT_TEXT(skein_group_name(skein_group_self()), "normal");
    EXPECT(strcmp(skein_fiber_name(skein_fiber_self()), "litter") != 0);
    EXPECT(skein_deadline_ns() == SKEIN_NEVER);
    skein_local_set(&outer_key, NULL);
    EXPECT(!skein_local_get(&outer_key));
    if (skein_http_query(x, "replace"))
        skein_local_set(&outer_key, make_value("inner"));
    else if (skein_http_query(x, "restore"))
        skein_local_set(&outer_key, outer);
    skein_local_set(&user_key, make_value("ann"));
    skein_http_set_value(x, &user_key, make_value("replaced"));
    skein_http_set_value(x, &user_key, make_value("ann"));
    skein_http_set_value(x, &user_key, skein_http_value(x, &user_key));
    skein_group_switch(skein_group_preset(SKEIN_PRIORITY_LOW));
    skein_fiber_set_name("litter");
    skein_deadline_push(&deadline, soon());
    EXPECT(skein_deadline_ns() != SKEIN_NEVER); /* so no earlier shield is left */
    skein_shield(true);
    return skein_http_reply_text(x, 200, skein_http_value(x, &user_key));
}

static void
serve_with_value(void *stream)
{
    skein_local_set(&outer_key, make_value("outer"));
    skein_http_server_serve(rig.server, stream);
    EXPECT_TEXT(skein_local_get(&outer_key), "outer");
}

static int
connect_with_value(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    REQUIRE(skein_stream_pipe(ends, 0) == 0);
    rig_spawn(serve_with_value, ends[1]);
    *out_stream = ends[0];
    return 0;
}

static void
nothing_outlives(void)
{
    rig.client_options.connect = connect_with_value;
    rig_route("GET", "/litter", litter);
    rig_start();
    FINISH(GET("/litter", NULL), 200, "ann");
    FINISH(GET("/litter?replace=1", NULL), 200, "ann");
    FINISH(GET("/litter?restore=1", NULL), 200, "ann");
    FINISH(GET("/litter", NULL), 200, "ann");
    WAIT_UNTIL(rig.done_count == rig.count - 1);
}

/* Closing a group that still has fibers is a usage error, which ends the test. */
static void
connections_leave_the_group(void)
{
    struct skein_group *group;
    rig_start();
    REQUIRE(skein_group_open_why(
                &group, &(struct skein_group_options){.name = "batch", .shares = 100}, NULL) == 0);
    struct skein_group *own = skein_group_switch(group);
    FINISH(GET("/", NULL), 200, NULL);
    EXPECT(skein_group_switch(own) == group);
    skein_group_close(group);
    FINISH(GET("/", NULL), 200, NULL);
}

#ifdef HAVE_JANSSON
static int
reply_with_null(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_json(x, 200, NULL);
}

static void
failed_json_invites_no_retry(void)
{
    rig_route("GET", "/null", reply_with_null);
    start_watched();
    FINISH(GET("/null", NULL), 500, NULL);
    EXPECT(strstr(seen.log, "NaN") != NULL);
    stop_watched();
}
#endif

/* ---- the calls that a handler makes ---- */

/* A back end that sends its text to whoever has sent something, and then hangs up. */
struct back_end {
    const char *text; /* NULL: it refuses the connection */
    struct skein_stream *stream;
    struct skein_scope scope;
};

static void
answer_and_hang_up(void *arg)
{
    const struct back_end *back_end = arg;
    char request[1024];
    if (skein_stream_read(back_end->stream, request, sizeof(request), soon()) > 0)
        (void)!skein_stream_write(back_end->stream, back_end->text, strlen(back_end->text), soon());
    skein_stream_close(back_end->stream);
}

/* Only the first connection is accepted. */
static int
connect_back_end(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct back_end *back_end = arg;
    struct skein_stream *ends[2];
    if (!back_end->text || back_end->stream)
        return -ECONNREFUSED;
    REQUIRE(skein_stream_pipe(ends, 0) == 0);
    back_end->stream = ends[1];
    *out_stream = ends[0];
    return skein_spawn(&back_end->scope, "back-end", answer_and_hang_up, back_end,
                       SKEIN_STACK_SMALL);
}

static int
ask(const char *url, const char *answer)
{
    struct back_end back_end = {answer};
    struct skein_http_client_options options = {
        .protocol = SKEIN_HTTP_1, .connect = connect_back_end, .arg = &back_end};
    struct skein_http_request request = {"POST", url};
    struct skein_http_client *client;
    struct skein_http_exchange *x = NULL;
    struct skein_ws *ws;
    struct json_t *value;
    const char *body;
    skein_scope_init(&back_end.scope);
    REQUIRE(skein_http_client_open_why(&client, &options, NULL) == 0);
    int rc = url[0] == 'w' ? skein_ws_connect(client, &request, NULL, &ws, NULL, soon())
                           : skein_http_fetch(client, &request, &x, soon());
    if (rc == 0 && (rc = skein_http_body(x, &body, NULL, soon())) == 0)
        rc = skein_http_json(x, &value, soon());
    skein_http_close(x);
    skein_http_client_close(client);
    skein_scope_join(&back_end.scope);
    return rc;
}

static int
post(const char *answer)
{
    return ask("http://stock/", answer);
}

static int
open_url(const char *url)
{
    return ask(url, "HTTP/1.1 204 No Content\r\n\r\n");
}

static int
post_one(void *answer, size_t index)
{
    return post(*(const char **)answer);
}

static int
post_in_fibers(const char *answer)
{
    return skein_for_each(1, 1, post_one, (void *)&answer);
}

static int
fail_twice(const char *answer)
{
    int rc = post(answer);
    EXPECT(post(NULL) < 0);
    return rc;
}

static int
refuse_on_purpose(const char *answer)
{
    EXPECT(post(answer) < 0);
    return -SKEIN_EINVALID;
}

#ifdef HAVE_SQLITE
static int
run_sql(const char *sql)
{
    struct skein_db *db;
    REQUIRE(skein_db_open_why(&db, "sqlite::memory:", NULL, NULL, soon()) == 0);
    EXPECT(skein_db_script(db, "CREATE TABLE t (v UNIQUE NOT NULL); PRAGMA max_page_count = 4",
                           soon()) == 0);
    EXPECT(skein_db_begin(db, 0, soon()) == 0);
    int rc = (int)skein_db_exec(db, sql, NULL, 0, soon());
    EXPECT(skein_db_commit(db, soon()) < 0);
    skein_db_close(db);
    return rc;
}
#endif

#ifdef HAVE_REDIS
static int
open_redis(const char *url)
{
    struct skein_redis *redis;
    return skein_redis_open(&redis, url, NULL, NULL, soon());
}
#endif

#ifdef HAVE_RPC
static const struct skein_rpc_method front_method = {"/t.T/Front", &skein_rpc_bytes_codec};
static const struct skein_rpc_method back_method = {"/t.T/Back", &skein_rpc_bytes_codec};
static const struct skein_rpc_method wait_method = {"/t.T/Wait", &skein_rpc_bytes_codec};
static struct skein_rpc_channel *channel;

static int
status_of_call(const struct skein_rpc_method *method, const char *text)
{
    void *response;
    struct skein_rpc_call *call = skein_rpc_open(channel, method, soon());
    int code = request_status(call, &(struct skein_rpc_bytes){text, strlen(text) + 1}, &response);
    EXPECT(!strstr(skein_rpc_status_message(call), "stock"));
    skein_rpc_close(call);
    return code;
}

static int
call_unary(const char *status)
{
    return skein_rpc_code_error(status_of_call(&back_method, status));
}

static int
call_by_steps(const char *status)
{
    void *response;
    struct skein_rpc_call *call = skein_rpc_open(channel, &back_method, soon());
    EXPECT(skein_rpc_send(call, &(struct skein_rpc_bytes){status, strlen(status) + 1}) == 0);
    int rc = skein_rpc_recv(call, &response);
    skein_rpc_close(call);
    return rc;
}
#endif

#define JSON_HEAD "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n"

static const struct fault {
    int (*call)(const char *text);
    const char *text;
    int status, code;
    const char *logged; /* NULL: nothing is */
} faults[] = {
    {post, NULL, 502, SKEIN_RPC_UNAVAILABLE, "POST to stock"},
    {post, "", 502, SKEIN_RPC_INTERNAL, "POST to stock"},
    {post, "220 mail ready\r\n\r\n", 502, SKEIN_RPC_INTERNAL, "code=EPROTO"},
    {post, JSON_HEAD "{", 502, SKEIN_RPC_INTERNAL, "code=EEOF"},
    {post, "HTTP/1.1 303 See Other\r\nLocation: http://next/\r\n\r\n", 502, SKEIN_RPC_INTERNAL,
     "GET to next"},
#ifdef HAVE_JANSSON
    {post, JSON_HEAD "{{", 502, SKEIN_RPC_INTERNAL, "JSON is malformed"},
    {post, "HTTP/1.1 200 OK\r\n\r\n<p>", 502, SKEIN_RPC_INTERNAL, "is not JSON"},
#endif
    {open_url, "ws://stock/", 502, SKEIN_RPC_INTERNAL, "status 204"},
    {open_url, "stock", 500, SKEIN_RPC_INTERNAL, "the URL must be"},
    {refuse_on_purpose, "", 400, SKEIN_RPC_INVALID_ARGUMENT, NULL},
    {post_in_fibers, "", 502, SKEIN_RPC_INTERNAL, "POST to stock"},
    {fail_twice, "", 502, SKEIN_RPC_INTERNAL, "POST to stock"},
#ifdef HAVE_SQLITE
    {run_sql, "SELECT * FROM stock", 500, SKEIN_RPC_INTERNAL, "no such table"},
    {run_sql, "INSERT INTO t VALUES (zeroblob(99999))", 500, SKEIN_RPC_INTERNAL, "is full"},
    {run_sql, "update t SET v = 'it''s' /* ann */ || 17 || $1", 500, SKEIN_RPC_INTERNAL,
     "1 parameters"},
    {run_sql, "INSERT INTO t VALUES (1), (1)", 409, SKEIN_RPC_ALREADY_EXISTS, NULL},
    {run_sql, "INSERT INTO t VALUES (NULL)", 409, SKEIN_RPC_FAILED_PRECONDITION, NULL},
#endif
#ifdef HAVE_REDIS
    {open_redis, "stock://", 500, SKEIN_RPC_INTERNAL, "Redis: "},
#endif
#ifdef HAVE_RPC
    {call_unary, "NOT_FOUND", 404, SKEIN_RPC_NOT_FOUND, NULL},
    {call_unary, "INTERNAL", 502, SKEIN_RPC_INTERNAL, "/t.T/Back: INTERNAL: corrupt"},
    {call_unary, "PERMISSION_DENIED", 502, SKEIN_RPC_INTERNAL, "Back: PERMISSION_DENIED"},
    {call_unary, "ABORTED", 502, SKEIN_RPC_INTERNAL, "Back: ABORTED"},
    {call_unary, "DEADLINE_EXCEEDED", 504, SKEIN_RPC_DEADLINE_EXCEEDED, "Back: DEADLINE"},
    {call_by_steps, "UNAVAILABLE", 502, SKEIN_RPC_INTERNAL, "Back: UNAVAILABLE"},
#endif
};

static const struct fault *fault;

static int
fail_over_http(struct skein_http_exchange *x, void *arg)
{
    return fault->call(fault->text);
}

#ifdef HAVE_RPC
static int
serve_front(struct skein_rpc_call *call, void *request, void *arg)
{
    const char *status = ((const struct skein_rpc_bytes *)request)->data;
    EXPECT_TEXT(skein_rpc_value(call, &user_key), "ann");
    return status[0] ? status_of_call(&back_method, status) : fault->call(fault->text);
}

static int
serve_back(struct skein_rpc_call *call, void *request, void *arg)
{
    int code = 0;
    while (strcmp(skein_rpc_code_name(code), ((const struct skein_rpc_bytes *)request)->data) != 0)
        code++;
    return skein_rpc_fail(call, code, "%s", code == SKEIN_RPC_INTERNAL ? "corrupt" : "");
}

static int
serve_wait(struct skein_rpc_call *call, void *request, void *arg)
{
    EXPECT(skein_rpc_send_head(call) == 0);
    return skein_sleep(SKEIN_NEVER);
}

static int
identify(struct skein_rpc_call *call, void *arg)
{
    skein_rpc_set_value(call, &user_key, make_value("ann"));
    return skein_rpc_next(call);
}

static struct skein_rpc_server *
start_with_rpc(void)
{
    struct skein_rpc_server *server = skein_rpc_server_open(NULL);
    REQUIRE(skein_rpc_server_add(server, &front_method, serve_front, NULL) == 0);
    REQUIRE(skein_rpc_server_add(server, &back_method, serve_back, NULL) == 0);
    REQUIRE(skein_rpc_server_add(server, &wait_method, serve_wait, NULL) == 0);
    skein_rpc_server_intercept(server, identify, NULL);
    REQUIRE(skein_http_route(rig.router, "POST", "/t.T/:name", skein_rpc_dispatch, server) == 0);
    start_watched();
    REQUIRE(skein_rpc_channel_open_why(&channel, rig_url("") + strlen("http://"), NULL, NULL) == 0);
    return server;
}

static void
stop_with_rpc(struct skein_rpc_server *server)
{
    skein_rpc_channel_close(channel);
    stop_watched();
    skein_rpc_server_close(server);
    EXPECT(rig.done_count == rig.count);
}

static int
serve_gateway(void *arg)
{
    return SKEIN_RPC_ABORTED;
}

#define LABELS(method) "grpc_method=\"" method "\",grpc_service=\"t.T\",grpc_type=\"unary\"} "

static void
calls_are_visible(void)
{
    struct skein_rpc_server *server = start_with_rpc();
    EXPECT(status_of_call(&back_method, "NOT_FOUND") == SKEIN_RPC_NOT_FOUND);
    EXPECT_TEXT(await_span("t.T/Back")->error, NULL);
    EXPECT(status_of_call(&front_method, "UNAVAILABLE") == SKEIN_RPC_INTERNAL);
    EXPECT_TEXT(await_span("t.T/Front")->error, "INTERNAL");
    struct skein_rpc_call *call = skein_rpc_open(channel, &wait_method, SKEIN_NEVER);
    EXPECT(skein_rpc_send(call, &(struct skein_rpc_bytes){"", 1}) == 0);
    EXPECT(skein_rpc_await_head(call) == 0);
    skein_rpc_close(call);
    EXPECT_TEXT(await_span("t.T/Wait")->error, NULL);
    EXPECT(strstr(seen.log, "grpc_status=INTERNAL\n") && strstr(seen.log, "grpc_status=CANCELLED"));
    EXPECT(has_metric("grpc_server_handled_total{grpc_code=\"Internal\"," LABELS("Front") "1\n"));
    EXPECT(has_metric("grpc_server_handled_total{grpc_code=\"Canceled\"," LABELS("Wait") "1\n"));
    EXPECT(has_metric("grpc_client_handled_total{grpc_code=\"NotFound\"," LABELS("Back") "1\n"));
    EXPECT(has_metric("grpc_server_handling_seconds_count{" LABELS("Back") "2\n"));
    EXPECT(has_metric("grpc_client_handling_seconds_count{" LABELS("Back") "2\n"));
    EXPECT(has_metric(
        "grpc_server_handled_seconds_count{grpc_code=\"NotFound\"," LABELS("Back") "1\n"));
    EXPECT(has_metric(
        "grpc_client_handled_seconds_count{grpc_code=\"NotFound\"," LABELS("Back") "1\n"));
    EXPECT(skein_rpc_measure(&back_method, serve_gateway, NULL) == SKEIN_RPC_ABORTED);
    EXPECT(has_metric("grpc_server_handled_total{grpc_code=\"Aborted\"," LABELS("Back") "1\n"));
    for (unsigned i = 0; i < 300; i++) {
        char path[32];
        snprintf(path, sizeof(path), "/t.T/M%u", i);
        const struct skein_rpc_method unknown = {path, &skein_rpc_bytes_codec};
        EXPECT(status_of_call(&unknown, "") == SKEIN_RPC_UNIMPLEMENTED);
        seen.log_bytes = 0;
    }
    EXPECT(has_metric("grpc_service=\"other\",grpc_type=\"unary\"} 300\n") && !has_metric("M299"));
    stop_with_rpc(server);
}
#endif

static void
check_log(void)
{
    if (!EXPECT(fault->logged ? !!strstr(seen.log, fault->logged) : !strstr(seen.log, "failed")))
        fprintf(stderr, "    fault %td: %s", fault - faults, seen.log);
    seen.log_bytes = 0;
    seen.log[0] = '\0';
}

static void
failing_calls(void)
{
    rig_route("GET", "/fail", fail_over_http);
#ifdef HAVE_RPC
    struct skein_rpc_server *server = start_with_rpc();
    for (fault = faults; fault < faults + BASE_COUNT_OF(faults); fault++) {
        EXPECT_TEXT(skein_rpc_code_name(status_of_call(&front_method, "")),
                    skein_rpc_code_name(fault->code));
        check_log();
    }
#else
    start_watched();
#endif
    for (fault = faults; fault < faults + BASE_COUNT_OF(faults); fault++) {
        FINISH(GET("/fail", NULL), fault->status, NULL);
        check_log();
    }
#ifdef HAVE_SQLITE
    const struct skein_span_data *span = await_span("UPDATE");
    REQUIRE(span->attribute_count == 2 && span->kind == SKEIN_SPAN_CLIENT && span->error);
    EXPECT_TEXT(span->attributes[1].text, "update t SET v = ? || ? || $1");
    EXPECT(!await_span("BEGIN")->error && !await_span("ROLLBACK")->error);
#endif
#ifdef HAVE_RPC
    stop_with_rpc(server);
#else
    stop_watched();
#endif
}

/* ---- authentication ---- */

static bool
check_password(struct skein_http_exchange *x, const char *user, const char *secret, void *arg)
{
    skein_http_set_value(x, &user_key, make_value("admin"));
    return secret[0] == '!' ? post("") == 0 : secret[0] == 'y';
}

static int
greet(struct skein_http_exchange *x, void *arg)
{
    EXPECT_TEXT(skein_http_value(x, &user_key), "admin");
    return skein_http_reply_text(x, 200, skein_http_user(x));
}

static void
authentication(void)
{
    static struct skein_http_auth_options options = {.check = check_password};
    use("/", skein_http_basic_auth, &options);
    rig_route("GET", "/me", greet);
    rig_start();
    FINISH(GET("/me", HEADERS("Authorization", "Basic YToh")), 502, NULL); /* a:! */
    FINISH(GET("/me", HEADERS("Authorization", "Basic YTpu")), 401, NULL); /* a:n */
    FINISH(GET("/me", HEADERS("Authorization", "Basic YTp5")), 200, "a");  /* a:y */
    WAIT_UNTIL(rig.done_count == 3);
}

/* ---- the client's faults ---- */

static int
ignore_back_end(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    EXPECT(post(JSON_HEAD "{") == -SKEIN_EEOF);
    return skein_http_body(x, &body, NULL, soon());
}

static void
same_code_from_client(void)
{
    rig_route("PUT", "/up", ignore_back_end);
    rig_start();
    struct skein_stream *stream = rig_connect("PUT /up HTTP/1.0\r\nContent-Length: 9\r\n\r\n1");
    EXPECT(skein_stream_shutdown(stream, soon()) == 0);
    EXPECT(strstr(rig_read_all(stream), "400 Bad Request"));
}

static int
stream_forever(struct skein_http_exchange *x, void *arg)
{
    static const char piece[4096];
    int rc;
    while ((rc = skein_http_write(x, piece, sizeof(piece), soon())) == 0)
        skein_yield();
    return rc;
}

static int
break_off(struct skein_http_exchange *x, void *arg)
{
    EXPECT(skein_http_write(x, "1", 1, soon()) == 0);
    return post("");
}

static void
aborted_responses(void)
{
    rig_route("GET", "/endless", stream_forever);
    rig_route("POST", "/broken", break_off);
    start_watched();
    skein_http_close(GET("/endless", NULL));
    EXPECT_TEXT(await_span("GET /endless")->error, NULL);
    EXPECT(strstr(seen.log, "aborted=true by=client") && !strstr(seen.log, "handler failed"));
    EXPECT(has_metric("route=\"/endless\",server=\"http\",status=\"4xx\"} 1\n"));
    struct skein_http_exchange *x = rig_fetch("POST", "/broken", NULL, NULL);
    EXPECT_TEXT(await_span("POST /broken")->error, "aborted");
    skein_http_close(x);
    EXPECT(strstr(seen.log, "aborted=true by=server") && strstr(seen.log, "POST to stock"));
    EXPECT(has_metric("route=\"/broken\",server=\"http\",status=\"5xx\"} 1\n"));
    stop_watched();
}

static void
complete_access_log(void)
{
    start_watched();
    seen.sink.lines_per_second = 2;
    for (unsigned i = 0; i < 10; i++) {
        FINISH(GET("/", NULL), 200, "hello");
        skein_log(SKEIN_LOG_WARN, "test", "flood", NULL);
    }
    stop_watched();
    EXPECT(seen.sink.counts.lines[SKEIN_LOG_INFO] == 10 && seen.sink.counts.suppressed == 8);
}

/* ---- another shard ---- */

static int64_t
post_there(void *arg)
{
    return post("");
}

static int
call_other_shard(struct skein_http_exchange *x, void *arg)
{
    return (int)skein_call(1, post_there, NULL, soon());
}

static int
across_shards(void *arg)
{
    rig = (struct rig){.router = skein_http_router_open(),
                       .server_options = {.handler = call_other_shard}};
    rig_start();
    FINISH(GET("/", NULL), 502, NULL);
    skein_http_client_close(rig.client);
    skein_http_server_stop(rig.server, 0);
    skein_http_router_close(rig.router);
    return rig.check.failed_count > 0;
}

static int
name_shard(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_text(x, 200, skein_shard_index() == 0 ? "first shard" : "second shard");
}

/* A Unix socket has one listener, whose shard must not keep the clients that arrive together. */
static int
unix_clients_are_spread(void *arg)
{
    struct skein_stream *clients[8];
    unsigned second_count = 0;
    rig = (struct rig){.transport = UNIX,
                       .router = skein_http_router_open(),
                       .server_options = {.handler = name_shard, .all_shards = true}};
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(clients); i++)
        clients[i] = rig_connect("GET / HTTP/1.0\r\n\r\n");
    for (size_t i = 0; i < BASE_COUNT_OF(clients); i++)
        second_count += strstr(rig_read_all(clients[i]), "second shard") != NULL;
    EXPECT(second_count == BASE_COUNT_OF(clients) / 2);
    skein_http_client_close(rig.client);
    skein_http_server_stop(rig.server, 0);
    skein_http_router_close(rig.router);
    return rig.check.failed_count > 0;
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"nothing_outlives", nothing_outlives, 0},
        {"connections_leave_the_group", connections_leave_the_group, 0},
#ifdef HAVE_JANSSON
        {"failed_json_invites_no_retry", failed_json_invites_no_retry, ON_KERNEL},
#endif
        {"authentication", authentication, 0},
        {"failing_calls", failing_calls, ON_KERNEL},
        {"same_code_from_client", same_code_from_client, ONLY_H1},
        {"aborted_responses", aborted_responses, ON_KERNEL},
        {"complete_access_log", complete_access_log, ON_KERNEL},
#ifdef HAVE_RPC
        {"calls_are_visible", calls_are_visible, ON_KERNEL | ONLY_H2},
#endif
    };
    struct skein_runtime_options runtime = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int failed = 0;
    runtime.shard_count = 2;
    REQUIRE(skein_runtime_run(&runtime, across_shards, NULL, &failed, why) == 0);
    if (!failed)
        REQUIRE(skein_runtime_run(&runtime, unix_clients_are_spread, NULL, &failed, why) == 0);
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv) || failed;
}
