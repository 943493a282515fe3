/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_LMDB_TABLE_H
#define TABLE_LMDB_TABLE_H

#include "table/table.h"

/*
 * The table for data larger than memory (docs/design/storage.md).
 *
 *      put, remove          get, cursors look from the top down
 *          |                      |
 *          v                      v
 *      active level     memory: what was put and what was removed since the last freeze
 *          |  persist freezes it
 *          v
 *      frozen level     memory: is being written, nobody changes it
 *          |  transactions on a helper thread, which are atomic together (lmdb_write.c)
 *          v
 *      base             LMDB, read through one read transaction that the shard holds; a new one
 *                       takes its place after each write transaction
 *
 * A snapshot is a reference to the base's read transaction, to the frozen level, and a snapshot of
 * the active one. A read transaction keeps the pages that it can see from being reused, so the file
 * grows while a snapshot is held and much is written.
 *
 * **Checksums.** Each entry has a CRC over its key and its value, which every read verifies. So do
 * the links of long keys and the table's record. LMDB's own pages have none: damage to its tree may
 * hide an entry from get (a full scan notices that by counting), cause an error or, with bad luck,
 * crash the process.
 *
 * **Faults.** get and cursors read through a mapping: a page that is not in memory blocks the shard
 * until the disk answers, unless it was read ahead. After a slow read of the base, `warm` reads
 * ahead on a helper thread for a while. While everything is in memory, `warm` does nothing.
 */

/* Describes the keys of collections. Rows whose keys begin with the byte `kind` belong to the same
 * collection if their first `bytes` bytes are equal. A lookup in one collection does not read ahead
 * into another. */
struct table_lmdb_collections {
    uint8_t kind, bytes;
};

struct table_lmdb_options {
    const char *dir; /* created if absent */
    /* Fail with -SKEIN_EBUSY if the table is already open. Without this option, the caller must
     * rule that out. */
    bool locks;
    /* If this is set, `get` does not copy a large value. The caller must not write into such a
     * value. It must release the value soon, and before the table is closed, because the value
     * holds a read transaction. */
    bool lends;
    /* The initial size of the map, which grows as needed; 0 chooses a share of the address
     * space. */
    uint64_t map_bytes;
    /* The size below which `relieve` keeps the active level; 0 means 64 MiB. */
    uint64_t memory_bytes_max;
    struct table_lmdb_collections collections;
};

/*
 * table_lmdb_open - open the table in @options->dir, or create an empty table. After a failure,
 * @out_why has one line. **Runs on** a fiber; suspends.
 * **Returns** 0; -SKEIN_ECORRUPT; -SKEIN_EFORMAT; -errno.
 */
int table_lmdb_open(struct table **out_table, const struct table_lmdb_options *options,
                    char out_why[512]) SKEIN_MUST_CHECK;

/* table_lmdb_save_memory - from now on, keep the file open for writing only during a flush. While a
 * file is open for writing, LMDB holds 3 MiB plus the pages of its largest transaction. This is
 * meant for a tool that has many tables open, and has three restrictions. Each reopening blocks the
 * shard, the table's folder must not be renamed, and only one fiber may use the table. */
void table_lmdb_save_memory(struct table *base);

/* table_lmdb_verify - read every entry of the table in @dir, which nobody may have open, and change
 * nothing. **Returns** as table_lmdb_open. */
int table_lmdb_verify(const char *dir, char out_why[512]) SKEIN_MUST_CHECK;

/* The entry of the plug-in libskein-lmdb (core/process/plugin.h). */
struct table_lmdb_plugin {
    __typeof__(table_lmdb_open) *open;
};
extern const struct table_lmdb_plugin table_lmdb_plugin;

#endif
