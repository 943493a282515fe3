/* SPDX-License-Identifier: Apache-2.0 */
/*
 * LMDB never gives pages back. So after a persist, a file that is mostly unused is replaced by a
 * copy of its rows, which is built as a table of its own in the folder `data.mdb.smaller`.
 *
 * Invariant: both files have the state and the note of that persist, and no flush begins until the
 * rename is durable. A crash therefore leaves either of them, and perhaps the folder.
 */
#include <stdio.h>

#include "base/mem.h"
#include "core/io/space.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "store/lmdb/lmdb_int.h"
#include "store/lmdb/lmdb_table.h"

#define GAIN_BYTES_MIN (UINT64_C(16) << 20)
/* The next flush waits for the copy. */
#define COPY_BYTES_MAX (UINT64_C(512) << 20)
#define ROW_OVERHEAD_BYTES 24u
#define LEVEL_BYTES (UINT64_C(8) << 20)
#define ROWS_PER_TURN 64u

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

/* A small table under many writes has a large file too, and would only grow again. So the rows
 * must have become fewer. */
static bool
is_due(struct lmdb_table *table, const struct lmdb_record *record)
{
    struct store_disk_stats disk;
    struct backend_space space = {0};
    uint64_t bytes = record->data_bytes + record->key_count * ROW_OVERHEAD_BYTES;
    table->base.ops->disk->stats(&table->base, &disk);
    if (bytes > table->peak_row_bytes)
        table->peak_row_bytes = bytes;
    if (bytes > table->peak_row_bytes / 3 || disk.file_bytes < 4 * bytes + GAIN_BYTES_MIN) {
        if (table->peak_row_bytes == UINT64_MAX)
            table->peak_row_bytes = bytes;
        return false;
    }
    return bytes <= COPY_BYTES_MAX && !lmdb_has_readers(table) &&
           file_space(table->dir, &space) == 0 && space.free_bytes >= 4 * bytes + GAIN_BYTES_MIN;
}

static int
copy_rows(struct lmdb_table *table, struct store_table *copy)
{
    struct lmdb_walk *walk = mem_alloc(sizeof *walk);
    int rc = 0;
    lmdb_walk_open(walk, table->view->txn, table->dbi, table->view->root, bytes_borrow("", 0));
    copy->ops->clear(copy);
    for (uint32_t count = 1; rc >= 0 && walk->rc == 0; count++, lmdb_walk_next(walk)) {
        rc = copy->ops->put(copy, walk->at_key.data, walk->at_key.count, walk->at_value);
        if (rc == 0)
            rc = lmdb_relieve(copy);
        if (count % ROWS_PER_TURN == 0)
            skein_yield();
    }
    if (rc >= 0)
        rc = walk->rc == -SKEIN_ENOTFOUND ? 0 : walk->rc;
    lmdb_walk_close(walk);
    mem_free(walk);
    return rc;
}

struct base {
    MDB_env *env;
    MDB_dbi dbi;
    uint64_t map_bytes;
    struct lmdb_view *view;
};

static struct base
take_base(struct lmdb_table *table)
{
    skein_assert(!lmdb_has_readers(table) && !table->frozen && table->warming_count == 0);
    list_remove(&table->view->link);
    return (struct base){table->env, table->dbi, table->map_bytes, table->view};
}

static void
give_base(struct lmdb_table *table, struct base base)
{
    table->env = base.env;
    table->dbi = base.dbi;
    table->map_bytes = base.map_bytes;
    table->view = base.view;
    table->persisted_root = base.view->root;
    list_push_back(&table->views, &base.view->link);
}

/* Freeing a large file takes long. */
static int64_t
close_work(void *env)
{
    mdb_env_close(env);
    return 0;
}

static int
replace_file(struct lmdb_table *table, struct lmdb_table *copy)
{
    char from[4300], to[4300];
    table->growing = true;
    while (table->warming_count > 0)
        (void)!skein_wait(&table->warmed, SKEIN_NEVER);
    table->growing = false;
    if (lmdb_has_readers(table))
        return 0;
    const struct base larger = take_base(table), smaller = take_base(copy);
    give_base(table, smaller);
    give_base(copy, larger);
    table->peak_row_bytes = 0;
    snprintf(from, sizeof from, "%.4200s/data.mdb", copy->dir);
    snprintf(to, sizeof to, "%.4200s/data.mdb", table->dir);
    int rc = skein_file_rename(from, to);
    if (rc == 0)
        rc = skein_file_sync_directory(table->dir);
    lmdb_view_unref(copy, copy->view);
    copy->view = NULL;
    if (skein_work(close_work, copy->env) == 0)
        copy->env = NULL;
    return rc;
}

int
lmdb_shrink(struct lmdb_table *table, struct bytes note)
{
    char folder[4200], why[512];
    struct lmdb_record record;
    struct store_table *copy;
    int rc = 0;
    skein_assert(table->writing && !table->frozen);
    /* The simulator lends its file to one table, and cannot hand it to another. */
    if (table->simulator || lmdb_record_read(table->view->txn, table->dbi, &record) < 0 ||
        !is_due(table, &record))
        return 0;
    folder_of(table, folder);
    lmdb_shrink_clean(table);
    table->progress = 1;
    const struct store_lmdb_options options = {
        .dir = folder, .map_bytes = table->map_bytes, .memory_bytes_max = LEVEL_BYTES};
    if (store_lmdb_open(&copy, &options, why) == 0) {
        lmdb_table_of(copy)->peak_row_bytes = 0;
        if (copy_rows(table, copy) == 0 && lmdb_table_of(copy)->key_count == record.key_count &&
            lmdb_persist(copy, note) == 0)
            rc = replace_file(table, lmdb_table_of(copy));
        copy->ops->close(copy);
    }
    lmdb_shrink_clean(table);
    return rc;
}
