/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_TABLE_H
#define TABLE_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"

/*
 * The seam of ordered tables: keys to values, ordered by the keys' bytes, with snapshots in O(1).
 * One shard, one writer. Implementations: table/memtable (in memory, copy on write), table/lmdb
 * (larger than memory). skein/table.h is its public form, with checks for a caller's mistakes.
 *
 *   put, remove ---> the current version
 *   snapshot_take -> an immutable version that lives until it is released, however the current one
 *                    goes on
 *   persist -------> the current version, durable (tables on disk)
 *
 * **Codes.** Beside the ones named at each call, get, put, remove and cursor_next may give
 * -SKEIN_ENOMEM, and on a table on disk -SKEIN_ECORRUPT (a checksum does not match) or -errno: then
 * nothing is known about the key and nothing was changed.
 */

struct table;
struct table_snapshot;
struct table_cursor;

struct table_stats {
    uint64_t key_count;
    uint64_t data_bytes;   /* keys and values */
    uint64_t memory_bytes; /* what of them is in memory, with the structure around them, old
                              versions included */
    uint64_t snapshot_count;
    uint64_t current_bytes; /* of a table in memory: about what the current version alone takes */
    uint64_t change_count;  /* rises with every put, edit, remove and clear */
};

struct table_disk_stats {
    uint64_t active_bytes; /* in memory, not yet being written */
    uint64_t frozen_bytes; /* in memory, being written */
    uint64_t file_bytes;
    uint64_t used_bytes; /* of the file; the rest is free pages */
    uint64_t tree_bytes; /* of those, without the pages of large values */
    uint64_t page_bytes; /* of new pages, that writing the changes in memory may take */
    uint64_t flush_total;
    uint64_t warm_total;      /* keys that were read ahead */
    uint64_t slow_read_total; /* reads that held the shard up */
};

/* What becomes of the free pages in a table's file. */
struct table_waste {
    bool wants_persist;   /* which would give them back */
    bool keeps_old_file;  /* the file has shrunk, but a snapshot still reads the larger one */
    uint64_t stuck_bytes; /* they are most of the file, and the table cannot give them back */
};

/* What a table that keeps itself on disk can do in addition. Each suspends the fiber, unless it
 * says that it does not. */
struct table_disk_ops {
    /*
     * persist - make the version as it is at the call durable, and @note with it, in one step:
     * after a crash the table holds exactly the version and the note of the last persist that
     * returned 0, or of the one that was in progress. The table may be used and changed meanwhile.
     * One at a time. A failure is permanent: the table takes no further persist.
     */
    int (*persist)(struct table *table, struct bytes note); /* borrowed */
    /*
     * relieve - to be called now and then between changes: keeps what is in memory within twice its
     * limit. While a table is filled after a clear, moves a part of it to the disk, which counts
     * for nothing before a persist; while a persist is in progress, takes the time that holds the
     * changes back. **Returns** 1: a persist is wanted soon; 0; a persist's code.
     */
    int (*relieve)(struct table *table);
    /* slow_down - in place of relieve, where others wait for who changes the table: when more than
     * the limit is in memory and a persist is in progress, takes some milliseconds. Returns as
     * relieve does. */
    int (*slow_down)(struct table *table);
    /* is_full - changes are to wait for the running persist, whose progress raises the
     * limit to twice itself. Does not suspend. */
    bool (*is_full)(const struct table *table);
    /* is_cold - reads have waited for the disk lately: it is worth warming. Does not suspend. */
    bool (*is_cold)(const struct table *table);
    /* warm - read these keys' values, so that a get which follows soon does not wait for the disk.
     * A help: nothing depends on it. */
    void (*warm)(struct table *table, const struct bytes *keys, size_t key_count);
    /* warm_from - the same for what a cursor gives next behind @key, about @count bytes. */
    void (*warm_from)(struct table *table, struct bytes key, uint64_t count);
    /* note - of the last persist, of an earlier process, too. **Ownership**: bytes_unref. Does not
     * suspend. 0; -SKEIN_ENOTFOUND: there was none, and the table was empty. */
    int (*note)(struct table *table, struct bytes *out_note);
    /* stats - does not suspend. */
    void (*stats)(struct table *table, struct table_disk_stats *out_stats);
    /* waste - @stats are the present ones. Does not suspend. NULL: the file never shrinks. */
    struct table_waste (*waste)(struct table *table, const struct table_disk_stats *stats);
};

struct table_ops {
    const char *name;
    const struct table_disk_ops *disk; /* NULL: in memory only */
    void (*close)(struct table *table);
    /* get - a reference to the value; @out_value untouched when absent. 0 or -SKEIN_ENOTFOUND. */
    int (*get)(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value);
    /* put - insert or replace. Takes a reference of its own to @value; the key is copied. 0. */
    int (*put)(struct table *table, const void *key, size_t key_bytes, struct bytes value);
    /*
     * prefetch - these keys are looked up next: begin to bring what is on the way to them into the
     * processor's caches, for all of them at once. A key may be cut short: how it begins is what
     * counts. A help: nothing depends on it. NULL: there is nothing to gain.
     */
    void (*prefetch)(struct table *table, const struct bytes *keys, size_t key_count);
    /*
     * edit - make an existing value writable, and cut or extend it to @value_bytes; the
     * new bytes are undefined. *@out_data is valid until the next call on the table. Amortised
     * O(1), because the value is copied only if a reader or a snapshot shares it. 0 or
     * -SKEIN_ENOTFOUND. NULL: use put.
     */
    int (*edit)(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
                uint8_t **out_data);
    /*
     * peek - the value where it lies, which the caller may change until the next put, remove, clear
     * or snapshot, or edit of this key. Returns NULL if the key is absent, if a reader or a
     * snapshot shares the value, or for reasons of the table's own; get and put work then. NULL:
     * the table has to know of every change. If a table has peek, what edit returns stays valid
     * until that key is written, the table is cleared, or a snapshot is taken.
     */
    uint8_t *(*peek)(struct table *table, const void *key, size_t key_bytes,
                     size_t *out_value_bytes);
    /* preserve - these bytes of the value from the last edit are about to change. Only a table
     * that can take changes back has it. */
    void (*preserve)(struct table *table, const uint8_t *data, size_t offset, size_t count);
    /* remove - 0 or -SKEIN_ENOTFOUND. */
    int (*remove)(struct table *table, const void *key, size_t key_bytes);
    /* clear - remove every key. O(1) for the caller; memory is given back in steps. */
    void (*clear)(struct table *table);
    void (*stats)(struct table *table, struct table_stats *out_stats);
    struct table_snapshot *(*snapshot_take)(struct table *table);
    void (*snapshot_release)(struct table_snapshot *snapshot);
    uint64_t (*snapshot_key_count)(const struct table_snapshot *snapshot);
    int (*snapshot_get)(struct table_snapshot *snapshot, const void *key, size_t key_bytes,
                        struct bytes *out_value);
    /* cursor_open - at the first key >= @key of @snapshot, or (NULL) of the current version; a
     * cursor on the current version is valid only until the next put, remove or clear. */
    struct table_cursor *(*cursor_open)(struct table *table, struct table_snapshot *snapshot,
                                        const void *key, size_t key_bytes);
    /* cursor_next - 0 and borrowed views valid until the next call on the cursor, or
     * -SKEIN_ENOTFOUND at the end. After another code the cursor is of no use any more. */
    int (*cursor_next)(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value);
    void (*cursor_close)(struct table_cursor *cursor);
    /* cursor_drain - at the first key of @snapshot, for its last reader. The table frees the old
     * versions behind the cursor, so no other cursor may be opened on @snapshot afterwards. It is
     * still to be released. NULL: use cursor_open. */
    struct table_cursor *(*cursor_drain)(struct table_snapshot *snapshot);
    /* append - as put, for a key that is above all in the table. NULL: use put. */
    int (*append)(struct table *table, const void *key, size_t key_bytes, struct bytes value);
};

/* Every implementation begins with this. */
struct table {
    const struct table_ops *ops;
};

/* Limits of the seam. */
/* A user's 64 KiB and room for what the machine puts before it. */
#define TABLE_KEY_BYTES_MAX ((64u << 10) + 64)
#define TABLE_VALUE_BYTES_MAX ((512u << 20) + 8)

/* table_memtable_open - the in-memory copy-on-write ordered table. */
int table_memtable_open(struct table **out_table) SKEIN_MUST_CHECK;
/* table_memtable_reclaim - of one in memory: free at most @node_count nodes that nobody refers to
 * any more, of 64 keys each. Returns whether there are more. */
bool table_memtable_reclaim(struct table *table, size_t node_count);

#endif
