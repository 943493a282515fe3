/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: groups of one process share log, link and directory and nothing else: each has its own
 * entries, leader, state and checkpoint, across restarts, the loss of a node and of a disk, awake
 * and asleep; a directory of another number of groups is refused.
 */
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "base/wire.h"
#include "obs/log.h"
#include "raft/internal.h"
#include "replica/replica.h"
#include "replica/submit.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

#define GROUPS 6u

static int
execute(struct test_cluster *cluster, uint32_t node, uint32_t group, enum replica_kind kind,
        uint32_t id, uint64_t *out_value)
{
    struct replica *replica = replica_group(cluster->nodes[node - 1].replica, group);
    uint8_t command[4];
    struct bytes reply = {0};
    wire_store(command, id, 4);
    int rc = replica_submit(replica, kind, bytes_borrow(command, 4),
                            skein_deadline_in(20 * SECOND_NS), &reply);
    if (rc == 0)
        *out_value = wire_load(reply.data, 8);
    bytes_unref(&reply);
    return rc;
}

/* Number @id goes into group @id modulo GROUPS, by way of any node. */
static void
write_ids(struct test_cluster *cluster, uint32_t from, uint32_t to, uint32_t without)
{
    for (uint32_t id = from; id < to; id++) {
        uint32_t node = id % cluster->count + 1;
        uint64_t total;
        if (node == without)
            node = node % cluster->count + 1;
        int rc = execute(cluster, node, id % GROUPS, REPLICA_WRITE, id, &total);
        EXPECT(rc == 0);
    }
}

static void
expect_ids(struct test_cluster *cluster, uint32_t node, uint32_t to)
{
    for (uint32_t id = 0; id < to; id++)
        for (uint32_t group = 0; group < GROUPS; group++) {
            uint64_t times = 0;
            int rc = execute(cluster, node, group, REPLICA_READ, id, &times);
            EXPECT(rc == 0);
            EXPECT(times == (id % GROUPS == group));
        }
}

static bool
has_all(struct test_cluster *cluster, uint64_t node)
{
    for (uint32_t group = 0; group < GROUPS; group++) {
        struct replica *replica = replica_group(cluster->nodes[node - 1].replica, group);
        for (uint32_t other = 1; other <= cluster->count; other++) {
            struct replica *peer = replica_group(cluster->nodes[other - 1].replica, group);
            if (replica->phase != REPLICA_RUNNING || replica->applied_index < peer->applied_index)
                return false;
        }
    }
    return true;
}

REPLICA_SCENARIO(one_node, 1)
{
    char why[512];
    cluster->group_count = GROUPS;
    test_start_all(cluster);
    EXPECT(replica_group_count(cluster->nodes[0].replica) == GROUPS);
    EXPECT(!replica_group(cluster->nodes[0].replica, GROUPS));
    write_ids(cluster, 0, 30, 0);
    test_cut(cluster, 1);
    test_start_all(cluster);
    expect_ids(cluster, 1, 30);
    test_stop(cluster, 1);
    cluster->group_count = GROUPS + 1;
    EXPECT(test_start(cluster, 1, why) == -SKEIN_EIDENTITY);
    EXPECT(strstr(why, "founded with 6 groups"));
    cluster->group_count = REPLICA_GROUPS_MAX + 1;
    EXPECT(test_start(cluster, 1, why) == -SKEIN_EINVALID);
    cluster->group_count = UINT32_MAX; /* nothing is made of them */
    EXPECT(test_start(cluster, 1, why) == -SKEIN_EINVALID);
    cluster->group_count = GROUPS;
    test_start_all(cluster);
    expect_ids(cluster, 1, 30);
}

#define WRITERS 24u
#define WRITES_EACH 10u

struct writer {
    struct test_cluster *cluster;
    uint32_t first_id;
};

static void
write_some(void *arg)
{
    const struct writer *writer = arg;
    for (uint32_t id = writer->first_id; id < writer->first_id + WRITES_EACH; id++) {
        uint64_t total;
        EXPECT(execute(writer->cluster, 1, id % GROUPS, REPLICA_WRITE, id, &total) == 0);
    }
}

/* Concurrent writes to different groups leave together, and one that gives up while it is held is
 * never applied. */
REPLICA_SCENARIO(waves, 1)
{
    struct writer writers[WRITERS];
    struct skein_scope scope;
    struct bytes reply = {0};
    uint8_t command[4];
    uint64_t value;
    cluster->group_count = GROUPS;
    test_start_all(cluster);
    write_ids(cluster, 0, GROUPS, 0);
    struct replica *replica = cluster->nodes[0].replica;
    struct group_commit *wave = &replica->host->driver->wave.commit;
    uint64_t before = wave->number;
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < WRITERS; i++) {
        writers[i] = (struct writer){cluster, GROUPS + i * WRITES_EACH};
        EXPECT(skein_spawn(&scope, "writer", write_some, &writers[i], SKEIN_STACK_LARGE) == 0);
    }
    skein_scope_join(&scope);
    /* Whether a write is held depends on the time since the last wave. */
    if (!cluster->is_simulated) {
        expect_ids(cluster, 1, GROUPS + WRITERS * WRITES_EACH);
        return;
    }
    EXPECT(wave->number - before <= WRITERS * WRITES_EACH / 2);

    uint32_t id = GROUPS + WRITERS * WRITES_EACH;
    wire_store(command, id, 4);
    wave->expected_count = 2;
    wave->end_ns = SKEIN_NEVER;
    EXPECT(replica_submit(replica, REPLICA_WRITE, bytes_borrow(command, 4),
                          skein_deadline_in(1000000), &reply) == -SKEIN_ENOLEADER);
    EXPECT(wave->held_count == 0 && wave->held_bytes == 0 && list_is_empty(&wave->held));
    wave->end_ns = 0;
    EXPECT(execute(cluster, 1, 0, REPLICA_READ, id, &value) == 0 && value == 0);
    expect_ids(cluster, 1, id);
}

static bool
none_led_by(struct test_cluster *cluster, uint64_t lost)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        for (uint32_t group = 0; node != lost && group < GROUPS; group++) {
            const struct replica *replica = replica_group(cluster->nodes[node - 1].replica, group);
            uint32_t leader = replica_raft_node(raft_leader(replica->raft));
            if (leader == 0 || leader == lost)
                return false;
        }
    return true;
}

REPLICA_SCENARIO(three_nodes, 3)
{
    cluster->group_count = GROUPS;
    cluster->checkpoint_log_bytes = 1000; /* each group takes several */
    test_start_all(cluster);
    write_ids(cluster, 0, 120, 0);
    expect_ids(cluster, 2, 24);
    test_cut(cluster, 3);
    test_wait(cluster, none_led_by, 3); /* a write forwarded to it has an unknown outcome */
    write_ids(cluster, 120, 180, 3);
    test_start_all(cluster);
    test_wait(cluster, has_all, 3);
    for (uint32_t group = 0; group < GROUPS; group++)
        EXPECT(replica_group(cluster->nodes[0].replica, group)->checkpoint.index > 0);
    test_stop(cluster, 2);
    test_empty(cluster, 2);
    test_start_all(cluster);
    test_wait(cluster, has_all, 2);
    write_ids(cluster, 180, 200, 0);
    test_stop_all(cluster);
    test_start_all(cluster);
    expect_ids(cluster, 2, 30);
}

static bool
all_asleep(struct test_cluster *cluster, uint64_t without)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        for (uint32_t group = 0; node != without && group < GROUPS; group++) {
            const struct replica *replica = replica_group(cluster->nodes[node - 1].replica, group);
            if (!replica->raft || !raft_asleep(replica->raft) || replica->awake)
                return false;
        }
    return true;
}

REPLICA_SCENARIO(asleep, 3)
{
    cluster->group_count = GROUPS;
    cluster->quiesce_ticks = 5;
    test_start_all(cluster);
    write_ids(cluster, 0, 12, 0);
    /* Longer than an election takes: they stay asleep, as the hosts hear of each other. On a
     * machine that stands still for so long they do not, and rightly: then again. */
    int tries = 0;
    do {
        EXPECT(tries++ < 20);
        test_wait(cluster, all_asleep, 0);
        (void)!skein_sleep(skein_deadline_in(SECOND_NS));
    } while (!all_asleep(cluster, 0));
    expect_ids(cluster, 3, 12);
    test_wait(cluster, all_asleep, 0);
    uint32_t lost =
        replica_raft_node(raft_leader(replica_group(cluster->nodes[0].replica, 3)->raft));
    test_cut(cluster, lost);
    /* Nobody asks for anything: the silence of the node is what wakes its groups. */
    test_wait(cluster, none_led_by, lost);
    write_ids(cluster, 12, 24, lost);
    test_start_all(cluster);
    expect_ids(cluster, lost, 24);
    test_wait(cluster, all_asleep, 0);
}

static void
ignore_loss(void *owner, uint32_t node)
{
}

static bool
is_in_all(struct test_cluster *cluster, uint64_t node)
{
    for (uint32_t group = 0; group < GROUPS; group++)
        if (replica_group(cluster->nodes[node - 1].replica, group)->phase != REPLICA_RUNNING)
            return false;
    return true;
}

/* The node is back with an empty disk before it is missed, and no broken connection is noticed. */
REPLICA_SCENARIO(asleep_under_a_lost_disk, 3)
{
    cluster->group_count = GROUPS;
    cluster->quiesce_ticks = 5;
    test_start_all(cluster);
    write_ids(cluster, 0, 12, 0);
    test_wait(cluster, all_asleep, 0);
    uint32_t lost =
        replica_raft_node(raft_leader(replica_group(cluster->nodes[0].replica, 3)->raft));
    for (uint32_t i = 0; i < cluster->count; i++) {
        cluster->nodes[i].replica->host->handler.on_lost = ignore_loss;
        cluster->nodes[i].replica->host->handler.on_down = ignore_loss;
    }
    test_cut(cluster, lost);
    test_empty(cluster, lost);
    test_start_all(cluster);
    test_wait(cluster, is_in_all, lost);
    expect_ids(cluster, lost, 12);
}

#define LARGE_BYTES 100000u

struct large {
    struct replica *replica;
    uint8_t command[LARGE_BYTES];
};

static void
write_large(void *arg)
{
    struct large *large = arg;
    struct bytes reply = {0};
    int rc =
        replica_submit(large->replica, REPLICA_WRITE, bytes_borrow(large->command, LARGE_BYTES),
                       skein_deadline_in(20 * SECOND_NS), &reply);
    EXPECT(rc == 0);
    bytes_unref(&reply);
}

/* Two groups that one node leads: there are more groups than nodes. */
static uint32_t
find_two(struct test_cluster *cluster, uint32_t out_groups[2])
{
    for (;;) {
        uint32_t led[REPLICA_NODES_MAX + 1] = {0}; /* group + 1 */
        for (uint32_t group = 0; group < GROUPS; group++) {
            const struct replica *replica = replica_group(cluster->nodes[0].replica, group);
            uint32_t leader = replica_raft_node(raft_leader(replica->raft));
            out_groups[0] = led[leader] - 1;
            out_groups[1] = group;
            if (leader > 0 && led[leader] > 0)
                return leader;
            led[leader] = group + 1;
        }
        (void)!skein_sleep(skein_deadline_in(SECOND_NS / 100));
    }
}

/* What a quiet group keeps in memory is its own, not what a busy one was sent in the same message.
 */
REPLICA_SCENARIO(sent_together, 3)
{
    struct large *large = mem_zalloc(sizeof *large);
    uint32_t groups[2];
    cluster->group_count = GROUPS;
    cluster->keep_log_bytes = 1 << 20;
    test_start_all(cluster);
    write_ids(cluster, 0, GROUPS, 0);
    uint32_t leader = find_two(cluster, groups);
    large->replica = replica_group(cluster->nodes[leader - 1].replica, groups[0]);
    for (uint32_t id = GROUPS; id < GROUPS + 20; id++) {
        struct skein_scope scope;
        uint64_t total;
        skein_scope_init(&scope);
        EXPECT(skein_spawn(&scope, "large", write_large, large, SKEIN_STACK_SMALL) == 0);
        EXPECT(execute(cluster, leader, groups[1], REPLICA_WRITE, id, &total) == 0);
        skein_scope_join(&scope);
    }
    test_wait(cluster, has_all, leader % 3 + 1);
    const struct replica *quiet = replica_group(cluster->nodes[leader % 3].replica, groups[1]);
    const struct raft_log *log = &quiet->raft->log;
    EXPECT(log->count >= 20);
    for (uint64_t index = log->base_index + 1; index <= log->base_index + log->count; index++) {
        const struct skein_bytes_buf *kept = raft_log_at(log, index)->data.buf;
        EXPECT(!kept || kept->capacity_bytes < LARGE_BYTES);
    }
    mem_free(large);
}
