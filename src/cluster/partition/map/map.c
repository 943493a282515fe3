/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/map/map.h"

#include <string.h>

#include "base/mem.h"

struct partition_map *
partition_map_create(uint64_t id, enum skein_partition_scheme scheme, uint32_t home_count)
{
    skein_assert(home_count == 1 || scheme == SKEIN_PARTITION_SLOTS);
    struct partition_map *map = mem_alloc(sizeof *map);
    *map = (struct partition_map){.refs = 1,
                                  .id = id,
                                  .scheme = scheme,
                                  .count_max = SKEIN_PARTITION_COUNT_MAX,
                                  .home_count = home_count,
                                  .next_id = home_count,
                                  .count = home_count,
                                  .partitions = mem_zalloc(home_count * sizeof(struct partition))};
    for (uint32_t i = 0; i < home_count; i++) {
        /* Group i has the slots s for which s * home_count / SKEIN_PARTITION_SLOT_COUNT is i. */
        uint64_t slot = ((uint64_t)i * SKEIN_PARTITION_SLOT_COUNT + home_count - 1) / home_count;
        map->partitions[i].id = i;
        if (scheme != SKEIN_PARTITION_RANGES)
            map->partitions[i].start = partition_bound_of_slot(slot);
    }
    return map;
}

struct partition_map *
partition_map_ref(struct partition_map *map)
{
    map->refs++;
    return map;
}

void
partition_map_unref(struct partition_map *map)
{
    if (!map || --map->refs > 0)
        return;
    mem_free(map->nodes);
    mem_free(map->partitions);
    mem_free(map);
}

struct partition *
partition_map_owner(const struct partition_map *map, const struct partition_bound *position)
{
    uint32_t low = 0, high = map->count;
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        if (partition_bound_compare(&map->partitions[middle].start, position) <= 0)
            low = middle;
        else
            high = middle;
    }
    return &map->partitions[low];
}

struct partition *
partition_map_find(struct partition_map *map, uint32_t id)
{
    uint32_t place = map->places[id % BASE_COUNT_OF(map->places)];
    if (place < map->count && partition_at(map, place)->id == id)
        return &map->partitions[place];
    for (uint32_t i = 0; i < map->count; i++)
        if (partition_at(map, i)->id == id)
            return &map->partitions[i];
    return partition_map_child(map, id);
}

struct partition *
partition_child_at(const struct partition_map *map, uint32_t place)
{
    skein_assert(place < partition_child_count(map));
    const struct partition *child = place ? &map->split.siblings[place - 1] : &map->split.child;
    return (struct partition *)(uintptr_t)child;
}

struct partition *
partition_map_child(const struct partition_map *map, uint32_t id)
{
    for (uint32_t i = 0; i < partition_child_count(map); i++)
        if (partition_child_at(map, i)->id == id)
            return partition_child_at(map, i);
    return NULL;
}

bool
partition_is_child(const struct partition_map *map, const struct partition *partition)
{
    return partition && partition_map_child(map, partition->id);
}

void
partition_map_add_child(struct partition_map *map, const struct partition *parent,
                        const struct partition *child)
{
    uint32_t place = partition_child_count(map);
    skein_assert(place < PARTITION_SPLIT_CHILDREN_MAX && !map->split.begun);
    skein_assert(place == 0 || map->split.parent == parent->id);
    map->split.pending = true;
    map->split.parent = parent->id;
    map->split.sibling_count = place;
    struct partition *added = partition_child_at(map, place);
    *added = *child;
    added->id = map->next_id++;
    added->generation = parent->generation;
}

bool
partition_has_other_voters(const struct partition *partition, uint32_t node)
{
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition->holders[i].node != node && partition_holder_may_vote(&partition->holders[i]))
            return !partition->recovering;
    return false;
}

struct partition_node *
partition_map_node(const struct partition_map *map, uint32_t node)
{
    uint32_t low = 0, high = map->node_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (map->nodes[middle].peer.node < node)
            low = middle + 1;
        else
            high = middle;
    }
    return low < map->node_count && map->nodes[low].peer.node == node ? &map->nodes[low] : NULL;
}

struct partition_node *
partition_map_add_node(struct partition_map *map, uint32_t node)
{
    struct partition_node *known = partition_map_node(map, node);
    if (known || map->node_count == SKEIN_PARTITION_NODES_MAX)
        return known;
    map->nodes = mem_realloc(map->nodes, (map->node_count + 1) * sizeof *map->nodes);
    uint32_t at = map->node_count++;
    for (; at > 0 && map->nodes[at - 1].peer.node > node; at--)
        map->nodes[at] = map->nodes[at - 1];
    map->nodes[at] = (struct partition_node){.peer.node = node};
    return &map->nodes[at];
}

struct partition_holder *
partition_holder(struct partition *partition, uint32_t node)
{
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition_holder_at(partition, i)->node == node)
            return &partition->holders[i];
    return NULL;
}

uint32_t
partition_map_holds(const struct partition_map *map, uint32_t node)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < partition_child_count(map); i++)
        count += partition_holder(partition_child_at(map, i), node) != NULL;
    for (uint32_t i = 0; i < map->count; i++)
        count += partition_holder(&map->partitions[i], node) != NULL;
    return count;
}

bool
partition_map_votes(const struct partition_map *map, uint32_t node)
{
    for (uint32_t i = 0; i < map->count; i++) {
        const struct partition_holder *holder = partition_holder(partition_at(map, i), node);
        if (holder && holder->role == PARTITION_VOTER)
            return true;
    }
    return false;
}

bool
partition_map_is_settled(const struct partition_map *map)
{
    for (uint32_t i = 0; i < map->count; i++)
        if (map->partitions[i].moving || map->partitions[i].pruning)
            return false;
    return !map->split.pending && !map->rebalancing;
}

struct skein_partition_range
partition_range(const struct partition_map *map, const struct partition *partition)
{
    skein_assert(partition >= map->partitions && partition < map->partitions + map->count);
    bool endless = partition + 1 == map->partitions + map->count;
    return (struct skein_partition_range){map->scheme, partition->start,
                                          endless ? partition->start : partition[1].start, endless};
}

bool
partition_is_empty(const struct partition_map *map, const struct partition *partition)
{
    return partition + 1 < map->partitions + map->count &&
           partition_bound_compare(&partition->start, &partition[1].start) == 0;
}

uint32_t
partition_map_owning_count(const struct partition_map *map)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < map->count; i++)
        count += !partition_is_empty(map, &map->partitions[i]);
    return count;
}

double
partition_share(const struct partition_map *map, const struct partition *partition)
{
    if (partition_is_empty(map, partition))
        return 0;
    if (map->scheme == SKEIN_PARTITION_RANGES)
        return 1.0 / partition_map_owning_count(map);
    bool last = partition + 1 == map->partitions + map->count;
    double end = last ? 0x1p64 : (double)partition_bound_number(&partition[1].start);
    return (end - (double)partition_bound_number(&partition->start)) / 0x1p64;
}

/* Partitions keep their order, and a holder that has left returns only with a later epoch. */
bool
partition_map_continues(const struct partition_map *map, const struct partition_map *old)
{
    const struct partition *now = map->partitions, *end = now + map->count;
    for (struct partition *was = old->partitions; was < old->partitions + old->count; was++) {
        while (now < end && now->id != was->id)
            now++;
        if (now == end || now->generation < was->generation ||
            partition_bound_compare(&now->start, &was->start) != 0)
            return false;
        for (uint32_t i = 0; i < now->holder_count; i++) {
            const struct partition_holder *holder = partition_holder(was, now->holders[i].node);
            uint32_t since = now->holders[i].since;
            if (since <= old->epoch && !(holder && holder->since == since))
                return false;
        }
    }
    return true;
}

void
partition_map_commit_split(struct partition_map *map)
{
    skein_assert(map->split.pending);
    uint32_t count = partition_child_count(map);
    map->partitions = mem_realloc(map->partitions, (map->count + count) * sizeof *map->partitions);
    struct partition *parent = partition_map_find(map, map->split.parent), *first = parent + 1;
    memmove(first + count, first, (size_t)(map->partitions + map->count - first) * sizeof *first);
    map->count += count;
    parent->generation += PARTITION_GENERATION_SPLIT;
    parent->pruning = true;
    for (uint32_t i = 0; i < count; i++) {
        first[i] = *partition_child_at(map, i);
        first[i].generation = parent->generation;
        first[i].pruning = count > 1 || !partition_is_empty(map, parent);
    }
    map->split = (struct partition_split){0};
}

void
partition_map_abort_split(struct partition_map *map)
{
    skein_assert(map->split.pending);
    partition_map_find(map, map->split.parent)->generation += PARTITION_GENERATION_SKIP;
    map->split = (struct partition_split){0};
}

bool
partition_is_split_fence(uint32_t from, uint32_t to)
{
    skein_assert(to > from);
    return (to - from) % PARTITION_GENERATION_SKIP == PARTITION_GENERATION_SPLIT;
}
