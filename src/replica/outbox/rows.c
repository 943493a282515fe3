/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/outbox/rows.h"

#include "base/amount.h"
#include "base/mutation.h"
#include "table/api.h"

/* A cursor passes this many hidden rows before it lets its caller yield. */
#define HIDDEN_COUNT_MAX 4096u
#define RANGE_BYTES 12u
#define KEPT_BUFFER_BYTES_MAX ((size_t)64 << 10)

static struct bytes
view(const struct wire_writer *writer)
{
    return bytes_borrow(writer->data, writer->count);
}

static void
note_failure(struct outbox_rows *rows, int rc)
{
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && *rows->failure == 0)
        *rows->failure = rc;
}

/* **Returns** the value, which the caller releases, or nothing. No value is empty. */
static struct bytes
read_row(struct outbox_rows *rows, struct bytes key)
{
    struct table *table = rows->table->inner;
    struct bytes value = {0};
    note_failure(rows, table->ops->get(table, key.data, key.count, &value));
    return value;
}

/* Begins the key of a row in the scratch space, and empties that of its value. */
static struct wire_writer *
begin_row(struct outbox_rows *rows, enum outbox_area area)
{
    rows->key.count = rows->value.count = 0;
    outbox_put_area(&rows->key, area);
    return &rows->key;
}

/* Stores the row in the scratch space, or removes it if its value is empty. */
static void
write_row(struct outbox_rows *rows)
{
    note_failure(rows, table_write_reserved(rows->table, view(&rows->key), view(&rows->value)));
    if (rows->value.capacity > KEPT_BUFFER_BYTES_MAX)
        wire_writer_deinit(&rows->value);
}

void
outbox_rows_deinit(struct outbox_rows *rows)
{
    wire_writer_deinit(&rows->key);
    wire_writer_deinit(&rows->value);
}

/* ---- reading messages ---- */

/* Only a later release can have stored a message that this one cannot read. */
static bool
decode_row(struct outbox_rows *rows, struct outbox_row *row)
{
    bool is_readable = outbox_decode(row->value, &row->message);
    note_failure(rows, is_readable ? 0 : -SKEIN_EFORMAT);
    return is_readable;
}

bool
outbox_get(struct outbox_rows *rows, struct bytes key, struct outbox_row *out_row)
{
    if (!outbox_area_has_messages(outbox_area_of(key)) || key.count > TABLE_KEY_BYTES_MAX ||
        table_hides(rows->table, key.data, key.count))
        return false;
    out_row->key = key;
    out_row->value = read_row(rows, key);
    if (out_row->value.count > 0 && decode_row(rows, out_row))
        return true;
    bytes_unref(&out_row->value);
    return false;
}

static void
seek(struct outbox_cursor *cursor, struct bytes key)
{
    struct table *table = cursor->rows->table->inner;
    struct table_cursor *old = cursor->inner; /* @key may point into it */
    cursor->inner = table->ops->cursor_open(table, NULL, key.data, key.count);
    if (old)
        table->ops->cursor_close(old);
}

void
outbox_cursor_open(struct outbox_cursor *cursor, struct outbox_rows *rows, struct bytes prefix,
                   struct bytes from)
{
    skein_assert(outbox_is_row(prefix));
    *cursor = (struct outbox_cursor){rows, NULL, prefix, HIDDEN_COUNT_MAX};
    seek(cursor, from.count > 0 ? from : prefix);
}

/* Like outbox_cursor_next, for rows of any area. */
static int
next_row(struct outbox_cursor *cursor, struct outbox_row *out_row)
{
    const struct skein_table *table = cursor->rows->table;
    const struct bytes prefix = cursor->prefix, *key = &out_row->key;
    for (;; cursor->hidden_left--) {
        int rc = table->inner->ops->cursor_next(cursor->inner, &out_row->key, &out_row->value);
        note_failure(cursor->rows, rc);
        if (rc < 0 || key->count < prefix.count ||
            memcmp(key->data, prefix.data, prefix.count) != 0)
            return 0;
        if (!table_hides(table, key->data, key->count))
            return 1;
        if (cursor->hidden_left == 0)
            return -SKEIN_EAGAIN;
    }
}

int
outbox_cursor_next(struct outbox_cursor *cursor, struct outbox_row *out_row)
{
    int rc = next_row(cursor, out_row);
    return rc == 1 ? decode_row(cursor->rows, out_row) : rc;
}

void
outbox_cursor_skip_queue(struct outbox_cursor *cursor, const struct outbox_row *row)
{
    struct wire_writer *key = &cursor->rows->key;
    key->count = 0;
    outbox_put_next_queue(key, row->key);
    seek(cursor, view(key));
}

void
outbox_cursor_close(struct outbox_cursor *cursor)
{
    cursor->rows->table->inner->ops->cursor_close(cursor->inner);
}

/* ---- slots ---- */

static struct outbox_slot
decode_slot(struct bytes value)
{
    struct outbox_slot slot = {0};
    _Static_assert(sizeof slot == 5 * sizeof(uint64_t), "it is stored as it is");
    if (value.count == sizeof slot)
        memcpy(&slot, value.data, sizeof slot);
    return slot;
}

/* Leaves the key of the slot's row in the scratch space. */
static struct outbox_slot
read_slot(struct outbox_rows *rows, uint16_t number)
{
    outbox_put_token(begin_row(rows, OUTBOX_SLOT), number);
    struct bytes value = read_row(rows, view(&rows->key));
    const struct outbox_slot slot = decode_slot(value);
    bytes_unref(&value);
    return slot;
}

static uint64_t *
counter_of(struct outbox_slot *slot, enum outbox_area area)
{
    if (area == OUTBOX_LATER)
        return &slot->later_count;
    return area == OUTBOX_FAILED ? &slot->failed_count : &slot->waiting_count;
}

/* Counts @message, whose row has @bytes, in or out of its slot. A placeholder is no message. */
static void
count_message(struct outbox_rows *rows, const struct outbox_message *message, uint64_t bytes,
              bool is_added)
{
    if (message->holds && message->area == OUTBOX_OUTSIDE)
        return;
    struct outbox_slot slot = read_slot(rows, message->slot);
    uint64_t *count = counter_of(&slot, message->area);
    *count = is_added ? *count + 1 : amount_less(*count, 1);
    slot.bytes = is_added ? slot.bytes + bytes : amount_less(slot.bytes, bytes);
    slot.last_number = amount_max(slot.last_number, message->position.number);
    *(is_added ? &rows->stored_bytes : &rows->removed_bytes) += bytes;
    if (slot.waiting_count + slot.later_count + slot.failed_count > 0)
        wire_put_raw(&rows->value, &slot, sizeof slot);
    write_row(rows);
}

struct outbox_slot
outbox_sum(struct outbox_rows *rows)
{
    struct outbox_slot sum = {0};
    struct outbox_cursor cursor;
    outbox_cursor_open(&cursor, rows, view(begin_row(rows, OUTBOX_SLOT)), (struct bytes){0});
    cursor.hidden_left = SIZE_MAX; /* there are only so many slots */
    for (struct outbox_row row; next_row(&cursor, &row) == 1;) {
        const struct outbox_slot slot = decode_slot(row.value);
        sum.waiting_count += slot.waiting_count;
        sum.later_count += slot.later_count;
        sum.failed_count += slot.failed_count;
        sum.bytes += slot.bytes;
    }
    outbox_cursor_close(&cursor);
    return sum;
}

/* ---- the clock ---- */

struct clock {
    uint64_t number;
    uint8_t pressure;
};

/* Leaves the key of the clock's row in the scratch space, for write_clock. */
static struct clock
read_clock(struct outbox_rows *rows)
{
    outbox_put_number(begin_row(rows, OUTBOX_CLOCK), rows->lineage, 8);
    struct bytes value = read_row(rows, view(&rows->key));
    struct wire_reader in = wire_reader_of(value.data, value.count);
    struct clock clock = {.number = wire_get_u64(&in)};
    clock.pressure = wire_get_u8(&in);
    bytes_unref(&value);
    return clock;
}

static void
write_clock(struct outbox_rows *rows, struct clock clock)
{
    wire_put_u64(&rows->value, clock.number);
    wire_put_u8(&rows->value, clock.pressure);
    write_row(rows);
}

uint8_t
outbox_pressure(struct outbox_rows *rows)
{
    return read_clock(rows).pressure;
}

void
outbox_set_pressure(struct outbox_rows *rows, uint8_t pressure)
{
    write_clock(rows, (struct clock){read_clock(rows).number, pressure});
}

/* ---- changing messages ---- */

enum outbox_area
outbox_queue_area(const struct outbox_message *message)
{
    if (message->handler.count > 0)
        return OUTBOX_OUTSIDE;
    return message->to_slot == message->slot ? OUTBOX_OWN : OUTBOX_TO_KEY;
}

static void
begin_name(struct outbox_rows *rows, const struct outbox_message *message)
{
    struct wire_writer *key = begin_row(rows, OUTBOX_NAME);
    outbox_put_number(key, message->from.count, 2);
    wire_put_raw(key, message->from.data, message->from.count);
    wire_put_raw(key, message->name.data, message->name.count);
    outbox_put_token(key, message->slot);
}

bool
outbox_get_named(struct outbox_rows *rows, const struct outbox_message *like,
                 struct outbox_row *out_row)
{
    begin_name(rows, like);
    struct bytes key = read_row(rows, view(&rows->key));
    bool is_found = outbox_get(rows, key, out_row);
    bytes_unref(&key);
    out_row->key = (struct bytes){0};
    return is_found;
}

/* Writes or removes the row of @message, and keeps those of its slot and its name in step. */
static void
change(struct outbox_rows *rows, const struct outbox_message *message, bool is_added)
{
    skein_assert(message->name.count == 0 || message->area == OUTBOX_LATER ||
                 message->area == OUTBOX_OWN);
    rows->key.count = rows->value.count = 0;
    outbox_put_key(&rows->key, message);
    uint64_t bytes = rows->key.count + outbox_encoded_bytes(message);
    if (is_added)
        outbox_encode(&rows->value, message);
    write_row(rows);
    if (message->name.count > 0) {
        begin_name(rows, message);
        bytes += rows->key.count;
        if (is_added)
            outbox_put_key(&rows->value, message);
        write_row(rows);
    }
    count_message(rows, message, bytes, is_added);
}

void
outbox_put(struct outbox_rows *rows, const struct outbox_message *message)
{
    change(rows, message, true);
    skein_wake_all(&rows->changed);
}

void
outbox_remove(struct outbox_rows *rows, const struct outbox_message *message)
{
    change(rows, message, false);
}

void
outbox_add(struct outbox_rows *rows, struct outbox_message *message)
{
    uint64_t last_number = read_slot(rows, message->slot).last_number;
    struct clock clock = read_clock(rows);
    if (mutation_on(MUTATION_OUTBOX_OVERTAKES))
        last_number = 0;
    clock.number = amount_max(clock.number, last_number) + 1;
    write_clock(rows, clock);
    message->position = (struct outbox_id){clock.number, rows->lineage};
    if (message->id.number == 0)
        message->id = message->position;
    outbox_put(rows, message);
}

/* ---- marks ---- */

struct range {
    uint16_t first, end;
    uint64_t number;
};

static bool
next_range(struct wire_reader *in, struct range *out_range)
{
    if (wire_left(in) < RANGE_BYTES)
        return false;
    out_range->first = wire_get_u16(in);
    out_range->end = wire_get_u16(in);
    out_range->number = wire_get_u64(in);
    return true;
}

static void
put_range(struct wire_writer *out, struct range range)
{
    wire_put_u16(out, range.first);
    wire_put_u16(out, range.end);
    wire_put_u64(out, range.number);
}

static bool
covers(struct range outer, struct range inner)
{
    return outer.first <= inner.first && inner.end <= outer.end && inner.number <= outer.number;
}

/* Leaves the key of the mark's row in the scratch space. The caller releases the result. */
static struct bytes
read_mark(struct outbox_rows *rows, const struct outbox_message *message)
{
    struct wire_writer *key = begin_row(rows, OUTBOX_MARK);
    outbox_put_number(key, message->position.lineage, 8);
    outbox_put_token(key, message->to_slot);
    return read_row(rows, view(key));
}

bool
outbox_mark(struct outbox_rows *rows, const struct outbox_message *message, uint16_t first,
            uint16_t end)
{
    const struct range own = {message->slot, message->slot + 1, message->position.number};
    struct range claim = {first, end, own.number};
    /* A command without a key can name a slot that its partition does not own. */
    if (!covers(claim, own))
        claim = own;
    struct bytes value = read_mark(rows, message);
    struct wire_reader in = wire_reader_of(value.data, value.count);
    bool is_known = false;
    for (struct range range; next_range(&in, &range);) {
        is_known |= covers(range, own);
        if (!covers(claim, range))
            put_range(&rows->value, range);
    }
    bytes_unref(&value);
    put_range(&rows->value, claim);
    if (!is_known)
        write_row(rows);
    return !is_known;
}
