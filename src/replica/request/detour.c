/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/detour.h"

#include "core/backoff.h"
#include "peer/liveness/peer_table.h"
#include "replica/membership/indexes.h"
#include "replica/request/forward.h"
#include "replica/state/reach.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* Avoid a mute leader for this many election timeouts, because a link that has just failed is
 * likely to fail again. */
#define AVOIDED_TIMEOUTS 4u

static uint64_t
timeout_ns(const struct replica *replica)
{
    return replica->host->options.election_ticks * replica->host->options.tick_ns;
}

static bool
is_connected_to(const struct replica *replica, uint32_t node)
{
    struct replica_link *link = replica->host->link;
    return node != 0 && link->ops->connected(link, node);
}

bool
detour_is_heard(const struct replica *replica, const struct peer *peer, uint64_t now_ns)
{
    return now_ns - peer->path.heard_ns <
               timeout_ns(replica) + reach_status_gap_ns(replica->host, peer) &&
           is_connected_to(replica, peer->node);
}

bool
detour_is_mute(const struct replica *replica, uint32_t node, uint64_t now_ns)
{
    struct peer *peer = host_peer(replica->host, node);
    if (!peer || now_ns < peer->busy_until_ns)
        return false;
    const struct peer_path path = forward_path(replica->host, peer);
    return peer_path_is_silent(&path, now_ns);
}

/* Returns whether this node may try a detour that it is not sure works. It may if the outcome of a
 * lost write can be looked up with an inquiry, because a bad choice then costs only time. */
static bool
may_guess(const struct replica *replica)
{
    return outcome_index(replica) != 0;
}

/* A link that loses packets or flaps is slower than a detour, even while it works. */
static bool
is_unreliable(const struct replica *replica, uint32_t node)
{
    return may_guess(replica) && peer_table_is_unreliable(replica->host->driver->peer_table, node);
}

static bool
is_available(const struct replica *replica, const struct peer *peer, uint64_t now_ns)
{
    /* Skip a partition's removed replica. It closes while the connection stays up, so a write that
     * was sent to it would end with an unknown outcome. */
    if (replica->host->options.is_partition && !roster_find(members_roster(replica), peer->node))
        return false;
    if (peer->is_removed || detour_is_mute(replica, peer->node, now_ns))
        return false;
    /* For a partition a connection is enough, because idle followers hardly ever hear each
     * other. */
    if (may_guess(replica) && replica->host->options.is_partition)
        return is_connected_to(replica, peer->node);
    /* Followers send each other only periodic status messages, so use the longer timeout of
     * detour_is_heard, which allows for the interval between them. */
    if (may_guess(replica) || detour_goes_through(replica, peer->node))
        return detour_is_heard(replica, peer, now_ns);
    return now_ns - peer->path.heard_ns < timeout_ns(replica) &&
           is_connected_to(replica, peer->node);
}

/* Chooses the node for a detour by round robin: the available peer with the next higher number
 * after the previous choice. */
static uint32_t
choose(const struct replica *replica, uint32_t leader, uint64_t now_ns)
{
    const struct host *host = replica->host;
    uint32_t chosen = 0, first = 0;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (peer->node == leader || !is_available(replica, peer, now_ns))
            continue;
        if (first == 0 || peer->node < first)
            first = peer->node;
        if (peer->node > replica->detour.node && (chosen == 0 || peer->node < chosen))
            chosen = peer->node;
    }
    return chosen ? chosen : first;
}

static uint32_t
find_detour(struct replica *replica, uint32_t leader, uint64_t now_ns)
{
    struct replica_detour *detour = &replica->detour;
    if (now_ns < detour->after_ns)
        return 0;
    struct peer *peer = detour->active ? host_peer(replica->host, detour->node) : NULL;
    if (peer && peer->node != leader && is_available(replica, peer, now_ns))
        return detour->node;
    detour->node = choose(replica, leader, now_ns);
    detour->active = detour->node != 0;
    /*
     * Forget the token, so that no request has an effect until the chosen peer has answered with
     * its token. If this node is the one that is cut off, its clients then still learn that their
     * writes were not applied.
     */
    if (detour->active && may_guess(replica))
        forward_forget_token(replica->host, host_peer(replica->host, detour->node));
    return detour->node;
}

uint32_t
detour_target(struct replica *replica, uint32_t leader, uint64_t now_ns)
{
    struct replica_detour *detour = &replica->detour;
    bool elects = leader == 0 && now_ns - replica->leader_since_ns < timeout_ns(replica);
    bool is_connected = is_connected_to(replica, leader);
    bool is_mute = is_connected && detour_is_mute(replica, leader, now_ns);
    bool is_avoided = is_mute || (is_connected && is_unreliable(replica, leader));
    if (is_mute) {
        detour->avoided = leader;
        detour->avoided_until_ns = now_ns + AVOIDED_TIMEOUTS * timeout_ns(replica);
    }
    /* Keep avoiding a recently mute leader only if the detour's node has already answered with its
     * token. A node that has not answered at all may be far slower than the recovered leader. */
    const struct peer *peer = detour->active ? host_peer(replica->host, detour->node) : NULL;
    bool stays =
        peer && peer->token != 0 && leader == detour->avoided && now_ns < detour->avoided_until_ns;
    if ((elects && !may_guess(replica)) || (is_connected && !is_avoided && !stays)) {
        detour->active = false;
        return leader;
    }
    uint32_t node = find_detour(replica, leader, now_ns);
    /* The suspicion may be false, so without a detour the leader is still the best choice. */
    return node == 0 && is_connected ? leader : node;
}

bool
detour_goes_through(const struct replica *replica, uint32_t node)
{
    return replica->detour.active && node == replica->detour.node;
}

void
detour_refused(struct replica *replica, uint32_t node, uint64_t now_ns)
{
    struct replica_detour *detour = &replica->detour;
    if (!detour_goes_through(replica, node))
        return;
    bool is_first = !detour->pause_ns || now_ns > detour->after_ns + timeout_ns(replica);
    if (!may_guess(replica))
        detour->pause_ns = timeout_ns(replica);
    else if (is_first)
        detour->pause_ns = replica->host->options.tick_ns;
    else
        detour->pause_ns = backoff_doubled(detour->pause_ns, 1, timeout_ns(replica));
    detour->active = false;
    detour->after_ns = now_ns + detour->pause_ns;
}
