/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node serves by its map only while it belongs to the cluster, remembers a removal without
 * a network, and ends when another cluster has taken the place of its own. */
#include "replica/white_box.h"
#include "tests/scenario/fixture/partitions.h"
#include "sim/world/disk.h"

/* ---- removal ---- */

#define REMOVED_PATH "data/partitions/removed"

static void
read_stale(struct skein_partitions *node)
{
    struct skein_partition_request request = {
        "\1", "\1", 1, 1, .level = SKEIN_READ_STALE, .stale_ns = 60 * SECOND_NS};
    t.result = (int)skein_partitions_request(node, &request, NULL, 0, in_ms(300));
}

static void
admit_strangers(bool admits)
{
    static bool (*admit)(void *owner, uint32_t node, const struct skein_public_key *key);
    for (uint32_t number = 1; number <= ROOT_COUNT; number++) {
        struct partition_hooks *hooks = own_hooks(number);
        admit = hooks->admit ? hooks->admit : admit;
        hooks->admit = admits ? admit : NULL;
    }
}

/* Node 4 is forgotten while it is down. */
PARTITION_SCENARIO(return_after_removal, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    (void)settle(4);
    sleep_ms(200);
    set_running(4, false);
    admit_strangers(false);
    EXPECT(skein_partitions_set_use(t.node, 4, SKEIN_PARTITION_FORGET, soon(), t.why) == 0);
    (void)settle(ROOT_COUNT);
    for (int turn = 0; turn < 2; turn++) {
        restart_failing(4, -SKEIN_EREMOVED, "node 4 was removed from the cluster");
        EXPECT(exists(4, REMOVED_PATH) && logged_count("no longer lists this node") == 1);
    }
    EXPECT(logged_count("cannot record the removal") == 0);

    /* Without the root it does not fall back on its saved map. */
    isolate(4);
    set_running(4, true);
    sleep_ms(5000);
    EXPECT(!is_ready(4) && strstr(t.why, "it was removed"));
    EXPECT(logged_count("using the saved partition map") == 0);
    EXPECT(mesh_uses_seeds(partitions_of(4)->shards[0])); /* the members may all be others by now */
    admit_strangers(true);
    heal();
    (void)settle(4);
    sleep_ms(2000);
    EXPECT(is_ready(4) && run_on(4, read_stale) == 8 && !exists(4, REMOVED_PATH));
    EXPECT(!mesh_uses_seeds(partitions_of(4)->shards[0]));
}

static void
put_map_back(void *map)
{
    partition_api_shard(t.node)->map = map;
}

/* The poll of a forgotten node reaches a member whose own map still lists it. */
PARTITION_SCENARIO(poll_by_an_outdated_map, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    struct wire_writer poll = {0}, reply = {0};
    struct skein_scope scope;
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    (void)settle(4);
    set_running(4, false);
    admit_strangers(false);
    struct partition_map *outdated = partition_map_ref(shard->map);
    struct partition_node said = *partition_map_node(outdated, 4);
    EXPECT(skein_partitions_set_use(t.node, 4, SKEIN_PARTITION_FORGET, soon(), t.why) == 0);
    (void)settle(ROOT_COUNT);
    sleep_ms(1000);

    said.shard_count++;
    wire_put_u32(&poll, outdated->epoch);
    partition_node_encode(&poll, &said);
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "catch-up", put_map_back, shard->map, SKEIN_STACK_LARGE), 0);
    shard->map = outdated;
    const struct peer_request request = {PEER_POLL, 4, bytes_borrow(poll.data, poll.count), soon()};
    EXPECT_IS(agent_serve_poll(shard->host, &request, &reply), -SKEIN_EIDENTITY);
    skein_scope_join(&scope);
    sleep_ms(1000);
    EXPECT(!partition_map_node(shard->map, 4));
    partition_map_unref(outdated);
    wire_writer_deinit(&poll);
    wire_writer_deinit(&reply);
}

static bool may_exit;

/* As a process does that first lets its clients finish. */
static void
linger(struct skein_partitions *node)
{
    while (!may_exit)
        sleep_ms(10);
}

/* A removed node that is admitted again on its way out would take replicas and votes with it. */
PARTITION_SCENARIO(admit_while_exiting, {.replica_count = 3, .partition_count = 4})
{
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    (void)settle(4);
    drain(4);
    (void)settle(4);
    may_exit = false;
    t.nodes[4].may_fail = true;
    t.nodes[4].job = linger;
    sleep_ms(100);
    admit_strangers(false);
    EXPECT(skein_partitions_set_use(t.node, 4, SKEIN_PARTITION_FORGET, soon(), t.why) == 0);
    for (uint64_t begun_ns = skein_now_ns(); !atomic_load(&partitions_of(4)->failure); sleep_ms(10))
        EXPECT(ms_since(begun_ns) < 8000);
    sleep_ms(100);
    admit_strangers(true);
    for (uint64_t begun_ns = skein_now_ns(); ms_since(begun_ns) < 4000; sleep_ms(50))
        EXPECT(holds(4) == 0 && partition_is_removed(partitions_of(4)->shards[0]));
    may_exit = true;
    await_failure(4, -SKEIN_EREMOVED, "node 4 was removed from the cluster");
    set_running(4, true);
    for (uint64_t begun_ns = skein_now_ns(); holds(4) == 0; sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 5000);
    (void)settle(4);
}

static uint32_t refusing_epoch;

static void
hear_a_refusal(struct skein_partitions *node)
{
    admission_on_refusal(partition_api_shard(node), refusing_epoch);
    t.result = partition_is_removed(partition_api_shard(node));
}

/* As if the refusal had come two maps ago, and the fiber that records it had been busy since. */
static void
hear_an_outdated_refusal(struct skein_partitions *node)
{
    struct partition_shard *shard = partition_api_shard(node);
    shard->map->epoch -= 2;
    admission_on_refusal(shard, shard->map->epoch + 1);
    shard->map->epoch += 2;
    t.result = partition_is_removed(shard);
}

static bool is_unlink_unsynced;

static int
watch_the_record(void *owner, const struct backend_op *op)
{
    if (op->kind == BACKEND_UNLINK && strcmp(op->path, REMOVED_PATH) == 0)
        is_unlink_unsynced = true;
    if (op->kind == BACKEND_OPEN && strcmp(op->path, "data/partitions") == 0)
        is_unlink_unsynced = false;
    return 0;
}

/* Only a newer map counts. A member stays up, and serves again when the root has answered it. */
PARTITION_SCENARIO(refuse_a_member, {0}, SKEIN_PARTITION_RANGES)
{
    (void)settle(ROOT_COUNT);
    await_leaders();
    refusing_epoch = (uint32_t)t.status.epoch;
    EXPECT(!run_on(2, hear_a_refusal));
    EXPECT(run_on(2, hear_an_outdated_refusal));
    sleep_ms(500);
    EXPECT(is_ready(2) && logged_count("no longer lists this node") == 0);
    sim_disk_faults(disk_of(2))->intercept = watch_the_record;
    for (uint32_t turn = 1; turn <= 2; turn++) {
        isolate(2);
        refusing_epoch = partitions_of(2)->shards[0]->map->epoch + 1;
        EXPECT(run_on(2, hear_a_refusal));
        sleep_ms(100);
        EXPECT(exists(2, REMOVED_PATH) && run_on(2, read_stale) == -SKEIN_ENOLEADER);
        EXPECT(run_on(2, hear_a_refusal));
        sleep_ms(1500);
        EXPECT(logged_count("no longer lists this node") == turn);
        heal();
        for (uint64_t begun_ns = skein_now_ns(); !is_ready(2); sleep_ms(100))
            EXPECT(ms_since(begun_ns) < 8000);
        EXPECT(!exists(2, REMOVED_PATH) && !is_unlink_unsynced && run_on(2, read_stale) == 8);
    }
}

/* ---- what a data node hears of other clusters ---- */

static uint32_t speaker;

static void
hear_of_another_cluster(struct skein_partitions *node)
{
    admission_on_foreign(partition_api_shard(node), speaker);
}

static void
hear_of_a_yield(struct skein_partitions *node)
{
    struct partition_shard *shard = partition_api_shard(node);
    admission_on_yield(shard, speaker);
    t.result = atomic_load(&shard->host->admission.state) == PARTITION_SERVING;
}

/* Until the node fails. **Returns** for how long. */
static uint64_t
keep_telling(uint32_t number, uint32_t from, uint64_t pause_between_ms, uint64_t ms_max)
{
    uint64_t begun_ns = skein_now_ns();
    for (speaker = from; ms_since(begun_ns) < ms_max && !t.nodes[number].failure;
         sleep_ms(pause_between_ms))
        (void)run_on(number, hear_of_another_cluster);
    return ms_since(begun_ns);
}

/* It ends only if a member's address keeps answering for another cluster, and its root does not. */
PARTITION_SCENARIO(doubt_other_clusters, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_to_data_nodes(5);
    (void)keep_telling(4, 2, 500, 7000);
    isolate(2);
    isolate(4);
    (void)keep_telling(2, 3, 500, 4500);
    (void)keep_telling(4, 5, 500, 4500);
    (void)keep_telling(4, 2, 3500, 7000);
    t.nodes[4].may_fail = true;
    EXPECT(keep_telling(4, 2, 500, 6000) / 1000 == 3);
    EXPECT(t.nodes[4].failure == -SKEIN_EIDENTITY &&
           strstr(t.nodes[4].why, "node 2 leads another cluster now"));
    while (t.nodes[4].running)
        sleep_ms(20);
    heal();
    set_running(4, true);
    (void)read_counter(0);
}

static void
lose_files(struct skein_partitions *node)
{
    partition_host_note_lost_files(partition_api_shard(node)->host);
}

/* Only a member can say that the cluster yields, and then the data node serves no more. */
PARTITION_SCENARIO(yield_with_the_root, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0];
    speaker = 9 - holder;
    EXPECT(run_on(holder, hear_of_a_yield));
    speaker = 3;
    EXPECT(run_on(2, hear_of_a_yield));
    increment_all();
    (void)run_on(holder, lose_files);
    (void)replica_report_of(id, holder, REPLICA_REPORT_EMPTY);
    t.nodes[holder].may_fail = true;
    EXPECT(!run_on(holder, hear_of_a_yield));
    await_failure(holder, -SKEIN_EIDENTITY, "has given way to another cluster");
    restart_failing(holder, -SKEIN_EIDENTITY, "has given way to another cluster");

    /* The record is the id of the map and eight zeros, and holds for no other map. */
    const uint8_t stored[CLUSTER_ID_BYTES] = {1, 2, 3, 4, 5, 6, 7, 8};
    struct partition_host host = {.root_dir = (char[]){"spare"}};
    struct partition_map map = {.id = UINT64_C(0x0807060504030201)};
    EXPECT(skein_file_mkdir(host.root_dir, 0700) == 0);
    foreign_cluster_store_yield(host.root_dir, STRANGER, stored);
    EXPECT_ERROR(admission_check(&host, &map, t.why), -SKEIN_EIDENTITY,
                 "has given way to another cluster");
    map.id++;
    EXPECT(admission_check(&host, &map, t.why) == 0);
}
