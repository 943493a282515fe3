/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: with data, rebalancing copies each key once, sends only what moves, keeps within every
 * node's room, and names what is missing. Repairs leave the clients their room and use all nodes,
 * and a full node is relieved. The nodes' reports are modelled. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "base/amount.h"
#include "base/units.h"
#include "cluster/partition/planner/plan.h"

#define MIB (UINT64_C(1) << 20)
#define DATA_BYTES (1600 * MIB)
#define NODE_COUNT 24

enum bound { BY_NOTHING, BY_LIMIT, BY_MEMORY, BY_DISK };

static struct model {
    struct partition_map *map;
    struct partition_room rooms[NODE_COUNT];
    struct partition_pressure pressures[NODE_COUNT];
    uint8_t health[NODE_COUNT];
    enum bound bound;
    uint64_t capacities[NODE_COUNT], now_ns;
    struct partition_forecast forecast;
    uint32_t split_count, child_count_max;
    uint64_t sent_bytes, first_left_bytes;
} model;

static void
add_nodes(uint32_t count, uint8_t flags, bool is_on_disk)
{
    if (!model.map)
        model.map = partition_map_create(7, SKEIN_PARTITION_SLOTS, 1);
    model.map->policy.replica_count = 3;
    while (count-- > 0) {
        model.rooms[model.map->node_count] = (struct partition_room){.is_known = true,
                                                                     .is_on_disk = is_on_disk,
                                                                     .divides = true,
                                                                     .percent = 100,
                                                                     .memory_bytes = 4 * DATA_BYTES,
                                                                     .disk_bytes = 4 * DATA_BYTES};
        struct partition_node *node = partition_map_add_node(model.map, model.map->node_count + 1);
        node->flags = flags;
        node->shard_count = 2;
    }
}

static int
tear_down(void **state)
{
    partition_map_unref(model.map);
    model = (struct model){0};
    return 0;
}

static uint64_t
bytes_of_partition(const struct partition *one)
{
    return (uint64_t)(partition_share(model.map, one) * DATA_BYTES);
}

static bool
has(uint32_t node, struct partition *one)
{
    if (partition_is_home(model.map, one))
        return partition_map_node(model.map, node)->flags & PARTITION_NODE_ROOT;
    return partition_holder(one, node) != NULL;
}

static void
report_capacity(uint32_t n)
{
    struct partition_room *room = &model.rooms[n];
    uint64_t free_bytes = amount_less(model.capacities[n], room->held_bytes);
    if (model.bound == BY_LIMIT)
        room->limit_bytes = model.capacities[n];
    else if (model.bound == BY_MEMORY)
        room->memory_bytes = free_bytes + free_bytes / 8;
    else if (room->is_on_disk)
        room->disk_bytes = free_bytes + free_bytes / 8;
    else
        room->disk_bytes = 2 * free_bytes;
    model.pressures[n].room_bytes = free_bytes;
    model.map->rebalancing |= partition_pressure_step(&model.pressures[n], room, 1 + model.now_ns);
}

static bool
plan(void)
{
    struct partition_map *map = model.map;
    struct partition_measure measures[128];
    for (uint32_t i = 0; i < map->count; i++)
        measures[i] = (struct partition_measure){.bytes = bytes_of_partition(partition_at(map, i)),
                                                 .heard_ns = 1};
    for (uint32_t n = 0; n < map->node_count; n++) {
        model.rooms[n].held_bytes = 0;
        for (uint32_t i = 0; i < map->count; i++)
            model.rooms[n].held_bytes += has(n + 1, partition_at(map, i)) ? measures[i].bytes : 0;
        if (model.bound != BY_NOTHING)
            report_capacity(n);
    }
    const struct partition_load load = {.measures = measures,
                                        .rooms = model.rooms,
                                        .pressures = model.bound ? model.pressures : NULL};
    return partition_plan_forecast(map, model.health, &load, &model.forecast);
}

static void
commit_split(void)
{
    struct partition_map *map = model.map;
    uint32_t count = partition_child_count(map), id = map->split.parent;
    model.split_count++;
    if (count > model.child_count_max)
        model.child_count_max = count;
    partition_map_commit_split(map);
    struct partition *parent = partition_map_find(map, id);
    for (struct partition *child = parent + 1; child <= parent + count; child++)
        for (uint32_t i = 0; i < child->holder_count; i++)
            model.sent_bytes += has(child->holders[i].node, parent) ? 0 : bytes_of_partition(child);
}

static void
finish_moves(void)
{
    struct partition_map *map = model.map;
    for (struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        uint8_t count = 0;
        for (uint32_t i = 0; i < one->holder_count; i++)
            if (one->holders[i].role != PARTITION_LEAVING)
                one->holders[count++] = one->holders[i];
        model.sent_bytes += (uint64_t)(one->holder_count - count) * bytes_of_partition(one);
        one->holder_count = count;
        one->moving = one->pruning = false;
    }
}

static void
rebalance(uint32_t partition_count)
{
    struct partition_map *map = model.map;
    map->policy.partition_count = partition_count;
    map->rebalancing = true;
    for (uint32_t steps = 0; plan(); steps++, map->epoch++) {
        assert_true(steps < 500);
        if (steps == 0)
            model.first_left_bytes = model.forecast.left_bytes;
        if (map->split.pending)
            commit_split();
        finish_moves();
    }
}

static void
expect_equal_parts(uint32_t count, uint64_t held_bytes)
{
    assert_true(partition_map_is_settled(model.map) && model.forecast.left_bytes == 0);
    assert_int_equal(partition_map_owning_count(model.map), count);
    for (uint32_t i = 1; i < model.map->count; i++)
        assert_in_range(bytes_of_partition(partition_at(model.map, i)), DATA_BYTES / count - MIB,
                        DATA_BYTES / count + MIB);
    for (uint32_t n = 0; n < model.map->node_count; n++)
        assert_in_range(model.rooms[n].held_bytes, held_bytes - MIB, held_bytes + MIB);
}

static void
a_split_waits_for_what_is_missing(void **state)
{
    char text[PARTITION_REASON_BYTES];
    add_nodes(3, PARTITION_NODE_ROOT, false);
    model.rooms[1].memory_bytes = 400 * MIB;
    rebalance(2);
    assert_int_equal(model.split_count, 0);
    assert_in_range(model.forecast.lack.bytes, 400 * MIB, 600 * MIB);
    assert_non_null(strstr(partition_lack_format(&model.forecast.lack, text), "node 2 lacks"));
    rebalance(8);
    expect_equal_parts(8, DATA_BYTES);
}

static void
tables_on_disk_split_at_once(void **state)
{
    add_nodes(3, PARTITION_NODE_ROOT, true);
    rebalance(7);
    expect_equal_parts(7, DATA_BYTES);
    assert_true(model.split_count == 1 && model.sent_bytes == 0);
}

/* Beside its 25 MiB, each child keeps 16 MiB free, or the node would refuse writes. */
static void
small_tables_on_disk_leave_room_for_their_flushes(void **state)
{
    add_nodes(3, PARTITION_NODE_ROOT, true);
    model.rooms[1].disk_bytes = 600 * MIB;
    rebalance(64);
    expect_equal_parts(64, DATA_BYTES);
    assert_in_range(model.child_count_max, 2, 600 / (25 + 16));
}

static void
a_fifth_of_the_memory_is_copied_at_a_time(void **state)
{
    add_nodes(3, PARTITION_NODE_ROOT, false);
    rebalance(48);
    expect_equal_parts(48, DATA_BYTES);
    assert_true(model.child_count_max == 48 / 5 && model.sent_bytes == 0);
}

static void
members_keep_their_half(void **state)
{
    add_nodes(6, PARTITION_NODE_ROOT, true);
    rebalance(0);
    expect_equal_parts(8, DATA_BYTES / 2);
    assert_true(model.split_count == 2 && model.sent_bytes == 0);
    assert_int_equal(model.first_left_bytes, DATA_BYTES);
}

static void
data_nodes_are_sent_their_half(void **state)
{
    add_nodes(3, PARTITION_NODE_ROOT, true);
    rebalance(1);
    add_nodes(3, 0, true);
    rebalance(1);
    expect_equal_parts(8, DATA_BYTES / 2);
    assert_int_equal(model.sent_bytes, 3 * DATA_BYTES / 2);
    assert_int_equal(model.first_left_bytes, model.sent_bytes + DATA_BYTES / 8 * 7);
}

static void
an_older_node_gets_no_siblings(void **state)
{
    add_nodes(3, PARTITION_NODE_ROOT, true);
    model.rooms[2] = (struct partition_room){0};
    rebalance(8);
    expect_equal_parts(8, DATA_BYTES);
    assert_int_equal(model.child_count_max, 1);
}

static void
a_full_node_is_replaced_only_by_its_equal(void **state)
{
    add_nodes(3, PARTITION_NODE_ROOT, false);
    rebalance(8);
    add_nodes(1, 0, false);
    for (uint32_t n = 0; n < 4; n++)
        model.rooms[n].limit_bytes = n < 3 ? DATA_BYTES - MIB : DATA_BYTES / 2;
    model.map->nodes[0].flags |= PARTITION_NODE_DRAINING;
    rebalance(8);
    assert_true(model.rooms[3].held_bytes == DATA_BYTES / 2 && model.forecast.lack.node == 4);
    model.rooms[3].limit_bytes = DATA_BYTES - MIB;
    rebalance(8);
    assert_true(model.rooms[0].held_bytes == 0 && model.forecast.lack.bytes == 0);
}

/* In each round, all the moves run that the planner begins. **Returns** the number of rounds. */
static uint32_t
settle_after(uint64_t seconds)
{
    uint32_t count = 0;
    model.now_ns += seconds * SECOND_NS;
    for (; plan(); count++) {
        assert_true(count < 200);
        do
            model.map->epoch++;
        while (plan());
        finish_moves();
    }
    return count;
}

/* The nodes are in three zones, and each is at @percent of its capacity. */
static void
begin_cluster(uint32_t node_count, enum bound bound, uint32_t percent)
{
    (void)tear_down(NULL);
    add_nodes(node_count, PARTITION_NODE_ROOT, false);
    for (uint32_t n = 0; n < node_count; n++)
        model.map->nodes[n].zone[0] = "abc"[n % 3];
    rebalance(64);
    for (uint32_t n = 0; n < NODE_COUNT; n++)
        model.capacities[n] = 3 * DATA_BYTES / node_count * 100 / percent;
    model.bound = bound;
    model.sent_bytes = 0;
}

static uint64_t
percent_of(uint32_t n)
{
    return 100 * model.rooms[n].held_bytes / model.capacities[n];
}

static uint64_t
highest_percent(void)
{
    uint64_t percent = 0;
    for (uint32_t n = 0; n < model.map->node_count; n++)
        percent = amount_max(percent, percent_of(n));
    return percent;
}

static void
a_lost_zone_is_replaced_only_with_ample_room(void **state)
{
    for (enum bound bound = BY_LIMIT; bound <= BY_DISK; bound++) {
        begin_cluster(6, bound, 68);
        model.health[2] = model.health[5] = PARTITION_DEAD;
        assert_true(settle_after(0) == 0 && model.forecast.lack.bytes > 0);
        begin_cluster(6, bound, 35);
        model.health[2] = model.health[5] = PARTITION_DEAD;
        (void)settle_after(0);
        assert_true(model.sent_bytes == DATA_BYTES && model.forecast.lack.bytes == 0);
    }
}

static void
repairs_and_drains_leave_room(void **state)
{
    for (enum bound bound = BY_LIMIT; bound <= BY_DISK; bound++) {
        begin_cluster(6, bound, 77);
        model.health[5] = PARTITION_DEAD;
        (void)settle_after(0);
        assert_in_range(highest_percent(), 78, 80);
        model.map->nodes[5].flags |= PARTITION_NODE_DRAINING;
        (void)settle_after(0);
        assert_in_range(highest_percent(), 86, 90);
        assert_true(model.forecast.lack.bytes > 0);
    }
}

static void
a_nearly_full_cluster_waits_for_a_new_node(void **state)
{
    for (enum bound bound = BY_LIMIT; bound <= BY_DISK; bound++) {
        begin_cluster(6, bound, 92);
        model.health[5] = PARTITION_DEAD;
        assert_int_equal(settle_after(0), 0);
        add_nodes(1, 0, false);
        (void)settle_after(0);
        assert_true(model.rooms[5].held_bytes == 0 && model.rooms[6].held_bytes == DATA_BYTES / 2);
    }
}

/* **Returns** what a new node with @percent of the others' disk takes over from a lost one. */
static uint64_t
replace_on_disk(uint32_t node_count, uint32_t percent)
{
    begin_cluster(node_count, BY_DISK, 84);
    for (uint32_t n = 0; n < node_count; n++)
        model.rooms[n].is_on_disk = true;
    model.health[node_count - 1] = PARTITION_DEAD;
    add_nodes(1, 0, true);
    model.capacities[node_count] = model.capacities[0] / 100 * percent;
    (void)settle_after(0);
    assert_in_range(highest_percent(), 83, 88);
    assert_int_equal(model.sent_bytes, model.rooms[node_count].held_bytes);
    return model.sent_bytes;
}

static void
a_replacement_may_have_slightly_less_room(void **state)
{
    for (uint32_t count = 3; count <= 6; count += 3) {
        assert_int_equal(replace_on_disk(count, 98), 3 * DATA_BYTES / count);
        assert_true(replace_on_disk(count, 88) < 3 * DATA_BYTES / count);
    }
}

static void
a_full_node_gives_up_what_it_must(void **state)
{
    for (enum bound bound = BY_LIMIT; bound <= BY_DISK; bound++) {
        begin_cluster(6, bound, 40);
        model.capacities[5] /= 4;
        assert_true(settle_after(0) == 0 && settle_after(2) == 0 && settle_after(10) > 0);
        assert_in_range(percent_of(5), 70, 85);
        model.sent_bytes = 0;
        rebalance(64);
        assert_true(model.sent_bytes == 0);
        model.capacities[5] *= 4;
        (void)settle_after(60);
        expect_equal_parts(64, DATA_BYTES / 2);

        /* It does not pass its trouble on. */
        begin_cluster(6, bound, 85);
        model.capacities[5] /= 2;
        assert_true(settle_after(0) + settle_after(10) == 0 && model.forecast.lack.bytes > 0);
    }
}

static uint32_t
rounds_for_lost_zone(uint32_t node_count, uint32_t move_count_max)
{
    begin_cluster(node_count, BY_LIMIT, 20);
    model.map->policy.move_count_max = move_count_max;
    for (uint32_t n = 2; n < node_count; n += 3)
        model.health[n] = PARTITION_DEAD;
    uint32_t count = settle_after(0);
    assert_int_equal(model.sent_bytes, DATA_BYTES);
    return count;
}

static void
more_nodes_repair_faster(void **state)
{
    assert_in_range(2 * rounds_for_lost_zone(24, 0), 1, rounds_for_lost_zone(6, 0));
    assert_int_equal(rounds_for_lost_zone(24, 2), 32);

    /* One new node is not sent everything at once. */
    begin_cluster(24 - 3, BY_LIMIT, 20);
    add_nodes(1, 0, false);
    for (model.map->rebalancing = true; plan(); model.map->epoch++)
        assert_in_range(partition_map_holds(model.map, 22), 0, 2);
}

static void
the_room_survives_a_report(void **state)
{
    const struct partition_room room = {true, true, false, true, 150, 1, 2, UINT64_MAX, 4, 5};
    struct node_report report = {0};
    assert_false(partition_room_of_report(NULL).is_known);
    partition_room_to_report(&room, &report);
    const struct partition_room back = partition_room_of_report(&report);
    assert_true(back.is_known && back.is_on_disk && !back.divides && back.evicts);
    assert_true(back.percent == 150 && back.held_bytes == 1 && back.limit_bytes == 2);
    assert_true(back.memory_bytes == UINT64_MAX && back.disk_bytes == 4 &&
                back.writable_bytes == 5);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_split_waits_for_what_is_missing, tear_down),
        cmocka_unit_test_teardown(tables_on_disk_split_at_once, tear_down),
        cmocka_unit_test_teardown(small_tables_on_disk_leave_room_for_their_flushes, tear_down),
        cmocka_unit_test_teardown(a_fifth_of_the_memory_is_copied_at_a_time, tear_down),
        cmocka_unit_test_teardown(members_keep_their_half, tear_down),
        cmocka_unit_test_teardown(data_nodes_are_sent_their_half, tear_down),
        cmocka_unit_test_teardown(an_older_node_gets_no_siblings, tear_down),
        cmocka_unit_test_teardown(a_full_node_is_replaced_only_by_its_equal, tear_down),
        cmocka_unit_test_teardown(a_lost_zone_is_replaced_only_with_ample_room, tear_down),
        cmocka_unit_test_teardown(repairs_and_drains_leave_room, tear_down),
        cmocka_unit_test_teardown(a_nearly_full_cluster_waits_for_a_new_node, tear_down),
        cmocka_unit_test_teardown(a_replacement_may_have_slightly_less_room, tear_down),
        cmocka_unit_test_teardown(a_full_node_gives_up_what_it_must, tear_down),
        cmocka_unit_test_teardown(more_nodes_repair_faster, tear_down),
        cmocka_unit_test_teardown(the_room_survives_a_report, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
