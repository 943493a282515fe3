/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: members that have not applied a node's admission never make that node believe that it was
 * removed (docs/design/membership.md).
 */
#include "tests/scenario/fixture/replicas.h"

/* This is three times as long as a node tolerates refusals. */
#define PATIENCE_MS (60 * FIXTURE_TIMEOUT_MS)

static struct test_cluster *watched;

static bool
has_unapplied_admission(struct test_cluster *cluster, uint32_t node)
{
    const struct replica *replica = fixture_replica(cluster, node);
    return raft_figures(replica->raft).last_index > replica->applied_index &&
           !roster_find(members_roster(replica), 4);
}

/* Node 2 gets the entry that admits node 4 but not its commit, and node 4 gets no entries. */
static bool
withholds(uint32_t from, uint32_t to, struct bytes message)
{
    if (to == 2)
        return !has_unapplied_admission(watched, 2);
    return to != 4 || fixture_raft_count(message, RAFT_APPEND) == 0;
}

static bool
separates_founders(uint32_t from, uint32_t to, struct bytes message)
{
    return from == 4 || to == 4;
}

static bool
is_addressed(struct test_cluster *cluster, uint64_t node)
{
    const struct replica *replica = fixture_replica(cluster, (uint32_t)node);
    return replica->raft && raft_term(replica->raft) > 0;
}

static void
restart(struct test_cluster *cluster, uint32_t node)
{
    test_cut(cluster, node);
    fixture_start(cluster, node);
}

/* The leader admits node 4 and dies. Node 2 has not applied that entry, and node 3 lacks it. */
static void
admit_and_lose_leader(struct test_cluster *cluster)
{
    const struct replica_change add = test_change_of(cluster, REPLICA_ADD_LEARNER, TEST_NODES(4));
    cluster->founder_count = 3;
    fixture_start_led_by(cluster, 1);
    test_cut(cluster, 3);
    fixture_start(cluster, 4);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    watched = cluster;
    fixture.passes = withholds;
    test_begin(cluster, 1, &add);
    fixture_await(cluster, is_addressed, 4);
    test_cut(cluster, 1);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    fixture.passes = separates_founders;
    EXPECT(has_unapplied_admission(cluster, 2));
    EXPECT(fixture_replica(cluster, 4)->phase == REPLICA_JOINING);
}

static void
expect_patience_and_admission(struct test_cluster *cluster)
{
    sleep_ms(PATIENCE_MS);
    EXPECT(!fixture_has_failed(cluster, 4));
    fixture.passes = NULL;
    for (uint32_t node = 1; node <= 3; node++)
        if (!fixture_replica(cluster, node))
            fixture_start(cluster, node);
    test_write_ids(cluster, test_leader(cluster), 0, 1);
    fixture_await(cluster, fixture_has_caught_up, 4);
    EXPECT(!fixture_has_failed(cluster, 4));
}

REPLICA_SCENARIO(unapplied_admission, 4)
{
    admit_and_lose_leader(cluster);
    sleep_ms(3 * FIXTURE_TIMEOUT_MS);
    EXPECT(host_peer(fixture_replica(cluster, 2)->host, 4) != NULL);
    restart(cluster, 2);
    EXPECT(has_unapplied_admission(cluster, 2));
    EXPECT(host_peer(fixture_replica(cluster, 2)->host, 4) != NULL);
    fixture_start(cluster, 3);
    restart(cluster, 4);
    expect_patience_and_admission(cluster);
}

REPLICA_SCENARIO(only_a_lagging_member_answers, 4)
{
    admit_and_lose_leader(cluster);
    test_cut(cluster, 2);
    fixture_start(cluster, 3);
    restart(cluster, 4);
    sleep_ms(10 * FIXTURE_TIMEOUT_MS);
    EXPECT(peer_table_profile(fixture_replica(cluster, 4)->host->nodes, 3)->refused_ns != 0);
    expect_patience_and_admission(cluster);
}
