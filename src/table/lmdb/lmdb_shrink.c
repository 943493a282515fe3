/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shrinks a table's file. LMDB never returns pages to the file system. So a persist may merge the
 * base and the frozen level into a new file in the folder `data.mdb.smaller`, and rename that over
 * the old one. Like any flush, it takes steps of one transaction on a helper thread, and writes go
 * on meanwhile.
 *
 * Invariants:
 * - The old file is not changed, and keeps the state and the note of the previous persist.
 * - The new file is durable, with this persist's state and note, before it is renamed. A crash
 *   therefore leaves either of them, and perhaps the folder.
 * - Views of the old file stay valid, and it is closed after the last of them.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "core/io/space.h"
#include "core/io/work.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "table/lmdb/lmdb_int.h"

/* Extra disk space that a copy requires while snapshots exist. The old file stays for as long as a
 * snapshot reads it, and its free pages cannot be used meanwhile. */
#define SNAPSHOT_MARGIN_BYTES (UINT64_C(1) << 30)

/* The next put or removal of the frozen level. */
struct change_source {
    struct table_cursor *cursor;
    struct bytes key, value;
    bool has_more;
};

struct copy {
    struct lmdb_table *to;
    struct lmdb_record record;
    struct bytes note;
    uint64_t step_bytes;
    struct lmdb_walk walk;
    struct lmdb_changes changes;
    struct change_source puts, removed;
    bool is_done;
};

static void
folder_of(const struct lmdb_table *table, char out[4200])
{
    snprintf(out, 4200, "%.4000s/data.mdb.smaller", table->dir);
}

void
lmdb_shrink_clean(struct lmdb_table *table)
{
    char folder[4200];
    folder_of(table, folder);
    if (!table->read_only && !table->simulator)
        (void)!skein_file_remove_tree(folder);
}

/* ---- on a helper thread ---- */

static void
advance(const struct copy *copy, struct change_source *source)
{
    source->has_more = source->cursor && copy->changes.ops->cursor_next(
                                             source->cursor, &source->key, &source->value) == 0;
}

/* Compares the source's key with the base's. A side that has ended sorts last. */
static int
compare(const struct change_source *source, const struct lmdb_walk *walk)
{
    if (!source->has_more || walk->rc < 0)
        return source->has_more ? -1 : 1;
    const struct bytes a = source->key, b = walk->at_key;
    size_t common = amount_min(a.count, b.count);
    int order = common ? memcmp(a.data, b.data, common) : 0;
    return order ? order : (a.count > b.count) - (a.count < b.count);
}

static int
put_row(struct copy *copy, MDB_cursor *cursor, struct bytes key, struct bytes value)
{
    copy->record.key_count++;
    copy->record.data_bytes += key.count + value.count;
    return lmdb_put(cursor, copy->record.root, key, value, &copy->record.next_space);
}

/* Consumes the smallest row of the puts or the base, and adds its size to *@bytes.
 * **Returns** -SKEIN_ENOTFOUND at the end. */
static int
merge_row(struct copy *copy, MDB_cursor *cursor, uint64_t *bytes)
{
    struct lmdb_walk *walk = &copy->walk;
    if (walk->rc < 0 && (walk->rc != -SKEIN_ENOTFOUND || !copy->puts.has_more))
        return walk->rc;
    int rc = 0, order = compare(&copy->puts, walk);
    if (order < 0) {
        *bytes += copy->puts.key.count + copy->puts.value.count;
        rc = put_row(copy, cursor, copy->puts.key, copy->puts.value);
        advance(copy, &copy->puts);
        return rc;
    }
    while (compare(&copy->removed, walk) < 0)
        advance(copy, &copy->removed);
    if (order > 0 && compare(&copy->removed, walk) > 0)
        rc = put_row(copy, cursor, walk->at_key, walk->at_value);
    *bytes += walk->at_key.count + walk->at_value.count;
    lmdb_walk_next(walk);
    return rc;
}

static int
step(struct copy *copy, MDB_txn *txn)
{
    MDB_cursor *cursor;
    int rc = lmdb_code(mdb_cursor_open(txn, copy->to->dbi, &cursor));
    if (rc < 0)
        return rc;
    for (uint64_t bytes = 0; rc == 0 && bytes <= copy->step_bytes;)
        rc = merge_row(copy, cursor, &bytes);
    copy->is_done = rc == -SKEIN_ENOTFOUND;
    if (copy->is_done && (rc = lmdb_record_write(cursor, &copy->record)) == 0)
        rc = lmdb_note_write(cursor, copy->note);
    mdb_cursor_close(cursor);
    return rc;
}

static int64_t
step_work(void *arg)
{
    struct copy *copy = arg;
    MDB_txn *txn;
    int rc = lmdb_code(mdb_txn_begin(copy->to->env, NULL, 0, &txn));
    if (rc < 0)
        return rc;
    rc = step(copy, txn);
    if (rc == 0)
        rc = lmdb_code(mdb_txn_commit(txn));
    else
        mdb_txn_abort(txn);
    /* Sync explicitly after the last step, because LMDB makes its meta page durable only through
     * O_DSYNC, which a FUSE file system may ignore. */
    return rc == 0 && copy->is_done ? lmdb_code(mdb_env_sync(copy->to->env, 0)) : rc;
}

/* Closes the old environment on a helper thread, because freeing a large file takes long. */
static int64_t
close_work(void *env)
{
    mdb_env_close(env);
    return 0;
}

/* ---- on the shard ---- */

static bool
has_room(const struct lmdb_table *table, uint64_t bytes)
{
    struct backend_space space = {0};
    return file_space(table->dir, &space) == 0 && space.free_bytes >= bytes + LMDB_GAIN_BYTES_MIN;
}

/* Runs the steps of the copy. Each step must leave @spare_bytes of the disk free, because other
 * tables may be copied at the same time. */
static int
take_steps(struct lmdb_table *table, struct copy *copy, uint64_t spare_bytes)
{
    const struct lmdb_rows *rows = &table->flushed;
    int rc = 0;
    while (rc == 0 && !copy->is_done) {
        if (copy->walk.rc == 0)
            table->base.ops->disk->warm_from(&table->base, copy->walk.at_key, copy->step_bytes);
        rc = has_room(table, spare_bytes) ? (int)work_own(step_work, copy) : -ENOSPC;
        table->progress = (double)copy->record.data_bytes / (double)(rows->data_bytes + 1);
    }
    /* Check the counts, because a damaged branch hides rows without causing an error. */
    if (rc == 0 &&
        (copy->record.key_count != rows->key_count || copy->record.data_bytes != rows->data_bytes))
        return -SKEIN_ECORRUPT;
    return rc;
}

static int
fill(struct lmdb_table *table, struct lmdb_table *to, struct bytes note, uint64_t spare_bytes)
{
    const struct lmdb_level *level = table->frozen;
    MDB_txn *txn; /* a separate transaction, because the view's belongs to the shard */
    int rc = lmdb_code(mdb_txn_begin(table->env, NULL, MDB_RDONLY, &txn));
    if (rc < 0)
        return rc;
    struct copy *copy = mem_zalloc(sizeof *copy);
    copy->to = to;
    copy->record = (struct lmdb_record){.root = SPACE_FIRST, .next_space = SPACE_FIRST + 1};
    copy->note = note;
    copy->step_bytes = amount_min(table->memory_bytes_max, LMDB_STEP_BYTES_MAX) / 2;
    if (level)
        copy->changes = lmdb_changes_open(level);
    copy->puts.cursor = copy->changes.puts;
    copy->removed.cursor = copy->changes.removed;
    advance(copy, &copy->puts);
    advance(copy, &copy->removed);
    lmdb_walk_open(&copy->walk, txn, table->dbi, level && level->hides ? 0 : table->view->root,
                   bytes_borrow("", 0));
    rc = take_steps(table, copy, spare_bytes);
    lmdb_walk_close(&copy->walk);
    lmdb_changes_close(&copy->changes);
    mdb_txn_abort(txn);
    mem_free(copy);
    return rc;
}

/* Renames the copy over the table's file. The table keeps reading the old file until its view is
 * renewed. */
static int
replace_file(struct lmdb_table *table, struct lmdb_table *copy)
{
    char from[4300], to[4300];
    snprintf(from, sizeof from, "%.4200s/data.mdb", copy->dir);
    snprintf(to, sizeof to, "%.4200s/data.mdb", table->dir);
    int rc = skein_file_rename(from, to);
    if (rc == 0)
        rc = skein_file_sync_directory(table->dir);
    if (rc < 0)
        return rc;
    skein_assert(!table->replaced_env && table->dbi == copy->dbi);
    lmdb_view_unref(copy, copy->view);
    copy->view = NULL;
    table->replaced_env = table->env;
    table->env = copy->env;
    table->map_bytes = copy->map_bytes;
    copy->env = NULL;
    return 1;
}

int
lmdb_shrink(struct lmdb_table *table, struct bytes note, uint64_t *out_root)
{
    char folder[4200], why[512];
    struct table *copy;
    uint64_t bytes;
    int rc = 0;
    skein_assert(table->writing);
    table->waste.note_bytes = note.count;
    /* Do not shrink a table that has readers if it is reopened for each flush
     * (table_lmdb_save_memory). Its views may already be spread over two LMDB environments, and the
     * copy would add a third. */
    if ((table->saves_memory && lmdb_has_readers(table)) || !lmdb_waste_is_due(table, &bytes))
        return 0;
    table->progress = 0;
    if (!has_room(table, 3 * bytes)) {
        lmdb_waste_note_copy(table, LMDB_COPY_NO_ROOM);
        return 0;
    }
    if (table->snapshot_count > 0 && !has_room(table, 3 * bytes + SNAPSHOT_MARGIN_BYTES)) {
        lmdb_waste_note_copy(table, LMDB_COPY_AFTER_SNAPSHOTS);
        return 0;
    }
    folder_of(table, folder);
    lmdb_shrink_clean(table);
    const struct table_lmdb_options options = {.dir = folder, .map_bytes = table->map_bytes};
    if (table_lmdb_open(&copy, &options, why) == 0) {
        /* Check that the new table is empty. It is not if an earlier crash left a copy that could
         * not be deleted. */
        struct table_disk_stats stats;
        copy->ops->disk->stats(copy, &stats);
        if (stats.used_bytes == 0 && fill(table, lmdb_table_of(copy), note, bytes) == 0)
            rc = replace_file(table, lmdb_table_of(copy));
        copy->ops->close(copy);
    }
    lmdb_shrink_clean(table);
    lmdb_waste_note_copy(table, rc > 0 ? LMDB_COPY_DONE : LMDB_COPY_FAILED);
    *out_root = SPACE_FIRST;
    return rc;
}

bool
lmdb_shrink_can_release(const struct lmdb_table *table)
{
    if (!table->replaced_env)
        return false;
    list_for_each (link, &table->views)
        if (mdb_txn_env(LIST_ENTRY(link, struct lmdb_view, link)->txn) == table->replaced_env)
            return false;
    return true;
}

void
lmdb_shrink_release(struct lmdb_table *table)
{
    MDB_env *env = table->replaced_env;
    if (!lmdb_shrink_can_release(table))
        return;
    table->replaced_env = NULL;
    if (work_own(close_work, env) < 0)
        mdb_env_close(env);
}
