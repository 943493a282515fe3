/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the background work of the write-ahead log, which prepares, removes, moves and scrubs
 * segments, happens neither too early nor too late, and reads no more than it needs.
 */
#include "tests/scenario/fixture/log.h"

#include "disk/pace.h"
#include "disk/wal/wal_frame.h"

#define BLOCK_COUNT (LOG_SEGMENT_BYTES / WAL_BLOCK_BYTES)
#define MIB (1 << 20)

static uint64_t
read_count(void)
{
    return sim_disk_stats(fixture_host()->disk)->reads;
}

static void
start_with(size_t entry_bytes, uint64_t segment_bytes)
{
    log_begin(entry_bytes);
    log_fixture.options.segment_bytes = segment_bytes;
    log_open();
}

/* ---- removing ---- */

static void
append_once(void *unused)
{
    log_append(0, 1);
}

/* A segment without live entries still holds the hard state, until the next carry is durable. */
REPLICA_SCENARIO(removal_waits_for_the_carry, 1)
{
    log_start(100);
    log_append(0, BLOCK_COUNT - 3);
    log_compact(0, BLOCK_COUNT - 3);
    EXPECT(log_fixture.wal->next_block == BLOCK_COUNT);
    fixture_delay(BACKEND_WRITE, "newest", 50);
    log_spawn(append_once, NULL);
    sleep_ms(40);
    EXPECT(log_fixture.wal->segment == 2 && test_exists(log_path(1)));
    log_join();
    fixture_delay(BACKEND_WRITE, "", 0);
    log_compact(0, BLOCK_COUNT - 2);
    sleep_ms(10);
    EXPECT(!test_exists(log_path(1)));
    /* After a start, that carry is all it takes. */
    log_close();
    log_open();
    sleep_ms(10);
    EXPECT(!test_exists(log_path(2)));
    log_close_and_verify();
}

/* A removal that fails is tried again when something more has become free, not at each write. */
REPLICA_SCENARIO(failing_removal, 1)
{
    log_start(100);
    log_append(0, BLOCK_COUNT);
    sleep_ms(10);
    fixture_break(BACKEND_RENAME, "01.wal", -EIO);
    log_compact(0, BLOCK_COUNT);
    for (uint32_t i = 0; i < 5; i++, sleep_ms(5))
        log_append(0, 1);
    EXPECT(logged_count("cannot remove a segment") == 1);
    fixture_break(BACKEND_RENAME, "", 0);
    log_close_and_verify();
}

/* A spare that found the disk full is made as soon as a removal has given room back. */
REPLICA_SCENARIO(room_for_the_spare, 1)
{
    for (uint64_t bytes = MIB; bytes <= 2 * MIB; bytes += MIB) {
        const bool is_freed_in_steps = bytes > DISK_PACE_FREE_BYTES;
        start_with(bytes, bytes);
        sleep_ms(100);
        fixture_break(BACKEND_ALLOCATE, ".tmp", -ENOSPC);
        log_append(0, 1);
        sleep_ms(10);
        log_fixture.wal->segments.items[0].unclean = true; /* so that its file is not reused */
        fixture_delay(BACKEND_TRUNCATE, "", 50);
        if (is_freed_in_steps) {
            log_compact(0, 1);
            sleep_ms(20);
        }
        EXPECT(!test_exists(log_path(3)));
        fixture_break(BACKEND_ALLOCATE, "", 0);
        if (!is_freed_in_steps)
            log_compact(0, 1);
        sleep_ms(300);
        EXPECT(test_exists(log_path(3)) && logged_count("leftover") == 0);
        fixture_delay(BACKEND_TRUNCATE, "", 0);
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
    steps.last_ms = clock_ms();
    if (steps.count++ == 0)
        steps.first_ms = steps.last_ms;
    return 2 * SIM_MS;
}

static void
watch_steps(enum backend_op_kind kind)
{
    steps = (typeof(steps)){kind};
    sim_disk_faults(fixture_host()->disk)->delay = time_step;
}

/* The log writes until @count steps have begun. Each is followed by its pause. */
static void
expect_paced(uint64_t count)
{
    for (; steps.count < count; sleep_ms(5))
        EXPECT(wal_write_now(log_fixture.wal, (struct wal_write){0}) == 0);
    const uint64_t step_ms = (steps.last_ms - steps.first_ms) / (steps.count - 1);
    EXPECT_IN(step_ms, 2 * DISK_PACE_FACTOR, 4 * (1 + DISK_PACE_FACTOR));
}

REPLICA_SCENARIO(pacing, 1)
{
    start_with(MIB, 12 * MIB);
    watch_steps(BACKEND_WRITE);
    expect_paced(20);
    /* A stop does not wait until the spare is full. */
    const uint64_t begun_ms = clock_ms();
    log_close();
    EXPECT_IN(clock_ms() - begun_ms, 0, 6);

    log_fixture.groups[0].is_known = true;
    log_open();
    log_append(0, 13);
    sleep_ms(1000);
    struct wal_segments *segments = &log_fixture.wal->segments;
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
    int rc = wal_segment_feed(log_fixture.wal, scan, number, chunk);
    EXPECT_IN(read_count() - before, 1, 2); /* the second finds the end of the file */
    mem_free(chunk);
    return rc;
}

/* The next segment is read only for the rest of a frame, and the active one only where durable. */
REPLICA_SCENARIO(feeding, 1)
{
    struct wal_scan scan;
    log_start(10000); /* three blocks */
    log_append(0, 7);
    sleep_ms(10);
    wal_scan_init(&scan, &log_fixture.options.identity);
    EXPECT(feed(&scan, 1) == 0 && wal_frame_unfinished(&scan, 1));
    EXPECT(feed(&scan, 2) == 0 && !wal_frame_unfinished(&scan, 1));
    EXPECT(scan.at.block == 3 && !wal_frame_unfinished(&scan, 2));
    wal_scan_deinit(&scan);
    /* A frame may end in the active segment. */
    EXPECT(wal_move_read(log_fixture.wal) == 0);
    sleep_ms(10);
    log_close_and_verify();
    test_remove(LOG_DIR);

    /* What follows the durable end may be in the middle of a write. */
    log_start(100);
    log_append(0, 3);
    test_flip(log_path(1), 5 * WAL_BLOCK_BYTES + 100);
    wal_scan_init(&scan, &log_fixture.options.identity);
    EXPECT(feed(&scan, 1) == 0 && scan.at.block == 5);
    wal_scan_deinit(&scan);
    /* A file that has lost its end is read as far as it goes. */
    struct wal_group_recovery run;
    wal_hold(log_fixture.wal, 0, 1);
    EXPECT(skein_file_truncate(log_fixture.wal->handle, 3 * WAL_BLOCK_BYTES) == 0);
    EXPECT(wal_read(log_fixture.wal, 0, 3, &run) < 0);
    log_close();
}

/* Group 1 has five entries in the oldest segment, of which the first is covered. The keeper has
 * read them, and waits for the rest of another group's frame. */
static void
begin_slow_move(void)
{
    log_start(5000);
    EXPECT(log_append_after(log_fixture.wal, 0, &log_fixture.groups[0], 0, 2) == 0);
    log_append(1, 5);
    log_append(0, 1);
    log_compact(1, 1);
    fixture_delay(BACKEND_READ, "02.wal", 100);
    for (uint32_t i = 0; !log_fixture.wal->move; i++) {
        EXPECT(i < 200);
        log_append(0, 1);
        log_compact(0, log_fixture.groups[0].last);
    }
    sleep_ms(20);
}

static size_t
kept_count(uint32_t group)
{
    return wal_groups_find(&log_fixture.wal->move->scan.groups, group)->entry_count;
}

/* Only live entries are kept in memory, and those that have died since are not written. */
REPLICA_SCENARIO(entries_die_in_memory, 1)
{
    begin_slow_move();
    EXPECT(kept_count(0) == 0 && kept_count(1) == 4);
    log_compact(1, 2);
    EXPECT(log_append_after(log_fixture.wal, 1, &log_fixture.groups[1], 4, 1) == 0);
    sleep_ms(300);
    fixture_delay(BACKEND_READ, "", 0);
    EXPECT(log_stats().moved_bytes == WAL_FRAME_HEAD_BYTES + 2 * (WAL_ENTRY_HEAD_BYTES + 5000));
    log_close_and_verify();
}

/* A log that fails before the copy is written frees what it has read. */
REPLICA_SCENARIO(failure_during_a_move, 1)
{
    begin_slow_move();
    fixture_break(BACKEND_WRITE, ".wal", -EIO);
    EXPECT(wal_write_now(log_fixture.wal, (struct wal_write){0}) == -EIO);
    sleep_ms(300);
    EXPECT(log_fixture.wal->move->ready);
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
REPLICA_SCENARIO(turns_of_a_move, 1)
{
    start_with(300 << 10, 2 * MIB);
    log_append(1, 1);
    log_append(2, 1);
    log_append(0, 5);
    log_compact(0, 5);
    sleep_ms(200);
    const uint64_t write_count = log_stats().writes;
    EXPECT(wal_move_read(log_fixture.wal) == 0);
    sleep_ms(200);
    EXPECT(log_stats().writes == write_count + 2 && !test_exists(log_path(1)));

    log_append(0, 5);
    wal_scan_init(&watched.scan, &log_fixture.options.identity);
    log_spawn(watch_the_scan, NULL);
    EXPECT(feed(&watched.scan, 2) == 0);
    watched.is_done = true;
    log_join();
    EXPECT(watched.turn_count == 8 && watched.step_max == 64);
    wal_scan_deinit(&watched.scan);
    log_close_and_verify();
}

/* ---- scrubbing ---- */

static void
await_pass(void)
{
    for (uint64_t count = log_stats().scrub_passes; log_stats().scrub_passes == count;)
        sleep_ms(1);
}

/* A full segment, a cut one and the active one each end exactly with a read of 64 KiB. */
REPLICA_SCENARIO(reads_of_a_pass, 1)
{
    start_with(100, 3 * LOG_SEGMENT_BYTES);
    log_append(0, 4 * BLOCK_COUNT - 4);
    log_close();
    log_fixture.options.scrub_period_ns = SIM_SECOND;
    log_open();
    log_append(0, BLOCK_COUNT - 2);
    EXPECT(log_fixture.wal->end.block == BLOCK_COUNT);
    EXPECT(log_fixture.wal->segments.items[1].used_blocks == BLOCK_COUNT);
    await_pass();
    uint64_t before = read_count();
    await_pass();
    EXPECT(read_count() - before == 3 + 1 + 1 && log_stats().scrub_findings == 0);

    /* After another start, only the length of its file tells where the second one ends. */
    log_close();
    log_open();
    await_pass();
    before = read_count();
    await_pass();
    EXPECT(read_count() - before == 3 + 2 + 1 + 1 && log_stats().scrub_findings == 0);

    /* A pass that cannot open the last segment does not count. */
    const uint64_t pass_count = log_stats().scrub_passes;
    fixture_break(BACKEND_OPEN, "04.wal", -EMFILE);
    sleep_ms(3000);
    EXPECT(log_stats().scrub_passes == pass_count);
    fixture_break(BACKEND_OPEN, "", 0);
    /* A stop ends the pass at once. */
    await_pass();
    sleep_ms(100);
    before = read_count();
    log_close();
    EXPECT(read_count() == before);
}

/* The list of segments moves in memory while the scrubber pauses. */
REPLICA_SCENARIO(growth_during_a_pass, 1)
{
    log_begin(LOG_SEGMENT_BYTES);
    log_fixture.options.scrub_period_ns = 10 * SIM_SECOND;
    log_open();
    log_append(0, 20);
    sleep_ms(20000);
    EXPECT(log_stats().scrub_passes > 0 && log_fixture.rot_counts[0] == 0);
    log_close();
}
