/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_TABLE_H
#define TABLE_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"

/*
 * The internal interface of ordered tables, which map keys to values in the order of the keys'
 * bytes, and take snapshots in O(1). A table belongs to one shard, and has one writer.
 * Implementations: table/memtable (in memory, copy on write), table/lmdb (larger than memory).
 * skein/table.h is its public form, with checks for a caller's mistakes.
 *
 *   put, remove ---> the current version
 *   snapshot_take -> an immutable version that lives until it is released, however the current one
 *                    goes on
 *   persist -------> the current version, durable (tables on disk)
 *
 * **Codes.** In addition to the codes named at each call, get, put, remove and cursor_next may give
 * -SKEIN_ENOMEM, and on a table on disk -SKEIN_ECORRUPT (a checksum does not match) or -errno: then
 * nothing is known about the key and nothing was changed.
 */

struct table;
struct table_snapshot;
struct table_cursor;

struct table_stats {
    uint64_t key_count;
    uint64_t data_bytes; /* the total size of the keys and values */
    /* The memory in use, including the table's own structure and old versions. */
    uint64_t memory_bytes;
    uint64_t snapshot_count;
    /* For a table in memory, roughly the memory that the current version alone takes. */
    uint64_t current_bytes;
    uint64_t change_count; /* rises with every put, edit, remove and clear */
};

struct table_disk_stats {
    uint64_t active_bytes; /* changes in memory that are not being written yet */
    uint64_t frozen_bytes; /* changes in memory that are being written */
    uint64_t file_bytes;
    uint64_t used_bytes; /* the file's pages in use; the rest are free pages */
    uint64_t tree_bytes; /* used_bytes without the pages of large values */
    uint64_t page_bytes; /* the new pages that writing the changes in memory may take */
    uint64_t flush_total;
    uint64_t warm_total;      /* keys that were read ahead */
    uint64_t slow_read_total; /* reads that blocked the shard */
};

/* The status of the free pages in a table's file. */
struct table_waste {
    bool wants_persist;  /* a persist would return the free pages to the file system */
    bool keeps_old_file; /* the file has shrunk, but a snapshot still reads the old file */
    /* The size of the free pages, if they are most of the file and the table cannot return them. */
    uint64_t stuck_bytes;
};

/* The additional operations of a table on disk. Each suspends the fiber, unless its comment says
 * otherwise. */
struct table_disk_ops {
    /*
     * persist - atomically make the current version durable, together with @note. After a crash the
     * table holds exactly the version and the note of the last persist that returned 0, or of the
     * one that was in progress. The table may be used and changed meanwhile. Only one persist may
     * run at a time. A failure is permanent: the table takes no further persist.
     */
    int (*persist)(struct table *table, struct bytes note); /* @note is borrowed */
    /*
     * relieve - keep the changes in memory within twice their limit. Call it now and then between
     * changes. While a table is being filled after a clear, it moves some rows to the disk, where
     * they are not durable until a persist. While a persist is in progress, it sleeps to slow the
     * changes down. **Returns** 1 if a persist is wanted soon; 0; the error of a persist.
     */
    int (*relieve)(struct table *table);
    /* slow_down - a form of relieve that never waits long, for a writer that other work depends on.
     * It only sleeps for some milliseconds, if the changes in memory exceed the limit during a
     * persist. It returns the same values as relieve. */
    int (*slow_down)(struct table *table);
    /* is_full - whether changes must wait for the running persist. The memory limit rises to twice
     * its value as that persist progresses. Does not suspend. */
    bool (*is_full)(const struct table *table);
    /* is_cold - whether reads have recently waited for the disk, so that `warm` is worth calling.
     * Does not suspend. */
    bool (*is_cold)(const struct table *table);
    /* warm - read these keys' values, so that a get which follows soon does not wait for the disk.
     * This is only an optimization. */
    void (*warm)(struct table *table, const struct bytes *keys, size_t key_count);
    /* warm_from - like warm, for about @count bytes of the rows that a cursor would return after
     * @key. */
    void (*warm_from)(struct table *table, struct bytes key, uint64_t count);
    /* note - get the note of the last persist, even if an earlier process made it. Does not
     * suspend. **Ownership**: bytes_unref. **Returns** 0; -SKEIN_ENOTFOUND if there was no persist,
     * so that the table began empty. */
    int (*note)(struct table *table, struct bytes *out_note);
    /* stats - get the table's disk statistics. Does not suspend. */
    void (*stats)(struct table *table, struct table_disk_stats *out_stats);
    /* waste - report on the file's free pages. @stats must be current. Does not suspend. This is
     * NULL if the file never shrinks. */
    struct table_waste (*waste)(struct table *table, const struct table_disk_stats *stats);
};

struct table_ops {
    const char *name;
    const struct table_disk_ops *disk; /* NULL for a table that is only in memory */
    void (*close)(struct table *table);
    /* get - get a reference to the value of @key. Returns 0, or -SKEIN_ENOTFOUND and leaves
     * @out_value unchanged. */
    int (*get)(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value);
    /* put - insert or replace a row. It takes its own reference to @value, and copies the key.
     * Returns 0. */
    int (*put)(struct table *table, const void *key, size_t key_bytes, struct bytes value);
    /*
     * prefetch - start loading the paths to all these keys into the processor's caches, because
     * they are looked up next. A key may be truncated, since only its beginning matters. This is
     * only an optimization, and is NULL if the table has nothing to gain.
     */
    void (*prefetch)(struct table *table, const struct bytes *keys, size_t key_count);
    /*
     * edit - make an existing value writable, and cut or extend it to @value_bytes; the new bytes
     * are undefined. *@out_data is valid until the next call on the table. Amortised O(1), because
     * the value is copied only if a reader or a snapshot shares it. Returns 0 or -SKEIN_ENOTFOUND.
     * If this operation is NULL, use put.
     */
    int (*edit)(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
                uint8_t **out_data);
    /*
     * peek - return the value in place, which the caller may change until the next put, remove,
     * clear or snapshot, or edit of this key. Returns NULL if the key is absent, if a reader or a
     * snapshot shares the value, or for the table's own reasons. Use get and put in that case. The
     * operation is NULL if the table must know of every change. If a table has peek, what edit
     * returns stays valid until that key is written, the table is cleared, or a snapshot is taken.
     */
    uint8_t *(*peek)(struct table *table, const void *key, size_t key_bytes,
                     size_t *out_value_bytes);
    /* preserve - announce that these bytes of the value from the last edit are about to change.
     * Only a table that can undo changes has this operation. */
    void (*preserve)(struct table *table, const uint8_t *data, size_t offset, size_t count);
    /* remove - remove the row of @key. Returns 0 or -SKEIN_ENOTFOUND. */
    int (*remove)(struct table *table, const void *key, size_t key_bytes);
    /* clear - remove every key. O(1) for the caller; memory is given back in steps. */
    void (*clear)(struct table *table);
    void (*stats)(struct table *table, struct table_stats *out_stats);
    struct table_snapshot *(*snapshot_take)(struct table *table);
    void (*snapshot_release)(struct table_snapshot *snapshot);
    uint64_t (*snapshot_key_count)(const struct table_snapshot *snapshot);
    int (*snapshot_get)(struct table_snapshot *snapshot, const void *key, size_t key_bytes,
                        struct bytes *out_value);
    /* cursor_open - open a cursor at the first key >= @key of @snapshot, or of the current version
     * if @snapshot is NULL. A cursor on the current version is valid only until the next put,
     * remove or clear. */
    struct table_cursor *(*cursor_open)(struct table *table, struct table_snapshot *snapshot,
                                        const void *key, size_t key_bytes);
    /* cursor_next - get the next row, as borrowed views that are valid until the next call on the
     * cursor. Returns 0, or -SKEIN_ENOTFOUND at the end. After any other error the cursor is
     * unusable. */
    int (*cursor_next)(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value);
    void (*cursor_close)(struct table_cursor *cursor);
    /* cursor_drain - open a cursor at the first key of @snapshot, for the snapshot's last reader.
     * The table frees the old rows that the cursor has passed, so no other cursor may be opened on
     * @snapshot afterwards. The snapshot must still be released. If this operation is NULL, use
     * cursor_open. */
    struct table_cursor *(*cursor_drain)(struct table_snapshot *snapshot);
    /* append - like put, for a key that is above all keys in the table. If this operation is NULL,
     * use put. */
    int (*append)(struct table *table, const void *key, size_t key_bytes, struct bytes value);
};

/* Every implementation's struct begins with this struct. */
struct table {
    const struct table_ops *ops;
};

/* The limits of this interface. */
/* A key has up to 64 KiB for the user, plus space for a state machine's prefix. */
#define TABLE_KEY_BYTES_MAX ((64u << 10) + 64)
#define TABLE_VALUE_BYTES_MAX ((512u << 20) + 8)

/* table_memtable_open - open an in-memory copy-on-write ordered table. */
int table_memtable_open(struct table **out_table) SKEIN_MUST_CHECK;
/* table_memtable_reclaim - free at most @node_count unreferenced nodes, of up to 64 keys each, of a
 * table in memory. Returns whether more remain. */
bool table_memtable_reclaim(struct table *table, size_t node_count);

#endif
