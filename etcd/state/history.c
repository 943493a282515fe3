/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/state/history.h"

#include <assert.h>

#define CHANGE_FIELD_COUNT (sizeof(struct etcd_change) / sizeof(int64_t))
#define SHORTCUT_LENGTH_MAX 256
/* About what the two rows of a pair take beside its key and its KeyValue. */
#define PAIR_OVERHEAD_BYTES 96

enum pair_field { KEY = 1, CREATE_REVISION, MOD_REVISION, VERSION, VALUE, LEASE };

/* ---- formats ---- */

static struct etcd_row
history_row(struct etcd_position at)
{
    struct etcd_row row = etcd_row_numbered(ETCD_ROW_HISTORY, at.revision);
    etcd_row_add(&row, at.step, 4);
    return row;
}

static struct etcd_row
leased_key_row(int64_t lease, struct etcd_span key)
{
    struct etcd_row row = etcd_row_numbered(ETCD_ROW_LEASED_KEY, lease);
    row.name = key;
    return row;
}

static bool
take_change(struct etcd_store *store, struct etcd_span *in, struct etcd_change *out_change)
{
    int64_t numbers[CHANGE_FIELD_COUNT];
    if (!etcd_take_numbers(store, in, numbers, CHANGE_FIELD_COUNT))
        return false;
    memcpy(out_change, numbers, sizeof(numbers));
    return true;
}

void
etcd_put_pair(struct etcd_buffer *out, struct etcd_span key, struct etcd_span value,
              const struct etcd_change *change)
{
    etcd_put_bytes(out, KEY, key);
    etcd_put_number(out, CREATE_REVISION, change->create_revision);
    etcd_put_number(out, MOD_REVISION, change->at.revision);
    etcd_put_number(out, VERSION, change->version);
    etcd_put_bytes(out, VALUE, value);
    etcd_put_number(out, LEASE, change->lease);
}

size_t
etcd_pair_size(size_t key_bytes, size_t value_bytes, const struct etcd_change *change)
{
    return etcd_bytes_size(key_bytes) + etcd_number_size(change->create_revision) +
           etcd_number_size(change->at.revision) + etcd_number_size(change->version) +
           etcd_bytes_size(value_bytes) + etcd_number_size(change->lease);
}

int64_t
etcd_pair_cost(size_t key_bytes, int64_t pair_bytes)
{
    return (int64_t)key_bytes + pair_bytes + PAIR_OVERHEAD_BYTES;
}

/* ---- reading ---- */

enum etcd_error
etcd_check_revision(const struct etcd_store *store, int64_t revision)
{
    if (revision > store->meta.revision)
        return ETCD_FUTURE_REVISION;
    return revision > 0 && revision < store->meta.compacted ? ETCD_COMPACTED : ETCD_OK;
}

static bool
find_record(struct etcd_store *store, struct etcd_row row, struct etcd_record *out_record)
{
    *out_record = (struct etcd_record){0};
    if (!etcd_row_get(store, row, &out_record->row))
        return false;
    out_record->pair = etcd_span_of_bytes(out_record->row);
    return take_change(store, &out_record->pair, &out_record->change);
}

/* Gives zeros if there is no such row. */
static struct etcd_change
find_change(struct etcd_store *store, struct etcd_row row)
{
    struct etcd_record record;
    find_record(store, row, &record);
    etcd_record_release(&record);
    return record.change;
}

bool
etcd_key_get(struct etcd_store *store, struct etcd_span key, struct etcd_change *out_change)
{
    *out_change = find_change(store, etcd_row_named(ETCD_ROW_KEY, key));
    return etcd_is_put(out_change);
}

struct etcd_record
etcd_record_get(struct etcd_store *store, struct etcd_position at)
{
    struct etcd_record record;
    if (!find_record(store, history_row(at), &record))
        etcd_store_fail(store, -SKEIN_ECORRUPT);
    return record;
}

void
etcd_record_release(struct etcd_record *record)
{
    skein_bytes_unref(&record->row);
}

struct etcd_span
etcd_record_key(const struct etcd_record *record)
{
    return etcd_find_field(record->pair, KEY).bytes;
}

struct etcd_span
etcd_record_value(const struct etcd_record *record)
{
    return etcd_find_field(record->pair, VALUE).bytes;
}

void
etcd_put_stored_pair(struct etcd_buffer *out, unsigned field, struct etcd_store *store,
                     struct etcd_position at)
{
    if (store->failure)
        return;
    struct etcd_record record = etcd_record_get(store, at);
    etcd_put_bytes(out, field, record.pair);
    etcd_record_release(&record);
    etcd_store_skip_miss(store);
}

void
etcd_records_warm(struct etcd_store *store, const struct etcd_position *positions, size_t count)
{
    struct etcd_row rows[ETCD_WARM_COUNT];
    struct skein_bytes keys[ETCD_WARM_COUNT] = {0};
    assert(store->is_snapshot && count <= ETCD_WARM_COUNT);
    for (size_t i = 0; i < count; i++) {
        rows[i] = history_row(positions[i]);
        keys[i] = skein_bytes_static(rows[i].head, rows[i].head_bytes);
    }
    skein_table_warm(store->table, keys, count);
}

/* Goes back to the key's last change up to @revision. If that is gone, it was a deletion. */
static void
rewind_to(struct etcd_store *store, struct etcd_change *change, int64_t revision)
{
    while (change->at.revision > revision) {
        bool can_skip = change->shortcut.revision > revision;
        *change = find_change(store, history_row(can_skip ? change->shortcut : change->previous));
    }
}

void
etcd_scan_open(struct etcd_scan *scan, struct etcd_store *store, struct etcd_keys keys,
               int64_t revision)
{
    assert(revision >= store->meta.floor);
    *scan = (struct etcd_scan){.keys = keys, .revision = revision};
    etcd_rows_open(&scan->rows, store, etcd_row_named(ETCD_ROW_KEY, keys.key));
}

bool
etcd_scan_next(struct etcd_scan *scan)
{
    struct etcd_rows *rows = &scan->rows;
    while (!scan->is_done) {
        if (etcd_keys_is_single(scan->keys)) {
            scan->is_done = true;
            scan->key = scan->keys.key;
            etcd_key_get(rows->store, scan->key, &scan->change);
        } else if (etcd_rows_next(rows) && etcd_keys_reach(scan->keys, rows->key) &&
                   take_change(rows->store, &rows->value, &scan->change)) {
            scan->key = rows->key;
        } else {
            break;
        }
        rewind_to(rows->store, &scan->change, scan->revision);
        if (etcd_is_put(&scan->change))
            return true;
        scan->absent_count++;
    }
    return false;
}

void
etcd_scan_close(struct etcd_scan *scan)
{
    etcd_rows_close(&scan->rows);
}

void
etcd_history_open(struct etcd_rows *rows, struct etcd_store *store, struct etcd_position from)
{
    etcd_rows_open(rows, store, etcd_row(ETCD_ROW_HISTORY));
    etcd_rows_seek(rows, history_row(from));
}

bool
etcd_history_next(struct etcd_rows *rows, struct etcd_record *out_record)
{
    if (!etcd_rows_next(rows))
        return false;
    out_record->pair = rows->value;
    return take_change(rows->store, &out_record->pair, &out_record->change);
}

/* FNV-1a. */
static uint32_t
hash_bytes(uint32_t hash, struct etcd_span bytes)
{
    for (size_t i = 0; i < bytes.count; i++)
        hash = (hash ^ bytes.data[i]) * 16777619u;
    return hash;
}

/* Nodes are asked at different times, so the sum must not depend on how far the sweep has come. */
uint32_t
etcd_history_hash(struct etcd_store *store, int64_t revision)
{
    const struct etcd_span zero = {(const uint8_t *)"", 1};
    int64_t base = store->meta.compacted;
    uint32_t hash = 2166136261u;
    struct etcd_scan scan;
    struct etcd_record record;
    etcd_scan_open(&scan, store, (struct etcd_keys){zero, zero}, base);
    while (base > 0 && etcd_scan_next(&scan)) {
        record = etcd_record_get(store, scan.change.at);
        hash = hash_bytes(hash, record.pair);
        etcd_record_release(&record);
    }
    etcd_scan_close(&scan);
    struct etcd_rows rows;
    etcd_history_open(&rows, store, (struct etcd_position){base + 1, 0});
    while (etcd_history_next(&rows, &record) && record.change.at.revision <= revision)
        hash = hash_bytes(hash, record.pair);
    etcd_rows_close(&rows);
    return hash;
}

/* ---- writing ---- */

static void
account(struct etcd_meta *meta, size_t key_bytes, const struct etcd_change *old,
        const struct etcd_change *change)
{
    if (etcd_is_put(old)) {
        meta->live_bytes -= etcd_pair_cost(key_bytes, old->pair_bytes);
        meta->history_bytes += etcd_pair_cost(key_bytes, old->pair_bytes);
        meta->key_count--;
    }
    if (etcd_is_put(change)) {
        meta->live_bytes += etcd_pair_cost(key_bytes, change->pair_bytes);
        meta->key_count++;
    } else {
        meta->history_bytes += etcd_pair_cost(key_bytes, change->pair_bytes);
    }
    meta->change_count++;
}

static void
write_change(struct etcd_store *store, struct etcd_span key, struct etcd_span value,
             const struct etcd_change *old, struct etcd_change *change)
{
    int64_t numbers[CHANGE_FIELD_COUNT];
    change->pair_bytes = (int64_t)etcd_pair_size(key.count, value.count, change);
    memcpy(numbers, change, sizeof(numbers));
    etcd_put_numbers(&store->value, numbers, CHANGE_FIELD_COUNT);
    etcd_row_put(store, etcd_row_named(ETCD_ROW_KEY, key), etcd_buffer_span(&store->value));
    etcd_put_pair(&store->value, key, value, change);
    etcd_row_put_value(store, history_row(change->at));
    if (old->lease != change->lease && old->lease != 0)
        etcd_row_remove(store, leased_key_row(old->lease, key));
    if (old->lease != change->lease && change->lease != 0)
        etcd_row_put(store, leased_key_row(change->lease, key), etcd_text(""));
    account(&store->meta, key.count, old, change);
}

static void
add_change(struct etcd_store *store, struct etcd_span key, struct etcd_span value,
           const struct etcd_change *old, struct etcd_change *change)
{
    change->at = (struct etcd_position){store->meta.revision + 1, store->step_count++};
    change->previous = old->at;
    if (old->shortcut_length < SHORTCUT_LENGTH_MAX) {
        change->shortcut = old->shortcut;
        change->shortcut_length = old->shortcut_length + 1;
    } else {
        change->shortcut = old->at;
        change->shortcut_length = 1;
    }
    write_change(store, key, value, old, change);
    if (store->observer.on_change)
        store->observer.on_change(store->observer.arg, key, change->at.revision);
}

void
etcd_key_put(struct etcd_store *store, struct etcd_span key, const struct etcd_change *old,
             struct etcd_span value, int64_t lease)
{
    struct etcd_change change = {.create_revision = etcd_is_put(old) ? old->create_revision
                                                                     : store->meta.revision + 1,
                                 .version = old->version + 1,
                                 .lease = lease};
    add_change(store, key, value, old, &change);
}

void
etcd_key_delete(struct etcd_store *store, struct etcd_span key, const struct etcd_change *old)
{
    assert(etcd_is_put(old));
    add_change(store, key, (struct etcd_span){0}, old, &(struct etcd_change){0});
}

void
etcd_revision_end(struct etcd_store *store)
{
    store->meta.revision = etcd_revision(store);
    store->step_count = 0;
}

void
etcd_key_import(struct etcd_store *store, struct etcd_span key, struct etcd_span value,
                struct etcd_change change)
{
    assert(change.at.revision <= store->meta.origin);
    write_change(store, key, value, &(struct etcd_change){0}, &change);
}

/* ---- freeing ---- */

void
etcd_history_raise_floor(struct etcd_store *store, int64_t floor)
{
    struct etcd_meta *meta = &store->meta;
    if (floor <= meta->floor || floor > meta->revision)
        return;
    /* The changes at the old floor were kept for watches, so the sweep visits them again. */
    if (meta->floor > 0 && meta->sweep_revision >= meta->floor) {
        meta->sweep_revision = meta->floor;
        meta->sweep_step = 0;
    }
    meta->floor = floor;
    if (meta->compacted < floor)
        meta->compacted = floor;
}

static void
remove_change(struct etcd_store *store, size_t key_bytes, struct etcd_change change)
{
    if (change.at.revision > 0 && etcd_row_remove(store, history_row(change.at)))
        store->meta.history_bytes -= etcd_pair_cost(key_bytes, change.pair_bytes);
}

static void
sweep_change(struct etcd_store *store, struct etcd_span key, const struct etcd_change *change)
{
    int64_t floor = store->meta.floor;
    if (change->previous.revision > 0 && change->previous.revision < floor)
        remove_change(store, key.count, find_change(store, history_row(change->previous)));
    if (etcd_is_put(change) || change->at.revision == floor)
        return;
    struct etcd_change newest;
    remove_change(store, key.count, *change);
    etcd_key_get(store, key, &newest);
    if (newest.at.revision == change->at.revision && newest.at.step == change->at.step)
        etcd_row_remove(store, etcd_row_named(ETCD_ROW_KEY, key));
}

void
etcd_history_sweep(struct etcd_store *store, size_t count)
{
    struct etcd_meta *meta = &store->meta;
    struct etcd_position next = {meta->sweep_revision, meta->sweep_step};
    struct etcd_buffer key = {0};
    struct etcd_rows rows;
    etcd_rows_open(&rows, store, etcd_row(ETCD_ROW_HISTORY));
    for (; count > 0 && next.revision <= meta->floor; count--) {
        struct etcd_record record;
        etcd_rows_seek(&rows, history_row(next));
        if (etcd_history_next(&rows, &record) && record.change.at.revision <= meta->floor) {
            sweep_change(store, etcd_store_copy(store, &key, etcd_record_key(&record)),
                         &record.change);
            etcd_store_skip_miss(store);
            next = (struct etcd_position){record.change.at.revision, record.change.at.step + 1};
        } else {
            next = (struct etcd_position){meta->floor + 1, 0};
        }
    }
    meta->sweep_revision = next.revision;
    meta->sweep_step = next.step;
    etcd_rows_close(&rows);
    etcd_buffer_deinit(&key);
}
