/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_API_H
#define TABLE_API_H

#include "base/list.h"
#include "core/owner.h"
#include "skein/table.h"
#include "table/table.h"

/* What watches over a table while a state machine's apply or query has it. */
struct table_guard {
    /* refusal - why an entry may not be changed, or NULL. Without a @key it stands for all. */
    const char *(*refusal)(const void *arg, const void *key, size_t key_bytes);
    const void *arg;
    const char *refused; /* the latest refusal */
    int failure;         /* the first storage error, after which this replica would diverge */
};

/* The object of skein/table.h: a table of table/table.h, or a snapshot of one. */
struct skein_table {
    uint64_t magic;
    struct skein_shard *shard;
    struct table *inner;
    uint64_t user_count; /* its cursors, its snapshots, and calls that are suspended */
    uint64_t version;    /* rises with everything that invalidates a cursor */
    bool is_persisting;
    struct table_guard *guard; /* may be NULL */
    struct skein_list link;    /* in a list of table_collect */
    /* Only in a snapshot. */
    struct skein_table *origin;
    struct table_snapshot *snapshot;
    struct skein_table_stats stats;
};

/* TABLE_CHECK_CURRENT - after OBJECT_CHECK, in a function that takes no snapshot. */
#define TABLE_CHECK_CURRENT(table)   \
    (OWNER_CHECK((table)->shard),    \
     USAGE_REQUIRE(!(table)->origin, \
                   "the table is a snapshot; pass the table that it was taken of"))

/* table_collect - add the tables that this fiber opens to @tables, or end that with NULL. A table
 * leaves the list when it is closed. */
void table_collect(struct skein_list *tables);

/* table_publish - the public object of @inner, which it takes over. */
struct skein_table *table_publish(struct table *inner);

#endif
