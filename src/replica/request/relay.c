/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/relay.h"

#include "replica/membership/indexes.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

#define STATUS_NS UINT64_C(1000000000) /* peer/status_msg.c */

static uint64_t
timeout_ns(const struct replica *replica)
{
    return replica->host->options.election_ticks * replica->host->options.tick_ns;
}

static bool
has_way(const struct replica *replica, uint32_t node)
{
    struct replica_link *link = replica->host->link;
    return node != 0 && link->ops->connected(link, node);
}

bool
relay_is_heard(const struct replica *replica, const struct peer *peer, uint64_t now_ns)
{
    return now_ns - peer->heard_ns < timeout_ns(replica) + STATUS_NS &&
           has_way(replica, peer->node);
}

static bool
is_there(const struct replica *replica, const struct peer *peer, uint64_t now_ns)
{
    /* A removed replica of a partition closes behind a connection that stays, and a write that was
     * sent to it would end with an unknown outcome. */
    if (replica->host->options.is_partition && !roster_find(members_roster(replica), peer->node))
        return false;
    /* A follower says nothing but its status to another, and commands must not wait for that. */
    uint64_t patience_ns = timeout_ns(replica) + (relay_asks(replica, peer->node) ? STATUS_NS : 0);
    return !peer->gone && now_ns - peer->heard_ns < patience_ns && has_way(replica, peer->node);
}

/* The first one behind the last that is there. */
static uint32_t
choose(const struct replica *replica, uint32_t leader, uint64_t now_ns)
{
    const struct host *host = replica->host;
    uint32_t chosen = 0, first = 0;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (peer->node == leader || !is_there(replica, peer, now_ns))
            continue;
        if (first == 0 || peer->node < first)
            first = peer->node;
        if (peer->node > replica->relay.node && (chosen == 0 || peer->node < chosen))
            chosen = peer->node;
    }
    return chosen ? chosen : first;
}

uint32_t
relay_target(struct replica *replica, uint32_t leader, uint64_t now_ns)
{
    bool elects = leader == 0 && now_ns - replica->leader_since_ns < timeout_ns(replica);
    if (elects || has_way(replica, leader)) {
        replica->relay.active = false;
        return leader;
    }
    if (now_ns < replica->relay.after_ns)
        return 0;
    const struct peer *peer =
        replica->relay.active ? host_peer(replica->host, replica->relay.node) : NULL;
    if (!peer || !is_there(replica, peer, now_ns)) {
        replica->relay.node = choose(replica, leader, now_ns);
        replica->relay.active = replica->relay.node != 0;
    }
    return replica->relay.node;
}

bool
relay_asks(const struct replica *replica, uint32_t node)
{
    return replica->relay.active && node == replica->relay.node;
}

void
relay_refused(struct replica *replica, uint32_t node, uint64_t now_ns)
{
    if (!relay_asks(replica, node))
        return;
    replica->relay.active = false;
    replica->relay.after_ns = now_ns + timeout_ns(replica);
}
