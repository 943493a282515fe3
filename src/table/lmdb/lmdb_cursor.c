/* SPDX-License-Identifier: Apache-2.0 */
/* A cursor that merges the levels and the base. It returns the smallest key of any source, with the
 * value from the topmost source that has the key. */
#include <string.h>

#include "base/mem.h"
#include "skein/error.h"
#include "table/lmdb/lmdb_int.h"

/* One of a level's two tables (puts or removals), and the position of its cursor. */
struct source {
    struct table *table;
    struct table_snapshot *snapshot;
    struct table_cursor *cursor;
    struct bytes key, value;
    int rc; /* 0 at an entry; -SKEIN_ENOTFOUND at the end; otherwise an error */
};

enum { ACTIVE_PUTS, ACTIVE_REMOVED, FROZEN_PUTS, FROZEN_REMOVED, SOURCE_COUNT };

struct table_cursor {
    struct lmdb_table *table;
    struct lmdb_level *active, *frozen;
    struct lmdb_view *view;
    struct lmdb_access access;
    bool of_snapshot, skips_values;
    uint64_t version, change_count;
    /* Ordered from the top down. A source whose table is NULL is ignored. */
    struct source sources[SOURCE_COUNT];
    struct lmdb_walk walk;
    /* The source whose entry was returned last, and which is still at that entry; -1 if there is
     * none. */
    int giver;
    struct bytes given;
};

static void
base_next(struct table_cursor *cursor)
{
    uint64_t begun_ns = lmdb_read_begin();
    lmdb_walk_next(&cursor->walk);
    if (cursor->access.reader->on_miss == TABLE_MISS_BLOCKS)
        lmdb_read_end(cursor->table, begun_ns);
}

static int
base_read(struct table_cursor *cursor)
{
    uint64_t begun_ns = lmdb_read_begin();
    int rc = lmdb_walk_read(&cursor->walk);
    if (cursor->access.reader->on_miss == TABLE_MISS_BLOCKS)
        lmdb_read_end(cursor->table, begun_ns);
    return rc;
}

static void
source_next(struct source *source)
{
    source->rc = source->table->ops->cursor_next(source->cursor, &source->key, &source->value);
}

static void
source_open(struct source *source, struct table *table, struct table_snapshot *snapshot,
            struct bytes key)
{
    source->table = table;
    source->snapshot = snapshot;
    source->cursor = table->ops->cursor_open(table, snapshot, key.data, key.count);
    source_next(source);
}

struct table_cursor *
lmdb_cursor_open(struct table *base, struct table_snapshot *snapshot, const void *key,
                 size_t key_bytes)
{
    struct lmdb_table *table = lmdb_table_of(base);
    struct table_cursor *cursor = mem_zalloc(sizeof(*cursor));
    struct bytes from = bytes_borrow(key, key_bytes);
    struct source *sources = cursor->sources;
    skein_assert(!snapshot || snapshot->table == table);
    cursor->table = table;
    cursor->giver = -1;
    cursor->of_snapshot = snapshot != NULL;
    cursor->version = table->version;
    cursor->active = lmdb_level_ref(snapshot ? snapshot->active : table->active);
    cursor->frozen = lmdb_level_ref(snapshot ? snapshot->frozen : table->frozen);
    cursor->view = lmdb_view_ref(snapshot ? snapshot->view : table->view);
    cursor->access =
        (struct lmdb_access){table, cursor->view, snapshot ? &snapshot->reader : &table->reader};
    cursor->change_count = snapshot ? snapshot->change_count : table->change_count;
    bool hides = snapshot ? snapshot->hides : cursor->active->hides;
    uint64_t root = cursor->view->root;
    for (size_t i = 0; i < SOURCE_COUNT; i++)
        sources[i].rc = -SKEIN_ENOTFOUND;
    source_open(&sources[ACTIVE_PUTS], cursor->active->puts, snapshot ? snapshot->puts : NULL,
                from);
    source_open(&sources[ACTIVE_REMOVED], cursor->active->removed,
                snapshot ? snapshot->removed : NULL, from);
    if (!hides && cursor->frozen) {
        source_open(&sources[FROZEN_PUTS], cursor->frozen->puts, NULL, from);
        source_open(&sources[FROZEN_REMOVED], cursor->frozen->removed, NULL, from);
        hides = cursor->frozen->hides;
    }
    lmdb_walk_open_with(&cursor->walk, &cursor->access, hides ? 0 : root, from);
    table->cursor_count++;
    return cursor;
}

static int
order(struct bytes a, struct bytes b)
{
    size_t common = a.count < b.count ? a.count : b.count;
    int rc = common ? memcmp(a.data, b.data, common) : 0;
    return rc ? rc : (a.count > b.count) - (a.count < b.count);
}

/* Returns the index of the topmost source that has the smallest key. It returns SOURCE_COUNT for
 * the base, and -1 if all sources have ended. */
static int
smallest(const struct table_cursor *cursor, struct bytes *out_key)
{
    int best = -1;
    for (int i = 0; i < SOURCE_COUNT; i++) {
        const struct source *source = &cursor->sources[i];
        if (source->rc == 0 && (best < 0 || order(source->key, *out_key) < 0)) {
            best = i;
            *out_key = source->key;
        }
    }
    if (cursor->walk.rc == 0 && (best < 0 || order(cursor->walk.at_key, *out_key) < 0)) {
        best = SOURCE_COUNT;
        *out_key = cursor->walk.at_key;
    }
    return best;
}

/* Advances all sources that are at @key. @giver advances last, because @key points into it. */
static void
pass(struct table_cursor *cursor, struct bytes key, int giver)
{
    for (int i = 0; i < SOURCE_COUNT; i++)
        if (i != giver && cursor->sources[i].rc == 0 && order(cursor->sources[i].key, key) == 0)
            source_next(&cursor->sources[i]);
    if (giver != SOURCE_COUNT && cursor->walk.rc == 0 && order(cursor->walk.at_key, key) == 0)
        base_next(cursor);
    if (giver == SOURCE_COUNT)
        base_next(cursor);
    else
        source_next(&cursor->sources[giver]);
}

/* Returns an error of any source. It fails the whole cursor, because that source's next key is
 * unknown. */
static int
failure(const struct table_cursor *cursor)
{
    for (int i = 0; i < SOURCE_COUNT; i++)
        if (cursor->sources[i].rc < 0 && cursor->sources[i].rc != -SKEIN_ENOTFOUND)
            return cursor->sources[i].rc;
    return cursor->walk.rc < 0 && cursor->walk.rc != -SKEIN_ENOTFOUND ? cursor->walk.rc : 0;
}

/* Moves the cursors of the source @top, of all sources below it and of the base forward to @key. */
static void
seek_from(struct table_cursor *cursor, int top, struct bytes key)
{
    for (struct source *source = &cursor->sources[top]; source < cursor->sources + SOURCE_COUNT;
         source++) {
        if (source->rc < 0 || order(source->key, key) >= 0)
            continue;
        source->table->ops->cursor_close(source->cursor);
        source_open(source, source->table, source->snapshot, key);
    }
    if (cursor->walk.rc < 0 || order(cursor->walk.at_key, key) >= 0)
        return;
    lmdb_walk_close(&cursor->walk);
    lmdb_walk_open_with(&cursor->walk, &cursor->access, cursor->view->root, key);
}

/* Skips the run of removed rows that continues at @key, if an earlier cursor has recorded that run
 * (table/gaps.h). Returns false if it skips nothing. The recorded runs describe the current
 * version, so a snapshot's cursor can use them only until the table changes. */
static bool
jump(struct table_cursor *cursor, struct table_gap_run *run, struct bytes key)
{
    struct bytes target;
    if (cursor->change_count != cursor->table->change_count || !table_gap_run_add(run, key))
        return false;
    if (table_gaps_find(&cursor->active->gaps, run, &target))
        seek_from(cursor, ACTIVE_REMOVED, target);
    else if (cursor->frozen && table_gaps_find(&cursor->frozen->gaps, run, &target))
        seek_from(cursor, FROZEN_REMOVED, target);
    else
        return false;
    return true;
}

/* Advances to the first key that is not removed, and sets `giver` and `given`. */
static int
settle(struct table_cursor *cursor, struct table_gap_run *run)
{
    for (;;) {
        int rc = failure(cursor);
        if (rc < 0)
            return rc;
        cursor->giver = smallest(cursor, &cursor->given);
        if (cursor->giver < 0)
            return -SKEIN_ENOTFOUND;
        if (cursor->giver != ACTIVE_REMOVED && cursor->giver != FROZEN_REMOVED)
            return 0;
        if (!jump(cursor, run, cursor->given))
            pass(cursor, cursor->given, cursor->giver);
    }
}

int
lmdb_cursor_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    struct table_gap_run run = {0};
    skein_assert(cursor->of_snapshot || cursor->version == cursor->table->version);
    if (cursor->giver >= 0)
        pass(cursor, cursor->given, cursor->giver);
    int rc = settle(cursor, &run);
    table_gap_run_end(&run, &cursor->active->gaps);
    if (rc == 0 && cursor->giver == SOURCE_COUNT && !cursor->walk.at_value.data &&
        !cursor->skips_values)
        rc = base_read(cursor);
    if (rc < 0) {
        cursor->giver = -1;
        return rc;
    }
    *out_key = cursor->given;
    *out_value = cursor->giver == SOURCE_COUNT ? cursor->walk.at_value
                                               : cursor->sources[cursor->giver].value;
    return 0;
}

void
lmdb_cursor_skip_values(struct table_cursor *cursor, bool skips)
{
    cursor->skips_values = skips;
}

void
lmdb_cursor_close(struct table_cursor *cursor)
{
    if (!cursor)
        return;
    struct lmdb_table *table = cursor->table;
    for (size_t i = 0; i < SOURCE_COUNT; i++)
        if (cursor->sources[i].table)
            cursor->sources[i].table->ops->cursor_close(cursor->sources[i].cursor);
    lmdb_walk_close(&cursor->walk);
    lmdb_level_unref(cursor->active);
    lmdb_level_unref(cursor->frozen);
    lmdb_view_unref(table, cursor->view);
    table->cursor_count--;
    mem_free(cursor);
}
