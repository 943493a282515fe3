/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a leader issues each ticket once, and admits just the keys that a ticket or an endorsement
 * proves (docs/design/membership.md). The scenarios play the link, with checksums in the
 * place of signatures.
 */
#include "tests/scenario/fixture/replicas.h"

#include "base/hash/crc32c.h"
#include "replica/membership/descent.h"
#include "replica/control.h"
#include "replica/keys/join.h"
#include "replica/membership/cluster_id.h"
#include "replica/peer/claim.h"
#include "replica/reconfig/invite.h"
#include "skein/sim.h"

#define KEY(number) ((struct skein_public_key){{number}})

static void
sign(const struct replica_keys *keys, bool with_previous, const void *data, size_t count,
     uint8_t out_signature[SKEIN_SIGNATURE_BYTES])
{
    memset(out_signature, 0, SKEIN_SIGNATURE_BYTES);
    wire_store(out_signature,
               crc32c((with_previous ? keys->previous : keys->key).bytes[0], data, count), 4);
}

static bool
verify(const struct skein_public_key *key, const void *data, size_t count,
       const uint8_t signature[SKEIN_SIGNATURE_BYTES])
{
    return wire_load(signature, 4) == crc32c(key->bytes[0], data, count);
}

static struct replica_keys own;
static struct replica *leader;
static struct host *host;
static struct ticket ticket;
static struct wire_writer issued;

/* Node 1 leads, and both members have their numbers as their keys. */
static void
start(struct test_cluster *cluster)
{
    fixture_start_led_by(cluster, 1);
    leader = fixture_replica(cluster, 1);
    host = leader->host;
    own = (struct replica_keys){KEY(1), .sign = sign, .verify = verify};
    host->keys->own = &own;
    leader->roster = host->configured;
    for (uint8_t i = 0; i < 2; i++)
        leader->roster.peers[i].key = KEY(i + 1);
    host->keys->given = leader->roster;
    members_sync_peers(host);
}

static int
invite(uint32_t node)
{
    const struct replica_invitation invitation = {.invited.node = node, .valid_s = 10};
    issued.count = 0;
    int rc = replica_invite(leader, &invitation, &issued, fixture_why);
    EXPECT(rc < 0 || ticket_decode(bytes_borrow(issued.data, issued.count), &ticket) == 0);
    return rc;
}

static bool
is_five(struct fence_guard *guard, uint32_t node)
{
    return node == 5;
}

/* Numbers and ids rise above all that are in use, whatever the clock says. */
REPLICA_SCENARIO(issuing, 2)
{
    struct fence_guard guard = {.is_taken = is_five};
    start(cluster);
    struct roster *roster = &leader->roster;
    fence_watch(leader, &guard, NULL);
    uint64_t id = skein_wall_ns();
    uint64_t *const ids[] = {&roster->ticket_floor, &roster->peers[0].ticket,
                             &roster->peers[1].ticket, &host->keys->last_ticket};
    static const uint32_t nodes[] = {3, 4, 6, 7};
    roster->peers[1].to_promote = true;
    for (size_t i = 0; i < BASE_COUNT_OF(ids); i++) {
        *ids[i] = id;
        EXPECT(invite(0) == 0 && ticket.invited.node == nodes[i] && ticket.id > id);
        EXPECT(ticket.members.count == 2 && ticket.members.ticket_floor == 0);
        EXPECT(!ticket.members.peers[1].ticket && !ticket.members.peers[1].to_promote);
        id += SECOND_NS;
    }
    roster->peers[1].node = 20;
    EXPECT(invite(0) == 0 && ticket.invited.node == 21);
    roster->peers[1].node = 2;
    host->keys->last_invited = UINT16_MAX - 1;
    EXPECT(invite(0) == 0 && ticket.invited.node == UINT16_MAX);
    EXPECT(invite(0) == 0 && ticket.invited.node == 3);
    EXPECT(invite(5) == -SKEIN_EINVALID && strstr(fixture_why, "a data node has that number"));
    EXPECT(invite(2) == -SKEIN_EINVALID && strstr(fixture_why, "a member has that number"));
    own.key = KEY(9);
    EXPECT(invite(3) == -SKEIN_EINVALID && strstr(fixture_why, "new key is not recorded yet"));
    fence_watch(leader, NULL, NULL);
    wire_writer_deinit(&issued);
}

/* A number that cannot be recorded is left to the operator. */
REPLICA_SCENARIO(issuing_with_a_full_registry, 2)
{
    struct replica_invitation invitation = {.valid_s = 10};
    start(cluster);
    for (uint32_t i = 0; i < REGISTRY_RECORD_COUNT_MAX; i++) {
        const struct registry_update update = {REGISTRY_PUT, bytes_borrow(&i, sizeof i)};
        EXPECT_IS(control_update(leader, &update, skein_deadline_in(5 * SECOND_NS)), 0);
    }
    uint64_t deadline_ns = skein_deadline_in(SECOND_NS);
    EXPECT_IS(replica_invite_durably(leader, &invitation, &issued, fixture_why, deadline_ns),
              -SKEIN_EINVALID);
    EXPECT(issued.count == 0 && strstr(fixture_why, "name the new node's number"));
    invitation.invited.node = 7;
    EXPECT_IS(replica_invite_durably(leader, &invitation, &issued, fixture_why, deadline_ns), 0);
    wire_writer_deinit(&issued);
}

/* The holder of key 9 dials as @node, with the last ticket. */
static enum link_verdict
show_ticket(uint32_t node, const char *place)
{
    struct wire_writer out = {0};
    wire_put_u8(&out, 2);
    wire_put_u8(&out, (uint8_t)strlen(place));
    wire_put_raw(&out, place, strlen(place));
    wire_put_raw(&out, issued.data, issued.count);
    enum link_verdict verdict =
        host->handler.admit(host, node, &KEY(9), bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    return verdict;
}

REPLICA_SCENARIO(redeeming, 2)
{
    const char *place = "127.0.0.1:7103";
    start(cluster);
    EXPECT(invite(3) == 0 && show_ticket(4, place) == LINK_TICKET_INVALID);
    EXPECT(show_ticket(3, "nowhere") == LINK_TICKET_INVALID);
    EXPECT(show_ticket(3, "127.0.0.1:7102") == LINK_TICKET_CONFLICT);
    EXPECT(host->handler.admit(host, 3, &KEY(9), bytes_borrow("\2\5ab", 4)) == LINK_TICKET_INVALID);
    uint8_t *const proofs[] = {host->identity.map.cluster, leader->roster.peers->key.bytes};
    for (size_t i = 0; i < BASE_COUNT_OF(proofs); i++) {
        *proofs[i] ^= 2;
        EXPECT(show_ticket(3, place) == LINK_TICKET_INVALID);
        *proofs[i] ^= 2;
    }
    EXPECT(skein_sleep(skein_deadline_in(10 * SECOND_NS)) == 0);
    EXPECT(show_ticket(3, place) == LINK_TICKET_EXPIRED);
    EXPECT(invite(3) == 0);
    /* A ticket follows the voters' time, and not one jump of a clock. */
    fixture_host()->wall_offset_ns += (int64_t)(60 * SECOND_NS);
    EXPECT(show_ticket(3, place) == LINK_WELCOME && host_peer(host, 3));
    const struct replica_peer *peer = roster_find(&leader->change.target, 3);
    EXPECT(peer->ticket == ticket.id && peer->key.bytes[0] == 9 && peer->to_promote);
    EXPECT(peer->addr.port == 7103 && show_ticket(3, place) == LINK_NOT_YET);
    wire_writer_deinit(&issued);
}

/* Node 3 dies as soon as it has shown its ticket. */
REPLICA_SCENARIO(unfinished_admission_yields, 2)
{
    start(cluster);
    EXPECT(invite(3) == 0 && show_ticket(3, "127.0.0.1:7103") == LINK_WELCOME);
    sleep_ms(3000);
    EXPECT(invite(4) == 0 && show_ticket(4, "127.0.0.1:7104") == LINK_NOT_YET);
    EXPECT_HAS(host->handler.explain_wait(host, 4), "waits for node 3");
    sleep_ms(4000);
    EXPECT(show_ticket(4, "127.0.0.1:7104") == LINK_WELCOME);
    EXPECT(roster_find(&leader->change.target, 4) && !roster_find(&leader->change.target, 3));
    wire_writer_deinit(&issued);
}

static struct bytes
credential(struct wire_writer *out)
{
    out->count = 0;
    host->handler.credential(host, out);
    return bytes_borrow(out->data, out->count);
}

/* An endorsement holds for one node and one successor. */
REPLICA_SCENARIO(endorsements, 2)
{
    struct wire_writer out = {0};
    start(cluster);
    EXPECT(credential(&out).count == 0);
    own.previous = KEY(2);
    own.key = KEY(9);
    host->options.node = 2; /* so that the credential is that of the other member */
    struct bytes shown = credential(&out);
    host->options.node = 1;
    EXPECT(host->handler.admit(host, 2, &KEY(9), shown) == LINK_WELCOME);
    EXPECT(host->handler.admit(host, 2, &KEY(8), shown) == LINK_WRONG_KEY);
    EXPECT(host->handler.admit(host, 1, &KEY(9), shown) == LINK_WRONG_KEY);
    EXPECT(host->handler.admit(host, 3, &KEY(9), shown) == LINK_WRONG_NODE);
    shown.count--;
    EXPECT(host->handler.admit(host, 2, &KEY(9), shown) == LINK_WRONG_KEY);
    wire_writer_deinit(&out);
}

/* With keys, an unknown peer's claim stops this cluster only if a ticket shows that this node's key
 * has led the other cluster. */
REPLICA_SCENARIO(used_ticket_proves_cluster, 2)
{
    struct wire_writer out = {0};
    struct link_claim claim;
    start(cluster);
    replica_claim(leader, &claim);
    EXPECT(invite(3) == 0 && claim.serves);
    cluster_id_draw_copy(host->identity.map.cluster, claim.cluster);
    host->keys->ticket = bytes_copy(issued.data, issued.count);
    const struct bytes shown = credential(&out);
    EXPECT(host->handler.on_claim(host, 7, &claim, (struct bytes){0}));
    EXPECT(replica_foreign_cluster_node(leader) == 7);
    uint8_t *const proofs[] = {out.data, claim.cluster, own.key.bytes};
    for (size_t i = 0; i < BASE_COUNT_OF(proofs); i++) {
        *proofs[i] ^= 2;
        EXPECT(host->handler.on_claim(host, 3, &claim, shown) && !replica_yields(leader));
        *proofs[i] ^= 2;
    }
    EXPECT(host->handler.on_claim(host, 3, &claim, shown) && replica_yields(leader));
    wire_writer_deinit(&out);
    wire_writer_deinit(&issued);
}

/* A restarted node ends when most peers refuse its key, unless it has heard any of them. */
REPLICA_SCENARIO(key_is_refused, 3)
{
    fixture_start_all(cluster);
    test_stop_all(cluster);
    fixture_start(cluster, 1);
    host = fixture_replica(cluster, 1)->host;
    sleep_ms(3100);
    host->handler.on_key_refused(host, 9);
    host->handler.on_key_refused(host, 2);
    sleep_ms(3100);
    host->handler.on_key_refused(host, 3);
    sleep_ms(2000);
    EXPECT(!fixture_has_failed(cluster, 1));
    host->handler.on_key_refused(host, 2);
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 0, FIXTURE_TICK_MS);
    EXPECT_HAS(fixture_why, "the members list a key for node 1");
}

/* This machine is 10.0.0.1. Node 5 has issued the ticket, and the other member is node 6. */
REPLICA_SCENARIO(invited_chooses_address, 1)
{
    static const char hosts[] = "10.0.0.1 here\n::ffff:10.0.0.1 six\n";
    static const struct {
        const char *places[2];
        uint32_t node;
        int port; /* or the error */
    } rows[] = {{{"10.0.0.2:7105", "10.0.0.3:7200"}, 9, 7105},
                {{"10.0.0.2:7105", "absent:7200"}, 9, 7105},
                {{"absent:7105", "here:7200"}, 9, 7203},
                {{"six:7105", "absent:7200"}, 9, 7109},
                {{"10.0.0.1:65531", "10.0.0.2:1"}, 9, 65535},
                {{"10.0.0.1:65532", "10.0.0.2:1"}, 9, -SKEIN_EINVALID},
                {{"10.0.0.1:4", "10.0.0.2:1"}, 2, 1},
                {{"10.0.0.1:3", "10.0.0.2:1"}, 2, -SKEIN_EINVALID}};
    const struct skein_addr here = skein_sim_addr(1, 0);
    struct replica_peers peers;
    EXPECT(skein_file_mkdir("/etc", 0700) == 0);
    EXPECT(skein_file_store("/etc/hosts", hosts, sizeof hosts - 1, 0600) == 0);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        ticket = (struct ticket){.issuer = 5, .invited.node = rows[i].node, .members.count = 2};
        for (uint32_t m = 0; m < 2; m++) {
            struct replica_peer *member = &ticket.members.peers[m];
            member->node = 5 + m;
            EXPECT(replica_place_parse(rows[i].places[m], member, fixture_why) == 0);
        }
        int rc = join_peers(&ticket, &peers, fixture_why);
        if (rows[i].port < 0) {
            EXPECT(rc == rows[i].port && strstr(fixture_why, "cannot choose an address"));
            continue;
        }
        EXPECT(rc == 0 && peers.count == 3 && peers.list[2].addr.port == rows[i].port);
        EXPECT(memcmp(peers.list[2].addr.ip, here.ip, sizeof here.ip) == 0);
    }
}

/* Ids keep their descent under any clock. Each row says what the others are to one cluster: its
 * Successor, Ancestor, Original or copy. */
REPLICA_SCENARIO(descent_of_clusters, 1)
{
    enum { FOUNDED, RECOVERED, RESTORED, SIBLING, COPY, COPY_RECOVERED, STRANGER, COUNT };
    static const char *const relations[COUNT] = {".SSSc..", "A.S.c..", "AA..c..", "A...c..",
                                                 "OOOO.S.", "....A..", "......."};
    uint8_t ids[COUNT][CLUSTER_ID_BYTES], inverted[CLUSTER_ID_BYTES], original[CLUSTER_ID_BYTES];
    cluster_id_draw(ids[FOUNDED]);
    fixture_host()->wall_offset_ns -= (int64_t)skein_wall_ns() - (int64_t)SECOND_NS;
    cluster_id_draw_successor(ids[RECOVERED], ids[FOUNDED], 256);
    cluster_id_draw_successor(ids[RESTORED], ids[RECOVERED], 0);
    cluster_id_draw_successor(ids[SIBLING], ids[FOUNDED], 2);
    for (size_t i = 0; i < CLUSTER_ID_BYTES; i++)
        inverted[i] = (uint8_t)~ids[RECOVERED][i];
    cluster_id_of_backup(original, inverted);
    cluster_id_draw_copy(ids[COPY], original);
    cluster_id_draw_successor(ids[COPY_RECOVERED], ids[COPY], 1);
    cluster_id_draw(ids[STRANGER]);
    for (uint32_t row = 0; row < COUNT; row++)
        for (uint32_t other = 0; other < COUNT; other++)
            EXPECT_IS(".SAOc"[descent_relation(ids[row], ids[other])], relations[row][other]);
    EXPECT(cluster_id_origin(ids[STRANGER]) == CLUSTER_FOUNDED &&
           cluster_id_origin(ids[COPY]) == CLUSTER_COPIED);
    EXPECT(cluster_id_origin(ids[RESTORED]) == CLUSTER_RESTORED &&
           cluster_id_origin(ids[SIBLING]) == CLUSTER_RECOVERED);
    EXPECT(cluster_id_was_recovered_on(ids[RECOVERED], 256) &&
           !cluster_id_was_recovered_on(ids[RECOVERED], 2));
}

/* The link's key for node 3, which the options give as 3 and with a name. */
static uint8_t
key_of_third(bool is_unrecorded, const char *name)
{
    members_sync_peers(host);
    struct replica_peer peer;
    EXPECT(host_knows(host, 3) && peer_table_listing(host->nodes, PEER_MEMBERS, 3, &peer));
    EXPECT(peer.key_unrecorded == is_unrecorded && strcmp(peer.host, name) == 0);
    return peer.key.bytes[0];
}

/* The log decides, and the options fill its gaps. A node that is behind believes a peer's newer
 * list, and a new one its options, because its log still has old keys. */
REPLICA_SCENARIO(which_key_counts, 3)
{
    start(cluster);
    struct replica_peer *listed = &leader->roster.peers[2];
    host->keys->given.peers[2].key = KEY(3);
    snprintf(host->keys->given.peers[2].host, sizeof listed->host, "three");
    EXPECT(key_of_third(true, "three") == 3);
    listed->addr.port++;
    EXPECT(key_of_third(true, "") == 3);
    listed->key = KEY(4);
    EXPECT(key_of_third(false, "") == 4);
    leader->phase = REPLICA_JOINING;
    EXPECT(leader->removal.was_member && key_of_third(false, "") == 4); /* it was removed */
    leader->removal.was_member = false;
    EXPECT(key_of_third(false, "") == 3);
    host->keys->newer = leader->roster;
    host->keys->newer.peers[2].key = KEY(5);
    host->keys->newer_index = leader->applied_index + 1;
    EXPECT(key_of_third(false, "") == 5);
    host->keys->newer_index--;
    leader->roster.count = 2;
    EXPECT(key_of_third(true, "three") == 3);
    leader->roster.count = 3;
    leader->phase = REPLICA_RUNNING;
    leader->removal.was_member = true;
    sleep_ms(2 * FIXTURE_TICK_MS);
    EXPECT(peer_table_has_key(host->nodes, PEER_MEMBERS, 3, &listed->key) &&
           listed->key.bytes[0] == 4);
}

/* Until there is a checkpoint, each restart would accept the key of a removed member again. */
REPLICA_SCENARIO(removal_is_checkpointed, 5)
{
    fixture_start_led_by(cluster, 1);
    own = (struct replica_keys){KEY(1), .migrating = true};
    fixture_replica(cluster, 2)->host->keys->own = &own;
    for (uint64_t step = 0; step <= 2; step++) {
        if (step == 0)
            test_change(cluster, REPLICA_DEMOTE, TEST_NODES(5));
        else if (step == 1)
            test_change(cluster, REPLICA_REMOVE, TEST_NODES(5));
        else
            test_change(cluster, REPLICA_REMOVE, TEST_NODES(3, 4));
        sleep_ms(FIXTURE_TIMEOUT_MS);
        const struct replica_status keyed = test_status(cluster, 2);
        EXPECT(keyed.checkpoint_index == (step ? keyed.raft.applied : 0));
        EXPECT(test_status(cluster, 1).checkpoints_taken == 0);
    }
}

/* With keys, a removed member that the options still name gets no time to connect at a start. */
REPLICA_SCENARIO(removed_member_is_dropped, 2)
{
    start(cluster);
    roster_drop(&leader->roster, 2);
    host->hint.nodes.count = 0;
    const uint64_t started_ns = host->started_ns;
    host->started_ns = 0;
    members_sync_peers(host);
    host->started_ns = started_ns;
    EXPECT(!host_peer(host, 2));
}

static bool
keeps_raft_from_third(uint32_t from, uint32_t to, struct bytes message)
{
    return to != 3 || message.data[0] != ENVELOPE_RAFT;
}

/* A new disk that no leader has admitted yet cannot have been removed, whoever refuses it. */
REPLICA_SCENARIO(refused_before_admission, 3)
{
    fixture_start_led_by(cluster, 1);
    test_stop(cluster, 3);
    test_empty(cluster, 3);
    fixture.passes = keeps_raft_from_third;
    fixture_start(cluster, 3);
    sleep_ms(30 * FIXTURE_TIMEOUT_MS);
    struct replica *joining = fixture_replica(cluster, 3);
    EXPECT(joining->phase == REPLICA_JOINING && raft_term(joining->raft) == 0);
    for (uint32_t node = 1; node <= 2; node++) {
        host_peer(joining->host, node)->path.heard_ns = 1;
        peer_table_edit_profile(joining->host->nodes, node)->refused_ns = skein_now_ns();
    }
    members_tick(joining->host, skein_now_ns());
    EXPECT(!fixture_has_failed(cluster, 3));
}
