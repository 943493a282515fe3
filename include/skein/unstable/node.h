/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_UNSTABLE_NODE_H
#define SKEIN_UNSTABLE_NODE_H

#include "skein/node.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Calls on a node for skein-etcd. Any release may change or remove them. */

/* skein_node_refresh_metrics - bring the metrics of the cluster's health up to date, before you
 * serve metrics on a port of your own. **Runs on** shard 0, and may suspend for 250 ms. */
void skein_node_refresh_metrics(struct skein_node *node);

#ifdef __cplusplus
}
#endif

#endif
