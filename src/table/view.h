/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_VIEW_H
#define TABLE_VIEW_H

#include "table/table.h"

/*
 * A view presents a snapshot as a read-only table, for reads that take long. Its reads yield the
 * shard every so often, suspend while the disk reads (table/cold.h), and fail with -SKEIN_ECANCELED
 * once the fiber is cancelled. It has get, stats, the cursor calls and close, and nothing else.
 */

/* table_view_open - a view of @table as it is now. Close it before @table. */
struct table *table_view_open(struct table *table);
struct table_snapshot *table_view_snapshot(struct table *view);
/* table_view_limit - make reads fail with -SKEIN_ECANCELED once much has been read without fetching
 * a page, counted from now. This is for a dry run on a table on disk. */
void table_view_limit(struct table *view);
/* table_view_unwrap - if *@table is a view, replace it and its cursor by the underlying table and
 * cursor. */
bool table_view_unwrap(struct table **table, struct table_cursor **cursor);

#endif
