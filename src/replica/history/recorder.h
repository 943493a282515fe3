/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HISTORY_RECORDER_H
#define REPLICA_HISTORY_RECORDER_H

#include "raft/raft.h"

/* Appends the entries that a replica has applied to the folder of history/folder.h, if it has one.
 * Only history_has_logs suspends. */

struct replica;

void recorder_init(struct replica *replica);
/* recorder_deinit - after the host's fibers have ended. */
void recorder_deinit(struct replica *replica);

/* recorder_add - @entry has just been applied. */
void recorder_add(struct replica *replica, const struct raft_entry *entry);
/* recorder_note_changes - after room_post for that entry. */
void recorder_note_changes(struct replica *replica);
/* recorder_is_unchanged - whether the entries after @index have certainly left all data as it was.
 */
bool recorder_is_unchanged(const struct replica *replica, uint64_t index);
/* recorder_sync - make the entries so far durable soon. After a restart the replica applies only
 * those behind its checkpoint again, so this comes with each checkpoint. */
void recorder_sync(struct replica *replica);
/* recorder_post_size - tell the folder how large the state is. */
void recorder_post_size(struct replica *replica);
/* recorder_end_file - put further entries into a new file, so that this one can expire. */
void recorder_end_file(struct replica *replica);

/* history_has_logs - whether the folder has any entries of the replica's chain. */
bool history_has_logs(const struct replica *replica);

#endif
