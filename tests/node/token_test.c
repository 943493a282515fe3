/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: an application's token admits its holder to HTTP, gRPC and messaging on every node and
 * shard, gives the handler its name and scopes, and ends what is open when it is revoked, expires
 * or can no longer be checked. Three simulated machines run a node each. A scenario runs on the
 * first, where it issues the tokens, and is a client of any node's ports.
 */
#include "skein/token.h"

#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/units.h"
#include "skein/call.h"
#include "skein/memory.h"
#include "skein/msg_auth.h"
#include "skein/node_cluster.h"
#include "skein/rpc.h"
#include "skein/sim.h"
#include "skein/websocket.h"
#include "tests/support/scenario.h"

#define NODE_COUNT 3
#define PEERS "1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101"

static struct site {
    struct skein_node *node;
    char flags[256], *argv[16];
    bool is_down; /* the scenario wants the node closed */
} sites[NODE_COUNT + 1];
static struct skein_sim *world;
static struct skein_http_router *router;
static struct skein_http_server_options http = SKEIN_HTTP_SERVER_OPTIONS_INIT;
static struct skein_rpc_server *services;
static struct skein_http_client *client;
static char why[SKEIN_WHY_BYTES_MAX], body[512];
static uint32_t waiting_count; /* handlers of endless streams */

/* ---- the service ---- */

static void
ignore_command(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static int
tell_token(struct skein_http_exchange *x, void *arg)
{
    char text[512];
    const struct skein_token *token = skein_token_of_request(x);
    snprintf(text, sizeof text, "%s %s %s", token ? token->name : "nobody",
             token ? token->scopes : "", skein_http_target(x));
    return skein_http_reply_text(x, 200, text);
}

static int
wait_for_ever(void)
{
    waiting_count++;
    int rc = skein_sleep(SKEIN_NEVER);
    waiting_count--;
    return rc;
}

static int
follow(struct skein_http_exchange *x, void *arg)
{
    const char *prefix = skein_http_param(x, "prefix");
    if (!skein_token_allows(skein_token_of_request(x), "follow", prefix, strlen(prefix)))
        return skein_http_reply_error(x, 403);
    int rc = skein_http_write(x, "!", 1, SKEIN_NEVER);
    return rc < 0 ? rc : wait_for_ever();
}

static int
poll_for_ever(struct skein_http_exchange *x, void *arg)
{
    return wait_for_ever();
}

static void
hold_socket(void *ws)
{
    struct skein_ws_message message;
    waiting_count++;
    EXPECT_IS(skein_ws_recv(ws, &message, SKEIN_NEVER), -EACCES);
    skein_ws_close(ws, in_ms(100));
    waiting_count--;
}

/* The WebSocket outlives its handler. */
static int
hand_socket_over(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws *ws;
    EXPECT_IS(skein_ws_accept(x, NULL, &ws), 0);
    return skein_spawn(skein_shard_scope(), "socket", hold_socket, ws, SKEIN_STACK_SMALL);
}

static int
log_out(struct skein_http_exchange *x, void *arg)
{
    int rc = skein_token_revoke(sites[1].node, skein_token_of_request(x)->id, NULL);
    sleep_ms(100);
    return rc < 0 ? rc : skein_http_reply_text(x, 200, "bye");
}

static const struct skein_rpc_method who_method = {"/t.T/Who", &skein_rpc_bytes_codec};
static const struct skein_rpc_method watch_method = {"/t.T/Watch", &skein_rpc_bytes_codec,
                                                     .server_streams = true};
static const struct skein_rpc_method health_method = {"/grpc.health.v1.Health/Check",
                                                      &skein_rpc_bytes_codec};

static int
tell_name(struct skein_rpc_call *call, void *request, void *arg)
{
    const char *name = skein_token_of_request(skein_rpc_exchange(call))->name;
    int rc = skein_rpc_send(call, &(struct skein_rpc_bytes){name, strlen(name)});
    return rc == 0 && skein_rpc_call_method(call) == &watch_method ? wait_for_ever() : rc;
}

static int
answer_message(struct skein_msg_socket *socket, const struct skein_msg *request,
               struct skein_bytes *out_reply, void *arg)
{
    struct skein_token token;
    char text[512];
    EXPECT(skein_token_of_peer(request->identity, &token));
    int count = snprintf(text, sizeof text, "%s %s", request->identity->name, token.scopes);
    return skein_bytes_copy(text, (size_t)count, out_reply);
}

static void
open_routes(void)
{
    router = skein_http_router_open();
    http.handler = skein_http_dispatch;
    http.arg = router;
    services = skein_rpc_server_open(NULL);
    skein_rpc_server_intercept(services, skein_token_rpc, (void *)"call");
    EXPECT_IS(skein_rpc_server_add(services, &who_method, tell_name, NULL), 0);
    EXPECT_IS(skein_rpc_server_add(services, &watch_method, tell_name, NULL), 0);
    EXPECT_IS(skein_http_route(router, "POST", "/*", skein_rpc_dispatch, services), 0);
    EXPECT_IS(skein_http_use(router, "/in", skein_token_http, NULL), 0);
    EXPECT_IS(skein_http_use(router, "/in/submit", skein_token_http, (void *)"submit"), 0);
    EXPECT_IS(skein_http_route(router, "GET", "/open", tell_token, NULL), 0);
    EXPECT_IS(skein_http_route(router, NULL, "/in/:any", tell_token, NULL), 0);
    EXPECT_IS(skein_http_route(router, "GET", "/in/follow/*prefix", follow, NULL), 0);
    EXPECT_IS(skein_http_route(router, "GET", "/in/socket", hand_socket_over, NULL), 0);
    EXPECT_IS(skein_http_route(router, "GET", "/in/poll", poll_for_ever, NULL), 0);
    EXPECT_IS(skein_http_route(router, "GET", "/in/log-out", log_out, NULL), 0);
}

/* ---- the fixture ---- */

static void (*scenario_body)(void);
static bool has_ended;
static uint32_t closed_count;

static void
open_site(uint32_t number)
{
    static const struct skein_machine_ops machine = {
        .name = "probe", .apply = ignore_command, .query = ignore_command};
    struct site *site = &sites[number];
    const struct skein_node_options options = {.machine = &machine,
                                               .authenticates = true,
                                               .http = &http,
                                               .on_message = answer_message,
                                               .messaging_hook = skein_token_hook("work")};
    int argc = 0;
    snprintf(site->flags, sizeof site->flags,
             "--node %u --peers " PEERS " --data /data --segment-bytes 64K --allow-plaintext"
             " --listen 0.0.0.0:8080 --messaging tcp://0.0.0.0:7500",
             number);
    for (char *rest = site->flags; rest;)
        site->argv[argc++] = strsep(&rest, " ");
    EXPECT_IS(skein_node_open(&site->node, &options, argc, site->argv, why), 0);
}

static void
close_site(uint32_t number)
{
    skein_node_close(sites[number].node);
    sites[number].node = NULL;
}

static void
run_scenario(void)
{
    struct skein_node_view view = SKEIN_ZEROED;
    while (!view.leader_node)
        EXPECT_IS(skein_node_wait_view(sites[1].node, &view, in_ms(10000)), 0);
    EXPECT_IS(skein_http_client_open_why(&client, NULL, why), 0);
    scenario_body();
    skein_http_client_close(client);
    has_ended = true;
}

static int
machine_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    const struct site *site = &sites[number];
    world = sim;
    open_site(number);
    if (number == 1)
        run_scenario();
    for (; !has_ended; sleep_ms(10)) {
        if (site->is_down && site->node)
            close_site(number);
        else if (!site->is_down && !site->node)
            open_site(number);
    }
    close_site(number);
    closed_count++;
    return skein_sleep(SKEIN_NEVER);
}

static int
await_end(struct skein_sim *sim, void *arg)
{
    while (closed_count < NODE_COUNT)
        sleep_ms(100);
    return 0;
}

static void
simulate(void (*one)(void))
{
    const struct skein_sim_options options = {.seed = scenario.seed,
                                              .node_count = NODE_COUNT,
                                              .shard_count = 2,
                                              .node_main = machine_main,
                                              .workload_main = await_end,
                                              .faults_ns = 1};
    struct skein_sim_result outcome;
    scenario.detail = why;
    scenario_body = one;
    open_routes();
    EXPECT_THAT(skein_sim_run(&options, &outcome) == 0 && outcome.verdict == SKEIN_SIM_PASSED, "%s",
                outcome.why);
    skein_http_router_close(router);
    skein_rpc_server_close(services);
}

#define TOKEN_SCENARIO(name) SCENARIO_IN(simulate(name), name, void)

/* ---- clients ---- */

struct issued {
    char text[SKEIN_TOKEN_TEXT_BYTES];
    uint64_t id;
};

static struct issued
issue(const char *name, const char *scopes, uint64_t valid_s)
{
    struct issued issued;
    EXPECT_IS(skein_token_create(sites[1].node, name, scopes, valid_s, issued.text, why), 0);
    issued.id = strtoull(strchr(issued.text, '.') + 1, NULL, 16);
    return issued;
}

static struct issued
issue_to_operator(void)
{
    struct issued issued;
    char *result;
    EXPECT_IS(skein_node_manage(sites[1].node, "create-token",
                                "{\"name\":\"ops\",\"role\":\"admin\"}", &result, why),
              0);
    EXPECT_IS(sscanf(strstr(result, "skein1."), "%191[^\"]", issued.text), 1);
    issued.id = strtoull(strchr(issued.text, '.') + 1, NULL, 16);
    skein_free(result);
    return issued;
}

static void
revoke_token(const struct issued *issued)
{
    EXPECT_IS(skein_token_revoke(sites[1].node, issued->id, why), 0);
}

static int
begin_request(uint32_t number, const char *method, const char *target, const char *token,
              struct skein_http_exchange **out_x)
{
    char url[512], bearer[256];
    snprintf(url, sizeof url, "http://10.0.0.%u:8080%s", number, target);
    snprintf(bearer, sizeof bearer, "Bearer %s", token ? token : "");
    const struct skein_http_field fields[] = {
        {"accept", strstr(target, "follow") ? "text/event-stream" : "*/*"},
        {"authorization", bearer}};
    const struct skein_http_request request = {method, url, fields, token ? 2 : 1};
    return skein_http_fetch(client, &request, out_x, in_ms(20000));
}

/* Returns the status or an error, and leaves the response in `body`. */
static int
ask(uint32_t number, const char *method, const char *target, const char *token)
{
    struct skein_http_exchange *x;
    const char *text;
    int rc = begin_request(number, method, target, token, &x);
    if (rc < 0)
        return rc;
    EXPECT_IS(skein_http_body(x, &text, NULL, in_ms(1000)), 0);
    snprintf(body, sizeof body, "%s", text);
    rc = skein_http_status(x);
    EXPECT(rc != 401 || skein_http_header(x, "www-authenticate"));
    skein_http_close(x);
    return rc;
}

static struct skein_rpc_call *
begin_call(struct skein_rpc_channel *channel, const struct skein_rpc_method *method,
           const char *token)
{
    char bearer[256];
    struct skein_rpc_call *call = skein_rpc_open(channel, method, SKEIN_NEVER);
    int count = snprintf(bearer, sizeof bearer, "Bearer %s", token ? token : "");
    if (token)
        EXPECT_IS(skein_rpc_add_metadata(call, "authorization", bearer, (size_t)count), 0);
    return call;
}

static int
status_of_call(struct skein_rpc_channel *channel, const struct skein_rpc_method *method,
               const char *token)
{
    struct skein_rpc_call *call = begin_call(channel, method, token);
    struct skein_rpc_bytes *reply;
    if (skein_rpc_request(call, &(struct skein_rpc_bytes){"", 0}, (void **)&reply) == 0)
        snprintf(body, sizeof body, "%.*s", (int)reply->count, (const char *)reply->data);
    int status = skein_rpc_status(call);
    skein_rpc_close(call);
    return status;
}

static struct skein_rpc_channel *
open_channel(uint32_t number)
{
    struct skein_rpc_channel *channel;
    char target[32];
    snprintf(target, sizeof target, "10.0.0.%u:8080", number);
    EXPECT_IS(skein_rpc_channel_open_why(&channel, target, NULL, why), 0);
    return channel;
}

struct worker {
    struct skein_msg_socket *socket;
    struct skein_msg_token secret;
};

static void
connect_worker(struct worker *worker, uint32_t number, const char *token)
{
    char url[32];
    worker->secret = (struct skein_msg_token){.token = token};
    const struct skein_msg_endpoint_options endpoint = {.hook =
                                                            skein_msg_token_hook(&worker->secret)};
    snprintf(url, sizeof url, "tcp://10.0.0.%u:7500", number);
    EXPECT_IS(skein_msg_open(&worker->socket, SKEIN_MSG_REQ, NULL, why), 0);
    EXPECT(skein_msg_connect(worker->socket, url, &endpoint, why) >= 0);
}

static bool
is_answered(const struct worker *worker, uint64_t wait_ms)
{
    struct skein_msg request = skein_msg_of("?", 1), reply;
    if (skein_msg_request(worker->socket, &request, &reply, in_ms(wait_ms)) < 0)
        return false;
    snprintf(body, sizeof body, "%.*s", (int)reply.body.count, (const char *)reply.body.data);
    skein_msg_release(&reply, 1);
    return true;
}

/* One open stream or connection of each kind. */
struct streams {
    struct skein_http_exchange *events;
    struct skein_ws *ws;
    struct skein_rpc_channel *channel;
    struct skein_rpc_call *call;
    struct worker worker;
};

#define ALL_SCOPES "follow,call,work"

static void
open_streams(struct streams *streams, uint32_t number, const char *token)
{
    char byte, url[512];
    void *message;
    snprintf(url, sizeof url, "ws://10.0.0.%u:8080/in/socket?access_token=%s", number, token);
    EXPECT_IS(skein_ws_connect(client, &(struct skein_http_request){.url = url}, NULL, &streams->ws,
                               NULL, in_ms(5000)),
              0);
    EXPECT_IS(begin_request(number, "GET", "/in/follow/a", token, &streams->events), 0);
    EXPECT_IS(skein_http_read(streams->events, &byte, 1, in_ms(1000)), 1);
    streams->channel = open_channel(number);
    streams->call = begin_call(streams->channel, &watch_method, token);
    EXPECT_IS(skein_rpc_send(streams->call, &(struct skein_rpc_bytes){"", 0}), 0);
    EXPECT_IS(skein_rpc_recv(streams->call, &message), 1);
    connect_worker(&streams->worker, number, token);
    EXPECT(is_answered(&streams->worker, 1000));
}

static void
expect_open(const struct streams *streams)
{
    struct skein_ws_message message;
    char byte;
    EXPECT_IS(skein_http_read(streams->events, &byte, 1, in_ms(10)), -SKEIN_ETIMEDOUT);
    EXPECT_IS(skein_ws_recv(streams->ws, &message, in_ms(10)), -SKEIN_ETIMEDOUT);
    EXPECT_IS(skein_rpc_status(streams->call), -SKEIN_EAGAIN);
    EXPECT(is_answered(&streams->worker, 1000));
}

/* Expects all of @streams to end within @wait_ms, and closes them. */
static void
expect_ended(struct streams *streams, uint64_t wait_ms, enum skein_rpc_code status)
{
    uint64_t begun_ns = skein_now_ns();
    struct skein_ws_message message;
    struct skein_ws_info info;
    char byte;
    ssize_t count = skein_http_read(streams->events, &byte, 1, in_ms(wait_ms));
    EXPECT(count < 0 && count != -SKEIN_ETIMEDOUT);
    EXPECT(skein_rpc_wait(streams->call) < 0);
    EXPECT_IS(skein_rpc_status(streams->call), status);
    EXPECT_IS(skein_ws_recv(streams->ws, &message, in_ms(wait_ms)), -SKEIN_ECLOSED);
    skein_ws_info(streams->ws, &info);
    EXPECT_IS(info.close_code,
              status == SKEIN_RPC_UNAVAILABLE ? SKEIN_WS_GOING_AWAY : SKEIN_WS_POLICY);
    EXPECT_IN(ms_since(begun_ns), 0, wait_ms);
    skein_ws_close(streams->ws, 0);
    sleep_ms(10);
    EXPECT(!is_answered(&streams->worker, 2000));
    skein_http_close(streams->events);
    skein_rpc_close(streams->call);
    EXPECT_IS(status_of_call(streams->channel, &health_method, NULL), SKEIN_RPC_OK);
    skein_rpc_channel_close(streams->channel);
    skein_msg_close(streams->worker.socket, 0, NULL);
}

/* ---- the scenarios ---- */

SCENARIO(a_scope_covers_the_keys_below_its_prefix)
{
    static const struct {
        const char *scope, *key;
        bool is_allowed;
    } rows[] = {{"submit", "", true},     {"submit", "any", true}, {"sub", "", false},
                {"submits", "", false},   {"follow", "a/", true},  {"follow", "a/1", true},
                {"follow", "a", false},   {"follow", "", false},   {"follow", "b/1", true},
                {"follow", "ab/", false}, {"fol", "ow:a/", false}, {"", "", false},
                {"read", "", true},       {"follow:a/", "", true}, {"submit,follow", "", false}};
    const struct skein_token token = {.scopes = "submit,follow:a/,follow:b/,read:"};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        EXPECT_THAT(skein_token_allows(&token, rows[i].scope, rows[i].key, strlen(rows[i].key)) ==
                        rows[i].is_allowed,
                    "row %zu", i);
    EXPECT(!skein_token_allows(NULL, "submit", NULL, 0));
    EXPECT(!skein_token_allows(&(struct skein_token){0}, "", NULL, 0));
}

static int64_t
check_both_kinds(void *arg)
{
    struct skein_node *node = sites[1].node;
    struct issued app = issue("acme", " a\"b,, c\\ ", 0), ops = issue_to_operator(), forged = app;
    struct skein_token token;
    enum skein_role role;
    EXPECT_IS(skein_token_check(node, app.text, &token, SKEIN_NEVER), 0);
    EXPECT(token.id == app.id && strcmp(token.name, "acme") == 0);
    EXPECT(strcmp(token.scopes, "a\"b,c\\") == 0);
    EXPECT_IN(token.expiry_s - skein_wall_ns() / SECOND_NS, 30 * DAY_S - 5, 30 * DAY_S + 5);
    EXPECT(skein_node_token_role(node, ops.text, false, &role) == 0 && role == SKEIN_ROLE_ADMIN);

    /* A repeated check does not suspend, so even a deadline that has passed is enough. */
    EXPECT_IS(skein_token_check(node, app.text, &token, SKEIN_NEVER), 0);
    EXPECT_IS(skein_token_check(node, app.text, &token, 0), 0);
    EXPECT(skein_node_token_role(node, app.text, false, &role) == 0 && role == SKEIN_ROLE_NONE);
    EXPECT_IS(skein_token_check(node, ops.text, &token, SKEIN_NEVER), -EACCES);
    EXPECT(token.id == 0 && token.name[0] == '\0');
    EXPECT_IS(skein_token_check(node, NULL, &token, SKEIN_NEVER), -EACCES);
    for (size_t i = 0; i < strlen(app.text); i += 1 + i / 32, forged = app) {
        forged.text[i] = app.text[i] == '0' ? '1' : '0';
        EXPECT_IS(skein_token_check(node, forged.text, &token, SKEIN_NEVER), -EACCES);
    }
    forged.text[strlen(app.text) - 1] ^= 1;
    EXPECT_IS(skein_token_check(node, forged.text, &token, SKEIN_NEVER), -EACCES);
    EXPECT_IS(skein_token_check(node, app.text, &token, 0), 0);

    /* The node that acknowledges a revocation refuses the token from then on. */
    revoke_token(&ops);
    EXPECT(skein_node_token_role(node, ops.text, false, &role) == 0 && role == SKEIN_ROLE_NONE);
    EXPECT_IS(skein_token_check(node, app.text, &token, SKEIN_NEVER), 0);
    revoke_token(&app);
    EXPECT_IS(skein_token_check(node, app.text, &token, SKEIN_NEVER), -EACCES);
    EXPECT_IS(skein_token_revoke(node, app.id, why), -SKEIN_ENOTFOUND);
    EXPECT_IS(skein_token_create(node, "a\"b", "", 0, app.text, why), -SKEIN_EINVALID);
    EXPECT_HAS(why, "\"name\" must be");
    return 0;
}

TOKEN_SCENARIO(each_shard_checks_both_kinds)
{
    for (unsigned shard = 0; shard < 2; shard++)
        EXPECT_IS(skein_call(shard, check_both_kinds, NULL, SKEIN_NEVER), 0);
}

TOKEN_SCENARIO(a_handler_gets_the_name_and_the_scopes)
{
    char target[512];
    struct issued ops = issue_to_operator();
    skein_sim_slow(world, 3, 2, 100 * MS_NS); /* if node 3 leads, node 2 hears of the token late */
    struct issued full = issue("acme", "submit call work", 0);
    EXPECT_IS(ask(2, "PUT", "/in/submit", full.text), 200);
    EXPECT_HAS(body, "acme submit,call,work /in/submit");
    skein_sim_heal(world, 3, 2);
    struct issued narrow = issue("beta", "follow:beta/", 0);
    EXPECT_IS(ask(2, "GET", "/in/who", narrow.text), 200);
    EXPECT_IS(ask(2, "PUT", "/in/submit", narrow.text), 403);
    EXPECT_IS(ask(2, "GET", "/in/follow/acme/", narrow.text), 403);
    EXPECT_IS(ask(2, "GET", "/in/who", ops.text), 401);
    EXPECT_IS(ask(2, "GET", "/in/who", NULL), 401);
    EXPECT_IS(ask(2, "GET", "/open", full.text), 200);
    EXPECT_HAS(body, "nobody");

    snprintf(target, sizeof target, "/in/submit?a=1&access_token=%s&b=2", full.text);
    EXPECT_IS(ask(2, "GET", target, NULL), 200);
    EXPECT(strcmp(body, "acme submit,call,work /in/submit?a=1&b=2") == 0);
    EXPECT_IS(ask(2, "PUT", target, NULL), 401);

    struct skein_rpc_channel *channel = open_channel(3);
    EXPECT_IS(status_of_call(channel, &who_method, full.text), SKEIN_RPC_OK);
    EXPECT(strcmp(body, "acme") == 0);
    EXPECT_IS(status_of_call(channel, &who_method, narrow.text), SKEIN_RPC_PERMISSION_DENIED);
    EXPECT_IS(status_of_call(channel, &who_method, ops.text), SKEIN_RPC_UNAUTHENTICATED);
    EXPECT_IS(status_of_call(channel, &who_method, NULL), SKEIN_RPC_UNAUTHENTICATED);
    skein_rpc_channel_close(channel);

    const char *const texts[] = {narrow.text, ops.text, full.text};
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++) {
        struct worker worker;
        connect_worker(&worker, 3, texts[i]);
        EXPECT_IS(is_answered(&worker, 500), texts[i] == full.text);
        skein_msg_close(worker.socket, 0, NULL);
    }
    EXPECT(strcmp(body, "acme submit,call,work") == 0);
}

TOKEN_SCENARIO(a_revocation_or_an_expiry_ends_only_that_tokens_streams)
{
    struct issued revoked = issue("same", ALL_SCOPES, 0), brief = issue("same", ALL_SCOPES, 10);
    uint64_t issued_ns = skein_now_ns();
    struct streams first, second;
    open_streams(&first, 2, revoked.text);
    open_streams(&second, 2, brief.text);
    sleep_ms(2000);
    expect_open(&first);
    revoke_token(&revoked);
    expect_ended(&first, 150, SKEIN_RPC_UNAUTHENTICATED);
    EXPECT_IS(ask(2, "GET", "/in/who", revoked.text), 401);
    (void)skein_sleep(issued_ns + 8 * SECOND_NS);
    expect_open(&second);
    expect_ended(&second, 2500, SKEIN_RPC_UNAUTHENTICATED);
    EXPECT_IS(ask(2, "GET", "/in/who", brief.text), 401);
    EXPECT_IS(waiting_count, 0);
}

TOKEN_SCENARIO(a_short_request_outlasts_its_token_but_a_long_poll_does_not)
{
    struct issued user = issue("user", "", 0);
    EXPECT_IS(ask(1, "GET", "/in/log-out", user.text), 200);
    EXPECT_IS(ask(1, "GET", "/in/who", user.text), 401);
    struct issued brief = issue("user", "", 3);
    uint64_t begun_ns = skein_now_ns();
    int rc = ask(2, "GET", "/in/poll", brief.text);
    EXPECT(rc < 0 || rc == 401); /* the client may repeat a GET */
    EXPECT_IN(ms_since(begun_ns), 1500, 3500);
    EXPECT_IS(waiting_count, 0);
}

TOKEN_SCENARIO(a_node_that_is_cut_off_admits_nobody)
{
    struct issued app = issue("acme", ALL_SCOPES, 0);
    struct skein_token token;
    struct streams streams;
    open_streams(&streams, 1, app.text);
    for (uint32_t other = 2; other <= NODE_COUNT; other++) {
        skein_sim_cut(world, 1, other);
        skein_sim_cut(world, other, 1);
    }
    expect_ended(&streams, 8000, SKEIN_RPC_UNAVAILABLE);
    EXPECT_IS(skein_token_check(sites[1].node, app.text, &token, SKEIN_NEVER), -SKEIN_EAGAIN);
    EXPECT_IS(ask(1, "GET", "/in/who", app.text), 503);
    EXPECT(ask(1, "GET", "/in/follow/a", app.text) < 0);
    for (uint32_t other = 2; other <= NODE_COUNT; other++) {
        skein_sim_heal(world, 1, other);
        skein_sim_heal(world, other, 1);
    }
    AWAIT(ask(1, "GET", "/in/who", app.text) == 200, 20 * SECOND_NS);
}

TOKEN_SCENARIO(streams_outlast_a_restart_of_another_node_which_admits_no_revoked_token)
{
    struct issued revoked = issue("old", "", 0), kept = issue("kept", ALL_SCOPES, 0);
    struct streams streams;
    open_streams(&streams, 3, kept.text);
    EXPECT_IS(ask(2, "GET", "/in/who", revoked.text), 200);
    sites[2].is_down = true;
    AWAIT(!sites[2].node, 20 * SECOND_NS);
    sleep_ms(2000);
    revoke_token(&revoked);
    struct issued fresh = issue("new", "", 0);
    sites[2].is_down = false;
    for (int status = 0; status != 200; sleep_ms(1)) {
        EXPECT(ask(2, "GET", "/in/who", revoked.text) != 200);
        status = ask(2, "GET", "/in/who", fresh.text);
        EXPECT(status != 401);
    }
    expect_open(&streams);
    revoke_token(&kept);
    expect_ended(&streams, 150, SKEIN_RPC_UNAUTHENTICATED);
}

static void
push_three(const char *token, bool leaves, struct worker *pusher)
{
    pusher->secret = (struct skein_msg_token){.token = token};
    const struct skein_msg_endpoint_options endpoint = {.hook =
                                                            skein_msg_token_hook(&pusher->secret)};
    EXPECT_IS(skein_msg_open(&pusher->socket, SKEIN_MSG_PUSH, NULL, why), 0);
    EXPECT(skein_msg_connect(pusher->socket, "tcp://10.0.0.1:7600", &endpoint, why) >= 0);
    for (size_t bytes = 0; bytes < 3; bytes++)
        EXPECT_IS(skein_msg_send(pusher->socket, "??", bytes, in_ms(1000)), 0);
    sleep_ms(100);
    if (leaves)
        skein_msg_close(pusher->socket, in_ms(1000), NULL);
}

/* What was sent before an expiry is still delivered, because its sender has been told so. */
TOKEN_SCENARIO(a_revocation_drops_the_unread_messages_also_of_a_peer_that_has_left)
{
    const struct skein_msg_endpoint_options endpoint = {.hook = skein_token_hook(NULL)};
    const struct issued stolen = issue("stolen", "", 0), brief = issue("brief", "", 3);
    const struct issued late = issue("late", "", 0);
    struct worker present, absent, expiring, last;
    struct skein_msg_socket *pull;
    struct skein_msg_stats stats;
    struct skein_msg message;
    EXPECT_IS(skein_msg_open(&pull, SKEIN_MSG_PULL, NULL, why), 0);
    EXPECT(skein_msg_listen(pull, "tcp://0.0.0.0:7600", &endpoint, why) >= 0);
    push_three(stolen.text, false, &present);
    push_three(stolen.text, true, &absent);
    push_three(brief.text, true, &expiring);
    revoke_token(&stolen);
    sleep_ms(4000);
    for (int i = 0; i < 3; i++) {
        EXPECT_IS(skein_msg_recv(pull, &message, in_ms(100)), 0);
        EXPECT_HAS(message.identity->name, "brief");
        skein_msg_release(&message, 1);
    }
    EXPECT_IS(skein_msg_recv(pull, &message, in_ms(100)), -SKEIN_ETIMEDOUT);
    skein_msg_stats_read(pull, &stats);
    EXPECT_IS(stats.traffic.drop_counts[SKEIN_MSG_DROP_DENIED], 6);
    skein_msg_close(present.socket, 0, NULL);

    /* A message may outlive its socket. */
    struct skein_token token;
    push_three(late.text, true, &last);
    EXPECT_IS(skein_msg_recv(pull, &message, in_ms(100)), 0);
    skein_msg_close(pull, 0, NULL);
    EXPECT(skein_token_of_peer(message.identity, &token));
    revoke_token(&late);
    sleep_ms(100);
    EXPECT(!skein_token_of_peer(message.identity, &token));
    skein_msg_release(&message, 1);
}
