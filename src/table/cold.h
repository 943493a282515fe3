/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_COLD_H
#define TABLE_COLD_H

#include "base/mem.h"
#include "table/table.h"

/*
 * Reading a table on disk without blocking the shard (docs/design/storage.md).
 *
 * Such a table can tell before a read whether it needs a page that is not in memory: a *miss*. Work
 * that may suspend reads a snapshot whose misses wait for a helper thread. Work that must not
 * suspend first gets a *dry run* on such a snapshot ("rehearse" in identifiers), and then finds its
 * pages in memory.
 */

enum table_miss {
    TABLE_MISS_BLOCKS, /* the thread waits for the disk; the default */
    TABLE_MISS_WAITS,  /* only the fiber waits for the disk */
    /* The read returns -SKEIN_EAGAIN, and a snapshot records the missing pages for `fetch`. */
    TABLE_MISS_FAILS
};

/* The most misses that a snapshot records for one fetch. */
#define TABLE_MISS_COUNT_MAX 4096u

/* The operations of a table that can foresee misses. A table whose table_disk_ops have `warm_from`
 * must embed them in this struct, because table_cold_ops_of relies on that. */
struct table_cold_ops {
    struct table_disk_ops disk;
    /* on_miss - set how @snapshot handles a miss. A NULL @snapshot stands for the current version,
     * which cannot wait. A snapshot whose misses have once been set to fail must be released soon,
     * because the table's maintenance waits for it. */
    void (*on_miss)(struct table *table, struct table_snapshot *snapshot, enum table_miss miss);
    /* fetch - read the pages of the recorded misses, and return their number. It suspends if there
     * are any. */
    size_t (*fetch)(struct table_snapshot *snapshot);
    void (*skip_values)(struct table_cursor *cursor, bool skips);
};

/* table_cold_ops_of - return the cold operations of @table, or NULL if it cannot foresee its
 * misses. */
static inline const struct table_cold_ops *
table_cold_ops_of(const struct table *table)
{
    const struct table_disk_ops *disk = table->ops->disk;
    return disk && disk->warm_from ? BASE_CONTAINER_OF(disk, struct table_cold_ops, disk) : NULL;
}

/* table_is_cold - whether misses are likely, and can be foreseen. */
static inline bool
table_is_cold(const struct table *table)
{
    return table_cold_ops_of(table) && table->ops->disk->is_cold(table);
}

/* table_snapshot_may_wait - allow reads of @snapshot to suspend from now on. This may be called for
 * any kind of table. */
static inline void
table_snapshot_may_wait(struct table *table, struct table_snapshot *snapshot)
{
    const struct table_cold_ops *cold = table_cold_ops_of(table);
    if (cold)
        cold->on_miss(table, snapshot, TABLE_MISS_WAITS);
}

/* table_cursor_skip_values - while @skips, the cursor neither reads nor checks a value that has
 * pages of its own, and returns only that value's length. **Returns** false if @table has no such
 * values. */
bool table_cursor_skip_values(struct table *table, struct table_cursor *cursor, bool skips);

/*
 * table_dry_run - make a dry run of @pass, to bring the pages that it reads into memory. @table
 * must be cold. Suspends.
 *
 * @pass gets a view (table/view.h), and is called several times. At first, reads that miss fail,
 * and @pass should then continue with its next independent step, so that many pages are fetched
 * together. Once a pass finds few misses, a last pass waits at each miss. Reads fail with
 * -SKEIN_ECANCELED if a pass is to end early. A caller that is about to read a view itself needs no
 * last pass, and clears @finishes.
 */
void table_dry_run(struct table *table, void (*pass)(void *arg, struct table *view), void *arg,
                   bool finishes);

/* A callback with which a fiber shows that it is alive during a long read-ahead, while others are
 * waiting for it. */
struct table_pulse {
    /* beat - report that some work is done, and that the next piece takes about @expected_ms. It
     * may suspend. */
    void (*beat)(struct table_pulse *pulse, uint64_t expected_ms);
};

/* table_pulse_set, _get, _beat - set, get or call the running fiber's pulse, which may be NULL. */
void table_pulse_set(struct table_pulse *pulse);
struct table_pulse *table_pulse_get(void);
void table_pulse_beat(uint64_t expected_ms);

/* A callback that tells the simulator of each read that blocks the shard. Simulated tables that
 * have this callback keep evicting their pages, in order to provoke such reads. */
struct table_cold_judge {
    void (*on_blocking_read)(struct table_cold_judge *judge);
};

/* table_cold_judge_set, _get - set or get the callback for the simulated tables that this thread
 * opens. It may be NULL. */
void table_cold_judge_set(struct table_cold_judge *judge);
struct table_cold_judge *table_cold_judge_get(void);

#endif
