/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_GAPS_H
#define TABLE_GAPS_H

#include "base/wire.h"
#include "table/table.h"

/*
 * For a table that lays changes over a lower one: key ranges in which every lower row is known to
 * be hidden. A cursor records the long runs of deleted rows that it has stepped over, and later
 * cursors jump over them. Without that, removing the first row n times would take O(n^2).
 *
 * A put needs no bookkeeping, because it hides the lower row as the deletion did. Only taking a
 * change back makes the gaps invalid. They are a cache, so a lack of memory is no error.
 */

/* Zeroed is empty. */
struct table_gaps {
    struct table *ranges; /* from the last key of each to its first; may be NULL */
};

/* The deleted rows that a cursor steps over in one call. Zeroed at first. */
struct table_gap_run {
    uint64_t count;
    struct wire_writer first, last, target;
};

/* table_gaps_clear - forget all; also to free them. */
void table_gaps_clear(struct table_gaps *gaps);

/* table_gap_run_add - the cursor is at the deleted row @key. True if it is time to look for a gap.
 */
bool table_gap_run_add(struct table_gap_run *run, struct bytes key);
/* table_gaps_find - if a gap goes on behind that row, get its last key, which is valid until the
 * next call. The cursor may move its lower tables there. */
bool table_gaps_find(struct table_gaps *gaps, struct table_gap_run *run, struct bytes *out_key);
/* table_gap_run_end - record @run in @gaps if it was long, and free it. */
void table_gap_run_end(struct table_gap_run *run, struct table_gaps *gaps);

#endif
