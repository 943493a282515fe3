/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/map/drain.h"

#include "cluster/partition/internal.h"
#include "replica/control.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

static bool
has_storage(const struct partition_node *node)
{
    return !(node->flags & ~(PARTITION_NODE_ROOT | PARTITION_NODE_LEARNER));
}

/* "A copy on every node" names no least number. But other drained nodes or a witness would hide
 * that a single copy is left. A cluster of two may shrink to one, as it may without partitions. */
static bool
leaves_one_copy(const struct partition_map *map, const struct partition_node *draining)
{
    uint32_t node_count = 0, copy_count = 0;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct partition_node *node = partition_node_at(map, i);
        node_count +=
            !(node->flags & PARTITION_NODE_GONE) && !partition_node_is_only_attached(node);
        copy_count += node != draining && has_storage(node);
    }
    return map->policy.replica_count == 0 && has_storage(draining) && copy_count == 1 &&
           node_count > 2;
}

const char *
drain_set_use(struct partition_map *map, uint32_t number, enum partition_order_kind use,
              bool promotes_learners)
{
    struct partition_node *node = partition_map_node(map, number);
    uint32_t others = 0;
    bool has_spare = false;
    if (!node || (node->flags & PARTITION_NODE_GONE))
        return use == PARTITION_ORDER_FORGET ? NULL : "the partition map has no such node";
    for (const struct partition_node *other = map->nodes; other < map->nodes + map->node_count;
         other++) {
        others += other != node && partition_node_may_vote(other);
        has_spare |=
            other != node && other->flags == (PARTITION_NODE_ROOT | PARTITION_NODE_LEARNER);
    }
    /* A spare gets its vote only once the drained member has been removed. */
    if (promotes_learners && has_spare && others > 0 && (node->flags & PARTITION_NODE_ROOT))
        others++;
    bool is_needed = !(node->flags & PARTITION_NODE_LEARNER) || partition_map_votes(map, number);
    if (use != PARTITION_ORDER_UNDRAIN && is_needed &&
        (others == 0 || others < map->policy.replica_count))
        return "too few nodes would remain for the replicas; add a node or lower their number";
    if (use == PARTITION_ORDER_DRAIN && leaves_one_copy(map, node))
        return "only one node would hold the data; add or undrain a node first, or ask for a "
               "single copy with rebalance --replicas 1";
    if (use == PARTITION_ORDER_FORGET && (node->flags & PARTITION_NODE_ROOT))
        return "this node is a member, which keeps the partition map; use skein cluster remove";
    if (use == PARTITION_ORDER_FORGET && partition_map_holds(map, number) > 0)
        return "this node still has replicas; drain it first";
    node->flags &= (uint8_t)~PARTITION_NODE_DRAINING;
    node->flags |= use == PARTITION_ORDER_DRAIN    ? PARTITION_NODE_DRAINING
                   : use == PARTITION_ORDER_FORGET ? PARTITION_NODE_GONE
                                                   : 0;
    map->rebalancing |= use == PARTITION_ORDER_DRAIN || !map->policy.manual;
    return NULL;
}

/* ---- beside a change of members ---- */

static struct partition_map *
stored_map(const struct replica *root)
{
    struct bytes stored = {0};
    struct partition_map *map = fence_map(root, &stored) ? partition_map_decode(stored) : NULL;
    bytes_unref(&stored);
    return map;
}

struct partition_map *
drain_next_map(const struct partition_host *host)
{
    struct partition_map *pending =
        host->pending_map.count > 0 ? partition_map_decode(host->pending_map) : NULL;
    if (pending && pending->epoch > fence_map(host->options.root, NULL))
        return pending;
    partition_map_unref(pending);
    return stored_map(host->options.root);
}

/* **Returns** the node that @next drains and @stored does not, or 0. An order drains one node. */
static uint32_t
find_new_drain(const struct partition_map *stored, const struct partition_map *next)
{
    for (uint32_t i = 0; i < next->node_count; i++) {
        const struct partition_node *node = partition_node_at(next, i);
        const struct partition_node *old = partition_map_node(stored, node->peer.node);
        if (old && (node->flags & ~old->flags & PARTITION_NODE_DRAINING))
            return node->peer.node;
    }
    return 0;
}

/* Gives @map the members and votes that the root will have once its change of members is done. */
static void
anticipate_members(struct partition_map *map, const struct replica *root)
{
    uint16_t voters[REPLICA_NODES_MAX];
    uint32_t voter_count = replica_future_voters(root, voters);
    bool is_changing = voter_count > 0;
    for (struct partition_node *node = map->nodes; node < map->nodes + map->node_count; node++) {
        const struct replica_assignment member = replica_assignment(root, node->peer.node);
        if (!(node->flags & PARTITION_NODE_ROOT))
            continue;
        if (member.is_leaving || !roster_find(replica_roster(root), node->peer.node))
            node->flags = PARTITION_NODE_GONE;
        else if (is_changing || (member.roles & (RAFT_LEARNER | RAFT_LEARNER_NEXT)))
            node->flags |= PARTITION_NODE_LEARNER;
    }
    for (uint32_t i = 0; i < voter_count; i++) {
        struct partition_node *node = partition_map_add_node(map, voters[i]);
        if (!node)
            continue;
        node->flags &= (uint8_t) ~(PARTITION_NODE_LEARNER | PARTITION_NODE_GONE);
        node->flags |= PARTITION_NODE_ROOT;
        if (replica_assignment(root, voters[i]).is_witness)
            node->flags |= PARTITION_NODE_NO_DATA;
    }
}

/* Such a removal fails half way if it finds too few nodes, for which no spare counts. */
static bool
removes_live_voter(const struct partition_map *map, const struct replica *root)
{
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct partition_node *node = partition_node_at(map, i);
        const struct replica_assignment member = replica_assignment(root, node->peer.node);
        if (partition_node_may_vote(node) && member.is_leaving && member.answers)
            return true;
    }
    return false;
}

/* @next drains the node @drained, or raises the number of replicas if that is 0. */
static bool
will_lack_nodes(const struct partition_host *host, const struct partition_map *next,
                uint32_t drained)
{
    struct partition_map *map = stored_map(host->options.root);
    skein_assert(map);
    bool is_removing = removes_live_voter(next, host->options.root), lacks = false;
    anticipate_members(map, host->options.root);
    const struct partition_node *node = partition_map_node(map, drained);
    if (drained == 0) {
        uint32_t voter_count = 0;
        for (uint32_t i = 0; i < map->node_count; i++)
            voter_count += partition_node_may_vote(partition_node_at(map, i));
        lacks = is_removing && voter_count < next->policy.replica_count;
    } else if (node && !(node->flags & PARTITION_NODE_GONE)) {
        bool counts_spare = host->options.promotes_learners && !is_removing;
        lacks = drain_set_use(map, drained, PARTITION_ORDER_DRAIN, counts_spare) != NULL;
    }
    partition_map_unref(map);
    return lacks;
}

int
drain_store_map(struct partition_host *host, const struct partition_map *map, struct bytes encoded,
                uint64_t deadline_ns)
{
    struct replica *root = host->options.root;
    /* The sender may have read its map from a member that is ahead of this one. */
    int rc = fence_map(root, NULL) + 1 < map->epoch ? control_catch_up(root, deadline_ns) : 0;
    if (rc < 0)
        return rc;
    struct partition_map *stored = stored_map(root);
    uint32_t node = stored ? find_new_drain(stored, map) : 0;
    bool adds_replicas = stored && map->policy.replica_count > stored->policy.replica_count;
    partition_map_unref(stored);
    if (node == 0 && !adds_replicas)
        return fence_store_map(root, map->epoch, encoded, deadline_ns);
    /* A new leader may not yet have applied its predecessor's last change of members. */
    if (replica_leads(root) && (rc = control_catch_up(root, deadline_ns)) < 0)
        return rc;
    if (!replica_leads(root))
        return -SKEIN_ENOTLEADER;
    if (fence_map(root, NULL) + 1 != map->epoch || host->pending_map.count > 0)
        return -SKEIN_EAGAIN;
    if (will_lack_nodes(host, map, node))
        return -SKEIN_EREFUSED;
    host->pending_map = encoded;
    rc = fence_store_map(root, map->epoch, encoded, deadline_ns);
    host->pending_map = (struct bytes){0};
    return rc;
}
