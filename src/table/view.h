/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_VIEW_H
#define STORE_VIEW_H

#include "table/table.h"

/*
 * A snapshot as a read-only table, for reads that take long. Its reads yield the shard every so
 * often, suspend while the disk reads (table/cold.h), and fail with -SKEIN_ECANCELED once the fiber
 * is cancelled. It has get, stats, the cursor calls and close, and nothing else.
 */

/* store_view_open - a view of @table as it is now. Close it before @table. */
struct store_table *store_view_open(struct store_table *table);
struct store_snapshot *store_view_snapshot(struct store_table *view);
/* store_view_limit - for a rehearsal of a table on disk: fail with -SKEIN_ECANCELED once much has
 * been read without a fetch, counted from now. */
void store_view_limit(struct store_table *view);
/* store_view_unwrap - if *@table is a view, replace it and its cursor by those that they read. */
bool store_view_unwrap(struct store_table **table, struct store_cursor **cursor);

#endif
