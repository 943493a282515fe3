/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_BACKUP_H
#define REPLICA_BACKUP_H

#include "disk/checkpoint/checkpoint.h"
#include "peer/link.h"
#include "replica/machine.h"
#include "replica/snapshot/backup_sink.h"

/*
 * A backup is a checkpoint file, or one file with the checkpoints of several Raft groups
 * (docs/design/recovery.md).
 *
 *   replica_backup    a running node's state, now, as an open file
 *   replica_backup_send  that of all groups, as a stream of bytes
 *   backup_verify     every byte of such a file
 *   backup_restore    a new cluster that begins with it
 */

struct replica;
struct table;

struct replica_backup_file {
    /* The open file, which stays readable after a newer checkpoint replaces it. Close it with
     * replica_backup_close. */
    int handle;
    uint64_t bytes;
    uint64_t index; /* the index of the last entry that the file covers */
};

/*
 * replica_backup - open a checkpoint that holds everything this node had applied at the call.
 * **Returns** 0; -SKEIN_ENOTFOUND: nothing was ever applied; -SKEIN_ETIMEDOUT, -SKEIN_ECANCELED;
 * -SKEIN_ECLOSED: stopping; -errno: the disk's. **Runs on** the replica's shard, suspends.
 */
int replica_backup(struct replica *replica, uint64_t deadline_ns,
                   struct replica_backup_file *out_file) SKEIN_MUST_CHECK;

/* replica_backup_since - like replica_backup, but accept any checkpoint that covers the entry
 * @wanted, which must already be applied. */
int replica_backup_since(struct replica *replica, uint64_t wanted, uint64_t deadline_ns,
                         struct replica_backup_file *out_file) SKEIN_MUST_CHECK;
/* replica_backup_abandon - report that the caller has timed out, and will not ask again. */
void replica_backup_abandon(struct replica *replica);

/* The next four functions split replica_backup into steps, for a consistent snapshot of several
 * Raft groups. The first three suspend. They return as replica_backup, or -SKEIN_EBUSY if a
 * snapshot from the leader interferes. */

/* replica_backup_claim - wait until no checkpoint is being written, and let no other begin. */
int replica_backup_claim(struct replica *replica, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* replica_backup_begin - quickly capture the state, which is then written in the background. */
int replica_backup_begin(struct replica *replica) SKEIN_MUST_CHECK;
/* replica_backup_finish - wait for the file that replica_backup_begin has started. */
int replica_backup_finish(struct replica *replica, uint64_t deadline_ns,
                          struct replica_backup_file *out_file) SKEIN_MUST_CHECK;
/* replica_backup_unclaim - release the claim, at any step. */
void replica_backup_unclaim(struct replica *replica);

/*
 * replica_backup_groups - open a checkpoint file for each of @replicas, which are one Raft group or
 * all groups of a node in order. The files hold every write that was acknowledged before the call.
 * They are mutually consistent if the machine has transactions.
 * **Returns** as replica_check_unpartitioned, replica_read and replica_backup. No file is open
 * after a failure. **Runs on** the replica's shard, suspends.
 */
int replica_backup_groups(struct replica *const *replicas, uint32_t count, uint64_t deadline_ns,
                          struct replica_backup_file *out_files) SKEIN_MUST_CHECK;
/* replica_backup_stale - like replica_backup_groups, but with whatever each Raft group has applied
 * on this node. It needs no leader. */
int replica_backup_stale(struct replica *const *replicas, uint32_t count, uint64_t deadline_ns,
                         struct replica_backup_file *out_files) SKEIN_MUST_CHECK;

void replica_backup_close(struct replica *replica, struct replica_backup_file *file);
/* replica_backup_pause - wait until the node's rate limit for snapshots allows @count more bytes.
 * **Returns** 0 or -SKEIN_ECANCELED. **Runs on** the replica's shard, suspends. */
int replica_backup_pause(struct replica *replica, uint64_t count) SKEIN_MUST_CHECK;

/* replica_check_unpartitioned - whether the checkpoints that this Raft group has written so far can
 * be part of a backup. **Returns** 0; -SKEIN_EMOVED if the cluster is partitioned; -SKEIN_EBUSY
 * while a snapshot is being loaded. */
int replica_check_unpartitioned(const struct replica *replica) SKEIN_MUST_CHECK;

/*
 * replica_backup_send - give a backup of all Raft groups to @sink. It gives up at @deadline_ns, and
 * when the work stalls. The state machine may receive an empty query, as a read barrier.
 * **Returns** 0; -SKEIN_ETOOBIG: more than CHECKPOINT_SET_MAX groups; as
 * replica_check_unpartitioned, replica_read and replica_backup, with @out_why. **Runs on** the
 * replica's shard, suspends.
 */
int replica_backup_send(struct replica *any, struct backup_sink *sink, uint64_t deadline_ns,
                        char out_why[512]) SKEIN_MUST_CHECK;
/* replica_backup_save - like replica_backup_send, but write the backup atomically to the file
 * @path. */
int replica_backup_save(struct replica *any, const char *path, uint64_t deadline_ns,
                        char out_why[512]) SKEIN_MUST_CHECK;

/* Reports progress in bytes of the backup. @what is "verified" or "restored". */
struct backup_progress {
    void (*report)(void *owner, const char *what, uint64_t done_bytes, uint64_t all_bytes);
    void *owner;
};

/* backup_verify - read and check all of @path. @progress may be NULL. @out_info describes the first
 * Raft group.
 * **Returns** as checkpoint_open; @out_why: 512 bytes. */
int backup_verify(const char *path, const struct backup_progress *progress,
                  struct checkpoint_info *out_info, uint32_t *out_group_count,
                  char out_why[512]) SKEIN_MUST_CHECK;

/* backup_check_unpartitioned - **Returns** -SKEIN_EREFUSED, with @out_why, if @path is a checkpoint
 * of a partitioned cluster. Otherwise 0, also for a file that backup_verify would refuse. */
int backup_check_unpartitioned(const char *path, char out_why[512]) SKEIN_MUST_CHECK;

/* backup_read_state - call @read with a reader at the start of the state machine's bytes, of the
 * first group in @path. **Returns** its result, or as checkpoint_open with @out_why. */
typedef int backup_state_fn(void *arg, const struct checkpoint_info *info,
                            struct checkpoint_reader *reader);
int backup_read_state(const char *path, backup_state_fn *read, void *arg,
                      char out_why[512]) SKEIN_MUST_CHECK;

/* backup_read_registry - like backup_read_state, but for the registry, which @read borrows. */
typedef void backup_registry_fn(void *arg, const struct checkpoint_info *info,
                                struct table *registry);
int backup_read_registry(const char *path, backup_registry_fn *read, void *arg,
                         char out_why[512]) SKEIN_MUST_CHECK;

/* backup_is_midway - whether the registry of backup_read_registry shows that the state was being
 * migrated or loaded. */
bool backup_is_midway(struct table *registry);

/* replica_backup_read_state - like backup_read_state, but for the open @file. */
int replica_backup_read_state(const struct replica *replica, const struct replica_backup_file *file,
                              backup_state_fn *read, void *arg, char out_why[512]) SKEIN_MUST_CHECK;

struct backup_restore {
    const char *path;     /* the backup */
    const char *data_dir; /* must not exist, or must hold no node's state */
    const char *cluster_name;
    uint32_t node; /* the first node of the new cluster; the others join it */
    const struct backup_progress *progress; /* may be NULL */
    /* If log time is ahead of this machine's clock, set it back to that clock. */
    bool resets_clock;
    /* With resets_clock, this callback overwrites the time that is stored in @head, the first
     * BACKUP_HEAD_BYTES of the state machine's snapshot. It may be NULL. */
    void (*set_time)(uint8_t *head, uint64_t time_ms);
    /* A state machine that keeps its state on disk and needs no config; may be NULL. The state is
     * loaded directly into it. Restoring to a checkpoint instead would need space for both the
     * checkpoint and the table at the first start. */
    const struct replica_machine_ops *table_ops;
    /* The id of the cluster that the new one replaces. If it is NULL, the new cluster is a copy,
     * which stops no other cluster and inherits no destination of backups. */
    const uint8_t *replaces;
    struct bytes amendments; /* for registry_amend, which changes the backup's registry */
};
#define BACKUP_HEAD_BYTES 9

/*
 * backup_restore - create the data directory of a new cluster, with a new cluster id, a new disk,
 * one member (@node), and the backup's state. The other nodes are started with empty directories
 * and join it.
 * **Returns** 0; -SKEIN_EEXIST: the directory is not empty; as backup_verify; -errno of the target.
 */
int backup_restore(const struct backup_restore *restore, struct checkpoint_info *out_info,
                   uint32_t *out_group_count, char out_why[512]) SKEIN_MUST_CHECK;

/* This folder exists in a data directory while a restore builds a table there. A node refuses such
 * a directory unless the restore has finished, because it would otherwise start without the data.
 */
#define BACKUP_WORK_FOLDER "skein-import.work"

/* backup_make_target - create @dir, or check that it holds no node's state. */
int backup_make_target(const char *dir, char out_why[512]) SKEIN_MUST_CHECK;

/* backup_found_empty - as backup_restore, for a cluster that begins without any state. */
int backup_found_empty(const struct backup_restore *restore, uint32_t group_count,
                       char out_why[512]) SKEIN_MUST_CHECK;

/* A state that no cluster has had yet, such as imported data. */
struct backup_state {
    const struct replica_machine_ops *ops;
    void *const *machines; /* one for each Raft group */
    uint32_t group_count;
    uint16_t edition; /* the machine edition that this state requires */
    uint64_t time_ms;
    struct table *registry; /* a table whose registry rows are copied; may be NULL */
    /* For backup_create with table_ops: the directory that has one subdirectory for each state
     * machine, named by its number. The tables are moved from there. */
    const char *tables_dir;
    const uint8_t *original; /* for backup_create: the backup's cluster id; may be NULL */
    /* The log edition of the cluster that the state comes from, or 0. A restored service would
     * otherwise apply its first commands by the rules of an older release. */
    uint16_t log_edition;
};
/* backup_create - as backup_restore, from @state in place of restore->path. */
int backup_create(const struct backup_restore *restore, const struct backup_state *state,
                  char out_why[512]) SKEIN_MUST_CHECK;
/* backup_send - give a backup of @state, which has one group, to @sink. */
int backup_send(struct backup_sink *sink, const struct backup_state *state,
                const uint8_t cluster[16]) SKEIN_MUST_CHECK;
/* backup_write - atomically write a backup of @state, which has one group, to @path. */
int backup_write(const char *path, const struct backup_state *state, const uint8_t cluster[16],
                 char out_why[512]) SKEIN_MUST_CHECK;

#endif
