/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: what release 0.5.0 stores about fatal entries stays readable, and damage halts nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "replica/apply/fatal.h"
#include "replica/registry.h"
#include "table/table.h"

#define LINEAGE 0x0807060504030201u

static const char file[] = "\1\2\3\4\5\6\7\10"                 /* lineage */
                           "\11\0\0\0\0\0\0\0\1\0"             /* last death, one entry */
                           "\52\0\0\0\0\0\0\0\5\0\0\0\0\0\0\0" /* index, term */
                           "\1\0\0\0\4\0\0\0"                  /* ordinals */
                           "\3\0\0\0\2\0\0\0\1"                /* deaths, crashes, just crashed */
                           "\7\0\0\0\0\0\0\0\7SIGSEGV";        /* build, cause */

static size_t
count_suspects(size_t file_bytes, uint64_t lineage)
{
    struct replica_fatal fatal = {0};
    fatal_decode(bytes_borrow(file, file_bytes), lineage, &fatal);
    mem_free(fatal.suspects);
    return fatal.count;
}

static void
the_stored_file_is_read(void **state)
{
    struct replica_fatal fatal = {0};
    fatal_decode(bytes_borrow(file, sizeof file - 1), LINEAGE, &fatal);
    assert_int_equal(fatal.counted_death, 9);
    assert_int_equal(fatal.count, 1);
    const struct suspect *suspect = fatal.suspects;
    assert_true(suspect->entry.index == 42 && suspect->entry.term == 5);
    assert_true(suspect->entry.first == 1 && suspect->entry.last == 4);
    assert_true(suspect->death_count == 3 && suspect->crash_count == 2);
    assert_true(suspect->has_just_crashed && suspect->build == 7);
    assert_string_equal(suspect->cause, "SIGSEGV");
    assert_true(fatal_is_proven(suspect));
    mem_free(fatal.suspects);
}

static void
a_short_or_foreign_file_accuses_no_entry(void **state)
{
    for (size_t count = 0; count < sizeof file - 1; count++)
        assert_int_equal(count_suspects(count, LINEAGE), 0);
    assert_int_equal(count_suspects(sizeof file - 1, LINEAGE + 1), 0);
}

static void
the_stored_record_is_read(void **state)
{
    static const char name[] = "left-out/ab0000000000000000000000000000cd/3/42";
    static const char value[] = "\1\5\0\0\0\0\0\0\0\1\0\0\0\4\0\0\0";
    const uint8_t cluster[16] = {0xab, [15] = 0xcd};
    const struct registry_update put = {.action = REGISTRY_PUT,
                                        .name = bytes_borrow(name, sizeof name - 1),
                                        .value = bytes_borrow(value, sizeof value - 1)};
    struct wire_writer update = {0};
    struct table *registry;
    struct left_out found;
    assert_int_equal(table_memtable_open(&registry), 0);
    assert_true(registry_encode(&update, &put));
    assert_int_equal(registry_apply(registry, bytes_borrow(update.data, update.count), 0), 0);
    assert_true(left_out_find(registry, cluster, 3, 42, &found));
    assert_true(found.index == 42 && found.term == 5 && found.first == 1 && found.last == 4);
    assert_false(left_out_find(registry, cluster, 2, 42, &found));
    wire_writer_deinit(&update);
    registry->ops->close(registry);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_stored_file_is_read),
                                       cmocka_unit_test(a_short_or_foreign_file_accuses_no_entry),
                                       cmocka_unit_test(the_stored_record_is_read)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
