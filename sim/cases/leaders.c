/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: leadership goes to the node of the highest priority, and among equals to the one with the
 * least load, and is not handed over more often than that needs (docs/design/0024-leaders.md).
 */
#include "sim/cases/cases.h"

#define GROUP_COUNT 6

static void
priority_returns(struct test_cluster *cluster)
{
    cluster->ranks[0] = 1;
    cluster->ranks[1] = 2;
    cluster->ranks[2] = 3;
    skein_assert(case_start_all(cluster) == 1);
    test_stop(cluster, 1);
    CASE_IN(case_await(cluster, case_leads, 2), 0, 4 * CASE_TIMEOUT_MS);
    case_sleep(3000);
    uint64_t term = raft_term(case_replica(cluster, 2)->raft);
    test_log_clear();
    case_start(cluster, 1);
    CASE_IN(case_await(cluster, case_leads, 1), 0, 1500 + CASE_TIMEOUT_MS);
    case_sleep(5000);
    skein_assert(raft_term(case_replica(cluster, 1)->raft) == term + 1 &&
                 test_log_count("higher priority") == 1);
}

static bool
loses_hand_overs(uint32_t from, uint32_t to, struct bytes message)
{
    return case_raft_count(message, RAFT_TIMEOUT_NOW) == 0;
}

/* A hand-over that fails is tried again after ten election timeouts, always to the best node. Nodes
 * of equal priority get none. */
static void
priority_is_retried(struct test_cluster *cluster)
{
    for (uint32_t i = 0; i < 4; i++)
        cluster->ranks[i] = 3;
    uint32_t leader = case_start_all(cluster), best = leader == 3 ? 2 : 3;
    case_sleep(2000);
    skein_assert(test_log_count("higher priority") == 0);
    case_state.passes = loses_hand_overs;
    for (uint32_t node = 1; node <= 4; node++)
        if (node != leader)
            case_replica(cluster, node)->host->options.election_rank = node == best ? 1 : 2;
    case_sleep(1500);
    test_log_clear();
    case_sleep(50 * CASE_TIMEOUT_MS);
    CASE_IN(test_log_count("higher priority"), 4, 5);
    skein_assert(test_log_count(best == 3 ? "to=3 result=begun" : "to=2 result=begun") ==
                 test_log_count("higher priority"));
}

/* ---- load ---- */

static void
tune_balance(struct replica_options *options)
{
    options->group_count = GROUP_COUNT;
    options->balance_load = 5;
    options->tick_ns = 50 * SIM_MS;
}

static uint32_t
led_count(struct test_cluster *cluster, uint32_t node)
{
    uint32_t count = 0;
    for (uint32_t group = 0; group < GROUP_COUNT; group++)
        count += replica_leads(replica_group(case_replica(cluster, node), group));
    return count;
}

static bool
first_leads_all(struct test_cluster *cluster, uint64_t arg)
{
    uint64_t first = case_replica(cluster, 1)->host->raft_id;
    for (uint32_t i = 0; i < 2 * GROUP_COUNT; i++) {
        struct replica *replica = replica_group(case_replica(cluster, 2 + i % 2), i / 2);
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
                (struct replica_call){replica_group(case_replica(cluster, node), group), kind,
                                      .command = bytes_borrow(command, sizeof command)};
        replica_submit_all(calls, GROUP_COUNT, skein_deadline_in(SIM_SECOND));
        for (uint32_t group = 0; group < GROUP_COUNT; group++)
            bytes_unref(&calls[group].reply);
        skein_assert(skein_sleep(begun_ns + i * 100 * SIM_MS) == 0);
    }
}

static void
load_is_spread(struct test_cluster *cluster)
{
    case_state.tune = tune_balance;
    case_start_all(cluster);
    case_await(cluster, first_leads_all, 0);
    /* Groups stay with the node of their writers. */
    work(cluster, 1, REPLICA_WRITE, 8);
    struct replica_status status = test_status(cluster, 1);
    skein_assert(led_count(cluster, 1) == GROUP_COUNT && status.leaders_moved == 0);
    CASE_IN(status.load, 9, 11);
    CASE_IN(host_peer(case_replica(cluster, 2)->host, 1)->load, 54, 66);
    skein_assert(test_status(cluster, 2).load == 0);
    uint64_t moved_ms = 0;
    for (uint32_t second = 0; second < 30; second++) {
        work(cluster, 1, REPLICA_READ, 1);
        uint64_t before = status.leaders_moved;
        status = test_status(cluster, 1);
        if (status.leaders_moved == before)
            continue;
        /* One at a time, with a pause in which the loads become known. */
        skein_assert(status.leaders_moved == before + 1 && case_now_ms() - moved_ms >= 1900);
        moved_ms = case_now_ms();
    }
    for (uint32_t node = 1; node <= 3; node++)
        skein_assert(led_count(cluster, node) == GROUP_COUNT / 3);
    skein_assert(status.leaders_moved == 4 && test_log_count("has less to do") == 4);
    case_sleep(25000);
    CASE_IN(case_replica(cluster, 1)->host->balance.load, 0, 2);
}

/* A silent node, and one of a lower priority, get no group. */
static void
tune_unequal(struct replica_options *options)
{
    tune_balance(options);
    options->election_rank = options->node == 3;
}

static void
load_stays(struct test_cluster *cluster)
{
    case_state.tune = tune_unequal;
    case_start_all(cluster);
    case_await(cluster, first_leads_all, 0);
    case_mute(2);
    work(cluster, 3, REPLICA_READ, 8);
    skein_assert(led_count(cluster, 1) == GROUP_COUNT && test_log_count("has less to do") == 0);
    case_mute(0);
    work(cluster, 3, REPLICA_READ, 16);
    skein_assert(led_count(cluster, 1) == 3 && led_count(cluster, 2) == 3);
}

/* Node 1 leads all groups and has a load of 100. A move must gain 5. */
static void
choice_of_moves(struct test_cluster *cluster)
{
    static const struct {
        uint64_t peers[2], groups[2], own_percent;
        const char *move;
    } rows[] = {{{0, 50}, {10, 20}, 0, "group=1 to=2 load=20 of=100 result=begun"},
                {{74, 0}, {20, 10}, 0, "group=0 to=3"},
                {{0, 0}, {10, 95}, 0, "group=0"},
                {{0, 100}, {5}, 0, "group=0 to=2"},
                {{0, 100}, {4, 96}},
                {{0, 101}, {20}},
                {{74, 99}, {10}, 0, "group=0 to=2"},
                {{75, 99}, {10}},
                {{74, 99}, {40}},
                {{BALANCE_UNKNOWN, 0}, {20}, 75, "group=0 to=3"},
                {{0, 0}, {20}, 76}};
    case_state.tune = tune_balance;
    case_start_all(cluster);
    case_await(cluster, first_leads_all, 0);
    case_sleep(1100);
    struct host *host = case_replica(cluster, 1)->host;
    uint64_t now_ns = skein_now_ns();
    host->balance.load = 100;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        for (uint32_t k = 0; k < 2; k++) {
            uint64_t bytes = rows[i].groups[k] * BALANCE_REQUEST_BYTES;
            host_peer(host, 2 + k)->load = rows[i].peers[k];
            host->groups[k]->next_yield_ns = 0;
            (void)case_take_signal(host->groups[k]);
            host->groups[k]->load_now =
                (struct group_load){.faded_bytes = bytes,
                                    .span_ms = 1000,
                                    .faded_own_bytes = bytes * rows[i].own_percent / 100};
        }
        test_log_clear();
        host->balance.next_ns = now_ns;
        /* The next move waits for new loads, and a group that has not moved is left alone. */
        balance_turn(host, now_ns);
        balance_turn(host, now_ns + SIM_SECOND);
        host->balance.next_ns = now_ns;
        if (rows[i].groups[1] == 0)
            balance_turn(host, now_ns);
        skein_assert(test_log_count("has less to do") == (rows[i].move != NULL));
        skein_assert(!rows[i].move || test_log_count(rows[i].move) == 1);
        skein_assert((host->groups[0]->ready || host->groups[1]->ready) == (rows[i].move != NULL));
    }
    /* The option 0 turns it off. */
    host->groups[0]->load_now.faded_own_bytes = 0;
    host->options.balance_load = 0;
    balance_turn(host, now_ns);
    skein_assert(test_log_count("has less to do") == 0);
    host->options.balance_load = 5;
    /* A node that gains a group reports at once that its load is unknown. */
    balance_led(host->groups[2], now_ns);
    skein_assert(host->balance.load == BALANCE_UNKNOWN && host->status_msg.next_ns <= now_ns);
}

#define LARGE_BYTES (600 << 10)

static bool
is_bounded(uint32_t from, uint32_t to, struct bytes message)
{
    CASE_IN(message.count, 1, ENVELOPE_RAFT_BYTES_MAX + LARGE_BYTES + 1000);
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
static void
large_round(struct test_cluster *cluster)
{
    static uint8_t zeros[LARGE_BYTES];
    struct replica_call calls[GROUP_COUNT];
    case_state.tune = tune_first_leads;
    case_start_all(cluster);
    case_await(cluster, first_leads_all, 0);
    case_sleep(CASE_TIMEOUT_MS);
    case_state.passes = is_bounded;
    for (uint32_t i = 0; i < GROUP_COUNT; i++)
        calls[i] = (struct replica_call){replica_group(case_replica(cluster, 1), i), REPLICA_WRITE,
                                         .command = bytes_borrow(zeros, sizeof zeros)};
    replica_submit_all(calls, GROUP_COUNT, skein_deadline_in(5 * SIM_SECOND));
    for (uint32_t i = 0; i < GROUP_COUNT; i++) {
        skein_assert(calls[i].status == 0);
        bytes_unref(&calls[i].reply);
    }
}

CASE(priority_returns, 3)
CASE(load_is_spread, 3)
CASE(load_stays, 3)
CASE(large_round, 3)
CASE(priority_is_retried, 4)
CASE(choice_of_moves, 3)

int
cases_leaders(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_priority_returns),    cmocka_unit_test(test_load_is_spread),
        cmocka_unit_test(test_load_stays),          cmocka_unit_test(test_large_round),
        cmocka_unit_test(test_priority_is_retried), cmocka_unit_test(test_choice_of_moves)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
