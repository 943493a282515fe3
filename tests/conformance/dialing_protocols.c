/* SPDX-License-Identifier: Apache-2.0 */
/* The clients and servers that dialing_test.c runs, all with default options where they can. */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/units.h"
#include "peer/conn/mesh.h"
#include "peer/transport/link_tcp.h"
#include "skein/cluster.h"
#include "skein/dns.h"
#include "skein/file.h"
#include "skein/http_proxy.h"
#include "skein/msg.h"
#include "skein/quic.h"
#include "skein/redis.h"
#include "skein/rpc.h"
#include "skein/telemetry.h"
#include "skein/timer.h"
#include "skein/trace.h"
#include "tests/conformance/dialing.h"

#define AUTHORITY DIALING_HOST ":7000"
#define PROXY_AUTHORITY "127.0.0.1:7002"
#define PATIENT skein_deadline_in(30 * SECOND_NS)

static struct {
    struct skein_pool *pool;
    struct skein_http_client *http;
    struct skein_http_proxy *proxy;
    struct skein_http_server *proxy_server;
    struct skein_rpc_channel *channel;
    struct skein_telemetry *telemetry;
    struct skein_msg_socket *socket;
    struct skein_redis *redis;
    struct skein_quic *quic;
    struct skein_quic_pool *quic_pool;
    struct skein_addr addrs[2];
    uint32_t addr_count;
    struct replica_link *link;
    struct skein_scope subscribing;
    struct mesh mesh;
    struct skein_cluster *cluster;
    struct skein_dns *dns;
} client;

static uint64_t served_count; /* by the servers whose clients get no reply */

static int
await_served(uint64_t deadline_ns)
{
    for (uint64_t before = served_count; served_count == before;)
        if (skein_sleep(skein_deadline_in(10 * MS_NS)) < 0 || skein_now_ns() >= deadline_ns)
            return -SKEIN_ETIMEDOUT;
    return 0;
}

/* Runs @session, which gets the handle, for each connection. */
static void
serve_sockets(const struct skein_addr *at, void (*session)(void *handle))
{
    struct skein_scope scope;
    int listener = skein_socket_listen(at, 64);
    skein_assert(listener >= 0);
    skein_scope_init(&scope);
    for (int handle; (handle = skein_socket_accept(listener, NULL, SKEIN_NEVER)) >= 0;)
        skein_assert(
            !skein_spawn(&scope, "session", session, (void *)(intptr_t)handle, SKEIN_STACK_SMALL));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(listener);
}

/* ---- skein_pool, which the SQL clients use too ---- */

static void
echo(void *arg)
{
    int handle = (int)(intptr_t)arg;
    char byte;
    while (skein_socket_recv(handle, &byte, 1, SKEIN_NEVER) == 1 &&
           skein_socket_send(handle, &byte, 1, SKEIN_NEVER) == 0)
        continue;
    skein_close(handle);
}

static void
serve_echo(const struct skein_addr *at)
{
    serve_sockets(at, echo);
}

static int
ask_echo(void *arg, int handle, uint64_t deadline_ns)
{
    char byte = '?';
    ssize_t n = skein_socket_send(handle, &byte, 1, deadline_ns);
    if (n == 0)
        n = skein_socket_recv(handle, &byte, 1, deadline_ns);
    if (n == 0)
        return -SKEIN_EEOF;
    return n < 0 ? (int)n : 0;
}

static int
open_pool(const struct skein_addr *addrs, uint32_t count)
{
    struct skein_pool_options options = SKEIN_POOL_OPTIONS_INIT;
    options.greet = ask_echo;
    int rc = skein_pool_open_why(&client.pool, &options, NULL);
    for (uint32_t i = 0; rc == 0 && i < count; i++)
        rc = skein_pool_add(client.pool, (struct skein_target_id){i},
                            &(struct skein_endpoint){.addr = addrs[i]}, 1);
    return rc;
}

static int
call_pool(uint64_t deadline_ns)
{
    struct skein_pool_conn conn;
    int rc = skein_pool_acquire(client.pool, NULL, &conn, deadline_ns);
    if (rc < 0)
        return rc;
    rc = ask_echo(NULL, conn.handle, deadline_ns);
    skein_pool_release(client.pool, &conn, rc == 0 ? SKEIN_OUTCOME_OK : SKEIN_OUTCOME_NONE);
    return rc;
}

static void
close_pool(void)
{
    skein_pool_close(client.pool);
}

/* ---- HTTP, and what runs over it ---- */

/* The answer is also an empty gRPC message with the status OK. */
static int
answer_http(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    size_t bytes;
    served_count++;
    int rc = skein_http_body(x, &body, &bytes, PATIENT);
    if (rc == 0)
        rc = skein_http_add_header(x, "content-type", "application/grpc");
    if (rc == 0)
        rc = skein_http_add_trailer(x, "grpc-status", "0");
    if (rc == 0)
        rc = skein_http_write(x, "\0\0\0\0", 5, PATIENT);
    return rc < 0 ? rc : skein_http_end(x, NULL, 0, PATIENT);
}

static void
serve_http_with(const struct skein_addr *at, const struct skein_tls_options *tls)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_server *server;
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    options.listen = skein_net_format(&(struct skein_endpoint){.addr = *at}, text);
    options.handler = answer_http;
    options.tls = tls;
    skein_assert(skein_http_server_start(&server, &options, NULL) == 0);
    (void)skein_sleep(SKEIN_NEVER);
    skein_http_server_stop(server, 0);
}

static void
serve_http(const struct skein_addr *at)
{
    serve_http_with(at, NULL);
}

/* Without TLS, HTTP/1.1 has no handshake that could be slow. */
static void
serve_https(const struct skein_addr *at)
{
    struct skein_tls_options tls = SKEIN_TLS_OPTIONS_INIT;
    tls.self_signed_name = DIALING_HOST;
    serve_http_with(at, &tls);
}

static struct skein_http_client_options
https_options(enum skein_http_protocol protocol)
{
    static struct skein_tls_options tls = SKEIN_TLS_OPTIONS_INIT;
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    tls.insecure_skip_verify = true;
    options.tls = &tls;
    options.protocol = protocol;
    return options;
}

static int
open_http1(const struct skein_addr *addrs, uint32_t count)
{
    const struct skein_http_client_options options = https_options(SKEIN_HTTP_1);
    return skein_http_client_open_why(&client.http, &options, NULL);
}

static int
open_http2(const struct skein_addr *addrs, uint32_t count)
{
    const struct skein_http_client_options options = https_options(SKEIN_HTTP_AUTO);
    return skein_http_client_open_why(&client.http, &options, NULL);
}

static int
fetch(const char *url, uint64_t deadline_ns)
{
    struct skein_http_exchange *x;
    int rc =
        skein_http_fetch(client.http, &(struct skein_http_request){"GET", url}, &x, deadline_ns);
    if (rc < 0)
        return rc;
    const char *body;
    size_t bytes;
    rc = skein_http_status(x) == 200 ? skein_http_body(x, &body, &bytes, deadline_ns)
                                     : -SKEIN_EREFUSED;
    skein_http_close(x);
    return rc;
}

static int
call_http(uint64_t deadline_ns)
{
    return fetch("https://" AUTHORITY "/", deadline_ns);
}

static void
close_http(void)
{
    skein_http_client_close(client.http);
}

/* The proxy is the one that dials, so it is as impatient as the callers. */
static int
open_proxy(const struct skein_addr *addrs, uint32_t count)
{
    const struct skein_http_client_options backend = https_options(SKEIN_HTTP_1);
    const struct skein_http_proxy_options options = {
        .url = "https://" AUTHORITY, .timeout_ns = 200 * MS_NS, .client = &backend};
    struct skein_http_server_options server = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    skein_assert(skein_http_proxy_open(&client.proxy, &options, NULL) == 0);
    server.listen = PROXY_AUTHORITY;
    server.handler = skein_http_proxy_pass;
    server.arg = client.proxy;
    skein_assert(skein_http_server_start(&client.proxy_server, &server, NULL) == 0);
    return skein_http_client_open_why(&client.http, NULL, NULL);
}

static int
call_proxy(uint64_t deadline_ns)
{
    return fetch("http://" PROXY_AUTHORITY "/", deadline_ns + 100 * MS_NS);
}

static void
close_proxy(void)
{
    skein_http_client_close(client.http);
    skein_http_server_stop(client.proxy_server, 0);
    skein_http_proxy_close(client.proxy);
}

static int
open_grpc(const struct skein_addr *addrs, uint32_t count)
{
    const struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    return skein_rpc_channel_open_why(&client.channel, AUTHORITY, &options, NULL);
}

static int
call_grpc(uint64_t deadline_ns)
{
    static const struct skein_rpc_method method = {"/test.Test/Call", &skein_rpc_bytes_codec};
    struct skein_rpc_call *call = skein_rpc_open(client.channel, &method, deadline_ns);
    void *response;
    int rc = skein_rpc_request(call, &(struct skein_rpc_bytes){"", 0}, &response);
    skein_rpc_close(call);
    return rc;
}

static void
close_grpc(void)
{
    skein_rpc_channel_close(client.channel);
}

static int
open_telemetry(const struct skein_addr *addrs, uint32_t count)
{
    static const char *const variables[][2] = {{"OTEL_EXPORTER_OTLP_ENDPOINT", "http://" AUTHORITY},
                                               {"OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"},
                                               {"OTEL_EXPORTER_OTLP_TIMEOUT", "200"},
                                               {"OTEL_BSP_SCHEDULE_DELAY", "10"},
                                               {"OTEL_METRICS_EXPORTER", "none"}};
    for (size_t i = 0; i < BASE_COUNT_OF(variables); i++)
        setenv(variables[i][0], variables[i][1], 1);
    return skein_telemetry_open_otlp(&client.telemetry, "test", NULL, 0, NULL);
}

static int
call_telemetry(uint64_t deadline_ns)
{
    struct skein_span span;
    skein_span_begin(&span, "call", SKEIN_SPAN_INTERNAL, NULL);
    skein_span_end(&span, 0);
    return await_served(deadline_ns);
}

static void
close_telemetry(void)
{
    skein_telemetry_close(client.telemetry, skein_now_ns());
}

/* ---- messaging, which also carries the messages between the members of a cluster ---- */

static void
serve_msg(const struct skein_addr *at)
{
    struct skein_msg_socket *socket;
    struct skein_msg request;
    char url[SKEIN_ENDPOINT_TEXT_BYTES + 6] = "tcp://";
    skein_net_format(&(struct skein_endpoint){.addr = *at}, url + 6);
    skein_assert(skein_msg_open(&socket, SKEIN_MSG_REP, NULL, NULL) == 0);
    skein_assert(skein_msg_listen(socket, url, NULL, NULL) >= 0);
    while (skein_msg_recv(socket, &request, SKEIN_NEVER) == 0) {
        (void)!skein_msg_reply(socket, &request, &(struct skein_msg){0}, PATIENT);
        skein_msg_release(&request, 1);
    }
    skein_msg_close(socket, 0, NULL);
}

static int
open_dialect(enum skein_msg_dialect dialect)
{
    const struct skein_msg_endpoint_options options = {.dialect = dialect};
    skein_assert(skein_msg_open(&client.socket, SKEIN_MSG_REQ, NULL, NULL) == 0);
    int rc = skein_msg_connect(client.socket, "tcp://" AUTHORITY, &options, NULL);
    return rc < 0 ? rc : 0;
}

static int
open_msg(const struct skein_addr *addrs, uint32_t count)
{
    return open_dialect(SKEIN_MSG_DIALECT_MSG);
}

static int
open_zmtp(const struct skein_addr *addrs, uint32_t count)
{
    return open_dialect(SKEIN_MSG_DIALECT_ZMTP);
}

static int
call_msg(uint64_t deadline_ns)
{
    struct skein_msg reply;
    int rc = skein_msg_request(client.socket, &(struct skein_msg){0}, &reply, deadline_ns);
    if (rc == 0)
        skein_msg_release(&reply, 1);
    return rc;
}

static void
close_msg(void)
{
    skein_msg_close(client.socket, 0, NULL);
}

/* ---- Redis ---- */

/* Every command is PING, the only one with a P. */
static void
answer_pings(void *arg)
{
    int handle = (int)(intptr_t)arg;
    char byte;
    while (skein_socket_recv(handle, &byte, 1, SKEIN_NEVER) == 1 &&
           (byte != 'P' || skein_socket_send(handle, "+PONG\r\n", 7, SKEIN_NEVER) == 0))
        continue;
    skein_close(handle);
}

static void
serve_redis(const struct skein_addr *at)
{
    serve_sockets(at, answer_pings);
}

static int
open_redis(const struct skein_addr *addrs, uint32_t count)
{
    return skein_redis_open(&client.redis, "redis://" AUTHORITY, NULL, NULL, PATIENT);
}

static int
call_redis(uint64_t deadline_ns)
{
    struct skein_redis_reply reply = {0};
    int rc = skein_redis_command(client.redis, &reply, deadline_ns, "PING", NULL);
    skein_redis_reply_deinit(&reply);
    return rc;
}

static void
close_redis(void)
{
    skein_redis_close(client.redis);
}

/* The subscriber's channel is the only z. Its messages come every 20 ms. */
static void
publish(void *arg)
{
    static const char confirmation[] = "*3\r\n$9\r\nsubscribe\r\n$1\r\nz\r\n:1\r\n";
    static const char message[] = "*3\r\n$7\r\nmessage\r\n$1\r\nz\r\n$0\r\n\r\n";
    int handle = (int)(intptr_t)arg, rc = 0;
    for (bool is_subscribed = false; rc == 0;) {
        char byte = 0;
        ssize_t n = skein_socket_recv(handle, &byte, 1, skein_deadline_in(20 * MS_NS));
        const char *reply = NULL;
        if (n != 1 && n != -SKEIN_ETIMEDOUT)
            break;
        if (byte == 'P')
            reply = "+PONG\r\n";
        else if (byte == 'z')
            reply = confirmation;
        else if (n < 0 && is_subscribed)
            reply = message;
        is_subscribed |= byte == 'z';
        if (reply)
            rc = skein_socket_send(handle, reply, strlen(reply), SKEIN_NEVER);
    }
    skein_close(handle);
}

static void
serve_publisher(const struct skein_addr *at)
{
    serve_sockets(at, publish);
}

/* A subscriber has one fiber, which is as impatient as the callers. */
static void
poll_subscriber(void *arg)
{
    struct skein_redis_subscriber *subscriber = skein_redis_subscriber_open(client.redis);
    struct skein_redis_message message;
    while (!skein_cancelled() && skein_redis_subscribe(subscriber, SKEIN_REDIS_CHANNEL, "z",
                                                       skein_deadline_in(200 * MS_NS)) < 0)
        continue;
    while (!skein_cancelled())
        if (skein_redis_receive(subscriber, &message, skein_deadline_in(200 * MS_NS)) == 0)
            served_count += !message.gap;
    skein_redis_subscriber_close(subscriber);
}

static int
open_subscriber(const struct skein_addr *addrs, uint32_t count)
{
    int rc = open_redis(addrs, count);
    skein_scope_init(&client.subscribing);
    return rc < 0 ? rc
                  : skein_spawn(&client.subscribing, "subscriber", poll_subscriber, NULL,
                                SKEIN_STACK_LARGE);
}

static void
close_subscriber(void)
{
    skein_scope_cancel(&client.subscribing);
    skein_scope_join(&client.subscribing);
    close_redis();
}

/* ---- the QUIC pool, which also carries the links between nodes that have keys ---- */

static struct skein_key quic_key;

static struct skein_quic *
open_endpoint(const struct skein_addr *at)
{
    static bool has_key;
    struct skein_quic_options options = {0};
    struct skein_quic *quic;
    skein_assert(has_key || skein_key_generate(&quic_key) == 0);
    has_key = true;
    skein_assert(
        !skein_tls_open_why(&options.tls, &(struct skein_tls_options){.key = &quic_key}, NULL));
    skein_assert(skein_quic_open_why(&quic, at, &options, NULL) == 0);
    skein_tls_close(options.tls);
    return quic;
}

static void
serve_quic(const struct skein_addr *at)
{
    struct skein_quic *quic = open_endpoint(at);
    skein_assert(skein_quic_listen(quic, "test") == 0);
    (void)skein_sleep(SKEIN_NEVER);
    skein_quic_close(quic, 0);
}

static int
open_quic(const struct skein_addr *addrs, uint32_t count)
{
    client.quic = open_endpoint(&(struct skein_addr){.ip = {[10] = 0xff, 0xff}});
    client.quic_pool = skein_quic_pool_open(client.quic, NULL);
    client.addr_count = count;
    memcpy(client.addrs, addrs, count * sizeof(addrs[0]));
    return 0;
}

static int
call_quic(uint64_t deadline_ns)
{
    const struct skein_quic_peer peer = {&quic_key.public_key, NULL, client.addrs,
                                         client.addr_count};
    struct skein_stream *stream;
    int rc = skein_quic_pool_stream(client.quic_pool, &peer, "test", &stream, NULL, deadline_ns);
    if (rc == 0)
        skein_stream_close(stream);
    return rc;
}

static void
close_quic(void)
{
    skein_quic_pool_close(client.quic_pool);
    skein_quic_close(client.quic, 0);
}

/* ---- the link between nodes ---- */

static void
welcome_node(void *arg)
{
    int handle = (int)(intptr_t)arg;
    uint8_t data[1000];
    uint8_t welcome[LINK_FRAME_HEADER_BYTES + 1] = {[LINK_FRAME_HEADER_BYTES] = LINK_WELCOME};
    link_frame_header(welcome, welcome + LINK_FRAME_HEADER_BYTES, 1);
    if (skein_socket_recv(handle, data, sizeof(data), SKEIN_NEVER) > 0 &&
        skein_socket_send(handle, welcome, sizeof(welcome), SKEIN_NEVER) == 0)
        for (ssize_t n; (n = skein_socket_recv(handle, data, sizeof(data), SKEIN_NEVER)) > 0;)
            served_count += memmem(data, (size_t)n, "call", 4) != NULL;
    skein_close(handle);
}

static void
serve_link(const struct skein_addr *at)
{
    serve_sockets(at, welcome_node);
}

static void
on_message(void *owner, uint32_t from, struct bytes message)
{
}

static void
on_lost(void *owner, uint32_t node)
{
}

static int
open_link(const struct skein_addr *addrs, uint32_t count)
{
    static const struct replica_link_handler handler = {.on_message = on_message,
                                                        .on_lost = on_lost};
    const struct replica_peer peers[] = {
        {.node = 1, .addr = {.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}, .port = 7002}},
        {.node = 2, .addr = {.port = DIALING_FRONT_PORT}, .host = DIALING_HOST}};
    const struct link_tcp_options options = {
        .cluster_name = "test", .node = 1, .peers = peers, .peer_count = 2};
    skein_assert(link_tcp_open(&client.link, &options) == 0);
    return client.link->ops->start(client.link, &handler);
}

static int
call_link(uint64_t deadline_ns)
{
    struct bytes message = bytes_of(bytes_new(4), 4);
    memcpy((uint8_t *)(uintptr_t)message.data, "call", 4);
    int rc = client.link->ops->send(client.link, 2, message);
    bytes_unref(&message);
    return rc < 0 ? rc : await_served(deadline_ns);
}

static void
close_link(void)
{
    client.link->ops->stop(client.link);
}

/* ---- the mesh, of a data node that has no map yet and dials its seed ---- */

static void
serve_mesh(const struct skein_addr *at)
{
    serve_sockets(at, welcome_node);
}

static uint64_t
no_cluster_id(void *owner)
{
    return 0;
}

static struct timeouts
lan_timeouts(void *owner)
{
    return (struct timeouts){0};
}

static void
on_mesh_lost(void *owner, uint32_t node, bool was_dialled)
{
}

static bool
needs_connections(void *owner)
{
    return true;
}

static int
open_mesh(const struct skein_addr *addrs, uint32_t count)
{
    static const struct mesh_owner_ops ops = {no_cluster_id, lan_timeouts, .on_lost = on_mesh_lost,
                                              .on_down = on_lost,
                                              .needs_connections = needs_connections};
    const struct link_tcp_options options = {
        .cluster_name = "test", .node = 1, .peers = &(struct replica_peer){1}, .peer_count = 1};
    skein_assert(link_tcp_open(&client.link, &options) == 0);
    struct peer_node *node = client.link->node;
    peer_table_give(node->table, &(struct replica_peer){.node = 2,
                                                        .addr = {.port = DIALING_FRONT_PORT},
                                                        .host = DIALING_HOST});
    peer_table_use_seeds(node->table, true);
    return peer_mesh_init(&client.mesh, peer_shard_here(node), &ops, NULL);
}

static int
call_mesh(uint64_t deadline_ns)
{
    int rc = peer_mesh_send(&client.mesh, 2, &(struct peer_head){PEER_TYPE_FIRST, 1},
                            bytes_borrow("call", 4), (struct bytes){0}, MESH_IN_TURN);
    return rc < 0 ? rc : await_served(deadline_ns);
}

static void
close_mesh(void)
{
    peer_mesh_stop(&client.mesh);
    peer_mesh_deinit(&client.mesh);
    close_link();
}

/* ---- gossip, whose members ping each other directly once discovery has joined them ---- */

static int
open_member(struct skein_cluster **out_cluster, struct skein_cluster_options options)
{
    static const char secret[] = "the secret of the test's cluster";
    char why[SKEIN_WHY_BYTES_MAX];
    options.cluster_name = "test";
    options.secret = secret;
    options.secret_bytes = sizeof(secret);
    return skein_gossip_cluster_open(out_cluster, &options, why);
}

static void
serve_gossip(const struct skein_addr *at)
{
    struct skein_cluster *cluster;
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    skein_net_format(&(struct skein_endpoint){.addr = *at}, text);
    skein_assert(open_member(&cluster, (struct skein_cluster_options){.listen = text}) == 0);
    (void)skein_sleep(SKEIN_NEVER);
    skein_cluster_close(cluster);
}

static int
open_gossip(const struct skein_addr *addrs, uint32_t count)
{
    static const struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    skein_assert(client.dns || skein_dns_open_why(&client.dns, &options, NULL) == 0);
    return open_member(&client.cluster, (struct skein_cluster_options){.listen = "10.0.0.1:0",
                                                                       .discover = "dns:" AUTHORITY,
                                                                       .dns = client.dns});
}

static int
call_gossip(uint64_t deadline_ns)
{
    struct skein_cluster_member member;
    while (skein_cluster_members(client.cluster, &member, 1) < 2)
        if (skein_sleep(skein_deadline_in(10 * MS_NS)) < 0 || skein_now_ns() >= deadline_ns)
            return -SKEIN_ETIMEDOUT;
    return 0;
}

static void
close_gossip(void)
{
    skein_cluster_close(client.cluster);
}

void
dialing_end(void)
{
    skein_dns_close(client.dns);
    client.dns = NULL;
}

const struct dialing_protocol dialing_protocols[] = {
    {"pool", DIALING_TAKES_ADDRESSES, serve_echo, open_pool, call_pool, close_pool},
    {"http1", 0, serve_https, open_http1, call_http, close_http},
    {"http2", 0, serve_https, open_http2, call_http, close_http},
    {"proxy", 0, serve_https, open_proxy, call_proxy, close_proxy},
    {"grpc", 0, serve_http, open_grpc, call_grpc, close_grpc},
    {"telemetry", 0, serve_http, open_telemetry, call_telemetry, close_telemetry},
    {"msg", DIALING_KEEPS_CONNECTION | DIALING_HAS_NO_GREETING, serve_msg, open_msg, call_msg,
     close_msg},
    {"zmtp", DIALING_KEEPS_CONNECTION, serve_msg, open_zmtp, call_msg, close_msg},
    {"redis", DIALING_KEEPS_CONNECTION, serve_redis, open_redis, call_redis, close_redis},
    {"subscriber", DIALING_KEEPS_CONNECTION, serve_publisher, open_subscriber, await_served,
     close_subscriber},
    {"quic", DIALING_TAKES_ADDRESSES | DIALING_USES_DATAGRAMS, serve_quic, open_quic, call_quic,
     close_quic},
    {"link", DIALING_KEEPS_CONNECTION, serve_link, open_link, call_link, close_link},
    {"mesh", DIALING_KEEPS_CONNECTION, serve_mesh, open_mesh, call_mesh, close_mesh},
    {"gossip", DIALING_KEEPS_CONNECTION | DIALING_JOINS_ONCE, serve_gossip, open_gossip,
     call_gossip, close_gossip},
    {0},
};
