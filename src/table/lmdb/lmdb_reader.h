/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_LMDB_READER_H
#define TABLE_LMDB_READER_H

#include <lmdb.h>

#include "table/cold.h"

/* Reads of the base that foresee their misses (table/cold.h). All of this runs on the shard. */

struct lmdb_table;
struct lmdb_view;

/* A run of adjacent pages, which is either one page of the tree or all pages of one value. */
struct lmdb_run {
    uint64_t first, count;
};

/* How a snapshot, or the current version, handles misses. A zeroed reader blocks. */
struct lmdb_reader {
    enum table_miss on_miss;
    struct lmdb_run *wanted;
    size_t wanted_count, wanted_capacity;
    uint64_t wanted_page_count;
    /* Counts of misses, indexed by a hash of the collection and of the missing page's parent. It
     * may be NULL. */
    struct lmdb_misses {
        uint8_t count, collection;
    } * miss_counts;
    /* The highest of those counts since the last miss in another collection. */
    struct lmdb_misses most_misses;
};

/* The state of one lookup or cursor. */
struct lmdb_access {
    struct lmdb_table *table;
    struct lmdb_view *view;
    struct lmdb_reader *reader;
    uint32_t ahead_count; /* how many pages a cursor last read ahead */
    bool has_stepped;
    MDB_val collection; /* during a lookup in a collection, the prefix of its LMDB keys */
};

/* ---- lmdb_reach.c: call these before the matching LMDB call. Each returns 0 or -SKEIN_EAGAIN, and
 * may suspend if the reader waits. ---- */
int lmdb_reach_seek(struct lmdb_access *access, MDB_val at) SKEIN_MUST_CHECK;
/* lmdb_reach_next - call this before advancing a cursor. @current is the key exactly as the cursor
 * returned it. */
int lmdb_reach_next(struct lmdb_access *access, MDB_val current) SKEIN_MUST_CHECK;
int lmdb_reach_value(struct lmdb_access *access, MDB_val at, MDB_val stored) SKEIN_MUST_CHECK;
/* lmdb_reach_entry - call this before lmdb_find. It may also return 1, which means that it has
 * found the entry itself and lmdb_find is not needed. */
int lmdb_reach_entry(struct lmdb_access *access, struct bytes key,
                     MDB_val *out_stored) SKEIN_MUST_CHECK;
/* lmdb_forget_found - drop the view's cache of found nodes. Call it before the view's transaction
 * ends. */
void lmdb_forget_found(struct lmdb_view *view);
/* lmdb_has_own_pages - whether a value lies outside its leaf. */
bool lmdb_has_own_pages(const struct lmdb_view *view, MDB_val stored);

/* ---- lmdb_warm.c ---- */
/* lmdb_fetch - read the wanted runs on a helper thread, and return their number. */
size_t lmdb_fetch(struct lmdb_access *access);
/* lmdb_fetch_blocking - start reading the wanted runs without waiting, because the caller is about
 * to block on one of them. */
void lmdb_fetch_blocking(struct lmdb_access *access);
void lmdb_reader_deinit(struct lmdb_reader *reader);
void lmdb_on_miss(struct table *base, struct table_snapshot *snapshot, enum table_miss miss);
size_t lmdb_snapshot_fetch(struct table_snapshot *snapshot);
void lmdb_warming_end(struct lmdb_table *table);

/* ---- lmdb_resident.c: which pages are in memory ---- */
/* A page that was just used is assumed to stay in memory for this long, because the kernel evicts
 * such pages last. */
#define LMDB_SEEN_NS UINT64_C(100000000)
struct lmdb_residence {
    const void **seen; /* The first pages of runs that were in memory a moment ago; may be NULL. */
    uint64_t seen_until_ns;
    uint64_t next_sample_ns, sample_count;
    /* A simulated table with this callback has a model of the page cache. Without it, the table
     * never misses. */
    struct table_cold_judge *judge;
    uint8_t *absent; /* a flag for each page */
    uint64_t absent_count;
};
bool lmdb_is_resident(struct lmdb_table *table, const struct lmdb_view *view, struct lmdb_run run);
void lmdb_note_fetched(struct lmdb_table *table, const struct lmdb_view *view, struct lmdb_run run);
/* lmdb_sample_is_cold - check, at intervals, whether a part of the file is not in memory. */
bool lmdb_sample_is_cold(struct lmdb_table *table);
void lmdb_residence_deinit(struct lmdb_residence *residence);
/* These functions control the simulated page cache. lmdb_model_evict drops all pages, and
 * lmdb_model_forget treats all pages as present. */
void lmdb_model_evict(struct lmdb_table *table);
void lmdb_model_forget(struct lmdb_table *table);

#endif
