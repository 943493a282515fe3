/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where a partition is divided, and which nodes get the children. A split in place leaves them on
 * nodes that have the parent, and makes as many at once as there is room for. Otherwise a partition
 * is halved, and the child goes straight to the idlest nodes: that is best if there is hardly any
 * data, or if each child is a whole copy anyway.
 */
#include "base/amount.h"
#include "cluster/partition/planner/planner.h"

#define LANE_COUNT 4096u
/* Replicas on each node. With fewer, the nodes' shares cannot be made about equal. */
#define REPLICAS_PER_NODE 4u
/* One split copies at most this part of the data in a node's memory, or so many bytes. */
#define PASS_DIVISOR 5u
#define PASS_BYTES_MIN (UINT64_C(64) << 20)

/* The children that are wanted, from the top of the parent's range down. */
struct division {
    struct partition *parent;
    struct partition_bound starts[PARTITION_SPLIT_CHILDREN_MAX];
    uint32_t count;
    double part; /* of the parent, that each copies */
};

static bool
splits_in_place(const struct planner *p)
{
    return p->load && p->room.divides && (planner_has_data(p) || p->load->divides_small);
}

/* The source holds every child, which would have to move again from a node that has its share. */
static bool
is_idler(const struct planner *p, uint32_t place, uint32_t other)
{
    if (splits_in_place(p))
        return p->loads[place] < p->loads[other] - EPSILON;
    return p->led[place] < p->led[other];
}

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
             (is_eligible(p, i) && is_idler(p, i, (uint32_t)best))))
            best = (int)i;
    }
    return best;
}

static uint64_t
last_position(const struct skein_partition_range *range)
{
    return range->endless ? UINT64_MAX : partition_bound_number(&range->end) - 1;
}

static const char *
find_middle(const struct skein_partition_range *range, struct partition_bound *out_at)
{
    if (range->scheme == SKEIN_PARTITION_RANGES)
        return "a key range has no middle; name the key at which to split";
    uint64_t start = partition_bound_number(&range->start);
    uint64_t last = last_position(range);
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
        for (uint32_t i = 0; i < partition_child_count(p->map); i++) {
            uint32_t taken = partition_child_at(p->map, i)->lane;
            used[lane] |= taken == lane;
            if (shard_of(p, source, taken) == shard_of(p, source, lane))
                cost += SKEIN_PARTITION_COUNT_MAX * child->holder_count;
        }
        if (!used[lane] && cost < best_cost) {
            best = lane;
            best_cost = cost;
        }
    }
    return (uint16_t)best;
}

static uint64_t
bytes_of_children(const struct planner *p, const struct division *division, uint32_t count)
{
    return (uint64_t)((double)planner_bytes_of(p, division->parent) * division->part * count);
}

/* The role that the node at @place has in @parent and keeps in its children, or PARTITION_LEAVING.
 * The root's voters all have its keys, so the children are spread over those instead. */
static uint8_t
inherited_role(const struct planner *p, struct partition *parent, uint32_t place)
{
    if (!is_up(p, place) || !has_storage(p, place) || !planner_node_has(p, place, parent))
        return PARTITION_LEAVING;
    if (is_learner(p, place))
        return PARTITION_LEARNER;
    if (partition_is_home(p->map, parent))
        return PARTITION_LEAVING;
    return partition_holder(parent, p->map->nodes[place].peer.node)->role;
}

static void
inherit_holders(const struct planner *p, const struct division *division, struct partition *child,
                uint8_t role, uint32_t count_max)
{
    for (uint32_t i = 0; i < p->map->node_count && child->holder_count < count_max; i++) {
        uint32_t node = partition_node_at(p->map, i)->peer.node;
        if (inherited_role(p, division->parent, i) == role && !partition_holder(child, node) &&
            planner_fits(p, i, division->parent, bytes_of_children(p, division, 1)))
            planner_add_holder(p->map, child, node, role);
    }
}

static const char *
choose_holders(const struct planner *p, const struct division *division, struct partition *child)
{
    struct partition *parent = division->parent;
    uint32_t voter_count = p->wanted[PARTITION_VOTER];
    uint64_t bytes = bytes_of_children(p, division, 1);
    int source = choose_source(p, parent), place;
    if (source < 0 || !planner_has_majority(p, parent))
        return "too few of the nodes that have this partition are up";
    if (!planner_fits(p, (uint32_t)source, parent, bytes))
        return "a node lacks room";
    planner_add_holder(p->map, child, p->map->nodes[source].peer.node, PARTITION_VOTER);
    if (splits_in_place(p))
        inherit_holders(p, division, child, PARTITION_VOTER, voter_count);
    const struct planner_copy copy = {COPY_TO_REPAIR, PARTITION_VOTER, 0, parent, bytes};
    while (child->holder_count < voter_count &&
           (place = planner_best_node_for(p, child, copy)) >= 0)
        planner_add_holder(p->map, child, p->map->nodes[place].peer.node, PARTITION_VOTER);
    if (child->holder_count < voter_count)
        return "too few nodes are up to give the new partition all its replicas";
    uint32_t reader_count = partition_is_home(p->map, parent) ? 0 : p->wanted[PARTITION_LEARNER];
    if (splits_in_place(p))
        inherit_holders(p, division, child, PARTITION_LEARNER,
                        voter_count + reader_count + LEARNER_COPY_COUNT_MAX);
    child->moving = child->holder_count > 1;
    return NULL;
}

/* Whether the holders of @child can take @count such children in one split. */
static bool
can_take(const struct planner *p, const struct division *division, const struct partition *child,
         uint32_t count)
{
    struct partition *parent = division->parent;
    uint64_t bytes = bytes_of_children(p, division, count);
    /* Half a child more than its share is as near to it as half a child less. */
    double added = p->held_parts[parent - p->map->partitions] * division->part * (count - 0.5);
    for (uint32_t i = 0; i < child->holder_count; i++) {
        uint32_t place = place_of(p, child->holders[i].node);
        const struct partition_room *room = &p->load->rooms[place];
        bool gains = partition_is_home(p->map, parent) || !planner_node_has(p, place, parent);
        if (gains && is_eligible(p, place) && p->loads[place] + added > mean_load(p))
            return false;
        if (!room->is_on_disk &&
            bytes > amount_max(room->held_bytes / PASS_DIVISOR, PASS_BYTES_MIN))
            return false;
        /* The sizes are estimates, and clients write meanwhile. */
        if (planner_lack(p, place, parent, bytes + bytes / 4, count).bytes)
            return false;
    }
    return true;
}

/* An aborted split has used up ids. */
static bool
has_just_aborted(const struct partition_map *map)
{
    for (uint32_t i = 0; i < map->count; i++)
        if (partition_at(map, i)->id + 1 == map->next_id)
            return false;
    return true;
}

static const char *
begin_split(const struct planner *p, const struct division *division)
{
    struct partition child = {0};
    uint32_t count = 1;
    const char *objection = choose_holders(p, division, &child);
    if (objection)
        return objection;
    /* The estimate may have been too low, so the next attempt is the smallest. */
    bool takes_siblings =
        p->room.takes_siblings && !(planner_has_data(p) && has_just_aborted(p->map));
    while (count < division->count && takes_siblings && can_take(p, division, &child, count + 1))
        count++;
    while (count > 0) {
        child.start = division->starts[--count];
        child.lane = choose_lane(p, &child);
        partition_map_add_child(p->map, division->parent, &child);
    }
    return NULL;
}

static const char *
check_parent(const struct planner *p, const struct partition *parent)
{
    if (p->map->split.pending || parent->moving || parent->pruning)
        return "a split or move is in progress; wait until that has finished";
    if (p->load && p->load->holds_splits)
        return "the last split was aborted a moment ago";
    return partition_is_empty(p->map, parent) ? "this partition owns no keys" : NULL;
}

const char *
planner_split(const struct planner *p, struct partition *parent, const struct partition_bound *at)
{
    struct partition_map *map = p->map;
    struct division division = {.parent = parent, .count = 1, .part = 1};
    struct skein_partition_range range = partition_range(map, parent);
    struct partition_bound *start = &division.starts[0];
    const char *objection = check_parent(p, parent);
    if (at)
        *start = *at;
    else if (!objection)
        objection = find_middle(&range, start);
    if (objection)
        return objection;
    bool whole = partition_bound_compare(start, &parent->start) == 0;
    if (partition_map_owner(map, start) != parent || (whole && !partition_is_home(map, parent)))
        return "the split point is not inside this partition";
    if (!whole && partition_map_owning_count(map) >= map->count_max)
        return "the cluster already has the maximum number of partitions";
    /* Nothing tells how much of a range of keys lies above a point. */
    if (splits_in_place(p) && map->scheme != SKEIN_PARTITION_RANGES && !whole)
        division.part = (double)(last_position(&range) - partition_bound_number(start)) /
                        (double)(last_position(&range) - partition_bound_number(&range.start));
    return begin_split(p, &division);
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

/* Into how many equal parts rebalancing divides @parent. What a split leaves of it gives the same
 * parts again, so nothing is remembered between the splits. */
static uint32_t
part_count_of(const struct planner *p, const struct partition *parent, uint32_t missing_count)
{
    uint32_t halves = (uint32_t)(2 * partition_share(p->map, parent) * wanted_partition_count(p));
    return (uint32_t)amount_min(amount_max((halves + 1) / 2, 1), missing_count + 1);
}

static uint32_t
missing_partition_count(const struct planner *p)
{
    return (uint32_t)amount_less(wanted_partition_count(p), partition_map_owning_count(p->map));
}

uint64_t
planner_bytes_to_split(const struct planner *p)
{
    const struct partition_map *map = p->map;
    uint32_t missing_count = missing_partition_count(p);
    double part = 0;
    for (uint32_t i = 0; map->rebalancing && i < map->count; i++) {
        const struct partition *one = partition_at(map, i);
        double kept = partition_is_home(map, one) ? 0 : 1.0 / part_count_of(p, one, missing_count);
        part += p->held_parts[i] * (1 - kept);
    }
    return (uint64_t)(part * p->room.total_bytes);
}

/* The root's groups keep no part for themselves. */
static const char *
divide_evenly(const struct planner *p, struct partition *parent, uint32_t part_count)
{
    const struct skein_partition_range range = partition_range(p->map, parent);
    struct division division = {.parent = parent, .part = 1.0 / part_count};
    uint32_t kept_count = partition_is_home(p->map, parent) ? 0 : 1;
    /* A part has at least 16 slots, so whole slots are fine enough for every hashed scheme. */
    uint64_t first = partition_bound_number(&range.start) >> PARTITION_SLOT_SHIFT;
    uint64_t width = (last_position(&range) >> PARTITION_SLOT_SHIFT) - first + 1;
    skein_assert(range.scheme != SKEIN_PARTITION_RANGES && width >= part_count);
    for (uint32_t i = part_count;
         i-- > kept_count && division.count < PARTITION_SPLIT_CHILDREN_MAX;)
        division.starts[division.count++] =
            i == 0 ? parent->start : partition_bound_of_slot(first + width * i / part_count);
    return begin_split(p, &division);
}

bool
planner_divide(const struct planner *p, struct partition *parent)
{
    uint32_t part_count = part_count_of(p, parent, missing_partition_count(p));
    const char *objection;
    /* Its measure comes within a second of the last split. */
    if (check_parent(p, parent) ||
        (planner_has_data(p) && !planner_is_measured(p, parent) && p->load->holds_leaders))
        return false;
    p->lacks->last.bytes = 0;
    if (splits_in_place(p) && part_count > 1)
        objection = divide_evenly(p, parent, part_count);
    else
        objection =
            planner_split(p, parent, partition_is_home(p->map, parent) ? &parent->start : NULL);
    if (!objection)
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
        if (excess > best_excess && !has_silent_holder(p, one) && planner_has_room_for(p, one) &&
            !find_middle(&range, &middle)) {
            best_excess = excess;
            best = one;
        }
    }
    return best && !planner_split(p, best, NULL);
}
