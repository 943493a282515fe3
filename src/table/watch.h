/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_WATCH_H
#define STORE_WATCH_H

#include "table/table.h"

/*
 * Records which rows of a table may have changed. It puts its own functions in the table's place,
 * so a table that nobody watches pays nothing. A table has at most one watch.
 */
struct store_watch {
    struct store_ops ops;
    const struct store_ops *inner;
    struct store_table *table;
    /* The owner takes from these two what it has dealt with. */
    struct store_table *changed; /* keys without values */
    bool was_cleared;            /* before all of those changes */
    int failure;                 /* a change could not be recorded */
};

void store_watch_init(struct store_watch *watch, struct store_table *table);
void store_watch_deinit(struct store_watch *watch);
/* store_watch_stop - record no later change of the table, but keep what is recorded. */
void store_watch_stop(struct store_watch *watch);
/* store_watch_mark - count the row as changed. */
void store_watch_mark(struct store_watch *watch, struct bytes key);

#endif
