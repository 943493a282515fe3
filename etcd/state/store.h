/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_STATE_STORE_H
#define ETCD_STATE_STORE_H

#include "etcd/state/keys.h"
#include "skein/table.h"

/*
 * The replicated state, as rows of a table (docs/design/services.md), or a snapshot of it.
 *
 * The first storage error is kept in `failure`, and from then on every row seems absent. So check
 * etcd_store_error before using a result. The node does that after each command.
 */

/* The store's counters and settings. They are saved in this order, so new fields go at the end. */
struct etcd_meta {
    int64_t cluster_id, time_ms; /* time_ms is the log time of the last command */
    int64_t revision;
    int64_t compacted; /* new reads and watches may not begin below this */
    int64_t floor;     /* the history is complete from here on; at most `compacted` */
    int64_t sweep_revision, sweep_step; /* the next change for etcd_history_sweep */
    int64_t origin;                     /* the revision of the last import or restore */
    int64_t is_importing;
    int64_t key_count, lease_count, change_count; /* change_count never decreases */
    int64_t live_bytes;                           /* the size of the current pairs and leases */
    int64_t history_bytes;                        /* the size of old versions and deletions */
    int64_t quota_bytes;
    /* The bytes that the last write refused by the quota needed. It returns to 0 once they fit. */
    int64_t wanted_bytes;
    int64_t alarms;   /* a bit for each AlarmType that an operator has raised */
    int64_t clock_ms; /* the lease clock */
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
    uint32_t step_count; /* the number of changes so far in the unfinished revision */
    int failure;
    bool is_snapshot; /* this is a read-only snapshot, whose reads may suspend */
    bool is_on_disk;
    bool is_dry_run, has_missed;
    bool is_before_key_ranges; /* the command being applied precedes ETCD_EDITION_KEY_RANGES */
    uint32_t read_count;
    struct etcd_observer observer;
    /* Tracks the total size of the large replies to the log entry `index`. `bytes_max` limits that
     * total, and 0 means no limit. */
    struct {
        size_t bytes_max, bytes;
        uint64_t index;
        uint8_t *small; /* holds a small reply, which therefore needs no allocation */
    } replies;
    struct etcd_buffer key, value; /* buffers for the row that is being read or written */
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
/* etcd_store_skip_miss - in a dry run, clear the failure from a row that was not in memory, so that
 * the run can request more rows and all are fetched together. The caller must not depend on the
 * missing row. */
void etcd_store_skip_miss(struct etcd_store *store);

/* etcd_store_pace - in a snapshot, yield now and then, and fail the store if the fiber is
 * cancelled. */
void etcd_store_pace(struct etcd_store *store);

/* `meta` is written to its row only before the table is saved or persisted. */
void etcd_store_write_meta(struct etcd_store *store);
void etcd_store_read_meta(struct etcd_store *store);

/* etcd_store_admit - ETCD_NO_SPACE unless the live data may grow by @bytes. */
enum etcd_error etcd_store_admit(struct etcd_store *store, int64_t bytes);
/* etcd_store_raise - jump forward to @revision, and treat all earlier revisions as compacted. */
void etcd_store_raise(struct etcd_store *store, int64_t revision);

/* etcd_row_get - if it returns true, release @out_value with skein_bytes_unref. */
bool etcd_row_get(struct etcd_store *store, struct etcd_row row, struct skein_bytes *out_value);
void etcd_row_put(struct etcd_store *store, struct etcd_row row, struct etcd_span value);
/* etcd_row_put_value - put what was appended to store->value, and clear that. */
void etcd_row_put_value(struct etcd_store *store, struct etcd_row row);
bool etcd_row_remove(struct etcd_store *store, struct etcd_row row);

/* These write and read a sequence of varints. Malformed input sets the store's failure. */
void etcd_put_numbers(struct etcd_buffer *out, const int64_t *numbers, size_t count);
bool etcd_take_numbers(struct etcd_store *store, struct etcd_span *in, int64_t *out_numbers,
                       size_t count);

static inline struct etcd_span
etcd_span_of_bytes(struct skein_bytes bytes)
{
    return (struct etcd_span){bytes.data, bytes.count};
}

/* An iterator over rows in key order. Unless the store is a snapshot, the caller must call
 * etcd_rows_seek after changing the table or suspending. */
struct etcd_rows {
    struct etcd_store *store;
    struct skein_table_cursor *cursor;
    struct etcd_row prefix;
    struct etcd_span key, value; /* of the current row; the key is without the prefix */
};

/* etcd_rows_open - iterate over the rows whose keys begin with prefix.head, starting at
 * prefix.name. */
void etcd_rows_open(struct etcd_rows *rows, struct etcd_store *store, struct etcd_row prefix);
void etcd_rows_seek(struct etcd_rows *rows, struct etcd_row row);
bool etcd_rows_next(struct etcd_rows *rows);
void etcd_rows_close(struct etcd_rows *rows);

/* etcd_store_copy - copy @bytes into @buffer, so that they outlive a change of the table. */
struct etcd_span etcd_store_copy(struct etcd_store *store, struct etcd_buffer *buffer,
                                 struct etcd_span bytes);

#endif
