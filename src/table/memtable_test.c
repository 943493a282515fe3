/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: what the suite of tables cannot see of memtable: its memory rules and the bounded giving
 * back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "skein/error.h"
#include "table/lend.h"
#include "table/memtable.h"

static struct table *
open_table(void)
{
    struct table *table = NULL;
    assert_int_equal(table_memtable_open(&table), 0);
    return table;
}

static void
put(struct table *table, uint32_t number, struct bytes value)
{
    uint8_t key[4];
    for (size_t i = 0; i < 4; i++)
        key[i] = (uint8_t)(number >> (24 - 8 * i));
    assert_int_equal(table->ops->put(table, key, sizeof(key), value), 0);
}

static uint64_t
memory(struct table *table)
{
    struct table_stats stats;
    table->ops->stats(table, &stats);
    return stats.memory_bytes;
}

static void
test_small_part_of_large_buffer_is_copied(void **state)
{
    struct table *table = open_table();
    struct bytes large = bytes_of(bytes_new(100000), 100000);
    memset(large.buf->data, 'x', 100000);
    struct bytes part = bytes_slice(large, 100, 2000);
    put(table, 1, part);
    assert_int_equal(large.buf->refs, 2);
    struct bytes most = bytes_slice(large, 0, 90000);
    put(table, 2, most);
    assert_int_equal(large.buf->refs, 4);
    put(table, 2, part);
    assert_int_equal(large.buf->refs, 3);
    bytes_unref(&part);
    bytes_unref(&most);
    bytes_unref(&large);
    table->ops->close(table);
}

static void
test_overwrite_in_place_spares_readers(void **state)
{
    struct table *table = open_table();
    struct bytes held;
    put(table, 1, bytes_borrow("aaaa", 4));
    uint64_t before = memory(table);
    put(table, 1, bytes_borrow("bbbb", 4));
    assert_int_equal(memory(table), before);
    assert_int_equal(table->ops->get(table, "\0\0\0\1", 4, &held), 0);
    put(table, 1, bytes_borrow("cccc", 4));
    assert_memory_equal(held.data, "bbbb", 4);
    bytes_unref(&held);
    table->ops->close(table);
}

static void
test_clear_gives_back_in_steps(void **state)
{
    struct table *table = open_table();
    struct bytes value;
    uint64_t empty = memory(table);
    for (uint32_t i = 0; i < 10000; i++)
        put(table, i, bytes_borrow("v", 1));
    uint64_t full = memory(table);
    table->ops->clear(table);
    uint64_t after_clear = memory(table);
    assert_true(after_clear > full * 9 / 10);
    uint64_t last = after_clear;
    size_t steps = 0;
    for (; memory(table) > empty; steps++) {
        assert_int_equal(table->ops->get(table, "x", 1, &value), -SKEIN_ENOTFOUND);
        assert_true(last - memory(table) <= 64 * 256);
        last = memory(table);
        assert_true(steps < 10000);
    }
    assert_true(steps > 100);
    table->ops->close(table);
}

static void
test_snapshot_costs_what_changed(void **state)
{
    struct table *table = open_table();
    for (uint32_t i = 0; i < 10000; i++)
        put(table, i, bytes_borrow("v", 1));
    uint64_t full = memory(table);
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    assert_int_equal(memory(table), full);
    put(table, 5000, bytes_borrow("w", 1));
    assert_true(memory(table) - full < 8192);
    assert_int_equal(table->ops->remove(table, "none", 4), -SKEIN_ENOTFOUND);
    assert_true(memory(table) - full < 8192);
    table->ops->snapshot_release(snapshot);
    for (size_t i = 0; i < 10; i++)
        put(table, 5000, bytes_borrow("w", 1));
    assert_int_equal(memory(table), full);
    table->ops->close(table);
}

/* Returns the value's first byte, or 0. */
static uint8_t
get(struct table *table, const uint8_t key[4])
{
    struct bytes value;
    if (table->ops->get(table, key, 4, &value) < 0)
        return 0;
    uint8_t first = value.data[0];
    bytes_unref(&value);
    return first;
}

static void
test_hints_respect_snapshots_and_changes(void **state)
{
    static const uint8_t key[4] = {0, 0, 1, 5}, before[4] = {0, 0, 1, 4};
    struct table *table = open_table();
    struct bytes found_key, value;
    for (uint32_t i = 0; i < 10000; i++)
        put(table, i, bytes_borrow("v", 1));
    assert_int_equal(get(table, key), 'v');
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    put(table, 0x105, bytes_borrow("w", 1));
    struct table_cursor *cursor = memtable_cursor_open(table, snapshot, key, 4);
    assert_true(memtable_cursor_next(cursor, &found_key, &value) >= 0);
    assert_int_equal(value.data[0], 'v');
    memtable_cursor_close(cursor);
    table->ops->snapshot_release(snapshot);
    assert_int_equal(table->ops->remove(table, before, 4), 0);
    assert_int_equal(get(table, key), 'w');
    assert_int_equal(table->ops->remove(table, key, 4), 0);
    assert_int_equal(get(table, key), 0);
    table->ops->close(table);
}

static void
test_cursor_outlives_its_snapshot(void **state)
{
    struct table *table = open_table();
    struct bytes key, value;
    for (uint32_t i = 0; i < 1000; i++)
        put(table, i, bytes_borrow("v", 1));
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    struct table_cursor *cursor = table->ops->cursor_open(table, snapshot, NULL, 0);
    table->ops->snapshot_release(snapshot);
    table->ops->clear(table);
    size_t count = 0;
    while (table->ops->cursor_next(cursor, &key, &value) == 0) {
        put(table, (uint32_t)count++, bytes_borrow("w", 1));
        assert_memory_equal(value.data, "v", 1);
    }
    assert_int_equal(count, 1000);
    table->ops->cursor_close(cursor);
    table->ops->close(table);
}

/* The rows of 16-byte keys with 20-byte strings and no expiry, in random order. */
static void
test_small_rows_are_packed(void **state)
{
    struct table *table = open_table();
    uint8_t key[23] = {'k'}, value[28] = {0};
    memset(value + 8, 'v', 20);
    for (uint64_t i = 0; i < 30000; i++) {
        uint64_t hash = i * UINT64_C(0x9e3779b97f4a7c15);
        hash = (hash ^ hash >> 32) * UINT64_C(0xd6e8feb86659fd93);
        memcpy(key + 1, &hash, 8);
        assert_int_equal(table->ops->put(table, key, sizeof(key), bytes_borrow(value, 28)), 0);
    }
    struct table_stats stats;
    table->ops->stats(table, &stats);
    assert_in_range(stats.memory_bytes / 30000, 48, 64);
    assert_in_range(stats.current_bytes, stats.memory_bytes / 20 * 19,
                    stats.memory_bytes / 20 * 21);
    table->ops->close(table);
}

static void
test_record_in_more_versions_than_its_count_holds(void **state)
{
    struct table_snapshot *snapshots[2 * RECORD_REFS_MAX + 10];
    struct table *table = open_table();
    struct bytes key, value;
    for (uint32_t i = 0; i < 200; i++)
        put(table, i, bytes_borrow("v", 1));
    for (uint32_t i = 0; i < BASE_COUNT_OF(snapshots); i++) {
        put(table, 100, bytes_borrow(&i, sizeof(i)));
        snapshots[i] = table->ops->snapshot_take(table);
    }
    for (uint32_t i = 0; i < BASE_COUNT_OF(snapshots); i++) {
        struct table_cursor *cursor = table->ops->cursor_open(table, snapshots[i], NULL, 0);
        for (uint32_t n = 0; n < 200; n++) {
            assert_int_equal(table->ops->cursor_next(cursor, &key, &value), 0);
            assert_int_equal(key.data[3], n);
            assert_memory_equal(value.data, n == 100 ? (const void *)&i : "v", value.count);
        }
        table->ops->cursor_close(cursor);
        table->ops->snapshot_release(snapshots[i]);
    }
    table->ops->close(table);
}

/* Every round leaves a tenth of its keys behind, in slots that no later value fits. Separators have
 * the size of the first round's rows, so they move as well. */
static void
test_sparse_slabs_are_given_back(void **state)
{
    enum { ROUND_KEYS = 30000, ROUNDS = 4 };
    static const size_t lengths[ROUNDS] = {3, 100, 160, 220};
    struct table *table = open_table();
    const struct slabs *slabs = &BASE_CONTAINER_OF(table, struct memtable, base)->slabs;
    uint8_t text[220];
    for (uint32_t round = 0; round < ROUNDS; round++) {
        uint32_t first = round ? 10 * ROUND_KEYS + round * ROUND_KEYS : 0;
        uint32_t end = first + (round ? 1 : 10) * ROUND_KEYS;
        for (uint32_t i = first; i < end; i++) {
            memset(text, (int)(i % 251 + 1), sizeof(text));
            put(table, i, bytes_borrow(text, lengths[round]));
        }
        for (uint32_t i = first; i < end; i++) {
            uint32_t key = __builtin_bswap32(i);
            if (i % 10)
                assert_int_equal(table->ops->remove(table, &key, 4), 0);
        }
        assert_true(slabs->free_bytes <= SLABS_FREE_BYTES_MIN + slabs->used_bytes / 2);
    }
    for (uint32_t i = 0; i < (10 + ROUNDS) * ROUND_KEYS; i += 10) {
        uint32_t key = __builtin_bswap32(i);
        assert_int_equal(get(table, (const uint8_t *)&key), i / ROUND_KEYS == 10 ? 0 : i % 251 + 1);
    }
    table->ops->close(table);
}

static void
test_peek_lends_only_what_nobody_shares(void **state)
{
    static const uint8_t key[4] = {0, 0, 0, 1}, zeros[20];
    uint8_t text[700];
    struct table *table = open_table();
    struct bytes held;
    size_t count;
    assert_null(table->ops->peek(table, key, 4, &count));
    put(table, 1, bytes_borrow(zeros, sizeof(zeros)));
    assert_null(table->ops->peek(table, key, 4, &count));
    for (size_t length = 7; length <= sizeof(text); length *= 100) {
        memset(text, 'a', sizeof(text));
        put(table, 1, bytes_borrow(text, length));
        assert_int_equal(table->ops->get(table, key, 4, &held), 0);
        uint8_t *data = table->ops->peek(table, key, 4, &count);
        assert_true(!data || data != held.data);
        bytes_unref(&held);
        struct table_snapshot *snapshot = table->ops->snapshot_take(table);
        assert_null(table->ops->peek(table, key, 4, &count));
        put(table, 2, bytes_borrow("b", 1)); /* the leaf is its own now, but not the record */
        assert_null(table->ops->peek(table, key, 4, &count));
        table->ops->snapshot_release(snapshot);
        data = table->ops->peek(table, key, 4, &count);
        assert_non_null(data);
        assert_int_equal(count, length);
        data[0] = 'c';
        assert_int_equal(get(table, key), 'c');
    }
    table->ops->close(table);
}

/* The first byte of row @number, as peek lends it; 0: it is not lent. */
static uint8_t
peek_page(struct table *table, uint64_t number)
{
    uint64_t key = __builtin_bswap64(number);
    size_t count;
    const uint8_t *data = table->ops->peek(table, &key, sizeof(key), &count);
    return data ? data[0] : 0;
}

static void
put_pages(struct table *table, uint64_t count, uint8_t fill, size_t bytes)
{
    uint8_t text[900];
    memset(text, fill, sizeof(text));
    for (uint64_t i = 0; i < count; i++) {
        uint64_t key = __builtin_bswap64(i);
        assert_int_equal(table->ops->put(table, &key, sizeof(key), bytes_borrow(text, bytes)), 0);
    }
}

static void
expect_pages(struct table *table, uint64_t count, uint8_t fill)
{
    for (uint64_t i = 0; i < 3 * count; i++)
        assert_int_equal(peek_page(table, i % count), fill);
}

/* Runs of neighbouring pages come and go, with and without an older version. */
static void
test_runs_of_pages_agree_with_a_model(void **state)
{
    enum { COUNT = 3000 };
    struct table *table = open_table();
    struct table_snapshot *snapshot = NULL;
    uint8_t fills[COUNT] = {0}, text[400];
    for (uint64_t run = 1; run < 250; run++) {
        uint64_t first = run * 7919 % COUNT;
        memset(text, (int)run, sizeof(text));
        for (uint64_t i = first; i < first + run * 3 && i < COUNT; i++) {
            uint64_t key = __builtin_bswap64(i);
            if (run % 3 == 0)
                assert_int_equal(table->ops->remove(table, &key, 8) == 0, fills[i] != 0);
            else
                assert_int_equal(table->ops->put(table, &key, 8, bytes_borrow(text, sizeof(text))),
                                 0);
            fills[i] = run % 3 == 0 ? 0 : text[0];
            (void)peek_page(table, i);
        }
        if (snapshot)
            table->ops->snapshot_release(snapshot);
        snapshot = run % 4 == 0 ? table->ops->snapshot_take(table) : NULL;
        for (uint64_t i = 0; i < COUNT; i++) {
            uint64_t key = __builtin_bswap64(i);
            struct bytes value = {0};
            int rc = snapshot && i % 2 ? table->ops->snapshot_get(snapshot, &key, 8, &value)
                                       : table->ops->get(table, &key, 8, &value);
            assert_int_equal(rc == 0 ? value.data[0] : 0, fills[i]);
            bytes_unref(&value);
        }
    }
    table->ops->close(table);
}

static void
test_shortcuts_lead_only_to_current_records(void **state)
{
    enum { COUNT = 500 };
    struct table *table = open_table();
    uint64_t key = __builtin_bswap64(7);
    uint8_t *data;
    put_pages(table, COUNT, 'a', 400);
    expect_pages(table, COUNT, 'a');
    assert_true(BASE_CONTAINER_OF(table, struct memtable, base)->shortcuts.used_count == COUNT);
    put_pages(table, COUNT, 'b', 900);
    expect_pages(table, COUNT, 'b');

    /* Old records live on in a snapshot, then in its cursor, and then on the pending list. */
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    struct table_cursor *cursor = table->ops->cursor_open(table, snapshot, "", 0);
    expect_pages(table, COUNT, 0);
    put_pages(table, COUNT, 'c', 20);
    expect_pages(table, COUNT, 'c');
    table->ops->snapshot_release(snapshot);
    expect_pages(table, COUNT, 'c');
    table->ops->cursor_close(cursor);
    expect_pages(table, COUNT, 'c');

    /* An edit must not take the record of the last peek from a snapshot. */
    put_pages(table, COUNT, 'd', 400);
    expect_pages(table, COUNT, 'd');
    assert_int_equal(peek_page(table, 7), 'd');
    snapshot = table->ops->snapshot_take(table);
    assert_int_equal(table->ops->edit(table, &key, sizeof(key), 400, &data), 0);
    data[0] = 'e';
    struct bytes row_key, value;
    cursor = table->ops->cursor_open(table, snapshot, &key, sizeof(key));
    assert_int_equal(table->ops->cursor_next(cursor, &row_key, &value), 0);
    assert_int_equal(value.data[0], 'd');
    table->ops->cursor_close(cursor);
    table->ops->snapshot_release(snapshot);
    assert_false(table_memtable_reclaim(table, SIZE_MAX));
    assert_int_equal(peek_page(table, 7), 'e');

    assert_int_equal(table->ops->remove(table, &key, sizeof(key)), 0);
    assert_int_equal(peek_page(table, 7), 0);
    table->ops->clear(table);
    expect_pages(table, COUNT, 0);
    assert_false(table_memtable_reclaim(table, SIZE_MAX));
    assert_true(memory(table) < 200);
    table->ops->close(table);
}

static void
expect_next(struct table *table, struct table_cursor *cursor, uint32_t number)
{
    struct bytes key, value;
    assert_int_equal(table->ops->cursor_next(cursor, &key, &value), 0);
    assert_int_equal(key.data[2] << 8 | key.data[3], number);
    assert_int_equal(value.count, 3);
    assert_memory_equal(value.data, "old", 3);
}

static void
put_range(struct table *table, uint32_t from, uint32_t to, const char *value)
{
    for (uint32_t i = from; i < to; i++)
        put(table, i, bytes_borrow(value, 3));
}

static void
test_draining_frees_what_is_behind_the_cursor(void **state)
{
    struct table *table = open_table();
    struct bytes key, value;
    put_range(table, 0, 20000, "old");
    uint64_t full = memory(table), slack = full / 50;
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    struct table_cursor *cursor = table->ops->cursor_drain(snapshot);
    for (uint32_t i = 0; i < 10000; i++)
        expect_next(table, cursor, i);
    put_range(table, 0, 10000, "new");
    assert_true(memory(table) < full + slack);
    put_range(table, 10000, 20000, "new");
    assert_true(memory(table) > full + full / 3);
    for (uint32_t i = 10000; i < 20000; i++)
        expect_next(table, cursor, i);
    assert_true(memory(table) < full + slack);
    for (int i = 0; i < 2; i++)
        assert_int_equal(table->ops->cursor_next(cursor, &key, &value), -SKEIN_ENOTFOUND);
    table->ops->cursor_close(cursor);
    table->ops->snapshot_release(snapshot);
    assert_false(table_memtable_reclaim(table, 1));
    assert_int_equal(memory(table), full);
    table->ops->close(table);
}

/* Closing the table asserts that nothing has leaked, wherever the draining cursor stopped. */
static void
test_draining_spares_other_versions(void **state)
{
    for (uint32_t stop = 0; stop <= 9000; stop += 1500) {
        struct table *table = open_table();
        put_range(table, 0, 9000, "old");
        struct table_snapshot *other = table->ops->snapshot_take(table);
        struct table_snapshot *snapshot = table->ops->snapshot_take(table);
        struct table_cursor *cursor = table->ops->cursor_drain(snapshot);
        for (uint32_t i = 0; i < stop; i++) {
            expect_next(table, cursor, i);
            put(table, i * 7919 % 12000, bytes_borrow("new", 3));
            if (i == 5000)
                table->ops->clear(table);
        }
        table->ops->cursor_close(cursor);
        table->ops->snapshot_release(snapshot);
        assert_false(table_memtable_reclaim(table, SIZE_MAX));
        cursor = table->ops->cursor_open(table, other, NULL, 0);
        for (uint32_t i = 0; i < 9000; i++)
            expect_next(table, cursor, i);
        table->ops->cursor_close(cursor);
        table->ops->snapshot_release(other);
        table->ops->close(table);
    }
}

/* Closing checks that each table has given back exactly the memory that it has counted. */
static void
test_lent_rows_are_shared_and_keep_their_values(void **state)
{
    struct table *lender = open_table(), *borrower = open_table();
    const struct table_ops *ops = lender->ops;
    struct table_stats stats;
    struct bytes key, value;
    uint8_t data[2000] = {1}, first[4] = {0}, *edited;
    size_t count;
    for (uint32_t i = 0; i < 500; i++)
        put(lender, i, bytes_borrow(data, i % 5 == 4 ? 10 : sizeof data));
    assert_non_null(ops->peek(lender, first, sizeof first, &count));
    assert_true(table_can_lend(lender, borrower));
    struct table_cursor *cursor = ops->cursor_open(lender, NULL, "", 0);
    while (ops->cursor_next(cursor, &key, &value) == 0) {
        table_lend_row(cursor, borrower);
        assert_int_equal(ops->put(borrower, key.data, key.count, value), 0);
        table_lend_row(NULL, borrower);
    }
    ops->cursor_close(cursor);
    ops->stats(borrower, &stats);
    assert_true(stats.memory_bytes < stats.data_bytes / 10);

    assert_null(ops->peek(lender, first, sizeof first, &count));
    assert_int_equal(ops->edit(lender, first, sizeof first, sizeof data, &edited), 0);
    edited[0] = data[0] = 2;
    for (uint32_t i = 1; i < 250; i++)
        put(lender, i, bytes_borrow(data, sizeof data));
    cursor = ops->cursor_open(borrower, NULL, "", 0);
    for (count = 0; ops->cursor_next(cursor, &key, &value) == 0; count++)
        assert_int_equal(value.data[0], 1);
    assert_int_equal(count, 500);
    ops->cursor_close(cursor);
    ops->close(borrower);
    assert_int_equal(ops->peek(lender, first, sizeof first, &count)[0], 2);
    ops->close(lender);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_small_part_of_large_buffer_is_copied),
        cmocka_unit_test(test_overwrite_in_place_spares_readers),
        cmocka_unit_test(test_clear_gives_back_in_steps),
        cmocka_unit_test(test_snapshot_costs_what_changed),
        cmocka_unit_test(test_hints_respect_snapshots_and_changes),
        cmocka_unit_test(test_cursor_outlives_its_snapshot),
        cmocka_unit_test(test_draining_frees_what_is_behind_the_cursor),
        cmocka_unit_test(test_draining_spares_other_versions),
        cmocka_unit_test(test_small_rows_are_packed),
        cmocka_unit_test(test_record_in_more_versions_than_its_count_holds),
        cmocka_unit_test(test_sparse_slabs_are_given_back),
        cmocka_unit_test(test_peek_lends_only_what_nobody_shares),
        cmocka_unit_test(test_runs_of_pages_agree_with_a_model),
        cmocka_unit_test(test_shortcuts_lead_only_to_current_records),
        cmocka_unit_test(test_lent_rows_are_shared_and_keep_their_values),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
