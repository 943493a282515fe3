/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the write-ahead log keeps its entries when it lacks fibers or room in its queue, and when
 * a segment changes or is damaged while it is being read, moved from or removed.
 */
#include "tests/scenario/fixture/log.h"

#include "disk/wal/wal_frame.h"
#include "disk/wal/wal_reference.h"

#define OLDEST LOG_DIR "/00000001.wal"

/* The log works without its optional fibers, and closes as usual. */
REPLICA_SCENARIO(few_fibers, 1)
{
    log_begin(100);
    log_fixture.options.dir = "/log.0"; /* a shared log has one more fiber */
    log_fixture.options.scrub_period_ns = SECOND_NS;
    for (uint32_t count = 0; count < 5; count++) {
        fixture_limit_fibers(count);
        int rc = log_try_open();
        fixture_limit_fibers(FIXTURE_ANY_COUNT);
        EXPECT(rc == (count < 2 ? -SKEIN_EAGAIN : 0));
        if (rc == 0) {
            log_append(0, 20);
            EXPECT_DURABLE("/log.0");
            log_close();
        }
        skein_scope_join(&log_fixture.scope);
    }
}

static void
append_in_fiber(void *group)
{
    log_append(*(const uint32_t *)group, 3);
}

/* A write that finds the queue full waits for room. */
REPLICA_SCENARIO(full_queue, 1)
{
    uint32_t other = 1;
    log_begin(3000);
    log_fixture.options.queue_bytes_max = 4000;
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
    for (uint32_t i = 0; !log_fixture.wal->mover.move &&
                         !logged_count("cannot read the entries that must be moved");
         i++) {
        EXPECT(i < 200);
        log_append(0, 1);
        log_compact(0, log_fixture.groups[0].last);
    }
}

/* Entries that were compacted or overwritten while their segment was read do not come back. */
REPLICA_SCENARIO(changes_during_a_move, 1)
{
    log_start(100);
    log_append(1, 4);
    fixture_delay(BACKEND_READ, "01.wal", 100);
    provoke_move();
    sleep_ms(50);
    log_compact(1, 1);
    EXPECT(log_append_after(log_fixture.wal, 1, &log_fixture.groups[1], 3, 1) == 0);
    fixture_delay(BACKEND_READ, "", 0);
    sleep_ms(200);
    EXPECT(log_stats().moved_bytes == WAL_FRAME_HEAD_BYTES + 2 * (WAL_ENTRY_HEAD_BYTES + 100));
    log_append(0, 1);
    log_close_and_verify();
}

/* A damaged segment is neither moved from nor read, and stays until nothing needs it. */
REPLICA_SCENARIO(damage_stops_a_move, 1)
{
    struct wal_group_recovery run;
    log_start(100);
    log_append(1, 4);
    test_flip(OLDEST, 4 * WAL_BLOCK_BYTES + 100);
    fixture_delay(BACKEND_READ, "01.wal", 10);
    provoke_move();
    sleep_ms(100);
    EXPECT(logged_count("cannot read the entries that must be moved out of the oldest segment") ==
           1);
    EXPECT(log_stats().moved_bytes == 0 && test_exists(OLDEST) && !log_fixture.wal->mover.move);
    log_compact(1, 4);
    log_append(0, 1);
    sleep_ms(10);
    EXPECT(!test_exists(OLDEST));
    EXPECT(wal_read(log_fixture.wal, 1, 1, &run) == -SKEIN_ENOTFOUND);
    fixture_delay(BACKEND_READ, "", 0);
    log_close();
}

static void
release_soon(void *arg)
{
    sleep_ms(50);
    wal_hold(log_fixture.wal, 1, 0);
}

/* Entries that are released during a read are not handed out: their file may have been reused. */
REPLICA_SCENARIO(released_during_a_read, 1)
{
    struct wal_group_recovery run;
    log_start(100);
    log_append(1, 1);
    log_compact(1, 1);
    wal_hold(log_fixture.wal, 1, 1);
    log_append(1, 3);
    log_compact(1, 4);
    fixture_delay(BACKEND_READ, "01.wal", 100);
    log_spawn(release_soon, NULL);
    EXPECT(wal_read(log_fixture.wal, 1, 2, &run) == -SKEIN_ENOTFOUND);
    log_join();
    fixture_delay(BACKEND_READ, "", 0);
    log_close();
}

/* A large segment is freed in steps. Neither a failed removal nor a stop leaves its file open. */
REPLICA_SCENARIO(large_segments, 1)
{
    log_begin(1 << 20);
    log_fixture.options.segment_bytes = 2 << 20;
    log_open();
    log_append(0, 2);
    log_fixture.wal->segments.items[0].unclean = true; /* so that its file is not reused */
    log_append(0, 1);
    fixture_break(BACKEND_UNLINK, "01.wal", -EIO);
    fixture_delay(BACKEND_TRUNCATE, "", 100);
    log_compact(0, 3);
    log_append(0, 1);
    sleep_ms(1000);
    EXPECT(logged_count("cannot remove a segment") > 0 && test_exists(OLDEST));
    fixture_break(BACKEND_UNLINK, "", 0);
    log_compact(0, 4);
    log_append(0, 1);
    for (uint32_t ms = 0; test_exists(OLDEST); ms += 10, sleep_ms(10))
        EXPECT(ms < 10000);
    log_close();
    fixture_delay(BACKEND_TRUNCATE, "", 0);
}

/* An entry that is overwritten while its copy waits for the writer does not come back. */
REPLICA_SCENARIO(changes_before_the_copy, 1)
{
    uint32_t busy = 0;
    log_start(100);
    log_append(1, 4);
    fixture_delay(BACKEND_READ, "01.wal", 100);
    provoke_move();
    sleep_ms(20);
    fixture_delay(BACKEND_WRITE, ".wal", 200);
    log_spawn(append_in_fiber, &busy);
    sleep_ms(150);
    EXPECT(log_fixture.wal->mover.move && log_fixture.wal->mover.move->state == WAL_MOVE_WRITING);
    fixture_delay(BACKEND_WRITE, "", 0);
    log_compact(1, 1);
    EXPECT(log_append_after(log_fixture.wal, 1, &log_fixture.groups[1], 3, 1) == 0);
    log_join();
    sleep_ms(10);
    EXPECT_IN((log_stats().moved_bytes - WAL_FRAME_HEAD_BYTES) / (WAL_ENTRY_HEAD_BYTES + 100), 2,
              4);
    log_append(0, 1);
    log_close_and_verify();
}

/* A state that is written in several pieces arrives whole, and nothing before it can be read. */
REPLICA_SCENARIO(state_in_pieces, 1)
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
    log_fixture.options.segment_bytes = 2 << 20;
    EXPECT(log_try_open() == 0 && wal_state_put(log_fixture.wal, 0, &state) == 0);
    wal_hold(log_fixture.wal, 0, 1);
    EXPECT(wal_read(log_fixture.wal, 0, 5, &found) == -SKEIN_ENOTFOUND);
    log_close();
    EXPECT(wal_state_read(&log_fixture.options, &found, fixture_why) == 0);
    EXPECT(found.start_index == 10 && found.entry_count == 3 && found.entries->index == 11);
    wal_group_recovery_deinit(&found);
}

/* A read of held entries reports a disk error, and damage even in the last block. */
REPLICA_SCENARIO(unreadable_entries, 1)
{
    struct wal_group_recovery run;
    log_start(100);
    log_append(1, 3);
    wal_hold(log_fixture.wal, 1, 1);
    fixture_break(BACKEND_READ, "01.wal", -EIO);
    EXPECT(wal_read(log_fixture.wal, 1, 2, &run) == -EIO);
    fixture_break(BACKEND_READ, "", 0);
    test_flip(OLDEST, 4 * WAL_BLOCK_BYTES + 100);
    EXPECT(wal_read(log_fixture.wal, 1, 2, &run) == -SKEIN_ECORRUPT);
    log_close();
}

static void
ignore_outcome(struct wal_write *write, int status)
{
}

/* A group that is written to again before its end is durable keeps the new entries. */
REPLICA_SCENARIO(forgotten_and_reused, 1)
{
    struct wal_write forget = {.group = 1, .forget = true, .on_durable = ignore_outcome};
    log_start(100);
    log_append(1, 3);
    EXPECT(wal_submit(log_fixture.wal, &forget) == 0);
    log_fixture.groups[1] = (struct log_model){0};
    log_append(1, 1);
    log_append(0, 20);
    log_compact(0, 20);
    sleep_ms(10);
    log_close_and_verify();
}

/* A compaction that arrives while the group's end is being written goes with the group. */
REPLICA_SCENARIO(compaction_of_a_forgotten_group, 1)
{
    struct wal_write forget = {
        .group = 1, .sync = true, .forget = true, .on_durable = ignore_outcome};
    log_start(100);
    log_append(1, 3);
    fixture_delay(BACKEND_WRITE, "01.wal", 20);
    EXPECT(wal_submit(log_fixture.wal, &forget) == 0);
    sleep_ms(10);
    log_compact(1, 2);
    log_fixture.groups[1] = (struct log_model){0};
    log_append(0, 2);
    fixture_delay(BACKEND_WRITE, "", 0);
    log_close_and_verify();
}

/* Writes that need no sync fail too when the disk does. */
REPLICA_SCENARIO(failure_with_a_lazy_write, 1)
{
    struct wal_write lazy = {.on_durable = ignore_outcome};
    struct log_model lost = {0};
    log_start(100);
    log_append(0, 14);
    fixture_break(BACKEND_WRITE, "newest", -EIO);
    EXPECT(wal_submit(log_fixture.wal, &lazy) == 0);
    EXPECT(log_append_after(log_fixture.wal, 1, &lost, 0, 1) == -EIO);
    fixture_break(BACKEND_WRITE, "", 0);
    log_close_and_verify();
}
