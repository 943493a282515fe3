/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: what an operator does to a partitioned cluster works, and without faults it is quick and
 * pauses no key for long. */
#include "replica/replica.h"
#include "replica/status.h"
#include "tests/scenario/fixture/partitions.h"
#include "sim/world/net/net.h"

static uint64_t
grow(void)
{
    (void)settle(ROOT_COUNT);
    t.write_ns_max = 0;
    for (uint32_t number = ROOT_COUNT + 1; number <= NODE_COUNT; number++)
        t.nodes[number].wanted = true;
    return settle(NODE_COUNT);
}

/* An election would take at least 500 ms. */
static void
grow_and_shrink(void)
{
    uint64_t grow_ns = grow();
    for (uint32_t number = 1; number <= NODE_COUNT; number++)
        EXPECT(holds(number) >= 4 && holds(number) <= 6);
    for (uint32_t number = ROOT_COUNT + 1; number <= NODE_COUNT; number++)
        drain(number);
    uint64_t shrink_ns = settle(NODE_COUNT);
    EXPECT(holds(1) + holds(2) + holds(3) == t.status.partition_count * t.policy.replica_count);
    EXPECT(grow_ns < 10 * SECOND_NS && shrink_ns < 10 * SECOND_NS);
    snprintf(t.why, sizeof t.why, "a write took %u ms", (unsigned)(t.write_ns_max / MS_NS));
    EXPECT(t.write_ns_max < 250 * MS_NS);
    await_verdicts();
    EXPECT(count_replicas(REPLICA_REPORT_QUARANTINED) == 0);
    EXPECT(count_replicas(REPLICA_REPORT_CURRENT) ==
           t.status.partition_count * t.policy.replica_count);
}

/* Increments every counter, and returns what the first was before. With @arg it gives up. */
static int
increment_together(struct skein_transaction *transaction, void *arg)
{
    uint64_t first = 0;
    int rc = (int)skein_transaction_read(transaction, &(uint8_t){0}, 1, &first, sizeof first);
    for (uint8_t key = 0; key < SIM_COUNTER_COUNT && rc >= 0; key++)
        rc = skein_transaction_write(transaction, &key, 1);
    return rc < 0 ? rc : arg ? -SKEIN_EAGAIN : (int)first;
}

static int
use_no_key(struct skein_transaction *transaction, void *arg)
{
    EXPECT(skein_transaction_write(transaction, &(uint8_t){0}, 1) == 0);
    EXPECT(skein_transaction_write(transaction, "none", 4) == -SKEIN_EINVALID);
    return 0;
}

PARTITION_SCENARIO(transact_while_growing, {.replica_count = 3, .partition_count = 3})
{
    uint64_t session;
    settle(ROOT_COUNT);
    EXPECT(skein_partitions_session_open(t.node, 60000, &session, soon()) == 0);
    int before = (int)t.counts[0];
    for (uint8_t key = 0; key < SIM_COUNTER_COUNT; key++)
        t.counts[key] += 2;
    EXPECT(skein_partitions_transact(t.node, use_no_key, NULL, soon()) == -SKEIN_EINVALID);
    EXPECT(skein_partitions_transact(t.node, increment_together, &t, soon()) == -SKEIN_EAGAIN);
    EXPECT(skein_partitions_transact_once(t.node, session, 0, increment_together, NULL, soon()) ==
           -SKEIN_EINVALID);
    EXPECT(skein_partitions_transact_once(t.node, session, 1, increment_together, NULL, soon()) ==
           before);
    EXPECT(skein_partitions_transact(t.node, increment_together, NULL, soon()) == before + 1);
    grow();
    EXPECT(skein_partitions_transact_once(t.node, session, 1, increment_together, NULL, soon()) ==
           before);
    EXPECT(skein_partitions_transact_once(t.node, session + 1, 1, increment_together, NULL,
                                          soon()) == -SKEIN_ESESSION);
    increment_all();
}

static void
try_to_remove(struct skein_partitions *node)
{
    struct replica *root = partition_api_shard(node)->host->options.root;
    struct replica_change change = {REPLICA_REMOVE, {{.node = 3}}, 1};
    uint64_t id;
    t.result = replica_leads(root) ? replica_change_begin(root, &change, &id, t.why) : 1;
}

/* Removes node 3, on whichever node leads the root. */
static int
remove_member(void)
{
    for (uint32_t turn = 0; run_on(1 + turn % ROOT_COUNT, try_to_remove) == 1; turn++)
        continue;
    return t.result;
}

PARTITION_SCENARIO(remove_after_draining, {.replica_count = 2})
{
    (void)settle(ROOT_COUNT);
    EXPECT(remove_member() == -SKEIN_EREFUSED && strstr(t.why, "drain"));
    drain(3);
    (void)settle(ROOT_COUNT);
    t.nodes[3].may_fail = true;
    EXPECT(remove_member() == 0);
}

static int
try_to_drain(uint32_t number)
{
    return skein_partitions_set_use(t.node, number, SKEIN_PARTITION_DRAIN, soon(), t.why);
}

/* With a copy on every node, three members would seem to survive a failure that loses all data. */
PARTITION_SCENARIO(drain_to_one_copy, {.partition_count = 2})
{
    (void)settle(ROOT_COUNT);
    drain(3);
    EXPECT_REFUSED(try_to_drain(2), "only one node would hold the data");
    EXPECT(try_to_drain(3) == 0);
    (void)settle(ROOT_COUNT);
    t.nodes[3].may_fail = true;
    while (remove_member() == 0 && !t.nodes[3].failure)
        sleep_ms(1000);
    (void)settle(2);
    drain(2);
    (void)settle(2);
    EXPECT(holds(2) == 0);
}

/* With node 3 stopped, every write needs node 2's new replicas. */
PARTITION_SCENARIO(lose_data_on_one_node, {.partition_count = 4})
{
    (void)settle(ROOT_COUNT);
    for (enum damage damage = DAMAGE_WIPE; damage <= DAMAGE_CORRUPT; damage++) {
        t.nodes[2].damage = damage;
        set_running(2, false);
        EXPECT(partition_can_stop(partition_api_shard(t.node), 3, t.why) < 0);
        set_running(2, true);
        while (partition_can_stop(partition_api_shard(t.node), 3, t.why) < 0)
            sleep_ms(10);
        set_running(3, false);
        sleep_ms(100);
        increment_all();
        set_running(3, true);
        while (partition_can_stop(partition_api_shard(t.node), 2, t.why) < 0)
            sleep_ms(10);
    }
}

PARTITION_SCENARIO(restart_in_turn, {.partition_count = 4})
{
    (void)settle(ROOT_COUNT);
    for (uint32_t round = 0; round < 4; round++) {
        set_running(2 + round % 2, false);
        sleep_ms(100);
        increment_all();
        set_running(2 + round % 2, true);
    }
}

static bool
has_lost_majority(const struct skein_partition_info *one, uint32_t *out_survivor)
{
    uint32_t lost = 0;
    *out_survivor = 0;
    for (uint32_t i = 0; i < one->voter_count; i++) {
        lost += one->nodes[i] > ROOT_COUNT;
        *out_survivor = one->nodes[i] > ROOT_COUNT ? *out_survivor : one->nodes[i];
    }
    return 2 * lost >= one->voter_count;
}

static void
lose_three_nodes(void)
{
    uint32_t survivor, recovered = 0;
    (void)grow();
    sleep_ms(500);
    const struct partition_map *map = partition_api_shard(t.node)->map;
    uint32_t owners[SIM_COUNTER_COUNT];
    for (uint8_t key = 0; key < SIM_COUNTER_COUNT; key++) {
        struct partition_bound position = partition_position(map->scheme, &key, 1);
        owners[key] = partition_map_owner(map, &position)->id;
    }
    EXPECT(skein_partitions_recover(t.node, t.all[0].id, t.all[0].nodes[0], soon(), t.why) ==
           -SKEIN_EREFUSED);
    for (uint32_t number = ROOT_COUNT + 1; number <= NODE_COUNT; number++)
        set_running(number, false);
    for (uint32_t i = 0; i < t.status.partition_count; i++) {
        if (!has_lost_majority(&t.all[i], &survivor))
            continue;
        EXPECT(skein_partitions_recover(t.node, t.all[i].id, survivor, soon(), t.why) == 0);
        for (uint8_t key = 0; key < SIM_COUNTER_COUNT && !survivor; key++)
            t.counts[key] = owners[key] == t.all[i].id ? 0 : t.counts[key];
        recovered++;
    }
    EXPECT(recovered > 0);
    increment_all();
    /* The old majorities return, and must neither serve nor disturb. */
    for (uint32_t number = ROOT_COUNT + 1; number <= NODE_COUNT; number++)
        set_running(number, true);
    sleep_ms(2000);
    (void)settle(NODE_COUNT);
    for (uint32_t i = 0; i < t.status.partition_count; i++)
        EXPECT(t.all[i].voter_count == t.policy.replica_count);
    /* Their replicas may have writes that the recoveries lack. */
    await_verdicts();
    EXPECT(count_replicas(REPLICA_REPORT_QUARANTINED) >= recovered);
}

PARTITION_SCENARIO(replace_a_dead_node, {.replica_count = 3, .down_ns = 6 * SECOND_NS})
{
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    (void)settle(4);
    set_running(4, false);
    sleep_ms(t.policy.down_ns / MS_NS - 1500);
    EXPECT(holds(4) > 0);
    for (uint64_t begun_ns = skein_now_ns(); holds(4) > 0; sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 8000);

    /* It gets its share back when it returns. */
    set_running(4, true);
    for (uint64_t begun_ns = skein_now_ns(); holds(4) == 0; sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 5000);
    (void)settle(4);
}

static uint64_t
root_index(void)
{
    uint64_t index = 0;
    for (uint32_t number = 1; number <= ROOT_COUNT; number++) {
        struct replica_status status;
        replica_status(partitions_of(number)->options.root, &status);
        index = status.raft.last_index > index ? status.raft.last_index : index;
    }
    return index;
}

/* As soon as the root's leader has the next map in its log, node 1 loses all calls in flight. */
static void
lose_the_reply(void *arg)
{
    for (uint64_t index = root_index(); root_index() == index;)
        sleep_ms(1);
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        call_on_lost(partition_api_shard(t.node), number);
}

/* An order whose outcome is unknown is neither executed twice nor refused for its own effect. */
PARTITION_SCENARIO(repeat_orders, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct sim_net_options *net = sim_net_options(t.sim->world.net);
    struct skein_scope scope;
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0];
    net->latency_ns_min = net->latency_ns_max = 3 * MS_NS;
    for (int turn = 0; turn < 3; turn++) {
        uint32_t generation = owner_of(0)->generation;
        sleep_ms(500);
        if (turn == 2)
            set_running(9 - holder, false);
        skein_scope_init(&scope);
        EXPECT(skein_spawn(&scope, "loser", lose_the_reply, NULL, SKEIN_STACK_LARGE) == 0);
        EXPECT((turn == 0   ? skein_partitions_split(t.node, id, "\377", 1, soon(), t.why)
                : turn == 1 ? skein_partitions_move(t.node, id, holder, 9 - holder, soon(), t.why)
                            : recover_from(id, 0)) == 0);
        skein_scope_join(&scope);
        if (turn == 2) {
            EXPECT(owner_of(0)->generation == generation + 2);
            return;
        }
        (void)settle(5);
        await_verdicts();
        EXPECT(t.status.partition_count == 2);
    }
}

static void
keep_changing(void *delay_ms)
{
    sleep_ms(*(uint64_t *)delay_ms);
    for (uint64_t until_ns = in_ms(200); skein_now_ns() < until_ns;)
        EXPECT(partition_update(partition_api_shard(t.node), change_nothing, NULL, soon()) == 0);
}

/* An order that has lost the race for the next map is given again. */
PARTITION_SCENARIO(race_for_the_map, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct skein_scope scope;
    uint32_t id = move_to_data_nodes(4);
    for (int recovers = 0; recovers <= 1; recovers++) {
        uint64_t delay_ms = recovers ? 2500 : 0; /* it first waits for the partition's nodes */
        uint32_t generation = owner_of(0)->generation;
        set_running(4, !recovers);
        sleep_ms(6000);
        skein_scope_init(&scope);
        for (int i = 0; i < 6; i++)
            EXPECT(skein_spawn(&scope, "competitor", keep_changing, &delay_ms, SKEIN_STACK_LARGE) ==
                   0);
        sleep_ms(20);
        EXPECT((recovers ? recover_from(id, 0)
                         : skein_partitions_split(t.node, id, "\377", 1, soon(), t.why)) == 0);
        skein_scope_join(&scope);
        if (!recovers)
            (void)settle(4);
        EXPECT(owner_of(0)->generation > generation);
    }
}

/* The new partition gets another node in place of a holder that is down, if there is one. */
static void
split_without_a_holder(bool is_cut_off)
{
    uint32_t id = move_to_data_nodes(6);
    if (is_cut_off)
        isolate(6);
    else
        set_running(6, false);
    sleep_ms(6000);
    EXPECT_REFUSED(skein_partitions_split(t.node, id, "\377", 1, soon(), t.why), "too few nodes");
    EXPECT(skein_partitions_set_use(t.node, 1, SKEIN_PARTITION_USE, soon(), t.why) == 0);
    sleep_ms(3000);
    EXPECT(skein_partitions_split(t.node, id, "\377", 1, soon(), t.why) == 0);
    for (uint64_t begun_ns = skein_now_ns(); list(), t.status.partition_count < 2; sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 10000);
    increment_all();
}

PARTITION_SCENARIO(split_while_a_holder_is_down, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    split_without_a_holder(false);
}

PARTITION_SCENARIO(split_while_a_holder_is_cut_off, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    split_without_a_holder(true);
    heal();
}

PARTITION_SCENARIO(grow_replicated, {.replica_count = 3})
{
    grow_and_shrink();
}

PARTITION_SCENARIO(grow_single, {.replica_count = 1})
{
    grow_and_shrink();
}

PARTITION_SCENARIO(lose_majority, {.replica_count = 3})
{
    lose_three_nodes();
}

PARTITION_SCENARIO(lose_all, {.replica_count = 1})
{
    lose_three_nodes();
}
