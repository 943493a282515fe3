/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: whatever has waited while a follower received and loaded a snapshot goes on afterwards,
 * without another entry to wake it, and the leader keeps only so much log for it. Node 1 leads, and
 * node 2 gets the snapshot.
 */
#include "tests/scenario/fixture/replicas.h"

#include "disk/wal/wal_int.h"
#include "replica/control.h"
#include "replica/replica.h"

/* **Returns** node 2, which has just started, and needs a snapshot with the ids 0 to 4. */
static struct replica *
start_behind(struct test_cluster *cluster)
{
    fixture_start_led_by(cluster, 1);
    test_stop(cluster, 2);
    test_write_ids(cluster, 1, 0, 5);
    fixture_checkpoint(cluster, 1);
    control_compact(fixture_replica(cluster, 1));
    fixture_start(cluster, 2);
    return fixture_replica(cluster, 2);
}

static bool
is_loading(struct test_cluster *cluster, uint64_t node)
{
    return fixture_replica(cluster, (uint32_t)node)->load != NULL;
}

static bool
has_installed(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).snapshots_installed > 0;
}

static void
read_locally(void *replica)
{
    const uint32_t id = 4;
    struct replica_call call = {replica, REPLICA_READ, REPLICA_FOLLOWER,
                                .command = bytes_borrow(&id, sizeof id)};
    replica_submit_all(&call, 1, skein_deadline_in(SECOND_NS));
    EXPECT(call.status == 0 && wire_load(call.reply.data, 8) == 1);
    bytes_unref(&call.reply);
}

/* As the fiber that recovers transactions does, whose records may be in the snapshot. */
static void
await_records(void *arg)
{
    struct replica *replica = arg;
    EXPECT(skein_wait(&replica->parking.begun, skein_deadline_in(SECOND_NS)) == 0);
}

REPLICA_SCENARIO(waiters_go_on, 3)
{
    struct replica *follower = start_behind(cluster);
    struct skein_scope scope;
    cluster->load_held = true;
    fixture_await(cluster, is_loading, 2);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "read", read_locally, follower, SKEIN_STACK_LARGE) == 0);
    EXPECT(skein_spawn(&scope, "records", await_records, follower, SKEIN_STACK_LARGE) == 0);
    sleep_ms(3 * FIXTURE_TICK_MS);
    replica_want_checkpoint(follower);
    sleep_ms(FIXTURE_TICK_MS);
    EXPECT(follower->checkpoint.wanted && !follower->checkpoint.busy);
    const uint64_t begun_ms = clock_ms();
    cluster->load_held = false;
    skein_wake_all(&cluster->load_wake);
    skein_scope_join(&scope);
    EXPECT_IN(clock_ms() - begun_ms, 0, 5);
    sleep_ms(100);
    EXPECT(!follower->checkpoint.wanted);
}

/* A machine that keeps its own state has persisted the snapshot before the replica moves on. */
REPLICA_SCENARIO(snapshot_is_persisted, 3)
{
    cluster->persists = true;
    const struct replica *follower = start_behind(cluster);
    fixture_await(cluster, has_installed, 2);
    EXPECT(follower->checkpoint.persisted_index == follower->checkpoint.index);
}

/* A receiver that waits for its disk still answers, so that the sender does not give up. */
static void
wait_for_disk(struct test_cluster *cluster, enum backend_op_kind kind)
{
    (void)start_behind(cluster);
    fixture_delay(kind, ".part", 3000);
    sleep_ms(1000);
    const struct host_sends *sends = &fixture_replica(cluster, 1)->host->sends;
    const uint64_t count = fixture.sent[2][ENVELOPE_SNAP_ACK].count;
    sleep_ms(1500);
    EXPECT(sends->active == 1 && fixture.sent[2][ENVELOPE_SNAP_ACK].count > count);
    fixture_await(cluster, has_installed, 2);
}

REPLICA_SCENARIO(slow_allocation, 3)
{
    wait_for_disk(cluster, BACKEND_ALLOCATE);
}

REPLICA_SCENARIO(slow_commit, 3)
{
    wait_for_disk(cluster, BACKEND_RENAME);
}

static bool
is_sending(struct test_cluster *cluster, uint64_t node)
{
    return fixture_replica(cluster, (uint32_t)node)->host->sends.active > 0;
}

/* Whether the leader keeps entries from before its checkpoint. */
static bool
holds_log(struct test_cluster *cluster)
{
    const struct replica *leader = fixture_replica(cluster, 1);
    uint64_t index = wal_groups_find(&leader->host->wal->groups, 0)->held_index;
    return index > 0 && index + 1 < leader->checkpoint.index;
}

static void
tune_small_chunks(struct replica_options *options)
{
    options->snapshot_chunk_bytes = 16 << 10;
}

/* The leader keeps its log for a slow transfer until its groups have each logged, on average, much
 * more than the snapshot has. Here the last group does all the writing. */
static void
outgrow_snapshot(struct test_cluster *cluster, uint32_t group_count)
{
    fixture.tune = tune_small_chunks;
    cluster->group_count = group_count;
    cluster->snapshot_bytes_per_second = 50000;
    (void)start_behind(cluster);
    struct replica *leader = fixture_replica(cluster, 1);
    fixture_await(cluster, is_sending, 1);
    EXPECT(fixture_write(leader, 1, 100) == 0);
    fixture_checkpoint(cluster, 1);
    EXPECT(holds_log(cluster));
    sleep_ms(FIXTURE_TICK_MS); /* for the chunks that the rate allows at once */
    for (uint32_t i = 0; i < 70 * group_count; i++)
        EXPECT(fixture_write(replica_group(leader, group_count - 1), 1, 20000) == 0);
}

REPLICA_SCENARIO(log_is_released_by_a_checkpoint, 3)
{
    outgrow_snapshot(cluster, 1);
    fixture_checkpoint(cluster, 1);
    EXPECT(is_sending(cluster, 1) && !holds_log(cluster));
}

REPLICA_SCENARIO(log_is_released_for_another_group, 3)
{
    outgrow_snapshot(cluster, 2);
    sleep_ms(1000);
    EXPECT(is_sending(cluster, 1) && !holds_log(cluster));
}

static bool
loses_acceptance(uint32_t from, uint32_t to, struct bytes message)
{
    return from != 2 || fixture_raft_count(message, RAFT_APPEND_RESPONSE) == 0;
}

/* What an earlier disk of the node has acknowledged does not shorten the log that is kept. */
REPLICA_SCENARIO(earlier_disk_does_not_count, 3)
{
    cluster->catchup_log_bytes = 1 << 20;
    (void)start_behind(cluster);
    struct replica *leader = fixture_replica(cluster, 1);
    fixture_delay(BACKEND_ALLOCATE, ".part", 50);
    fixture_await(cluster, is_sending, 1);
    fixture.passes = loses_acceptance;
    replica_view(leader, 2)->accepted_index = leader->checkpoint.index + 100;
    fixture_await(cluster, has_installed, 2);
    sleep_ms(FIXTURE_TICK_MS);
    EXPECT(snapshot_send_keeps(leader) == leader->checkpoint.index + 1);
}

/* A machine that keeps its own state needs the file no longer than the transfer lasts. */
REPLICA_SCENARIO(file_goes_after_the_transfer, 3)
{
    cluster->persists = true;
    cluster->catchup_log_bytes = 1 << 20;
    (void)start_behind(cluster);
    fixture_await(cluster, has_installed, 2);
    test_write_ids(cluster, 1, 5, 6);
    fixture_checkpoint(cluster, 1);
    sleep_ms(100);
    EXPECT(fixture_file_count("/test/1", ".skc") == 0);
}
