/* SPDX-License-Identifier: Apache-2.0 */
/* Reads ahead, on a helper thread, while the base is not in memory. */
#include "base/mem.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "store/lmdb/lmdb_int.h"

/* A read that takes longer has waited, for the disk or for a processor. */
#define SLOW_NS UINT64_C(20000)

uint64_t
lmdb_read_begin(void)
{
    return skein_now_ns();
}

void
lmdb_read_end(struct lmdb_table *table, uint64_t begun_ns)
{
    uint64_t now_ns = skein_now_ns();
    if (now_ns - begun_ns < SLOW_NS)
        return;
    uint64_t disk_reads = lmdb_disk_reads();
    if (disk_reads == table->disk_reads)
        return;
    table->disk_reads = disk_reads;
    table->counts.slow_read_total++;
    table->slow_until_ns = now_ns + LMDB_SLOW_FOR_NS;
}

bool
lmdb_is_cold(const struct store_table *base)
{
    const struct lmdb_table *table = BASE_CONTAINER_OF(base, const struct lmdb_table, base);
    return skein_now_ns() < table->slow_until_ns;
}

struct warming {
    void (*read)(const struct warming *warming, MDB_txn *txn);
    MDB_env *env;
    MDB_dbi dbi;
    struct lmdb_view *view;
    struct bytes *keys;
    size_t key_count;
    uint64_t bytes_max; /* warm_from */
};

/* Each pass starts all its reads before the next one waits for them. */
static void
read_keys(const struct warming *warming, MDB_txn *txn)
{
    const struct lmdb_view *view = warming->view;
    size_t large_count = 0;
    struct bytes value;
    MDB_val stored;
    lmdb_prefetch(&view->pages, view->root, warming->keys, warming->key_count);
    for (size_t i = 0; i < warming->key_count; i++) {
        /* A smaller value lies in its leaf. */
        if (lmdb_find(txn, warming->dbi, view->root, warming->keys[i], &stored) == 0 &&
            stored.mv_size > view->pages.page_bytes / 3) {
            lmdb_prefetch_range(stored.mv_data, stored.mv_size);
            warming->keys[large_count++] = warming->keys[i];
        }
    }
    for (size_t i = 0; i < large_count; i++)
        (void)!lmdb_get(txn, warming->dbi, view->root, warming->keys[i], &value);
}

/* Returns whether it read from the disk. */
static int64_t
warm_work(void *arg)
{
    const struct warming *warming = arg;
    uint64_t disk_reads = lmdb_disk_reads();
    MDB_txn *txn;
    if (mdb_txn_begin(warming->env, NULL, MDB_RDONLY, &txn) != 0)
        return false;
    warming->read(warming, txn);
    mdb_txn_abort(txn);
    return lmdb_disk_reads() != disk_reads;
}

/* The map stays where it is meanwhile; when it is to grow, nothing is read. */
static void
read_ahead(struct lmdb_table *table, struct warming *warming)
{
    if (table->growing)
        return;
    warming->env = table->env;
    warming->dbi = table->dbi;
    warming->view = lmdb_view_ref(table->view);
    skein_shield(true);
    table->warming_count++;
    /* A simulation must not depend on the real disk. */
    if (skein_work(warm_work, warming) > 0 || table->simulator)
        table->slow_until_ns = skein_deadline_in(LMDB_SLOW_FOR_NS);
    lmdb_view_unref(table, warming->view);
    table->warming_count--;
    skein_wake_all(&table->warmed);
    skein_shield(false);
}

static bool
is_above(const struct lmdb_level *level, struct bytes key)
{
    struct bytes value;
    if (!level)
        return false;
    if (level->hides)
        return true;
    if (level->puts->ops->get(level->puts, key.data, key.count, &value) < 0)
        return false;
    bytes_unref(&value);
    return true;
}

void
lmdb_warm(struct store_table *base, const struct bytes *keys, size_t key_count)
{
    struct lmdb_table *table = lmdb_table_of(base);
    if (table->view->root == 0 || key_count == 0)
        return;
    struct warming warming = {.read = read_keys};
    warming.keys = mem_try_alloc(key_count * sizeof(keys[0]));
    if (!warming.keys)
        return;
    for (size_t i = 0; i < key_count; i++)
        if (!is_above(table->active, keys[i]) && !is_above(table->frozen, keys[i]))
            warming.keys[warming.key_count++] = keys[i];
    if (warming.key_count > 0)
        read_ahead(table, &warming);
    table->counts.warm_total += warming.key_count;
    mem_free(warming.keys);
}

/* Large values lie on scattered pages of their own, which a cursor finds without reading them. */
static void
prefetch_values(const struct warming *warming, MDB_txn *txn)
{
    const struct lmdb_view *view = warming->view;
    const struct bytes first = warming->keys[0];
    const void *branch = NULL;
    struct space_key buffer;
    MDB_cursor *cursor;
    if (first.count > SEGMENT_BYTES || mdb_cursor_open(txn, warming->dbi, &cursor) != 0)
        return;
    lmdb_prefetch_near(&view->pages, view->root, first, &branch);
    MDB_val key = lmdb_key_of(&buffer, view->root, first.data, first.count, false), stored;
    int rc = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
    /* Among small values, the leaves are what takes the time. */
    for (uint64_t seen = 0, small_count = 0;
         rc == 0 && seen < warming->bytes_max && small_count < 256;) {
        if (stored.mv_size > view->pages.page_bytes / 3)
            lmdb_prefetch_range(stored.mv_data, stored.mv_size);
        else
            small_count++;
        seen += key.mv_size + stored.mv_size;
        rc = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
}

static void
read_range(const struct warming *warming, MDB_txn *txn)
{
    struct lmdb_walk walk;
    const struct lmdb_view *view = warming->view;
    const void *branch = NULL;
    uint64_t seen = 0, next_look = 0;
    prefetch_values(warming, txn);
    lmdb_walk_open(&walk, txn, warming->dbi, view->root, warming->keys[0]);
    while (walk.rc == 0 && seen < warming->bytes_max) {
        if (seen >= next_look) {
            lmdb_prefetch_near(&view->pages, view->root, walk.at_key, &branch);
            next_look = seen + view->pages.page_bytes;
        }
        seen += walk.at_key.count + walk.at_value.count;
        lmdb_walk_next(&walk);
    }
    lmdb_walk_close(&walk);
}

void
lmdb_warm_from(struct store_table *base, struct bytes key, uint64_t count)
{
    struct warming warming = {.read = read_range, .keys = &key, .bytes_max = count};
    read_ahead(lmdb_table_of(base), &warming);
}
