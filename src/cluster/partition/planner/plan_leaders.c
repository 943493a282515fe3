/* SPDX-License-Identifier: Apache-2.0 */
/* Which replica of each partition should lead. That is its first holder. */
#include <string.h>

#include "base/mem.h"
#include "cluster/partition/planner/planner.h"

/* The weight of an average partition's leadership. Its steps are coarser than the noise. */
#define LEADER_UNITS 8

/* Counts the preferred leader of @partition. **Returns** how much it adds to an imbalance, which is
 * the sum of the nodes' squared weights. */
int64_t
planner_count_leader(struct planner *p, const struct partition *partition, bool adds)
{
    uint32_t place = place_of(p, partition->holders[0].node);
    uint16_t *on_shard = &p->shards[place][shard_of(p, place, partition->lane)].led;
    double part = p->led_parts[partition - p->map->partitions];
    uint32_t weight = 1 + (uint32_t)(part * p->map->count * (LEADER_UNITS - 1) + 0.5);
    p->led[place] -= adds ? 0 : weight;
    *on_shard -= !adds;
    int64_t cost =
        (2 * (int64_t)p->led[place] + weight) * weight * SKEIN_PARTITION_COUNT_MAX + *on_shard;
    p->led[place] += adds ? weight : 0;
    *on_shard += adds;
    return adds ? cost : -cost;
}

/* Swaps holder @i with the first, so a second call undoes it. **Returns** the added imbalance. */
static int64_t
swap_leader(struct planner *p, struct partition *partition, uint32_t i)
{
    int64_t cost = planner_count_leader(p, partition, false);
    make_first(partition, &partition->holders[i]);
    return cost + planner_count_leader(p, partition, true);
}

static bool
is_candidate(const struct planner *p, const struct partition_holder *holder)
{
    return holder->role == PARTITION_VOTER && is_up(p, place_of(p, holder->node));
}

/* Lower is better. A learner that still has its vote comes last. */
static uint32_t
rank_of(const struct planner *p, const struct partition_holder *holder)
{
    uint32_t place = place_of(p, holder->node);
    if (p->map->nodes[place].flags & PARTITION_NODE_LEARNER)
        return UINT8_MAX + 1;
    return p->ranks ? p->ranks[place] : 0;
}

/* Whether holder @i is a candidate, and no other has a higher --priority. */
static bool
may_lead(const struct planner *p, const struct partition *partition, uint32_t i)
{
    uint32_t rank = rank_of(p, &partition->holders[i]);
    for (uint32_t k = 0; rank > 0 && k < partition->holder_count; k++)
        if (is_candidate(p, &partition->holders[k]) && rank_of(p, &partition->holders[k]) < rank)
            return false;
    return is_candidate(p, &partition->holders[i]);
}

/* Moves another leadership off the leader of @taken, if that gains more than @cost. */
static bool
compensate(struct planner *p, const struct partition *taken, int64_t cost)
{
    struct partition_map *map = p->map;
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        if (one == taken || one->holders[0].node != taken->holders[0].node)
            continue;
        for (uint32_t i = 1; i < one->holder_count; i++) {
            if (!may_lead(p, one, i))
                continue;
            if (cost + swap_leader(p, one, i) < 0)
                return true;
            (void)swap_leader(p, one, i);
        }
    }
    return false;
}

/* Evens out the leaders over the nodes, and then over their shards, in steps of one or two. */
bool
planner_balance_leaders(struct planner *p)
{
    struct partition_map *map = p->map;
    bool changed = false;
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        for (uint32_t i = 1; i < one->holder_count; i++) {
            if (!may_lead(p, one, i))
                continue;
            int64_t cost = swap_leader(p, one, i);
            if (cost < 0 || compensate(p, one, cost))
                changed = true;
            else
                (void)swap_leader(p, one, i);
        }
    }
    return changed;
}

static uint32_t
most_led(const struct planner *p)
{
    uint32_t most = 0;
    for (uint32_t i = 0; i < p->map->node_count; i++)
        most = p->led[i] > most ? p->led[i] : most;
    return most;
}

/* A change of leaders costs a pause, so it must relieve the busiest node by much. */
bool
planner_lead_by_load(struct planner *p)
{
    struct partition_map *map = p->map;
    size_t bytes = map->count * sizeof *map->partitions;
    struct partition *before = memcpy(mem_alloc(bytes), map->partitions, bytes);
    uint32_t most = most_led(p);
    while (planner_balance_leaders(p))
        continue;
    bool is_better = most_led(p) < most * (1 - FOLLOW_GAIN);
    if (!is_better)
        memcpy(map->partitions, before, bytes);
    mem_free(before);
    return is_better;
}

/* Prefers the least busy other voter that may lead, if there is one. @except is not chosen. */
static bool
replace_leader(struct planner *p, struct partition *partition, uint32_t except)
{
    uint32_t best = 0;
    int64_t best_cost = INT64_MAX;
    for (uint32_t i = 1; i < partition->holder_count; i++) {
        if (partition->holders[i].node == except || !may_lead(p, partition, i))
            continue;
        int64_t cost = swap_leader(p, partition, i);
        (void)swap_leader(p, partition, i);
        if (cost < best_cost) {
            best = i;
            best_cost = cost;
        }
    }
    if (best)
        (void)swap_leader(p, partition, best);
    return best != 0;
}

/* Among voters of equal priority, an election replaces a leader that is down well enough. */
bool
planner_lead_by_priority(struct planner *p)
{
    bool changed = false;
    for (uint32_t at = 0; at < p->map->count; at++) {
        struct partition *one = partition_at(p->map, at);
        if (one->holder_count == 0 || may_lead(p, one, 0))
            continue;
        bool has_worse = false;
        for (uint32_t i = 0; i < one->holder_count; i++)
            has_worse |= is_candidate(p, &one->holders[i]) && !may_lead(p, one, i);
        if (has_worse)
            changed |= replace_leader(p, one, 0);
    }
    return changed;
}

uint32_t
partition_plan_leader(struct partition_map *map, const uint8_t *health, const uint8_t *ranks,
                      uint32_t node, bool leads)
{
    struct planner *p = planner_open(map, health, NULL);
    uint32_t count = 0;
    p->ranks = ranks;
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        const struct partition_holder *holder = partition_holder(one, node);
        if (!holder || holder->role != PARTITION_VOTER)
            continue;
        uint32_t i = (uint32_t)(holder - one->holders);
        if (leads && i > 0 && may_lead(p, one, i)) {
            (void)swap_leader(p, one, i);
            count++;
        } else if (!leads && (i == 0 || !is_candidate(p, &one->holders[0]))) {
            /* In the second case, @node may have won the election. */
            count += replace_leader(p, one, node);
        }
    }
    map->has_chosen_leaders |= count > 0;
    planner_close(p);
    return count;
}
