/* SPDX-License-Identifier: Apache-2.0 */
/* The servers on the other shards. They have no port, and serve the connections that shard 0
 * migrates to them (conn_migrate.c). Their metrics are their own, and a scrape sums them. */
#include "cluster/partition/node.h"
#include "kv/command/command.h"
#include "kv/server/server.h"
#include "skein/call.h"
#include "skein/metrics.h"
#include "skein/shard.h"

static int64_t
open_worker(void *arg)
{
    struct kv_server *main_server = arg;
    const struct kv_server_options *given = &main_server->options;
    struct kv_server *server = kv_server_create(
        &(struct kv_server_options){.node = given->node,
                                    .is_member = given->is_member,
                                    .is_witness = given->is_witness,
                                    .redis_mode = given->redis_mode,
                                    .redis_version = given->redis_version,
                                    .visit_part_replicas = given->visit_part_replicas,
                                    .on_close = given->on_close,
                                    .command_timeout_ns = given->command_timeout_ns,
                                    .command_bytes_max = given->command_bytes_max,
                                    .tap = given->tap,
                                    .owner = given->owner,
                                    .group_count = given->group_count,
                                    .send_timeout_ns = given->send_timeout_ns,
                                    .room = given->room,
                                    .process_bytes_max = given->process_bytes_max,
                                    .pop_limits = given->pop_limits,
                                    .script_pool = given->script_pool,
                                    .query_bytes_max = given->query_bytes_max});
    server->worker.main = main_server;
    server->worker.guard = given->guard;
    server->worker.recalls = &main_server->workers.recall_count;
    main_server->workers.servers[skein_shard_index() - 1] = server;
    return 0;
}

void
kv_server_open_workers(struct kv_server *server)
{
    uint32_t count = skein_shard_count() - 1;
    server->workers.servers = mem_zalloc(count * sizeof(struct kv_server *));
    server->workers.push_forwarders = mem_zalloc(count * sizeof(*server->workers.push_forwarders));
    for (uint32_t i = 0; i < count; i++) {
        partition_on_shard(i + 1, open_worker, server);
        kv_push_forwarder_start(server, i + 1);
    }
    server->workers.count = count;
}

struct closing {
    struct kv_server *worker;
    uint64_t deadline_ns;
};

static int64_t
close_worker(void *arg)
{
    const struct closing *closing = arg;
    kv_txn_stop_serving(closing->worker);
    kv_session_pools_close(&closing->worker->blocked.pools, closing->deadline_ns);
    skein_scope_cancel(&closing->worker->scope);
    skein_scope_join(&closing->worker->scope);
    kv_server_free(closing->worker);
    return 0;
}

void
kv_server_close_workers(struct kv_server *server, uint64_t deadline_ns)
{
    for (uint32_t i = 0; i < server->workers.count; i++) {
        skein_assert(!server->workers.push_forwarders[i].is_running);
        partition_on_shard(i + 1, close_worker,
                           &(struct closing){server->workers.servers[i], deadline_ns});
    }
    mem_free(server->workers.servers);
    mem_free(server->workers.push_forwarders);
    skein_histogram_close(server->collected.workers.latency);
    mem_free(server->collected.workers.data);
    mem_free(server->collected.workers.command_stats);
}

void
kv_server_recall(struct kv_server *server)
{
    atomic_fetch_add(&server->workers.recall_count, 1);
}

struct collection {
    struct kv_server *worker;
    struct kv_server_others sum;
    struct kv_slowlog slowlog;
};

static void
add_transactions(struct txn_stats *sum, const struct kv_server *server)
{
    const struct txn_stats *own = &server->txn.coordinator.stats;
    sum->started += own->started;
    sum->committed += own->committed;
    sum->aborted += own->aborted;
    sum->unknown += own->unknown;
    sum->conflicts += own->conflicts;
}

struct txn_stats
kv_server_transactions(const struct kv_server *server)
{
    struct txn_stats sum = server->collected.workers.transactions;
    add_transactions(&sum, server);
    return sum;
}

static int64_t
add_worker(void *arg)
{
    struct collection *collection = arg;
    struct kv_server *server = collection->worker;
    struct kv_server_others *sum = &collection->sum;
    sum->stats.commands += server->stats.commands;
    sum->stats.batches += server->stats.batches;
    sum->stats.failed_batches += server->stats.failed_batches;
    sum->stats.protocol_errors += server->stats.protocol_errors;
    sum->stats.input_bytes += server->stats.input_bytes;
    sum->stats.output_bytes += server->stats.output_bytes;
    sum->overflow_count += server->pubsub.overflow_count;
    add_transactions(&sum->transactions, server);
    txn_contention_add(&sum->contention, &server->txn.contention, skein_now_ns());
    sum->commands_per_second += kv_server_commands_per_second(server, skein_now_ns());
    for (size_t i = 0; i < kv_data_command_count; i++)
        sum->data[i] += server->metrics.data[i];
    for (size_t i = 0; i < kv_local_command_count; i++)
        sum->local[i] += server->metrics.local[i];
    kv_stats_combine(sum->command_stats, &server->command_stats, 1);
    kv_server_metrics_add_latencies(server, &sum->latency);
    kv_slowlog_move(&collection->slowlog, &server->slowlog);
    return 0;
}

static void
collect(struct kv_server *server, bool may_reuse)
{
    if (server->options.sum_part_replicas && server->layout->epoch) {
        struct kv_machine_stats stats;
        server->options.sum_part_replicas(server->options.owner, may_reuse, &stats);
        server->collected.part_replicas = stats;
    }
    if (server->workers.count == 0)
        return;
    struct collection collection = {
        .sum.data =
            mem_zalloc((kv_data_command_count + kv_local_command_count) * sizeof(uint64_t))};
    collection.sum.local = collection.sum.data + kv_data_command_count;
    collection.sum.command_stats = mem_zalloc(sizeof(struct kv_command_stats));
    list_init(&collection.slowlog.entries);
    kv_server_metrics_add_latencies(server, &collection.sum.latency);
    for (uint32_t i = 0; i < server->workers.count; i++) {
        collection.worker = server->workers.servers[i];
        partition_on_shard(i + 1, add_worker, &collection);
    }
    skein_histogram_close(server->collected.workers.latency);
    mem_free(server->collected.workers.data);
    mem_free(server->collected.workers.command_stats);
    server->collected.workers = collection.sum;
    kv_slowlog_move(&server->slowlog, &collection.slowlog);
    kv_slowlog_trim(&server->slowlog, server->options.slowlog.entries_max);
}

void
kv_server_collect_stats(struct kv_server *server)
{
    collect(server, false);
}

void
kv_server_collect_stats_cheaply(struct kv_server *server)
{
    collect(server, true);
}
