/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_MOVE_H
#define DISK_WAL_MOVE_H

#include "disk/wal/wal_scan.h"

enum wal_move_state {
    WAL_MOVE_READING, /* the keeper reads the segment's live entries into memory */
    WAL_MOVE_WRITING  /* the writer appends them to the active segment */
};

/* One move of live entries out of the oldest segment. */
struct wal_move {
    enum wal_move_state state;
    uint32_t segment;
    struct wal_scan scan;
    size_t next; /* the element of scan.groups to write next */
};

struct wal_mover {
    struct wal_move *move;    /* NULL if no move is running */
    uint32_t budget;          /* how many more segments may be emptied */
    uint32_t budget_segment;  /* the value of wal.carried when the budget last grew */
    uint32_t refused_segment; /* no move is tried while wal.carried has this value */
};

/* wal_move_due - whether to empty the oldest segment now. If so, charges the budget. O(groups). */
bool wal_move_due(struct wal *wal);
/* wal_move_read - on the keeper, begin a move and read its entries. **Returns** 0 once the writer
 * has taken over; -SKEIN_ECORRUPT; -errno; -SKEIN_ECLOSED. */
int wal_move_read(struct wal *wal) SKEIN_MUST_CHECK;
/* wal_move_is_writing - whether the writer must call wal_move_put. */
bool wal_move_is_writing(const struct wal_mover *mover);
/* wal_move_put - on the writer, encode the entries of the next few groups. */
int wal_move_put(struct wal *wal) SKEIN_MUST_CHECK;
void wal_move_free(struct wal *wal);

#endif
