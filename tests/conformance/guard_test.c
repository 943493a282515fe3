/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: every listener treats its clients alike (net/guard.h, net/progress.h). An honest crowd gets
 * in, silent and stalled connections give way, and a slow reader is not taken for dead. Each case
 * runs each protocol in the simulator, where node 1 is the server and the workload has the clients.
 *
 *     guard_test [PROTOCOL [CASE]]
 *
 * With -DPUBLIC_ONLY this needs only the installed headers, and leaves out the link and metrics.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "skein/cluster.h"
#include "skein/core.h"
#include "skein/http.h"
#include "skein/http_client.h"
#include "skein/listener.h"
#include "skein/msg.h"
#include "skein/quic.h"
#include "skein/rpc.h"
#include "skein/sim.h"
#include "skein/tls.h"
#ifndef PUBLIC_ONLY
#include "node/monitoring/scrape.h"
#include "peer/transport/link_tcp.h"
#endif

#define MILLIS(count) ((uint64_t)(count)*1000000)
#define SECONDS(count) MILLIS((count)*1000)
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define PORT 7000
#define LIMIT 8 /* for each protocol whose limit is an option */
#define DOWNLOAD_BYTES ((size_t)3 << 20)
/* Less than any protocol's timeout for a handshake, so waiting for that does not pass. */
#define PROMPT_NS MILLIS(4000)
#define MUST(holds) ((holds) ? (void)0 : skein_sim_fail(sim, "line %d: %s", __LINE__, #holds))

struct protocol {
    const char *name;
    int (*serve)(void);
    /* One honest client with a new connection, which gets an answer of @bytes. */
    int (*visit)(unsigned index, size_t bytes, uint64_t deadline_ns);
    unsigned limit;       /* of connections that have not authenticated */
    unsigned crowd_count; /* more than the limit, unless that would need so many nodes */
    const char *opening;  /* a valid beginning of a handshake; NULL on UDP */
    bool downloads;       /* `visit` can get a large answer */
    /* Its clients dial again by themselves, so the server evicts at once instead of queueing. */
    bool redials;
    bool is_http, has_tls, is_http2, is_grpc;
    unsigned shard_count;
};

static const struct protocol *protocol;
static struct skein_sim *sim;
static struct skein_key key;
static char filler[DOWNLOAD_BYTES];

static const char *
url_of(const char *scheme, const char *path)
{
    static char url[128];
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    struct skein_endpoint endpoint = {.addr = skein_sim_addr(1, PORT)};
    skein_net_format(&endpoint, text);
    snprintf(url, sizeof(url), "%s%.32s%s", scheme, text, path);
    return url;
}

static bool
admit_any(void *arg, const struct skein_identity *peer)
{
    return true;
}

static struct skein_tls *
open_tls(void)
{
    const struct skein_tls_options options = {
        .key = &key, .admit = admit_any, .handshake_count_max = LIMIT};
    struct skein_tls *tls = NULL;
    MUST(skein_tls_open_why(&tls, &options, NULL) == 0);
    return tls;
}

static void
pause_for(uint64_t ns)
{
    (void)skein_sleep(skein_deadline_in(ns));
}

/* ---- a size and that many bytes, on a stream ---- */

static void
answer_stream(struct skein_stream *stream)
{
    size_t bytes;
    if (skein_stream_read_all(stream, &bytes, sizeof(bytes), SKEIN_NEVER) == 0 &&
        skein_stream_write(stream, filler, bytes, SKEIN_NEVER) == 0)
        (void)!skein_stream_read(stream, &bytes, 1, SKEIN_NEVER);
    skein_stream_close(stream);
}

static int
ask_stream(struct skein_stream *stream, size_t bytes, uint64_t deadline_ns)
{
    int rc = skein_stream_write(stream, &bytes, sizeof(bytes), deadline_ns);
    return rc < 0 ? rc : skein_stream_read_all(stream, filler, bytes, deadline_ns);
}

/* ---- HTTP, which also carries the management API, and gRPC ---- */

static const struct skein_rpc_method method = {"/test.Test/Call", &skein_rpc_bytes_codec};

static int
answer_grpc(struct skein_rpc_call *call, void *request, void *arg)
{
    size_t bytes = ((const struct skein_rpc_bytes *)request)->count > 1 ? DOWNLOAD_BYTES : 1;
    int rc = skein_rpc_send(call, &(struct skein_rpc_bytes){filler, bytes});
    return rc < 0 ? SKEIN_RPC_UNAVAILABLE : SKEIN_RPC_OK;
}

static int
call_grpc(struct skein_rpc_channel *channel, size_t bytes, uint64_t deadline_ns)
{
    struct skein_rpc_call *call = skein_rpc_open(channel, &method, deadline_ns);
    void *response;
    int rc = skein_rpc_request(call, &(struct skein_rpc_bytes){"xx", bytes > 1 ? 2 : 1}, &response);
    MUST(rc < 0 || ((const struct skein_rpc_bytes *)response)->count == bytes);
    skein_rpc_close(call);
    return rc;
}

static struct skein_rpc_channel *
open_channel(void)
{
    struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    struct skein_rpc_channel *channel = NULL;
    options.http.pool.connect_ns_max = SECONDS(60);
    MUST(skein_rpc_channel_open_why(&channel, url_of("", ""), &options, NULL) == 0);
    return channel;
}

static int
visit_grpc(unsigned index, size_t bytes, uint64_t deadline_ns)
{
    struct skein_rpc_channel *channel = open_channel();
    int rc = call_grpc(channel, bytes, deadline_ns);
    skein_rpc_channel_close(channel);
    return rc;
}

static int
answer_http(struct skein_http_exchange *x, void *arg)
{
    if (strcmp(skein_http_path(x), "/hold") == 0)
        pause_for(SECONDS(2));
    if (strcmp(skein_http_path(x), "/large") != 0)
        return skein_http_reply(x, 200, "text/plain", "x", 1);
    char *body = skein_http_alloc(x, DOWNLOAD_BYTES);
    if (!body)
        return -SKEIN_ENOMEM;
    return skein_http_reply(x, 200, "text/plain", memset(body, 'x', DOWNLOAD_BYTES),
                            DOWNLOAD_BYTES);
}

/* What a case sets for an HTTP server. */
static struct http_limits {
    unsigned connection_count;
    size_t memory_bytes;
} http_limits;

static int
serve_http(void)
{
    static const struct skein_tls_options tls = {.self_signed_name = "server"};
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_server *server;
    options.listen = url_of("", "");
    options.handler = protocol->is_grpc ? skein_rpc_dispatch : answer_http;
    if (protocol->is_grpc) {
        options.arg = skein_rpc_server_open(NULL);
        MUST(skein_rpc_server_add(options.arg, &method, answer_grpc, NULL) == 0);
    }
    options.tls = protocol->has_tls ? &tls : NULL;
    options.connection_count_max = http_limits.connection_count / skein_shard_count();
    options.memory_bytes_max = http_limits.memory_bytes;
    options.ping_ns = options.ping_timeout_ns = SECONDS(3);
    int rc = skein_http_server_start(&server, &options, NULL);
    return rc < 0 ? rc : skein_sleep(SKEIN_NEVER);
}

/* A request that is not repeated, so that an evicted connection shows. */
struct fetch {
    struct skein_http_client *client;
    struct skein_http_exchange *x;
};

static int
fetch_again(struct fetch *fetch, const char *path, uint64_t deadline_ns)
{
    static const struct skein_tls_options tls = {.insecure_skip_verify = true};
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    char url[128];
    options.protocol = protocol->is_http2 ? SKEIN_HTTP_2 : SKEIN_HTTP_1;
    options.tls = &tls;
    options.pool.connect_ns_max = SECONDS(60);
    snprintf(url, sizeof(url), "%s", url_of(protocol->has_tls ? "https://" : "http://", path));
    const struct skein_http_request request = {.url = url};
    int rc = fetch->client ? 0 : skein_http_client_open_why(&fetch->client, &options, NULL);
    if (rc == 0)
        rc = skein_http_begin(fetch->client, &request, &fetch->x, deadline_ns);
    if (rc == 0)
        rc = skein_http_end(fetch->x, NULL, 0, deadline_ns);
    if (rc == 0)
        rc = skein_http_await(fetch->x, deadline_ns);
    return rc < 0 ? rc : skein_http_status(fetch->x) == 200 ? 0 : -SKEIN_EBUSY;
}

static int
fetch_begin(struct fetch *fetch, const char *path, uint64_t deadline_ns)
{
    *fetch = (struct fetch){0};
    return fetch_again(fetch, path, deadline_ns);
}

static void
fetch_end(struct fetch *fetch)
{
    skein_http_close(fetch->x);
    skein_http_client_close(fetch->client);
}

static int
visit_http(unsigned index, size_t bytes, uint64_t deadline_ns)
{
    struct fetch fetch;
    ssize_t n = fetch_begin(&fetch, bytes > 1 ? "/large" : "/metrics", deadline_ns);
    for (size_t got = 0; n >= 0 && got < bytes; got += (size_t)n)
        if ((n = skein_http_read(fetch.x, filler, bytes - got, deadline_ns)) == 0)
            n = -SKEIN_EEOF;
    fetch_end(&fetch);
    return n < 0 ? (int)n : 0;
}

/* ---- TLS ---- */

static void
answer_tls(void *tls, struct skein_stream *stream, const struct skein_addr *peer)
{
    if (skein_tls_accept(tls, &stream, NULL, SKEIN_NEVER) == 0)
        answer_stream(stream);
    else
        skein_stream_close(stream);
}

static int
serve_tls(void)
{
    const struct skein_listener_options options = {.endpoint.addr = skein_sim_addr(1, PORT),
                                                   .serve_stream = answer_tls,
                                                   .arg = open_tls(),
                                                   .stack = SKEIN_STACK_LARGE};
    struct skein_listener *listener;
    int rc = skein_listener_start_why(&listener, &options, NULL);
    return rc < 0 ? rc : skein_sleep(SKEIN_NEVER);
}

static int
visit_tls(unsigned index, size_t bytes, uint64_t deadline_ns)
{
    const struct skein_endpoint server = {.addr = skein_sim_addr(1, PORT)};
    struct skein_tls *tls = open_tls();
    struct skein_stream *stream = NULL;
    int rc = skein_stream_connect(&stream, &server, NULL, deadline_ns);
    if (rc == 0)
        rc = skein_tls_connect(tls, &stream, NULL, NULL, deadline_ns);
    if (rc == 0)
        rc = ask_stream(stream, bytes, deadline_ns);
    skein_stream_close(stream);
    skein_tls_close(tls);
    return rc;
}

/* ---- QUIC ---- */

static struct skein_quic *
open_quic(const struct skein_addr *local)
{
    const struct skein_quic_options options = {
        .tls = open_tls(), .handshake_count_max = LIMIT, .idle_timeout_ns = SECONDS(10)};
    struct skein_quic *quic = NULL;
    MUST(skein_quic_open_why(&quic, local, &options, NULL) == 0);
    skein_tls_close(options.tls);
    return quic;
}

static void
answer_quic(void *conn)
{
    struct skein_stream *stream;
    if (skein_quic_stream_accept(conn, &stream, SKEIN_NEVER) == 0)
        answer_stream(stream);
    skein_quic_conn_close(conn);
}

static int
serve_quic(void)
{
    const struct skein_addr local = skein_sim_addr(1, PORT);
    struct skein_quic *quic = open_quic(&local);
    struct skein_quic_conn *conn;
    int rc = skein_quic_listen(quic, "test");
    while (rc == 0 && (rc = skein_quic_accept(quic, "test", &conn, SKEIN_NEVER)) == 0)
        rc = skein_spawn(skein_shard_scope(), "answer", answer_quic, conn, SKEIN_STACK_LARGE);
    return rc;
}

static int
visit_quic(unsigned index, size_t bytes, uint64_t deadline_ns)
{
    const struct skein_addr server = skein_sim_addr(1, PORT), local = skein_sim_addr(2, 0);
    const struct skein_quic_peer peer = {.key = &key.public_key, .addrs = &server, .addr_count = 1};
    struct skein_quic *quic = open_quic(&local);
    struct skein_quic_conn *conn = NULL;
    struct skein_stream *stream = NULL;
    int rc = skein_quic_connect(quic, &peer, "test", &conn, NULL, deadline_ns);
    if (rc == 0)
        rc = skein_quic_stream_open(conn, &stream, deadline_ns);
    if (rc == 0)
        rc = ask_stream(stream, bytes, deadline_ns);
    skein_stream_close(stream);
    skein_quic_conn_close(conn);
    skein_quic_close(quic, deadline_ns);
    return rc;
}

/* ---- messaging ---- */

static const struct skein_msg_options msg_options = {.peer_count_max = LIMIT,
                                                     .timeout_ns = SKEIN_NEVER,
                                                     .heartbeat_ns = SECONDS(1),
                                                     .heartbeat_timeout_ns = SECONDS(5)};

static int
serve_msg(void)
{
    struct skein_msg_socket *socket;
    struct skein_msg request;
    int rc = skein_msg_open(&socket, SKEIN_MSG_REP, &msg_options, NULL);
    if (rc == 0)
        rc = skein_msg_listen(socket, url_of("tcp://", ""), NULL, NULL);
    while (rc >= 0 && (rc = skein_msg_recv(socket, &request, SKEIN_NEVER)) == 0) {
        struct skein_msg reply = skein_msg_of(filler, request.body.count > 1 ? DOWNLOAD_BYTES : 1);
        (void)!skein_msg_reply(socket, &request, &reply, SKEIN_NEVER);
        skein_msg_release(&request, 1);
    }
    return rc;
}

static int
visit_msg(unsigned index, size_t bytes, uint64_t deadline_ns)
{
    struct skein_msg_socket *socket = NULL;
    struct skein_msg request = skein_msg_of("xx", bytes > 1 ? 2 : 1), reply;
    int rc = skein_msg_open(&socket, SKEIN_MSG_REQ, &msg_options, NULL);
    if (rc == 0)
        rc = skein_msg_connect(socket, url_of("tcp://", ""), NULL, NULL);
    if (rc >= 0 && (rc = skein_msg_request(socket, &request, &reply, deadline_ns)) == 0) {
        MUST(reply.body.count == bytes);
        skein_msg_release(&reply, 1);
    }
    skein_msg_close(socket, skein_deadline_in(SECONDS(1)), NULL);
    return rc;
}

/* ---- gossip ---- */

static int
open_gossip(struct skein_cluster **out_cluster, uint32_t node, unsigned port)
{
    static const char secret[] = "the secret of the test's cluster";
    const struct skein_endpoint local = {.addr = skein_sim_addr(node, (uint16_t)port)};
    char listen[SKEIN_ENDPOINT_TEXT_BYTES], why[SKEIN_WHY_BYTES_MAX];
    skein_net_format(&local, listen);
    const struct skein_cluster_options options = {
        .cluster_name = "test", .secret = secret, .secret_bytes = sizeof(secret), .listen = listen};
    return skein_gossip_cluster_open(out_cluster, &options, why);
}

static int
serve_gossip(void)
{
    struct skein_cluster *cluster;
    int rc = open_gossip(&cluster, 1, PORT);
    return rc < 0 ? rc : skein_sleep(SKEIN_NEVER);
}

static int
visit_gossip(unsigned index, size_t bytes, uint64_t deadline_ns)
{
    const struct skein_addr server = skein_sim_addr(1, PORT);
    struct skein_cluster *cluster = NULL;
    int rc = open_gossip(&cluster, 2, PORT + 1 + index);
    if (rc == 0)
        rc = skein_cluster_join(cluster, &server, deadline_ns);
    skein_cluster_close(cluster);
    return rc;
}

#ifndef PUBLIC_ONLY

/* ---- the link between nodes, whose port the mesh shares, and the metrics port ---- */

#define LINK_CLIENT_COUNT 6

static void
on_message(void *owner, uint32_t from, struct bytes message)
{
}

static void
on_lost(void *owner, uint32_t node)
{
}

/* The server has wrong ports for its peers, so only their own dials can connect them. */
static int
open_link(struct replica_link **out_link, uint32_t node)
{
    static const struct replica_link_handler handler = {.on_message = on_message,
                                                        .on_lost = on_lost};
    struct replica_peer peers[1 + LINK_CLIENT_COUNT] = {
        {.node = 1, .addr = skein_sim_addr(1, PORT)}};
    for (uint32_t i = 1; i < COUNT_OF(peers); i++)
        peers[i] = (struct replica_peer){
            .node = 1 + i, .addr = skein_sim_addr(2, (uint16_t)(PORT + i + (node == 1 ? 100 : 0)))};
    const struct link_tcp_options options = {.cluster_name = "test",
                                             .node = node,
                                             .peers = peers,
                                             .peer_count = COUNT_OF(peers),
                                             .queue_bytes_max = DOWNLOAD_BYTES};
    int rc = link_tcp_open(out_link, &options);
    return rc < 0 ? rc : (*out_link)->ops->start(*out_link, &handler);
}

static int
serve_link(void)
{
    struct replica_link *link;
    int rc = open_link(&link, 1);
    return rc < 0 ? rc : skein_sleep(SKEIN_NEVER);
}

static int
visit_link(unsigned index, size_t bytes, uint64_t deadline_ns)
{
    struct replica_link *link;
    int rc = open_link(&link, 2 + index);
    if (rc < 0)
        return rc;
    while (!link->ops->connected(link, 1) && skein_now_ns() < deadline_ns)
        pause_for(MILLIS(10));
    rc = link->ops->connected(link, 1) ? 0 : -SKEIN_ETIMEDOUT;
    link->ops->stop(link);
    return rc;
}

static int
serve_metrics(void)
{
    const struct skein_addr local = skein_sim_addr(1, PORT);
    struct node_scrape *scrape;
    char why[512];
    int rc = node_scrape_open(&scrape, &local, why);
    return rc < 0 ? rc : skein_sleep(SKEIN_NEVER);
}

#endif

#define HTTP(name) name, serve_http, visit_http, LIMIT, 4 * LIMIT
#define HTTP2_OPENING "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
#define TLS_OPENING "\x16\x03"

static const struct protocol protocols[] = {
    {HTTP("http1"), "GET /", .downloads = true, .is_http = true},
    {HTTP("http1-shards"), "GET /", .downloads = true, .is_http = true, .shard_count = 2},
    {HTTP("https"), TLS_OPENING, .downloads = true, .is_http = true, .has_tls = true},
    {HTTP("http2"), HTTP2_OPENING, .downloads = true, .is_http = true, .is_http2 = true},
    {"grpc", serve_http, visit_grpc, LIMIT, 4 * LIMIT, HTTP2_OPENING, .downloads = true,
     .is_grpc = true},
    {"tls", serve_tls, visit_tls, LIMIT, 4 * LIMIT, TLS_OPENING, .downloads = true,
     .redials = true},
    {"quic", serve_quic, visit_quic, LIMIT, 4 * LIMIT, NULL, .downloads = true, .redials = true},
    {"messaging", serve_msg, visit_msg, LIMIT, 4 * LIMIT, "\xff", .downloads = true,
     .redials = true},
    {"gossip", serve_gossip, visit_gossip, 256, 16, TLS_OPENING, .redials = true},
#ifndef PUBLIC_ONLY
    {"link", serve_link, visit_link, 64, LINK_CLIENT_COUNT, "\x10", .redials = true},
    {"metrics", serve_metrics, visit_http, NODE_SCRAPE_CONNS, 2 * NODE_SCRAPE_CONNS, "GET /"},
#endif
};

/* ---- the cases ---- */

static struct skein_scope clients;

static void
spawn(void (*fn)(void *arg), uintptr_t arg)
{
    MUST(skein_spawn(&clients, "client", fn, (void *)arg, SKEIN_STACK_LARGE) == 0);
}

static void
expect_answer(size_t bytes, uint64_t within_ns)
{
    int rc = protocol->visit(0, bytes, skein_deadline_in(within_ns));
    if (rc < 0)
        skein_sim_fail(sim, "the honest client gets %s", skein_error_name(rc));
}

/* Connects, sends @opening, and keeps the connection until it is cancelled. */
static void
intrude(void *opening)
{
    const struct skein_endpoint server = {.addr = skein_sim_addr(1, PORT)};
    struct skein_stream *stream;
    if (skein_stream_connect(&stream, &server, NULL, SKEIN_NEVER) < 0)
        return;
    if (!opening || skein_stream_write(stream, opening, strlen(opening), SKEIN_NEVER) == 0)
        (void)skein_sleep(SKEIN_NEVER);
    skein_stream_close(stream);
}

static void
dial_unheard(void *arg)
{
    MUST(protocol->visit(0, 1, skein_deadline_in(MILLIS(100))) < 0);
}

/* Begins twice as many handshakes as the server allows, and finishes none. */
static void
occupy(const char *opening)
{
    if (!protocol->opening)
        skein_sim_cut(sim, 1, SKEIN_SIM_WORKLOAD);
    for (unsigned i = 0; i < 2 * protocol->limit; i++)
        spawn(protocol->opening ? intrude : dial_unheard, (uintptr_t)opening);
    pause_for(MILLIS(200));
    if (!protocol->opening)
        skein_sim_heal(sim, 1, SKEIN_SIM_WORKLOAD);
}

static void
crowd_member(void *index)
{
    uint64_t deadline_ns = skein_deadline_in(SECONDS(60));
    int rc;
    while ((rc = protocol->visit((unsigned)(uintptr_t)index, 1, deadline_ns)) < 0 &&
           protocol->redials && skein_now_ns() < deadline_ns)
        pause_for(skein_random() % SECONDS(2));
    if (rc < 0)
        skein_sim_fail(sim, "a client of the crowd gets %s", skein_error_name(rc));
}

static void
an_honest_crowd_gets_in(void)
{
    skein_sim_slow(sim, SKEIN_SIM_WORKLOAD, 1, MILLIS(200));
    skein_sim_slow(sim, 1, SKEIN_SIM_WORKLOAD, MILLIS(200));
    for (unsigned i = 0; i < protocol->crowd_count; i++)
        spawn(crowd_member, i);
    skein_scope_join(&clients);
}

static void
silent_connections_give_way(void)
{
    occupy(NULL);
    expect_answer(1, PROMPT_NS);
}

static void
stalled_handshakes_give_way(void)
{
    occupy(protocol->opening);
    expect_answer(1, PROMPT_NS);
}

static unsigned served_count;

/* Makes a request on a connection that then stays idle, and later another one. */
static void
come_back_later(void *arg)
{
    struct skein_rpc_channel *channel = protocol->is_grpc ? open_channel() : NULL;
    struct fetch fetch = {0};
    for (int i = 0; i < 2 && !skein_cancelled(); i++) {
        uint64_t deadline_ns = skein_deadline_in(SECONDS(8));
        const char *body;
        int rc =
            channel ? call_grpc(channel, 1, deadline_ns) : fetch_again(&fetch, "/", deadline_ns);
        if (rc == 0 && !channel)
            rc = skein_http_body(fetch.x, &body, NULL, deadline_ns);
        served_count += rc == 0;
        skein_http_close(fetch.x);
        fetch.x = NULL;
        pause_for(SECONDS(10));
    }
    fetch_end(&fetch);
    skein_rpc_channel_close(channel);
}

/* The clients whose connections are taken notice nothing. */
static void
idle_connections_give_way(void)
{
    served_count = 0;
    for (unsigned i = 0; i < 3 * LIMIT; i++)
        spawn(come_back_later, 0);
    pause_for(SECONDS(9));
    MUST(served_count == 3 * LIMIT);
    skein_scope_join(&clients);
    MUST(served_count == 2 * 3 * LIMIT);
}

static void
a_stalled_second_head_gives_way(void)
{
    occupy("GET / HTTP/1.1\r\nHost: a\r\n\r\nGET /");
    expect_answer(1, PROMPT_NS);
}

static void
a_stalled_unwanted_body_gives_way(void)
{
    occupy("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n");
    expect_answer(1, PROMPT_NS);
}

/* The simulator accepts a connection at its first packet, so the distance grows only after that.
 * On a real network, too, a client's first bytes arrive together with its connection. */
static void
flood_soon(void *arg)
{
    pause_for(MILLIS(75));
    skein_sim_slow(sim, 1, SKEIN_SIM_WORKLOAD, MILLIS(600));
    pause_for(MILLIS(75));
    for (unsigned i = 0; i < 4 * protocol->limit; i++)
        spawn(intrude, 0);
}

/* The flood arrives in the middle of a distant client's handshake, which is the oldest. */
static void
silent_connections_go_first(void)
{
    skein_sim_slow(sim, SKEIN_SIM_WORKLOAD, 1, MILLIS(50));
    spawn(flood_soon, 0);
    expect_answer(1, PROMPT_NS);
}

/* The answer takes over a minute, many times as long as any keepalive waits. */
static void
a_slow_reader_is_not_dead(void)
{
    struct skein_sim_line line = SKEIN_SIM_LINE_INIT;
    line.down_bits_per_second = 320000;
    skein_sim_set_line(sim, SKEIN_SIM_WORKLOAD, &line);
    expect_answer(DOWNLOAD_BYTES, SECONDS(150));
}

static void
download_slowly(void *arg)
{
    expect_answer(DOWNLOAD_BYTES, SECONDS(150));
}

/* The answer takes more than half of the server's memory, and a further request notices. */
static void
a_slow_reader_keeps_its_memory(void)
{
    struct skein_sim_line line = SKEIN_SIM_LINE_INIT;
    line.down_bits_per_second = 320000;
    skein_sim_set_line(sim, SKEIN_SIM_WORKLOAD, &line);
    spawn(download_slowly, 0);
    pause_for(SECONDS(2));
    expect_answer(1, SECONDS(150));
    skein_scope_join(&clients);
}

/* Above two thirds of the memory, a response may stand still only for a second. */
static void
a_slow_reader_keeps_scarce_memory(void)
{
    a_slow_reader_keeps_its_memory();
}

/* The client's window stays closed for half a minute, while the earlier data is on its way. */
static void
a_reader_behind_a_long_queue_keeps_its_memory(void)
{
    struct skein_sim_line line = SKEIN_SIM_LINE_INIT;
    line.down_bits_per_second = 64000;
    line.queue_ns = SECONDS(40);
    skein_sim_set_line(sim, SKEIN_SIM_WORKLOAD, &line);
    expect_answer(DOWNLOAD_BYTES, SECONDS(900));
}

static void
stall_download(void *arg)
{
    struct fetch fetch;
    (void)fetch_begin(&fetch, "/large", SKEIN_NEVER);
    (void)skein_sleep(SKEIN_NEVER);
    fetch_end(&fetch);
}

static void
stalled_readers_give_up_their_memory(void)
{
    for (unsigned i = 0; i < LIMIT / 2; i++)
        spawn(stall_download, 0);
    pause_for(SECONDS(12));
    for (unsigned i = 0; i < 2; i++) /* with two shards, once on each */
        expect_answer(DOWNLOAD_BYTES, PROMPT_NS);
}

static unsigned held_count;

static void
hold(void *arg)
{
    struct fetch fetch;
    held_count += fetch_begin(&fetch, "/hold", skein_deadline_in(MILLIS(3000))) == 0;
    fetch_end(&fetch);
}

/* No call sets a limit, and each connection takes at least a stack of 16 KiB. */
static void
connections_follow_the_memory_limit(void)
{
    skein_sim_limit_memory(sim, 1, 2 << 20);
    pause_for(SECONDS(2));
    held_count = 0;
    for (unsigned i = 0; i < 100; i++)
        spawn(hold, 0);
    skein_scope_join(&clients);
    MUST(held_count > 0 && held_count <= 64);
    pause_for(SECONDS(1));
    expect_answer(1, PROMPT_NS);
}

enum needs {
    NEEDS_NOTHING,
    NEEDS_TCP,
    NEEDS_DOWNLOADS,
    NEEDS_HTTP,
    NEEDS_REUSE,
    NEEDS_HTTP1,
    NEEDS_HTTP2,
    NEEDS_PLAIN_HTTP1
};

#define CASE(name) #name, name

static const struct test_case {
    const char *name;
    void (*run)(void);
    enum needs needs;
    struct http_limits http_limits;
} cases[] = {
    {CASE(an_honest_crowd_gets_in), NEEDS_NOTHING, {LIMIT, 3 * DOWNLOAD_BYTES}},
    {CASE(silent_connections_give_way), NEEDS_NOTHING, {LIMIT, 3 * DOWNLOAD_BYTES}},
    {CASE(stalled_handshakes_give_way), NEEDS_NOTHING, {LIMIT, 3 * DOWNLOAD_BYTES}},
    {CASE(silent_connections_go_first), NEEDS_TCP, {LIMIT, 3 * DOWNLOAD_BYTES}},
    {CASE(idle_connections_give_way), NEEDS_REUSE, {LIMIT, 3 * DOWNLOAD_BYTES}},
    {CASE(a_stalled_second_head_gives_way), NEEDS_PLAIN_HTTP1, {LIMIT, 3 * DOWNLOAD_BYTES}},
    {CASE(a_stalled_unwanted_body_gives_way), NEEDS_PLAIN_HTTP1, {LIMIT, 3 * DOWNLOAD_BYTES}},
    {CASE(a_slow_reader_is_not_dead), NEEDS_DOWNLOADS, {LIMIT, 3 * DOWNLOAD_BYTES}},
    {CASE(a_slow_reader_keeps_its_memory), NEEDS_HTTP, {1000, 7 * DOWNLOAD_BYTES / 4}},
    {CASE(a_reader_behind_a_long_queue_keeps_its_memory),
     NEEDS_HTTP2,
     {1000, 7 * DOWNLOAD_BYTES / 4}},
    {CASE(a_slow_reader_keeps_scarce_memory), NEEDS_HTTP1, {1000, 11 * DOWNLOAD_BYTES / 8}},
    {CASE(stalled_readers_give_up_their_memory), NEEDS_HTTP, {1000, 3 * DOWNLOAD_BYTES}},
    {CASE(connections_follow_the_memory_limit), NEEDS_HTTP, {1000, 3 * DOWNLOAD_BYTES}},
};

static int
node_main(struct skein_sim *own, uint32_t node, void *arg)
{
    sim = own;
    int rc = protocol->serve();
    if (rc != -SKEIN_ECANCELED)
        skein_sim_fail(sim, "the server has ended: %s", skein_error_name(rc));
    return rc;
}

static int
workload_main(struct skein_sim *own, void *arg)
{
    const struct test_case *test_case = arg;
    sim = own;
    skein_scope_init(&clients);
    pause_for(SECONDS(1));
    test_case->run();
    skein_scope_cancel(&clients);
    skein_scope_join(&clients);
    return 0;
}

static bool
applies(const struct test_case *test_case)
{
    const bool has[] = {true,
                        protocol->opening != NULL,
                        protocol->downloads,
                        protocol->is_http,
                        protocol->is_http || protocol->is_grpc,
                        protocol->is_http && !protocol->is_http2,
                        protocol->is_http2,
                        protocol->is_http && !protocol->has_tls && !protocol->is_http2};
    return has[test_case->needs];
}

static bool
passes(const struct test_case *test_case)
{
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    options.node_count = 1;
    options.shard_count = protocol->shard_count ? protocol->shard_count : 1;
    options.faults = 0;
    options.node_main = node_main;
    options.workload_main = workload_main;
    options.arg = (void *)test_case;
    http_limits = test_case->http_limits;
    bool is_good = skein_sim_run(&options, &result) == 0 && result.verdict == SKEIN_SIM_PASSED;
    printf("%s %s %s %s\n", is_good ? "ok" : "FAILED", protocol->name, test_case->name,
           is_good ? "" : result.why);
    return is_good;
}

int
main(int argc, char **argv)
{
    unsigned run_count = 0, failure_count = 0;
    if (skein_key_from_seed(&key, (const uint8_t[SKEIN_KEY_SEED_BYTES]){1}) < 0)
        return 77;
    for (protocol = protocols; protocol < protocols + COUNT_OF(protocols); protocol++) {
        for (size_t i = 0; i < COUNT_OF(cases); i++) {
            if (!applies(&cases[i]) || (argc > 1 && strcmp(argv[1], protocol->name) != 0) ||
                (argc > 2 && strcmp(argv[2], cases[i].name) != 0))
                continue;
            run_count++;
            failure_count += !passes(&cases[i]);
        }
    }
    return run_count == 0 || failure_count > 0;
}
