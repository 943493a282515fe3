/* SPDX-License-Identifier: Apache-2.0 */
/* A frozen level on its way into the base: one write transaction, on one helper thread. */
#include <errno.h>
#include <sys/statvfs.h>

#include "skein/error.h"
#include "skein/shard.h"
#include "store/lmdb/lmdb_int.h"

/* Entries of discarded spaces that one transaction removes, beside twice as many as it puts: else a
 * table that is cleared and filled again and again grows for ever. */
#define SWEEP_MIN 200000u
/* What is freed in one turn of the shard. */
#define RECLAIM_NODES 64u
/* With less room than this a failed write was a full disk. */
#define ROOM_BYTES_MIN ((uint64_t)1 << 20)
/* How long each relieve takes when there is too much in memory and more is being written. */
#define HOLD_BACK_NS UINT64_C(5000000)

/* What the helper thread gets. It reads the frozen level's trees, which nobody changes, through
 * cursors that the shard opened: it touches no count of theirs. */
struct flush {
    MDB_env *env;
    MDB_dbi dbi;
    const struct lmdb_level *level; /* NULL: only a note */
    struct store_cursor *puts, *removed;
    uint64_t root; /* what the base reads; behind it: what it reads from now on */
    bool persist;  /* with the note; else: the root counts for nothing yet */
    struct bytes note;
    uint64_t key_count, data_bytes;
    uint64_t put_count;
};

static int
write_entries(struct flush *flush, MDB_cursor *cursor, uint64_t *next_space)
{
    const struct lmdb_level *level = flush->level;
    struct bytes key, value;
    int rc = 0;
    flush->put_count = 0;
    while (rc == 0 && level->puts->ops->cursor_next(flush->puts, &key, &value) == 0) {
        rc = lmdb_put(cursor, flush->root, key, value, next_space);
        flush->put_count++;
    }
    while (rc == 0 && level->removed->ops->cursor_next(flush->removed, &key, &value) == 0) {
        rc = lmdb_remove(cursor, flush->root, key);
        if (rc == -SKEIN_ENOTFOUND)
            rc = -SKEIN_ECORRUPT; /* it was there when it was removed */
    }
    return rc;
}

/* The space that this level goes to: another one when what is below it was cleared. */
static int
choose_root(struct flush *flush, MDB_cursor *cursor, struct lmdb_record *record)
{
    int rc = 0;
    if (record->loading != 0 && record->loading != flush->root) {
        rc = lmdb_discard(cursor, record->loading); /* of a load that came to nothing */
        record->loading = 0;
    }
    if (rc < 0 || !flush->level || (!flush->level->hides && flush->root != 0))
        return rc;
    if (flush->root != 0 && flush->root != record->root) {
        rc = lmdb_discard(cursor, flush->root);
        record->loading = 0;
    }
    flush->root = record->next_space++;
    return rc;
}

static int
write_record(struct flush *flush, MDB_cursor *cursor, struct lmdb_record *record)
{
    int rc = 0;
    if (flush->persist) {
        rc = lmdb_note_write(cursor, flush->note);
        if (rc == 0 && record->root != 0 && record->root != flush->root)
            rc = lmdb_discard(cursor, record->root);
        record->root = flush->root;
        record->loading = 0;
        record->key_count = flush->key_count;
        record->data_bytes = flush->data_bytes;
    } else {
        record->loading = flush->root;
    }
    if (rc == 0)
        rc = lmdb_sweep(cursor, SWEEP_MIN + 2 * flush->put_count);
    return rc < 0 ? rc : lmdb_record_write(cursor, record);
}

static int
write_all(struct flush *flush, MDB_txn *txn, MDB_cursor *cursor)
{
    struct lmdb_record record;
    int rc = lmdb_record_read(txn, flush->dbi, &record);
    if (rc == 0)
        rc = choose_root(flush, cursor, &record);
    if (rc == 0 && flush->level)
        rc = write_entries(flush, cursor, &record.next_space);
    return rc < 0 ? rc : write_record(flush, cursor, &record);
}

/* A write that was cut short, LMDB calls an I/O error; most often the disk was full. */
static int
explain_short_write(const struct flush *flush, int rc)
{
    struct statvfs disk;
    const char *dir;
    if (rc != -EIO || mdb_env_get_path(flush->env, &dir) != 0 || statvfs(dir, &disk) != 0)
        return rc;
    return (uint64_t)disk.f_bavail * disk.f_frsize < ROOM_BYTES_MIN ? -ENOSPC : rc;
}

static int64_t
flush_work(void *arg)
{
    struct flush *flush = arg;
    MDB_cursor *cursor;
    MDB_txn *txn;
    int rc = lmdb_code(mdb_txn_begin(flush->env, NULL, 0, &txn));
    if (rc < 0)
        return rc;
    rc = lmdb_code(mdb_cursor_open(txn, flush->dbi, &cursor));
    if (rc == 0) {
        rc = write_all(flush, txn, cursor);
        mdb_cursor_close(cursor);
    }
    if (rc == 0)
        rc = lmdb_code(mdb_txn_commit(txn));
    else
        mdb_txn_abort(txn);
    return explain_short_write(flush, rc);
}

static int
run(struct lmdb_table *table, struct flush *flush)
{
    struct lmdb_level *level = table->frozen;
    uint64_t root = flush->root;
    int rc;
    do {
        flush->root = root;
        if (level) {
            flush->puts = level->puts->ops->cursor_open(level->puts, NULL, NULL, 0);
            flush->removed = level->removed->ops->cursor_open(level->removed, NULL, NULL, 0);
        }
        rc = (int)skein_work(flush_work, flush);
        if (level) {
            level->puts->ops->cursor_close(flush->puts);
            level->removed->ops->cursor_close(flush->removed);
        }
    } while (rc == -SKEIN_ETOOBIG && (rc = lmdb_map_grow(table)) == 0);
    return rc;
}

/* What was frozen is in the base: read from there from now on. */
static int
swap(struct lmdb_table *table, const struct flush *flush)
{
    struct lmdb_view *view;
    int rc = lmdb_view_open(table, flush->root, &view);
    if (rc < 0)
        return rc;
    lmdb_view_unref(table, table->view);
    table->view = view;
    lmdb_level_unref(table->frozen);
    table->frozen = NULL;
    table->counts.flush_total++;
    return 0;
}

static int
write_active(struct lmdb_table *table, const struct bytes *note)
{
    if (table->failure)
        return table->failure;
    skein_assert(!table->writing && !table->frozen);
    struct flush flush = {.env = table->env,
                          .dbi = table->dbi,
                          .root = table->view->root,
                          .persist = note != NULL,
                          .note = note ? *note : (struct bytes){0},
                          .key_count = table->key_count,
                          .data_bytes = table->data_bytes};
    if (!lmdb_level_is_empty(table->active)) {
        table->frozen = table->active;
        table->active = lmdb_level_new(table);
        flush.level = table->frozen;
        table->version++;
    }
    table->writing = true;
    int rc = run(table, &flush);
    if (rc == 0)
        rc = swap(table, &flush);
    if (rc == 0 && note)
        table->persisted_root = flush.root;
    if (rc < 0)
        table->failure = rc;
    table->writing = false;
    skein_wake_all(&table->written);
    while (lmdb_levels_reclaim(table, RECLAIM_NODES))
        skein_yield();
    return rc;
}

int
lmdb_persist(struct store_table *base, struct bytes note)
{
    skein_assert(note.count <= NOTE_BYTES_MAX);
    struct lmdb_table *table = lmdb_table_of(base);
    skein_shield(true);
    table->persist_waits = table->writing;
    while (table->writing)
        (void)!skein_wait(&table->written, SKEIN_NEVER);
    if (table->persist_waits)
        skein_wake_all(&table->written); /* nobody runs before what is there now is frozen */
    table->persist_waits = false;
    int rc = write_active(table, &note);
    skein_shield(false);
    return rc;
}

/* Whoever changes the table is held here, so that it is as it was when a persist was called. */
static int
write_part(struct lmdb_table *table)
{
    int rc = write_active(table, NULL);
    while (table->persist_waits)
        (void)!skein_wait(&table->written, SKEIN_NEVER);
    return rc;
}

/* Changes come faster than they are written: hold them back a little. */
int
lmdb_slow_down(struct store_table *base)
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
lmdb_is_full(const struct store_table *base)
{
    const struct lmdb_table *table = BASE_CONTAINER_OF(base, const struct lmdb_table, base);
    return table->writing && lmdb_level_memory_bytes(table->active) >= 2 * table->memory_bytes_max;
}

int
lmdb_relieve(struct store_table *base)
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
