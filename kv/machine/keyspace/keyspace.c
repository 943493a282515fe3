/* SPDX-License-Identifier: Apache-2.0 */
/* Reading, writing and removing single keys. */
#include "kv/machine/keyspace/keyspace.h"

#include <string.h>

#include "base/mem.h"
#include "kv/machine/changes.h"
#include "kv/machine/evict.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/since.h"
#include "kv/machine/keyspace/watched.h"
#include "kv/machine/types/tree.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "table/view.h"

/* Values up to this size are assembled on the stack, and the table copies them. */
#define SMALL_VALUE_BYTES 1200
#define PAUSE_NS UINT64_C(2000000)

/* The new value of a key: `head` followed by `tail`. */
struct value {
    enum kv_type type;
    struct kv_arg head, tail;
    uint64_t expiry_ms;
    const struct bytes *row; /* a row that holds this value and that nobody else uses, or NULL */
};

const char *
kv_type_name(enum kv_type type)
{
    static const char *const names[] = {"none", "string", "list", "set", "zset", "hash", "stream"};
    return names[type];
}

void
kv_keyspace_init(struct keyspace *keys, struct table *table)
{
    *keys = (struct keyspace){.table = table, .scratch = mem_alloc(TABLE_KEY_BYTES_MAX)};
    kv_row_reset_dbs(keys);
}

void
kv_keyspace_deinit(struct keyspace *keys)
{
    if (keys->table)
        keys->table->ops->close(keys->table);
    mem_free(keys->scratch);
    mem_free(keys->usage);
    *keys = (struct keyspace){0};
}

void
kv_keyspace_open_view(struct keyspace *view, const struct keyspace *keys)
{
    *view = *keys;
    view->table = table_view_open(keys->table);
    view->scratch = mem_alloc(TABLE_KEY_BYTES_MAX);
    view->listener = (struct keyspace_listener){0};
    view->usage = NULL;
}

struct keyspace *
kv_keyspace_open_scratch(void)
{
    struct keyspace *scratch = mem_alloc(sizeof(*scratch));
    struct table *table;
    int rc = table_memtable_open(&table);
    skein_assert(rc == 0);
    kv_keyspace_init(scratch, table);
    return scratch;
}

void
kv_keyspace_close_scratch(struct keyspace *scratch, struct keyspace *owner)
{
    kv_row_note(owner, scratch->failure);
    kv_keyspace_deinit(scratch);
    mem_free(scratch);
}

uint64_t
kv_keyspace_mix(uint64_t a)
{
    a ^= a >> 32;
    a *= 0xd6e8feb86659fd93u;
    a ^= a >> 29;
    a *= 0x9fb21c651e98df25u;
    return a ^ a >> 32;
}

/* The last @count bytes of @key, 1 to 7, as a little-endian number. */
static inline uint64_t
load_tail(struct kv_arg key, size_t count)
{
    const uint8_t *end = key.data + key.count, *from = end - count;
    if (key.count >= 8)
        return wire_load(end - 8, 8) >> (64 - 8 * count);
    if (count >= 4)
        return wire_load(from, 4) | wire_load(end - 4, 4) << (8 * (count - 4));
    return from[0] | (uint64_t)from[count / 2] << (8 * (count / 2)) |
           (uint64_t)end[-1] << (8 * (count - 1));
}

/* This hash must never change, because the table and its checkpoints are ordered by it. */
static inline __attribute__((always_inline)) uint64_t
hash_of(struct kv_arg key)
{
    uint64_t state = 0x9e3779b97f4a7c15u ^ key.count;
    size_t at = 0;
    for (; key.count - at >= 8; at += 8)
        state = kv_keyspace_mix(state ^ wire_load(key.data + at, 8)) + 0x9e3779b97f4a7c15u;
    if (at < key.count)
        state = kv_keyspace_mix(state ^ load_tail(key, key.count - at)) + 0x9e3779b97f4a7c15u;
    uint64_t hash = kv_keyspace_mix(state) >> 16;
    return hash ? hash : 1;
}

uint64_t
kv_keyspace_hash(struct kv_arg key)
{
    return hash_of(key);
}

size_t
kv_keyspace_table_key(const struct keyspace *keys, struct kv_arg key, uint8_t *to,
                      size_t room_bytes)
{
    size_t at = kv_row_prefix(to, ROW_KEY, keys->dbs[keys->db].space);
    kv_store_big_endian(to + at, hash_of(key), KEYSPACE_HASH_BYTES);
    at += KEYSPACE_HASH_BYTES;
    size_t count = key.count < room_bytes - at ? key.count : room_bytes - at;
    mem_copy(to + at, key.data, count);
    return at + count;
}

/* Writes the table key of a user's key to the scratch buffer. Returns its length, or 0 if @key is
 * too long to be a key. */
static size_t
make_key(struct keyspace *keys, struct kv_arg key)
{
    if (key.count > ROW_USER_KEY_BYTES_MAX)
        return 0;
    return kv_keyspace_table_key(keys, key, keys->scratch, TABLE_KEY_BYTES_MAX);
}

void
kv_keyspace_event(struct keyspace *keys, char kind, const char *name, struct kv_arg key)
{
    if (keys->listener.event)
        keys->listener.event(keys->listener.owner, kind, name, keys->db, key);
}

static void
report_expiry(struct keyspace *keys, uint64_t expiry_ms)
{
    if (keys->expires_soon && expiry_ms <= keys->time_ms + KEYSPACE_SOON_MS)
        skein_wake_one(keys->expires_soon);
}

static void
move_in_index(struct keyspace *keys, struct kv_arg key, uint64_t old_ms, uint64_t new_ms)
{
    struct keyspace_db *db = &keys->dbs[keys->db];
    if (old_ms == new_ms)
        return;
    if (old_ms) {
        kv_row_remove(keys, keys->scratch, kv_row_index_key(keys, old_ms, key));
        db->expiring_count--;
        db->counted -= old_ms <= db->counted_ms;
    }
    if (new_ms) {
        kv_row_put(keys, keys->scratch, kv_row_index_key(keys, new_ms, key), (struct bytes){0});
        db->expiring_count++;
        db->counted += new_ms <= db->counted_ms;
        report_expiry(keys, new_ms);
    }
}

static void
move_in_field_index(struct keyspace *keys, struct kv_arg key, uint64_t old_ms, uint64_t new_ms)
{
    if (old_ms == new_ms)
        return;
    if (old_ms)
        kv_row_remove(keys, keys->scratch, kv_row_fields_key(keys, old_ms, key));
    if (new_ms) {
        kv_row_put(keys, keys->scratch, kv_row_fields_key(keys, new_ms, key), (struct bytes){0});
        keys->field_expiry_ms = new_ms < keys->field_expiry_ms ? new_ms : keys->field_expiry_ms;
        report_expiry(keys, new_ms);
    }
}

/* Whether any key may have pages or expiring fields, whose rows must be removed with the key. */
static bool
may_own_rows(const struct keyspace *keys)
{
    return keys->object_count > 0 || keys->field_expiry_ms != UINT64_MAX;
}

void
kv_keyspace_pause(struct keyspace *keys, uint64_t ns)
{
    if (!keys->may_yield || (keys->unpaused_ns += ns) < PAUSE_NS)
        return;
    keys->unpaused_ns = 0;
    skein_yield();
    if (skein_cancelled())
        kv_row_note(keys, -SKEIN_ECANCELED);
}

void
kv_keyspace_advance(struct keyspace *keys, uint64_t time_ms)
{
    if (time_ms > keys->time_ms)
        keys->time_ms = time_ms;
}

bool
kv_row_read_key(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *out_entry)
{
    struct bytes stored;
    size_t key_bytes = make_key(keys, key);
    if (!key_bytes || !kv_row_get(keys, keys->scratch, key_bytes, &stored))
        return false;
    if (keys->usage)
        kv_usage_touch(keys, key);
    if (kv_row_decode(stored, out_entry))
        return true;
    kv_row_note(keys, -SKEIN_ECORRUPT);
    bytes_unref(&stored);
    return false;
}

bool
kv_keyspace_get(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *out_entry)
{
    bool found = kv_row_read_key(keys, key, out_entry);
    if (keys->since.is_on)
        kv_since_note_read(keys, key, found ? out_entry : NULL);
    if (found && kv_row_is_expired(keys, out_entry->expiry_ms)) {
        kv_keyspace_entry_deinit(out_entry);
        found = false;
    }
    keys->hit_count += keys->reading && found;
    keys->miss_count += keys->reading && !found;
    return found;
}

void
kv_keyspace_entry_deinit(struct keyspace_entry *entry)
{
    bytes_unref(&entry->held);
    *entry = (struct keyspace_entry){0};
}

bool
kv_keyspace_has(struct keyspace *keys, struct kv_arg key)
{
    struct keyspace_entry entry;
    if (!kv_keyspace_get(keys, key, &entry))
        return false;
    kv_keyspace_entry_deinit(&entry);
    return true;
}

static void
write_row(struct keyspace *keys, struct kv_arg key, const struct value *value)
{
    uint8_t small[SMALL_VALUE_BYTES], *to = small;
    struct kv_arg head = value->head, tail = value->tail;
    size_t at = kv_row_head_bytes(keys);
    struct bytes row = {.data = small, .count = at + head.count + tail.count};
    size_t key_bytes = make_key(keys, key);
    skein_assert(key_bytes > 0);
    keys->worked_bytes += head.count + tail.count;
    if (value->row) {
        row = bytes_ref(*value->row);
        to = row.buf->data + (row.data - row.buf->data);
        keys->spared_bytes += head.count;
    } else if (row.count > sizeof(small)) {
        struct skein_bytes_buf *buf = bytes_try_new(row.count);
        if (!buf) {
            kv_row_note(keys, -SKEIN_ENOMEM);
            return;
        }
        row = bytes_of(buf, row.count);
        to = buf->data;
    }
    kv_row_put_head(keys, to, value->type, value->expiry_ms);
    if (!value->row)
        mem_copy(to + at, head.data, head.count);
    mem_copy(to + at + head.count, tail.data, tail.count);
    kv_row_put(keys, keys->scratch, key_bytes, row);
    if (row.buf)
        bytes_unref(&row);
}

static uint64_t
row_count(const struct keyspace *keys)
{
    struct table_stats stats;
    keys->table->ops->stats(keys->table, &stats);
    return stats.key_count;
}

static void
note_expired(struct keyspace *keys, struct kv_arg key)
{
    kv_since_note_expiry(keys, key);
    keys->expired_total++;
    kv_keyspace_event(keys, 'x', "expired", key);
}

/* Writes @key without knowing what is stored. The old row is read only if it may have an index
 * entry or pages, which keeps a plain SET at one descent of the table. */
static void
replace(struct keyspace *keys, struct kv_arg key, const struct value *value)
{
    struct keyspace_db *db = &keys->dbs[keys->db];
    struct keyspace_entry old;
    uint64_t old_expiry_ms = 0, old_field_ms = 0;
    bool may_matter = db->expiring_count > 0 || may_own_rows(keys);
    if (may_matter && kv_row_read_key(keys, key, &old)) {
        old_expiry_ms = old.expiry_ms;
        old_field_ms = old.field_expiry_ms;
        kv_tree_discard(keys, &old);
        kv_keyspace_entry_deinit(&old);
    }
    bool was_expired = kv_row_is_expired(keys, old_expiry_ms);
    if (was_expired && !kv_plain_ignores_removals(keys->plain))
        note_expired(keys, key);
    uint64_t before = row_count(keys);
    write_row(keys, key, value);
    bool added = row_count(keys) > before;
    db->key_count += added;
    if (old_expiry_ms || value->expiry_ms)
        move_in_index(keys, key, old_expiry_ms, value->expiry_ms);
    if (old_field_ms || value->type == KV_HASH)
        move_in_field_index(keys, key, old_field_ms, kv_row_field_expiry(value->type, value->head));
    if (keys->usage && (added || !may_matter))
        kv_usage_touch(keys, key);
    if (added || was_expired) {
        if (keys->may_have_marks)
            kv_watched_unmark(keys, key);
        kv_keyspace_event(keys, 'n', "new", key);
    }
    kv_changes_report(keys, &key);
}

void
kv_keyspace_put(struct keyspace *keys, struct kv_arg key, struct kv_arg head, struct kv_arg tail,
                uint64_t expiry_ms)
{
    replace(keys, key, &(struct value){KV_STRING, head, tail, expiry_ms});
}

void
kv_keyspace_update(struct keyspace *keys, struct kv_arg key, const struct keyspace_entry *old,
                   enum kv_type type, struct kv_arg head, struct kv_arg tail, uint64_t expiry_ms)
{
    const struct value value = {type, head, tail, expiry_ms};
    if (old->type == KV_NONE) {
        replace(keys, key, &value);
        return;
    }
    uint64_t field_ms = kv_row_field_expiry(type, head);
    write_row(keys, key, &value);
    move_in_field_index(keys, key, old->field_expiry_ms, field_ms);
    move_in_index(keys, key, old->expiry_ms, expiry_ms);
    kv_changes_report(keys, &key);
}

void
kv_keyspace_set_expiry(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *entry,
                       uint64_t expiry_ms)
{
    struct kv_arg value = {entry->value, entry->value_bytes};
    uint64_t old_ms = entry->expiry_ms;
    if (!kv_row_is_reusable(keys, entry)) {
        kv_keyspace_update(keys, key, entry, entry->type, value, (struct kv_arg){0}, expiry_ms);
        kv_keyspace_entry_deinit(entry);
    } else if (kv_row_edit(keys, key, entry, value.count, expiry_ms)) {
        move_in_index(keys, key, old_ms, expiry_ms);
        kv_changes_report(keys, &key);
    }
}

void
kv_keyspace_adopt(struct keyspace *keys, struct kv_arg key, const struct keyspace_entry *entry)
{
    /* Reuse the entry's buffer as the new row only if nothing else refers to it. A row that is
     * borrowed from LMDB (BYTES_OWNED) is read-only, and so cannot be reused. */
    const struct skein_bytes_buf *buf = entry->held.buf;
    bool is_own = kv_row_is_reusable(keys, entry) && buf && buf->refs == 1 &&
                  buf->capacity_bytes != BYTES_OWNED;
    replace(keys, key,
            &(struct value){.type = entry->type,
                            .head = {entry->value, entry->value_bytes},
                            .expiry_ms = entry->expiry_ms,
                            .row = is_own ? &entry->held : NULL});
}

static uint64_t
deletion_hash(const struct keyspace *keys, struct kv_arg key)
{
    return kv_keyspace_hash(key) + (keys->dbs[keys->db].space << 48);
}

static void
remove_rows(struct keyspace *keys, struct kv_arg key, uint64_t expiry_ms)
{
    kv_row_remove(keys, keys->scratch, make_key(keys, key));
    keys->dbs[keys->db].key_count--;
    move_in_index(keys, key, expiry_ms, 0);
    kv_changes_report(keys, &key);
}

void
kv_keyspace_unlink(struct keyspace *keys, struct kv_arg key, const struct keyspace_entry *entry)
{
    move_in_field_index(keys, key, entry->field_expiry_ms, 0);
    remove_rows(keys, key, entry->expiry_ms);
    if (!kv_plain_ignores_removals(keys->plain)) {
        uint64_t hash = deletion_hash(keys, key);
        keys->deletions[hash % KEYSPACE_DELETIONS] =
            (struct keyspace_deletion){hash, keys->command_count + 1};
    }
}

bool
kv_keyspace_deleted_since(const struct keyspace *keys, struct kv_arg key, uint64_t command_count)
{
    uint64_t hash = deletion_hash(keys, key);
    const struct keyspace_deletion *last = &keys->deletions[hash % KEYSPACE_DELETIONS];
    return last->hash == hash && last->version > command_count;
}

uint64_t
kv_keyspace_last_deletion(const struct keyspace *keys, struct kv_arg key)
{
    return keys->deletions[deletion_hash(keys, key) % KEYSPACE_DELETIONS].version;
}

bool
kv_keyspace_remove(struct keyspace *keys, struct kv_arg key)
{
    struct keyspace_entry entry;
    if (!kv_keyspace_get(keys, key, &entry))
        return false;
    kv_tree_discard(keys, &entry);
    kv_keyspace_unlink(keys, key, &entry);
    kv_keyspace_entry_deinit(&entry);
    return true;
}

void
kv_row_remove_expired(struct keyspace *keys, struct kv_arg key, uint64_t expiry_ms)
{
    struct keyspace_entry entry;
    /* A locked key must not be removed, because the lock's transaction may commit with a time at
     * which the key had not yet expired. */
    skein_assert(!kv_keyspace_is_locked(keys, key));
    if (may_own_rows(keys) && kv_row_read_key(keys, key, &entry)) {
        move_in_field_index(keys, key, entry.field_expiry_ms, 0);
        kv_tree_discard(keys, &entry);
        kv_keyspace_entry_deinit(&entry);
    }
    remove_rows(keys, key, expiry_ms);
    note_expired(keys, key);
}
