/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CLUSTER_TIME_H
#define REPLICA_CLUSTER_TIME_H

#include <stdint.h>

struct replica;

/*
 * replica_cluster_time_ms - the Unix time by which tokens and tickets begin and end. It is the time
 * that a majority of the voters' clocks has reached, so one wrong clock neither extends nor
 * shortens a lifetime, and it is never before log time. A node that has not heard a majority's
 * clocks since it started uses its own.
 */
uint64_t replica_cluster_time_ms(const struct replica *replica);

#endif
