/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_RELAYS_H
#define ADMIN_RELAYS_H

#include "cluster/admin/internal.h"

/* The management API's support for relays (docs/design/nodes.md). */

#define ADMIN_TRIED_BYTES 512

/* admin_open_relay - if this node is a relay, start or stop admitting keys that have a role. */
void admin_open_relay(struct skein_admin *admin, bool is_open);
/* admin_report_relays - add this node's paths to the others, and its troubles with relays. */
void admin_report_relays(struct skein_admin *admin, struct node_report *report);
/* admin_describe_links - the links between the nodes that have relays, for get-cluster. */
json_t *admin_describe_links(struct health *health);
/* admin_describe_nodes_without_udp - the numbers of the nodes that reach relays only by TCP. */
json_t *admin_describe_nodes_without_udp(struct health *health);
/* admin_explain_attempts - a clause that says where this node has tried to reach @node; empty in a
 * cluster without relays. **Returns** @out. */
const char *admin_explain_attempts(struct skein_admin *admin, uint32_t node,
                                   char out[ADMIN_TRIED_BYTES]);
void health_judge_relays(struct health *health);

/* admin_has_relays - whether the node that runs @call has any relay. */
bool admin_has_relays(const struct admin_call *call);
/* admin_may_omit_address - whether every node in the partition map could dial a node without an
 * address. If not, it fails @call. Suspends. */
bool admin_may_omit_address(struct admin_call *call);

#endif
