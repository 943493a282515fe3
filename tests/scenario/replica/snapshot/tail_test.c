/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the entries that are written during a snapshot's transfer follow it from the memory or the
 * disk, and another snapshot is sent only if they are gone (docs/design/replication.md).
 */
#include "tests/scenario/fixture/transfer.h"

#define ENTRY_BYTES 20000

/* While the transfer stands still, the leader writes @count entries and cuts its log behind them.
 */
static void
write_meanwhile(struct test_cluster *cluster, uint32_t count)
{
    fall_behind(cluster);
    t.lost_chunk = 10;
    start_follower(cluster);
    t.loses_appends = true;
    for (uint32_t id = 10; id < 10 + count; id++)
        EXPECT(fixture_write(fixture_replica(cluster, t.leader), id, ENTRY_BYTES) == 0);
    fixture_checkpoint(cluster, t.leader);
    EXPECT(t.question_count == 1 && t.append_bytes == 0);
    t.loses_appends = false;
}

static void
expect_tail_sent(struct test_cluster *cluster, uint32_t count)
{
    expect_installed_once(cluster, 10 + count);
    sleep_ms(FIXTURE_TICK_MS);
    EXPECT(logged_count("entries after a snapshot sent from the disk") == 1);
    EXPECT(logged_count("result=whole entries=") == 1);
    EXPECT(test_status(cluster, t.leader).snapshots_sent == 1);
    /* The log no longer keeps them. */
    EXPECT_IN(fixture_file_count(fixture_path(t.leader, "wal"), ".wal"), 2, 3);
}

REPLICA_SCENARIO(tail_from_disk, 3)
{
    write_meanwhile(cluster, 20);
    fixture_await(cluster, has_installed, 1);
    EXPECT_IN(fixture_await(cluster, fixture_has_caught_up, t.follower), 0, 100);
    expect_tail_sent(cluster, 20);
    EXPECT_IN(t.append_bytes, 20 * ENTRY_BYTES, 21 * ENTRY_BYTES);
    EXPECT(logged_count("result=whole entries=20 ") == 1);
}

static bool
holds_answers(uint32_t from, uint32_t to, struct bytes message)
{
    if (from != t.follower || fixture_raft_count(message, RAFT_APPEND_RESPONSE) == 0)
        return passes(from, to, message);
    EXPECT(held_count < BASE_COUNT_OF(held));
    wire_put_raw(&held[held_count].message, message.data, message.count);
    held[held_count++].due_ms = clock_ms() + TRIP_MS;
    return false;
}

static void
tune_small_segments(struct replica_options *options)
{
    tune(options);
    options->segment_bytes = 64 << 10;
}

/* The entries lie in more than eight segments, which must not take a round trip each. */
REPLICA_SCENARIO(tail_over_long_link, 3)
{
    fixture.tune = tune_small_segments;
    write_meanwhile(cluster, 25);
    fixture.passes = holds_answers;
    held_count = 0;
    fixture_await(cluster, has_installed, 1);
    uint64_t begun_ms = clock_ms();
    uint32_t delivered_count = 0;
    for (; test_machine(cluster, t.follower)->total < 35; sleep_ms(1))
        while (delivered_count < held_count && held[delivered_count].due_ms <= clock_ms())
            fixture_inject(cluster, t.follower, t.leader, &held[delivered_count++].message);
    EXPECT_IN(clock_ms() - begun_ms, TRIP_MS, 8 * TRIP_MS);
    EXPECT_IN(t.append_bytes, 25 * ENTRY_BYTES, 26 * ENTRY_BYTES);
    while (delivered_count < held_count)
        wire_writer_deinit(&held[delivered_count++].message);
    fixture.passes = passes;
    fixture_await(cluster, fixture_has_caught_up, t.follower);
    expect_installed_once(cluster, 35);
}

REPLICA_SCENARIO(tail_with_loss, 3)
{
    write_meanwhile(cluster, 20);
    t.lost_append = 3;
    fixture_await(cluster, has_installed, 1);
    EXPECT_IN(fixture_await(cluster, fixture_has_caught_up, t.follower), 950, 1100);
    expect_tail_sent(cluster, 20);
    EXPECT_IN(t.append_bytes, 21 * ENTRY_BYTES, 24 * ENTRY_BYTES);
}

REPLICA_SCENARIO(tail_without_notice, 3)
{
    write_meanwhile(cluster, 20);
    t.loses_notice = true;
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 1000, 1600);
    EXPECT_IN(fixture_await(cluster, fixture_has_caught_up, t.follower), 0, 100);
    expect_tail_sent(cluster, 20);
}

REPLICA_SCENARIO(tail_unanswered, 3)
{
    write_meanwhile(cluster, 20);
    t.loses_appends = true;
    fixture_await(cluster, has_installed, 1);
    sleep_ms(FIXTURE_TICK_MS);
    t.loses_answers = true;
    EXPECT_IN(fixture_await(cluster, has_given_up, 0), 19900, 20200);
    EXPECT(t.append_count == 1);
    t.loses_appends = t.loses_answers = false;
    fixture_await(cluster, has_installed, 2);
    wire_writer_deinit(&t.lost);
}

/* The disk keeps as much as the snapshot has. Beyond that another snapshot is cheaper. */
REPLICA_SCENARIO(tail_too_long, 3)
{
    write_meanwhile(cluster, 30);
    sleep_ms(FIXTURE_TICK_MS);
    EXPECT_IN(fixture_file_count(fixture_path(t.leader, "wal"), ".wal"), 2, 3);
    fixture_await(cluster, has_installed, 2);
    EXPECT(logged_count("the log after it is gone") == 1 && t.append_bytes == 0);
    EXPECT(test_machine(cluster, t.follower)->total == 40);
    wire_writer_deinit(&t.lost);
}

/* The flow's window grows beyond one entry before such a segment has been sent. */
static void
tune_large_segments(struct replica_options *options)
{
    tune(options);
    options->segment_bytes = 256 << 10;
}

/* The next segment is gone, and the last entry before it is lost on the way. The sender must notice
 * the loss although it tries to read that segment at every poll. */
REPLICA_SCENARIO(tail_gone_with_loss, 3)
{
    fixture.tune = tune_large_segments;
    write_meanwhile(cluster, 20);
    t.loses_appends = true;
    fixture_await(cluster, has_installed, 1);
    sleep_ms(FIXTURE_TICK_MS);
    for (uint32_t id = 30; id < 60; id++)
        EXPECT(fixture_write(fixture_replica(cluster, t.leader), id, ENTRY_BYTES) == 0);
    fixture_checkpoint(cluster, t.leader);
    t.lost_append = t.append_count + 8; /* the last entry of the first segment */
    t.loses_appends = false;
    /* Each of the two losses costs one timeout. */
    EXPECT_IN(fixture_await(cluster, has_installed, 2), 1000, 2200);
    EXPECT(t.append_count == t.lost_append + 1 && logged_count("the log after it is gone") == 1);
    EXPECT(test_machine(cluster, t.follower)->total == 60);
    wire_writer_deinit(&t.lost);
}

REPLICA_SCENARIO(tail_from_memory, 3)
{
    cluster->catchup_log_bytes = 40 * ENTRY_BYTES;
    write_meanwhile(cluster, 30);
    control_compact(fixture_replica(cluster, t.leader));
    EXPECT(test_status(cluster, t.leader).raft.first_index == t.last.snapshot.index + 1);
    fixture_await(cluster, has_installed, 1);
    expect_installed_once(cluster, 40);
    EXPECT(logged_count("after a snapshot") == 0);
    EXPECT_IN(t.append_bytes, 30 * ENTRY_BYTES, 31 * ENTRY_BYTES);
    /* The log is kept from the first entry that the follower has not acknowledged. */
    sleep_ms(FIXTURE_TICK_MS);
    const struct replica *leader = fixture_replica(cluster, t.leader);
    EXPECT(snapshot_send_keeps(leader) == leader->applied_index + 1);
    fixture_checkpoint(cluster, t.leader);
    EXPECT_IN(test_status(cluster, t.leader).raft.log_bytes, 0, 2 * ENTRY_BYTES);
}

/* Only twenty seconds of silence in a row end the sending of the entries. */
REPLICA_SCENARIO(tail_with_silences, 3)
{
    write_meanwhile(cluster, 20);
    t.loses_appends = true;
    fixture_await(cluster, has_installed, 1);
    sleep_ms(15000);
    t.loses_appends = false;
    for (uint64_t count = t.append_count; t.append_count == count;)
        EXPECT(skein_sleep(skein_deadline_in(MS_NS / 2)) == 0);
    t.loses_appends = true;
    sleep_ms(15000);
    t.loses_appends = false;
    EXPECT_IN(fixture_await(cluster, fixture_has_caught_up, t.follower), 0, 1100);
    expect_tail_sent(cluster, 20);
}
