/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_GROUP_H
#define DISK_WAL_GROUP_H

#include "disk/wal/wal_block.h"

/*
 * The groups of a log, as they are after the frames read or written so far: pure bookkeeping,
 * shared by recovery and by the writer, which takes over what recovery found.
 *
 * A group *pins* a segment if a frame with entries after the group's log start begins there. The
 * oldest segment is removed once no group pins it.
 */

/* A segment in which entries of a group lie. */
struct wal_pin {
    uint32_t segment;
    uint64_t index_min;
    uint64_t index_max; /* the highest index there that has not been overwritten */
    uint64_t bytes;     /* the size of the group's frames there, including obsolete ones */
};

struct wal_group {
    uint32_t id;
    bool known; /* false before its first frame is encoded, and after it is forgotten */
    struct wal_state state;
    uint64_t last_index; /* the log's last entry, or its start; see wal_summary */
    uint64_t last_term;
    struct wal_pin *pins; /* ascending by segment */
    size_t pin_count;
    size_t pin_capacity;
    /* The entries up to this index are never read back from the disk, because frames that were lost
     * to corruption may have overwritten them. */
    uint64_t doubtful_index;

    /* Used only while the log is open for writing. */
    uint64_t queued_count;        /* its writes that have not completed */
    uint64_t durable_start_index; /* the newest log start that is durable */
    uint64_t held_index;          /* wal_hold keeps the entries above this; 0: no hold */
    bool is_hold_inherited;       /* see wal_options.inherits_holds */
    /* A frame that deletes the group is encoded, but not yet durable. */
    bool forgetting;
    struct skein_list compact_link;
    uint64_t compact_index;
    uint64_t compact_term;

    /* Used only while reading: the entries in ascending order, without overwritten ones. */
    struct raft_entry *entries;
    size_t entry_count;
    size_t entry_capacity;
};

struct wal_groups {
    struct wal_group **items; /* ascending by id; a group's address never changes */
    size_t count;
    size_t capacity;
};

/* ---- the list of segments ---- */
struct wal_segment {
    uint32_t number;
    uint64_t pin_count;   /* groups that pin it */
    uint32_t used_blocks; /* set once the segment is no longer active */
    bool unclean;         /* it has a corrupt block, so its file must not be recycled */
};

struct wal_segments {
    struct wal_segment *items; /* ascending, without gaps */
    size_t count;
    size_t capacity;
};

void wal_segments_add(struct wal_segments *segments, uint32_t number);
void wal_segments_deinit(struct wal_segments *segments);

/* wal_groups_max - how many groups a log with segments of this size can hold. */
uint64_t wal_groups_max(uint64_t segment_bytes);
struct wal_group *wal_groups_find(const struct wal_groups *groups, uint32_t id);
/* wal_groups_get - find or add. */
struct wal_group *wal_groups_get(struct wal_groups *groups, uint32_t id);
/* wal_groups_remove - remove and free @group, which must have no pins. */
void wal_groups_remove(struct wal_groups *groups, struct wal_group *group);
void wal_groups_deinit(struct wal_groups *groups);
/* wal_groups_known_count - how many groups are `known`, and so appear in a carry. O(groups). */
uint64_t wal_groups_known_count(const struct wal_groups *groups);

/* wal_group_summary - the group's state and last entry. */
struct wal_summary wal_group_summary(const struct wal_group *group);

/* wal_group_pin - pin @segment for a frame of @bytes with the entries @first to @index. */
void wal_group_pin(struct wal_group *group, struct wal_segments *segments, uint32_t segment,
                   uint64_t first, uint64_t index, uint64_t bytes);
/* wal_group_overwrite - record that a durable frame in @segment has replaced the entries from
 * @index on in all earlier segments. */
void wal_group_overwrite(struct wal_group *group, uint32_t segment, uint64_t index);
/* wal_group_unpin_segment - release the pin on @segment. */
void wal_group_unpin_segment(struct wal_group *group, struct wal_segments *segments,
                             uint32_t segment);
/* wal_group_unpin_start - release the pins that the durable log start @index covers. */
void wal_group_unpin_start(struct wal_group *group, struct wal_segments *segments, uint64_t index);
/* wal_group_hold - keep the entries above @index pinned despite the log start; 0 ends that. */
void wal_group_hold(struct wal_group *group, struct wal_segments *segments, uint64_t index);
/* wal_group_unpin_before - release the pins on all segments below @segment. */
void wal_group_unpin_before(struct wal_group *group, struct wal_segments *segments,
                            uint32_t segment);

#endif
