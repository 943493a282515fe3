/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_LMDB_INT_H
#define TABLE_LMDB_INT_H

#include <lmdb.h>

#include "base/list.h"
#include "skein/fiber.h"
#include "table/gaps.h"
#include "table/lmdb/lmdb_reader.h"
#include "table/lmdb/lmdb_table.h"

/*
 * The internals of table/lmdb, shared by its files.
 *
 * **Spaces.** Everything in LMDB's one tree has a key that begins with the number of a space, eight
 * bytes, big-endian. A table's rows are in one space, called its root. Clearing the table switches
 * to a new space.
 *
 *     space 0, 'T'                       the table's record
 *     space 0, 'N'                       the note of the last persist
 *     space 1, space number              a space nobody needs: its entries are removed in pieces
 *     space n, up to 480 bytes           an entry: CRC | value
 *     space n, 480 bytes, one zero byte  a link: CRC | number of the space of all longer keys that
 *                                        begin with these 480 bytes
 *
 * So a key of any length is found in (length / 480) steps, and the order of LMDB's keys, walked
 * with the links, is the order of the keys themselves: a link sorts directly after the key that
 * consists of its 480 bytes, and before all larger keys.
 */

#define SPACE_RECORD 0u
#define SPACE_GARBAGE 1u
#define SPACE_FIRST 16u
#define SPACE_BYTES 8u
#define SEGMENT_BYTES 480u
#define LINK_BYTES (SEGMENT_BYTES + 1)
#define SPACE_DEPTH_MAX (TABLE_KEY_BYTES_MAX / SEGMENT_BYTES + 2)
#define ENTRY_CRC_BYTES 4u
#define NOTE_BYTES_MAX (256u << 20)

_Static_assert(SPACE_BYTES + LINK_BYTES <= 511, "what LMDB takes as a key");

/* ---- lmdb_space.c: entries of spaces, on any thread ---- */
struct space_key {
    size_t count;
    uint8_t bytes[SPACE_BYTES + LINK_BYTES];
};
/* lmdb_code - translate a result of LMDB into a Skein error code. -SKEIN_ETOOBIG means that the map
 * is full. */
int lmdb_code(int rc);
/* lmdb_key_of - build the LMDB key for @segment in @space, using @to as the buffer. */
MDB_val lmdb_key_of(struct space_key *to, uint64_t space, const void *segment, size_t segment_bytes,
                    bool is_link);
bool lmdb_key_is_of(MDB_val key, uint64_t space);
bool lmdb_key_is_link(MDB_val key);
/* lmdb_entry_check - verify an entry's CRC, and get its value. @key is the table's whole key, not
 * the LMDB key. **Returns** 0 or -SKEIN_ECORRUPT. */
int lmdb_entry_check(struct bytes key, MDB_val stored, struct bytes *out_value) SKEIN_MUST_CHECK;
/* lmdb_link_check - verify a link's CRC, and get the space that it leads to. @key is the link's
 * LMDB key, including its space number. */
int lmdb_link_check(MDB_val key, MDB_val stored, uint64_t *out_space) SKEIN_MUST_CHECK;
int lmdb_entry_write(MDB_cursor *cursor, MDB_val at, struct bytes key,
                     struct bytes value) SKEIN_MUST_CHECK;
/* lmdb_find - get the entry of @key as it is stored, without reading its value. */
int lmdb_find(MDB_txn *txn, MDB_dbi dbi, uint64_t root, struct bytes key,
              MDB_val *out_stored) SKEIN_MUST_CHECK;
/* lmdb_get - get the value of @key as a view into the map, after verifying its CRC. **Returns** 0,
 * -SKEIN_ENOTFOUND, -SKEIN_ECORRUPT or -errno. */
int lmdb_get(MDB_txn *txn, MDB_dbi dbi, uint64_t root, struct bytes key,
             struct bytes *out_value) SKEIN_MUST_CHECK;
/* lmdb_put, lmdb_remove - change a row within a write transaction. @next_space is the next unused
 * space number. lmdb_remove may return -SKEIN_ENOTFOUND. */
int lmdb_put(MDB_cursor *cursor, uint64_t root, struct bytes key, struct bytes value,
             uint64_t *next_space) SKEIN_MUST_CHECK;
int lmdb_remove(MDB_cursor *cursor, uint64_t root, struct bytes key) SKEIN_MUST_CHECK;
/* lmdb_discard - list @space as unneeded, so that lmdb_sweep removes its entries. */
int lmdb_discard(MDB_cursor *cursor, uint64_t space) SKEIN_MUST_CHECK;
/* lmdb_sweep - remove at most @count_max entries of discarded spaces. */
int lmdb_sweep(MDB_cursor *cursor, uint64_t count_max) SKEIN_MUST_CHECK;

/* ---- lmdb_walk.c: a root's entries in order ---- */
struct lmdb_walk {
    MDB_cursor *cursor;
    uint64_t spaces[SPACE_DEPTH_MAX];
    size_t depth;
    /* The entry's whole key: SEGMENT_BYTES for each link that was followed, and then the entry's
     * own bytes. */
    uint8_t *key;
    struct bytes at_key, at_value;
    MDB_val own_key, stored;    /* the entry's key and value, as LMDB stores them */
    struct lmdb_access *access; /* may be NULL */
    /* 0 if the at_* fields hold an entry; -SKEIN_ENOTFOUND at the end; otherwise an error. */
    int rc;
};
/* lmdb_walk_open - start at the first entry >= @key. If @root is 0, the walk is empty. */
void lmdb_walk_open(struct lmdb_walk *walk, MDB_txn *txn, MDB_dbi dbi, uint64_t root,
                    struct bytes key);
/* lmdb_walk_open_with - like lmdb_walk_open, but on the shard, where the borrowed @access decides
 * how a miss is handled. A value with pages of its own has no data until lmdb_walk_read is called,
 * which returns the walk's rc. */
void lmdb_walk_open_with(struct lmdb_walk *walk, struct lmdb_access *access, uint64_t root,
                         struct bytes key);
int lmdb_walk_read(struct lmdb_walk *walk) SKEIN_MUST_CHECK;
void lmdb_walk_next(struct lmdb_walk *walk);
void lmdb_walk_close(struct lmdb_walk *walk);

/* ---- lmdb_prefetch.c, on any thread ---- */
/* Where the pages of a read transaction are. It is valid while that transaction is open. */
struct lmdb_pages {
    const uint8_t *map;
    size_t page_bytes, root, last;
    unsigned depth; /* 0: unknown, so nothing is prefetched */
};
/* lmdb_pages_of - locate the pages of @txn. It must be the newest transaction, and no write
 * transaction may be running. */
struct lmdb_pages lmdb_pages_of(MDB_txn *txn, MDB_dbi dbi);
/* lmdb_page_of - return the page at @depth (counted from 1) on the path to @key, or NULL. It does
 * not touch that page. */
const void *lmdb_page_of(const struct lmdb_pages *pages, uint64_t root, struct bytes key,
                         unsigned depth);
/* lmdb_prefetch - start reading the leaves of all these keys. */
void lmdb_prefetch(const struct lmdb_pages *pages, uint64_t root, const struct bytes *keys,
                   size_t key_count);
/* lmdb_prefetch_range - start reading a part of the map. */
void lmdb_prefetch_range(const void *data, size_t count);
/* lmdb_disk_reads - roughly how many pages this thread has read from a disk. */
uint64_t lmdb_disk_reads(void);

/* ---- the table ---- */

/* A read transaction of the base. */
struct lmdb_view {
    uint32_t refs;
    MDB_txn *txn;
    /* A read-only environment has no locks, so it cannot protect its readers. Once the table has
     * reopened the file for writing, the view owns the read-only environment, and this transaction
     * in the new environment keeps the writer from reusing the view's pages. Otherwise it is
     * NULL. */
    MDB_txn *pin;
    uint64_t root; /* 0 if the base is empty */
    struct lmdb_pages pages;
    struct lmdb_checked *checked; /* recently verified values (lmdb_large.c); may be NULL */
    struct lmdb_found *found;     /* recently found nodes (lmdb_reach.c); may be NULL */
    struct skein_list link;       /* in lmdb_table.views */
};

/* A level holds changes in memory: the rows that were put and the keys that were removed. No key is
 * in both tables. */
struct lmdb_level {
    struct lmdb_table *table;
    uint32_t refs; /* at 0 the level is retired, and freed in steps */
    bool hides;    /* the table was cleared, so all lower levels are hidden */
    struct table *puts;
    struct table *removed;
    struct table_gaps gaps; /* known runs of removed rows in the lower levels */
    struct skein_list link; /* in lmdb_table.levels */
};

/* The table's metadata, which is stored in space 0. */
struct lmdb_record {
    uint64_t root;    /* 0: nothing was ever persisted, or the table was empty */
    uint64_t loading; /* a space that is being filled, and is garbage after a crash; or 0 */
    uint64_t journal; /* a space with changes that the root may still lack; or 0 */
    uint64_t next_space;
    uint64_t key_count;
    uint64_t data_bytes;
};

struct lmdb_rows {
    uint64_t key_count, data_bytes;
};

enum lmdb_copy_outcome {
    LMDB_COPY_DONE,
    LMDB_COPY_FAILED,
    LMDB_COPY_NO_ROOM,
    LMDB_COPY_AFTER_SNAPSHOTS
};

/* The state with which lmdb_waste.c decides when to shrink the file. */
struct lmdb_waste {
    uint64_t base_bytes, note_bytes; /* the size of the rows in the file, and of its note */
    uint64_t pinned_bytes;           /* the file's growth that snapshots have caused */
    bool is_pinned; /* an old snapshot keeps the running flush from reusing pages */
    /* The bytes of free pages that flushes keep reusing, the time at which a flush last needed
     * those pages, and the time until which they do not count as waste. */
    uint64_t working_bytes, working_ns, working_until_ns;
    /* The size and the time of the last copy to a smaller file, and the pause before the next
     * copy. */
    uint64_t copied_bytes, copied_ns, pause_ns;
    uint64_t retry_ns;
    enum lmdb_copy_outcome outcome; /* the outcome of the last attempt to copy */
};

struct lmdb_table {
    struct table base;
    char *dir;
    struct skein_backend *simulator; /* the simulator that owns the file, or NULL */
    bool locks, lends;
    struct table_lmdb_collections collections;
    int lock_file; /* -1 if the table is not locked */
    MDB_env *env;
    /* Set for table_lmdb_verify, and between flushes after table_lmdb_save_memory. */
    bool read_only;
    bool saves_memory;
    MDB_dbi dbi;
    uint64_t map_bytes;
    bool has_share; /* the table has a share of the address space (take_share) */
    uint64_t memory_bytes_max;

    struct lmdb_level *active;
    struct lmdb_level *frozen; /* NULL: nothing is being written */
    struct lmdb_view *view;
    /* All levels, including those that snapshots hold and those that are being freed. */
    struct skein_list levels;
    uint32_t retired_count;
    struct skein_list views;
    uint64_t view_count;
    uint64_t key_count, data_bytes; /* the counts of the current version */
    uint64_t change_count;
    /* The root in the stored record. It differs from the view's root while a load is in
     * progress. */
    uint64_t persisted_root;
    /* The row counts that the file will have after the running flush, or has now if no flush is
     * running. */
    struct lmdb_rows flushed;
    struct lmdb_waste waste;
    /* The environment of the file from before it shrank, while views may still read it; otherwise
     * NULL. */
    MDB_env *replaced_env;

    bool writing;
    /* The progress of the running flush, from 0 to 1. It is always 1 for a flush of one
     * transaction. */
    double progress;
    /* A persist is waiting for the running flush. The table must not change until that persist has
     * frozen the active level. */
    bool persist_waits;
    struct skein_waitq written;
    int failure;
    uint64_t snapshot_count, cursor_count;
    uint64_t version;          /* Incremented to invalidate the cursors on the current version. */
    struct lmdb_reader reader; /* handles the misses of the current version */
    struct lmdb_residence residence;
    uint64_t slow_until_ns;
    /* The value of lmdb_disk_reads on the shard at the last slow read. */
    uint64_t disk_reads;
    /* The number of read-aheads and dry runs in progress. Each holds a view, but releases it
     * soon. */
    uint32_t warming_count;
    struct skein_waitq warmed;
    bool growing; /* lmdb_map_grow is waiting for warming_count to reach 0 */
    struct table_disk_stats counts;
};

struct table_snapshot {
    struct lmdb_table *table;
    struct lmdb_view *view;
    struct lmdb_level *active, *frozen;
    bool hides; /* the active level's `hides` when the snapshot was taken */
    struct table_snapshot *puts, *removed; /* snapshots of the active level's tables */
    uint64_t key_count, change_count;
    struct lmdb_reader reader;
    bool is_brief; /* the snapshot is counted in warming_count */
};

static inline struct lmdb_table *
lmdb_table_of(struct table *base)
{
    return BASE_CONTAINER_OF(base, struct lmdb_table, base);
}

static inline bool
lmdb_has_readers(const struct lmdb_table *table)
{
    return table->view_count > 1 || table->view->refs > 1 || table->cursor_count > 0;
}

/* ---- lmdb_base.c: environment, views, record ---- */
int lmdb_env_open(struct lmdb_table *table, char out_why[512]) SKEIN_MUST_CHECK;
void lmdb_env_close(struct lmdb_table *table);
/* lmdb_env_begin_writing, _end_writing - call these before and after a flush. They reopen the
 * environment if table_lmdb_save_memory was called. */
int lmdb_env_begin_writing(struct lmdb_table *table) SKEIN_MUST_CHECK;
void lmdb_env_end_writing(struct lmdb_table *table);
/* lmdb_record_read - read the table's record. If there is none, all fields except next_space are
 * 0. */
int lmdb_record_read(MDB_txn *txn, MDB_dbi dbi, struct lmdb_record *out_record) SKEIN_MUST_CHECK;
int lmdb_record_write(MDB_cursor *cursor, const struct lmdb_record *record) SKEIN_MUST_CHECK;
int lmdb_note_write(MDB_cursor *cursor, struct bytes note) SKEIN_MUST_CHECK;
int lmdb_note_read(struct lmdb_table *table, struct bytes *out_note) SKEIN_MUST_CHECK;
/* lmdb_view_renew - replace the table's view by a new read transaction, which reads the space
 * @root. */
int lmdb_view_renew(struct lmdb_table *table, uint64_t root) SKEIN_MUST_CHECK;
struct lmdb_view *lmdb_view_ref(struct lmdb_view *view);
void lmdb_view_unref(struct lmdb_table *table, struct lmdb_view *view);
/* lmdb_map_grow - double the map. It suspends until no helper thread is reading. **Returns** 0;
 * -ENOSPC if a snapshot is held, or there is no more address space. */
int lmdb_map_grow(struct lmdb_table *table) SKEIN_MUST_CHECK;

/* ---- lmdb_simulated.c ---- */
/* lmdb_open_simulated - the simulator's replacement for mdb_env_open, with the same results. */
int lmdb_open_simulated(struct lmdb_table *table, unsigned flags) SKEIN_MUST_CHECK;
/* lmdb_meet_simulated_disk - before a transaction, suffer the faults of a machine of skein/sim.h.
 * Suspends. **Returns** 0, or the error of a write or a sync. */
int lmdb_meet_simulated_disk(const struct lmdb_table *table) SKEIN_MUST_CHECK;

/* ---- lmdb_format.c, on any thread ---- */
/* lmdb_format_is_foreign - whether @dir has an intact file in a format that this version of LMDB
 * cannot read. It blocks, and writes nothing. */
bool lmdb_format_is_foreign(const char *dir);
void lmdb_format_explain(const char *dir, char out_why[512]);

/* ---- lmdb_length.c, on any thread ---- */
/* lmdb_length_check - check that a file of @file_bytes has all its pages, because a read beyond its
 * end would kill the process. **Returns** -SKEIN_ECORRUPT if the file was truncated. */
int lmdb_length_check(MDB_env *env, uint64_t file_bytes) SKEIN_MUST_CHECK;

/* ---- lmdb_level.c ---- */
struct lmdb_level *lmdb_level_new(struct lmdb_table *table);
struct lmdb_level *lmdb_level_ref(struct lmdb_level *level);
void lmdb_level_unref(struct lmdb_level *level);
/* lmdb_levels_reclaim - free at most @node_count nodes of an unreferenced level, and return whether
 * more remain. Freeing a whole level at once would block the shard for a second. */
bool lmdb_levels_reclaim(struct lmdb_table *table, size_t node_count);
uint64_t lmdb_level_memory_bytes(const struct lmdb_level *level);
/* lmdb_level_is_empty - whether @level holds no change. */
bool lmdb_level_is_empty(const struct lmdb_level *level);

/* An iterator over a level's puts and then its removals. The shard opens and closes it, and any
 * thread may read. */
struct lmdb_changes {
    const struct table_ops *ops;
    struct table_cursor *puts, *removed;
};
struct lmdb_change {
    struct bytes key;   /* valid as long as the level */
    struct bytes value; /* valid until the next change is read */
    bool is_removal;
    bool may_be_absent; /* the removed key may not exist in the base */
};
struct lmdb_changes lmdb_changes_open(const struct lmdb_level *level);
/* lmdb_changes_next - return the next change. The caller must know that there is another. */
struct lmdb_change lmdb_changes_next(struct lmdb_changes *changes);
void lmdb_changes_close(struct lmdb_changes *changes);

/* ---- lmdb_journal.c ---- */
/* A journal row fills one page of 4 KiB. A longer row would need adjacent free pages, which are
 * rare. */
#define JOURNAL_ROW_BYTES (4096u - 16 - ENTRY_CRC_BYTES)
/* lmdb_journal_write - append @count changes to @space, which has *@row_count rows. */
int lmdb_journal_write(MDB_cursor *cursor, uint64_t space, uint64_t *row_count,
                       struct lmdb_changes *changes, uint64_t count, bool is_last) SKEIN_MUST_CHECK;
/* lmdb_journal_drop - remove the rows from @first up to @end. */
int lmdb_journal_drop(MDB_cursor *cursor, uint64_t space, uint64_t first,
                      uint64_t end) SKEIN_MUST_CHECK;
/* lmdb_journal_replay - apply the changes in @space to the active level. Suspends. */
int lmdb_journal_replay(struct lmdb_table *table, uint64_t space) SKEIN_MUST_CHECK;

/* ---- lmdb_write.c ---- */
/* lmdb_write - write the frozen level, if any, to the file, together with the row counts from
 * table->flushed. If @note is NULL, the write is one part of a bulk load, and a crash discards it.
 * @added_bytes is how much the table's data has grown since the previous flush. *@out_root receives
 * the space that was written to. Suspends. */
int lmdb_write(struct lmdb_table *table, const struct bytes *note, uint64_t added_bytes,
               uint64_t *out_root) SKEIN_MUST_CHECK;

/* ---- lmdb_flush.c ---- */
int lmdb_persist(struct table *base, struct bytes note);
int lmdb_relieve(struct table *base);
int lmdb_slow_down(struct table *base);
bool lmdb_is_full(const struct table *base);

/* ---- lmdb_warm.c ---- */
/* After a slow read, the table counts as cold and reads ahead for this long. */
#define LMDB_SLOW_FOR_NS UINT64_C(10000000000)
bool lmdb_is_cold(const struct table *base);
void lmdb_warm(struct table *base, const struct bytes *keys, size_t key_count);
void lmdb_warm_from(struct table *base, struct bytes key, uint64_t count);
/* lmdb_read_begin, _end - call these before and after a read of the base on the shard, to detect
 * slow reads. */
uint64_t lmdb_read_begin(void);
void lmdb_read_end(struct lmdb_table *table, uint64_t begun_ns);

/* ---- lmdb_cursor.c ---- */
struct table_cursor *lmdb_cursor_open(struct table *base, struct table_snapshot *snapshot,
                                      const void *key, size_t key_bytes);
int lmdb_cursor_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value);
void lmdb_cursor_skip_values(struct table_cursor *cursor, bool skips);
void lmdb_cursor_close(struct table_cursor *cursor);

/* ---- lmdb_large.c, for a table that lends large values instead of copying them ---- */
#define LMDB_LARGE_BYTES ((size_t)16 << 10)
/* lmdb_large_check - like lmdb_entry_check, but skip the CRC if @stored was verified a moment
 * ago. */
int lmdb_large_check(struct lmdb_view *view, struct bytes key, MDB_val stored,
                     struct bytes *out_value) SKEIN_MUST_CHECK;
/* lmdb_large_lend - return @value, which lies in the map, with a reference that keeps @view
 * open. */
struct bytes lmdb_large_lend(struct lmdb_table *table, struct lmdb_view *view, struct bytes value);

/* The limit on the size of the pages that one step of a flush copies. */
#define LMDB_STEP_BYTES_MAX ((uint64_t)8 << 20)

/* ---- lmdb_waste.c ---- */
/* The file is copied to shrink it only if that frees at least this much. */
#define LMDB_GAIN_BYTES_MIN (UINT64_C(16) << 20)
/* The file of a table with more data than this is never shrunk. Shrinking copies all the data
 * within a single flush, which would then take too long. */
#define LMDB_COPY_BYTES_MAX (UINT64_C(512) << 20)
/* LMDB cannot reuse freed pages at once. This is the number of recent transactions whose freed
 * pages are still unavailable. */
#define LMDB_REUSE_STEPS 3u
void lmdb_waste_init(struct lmdb_table *table);
struct table_waste lmdb_waste(struct table *base, const struct table_disk_stats *stats);
/* lmdb_waste_is_due - whether the persist that has just begun is to shrink the file. If so,
 * *@out_bytes is the approximate size of the new file. */
bool lmdb_waste_is_due(struct lmdb_table *table, uint64_t *out_bytes);
/* lmdb_waste_note_plan - record that flushes like the current flush need @bytes of free pages. */
void lmdb_waste_note_plan(struct lmdb_table *table, uint64_t bytes);
/* lmdb_waste_note_step - record that a transaction of a flush begins. */
void lmdb_waste_note_step(struct lmdb_table *table);
/* lmdb_waste_note_flush - record that a flush has ended. @before holds the table's figures from the
 * start of the flush. */
void lmdb_waste_note_flush(struct lmdb_table *table, const struct table_disk_stats *before);
void lmdb_waste_note_copy(struct lmdb_table *table, enum lmdb_copy_outcome outcome);

/* ---- lmdb_shrink.c; all except lmdb_shrink_can_release suspend ---- */
/* lmdb_shrink - if shrinking is due, persist into a new file that replaces the table's file,
 * instead of calling lmdb_write. **Returns** 1 if it did; 0 if nothing was changed; or an error
 * after which the table must not be written. */
int lmdb_shrink(struct lmdb_table *table, struct bytes note, uint64_t *out_root) SKEIN_MUST_CHECK;
/* lmdb_shrink_can_release - whether there is a replaced file that no view reads any more. */
bool lmdb_shrink_can_release(const struct lmdb_table *table);
/* lmdb_shrink_release - free the replaced file, if no view reads it any more. */
void lmdb_shrink_release(struct lmdb_table *table);
/* lmdb_shrink_clean - delete a partial copy that a crash has left behind. */
void lmdb_shrink_clean(struct lmdb_table *table);

#endif
