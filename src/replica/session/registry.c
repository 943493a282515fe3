/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/registry.h"

#include <endian.h>
#include <string.h>

#include "replica/edition.h"
#include "skein/error.h"
#include "table/table.h"

#define RECORD 'a'
#define NOTE 'j'
#define POSITIONS "m"
#define NOTE_KEY_BYTES 10u
#define TIME_BYTES 8u

_Static_assert(sizeof(struct registry_positions) == 8 + 16 * REGISTRY_JOURNAL_COUNT, "as stored");

static bool
is_valid(const struct registry_update *update)
{
    size_t value_bytes_max =
        update->action == REGISTRY_SWAP ? REGISTRY_SWAP_BYTES_MAX : REGISTRY_VALUE_BYTES_MAX;
    return update->action <= REGISTRY_SWAP && update->name.count <= REGISTRY_NAME_BYTES_MAX &&
           (update->action == REGISTRY_KEEP) == (update->name.count == 0) &&
           update->value.count <= value_bytes_max && update->expected.count <= value_bytes_max &&
           update->journal < REGISTRY_JOURNAL_COUNT &&
           update->note.count <= REGISTRY_NOTE_BYTES_MAX;
}

static void
put_text(struct wire_writer *out, struct bytes text)
{
    wire_put_u16(out, (uint16_t)text.count);
    wire_put_raw(out, text.data, text.count);
}

static struct bytes
get_text(struct wire_reader *in)
{
    size_t count = wire_get_u16(in);
    const uint8_t *data = wire_get_raw(in, count);
    return data ? bytes_borrow(data, count) : (struct bytes){0};
}

bool
registry_encode(struct wire_writer *out, const struct registry_update *update)
{
    if (!is_valid(update))
        return false;
    wire_put_u8(out, (uint8_t)update->action);
    put_text(out, update->name);
    put_text(out, update->value);
    wire_put_u64(out, update->expiry_ms);
    wire_put_u8(out, update->journal);
    put_text(out, update->note);
    if (update->action == REGISTRY_SWAP)
        put_text(out, update->expected);
    return true;
}

bool
registry_decode(struct bytes encoded, struct registry_update *out_update)
{
    struct wire_reader in = wire_reader_of(encoded.data, encoded.count);
    out_update->action = wire_get_u8(&in);
    out_update->name = get_text(&in);
    out_update->value = get_text(&in);
    out_update->expiry_ms = wire_get_u64(&in);
    out_update->journal = wire_get_u8(&in);
    out_update->note = get_text(&in);
    out_update->expected = out_update->action == REGISTRY_SWAP ? get_text(&in) : (struct bytes){0};
    return wire_done(&in) && is_valid(out_update);
}

static size_t
record_key(uint8_t out_key[REGISTRY_KEY_BYTES_MAX], const void *name, size_t count)
{
    skein_assert(count <= REGISTRY_NAME_BYTES_MAX);
    out_key[0] = RECORD;
    memcpy(out_key + 1, name, count);
    return count + 1;
}

static void
note_key(uint8_t out_key[NOTE_KEY_BYTES], uint8_t journal, uint64_t number)
{
    out_key[0] = NOTE;
    out_key[1] = journal;
    wire_store(out_key + 2, htobe64(number), 8);
}

static void
put(struct table *table, const void *key, size_t key_bytes, struct bytes value)
{
    if (table->ops->put(table, key, key_bytes, value) != 0)
        mem_exhausted("out of memory while a committed command was applied");
    bytes_unref(&value);
}

static struct bytes
with_time(uint64_t time_ms, struct bytes text)
{
    struct skein_bytes_buf *buf = bytes_new(TIME_BYTES + text.count);
    wire_store(buf->data, time_ms, TIME_BYTES);
    if (text.count)
        memcpy(buf->data + TIME_BYTES, text.data, text.count);
    return bytes_of(buf, TIME_BYTES + text.count);
}

static struct bytes
without_time(struct bytes value)
{
    value.data += TIME_BYTES;
    value.count -= TIME_BYTES;
    return value;
}

bool
registry_is_app(struct bytes name)
{
    const size_t count = sizeof REGISTRY_APP - 1;
    return name.count >= count && memcmp(name.data, REGISTRY_APP, count) == 0;
}

struct record_counts {
    uint32_t of_cluster, of_app;
};

/* Removes the expired records, and counts the records that remain. */
static struct record_counts
expire(struct table *table, uint64_t time_ms)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, &(char){RECORD}, 1);
    struct wire_writer expired = {0};
    struct bytes key, value;
    struct record_counts counts = {0};
    while (table->ops->cursor_next(cursor, &key, &value) == 0 && key.data[0] == RECORD) {
        uint64_t expiry_ms = wire_load(value.data, TIME_BYTES);
        if (expiry_ms && expiry_ms <= time_ms)
            put_text(&expired, key);
        else if (registry_is_app(bytes_borrow(key.data + 1, key.count - 1)))
            counts.of_app++;
        else
            counts.of_cluster++;
    }
    table->ops->cursor_close(cursor);
    for (struct wire_reader in = wire_reader_of(expired.data, expired.count); wire_left(&in);) {
        key = get_text(&in);
        int rc = table->ops->remove(table, key.data, key.count);
        skein_assert(rc == 0);
    }
    wire_writer_deinit(&expired);
    return counts;
}

static bool
is_full(uint16_t log_edition, struct record_counts counts, struct bytes name)
{
    if (log_edition < REPLICA_EDITION_APP_RECORDS)
        return counts.of_cluster + counts.of_app >= REGISTRY_RECORD_COUNT_MAX;
    if (registry_is_app(name))
        return counts.of_app >= REGISTRY_APP_COUNT_MAX;
    return counts.of_cluster >= REGISTRY_RECORD_COUNT_MAX;
}

static bool
has_value(struct table *table, const uint8_t *key, size_t key_bytes, struct bytes expected)
{
    struct bytes value = {0};
    if (table->ops->get(table, key, key_bytes, &value) < 0)
        return expected.count == 0;
    bool same = expected.count > 0 && value.count == TIME_BYTES + expected.count &&
                memcmp(value.data + TIME_BYTES, expected.data, expected.count) == 0;
    bytes_unref(&value);
    return same;
}

static int
change_record(uint16_t log_edition, struct table *table, const struct registry_update *update,
              uint64_t time_ms)
{
    uint8_t key[REGISTRY_KEY_BYTES_MAX];
    size_t key_bytes = record_key(key, update->name.data, update->name.count);
    struct record_counts counts = expire(table, time_ms);
    bool swaps = update->action == REGISTRY_SWAP;
    if (swaps && !has_value(table, key, key_bytes, update->expected))
        return -SKEIN_ENOTFOUND;
    int removed = table->ops->remove(table, key, key_bytes);
    if (update->action == REGISTRY_DELETE || (swaps && update->value.count == 0))
        return removed;
    if (removed < 0 && is_full(log_edition, counts, update->name))
        return -SKEIN_EAGAIN;
    put(table, key, key_bytes, with_time(update->expiry_ms, update->value));
    return 0;
}

static void
append_note(struct table *table, uint8_t journal, struct bytes text, uint64_t time_ms)
{
    struct registry_positions positions = registry_positions(table);
    struct registry_note oldest;
    uint8_t key[NOTE_KEY_BYTES];
    if (positions.journals[journal].count < REGISTRY_NOTE_COUNT_MAX) {
        positions.journals[journal].count++;
    } else if (registry_next_note(table, journal, 0, &oldest)) {
        bytes_unref(&oldest.text);
        note_key(key, journal, oldest.number);
        int rc = table->ops->remove(table, key, sizeof(key));
        skein_assert(rc == 0);
        positions.journals[journal].last_dropped = oldest.number;
    }
    note_key(key, journal, ++positions.last);
    put(table, key, sizeof(key), with_time(time_ms, text));
    put(table, POSITIONS, 1, bytes_copy(&positions, sizeof(positions)));
}

int
registry_apply(struct table *table, struct bytes encoded, uint64_t time_ms)
{
    return registry_apply_in(REPLICA_EDITION_LOG, table, encoded, time_ms);
}

int
registry_apply_in(uint16_t log_edition, struct table *table, struct bytes encoded, uint64_t time_ms)
{
    struct registry_update update;
    if (!registry_decode(encoded, &update))
        return -SKEIN_EINVALID;
    int rc =
        update.action == REGISTRY_KEEP ? 0 : change_record(log_edition, table, &update, time_ms);
    if (rc == 0 && update.note.count) {
        append_note(table, update.journal, update.note, time_ms);
    } else if (rc == 0 && update.action == REGISTRY_SWAP) {
        struct registry_positions positions = registry_positions(table);
        positions.last++;
        put(table, POSITIONS, 1, bytes_copy(&positions, sizeof(positions)));
    }
    return rc;
}

bool
registry_get(struct table *table, const char *name, struct bytes *out_value)
{
    uint8_t key[REGISTRY_KEY_BYTES_MAX];
    if (table->ops->get(table, key, record_key(key, name, strlen(name)), out_value) < 0)
        return false;
    *out_value = without_time(*out_value);
    return true;
}

void
registry_each(struct table *table, const char *prefix, void (*visit)(void *arg, struct bytes value),
              void *arg)
{
    uint8_t first[REGISTRY_KEY_BYTES_MAX];
    size_t count = record_key(first, prefix, strlen(prefix));
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, first, count);
    struct bytes key, value;
    while (table->ops->cursor_next(cursor, &key, &value) == 0 && key.count >= count &&
           memcmp(key.data, first, count) == 0)
        visit(arg, without_time(value));
    table->ops->cursor_close(cursor);
}

void
registry_export(struct table *table, struct wire_writer *out)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, &(char){RECORD}, 1);
    struct bytes key, value;
    while (table->ops->cursor_next(cursor, &key, &value) == 0 && key.data[0] == RECORD) {
        put_text(out, key);
        put_text(out, value);
    }
    table->ops->cursor_close(cursor);
}

void
registry_export_all(struct table *table, struct wire_writer *out)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    struct bytes key, value;
    while (table->ops->cursor_next(cursor, &key, &value) == 0) {
        if (!registry_owns(key, value))
            continue;
        put_text(out, key);
        put_text(out, value);
    }
    table->ops->cursor_close(cursor);
}

int
registry_import(struct table *table, struct bytes records)
{
    for (struct wire_reader in = wire_reader_of(records.data, records.count); wire_left(&in);) {
        struct bytes key = get_text(&in), value = get_text(&in);
        if (in.failed || !registry_owns(key, value))
            return -SKEIN_ECORRUPT;
        put(table, key.data, key.count, bytes_copy(value.data, value.count));
    }
    return 0;
}

void
registry_each_name(struct table *table, void (*visit)(void *arg, const char *name), void *arg)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, &(char){RECORD}, 1);
    struct bytes key, value;
    while (table->ops->cursor_next(cursor, &key, &value) == 0 && key.data[0] == RECORD) {
        char name[REGISTRY_KEY_BYTES_MAX] = "";
        skein_assert(key.count <= sizeof name);
        memcpy(name, key.data + 1, key.count - 1);
        visit(arg, name);
    }
    table->ops->cursor_close(cursor);
}

void
registry_export_change(struct table *table, const char *name, struct wire_writer *out)
{
    uint8_t key[REGISTRY_KEY_BYTES_MAX] = {RECORD};
    size_t key_bytes = 1 + strlen(name);
    struct bytes value = {0};
    skein_assert(key_bytes <= sizeof key);
    memcpy(key + 1, name, key_bytes - 1);
    (void)!table->ops->get(table, key, key_bytes, &value);
    put_text(out, bytes_borrow(key, key_bytes));
    put_text(out, value);
    bytes_unref(&value);
}

int
registry_amend(struct table *table, struct bytes changes)
{
    for (struct wire_reader in = wire_reader_of(changes.data, changes.count); wire_left(&in);) {
        struct bytes key = get_text(&in), value = get_text(&in);
        if (in.failed || key.count == 0 || key.data[0] != RECORD ||
            (value.count > 0 && !registry_owns(key, value)))
            return -SKEIN_ECORRUPT;
        if (value.count > 0)
            put(table, key.data, key.count, bytes_copy(value.data, value.count));
        else
            (void)!table->ops->remove(table, key.data, key.count);
    }
    return 0;
}

struct registry_positions
registry_positions(struct table *table)
{
    struct registry_positions positions = {0};
    struct bytes value = {0};
    if (table->ops->get(table, POSITIONS, 1, &value) == 0)
        memcpy(&positions, value.data, sizeof(positions));
    bytes_unref(&value);
    return positions;
}

bool
registry_next_note(struct table *table, uint8_t journal, uint64_t after,
                   struct registry_note *out_note)
{
    uint8_t first[NOTE_KEY_BYTES];
    struct bytes key, value;
    note_key(first, journal, after + 1);
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, first, sizeof(first));
    bool found = after != UINT64_MAX && table->ops->cursor_next(cursor, &key, &value) == 0 &&
                 key.count == NOTE_KEY_BYTES && memcmp(key.data, first, 2) == 0;
    if (found)
        *out_note = (struct registry_note){
            .number = be64toh(wire_load(key.data + 2, 8)),
            .time_ms = wire_load(value.data, TIME_BYTES),
            .text = bytes_copy(value.data + TIME_BYTES, value.count - TIME_BYTES)};
    table->ops->cursor_close(cursor);
    return found;
}

bool
registry_owns(struct bytes key, struct bytes value)
{
    if (key.count == 1)
        return key.data[0] == POSITIONS[0] && value.count == sizeof(struct registry_positions);
    if (key.count == 0 || value.count < TIME_BYTES)
        return false;
    return key.data[0] == RECORD || (key.data[0] == NOTE && key.count == NOTE_KEY_BYTES &&
                                     key.data[1] < REGISTRY_JOURNAL_COUNT);
}
