/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LAG_H
#define KV_LAG_H

#include "kv/server/server.h"

/*
 * Without a partition map, blocked clients and subscribers hear of writes only from their node's
 * own replicas. A replica that is cut off from its leader, or whose disk hangs, is *left behind*:
 * it applies nothing, while the node's commands still reach the leader and the cluster commits.
 *
 * The proof of that is a read barrier which stays open while the leader answers reads. The node
 * then lets its blocked clients attempt their commands at intervals, and after a while closes its
 * subscribers. Caching clients have barriers of their own (feed/follower.c).
 */

/* kv_lag_main - the fiber of a @server that has replicas. It ends when the first map arrives. */
void kv_lag_main(void *server);

/* kv_leader_answers - whether the partition of @slot has a leader that this node reaches by any
 * route, and that a majority follows. Suspends for a second at most. */
bool kv_leader_answers(struct kv_server *server, uint16_t slot);
/* kv_leader_is_known - whether a replica of the partition of @slot follows a leader. Unlike
 * kv_leader_answers, this does not wait for a slow disk. It too suspends for a second at most. */
bool kv_leader_is_known(struct kv_server *server, uint16_t slot);

#endif
