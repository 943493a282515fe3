/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the keeper's work in the background harms nothing that the log has promised. */
#include "tests/support/disk_fixture.h"

#include <string.h>

#include "disk/pace.h"
#include "disk/wal/wal_int.h"
#include "skein/shard.h"
#include "tests/support/wal_fixture.h"

static char dir[256];

/* Segments that are not reused are freed in steps while the log is written, and none is cut before
 * the removal of its name is durable. */
static int
freed_main(void *arg)
{
    const uint64_t segment_bytes = 3 * DISK_PACE_FREE_BYTES;
    struct test_log log = {0};
    struct wal_stats stats;
    uint64_t index = 0;
    struct disk_test_record *record = disk_test_record();
    record->on = true;
    test_log_open(&log, dir, segment_bytes);
    do {
        test_log_append(&log, 1, ++index, 1, 200000);
        wal_stats(log.wal, &stats);
    } while (stats.segment_count < 8);
    size_t first_event = record->count;
    test_log_compact(&log, index);
    while (stats.segment_count > 3) {
        if (index < TEST_LOG_ENTRIES_MAX / 8)
            test_log_append(&log, 1, ++index, 1, 10);
        else
            test_log_settle(&log, 3);
        wal_stats(log.wal, &stats);
    }
    test_log_close(&log);
    record->on = false;
    uint32_t step_count = 0;
    bool is_unsynced = false;
    for (size_t i = first_event; i < record->count; i++) {
        const struct disk_test_event *event = &record->events[i];
        if (event->kind == BACKEND_UNLINK)
            is_unsynced = true;
        if (event->kind == BACKEND_SYNC && strcmp(event->path, dir) == 0)
            is_unsynced = false;
        assert_false(event->kind == BACKEND_TRUNCATE && is_unsynced);
        step_count += event->kind == BACKEND_TRUNCATE;
    }
    assert_true(step_count >= 2);
    disk_test_record_clear();
    test_log_open(&log, dir, segment_bytes);
    test_log_check(&log);
    test_log_close(&log);
    return 0;
}

static void
test_freed(void **state)
{
    disk_test_run(freed_main, NULL);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate_setup_teardown(test_freed, disk_test_begin, disk_test_end, dir),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
