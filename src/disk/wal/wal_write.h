/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_WRITE_H
#define DISK_WAL_WRITE_H

#include "disk/wal/wal_group.h"

/* The frame that is being encoded. A long frame spans several batches, and even segments. */
struct wal_frame_cursor {
    struct wal_group *group;  /* between frames, the group of the previous frame; may be NULL */
    struct wal_summary after; /* the group's state once this frame is complete */
    uint64_t left_bytes;      /* 0 between frames */
    uint32_t home;            /* the segment in which the frame begins */
};

/* The batch that is being filled. */
struct wal_batch {
    uint64_t number;
    uint8_t *buffer;
    uint32_t buffer_blocks;
    uint32_t block_count;       /* blocks in use; 0 if no batch is open */
    uint32_t block_count_max;   /* limited by the buffer, and by the room left in the segment */
    uint32_t payload_bytes;     /* used in the last block */
    uint32_t carry_blocks;      /* the leading blocks that hold the segment's carry */
    uint32_t carry_last_bytes;  /* used in the last carry block */
    bool carry_ends;            /* this batch completes the carry */
    struct wal_effect *effects; /* applied to the groups' pins once the batch is durable */
    size_t effect_count, effect_capacity;
};

/* Figures over all groups, which every block records in its struct wal_summary. */
struct wal_totals {
    uint64_t known_count;         /* groups with wal_group.known */
    uint64_t term_max, index_max; /* the highest that any group has written */
    uint32_t last_group;          /* the group that wrote last */
    uint32_t writer_count; /* groups that have written to the active segment, counted up to 2 */
};

void wal_batch_init(struct wal_batch *batch, uint64_t segment_bytes);
void wal_batch_deinit(struct wal_batch *batch);

/* Only the writer fiber calls the functions below, and wal_open before that fiber starts. Those
 * that return a code may write to disk and suspend. */

/* wal_batch_begin - open a batch, in a new segment and with its carry if one is due. */
int wal_batch_begin(struct wal *wal) SKEIN_MUST_CHECK;
/* wal_batch_flush - make the open batch durable, apply its effects, and complete its writes. */
int wal_batch_flush(struct wal *wal) SKEIN_MUST_CHECK;
/* wal_write_put - encode @write as one frame. */
int wal_write_put(struct wal *wal, struct wal_write *write) SKEIN_MUST_CHECK;
/* wal_starts_put - encode a WAL_FRAME_START for each queued compaction. */
int wal_starts_put(struct wal *wal) SKEIN_MUST_CHECK;
/* wal_moved_put - encode a WAL_FRAME_MOVED with copies of @entries from an older segment. */
int wal_moved_put(struct wal *wal, struct wal_group *group, const struct raft_entry *entries,
                  size_t count, uint64_t *out_bytes) SKEIN_MUST_CHECK;
/* wal_unpin_put - release @group's pin on @segment once all frames encoded so far are durable. */
void wal_unpin_put(struct wal *wal, struct wal_group *group, uint32_t segment);
/* wal_raise_bounds - raise the totals' term_max and index_max so that they cover @summary. */
void wal_raise_bounds(struct wal *wal, const struct wal_summary *summary);
/* wal_group_drop - free a group that is durably forgotten and has no queued writes. */
void wal_group_drop(struct wal *wal, struct wal_group *group);
/* wal_write_is_idle - whether every encoded frame is durable and has taken effect. */
bool wal_write_is_idle(const struct wal *wal);
/* wal_write_has_left - whether a later segment than @segment has a durable carry, and no unfinished
 * frame begins in @segment. Any fiber may call it. */
bool wal_write_has_left(const struct wal *wal, uint32_t segment);

#endif
