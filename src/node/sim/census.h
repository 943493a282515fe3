/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_SIM_CENSUS_H
#define NODE_SIM_CENSUS_H

struct skein_node;

/* node_sim_count_messages - in a simulation, have all partitions show their stored messages to the
 * judge whenever that asks, so that it notices one that has vanished. */
void node_sim_count_messages(struct skein_node *node);

#endif
