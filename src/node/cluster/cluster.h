/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_CLUSTER_CLUSTER_H
#define NODE_CLUSTER_CLUSTER_H

#include "replica/driver/view.h"
#include "skein/node_cluster.h"

/*
 * The state behind skein/node_cluster.h. All of it belongs to shard 0.
 *
 *   view.c       the leader and the members
 *   manage.c     events, management operations and roles
 *   protocols.c  the service's own protocols
 */

enum node_cluster_phase {
    NODE_CLUSTER_STARTING, /* `start` runs, and the management API is not open yet */
    NODE_CLUSTER_SERVING,
    NODE_CLUSTER_STOPPING
};

struct node_protocol {
    struct skein_node *node;
    char name[SKEIN_TLS_PROTOCOL_BYTES_MAX + 1];
    enum skein_role role;
    skein_node_protocol_fn *handler;
    void *arg;
};

struct node_cluster {
    enum node_cluster_phase phase;
    struct skein_fiber *starter; /* the fiber that calls `start` */
    struct skein_waitq started;
    struct replica_view_watch view;
    struct skein_scope waits; /* cancelled before `stop` */
    struct skein_scope calls; /* cancelled after `stop`, whose requests may still need them */

    struct node_protocol protocols[SKEIN_NODE_PROTOCOL_COUNT_MAX];
    uint32_t protocol_count;
    struct skein_list conns;
    struct skein_dns *dns; /* opened for the first host name */
};

/* These follow the node's life in this order. The last two suspend, and may be repeated. */
void node_cluster_init(struct node_cluster *cluster);
void node_cluster_on_started(struct node_cluster *cluster);
void node_cluster_end_waits(struct node_cluster *cluster);
void node_cluster_deinit(struct node_cluster *cluster);

/* node_cluster_run - from any shard, run @fn in a fiber of @scope with a large stack, and wait for
 * it. **Returns** its result; -SKEIN_ECLOSED if @scope is cancelled; as skein_call. */
int node_cluster_run(struct skein_scope *scope, int (*fn)(void *arg), void *arg) SKEIN_MUST_CHECK;

#endif
