/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_OVERLAY_H
#define STORE_OVERLAY_H

#include "table/table.h"

/*
 * A table that shows another one, and keeps its own changes to itself. It takes no snapshots, and
 * its statistics have only key_count.
 *
 * Copying a large value for a small change would cost O(n). So edit changes a value of the base
 * where it lies, and the overlay takes that back when it is closed. Over a read-only base, edit
 * copies a small value, and fails with -SKEIN_ENOMEM for a large one.
 */

/* store_overlay_open - @base is borrowed. Until the overlay is closed it must not change, and may
 * be read only while store_overlay_has_edited_base is false.
 * **Returns** 0 or -SKEIN_ENOMEM. */
int store_overlay_open(struct store_table **out_table, struct store_table *base) SKEIN_MUST_CHECK;
bool store_overlay_has_edited_base(struct store_table *overlay);

/* store_overlay_bytes - the memory that its changes take, or would take in any kind of table. */
uint64_t store_overlay_bytes(struct store_table *overlay);
/* store_overlay_growth - about what they add to the data, which leaves out copies of edited values.
 */
uint64_t store_overlay_growth(struct store_table *overlay);
/* store_overlay_limit - once a change would pass @bytes_max, all calls fail with -SKEIN_ENOMEM,
 * until the next call of this function. 0: no limit. */
void store_overlay_limit(struct store_table *overlay, uint64_t bytes_max);

/* store_overlay_mark - from now on, record how to undo the changes. store_overlay_keep ends that,
 * and store_overlay_undo ends it and goes back to the mark. */
void store_overlay_mark(struct store_table *overlay);
void store_overlay_keep(struct store_table *overlay);
int store_overlay_undo(struct store_table *overlay) SKEIN_MUST_CHECK;

/* store_overlay_unwrap - if *@table is an overlay, replace it and its cursor by the base's. */
bool store_overlay_unwrap(struct store_table **table, struct store_cursor **cursor);

#endif
