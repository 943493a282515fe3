/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_STATE_STORE_H
#define ETCD_STATE_STORE_H

#include "etcd/state/keys.h"
#include "skein/table.h"

/*
 * The replicated state, as rows of a table (docs/design/0070-etcd.md), or a snapshot of it.
 *
 * A storage error is latched in `failure`, and from then on every row seems absent. So check
 * etcd_store_error before using a result. The node does that after each command.
 */

/* It is stored field by field, so new fields go at the end. */
struct etcd_meta {
    int64_t cluster_id, time_ms; /* of the last command */
    int64_t revision;
    int64_t compacted; /* new reads and watches may not begin below this */
    int64_t floor;     /* the history is complete from here on; at most `compacted` */
    int64_t sweep_revision, sweep_step; /* the next change for etcd_history_sweep */
    int64_t origin; /* the revision of the last import or restore, which has no events */
    int64_t is_importing;
    int64_t key_count, lease_count, change_count; /* the last is of all time */
    int64_t live_bytes;                           /* of current pairs and leases */
    int64_t history_bytes;                        /* of replaced pairs and deletions */
    int64_t quota_bytes;
    int64_t wanted_bytes; /* by the last write that the quota refused, until there is such room */
    int64_t alarms;       /* a bit for each AlarmType that an operator has raised */
    int64_t clock_ms;     /* the lease clock */
    int64_t auth_enabled, auth_revision;
};

/* Neither callback may suspend or use the store. */
struct etcd_observer {
    void (*on_change)(void *arg, struct etcd_span key, int64_t revision);
    /* Any key may change from @revision on without on_change, as when a snapshot is loaded. */
    void (*on_reset)(void *arg, int64_t revision);
    void *arg;
};

struct etcd_store {
    struct skein_table *table;
    struct etcd_meta meta;
    uint32_t step_count; /* changes so far of the revision that is being made */
    int failure;
    bool is_snapshot; /* its reads may suspend */
    bool is_on_disk;
    bool is_dry_run, has_missed;
    uint32_t read_count;
    struct etcd_observer observer;
    /* The large replies of one log entry may take bytes_max together; 0: any amount. */
    struct {
        size_t bytes_max, bytes;
        uint64_t index;
    } replies;
    struct etcd_buffer key, value; /* of the row that is being looked up or written */
};

enum etcd_row_kind {
    ETCD_ROW_ALARM = 'a',
    ETCD_ROW_LEASED_KEY = 'b',
    ETCD_ROW_CLIENT_URL = 'c',
    ETCD_ROW_DEADLINE = 'd',
    ETCD_ROW_HISTORY = 'h',
    ETCD_ROW_KEY = 'k',
    ETCD_ROW_LEASE = 'l',
    ETCD_ROW_META = 'm',
    ETCD_ROW_ROLE = 'r',
    ETCD_ROW_SECRET = 's',
    ETCD_ROW_USER = 'u',
};

/* The key of a row: its kind and up to two numbers, and then a name. */
struct etcd_row {
    uint8_t head[17], head_bytes;
    struct etcd_span name;
};

static inline struct etcd_row
etcd_row(enum etcd_row_kind kind)
{
    return (struct etcd_row){.head = {kind}, .head_bytes = 1};
}

static inline struct etcd_row
etcd_row_named(enum etcd_row_kind kind, struct etcd_span name)
{
    return (struct etcd_row){.head = {kind}, .head_bytes = 1, .name = name};
}

struct etcd_row etcd_row_numbered(enum etcd_row_kind kind, int64_t number);
/* etcd_row_add - append a number of @bytes to the head. */
void etcd_row_add(struct etcd_row *row, int64_t number, size_t bytes);
/* etcd_row_take_number - take a number of 8 bytes from the front of a part of a row's key. */
int64_t etcd_row_take_number(struct etcd_store *store, struct etcd_span *key);

/* etcd_store_snapshot - open a read-only store with the present state. */
void etcd_store_snapshot(const struct etcd_store *store, struct etcd_store *out_snapshot);
void etcd_store_close(struct etcd_store *store);

void etcd_store_fail(struct etcd_store *store, int rc);
/* etcd_store_error - the store's failure if it has one, and else @error. */
enum etcd_error etcd_store_error(const struct etcd_store *store, enum etcd_error error);
/* etcd_store_dry_run - run @count steps on a scratch copy of @store, so that they then find their
 * rows in memory (skein_table_rehearse). It suspends only if the table is cold. */
typedef void etcd_step_fn(struct etcd_store *scratch, const void *arg, size_t index);
void etcd_store_dry_run(struct etcd_store *store, etcd_step_fn *step, const void *arg,
                        size_t count);
/* etcd_store_skip_miss - in a dry run, go on after a row that was not in memory, so that the next
 * ones are fetched with it. What follows must not depend on that row. */
void etcd_store_skip_miss(struct etcd_store *store);

/* etcd_store_pace - in a snapshot, yield now and then, and fail if the call was given up. */
void etcd_store_pace(struct etcd_store *store);

/* `meta` is written to its row only before the table is saved or persisted. */
void etcd_store_write_meta(struct etcd_store *store);
void etcd_store_read_meta(struct etcd_store *store);

/* etcd_store_admit - ETCD_NO_SPACE unless the live data may grow by @bytes. */
enum etcd_error etcd_store_admit(struct etcd_store *store, int64_t bytes);
/* etcd_store_raise - skip to @revision, and make all before it unavailable. */
void etcd_store_raise(struct etcd_store *store, int64_t revision);

/* etcd_row_get - if it returns true, release @out_value with skein_bytes_unref. */
bool etcd_row_get(struct etcd_store *store, struct etcd_row row, struct skein_bytes *out_value);
void etcd_row_put(struct etcd_store *store, struct etcd_row row, struct etcd_span value);
/* etcd_row_put_value - put what was appended to store->value, and clear that. */
void etcd_row_put_value(struct etcd_store *store, struct etcd_row row);
bool etcd_row_remove(struct etcd_store *store, struct etcd_row row);

/* Values that begin with varints. Malformed ones fail the store. */
void etcd_put_numbers(struct etcd_buffer *out, const int64_t *numbers, size_t count);
bool etcd_take_numbers(struct etcd_store *store, struct etcd_span *in, int64_t *out_numbers,
                       size_t count);

static inline struct etcd_span
etcd_span_of_bytes(struct skein_bytes bytes)
{
    return (struct etcd_span){bytes.data, bytes.count};
}

/* A walk over rows in order. Except in a snapshot, it must seek after a change or a suspension. */
struct etcd_rows {
    struct etcd_store *store;
    struct skein_table_cursor *cursor;
    struct etcd_row prefix;
    struct etcd_span key, value; /* of the current row; the key is without the prefix */
};

/* etcd_rows_open - walk the rows that begin with the head of @prefix, from its name on. */
void etcd_rows_open(struct etcd_rows *rows, struct etcd_store *store, struct etcd_row prefix);
void etcd_rows_seek(struct etcd_rows *rows, struct etcd_row row);
bool etcd_rows_next(struct etcd_rows *rows);
void etcd_rows_close(struct etcd_rows *rows);

/* etcd_store_copy - copy @bytes into @buffer, so that they outlive a change of the table. */
struct etcd_span etcd_store_copy(struct etcd_store *store, struct etcd_buffer *buffer,
                                 struct etcd_span bytes);

#endif
