/* SPDX-License-Identifier: Apache-2.0 */
/* Finds which nodes' shortages and memory limits (peer/shortage.h) concern a range of slots. */
#include "base/amount.h"
#include "kv/partition/shards.h"

static bool
root_has_keys(const struct partition_map *map)
{
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        if (partition_is_home(map, one) && !partition_is_empty(map, one))
            return true;
    return false;
}

/* Writes must not wait for a node that is only a learner, just as in a cluster without partitions.
 * Nor does the shortage of a node without data matter. */
struct shortage_report
kv_holders_limit(const struct partition_map *map, uint32_t node, struct shortage_report own)
{
    const struct partition_node *self = partition_map_node(map, node);
    if (!self || (!own.reasons && !own.room_bytes))
        return own;
    if ((self->flags & PARTITION_NODE_LEARNER) && !partition_map_votes(map, node))
        return (struct shortage_report){0};
    if (own.reasons && !partition_map_holds(map, node) && !root_has_keys(map))
        own.reasons = 0;
    return own;
}

/* ---- which slots a report affects ---- */

/* The partitions that own a range of slots. Without a map, the root owns them. */
struct owners {
    const struct partition_map *map;
    struct partition *first, *last;
    bool include_root;
};

static struct owners
owners_of(const struct kv_shards *shards, struct kv_slots slots)
{
    const struct partition_map *map = partition_shard_map(kv_shard_here(shards)->partitions);
    skein_assert(!kv_slots_is_empty(slots));
    if (!map)
        return (struct owners){.include_root = true};
    const struct partition_bound first = partition_bound_of_slot(slots.first);
    const struct partition_bound last = partition_bound_of_slot(slots.last);
    struct owners owners = {map, partition_map_owner(map, &first), partition_map_owner(map, &last)};
    for (const struct partition *one = owners.first; one <= owners.last; one++)
        owners.include_root |= partition_is_home(map, one) && !partition_is_empty(map, one);
    return owners;
}

/* Whether @node holds any of these partitions. A leaving replica counts, because it still applies
 * every write, and so does the child of a pending split. */
static bool
are_held_by(const void *arg, uint32_t node)
{
    const struct owners *owners = arg;
    const struct partition_map *map = owners->map;
    if (!map)
        return true;
    const struct partition_node *listed =
        owners->include_root ? partition_map_node(map, node) : NULL;
    if (listed && (listed->flags & PARTITION_NODE_ROOT))
        return true;
    for (struct partition *one = owners->first; one <= owners->last; one++) {
        bool is_splitting = map->split.pending && map->split.parent == one->id;
        if (partition_holder(one, node) ||
            (is_splitting && partition_holder(partition_child_at(map, 0), node)))
            return true;
    }
    return false;
}

struct short_node
kv_holders_shortage(struct kv_shards *shards, struct kv_slots slots)
{
    const struct owners owners = owners_of(shards, slots);
    const struct short_node own = {shards->own_shortage, shards->options.replica.node};
    const struct short_node worst = shortage_worst(shards->reports, are_held_by, &owners);
    return are_held_by(&owners, own.node) ? short_node_worse(own, worst) : worst;
}

uint64_t
kv_holders_room(void *owner, struct kv_slots slots)
{
    const struct kv_shards *shards = owner;
    const struct owners owners = owners_of(shards, slots);
    /* Without a map all voters hold all slots, so the least room of any voter applies. */
    if (!owners.map)
        return amount_less(shards->machine.room->peak_bytes, shards->machine.room->surplus_bytes);
    uint64_t own_bytes = shards->own_room_bytes;
    return amount_min(own_bytes ? own_bytes : UINT64_MAX,
                      shortage_least_room(shards->reports, are_held_by, &owners));
}
