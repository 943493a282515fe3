/* SPDX-License-Identifier: Apache-2.0 */
/* Implements skein/table.h. It checks the limits and the caller's mistakes, which table/table.h
 * only asserts. */
#include "table/api.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/callback.h"
#include "base/mem.h"
#include "base/options.h"
#include "core/fiber/fiber.h"
#include "core/process/plugin.h"
#include "core/why.h"
#include "skein/fiber.h"
#include "table/changes.h"
#include "table/cold.h"
#include "table/compactor.h"
#include "table/lmdb/lmdb_table.h"
#include "table/memtable.h"
#include "table/overlay.h"
#include "table/undo_put.h"

/* NOLINTBEGIN(misc-redundant-expression) */
_Static_assert(SKEIN_TABLE_KEY_BYTES_MAX == TABLE_KEY_BYTES_MAX, "one limit");
_Static_assert(SKEIN_TABLE_VALUE_BYTES_MAX == TABLE_VALUE_BYTES_MAX, "one limit");
/* NOLINTEND(misc-redundant-expression) */
_Static_assert(sizeof(struct skein_bytes) == sizeof(struct bytes), "arrays of them are cast");

struct skein_table_cursor {
    uint64_t magic;
    struct skein_table *table;
    struct table_cursor *inner;
    uint64_t version;
    bool skips_values;
    bool is_from_start;
    uint64_t withheld_count; /* of the rows since its last seek */
};

static const struct skein_local collector;

void
table_collect(struct skein_list *tables)
{
    if (fiber_is_running())
        skein_local_set(&collector, tables);
}

struct skein_table *
table_publish(struct table *inner)
{
    struct skein_table *table = mem_alloc(sizeof(*table));
    *table = (struct skein_table){.shard = skein_shard_current(), .inner = inner};
    struct skein_list *tables = fiber_is_running() ? skein_local_get(&collector) : NULL;
    if (tables)
        list_push_back(tables, &table->link);
    OBJECT_OPEN(table);
    return table;
}

static int
open_on_disk(struct table **out_inner, const struct skein_table_options *options,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
#ifdef HAVE_LMDB
    static struct plugin plugin = PLUGIN("lmdb", table_lmdb_plugin);
    const struct table_lmdb_plugin *lmdb = plugin_load(&plugin, out_why, SKEIN_WHY_BYTES_MAX);
    const struct table_lmdb_options own = {
        .dir = options->dir, .locks = true, .memory_bytes_max = options->buffer_bytes};
    return lmdb ? lmdb->open(out_inner, &own, out_why) : -ENOTSUP;
#else
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "this build has no tables on disk; leave `dir` NULL");
    return -ENOTSUP;
#endif
}

int
skein_table_open(struct skein_table **out_table, const struct skein_table_options *options,
                 char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(table_options, options, out_why);
    struct table *inner = NULL;
    char why[SKEIN_WHY_BYTES_MAX] = "out of memory";
    int rc =
        options && options->dir ? open_on_disk(&inner, options, why) : table_memtable_open(&inner);
    if (rc == 0) {
        if (!inner->ops->disk)
            table_compactor_attach(inner);
        *out_table = table_publish(inner);
        return 0;
    }
    if (out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why);
    return why_report(rc, why);
}

static inline struct table_guard *
guard_of(const struct skein_table *table)
{
    return table->origin ? table->origin->guard : table->guard;
}

/* Records a storage error in the table's guard. **Returns** @rc. */
static inline int
note_failure(const struct skein_table *table, int rc)
{
    if (rc >= 0 || rc == -SKEIN_ENOTFOUND)
        return rc;
    struct table_guard *guard = guard_of(table);
    if (guard && guard->failure == 0)
        guard->failure = rc;
    return rc;
}

/* A row that a query finds is the true one. A command's verdict must not depend on whether the row
 * is there, because no lock keeps that the same from a transaction's trial to its commit. */
static void
note_lookup(struct table_guard *guard, const void *key, size_t key_bytes, bool is_found)
{
    if (!is_found || guard->undo)
        guard->has_read_foreign |= guard->is_foreign(guard->arg, key ? key : "", key_bytes);
}

static int
refuse(const struct skein_table *table, int code, const char *why)
{
    if (table->guard) {
        table->guard->refused = why;
        table->guard->refused_code = code;
    }
    return code;
}

/* **Returns** 0 if the guard lets the row with @key change. A NULL @key stands for all rows. */
static int
ask_guard(const struct skein_table *table, const void *key, size_t key_bytes)
{
    const struct table_guard *guard = table->guard;
    const char *why = guard && guard->refusal ? guard->refusal(guard->arg, key, key_bytes) : NULL;
    return why ? refuse(table, -SKEIN_EINVALID, why) : 0;
}

static __attribute__((noinline)) void
list_change(struct skein_table *table, struct bytes key, const struct skein_bytes *value,
            bool was_hidden)
{
    struct table_guard *guard = table->guard;
    struct bytes old;
    if (guard->lists_replaced && !was_hidden &&
        note_failure(table, table->inner->ops->get(table->inner, key.data, key.count, &old)) == 0) {
        table_change_put(guard->changes, (struct table_change){TABLE_CHANGE_BEFORE, key, old});
        bytes_unref(&old);
    }
    struct table_change change = {TABLE_CHANGE_REMOVAL, key};
    if (value)
        change = (struct table_change){TABLE_CHANGE_PUT, key, bytes_of_public(*value)};
    table_change_put(guard->changes, change);
    if (!guard->lists_replaced &&
        table_is_condensing_due(guard->changes->count, guard->condensed_bytes)) {
        table_changes_condense(guard->changes);
        guard->condensed_bytes = guard->changes->count;
    }
}

/* Whether the row with @key is certain to have @value already, or to be absent if that is NULL. */
static __attribute__((noinline)) bool
is_already(struct skein_table *table, struct bytes key, const struct skein_bytes *value)
{
    struct bytes old;
    int rc = table->inner->ops->get(table->inner, key.data, key.count, &old);
    if (rc < 0)
        return rc == -SKEIN_ENOTFOUND && !value;
    bool is_same = value && old.count == value->count &&
                   (old.count == 0 || memcmp(old.data, value->data, old.count) == 0);
    bytes_unref(&old);
    return is_same;
}

/* Lets the guard record a change that is about to be made. @value is NULL for a removal. */
static inline __attribute__((always_inline)) void
note_change(struct skein_table *table, struct bytes key, const struct skein_bytes *value,
            bool was_hidden)
{
    struct table_guard *guard = table->guard;
    if (!guard)
        return;
    if (guard->changes)
        list_change(table, key, value, was_hidden);
    if (guard->compares && !guard->has_changed)
        guard->has_changed = was_hidden || !is_already(table, key, value);
    if (guard->before_change) {
        const struct bytes inner = value ? bytes_of_public(*value) : (struct bytes){0};
        guard->before_change(guard->observer, &key, value ? &inner : NULL);
    }
}

static int
note_undo(struct skein_table *table, struct bytes key, bool was_hidden)
{
    struct table_undo *undo = table->guard ? table->guard->undo : NULL;
    return undo ? note_failure(table, table_undo_note_row(undo, table->inner, key, was_hidden)) : 0;
}

void
table_set_mask(struct skein_table *table, struct table_mask mask)
{
    bytes_unref(&table->mask.rule);
    table->mask = mask;
}

static int
ask_mask(struct skein_table *table, struct bytes key)
{
    const char *why = table->mask.before_put ? table->mask.before_put(&table->mask, key) : NULL;
    return why ? refuse(table, -SKEIN_EINVALID, why) : 0;
}

int
table_write_reserved(struct skein_table *table, struct bytes key, struct bytes value)
{
    struct table *inner = table->inner;
    struct table_reserved *reserved = &table->reserved;
    struct bytes old;
    skein_assert(table_is_reserved(table, key.data, key.count));
    int rc =
        reserved->is_counted ? inner->ops->get(inner, key.data, key.count, &old) : -SKEIN_ENOTFOUND;
    if (rc < 0 && rc != -SKEIN_ENOTFOUND)
        return rc;
    if (rc == 0) {
        reserved->count--;
        reserved->bytes -= key.count + old.count;
        bytes_unref(&old);
    }
    table->version++;
    if (value.count == 0)
        return inner->ops->remove(inner, key.data, key.count);
    reserved->count++;
    reserved->bytes += key.count + value.count;
    return inner->ops->put(inner, key.data, key.count, value);
}

/* Counts the reserved rows of @snapshot, which may be NULL, and puts them into the table if
 * @restores is set. */
static void
visit_reserved(struct skein_table *table, struct table_snapshot *snapshot, bool restores)
{
    struct table *inner = table->inner;
    struct table_reserved *reserved = &table->reserved;
    struct table_cursor *cursor =
        inner->ops->cursor_open(inner, snapshot, reserved->prefix.data, reserved->prefix.count);
    struct bytes key, value;
    int rc = 0;
    reserved->count = reserved->bytes = 0;
    while (rc == 0 && (rc = inner->ops->cursor_next(cursor, &key, &value)) == 0 &&
           table_is_reserved(table, key.data, key.count)) {
        reserved->count++;
        reserved->bytes += key.count + value.count;
        if (restores)
            rc = inner->ops->put(inner, key.data, key.count, bytes_borrow(value.data, value.count));
    }
    inner->ops->cursor_close(cursor);
    reserved->is_counted = note_failure(table, rc) == 0 || rc == -SKEIN_ENOTFOUND;
}

int
table_remove_any(struct skein_table *table, struct bytes key, size_t value_bytes)
{
    if (table_is_reserved(table, key.data, key.count))
        return table_write_reserved(table, key, (struct bytes){0});
    if (table->mask.is_counted && table_hides(table, key.data, key.count)) {
        table->mask.hidden_count--;
        table->mask.hidden_bytes -= key.count + value_bytes;
    }
    table->version++;
    return table->inner->ops->remove(table->inner, key.data, key.count);
}

void
skein_table_close(struct skein_table *table)
{
    if (!table)
        return;
    OBJECT_CHECK(table);
    OWNER_CHECK(table->shard);
    USAGE_REQUIRE(
        table->user_count == 0,
        "the table is in use; close its cursors and snapshots, and wait for its calls, first");
    if (table->origin) {
        table->inner->ops->snapshot_release(table->snapshot);
        table->origin->user_count--;
    } else {
        list_remove(&table->link);
        table->inner->ops->close(table->inner);
    }
    bytes_unref(&table->mask.rule);
    OBJECT_CLOSE(table);
    mem_free(table);
}

int
skein_table_get(struct skein_table *table, const void *key, size_t key_bytes,
                struct skein_bytes *out_value)
{
    OBJECT_CHECK(table);
    OWNER_CHECK(table->shard);
    const struct table_ops *ops = table->inner->ops;
    struct bytes value;
    if (key_bytes > SKEIN_TABLE_KEY_BYTES_MAX || table_is_reserved(table, key, key_bytes))
        return -SKEIN_ENOTFOUND;
    struct table_guard *guard = guard_of(table);
    int rc = table->origin ? ops->snapshot_get(table->snapshot, key, key_bytes, &value)
                           : ops->get(table->inner, key, key_bytes, &value);
    if (rc == 0 && table_hides(table, key, key_bytes)) {
        bytes_unref(&value);
        rc = -SKEIN_ENOTFOUND;
    }
    if (guard && guard->is_foreign)
        note_lookup(guard, key, key_bytes, rc == 0);
    if (guard && guard->on_found && rc == 0)
        guard->on_found(key, key_bytes);
    if (guard && guard->lookups) {
        wire_put_u32(guard->lookups, (uint32_t)key_bytes);
        wire_put_raw(guard->lookups, key, key_bytes);
    }
    if (rc < 0 && rc != -SKEIN_ENOTFOUND)
        return note_failure(table, rc);
    /* A table in memory shows the undo log a row when it puts it. */
    if (guard && guard->undo && !table->origin && ops->disk)
        table_undo_note_read(guard->undo, key, key_bytes, rc == 0 ? &value : NULL);
    if (rc == 0)
        *out_value = bytes_to_public(value);
    return rc;
}

int
skein_table_read(struct skein_table *table, const void *key, size_t key_bytes, void *data,
                 size_t count)
{
    OBJECT_CHECK(table);
    struct skein_bytes value;
    int rc = skein_table_get(table, key, key_bytes, &value);
    if (rc != 0)
        return rc;
    if (value.count > 0 && count > 0)
        memcpy(data, value.data, value.count < count ? value.count : count);
    rc = (int)value.count;
    skein_bytes_unref(&value);
    return rc;
}

static inline __attribute__((always_inline)) int
put(struct skein_table *table, const void *key, size_t key_bytes, struct skein_bytes value)
{
    if (key_bytes > SKEIN_TABLE_KEY_BYTES_MAX || value.count > SKEIN_TABLE_VALUE_BYTES_MAX)
        return refuse(table, -SKEIN_ETOOBIG, "a key has at most 64 KiB, and a value 512 MiB");
    const struct bytes row = bytes_borrow(key ? key : "", key_bytes);
    if (table_is_reserved(table, row.data, key_bytes))
        return table->guard ? refuse(table, -SKEIN_EINVALID, "the key is reserved for the outbox")
                            : table_write_reserved(table, row, bytes_of_public(value));
    bool was_hidden = table_hides(table, key, key_bytes);
    int rc = ask_guard(table, row.data, key_bytes);
    if (rc == 0 && was_hidden && table->guard && table->guard->is_trial) {
        table->guard->has_skipped_write = true;
        return 0;
    }
    if (rc < 0 || (rc = ask_mask(table, row)) < 0)
        return rc;
    note_change(table, row, &value, was_hidden);
    table->version++;
    struct table *inner = table->inner;
    const struct bytes own = bytes_of_public(value);
    const bool is_in_memory = inner->ops->put == memtable_put;
    struct table_undo *undo = table->guard ? table->guard->undo : NULL;
    if (undo && is_in_memory && !was_hidden && own.count <= RECORD_INLINE_MAX)
        return note_failure(table, table_undo_put(undo, inner, row.data, key_bytes, &own,
                                                  table->mask.hides != NULL));
    if ((rc = note_undo(table, row, was_hidden)) < 0)
        return rc;
    if (is_in_memory)
        return note_failure(table, memtable_put_shared(inner, key, key_bytes, own));
    return note_failure(table, inner->ops->put(inner, key, key_bytes, own));
}

int
skein_table_write(struct skein_table *table, const void *key, size_t key_bytes, const void *data,
                  size_t count)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    return put(table, key, key_bytes, (struct skein_bytes){.data = data, .count = count});
}

int
skein_table_put(struct skein_table *table, const void *key, size_t key_bytes,
                struct skein_bytes value)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    return put(table, key, key_bytes, value);
}

int
skein_table_remove(struct skein_table *table, const void *key, size_t key_bytes)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    if (key_bytes > SKEIN_TABLE_KEY_BYTES_MAX || table_is_reserved(table, key, key_bytes))
        return -SKEIN_ENOTFOUND;
    const struct bytes row = bytes_borrow(key ? key : "", key_bytes);
    int rc = ask_guard(table, row.data, key_bytes);
    if (rc < 0)
        return rc;
    if (table_hides(table, key, key_bytes))
        return -SKEIN_ENOTFOUND;
    note_change(table, row, NULL, false);
    if ((rc = note_undo(table, row, false)) < 0)
        return rc;
    table->version++;
    return note_failure(table, table->inner->ops->remove(table->inner, key, key_bytes));
}

void
skein_table_clear(struct skein_table *table)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    if (ask_guard(table, NULL, 0) < 0)
        return;
    if (table->guard && table->guard->is_trial) {
        table->guard->has_skipped_clear = true;
        return;
    }
    if (table->guard && table->guard->changes)
        table_change_put(table->guard->changes, (struct table_change){TABLE_CHANGE_CLEAR});
    if (table->guard)
        table->guard->has_changed = true;
    if (table->guard && table->guard->before_change)
        table->guard->before_change(table->guard->observer, NULL, NULL);
    if (table->guard && table->guard->undo)
        table_undo_note_clear(table->guard->undo, table->inner);
    table->version++;
    table->mask.is_counted = table->reserved.is_counted = false;
    const struct table_ops *ops = table->inner->ops;
    bool keeps_reserved = table->guard && table->reserved.prefix.count > 0;
    struct table_snapshot *before = keeps_reserved ? ops->snapshot_take(table->inner) : NULL;
    ops->clear(table->inner);
    if (before) {
        visit_reserved(table, before, true);
        ops->snapshot_release(before);
    }
}

static void
read_stats(struct skein_table *table, struct skein_table_stats *out_stats)
{
    const struct table_ops *ops = table->inner->ops;
    struct table_stats stats;
    struct table_disk_stats disk = {0};
    if (table->origin) {
        *out_stats = table->stats;
        return;
    }
    ops->stats(table->inner, &stats);
    if (ops->disk)
        ops->disk->stats(table->inner, &disk);
    *out_stats = (struct skein_table_stats){.key_count = stats.key_count,
                                            .data_bytes = stats.data_bytes,
                                            .memory_bytes = stats.memory_bytes,
                                            .file_bytes = disk.file_bytes,
                                            .used_bytes = disk.used_bytes};
}

static void
count_hidden(struct skein_table *table)
{
    const struct table_ops *ops = table->inner->ops;
    struct table_cursor *cursor = ops->cursor_open(table->inner, table->snapshot, "", 0);
    struct table_mask *mask = &table->mask;
    struct bytes key, value;
    int rc;
    mask->hidden_count = mask->hidden_bytes = 0;
    while ((rc = ops->cursor_next(cursor, &key, &value)) == 0) {
        if (!table_hides(table, key.data, key.count) ||
            table_is_reserved(table, key.data, key.count))
            continue;
        mask->hidden_count++;
        mask->hidden_bytes += key.count + value.count;
    }
    ops->cursor_close(cursor);
    mask->is_counted = note_failure(table, rc) == -SKEIN_ENOTFOUND;
}

/* The counts of a table that has only some of the rows are not those of the whole state. */
static void
note_count(struct table_guard *guard, struct skein_table_stats *stats)
{
    if (guard->overview.is_withheld)
        *stats = (struct skein_table_stats){0};
    else if (guard->undo || stats->key_count == 0) /* nothing could be repeated, or withheld */
        guard->has_read_foreign = true;
    else
        guard->overview.has_counted = true;
}

void
skein_table_stats(struct skein_table *table, struct skein_table_stats *out_stats)
{
    OBJECT_CHECK(table);
    OWNER_CHECK(table->shard);
    read_stats(table, out_stats);
    if (table->mask.hides && !table->mask.is_counted)
        count_hidden(table);
    if (table->reserved.prefix.count > 0 && !table->reserved.is_counted)
        visit_reserved(table, table->snapshot, false);
    out_stats->key_count -= table->mask.hidden_count + table->reserved.count;
    out_stats->data_bytes =
        amount_less(out_stats->data_bytes, table->mask.hidden_bytes + table->reserved.bytes);
    if (guard_of(table) && guard_of(table)->is_foreign)
        note_count(guard_of(table), out_stats);
}

struct skein_table *
skein_table_snapshot(struct skein_table *table)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    USAGE_REQUIRE(table->inner->ops->snapshot_take,
                  "the table is the scratch copy of a rehearsal; use its cursors instead");
    struct skein_table *snapshot = table_publish(table->inner);
    snapshot->origin = table;
    snapshot->snapshot = table->inner->ops->snapshot_take(table->inner);
    snapshot->reserved = table->reserved;
    snapshot->mask = table->mask;
    snapshot->mask.rule = bytes_ref(table->mask.rule);
    read_stats(table, &snapshot->stats);
    table->user_count++;
    return snapshot;
}

static void
place(struct skein_table_cursor *cursor, const void *key, size_t key_bytes)
{
    const struct skein_table *table = cursor->table;
    cursor->inner = table->inner->ops->cursor_open(table->inner, table->snapshot, key, key_bytes);
    cursor->version = table->version;
    cursor->skips_values = false;
    cursor->is_from_start = key_bytes == 0;
    cursor->withheld_count = 0;
}

struct skein_table_cursor *
skein_table_cursor_open(struct skein_table *table, const void *key, size_t key_bytes)
{
    OBJECT_CHECK(table);
    OWNER_CHECK(table->shard);
    struct skein_table_cursor *cursor = mem_alloc(sizeof(*cursor));
    OBJECT_OPEN(cursor);
    cursor->table = table;
    place(cursor, key, key_bytes);
    table->user_count++;
    return cursor;
}

void
skein_table_cursor_seek(struct skein_table_cursor *cursor, const void *key, size_t key_bytes)
{
    OBJECT_CHECK(cursor);
    OWNER_CHECK(cursor->table->shard);
    /* Close the old cursor last, because @key may point into it. */
    struct table_cursor *old = cursor->inner;
    place(cursor, key, key_bytes);
    cursor->table->inner->ops->cursor_close(old);
}

/* The reserved rows may be many, so one seek passes them all. */
static __attribute__((noinline)) void
pass_reserved(struct skein_table_cursor *cursor)
{
    const struct skein_table *table = cursor->table;
    struct wire_writer after = {0};
    wire_put_raw(&after, table->reserved.prefix.data, table->reserved.prefix.count);
    after.data[after.count - 1]++;
    table->inner->ops->cursor_close(cursor->inner);
    cursor->inner =
        table->inner->ops->cursor_open(table->inner, table->snapshot, after.data, after.count);
    (void)table_cursor_skip_values(table->inner, cursor->inner, cursor->skips_values);
    wire_writer_deinit(&after);
}

static int
next_visible(struct skein_table_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    const struct skein_table *table = cursor->table;
    int rc;
    while ((rc = table->inner->ops->cursor_next(cursor->inner, out_key, out_value)) == 0) {
        if (table_is_reserved(table, out_key->data, out_key->count))
            pass_reserved(cursor);
        else if (!table_hides(table, out_key->data, out_key->count))
            break;
    }
    return rc;
}

/* Like next_visible, for a query that is confined to some of the rows. */
static int
next_confined(struct skein_table_cursor *cursor, struct table_guard *guard, struct bytes *out_key,
              struct bytes *out_value)
{
    struct table_overview *overview = &guard->overview;
    /* A whole scan must agree with the counts, which are 0 while they are withheld. */
    if (overview->is_withheld && overview->has_counted && cursor->is_from_start)
        return -SKEIN_ENOTFOUND;
    int rc;
    while ((rc = next_visible(cursor, out_key, out_value)) == 0 &&
           guard->is_foreign(guard->arg, out_key->data, out_key->count)) {
        if (!overview->is_withheld) {
            overview->foreign_count++;
            break;
        }
        /* The first run went no further, and the rest of the table may be long. */
        if (cursor->withheld_count++ >= overview->foreign_count)
            return -SKEIN_ENOTFOUND;
    }
    return rc;
}

int
skein_table_cursor_next(struct skein_table_cursor *cursor, struct skein_bytes *out_key,
                        struct skein_bytes *out_value)
{
    OBJECT_CHECK(cursor);
    OWNER_CHECK(cursor->table->shard);
    USAGE_REQUIRE(cursor->version == cursor->table->version,
                  "the table was changed or persisted; seek again, or use a snapshot's cursor");
    struct bytes key, value;
    if (cursor->skips_values != !out_value) {
        cursor->skips_values = !out_value;
        (void)table_cursor_skip_values(cursor->table->inner, cursor->inner, cursor->skips_values);
    }
    struct table_guard *guard = guard_of(cursor->table);
    int rc = guard && guard->is_foreign && !guard->undo ? next_confined(cursor, guard, &key, &value)
                                                        : next_visible(cursor, &key, &value);
    if (rc == 0) {
        if (guard && guard->on_found)
            guard->on_found(key.data, key.count);
        *out_key = bytes_to_public(key);
        if (out_value)
            *out_value = bytes_to_public(value);
    }
    return note_failure(cursor->table, rc);
}

void
skein_table_cursor_close(struct skein_table_cursor *cursor)
{
    if (!cursor)
        return;
    OBJECT_CHECK(cursor);
    OWNER_CHECK(cursor->table->shard);
    cursor->table->inner->ops->cursor_close(cursor->inner);
    cursor->table->user_count--;
    OBJECT_CLOSE(cursor);
    mem_free(cursor);
}

int
skein_table_persist(struct skein_table *table, const void *note, size_t note_bytes)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    if (!table->inner->ops->disk)
        return -ENOTSUP;
    if (note_bytes > SKEIN_TABLE_NOTE_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    if (table->is_persisting)
        return -SKEIN_EBUSY;
    table->version++;
    table->is_persisting = true;
    table->user_count++;
    int rc = table->inner->ops->disk->persist(table->inner, bytes_borrow(note, note_bytes));
    table->user_count--;
    table->is_persisting = false;
    return rc;
}

int
skein_table_note(struct skein_table *table, struct skein_bytes *out_note)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    const struct table_disk_ops *disk = table->inner->ops->disk;
    struct bytes note;
    if (!disk)
        return -SKEIN_ENOTFOUND;
    int rc = disk->note(table->inner, &note);
    if (rc == 0)
        *out_note = bytes_to_public(note);
    return rc;
}

int
skein_table_throttle(struct skein_table *table)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    const struct table_disk_ops *disk = table->inner->ops->disk;
    table->user_count++;
    int rc = disk ? disk->slow_down(table->inner) : 0;
    table->user_count--;
    return rc;
}

bool
skein_table_is_full(struct skein_table *table)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    const struct table_disk_ops *disk = table->inner->ops->disk;
    return disk && disk->is_full(table->inner);
}

void
skein_table_warm(struct skein_table *table, const struct skein_bytes *keys, size_t key_count)
{
    OBJECT_CHECK(table);
    OWNER_CHECK(table->shard);
    const struct table_ops *ops = table->inner->ops;
    table->user_count++;
    if (ops->disk && ops->disk->is_cold(table->inner))
        ops->disk->warm(table->inner, (const struct bytes *)keys, key_count);
    else if (ops->prefetch)
        ops->prefetch(table->inner, (const struct bytes *)keys, key_count);
    table->user_count--;
}

void
skein_table_allow_waits(struct skein_table *table)
{
    OBJECT_CHECK(table);
    OWNER_CHECK(table->shard);
    USAGE_REQUIRE(table->origin, "the table is not a snapshot; take one with skein_table_snapshot");
    table_snapshot_may_wait(table->inner, table->snapshot);
}

struct steps {
    void (*step)(void *arg, struct skein_table *scratch, size_t index);
    void *arg;
    size_t count;
};

static void
run_steps(void *arg, struct table *view)
{
    const struct steps *steps = arg;
    struct table_guard guard = {0};
    struct table *overlay;
    if (table_overlay_open(&overlay, view) < 0)
        return;
    struct skein_table *scratch = table_publish(overlay);
    scratch->guard = &guard;
    for (size_t i = 0; i < steps->count && guard.failure == 0; i++) {
        table_overlay_savepoint(overlay);
        CALLBACK(steps->step(steps->arg, scratch, i));
        scratch->version++;
        if (guard.failure == -SKEIN_EAGAIN)
            guard.failure = table_overlay_undo(overlay);
        else
            table_overlay_keep(overlay);
    }
    skein_table_close(scratch);
}

void
skein_table_rehearse(struct skein_table *table,
                     void (*step)(void *arg, struct skein_table *scratch, size_t index), void *arg,
                     size_t count)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    USAGE_NOT_NULL(step);
    if (count == 0 || !table_is_cold(table->inner))
        return;
    table->user_count++;
    table_dry_run(table->inner, run_steps, &(struct steps){step, arg, count}, true);
    table->user_count--;
}
