/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: what nodes tell each other beside Raft has its effect in time, and costs no more messages
 * than it needs: status, beats, notices of long work, and claims of another cluster.
 */
#include "tests/scenario/fixture/replicas.h"

#include "peer/shortage.h"
#include "replica/control.h"
#include "replica/peer/claim.h"
#include "replica/reconfig/steer.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"

static uint64_t
term_of(struct test_cluster *cluster, uint32_t node)
{
    return test_status(cluster, node).raft.hard_state.term;
}

static bool
another_leads(struct test_cluster *cluster, uint64_t node)
{
    return fixture_leads(cluster, node % 3 + 1) || fixture_leads(cluster, (node + 1) % 3 + 1);
}

/* Each is counted once, and disturbs nothing. */
REPLICA_SCENARIO(malformed_messages, 3)
{
    static const uint8_t kinds[] = {ENVELOPE_RAFT,      ENVELOPE_SNAP_CHUNK, ENVELOPE_SNAP_ACK,
                                    ENVELOPE_BOOTSTRAP, ENVELOPE_RECOVERED,  ENVELOPE_STATUS_MSG,
                                    ENVELOPE_FORWARD,   FIXTURE_KIND_COUNT,  0};
    uint32_t leader = fixture_start_all(cluster), node = leader % 3 + 1, third = node % 3 + 1;
    struct host *host = fixture_replica(cluster, node)->host;
    struct raft_message beat = {.type = RAFT_HEARTBEAT,
                                .from = fixture_replica(cluster, leader)->host->raft_id,
                                .to = host->raft_id,
                                .term = 99};
    struct wire_writer out = {0};
    fixture_inject(cluster, leader, node, &out);
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++) {
        wire_put_u8(&out, kinds[i]);
        fixture_inject(cluster, leader, node, &out);
        sleep_ms(1);
        EXPECT_IN(test_status(cluster, node).undecodable_dropped, i + 1, i + 1);
    }
    /* A group that does not exist, the wrong sender, another cluster, and an unknown type. */
    for (uint32_t i = 0; i < 4; i++) {
        envelope_begin_raft(&out, host->identity.map.cluster);
        envelope_add_raft(&out, i == 0, &beat);
        out.data[1] ^= i == 2;
        out.data[ENVELOPE_RAFT_FIRST_BYTES] |= i == 3 ? 0x7f : 0;
        fixture_inject(cluster, i == 1 ? third : leader, node, &out);
    }
    /* For another disk of this node. */
    beat.to ^= 2;
    for (uint32_t i = 0; i < 3; i++) {
        envelope_begin_raft(&out, host->identity.map.cluster);
        envelope_add_raft(&out, 0, &beat);
        fixture_inject(cluster, leader, node, &out);
    }
    sleep_ms(2000);
    struct replica_status status = test_status(cluster, node);
    EXPECT(status.undecodable_dropped == BASE_COUNT_OF(kinds) + 2);
    EXPECT(status.forged_dropped == 1 && status.raft.hard_state.term < 99);
    EXPECT(logged_count("messages for another data directory") == 1);
    EXPECT(test_write(cluster, node, 1) == 0);
}

/* It holds 128 MiB. */
REPLICA_SCENARIO(full_inbox, 2)
{
    const size_t bytes = 1 << 20, room = 128;
    fixture_start_all(cluster);
    struct host *host = fixture_replica(cluster, 1)->host;
    struct skein_bytes_buf *buf = bytes_try_new(bytes);
    buf->data[0] = FIXTURE_KIND_COUNT;
    struct bytes message = bytes_of(buf, bytes);
    for (uint64_t time = 1; time <= 2; time++) {
        for (size_t i = 0; i < 2 * room; i++)
            host->handler.on_message(host, 2, message);
        sleep_ms(1);
        struct replica_status status = test_status(cluster, 1);
        EXPECT_IN(status.inbox_dropped, time * room, time * (room + 1));
        EXPECT(status.inbox_dropped + status.undecodable_dropped == time * 2 * room);
    }
    bytes_unref(&message);
}

static void
report_shortage(struct replica *replica, uint8_t reasons)
{
    shortage_publish(reports_of(replica->host->link), (struct shortage_report){reasons});
}

static uint8_t
peer_shortage(struct replica *replica, uint32_t *out_node)
{
    const struct short_node worst =
        shortage_worst(reports_of(replica->host->link), replica_is_live_voter, replica);
    *out_node = worst.node;
    return worst.reasons;
}

static bool
is_reported_down(struct test_cluster *cluster, uint64_t node)
{
    struct replica_node nodes[REPLICA_NODES_MAX + 1];
    EXPECT(replica_nodes(fixture_replica(cluster, 1), nodes) == 3);
    EXPECT(nodes[0].node == 1 && nodes[0].is_up && nodes[node - 1].node == node);
    return !nodes[node - 1].is_up;
}

/* Once a second to each peer, and at the next tick when there is news. */
REPLICA_SCENARIO(status_messages, 3)
{
    char text[REPLICA_HOST_BYTES + 8];
    uint32_t node = 0;
    fixture_start_all(cluster);
    struct replica *first = fixture_replica(cluster, 1), *second = fixture_replica(cluster, 2);
    uint64_t before = fixture.sent[2][ENVELOPE_STATUS_MSG].count;
    sleep_ms(5000);
    EXPECT_IN(fixture.sent[2][ENVELOPE_STATUS_MSG].count - before, 8, 10);
    EXPECT(fixture.sent[2][ENVELOPE_BEAT].count == 0);
    before = fixture.sent[2][ENVELOPE_BOOTSTRAP].count;
    EXPECT(replica_client_format(first, 2, text)[0] == '\0');
    replica_advertise(second, &cluster->peers[1].addr);
    sleep_ms(FIXTURE_TICK_MS + 1);
    EXPECT_HAS(replica_client_format(first, 2, text), "127.0.0.1:7102");
    replica_advertise_host(second, "two");
    sleep_ms(FIXTURE_TICK_MS + 1);
    EXPECT_HAS(replica_client_format(first, 2, text), "two:7102");
    EXPECT_HAS(replica_client_format(second, 2, text), "two:7102");
    EXPECT(replica_client_format(first, 9, text)[0] == '\0');
    for (uint8_t shortage = 0; shortage < 3; shortage++) {
        report_shortage(second, shortage);
        sleep_ms(FIXTURE_TICK_MS + 1);
        EXPECT(peer_shortage(first, &node) == shortage && (node == 2 || !shortage));
    }
    EXPECT(fixture.sent[2][ENVELOPE_BOOTSTRAP].count == before);
    test_cut(cluster, 2);
    EXPECT_IN(fixture_await(cluster, is_reported_down, 2), 4900, 5050);
    EXPECT(peer_shortage(first, &node) == 0 && !is_reported_down(cluster, 3));
    /* A new process is answered at once, and not in its turn. */
    fixture_start(cluster, 2);
    while (is_reported_down(cluster, 2))
        sleep_ms(1);
    sleep_ms(2);
    EXPECT(host_peer(fixture_replica(cluster, 2)->host, 1)->has_status_msg);
}

/* Sleeping groups cost three beats in an election timeout, and elect when the beats stay away. */
REPLICA_SCENARIO(beats, 3)
{
    cluster->quiesce_ticks = 2;
    uint32_t leader = fixture_start_all(cluster);
    memset(fixture.sent, 0, sizeof fixture.sent);
    uint64_t turns = fixture_host()->turns, term = term_of(cluster, leader);
    sleep_ms(3000);
    for (uint32_t node = 1; node <= 3; node++) {
        EXPECT_IN(fixture.sent[node][ENVELOPE_BEAT].count, 2 * 40, 2 * 52);
        EXPECT(fixture.sent[node][ENVELOPE_RAFT].count == 0);
        EXPECT(!fixture_replica(cluster, node)->awake);
    }
    EXPECT_IN(fixture_host()->turns - turns, 1, 1500);
    /* Raft's own messages take the place of beats. */
    memset(fixture.sent, 0, sizeof fixture.sent);
    for (uint32_t id = 0; id < 30; id++, sleep_ms(10))
        EXPECT(test_write(cluster, leader, id) == 0);
    EXPECT_IN(fixture.sent[leader][ENVELOPE_BEAT].count, 0, 2);
    sleep_ms(500);
    EXPECT(term_of(cluster, leader) == term);
    fixture_mute(leader);
    EXPECT_IN(fixture_await(cluster, another_leads, leader), FIXTURE_TIMEOUT_MS,
              8 * FIXTURE_TIMEOUT_MS);
}

static void
tune_third_is_witness(struct replica_options *options)
{
    options->witness = options->node == 3;
}

static bool
names_no_leader(struct test_cluster *cluster, uint64_t node)
{
    uint32_t leader = test_status(cluster, (uint32_t)node).leader_node;
    EXPECT(control_figures(fixture_replica(cluster, (uint32_t)node)).leader == leader);
    return leader == 0;
}

static bool
reaches_only_voters(uint32_t from, uint32_t to, struct bytes message)
{
    return to < 3;
}

/* A witness and a learner never stand for election, and still notice that they are cut off. */
REPLICA_SCENARIO(forget_silent_leader, 4)
{
    fixture.tune = tune_third_is_witness;
    fixture_start_led_by(cluster, 1);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(4));
    for (uint32_t i = 0; i < 100; i++, sleep_ms(10))
        EXPECT(!names_no_leader(cluster, 3) && !names_no_leader(cluster, 4));
    fixture.passes = reaches_only_voters;
    EXPECT_IN(fixture_await(cluster, names_no_leader, 3), FIXTURE_TIMEOUT_MS / 2,
              2 * FIXTURE_TIMEOUT_MS + 5);
    EXPECT_IN(fixture_await(cluster, names_no_leader, 4), 0, FIXTURE_TIMEOUT_MS / 2);
    fixture.passes = NULL;
    sleep_ms(FIXTURE_TIMEOUT_MS);
    EXPECT(!names_no_leader(cluster, 3) && !names_no_leader(cluster, 4));
    /* A leader that has announced long work is still the leader. */
    replica_expect_work(fixture_replica(cluster, 1), 200);
    fixture_mute(1);
    sleep_ms(2000);
    EXPECT(test_status(cluster, 3).leader_node == 1);
}

REPLICA_SCENARIO(forget_sleeping_leader, 4)
{
    cluster->quiesce_ticks = 2;
    forget_silent_leader(cluster);
}

/* The peers wait for ten times the estimate and an election timeout, and no longer. */
REPLICA_SCENARIO(busy_leader, 3)
{
    uint32_t leader = fixture_start_all(cluster);
    struct replica *replica = fixture_replica(cluster, leader);
    const struct fixture_traffic *notices = &fixture.sent[leader][ENVELOPE_BEAT];
    replica_expect_work(replica, FIXTURE_TIMEOUT_MS / 4);
    sleep_ms(2 * FIXTURE_TICK_MS);
    EXPECT(notices->count == 0);
    /* Short pieces of one round add up. */
    replica_expect_work(replica, FIXTURE_TIMEOUT_MS / 4);
    replica_expect_work(replica, FIXTURE_TIMEOUT_MS / 4);
    replica_expect_work(replica, FIXTURE_TIMEOUT_MS / 4);
    EXPECT(notices->count == 2);
    const struct peer *known = host_peer(fixture_replica(cluster, leader % 3 + 1)->host, leader);
    EXPECT_IN((known->busy_until_ns - skein_now_ns()) / MS_NS, 690, 700);
    sleep_ms(5 * FIXTURE_TICK_MS);
    EXPECT(notices->count == 4 && known->busy_until_ns <= skein_now_ns());
    sleep_ms(1000);
    EXPECT(notices->count == 4);
    replica_expect_work(replica, 200);
    fixture_mute(leader);
    EXPECT_IN(fixture_await(cluster, another_leads, leader), 2200, 2200 + 6 * FIXTURE_TIMEOUT_MS);
}

REPLICA_SCENARIO(busy_follower, 2)
{
    uint32_t leader = fixture_start_all(cluster), follower = 3 - leader;
    replica_expect_work(fixture_replica(cluster, follower), 100);
    fixture_mute(follower);
    sleep_ms(1200);
    EXPECT(fixture_leads(cluster, leader));
    sleep_ms(2 * FIXTURE_TIMEOUT_MS + FIXTURE_TICK_MS);
    EXPECT(!fixture_leads(cluster, leader));
    /* No notice is longer than half a minute, and a broken connection ends it. */
    fixture_mute(0);
    replica_expect_work(fixture_replica(cluster, follower), UINT64_MAX);
    const struct peer *known = host_peer(fixture_replica(cluster, leader)->host, follower);
    EXPECT_IN((known->busy_until_ns - skein_now_ns()) / MS_NS, 29900, 30000);
    fixture_mute(follower);
    test_cut(cluster, follower);
    sleep_ms(FIXTURE_TICK_MS);
    EXPECT(known->busy_until_ns == 0 && known->edition.log == 0);
    EXPECT(!known->has_dropped_messages);
}

/* ---- two clusters of one name ---- */

static void
found_alone(uint32_t node)
{
    const struct backup_restore restore = {NULL, fixture_path(node, ""), "test", node};
    EXPECT(backup_found_empty(&restore, 1, fixture_why) == 0);
    EXPECT_DURABLE(fixture_path(node, ""));
    sleep_ms(10);
}

static uint64_t
time_write(struct test_cluster *cluster, uint32_t node)
{
    uint64_t begun_ms = clock_ms();
    EXPECT(test_write(cluster, node, 1) == 0);
    return clock_ms() - begun_ms;
}

/* A restored node asks its peers for two seconds, or until all have shown that they are new. */
REPLICA_SCENARIO(restored_asks_first, 3)
{
    found_alone(1);
    fixture_start(cluster, 1);
    EXPECT_IN(time_write(cluster, 1), 1950, 2000 + FIXTURE_TICK_MS + 5);
    test_stop(cluster, 1);
    fixture_start(cluster, 2);
    fixture_start(cluster, 3);
    fixture_start(cluster, 1);
    EXPECT_IN(time_write(cluster, 1), 0, 1500);
    EXPECT(logged_count("another cluster") == 0);
}

/* An empty node's wish to join says nothing about the peer that has not answered yet. */
REPLICA_SCENARIO(restored_asks_before_it_grows, 3)
{
    found_alone(1);
    fixture_start(cluster, 2);
    fixture_start(cluster, 1);
    sleep_ms(1500);
    struct replica *restored = fixture_replica(cluster, 1);
    EXPECT(replica_phase(fixture_replica(cluster, 2)) == REPLICA_JOINING);
    EXPECT(restored->config.count == 1);
    EXPECT_IN(time_write(cluster, 1), 450, 500 + FIXTURE_TICK_MS + 5);
    sleep_ms(1000);
    EXPECT(restored->config.count == 2);
}

static bool
is_no_status(uint32_t from, uint32_t to, struct bytes message)
{
    return message.data[0] != ENVELOPE_STATUS_MSG;
}

/* The one that is still asking ends, also if the other is too old to make claims. */
REPLICA_SCENARIO(restored_twice, 2)
{
    fixture.passes = is_no_status;
    found_alone(1);
    found_alone(2);
    fixture_start(cluster, 1);
    (void)time_write(cluster, 1);
    fixture_start(cluster, 2);
    EXPECT(test_write(cluster, 2, 1) == -SKEIN_ECLOSED);
    EXPECT(fixture_has_failed(cluster, 2) && !fixture_has_failed(cluster, 1));
    EXPECT_HAS(fixture_why,
               "is a cluster of its own, as after a restore, and node 1 belongs to another");
    EXPECT_IN(logged_count("a peer belongs to another cluster"), 1, 2);
}

/* A cluster yields to its successor but to no stranger, and then stays down. */
REPLICA_SCENARIO(ancestor_yields, 2)
{
    found_alone(2);
    fixture_start(cluster, 2);
    (void)time_write(cluster, 2);
    struct replica *replica = fixture_replica(cluster, 2);
    struct link_claim claim, own;
    replica_claim(replica, &own);
    EXPECT(own.serves && !own.yields && replica_foreign_cluster_node(replica) == 0);
    claim = own;
    claim.cluster[0] ^= 1;
    claim.cluster[12]--; /* founded a minute earlier */
    replica_on_claim(replica, 1, &own);
    for (uint32_t second = 0; second < 12; second++, sleep_ms(1000))
        replica_on_claim(replica, 1, &claim);
    EXPECT(!replica_yields(replica) && replica_foreign_cluster_node(replica) == 1);
    EXPECT(logged_count("met another cluster") == 2);
    sleep_ms(9100);
    EXPECT(replica_foreign_cluster_node(replica) == 0);

    cluster_id_draw_successor(claim.cluster, own.cluster, 0);
    replica_on_claim(replica, 1, &claim);
    replica_on_claim(replica, 1, &claim);
    replica_claim(replica, &own);
    EXPECT(replica_yields(replica) && own.yields && own.is_replaced && !own.serves);
    sleep_ms(5);
    EXPECT(test_exists(fixture_path(2, "yielded")) && logged_count("gives way to another") == 1);
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 2), 1450, 1550);
    test_stop(cluster, 2);
    for (uint32_t time = 0; time < 2; time++) {
        EXPECT(fixture_try_start(cluster, 2) == -SKEIN_EIDENTITY);
        EXPECT_HAS(fixture_why, "/test/2: its cluster has given way to another cluster");
        test_flip(fixture_path(2, "yielded"), 21 + time); /* damage lifts nothing */
    }
    test_remove(fixture_path(2, "yielded"));
    fixture_start(cluster, 2);
}

/* One member's word is enough for all. */
REPLICA_SCENARIO(all_members_yield, 3)
{
    struct link_claim claim;
    fixture_start_led_by(cluster, 1);
    replica_claim(fixture_replica(cluster, 1), &claim);
    cluster_id_draw_successor(claim.cluster, claim.cluster, 0);
    fixture_break(BACKEND_WRITE, "/3/yielded", -ENOSPC);
    replica_on_claim(fixture_replica(cluster, 1), 9, &claim);
    sleep_ms(1500 + 3 * FIXTURE_TICK_MS);
    for (uint32_t node = 1; node <= 3; node++)
        EXPECT(fixture_has_failed(cluster, node));
    EXPECT(logged_count("cannot write the file yielded") == 1);
}

/* Members that have kept their majority go on when a recovered node calls, and say so once. */
REPLICA_SCENARIO(recovered_beside, 3)
{
    const struct rescue_options options = {"/test/3", &test_machine_ops, cluster, true};
    struct rescue_report report;
    fixture_start_led_by(cluster, 1);
    sleep_ms(5000);
    test_stop(cluster, 3);
    EXPECT(rescue_run(&options, &report, fixture_why) == 0);
    rescue_report_deinit(&report);
    (void)test_leader(cluster);
    struct wire_writer out = {0};
    for (uint32_t i = 0; i < 3; i++) {
        envelope_put_recovered(&out, report.cluster, report.new_cluster);
        fixture_inject(cluster, 3, 2, &out);
    }
    sleep_ms(1);
    EXPECT(logged_count("nothing shows which one is right") == 1);
    EXPECT(!replica_yields(fixture_replica(cluster, 2)));
}

REPLICA_SCENARIO(majority_lost, 3)
{
    fixture_start_all(cluster);
    test_cut(cluster, 2);
    test_cut(cluster, 3);
    test_empty(cluster, 2);
    test_empty(cluster, 3);
    sleep_ms(1000);
    fixture_start(cluster, 2);
    sleep_ms(3000);
    EXPECT(test_status(cluster, 1).waiting_for[0] == '\0');
    fixture_start(cluster, 3);
    sleep_ms(3000);
    EXPECT(strcmp(test_status(cluster, 1).waiting_for, "the former disks of nodes 2 3") == 0);
    EXPECT(logged_count("a majority of the voters has lost its disks") == 1);
    EXPECT(test_status(cluster, 3).phase == REPLICA_JOINING);
    /* They ask twice a second. */
    uint64_t before = fixture.sent[3][ENVELOPE_BOOTSTRAP].count;
    test_cut(cluster, 2);
    sleep_ms(3100);
    EXPECT_IN(fixture.sent[3][ENVELOPE_BOOTSTRAP].count - before, 10, 24);
    EXPECT(test_status(cluster, 1).waiting_for[0] == '\0');
}

static bool
all_are_running(struct test_cluster *cluster, uint64_t arg)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        if (replica_phase(fixture_replica(cluster, node)) != REPLICA_RUNNING)
            return false;
    return true;
}

static bool
is_bootstrapped(struct test_cluster *cluster, uint64_t node)
{
    return fixture_replica(cluster, (uint32_t)node)->raft != NULL;
}

/* The founders hear of the decision at once. An emptied node is admitted in two steps, and notes
 * that once. */
REPLICA_SCENARIO(founding_and_joining, 3)
{
    struct identity identity;
    for (uint32_t node = 1; node <= 3; node++)
        fixture_start(cluster, node);
    fixture_await(cluster, is_bootstrapped, 1);
    EXPECT_IN(fixture_await(cluster, all_are_running, 0), 0, 20);
    uint32_t leader = fixture_start_all(cluster), node = leader % 3 + 1;
    EXPECT_IN(fixture_replica(cluster, node)->leader_changes, 1, 12);
    test_stop(cluster, node);
    test_empty(cluster, node);
    sleep_ms(1000);
    fixture_start(cluster, node);
    fixture_await(cluster, is_bootstrapped, node);
    EXPECT_IN(fixture_await(cluster, all_are_running, 0), 0, 2 * 500 + 4 * FIXTURE_TICK_MS);
    sleep_ms(100);
    EXPECT(logged_count("removing a node's former replica") == 1 &&
           logged_count("admitting a node's new replica") == 1);
    EXPECT(identity_read(fixture_path(node, ""), &identity, fixture_why) == 0);
    EXPECT(identity.let_in_index == fixture_replica(cluster, leader)->applied_index);
    fixture_break(BACKEND_WRITE, "identity", -EIO);
    uint64_t asked_count = fixture.sent[node][ENVELOPE_BOOTSTRAP].count;
    sleep_ms(2000);
    EXPECT(fixture.sent[node][ENVELOPE_BOOTSTRAP].count == asked_count);
    EXPECT(logged_count("cannot write the identity file") == 0);
}

REPLICA_SCENARIO(other_list, 3)
{
    fixture_start(cluster, 1);
    struct replica_options options = fixture_options(cluster, 2);
    options.peer_count = 2;
    EXPECT(fixture_open(cluster, &options) == 0);
    sleep_ms(1000);
    EXPECT(logged_count("configured differently") > 0 && !is_bootstrapped(cluster, 1));
}

/* The wait ends with the last peer that shows itself to be new. */
REPLICA_SCENARIO(peers_are_harmless, 3)
{
    const struct bootstrap_message uninitialized = {.state = BOOTSTRAP_UNINITIALIZED};
    found_alone(1);
    fixture_start(cluster, 1);
    struct host *host = fixture_replica(cluster, 1)->host;
    for (uint32_t node = 2; node <= 3; node++) {
        EXPECT(foreign_cluster_holds_requests(host, skein_now_ns()));
        foreign_cluster_on_message(host, node, &uninitialized);
    }
    EXPECT(!foreign_cluster_holds_requests(host, skein_now_ns()));
}

/* Nodes on one shard are silent together, so each warns its own peers. */
REPLICA_SCENARIO(busy_shard, 3)
{
    struct wire_writer out = {0};
    fixture_start_led_by(cluster, 1);
    struct replica *first = fixture_replica(cluster, 1), *second = fixture_replica(cluster, 2);
    struct host *third = fixture_replica(cluster, 3)->host;
    replica_share_shard(first, first);
    replica_share_shard(second, first);
    replica_share_shard(second, fixture_replica(cluster, 3));
    replica_expect_work(first, 100);
    for (uint32_t node = 1; node <= 2; node++)
        EXPECT_IN((host_peer(third, node)->busy_until_ns - skein_now_ns()) / MS_NS, 1190, 1200);
    EXPECT(fixture.sent[3][ENVELOPE_BEAT].count == 0);
    /* The notice is renewed once a quarter of it has passed, and ends two ticks after the work. */
    for (uint32_t ms = 0; ms < 480; ms += FIXTURE_TICK_MS, sleep_ms(FIXTURE_TICK_MS))
        replica_expect_work(first, 100);
    EXPECT(fixture.sent[2][ENVELOPE_BEAT].count == 2 * 2);
    sleep_ms(4 * FIXTURE_TICK_MS);
    EXPECT(host_peer(third, 2)->busy_until_ns <= skein_now_ns());
    wire_put_raw(&out, (const uint8_t[]){ENVELOPE_BEAT, 0xff, 0xff}, 3);
    fixture_inject(cluster, 2, 3, &out);
    sleep_ms(1);
    EXPECT_IN((host_peer(third, 2)->busy_until_ns - skein_now_ns()) / MS_NS, 29990, 30000);
    /* A host that stops leaves the others on its shard. */
    test_cut(cluster, 2);
    EXPECT(list_is_empty(&first->host->busy.ring));
}

/* Only a voter's shortage counts, whichever place it has among the members. */
REPLICA_SCENARIO(shortage_of_learners, 2)
{
    uint32_t node = 0;
    fixture_start_led_by(cluster, 2);
    report_shortage(fixture_replica(cluster, 1), 1);
    sleep_ms(FIXTURE_TICK_MS + 1);
    EXPECT(peer_shortage(fixture_replica(cluster, 2), &node) == 1 && node == 1);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(1));
    EXPECT(peer_shortage(fixture_replica(cluster, 2), &node) == 0);
}

static bool
has_rejoined(struct test_cluster *cluster, uint64_t node)
{
    const struct replica *replica = fixture_replica(cluster, (uint32_t)node);
    return replica->raft && raft_config_find(&replica->config, replica->host->raft_id) >= 0;
}

/* A learner that comes back with an empty disk stays a learner. */
REPLICA_SCENARIO(learner_is_emptied, 3)
{
    fixture_start_led_by(cluster, 2);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(1));
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    /* A witness cannot take its place. */
    struct replica_options options = fixture_options(cluster, 1);
    options.witness = true;
    EXPECT(fixture_open(cluster, &options) == 0);
    sleep_ms(3000);
    EXPECT(logged_count("removing a node's former replica") == 0);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    fixture_start(cluster, 1);
    EXPECT_IN(fixture_await(cluster, has_rejoined, 1), 0, 3000);
    sleep_ms(1000);
    const struct replica *leader = fixture_replica(cluster, 2);
    EXPECT(leader->config.count == 3 && replica_assignment(leader, 1).roles == RAFT_LEARNER);
}

/* A removed node stays while a leader still counts on it. */
REPLICA_SCENARIO(removed_but_addressed, 2)
{
    fixture_start_led_by(cluster, 1);
    fixture_replica(cluster, 2)->removal.stop_ns = skein_deadline_in(FIXTURE_TIMEOUT_MS * MS_NS);
    sleep_ms(3 * FIXTURE_TIMEOUT_MS);
    EXPECT(!fixture_has_failed(cluster, 2));
    fixture_mute(1);
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 2), FIXTURE_TIMEOUT_MS - FIXTURE_TICK_MS,
              FIXTURE_TIMEOUT_MS + 2 * FIXTURE_TICK_MS);
}

/* Members that ask to be admitted with the disks that are listed have lost nothing. */
REPLICA_SCENARIO(listed_disks_are_not_lost, 3)
{
    char text[128];
    fixture_start_led_by(cluster, 1);
    test_cut(cluster, 2);
    test_cut(cluster, 3);
    sleep_ms(5 * FIXTURE_TIMEOUT_MS);
    struct replica *replica = fixture_replica(cluster, 1);
    for (uint64_t is_new = 0; is_new <= 1; is_new++) {
        for (uint32_t i = 1; i < 3; i++)
            lost_quorum_note(replica->host, replica->config.ids[i] + is_new);
        lost_quorum_text(replica, text, sizeof text);
        EXPECT(strcmp(text, is_new ? "the former disks of nodes 2 3" : "") == 0);
    }
}

static bool
starves_the_first(uint32_t from, uint32_t to, struct bytes message)
{
    return to != 1 || fixture_raft_count(message, RAFT_APPEND) == 0;
}

/* The member with the lowest number must answer and catch up like any other. */
REPLICA_SCENARIO(first_member_counts, 3)
{
    const struct replica_change demote = test_change_of(cluster, REPLICA_DEMOTE, TEST_NODES(3));
    const struct replica_change promote = test_change_of(cluster, REPLICA_PROMOTE, TEST_NODES(1));
    uint64_t id;
    fixture_start_led_by(cluster, 2);
    struct replica *leader = fixture_replica(cluster, 2);
    fixture_mute(1);
    sleep_ms(2 * FIXTURE_TIMEOUT_MS);
    EXPECT(replica_change_begin(leader, &demote, &id, fixture_why) == -SKEIN_EREFUSED);
    EXPECT_HAS(fixture_why, "(silent: node 1)");
    fixture.passes = starves_the_first;
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(1));
    (void)test_begin(cluster, 2, &promote);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    EXPECT_HAS(leader->change.status.note, "node 1 is catching up");
}

static bool
starves_the_second_group(uint32_t from, uint32_t to, struct bytes message)
{
    struct envelope_rafts items;
    struct bytes body;
    uint32_t group = 0;
    if (fixture_raft_count(message, RAFT_APPEND) > 0 && envelope_open_raft(&items, message) == 0)
        while (group == 0 && envelope_next_raft(&items, &group, &body) == 0)
            continue;
    return group == 0;
}

/* The first group keeps it for as long as it votes in another. */
REPLICA_SCENARIO(first_member_leaves_last, 3)
{
    const struct replica_change remove = test_change_of(cluster, REPLICA_REMOVE, TEST_NODES(1));
    cluster->group_count = 2;
    cluster->ranks[0] = cluster->ranks[2] = REPLICA_RANK_MAX;
    fixture_start_all(cluster);
    sleep_ms(3000);
    fixture.passes = starves_the_second_group;
    (void)test_begin(cluster, 2, &remove);
    sleep_ms(5 * FIXTURE_TIMEOUT_MS);
    EXPECT(replica_assignment(fixture_replica(cluster, 2), 1).roles == RAFT_LEARNER);
    EXPECT_HAS(fixture_replica(cluster, 2)->change.status.note, "waits for group 1");
}

static bool
is_no_bootstrap(uint32_t from, uint32_t to, struct bytes message)
{
    return message.data[0] != ENVELOPE_BOOTSTRAP;
}

/* A second disk of a node is not admitted while the first one answers. */
REPLICA_SCENARIO(listed_disk_answers, 3)
{
    struct bootstrap_message message;
    fixture_start_led_by(cluster, 2);
    bootstrap_compose(&fixture_replica(cluster, 1)->host->bootstrap, 2, true, &message);
    message.state = BOOTSTRAP_JOINING;
    message.incarnation ^= 2;
    fixture.passes = is_no_bootstrap;
    /* The first message gets a challenge, and the second answers it. */
    for (uint32_t i = 0; i < 2; i++, sleep_ms(3)) {
        struct wire_writer out = {0};
        message.echo = fixture_replica(cluster, 2)->host->bootstrap.peers[0].challenge;
        wire_put_u8(&out, ENVELOPE_BOOTSTRAP);
        bootstrap_encode(&out, &message);
        fixture_inject(cluster, 1, 2, &out);
    }
    sleep_ms(FIXTURE_TIMEOUT_MS);
    EXPECT(host_peer(fixture_replica(cluster, 2)->host, 1)->applied_ns > 0);
    EXPECT(logged_count("removing a node's former replica") == 0);
}

/* A leader that is forced to leave does not wait for an heir that is silent. */
REPLICA_SCENARIO(no_heir_answers, 3)
{
    struct replica_change change = test_change_of(cluster, REPLICA_SET, TEST_NODES(3));
    change.force = true;
    fixture_start_led_by(cluster, 1);
    fixture_mute(3);
    sleep_ms(2 * FIXTURE_TIMEOUT_MS);
    (void)test_begin(cluster, 1, &change);
    sleep_ms(3 * FIXTURE_TICK_MS);
    EXPECT(raft_config_joint(&fixture_replica(cluster, 1)->config));
}
