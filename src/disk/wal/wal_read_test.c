/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: held entries can be read although a checkpoint covers them, the ones that count and not
 * those that they replaced, over segments; nothing else can, and nothing of them is left when they
 * are let go, nor after a start.
 */
#include "tests/support/disk_fixture.h"

#include "disk/wal/wal.h"
#include "tests/support/wal_fixture.h"
#include "skein/error.h"

#define SEGMENT_BYTES ((uint64_t)1 << 16)
#define ENTRY_BYTES 8000u

static char dir[256];

/* Of 60 entries the 31st to the 40th are of term 2, in the place of others. */
static void
fill(struct test_log *log)
{
    test_log_open(log, dir, SEGMENT_BYTES);
    for (uint64_t i = 1; i <= 40; i++)
        test_log_append(log, 1, i, 1, ENTRY_BYTES);
    for (uint64_t i = 31; i <= 60; i += 3)
        test_log_append(log, 2, i, 3, ENTRY_BYTES);
}

static void
check_run(const struct wal_group_recovery *run, uint64_t from)
{
    uint8_t data[ENTRY_BYTES];
    for (size_t i = 0; i < run->entry_count; i++) {
        const struct raft_entry *entry = &run->entries[i];
        assert_int_equal(entry->index, from + i);
        assert_int_equal(entry->term, entry->index > 30 ? 2 : 1);
        assert_int_equal(entry->data.count, ENTRY_BYTES);
        test_log_data(data, entry->index, entry->term, ENTRY_BYTES);
        assert_memory_equal(entry->data.data, data, ENTRY_BYTES);
    }
}

static int
held_main(void *arg)
{
    struct test_log log = {0};
    struct wal_group_recovery run = {0};
    (void)arg;
    fill(&log);
    assert_int_equal(wal_read(log.wal, 0, 21, &run), -SKEIN_ENOTFOUND); /* not held */
    wal_hold(log.wal, 0, 20);
    test_log_compact(&log, 55);
    test_log_append(&log, 2, 61, 1, ENTRY_BYTES);
    for (uint64_t next = 21; next <= 61; next += run.entry_count) {
        wal_group_recovery_deinit(&run);
        assert_int_equal(wal_read(log.wal, 0, next, &run), 0);
        assert_in_range(run.entry_count, 1, SEGMENT_BYTES / ENTRY_BYTES + 1);
        check_run(&run, next);
    }
    wal_group_recovery_deinit(&run);
    assert_int_equal(wal_read(log.wal, 0, 62, &run), -SKEIN_ENOTFOUND);
    assert_int_equal(wal_read(log.wal, 0, 5, &run), -SKEIN_ENOTFOUND);
    assert_int_equal(wal_read(log.wal, 1, 21, &run), -SKEIN_ENOTFOUND);
    wal_hold(log.wal, 0, 0);
    test_log_settle(&log, 4);
    assert_int_equal(wal_read(log.wal, 0, 21, &run), -SKEIN_ENOTFOUND);
    test_log_close(&log);
    return 0;
}

static void
test_held(void **state)
{
    (void)state;
    disk_test_run(held_main, NULL);
}

/* A start takes neither the memory nor the space for them. */
static int
restarted_main(void *arg)
{
    struct test_log log = {0};
    (void)arg;
    fill(&log);
    wal_hold(log.wal, 0, 20);
    test_log_compact(&log, 55);
    test_log_append(&log, 2, 61, 1, ENTRY_BYTES);
    test_log_close(&log);
    test_log_open(&log, dir, SEGMENT_BYTES);
    test_log_check(&log);
    assert_in_range(log.recovery.entries[0].index, 41, 56);
    test_log_settle(&log, 4);
    test_log_close(&log);
    return 0;
}

static void
test_restarted(void **state)
{
    (void)state;
    disk_test_run(restarted_main, NULL);
}

/* A start loads only the last covered entries of a large segment. The others stay readable. */
static int
large_segment_main(void *arg)
{
    struct test_log log = {0};
    struct wal_group_recovery run = {0};
    test_log_open(&log, dir, 16u << 20);
    test_log_append(&log, 1, 1, 12, 1000000);
    test_log_compact(&log, 11);
    test_log_append(&log, 1, 13, 1, ENTRY_BYTES);
    test_log_close(&log);
    test_log_open(&log, dir, SEGMENT_BYTES);
    test_log_check(&log);
    assert_int_equal(log.recovery.entries[0].index, 3);
    wal_hold(log.wal, 0, 1);
    assert_int_equal(wal_read(log.wal, 0, 2, &run), 0);
    wal_group_recovery_deinit(&run);
    test_log_close(&log);
    return 0;
}

static void
test_large_segment(void **state)
{
    disk_test_run(large_segment_main, NULL);
}

/* As after a repair, the log's start has another term than its entry there. The entries up to it
 * may never have been committed. */
static int
doubtful_main(void *arg)
{
    struct test_log log = {0};
    struct wal_group_recovery run = {0};
    test_log_open(&log, dir, SEGMENT_BYTES);
    test_log_append(&log, 1, 1, 3, ENTRY_BYTES);
    wal_compact(log.wal, 0, 3, 2);
    test_log_append(&log, 2, 4, 1, ENTRY_BYTES);
    test_log_close(&log);
    test_log_open(&log, dir, SEGMENT_BYTES);
    wal_hold(log.wal, 0, 1);
    assert_int_equal(wal_read(log.wal, 0, 3, &run), -SKEIN_ENOTFOUND);
    assert_int_equal(wal_read(log.wal, 0, 4, &run), 0);
    wal_group_recovery_deinit(&run);
    test_log_close(&log);
    return 0;
}

static void
test_doubtful(void **state)
{
    disk_test_run(doubtful_main, NULL);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate_setup_teardown(test_doubtful, disk_test_begin, disk_test_end,
                                                 dir),
        cmocka_unit_test_prestate_setup_teardown(test_held, disk_test_begin, disk_test_end, dir),
        cmocka_unit_test_prestate_setup_teardown(test_restarted, disk_test_begin, disk_test_end,
                                                 dir),
        cmocka_unit_test_prestate_setup_teardown(test_large_segment, disk_test_begin, disk_test_end,
                                                 dir),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
