/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: each step of a change of members waits for what it needs and says so, and a node remembers
 * peers, hints and the state of a change just as long as they count
 * (docs/design/membership.md).
 */
#include "tests/scenario/fixture/replicas.h"

#include "replica/reconfig/steer.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/replica.h"

#define LONELY_MS (10 * FIXTURE_TIMEOUT_MS)
#define LINGER_MS (4 * FIXTURE_TIMEOUT_MS)

static struct replica_change_status
status_of(struct test_cluster *cluster, uint32_t node)
{
    struct replica_change_status status;
    replica_change_status(fixture_replica(cluster, node), &status);
    return status;
}

static void
expect_state(struct test_cluster *cluster, enum replica_change_state state, const char *note)
{
    const struct replica_change_status status = status_of(cluster, 1);
    EXPECT_HAS(status.note, note);
    EXPECT(status.state == state);
}

/* On node 1. A node that the cluster does not have gets a port at which nobody listens. */
static int
begin(struct test_cluster *cluster, enum replica_change_kind kind, uint32_t count,
      const uint32_t *nodes)
{
    struct replica_change change = test_change_of(cluster, kind, count, nodes);
    uint64_t id;
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i] > cluster->count) {
            change.peers[i].addr = cluster->peers->addr;
            change.peers[i].addr.port = (uint16_t)(9000 + nodes[i] % 1000);
        }
    fixture_why[0] = '\0';
    return replica_change_begin(fixture_replica(cluster, 1), &change, &id, fixture_why);
}

#define BEGIN(kind, ...) EXPECT(begin(cluster, REPLICA_##kind, TEST_NODES(__VA_ARGS__)) == 0)
#define REFUSED(code, words, kind, ...)                                          \
    do {                                                                         \
        EXPECT(begin(cluster, REPLICA_##kind, TEST_NODES(__VA_ARGS__)) == code); \
        EXPECT_HAS(fixture_why, words);                                          \
    } while (0)

/* @wanted is like "1 2 L4", where L marks a learner. The change is forgotten before any step. */
static void
expect_target(struct test_cluster *cluster, const char *wanted)
{
    struct member_change *change = &fixture_replica(cluster, 1)->change;
    char text[128] = "";
    for (uint32_t i = 0, at = 0; i < change->target.count; i++)
        at += (uint32_t)snprintf(text + at, sizeof text - at, "%s%s%u", i ? " " : "",
                                 change->target_roles[i] == RAFT_LEARNER ? "L" : "",
                                 change->target.peers[i].node);
    EXPECT_HAS(text, wanted);
    EXPECT(strlen(text) == strlen(wanted));
    expect_state(cluster, REPLICA_CHANGE_RUNNING, "has begun");
    change->status.state = REPLICA_CHANGE_NONE;
}

/* An heir takes the role of the node that it replaces, unless it votes already. */
REPLICA_SCENARIO(targets, 3)
{
    struct replica_change none = {.kind = REPLICA_ADD}, all = {.kind = REPLICA_REMOVE};
    uint64_t id;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    EXPECT(replica_change_begin(leader, &none, &id, fixture_why) == -SKEIN_EINVALID);
    for (all.peer_count = 0; all.peer_count < REPLICA_NODES_MAX; all.peer_count++)
        all.peers[all.peer_count].node = 20 + all.peer_count;
    EXPECT(replica_change_begin(leader, &all, &id, fixture_why) == -SKEIN_ENOTFOUND);
    REFUSED(-SKEIN_ENOTFOUND, "node 65535 is not a member", REMOVE, 65535);
    REFUSED(-SKEIN_EINVALID, "no node's number: 65536", REMOVE, 65536);
    REFUSED(-SKEIN_EINVALID, "node 9 is named twice", ADD, 8, 9, 9);
    REFUSED(-SKEIN_ENOTFOUND, "node 9 is not a member", MOVE, 9);
    REFUSED(-SKEIN_EINVALID, "node 2 is a voter already", REPLACE, 1, 2);
    REFUSED(-SKEIN_EINVALID, "node 1 is a voter already", REPLACE, 2, 1);
    REFUSED(-SKEIN_EINVALID, "node 9 has that address already", ADD, 9, 1009);
    REFUSED(-SKEIN_EINVALID, "together would be more than 15", SET, 1, 2, 4, 5, 6, 7, 8, 9, 10, 11,
            12, 13, 14, 15, 16);
    REFUSED(-SKEIN_EINVALID, "no voter would be left", DEMOTE, 1, 2, 3);
    BEGIN(ADD_LEARNER, 9, 5, 2);
    expect_target(cluster, "1 L2 3 L5 L9");
    BEGIN(SET, 3, 9, 1);
    expect_target(cluster, "1 3 9");
    BEGIN(ADD, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15);
    expect_target(cluster, "1 2 3 4 5 6 7 8 9 10 11 12 13 14 15");
    for (uint32_t node = 1; node <= 3; node += 2) {
        uint8_t *role = &leader->config.roles[members_find(leader, node)];
        *role = RAFT_LEARNER;
        BEGIN(REPLACE, node, 9);
        expect_target(cluster, node == 1 ? "2 3 L9" : "1 2 L9");
        BEGIN(REPLACE, node, 4 - node);
        expect_target(cluster, node == 1 ? "2 3" : "1 2");
        *role = RAFT_VOTER | RAFT_OUTGOING;
        REFUSED(-SKEIN_EBUSY, "the cluster is still leaving a joint configuration", ADD, 9);
        *role = RAFT_VOTER;
    }
}

static uint32_t starved_node;

/* Heartbeats pass, so the node goes on answering. */
static bool
carries_no_entries(uint32_t from, uint32_t to, struct bytes message)
{
    return to != starved_node || message.data[0] != ENVELOPE_RAFT || message.count < 250;
}

static void
starve(uint32_t node)
{
    starved_node = node;
    fixture.passes = carries_no_entries;
}

/* It votes once it has got the leader's entries within an election timeout. Each entry that it gets
 * renews the patience of a minute. */
REPLICA_SCENARIO(learner_catches_up, 3)
{
    fixture_start_led_by(cluster, 1);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(3));
    struct replica *leader = fixture_replica(cluster, 1);
    starve(3);
    test_write_ids(cluster, 1, 0, 2);
    BEGIN(PROMOTE, 3);
    sleep_ms(4000);
    expect_state(cluster, REPLICA_CHANGE_RUNNING, "node 3 is catching up: ");
    REFUSED(-SKEIN_EBUSY, "in progress (node 3 is catching up", REMOVE, 2);

    /* It reaches the end of that round much too late, and lags again by then. */
    struct member_change *change = &leader->change;
    uint64_t first_round = change->round_index[2], moved_ns = change->moved_ns;
    EXPECT(first_round == leader->applied_index);
    fixture.passes = NULL;
    while (fixture_replica(cluster, 3)->applied_index < first_round)
        EXPECT(skein_sleep(skein_deadline_in(MS_NS / 10)) == 0);
    starve(3);
    test_write_ids(cluster, 1, 2, 3);
    sleep_ms(2 * FIXTURE_TICK_MS);
    expect_state(cluster, REPLICA_CHANGE_RUNNING, "node 3 is catching up: ");
    EXPECT(change->round_index[2] == first_round + 1 && change->moved_ns > moved_ns);
    EXPECT(change->round_begun_ns[2] > moved_ns);
    moved_ns = change->moved_ns;
    sleep_ms(2 * FIXTURE_TICK_MS);
    EXPECT(change->moved_ns == moved_ns);
    starve(0);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    expect_state(cluster, REPLICA_CHANGE_DONE, "the membership is as requested");
}

/* The heir is the voter with the longest log. One that must first be probed is waited for. */
REPLICA_SCENARIO(heirs, 5)
{
    fixture_start_led_by(cluster, 1);
    for (uint32_t behind = 2; behind <= 3; behind++) {
        starve(behind);
        test_write_ids(cluster, 1, 0, 1);
        BEGIN(REMOVE, 1, 4, 5);
        sleep_ms(2 * FIXTURE_TICK_MS);
        expect_state(cluster, REPLICA_CHANGE_FAILED,
                     behind == 2 ? "handed over to node 3" : "handed over to node 2");
        starve(0);
        sleep_ms(FIXTURE_TIMEOUT_MS);
        EXPECT(replica_transfer(fixture_replica(cluster, 5 - behind), 1, fixture_why) == 0);
        sleep_ms(FIXTURE_TIMEOUT_MS);
    }
    struct replica *leader = fixture_replica(cluster, 1);
    starve(2);
    test_write_ids(cluster, 1, 0, 1);
    leader->host->handler.on_lost(leader->host, 2);
    sleep_ms(FIXTURE_TICK_MS);
    BEGIN(SET, 2);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    expect_state(cluster, REPLICA_CHANGE_RUNNING, "waits for a voter that is up to date");
    starve(0);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    EXPECT(fixture_leads(cluster, 2));
}

/* A member that is named again keeps its key and its used ticket. An explicit role ends the
 * promotion that its ticket promised. */
REPLICA_SCENARIO(members_keep_details, 3)
{
    struct replica_change move = test_change_of(cluster, REPLICA_MOVE, TEST_NODES(3));
    uint64_t id;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    struct replica_peer *known = &leader->roster.peers[2];
    const struct replica_peer *wanted = &leader->change.target.peers[2];
    leader->roster = *members_roster(leader);
    known->ticket = 5;
    known->to_promote = true;
    BEGIN(ADD, 3);
    EXPECT(wanted->ticket == 5);
    expect_target(cluster, "1 2 3");
    BEGIN(DEMOTE, 3);
    EXPECT(!wanted->to_promote);
    expect_target(cluster, "1 2 L3");
    move.peers->addr.port = 9003;
    snprintf(move.peers->host, sizeof move.peers->host, "elsewhere");
    EXPECT(replica_change_begin(leader, &move, &id, fixture_why) == 0);
    EXPECT(wanted->addr.port == 9003 && strcmp(wanted->host, "elsewhere") == 0);
    expect_target(cluster, "1 2 3");
    memset(&known->key, 1, sizeof known->key);
    REFUSED(-SKEIN_EINVALID, "node 3 has a key", ADD, 3);
}

/* It takes the step of a tick now. **Returns** whether that asked for a turn of the driver. */
static bool
step(struct test_cluster *cluster, const char *note)
{
    struct replica *leader = fixture_replica(cluster, 1);
    (void)fixture_take_signal(leader);
    members_turn(leader, skein_now_ns());
    EXPECT_HAS(leader->change.status.note, note);
    return leader->ready;
}

static void
await_applied(const struct replica *replica, uint64_t index)
{
    for (uint32_t i = 0; replica->applied_index < index; i++)
        EXPECT(i < 1000 && skein_sleep(skein_deadline_in(MS_NS / 100)) == 0);
}

/* Those who leave stay in the member list until the joint configuration ends, and no longer. A
 * checkpoint has the list. */
REPLICA_SCENARIO(joint_change, 5)
{
    struct checkpoint_info info;
    struct roster saved;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    struct member_change *change = &leader->change;
    uint64_t index = leader->applied_index + 1;
    (void)fixture_take_signal(leader);
    BEGIN(REMOVE, 4, 5);
    EXPECT(leader->ready);
    uint64_t begun_ns = change->moved_ns;
    change->moved_ns--;
    change->term--;
    change->waits_for_groups = true;
    EXPECT(step(cluster, "changes 2 of the members") && change->awaited_index == index);
    EXPECT(change->moved_ns >= begun_ns && change->term == raft_term(leader->raft));
    EXPECT(!change->waits_for_groups);
    await_applied(leader, index);
    EXPECT(!step(cluster, "waits for the joint configuration") && leader->roster.count == 5);
    replica_signal(leader);
    await_applied(leader, index + 1);
    checkpoint_describe(leader, &info);
    EXPECT(roster_decode(bytes_borrow(info.note, info.note_bytes), &saved) == 0);
    EXPECT(saved.count == 3);
    /* A partition does not wait for the next tick. */
    leader->host->options.is_partition = true;
    members_hasten(leader);
    leader->host->options.is_partition = false;
    expect_state(cluster, REPLICA_CHANGE_DONE, "as requested");
    /* A node that finds itself listed again does not stop. */
    leader->removal.stop_ns = SKEIN_NEVER;
    members_note_removed(leader);
    EXPECT(leader->removal.stop_ns == 0);
}

/* A change ends with the leadership, and the node that it awaited is forgotten. */
REPLICA_SCENARIO(steps_follow_events, 3)
{
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    for (uint32_t round = 0; round < 2; round++) {
        if (round == 0) {
            BEGIN(ADD, 9);
            EXPECT(replica_transfer(leader, 2, fixture_why) == 0);
        } else {
            BEGIN(REMOVE, 1);
            EXPECT(step(cluster, "handed over to node"));
        }
        sleep_ms(FIXTURE_TIMEOUT_MS);
        EXPECT_HAS(leader->change.status.note, round ? "handed over" : "leadership was lost");
        EXPECT(!host_knows(leader->host, 9));
        EXPECT(replica_transfer(fixture_replica(cluster, test_leader(cluster)), 1, fixture_why) ==
               0);
        sleep_ms(FIXTURE_TIMEOUT_MS);
    }
    BEGIN(ADD, 9);
    (void)fixture_take_signal(leader);
    host_peer(leader->host, 9)->edition = leader->edition; /* as its status would report */
    EXPECT(members_on_applicant(leader, bootstrap_raft_id(9, 2)) && leader->ready);
    EXPECT(step(cluster, "adds node 9 as a learner"));
}

static bool
carries_no_append(uint32_t from, uint32_t to, struct bytes message)
{
    return fixture_raft_count(message, RAFT_APPEND) == 0;
}

/* A change that asks for the present members is not done while the entry of the change that it has
 * replaced is in flight. It undoes that entry. */
REPLICA_SCENARIO(replaced_entry_in_flight, 3)
{
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    BEGIN(DEMOTE, 3);
    fixture.passes = carries_no_append;
    EXPECT(step(cluster, "changes 1 of the members"));
    sleep_ms(6000); /* only a change that has stalled can be replaced */
    EXPECT(leader->applied_index < leader->change.proposed_index);
    BEGIN(SET, 1, 2, 3);
    sleep_ms(FIXTURE_TIMEOUT_MS / 2);
    expect_state(cluster, REPLICA_CHANGE_RUNNING, "waits for the change that it has replaced");
    fixture.passes = NULL;
    sleep_ms(LINGER_MS);
    expect_state(cluster, REPLICA_CHANGE_DONE, "the membership is as requested");
    EXPECT(raft_config_count(&leader->config, RAFT_VOTER) == 3);
}

/* While a member knows neither keys nor host names, a change with keys waits, and one with names
 * goes on without them. */
REPLICA_SCENARIO(older_member, 3)
{
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    struct replica_peer *wanted = &leader->change.target.peers[1];
    leader->edition.log = host_peer(leader->host, 2)->edition.log = REPLICA_EDITION_KEYS - 1;
    BEGIN(REMOVE, 3);
    memset(&wanted->key, 1, sizeof wanted->key);
    EXPECT(!step(cluster, "runs a version that supports keys and host names"));
    memset(&wanted->key, 0, sizeof wanted->key);
    snprintf(wanted->host, sizeof wanted->host, "second");
    EXPECT(step(cluster, "changes 1 of the members") && !wanted->host[0]);
}

static void
tune_witness(struct replica_options *options)
{
    options->witness = options->node == 2;
}

/* A majority needs the new witness, which has no state to catch up with. It votes at once, also if
 * it was invited as a learner to be promoted. */
REPLICA_SCENARIO(witness_joins, 2)
{
    cluster->founder_count = 1;
    fixture.tune = tune_witness;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    BEGIN(ADD_LEARNER, 2);
    leader->change.target.peers[1].to_promote = true;
    fixture_start(cluster, 2);
    sleep_ms(5000);
    expect_state(cluster, REPLICA_CHANGE_DONE, "as requested");
    EXPECT(replica_assignment(leader, 2).roles == (RAFT_VOTER | RAFT_WITNESS));
}

static void
tune_two_groups(struct replica_options *options)
{
    options->group_count = 2;
    options->quiesce_ticks = 5;
    options->election_rank = options->node == 1 ? 0 : REPLICA_RANK_MAX;
}

/* The first group waits for the second, which wakes and follows once it has proof that it knows the
 * first group's members. */
REPLICA_SCENARIO(second_group_follows, 3)
{
    fixture.tune = tune_two_groups;
    fixture_start_all(cluster);
    sleep_ms(3 * LONELY_MS);
    struct replica *first = fixture_replica(cluster, 1), *second = replica_group(first, 1);
    EXPECT(replica_leads(first) && replica_leads(second) && raft_asleep(second->raft));
    EXPECT(!members_lonely(fixture_replica(cluster, 2), skein_now_ns()));
    uint64_t begun_ns = skein_boot_ns();
    BEGIN(REMOVE, 3);
    first->change.settled_boot_ns = 1;
    EXPECT(step(cluster, "changes 1 of the members"));
    await_applied(first, first->change.awaited_index);
    EXPECT(second->awake && !raft_asleep(second->raft));
    (void)step(cluster, "waits for group 1");
    EXPECT(first->change.waits_for_groups && first->change.settled_boot_ns >= begun_ns);

    /* A new address and a new role need not wait, but a removal does. */
    struct raft_change changes[] = {
        {RAFT_CHANGE_ADD_LEARNER, first->config.ids[members_find(first, 2)]},
        {RAFT_CHANGE_REMOVE, first->config.ids[members_find(first, 3)]}};
    struct roster roster = first->roster;
    uint32_t count = 0;
    EXPECT(members_take_stage(first, changes, &count, &roster, skein_now_ns()) == 1);
    roster.peers->addr.port++;
    EXPECT(members_take_stage(first, changes, &count, &roster, skein_now_ns()) == 0);
    count = 2;
    EXPECT(members_take_stage(first, changes, &count, &roster, skein_now_ns()) == 0);
    EXPECT(count == 1);

    members_follow(second, skein_now_ns());
    EXPECT(second->follow.led_boot_ns >= begun_ns && second->change.status.id == 0);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    expect_state(cluster, REPLICA_CHANGE_DONE, "as requested");
    EXPECT(second->change.status.id != 0 && second->config.count == 2);

    /* A change that runs is not begun again. */
    first->config.roles[members_find(first, 2)] = RAFT_LEARNER;
    first->follow.configured_count++;
    members_follow(second, skein_now_ns());
    uint64_t id = second->change.status.id;
    members_follow(second, skein_now_ns());
    EXPECT(second->change.status.state == REPLICA_CHANGE_RUNNING && second->change.status.id == id);
    first->config.roles[members_find(first, 2)] = RAFT_VOTER;
}

static bool is_objecting;

static bool
objects(struct fence_guard *guard, const struct roster *wanted, const uint8_t *roles,
        char out_why[512])
{
    snprintf(out_why, 512, "it guards %u nodes", wanted->count);
    return is_objecting;
}

/* The last step asks again what the beginning has asked, because it may come much later. */
REPLICA_SCENARIO(last_step, 3)
{
    struct fence_guard guard = {objects};
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    fence_watch(leader, &guard, NULL);
    is_objecting = true;
    REFUSED(-SKEIN_EREFUSED, "it guards 2 nodes", REMOVE, 3);
    is_objecting = false;
    BEGIN(REMOVE, 3);
    is_objecting = true;
    sleep_ms(2 * FIXTURE_TICK_MS);
    expect_state(cluster, REPLICA_CHANGE_FAILED, "it guards 2 nodes");
    const struct replica_change_status heard = status_of(cluster, 2);
    EXPECT(heard.state == REPLICA_CHANGE_FAILED && heard.failure == -SKEIN_EREFUSED);
    EXPECT_HAS(heard.note, "it guards 2 nodes");
    fence_watch(leader, NULL, NULL);

    starve(2);
    test_write_ids(cluster, 1, 0, 1);
    leader->host->handler.on_lost(leader->host, 2);
    sleep_ms(FIXTURE_TICK_MS);
    BEGIN(REMOVE, 3);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    expect_state(cluster, REPLICA_CHANGE_RUNNING, "waits for node 2 to catch up");
    EXPECT(replica_assignment(leader, 3).is_leaving && !replica_assignment(leader, 2).is_leaving);
    fixture_mute(2);
    sleep_ms(2 * FIXTURE_TIMEOUT_MS);
    expect_state(cluster, REPLICA_CHANGE_RUNNING, "only 1 would answer (silent: node 2)");
    fixture_mute(0);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    expect_state(cluster, REPLICA_CHANGE_DONE, "as requested");
}

REPLICA_SCENARIO(goals, 3)
{
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    struct replica_goal same = {*replica_roster(leader), {RAFT_VOTER, RAFT_VOTER, RAFT_VOTER}};
    struct replica_goal other = same;
    for (uint32_t i = 0; i < 3; i++) {
        other = same;
        other.roles[i] = RAFT_LEARNER;
        EXPECT(replica_goal_state(leader, &other) == REPLICA_GOAL_OPEN);
    }
    EXPECT(replica_goal_state(leader, &same) == REPLICA_GOAL_REACHED);
    forget_log();
    replica_goal_begin(leader, &other);
    EXPECT(replica_goal_state(leader, &other) == REPLICA_GOAL_PENDING);
    EXPECT(replica_goal_state(leader, &same) == REPLICA_GOAL_OPEN);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    EXPECT(replica_goal_state(leader, &other) == REPLICA_GOAL_REACHED);
    const struct replica_assignment assignment = replica_assignment(leader, 3);
    EXPECT(assignment.roles == RAFT_LEARNER && assignment.answers && !assignment.is_witness);
    EXPECT(logged_count("\"was admitted\"") == 0);
    replica_pace(leader, (struct replica_pace){.snapshot_bytes_per_second = 1000});
    EXPECT(leader->host->snapshot_throttle.bytes_per_second == 1000);
}

static void
inject_state(struct test_cluster *cluster, uint64_t term, uint64_t id, bool is_foreign)
{
    struct envelope_pending_change pending_change = {
        .term = term, .id = id, .state = REPLICA_CHANGE_RUNNING, .note = "busy"};
    struct wire_writer out = {0};
    memcpy(pending_change.cluster, test_status(cluster, 1).cluster_id,
           sizeof pending_change.cluster);
    pending_change.cluster[0] ^= is_foreign;
    envelope_put_pending_change(&out, &pending_change);
    fixture_inject(cluster, 3, 1, &out);
    sleep_ms(1);
}

/* Peers hear of it at once, twice a second while it runs, and once at its end. The newest term
 * counts. */
REPLICA_SCENARIO(state_is_reported, 3)
{
    const uint64_t *sent_count = &fixture.sent[1][ENVELOPE_PENDING_CHANGE].count;
    fixture_start_led_by(cluster, 1);
    BEGIN(ADD, 9);
    sleep_ms(2 * FIXTURE_TICK_MS);
    EXPECT(*sent_count == 3 && status_of(cluster, 3).id == status_of(cluster, 1).id);
    sleep_ms(5100);
    EXPECT_IN(*sent_count, 3 * 10, 3 * 11);
    BEGIN(PROMOTE, 2);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    uint64_t count = *sent_count, term = raft_term(fixture_replica(cluster, 1)->raft);
    sleep_ms(2000);
    EXPECT(*sent_count == count && status_of(cluster, 2).state == REPLICA_CHANGE_DONE);
    EXPECT(!host_peer(fixture_replica(cluster, 1)->host, 9));

    inject_state(cluster, term, 2, false);
    inject_state(cluster, term + 1, 4, true);
    expect_state(cluster, REPLICA_CHANGE_DONE, "as requested");
    inject_state(cluster, term + 1, 6, false);
    inject_state(cluster, term, 8, false);
    for (uint32_t leader = 1; leader <= 2; leader++) {
        expect_state(cluster, REPLICA_CHANGE_RUNNING, "busy");
        EXPECT(status_of(cluster, 1).id == 6);
        EXPECT(replica_transfer(fixture_replica(cluster, leader), 3 - leader, fixture_why) == 0);
        sleep_ms(FIXTURE_TIMEOUT_MS);
    }
    expect_state(cluster, REPLICA_CHANGE_FAILED, "node 3, which ran the change, lost leadership");
    expect_state(cluster, REPLICA_CHANGE_FAILED, "node 1 again to finish it (last status: busy)");
    EXPECT(status_of(cluster, 1).failure == -SKEIN_ENOTLEADER);
}

/* ---- peers ---- */

/* Node 1 hears from node 2 that @first to @last are members: as of @index, or as a hint. */
static void
inject_roster(struct test_cluster *cluster, uint64_t index, uint32_t first, uint32_t last)
{
    const struct replica_status status = test_status(cluster, 1);
    struct roster roster = {0};
    struct wire_writer out = {0};
    for (uint32_t node = first; node <= last; node++) {
        struct replica_peer *peer = &roster.peers[roster.count++];
        *peer = (struct replica_peer){node, cluster->peers->addr};
        peer->addr.port = (uint16_t)(7100 + node);
    }
    if (index)
        envelope_put_roster_at(&out, status.cluster_id, index, &roster);
    else
        envelope_put_roster(&out, status.cluster_id, &roster);
    fixture_inject(cluster, 2, 1, &out);
    sleep_ms(1);
}

static bool
is_peer(struct test_cluster *cluster, uint64_t node)
{
    struct host *host = fixture_replica(cluster, 1)->host;
    return host_peer(host, (uint32_t)node) != NULL;
}

static bool
is_no_peer(struct test_cluster *cluster, uint64_t node)
{
    return !is_peer(cluster, node);
}

/* Only a node that has long had no leader takes them. They add up, and last ten seconds. */
REPLICA_SCENARIO(hints, 2)
{
    fixture_start_led_by(cluster, 2);
    inject_roster(cluster, 0, 10, 10);
    test_cut(cluster, 2);
    sleep_ms(LONELY_MS - FIXTURE_TIMEOUT_MS);
    inject_roster(cluster, 0, 10, 10);
    EXPECT(!is_peer(cluster, 10));
    sleep_ms(4 * FIXTURE_TIMEOUT_MS);
    /* The second round finds all places taken by nodes that have gone. */
    for (uint32_t first = 10; first <= 30; first += 20) {
        const struct roster one = {.count = 1, .peers = {{first, {{1}, 9}}}};
        struct replica *replica = fixture_replica(cluster, 1);
        for (uint32_t i = 0; i < REPLICA_NODES_MAX; i++)
            replica->views[i].beat_rank = 0;
        replica_introduce(replica, &one);
        EXPECT(replica_view(replica, first)->beat_rank == REPLICA_NO_RANK);
        sleep_ms(3000);
        inject_roster(cluster, 0, first + 1, first + 12);
        for (uint32_t node = first; node <= first + 12; node++)
            EXPECT(is_peer(cluster, node));
        /* Its successor in that place must free this buffer. */
        struct wire_writer *buffer =
            &host_peer(fixture_replica(cluster, 1)->host, first + 12)->replies;
        wire_put_u8(buffer, 0);
        buffer->count = 0;
        EXPECT_IN(fixture_await(cluster, is_no_peer, first), 10000 + LINGER_MS - 5,
                  10200 + LINGER_MS);
        EXPECT(is_peer(cluster, 2) && !is_peer(cluster, first + 12));
    }
    EXPECT(logged_count("a node is no longer a peer") == 26);
}

/* The newest list counts, and only while this node's log is behind it. A node that the list lacks
 * has missed its removal. */
REPLICA_SCENARIO(newer_members, 2)
{
    fixture_start_led_by(cluster, 2);
    uint64_t applied = fixture_replica(cluster, 1)->applied_index;
    inject_roster(cluster, applied, 1, 3);
    EXPECT(!is_peer(cluster, 3));
    inject_roster(cluster, applied + 2, 1, 3);
    inject_roster(cluster, applied + 2, 1, 4);
    EXPECT(is_peer(cluster, 3) && !is_peer(cluster, 4));
    inject_roster(cluster, applied + 3, 2, 3);
    test_write_ids(cluster, 2, 0, 3);
    sleep_ms(2 * FIXTURE_TICK_MS);
    test_cut(cluster, 2);
    sleep_ms(3 * LONELY_MS);
    EXPECT(!fixture_has_failed(cluster, 1));
    inject_roster(cluster, applied + 4, 2, 3);
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 0, FIXTURE_TICK_MS);
    EXPECT_HAS(fixture_why, "was removed from the cluster while it was away");
}

/* From node 3, to another replica of @node. */
static void
beat_for_successor(struct test_cluster *cluster, uint32_t node, uint64_t commit)
{
    const struct replica *replica = fixture_replica(cluster, node);
    const struct raft_message beat = {.type = RAFT_HEARTBEAT,
                                      .from = replica->config.ids[members_find(replica, 3)],
                                      .to = replica->host->raft_id ^ 2,
                                      .term = raft_term(replica->raft),
                                      .commit = commit};
    struct wire_writer out = {0};
    envelope_begin_raft(&out, replica->host->identity.map.cluster);
    envelope_add_raft(&out, 0, &beat);
    fixture_inject(cluster, 3, node, &out);
}

/* Leaders speak of newer entries to another replica of this node, for four election timeouts. */
REPLICA_SCENARIO(replaced, 3)
{
    fixture_start_led_by(cluster, 3);
    test_cut(cluster, 3);
    for (uint32_t node = 1; node <= 2; node++) {
        struct replica *replica = fixture_replica(cluster, node);
        replica->host->options.is_partition = node == 2;
        fixture_mute(node);
        sleep_ms(3 * FIXTURE_TIMEOUT_MS);
        for (uint32_t i = 0; i < 2 * LINGER_MS / 100; i++, sleep_ms(100))
            beat_for_successor(cluster, node, replica->applied_index);
        uint64_t begun_ms = clock_ms();
        for (; !fixture_has_failed(cluster, node); sleep_ms(FIXTURE_TICK_MS))
            beat_for_successor(cluster, node, replica->applied_index + 1);
        EXPECT_IN(clock_ms() - begun_ms, LINGER_MS, LINGER_MS + 2 * FIXTURE_TICK_MS);
        EXPECT_HAS(fixture_why,
                   node == 1 ? "now runs with another disk" : "a newer replica on node 2");
    }
}

static void
be_refused(struct replica *replica, uint32_t first, uint32_t last, uint64_t ms)
{
    for (uint64_t end_ms = clock_ms() + ms; clock_ms() < end_ms; sleep_ms(100))
        for (uint32_t node = first; node <= last; node++)
            replica->host->handler.on_refused(replica->host, node);
}

/* A node believes that it was removed when most others refuse it, and it has long had no leader. */
REPLICA_SCENARIO(forgotten, 3)
{
    fixture_start_all(cluster);
    test_cut(cluster, 1);
    test_cut(cluster, 2);
    struct replica *third = fixture_replica(cluster, 3);
    be_refused(third, 2, 9, 4 * LONELY_MS);
    EXPECT(!fixture_has_failed(cluster, 3));
    be_refused(third, 1, 2, 100);
    EXPECT(fixture_has_failed(cluster, 3));
    EXPECT_HAS(fixture_why, "most other members no longer list it");
}

/* The voters that refuse a learner may not have applied its admission yet. */
REPLICA_SCENARIO(refused_learner, 4)
{
    fixture_start_led_by(cluster, 1);
    BEGIN(DEMOTE, 4);
    sleep_ms(LONELY_MS);
    test_cut(cluster, 2);
    test_cut(cluster, 3);
    be_refused(fixture_replica(cluster, 4), 2, 3, 4 * LONELY_MS);
    EXPECT(!fixture_has_failed(cluster, 4));
    test_cut(cluster, 1);
    be_refused(fixture_replica(cluster, 4), 2, 3, 4 * LONELY_MS);
    EXPECT(fixture_has_failed(cluster, 4));
}

static void
on_closed(void *is_closed, int status, struct bytes reply, const struct trace_stages *stages)
{
    *(bool *)is_closed = status == -SKEIN_ECLOSED;
}

static bool
is_dropped(struct test_cluster *cluster, uint64_t node)
{
    return !host_peer(fixture_replica(cluster, 1)->host, (uint32_t)node);
}

/* A removed node turns its clients away at once, and lingers for those that it has to inform. The
 * others refuse it after that. */
REPLICA_SCENARIO(removed_node_ends, 3)
{
    bool is_closed = false;
    fixture_start_led_by(cluster, 1);
    sleep_ms(10000); /* until then the hints from the start keep node 3 a peer */
    struct replica *third = fixture_replica(cluster, 3);
    struct replica_link *link = fixture_replica(cluster, 1)->host->link;
    const struct replica_call call = {third, REPLICA_WRITE, .command = bytes_borrow("1234", 4)};
    EXPECT(replica_start(&call, SKEIN_NEVER, on_closed, &is_closed) == 0);
    struct request *request = LIST_ENTRY(third->queue.next, struct request, link);
    request->timing.sent_ns = skein_now_ns();
    request->attempt.target = 1;
    request->refused_until_ns = SKEIN_NEVER;
    BEGIN(REMOVE, 3);
    sleep_ms(3 * FIXTURE_TICK_MS);
    EXPECT(is_closed && link->ops->connected(link, 3));
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 3), LINGER_MS - 3 * FIXTURE_TICK_MS,
              LINGER_MS);
    EXPECT_IN(fixture_await(cluster, is_dropped, 3), 0, 2 * FIXTURE_TICK_MS);
}

/* A recovered node warns its former peers until new members need their places. */
REPLICA_SCENARIO(former_peers_give_way, 3)
{
    const struct rescue_options options = {"/test/1", &test_machine_ops, cluster, true};
    struct rescue_report report;
    fixture_start_all(cluster);
    test_stop_all(cluster);
    EXPECT(rescue_run(&options, &report, fixture_why) == 0);
    rescue_report_deinit(&report);
    fixture_start(cluster, 1);
    (void)test_leader(cluster);
    BEGIN(ADD_LEARNER, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21);
    EXPECT(is_peer(cluster, 2) && is_peer(cluster, 3));
    sleep_ms(5100);
    EXPECT(fixture_replica(cluster, 1)->host->former.next_warning_ns + FIXTURE_TICK_MS * MS_NS >
           skein_now_ns());
    BEGIN(ADD_LEARNER, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22);
    EXPECT(is_peer(cluster, 2) != is_peer(cluster, 3) && is_peer(cluster, 22));
}

/* Only the first group has heard of the removal. A leader that waits to add the number again
 * refuses nothing, so its member list must end the wait for the second group. */
REPLICA_SCENARIO(removed_from_the_first_group_alone, 2)
{
    cluster->group_count = 2;
    fixture_start_led_by(cluster, 2);
    test_cut(cluster, 2);
    sleep_ms(2 * LONELY_MS);
    struct replica *first = fixture_replica(cluster, 1);
    first->phase = REPLICA_JOINING;
    first->removal.removed = true;
    first->removal.stop_ns = skein_now_ns();
    sleep_ms(LONELY_MS);
    EXPECT(!fixture_has_failed(cluster, 1));
    inject_roster(cluster, first->applied_index + 4, 2, 3);
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 0, FIXTURE_TICK_MS);
    EXPECT_HAS(fixture_why, "was removed");
}

static int (*real_set_peer)(struct replica_link *link, const struct replica_peer *peer);
static unsigned set_peer_count;

static int
count_set_peer(struct replica_link *link, const struct replica_peer *peer)
{
    set_peer_count++;
    return real_set_peer(link, peer);
}

/* Collecting the peers visits every Raft group. If every group's step did that, the work of a
 * change would grow with the square of their number. */
REPLICA_SCENARIO(many_groups_share_the_work_on_peers, 3)
{
    cluster->group_count = 64;
    fixture_start_led_by(cluster, 1);
    /* The fixture gives each node a writable copy of these. */
    struct replica_link_ops *ops = (void *)(uintptr_t)fixture_replica(cluster, 1)->host->link->ops;
    real_set_peer = ops->set_peer;
    ops->set_peer = count_set_peer;
    set_peer_count = 0;
    test_change(cluster, REPLICA_REMOVE, TEST_NODES(3));
    fixture_await(cluster, is_no_peer, 3);
    EXPECT_IN(set_peer_count, 1, cluster->group_count);
}
