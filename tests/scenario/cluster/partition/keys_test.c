/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: in a cluster with keys, a data node finds members that have rotated theirs while it was
 * away, rotates its own, and returns with a new one after it has lost that. Partitions follow a
 * member's rotation also before the root has recorded it. */
#include "replica/membership/member_change.h"
#include "peer/table/entry.h"
#include "tests/scenario/fixture/partitions.h"
#include "skein/key.h"

static struct skein_key
key_of(uint32_t number, uint32_t rotation_count)
{
    const uint8_t seed[SKEIN_KEY_SEED_BYTES] = {(uint8_t)number, (uint8_t)rotation_count};
    struct skein_key key;
    EXPECT(skein_key_from_seed(&key, seed) == 0);
    return key;
}

static bool
admit_any(void *arg, uint32_t node, const struct skein_public_key *key)
{
    return true;
}

/* A data node's list of peers keeps the members' first keys. */
static void
use_keys(struct skein_partitions_options *options)
{
    static struct {
        struct skein_key key, previous;
        char peers[512];
    } lent[NODE_COUNT + 1];
    uint32_t number = options->replica.node;
    const struct fixture_node *node = &t.nodes[number];
    char *at = lent[number].peers, text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    for (uint32_t i = 1; i <= ROOT_COUNT; i++) {
        struct skein_key key = key_of(i, number <= ROOT_COUNT ? t.nodes[i].rotation_count : 0);
        at += sprintf(at, ",%u=%s@10.0.0.%u:%u", i, skein_public_key_format(&key.public_key, text),
                      i, SIM_COUNTERS_PORT);
    }
    lent[number].key = key_of(number, node->rotation_count);
    lent[number].previous = key_of(number, node->rotation_count - 1u);
    options->replica.peers = lent[number].peers + 1;
    options->replica.key = &lent[number].key;
    options->replica.previous_key = node->has_previous_key ? &lent[number].previous : NULL;
    options->replica.peer_transport = SKEIN_PEER_TLS;
    options->admit = admit_any;
}

static bool
is_listed_with_its_key(uint32_t number)
{
    const struct partition_node *node =
        partition_map_node(partition_api_shard(t.node)->map, number);
    const struct skein_key key = key_of(number, t.nodes[number].rotation_count);
    return node && skein_public_key_equal(&node->peer.key, &key.public_key);
}

static void
restart(uint32_t number, bool has_new_key, bool has_previous_key)
{
    set_running(number, false);
    t.nodes[number].rotation_count += has_new_key;
    t.nodes[number].has_previous_key = has_previous_key;
    set_running(number, true);
}

static void
rotate(uint32_t number)
{
    restart(number, true, true);
    for (uint64_t begun_ns = skein_now_ns(); !is_listed_with_its_key(number); sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 8000);
    sleep_ms(300);
}

static void
await_root(uint32_t number)
{
    for (uint64_t begun_ns = skein_now_ns(); partitions_of(number)->admission.has_old_map;
         sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 8000);
}

/* The list of peers gives a member's address, and never its key. */
static int64_t
dial_a_moved_member(void *host)
{
    struct partition_shard *shard = partition_host_shard(host);
    peer_table_entry(shard->mesh.table, 2)->listed[PEER_CLUSTER].peer.addr.port++;
    EXPECT(!mesh_connected(shard, 2));
    sleep_ms(500);
    EXPECT(mesh_connected(shard, 2));
    return 0;
}

static void
dial_from_second_shard(struct skein_partitions *node)
{
    partition_on_shard(1, dial_a_moved_member, partition_api_shard(node)->host);
}

PARTITION_SCENARIO(rotate_keys, {1, .manual = true}, SKEIN_PARTITION_RANGES, .adjust = use_keys)
{
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    (void)settle(4);
    EXPECT(is_listed_with_its_key(4));
    sleep_ms(300);

    /* The only member that it reaches shows the endorsements that it has kept in a file. */
    set_running(4, false);
    rotate(2);
    restart(2, false, false);
    sleep_ms(200);
    /* The entries after the real ones lead nowhere. */
    partitions_of(2)->shards[0]->mesh.table->history.count = SUCCESSION_COUNT_MAX;
    cut(4, 1);
    cut(4, 3);
    set_running(4, true);
    await_root(4);
    heal();
    (void)run_on(4, dial_from_second_shard);

    rotate(4);
    restart(4, false, false);
    await_root(4);

    /* Without the previous key, only an operator can make the map list the new one. */
    restart(4, true, false);
    sleep_ms(1000);
    EXPECT(!is_listed_with_its_key(4) && logged_count("its key is not the listed one") > 0);
    struct partition_order attach = {PARTITION_ORDER_ATTACH,
                                     .peer = partitions_of(4)->options.self.peer};
    EXPECT(partition_order(partition_api_shard(t.node), &attach, soon(), t.why) == 0);
    await_root(4);
}

/* The change waits for a minute, because that node never starts. */
static void
add_absent_member(struct skein_partitions *node)
{
    const struct replica_change change = {
        REPLICA_ADD, .peer_count = 1,
        .peers = {{.node = STRANGER,
                   .addr = skein_sim_addr(STRANGER, SIM_COUNTERS_PORT),
                   .key = key_of(STRANGER, 0).public_key}}};
    char why[512];
    uint64_t id;
    t.result =
        replica_change_begin(partition_api_shard(node)->host->options.root, &change, &id, why);
}

static void
check_change_waits(struct skein_partitions *node)
{
    struct replica_change_status status;
    replica_change_status(partition_api_shard(node)->host->options.root, &status);
    t.result = status.state == REPLICA_CHANGE_RUNNING ? 0 : -SKEIN_EINVALID;
}

static int64_t
await_connection(void *number)
{
    struct partition_shard *shard = partitions_of(1)->shards[skein_shard_index()];
    for (uint64_t begun_ns = skein_now_ns(); !mesh_connected(shard, *(uint32_t *)number);
         sleep_ms(50))
        EXPECT(ms_since(begun_ns) < 4000);
    return 0;
}

PARTITION_SCENARIO(rotate_while_a_change_waits, {3, .manual = true}, SKEIN_PARTITION_RANGES,
                   .adjust = use_keys)
{
    (void)settle(ROOT_COUNT);
    uint32_t leader = 1;
    while (run_on(leader, add_absent_member) < 0)
        EXPECT(++leader <= ROOT_COUNT);
    uint32_t rotated = leader == 2 ? 3 : 2;
    restart(rotated, true, true);
    sleep_ms(200);
    partition_on_all(await_connection, &rotated);
    increment_all();
    EXPECT(run_on(leader, check_change_waits) == 0);
}
