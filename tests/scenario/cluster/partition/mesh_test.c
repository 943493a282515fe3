/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the queues between nodes keep their limits, and a dead peer is noticed. A call finds the
 * one replica that it can reach, and follows the map. The calls of many clients share packets.
 */
#include <stdlib.h>

#include "tests/scenario/fixture/partitions.h"
#include "replica/white_box.h"
#include "sim/world/net/net_internal.h"

#define MIB ((size_t)1 << 20)

/* ---- queues ---- */

/* The message has @count bytes with its head, and no node does anything with it. */
static int
send_zeros(uint32_t number, enum mesh_type type, size_t count, bool ahead)
{
    const struct peer_head head = {type, 1, .lane = 1};
    uint8_t *body = calloc(count, 1);
    int rc = mesh_send(partition_api_shard(t.node), number, &head,
                       bytes_borrow(body, count - PEER_HEAD_BYTES), (struct bytes){0}, ahead);
    free(body);
    return rc;
}

/* A queue takes 64 MiB, and an empty one any single message. */
PARTITION_SCENARIO(fill_a_queue, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    const struct peer_dialler *diallers =
        mesh_peer(partition_api_shard(t.node), STRANGER)->diallers;
    EXPECT(send_zeros(STRANGER, MESH_NOTE, MESH_MESSAGE_BYTES_MAX + 1, false) == -SKEIN_ETOOBIG);
    EXPECT(send_zeros(STRANGER, MESH_NOTE, MESH_MESSAGE_BYTES_MAX, false) == 0);
    EXPECT(diallers[0].is_running && !diallers[1].is_running);
    sleep_ms(100);
    EXPECT(send_zeros(STRANGER, MESH_NOTE, 100, true) == 0 && diallers[1].is_running);
    size_t left = 64 * MIB - diallers->conn.queue.waiting.bytes;
    EXPECT(send_zeros(STRANGER, MESH_NOTE, left + 1, false) == -SKEIN_EAGAIN);
    EXPECT(send_zeros(STRANGER, MESH_NOTE, left, false) == 0);
}

static uint32_t
count_readers(void)
{
    const struct partition_host *host = partitions_of(1);
    uint32_t count = 0;
    for (unsigned i = 0; i < host->shard_count; i++)
        count += host->shards[i]->mesh.conns.inbound_count;
    return count;
}

static int64_t
dial_node_4(void *host)
{
    (void)mesh_connected(partition_host_shard(host), 4);
    return 0;
}

/* Both ends of an idle connection notice a peer that has lost its power, and it is dialled again.
 */
PARTITION_SCENARIO(lose_a_peer, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    partition_on_shard(1, dial_node_4, partitions_of(1));
    const struct peer_dialler *dialler = mesh_peer(partitions_of(1)->shards[1], holder)->diallers;
    sleep_ms(6000);
    EXPECT(dialler->conn.is_up);
    uint32_t reader_count = count_readers();
    t.nodes[holder].wanted = false;
    crash_in(holder, 0, true);
    for (uint64_t begun_ns = skein_now_ns(); dialler->conn.is_up; sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 15000);
    sleep_ms(1000);
    EXPECT(dialler->is_running);
    sleep_ms(15000);
    EXPECT(count_readers() < reader_count);
}

/* A directory that is older than the one that the leader's map lists is not admitted. */
PARTITION_SCENARIO(refuse_an_older_directory, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0], target = 9 - holder;
    cut(holder, target);
    EXPECT(skein_partitions_move(t.node, id, holder, target, soon(), t.why) == 0);
    sleep_ms(300);
    struct partition_holder *listed =
        partition_holder(partition_map_find(shard_of(holder)->map, id), target);
    listed->since++;
    heal();
    sleep_ms(4000);
    EXPECT(leader_of(id) == holder && replica_phase(replica_on(target, id)) != REPLICA_RUNNING);
    listed->since--;
    (void)settle(5);
}

/* ---- calls ---- */

static ssize_t
request(struct skein_partition_request given, uint64_t ms)
{
    given.key = given.command = "\1";
    given.key_bytes = given.command_bytes = 1;
    return skein_partitions_request(t.node, &given, NULL, 0, in_ms(ms));
}

PARTITION_SCENARIO(find_a_way, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    uint32_t leader = move_away(NODE_COUNT), id = t.all[0].id;
    uint64_t session;

    /* A session opens only by the partitions' current generations, or a new one could lack it. */
    owner_of(0)->generation--;
    EXPECT(skein_partitions_session_open(t.node, 60000, &session, in_ms(300)) == -SKEIN_ENOLEADER);
    owner_of(0)->generation++;
    EXPECT(skein_partitions_session_open(t.node, 60000, &session, soon()) == 0);

    /* A wrong hint does not hide the only replica that can be reached. */
    shard->hints[id].leader = t.all[0].nodes[1];
    cut(1, t.all[0].nodes[1]);
    cut(1, t.all[0].nodes[2]);
    EXPECT(request((struct skein_partition_request){0}, 3000) == 8);

    /* A write in a session stays in doubt when its deadline has come. */
    cut(1, leader);
    EXPECT(
        request((struct skein_partition_request){.write = true, .session = session, .sequence = 1},
                300) == -SKEIN_EUNKNOWN);
    heal();
    sleep_ms(5000);

    /* Attempts get longer until a slow network fits. */
    struct sim_net_options *net = sim_net_options(t.sim->world.net);
    struct partition_call probe = {PARTITION_GENERATION, id, leader, {.kind = REPLICA_READ}};
    net->latency_ns_min = net->latency_ns_max = 140 * MS_NS;
    EXPECT(call_one(shard, &probe, soon()) == 0);
    bytes_unref(&probe.call.reply);
}

/* Without a map, a transaction's calls go to the root's Raft groups, if it has all that they name.
 */
PARTITION_SCENARIO(call_the_groups, {0}, SKEIN_PARTITION_RANGES)
{
    struct partition_router router;
    (void)settle(ROOT_COUNT);
    struct replica *root = partitions_of(1)->options.root;
    partition_router_init(&router, NULL, root);
    for (uint32_t group = 0; group <= 1; group++) {
        struct txn_call call = {group,
                                {.kind = REPLICA_READ,
                                 .generation = fence_generation(root),
                                 .command = partition_api_wrap("\1", 1)}};
        router.coordinator.call_all(&router.coordinator, &call, 1, soon());
        EXPECT(group ? call.call.status == -SKEIN_EMOVED : call.call.reply.count == 8);
        bytes_unref(&call.call.command);
        bytes_unref(&call.call.reply);
    }
}

/* A write that waits for a majority does not hold up its leader's stop for long. */
PARTITION_SCENARIO(stop_with_a_write, {2, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t leader = move_away(5);
    cut(4, 5);
    struct partition_call call = {PARTITION_SUBMIT,
                                  t.all[0].id,
                                  leader,
                                  {.kind = REPLICA_WRITE,
                                   .generation = owner_of(0)->generation,
                                   .command = partition_api_wrap("\1", 1)}};
    t.nodes[leader].stops_at_once = true;
    t.nodes[leader].wanted = false;
    EXPECT(call_one(partition_api_shard(t.node), &call, in_ms(2000)) < 0);
    bytes_unref(&call.call.command);
    set_running(leader, false);
    EXPECT(t.nodes[leader].stop_ms < 500);
}

/* A command on counter 1 that only @node may answer. **Ownership**: bytes_unref of its command. */
static struct partition_call
call_for(uint32_t node, enum replica_kind kind)
{
    const struct replica_call call = {.kind = kind,
                                      .generation = owner_of(1)->generation,
                                      .command = partition_api_wrap("\1", 1)};
    return (struct partition_call){PARTITION_SUBMIT, owner_of(1)->id, node, call};
}

/* The fiber's own deadline ends a call that has a later one, also between its attempts. */
PARTITION_SCENARIO(end_at_the_fibers_deadline, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    increment_all();
    cut(1, holder);
    for (int is_write = 1; is_write >= 0; is_write--) {
        struct partition_call call = call_for(holder, is_write ? REPLICA_WRITE : REPLICA_READ);
        struct skein_deadline deadline;
        uint64_t begun_ns = skein_now_ns();
        peer_mesh_on_heard(&partition_api_shard(t.node)->mesh, holder);
        skein_deadline_push(&deadline, in_ms(700));
        int rc = call_one(partition_api_shard(t.node), &call, SKEIN_NEVER);
        skein_deadline_pop(&deadline);
        EXPECT_IS(rc, is_write ? -SKEIN_EUNKNOWN : -SKEIN_ENOLEADER);
        EXPECT_IS(ms_since(begun_ns), 700);
        bytes_unref(&call.call.command);
    }

    /* So it does while a write waits for the answer to a probe, and has not been sent. */
    heal();
    sleep_ms(20000);
    struct partition_call call = call_for(NODE_COUNT, REPLICA_WRITE);
    struct skein_deadline deadline;
    uint64_t begun_ns = skein_now_ns();
    skein_deadline_push(&deadline, begun_ns + 1000);
    EXPECT_IS(call_one(partition_api_shard(t.node), &call, SKEIN_NEVER), -SKEIN_ENOLEADER);
    skein_deadline_pop(&deadline);
    EXPECT_IS(ms_since(begun_ns), 0);
    bytes_unref(&call.call.command);
}

/* A node of a release before 0.6.0 can still reach the mesh, and sends its writes like this. */
PARTITION_SCENARIO(refuse_unstamped_writes, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    struct partition_shard *shard = partition_api_shard(t.node);
    struct partition_call call = call_for(holder, REPLICA_WRITE);
    const struct peer_head to = {MESH_CALL, shard->node, owner_of(1)->lane, call.partition};
    uint8_t head[CALL_HEAD_BYTES] = {[7] = 1, [10] = PARTITION_SUBMIT, [11] = REPLICA_WRITE};
    wire_store(head + 13, call.call.generation, 4);
    wire_store(head + 41, SECOND_NS, 8);
    increment_all();
    EXPECT_IS(
        mesh_send(shard, holder, &to, bytes_borrow(head, sizeof head), call.call.command, false),
        0);
    sleep_ms(200);
    EXPECT_IS(read_counter(1), t.counts[1]);
    bytes_unref(&call.call.command);
}

/* ---- waves ---- */

#define CLIENT_COUNT 48u
#define ROUND_COUNT 20u

/* Each request is for a random counter, and must see all that was acknowledged before it. */
static void
client_main(void *writes)
{
    for (uint32_t i = 0; i < ROUND_COUNT; i++) {
        uint8_t key = (uint8_t)(skein_random() % SIM_COUNTER_COUNT);
        uint64_t before = t.counts[key], value = 0;
        if (!*(const bool *)writes) {
            EXPECT(read_counter(key) >= before);
            continue;
        }
        EXPECT(skein_partitions_write(t.node, &key, 1, &key, 1, &value, 8, soon()) == 8);
        EXPECT(value > before);
        t.counts[key]++;
    }
}

static uint64_t
count_packets(void)
{
    uint64_t count = 0;
    for (uint32_t from = 1; from <= ROOT_COUNT; from++)
        for (uint32_t to = 1; to <= ROOT_COUNT; to++)
            count += host_of(1)->world->net->send_counts[from][to];
    return count;
}

static void
start_clients(struct skein_scope *scope, const bool *writes)
{
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        EXPECT(skein_spawn(scope, "client", client_main, (void *)(uintptr_t)writes,
                           SKEIN_STACK_LARGE) == 0);
}

/* **Returns** the packets between the nodes for one request of each client. */
static uint64_t
run_clients(bool writes)
{
    struct skein_scope scope;
    uint64_t before = count_packets();
    skein_scope_init(&scope);
    start_clients(&scope, &writes);
    skein_scope_join(&scope);
    return (count_packets() - before) / ROUND_COUNT;
}

static void
settle_on_lan(void)
{
    struct sim_net_options *net = sim_net_options(host_of(1)->world->net);
    net->latency_ns_min = 50000;
    net->latency_ns_max = 100000;
    net->tail_per_mille = 0;
    net->piece_bytes_max = UINT64_C(1) << 40;
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        sim_disk_faults(disk_of(number))->is_steady = true;
    settle(ROOT_COUNT);
    await_leaders();
    increment_all();
}

/* Half of the partitions are on another shard than the clients. If that shard formed its own waves,
 * a round would take about 24 packets. */
PARTITION_SCENARIO(clients_share_packets, {3, .partition_count = 8})
{
    settle_on_lan();
    EXPECT_IN(run_clients(true), 1, 17);
    EXPECT_IN(run_clients(false), 1, 21);
    increment_all();
}

/* Requests that wait in waves are neither lost nor repeated when a node of leaders is cut off. */
PARTITION_SCENARIO(waves_outlast_a_leader, {3, .partition_count = 8})
{
    static const bool writes = true, reads = false;
    struct skein_scope scope;
    settle_on_lan();
    skein_scope_init(&scope);
    start_clients(&scope, &writes);
    start_clients(&scope, &reads);
    sleep_ms(3);
    EXPECT(scope.live_count > 0);
    isolate(3);
    skein_scope_join(&scope);
    heal();
    increment_all();
}

static void
write_until_cancelled(void *arg)
{
    const uint8_t *key = arg;
    uint64_t value;
    EXPECT(skein_partitions_write(t.node, key, 1, key, 1, &value, 8, soon()) == -SKEIN_ECANCELED);
}

/* A call for another shard that gives up before its wave leaves is never applied. */
PARTITION_SCENARIO(giving_up_in_a_wave, {3, .partition_count = 8})
{
    struct partition_shard *shard = partitions_of(1)->shards[0];
    struct group_commit *wave = &shard->part_replica_options.driver->wave.commit;
    struct skein_scope scope;
    uint64_t value;
    uint8_t key = 0;
    settle_on_lan();
    while (partition_local(shard, owner_of(key)->id))
        EXPECT(++key < SIM_COUNTER_COUNT);
    wave->expected_count = wave->expected_client_count = 3;
    wave->end_ns = SKEIN_NEVER;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "client", write_until_cancelled, &key, SKEIN_STACK_LARGE) == 0);
    EXPECT_IS(skein_partitions_write(t.node, &key, 1, &key, 1, &value, 8, skein_deadline_in(MS_NS)),
              -SKEIN_ENOLEADER);
    EXPECT(wave->held_count == 1);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    EXPECT(wave->held_count == 0 && wave->held_bytes == 0);
    wave->end_ns = 0;
    increment_all();
}
