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
        host.peers[i].heard_ns = host.peers[i].node == silent ? now_ns - TIMEOUT_NS : now_ns;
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

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_turns)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
