/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when the file should shrink (lmdb_shrink.c). The file consists of three parts:
 *
 *   |------- live -------|-- working --|------------- waste -------------|
 *     what a copy takes    free pages that the next flushes would only take again
 *
 * It shrinks if the waste is as large as the live part. A quarter of that is enough if snapshots
 * have caused it, since ordinary writes will not cause that waste again. A workload may still fill
 * and empty a table in cycles, so the pause between two copies grows.
 */
#include "base/amount.h"
#include "base/units.h"
#include "skein/shard.h"
#include "table/lmdb/lmdb_int.h"
#include "table/size.h"

#define ROW_OVERHEAD_BYTES 24u
#define WORKING_NS_MIN (20 * SECOND_NS)
#define RETRY_NS (60 * SECOND_NS)
#define PAUSE_NS_MIN (15 * SECOND_NS)
#define PAUSE_NS_MAX (3600 * SECOND_NS)
#define PAUSE_FACTOR 4u

static uint64_t
bytes_of_rows(uint64_t key_count, uint64_t data_bytes)
{
    return data_bytes + key_count * ROW_OVERHEAD_BYTES;
}

static uint64_t
current_bytes(const struct lmdb_table *table)
{
    return bytes_of_rows(table->key_count, table->data_bytes);
}

static uint64_t
flushed_bytes(const struct lmdb_table *table)
{
    return bytes_of_rows(table->flushed.key_count, table->flushed.data_bytes);
}

/* Estimates the size of a compact copy, by scaling the used pages to the table's current rows. The
 * used pages may include discarded spaces, so the estimate is capped at twice the size of the
 * rows. */
static uint64_t
live_bytes(const struct lmdb_table *table, const struct table_disk_stats *stats)
{
    double ratio = (double)stats->used_bytes / (double)(table->waste.base_bytes + 1);
    if (ratio > 2 || table->waste.base_bytes == 0)
        ratio = 2;
    return (uint64_t)(ratio * (double)current_bytes(table)) + table->waste.note_bytes;
}

static bool
is_paused(const struct lmdb_table *table, uint64_t now_ns)
{
    const struct lmdb_waste *waste = &table->waste;
    if (waste->outcome == LMDB_COPY_AFTER_SNAPSHOTS && table->snapshot_count > 0)
        return true;
    /* Skip the pause if the data has halved since the last copy. Such a table is not cycling
     * between full and empty, and all its copies together are cheap. */
    if (current_bytes(table) < waste->copied_bytes / 2)
        return false;
    return now_ns < waste->retry_ns || now_ns < waste->copied_ns + waste->pause_ns;
}

static bool
is_worth_a_copy(const struct lmdb_table *table, uint64_t file_bytes, uint64_t live)
{
    const struct lmdb_waste *waste = &table->waste;
    uint64_t bytes = amount_less(file_bytes, live);
    /* A simulated table never shrinks, because the simulator cannot hand its file from one table to
     * another. */
    if (bytes < LMDB_GAIN_BYTES_MIN || table->data_bytes > LMDB_COPY_BYTES_MAX ||
        table->simulator || table->replaced_env)
        return false;
    uint64_t now_ns = skein_now_ns();
    /* Do not count the free pages that flushes keep reusing as waste. Their size is capped, because
     * a flush needs at most enough pages to rewrite all live rows. */
    if (now_ns < waste->working_until_ns)
        bytes = amount_less(bytes, amount_min(waste->working_bytes, LMDB_REUSE_STEPS * live));
    if (bytes < LMDB_GAIN_BYTES_MIN || is_paused(table, now_ns))
        return false;
    return bytes >= live || table_pins_much(amount_min(bytes, waste->pinned_bytes), live);
}

struct table_waste
lmdb_waste(struct table *base, const struct table_disk_stats *stats)
{
    const struct lmdb_table *table = lmdb_table_of(base);
    struct table_waste waste = {.keeps_old_file =
                                    table->replaced_env && !lmdb_shrink_can_release(table)};
    uint64_t live = live_bytes(table, stats), bytes = amount_less(stats->file_bytes, live);
    if (!table->writing && !table->failure)
        waste.wants_persist =
            lmdb_shrink_can_release(table) || is_worth_a_copy(table, stats->file_bytes, live);
    if (bytes >= amount_max(live, LMDB_GAIN_BYTES_MIN) &&
        (table->data_bytes > LMDB_COPY_BYTES_MAX || table->waste.outcome == LMDB_COPY_FAILED ||
         table->waste.outcome == LMDB_COPY_NO_ROOM))
        waste.stuck_bytes = bytes;
    return waste;
}

bool
lmdb_waste_is_due(struct lmdb_table *table, uint64_t *out_bytes)
{
    struct table_disk_stats stats;
    table->base.ops->disk->stats(&table->base, &stats);
    *out_bytes = live_bytes(table, &stats);
    /* Postpone the copy if many rows were removed, because a copy has to read the rows that it
     * omits. This flush removes them first. */
    if (table->frozen && !table->frozen->hides &&
        table->waste.base_bytes > current_bytes(table) + LMDB_COPY_BYTES_MAX)
        return false;
    return is_worth_a_copy(table, stats.file_bytes, *out_bytes);
}

void
lmdb_waste_init(struct lmdb_table *table)
{
    table->flushed = (struct lmdb_rows){table->key_count, table->data_bytes};
    table->waste =
        (struct lmdb_waste){.base_bytes = flushed_bytes(table), .working_ns = skein_now_ns()};
}

/* Keeps @bytes of free pages from counting as waste, because the next similar flush will reuse
 * them. That lasts for twice the interval since the previous such flush, and at least
 * WORKING_NS_MIN. */
void
lmdb_waste_note_plan(struct lmdb_table *table, uint64_t bytes)
{
    struct lmdb_waste *waste = &table->waste;
    uint64_t now_ns = skein_now_ns(), gap_ns = amount_min(now_ns - waste->working_ns, PAUSE_NS_MAX);
    if (now_ns >= waste->working_until_ns)
        waste->working_bytes = 0;
    if (bytes < waste->working_bytes / 2)
        return;
    waste->working_bytes = amount_max(waste->working_bytes, bytes);
    waste->working_ns = now_ns;
    waste->working_until_ns = now_ns + amount_max(2 * gap_ns, WORKING_NS_MIN);
}

/* Detects a snapshot that keeps pages from being reused. A reader that lags by only one transaction
 * is ignored, because it costs few pages. */
void
lmdb_waste_note_step(struct lmdb_table *table)
{
    list_for_each (link, &table->views) {
        MDB_txn *txn = LIST_ENTRY(link, struct lmdb_view, link)->txn;
        if (mdb_txn_env(txn) == table->env && mdb_txn_id(txn) + 1 < mdb_txn_id(table->view->txn))
            table->waste.is_pinned = true;
    }
}

void
lmdb_waste_note_flush(struct lmdb_table *table, const struct table_disk_stats *before)
{
    struct lmdb_waste *waste = &table->waste;
    struct table_disk_stats after;
    table->base.ops->disk->stats(&table->base, &after);
    if (waste->is_pinned)
        waste->pinned_bytes += amount_less(after.file_bytes, before->file_bytes);
    waste->is_pinned = false;
    waste->pinned_bytes =
        amount_min(waste->pinned_bytes, amount_less(after.file_bytes, after.used_bytes));
    waste->base_bytes = flushed_bytes(table);
}

void
lmdb_waste_note_copy(struct lmdb_table *table, enum lmdb_copy_outcome outcome)
{
    struct lmdb_waste *waste = &table->waste;
    uint64_t now_ns = skein_now_ns();
    waste->outcome = outcome;
    if (outcome == LMDB_COPY_AFTER_SNAPSHOTS)
        return;
    waste->copied_bytes = flushed_bytes(table);
    if (outcome == LMDB_COPY_NO_ROOM) {
        waste->retry_ns = now_ns + RETRY_NS;
        return;
    }
    if (waste->pause_ns == 0 || now_ns - waste->copied_ns > 2 * PAUSE_NS_MAX)
        waste->pause_ns = PAUSE_NS_MIN;
    else
        waste->pause_ns = amount_min(PAUSE_FACTOR * waste->pause_ns, PAUSE_NS_MAX);
    waste->copied_ns = now_ns;
}
