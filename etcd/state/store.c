/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/state/store.h"

#include <assert.h>
#include <endian.h>

#include "etcd/proto/maintenance.pb-c.h"
#include "skein/group.h"

#define FORMAT_VERSION 1
#define META_FIELD_COUNT (sizeof(struct etcd_meta) / sizeof(int64_t))

void
etcd_store_snapshot(const struct etcd_store *store, struct etcd_store *out_snapshot)
{
    assert(store->step_count == 0);
    *out_snapshot = (struct etcd_store){.table = skein_table_snapshot(store->table),
                                        .meta = store->meta,
                                        .failure = store->failure,
                                        .is_on_disk = store->is_on_disk,
                                        .is_snapshot = true};
    skein_table_allow_waits(out_snapshot->table);
}

struct dry_run {
    etcd_step_fn *step;
    const void *arg;
    struct etcd_meta first, meta; /* the state before the first step, and before the next step */
};

static void
run_step(void *arg, struct skein_table *table, size_t index)
{
    struct dry_run *dry_run = arg;
    if (index == 0)
        dry_run->meta = dry_run->first;
    struct etcd_store scratch = {.table = table, .meta = dry_run->meta, .is_dry_run = true};
    dry_run->step(&scratch, dry_run->arg, index);
    if (!scratch.failure && !scratch.has_missed)
        dry_run->meta = scratch.meta;
    etcd_buffer_deinit(&scratch.key);
    etcd_buffer_deinit(&scratch.value);
}

void
etcd_store_dry_run(struct etcd_store *store, etcd_step_fn *step, const void *arg, size_t count)
{
    if (store->is_on_disk && !store->failure)
        skein_table_rehearse(store->table, run_step, &(struct dry_run){step, arg, store->meta},
                             count);
}

void
etcd_store_skip_miss(struct etcd_store *store)
{
    if (!store->is_dry_run || store->failure != -SKEIN_EAGAIN)
        return;
    store->failure = 0;
    store->has_missed = true;
}

void
etcd_store_close(struct etcd_store *store)
{
    skein_table_close(store->table);
    etcd_buffer_deinit(&store->key);
    etcd_buffer_deinit(&store->value);
    skein_free(store->replies.small);
}

void
etcd_store_fail(struct etcd_store *store, int rc)
{
    if (store->failure == 0)
        store->failure = rc;
}

enum etcd_error
etcd_store_error(const struct etcd_store *store, enum etcd_error error)
{
    switch (-store->failure) {
    case 0:
        return error;
    case SKEIN_ECANCELED:
        return ETCD_CANCELED;
    case SKEIN_ENOMEM:
        return ETCD_NO_MEMORY;
    default:
        return ETCD_STORAGE;
    }
}

void
etcd_store_pace(struct etcd_store *store)
{
    if (!store->is_snapshot || ++store->read_count % 64 != 0 || !skein_should_yield())
        return;
    skein_yield();
    if (skein_cancelled())
        etcd_store_fail(store, -SKEIN_ECANCELED);
}

struct etcd_span
etcd_store_copy(struct etcd_store *store, struct etcd_buffer *buffer, struct etcd_span bytes)
{
    etcd_buffer_clear(buffer);
    etcd_put_raw(buffer, bytes.data, bytes.count);
    if (buffer->failed)
        etcd_store_fail(store, -SKEIN_ENOMEM);
    return etcd_buffer_span(buffer);
}

/* ---- the meta row ---- */

void
etcd_store_write_meta(struct etcd_store *store)
{
    int64_t numbers[1 + META_FIELD_COUNT] = {FORMAT_VERSION};
    memcpy(numbers + 1, &store->meta, sizeof(store->meta));
    etcd_put_numbers(&store->value, numbers, ETCD_COUNT_OF(numbers));
    etcd_row_put_value(store, etcd_row(ETCD_ROW_META));
}

void
etcd_store_read_meta(struct etcd_store *store)
{
    struct skein_bytes row;
    store->meta =
        (struct etcd_meta){.revision = 1, .compacted = -1, .floor = -1, .auth_revision = 1};
    if (!etcd_row_get(store, etcd_row(ETCD_ROW_META), &row))
        return;
    struct etcd_span in = etcd_span_of_bytes(row);
    int64_t version, numbers[META_FIELD_COUNT];
    if (!etcd_take_numbers(store, &in, &version, 1) || version != FORMAT_VERSION)
        etcd_store_fail(store, -SKEIN_EFORMAT);
    else if (etcd_take_numbers(store, &in, numbers, META_FIELD_COUNT))
        memcpy(&store->meta, numbers, sizeof(store->meta));
    skein_bytes_unref(&row);
}

enum etcd_error
etcd_store_admit(struct etcd_store *store, int64_t bytes)
{
    struct etcd_meta *meta = &store->meta;
    if (meta->alarms & 1 << ETCDSERVERPB__ALARM_TYPE__NOSPACE)
        return ETCD_NO_SPACE;
    if (bytes <= 0 || meta->live_bytes + bytes <= meta->quota_bytes)
        return ETCD_OK;
    meta->wanted_bytes = bytes;
    return ETCD_NO_SPACE;
}

void
etcd_store_raise(struct etcd_store *store, int64_t revision)
{
    struct etcd_meta *meta = &store->meta;
    assert(revision >= meta->revision);
    if (store->observer.on_reset)
        store->observer.on_reset(store->observer.arg, meta->revision + 1);
    meta->revision = meta->compacted = meta->floor = meta->origin = revision;
    meta->sweep_revision = meta->sweep_step = 0;
}

/* ---- rows ---- */

void
etcd_row_add(struct etcd_row *row, int64_t number, size_t bytes)
{
    uint64_t big = htobe64((uint64_t)number << (64 - 8 * bytes));
    assert(row->head_bytes + sizeof(big) <= sizeof(row->head));
    memcpy(row->head + row->head_bytes, &big, sizeof(big));
    row->head_bytes += bytes;
}

struct etcd_row
etcd_row_numbered(enum etcd_row_kind kind, int64_t number)
{
    struct etcd_row row = etcd_row(kind);
    etcd_row_add(&row, number, 8);
    return row;
}

int64_t
etcd_row_take_number(struct etcd_store *store, struct etcd_span *key)
{
    struct etcd_span bytes;
    uint64_t big = 0;
    if (etcd_take_raw(key, sizeof(big), &bytes))
        memcpy(&big, bytes.data, sizeof(big));
    else
        etcd_store_fail(store, -SKEIN_ECORRUPT);
    return (int64_t)be64toh(big);
}

void
etcd_put_numbers(struct etcd_buffer *out, const int64_t *numbers, size_t count)
{
    for (size_t i = 0; i < count; i++)
        etcd_put_varint(out, (uint64_t)numbers[i]);
}

bool
etcd_take_numbers(struct etcd_store *store, struct etcd_span *in, int64_t *out_numbers,
                  size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!etcd_take_varint(in, (uint64_t *)&out_numbers[i])) {
            etcd_store_fail(store, -SKEIN_ECORRUPT);
            return false;
        }
    }
    return true;
}

static struct etcd_span
key_of(struct etcd_store *store, const struct etcd_row *row)
{
    size_t name_bytes = row->name.count;
    if (name_bytes == 0)
        return (struct etcd_span){row->head, row->head_bytes};
    /* Truncate an overlong name to one byte more than the limit. It then still matches no stored
     * name, and sorts among the stored names as the full name would. */
    if (name_bytes > ETCD_KEY_BYTES_MAX)
        name_bytes = ETCD_KEY_BYTES_MAX + 1;
    store->key.count = 0;
    etcd_put_raw(&store->key, row->head, row->head_bytes);
    etcd_put_raw(&store->key, row->name.data, name_bytes);
    if (store->key.failed)
        etcd_store_fail(store, -SKEIN_ENOMEM);
    return etcd_buffer_span(&store->key);
}

static bool
is_found(struct etcd_store *store, int rc)
{
    if (rc != -SKEIN_ENOTFOUND)
        etcd_store_fail(store, rc);
    return rc == 0;
}

bool
etcd_row_get(struct etcd_store *store, struct etcd_row row, struct skein_bytes *out_value)
{
    struct etcd_span key = key_of(store, &row);
    return !store->failure &&
           is_found(store, skein_table_get(store->table, key.data, key.count, out_value));
}

void
etcd_row_put(struct etcd_store *store, struct etcd_row row, struct etcd_span value)
{
    assert(row.name.count <= ETCD_KEY_BYTES_MAX);
    struct etcd_span key = key_of(store, &row);
    if (!store->failure)
        store->failure = skein_table_put(store->table, key.data, key.count,
                                         skein_bytes_static(value.data, value.count));
}

void
etcd_row_put_value(struct etcd_store *store, struct etcd_row row)
{
    if (store->value.failed)
        etcd_store_fail(store, -SKEIN_ENOMEM);
    etcd_row_put(store, row, etcd_buffer_span(&store->value));
    etcd_buffer_clear(&store->value);
}

bool
etcd_row_remove(struct etcd_store *store, struct etcd_row row)
{
    struct etcd_span key = key_of(store, &row);
    return !store->failure &&
           is_found(store, skein_table_remove(store->table, key.data, key.count));
}

void
etcd_rows_open(struct etcd_rows *rows, struct etcd_store *store, struct etcd_row prefix)
{
    *rows = (struct etcd_rows){.store = store, .prefix = prefix};
}

void
etcd_rows_seek(struct etcd_rows *rows, struct etcd_row row)
{
    struct etcd_span key = key_of(rows->store, &row);
    if (rows->cursor)
        skein_table_cursor_seek(rows->cursor, key.data, key.count);
    else
        rows->cursor = skein_table_cursor_open(rows->store->table, key.data, key.count);
}

bool
etcd_rows_next(struct etcd_rows *rows)
{
    struct skein_bytes key, value;
    size_t skipped = rows->prefix.head_bytes;
    etcd_store_pace(rows->store);
    if (!rows->cursor)
        etcd_rows_seek(rows, rows->prefix);
    if (rows->store->failure ||
        !is_found(rows->store, skein_table_cursor_next(rows->cursor, &key, &value)))
        return false;
    if (key.count < skipped || memcmp(key.data, rows->prefix.head, skipped) != 0)
        return false;
    rows->key = (struct etcd_span){key.data + skipped, key.count - skipped};
    rows->value = etcd_span_of_bytes(value);
    return true;
}

void
etcd_rows_close(struct etcd_rows *rows)
{
    skein_table_cursor_close(rows->cursor);
}
