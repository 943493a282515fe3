/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SCENES_REPLICAS_H
#define SIM_SCENES_REPLICAS_H

#include "sim/scenes/scene.h"
#include "skein/members.h"
#include "skein/replica.h"

/*
 * Nodes of skein/replica.h, for replica.c and requests.c. Node n has the port 7100 + n and the
 * directory /n. Their machine counts the writes. A command begins with the length of its reply as
 * a u32, and the reply begins with the count.
 */

#define SOON (40 * MS) /* less than a tick */

extern struct skein_replica *replicas[SKEIN_REPLICA_NODES_MAX + 2];
extern char replicas_why[SKEIN_REPLICA_WHY_BYTES];

/* replicas_open - on the shard @shard. @options get what they lack, with the peers 1 to @count. */
int replicas_open(uint32_t node, uint32_t count, unsigned shard,
                  struct skein_replica_options options);
/* replicas_found - the nodes 1 to @count on shard 0, led by node 1. */
void replicas_found(uint32_t count, struct skein_replica_options options);
/* replicas_lead - make @node the leader, and wait until all know it. */
void replicas_lead(uint32_t node);
void replicas_stop(uint32_t node);
void replicas_stop_all(void);
struct skein_replica_status replicas_status(uint32_t node);
/* replicas_write - **Returns** the count, or an error. */
int64_t replicas_write(uint32_t node, uint64_t ns);

#define OPTIONS(...) ((struct skein_replica_options){__VA_ARGS__})

#endif
