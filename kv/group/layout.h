/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LAYOUT_H
#define KV_LAYOUT_H

#include "base/assert.h"
#include "kv/command/route.h"

/*
 * The partitions that own keys, as one shard knows them. Until a cluster has a partition map its
 * layout is a fixed one, of the root's Raft groups. A layout never changes; take a reference to
 * keep it across a suspension.
 */

struct replica;

struct kv_part {
    uint32_t id, generation;
    struct kv_slots slots;
    bool pruning; /* it still stores keys outside its slots, which nobody may see */
    bool moving;
    /* In a fixed layout on shard 0, this node's replica, which sees every write and answers every
     * request. NULL: the partition library finds a replica for each request. */
    struct replica *replica;
    /* Partitions that have the same voters have the same placement, counted from 0. They lose their
     * majority together. A partition that is moving has a placement of its own. */
    uint32_t placement;
};

struct kv_layout {
    uint32_t refs;
    uint32_t epoch;       /* of the map; 0 in a fixed layout */
    uint32_t group_count; /* of the root */
    uint32_t count;
    uint32_t last_placement; /* 0 if all partitions have the same voters */
    struct kv_part parts[];  /* in the order of their slots */
};

struct partition;
struct partition_map;

struct kv_layout *kv_layout_of_groups(uint32_t group_count);
struct kv_layout *kv_layout_of_map(const struct partition_map *map);
/* kv_layout_slots - of an element of map->partitions that owns keys. */
struct kv_slots kv_layout_slots(const struct partition_map *map, const struct partition *partition);

static inline struct kv_layout *
kv_layout_ref(struct kv_layout *layout)
{
    layout->refs++;
    return layout;
}
/* kv_layout_unref - @layout may be NULL. */
void kv_layout_unref(struct kv_layout *layout);

static inline const struct kv_part *
kv_layout_owner(const struct kv_layout *layout, uint32_t slot)
{
    const struct kv_part *part = layout->parts;
    for (uint32_t count = layout->count; count > 1; count -= count / 2)
        part += part[count / 2].slots.first <= slot ? count / 2 : 0;
    skein_assert(part->slots.first <= slot && slot <= part->slots.last);
    return part;
}

/* kv_layout_find - the partition that has all of @slots, or NULL if they are in several. Commands
 * that need no slot go to the first. */
const struct kv_part *kv_layout_find(const struct kv_layout *layout, struct kv_slots slots);

#endif
