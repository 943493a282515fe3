/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzz target: whole HTTP connections. The first byte chooses server or client, the version, and
 * the size of reads; the rest is what the peer sends. Every connection ends and returns all its
 * memory.
 */
#include "base/mem.h"
#include "http/h2/h2.h"
#include "skein/backend.h"
#include "skein/http_client.h"
#include "skein/http_middleware.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

static struct {
    const uint8_t *data;
    size_t count, step;
    bool client, h2;
} input;

static ssize_t
canned_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    skein_yield();
    count = http_min(http_min(count, input.step), input.count);
    memcpy(data, input.data, count);
    input.data += count;
    input.count -= count;
    return (ssize_t)count;
}

static int
canned_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    skein_yield();
    return 0;
}

static int
canned_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    return 0;
}

static void
canned_close(struct skein_stream *stream)
{
    mem_free(stream);
}

static int
open_canned(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    static const struct skein_stream_ops ops = {canned_read, canned_writev, canned_shutdown,
                                                canned_close};
    *out_stream = mem_alloc(sizeof(**out_stream));
    skein_stream_init(*out_stream, &ops);
    return 0;
}

static int
use_everything(struct skein_http_exchange *x, void *arg)
{
    struct json_t *value;
    const char *text;
    size_t bytes;
    skein_http_set_header(x, "Query", skein_http_query(x, "q"));
    skein_http_set_header(x, "Parameter", skein_http_param(x, "b"));
    if (skein_http_form(x, "a", &text, SKEIN_NEVER) == 0 && text)
        return skein_http_send_event(x, NULL, NULL, text, SKEIN_NEVER);
    if (skein_http_json(x, &value, SKEIN_NEVER) == 0)
        return skein_http_reply_json(x, 200, value);
    int rc = skein_http_body(x, &text, &bytes, SKEIN_NEVER);
    if (skein_http_trailer(x, "t"))
        skein_http_add_trailer(x, "T", skein_http_trailer(x, "t"));
    return rc < 0 ? rc : skein_http_reply(x, 200, "text/plain", text, bytes);
}

static void
run_server(void)
{
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
    static struct skein_http_auth_options auth = {.user = "u", .password = "p"};
    static struct skein_http_cors_options cors = {.origins = "o"};
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_router *router = skein_http_router_open();
    struct skein_http_server *server;
    struct skein_stream *stream;
    options.handler = skein_http_dispatch;
    options.arg = router;
    options.head_bytes_max = 1024;
    options.body_bytes_max = 2048;
    options.stream_count_max = 2;
    skein_assert(skein_http_use(router, "/", skein_http_cors, &cors) == 0 &&
                 skein_http_use(router, "/auth", skein_http_basic_auth, &auth) == 0 &&
                 skein_http_use(router, "/a", skein_http_gzip, NULL) == 0 &&
                 skein_http_route(router, "POST", "/a/:b/*", use_everything, NULL) == 0 &&
                 skein_http_server_start(&server, &options, NULL) == 0);
    open_canned(NULL, &stream, SKEIN_NEVER);
    skein_http_server_serve(
        server, http_prefixed_stream(stream, preface, input.h2 ? sizeof(preface) - 1 : 0));
    skein_http_server_stop(server, 0);
    skein_http_router_close(router);
}

static void
run_client(void)
{
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_http_request request = {.url = "http://a/b/c"};
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    const char *body;
    options.protocol = input.h2 && h2_available ? SKEIN_HTTP_2 : SKEIN_HTTP_1;
    options.connect = open_canned; /* also for redirects, so that no socket is ever opened */
    options.decompress = true;
    options.head_bytes_max = 1024;
    options.body_bytes_max = 65536;
    options.pool.retry.attempt_count_max = 1;
    skein_assert(skein_http_client_open_why(&client, &options, NULL) == 0);
    if (skein_http_fetch(client, &request, &x, SKEIN_NEVER) == 0) {
        (void)!skein_http_body(x, &body, NULL, SKEIN_NEVER);
        skein_http_close(x);
    }
    skein_http_client_close(client);
}

static int
shard_main(void *arg)
{
    if (input.client)
        run_client();
    else
        run_server();
    return 0;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct skein_shard_options options;
    struct skein_shard *shard;
    if (count == 0)
        return 0;
    if (!options.backend) {
        struct skein_backend_options backend = {.kind = SKEIN_BACKEND_EPOLL};
        struct skein_backend_choice choice;
        skein_assert(skein_backend_open(&options.backend, &backend, &choice) == 0);
        options.stacks = skein_stack_pool_open();
    }
    input.data = data + 1;
    input.count = count - 1;
    input.h2 = data[0] & 1;
    input.client = data[0] & 2;
    input.step = 1 + (size_t)(data[0] >> 2) * (size_t)(data[0] >> 2);
    skein_assert(skein_shard_open(&shard, &options) == 0);
    skein_shard_run(shard, shard_main, NULL);
    skein_shard_close(shard);
    return 0;
}
