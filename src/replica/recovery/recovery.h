/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RECOVERY_RECOVERY_H
#define REPLICA_RECOVERY_RECOVERY_H

#include <stdbool.h>
#include <stdint.h>

#include "disk/wal/wal.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/state/host.h"
#include "replica/state/replica.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- aside.c ---- */

/*
 * Quarantines a data directory that is too corrupt to tell what the node has acknowledged
 * (docs/design/recovery.md). Its files are renamed to *.damaged, and the node gets a new
 * identity, with which it asks to join and never founds a cluster. put_back.h is the reverse.
 *
 *   aside_check -> aside_await_barrier -> aside_take
 *
 * Invariant: nothing is renamed before a majority without this replica has passed a read barrier
 * that began after the damage was found. For a partition's replica, its owner runs that barrier.
 *
 * All three suspend. @why has the damage, and a refusal appends its reason and the fix.
 */

/* aside_check - whether the directory that @host has failed to open may be quarantined.
 * **Returns** 0; -SKEIN_EREFUSED if there are no other voters, the options forbid it, or an earlier
 * quarantine's files are still there; -errno. */
int aside_check(const struct host *host, char why[512]) SKEIN_MUST_CHECK;

/* aside_await_barrier - wait until each Raft group of the cluster of @damaged has passed a barrier.
 * @host has a running link and an uninitialized bootstrap, and no driver yet.
 * **Returns** 0, or -SKEIN_EREFUSED once the wait is given up (replica_options.keeps_waiting). */
int aside_await_barrier(struct host *host, const struct identity *damaged,
                        char why[512]) SKEIN_MUST_CHECK;

/* aside_take - quarantine the state of @damaged. **Returns** 0 or -errno. */
int aside_take(const struct host *host, const struct identity *damaged,
               const char why[512]) SKEIN_MUST_CHECK;

/* ---- log_repair.c ---- */

/*
 * Repair of a corrupt log from the leader (docs/design/recovery.md).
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

/* ---- scrub.c ---- */

/* Corruption that is found while the node runs. */

/* scrub_on_rot - wal_options.on_rot; @owner: the host. */
void scrub_on_rot(void *owner, uint32_t group);
/* scrub_run - a fiber of the host: reads the newest checkpoint file of each group, one after the
 * other, again and again. */
void scrub_run(void *arg);

/* ---- state_copy.c ---- */

/* The driver's work for a replica that is quarantined or odd, and for the peer that helps it
 * (replica/state/quarantine.h). */

/* state_copy_is_busy - whether state_copy_tick has work, so that the replica must stay awake. */
bool state_copy_is_busy(const struct replica *replica, uint64_t now_ns);
void state_copy_tick(struct replica *replica, uint64_t now_ns);
/* state_copy_turn - in each turn of a quarantined replica, before its requests are looked at. */
void state_copy_turn(struct replica *replica);
/* state_copy_on_message - an ENVELOPE_QUARANTINE. */
void state_copy_on_message(struct host *host, uint32_t from, struct bytes message);

#endif
