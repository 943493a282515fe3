/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_INSPECT_H
#define RAFT_INSPECT_H

#include "raft/raft.h"

/* An operator's access to the log that is in memory. */

/* raft_entry_at - borrowed until the core's next call; NULL if the log does not have @index. */
const struct raft_entry *raft_entry_at(const struct raft *raft, uint64_t index);

/* raft_log_base - the entry before the first one that the log has. */
void raft_log_base(const struct raft *raft, uint64_t *out_index, uint64_t *out_term);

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

#endif
