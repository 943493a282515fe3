/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: however often a few rows change, the undo log and the list of changes stay about as large
 * as those rows. The log still restores the first state, and the list still leads to the last.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "table/changes.h"
#include "table/memtable.h"
#include "table/undo_put.h"

#define ROW_COUNT 7u
#define STEP_COUNT 1000u
#define VALUE_BYTES 20000u

/* The key of row @number has that many bytes, so one key is empty. */
static struct bytes
key_of(unsigned number)
{
    return bytes_borrow("abcdefg", number);
}

static struct table_change
put_of(unsigned number, uint8_t filler)
{
    static uint8_t value[VALUE_BYTES];
    memset(value, filler, sizeof value);
    return (struct table_change){TABLE_CHANGE_PUT, key_of(number),
                                 bytes_borrow(value, sizeof value)};
}

static void
make(struct table *table, struct table_change change)
{
    if (change.kind == TABLE_CHANGE_PUT)
        assert_int_equal(table->ops->put(table, change.key.data, change.key.count, change.value),
                         0);
    else if (change.kind == TABLE_CHANGE_REMOVAL)
        (void)!table->ops->remove(table, change.key.data, change.key.count);
    else if (change.kind == TABLE_CHANGE_CLEAR)
        table->ops->clear(table);
}

/* Gets the filler of each row, or -1 for a missing row. */
static void
read_rows(struct table *table, int out_rows[ROW_COUNT])
{
    for (unsigned number = 0; number < ROW_COUNT; number++) {
        struct bytes value = {0};
        int rc = table->ops->get(table, key_of(number).data, number, &value);
        out_rows[number] = rc == 0 ? value.data[0] : -1;
        bytes_unref(&value);
    }
}

static struct table_change
change_at(unsigned step)
{
    unsigned number = step * step / 3 % ROW_COUNT;
    if (step == 400)
        return (struct table_change){TABLE_CHANGE_CLEAR};
    if (step % 100 == 0)
        return (struct table_change){TABLE_CHANGE_RECORD, key_of(1)};
    if (step % 9 == 0)
        return (struct table_change){TABLE_CHANGE_REMOVAL, key_of(number)};
    return put_of(number, (uint8_t)step);
}

static void
repeated_changes_are_condensed(void **state)
{
    struct table *table;
    struct table_undo undo = {0};
    struct wire_writer changes = {0};
    int first[ROW_COUNT], last[ROW_COUNT], rows[ROW_COUNT];
    unsigned record_count = 0;
    assert_int_equal(table_memtable_open(&table), 0);
    for (unsigned number = 0; number < ROW_COUNT; number += 2)
        make(table, put_of(number, (uint8_t)number));
    read_rows(table, first);
    for (unsigned step = 0; step < STEP_COUNT; step++) {
        const struct table_change change = change_at(step);
        if (change.kind == TABLE_CHANGE_CLEAR)
            table_undo_note_clear(&undo, table);
        else if (change.kind != TABLE_CHANGE_RECORD)
            assert_int_equal(table_undo_note_row(&undo, table, change.key, false), 0);
        table_change_put(&changes, change);
        make(table, change);
        assert_true(undo.count < STEP_COUNT / 8);
    }
    read_rows(table, last);
    assert_int_equal(table_undo_revert(&undo, table), 0);
    read_rows(table, rows);
    assert_memory_equal(rows, first, sizeof rows);

    table_changes_condense(&changes);
    assert_true(changes.count < (size_t)(ROW_COUNT + 1) * VALUE_BYTES);
    struct wire_reader in = wire_reader_of(changes.data, changes.count);
    for (struct table_change change; table_change_next(&in, &change);) {
        record_count += change.kind == TABLE_CHANGE_RECORD;
        make(table, change);
    }
    read_rows(table, rows);
    assert_memory_equal(rows, last, sizeof rows);
    assert_int_equal(record_count, 9);
    wire_writer_deinit(&changes);
    table_undo_deinit(&undo);
    table->ops->close(table);
}

/* With @hides_rows the log must do without a snapshot, and so needs its index. */
static void
restore_many_rows(bool hides_rows)
{
    enum { KEY_COUNT = 40000 };
    struct table *table;
    struct table_undo undo = {0};
    struct bytes value;
    assert_int_equal(table_memtable_open(&table), 0);
    for (uint32_t key = 0; key < KEY_COUNT; key += 2)
        assert_int_equal(table->ops->put(table, &key, 4, bytes_borrow(&key, 4)), 0);
    for (uint32_t step = 0; step < 3 * KEY_COUNT; step++) {
        const uint32_t key = step * 7919 % KEY_COUNT;
        const struct bytes new = bytes_borrow("new", 3);
        if (step % 7 < 4) {
            assert_int_equal(table_undo_put(&undo, table, &key, 4, &new, hides_rows), 0);
            continue;
        }
        assert_int_equal(table_undo_note_row(&undo, table, bytes_borrow(&key, 4), false), 0);
        make(table, (struct table_change){step % 7 == 6 ? TABLE_CHANGE_REMOVAL : TABLE_CHANGE_PUT,
                                          bytes_borrow(&key, 4), new});
        if (step / 7 == 2 * KEY_COUNT / 7) {
            table_undo_note_clear(&undo, table);
            table->ops->clear(table);
        }
    }
    struct table_stats stats;
    assert_true(undo.count < (hides_rows ? KEY_COUNT + KEY_COUNT / 100 : KEY_COUNT * 3 / 4));
    assert_int_equal(table_undo_revert(&undo, table), 0);
    table->ops->stats(table, &stats);
    assert_true(stats.key_count == KEY_COUNT / 2 && stats.data_bytes == 8 * stats.key_count);
    for (uint32_t key = 0; key < KEY_COUNT; key++) {
        assert_int_equal(table->ops->get(table, &key, 4, &value) == 0, key % 2 == 0);
        if (key % 2 == 0) {
            assert_true(value.count == 4 && memcmp(value.data, &key, 4) == 0);
            bytes_unref(&value);
        }
    }
    table_undo_deinit(&undo);
    table->ops->close(table);
}

static void
a_large_log_restores_every_row(void **state)
{
    restore_many_rows(true);
    restore_many_rows(false);
}

/* Depending on its size, a value is packed, copied into the log or shared with it, and the put
 * overwrites it in place or replaces it. */
static void
values_of_every_size_are_restored(void **state)
{
    static uint8_t key[300], old[700], new[700];
    struct table *table;
    struct table_undo undo = {0};
    struct bytes value;
    memset(old + 8, 'o', sizeof old - 8); /* a packed record omits the zeros before these */
    memset(new, 'n', sizeof new);
    assert_int_equal(table_memtable_open(&table), 0);
    for (size_t key_bytes = 0; key_bytes <= sizeof key; key_bytes += 100) {
        for (size_t count = 0; count < sizeof old; count++) {
            const struct bytes same_size = bytes_borrow(new, count), other = bytes_borrow(new, 9);
            assert_int_equal(table->ops->put(table, key, key_bytes, bytes_borrow(old, count)), 0);
            assert_int_equal(table_undo_put(&undo, table, key, key_bytes, &same_size, false), 0);
            assert_int_equal(table_undo_put(&undo, table, key, key_bytes, &other, false), 0);
            assert_int_equal(table_undo_revert(&undo, table), 0);
            assert_int_equal(table->ops->get(table, key, key_bytes, &value), 0);
            assert_true(value.count == count && memcmp(value.data, old, count) == 0);
            bytes_unref(&value);
        }
    }
    table_undo_deinit(&undo);
    table->ops->close(table);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(repeated_changes_are_condensed),
                                       cmocka_unit_test(a_large_log_restores_every_row),
                                       cmocka_unit_test(values_of_every_size_are_restored)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
