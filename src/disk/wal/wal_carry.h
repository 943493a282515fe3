/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_CARRY_H
#define DISK_WAL_CARRY_H

#include "disk/wal/wal_group.h"

/*
 * The carry is the state of all groups, written at the start of each segment so that recovery does
 * not need the earlier segments. It may span several blocks and batches.
 *
 *   head  the number of rows; and if a frame continues from the previous segment, its remaining
 *         bytes and the state of its group after it
 *   row   a group's id, state and last entry, as of the last complete frame
 */

#define WAL_CARRY_HEAD_BYTES 80u
#define WAL_CARRY_ROW_BYTES 60u

struct wal_carry {
    uint64_t continuing_bytes; /* 0: no frame continues, and any incomplete frame is dropped */
    struct wal_summary after;  /* the state of the continuing frame's group after that frame */
    uint32_t row_count;
    bool lasts; /* whether the rows have each group's last index and term */
};

/* wal_carry_bytes - the encoded size of the carry of @groups. O(groups). */
size_t wal_carry_bytes(const struct wal_groups *groups);
/* wal_carry_encode - write wal_carry_bytes to @to. It ignores @carry's row_count and lasts. */
void wal_carry_encode(uint8_t *to, const struct wal_carry *carry, const struct wal_groups *groups);

/* wal_carry_decode - decode the head. **Returns** 0 or -SKEIN_ECORRUPT. */
int wal_carry_decode(const uint8_t head[WAL_CARRY_HEAD_BYTES],
                     struct wal_carry *out_carry) SKEIN_MUST_CHECK;
/* wal_carry_row - decode the group, state and last entry of one row. */
struct wal_summary wal_carry_row(const uint8_t row[WAL_CARRY_ROW_BYTES]);

#endif
