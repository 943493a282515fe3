/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moving replicas away from a node that is full, whatever has filled it.
 *
 *   has room --full for FULL_NS--> needs relief --at LEVEL_RELIEVED--> rests --> has room
 *
 * A node that is out of disk space cannot tell how much it lacks, so it gives up a few replicas at
 * a time until it reports room. The rest ends with a rebalancing, which returns what fits.
 */
#include "base/sometimes.h"
#include "base/units.h"
#include "cluster/partition/planner/planner.h"
#include "core/backoff.h"

/* A shorter shortage usually ends with the checkpoint that it causes. */
#define FULL_NS (5 * SECOND_NS)
/* It doubles with each relief, in case the returning replicas are what fills the node. */
#define REST_NS_MIN (30 * SECOND_NS)
#define REST_NS_MAX (3600 * SECOND_NS)
#define LEAVING_COUNT_MAX 4u

static bool
is_above(const struct partition_room *room, double level)
{
    uint64_t bytes = room->percent ? room->held_bytes / 100 * room->percent : room->held_bytes;
    return room->held_bytes >= PARTITION_SMALL_BYTES &&
           (double)bytes > level * partition_room_capacity(room, bytes);
}

bool
partition_pressure_step(struct partition_pressure *pressure, const struct partition_room *room,
                        uint64_t now_ns)
{
    double level = pressure->needs_relief ? LEVEL_RELIEVED : LEVEL_FULL;
    if (pressure->room_bytes == 0 || is_above(room, level)) {
        if (!pressure->full_since_ns)
            pressure->full_since_ns = now_ns;
        pressure->needs_relief |= now_ns - pressure->full_since_ns >= FULL_NS;
        return false;
    }
    if (pressure->needs_relief)
        pressure->rests_until_ns =
            now_ns + backoff_doubled(REST_NS_MIN, pressure->relief_count++, REST_NS_MAX);
    pressure->needs_relief = false;
    pressure->full_since_ns = 0;
    if (!pressure->rests_until_ns || now_ns < pressure->rests_until_ns)
        return false;
    pressure->rests_until_ns = 0;
    return true;
}

static bool
must_give_more(const struct planner *p, uint32_t place)
{
    uint32_t leaving_count = 0;
    for (uint32_t i = 0; i < p->map->count; i++) {
        struct partition *one = partition_at(p->map, i);
        const struct partition_holder *holder =
            partition_holder(one, p->map->nodes[place].peer.node);
        /* The node still has a split's second copies, which will go by themselves. */
        if (holder && (one->pruning || is_splitting(p->map, one)) &&
            !planner_refuses_writes(p, place))
            return false;
        leaving_count += holder && holder->role == PARTITION_LEAVING && !has_silent_holder(p, one);
    }
    if (leaving_count == 0 && planner_refuses_writes(p, place))
        return true;
    return leaving_count < LEAVING_COUNT_MAX && planner_level_without(p, place, 0) > LEVEL_RELIEVED;
}

/* The place of the node that can take the replica of the full node at @place now, or -1. */
static int
find_destination(const struct planner *p, struct partition *partition, uint32_t place)
{
    uint32_t node = p->map->nodes[place].peer.node;
    const struct partition_holder *holder = partition_holder(partition, node);
    bool is_urgent = planner_refuses_writes(p, place);
    if (!holder || partition->recovering || is_splitting(p->map, partition) ||
        !planner_has_majority(p, partition))
        return -1;
    /* A move to the full node might never end, so that one gets another destination. */
    if (partition->moving &&
        (!is_urgent || holder != planner_newcomer(partition) || holder->is_demoted))
        return -1;
    p->lacks->last.bytes = 0;
    int to = planner_best_node(p, partition, holder->role, node, COPY_TO_RELIEVE);
    if (to < 0 && is_urgent && p->lacks->last.bytes)
        p->lacks->relieving = p->lacks->last;
    if (to < 0 || !planner_may_send(p, partition, (uint32_t)to))
        return -1;
    /* Only refused writes are worse than two copies in one zone. */
    if (!is_urgent && planner_zone_mates(p, partition, holder->role, (uint32_t)to, node) >
                          planner_zone_mates(p, partition, holder->role, place, node))
        return -1;
    return to;
}

/* It moves the largest replica that fits elsewhere. */
static bool
relieve_node(const struct planner *p, uint32_t place)
{
    struct partition_map *map = p->map;
    struct partition *best = NULL;
    int best_to = -1;
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        int to = find_destination(p, one, place);
        if (to >= 0 && (!best || planner_bytes_of(p, one) > planner_bytes_of(p, best))) {
            best = one;
            best_to = to;
        }
    }
    if (!best)
        return false;
    sometimes("relief.replica_moved");
    planner_replace_holder(map, best, partition_holder(best, map->nodes[place].peer.node),
                           map->nodes[best_to].peer.node);
    return true;
}

bool
planner_relieve(const struct planner *p)
{
    if (!p->load || !p->load->pressures || p->map->policy.manual)
        return false;
    for (uint32_t i = 0; i < p->map->node_count; i++)
        if (p->load->pressures[i].needs_relief && is_eligible(p, i) && is_up(p, i) &&
            must_give_more(p, i) && relieve_node(p, i))
            return true;
    return false;
}
