/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_OVERLAY_H
#define TABLE_OVERLAY_H

#include "table/table.h"

/*
 * An overlay is a table that shows the rows of a base table, and keeps its own changes separate. It
 * takes no snapshots, and its statistics have only key_count.
 *
 * Copying a large value for a small change would cost O(n). So edit changes a value of the base in
 * place, and the overlay undoes that change when it is closed. Over a read-only base, edit copies a
 * small value, and fails with -SKEIN_ENOMEM for a large one.
 */

/* table_overlay_open - open an overlay over @base, which is borrowed. Until the overlay is closed,
 * @base must not change, and may be read only while table_overlay_has_edited_base is false.
 * **Returns** 0 or -SKEIN_ENOMEM. */
int table_overlay_open(struct table **out_table, struct table *base) SKEIN_MUST_CHECK;
bool table_overlay_has_edited_base(struct table *overlay);

/* table_overlay_bytes - return the memory that the overlay's changes take, including the copies
 * that they would need in any kind of table. */
uint64_t table_overlay_bytes(struct table *overlay);
/* table_overlay_growth - return roughly how much the changes add to the data. Copies of edited
 * values do not count. */
uint64_t table_overlay_growth(struct table *overlay);
/* table_overlay_limit - once a change would pass @bytes_max, all calls fail with -SKEIN_ENOMEM,
 * until the next call of this function. 0: no limit. */
void table_overlay_limit(struct table *overlay, uint64_t bytes_max);

/* table_overlay_savepoint - set a savepoint, and record how to undo all later changes.
 * table_overlay_keep drops the savepoint, and table_overlay_undo rolls back to it and drops it. */
void table_overlay_savepoint(struct table *overlay);
void table_overlay_keep(struct table *overlay);
int table_overlay_undo(struct table *overlay) SKEIN_MUST_CHECK;

/* table_overlay_unwrap - if *@table is an overlay, replace it and its cursor by the base's. */
bool table_overlay_unwrap(struct table **table, struct table_cursor **cursor);

#endif
