/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: entries of a newer edition come to be written when, and only when, every node reads them; a
 * node that does not, and meets them, stops and says which version it needs, from the log as well
 * as from a checkpoint.
 */
#include <string.h>

#include "base/units.h"
#include "replica/apply/apply.h"
#include "replica/control.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/control/internal.h"
#include "replica/membership/cluster_id.h"
#include "replica/reconfig/members.h"
#include "replica/replica.h"
#include "replica/request/request.h"
#include "replica/state/replica.h"
#include "replica/wire/entry.h"
#include "tests/support/replica_cluster.h"
#include "skein/error.h"
#include "skein/shard.h"

static bool
is_edition(struct test_cluster *cluster, uint64_t machine)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        if (cluster->nodes[node - 1].replica &&
            test_status(cluster, node).edition.machine != machine)
            return false;
    return true;
}

static bool
has_failed(struct test_cluster *cluster, uint64_t node)
{
    char why[512];
    return replica_failure(cluster->nodes[node - 1].replica, why) == -SKEIN_EFORMAT;
}

static bool
has_checkpoint(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).checkpoint_index > 0;
}

static void
restart(struct test_cluster *cluster, uint32_t node, uint16_t edition)
{
    char why[512];
    test_stop(cluster, node);
    cluster->editions[node - 1] = edition;
    EXPECT(test_start(cluster, node, why) == 0);
}

/* Two nodes of three are newer; then all; then one goes back, with its directory and without. */
REPLICA_SCENARIO(all_have_to_read_it, 3)
{
    char why[512];
    cluster->editions[0] = cluster->editions[1] = 2;
    cluster->editions[2] = 1;
    test_start_all(cluster);
    test_write_ids(cluster, test_leader(cluster), 1, 20);
    /* Longer than it takes a leader to look. */
    EXPECT(skein_sleep(skein_deadline_in(UINT64_C(2500000000))) == 0);
    EXPECT(is_edition(cluster, 1));
    restart(cluster, 3, 2);
    test_wait(cluster, is_edition, 2);
    test_write_ids(cluster, 1, 20, 40);
    /* Without keys, names and control commands, the log stays readable by older builds. */
    EXPECT(test_status(cluster, 1).edition.log == REPLICA_EDITION_LOG);
    restart(cluster, 3, 1);
    test_wait(cluster, has_failed, 3);
    EXPECT(replica_failure(cluster->nodes[2].replica, why) == -SKEIN_EFORMAT);
    EXPECT(strstr(why, ".2, which a newer version introduced"));
    test_stop(cluster, 3);
    test_empty(cluster, 3);
    EXPECT(test_start(cluster, 3, why) == 0);
    EXPECT(skein_sleep(skein_deadline_in(UINT64_C(2500000000))) == 0);
    EXPECT(replica_failure(cluster->nodes[2].replica, why) == 0);
    EXPECT(test_status(cluster, 3).phase == REPLICA_JOINING);
    restart(cluster, 3, 2);
    test_write_ids(cluster, 3, 40, 60);
    test_expect_once(cluster, 3, 1, 60);
}

/* What the founders have agreed on does not cover a later upgrade. */
REPLICA_SCENARIO(silent_founder_holds_an_upgrade_back, 3)
{
    cluster->editions[0] = cluster->editions[1] = cluster->editions[2] = 2;
    test_start_all(cluster);
    test_wait(cluster, is_edition, 2);
    test_stop(cluster, 3);
    restart(cluster, 1, 3);
    restart(cluster, 2, 3);
    test_write_ids(cluster, test_leader(cluster), 1, 5);
    EXPECT(skein_sleep(skein_deadline_in(3 * SECOND_NS)) == 0);
    EXPECT(is_edition(cluster, 2));
}

static bool
is_heard(struct test_cluster *cluster, uint64_t node)
{
    const struct peer *peer = host_peer(cluster->nodes[0].replica->host, (uint32_t)node);
    return peer && peer->edition.log;
}

static bool
is_settled(struct test_cluster *cluster, uint64_t machine)
{
    const struct replica_status status = test_status(cluster, 1);
    return status.edition.machine == machine &&
           cluster->nodes[0].replica->applied_index == status.raft.last_index;
}

/* Node 1 is alone at edition 3, and is told to add node 2, which reads only edition 2. */
static struct replica *
invite_older_node(struct test_cluster *cluster)
{
    char why[512];
    cluster->founder_count = 1;
    cluster->editions[0] = 3;
    cluster->editions[1] = 2;
    EXPECT(test_start(cluster, 1, why) == 0);
    test_wait(cluster, is_settled, 3);
    const struct replica_change add = test_change_of(cluster, REPLICA_ADD, TEST_NODES(2));
    test_begin(cluster, 1, &add);
    EXPECT(test_start(cluster, 2, why) == 0);
    test_wait(cluster, is_heard, 2);
    test_wait(cluster, is_settled, 3);
    return cluster->nodes[0].replica;
}

/* Has the leader take node 2's request to join. Returns whether it proposed an entry. */
static bool
proposes_admission(struct test_cluster *cluster, struct replica *leader)
{
    uint64_t last_index = test_status(cluster, 1).raft.last_index;
    EXPECT(members_on_applicant(leader, cluster->nodes[1].replica->host->raft_id));
    members_turn(leader, skein_now_ns());
    return test_status(cluster, 1).raft.last_index > last_index;
}

/* Has the leader look whether it can raise the edition. Returns whether it proposed an entry. */
static bool
proposes_rise(struct test_cluster *cluster, struct replica *leader)
{
    uint64_t last_index = test_status(cluster, 1).raft.last_index;
    leader->next_edition_ns = 0;
    edition_tick(leader, skein_now_ns());
    return test_status(cluster, 1).raft.last_index > last_index;
}

REPLICA_SCENARIO(a_rise_after_its_request_keeps_an_older_node_out, 2)
{
    EXPECT(!proposes_admission(cluster, invite_older_node(cluster)));
}

REPLICA_SCENARIO(an_unapplied_rise_keeps_an_older_node_out, 2)
{
    struct replica *leader = invite_older_node(cluster);
    leader->edition.machine = 2;
    EXPECT(edition_admits(leader, 2));
    EXPECT(proposes_rise(cluster, leader));
    EXPECT(!edition_admits(leader, 2));
    EXPECT(!proposes_admission(cluster, leader));
}

REPLICA_SCENARIO(an_unapplied_admission_holds_the_rise_back, 2)
{
    struct replica *leader = invite_older_node(cluster);
    leader->edition.machine = 2;
    EXPECT(proposes_admission(cluster, leader));
    EXPECT(!proposes_rise(cluster, leader));
}

REPLICA_SCENARIO(stops_at_the_entry, 1)
{
    char why[512] = "";
    test_start_all(cluster);
    test_leader(cluster);
    struct bytes data = entry_of_edition((struct replica_edition){1, 9}, 1);
    const struct raft_entry entry = {.index = 1000, .data = data};
    edition_apply(cluster->nodes[0].replica, &entry);
    bytes_unref(&data);
    EXPECT(replica_failure(cluster->nodes[0].replica, why) == -SKEIN_EFORMAT);
    EXPECT(strstr(why, "1.9, which a newer version introduced"));
}

/* The log no longer tells what edition it is: the checkpoint does. */
REPLICA_SCENARIO(checkpoints_carry_it, 1)
{
    char why[512] = "";
    cluster->editions[0] = 3;
    cluster->checkpoint_entries = 10;
    test_start_all(cluster);
    test_wait(cluster, is_edition, 3);
    test_write_ids(cluster, 1, 1, 60);
    test_wait(cluster, has_checkpoint, 1);
    restart(cluster, 1, 3);
    EXPECT(is_edition(cluster, 3));
    test_stop(cluster, 1);
    cluster->editions[0] = 2;
    EXPECT(test_start(cluster, 1, why) == -SKEIN_EFORMAT);
    EXPECT(strstr(why, ".3, which a newer version introduced"));
}

SCENARIO(test_entry)
{
    struct replica_edition back;
    struct entry_reader reader;
    struct bytes data = entry_of_edition((struct replica_edition){2, 7}, 99);
    EXPECT(entry_is_word(data));
    EXPECT_IS(entry_time_ms(data), 99);
    EXPECT_IS(entry_open(&reader, data), -SKEIN_EPROTO);
    EXPECT_IS(entry_edition(data, &back), 0);
    EXPECT_IS(back.log, 2);
    EXPECT_IS(back.machine, 7);
    for (size_t count = 0; count < data.count; count++)
        EXPECT_IS(entry_edition(bytes_borrow(data.data, count), &back), -SKEIN_EPROTO);
    data.buf->data[8] ^= 2; /* another word */
    EXPECT(entry_is_word(data));
    EXPECT_IS(entry_edition(data, &back), -SKEIN_EPROTO);
    data.buf->data[8] ^= 2;
    data.buf->data[12] = 0; /* no edition */
    EXPECT_IS(entry_edition(data, &back), -SKEIN_EPROTO);
    bytes_unref(&data);
}

SCENARIO(test_pack)
{
    EXPECT_IS(edition_pack(REPLICA_EDITION_FIRST), 0);
    EXPECT(edition_covers(edition_unpack(0), REPLICA_EDITION_FIRST));
    struct replica_edition back = edition_unpack(edition_pack((struct replica_edition){1, 9}));
    EXPECT_IS(back.log, 1);
    EXPECT_IS(back.machine, 9);
    EXPECT(!edition_covers((struct replica_edition){2, 1}, back));
    EXPECT(!edition_covers(back, (struct replica_edition){2, 1}));
}

/* ---- decisions, on a replica that does not run ---- */

/* Node 1 of two, whose machine has edition 3. Node 2 has said that it reads @heard. */
static struct replica *
replica_at(struct replica_edition edition, struct replica_edition heard)
{
    static const struct replica_machine_ops ops = {.edition = 3};
    static struct host host;
    static struct host_keys keys;
    static struct replica replica;
    memset(&host, 0, sizeof host);
    memset(&replica, 0, sizeof replica);
    keys = (struct host_keys){0};
    host.keys = &keys;
    host.options.node = 1;
    host.options.machine_ops = &ops;
    host.peers[0].node = 2;
    host.peers[0].edition = heard;
    host.peer_count = 1;
    replica.host = &host;
    replica.edition = edition;
    replica.roster = (struct roster){{{.node = 1}, {.node = 2}}, 2};
    list_init(&replica.queue);
    return &replica;
}

#define EDITION(log, machine) ((struct replica_edition){log, machine})

SCENARIO(only_who_reads_the_log_is_admitted)
{
    EXPECT(edition_admits(replica_at(EDITION(1, 1), EDITION(0, 0)), 2));
    EXPECT(edition_admits(replica_at(EDITION(1, 1), EDITION(0, 0)), 3));
    EXPECT(!edition_admits(replica_at(EDITION(2, 1), EDITION(0, 0)), 2));
    EXPECT(!edition_admits(replica_at(EDITION(2, 1), EDITION(2, 1)), 3));
    EXPECT(edition_admits(replica_at(EDITION(2, 2), EDITION(2, 2)), 2));
    EXPECT(!edition_admits(replica_at(EDITION(2, 2), EDITION(1, 3)), 2));
}

SCENARIO(names_wait_for_every_member)
{
    const uint16_t keys = REPLICA_EDITION_KEYS;
    EXPECT(!edition_bars_names(replica_at(EDITION(keys, 1), EDITION(0, 0))));
    for (uint16_t heard = 0; heard <= REPLICA_EDITION_LOG; heard++) {
        struct replica *replica = replica_at(EDITION(keys - 1, 1), EDITION(heard, 1));
        EXPECT_IS(edition_bars_names(replica), heard < keys);
    }
}

REPLICA_SCENARIO(a_restored_cluster_waits_only_for_members_that_have_joined, 1)
{
    const uint64_t ids[] = {bootstrap_raft_id(1, 1), bootstrap_raft_id(3, 1),
                            bootstrap_raft_id(2, 1)};
    struct replica *replica = replica_at(EDITION(1, 1), EDITION(0, 0));
    cluster_id_draw_copy(replica->host->identity.map.cluster, (uint8_t[CLUSTER_ID_BYTES]){0});
    replica->host->started_ns = skein_now_ns();
    replica->config = raft_config_of(ids, 2);
    EXPECT(edition_bars_names(replica));
    EXPECT(skein_sleep(skein_deadline_in(3 * SECOND_NS)) == 0);
    EXPECT(!edition_bars_names(replica));
    replica->config = raft_config_of(ids, 3);
    EXPECT(edition_bars_names(replica));
}

/* Otherwise a founder that was lost before it said anything could never be removed. */
SCENARIO(a_member_that_needs_its_key_knows_keys)
{
    struct replica_keys keys = {0};
    struct replica *replica = replica_at(EDITION(1, 1), EDITION(0, 0));
    replica->host->keys->own = &keys;
    replica->roster.peers[1].key.bytes[0] = 1;
    EXPECT(edition_bars_names(replica));
    replica->change.status.state = REPLICA_CHANGE_RUNNING;
    EXPECT(!edition_bars_names(replica));
    keys.migrating = true;
    EXPECT(edition_bars_names(replica));
    replica->host->keys->own = NULL;
}

SCENARIO(an_edition_comes_unless_a_member_is_older)
{
    EXPECT(replica_edition_comes(replica_at(EDITION(1, 1), EDITION(0, 0)), 3));
    EXPECT(replica_edition_comes(replica_at(EDITION(1, 1), EDITION(2, 3)), 3));
    EXPECT(!replica_edition_comes(replica_at(EDITION(1, 1), EDITION(2, 2)), 3));
    EXPECT(!replica_edition_comes(replica_at(EDITION(1, 1), EDITION(2, 4)), 4));
}

static bool
holds_sessions(struct replica *replica, uint64_t now_ns, bool in_session)
{
    struct request request = {.in_session = in_session};
    list_push_back(&replica->queue, &request.link);
    bool holds = edition_holds_sessions(replica, now_ns);
    list_remove(&request.link);
    return holds;
}

SCENARIO(sessions_wait_briefly_for_an_edition_that_can_come)
{
    const uint16_t compares = REPLICA_EDITION_COMPARES;
    struct replica *replica = replica_at(EDITION(1, 1), EDITION(0, 0));
    EXPECT(!holds_sessions(replica, SECOND_NS, false));
    EXPECT(holds_sessions(replica, 10 * SECOND_NS, true));
    EXPECT(holds_sessions(replica, 12 * SECOND_NS, true));
    EXPECT(!holds_sessions(replica, 13 * SECOND_NS, true));
    EXPECT(holds_sessions(replica_at(EDITION(1, 1), EDITION(compares, 1)), 1, true));
    EXPECT(!holds_sessions(replica_at(EDITION(1, 1), EDITION(1, 1)), 1, true));
    EXPECT(!holds_sessions(replica_at(EDITION(compares, 1), EDITION(0, 0)), 1, true));
    for (uint16_t own = 1; own <= compares; own++) {
        replica = replica_at(EDITION(1, 1), EDITION(0, 0));
        replica->host->options.edition_max.log = own;
        EXPECT_IS(holds_sessions(replica, 1, true), own == compares);
    }
}

SCENARIO(a_refused_tag_leaves_nothing)
{
    char text[SKEIN_PROPOSAL_TEXT_BYTES_MAX + 2] = "";
    const struct skein_proposal_metadata metadata = {.correlation_id = text};
    struct wire_writer out = {0};
    memset(text, 'x', SKEIN_PROPOSAL_TEXT_BYTES_MAX);
    EXPECT(control_tag(&out, &metadata, bytes_borrow("c", 1)));
    text[SKEIN_PROPOSAL_TEXT_BYTES_MAX] = 'x';
    EXPECT(!(control_tag(&out, &metadata, bytes_borrow("c", 1))));
    EXPECT(!out.data);
}
