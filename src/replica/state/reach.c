/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/state/reach.h"

#include <string.h>

#include "base/mem.h"
#include "peer/conn/link_relay.h"
#include "peer/durations.h"
#include "replica/membership/indexes.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

uint64_t
reach_status_gap_ns(const struct host *host, const struct peer *peer)
{
    return peer->told.is_quiet ? timeout_keep_alive_ns(host->options.tick_ns) : PEER_KEEP_ALIVE_NS;
}

static uint64_t
lapse_ns(const struct host *host, const struct peer *peer)
{
    uint64_t election_ns = host->options.election_ticks * host->options.tick_ns;
    uint64_t round_trip_ns = peer_table_round_trip_ns(host->driver->peer_table, peer->node);
    return reach_status_gap_ns(host, peer) +
           timeout_for(TIMEOUT_COMMIT, election_ns, round_trip_ns);
}

uint64_t
replica_lapse_ns(const struct replica *replica, uint32_t node)
{
    struct host *host = replica->host;
    const struct peer *peer = host_peer(host, node);
    if (peer)
        return lapse_ns(host, peer);
    return timeout_for(TIMEOUT_FAILOVER, host->options.election_ticks * host->options.tick_ns,
                       peer_table_round_trip_ns(host->driver->peer_table, node));
}

static bool
is_recent(const struct host *host, const struct peer *peer, uint64_t time_ns, uint64_t now_ns)
{
    return time_ns != 0 && now_ns <= time_ns + lapse_ns(host, peer);
}

bool
reach_has_fresh_status(const struct host *host, const struct peer *peer, uint64_t now_ns)
{
    return is_recent(host, peer, peer->status_msg_ns, now_ns);
}

bool
reach_hears(struct host *host, uint32_t node)
{
    const struct peer *peer = host_peer(host, node);
    if (node == host->options.node)
        return true;
    return peer && !peer->is_removed &&
           is_recent(host, peer, peer->path.heard_ns, skein_now_ns()) &&
           host->link->ops->connected(host->link, node);
}

struct peer_links
reach_describe(struct host *host)
{
    struct peer_links reach = {.is_told = !host->options.is_partition};
    const struct replica_peer *self = roster_find(&host->configured, host->options.node);
    if (!reach.is_told)
        return reach;
    for (uint32_t i = 0; i < host->peer_count; i++)
        if (reach_hears(host, host->peers[i].node))
            reach.heard[reach.heard_count++] = (uint16_t)host->peers[i].node;
    if (self) {
        reach.addr = self->addr;
        memcpy(reach.host, self->host, sizeof reach.host);
    }
    return reach;
}

uint32_t
reach_digest(struct host *host)
{
    uint32_t digest = 0;
    _Static_assert(2 * REPLICA_NODES_MAX <= 32, "two bits for each peer");
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = &host->peers[i];
        if (peer->is_removed || !host->link->ops->connected(host->link, peer->node))
            continue;
        digest |= (!host->options.is_partition && reach_hears(host, peer->node) ? 3u : 1u) << 2 * i;
    }
    return digest;
}

static const struct peer_links *
links_of(const struct host *host, uint32_t node)
{
    return &peer_table_profile(host->nodes, node)->links;
}

static bool
reports_hearing(const struct peer_links *links, uint32_t node)
{
    for (uint32_t i = 0; i < links->heard_count; i++)
        if (links->heard[i] == node)
            return true;
    return false;
}

static bool
misses(struct host *host, uint32_t listener, uint32_t node)
{
    const struct peer *peer = host_peer(host, listener);
    if (listener == host->options.node || !peer || !links_of(host, listener)->is_told ||
        !reach_has_fresh_status(host, peer, skein_now_ns()))
        return false;
    return !reports_hearing(links_of(host, listener), node);
}

/* This node's own links never count as cut here, because its own observations of them are newer
 * than any report. */
bool
reach_is_cut(struct host *host, uint32_t a, uint32_t b)
{
    if (a == b || a == host->options.node || b == host->options.node)
        return false;
    return misses(host, a, b) || misses(host, b, a);
}

bool
reach_own_place(struct host *host, uint32_t node, struct replica_peer *out_peer)
{
    const struct peer_links *links = links_of(host, node);
    if (host_peer(host, node) && links->is_told) {
        *out_peer = (struct replica_peer){.node = node, .addr = links->addr};
        memcpy(out_peer->host, links->host, sizeof out_peer->host);
        return out_peer->addr.port != 0 || link_relays(host->link);
    }
    /* The node has not reported its address yet, so use this node's options. When
     * addresses change, all nodes are given the new list. */
    const struct replica_peer *given = roster_find(&host->configured, node);
    if (given)
        *out_peer = *given;
    return given != NULL;
}

/* Compares @id with the Raft id that the node uses now. A node with an emptied directory gives its
 * new id when it asks to be admitted. After its admission, its status messages reveal the id: the
 * upper half of their process id is the lower half of the Raft id (peer/twin.c). */
bool
reach_has_other_disk(struct host *host, uint64_t id)
{
    const struct peer *peer = host_peer(host, replica_raft_node(id));
    if (!peer || peer->has_twin)
        return false;
    if (peer->applicant && peer->applied_ns > peer->status_msg_ns)
        return peer->applicant != id;
    return peer->process && reach_has_fresh_status(host, peer, skein_now_ns()) &&
           peer->process >> 32 != (uint32_t)id;
}

static bool
has_id(const uint64_t *ids, uint32_t count, uint64_t id)
{
    for (uint32_t i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}

/* This records Raft ids instead of node numbers, because a number may be reused with another
 * key. */
void
reach_note_met(struct host *host, struct peer *peer)
{
    const struct raft_config *config = &host->groups[0]->config;
    int at = host->options.is_partition ? -1 : members_find(host->groups[0], peer->node);
    if (at < 0 || reach_has_other_disk(host, config->ids[at]))
        return;
    if (!peer->met)
        peer->met = mem_zalloc(sizeof *peer->met);
    const struct peer_links *links = links_of(host, peer->node);
    const struct reach_met before = *peer->met;
    bool is_same_disk = has_id(before.ids, before.count, config->ids[at]);
    peer->met->count = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        uint64_t id = id_at(config, i);
        uint32_t node = replica_raft_node(id);
        bool is_heard = !links->is_told || reports_hearing(links, node);
        if (is_heard || node == peer->node || node == host->options.node ||
            (is_same_disk && has_id(before.ids, before.count, id)))
            peer->met->ids[peer->met->count++] = id;
    }
}

bool
reach_has_met(struct host *host, uint64_t id, uint64_t other_id)
{
    const struct peer *peer = host_peer(host, replica_raft_node(id));
    if (peer && peer->met && has_id(peer->met->ids, peer->met->count, id))
        return has_id(peer->met->ids, peer->met->count, other_id);
    /* A founder that is still a member was in every configuration, so every member knows it. */
    return has_id(host->identity.map.ids, host->identity.map.count, other_id);
}

enum reach_dialling
reach_dialling(struct host *host, uint32_t node)
{
    const struct replica_link_ops *ops = host->link->ops;
    if (!ops->is_dialled)
        return REACH_UNKNOWN;
    return ops->is_dialled(host->link, node) ? REACH_DIALLED : REACH_UNDIALLED;
}
