/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_INSPECT_H
#define RAFT_INSPECT_H

#include "raft/raft.h"

/* An operator's access to the log that is in memory. */

/* raft_entry_at - borrowed until the core's next call; NULL if the log does not have @index. */
const struct raft_entry *raft_entry_at(const struct raft *raft, uint64_t index);

/* raft_log_base - the entry before the first one that the log has. */
void raft_log_base(const struct raft *raft, uint64_t *out_index, uint64_t *out_term);

/* raft_newest_snapshot - where the newest checkpoint stands; its index is 0 if there is none. */
const struct raft_snapshot *raft_newest_snapshot(const struct raft *raft);

enum raft_adoption {
    RAFT_NOT_ADOPTED,    /* not yet: ask again after the next message or write */
    RAFT_ADOPTED_IN_LOG, /* the log is kept, and the entries after the snapshot are applied next */
    RAFT_ADOPTED_ANEW /* the log restarts, and the next Ready says so as for a leader's snapshot */
};
/*
 * raft_adopt_snapshot - skip to a durable checkpoint that any member has taken, and that is beyond
 * what is applied here. Entries that were handed out and are not applied count as never handed out.
 * The core becomes a follower.
 */
enum raft_adoption raft_adopt_snapshot(struct raft *raft, const struct raft_snapshot *snapshot);

/* raft_require_snapshot - the log is empty. Refuse entries, and ask every leader for a snapshot. */
void raft_require_snapshot(struct raft *raft);

/* raft_step_down - become a follower of nobody, in the same term. */
void raft_step_down(struct raft *raft);

/* raft_draw_election_timeout - undo raft_set_election_timeout. */
void raft_draw_election_timeout(struct raft *raft);

/* raft_drop_entries - drop the entries below @keep_from, as far as they are applied and the
 * snapshot of the last raft_compact covers them. */
void raft_drop_entries(struct raft *raft, uint64_t keep_from);

/*
 * raft_drop_replicated - drop the entries below @keep_from, as far as they are applied and every
 * member has them, even if no snapshot covers them. The disk must keep them. A leader knows what
 * the members have, and after this call its heartbeats tell the followers. If a peer needs such
 * entries after all, because it is new or has lost them, raft_wants_checkpoint becomes true.
 * **Returns** the first index that the log has now.
 */
uint64_t raft_drop_replicated(struct raft *raft, uint64_t keep_from);
/* raft_drop_applied - the same whatever the members have. It needs caller_catches_up. */
void raft_drop_applied(struct raft *raft, uint64_t keep_from);

/* raft_replicated_index - the last applied entry that every member is known to have, or 0. From now
 * on, a leader leaves out the members that it knows to be below @abandoned_index. */
uint64_t raft_replicated_index(struct raft *raft, uint64_t abandoned_index);

/* raft_is_left_behind - whether the last heartbeat said that the leader has committed more than it
 * knows this follower to have. The follower's own commit index cannot show that. */
bool raft_is_left_behind(const struct raft *raft);

#endif
