/* SPDX-License-Identifier: Apache-2.0 */
/* bootstrap.h driven: gossip, the durable steps of the bootstrap, and letting new disks in. */
#include "base/units.h"
#include "core/backoff.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/driver/driver.h"
#include "replica/membership/indexes.h"
#include "replica/peer/status_msg.h"
#include "replica/peer/foreign_cluster.h"
#include "replica/reconfig/members.h"
#include "replica/reconfig/roles.h"
#include "replica/recovery/startup.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/state/log.h"
#include "skein/shard.h"
#include "raft/membership/confchange.h"
#include "raft/quiesce.h"
#include "replica/reconfig/reconfig.h"
#include "replica/recovery/lost_quorum.h"
#include "replica/membership/cluster_id.h"
#include "replica/reconfig/member_change_groups.h"
#include "replica/state/replica.h"
#include "skein/error.h"

#include <inttypes.h>
#include <stdio.h>

#define GOSSIP_NS_MIN (5 * MS_NS)
#define GOSSIP_UNINITIALIZED_NS (100 * MS_NS)
#define GOSSIP_JOINING_NS (500 * MS_NS)
/* A smaller state is copied long before a write times out. */
#define LONG_COPY_BYTES (UINT64_C(4) << 20)

/*
 * The number of Raft groups has a message of its own, which precedes each bootstrap message of a
 * node with several groups. If two numbers differ, the node of lower standing fails.
 */
#define GROUPS_MESSAGE 3u /* in place of a bootstrap message's version */
enum standing { STANDING_NEW, STANDING_DECIDES, STANDING_INITIALIZED };

static enum standing
own_standing(const struct bootstrap *bootstrap)
{
    if (bootstrap->state != BOOTSTRAP_UNINITIALIZED)
        return STANDING_INITIALIZED;
    bool decides = !bootstrap->join_only && bootstrap->peers[0].node == bootstrap->node;
    return decides ? STANDING_DECIDES : STANDING_NEW;
}

static void
tell_groups(struct host *host, uint32_t node)
{
    struct wire_writer out = {0};
    wire_put_u8(&out, ENVELOPE_BOOTSTRAP);
    wire_put_u8(&out, GROUPS_MESSAGE);
    wire_put_u8(&out, (uint8_t)own_standing(&host->bootstrap));
    wire_put_u32(&out, host->group_count);
    outbox_send_writer(host, node, &out);
    wire_writer_deinit(&out);
}

static void
hear_groups(struct host *host, uint32_t from, struct wire_reader in)
{
    enum standing own = own_standing(&host->bootstrap), theirs = wire_get_u8(&in);
    uint32_t count = wire_get_u32(&in);
    if (!wire_done(&in) || theirs > STANDING_INITIALIZED || count == 0)
        host->counters.undecodable_dropped++;
    else if (count == host->group_count || !host_peer(host, from))
        return;
    else if (own > theirs)
        tell_groups(host, from);
    else if (own < theirs)
        host_fail(host, -SKEIN_EIDENTITY,
                  "node %u has %u Raft groups, and this node has %u; empty %.300s, and start this "
                  "node with the same group_count (--groups)",
                  from, count, host->group_count, host->data_dir);
}

static void
tell(struct host *host, uint32_t node, bool join)
{
    if (host->group_count > 1)
        tell_groups(host, node);
    struct bootstrap_message message;
    struct wire_writer out = {0};
    /* A node that asks to join does not count as a founder. */
    join = join || foreign_cluster_is_unadmitted(host) ||
           foreign_cluster_bars_founding(host, skein_now_ns());
    bootstrap_compose(&host->bootstrap, node, join, &message);
    wire_put_u8(&out, ENVELOPE_BOOTSTRAP);
    bootstrap_encode(&out, &message);
    outbox_send_writer(host, node, &out);
    wire_writer_deinit(&out);
}

static void
tell_all(struct host *host, bool join)
{
    for (uint32_t i = 0; i < host->peer_count; i++)
        if (!peer_at(host, i)->is_removed)
            tell(host, peer_at(host, i)->node, join);
}

/* Durable first: from then on this disk is what it says it is. */
static void
finish_bootstrap(struct host *host, enum bootstrap_state state, const struct bootstrap_map *map)
{
    char why[512] = "";
    struct identity next = host->identity;
    next.state = state;
    next.map = *map;
    int rc = identity_write(host->data_dir, &next);
    if (rc < 0) {
        host_fail(host, rc, "%s/identity: cannot be written (%s)", host->data_dir,
                  skein_error_name(rc));
        return;
    }
    host->identity = next;
    bootstrap_done(&host->bootstrap, state, map);
    members_sync_peers(host);
    host_log(host, OBS_INFO, "bootstrapped", "as=%s members=%u", bootstrap_state_name(state),
             map->count);
    rc = recover_start(host, why);
    if (rc < 0)
        host_fail(host, rc, "%s", why);
}

/*
 * Where the log took this disk in is noted durably, so that one which was taken out again knows
 * that, and one which only has to catch up so far does not take itself for removed.
 */
static void
note_let_in(struct replica *replica)
{
    struct host *host = replica->host;
    struct identity next = host->identity;
    next.let_in_index = replica->applied_index;
    int rc = identity_write(host->data_dir, &next);
    if (rc < 0) /* the next process tries again */
        host_log(host, OBS_WARN, "cannot write the identity file", "error=%s",
                 skein_error_name(rc));
    host->identity.let_in_index = next.let_in_index;
}

static bool
waits_for_a_group(const struct host *host)
{
    for (uint32_t i = 0; i < host->group_count; i++)
        if (host->groups[i]->phase == REPLICA_JOINING)
            return true;
    return false;
}

bool
membership_is_settled(const struct host *host)
{
    bool is_admitted = host->identity.state == BOOTSTRAP_MEMBER || host->identity.let_in_index;
    return is_admitted && host->next_gossip_ns == SKEIN_NEVER && !host->foreign_cluster.yield_ns;
}

void
membership_turn(struct host *host, uint64_t now_ns)
{
    struct replica *replica = host->groups[0];
    foreign_cluster_turn(host, now_ns);
    if (bootstrap_may_decide(&host->bootstrap) && !foreign_cluster_bars_founding(host, now_ns) &&
        host->failure == 0) {
        uint8_t cluster[16];
        struct bootstrap_map map;
        cluster_id_draw(cluster);
        bootstrap_draw_map(&host->bootstrap, cluster, &map);
        finish_bootstrap(host, BOOTSTRAP_MEMBER, &map);
        if (host->failure == 0)
            tell_all(host, false);
    }
    if (host->identity.state == BOOTSTRAP_JOINING && replica->phase == REPLICA_RUNNING &&
        !host->identity.let_in_index && replica->applied_index)
        note_let_in(replica);
    bool uninitialized = host->bootstrap.state == BOOTSTRAP_UNINITIALIZED;
    bool joining = host->bootstrap.state == BOOTSTRAP_JOINING && waits_for_a_group(host) &&
                   !replica->removal.stop_ns;
    if (!uninitialized && !joining && !members_lonely(replica, now_ns) &&
        !foreign_cluster_is_possible(host)) {
        host->next_gossip_ns = SKEIN_NEVER;
        return;
    }
    if (host->next_gossip_ns != SKEIN_NEVER && now_ns < host->next_gossip_ns)
        return;
    uint64_t pause_ns = uninitialized || foreign_cluster_holds_requests(host, now_ns)
                            ? GOSSIP_UNINITIALIZED_NS
                            : GOSSIP_JOINING_NS;
    /* A split, or the refill of a lost disk, waits until the new replica has joined. */
    if (host->options.is_partition || joining)
        pause_ns = backoff_since(host->started_ns, GOSSIP_NS_MIN, pause_ns);
    host->next_gossip_ns = now_ns + pause_ns;
    /* The leader admits only a replica whose edition it has heard. */
    if (joining) {
        host->status_msg.next_ns = 0;
        status_msg_tick(host, now_ns);
    }
    tell_all(host, joining);
}

static bool
answers(const struct replica *replica, uint64_t raft_id)
{
    struct raft_status status;
    raft_status(replica->raft, &status);
    const struct raft_peer_status *peer = raft_status_peer(&status, raft_id);
    return peer && peer->recent_active;
}

/* A witness in a full member's place would cost a copy of the data. Without an @old disk the role
 * is unknown, as after a restore, but witnesses never outnumber the others. */
static bool
refuses_witness(struct replica *replica, int old, uint64_t applicant)
{
    struct peer *peer = host_peer(replica->host, replica_raft_node(applicant));
    uint32_t witness_count = 1;
    for (uint32_t i = 0; i < replica->config.count; i++)
        witness_count += witness_is(replica->config.ids[i]);
    if (old >= 0 ? witness_is(replica->config.ids[old])
                 : 2 * witness_count <= members_roster(replica)->count)
        return false;
    if (peer && peer->refused_witness != applicant) {
        peer->refused_witness = applicant;
        replica_log(replica, OBS_ERROR, "a full member cannot return as a witness",
                    "of=%u fix=\"empty its directory and start it without --witness, or remove "
                    "the member and add it again\"",
                    peer->node);
    }
    return true;
}

/* Whether a cluster that grows from one node, as after a restore, would commit nothing until one
 * more voter had the data. Only the first Raft group's roster can promise a later vote, and a group
 * that sleeps would not keep that promise. */
static bool
must_learn_first(const struct replica *replica)
{
    const struct host *host = replica->host;
    if (host->identity.map.count != 1 || host->options.is_partition || host->group_count > 1 ||
        host->options.quiesce_ticks || replica->edition.log < REPLICA_EDITION_KEYS ||
        replica->room.state_bytes < LONG_COPY_BYTES)
        return false;
    struct raft_status status;
    uint32_t voter_count = 1, ready_count = 0;
    raft_status(replica->raft, &status);
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint64_t id = id_at(&replica->config, i);
        const struct raft_peer_status *peer = raft_status_peer(&status, id);
        if (!(replica->config.roles[i] & RAFT_VOTER))
            continue;
        voter_count++;
        ready_count += id == host->raft_id || (peer && peer->state == RAFT_REPLICATE);
    }
    return ready_count <= voter_count / 2;
}

/* The promise is in the log, so it outlasts this leader. members_turn keeps it. */
static void
promise_vote(const struct replica *replica, uint32_t node, struct wire_writer *out)
{
    struct roster roster = *members_roster(replica);
    for (uint32_t i = 0; i < roster.count; i++)
        roster.peers[i].to_promote |= roster.peers[i].node == node;
    roster_encode(out, &roster);
}

/* A restored node asks for another cluster only while it is alone. A second member would end that
 * before the original has answered, and would take the copy's data. */
static bool
must_stay_alone(const struct host *host)
{
    return !host->options.is_partition && foreign_cluster_is_possible(host) &&
           foreign_cluster_holds_requests(host, skein_now_ns());
}

/* The leader replaces a node's disk: the old one out, then the new one in, one change at a time. */
static void
let_in(struct replica *replica, uint64_t applicant)
{
    struct host *host = replica->host;
    /* A group may sleep under the old disk, and takes the new one's beats for its leader's. */
    uint64_t leader = replica->raft ? raft_leader(replica->raft) : RAFT_NONE;
    if (leader != applicant && replica_raft_node(leader) == replica_raft_node(applicant))
        replica_wake(replica);
    if (!replica->raft || !replica_is_leader(replica) || must_stay_alone(host) ||
        raft_config_find(&replica->config, applicant) >= 0 ||
        !edition_admits(replica, replica_raft_node(applicant)) ||
        members_on_applicant(replica, applicant))
        return;
    int old = members_find(replica, replica_raft_node(applicant));
    /* It was emptied just now, its number is given twice (twin.c), or the group has slept since. */
    if (old >= 0 && answers(replica, replica->config.ids[old])) {
        raft_wake_to_ask(replica->raft, replica->config.ids[old]);
        replica_signal(replica);
        return;
    }
    if (witness_is(applicant) && refuses_witness(replica, old, applicant))
        return;
    enum raft_change_type add =
        witness_is(applicant) ? RAFT_CHANGE_ADD_WITNESS : RAFT_CHANGE_ADD_VOTER;
    if (!witness_is(applicant) &&
        roles_was_learner(replica, members_roster(replica), replica_raft_node(applicant)))
        add = RAFT_CHANGE_ADD_LEARNER;
    struct raft_conf_change change = {.v1 = true, .changes = {{add, applicant}}, .change_count = 1};
    if (old >= 0)
        change.changes[0] = (struct raft_change){RAFT_CHANGE_REMOVE, replica->config.ids[old]};
    if (old >= 0 && replica->config.roles[old] == RAFT_LEARNER) {
        /* Both at once, or it would be forgotten in between what it was. */
        change.v1 = false;
        change.changes[change.change_count++] =
            (struct raft_change){RAFT_CHANGE_ADD_LEARNER, applicant};
    }
    struct wire_writer roster = {0};
    if (change.changes[0].type == RAFT_CHANGE_ADD_VOTER && must_learn_first(replica)) {
        promise_vote(replica, replica_raft_node(applicant), &roster);
        change.changes[0].type = RAFT_CHANGE_ADD_LEARNER;
        change.context = bytes_borrow(roster.data, roster.count);
    }
    uint64_t index, term;
    int rc = raft_propose_config(replica->raft, &change, &index, &term);
    wire_writer_deinit(&roster);
    replica_signal(replica);
    host_log(host, OBS_INFO,
             old >= 0 ? "removing a node's former replica" : "admitting a node's new replica",
             "of=%u result=%s", replica_raft_node(applicant),
             rc < 0 ? skein_error_name(rc) : "proposed");
}

void
membership_on_message(struct host *host, uint32_t from, struct bytes data)
{
    struct bootstrap_message message;
    struct bootstrap_outcome outcome;
    struct wire_reader in = wire_reader_of(data.data + 1, data.count - 1);
    if (data.count > 1 && data.data[1] == GROUPS_MESSAGE) {
        hear_groups(host, from, wire_reader_of(data.data + 2, data.count - 2));
        return;
    }
    if (host->failure < 0)
        return;
    if (bootstrap_decode(&in, &message) < 0) {
        host->counters.undecodable_dropped++;
        return;
    }
    bootstrap_step(&host->bootstrap, from, &message, skein_random(), &outcome);
    if (outcome.refused)
        host_log(host, OBS_ERROR, "peer is configured differently",
                 "from=%u why=\"its cluster name or its list of nodes differs from this node's\"",
                 from);
    foreign_cluster_on_message(host, from, &message);
    if (outcome.adopt)
        finish_bootstrap(host, BOOTSTRAP_MEMBER, &outcome.map);
    else if (outcome.join)
        finish_bootstrap(host, BOOTSTRAP_JOINING, &outcome.map);
    if (host->failure < 0)
        return;
    if (outcome.reply)
        tell(host, from, false);
    if (message.state != BOOTSTRAP_UNINITIALIZED)
        hint_answer(host, from, message.join);
    if (outcome.applicant)
        lost_quorum_note(host, outcome.applicant);
    for (uint32_t i = 0; outcome.applicant && i < host->group_count; i++)
        let_in(host->groups[i], outcome.applicant);
    if (bootstrap_may_decide(&host->bootstrap) || outcome.join)
        driver_signal(host);
}
