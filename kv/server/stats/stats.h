/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_STATS_H
#define KV_STATS_H

#include "kv/machine/machine.h"
#include "kv/server/stats/command_stats.h"
#include "replica/txn/contention.h"
#include "replica/txn/coordinator.h"

struct kv_server;

/* What a server counts, and what shard 0 collects from the others (server_workers.c). */

struct kv_server_stats {
    uint64_t connections, rejected;   /* accepted; refused by client_count_max */
    uint64_t commands;                /* of every kind */
    uint64_t batches, failed_batches; /* submitted; answered by an error of the replica */
    uint64_t protocol_errors;
    uint64_t migrations; /* conn_migrate.c */
    uint64_t input_bytes, output_bytes;
    uint64_t commands_last_second; /* in the last full second in which any came */
};

/* What the servers of the other shards have counted, as of kv_server_collect_stats. */
struct kv_server_others {
    struct kv_server_stats stats;
    struct txn_stats transactions;
    struct txn_contention contention;
    uint64_t commands_per_second;
    uint64_t overflow_count;                /* as in kv_pubsub */
    struct skein_histogram *latency;        /* of their batches and shard 0's; may be NULL */
    uint64_t *data, *local;                 /* as in kv_server_metrics */
    struct kv_command_stats *command_stats; /* may be NULL */
};

struct kv_collected_stats {
    struct kv_server_others workers;
    struct kv_machine_stats part_replicas; /* of this node, on all shards */
};

struct kv_command_rate {
    uint64_t second, commands; /* the last second in which a command came, and how many came */
};

/* kv_server_collect_stats - on shard 0: refresh what the server knows of the other shards.
 * Suspends. */
void kv_server_collect_stats(struct kv_server *server);
/* kv_server_collect_stats_cheaply - the same, but it may reuse the statistics of dormant
 * partitions. Their counts of keys are exact all the same. */
void kv_server_collect_stats_cheaply(struct kv_server *server);
/* kv_server_transactions - those of all shards, as of kv_server_collect_stats. */
struct txn_stats kv_server_transactions(const struct kv_server *server);
/* kv_server_count_command - count a command that arrived at @now_ns. */
void kv_server_count_command(struct kv_server *server, uint64_t now_ns);
/* kv_server_commands_per_second - of the last full second. */
uint64_t kv_server_commands_per_second(const struct kv_server *server, uint64_t now_ns);

#endif
