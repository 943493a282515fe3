/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks the space that a split takes on one node: which replicas hold duplicates of keys, and when
 * the parent's files can shrink.
 */
#include "base/amount.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "replica/control.h"
#include "replica/inspect.h"

/*
 * A replica still counts as shrinking for this long after a split, because a rebalancing that
 * splits the same partition again begins to do so within this time.
 */
#define NEXT_SPLIT_NS (2 * SECOND_NS)

enum partition_contents
partition_contents(struct partition_shard *shard, uint32_t id)
{
    const struct part_replica *part_replica = part_replica_find(shard, id);
    const struct partition *partition =
        part_replica ? part_replica_partition(part_replica, shard->map) : NULL;
    if (!partition)
        return shard->map ? PARTITION_HAS_COPIES : PARTITION_HAS_OWN;
    if (partition_is_child(shard->map, partition))
        return PARTITION_HAS_COPIES;
    if (partition->pruning || part_replica->pruned.generation != partition->generation)
        return PARTITION_HAS_BOTH;
    if (partition_is_empty(shard->map, partition))
        return PARTITION_HAS_COPIES;
    return part_replica->pruned.has_shrunk ? PARTITION_HAS_GAPS : PARTITION_HAS_OWN;
}

void
part_replica_follow_shrinking(struct part_replica *part_replica)
{
    struct partition_map *map = part_replica->shard->map;
    struct pruned *pruned = &part_replica->pruned;
    const struct partition *partition = part_replica_partition(part_replica, map);
    if (!partition || partition_is_child(map, partition))
        return;
    bool has_dropped = pruned->generation == partition->generation;
    bool is_last = !map->rebalancing || partition_is_empty(map, partition);
    if (partition->pruning || (map->split.pending && map->split.parent == partition->id))
        pruned->shrinks_until_ns = skein_deadline_in(NEXT_SPLIT_NS);
    else if (skein_now_ns() >= pruned->shrinks_until_ns || (has_dropped && is_last))
        pruned->shrinks_until_ns = 0;
    fence_set_shrinking(part_replica->replica, pruned->shrinks_until_ns != 0);
}

void
part_replica_follow_pruning(struct part_replica *part_replica)
{
    struct partition_shard *shard = part_replica->shard;
    struct replica *replica = part_replica->replica;
    struct pruned *pruned = &part_replica->pruned;
    const struct partition *partition = part_replica_partition(part_replica, shard->map);
    if (!partition || partition_is_child(shard->map, partition))
        return;
    uint32_t generation = partition->generation;
    bool is_splitting = shard->map->split.pending && shard->map->split.parent == partition->id;
    if (is_splitting || pruned->generation != generation)
        pruned->peak_bytes = amount_max(pruned->peak_bytes, measure_bytes(shard->host, replica));
    if (is_splitting || partition->pruning)
        return;
    /* Pass a read barrier first, because the map shows only that the leader has dropped the
     * keys. */
    if (pruned->generation != generation && pruned->peak_bytes >= PARTITION_SMALL_BYTES &&
        (!replica_leader(replica) ||
         control_catch_up(replica, timeouts_deadline(partition_timeouts(part_replica->shard),
                                                     TIMEOUT_BARRIER)) < 0))
        return;
    pruned->generation = generation;
    if (pruned->peak_bytes == 0)
        return;
    uint64_t lost_bytes = amount_less(pruned->peak_bytes, measure_bytes(shard->host, replica));
    pruned->has_shrunk |= lost_bytes > amount_max(pruned->peak_bytes / 32, PARTITION_SMALL_BYTES);
    if (lost_bytes > PARTITION_SMALL_BYTES)
        fence_note_pruned(replica);
    pruned->peak_bytes = 0;
}
