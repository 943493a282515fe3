/* SPDX-License-Identifier: Apache-2.0 */
#include "table/lmdb/lmdb_table.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "table/lmdb/lmdb_int.h"

#define MEMORY_BYTES_DEFAULT ((uint64_t)64 << 20)
#define MODEL_EVICTS_ONE_IN 4u

/* Looks @key up in @level. Returns 0 with @out_value; -SKEIN_ENOTFOUND if the level hides the key;
 * 1 if the caller must look in the level below. */
static int
level_get(const struct lmdb_level *level, struct bytes key, struct bytes *out_value)
{
    struct bytes marker;
    int rc = level->puts->ops->get(level->puts, key.data, key.count, out_value);
    if (rc != -SKEIN_ENOTFOUND)
        return rc;
    if (level->hides)
        return -SKEIN_ENOTFOUND;
    rc = level->removed->ops->get(level->removed, key.data, key.count, &marker);
    if (rc == -SKEIN_ENOTFOUND)
        return 1;
    bytes_unref(&marker);
    return -SKEIN_ENOTFOUND;
}

/* Looks @key up in the base. The value points into the map, and is valid for as long as @view. */
static int
base_get(struct lmdb_table *table, struct lmdb_view *view, struct lmdb_reader *reader,
         struct bytes key, struct bytes *out_value)
{
    if (view->root == 0)
        return -SKEIN_ENOTFOUND;
    MDB_val stored;
    bool blocks = reader->on_miss == TABLE_MISS_BLOCKS;
    uint64_t begun_ns = blocks ? lmdb_read_begin() : 0;
    int rc = lmdb_reach_entry(&(struct lmdb_access){table, view, reader}, key, &stored);
    if (rc < 0)
        return rc;
    rc = rc > 0 ? 0 : lmdb_find(view->txn, table->dbi, view->root, key, &stored);
    if (rc == 0 && table->lends && stored.mv_size >= LMDB_LARGE_BYTES)
        rc = lmdb_large_check(view, key, stored, out_value);
    else if (rc == 0)
        rc = lmdb_entry_check(key, stored, out_value);
    if (blocks)
        lmdb_read_end(table, begun_ns);
    return rc;
}

/* Looks @key up below the active level. A value from the base points into the map. */
static int
below_get(struct lmdb_table *table, struct bytes key, struct bytes *out_value)
{
    int rc = table->active->hides ? -SKEIN_ENOTFOUND : 1;
    if (rc == 1 && table->frozen)
        rc = level_get(table->frozen, key, out_value);
    return rc == 1 ? base_get(table, table->view, &table->reader, key, out_value) : rc;
}

static int
find(struct lmdb_table *table, struct bytes key, struct bytes *out_value)
{
    int rc = level_get(table->active, key, out_value);
    return rc == 1 ? below_get(table, key, out_value) : rc;
}

/* Passes a found value to the caller. A value that points into the map is copied or lent, because
 * the caller may keep it. */
static int
hand_out(struct lmdb_table *table, struct lmdb_view *view, struct bytes found,
         struct bytes *out_value)
{
    if (!found.buf && table->lends && found.count >= LMDB_LARGE_BYTES) {
        found = lmdb_large_lend(table, view, found);
    } else if (!found.buf) {
        struct skein_bytes_buf *copy = bytes_try_new(found.count);
        if (!copy)
            return -SKEIN_ENOMEM;
        if (found.count)
            memcpy(copy->data, found.data, found.count);
        found = bytes_of(copy, found.count);
    }
    *out_value = found;
    return 0;
}

static int
lmdb_table_get(struct table *base, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct lmdb_table *table = lmdb_table_of(base);
    struct bytes found;
    int rc = find(table, bytes_borrow(key, key_bytes), &found);
    return rc < 0 ? rc : hand_out(table, table->view, found, out_value);
}

static int
lmdb_table_snapshot_get(struct table_snapshot *snapshot, const void *key, size_t key_bytes,
                        struct bytes *out_value)
{
    const struct table_ops *memory = snapshot->active->puts->ops;
    struct bytes found;
    int rc = memory->snapshot_get(snapshot->puts, key, key_bytes, out_value);
    if (rc != -SKEIN_ENOTFOUND || snapshot->hides)
        return rc;
    if (memory->snapshot_get(snapshot->removed, key, key_bytes, &found) == 0) {
        bytes_unref(&found);
        return -SKEIN_ENOTFOUND;
    }
    rc = snapshot->frozen ? level_get(snapshot->frozen, bytes_borrow(key, key_bytes), &found) : 1;
    if (rc == 1)
        rc = base_get(snapshot->table, snapshot->view, &snapshot->reader,
                      bytes_borrow(key, key_bytes), &found);
    return rc < 0 ? rc : hand_out(snapshot->table, snapshot->view, found, out_value);
}

static int
lmdb_table_put(struct table *base, const void *key, size_t key_bytes, struct bytes value)
{
    struct lmdb_table *table = lmdb_table_of(base);
    struct lmdb_level *active = table->active;
    struct bytes old = {0};
    int found = find(table, bytes_borrow(key, key_bytes), &old);
    size_t old_bytes = found == 0 ? old.count : 0;
    bytes_unref(&old);
    if (found < 0 && found != -SKEIN_ENOTFOUND)
        return found;
    int rc = active->puts->ops->put(active->puts, key, key_bytes, value);
    if (rc < 0)
        return rc;
    rc = active->removed->ops->remove(active->removed, key, key_bytes);
    skein_assert(rc == 0 || rc == -SKEIN_ENOTFOUND);
    table->version++;
    table->change_count++;
    table->data_bytes += value.count - old_bytes;
    if (found < 0) {
        table->data_bytes += key_bytes;
        table->key_count++;
    }
    return 0;
}

/* A value from a lower level or the base is first copied into the active level. */
static int
lmdb_table_edit(struct table *base, const void *key, size_t key_bytes, size_t value_bytes,
                uint8_t **out_data)
{
    struct lmdb_table *table = lmdb_table_of(base);
    struct table *puts = table->active->puts;
    struct bytes view = bytes_borrow(key, key_bytes), old = {0};
    int rc = level_get(table->active, view, &old);
    if (rc == 1) {
        rc = below_get(table, view, &old);
        if (rc == 0)
            rc = puts->ops->put(puts, key, key_bytes, old);
    }
    size_t old_bytes = old.count;
    bytes_unref(&old);
    table->version++;
    table->change_count++;
    if (rc == 0)
        rc = puts->ops->edit(puts, key, key_bytes, value_bytes, out_data);
    if (rc == 0)
        table->data_bytes += value_bytes - old_bytes;
    return rc;
}

/* Looks up the older row that the active level's row for @key hides. On a cold table it returns
 * -SKEIN_EAGAIN instead of blocking on the disk, because read-ahead skips the keys that the active
 * level has. */
static int
find_beneath(struct lmdb_table *table, struct bytes key, struct bytes *out_value)
{
    enum table_miss on_miss = table->reader.on_miss;
    if (lmdb_is_cold(&table->base))
        table->reader.on_miss = TABLE_MISS_FAILS;
    int rc = below_get(table, key, out_value);
    table->reader.on_miss = on_miss;
    return rc;
}

static int
lmdb_table_remove(struct table *base, const void *key, size_t key_bytes)
{
    struct lmdb_table *table = lmdb_table_of(base);
    struct lmdb_level *active = table->active;
    struct bytes view = bytes_borrow(key, key_bytes), top = {0}, below = {0};
    int here = level_get(active, view, &top);
    int beneath = here;
    if (here == 0)
        beneath = find_beneath(table, view, &below);
    else if (here == 1)
        beneath = below_get(table, view, &below);
    size_t value_bytes = here == 0 ? top.count : below.count;
    bytes_unref(&top);
    bytes_unref(&below);
    if (here < 0)
        return here;
    /* If the older row could not be looked up without blocking, record the removal anyway. It is
     * stored with a one-byte value, which tells the flush that the row may not exist in the
     * file. */
    bool may_be_absent = here == 0 && beneath == -SKEIN_EAGAIN;
    if (may_be_absent)
        beneath = 0;
    if (beneath < 0 && (here == 1 || beneath != -SKEIN_ENOTFOUND))
        return beneath;
    if (beneath == 0) {
        int rc = active->removed->ops->put(active->removed, key, key_bytes,
                                           bytes_borrow("?", may_be_absent));
        if (rc < 0)
            return rc;
    }
    if (here == 0) {
        int rc = active->puts->ops->remove(active->puts, key, key_bytes);
        skein_assert(rc == 0);
    }
    table->version++;
    table->change_count++;
    table->key_count--;
    table->data_bytes -= key_bytes + value_bytes;
    return 0;
}

static void
lmdb_table_clear(struct table *base)
{
    struct lmdb_table *table = lmdb_table_of(base);
    struct lmdb_level *active = table->active;
    active->puts->ops->clear(active->puts);
    active->removed->ops->clear(active->removed);
    active->hides = true;
    table->version++;
    table->change_count++;
    table->key_count = 0;
    table->data_bytes = 0;
}

static void
lmdb_table_stats(struct table *base, struct table_stats *out_stats)
{
    const struct lmdb_table *table = lmdb_table_of(base);
    *out_stats = (struct table_stats){.key_count = table->key_count,
                                      .data_bytes = table->data_bytes,
                                      .snapshot_count = table->snapshot_count,
                                      .change_count = table->change_count};
    list_for_each (link, &table->levels)
        out_stats->memory_bytes +=
            lmdb_level_memory_bytes(LIST_ENTRY(link, struct lmdb_level, link));
}

static struct table_snapshot *
lmdb_table_snapshot_take(struct table *base)
{
    struct lmdb_table *table = lmdb_table_of(base);
    struct table_snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    struct lmdb_level *active = lmdb_level_ref(table->active);
    *snapshot = (struct table_snapshot){
        .table = table,
        .view = lmdb_view_ref(table->view),
        .active = active,
        .frozen = lmdb_level_ref(table->frozen),
        .hides = active->hides,
        .puts = active->puts->ops->snapshot_take(active->puts),
        .removed = active->removed->ops->snapshot_take(active->removed),
        .key_count = table->key_count,
        .change_count = table->change_count,
    };
    table->snapshot_count++;
    return snapshot;
}

static void
lmdb_table_snapshot_release(struct table_snapshot *snapshot)
{
    struct lmdb_table *table = snapshot->table;
    skein_assert(table->snapshot_count > 0);
    table->snapshot_count--;
    snapshot->active->puts->ops->snapshot_release(snapshot->puts);
    snapshot->active->removed->ops->snapshot_release(snapshot->removed);
    lmdb_level_unref(snapshot->active);
    lmdb_level_unref(snapshot->frozen);
    lmdb_view_unref(table, snapshot->view);
    if (snapshot->is_brief)
        lmdb_warming_end(table);
    lmdb_reader_deinit(&snapshot->reader);
    mem_free(snapshot);
}

static uint64_t
lmdb_table_snapshot_key_count(const struct table_snapshot *snapshot)
{
    return snapshot->key_count;
}

static void
lmdb_table_close(struct table *base)
{
    struct lmdb_table *table = lmdb_table_of(base);
    skein_assert(table->snapshot_count == 0);
    skein_assert(table->cursor_count == 0);
    skein_assert(!table->writing);
    lmdb_level_unref(table->active);
    lmdb_level_unref(table->frozen);
    while (lmdb_levels_reclaim(table, SIZE_MAX))
        ;
    if (table->view)
        lmdb_view_unref(table, table->view);
    skein_assert(table->view_count == 0); /* no value is still lent */
    lmdb_env_close(table);
    lmdb_residence_deinit(&table->residence);
    mem_free(table->dir);
    mem_free(table);
}

static int
lmdb_note(struct table *base, struct bytes *out_note)
{
    return lmdb_note_read(lmdb_table_of(base), out_note);
}

/* Estimates the bytes of new pages that writing @level to the file takes. A put may split its page.
 * A removal only copies a page, and the original becomes reusable two transactions later, unless a
 * snapshot still reads it. */
static uint64_t
page_bytes_of(const struct lmdb_table *table, const struct lmdb_level *level, uint64_t page_bytes)
{
    struct table_stats puts, removed;
    if (!level)
        return 0;
    level->puts->ops->stats(level->puts, &puts);
    level->removed->ops->stats(level->removed, &removed);
    uint64_t copied_bytes = removed.key_count * page_bytes;
    if (table->snapshot_count == 0 && copied_bytes > 2 * LMDB_STEP_BYTES_MAX)
        copied_bytes = 2 * LMDB_STEP_BYTES_MAX;
    return puts.key_count * page_bytes + copied_bytes;
}

static void
lmdb_disk_stats(struct table *base, struct table_disk_stats *out_stats)
{
    struct lmdb_table *table = lmdb_table_of(base);
    MDB_envinfo info;
    MDB_stat stat_now;
    *out_stats = table->counts;
    out_stats->active_bytes = lmdb_level_memory_bytes(table->active);
    out_stats->frozen_bytes = table->frozen ? lmdb_level_memory_bytes(table->frozen) : 0;
    if (mdb_env_info(table->env, &info) == 0 && mdb_env_stat(table->env, &stat_now) == 0)
        out_stats->file_bytes = ((uint64_t)info.me_last_pgno + 1) * stat_now.ms_psize;
    if (table->view && table->view->txn && mdb_stat(table->view->txn, table->dbi, &stat_now) == 0) {
        uint64_t pages = stat_now.ms_branch_pages + stat_now.ms_leaf_pages;
        out_stats->tree_bytes = pages * stat_now.ms_psize;
        out_stats->page_bytes = page_bytes_of(table, table->active, stat_now.ms_psize) +
                                page_bytes_of(table, table->frozen, stat_now.ms_psize);
        out_stats->used_bytes = (pages + stat_now.ms_overflow_pages) * stat_now.ms_psize;
    }
}

/* Calls lmdb_slow_down, and in a simulation of cold data sometimes evicts all pages first. Pages
 * are evicted here because the state machine reads ahead just after this call. Evicting them
 * between a dry run and the real commands would be unrealistic. */
static int
slow_down(struct table *base)
{
    struct lmdb_table *table = lmdb_table_of(base);
    if (table->residence.judge && table->warming_count == 0 &&
        skein_random() % MODEL_EVICTS_ONE_IN == 0)
        lmdb_model_evict(table);
    return lmdb_slow_down(base);
}

static const struct table_cold_ops lmdb_cold_ops = {
    .disk = {.persist = lmdb_persist,
             .relieve = lmdb_relieve,
             .slow_down = slow_down,
             .is_full = lmdb_is_full,
             .is_cold = lmdb_is_cold,
             .warm = lmdb_warm,
             .warm_from = lmdb_warm_from,
             .note = lmdb_note,
             .stats = lmdb_disk_stats,
             .waste = lmdb_waste},
    .on_miss = lmdb_on_miss,
    .fetch = lmdb_snapshot_fetch,
    .skip_values = lmdb_cursor_skip_values,
};

static const struct table_ops lmdb_ops = {
    .name = "lmdb",
    .disk = &lmdb_cold_ops.disk,
    .close = lmdb_table_close,
    .get = lmdb_table_get,
    .put = lmdb_table_put,
    .edit = lmdb_table_edit,
    .remove = lmdb_table_remove,
    .clear = lmdb_table_clear,
    .stats = lmdb_table_stats,
    .snapshot_take = lmdb_table_snapshot_take,
    .snapshot_release = lmdb_table_snapshot_release,
    .snapshot_key_count = lmdb_table_snapshot_key_count,
    .snapshot_get = lmdb_table_snapshot_get,
    .cursor_open = lmdb_cursor_open,
    .cursor_next = lmdb_cursor_next,
    .cursor_close = lmdb_cursor_close,
};

static int
open_table(struct table **out_table, const struct table_lmdb_options *options, bool read_only,
           char out_why[512])
{
    struct lmdb_table *table = mem_zalloc(sizeof(*table));
    table->read_only = read_only;
    table->locks = options->locks;
    table->lends = options->lends;
    table->collections = options->collections;
    table->lock_file = -1;
    table->base.ops = &lmdb_ops;
    table->dir = mem_strdup(options->dir);
    table->map_bytes = options->map_bytes;
    table->memory_bytes_max =
        options->memory_bytes_max ? options->memory_bytes_max : MEMORY_BYTES_DEFAULT;
    list_init(&table->levels);
    list_init(&table->views);
    skein_waitq_init(&table->written);
    skein_waitq_init(&table->warmed);
    table->active = lmdb_level_new(table);
    int rc = lmdb_env_open(table, out_why);
    if (rc < 0) {
        lmdb_table_close(&table->base);
        return rc;
    }
    lmdb_waste_init(table);
    lmdb_shrink_clean(table);
    if (table->simulator && (table->residence.judge = table_cold_judge_get()))
        lmdb_model_evict(table);
    *out_table = &table->base;
    return 0;
}

int
table_lmdb_open(struct table **out_table, const struct table_lmdb_options *options,
                char out_why[512])
{
    return open_table(out_table, options, false, out_why);
}

const struct table_lmdb_plugin table_lmdb_plugin = {.open = table_lmdb_open};

int
table_lmdb_verify(const char *dir, char out_why[512])
{
    struct table *table;
    struct bytes key, value, note = {0};
    int rc = open_table(&table, &(struct table_lmdb_options){.dir = dir}, true, out_why);
    if (rc < 0)
        return rc;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    while ((rc = table->ops->cursor_next(cursor, &key, &value)) == 0)
        continue;
    table->ops->cursor_close(cursor);
    if (rc == -SKEIN_ENOTFOUND)
        rc = lmdb_note_read(BASE_CONTAINER_OF(table, struct lmdb_table, base), &note);
    bytes_unref(&note);
    lmdb_table_close(table);
    if (rc == 0 || rc == -SKEIN_ENOTFOUND)
        return 0;
    snprintf(out_why, 512, "the table in %.300s cannot be read: %s", dir, skein_error_text(rc));
    return rc;
}
