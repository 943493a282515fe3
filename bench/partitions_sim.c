/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the nodes of a large partitioned cluster send to each other, in the simulator: while it
 * forms, while it is idle, and for one change of the map.
 *
 *   bench_partitions_sim [NODES [MEMBERS OF THE ROOT]]
 *
 * Bytes are TCP payload. Exit status: 0; 1 if the cluster does not settle with about equal shares.
 */
#include <stdlib.h>

#include "cluster/partition/internal.h"
#include "replica/replica.h"
#include "sim/world/disk.h"
#include "sim/partitions/partitions.h"

#define IDLE_SECONDS 10u
#define SETTLE_SECONDS_MAX 1800u

static uint32_t node_count = 100, root_count = 3;
static struct partition_shard *shards[SIM_MACHINE_MAX + 1];
static bool change_wanted;

static int
node_main(void *arg)
{
    uint32_t number = ((struct sim_host *)arg)->number;
    struct skein_partitions_options options = {.policy = {.replica_count = 3, .move_count_max = 8}};
    struct skein_partitions *node;
    char why[SKEIN_WHY_BYTES_MAX];
    skein_assert(sim_partitions_open(&node, number, root_count, options) == 0);
    shards[number] = partition_api_shard(node);
    while (skein_sleep(skein_deadline_in(SECOND_NS)) == 0) {
        /* A manual policy starts no rebalancing, so this is exactly one change. */
        options.policy.manual = true;
        if (number == node_count && change_wanted)
            change_wanted =
                skein_partitions_set_policy(node, &options.policy, SKEIN_NEVER, why) < 0;
    }
    return 0;
}

struct traffic {
    uint64_t bytes[SIM_MACHINE_MAX + 1];
};

static struct traffic
run_for(struct sim_world *world, uint32_t seconds)
{
    struct traffic sent = {0};
    for (uint32_t node = 1; node <= node_count; node++)
        sent.bytes[node] = world->hosts[node - 1]->sent_bytes;
    skein_assert(sim_world_run(world, world->now_ns + seconds * SECOND_NS));
    for (uint32_t node = 1; node <= node_count; node++)
        sent.bytes[node] = world->hosts[node - 1]->sent_bytes - sent.bytes[node];
    return sent;
}

static uint32_t
root_leader(void)
{
    for (uint32_t node = 1; node <= root_count; node++)
        if (replica_leads(shards[node]->host->options.root))
            return node;
    return 1;
}

static void
print_row(const char *what, const double *bytes)
{
    double sum = 0, most = 0;
    for (uint32_t node = root_count + 1; node <= node_count; node++) {
        sum += bytes[node];
        most = bytes[node] > most ? bytes[node] : most;
    }
    printf("%-34s %12.1f %12.1f %14.1f\n", what, sum / (node_count - root_count) / 1000,
           most / 1000, bytes[root_leader()] / 1000);
}

static uint32_t
connection_count(const struct partition_shard *shard)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < MESH_BUCKETS; i++)
        list_for_each (link, &shard->mesh.peers[i]) {
            const struct mesh_peer *peer = LIST_ENTRY(link, struct mesh_peer, link);
            count += peer->diallers[0].conn.is_up + peer->diallers[1].conn.is_up;
        }
    return count;
}

/* **Returns** whether no node holds more than one replica more than another. */
static bool
print_shares(const struct partition_map *map)
{
    uint32_t least = UINT32_MAX, most = 0, led_least = UINT32_MAX, led_most = 0, connections = 0;
    for (uint32_t node = 1; node <= node_count; node++) {
        uint32_t holds = partition_map_holds(map, node), led = 0;
        list_for_each (link, &shards[node]->part_replicas) {
            const struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
            led += !part_replica->is_home && part_replica->replica &&
                   replica_leads(part_replica->replica);
        }
        least = holds < least ? holds : least;
        most = holds > most ? holds : most;
        led_least = led < led_least ? led : led_least;
        led_most = led > led_most ? led : led_most;
        if (node > root_count && connection_count(shards[node]) > connections)
            connections = connection_count(shards[node]);
    }
    printf("%u partitions; each node holds %u to %u and leads %u to %u\n",
           partition_map_owning_count(map), least, most, led_least, led_most);
    printf("outgoing connections: at most %u on a data node, %u on the root's leader\n",
           connections, connection_count(shards[root_leader()]));
    return most <= least + 1;
}

static bool
has_settled(void)
{
    const struct partition_map *map = shards[1] ? shards[1]->map : NULL;
    return map && map->node_count == node_count && partition_map_is_settled(map);
}

static bool
measure(struct sim_world *world)
{
    double forming[SIM_MACHINE_MAX + 1], idle[SIM_MACHINE_MAX + 1], change[SIM_MACHINE_MAX + 1];
    struct wire_writer encoded = {0};
    uint32_t seconds = 0;
    for (; seconds < 5 || !has_settled(); seconds++) {
        if (seconds == SETTLE_SECONDS_MAX)
            return false;
        (void)run_for(world, 1);
    }
    for (uint32_t node = 1; node <= node_count; node++)
        forming[node] = (double)world->hosts[node - 1]->sent_bytes / seconds;
    partition_map_encode(&encoded, shards[1]->map);
    printf("%u nodes, %u of them in the root, 3 replicas, 3 zones: settled after %u s and %u "
           "changes of the map, which has %zu bytes\n",
           node_count, root_count, seconds, shards[1]->map->epoch, encoded.count);
    wire_writer_deinit(&encoded);
    (void)run_for(world, IDLE_SECONDS);
    struct traffic before = run_for(world, IDLE_SECONDS);
    change_wanted = true;
    struct traffic after = run_for(world, IDLE_SECONDS);
    for (uint32_t node = 1; node <= node_count; node++) {
        idle[node] = (double)before.bytes[node] / IDLE_SECONDS;
        change[node] = (double)after.bytes[node] - (double)before.bytes[node];
    }
    bool is_even = print_shares(shards[1]->map);
    printf("%-34s %12s %12s %14s\n", "sent by a data node:", "mean", "most", "root's leader");
    print_row("idle, kB/s", idle);
    print_row("while forming, kB/s", forming);
    print_row("for one change of the map, kB", change);
    return is_even && !change_wanted;
}

int
main(int argc, char **argv)
{
    static struct sim_world world;
    node_count = argc > 1 ? (uint32_t)strtoul(argv[1], NULL, 10) : node_count;
    root_count = argc > 2 ? (uint32_t)strtoul(argv[2], NULL, 10) : root_count;
    if (argc > 3 || root_count < 1 || root_count > SKEIN_REPLICA_NODES_MAX ||
        node_count <= root_count || node_count > SIM_MACHINE_MAX) {
        fprintf(stderr,
                "usage: bench_partitions_sim [NODES (up to 255) [ROOT (1 to 15, fewer)]]\n");
        return 64;
    }
    sim_world_open(&world, 1, NULL);
    world.event_count_max = UINT64_MAX;
    for (uint32_t i = 0; i < node_count; i++) {
        struct sim_host *host = sim_host_add(&world, sim_disk_open(&world));
        host->shard_count = 1;
        host->main_fn = node_main;
        host->main_arg = host;
        sim_host_start(host);
    }
    bool passed = measure(&world);
    if (!passed)
        printf("FAILED: the cluster has not settled with equal shares\n");
    sim_world_close(&world);
    return !passed;
}
