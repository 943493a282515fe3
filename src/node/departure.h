/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_DEPARTURE_H
#define NODE_DEPARTURE_H

#include "peer/link.h"
#include "skein/fiber.h"

/*
 * Lets a service drain its clients before its node is removed (skein_node_on_leave). The leader
 * repeats a notice to the node, and proposes the removal once the node has answered or its time is
 * up. Nothing is stored and no safety depends on it: a node that misses the notice is removed all
 * the same, and one that hears no more of its removal serves again.
 */

struct replica;

struct node_departure {
    struct replica *root; /* NULL unless the service has a callback */
    int (*on_leave)(void *arg, bool is_leaving);
    void *arg;
    struct skein_scope scope;

    /* As the node that leaves. */
    struct skein_waitq noticed;
    uint64_t noticed_ns; /* of the last notice; 0: none is in force */
    bool is_drained;

    /* As the leader. */
    struct departure_notice {
        uint32_t node;
        uint64_t first_ns, last_ns;
        bool is_answered;
    } notices[REPLICA_NODES_MAX];
};

/* node_departure_start - for a zeroed @departure. **Returns** as skein_spawn. */
int node_departure_start(struct node_departure *departure, struct replica *root,
                         int (*on_leave)(void *arg, bool is_leaving), void *arg) SKEIN_MUST_CHECK;
/* node_departure_stop - cancel a callback in progress, and wait for it. It may be repeated. */
void node_departure_stop(struct node_departure *departure);

#endif
