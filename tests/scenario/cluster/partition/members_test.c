/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a member of the root is removed only if its partitions keep their majorities, and then
 * leaves the map. A map status calls the cluster settled only if nothing is about to change. */
#include "replica/control.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"
#include "tests/scenario/fixture/partitions.h"

/* What lies past the count of a change must not matter. */
static const struct replica_change removal = {REPLICA_REMOVE, {{.node = 3}, {.node = 4}}, 1};
static struct replica_change asked;

static uint32_t
root_leader(void)
{
    for (uint32_t turn = 0;; turn++, sleep_ms(10)) {
        uint32_t number = 1 + turn % ROOT_COUNT;
        if (t.nodes[number].handle && replica_leads(partitions_of(number)->options.root))
            return number;
    }
}

static void
check_change(struct skein_partitions *node)
{
    t.result = partition_check_members(partition_api_shard(node), &asked, t.why);
}

static int
check(struct replica_change change)
{
    asked = change;
    return run_on(root_leader(), check_change);
}

static void
set_empty(uint32_t number, bool is_empty)
{
    atomic_store(&partitions_of(number)->has_lost_files, is_empty);
}

/* Each of five nodes has a vote in the only partition. */
PARTITION_SCENARIO(check_removals, {5, .partition_count = 1}, SKEIN_PARTITION_RANGES)
{
    set_running(4, true);
    set_running(5, true);
    (void)settle(5);
    await_leaders();
    EXPECT(t.all[0].voter_count == 5 && check(removal) == 0);
    EXPECT_ERROR(check((struct replica_change){REPLICA_REMOVE, {{.node = 4}}, 1}), -SKEIN_EINVALID,
                 "is a data node");

    /* One empty replica leaves a majority, also with a voter that merely lags. */
    set_empty(4, true);
    EXPECT(check(removal) == 0);
    leave_fibers(5, 1);
    EXPECT(check(removal) == 0);
    leave_fibers(5, FIBERS_PLENTY);

    set_empty(5, true);
    EXPECT_REFUSED(check(removal), "without node 3, partition 1 would lack a majority");
    EXPECT(check((struct replica_change){
               REPLICA_SET, {{.node = 1}, {.node = 2}, {.node = 3}}, 3}) == 0);
    EXPECT_REFUSED(
        check((struct replica_change){REPLICA_SET, {{.node = 1}, {.node = 2}, {.node = 3}}, 2}),
        "without node 3");

    /* A node that has stopped a moment ago may come back empty. */
    set_empty(4, false);
    set_empty(5, false);
    t.nodes[4].wanted = false;
    set_running(5, false);
    set_running(4, false);
    EXPECT_REFUSED(check(removal), "does not answer");
}

static void
begin_removal(struct skein_partitions *node)
{
    uint64_t id;
    t.result =
        replica_change_begin(partition_api_shard(node)->host->options.root, &removal, &id, t.why);
}

static bool has_rebalanced;

static void
note_rebalancing(void *owner, struct partition_shard *shard)
{
    const struct partition_node *node = partition_map_node(shard->map, 3);
    has_rebalanced |= node && node->flags == PARTITION_NODE_GONE && shard->map->rebalancing;
}

/* Two of three voters are a majority, and the policy asks only for a copy on every node. A leader
 * that is to be removed only hands over. */
PARTITION_SCENARIO(remove_a_holder, {0}, SKEIN_PARTITION_RANGES)
{
    (void)settle(ROOT_COUNT);
    has_rebalanced = false;
    own_hooks(1)->on_map = note_rebalancing;
    t.nodes[3].may_fail = true;
    for (uint32_t leader = 3; leader == 3; sleep_ms(200))
        EXPECT(run_on(leader = root_leader(), begin_removal) == 0);
    for (uint64_t begun_ns = skein_now_ns();
         partition_map_node(partition_api_shard(t.node)->map, 3); sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 10000);
    EXPECT(has_rebalanced);
}

static void
change_and_wait(struct partition_shard *shard, struct replica_change change)
{
    struct replica_change_status status;
    uint64_t id;
    EXPECT(replica_change_begin(shard->host->options.root, &change, &id, t.why) == 0);
    do {
        sleep_ms(1);
        replica_change_status(shard->host->options.root, &status);
    } while (status.state == REPLICA_CHANGE_RUNNING);
    EXPECT(status.state == REPLICA_CHANGE_DONE);
}

static void
swap_votes(struct skein_partitions *node)
{
    struct partition_shard *shard = partition_api_shard(node);
    uint32_t first = 1 + shard->node % ROOT_COUNT, second = 1 + first % ROOT_COUNT;
    const struct replica_change demotion = {REPLICA_DEMOTE, {{.node = second}}, 1};
    const struct partition_order order = {PARTITION_ORDER_DRAIN, .peer.node = second};
    for (uint32_t round = 0; round < 2; round++) {
        change_and_wait(
            shard, (struct replica_change){REPLICA_DEMOTE, {{.node = first}}, 1, .force = true});
        EXPECT_REFUSED(partition_check_members(shard, &demotion, t.why), "no other node can take");
        change_and_wait(
            shard, (struct replica_change){REPLICA_PROMOTE, {{.node = first}}, 1, .force = true});
        EXPECT_IS(round == 0 ? partition_check_members(shard, &demotion, t.why)
                             : partition_order(shard, &order, soon(), t.why),
                  0);
    }
}

PARTITION_SCENARIO(next_command_sees_the_new_members, {2, .partition_count = 3})
{
    (void)settle(ROOT_COUNT);
    (void)run_on(root_leader(), swap_votes);
}

/* ---- a drain beside a change of members ---- */

static struct {
    enum replica_change_kind kind;
    uint32_t changed, drained;
} race;

/* Four nodes hold three replicas of each partition, so either follower can go, but not both. */
static uint32_t
prepare_race(enum replica_change_kind kind)
{
    set_running(4, true);
    (void)settle(4);
    await_leaders();
    uint32_t leader = root_leader();
    race.kind = kind;
    race.changed = leader == 3 ? 2 : 3;
    race.drained = 1 + 2 + 3 - leader - race.changed;
    return leader;
}

static void
order_drain(struct skein_partitions *node)
{
    const struct partition_order order = {PARTITION_ORDER_DRAIN, .peer.node = race.drained};
    t.result = partition_order(partition_api_shard(node), &order, soon(), t.why);
}

static bool
never_agrees(void *arg, uint32_t node)
{
    return false;
}

static int
begin_change(struct skein_partitions *node)
{
    struct partition_shard *shard = partition_api_shard(node);
    const struct replica_change change = {race.kind, {{.node = race.changed}}, 1};
    uint64_t id;
    replica_ask_before_removal(shard->host->options.root, never_agrees, NULL);
    /* The check of a removal suspends, during which the drain would commit. */
    int rc = race.kind == REPLICA_DEMOTE ? partition_check_members(shard, &change, t.why) : 0;
    return rc < 0 ? rc : replica_change_begin(shard->host->options.root, &change, &id, t.why);
}

static void
begin_slow_change(struct skein_partitions *node)
{
    EXPECT_IS(begin_change(node), 0);
}

PARTITION_SCENARIO(drain_counts_a_running_removal, {3, .partition_count = 4})
{
    (void)run_on(prepare_race(REPLICA_REMOVE), begin_slow_change);
    for (uint32_t number = 1; number <= 4; number++)
        EXPECT_REFUSED(run_on(number, order_drain), "after the current change of members");

    /* The node that is leaving anyway may be drained, also through a follower. */
    uint32_t follower = race.drained;
    race.drained = race.changed;
    EXPECT_IS(run_on(follower, order_drain), 0);
}

static void
drain_main(void *node)
{
    order_drain(node);
}

/* The change begins when the drain is in the leader's log, but is not yet committed. */
static void
change_during_drain(struct skein_partitions *node)
{
    const struct replica *root = partition_api_shard(node)->host->options.root;
    uint64_t index = control_figures(root).applied_index + 1;
    struct skein_scope scope;
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "drain", drain_main, node, SKEIN_STACK_LARGE), 0);
    while (!control_entry(root, index))
        EXPECT_IS(skein_sleep(skein_deadline_in(1000)), 0);
    EXPECT(control_figures(root).applied_index < index);
    EXPECT_REFUSED(begin_change(node), "add a node or lower --replicas first");
    skein_scope_join(&scope);
}

PARTITION_SCENARIO(demotion_counts_an_uncommitted_drain, {3, .partition_count = 4})
{
    EXPECT_IS(run_on(prepare_race(REPLICA_DEMOTE), change_during_drain), 0);
}

PARTITION_SCENARIO(removal_counts_an_uncommitted_drain, {3, .partition_count = 4})
{
    EXPECT_IS(run_on(prepare_race(REPLICA_REMOVE), change_during_drain), 0);
}

/* ---- map status ---- */

static bool
looks_settled(unsigned flags)
{
    struct partition_map_status map_status;
    partition_map_status(partition_api_shard(t.node),
                         flags | PARTITION_ASK_LEADERS | PARTITION_ASK_REPLICAS, &map_status);
    bool is_settled = map_status.settled;
    partition_map_status_deinit(&map_status);
    return is_settled;
}

PARTITION_SCENARIO(survey_the_future, {3})
{
    set_running(4, true);
    (void)settle(4);
    await_leaders();

    /* A member that has not described itself yet will get its share. */
    EXPECT(!looks_settled(PARTITION_ASK_ROOT));
    for (uint32_t number = 1; number <= 4; number++)
        snprintf(partitions_of(number)->options.self.client, REPLICA_PLACE_BYTES, "10.0.0.%u:6379",
                 number);
    sleep_ms(3000);
    (void)settle(4);
    EXPECT(looks_settled(PARTITION_ASK_ROOT));

    /* A partition that lacks a replica is about to get one, if a node is there to take it. */
    struct partition_map *map = partition_api_shard(t.node)->map;
    map->policy.replica_count++;
    EXPECT(!looks_settled(0));
    partition_map_node(map, 4)->flags = PARTITION_NODE_DRAINING;
    EXPECT(looks_settled(0));
    partition_map_node(map, 4)->flags = 0;
    map->policy.replica_count--;
}
