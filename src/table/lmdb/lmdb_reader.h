/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_LMDB_READER_H
#define TABLE_LMDB_READER_H

#include <lmdb.h>

#include "table/cold.h"

/* Reads of the base that foresee their misses (table/cold.h). All of this runs on the shard. */

struct lmdb_table;
struct lmdb_view;

/* Adjacent pages: one of the tree, or those of one value. */
struct lmdb_run {
    uint64_t first, count;
};

/* What a snapshot, or the current version, does about misses. Zeroed, it blocks. */
struct lmdb_reader {
    enum table_miss on_miss;
    struct lmdb_run *wanted;
    size_t wanted_count, wanted_capacity;
    uint64_t wanted_page_count;
    /* By a hash of the collection, and of the page that refers to the missing one; may be NULL. */
    struct lmdb_misses {
        uint8_t count, collection;
    } * miss_counts;
    struct lmdb_misses most_misses; /* of those, since the last miss in another collection */
};

/* One lookup or cursor. */
struct lmdb_access {
    struct lmdb_table *table;
    struct lmdb_view *view;
    struct lmdb_reader *reader;
    uint32_t ahead_count; /* of the pages that a cursor last read ahead */
    bool has_stepped;
    MDB_val collection; /* during a lookup in one: what its keys begin with in the file */
};

/* ---- lmdb_reach.c: before a call of LMDB. Each returns 0 or -SKEIN_EAGAIN, and may suspend if the
 * reader waits. ---- */
int lmdb_reach_seek(struct lmdb_access *access, MDB_val at) SKEIN_MUST_CHECK;
/* lmdb_reach_next - @current is the key as the cursor gave it. */
int lmdb_reach_next(struct lmdb_access *access, MDB_val current) SKEIN_MUST_CHECK;
int lmdb_reach_value(struct lmdb_access *access, MDB_val at, MDB_val stored) SKEIN_MUST_CHECK;
/* lmdb_reach_entry - before lmdb_find. It may also return 1 with that call's result. */
int lmdb_reach_entry(struct lmdb_access *access, struct bytes key,
                     MDB_val *out_stored) SKEIN_MUST_CHECK;
/* lmdb_forget_found - before the view's transaction ends. */
void lmdb_forget_found(struct lmdb_view *view);
/* lmdb_has_own_pages - whether a value lies outside its leaf. */
bool lmdb_has_own_pages(const struct lmdb_view *view, MDB_val stored);

/* ---- lmdb_warm.c ---- */
/* lmdb_fetch - read the wanted runs on a helper thread, and return their number. */
size_t lmdb_fetch(struct lmdb_access *access);
/* lmdb_fetch_blocking - only start reading them, because the caller is about to block on one. */
void lmdb_fetch_blocking(struct lmdb_access *access);
void lmdb_reader_deinit(struct lmdb_reader *reader);
void lmdb_on_miss(struct table *base, struct table_snapshot *snapshot, enum table_miss miss);
size_t lmdb_snapshot_fetch(struct table_snapshot *snapshot);
void lmdb_warming_end(struct lmdb_table *table);

/* ---- lmdb_resident.c: which pages are in memory ---- */
/* A page that was just used is the last that the kernel drops, so it is not asked again so soon. */
#define LMDB_SEEN_NS UINT64_C(100000000)
struct lmdb_residence {
    const void **seen; /* the first pages of runs that were there a moment ago; may be NULL */
    uint64_t seen_until_ns;
    uint64_t next_sample_ns, sample_count;
    /* A simulated table has a model of the page cache if it has a judge, and else no misses. */
    struct table_cold_judge *judge;
    uint8_t *absent; /* for each page */
    uint64_t absent_count;
};
bool lmdb_is_resident(struct lmdb_table *table, const struct lmdb_view *view, struct lmdb_run run);
void lmdb_note_fetched(struct lmdb_table *table, const struct lmdb_view *view, struct lmdb_run run);
/* lmdb_sample_is_cold - now and then, look whether a part of the file is not in memory. */
bool lmdb_sample_is_cold(struct lmdb_table *table);
void lmdb_residence_deinit(struct lmdb_residence *residence);
/* The model. lmdb_model_evict drops all pages, and lmdb_model_forget has all in memory. */
void lmdb_model_evict(struct lmdb_table *table);
void lmdb_model_forget(struct lmdb_table *table);

#endif
