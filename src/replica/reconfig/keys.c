/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/keys.h"

#include <string.h>

#include "base/mem.h"
#include "net/addr.h"
#include "obs/log.h"
#include "replica/membership/indexes.h"
#include "replica/reconfig/join_wait.h"
#include "replica/reconfig/members.h"
#include "replica/reconfig/reconfig.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The pause before an automatic change, so that an operator can poll the previous change's
 * result. */
#define AFTER_CHANGE_NS UINT64_C(500000000)
/* How long a change may make no progress before a ticket or a promotion takes its place. An
 * operator who has added a node needs some time to start it. */
#define STALLED_AUTOMATIC_NS UINT64_C(6000000000)
#define STALLED_REQUESTED_NS UINT64_C(20000000000)
/* How long to tolerate refusals of our key. A peer briefly has old keys while it replays its
 * log. */
#define REFUSED_NS UINT64_C(3000000000)

void
keys_init(struct host *host)
{
    struct host_keys *keys = host->keys = &host->driver->keys;
    const struct bytes ticket = host->options.ticket;
    host->options.ticket = (struct bytes){0};
    if (host->options.driver) {
        skein_assert(!host->link || !host->link->keys);
        return;
    }
    keys->own = host->link ? host->link->keys : NULL;
    if (ticket.count)
        keys->ticket = bytes_copy(ticket.data, ticket.count);
    if (!keys->own)
        return;
    refusals_init(host);
    keys->given = host->configured;
    for (uint32_t i = 0; i < keys->given.count; i++) {
        struct replica_peer *given = roster_at(&keys->given, i),
                            *listed = &host->configured.peers[i];
        if (given->node == host->options.node) {
            given->key = keys->own->key;
            /* During a key rotation, list the previous key, because the other nodes know only that
             * key until the log records the new key. */
            bool rotating = replica_key_is_set(&keys->own->previous);
            listed->key = rotating ? keys->own->previous : keys->own->key;
        }
        /* List no key during a migration to keys, because some members may still run without their
         * key. A membership change copies this list into the log, and must not lock them out. */
        if (keys->own->migrating)
            listed->key = (struct skein_public_key){{0}};
    }
}

void
keys_deinit(struct host *host)
{
    if (host->options.driver)
        return;
    bytes_unref(&host->keys->ticket);
    mem_free(host->keys->waits);
    host->keys->waits = NULL;
}

/* Copies the key from the options. It copies the host name too if the options and the roster have
 * the same address. */
static void
fill_in(struct replica_peer *peer, const struct replica_peer *given)
{
    peer->key = given->key;
    if (!peer->host[0] && peer->addr.port == given->addr.port &&
        memcmp(peer->addr.ip, given->addr.ip, sizeof peer->addr.ip) == 0)
        memcpy(peer->host, given->host, sizeof peer->host);
}

/* Returns whether this node has a key and is still joining the cluster. A removed member is also in
 * REPLICA_JOINING, but does not count, because its roster is newer than its options. */
static bool
is_catching_up(const struct host *host)
{
    const struct replica *first = host->groups[0];
    return host->keys->own && first->phase == REPLICA_JOINING && !first->removal.was_member;
}

void
keys_complete(struct host *host, struct roster *peers)
{
    struct host_keys *keys = host->keys;
    bool behind = keys->newer_index > host->groups[0]->applied_index;
    /* A joining node trusts the peer list in its options over the rosters that it replays from the
     * log, because those rosters are older. */
    keys->catching_up = is_catching_up(host);
    /* Stop preferring the options once the node has applied up to a roster that the leader sent,
     * because that roster may have rotated keys. */
    bool prefers_options = keys->catching_up && (behind || keys->newer_index == 0);
    if (behind)
        roster_put_missing(peers, &keys->newer);
    if (keys->catching_up)
        roster_put_missing(peers, &host->configured);
    for (uint32_t i = 0; i < peers->count; i++) {
        struct replica_peer *peer = roster_at(peers, i);
        const struct replica_peer *given = roster_find(&keys->given, peer->node);
        const struct replica_peer *newer = behind ? roster_find(&keys->newer, peer->node) : NULL;
        if (newer)
            *peer = *newer;
        peer->key_unrecorded = !replica_key_is_set(&peer->key);
        if (given && replica_key_is_set(&given->key) &&
            (peer->key_unrecorded || (prefers_options && !newer)))
            fill_in(peer, given);
    }
}

void
keys_on_roster(struct host *host, struct bytes message)
{
    uint8_t cluster[16];
    uint64_t index;
    struct roster roster;
    if (envelope_get_roster_at(message, cluster, &index, &roster) < 0) {
        host->counters.undecodable_dropped++;
        return;
    }
    /* The rosters of partitions have no keys, so their replicas never send this message. */
    if (host->options.driver || memcmp(cluster, host->identity.map.cluster, sizeof cluster) != 0 ||
        index <= host->keys->newer_index || index <= host->groups[0]->applied_index)
        return;
    host->keys->newer = roster;
    host->keys->newer_index = index;
    members_sync_peers(host);
}

bool
keys_revokes(const struct roster *before, const struct roster *after)
{
    for (uint32_t i = 0; i < before->count; i++) {
        const struct replica_peer *old = roster_at(before, i), *now = roster_find(after, old->node);
        if (!now || !skein_public_key_equal(&old->key, &now->key))
            return true;
    }
    return false;
}

void
keys_on_revoked(struct replica *replica)
{
    if (replica->host->keys->own)
        replica_want_checkpoint(replica);
}

const char *
keys_object(const struct host *host, const struct replica_peer *peer, bool is_member)
{
    const struct replica_keys *own = host->keys->own;
    if (replica_key_is_set(&peer->key))
        return own ? NULL
                   : "node %u has a key, but this cluster talks plaintext: move it to keys first";
    if (!own || own->migrating || is_member)
        return NULL;
    const struct replica_peer *self = roster_find(&host->keys->given, host->options.node);
    if (net_addr_is_loopback(&peer->addr) && net_addr_is_loopback(&self->addr))
        return NULL;
    return "node %u needs a key, as the other members have: give it as NODE=KEY@ADDR:PORT, or let "
           "it join with a ticket (skein cluster invite)";
}

/* ---- the leader's own changes ---- */

bool
keys_may_change(const struct host *host)
{
    const struct replica *first = host->groups[0];
    if (!replica_leads(first) || host->stopping || raft_config_joint(&first->config))
        return false;
    if (first->change.status.state != REPLICA_CHANGE_RUNNING)
        return skein_now_ns() >= host->keys->next_look_ns;
    return members_stalled_ns(first) >=
           (first->change.is_automatic ? STALLED_AUTOMATIC_NS : STALLED_REQUESTED_NS);
}

/* Gets the key that @peer has proved, and returns whether there is one. The link reports a key
 * other than the listed key only if the listed key has endorsed it. */
static bool
proved_key(struct host *host, const struct replica_peer *peer, struct skein_public_key *out_key)
{
    const struct replica_keys *own = host->keys->own;
    if (peer->node != host->options.node)
        return members_answers(host->groups[0], peer->node) &&
               host->link->ops->peer_key(host->link, peer->node, out_key);
    *out_key = own->key;
    return !replica_key_is_set(&peer->key) || skein_public_key_equal(&peer->key, &own->previous);
}

/*
 * Adds the members' configured keys to @target, and returns whether any were missing. It adds none
 * until each such member has shown that its encrypted connection works, because recording a key
 * ends plaintext with that member.
 */
static bool
record_keys(struct host *host, struct roster *target)
{
    struct skein_public_key proved;
    uint32_t count = 0;
    for (int pass = 0; pass < 2; pass++)
        for (uint32_t i = 0; i < target->count; i++) {
            struct replica_peer *peer = roster_at(target, i);
            const struct replica_peer *given = roster_find(&host->keys->given, peer->node);
            if (replica_key_is_set(&peer->key) || !given || !replica_key_is_set(&given->key))
                continue;
            if (pass == 0 && !proved_key(host, peer, &proved))
                return false;
            if (pass == 1)
                fill_in(peer, given);
            count++;
        }
    return count > 0;
}

bool
keys_rotate(struct host *host, struct roster *target)
{
    bool changed = false;
    for (uint32_t i = 0; i < target->count; i++) {
        struct replica_peer *peer = roster_at(target, i);
        struct skein_public_key proved;
        if (!replica_key_is_set(&peer->key) || !proved_key(host, peer, &proved) ||
            skein_public_key_equal(&peer->key, &proved))
            continue;
        peer->key = proved;
        changed = true;
    }
    return changed;
}

/* Records why an admission is still waiting. A node whose ticket is being redeemed is already
 * connected, so it gets no further LINK_NOT_YET that would record the reason. */
static void
note_unfinished_admission(struct host *host)
{
    const struct replica *first = host->groups[0];
    for (uint32_t i = 0; i < first->change.target.count; i++) {
        const struct replica_peer *peer = roster_at(&first->change.target, i);
        if (peer->ticket && !roster_find(members_roster(first), peer->node))
            join_wait_note(host, peer->node, "its ticket is accepted, but %s",
                           members_answers(first, peer->node)
                               ? "adding it has not finished; skein cluster members says why"
                               : "it does not answer any more");
    }
}

static void
begin_due_change(struct host *host)
{
    struct replica *first = host->groups[0];
    struct roster target;
    uint8_t roles[REPLICA_NODES_MAX] = {0};
    members_present(first, &target, roles);
    bool is_running = first->change.status.state == REPLICA_CHANGE_RUNNING;
    if (is_running)
        note_unfinished_admission(host);
    /* Record no keys while a listed node has no replica in the configuration. The change would wait
     * for that node, and block the operator's changes meanwhile. */
    bool may_record = !is_running && keys_may_change(host) && !members_without_disk(first, &target);
    const char *what;
    if (may_record && keys_rotate(host, &target))
        what = "recording a rotated key";
    else if (may_record && record_keys(host, &target))
        what = "recording the members' keys";
    else if (promotion_choose(first, keys_may_change(host), &target, roles))
        what = "promoting an invited node";
    else
        return;
    obs_log(OBS_INFO, "replica", what, "node=%u", host->options.node);
    (void)members_begin(first, &target, roles, false);
    first->change.is_automatic = true;
}

static void
check_keyless(struct host *host)
{
    const struct replica *first = host->groups[0];
    const struct replica_peer *self = roster_find(&first->roster, host->options.node);
    if (first->phase == REPLICA_RUNNING && self && replica_key_is_set(&self->key))
        host_fail(host, -SKEIN_EIDENTITY,
                  "%.300s: the member list has a key for node %u, so its peers refuse plaintext; "
                  "start it with that key (--key)",
                  host->data_dir, host->options.node);
}

void
keys_on_refused(void *owner, uint32_t node)
{
    struct host *host = owner;
    if (host_peer(host, node) && host->nodes)
        peer_table_edit_profile(host->nodes, node)->key_refused_ns = skein_now_ns();
}

/* Returns whether a refusal by @peer counts as evidence that this node's key is wrong. On a running
 * member, only voters count, because only they must have seen a key rotation. A learner may have
 * missed it, and a node that is being added knows only the keys in its options. */
static bool
judges_key(const struct replica *first, const struct peer *peer)
{
    if (peer->is_removed)
        return false;
    if (first->phase != REPLICA_RUNNING)
        return true; /* this node has no vote to lose, and may not know the voters yet */
    int at = members_find(first, peer->node);
    return at >= 0 && (first->config.roles[at] & (RAFT_VOTER | RAFT_OUTGOING));
}

/* Fails the node if most other voters refuse its key. The local roster cannot decide that, because
 * the key may have been replaced while this node was down. */
static void
check_refusals(struct host *host, uint64_t now_ns)
{
    const struct replica *first = host->groups[0];
    uint32_t other_count = 0, refused_count = 0;
    if (!first->raft || host->foreign_cluster.is_first_start ||
        now_ns - host->started_ns < REFUSED_NS)
        return;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (peer->path.heard_ns)
            return;
        if (!judges_key(first, peer))
            continue;
        other_count++;
        uint64_t refused_ns = peer_table_profile(host->nodes, peer->node)->key_refused_ns;
        refused_count += refused_ns && refused_ns + REFUSED_NS > now_ns;
    }
    /* If this node's own roster lists its key, a relay's refusal proves that a member with a newer
     * log has seen the key replaced. */
    const struct replica_peer *self = roster_find(members_roster(first), host->options.node);
    bool is_replaced = self && host->keys->own &&
                       skein_public_key_equal(&self->key, &host->keys->own->key) &&
                       refusals_prove(host, LINK_WRONG_KEY, host->started_ns);
    if (refused_count > other_count / 2 || is_replaced)
        host_fail(host, -SKEIN_EIDENTITY,
                  "%.200s: the members list %s key for node %u. Start it with the key that skein "
                  "cluster members shows (--key), or give that one as --previous-key. If it is "
                  "lost, first run skein cluster add %u=NEWKEY@ADDR:PORT --wait",
                  host->data_dir, host->keys->own ? "another" : "a", host->options.node,
                  host->options.node);
}

void
keys_tick(struct host *host, uint64_t now_ns)
{
    const struct replica *first = host->groups[0];
    check_refusals(host, now_ns);
    if (!host->keys->own) {
        check_keyless(host);
        return;
    }
    if (host->keys->catching_up != is_catching_up(host))
        members_sync_peers(host);
    if (first->change.status.state == REPLICA_CHANGE_RUNNING)
        host->keys->next_look_ns = now_ns + AFTER_CHANGE_NS;
    join_wait_tick(host, now_ns);
    if (first->edition.log >= REPLICA_EDITION_KEYS && replica_leads(first))
        begin_due_change(host);
}
