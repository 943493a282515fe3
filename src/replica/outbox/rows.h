/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_OUTBOX_ROWS_H
#define REPLICA_OUTBOX_ROWS_H

#include "replica/outbox/format.h"
#include "skein/fiber.h"

/*
 * Reads and changes the rows of replica/outbox/format.h in one table. Nothing here suspends, sees a
 * row that a split has given away, or can be undone. Change rows only while an entry is applied.
 *
 * Invariants:
 * - A slot's row counts exactly the messages that belong to that slot.
 * - A new position is above all that its lineage has given out, and above those of its slot.
 * - A name leads to a message in LATER or OWN, which has that name.
 */

struct skein_table;
struct table_cursor;

struct outbox_rows {
    struct skein_table *table;
    uint64_t lineage;
    int *failure; /* receives the first storage error, after which the replica must stop */
    /* For the leader, and no part of the state. `changed` is woken when a message is stored. */
    uint64_t stored_bytes, removed_bytes;
    struct skein_waitq changed;
    struct wire_writer key, value; /* scratch space */
};

/* A message, and the row that it was read from. */
struct outbox_row {
    struct bytes key, value;
    struct outbox_message message;
};

/* ---- reading ---- */

/* outbox_get - get the message whose row has @key, which may be any bytes, and is borrowed.
 * **Ownership**: bytes_unref the row's value. **Returns** false if there is none. */
bool outbox_get(struct outbox_rows *rows, struct bytes key, struct outbox_row *out_row);

/* Walks over the messages whose keys begin with a prefix. Close it before the fiber suspends or a
 * row changes. */
struct outbox_cursor {
    struct outbox_rows *rows;
    struct table_cursor *inner;
    struct bytes prefix;
    size_t hidden_left;
};

/* outbox_cursor_open - begin at the first key that is not below @from, or at @prefix if that is
 * empty. @prefix includes an area that has messages, and is borrowed until the cursor is closed. */
void outbox_cursor_open(struct outbox_cursor *cursor, struct outbox_rows *rows, struct bytes prefix,
                        struct bytes from);
/* outbox_cursor_next - get views that last until the next call on the cursor. **Returns** 1; 0 at
 * the end; -SKEIN_EAGAIN if it has passed many rows that a split is removing, so that the caller
 * should yield and go on from the row's key, which alone is set. */
int outbox_cursor_next(struct outbox_cursor *cursor, struct outbox_row *out_row);
/* outbox_cursor_skip_queue - skip the rest of the queue of @row, which the cursor has just given.
 */
void outbox_cursor_skip_queue(struct outbox_cursor *cursor, const struct outbox_row *row);
void outbox_cursor_close(struct outbox_cursor *cursor);

/* outbox_sum - add up the rows of all slots that have messages. */
struct outbox_slot outbox_sum(struct outbox_rows *rows);

/* ---- changing ---- */

/* outbox_add - store @message at a new position, which is also its id unless it has one. */
void outbox_add(struct outbox_rows *rows, struct outbox_message *message);
/* outbox_put - store @message, which has no row, at the position that it has. It writes the rows of
 * its slot and its name too. */
void outbox_put(struct outbox_rows *rows, const struct outbox_message *message);
/* outbox_remove - remove the row of @message, which exists. */
void outbox_remove(struct outbox_rows *rows, const struct outbox_message *message);
/* outbox_get_named - as outbox_get, for the message with the `from`, `name` and `slot` of @like.
 * The row's key is not set. */
bool outbox_get_named(struct outbox_rows *rows, const struct outbox_message *like,
                      struct outbox_row *out_row);

/* outbox_queue_area - the area in which @message waits once it is due. */
enum outbox_area outbox_queue_area(const struct outbox_message *message);

/*
 * outbox_mark - record that @message, of another slot, has been applied, and so have all earlier
 * ones of its lineage from the slots [@first, @end) to the same slot.
 * **Returns** false, and changes nothing, if that was known.
 */
bool outbox_mark(struct outbox_rows *rows, const struct outbox_message *message, uint16_t first,
                 uint16_t end);

/* The pressure is 0, or 1 if the partition's messages exceed their limit, or else one more than
 * that of a partition which it sends to. Clients may send messages only while it is 0. */
uint8_t outbox_pressure(struct outbox_rows *rows);
void outbox_set_pressure(struct outbox_rows *rows, uint8_t pressure);

void outbox_rows_deinit(struct outbox_rows *rows);

#endif
