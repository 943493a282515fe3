/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REACH_H
#define REPLICA_REACH_H

#include "replica/wire/envelope.h"

/*
 * What a node knows about the links between its peers. Raft needs only the leader's links until the
 * leader is gone, so each status message says which peers its sender hears, and at which address
 * the sender believes itself to be. The safety checks for a change of members use this information
 * (reconfig/guard.h).
 */

struct host;
struct peer;

/* reach_status_gap_ns - the longest pause between two status messages of a healthy @peer. Every
 * rule for an overdue message or a stale report is based on this interval. */
uint64_t reach_status_gap_ns(const struct host *host, const struct peer *peer);
/* reach_has_fresh_status - whether what @peer has reported of itself still counts. */
bool reach_has_fresh_status(const struct host *host, const struct peer *peer, uint64_t now_ns);

/* reach_hears - whether this node is connected to @node, and has heard it lately. */
bool reach_hears(struct host *host, uint32_t node);
/* reach_describe - this node's links and address, for its status message. A partition's host
 * reports nothing. */
struct peer_links reach_describe(struct host *host);
/* reach_digest - a summary of the links that changes whenever a peer is added or connects. Outside
 * a partition, it also changes when a peer is heard again or falls silent. */
uint32_t reach_digest(struct host *host);

/* reach_is_cut - whether one of two nodes has said that it does not hear the other. */
bool reach_is_cut(struct host *host, uint32_t a, uint32_t b);
/* reach_own_place - the address in @node's own options. **Returns** false if the address is
 * unknown. */
bool reach_own_place(struct host *host, uint32_t node, struct replica_peer *out_peer);
/* reach_has_other_disk - whether the node of the Raft id @id runs with another directory now. */
bool reach_has_other_disk(struct host *host, uint64_t id);

/* reach_note_met - record which members @peer hears. Call it after each status message of @peer has
 * been stored. */
void reach_note_met(struct host *host, struct peer *peer);
/* reach_has_met - whether the member @id is known to accept the member @other_id as a peer. If @id
 * has been silent since this node started, it is known to accept only the cluster's founders. */
bool reach_has_met(struct host *host, uint64_t id, uint64_t other_id);

enum reach_dialling { REACH_UNKNOWN, REACH_DIALLED, REACH_UNDIALLED };
/* reach_dialling - whether a connection to the listed address of @node is up. For this node itself,
 * whether any peer has dialled it. */
enum reach_dialling reach_dialling(struct host *host, uint32_t node);

#endif
