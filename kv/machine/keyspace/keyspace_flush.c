/* SPDX-License-Identifier: Apache-2.0 */
/* Flushing and swapping of whole databases, the metadata rows that outlive them, and garbage
 * collection. */
#include <string.h>

#include "kv/machine/changes.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/types/tree.h"
#include "table/runs.h"

#define GARBAGE_KEY_BYTES_MAX (2 + ROW_ID_BYTES)

static size_t
meta_key(struct keyspace *keys, struct kv_arg name)
{
    skein_assert(name.count <= KV_KEY_BYTES_MAX);
    keys->scratch[0] = ROW_META;
    if (name.count)
        memcpy(keys->scratch + 1, name.data, name.count);
    return 1 + name.count;
}

bool
kv_keyspace_meta_get(struct keyspace *keys, struct kv_arg name, struct bytes *out_value)
{
    return kv_row_get(keys, keys->scratch, meta_key(keys, name), out_value);
}

void
kv_keyspace_meta_put(struct keyspace *keys, struct kv_arg name, struct kv_arg value)
{
    skein_assert(!keys->plain.is_on);
    kv_row_put(keys, keys->scratch, meta_key(keys, name), bytes_borrow(value.data, value.count));
}

bool
kv_keyspace_meta_remove(struct keyspace *keys, struct kv_arg name)
{
    int rc = keys->table->ops->remove(keys->table, keys->scratch, meta_key(keys, name));
    kv_row_note(keys, rc);
    return rc == 0;
}

void
kv_keyspace_meta_each(struct keyspace *keys, struct kv_arg prefix, kv_meta_fn *visit, void *owner)
{
    struct bytes key, value;
    /* The prefix is copied, because @visit may read the keyspace and so reuse the scratch
     * buffer. */
    struct bytes from = bytes_copy(keys->scratch, meta_key(keys, prefix));
    struct table_cursor *cursor =
        keys->table->ops->cursor_open(keys->table, NULL, from.data, from.count);
    while (kv_row_next(keys, cursor, (struct kv_arg){from.data, from.count}, &key, &value))
        visit(owner, (struct kv_arg){key.data + 1, key.count - 1},
              (struct kv_arg){value.data, value.count});
    keys->table->ops->cursor_close(cursor);
    bytes_unref(&from);
}

void
kv_row_reset_dbs(struct keyspace *keys)
{
    keys->string_bytes_max = keys->page_bytes_max = ROW_SHORT_BYTES;
    for (uint64_t i = 0; i < KV_DB_COUNT; i++)
        keys->dbs[i] = (struct keyspace_db){.space = i};
    keys->space_count = KV_DB_COUNT;
    keys->object_count = 0;
    keys->garbage_count = 0;
    keys->field_expiry_ms = UINT64_MAX;
}

static void
keep_meta(void *owner, struct kv_arg name, struct kv_arg value)
{
    wire_put_u32(owner, (uint32_t)name.count);
    wire_put_raw(owner, name.data, name.count);
    wire_put_u32(owner, (uint32_t)value.count);
    wire_put_raw(owner, value.data, value.count);
}

static struct kv_arg
take_kept(struct wire_reader *in)
{
    size_t count = wire_get_u32(in);
    const struct kv_arg kept = {wire_get_raw(in, count), count};
    skein_assert(kept.data || count == 0); /* keep_meta() wrote it */
    return kept;
}

void
kv_keyspace_clear(struct keyspace *keys)
{
    struct wire_writer kept = {0};
    kv_keyspace_meta_each(keys, (struct kv_arg){0}, keep_meta, &kept);
    keys->table->ops->clear(keys->table);
    kv_row_reset_dbs(keys);
    struct wire_reader in = wire_reader_of(kept.data, kept.count);
    while (wire_left(&in)) {
        struct kv_arg name = take_kept(&in);
        kv_keyspace_meta_put(keys, name, take_kept(&in));
    }
    wire_writer_deinit(&kept);
    kv_changes_report(keys, NULL);
}

void
kv_row_add_garbage(struct keyspace *keys, const uint8_t *prefix, size_t prefix_bytes)
{
    uint8_t key[GARBAGE_KEY_BYTES_MAX] = {ROW_GARBAGE};
    skein_assert(prefix_bytes < sizeof(key));
    memcpy(key + 1, prefix, prefix_bytes);
    kv_row_put(keys, key, 1 + prefix_bytes, (struct bytes){0});
    keys->garbage_count++;
}

void
kv_keyspace_flush(struct keyspace *keys)
{
    struct keyspace_db *db = &keys->dbs[keys->db];
    uint8_t prefix[ROW_PREFIX_BYTES_MAX];
    uint64_t key_count = 0;
    for (size_t i = 0; i < KV_DB_COUNT; i++)
        key_count += keys->dbs[i].key_count;
    if (key_count == db->key_count) {
        kv_keyspace_clear(keys);
    } else if (db->key_count > 0) {
        kv_row_add_garbage(keys, prefix, kv_row_prefix(prefix, ROW_KEY, db->space));
        kv_row_add_garbage(keys, prefix, kv_row_prefix(prefix, ROW_INDEX, db->space));
        if (kv_row_first_fields(keys, NULL) != UINT64_MAX) {
            (void)kv_row_fields_key(keys, 0, (struct kv_arg){0});
            memcpy(prefix, keys->scratch, sizeof(prefix));
            kv_row_add_garbage(keys, prefix, sizeof(prefix));
        }
        *db = (struct keyspace_db){.space = keys->space_count++};
        kv_changes_report(keys, NULL);
    }
}

void
kv_keyspace_swap(struct keyspace *keys, uint8_t a, uint8_t b)
{
    struct keyspace_db first = keys->dbs[a];
    keys->dbs[a] = keys->dbs[b];
    keys->dbs[b] = first;
    kv_changes_report(keys, NULL);
}

/* Copies the key of the first row with @prefix, at or after @from, to the scratch buffer. Returns
 * its length, or 0 if there is no such row. */
static size_t
first_row(struct keyspace *keys, struct kv_arg prefix, struct kv_arg from)
{
    struct bytes key, value;
    struct table_cursor *cursor =
        keys->table->ops->cursor_open(keys->table, NULL, from.data, from.count);
    size_t key_bytes = kv_row_next(keys, cursor, prefix, &key, &value) ? key.count : 0;
    if (key_bytes)
        memcpy(keys->scratch, key.data, key_bytes);
    keys->table->ops->cursor_close(cursor);
    return key_bytes;
}

/* Removes the row whose key is in the scratch buffer. If it holds a collection, the collection's
 * pages become garbage. */
static void
collect_row(struct keyspace *keys, size_t key_bytes)
{
    struct bytes stored = {0};
    struct keyspace_entry entry;
    bool is_key = keys->scratch[0] == ROW_KEY || keys->scratch[0] == ROW_KEY + 1;
    bool found = is_key && kv_row_get(keys, keys->scratch, key_bytes, &stored);
    kv_row_remove(keys, keys->scratch, key_bytes);
    if (found && kv_row_decode(stored, &entry))
        kv_tree_discard(keys, &entry);
    bytes_unref(&stored);
}

/* Removes up to @count_max pages of one collection, and returns how many. The pages are found and
 * removed in groups. Each search resumes where the last one ended, because an overlay table would
 * otherwise have to skip all the removed rows again. */
static uint64_t
collect_pages(struct keyspace *keys, struct kv_arg prefix, uint64_t count_max)
{
    uint8_t run[32][ROW_PAGE_KEY_BYTES];
    struct bytes key, value;
    uint64_t total = 0;
    if (table_has_runs(keys->table))
        return table_remove_run(keys->table,
                                (struct table_run){prefix.data, prefix.count, ROW_PAGE_KEY_BYTES},
                                count_max);
    for (struct kv_arg from = prefix;;
         from = (struct kv_arg){run[BASE_COUNT_OF(run) - 1], ROW_PAGE_KEY_BYTES}) {
        struct table_cursor *cursor =
            keys->table->ops->cursor_open(keys->table, NULL, from.data, from.count);
        size_t count = 0;
        while (count < BASE_COUNT_OF(run) && total + count < count_max &&
               kv_row_next(keys, cursor, prefix, &key, &value) && key.count == ROW_PAGE_KEY_BYTES)
            memcpy(run[count++], key.data, ROW_PAGE_KEY_BYTES);
        keys->table->ops->cursor_close(cursor);
        for (size_t i = 0; i < count; i++)
            kv_row_remove(keys, run[i], ROW_PAGE_KEY_BYTES);
        total += count;
        if (count < BASE_COUNT_OF(run) || keys->failure)
            return total;
    }
}

void
kv_keyspace_collect(struct keyspace *keys, uint64_t count_max)
{
    static const uint8_t any = ROW_GARBAGE;
    uint8_t job[GARBAGE_KEY_BYTES_MAX];
    while (count_max > 0 && keys->garbage_count > 0 && !keys->failure) {
        struct kv_arg prefix = {&any, 1};
        size_t job_bytes = first_row(keys, prefix, prefix), key_bytes = 1;
        if (job_bytes < 2 || job_bytes > sizeof(job)) {
            kv_row_note(keys, -SKEIN_ECORRUPT);
            return;
        }
        memcpy(job, keys->scratch, job_bytes);
        prefix = (struct kv_arg){job + 1, job_bytes - 1};
        if (prefix.data[0] == ROW_PAGE)
            count_max -= collect_pages(keys, prefix, count_max);
        /* Each search resumes at the last row, because an overlay would otherwise step over the
         * removed rows again. */
        for (struct kv_arg from = prefix; count_max > 0 && key_bytes > 0; count_max--) {
            key_bytes = first_row(keys, prefix, from);
            from = (struct kv_arg){keys->scratch, key_bytes};
            if (key_bytes)
                collect_row(keys, key_bytes);
        }
        if (key_bytes == 0) {
            kv_row_remove(keys, job, job_bytes);
            keys->garbage_count--;
        }
    }
}
