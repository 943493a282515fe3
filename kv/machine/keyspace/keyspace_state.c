/* SPDX-License-Identifier: Apache-2.0 */
/* The keyspace's fields in snapshots and notes, and the checks on a table that is loaded. */
#include <string.h>

#include "base/amount.h"
#include "kv/compat/plain_layout.h"
#include "kv/machine/changes.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/keyspace/watched.h"
#include "kv/machine/types/tree.h"

void
kv_keyspace_reset(struct keyspace *keys)
{
    keys->table->ops->clear(keys->table);
    kv_row_reset_dbs(keys);
    kv_plain_begin(keys);
    kv_changes_report(keys, NULL);
    keys->time_ms = keys->command_count = keys->expired_total = keys->evicted_total = 0;
    memset(keys->deletions, 0, sizeof(keys->deletions));
    keys->expiries = (struct keyspace_expiries){0};
    keys->may_have_marks = false;
}

void
kv_keyspace_save(const struct keyspace *keys, struct wire_writer *out)
{
    wire_put_u64(out, keys->evicted_total);
    wire_put_u64(out, keys->space_count);
    wire_put_u64(out, keys->object_count);
    wire_put_u64(out, keys->garbage_count);
    for (size_t i = 0; i < KV_DB_COUNT; i++) {
        wire_put_u64(out, keys->dbs[i].space);
        wire_put_u64(out, keys->dbs[i].key_count);
        wire_put_u64(out, keys->dbs[i].expiring_count);
    }
    for (size_t i = 0; i < KEYSPACE_DELETIONS; i++) {
        wire_put_u64(out, keys->deletions[i].hash);
        wire_put_u64(out, keys->deletions[i].version);
    }
}

/* The database that uses @space; KV_DB_COUNT if none does, so that its rows are garbage. */
static uint8_t
db_of(const struct keyspace *keys, uint64_t space)
{
    uint8_t db = 0;
    while (db < KV_DB_COUNT && keys->dbs[db].space != space)
        db++;
    return db;
}

bool
kv_keyspace_restore(struct keyspace *keys, struct wire_reader *in)
{
    kv_plain_end(keys);
    keys->field_expiry_ms = 0;
    keys->evicted_total = wire_get_u64(in);
    keys->space_count = wire_get_u64(in);
    keys->object_count = wire_get_u64(in);
    keys->garbage_count = wire_get_u64(in);
    bool valid = keys->space_count >> (8 * ROW_SPACE_BYTES) == 0 &&
                 keys->object_count >> (8 * ROW_ID_BYTES) == 0;
    for (uint8_t i = 0; i < KV_DB_COUNT; i++) {
        struct keyspace_db *db = &keys->dbs[i];
        *db = (struct keyspace_db){.space = wire_get_u64(in)};
        db->key_count = wire_get_u64(in);
        db->expiring_count = wire_get_u64(in);
        valid = valid && db->space < keys->space_count && db_of(keys, db->space) == i;
    }
    for (size_t i = 0; i < KEYSPACE_DELETIONS; i++) {
        keys->deletions[i].hash = wire_get_u64(in);
        keys->deletions[i].version = wire_get_u64(in);
    }
    return valid && !in->failed;
}

/* The row of a key or of the index: its database, the number before the user's key, and the key. */
struct parts {
    uint8_t db;
    uint64_t number;
    struct kv_arg key;
};

static bool
split(const struct keyspace *keys, struct bytes row, bool has_space, size_t number_bytes,
      struct parts *out)
{
    size_t at = has_space ? ROW_PREFIX_BYTES_MAX : 1, head = at + number_bytes;
    if (row.count < head || row.count - head > ROW_USER_KEY_BYTES_MAX)
        return false;
    uint64_t space = has_space ? kv_load_big_endian(row.data + 1, ROW_SPACE_BYTES) : 0;
    *out = (struct parts){.db = db_of(keys, space),
                          .number = kv_load_big_endian(row.data + at, number_bytes),
                          .key = {row.data + head, row.count - head}};
    return has_space == (space != 0) && space < keys->space_count;
}

/* The 'h' rows come before the keys. */
static bool
is_in_field_index(struct keyspace *keys, const struct parts *parts, uint64_t expiry_ms)
{
    struct bytes value = {0};
    keys->db = parts->db;
    bool found =
        kv_row_get(keys, keys->scratch, kv_row_fields_key(keys, expiry_ms, parts->key), &value);
    keys->db = 0;
    bytes_unref(&value);
    return found;
}

static bool
check_field_index(const struct keyspace *keys, struct bytes row, struct keyspace_tally *tally)
{
    if (row.count < ROW_PREFIX_BYTES_MAX + 8)
        return false;
    uint64_t space = kv_load_big_endian(row.data + 1, ROW_SPACE_BYTES);
    if (db_of(keys, space) < KV_DB_COUNT)
        tally->dbs[db_of(keys, space)].hash_index_count++;
    return space < keys->space_count;
}

static bool
check_key(struct keyspace *keys, struct bytes row, struct bytes value, struct keyspace_tally *tally)
{
    struct parts parts;
    struct keyspace_entry entry;
    if (!split(keys, row, row.data[0] != ROW_KEY, KEYSPACE_HASH_BYTES, &parts) ||
        parts.number != kv_keyspace_hash(parts.key) || !kv_row_decode(value, &entry))
        return false;
    if (entry.type != KV_STRING && !kv_tree_root_ok(&entry))
        return false;
    if (parts.db < KV_DB_COUNT) {
        tally->dbs[parts.db].key_count++;
        tally->dbs[parts.db].expiring_count += entry.expiry_ms != 0;
        tally->dbs[parts.db].hash_count += entry.field_expiry_ms != 0;
        return !entry.field_expiry_ms || tally->is_unfinished ||
               is_in_field_index(keys, &parts, entry.field_expiry_ms);
    }
    return true;
}

static bool
check_index(struct keyspace *keys, struct bytes row, struct keyspace_tally *tally)
{
    struct parts parts;
    struct keyspace_entry entry = {0};
    if (!split(keys, row, row.data[0] != ROW_INDEX, 8, &parts) || parts.number == 0)
        return false;
    if (parts.db == KV_DB_COUNT)
        return true;
    keys->db = parts.db;
    bool valid = kv_row_read_key(keys, parts.key, &entry) && entry.expiry_ms == parts.number;
    kv_keyspace_entry_deinit(&entry);
    keys->db = 0;
    tally->dbs[parts.db].index_count++;
    return valid || tally->is_unfinished;
}

static bool
check_row(struct keyspace *keys, struct bytes key, struct bytes value, struct keyspace_tally *tally)
{
    uint8_t kind = key.count ? key.data[0] : 0;
    if (!kv_plain_admits_row(keys, key, value))
        return false;
    switch (kind) {
    case ROW_KEY:
    case ROW_KEY + 1:
        return check_key(keys, key, value, tally);
    case ROW_INDEX:
    case ROW_INDEX + 1:
        return value.count == 0 && check_index(keys, key, tally);
    case ROW_FIELDS:
        return value.count == 0 && check_field_index(keys, key, tally);
    case ROW_PAGE:
        return key.count == ROW_PAGE_KEY_BYTES &&
               kv_tree_page_ok((struct kv_arg){value.data, value.count});
    case ROW_UNFINISHED:
        tally->is_unfinished = true;
        return key.count == 1 && value.count == 0;
    case ROW_GARBAGE:
        tally->garbage_count++;
        return key.count >= 2 && key.count <= 2 + ROW_ID_BYTES;
    default:
        keys->may_have_marks |= kv_watched_is_mark(key);
        return kind == ROW_META && key.count <= 1 + KV_KEY_BYTES_MAX;
    }
}

int
kv_keyspace_check_entry(struct keyspace *keys, struct bytes key, struct bytes value,
                        struct keyspace_tally *tally)
{
    if (!check_row(keys, key, value, tally))
        return -SKEIN_ECORRUPT;
    if (value.count > ROW_SHORT_BYTES)
        kv_row_note_length(keys, key.data[0], value);
    return 0;
}

_Static_assert(TREE_PAGE_BYTES <= ROW_SHORT_BYTES, "a page grows in place without a note");

void
kv_row_note_length(struct keyspace *keys, uint8_t kind, struct bytes value)
{
    struct keyspace_entry entry;
    if (kind == ROW_META)
        return;
    if (kind != ROW_PAGE && kv_row_decode(value, &entry) && entry.type == KV_STRING)
        keys->string_bytes_max = amount_max(keys->string_bytes_max, value.count);
    else
        keys->page_bytes_max = amount_max(keys->page_bytes_max, value.count);
}

int
kv_keyspace_loaded(struct keyspace *keys, const struct keyspace_tally *tally)
{
    kv_plain_count_keys(keys, tally->dbs[0].index_count);
    for (size_t i = 0; i < KV_DB_COUNT; i++) {
        struct keyspace_db *db = &keys->dbs[i];
        bool indexes_match = tally->dbs[i].expiring_count == tally->dbs[i].index_count &&
                             tally->dbs[i].hash_count == tally->dbs[i].hash_index_count;
        if (!(indexes_match || tally->is_unfinished) || db->key_count != tally->dbs[i].key_count)
            return -SKEIN_ECORRUPT;
        db->expiring_count = tally->dbs[i].index_count;
        db->counted = db->counted_ms = 0;
    }
    keys->field_expiry_ms = 0;
    return keys->garbage_count == tally->garbage_count ? 0 : -SKEIN_ECORRUPT;
}
