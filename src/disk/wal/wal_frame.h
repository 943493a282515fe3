/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_FRAME_H
#define DISK_WAL_FRAME_H

#include "disk/wal/wal_carry.h"

/*
 * A frame encodes one wal_write, and is recovered atomically. This codec does no I/O.
 *
 *   head (64 bytes): magic, flags, group, bytes of the frame, entries, hard state, position
 *   each entry: index, term, bytes, type (24 bytes), data
 *
 * A frame may span blocks, batches and segments; it belongs to the segment of its first byte.
 */

#define WAL_FRAME_MAGIC 0x4d415246u /* "FRAM" */
#define WAL_FRAME_HEAD_BYTES 64u
#define WAL_ENTRY_HEAD_BYTES 24u
#define WAL_ENTRY_BYTES_MAX (64u << 20)

#define WAL_FRAME_HARD_STATE 1u
#define WAL_FRAME_SNAPSHOT 2u /* a snapshot at the position replaces all entries */
#define WAL_FRAME_START 4u    /* a checkpoint covers the entries up to the position */
#define WAL_FRAME_FORGET 8u   /* the group is deleted */
#define WAL_FRAME_MOVED 16u   /* copies of existing entries, which truncate nothing */

/* ---- writing ---- */
/* wal_frame_bytes - the length of @write's frame. O(entries). */
uint64_t wal_frame_bytes(const struct wal_write *write);
/* wal_frame_head - encode the head of @write's frame. */
void wal_frame_head(uint8_t head[WAL_FRAME_HEAD_BYTES], const struct wal_write *write);
/* These encode the heads of a WAL_FRAME_MOVED, of a WAL_FRAME_START, and of one entry. */
void wal_frame_moved_head(uint8_t head[WAL_FRAME_HEAD_BYTES], const struct wal_write *write);
void wal_frame_start_head(uint8_t head[WAL_FRAME_HEAD_BYTES], uint32_t group, uint64_t index,
                          uint64_t term);
void wal_entry_head(uint8_t head[WAL_ENTRY_HEAD_BYTES], const struct raft_entry *entry);

/* ---- reading: bytes pushed in, entries and state out ---- */
enum wal_frame_phase { WAL_PHASE_HEAD, WAL_PHASE_ENTRY_HEAD, WAL_PHASE_ENTRY_DATA };

struct wal_frames {
    struct wal_groups *groups;     /* borrowed; each complete frame updates it */
    struct wal_segments *segments; /* borrowed */

    /* Selects the entries to load, which must be one index range per group. NULL loads all. */
    bool (*keep)(void *owner, uint32_t group, uint64_t index);
    void *keep_owner;
    /* The most memory, over all groups, for entries that checkpoints already cover. 0 is no
     * limit. */
    uint64_t covered_bytes_max;
    /* Only about this many bytes of the newest entries keep their data (wal_reload.h). 0 is no
     * limit. */
    uint64_t loaded_bytes_max;
    uint64_t fresh_bytes; /* of the frames that were read since entries were last unloaded */

    /* The carry of the segment that is read. */
    bool carried;        /* some carry was complete, so the groups' state is known */
    bool carry_complete; /* the current segment's carry is complete */
    uint8_t *carry;
    size_t carry_count;
    size_t carry_capacity;

    /* The frame in progress. */
    bool in_frame;
    uint32_t home; /* the segment it began in */
    uint32_t flags;
    uint32_t group;
    uint64_t frame_bytes;
    uint64_t left_bytes; /* still to come */
    uint64_t entries_left;
    struct wal_state after;
    /* The range of the frame's entries that were read so far, and the last one's term; 0 if
     * none. */
    uint64_t first_index, last_index, last_term;
    struct raft_entry *pending;
    size_t pending_count;
    size_t pending_capacity;
    enum wal_frame_phase phase;
    uint8_t scratch[WAL_FRAME_HEAD_BYTES];
    size_t scratch_count;
    uint8_t *data; /* where the current entry's next bytes go; NULL if they are skipped */
    size_t data_left;

    /* The tail of a frame whose beginning was removed with its segment. */
    uint64_t skip_bytes;
    struct wal_summary skip_after; /* its group's state after that frame */
    uint64_t void_bytes;           /* the size of the incomplete frames that were dropped */

    const char *error; /* explains -SKEIN_ECORRUPT; a static string */
};

void wal_frames_init(struct wal_frames *frames, struct wal_groups *groups,
                     struct wal_segments *segments);
void wal_frames_deinit(struct wal_frames *frames);
/* wal_frames_segment - begin segment @number, whose carry comes next. */
void wal_frames_segment(struct wal_frames *frames, uint32_t number);
/* wal_frames_carry - consume the next bytes of the carry. **Returns** 0; -SKEIN_ECORRUPT if it is
 * malformed or contradicts the earlier segments; -SKEIN_ENOMEM. */
int wal_frames_carry(struct wal_frames *frames, const uint8_t *data, size_t count) SKEIN_MUST_CHECK;
/* wal_frames_push - the next bytes of the stream, from @segment.
 * **Returns** 0, -SKEIN_ECORRUPT: a malformed frame, -SKEIN_ENOMEM. */
int wal_frames_push(struct wal_frames *frames, uint32_t segment, const uint8_t *data,
                    size_t count) SKEIN_MUST_CHECK;
/* wal_frames_end - end the stream, and drop an incomplete frame. */
void wal_frames_end(struct wal_frames *frames);
/* wal_frames_contiguous - whether @group has every entry after its log start. A gap before the
 * start is harmless, and the entries before such a gap are dropped. */
bool wal_frames_contiguous(struct wal_group *group);

#endif
