/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TABLE_H
#define SKEIN_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/bytes.h"
#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * An ordered table of keys and values with snapshots in constant time, in memory or on disk. It is
 * made to hold the state of a replicated state machine, and the store keeps its data in it.
 *
 *     rc = skein_table_open(&table, NULL, why);
 *     rc = skein_table_put(table, "fig", 3, skein_bytes_static("ripe", 4));
 *
 *     struct skein_table *snapshot = skein_table_snapshot(table);
 *     struct skein_table_cursor *cursor = skein_table_cursor_open(snapshot, "f", 1);
 *     while ((rc = skein_table_cursor_next(cursor, &key, &value)) == 0)
 *         ...                                    may suspend, while others change the table
 *     skein_table_cursor_close(cursor);
 *     skein_table_close(snapshot);
 *
 * Keys are ordered as by memcmp, with a prefix before its extensions. Keys and values may be empty.
 * A table belongs to the shard that opened it. Only the calls that say so suspend, so the others
 * may be made in a state machine's apply and query.
 *
 * A table on disk collects changes in memory until skein_table_persist writes them. Any call that
 * reads or changes an entry can fail with a *storage error*, and has then changed nothing:
 * -SKEIN_ENOMEM, and on disk also -SKEIN_ECORRUPT or -errno.
 *
 * A state machine that has only `apply` and `query` gets a table as its state (skein/replica.h).
 * There the node deals with all errors itself. A change fails with -SKEIN_EINVALID in a query, or
 * outside the command's hash slot. If a change fails in `apply`, the whole command is undone, and
 * its caller gets the error. See docs/library/tables.md.
 */

struct skein_table;
struct skein_table_cursor;
struct skein_sink;
struct skein_source;

#define SKEIN_TABLE_KEY_BYTES_MAX ((64u << 10) + 64)
#define SKEIN_TABLE_VALUE_BYTES_MAX ((512u << 20) + 8)
#define SKEIN_TABLE_NOTE_BYTES_MAX (256u << 20)

struct skein_table_options {
    /* The directory of a table in LMDB, created if its parent exists. NULL: a table in memory. */
    const char *dir;
    /* On disk: with this much memory in changes, a persist is due; default 64 MiB. */
    uint64_t buffer_bytes;
    uint64_t reserved[4];
};

#define SKEIN_TABLE_OPTIONS_INIT \
    {                            \
        NULL, 0, SKEIN_ZEROED    \
    }

/*
 * skein_table_open - open an empty table in memory, or the table in @options->dir as it was last
 * persisted. @options may be NULL. With a directory it suspends.
 * **Returns** 0; -SKEIN_ECORRUPT; -SKEIN_EFORMAT if a later release wrote the table; -SKEIN_EBUSY
 * if it is open elsewhere; -ENOTSUP if libskein-lmdb is missing; -errno.
 */
int skein_table_open(struct skein_table **out_table, const struct skein_table_options *options,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_table_close - close a table or a snapshot, after its cursors and snapshots. Changes that
 * were not persisted are dropped. @table may be NULL.
 */
void skein_table_close(struct skein_table *table);

/* ---- entries ---- */

/*
 * skein_table_get - get a reference to a key's value, which outlives any change and the table.
 * Release it with skein_bytes_unref.
 * **Returns** 0; -SKEIN_ENOTFOUND; a storage error.
 */
int skein_table_get(struct skein_table *table, const void *key, size_t key_bytes,
                    struct skein_bytes *out_value) SKEIN_MUST_CHECK;

/*
 * skein_table_put - insert or replace an entry. The caller keeps its reference to @value. The table
 * shares a large value that fills most of its buffer, and copies any other, so a view from
 * skein_bytes_static need only last for the call.
 * **Returns** 0; -SKEIN_ETOOBIG if the key or the value exceeds its limit; a storage error.
 */
int skein_table_put(struct skein_table *table, const void *key, size_t key_bytes,
                    struct skein_bytes value) SKEIN_MUST_CHECK;

/*
 * skein_table_read - copy the first @count bytes of a key's value to @data, which stays as it is if
 * the key is missing. **Returns** the value's whole length; an error of skein_table_get.
 */
int skein_table_read(struct skein_table *table, const void *key, size_t key_bytes, void *data,
                     size_t count);

/* skein_table_write - skein_table_put for a copy of @count bytes. **Returns** the same. */
int skein_table_write(struct skein_table *table, const void *key, size_t key_bytes,
                      const void *data, size_t count);

/* skein_table_remove - remove an entry. **Returns** 0; -SKEIN_ENOTFOUND; a storage error. */
int skein_table_remove(struct skein_table *table, const void *key,
                       size_t key_bytes) SKEIN_MUST_CHECK;

/* skein_table_clear - remove all entries in constant time. Later calls free them in steps. */
void skein_table_clear(struct skein_table *table);

/* Only the first two are the same on every node, so apply must not depend on the others. */
struct skein_table_stats {
    uint64_t key_count;
    uint64_t data_bytes;   /* the lengths of all keys and values */
    uint64_t memory_bytes; /* on the heap, including what only snapshots hold */
    uint64_t file_bytes;   /* on disk */
    uint64_t used_bytes;   /* of file_bytes; the rest will be reused */
    uint64_t reserved[8];
};

/* skein_table_stats - get the sizes in constant time. A snapshot has those of its instant. */
void skein_table_stats(struct skein_table *table, struct skein_table_stats *out_stats);

/* ---- snapshots and cursors ---- */

/*
 * skein_table_snapshot - get a read-only table with the present contents of @table, which must not
 * be a snapshot itself. It serves get, stats and cursors. Until skein_table_close, it keeps the
 * memory and disk space of entries that are replaced meanwhile.
 *
 * A table in memory compacts itself only while no snapshot or cursor is open. On disk, the open
 * snapshots may span at most 1,000 calls of skein_table_persist.
 *
 * **Returns** the snapshot, never NULL.
 */
struct skein_table *skein_table_snapshot(struct skein_table *table) SKEIN_MUST_CHECK;

/*
 * skein_table_cursor_open - open a cursor before the first key that is not less than @key. Unless
 * @table is a snapshot, any change or persist invalidates the cursor until its next seek.
 * **Returns** the cursor, never NULL.
 */
struct skein_table_cursor *skein_table_cursor_open(struct skein_table *table, const void *key,
                                                   size_t key_bytes) SKEIN_MUST_CHECK;

/* skein_table_cursor_seek - move before the first key that is not less than @key. */
void skein_table_cursor_seek(struct skein_table_cursor *cursor, const void *key, size_t key_bytes);

/*
 * skein_table_cursor_next - get the next entry in ascending order. The views hold no reference, and
 * last until the cursor is next used or invalidated. Copy them before passing them to a change.
 * @out_value may be NULL, and a large value is then neither read from the disk nor checked. On disk
 * a cursor reads ahead, and increases the amount as it advances.
 * **Returns** 0; -SKEIN_ENOTFOUND at the end; a storage error.
 */
int skein_table_cursor_next(struct skein_table_cursor *cursor, struct skein_bytes *out_key,
                            struct skein_bytes *out_value) SKEIN_MUST_CHECK;

/* skein_table_cursor_close - close a cursor, valid or not. @cursor may be NULL. */
void skein_table_cursor_close(struct skein_table_cursor *cursor);

/* ---- checkpoints (skein/replica.h) ---- */

/*
 * skein_table_save - in snapshot_save, write the table as it is at the call. May suspend. Every
 * kind of table writes the same bytes, and they mark their own end, so other data may follow. A
 * table that was opened with the machine holds up no command, unless the snapshot has more than
 * SKEIN_SINK_HELD_BYTES beside its tables.
 * **Returns** 0; an error of skein_sink_put; a storage error.
 */
int skein_table_save(struct skein_table *table, struct skein_sink *sink) SKEIN_MUST_CHECK;

/*
 * skein_table_load - in snapshot_load, replace all entries with what skein_table_save wrote.
 * Suspends, so other fibers can see a part of them, except through earlier snapshots. A table in
 * LMDB needs bounded memory for this. After a failure the table is empty.
 * **Returns** 0; -SKEIN_ECORRUPT; an error of skein_source_get; a storage error.
 */
int skein_table_load(struct skein_table *table, struct skein_source *source) SKEIN_MUST_CHECK;

/* ---- tables on disk ---- */

/*
 * skein_table_persist - make the table durable as it is at the call, atomically with @note, which
 * says how far the state machine has applied. After a crash the table has the entries and the note
 * of the last persist that returned 0, or of the one under way. Suspends and ignores cancellation;
 * the table may be used meanwhile.
 * **Returns** 0; -ENOTSUP for a table in memory; -SKEIN_EBUSY during another persist;
 * -SKEIN_ETOOBIG for the note; a storage error such as -ENOSPC, after which every persist fails.
 */
int skein_table_persist(struct skein_table *table, const void *note,
                        size_t note_bytes) SKEIN_MUST_CHECK;

/*
 * skein_table_note - get the note of the last persist. Release it with skein_bytes_unref.
 * **Returns** 0; -SKEIN_ENOTFOUND if the table was never persisted; a storage error.
 */
int skein_table_note(struct skein_table *table, struct skein_bytes *out_note) SKEIN_MUST_CHECK;

/*
 * skein_table_throttle - call this between batches of changes. It suspends for a few milliseconds
 * if they come faster than a running persist writes.
 * **Returns** 1 if a persist is due; 0; the error of an earlier persist.
 */
int skein_table_throttle(struct skein_table *table) SKEIN_MUST_CHECK;

/*
 * skein_table_is_full - check whether changes should wait for the running persist. The memory that
 * they may use grows as the persist advances, up to twice buffer_bytes, so ask again soon. The
 * table still accepts them.
 */
bool skein_table_is_full(struct skein_table *table);

/*
 * skein_table_warm - read these keys ahead on helper threads, so that using them next does not
 * block the shard on the disk. It suspends only if some of them are not in memory.
 */
void skein_table_warm(struct skein_table *table, const struct skein_bytes *keys, size_t key_count);

/*
 * skein_table_allow_waits - from now on, reads of this snapshot and of its cursors suspend while a
 * helper thread reads the disk, and do not block the shard. They ignore cancellation. The snapshot
 * is then of no use in apply or query.
 */
void skein_table_allow_waits(struct skein_table *table);

/*
 * skein_table_rehearse - read ahead for work that must not suspend, and whose keys are not known.
 * Unless the table seems to be all in memory, this calls @step for each index below @count, in one
 * or more passes. Each pass has a fresh copy of the table as @scratch, which takes no snapshots,
 * and whose changes are dropped. @step must have no other effects, and must close its cursors.
 *
 * Calls on @scratch may suspend, or fail with -SKEIN_EAGAIN or -SKEIN_ECANCELED. After a failure
 * the step's changes are rolled back, and the pages that all the steps lacked are fetched together.
 * Suspends.
 */
void skein_table_rehearse(struct skein_table *table,
                          void (*step)(void *arg, struct skein_table *scratch, size_t index),
                          void *arg, size_t count);

/* ---- a table of your own ---- */

/*
 * Each callback has the contract of the function with its name. Skein checks the limits and the
 * callers' mistakes first. skein/test/table.h has the conformance suite.
 */
struct skein_table_ops {
    void (*close)(void *table); /* also of a snapshot */
    int (*get)(void *table, const void *key, size_t key_bytes, struct skein_bytes *out_value);
    int (*put)(void *table, const void *key, size_t key_bytes, struct skein_bytes value);
    int (*remove)(void *table, const void *key, size_t key_bytes);
    void (*clear)(void *table);
    void (*stats)(void *table, struct skein_table_stats *out_stats); /* which is zeroed */
    /* The result is passed only to get, cursor_open and close. If this or cursor_open returns NULL,
     * reads through it fail with -SKEIN_ENOMEM. */
    void *(*snapshot)(void *table);
    void *(*cursor_open)(void *table, const void *key, size_t key_bytes);
    int (*cursor_next)(void *cursor, struct skein_bytes *out_key, struct skein_bytes *out_value);
    void (*cursor_close)(void *cursor);
    /* A table in memory leaves both NULL. */
    int (*persist)(void *table, const void *note, size_t note_bytes);
    int (*note)(void *table, struct skein_bytes *out_note);
    uint64_t reserved[8];
};

/*
 * skein_table_wrap - make a table of your @state, which skein_table_close passes to @ops->close.
 * @ops must outlive the table.
 * **Returns** the table, never NULL.
 */
struct skein_table *skein_table_wrap(const struct skein_table_ops *ops,
                                     void *state) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
