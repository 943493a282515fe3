/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Both ends of reload_test.py. The server numbers every request that it executes, and the client
 * checks that it got its own echo and that no request with an effect was executed twice.
 *
 *     http_traffic serve ADDRESS [CERTIFICATE.pem KEY.pem]
 *     http_traffic get|post|post2|unary|stream URL-OR-TARGET STOP-FILE [CA.pem]
 *
 * The client prints "progress" after every 300 requests, and its totals once STOP-FILE exists.
 */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/core.h"
#include "skein/rpc.h"
#include "skein/tls.h"
#include "tests/support/rpc_calls.h"

#define CALLER_COUNT 30
#define ID_COUNT (1u << 22)
#define MESSAGE_COUNT 3
#define TIMEOUT_NS UINT64_C(120000000000)

static const struct skein_rpc_method unary = {"/t.T/Unary", &skein_rpc_bytes_codec};
static const struct skein_rpc_method stream = {"/t.T/Stream", &skein_rpc_bytes_codec,
                                               .client_streams = true, .server_streams = true};

/* ---- the server: a request is an id, and its answer the id and how often it has come ---- */

static atomic_uchar seen[ID_COUNT];

static bool
execute(const void *data, size_t count, uint32_t out_answer[2])
{
    if (count != sizeof(uint32_t))
        return false;
    memcpy(out_answer, data, count);
    out_answer[1] = ++seen[out_answer[0] % ID_COUNT];
    return true;
}

static int
serve_unary(struct skein_rpc_call *call, void *request, void *arg)
{
    const struct skein_rpc_bytes *bytes = request;
    uint32_t answer[2];
    return execute(bytes->data, bytes->count, answer)
               ? skein_rpc_send(call, &(struct skein_rpc_bytes){answer, sizeof(answer)})
               : -SKEIN_EINVALID;
}

static int
serve_stream(struct skein_rpc_call *call, void *request, void *arg)
{
    int rc;
    while ((rc = skein_rpc_recv(call, &request)) == 1 &&
           (rc = serve_unary(call, request, arg)) == 0)
        continue;
    return rc;
}

static int
serve_http(struct skein_http_exchange *x, void *server)
{
    const char *body;
    size_t bytes;
    uint32_t answer[2];
    if (skein_http_header_has(x, "content-type", "application/grpc"))
        return skein_rpc_dispatch(x, server);
    int rc = skein_http_body(x, &body, &bytes, SKEIN_NEVER);
    if (rc < 0 || !execute(body, bytes, answer))
        return rc < 0 ? rc : -SKEIN_EINVALID;
    return skein_http_reply(x, 200, NULL, answer, sizeof(answer));
}

static int
serve(char **argv)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_tls_options tls = {.allow_tls12 = true};
    struct skein_rpc_server *server = skein_rpc_server_open(NULL);
    options.listen = argv[2];
    options.handler = serve_http;
    options.arg = server;
    if (argv[3]) {
        tls.certificate = (struct skein_tls_certificate){argv[3], argv[4]};
        options.tls = &tls;
    }
    int status = skein_rpc_server_add(server, &unary, serve_unary, NULL) < 0 ||
                 skein_rpc_server_add(server, &stream, serve_stream, NULL) < 0 ||
                 skein_http_main(&options) != 0;
    skein_rpc_server_close(server);
    return status;
}

/* ---- the client ---- */

static struct {
    const char *mode, *where;
    struct skein_http_client *http;
    struct skein_rpc_channel *channel;
    uint32_t next_id;
    unsigned done_count, failed_count, wrong_count;
    bool stopping;
} run;

static void
judge(uint32_t id, const void *data, size_t count)
{
    uint32_t answer[2] = {0};
    if (count == sizeof(answer))
        memcpy(answer, data, count);
    bool repeatable = strcmp(run.mode, "get") == 0;
    run.wrong_count += answer[0] != id || answer[1] == 0 || (answer[1] > 1 && !repeatable);
}

static bool
fetch(void)
{
    char why[SKEIN_WHY_BYTES_MAX] = "";
    uint32_t id = run.next_id++;
    struct skein_http_request request = {strcmp(run.mode, "get") == 0 ? "GET" : "POST", run.where,
                                         .body = &id, .body_bytes = sizeof(id), .out_why = why};
    struct skein_http_exchange *x = NULL;
    const char *body;
    size_t bytes;
    uint64_t deadline_ns = skein_deadline_in(TIMEOUT_NS);
    int rc = skein_http_fetch(run.http, &request, &x, deadline_ns);
    if (rc == 0 && (rc = skein_http_body(x, &body, &bytes, deadline_ns)) == 0)
        judge(id, body, bytes);
    else
        fprintf(stderr, "%s: %s %s\n", run.mode, skein_error_name(rc), why);
    skein_http_close(x);
    return rc == 0;
}

/* A stream sends all its messages first, so that a refused one has several to send again. */
static bool
call_method(const struct skein_rpc_method *method)
{
    struct skein_rpc_call *call =
        skein_rpc_open(run.channel, method, skein_deadline_in(TIMEOUT_NS));
    uint32_t first = run.next_id, count = method->client_streams ? MESSAGE_COUNT : 1, received = 0;
    void *message;
    run.next_id += count;
    for (uint32_t id = first; id < first + count; id++)
        if (skein_rpc_send(call, &(struct skein_rpc_bytes){&id, sizeof(id)}) < 0)
            break;
    for (; received < count && skein_rpc_recv(call, &message) == 1; received++) {
        const struct skein_rpc_bytes *answer = message;
        judge(first + received, answer->data, answer->count);
    }
    int code = wait_status(call);
    if (code != SKEIN_RPC_OK)
        fprintf(stderr, "%s: %s %s\n", run.mode, skein_rpc_code_name(code),
                skein_rpc_status_message(call));
    run.wrong_count += code == SKEIN_RPC_OK && received != count;
    skein_rpc_close(call);
    return code == SKEIN_RPC_OK;
}

static void
caller_main(void *arg)
{
    while (!run.stopping && run.next_id < ID_COUNT - MESSAGE_COUNT) {
        bool ok = run.http ? fetch() : call_method(run.mode[0] == 'u' ? &unary : &stream);
        run.failed_count += !ok;
        if (++run.done_count % 300 == 0)
            puts("progress");
    }
}

static int
client_main(void *arg)
{
    char **argv = arg;
    struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_tls_options tls = {.ca_file = argv[4]};
    struct skein_scope callers;
    struct skein_stat stat;
    run.mode = argv[1];
    run.where = argv[2];
    options.http.tls = argv[4] ? &tls : NULL;
    options.http.protocol = strcmp(run.mode, "post2") == 0 ? SKEIN_HTTP_2 : SKEIN_HTTP_1;
    options.http.pool.connect_ns_max = TIMEOUT_NS;
    /* Only an HTTP/1.1 request may need the retry budget. */
    if (strcmp(run.mode, "get") != 0)
        options.http.pool.retry.attempt_count_max = 1;
    int rc = strncmp(run.where, "http", 4) == 0
                 ? skein_http_client_open_why(&run.http, &options.http, NULL)
                 : skein_rpc_channel_open_why(&run.channel, run.where, &options, NULL);
    skein_scope_init(&callers);
    for (int i = 0; i < CALLER_COUNT && rc == 0; i++)
        rc = skein_spawn(&callers, "caller", caller_main, NULL, SKEIN_STACK_LARGE);
    while (rc == 0 && skein_file_stat(argv[3], &stat) < 0)
        rc = skein_sleep(skein_deadline_in(10000000));
    run.stopping = true;
    skein_scope_join(&callers);
    skein_http_client_close(run.http);
    skein_rpc_channel_close(run.channel);
    printf("%u %u %u\n", run.done_count, run.failed_count, run.wrong_count);
    return rc;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    if (argc >= 3 && strcmp(argv[1], "serve") == 0)
        return serve(argv);
    setvbuf(stdout, NULL, _IOLBF, 0);
    return argc < 4 || skein_runtime_run(&options, client_main, (void *)argv, &result, why) < 0 ||
           result < 0;
}
