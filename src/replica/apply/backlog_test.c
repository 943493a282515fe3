/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a machine that takes nothing for a while, or is slow, holds up what is committed and
 * nothing else: its node goes on leading or following, and all is applied in the end, once.
 */

#include "base/units.h"
#include "replica/replica.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

static bool
full(void *machine)
{
    (void)machine;
    return true;
}

static bool
slow(void *machine, const struct bytes *commands, size_t count)
{
    (void)machine;
    (void)commands;
    (void)count;
    EXPECT(skein_sleep(skein_deadline_in(15 * MS_NS)) == 0);
    return false;
}

static bool
waits(struct test_cluster *cluster, uint64_t node)
{
    return cluster->nodes[node - 1].replica->backlog.count > 0;
}

static bool
gathers(struct test_cluster *cluster, uint64_t node)
{
    return cluster->nodes[node - 1].replica->backlog.logged_bytes > 0;
}

static bool
has_total(struct test_cluster *cluster, uint64_t total)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        if (test_machine(cluster, node)->total < total)
            return false;
    return true;
}

static void
write_one(void *arg)
{
    struct test_cluster *cluster = arg;
    uint32_t leader = 1;
    while (!replica_is_leader(cluster->nodes[leader - 1].replica))
        leader = leader % cluster->count + 1;
    EXPECT(test_write(cluster, leader, 50) == 0);
}

REPLICA_SCENARIO(full_leader, 3)
{
    struct skein_scope scope;
    cluster->persists = true;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster);
    test_write_ids(cluster, leader, 0, 20);
    uint64_t term = raft_term(cluster->nodes[leader - 1].replica->raft);
    cluster->machine_ops[leader - 1].is_full = full;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "writer", write_one, cluster, SKEIN_STACK_SMALL) == 0);
    test_wait(cluster, waits, leader);
    EXPECT(skein_sleep(skein_deadline_in(2000 * MS_NS)) == 0); /* some elections long */
    EXPECT(waits(cluster, leader));
    EXPECT(test_machine(cluster, leader)->total == 20);
    EXPECT(test_machine(cluster, leader % 3 + 1)->total == 21);
    cluster->machine_ops[leader - 1].is_full = NULL;
    skein_scope_join(&scope);
    EXPECT(replica_leads(cluster->nodes[leader - 1].replica));
    EXPECT(raft_term(cluster->nodes[leader - 1].replica->raft) == term);
    test_expect_once(cluster, leader, 50, 51);
}

/* What goes into the log of who applies nothing is bounded. */
REPLICA_SCENARIO(full_follower, 3)
{
    struct raft_status before, after;
    cluster->persists = true;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), other = leader % 3 + 1;
    struct replica *replica = cluster->nodes[other - 1].replica;
    test_write_ids(cluster, leader, 0, 20);
    test_wait(cluster, has_total, 20);
    cluster->machine_ops[other - 1].is_full = full;
    test_write_ids(cluster, leader, 20, 25);
    test_wait(cluster, waits, other);
    test_write_ids(cluster, leader, 25, 30);
    test_wait(cluster, gathers, other);
    replica->backlog.logged_bytes = UINT64_C(1) << 30;
    raft_status(replica->raft, &before);
    test_write_ids(cluster, leader, 30, 50);
    raft_status(replica->raft, &after);
    EXPECT(after.last_index == before.last_index);
    cluster->machine_ops[other - 1].is_full = NULL;
    test_wait(cluster, has_total, 50);
    test_expect_once(cluster, other, 0, 50);
    EXPECT(replica->backlog.logged_bytes == 0);
}

/* Much is committed before it takes anything again, and it is slow then: bit by bit. */
REPLICA_SCENARIO(slow_leader, 3)
{
    struct skein_scope scope;
    cluster->persists = true;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster);
    struct replica *replica = cluster->nodes[leader - 1].replica;
    uint64_t term = raft_term(replica->raft), applied = replica->applied_index;
    cluster->machine_ops[leader - 1].is_full = full;
    skein_scope_init(&scope);
    for (int i = 0; i < 100; i++) { /* each an entry of its own */
        EXPECT(skein_spawn(&scope, "writer", write_one, cluster, SKEIN_STACK_SMALL) == 0);
        EXPECT(skein_sleep(skein_deadline_in(5 * MS_NS)) == 0);
    }
    cluster->machine_ops[leader - 1].prepare = slow;
    cluster->machine_ops[leader - 1].is_full = NULL;
    skein_scope_join(&scope);
    EXPECT(replica->applied_index > applied + 50);
    EXPECT(replica_leads(replica));
    EXPECT(raft_term(replica->raft) == term);
}

static struct replica *behind;
static uint64_t first_waiting;

static bool
full_until_overtaken(void *machine)
{
    return raft_entry_term(behind->raft, first_waiting) != 0;
}

static bool
expect_not_overtaken(void *machine, const struct bytes *commands, size_t count)
{
    EXPECT(raft_entry_term(behind->raft, behind->applied_index + 1) != 0);
    return false;
}

/* The core has the snapshot's members at once: a state from before it must not be saved with them.
 */
REPLICA_SCENARIO(overtaken_by_snapshot, 3)
{
    cluster->checkpoint_log_bytes = 20000;
    cluster->keep_log_bytes = 1000;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), other = leader % 3 + 1;
    behind = cluster->nodes[other - 1].replica;
    test_write_ids(cluster, leader, 0, 5);
    test_wait(cluster, has_total, 5);
    first_waiting = behind->applied_index + 1;
    cluster->machine_ops[other - 1].is_full = full_until_overtaken;
    cluster->machine_ops[other - 1].prepare = expect_not_overtaken;
    test_write_ids(cluster, leader, 5, 10);
    test_wait(cluster, waits, other);
    behind->backlog.logged_bytes = UINT64_C(1) << 30;
    test_write_ids(cluster, leader, 10, 400);
    test_wait(cluster, has_total, 400);
    EXPECT(test_status(cluster, other).snapshots_installed > 0);
}

static bool
quarantine_meanwhile(void *machine, const struct bytes *commands, size_t count)
{
    if (first_waiting == 0) {
        first_waiting = behind->applied_index + 1;
        quarantine_begin(behind, QUARANTINE_DIVERGED, "the test says so");
    }
    return false;
}

/* Other fibers run while the machine reads ahead, and one of them may begin a quarantine. */
REPLICA_SCENARIO(quarantined_while_preparing, 3)
{
    struct skein_scope scope;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), other = leader % 3 + 1;
    behind = cluster->nodes[other - 1].replica;
    test_write_ids(cluster, leader, 0, 5);
    test_wait(cluster, has_total, 5);
    first_waiting = 0;
    cluster->machine_ops[other - 1].prepare = quarantine_meanwhile;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "writer", write_one, cluster, SKEIN_STACK_SMALL) == 0);
    while (first_waiting == 0) /* more often than a peer's copy could come */
        EXPECT(skein_sleep(skein_deadline_in(MS_NS / 100)) == 0);
    EXPECT(waits(cluster, other) && behind->backlog.entries[0].index == first_waiting);
    quarantine_lift(behind);
    skein_scope_join(&scope);
    test_wait(cluster, has_total, 6);
    test_expect_once(cluster, other, 50, 51);
}
