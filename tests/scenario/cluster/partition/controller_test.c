/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the root's leader records what nodes say of themselves, rebalances when one arrives or
 * returns, and splits a large partition only while every node is up and has room. */
#include "cluster/partition/operator.h"
#include "cluster/partition/replica/owner.h"
#include "tests/scenario/fixture/partitions.h"

#define GIB (UINT64_C(1) << 30)

static struct partition_map *
own_map(void)
{
    return partition_api_shard(t.node)->map;
}

/* ---- nodes ---- */

/* What the maps that reached node 1 have shown, however briefly. */
static struct {
    void (*usual)(void *owner, struct partition_shard *shard);
    bool has_newcomer, has_rebalanced, has_had_key, has_removed, has_started_empty;
} seen;

static void
on_map(void *owner, struct partition_shard *shard)
{
    const struct partition_node *node = partition_map_node(shard->map, 4);
    const struct partition_node *attached = partition_map_node(shard->map, 9);
    if (seen.usual)
        seen.usual(owner, shard);
    if (shard->index > 0)
        return;
    /* The map must not look settled before the newcomer has its share. */
    EXPECT(!node || seen.has_newcomer || shard->map->rebalancing);
    seen.has_started_empty |= owner_of(0)->starts_empty && owner_of(0)->pruning;
    seen.has_newcomer |= node != NULL;
    seen.has_rebalanced |= shard->map->rebalancing;
    seen.has_had_key |= node && replica_key_is_set(&node->peer.key);
    seen.has_removed |= attached && attached->flags == PARTITION_NODE_GONE;
}

static void
watch_maps(void)
{
    struct partition_hooks *hooks = own_hooks(1);
    memset(&seen, 0, sizeof seen);
    seen.usual = hooks->on_map;
    seen.has_newcomer = partition_map_node(own_map(), 4) != NULL;
    hooks->on_map = on_map;
}

static int
order(struct partition_order given)
{
    return partition_order(partition_api_shard(t.node), &given, soon(), t.why);
}

static void
expect_client(const char *said, const char *shown)
{
    struct partition_map_status map_status;
    snprintf(partitions_of(4)->options.self.client, REPLICA_PLACE_BYTES, "%s", said);
    sleep_ms(1500);
    partition_map_status(partition_api_shard(t.node), PARTITION_ASK_ROOT, &map_status);
    const struct partition_node_summary *node = partition_map_status_node(&map_status, 4);
    EXPECT(node && strcmp(node->client, shown) == 0);
    partition_map_status_deinit(&map_status);
}

PARTITION_SCENARIO(follow_nodes, {3, .partition_count = 2})
{
    (void)settle(ROOT_COUNT);
    watch_maps();
    set_running(4, true);
    (void)settle(4);
    for (uint32_t number = 1; number <= 4; number++) {
        const struct partition_node *node = partition_map_node(own_map(), number);
        EXPECT(node->shard_count == partitions_of(number)->shard_count);
        EXPECT(node->zone[0] == "abc"[number % 3]);
        EXPECT(node->flags == partitions_of(number)->options.self.flags);
    }

    /* A node that listens on every address is reached at the host of its peer address. */
    expect_client("0.0.0.0:7000", "10.0.0.4:7000");
    expect_client("10.9.9.9:7000", "10.9.9.9:7000");

    /* A data node's poll may name another key. */
    partitions_of(4)->options.self.peer.key.bytes[0] = 1;
    sleep_ms(1500);
    EXPECT(seen.has_had_key);

    /* A node that returns may have missed a rebalancing. */
    set_running(4, false);
    sleep_ms(6000);
    seen.has_rebalanced = false;
    set_running(4, true);
    sleep_ms(2500);
    EXPECT(seen.has_rebalanced);
    (void)settle(4);

    /* An attached node offers no storage before its first poll. */
    struct partition_order attach = {PARTITION_ORDER_ATTACH, .peer = part_replica_peer(9)};
    EXPECT(replica_place_parse("10.0.0.9:7100", &attach.peer, t.why) == 0 && order(attach) == 0);
    EXPECT(partition_map_node(own_map(), 9)->flags == PARTITION_NODE_NO_DATA);
    EXPECT(order((struct partition_order){PARTITION_ORDER_DETACH, .peer.node = 9}) == 0);
    EXPECT(seen.has_removed);
    (void)settle(4);
}

/* A new policy takes effect by itself unless it is manual, and a rebalance in any case. */
PARTITION_SCENARIO(follow_policy, {3, .partition_count = 2})
{
    (void)settle(ROOT_COUNT);
    t.policy.partition_count = 3;
    EXPECT(skein_partitions_set_policy(t.node, &t.policy, soon(), t.why) == 0);
    (void)settle(ROOT_COUNT);
    EXPECT(t.status.partition_count == 3);
    t.policy.manual = true;
    EXPECT(skein_partitions_set_policy(t.node, &t.policy, soon(), t.why) == 0);
    struct partition_order rebalance = {PARTITION_ORDER_REBALANCE, .partitions = 4};
    rebalance.replicas = rebalance.read_replicas = rebalance.moves = PARTITION_UNCHANGED;
    rebalance.bytes_per_second = PARTITION_UNCHANGED;
    EXPECT(order(rebalance) == 0);
    (void)settle(ROOT_COUNT);
    EXPECT(t.status.partition_count == 4 && own_map()->policy.manual);

    /* The map status of one partition names the node that a recovery would use. */
    struct partition_map_status map_status;
    partition_map_status_fully(partition_api_shard(t.node), t.all[0].id, &map_status);
    EXPECT(map_status.best_node != 0);
    partition_map_status_deinit(&map_status);

    /* The offline tools list a node's replicas in order. */
    struct skein_names names;
    EXPECT(partition_list_replicas("data", &names) == 0 && names.count == 4);
    for (size_t i = 1; i < names.count; i++)
        EXPECT(strcmp(names.names[i - 1], names.names[i]) < 0);
    skein_names_deinit(&names);
    EXPECT(partition_list_replicas("nowhere", &names) == 0 && names.count == 0);
}

/* While the root has the keys, a map status shows all members as their holders. */
static void
expect_members_as_holders(struct partition_map *first)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    struct partition_map *own = shard->map;
    struct partition_map_status map_status;
    shard->map = first;
    partition_map_status(shard, 0, &map_status);
    shard->map = own;
    EXPECT(map_status.count == 1 && map_status.partitions[0].holder_count == ROOT_COUNT);
    partition_map_status_deinit(&map_status);
}

/* A map that the root does not create by itself changes only by an operator's orders. */
PARTITION_SCENARIO(make_first_map, {3, .partition_count = 1})
{
    (void)settle(ROOT_COUNT);
    struct partition_host host = {.options = partitions_of(1)->options};
    for (int creates_map = 0; creates_map <= 1; creates_map++) {
        host.options.creates_map = creates_map;
        host.options.count_max = 5;
        struct partition_map *map = controller_first_map(&host);
        EXPECT(map->policy.manual == !creates_map && map->rebalancing == creates_map);
        EXPECT(map->count_max == 5 && map->node_count == ROOT_COUNT);
        expect_members_as_holders(map);
        partition_map_unref(map);
    }

    /* An order ends after five seconds without a root, whatever its own deadline. */
    uint64_t begun_ns = skein_now_ns();
    isolate(1);
    EXPECT_ERROR(order((struct partition_order){PARTITION_ORDER_DRAIN, .peer.node = 2}),
                 -SKEIN_ENOLEADER, "cannot read the partition map");
    EXPECT(ms_since(begun_ns) / 100 == 50);
    EXPECT_ERROR(skein_partitions_rebalance(t.node, in_ms(300), t.why), -SKEIN_ENOLEADER,
                 "may not have been updated");
}

/* A recovery gets further time to wait for the partition, and the map says how it starts. */
PARTITION_SCENARIO(recover_empty, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_away(ROOT_COUNT + 1);
    struct partition_order recover = {PARTITION_ORDER_RECOVER, .partition = t.all[0].id};
    set_running(4, false);
    watch_maps();
    EXPECT(partition_order(partition_api_shard(t.node), &recover, in_ms(1000), t.why) == 0);
    EXPECT(seen.has_started_empty);
}

/* ---- load ---- */

static uint64_t
large(struct replica *replica)
{
    return 2 * GIB;
}

static uint64_t
little_room(void *owner)
{
    return 1;
}

static void
report_large_partitions(uint32_t number)
{
    own_hooks(number)->count_bytes = large;
    partitions_of(number)->options.limits.bytes = GIB;
}

/* **Returns** whether a split has begun within @ms. */
static bool
splits_within(uint64_t ms)
{
    uint32_t next_id = own_map()->next_id;
    for (uint64_t until_ns = in_ms(ms); skein_now_ns() < until_ns; sleep_ms(50))
        if (own_map()->next_id != next_id)
            return true;
    return false;
}

PARTITION_SCENARIO(split_by_size, {3, .partition_count = 2})
{
    set_running(4, true);
    (void)settle(4);
    /* Each partition is on one of these two. */
    own_hooks(1)->room_bytes = own_hooks(2)->room_bytes = little_room;
    sleep_ms(1500);
    for (uint32_t number = 1; number <= 4; number++)
        report_large_partitions(number);
    EXPECT(!splits_within(13000));
    set_running(4, false);
    sleep_ms(6000);
    own_hooks(1)->room_bytes = own_hooks(2)->room_bytes = NULL;
    /* A silent node holds up only its own partitions. */
    uint32_t held_count = partition_map_holds(own_map(), 4);
    EXPECT(splits_within(20000) && partition_map_holds(own_map(), 4) == held_count);

    /* Rates need ten seconds to show the effect of a change, and so the next split waits. */
    EXPECT(!splits_within(9000) && splits_within(20000));
}
