/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: nodes with several groups come and go in all of them: none is left with other members, also
 * when a leader ends in the middle; nobody who is needed stops; nothing that was written is lost.
 */
#include <string.h>

#include "base/units.h"
#include "replica/replica.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

#define GROUPS 4u

static void
start(struct test_cluster *cluster, uint32_t node)
{
    char why[512];
    EXPECT(test_start(cluster, node, why) == 0);
}

static void
start_founders(struct test_cluster *cluster)
{
    cluster->founder_count = 3;
    cluster->group_count = GROUPS;
    for (uint32_t node = 1; node <= 3; node++)
        start(cluster, node);
    test_leader(cluster);
}

static void
write_all(struct test_cluster *cluster, uint32_t node, uint32_t from, uint32_t to)
{
    for (cluster->group = 0; cluster->group < GROUPS; cluster->group++)
        test_write_ids(cluster, node, from, to);
    cluster->group = 0;
}

static void
expect_all(struct test_cluster *cluster, uint32_t node, uint32_t to)
{
    for (cluster->group = 0; cluster->group < GROUPS; cluster->group++)
        test_expect_once(cluster, node, 0, to);
    cluster->group = 0;
}

/* As bits by node number. */
struct members {
    uint32_t voters, learners;
};

static struct members
members_of(const struct replica *replica)
{
    struct members members = {0};
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint32_t bit = 1u << replica_raft_node(replica->config.ids[i]);
        if (replica->config.roles[i] == RAFT_VOTER)
            members.voters |= bit;
        else
            members.learners |= bit;
    }
    return members;
}

/* Every group at every node that runs has exactly the members @wanted, voters below learners. */
static bool
has_members(struct test_cluster *cluster, uint64_t wanted)
{
    for (uint32_t i = 0; i < cluster->count; i++)
        for (uint32_t group = 0; cluster->nodes[i].replica && group < GROUPS; group++) {
            const struct replica *replica = replica_group(cluster->nodes[i].replica, group);
            struct members members = members_of(replica);
            if ((members.voters | (uint64_t)members.learners << 32) != wanted)
                return false;
        }
    return true;
}

static bool
is_removed(struct test_cluster *cluster, uint64_t node)
{
    char why[512];
    int rc = replica_failure(cluster->nodes[node - 1].replica, why);
    EXPECT(rc == 0 || rc == -SKEIN_EREMOVED);
    return rc != 0;
}

static void
await_end(struct test_cluster *cluster, uint32_t node)
{
    test_wait(cluster, is_removed, node);
    test_cut(cluster, node);
}

REPLICA_SCENARIO(come_and_go, 5)
{
    cluster->checkpoint_log_bytes = 20000;
    cluster->quiesce_ticks = 5; /* who has nothing to do is woken for it */
    start_founders(cluster);
    write_all(cluster, 1, 0, 50);
    start(cluster, 4);
    start(cluster, 5);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4));
    test_change(cluster, REPLICA_ADD_LEARNER, TEST_NODES(5));
    test_wait(cluster, has_members, 0x1e | UINT64_C(0x20) << 32);
    write_all(cluster, 5, 50, 60);
    expect_all(cluster, 4, 60);
    test_change(cluster, REPLICA_PROMOTE, TEST_NODES(5));
    uint32_t leader = test_leader(cluster);
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(leader));
    await_end(cluster, leader);
    test_wait(cluster, has_members, 0x3e & ~(1u << leader));
    uint32_t other = test_leader(cluster);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(other));
    write_all(cluster, other, 60, 70);
    test_stop_all(cluster);
    for (uint32_t node = 1; node <= 5; node++)
        if (node != leader)
            start(cluster, node);
    test_wait(cluster, has_members,
              (0x3e & ~(1u << leader | 1u << other)) | UINT64_C(1) << (32 + other));
    expect_all(cluster, test_leader(cluster), 70);
}

REPLICA_SCENARIO(whole_set_at_once, 6)
{
    start_founders(cluster);
    write_all(cluster, 1, 0, 30);
    for (uint32_t node = 4; node <= 6; node++)
        start(cluster, node);
    test_change(cluster, REPLICA_SET, TEST_NODES(4, 5, 6));
    for (uint32_t node = 1; node <= 3; node++)
        await_end(cluster, node);
    test_wait(cluster, has_members, 0x70);
    write_all(cluster, 5, 30, 40);
    expect_all(cluster, 6, 40);
}

/* It is away when another one takes its place; emptied, it is admitted like any other. */
REPLICA_SCENARIO(replaced_and_emptied, 4)
{
    start_founders(cluster);
    write_all(cluster, 1, 0, 20);
    uint32_t away = test_leader(cluster) % 3 + 1;
    test_stop(cluster, away);
    start(cluster, 4);
    test_change(cluster, REPLICA_REPLACE, TEST_NODES(away, 4));
    write_all(cluster, 4, 20, 30);
    start(cluster, away);
    await_end(cluster, away);
    test_empty(cluster, away);
    start(cluster, away);
    test_change(cluster, REPLICA_ADD, TEST_NODES(away));
    test_wait(cluster, has_members, 0x1e);
    expect_all(cluster, away, 30);
    /* A member's emptied disk is admitted by itself, in every group. */
    test_stop(cluster, 4);
    test_empty(cluster, 4);
    start(cluster, 4);
    test_wait(cluster, has_members, 0x1e);
    expect_all(cluster, 4, 30);
}

static bool
first_has_learner(struct test_cluster *cluster, uint64_t node)
{
    const struct replica *first = cluster->nodes[test_leader(cluster) - 1].replica;
    return members_of(first).learners >> node & 1;
}

/* What the first group has begun the others finish, whoever requested the change and wherever it
 * went. */
REPLICA_SCENARIO(nobody_asks_again, 4)
{
    start_founders(cluster);
    write_all(cluster, 1, 0, 20);
    start(cluster, 4);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4));
    uint32_t leader = test_leader(cluster), other = leader % 4 + 1;
    struct replica_change change = test_change_of(cluster, REPLICA_REMOVE, TEST_NODES(other));
    char why[512];
    uint64_t id;
    EXPECT(replica_change_begin(cluster->nodes[leader - 1].replica, &change, &id, why) == 0);
    test_wait(cluster, first_has_learner, other);
    test_cut(cluster, leader);
    test_wait(cluster, has_members, (0x1e & ~(1u << other)) | UINT64_C(1) << (32 + other));
    EXPECT(!is_removed(cluster, other));
    start(cluster, leader);
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(other));
    await_end(cluster, other);
    test_wait(cluster, has_members, 0x1e & ~(1u << other));
    expect_all(cluster, leader, 20);
}

/* A new node that dies when only the first group has it keeps nobody from going on without it. */
REPLICA_SCENARIO(died_early, 5)
{
    start_founders(cluster);
    start(cluster, 4);
    struct replica_change change = test_change_of(cluster, REPLICA_ADD_LEARNER, TEST_NODES(4));
    test_begin(cluster, 0, &change);
    test_wait(cluster, first_has_learner, 4);
    test_cut(cluster, 4);
    start(cluster, 5);
    test_change(cluster, REPLICA_ADD, TEST_NODES(5));
    test_wait(cluster, has_members, 0x2e | UINT64_C(0x10) << 32);
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(4));
    test_wait(cluster, has_members, 0x2e);
}

static bool
went_silent(struct test_cluster *cluster, uint64_t node)
{
    const struct replica *replica = cluster->nodes[test_leader(cluster) - 1].replica;
    return !members_answers(replica, (uint32_t)node);
}

/* What would stop a group is refused. Forced, it stops the first one; the others serve, and follow
 * when they can. */
REPLICA_SCENARIO(silent_majority, 3)
{
    start_founders(cluster);
    write_all(cluster, 1, 0, 10);
    uint32_t leader = test_leader(cluster), gone = leader % 3 + 1, other = gone % 3 + 1;
    test_cut(cluster, gone);
    test_wait(cluster, went_silent, gone);
    struct replica *first = cluster->nodes[leader - 1].replica;
    struct replica_change change = test_change_of(cluster, REPLICA_REMOVE, TEST_NODES(other));
    char why[512];
    uint64_t id;
    EXPECT(replica_change_begin(first, &change, &id, why) == -SKEIN_EREFUSED);
    EXPECT(strstr(why, "silent: node "));
    change.force = true;
    EXPECT(replica_change_begin(first, &change, &id, why) == 0);
    test_wait(cluster, first_has_learner, other);
    for (cluster->group = 1; cluster->group < GROUPS; cluster->group++)
        test_write_ids(cluster, leader, 10, 20);
    cluster->group = 0;
    EXPECT(!is_removed(cluster, other));
    start(cluster, gone);
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(other));
    await_end(cluster, other);
    test_write_ids(cluster, gone, 10, 20);
    expect_all(cluster, leader, 20);
}
