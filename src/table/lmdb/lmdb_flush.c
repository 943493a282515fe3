/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when the active level is frozen and written, and holds writers back meanwhile. */
#include "base/amount.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "table/lmdb/lmdb_int.h"

/* The most nodes to free before yielding the shard. */
#define RECLAIM_NODES 64u
/* How long each call of `relieve` sleeps while the active level is over its limit and a flush is
 * running. */
#define HOLD_BACK_NS UINT64_C(5000000)

/* Drops the frozen level once it has been written, and reads its rows from the base from now on. */
static int
swap(struct lmdb_table *table, uint64_t root)
{
    int rc = lmdb_view_renew(table, root);
    if (rc < 0)
        return rc;
    lmdb_level_unref(table->frozen);
    table->frozen = NULL;
    table->counts.flush_total++;
    return 0;
}

static int
write_frozen(struct lmdb_table *table, const struct bytes *note)
{
    struct table_disk_stats before;
    uint64_t root = 0, added_bytes = amount_less(table->data_bytes, table->flushed.data_bytes);
    table->flushed = (struct lmdb_rows){table->key_count, table->data_bytes};
    table->base.ops->disk->stats(&table->base, &before);
    int rc = note ? lmdb_shrink(table, *note, &root) : 0;
    if (rc == 0)
        rc = lmdb_write(table, note, added_bytes, &root);
    if (rc < 0 || (rc = swap(table, root)) < 0)
        return rc;
    if (note)
        table->persisted_root = root;
    lmdb_waste_note_flush(table, &before);
    return 0;
}

static int
write_active(struct lmdb_table *table, const struct bytes *note)
{
    if (table->failure)
        return table->failure;
    skein_assert(!table->writing && !table->frozen);
    if (!lmdb_level_is_empty(table->active)) {
        table->frozen = table->active;
        table->active = lmdb_level_new(table);
        table->version++;
    }
    table->writing = true;
    int rc = lmdb_env_begin_writing(table);
    if (rc == 0)
        rc = write_frozen(table, note);
    if (rc < 0)
        table->failure = rc;
    else
        lmdb_env_end_writing(table);
    table->writing = false;
    skein_wake_all(&table->written);
    while (lmdb_levels_reclaim(table, RECLAIM_NODES))
        skein_yield();
    return rc;
}

int
lmdb_persist(struct table *base, struct bytes note)
{
    skein_assert(note.count <= NOTE_BYTES_MAX);
    struct lmdb_table *table = lmdb_table_of(base);
    skein_shield(true);
    table->persist_waits = table->writing;
    while (table->writing)
        (void)!skein_wait(&table->written, SKEIN_NEVER);
    if (table->persist_waits)
        /* Wake the writers that wait in write_part. They run only when this fiber suspends, and by
         * then write_active has frozen the active level. */
        skein_wake_all(&table->written);
    table->persist_waits = false;
    int rc = write_active(table, &note);
    lmdb_shrink_release(table);
    skein_shield(false);
    return rc;
}

/* Writes part of a load to the disk. If a persist is requested meanwhile, the writer waits here, so
 * that the table stays as it was when the persist was called. */
static int
write_part(struct lmdb_table *table)
{
    int rc = write_active(table, NULL);
    while (table->persist_waits)
        (void)!skein_wait(&table->written, SKEIN_NEVER);
    return rc;
}

/* Delays the writer briefly if changes come faster than they can be written. */
int
lmdb_slow_down(struct table *base)
{
    struct lmdb_table *table = lmdb_table_of(base);
    bool much = lmdb_level_memory_bytes(table->active) > table->memory_bytes_max;
    if (much && table->writing) {
        skein_shield(true);
        (void)!skein_sleep(skein_deadline_in(HOLD_BACK_NS));
        skein_shield(false);
    }
    return table->failure < 0 ? table->failure : much && !table->writing;
}

bool
lmdb_is_full(const struct table *base)
{
    const struct lmdb_table *table = BASE_CONTAINER_OF(base, const struct lmdb_table, base);
    /* Raise the limit as the flush progresses, so that no change waits for a whole flush. */
    double limit = (1 + table->progress) * (double)table->memory_bytes_max;
    return table->writing && (double)lmdb_level_memory_bytes(table->active) >= limit;
}

int
lmdb_relieve(struct table *base)
{
    struct lmdb_table *table = lmdb_table_of(base);
    bool is_load = table->active->hides || table->view->root != table->persisted_root;
    int rc = 0;
    skein_shield(true);
    if (!table->writing && is_load &&
        lmdb_level_memory_bytes(table->active) > table->memory_bytes_max)
        rc = write_part(table);
    while (lmdb_is_full(base))
        (void)!skein_wait(&table->written, SKEIN_NEVER);
    skein_shield(false);
    return rc < 0 ? rc : lmdb_slow_down(base);
}
