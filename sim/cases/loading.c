/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: whatever has waited while a follower received and loaded a snapshot goes on afterwards,
 * without another entry to wake it, and the leader keeps only so much log for it. Node 1 leads, and
 * node 2 gets the snapshot.
 */
#include "sim/cases/cases.h"

#include "disk/wal/wal_int.h"
#include "replica/control.h"

/* **Returns** node 2, which has just started, and needs a snapshot with the ids 0 to 4. */
static struct replica *
start_behind(struct test_cluster *cluster)
{
    case_start_led_by(cluster, 1);
    test_stop(cluster, 2);
    test_write_ids(cluster, 1, 0, 5);
    case_checkpoint(cluster, 1);
    control_compact(case_replica(cluster, 1));
    case_start(cluster, 2);
    return case_replica(cluster, 2);
}

static bool
is_loading(struct test_cluster *cluster, uint64_t node)
{
    return case_replica(cluster, (uint32_t)node)->load != NULL;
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
    replica_submit_all(&call, 1, skein_deadline_in(SIM_SECOND));
    skein_assert(call.status == 0 && wire_load(call.reply.data, 8) == 1);
    bytes_unref(&call.reply);
}

/* As the fiber that recovers transactions does, whose records may be in the snapshot. */
static void
await_records(void *arg)
{
    struct replica *replica = arg;
    skein_assert(skein_wait(&replica->parking.begun, skein_deadline_in(SIM_SECOND)) == 0);
}

static void
waiters_go_on(struct test_cluster *cluster)
{
    struct replica *follower = start_behind(cluster);
    struct skein_scope scope;
    cluster->load_held = true;
    case_await(cluster, is_loading, 2);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "read", read_locally, follower, SKEIN_STACK_LARGE) == 0);
    skein_assert(skein_spawn(&scope, "records", await_records, follower, SKEIN_STACK_LARGE) == 0);
    case_sleep(3 * CASE_TICK_MS);
    replica_want_checkpoint(follower);
    case_sleep(CASE_TICK_MS);
    skein_assert(follower->checkpoint.wanted && !follower->checkpoint.busy);
    const uint64_t begun_ms = case_now_ms();
    cluster->load_held = false;
    skein_wake_all(&cluster->load_wake);
    skein_scope_join(&scope);
    CASE_IN(case_now_ms() - begun_ms, 0, 5);
    case_sleep(100);
    skein_assert(!follower->checkpoint.wanted);
}

/* A machine that keeps its own state has persisted the snapshot before the replica moves on. */
static void
snapshot_is_persisted(struct test_cluster *cluster)
{
    cluster->persists = true;
    const struct replica *follower = start_behind(cluster);
    case_await(cluster, has_installed, 2);
    skein_assert(follower->checkpoint.persisted_index == follower->checkpoint.index);
}

/* A receiver that waits for its disk still answers, so that the sender does not give up. */
static void
wait_for_disk(struct test_cluster *cluster, enum backend_op_kind kind)
{
    (void)start_behind(cluster);
    case_delay(kind, ".part", 3000);
    case_sleep(1000);
    const struct host_sends *sends = &case_replica(cluster, 1)->host->sends;
    const uint64_t count = case_state.sent[2][ENVELOPE_SNAP_ACK].count;
    case_sleep(1500);
    skein_assert(sends->active == 1 && case_state.sent[2][ENVELOPE_SNAP_ACK].count > count);
    case_await(cluster, has_installed, 2);
}

static void
slow_allocation(struct test_cluster *cluster)
{
    wait_for_disk(cluster, BACKEND_ALLOCATE);
}

static void
slow_commit(struct test_cluster *cluster)
{
    wait_for_disk(cluster, BACKEND_RENAME);
}

static bool
is_sending(struct test_cluster *cluster, uint64_t node)
{
    return case_replica(cluster, (uint32_t)node)->host->sends.active > 0;
}

static uint64_t
held_index(struct test_cluster *cluster)
{
    return wal_groups_find(&case_replica(cluster, 1)->host->wal->groups, 0)->held_index;
}

static void
tune_small_chunks(struct replica_options *options)
{
    options->snapshot_chunk_bytes = 16 << 10;
}

/* The leader keeps its log for a slow transfer until its groups have each logged, on average, more
 * than the snapshot has. Here the last group does all the writing. */
static void
outgrow_snapshot(struct test_cluster *cluster, uint32_t group_count)
{
    case_state.tune = tune_small_chunks;
    cluster->group_count = group_count;
    cluster->snapshot_bytes_per_second = 50000;
    (void)start_behind(cluster);
    struct replica *leader = case_replica(cluster, 1);
    case_await(cluster, is_sending, 1);
    skein_assert(held_index(cluster) == leader->checkpoint.index);
    case_sleep(CASE_TICK_MS); /* for the chunks that the rate allows at once */
    for (uint32_t i = 0; i < 30 * group_count; i++)
        skein_assert(case_write(replica_group(leader, group_count - 1), 1, 20000) == 0);
}

static void
log_is_released_by_a_checkpoint(struct test_cluster *cluster)
{
    outgrow_snapshot(cluster, 1);
    case_checkpoint(cluster, 1);
    skein_assert(is_sending(cluster, 1) && held_index(cluster) == 0);
}

static void
log_is_released_by_a_chunk(struct test_cluster *cluster)
{
    outgrow_snapshot(cluster, 2);
    case_sleep(1000);
    skein_assert(is_sending(cluster, 1) && held_index(cluster) == 0);
}

static bool
loses_acceptance(uint32_t from, uint32_t to, struct bytes message)
{
    return from != 2 || case_raft_count(message, RAFT_APPEND_RESPONSE) == 0;
}

/* What an earlier disk of the node has acknowledged does not shorten the log that is kept. */
static void
earlier_disk_does_not_count(struct test_cluster *cluster)
{
    cluster->catchup_log_bytes = 1 << 20;
    (void)start_behind(cluster);
    struct replica *leader = case_replica(cluster, 1);
    case_delay(BACKEND_ALLOCATE, ".part", 50);
    case_await(cluster, is_sending, 1);
    case_state.passes = loses_acceptance;
    replica_view(leader, 2)->accepted_index = leader->checkpoint.index + 100;
    case_await(cluster, has_installed, 2);
    case_sleep(CASE_TICK_MS);
    skein_assert(snapshot_send_keeps(leader) == leader->checkpoint.index + 1);
}

/* A machine that keeps its own state needs the file no longer than the transfer lasts. */
static void
file_goes_after_the_transfer(struct test_cluster *cluster)
{
    cluster->persists = true;
    cluster->catchup_log_bytes = 1 << 20;
    (void)start_behind(cluster);
    case_await(cluster, has_installed, 2);
    test_write_ids(cluster, 1, 5, 6);
    case_checkpoint(cluster, 1);
    case_sleep(100);
    skein_assert(case_file_count("/test/1", ".skc") == 0);
}

CASE(waiters_go_on, 3)
CASE(snapshot_is_persisted, 3)
CASE(slow_allocation, 3)
CASE(slow_commit, 3)
CASE(log_is_released_by_a_checkpoint, 3)
CASE(log_is_released_by_a_chunk, 3)
CASE(earlier_disk_does_not_count, 3)
CASE(file_goes_after_the_transfer, 3)

int
cases_loading(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_waiters_go_on),
                                       cmocka_unit_test(test_snapshot_is_persisted),
                                       cmocka_unit_test(test_slow_allocation),
                                       cmocka_unit_test(test_slow_commit),
                                       cmocka_unit_test(test_log_is_released_by_a_checkpoint),
                                       cmocka_unit_test(test_log_is_released_by_a_chunk),
                                       cmocka_unit_test(test_earlier_disk_does_not_count),
                                       cmocka_unit_test(test_file_goes_after_the_transfer)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
