/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a frozen level to LMDB, in *steps* of one transaction on a helper thread. A transaction
 * holds a copy of every page that it changes in memory, and its sync delays the log's syncs, so a
 * step is small. Exactly one step *publishes* the flush, by storing the root, the counts and the
 * note.
 *
 *     a small flush     APPLY, which publishes
 *     into a new root   APPLY ... APPLY, of which the last publishes
 *     otherwise         JOURNAL ... JOURNAL, of which the last publishes; APPLY ...; DROP ...
 *
 * Invariants:
 * - The record's root, with the changes of the record's journal, is the state of the note.
 * - A step before the publishing one changes only the space `loading`, so a crash there leaves the
 *   previous state.
 * - A later step makes only changes that are in the journal, so a crash there leaves the new state.
 * - Opening replays a journal into the active level. The next flush thus includes its changes, and
 *   drops it when it publishes.
 * - The frozen level hides every key that a step changes, so readers may see any step.
 */
#include <errno.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "base/amount.h"
#include "base/sometimes.h"
#include "core/io/work.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "table/lmdb/lmdb_int.h"

#define PREFETCH_COUNT 256u
/* If a step reads more pages than this from the disk, the next step reads ahead. */
#define COLD_READS 16u
/* One flush removes this many entries of discarded spaces, plus twice as many as it writes.
 * Otherwise a table that is repeatedly cleared and refilled would grow forever. */
#define SWEEP_MIN 200000u
/* A failed write is blamed on a full disk if less space than this is available. */
#define ROOM_BYTES_MIN ((uint64_t)1 << 20)
/* A flush stops renewing the table's view between its steps once this many views are open. Each
 * view is an LMDB reader, of which only a limited number may exist, and each snapshot may keep an
 * old view open. */
#define STEP_VIEWS_MAX 16u

enum phase { PHASE_JOURNAL, PHASE_APPLY, PHASE_DROP, PHASE_DONE };

/* The progress that a flush's committed steps have made. */
struct position {
    enum phase phase;
    uint64_t done_count; /* the changes written, or rows dropped, in this phase */
    uint64_t root;       /* 0 if a new root space must be allocated */
    uint64_t journal, row_count;
};

/* The state of one flush. The helper thread reads the frozen level, which does not change, and
 * touches no reference count. */
struct flush {
    MDB_env *env;
    MDB_dbi dbi;
    const struct bytes *note;
    uint64_t key_count, data_bytes;
    uint64_t change_count;
    uint64_t step_bytes;
    uint64_t copy_bytes; /* the expected size of the pages that one change copies */
    struct position at;
    struct lmdb_changes changes;
    struct lmdb_changes scout; /* runs ahead of `changes`, to size and prefetch each step */
    struct lmdb_pages pages;
    bool is_cold;
};

/* Returns the number of changes in the next step, and prefetches their pages. */
static uint64_t
scout(struct flush *flush)
{
    struct bytes keys[PREFETCH_COUNT];
    bool applies = flush->at.phase == PHASE_APPLY;
    uint64_t left = flush->change_count - flush->at.done_count, count = 0, bytes = 0;
    while (count < left && bytes <= flush->step_bytes) {
        size_t key_count = 0;
        for (; count < left && bytes <= flush->step_bytes && key_count < PREFETCH_COUNT; count++) {
            struct lmdb_change change = lmdb_changes_next(&flush->scout);
            bytes += change.key.count + change.value.count + (applies ? flush->copy_bytes : 0);
            keys[key_count++] = change.key;
        }
        if (applies && flush->is_cold)
            lmdb_prefetch(&flush->pages, flush->at.root, keys, key_count);
    }
    return count;
}

/* Sets a field of the record to @space, and discards the space that the field held before. */
static int
replace(MDB_cursor *cursor, uint64_t *field, uint64_t space)
{
    uint64_t old = *field;
    *field = space;
    return old != 0 && old != space ? lmdb_discard(cursor, old) : 0;
}

static int
publish(const struct flush *flush, MDB_cursor *cursor, struct lmdb_record *record)
{
    record->loading = 0;
    record->key_count = flush->key_count;
    record->data_bytes = flush->data_bytes;
    int rc = replace(cursor, &record->root, flush->at.root);
    if (rc == 0)
        rc = replace(cursor, &record->journal, flush->at.journal);
    return rc < 0 ? rc : lmdb_note_write(cursor, *flush->note);
}

static int
step_journal(struct flush *flush, MDB_cursor *cursor, struct lmdb_record *record)
{
    struct position *at = &flush->at;
    uint64_t count = scout(flush);
    skein_assert(at->root == record->root);
    if (at->journal == 0)
        at->journal = record->next_space++;
    at->done_count += count;
    bool is_last = at->done_count == flush->change_count;
    int rc = replace(cursor, &record->loading, at->journal);
    if (rc == 0)
        rc = lmdb_journal_write(cursor, at->journal, &at->row_count, &flush->changes, count,
                                is_last);
    if (rc < 0 || !is_last)
        return rc;
    at->phase = PHASE_APPLY;
    at->done_count = 0;
    return publish(flush, cursor, record);
}

static int
step_apply(struct flush *flush, MDB_cursor *cursor, struct lmdb_record *record)
{
    struct position *at = &flush->at;
    uint64_t count = scout(flush);
    if (at->root == 0 && count > 0)
        at->root = record->next_space++;
    bool is_live = at->root == record->root;
    skein_assert(!is_live || at->journal || count == 0 ||
                 (flush->note && count == flush->change_count));
    int rc = replace(cursor, &record->loading, is_live ? 0 : at->root);
    for (uint64_t i = 0; i < count && rc == 0; i++) {
        struct lmdb_change change = lmdb_changes_next(&flush->changes);
        if (change.is_removal)
            rc = lmdb_remove(cursor, at->root, change.key);
        else
            rc = lmdb_put(cursor, at->root, change.key, change.value, &record->next_space);
        if (rc == -SKEIN_ENOTFOUND && change.may_be_absent)
            rc = 0;
    }
    if (rc == -SKEIN_ENOTFOUND)
        /* The file lacks a row that it had when the removal was recorded in memory. */
        return -SKEIN_ECORRUPT;
    at->done_count += count;
    if (rc < 0 || at->done_count < flush->change_count)
        return rc;
    if (at->journal) {
        at->phase = PHASE_DROP;
        at->done_count = 0;
        return replace(cursor, &record->journal, 0);
    }
    at->phase = PHASE_DONE;
    return flush->note ? publish(flush, cursor, record) : 0;
}

/* Removes some of the journal's rows. The journal is already discarded, so after a crash lmdb_sweep
 * removes the rest. */
static int
step_drop(struct flush *flush, MDB_cursor *cursor)
{
    struct position *at = &flush->at;
    uint64_t first = at->done_count;
    at->done_count += flush->step_bytes / JOURNAL_ROW_BYTES + 1;
    if (at->done_count >= at->row_count) {
        at->done_count = at->row_count;
        at->phase = PHASE_DONE;
    }
    return lmdb_journal_drop(cursor, at->journal, first, at->done_count);
}

static int
step(struct flush *flush, MDB_txn *txn)
{
    struct lmdb_record record;
    MDB_cursor *cursor;
    int rc = lmdb_code(mdb_cursor_open(txn, flush->dbi, &cursor));
    if (rc < 0)
        return rc;
    rc = lmdb_record_read(txn, flush->dbi, &record);
    if (rc == 0 && flush->at.phase == PHASE_JOURNAL)
        rc = step_journal(flush, cursor, &record);
    else if (rc == 0 && flush->at.phase == PHASE_APPLY)
        rc = step_apply(flush, cursor, &record);
    else if (rc == 0)
        rc = step_drop(flush, cursor);
    if (rc == 0 && flush->at.phase == PHASE_DONE)
        rc = lmdb_sweep(cursor, SWEEP_MIN + 2 * flush->change_count);
    if (rc == 0)
        rc = lmdb_record_write(cursor, &record);
    mdb_cursor_close(cursor);
    return rc;
}

static bool
is_at_size_limit(int file)
{
    struct rlimit limit;
    struct stat stat_now;
    return getrlimit(RLIMIT_FSIZE, &limit) == 0 && fstat(file, &stat_now) == 0 &&
           (rlim_t)stat_now.st_size >= limit.rlim_cur;
}

/* Finds the cause of -EIO. LMDB reports a short write as an I/O error, but most often the disk was
 * full. */
static int
explain_short_write(const struct flush *flush, int rc)
{
    struct statvfs disk;
    int file;
    if (rc != -EIO || mdb_env_get_fd(flush->env, &file) != 0 || fstatvfs(file, &disk) != 0)
        return rc;
    if (is_at_size_limit(file))
        return -EFBIG;
    return (uint64_t)disk.f_bavail * disk.f_frsize < ROOM_BYTES_MIN ? -ENOSPC : rc;
}

static int64_t
step_work(void *arg)
{
    struct flush *flush = arg;
    uint64_t disk_reads = lmdb_disk_reads();
    MDB_txn *txn;
    int rc = lmdb_code(mdb_txn_begin(flush->env, NULL, 0, &txn));
    if (rc < 0)
        return rc;
    bool applies = flush->at.phase == PHASE_APPLY;
    rc = step(flush, txn);
    if (applies)
        flush->is_cold = lmdb_disk_reads() - disk_reads > COLD_READS;
    if (rc == 0)
        rc = lmdb_code(mdb_txn_commit(txn));
    else
        mdb_txn_abort(txn);
    /* Sync explicitly, because LMDB makes its meta page durable only through O_DSYNC, which a FUSE
     * file system may ignore. */
    if (rc == 0 && mdb_env_sync(flush->env, 0) != 0)
        return -EIO;
    return explain_short_write(flush, rc);
}

/* Chooses one of the three kinds of flush that the top of this file describes. */
static void
plan(struct flush *flush, struct lmdb_table *table, uint64_t added_bytes)
{
    const struct lmdb_level *level = table->frozen;
    struct table_stats puts, removed;
    MDB_stat tree = {0};
    level->puts->ops->stats(level->puts, &puts);
    level->removed->ops->stats(level->removed, &removed);
    flush->change_count = puts.key_count + removed.key_count;
    flush->step_bytes = table->memory_bytes_max / 2;
    if (flush->step_bytes > LMDB_STEP_BYTES_MAX)
        flush->step_bytes = LMDB_STEP_BYTES_MAX;
    if (level->hides)
        flush->at.root = 0;
    if (flush->at.root == 0)
        return;

    /* Estimate how many pages the flush copies. Assume that each change falls into a different
     * leaf, because the key-value store's keys are scattered. */
    (void)mdb_stat(table->view->txn, table->dbi, &tree);
    uint64_t page_count =
        flush->change_count < tree.ms_leaf_pages ? flush->change_count : tree.ms_leaf_pages;
    uint64_t copied = page_count * tree.ms_psize;
    flush->copy_bytes = copied / flush->change_count;
    if (buggify("lmdb.small_steps"))
        flush->step_bytes = copied / 4;
    if (flush->at.root != table->persisted_root)
        return;
    /* Use a journal and several small transactions only if the copied pages exceed one step, and
     * are large relative to the data. Otherwise use a single transaction. The journal writes all
     * data twice, which is not worthwhile for large values, because they cause few page copies. */
    skein_assert(flush->note);
    if (copied > flush->step_bytes && copied > puts.data_bytes / 4) {
        flush->at.phase = PHASE_JOURNAL;
        lmdb_waste_note_plan(table, puts.data_bytes + removed.data_bytes +
                                        LMDB_REUSE_STEPS * flush->step_bytes);
    } else {
        flush->step_bytes = UINT64_MAX;
        lmdb_waste_note_plan(table, LMDB_REUSE_STEPS *
                                        (copied + amount_less(puts.data_bytes, added_bytes)));
    }
}

static void
seek(struct lmdb_changes *changes, const struct lmdb_level *level, uint64_t count)
{
    lmdb_changes_close(changes);
    *changes = lmdb_changes_open(level);
    for (uint64_t i = 0; i < count; i++)
        (void)lmdb_changes_next(changes);
}

static int
run_step(struct flush *flush, struct lmdb_table *table)
{
    const struct position before = flush->at;
    lmdb_waste_note_step(table);
    for (bool seeks = before.done_count == 0;; seeks = true) {
        if (seeks && table->frozen && before.phase != PHASE_DROP) {
            seek(&flush->changes, table->frozen, before.done_count);
            seek(&flush->scout, table->frozen, before.done_count);
        }
        flush->pages = table->view->pages;
        int rc = table->simulator ? lmdb_meet_simulated_disk(table) : 0;
        if (rc == 0)
            rc = (int)work_own(step_work, flush);
        if (rc != -SKEIN_ETOOBIG)
            return rc;
        flush->at = before;
        rc = lmdb_map_grow(table);
        if (rc < 0)
            return rc;
    }
}

/* Returns the flush's progress from 0 to 1. Each phase is weighted by its usual share of the
 * time. */
static double
progress_of(const struct flush *flush)
{
    double done = (double)flush->at.done_count;
    if (flush->at.phase == PHASE_JOURNAL)
        return 0.15 * done / (double)flush->change_count;
    if (flush->at.phase == PHASE_APPLY)
        return 0.15 + 0.8 * done / (double)flush->change_count;
    return 0.95 + 0.05 * done / (double)flush->at.row_count;
}

int
lmdb_write(struct lmdb_table *table, const struct bytes *note, uint64_t added_bytes,
           uint64_t *out_root)
{
    struct flush flush = {.env = table->env,
                          .dbi = table->dbi,
                          .note = note,
                          .key_count = table->flushed.key_count,
                          .data_bytes = table->flushed.data_bytes,
                          .at = {.phase = PHASE_APPLY, .root = table->view->root},
                          .is_cold = lmdb_is_cold(&table->base)};
    if (table->frozen)
        plan(&flush, table, added_bytes);
    table->progress = flush.step_bytes == UINT64_MAX ? 1 : 0;
    int rc;
    while ((rc = run_step(&flush, table)) == 0 && flush.at.phase != PHASE_DONE) {
        table->progress = progress_of(&flush);
        /* Renew the view, because the old view would keep the next steps from reusing pages. A
         * failure is ignored, because it only costs that reuse. */
        if (table->view_count < STEP_VIEWS_MAX)
            (void)!lmdb_view_renew(table, table->view->root);
    }
    lmdb_changes_close(&flush.changes);
    lmdb_changes_close(&flush.scout);
    *out_root = flush.at.root;
    return rc;
}
