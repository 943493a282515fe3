/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: whatever nodes join, fail and drain, and however long their work takes, each step of the
 * planner keeps the rules of docs/store/scaling.md, and it comes to rest at an even placement. The
 * nodes are a model here, so a run has clusters of a size and a load that the store's runs lack. */
#include "cluster/partition/split/delta.h"
#include "cluster/partition/planner/plan.h"
#include "tests/scenario/fixture/partitions.h"

#define MACHINE_COUNT_MAX 14u
#define PLACE_COUNT_MAX 256u
#define HEAP_COUNT 256u /* equal ranges of slots, within which the load is even */
#define SPLIT_BYTES (UINT64_C(1) << 30)
#define SPLIT_REQUESTS 20000u

static struct cluster {
    struct partition_map *map;
    uint8_t health[MACHINE_COUNT_MAX + 1]; /* by number */
    uint32_t zone_count, last_number;
    uint16_t shard_count;
    bool is_measured;
    uint64_t bytes[HEAP_COUNT], requests[HEAP_COUNT], room_bytes, now_ns;
    struct partition_reports reports;
} c;

static uint32_t
below(uint32_t limit)
{
    return (uint32_t)prng_below(&scenario.random, limit);
}

static struct partition *
end_of(const struct partition_map *map)
{
    return map->partitions + map->count;
}

static uint32_t
count_role(const struct partition *one, enum partition_role role)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < one->holder_count; i++)
        count += one->holders[i].role == role;
    return count;
}

static bool
may_hold(uint32_t number)
{
    return !(partition_map_node(c.map, number)->flags & ~PARTITION_NODE_ROOT);
}

static uint32_t
count_nodes(void)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < c.map->node_count; i++)
        count += may_hold(c.map->nodes[i].peer.node);
    return count;
}

static uint32_t
wanted(enum partition_role role)
{
    uint32_t nodes = count_nodes(), voters = c.map->policy.replica_count;
    voters = voters ? voters : SKEIN_PARTITION_REPLICAS_MAX;
    voters = voters < nodes ? voters : nodes;
    uint32_t readers = c.map->policy.read_replica_count;
    return role == PARTITION_VOTER ? voters : readers < nodes - voters ? readers : nodes - voters;
}

static bool
has_majority_up(const struct partition *one)
{
    uint32_t up_count = 0;
    for (uint32_t i = 0; i < one->holder_count; i++)
        up_count += one->holders[i].role == PARTITION_VOTER &&
                    c.health[one->holders[i].node] == PARTITION_UP;
    return 2 * up_count > count_role(one, PARTITION_VOTER);
}

/* ---- the root and the nodes ---- */

/* Stores the map as the next epoch, which reaches a node as a delta. **Returns** that node's. */
static struct partition_map *
store(const struct partition_map *old)
{
    struct wire_writer base = {0}, target = {0}, delta = {0}, got = {0};
    c.map->epoch++;
    partition_map_encode(&base, old);
    partition_map_encode(&target, c.map);
    struct bytes from = bytes_borrow(base.data, base.count),
                 to = bytes_borrow(target.data, target.count);
    delta_encode(&delta, from, to);
    EXPECT(delta_apply(&got, from, bytes_borrow(delta.data, delta.count), target.count));
    EXPECT(got.count == target.count && memcmp(got.data, target.data, got.count) == 0);
    uint32_t changed_count = 0;
    for (struct partition *one = old->partitions; one < end_of(old); one++)
        changed_count += memcmp(one, partition_map_find(c.map, one->id), sizeof *one) != 0;
    EXPECT(delta.count < 400 + 130 * changed_count);
    struct partition_map *map = partition_map_decode(to);
    EXPECT(map && partition_map_continues(map, old) && map->rebalancing == c.map->rebalancing);
    EXPECT(partition_map_is_known(map, from) && !partition_map_is_known(old, to));
    EXPECT(!partition_map_decode(bytes_borrow(to.data, below((uint32_t)to.count))));
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++) {
        const struct partition *copy = partition_map_find(map, one->id);
        EXPECT(copy->lane == one->lane && copy->generation == one->generation);
        EXPECT(copy->moving == one->moving && copy->pruning == one->pruning);
    }
    for (uint32_t i = 0; i < map->node_count; i++)
        EXPECT(map->nodes[i].shard_count == c.shard_count &&
               strcmp(map->nodes[i].zone, c.map->nodes[i].zone) == 0);
    EXPECT(map->policy.move_count_max == c.map->policy.move_count_max);
    expect_valid_map(map);
    wire_writer_deinit(&base);
    wire_writer_deinit(&target);
    wire_writer_deinit(&delta);
    wire_writer_deinit(&got);
    return map;
}

static struct partition_map *
copy_map(void)
{
    struct wire_writer out = {0};
    partition_map_encode(&out, c.map);
    struct partition_map *map = partition_map_decode(bytes_borrow(out.data, out.count));
    EXPECT(map != NULL);
    wire_writer_deinit(&out);
    return map;
}

static void
add_node(void)
{
    struct partition_node *node = partition_map_add_node(c.map, ++c.last_number);
    char text[32], reason[128];
    snprintf(text, sizeof text, "db-%u:7101", c.last_number);
    EXPECT(replica_place_parse(text, &node->peer, reason) == 0);
    node->shard_count = c.shard_count;
    node->flags = c.last_number <= ROOT_COUNT ? PARTITION_NODE_ROOT : 0;
    if (c.zone_count)
        snprintf(node->zone, sizeof node->zone, "z%u", c.last_number % c.zone_count);
    c.map->rebalancing = true;
}

/* Finishes some of the work that the map orders. **Returns** whether there was any. */
static bool
work(void)
{
    bool has_work = c.map->split.pending;
    if (c.map->split.pending && below(2)) {
        c.map->split.child.moving = false;
        partition_map_commit_split(c.map);
    }
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++) {
        uint8_t count = 0;
        bool moves = one->moving && has_majority_up(one);
        has_work |= moves || one->pruning;
        one->pruning &= below(3) == 0;
        if (!moves || below(2))
            continue;
        for (uint32_t i = 0; i < one->holder_count; i++)
            if (one->holders[i].role != PARTITION_LEAVING)
                one->holders[count++] = one->holders[i];
        one->holder_count = count;
        one->moving = false;
    }
    return has_work;
}

static struct partition_measure
measure(const struct partition *one)
{
    const uint32_t width = SKEIN_PARTITION_SLOT_COUNT / HEAP_COUNT;
    struct partition_slots slots = partition_range_slots(partition_range(c.map, one));
    struct partition_measure sum = {one->id, one->generation};
    for (uint32_t slot = slots.first, end; slot < slots.end; slot = end) {
        end = (slot / width + 1) * width < slots.end ? (slot / width + 1) * width : slots.end;
        sum.bytes += c.bytes[slot / width] / width * (end - slot);
        sum.requests += c.requests[slot / width] * (end - slot) / width;
    }
    return sum;
}

/* The leaders report with their polls. **Ownership**: mem_free its measures. */
static struct partition_load
report(void)
{
    struct partition_load load = {{SPLIT_BYTES, SPLIT_REQUESTS}, .is_complete = true};
    struct partition_reports led = {0};
    struct wire_writer out = {0};
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++) {
        struct partition_measure own = measure(one);
        if (one->holder_count)
            partition_reports_put(&led, &own);
    }
    partition_report_encode(&out, &led);
    struct wire_reader in = wire_reader_of(out.data, out.count);
    EXPECT(partition_report_take(&c.reports, &in, c.now_ns += SECOND_NS));
    load.room_bytes = c.room_bytes;
    EXPECT(wire_done(&in) && c.reports.count <= c.map->count);
    partition_load_fill(&load, c.map, &c.reports, c.now_ns);
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++) {
        const struct partition_measure *got = &load.measures[one - c.map->partitions];
        EXPECT(!one->holder_count ||
               (got->bytes == measure(one).bytes && got->requests == measure(one).requests));
    }
    wire_writer_deinit(&out);
    partition_reports_deinit(&led);
    return load;
}

/* ---- the rules of a step ---- */

static void
check_new_holders(const struct partition *one, uint32_t first)
{
    for (uint32_t i = first; i < one->holder_count; i++) {
        uint32_t number = one->holders[i].node;
        EXPECT(one->holders[i].since < c.map->epoch ||
               (one->moving && may_hold(number) && c.health[number] == PARTITION_UP));
    }
}

static void
check_split(struct partition_map *old)
{
    const struct partition *child = &c.map->split.child;
    struct partition *parent = partition_map_find(old, c.map->split.parent);
    const struct partition_holder *seed = partition_holder(parent, child->holders[0].node);
    struct partition_slots slots = partition_range_slots(partition_range(old, parent));
    uint64_t at = partition_bound_number(&child->start) >> PARTITION_SLOT_SHIFT;
    EXPECT(c.health[child->holders[0].node] == PARTITION_UP);
    EXPECT(parent->holder_count ? seed && seed->role == PARTITION_VOTER && has_majority_up(parent)
                                : child->holders[0].node <= ROOT_COUNT);
    EXPECT(at == (parent->holder_count ? (slots.first + slots.end) / 2u : slots.first));
    EXPECT(child->holder_count == wanted(PARTITION_VOTER) &&
           child->moving == (child->holder_count > 1));
    check_new_holders(child, 1);
    for (struct partition *one = old->partitions; one < end_of(old); one++) {
        EXPECT(!one->holder_count || one->lane != child->lane);
        /* Rebalancing halves the widest. */
        EXPECT(!old->rebalancing || !parent->holder_count ||
               partition_share(old, one) <= partition_share(old, parent));
    }
    struct partition_measure own = measure(partition_map_find(c.map, parent->id));
    EXPECT(old->rebalancing || ((own.bytes > SPLIT_BYTES || own.requests > SPLIT_REQUESTS) &&
                                own.bytes <= c.room_bytes / 2));
}

static void
check_step(struct partition_map *old)
{
    uint32_t moving_count = 0, begun_count = 0, limit = old->policy.move_count_max;
    if (c.map->split.pending && !old->split.pending)
        check_split(old);
    if (old->split.pending && !c.map->split.pending) /* an abort */
        EXPECT(partition_map_find(c.map, old->split.parent)->generation >
               old->split.child.generation + 1);
    for (struct partition *was = old->partitions; was < end_of(old); was++) {
        const struct partition *now = partition_map_find(c.map, was->id);
        bool is_up = true;
        for (uint32_t i = 0; i < was->holder_count; i++)
            is_up &= c.health[was->holders[i].node] == PARTITION_UP;
        moving_count += was->moving && is_up;
        check_new_holders(now, 0);
        EXPECT(count_role(now, PARTITION_VOTER) >= count_role(was, PARTITION_VOTER) ||
               was->moving || count_role(now, PARTITION_VOTER) >= wanted(PARTITION_VOTER) ||
               count_role(was, PARTITION_LEAVING));
        if (now->holder_count && now->holders[0].node != was->holders[0].node && !now->moving)
            EXPECT(c.health[now->holders[0].node] == PARTITION_UP);
        if (!now->moving || was->moving)
            continue;
        begun_count++;
        EXPECT(has_majority_up(was));
    }
    EXPECT(begun_count == 0 ||
           (begun_count == 1 && moving_count < (limit ? limit : old->node_count)));
}

static bool
plan(void)
{
    uint8_t health[MACHINE_COUNT_MAX];
    struct partition_map *old = copy_map();
    struct partition_load load = c.is_measured ? report() : (struct partition_load){0};
    for (uint32_t i = 0; i < c.map->node_count; i++)
        health[i] = c.health[c.map->nodes[i].peer.node];
    bool changed = partition_plan(c.map, health, c.is_measured ? &load : NULL);
    if (changed) {
        struct partition_map *stored = store(old);
        check_step(old);
        partition_map_unref(c.map);
        c.map = stored;
    } else {
        for (struct partition *one = old->partitions; one < end_of(old); one++)
            EXPECT(one->holders[0].node ==
                   c.map->partitions[one - old->partitions].holders[0].node);
    }
    mem_free(load.measures);
    partition_map_unref(old);
    return changed;
}

/* **Returns** how many steps the planner has taken. */
static uint32_t
come_to_rest(void)
{
    uint32_t count = 0;
    for (bool is_busy = true; is_busy;) {
        for (; plan(); count++)
            EXPECT(count < 1500 && c.map->count < PLACE_COUNT_MAX);
        is_busy = work();
    }
    return count;
}

/* ---- the state of rest ---- */

/* Of each node, by number. */
struct shares {
    double held[MACHINE_COUNT_MAX + 1], led[MACHINE_COUNT_MAX + 1];
};

static void
check_copies(void)
{
    uint32_t copy_count = wanted(PARTITION_VOTER) + wanted(PARTITION_LEARNER),
             nodes = count_nodes();
    uint32_t count = partition_map_owning_count(c.map);
    EXPECT(partition_map_is_settled(c.map) && count >= c.map->policy.partition_count);
    EXPECT(nodes == copy_count || count * copy_count >= 4 * nodes);
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++) {
        EXPECT(one->holder_count > 0 || partition_is_empty(c.map, one));
        if (one->holder_count == 0)
            continue;
        EXPECT(count_role(one, PARTITION_VOTER) == wanted(PARTITION_VOTER));
        EXPECT(count_role(one, PARTITION_LEARNER) == wanted(PARTITION_LEARNER));
        for (uint32_t i = 0; i < one->holder_count; i++)
            EXPECT(may_hold(one->holders[i].node));
    }
    for (uint32_t i = 0; i < c.map->node_count; i++)
        EXPECT(!(c.map->nodes[i].flags & PARTITION_NODE_GONE));
}

static int
count_mates(const struct partition *one, const struct partition_holder *holder, uint32_t number)
{
    int count = 0;
    for (const struct partition_holder *other = one->holders;
         c.zone_count && other < one->holders + one->holder_count; other++)
        count += other != holder && other->role == holder->role &&
                 other->node % c.zone_count == number % c.zone_count;
    return count;
}

/* No single move would spread the zones better, or gain more than @slack of the mean share. No
 * single change of a leader would make the numbers of leaders more equal. */
static void
check_balance(const double *parts, double slack)
{
    struct shares shares = {0};
    double mean = (double)(wanted(PARTITION_VOTER) + wanted(PARTITION_LEARNER)) / count_nodes();
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++) {
        shares.led[one->holders[0].node] += one->holder_count > 0;
        for (uint32_t i = 0; i < one->holder_count; i++)
            shares.held[one->holders[i].node] += parts[one - c.map->partitions];
    }
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++) {
        double part = parts[one - c.map->partitions];
        for (const struct partition_holder *holder = one->holders;
             holder < one->holders + one->holder_count; holder++) {
            if (holder->role == PARTITION_VOTER && !c.is_measured)
                EXPECT(shares.led[one->holders[0].node] <= shares.led[holder->node] + 1);
            for (uint32_t i = 0; i < c.map->node_count; i++) {
                uint32_t to = c.map->nodes[i].peer.node;
                int zones = count_mates(one, holder, holder->node) - count_mates(one, holder, to);
                if (!may_hold(to) || partition_holder(one, to) || zones < 0)
                    continue;
                double gain = shares.held[holder->node] - shares.held[to] - part;
                EXPECT(zones == 0 &&
                       (gain < slack * mean + 1e-6 || 2 * part <= slack * mean + 1e-6));
            }
        }
    }
}

static void
check_rest(void)
{
    double parts[PLACE_COUNT_MAX] = {0};
    check_copies();
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++)
        parts[one - c.map->partitions] = partition_share(c.map, one);
    check_balance(parts, 0);
    c.map->rebalancing = true;
    EXPECT(come_to_rest() == 1);
}

/* The difference between the shards of any node, in replicas or in leaders. */
static uint32_t
shard_spread(bool of_leaders)
{
    uint32_t spread = 0;
    for (uint32_t number = 1; number <= c.last_number; number++) {
        uint32_t counts[8] = {0};
        EXPECT(c.shard_count > 0);
        for (struct partition *one = c.map->partitions; one < end_of(c.map); one++)
            counts[one->lane % c.shard_count] +=
                of_leaders ? one->holders[0].node == number : partition_holder(one, number) != NULL;
        for (uint32_t a = 0; a < c.shard_count; a++)
            for (uint32_t b = 0; b < c.shard_count; b++)
                spread = counts[a] > counts[b] + spread ? counts[a] - counts[b] : spread;
    }
    return spread;
}

/* ---- histories ---- */

static void
open_cluster(struct skein_partition_policy policy, uint32_t node_count, uint32_t zone_count)
{
    c = (struct cluster){partition_map_create(7, SKEIN_PARTITION_SLOTS, 1u << below(2)),
                         .zone_count = zone_count, .shard_count = (uint16_t)(1 + below(8)),
                         .room_bytes = UINT64_MAX};
    c.map->policy = policy;
    while (c.last_number < node_count)
        add_node();
    (void)come_to_rest();
    check_rest();
    /* There are no more partitions than the policy or equal shares need. */
    uint32_t half = partition_map_owning_count(c.map) / 2;
    uint32_t copy_count = wanted(PARTITION_VOTER) + wanted(PARTITION_LEARNER);
    EXPECT(half <= 1 || half < policy.partition_count ||
           (node_count > copy_count && half * copy_count < 4 * node_count));
}

static void
close_cluster(void)
{
    partition_map_unref(c.map);
    partition_reports_deinit(&c.reports);
}

static void
disturb(void)
{
    struct partition_node *node = &c.map->nodes[below(c.map->node_count)];
    uint32_t dice = below(8), number = node->peer.node;
    bool is_spare = count_nodes() > ROOT_COUNT && count_nodes() > c.map->policy.replica_count;
    if (dice == 0 && c.last_number < MACHINE_COUNT_MAX)
        add_node();
    else if (dice == 1 && is_spare)
        node->flags |= PARTITION_NODE_DRAINING;
    else if (dice == 2 && !(node->flags & PARTITION_NODE_GONE))
        node->flags &= (uint8_t)~PARTITION_NODE_DRAINING;
    else if (dice == 3 && node->flags == PARTITION_NODE_DRAINING &&
             !partition_map_holds(c.map, number))
        node->flags = PARTITION_NODE_GONE;
    else if (dice == 4)
        c.map->policy.replica_count = 1 + below(4);
    else if (dice == 5)
        c.map->policy.read_replica_count = below(3);
    else
        c.health[number] = (uint8_t)below(3);
    c.map->rebalancing = true;
}

/* A silent node keeps its replicas, and a dead one loses those that can go elsewhere. */
static void
lose_a_node(void)
{
    uint32_t number = c.map->nodes[below(c.map->node_count)].peer.node;
    uint32_t held_count = partition_map_holds(c.map, number);
    c.health[number] = PARTITION_SILENT;
    EXPECT(come_to_rest() == 0);
    c.health[number] = PARTITION_DEAD;
    uint32_t step_count = come_to_rest();
    if (wanted(PARTITION_VOTER) >= 3 &&
        count_nodes() > wanted(PARTITION_VOTER) + wanted(PARTITION_LEARNER))
        EXPECT(partition_map_holds(c.map, number) == 0 && step_count == held_count);
}

SCENARIO(place_through_trouble)
{
    for (uint32_t turn = 0; turn < 12; turn++) {
        open_cluster((struct skein_partition_policy){below(5), below(4) == 0, below(20), below(4)},
                     ROOT_COUNT + below(6), below(4));
        for (uint32_t round = 0; round < 3; round++) {
            lose_a_node();
            for (uint32_t step = 0; step < 40; step++) {
                if (below(4) == 0)
                    disturb();
                (void)(below(4) ? plan() : work());
            }
            memset(c.health, PARTITION_UP, sizeof c.health);
            (void)come_to_rest();
            c.map->rebalancing = true;
            (void)come_to_rest();
            check_rest();
        }
        close_cluster();
    }
    for (uint32_t turn = 0; turn < 3; turn++) {
        open_cluster((struct skein_partition_policy){3, .partition_count = 32}, ROOT_COUNT, 0);
        EXPECT(shard_spread(false) <= 1 && shard_spread(true) <= 1);
        while (c.last_number < 2 * ROOT_COUNT)
            add_node();
        (void)come_to_rest();
        EXPECT(shard_spread(false) <= 2 && shard_spread(true) <= 2);
        close_cluster();
    }
}

static void
spread_load(uint64_t *heaps, uint32_t first, uint32_t count, uint64_t amount)
{
    for (uint32_t i = first; i < first + count; i++)
        heaps[i] += amount / count;
}

static void
open_measured(uint32_t node_count, uint32_t partition_count)
{
    open_cluster((struct skein_partition_policy){3, .partition_count = partition_count}, node_count,
                 0);
    c.is_measured = true;
}

/* Skewed data ends in partitions below the limit, which are spread by their sizes. */
static void
follow_bytes(void)
{
    double parts[PLACE_COUNT_MAX] = {0}, sum = 0;
    open_measured(5 + below(4), 8);
    spread_load(c.bytes, 0, 16, SPLIT_BYTES / 5); /* too little to count */
    EXPECT(come_to_rest() == 0);
    spread_load(c.bytes, 0, HEAP_COUNT, SPLIT_BYTES);
    spread_load(c.bytes, 32 * below(8), 32, (5 + below(8)) * SPLIT_BYTES);
    c.room_bytes = 1 << 20;
    EXPECT(come_to_rest() == 0);
    c.room_bytes = UINT64_MAX;
    c.map->policy.manual = true;
    EXPECT(come_to_rest() == 0);
    c.map->policy.manual = false;
    EXPECT(come_to_rest() > 0);
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++)
        sum += (double)measure(one).bytes;
    for (struct partition *one = c.map->partitions; one < end_of(c.map); one++) {
        EXPECT(measure(one).bytes <= SPLIT_BYTES);
        parts[one - c.map->partitions] = (double)measure(one).bytes / sum;
    }
    check_copies();
    check_balance(parts, 0.25);
    c.map->rebalancing = true;
    (void)come_to_rest();
    check_balance(parts, 0.1);
    close_cluster();
}

static void
follow_requests(void)
{
    /* Busy partitions split until each core has one. */
    open_measured(ROOT_COUNT, 2);
    spread_load(c.requests, 0, HEAP_COUNT, 2 * SPLIT_REQUESTS - HEAP_COUNT);
    (void)come_to_rest();
    EXPECT(partition_map_owning_count(c.map) == 2);
    spread_load(c.requests, 0, HEAP_COUNT, 100 * SPLIT_REQUESTS);
    (void)come_to_rest();
    uint32_t count = partition_map_owning_count(c.map);
    EXPECT(count == 2 ? c.shard_count <= 3
                      : 3 * count >= 2u * c.shard_count && 3 * count < 4u * c.shard_count);
    close_cluster();

    /* One hot range is given up after two splits. */
    open_measured(ROOT_COUNT, 4);
    spread_load(c.bytes, below(HEAP_COUNT), 1, 9 * SPLIT_BYTES);
    (void)come_to_rest();
    EXPECT(partition_map_owning_count(c.map) == 6);
    close_cluster();

    /* Two busy partitions get different leaders, but a small gain moves none. */
    open_measured(ROOT_COUNT, 8);
    spread_load(c.requests, 0, HEAP_COUNT, SPLIT_REQUESTS);
    uint32_t first = 0, second;
    while (c.map->partitions[first].holder_count == 0)
        first++;
    for (second = first + 1;
         c.map->partitions[second].holders[0].node != c.map->partitions[first].holders[0].node;)
        second++;
    for (uint64_t requests = 400; requests <= 16000; requests *= 40) {
        for (uint32_t place = first; place <= second; place += second - first)
            c.requests[partition_bound_number(&c.map->partitions[place].start) >> 56] += requests;
        EXPECT(come_to_rest() == (requests > 400));
    }
    EXPECT(c.map->partitions[first].holders[0].node != c.map->partitions[second].holders[0].node);
    close_cluster();
}

SCENARIO(place_by_load)
{
    for (uint32_t turn = 0; turn < 6; turn++) {
        follow_bytes();
        follow_requests();
    }
}
