/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/stats/server_metrics.h"

#include "kv/command/command.h"
#include "kv/server/server.h"
#include "skein/call.h"
#include "skein/metrics.h"
#include "skein/shard.h"

static int64_t
read_migrated_commands(const void *object)
{
    const struct kv_server *server = object;
    return server->worker.main ? (int64_t)server->stats.commands : 0;
}

static const struct skein_metric rows[] = {
    {"skein_kv_commands_lent_total",
     "Commands served off the main thread, for busy clients that were moved.", SKEIN_COUNTER,
     .read = read_migrated_commands},
    {"skein_kv_connections", "Clients connected.", SKEIN_GAUGE,
     SKEIN_FIELD(struct kv_server, clients.count)},
    {"skein_kv_connections_accepted_total", "Clients accepted.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, stats.connections)},
    {"skein_kv_connections_refused_total",
     "Clients refused at --clients-max or for lack of memory.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, stats.rejected)},
    {"skein_kv_connections_lent_total", "Times that a busy client was moved to another thread.",
     SKEIN_COUNTER, SKEIN_FIELD(struct kv_server, stats.migrations)},
    {"skein_kv_accept_pauses_total",
     "Times that a client could not be accepted for lack of a file descriptor or of memory.",
     SKEIN_COUNTER, SKEIN_FIELD(struct kv_server, ports.acceptor.pause_count)},
    {"skein_kv_received_bytes_total", "Bytes received from clients.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, stats.input_bytes)},
    {"skein_kv_sent_bytes_total", "Bytes sent to clients.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, stats.output_bytes)},
    {"skein_kv_batches_total", "Batches of pipelined commands submitted.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, stats.batches)},
    {"skein_kv_batches_failed_total", "Batches that ended with a replication error.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, stats.failed_batches)},
    {"skein_kv_protocol_errors_total", "Clients that sent malformed RESP.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, stats.protocol_errors)},
    {"skein_kv_query_buffer_bytes", "Memory for commands being received.", SKEIN_GAUGE,
     SKEIN_FIELD(struct kv_server, buffers.query_bytes)},
    {"skein_kv_reply_buffer_bytes", "Memory for replies being sent.", SKEIN_GAUGE,
     SKEIN_FIELD(struct kv_server, buffers.reply_bytes)},
    {"skein_kv_subscribers", "Clients with a subscription.", SKEIN_GAUGE,
     SKEIN_FIELD(struct kv_server, pubsub.client_count)},
    {"skein_kv_subscriber_buffer_bytes", "Messages that subscribers have not yet been sent.",
     SKEIN_GAUGE, SKEIN_FIELD(struct kv_server, pubsub.outbox_bytes)},
    {"skein_kv_messages_total", "Messages queued for subscribers.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, pubsub.delivered_count)},
    {"skein_kv_subscribers_dropped_total", "Subscribers closed for reading too slowly.",
     SKEIN_COUNTER, SKEIN_FIELD(struct kv_server, pubsub.overflow_count)},
    {"skein_kv_subscriber_gaps_total",
     "Subscribers closed because this node may have missed messages.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, pubsub.gap_count)},
    {"skein_kv_transactions_total", "Transactions across partitions that this node has begun.",
     SKEIN_COUNTER, SKEIN_FIELD(struct kv_server, txn.coordinator.stats.started)},
    {"skein_kv_transactions_committed_total",
     "Transactions across partitions that committed, or only read.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, txn.coordinator.stats.committed)},
    {"skein_kv_transactions_aborted_total",
     "Transactions across partitions that were aborted by WATCH or by an error.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, txn.coordinator.stats.aborted)},
    {"skein_kv_transactions_unknown_total",
     "Transactions across partitions whose outcome this node has not learned.", SKEIN_COUNTER,
     SKEIN_FIELD(struct kv_server, txn.coordinator.stats.unknown)},
    {"skein_kv_transaction_conflicts_total",
     "Attempts of transactions that were repeated after a conflict, or because a partition did not "
     "answer.",
     SKEIN_COUNTER, SKEIN_FIELD(struct kv_server, txn.coordinator.stats.conflicts)},
};

static int64_t
read_partitions(const void *object)
{
    const struct kv_layout *layout = ((const struct kv_server *)object)->layout;
    return layout->epoch ? layout->count : 0;
}

static int64_t
read_moving(const void *object)
{
    const struct kv_layout *layout = ((const struct kv_server *)object)->layout;
    int64_t count = 0;
    for (uint32_t i = 0; i < layout->count; i++)
        count += layout->parts[i].moving;
    return count;
}

static int64_t
read_epoch(const void *object)
{
    return ((const struct kv_server *)object)->layout->epoch;
}

/* On shard 0 only, because a scrape sums the shards. */
static const struct skein_metric map_rows[] = {
    {"skein_kv_partitions", "Partitions in the map; 0 without one.", SKEIN_GAUGE,
     .read = read_partitions},
    {"skein_kv_partitions_moving", "Partitions whose replicas are changing.", SKEIN_GAUGE,
     .read = read_moving},
    {"skein_kv_partition_epoch", "The version of this node's partition map.", SKEIN_GAUGE,
     .read = read_epoch},
};

static const struct skein_metric command_row = {"skein_kv_commands_total",
                                                "Commands received, by command.", SKEIN_COUNTER, 0,
                                                sizeof(uint64_t)};

#define LATENCY(FIELD)                                                                   \
    {                                                                                    \
        "skein_kv_batch_seconds",                                                        \
            "Time from submitting a batch to its replies, by kind: read or write.",      \
            SKEIN_HISTOGRAM, SKEIN_FIELD(struct kv_server, metrics.FIELD), .decimals = 9 \
    }
static const struct skein_metric read_row = LATENCY(read_latency);
static const struct skein_metric write_row = LATENCY(write_latency);

/* The server works without metrics, and a full registry counts the failure itself. */
static void
add_labelled(const void *object, const struct skein_metric *row, const char *name,
             const char *value)
{
    struct skein_label label = {name, value};
    (void)!skein_metrics_add(skein_shard_metrics(), object, row, 1, &label, 1);
}

static void
add_commands(uint64_t **counts, const struct kv_command *commands, size_t count)
{
    *counts = mem_zalloc(count * sizeof(**counts));
    for (size_t i = 0; i < count; i++)
        add_labelled(&(*counts)[i], &command_row, "command", commands[i].name);
}

static const struct skein_histogram_options latency = {
    .lowest = 1000, .highest = 60000000000, .digits = 2};

void
kv_server_metrics_add_latencies(const struct kv_server *server, struct skein_histogram **sum)
{
    if (!*sum && skein_histogram_open(sum, &latency) < 0)
        return;
    if (server->metrics.read_latency)
        skein_histogram_merge(*sum, server->metrics.read_latency);
    if (server->metrics.write_latency)
        skein_histogram_merge(*sum, server->metrics.write_latency);
}

void
kv_server_metrics_open(struct kv_server *server)
{
    struct kv_server_metrics *own = &server->metrics;
    (void)!skein_metrics_add(skein_shard_metrics(), server, rows, BASE_COUNT_OF(rows), NULL, 0);
    if (skein_shard_index() == 0)
        (void)!skein_metrics_add(skein_shard_metrics(), server, map_rows, BASE_COUNT_OF(map_rows),
                                 NULL, 0);
    add_commands(&own->data, kv_data_commands, kv_data_command_count);
    add_commands(&own->local, kv_local_commands, kv_local_command_count);
    add_labelled(&own->unknown, &command_row, "command", "unknown");
    /* Without memory for them they stay NULL, and are not there. */
    (void)!skein_histogram_open(&own->read_latency, &latency);
    (void)!skein_histogram_open(&own->write_latency, &latency);
    add_labelled(server, &read_row, "kind", "read");
    add_labelled(server, &write_row, "kind", "write");
}

void
kv_server_metrics_close(struct kv_server *server)
{
    struct kv_server_metrics *own = &server->metrics;
    struct skein_metrics *metrics = skein_shard_metrics();
    skein_metrics_remove(metrics, server);
    skein_metrics_remove(metrics, &own->unknown);
    for (size_t i = 0; i < kv_data_command_count; i++)
        skein_metrics_remove(metrics, &own->data[i]);
    for (size_t i = 0; i < kv_local_command_count; i++)
        skein_metrics_remove(metrics, &own->local[i]);
    skein_histogram_close(own->read_latency);
    skein_histogram_close(own->write_latency);
    mem_free(own->data);
    mem_free(own->local);
}

void
kv_server_metrics_command(struct kv_server *server, const struct kv_command *command)
{
    if (!command)
        server->metrics.unknown++;
    else if (command->kind == KV_LOCAL)
        server->metrics.local[command - kv_local_commands]++;
    else
        server->metrics.data[command - kv_data_commands]++;
}

void
kv_server_metrics_batch(struct kv_server *server, bool write, uint64_t duration_ns)
{
    struct skein_histogram *histogram =
        write ? server->metrics.write_latency : server->metrics.read_latency;
    if (histogram)
        skein_histogram_record(histogram, duration_ns);
}
