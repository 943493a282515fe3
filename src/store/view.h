/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_VIEW_H
#define STORE_VIEW_H

#include "store/table.h"

/*
 * A snapshot as a read-only table, for reads that take long. Its reads yield the shard every so
 * often, and fail with -SKEIN_ECANCELED once the fiber is cancelled. It has get, stats, the cursor
 * calls and close, and nothing else.
 */

/* store_view_open - a view of @table as it is now. Close it before @table. */
struct store_table *store_view_open(struct store_table *table);

#endif
