/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a write in a session is applied once, whatever node it is sent to again, across restarts,
 * checkpoints, snapshots for followers and the loss of leaders; and its reply is the first one's.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/units.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "replica/submit.h"
#include "skein/shard.h"
#include "replica/membership/member_change.h"
#include "tests/support/replica_cluster.h"
#include "skein/error.h"

#define TTL_MS 600000u

static uint64_t
open_session(struct test_cluster *cluster, uint32_t node)
{
    uint64_t session = 0;
    int rc = replica_session_open(cluster->nodes[node - 1].replica, TTL_MS,
                                  skein_deadline_in(10 * SECOND_NS), &session);
    EXPECT(rc == 0);
    EXPECT(session != 0);
    return session;
}

static void
expect_times(struct test_cluster *cluster, uint32_t node, uint32_t id, uint64_t times)
{
    uint64_t found = UINT64_MAX;
    int rc = test_read(cluster, node, id, &found);
    EXPECT(rc == 0);
    EXPECT(found == times);
}

REPLICA_SCENARIO(arguments, 1)
{
    uint64_t total, session;
    struct replica *replica;
    test_start_all(cluster);
    replica = cluster->nodes[0].replica;
    uint64_t deadline_ns = skein_deadline_in(10 * SECOND_NS);
    EXPECT(test_write_once(cluster, 1, 0, 1, 5, &total) == -SKEIN_EINVALID);
    EXPECT(test_write_once(cluster, 1, 9, 0, 5, &total) == -SKEIN_EINVALID);
    EXPECT(test_write_once(cluster, 1, 9, UINT64_MAX, 5, &total) == -SKEIN_EINVALID);
    EXPECT(test_write_once(cluster, 1, 9, 1, 5, &total) == -SKEIN_ESESSION);
    EXPECT(replica_session_open(replica, 0, deadline_ns, &session) == -SKEIN_EINVALID);
    EXPECT(replica_session_open(replica, UINT64_MAX, deadline_ns, &session) == -SKEIN_EINVALID);
    EXPECT(replica_session_close(replica, 0, deadline_ns) == -SKEIN_EINVALID);
    expect_times(cluster, 1, 5, 0);
    session = open_session(cluster, 1);
    EXPECT(test_write_once(cluster, 1, session, 1, 5, &total) == 0);
    EXPECT(replica_session_close(replica, session, deadline_ns) == 0);
    EXPECT(test_write_once(cluster, 1, session, 1, 5, &total) == -SKEIN_ESESSION);
    expect_times(cluster, 1, 5, 1);
}

REPLICA_SCENARIO(every_node, 3)
{
    uint64_t total, first;
    test_start_all(cluster);
    test_leader(cluster);
    uint64_t session = open_session(cluster, 2);
    for (uint64_t q = 1; q <= 20; q++) {
        int rc = test_write_once(cluster, 1 + q % 3, session, q, (uint32_t)q, &first);
        EXPECT(rc == 0);
        for (uint32_t node = 1; node <= 3; node++) {
            rc = test_write_once(cluster, node, session, q, (uint32_t)q, &total);
            EXPECT(rc == 0);
            EXPECT(total == first);
        }
    }
    for (uint32_t id = 1; id <= 20; id++)
        expect_times(cluster, 3, id, 1);
}

static bool
took_checkpoint(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).checkpoints_taken > 0;
}

static void
write_plain(struct test_cluster *cluster, uint32_t node, uint32_t from, uint32_t to)
{
    for (uint32_t id = from; id < to; id++) {
        int rc = test_write(cluster, node, id);
        EXPECT(rc == 0);
    }
}

/* What a checkpoint and what the log behind it holds. */
REPLICA_SCENARIO(restarted, 1)
{
    uint64_t first, second, total;
    cluster->checkpoint_log_bytes = 20000;
    test_start_all(cluster);
    uint64_t session = open_session(cluster, 1);
    EXPECT(test_write_once(cluster, 1, session, 1, 7, &first) == 0);
    write_plain(cluster, 1, 100, 300);
    test_wait(cluster, took_checkpoint, 1);
    EXPECT(test_write_once(cluster, 1, session, 2, 8, &second) == 0);
    test_cut(cluster, 1);
    test_start_all(cluster);
    EXPECT(test_status(cluster, 1).checkpoint_index > 0);
    EXPECT(test_write_once(cluster, 1, session, 1, 7, &total) == 0 && total == first);
    EXPECT(test_write_once(cluster, 1, session, 2, 8, &total) == 0 && total == second);
    expect_times(cluster, 1, 7, 1);
    expect_times(cluster, 1, 8, 1);
}

static bool
installed_snapshot(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).snapshots_installed > 0;
}

static bool
leads(struct test_cluster *cluster, uint64_t node)
{
    return replica_leads(cluster->nodes[node - 1].replica);
}

/* A follower that was given the state as a snapshot leads, and knows what was written before. */
REPLICA_SCENARIO(by_snapshot, 3)
{
    uint64_t first, total;
    char why[512];
    cluster->checkpoint_log_bytes = 20000;
    cluster->keep_log_bytes = 1;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), late = leader % 3 + 1;
    uint64_t session = open_session(cluster, leader);
    test_stop(cluster, late);
    EXPECT(test_write_once(cluster, leader, session, 1, 7, &first) == 0);
    write_plain(cluster, leader, 100, 400);
    EXPECT(test_start(cluster, late, why) == 0);
    test_wait(cluster, installed_snapshot, late);
    while (!leads(cluster, late)) {
        leader = test_leader(cluster);
        if (leader != late)
            (void)!replica_transfer(cluster->nodes[leader - 1].replica, late, why);
        EXPECT(skein_sleep(skein_deadline_in(SECOND_NS / 20)) == 0);
    }
    EXPECT(test_write_once(cluster, late, session, 1, 7, &total) == 0);
    EXPECT(total == first);
    expect_times(cluster, late, 7, 1);
}

struct client {
    struct test_cluster *cluster;
    uint32_t from;
    uint32_t acknowledged;
    bool done;
};

/* Writes until each is acknowledged, by way of whichever node is there. */
static void
client_fiber(void *arg)
{
    struct client *client = arg;
    struct test_cluster *cluster = client->cluster;
    uint64_t session = open_session(cluster, 1), total;
    uint32_t node = 1;
    for (uint64_t q = 1; q <= 300; q++) {
        int rc = -1;
        while (rc != 0) {
            node = node % 3 + 1;
            if (!cluster->nodes[node - 1].replica)
                continue;
            rc = test_write_once(cluster, node, session, q, client->from + (uint32_t)q, &total);
            EXPECT(rc == 0 || rc == -SKEIN_EUNKNOWN || rc == -SKEIN_ENOLEADER ||
                   rc == -SKEIN_ECLOSED);
        }
        client->acknowledged++;
    }
    client->done = true;
}

REPLICA_SCENARIO(leaders_go, 3)
{
    struct client clients[4];
    struct skein_scope scope;
    test_start_all(cluster);
    test_leader(cluster);
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < 4; i++) {
        clients[i] = (struct client){.cluster = cluster, .from = 1000 * (i + 1)};
        int rc = skein_spawn(&scope, "client", client_fiber, &clients[i], SKEIN_STACK_LARGE);
        EXPECT(rc == 0);
    }
    for (uint32_t round = 0; round < 3; round++) {
        uint32_t want = clients[0].acknowledged + 20;
        while (clients[0].acknowledged < want && !clients[0].done)
            EXPECT(skein_sleep(skein_deadline_in(SECOND_NS / 100)) == 0);
        uint32_t leader = test_leader(cluster);
        struct test_node *node = &cluster->nodes[leader - 1];
        struct replica *replica = node->replica;
        node->replica = NULL; /* nobody begins anything there from now on */
        replica_stop(replica, skein_now_ns());
        test_start_all(cluster);
    }
    skein_scope_join(&scope);
    uint32_t leader = test_leader(cluster);
    for (uint32_t i = 0; i < 4; i++)
        for (uint32_t q = 1; q <= 300; q++)
            expect_times(cluster, leader, clients[i].from + q, 1);
}
