/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a disk that neither fails nor answers holds up its own node, and not the others: when it is
 * the leader's, another one comes to lead, and writes go on.
 */
#include "replica/replica.h"
#include "tests/support/disk_fixture.h"

#include <stdio.h>

#include "tests/support/replica_cluster.h"
#include "skein/shard.h"

static bool
is_held(struct test_cluster *cluster, uint64_t arg)
{
    (void)cluster;
    (void)arg;
    return disk_test_is_held();
}

static bool
another_leads(struct test_cluster *cluster, uint64_t old)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        if (node != old && replica_leads(cluster->nodes[node - 1].replica))
            return true;
    return false;
}

static void
write_one(void *arg)
{
    struct test_cluster *cluster = arg;
    int rc = test_write(cluster, test_leader(cluster), 50);
    EXPECT(rc == 0 || rc == -SKEIN_EUNKNOWN);
}

/* The next durable write of the leader's stays in flight. */
static uint32_t
stall_leader(struct test_cluster *cluster, struct skein_scope *scope, char name[64])
{
    uint32_t leader = test_leader(cluster);
    snprintf(name, 64, "/%u/wal/", leader);
    disk_test_hold(name);
    skein_scope_init(scope);
    EXPECT(skein_spawn(scope, "writer", write_one, cluster, SKEIN_STACK_SMALL) == 0);
    test_wait(cluster, is_held, 0);
    return leader;
}

static void
others_go_on(struct test_cluster *cluster)
{
    struct skein_scope scope;
    char name[64];
    test_start_all(cluster);
    test_write_ids(cluster, test_leader(cluster), 1, 20);
    uint32_t old = stall_leader(cluster, &scope, name);
    test_wait(cluster, another_leads, old);
    uint32_t other = old == 1 ? 2 : 1;
    test_write_ids(cluster, other, 20, 40);
    test_expect_once(cluster, other, 1, 40);
    disk_test_release();
    skein_scope_join(&scope);
    test_expect_once(cluster, old, 1, 40);
}

/* Where the others need this disk, too, leading on costs nothing: what is there can be read. */
static void
nobody_goes_on(struct test_cluster *cluster)
{
    struct skein_scope scope;
    char name[64];
    test_start_all(cluster);
    test_write_ids(cluster, test_leader(cluster), 1, 20);
    uint32_t old = stall_leader(cluster, &scope, name);
    EXPECT(skein_sleep(skein_deadline_in(UINT64_C(1500000000))) == 0);
    EXPECT(replica_leads(cluster->nodes[old - 1].replica));
    test_expect_once(cluster, old, 1, 20);
    disk_test_release();
    skein_scope_join(&scope);
    test_expect_once(cluster, old, 50, 51);
}

SCENARIO(test_nobody_goes_on)
{
    test_run_on(disk_test_run_steady, 2, nobody_goes_on);
}

SCENARIO(test_others_go_on)
{
    test_run_on(disk_test_run_steady, 3, others_go_on);
}
