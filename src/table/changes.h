/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_CHANGES_H
#define TABLE_CHANGES_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * A list of what commands have done to a table, in order. Each change is:
 *
 *   u8 kind | u32 bytes of the key | the key | u32 bytes of the value | the value
 */

/* These numbers are stored. */
enum table_change_kind {
    TABLE_CHANGE_PUT,
    TABLE_CHANGE_REMOVAL, /* the row need not have existed */
    TABLE_CHANGE_CLEAR,
    TABLE_CHANGE_RECORD, /* not a row, but a record for the feed */
    TABLE_CHANGE_BEFORE, /* the row that the next change replaces or removes */
    /* Only in a journal (replica/api/adapter.h): a command, and the note that it was undone. */
    TABLE_CHANGE_COMMAND,
    TABLE_CHANGE_UNDONE,
    /* Not rows, but a message that is sent, and one whose name is cancelled (skein/outbox.h). */
    TABLE_CHANGE_MESSAGE,
    TABLE_CHANGE_CANCEL
};

struct table_change {
    enum table_change_kind kind;
    struct bytes key, value;
};

static inline void
table_change_put(struct wire_writer *out, struct table_change change)
{
    wire_put_u8(out, (uint8_t)change.kind);
    wire_put_u32(out, (uint32_t)change.key.count);
    wire_put_raw(out, change.key.data, change.key.count);
    wire_put_u32(out, (uint32_t)change.value.count);
    wire_put_raw(out, change.value.data, change.value.count);
}

/* table_change_next - take a view of the next change. False at the end of the list, or if it is
 * malformed. */
static inline bool
table_change_next(struct wire_reader *in, struct table_change *out_change)
{
    if (wire_left(in) == 0)
        return false;
    out_change->kind = wire_get_u8(in);
    size_t count = wire_get_u32(in);
    out_change->key = bytes_borrow(wire_get_raw(in, count), count);
    count = wire_get_u32(in);
    out_change->value = bytes_borrow(wire_get_raw(in, count), count);
    return !in->failed;
}

/* table_changes_condense - drop each change of a row that a later change replaces. */
void table_changes_condense(struct wire_writer *changes);

/* Whether a list of @bytes is due to be condensed, which last left it with @condensed_bytes. Its
 * size then follows the rows that it concerns, however often each of them changes. */
static inline bool
table_is_condensing_due(size_t bytes, size_t condensed_bytes)
{
    return bytes > 2 * condensed_bytes + ((size_t)1 << 20);
}

#endif
