/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: keys keep their positions, a stored map stays readable, malformed maps are refused, and the
 * planner reaches equal shares across zones without ever lowering the replication factor. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/mem.h"
#include "cluster/partition/split/delta.h"
#include "cluster/partition/planner/plan.h"

static uint8_t health[SKEIN_PARTITION_NODES_MAX];
static uint16_t shard_count;

static void
add_nodes(struct partition_map *map, uint32_t first, uint32_t last, uint32_t zone_count)
{
    for (uint32_t number = first; number <= last; number++) {
        struct partition_node *node = partition_map_add_node(map, number);
        char text[32], reason[128];
        snprintf(text, sizeof text, "db-%u:7101", number);
        assert_int_equal(replica_place_parse(text, &node->peer, reason), 0);
        node->shard_count = shard_count;
        node->flags = number <= 3 ? PARTITION_NODE_ROOT : 0;
        if (zone_count)
            snprintf(node->zone, sizeof node->zone, "zone-%u", number % zone_count);
    }
}

static struct partition_map *
cluster_of(uint32_t home_count, uint32_t node_count, uint32_t zone_count)
{
    struct partition_map *map = partition_map_create(7, SKEIN_PARTITION_SLOTS, home_count);
    memset(health, PARTITION_UP, sizeof health);
    map->policy.replica_count = 3;
    add_nodes(map, 1, node_count, zone_count);
    return map;
}

/* Does at once what the partitions' leaders would. **Returns** the number of replicas removed. */
static uint32_t
apply_plan(struct partition_map *map)
{
    uint32_t removed = 0;
    if (map->split.pending)
        partition_map_commit_split(map);
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        uint8_t count = 0, voters = 0;
        for (uint32_t i = 0; i < one->holder_count; i++) {
            voters += one->holders[i].role == PARTITION_VOTER;
            if (one->holders[i].role != PARTITION_LEAVING)
                one->holders[count++] = one->holders[i];
        }
        assert_true(one->holder_count == 0 || voters == 3);
        removed += (uint32_t)(one->holder_count - count);
        one->holder_count = count;
        one->moving = one->pruning = false;
    }
    return removed;
}

static uint32_t
settle(struct partition_map *map)
{
    uint32_t moves = 0;
    map->rebalancing = true;
    for (uint32_t steps = 0; partition_plan(map, health, NULL); steps++) {
        assert_true(steps < 5000);
        map->epoch++;
        moves += apply_plan(map);
    }
    assert_true(partition_map_is_settled(map));
    return moves;
}

static void
expect_replica_reports(const struct partition_map *map, uint32_t first, uint32_t last,
                       uint32_t least, uint32_t most)
{
    for (uint32_t node = first; node <= last; node++)
        assert_in_range(partition_map_holds(map, node), least, most);
}

static void
positions_never_change(void **state)
{
    assert_int_equal(skein_partition_slot("123456789", 9), 0x31c3);
    assert_int_equal(skein_partition_slot("x{123456789}y", 13), 0x31c3);
    assert_int_not_equal(skein_partition_slot("{}123456789", 11), 0x31c3);
    struct partition_bound ring = partition_position(SKEIN_PARTITION_RING, "{alice}:cart", 12);
    assert_int_equal(partition_bound_number(&ring), UINT64_C(0xeb6d8ba8135e2007));
}

static void
the_root_keeps_the_slots_of_its_groups(void **state)
{
    for (uint32_t count = 1; count <= 32; count++) {
        struct partition_map *map = cluster_of(count, 3, 0);
        for (uint64_t slot = 0; slot < SKEIN_PARTITION_SLOT_COUNT; slot++) {
            struct partition_bound at = partition_bound_of_number(slot << PARTITION_SLOT_SHIFT);
            assert_int_equal(partition_map_owner(map, &at)->id,
                             slot * count / SKEIN_PARTITION_SLOT_COUNT);
        }
        partition_map_unref(map);
    }
}

static void
a_cluster_grows_and_shrinks(void **state)
{
    struct partition_map *map = cluster_of(1, 3, 0);
    assert_int_equal(settle(map), 0);
    assert_int_equal(partition_map_owning_count(map), 1);
    add_nodes(map, 4, 6, 0);
    settle(map);
    expect_replica_reports(map, 1, 6, 4, 4);
    add_nodes(map, 7, 8, 0);
    settle(map);
    expect_replica_reports(map, 1, 8, 6, 6);
    for (uint32_t node = 4; node <= 8; node++)
        partition_map_node(map, node)->flags = PARTITION_NODE_DRAINING;
    assert_int_equal(settle(map), 30); /* only what has to move */
    expect_replica_reports(map, 1, 3, 16, 16);
    partition_map_unref(map);
}

static void
a_hundred_nodes_in_three_zones(void **state)
{
    struct partition_map *map = cluster_of(4, 100, 3);
    settle(map);
    assert_int_equal(partition_map_owning_count(map), 256);
    expect_replica_reports(map, 1, 100, 7, 8);
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        if (one->holder_count)
            assert_int_equal(1 << one->holders[0].node % 3 | 1 << one->holders[1].node % 3 |
                                 1 << one->holders[2].node % 3,
                             7);
    partition_map_unref(map);
}

static void
only_a_dead_node_is_replaced(void **state)
{
    struct partition_map *map = cluster_of(1, 4, 0);
    settle(map);
    health[3] = PARTITION_SILENT;
    assert_false(partition_plan(map, health, NULL));
    health[3] = PARTITION_DEAD;
    settle(map);
    expect_replica_reports(map, 4, 4, 0, 0);
    health[2] = PARTITION_DEAD; /* nowhere to go */
    assert_false(partition_plan(map, health, NULL));
    partition_map_unref(map);
}

static void
an_aborted_split_passes_its_fence(void **state)
{
    struct partition_map *map = cluster_of(1, 3, 0);
    assert_null(partition_plan_split(map, health, &map->partitions[0], NULL));
    assert_non_null(partition_plan_split(map, health, &map->partitions[0], NULL));
    health[1] = PARTITION_SILENT;
    assert_true(partition_plan(map, health, NULL));
    assert_false(map->split.pending);
    assert_int_equal(map->partitions[0].generation, 2);
    assert_non_null(
        strstr(partition_plan_split(map, health, &map->partitions[0], NULL), "too few"));
    partition_map_unref(map);
}

/* The greatest difference between two shards of one of the first @node_count nodes. */
static uint32_t
shard_spread(struct partition_map *map, uint32_t node_count, bool of_leaders)
{
    uint32_t spread = 0;
    for (uint32_t node = 1; node <= node_count; node++) {
        uint32_t counts[8] = {0};
        skein_assert(shard_count > 0);
        for (struct partition *one = map->partitions; one < map->partitions + map->count; one++)
            counts[one->lane % shard_count] +=
                of_leaders ? one->holders[0].node == node : partition_holder(one, node) != NULL;
        for (uint32_t a = 0; a < shard_count; a++)
            for (uint32_t b = 0; b < shard_count; b++)
                spread = counts[a] > counts[b] + spread ? counts[a] - counts[b] : spread;
    }
    return spread;
}

static void
replicas_and_leaders_spread_over_shards(void **state)
{
    for (shard_count = 2; shard_count <= 8; shard_count++) {
        struct partition_map *map = cluster_of(1, 3, 0);
        map->policy.partition_count = 32;
        for (uint32_t count = 3; count <= 12; count += 3) {
            add_nodes(map, 1, count, 0);
            settle(map);
            assert_in_range(shard_spread(map, count, false), 0, 1);
            assert_in_range(shard_spread(map, count, true), 0, 1);
        }
        for (uint32_t node = 7; node <= 12; node++)
            partition_map_node(map, node)->flags = PARTITION_NODE_DRAINING;
        settle(map);
        assert_in_range(shard_spread(map, 6, false), 0, 2);
        assert_in_range(shard_spread(map, 6, true), 0, 2);
        partition_map_unref(map);
    }
    shard_count = 0;
}

static void
a_lost_majority_blocks_no_other_repair(void **state)
{
    struct partition_map *map = cluster_of(1, 6, 0);
    map->policy.partition_count = 32;
    settle(map);
    const struct partition *some = &map->partitions[1];
    uint32_t a = some->holders[0].node, b = some->holders[1].node, repaired = 0;
    health[a - 1] = health[b - 1] = PARTITION_DEAD;
    while (partition_plan(map, health, NULL)) {
        assert_false(some->moving);
        repaired += apply_plan(map);
    }
    assert_true(repaired > 0);
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        assert_true(!partition_holder(one, a) == !partition_holder(one, b));
    partition_map_unref(map);
}

static void
a_move_to_the_last_spare_node_ends_if_that_dies(void **state)
{
    struct partition_map *map = cluster_of(1, 3, 0);
    settle(map);
    add_nodes(map, 4, 4, 0);
    struct partition *one = &map->partitions[1];
    assert_null(partition_plan_move(map, one, 1, 4));
    map->nodes[3].flags = PARTITION_NODE_DRAINING;
    assert_false(partition_plan(map, health, NULL)); /* it can still end with all three copies */
    health[3] = PARTITION_DEAD;
    assert_true(partition_plan(map, health, NULL));
    assert_int_equal(partition_holder(one, 4)->role, PARTITION_LEAVING);
    assert_false(partition_plan(map, health, NULL));
    partition_map_unref(map);
}

static void
a_drain_aborts_only_a_split_that_has_not_begun(void **state)
{
    for (int has_begun = 0; has_begun <= 1; has_begun++) {
        struct partition_map *map = cluster_of(1, 4, 0);
        settle(map);
        assert_null(partition_plan_split(map, health, &map->partitions[map->count - 1], NULL));
        uint32_t node = map->split.child.holders[1].node;
        map->split.begun = has_begun;
        partition_map_node(map, node)->flags |= PARTITION_NODE_DRAINING;
        (void)partition_plan(map, health, NULL);
        assert_int_equal(map->split.pending, has_begun);
        settle(map);
        assert_int_equal(partition_map_holds(map, node), 0);
        partition_map_unref(map);
    }
}

/* Node 1 is removed while the partition moves off node 2, and only its read replica's node is left.
 */
static void
a_read_replica_replaces_a_voter_that_blocks_a_move(void **state)
{
    struct partition_map *map = cluster_of(1, 3, 0);
    (void)settle(map);
    add_nodes(map, 4, 4, 0);
    struct partition *one = &map->partitions[map->count - 1];
    one->holders[one->holder_count++] = (struct partition_holder){4, PARTITION_LEARNER, map->epoch};
    partition_holder(one, 2)->role = PARTITION_LEAVING;
    one->moving = true;
    partition_map_node(map, 1)->flags = PARTITION_NODE_GONE;
    partition_map_node(map, 2)->flags |= PARTITION_NODE_DRAINING;
    assert_true(partition_plan(map, health, NULL));
    assert_int_equal(partition_holder(one, 1)->role, PARTITION_LEAVING);
    assert_int_equal(partition_holder(one, 4)->role, PARTITION_VOTER);
    partition_map_unref(map);
}

static void
a_node_is_needed_while_a_majority_depends_on_it(void **state)
{
    struct partition_map *map = cluster_of(1, 3, 0);
    settle(map);
    map->nodes[0].flags = PARTITION_NODE_GONE;
    assert_null(partition_plan_needs(map, health, 1));
    health[0] = PARTITION_SILENT;
    assert_null(partition_plan_needs(map, health, 1));
    health[1] = PARTITION_SILENT;
    assert_ptr_equal(partition_plan_needs(map, health, 1), &map->partitions[1]);
    partition_map_unref(map);
}

/* Version 1: three nodes, the root's emptied group, one partition replica, and a pending split of
 * that. */
static const char stored[] =
    "01070000000000000002000000000403000000000000000000000000000000000000000000000000000000000000"
    "0000040000010000000300000003000100010964622d313a37313031000000000000000000000000000000000000"
    "0000000000000000000000000000067a6f6e652d31000200010964622d323a373130310000000000000000000000"
    "000000000000000000000000000000000000000000067a6f6e652d32000300010964622d333a3731303100000000"
    "00000000000000000000000000000000000000000000000000000000067a6f6e652d300002000000000001000000"
    "00000008000000000000000000010000000100000000000008000000000000000003010000010000000200000100"
    "00000300000100000001000000020000000100000001000108800000000000000003020000030000000100000300"
    "000003000003000000";

static void
the_stored_form(void **state)
{
    uint8_t data[sizeof stored / 2];
    struct wire_writer again = {0};
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)strtoul((char[]){stored[2 * i], stored[2 * i + 1], 0}, NULL, 16);
    struct partition_map *map = partition_map_decode(bytes_borrow(data, sizeof data));
    assert_non_null(map);
    assert_string_equal(map->nodes[2].peer.host, "db-3");
    assert_true(map->count == 2 && map->split.pending && map->split.parent == 1);
    assert_int_equal(partition_bound_number(&map->split.child.start), UINT64_C(1) << 63);
    partition_map_encode(&again, map);
    assert_int_equal(again.count, sizeof data);
    assert_memory_equal(again.data, data, sizeof data);
    wire_writer_deinit(&again);
    partition_map_unref(map);
    for (size_t count = 0; count < sizeof data; count++)
        assert_null(partition_map_decode(bytes_borrow(data, count)));
    for (size_t bit = 0; bit < 8 * sizeof data; bit++) {
        data[bit / 8] ^= (uint8_t)(1 << bit % 8);
        if ((map = partition_map_decode(bytes_borrow(data, sizeof data))))
            (void)partition_plan(map, health, NULL);
        partition_map_unref(map);
        data[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
}

static struct partition_map *
copy_of(const struct partition_map *map)
{
    struct wire_writer out = {0};
    partition_map_encode(&out, map);
    struct partition_map *copy = partition_map_decode(bytes_borrow(out.data, out.count));
    assert_non_null(copy);
    wire_writer_deinit(&out);
    return copy;
}

static bool
is_decodable(const struct partition_map *map)
{
    struct wire_writer out = {0};
    partition_map_encode(&out, map);
    struct partition_map *copy = partition_map_decode(bytes_borrow(out.data, out.count));
    assert_in_range(out.count, 1, PARTITION_MAP_BYTES_MAX);
    partition_map_unref(copy);
    wire_writer_deinit(&out);
    return copy != NULL;
}

/* The map is valid as it is, and is refused while @field has @value. */
#define ASSERT_REFUSED(map, field, value)   \
    do {                                    \
        __typeof__(field) valid_ = (field); \
        (field) = (value);                  \
        assert_false(is_decodable(map));    \
        (field) = valid_;                   \
    } while (0)

static void
a_map_at_its_limits(void **state)
{
    struct partition_map *map = partition_map_create(7, SKEIN_PARTITION_SLOTS, 256);
    add_nodes(map, 1, SKEIN_PARTITION_NODES_MAX, 3);
    assert_null(partition_map_add_node(map, SKEIN_PARTITION_NODES_MAX + 1));
    memset(map->nodes[0].zone, 'z', SKEIN_PARTITION_ZONE_BYTES - 1);
    map->policy = (struct skein_partition_policy){
        SKEIN_PARTITION_REPLICAS_MAX, SKEIN_PARTITION_READ_REPLICAS_MAX, SKEIN_PARTITION_COUNT_MAX};
    map->next_id = map->count = 256 + SKEIN_PARTITION_COUNT_MAX;
    map->partitions = mem_realloc(map->partitions, map->count * sizeof *map->partitions);
    for (uint32_t i = 256; i < map->count; i++) {
        struct partition *one = &map->partitions[i];
        *one =
            (struct partition){i, .start = partition_bound_of_slot(SKEIN_PARTITION_SLOT_COUNT - 1)};
        for (; one->holder_count < PARTITION_HOLDERS_MAX; one->holder_count++)
            one->holders[one->holder_count].node = (uint16_t)(one->holder_count + 1);
    }
    struct partition *last = &map->partitions[map->count - 1];
    assert_true(is_decodable(map));
    ASSERT_REFUSED(map, map->policy.replica_count, SKEIN_PARTITION_REPLICAS_MAX + 1);
    ASSERT_REFUSED(map, map->count_max, SKEIN_PARTITION_COUNT_MAX + 1);
    ASSERT_REFUSED(map, map->scheme, SKEIN_PARTITION_RANGES + 1);
    ASSERT_REFUSED(map, map->home_count, 255);
    ASSERT_REFUSED(map, map->nodes[0].zone[9], ' ');
    ASSERT_REFUSED(map, map->nodes[0].zone[9], 0x7f);
    ASSERT_REFUSED(map, map->nodes[0].peer.node, 0);
    ASSERT_REFUSED(map, map->nodes[99].peer.node, 99);
    ASSERT_REFUSED(map, map->partitions[0].start.data[7], 1);
    ASSERT_REFUSED(map, last->id, map->next_id);
    ASSERT_REFUSED(map, last->id, last->id - 1);
    ASSERT_REFUSED(map, last->start.count, 7);
    ASSERT_REFUSED(map, last->start.data[0], 0);
    ASSERT_REFUSED(map, last->holder_count, 0);
    ASSERT_REFUSED(map, last->holders[0].role, PARTITION_LEARNER);
    ASSERT_REFUSED(map, last->holders[1].role, PARTITION_LEAVING + 1);
    ASSERT_REFUSED(map, last->holders[1].node, 1);
    ASSERT_REFUSED(map, last->holders[1].node, SKEIN_PARTITION_NODES_MAX + 1);
    partition_map_unref(map);
}

static void
splitting_ends_at_one_slot_or_at_the_limit(void **state)
{
    struct partition_map *map = cluster_of(1, 3, 0);
    (void)settle(map);
    struct partition_bound at = partition_bound_of_slot(3);
    assert_null(partition_plan_split(map, health, &map->partitions[1], &at));
    (void)apply_plan(map);
    assert_null(partition_plan_split(map, health, &map->partitions[1], NULL));
    (void)apply_plan(map);
    assert_int_equal(partition_bound_number(&map->partitions[2].start),
                     UINT64_C(1) << PARTITION_SLOT_SHIFT);
    assert_non_null(strstr(partition_plan_split(map, health, &map->partitions[1], NULL), "small"));
    assert_non_null(
        strstr(partition_plan_split(map, health, &map->partitions[0], NULL), "no keys"));
    map->count_max = 3;
    assert_non_null(
        strstr(partition_plan_split(map, health, &map->partitions[2], NULL), "maximum number"));
    map->count_max = 4;
    assert_null(partition_plan_split(map, health, &map->partitions[2], NULL));
    /* A recovery of the parent ends the split. */
    assert_null(partition_plan_recover(map, &map->partitions[2], 2));
    assert_true(!map->split.pending && map->partitions[2].pruning);
    partition_map_unref(map);
}

static void
a_map_that_went_back_is_noticed(void **state)
{
    (void)state;
    struct partition_map *map = cluster_of(1, 4, 0);
    map->rebalancing = true;
    map->epoch = 1;
    uint32_t noticed = 0;
    for (bool changed = true; changed;) {
        struct partition_map *old = copy_of(map);
        changed = partition_plan(map, health, NULL);
        bool splits = map->split.pending;
        bool moves = apply_plan(map) > 0;
        map->epoch++;
        assert_true(partition_map_continues(map, old));
        old->epoch = map->epoch + 1;
        assert_int_equal(partition_map_continues(old, map), !splits && !moves);
        noticed |= (uint32_t)splits | (uint32_t)moves << 1;
        partition_map_unref(old);
        if (!changed && map->node_count == 4) {
            add_nodes(map, 5, 5, 0);
            changed = map->rebalancing = true;
        }
    }
    assert_int_equal(noticed, 3);
    partition_map_unref(map);
}

/* Data and requests, spread evenly over a range of slots. */
struct heap {
    uint32_t first_slot, slot_count;
    uint64_t bytes, requests;
};

static struct partition_load
load_of(const struct partition_map *map, const struct heap heaps[2], uint64_t room_bytes)
{
    static struct partition_measure measures[SKEIN_PARTITION_COUNT_MAX];
    memset(measures, 0, sizeof measures);
    for (uint32_t i = 0; i < 2; i++) {
        for (uint64_t n = 0; n < heaps[i].slot_count; n++) {
            struct partition_bound at =
                partition_bound_of_number((heaps[i].first_slot + n) << PARTITION_SLOT_SHIFT);
            struct partition_measure *measure =
                &measures[partition_map_owner(map, &at) - map->partitions];
            measure->bytes += heaps[i].bytes / heaps[i].slot_count;
            measure->requests += heaps[i].requests / heaps[i].slot_count;
        }
    }
    for (uint32_t i = 0; i < map->count; i++)
        measures[i].heard_ns = 1;
    return (struct partition_load){{1u << 30, 20000}, room_bytes, true, measures};
}

/* **Returns** the number of changes. */
static uint32_t
follow(struct partition_map *map, const struct heap heaps[2], uint64_t room_bytes)
{
    for (uint32_t steps = 0;; steps++) {
        struct partition_load load = load_of(map, heaps, room_bytes);
        assert_true(steps < 200);
        if (!partition_plan(map, health, &load))
            return steps;
        map->epoch++;
        (void)apply_plan(map);
    }
}

static struct partition_map *
settled_cluster(uint32_t node_count, uint32_t partition_count, uint16_t shards)
{
    shard_count = shards;
    struct partition_map *map = cluster_of(1, node_count, 0);
    shard_count = 0;
    map->policy.partition_count = partition_count;
    (void)settle(map);
    return map;
}

static void
large_partitions_split_and_spread(void **state)
{
    const struct heap heaps[2] = {{0, 16384, UINT64_C(1) << 30}, {0, 2048, UINT64_C(7) << 30}};
    struct partition_map *map = settled_cluster(6, 8, 1);
    assert_int_equal(follow(map, heaps, UINT64_C(1) << 20), 0);
    map->policy.manual = true;
    assert_int_equal(follow(map, heaps, UINT64_MAX), 0);
    map->policy.manual = false;
    struct partition_load load = load_of(map, heaps, UINT64_MAX);
    load.is_complete = false;
    assert_false(partition_plan(map, health, &load));

    assert_true(follow(map, heaps, UINT64_MAX) > 0);
    assert_int_equal(partition_map_owning_count(map), 15);
    load = load_of(map, heaps, UINT64_MAX);
    for (uint32_t node = 1; node <= 6; node++) {
        uint64_t bytes = 0;
        for (uint32_t i = 0; i < map->count; i++)
            bytes += partition_holder(&map->partitions[i], node) ? load.measures[i].bytes : 0;
        assert_in_range(bytes >> 20, 3000, 5200); /* the mean is 4,096 */
    }
    partition_map_unref(map);
}

static void
a_single_partition_is_left_whole(void **state)
{
    const struct heap heaps[2] = {{0, 16384, UINT64_C(64) << 30, 1000000}};
    struct partition_map *map = settled_cluster(3, 1, 8);
    assert_int_equal(follow(map, heaps, UINT64_MAX), 0);
    partition_map_unref(map);
}

static void
busy_partitions_split_while_cores_are_idle(void **state)
{
    const struct heap heaps[2] = {{0, 16384, 0, 1638400}};
    for (uint16_t shards = 1; shards <= 8; shards *= 2) {
        struct partition_map *map = settled_cluster(3, 2, shards);
        (void)follow(map, heaps, UINT64_MAX);
        assert_int_equal(partition_map_owning_count(map), shards > 2 ? shards : 2);
        partition_map_unref(map);
    }
}

static void
one_hot_key_causes_two_splits_at_most(void **state)
{
    const struct heap heaps[2] = {{777, 1, UINT64_C(9) << 30, 500000}};
    struct partition_map *map = settled_cluster(3, 4, 8);
    (void)follow(map, heaps, UINT64_MAX);
    assert_int_equal(partition_map_owning_count(map), 6);
    partition_map_unref(map);
}

static void
busy_partitions_get_different_leaders(void **state)
{
    struct partition_map *map = settled_cluster(3, 8, 1);
    struct heap heaps[2] = {{0, 1, 0, 15000}, {0, 1, 0, 15000}};
    struct partition *first = &map->partitions[1], *second = first + 1;
    while (second->holders[0].node != first->holders[0].node)
        second++;
    heaps[1].first_slot =
        (uint32_t)(partition_bound_number(&second->start) >> PARTITION_SLOT_SHIFT);
    assert_int_equal(follow(map, heaps, UINT64_MAX), 1);
    assert_int_not_equal(first->holders[0].node, second->holders[0].node);
    partition_map_unref(map);
}

static void
reports_count_while_they_are_current(void **state)
{
    static const uint8_t sample[] = {1, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0,
                                     1, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0};
    struct partition_map *map = settled_cluster(3, 1, 1);
    struct partition_reports reports = {0};
    struct wire_writer out = {0};
    for (size_t count = 0; count <= sizeof sample; count++) {
        struct wire_reader in = wire_reader_of(sample, count);
        assert_int_equal(partition_report_take(&reports, &in, 1), count == sizeof sample);
    }
    partition_report_encode(&out, &reports);
    assert_int_equal(out.count, sizeof sample);
    assert_memory_equal(out.data, sample, sizeof sample);
    for (uint32_t round = 0; round < 3; round++) {
        struct partition_load load = {.is_complete = true};
        map->partitions[1].generation += round == 2;
        partition_load_fill(&load, map, &reports, round == 1 ? UINT64_C(6000000000) : 2);
        assert_int_equal(load.is_complete, round == 0);
        assert_int_equal(load.measures[1].bytes, round == 0 ? 256 : 0);
        mem_free(load.measures);
    }
    wire_writer_deinit(&out);
    partition_reports_deinit(&reports);
    partition_map_unref(map);
}

static void
a_change_of_a_large_map_is_small(void **state)
{
    struct partition_map *map = settled_cluster(40, 0, 1);
    struct wire_writer old = {0}, now = {0}, delta = {0}, got = {0};
    partition_map_encode(&old, map);
    assert_null(partition_plan_split(map, health, &map->partitions[20], NULL));
    (void)apply_plan(map);
    map->epoch++;
    partition_map_encode(&now, map);
    struct bytes base = bytes_borrow(old.data, old.count),
                 target = bytes_borrow(now.data, now.count);
    delta_encode(&delta, base, target);
    assert_true(delta_is(bytes_borrow(delta.data, delta.count)) && !delta_is(target));
    assert_in_range(delta.count, 1, now.count / 20);
    for (size_t count = 0; count <= delta.count; count++) {
        got.count = 0;
        assert_int_equal(delta_apply(&got, base, bytes_borrow(delta.data, count), now.count),
                         count == delta.count);
    }
    assert_int_equal(got.count, now.count);
    assert_memory_equal(got.data, now.data, now.count);
    got.count = 0;
    assert_false(delta_apply(&got, base, bytes_borrow(delta.data, delta.count), now.count - 1));
    got.count = 0;
    assert_false(delta_apply(&got, target, bytes_borrow(delta.data, delta.count), SIZE_MAX));
    wire_writer_deinit(&old);
    wire_writer_deinit(&now);
    wire_writer_deinit(&delta);
    wire_writer_deinit(&got);
    partition_map_unref(map);
}

static void
a_zone_must_fit_with_its_end(void **state)
{
    struct partition_map *map = cluster_of(1, 1, 0);
    for (size_t count = SKEIN_PARTITION_ZONE_BYTES - 1; count <= SKEIN_PARTITION_ZONE_BYTES;
         count++) {
        struct wire_writer out = {0};
        struct partition_node node;
        partition_node_encode(&out, map->nodes);
        out.count -= 2; /* an empty zone and an empty address for clients */
        wire_put_u8(&out, (uint8_t)count);
        memset(wire_put_space(&out, count), 'z', count);
        wire_put_u8(&out, 0);
        struct wire_reader in = wire_reader_of(out.data, out.count);
        assert_int_equal(partition_node_decode(&in, &node), count < SKEIN_PARTITION_ZONE_BYTES);
        wire_writer_deinit(&out);
    }
    partition_map_unref(map);
}

static void
a_partition_splits_only_above_its_limit(void **state)
{
    struct partition_map *map = settled_cluster(3, 2, 8);
    for (uint64_t more = 0; more <= 1; more++) {
        struct partition_load load = load_of(map, (struct heap[2]){0}, UINT64_MAX);
        load.measures[1].bytes = load.measures[2].bytes = load.limits.bytes + more;
        assert_int_equal(partition_load_excess(&load, map, 1, 24) > 0, more);
        load.measures[1].bytes = 0;
        load.measures[1].requests = load.measures[2].requests =
            load.limits.requests_per_second + more;
        assert_int_equal(partition_load_excess(&load, map, 1, 24) > 0, more);
    }
    partition_map_unref(map);
}

/* Plans every 50 ms until a split begins. **Returns** how long that took. */
static uint64_t
ms_until_split(struct partition_map *map, struct partition_backoff *backoff, uint64_t *now_ms)
{
    for (uint64_t waited_ms = 0;; waited_ms += 50, *now_ms += 50) {
        struct partition_load load = {.holds_splits =
                                          partition_backoff_holds(backoff, map, *now_ms * 1000000)};
        partition_load_fill(&load, map, &(struct partition_reports){0}, 0);
        (void)partition_plan(map, health, &load);
        mem_free(load.measures);
        assert_true(map->rebalancing && waited_ms < 60000);
        if (map->split.pending)
            return waited_ms;
    }
}

static void
aborted_splits_are_retried_ever_later(void **state)
{
    static const uint64_t pauses_ms[] = {250, 500, 1000, 2000, 4000, 8000, 16000, 32000, 32000};
    struct partition_map *map = cluster_of(1, 6, 0);
    struct partition_backoff backoff = {0};
    uint64_t now_ms = 1;
    map->rebalancing = true;
    assert_int_equal(ms_until_split(map, &backoff, &now_ms), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(pauses_ms); i++) {
        if (i % 2) /* it need not see the split while that is pending */
            assert_false(partition_backoff_holds(&backoff, map, now_ms * 1000000));
        partition_map_abort_split(map);
        assert_int_equal(ms_until_split(map, &backoff, &now_ms), pauses_ms[i]);
    }
    /* An operator does not wait, and a commit resets the pause. */
    partition_map_abort_split(map);
    assert_true(partition_backoff_holds(&backoff, map, now_ms * 1000000));
    assert_null(partition_plan_split(map, health, &map->partitions[0], NULL));
    apply_plan(map);
    assert_int_equal(ms_until_split(map, &backoff, &now_ms), 0);
    partition_map_abort_split(map);
    assert_int_equal(ms_until_split(map, &backoff, &now_ms), 250);
    partition_map_unref(map);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_zone_must_fit_with_its_end),
        cmocka_unit_test(a_partition_splits_only_above_its_limit),
        cmocka_unit_test(positions_never_change),
        cmocka_unit_test(large_partitions_split_and_spread),
        cmocka_unit_test(a_single_partition_is_left_whole),
        cmocka_unit_test(busy_partitions_split_while_cores_are_idle),
        cmocka_unit_test(one_hot_key_causes_two_splits_at_most),
        cmocka_unit_test(busy_partitions_get_different_leaders),
        cmocka_unit_test(reports_count_while_they_are_current),
        cmocka_unit_test(a_change_of_a_large_map_is_small),
        cmocka_unit_test(the_root_keeps_the_slots_of_its_groups),
        cmocka_unit_test(a_cluster_grows_and_shrinks),
        cmocka_unit_test(a_hundred_nodes_in_three_zones),
        cmocka_unit_test(only_a_dead_node_is_replaced),
        cmocka_unit_test(an_aborted_split_passes_its_fence),
        cmocka_unit_test(aborted_splits_are_retried_ever_later),
        cmocka_unit_test(replicas_and_leaders_spread_over_shards),
        cmocka_unit_test(a_lost_majority_blocks_no_other_repair),
        cmocka_unit_test(a_move_to_the_last_spare_node_ends_if_that_dies),
        cmocka_unit_test(a_drain_aborts_only_a_split_that_has_not_begun),
        cmocka_unit_test(a_read_replica_replaces_a_voter_that_blocks_a_move),
        cmocka_unit_test(a_node_is_needed_while_a_majority_depends_on_it),
        cmocka_unit_test(a_map_that_went_back_is_noticed),
        cmocka_unit_test(a_map_at_its_limits),
        cmocka_unit_test(splitting_ends_at_one_slot_or_at_the_limit),
        cmocka_unit_test(the_stored_form)};
    return cmocka_run_group_tests_name("partition map", tests, NULL, NULL);
}
