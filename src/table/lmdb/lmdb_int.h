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
 * The inside of table/lmdb, shared by its files.
 *
 * **Spaces.** Everything in LMDB's one tree has a key that begins with the number of a space, eight
 * bytes, big-endian. A table is one space, its root; clearing it is taking another number.
 *
 *     space 0, 'T'                       the table's record
 *     space 0, 'N'                       the note of the last persist
 *     space 1, space number              a space nobody needs: its entries are removed in pieces
 *     space n, up to 480 bytes           an entry: CRC | value
 *     space n, 480 bytes, one zero byte  a link: CRC | number of the space of all longer keys that
 *                                        begin with these 480 bytes
 *
 * So a key of any length is found in (length / 480) steps, and the order of LMDB's keys, walked
 * with the links, is the order of the keys themselves: a link stands right behind the key that is
 * its 480 bytes, and before everything that is larger.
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
/* lmdb_code - what LMDB returned as our code. -SKEIN_ETOOBIG: the map is full. */
int lmdb_code(int rc);
/* lmdb_key_of - a key of @space, in @to. */
MDB_val lmdb_key_of(struct space_key *to, uint64_t space, const void *segment, size_t segment_bytes,
                    bool is_link);
bool lmdb_key_is_of(MDB_val key, uint64_t space);
bool lmdb_key_is_link(MDB_val key);
/* lmdb_entry_check - @key: the whole one, not the space's. -SKEIN_ECORRUPT. */
int lmdb_entry_check(struct bytes key, MDB_val stored, struct bytes *out_value) SKEIN_MUST_CHECK;
/* lmdb_link_check - @key: the link's, with its space. */
int lmdb_link_check(MDB_val key, MDB_val stored, uint64_t *out_space) SKEIN_MUST_CHECK;
int lmdb_entry_write(MDB_cursor *cursor, MDB_val at, struct bytes key,
                     struct bytes value) SKEIN_MUST_CHECK;
/* lmdb_find - the entry of @key as it is stored, without reading its value. */
int lmdb_find(MDB_txn *txn, MDB_dbi dbi, uint64_t root, struct bytes key,
              MDB_val *out_stored) SKEIN_MUST_CHECK;
/* lmdb_get - a view into the map, checked. 0, -SKEIN_ENOTFOUND, -SKEIN_ECORRUPT, -errno. */
int lmdb_get(MDB_txn *txn, MDB_dbi dbi, uint64_t root, struct bytes key,
             struct bytes *out_value) SKEIN_MUST_CHECK;
/* lmdb_put, lmdb_remove - in a write transaction. @next_space: the next number that is free.
 * lmdb_remove: -SKEIN_ENOTFOUND is possible. */
int lmdb_put(MDB_cursor *cursor, uint64_t root, struct bytes key, struct bytes value,
             uint64_t *next_space) SKEIN_MUST_CHECK;
int lmdb_remove(MDB_cursor *cursor, uint64_t root, struct bytes key) SKEIN_MUST_CHECK;
/* lmdb_discard - the space is not needed any more. */
int lmdb_discard(MDB_cursor *cursor, uint64_t space) SKEIN_MUST_CHECK;
/* lmdb_sweep - remove at most @count_max entries of discarded spaces. */
int lmdb_sweep(MDB_cursor *cursor, uint64_t count_max) SKEIN_MUST_CHECK;

/* ---- lmdb_walk.c: a root's entries in order ---- */
struct lmdb_walk {
    MDB_cursor *cursor;
    uint64_t spaces[SPACE_DEPTH_MAX];
    size_t depth;
    uint8_t *key; /* depth * SEGMENT_BYTES bytes of the way, then the entry's own */
    struct bytes at_key, at_value;
    MDB_val own_key, stored;    /* of the entry, as LMDB has it */
    struct lmdb_access *access; /* may be NULL */
    int rc; /* 0: at_* are the entry; -SKEIN_ENOTFOUND: the end; else it failed */
};
/* lmdb_walk_open - at the first entry >= @key. @root: 0: there is nothing. */
void lmdb_walk_open(struct lmdb_walk *walk, MDB_txn *txn, MDB_dbi dbi, uint64_t root,
                    struct bytes key);
/* lmdb_walk_open_with - the same on the shard, where a miss does what @access says. That is
 * borrowed. A value with pages of its own has no data until lmdb_walk_read, which returns rc. */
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
/* lmdb_pages_of - @txn must be the newest, and no write transaction may be running. */
struct lmdb_pages lmdb_pages_of(MDB_txn *txn, MDB_dbi dbi);
/* lmdb_page_of - the page on the way to @key at @depth, from 1, without touching it; or NULL. */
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
    /* A read-only environment has no locks. Once the table has left it, the view owns it, and this
     * transaction keeps the writer from reusing the view's pages. Otherwise NULL. */
    MDB_txn *pin;
    uint64_t root; /* 0: empty */
    struct lmdb_pages pages;
    struct lmdb_checked *checked; /* lmdb_large.c; may be NULL */
    struct lmdb_found *found;     /* lmdb_reach.c; may be NULL */
    struct skein_list link;       /* lmdb_table.views */
};

/* What was put and what was removed: no key is in both. */
struct lmdb_level {
    struct lmdb_table *table;
    uint32_t refs; /* 0: retired, and freed in steps */
    bool hides;    /* everything below it was cleared */
    struct table *puts;
    struct table *removed;
    struct table_gaps gaps; /* in what lies below it */
    struct skein_list link; /* lmdb_table.levels */
};

/* The record in space 0. */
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

/* What lmdb_waste.c remembers. */
struct lmdb_waste {
    uint64_t base_bytes, note_bytes; /* the rows that the file holds, and its note */
    uint64_t pinned_bytes;           /* free pages by which snapshots have made it grow */
    bool is_pinned;                  /* the running flush has met such a snapshot */
    /* The free pages that flushes cycle through, when a flush last did, and how long it counts. */
    uint64_t working_bytes, working_ns, working_until_ns;
    /* The last copy: its rows, its time, and the pause after it. */
    uint64_t copied_bytes, copied_ns, pause_ns;
    uint64_t retry_ns;
    enum lmdb_copy_outcome outcome; /* of the last attempt */
};

struct lmdb_table {
    struct table base;
    char *dir;
    struct backend *simulator; /* which has the file; NULL outside a simulation */
    bool locks, lends;
    struct table_lmdb_collections collections;
    int lock_file; /* or -1 */
    MDB_env *env;
    bool read_only; /* for table_lmdb_verify, and between the flushes if it saves memory */
    bool saves_memory;
    MDB_dbi dbi;
    uint64_t map_bytes;
    bool has_share; /* of the address space; it counts among the open tables */
    uint64_t memory_bytes_max;

    struct lmdb_level *active;
    struct lmdb_level *frozen; /* NULL: nothing is being written */
    struct lmdb_view *view;
    struct skein_list levels; /* those that snapshots hold, too, and those that are being freed */
    uint32_t retired_count;
    struct skein_list views;
    uint64_t view_count;
    uint64_t key_count, data_bytes; /* of the current version */
    uint64_t change_count;
    uint64_t persisted_root;  /* the record's; another than the view's: a load is in progress */
    struct lmdb_rows flushed; /* the counts of the running flush, or else of the base */
    struct lmdb_waste waste;
    MDB_env *replaced_env; /* of the file before it shrank, while views may read it; or NULL */

    bool writing;
    double progress;    /* of that, from 0 to 1; 1 if it is one transaction */
    bool persist_waits; /* until it is over: nothing may be changed before it has what it is for */
    struct skein_waitq written;
    int failure;
    uint64_t snapshot_count, cursor_count;
    uint64_t version; /* a cursor on the current version notices that it has become invalid */
    struct lmdb_reader reader; /* of the current version */
    struct lmdb_residence residence;
    uint64_t slow_until_ns;
    uint64_t disk_reads;    /* the shard's lmdb_disk_reads at the last slow read */
    uint32_t warming_count; /* readers that will soon let go of their views */
    struct skein_waitq warmed;
    bool growing; /* the map waits for them */
    struct table_disk_stats counts;
};

struct table_snapshot {
    struct lmdb_table *table;
    struct lmdb_view *view;
    struct lmdb_level *active, *frozen;
    bool hides;                            /* active did, then */
    struct table_snapshot *puts, *removed; /* of active */
    uint64_t key_count, change_count;
    struct lmdb_reader reader;
    bool is_brief; /* it counts in warming_count */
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
/* lmdb_env_begin_writing, _end_writing - around a flush; see table_lmdb_save_memory. */
int lmdb_env_begin_writing(struct lmdb_table *table) SKEIN_MUST_CHECK;
void lmdb_env_end_writing(struct lmdb_table *table);
/* lmdb_record_read - a table without one: zeros and next_space. */
int lmdb_record_read(MDB_txn *txn, MDB_dbi dbi, struct lmdb_record *out_record) SKEIN_MUST_CHECK;
int lmdb_record_write(MDB_cursor *cursor, const struct lmdb_record *record) SKEIN_MUST_CHECK;
int lmdb_note_write(MDB_cursor *cursor, struct bytes note) SKEIN_MUST_CHECK;
int lmdb_note_read(struct lmdb_table *table, struct bytes *out_note) SKEIN_MUST_CHECK;
/* lmdb_view_renew - the table reads @root of what is committed now. */
int lmdb_view_renew(struct lmdb_table *table, uint64_t root) SKEIN_MUST_CHECK;
struct lmdb_view *lmdb_view_ref(struct lmdb_view *view);
void lmdb_view_unref(struct lmdb_table *table, struct lmdb_view *view);
/* lmdb_map_grow - -ENOSPC: a snapshot is held, or there is no more address space. Suspends until no
 * helper reads. */
int lmdb_map_grow(struct lmdb_table *table) SKEIN_MUST_CHECK;

/* ---- lmdb_simulated.c ---- */
/* lmdb_open_simulated - in place of mdb_env_open, and with its result. */
int lmdb_open_simulated(struct lmdb_table *table, unsigned flags) SKEIN_MUST_CHECK;

/* ---- lmdb_format.c, on any thread ---- */
/* lmdb_format_is_foreign - whether @dir has a sound file that this LMDB cannot read. It blocks, and
 * writes nothing. */
bool lmdb_format_is_foreign(const char *dir);
void lmdb_format_explain(const char *dir, char out_why[512]);

/* ---- lmdb_length.c, on any thread ---- */
/* lmdb_length_check - a file of @file_bytes has all its pages; the process would end at the first
 * read behind its end. -SKEIN_ECORRUPT: it was cut. */
int lmdb_length_check(MDB_env *env, uint64_t file_bytes) SKEIN_MUST_CHECK;

/* ---- lmdb_level.c ---- */
struct lmdb_level *lmdb_level_new(struct lmdb_table *table);
struct lmdb_level *lmdb_level_ref(struct lmdb_level *level);
void lmdb_level_unref(struct lmdb_level *level);
/* lmdb_levels_reclaim - free at most so many nodes of a level that nobody refers to any more: a
 * whole one at once would hold the shard up for a second. Returns whether there is more. */
bool lmdb_levels_reclaim(struct lmdb_table *table, size_t node_count);
uint64_t lmdb_level_memory_bytes(const struct lmdb_level *level);
/* lmdb_level_is_empty - nothing was changed in it. */
bool lmdb_level_is_empty(const struct lmdb_level *level);

/* A level's puts and then its removals. The shard opens and closes it, and any thread may read. */
struct lmdb_changes {
    const struct table_ops *ops;
    struct table_cursor *puts, *removed;
};
struct lmdb_change {
    struct bytes key;   /* valid as long as the level */
    struct bytes value; /* valid until the next change is read */
    bool is_removal;
    bool may_be_absent; /* it is a removal that has not looked at the base */
};
struct lmdb_changes lmdb_changes_open(const struct lmdb_level *level);
/* lmdb_changes_next - there must be one. */
struct lmdb_change lmdb_changes_next(struct lmdb_changes *changes);
void lmdb_changes_close(struct lmdb_changes *changes);

/* ---- lmdb_journal.c ---- */
/* A row fills one page of 4 KiB. A longer one would need adjacent free pages, which are rare. */
#define JOURNAL_ROW_BYTES (4096u - 16 - ENTRY_CRC_BYTES)
/* lmdb_journal_write - append @count changes to @space, which has *@row_count rows. */
int lmdb_journal_write(MDB_cursor *cursor, uint64_t space, uint64_t *row_count,
                       struct lmdb_changes *changes, uint64_t count, bool is_last) SKEIN_MUST_CHECK;
/* lmdb_journal_drop - remove the rows from @first up to @end. */
int lmdb_journal_drop(MDB_cursor *cursor, uint64_t space, uint64_t first,
                      uint64_t end) SKEIN_MUST_CHECK;
/* lmdb_journal_replay - make the changes in @space again, in the active level. Suspends. */
int lmdb_journal_replay(struct lmdb_table *table, uint64_t space) SKEIN_MUST_CHECK;

/* ---- lmdb_write.c ---- */
/* lmdb_write - write the frozen level, if any, with `flushed` as counts. Without a @note, it is
 * part of a load. It makes the data grow by @added_bytes. *@out_root is the space that has it.
 * Suspends. */
int lmdb_write(struct lmdb_table *table, const struct bytes *note, uint64_t added_bytes,
               uint64_t *out_root) SKEIN_MUST_CHECK;

/* ---- lmdb_flush.c ---- */
int lmdb_persist(struct table *base, struct bytes note);
int lmdb_relieve(struct table *base);
int lmdb_slow_down(struct table *base);
bool lmdb_is_full(const struct table *base);

/* ---- lmdb_warm.c ---- */
/* How long a slow read makes reading ahead worth its while. */
#define LMDB_SLOW_FOR_NS UINT64_C(10000000000)
bool lmdb_is_cold(const struct table *base);
void lmdb_warm(struct table *base, const struct bytes *keys, size_t key_count);
void lmdb_warm_from(struct table *base, struct bytes key, uint64_t count);
/* lmdb_read_begin, _end - around a read of the base on the shard. */
uint64_t lmdb_read_begin(void);
void lmdb_read_end(struct lmdb_table *table, uint64_t begun_ns);

/* ---- lmdb_cursor.c ---- */
struct table_cursor *lmdb_cursor_open(struct table *base, struct table_snapshot *snapshot,
                                      const void *key, size_t key_bytes);
int lmdb_cursor_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value);
void lmdb_cursor_skip_values(struct table_cursor *cursor, bool skips);
void lmdb_cursor_close(struct table_cursor *cursor);

/* ---- lmdb_large.c, for a table that lends ---- */
#define LMDB_LARGE_BYTES ((size_t)16 << 10)
/* lmdb_large_check - lmdb_entry_check, unless @stored has passed it a moment ago. */
int lmdb_large_check(struct lmdb_view *view, struct bytes key, MDB_val stored,
                     struct bytes *out_value) SKEIN_MUST_CHECK;
/* lmdb_large_lend - @value, which lies in the map, with a reference that keeps @view. */
struct bytes lmdb_large_lend(struct lmdb_table *table, struct lmdb_view *view, struct bytes value);

/* The pages that one step of a flush copies. */
#define LMDB_STEP_BYTES_MAX ((uint64_t)8 << 20)

/* ---- lmdb_waste.c ---- */
/* A smaller gain is not worth a copy. */
#define LMDB_GAIN_BYTES_MIN (UINT64_C(16) << 20)
/* The most data for which the file shrinks, because the copy takes the place of one flush. */
#define LMDB_COPY_BYTES_MAX (UINT64_C(512) << 20)
/* The pages that so many transactions free are waiting to be reused. */
#define LMDB_REUSE_STEPS 3u
void lmdb_waste_init(struct lmdb_table *table);
struct table_waste lmdb_waste(struct table *base, const struct table_disk_stats *stats);
/* lmdb_waste_is_due - whether the persist that has just begun is to shrink the file. If so,
 * *@out_bytes is about the size of the new one. */
bool lmdb_waste_is_due(struct lmdb_table *table, uint64_t *out_bytes);
/* lmdb_waste_note_plan - flushes like the one that begins need @bytes of free pages. */
void lmdb_waste_note_plan(struct lmdb_table *table, uint64_t bytes);
/* lmdb_waste_note_step - a transaction of a flush begins. */
void lmdb_waste_note_step(struct lmdb_table *table);
/* lmdb_waste_note_flush - a flush has ended. @before are the table's figures from its start. */
void lmdb_waste_note_flush(struct lmdb_table *table, const struct table_disk_stats *before);
void lmdb_waste_note_copy(struct lmdb_table *table, enum lmdb_copy_outcome outcome);

/* ---- lmdb_shrink.c; all but the second suspend ---- */
/* lmdb_shrink - in place of lmdb_write, if that is due: persist into a new file, which becomes the
 * table's. **Returns** 1; 0 if nothing was changed; or an error after which the table must not be
 * written. */
int lmdb_shrink(struct lmdb_table *table, struct bytes note, uint64_t *out_root) SKEIN_MUST_CHECK;
/* lmdb_shrink_can_release - whether there is a replaced file that no view reads any more. */
bool lmdb_shrink_can_release(const struct lmdb_table *table);
/* lmdb_shrink_release - free it, if so. */
void lmdb_shrink_release(struct lmdb_table *table);
/* lmdb_shrink_clean - delete what a crash has left of a copy. */
void lmdb_shrink_clean(struct lmdb_table *table);

#endif
