/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_LMDB_TABLE_H
#define TABLE_LMDB_TABLE_H

#include "table/table.h"

/*
 * The table for data larger than memory (docs/design/0016-lmdb.md).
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
 * the active one. A read transaction keeps pages of its time from being used again: the file grows
 * while a snapshot is held and much is written.
 *
 * **Bytes under checksum.** Each entry has a CRC over its key and its value, checked by whatever
 * reads it; links of long keys and the table's record, too. LMDB's own pages have none: damage to
 * its tree may hide an entry from get (a cursor over everything counts and notices) or end in
 * an error, and with ill luck in a crash of the process.
 *
 * **Faults.** get and cursors read through a mapping: what is not in memory holds the shard up
 * until the disk answers, unless it was warmed before. A base read that took long is noticed, and
 * for a while warm reads ahead on a helper thread; when everything is in memory it does nothing.
 */

struct table_lmdb_options {
    const char *dir; /* created if absent */
    bool locks;      /* fail with -SKEIN_EBUSY if it is open; otherwise the caller rules that out */
    /* get does not copy a large value. The caller must not write into it, and must release it soon,
     * since it holds a read transaction; at the latest before the table is closed. */
    bool lends;
    uint64_t map_bytes;        /* of address space at first; 0: a share. Grows by itself. */
    uint64_t memory_bytes_max; /* what relieve keeps the active level below; 0: 64 MiB */
    /* Of the rows whose keys begin with `kind`, only those with the same first `bytes` belong to
     * one collection. A lookup in one collection reads no other ahead. */
    struct table_lmdb_collections {
        uint8_t kind, bytes;
    } collections;
};

/*
 * table_lmdb_open - the table in @options->dir, an empty one when there is none. @out_why: one line
 * on failure. **Runs on** a fiber; suspends.
 * **Returns** 0; -SKEIN_ECORRUPT; -SKEIN_EFORMAT; -errno.
 */
int table_lmdb_open(struct table **out_table, const struct table_lmdb_options *options,
                    char out_why[512]) SKEIN_MUST_CHECK;

/* table_lmdb_save_memory - from now on, keep the file open for writing only during a flush. LMDB
 * otherwise holds 3 MiB, and the pages of its largest transaction. This is for a tool with many
 * tables: reopening blocks the shard, the folder must keep its name, and one fiber uses the table.
 */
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
