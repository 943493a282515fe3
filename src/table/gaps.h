/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_GAPS_H
#define STORE_GAPS_H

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
struct store_gaps {
    struct store_table *ranges; /* from the last key of each to its first; may be NULL */
};

/* The deleted rows that a cursor steps over in one call. Zeroed at first. */
struct store_gap_run {
    uint64_t count;
    struct wire_writer first, last, target;
};

/* store_gaps_clear - forget all; also to free them. */
void store_gaps_clear(struct store_gaps *gaps);

/* store_gap_run_add - the cursor is at the deleted row @key. True if it is time to look for a gap.
 */
bool store_gap_run_add(struct store_gap_run *run, struct bytes key);
/* store_gaps_find - if a gap goes on behind that row, get its last key, which is valid until the
 * next call. The cursor may move its lower tables there. */
bool store_gaps_find(struct store_gaps *gaps, struct store_gap_run *run, struct bytes *out_key);
/* store_gap_run_end - record @run in @gaps if it was long, and free it. */
void store_gap_run_end(struct store_gap_run *run, struct store_gaps *gaps);

#endif
