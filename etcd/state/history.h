/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_STATE_HISTORY_H
#define ETCD_STATE_HISTORY_H

#include "etcd/state/store.h"

/*
 * Keys and their history. These hold between commands:
 * - Every change at or above the floor is stored, and so is each key's last put below it, unless a
 *   change at or below the floor has replaced that.
 * - A key's row is a copy of its newest change, and goes when that change goes.
 * - A key is listed under a lease exactly if its newest change names that lease.
 */

struct etcd_position {
    int64_t revision, step; /* revision 0: none */
};

/* It is stored field by field. */
struct etcd_change {
    struct etcd_position at;
    struct etcd_position previous, shortcut; /* earlier changes of the same key */
    int64_t shortcut_length;                 /* in changes */
    int64_t create_revision, version, lease; /* all 0 in a deletion */
    int64_t pair_bytes;
};

/* A change with its KeyValue in wire form. */
struct etcd_record {
    struct etcd_change change;
    struct etcd_span pair;
    struct skein_bytes row; /* holds `pair`, if the record is from etcd_record_get */
};

static inline bool
etcd_is_put(const struct etcd_change *change)
{
    return change->version > 0;
}

/* ---- reading ---- */

/* etcd_revision - the newest revision, which may be the one that is being made. */
static inline int64_t
etcd_revision(const struct etcd_store *store)
{
    return store->meta.revision + (store->step_count > 0);
}

/* etcd_check_revision - whether a client may read at @revision, where 0 or less means now. */
enum etcd_error etcd_check_revision(const struct etcd_store *store, int64_t revision);

/* etcd_key_get - get the newest change of @key, or zeros. Returns whether the key exists. */
bool etcd_key_get(struct etcd_store *store, struct etcd_span key, struct etcd_change *out_change);

/* etcd_record_get - get a change that must be stored. After a failure the record is empty. */
struct etcd_record etcd_record_get(struct etcd_store *store, struct etcd_position at);
void etcd_record_release(struct etcd_record *record);
struct etcd_span etcd_record_key(const struct etcd_record *record);
struct etcd_span etcd_record_value(const struct etcd_record *record);

/* etcd_records_warm - in a snapshot, fetch these changes from the disk together. */
#define ETCD_WARM_COUNT 64u
void etcd_records_warm(struct etcd_store *store, const struct etcd_position *positions,
                       size_t count);

/* etcd_put_stored_pair - append the pair of the change at @at as @field. */
void etcd_put_stored_pair(struct etcd_buffer *out, unsigned field, struct etcd_store *store,
                          struct etcd_position at);
/* etcd_put_pair, etcd_pair_size - append the fields of a KeyValue, or measure them. */
void etcd_put_pair(struct etcd_buffer *out, struct etcd_span key, struct etcd_span value,
                   const struct etcd_change *change);
size_t etcd_pair_size(size_t key_bytes, size_t value_bytes, const struct etcd_change *change);
/* etcd_pair_cost - what a pair of this size counts toward the quota or the limit of the history. */
int64_t etcd_pair_cost(size_t key_bytes, int64_t pair_bytes);

/* A walk over the keys that existed at a revision, which is not below the floor. */
struct etcd_scan {
    struct etcd_rows rows;
    struct etcd_keys keys;
    int64_t revision;
    bool is_done;
    int64_t absent_count; /* the keys that it has passed, because they did not exist then */
    struct etcd_span key; /* the current key, and its change */
    struct etcd_change change;
};

void etcd_scan_open(struct etcd_scan *scan, struct etcd_store *store, struct etcd_keys keys,
                    int64_t revision);
bool etcd_scan_next(struct etcd_scan *scan);
void etcd_scan_close(struct etcd_scan *scan);

/* etcd_history_open, etcd_history_next - walk the changes from @from on, until etcd_rows_close. */
void etcd_history_open(struct etcd_rows *rows, struct etcd_store *store, struct etcd_position from);
bool etcd_history_next(struct etcd_rows *rows, struct etcd_record *out_record);

/* etcd_history_hash - a checksum of all that clients can see up to @revision. */
uint32_t etcd_history_hash(struct etcd_store *store, int64_t revision);

/* ---- writing ---- */

/* These add to the next revision. @old is from etcd_key_get, and @key must not lie in the table. */
void etcd_key_put(struct etcd_store *store, struct etcd_span key, const struct etcd_change *old,
                  struct etcd_span value, int64_t lease);
void etcd_key_delete(struct etcd_store *store, struct etcd_span key, const struct etcd_change *old);
/* etcd_revision_end - complete that revision, if it has a change. */
void etcd_revision_end(struct etcd_store *store);

/* etcd_key_import - store a new key with the position and the numbers of @change. */
void etcd_key_import(struct etcd_store *store, struct etcd_span key, struct etcd_span value,
                     struct etcd_change change);

/* etcd_history_raise_floor - give up the history below @floor, unless that has happened. */
void etcd_history_raise_floor(struct etcd_store *store, int64_t floor);
/* etcd_history_sweep - free what the next @count changes up to the floor have made unreachable. */
void etcd_history_sweep(struct etcd_store *store, size_t count);

static inline bool
etcd_history_is_swept(const struct etcd_meta *meta)
{
    return meta->sweep_revision > meta->floor;
}

#endif
