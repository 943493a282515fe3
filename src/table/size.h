/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_SIZE_H
#define TABLE_SIZE_H

#include "base/amount.h"
#include "table/table.h"

/* The disk space and memory that a state machine's tables take. The node uses these figures to
 * track how much of each is available. */
struct table_size {
    uint64_t stream_bytes;     /* a little more than table_stream_save would write */
    uint64_t old_memory_bytes; /* memory that the current versions do not need */
    uint64_t change_count;
    bool has_all_data; /* the machine keeps no data outside these tables */
    /* The remaining fields are for tables on disk. */
    uint64_t changed_bytes; /* changes in memory that are not written yet */
    uint64_t page_bytes;    /* the new pages that writing those changes may take */
    uint64_t file_bytes, tree_bytes;
    uint64_t unused_bytes; /* free pages, and those that only snapshots need */
    uint64_t flush_count;
    struct table_waste waste;
};

#define TABLE_SIZE_BYTES_PER_KEY 16u
#define TABLE_STANDING_BYTES_MIN (UINT64_C(16) << 20)

/* table_standing_bytes - return the disk space to reserve for the pages that future changes to a
 * table will need. Small tables reserve a larger share of their size, so many small tables need
 * much more in total than one large table does. */
static inline uint64_t
table_standing_bytes(uint64_t tree_bytes)
{
    return amount_min(2 * tree_bytes, amount_max(tree_bytes / 8, TABLE_STANDING_BYTES_MIN));
}

/* table_pins_much - whether the old pages that snapshots keep are many, relative to @used_bytes of
 * pages in use. */
static inline bool
table_pins_much(uint64_t pinned_bytes, uint64_t used_bytes)
{
    return pinned_bytes >= amount_max(used_bytes / 4, TABLE_STANDING_BYTES_MIN);
}

static inline void
table_size_add(struct table_size *size, struct table *table)
{
    struct table_stats stats;
    struct table_disk_stats disk = {0};
    table->ops->stats(table, &stats);
    if (table->ops->disk)
        table->ops->disk->stats(table, &disk);
    uint64_t changed_bytes = disk.active_bytes + disk.frozen_bytes;
    size->stream_bytes += stats.data_bytes + stats.key_count * TABLE_SIZE_BYTES_PER_KEY;
    size->old_memory_bytes += amount_less(stats.memory_bytes, stats.current_bytes + changed_bytes);
    size->change_count += stats.change_count;
    size->changed_bytes += changed_bytes;
    size->page_bytes += disk.page_bytes;
    size->file_bytes += disk.file_bytes;
    size->tree_bytes += disk.tree_bytes;
    size->unused_bytes += amount_less(disk.file_bytes, disk.used_bytes);
    size->flush_count += disk.flush_total;
    if (table->ops->disk && table->ops->disk->waste) {
        const struct table_waste waste = table->ops->disk->waste(table, &disk);
        size->waste.wants_persist |= waste.wants_persist;
        size->waste.keeps_old_file |= waste.keeps_old_file;
        size->waste.stuck_bytes += waste.stuck_bytes;
    }
}

#endif
