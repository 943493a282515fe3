/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_BALANCE_H
#define REPLICA_BALANCE_H

#include <stddef.h>
#include <stdint.h>

/*
 * The leaders of a host's groups go where there is least to do (docs/design/replication.md).
 *
 * Each node reports the total load of the groups that it leads in its status message. The busiest
 * node then hands one group to the least busy.
 *
 * A group's load is what its leader answers in a second, in requests; each KiB of a command and its
 * reply counts as one more. It fades over some eight seconds, and is known three seconds after the
 * node has begun to lead. Nothing happens with one group, or when balance_load is 0.
 */

struct host;
struct replica;
struct request;

#define BALANCE_UNKNOWN UINT64_MAX

/* balance_led - who leads @replica's group has changed. */
void balance_led(struct replica *replica, uint64_t now_ns);
/* balance_measure - once a second: what this node's groups do now. */
void balance_measure(struct host *host, uint64_t now_ns);
/* balance_of - what @replica does as its group's leader; 0: it does not lead. */
uint64_t balance_of(const struct replica *replica);
/* balance_told - all that this node leads, or BALANCE_UNKNOWN: for its status message. */
uint64_t balance_told(const struct host *host);
/* balance_turn - hand a group over, if that is worth it. */
void balance_turn(struct host *host, uint64_t now_ns);

#endif
