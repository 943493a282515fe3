/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DRIVER_OFFLINE_H
#define REPLICA_DRIVER_OFFLINE_H

#include "disk/checkpoint/checkpoint.h"
#include "replica/history/format.h"
#include "replica/locks/locks.h"

/*
 * A replica without Raft, a log or peers, to which a tool applies recorded entries command by
 * command. It has the sessions, locks and state machine that a running replica had at the same log
 * position. replica_machine, replica_edition, replica_log_time_ms and fence_offline_generation work
 * on it. The functions that can fail may suspend.
 */

struct replica;
struct replica_machine_ops;

/* offline_open - create an offline replica with an empty state. @dir must exist, and is for a state
 * machine that keeps files. */
int offline_open(struct replica **out_replica, const struct replica_machine_ops *ops, void *config,
                 const struct history_chain *chain, const char *dir,
                 char out_why[512]) SKEIN_MUST_CHECK;
/* offline_close - free @replica, which may be NULL. */
void offline_close(struct replica *replica);

/* offline_load - load the state of a checkpoint. **Returns** as checkpoint_open. */
int offline_load(struct replica *replica, const char *path, struct checkpoint_part part,
                 char out_why[512]) SKEIN_MUST_CHECK;

/* offline_begin_entry - move on to the next entry, and apply it if it has no commands. */
void offline_begin_entry(struct replica *replica, uint64_t index, struct bytes entry);
/* offline_apply - apply one command of the current entry. @time_ms is the entry's log time. */
void offline_apply(struct replica *replica, uint64_t time_ms, struct bytes command,
                   bool in_session);
/* offline_failure - return 0, or the error that prevents applying further commands. */
int offline_failure(const struct replica *replica, char out_why[512]);

/* offline_memory_bytes - the data that the machine's tables hold in memory. */
uint64_t offline_memory_bytes(const struct replica *replica);
/* offline_flush - make a state machine that keeps its state on disk write its changes. */
int offline_flush(struct replica *replica) SKEIN_MUST_CHECK;
/* offline_wants_flush - whether the state machine has asked for offline_flush. */
bool offline_wants_flush(const struct replica *replica);

/* offline_index - return the index of the entry that was begun last. */
uint64_t offline_index(const struct replica *replica);
/* offline_registry, offline_map - as control_registry and fence_map. */
struct table *offline_registry(const struct replica *replica);
uint32_t offline_map(const struct replica *replica, struct bytes *out_map);

const struct txn_locks *offline_locks(const struct replica *replica);
/* offline_commit - commit a prepared transaction, as its recovery would. */
void offline_commit(struct replica *replica, struct txn_id id, uint64_t record_number,
                    uint64_t time_ms);

/* offline_machine_command - return the part of @command that the state machine gets, which is empty
 * if it gets nothing. */
struct bytes offline_machine_command(struct bytes command, bool in_session);
/* offline_txn_request - decode @command as a transaction's request. Returns false if it is anything
 * else. */
bool offline_txn_request(struct bytes command, bool in_session, struct txn_request *out_request);

/* offline_origin - get the id of the cluster that a backup's state came from. This also works for a
 * backup that offline_save wrote under a different id. */
void offline_origin(const struct checkpoint_info *info, uint8_t out_cluster[16]);

/* offline_save - write the Raft groups of a cluster without partitions as a backup, without the
 * transactions that are still open. @path is created or overwritten, and synced. */
int offline_save(struct replica *const *replicas, uint32_t count, const char *path,
                 char out_why[512]) SKEIN_MUST_CHECK;

#endif
