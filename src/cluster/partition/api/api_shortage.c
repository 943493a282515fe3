/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/api/api_shortage.h"

#include "base/mem.h"
#include "skein/call.h"
#include "skein/shard.h"

/* A shard's counter for shortage_is_own, on a cache line of its own. */
struct unmeasured {
    uint64_t bytes, padding[7];
};

/* ---- a write ---- */

struct target {
    const struct partition_map *map;
    const struct partition *partition;
};

static bool
is_voter(const void *target, uint32_t number)
{
    const struct partition_map *map = ((const struct target *)target)->map;
    const struct partition *partition = ((const struct target *)target)->partition;
    if (partition_is_home(map, partition)) {
        const struct partition_node *node = partition_map_node(map, number);
        return node && (node->flags & PARTITION_NODE_ROOT) && partition_node_may_vote(node);
    }
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition_holder_at(partition, i)->node == number)
            return partition_holder_at(partition, i)->role == PARTITION_VOTER;
    return false;
}

bool
partition_shortage_applies(struct partition_shortage *shortage, struct bytes key, size_t bytes)
{
    skein_assert(shortage->shards);
    bool is_own =
        shortage_is_own(&shortage->base, &shortage->shards[skein_shard_index()].bytes, bytes);
    if (!is_own && !shortage->base.is_elsewhere)
        return false;
    const struct partition_map *map = partition_shard_map(partition_host_shard(shortage->host));
    if (!map)
        return is_own || shortage->base.in_root;
    const struct partition_bound at = partition_position(map->scheme, key.data, key.count);
    const struct target target = {map, partition_map_owner(map, &at)};
    if (is_own && is_voter(&target, shortage->node))
        return true;
    return shortage_worst(shortage->base.options.reports, is_voter, &target).reasons != 0;
}

/* ---- starting ---- */

static void
on_relief(struct shortage *base)
{
    struct partition_host *host = BASE_CONTAINER_OF(base, struct partition_shortage, base)->host;
    partition_visit_all(host, shortage_compact, base);
}

int
partition_shortage_start(struct partition_shortage *shortage, struct partition_host *host,
                         uint32_t node, struct shortage_options options,
                         char out_why[SKEIN_WHY_BYTES_MAX])
{
    shortage->host = host;
    shortage->node = node;
    shortage->shards = mem_zalloc(skein_shard_count() * sizeof *shortage->shards);
    options.reports = reports_of(partition_shard_options(partition_host_shard(host))->link);
    options.on_relief = on_relief;
    return shortage_start(&shortage->base, &options, out_why);
}

void
partition_shortage_deinit(struct partition_shortage *shortage)
{
    mem_free(shortage->shards);
    shortage->shards = NULL;
}
