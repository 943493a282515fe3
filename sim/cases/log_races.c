/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the write-ahead log keeps its entries when it lacks fibers or room in its queue, and when
 * a segment changes or is damaged while it is being read, moved from or removed.
 */
#include "sim/cases/log_fixture.h"

#include "disk/wal/wal_frame.h"
#include "disk/wal/wal_reference.h"

#define OLDEST LOG_DIR "/00000001.wal"

/* The log works without its optional fibers, and closes as usual. */
static void
few_fibers(struct test_cluster *cluster)
{
    log_begin(100);
    log_case.options.dir = "/log.0"; /* a shared log has one more fiber */
    log_case.options.scrub_period_ns = SIM_SECOND;
    for (uint32_t count = 0; count < 5; count++) {
        case_limit_fibers(count);
        int rc = log_try_open();
        case_limit_fibers(CASE_ANY_COUNT);
        skein_assert(rc == (count < 2 ? -SKEIN_EAGAIN : 0));
        if (rc == 0) {
            log_append(0, 20);
            CASE_DURABLE("/log.0");
            log_close();
        }
        skein_scope_join(&log_case.scope);
    }
}

static void
append_in_fiber(void *group)
{
    log_append(*(const uint32_t *)group, 3);
}

/* A write that finds the queue full waits for room. */
static void
full_queue(struct test_cluster *cluster)
{
    uint32_t other = 1;
    log_begin(3000);
    log_case.options.queue_bytes_max = 4000;
    log_open();
    log_spawn(append_in_fiber, &other);
    log_append(0, 3);
    log_join();
    log_close_and_verify();
}

/* Group 0 writes until the keeper has begun to read the oldest segment, or has given up. */
static void
provoke_move(void)
{
    for (uint32_t i = 0; !log_case.wal->move && !test_log_count("cannot read what pins"); i++) {
        skein_assert(i < 200);
        log_append(0, 1);
        log_compact(0, log_case.groups[0].last);
    }
}

/* Entries that were compacted or overwritten while their segment was read do not come back. */
static void
changes_during_a_move(struct test_cluster *cluster)
{
    log_start(100);
    log_append(1, 4);
    case_delay(BACKEND_READ, "01.wal", 100);
    provoke_move();
    case_sleep(50);
    log_compact(1, 1);
    skein_assert(log_append_after(log_case.wal, 1, &log_case.groups[1], 3, 1) == 0);
    case_delay(BACKEND_READ, "", 0);
    case_sleep(200);
    skein_assert(log_stats().moved_bytes ==
                 WAL_FRAME_HEAD_BYTES + 2 * (WAL_ENTRY_HEAD_BYTES + 100));
    log_append(0, 1);
    log_close_and_verify();
}

/* A damaged segment is neither moved from nor read, and stays until nothing needs it. */
static void
damage_stops_a_move(struct test_cluster *cluster)
{
    struct wal_group_recovery run;
    log_start(100);
    log_append(1, 4);
    test_flip(OLDEST, 4 * WAL_BLOCK_BYTES + 100);
    case_delay(BACKEND_READ, "01.wal", 10);
    provoke_move();
    case_sleep(100);
    skein_assert(test_log_count("cannot read what pins the oldest segment") == 1);
    skein_assert(log_stats().moved_bytes == 0 && test_exists(OLDEST) && !log_case.wal->move);
    log_compact(1, 4);
    log_append(0, 1);
    case_sleep(10);
    skein_assert(!test_exists(OLDEST));
    skein_assert(wal_read(log_case.wal, 1, 1, &run) == -SKEIN_ENOTFOUND);
    case_delay(BACKEND_READ, "", 0);
    log_close();
}

static void
release_soon(void *arg)
{
    case_sleep(50);
    wal_hold(log_case.wal, 1, 0);
}

/* Entries that are released during a read are not handed out: their file may have been reused. */
static void
released_during_a_read(struct test_cluster *cluster)
{
    struct wal_group_recovery run;
    log_start(100);
    log_append(1, 1);
    log_compact(1, 1);
    wal_hold(log_case.wal, 1, 1);
    log_append(1, 3);
    log_compact(1, 4);
    case_delay(BACKEND_READ, "01.wal", 100);
    log_spawn(release_soon, NULL);
    skein_assert(wal_read(log_case.wal, 1, 2, &run) == -SKEIN_ENOTFOUND);
    log_join();
    case_delay(BACKEND_READ, "", 0);
    log_close();
}

/* A large segment is freed in steps. Neither a failed removal nor a stop leaves its file open. */
static void
large_segments(struct test_cluster *cluster)
{
    log_begin(1 << 20);
    log_case.options.segment_bytes = 2 << 20;
    log_open();
    log_append(0, 2);
    log_case.wal->segments.items[0].unclean = true; /* so that its file is not reused */
    log_append(0, 1);
    case_break(BACKEND_UNLINK, "01.wal", -EIO);
    case_delay(BACKEND_TRUNCATE, "", 100);
    log_compact(0, 3);
    log_append(0, 1);
    case_sleep(1000);
    skein_assert(test_log_count("cannot remove a segment") > 0 && test_exists(OLDEST));
    case_break(BACKEND_UNLINK, "", 0);
    log_compact(0, 4);
    log_append(0, 1);
    for (uint32_t ms = 0; test_exists(OLDEST); ms += 10, case_sleep(10))
        skein_assert(ms < 10000);
    log_close();
    case_delay(BACKEND_TRUNCATE, "", 0);
}

/* An entry that is overwritten while its copy waits for the writer does not come back. */
static void
changes_before_the_copy(struct test_cluster *cluster)
{
    uint32_t busy = 0;
    log_start(100);
    log_append(1, 4);
    case_delay(BACKEND_READ, "01.wal", 100);
    provoke_move();
    case_sleep(20);
    case_delay(BACKEND_WRITE, ".wal", 200);
    log_spawn(append_in_fiber, &busy);
    case_sleep(150);
    skein_assert(log_case.wal->move && log_case.wal->move->ready);
    case_delay(BACKEND_WRITE, "", 0);
    log_compact(1, 1);
    skein_assert(log_append_after(log_case.wal, 1, &log_case.groups[1], 3, 1) == 0);
    log_join();
    case_sleep(10);
    CASE_IN((log_stats().moved_bytes - WAL_FRAME_HEAD_BYTES) / (WAL_ENTRY_HEAD_BYTES + 100), 2, 4);
    log_append(0, 1);
    log_close_and_verify();
}

/* A state that is written in several pieces arrives whole, and nothing before it can be read. */
static void
state_in_pieces(struct test_cluster *cluster)
{
    static uint8_t zeros[600 << 10];
    struct raft_entry entries[3];
    const struct wal_group_recovery state = {.hard_state.term = 1,
                                             .start_index = 10,
                                             .start_term = 1,
                                             .entries = entries,
                                             .entry_count = BASE_COUNT_OF(entries)};
    struct wal_group_recovery found;
    for (size_t i = 0; i < BASE_COUNT_OF(entries); i++)
        entries[i] = (struct raft_entry){
            .term = 1, .index = 11 + i, .data = bytes_borrow(zeros, sizeof zeros)};
    log_begin(100);
    log_case.options.segment_bytes = 2 << 20;
    skein_assert(log_try_open() == 0 && wal_state_put(log_case.wal, 0, &state) == 0);
    wal_hold(log_case.wal, 0, 1);
    skein_assert(wal_read(log_case.wal, 0, 5, &found) == -SKEIN_ENOTFOUND);
    log_close();
    skein_assert(wal_state_read(&log_case.options, &found, case_why) == 0);
    skein_assert(found.start_index == 10 && found.entry_count == 3 && found.entries->index == 11);
    wal_group_recovery_deinit(&found);
}

/* A read of held entries reports a disk error, and damage even in the last block. */
static void
unreadable_entries(struct test_cluster *cluster)
{
    struct wal_group_recovery run;
    log_start(100);
    log_append(1, 3);
    wal_hold(log_case.wal, 1, 1);
    case_break(BACKEND_READ, "01.wal", -EIO);
    skein_assert(wal_read(log_case.wal, 1, 2, &run) == -EIO);
    case_break(BACKEND_READ, "", 0);
    test_flip(OLDEST, 4 * WAL_BLOCK_BYTES + 100);
    skein_assert(wal_read(log_case.wal, 1, 2, &run) == -SKEIN_ECORRUPT);
    log_close();
}

static void
ignore_outcome(struct wal_write *write, int status)
{
}

/* A group that is written to again before its end is durable keeps the new entries. */
static void
forgotten_and_reused(struct test_cluster *cluster)
{
    struct wal_write forget = {.group = 1, .forget = true, .on_durable = ignore_outcome};
    log_start(100);
    log_append(1, 3);
    skein_assert(wal_submit(log_case.wal, &forget) == 0);
    log_case.groups[1] = (struct log_model){0};
    log_append(1, 1);
    log_append(0, 20);
    log_compact(0, 20);
    case_sleep(10);
    log_close_and_verify();
}

/* A compaction that arrives while the group's end is being written goes with the group. */
static void
compaction_of_a_forgotten_group(struct test_cluster *cluster)
{
    struct wal_write forget = {
        .group = 1, .sync = true, .forget = true, .on_durable = ignore_outcome};
    log_start(100);
    log_append(1, 3);
    case_delay(BACKEND_WRITE, "01.wal", 20);
    skein_assert(wal_submit(log_case.wal, &forget) == 0);
    case_sleep(10);
    log_compact(1, 2);
    log_case.groups[1] = (struct log_model){0};
    log_append(0, 2);
    case_delay(BACKEND_WRITE, "", 0);
    log_close_and_verify();
}

/* Writes that need no sync fail too when the disk does. */
static void
failure_with_a_lazy_write(struct test_cluster *cluster)
{
    struct wal_write lazy = {.on_durable = ignore_outcome};
    struct log_model lost = {0};
    log_start(100);
    log_append(0, 14);
    case_break(BACKEND_WRITE, "newest", -EIO);
    skein_assert(wal_submit(log_case.wal, &lazy) == 0);
    skein_assert(log_append_after(log_case.wal, 1, &lost, 0, 1) == -EIO);
    case_break(BACKEND_WRITE, "", 0);
    log_close_and_verify();
}

CASE(few_fibers, 1)
CASE(full_queue, 1)
CASE(changes_during_a_move, 1)
CASE(damage_stops_a_move, 1)
CASE(released_during_a_read, 1)
CASE(large_segments, 1)
CASE(changes_before_the_copy, 1)
CASE(state_in_pieces, 1)
CASE(unreadable_entries, 1)
CASE(forgotten_and_reused, 1)
CASE(compaction_of_a_forgotten_group, 1)
CASE(failure_with_a_lazy_write, 1)

int
cases_log_races(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_few_fibers),
                                       cmocka_unit_test(test_full_queue),
                                       cmocka_unit_test(test_changes_during_a_move),
                                       cmocka_unit_test(test_damage_stops_a_move),
                                       cmocka_unit_test(test_released_during_a_read),
                                       cmocka_unit_test(test_large_segments),
                                       cmocka_unit_test(test_changes_before_the_copy),
                                       cmocka_unit_test(test_state_in_pieces),
                                       cmocka_unit_test(test_unreadable_entries),
                                       cmocka_unit_test(test_forgotten_and_reused),
                                       cmocka_unit_test(test_compaction_of_a_forgotten_group),
                                       cmocka_unit_test(test_failure_with_a_lazy_write)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
