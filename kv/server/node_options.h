/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_NODE_OPTIONS_H
#define KV_NODE_OPTIONS_H

#include "kv/machine/machine.h"
#include "kv/server/access/access.h"
#include "kv/server/server.h"
#include "kv/server/shortage.h"
#include "kv/server/stats/slowlog.h"
#include "node/replicas.h"
#include "obs/log.h"
#include "replica/open.h"
#include "skein/admin.h"
#include "skein/partition.h"

/* The options of a whole node (kv/node.h), from which its partitions take theirs. */
struct kv_node_options {
    struct replica_options
        replica; /* link, peers, data_dir ...; machine_* are filled in by the node */
    /* Keys belong to all of replica.group_count groups, at most KV_GROUPS_MAX, by their slots
     * (kv/command/route.h). False: the port serves group 0 alone. */
    bool route_keys;
    enum kv_store store;           /* where the keys are; fixed for a data directory */
    struct skein_addr listen;      /* clients; port 0 picks a free one */
    struct replica_peer advertise; /* as for node_replicas_advertise */
    /* 5 s: how long a client's command may wait for a leader and its outcome */
    uint64_t command_timeout_ns;
    uint64_t shutdown_timeout_ns; /* 5 s */
    bool allow_plaintext;         /* peers that are not on loopback may be added */
    struct kv_resources resources;
    struct node_partition_options partitions;
    struct kv_guard *guard; /* set by kv_admin_init; or NULL */
    /* What the rows of kv/settings.c fill. The node sets the server's other options. */
    struct kv_server_options server;
    struct kv_machine_tap *tap; /* for all its machines (kv/machine/tap.h); may be NULL */
};

#endif
