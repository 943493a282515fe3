/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/keyspace/watched.h"

#include "kv/machine/keyspace/rows.h"

#define MARK_NAME_BYTES 3u
#define MARK_BYTES 24u
#define ANY_KEY 0u
#define DB_SHIFT 48u
/* A mark that nobody has renewed for this long makes way for other keys. */
#define MARK_LIFE_MS (UINT64_C(20) * 60 * 1000)

struct mark {
    uint8_t name[MARK_NAME_BYTES];
    uint64_t key, since, watched_ms;
};

static const uint8_t marks_prefix[] = {ROW_META, KV_META_MARK};
static const struct kv_arg swaps_name = {(const uint8_t[]){KV_META_SWAPS}, 1};

/* ---- marks ---- */

static uint64_t
key_of(const struct keyspace *keys, struct kv_arg key)
{
    return kv_keyspace_hash(key) | (uint64_t)keys->db << DB_SHIFT;
}

/* Reads the mark in the bucket of @key. Without a mark, it sets only the name. */
static bool
read_mark(struct keyspace *keys, uint64_t key, struct mark *out_mark)
{
    struct bytes value = {0};
    *out_mark = (struct mark){{KV_META_MARK}};
    wire_store(out_mark->name + 1, kv_keyspace_mix(key), MARK_NAME_BYTES - 1);
    if (!keys->may_have_marks ||
        !kv_keyspace_meta_get(keys, (struct kv_arg){out_mark->name, MARK_NAME_BYTES}, &value))
        return false;
    struct wire_reader in = wire_reader_of(value.data, value.count);
    out_mark->key = wire_get_u64(&in);
    out_mark->since = wire_get_u64(&in);
    out_mark->watched_ms = wire_get_u64(&in);
    bytes_unref(&value);
    return wire_done(&in);
}

static bool
covers(const struct mark *mark, uint64_t key)
{
    return mark->key == key || mark->key == ANY_KEY;
}

static bool
is_older_than(const struct keyspace *keys, const struct mark *mark, uint64_t age_ms)
{
    return mark->watched_ms + age_ms < keys->time_ms;
}

void
kv_watched_mark(struct keyspace *keys, struct kv_arg name)
{
    struct mark mark;
    uint8_t value[MARK_BYTES];
    uint64_t key = key_of(keys, name);
    bool is_taken = read_mark(keys, key, &mark);
    if (!is_taken || (mark.key != key && is_older_than(keys, &mark, MARK_LIFE_MS))) {
        mark.key = key;
        mark.since = keys->command_count + 1;
    } else if (mark.key != key) {
        mark.key = ANY_KEY; /* the watchers of the other key keep their evidence */
    }
    wire_store(value, mark.key, 8);
    wire_store(value + 8, mark.since, 8);
    wire_store(value + 16, keys->time_ms, 8);
    kv_keyspace_meta_put(keys, (struct kv_arg){mark.name, MARK_NAME_BYTES},
                         (struct kv_arg){value, sizeof(value)});
    keys->may_have_marks = true;
}

bool
kv_watched_is_marked(struct keyspace *keys, struct kv_arg name)
{
    struct mark mark;
    uint64_t key = key_of(keys, name);
    return read_mark(keys, key, &mark) && covers(&mark, key) &&
           !is_older_than(keys, &mark, MARK_LIFE_MS / 2);
}

bool
kv_watched_stayed_absent(struct keyspace *keys, struct kv_arg name, uint64_t command_count)
{
    struct mark mark;
    uint64_t key = key_of(keys, name);
    return read_mark(keys, key, &mark) && covers(&mark, key) && mark.since <= command_count;
}

/* The old marks of other keys go too, so that new keys stop paying for this lookup some time after
 * the last WATCH. */
void
kv_watched_unmark(struct keyspace *keys, struct kv_arg name)
{
    struct mark mark;
    uint64_t key = key_of(keys, name);
    if (!read_mark(keys, key, &mark) ||
        !(covers(&mark, key) || is_older_than(keys, &mark, MARK_LIFE_MS)))
        return;
    (void)kv_keyspace_meta_remove(keys, (struct kv_arg){mark.name, MARK_NAME_BYTES});
    kv_watched_find_marks(keys);
}

void
kv_watched_find_marks(struct keyspace *keys)
{
    const struct kv_arg prefix = {marks_prefix, sizeof(marks_prefix)};
    struct bytes row, value;
    struct table_cursor *cursor =
        keys->table->ops->cursor_open(keys->table, NULL, prefix.data, prefix.count);
    keys->may_have_marks = kv_row_next(keys, cursor, prefix, &row, &value) || keys->failure;
    keys->table->ops->cursor_close(cursor);
}

bool
kv_watched_is_mark(struct bytes row)
{
    return row.count == 1 + MARK_NAME_BYTES &&
           memcmp(row.data, marks_prefix, sizeof(marks_prefix)) == 0;
}

/* ---- swaps ---- */

struct swap {
    struct keyspace *keys;
    uint8_t a, b;
    struct wire_writer names; /* of the marks that the swap removes */
};

static bool
has_hash(struct keyspace *keys, uint8_t db, uint64_t hash)
{
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    uint8_t selected = keys->db;
    keys->db = db;
    kv_keyspace_cursor_open(keys, &cursor, hash);
    cursor.is_bounded = true;
    bool found = kv_keyspace_cursor_next(&cursor, &item) && item.hash == hash;
    kv_keyspace_cursor_close(&cursor);
    keys->db = selected;
    return found;
}

/* A swap creates a marked key if the other database has that key. */
static void
check_mark(void *owner, struct kv_arg name, struct kv_arg value)
{
    struct swap *swap = owner;
    uint64_t key = value.count == MARK_BYTES ? wire_load(value.data, 8) : ANY_KEY;
    uint64_t db = key >> DB_SHIFT, hash = key & KEYSPACE_HASH_MAX;
    if (name.count != MARK_NAME_BYTES)
        return;
    if (key == ANY_KEY || (db == swap->a && has_hash(swap->keys, swap->b, hash)) ||
        (db == swap->b && has_hash(swap->keys, swap->a, hash)))
        wire_put_raw(&swap->names, name.data, name.count);
}

void
kv_watched_unmark_swapped(struct keyspace *keys, uint8_t a, uint8_t b)
{
    struct swap swap = {keys, a, b};
    if (!keys->may_have_marks)
        return;
    kv_keyspace_meta_each(keys, (struct kv_arg){&marks_prefix[1], 1}, check_mark, &swap);
    for (size_t at = 0; at < swap.names.count; at += MARK_NAME_BYTES)
        (void)kv_keyspace_meta_remove(keys, (struct kv_arg){swap.names.data + at, MARK_NAME_BYTES});
    wire_writer_deinit(&swap.names);
}

static void
read_swaps(struct keyspace *keys, uint8_t out_swaps[KV_DB_COUNT][8])
{
    struct bytes value = {0};
    const size_t bytes = sizeof(out_swaps[0]) * KV_DB_COUNT;
    memset(out_swaps, 0, bytes);
    if (kv_keyspace_meta_get(keys, swaps_name, &value) && value.count == bytes)
        memcpy(out_swaps, value.data, bytes);
    bytes_unref(&value);
}

void
kv_watched_note_swap(struct keyspace *keys, uint8_t a, uint8_t b)
{
    uint8_t swaps[KV_DB_COUNT][8];
    read_swaps(keys, swaps);
    wire_store(swaps[a], keys->command_count + 1, 8);
    wire_store(swaps[b], keys->command_count + 1, 8);
    kv_keyspace_meta_put(keys, swaps_name, (struct kv_arg){(const uint8_t *)swaps, sizeof(swaps)});
}

uint64_t
kv_watched_last_swap(struct keyspace *keys)
{
    uint8_t swaps[KV_DB_COUNT][8];
    read_swaps(keys, swaps);
    return wire_load(swaps[keys->db], 8);
}
