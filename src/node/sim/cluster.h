/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_SIM_CLUSTER_H
#define NODE_SIM_CLUSTER_H

#include "node/settings.h"
#include "skein/node.h"

/* A node's part in `cluster` of struct skein_sim_setup. On any other machine these do nothing. */

/* node_sim_set_defaults - write the node's key and certificate to its disk, and make them and its
 * place in the cluster the defaults of @rows. **Returns** 0, or an error with @out_why. */
int node_sim_set_defaults(struct skein_option *rows, size_t count,
                          char out_why[512]) SKEIN_MUST_CHECK;

/* node_sim_restore - create the data directory from a backup, if the workload has asked for that.
 * It suspends. **Returns** 0, or an error with @out_why. */
int node_sim_restore(const struct node_settings *settings, char out_why[512]) SKEIN_MUST_CHECK;

/* node_sim_take_orders - carry out the workload's orders, for as long as the replicas run. */
void node_sim_take_orders(struct skein_node *node);

#endif
