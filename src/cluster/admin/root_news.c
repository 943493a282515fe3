/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/root_news.h"

#include "cluster/admin/root.h"
#include "cluster/partition/node.h"
#include "cluster/partition/node_list.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/transport/router.h"
#include "peer/liveness/peer_table.h"
#include "skein/shard.h"

/* Counts the nodes and the leaders from which this node could get data. */
static uint32_t
count_contacts(const struct root_access *root)
{
    uint32_t count = root->replica && replica_has_live_leader(root->replica);
    if (!root->partitions)
        return count;
    const struct partition_map *map = partition_shard_map(root->partitions);
    const struct partition_options *options = partition_shard_options(root->partitions);
    struct node_list nodes = {0};
    for (uint32_t i = 0; map && i < map->count; i++)
        count += partition_has_live_leader(root->partitions, partition_at(map, i)->id);
    node_list_add_cluster(&nodes, root->replica, map, 0);
    for (uint32_t i = 0; i < nodes.count; i++) {
        if (node_list_at(&nodes, i) == options->replica.node)
            continue;
        count += !peer_table_is_silent(link_peer_table(options->link), node_list_at(&nodes, i));
    }
    return count;
}

void
root_news_look(struct root_news *news, const struct root_access *root)
{
    const struct timeouts timeouts = node_timeouts(root->replica, root->partitions);
    uint64_t now_ns = skein_now_ns();
    /* After a long pause of the process, every contact is new. */
    if (now_ns - news->looked_ns > ROOT_LOOK_NS + timeouts_ns(timeouts, TIMEOUT_OPERATION))
        news->contact_count = 0;
    news->looked_ns = now_ns;
    if (root_access_trust(root) == ROOT_FRESH) {
        news->contact_count = UINT32_MAX;
        return;
    }
    uint32_t count = count_contacts(root);
    if (count > news->contact_count)
        news->until_ns = timeouts_deadline(timeouts, TIMEOUT_COMMIT);
    news->contact_count = count;
}
