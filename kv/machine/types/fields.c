/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/types/fields.h"

#include "kv/machine/keyspace/rows.h"

#define BY_NAME 'n'
#define BY_TIME 't'
#define TAG_BYTES (KEYSPACE_HASH_BYTES + 1)

/* ---- within a hash ---- */

/* The caller deinitialises @key. */
static struct kv_arg
entry_key(struct tree_buffer *key, uint8_t tag, uint64_t expiry_ms, struct kv_arg name)
{
    tree_buffer_init(key);
    kv_store_big_endian(tree_buffer_space(key, TAG_BYTES), tag, TAG_BYTES);
    if (tag == BY_TIME)
        kv_store_big_endian(tree_buffer_space(key, 8), expiry_ms, 8);
    tree_buffer_put(key, name.data, name.count);
    return tree_buffer_view(key);
}

uint64_t
kv_field_expiry(struct kv_object *hash, struct kv_arg name)
{
    struct tree_cursor cursor;
    struct tree_buffer key;
    struct kv_arg value;
    if (hash->expiring_count == 0)
        return 0;
    bool found = kv_tree_seek(&cursor, hash, entry_key(&key, BY_NAME, 0, name), &value);
    uint64_t expiry_ms = found && value.count == 8 ? kv_load_big_endian(value.data, 8) : 0;
    kv_tree_close(&cursor);
    tree_buffer_deinit(&key);
    return expiry_ms;
}

/* Returns the first expiry, or 0, and appends its field's name to @out_name, which may be NULL. */
static uint64_t
first_field(struct kv_object *hash, struct wire_writer *out_name)
{
    struct tree_cursor cursor;
    struct tree_entry entry;
    uint64_t expiry_ms = 0;
    if (hash->expiring_count == 0)
        return 0;
    kv_tree_at(&cursor, hash, hash->expiring_count);
    if (kv_tree_next(&cursor, &entry) && entry.key.count >= TAG_BYTES + 8) {
        expiry_ms = kv_load_big_endian(entry.key.data + TAG_BYTES, 8);
        if (out_name)
            wire_put_raw(out_name, entry.key.data + TAG_BYTES + 8, entry.key.count - TAG_BYTES - 8);
    } else {
        kv_row_note(hash->keys, -SKEIN_ECORRUPT);
    }
    kv_tree_close(&cursor);
    return expiry_ms;
}

static void
put_entry(struct kv_object *hash, uint8_t tag, uint64_t expiry_ms, struct kv_arg name)
{
    struct tree_buffer key;
    uint8_t value[8];
    kv_store_big_endian(value, expiry_ms, 8);
    (void)kv_tree_put(hash, entry_key(&key, tag, expiry_ms, name),
                      (struct kv_arg){value, tag == BY_NAME ? 8 : 0});
    tree_buffer_deinit(&key);
}

static void
delete_entry(struct kv_object *hash, uint8_t tag, uint64_t expiry_ms, struct kv_arg name)
{
    struct tree_buffer key;
    (void)kv_tree_delete(hash, entry_key(&key, tag, expiry_ms, name));
    tree_buffer_deinit(&key);
}

void
kv_field_set_expiry(struct kv_object *hash, struct kv_arg name, uint64_t expiry_ms)
{
    uint64_t old_ms = kv_field_expiry(hash, name);
    skein_assert(hash->type == KV_HASH && expiry_ms <= KV_FIELD_EXPIRY_MS_MAX);
    if (old_ms == expiry_ms)
        return;
    if (hash->encoding != KV_PAGED)
        kv_object_enlarge(hash);
    if (old_ms)
        delete_entry(hash, BY_TIME, old_ms, name);
    if (expiry_ms) {
        put_entry(hash, BY_NAME, expiry_ms, name);
        put_entry(hash, BY_TIME, expiry_ms, name);
    } else {
        delete_entry(hash, BY_NAME, 0, name);
    }
    if (hash->keys->failure)
        return;
    hash->expiring_count = hash->expiring_count + (expiry_ms != 0) - (old_ms != 0);
    if (old_ms == hash->first_expiry_ms || (expiry_ms && expiry_ms < hash->first_expiry_ms))
        hash->first_expiry_ms = first_field(hash, NULL);
}

bool
kv_field_remove(struct kv_object *hash, struct kv_arg name)
{
    bool was_due = kv_field_is_due(hash, name);
    kv_field_set_expiry(hash, name, 0);
    return kv_map_remove(hash, name) && !was_due;
}

void
kv_field_reap(struct kv_object *hash, struct kv_arg name)
{
    if (!kv_field_is_due(hash, name))
        return;
    (void)kv_field_remove(hash, name);
    kv_keyspace_event(hash->keys, 'h', "hexpired", hash->key);
}

uint64_t
kv_fields_size(struct kv_object *object)
{
    struct tree_buffer key;
    if (!kv_fields_any_due(object))
        return kv_object_size(object);
    uint64_t rank = kv_tree_rank(
        object, entry_key(&key, BY_TIME, object->keys->time_ms + 1, (struct kv_arg){0}));
    return kv_object_size(object) -
           (rank > object->expiring_count ? rank - object->expiring_count : 0);
}

/* ---- in the keyspace ---- */

size_t
kv_row_fields_key(struct keyspace *keys, uint64_t expiry_ms, struct kv_arg key)
{
    keys->scratch[0] = ROW_FIELDS;
    kv_store_big_endian(keys->scratch + 1, keys->dbs[keys->db].space, ROW_SPACE_BYTES);
    kv_store_big_endian(keys->scratch + ROW_PREFIX_BYTES_MAX, expiry_ms, 8);
    if (key.count)
        memcpy(keys->scratch + ROW_PREFIX_BYTES_MAX + 8, key.data, key.count);
    return ROW_PREFIX_BYTES_MAX + 8 + key.count;
}

uint64_t
kv_row_first_fields(struct keyspace *keys, struct wire_writer *out_key)
{
    const size_t head_bytes = ROW_PREFIX_BYTES_MAX + 8;
    uint64_t expiry_ms = UINT64_MAX;
    struct bytes row, value;
    if (keys->field_expiry_ms == UINT64_MAX || keys->dbs[keys->db].key_count == 0)
        return expiry_ms;
    struct table_cursor *cursor = keys->table->ops->cursor_open(
        keys->table, NULL, keys->scratch, kv_row_fields_key(keys, 0, (struct kv_arg){0}));
    if (kv_row_next(keys, cursor, (struct kv_arg){keys->scratch, ROW_PREFIX_BYTES_MAX}, &row,
                    &value) &&
        row.count >= head_bytes) {
        expiry_ms = kv_load_big_endian(row.data + ROW_PREFIX_BYTES_MAX, 8);
        if (out_key)
            wire_put_raw(out_key, row.data + head_bytes, row.count - head_bytes);
    }
    keys->table->ops->cursor_close(cursor);
    return expiry_ms;
}

uint64_t
kv_fields_next_expiry_ms(struct keyspace *keys)
{
    uint64_t first_ms = UINT64_MAX;
    uint8_t selected = keys->db;
    if (keys->loading || keys->field_expiry_ms == UINT64_MAX)
        return first_ms;
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++) {
        uint64_t expiry_ms = kv_row_first_fields(keys, NULL);
        first_ms = expiry_ms < first_ms ? expiry_ms : first_ms;
    }
    keys->db = selected;
    return keys->field_expiry_ms = first_ms;
}

/* Removes expired fields of @key. Returns how much of @count_max it has used, which is at least
 * 1. */
static uint64_t
expire_in(struct keyspace *keys, struct kv_arg key, uint64_t count_max)
{
    struct keyspace_entry entry = {0};
    struct wire_writer name = {0};
    struct kv_object hash;
    uint64_t count = 0;
    skein_assert(!kv_keyspace_is_locked(keys, key));
    bool found = kv_row_read_key(keys, key, &entry);
    uint64_t expiry_ms = entry.expiry_ms;
    kv_keyspace_entry_deinit(&entry);
    if (found && kv_row_is_expired(keys, expiry_ms)) {
        kv_row_remove_expired(keys, key, expiry_ms);
        return 1;
    }
    if (found && kv_object_open(&hash, keys, key, KV_HASH)) {
        for (; count < count_max && kv_fields_any_due(&hash) && !keys->failure; count++) {
            name.count = 0;
            (void)first_field(&hash, &name);
            (void)kv_field_remove(&hash, (struct kv_arg){name.data, name.count});
        }
        kv_object_close_with(&hash, 'h', "hexpired");
    }
    wire_writer_deinit(&name);
    if (count == 0)
        kv_row_note(keys, -SKEIN_ECORRUPT);
    return count ? count : 1;
}

void
kv_fields_expire(struct keyspace *keys, uint64_t count_max)
{
    struct wire_writer key = {0};
    uint8_t selected = keys->db;
    if (keys->field_expiry_ms > keys->time_ms)
        return;
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++)
        for (key.count = 0;
             count_max > 0 && !keys->failure && kv_row_first_fields(keys, &key) <= keys->time_ms &&
             !kv_keyspace_is_locked(keys, (struct kv_arg){key.data, key.count});
             key.count = 0)
            count_max -= expire_in(keys, (struct kv_arg){key.data, key.count}, count_max);
    keys->db = selected;
    wire_writer_deinit(&key);
    (void)kv_fields_next_expiry_ms(keys);
}
