/* SPDX-License-Identifier: Apache-2.0 */
/* skein/partition.h: reading and changing the map. */
#include <stdio.h>
#include <string.h>

#include "base/usage.h"
#include "cluster/partition/operator.h"

static int
read_map(struct skein_partitions *node, uint64_t deadline_ns, struct partition_map **out_map)
{
    struct partition_shard *shard = partition_api_shard(node);
    int rc;
    while ((rc = partition_read_map(shard, deadline_ns, out_map)) == -SKEIN_ENOTFOUND &&
           !partition_api_is_lent(node) && (rc = partition_await_map(shard, 0, deadline_ns)) == 0)
        continue;
    return rc;
}

static int
require_map(struct skein_partitions *node, uint64_t deadline_ns, struct partition_map **out_map,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = read_map(node, deadline_ns, out_map);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot read the map: %s",
                 rc == -SKEIN_ENOTFOUND
                     ? "the cluster is not partitioned; call skein_partitions_set_policy first"
                     : skein_error_text(rc));
    return rc;
}

static void
describe(const struct partition_map *map, const struct partition *partition,
         struct skein_partition_info *info)
{
    *info = (struct skein_partition_info){.id = partition->id,
                                          .share = partition_share(map, partition),
                                          .start_bytes = partition->start.count,
                                          .splitting = map->split.pending &&
                                                       map->split.parent == partition->id,
                                          .moving = partition->moving,
                                          .dropping = partition->pruning};
    memcpy(info->start, partition->start.data, partition->start.count);
    for (uint32_t i = 0; partition_is_home(map, partition) && i < map->node_count; i++)
        if ((partition_node_at(map, i)->flags & PARTITION_NODE_ROOT) &&
            info->node_count < SKEIN_REPLICA_NODES_MAX)
            info->nodes[info->node_count++] = map->nodes[i].peer.node;
    for (int role = PARTITION_VOTER; role <= PARTITION_LEARNER; role++) {
        info->voter_count = info->node_count;
        for (uint32_t i = 0; i < partition->holder_count; i++)
            if (partition_holder_at(partition, i)->role == role)
                info->nodes[info->node_count++] = partition->holders[i].node;
    }
}

int
skein_partitions_list(struct skein_partitions *node, struct skein_partitions_status *out_status,
                      struct skein_partition_info *out_partitions, size_t capacity,
                      uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct partition_shard *shard = partition_api_shard(node);
    struct partition_map *map;
    int rc = read_map(node, deadline_ns, &map);
    if (rc < 0)
        return rc;
    *out_status = (struct skein_partitions_status){.epoch = map->epoch,
                                                   .node_count = map->node_count,
                                                   .settled = partition_map_is_settled(map),
                                                   .sent_bytes = partition_sent_bytes(shard)};
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        if (!partition_is_empty(map, one) && out_status->partition_count++ < capacity)
            describe(map, one, out_partitions++);
    partition_map_unref(map);
    return 0;
}

static int
change(struct skein_partitions *node, struct partition_order order, uint64_t deadline_ns,
       char out_why[SKEIN_WHY_BYTES_MAX])
{
    /* Any change would create the first map, which cannot be undone, so only two may. */
    bool may_partition =
        order.kind == PARTITION_ORDER_POLICY || order.kind == PARTITION_ORDER_EVEN_OUT;
    struct partition_map *map = NULL;
    int rc = 0;
    if (!may_partition && !partition_shard_map(partition_api_shard(node)) &&
        (rc = require_map(node, deadline_ns, &map, out_why)) == 0)
        partition_map_unref(map);
    if (rc < 0)
        return rc;
    return partition_change(partition_api_shard(node), &order, deadline_ns, out_why);
}

int
skein_partitions_split(struct skein_partitions *node, uint32_t id, const void *key,
                       size_t key_bytes, uint64_t deadline_ns, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    struct partition_map *map;
    int rc = require_map(node, deadline_ns, &map, out_why);
    if (rc < 0)
        return rc;
    struct partition_bound at = partition_position(map->scheme, key, key ? key_bytes : 0);
    bool too_long =
        map->scheme == SKEIN_PARTITION_RANGES && key_bytes > SKEIN_PARTITION_BOUND_BYTES;
    partition_map_unref(map);
    if (key && too_long) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "split at a key of at most %d bytes",
                 SKEIN_PARTITION_BOUND_BYTES);
        return -SKEIN_EREFUSED;
    }
    return change(
        node,
        (struct partition_order){PARTITION_ORDER_SPLIT, .partition = id, .at = key ? &at : NULL},
        deadline_ns, out_why);
}

int
skein_partitions_move(struct skein_partitions *node, uint32_t id, uint32_t from, uint32_t to,
                      uint64_t deadline_ns, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    return change(node,
                  (struct partition_order){PARTITION_ORDER_MOVE, .peer.node = from, .partition = id,
                                           .to = to},
                  deadline_ns, out_why);
}

int
skein_partitions_rebalance(struct skein_partitions *node, uint64_t deadline_ns,
                           char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    return change(node, (struct partition_order){.kind = PARTITION_ORDER_EVEN_OUT}, deadline_ns,
                  out_why);
}

int
skein_partitions_set_use(struct skein_partitions *node, uint32_t number,
                         enum skein_partition_use use, uint64_t deadline_ns,
                         char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    enum partition_order_kind kind = use == SKEIN_PARTITION_DRAIN    ? PARTITION_ORDER_DRAIN
                                     : use == SKEIN_PARTITION_FORGET ? PARTITION_ORDER_FORGET
                                                                     : PARTITION_ORDER_UNDRAIN;
    return change(node, (struct partition_order){kind, .peer.node = number}, deadline_ns, out_why);
}

int
skein_partitions_set_policy(struct skein_partitions *node,
                            const struct skein_partition_policy *policy, uint64_t deadline_ns,
                            char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    return change(node, (struct partition_order){PARTITION_ORDER_POLICY, .policy = policy},
                  deadline_ns, out_why);
}

int
skein_partitions_recover(struct skein_partitions *node, uint32_t id, uint32_t from,
                         uint64_t deadline_ns, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    return change(
        node, (struct partition_order){PARTITION_ORDER_RECOVER, .peer.node = from, .partition = id},
        deadline_ns, out_why);
}
