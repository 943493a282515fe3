/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_COMPACTOR_H
#define TABLE_COMPACTOR_H

#include <stdint.h>

/*
 * Compaction of long-lived tables in memory. Such a table keeps its rows in a heap of its own
 * (table/heap.h), and a timer of its shard compacts that heap in small steps.
 */

struct table;

/* table_compactor_attach - compact @table, which is from table_memtable_open, until it is closed.
 * The table must stay on this shard, and pointers from `peek` and `edit` then last only until the
 * fiber suspends. Outside a shard it does nothing. */
void table_compactor_attach(struct table *table);

/* Memory totals of all compacted tables in the process. They are 0 in a simulation, where all nodes
 * share one process. */
struct table_memory {
    uint64_t used_bytes; /* as memory_bytes in struct table_stats */
    uint64_t free_bytes; /* gaps in the heaps, which only their own tables can fill */
    /* The part of the gaps that compaction can return now. A snapshot delays compaction. */
    uint64_t reclaimable_bytes;
    /* The large gaps in growing heaps whose compaction waits for a snapshot to end. */
    uint64_t delayed_bytes;
    /* The growth, if large, that is caused by a snapshot that keeps removed rows. */
    uint64_t turnover_bytes;
};

/* The next two functions run on any thread, take constant time and do not suspend. */
struct table_memory table_memory(void);
/* table_compactor_hurry - return the reclaimable memory at full speed, starting within 10 ms. */
void table_compactor_hurry(void);

#endif
