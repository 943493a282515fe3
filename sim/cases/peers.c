/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: what nodes tell each other beside Raft has its effect in time, and costs no more messages
 * than it needs: status, beats, notices of long work, and claims of another cluster.
 */
#include "sim/cases/cases.h"

#include "replica/control.h"
#include "replica/peer/claim.h"
#include "replica/reconfig/steer.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/snapshot/backup.h"

static uint64_t
term_of(struct test_cluster *cluster, uint32_t node)
{
    return test_status(cluster, node).raft.hard_state.term;
}

static bool
another_leads(struct test_cluster *cluster, uint64_t node)
{
    return case_leads(cluster, node % 3 + 1) || case_leads(cluster, (node + 1) % 3 + 1);
}

/* Each is counted once, and disturbs nothing. */
static void
malformed_messages(struct test_cluster *cluster)
{
    static const uint8_t kinds[] = {ENVELOPE_RAFT,      ENVELOPE_SNAP_CHUNK, ENVELOPE_SNAP_ACK,
                                    ENVELOPE_BOOTSTRAP, ENVELOPE_RECOVERED,  ENVELOPE_STATUS_MSG,
                                    ENVELOPE_FORWARD,   CASE_KIND_COUNT,     0};
    uint32_t leader = case_start_all(cluster), node = leader % 3 + 1, third = node % 3 + 1;
    struct host *host = case_replica(cluster, node)->host;
    struct raft_message beat = {.type = RAFT_HEARTBEAT,
                                .from = case_replica(cluster, leader)->host->raft_id,
                                .to = host->raft_id,
                                .term = 99};
    struct wire_writer out = {0};
    case_inject(cluster, leader, node, &out);
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++) {
        wire_put_u8(&out, kinds[i]);
        case_inject(cluster, leader, node, &out);
        case_sleep(1);
        CASE_IN(test_status(cluster, node).undecodable_dropped, i + 1, i + 1);
    }
    /* A group that does not exist, the wrong sender, another cluster, and an unknown type. */
    for (uint32_t i = 0; i < 4; i++) {
        envelope_begin_raft(&out, host->identity.map.cluster);
        envelope_add_raft(&out, i == 0, &beat);
        out.data[1] ^= i == 2;
        out.data[ENVELOPE_RAFT_FIRST_BYTES] |= i == 3 ? 0x7f : 0;
        case_inject(cluster, i == 1 ? third : leader, node, &out);
    }
    /* For another disk of this node. */
    beat.to ^= 2;
    for (uint32_t i = 0; i < 3; i++) {
        envelope_begin_raft(&out, host->identity.map.cluster);
        envelope_add_raft(&out, 0, &beat);
        case_inject(cluster, leader, node, &out);
    }
    case_sleep(2000);
    struct replica_status status = test_status(cluster, node);
    skein_assert(status.undecodable_dropped == BASE_COUNT_OF(kinds) + 2);
    skein_assert(status.forged_dropped == 1 && status.raft.hard_state.term < 99);
    skein_assert(test_log_count("messages for another disk") == 1);
    skein_assert(test_write(cluster, node, 1) == 0);
}

/* It holds 128 MiB. */
static void
full_inbox(struct test_cluster *cluster)
{
    const size_t bytes = 1 << 20, room = 128;
    case_start_all(cluster);
    struct host *host = case_replica(cluster, 1)->host;
    struct bytes_buf *buf = bytes_try_new(bytes);
    buf->data[0] = CASE_KIND_COUNT;
    struct bytes message = bytes_of(buf, bytes);
    for (uint64_t time = 1; time <= 2; time++) {
        for (size_t i = 0; i < 2 * room; i++)
            host->handler.on_message(host, 2, message);
        case_sleep(1);
        struct replica_status status = test_status(cluster, 1);
        CASE_IN(status.inbox_dropped, time * room, time * (room + 1));
        skein_assert(status.inbox_dropped + status.undecodable_dropped == time * 2 * room);
    }
    bytes_unref(&message);
}

static bool
is_reported_down(struct test_cluster *cluster, uint64_t node)
{
    struct replica_node nodes[REPLICA_NODES_MAX + 1];
    skein_assert(replica_nodes(case_replica(cluster, 1), nodes) == 3);
    skein_assert(nodes[0].node == 1 && nodes[0].is_up && nodes[node - 1].node == node);
    return !nodes[node - 1].is_up;
}

/* Once a second to each peer, and at the next tick when there is news. */
static void
status_messages(struct test_cluster *cluster)
{
    char text[REPLICA_HOST_BYTES + 8];
    uint32_t node = 0;
    case_start_all(cluster);
    struct replica *first = case_replica(cluster, 1), *second = case_replica(cluster, 2);
    uint64_t before = case_state.sent[2][ENVELOPE_STATUS_MSG].count;
    case_sleep(5000);
    CASE_IN(case_state.sent[2][ENVELOPE_STATUS_MSG].count - before, 8, 10);
    skein_assert(case_state.sent[2][ENVELOPE_BEAT].count == 0);
    before = case_state.sent[2][ENVELOPE_BOOTSTRAP].count;
    skein_assert(replica_client_format(first, 2, text)[0] == '\0');
    replica_advertise(second, &cluster->peers[1].addr);
    case_sleep(CASE_TICK_MS + 1);
    CASE_HAS(replica_client_format(first, 2, text), "127.0.0.1:7102");
    replica_advertise_host(second, "two");
    case_sleep(CASE_TICK_MS + 1);
    CASE_HAS(replica_client_format(first, 2, text), "two:7102");
    CASE_HAS(replica_client_format(second, 2, text), "two:7102");
    skein_assert(replica_client_format(first, 9, text)[0] == '\0');
    for (uint8_t shortage = 0; shortage < 3; shortage++) {
        replica_report_shortage(second, shortage);
        case_sleep(CASE_TICK_MS + 1);
        skein_assert(replica_peer_shortage(first, &node) == shortage && (node == 2 || !shortage));
    }
    skein_assert(case_state.sent[2][ENVELOPE_BOOTSTRAP].count == before);
    test_cut(cluster, 2);
    CASE_IN(case_await(cluster, is_reported_down, 2), 4900, 5050);
    skein_assert(replica_peer_shortage(first, &node) == 0 && !is_reported_down(cluster, 3));
    /* A new process is answered at once, and not in its turn. */
    case_start(cluster, 2);
    while (is_reported_down(cluster, 2))
        case_sleep(1);
    case_sleep(2);
    skein_assert(host_peer(case_replica(cluster, 2)->host, 1)->has_status_msg);
}

/* Sleeping groups cost three beats in an election timeout, and elect when the beats stay away. */
static void
beats(struct test_cluster *cluster)
{
    cluster->quiesce_ticks = 2;
    uint32_t leader = case_start_all(cluster);
    memset(case_state.sent, 0, sizeof case_state.sent);
    uint64_t turns = case_state.host->turns, term = term_of(cluster, leader);
    case_sleep(3000);
    for (uint32_t node = 1; node <= 3; node++) {
        CASE_IN(case_state.sent[node][ENVELOPE_BEAT].count, 2 * 40, 2 * 52);
        skein_assert(case_state.sent[node][ENVELOPE_RAFT].count == 0);
        skein_assert(!case_replica(cluster, node)->awake);
    }
    CASE_IN(case_state.host->turns - turns, 1, 1500);
    /* Raft's own messages take the place of beats. */
    memset(case_state.sent, 0, sizeof case_state.sent);
    for (uint32_t id = 0; id < 30; id++, case_sleep(10))
        skein_assert(test_write(cluster, leader, id) == 0);
    CASE_IN(case_state.sent[leader][ENVELOPE_BEAT].count, 0, 2);
    case_sleep(500);
    skein_assert(term_of(cluster, leader) == term);
    case_mute(leader);
    CASE_IN(case_await(cluster, another_leads, leader), CASE_TIMEOUT_MS, 8 * CASE_TIMEOUT_MS);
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
    skein_assert(control_figures(case_replica(cluster, (uint32_t)node)).leader == leader);
    return leader == 0;
}

static bool
reaches_only_voters(uint32_t from, uint32_t to, struct bytes message)
{
    return to < 3;
}

/* A witness and a learner never stand for election, and still notice that they are cut off. */
static void
forget_silent_leader(struct test_cluster *cluster)
{
    case_state.tune = tune_third_is_witness;
    case_start_led_by(cluster, 1);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(4));
    for (uint32_t i = 0; i < 100; i++, case_sleep(10))
        skein_assert(!names_no_leader(cluster, 3) && !names_no_leader(cluster, 4));
    case_state.passes = reaches_only_voters;
    CASE_IN(case_await(cluster, names_no_leader, 3), CASE_TIMEOUT_MS / 2, 2 * CASE_TIMEOUT_MS + 5);
    CASE_IN(case_await(cluster, names_no_leader, 4), 0, CASE_TIMEOUT_MS / 2);
    case_state.passes = NULL;
    case_sleep(CASE_TIMEOUT_MS);
    skein_assert(!names_no_leader(cluster, 3) && !names_no_leader(cluster, 4));
    /* A leader that has announced long work is still the leader. */
    replica_expect_work(case_replica(cluster, 1), 200);
    case_mute(1);
    case_sleep(2000);
    skein_assert(test_status(cluster, 3).leader_node == 1);
}

static void
forget_sleeping_leader(struct test_cluster *cluster)
{
    cluster->quiesce_ticks = 2;
    forget_silent_leader(cluster);
}

/* The peers wait for ten times the estimate and an election timeout, and no longer. */
static void
busy_leader(struct test_cluster *cluster)
{
    uint32_t leader = case_start_all(cluster);
    struct replica *replica = case_replica(cluster, leader);
    const struct case_traffic *notices = &case_state.sent[leader][ENVELOPE_BEAT];
    replica_expect_work(replica, CASE_TIMEOUT_MS / 4);
    case_sleep(2 * CASE_TICK_MS);
    skein_assert(notices->count == 0);
    /* Short pieces of one round add up. */
    replica_expect_work(replica, CASE_TIMEOUT_MS / 4);
    replica_expect_work(replica, CASE_TIMEOUT_MS / 4);
    replica_expect_work(replica, CASE_TIMEOUT_MS / 4);
    skein_assert(notices->count == 2);
    const struct peer *known = host_peer(case_replica(cluster, leader % 3 + 1)->host, leader);
    CASE_IN((known->busy_until_ns - skein_now_ns()) / SIM_MS, 690, 700);
    case_sleep(5 * CASE_TICK_MS);
    skein_assert(notices->count == 4 && known->busy_until_ns <= skein_now_ns());
    case_sleep(1000);
    skein_assert(notices->count == 4);
    replica_expect_work(replica, 200);
    case_mute(leader);
    CASE_IN(case_await(cluster, another_leads, leader), 2200, 2200 + 6 * CASE_TIMEOUT_MS);
}

static void
busy_follower(struct test_cluster *cluster)
{
    uint32_t leader = case_start_all(cluster), follower = 3 - leader;
    replica_expect_work(case_replica(cluster, follower), 100);
    case_mute(follower);
    case_sleep(1200);
    skein_assert(case_leads(cluster, leader));
    case_sleep(2 * CASE_TIMEOUT_MS + CASE_TICK_MS);
    skein_assert(!case_leads(cluster, leader));
    /* No notice is longer than half a minute, and a broken connection ends it. */
    case_mute(0);
    replica_expect_work(case_replica(cluster, follower), UINT64_MAX);
    const struct peer *known = host_peer(case_replica(cluster, leader)->host, follower);
    CASE_IN((known->busy_until_ns - skein_now_ns()) / SIM_MS, 29900, 30000);
    case_mute(follower);
    test_cut(cluster, follower);
    case_sleep(CASE_TICK_MS);
    skein_assert(known->busy_until_ns == 0 && known->edition.log == 0);
    skein_assert(!known->takes_timing && !known->takes_pieces && !known->lost);
}

/* ---- two clusters of one name ---- */

static void
found_alone(uint32_t node)
{
    const struct backup_restore restore = {NULL, case_path(node, ""), "test", node};
    skein_assert(backup_found_empty(&restore, 1, case_why) == 0);
    CASE_DURABLE(case_path(node, ""));
    case_sleep(10);
}

static uint64_t
time_write(struct test_cluster *cluster, uint32_t node)
{
    uint64_t begun_ms = case_now_ms();
    skein_assert(test_write(cluster, node, 1) == 0);
    return case_now_ms() - begun_ms;
}

/* A restored node asks its peers for two seconds, or until all have shown that they are new. */
static void
restored_asks_first(struct test_cluster *cluster)
{
    found_alone(1);
    case_start(cluster, 1);
    CASE_IN(time_write(cluster, 1), 1950, 2000 + CASE_TICK_MS + 5);
    test_stop(cluster, 1);
    case_start(cluster, 2);
    case_start(cluster, 3);
    case_start(cluster, 1);
    CASE_IN(time_write(cluster, 1), 0, 1500);
    skein_assert(test_log_count("another cluster") == 0);
}

static bool
is_no_status(uint32_t from, uint32_t to, struct bytes message)
{
    return message.data[0] != ENVELOPE_STATUS_MSG;
}

/* The one that is still asking ends, also if the other is too old to make claims. */
static void
restored_twice(struct test_cluster *cluster)
{
    case_state.passes = is_no_status;
    found_alone(1);
    found_alone(2);
    case_start(cluster, 1);
    (void)time_write(cluster, 1);
    case_start(cluster, 2);
    skein_assert(test_write(cluster, 2, 1) == -SKEIN_ECLOSED);
    skein_assert(case_has_failed(cluster, 2) && !case_has_failed(cluster, 1));
    CASE_HAS(case_why,
             "is a cluster of its own, as after a restore, and node 1 belongs to another");
    CASE_IN(test_log_count("a peer belongs to another cluster"), 1, 2);
}

/* A cluster yields only to an older one that serves, and then stays down. */
static void
younger_yields(struct test_cluster *cluster)
{
    found_alone(2);
    case_start(cluster, 2);
    (void)time_write(cluster, 2);
    struct replica *younger = case_replica(cluster, 2);
    struct link_claim claim, own;
    replica_claim(younger, &own);
    skein_assert(own.serves && !own.yields && replica_foreign_cluster_node(younger) == 0);
    claim = own;
    claim.cluster[0] ^= 1;
    claim.cluster[12]--; /* a minute earlier */
    claim.serves = false;
    replica_on_claim(younger, 1, &own);
    for (uint32_t second = 0; second < 12; second++, case_sleep(1000))
        replica_on_claim(younger, 1, &claim);
    skein_assert(!replica_yields(younger) && replica_foreign_cluster_node(younger) == 1);
    skein_assert(test_log_count("met another cluster") == 2);
    case_sleep(9100);
    skein_assert(replica_foreign_cluster_node(younger) == 0);

    claim.serves = true;
    replica_on_claim(younger, 1, &claim);
    replica_on_claim(younger, 1, &claim);
    replica_claim(younger, &own);
    skein_assert(replica_yields(younger) && own.yields && !own.serves);
    case_sleep(5);
    skein_assert(test_exists(case_path(2, "yielded")) && test_log_count("is the younger") == 1);
    CASE_IN(case_await(cluster, case_has_failed, 2), 1450, 1550);
    test_stop(cluster, 2);
    for (uint32_t time = 0; time < 2; time++) {
        skein_assert(case_try_start(cluster, 2) == -SKEIN_EIDENTITY);
        CASE_HAS(case_why, "/test/2: its cluster has met an older cluster");
        test_flip(case_path(2, "yielded"), 21 + time); /* damage lifts nothing */
    }
    test_remove(case_path(2, "yielded"));
    case_start(cluster, 2);
}

/* One member's word is enough for all. */
static void
all_members_yield(struct test_cluster *cluster)
{
    struct link_claim claim;
    case_start_all(cluster);
    replica_claim(case_replica(cluster, 1), &claim);
    claim.cluster[12]--;
    case_break(BACKEND_WRITE, "/3/yielded", -ENOSPC);
    replica_on_claim(case_replica(cluster, 1), 9, &claim);
    case_sleep(1500 + 3 * CASE_TICK_MS);
    for (uint32_t node = 1; node <= 3; node++)
        skein_assert(case_has_failed(cluster, node));
    skein_assert(test_log_count("cannot write the file yielded") == 1);
}

/* Members that have a leader go on when a recovered node calls, and say so once. */
static void
recovered_beside(struct test_cluster *cluster)
{
    const struct rescue_options options = {"/test/3", &test_machine_ops, cluster, true};
    struct rescue_report report;
    case_start_all(cluster);
    test_stop(cluster, 3);
    skein_assert(rescue_run(&options, &report, case_why) == 0);
    rescue_report_deinit(&report);
    (void)test_leader(cluster);
    struct wire_writer out = {0};
    for (uint32_t i = 0; i < 3; i++) {
        envelope_put_recovered(&out, report.cluster, report.new_cluster);
        case_inject(cluster, 3, 2, &out);
    }
    case_sleep(1);
    skein_assert(test_log_count("was recovered elsewhere, and serves here") == 1);
    skein_assert(!case_has_failed(cluster, 2));
}

static void
majority_lost(struct test_cluster *cluster)
{
    case_start_all(cluster);
    test_cut(cluster, 2);
    test_cut(cluster, 3);
    test_empty(cluster, 2);
    test_empty(cluster, 3);
    case_sleep(1000);
    case_start(cluster, 2);
    case_sleep(3000);
    skein_assert(test_status(cluster, 1).waiting_for[0] == '\0');
    case_start(cluster, 3);
    case_sleep(3000);
    skein_assert(strcmp(test_status(cluster, 1).waiting_for, "the former disks of nodes 2 3") == 0);
    skein_assert(test_log_count("a majority of the voters has lost its disks") == 1);
    skein_assert(test_status(cluster, 3).phase == REPLICA_JOINING);
    /* They ask twice a second. */
    uint64_t before = case_state.sent[3][ENVELOPE_BOOTSTRAP].count;
    test_cut(cluster, 2);
    case_sleep(3100);
    CASE_IN(case_state.sent[3][ENVELOPE_BOOTSTRAP].count - before, 10, 24);
    skein_assert(test_status(cluster, 1).waiting_for[0] == '\0');
}

static bool
all_are_running(struct test_cluster *cluster, uint64_t arg)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        if (replica_phase(case_replica(cluster, node)) != REPLICA_RUNNING)
            return false;
    return true;
}

static bool
is_bootstrapped(struct test_cluster *cluster, uint64_t node)
{
    return case_replica(cluster, (uint32_t)node)->raft != NULL;
}

/* The founders hear of the decision at once. An emptied node is admitted in two steps, and notes
 * that once. */
static void
founding_and_joining(struct test_cluster *cluster)
{
    struct identity identity;
    for (uint32_t node = 1; node <= 3; node++)
        case_start(cluster, node);
    case_await(cluster, is_bootstrapped, 1);
    CASE_IN(case_await(cluster, all_are_running, 0), 0, 20);
    uint32_t leader = case_start_all(cluster), node = leader % 3 + 1;
    CASE_IN(case_replica(cluster, node)->leader_changes, 1, 12);
    test_stop(cluster, node);
    test_empty(cluster, node);
    case_sleep(1000);
    case_start(cluster, node);
    case_await(cluster, is_bootstrapped, node);
    CASE_IN(case_await(cluster, all_are_running, 0), 0, 2 * 500 + 4 * CASE_TICK_MS);
    case_sleep(100);
    skein_assert(test_log_count("old disk out") == 1 && test_log_count("new disk in") == 1);
    skein_assert(identity_read(case_path(node, ""), &identity, case_why) == 0);
    skein_assert(identity.let_in_index == case_replica(cluster, leader)->applied_index);
    case_break(BACKEND_WRITE, "identity", -EIO);
    uint64_t asked_count = case_state.sent[node][ENVELOPE_BOOTSTRAP].count;
    case_sleep(2000);
    skein_assert(case_state.sent[node][ENVELOPE_BOOTSTRAP].count == asked_count);
    skein_assert(test_log_count("identity cannot be written") == 0);
}

static void
other_list(struct test_cluster *cluster)
{
    case_start(cluster, 1);
    struct replica_options options = case_options(cluster, 2);
    options.peer_count = 2;
    skein_assert(case_open(cluster, &options) == 0);
    case_sleep(1000);
    skein_assert(test_log_count("configured differently") > 0 && !is_bootstrapped(cluster, 1));
}

/* Of two that serve and whose ids have no time, the higher node ends, after six seconds. */
static void
foreign_clusters_without_age(struct test_cluster *cluster)
{
    struct bootstrap_message message = {.state = BOOTSTRAP_MEMBER, .map.cluster = {1}};
    struct identity identity;
    found_alone(2);
    skein_assert(identity_read(case_path(2, ""), &identity, case_why) == 0);
    memset(identity.map.cluster, 2, sizeof identity.map.cluster);
    skein_assert(identity_write(case_path(2, ""), &identity) == 0);
    case_start(cluster, 2);
    case_sleep(10000);
    struct host *host = case_replica(cluster, 2)->host;
    for (uint32_t i = 0; i < 20; i++, case_sleep(500))
        foreign_cluster_on_message(host, 3, &message);
    skein_assert(test_log_count("a peer belongs to another cluster") == 1);
    case_sleep(3000);
    uint64_t begun_ms = case_now_ms();
    for (; !case_has_failed(cluster, 2) && case_now_ms() - begun_ms < 10000; case_sleep(500))
        foreign_cluster_on_message(host, 1, &message);
    CASE_IN(case_now_ms() - begun_ms, 6000, 7100);
    skein_assert(test_log_count("a peer belongs to another cluster") == 2);
}

/* The wait ends with the last peer that shows itself to be new. */
static void
peers_are_harmless(struct test_cluster *cluster)
{
    const struct bootstrap_message uninitialized = {.state = BOOTSTRAP_UNINITIALIZED};
    found_alone(1);
    case_start(cluster, 1);
    struct host *host = case_replica(cluster, 1)->host;
    for (uint32_t node = 2; node <= 3; node++) {
        skein_assert(foreign_cluster_holds_requests(host, skein_now_ns()));
        foreign_cluster_on_message(host, node, &uninitialized);
    }
    skein_assert(!foreign_cluster_holds_requests(host, skein_now_ns()));
}

/* Nodes on one shard are silent together, so each warns its own peers. */
static void
busy_shard(struct test_cluster *cluster)
{
    struct wire_writer out = {0};
    case_start_led_by(cluster, 1);
    struct replica *first = case_replica(cluster, 1), *second = case_replica(cluster, 2);
    struct host *third = case_replica(cluster, 3)->host;
    replica_share_shard(first, first);
    replica_share_shard(second, first);
    replica_share_shard(second, case_replica(cluster, 3));
    replica_expect_work(first, 100);
    for (uint32_t node = 1; node <= 2; node++)
        CASE_IN((host_peer(third, node)->busy_until_ns - skein_now_ns()) / SIM_MS, 1190, 1200);
    skein_assert(case_state.sent[3][ENVELOPE_BEAT].count == 0);
    /* The notice is renewed once a quarter of it has passed, and ends two ticks after the work. */
    for (uint32_t ms = 0; ms < 480; ms += CASE_TICK_MS, case_sleep(CASE_TICK_MS))
        replica_expect_work(first, 100);
    skein_assert(case_state.sent[2][ENVELOPE_BEAT].count == 2 * 2);
    case_sleep(4 * CASE_TICK_MS);
    skein_assert(host_peer(third, 2)->busy_until_ns <= skein_now_ns());
    wire_put_raw(&out, (const uint8_t[]){ENVELOPE_BEAT, 0xff, 0xff}, 3);
    case_inject(cluster, 2, 3, &out);
    case_sleep(1);
    CASE_IN((host_peer(third, 2)->busy_until_ns - skein_now_ns()) / SIM_MS, 29990, 30000);
    /* A host that stops leaves the others on its shard. */
    test_cut(cluster, 2);
    skein_assert(list_is_empty(&first->host->busy.ring));
}

/* Only a voter's shortage counts, whichever place it has among the members. */
static void
shortage_of_learners(struct test_cluster *cluster)
{
    uint32_t node = 0;
    case_start_led_by(cluster, 2);
    replica_report_shortage(case_replica(cluster, 1), 1);
    case_sleep(CASE_TICK_MS + 1);
    skein_assert(replica_peer_shortage(case_replica(cluster, 2), &node) == 1 && node == 1);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(1));
    skein_assert(replica_peer_shortage(case_replica(cluster, 2), &node) == 0);
}

static bool
has_rejoined(struct test_cluster *cluster, uint64_t node)
{
    const struct replica *replica = case_replica(cluster, (uint32_t)node);
    return replica->raft && raft_config_find(&replica->config, replica->host->raft_id) >= 0;
}

/* A learner that comes back with an empty disk stays a learner. */
static void
learner_is_emptied(struct test_cluster *cluster)
{
    case_start_led_by(cluster, 2);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(1));
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    /* A witness cannot take its place. */
    struct replica_options options = case_options(cluster, 1);
    options.witness = true;
    skein_assert(case_open(cluster, &options) == 0);
    case_sleep(3000);
    skein_assert(test_log_count("old disk out") == 0);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    case_start(cluster, 1);
    CASE_IN(case_await(cluster, has_rejoined, 1), 0, 3000);
    case_sleep(1000);
    const struct replica *leader = case_replica(cluster, 2);
    skein_assert(leader->config.count == 3 && replica_assignment(leader, 1).roles == RAFT_LEARNER);
}

/* A removed node stays while a leader still counts on it. */
static void
removed_but_addressed(struct test_cluster *cluster)
{
    case_start_led_by(cluster, 1);
    case_replica(cluster, 2)->removal.stop_ns = skein_deadline_in(CASE_TIMEOUT_MS * SIM_MS);
    case_sleep(3 * CASE_TIMEOUT_MS);
    skein_assert(!case_has_failed(cluster, 2));
    case_mute(1);
    CASE_IN(case_await(cluster, case_has_failed, 2), CASE_TIMEOUT_MS - CASE_TICK_MS,
            CASE_TIMEOUT_MS + 2 * CASE_TICK_MS);
}

/* Members that ask to be admitted with the disks that are listed have lost nothing. */
static void
listed_disks_are_not_lost(struct test_cluster *cluster)
{
    char text[128];
    case_start_led_by(cluster, 1);
    test_cut(cluster, 2);
    test_cut(cluster, 3);
    case_sleep(5 * CASE_TIMEOUT_MS);
    struct replica *replica = case_replica(cluster, 1);
    for (uint64_t is_new = 0; is_new <= 1; is_new++) {
        for (uint32_t i = 1; i < 3; i++)
            lost_quorum_note(replica->host, replica->config.ids[i] + is_new);
        lost_quorum_text(replica, text, sizeof text);
        skein_assert(strcmp(text, is_new ? "the former disks of nodes 2 3" : "") == 0);
    }
}

static bool
starves_the_first(uint32_t from, uint32_t to, struct bytes message)
{
    return to != 1 || case_raft_count(message, RAFT_APPEND) == 0;
}

/* The member with the lowest number must answer and catch up like any other. */
static void
first_member_counts(struct test_cluster *cluster)
{
    const struct replica_change demote = test_change_of(cluster, REPLICA_DEMOTE, TEST_NODES(3));
    const struct replica_change promote = test_change_of(cluster, REPLICA_PROMOTE, TEST_NODES(1));
    uint64_t id;
    case_start_led_by(cluster, 2);
    struct replica *leader = case_replica(cluster, 2);
    case_mute(1);
    case_sleep(2 * CASE_TIMEOUT_MS);
    skein_assert(replica_change_begin(leader, &demote, &id, case_why) == -SKEIN_EREFUSED);
    CASE_HAS(case_why, "(silent: node 1)");
    case_state.passes = starves_the_first;
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(1));
    (void)test_begin(cluster, 2, &promote);
    case_sleep(CASE_TIMEOUT_MS);
    CASE_HAS(leader->change.status.note, "node 1 catches up");
}

static bool
starves_the_second_group(uint32_t from, uint32_t to, struct bytes message)
{
    struct envelope_rafts items;
    struct bytes body;
    uint32_t group = 0;
    if (case_raft_count(message, RAFT_APPEND) > 0 && envelope_open_raft(&items, message) == 0)
        while (group == 0 && envelope_next_raft(&items, &group, &body) == 0)
            continue;
    return group == 0;
}

/* The first group keeps it for as long as it votes in another. */
static void
first_member_leaves_last(struct test_cluster *cluster)
{
    const struct replica_change remove = test_change_of(cluster, REPLICA_REMOVE, TEST_NODES(1));
    cluster->group_count = 2;
    cluster->ranks[0] = cluster->ranks[2] = REPLICA_RANK_MAX;
    case_start_all(cluster);
    case_sleep(3000);
    case_state.passes = starves_the_second_group;
    (void)test_begin(cluster, 2, &remove);
    case_sleep(5 * CASE_TIMEOUT_MS);
    skein_assert(replica_assignment(case_replica(cluster, 2), 1).roles == RAFT_LEARNER);
    CASE_HAS(case_replica(cluster, 2)->change.status.note, "waits for group 1");
}

static bool
is_no_bootstrap(uint32_t from, uint32_t to, struct bytes message)
{
    return message.data[0] != ENVELOPE_BOOTSTRAP;
}

/* A second disk of a node is not admitted while the first one answers. */
static void
listed_disk_answers(struct test_cluster *cluster)
{
    struct bootstrap_message message;
    case_start_led_by(cluster, 2);
    bootstrap_compose(&case_replica(cluster, 1)->host->bootstrap, 2, true, &message);
    message.state = BOOTSTRAP_JOINING;
    message.incarnation ^= 2;
    case_state.passes = is_no_bootstrap;
    /* The first message gets a challenge, and the second answers it. */
    for (uint32_t i = 0; i < 2; i++, case_sleep(3)) {
        struct wire_writer out = {0};
        message.echo = case_replica(cluster, 2)->host->bootstrap.peers[0].challenge;
        wire_put_u8(&out, ENVELOPE_BOOTSTRAP);
        bootstrap_encode(&out, &message);
        case_inject(cluster, 1, 2, &out);
    }
    case_sleep(CASE_TIMEOUT_MS);
    skein_assert(host_peer(case_replica(cluster, 2)->host, 1)->applied_ns > 0);
    skein_assert(test_log_count("old disk out") == 0);
}

/* A leader that is forced to leave does not wait for an heir that is silent. */
static void
no_heir_answers(struct test_cluster *cluster)
{
    struct replica_change change = test_change_of(cluster, REPLICA_SET, TEST_NODES(3));
    change.force = true;
    case_start_led_by(cluster, 1);
    case_mute(3);
    case_sleep(2 * CASE_TIMEOUT_MS);
    (void)test_begin(cluster, 1, &change);
    case_sleep(3 * CASE_TICK_MS);
    skein_assert(raft_config_joint(&case_replica(cluster, 1)->config));
}

CASE(founding_and_joining, 3)
CASE(other_list, 3)
CASE(malformed_messages, 3)
CASE(full_inbox, 2)
CASE(status_messages, 3)
CASE(beats, 3)
CASE(forget_silent_leader, 4)
CASE(forget_sleeping_leader, 4)
CASE(busy_leader, 3)
CASE(busy_follower, 2)
CASE(restored_asks_first, 3)
CASE(restored_twice, 2)
CASE(younger_yields, 2)
CASE(all_members_yield, 3)
CASE(recovered_beside, 3)
CASE(majority_lost, 3)
CASE(foreign_clusters_without_age, 3)
CASE(peers_are_harmless, 3)
CASE(busy_shard, 3)
CASE(shortage_of_learners, 2)
CASE(learner_is_emptied, 3)
CASE(removed_but_addressed, 2)
CASE(listed_disks_are_not_lost, 3)
CASE(first_member_counts, 3)
CASE(first_member_leaves_last, 3)
CASE(listed_disk_answers, 3)
CASE(no_heir_answers, 3)

int
cases_peers(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_founding_and_joining),
                                       cmocka_unit_test(test_other_list),
                                       cmocka_unit_test(test_malformed_messages),
                                       cmocka_unit_test(test_full_inbox),
                                       cmocka_unit_test(test_status_messages),
                                       cmocka_unit_test(test_beats),
                                       cmocka_unit_test(test_forget_silent_leader),
                                       cmocka_unit_test(test_forget_sleeping_leader),
                                       cmocka_unit_test(test_busy_leader),
                                       cmocka_unit_test(test_busy_follower),
                                       cmocka_unit_test(test_restored_asks_first),
                                       cmocka_unit_test(test_restored_twice),
                                       cmocka_unit_test(test_younger_yields),
                                       cmocka_unit_test(test_all_members_yield),
                                       cmocka_unit_test(test_recovered_beside),
                                       cmocka_unit_test(test_majority_lost),
                                       cmocka_unit_test(test_foreign_clusters_without_age),
                                       cmocka_unit_test(test_peers_are_harmless),
                                       cmocka_unit_test(test_busy_shard),
                                       cmocka_unit_test(test_shortage_of_learners),
                                       cmocka_unit_test(test_learner_is_emptied),
                                       cmocka_unit_test(test_removed_but_addressed),
                                       cmocka_unit_test(test_listed_disks_are_not_lost),
                                       cmocka_unit_test(test_first_member_counts),
                                       cmocka_unit_test(test_first_member_leaves_last),
                                       cmocka_unit_test(test_listed_disk_answers),
                                       cmocka_unit_test(test_no_heir_answers)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
