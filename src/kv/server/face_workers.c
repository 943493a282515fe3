/* SPDX-License-Identifier: Apache-2.0 */
/* The faces on the other shards. They have no port, and serve the connections that shard 0 lends
 * them (conn_lend.c). Their metrics are their own, and a scrape sums them. */
#include "cluster/partition/node.h"
#include "kv/server/face.h"
#include "skein/call.h"
#include "skein/metrics.h"
#include "skein/shard.h"

static int64_t
open_worker(void *arg)
{
    struct kv_face *home = arg;
    const struct kv_face_options *given = &home->options;
    struct kv_face *face =
        kv_face_create(&(struct kv_face_options){.node = given->node,
                                                 .is_member = given->is_member,
                                                 .redis_mode = given->redis_mode,
                                                 .visit_cells = given->visit_cells,
                                                 .on_close = given->on_close,
                                                 .owner = given->owner,
                                                 .group_count = given->group_count,
                                                 .send_timeout_ns = given->send_timeout_ns,
                                                 .query_bytes_max = given->query_bytes_max});
    face->home = home;
    face->far.node = (uint32_t)skein_random();
    face->recalls = &home->recall_count;
    home->workers[skein_shard_index() - 1] = face;
    return 0;
}

void
kv_face_open_workers(struct kv_face *face)
{
    uint32_t count = skein_shard_count() - 1;
    face->workers = mem_zalloc(count * sizeof(struct kv_face *));
    face->couriers = mem_zalloc(count * sizeof(*face->couriers));
    for (uint32_t i = 0; i < count; i++) {
        partition_on_shard(i + 1, open_worker, face);
        kv_courier_start(face, i + 1);
    }
    face->worker_count = count;
}

static int64_t
close_worker(void *face)
{
    kv_face_free(face);
    return 0;
}

void
kv_face_close_workers(struct kv_face *face)
{
    for (uint32_t i = 0; i < face->worker_count; i++) {
        skein_assert(!face->couriers[i].is_running);
        partition_on_shard(i + 1, close_worker, face->workers[i]);
    }
    mem_free(face->workers);
    mem_free(face->couriers);
    skein_histogram_close(face->others.latency);
    mem_free(face->others.data);
    mem_free(face->others.command_stats);
}

void
kv_face_recall(struct kv_face *face)
{
    atomic_fetch_add(&face->recall_count, 1);
}

struct gathering {
    struct kv_face *worker;
    struct kv_face_others sum;
    struct kv_slowlog slowlog;
};

static void
add_transactions(struct txn_stats *sum, const struct kv_face *face)
{
    const struct txn_stats *own = &face->txn.coordinator.stats;
    sum->started += own->started;
    sum->committed += own->committed;
    sum->aborted += own->aborted;
    sum->unknown += own->unknown;
    sum->conflicts += own->conflicts;
}

struct txn_stats
kv_face_transactions(const struct kv_face *face)
{
    struct txn_stats sum = face->others.transactions;
    add_transactions(&sum, face);
    return sum;
}

static int64_t
add_worker(void *arg)
{
    struct gathering *gathering = arg;
    struct kv_face *face = gathering->worker;
    struct kv_face_others *sum = &gathering->sum;
    sum->stats.commands += face->stats.commands;
    sum->stats.batches += face->stats.batches;
    sum->stats.failed_batches += face->stats.failed_batches;
    sum->stats.protocol_errors += face->stats.protocol_errors;
    sum->stats.input_bytes += face->stats.input_bytes;
    sum->stats.output_bytes += face->stats.output_bytes;
    sum->overflow_count += face->pubsub.overflow_count;
    add_transactions(&sum->transactions, face);
    sum->commands_per_second += kv_face_commands_per_second(face, skein_now_ns());
    for (size_t i = 0; i < kv_data_command_count; i++)
        sum->data[i] += face->metrics.data[i];
    for (size_t i = 0; i < kv_local_command_count; i++)
        sum->local[i] += face->metrics.local[i];
    kv_stats_combine(sum->command_stats, &face->command_stats, 1);
    kv_face_metrics_add_latencies(face, &sum->latency);
    kv_slowlog_move(&gathering->slowlog, &face->slowlog);
    return 0;
}

static void
gather(struct kv_face *face, bool may_reuse)
{
    if (face->options.gather_cells && face->layout->epoch) {
        struct kv_machine_stats stats;
        face->options.gather_cells(face->options.owner, may_reuse, &stats);
        face->cell_stats = stats;
    }
    if (face->worker_count == 0)
        return;
    struct gathering gathering = {
        .sum.data =
            mem_zalloc((kv_data_command_count + kv_local_command_count) * sizeof(uint64_t))};
    gathering.sum.local = gathering.sum.data + kv_data_command_count;
    gathering.sum.command_stats = mem_zalloc(sizeof(struct kv_command_stats));
    list_init(&gathering.slowlog.entries);
    kv_face_metrics_add_latencies(face, &gathering.sum.latency);
    for (uint32_t i = 0; i < face->worker_count; i++) {
        gathering.worker = face->workers[i];
        partition_on_shard(i + 1, add_worker, &gathering);
    }
    skein_histogram_close(face->others.latency);
    mem_free(face->others.data);
    mem_free(face->others.command_stats);
    face->others = gathering.sum;
    kv_slowlog_move(&face->slowlog, &gathering.slowlog);
    kv_slowlog_trim(&face->slowlog, face->options.slowlog.entries_max);
}

void
kv_face_gather(struct kv_face *face)
{
    gather(face, false);
}

void
kv_face_gather_cheaply(struct kv_face *face)
{
    gather(face, true);
}
