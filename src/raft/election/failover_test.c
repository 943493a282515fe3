/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: evidence on a majority replaces a leader without a tick, in whatever order it comes. It
 * breaks no lease, and on a minority it deposes nobody. */
#include "tests/support/raft_test_util.h"

#define TIMEOUT_TICKS 10u

static void
begin(struct testnet *net, uint32_t count, uint64_t lease_ns, uint32_t rank_of_two)
{
    testnet_init(net, count, count, 1);
    net->options.lease_ns = lease_ns;
    for (uint64_t id = 1; id <= count; id++) {
        net->options.election_rank = id == 2 ? rank_of_two : 0;
        testnet_crash(net, id);
        testnet_start(net, id);
        raft_set_election_timeout(net->nodes[id].raft, (id == 1 ? 1 : 2) * TIMEOUT_TICKS);
    }
    testnet_tick(net, TIMEOUT_TICKS + 1);
    testnet_campaign(net, 1);
    testnet_tick(net, 1);
    assert_int_equal(testnet_leader(net), 1);
}

/* The nodes with these digits get the evidence, and at each space all messages are delivered. */
static void
report(struct testnet *net, const char *order)
{
    for (; *order; order++) {
        if (*order == ' ')
            testnet_run(net);
        else
            raft_report_down(net->nodes[*order - '0'].raft, 1);
    }
    testnet_run(net);
}

static void
end(struct testnet *net, uint64_t leader, uint64_t term)
{
    assert_int_equal(testnet_leader(net), leader);
    assert_int_equal(raft_term(net->nodes[leader].raft), term);
    testnet_check(net);
    testnet_deinit(net);
}

static void
test_minority_deposes_nobody(void **state)
{
    struct testnet net;
    begin(&net, 5, 0, 0);
    net.cut[1][2] = net.cut[2][1] = true;
    for (uint32_t i = 0; i < 5 * TIMEOUT_TICKS; i++) {
        report(&net, "23");
        testnet_tick(&net, 1);
    }
    end(&net, 1, 1);
}

static void
test_one_election_in_any_order(void **state)
{
    static const struct {
        uint32_t count, lagging;
        const char *order;
        uint64_t leader;
    } cases[] = {{3, 0, "23", 2},   {3, 0, "2 3", 2},  {3, 0, "3 2", 3},
                 {3, 2, "23", 3},   {3, 2, "2 3", 3},  {3, 2, "3 2", 3},
                 {5, 0, "2345", 2}, {5, 2, "2345", 3}, {5, 0, "5 4 3", 5}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct testnet net;
        begin(&net, cases[i].count, 0, 0);
        net.cut[1][cases[i].lagging] = true;
        assert_int_equal(testnet_propose(&net, 1, "last"), 0);
        testnet_run(&net);
        testnet_crash(&net, 1);
        report(&net, cases[i].order);
        end(&net, cases[i].leader, 2);
    }
}

static void
test_lost_requests_are_repeated(void **state)
{
    struct testnet net;
    begin(&net, 3, 0, 0);
    testnet_crash(&net, 1);
    testnet_isolate(&net, 2, true);
    report(&net, "23");
    testnet_isolate(&net, 2, false);
    testnet_tick(&net, 1);
    end(&net, 2, 2);
}

static void
test_rank_goes_before_id(void **state)
{
    struct testnet net;
    begin(&net, 3, 0, 1);
    testnet_crash(&net, 1);
    report(&net, "2 3");
    end(&net, 3, 2);
}

/* Node 3 is like a node of an earlier release, which ignores all evidence. */
static void
test_timeout_takes_over(void **state)
{
    struct testnet net;
    begin(&net, 3, 0, 0);
    testnet_crash(&net, 1);
    report(&net, "2");
    testnet_tick(&net, TIMEOUT_TICKS - 1);
    assert_int_equal(testnet_leader(&net), 0);
    testnet_tick(&net, TIMEOUT_TICKS);
    assert_int_not_equal(testnet_leader(&net), 0);
    testnet_deinit(&net);
}

static void
test_lease_is_waited_for_and_no_longer(void **state)
{
    struct testnet net;
    begin(&net, 3, 800, 0);
    testnet_crash(&net, 1);
    report(&net, "23");
    testnet_tick(&net, TIMEOUT_TICKS - 1);
    assert_int_equal(testnet_leader(&net), 0);
    testnet_tick(&net, 1);
    end(&net, 2, 2);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_minority_deposes_nobody),
        cmocka_unit_test(test_one_election_in_any_order),
        cmocka_unit_test(test_lost_requests_are_repeated),
        cmocka_unit_test(test_rank_goes_before_id),
        cmocka_unit_test(test_timeout_takes_over),
        cmocka_unit_test(test_lease_is_waited_for_and_no_longer),
    };
    return cmocka_run_group_tests_name("raft failover", tests, NULL, NULL);
}
