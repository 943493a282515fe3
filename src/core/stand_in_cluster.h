/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_STAND_IN_CLUSTER_H
#define CORE_STAND_IN_CLUSTER_H

#include "core/stand_in.h"

/*
 * What the simulator (sim/user/user_cluster.c) shares with the nodes of `cluster` in struct
 * skein_sim_setup (node/sim/cluster.c). The simulator links neither TLS nor a node, so the nodes
 * make their own keys and carry out the workload's orders.
 */

#define STAND_IN_NODES_MAX 15

/* An order of the workload. There is one at a time, and it is for one node. */
struct stand_in_order {
    uint64_t serial; /* each attempt has another */
    uint32_t node;   /* 0 once that node has taken the order, and while there is none */
    const char *operation, *args; /* as for skein_node_manage; a NULL operation saves a backup */
};

struct stand_in_cluster {
    uint32_t node_count;
    /* put_file - durably replace a file of the calling machine, whatever faults its disk has. */
    void (*put_file)(const char *path, const void *data, size_t count);
    /* answer - report the outcome of an order. @data is its result, its backup or why it failed. */
    void (*answer)(uint64_t serial, int rc, const void *data, size_t count);
    struct stand_in_order order;
    /* The backup from which node 1 must create its data directory. That node then clears it. */
    const void *to_restore;
    size_t to_restore_bytes;
    /* The default of --peers, which the first node to start fills in. */
    char peers[STAND_IN_NODES_MAX * 96];
};

/* stand_in_node - the calling machine's number in a simulated cluster, or else 0. */
static inline uint32_t
stand_in_node(void)
{
    bool is_node =
        stand_in && stand_in->cluster && stand_in->number <= stand_in->cluster->node_count;
    return is_node ? stand_in->number : 0;
}

#endif
