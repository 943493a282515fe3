/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_TIMEOUTS_H
#define KV_SERVER_TIMEOUTS_H

#include "cluster/partition/timeouts.h"
#include "kv/server/server.h"

/* kv_server_timeouts - the timeouts with which the server waits for other nodes. */
static inline struct timeouts
kv_server_timeouts(const struct kv_server *server)
{
    return node_timeouts(server->options.replica, server->partitions);
}

/* kv_txn_timeouts - kv_server_timeouts, in the form of a hook for the server's coordinator. */
static inline struct timeouts
kv_txn_timeouts(struct txn_coordinator *coordinator)
{
    return kv_server_timeouts(BASE_CONTAINER_OF(coordinator, struct kv_server, txn.coordinator));
}

#endif
