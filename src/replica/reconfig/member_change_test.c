/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: what would stop the cluster is refused, members come and go without a write lost, whoever
 * is removed stops itself, and an emptied disk comes back safely.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "obs/log.h"
#include "replica/membership/member_change.h"
#include "replica/reconfig/members.h"
#include "replica/replica.h"
#include "replica/request/request.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"
#include "replica/reconfig/reconfig.h"
#include "skein/error.h"
#include "skein/shard.h"

static struct replica *
replica_of(struct test_cluster *cluster, uint32_t node)
{
    return cluster->nodes[node - 1].replica;
}

static int
refused(struct test_cluster *cluster, enum replica_change_kind kind, const char *why_part,
        uint32_t count, const uint32_t *nodes)
{
    struct replica_change change = test_change_of(cluster, kind, count, nodes);
    char why[512] = "";
    uint64_t id;
    struct replica *leader = replica_of(cluster, test_leader(cluster));
    int rc = replica_change_begin(leader, &change, &id, why);
    if (!strstr(why, why_part))
        fprintf(stderr, "\"%s\" lacks \"%s\"\n", why, why_part);
    EXPECT(strstr(why, why_part) != NULL);
    return rc;
}

static void
write_some(struct test_cluster *cluster, uint32_t node, uint32_t from, uint32_t to)
{
    for (uint32_t id = from; id < to; id++)
        EXPECT(test_write(cluster, node, id) == 0);
}

static bool
is_removed(struct test_cluster *cluster, uint64_t node)
{
    char why[512];
    int rc = replica_failure(replica_of(cluster, (uint32_t)node), why);
    EXPECT(rc == 0 || rc == -SKEIN_EREMOVED);
    return rc != 0;
}

static uint32_t
voters_of(struct test_cluster *cluster, uint32_t node)
{
    struct raft_config config = test_status(cluster, node).raft.config;
    EXPECT(!raft_config_joint(&config));
    uint32_t voters = 0;
    for (uint32_t i = 0; i < config.count; i++)
        if (config.roles[i] == RAFT_VOTER)
            voters |= 1u << replica_raft_node(config.ids[i]);
    return voters;
}

static void
start_founders(struct test_cluster *cluster, uint32_t count)
{
    char why[512];
    cluster->founder_count = count;
    for (uint32_t node = 1; node <= count; node++)
        EXPECT(test_start(cluster, node, why) == 0);
    test_leader(cluster);
}

static void
start(struct test_cluster *cluster, uint32_t node)
{
    char why[512] = "";
    int rc = test_start(cluster, node, why);
    if (rc < 0)
        fprintf(stderr, "node %u: %s\n", node, why);
    EXPECT(rc == 0);
}

REPLICA_SCENARIO(refusals, 4)
{
    start_founders(cluster, 3);
    uint32_t leader = test_leader(cluster);
    struct replica_change add = test_change_of(cluster, REPLICA_ADD, TEST_NODES(4));
    char why[512];
    uint64_t id;
    EXPECT(replica_change_begin(replica_of(cluster, leader % 3 + 1), &add, &id, why) ==
           -SKEIN_ENOTLEADER);
    EXPECT(refused(cluster, REPLICA_REMOVE, "node 9 is not a member", TEST_NODES(9)) ==
           -SKEIN_ENOTFOUND);
    EXPECT(refused(cluster, REPLICA_PROMOTE, "not a member", TEST_NODES(4)) == -SKEIN_ENOTFOUND);
    EXPECT(refused(cluster, REPLICA_ADD, "needs an address", TEST_NODES(77)) == -SKEIN_EINVALID);
    EXPECT(refused(cluster, REPLICA_REMOVE, "no voter", TEST_NODES(1, 2, 3)) == -SKEIN_EINVALID);
    EXPECT(refused(cluster, REPLICA_REMOVE, "invalid number", 0, NULL) == -SKEIN_EINVALID);
    EXPECT(refused(cluster, REPLICA_REPLACE, "invalid number", TEST_NODES(1)) == -SKEIN_EINVALID);
    EXPECT(refused(cluster, REPLICA_ADD, "no node's number", TEST_NODES(70000)) == -SKEIN_EINVALID);
    /* A slip of the hand that would leave fewer voters than anybody asked for. */
    EXPECT(refused(cluster, REPLICA_SET, "node 1 is named twice", TEST_NODES(1, 1, 2)) ==
           -SKEIN_EINVALID);
    EXPECT(refused(cluster, REPLICA_REPLACE, "node 2 is a voter already", TEST_NODES(1, 2)) ==
           -SKEIN_EINVALID);
    add.peers[0].addr = cluster->peers[0].addr;
    EXPECT(replica_change_begin(replica_of(cluster, leader), &add, &id, why) == -SKEIN_EINVALID);
    EXPECT(replica_transfer(replica_of(cluster, leader), 9, why) == -SKEIN_EINVALID);
    EXPECT(replica_transfer(replica_of(cluster, leader), leader, why) == -SKEIN_EINVALID);

    /* Nobody will come: the one that waits keeps others out. */
    add = test_change_of(cluster, REPLICA_ADD, TEST_NODES(4));
    EXPECT(replica_change_begin(replica_of(cluster, leader), &add, &id, why) == 0);
    EXPECT(refused(cluster, REPLICA_REMOVE, "in progress (has begun)", TEST_NODES(3)) ==
           -SKEIN_EBUSY);
}

static bool
went_silent(struct test_cluster *cluster, uint64_t node)
{
    struct replica_member members[RAFT_MEMBERS_MAX];
    uint32_t count = replica_members(replica_of(cluster, test_leader(cluster)), members);
    for (uint32_t i = 0; i < count; i++)
        if (members[i].node == node)
            return !members[i].answers;
    return false;
}

/* It knows that it was removed. */
static bool
is_out(struct test_cluster *cluster, uint64_t node)
{
    struct replica_status status = test_status(cluster, (uint32_t)node);
    return raft_config_find(&status.raft.config, status.raft.id) < 0;
}

/* A majority of those who stay has to answer; forced, it stands still until it does. */
REPLICA_SCENARIO(silent_majority, 3)
{
    start_founders(cluster, 3);
    uint32_t leader = test_leader(cluster), gone = leader % 3 + 1, other = gone % 3 + 1;
    write_some(cluster, leader, 0, 5);
    test_cut(cluster, gone);
    test_wait(cluster, went_silent, gone);
    char part[64];
    snprintf(part, sizeof part, "silent: node %u", gone);
    EXPECT(refused(cluster, REPLICA_REMOVE, part, TEST_NODES(other)) == -SKEIN_EREFUSED);
    EXPECT(refused(cluster, REPLICA_DEMOTE, part, TEST_NODES(other)) == -SKEIN_EREFUSED);
    struct replica_change change = test_change_of(cluster, REPLICA_REMOVE, TEST_NODES(other));
    char why[512];
    uint64_t id;
    change.force = true;
    EXPECT(replica_change_begin(replica_of(cluster, leader), &change, &id, why) == 0);
    test_wait(cluster, is_removed, other);
    test_cut(cluster, other);
    start(cluster, gone);
    write_some(cluster, gone, 5, 10);
    test_expect_once(cluster, leader, 0, 10);
    EXPECT(voters_of(cluster, leader) == (1u << leader | 1u << gone));
    /* The silent one itself may go. */
    test_cut(cluster, gone);
    EXPECT(replica_of(cluster, leader));
}

REPLICA_SCENARIO(grow_and_shrink, 5)
{
    cluster->checkpoint_log_bytes = 20000;
    start_founders(cluster, 3);
    write_some(cluster, 1, 0, 200);
    start(cluster, 4);
    start(cluster, 5);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4));
    write_some(cluster, 4, 200, 250);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4)); /* is done already */
    test_change(cluster, REPLICA_ADD_LEARNER, TEST_NODES(5));
    test_expect_once(cluster, 5, 0, 250);
    uint32_t leader = test_leader(cluster);
    EXPECT(voters_of(cluster, leader) == (1 << 1 | 1 << 2 | 1 << 3 | 1 << 4));
    test_change(cluster, REPLICA_PROMOTE, TEST_NODES(5));
    /* Whoever leads goes, twice, and then a third one. */
    for (uint32_t i = 0; i < 2; i++) {
        leader = test_leader(cluster);
        test_change(cluster, REPLICA_REMOVE, TEST_NODES(leader));
        test_wait(cluster, is_out, leader);
        /* Its clients are sent away at once, not left waiting until it stops. */
        EXPECT(test_write(cluster, leader, 900) < 0);
        test_wait(cluster, is_removed, leader);
        EXPECT(test_write(cluster, leader, 901) == -SKEIN_ECLOSED); /* its disk is whole */
        test_cut(cluster, leader);
        write_some(cluster, test_leader(cluster), 250 + 10 * i, 260 + 10 * i);
    }
    leader = test_leader(cluster);
    test_expect_once(cluster, leader, 0, 270);
    EXPECT(__builtin_popcount(voters_of(cluster, leader)) == 3);
    /* The lists that nodes were started with are old; the roster counts, also after a restart. */
    for (uint32_t node = 1; node <= 5; node++)
        if (replica_of(cluster, node))
            test_stop(cluster, node);
    for (uint32_t node = 1; node <= 5; node++)
        start(cluster, node);
    uint32_t removed = 0;
    leader = test_leader(cluster);
    write_some(cluster, leader, 270, 280);
    for (uint32_t node = 1; node <= 5; node++)
        if (!(voters_of(cluster, leader) >> node & 1)) {
            test_wait(cluster, is_removed, node);
            removed++;
        } else {
            test_expect_once(cluster, node, 0, 280);
        }
    EXPECT(removed == 2);
}

REPLICA_SCENARIO(whole_set_at_once, 6)
{
    start_founders(cluster, 3);
    write_some(cluster, 1, 0, 50);
    for (uint32_t node = 4; node <= 6; node++)
        start(cluster, node);
    test_change(cluster, REPLICA_SET, TEST_NODES(4, 5, 6));
    for (uint32_t node = 1; node <= 3; node++) {
        test_wait(cluster, is_removed, node);
        test_cut(cluster, node);
    }
    uint32_t leader = test_leader(cluster);
    EXPECT(leader >= 4);
    EXPECT(voters_of(cluster, leader) == (1 << 4 | 1 << 5 | 1 << 6));
    test_expect_once(cluster, 5, 0, 50);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(leader));
    EXPECT(test_leader(cluster) != leader);
    write_some(cluster, leader, 50, 60); /* a learner hands on */
    test_change(cluster, REPLICA_PROMOTE, TEST_NODES(leader));
    test_expect_once(cluster, leader, 0, 60);
}

static bool
rules(struct test_cluster *cluster, uint64_t node)
{
    return test_leader(cluster) == node;
}

static bool
votes(struct test_cluster *cluster, uint64_t node)
{
    const struct raft_config config = test_status(cluster, (uint32_t)node).raft.config;
    return raft_config_is(&config, replica_of(cluster, (uint32_t)node)->host->raft_id, RAFT_VOTER);
}

REPLICA_SCENARIO(replaced_and_emptied, 4)
{
    start_founders(cluster, 3);
    write_some(cluster, 1, 0, 20);
    char why[512];
    uint32_t leader = test_leader(cluster), away = leader % 3 + 1, heir = away % 3 + 1;
    EXPECT(replica_transfer(replica_of(cluster, leader), heir, why) == 0);
    test_wait(cluster, rules, heir);
    /* It is away when it is replaced, and learns of it from the others' refusal. */
    test_stop(cluster, away);
    start(cluster, 4);
    test_change(cluster, REPLICA_REPLACE, TEST_NODES(away, 4));
    write_some(cluster, 4, 20, 40);
    start(cluster, away);
    test_wait(cluster, is_removed, away);
    test_cut(cluster, away);
    /* As it is it does not come back; emptied and added it does. */
    test_empty(cluster, away);
    start(cluster, away);
    test_change(cluster, REPLICA_ADD, TEST_NODES(away));
    test_expect_once(cluster, away, 0, 40);
    /* A member's emptied disk is taken in again by itself. */
    test_stop(cluster, 4);
    test_empty(cluster, 4);
    start(cluster, 4);
    test_wait(cluster, votes, 4);
    test_expect_once(cluster, 4, 0, 40);
    EXPECT(__builtin_popcount(voters_of(cluster, 4)) == 4);
}

static uint64_t
begin_to_add(struct test_cluster *cluster, uint32_t leader, uint32_t node)
{
    struct replica_change change = test_change_of(cluster, REPLICA_ADD, TEST_NODES(node));
    return test_begin(cluster, leader, &change);
}

/* A removed disk stops although its node is spoken to again: another disk is waited for. */
REPLICA_SCENARIO(wanted_again_at_once, 4)
{
    cluster->quiesce_ticks = 5; /* nodes tell each other often that they are there */
    start_founders(cluster, 3);
    write_some(cluster, 1, 0, 20);
    start(cluster, 4);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4));
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(4));
    begin_to_add(cluster, test_leader(cluster), 4);
    test_wait(cluster, is_removed, 4);
    test_cut(cluster, 4);
    test_empty(cluster, 4);
    start(cluster, 4);
    test_expect_once(cluster, 4, 0, 20);
}

/* Those that are left have just come, and were told of it as a way to the leader: not for long. */
REPLICA_SCENARIO(missed_by_newcomers, 5)
{
    cluster->founder_count = 3;
    for (uint32_t node = 1; node <= 3; node++)
        start(cluster, node);
    test_write_ids(cluster, test_leader(cluster), 0, 5);
    start(cluster, 4);
    start(cluster, 5);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4, 5));
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(1, 2));
    test_wait(cluster, is_removed, 1);
    test_wait(cluster, is_removed, 2);
    test_stop(cluster, 1);
    test_stop(cluster, 2);
    test_stop(cluster, 3);
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(3));
    start(cluster, 3);
    test_wait(cluster, is_removed, 3);
}

static bool
learns(struct test_cluster *cluster, uint64_t node)
{
    const struct raft_config config = test_status(cluster, (uint32_t)node).raft.config;
    return raft_config_is(&config, replica_of(cluster, (uint32_t)node)->host->raft_id,
                          RAFT_LEARNER);
}

static bool
has_applied(struct test_cluster *cluster, uint64_t count)
{
    /* A snapshot that is half read has the total already, and its end renews the links. */
    return !replica_of(cluster, 4)->load && test_machine(cluster, 4)->total >= count;
}

/* Asked again and again: who has not applied its promotion yet does not take over. */
static bool
takes_over(struct test_cluster *cluster, uint64_t node)
{
    char why[512];
    uint32_t leader = test_leader(cluster);
    if (leader != node)
        (void)!replica_transfer(replica_of(cluster, leader), (uint32_t)node, why);
    return leader == node;
}

static void
let_lead_4(struct test_cluster *cluster)
{
    test_wait(cluster, takes_over, 4);
}

/* Four nodes, the last one a learner that has what was written. */
static void
start_learner_4(struct test_cluster *cluster)
{
    start_founders(cluster, 3);
    write_some(cluster, 1, 0, 20);
    start(cluster, 4);
    test_change(cluster, REPLICA_ADD_LEARNER, TEST_NODES(4));
    test_wait(cluster, has_applied, 20);
}

/* Who leads came while it was away: it does not know the way to its leader, others do. */
REPLICA_SCENARIO(led_by_a_stranger, 4)
{
    start_founders(cluster, 3);
    write_some(cluster, 1, 0, 20);
    uint32_t leader = test_leader(cluster), away = leader % 3 + 1;
    test_stop(cluster, away);
    start(cluster, 4);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4));
    let_lead_4(cluster);
    write_some(cluster, 4, 20, 40);
    start(cluster, away);
    test_expect_once(cluster, away, 0, 40);
    EXPECT(test_leader(cluster) == 4);
}

static bool
leads_no_more(struct test_cluster *cluster, uint64_t node)
{
    return !replica_is_leader(replica_of(cluster, (uint32_t)node));
}

/* The votes of two are needed that do not know each other; a learner knows both. */
REPLICA_SCENARIO(needed_by_a_stranger, 4)
{
    start_founders(cluster, 3);
    write_some(cluster, 1, 0, 20);
    uint32_t leader = test_leader(cluster), away = leader % 3 + 1, third = away % 3 + 1;
    test_stop(cluster, away);
    start(cluster, 4);
    test_change(cluster, REPLICA_REPLACE, TEST_NODES(third, 4));
    /* It fails when it learns of its removal, and would not answer a write relayed to it. */
    test_stop(cluster, third);
    let_lead_4(cluster);
    uint32_t learner = 6 - away - third;
    struct replica_change demote = test_change_of(cluster, REPLICA_DEMOTE, TEST_NODES(learner));
    demote.force = true;
    test_begin(cluster, 4, &demote);
    test_wait(cluster, learns, learner);
    test_cut(cluster, learner);
    test_wait(cluster, leads_no_more, 4);
    start(cluster, learner);
    start(cluster, away);
    write_some(cluster, away, 20, 40);
    test_expect_once(cluster, away, 0, 40);
}

/* Node @former says that it is there, as nodes do for many reasons. */
static bool
has_all_beside(struct test_cluster *cluster, uint64_t former)
{
    host_peer(replica_of(cluster, 4)->host, (uint32_t)former)->path.heard_ns = skein_now_ns();
    return has_applied(cluster, 40);
}

static bool
sleeps(struct test_cluster *cluster, uint64_t node)
{
    return raft_asleep(replica_of(cluster, (uint32_t)node)->raft);
}

/* A learner stands for nothing and takes the last leader for one, whose node is there, but leads no
 * more; and it has no way to the new one. */
static void
lead_by_a_stranger(struct test_cluster *cluster)
{
    start_learner_4(cluster);
    if (cluster->quiesce_ticks)
        test_wait(cluster, sleeps, 4);
    char why[512];
    uint32_t leader = test_leader(cluster), heir = leader % 3 + 1;
    struct host *host = replica_of(cluster, 4)->host;
    host->hint.nodes.count = 0; /* what it was told when it came is over */
    host->link->ops->drop_peer(host->link, heir);
    EXPECT(replica_transfer(replica_of(cluster, leader), heir, why) == 0);
    test_wait(cluster, rules, heir);
    write_some(cluster, heir, 20, 40);
    test_wait(cluster, has_all_beside, leader);
}

REPLICA_SCENARIO(learner_led_by_a_stranger, 4)
{
    lead_by_a_stranger(cluster);
}

/* It sleeps under its former leader, whose node is there and says so. */
REPLICA_SCENARIO(sleeper_led_by_a_stranger, 4)
{
    cluster->quiesce_ticks = 5;
    lead_by_a_stranger(cluster);
}

/* It keeps the leader that it has no way to: what goes by way of another node is waited for. */
REPLICA_SCENARIO(learner_cut_off, 4)
{
    start_learner_4(cluster);
    uint32_t leader = test_leader(cluster);
    struct host *host = replica_of(cluster, 4)->host;
    host->link->ops->drop_peer(host->link, leader);
    /* On a slow machine the link comes back before the last write. */
    bool wrote_without_link = false;
    for (uint32_t from = 20; from < 220; from += 10) {
        write_some(cluster, 4, from, from + 10);
        wrote_without_link |= !host->link->ops->connected(host->link, leader);
    }
    EXPECT(wrote_without_link);
    test_expect_once(cluster, leader, 0, 220);
}

static bool
sends(struct test_cluster *cluster, uint64_t leader)
{
    return replica_of(cluster, (uint32_t)leader)->host->sends.active > 0;
}

/* A new node has a snapshot of before its leader was a member, and needs a second one: it comes in
 * for longer than who is no member is spoken to. */
REPLICA_SCENARIO(taken_in_by_a_stranger, 5)
{
    cluster->checkpoint_entries = 50;
    cluster->catchup_log_bytes = 1;
    cluster->snapshot_bytes_per_second = 200000;
    start_founders(cluster, 3);
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(3));
    write_some(cluster, 1, 0, 60);
    start(cluster, 4);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4));
    let_lead_4(cluster);
    start(cluster, 5);
    begin_to_add(cluster, 4, 5);
    test_wait(cluster, sends, 4);
    replica_of(cluster, 4)->change.moved_ns = 1; /* a large state takes its time */
    write_some(cluster, 4, 60, 180);
    test_wait(cluster, votes, 5);
    test_expect_once(cluster, 5, 0, 180);
}

static bool
says_lost(struct test_cluster *cluster, uint64_t id)
{
    for (uint32_t node = 1; node <= 3; node++) {
        struct replica_change_status status;
        if (!replica_of(cluster, node))
            continue;
        replica_change_status(replica_of(cluster, node), &status);
        if (status.id != id || status.state != REPLICA_CHANGE_FAILED ||
            status.failure != -SKEIN_ENOTLEADER || !strstr(status.note, "lost leadership"))
            return false;
    }
    return true;
}

static bool
heard_of(struct test_cluster *cluster, uint64_t id)
{
    for (uint32_t node = 1; node <= 3; node++) {
        struct replica_change_status status;
        replica_change_status(replica_of(cluster, node), &status);
        if (status.id != id || status.state != REPLICA_CHANGE_RUNNING)
            return false;
    }
    return true;
}

/* What a former leader says late of its change does not hide a later one; the next leader's does.
 */
static void
heard_late(struct test_cluster *cluster, uint32_t from)
{
    struct replica *replica = replica_of(cluster, test_leader(cluster));
    struct replica_change_status status;
    uint64_t id = replica->change.status.id, term = replica->change.term;
    for (uint64_t later = 0; later < 2; later++) {
        struct wire_writer out = {0};
        struct envelope_pending_change pending_change = {.term = term - 1 + 2 * later,
                                                         .id = id + 2,
                                                         .state = REPLICA_CHANGE_FAILED,
                                                         .failure = -SKEIN_EINVALID};
        memcpy(pending_change.cluster, replica->host->identity.map.cluster,
               sizeof pending_change.cluster);
        envelope_put_pending_change(&out, &pending_change);
        pending_change_on_message(replica->host, from, bytes_borrow(out.data, out.count));
        wire_writer_deinit(&out);
        replica_change_status(replica, &status);
        EXPECT(status.id == id + 2 * later);
    }
    EXPECT(status.state == REPLICA_CHANGE_FAILED && status.failure == -SKEIN_EINVALID);
}

/* A change whose leader dies is not just gone: whoever is asked says so, until another is begun. */
REPLICA_SCENARIO(lost_with_its_leader, 4)
{
    struct replica_change_status status;
    cluster->founder_count = 3;
    for (uint32_t node = 1; node <= 3; node++)
        start(cluster, node);
    uint32_t first = test_leader(cluster);
    uint64_t id = begin_to_add(cluster, first, 4);
    test_wait(cluster, heard_of, id);
    test_cut(cluster, first);
    test_wait(cluster, says_lost, id);
    start(cluster, 4);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4));
    replica_change_status(replica_of(cluster, test_leader(cluster)), &status);
    EXPECT(status.id != id && status.state == REPLICA_CHANGE_DONE);
    heard_late(cluster, first);
}

/* A leader that is removed gives a write that another node has handed to it back: the node hands it
 * to the next one. */
REPLICA_SCENARIO(gives_back, 2)
{
    struct envelope_items items;
    struct envelope_reply reply;
    start_founders(cluster, 2);
    struct replica *replica = replica_of(cluster, test_leader(cluster));
    struct peer *peer = &replica->host->peers[0];
    struct request *request = mem_zalloc(sizeof *request);
    *request = (struct request){.replica = replica,
                                .kind = REPLICA_WRITE,
                                .deadline_ns = SKEIN_NEVER,
                                .origin = peer->node,
                                .origin_session = 5,
                                .origin_id = 77};
    list_push_back(&replica->queue, &request->link);
    list_push_back(&replica->remotes, &request->remote_link);
    replica->host->requests.pending_bytes += REPLICA_REQUEST_BYTES;
    request_send_away(replica);
    EXPECT(envelope_open_items(&items, bytes_borrow(peer->replies.data, peer->replies.count)) == 0);
    EXPECT(envelope_next_reply(&items, &reply) == 0);
    EXPECT(reply.id == 77 && reply.outcome == ENVELOPE_NOT_LEADER);
}

static void
refuse_all(struct test_cluster *cluster, uint32_t node, uint64_t ns)
{
    struct host *host = replica_of(cluster, node)->host;
    for (uint64_t end_ns = skein_deadline_in(ns); skein_now_ns() < end_ns && !host->failure;) {
        for (uint32_t other = 1; other <= cluster->founder_count; other++)
            members_on_refused(host, other);
        EXPECT(skein_sleep(skein_deadline_in(20 * MS_NS)) == 0);
    }
}

/* Without a leader, who was admitted is refused by those who have not applied that: they never
 * spoke to it. When they did, it was removed. */
REPLICA_SCENARIO(refused_without_a_leader, 4)
{
    start_founders(cluster, 3);
    start(cluster, 4);
    test_change(cluster, REPLICA_ADD, TEST_NODES(4));
    for (uint32_t node = 1; node <= 3; node++)
        test_cut(cluster, node);
    struct host *host = replica_of(cluster, 4)->host;
    for (uint32_t i = 0; i < host->peer_count; i++)
        host->peers[i].path.heard_ns = 0;
    refuse_all(cluster, 4, 6000 * MS_NS); /* 20 election timeouts are 4 s */
    EXPECT(host->failure == 0);
    for (uint32_t i = 0; i < host->peer_count; i++)
        host->peers[i].path.heard_ns = 1;
    refuse_all(cluster, 4, 6000 * MS_NS);
    EXPECT(host->failure == -SKEIN_EREMOVED);
}
