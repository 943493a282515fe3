/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a snapshot reaches a follower at the least cost that the losses allow. A retry would hide
 * most mistakes here, so each scenario bounds the bytes and the time
 * (docs/design/replication.md).
 */
#include "tests/scenario/fixture/transfer.h"

#include "disk/checkpoint/checkpoint_block.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

REPLICA_SCENARIO(without_loss, 3)
{
    fall_behind(cluster);
    start_follower(cluster);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, FIXTURE_TICK_MS);
    expect_installed_once(cluster, 10);
    EXPECT(t.bytes == FILE_BYTES && t.chunk_count < 2 * CHUNK_COUNT && t.question_count == 1);
    EXPECT(t.ahead_bytes_max >= 2 * CHUNK_BYTES);
    EXPECT(t.ack_counts[ENVELOPE_ACK_RESUME] == 1 && t.ack_counts[ENVELOPE_ACK_WHOLE] == 1);
    EXPECT(t.ack_counts[ENVELOPE_ACK_MORE] == t.chunk_count - 1);
    struct replica_status sender = test_status(cluster, t.leader);
    EXPECT(sender.snapshots_sent == 1 && sender.snapshot_bytes_sent == FILE_BYTES);
    EXPECT(test_status(cluster, t.follower).snapshots_resumed == 0);
    EXPECT(test_status(cluster, t.follower).checkpoint_index == sender.checkpoint_index);
    EXPECT(logged_count("result=whole from=0 bytes=536576 ") == 1);
    EXPECT(logged_count("after a snapshot") == 0);
    /* The file is its checkpoint, and needs no successor. */
    sleep_ms(2000);
    EXPECT(test_status(cluster, t.follower).checkpoints_taken == 0);
    EXPECT(test_exists(fixture_checkpoint_path(cluster, t.follower)));
}

static uint64_t trip_ms;

static bool
holds_acks(uint32_t from, uint32_t to, struct bytes message)
{
    if (message.data[0] != ENVELOPE_SNAP_ACK || held_count == BASE_COUNT_OF(held))
        return passes(from, to, message);
    wire_put_raw(&held[held_count].message, message.data, message.count);
    held[held_count++].due_ms = clock_ms() + trip_ms;
    return false;
}

static void
tune_small_chunks(struct replica_options *options)
{
    options->snapshot_chunk_bytes = SMALL_CHUNK_BYTES;
}

/* Nothing is lost, so nothing is sent twice, and the window soon fills the link. */
static void
cross_long_link(struct test_cluster *cluster, uint64_t ms)
{
    fall_behind(cluster);
    fixture.passes = holds_acks;
    held_count = 0;
    trip_ms = ms;
    start_follower(cluster);
    uint64_t begun_ms = clock_ms();
    uint32_t delivered_count = 0;
    for (; !has_installed(cluster, 1); sleep_ms(1))
        while (delivered_count < held_count && held[delivered_count].due_ms <= clock_ms())
            fixture_inject(cluster, t.follower, t.leader, &held[delivered_count++].message);
    EXPECT_IN(clock_ms() - begun_ms, ms, 25 * ms);
    EXPECT(t.bytes == FILE_BYTES && test_status(cluster, t.follower).chunks_dropped == 0);
    while (delivered_count < held_count)
        wire_writer_deinit(&held[delivered_count++].message);
    fixture.passes = passes;
    expect_installed_once(cluster, 10);
}

/* The first window would take 131 round trips. */
REPLICA_SCENARIO(long_link, 3)
{
    fixture.tune = tune_small_chunks;
    cross_long_link(cluster, TRIP_MS);
}

/* The first answer comes after the sender has asked again. */
REPLICA_SCENARIO(overdue_acks, 3)
{
    cross_long_link(cluster, 700);
    EXPECT(t.question_count == 2);
}

/* One timeout, one question, and the chunks that had overtaken the lost one are not needed again.
 */
REPLICA_SCENARIO(lost_chunk, 3)
{
    fall_behind(cluster);
    t.lost_chunk = 10;
    start_follower(cluster);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 490, 540);
    expect_installed_once(cluster, 10);
    EXPECT_IN(t.bytes, FILE_BYTES + 1, FILE_BYTES + 2 * CHUNK_BYTES);
    EXPECT(t.question_count == 2);
    EXPECT(logged_count("result=whole from=0 bytes=536576 ") == 1);
}

REPLICA_SCENARIO(late_chunk, 3)
{
    fall_behind(cluster);
    t.lost_chunk = 10;
    start_follower(cluster);
    fixture_await(cluster, has_sent, 13);
    sleep_ms(300);
    EXPECT(!replica_is_intact(fixture_replica(cluster, t.follower)));
    fixture_inject(cluster, t.leader, t.follower, &t.lost);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, FIXTURE_TICK_MS);
    expect_installed_once(cluster, 10);
    EXPECT(t.bytes == FILE_BYTES && t.question_count == 1);
}

/* It is asked after half a second, then half as often down to every four seconds, and given up
 * after twenty. The next transfer goes on where this one ended. */
REPLICA_SCENARIO(silent_receiver, 3)
{
    static const uint64_t gaps_ms[] = {500, 1000, 2000, 4000, 4000, 4000, 4000};
    fall_behind(cluster);
    t.silent_from = 16 * CHUNK_BYTES;
    start_follower(cluster);
    fixture_await(cluster, has_asked, 2);
    const struct host_sends *sends = &fixture_replica(cluster, t.leader)->host->sends;
    uint64_t first_bytes = t.bytes;
    EXPECT(sends->active == 1 && sends->silent == 1);
    EXPECT_IN(fixture_await(cluster, has_given_up, 0), 19500, 24000);
    for (size_t i = 0; i < BASE_COUNT_OF(gaps_ms); i++)
        EXPECT_IN(t.question_ms[i + 1] - t.question_ms[i], gaps_ms[i],
                  gaps_ms[i] + FIXTURE_TICK_MS);
    EXPECT(t.bytes == first_bytes);
    t.silent_from = 0;
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, 600);
    expect_installed_once(cluster, 10);
    EXPECT(t.bytes == first_bytes + 335872);
    EXPECT(sends->active == 0 && sends->silent == 0);
    EXPECT(test_status(cluster, t.follower).snapshots_resumed == 1);
    EXPECT(test_status(cluster, t.leader).snapshots_sent == 1);
    /* The header and three blocks had been verified. */
    EXPECT(logged_count("result=whole from=200704 bytes=335872 ") == 1);
}

/* A full disk says so before any chunk is sent, and is asked half as often each time. */
REPLICA_SCENARIO(full_receiver, 3)
{
    fall_behind(cluster);
    fixture_break(BACKEND_ALLOCATE, ".part", -ENOSPC);
    start_follower(cluster);
    fixture_await(cluster, has_asked, 6);
    for (uint32_t i = 0; i < 5; i++)
        EXPECT_IN(t.question_ms[i + 1] - t.question_ms[i], 100 << i,
                  (100 << i) + 3 * FIXTURE_TICK_MS);
    sleep_ms(FIXTURE_TICK_MS);
    EXPECT(t.bytes == 0 && t.ack_counts[ENVELOPE_ACK_FAILED] == 6);
    EXPECT(logged_count("snapshot failed") == 6);
    EXPECT(test_status(cluster, t.leader).checkpoints_taken == 1);
    /* A file system that cannot reserve space is no obstacle. */
    fixture_break(BACKEND_ALLOCATE, ".part", -EOPNOTSUPP);
    fixture_await(cluster, has_installed, 1);
    expect_installed_once(cluster, 10);
}

/* Whichever step fails, nothing of the file stays, and a later transfer succeeds. */
REPLICA_SCENARIO(failing_receiver, 3)
{
    static const enum backend_op_kind kinds[] = {BACKEND_OPEN, BACKEND_WRITE, BACKEND_SYNC,
                                                 BACKEND_RENAME};
    fall_behind(cluster);
    fixture_start(cluster, t.follower);
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++) {
        fixture_break(kinds[i], ".part", -EIO);
        while (logged_count("snapshot failed") == i)
            sleep_ms(1);
        sleep_ms(FIXTURE_TICK_MS);
        EXPECT(fixture_file_count(fixture_path(t.follower, ""), ".part") == 0);
        EXPECT(replica_is_intact(fixture_replica(cluster, t.follower)));
    }
    EXPECT(logged_count("snapshot refused") == 2);
    EXPECT(logged_count("cannot write the checkpoint /test/") == 1);
    EXPECT(logged_count("cannot install the checkpoint /test/") == 1);
    fixture_break(BACKEND_OPEN, "", 0);
    fixture_await(cluster, has_installed, 1);
    expect_installed_once(cluster, 10);
}

static void
replace_own_file(struct test_cluster *cluster, bool is_gone)
{
    fall_behind(cluster);
    if (is_gone)
        test_remove(fixture_checkpoint_path(cluster, t.leader));
    else
        test_flip(fixture_checkpoint_path(cluster, t.leader), 200000);
    fixture_start(cluster, t.follower);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, 1000);
    expect_installed_once(cluster, 10);
    EXPECT(test_status(cluster, t.leader).checkpoints_taken == 2);
    EXPECT(logged_count("a checkpoint is damaged") == !is_gone);
    EXPECT(logged_count("is damaged at byte 135168") == !is_gone);
}

REPLICA_SCENARIO(corrupt_own_file, 3)
{
    replace_own_file(cluster, false);
}

REPLICA_SCENARIO(missing_own_file, 3)
{
    replace_own_file(cluster, true);
}

static void
inject_chunk(struct test_cluster *cluster, const struct envelope_chunk *chunk, uint32_t count)
{
    for (struct wire_writer out = {0}; count > 0; count--) {
        envelope_put_chunk(&out, chunk);
        fixture_inject(cluster, t.leader, t.follower, &out);
    }
    sleep_ms(5);
}

/* Chunks of another cluster, an earlier term or a transfer that is over change nothing. */
REPLICA_SCENARIO(stray_chunks, 3)
{
    fall_behind(cluster);
    t.silent_from = 8 * CHUNK_BYTES;
    start_follower(cluster);
    sleep_ms(FIXTURE_TICK_MS);
    const struct snapshot_receive *receive = &fixture_replica(cluster, t.follower)->receive;
    struct envelope_chunk own = t.last, stray = own;
    uint64_t ack_count = fixture.sent[t.follower][ENVELOPE_SNAP_ACK].count;
    stray.transfer = 2;
    stray.term--;
    inject_chunk(cluster, &stray, 1);
    stray.term++;
    stray.cluster[0] ^= 1;
    inject_chunk(cluster, &stray, 1);
    stray = own;
    stray.file.chain ^= 1;
    stray.offset = 0;
    inject_chunk(cluster, &stray, 1);
    EXPECT(fixture.sent[t.follower][ENVELOPE_SNAP_ACK].count == ack_count);
    EXPECT(receive->transfer == own.transfer);

    own.offset = 0;
    inject_chunk(cluster, &own, REPLICA_CHUNKS_PENDING + 3);
    EXPECT(test_status(cluster, t.follower).chunks_dropped == 3);
    stray = own;
    stray.transfer = 2;
    inject_chunk(cluster, &stray, 1);
    EXPECT(receive->transfer == 2 && t.ack_counts[ENVELOPE_ACK_FAILED] == 0);
    t.silent_from = 0;
    inject_chunk(cluster, &own, 1);
    EXPECT(t.ack_counts[ENVELOPE_ACK_FAILED] > 0);
    fixture_await(cluster, has_installed, 1);
    expect_installed_once(cluster, 10);
    inject_chunk(cluster, &stray, 1);
    EXPECT(t.ack_counts[ENVELOPE_ACK_WHOLE] == 2 && receive->transfer == 0);
}

/* The wait for a low rate is no silence, and ends when the rate is raised. */
REPLICA_SCENARIO(slow_rate, 3)
{
    cluster->snapshot_bytes_per_second = 100;
    fall_behind(cluster);
    start_follower(cluster);
    sleep_ms(30000);
    EXPECT(t.bytes == THROTTLE_BURST_BYTES_MIN && t.question_count == 1);
    struct replica *leader = fixture_replica(cluster, t.leader);
    struct replica_options options = leader->host->options;
    options.snapshot_bytes_per_second = 0;
    replica_update(leader, &options);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, 1000 + FIXTURE_TICK_MS);
    expect_installed_once(cluster, 10);
    EXPECT(t.bytes == FILE_BYTES && t.question_count == 1);
}

/* Each answer shows that the receiver is alive, so a late loss costs no more than an early one. */
REPLICA_SCENARIO(losses_far_apart, 3)
{
    cluster->snapshot_bytes_per_second = 10 * CHUNK_BYTES;
    fixture.tune = tune_small_chunks;
    fall_behind(cluster);
    start_follower(cluster);
    const struct host_sends *sends = &fixture_replica(cluster, t.leader)->host->sends;
    for (uint32_t loss = 1; loss <= 2; loss++) {
        wire_writer_deinit(&t.lost);
        t.lost_chunk = t.chunk_count + 2;
        EXPECT_IN(fixture_await(cluster, has_asked, 1 + loss), 500, 1100);
        sleep_ms(5);
        EXPECT(sends->active == 1 && sends->silent == 0);
    }
    /* A stop does not wait for the transfer. */
    t.silent_from = 1;
    fixture_await(cluster, has_asked, 5);
    uint64_t begun_ms = clock_ms();
    test_cut(cluster, t.leader);
    EXPECT_IN(clock_ms() - begun_ms, 0, FIXTURE_TICK_MS);
    wire_writer_deinit(&t.lost);
}

/* Only twenty seconds of silence in a row end a transfer, and the wait for the rate is not part of
 * them. */
REPLICA_SCENARIO(silences_do_not_add_up, 3)
{
    cluster->snapshot_bytes_per_second = 100;
    fall_behind(cluster);
    sleep_ms(20000);
    t.silent_from = 1;
    t.bytes = 2;
    start_follower(cluster);
    sleep_ms(15000);
    t.silent_from = 0;
    sleep_ms(30000);
    t.silent_from = 1;
    replica_pace(fixture_replica(cluster, t.leader), (struct replica_pace){0});
    sleep_ms(10000);
    t.silent_from = t.bytes + 4 * CHUNK_BYTES;
    sleep_ms(15000);
    t.silent_from = 0;
    fixture_await(cluster, has_installed, 1);
    EXPECT(!has_given_up(cluster, 0));
}

/* A machine that persists itself has no file until a follower needs one. */
REPLICA_SCENARIO(file_on_demand, 3)
{
    cluster->persists = true;
    fall_behind(cluster);
    EXPECT(fixture_file_count(fixture_path(t.leader, ""), ".skc") == 0);
    fixture_start(cluster, t.follower);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, 1000);
}

/* A node that stops in the middle keeps the part, and frees the chunks that wait. */
REPLICA_SCENARIO(stopped_midway, 3)
{
    fall_behind(cluster);
    t.lost_chunk = 20;
    start_follower(cluster);
    sleep_ms(100);
    test_stop(cluster, t.follower);
    EXPECT(fixture_file_count(fixture_path(t.follower, ""), ".part") == 1);
    fixture_start(cluster, t.follower);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, 600);
    expect_installed_once(cluster, 10);
    EXPECT_IN(t.bytes, FILE_BYTES, 2 * FILE_BYTES);
    EXPECT(test_status(cluster, t.follower).snapshots_resumed == 1);
}

static int
load_never(void *machine, struct replica_source *source)
{
    return -SKEIN_ENOMEM;
}

REPLICA_SCENARIO(load_fails, 3)
{
    fall_behind(cluster);
    start_follower(cluster);
    cluster->machine_ops[t.follower - 1].snapshot_load = load_never;
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, t.follower), 0, FIXTURE_TICK_MS);
    EXPECT_HAS(fixture_why,
               "out of memory: give the machine or the container more memory (ENOMEM)");
    EXPECT(test_write(cluster, t.follower, 1) == -SKEIN_ELATCHED);
}

static void
tune_witness(struct replica_options *options)
{
    options->witness = options->node == 3;
    options->election_rank = options->node == 2 ? 0 : REPLICA_RANK_MAX;
}

/* A witness gets a header and a footer. */
REPLICA_SCENARIO(to_a_witness, 3)
{
    fixture.tune = tune_witness;
    fall_behind(cluster);
    EXPECT(t.follower == 3);
    start_follower(cluster);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, FIXTURE_TICK_MS);
    expect_installed_once(cluster, 0);
    EXPECT(t.bytes == 8192 && !test_exists(fixture_path(t.leader, "for-witness-3")));
    EXPECT(replica_assignment(fixture_replica(cluster, t.leader), 3).is_witness);
    test_write_ids(cluster, t.leader, 10, 11);
    fixture_await(cluster, fixture_has_caught_up, 3);
    fixture_checkpoint(cluster, 3);
    /* It reads its file to the end, although there is no state in it. */
    test_flip(fixture_checkpoint_path(cluster, 3), 4096 + 10);
    test_stop(cluster, 3);
    fixture_start(cluster, 3);
    EXPECT(fixture_replica(cluster, 3)->host->identity.rejoined);
}

/* What the disk gives back is checked again before the file counts. */
REPLICA_SCENARIO(damaged_after_receipt, 3)
{
    char path[CHECKPOINT_PATH_BYTES];
    fall_behind(cluster);
    t.lost_chunk = 20;
    start_follower(cluster);
    sleep_ms(100);
    EXPECT(checkpoint_part_path(fixture_path(t.follower, ""), &t.last.file, path) == 0);
    test_flip(path, 5000);
    fixture_await(cluster, has_installed, 1);
    expect_installed_once(cluster, 10);
    EXPECT(logged_count("snapshot refused") == 1);
    EXPECT(logged_count(".part is damaged at byte 4096") == 1);
}

/* A transfer ends as soon as the log has brought the follower to its index. */
REPLICA_SCENARIO(overtaken_by_the_log, 3)
{
    fall_behind(cluster);
    start_follower(cluster);
    fixture_await(cluster, has_installed, 1);
    expect_installed_once(cluster, 10);
    const struct replica *follower = fixture_replica(cluster, t.follower);
    struct envelope_chunk chunk = t.last;
    chunk.transfer = 2;
    chunk.offset = 0;
    chunk.file.index = chunk.snapshot.index = follower->applied_index + 1;
    inject_chunk(cluster, &chunk, 1);
    sleep_ms(1000);
    EXPECT(!replica_is_intact(follower) && follower->receive.transfer == 2);
    test_write_ids(cluster, t.leader, 10, 11);
    sleep_ms(250 + 3 * FIXTURE_TICK_MS);
    EXPECT(follower->applied_index == chunk.snapshot.index && replica_is_intact(follower));
    EXPECT(fixture_file_count(fixture_path(t.follower, ""), ".part") == 0);
}

/* The machine is not replaced while its own checkpoint is being written. The sender of another
 * snapshot is told to wait meanwhile. */
REPLICA_SCENARIO(load_waits_for_checkpoint, 3)
{
    fall_behind(cluster);
    t.lost_chunk = 10;
    start_follower(cluster);
    struct replica *follower = fixture_replica(cluster, t.follower);
    fixture_delay(BACKEND_RENAME, ".skc.tmp", 2000);
    replica_want_checkpoint(follower);
    sleep_ms(1000);
    EXPECT(follower->checkpoint.busy && t.ack_counts[ENVELOPE_ACK_WHOLE] == 1);
    EXPECT(test_machine(cluster, t.follower)->total == 0 && !has_installed(cluster, 1));
    struct envelope_chunk later = t.last;
    later.transfer = 2;
    later.offset = 0;
    later.file.index = ++later.snapshot.index;
    inject_chunk(cluster, &later, 1);
    EXPECT(t.ack_counts[ENVELOPE_ACK_BUSY] == 1);
    fixture_delay(BACKEND_RENAME, "", 0);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 950, 1050);
    expect_installed_once(cluster, 10);
    EXPECT(follower->checkpoint.index == t.last.snapshot.index);
    test_stop(cluster, t.follower);
    test_expect_once(cluster, fixture_start_all(cluster), 0, 10);
}

static bool
passes_no_raft(uint32_t from, uint32_t to, struct bytes message)
{
    return to != t.follower || message.data[0] != ENVELOPE_RAFT;
}

/* A transfer that finds no room for its fiber is tried again. */
REPLICA_SCENARIO(no_fiber_to_send, 3)
{
    fall_behind(cluster);
    fixture.passes = passes_no_raft;
    fixture_start(cluster, t.follower);
    sleep_ms(1000);
    fixture_limit_fibers(0);
    fixture.passes = passes;
    sleep_ms(1000);
    EXPECT(t.question_count == 0);
    fixture_limit_fibers(FIXTURE_ANY_COUNT);
    EXPECT_IN(fixture_await(cluster, has_installed, 1), 0, 1000);
    expect_installed_once(cluster, 10);
}
