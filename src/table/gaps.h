/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_GAPS_H
#define TABLE_GAPS_H

#include "base/wire.h"
#include "table/table.h"

/*
 * A *gap* is a key range in which a table that overlays changes on a lower table is known to hide
 * every lower row. A cursor records the long runs of deleted rows that it has stepped over, and
 * later cursors jump over them. Without that, removing the first row n times would take O(n^2).
 *
 * A put needs no bookkeeping, because it hides the lower row as the deletion did. Only taking a
 * change back makes the gaps invalid. They are a cache, so a lack of memory is no error.
 */

/* A set of gaps. A zeroed struct is an empty set. */
struct table_gaps {
    struct table *ranges; /* maps each gap's last key to its first key; may be NULL */
};

/* The run of deleted rows that a cursor steps over in one call. Zero it to initialize it. */
struct table_gap_run {
    uint64_t count;
    struct wire_writer first, last, target;
};

/* table_gaps_clear - forget all gaps, and free their memory. */
void table_gaps_clear(struct table_gaps *gaps);

/* table_gap_run_add - record that the cursor is at the deleted row @key. Returns true if it is time
 * to call table_gaps_find. */
bool table_gap_run_add(struct table_gap_run *run, struct bytes key);
/* table_gaps_find - return whether a known gap continues after the run's last row. If so, @out_key
 * is the gap's last key, which is valid until the next call. The cursor may then move its lower
 * tables to that key. */
bool table_gaps_find(struct table_gaps *gaps, struct table_gap_run *run, struct bytes *out_key);
/* table_gap_run_end - record @run in @gaps if it was long, and free it. */
void table_gap_run_end(struct table_gap_run *run, struct table_gaps *gaps);

#endif
