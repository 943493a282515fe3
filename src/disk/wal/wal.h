/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_H
#define DISK_WAL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/list.h"
#include "disk/progress.h"
#include "disk/sync_meter.h"
#include "raft/raft.h"

/*
 * The write-ahead log. docs/design/formats.md specifies its bytes.
 *
 *   wal_submit -> queue -> writer fiber: one batch, one durable write -> on_durable, in order
 *
 *   segment  a preallocated file, <dir>/00000001.wal and so on, made of 4 KiB blocks
 *   batch    the blocks of one durable write
 *   frame    the encoding of one wal_write, which recovery applies atomically
 *   group    a Raft group; each has its own hard state, log start and entries in the same log
 *   start    the index up to which a checkpoint has replaced a group's entries
 *   carry    the state of all groups, repeated at the beginning of each segment
 *   pin      a group's claim on a segment that still has entries which it needs
 *
 * Invariants:
 * - A synced block is never rewritten.
 * - A failed write or sync *latches* the log: it fails permanently. Queued writes complete with the
 *   cause, and later ones are refused with -SKEIN_ELATCHED.
 * - Recovery drops the final batch only if it is torn: one of its 512-byte sectors is still zero or
 *   holds the file's previous contents, so it was never acknowledged. Any other damage is reported
 *   as corruption, with its segment and offset.
 */

struct wal;

/* Which log this is: written into each segment, compared at open. */
struct wal_identity {
    uint8_t cluster[16];
    uint64_t node; /* the raft id */
};

/* Corruption after which the log still knows what it had acknowledged for one group
 * (docs/design/recovery.md). The log is truncated at the damage, and peers supply the rest. */
struct wal_damage {
    uint32_t group;
    struct raft_hard_state hard_state; /* the term and vote, which must not be forgotten */
    uint64_t start_index;              /* a checkpoint had covered the log up to this index */
    uint64_t last_index;               /* the last entry before the log was damaged */
    uint64_t last_term;
    const char *why; /* a line for a person: file, offset, what is wrong */
};

/* A shared log (wal_shared.h) has a label on its metrics. */
enum wal_metrics { WAL_METRICS_PLAIN, WAL_METRICS_SHARED, WAL_METRICS_NONE };

struct wal_options {
    const char *dir; /* exists or is created */
    struct wal_identity identity;
    uint64_t segment_bytes; /* 64 MiB; a multiple of 4096, 64 KiB to 1 GiB */
    /* Called by wal_open before it truncates a corrupt log. It must store @damage durably and
     * return 0, or refuse with a negative code. If it is NULL, a corrupt log is refused. */
    int (*on_damage)(void *owner, const struct wal_damage *damage);
    void *owner;
    /* The scrubber reads all segments once in this period, at an even rate. 0 disables it. */
    uint64_t scrub_period_ns;
    /* Optional. The scrubber calls it for each group that pins a corrupt segment or an older one.
     * The group should write a checkpoint, so that the segment can be removed. It must not
     * suspend. */
    void (*on_rot)(void *owner, uint32_t group);
    uint64_t queue_bytes_max; /* wal_submit refuses to queue more than this */
    enum wal_metrics metrics;
    struct progress_board *progress; /* for reading the log in wal_open; may be NULL */
    /* Begin with a hold on the entries that a checkpoint covers and that are still there. It lasts
     * until the group's first wal_hold, or for a few segments. */
    bool inherits_holds;
};

/* Group ids are below this limit. Segments smaller than 8 MiB allow fewer groups, because the carry
 * may fill at most half a segment (wal_groups_max). */
#define WAL_GROUPS_MAX 65536u

/* What a log holds of one group. */
struct wal_group_recovery {
    uint32_t group;
    struct raft_hard_state hard_state;
    uint64_t start_index; /* the log begins after this index, which a checkpoint covers */
    uint64_t start_term;
    struct raft_entry *entries; /* contiguous; the first index is at most start_index + 1 */
    size_t entry_count;
};

/* What a log holds. **Ownership**: wal_recovery_deinit. */
struct wal_recovery {
    struct wal_group_recovery *groups; /* ascending by group; only those that ever wrote */
    size_t group_count;
    uint64_t torn_bytes; /* dropped at the end, never acknowledged */
};

void wal_recovery_deinit(struct wal_recovery *recovery);
/* wal_recovery_take - take @group's state out of @recovery. An unknown group has an empty state.
 * **Ownership**: the caller frees it with wal_group_recovery_deinit. */
struct wal_group_recovery wal_recovery_take(struct wal_recovery *recovery, uint32_t group);
void wal_group_recovery_deinit(struct wal_group_recovery *recovery);

/*
 * wal_open - open or create, recover, and start the writer fiber in @scope (skein_scope_join it
 * after wal_close).
 * @out_why: 512 bytes; on failure one line for a person: what, which file and offset, and the
 * remedy.
 * **Returns** 0; -SKEIN_ECORRUPT; -SKEIN_EIDENTITY; -SKEIN_EFORMAT: an older or newer
 * format; -errno: the disk's. **Runs on** a fiber, suspends.
 */
struct skein_scope;
int wal_open(struct wal **out_wal, const struct wal_options *options, struct skein_scope *scope,
             struct wal_recovery *out_recovery, char out_why[512]) SKEIN_MUST_CHECK;

/* One write. The submitter keeps it (and the entries) alive until on_durable; the log takes no
 * references. */
struct wal_write {
    uint32_t group;                           /* below WAL_GROUPS_MAX */
    const struct raft_hard_state *hard_state; /* NULL: unchanged */
    const struct raft_snapshot *snapshot;     /* NULL, or it replaces all earlier entries */
    const struct raft_entry *entries;
    size_t entry_count;
    bool sync;   /* false: may wait for the next synced write (commit only) */
    bool forget; /* delete the group, including its vote; excludes state and entries */
    /* Called by the writer fiber, never from wal_submit. @status is 0 or an error. */
    void (*on_durable)(struct wal_write *write, int status);
    void *owner;
    struct skein_list link; /* private to the log */
    uint32_t linger_ns;     /* how long a synced write may wait to share another's sync */
};

/* wal_submit - queue @write. Writes become durable in the order of submission.
 * **Returns** 0; -SKEIN_EAGAIN if the queue is full; -SKEIN_ETOOBIG if there would be too many
 * groups; -SKEIN_ELATCHED; -SKEIN_ECLOSED. After an error on_durable is not called. */
int wal_submit(struct wal *wal, struct wal_write *write) SKEIN_MUST_CHECK;

/* wal_write_now - submit @write with a sync, waiting for room if need be, and wait until it is
 * durable. It cannot be cancelled. **Returns** 0, or as wal_submit and on_durable. */
int wal_write_now(struct wal *wal, struct wal_write write) SKEIN_MUST_CHECK;

/* wal_compact - report that a durable checkpoint covers @group's entries up to @index. Segments
 * that no group needs are then removed in the background. */
void wal_compact(struct wal *wal, uint32_t group, uint64_t index, uint64_t term);

/* wal_hold - keep @group's entries above @index available to wal_read, even if a checkpoint covers
 * them. An @index of 0 ends the hold. */
void wal_hold(struct wal *wal, uint32_t group, uint64_t index);
/* What the disk has of one group. */
struct wal_extent {
    uint64_t first_index;  /* its oldest entry; 0: there is none */
    uint64_t after_bytes;  /* about the size of its entries above the given index */
    uint64_t pinned_bytes; /* of the segments that it needs only if those are held */
};
/* wal_extent - for a hold at @index, while a checkpoint covers @start_index. O(segments). */
struct wal_extent wal_extent(const struct wal *wal, uint32_t group, uint64_t index,
                             uint64_t start_index);
/* wal_read - durable entries of @group from @from on: at least one, at most those of a segment.
 * **Ownership**: wal_group_recovery_deinit @out_run; only its entries are set. **Runs on** a fiber,
 * suspends. **Returns** 0; -SKEIN_ENOTFOUND: they are not held, or not there; -SKEIN_ECORRUPT;
 * -SKEIN_ECLOSED; -errno. */
int wal_read(struct wal *wal, uint32_t group, uint64_t from,
             struct wal_group_recovery *out_run) SKEIN_MUST_CHECK;

/* wal_take_written - the bytes, with their padding, that were written since anybody last asked. */
uint64_t wal_take_written(struct wal *wal);
/* wal_free_space - the disk is nearly full, so for some seconds the log keeps no file for recycling
 * and deletes without pauses. **Returns** whether it still has such files to delete. */
bool wal_free_space(struct wal *wal);

/* wal_forget_damaged - remove the *.damaged files that a repair left in @dir. */
int wal_forget_damaged(const char *dir) SKEIN_MUST_CHECK;

struct wal_stats {
    uint64_t writes;      /* batches made durable */
    uint64_t write_bytes; /* with padding */
    uint64_t submits;
    uint64_t scrub_bytes;    /* read again, and checked */
    uint64_t scrub_passes;   /* completed scrubs of the entire log */
    uint64_t scrub_findings; /* damaged blocks */
    uint64_t fill_bytes;     /* zeros and headers of new segments */
    uint64_t recycled_count; /* segments created by recycling a file */
    uint64_t moved_bytes;    /* copied out of old segments (wal_move.c) */
    uint64_t segment_count;
    uint64_t group_count;
    uint64_t queued_bytes;
    int latched; /* 0, or the error that has failed the log permanently */
};
void wal_stats(const struct wal *wal, struct wal_stats *out_stats);
struct sync_speed wal_sync_speed(const struct wal *wal);

/* wal_close - tell the writer to flush the queue and stop. Join the scope, then call wal_free. */
void wal_close(struct wal *wal);
void wal_free(struct wal *wal);

#endif
