/* SPDX-License-Identifier: Apache-2.0 */
/* Reads ahead, on a helper thread, while the base is not in memory. */
#include <stdlib.h>

#include "base/amount.h"
#include "base/mem.h"
#include "core/io/work.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "skein/timer.h"
#include "table/lmdb/lmdb_int.h"

/* A read that takes longer than this has waited, either for the disk or for a processor. */
#define SLOW_NS UINT64_C(20000)
/* The limits on one job of a helper thread. At 3,000 reads a second, a job ends well within an
 * election timeout. */
#define JOB_RUNS_MAX 256u
#define JOB_PAGES_MAX 1024u
/* The limit on rounds of fetching. A key may miss at each level of the tree, and then once more for
 * its value. */
#define WARM_ROUNDS_MAX 8u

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
lmdb_is_cold(const struct table *base)
{
    struct lmdb_table *table = lmdb_table_of((struct table *)base);
    uint64_t now_ns = skein_coarse_now_ns();
    /* Report the table as warm while the map waits to grow, because new dry runs would keep it
     * waiting. */
    if (table->growing || table->view->root == 0)
        return false;
    if (now_ns >= table->slow_until_ns && lmdb_sample_is_cold(table))
        table->slow_until_ns = now_ns + LMDB_SLOW_FOR_NS;
    return now_ns < table->slow_until_ns;
}

/* ---- fetching pages ---- */

struct job {
    const struct lmdb_pages *pages;
    const struct lmdb_run *runs;
    size_t count;
};

/* Starts reading the job's runs of pages, and merges adjacent runs into one read. */
static void
start_reads(const struct job *job)
{
    size_t page_bytes = job->pages->page_bytes;
    for (size_t i = 0; i < job->count;) {
        uint64_t first = job->runs[i].first, end = first;
        for (; i < job->count && job->runs[i].first == end; i++)
            end += job->runs[i].count;
        lmdb_prefetch_range(job->pages->map + first * page_bytes, (end - first) * page_bytes);
    }
}

static int64_t
fetch_work(void *arg)
{
    const struct job *job = arg;
    const volatile uint8_t *map = job->pages->map;
    start_reads(job);
    for (const struct lmdb_run *run = job->runs; run < job->runs + job->count; run++)
        for (uint64_t page = run->first; page < run->first + run->count; page++)
            (void)map[page * job->pages->page_bytes];
    return 0;
}

static void
run_job(const struct lmdb_access *access, const struct lmdb_run *runs, size_t count)
{
    skein_shield(true);
    (void)work_own(fetch_work, &(struct job){&access->view->pages, runs, count});
    skein_shield(false);
    table_pulse_beat(0);
}

static int
compare_runs(const void *left, const void *right)
{
    const struct lmdb_run *a = left, *b = right;
    return (a->first > b->first) - (a->first < b->first);
}

/* Moves the runs of pages that @reader wants fetched to *@out_runs, sorted and without duplicates,
 * and returns their number. This leaves @reader with an empty list, because other fibers may add to
 * it during the fetch. */
static size_t
take_wanted(struct lmdb_reader *reader, struct lmdb_run **out_runs)
{
    struct lmdb_run *runs = *out_runs = reader->wanted;
    size_t count = 0;
    if (reader->wanted_count > 1)
        qsort(runs, reader->wanted_count, sizeof *runs, compare_runs);
    for (size_t i = 0; i < reader->wanted_count; i++)
        if (count == 0 || runs[count - 1].first != runs[i].first)
            runs[count++] = runs[i];
    reader->wanted = NULL;
    reader->wanted_count = reader->wanted_capacity = reader->wanted_page_count = 0;
    return count;
}

size_t
lmdb_fetch(struct lmdb_access *access)
{
    struct lmdb_table *table = access->table;
    struct lmdb_run *runs;
    size_t count = take_wanted(access->reader, &runs), begin = 0;
    uint64_t page_count = 0;
    for (size_t i = 0; i < count; i++) {
        /* Split a large value into several jobs, starting from its end. */
        while (runs[i].count > JOB_PAGES_MAX) {
            runs[i].count -= JOB_PAGES_MAX;
            run_job(access, &(struct lmdb_run){runs[i].first + runs[i].count, JOB_PAGES_MAX}, 1);
        }
        page_count += runs[i].count;
        if (i + 1 < count && i + 1 - begin < JOB_RUNS_MAX && page_count < JOB_PAGES_MAX)
            continue;
        run_job(access, runs + begin, i + 1 - begin);
        for (page_count = 0; begin <= i; begin++)
            lmdb_note_fetched(table, access->view, runs[begin]);
        table->slow_until_ns = skein_deadline_in(LMDB_SLOW_FOR_NS);
    }
    table->counts.warm_total += count;
    mem_free(runs);
    return count;
}

void
lmdb_fetch_blocking(struct lmdb_access *access)
{
    struct table_cold_judge *judge = access->table->residence.judge;
    struct lmdb_run *runs;
    size_t count = take_wanted(access->reader, &runs);
    start_reads(&(struct job){&access->view->pages, runs, count});
    for (size_t i = 0; i < count; i++)
        lmdb_note_fetched(access->table, access->view, runs[i]);
    mem_free(runs);
    if (judge) {
        access->table->counts.slow_read_total++;
        judge->on_blocking_read(judge);
    }
}

/* ---- readers ---- */

void
lmdb_reader_deinit(struct lmdb_reader *reader)
{
    mem_free(reader->wanted);
    mem_free(reader->miss_counts);
}

void
lmdb_on_miss(struct table *base, struct table_snapshot *snapshot, enum table_miss miss)
{
    struct lmdb_table *table = lmdb_table_of(base);
    if (!snapshot) {
        skein_assert(miss != TABLE_MISS_WAITS);
        table->reader.on_miss = miss;
        return;
    }
    snapshot->reader.on_miss = miss;
    if (miss == TABLE_MISS_FAILS && !snapshot->is_brief) {
        snapshot->is_brief = true;
        table->warming_count++;
    }
}

size_t
lmdb_snapshot_fetch(struct table_snapshot *snapshot)
{
    return lmdb_fetch(&(struct lmdb_access){snapshot->table, snapshot->view, &snapshot->reader});
}

void
lmdb_warming_end(struct lmdb_table *table)
{
    skein_assert(table->warming_count > 0);
    table->warming_count--;
    skein_wake_all(&table->warmed);
}

/* ---- reading ahead for given keys ---- */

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

struct warming {
    MDB_env *env;
    MDB_dbi dbi;
    uint64_t root;
    struct bytes *keys;
    size_t count;
};

/* Reads ahead by looking the keys up one at a time. This is the fallback for a file of an unknown
 * format, in which only LMDB itself can find the pages. */
static int64_t
look_up_work(void *arg)
{
    const struct warming *warming = arg;
    struct bytes value;
    MDB_txn *txn;
    if (mdb_txn_begin(warming->env, NULL, MDB_RDONLY, &txn) != 0)
        return 0;
    for (size_t i = 0; i < warming->count; i++)
        (void)!lmdb_get(txn, warming->dbi, warming->root, warming->keys[i], &value);
    mdb_txn_abort(txn);
    return 0;
}

void
lmdb_warm(struct table *base, const struct bytes *keys, size_t key_count)
{
    struct lmdb_table *table = lmdb_table_of(base);
    struct warming warming = {mdb_txn_env(table->view->txn), table->dbi, table->view->root};
    if (warming.root == 0 || key_count == 0 || table->growing ||
        !(warming.keys = mem_try_alloc(key_count * sizeof(keys[0]))))
        return;
    for (size_t i = 0; i < key_count; i++)
        if (!is_above(table->active, keys[i]) && !is_above(table->frozen, keys[i]))
            warming.keys[warming.count++] = keys[i];
    struct lmdb_reader reader = {TABLE_MISS_FAILS};
    struct lmdb_access access = {table, lmdb_view_ref(table->view), &reader};
    table->warming_count++;
    skein_shield(true);
    if (access.view->pages.depth == 0 && warming.count > 0)
        (void)work_own(look_up_work, &warming);
    skein_shield(false);
    for (size_t left = WARM_ROUNDS_MAX + 2 * key_count / TABLE_MISS_COUNT_MAX;
         left > 0 && warming.count > 0; left--) {
        size_t missed_count = 0;
        for (size_t i = 0; i < warming.count; i++)
            if (lmdb_reach_entry(&access, warming.keys[i], &(MDB_val){0}) < 0)
                warming.keys[missed_count++] = warming.keys[i];
        warming.count = missed_count;
        (void)lmdb_fetch(&access);
    }
    lmdb_view_unref(table, access.view);
    lmdb_warming_end(table);
    lmdb_reader_deinit(&reader);
    mem_free(warming.keys);
}

/* Reads ahead in the file without consulting the levels in memory, so it also reads rows that those
 * levels have replaced or removed. */
void
lmdb_warm_from(struct table *base, struct bytes key, uint64_t count)
{
    struct lmdb_table *table = lmdb_table_of(base);
    if (!lmdb_is_cold(base) || table->view->pages.depth == 0)
        return;
    struct lmdb_reader reader = {TABLE_MISS_WAITS};
    struct lmdb_access access = {table, lmdb_view_ref(table->view), &reader};
    struct lmdb_walk walk;
    table->warming_count++;
    for (lmdb_walk_open_with(&walk, &access, access.view->root, key);
         count > 0 && walk.rc == 0 && lmdb_reach_value(&access, walk.own_key, walk.stored) == 0;
         lmdb_walk_next(&walk))
        count = amount_less(count, walk.at_key.count + walk.at_value.count);
    lmdb_walk_close(&walk);
    lmdb_view_unref(table, access.view);
    lmdb_warming_end(table);
    lmdb_reader_deinit(&reader);
}
