/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: leadership goes to the node of the highest priority, and among equals to the one with the
 * least load, and is not handed over more often than that needs (docs/design/replication.md).
 */
#include "tests/scenario/fixture/replicas.h"

#include "replica/replica.h"

#define GROUP_COUNT 6

REPLICA_SCENARIO(priority_returns, 3)
{
    cluster->ranks[0] = 1;
    cluster->ranks[1] = 2;
    cluster->ranks[2] = 3;
    EXPECT(fixture_start_all(cluster) == 1);
    test_stop(cluster, 1);
    EXPECT_IN(fixture_await(cluster, fixture_leads, 2), 0, 4 * FIXTURE_TIMEOUT_MS);
    sleep_ms(3000);
    uint64_t term = raft_term(fixture_replica(cluster, 2)->raft);
    forget_log();
    fixture_start(cluster, 1);
    EXPECT_IN(fixture_await(cluster, fixture_leads, 1), 0, 1500 + FIXTURE_TIMEOUT_MS);
    sleep_ms(5000);
    EXPECT(raft_term(fixture_replica(cluster, 1)->raft) == term + 1 &&
           logged_count("higher priority") == 1);
}

static bool
loses_hand_overs(uint32_t from, uint32_t to, struct bytes message)
{
    return fixture_raft_count(message, RAFT_TIMEOUT_NOW) == 0;
}

/* A hand-over that fails is tried again after ten election timeouts, always to the best node. Nodes
 * of equal priority get none. */
REPLICA_SCENARIO(priority_is_retried, 4)
{
    for (uint32_t i = 0; i < 4; i++)
        cluster->ranks[i] = 3;
    uint32_t leader = fixture_start_all(cluster), best = leader == 3 ? 2 : 3;
    sleep_ms(2000);
    EXPECT(logged_count("higher priority") == 0);
    fixture.passes = loses_hand_overs;
    for (uint32_t node = 1; node <= 4; node++)
        if (node != leader)
            fixture_replica(cluster, node)->host->options.election_rank = node == best ? 1 : 2;
    sleep_ms(1500);
    forget_log();
    sleep_ms(50 * FIXTURE_TIMEOUT_MS);
    EXPECT_IN(logged_count("higher priority"), 4, 5);
    EXPECT(logged_count(best == 3 ? "to=3 result=begun" : "to=2 result=begun") ==
           logged_count("higher priority"));
}

/* ---- load ---- */

static void
tune_balance(struct replica_options *options)
{
    options->group_count = GROUP_COUNT;
    options->balance_load = 5;
    options->tick_ns = 50 * MS_NS;
}

static uint32_t
led_count(struct test_cluster *cluster, uint32_t node)
{
    uint32_t count = 0;
    for (uint32_t group = 0; group < GROUP_COUNT; group++)
        count += replica_leads(replica_group(fixture_replica(cluster, node), group));
    return count;
}

static bool
first_leads_all(struct test_cluster *cluster, uint64_t arg)
{
    uint64_t first = fixture_replica(cluster, 1)->host->raft_id;
    for (uint32_t i = 0; i < 2 * GROUP_COUNT; i++) {
        struct replica *replica = replica_group(fixture_replica(cluster, 2 + i % 2), i / 2);
        if (replica_leads(replica) && raft_transfer(replica->raft, first) == 0)
            replica_signal(replica);
    }
    return led_count(cluster, 1) == GROUP_COUNT;
}

/* Ten requests a second for each group. */
static void
work(struct test_cluster *cluster, uint32_t node, enum replica_kind kind, uint32_t seconds)
{
    static const uint8_t command[4];
    for (uint64_t i = 1, begun_ns = skein_now_ns(); i <= 10 * (uint64_t)seconds; i++) {
        struct replica_call calls[GROUP_COUNT];
        for (uint32_t group = 0; group < GROUP_COUNT; group++)
            calls[group] =
                (struct replica_call){replica_group(fixture_replica(cluster, node), group), kind,
                                      .command = bytes_borrow(command, sizeof command)};
        replica_submit_all(calls, GROUP_COUNT, skein_deadline_in(SECOND_NS));
        for (uint32_t group = 0; group < GROUP_COUNT; group++)
            bytes_unref(&calls[group].reply);
        EXPECT(skein_sleep(begun_ns + i * 100 * MS_NS) == 0);
    }
}

REPLICA_SCENARIO(load_is_spread, 3)
{
    fixture.tune = tune_balance;
    fixture_start_all(cluster);
    fixture_await(cluster, first_leads_all, 0);
    /* Groups stay with the node of their writers. */
    work(cluster, 1, REPLICA_WRITE, 8);
    struct replica_status status = test_status(cluster, 1);
    EXPECT(led_count(cluster, 1) == GROUP_COUNT && status.leaders_moved == 0);
    EXPECT_IN(status.load, 9, 11);
    EXPECT_IN(host_peer(fixture_replica(cluster, 2)->host, 1)->load, 54, 66);
    EXPECT(test_status(cluster, 2).load == 0);
    uint64_t moved_ms = 0;
    for (uint32_t second = 0; second < 30; second++) {
        work(cluster, 1, REPLICA_READ, 1);
        uint64_t before = status.leaders_moved;
        status = test_status(cluster, 1);
        if (status.leaders_moved == before)
            continue;
        /* One at a time, with a pause in which the loads become known. */
        EXPECT(status.leaders_moved == before + 1 && clock_ms() - moved_ms >= 1900);
        moved_ms = clock_ms();
    }
    for (uint32_t node = 1; node <= 3; node++)
        EXPECT(led_count(cluster, node) == GROUP_COUNT / 3);
    EXPECT(status.leaders_moved == 4 && logged_count("less busy node") == 4);
    sleep_ms(25000);
    EXPECT_IN(fixture_replica(cluster, 1)->host->balance.load, 0, 2);
}

/* A silent node, and one of a lower priority, get no group. */
static void
tune_unequal(struct replica_options *options)
{
    tune_balance(options);
    options->election_rank = options->node == 3;
}

REPLICA_SCENARIO(load_stays, 3)
{
    fixture.tune = tune_unequal;
    fixture_start_all(cluster);
    fixture_await(cluster, first_leads_all, 0);
    fixture_mute(2);
    work(cluster, 3, REPLICA_READ, 8);
    EXPECT(led_count(cluster, 1) == GROUP_COUNT && logged_count("less busy node") == 0);
    fixture_mute(0);
    work(cluster, 3, REPLICA_READ, 16);
    EXPECT(led_count(cluster, 1) == 3 && led_count(cluster, 2) == 3);
}

#define LARGE_BYTES (600 << 10)

static bool
is_bounded(uint32_t from, uint32_t to, struct bytes message)
{
    EXPECT_IN(message.count, 1, ENVELOPE_RAFT_BYTES_MAX + LARGE_BYTES + 1000);
    return true;
}

static void
tune_first_leads(struct replica_options *options)
{
    options->group_count = GROUP_COUNT;
    options->segment_bytes = 1 << 20;
    options->election_rank = options->node == 1 ? 0 : REPLICA_RANK_MAX;
}

/* The appends of many groups share messages only up to a limit. */
REPLICA_SCENARIO(large_round, 3)
{
    static uint8_t zeros[LARGE_BYTES];
    struct replica_call calls[GROUP_COUNT];
    fixture.tune = tune_first_leads;
    fixture_start_all(cluster);
    fixture_await(cluster, first_leads_all, 0);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    fixture.passes = is_bounded;
    for (uint32_t i = 0; i < GROUP_COUNT; i++)
        calls[i] =
            (struct replica_call){replica_group(fixture_replica(cluster, 1), i), REPLICA_WRITE,
                                  .command = bytes_borrow(zeros, sizeof zeros)};
    replica_submit_all(calls, GROUP_COUNT, skein_deadline_in(5 * SECOND_NS));
    for (uint32_t i = 0; i < GROUP_COUNT; i++) {
        EXPECT(calls[i].status == 0);
        bytes_unref(&calls[i].reply);
    }
}
