/* SPDX-License-Identifier: Apache-2.0 */
/* The rules of docs/library/conventions.md that tools/check-dialect cannot see in the headers. */
#include "skein/cluster.h"
#include "skein/db.h"
#include "skein/http_middleware.h"
#include "skein/msg_thread.h"
#include "skein/partition.h"
#include "skein/quic.h"
#include "skein/rpc.h"
#include "skein/telemetry.h"
#include "tests/api/cases.h"
#include "tests/misuse/machine.h"

#define OPTIONS(name, ...) (&(struct skein_##name##_options){__VA_ARGS__})
#define SAYS(call, text) \
    (void)(EXPECT((call) < 0 && strstr(why, text)) || fprintf(stderr, "%s\n", why))

static char why[SKEIN_WHY_BYTES_MAX];

static void
serve(void *arg, int handle, const struct skein_addr *peer)
{
}

static void
runtime_says_why(void)
{
    struct skein_balancer *balancer;
    struct skein_pool *pool;
    struct skein_dns *dns;
    struct skein_listener *listener;
    struct skein_group *group;
    struct skein_child *child;
    SAYS(skein_balancer_open_why(&balancer, OPTIONS(balancer, .target_count_max = 9999), why),
         "target_count_max");
    SAYS(skein_pool_open_why(&pool, OPTIONS(pool, .conn_count_min = 9999), why), "conn_count_min");
    SAYS(skein_pool_open_why(&pool, OPTIONS(pool, .retry.ratio_per_mille = 9999), why),
         "retry.ratio");
    SAYS(skein_pool_open_why(&pool, OPTIONS(pool, .balancer = 99), why), "skein_balancer_kind");
    SAYS(skein_dns_open_why(&dns, OPTIONS(dns, .attempt_count = 9999), why), "attempt_count");
    SAYS(skein_listener_start_why(&listener,
                                  OPTIONS(listener, .endpoint.is_unix = true, .serve = serve), why),
         "skein_net_listen");
    SAYS(skein_group_open_why(&group, OPTIONS(group, .name = NULL), why), "name");
    SAYS(skein_child_open_why(&child, OPTIONS(child, "/dev/null/x", (const char *[]){"x", NULL}),
                              why),
         "cannot run /dev/null/x: ");
    EXPECT(skein_group_open_why(&group, OPTIONS(group, .name = NULL), NULL) == -SKEIN_EINVALID);
    EXPECT(skein_group_open_why(&group, OPTIONS(group, "group"), why) == 0 && IS(why, ""));
}

static void
protocols_say_why(void)
{
    struct skein_key key;
    struct skein_tls *tls;
    struct skein_quic *quic;
    struct skein_quic_relay *relay;
    struct skein_http_client *client;
    struct skein_http_limiter *limiter;
    struct skein_rpc_channel *channel;
    struct skein_telemetry *telemetry;
    struct skein_db *db;
    struct skein_db_pool *db_pool;
    const struct skein_tls_options bad_tls = {.ca_file = "/dev/null/ca"};
    const struct skein_addr local = skein_sim_addr(1, 7000);
    SAYS(skein_key_load_why(&key, "/dev/null/key", why), "/dev/null/key: ");
    SAYS(skein_tls_open_why(&tls, &bad_tls, why), "/dev/null/ca");
    SAYS(skein_quic_open_why(&quic, &local, OPTIONS(quic, .tls = NULL), why), "`tls`");
    SAYS(skein_http_client_open_why(&client, OPTIONS(http_client, .head_bytes_max = 1), why),
         "head_bytes_max");
    SAYS(skein_http_limiter_open_why(&limiter, OPTIONS(http_limiter, .per_second = 0), why),
         "per_second");
    SAYS(skein_rpc_channel_open_why(&channel, "http://a/b", NULL, why), "HOST:PORT");
    /* The cause lies two layers down. */
    SAYS(skein_rpc_channel_open_why(&channel, "a:1", OPTIONS(rpc_channel, .http.tls = &bad_tls),
                                    why),
         "/dev/null/ca");
    SAYS(skein_telemetry_open_why(&telemetry, OPTIONS(telemetry, .sample_ratio = 2), why),
         "sample_ratio");
    SAYS(skein_db_open_why(&db, "oracle:", NULL, why, SKEIN_NEVER), "postgresql://");
    SAYS(skein_db_pool_open_why(&db_pool, "oracle:", NULL, why), "postgresql://");
    MUST(skein_tls_open_why(&tls, OPTIONS(tls, .self_signed_name = "a"), why));
    MUST(skein_quic_open_why(&quic, &local, OPTIONS(quic, .tls = tls), why));
    SAYS(skein_quic_relay_open_why(&relay, quic, NULL, why), "raw key");
    skein_quic_close(quic, 0);
    skein_tls_close(tls);
}

static void
zero_is_default(void)
{
    static const struct skein_breaker_options usual_breaker = SKEIN_BREAKER_OPTIONS_INIT;
    static const struct skein_retry_options usual_retry = SKEIN_RETRY_OPTIONS_INIT;
    struct skein_breaker breaker;
    struct skein_retry_budget retry;
    struct skein_adaptive adaptive;
    struct skein_histogram *histogram;
    struct skein_balancer *balancer;
    struct skein_pool *pool;
    struct skein_dns *dns;
    struct skein_db_pool *db_pool = NULL;
    MUST(skein_breaker_init(&breaker, OPTIONS(breaker, .probe_count = 7), 0));
    EXPECT(breaker.options.probe_count == 7 && breaker.options.open_ns == usual_breaker.open_ns);
    EXPECT(breaker.options.failure_run == usual_breaker.failure_run);
    EXPECT(skein_retry_init(&retry, NULL) == 0 && retry.options.delay_ns == usual_retry.delay_ns);
    EXPECT(skein_adaptive_init(&adaptive, NULL) == 0 &&
           skein_adaptive_timeout_ns(&adaptive) == 5000 * MS_NS);
    MUST(skein_histogram_open(&histogram, OPTIONS(histogram, .digits = 0)));
    MUST(skein_balancer_open_why(&balancer, NULL, NULL));
    MUST(skein_pool_open_why(&pool, OPTIONS(pool, .conn_count_max = 0), NULL));
    MUST(skein_dns_open_why(&dns, NULL, NULL));
    int rc = skein_db_pool_open_why(&db_pool, "sqlite:/dev/null/db",
                                    OPTIONS(db_pool, .conn_count_max = 1), NULL);
    EXPECT(rc == 0 || rc == -EOPNOTSUPP);
    skein_db_pool_close(db_pool);
    skein_dns_close(dns);
    skein_pool_close(pool);
    skein_balancer_close(balancer);
    skein_histogram_close(histogram);
}

static void
zeros_with_a_meaning_stay(void)
{
    struct skein_breaker_options options = SKEIN_BREAKER_OPTIONS_INIT;
    struct skein_breaker breaker;
    options.failure_run = 0;
    EXPECT(skein_breaker_init(&breaker, &options, 0) == 0 && breaker.options.failure_run == 0);
}

/* Sets the last reserved word of @member in options of the kind @name, and expects the refusal. */
#define REFUSED(name, init, member, call)                                           \
    do {                                                                            \
        struct skein_##name##_options o = SKEIN_##init##_OPTIONS_INIT;              \
        o.member[BASE_COUNT_OF(o.member) - 1] = 1;                                  \
        why[0] = '\0';                                                              \
        EXPECT((call) == -SKEIN_EINVALID && strstr(why, "`reserved` is not zero")); \
    } while (0)

static void
reserved_words_are_refused(void)
{
    struct skein_pool *pool;
    struct skein_http_client *client;
    struct skein_http_server *server;
    struct skein_rpc_channel *channel;
    struct skein_replica *replica;
    struct skein_partitions *node;
    REFUSED(pool, POOL, reserved, skein_pool_open_why(&pool, &o, why));
    REFUSED(pool, POOL, breaker.reserved, skein_pool_open_why(&pool, &o, why));
    REFUSED(http_client, HTTP_CLIENT, pool.reserved, skein_http_client_open_why(&client, &o, why));
    REFUSED(http_server, HTTP_SERVER, reserved, skein_http_server_start(&server, &o, why));
    REFUSED(rpc_channel, RPC_CHANNEL, http.pool.net.reserved,
            skein_rpc_channel_open_why(&channel, "a:1", &o, why));
    REFUSED(replica, REPLICA, reserved, skein_replica_open(&replica, &o, why));
    REFUSED(partitions, PARTITIONS, replica.reserved, skein_partitions_open(&node, &o, why));
}

static void
failures_are_negative(void)
{
    EXPECT(skein_rpc_code_error(SKEIN_RPC_OK) == 0);
    for (int code = -1; code <= SKEIN_RPC_UNAUTHENTICATED + 1; code++)
        EXPECT(code == SKEIN_RPC_OK || skein_rpc_code_error(code) < 0);
}

static void
units_measure_the_clock(void)
{
    uint64_t began_ns = skein_now_ns();
    MUST(skein_sleep(
        skein_deadline_in(SKEIN_MINUTE + 2 * SKEIN_SECOND + 3000 * SKEIN_MS + 4000000 * SKEIN_US)));
    EXPECT((skein_now_ns() - began_ns) / SECOND_NS == 69);
}

static int
remember_shard(void *local, struct skein_scope *scope, void *arg)
{
    *(unsigned *)local = *(const unsigned *)arg + skein_shard_index();
    return 0;
}

static bool
drop_nothing(void *machine, const struct skein_partition_range *keep)
{
    return true;
}

static void
objects_open_and_close(void)
{
    static const struct skein_service_ops ops = {sizeof(unsigned), remember_shard};
    static uint64_t counter;
    char text[SKEIN_WHY_BYTES_MAX];
    struct skein_service *service;
    MUST(skein_sharded_service_start(&service, &ops, &(unsigned){7}));
    EXPECT(*(unsigned *)skein_service_local(service) == 7);
    skein_service_stop(service);

    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    EXPECT(skein_metrics_gather(snapshot, SKEIN_NEVER) == 0);
    skein_snapshot_close(snapshot);

    struct skein_cluster *cluster;
    MUST(skein_gossip_cluster_open(&cluster, OPTIONS(cluster, .secret = "sixteen bytes or more"),
                                   text));
    EXPECT(skein_cluster_members(cluster, NULL, 0) == 1);
    skein_cluster_close(cluster);

    /* A second opening succeeds only if closing has released the directory and the port. */
    struct skein_partitions_options options = {
        .replica = {"api", 1, "1=10.0.0.1:7101", NULL, &counter_ops, &counter},
        .drop = drop_nothing};
    for (int round = 0; round < 2; round++) {
        struct skein_replica *replica;
        struct skein_partitions *node;
        options.replica.data_dir = "/replica";
        MUST(skein_replica_open(&replica, &options.replica, text));
        skein_replica_close(replica, skein_deadline_in(SKEIN_SECOND));
        options.replica.data_dir = "/partitions";
        MUST(skein_partitions_open(&node, &options, text));
        skein_partitions_close(node, skein_deadline_in(SKEIN_SECOND));
    }
    skein_replica_close(NULL, 0);
    skein_partitions_close(NULL, 0);
}

/* The sanitizer's run reports a message that is not freed. */
static void
a_thread_releases_a_message(void)
{
    struct skein_msgt *left, *right;
    struct skein_msg sent = skein_msg_of("a", 1), *received;
    MUST(skein_msgt_open(&left, SKEIN_MSG_PAIR, NULL, why));
    MUST(skein_msgt_open(&right, SKEIN_MSG_PAIR, NULL, why));
    MUST(skein_msgt_listen(left, "inproc://release", NULL, why));
    MUST(skein_msgt_connect(right, "inproc://release", NULL, why));
    MUST(skein_msgt_send(right, &sent, -1));
    MUST(skein_msgt_recv(left, &received, -1));
    EXPECT(received->body.count == 1);
    skein_msgt_release(received);
    skein_msgt_release(NULL);
    skein_msgt_close(right);
    skein_msgt_close(left);
}

const struct api_case convention_cases[] = {
    {"the runtime's open functions say why they failed", runtime_says_why, ON_SHARD},
    {"so do those of the protocols", protocols_say_why},
    {"zero and NULL mean the default", zero_is_default, ON_SHARD},
    {"a zero with a meaning of its own keeps it", zeros_with_a_meaning_stay},
    {"options with reserved words are refused", reserved_words_are_refused},
    {"every failure of an RPC is negative", failures_are_negative},
    {"the units are those of the clock", units_measure_the_clock},
    {"what was closed can be opened again", objects_open_and_close},
    {"a thread releases a message", a_thread_releases_a_message, ON_THREAD},
    {NULL}};
