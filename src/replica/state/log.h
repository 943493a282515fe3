/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_LOG_H
#define REPLICA_STATE_LOG_H

#include "obs/log.h"
#include "replica/state/replica.h"

/* A node has many replicas, so each line about one begins with its node and its Raft group. */

/* replica_number - the number by which an operator knows its Raft group or partition. */
static inline uint32_t
replica_number(const struct replica *replica)
{
    return replica->host->options.partition + replica->group;
}

#define replica_log(replica, level, event, fields, ...)                                         \
    obs_log(level, "replica", event, "node=%u group=%u " fields, (replica)->host->options.node, \
            replica_number(replica), __VA_ARGS__)

/* host_log - for what concerns all Raft groups of @host, which the first then stands for. */
#define host_log(host, level, event, fields, ...)                                      \
    obs_log(level, "replica", event, "node=%u group=%u " fields, (host)->options.node, \
            (host)->options.partition, __VA_ARGS__)

#endif
