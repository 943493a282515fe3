/* SPDX-License-Identifier: Apache-2.0 */
/* Public functions that no test of their layer calls by name. */
#include <ftw.h>
#include <stdlib.h>
#include <unistd.h>

#include "skein/admin.h"
#include "skein/cluster.h"
#include "skein/config.h"
#include "skein/db.h"
#include "skein/http_middleware.h"
#include "skein/linear.h"
#include "skein/msg_thread.h"
#include "skein/msg_transport.h"
#include "skein/partition.h"
#include "skein/quic.h"
#include "skein/raft.h"
#include "skein/rpc.h"
#include "skein/telemetry.h"
#include "skein/test/chaos.h"
#include "skein/test/load.h"
#include "skein/test/netem.h"
#include "skein/test/property.h"
#include "skein/unstable/shard.h"
#include "skein/version.h"
#include "skein/websocket.h"
#include "tests/api/cases.h"
#include "tests/misuse/machine.h"

static char why[SKEIN_WHY_BYTES_MAX];
static char printed[65536];

static FILE *
printer(void)
{
    memset(printed, 0, sizeof(printed));
    return fmemopen(printed, sizeof(printed) - 1, "w");
}

/* Whether @statement writes @text to `file`. */
#define PRINTS(statement, text)        \
    __extension__({                    \
        FILE *file = printer();        \
        statement;                     \
        fclose(file);                  \
        strstr(printed, text) != NULL; \
    })

static void
names(void)
{
    char text[SKEIN_QUIC_LIBRARIES_BYTES];
    EXPECT(IS(skein_role_name(SKEIN_ROLE_ADMIN), "admin"));
    EXPECT(IS(skein_backend_kind_name(SKEIN_BACKEND_IO_URING), "io_uring"));
    EXPECT(IS(skein_cluster_event_name(0), "joined"));
    EXPECT(IS(skein_config_source_name(SKEIN_CONFIG_DEFAULT), "default"));
    EXPECT(IS(skein_http_reason(404), "Not Found") && IS(skein_http_reason(999), ""));
    EXPECT(IS(skein_linear_kind_name(SKEIN_LINEAR_READ), "read") &&
           IS(skein_linear_kind_name(999), "?"));
    EXPECT(IS(skein_msg_pattern_name(SKEIN_MSG_REQ), "req") &&
           IS(skein_msg_drop_name(SKEIN_MSG_DROP_REPLACED), "replaced"));
    EXPECT(IS(skein_proposal_priority_name(0), "normal") && !skein_proposal_priority_name(99));
    EXPECT(IS(skein_fault_name(0), "kill") && !skein_fault_name(SKEIN_FAULT_COUNT));
    EXPECT(IS(skein_tls_failure_name(SKEIN_TLS_UNTRUSTED), "untrusted"));
    EXPECT(!IS(skein_dns_error_text(-SKEIN_ENOTFOUND), skein_error_text(-SKEIN_ENOTFOUND)));
    EXPECT(strstr(skein_quic_libraries(text), "ngtcp2"));
    EXPECT(IS(skein_version(), SKEIN_VERSION_STRING) &&
           skein_version_number() == SKEIN_VERSION_NUMBER);
}

static void
keep_line(void *owner, const char *line, uint64_t bytes)
{
    memcpy(printed, line, bytes);
    printed[bytes] = '\0';
}

static void
logging(void)
{
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    sink.write = keep_line;
    struct skein_log_sink *before = skein_log_set_sink(&sink);
    skein_log_line(SKEIN_LOG_WARN, "test", "event", "key=%s", "a\nb");
    skein_log_set_sink(before);
    EXPECT(strstr(printed, "key=\"a\\nb\""));
}

static void
runtime(void)
{
    struct skein_deadline deadline;
    struct skein_span span;
    uint64_t boot_ns = skein_boot_ns(), limit_ns = skein_deadline_in(1000 * MS_NS);
    skein_hurry(true);
    pause_ms(10);
    skein_hurry(false);
    EXPECT(skein_boot_ns() - boot_ns >= 9 * MS_NS);
    skein_deadline_push(&deadline, limit_ns);
    EXPECT(skein_deadline_nearest(SKEIN_NEVER) == limit_ns && skein_deadline_nearest(1) == 1);
    skein_deadline_pop(&deadline);
    struct skein_future *future = skein_future_when_all(NULL, 0);
    EXPECT(skein_future_ref(future) == future);
    skein_future_unref(future);
    EXPECT(skein_future_is_complete(future));
    skein_future_unref(future);
    skein_span_begin(&span, "span", 0, NULL);
    EXPECT(!skein_span_is_recording(&span));
    skein_span_end(&span, 0);
}

static int
count_series(void *count, const struct skein_series *series)
{
    ++*(uint32_t *)count;
    return 0;
}

static void
metrics(void)
{
    struct skein_balancer *balancer;
    struct skein_breaker breaker;
    uint32_t count = skein_metrics_series(skein_shard_metrics()), gathered = 0, merged = 0;
    MUST(skein_balancer_open_why(&balancer, NULL, NULL));
    MUST(skein_breaker_init(&breaker, NULL, 0));
    EXPECT(skein_balancer_metrics_add(balancer, "a") == 0 &&
           skein_metrics_series(skein_shard_metrics()) > count);
    skein_balancer_metrics_remove(balancer);
    EXPECT(skein_breaker_metrics_add(&breaker, "a") == 0 &&
           skein_metrics_series(skein_shard_metrics()) > count);
    skein_breaker_metrics_remove(&breaker);
    EXPECT(skein_metrics_series(skein_shard_metrics()) == count);
    skein_balancer_close(balancer);
    struct skein_snapshot *from = skein_metrics_snapshot_open(),
                          *to = skein_metrics_snapshot_open();
    MUST(skein_metrics_gather(from, SKEIN_NEVER));
    skein_snapshot_merge(to, from);
    MUST(skein_snapshot_visit(from, count_series, &gathered));
    MUST(skein_snapshot_visit(to, count_series, &merged));
    EXPECT(gathered > 0 && merged == gathered);
    skein_snapshot_close(from);
    skein_snapshot_close(to);
}

static void
configuration(void)
{
    static const struct skein_option option = {.name = "listen",
                                               .value = "ADDR",
                                               .fallback = "127.0.0.1:80",
                                               .help = "where to listen",
                                               .parse = skein_option_address,
                                               .field_bytes = sizeof(struct skein_addr)};
    const struct skein_config_schema schema = {"API_TEST", &option, 1,
                                               .settings_bytes = sizeof(struct skein_addr)};
    struct skein_addr addr;
    struct skein_config_entry entry;
    EXPECT(skein_option_address(&option, "nonsense", &addr, why) < 0);
    struct skein_config *config = skein_config_open(&schema);
    EXPECT(skein_config_load(config, 0, (char *[]){NULL}, &addr, NULL) == 0 && addr.port == 80);
    EXPECT(skein_config_at(config, 0, &entry) && IS(entry.value, "127.0.0.1:80"));
    EXPECT(!skein_config_at(config, 1, &entry));
    skein_config_close(config);
    EXPECT(PRINTS(skein_config_print_help(&schema, file), "--listen ADDR"));
    EXPECT(PRINTS(skein_config_print_manual(&schema, file), ".TP"));
}

static int
count_peers(struct skein_msg_socket *socket, void *arg)
{
    struct skein_msg_stats stats;
    struct skein_addr addr;
    const struct skein_msg_place place = {.address = "127.0.0.1:81", .socket = socket};
    EXPECT(skein_msg_address_resolve(&place, &addr, why, SKEIN_NEVER) == 0 && addr.port == 81);
    skein_msg_stats_read(socket, &stats);
    return 7 + (int)stats.peer_count;
}

static void
messaging(void)
{
    char host[SKEIN_MSG_URL_BYTES];
    uint16_t port;
    struct skein_msgt *socket;
    struct skein_tls *tls;
    struct skein_tls_stats stats;
    EXPECT(skein_msg_address_split("[::1]:80", host, &port, why) == 0 && IS(host, "::1") &&
           port == 80);
    EXPECT(skein_msg_address_split("host", host, &port, why) == -SKEIN_EINVALID);
    MUST(skein_msgt_open(&socket, SKEIN_MSG_SUB, NULL, why));
    EXPECT(skein_msgt_subscribe(socket, "a", 1) == 0 &&
           skein_msgt_unsubscribe(socket, "a", 1) == 0);
    EXPECT(skein_msgt_unsubscribe(socket, "a", 1) == -SKEIN_ENOTFOUND);
    EXPECT(skein_msgt_call(socket, count_peers, NULL) == 7);
    MUST(skein_msgt_tls_open(socket, &tls, &(struct skein_tls_options){.self_signed_name = "a"},
                             NULL));
    skein_tls_close(skein_tls_retain(tls));
    skein_tls_stats_read(tls, &stats);
    EXPECT(stats.expiry_wall_ns > 0);
    EXPECT(skein_msgt_tls_reload(socket, tls, NULL) == 0);
    skein_tls_close(tls);
    skein_msgt_close(socket);
}

static int
see_status(struct skein_http_exchange *x, void *out_status)
{
    int rc = skein_http_next(x);
    skein_http_finish(x, rc);
    *(int *)out_status = skein_http_status(x);
    return rc;
}

static int
on_upload(struct skein_http_exchange *x, void *arg)
{
    const char *body;
    size_t bytes;
    const struct skein_http_field *trailers;
    EXPECT((uintptr_t)skein_http_alloc(x, 1) % 16 == 0 && !skein_http_alloc(x, (size_t)1 << 30));
    skein_http_limit_body(x, 4, SKEIN_NEVER);
    int rc = skein_http_body(x, &body, &bytes, SKEIN_NEVER);
    EXPECT(skein_http_trailers(x, &trailers) == 0);
    return rc < 0 ? rc : skein_http_reply_error(x, 404);
}

static int
on_websocket(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws *ws;
    struct skein_ws_info info;
    MUST(skein_ws_accept(x, &(struct skein_ws_options){.compress = false}, &ws));
    MUST(skein_ws_send(ws, SKEIN_WS_TEXT, "hello", 5, SKEIN_NEVER));
    EXPECT(skein_ws_flush(ws, SKEIN_NEVER) == 0);
    skein_ws_info(ws, &info);
    EXPECT(info.queued_bytes == 0);
    skein_ws_close(ws, SKEIN_NEVER);
    return 0;
}

static int
upload(struct skein_http_client *client, const char *body)
{
    struct skein_http_exchange *x;
    const struct skein_http_request request = {"POST", "http://10.0.0.1:80/", .body = body,
                                               .body_bytes = strlen(body)};
    MUST(skein_http_fetch(client, &request, &x, SKEIN_NEVER));
    int status = skein_http_status(x);
    skein_http_close(x);
    return status;
}

static void
web(void)
{
    int seen = 0;
    struct skein_http_limiter *limiter;
    struct skein_http_server *server;
    struct skein_http_client *client;
    struct skein_ws *ws;
    struct skein_ws_message message;
    struct skein_http_router *router = skein_http_router_open();
    const struct skein_http_server_options options = {"10.0.0.1:80", skein_http_dispatch, router};
    MUST(skein_http_limiter_open_why(&limiter, &(struct skein_http_limiter_options){0.001, 3},
                                     NULL));
    MUST(skein_http_use(router, "/", see_status, &seen));
    MUST(skein_http_use(router, "/", skein_http_rate_limit, limiter));
    MUST(skein_http_route(router, "POST", "/", on_upload, NULL));
    MUST(skein_http_route(router, "GET", "/", on_websocket, NULL));
    MUST(skein_http_server_start(&server, &options, why));
    EXPECT(!skein_http_server_tls(server));
    MUST(skein_http_client_open_why(
        &client, &(struct skein_http_client_options){.decompress = false}, NULL));
    EXPECT(upload(client, "abc") == 404 && seen == 404);
    EXPECT(upload(client, "abcdef") == 413 && seen == 413);
    MUST(skein_ws_connect(client, &(struct skein_http_request){.url = "ws://10.0.0.1:80/"}, NULL,
                          &ws, NULL, SKEIN_NEVER));
    EXPECT(skein_ws_recv(ws, &message, SKEIN_NEVER) == 0 && message.count == 5);
    skein_ws_close(ws, SKEIN_NEVER);
    EXPECT(upload(client, "abc") == 429);
    skein_http_client_close(client);
    skein_http_server_stop(server, SKEIN_NEVER);
    skein_http_router_close(router);
    skein_http_limiter_close(limiter);
}

static int
encode_nothing(const void *type, const void *message, struct skein_rpc_buffer *out)
{
    char *room = skein_rpc_buffer_append(out, 1);
    if (EXPECT(room))
        *room = 'x';
    return -EIO;
}

static void
codec(void)
{
    static const struct skein_rpc_codec failing = {.encode = encode_nothing};
    static const struct skein_rpc_method method = {"/a.B/C", &failing};
    struct skein_rpc_channel *channel;
    void *response;
    MUST(skein_rpc_channel_open_why(&channel, "10.0.0.1:80", NULL, NULL));
    struct skein_rpc_call *call = skein_rpc_open(channel, &method, SKEIN_NEVER);
    EXPECT(skein_rpc_request(call, "", &response) == -SKEIN_EPROTO);
    skein_rpc_close(call);
    skein_rpc_channel_close(channel);
}

static void
database_and_telemetry(void)
{
    struct skein_db *db;
    struct skein_telemetry *telemetry;
    if (skein_db_open_why(&db, "sqlite::memory:", NULL, NULL, SKEIN_NEVER) == 0) {
        EXPECT(skein_db_dialect(db) == SKEIN_DB_SQLITE);
        skein_db_close(db);
    }
    setenv("OTEL_SDK_DISABLED", "true", 1);
    EXPECT(skein_telemetry_open_otlp(&telemetry, "test", NULL, 0, why) == 0 && !telemetry);
}

static void
membership(void)
{
    static const struct skein_key wiped;
    struct skein_key key;
    struct skein_cluster *cluster;
    struct skein_cluster_member member;
    const struct skein_cluster_options options = {
        .secret = "sixteen bytes or more", .key = &key, .name = "me"};
    MUST(skein_key_generate(&key));
    MUST(skein_gossip_cluster_open(&cluster, &options, why));
    EXPECT(skein_cluster_find(cluster, &key.public_key, &member) == 0 && IS(member.name, "me"));
    EXPECT(skein_cluster_find(cluster, &wiped.public_key, &member) == -SKEIN_ENOTFOUND);
    skein_cluster_close(cluster);
    skein_key_wipe(&key);
    EXPECT(memcmp(key.seed, wiped.seed, sizeof(key.seed)) == 0);
}

static bool
drop_nothing(void *machine, const struct skein_partition_range *keep)
{
    return true;
}

static void
partitions(void)
{
    static uint64_t counter;
    uint64_t session, value = 0, deadline_ns = skein_deadline_in(60000 * MS_NS);
    struct skein_partitions *node;
    struct skein_partitions_status status;
    const struct skein_partitions_options options = {
        .replica = {"api", 1, "1=10.0.0.1:7101", "/data", &counter_ops, &counter},
        .policy = {.replica_count = 1, .partition_count = 1, .manual = true},
        .drop = drop_nothing};
    MUST(skein_partitions_open(&node, &options, why));
    MUST(skein_partitions_write(node, "k", 1, "+", 1, NULL, 0, deadline_ns));
    EXPECT(skein_partitions_read(node, "k", 1, "?", 1, &value, sizeof(value), deadline_ns) ==
               sizeof(value) &&
           value == 1);
    MUST(skein_partitions_session_open(node, 60000, &session, deadline_ns));
    EXPECT(skein_partitions_session_close(node, session, deadline_ns) == 0);
    const struct skein_partition_request late = {"k",          "+", 1, 1, true, .session = session,
                                                 .sequence = 1};
    EXPECT(skein_partitions_request(node, &late, NULL, 0, deadline_ns) == -SKEIN_ESESSION);
    EXPECT(skein_partitions_set_policy(node, &(struct skein_partition_policy){.replica_count = 99},
                                       deadline_ns, why) < 0);
    EXPECT(skein_partitions_set_policy(node, &options.policy, deadline_ns, why) == 0);
    EXPECT(skein_partitions_rebalance(node, deadline_ns, why) == 0);
    EXPECT(skein_partitions_list(node, &status, NULL, 0, deadline_ns) >= 0 &&
           status.node_count == 1);
    skein_partitions_close(node, deadline_ns);
}

static void
settle(struct skein_raft *raft)
{
    struct skein_raft_ready ready;
    while (skein_raft_has_ready(raft)) {
        skein_raft_take(raft, &ready);
        if (ready.write)
            skein_raft_written(raft, ready.write);
        for (size_t i = 0; i < ready.apply_count; i++)
            skein_raft_applied(raft, &ready.apply[i]);
        skein_raft_release(&ready);
    }
}

static void
raft_sleeps(void)
{
    struct skein_raft *raft;
    const struct skein_raft_options options = {
        .id = 1,
        .quiesce_ticks = 20,
        .snapshot.members = {.ids = {1}, .roles = {SKEIN_RAFT_VOTER}, .count = 1}};
    MUST(skein_raft_open_why(&raft, &options, NULL));
    for (uint64_t tick = 1; tick <= 100; tick++) {
        skein_raft_clock(raft, tick * MS_NS);
        skein_raft_tick(raft);
        settle(raft);
    }
    EXPECT(skein_raft_asleep(raft));
    skein_raft_wake(raft);
    EXPECT(!skein_raft_asleep(raft));
    skein_raft_close(raft);
}

/* A read that misses a finished write is linearizable only if it is backdated. */
static void
stale_reads(void)
{
    const struct skein_linear_value key = {"k", 1}, one = {"1", 1}, two = {"2", 1},
                                    none = SKEIN_LINEAR_ABSENT;
    struct skein_linear_result result;
    struct skein_linear_history *history = skein_linear_open(0);
    skein_linear_ok(history, skein_linear_call(history, 1, SKEIN_LINEAR_WRITE, key, one, none, 1),
                    false, none, 2);
    EXPECT(skein_linear_event_count(history) == 2 && skein_linear_checked_count(history) == 1);
    skein_linear_ok(history, skein_linear_call(history, 1, SKEIN_LINEAR_WRITE, key, two, none, 3),
                    false, none, 4);
    skein_linear_ok(history,
                    skein_linear_call_behind(history, 2, 2, SKEIN_LINEAR_READ, key, none, none, 5),
                    true, one, 6);
    EXPECT(skein_linear_check(history, &(struct skein_linear_options){0}, &result) ==
           SKEIN_LINEAR_OK);
    skein_linear_result_deinit(&result);
    skein_linear_close(history);
}

static int
connect_nowhere(struct skein_load_target *target, void **out_connection, uint64_t deadline_ns,
                char out_why[SKEIN_WHY_BYTES_MAX])
{
    *out_connection = target;
    return 0;
}

static int
take_a_millisecond(void *connection, uint64_t deadline_ns, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return skein_sleep(skein_deadline_in(MS_NS));
}

static void
disconnect(void *connection)
{
}

static void
load_reports(void)
{
    struct skein_load_target target = {"sleeper", connect_nowhere, take_a_millisecond, disconnect};
    const struct skein_load_options options = {.duration_ns = 100 * MS_NS, .connection_count = 1};
    struct skein_load_result result;
    MUST(skein_load_run(&target, &options, &result, why));
    EXPECT(skein_load_percentile_ns(&result, 50) == result.total.p50_ns &&
           result.total.p50_ns >= MS_NS / 2);
    EXPECT(PRINTS(skein_load_write_text(&result, file), "sleeper"));
    EXPECT(PRINTS(skein_load_write_json(&result, file), "\"sleeper\""));
    EXPECT(PRINTS(skein_load_write_html(&result, file), "<svg"));
    skein_load_result_deinit(&result);

    struct skein_load_target *built_in;
    EXPECT(skein_load_target_open(&built_in, &(struct skein_load_request){.url = "nothing://a"},
                                  why) == -SKEIN_EINVALID);
    MUST(skein_load_target_open(&built_in,
                                &(struct skein_load_request){.url = "http://10.0.0.1:80/"}, why));
    EXPECT(strstr(built_in->name, "http://10.0.0.1:80/"));
    skein_load_target_close(built_in);
}

static void
always_fails(struct skein_prop *t, void *arg)
{
    skein_prop_note(t, "note %d", 7);
    skein_prop_fail(t, "file.c", 1, "reason");
}

static int
remove_entry(const char *path, const struct stat *stat, int kind, struct FTW *where)
{
    return remove(path);
}

static void
test_kit(void)
{
    char folder[1024], path[1100];
    struct skein_rig *rig;
    struct skein_netem *netem;
    struct skein_addr addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    struct skein_netem_proxy_options proxy = {addr, addr};
    proxy.server.port = 1; /* never dialed, since no client comes */
    EXPECT(PRINTS(EXPECT(skein_prop_check("p", always_fails, NULL,
                                          &(struct skein_prop_options){.output = file}) != 0),
                  "note 7"));
    MUST(skein_netem_open_proxy(&netem, &proxy, &addr, why));
    EXPECT(skein_netem_namespace(netem, "client") == -SKEIN_ENOTFOUND);
    EXPECT(PRINTS(skein_netem_print(netem, file), "client"));
    skein_netem_close(netem);

    const struct skein_rig_service service = {"sleeper", (const char *[]){"sleep", "60", NULL},
                                              .ready = SKEIN_RIG_READY_STARTED};
    MUST(skein_rig_open(&rig, NULL, why));
    MUST(skein_rig_add(rig, &service));
    EXPECT(IS(skein_rig_name(rig, 0), "sleeper") && !skein_rig_name(rig, 1));
    EXPECT(skein_rig_start(rig, "sleeper") == 0 && skein_rig_pid(rig, "sleeper") > 0);
    EXPECT(skein_rig_kill(rig, "sleeper") == 0 && skein_rig_pid(rig, "sleeper") <= 0);
    snprintf(folder, sizeof(folder), "%s", skein_rig_folder(rig));
    snprintf(path, sizeof(path), "%s/report.json", folder);
    struct skein_report *report = skein_report_open("report");
    skein_rig_attach_logs(rig, report);
    EXPECT(PRINTS(skein_report_write(report, SKEIN_REPORT_HTML, file), "sleeper"));
    EXPECT(skein_report_save(report, path) == 0 &&
           skein_report_save(report, "/dev/null/x") == -ENOTDIR);
    skein_report_close(report);
    skein_rig_keep(rig);
    skein_rig_close(rig);
    EXPECT(access(path, R_OK) == 0);
    EXPECT(nftw(folder, remove_entry, 8, FTW_DEPTH | FTW_PHYS) == 0);
}

const struct api_case function_cases[] = {
    {"names", names, ON_THREAD},
    {"logging", logging, ON_THREAD},
    {"runtime", runtime},
    {"metrics", metrics},
    {"configuration", configuration, ON_THREAD},
    {"messaging", messaging, ON_THREAD},
    {"web", web},
    {"codec", codec},
    {"database and telemetry", database_and_telemetry, ON_SHARD},
    {"membership", membership},
    {"partitions", partitions},
    {"raft", raft_sleeps, ON_THREAD},
    {"stale reads", stale_reads, ON_THREAD},
    {"load reports", load_reports},
    {"test kit", test_kit, ON_THREAD},
    {NULL}};
