/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_MDNS_H
#define CLUSTER_MDNS_H

#include "skein/cluster.h"

/* Announces this node by multicast DNS and looks for the others. */

struct mdns;

/* mdns_open - start answering, in the cluster's scope. Close *@out_mdns also after a failure. */
int mdns_open(struct mdns **out_mdns, struct skein_cluster *cluster,
              char out_why[SKEIN_CLUSTER_WHY_BYTES]) SKEIN_MUST_CHECK;
/* mdns_find - ask, wait a moment, and report the nodes that were heard recently. */
void mdns_find(struct mdns *mdns, struct skein_cluster_found *out_found);
/* mdns_close - withdraw the records, after the cluster's scope was joined. @mdns may be NULL. */
void mdns_close(struct mdns *mdns);

#endif
