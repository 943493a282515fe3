/* SPDX-License-Identifier: Apache-2.0 */
#include "table/undo.h"

#include <string.h>

#include "base/assert.h"
#include "base/copy.h"
#include "base/mem.h"
#include "skein/error.h"
#include "table/memtable.h"
#include "table/undo_put.h"

/* A log that one large command has grown beyond these sizes is not kept for the next command. */
#define KEPT_STEP_COUNT_MAX 1024u
#define KEPT_KEY_BYTES_MAX ((size_t)128 << 10)
#define UNINDEXED_BYTES_MAX ((size_t)1 << 20)
#define PROBE_COUNT_MAX 64u
/* A packed record has no buffer that the log could share, so values of its size are copied. */
#define COPIED_BYTES_MAX RECORD_UNPACKED_BYTES

struct undo_step {
    struct table_snapshot *all; /* all rows before the step; NULL for a change of one row */
    size_t key_at, key_bytes;   /* in table_undo.keys */
    struct bytes value;         /* only its count is set if it follows the key */
    bool was_present;
    bool is_final; /* `all` takes back every later change too, so no step follows */
};

static inline bool
is_complete(const struct table_undo *undo)
{
    return undo->count > 0 && undo->steps[undo->count - 1].is_final;
}

static const void *
key_of(const struct table_undo *undo, const struct undo_step *step)
{
    return step->key_bytes ? undo->keys.data + step->key_at : (const void *)"";
}

static struct bytes
value_of(const struct table_undo *undo, const struct undo_step *step)
{
    if (step->value.data || step->value.count == 0)
        return step->value;
    return bytes_borrow(undo->keys.data + step->key_at + step->key_bytes, step->value.count);
}

static inline void
forget_read(struct table_undo *undo)
{
    if (!undo->has_read)
        return;
    bytes_unref(&undo->steps[undo->count].value);
    undo->keys.count = undo->steps[undo->count].key_at;
    undo->has_read = false;
}

/* **Returns** the place of the next step, which counts only after keep_read. */
static inline struct undo_step *
begin_step(struct table_undo *undo)
{
    forget_read(undo);
    mem_grow(&undo->steps, &undo->capacity, undo->count, sizeof *undo->steps);
    return &undo->steps[undo->count];
}

void
table_undo_note_read(struct table_undo *undo, const void *key, size_t key_bytes,
                     const struct bytes *value)
{
    struct undo_step *step = begin_step(undo);
    *step = (struct undo_step){
        .key_at = undo->keys.count, .key_bytes = key_bytes, .was_present = value != NULL};
    if (key_bytes > 0)
        mem_copy(wire_put_space(&undo->keys, key_bytes), key, key_bytes);
    if (value && value->count > COPIED_BYTES_MAX) {
        step->value = bytes_ref(*value);
    } else if (value && value->count > 0) {
        step->value.count = value->count;
        mem_copy(wire_put_space(&undo->keys, value->count), value->data, value->count);
    }
    undo->has_read = true;
}

static inline bool
was_read_last(const struct table_undo *undo, struct bytes key)
{
    if (!undo->has_read)
        return false;
    const struct undo_step *step = &undo->steps[undo->count];
    return step->key_bytes == key.count &&
           (key.count == 0 || memcmp(undo->keys.data + step->key_at, key.data, key.count) == 0);
}

static size_t
held_bytes(const struct undo_step *step)
{
    return sizeof *step + step->key_bytes + step->value.count;
}

/*
 * Only a row's first step is needed, because that one is reverted last. A large log therefore has a
 * hash table of its rows. A slot holds 32 bits of key_at, 15 of the hash, and 17 of one more than
 * key_bytes. A search is short even for keys that collide on purpose, because a row that is missed
 * only gets another step.
 */

static inline uint64_t
hash_of(const uint8_t *key, size_t bytes)
{
    const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15);
    uint64_t hash = bytes, last = 0;
    for (size_t at = 0; at + 8 < bytes; at += 8)
        hash = __builtin_bswap64((hash ^ wire_load(key + at, 8)) * odd);
    if (bytes >= 8)
        last = wire_load(key + bytes - 8, 8);
    for (size_t at = 0; bytes < 8 && at < bytes; at++)
        last = last << 8 | key[at];
    return __builtin_bswap64((hash ^ last) * odd) * odd;
}

static inline uint32_t
tag_of(uint64_t hash, size_t key_bytes)
{
    _Static_assert(TABLE_KEY_BYTES_MAX + 1 < 1 << 17, "the length fits");
    return (uint32_t)hash >> 17 << 17 | (uint32_t)(key_bytes + 1);
}

static inline uint64_t *
slot_at(const struct table_undo *undo, uint64_t hash, size_t probe)
{
    return &undo->slots[((hash >> 32) + probe) & (undo->slot_count - 1)];
}

/* **Returns** the slot that has @key, or the free one for it, or NULL. */
static inline uint64_t *
find_slot(const struct table_undo *undo, const uint8_t *key, size_t key_bytes, uint64_t hash)
{
    for (size_t i = 0; i < PROBE_COUNT_MAX; i++) {
        uint64_t *slot = slot_at(undo, hash, i);
        if (*slot == 0 ||
            ((uint32_t)*slot == tag_of(hash, key_bytes) &&
             (key_bytes == 0 || memcmp(undo->keys.data + (*slot >> 32), key, key_bytes) == 0)))
            return slot;
    }
    return NULL;
}

static inline bool
has_row(const struct table_undo *undo, const uint8_t *key, size_t key_bytes, uint64_t hash)
{
    const uint64_t *slot = find_slot(undo, key, key_bytes, hash);
    return slot && *slot != 0;
}

static void
enter_step(struct table_undo *undo, const struct undo_step *step)
{
    const uint64_t hash = hash_of(key_of(undo, step), step->key_bytes);
    uint64_t *slot = find_slot(undo, key_of(undo, step), step->key_bytes, hash);
    if (slot && step->key_at <= UINT32_MAX)
        *slot = (uint64_t)step->key_at << 32 | tag_of(hash, step->key_bytes);
}

static __attribute__((noinline)) void
index_rows(struct table_undo *undo)
{
    undo->slot_count = PROBE_COUNT_MAX;
    while (undo->slot_count < 2 * undo->count)
        undo->slot_count *= 2;
    mem_free(undo->slots);
    undo->slots = mem_zalloc(undo->slot_count * sizeof *undo->slots);
    for (const struct undo_step *step = undo->steps; step < undo->steps + undo->count; step++)
        if (!step->all)
            enter_step(undo, step);
}

/* Makes the row that was read last a step. */
static inline void
keep_read(struct table_undo *undo)
{
    undo->has_read = false;
    const struct undo_step *step = &undo->steps[undo->count++];
    undo->bytes += held_bytes(step);
    if (undo->bytes > UNINDEXED_BYTES_MAX && undo->count > undo->slot_count / 4 * 3)
        index_rows(undo);
    else if (undo->slots)
        enter_step(undo, step);
}

int
table_undo_note_row(struct table_undo *undo, struct table *table, struct bytes key, bool is_hidden)
{
    if (is_complete(undo))
        return 0;
    if (undo->slots && has_row(undo, key.data, key.count, hash_of(key.data, key.count))) {
        forget_read(undo);
        return 0;
    }
    if (!was_read_last(undo, key)) {
        struct bytes value = {0};
        int rc = is_hidden ? -SKEIN_ENOTFOUND : table->ops->get(table, key.data, key.count, &value);
        if (rc < 0 && rc != -SKEIN_ENOTFOUND)
            return rc;
        table_undo_note_read(undo, key.data, key.count, rc == 0 ? &value : NULL);
        bytes_unref(&value);
    }
    keep_read(undo);
    return 0;
}

struct undone_put {
    struct memtable_watcher watcher;
    struct table_undo *undo;
    const uint8_t *key;
    size_t key_bytes;
    uint64_t hash; /* if the log has slots */
};

static __attribute__((noinline)) void
note_record(const struct undone_put *put, const struct record *old)
{
    struct table_undo *undo = put->undo;
    uint8_t unpacked[RECORD_UNPACKED_BYTES];
    if (old && record_is_packed(old) && old->zero_bytes == 0) {
        /* The usual record has the key and the value side by side, as the log does. */
        const size_t bytes = (size_t)old->key_bytes + old->stored_bytes;
        *begin_step(undo) = (struct undo_step){.key_at = undo->keys.count,
                                               .key_bytes = old->key_bytes,
                                               .value.count = old->stored_bytes,
                                               .was_present = true};
        if (bytes > 0)
            mem_copy(wire_put_space(&undo->keys, bytes), record_key(old), bytes);
    } else {
        struct bytes value = {0};
        if (old && record_is_packed(old))
            value = bytes_borrow(unpacked, record_unpack(old, unpacked));
        else if (old)
            value = record_large_value(old);
        table_undo_note_read(undo, put->key, put->key_bytes, old ? &value : NULL);
    }
    keep_read(undo);
}

static void
before_put(struct memtable_watcher *watcher, const struct record *old)
{
    const struct undone_put *put = BASE_CONTAINER_OF(watcher, struct undone_put, watcher);
    if (!put->undo->slots || !has_row(put->undo, put->key, put->key_bytes, put->hash))
        note_record(put, old);
}

static void
note_all(struct table_undo *undo, struct table *table, bool is_final)
{
    *begin_step(undo) =
        (struct undo_step){.all = table->ops->snapshot_take(table), .is_final = is_final};
    undo->count++;
}

/* A snapshot can come to keep a copy of the whole table, and so can reverting to it. That is the
 * better choice once the log is as large, because later changes then need no step and no search. */
static bool
outweighs_table(const struct table_undo *undo, struct table *table)
{
    return undo->bytes > UNINDEXED_BYTES_MAX &&
           undo->bytes >= BASE_CONTAINER_OF(table, struct memtable, base)->memory_bytes;
}

static __attribute__((noinline)) int
put_noted(struct table_undo *undo, struct table *table, const void *key, size_t key_bytes,
          const struct bytes *value)
{
    struct undone_put put = {{before_put}, undo, key, key_bytes};
    forget_read(undo);
    /* The slot's cache miss then overlaps with the descent. */
    if (undo->slots) {
        put.hash = hash_of(key, key_bytes);
        __builtin_prefetch(slot_at(undo, put.hash, 0));
    }
    return memtable_put_watched(table, key, key_bytes, value, &put.watcher);
}

int
table_undo_put(struct table_undo *undo, struct table *table, const void *key, size_t key_bytes,
               const struct bytes *value, bool hides_rows)
{
    skein_assert(table->ops->put == memtable_put);
    if (!is_complete(undo)) {
        if (hides_rows || !outweighs_table(undo, table))
            return put_noted(undo, table, key, key_bytes, value);
        note_all(undo, table, true);
    }
    return memtable_put_watched(table, key, key_bytes, value, NULL);
}

void
table_undo_note_clear(struct table_undo *undo, struct table *table)
{
    if (!is_complete(undo))
        note_all(undo, table, false);
}

static int
restore_all(struct table *table, struct table_snapshot *snapshot)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, snapshot, "", 0);
    struct bytes key, value;
    int rc;
    while ((rc = table->ops->cursor_next(cursor, &key, &value)) == 0 &&
           (rc = table->ops->put(table, key.data, key.count, value)) == 0)
        continue;
    table->ops->cursor_close(cursor);
    return rc;
}

static int
revert_step(const struct table_undo *undo, struct table *table, const struct undo_step *step)
{
    const void *key = key_of(undo, step);
    int rc;
    if (step->is_final)
        table->ops->clear(table);
    if (step->all)
        rc = restore_all(table, step->all);
    else if (step->was_present)
        rc = table->ops->put(table, key, step->key_bytes, value_of(undo, step));
    else
        rc = table->ops->remove(table, key, step->key_bytes);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

int
table_undo_revert(struct table_undo *undo, struct table *table)
{
    int rc = 0;
    for (size_t i = undo->count; i > 0 && rc == 0; i--)
        rc = revert_step(undo, table, &undo->steps[i - 1]);
    table_undo_forget(undo, table);
    return rc;
}

void
table_undo_forget(struct table_undo *undo, struct table *table)
{
    forget_read(undo);
    for (size_t i = 0; i < undo->count; i++) {
        if (undo->steps[i].value.buf)
            bytes_unref(&undo->steps[i].value);
        if (undo->steps[i].all)
            table->ops->snapshot_release(undo->steps[i].all);
    }
    undo->count = undo->keys.count = undo->bytes = undo->slot_count = 0;
    if (undo->slots)
        mem_free(undo->slots);
    undo->slots = NULL;
    if (undo->capacity > KEPT_STEP_COUNT_MAX || undo->keys.capacity > KEPT_KEY_BYTES_MAX)
        table_undo_deinit(undo);
}

void
table_undo_deinit(struct table_undo *undo)
{
    skein_assert(undo->count == 0 && !undo->has_read);
    mem_free(undo->steps);
    wire_writer_deinit(&undo->keys);
    *undo = (struct table_undo){0};
}
