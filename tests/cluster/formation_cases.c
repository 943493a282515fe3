/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the formation machine decides once, whatever the network and the nodes' views do. */
#include "cluster/gossip/formation/formation.h"
#include "cluster/gossip/formation/placement.h"
#include "tests/cluster/cases.h"

#define NODES_MAX 9u
#define FLIGHT_MAX 64u

struct flight {
    uint32_t from, to;
    struct formation_message message;
};

struct world {
    struct prng prng;
    uint32_t count, listed_count;
    struct formation machines[NODES_MAX];
    struct formation_message disks[NODES_MAX];
    uint32_t sides[NODES_MAX];
    struct flight flights[FLIGHT_MAX]; /* they stay, so they are repeated and arrive late */
    uint32_t flight_count;
    uint64_t now_ns;
};

static struct skein_public_key
id_of(uint32_t node)
{
    return (struct skein_public_key){{(uint8_t)(node + 1)}};
}

static void
restart(struct world *world, uint32_t node)
{
    struct skein_public_key id = id_of(node);
    formation_deinit(&world->machines[node]);
    formation_init(&world->machines[node], &id, 3,
                   world->disks[node].kind ? &world->disks[node] : NULL, prng_next(&world->prng));
}

/* A node knows only its own side of the partition, as if the others had never started. */
static void
act(struct world *world, uint32_t node, const struct flight *flight)
{
    struct formation_candidate candidates[NODES_MAX];
    struct formation_view view = {candidates, 0, world->listed_count};
    struct formation_output out;
    for (uint32_t i = 0; i < world->count; i++)
        if (world->sides[i] == world->sides[node])
            candidates[view.count++] =
                (struct formation_candidate){id_of(i), 0, i < world->listed_count};
    struct skein_public_key from = id_of(flight ? flight->from : 0);
    uint32_t sender = flight ? flight->from : node;
    if (flight)
        formation_step(&world->machines[node], &view, &from, &flight->message, world->now_ns, &out);
    else
        formation_tick(&world->machines[node], &view, world->now_ns, &out);
    if (out.persist)
        world->disks[node] = world->machines[node].state;
    /* Without the announcement of decisions, only the votes can keep the nodes in agreement. */
    if (out.message.kind == FORMATION_DECIDED)
        return;
    for (uint32_t to = 0; out.to != FORMATION_TO_NOBODY && to < world->count; to++)
        if (to != node && (out.to == FORMATION_TO_ALL || to == sender))
            world->flights[world->flight_count++ % FLIGHT_MAX] =
                (struct flight){node, to, out.message};
}

static void
take_step(struct world *world)
{
    uint32_t node = (uint32_t)prng_below(&world->prng, world->count);
    uint64_t dice = prng_below(&world->prng, 1000);
    world->now_ns += 5000000;
    if (dice < 4) {
        for (uint32_t i = 0; i < world->count; i++)
            world->sides[i] = (uint32_t)prng_below(&world->prng, 2);
    } else if (dice < 12) {
        restart(world, node);
    } else if (dice < 200 || world->flight_count == 0) {
        act(world, node, NULL);
    } else {
        uint32_t stored = world->flight_count < FLIGHT_MAX ? world->flight_count : FLIGHT_MAX;
        const struct flight *flight = &world->flights[prng_below(&world->prng, stored)];
        if (world->sides[flight->from] == world->sides[flight->to])
            act(world, flight->to, flight);
    }
}

/* Returns how many different decisions there were, up to 2. */
static uint32_t
run_seed(uint32_t count, uint32_t listed_count, uint64_t seed)
{
    static struct world world;
    uint64_t first = 0;
    uint32_t decisions = 0;
    world = (struct world){.count = count, .listed_count = listed_count};
    prng_init(&world.prng, seed);
    for (uint32_t i = 0; i < count; i++) {
        world.sides[i] = (uint32_t)prng_below(&world.prng, 2);
        restart(&world, i);
    }
    for (int step = 0; step < 3000; step++)
        take_step(&world);
    for (uint32_t i = 0; i < count; i++) {
        if (world.disks[i].kind == FORMATION_DECIDED && world.disks[i].founders.id != first) {
            first = world.disks[i].founders.id;
            decisions++;
        }
        formation_deinit(&world.machines[i]);
    }
    return decisions > 2 ? 2 : decisions;
}

static void
test_one_decision_within_the_documented_limits(void **state)
{
    static const uint32_t shapes[][2] = {{4, 0}, {5, 0}, {9, 3}, {9, 9}, {6, 6}};
    uint32_t decided = 0;
    for (uint64_t seed = 0; seed < 200; seed++) {
        const uint32_t *shape = shapes[seed % BASE_COUNT_OF(shapes)];
        uint32_t decisions = run_seed(shape[0], shape[1], seed);
        assert_true(decisions <= 1);
        decided += decisions;
    }
    assert_true(decided > 150);
}

/* This shows that the test can fail, and that the limit is a real one. */
static void
test_two_decisions_beyond_them(void **state)
{
    uint64_t seed = 0;
    while (seed < 200 && run_seed(6, 0, seed) < 2)
        seed++;
    assert_true(seed < 200);
}

/* A proposer that is behind would otherwise need one attempt for each round that it has missed. */
static void
test_a_refusal_tells_the_ballot_to_beat(void **state)
{
    const struct formation_candidate candidates[] = {{id_of(0)}, {id_of(1)}, {id_of(2)}};
    const struct formation_view view = {candidates, BASE_COUNT_OF(candidates)};
    const struct formation_message promised = {FORMATION_PROMISE, UINT64_C(1) << 60};
    struct formation proposer, acceptor;
    struct formation_output request, answer, next;
    uint64_t now_ns = FORMATION_SETTLE_NS;
    formation_init(&proposer, &candidates[0].id, 3, NULL, 1);
    formation_init(&acceptor, &candidates[1].id, 3, &promised, 2);
    formation_tick(&proposer, &view, now_ns, &request);
    assert_int_equal(request.message.kind, FORMATION_PREPARE);
    formation_step(&acceptor, &view, &proposer.id, &request.message, now_ns, &answer);
    assert_true(answer.to == FORMATION_TO_SENDER && !answer.persist);
    assert_int_equal(answer.message.kind, FORMATION_REJECT);
    formation_step(&proposer, &view, &acceptor.id, &answer.message, now_ns, &next);

    now_ns = proposer.retry_ns;
    formation_tick(&proposer, &view, now_ns, &request);
    formation_step(&acceptor, &view, &proposer.id, &request.message, now_ns, &answer);
    assert_true(answer.message.kind == FORMATION_PROMISE && answer.persist);
    assert_true(answer.message.ballot > promised.ballot);
    formation_deinit(&proposer);
    formation_deinit(&acceptor);
}

static void
test_voters_spread_over_zones(void **state)
{
    struct placement nodes[] = {
        {.zone = 1, .votes = true},
        {.zone = 1, .eligible = true, .has_data = true},
        {.zone = 2, .eligible = true, .witness = true},
        {.zone = 2, .eligible = true},
        {.zone = 3, .eligible = true, .witness = true},
        {.zone = 4},
    };
    assert_int_equal(placement_choose(nodes, 6, 3), 3);
    nodes[3].votes = true;
    assert_int_equal(placement_choose(nodes, 6, 3), 4);
    nodes[4].votes = true;
    nodes[1].eligible = false;
    assert_int_equal(placement_choose(nodes, 6, 4), -1); /* two of four would be witnesses */
    assert_int_equal(placement_choose(nodes, 6, 5), 2);
}

static void
test_the_stored_vote_keeps_its_format(void **state)
{
    static const uint8_t sample[26 + 32] = {
        FORMATION_PROMISE, 9, [9] = 7, [17] = 5, [25] = 1, [26] = 0xaa};
    struct formation_message message;
    assert_true(formation_decode(bytes_borrow(sample, sizeof sample), &message));
    assert_true(message.ballot == 9 && message.accepted_ballot == 7 && message.founders.id == 5);
    assert_true(message.founders.count == 1 && message.founders.keys[0].bytes[0] == 0xaa);
    for (size_t count = 0; count < sizeof sample; count++)
        assert_false(formation_decode(bytes_borrow(sample, count), &message));
}

int
formation_cases(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_decision_within_the_documented_limits),
        cmocka_unit_test(test_two_decisions_beyond_them),
        cmocka_unit_test(test_a_refusal_tells_the_ballot_to_beat),
        cmocka_unit_test(test_voters_spread_over_zones),
        cmocka_unit_test(test_the_stored_vote_keeps_its_format),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
