/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: automatic recovery (cluster/recovery/reconciler.h) acts on exactly what the other nodes
 * say. The reconciler is node 1. The others only gossip, with the tags that the scenario gives
 * them.
 */
#include <errno.h>

#include "cluster/gossip/formation/formation.h"
#include "cluster/gossip/internal.h"
#include "cluster/recovery/internal.h"
#include "replica/api/api.h"
#include "replica/membership/identity.h"
#include "replica/membership/member_change.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "tests/scenario/fixture/cluster.h"
#include "tests/scenario/fixture/counter.h"
#include "sim/world/disk.h"

#define why replicas_why
#define GIVES_WAY "this directory would start a new cluster, but another cluster is already running"

static const struct replica_machine_ops no_files;
static struct reconciler *reconciler;
static struct peer peers[7];
static struct assignment offers[7]; /* the last that each has received */
static uint32_t claim_counts[7];
static struct reconciler_options extra; /* kept_node, expect_count and discover */

static int
open_reconciler(uint32_t voter_count)
{
    const struct skein_key key = fixture_key(1);
    const struct reconciler_options options = {
        .cluster = {.secret = PEER_SECRET,
                    .key = &key,
                    .listen = "10.0.0.1:7301",
                    .probe_ns = 60 * SECOND_NS,
                    .expect_count = extra.cluster.expect_count,
                    .discover = extra.cluster.discover},
        .kept_node = extra.kept_node,
        .data_dir = "/reconciler",
        .machine_ops = &no_files,
        .peer_port = 7101,
        .voter_count = voter_count};
    return reconciler_open(&reconciler, &options, why);
}

static void
on_topic(void *arg, enum cluster_topic topic, struct bytes data)
{
    const ptrdiff_t number = (struct peer *)arg - peers;
    claim_counts[number] += topic == CLUSTER_TOPIC_CLAIM;
    EXPECT(topic != CLUSTER_TOPIC_ASSIGNMENT || assignment_decode(data, &offers[number]));
}

/* Node @number joins with these tags, or changes to them. */
static void
meet(uint32_t number, const char *tags)
{
    const struct skein_key key = fixture_key(number);
    const struct skein_addr addr = skein_sim_addr(1, 7301);
    struct peer *peer = &peers[number];
    if (!peer->cluster)
        OPEN(peer, number, .key = &key, .probe_ns = 60 * SECOND_NS);
    peer->cluster->on_topic = on_topic;
    peer->cluster->topic_arg = peer;
    EXPECT_IS(skein_cluster_set_tags(peer->cluster, tags), 0);
    EXPECT_IS(skein_cluster_join(peer->cluster, &addr, SKEIN_NEVER), 0);
}

/* The reconciler's gossip suspects node @number until that node hears of it. */
static void
suspect(uint32_t number)
{
    struct gossip *gossip = reconciler->cluster->gossip;
    const struct gossip_node *member = gossip_find(gossip, &peers[number].self.id);
    report_apply(gossip, &(struct record){GOSSIP_SUSPECT, member->id, member->incarnation},
                 skein_now_ns());
}

static void
leave(uint32_t number)
{
    skein_cluster_close(peers[number].cluster);
    peers[number].cluster = NULL;
    sleep_ns(SOON);
}

static void
stop(void)
{
    reconciler->replica = NULL;
    reconciler_close(reconciler);
    for (uint32_t i = 2; i < BASE_COUNT_OF(peers); i++)
        leave(i);
    replicas_stop_all();
    extra = (struct reconciler_options){0};
    memset(offers, 0, sizeof offers);
    memset(claim_counts, 0, sizeof claim_counts);
}

HOST_SCENARIO(standbys)
{
    struct skein_cluster_member members[3];
    EXPECT_IS(open_reconciler(0), 0);
    meet(2, "raft=standby,port=7102");
    meet(3, "raft=member,port=7103");
    meet(4, "port=7104");
    suspect(2);
    EXPECT_IS(reconciler_standbys(reconciler, members, 3), 2); /* with the reconciler itself */
    EXPECT_IS(members[1].state, SKEIN_CLUSTER_SUSPECT);
    EXPECT_IS(reconciler_standbys(reconciler, members, 1), 1);

    /* Gossip knows where the nodes of the store are. A standby logs whom it meets. */
    for (uint32_t i = 3; i <= 4; i++) {
        struct skein_addr addr = {.port = 9};
        reconciler_locate(reconciler, &peers[i].self.id, &addr);
        EXPECT_IS(addr.port, i == 3 ? 7103 : 9);
    }
    EXPECT_IS(reconciler_take_assignment(reconciler, &(struct assignment){0}, why), -SKEIN_EAGAIN);
    EXPECT(logged_count(" addr=10.0.0.1:7303 zone=") > 0);
    stop();
}

/* ---- node assignments ---- */

static void
offer(int kind, uint32_t node, uint32_t holder)
{
    struct assignment assignment = {kind, node};
    struct wire_writer out = {0};
    EXPECT(roster_put(&assignment.roster,
                      &(struct replica_peer){.node = node,
                                             .addr = skein_sim_addr(1, 7101),
                                             .key = fixture_key(holder).public_key}));
    assignment_encode(&out, &assignment);
    reconciler->cluster->on_topic(reconciler, CLUSTER_TOPIC_ASSIGNMENT,
                                  bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
}

static bool
is_tagged(const char *tags)
{
    return strcmp(reconciler->cluster->self.member.tags, tags) == 0;
}

static int
fail_renames(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_RENAME ? -EIO : 0;
}

/* Only an invitation for this node's key is a node assignment, and only once it is stored. */
HOST_SCENARIO(assignments)
{
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    struct assignment assignment;
    EXPECT_IS(open_reconciler(0), 0);
    offer(ASSIGNMENT_FOUNDER, 7, 1);
    offer(ASSIGNMENT_INVITED, 7, 2);
    EXPECT_IS(reconciler_take_assignment(reconciler, &assignment, why), -SKEIN_EAGAIN);
    offer(ASSIGNMENT_INVITED, 7, 1);
    faults->intercept = fail_renames;
    EXPECT(reconciler_take_assignment(reconciler, &assignment, why) == -EIO &&
           strstr(why, "/reconciler/cluster/seat: "));
    faults->intercept = NULL;
    EXPECT(is_tagged("raft=standby,port=7101,node=0"));
    EXPECT(reconciler_take_assignment(reconciler, &assignment, why) == 0 &&
           is_tagged("raft=seated,port=7101,node=7"));
    reconciler_close(reconciler);
    EXPECT(open_reconciler(0) == 0 && is_tagged("raft=seated,port=7101,node=7"));

    /* A retired node does not start until it has given up its node assignment, nor does one with a
     * bad file.
     */
    EXPECT_IS(reconciler_retire(reconciler), 0);
    reconciler_close(reconciler);
    faults->intercept = fail_renames;
    EXPECT(open_reconciler(0) == -EIO && strstr(why, "/reconciler/removed: "));
    faults->intercept = NULL;
    EXPECT_IS(cluster_file_store("/reconciler/cluster", "seat", bytes_borrow("x", 1)), 0);
    EXPECT(open_reconciler(0) == -SKEIN_ECORRUPT &&
           strstr(why, "/reconciler/cluster/seat is malformed"));
}

/* A removed node starts as a standby without a number. Only its latest state is kept. */
HOST_SCENARIO(retirement)
{
    struct skein_stat stat;
    struct assignment assignment;
    extra.kept_node = 7;
    EXPECT(open_reconciler(0) == 0 && is_tagged("raft=standby,port=7101,node=7"));
    offer(ASSIGNMENT_INVITED, 7, 1);
    EXPECT(reconciler_take_assignment(reconciler, &assignment, why) == 0 &&
           reconciler_retire(reconciler) == 0);
    EXPECT_IS(skein_file_make_path("/reconciler/removed/earlier", 0700), 0);
    for (int i = 0; i < 2; i++) {
        reconciler_close(reconciler);
        EXPECT(open_reconciler(0) == 0 && is_tagged("raft=standby,port=7101,node=0"));
        EXPECT_IS(logged_count("moved the removed member's data away"), 1);
        EXPECT_IS(skein_file_stat("/reconciler/removed/earlier", &stat), -ENOENT);
    }
    stop();
}

/* A founder that finds Raft running has lost its directory, and takes no node assignment by itself.
 */
HOST_SCENARIO(late_founders)
{
    struct skein_cluster_founders founders;
    struct assignment assignment;
    extra.cluster.expect_count = 1;
    extra.cluster.discover = "seeds:10.0.0.1:7301";
    EXPECT_IS(open_reconciler(0), 0);
    EXPECT_IS(
        skein_cluster_founders(reconciler->cluster, &founders, skein_deadline_in(10 * SECOND_NS)),
        0);
    meet(2, "raft=member,port=7102");
    EXPECT_IS(reconciler_take_assignment(reconciler, &assignment, why), -SKEIN_EAGAIN);
    meet(2, "raft=standby,port=7102");
    EXPECT(reconciler_take_assignment(reconciler, &assignment, why) == 0 &&
           assignment.kind == ASSIGNMENT_FOUNDER);
    stop();
}

/* ---- a restored node ---- */

static bool
names_cluster(const uint8_t id[CLUSTER_ID_BYTES])
{
    char text[CLUSTER_ID_TEXT_BYTES];
    return strstr(reconciler->cluster->self.member.tags, cluster_id_format(id, text));
}

/* The first tags name the directory's cluster. A member's directory needs its node assignment. */
HOST_SCENARIO(identities)
{
    struct identity identity;
    struct assignment assignment;
    replicas_found(1, OPTIONS(0));
    replicas_stop_all();
    EXPECT(identity_read("/1", &identity, why) == 0 && skein_file_mkdir("/reconciler", 0700) == 0);
    EXPECT_IS(identity_write("/reconciler", &identity), 0);
    EXPECT(open_reconciler(0) == -SKEIN_EIDENTITY && strstr(why, "started with --peers"));
    identity.log_begun = false; /* as after a restore */
    EXPECT_IS(identity_write("/reconciler", &identity), 0);
    EXPECT(open_reconciler(0) == 0 && names_cluster(identity.map.cluster));
    AWAIT(reconciler_take_assignment(reconciler, &assignment, why) == 0, 2 * FORMATION_SETTLE_NS);
    reconciler_close(reconciler);
    identity.log_begun = true;
    EXPECT_IS(identity_write("/reconciler", &identity), 0);
    EXPECT(open_reconciler(0) == 0 && names_cluster(identity.map.cluster));
    stop();
}

static const char *
tags_of(const char *stage, const uint8_t id[CLUSTER_ID_BYTES])
{
    static char tags[128];
    char text[CLUSTER_ID_TEXT_BYTES];
    snprintf(tags, sizeof tags, "raft=%s,port=7102,cluster=%s", stage, cluster_id_format(id, text));
    return tags;
}

/* It lets gossip settle, and gives way to a cluster that runs or that has a lower id. */
HOST_SCENARIO(first_nodes)
{
    uint8_t lower[CLUSTER_ID_BYTES], higher[CLUSTER_ID_BYTES];
    struct assignment assignment;
    EXPECT_IS(open_reconciler(0), 0);
    cluster_id_draw(lower);
    cluster_id_draw(reconciler->cluster_id);
    cluster_id_draw(higher);
    lower[0] = 1;
    reconciler->cluster_id[0] = 2;
    higher[0] = 3;
    reconciler->first = (struct first_node){.node = 5, .opened_ns = skein_now_ns()};
    founding_assume(reconciler->cluster);
    meet(2, tags_of("seated", higher));
    sleep_ns(FORMATION_SETTLE_NS - 100 * MS_NS);
    EXPECT(!meeting_first_assignment(reconciler, &assignment));
    sleep_ns(100 * MS_NS);
    EXPECT(meeting_first_assignment(reconciler, &assignment) &&
           assignment.kind == ASSIGNMENT_FOUNDER && assignment.node == 5);
    meet(2, tags_of("member", higher));
    for (int second = 0; second < 15; second++, sleep_ns(SECOND_NS))
        EXPECT(!meeting_first_assignment(reconciler, &assignment));
    EXPECT_IS(logged_count(GIVES_WAY "\" addr=10.0.0.1:7302"), 2);
    meet(2, tags_of("seated", lower));
    EXPECT(!meeting_first_assignment(reconciler, &assignment));
    suspect(2);
    EXPECT(!meeting_first_assignment(reconciler, &assignment));
    leave(2);
    EXPECT(meeting_first_assignment(reconciler, &assignment));
    stop();
}

/* ---- the leader ---- */

static struct detector detector;

static void
lead_members(uint32_t member_count, uint32_t voter_count)
{
    for (uint32_t node = 1; node <= member_count; node++) {
        const struct skein_key key = fixture_key(node);
        EXPECT_IS(replicas_open(node, member_count, 0, OPTIONS(.key = &key)), 0);
    }
    replicas_lead(1);
    EXPECT_IS(open_reconciler(voter_count), 0);
    EXPECT_IS(skein_cluster_set_tags(reconciler->cluster, "raft=member,port=7101,node=1"), 0);
    detector = (struct detector){0};
    reconciler->detector = &detector;
    reconciler->replica = api_replica(replicas[1]);
    sleep_ns(2 * SECOND_NS);
}

static void
lead(uint32_t voter_count)
{
    lead_members(1, voter_count);
}

static void
take_turns(uint64_t ns)
{
    for (uint64_t end_ns = skein_deadline_in(ns); skein_now_ns() < end_ns; sleep_ns(250 * MS_NS))
        lead_turn(reconciler, reconciler->replica);
}

/* Twice a second, and only to the nodes of another cluster. */
HOST_SCENARIO(claims)
{
    uint8_t other[CLUSTER_ID_BYTES];
    lead(1);
    cluster_id_draw(other);
    cluster_id_draw(reconciler->cluster_id);
    meet(2, tags_of("member", other));
    meet(3, tags_of("member", reconciler->cluster_id));
    meet(4, "raft=standby");
    for (int i = 0; i < 20; i++, sleep_ns(110 * MS_NS))
        meeting_turn(reconciler);
    EXPECT(claim_counts[2] == 4 && claim_counts[3] + claim_counts[4] == 0);
    stop();
}

/* A spare keeps the number in its tags unless a member has it. A new one is above all in use. */
HOST_SCENARIO(numbers)
{
    static const struct {
        const char *spare, *other;
        uint32_t node;
    } rows[] = {{"raft=standby,port=7102,node=7", "raft=seated,node=9", 7},
                {"raft=standby,port=7102,node=1", "raft=seated,node=9", 10},
                {"raft=standby,port=7102,node=0", "raft=seated,node=65535", 2}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        lead(2);
        meet(2, rows[i].spare);
        meet(3, rows[i].other);
        take_turns(SECOND_NS);
        EXPECT(offers[2].kind == ASSIGNMENT_INVITED && offers[2].roster.count == 2 &&
               !offers[3].kind);
        EXPECT_IS(offers[2].node, rows[i].node);
        stop();
        EXPECT_IS(skein_file_remove_tree("/1"), 0);
    }
}

/* A spare that never joins is passed over for two minutes, and then gets a new number. */
HOST_SCENARIO(stuck_spares)
{
    lead(2);
    meet(2, "raft=standby,port=7101"); /* the leader's own address */
    take_turns(2 * SECOND_NS);
    EXPECT_IS(logged_count("\"recovery waits\" for=\"adding a voter\" why="), 1);
    meet(2, "raft=joining,port=7102,node=7");
    take_turns(SECOND_NS);
    /* It has a node assignment, which may be older than this leader. */
    EXPECT(logged_count("\"adding a voter\" node=7") == 1 && offers[2].node == 7);

    /* A suspicion does not end its change in favor of another spare. */
    meet(3, "raft=standby,port=7103");
    suspect(2);
    lead_turn(reconciler, reconciler->replica);
    leave(3);
    take_turns(170 * SECOND_NS);
    EXPECT_IS(logged_count("\"adding a voter\" node="), 1);
    take_turns(20 * SECOND_NS);
    EXPECT_IS(offers[2].node, 8);
    stop();
}

/* A member that has lost its node assignment gets its number again, and is no spare. */
HOST_SCENARIO(lost_assignments)
{
    lead_members(2, 3);
    meet(2, "raft=standby,port=7102");
    take_turns(SECOND_NS);
    EXPECT(offers[2].kind == ASSIGNMENT_INVITED && offers[2].node == 2);
    EXPECT_IS(logged_count("adding a voter"), 0);
    stop();
}

/* A spare at a silent member's address replaces that member, though no timeout is set. */
HOST_SCENARIO(inherited_addresses)
{
    lead_members(3, 3);
    replicas_stop(3);
    meet(4, "raft=standby,port=7104");
    take_turns(DETECTOR_SILENT_NS + 2 * SECOND_NS);
    EXPECT_IS(logged_count("replacing"), 0);
    meet(4, "raft=standby,port=7103");
    take_turns(SECOND_NS);
    EXPECT_IS(logged_count("\"replacing a dead voter\" node=3 by=4"), 1);
    stop();
}

static void
run_reconciler(void *replica)
{
    EXPECT_IS(reconciler_run(reconciler, replica, &detector, 6379), 0);
}

/* A running reconciler names its cluster, advertises its clients' address, and records who has
 * moved. */
HOST_SCENARIO(running)
{
    struct replica_status status;
    struct skein_scope scope;
    lead_members(3, 3);
    skein_scope_init(&scope);
    EXPECT_IS(
        skein_spawn(&scope, "reconciler", run_reconciler, reconciler->replica, SKEIN_STACK_LARGE),
        0);
    sleep_ns(SECOND_NS);
    replica_status(api_replica(replicas[2]), &status);
    EXPECT(names_cluster(status.cluster_id) && status.leader_client.port == 6379);
    EXPECT_IS(logged_count("recording new addresses"), 0);
    /* Each advertisement costs status messages, so an unchanged address is not set again. */
    replica_advertise(reconciler->replica, &(struct skein_addr){.ip = {[15] = 1}, .port = 1});
    sleep_ns(2 * SECOND_NS);
    replica_status(api_replica(replicas[2]), &status);
    EXPECT_IS(status.leader_client.port, 1);
    meet(3, "raft=member,port=7109,node=3");
    AWAIT(logged_count("\"recording new addresses\" node=3") > 0, SECOND_NS);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    stop();
}

static void
change_member(enum replica_change_kind kind, uint32_t node)
{
    const struct replica_change change = {.kind = kind, .peers = {{.node = node}}, .peer_count = 1};
    uint64_t id;
    EXPECT_IS(replica_change_begin(reconciler->replica, &change, &id, why), 0);
    sleep_ns(SECOND_NS);
}

/* A new number is above those of the members that do not gossip, too. */
HOST_SCENARIO(unused_numbers)
{
    lead_members(3, 3);
    change_member(REPLICA_REMOVE, 2);
    meet(5, "raft=standby,port=7105");
    take_turns(SECOND_NS);
    EXPECT_IS(offers[5].node, 4);
    stop();
}

/* A spare at the address of one dead voter cannot replace another. */
HOST_SCENARIO(two_dead_voters)
{
    lead_members(5, 5);
    detector.replace_after_ns = DETECTOR_SILENT_NS + SECOND_NS;
    replicas_stop(4);
    replicas_stop(5);
    take_turns(detector.replace_after_ns + 2 * SECOND_NS);
    meet(6, "raft=standby,port=7105");
    take_turns(SECOND_NS);
    EXPECT_IS(logged_count("\"replacing a dead voter\" node=5 by=6"), 1);
    stop();
}

/* A learner's new address is not recorded while a silent member has it too. */
HOST_SCENARIO(moving_learners)
{
    lead_members(4, 3);
    change_member(REPLICA_DEMOTE, 4);
    replicas_stop(3);
    sleep_ns(2 * SECOND_NS);
    meet(4, "raft=member,port=7103,node=4");
    take_turns(500 * MS_NS);
    EXPECT_IS(logged_count("recording new addresses"), 0);
    meet(4, "raft=member,port=7109,node=4");
    take_turns(250 * MS_NS);
    EXPECT_IS(logged_count("\"recording new addresses\" node=4"), 1);
    stop();
}

/* The reconciler's node assignment lists only node 2, which has left since. Node 3 leads now, and
 * adds it. */
HOST_SCENARIO(later_leaders)
{
    const struct skein_key own = fixture_key(1), leader = fixture_key(3);
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES], peer[128];
    struct skein_scope scope;
    uint64_t id;
    snprintf(peer, sizeof peer, "3=%s@10.0.0.1:7103",
             skein_public_key_format(&leader.public_key, key));
    EXPECT_IS(replicas_open(3, 1, 0, OPTIONS(.key = &leader, .peers = peer)), 0);
    EXPECT_IS(replicas_open(1, 2, 0, OPTIONS(.key = &own, .join = true)), 0);
    AWAIT(replicas_write(3, SECOND_NS) > 0, 10 * SECOND_NS);
    snprintf(peer, sizeof peer, "1=%s@10.0.0.1:7101",
             skein_public_key_format(&own.public_key, key));
    EXPECT_IS(skein_members_change(replicas[3], SKEIN_MEMBERS_ADD, peer, false, &id, why), 0);
    EXPECT_IS(open_reconciler(0), 0);
    reconciler->assignment = (struct assignment){.kind = ASSIGNMENT_INVITED, .node = 1};
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "reconciler", run_reconciler, api_replica(replicas[1]),
                          SKEIN_STACK_LARGE),
              0);
    sleep_ns(3 * SECOND_NS);
    EXPECT(strcmp(replicas_status(1).phase, "forming") == 0);
    reconciler->offer =
        (struct assignment){ASSIGNMENT_INVITED, 1, *replica_roster(api_replica(replicas[3]))};
    AWAIT(strcmp(replicas_status(1).phase, "running") == 0, 5 * SECOND_NS);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    stop();
}
