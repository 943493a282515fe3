/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the background work of the write-ahead log, which prepares, removes, moves and scrubs
 * segments, happens neither too early nor too late, and reads no more than it needs.
 */
#include "sim/cases/log_fixture.h"

#include "disk/pace.h"
#include "disk/wal/wal_frame.h"

#define BLOCK_COUNT (LOG_SEGMENT_BYTES / WAL_BLOCK_BYTES)
#define MIB (1 << 20)

static uint64_t
read_count(void)
{
    return sim_disk_stats(case_state.host->disk)->reads;
}

static void
start_with(size_t entry_bytes, uint64_t segment_bytes)
{
    log_begin(entry_bytes);
    log_case.options.segment_bytes = segment_bytes;
    log_open();
}

/* ---- removing ---- */

static void
append_once(void *unused)
{
    log_append(0, 1);
}

/* A segment without live entries still holds the hard state, until the next carry is durable. */
static void
removal_waits_for_the_carry(struct test_cluster *cluster)
{
    log_start(100);
    log_append(0, BLOCK_COUNT - 3);
    log_compact(0, BLOCK_COUNT - 3);
    skein_assert(log_case.wal->next_block == BLOCK_COUNT);
    case_delay(BACKEND_WRITE, "newest", 50);
    log_spawn(append_once, NULL);
    case_sleep(40);
    skein_assert(log_case.wal->segment == 2 && test_exists(log_path(1)));
    log_join();
    case_delay(BACKEND_WRITE, "", 0);
    log_compact(0, BLOCK_COUNT - 2);
    case_sleep(10);
    skein_assert(!test_exists(log_path(1)));
    /* After a start, that carry is all it takes. */
    log_close();
    log_open();
    case_sleep(10);
    skein_assert(!test_exists(log_path(2)));
    log_close_and_verify();
}

/* A removal that fails is tried again when something more has become free, not at each write. */
static void
failing_removal(struct test_cluster *cluster)
{
    log_start(100);
    log_append(0, BLOCK_COUNT);
    case_sleep(10);
    case_break(BACKEND_RENAME, "01.wal", -EIO);
    log_compact(0, BLOCK_COUNT);
    for (uint32_t i = 0; i < 5; i++, case_sleep(5))
        log_append(0, 1);
    skein_assert(test_log_count("cannot remove a segment") == 1);
    case_break(BACKEND_RENAME, "", 0);
    log_close_and_verify();
}

/* A spare that found the disk full is made as soon as a removal has given room back. */
static void
room_for_the_spare(struct test_cluster *cluster)
{
    for (uint64_t bytes = MIB; bytes <= 2 * MIB; bytes += MIB) {
        const bool is_freed_in_steps = bytes > DISK_PACE_FREE_BYTES;
        start_with(bytes, bytes);
        case_sleep(100);
        case_break(BACKEND_ALLOCATE, ".tmp", -ENOSPC);
        log_append(0, 1);
        case_sleep(10);
        log_case.wal->segments.items[0].unclean = true; /* so that its file is not reused */
        case_delay(BACKEND_TRUNCATE, "", 50);
        if (is_freed_in_steps) {
            log_compact(0, 1);
            case_sleep(20);
        }
        skein_assert(!test_exists(log_path(3)));
        case_break(BACKEND_ALLOCATE, "", 0);
        if (!is_freed_in_steps)
            log_compact(0, 1);
        case_sleep(300);
        skein_assert(test_exists(log_path(3)) && test_log_count("leftover") == 0);
        case_delay(BACKEND_TRUNCATE, "", 0);
        log_close();
        test_remove(LOG_DIR);
    }
}

/* ---- pacing ---- */

static struct {
    enum backend_op_kind kind;
    uint64_t count, first_ms, last_ms;
} steps;

/* Each step takes 2 ms. The log's own writes are synced, and are no steps. */
static uint64_t
time_step(void *owner, const struct backend_op *op)
{
    if (op->kind != steps.kind || (op->flags & SKEIN_FILE_DSYNC))
        return 0;
    steps.last_ms = case_now_ms();
    if (steps.count++ == 0)
        steps.first_ms = steps.last_ms;
    return 2 * SIM_MS;
}

static void
watch_steps(enum backend_op_kind kind)
{
    steps = (typeof(steps)){kind};
    sim_disk_faults(case_state.host->disk)->delay = time_step;
}

/* The log writes until @count steps have begun. Each is followed by its pause. */
static void
expect_paced(uint64_t count)
{
    for (; steps.count < count; case_sleep(5))
        skein_assert(wal_write_now(log_case.wal, (struct wal_write){0}) == 0);
    const uint64_t step_ms = (steps.last_ms - steps.first_ms) / (steps.count - 1);
    CASE_IN(step_ms, 2 * DISK_PACE_FACTOR, 4 * (1 + DISK_PACE_FACTOR));
}

static void
pacing(struct test_cluster *cluster)
{
    start_with(MIB, 12 * MIB);
    watch_steps(BACKEND_WRITE);
    expect_paced(20);
    /* A stop does not wait until the spare is full. */
    const uint64_t begun_ms = case_now_ms();
    log_close();
    CASE_IN(case_now_ms() - begun_ms, 0, 6);

    log_case.groups[0].is_known = true;
    log_open();
    log_append(0, 13);
    case_sleep(1000);
    struct wal_segments *segments = &log_case.wal->segments;
    segments->items[0].unclean = true; /* so that its file is not reused */
    watch_steps(BACKEND_TRUNCATE);
    log_compact(0, 13);
    expect_paced(10);
    log_close();
}

/* ---- reading and moving ---- */

static int
feed(struct wal_scan *scan, uint32_t number)
{
    uint8_t *chunk = mem_alloc_aligned(WAL_BLOCK_BYTES, WAL_READ_BYTES);
    const uint64_t before = read_count();
    int rc = wal_segment_feed(log_case.wal, scan, number, chunk);
    CASE_IN(read_count() - before, 1, 2); /* the second finds the end of the file */
    mem_free(chunk);
    return rc;
}

/* The next segment is read only for the rest of a frame, and the active one only where durable. */
static void
feeding(struct test_cluster *cluster)
{
    struct wal_scan scan;
    log_start(10000); /* three blocks */
    log_append(0, 7);
    case_sleep(10);
    wal_scan_init(&scan, &log_case.options.identity);
    skein_assert(feed(&scan, 1) == 0 && wal_frame_unfinished(&scan, 1));
    skein_assert(feed(&scan, 2) == 0 && !wal_frame_unfinished(&scan, 1));
    skein_assert(scan.at.block == 3 && !wal_frame_unfinished(&scan, 2));
    wal_scan_deinit(&scan);
    /* A frame may end in the active segment. */
    skein_assert(wal_move_read(log_case.wal) == 0);
    case_sleep(10);
    log_close_and_verify();
    test_remove(LOG_DIR);

    /* What follows the durable end may be in the middle of a write. */
    log_start(100);
    log_append(0, 3);
    test_flip(log_path(1), 5 * WAL_BLOCK_BYTES + 100);
    wal_scan_init(&scan, &log_case.options.identity);
    skein_assert(feed(&scan, 1) == 0 && scan.at.block == 5);
    wal_scan_deinit(&scan);
    /* A file that has lost its end is read as far as it goes. */
    struct wal_group_recovery run;
    wal_hold(log_case.wal, 0, 1);
    skein_assert(skein_file_truncate(log_case.wal->handle, 3 * WAL_BLOCK_BYTES) == 0);
    skein_assert(wal_read(log_case.wal, 0, 3, &run) < 0);
    log_close();
}

/* Group 1 has five entries in the oldest segment, of which the first is covered. The keeper has
 * read them, and waits for the rest of another group's frame. */
static void
begin_slow_move(void)
{
    log_start(5000);
    skein_assert(log_append_after(log_case.wal, 0, &log_case.groups[0], 0, 2) == 0);
    log_append(1, 5);
    log_append(0, 1);
    log_compact(1, 1);
    case_delay(BACKEND_READ, "02.wal", 100);
    for (uint32_t i = 0; !log_case.wal->move; i++) {
        skein_assert(i < 200);
        log_append(0, 1);
        log_compact(0, log_case.groups[0].last);
    }
    case_sleep(20);
}

static size_t
kept_count(uint32_t group)
{
    return wal_groups_find(&log_case.wal->move->scan.groups, group)->entry_count;
}

/* Only live entries are kept in memory, and those that have died since are not written. */
static void
entries_die_in_memory(struct test_cluster *cluster)
{
    begin_slow_move();
    skein_assert(kept_count(0) == 0 && kept_count(1) == 4);
    log_compact(1, 2);
    skein_assert(log_append_after(log_case.wal, 1, &log_case.groups[1], 4, 1) == 0);
    case_sleep(300);
    case_delay(BACKEND_READ, "", 0);
    skein_assert(log_stats().moved_bytes ==
                 WAL_FRAME_HEAD_BYTES + 2 * (WAL_ENTRY_HEAD_BYTES + 5000));
    log_close_and_verify();
}

/* A log that fails before the copy is written frees what it has read. */
static void
failure_during_a_move(struct test_cluster *cluster)
{
    begin_slow_move();
    case_break(BACKEND_WRITE, ".wal", -EIO);
    skein_assert(wal_write_now(log_case.wal, (struct wal_write){0}) == -EIO);
    case_sleep(300);
    skein_assert(log_case.wal->move->ready);
    log_close();
}

static struct {
    struct wal_scan scan;
    uint32_t turn_count, step_max;
    bool is_done;
} watched;

static void
watch_the_scan(void *unused)
{
    for (uint32_t block = 0; !watched.is_done; skein_yield()) {
        const uint32_t step = watched.scan.at.block - block;
        block += step;
        watched.turn_count += step > 0;
        watched.step_max = step > watched.step_max ? step : watched.step_max;
    }
}

/* Other fibers get a turn after each 256 KiB that is scanned, and other writes after each 256 KiB
 * that is moved. */
static void
turns_of_a_move(struct test_cluster *cluster)
{
    start_with(300 << 10, 2 * MIB);
    log_append(1, 1);
    log_append(2, 1);
    log_append(0, 5);
    log_compact(0, 5);
    case_sleep(200);
    const uint64_t write_count = log_stats().writes;
    skein_assert(wal_move_read(log_case.wal) == 0);
    case_sleep(200);
    skein_assert(log_stats().writes == write_count + 2 && !test_exists(log_path(1)));

    log_append(0, 5);
    wal_scan_init(&watched.scan, &log_case.options.identity);
    log_spawn(watch_the_scan, NULL);
    skein_assert(feed(&watched.scan, 2) == 0);
    watched.is_done = true;
    log_join();
    skein_assert(watched.turn_count == 8 && watched.step_max == 64);
    wal_scan_deinit(&watched.scan);
    log_close_and_verify();
}

/* ---- scrubbing ---- */

static void
await_pass(void)
{
    for (uint64_t count = log_stats().scrub_passes; log_stats().scrub_passes == count;)
        case_sleep(1);
}

/* A full segment, a cut one and the active one each end exactly with a read of 64 KiB. */
static void
reads_of_a_pass(struct test_cluster *cluster)
{
    start_with(100, 3 * LOG_SEGMENT_BYTES);
    log_append(0, 4 * BLOCK_COUNT - 4);
    log_close();
    log_case.options.scrub_period_ns = SIM_SECOND;
    log_open();
    log_append(0, BLOCK_COUNT - 2);
    skein_assert(log_case.wal->end.block == BLOCK_COUNT);
    skein_assert(log_case.wal->segments.items[1].used_blocks == BLOCK_COUNT);
    await_pass();
    uint64_t before = read_count();
    await_pass();
    skein_assert(read_count() - before == 3 + 1 + 1 && log_stats().scrub_findings == 0);

    /* After another start, only the length of its file tells where the second one ends. */
    log_close();
    log_open();
    await_pass();
    before = read_count();
    await_pass();
    skein_assert(read_count() - before == 3 + 2 + 1 + 1 && log_stats().scrub_findings == 0);

    /* A pass that cannot open the last segment does not count. */
    const uint64_t pass_count = log_stats().scrub_passes;
    case_break(BACKEND_OPEN, "04.wal", -EMFILE);
    case_sleep(3000);
    skein_assert(log_stats().scrub_passes == pass_count);
    case_break(BACKEND_OPEN, "", 0);
    /* A stop ends the pass at once. */
    await_pass();
    case_sleep(100);
    before = read_count();
    log_close();
    skein_assert(read_count() == before);
}

/* The list of segments moves in memory while the scrubber pauses. */
static void
growth_during_a_pass(struct test_cluster *cluster)
{
    log_begin(LOG_SEGMENT_BYTES);
    log_case.options.scrub_period_ns = 10 * SIM_SECOND;
    log_open();
    log_append(0, 20);
    case_sleep(20000);
    skein_assert(log_stats().scrub_passes > 0 && log_case.rot_counts[0] == 0);
    log_close();
}

CASE(removal_waits_for_the_carry, 1)
CASE(failing_removal, 1)
CASE(room_for_the_spare, 1)
CASE(pacing, 1)
CASE(feeding, 1)
CASE(entries_die_in_memory, 1)
CASE(failure_during_a_move, 1)
CASE(turns_of_a_move, 1)
CASE(reads_of_a_pass, 1)
CASE(growth_during_a_pass, 1)

int
cases_log_keeper(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_removal_waits_for_the_carry),
                                       cmocka_unit_test(test_failing_removal),
                                       cmocka_unit_test(test_room_for_the_spare),
                                       cmocka_unit_test(test_pacing),
                                       cmocka_unit_test(test_feeding),
                                       cmocka_unit_test(test_entries_die_in_memory),
                                       cmocka_unit_test(test_failure_during_a_move),
                                       cmocka_unit_test(test_turns_of_a_move),
                                       cmocka_unit_test(test_reads_of_a_pass),
                                       cmocka_unit_test(test_growth_during_a_pass)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
