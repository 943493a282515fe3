/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_CONFIG_H
#define APP_SERVE_CONFIG_H

#include "app/flags.h"
#include "app/serve_admin.h"
#include "app/serve_cluster.h"
#include "app/serve_keys.h"
#include "app/serve_names.h"
#include "kv/node.h"
#include "replica/membership/peers.h"
#include "skein/backend.h"

/*
 * What `skein serve` is told. The rows of its flags fill the node's options in place, so a flag
 * that is parsed is a flag that counts.
 */

/* Where metrics are served, if anywhere. */
struct serve_metrics {
    bool on;
    struct skein_addr addr;
};

struct serve_config {
    const char *file, *preset;
    struct kv_node_options node;
    struct replica_peers peers;
    struct serve_names names;      /* of peers that were given by name */
    struct skein_addr peer_listen; /* port 0: at this node's entry in peers */
    struct serve_keys keys;
    struct serve_cluster cluster;
    struct skein_log_levels log_levels;
    struct serve_metrics metrics;
    struct serve_admin admin;
    const char *io_properties; /* a file of skein iotune; NULL: none */
    struct skein_backend_options backend;
    uint32_t shard_count;                     /* 0: one for each core */
    bool has_value_limit;                     /* --value-bytes-max was given */
    bool allow_plaintext;                     /* peers or clients that are not on loopback */
    bool allow_unauthenticated, has_tls_port; /* app/serve_access.h */
};

extern const struct flags_command serve_command;

/* serve_parse_peers - "1=127.0.0.1:7101,2=db-2:7102": numbers 1 to 65535, each once. @field: the
 * peers of a struct serve_config. */
flags_parse_fn serve_parse_peers;
flags_parse_fn serve_parse_levels;
flags_parse_fn serve_parse_metrics;
flags_parse_fn serve_parse_backend;
flags_parse_fn serve_parse_store;
flags_parse_fn serve_parse_gather;
/* serve_parse_limit - bytes, or "auto" for KV_LIMIT_AUTO. */
flags_parse_fn serve_parse_limit;
/* serve_parse_advertise - an address with a port that somebody else can connect to. */
flags_parse_fn serve_parse_advertise;
flags_parse_fn serve_parse_peer_listen;
/* serve_parse_priority - 0 to REPLICA_RANK_MAX, into a rank: the other way round. */
flags_parse_fn serve_parse_priority;

/*
 * serve_config_check - what no row can see alone: the node is among its peers, limits fit each
 * other, plain text stays on loopback.
 * **Returns** 0; -SKEIN_EINVALID with a line for a person in @out_why.
 */
int serve_config_check(struct serve_config *config, char out_why[256]) SKEIN_MUST_CHECK;

/* serve_config_init - set the defaults that no row gives, in a zeroed struct serve_config. */
void serve_config_init(void *settings);

/*
 * serve_config_load - fill and check @out_config from flags, variables, file and preset. Close
 * @out_config->node.config in any case.
 * **Returns** 0; -SKEIN_EINVALID with the problems in node.config.
 */
int serve_config_load(struct serve_config *out_config, int argc, char **argv) SKEIN_MUST_CHECK;

/* serve_parse_redis_mode - into an enum kv_redis_mode. */
flags_parse_fn serve_parse_redis_mode;

#endif
