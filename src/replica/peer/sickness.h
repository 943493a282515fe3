/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SICKNESS_H
#define REPLICA_SICKNESS_H

#include "disk/sync_meter.h"

/*
 * A sick leader delays every request, while a sick follower delays none. A node is sick if its
 * syncs are persistently much slower than a peer's, or if a majority finds it unreliable
 * (peer/liveness/peer_table.h). It then *declines* to lead (docs/design/replication.md): it
 * transfers its leadership, and is passed over when leaders move for priority or balance. It can
 * still be elected, so availability is unchanged.
 */

struct host;
struct replica;

/* replica_sync_speed - the recent speed of the syncs of the replica's log. */
struct sync_speed replica_sync_speed(const struct replica *replica);
/* replica_peer_declines - whether @node has asked not to be given leadership, or is about to. */
bool replica_peer_declines(const struct replica *replica, uint32_t node);

/* sickness_declines - whether this host declines to lead, for any reason. */
bool sickness_declines(const struct host *host);
/* sickness_on_complaint - record that a peer's status message has said that this node is
 * unreliable. */
void sickness_on_complaint(struct host *host, uint64_t now_ns);
/* sickness_turn - check this node's health, and transfer its leaderships if it is sick. Call it
 * once a second. */
void sickness_turn(struct host *host, uint64_t now_ns);

#endif
