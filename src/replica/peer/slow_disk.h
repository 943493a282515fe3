/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SLOW_DISK_H
#define REPLICA_SLOW_DISK_H

#include "disk/sync_meter.h"

/*
 * A leader applies only what its own log has synced, so its disk delays every request, while a slow
 * follower's delays none. A node whose syncs are persistently much slower than a peer's therefore
 * *declines* to lead (docs/design/0024-leaders.md): it transfers its leadership, and is passed
 * over when leaders move for priority or balance. It can still be elected, so availability is
 * unchanged.
 */

struct host;
struct replica;

/* replica_sync_speed - of the replica's log. */
struct sync_speed replica_sync_speed(const struct replica *replica);
/* replica_peer_declines - whether @node has asked not to be given leadership. */
bool replica_peer_declines(const struct replica *replica, uint32_t node);

/* slow_disk_turn - once a second: judge this node's disk, and hand over what it leads. */
void slow_disk_turn(struct host *host, uint64_t now_ns);

#endif
