/* SPDX-License-Identifier: Apache-2.0 */
/* Lists the nodes of a cluster. */
#include "cluster/partition/node_list.h"

#include "replica/reconfig/steer.h"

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
