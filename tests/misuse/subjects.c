/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of misuse_test.c for opaque objects: how to open, use and close one of each kind. */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "skein/admin.h"
#include "skein/cluster.h"
#include "skein/config.h"
#include "skein/core.h"
#include "skein/db.h"
#include "skein/feed.h"
#include "skein/health.h"
#include "skein/http_middleware.h"
#include "skein/http_proxy.h"
#include "skein/linear.h"
#include "skein/msg_thread.h"
#include "skein/node.h"
#include "skein/partition.h"
#include "skein/quic.h"
#include "skein/raft.h"
#include "skein/redis.h"
#include "skein/rpc.h"
#include "skein/table.h"
#include "skein/telemetry.h"
#include "skein/test/netem.h"
#include "skein/test/report.h"
#include "skein/unstable/msg_thread.h"
#include "skein/websocket.h"
#include "tests/misuse/machine.h"
#include "tests/misuse/misuse.h"
#include "tests/support/node_calls.h"

#define SOON skein_deadline_in(1000000)

static const struct skein_addr loopback = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
static const struct skein_histogram_options shape = {1, 1000, 2};
static const struct skein_metric row = {.name = "things_total", .help = "Things."};
static const struct skein_rpc_method method = {.path = "/a.B/C", .codec = &skein_rpc_bytes_codec};
static char why[512], url[64];
static uint64_t machine;

/* What the objects under test depend on. */
static struct {
    int file;
    struct skein_metrics *metrics;
    struct skein_http_router *router;
    struct skein_http_server *server;
    struct skein_http_client *client;
    struct skein_rpc_channel *channel;
    struct skein_key key;
    struct skein_tls *tls;
    struct skein_quic *quic, *quic_peer;
    struct skein_listener *listener;
    struct skein_redis *redis;
    struct skein_replica *replica;
    struct skein_msgt *msgt;
    struct skein_backend *backend;
    struct skein_stack_pool *stacks;
    struct skein_table *table;
    struct skein_node *node;
} the;

static void
ok(int64_t rc)
{
    if (rc == -EOPNOTSUPP || rc == -ENOSYS)
        _exit(NOT_APPLICABLE);
    if (rc < 0)
        base_die(__FILE__, __LINE__, why[0] ? why : skein_error_text((int)rc));
}

static int
open_file(void)
{
    ok(the.file = skein_file_open("/proc/self/exe", SKEIN_FILE_RDONLY, 0));
    return the.file;
}

static void
drop(void *object)
{
}

static int
start(void *local, struct skein_scope *scope, void *arg)
{
    return 0;
}

static int
export_spans(void *arg, const struct skein_span_data *const *spans, size_t count,
             uint64_t deadline_ns)
{
    return 0;
}

static bool
drop_keys(void *state, const struct skein_partition_range *keep)
{
    return true;
}

/* Answers each Redis command with +OK. */
static void
serve_redis(void *arg, int handle, const struct skein_addr *peer)
{
    char byte;
    while (skein_socket_recv(handle, &byte, 1, SKEIN_NEVER) > 0)
        if (byte == '*')
            USE(skein_socket_send(handle, "+OK\r\n", 5, SKEIN_NEVER));
}

static struct skein_listener *
open_listener(void)
{
    const struct skein_listener_options options = {.endpoint.addr = loopback, .serve = serve_redis};
    ok(skein_listener_start_why(&the.listener, &options, NULL));
    return the.listener;
}

static int
serve_http(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws *ws;
    struct skein_ws_message message;
    if (!skein_http_header(x, "upgrade"))
        return skein_http_reply_text(x, 200, "hello");
    ok(skein_ws_accept(x, NULL, &ws));
    while (skein_ws_recv(ws, &message, SKEIN_NEVER) == 0)
        continue;
    skein_ws_close(ws, 0);
    return 0;
}

static struct skein_http_server *
open_server(void)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = "127.0.0.1:0";
    options.handler = skein_http_dispatch;
    options.arg = the.router = skein_http_router_open();
    ok(skein_http_route(the.router, "GET", "/", serve_http, NULL));
    ok(skein_http_server_start(&the.server, &options, why));
    return the.server;
}

static const struct skein_http_request *
open_web(const char *scheme)
{
    static const struct skein_http_request request = {.url = url};
    snprintf(url, sizeof(url), "%s://127.0.0.1:%u/", scheme, skein_http_server_port(open_server()));
    ok(skein_http_client_open_why(&the.client, NULL, NULL));
    return &request;
}

static void
close_web(void)
{
    skein_http_client_close(the.client);
    skein_http_server_stop(the.server, 0);
    skein_http_router_close(the.router);
}

static struct skein_tls *
open_tls(void)
{
    ok(skein_key_generate(&the.key));
    ok(skein_tls_open_why(&the.tls, &(struct skein_tls_options){.key = &the.key}, NULL));
    return the.tls;
}

static struct skein_quic *
open_quic(void)
{
    const struct skein_quic_options options = {.tls = open_tls()};
    ok(skein_quic_open_why(&the.quic, &loopback, &options, NULL));
    return the.quic;
}

static struct skein_quic_conn *
open_quic_conn(void)
{
    struct skein_quic_conn *conn;
    struct skein_addr addr;
    the.quic_peer = open_quic();
    const struct skein_public_key key = the.key.public_key;
    const struct skein_quic_peer peer = {.key = &key, .addrs = &addr, .addr_count = 1};
    skein_quic_local(the.quic_peer, &addr);
    ok(skein_quic_listen(the.quic_peer, "p"));
    ok(skein_quic_connect(open_quic(), &peer, "p", &conn, NULL, SKEIN_NEVER));
    return conn;
}

static void
close_quic(void)
{
    skein_quic_close(the.quic, 0);
    skein_quic_close(the.quic_peer, 0);
}

static struct skein_redis *
open_redis(void)
{
    snprintf(url, sizeof(url), "redis://127.0.0.1:%u", skein_listener_port(open_listener()));
    ok(skein_redis_open(&the.redis, url, NULL, why, SKEIN_NEVER));
    return the.redis;
}

static void
close_redis(void)
{
    skein_redis_close(the.redis);
    skein_listener_stop(the.listener);
}

static struct skein_replica_options
replica_options(void)
{
    return (struct skein_replica_options){.cluster_name = "misuse",
                                          .node = 1,
                                          .peers = "1=10.0.0.1:7101",
                                          .data_dir = "/data",
                                          .machine = &counter_ops,
                                          .machine_config = &machine};
}

static struct skein_replica *
open_replica(void)
{
    const struct skein_replica_options options = replica_options();
    ok(skein_replica_open(&the.replica, &options, why));
    return the.replica;
}

static struct skein_node *
open_node(void)
{
    static char flags[][32] = {"--node=1", "--peers=1=10.0.0.1:7101", "--data=/data",
                               "--allow-plaintext"};
    const struct skein_node_options options = {&counter_ops, &machine};
    const struct skein_machine_extras extras = {.feed_edition = 1};
    ok(skein_node_open_with(&the.node, &options, &extras, 4,
                            (char *[]){flags[0], flags[1], flags[2], flags[3]}, why));
    return the.node;
}

static struct skein_shard *
open_shard(void)
{
    struct skein_shard *shard;
    struct skein_backend_choice choice;
    ok(skein_backend_open(&the.backend, &(struct skein_backend_options){.kind = SKEIN_BACKEND_POLL},
                          &choice));
    the.stacks = skein_stack_pool_open();
    ok(skein_shard_open(&shard, &(struct skein_shard_options){the.backend, the.stacks}));
    return shard;
}

#define OPTIONS(name, ...) (&(struct skein_##name##_options){__VA_ARGS__})
#define DEFAULTS(name, NAME) (&(struct skein_##name##_options)SKEIN_##NAME##_OPTIONS_INIT)
/* For objects whose only use ends them, and for those that are only opened and closed. */
#define MISTAKEN (!o || subject_is_closed)
#define NO_USE    \
    if (MISTAKEN) \
    _exit(NOT_APPLICABLE)
#define OUT(name) (&(struct skein_##name){0})

/* Rows of a struct's name, where it runs, and the statements that open `o`, use it, close it, and
 * close what it depends on. */
/* clang-format off */
#define SUBJECTS(X) \
    X(admin, IN_SIMULATOR, \
      ok(skein_admin_open(&o, open_replica(), DEFAULTS(admin, ADMIN), why)), \
      skein_admin_url(o), skein_admin_close(o), skein_replica_close(the.replica, SOON)) \
    X(balancer, ON_SHARDS, ok(skein_balancer_open_why(&o, DEFAULTS(balancer, BALANCER), NULL)), \
      USE(skein_balancer_add(o, (struct skein_target_id){1}, 1)), skein_balancer_close(o), ) \
    X(child, ON_SHARDS, \
      ok(skein_child_open_why(&o, \
         OPTIONS(child, "/bin/true", (const char *[]){"true", NULL}), NULL)), \
      USE(skein_child_wait(o, NULL, SKEIN_NEVER)), skein_child_close(o), ) \
    X(cluster, IN_SIMULATOR, \
      ok(skein_gossip_cluster_open(&o, OPTIONS(cluster, .secret = "sixteen bytes or more"), why)), \
      USE(skein_cluster_set_tags(o, "a")), skein_cluster_close(o), ) \
    X(config, ON_SHARDS, o = skein_config_open(&(struct skein_config_schema){"X"}), \
      skein_config_problem(o, 0), skein_config_close(o), ) \
    X(counter_set, ON_SHARDS, the.metrics = skein_metrics_open(NULL); \
      ok(skein_counter_set_open(&o, the.metrics, &row, "kind", 4)), \
      skein_counter_set_at(o, "a"), skein_counter_set_close(o), skein_metrics_close(the.metrics)) \
    X(db, ON_SHARDS, ok(skein_db_open_why(&o, "sqlite::memory:", NULL, NULL, SKEIN_NEVER)), \
      USE(skein_db_exec(o, "SELECT 1", NULL, 0, SKEIN_NEVER)), skein_db_close(o), ) \
    X(db_pool, ON_SHARDS, ok(skein_db_pool_open_why(&o, "sqlite:/dev/null/db", NULL, NULL)), \
      skein_db_pool_stats_read(o, OUT(db_pool_stats)), skein_db_pool_close(o), ) \
    X(dns, ON_SHARDS, \
      ok(skein_dns_open_why(&o, OPTIONS(dns, .cache_count_max = 1, .query_count_max = 1), NULL)), \
      skein_dns_stats_read(o, OUT(dns_stats)), skein_dns_close(o), ) \
    X(feed, IN_SIMULATOR, ok(skein_feed_open(&o, open_node(), "", 0, NULL, SKEIN_NEVER)), \
      skein_feed_cursor(o), skein_feed_close(o), skein_node_close(the.node)) \
    X(file_reader, ON_SHARDS, o = skein_file_reader_open(open_file(), NULL), \
      USE(skein_file_reader_read(o, why, 1, SKEIN_NEVER)), skein_file_reader_close(o), \
      skein_close(the.file)) \
    X(file_writer, ON_SHARDS, o = skein_file_writer_open(open_file(), NULL), \
      USE(skein_file_writer_write(o, "x", 1, NULL, SKEIN_NEVER)), USE(skein_file_writer_close(o)), \
      skein_close(the.file)) \
    X(foreign, ON_SHARDS, o = skein_foreign_open(why, drop), skein_foreign_home(o), \
      skein_foreign_drop(o), ) \
    X(future, ON_SHARDS, o = skein_future_when_all(NULL, 0), skein_future_is_complete(o), \
      skein_future_unref(o), ) \
    X(group, ON_SHARDS, ok(skein_group_open_why(&o, OPTIONS(group, "group", 1), NULL)), \
      skein_group_set_shares(o, 2), skein_group_close(o), ) \
    X(health, ON_SHARDS, o = skein_health_open(), skein_health_remove(o, "a"), \
      skein_health_close(o), ) \
    X(histogram, ON_SHARDS, ok(skein_histogram_open(&o, &shape)), skein_histogram_record(o, 1), \
      skein_histogram_close(o), ) \
    X(host_metrics, ON_SHARDS, ok(skein_host_metrics_open(&o, "/")), \
      NO_USE, skein_host_metrics_close(o), ) \
    X(http_client, ON_SHARDS, open_web("http"); o = the.client; the.client = NULL, \
      struct skein_http_exchange *x; \
      if (skein_http_fetch(o, &(struct skein_http_request){.url = url}, &x, SKEIN_NEVER) == 0) \
          skein_http_close(x), skein_http_client_close(o), close_web()) \
    X(http_exchange, ON_SHARDS, const struct skein_http_request *request = open_web("http"); \
      ok(skein_http_fetch(the.client, request, &o, SKEIN_NEVER)), \
      skein_http_header(o, "a"), skein_http_close(o), close_web()) \
    X(http_limiter, ON_SHARDS, \
      ok(skein_http_limiter_open_why(&o, OPTIONS(http_limiter, 1), NULL)), \
      NO_USE, skein_http_limiter_close(o), ) \
    X(http_proxy, ON_SHARDS, ok(skein_http_proxy_open(&o, OPTIONS(http_proxy, "http://a"), why)), \
      NO_USE, skein_http_proxy_close(o), ) \
    X(http_router, ON_SHARDS, o = skein_http_router_open(), \
      USE(skein_http_route(o, "GET", "/", serve_http, NULL)), skein_http_router_close(o), ) \
    X(http_server, ON_SHARDS, o = open_server(), skein_http_server_port(o), \
      skein_http_server_stop(o, 0), skein_http_router_close(the.router)) \
    X(linear_history, ON_SHARDS, o = skein_linear_open(0), skein_linear_op_count(o), \
      skein_linear_close(o), ) \
    X(listener, ON_SHARDS, o = open_listener(), skein_listener_port(o), skein_listener_stop(o), ) \
    X(map, ON_SHARDS, ok(skein_map_open(&o, open_file(), 0, 4096, SKEIN_FILE_RDONLY)), \
      USE(skein_map_read(o, 0, why, 1)), skein_map_close(o), skein_close(the.file)) \
    X(metrics, ON_SHARDS, o = skein_metrics_open(NULL), skein_metrics_series(o), \
      skein_metrics_close(o), ) \
    X(msg_socket, ON_SHARDS, ok(skein_msg_open(&o, SKEIN_MSG_PUB, NULL, why)), \
      USE(skein_msg_publish(o, "a", "x", 1, 0)), skein_msg_close(o, 0, NULL), ) \
    X(msgt, ON_THREAD, ok(skein_msgt_open(&o, SKEIN_MSG_PUB, NULL, why)), \
      USE(skein_msgt_publish(o, "a", "x", 1, 0)), skein_msgt_close(o), ) \
    X(msgt_mailbox, ON_THREAD, o = skein_msgt_mailbox_open(), skein_msgt_mailbox_take(o), \
      skein_msgt_mailbox_close(o), ) \
    X(msgt_pending, ON_THREAD, ok(skein_msgt_open(&the.msgt, SKEIN_MSG_REQ, NULL, why)); \
      ok(skein_msgt_request_start(the.msgt, OUT(msg), &o, 1000)), \
      struct skein_msg *reply; USE(skein_msgt_request_wait(o, &reply, 0)), \
      skein_msgt_request_end(o), skein_msgt_close(the.msgt)) \
    X(netem, ON_SHARDS, struct skein_addr addr = loopback; addr.port = 1; \
      ok(skein_netem_open_proxy(&o, OPTIONS(netem_proxy, loopback, addr), &addr, why)), \
      skein_netem_host(o, 0), skein_netem_close(o), ) \
    X(node, IN_SIMULATOR, o = open_node(), \
      USE(write_at_node(o, "k", 1, "x", 1, NULL, 0)), skein_node_close(o), ) \
    X(parcel, ON_SHARDS, o = skein_bytes_pack(OUT(bytes)), \
      if (MISTAKEN) USE(skein_bytes_unpack(o, OUT(bytes))), skein_parcel_drop(o), ) \
    X(partitions, IN_SIMULATOR, ok(skein_partitions_open( \
          &o, OPTIONS(partitions, replica_options(), .drop = drop_keys), why)), \
      USE(skein_partitions_failure(o, why)), skein_partitions_close(o, SOON), ) \
    X(pool, ON_SHARDS, ok(skein_pool_open_why(&o, DEFAULTS(pool, POOL), NULL)), \
      skein_pool_stats_read(o, OUT(pool_stats)), skein_pool_close(o), ) \
    X(quic, ON_SHARDS, o = open_quic(), USE(skein_quic_listen(o, "p")), skein_quic_close(o, 0), \
      skein_tls_close(the.tls)) \
    X(quic_conn, ON_SHARDS, o = open_quic_conn(), if (o && subject_is_closed) close_quic(); \
      USE(skein_quic_datagram_send(o, "x", 1)), \
      skein_quic_conn_close(o), close_quic()) \
    X(quic_pool, ON_SHARDS, o = skein_quic_pool_open(open_quic(), NULL), struct skein_stream *s; \
      USE(skein_quic_pool_stream(o, OUT(quic_peer), "p", &s, NULL, 0)), \
      skein_quic_pool_close(o), close_quic()) \
    X(quic_relay, ON_SHARDS, ok(skein_quic_relay_open_why(&o, open_quic(), NULL, NULL)), \
      skein_quic_relay_stats_read(o, OUT(quic_relay_stats)), skein_quic_relay_close(o), \
      close_quic()) \
    X(quic_shards, ON_SHARDS, open_tls(); o = skein_quic_shards_open(), \
      NO_USE, skein_quic_shards_close(o), ) \
    X(raft, ON_SHARDS, ok(skein_raft_open_why(&o, OPTIONS(raft, 1), NULL)), skein_raft_tick(o), \
      skein_raft_close(o), ) \
    X(redis, ON_SHARDS, o = open_redis(), skein_redis_stats_read(o, OUT(redis_stats)), \
      skein_redis_close(o), skein_listener_stop(the.listener)) \
    X(redis_subscriber, ON_SHARDS, o = skein_redis_subscriber_open(open_redis()), \
      skein_redis_subscriber_why(o), skein_redis_subscriber_close(o), close_redis()) \
    X(redis_watch, ON_SHARDS, ok(skein_redis_watch_open( \
          open_redis(), &(struct skein_redis_arg){"k", 1}, 1, &o, NULL, SKEIN_NEVER)), \
      NO_USE, skein_redis_watch_close(o), close_redis()) \
    X(remote_promise, ON_SHARDS, struct skein_promise promise; \
      skein_promise_open(&promise, NULL); o = skein_promise_share(&promise), \
      if (MISTAKEN) skein_remote_promise_complete(o, 0, NULL), \
      skein_remote_promise_complete(o, 0, NULL), ) \
    X(replica, IN_SIMULATOR, o = open_replica(), \
      USE(skein_replica_write(o, "x", 1, NULL, 0, SKEIN_NEVER)), skein_replica_close(o, SOON), ) \
    X(report, ON_SHARDS, o = skein_report_open("a"), skein_report_attach(o, "b", "x", 1), \
      skein_report_close(o), ) \
    X(rpc_call, ON_SHARDS, \
      ok(skein_rpc_channel_open_why(&the.channel, "127.0.0.1:1", NULL, NULL)); \
      o = skein_rpc_open(the.channel, &method, SKEIN_NEVER), skein_rpc_cancel(o), \
      skein_rpc_close(o), skein_rpc_channel_close(the.channel)) \
    X(rpc_channel, ON_SHARDS, ok(skein_rpc_channel_open_why(&o, "127.0.0.1:1", NULL, NULL)), \
      skein_rpc_close(skein_rpc_open(o, &method, 0)), skein_rpc_channel_close(o), ) \
    X(rpc_server, ON_SHARDS, o = skein_rpc_server_open(NULL), \
      USE(skein_rpc_server_set_serving(o, "", true)), skein_rpc_server_close(o), ) \
    X(service, ON_SHARDS, static const struct skein_service_ops ops = {.start = start}; \
      ok(skein_sharded_service_start(&o, &ops, NULL)), skein_service_local(o), \
      skein_service_stop(o), ) \
    X(shard, ON_SHARDS, o = open_shard(), skein_shard_finished(o, &(int){0}), \
      skein_shard_close(o), skein_stack_pool_close(the.stacks); skein_backend_close(the.backend)) \
    X(shutdown, ON_SHARDS, o = skein_shutdown_open(), USE(skein_shutdown_run(o)), \
      skein_shutdown_close(o), ) \
    X(signals, ON_SHARDS, ok(skein_signals_open(&o, &(int){SIGUSR1}, 1)), \
      USE(skein_signals_next(o, OUT(signal), SOON)), skein_signals_close(o), ) \
    X(snapshot, ON_SHARDS, o = skein_metrics_snapshot_open(), \
      USE(skein_metrics_gather(o, SKEIN_NEVER)), \
      skein_snapshot_close(o), ) \
    X(stack_pool, ON_SHARDS, o = skein_stack_pool_open(), \
      skein_stack_pool_stats(o, SKEIN_STACK_SMALL, OUT(stack_stats)), skein_stack_pool_close(o), ) \
    X(stream, ON_SHARDS, struct skein_endpoint to = {.addr = loopback}; \
      to.addr.port = skein_listener_port(open_listener()); \
      ok(skein_stream_connect(&o, &to, NULL, SKEIN_NEVER)), \
      USE(skein_stream_write(o, "x", 1, SOON)), skein_stream_close(o), \
      skein_listener_stop(the.listener)) \
    X(summary, ON_SHARDS, ok(skein_summary_open(&o, &shape, SECOND_NS)), \
      skein_summary_record(o, 1, 1), skein_summary_close(o), ) \
    X(table, ON_SHARDS, ok(skein_table_open(&o, NULL, why)), skein_table_clear(o), \
      skein_table_close(o), ) \
    X(table_cursor, ON_SHARDS, ok(skein_table_open(&the.table, NULL, why)); \
      o = skein_table_cursor_open(the.table, "", 0), skein_table_cursor_seek(o, "", 0), \
      skein_table_cursor_close(o), skein_table_close(the.table)) \
    X(telemetry, ON_SHARDS, struct skein_telemetry_options *options = \
          DEFAULTS(telemetry, TELEMETRY); \
      options->exporter.export_spans = export_spans; \
      ok(skein_telemetry_open_why(&o, options, NULL)), \
      NO_USE, skein_telemetry_close(o, 0), ) \
    X(tls, ON_SHARDS, o = open_tls(), skein_tls_stats_read(o, OUT(tls_stats)), \
      skein_tls_close(o), ) \
    X(watch, ON_SHARDS, ok(skein_watch_open(&o)), \
      USE(skein_watch_next(o, OUT(watch_event), SOON)), skein_watch_close(o), ) \
    X(ws, ON_SHARDS, const struct skein_http_request *request = open_web("ws"); \
      ok(skein_ws_connect(the.client, request, NULL, &o, NULL, SKEIN_NEVER)), \
      USE(skein_ws_ping(o)), skein_ws_close(o, 0), close_web()) \
    X(ws_group, ON_SHARDS, o = skein_ws_group_open(), skein_ws_group_dropped_count(o), \
      skein_ws_group_close(o), )

#define SUBJECT_DEFINE(name, place, open, use, close, close_parents) \
    static void *name##_opens(void) { struct skein_##name *o = NULL; open; return o; } \
    static void name##_uses(void *object) { struct skein_##name *o = object; use; } \
    static void name##_closes(void *object) { struct skein_##name *o = object; close; } \
    static void name##_closes_parents(void) { close_parents; }
#define SUBJECT_ROW(name, place, ...) \
    {#name, place, name##_opens, name##_uses, name##_closes, name##_closes_parents},
/* clang-format on */

SUBJECTS(SUBJECT_DEFINE)

const struct subject subjects[] = {SUBJECTS(SUBJECT_ROW)};
const size_t subject_count = BASE_COUNT_OF(subjects);
