/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a read of each level sees what it promises by way of every node; without a majority only a
 * stale read is answered, and only while its bound can be shown; leases are refused unless they are
 * configured.
 */

#include "base/units.h"
#include "base/wire.h"
#include "core/backend.h"
#include "replica/request/reads.h"
#include "replica/submit.h"
#include "skein/shard.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"
#include "skein/error.h"

/* How often @id was applied, by way of @node. */
static int
read_at(struct test_cluster *cluster, uint32_t node, enum replica_level level, uint64_t stale_ns,
        uint64_t timeout_ns, uint32_t id, uint64_t *out_times)
{
    uint8_t command[4];
    struct bytes reply = {0};
    wire_store(command, id, 4);
    struct bytes data = bytes_copy(command, sizeof command);
    int rc = replica_read(cluster->nodes[node - 1].replica, level, stale_ns, data,
                          skein_deadline_in(timeout_ns), &reply);
    bytes_unref(&data);
    if (rc == 0) {
        EXPECT(reply.count == 8);
        *out_times = wire_load(reply.data, 8);
        bytes_unref(&reply);
    }
    return rc;
}

static void
every_node(struct test_cluster *cluster, enum replica_level level)
{
    for (uint32_t id = 1; id <= 30; id++) {
        uint64_t times = 0;
        int rc = test_write(cluster, 1 + id % 3, id);
        EXPECT(rc == 0);
        for (uint32_t node = 1; node <= 3; node++) {
            rc = read_at(cluster, node, level, 0, 10 * SECOND_NS, id, &times);
            EXPECT(rc == 0);
            EXPECT(times == 1);
        }
    }
}

REPLICA_SCENARIO(followers, 3)
{
    uint64_t times;
    test_start_all(cluster);
    test_leader(cluster);
    every_node(cluster, REPLICA_FOLLOWER);
    for (uint32_t node = 1; node <= 3; node++)
        EXPECT(read_at(cluster, node, REPLICA_LEASE, 0, SECOND_NS, 1, &times) == -SKEIN_EREFUSED);
}

REPLICA_SCENARIO(leases, 3)
{
    cluster->lease_drift_ppm = 1000;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster);
    every_node(cluster, REPLICA_LEASE);
    EXPECT(test_status(cluster, leader).lease_reads > 0);
}

REPLICA_SCENARIO(without_majority, 3)
{
    uint64_t times = 0;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), left = leader % 3 + 1;
    EXPECT(test_write(cluster, left, 7) == 0);
    /* Bound 0 has to ask, and what it learns counts for the reads behind it. */
    EXPECT(read_at(cluster, left, REPLICA_STALE, 0, 10 * SECOND_NS, 7, &times) == 0);
    EXPECT(times == 1);
    for (uint32_t node = 1; node <= 3; node++)
        if (node != left)
            test_cut(cluster, node);
    EXPECT(read_at(cluster, left, REPLICA_FOLLOWER, 0, SECOND_NS / 2, 7, &times) ==
           -SKEIN_ENOLEADER);
    EXPECT(read_at(cluster, left, REPLICA_STALE, 1, SECOND_NS / 2, 7, &times) == -SKEIN_ESTALE);
    uint64_t before = test_status(cluster, left).stale_reads;
    EXPECT(read_at(cluster, left, REPLICA_STALE, 3600 * SECOND_NS, SECOND_NS, 7, &times) == 0);
    EXPECT(times == 1);
    EXPECT(test_status(cluster, left).stale_reads == before + 1);
}

struct asking {
    struct test_cluster *cluster;
    uint32_t node;
    bool answered;
};

static void
ask(void *arg)
{
    struct asking *asking = arg;
    uint64_t times;
    EXPECT(read_at(asking->cluster, asking->node, REPLICA_FOLLOWER, 0, 10 * SECOND_NS, 7, &times) ==
           0);
    asking->answered = true;
}

/* An answer that took long says how things stood when it was asked for. */
REPLICA_SCENARIO(fresh_from_the_question, 3)
{
    struct skein_scope scope;
    test_start_all(cluster);
    struct asking asking = {cluster, test_leader(cluster) % 3 + 1};
    struct replica *replica = cluster->nodes[asking.node - 1].replica;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "ask", ask, &asking, SKEIN_STACK_SMALL) == 0);
    while (list_is_empty(&replica->reads.batches))
        skein_yield();
    struct read_batch *batch = LIST_ENTRY(replica->reads.batches.next, struct read_batch, link);
    EXPECT(batch->index == 0);
    batch->begun_boot_ns = 1000;
    replica->reads.fresh_ns = 0;
    skein_scope_join(&scope);
    EXPECT(replica->reads.fresh_ns == 1000);
}

static bool
hurries(struct test_cluster *cluster, uint64_t wanted)
{
    return (skein_shard_backend()->hurry_count > 0) == wanted;
}

/* Sleeps do not gather while an answer is awaited, and do again afterwards. */
REPLICA_SCENARIO(hurry_ends_with_the_answer, 3)
{
    uint64_t times;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), follower = leader % 3 + 1;
    EXPECT(test_write(cluster, follower, 7) == 0);
    EXPECT(test_read(cluster, follower, 7, &times) == 0);
    test_wait(cluster, hurries, false);

    struct skein_scope scope;
    struct asking asking = {cluster, leader};
    bool hurried = false;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "ask", ask, &asking, SKEIN_STACK_SMALL) == 0);
    while (!asking.answered) {
        hurried |= hurries(cluster, true);
        skein_yield();
    }
    skein_scope_join(&scope);
    EXPECT(hurried);
    test_wait(cluster, hurries, false);
}
