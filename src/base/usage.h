/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_USAGE_H
#define BASE_USAGE_H

#include <stdint.h>

#include "base/assert.h"

/*
 * Checks for a caller's mistakes. Each costs a compare and a branch, and ends the process with a
 * message that names the function, the mistake and its fix. skein_assert is for Skein's own
 * invariants. core/owner.h adds the checks that need a shard.
 */

/* usage_fail - end the process because @function was misused. @format gives "mistake; fix". */
__attribute__((cold, format(printf, 2, 3))) _Noreturn void usage_fail(const char *function,
                                                                      const char *format, ...);
/* usage_warn - print a message like usage_fail's for a probable mistake, but continue. */
__attribute__((cold, format(printf, 2, 3))) void usage_warn(const char *function,
                                                            const char *format, ...);

#define USAGE_REQUIRE(cond, ...) \
    (__builtin_expect(!!(cond), 1) ? (void)0 : usage_fail(__func__, __VA_ARGS__))

/* ---- structs in the caller's memory ---- */

#define USAGE_NOT_NULL(pointer) \
    USAGE_REQUIRE(pointer, "`" #pointer "` is NULL; pass the address of a struct")

__attribute__((cold)) _Noreturn void usage_not_initialized(const char *function, const void *object,
                                                           const char *init_function);

/*
 * USAGE_INITIALIZED - end the process if @object is NULL, or if its @member is still 0, which shows
 * that @init_function was not called.
 */
#define USAGE_INITIALIZED(object, member, init_function) \
    (__builtin_expect((object) && (object)->member, 1)   \
         ? (void)0                                       \
         : usage_not_initialized(__func__, (object), (init_function)))

/* ---- opaque objects ---- */

/*
 * Every struct that the public headers declare without defining it has a row here: its name, the
 * function that creates it, and the function that destroys it. tools/check-dialect compares the
 * rows with the headers.
 *
 * Such a struct begins with `uint64_t magic`. OBJECT_OPEN sets it and OBJECT_CLOSE clears it, and
 * every public function applies OBJECT_CHECK to its arguments. The check reads freed memory, so it
 * misses an object whose memory now holds another object of the same kind. Keep the struct
 * well below 128 KiB, from which size the C library unmaps what is freed.
 */
#define OBJECT_KINDS(X)                                                                         \
    X(admin, "skein_admin_open", "skein_admin_close")                                           \
    X(balancer, "skein_balancer_open_why", "skein_balancer_close")                              \
    X(child, "skein_child_open_why", "skein_child_close")                                       \
    X(cluster, "skein_gossip_cluster_open", "skein_cluster_close")                              \
    X(config, "skein_config_open", "skein_config_close")                                        \
    X(counter_set, "skein_counter_set_open", "skein_counter_set_close")                         \
    X(db, "skein_db_open_why or skein_db_acquire", "skein_db_close or skein_db_release")        \
    X(db_listener, "skein_db_listener_open", "skein_db_listener_close")                         \
    X(db_pool, "skein_db_pool_open_why", "skein_db_pool_close")                                 \
    X(dns, "skein_dns_open_why", "skein_dns_close")                                             \
    X(feed, "skein_feed_open", "skein_feed_close")                                              \
    X(file_reader, "skein_file_reader_open", "skein_file_reader_close")                         \
    X(file_writer, "skein_file_writer_open", "skein_file_writer_close")                         \
    X(foreign, "skein_foreign_open", "skein_foreign_drop")                                      \
    X(future, "skein_promise_future or skein_future_spawn", "the last skein_future_unref")      \
    X(group, "skein_group_open_why", "skein_group_close")                                       \
    X(health, "skein_health_open", "skein_health_close")                                        \
    X(histogram, "skein_histogram_open", "skein_histogram_close")                               \
    X(host_metrics, "skein_host_metrics_open", "skein_host_metrics_close")                      \
    X(http_client, "skein_http_client_open_why", "skein_http_client_close")                     \
    X(http_exchange, "skein_http_fetch or the server",                                          \
      "skein_http_close or the return of its handler")                                          \
    X(http_limiter, "skein_http_limiter_open_why", "skein_http_limiter_close")                  \
    X(http_proxy, "skein_http_proxy_open", "skein_http_proxy_close")                            \
    X(http_router, "skein_http_router_open", "skein_http_router_close")                         \
    X(http_server, "skein_http_server_start", "skein_http_server_stop")                         \
    X(linear_history, "skein_linear_open", "skein_linear_close")                                \
    X(listener, "skein_listener_start_why", "skein_listener_stop")                              \
    X(map, "skein_map_open", "skein_map_close")                                                 \
    X(metrics, "skein_metrics_open or skein_shard_metrics", "skein_metrics_close")              \
    X(msg_socket, "skein_msg_open", "skein_msg_close")                                          \
    X(msgt, "skein_msgt_open", "skein_msgt_close")                                              \
    X(msgt_mailbox, "skein_msgt_mailbox_open", "skein_msgt_mailbox_close")                      \
    X(msgt_pending, "skein_msgt_request_start", "skein_msgt_request_end")                       \
    X(netem, "skein_netem_open", "skein_netem_close")                                           \
    X(node, "skein_node_open", "skein_node_close")                                              \
    X(parcel, "skein_bytes_pack", "skein_bytes_unpack or skein_parcel_drop")                    \
    X(partitions, "skein_partitions_open", "skein_partitions_close")                            \
    X(pool, "skein_pool_open_why", "skein_pool_close")                                          \
    X(quic, "skein_quic_open_why", "skein_quic_close")                                          \
    X(quic_conn, "skein_quic_connect or skein_quic_accept", "skein_quic_conn_close")            \
    X(quic_pool, "skein_quic_pool_open", "skein_quic_pool_close")                               \
    X(quic_relay, "skein_quic_relay_open_why", "skein_quic_relay_close")                        \
    X(quic_shards, "skein_quic_shards_open", "skein_quic_shards_close")                         \
    X(raft, "skein_raft_open_why", "skein_raft_close")                                          \
    X(redis, "skein_redis_open", "skein_redis_close")                                           \
    X(redis_subscriber, "skein_redis_subscriber_open", "skein_redis_subscriber_close")          \
    X(redis_watch, "skein_redis_watch_open", "skein_redis_watch_close or skein_redis_exec")     \
    X(remote_promise, "skein_promise_share", "skein_remote_promise_complete")                   \
    X(replica, "skein_replica_open", "skein_replica_close")                                     \
    X(report, "skein_report_open", "skein_report_close")                                        \
    X(rig, "skein_rig_open", "skein_rig_close")                                                 \
    X(rpc_call, "skein_rpc_open or the server", "skein_rpc_close or the return of its handler") \
    X(rpc_channel, "skein_rpc_channel_open_why", "skein_rpc_channel_close")                     \
    X(rpc_server, "skein_rpc_server_open", "skein_rpc_server_close")                            \
    X(runtime, "skein_runtime_self", "the return of skein_runtime_run")                         \
    X(service, "skein_sharded_service_start", "skein_service_stop")                             \
    X(shard, "skein_shard_open", "skein_shard_close")                                           \
    X(shutdown, "skein_shutdown_open", "skein_shutdown_close")                                  \
    X(signals, "skein_signals_open", "skein_signals_close")                                     \
    X(snapshot, "skein_metrics_snapshot_open", "skein_snapshot_close")                          \
    X(stack_pool, "skein_stack_pool_open", "skein_stack_pool_close")                            \
    X(summary, "skein_summary_open", "skein_summary_close")                                     \
    X(table, "skein_table_open or skein_table_snapshot", "skein_table_close")                   \
    X(table_cursor, "skein_table_cursor_open", "skein_table_cursor_close")                      \
    X(telemetry, "skein_telemetry_open_why", "skein_telemetry_close")                           \
    X(tls, "skein_tls_open_why", "skein_tls_close")                                             \
    X(watch, "skein_watch_open", "skein_watch_close")                                           \
    X(ws, "skein_ws_accept or skein_ws_connect", "skein_ws_close")                              \
    X(ws_group, "skein_ws_group_open", "skein_ws_group_close")

/*
 * Objects of these kinds are lent to a callback or belong to another object. They have no magic
 * number, so the check catches only NULL.
 */
#define OBJECT_KINDS_LENT(X)                                      \
    X(fiber, "skein_fiber_self", NULL)                            \
    X(gen, "a skein_gen_ function", NULL)                         \
    X(http_multipart, "skein_http_multipart_open", NULL)          \
    X(linear_state, "the model's step callback", NULL)            \
    X(partition_range, "the drop callback", NULL)                 \
    X(prop, "the property callback", NULL)                        \
    X(rpc_buffer, "the encode callback", NULL)                    \
    X(sim, "node_main or workload_main", NULL)                    \
    X(transaction, "the body of skein_partitions_transact", NULL) \
    X(sink, "the snapshot_save callback", NULL)                   \
    X(source, "the snapshot_load callback", NULL)

#define OBJECT_DECLARE(name, origin, end) struct skein_##name;
OBJECT_KINDS(OBJECT_DECLARE)
OBJECT_KINDS_LENT(OBJECT_DECLARE)

#define OBJECT_ENUMERATE(name, origin, end) OBJECT_##name,
enum object_kind { OBJECT_KINDS(OBJECT_ENUMERATE) OBJECT_KINDS_LENT(OBJECT_ENUMERATE) };

#define OBJECT_ASSOCIATE(name, origin, end) \
    , struct skein_##name * : OBJECT_##name, const struct skein_##name * : OBJECT_##name
#define OBJECT_KIND_OF(object) \
    _Generic((object)OBJECT_KINDS(OBJECT_ASSOCIATE) OBJECT_KINDS_LENT(OBJECT_ASSOCIATE))

/*
 * The magic number of a kind of object. It fits the 32-bit immediate of a compare instruction, and
 * it is odd, so it never equals an aligned pointer.
 */
#define OBJECT_MAGIC(kind) (UINT64_C(0x736b0001) + 2 * (uint64_t)(kind))

__attribute__((cold)) _Noreturn void object_misused(const char *function, const void *object,
                                                    enum object_kind kind);

static inline __attribute__((always_inline)) void
object_check(const char *function, const void *object, enum object_kind kind)
{
    if (__builtin_expect(!object || *(const uint64_t *)object != OBJECT_MAGIC(kind), 0))
        object_misused(function, object, kind);
}

#define OBJECT_OPEN(object) ((void)((object)->magic = OBJECT_MAGIC(OBJECT_KIND_OF(object))))
/*
 * Clears the magic number. The store is volatile, because a compiler drops a plain store to memory
 * that is about to be freed.
 */
#define OBJECT_CLOSE(object) ((void)(*(volatile uint64_t *)&(object)->magic = 0))
#define OBJECT_CHECK(object) object_check(__func__, (object), OBJECT_KIND_OF(object))
#define OBJECT_CHECK_OR_NULL(object) ((object) ? OBJECT_CHECK(object) : (void)0)
#define OBJECT_CHECK_LENT(object)              \
    (__builtin_expect(!!(object), 1) ? (void)0 \
                                     : object_misused(__func__, NULL, OBJECT_KIND_OF(object)))

#endif
