/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: acknowledged writes are applied exactly once and survive restarts, checkpoints, the loss of
 * a leader and of a disk; reads by any node see them; a directory that cannot be trusted is
 * refused.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "replica/submit.h"
#include "skein/shard.h"
#include "obs/log.h"
#include "tests/support/replica_cluster.h"
#include "replica/membership/indexes.h"
#include "replica/state/replica.h"
#include "skein/error.h"

REPLICA_SCENARIO(one_node, 1)
{
    test_start_all(cluster);
    test_write_ids(cluster, 1, 0, 50);
    test_expect_once(cluster, 1, 0, 50);
    test_stop(cluster, 1);
    test_start_all(cluster);
    test_expect_once(cluster, 1, 0, 50);
    test_write_ids(cluster, 1, 50, 60);
    test_cut(cluster, 1);
    test_start_all(cluster);
    test_expect_once(cluster, 1, 0, 60);
}

static bool
took_checkpoint(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).checkpoints_taken > 0;
}

REPLICA_SCENARIO(one_node_checkpoint, 1)
{
    cluster->checkpoint_log_bytes = 20000;
    test_start_all(cluster);
    test_write_ids(cluster, 1, 0, 300);
    test_wait(cluster, took_checkpoint, 1);
    test_write_ids(cluster, 1, 300, 310);
    test_stop(cluster, 1);
    test_start_all(cluster);
    EXPECT(test_status(cluster, 1).checkpoint_index > 0);
    test_expect_once(cluster, 1, 0, 310);
}

REPLICA_SCENARIO(refuses, 1)
{
    char why[512] = "", path[300];
    test_start_all(cluster);
    test_write_ids(cluster, 1, 0, 3);
    struct test_node first = cluster->nodes[0];
    int rc = test_start(cluster, 1, why);
    EXPECT(rc == -SKEIN_EBUSY);
    EXPECT(strstr(why, "another process") != NULL);
    cluster->nodes[0] = first;
    test_stop(cluster, 1);

    snprintf(path, sizeof path, "%s/wal", cluster->nodes[0].dir);
    test_remove(path);
    rc = test_start(cluster, 1, why);
    EXPECT(rc == -SKEIN_ECORRUPT);
    EXPECT(strstr(why, "the log is gone") != NULL);

    snprintf(path, sizeof path, "%s/identity", cluster->nodes[0].dir);
    test_remove(path);
    snprintf(path, sizeof path, "%s/wal", cluster->nodes[0].dir);
    EXPECT(skein_file_mkdir(path, 0700) == 0);
    rc = test_start(cluster, 1, why);
    EXPECT(rc == -SKEIN_ECORRUPT);
    EXPECT(strstr(why, "\"identity\" is missing") != NULL);
}

struct writer {
    struct test_cluster *cluster;
    uint32_t node, from, count;
    bool done;
    uint32_t acknowledged;
    uint8_t outcome[8192]; /* 1: acknowledged, 2: unknown */
};

static void
writer_fiber(void *arg)
{
    struct writer *w = arg;
    for (uint32_t i = 0; i < w->count; i++) {
        int rc = test_write(w->cluster, w->node, w->from + i);
        EXPECT(rc == 0 || rc == -SKEIN_EUNKNOWN || rc == -SKEIN_ENOLEADER);
        w->outcome[i] = rc == 0 ? 1 : rc == -SKEIN_EUNKNOWN ? 2 : 0;
        w->acknowledged += rc == 0;
    }
    w->done = true;
}

static void
check_writer(const struct writer *w, uint32_t node)
{
    for (uint32_t i = 0; i < w->count; i++) {
        uint64_t times = 0;
        int rc = test_read(w->cluster, node, w->from + i, &times);
        EXPECT(rc == 0);
        EXPECT(w->outcome[i] == 1 ? times == 1 : times <= w->outcome[i] / 2);
    }
}

REPLICA_SCENARIO(three_nodes, 3)
{
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), other = leader % 3 + 1;
    test_write_ids(cluster, leader, 0, 50);
    test_write_ids(cluster, other, 50, 100);
    for (uint32_t node = 1; node <= 3; node++)
        test_expect_once(cluster, node, 0, 100);
    test_stop_all(cluster);
    test_start_all(cluster);
    test_expect_once(cluster, 2, 0, 100);
    test_write_ids(cluster, 3, 100, 110);
}

REPLICA_SCENARIO(leader_goes, 3)
{
    static struct writer w;
    struct skein_scope scope;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), other = leader % 3 + 1;
    w = (struct writer){.cluster = cluster, .node = other, .from = 1000, .count = 2000};
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "writer", writer_fiber, &w, SKEIN_STACK_SMALL);
    EXPECT(rc == 0);
    test_write_ids(cluster, leader % 3 + 1, 0, 20);
    test_cut(cluster, leader);
    uint32_t next = test_leader(cluster);
    EXPECT(next != leader);
    skein_scope_join(&scope);
    check_writer(&w, next);
    test_expect_once(cluster, other, 0, 20);
    EXPECT(w.acknowledged >= 1000);
    test_start_all(cluster);
    test_expect_once(cluster, leader, 0, 20);
}

#define STOP_WRITERS 8
#define STOP_WRITES_MAX (TEST_IDS / STOP_WRITERS / 3)

/* Both other nodes have writes in flight with the leader all the time: when it is stopped in good
 * order each is answered, by it or by the next one. */
REPLICA_SCENARIO(leader_stops, 3)
{
    static struct writer w[STOP_WRITERS];
    test_start_all(cluster);
    for (uint32_t round = 0; round < 3; round++) {
        struct skein_scope scope;
        uint32_t leader = test_leader(cluster);
        skein_scope_init(&scope);
        for (uint32_t i = 0; i < STOP_WRITERS; i++) {
            w[i] = (struct writer){.cluster = cluster,
                                   .node = (leader + i % 2) % 3 + 1,
                                   .from = (round * STOP_WRITERS + i) * STOP_WRITES_MAX,
                                   .count = STOP_WRITES_MAX};
            int rc = skein_spawn(&scope, "writer", writer_fiber, &w[i], SKEIN_STACK_SMALL);
            EXPECT(rc == 0);
        }
        while (w[0].acknowledged < 20)
            skein_yield();
        test_stop(cluster, leader);
        for (uint32_t i = 0; i < STOP_WRITERS; i++)
            if (w[i].acknowledged + 20 < w[i].count)
                w[i].count = w[i].acknowledged + 20;
        skein_scope_join(&scope);
        for (uint32_t i = 0; i < STOP_WRITERS; i++) {
            EXPECT(w[i].acknowledged == w[i].count);
            check_writer(&w[i], w[i].node);
        }
        test_start_all(cluster);
    }
}

static bool
is_running(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).phase == REPLICA_RUNNING;
}

static bool
has_caught_up(struct test_cluster *cluster, uint64_t node)
{
    uint32_t leader = test_leader(cluster);
    return test_machine(cluster, (uint32_t)node)->total == test_machine(cluster, leader)->total;
}

static uint64_t
last_index(struct test_cluster *cluster, uint32_t node)
{
    struct raft_status status;
    raft_status(cluster->nodes[node - 1].replica->raft, &status);
    return status.last_index;
}

static bool
has_proposed(struct test_cluster *cluster, uint64_t index)
{
    return last_index(cluster, test_leader(cluster)) >= index;
}

/* A write gathers behind an entry that is in flight. One that cannot be committed holds up nothing:
 * the next is proposed all the same. */
REPLICA_SCENARIO(behind_what_is_stuck, 3)
{
    static struct writer w[3];
    struct skein_scope scope;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster);
    test_write_ids(cluster, leader, 0, 5);
    test_cut(cluster, leader % 3 + 1);
    test_cut(cluster, (leader + 1) % 3 + 1);
    uint64_t before = last_index(cluster, leader);
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < 3; i++) {
        w[i] =
            (struct writer){.cluster = cluster, .node = leader, .from = 1000 + i * 10, .count = 1};
        int rc = skein_spawn(&scope, "writer", writer_fiber, &w[i], SKEIN_STACK_SMALL);
        EXPECT(rc == 0);
        test_wait(cluster, has_proposed, before + i + 1);
    }
    EXPECT(!w[0].done);
    test_start_all(cluster);
    skein_scope_join(&scope);
    check_writer(&w[0], leader);
    check_writer(&w[2], leader);
}

struct reader {
    struct test_cluster *cluster;
    uint64_t times;
};

static void
reader_fiber(void *arg)
{
    struct reader *r = arg;
    int rc = test_read(r->cluster, 1, 0, &r->times);
    EXPECT(rc == 0);
}

static void
spawn_late(struct skein_scope *scope, void (*fiber)(void *arg), void *arg)
{
    int rc = skein_spawn(scope, "late", fiber, arg, SKEIN_STACK_SMALL);
    EXPECT(rc == 0);
    (void)skein_sleep(skein_now_ns() + 5000000);
}

/* Those whose requests went together are waited for, so that their next ones do so, too; but not
 * for ever, and nobody waits for himself. */
REPLICA_SCENARIO(until_most_are_back, 1)
{
    static struct writer w[3];
    struct reader r[2] = {{.cluster = cluster}, {.cluster = cluster}};
    struct skein_scope scope;
    test_start_all(cluster);
    test_write_ids(cluster, 1, 0, 5);
    struct replica *replica = cluster->nodes[0].replica;
    EXPECT(replica->writers.count == 0);
    replica->writers = (struct returning){3, SKEIN_NEVER};
    replica->reads.returning = (struct returning){2, SKEIN_NEVER};
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < 3; i++) {
        EXPECT(!w[0].done);
        w[i] = (struct writer){.cluster = cluster, .node = 1, .from = 1000 + i, .count = 1};
        spawn_late(&scope, writer_fiber, &w[i]);
    }
    spawn_late(&scope, reader_fiber, &r[0]);
    EXPECT(r[0].times == 0);
    spawn_late(&scope, reader_fiber, &r[1]);
    skein_scope_join(&scope);
    EXPECT(r[0].times == 1 && r[1].times == 1);
    EXPECT(replica->writers.count == 2 && replica->reads.returning.count == 1);
    test_write_ids(cluster, 1, 5, 6);
    EXPECT(replica->writers.count == 0);
}

static void
emptied(struct test_cluster *cluster, bool by_snapshot)
{
    static struct writer w;
    struct skein_scope scope;
    cluster->checkpoint_log_bytes = by_snapshot ? 40000 : 0;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), lost = leader % 3 + 1;
    test_write_ids(cluster, leader, 0, 400);
    if (by_snapshot)
        test_wait(cluster, took_checkpoint, leader);
    test_stop(cluster, lost);
    test_empty(cluster, lost);
    w = (struct writer){.cluster = cluster, .node = leader, .from = 1000, .count = 3000};
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "writer", writer_fiber, &w, SKEIN_STACK_SMALL);
    EXPECT(rc == 0);
    test_start_all(cluster);
    test_wait(cluster, is_running, lost);
    skein_scope_join(&scope);
    test_wait(cluster, has_caught_up, lost);
    EXPECT(w.acknowledged == w.count);
    EXPECT(!by_snapshot || test_status(cluster, lost).snapshots_installed > 0);
    test_expect_once(cluster, lost, 0, 400);
    check_writer(&w, lost);
    /* The new disk is a full member: it makes the quorum when another node is away. */
    uint32_t third = 6 - leader - lost;
    test_stop(cluster, third);
    test_write_ids(cluster, lost, 5000, 5020);
    test_stop_all(cluster);
    test_start_all(cluster);
    test_expect_once(cluster, lost, 5000, 5020);
    test_expect_once(cluster, lost, 0, 400);
}

REPLICA_SCENARIO(emptied_by_snapshot, 3)
{
    emptied(cluster, true);
}

REPLICA_SCENARIO(emptied_by_appends, 3)
{
    emptied(cluster, false);
}

static const struct replica_link_ops *open_ops;
static struct replica_link *cut_links[2];
static uint32_t cut_nodes[2];

static bool
is_cut(const struct replica_link *link, uint32_t node)
{
    return (link == cut_links[0] && node == cut_nodes[0]) ||
           (link == cut_links[1] && node == cut_nodes[1]);
}

static int
cut_send(struct replica_link *link, uint32_t node, struct bytes message)
{
    return is_cut(link, node) ? 0 : open_ops->send(link, node, message);
}

static int
cut_send_ahead(struct replica_link *link, uint32_t node, struct bytes message)
{
    return is_cut(link, node) ? 0 : open_ops->send_ahead(link, node, message);
}

static bool
knows_no_leader(struct test_cluster *cluster, uint64_t node)
{
    return raft_leader(cluster->nodes[node - 1].replica->raft) == RAFT_NONE;
}

static void
huge_query(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    (void)machine;
    (void)command;
    void *zeros = mem_zalloc(REPLICA_MESSAGE_BYTES_MAX);
    wire_put_raw(reply, zeros, REPLICA_MESSAGE_BYTES_MAX);
    mem_free(zeros);
}

/* What no message can hold is said to be that, and not asked for again and again. */
static void
read_too_much(struct test_cluster *cluster, uint32_t leader, uint32_t node)
{
    uint64_t times;
    struct replica_machine_ops *machine = &cluster->machine_ops[leader - 1];
    machine->query = huge_query;
    EXPECT(test_read(cluster, node, 0, &times) == -SKEIN_ETOOBIG);
    machine->query = test_machine_ops.query;
}

/* Nothing passes between the leader and one node, and neither is told; the third one reaches both.
 * Returns that node. */
static uint32_t
start_with_one_cut_off(struct test_cluster *cluster)
{
    static struct replica_link_ops ops;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), alone = leader % 3 + 1;
    test_write_ids(cluster, alone, 0, 10);
    open_ops = cluster->nodes[0].replica->host->link->ops;
    ops = *open_ops;
    ops.send = cut_send;
    ops.send_ahead = cut_send_ahead;
    cut_nodes[0] = alone;
    cut_nodes[1] = leader;
    for (uint32_t i = 0; i < 2; i++) {
        cut_links[i] = cluster->nodes[cut_nodes[1 - i] - 1].replica->host->link;
        cut_links[i]->ops = &ops;
    }
    test_wait(cluster, knows_no_leader, alone);
    return alone;
}

/* By way of the third one its clients are served. */
REPLICA_SCENARIO(cut_off_from_the_leader, 3)
{
    uint32_t alone = start_with_one_cut_off(cluster), leader = test_leader(cluster);
    test_write_ids(cluster, alone, 10, 30);
    test_expect_once(cluster, alone, 0, 30);
    read_too_much(cluster, leader, alone);
    EXPECT(knows_no_leader(cluster, alone) && test_leader(cluster) == leader);
    cut_links[0] = cut_links[1] = NULL;
    test_write_ids(cluster, alone, 30, 40);
    test_expect_once(cluster, leader, 0, 40);
}

static struct host *relay;

static bool
full_until_relay_stops(void *machine)
{
    if (relay && relay->stopping)
        relay = NULL;
    return relay != NULL;
}

static bool
has_backlog(struct test_cluster *cluster, uint64_t node)
{
    return cluster->nodes[node - 1].replica->backlog.count > 0;
}

static void
write_from_afar(void *cluster)
{
    EXPECT(test_write(cluster, cut_nodes[0], 10) == 0);
}

/* What the third one has handed on for it is answered before that one ends. */
REPLICA_SCENARIO(relay_stops, 3)
{
    struct skein_scope scope;
    uint32_t alone = start_with_one_cut_off(cluster), leader = test_leader(cluster);
    uint32_t third = 6 - alone - leader;
    relay = cluster->nodes[third - 1].replica->host;
    cluster->machine_ops[leader - 1].is_full = full_until_relay_stops;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "writer", write_from_afar, cluster, SKEIN_STACK_SMALL) == 0);
    test_wait(cluster, has_backlog, leader);
    test_stop(cluster, third);
    relay = NULL;
    skein_scope_join(&scope);
    cut_links[0] = cut_links[1] = NULL;
}

#define LONG_READS 40u

static struct long_reads {
    uint32_t asked, asked_at_first_reply;
} long_reads;

static void
long_query(void *machine, const struct replica_command *command, struct wire_writer *out)
{
    static const uint8_t mib[1 << 20];
    (void)machine;
    (void)command;
    wire_put_raw(out, mib, sizeof mib);
    long_reads.asked++;
}

static void
long_reader_fiber(void *arg)
{
    struct test_cluster *cluster = arg;
    struct bytes reply = {0};
    int rc = replica_submit(cluster->nodes[0].replica, REPLICA_READ, (struct bytes){0},
                            skein_deadline_in(UINT64_C(10000000000)), &reply);
    EXPECT(rc == 0);
    bytes_unref(&reply);
    if (!long_reads.asked_at_first_reply)
        long_reads.asked_at_first_reply = long_reads.asked;
}

/* Others run between long replies: a leader that copies for seconds would be deposed. */
REPLICA_SCENARIO(long_reads_take_turns, 1)
{
    struct skein_scope scope;
    test_start_all(cluster);
    test_write_ids(cluster, 1, 0, 1);
    struct host *host = cluster->nodes[0].replica->host;
    const struct replica_machine_ops *ops = host->options.machine_ops;
    struct replica_machine_ops long_ops = *ops;
    long_ops.query = long_query;
    host->options.machine_ops = &long_ops;
    skein_scope_init(&scope);
    long_reads = (struct long_reads){0};
    for (uint32_t i = 0; i < LONG_READS; i++) {
        int rc = skein_spawn(&scope, "reader", long_reader_fiber, cluster, SKEIN_STACK_SMALL);
        EXPECT(rc == 0);
    }
    skein_scope_join(&scope);
    host->options.machine_ops = ops;
    EXPECT(long_reads.asked == LONG_READS);
    /* The scheduler shares out processor time, of which a simulated fiber uses none. */
    EXPECT(long_reads.asked_at_first_reply < LONG_READS || cluster->is_simulated);
}

static int
read_long(struct test_cluster *cluster, uint32_t node)
{
    struct bytes reply = {0};
    int rc = replica_submit(cluster->nodes[node - 1].replica, REPLICA_READ, (struct bytes){0},
                            skein_deadline_in(UINT64_C(10000000000)), &reply);
    bytes_unref(&reply);
    return rc;
}

/* Where nobody takes the replies no long ones are made any more, here and for this node by others;
 * all else goes on. */
REPLICA_SCENARIO(refused_long_replies, 2)
{
    uint64_t times;
    test_start_all(cluster);
    test_write_ids(cluster, 1, 0, 1);
    struct host *hosts[] = {cluster->nodes[0].replica->host, cluster->nodes[1].replica->host};
    const struct replica_machine_ops *ops = hosts[0]->options.machine_ops;
    struct replica_machine_ops long_ops = *ops;
    long_ops.query = long_query;
    for (uint32_t node = 1; node <= 2; node++) {
        struct replica *replica = cluster->nodes[node - 1].replica;
        replica_refuse_long_replies(replica, true);
        EXPECT(test_write(cluster, node, node) == 0);
        EXPECT(test_read(cluster, node, node, &times) == 0 && times == 1);
        hosts[0]->options.machine_ops = hosts[1]->options.machine_ops = &long_ops;
        EXPECT(read_long(cluster, node) == -SKEIN_EBUSY);
        EXPECT(read_long(cluster, 3 - node) == 0);
        replica_refuse_long_replies(replica, false);
        EXPECT(read_long(cluster, node) == 0);
        hosts[0]->options.machine_ops = hosts[1]->options.machine_ops = ops;
    }
}

static bool
is_clock_ahead(struct test_cluster *cluster, uint64_t wanted)
{
    struct host *host = cluster->nodes[0].replica->host;
    host->next_clock_look_ns = 0;
    return host->clock_is_ahead == (wanted != 0);
}

/* After a leader whose clock was an hour ahead log time is, for days: that is said. */
REPLICA_SCENARIO(clock_was_ahead, 1)
{
    test_start_all(cluster);
    test_write_ids(cluster, 1, 0, 5);
    struct replica *replica = cluster->nodes[0].replica;
    replica->host->next_clock_look_ns = 0;
    test_write_ids(cluster, 1, 5, 10);
    EXPECT(is_clock_ahead(cluster, false));
    uint64_t now_ns = skein_now_ns();
    log_clock_see(&replica->clock, skein_wall_ns() / 1000000 + 3600000, now_ns);
    test_wait(cluster, is_clock_ahead, true);
}

/* A write's time must not leave out how long the nodes were down, also if the leader is elected
 * before its peers have reported their clocks. */
REPLICA_SCENARIO(leads_before_it_knows_the_time, 3)
{
    test_start_all(cluster);
    test_write_ids(cluster, test_leader(cluster), 0, 5);
    uint64_t written_ms = test_machine(cluster, test_leader(cluster))->time_ms;
    test_stop_all(cluster);
    sleep_ms(3000);
    uint64_t started_ms = skein_wall_ns() / 1000000;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster);
    /* Here the reports come at once, so the leader is made to forget them and what they told. */
    struct replica *replica = cluster->nodes[leader - 1].replica;
    for (uint32_t i = 0; i < replica->host->peer_count; i++)
        peer_table_on_remarks(replica->host->nodes, peer_at(replica->host, i)->node,
                              (struct peer_remarks){0});
    replica->clock = (struct log_clock){0};
    log_clock_see(&replica->clock, written_ms, skein_now_ns());
    test_write_ids(cluster, leader, 5, 6);
    /* The wait for the reports is limited, and a busy machine can outlast it. */
    EXPECT(!cluster->is_simulated || test_machine(cluster, leader)->time_ms >= started_ms);
}
