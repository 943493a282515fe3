/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each single rule of the planner holds at its edges, on a small map that is made by hand. */
#include "cluster/partition/planner/plan.h"
#include "tests/scenario/fixture/partitions.h"

static struct partition_map *map;

/* Four partitions of three replicas each on six nodes. **Returns** the first. */
static struct partition *
open_settled(void)
{
    map = partition_map_create(7, SKEIN_PARTITION_SLOTS, 1);
    map->policy.replica_count = 3;
    map->epoch = 1;
    for (uint32_t number = 1; number <= 6; number++)
        partition_map_add_node(map, number)->shard_count = 1;
    map->count = map->next_id = 5;
    map->partitions = mem_realloc(map->partitions, map->count * sizeof *map->partitions);
    for (uint16_t i = 1; i <= 4; i++) {
        uint16_t first = i % 2 ? 1 : 4;
        map->partitions[i] = (struct partition){
            i, .lane = i, .start = partition_bound_of_slot((i - 1) * UINT64_C(4096)),
            .holder_count = 3,
            .holders = {{first, .since = 1}, {first + 1, .since = 1}, {first + 2, .since = 1}}};
    }
    return &map->partitions[1];
}

SCENARIO(follow_rules)
{
    uint8_t health[6] = {PARTITION_SILENT};
    struct partition *first = open_settled();

    /* A voter that is only being added may not vote yet, so the others are needed. */
    EXPECT(!partition_plan_needs(map, health, 2));
    first->moving = true;
    EXPECT(partition_plan_needs(map, health, 2) == first);
    first->moving = false;

    /* A recovery calls off the split of its partition, and no other. */
    EXPECT(!partition_plan_split(map, NULL, first, NULL));
    EXPECT(!partition_plan_recover(map, first + 1, 4) && map->split.pending);
    EXPECT(!partition_plan_recover(map, first, 2) && !map->split.pending);
    partition_map_unref(map);

    /* The partition that is furthest above its limit splits first, if it fits twice. */
    health[0] = PARTITION_UP;
    for (uint64_t lacking = 0; lacking <= 1; lacking++) {
        struct partition_measure measures[5] = {{0},
                                                {.bytes = 3000, .heard_ns = 1},
                                                {.bytes = 2000, .heard_ns = 1},
                                                {.bytes = 1500, .heard_ns = 1},
                                                {.bytes = 1500, .heard_ns = 1}};
        struct partition_load load = {{1000}, 6000 - lacking, true, measures};
        (void)open_settled();
        EXPECT(partition_plan(map, health, &load) && map->split.parent == 1 + lacking);

        /* Bytes and requests count equally for a replica, and only requests for a leader. */
        double held[6] = {[5] = 1}, led[6] = {0};
        load.limits.requests_per_second = 100;
        measures[0].heard_ns = 1;
        measures[2].requests = 100;
        EXPECT(partition_load_weigh(&load, map, held, led) && led[1] == 0 && led[2] > 0.99);
        EXPECT(held[1] > 0.187 && held[1] < 0.188 && held[2] > 0.624 && held[2] < 0.626);
        EXPECT(held[5] == 1); /* there are five partitions */
        partition_map_unref(map);
    }
}

/* The draining voter is needed until the removed one has gone, even if that still answers. */
SCENARIO(drop_the_lost_voter_first)
{
    for (unsigned state = PARTITION_UP; state <= PARTITION_DEAD; state++) {
        uint8_t health[6] = {[1] = (uint8_t)state};
        struct partition *first = open_settled();
        map->policy.replica_count = 1;
        partition_map_node(map, 1)->flags = PARTITION_NODE_DRAINING;
        partition_map_node(map, 2)->flags = PARTITION_NODE_GONE;
        EXPECT(partition_plan(map, health, NULL) && first->moving);
        EXPECT(partition_holder(first, 2)->role == PARTITION_LEAVING);
        EXPECT(partition_holder(first, 1)->role == PARTITION_VOTER);
        partition_map_unref(map);
    }
}

/* The first node of the map is as good a choice as any other. */
SCENARIO(choose_the_first_node)
{
    uint8_t health[6] = {[3] = PARTITION_DEAD};
    for (int role = PARTITION_LEARNER; role <= PARTITION_LEAVING; role++) {
        /* It replaces a dead voter, so no other replica has to change its role for that. */
        struct partition *one = open_settled() + 1;
        one->holders[one->holder_count++] = (struct partition_holder){2, (uint8_t)role, 1};
        one->moving = true;
        EXPECT(partition_plan(map, health, NULL) && partition_holder(one, 1));
        EXPECT(partition_holder(one, 2)->role == role);
        partition_map_unref(map);
    }

    /* The seed is the holder that leads least, and it may be draining if all are. */
    for (uint16_t seed = 1; seed <= 3; seed++) {
        struct partition *first = open_settled();
        for (uint16_t k = 0; k < 3; k++) {
            first[0].holders[k].node = (seed + k) % 3 + 1;
            first[2].holders[k].node = (seed + k + 1) % 3 + 1;
        }
        EXPECT(!partition_plan_split(map, NULL, first, NULL));
        EXPECT(map->split.child.holders[0].node == seed);
        /* The root's group has no lane. */
        EXPECT(map->split.child.lane == 0);
        partition_map_node(map, seed)->flags = PARTITION_NODE_DRAINING;
        (void)partition_plan(map, NULL, NULL);
        EXPECT(map->split.pending);
        partition_map_unref(map);
    }
}

/* A range is halved at a slot, and on the ring down to two positions. */
SCENARIO(find_middles)
{
    static const struct {
        enum skein_partition_scheme scheme;
        uint64_t end, middle;
    } cases[] = {{SKEIN_PARTITION_SLOTS, UINT64_C(3) << PARTITION_SLOT_SHIFT,
                  UINT64_C(1) << PARTITION_SLOT_SHIFT},
                 {SKEIN_PARTITION_RING, 3, 2},
                 {SKEIN_PARTITION_RING, 2, 1},
                 {SKEIN_PARTITION_RING, 1, 0}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct partition *first = open_settled();
        map->scheme = cases[i].scheme;
        first[1].start = partition_bound_of_number(cases[i].end);
        EXPECT(!partition_plan_split(map, NULL, first, NULL) == (cases[i].middle > 0));
        EXPECT(partition_bound_number(&map->split.child.start) == cases[i].middle);
        partition_map_unref(map);
    }
}

/* A replica that the old map knows, even if only just, cannot appear in a later one. */
SCENARIO(continue_maps)
{
    (void)open_settled();
    struct partition_map *old = map;
    struct partition *first = open_settled();
    for (uint32_t since = 1; since <= 2; since++) {
        first->holders[2] = (struct partition_holder){6, .since = since};
        EXPECT(partition_map_continues(map, old) == (since > old->epoch));
    }
    partition_map_unref(old);
    partition_map_unref(map);
}

/* A node is also needed by the child of a split, and a move that is called off keeps its readers.
 */
SCENARIO(call_off)
{
    const uint8_t health[6] = {[5] = PARTITION_SILENT};
    struct partition *first = open_settled();
    map->split = (struct partition_split){true, .parent = 1,
                                          .child = {5, .holder_count = 2, .holders = {{1}, {6}}}};
    EXPECT(partition_plan_needs(map, health, 1) == &map->split.child);

    first->holders[1].role = PARTITION_LEARNER;
    first->holders[2].role = PARTITION_LEAVING;
    partition_plan_take_back(first, 3);
    EXPECT(first->holders[0].node == 3 && first->holders[0].role == PARTITION_VOTER);
    EXPECT(partition_holder(first, 1)->role == PARTITION_LEAVING);
    EXPECT(partition_holder(first, 2)->role == PARTITION_LEARNER);
    partition_map_unref(map);
}

static uint32_t
voter_count(const struct partition *partition)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < partition->holder_count; i++)
        count += partition->holders[i].role == PARTITION_VOTER;
    return count;
}

/* Plans until nothing is left to do, and ends each move at once. No step may cost a vote. */
static void
settle_with_three_voters(const struct partition_load *load)
{
    for (int steps = 0; partition_plan(map, NULL, load); steps++) {
        EXPECT(steps < 100);
        for (struct partition *one = map->partitions + 1; one < map->partitions + map->count;
             one++) {
            uint8_t kept = 0;
            EXPECT_IS(voter_count(one), 3);
            for (uint32_t i = 0; i < one->holder_count; i++)
                if (one->holders[i].role != PARTITION_LEAVING)
                    one->holders[kept++] = one->holders[i];
            one->holder_count = kept;
            one->moving = false;
        }
    }
}

/* As after an upgrade from a release that gave votes to learners, for every choice of them. */
SCENARIO(learners_lose_votes_only_to_voters)
{
    for (uint32_t learners = 1; learners < 63; learners++) {
        struct partition_measure measures[5] = {{0},
                                                {.bytes = 9, .heard_ns = 1},
                                                {.bytes = 9, .heard_ns = 1},
                                                {.bytes = 9, .heard_ns = 1},
                                                {.bytes = 9, .heard_ns = 1}};
        struct partition_load load = {.measures = measures, .room_bytes = 1};
        uint32_t voter_nodes = 6 - (uint32_t)__builtin_popcount(learners);
        open_settled();
        for (uint32_t i = 0; i < 6; i++)
            map->nodes[i].flags =
                learners >> i & 1 ? PARTITION_NODE_ROOT | PARTITION_NODE_LEARNER : 0;
        settle_with_three_voters(&load);
        for (uint32_t node = 1; node <= 6; node++)
            EXPECT(partition_map_votes(map, node)); /* nobody has room */
        EXPECT_IS(map->partitions[1].holder_count, 3);
        load.room_bytes = UINT64_MAX;
        settle_with_three_voters(&load);
        for (struct partition *one = map->partitions + 1; one < map->partitions + map->count;
             one++) {
            uint32_t proper_count = 0;
            for (uint32_t i = 0; i < one->holder_count; i++)
                proper_count += one->holders[i].role == PARTITION_VOTER &&
                                !(learners >> (one->holders[i].node - 1) & 1);
            EXPECT_IS(proper_count, voter_nodes < 3 ? voter_nodes : 3);
            EXPECT(voter_nodes < 3 || one->holder_count == 3 + 6 - voter_nodes);
            EXPECT(!(learners >> (one->holders[0].node - 1) & 1));
        }
        partition_map_unref(map);
    }
}
