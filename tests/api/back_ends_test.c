/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a web service's `check` that refuses on purpose gives 401, whichever back end it has asked,
 * and only an outage gives a 5xx. A request for a file gets that file. The service is its own
 * client and its own back end. tests/sandboxed.py gives it a folder and its ports.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/db.h>
#include <skein/file.h>
#include <skein/http_client.h>
#include <skein/http_middleware.h>
#include <skein/redis.h>
#include <skein/replica.h>
#include <skein/rpc.h>
#include <skein/socket.h>
#include <skein/stream.h>
#include <skein/websocket.h>

#define CHECK(condition) \
    ((condition) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #condition), exit(1)))
#define SOON skein_deadline_in(UINT64_C(60000000000))

static const struct skein_rpc_method verify = {"/auth.Tokens/Verify", &skein_rpc_bytes_codec};
static struct skein_rpc_channel *channel;
static struct skein_http_client *client;
static struct skein_replica *replica;
static char address[32];
static int base_port;

/* A token is the number of the status that the back end gives for it. */
static int
serve_verify(struct skein_rpc_call *call, void *request, void *arg)
{
    const struct skein_rpc_bytes *token = request;
    int code = atoi(token->data);
    return code == 0 ? skein_rpc_send(call, request) : skein_rpc_fail(call, code, "refused");
}

/* This stands in for Redis and PostgreSQL. It refuses every login, and answers GET with its key as
 * the error. */
static void
serve_database(void *arg)
{
    static const char refusal[] = "E\0\0\0\x17SFATAL\0C28P01\0Mno\0";
    struct skein_addr peer;
    for (int handle; (handle = skein_socket_accept(*(int *)arg, &peer, SKEIN_NEVER)) >= 0;) {
        struct skein_stream *stream = skein_stream_from_socket(handle);
        char in[1000];
        for (ssize_t n; (n = skein_stream_read(stream, in, sizeof in - 1, SOON)) > 0;) {
            in[n] = '\0';
            const char *out = strstr(in, "AUTH") ? "-WRONGPASS no\r\n" : strchr(in, '-');
            out = in[0] != '*' ? refusal : out ? out : "+OK\r\n";
            size_t bytes = out == refusal ? sizeof refusal : strlen(out);
            CHECK(skein_stream_write(stream, out, bytes, SOON) == 0);
        }
        skein_stream_close(stream);
    }
}

/* The path ends with an HTTP status, or with the code that closes the WebSocket. */
static int
serve_socket(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws *ws;
    int code = atoi(strrchr(skein_http_path(x), '/') + 1);
    if (code < 1000)
        return skein_http_reply_error(x, code);
    CHECK(skein_ws_accept(x, NULL, &ws) == 0 && skein_ws_shutdown(ws, code, "") == 0);
    skein_ws_close(ws, SOON);
    return 0;
}

static void
ask_redis(const char *login, const char *key)
{
    struct skein_redis *redis;
    char url[100];
    snprintf(url, sizeof url, "redis://%s127.0.0.1:%d", login, base_port + 11);
    int rc = skein_redis_open(&redis, url, NULL, NULL, SOON);
    CHECK(rc == (login[0] ? -SKEIN_EIDENTITY : 0));
    if (rc < 0)
        return;
    CHECK(skein_redis_command(redis, NULL, SOON, "GET", key, NULL) == -SKEIN_EREFUSED);
    skein_redis_close(redis);
}

static int
open_postgres(void)
{
    struct skein_db *db;
    char url[200], why[SKEIN_WHY_BYTES_MAX];
    snprintf(url, sizeof url, "postgres://a:b@127.0.0.1:%d/c?sslmode=disable&gssencmode=disable",
             base_port + 11);
    return skein_db_open_why(&db, url, NULL, why, SOON);
}

static void
ask_socket(const char *code)
{
    struct skein_ws *ws;
    struct skein_ws_message message;
    char url[100];
    snprintf(url, sizeof url, "ws://%s/socket/%s", address, code);
    if (skein_ws_connect(client, &(struct skein_http_request){.url = url}, NULL, &ws, NULL, SOON))
        return;
    CHECK(skein_ws_recv(ws, &message, SOON) < 0);
    skein_ws_close(ws, SOON);
}

/* The token's first letter chooses whom to ask, and nobody accepts it. */
static bool
check_elsewhere(struct skein_http_exchange *x, const char *user, const char *token, void *arg)
{
    if (token[0] == 'l')
        ask_redis("a:b@", NULL);
    else if (token[0] == 'r')
        ask_redis("", token + 1);
    else if (token[0] == 'p')
        CHECK(open_postgres() == -SKEIN_EIDENTITY);
    else if (token[0] == 'w')
        ask_socket(token + 1);
    else
        CHECK(skein_replica_read(replica, "", 0, NULL, 0, skein_deadline_in(1000000)) < 0);
    return false;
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

static int
ask_elsewhere(const char *token)
{
    char header[100];
    snprintf(header, sizeof header, "Bearer %s", token);
    return get("/elsewhere", "Authorization", header, NULL);
}

static void
ignore(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static void
check_other_back_ends(void)
{
    struct skein_addr addr = {.ip = {[10] = 255, 255, 127, 0, 0, 1}, .port = base_port + 11};
    struct skein_scope scope;
    int listener = skein_socket_listen(&addr, 8);
    skein_scope_init(&scope);
    CHECK(listener >= 0);
    CHECK(skein_spawn(&scope, "database", serve_database, &listener, SKEIN_STACK_SMALL) == 0);
    CHECK(ask_elsewhere("login") == 401);
    CHECK(ask_elsewhere("r-ERR") == 401 && ask_elsewhere("r-NOPERM") == 500);
    CHECK(open_postgres() == -EOPNOTSUPP || ask_elsewhere("postgres") == 401);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(listener);

    CHECK(ask_elsewhere("w401") == 401 && ask_elsewhere("w503") == 502);
    CHECK(ask_elsewhere("w1008") == 401 && ask_elsewhere("w1011") == 502);
    CHECK(ask_elsewhere("w not a path") == 401);
}

/* Its two peers never start. */
static void
check_lonely_replica(void)
{
    static const struct skein_machine_ops machine = {"users", .apply = ignore, .query = ignore};
    struct skein_replica_options options = SKEIN_REPLICA_OPTIONS_INIT;
    char peers[100], why[SKEIN_WHY_BYTES_MAX];
    snprintf(peers, sizeof peers, "1=127.0.0.1:%d,2=127.0.0.1:%d,3=127.0.0.1:%d", base_port + 21,
             base_port + 22, base_port + 23);
    options.cluster_name = "users";
    options.machine = &machine;
    options.node = 1;
    options.peers = peers;
    options.data_dir = "data";
    CHECK(skein_replica_open(&replica, &options, why) == 0);
    CHECK(ask_elsewhere("cluster") >= 500);
    skein_replica_close(replica, skein_deadline_in(0));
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
    struct skein_http_auth_options auth = {.check = check}, elsewhere = {.check = check_elsewhere};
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
    CHECK(skein_http_use(router, "/elsewhere", skein_http_bearer_auth, &elsewhere) == 0);
    CHECK(skein_http_route(router, "GET", "/elsewhere", hello, NULL) == 0);
    CHECK(skein_http_route(router, "GET", "/socket/*", serve_socket, NULL) == 0);
    options.listen = address;
    options.handler = skein_http_dispatch;
    options.arg = router;
    CHECK(skein_http_server_start(&server, &options, why) == 0);
    CHECK(skein_http_client_open_why(&client, NULL, NULL) == 0);
    CHECK(skein_rpc_channel_open_why(&channel, address, NULL, NULL) == 0);

    check_files();
    check_authentication();
    check_other_back_ends();
    check_lonely_replica();

    skein_rpc_channel_close(channel);
    skein_http_client_close(client);
    skein_http_server_stop(server, SOON);
    skein_rpc_server_close(rpc);
    skein_http_router_close(router);
    return 0;
}

int
main(int argc, char **argv)
{
    const struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    CHECK(argc == 2);
    base_port = atoi(argv[1]);
    snprintf(address, sizeof address, "127.0.0.1:%d", base_port + 10);
    CHECK(skein_runtime_run(&options, run, NULL, &result, why) == 0 && result == 0);
    puts("passed");
    return 0;
}
