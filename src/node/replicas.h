/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_REPLICAS_H
#define NODE_REPLICAS_H

#include "cluster/admin/admin.h"
#include "cluster/failure/detector.h"
#include "cluster/history/keeper.h"
#include "replica/membership/peers.h"
#include "cluster/partition/planner/load.h"

/*
 * The replicas of one node: its member of the root, and its partitions on all shards. A service
 * calls these functions in their order here, on shard 0, and does its own work between them.
 */

struct crash_log;
struct partition_hooks;
struct partition_host;
struct progress_board;

struct node_partition_options {
    bool enabled;           /* the node can follow a partition map, and uses all shards */
    bool is_data_node;      /* it is no member of the root, whose members are the other peers */
    bool promotes_learners; /* as in struct partition_options */
    /* If it asks for a number of partitions or replicas, a cluster without a map creates one. */
    struct skein_partition_policy policy;
    struct partition_limits limits;
    struct history_options history;
    uint64_t replace_after_ns;    /* as in struct detector */
    const char *zone;             /* may be NULL */
    const struct skein_key *key;  /* the link's; NULL for plaintext */
    struct node_loading *loading; /* ended once the root is open; may be NULL */
};

struct node_replicas {
    struct replica *root;        /* NULL on a data node */
    struct partition_host *host; /* NULL until the partitions are open */
    struct root_access access;
    struct detector detector;
    const struct replica_options *options;
    struct account *account;
    struct crash_log *crash_log;
    struct progress_board *progress; /* that of the options, or else its own */
    struct history_keeper *history;  /* may be NULL */
    struct replica_link *link;       /* a data node's, until the host takes it */
    int lock;                        /* of a data node's directory; else -1 */
    char client[REPLICA_PLACE_BYTES];
};

/* node_directory_check - whether the data directory is this node's, or nobody's. It changes
 * nothing. Suspends. **Returns** 0; with @out_why, -SKEIN_EIDENTITY, -SKEIN_EFORMAT or -errno. */
int node_directory_check(const struct replica_options *options, bool is_data_node,
                         char out_why[512]) SKEIN_MUST_CHECK;

/* node_replicas_open - open the root, or lock a data node's directory. It takes the link, and
 * borrows
 * @options until node_replicas_stop, which must follow a failure too. **Returns** as replica_open.
 */
int node_replicas_open(struct node_replicas *replicas, const struct replica_options *options,
                       const struct node_partition_options *partitions,
                       char out_why[512]) SKEIN_MUST_CHECK;

/* node_replicas_advertise - tell the cluster where clients reach this node: at @given if that has a
 * port, else at @bound, unless that is every address of the machine. */
void node_replicas_advertise(struct node_replicas *replicas, const struct replica_peer *given,
                             const struct skein_addr *bound);

/* node_replicas_open_partitions - **Returns** as partition_host_open. */
int node_replicas_open_partitions(struct node_replicas *replicas,
                                  const struct node_partition_options *options,
                                  const struct partition_hooks *hooks, void *owner,
                                  char out_why[512]) SKEIN_MUST_CHECK;

/* node_replicas_manage - open the management API, with the partitions and their backup by @save.
 * *@out_admin stays as it is in a build without the API, unless HTTP is asked for. Close it before
 * the replicas stop. **Returns** as skein_admin_open. */
int node_replicas_manage(struct node_replicas *replicas, const struct skein_admin_options *options,
                         backup_make_fn *save, void *save_arg, struct skein_admin **out_admin,
                         char out_why[512]) SKEIN_MUST_CHECK;

/* node_replicas_wait - suspend until a replica has failed. **Returns** its error, with @out_why;
 * -SKEIN_ECANCELED. */
int node_replicas_wait(struct node_replicas *replicas, char out_why[512]);

/* node_replicas_stop_partitions - for a service that has work to do before the root stops. */
void node_replicas_stop_partitions(struct node_replicas *replicas, uint64_t deadline_ns);
/* node_replicas_stop - transfer leadership, and close all that is open. */
void node_replicas_stop(struct node_replicas *replicas, uint64_t deadline_ns);

/* node_replicas_have_link - whether the link of the options is still open. A data node loses it
 * with its partitions, also if those fail to open. */
static inline bool
node_replicas_have_link(const struct node_replicas *replicas)
{
    return replicas->root || replicas->host || replicas->link;
}

#endif
