/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_UNDO_H
#define TABLE_UNDO_H

#include "base/wire.h"
#include "table/table.h"

/*
 * An undo log holds the rows that one command has replaced, so that the command can be taken back.
 * Unlike a snapshot, it makes the table copy no nodes. It begins zeroed, and keeps its buffers from
 * one command to the next.
 */
struct table_undo {
    struct undo_step *steps;
    size_t count, capacity;
    struct wire_writer keys; /* each is followed by its value, if that is short */
    /* steps[count] is the row that was read last, and its key follows the others. */
    bool has_read;
    size_t bytes;    /* that the steps hold */
    uint64_t *slots; /* a hash table of the steps' rows, once the log is large; or NULL */
    size_t slot_count;
};

/* table_undo_note_row - call this before the row @key changes. With @is_hidden, the row counts as
 * missing. **Returns** 0, or a storage error. */
int table_undo_note_row(struct table_undo *undo, struct table *table, struct bytes key,
                        bool is_hidden) SKEIN_MUST_CHECK;
/* table_undo_note_read - the row @key has @value, or is missing if that is NULL. This saves the
 * lookup of table_undo_note_row if the same row changes next. */
void table_undo_note_read(struct table_undo *undo, const void *key, size_t key_bytes,
                          const struct bytes *value);
/* table_undo_note_clear - call this before the table is cleared. */
void table_undo_note_clear(struct table_undo *undo, struct table *table);

/* table_undo_revert - take back all noted changes, and empty the log.
 * **Returns** 0, or a storage error, after which the table has some of them. */
int table_undo_revert(struct table_undo *undo, struct table *table) SKEIN_MUST_CHECK;
/* table_undo_forget - keep the noted changes, and empty the log. */
void table_undo_forget(struct table_undo *undo, struct table *table);
/* table_undo_deinit - free an empty log. */
void table_undo_deinit(struct table_undo *undo);

#endif
