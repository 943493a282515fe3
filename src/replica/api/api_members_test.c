/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: whoever has nothing but include/skein can change the members of a cluster that serves, and
 * is told what is wrong. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/units.h"
#include "replica/api/api.h"
#include "tests/support/replica_cluster.h"
#include "skein/members.h"
#include "skein/shard.h"

static int
count_open(void **out_machine, void *config)
{
    (void)config;
    *out_machine = calloc(1, sizeof(uint64_t));
    return *out_machine ? 0 : -SKEIN_ENOMEM;
}

static void
count_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    (void)command;
    skein_reply_put(reply, machine, sizeof(uint64_t));
}

static void
count_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    ++*(uint64_t *)machine;
    count_query(machine, command, reply);
}

static int
count_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, sizeof(uint64_t));
}

static int
count_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, sizeof(uint64_t));
}

static const struct skein_machine_ops count_ops = {.name = "count",
                                                   .open = count_open,
                                                   .apply = count_apply,
                                                   .query = count_query,
                                                   .snapshot_save = count_save,
                                                   .snapshot_load = count_load,
                                                   .close = free};

static struct skein_replica *nodes[5]; /* by number */
static uint64_t written;

static uint16_t
port_of(const struct test_cluster *cluster, uint32_t node)
{
    return cluster->peers[node - 1].addr.port;
}

static void
open_node(struct test_cluster *cluster, uint32_t node, bool join)
{
    char peers[128], why[SKEIN_WHY_BYTES_MAX];
    int length = snprintf(peers, sizeof peers, "1=127.0.0.1:%u,2=127.0.0.1:%u,3=127.0.0.1:%u",
                          port_of(cluster, 1), port_of(cluster, 2), port_of(cluster, 3));
    if (join)
        snprintf(peers + length, sizeof peers - (size_t)length, ",%u=127.0.0.1:%u", node,
                 port_of(cluster, node));
    struct skein_replica_options options = {.cluster_name = "members",
                                            .node = node,
                                            .peers = peers,
                                            .data_dir = cluster->nodes[node - 1].dir,
                                            .machine = &count_ops,
                                            .tick_ns = SECOND_NS / 100,
                                            .group_count = 2,
                                            .join = join};
    int rc = skein_replica_open(&nodes[node], &options, why);
    EXPECT(rc == 0);
}

static struct skein_replica *
leader(void)
{
    struct skein_replica_status status;
    for (uint64_t until = skein_deadline_in(20 * SECOND_NS); skein_now_ns() < until;) {
        for (uint32_t node = 1; node <= 4; node++) {
            if (nodes[node])
                skein_replica_status(nodes[node], &status);
            if (nodes[node] && status.leads)
                return nodes[node];
        }
        (void)skein_sleep(skein_deadline_in(SECOND_NS / 100));
    }
    EXPECT(!"there is a leader");
    return NULL;
}

static void
write_one(void)
{
    uint64_t sum;
    ssize_t rc =
        skein_replica_write(leader(), "1", 1, &sum, sizeof sum, skein_deadline_in(20 * SECOND_NS));
    EXPECT(rc == sizeof sum);
    EXPECT(sum == ++written);
}

/* As the header says: given to one leader after the other until it is done. */
static void
change(enum skein_members_kind kind, const char *who)
{
    struct skein_members_status status;
    char why[SKEIN_WHY_BYTES_MAX];
    uint64_t id, until = skein_deadline_in(30 * SECOND_NS);
    do {
        struct skein_replica *at = leader();
        int rc = skein_members_change(at, kind, who, false, &id, why);
        EXPECT(rc == 0 || rc == -SKEIN_ENOTLEADER || rc == -SKEIN_EBUSY || rc == -SKEIN_EREFUSED);
        status.state = SKEIN_MEMBERS_FAILED;
        if (rc == 0)
            skein_members_status(at, &status);
        while (rc == 0 && status.id == id && status.state == SKEIN_MEMBERS_RUNNING) {
            (void)skein_sleep(skein_deadline_in(SECOND_NS / 100));
            skein_members_status(at, &status);
        }
        (void)skein_sleep(skein_deadline_in(SECOND_NS / 100));
        EXPECT(skein_now_ns() < until);
    } while (status.state != SKEIN_MEMBERS_DONE);
    write_one();
}

/* Whether @node is a member with (@votes) or without a vote; -1: it is not a member. */
static void
expect(uint32_t node, int votes)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    uint32_t count = skein_members_list(leader(), members);
    int found = -1;
    for (uint32_t i = 0; i < count; i++)
        if (members[i].node == node)
            found = members[i].votes;
    EXPECT(found == votes);
}

static void
expect_refusals(void)
{
    static const struct {
        enum skein_members_kind kind;
        const char *nodes;
        int code;
        const char *word;
    } rows[] = {
        {SKEIN_MEMBERS_ADD, NULL, -SKEIN_EINVALID, "a list"},
        {SKEIN_MEMBERS_ADD, "4", -SKEIN_EINVALID, "address"},
        {SKEIN_MEMBERS_ADD, "4=127.0.0.1", -SKEIN_EINVALID, "port"},
        {SKEIN_MEMBERS_REMOVE, "9", -SKEIN_ENOTFOUND, "not a member"},
        {SKEIN_MEMBERS_REMOVE, "1,2,3", -SKEIN_EINVALID, "no voter"},
        {SKEIN_MEMBERS_REMOVE, "2x", -SKEIN_EINVALID, "2x"},
        {SKEIN_MEMBERS_PROMOTE, "2,2", -SKEIN_EINVALID, "once"},
        {(enum skein_members_kind)99, "2", -SKEIN_EINVALID, "99"},
    };
    char why[SKEIN_WHY_BYTES_MAX];
    uint64_t id;
    struct skein_replica *at = leader();
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        int rc = skein_members_change(at, rows[i].kind, rows[i].nodes, false, &id, why);
        if (rc != rows[i].code || !strstr(why, rows[i].word))
            fprintf(stderr, "row %zu: %s, \"%s\"\n", i, skein_error_name(rc), why);
        EXPECT(rc == rows[i].code);
        EXPECT(strstr(why, rows[i].word) != NULL);
    }
    for (uint32_t node = 1; node <= 3; node++)
        if (nodes[node] != at)
            EXPECT(skein_members_transfer(nodes[node], 1, why) == -SKEIN_ENOTLEADER);
    EXPECT(skein_members_transfer(at, 9, why) == -SKEIN_EINVALID);
}

static bool
fourth_leads(struct test_cluster *cluster, uint64_t arg)
{
    struct skein_replica_status status;
    char why[SKEIN_WHY_BYTES_MAX];
    skein_replica_status(nodes[4], &status);
    if (!status.leads)
        (void)!skein_members_transfer(leader(), 4, why);
    return status.leads;
}

static bool
fourth_is_removed(struct test_cluster *cluster, uint64_t arg)
{
    char why[SKEIN_WHY_BYTES_MAX];
    return skein_replica_failure(nodes[4], why) == -SKEIN_EREMOVED;
}

REPLICA_SCENARIO(members_by_the_api, 4)
{
    char fourth[64];
    snprintf(fourth, sizeof fourth, "4=127.0.0.1:%u", port_of(cluster, 4));
    for (uint32_t node = 1; node <= 3; node++)
        open_node(cluster, node, false);
    write_one();
    expect_refusals();
    for (uint32_t life = 0; life < 2; life++) {
        open_node(cluster, 4, true);
        change(SKEIN_MEMBERS_ADD_LEARNER, fourth);
        expect(4, 0);
        change(SKEIN_MEMBERS_PROMOTE, "4");
        expect(4, 1);
        test_wait(cluster, fourth_leads, 0);
        change(SKEIN_MEMBERS_DEMOTE, "4");
        expect(4, 0);
        change(SKEIN_MEMBERS_REMOVE, "4");
        expect(4, -1);
        test_wait(cluster, fourth_is_removed, 0);
        skein_replica_close(nodes[4], skein_deadline_in(SECOND_NS));
        nodes[4] = NULL;
        test_empty(cluster, 4);
    }
    for (uint32_t node = 1; node <= 3; node++) {
        skein_replica_close(nodes[node], skein_deadline_in(SECOND_NS));
        nodes[node] = NULL;
    }
}

/* Two of three are gone: the third one's state goes on, and new ones join it. */
REPLICA_SCENARIO(lost_majority, 3)
{
    char why[SKEIN_WHY_BYTES_MAX];
    written = 0;
    for (uint32_t node = 1; node <= 3; node++)
        open_node(cluster, node, false);
    for (uint32_t i = 0; i < 50; i++)
        write_one();
    /* A recovery keeps only what node 1 has, and a majority does not need that node. */
    ssize_t count = skein_replica_read_at(nodes[1], SKEIN_READ_FOLLOWER, 0, "", 0, NULL, 0,
                                          skein_deadline_in(20 * SECOND_NS));
    EXPECT(count >= 0);
    struct skein_machine_ops partial = count_ops;
    partial.snapshot_load = NULL;
    int rc = skein_replica_recover(cluster->nodes[0].dir, &partial, NULL, why);
    EXPECT(rc == -SKEIN_EINVALID && strstr(why, "callbacks"));
    rc = skein_replica_recover(cluster->nodes[0].dir, NULL, NULL, why);
    EXPECT(rc == -SKEIN_EINVALID);
    rc = skein_replica_recover(cluster->nodes[0].dir, &count_ops, NULL, why);
    EXPECT(rc == -SKEIN_EBUSY);
    for (uint32_t node = 1; node <= 3; node++) {
        skein_replica_close(nodes[node], skein_deadline_in(SECOND_NS));
        nodes[node] = NULL;
    }
    test_empty(cluster, 2);
    test_empty(cluster, 3);
    rc = skein_replica_recover(cluster->nodes[1].dir, &count_ops, NULL, why);
    EXPECT(rc < 0);
    rc = skein_replica_recover(cluster->nodes[0].dir, &count_ops, NULL, why);
    EXPECT(rc == 0 && !why[0]);
    open_node(cluster, 1, false);
    write_one();
    skein_replica_close(nodes[1], skein_deadline_in(SECOND_NS));
    nodes[1] = NULL;
}

static void
open_keyed(struct test_cluster *cluster, uint32_t node, struct skein_replica_options options)
{
    char why[SKEIN_WHY_BYTES_MAX];
    options.data_dir = cluster->nodes[node - 1].dir;
    options.machine = &count_ops;
    options.tick_ns = SECOND_NS / 50;
    int rc = skein_replica_open(&nodes[node], &options, why);
    EXPECT(rc == 0);
}

static void
stop_node(uint32_t node)
{
    skein_replica_close(nodes[node], skein_deadline_in(SECOND_NS));
    nodes[node] = NULL;
}

static void
await_voter(uint32_t node, const struct skein_key *key)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    struct skein_public_key listed;
    uint64_t until = skein_deadline_in(60 * SECOND_NS);
    while (skein_members_list(leader(), members) < node || !members[node - 1].votes ||
           skein_members_key(leader(), node, &listed) < 0 ||
           !skein_public_key_equal(&listed, &key->public_key)) {
        EXPECT(skein_now_ns() < until);
        (void)skein_sleep(skein_deadline_in(SECOND_NS / 100));
    }
}

/* One node founds a cluster, a second joins with a ticket over TLS, and the first rotates. */
REPLICA_SCENARIO(keys_by_the_api, 2)
{
    struct skein_key keys[3];
    char peers[64], second[64], why[SKEIN_WHY_BYTES_MAX], ticket[SKEIN_TICKET_TEXT_BYTES];
    for (size_t i = 0; i < 3; i++)
        if (skein_key_generate(&keys[i]) == -EOPNOTSUPP)
            return;
    written = 0;
    snprintf(peers, sizeof peers, "1=127.0.0.1:%u", port_of(cluster, 1));
    snprintf(second, sizeof second, "2=127.0.0.1:%u", port_of(cluster, 2));
    struct skein_replica_options first = {
        .cluster_name = "keys", .node = 1, .peers = peers, .group_count = 2, .key = &keys[0]};
    open_keyed(cluster, 1, first);
    write_one();
    uint64_t id;
    int rc = skein_members_change(leader(), SKEIN_MEMBERS_ADD, "2=192.0.2.1:1", false, &id, why);
    EXPECT(rc == -SKEIN_EINVALID && strstr(why, "needs a key"));
    rc = skein_members_invite(leader(), "1", false, 60, ticket, why);
    EXPECT(rc == -SKEIN_EINVALID);
    rc = skein_members_invite(leader(), second, false, 600, ticket, why);
    EXPECT(rc == 0);
    open_keyed(cluster, 2,
               (struct skein_replica_options){
                   .ticket = ticket, .key = &keys[1], .peer_transport = SKEIN_PEER_TLS});
    await_voter(2, &keys[1]);
    stop_node(1);
    first.previous_key = &keys[0];
    first.key = &keys[2];
    open_keyed(cluster, 1, first);
    await_voter(1, &keys[2]);
    write_one();
    stop_node(1);
    stop_node(2);
}
