/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: one formation machine keeps the rules of Paxos and of docs/design/membership.md among
 * scripted nodes, and the leader's plans keep those of recovery in random clusters.
 */
#include "cluster/gossip/formation/formation.h"

#include "cluster/failure/detector.h"
#include "cluster/recovery/plan.h"
#include "tests/scenario/fixture/host.h"

#define NODES_MAX 16u
#define BALLOT(round) ((uint64_t)(round) << 40)

static struct {
    struct formation machine;
    struct formation_candidate candidates[NODES_MAX + 1];
    struct formation_view view;
    struct formation_message disk;
    struct formation_output out;
    uint64_t now_ns;
} node;

/* The keys fall as the numbers rise. */
static struct skein_public_key
id_of(uint32_t number)
{
    return (struct skein_public_key){{(uint8_t)(100 - number)}};
}

static struct skein_cluster_founders
value(uint64_t id)
{
    return (struct skein_cluster_founders){.id = id, .count = 1, .keys = {id_of(9)}};
}

/* This is node 0. The first @listed_count nodes have a listed address. */
static void
start(uint32_t expect_count, uint32_t count, uint32_t listed_count)
{
    formation_deinit(&node.machine);
    memset(&node, 0, sizeof node);
    for (uint32_t i = 0; i < count; i++)
        node.candidates[i] = (struct formation_candidate){id_of(i), 0, i < listed_count};
    /* What follows the view is left from a longer one, and must not count. */
    node.candidates[count] = (struct formation_candidate){id_of(0), 0, NODES_MAX};
    node.view = (struct formation_view){node.candidates, count, listed_count};
    node.now_ns = 10 * SECOND_NS;
    formation_init(&node.machine, &node.candidates[0].id, expect_count, NULL, skein_random());
    node.disk = node.machine.state;
}

static bool
is_same(const struct formation_message *a, const struct formation_message *b)
{
    return a->kind == b->kind && a->ballot == b->ballot &&
           a->accepted_ballot == b->accepted_ballot && a->founders.id == b->founders.id &&
           a->founders.count == b->founders.count &&
           memcmp(a->founders.keys, b->founders.keys,
                  a->founders.count * sizeof a->founders.keys[0]) == 0;
}

/* The state is written just when it has changed. **Returns** the kind of what is sent, or 0. */
static int
apply_output(void)
{
    struct formation_message decoded;
    struct wire_writer out = {0};
    EXPECT_IS(node.out.persist, !is_same(&node.disk, &node.machine.state));
    node.disk = node.machine.state;
    if (node.out.to == FORMATION_TO_NOBODY)
        return 0;
    formation_encode(&out, &node.out.message);
    EXPECT(formation_decode(bytes_borrow(out.data, out.count), &decoded));
    EXPECT(is_same(&decoded, &node.out.message));
    wire_writer_deinit(&out);
    return (int)decoded.kind;
}

static int
tick(uint64_t after_ns)
{
    formation_tick(&node.machine, &node.view, node.now_ns += after_ns, &node.out);
    EXPECT(node.out.to != FORMATION_TO_SENDER);
    return apply_output();
}

static int
hear(uint32_t from, struct formation_message message)
{
    const struct skein_public_key id = id_of(from);
    formation_step(&node.machine, &node.view, &id, &message, node.now_ns, &node.out);
    return apply_output();
}

#define HEAR(from, ...) hear(from, (struct formation_message){__VA_ARGS__})

HOST_SCENARIO(acceptor)
{
    const struct formation_message *answer = &node.out.message;
    start(3, 3, 0);
    for (int again = 0; again < 2; again++) {
        EXPECT_IS(HEAR(1, FORMATION_PREPARE, 5), FORMATION_PROMISE);
        EXPECT(answer->ballot == 5 && !answer->accepted_ballot &&
               node.out.to == FORMATION_TO_SENDER);
    }
    EXPECT(HEAR(2, FORMATION_PREPARE, 4) == FORMATION_REJECT && answer->ballot == 5);
    EXPECT_IS(HEAR(2, FORMATION_ACCEPT, 4, 0, value(1)), FORMATION_REJECT);
    for (int again = 0; again < 2; again++)
        EXPECT(HEAR(1, FORMATION_ACCEPT, 5, 0, value(2)) == FORMATION_ACCEPTED &&
               answer->ballot == 5);
    EXPECT_IS(HEAR(2, FORMATION_PREPARE, 6), FORMATION_PROMISE);
    EXPECT(answer->ballot == 6 && answer->accepted_ballot == 5 && answer->founders.id == 2);
    EXPECT_IS(HEAR(2, FORMATION_ASK), 0);
    EXPECT_IS(tick(900 * MS_NS), 0); /* the other proposer gets its time */
    EXPECT(HEAR(2, FORMATION_DECIDED, 0, 0, value(2)) == 0 && formation_is_decided(&node.machine));
    for (int kind = FORMATION_PREPARE; kind <= FORMATION_DECIDED; kind++) {
        bool asks = kind == FORMATION_PREPARE || kind == FORMATION_ACCEPT || kind == FORMATION_ASK;
        EXPECT_IS(HEAR(1, kind, 9, 0, value(3)), asks ? FORMATION_DECIDED : 0);
        EXPECT(node.disk.founders.id == 2 && (!asks || answer->founders.id == 2));
    }
    EXPECT_IS(tick(10 * SECOND_NS), 0);

    /* After the highest ballot it cannot propose, and must not use a lower one. */
    start(3, 3, 0);
    EXPECT_IS(HEAR(1, FORMATION_PREPARE, UINT64_MAX), FORMATION_PROMISE);
    EXPECT(tick(10 * SECOND_NS) == 0 && tick(500 * MS_NS) == 0);

    /* A node that expects nothing only learns. */
    start(0, 3, 0);
    EXPECT(tick(0) == 0 && HEAR(1, FORMATION_PREPARE, 5) == 0);
    EXPECT(HEAR(2, FORMATION_DECIDED, 0, 0, value(2)) == 0 && node.disk.founders.id == 2);
    formation_deinit(&node.machine);
}

HOST_SCENARIO(proposer)
{
    const struct formation_message *sent = &node.out.message;
    start(3, 5, 0);
    node.view.changed_ns = node.now_ns;
    EXPECT(tick(1400 * MS_NS) == 0 && tick(100 * MS_NS) == FORMATION_PREPARE);
    uint64_t first = sent->ballot;
    EXPECT(node.disk.ballot == first && node.out.to == FORMATION_TO_ALL);
    EXPECT_IS(tick(100 * MS_NS), 0);
    EXPECT(tick(100 * MS_NS) == FORMATION_PREPARE && sent->ballot == first);
    EXPECT(tick(100 * MS_NS) == 0 && HEAR(3, FORMATION_PROMISE, first) == 0);
    EXPECT(tick(3 * SECOND_NS) == FORMATION_PREPARE && sent->ballot > first);
    EXPECT_IS(HEAR(1, FORMATION_REJECT, BALLOT(7) + 255), 0);
    EXPECT(tick(6 * SECOND_NS) == FORMATION_PREPARE && sent->ballot >> 40 == 8);

    /* Only answers to this request count, each once. The newest accepted value goes on. */
    uint64_t ballot = sent->ballot;
    EXPECT(HEAR(3, FORMATION_PROMISE, first) == 0 && HEAR(4, FORMATION_ACCEPTED, ballot) == 0);
    for (int again = 0; again < 2; again++)
        EXPECT_IS(HEAR(1, FORMATION_PROMISE, ballot, 6, value(6)), 0);
    EXPECT_IS(HEAR(2, FORMATION_PROMISE, ballot, 5, value(5)), FORMATION_ACCEPT);
    EXPECT(sent->founders.id == 6 && node.disk.accepted_ballot == ballot);
    EXPECT(HEAR(3, FORMATION_PROMISE, ballot) == 0 && HEAR(1, FORMATION_ACCEPTED, ballot) == 0);
    EXPECT(tick(200 * MS_NS) == FORMATION_ACCEPT && sent->founders.id == 6);

    /* Its own accepted value counts too, and a higher ballot ends its attempt. */
    EXPECT_IS(tick(12 * SECOND_NS), FORMATION_PREPARE);
    ballot = sent->ballot;
    EXPECT_IS(HEAR(1, FORMATION_PROMISE, ballot, 7, value(7)), 0);
    EXPECT(HEAR(2, FORMATION_PROMISE, ballot) == FORMATION_ACCEPT && sent->founders.id == 6);
    EXPECT_IS(HEAR(4, FORMATION_PREPARE, ballot + 1), FORMATION_PROMISE);
    EXPECT(HEAR(1, FORMATION_ACCEPTED, ballot) == 0 && HEAR(2, FORMATION_ACCEPTED, ballot) == 0);
    EXPECT_IS(tick(500 * MS_NS), 0);

    /* So does the end of its time, and it never uses a ballot twice, even after a restart. */
    formation_deinit(&node.machine);
    formation_init(&node.machine, &node.candidates[0].id, 3, &node.disk, 1);
    EXPECT(tick(0) == FORMATION_PREPARE && sent->ballot > ballot + 1);
    ballot = sent->ballot;
    node.view.changed_ns = node.now_ns + 3 * SECOND_NS;
    EXPECT(tick(3 * SECOND_NS) == 0 && HEAR(1, FORMATION_PROMISE, ballot) == 0);
    EXPECT_IS(HEAR(2, FORMATION_PROMISE, ballot), 0);
    formation_deinit(&node.machine);
}

/* **Returns** how long it takes until the node proposes a higher ballot. */
static uint64_t
await_ballot(void)
{
    const uint64_t ballot = node.disk.ballot, begun_ns = node.now_ns;
    while (node.disk.ballot == ballot)
        (void)tick(100 * MS_NS);
    return node.now_ns - begun_ns;
}

/* Each round gets more time, whoever began it, until the candidates change. */
HOST_SCENARIO(timeouts)
{
    static const uint64_t least_s[] = {1, 2, 4, 8, 16, 16};
    for (int is_acceptor = 0; is_acceptor < 2; is_acceptor++) {
        for (uint32_t rounds = 1; rounds <= BASE_COUNT_OF(least_s); rounds++) {
            start(3, 3, 0);
            for (uint32_t round = 1; round <= rounds; round++) {
                if (is_acceptor)
                    EXPECT_IS(HEAR(1, FORMATION_PREPARE, BALLOT(round)), FORMATION_PROMISE);
                else
                    (void)await_ballot();
            }
            const uint64_t least_ns = least_s[rounds - 1] * SECOND_NS, waited_ns = await_ballot();
            EXPECT_IN(waited_ns, least_ns, 3 * least_ns);
            node.view.changed_ns = node.now_ns;
            EXPECT(await_ballot() <= 3100 * MS_NS);
        }
    }
    formation_deinit(&node.machine);
}

/* The nodes answer in their order. **Returns** how many each phase needs. */
static uint32_t
found(void)
{
    uint32_t promised = 1, accepted = 1;
    int kind = tick(0);
    uint64_t ballot = node.out.message.ballot;
    while (kind != FORMATION_ACCEPT && kind != FORMATION_DECIDED) {
        EXPECT(promised < node.view.count);
        kind = HEAR(promised++, FORMATION_PROMISE, ballot);
    }
    while (kind != FORMATION_DECIDED) {
        EXPECT(accepted < promised);
        kind = HEAR(accepted++, FORMATION_ACCEPTED, ballot);
    }
    EXPECT(accepted == promised && node.out.to == FORMATION_TO_ALL);
    const struct skein_cluster_founders *founders = &node.disk.founders;
    EXPECT(founders->id != 0 && founders->count == node.machine.expect_count);
    for (uint32_t i = 1; i < founders->count; i++)
        EXPECT(founders->keys[i - 1].bytes[0] < founders->keys[i].bytes[0]);
    return promised;
}

static void
expect_obstacle(const char *word)
{
    const char *obstacle = formation_obstacle(&node.machine, &node.view);
    EXPECT(obstacle && strstr(obstacle, word) && tick(0) == 0);
}

HOST_SCENARIO(quorums)
{
    for (uint32_t expect = 1; expect <= SKEIN_CLUSTER_FOUNDERS_MAX; expect += 2) {
        for (uint32_t count = expect; count <= NODES_MAX; count++) {
            start(expect, count, 0);
            EXPECT_IS(found(), expect > count / 2 ? expect : count / 2 + 1);
        }
    }
    start(3, 4, 4);
    node.view.listed_count = 6;
    EXPECT_IS(found(), 4);
    start(3, 3, 3);
    node.view.listed_count = 6;
    expect_obstacle("listed");
    start(3, 2, 0);
    expect_obstacle("fewer");
    start(3, 3, 0);
    node.candidates[0].witness = node.candidates[1].witness = true;
    expect_obstacle("witnesses");

    /* A zone is worth more than data, and data more than a witness. */
    start(3, 6, 0);
    node.candidates[0].witness = node.candidates[5].witness = true;
    node.candidates[4].zone = 1;
    node.candidates[5].zone = 2;
    (void)found();
    for (uint32_t i = 0; i < 3; i++)
        EXPECT_IS(node.disk.founders.keys[i].bytes[0], id_of(i == 2 ? 1 : 5 - i).bytes[0]);
    formation_deinit(&node.machine);

    for (uint32_t listed = 0; listed <= 8; listed++)
        for (uint32_t silent = 0; silent <= listed; silent++)
            EXPECT_IS(formation_may_miss_cluster(3, listed, listed - silent),
                      listed >= 6 && silent >= 2);
}

HOST_SCENARIO(bad_messages)
{
    struct formation_message decoded;
    uint8_t data[26 + 16 * 32] = {0};
    for (data[0] = 0; data[0] <= FORMATION_DECIDED + 1; data[0]++) {
        for (data[25] = 0; data[25] <= 16; data[25]++) {
            bool has_value = data[0] == FORMATION_ACCEPT || data[0] == FORMATION_DECIDED;
            size_t bytes = 26 + 32u * data[25];
            EXPECT(!formation_decode(bytes_borrow(data, bytes - 1), &decoded));
            EXPECT_IS(formation_decode(bytes_borrow(data, bytes), &decoded),
                      data[0] >= 1 && data[0] <= FORMATION_DECIDED && data[25] < 16 &&
                          has_value == (data[25] > 0));
        }
    }
}

/* ---- recovery ---- */

struct census {
    uint32_t members, voters, witnesses, dead_voters, dead_learners;
    uint32_t spare_data, spare_witnesses, wishing; /* that could become voters, or learners */
};

static struct census
take_census(const struct plan_node *nodes, size_t count)
{
    struct census census = {0};
    for (const struct plan_node *one = nodes; one < nodes + count; one++) {
        const struct placement *place = &one->placement;
        bool is_spare = !place->votes && place->eligible && !one->is_dead;
        census.members += one->is_member;
        census.voters += place->votes;
        census.witnesses += place->votes && place->witness;
        census.dead_voters += one->is_dead && place->votes && !place->witness;
        census.dead_learners += one->is_dead && !place->votes;
        census.spare_data += is_spare && !place->witness;
        census.spare_witnesses += is_spare && place->witness;
        census.wishing += is_spare && !one->is_member && one->wants_data && !place->witness;
    }
    return census;
}

static uint32_t
crowd(const struct plan_node *nodes, size_t count, uint32_t zone)
{
    uint32_t sum = 0;
    for (size_t i = 0; i < count; i++)
        sum += nodes[i].placement.votes && !nodes[i].is_dead && nodes[i].placement.zone == zone;
    return sum;
}

/* A new voter is from the emptiest zone that has a full member, and there a learner if it can be.
 */
static void
check_choice(const struct plan_node *nodes, size_t count, const struct plan_node *chosen)
{
    uint32_t least = crowd(nodes, count, chosen->placement.zone);
    EXPECT(chosen->placement.eligible && !chosen->placement.votes && !chosen->is_dead);
    for (const struct plan_node *one = nodes; one < nodes + count; one++) {
        if (one->placement.votes || !one->placement.eligible || one->is_dead ||
            one->placement.witness)
            continue;
        uint32_t other = crowd(nodes, count, one->placement.zone);
        EXPECT(other > least || (other == least && !chosen->placement.witness &&
                                 chosen->placement.has_data >= one->placement.has_data));
    }
}

/* **Returns** false if nothing is left to do. */
static bool
follow_plan(struct plan_node *nodes, size_t count, uint32_t wanted)
{
    const struct plan plan = plan_next(nodes, count, wanted);
    const struct census before = take_census(nodes, count);
    struct plan_node *old = &nodes[plan.old], *new = &nodes[plan.new];
    EXPECT(plan.old < count && plan.new < count);
    if (plan.action == PLAN_REPLACE || plan.action == PLAN_ADD_VOTER) {
        if (plan.action == PLAN_REPLACE && new->placement.witness) /* it goes before full spares */
            EXPECT(new->placement.eligible && !new->placement.votes && !new->is_dead);
        else
            check_choice(nodes, count, new);
        EXPECT(plan.action == PLAN_REPLACE ? old->placement.witness >= new->placement.witness
                                           : before.voters < wanted);
        EXPECT(plan.action == PLAN_REPLACE || !new->placement.witness ||
               2 * (before.witnesses + 1) < wanted);
        new->is_member = new->placement.votes = true;
    }
    if (plan.action == PLAN_REMOVE && old->placement.votes)
        EXPECT(before.voters > wanted &&
               (old->placement.witness || 2 * before.witnesses < before.voters - 1));
    if (plan.action == PLAN_REMOVE || plan.action == PLAN_REPLACE) {
        EXPECT(old->is_dead);
        *old = (struct plan_node){0};
    }
    if (plan.action == PLAN_ADD_LEARNER) {
        EXPECT(new->wants_data && !new->is_member &&
               !new->placement.witness &&new->placement.eligible);
        EXPECT(before.members < 14);
        new->is_member = new->placement.has_data = true;
    }
    return plan.action != PLAN_NOTHING;
}

HOST_SCENARIO(plans)
{
    for (int round = 0; round < 1000; round++) {
        struct plan_node nodes[20] = {0};
        size_t count = 1 + skein_random() % 20, member_count = 1 + skein_random() % 15, steps = 0;
        uint32_t wanted = 1 + (uint32_t)(skein_random() % 5);
        for (size_t i = 0; i < count; i++) {
            bool is_member = i < member_count, votes = is_member && i < 6 && skein_random() % 4;
            bool witness = (votes || !is_member) && skein_random() % 4 == 0;
            nodes[i] = (struct plan_node){{(uint32_t)(skein_random() % 3), witness, votes,
                                           skein_random() % 4 != 0, is_member},
                                          is_member,
                                          is_member && i < 6 && skein_random() % 4 == 0,
                                          skein_random() % 2};
        }
        while (follow_plan(nodes, count, wanted))
            EXPECT(++steps <= 2 * count);
        const struct census end = take_census(nodes, count);
        EXPECT(end.dead_learners == 0 && (end.wishing == 0 || end.members >= 14));
        EXPECT(end.spare_data == 0 || (end.voters >= wanted && end.dead_voters == 0));
        EXPECT(end.voters >= wanted || !end.spare_witnesses || 2 * (end.witnesses + 1) >= wanted);
        EXPECT(end.voters <= wanted || !end.dead_voters || 2 * end.witnesses >= end.voters - 1);
    }
}

static enum detector_verdict
judge(struct detector *detector, uint64_t term, uint32_t number, uint64_t link_silence_ns,
      bool must_poll)
{
    return detector_verdict(detector, detector_sighting(detector, term, number), link_silence_ns,
                            must_poll, skein_now_ns());
}

/* A node is gone when every sign of life is old, and a new leader starts counting again. */
HOST_SCENARIO(silence)
{
    static struct detector detector;
    detector = (struct detector){.policy_ns = 20 * SECOND_NS, .replace_after_ns = 10 * SECOND_NS};
    for (uint64_t term = 1; term <= 2; term++) {
        for (uint64_t s = 0; s <= 12; s++, sleep_ns(SECOND_NS)) {
            enum detector_verdict silent = s < 10 ? DETECTOR_SILENT : DETECTOR_GONE;
            EXPECT_IS(judge(&detector, term, 1, UINT64_MAX, false),
                      s < 3 ? DETECTOR_UNKNOWN : silent);
            EXPECT_IS(judge(&detector, term, 2, s * SECOND_NS, false),
                      s < 3 ? DETECTOR_UP : silent);
            EXPECT_IS(judge(&detector, term, 3, 0, true),
                      s < 3 ? DETECTOR_UNKNOWN : DETECTOR_SILENT);
            detector_sighting(&detector, term, 4)->polled_ns = skein_now_ns();
            EXPECT_IS(judge(&detector, term, 4, UINT64_MAX, true), DETECTOR_UP);
        }
    }

    /* In a full table, the node that has not polled for longest gives way. */
    for (uint32_t i = 1; i <= SKEIN_PARTITION_NODES_MAX + 1; i++)
        detector_sighting(&detector, 3, i)->polled_ns = i == 7 ? 1 : 1 + i;
    EXPECT_IS(detector.count, SKEIN_PARTITION_NODES_MAX);
    for (uint32_t i = 0; i < detector.count; i++)
        EXPECT(detector.sightings[i].node != 7);
}
