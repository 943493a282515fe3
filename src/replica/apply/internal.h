/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_INTERNAL_H
#define REPLICA_APPLY_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>

#include "replica/state/replica.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- backlog.c ---- */

/* Committed entries that wait for the state machine. */

/* backlog_turn_end_ns - when a driver that starts applying now must return to its other work. */
uint64_t backlog_turn_end_ns(const struct replica *replica);
/* backlog_takes - whether @entries have to wait: the machine is full, others wait before them, or
 * @turn_end_ns has come. They are kept, and the group gets another turn. */
bool backlog_takes(struct replica *replica, const struct raft_entry *entries, size_t count,
                   uint64_t turn_end_ns);
/* backlog_turn - apply what waits, as far as it goes. Suspends as apply_entries. */
void backlog_turn(struct replica *replica);
/* backlog_drop - discard the waiting entries, after a snapshot or when the replica closes. */
void backlog_drop(struct replica *replica);
/* backlog_note_logged - @entries are on their way into the log. */
void backlog_note_logged(struct replica *replica, const struct raft_entry *entries, size_t count);

/* ---- snapshot_receive.c ---- */

/* A snapshot from the leader becomes a file. */

/* snapshot_receive_signal - wake or start the fiber that writes chunks and loads snapshots. */
void snapshot_receive_signal(struct replica *replica);
void snapshot_receive_on_chunk(struct host *host, uint32_t from, struct bytes message);
/* snapshot_receive_may_step - the file that a RAFT_SNAPSHOT needs is here, or the message is stale
 * anyway. */
bool snapshot_receive_may_step(const struct replica *replica, const struct raft_snapshot *snapshot);

#endif
