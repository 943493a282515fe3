/* SPDX-License-Identifier: Apache-2.0 */
/* Walks over the keys and over the index of expiries. */
#include <string.h>

#include "kv/machine/keyspace/rows.h"

/* The most expired keys that a bounded cursor skips in one step. The value must not change, because
 * it is part of the behaviour of edition 8. */
#define SKIP_COUNT_MAX 64u
#define FEW_EXPIRED 1024u

bool
kv_row_decode(struct bytes stored, struct keyspace_entry *out_entry)
{
    if (stored.count < ROW_PLAIN_HEAD_BYTES)
        return false;
    uint64_t expiry = wire_load(stored.data, 8), version_and_type = KV_STRING;
    size_t at = expiry & ROW_TYPED ? ROW_TYPED_HEAD_BYTES : ROW_PLAIN_HEAD_BYTES;
    if (stored.count < at)
        return false;
    if (expiry & ROW_TYPED)
        version_and_type = wire_load(stored.data + 8, 8);
    if ((version_and_type & 0xff) == KV_NONE || (version_and_type & 0xff) > KV_STREAM)
        return false;
    *out_entry = (struct keyspace_entry){.held = stored,
                                         .value = stored.data + at,
                                         .value_bytes = stored.count - at,
                                         .expiry_ms = expiry & ~ROW_TYPED,
                                         .version = version_and_type >> 8,
                                         .type = (enum kv_type)(version_and_type & 0xff)};
    if (out_entry->type == KV_HASH)
        out_entry->field_expiry_ms =
            kv_row_field_expiry(KV_HASH, (struct kv_arg){out_entry->value, out_entry->value_bytes});
    return true;
}

bool
kv_row_next(struct keyspace *keys, struct table_cursor *cursor, struct kv_arg prefix,
            struct bytes *out_key, struct bytes *out_value)
{
    int rc = keys->table->ops->cursor_next(cursor, out_key, out_value);
    kv_row_note(keys, rc);
    return rc == 0 && out_key->count >= prefix.count &&
           memcmp(out_key->data, prefix.data, prefix.count) == 0;
}

size_t
kv_row_index_key(struct keyspace *keys, uint64_t expiry_ms, struct kv_arg key)
{
    size_t at = kv_row_prefix(keys->scratch, ROW_INDEX, keys->dbs[keys->db].space);
    kv_store_big_endian(keys->scratch + at, expiry_ms, 8);
    if (key.count)
        memcpy(keys->scratch + at + 8, key.data, key.count);
    return at + 8 + key.count;
}

static struct table_cursor *
open_index(struct keyspace *keys, uint64_t from_ms)
{
    size_t key_bytes = kv_row_index_key(keys, from_ms, (struct kv_arg){0});
    return keys->table->ops->cursor_open(keys->table, NULL, keys->scratch, key_bytes);
}

/* The next expiry of the current database; UINT64_MAX at its end. */
static uint64_t
next_in_index(struct keyspace *keys, struct table_cursor *cursor, struct kv_arg *out_key)
{
    uint8_t prefix[ROW_PREFIX_BYTES_MAX];
    size_t at = kv_row_prefix(prefix, ROW_INDEX, keys->dbs[keys->db].space);
    struct bytes key, unused;
    if (!kv_row_next(keys, cursor, (struct kv_arg){prefix, at}, &key, &unused))
        return UINT64_MAX;
    *out_key = (struct kv_arg){key.data + at + 8, key.count - at - 8};
    return kv_load_big_endian(key.data + at, 8);
}

uint64_t
kv_keyspace_first_expiring(struct keyspace *keys, uint64_t from_ms, struct wire_writer *out_key)
{
    struct kv_arg key = {0};
    if (keys->dbs[keys->db].expiring_count == 0)
        return UINT64_MAX;
    struct table_cursor *cursor = open_index(keys, from_ms);
    uint64_t expiry_ms = next_in_index(keys, cursor, &key);
    if (out_key)
        wire_put_raw(out_key, key.data, key.count);
    keys->table->ops->cursor_close(cursor);
    return expiry_ms;
}

void
kv_keyspace_each_expiring(struct keyspace *keys,
                          bool (*visit)(void *owner, struct kv_arg key, uint64_t expiry_ms),
                          void *owner)
{
    struct table_cursor *cursor = open_index(keys, keys->time_ms + 1);
    struct kv_arg key;
    uint64_t expiry_ms;
    while ((expiry_ms = next_in_index(keys, cursor, &key)) != UINT64_MAX &&
           visit(owner, key, expiry_ms))
        ;
    keys->table->ops->cursor_close(cursor);
}

/* Removes expired keys of the database @number, and returns what is left of @count_max. */
static __attribute__((noinline)) size_t
expire_in(struct keyspace *keys, uint8_t number, size_t count_max)
{
    struct keyspace_db *db = &keys->dbs[number];
    struct wire_writer key = {0};
    uint8_t selected = keys->db;
    keys->db = number;
    for (uint64_t from_ms = 0; count_max > 0 && db->expiring_count > 0; count_max--) {
        key.count = 0;
        uint64_t expiry_ms = kv_keyspace_first_expiring(keys, from_ms, &key);
        if (expiry_ms == UINT64_MAX)
            break;
        if (!kv_row_is_expired(keys, expiry_ms)) {
            if (from_ms == 0 && !keys->failure) { /* no entry of the index comes before this one */
                db->counted_ms = expiry_ms - 1;
                db->counted = 0;
            }
            break;
        }
        if (kv_keyspace_is_locked(keys, (struct kv_arg){key.data, key.count}))
            from_ms = expiry_ms + 1;
        else
            kv_row_remove_expired(keys, (struct kv_arg){key.data, key.count}, expiry_ms);
    }
    keys->db = selected;
    wire_writer_deinit(&key);
    return count_max;
}

/* This runs before every batch, so it looks at an index only if the cached count of its entries
 * allows that one is due. That count is exact, so every replica removes the same keys. */
void
kv_keyspace_expire(struct keyspace *keys, size_t count_max)
{
#pragma GCC unroll 16
    for (uint8_t i = 0; i < KV_DB_COUNT; i++) {
        const struct keyspace_db *db = &keys->dbs[i];
        if (db->expiring_count > 0 && (db->counted > 0 || db->counted_ms < keys->time_ms))
            count_max = expire_in(keys, i, count_max);
    }
}

uint64_t
kv_keyspace_next_expiry_ms(struct keyspace *keys)
{
    uint64_t first_ms = UINT64_MAX;
    uint8_t selected = keys->db;
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++) {
        uint64_t expiry_ms = kv_keyspace_first_expiring(keys, 0, NULL);
        first_ms = expiry_ms < first_ms ? expiry_ms : first_ms;
    }
    keys->db = selected;
    return first_ms;
}

/* Counts the index entries after @after_ms and up to @until_ms, and stops at @count_max. */
static uint64_t
count_expiries(struct keyspace *keys, uint64_t after_ms, uint64_t until_ms, uint64_t count_max)
{
    struct kv_arg key;
    uint64_t count = 0;
    if (keys->dbs[keys->db].expiring_count == 0 || after_ms >= until_ms)
        return 0;
    struct table_cursor *cursor = open_index(keys, after_ms + 1);
    while (count < count_max && next_in_index(keys, cursor, &key) <= until_ms)
        count++;
    keys->table->ops->cursor_close(cursor);
    return count;
}

/* Brings the cached count of expired keys up to date, unless that means visiting @count_max keys.
 * After a mass expiry it is cheaper to count the keys that have yet to expire. */
static bool
count_expired(struct keyspace *keys, uint64_t count_max)
{
    struct keyspace_db *db = &keys->dbs[keys->db];
    /* The count may have to go back in time, because a transaction's time can be before log
     * time. */
    bool goes_back = db->counted_ms > keys->time_ms;
    uint64_t count = goes_back ? count_expiries(keys, keys->time_ms, db->counted_ms, count_max)
                               : count_expiries(keys, db->counted_ms, keys->time_ms, count_max);
    if (count < count_max)
        db->counted = goes_back ? db->counted - count : db->counted + count;
    else if ((count = count_expiries(keys, keys->time_ms, UINT64_MAX - 1, count_max)) < count_max)
        db->counted = db->expiring_count - count;
    else
        return false;
    db->counted_ms = keys->time_ms;
    return true;
}

uint64_t
kv_keyspace_count(struct keyspace *keys)
{
    /* Retry with a growing limit until either the expired or the unexpired keys can be counted
     * within it. The failed attempts together cost at most half a walk of the index. */
    for (uint64_t count_max = FEW_EXPIRED; !count_expired(keys, count_max);) {
        keys->walked_dbs |= 1u << keys->db;
        count_max =
            count_max < keys->dbs[keys->db].expiring_count / 32 ? 4 * count_max : UINT64_MAX;
    }
    return keys->dbs[keys->db].key_count - keys->dbs[keys->db].counted;
}

void
kv_keyspace_learn(struct keyspace *keys, const struct keyspace *copy, bool may_walk)
{
    uint8_t selected = keys->db;
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++) {
        keys->dbs[keys->db].live_hash = copy->dbs[keys->db].live_hash;
        /* Count again instead of taking the copy's count, which is for different rows if either
         * keyspace has been written since. */
        if (may_walk && copy->walked_dbs >> keys->db & 1)
            (void)kv_keyspace_count(keys);
    }
    keys->db = selected;
    keys->walked_dbs = 0;
}

uint64_t
kv_keyspace_expired_bound(struct keyspace *keys, bool uncounted)
{
    const struct keyspace_db *db = &keys->dbs[keys->db];
    if (!count_expired(keys, FEW_EXPIRED))
        return db->expiring_count;
    return uncounted ? 0 : db->counted;
}

void
kv_keyspace_cursor_open(struct keyspace *keys, struct keyspace_cursor *cursor, uint64_t hash)
{
    uint8_t from[KEYSPACE_KEY_HEAD_BYTES_MAX];
    *cursor = (struct keyspace_cursor){.keys = keys, .space = keys->dbs[keys->db].space};
    size_t at = kv_row_prefix(from, ROW_KEY, cursor->space);
    kv_store_big_endian(from + at, hash, KEYSPACE_HASH_BYTES);
    cursor->cursor =
        keys->table->ops->cursor_open(keys->table, NULL, from, at + KEYSPACE_HASH_BYTES);
}

bool
kv_keyspace_cursor_next(struct keyspace_cursor *cursor, struct keyspace_item *out_item)
{
    struct keyspace *keys = cursor->keys;
    struct keyspace_entry entry;
    struct bytes key, value;
    uint8_t prefix[ROW_PREFIX_BYTES_MAX];
    size_t at = kv_row_prefix(prefix, ROW_KEY, cursor->space), head = at + KEYSPACE_HASH_BYTES;
    uint32_t skip_count = 0;
    while (kv_row_next(keys, cursor->cursor, (struct kv_arg){prefix, at}, &key, &value)) {
        /* The cursor may have skipped reading a large value (names.h). */
        if (!value.data && value.count > 0 && key.count >= head) {
            entry = (struct keyspace_entry){.type = KV_STRING};
        } else if (!value.data || !kv_row_decode(value, &entry)) {
            kv_row_note(keys, -SKEIN_ECORRUPT);
            return false;
        }
        uint64_t hash = kv_load_big_endian(key.data + at, KEYSPACE_HASH_BYTES);
        if (kv_row_is_expired(keys, entry.expiry_ms)) {
            if (!cursor->is_bounded || ++skip_count < SKIP_COUNT_MAX)
                continue;
            *out_item = (struct keyspace_item){.hash = hash, .type = KV_NONE};
            return true;
        }
        *out_item = (struct keyspace_item){.hash = hash,
                                           .key = {key.data + head, key.count - head},
                                           .value = {entry.value, entry.value_bytes},
                                           .expiry_ms = entry.expiry_ms,
                                           .version = entry.version,
                                           .type = entry.type};
        return true;
    }
    return false;
}

void
kv_keyspace_cursor_close(struct keyspace_cursor *cursor)
{
    cursor->keys->table->ops->cursor_close(cursor->cursor);
    cursor->cursor = NULL;
}
