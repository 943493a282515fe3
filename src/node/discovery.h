/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_DISCOVERY_H
#define NODE_DISCOVERY_H

#include "peer/transport/link_tcp.h"

/* A cluster that forms and repairs itself (docs/store/cluster.md). */

struct node;
struct replica;
struct node_settings;

struct node_discovery {
    const char *discover, *secret_path;
    uint32_t expect_count, voter_count;
    struct skein_addr gossip; /* port 0: the default */
    bool learner;

    struct reconciler *reconciler; /* set by node_discovery_open */
    bool must_retire;
};

/* These suspend, and need --discover. */
int node_discovery_open(struct node *node, char out_why[512]) SKEIN_MUST_CHECK;
/* node_discovery_take_assignment - fill in the node's number, peers and key.
 * **Returns** 0; -SKEIN_EAGAIN while it is a standby; another error with a line in @out_why. */
int node_discovery_take_assignment(struct node_settings *settings,
                                   char out_why[512]) SKEIN_MUST_CHECK;
/* node_discovery_run - until it is cancelled. **Returns** 0; -SKEIN_EREMOVED with @out_why. */
int node_discovery_run(struct node *node, char out_why[512]);

/* These do nothing without --discover. */
void node_discovery_apply(struct node_discovery *cluster, struct link_tcp_options *link);
/* node_discovery_on_end - the node stops with @failure. With automatic recovery, one that was
 * removed is prepared to start again as a spare. **Returns** the failure to report, and updates
 * @why. */
int node_discovery_on_end(struct node_settings *settings, struct replica *replica, int failure,
                          char why[512]);
void node_discovery_close(struct node_discovery *cluster);

#endif
