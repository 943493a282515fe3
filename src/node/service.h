/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_SERVICE_H
#define NODE_SERVICE_H

#include <stdatomic.h>

#include "core/owner.h"
#include "node/backup.h"
#include "node/cluster/cluster.h"
#include "node/copy.h"
#include "node/credentials.h"
#include "node/departure.h"
#include "node/monitoring/latency.h"
#include "node/machine.h"
#include "node/node.h"
#include "node/outbox/courier.h"
#include "node/ports/ports.h"
#include "node/versions.h"
#include "node/watches.h"

struct token_source;

/* What a service keeps on each shard. */
struct node_shard {
    struct node_latency latency;
    struct partition_shard *partitions; /* NULL until the shard has a partition map */
    struct transfer_sources sources;
    struct feed_shard *feed; /* node/feed.h */
    struct node_outbox_shard outbox;
};

/* The node of skein/node.h: a user's state machine and port as a struct node_service. */
struct skein_node {
    uint64_t magic; /* base/usage.h */
    struct node node;
    struct node_service service;
    struct skein_node_options options;
    struct skein_option *rows, *own_rows; /* of the schema, and of `options` */
    struct node_machine machine;
    struct node_replicas replicas;
    struct node_shard *shards;
    struct node_credentials credentials;
    struct node_copy copy;
    struct node_departure departure;
    struct node_versions versions;
    struct node_watches watches;
    struct node_cluster cluster;
    struct skein_scope scope;       /* for fibers that use the replicas until those stop */
    struct skein_list transactions; /* binding/transaction.c */
    /* In a simulated upgrade, clients must not spend it waiting, and some starts replay the log. */
    bool is_in_rollout, skips_last_checkpoint;
    _Atomic uint64_t timeout_ns;   /* written on shard 0, and read on all */
    _Atomic uint64_t outbox_bytes; /* likewise */
    struct skein_shard *shard;     /* shard 0, from the start of the service on */
    struct owner_hold hold;
    uint32_t waiter_count;
    struct node_ports ports;
    char (*row_names)[64]; /* for each of `own_rows`, the new name of the node's row, if any */
    struct token_source *tokens; /* NULL until the replicas are open */
};

/* Where the user's settings lie behind the node's. */
#define NODE_OWN_SETTINGS_AT ((sizeof(struct node_settings) + 15) & ~(size_t)15)

/* node_service_init - set up `service` and `machine`, once `options` and the settings are there. */
void node_service_init(struct skein_node *user, const struct skein_machine_extras *extras);
/* node_announce_port - record that clients are served at @port of --listen, and tell the cluster.
 */
void node_announce_port(struct skein_node *user, uint16_t port);
/* node_record_request - count a request in the metrics of the calling shard. */
void node_record_request(void *node, bool is_write, uint64_t began_ns, int rc);
/* node_command_deadline - @deadline_ns, or the end of --command-timeout-ms if that comes first. */
uint64_t node_command_deadline(struct skein_node *node, uint64_t deadline_ns);

/* node_draw_splits - in a simulation with faults, split partitions at random (sim/splits.c). */
void node_draw_splits(struct skein_node *node);

/* node_release - free a node of skein_node_open after node_stop. */
void node_release(struct skein_node *node);

#endif
