/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a node has room for a split or a move. A report may be older than the last move, so a
 * node is charged with all that the map lists on it, whether that has arrived or not.
 *
 * A split or an operator's move only has to fit. A copy that the planner chooses must also leave
 * room for the clients' data to grow (planner.h has the levels).
 */
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "cluster/partition/planner/planner.h"

/* The space that data takes, as a percentage of its size. These estimates apply until a node that
 * holds data reports its own figure. LMDB's pages are about two thirds full. */
#define PERCENT_IN_MEMORY 100u
#define PERCENT_ON_DISK 150u
/* Equal nodes report slightly different room, so this part of a copy may lie above the median. */
#define NOISE_DIVISOR 8u
/* With no more data than the median node, a node may have this part less free room than that. */
#define REPLACEMENT_SLACK 0.25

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

static uint64_t
stored_bytes(const struct planner *p, uint32_t place, uint64_t bytes)
{
    bool is_on_disk = room_of(p, place)->is_on_disk;
    uint64_t percent = p->room.percents[is_on_disk];
    if (percent == 0)
        percent = is_on_disk ? PERCENT_ON_DISK : PERCENT_IN_MEMORY;
    return bytes / 100 * percent;
}

static uint64_t
charged_bytes(const struct planner *p, uint32_t place)
{
    return amount_max(p->room.listed_bytes[place], room_of(p, place)->held_bytes);
}

/* The level of the node with @bytes of data in all. */
static double
level_with(const struct planner *p, uint32_t place, uint64_t bytes)
{
    const struct partition_room *room = room_of(p, place);
    double capacity = partition_room_capacity(room, stored_bytes(p, place, room->held_bytes));
    return room->is_known ? (double)stored_bytes(p, place, bytes) / (capacity + 1) : 0;
}

double
planner_level_without(const struct planner *p, uint32_t place, uint64_t bytes)
{
    return level_with(
        p, place, amount_less(p->room.listed_bytes[place], p->room.leaving_bytes[place] + bytes));
}

/* A cache at its limit only makes writes wait. */
bool
planner_refuses_writes(const struct planner *p, uint32_t place)
{
    const struct partition_room *room = room_of(p, place);
    return p->load && p->load->pressures && p->load->pressures[place].room_bytes == 0 &&
           (!room->evicts || room->disk_bytes == 0);
}

static int
compare_levels(const void *left, const void *right)
{
    const struct planner_fill *a = left, *b = right;
    if (a->level != b->level)
        return a->level > b->level ? 1 : -1;
    return (a->bytes > b->bytes) - (a->bytes < b->bytes);
}

/* A node that refuses writes is no example for others, unless they all hold the same keys. */
static struct planner_fill
median_fill(const struct planner *p)
{
    struct planner_fill fills[SKEIN_PARTITION_NODES_MAX];
    size_t count = 0;
    for (uint32_t i = 0; i < p->map->node_count; i++)
        if (is_eligible(p, i) && is_up(p, i) && room_of(p, i)->is_known &&
            (mean_load(p) >= 1 || !planner_refuses_writes(p, i)))
            fills[count++] = (struct planner_fill){
                planner_level_without(p, i, 0), p->room.listed_bytes[i] - p->room.leaving_bytes[i]};
    qsort(fills, count, sizeof *fills, compare_levels);
    return count ? fills[count / 2] : (struct planner_fill){0};
}

/* Whether the node is dead, was not given up, and has nobody in its zone to take its place. */
static bool
is_in_lost_zone(const struct planner *p, uint32_t place)
{
    const struct partition_node *node = partition_node_at(p->map, place);
    if (is_eligible(p, place) || !partition_node_may_vote(node) || !node->zone[0])
        return false;
    for (uint32_t i = 0; i < p->map->node_count; i++)
        if (is_eligible(p, i) && is_up(p, i) && strcmp(p->map->nodes[i].zone, node->zone) == 0)
            return false;
    return true;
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
        all->has_lost_zone = all->has_lost_zone || is_in_lost_zone(p, i);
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
        for (uint32_t i = 0; i < one->holder_count; i++) {
            uint32_t place = place_of(p, one->holders[i].node);
            all->listed_bytes[place] += bytes;
            all->leaving_bytes[place] += one->holders[i].role == PARTITION_LEAVING ? bytes : 0;
        }
        for (uint32_t i = 0; partition_is_home(map, one) && i < map->node_count; i++)
            all->listed_bytes[i] += planner_node_has(p, i, one) ? bytes : 0;
    }
    all->total_bytes =
        measured_share > 0 ? all->total_bytes / measured_share : (double)all->held_bytes_max;
    all->median = median_fill(p);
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

/* By how much the node would exceed its limit with @bytes more. */
static uint64_t
excess_bytes(const struct planner *p, uint32_t place, uint64_t bytes)
{
    const struct partition_room *room = room_of(p, place);
    bytes += charged_bytes(p, place);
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
        partition_room_lack(room, stored_bytes(p, place, coming_bytes + bytes),
                            count + (coming_bytes ? p->moves.received[place] : 0));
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

bool
planner_has_room_for(const struct planner *p, const struct partition *partition)
{
    uint64_t room_bytes = p->load->room_bytes;
    for (uint32_t i = 0; p->load->pressures && i < partition->holder_count; i++) {
        uint32_t place = place_of(p, partition->holders[i].node);
        if (is_eligible(p, place))
            room_bytes = amount_min(room_bytes, p->load->pressures[place].room_bytes);
    }
    return p->load->measures[partition - p->map->partitions].bytes <= room_bytes / 2;
}

/* ---- the clients' room ---- */

enum copy_reason
planner_repair_reason(const struct planner *p, uint32_t from)
{
    if (from == 0)
        return p->room.has_lost_zone ? COPY_FOR_LOST_ZONE : COPY_TO_REPAIR;
    /* Automatic recovery removes members too, so a removal is no sign of an operator. */
    uint32_t place = place_of(p, from);
    if (p->map->nodes[place].flags & (PARTITION_NODE_DRAINING | PARTITION_NODE_LEARNER))
        return COPY_TO_DRAIN;
    return is_in_lost_zone(p, place) ? COPY_FOR_LOST_ZONE : COPY_TO_REPAIR;
}

/* A cluster that is fuller than the levels must still be able to replace a node, and to use a new
 * one. So a node may catch up with the median, which makes the cluster as a whole no fuller. */
static bool
only_catches_up(const struct planner *p, uint32_t place, const struct planner_copy *copy)
{
    const struct planner_fill median = p->room.median;
    uint64_t bytes = charged_bytes(p, place) + copy->bytes - copy->bytes / NOISE_DIVISOR;
    double level = level_with(p, place, bytes);
    /* Logs and free pages differ between equal machines, often by more than a partition's size. */
    bool is_replacement = copy->reason == COPY_TO_REPAIR || copy->reason == COPY_TO_DRAIN;
    if (is_replacement && bytes <= median.bytes &&
        level <= median.level + REPLACEMENT_SLACK * (1 - median.level))
        return true;
    if (copy->reason == COPY_TO_RELIEVE || level > median.level)
        return false;
    return copy->reason != COPY_TO_BALANCE ||
           level <= planner_level_without(p, place_of(p, copy->from), copy->bytes);
}

/* What the node lacks to stay within its level with @copy. */
static struct partition_lack
lack_for_clients(const struct planner *p, uint32_t place, const struct planner_copy *copy)
{
    static const double levels[] = {[COPY_TO_REPAIR] = LEVEL_USUAL,
                                    [COPY_FOR_LOST_ZONE] = LEVEL_AMPLE,
                                    [COPY_TO_DRAIN] = LEVEL_DRAIN,
                                    [COPY_TO_BALANCE] = LEVEL_USUAL,
                                    [COPY_TO_RELIEVE] = LEVEL_USUAL};
    const struct partition_room *room = room_of(p, place);
    double level = levels[copy->reason];
    if (!planner_has_data(p) || only_catches_up(p, place, copy))
        return (struct partition_lack){0};
    uint64_t bytes = (uint64_t)((double)(charged_bytes(p, place) + copy->bytes) / level);
    uint64_t more_bytes = stored_bytes(p, place, amount_less(bytes, room->held_bytes));
    struct partition_lack lack =
        partition_room_lack(room, more_bytes, 1u + p->moves.received[place]);
    uint64_t over_bytes = excess_bytes(p, place, amount_less(bytes, charged_bytes(p, place)));
    /* A cache works at its limit, and an operator must be able to move all of it to new nodes. */
    if (over_bytes > lack.bytes && !(room->evicts && copy->reason == COPY_TO_DRAIN))
        lack = (struct partition_lack){over_bytes, .resource = PARTITION_LACKS_LIMIT};
    lack.level_percent = (uint8_t)(100 * level + EPSILON);
    return lack;
}

/* Even an empty replica would refuse its writes there. */
static struct partition_lack
lack_of_full_node(const struct partition_room *room, uint64_t bytes)
{
    struct partition_lack lack = {amount_max(bytes, 1), .resource = PARTITION_LACKS_LIMIT};
    if (room->disk_bytes == 0)
        lack.resource = PARTITION_LACKS_DISK;
    else if (room->memory_bytes == 0 || room->limit_bytes == 0)
        lack.resource = PARTITION_LACKS_MEMORY;
    return lack;
}

bool
planner_takes(const struct planner *p, uint32_t place, const struct planner_copy *copy)
{
    if (planner_node_has(p, place, copy->origin))
        return planner_fits(p, place, copy->origin, copy->bytes);
    if (copy->reason == COPY_TO_BALANCE && p->load && p->load->pressures) {
        const struct partition_pressure *pressure = &p->load->pressures[place];
        if (pressure->needs_relief || (pressure->rests_until_ns && !p->map->rebalancing))
            return false;
    }
    struct partition_lack lack = lack_for_clients(p, place, copy);
    if (!lack.bytes && planner_refuses_writes(p, place))
        lack = lack_of_full_node(room_of(p, place), copy->bytes);
    if (!lack.bytes)
        return planner_fits(p, place, copy->origin, copy->bytes);
    lack.node = p->map->nodes[place].peer.node;
    lack.partition = copy->origin->id;
    p->lacks->last = lack;
    return false;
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
