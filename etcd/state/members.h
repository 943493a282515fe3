/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_STATE_MEMBERS_H
#define ETCD_STATE_MEMBERS_H

#include "etcd/state/store.h"
#include "skein/node.h"

/* The client URLs that the members have published. Who is a member is the node's to say. */

#define ETCD_URL_BYTES (SKEIN_NODE_ADDRESS_BYTES + 8)

/* etcd_member_url - get the URL of @node, which is "" if it has withdrawn it. Returns false if it
 * has published nothing in the cluster @cluster_id: a restored state has another cluster's URLs. */
bool etcd_member_url(struct etcd_store *store, uint64_t cluster_id, uint32_t node,
                     char out_url[ETCD_URL_BYTES]);

#endif
