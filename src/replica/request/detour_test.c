/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node without a connection to the leader asks the other nodes in turn, one at a time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "replica/request/detour.h"
#include "replica/state/replica.h"

#define LEADER 2
#define TIMEOUT_NS UINT64_C(1000000000)

static uint32_t connected_mask;

static bool
is_connected(struct replica_link *link, uint32_t node)
{
    return connected_mask >> node & 1;
}

static const struct replica_link_ops ops = {.connected = is_connected};
static struct replica_link link = {&ops};
static struct driver driver;
static struct host host = {.driver = &driver,
                           .options = {.tick_ns = TIMEOUT_NS / 10, .election_ticks = 10},
                           .link = &link,
                           .peers = {{.node = 5}, {.node = 3}, {.node = LEADER}, {.node = 4}},
                           .peer_count = 4};
static struct replica replica = {.host = &host};

/* All peers but @silent have just been heard. */
static uint32_t
target(uint32_t leader, uint32_t silent, uint64_t now_ns)
{
    for (uint32_t i = 0; i < host.peer_count; i++)
        host.peers[i].path.heard_ns = host.peers[i].node == silent ? now_ns - TIMEOUT_NS : now_ns;
    return detour_target(&replica, leader, now_ns);
}

static void
test_turns(void **state)
{
    uint64_t now_ns = 10 * TIMEOUT_NS;
    connected_mask = ~(1u << LEADER);
    for (uint32_t i = 0; i < 4; i++) {
        uint32_t node = 3 + i % 3;
        assert_int_equal(target(LEADER, 0, now_ns), node);
        detour_refused(&replica, LEADER, now_ns);
        assert_int_equal(target(LEADER, 0, now_ns), node);
        assert_true(detour_goes_through(&replica, node));
        detour_refused(&replica, node, now_ns);
        assert_false(detour_goes_through(&replica, node));
        now_ns += TIMEOUT_NS;
        assert_int_equal(target(LEADER, 0, now_ns - 1), 0);
    }
    assert_int_equal(target(LEADER, 4, now_ns), 5);
    connected_mask &= ~(1u << 5);
    assert_int_equal(target(LEADER, 0, now_ns), 3);
    connected_mask |= 1u << LEADER;
    assert_int_equal(target(LEADER, 0, now_ns), LEADER);
    assert_false(detour_goes_through(&replica, 3));

    /* Nobody is asked during an election. */
    replica.leader_since_ns = now_ns;
    assert_int_equal(target(0, 0, now_ns + TIMEOUT_NS - 1), 0);
    assert_int_equal(target(0, 0, now_ns + TIMEOUT_NS), 4);
}

/* Lets the leader be mute for a moment, and returns the node that was chosen for the detour. */
static struct peer *
suspect_leader(uint64_t now_ns)
{
    struct path_evidence *evidence = &host_peer(&host, LEADER)->path;
    *evidence =
        (struct path_evidence){.unanswered_count = 100, .asked_ns = now_ns, .last_ns = now_ns};
    uint32_t node = target(LEADER, 0, now_ns);
    assert_int_not_equal(node, LEADER);
    assert_int_equal(target(LEADER, 0, now_ns), node);
    *evidence = (struct path_evidence){0};
    return host_peer(&host, node);
}

static void
test_stays_only_on_a_detour_that_answers(void **state)
{
    uint64_t now_ns = 100 * TIMEOUT_NS;
    connected_mask = ~0u;
    struct peer *peer = suspect_leader(now_ns);
    assert_int_equal(target(LEADER, 0, now_ns), LEADER);
    peer->token = 1; /* too late */
    assert_int_equal(target(LEADER, 0, now_ns), LEADER);

    peer = suspect_leader(now_ns);
    peer->token = 1;
    assert_int_equal(target(LEADER, 0, now_ns + 4 * TIMEOUT_NS - 1), peer->node);
    assert_int_equal(target(LEADER, 0, now_ns + 4 * TIMEOUT_NS), LEADER);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_turns),
                                       cmocka_unit_test(test_stays_only_on_a_detour_that_answers)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
