/* SPDX-License-Identifier: Apache-2.0 */
/* Lists the nodes of a cluster. */
#include "cluster/partition/node_list.h"

#include "cluster/partition/node.h"
#include "peer/conn/link_relay.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

bool
node_list_has(const struct node_list *list, uint32_t node)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (list->numbers[i] == node)
            return true;
    return false;
}

void
node_list_add(struct node_list *list, uint32_t node)
{
    if (node_list_has(list, node))
        return;
    skein_assert(list->count < BASE_COUNT_OF(list->numbers));
    list->numbers[list->count++] = node;
}

void
node_list_add_cluster(struct node_list *list, const struct replica *root,
                      const struct partition_map *map, unsigned excluded_flags)
{
    for (uint32_t i = 0; root && i < replica_roster(root)->count; i++)
        node_list_add(list, replica_roster(root)->peers[i].node);
    for (uint32_t i = 0; map && i < map->node_count; i++) {
        const struct partition_node *node = partition_node_at(map, i);
        if (!(node->flags & (PARTITION_NODE_GONE | excluded_flags)))
            node_list_add(list, node->peer.node);
    }
}

void
node_list_add_members(struct node_list *list, const struct replica *root,
                      const struct partition_map *map)
{
    node_list_add_cluster(list, root, NULL, 0);
    for (uint32_t i = 0; !root && map && i < map->node_count; i++)
        if (partition_node_at(map, i)->flags & PARTITION_NODE_ROOT)
            node_list_add(list, map->nodes[i].peer.node);
}

void
node_list_add_serving(struct node_list *list, struct replica *root, struct partition_shard *shard)
{
    struct replica_node members[REPLICA_NODES_MAX + 1];
    struct replica_link *link = root ? replica_link_of(root) : NULL;
    const uint32_t member_count = root ? replica_nodes(root, members) : 0;
    /* The first member is this node. Another counts as up for seconds after it has hung up. */
    for (uint32_t i = 1; i < member_count; i++)
        if (members[i].is_up && !members[i].is_witness &&
            link->ops->connected(link, members[i].node))
            node_list_add(list, members[i].node);

    struct node_list listed = {0};
    node_list_add_cluster(&listed, NULL, partition_shard_map(shard), PARTITION_NODE_NO_DATA);
    for (uint32_t i = 0; i < listed.count; i++) {
        const uint32_t node = node_list_at(&listed, i);
        if (node != partition_shard_options(shard)->replica.node &&
            partition_node_is_up(shard, node))
            node_list_add(list, node);
    }
}
