/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a web service that was written for 0.6.0 behaves as it did then. A request for a file gets
 * that file, and a `check` that refuses on purpose gives 401. Only an outage gives a 5xx. The
 * service is its own client and its own back end, and its port is $COMPAT_PORT + 10.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/file.h>
#include <skein/http_client.h>
#include <skein/http_middleware.h>
#include <skein/rpc.h>

#define CHECK(condition) \
    ((condition) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #condition), exit(1)))
#define SOON skein_deadline_in(UINT64_C(60000000000))

static const struct skein_rpc_method verify = {"/auth.Tokens/Verify", &skein_rpc_bytes_codec};
static struct skein_rpc_channel *channel;
static struct skein_http_client *client;
static char address[32];

/* A token is the number of the status that the back end gives for it. */
static int
serve_verify(struct skein_rpc_call *call, void *request, void *arg)
{
    const struct skein_rpc_bytes *token = request;
    int code = atoi(token->data);
    return code == 0 ? skein_rpc_send(call, request) : skein_rpc_fail(call, code, "refused");
}

/* The back end decides about a token. Otherwise, the token is the name of a user's file. */
static bool
check(struct skein_http_exchange *x, const char *user, const char *token, void *arg)
{
    void *data;
    size_t bytes;
    if (token[0] >= '0' && token[0] <= '9') {
        struct skein_rpc_call *call = skein_rpc_open(channel, &verify, SOON);
        int rc =
            skein_rpc_request(call, &(struct skein_rpc_bytes){token, strlen(token) + 1}, &data);
        skein_rpc_close(call);
        if (rc == 0)
            return true;
    }
    if (skein_file_load(token, 100, &data, &bytes) < 0)
        return false;
    skein_free(data);
    return true;
}

static int
hello(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_text(x, 200, "hello");
}

static int
get(const char *path, const char *name, const char *value, const char *expected)
{
    char url[100];
    const struct skein_http_field header = {name, value};
    const struct skein_http_request request = {.url = url, .headers = &header, .header_count = 1};
    struct skein_http_exchange *x;
    const char *body;
    snprintf(url, sizeof url, "http://%s%s", address, path);
    CHECK(skein_http_fetch(client, &request, &x, SOON) == 0);
    CHECK(skein_http_body(x, &body, NULL, SOON) == 0 && (!expected || strcmp(body, expected) == 0));
    int status = skein_http_status(x);
    skein_http_close(x);
    return status;
}

static int
log_in(const char *token)
{
    char header[400];
    snprintf(header, sizeof header, "Bearer %s", token);
    return get("/private", "Authorization", header, NULL);
}

static int
verdict_of(int code)
{
    char token[16];
    snprintf(token, sizeof token, "%d", code);
    return log_in(token);
}

static void
check_authentication(void)
{
    char long_name[300] = "";
    memset(long_name, 'n', sizeof long_name - 1);
    CHECK(log_in("report") == 200 && verdict_of(SKEIN_RPC_OK) == 200);
    CHECK(log_in("nobody") == 401 && log_in("report/x") == 401 && log_in(".") == 401);
    CHECK(log_in(long_name) == 401);
    CHECK(verdict_of(SKEIN_RPC_UNAUTHENTICATED) == 401 && verdict_of(SKEIN_RPC_NOT_FOUND) == 401);
    CHECK(verdict_of(SKEIN_RPC_PERMISSION_DENIED) == 401);
    CHECK(verdict_of(SKEIN_RPC_INVALID_ARGUMENT) == 401);
    /* The missing file, which `check` tries afterwards, does not hide these outages. */
    CHECK(verdict_of(SKEIN_RPC_UNAVAILABLE) >= 500 && verdict_of(SKEIN_RPC_INTERNAL) >= 500);
}

static void
check_files(void)
{
    CHECK(get("/uploads/report", "Accept-Encoding", "br, gzip", "first") == 200);
    CHECK(get("/site/report", "Accept-Encoding", "br", "second") == 200);
}

static int
run(void *arg)
{
    struct skein_http_auth_options auth = {.check = check};
    struct skein_http_files_options files = {.root = "."};
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_router *router = skein_http_router_open();
    struct skein_rpc_server *rpc = skein_rpc_server_open(NULL);
    struct skein_http_server *server;
    char why[SKEIN_WHY_BYTES_MAX];
    CHECK(skein_file_store("report", "first", 5, 0600) == 0);
    CHECK(skein_file_store("report.br", "second", 6, 0600) == 0);
    CHECK(skein_file_store("report.gz", "third", 5, 0600) == 0);
    CHECK(skein_rpc_server_add(rpc, &verify, serve_verify, NULL) == 0);
    CHECK(skein_http_route(router, "POST", "/auth.Tokens/*", skein_rpc_dispatch, rpc) == 0);
    CHECK(skein_http_use(router, "/private", skein_http_bearer_auth, &auth) == 0);
    CHECK(skein_http_route(router, "GET", "/private", hello, NULL) == 0);
    CHECK(skein_http_route(router, "GET", "/uploads/*", skein_http_serve_files, &files) == 0);
    CHECK(skein_http_route(router, "GET", "/site/*", skein_http_serve_precompressed, &files) == 0);
    options.listen = address;
    options.handler = skein_http_dispatch;
    options.arg = router;
    CHECK(skein_http_server_start(&server, &options, why) == 0);
    CHECK(skein_http_client_open(&client, NULL) == 0);
    CHECK(skein_rpc_channel_open(&channel, address, NULL) == 0);

    check_files();
    check_authentication();

    skein_rpc_channel_close(channel);
    skein_http_client_close(client);
    skein_http_server_stop(server, SOON);
    skein_rpc_server_close(rpc);
    skein_http_router_close(router);
    return 0;
}

int
main(void)
{
    const struct skein_runtime_options options = {.shard_count = 1};
    const char *port = getenv("COMPAT_PORT");
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    snprintf(address, sizeof address, "127.0.0.1:%d", (port ? atoi(port) : 7560) + 10);
    CHECK(skein_runtime_run(&options, run, NULL, &result, why) == 0 && result == 0);
    puts("passed");
    return 0;
}
