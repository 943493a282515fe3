/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_WATCH_H
#define TABLE_WATCH_H

#include "table/table.h"

/*
 * Records which rows of a table may have changed. A watch replaces the table's operations by its
 * own, so a table without a watch pays nothing. A table has at most one watch.
 */
struct table_watch {
    struct table_ops ops;
    const struct table_ops *inner;
    struct table *table;
    /* The watch's owner removes a key from `changed`, or resets `was_cleared`, once it has handled
     * that change. */
    struct table *changed; /* the changed keys, without values */
    bool was_cleared;      /* the table was cleared before all of those changes */
    int failure;           /* a change could not be recorded */
};

void table_watch_init(struct table_watch *watch, struct table *table);
void table_watch_deinit(struct table_watch *watch);
/* table_watch_stop - record no later change of the table, but keep what is recorded. */
void table_watch_stop(struct table_watch *watch);
/* table_watch_mark - record the row with @key as changed. */
void table_watch_mark(struct table_watch *watch, struct bytes key);

#endif
