/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_METRICS_H
#define KV_SERVER_METRICS_H

#include <stdbool.h>
#include <stdint.h>

struct kv_command;
struct kv_server;
struct skein_histogram;

/*
 * What is counted at the server beside kv_server_stats: commands by name, and how long batches
 * take.
 */
struct kv_server_metrics {
    uint64_t *data, *local; /* one count for each row of the two command tables */
    uint64_t unknown;
    struct skein_histogram *read_latency, *write_latency; /* of batches, until the reply */
};

/* kv_server_metrics_open / close - in the shard's registry, from when the server opens to its end.
 */
void kv_server_metrics_open(struct kv_server *server);
void kv_server_metrics_close(struct kv_server *server);
/* kv_server_metrics_command - @command: NULL, one that does not exist. */
void kv_server_metrics_command(struct kv_server *server, const struct kv_command *command);
/* kv_server_metrics_batch - one batch was answered after @duration_ns. */
void kv_server_metrics_batch(struct kv_server *server, bool write, uint64_t duration_ns);
/* kv_server_metrics_add_latencies - to *@sum, which is opened if it is NULL and there is memory. */
void kv_server_metrics_add_latencies(const struct kv_server *server, struct skein_histogram **sum);

#endif
