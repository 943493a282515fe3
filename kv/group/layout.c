/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/group/layout.h"

#include <string.h>

#include "base/mem.h"
#include "cluster/partition/map/map.h"

static struct kv_layout *
create(uint32_t capacity, uint32_t epoch, uint32_t group_count)
{
    struct kv_layout *layout = mem_zalloc(sizeof(*layout) + capacity * sizeof(layout->parts[0]));
    layout->refs = 1;
    layout->epoch = epoch;
    layout->group_count = group_count;
    return layout;
}

/* The first slot that kv_slot_group puts into @group. */
static uint32_t
first_slot(uint32_t group, uint32_t group_count)
{
    return (group * KV_SLOT_COUNT + group_count - 1) / group_count;
}

struct kv_layout *
kv_layout_of_groups(uint32_t group_count)
{
    struct kv_layout *layout = create(group_count, 0, group_count);
    for (uint32_t i = 0; i < group_count; i++)
        layout->parts[layout->count++] =
            (struct kv_part){.id = i,
                             .slots = {(uint16_t)first_slot(i, group_count),
                                       (uint16_t)(first_slot(i + 1, group_count) - 1)}};
    return layout;
}

struct kv_slots
kv_layout_slots(const struct partition_map *map, const struct partition *partition)
{
    struct partition_slots slots = partition_range_slots(partition_range(map, partition));
    return (struct kv_slots){slots.first, (uint16_t)(slots.end - 1)};
}

/* The nodes that vote in a partition, in the order of the map's nodes. */
struct voters {
    uint32_t count; /* 0 if they are not known for certain */
    uint16_t nodes[PARTITION_HOLDERS_MAX];
};

static bool
votes_in(const struct partition_map *map, const struct partition *partition,
         const struct partition_node *node)
{
    if (partition_is_home(map, partition))
        return (node->flags & (PARTITION_NODE_ROOT | PARTITION_NODE_LEARNER)) ==
               PARTITION_NODE_ROOT;
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition->holders[i].node == node->peer.node)
            return partition_holder_may_vote(&partition->holders[i]);
    return false;
}

static struct voters
voters_of(const struct partition_map *map, const struct partition *partition)
{
    struct voters voters = {0};
    for (uint32_t i = 0; i < map->node_count && !partition->moving; i++) {
        if (!votes_in(map, partition, &map->nodes[i]))
            continue;
        if (voters.count == PARTITION_HOLDERS_MAX)
            return (struct voters){0};
        voters.nodes[voters.count++] = (uint16_t)map->nodes[i].peer.node;
    }
    return voters;
}

/* Returns the index of @voters among the *@count in @known, to which it adds them if need be. */
static uint32_t
find_placement(struct voters *known, uint32_t *count, struct voters voters)
{
    for (uint32_t i = 0; i < *count && voters.count > 0; i++)
        if (known[i].count == voters.count &&
            memcmp(known[i].nodes, voters.nodes, voters.count * sizeof(*voters.nodes)) == 0)
            return i;
    known[*count] = voters;
    return (*count)++;
}

struct kv_layout *
kv_layout_of_map(const struct partition_map *map)
{
    struct kv_layout *layout = create(map->count, map->epoch, map->home_count);
    struct voters *known = mem_alloc(map->count * sizeof(*known));
    uint32_t known_count = 0;
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        if (partition_is_empty(map, one))
            continue;
        layout->parts[layout->count++] =
            (struct kv_part){one->id,
                             one->generation,
                             kv_layout_slots(map, one),
                             one->pruning,
                             one->moving,
                             .placement = find_placement(known, &known_count, voters_of(map, one))};
    }
    layout->last_placement = known_count - 1;
    mem_free(known);
    return layout;
}

void
kv_layout_unref(struct kv_layout *layout)
{
    if (layout && --layout->refs == 0)
        mem_free(layout);
}

const struct kv_part *
kv_layout_find(const struct kv_layout *layout, struct kv_slots slots)
{
    if (kv_slots_is_empty(slots))
        return layout->parts;
    const struct kv_part *part = kv_layout_owner(layout, slots.first);
    return slots.last <= part->slots.last ? part : NULL;
}
