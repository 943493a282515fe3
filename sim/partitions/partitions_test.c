/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: what an operator does to a partitioned cluster works, and without faults it is quick and
 * pauses no key for long. Each test is a script that runs on node 1 of a simulated cluster. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/operator.h"
#include "replica/membership/member_change.h"
#include "sim/world/disk.h"
#include "sim/partitions/partitions.h"
#include "sim/user/user.h"

#define ROOT_COUNT 3u
#define NODE_COUNT 6u
#define PARTITIONS_MAX 32u
#define EXPECT(condition) expect(condition, #condition, __LINE__)

enum damage { DAMAGE_NONE, DAMAGE_WIPE, DAMAGE_CORRUPT };

/* Outside the machines, which all read it. */
static struct {
    struct skein_sim *sim;
    void (*script)(void);
    struct skein_partition_policy policy;
    bool done;
    struct {
        bool wanted, running;
        enum damage damage;
    } nodes[NODE_COUNT + 1];
    /* For whichever node leads the root. */
    uint32_t to_remove;
    int removal_status;
    char removal_why[512];
    /* These belong to node 1. */
    struct skein_partitions *node;
    struct skein_partition_info all[PARTITIONS_MAX];
    struct skein_partitions_status status;
    uint64_t counts[SIM_COUNTER_COUNT], write_ns_max;
    char why[512];
} t;

static void
expect(bool holds, const char *what, int line)
{
    if (holds)
        return;
    skein_sim_fail(t.sim, "line %d: %s (%.150s)", line, what, t.why);
    (void)!skein_sleep(SKEIN_NEVER);
}

static uint64_t
soon(void)
{
    return skein_deadline_in(10 * SIM_SECOND);
}

static void
pause_ms(uint64_t ms)
{
    (void)!skein_sleep(skein_deadline_in(ms * SIM_MS));
}

static void
set_running(uint32_t number, bool wanted)
{
    t.nodes[number].wanted = wanted;
    while (t.nodes[number].running != wanted)
        pause_ms(10);
}

/* Also checks that no earlier write was lost. */
static void
increment_all(void)
{
    for (uint8_t key = 0; key < SIM_COUNTER_COUNT; key++) {
        uint64_t value = 0, begun_ns = skein_now_ns();
        EXPECT(skein_partitions_write(t.node, &key, 1, &key, 1, &value, 8, soon()) == 8);
        EXPECT(value == ++t.counts[key]);
        if (skein_now_ns() - begun_ns > t.write_ns_max)
            t.write_ns_max = skein_now_ns() - begun_ns;
    }
}

/* Writes until the map has settled on @node_count nodes. **Returns** how long that took. */
static uint64_t
settle(uint32_t node_count)
{
    uint64_t begun_ns = skein_now_ns(), epoch;
    do {
        epoch = t.status.epoch;
        increment_all();
        EXPECT(skein_partitions_list(t.node, &t.status, t.all, PARTITIONS_MAX, soon()) == 0);
    } while (!t.status.settled || t.status.node_count != node_count || t.status.epoch != epoch);
    return skein_now_ns() - begun_ns;
}

static uint32_t
holds(uint32_t number)
{
    return partition_map_holds(partition_api_shard(t.node)->map, number);
}

static void
drain(uint32_t number)
{
    EXPECT(skein_partitions_set_use(t.node, number, SKEIN_PARTITION_DRAIN, soon(), t.why) == 0);
}

static uint64_t
grow(void)
{
    (void)settle(ROOT_COUNT);
    t.write_ns_max = 0;
    for (uint32_t number = ROOT_COUNT + 1; number <= NODE_COUNT; number++)
        t.nodes[number].wanted = true;
    return settle(NODE_COUNT);
}

/* The replicas in @state, on all nodes that answer. */
static uint32_t
count_replicas(enum holding_state state)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    struct partition_map *map = partition_map_ref(shard->map);
    struct holdings holdings;
    uint32_t count = 0;
    holdings_gather(shard, map, HOLDINGS_ALL, &holdings);
    for (size_t i = 0; i < holdings.count; i++)
        count += holdings.list[i].state == state && !holdings.list[i].is_root;
    holdings_deinit(&holdings);
    partition_map_unref(map);
    return count;
}

static void
await_verdicts(void)
{
    while (count_replicas(HOLDING_UNLISTED) > 0)
        pause_ms(100);
}

/* ---- the machines ---- */

static void
try_to_remove(struct skein_partitions *node)
{
    struct replica *root = partition_api_shard(node)->host->options.root;
    struct replica_change change = {REPLICA_REMOVE, {{.node = t.to_remove}}, 1};
    uint64_t id;
    if (!t.to_remove || !root || !replica_leads(root))
        return;
    t.removal_status = replica_change_begin(root, &change, &id, t.removal_why);
    t.to_remove = 0;
}

static void
script_main(void *arg)
{
    t.script();
    t.done = true;
}

static void
before_restart(struct user_node *node)
{
    enum damage *damage = &t.nodes[node->number].damage;
    if (*damage == DAMAGE_WIPE)
        sim_disk_wipe(node->host->disk);
    if (*damage == DAMAGE_CORRUPT)
        sim_partitions_corrupt(node->host->disk);
    *damage = DAMAGE_NONE;
    node->host->shard_count = node->host->shard_count % 3 + 1;
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct skein_partitions *node;
    struct skein_scope scope;
    t.sim = sim;
    sim->before_restart = before_restart;
    while (!t.nodes[number].wanted)
        pause_ms(10);
    EXPECT(sim_partitions_open(&node, number, ROOT_COUNT,
                               (struct skein_partitions_options){.policy = t.policy}) == 0);
    t.nodes[number].running = true;
    skein_scope_init(&scope);
    if (number == 1) {
        t.node = node;
        EXPECT(skein_spawn(&scope, "script", script_main, NULL, SKEIN_STACK_LARGE) == 0);
    }
    for (; t.nodes[number].wanted; pause_ms(10)) {
        int rc = skein_partitions_failure(node, t.why);
        EXPECT(rc == 0 || rc == -SKEIN_EREMOVED);
        try_to_remove(node);
    }
    skein_partitions_stop(node, soon());
    t.nodes[number].running = false;
    return 0;
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (!t.done)
        pause_ms(100);
    return 0;
}

static void
run(void (*script)(void), struct skein_partition_policy policy)
{
    struct skein_sim_options options = {.seed = 1,
                                        .node_count = NODE_COUNT,
                                        .shard_count = 2,
                                        .node_main = node_main,
                                        .workload_main = workload_main,
                                        .time_ns_max = 120 * SIM_SECOND};
    struct skein_sim_result result;
    memset(&t, 0, sizeof t);
    t.script = script;
    t.policy = policy;
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        t.nodes[number].wanted = true;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
}

/* ---- scripts ---- */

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
    EXPECT(grow_ns < 10 * SIM_SECOND && shrink_ns < 10 * SIM_SECOND);
    EXPECT(t.write_ns_max < 250 * SIM_MS);
    await_verdicts();
    EXPECT(count_replicas(HOLDING_QUARANTINED) == 0);
    EXPECT(count_replicas(HOLDING_CURRENT) == t.status.partition_count * t.policy.replica_count);
}

static void
growing_and_shrinking_is_quick_and_pauses_briefly(void **state)
{
    run(grow_and_shrink, (struct skein_partition_policy){.replica_count = 3});
}

static void
also_when_the_only_replica_moves(void **state)
{
    run(grow_and_shrink, (struct skein_partition_policy){.replica_count = 1});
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

static void
transact_while_growing(void)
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
a_transaction_is_applied_once_or_not_at_all(void **state)
{
    run(transact_while_growing,
        (struct skein_partition_policy){.replica_count = 3, .partition_count = 3});
}

static int
remove_member(uint32_t number)
{
    for (t.to_remove = number; t.to_remove;)
        pause_ms(10);
    return t.removal_status;
}

static void
remove_after_draining(void)
{
    (void)settle(ROOT_COUNT);
    EXPECT(remove_member(3) == -SKEIN_EREFUSED && strstr(t.removal_why, "drain"));
    drain(3);
    (void)settle(ROOT_COUNT);
    EXPECT(remove_member(3) == 0);
}

static void
a_member_is_not_removed_while_a_partition_needs_it(void **state)
{
    run(remove_after_draining, (struct skein_partition_policy){.replica_count = 2});
}

/* With node 3 stopped, every write needs node 2's new replicas. */
static void
lose_data_on_one_node(void)
{
    (void)settle(ROOT_COUNT);
    for (enum damage damage = DAMAGE_WIPE; damage <= DAMAGE_CORRUPT; damage++) {
        t.nodes[2].damage = damage;
        set_running(2, false);
        EXPECT(partition_can_stop(partition_api_shard(t.node), 3, t.why) < 0);
        set_running(2, true);
        while (partition_can_stop(partition_api_shard(t.node), 3, t.why) < 0)
            pause_ms(10);
        set_running(3, false);
        pause_ms(100);
        increment_all();
        set_running(3, true);
        while (partition_can_stop(partition_api_shard(t.node), 2, t.why) < 0)
            pause_ms(10);
    }
}

static void
an_emptied_or_corrupt_node_gets_its_replicas_back(void **state)
{
    run(lose_data_on_one_node, (struct skein_partition_policy){.partition_count = 4});
}

static void
restart_in_turn(void)
{
    (void)settle(ROOT_COUNT);
    for (uint32_t round = 0; round < 4; round++) {
        set_running(2 + round % 2, false);
        pause_ms(100);
        increment_all();
        set_running(2 + round % 2, true);
    }
}

static void
a_directory_opens_under_another_shard_count(void **state)
{
    run(restart_in_turn, (struct skein_partition_policy){.partition_count = 4});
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
    pause_ms(500);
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
    pause_ms(2000);
    (void)settle(NODE_COUNT);
    for (uint32_t i = 0; i < t.status.partition_count; i++)
        EXPECT(t.all[i].voter_count == t.policy.replica_count);
    /* Their replicas may have writes that the recoveries lack. */
    await_verdicts();
    EXPECT(count_replicas(HOLDING_QUARANTINED) >= recovered);
}

static void
a_partition_recovers_from_its_last_replica(void **state)
{
    run(lose_three_nodes, (struct skein_partition_policy){.replica_count = 3});
}

static void
or_empty_if_none_is_left(void **state)
{
    run(lose_three_nodes, (struct skein_partition_policy){.replica_count = 1});
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(growing_and_shrinking_is_quick_and_pauses_briefly),
        cmocka_unit_test(also_when_the_only_replica_moves),
        cmocka_unit_test(a_transaction_is_applied_once_or_not_at_all),
        cmocka_unit_test(a_member_is_not_removed_while_a_partition_needs_it),
        cmocka_unit_test(an_emptied_or_corrupt_node_gets_its_replicas_back),
        cmocka_unit_test(a_directory_opens_under_another_shard_count),
        cmocka_unit_test(a_partition_recovers_from_its_last_replica),
        cmocka_unit_test(or_empty_if_none_is_left)};
    return cmocka_run_group_tests_name("simulated partitions", tests, NULL, NULL);
}
