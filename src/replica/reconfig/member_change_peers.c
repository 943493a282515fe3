/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps this node's connections in step with the roster, and stops the node once it is no longer a
 * member. It can learn that in three ways:
 *
 *   removed    it has applied the entry that removes it
 *   forgotten  it missed that entry, has no leader, and most peers refuse it, or a member's relay
 *              proves its removal (refusals.c)
 *   replaced   the leader addresses another Raft id with this node's number
 *
 * Invariant: the node keeps running while any of its Raft groups may need its vote. The verdict is
 * not stored, so a restarted node reaches it again from the same evidence.
 */
#include "base/mutation.h"
#include "base/sometimes.h"
#include "raft/codec.h"
#include "replica/membership/indexes.h"
#include "replica/membership/member_change.h"
#include "replica/reconfig/keys.h"
#include "replica/reconfig/member_change_groups.h"
#include "replica/reconfig/members.h"
#include "replica/reconfig/reconfig.h"
#include "replica/reconfig/removal.h"
#include "replica/replica.h"
#include "replica/request/forward.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

#include <inttypes.h>
#include <sys/param.h>

/* A removed node stays connected for this many election timeouts, so that it learns of its
 * removal. */
#define LINGER_TIMEOUTS 4u
/* Refusals by peers prove a removal only after this many election timeouts without a leader. */
#define LONELY_TIMEOUTS 20u

static uint64_t
timeouts_ns(const struct host *host, uint32_t count)
{
    return count * host->options.election_ticks * host->options.tick_ns;
}

static void
forget_peer(struct host *host, struct peer *peer)
{
    if (host->link->ops->drop_peer)
        host->link->ops->drop_peer(host->link, peer->node);
    for (uint32_t i = 0; i < host->group_count; i++)
        forward_lost(host->groups[i], peer->node);
    peer->is_removed = true;
    host_log(host, OBS_INFO, "a node is no longer a peer", "peer=%u", peer->node);
}

/* Whether no snapshot transfer still uses the peer slot @slot. */
static bool
is_idle(const struct host *host, uint32_t slot)
{
    for (uint32_t i = 0; i < host->group_count; i++)
        if (host->groups[i]->views[slot].send)
            return false;
    return true;
}

/* Returns a peer slot for @node: the slot that it already has, an empty slot, or the slot of a node
 * that is gone. */
static struct peer *
slot_for(struct host *host, uint32_t node)
{
    struct peer *free_slot = NULL;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        if (peer_at(host, i)->node == node)
            return peer_at(host, i);
        if (peer_at(host, i)->is_removed && is_idle(host, i))
            free_slot = peer_at(host, i);
    }
    if (host->peer_count < REPLICA_NODES_MAX) {
        free_slot = &host->peers[host->peer_count++];
        *free_slot = (struct peer){.is_removed = true};
    }
    return free_slot;
}

static void
take_peer(struct host *host, const struct replica_peer *wanted)
{
    struct peer *peer = slot_for(host, wanted->node);
    if (!peer)
        return; /* a change of members never needs more slots than there are */
    if (peer->is_removed && peer->node != wanted->node) {
        host_peer_deinit(peer);
        *peer = (struct peer){.node = wanted->node};
        for (uint32_t i = 0; i < host->group_count; i++)
            read_round_on_lost(host->groups[i], (uint32_t)(peer - host->peers));
    }
    host->silence.is_calm = false; /* the node may already be pinging the new peer */
    peer->is_removed = false;
    peer->leaving_ns = 0;
    int rc = host->link->ops->set_peer ? host->link->ops->set_peer(host->link, wanted) : 0;
    if (rc < 0)
        host_log(host, OBS_ERROR, "cannot set up a link to a peer", "peer=%u error=%s",
                 wanted->node, skein_error_name(rc));
}

/* Frees a peer slot by dropping a node of the former cluster, from which this cluster was
 * recovered. */
static void
drop_left_behind(struct host *host)
{
    struct peer *peer = &host->peers[host->peer_count - 1];
    skein_assert(host->former.left_behind_count > 0);
    while (!peer->is_left_behind)
        peer--;
    peer->is_left_behind = false;
    host->former.left_behind_count--;
    if (!host_knows(host, peer->node))
        forget_peer(host, peer);
}

static void
sync_peers(struct host *host)
{
    struct roster all = {0};
    for (uint32_t i = 0; i < host->group_count; i++) {
        const struct replica *replica = host->groups[i];
        roster_put_missing(&all, members_roster(replica));
        if (replica->change.status.state == REPLICA_CHANGE_RUNNING)
            roster_put_missing(&all, &replica->change.target);
    }
    roster_put_missing(&all, &host->hint.nodes);
    keys_complete(host, &all);
    host->known_count = all.count;
    for (uint32_t i = 0; i < all.count; i++)
        host->known[i] = roster_at(&all, i)->node;
    while (all.count + host->former.left_behind_count > REPLICA_NODES_MAX)
        drop_left_behind(host);
    for (uint32_t i = 0; i < all.count; i++)
        if (host->known[i] != host->options.node)
            take_peer(host, roster_at(&all, i));
    bootstrap_set_nodes(&host->bootstrap, host->known, all.count);
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct peer *peer = peer_at(host, i);
        if (peer->is_removed || roster_find(&all, peer->node) || peer->leaving_ns ||
            peer->is_left_behind)
            continue;
        /* At startup, drop the peer at once. Otherwise a removed member that the options still list
         * could connect at every restart. */
        if (host->keys->own && !host->started_ns)
            forget_peer(host, peer);
        else
            peer->leaving_ns = skein_deadline_in(timeouts_ns(host, LINGER_TIMEOUTS));
    }
}

void
members_sync_peers(struct host *host)
{
    if (host->link_started && host->bootstrap.state != BOOTSTRAP_UNINITIALIZED)
        sync_peers(host);
}

static bool
knows_all(const struct host *host, const struct roster *nodes)
{
    for (uint32_t i = 0; i < nodes->count; i++)
        if (!host_knows(host, roster_at(nodes, i)->node))
            return false;
    return true;
}

void
members_sync_group(struct replica *replica)
{
    struct host *host = replica->host;
    bool is_changing = replica->change.status.state == REPLICA_CHANGE_RUNNING;
    if (replica->group == 0 || !knows_all(host, members_roster(replica)) ||
        (is_changing && !knows_all(host, &replica->change.target)))
        members_sync_peers(host);
}

/* Does what members_sync_group has left out. That matters only while a node is known through other
 * groups alone, because a change of the first group or of the hints is handled at once. */
static void
sync_other_groups(struct host *host)
{
    const struct replica *first = host->groups[0];
    bool is_changing = first->change.status.state == REPLICA_CHANGE_RUNNING;
    for (uint32_t i = 0; host->group_count > 1 && i < host->known_count; i++) {
        uint32_t node = host->known[i];
        if (roster_find(members_roster(first), node) || roster_find(&host->hint.nodes, node) ||
            (is_changing && roster_find(&first->change.target, node)))
            continue;
        members_sync_peers(host);
        return;
    }
}

void
members_add_contacts(struct host *host, const struct roster *nodes)
{
    bool has_changed = false;
    /* Founders must agree on their peer lists, so only a node that merely joins may change its
     * list. */
    skein_assert(host->link_started && host->bootstrap.join_only);
    for (uint32_t i = 0; i < nodes->count; i++) {
        const struct replica_peer *peer = roster_at(nodes, i);
        const struct replica_peer *known = roster_find(&host->configured, peer->node);
        if (peer->node != host->options.node &&
            !(known && skein_public_key_equal(&known->key, &peer->key)))
            has_changed |=
                roster_put(&host->configured, peer) && roster_put(&host->keys->given, peer);
    }
    if (has_changed)
        sync_peers(host);
}

/* When a joint configuration ends, removes the departed nodes from the roster. */
static void
drop_gone(struct replica *replica, const struct raft_config *before)
{
    if (!raft_config_joint(before) || raft_config_joint(&replica->config))
        return;
    for (uint32_t i = 0; i < before->count; i++) {
        uint32_t node = replica_raft_node(id_at(before, i));
        if (members_find(replica, node) < 0) {
            roster_drop(&replica->roster, node);
            keys_on_revoked(replica);
        }
    }
}

void
members_apply_roster(struct replica *replica, const struct raft_entry *entry,
                     const struct raft_config *before)
{
    struct raft_conf_change change;
    struct roster roster;
    replica->change.settled_boot_ns = 0;
    drop_gone(replica, before);
    if (raft_decode_conf_change(entry->type, entry->data, &change) < 0 || !change.context.count)
        return;
    if (roster_decode(change.context, &roster) < 0) {
        replica_log(replica, OBS_ERROR, "ignoring a malformed member list in a configuration entry",
                    "index=%" PRIu64, entry->index);
        return;
    }
    if (keys_revokes(members_roster(replica), &roster))
        keys_on_revoked(replica);
    roster_succeed(&replica->roster, &roster);
}

/* Records this node's removal. A removal from any Raft group counts. The first group always removes
 * a node first (member_change_groups.h), but this node may have missed that entry. */
void
members_note_removed(struct replica *replica)
{
    struct host *host = replica->host;
    struct replica *first = host->groups[0];
    bool member = raft_config_find(&replica->config, host->raft_id) >= 0;
    uint64_t let_in_index = replica == first ? host->identity.let_in_index : 0;
    replica->removal.was_member |= member || host->identity.state == BOOTSTRAP_MEMBER ||
                                   (let_in_index && replica->applied_index >= let_in_index);
    replica->removal.removed = !member && replica->removal.was_member && replica->roster.count &&
                               !roster_find(&replica->roster, host->options.node);
    /* Every group comes here at each step of a change, so ask the others only during a removal. */
    bool removed = replica->removal.removed;
    for (uint32_t i = 0; first->removal.stop_ns && !removed && i < host->group_count; i++)
        removed = host->groups[i]->removal.removed;
    if (!removed)
        first->removal.stop_ns = 0;
    else if (!first->removal.stop_ns) {
        first->removal.stop_ns = skein_deadline_in(timeouts_ns(host, LINGER_TIMEOUTS));
        for (uint32_t i = 0; i < host->group_count; i++)
            request_send_away(host->groups[i]);
    }
}

/* When this replica last heard from a leader. raft_leader alone proves nothing, because a learner
 * never campaigns and so never forgets its leader. A dormant group sends no heartbeats, so there
 * any message from the leader's node counts. */
static uint64_t
leader_heard_ns(const struct replica *replica)
{
    uint64_t leader = raft_leader(replica->raft), heard_ns = replica->leader_heard_ns;
    const struct peer *peer = leader != RAFT_NONE && raft_asleep(replica->raft)
                                  ? host_peer(replica->host, replica_raft_node(leader))
                                  : NULL;
    if (peer && peer->path.heard_ns > heard_ns)
        heard_ns = peer->path.heard_ns;
    return heard_ns > replica->leader_since_ns ? heard_ns : replica->leader_since_ns;
}

bool
members_lonely(const struct replica *replica, uint64_t now_ns)
{
    bool follows = replica->phase == REPLICA_RUNNING || replica->phase == REPLICA_JOINING;
    bool is_dormant = replica->host->schedule.is_dormant;
    return replica->raft && follows && !is_dormant && !replica_is_leader(replica) &&
           now_ns - leader_heard_ns(replica) >= timeouts_ns(replica->host, LONELY_TIMEOUTS) / 2;
}

static uint64_t
refused_ns(const struct host *host, const struct peer *peer)
{
    return peer_table_profile(host->nodes, peer->node)->refused_ns;
}

/* Whether @peer has done nothing but refuse this node since @since_ns. A new member is also refused
 * by peers that have not yet applied its admission, so for a new member only peers that once
 * accepted it count. */
static bool
has_dropped(const struct host *host, const struct peer *peer, uint64_t since_ns)
{
    const struct replica *first = host->groups[0];
    bool is_new = host->let_in_here || (first->phase == REPLICA_JOINING && first->leader_heard_ns);
    return refused_ns(host, peer) > since_ns && peer->path.heard_ns <= since_ns &&
           (peer->path.heard_ns || !is_new);
}

/* Returns whether a peer has sent a roster that lacks this node and is newer than the local commit
 * index. This detects a removal even without refusals, as when the leader accepts this node's
 * connection because it is waiting to add the same node number again. */
static bool
is_unlisted(const struct host *host)
{
    const struct replica *first = host->groups[0];
    bool was_let_in = first->phase == REPLICA_RUNNING || first->removal.removed;
    return !host->options.is_partition && was_let_in &&
           host->keys->newer_index > raft_figures(first->raft).commit &&
           !roster_find(&host->keys->newer, host->options.node);
}

/* Returns whether this node is a learner that every voter refuses. Counting a majority of all peers
 * is not enough, because learners that were removed together still accept each other, and may
 * outnumber the voters. */
static bool
is_dropped_learner(const struct replica *replica, uint64_t since_ns)
{
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint64_t id = id_at(&replica->config, i);
        if (!raft_config_is(&replica->config, id, RAFT_VOTER | RAFT_OUTGOING))
            continue;
        uint32_t node = replica_raft_node(id);
        if (node == replica->host->options.node)
            return false;
        const struct peer *peer = host_peer(replica->host, node);
        if (!peer || peer->is_removed || !has_dropped(replica->host, peer, since_ns))
            return false;
    }
    return replica->config.count > 0;
}

/* Whether this node is a learner that a voter has addressed since @since_ns. The voters that refuse
 * it may then just be lagging, because a leader can apply an admission and fail before they learn
 * that it is committed. */
static bool
is_accepted_learner(const struct replica *replica, uint64_t since_ns)
{
    if (!raft_config_is(&replica->config, replica->host->raft_id, RAFT_LEARNER))
        return false;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint64_t id = id_at(&replica->config, i);
        const struct peer *peer = host_peer(replica->host, replica_raft_node(id));
        if (raft_config_is(&replica->config, id, RAFT_VOTER) && peer &&
            peer->path.heard_ns > since_ns)
            return true;
    }
    return false;
}

/* Whether a member's relay has proved the removal, and no leader has addressed this node since. */
static bool
is_turned_away(const struct replica *replica, uint64_t now_ns)
{
    uint64_t since_ns = MAX(leader_heard_ns(replica), replica->host->started_ns);
    return !replica_is_leader(replica) &&
           now_ns - since_ns >= timeouts_ns(replica->host, LINGER_TIMEOUTS) &&
           refusals_prove(replica->host, LINK_WRONG_NODE, since_ns);
}

/* Whether this node has missed its own removal. It never decides so just after a start, because its
 * peers may not know yet that it was admitted. */
static bool
is_forgotten(const struct replica *replica, uint64_t now_ns)
{
    uint64_t lonely_ns = timeouts_ns(replica->host, LONELY_TIMEOUTS);
    uint32_t others = 0, refused = 0;
    if (is_turned_away(replica, now_ns))
        return true;
    /* A term above 0 shows that a leader has admitted this joining node, even before the node's own
     * log has the admission. */
    bool joins =
        replica->group == 0 && replica->phase == REPLICA_JOINING && raft_term(replica->raft) > 0;
    if ((replica->phase != REPLICA_RUNNING && !joins) || replica_is_leader(replica) ||
        now_ns - leader_heard_ns(replica) < lonely_ns ||
        now_ns - replica->host->started_ns < lonely_ns)
        return false;
    /* The first Raft group's roster decides for all groups, except for a witness, which the first
     * group may drop while it still votes in another. */
    if (is_unlisted(replica->host) && (replica->group == 0 || !witness_is_self(replica)))
        return true;
    if (is_accepted_learner(replica, now_ns - lonely_ns))
        return false;
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        const struct peer *peer = peer_at(replica->host, i);
        /* A joining node's configuration may be far out of date, so such a node counts the peers
         * that have responded instead. */
        if (peer->is_removed || (joins ? !peer->path.heard_ns && !refused_ns(replica->host, peer)
                                       : members_find(replica, peer->node) < 0))
            continue;
        others++;
        refused += has_dropped(replica->host, peer, now_ns - lonely_ns);
    }
    /* The few peers that a joining node reaches may be just those that missed its admission. */
    if (joins && refused <= raft_config_count(&replica->config, RAFT_VOTER) / 2)
        return false;
    return refused > others / 2 || (!joins && is_dropped_learner(replica, now_ns - lonely_ns));
}

void
members_note_other_disk(struct replica *replica, uint64_t commit)
{
    if (!replica->removal.was_member || commit <= replica->applied_index)
        return;
    replica->removal.replaced_until_ns = skein_now_ns();
    if (!replica->removal.replaced_ns)
        replica->removal.replaced_ns = replica->removal.replaced_until_ns;
}

static bool
is_replaced(const struct replica *replica, uint64_t now_ns)
{
    return replica->removal.replaced_ns &&
           now_ns - replica->removal.replaced_until_ns <= timeouts_ns(replica->host, 1) &&
           now_ns - replica->removal.replaced_ns >= timeouts_ns(replica->host, LINGER_TIMEOUTS);
}

/* Whether a Raft group other than the first still counts this node as a voter. */
static bool
is_needed(const struct host *host, uint64_t now_ns)
{
    for (uint32_t i = 1; i < host->group_count && !mutation_on(MUTATION_REMOVED_TOO_SOON); i++) {
        const struct replica *replica = host->groups[i];
        if (raft_config_is(&replica->config, host->raft_id, RAFT_VOTER | RAFT_OUTGOING) &&
            !is_forgotten(replica, now_ns) && !is_replaced(replica, now_ns)) {
            sometimes("members.removed_but_needed");
            return true;
        }
    }
    return false;
}

void
members_tick(struct host *host, uint64_t now_ns)
{
    const struct replica *replica = host->groups[0];
    sync_other_groups(host);
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct peer *peer = peer_at(host, i);
        if (!peer->is_removed && peer->leaving_ns && now_ns >= peer->leaving_ns)
            forget_peer(host, peer);
    }
    if (!replica->raft)
        return;
    bool forgotten = is_forgotten(replica, now_ns);
    /* If a leader still addresses this Raft id, a later entry has added it again, and the node only
     * needs to catch up. Messages to another Raft id of the same node do not count. */
    bool removed = replica->removal.stop_ns && now_ns >= replica->removal.stop_ns &&
                   now_ns - replica->removal.addressed_ns >= timeouts_ns(host, 1);
    bool replaced = is_replaced(replica, now_ns);
    if ((!forgotten && !removed && !replaced) || is_needed(host, now_ns))
        return;
    sometimes_if(removed, "members.stops_removed");
    sometimes_if(forgotten, "members.stops_forgotten");
    if (replaced && host->options.is_partition)
        host_fail(host, -SKEIN_EREMOVED,
                  "a newer replica on node %u has taken the place of %.200s: stop the node, move "
                  "that directory away and start it again",
                  host->options.node, host->data_dir);
    else if (host->options.is_partition)
        host_retire(host);
    else if (replaced)
        host_fail(host, -SKEIN_EREMOVED,
                  "node %u now runs with another disk, which has replaced this one: do not start "
                  "it with %.200s again; to have one more node, give it a number and an empty "
                  "directory of its own",
                  host->options.node, host->data_dir);
    else
        host_fail(host, -SKEIN_EREMOVED,
                  "node %u was removed from the cluster%s; to let it in again, empty its data "
                  "directory and add it as a new node",
                  host->options.node,
                  !forgotten ? ""
                  : is_turned_away(replica, now_ns)
                      ? " while it was away: the member that is its relay has applied that change"
                  : replica->phase == REPLICA_JOINING
                      ? " while it was joining: most other members no longer list it"
                      : " while it was away: most other members no longer list it");
}

void
members_on_refused(void *owner, uint32_t node)
{
    struct host *host = owner;
    if (host_peer(host, node) && host->nodes)
        peer_table_edit_profile(host->nodes, node)->refused_ns = skein_now_ns();
}

void
membership_refresh(struct replica *replica)
{
    const struct host *host = replica->host;
    replica->follow.configured_count++;
    if (replica->phase == REPLICA_FAILED)
        return;
    members_note_removed(replica);
    enum replica_phase phase =
        raft_config_find(&replica->config, host->raft_id) >= 0 ? REPLICA_RUNNING : REPLICA_JOINING;
    if (phase == REPLICA_RUNNING && replica->phase == REPLICA_JOINING) {
        replica->host->let_in_here = true;
        obs_log(OBS_INFO, "replica", "was admitted", "node=%u group=%u", host->options.node,
                host->options.partition);
    }
    if (phase == REPLICA_JOINING && replica->phase == REPLICA_RUNNING &&
        !host->groups[0]->removal.stop_ns && !host->options.is_partition)
        obs_log(OBS_WARN, "replica", "this disk was taken out of the cluster",
                "node=%u group=%u remedy=\"empty the data directory to rejoin as a new replica\"",
                host->options.node, host->options.partition);
    replica->phase = phase;
    if (replica->group == 0)
        members_wake_followers(replica->host);
}
