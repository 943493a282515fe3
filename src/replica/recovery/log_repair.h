/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REPAIR_H
#define REPLICA_REPAIR_H

#include "disk/wal/wal.h"
#include "replica/state/replica.h"

/*
 * Repair of a corrupt log from the leader (docs/design/0007-repair.md).
 *
 *   corruption found -> file `repair` written -> log truncated -> entries fetched -> file removed
 *
 * The file holds the node's *promise*, which is what it had acknowledged before the corruption:
 *
 *   u64 term | u64 vote | u64 commit | u64 start index | u64 last index | u64 last term
 *
 * Invariant: until the log is durably restored, the node does not campaign, and votes for no log
 * shorter than its promise. The file exists for all that time, so a crash only restarts the repair.
 */

/* repair_load - the promise of an earlier start, if there is one. **Returns** 0, also when there
 * is none; as smallfile_read otherwise. */
int repair_load(struct replica *replica, char out_why[512]) SKEIN_MUST_CHECK;
/* repair_on_damage - wal_options.on_damage; @owner: the host. Refuses where there are no peers.
 */
int repair_on_damage(void *owner, const struct wal_damage *damage);
/* repair_merge - raise @hard_state to the promised term and vote. **Returns** whether it
 * changed. */
bool repair_merge(const struct replica *replica, struct raft_hard_state *hard_state);
/* repair_turn - end the repair if the log is durably restored. It suspends only in that case. */
void repair_turn(struct replica *replica);

/* repair_on_denied - leader @from lacks entries that are committed here, so a majority has lost
 * acknowledged writes. Stops this node, and leaves its directory unchanged. */
void repair_on_denied(struct replica *replica, uint32_t from);
/* repair_on_commit - warn if a heartbeat's @commit exceeds the local log. A leader sends only an
 * index that this node has acknowledged, so the disk must have lost writes. */
void repair_on_commit(struct replica *replica, uint64_t commit);

#endif
