/* SPDX-License-Identifier: Apache-2.0 */
/* Where a partition is divided, and which nodes get the new half. */
#include "base/amount.h"
#include "cluster/partition/planner/planner.h"

#define LANE_COUNT 4096u
/* Replicas on each node. With fewer, the nodes' shares cannot be made about equal. */
#define REPLICAS_PER_NODE 4u

/* A node that has the parent's data, is up, and if possible may keep the child. */
static int
choose_source(const struct planner *p, struct partition *parent)
{
    int best = -1;
    for (uint32_t i = 0; i < p->map->node_count; i++) {
        const struct partition_node *node = partition_node_at(p->map, i);
        const struct partition_holder *holder = partition_holder(parent, node->peer.node);
        bool has_data = partition_is_home(p->map, parent)
                            ? (node->flags & ~PARTITION_NODE_DRAINING) == PARTITION_NODE_ROOT
                            : holder && holder->role == PARTITION_VOTER && !is_learner(p, i);
        if (has_data && is_up(p, i) &&
            (best < 0 || is_eligible(p, i) > is_eligible(p, (uint32_t)best) ||
             (is_eligible(p, i) && p->led[i] < p->led[best])))
            best = (int)i;
    }
    return best;
}

static const char *
find_middle(const struct skein_partition_range *range, struct partition_bound *out_at)
{
    if (range->scheme == SKEIN_PARTITION_RANGES)
        return "a key range has no middle; name the key at which to split";
    uint64_t start = partition_bound_number(&range->start);
    uint64_t last = range->endless ? UINT64_MAX : partition_bound_number(&range->end) - 1;
    uint64_t middle = start + (last - start) / 2 + 1;
    if (range->scheme == SKEIN_PARTITION_SLOTS)
        middle = middle >> PARTITION_SLOT_SHIFT << PARTITION_SLOT_SHIFT;
    *out_at = partition_bound_of_number(middle);
    return middle > start && middle <= last ? NULL : "this partition is too small to split";
}

/* The lowest unused lane among those that run on the idlest shards of the child's nodes. */
static uint16_t
choose_lane(const struct planner *p, const struct partition *child)
{
    uint32_t source = place_of(p, child->holders[0].node), best = 0, best_cost = UINT32_MAX;
    bool used[LANE_COUNT] = {false};
    for (uint32_t i = 0; i < p->map->count; i++)
        used[partition_at(p->map, i)->lane % LANE_COUNT] |= p->map->partitions[i].holder_count > 0;
    for (uint32_t lane = 0; lane < LANE_COUNT; lane++) {
        uint32_t cost = p->shards[source][shard_of(p, source, lane)].led;
        for (uint32_t i = 0; i < child->holder_count; i++)
            cost += SKEIN_PARTITION_COUNT_MAX *
                    (uint32_t)held_beside(p, place_of(p, child->holders[i].node), lane);
        if (!used[lane] && cost < best_cost) {
            best = lane;
            best_cost = cost;
        }
    }
    return (uint16_t)best;
}

static const char *
begin_split(const struct planner *p, struct partition *parent, const struct partition_bound *at)
{
    struct partition_map *map = p->map;
    struct partition child = {.id = map->next_id, .generation = parent->generation, .start = *at};
    bool whole = partition_bound_compare(at, &parent->start) == 0;
    int source = choose_source(p, parent), place;
    if (partition_map_owner(map, at) != parent || (whole && !partition_is_home(map, parent)))
        return "that is not a point inside this partition";
    if (!whole && partition_map_owning_count(map) >= map->count_max)
        return "the cluster has as many partitions as it can have";
    if (source < 0 || !planner_has_majority(p, parent))
        return "too few of the nodes that have this partition are up";
    uint64_t bytes = planner_bytes_of(p, parent);
    if (!planner_fits(p, (uint32_t)source, parent, bytes))
        return "a node lacks room";
    planner_add_holder(map, &child, map->nodes[source].peer.node, PARTITION_VOTER);
    while (child.holder_count < p->wanted[PARTITION_VOTER] &&
           (place = planner_best_node_for(p, &child, PARTITION_VOTER, 0, parent, bytes)) >= 0)
        planner_add_holder(map, &child, map->nodes[place].peer.node, PARTITION_VOTER);
    if (child.holder_count < p->wanted[PARTITION_VOTER])
        return "too few nodes are up to give the new partition all its replicas";
    child.lane = choose_lane(p, &child);
    child.moving = child.holder_count > 1;
    map->split = (struct partition_split){.pending = true, .parent = parent->id, .child = child};
    map->next_id++;
    return NULL;
}

const char *
planner_split(const struct planner *p, struct partition *parent, const struct partition_bound *at)
{
    struct partition_map *map = p->map;
    if (map->split.pending || parent->moving || parent->pruning)
        return "a split or move is in progress; wait for that";
    if (p->load && p->load->holds_splits)
        return "the last split was aborted a moment ago";
    if (partition_is_empty(map, parent))
        return "this partition owns no keys";
    struct skein_partition_range range = partition_range(map, parent);
    struct partition_bound middle;
    const char *objection = at ? NULL : find_middle(&range, &middle);
    return objection ? objection : begin_split(p, parent, at ? at : &middle);
}

const char *
partition_plan_split(struct partition_map *map, const uint8_t *health, struct partition *parent,
                     const struct partition_bound *at)
{
    return partition_plan_split_within(map, health, NULL, parent, at, NULL);
}

const char *
partition_plan_split_within(struct partition_map *map, const uint8_t *health,
                            const struct partition_load *load, struct partition *parent,
                            const struct partition_bound *at, char text[PARTITION_REASON_BYTES])
{
    struct planner *p = planner_open(map, health, load);
    const char *objection = planner_split(p, parent, at);
    if (objection && p->lacks->last.bytes)
        objection = partition_lack_format(&p->lacks->last, text);
    planner_close(p);
    return objection;
}

static uint32_t
wanted_partition_count(const struct planner *p)
{
    uint32_t copies = p->wanted[PARTITION_VOTER] + p->wanted[PARTITION_LEARNER], count = 1;
    if (p->map->scheme == SKEIN_PARTITION_RANGES)
        return 1;
    /* A power of two, because halving then leaves all partitions the same size. */
    while (copies && p->eligible_count > copies &&
           count * copies < REPLICAS_PER_NODE * p->eligible_count)
        count *= 2;
    uint32_t asked = p->map->policy.partition_count;
    return (uint32_t)amount_min(amount_max(count, asked), p->map->count_max);
}

struct partition *
planner_next_to_split(const struct planner *p)
{
    struct partition_map *map = p->map;
    struct partition *widest = NULL;
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        if (partition_is_home(map, one) && !partition_is_empty(map, one))
            return one;
        double more = widest ? partition_share(map, one) - partition_share(map, widest) : 1;
        if (more > EPSILON || (more > -EPSILON && (widest->moving || widest->pruning)))
            widest = one;
    }
    /* The child would lack the spare copies. */
    if (map->keeps_spare_copies)
        return NULL;
    return partition_map_owning_count(map) < wanted_partition_count(p) ? widest : NULL;
}

bool
planner_divide(const struct planner *p, struct partition *parent)
{
    p->lacks->last.bytes = 0;
    if (!planner_split(p, parent, partition_is_home(p->map, parent) ? &parent->start : NULL))
        return true;
    if (p->lacks->last.bytes)
        p->lacks->blocking = p->lacks->last;
    return false;
}

bool
planner_split_by_load(const struct planner *p)
{
    struct partition_map *map = p->map;
    struct partition *best = NULL;
    struct partition_bound middle;
    double best_excess = 0, shard_count = 0;
    for (uint32_t i = 0; i < map->node_count; i++)
        shard_count += is_eligible(p, i) ? map->nodes[i].shard_count : 0;
    for (uint32_t i = 0; i < map->count; i++) {
        struct partition *one = &map->partitions[i];
        struct skein_partition_range range = partition_range(map, one);
        double excess = one->holder_count ? partition_load_excess(p->load, map, i,
                                                                  shard_count / one->holder_count)
                                          : 0;
        if (excess > best_excess && planner_has_room_for(p, one) && !find_middle(&range, &middle)) {
            best_excess = excess;
            best = one;
        }
    }
    return best && !planner_split(p, best, NULL);
}
