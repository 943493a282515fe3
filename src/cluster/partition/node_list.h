/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_NODE_LIST_H
#define PARTITION_NODE_LIST_H

#include "cluster/partition/map/map.h"

struct partition_shard;
struct replica;

/* The numbers of some nodes, each once, in the order in which they were added. It has room for
 * the root's members, the map's nodes and this node. */
struct node_list {
    uint32_t count;
    uint32_t numbers[REPLICA_NODES_MAX + SKEIN_PARTITION_NODES_MAX + 1];
};

bool node_list_has(const struct node_list *list, uint32_t node);
/* node_list_add - append @node, unless it is listed. */
void node_list_add(struct node_list *list, uint32_t node);

/*
 * node_list_add_cluster - append the members of @root, and then the nodes of @map that are not
 * removed and have none of @excluded_flags. Both are needed to reach all nodes, because the map
 * lags behind the root, and only the map has the data nodes. Either may be NULL.
 */
void node_list_add_cluster(struct node_list *list, const struct replica *root,
                           const struct partition_map *map, unsigned excluded_flags);

/* node_list_add_members - append the members of @root. A data node has no root, and takes them from
 * @map, which may lag, or be NULL. */
void node_list_add_members(struct node_list *list, const struct replica *root,
                           const struct partition_map *map);

/* node_list_add_serving - append the other nodes that are up and serve clients, as far as @root or
 * @shard knows. Either may be NULL. Runs on shard 0. */
void node_list_add_serving(struct node_list *list, struct replica *root,
                           struct partition_shard *shard);

static inline uint32_t
node_list_at(const struct node_list *list, uint32_t place)
{
    skein_assert(place < list->count);
    return list->numbers[place];
}

#endif
