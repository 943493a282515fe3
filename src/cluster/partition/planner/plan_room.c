/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a node has room for a split or a move. A report may be older than the last move, so a
 * node is charged with all that the map lists on it, whether that has arrived or not.
 */
#include "base/amount.h"
#include "cluster/partition/planner/planner.h"

/* Until a node with data has told better. LMDB's pages are about two thirds full. */
#define PERCENT_IN_MEMORY 100u
#define PERCENT_ON_DISK 150u

static const struct partition_room *
room_of(const struct planner *p, uint32_t place)
{
    static const struct partition_room unknown;
    return p->load && p->load->rooms ? &p->load->rooms[place] : &unknown;
}

bool
planner_node_has(const struct planner *p, uint32_t place, struct partition *partition)
{
    const struct partition_node *node = partition_node_at(p->map, place);
    if (partition_is_home(p->map, partition))
        return (node->flags & PARTITION_NODE_ROOT) && !(node->flags & PARTITION_NODE_NO_DATA);
    return partition_holder(partition, node->peer.node) != NULL;
}

bool
planner_is_measured(const struct planner *p, const struct partition *partition)
{
    return partition_is_empty(p->map, partition) ||
           (p->load && p->load->measures[partition - p->map->partitions].heard_ns);
}

uint64_t
planner_bytes_of(const struct planner *p, struct partition *partition)
{
    uint64_t bytes = 0;
    if (!p->load || partition_is_empty(p->map, partition))
        return 0;
    if (planner_is_measured(p, partition))
        return p->load->measures[partition - p->map->partitions].bytes;
    for (uint32_t i = 0; i < p->map->node_count; i++)
        if (room_of(p, i)->held_bytes > bytes && planner_node_has(p, i, partition))
            bytes = room_of(p, i)->held_bytes;
    return bytes;
}

void
planner_count_room(struct planner *p)
{
    struct partition_map *map = p->map;
    struct planner_room *all = &p->room;
    double measured_share = 0;
    all->divides = all->takes_siblings = true;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct partition_room *room = room_of(p, i);
        all->held_bytes_max = amount_max(all->held_bytes_max, room->held_bytes);
        if (room->percent > all->percents[room->is_on_disk])
            all->percents[room->is_on_disk] = room->percent;
        bool is_witness = (map->nodes[i].flags & PARTITION_NODE_ROOT) &&
                          (map->nodes[i].flags & PARTITION_NODE_NO_DATA);
        if (is_witness || (map->nodes[i].flags & PARTITION_NODE_GONE))
            continue;
        all->takes_siblings &= room->divides;
        if (is_up(p, i) && !(map->nodes[i].flags & PARTITION_NODE_NO_DATA))
            all->divides &= room->divides;
    }
    if (!planner_has_data(p))
        return;
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        uint64_t bytes = planner_is_measured(p, one) ? planner_bytes_of(p, one) : 0;
        all->total_bytes += (double)bytes;
        measured_share += planner_is_measured(p, one) ? partition_share(map, one) : 0;
        for (uint32_t i = 0; i < one->holder_count; i++)
            all->listed_bytes[place_of(p, one->holders[i].node)] += bytes;
        for (uint32_t i = 0; partition_is_home(map, one) && i < map->node_count; i++)
            all->listed_bytes[i] += planner_node_has(p, i, one) ? bytes : 0;
    }
    all->total_bytes =
        measured_share > 0 ? all->total_bytes / measured_share : (double)all->held_bytes_max;
}

uint64_t
planner_bytes_to_move(const struct planner *p)
{
    const struct partition_map *map = p->map;
    double part = 0;
    for (uint32_t i = 0; i < map->count; i++)
        part += partition_at(map, i)->moving ? p->held_parts[i] : 0;
    for (uint32_t i = 0; map->rebalancing && i < map->node_count; i++) {
        double fair = is_eligible(p, i) ? mean_load(p) : 0;
        if (!is_learner(p, i) && p->loads[i] > fair * (1 + REBALANCE_GAIN))
            part += p->loads[i] - fair;
    }
    return (uint64_t)(part * p->room.total_bytes);
}

static uint64_t
stored_bytes(const struct planner *p, uint32_t place, uint64_t bytes)
{
    bool is_on_disk = room_of(p, place)->is_on_disk;
    uint64_t percent = p->room.percents[is_on_disk];
    if (percent == 0)
        percent = is_on_disk ? PERCENT_ON_DISK : PERCENT_IN_MEMORY;
    return bytes / 100 * percent;
}

/* By how much the node would exceed its limit with @bytes more. */
static uint64_t
excess_bytes(const struct planner *p, uint32_t place, uint64_t bytes)
{
    const struct partition_room *room = room_of(p, place);
    bytes += amount_max(p->room.listed_bytes[place], room->held_bytes);
    return room->limit_bytes ? amount_less(stored_bytes(p, place, bytes), room->limit_bytes) : 0;
}

/* A cache is always at its limit, and its nodes must still be replaceable. So a node may become as
 * full as one that has the partition now, and by what two measurements of the same data differ. */
static uint64_t
tolerated_bytes(const struct planner *p, struct partition *partition, uint64_t limit_bytes)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < p->map->node_count; i++)
        if (planner_node_has(p, i, partition))
            bytes = amount_max(bytes, excess_bytes(p, i, limit_bytes / 64));
    return bytes;
}

struct partition_lack
planner_lack(const struct planner *p, uint32_t place, struct partition *partition, uint64_t bytes,
             uint32_t count)
{
    const struct partition_room *room = room_of(p, place);
    if (!planner_has_data(p))
        return (struct partition_lack){0};
    uint64_t coming_bytes = amount_less(p->room.listed_bytes[place], room->held_bytes);
    struct partition_lack lack =
        partition_room_lack(room, stored_bytes(p, place, coming_bytes + bytes), count);
    uint64_t over_bytes = excess_bytes(p, place, bytes);
    lack.is_for_split = planner_node_has(p, place, partition);
    if (!lack.is_for_split && over_bytes > lack.bytes &&
        over_bytes > tolerated_bytes(p, partition, room->limit_bytes))
        lack = (struct partition_lack){over_bytes, .resource = PARTITION_LACKS_LIMIT};
    lack.node = p->map->nodes[place].peer.node;
    lack.partition = partition->id;
    return lack;
}

bool
planner_fits(const struct planner *p, uint32_t place, struct partition *partition, uint64_t bytes)
{
    const struct partition_lack lack = planner_lack(p, place, partition, bytes, 1);
    if (lack.bytes)
        p->lacks->last = lack;
    return lack.bytes == 0;
}

struct partition_lack
partition_plan_move_lack(struct partition_map *map, const struct partition_load *load,
                         struct partition *partition, uint32_t to)
{
    struct partition_lack lack = {0};
    struct planner *p = planner_open(map, NULL, load);
    if (partition_map_node(map, to) && !planner_node_has(p, place_of(p, to), partition))
        lack = planner_lack(p, place_of(p, to), partition, planner_bytes_of(p, partition), 1);
    planner_close(p);
    return lack;
}
