/* SPDX-License-Identifier: Apache-2.0 */
/* Turns a request into a target membership, and validates it. Nothing is written here, so a refused
 * request has no effect. member_change.c then works toward the target. */
#include "base/assert.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "replica/fence.h"
#include "replica/membership/indexes.h"
#include "replica/membership/member_change.h"

#include <stdio.h>
#include <string.h>

#include "replica/reconfig/guard.h"
#include "replica/reconfig/keys.h"
#include "replica/reconfig/members.h"
#include "replica/reconfig/reconfig.h"
#include "replica/reconfig/roles.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "replica/membership/relays.h"
#include "skein/error.h"
#include "skein/shard.h"

struct wanted {
    const struct replica *replica;
    struct roster roster;
    uint8_t roles[REPLICA_NODES_MAX]; /* parallel to roster.peers */
    char *why;
};

static int
complain(struct wanted *wanted, int code, const char *what, uint32_t node)
{
    snprintf(wanted->why, 512, what, node);
    return code;
}

static void
want(struct wanted *wanted, const struct replica_peer *peer, uint8_t role)
{
    struct wanted old = *wanted;
    bool known = roster_find(&old.roster, peer->node);
    if (!roster_put(&wanted->roster, peer))
        return; /* want_added has checked that there is space */
    for (uint32_t i = 0, from = 0; i < wanted->roster.count; i++) {
        bool it = wanted->roster.peers[i].node == peer->node;
        wanted->roles[i] = it ? role : old.roles[from];
        from += !it || known;
    }
}

static void
unwant(struct wanted *wanted, uint32_t node)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < wanted->roster.count; i++)
        if (roster_at(&wanted->roster, i)->node != node)
            wanted->roles[kept++] = wanted->roles[i];
    roster_drop(&wanted->roster, node);
}

void
members_present(const struct replica *replica, struct roster *out_roster,
                uint8_t out_roles[REPLICA_NODES_MAX])
{
    *out_roster = *members_roster(replica);
    for (uint32_t i = 0; i < out_roster->count; i++) {
        int at = members_find(replica, roster_at(out_roster, i)->node);
        bool learner = at >= 0 && (replica->config.roles[at] & RAFT_LEARNER);
        out_roles[i] = learner ? RAFT_LEARNER : RAFT_VOTER;
    }
}

uint32_t
members_without_disk(const struct replica *replica, const struct roster *roster)
{
    for (uint32_t i = 0; i < roster->count; i++)
        if (members_find(replica, roster_at(roster, i)->node) < 0)
            return roster_at(roster, i)->node;
    return 0;
}

static int
want_added(struct wanted *wanted, const struct replica_peer *given, uint8_t role)
{
    /* A member whose address changes keeps its key, and its ticket stays marked as used. */
    struct replica_peer merged = *given;
    const struct replica_peer *peer = &merged;
    const struct replica_peer *known = roster_find(members_roster(wanted->replica), peer->node);
    if (known && !replica_key_is_set(&peer->key))
        merged.key = known->key;
    if (known)
        merged.ticket = known->ticket;
    if (peer->addr.port == 0 && !replica_peer_needs_relay(given))
        return complain(wanted, -SKEIN_EINVALID, "node %u needs an address to be added",
                        peer->node);
    for (uint32_t i = 0; i < wanted->roster.count; i++) {
        const struct replica_peer *other = roster_at(&wanted->roster, i);
        if (other->node != peer->node && replica_key_is_set(&peer->key) &&
            skein_public_key_equal(&other->key, &peer->key))
            return complain(wanted, -SKEIN_EINVALID, "node %u has that key already", other->node);
    }
    const char *objection = keys_object(wanted->replica->host, peer, known != NULL);
    if (objection)
        return complain(wanted, -SKEIN_EINVALID, objection, peer->node);
    if (!roster_find(&wanted->roster, peer->node) && wanted->roster.count == REPLICA_NODES_MAX)
        return complain(wanted, -SKEIN_EINVALID, "there would be more than %u nodes",
                        REPLICA_NODES_MAX);
    want(wanted, peer, role);
    return 0;
}

static int
want_role(struct wanted *wanted, uint32_t node, uint8_t role)
{
    const struct replica_peer *known = roster_find(&wanted->roster, node);
    if (!known)
        return complain(wanted, -SKEIN_ENOTFOUND, "node %u is not a member", node);
    struct replica_peer peer = *known;
    peer.to_promote = false;
    want(wanted, &peer, role);
    return 0;
}

static int
want_moved(struct wanted *wanted, const struct replica_peer *peer)
{
    const struct replica_peer *known = roster_find(&wanted->roster, peer->node);
    if (!known)
        return complain(wanted, -SKEIN_ENOTFOUND, "node %u is not a member", peer->node);
    struct replica_peer *moved = &wanted->roster.peers[known - wanted->roster.peers];
    moved->addr = peer->addr;
    memcpy(moved->host, peer->host, sizeof moved->host);
    return 0;
}

/* Whether @node is still a member of a Raft group other than the first. */
static bool
is_leaving(const struct replica *replica, uint32_t node)
{
    for (uint32_t i = 1; i < replica->host->group_count; i++)
        if (members_find(replica->host->groups[i], node) >= 0)
            return true;
    return false;
}

/* Whether a running change is waiting to add @node. Removing the node cancels that change. */
static bool
is_awaited(const struct replica *replica, uint32_t node)
{
    return replica->change.status.state == REPLICA_CHANGE_RUNNING &&
           roster_find(&replica->change.target, node);
}

static int
want_removed(struct wanted *wanted, uint32_t node)
{
    if (!roster_find(&wanted->roster, node) &&
        (is_leaving(wanted->replica, node) || is_awaited(wanted->replica, node)))
        return 0;
    if (!roster_find(&wanted->roster, node))
        return complain(wanted, -SKEIN_ENOTFOUND, "node %u is not a member", node);
    unwant(wanted, node);
    return 0;
}

/* Makes the given nodes the only members. An existing member may be named without its address. */
static int
want_set(struct wanted *wanted, const struct replica_change *change)
{
    const struct roster present = wanted->roster;
    wanted->roster.count = 0;
    for (uint32_t i = 0; i < change->peer_count; i++) {
        const struct replica_peer *known = roster_find(&present, peer_at(change, i)->node);
        bool as_it_is = known && peer_at(change, i)->addr.port == 0 &&
                        !replica_peer_needs_relay(peer_at(change, i));
        int rc = want_added(wanted, as_it_is ? known : peer_at(change, i), RAFT_VOTER);
        if (rc < 0)
            return rc;
    }
    for (uint32_t i = 0; i < wanted->roster.count; i++)
        if (roles_was_learner(wanted->replica, &wanted->roster, wanted->roster.peers[i].node))
            wanted->roles[i] = RAFT_LEARNER;
    return 0;
}

static bool
is_as_named(const struct replica_peer *listed, const struct replica_peer *named)
{
    /* A host name matches any address, because a cluster with older members records the resolved
     * address instead of the name. */
    bool has_place = named->addr.port == 0 || named->host[0] || peer_same_place(listed, named);
    return has_place &&
           (!replica_key_is_set(&named->key) || skein_public_key_equal(&listed->key, &named->key));
}

/* Replaces @old by @successor, which inherits the old node's role. An earlier leader may have
 * finished the replacement, or have already promoted the successor and demoted the old node. */
static int
want_replaced(struct wanted *wanted, const struct replica_peer *old,
              const struct replica_peer *successor)
{
    const struct raft_config *config = &wanted->replica->config;
    int at = members_find(wanted->replica, old->node);
    int successor_at = members_find(wanted->replica, successor->node);
    uint8_t role = RAFT_VOTER;
    if (at >= 0 && (config->roles[at] & RAFT_LEARNER) &&
        (successor_at < 0 || !(config->roles[successor_at] & RAFT_VOTER)))
        role = RAFT_LEARNER;
    const struct replica_peer *listed = roster_find(&wanted->roster, successor->node);
    bool done =
        !roster_find(&wanted->roster, old->node) && listed && is_as_named(listed, successor);
    if (done) {
        sometimes("members.replacement_already_done");
        return 0;
    }
    /* Refuse a successor that is already a voter, unless it is a witness. A witness becomes a voter
     * at once, so it may already vote when a new leader takes over an unfinished replacement. */
    if (at >= 0 && (config->roles[at] & RAFT_VOTER) && successor_at >= 0 &&
        (config->roles[successor_at] & RAFT_VOTER) && !witness_is(config->ids[successor_at]))
        return complain(
            wanted, -SKEIN_EINVALID,
            "node %u is a voter already: if you only want to drop the other node, remove it",
            successor->node);
    int rc = want_removed(wanted, old->node);
    return rc < 0 ? rc : want_added(wanted, successor, role);
}

static int
want_one(struct wanted *wanted, enum replica_change_kind kind, const struct replica_peer *peer)
{
    switch (kind) {
    case REPLICA_ADD:
        return want_added(wanted, peer, RAFT_VOTER);
    case REPLICA_ADD_LEARNER:
        return want_added(wanted, peer, RAFT_LEARNER);
    case REPLICA_REMOVE:
        return want_removed(wanted, peer->node);
    case REPLICA_PROMOTE:
        return want_role(wanted, peer->node, RAFT_VOTER);
    case REPLICA_DEMOTE:
        return want_role(wanted, peer->node, RAFT_LEARNER);
    case REPLICA_MOVE:
        return want_moved(wanted, peer);
    case REPLICA_REPLACE:
    case REPLICA_SET:
        break;
    }
    return -SKEIN_EINVALID;
}

static int
check_numbers(struct wanted *wanted, const struct replica_change *change)
{
    for (uint32_t i = 0; i < change->peer_count; i++) {
        uint32_t node = peer_at(change, i)->node;
        if (node == 0 || node > UINT16_MAX)
            return complain(wanted, -SKEIN_EINVALID, "no node's number: %u", node);
        for (uint32_t before = 0; before < i; before++)
            if (change->peers[before].node == node)
                return complain(wanted, -SKEIN_EINVALID, "node %u is named twice", node);
    }
    return 0;
}

static int
want_change(struct wanted *wanted, const struct replica_change *change)
{
    if (change->peer_count == 0 || change->peer_count > REPLICA_NODES_MAX ||
        (change->kind == REPLICA_REPLACE && change->peer_count != 2))
        return complain(wanted, -SKEIN_EINVALID, "invalid number of nodes: %u", change->peer_count);
    int rc = check_numbers(wanted, change);
    if (rc < 0)
        return rc;
    if (change->kind == REPLICA_SET)
        return want_set(wanted, change);
    if (change->kind == REPLICA_REPLACE)
        return want_replaced(wanted, &change->peers[0], &change->peers[1]);
    for (uint32_t i = 0; i < change->peer_count && rc == 0; i++)
        rc = want_one(wanted, change->kind, peer_at(change, i));
    return rc;
}

/* Checks for duplicate addresses in the final target, so that one change can swap two addresses. */
static int
check_places(struct wanted *wanted, const struct replica_change *change)
{
    const struct roster *roster = &wanted->roster;
    for (uint32_t i = change->peer_count; change->kind != REPLICA_MOVE && i-- > 0;) {
        const struct replica_peer *peer = roster_find(roster, change->peers[i].node);
        for (uint32_t o = 0; peer && change->peers[i].addr.port && o < roster->count; o++)
            if (roster_at(roster, o) != peer && peer_same_place(roster_at(roster, o), peer))
                return complain(wanted, -SKEIN_EINVALID, "node %u has that address already",
                                roster_at(roster, o)->node);
    }
    return 0;
}

/* Checks that the target has voters, fits the node limit, and could serve. */
static int
check_wanted(struct wanted *wanted, const struct replica_change *change)
{
    const struct replica *replica = wanted->replica;
    const struct guard_target target = {&wanted->roster, wanted->roles,
                                        change->kind == REPLICA_MOVE, change->replaces_absent};
    uint32_t together = wanted->roster.count, voter_count = 0, witness_count = 0;
    for (uint32_t i = 0; i < wanted->roster.count; i++) {
        int at = members_find(replica, roster_at(&wanted->roster, i)->node);
        if (wanted->roles[i] != RAFT_VOTER)
            continue;
        voter_count++;
        witness_count += at >= 0 && witness_is(replica->config.ids[at]);
    }
    for (uint32_t i = 0; i < members_roster(replica)->count; i++)
        together += !roster_find(&wanted->roster, roster_at(members_roster(replica), i)->node);
    if (voter_count == 0)
        return complain(wanted, -SKEIN_EINVALID, "no voter would be left%.0u", 0);
    if (voter_count == witness_count)
        return complain(wanted, -SKEIN_EINVALID, "no voter with the data would be left%.0u", 0);
    if (together > REPLICA_NODES_MAX)
        return complain(wanted, -SKEIN_EINVALID,
                        "the old and the new nodes together would be more than %u",
                        REPLICA_NODES_MAX);
    /* Give a ticket's holder a temporary error, so that it retries, because the member that blocks
     * it may just be restarting. */
    if (replica_find_relay_user(change->peers, change->peer_count) &&
        relay_users_are_barred(replica->host, &wanted->roster, wanted->why))
        return change->peers[0].ticket ? -SKEIN_EBUSY : -SKEIN_EINVALID;
    if (!change->force && relay_users_are_stranded(replica->host, &wanted->roster, wanted->why))
        return -SKEIN_EREFUSED;
    if (!change->force && guard_objects_to_target(replica, &target, wanted->why))
        return -SKEIN_EREFUSED;
    return 0;
}

static int
may_begin(const struct replica *replica, char out_why[512])
{
    if (!replica_is_leader(replica) || replica->phase == REPLICA_FAILED) {
        uint32_t leader = replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
        snprintf(out_why, 512, leader ? "node %u leads" : "no leader is known", leader);
        return -SKEIN_ENOTLEADER;
    }
    if (replica->applied_term != raft_term(replica->raft)) {
        snprintf(out_why, 512, "the leader is new and has not committed yet");
        return -SKEIN_ENOTLEADER;
    }
    /* A new request may replace a change that has made no progress for this long. */
    if (replica->change.status.state == REPLICA_CHANGE_RUNNING &&
        skein_now_ns() <
            replica->change.moved_ns + timeouts_ns(replica_timeouts(replica), TIMEOUT_OPERATION)) {
        snprintf(out_why, 512, "another change of members is in progress (%.200s)",
                 replica->change.status.note);
        return -SKEIN_EBUSY;
    }
    if (raft_config_joint(&replica->config)) {
        snprintf(out_why, 512, "the cluster is still leaving a joint configuration");
        return -SKEIN_EBUSY;
    }
    return 0;
}

int
replica_change_begin(struct replica *replica, const struct replica_change *change, uint64_t *out_id,
                     char out_why[512])
{
    struct wanted wanted = {.replica = replica, .why = out_why};
    int rc = may_begin(replica, out_why);
    if (rc < 0)
        return rc;
    members_present(replica, &wanted.roster, wanted.roles);
    rc = want_change(&wanted, change);
    if (rc == 0)
        rc = check_places(&wanted, change);
    if (rc == 0)
        rc = check_wanted(&wanted, change);
    struct fence_guard *guard = change->force ? NULL : replica->fence.guard;
    if (rc == 0 && guard && guard->objects(guard, &wanted.roster, wanted.roles, out_why))
        rc = -SKEIN_EREFUSED;
    if (rc < 0)
        return rc;
    *out_id = members_begin(replica, &wanted.roster, wanted.roles, change->force);
    replica->change.has_found_nodes = change->kind == REPLICA_MOVE;
    replica->change.replaces_absent = change->replaces_absent;
    return 0;
}

uint64_t
members_begin(struct replica *replica, const struct roster *target,
              const uint8_t roles[REPLICA_NODES_MAX], bool force)
{
    struct member_change *begun = &replica->change;
    skein_assert(replica_is_leader(replica));
    sometimes_if(begun->status.state == REPLICA_CHANGE_RUNNING, "members.change_superseded");
    if (begun->status.state == REPLICA_CHANGE_RUNNING)
        replica_log(replica, OBS_INFO, "change of members replaced", "note=\"%s\"",
                    begun->status.note);
    uint64_t proposed_index = begun->term == raft_term(replica->raft) ? begun->proposed_index : 0;
    *begun = (struct member_change){.term = raft_term(replica->raft),
                                    .proposed_index = proposed_index,
                                    .force = force,
                                    .target = *target,
                                    .moved_ns = skein_now_ns()};
    memcpy(begun->target_roles, roles, sizeof begun->target_roles);
    begun->status.id = skein_random() | 1;
    begun->status.state = REPLICA_CHANGE_RUNNING;
    snprintf(begun->status.note, sizeof begun->status.note, "has begun");
    replica_log(replica, OBS_INFO, "change of members begun", "nodes=%u force=%d", target->count,
                force);
    members_sync_peers(replica->host);
    replica_signal(replica);
    return begun->status.id;
}

int
replica_transfer(struct replica *replica, uint32_t node, char out_why[512])
{
    if (!replica_is_leader(replica)) {
        uint32_t leader = replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
        snprintf(out_why, 512, leader ? "node %u leads" : "no leader is known", leader);
        return -SKEIN_ENOTLEADER;
    }
    int at = node ? members_find(replica, node) : -1;
    if (node == replica->host->options.node)
        snprintf(out_why, 512, "node %u leads already", node);
    else if (node && at < 0)
        snprintf(out_why, 512, "node %u is not a member", node);
    else if (node && !(replica->config.roles[at] & RAFT_VOTER))
        snprintf(out_why, 512, "node %u is a learner: promote it first", node);
    else if (node && witness_is(replica->config.ids[at]))
        snprintf(out_why, 512, "node %u is a witness, which cannot lead", node);
    else if (node && !members_answers(replica, node))
        snprintf(out_why, 512, "node %u does not answer", node);
    else if (node && quarantine_peer_is_unfit(replica, node))
        snprintf(out_why, 512, "node %u cannot lead until its state has been replaced", node);
    else if (raft_transfer(replica->raft, node ? replica->config.ids[at] : RAFT_NONE) < 0)
        snprintf(out_why, 512, "there is no other voter");
    else {
        replica_signal(replica);
        return 0;
    }
    return -SKEIN_EINVALID;
}

uint32_t
replica_members(const struct replica *replica, struct replica_member out_members[RAFT_MEMBERS_MAX])
{
    const struct roster *roster = members_roster(replica);
    struct raft_status status = {0};
    uint32_t count = 0;
    if (replica->raft)
        raft_status(replica->raft, &status);
    for (uint32_t i = 0; i < roster->count; i++) {
        struct replica_member *member = &out_members[count++];
        int at = members_find(replica, roster_at(roster, i)->node);
        *member = (struct replica_member){.node = roster_at(roster, i)->node,
                                          .addr = roster_at(roster, i)->addr,
                                          .key = roster_at(roster, i)->key};
        replica_place_format(roster_at(roster, i), member->place);
        if (at < 0)
            continue;
        member->raft_id = replica->config.ids[at];
        member->roles = replica->config.roles[at];
        member->answers = status.role == RAFT_LEADER && members_answers(replica, member->node);
        const struct raft_peer_status *peer = raft_status_peer(&status, member->raft_id);
        if (peer) {
            member->match = peer->match;
            member->state = peer->state;
        }
    }
    return count;
}
