/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: only appends that no commit waits for are held back, never beyond their bounds in time and
 * bytes, and whoever is quicker than the quorum becomes part of it.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/units.h"
#include "replica/send/outbox.h"
#include "replica/send/deferred_append.h"

#define ALL (1u << 2 | 1u << 3 | 1u << 4 | 1u << 5)

static struct driver driver;
static struct host host;
static struct replica leader;
static struct raft_message next;
static uint64_t now_ns;

/* The next append for every peer, @gap_ns after the last. Returns to whom it leaves now. */
static uint32_t
append_after(uint64_t gap_ns)
{
    uint32_t sent = 0;
    now_ns += gap_ns;
    for (struct peer *peer = host.peers; peer < host.peers + host.peer_count; peer++) {
        next.to = bootstrap_raft_id(peer->node, 7);
        deferred_append_on_append(&leader, peer, &next, now_ns);
        peer->appends.count++;
        if (deferred_append_holds(peer, now_ns))
            continue;
        peer->appends.count = 0;
        sent |= 1u << peer->node;
    }
    next.index += next.entry_count;
    return sent;
}

/* @nodes: digits, in the order of their answers. */
static void
commit_by(const char *nodes)
{
    for (; *nodes; nodes++)
        deferred_append_on_accepted(&leader, (uint32_t)(*nodes - '0'), next.index, now_ns);
    next.commit = next.index;
}

/* Node 1 of five leads; 4 and 2 were the first to have its last entry. */
static void
begin(void)
{
    uint64_t ids[5] = {bootstrap_raft_id(1, 7)};
    driver.group_count = 1;
    host = (struct host){.raft_id = ids[0], .driver = &driver};
    for (uint32_t node = 2; node <= 5; node++) {
        host.peers[host.peer_count++].node = node;
        ids[node - 1] = bootstrap_raft_id(node, 7);
    }
    leader = (struct replica){.host = &host, .config = raft_config_of(ids, 5)};
    next = (struct raft_message){.type = RAFT_APPEND, .entry_count = 1};
    assert_int_equal(append_after(1000 * MS_NS), ALL);
    commit_by("4253");
}

static void
test_the_quickest_get_each_and_the_rest_race_them(void **state)
{
    begin();
    for (uint64_t held_ns = MS_NS; held_ns < DEFERRED_APPEND_NS_MAX; held_ns += MS_NS) {
        assert_int_equal(append_after(MS_NS), 1u << 4 | 1u << 2);
        commit_by("24");
    }
    assert_int_equal(append_after(MS_NS), ALL);
    commit_by("34253");
    assert_int_equal(append_after(MS_NS), 1u << 3 | 1u << 4);
}

static void
test_what_is_held_has_bounds(void **state)
{
    begin();
    assert_int_equal(outbox_due_ns(&host), SKEIN_NEVER);
    append_after(MS_NS);
    struct peer *held = host_peer(&host, 5);
    assert_int_equal(outbox_due_ns(&host), now_ns + DEFERRED_APPEND_NS_MAX);
    assert_true(deferred_append_holds(held, now_ns + DEFERRED_APPEND_NS_MAX - 1));
    assert_false(deferred_append_holds(held, now_ns + DEFERRED_APPEND_NS_MAX));
    held->appends.count = DEFERRED_APPEND_BYTES_MAX - 1;
    assert_true(deferred_append_holds(held, now_ns));
    held->appends.count++;
    assert_false(deferred_append_holds(held, now_ns));
}

static void
test_another_message_takes_them_along(void **state)
{
    begin();
    host_peer(&host, 5)->signs.count = 1;
    assert_int_equal(append_after(MS_NS), ALL & ~(1u << 3));
    commit_by("24");
    next.entry_count = 0;
    assert_int_equal(append_after(MS_NS), ALL);
}

static void
test_all_get_what_follows_an_uncommitted_entry_or_a_pause(void **state)
{
    begin();
    append_after(MS_NS);
    assert_int_equal(append_after(MS_NS), ALL);
    commit_by("2345");
    assert_int_equal(append_after(DEFERRED_APPEND_NS_MAX), ALL);
}

static void
test_only_voters_of_one_configuration_are_counted_on(void **state)
{
    begin();
    leader.config.roles[3] = RAFT_LEARNER;
    assert_int_equal(append_after(MS_NS), ALL & ~(1u << 3));
    commit_by("425");
    leader.config.roles[1] |= RAFT_OUTGOING;
    assert_int_equal(append_after(MS_NS), ALL);
}

static void
test_a_node_that_waits_for_an_append_gets_it(void **state)
{
    begin();
    deferred_append_hurry(&leader, 3);
    deferred_append_hurry(&leader, 99);
    assert_int_equal(append_after(MS_NS), ALL & ~(1u << 5));
    commit_by("423");
    assert_int_equal(append_after(MS_NS), 1u << 2 | 1u << 4);
}

static void
test_an_origin_replaces_only_a_follower_that_is_hardly_quicker(void **state)
{
    begin();
    deferred_append_to_origin(&leader, 3);
    deferred_append_to_origin(&leader, 99);
    assert_int_equal(append_after(MS_NS), 1u << 3 | 1u << 4);

    begin();
    assert_int_equal(append_after(10 * MS_NS), ALL);
    commit_by("425");
    now_ns += 3 * MS_NS;
    commit_by("3");
    for (int write = 0; write < 3; write++)
        deferred_append_to_origin(&leader, 3);
    assert_int_equal(append_after(0), ALL & ~(1u << 5));
}

static void
test_the_appends_of_several_groups_are_due_together(void **state)
{
    for (uint64_t offset_ns = MS_NS; offset_ns < DEFERRED_APPEND_PERIOD_NS - MS_NS;
         offset_ns += MS_NS) {
        now_ns = offset_ns - MS_NS;
        begin();
        driver.group_count = 2;
        assert_int_equal(append_after(MS_NS), 1u << 2 | 1u << 4);
        assert_int_equal(outbox_due_ns(&host), 1000 * MS_NS + DEFERRED_APPEND_PERIOD_NS);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_quickest_get_each_and_the_rest_race_them),
        cmocka_unit_test(test_what_is_held_has_bounds),
        cmocka_unit_test(test_another_message_takes_them_along),
        cmocka_unit_test(test_all_get_what_follows_an_uncommitted_entry_or_a_pause),
        cmocka_unit_test(test_only_voters_of_one_configuration_are_counted_on),
        cmocka_unit_test(test_a_node_that_waits_for_an_append_gets_it),
        cmocka_unit_test(test_an_origin_replaces_only_a_follower_that_is_hardly_quicker),
        cmocka_unit_test(test_the_appends_of_several_groups_are_due_together),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
