/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the registry refuses and drops just what replica/registry.h says, because every member must
 * do alike, and what it exports comes back whole.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/wire.h"
#include "replica/registry.h"
#include "replica/session/sessions_internal.h"
#include "skein/error.h"

#define TEXT(text) bytes_borrow(text, strlen(text))
#define APPLY(time_ms, ...) apply((struct registry_update){__VA_ARGS__}, time_ms)

static struct table *table;
static const char zeros[REGISTRY_SWAP_BYTES_MAX + 1];

static int
open_table(void **state)
{
    return table_memtable_open(&table);
}

static int
close_table(void **state)
{
    table->ops->close(table);
    return 0;
}

/* **Returns** -SKEIN_ETOOBIG if it cannot be encoded. */
static int
apply(struct registry_update update, uint64_t time_ms)
{
    struct wire_writer out = {0};
    if (!registry_encode(&out, &update))
        return -SKEIN_ETOOBIG;
    assert_int_equal(registry_apply(table, bytes_borrow(out.data, out.count - 1), time_ms),
                     -SKEIN_EINVALID);
    wire_put_u8(&out, 0);
    assert_int_equal(registry_apply(table, bytes_borrow(out.data, out.count), time_ms),
                     -SKEIN_EINVALID);
    int rc = registry_apply(table, bytes_borrow(out.data, out.count - 1), time_ms);
    wire_writer_deinit(&out);
    return rc;
}

/* @wanted is NULL for no record. */
static void
expect(const char *name, const char *wanted)
{
    struct bytes value = {0};
    assert_int_equal(registry_get(table, name, &value), wanted != NULL);
    assert_int_equal(value.count, wanted ? strlen(wanted) : 0);
    assert_true(value.count == 0 || !wanted || memcmp(value.data, wanted, value.count) == 0);
    bytes_unref(&value);
}

static void
limits(void **state)
{
    for (size_t over = 0; over < 2; over++) {
        int rc = over ? -SKEIN_ETOOBIG : 0;
        const struct bytes longest = bytes_borrow(zeros, REGISTRY_SWAP_BYTES_MAX + over);
        assert_int_equal(
            APPLY(1, REGISTRY_PUT, bytes_borrow(zeros, REGISTRY_NAME_BYTES_MAX + over)), rc);
        assert_int_equal(
            APPLY(1, REGISTRY_PUT, TEXT("a"), bytes_borrow(zeros, REGISTRY_VALUE_BYTES_MAX + over)),
            rc);
        assert_int_equal(APPLY(1, REGISTRY_SWAP, TEXT("b"), longest), rc);
        assert_int_equal(APPLY(1, REGISTRY_SWAP, TEXT("b"), .expected = longest), rc);
        assert_int_equal(APPLY(1, .note = bytes_borrow(zeros, REGISTRY_NOTE_BYTES_MAX + over)), rc);
        assert_int_equal(APPLY(1, .journal = (uint8_t)(REGISTRY_JOURNAL_COUNT - 1 + over)), rc);
    }
    assert_int_equal(APPLY(1, REGISTRY_KEEP, TEXT("a")), -SKEIN_ETOOBIG);
    assert_int_equal(APPLY(1, REGISTRY_PUT), -SKEIN_ETOOBIG);
    assert_int_equal(APPLY(1, REGISTRY_SWAP + 1, TEXT("a")), -SKEIN_ETOOBIG);

    /* A full registry still replaces a record, and an expired one makes room. */
    for (uint32_t i = 2; i < REGISTRY_RECORD_COUNT_MAX; i++)
        assert_int_equal(APPLY(1, REGISTRY_PUT, bytes_borrow(&i, sizeof i)), 0);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT("c")), -SKEIN_EAGAIN);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT("a"), .expiry_ms = 10), 0);
    assert_int_equal(APPLY(9, REGISTRY_PUT, TEXT("c")), -SKEIN_EAGAIN);
    assert_int_equal(APPLY(10, REGISTRY_PUT, TEXT("c")), 0);
    expect("a", NULL);
}

static void
put_numbered(const char *prefix, uint32_t count)
{
    char name[32];
    for (uint32_t i = 0; i < count; i++) {
        int bytes = snprintf(name, sizeof name, "%s%u", prefix, i);
        const struct registry_update update = {REGISTRY_PUT, bytes_borrow(name, (size_t)bytes)};
        struct wire_writer out = {0};
        assert_true(registry_encode(&out, &update));
        assert_int_equal(registry_apply(table, bytes_borrow(out.data, out.count), 1), 0);
        wire_writer_deinit(&out);
    }
}

static void
an_application_cannot_use_up_the_clusters_records(void **state)
{
    struct wire_writer out = {0};
    put_numbered(REGISTRY_APP, REGISTRY_APP_COUNT_MAX);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT(REGISTRY_APP "x")), -SKEIN_EAGAIN);

    /* An earlier edition must give the result that the members of earlier releases get. */
    assert_true(registry_encode(&out, &(struct registry_update){REGISTRY_PUT, TEXT("token/x")}));
    assert_int_equal(registry_apply_in(8, table, bytes_borrow(out.data, out.count), 1),
                     -SKEIN_EAGAIN);
    wire_writer_deinit(&out);

    put_numbered("token/", REGISTRY_RECORD_COUNT_MAX);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT("token/x")), -SKEIN_EAGAIN);
    assert_int_equal(APPLY(1, REGISTRY_DELETE, TEXT(REGISTRY_APP "0")), 0);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT("token/x")), -SKEIN_EAGAIN);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT(REGISTRY_APP "x")), 0);
}

static void
append_value(void *text, struct bytes value)
{
    strncat(text, (const char *)value.data, value.count);
}

static void
records(void **state)
{
    char all[16] = "";
    assert_int_equal(APPLY(1, REGISTRY_DELETE, TEXT("t"), .note = TEXT("x")), -SKEIN_ENOTFOUND);
    assert_int_equal(APPLY(1, REGISTRY_SWAP, TEXT("t"), TEXT("1"), .expected = TEXT("0")),
                     -SKEIN_ENOTFOUND);
    assert_int_equal(registry_positions(table).last, 0);
    assert_int_equal(APPLY(1, REGISTRY_SWAP, TEXT("t"), TEXT("12")), 0);
    static const char *const others[] = {"", "1", "13", "123"};
    for (size_t i = 0; i < BASE_COUNT_OF(others); i++)
        assert_int_equal(APPLY(1, REGISTRY_SWAP, TEXT("t"), TEXT("2"), .expected = TEXT(others[i])),
                         -SKEIN_ENOTFOUND);
    assert_int_equal(APPLY(1, REGISTRY_SWAP, TEXT("t"), TEXT("2"), .expected = TEXT("12")), 0);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT("ta"), TEXT("3")), 0);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT("s"), TEXT("4")), 0);
    assert_int_equal(APPLY(1, REGISTRY_PUT, TEXT("u")), 0);
    assert_int_equal(registry_positions(table).last, 2);
    registry_each(table, "t", append_value, all);
    registry_each(table, "", append_value, all);
    assert_string_equal(all, "23423");
    expect("u", "");
    assert_int_equal(APPLY(1, REGISTRY_SWAP, TEXT("u"), TEXT("1")), -SKEIN_ENOTFOUND);
    assert_int_equal(APPLY(1, REGISTRY_SWAP, TEXT("t"), .expected = TEXT("2")), 0);
    assert_int_equal(APPLY(1, REGISTRY_DELETE, TEXT("s")), 0);
    expect("t", NULL);
    expect("s", NULL);
    expect("ta", "3");
}

static uint64_t
next_number(uint8_t journal, uint64_t after)
{
    struct registry_note note;
    if (!registry_next_note(table, journal, after, &note))
        return 0;
    assert_true(note.time_ms == 100 + note.number && note.text.count == 1 &&
                note.text.data[0] == 'n');
    bytes_unref(&note.text);
    return note.number;
}

static void
journals(void **state)
{
    assert_int_equal(APPLY(101, .journal = 1, .note = TEXT("n")), 0);
    for (uint64_t i = 1; i <= REGISTRY_NOTE_COUNT_MAX + 2; i++) {
        uint64_t dropped = i > REGISTRY_NOTE_COUNT_MAX ? i - REGISTRY_NOTE_COUNT_MAX : 0;
        assert_int_equal(APPLY(101 + i, .note = TEXT("n")), 0);
        const struct registry_positions positions = registry_positions(table);
        assert_true(positions.last == i + 1 && positions.journals[0].count == i - dropped);
        assert_int_equal(positions.journals[0].last_dropped, dropped ? dropped + 1 : 0);
        assert_int_equal(next_number(0, 0), dropped + 2);
        assert_true(next_number(0, i) == i + 1 && next_number(0, i + 1) == 0);
    }
    assert_true(next_number(1, 0) == 1 && next_number(2, 0) == 0 &&
                next_number(0, UINT64_MAX) == 0);
}

static void
exports(void **state)
{
    struct wire_writer outs[2] = {{0}};
    assert_int_equal(APPLY(101, REGISTRY_PUT, TEXT("t"), TEXT("1"), .note = TEXT("n")), 0);
    assert_int_equal(APPLY(101, REGISTRY_PUT, TEXT("u")), 0);
    assert_int_equal(table->ops->put(table, "s12345678", 9, bytes_borrow(zeros, 28)),
                     0); /* a session */
    registry_export(table, &outs[0]);
    registry_export_all(table, &outs[1]);
    for (uint64_t all = 0; all < 2; all++) {
        table->ops->clear(table);
        assert_int_equal(registry_import(table, bytes_borrow(outs[all].data, outs[all].count)), 0);
        expect("t", "1");
        expect("u", "");
        assert_true(next_number(0, 0) == all && registry_positions(table).last == all);
        assert_int_equal(registry_import(table, bytes_borrow(outs[all].data, outs[all].count - 1)),
                         -SKEIN_ECORRUPT);
        wire_writer_deinit(&outs[all]);
    }
    const struct bytes time = bytes_borrow(zeros, 8);
    assert_true(registry_owns(TEXT("j\00212345678"), time));
    assert_false(registry_owns(TEXT("j\00312345678"), time) ||
                 registry_owns(TEXT("j\0021234567"), time));
    assert_false(registry_owns(TEXT("m"), time) || registry_owns(TEXT(""), time));
    assert_false(registry_owns(TEXT("ab"), bytes_borrow(zeros, 7)));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_table, close_table)

int
main(void)
{
    const struct CMUnitTest tests[] = {TEST(limits),
                                       TEST(an_application_cannot_use_up_the_clusters_records),
                                       TEST(records), TEST(journals), TEST(exports)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
