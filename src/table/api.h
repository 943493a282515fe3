/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_API_H
#define TABLE_API_H

#include "base/list.h"
#include "core/owner.h"
#include "skein/table.h"
#include "table/table.h"
#include "table/undo.h"

/* Restricts changes to a table, and records its errors, while a state machine's apply or query uses
 * the table. */
struct table_guard {
    /* refusal - return why the row with @key may not be changed, or NULL if it may. A NULL @key
     * stands for all rows. */
    const char *(*refusal)(const void *arg, const void *key, size_t key_bytes);
    const void *arg;
    const char *refused;     /* the latest refusal */
    int refused_code;        /* and the error that its call returned */
    struct table_undo *undo; /* receives the rows that are replaced; may be NULL */
    /* The changes will be undone on this replica alone. So the rows that a mask hides stay as they
     * are, and a clear, which would be costly to undo, is only noted. */
    bool is_trial, has_skipped_write, has_skipped_clear;
    /* Receives the changes (table/changes.h), and may be NULL. They include the rows that are
     * replaced if lists_replaced is set, and are otherwise condensed from time to time. */
    struct wire_writer *changes;
    bool lists_replaced;
    size_t condensed_bytes;
    /* Receives the key of each lookup, after its length as a u32, and may be NULL. */
    struct wire_writer *lookups;
    /* on_found - see the key of each row that a lookup or a cursor returns. It may be NULL. */
    void (*on_found)(const void *key, size_t key_bytes);
    /* The first storage error. A replica that continued after it would diverge from the others. */
    int failure;
    /* is_foreign - whether the row with @key may lie in another table, so that a lookup in this one
     * proves nothing. It may be NULL. The lookup is answered, but is noted here. */
    bool (*is_foreign)(const void *arg, const void *key, size_t key_bytes);
    bool has_read_foreign;
    /* What a query's cursors and statistics have seen beyond the rows that are surely here. */
    struct table_overview {
        uint64_t foreign_count; /* of the rows that cursors have returned */
        bool has_counted;
        /* The query is being repeated without all that, to see whether its answer depends on it. */
        bool is_withheld;
    } overview;
    bool wants_undo;     /* the machine has called skein_command_undo */
    bool is_unconverted; /* the request and the rows are not both typed, or both untyped */
    /* A command that has sent a message while the outbox is over its limit is undone, unless it
     * `drains`, as everything but a client's new write does. */
    bool has_sent, is_over_limit, drains;
    /* If `compares` is set, has_changed tells whether any row got another value or was removed. */
    bool compares, has_changed;
    /* before_change - see each change that is not refused. @value is NULL for a removal, whose row
     * need not exist, and @key is NULL too if the table is cleared. It may be NULL. */
    void (*before_change)(void *observer, const struct bytes *key, const struct bytes *value);
    void *observer;
};

/* Hides rows from the functions of skein/table.h. A zeroed mask hides nothing. */
struct table_mask {
    bool (*hides)(const struct table_mask *mask, struct bytes key);
    /* before_put - replace the mask, if need be, by one that shows @key. Return NULL, or why the
     * row may not be written. */
    const char *(*before_put)(const struct table_mask *mask, struct bytes key);
    void *owner;
    struct bytes rule; /* for the callbacks; the mask holds a reference */
    /* The hidden rows are counted only once somebody asks, because that reads the whole table. */
    bool is_counted;
    uint64_t hidden_count, hidden_bytes;
};

/* The rows under a prefix, which belong to the library. The functions of skein/table.h do not show
 * them, and do not change them under a guard. */
struct table_reserved {
    struct bytes prefix; /* empty if there are none; its last byte is not 0xff */
    bool is_counted;     /* as in a mask; reset it after changing such rows directly */
    uint64_t count, bytes;
};

/* The struct behind the handles of skein/table.h. It wraps an internal table (table/table.h), or a
 * snapshot of such a table. */
struct skein_table {
    uint64_t magic;
    struct skein_shard *shard;
    struct table *inner;
    uint64_t user_count; /* counts open cursors, snapshots and suspended calls */
    uint64_t version;    /* incremented by every change that invalidates cursors */
    bool is_persisting;
    struct table_guard *guard; /* may be NULL */
    struct table_mask mask;    /* a snapshot keeps the mask of its moment */
    struct table_reserved reserved;
    struct skein_list link; /* in the list that was passed to table_collect */
    /* The remaining fields are set only in a snapshot. */
    struct skein_table *origin;
    struct table_snapshot *snapshot;
    struct skein_table_stats stats;
};

/* TABLE_CHECK_CURRENT - check that @table is not a snapshot. Use it after OBJECT_CHECK. */
#define TABLE_CHECK_CURRENT(table)   \
    (OWNER_CHECK((table)->shard),    \
     USAGE_REQUIRE(!(table)->origin, \
                   "the table is a snapshot; pass the table that it was taken of"))

/* table_collect - add the tables that this fiber opens to @tables, or stop collecting if @tables is
 * NULL. A table leaves the list when it is closed. */
void table_collect(struct skein_list *tables);

/* table_set_mask - **Ownership**: takes the reference to the mask's rule. */
void table_set_mask(struct skein_table *table, struct table_mask mask);

static inline bool
table_hides(const struct skein_table *table, const void *key, size_t key_bytes)
{
    return table->mask.hides &&
           table->mask.hides(&table->mask, bytes_borrow(key ? key : "", key_bytes));
}

static inline bool
table_is_reserved(const struct skein_table *table, const void *key, size_t key_bytes)
{
    const struct bytes prefix = table->reserved.prefix;
    return prefix.count > 0 && key_bytes >= prefix.count &&
           memcmp(key, prefix.data, prefix.count) == 0;
}

/* table_write_reserved - put a reserved row, or remove it if @value is empty. */
int table_write_reserved(struct skein_table *table, struct bytes key,
                         struct bytes value) SKEIN_MUST_CHECK;

/* table_remove_any - remove a row, even a hidden one, whose value has @value_bytes. */
int table_remove_any(struct skein_table *table, struct bytes key,
                     size_t value_bytes) SKEIN_MUST_CHECK;

/* table_publish - wrap @inner in a public table object, which takes ownership of it. */
struct skein_table *table_publish(struct table *inner);

#endif
