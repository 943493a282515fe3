/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_COLD_H
#define STORE_COLD_H

#include "base/mem.h"
#include "table/table.h"

/*
 * Reading a table on disk without blocking the shard (docs/design/0102-cold-data.md).
 *
 * Such a table can tell before a read whether it needs a page that is not in memory: a *miss*. Work
 * that may suspend reads a snapshot whose misses wait for a helper thread. Work that must not
 * suspend is first *rehearsed* on such a snapshot, and then finds its pages in memory.
 */

enum store_miss {
    STORE_MISS_BLOCKS, /* the thread waits for the disk; the default */
    STORE_MISS_WAITS,  /* only the fiber does */
    STORE_MISS_FAILS   /* the read gives -SKEIN_EAGAIN, and a snapshot notes the pages for fetch */
};

/* The most misses that a snapshot notes. */
#define STORE_MISS_COUNT_MAX 4096u

/* The disk operations of a table that has warm_from are the beginning of these. */
struct store_cold_ops {
    struct store_disk_ops disk;
    /* on_miss - set what the misses of @snapshot do. NULL stands for the current version, which
     * cannot wait. A snapshot whose misses have once been set to fail must be released soon,
     * because the table's upkeep waits for it. */
    void (*on_miss)(struct store_table *table, struct store_snapshot *snapshot,
                    enum store_miss miss);
    /* fetch - read the pages of the noted misses, and return their number. Suspends if any. */
    size_t (*fetch)(struct store_snapshot *snapshot);
    void (*skip_values)(struct store_cursor *cursor, bool skips);
};

/* store_cold_ops_of - NULL if @table cannot foresee its misses. */
static inline const struct store_cold_ops *
store_cold_ops_of(const struct store_table *table)
{
    const struct store_disk_ops *disk = table->ops->disk;
    return disk && disk->warm_from ? BASE_CONTAINER_OF(disk, struct store_cold_ops, disk) : NULL;
}

/* store_is_cold - whether misses are likely, and can be foreseen. */
static inline bool
store_is_cold(const struct store_table *table)
{
    return store_cold_ops_of(table) && table->ops->disk->is_cold(table);
}

/* store_snapshot_may_wait - from now on, reads of @snapshot may suspend. For any table. */
static inline void
store_snapshot_may_wait(struct store_table *table, struct store_snapshot *snapshot)
{
    const struct store_cold_ops *cold = store_cold_ops_of(table);
    if (cold)
        cold->on_miss(table, snapshot, STORE_MISS_WAITS);
}

/* store_cursor_skip_values - while @skips, the cursor neither reads nor checks a value that has
 * pages of its own, and gives its count without data. **Returns** false if @table has no such
 * values. */
bool store_cursor_skip_values(struct store_table *table, struct store_cursor *cursor, bool skips);

/*
 * store_rehearse - bring into memory what @pass reads of @table, which must be cold. Suspends.
 *
 * @pass gets a view (table/view.h), and is called several times. At first its misses fail, and it
 * should then go on with its next independent step, so that many pages are fetched together. Once
 * that finds few, a last pass waits at each miss. Reads fail with -SKEIN_ECANCELED if a pass is to
 * end early. A caller that is about to read a view itself needs no last pass, and clears @finishes.
 */
void store_rehearse(struct store_table *table, void (*pass)(void *arg, struct store_table *view),
                    void *arg, bool finishes);

/* Lets a fiber on which others depend show that it is alive while it reads ahead. */
struct store_pulse {
    /* beat - some work is done, and the next takes about @expected_ms. It may suspend. */
    void (*beat)(struct store_pulse *pulse, uint64_t expected_ms);
};

/* store_pulse_set, _get, _beat - the running fiber's pulse, which may be NULL. */
void store_pulse_set(struct store_pulse *pulse);
struct store_pulse *store_pulse_get(void);
void store_pulse_beat(uint64_t expected_ms);

/* The simulator's cold tables keep losing their pages. They report each read that blocks. */
struct store_cold_judge {
    void (*on_blocking_read)(struct store_cold_judge *judge);
};

/* store_cold_judge_set, _get - for the simulated tables that this thread opens; may be NULL. */
void store_cold_judge_set(struct store_cold_judge *judge);
struct store_cold_judge *store_cold_judge_get(void);

#endif
