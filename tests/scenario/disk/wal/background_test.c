/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the background work of the write-ahead log, which prepares, removes, moves and scrubs
 * segments, waits until it is safe and survives errors.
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
    EXPECT(log_fixture.wal->active.next_block == BLOCK_COUNT);
    fixture_delay(BACKEND_WRITE, "newest", 50);
    log_spawn(append_once, NULL);
    sleep_ms(40);
    EXPECT(log_fixture.wal->active.number == 2 && test_exists(log_path(1)));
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
    EXPECT(skein_file_truncate(log_fixture.wal->active.handle, 3 * WAL_BLOCK_BYTES) == 0);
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
    for (uint32_t i = 0; !log_fixture.wal->mover.move; i++) {
        EXPECT(i < 200);
        log_append(0, 1);
        log_compact(0, log_fixture.groups[0].last);
    }
    sleep_ms(20);
}

/* A log that fails before the copy is written frees what it has read. */
REPLICA_SCENARIO(failure_during_a_move, 1)
{
    begin_slow_move();
    fixture_break(BACKEND_WRITE, ".wal", -EIO);
    EXPECT(wal_write_now(log_fixture.wal, (struct wal_write){0}) == -EIO);
    sleep_ms(300);
    EXPECT(log_fixture.wal->mover.move->state == WAL_MOVE_WRITING);
    log_close();
}

/* ---- scrubbing ---- */

/* The list of segments moves in memory while the scrubber pauses. */
REPLICA_SCENARIO(growth_during_a_pass, 1)
{
    log_begin(LOG_SEGMENT_BYTES);
    log_fixture.options.scrub_period_ns = 10 * SECOND_NS;
    log_open();
    log_append(0, 20);
    sleep_ms(20000);
    EXPECT(log_stats().scrub_passes > 0 && log_fixture.rot_counts[0] == 0);
    log_close();
}
