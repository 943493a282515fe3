/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a command costs no more packets in a larger cluster than its kind requires.
 *
 *     sim_traffic_test NODES PARTITIONS [NODES PARTITIONS]...
 *
 * Each cluster runs `skein serve` with one shard per node. A client of a data node repeats each
 * command, and the test counts the nodes' sends to each other, less those of an equally long idle
 * time. Every cluster is compared with the first.
 */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "db/redis/client.h"
#include "kv/daemon/daemon.h"
#include "kv/sim/transcript/transcript.h"
#include "sim/world/disk.h"
#include "sim/world/net/net_internal.h"

#define MEMBER_COUNT 3u
#define CLUSTER_COUNT_MAX 4
#define REPEAT_COUNT 100u
#define WARM_UP_COUNT 3u
/* Counting spans a whole period of the nodes' background work, which therefore cancels out. */
#define WINDOW_NS (10 * SECOND_NS)
#define ATTEMPT_COUNT_MAX 1000u
#define WRITER_COUNT 20u
#define PIPELINE_COUNT 16u
/* So many writers of such values fill a wave while the previous one is in flight. */
#define CROWD_COUNT 100u
#define CROWD_VALUE_BYTES 400u
#define BUSY_LATENCY_NS (2 * MS_NS)
#define FLAT_GROWTH_MAX 3.0
/* Below a request and its answer, a ratio would show only the noise of the background. */
#define PACKETS_MIN 2.0
/* For each ordered pair of nodes. A round of reads needs a heartbeat and its answer. */
#define PAIR_PACKETS_MAX 4.0
/* Likewise, for one pipeline of each writer. Half a packet for each partition is added. */
#define WAVE_PACKETS_MAX 5.0

enum growth { GROWS_NOT, GROWS_WITH_NODES, GROWS_WITH_PAIRS };

/* A "?" in a command stands for the number of the repetition. */
static const struct command {
    const char *name, *setup, *text;
    enum growth growth;
    bool is_for_clusters; /* its node runs with --redis-mode cluster */
} commands[] = {
    {"SET", NULL, "SET key ?", GROWS_NOT},
    {"HELLO", NULL, "HELLO 3 SETNAME client-?", GROWS_NOT},
    {"INFO", NULL, "INFO", GROWS_NOT},
    {"CLUSTER SLOTS", NULL, "CLUSTER SLOTS", GROWS_NOT, true},
    {"DBSIZE", NULL, "DBSIZE", GROWS_WITH_PAIRS},
    {"a step of SCAN", NULL, "SCAN 0", GROWS_WITH_PAIRS},
    {"SET of a caching client", "CLIENT TRACKING ON", "SET key ?", GROWS_NOT},
    {"PING of a caching client", "CLIENT TRACKING ON", "PING", GROWS_WITH_PAIRS},
    {"SSUBSCRIBE", NULL, "SSUBSCRIBE {key}?", GROWS_NOT, true},
    /* Every node learns of the subscriber, so that its SPUBLISH can count it. */
    {"SSUBSCRIBE, standalone", NULL, "SSUBSCRIBE {key}?", GROWS_WITH_NODES},
    {"SUBSCRIBE", NULL, "SUBSCRIBE channel-?", GROWS_WITH_PAIRS},
};

struct cluster {
    uint32_t node_count, partition_count;
    double packets[BASE_COUNT_OF(commands)];
    double pipelined, spread; /* for each SET, with the writers on one node and on all */
    double crowded;
    struct sim_world world;
    struct transcript client;
};

static struct transcript_words
split(char *line)
{
    struct transcript_words words = {0};
    for (char *word; (word = strsep(&line, " ")); words.count++) {
        words.at[words.count] = word;
        words.bytes[words.count] = strlen(word);
    }
    return words;
}

/* ---- nodes ---- */

static void
find_resources(struct kv_node_options *options)
{
}

/* The last node speaks for the whole cluster, and the one before it serves cluster clients. */
static int
node_main(void *arg)
{
    const struct sim_host *host = arg;
    const struct cluster *cluster = host->world->owner;
    uint32_t node = host->number;
    char line[512], own[64] = "", why[512] = "";
    if (node > MEMBER_COUNT)
        snprintf(own, sizeof own, ",%u=10.0.0.%u:7100 --data-node", node, node);
    snprintf(line, sizeof line,
             "--node %u --data /data --segment-bytes 1M --listen 10.0.0.%u:7000 --allow-plaintext "
             "--allow-unauthenticated --zone zone-%u --redis-mode %s "
             "--peers 1=10.0.0.1:7100,2=10.0.0.2:7100,3=10.0.0.3:7100%s",
             node, node, node % 3, node == cluster->node_count - 1 ? "cluster" : "standalone", own);
    struct transcript_words flags = split(line);
    struct kv_daemon *daemon = mem_alloc(sizeof *daemon);
    const struct skein_config_schema schema =
        kv_settings_schema(mem_alloc(KV_ROW_COUNT_MAX * sizeof(struct skein_option)));
    kv_daemon_init(daemon, find_resources);
    struct skein_config *config = daemon->settings.node.config = skein_config_open(&schema);
    int rc =
        skein_config_load(config, (int)flags.count, (char **)flags.at, &daemon->settings, NULL);
    skein_assert(rc >= 0);
    node_init(&daemon->node);
    if (node_find_place(&daemon->node, NULL, why) == 0 && node_start(&daemon->node, why) == 0)
        (void)!node_wait(&daemon->node, why);
    printf("FAILED: node %u has ended: %s\n", node, why);
    exit(1);
}

/* ---- the client ---- */

/* Runs a statement of a transcript until its reply contains @wanted, or once if that is NULL. */
static __attribute__((format(printf, 3, 4))) void
run(struct cluster *cluster, const char *wanted, const char *format, ...)
{
    struct transcript *client = &cluster->client;
    char statement[128], copy[sizeof statement];
    va_list args;
    va_start(args, format);
    vsnprintf(statement, sizeof statement, format, args);
    va_end(args);
    for (uint32_t i = 0; i < (wanted ? ATTEMPT_COUNT_MAX : 1); i++) {
        struct transcript_words words = split(memcpy(copy, statement, sizeof copy));
        transcript_execute(client, &words);
        wire_put_u8(&client->reply, 0);
        if (!client->is_error && (!wanted || strstr((const char *)client->reply.data, wanted)))
            return;
        (void)!skein_sleep(skein_deadline_in(2 * SECOND_NS));
    }
    printf("FAILED: %s => %.500s\n", statement, (const char *)client->reply.data);
    exit(1);
}

static void
form(struct cluster *cluster)
{
    run(cluster, "", "a@ 1");
    run(cluster, "", "a: SKEIN REBALANCE PARTITIONS 1 REPLICAS 3 MOVES %u", cluster->node_count);
    for (uint32_t node = MEMBER_COUNT + 1; node <= cluster->node_count; node++)
        run(cluster, "", "a: SKEIN ATTACH %u=10.0.0.%u:7100", node, node);
    for (uint32_t node = 1; node <= cluster->node_count; node++) {
        run(cluster, "", "b@ %u", node);
        run(cluster, ":0", "b: DEL key");
    }
    run(cluster, "", "a: SKEIN REBALANCE PARTITIONS %u", cluster->partition_count);
    run(cluster, "\"settled\":true", "a: SKEIN API list-partitions");
    /* A cluster with many nodes makes more partitions than it was asked for. */
    uint32_t count = 0;
    for (const char *at = (const char *)cluster->client.reply.data; (at = strstr(at, "first_slot"));
         at++)
        count++;
    skein_assert(count >= cluster->partition_count);
    cluster->partition_count = count;
}

static void
repeat(struct cluster *cluster, const struct command *command, uint32_t first, uint32_t count)
{
    int bytes = (int)strcspn(command->text, "?");
    for (uint32_t i = first; i < first + count; i++) {
        if (command->text[bytes])
            run(cluster, NULL, "a: %.*s%u", bytes, command->text, i);
        else
            run(cluster, NULL, "a: %s", command->text);
    }
}

static uint64_t
packet_count(const struct cluster *cluster)
{
    uint64_t count = 0;
    for (uint32_t from = 1; from <= cluster->node_count; from++)
        for (uint32_t to = 1; to <= cluster->node_count; to++)
            count += cluster->world.net->send_counts[from][to];
    return count;
}

/* Rarer background work would hide a small cost, so that takes the quieter of two windows. */
static double
count_window(struct cluster *cluster, const struct command *command, uint32_t repeat_count)
{
    uint64_t least = UINT64_MAX;
    for (uint32_t i = 0; i < (command->growth == GROWS_WITH_PAIRS ? 1 : 2); i++) {
        uint64_t before = packet_count(cluster), end_ns = skein_deadline_in(WINDOW_NS);
        repeat(cluster, command, WARM_UP_COUNT + i * repeat_count, repeat_count);
        skein_assert(skein_now_ns() < end_ns);
        (void)!skein_sleep(end_ns);
        uint64_t count = packet_count(cluster) - before;
        least = count < least ? count : least;
    }
    return (double)least;
}

static double
measure(struct cluster *cluster, const struct command *command)
{
    run(cluster, NULL, "a@ %u", cluster->node_count - command->is_for_clusters);
    run(cluster, NULL, "a: HELLO 3");
    if (command->setup)
        run(cluster, NULL, "a: %s", command->setup);
    repeat(cluster, command, 0, WARM_UP_COUNT);
    (void)!skein_sleep(skein_deadline_in(WINDOW_NS)); /* the partitions fall asleep again */
    double idle = count_window(cluster, command, 0);
    return (count_window(cluster, command, REPEAT_COUNT) - idle) / REPEAT_COUNT;
}

/* ---- many clients with pipelines ---- */

struct writer {
    uint32_t node, value_bytes;
    uint64_t until_ns, write_count;
};

static void
writer_main(void *arg)
{
    struct writer *writer = arg;
    struct skein_addr addr = sim_host_addr(writer->node, TRANSCRIPT_CLIENT_PORT);
    struct kv_client *client;
    struct kv_reply reply;
    static const uint8_t zeros[CROWD_VALUE_BYTES];
    const struct kv_arg value = {zeros, writer->value_bytes};
    int rc = kv_client_connect(&client, &addr, SKEIN_NEVER);
    skein_assert(rc == 0);
    for (; skein_now_ns() < writer->until_ns; writer->write_count += PIPELINE_COUNT) {
        for (uint32_t i = 0; i < PIPELINE_COUNT; i++) {
            uint16_t number = (uint16_t)skein_random();
            const struct kv_arg key = {(const uint8_t *)&number, sizeof number};
            kv_client_send(client, (struct kv_arg[]){{(const uint8_t *)"SET", 3}, key, value}, 3);
        }
        for (uint32_t i = 0; i < PIPELINE_COUNT; i++) {
            rc = kv_client_receive(client, &reply, SKEIN_NEVER);
            skein_assert(rc == 0 && reply.type != KV_REPLY_ERROR);
            kv_reply_deinit(&reply);
        }
    }
    kv_client_close(client);
}

/* Busy nodes take milliseconds for a message, which the simulator can only show as latency. */
static double
measure_pipelines(struct cluster *cluster, uint32_t node_count, bool is_crowd)
{
    struct writer writers[CROWD_COUNT];
    uint32_t count = is_crowd ? CROWD_COUNT : WRITER_COUNT;
    struct skein_scope scope;
    uint64_t before = packet_count(cluster), write_count = 0;
    sim_net_options(cluster->world.net)->latency_ns_max = BUSY_LATENCY_NS;
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < count; i++) {
        writers[i] = (struct writer){1 + i % node_count, is_crowd ? CROWD_VALUE_BYTES : 2,
                                     skein_deadline_in(SECOND_NS / (is_crowd ? 20 : 2))};
        int rc = skein_spawn(&scope, "writer", writer_main, &writers[i], SKEIN_STACK_LARGE);
        skein_assert(rc == 0);
    }
    skein_scope_join(&scope);
    for (uint32_t i = 0; i < count; i++)
        write_count += writers[i].write_count;
    return (double)(packet_count(cluster) - before) / (double)write_count;
}

static int
client_main(void *arg)
{
    struct cluster *cluster = arg;
    cluster->client =
        (struct transcript){"traffic", .world = &cluster->world, .within_ns = 60 * SECOND_NS};
    form(cluster);
    for (size_t i = 0; i < BASE_COUNT_OF(commands); i++)
        cluster->packets[i] = measure(cluster, &commands[i]);
    run(cluster, NULL, "a.");
    (void)!skein_sleep(skein_deadline_in(WINDOW_NS));
    cluster->pipelined = measure_pipelines(cluster, 1, false);
    cluster->spread = measure_pipelines(cluster, cluster->node_count, false);
    cluster->crowded = measure_pipelines(cluster, 1, true);
    sim_world_stop(&cluster->world);
    return skein_sleep(SKEIN_NEVER);
}

/* ---- comparing clusters ---- */

static void
simulate(struct cluster *cluster)
{
    struct sim_world *world = &cluster->world;
    sim_world_open(world, 1, NULL);
    world->owner = cluster;
    world->event_count_max = UINT64_MAX;
    struct sim_net_options *net = sim_net_options(world->net);
    net->latency_ns_min = 50000;
    net->latency_ns_max = 100000;
    net->tail_per_mille = 0;
    net->piece_bytes_max = UINT64_C(1) << 40;
    for (uint32_t i = 0; i <= cluster->node_count; i++) {
        struct sim_host *host = sim_host_add(world, sim_disk_open(world));
        bool is_node = i < cluster->node_count;
        sim_disk_faults(host->disk)->is_steady = true;
        host->shard_count = is_node;
        host->main_fn = is_node ? node_main : client_main;
        host->main_arg = is_node ? (void *)host : cluster;
        sim_host_start(host);
    }
    bool has_ended = sim_world_run(world, UINT64_MAX);
    skein_assert(has_ended && world->stopped);
    sim_world_close(world);
}

static double
pair_count(const struct cluster *cluster)
{
    return cluster->node_count * (cluster->node_count - 1.0);
}

static bool
is_within_bounds(const struct cluster *first, const struct cluster *cluster, size_t at)
{
    double base = first->packets[at] > PACKETS_MIN ? first->packets[at] : PACKETS_MIN;
    double packets = cluster->packets[at];
    if (commands[at].growth == GROWS_NOT)
        return packets <= base * FLAT_GROWTH_MAX;
    if (commands[at].growth == GROWS_WITH_NODES)
        return packets <= base * (cluster->node_count + 1.0) / (first->node_count - 1.0);
    /* With the same nodes, more partitions may only bring the remaining pairs into use. */
    return packets <= PAIR_PACKETS_MAX * pair_count(cluster) &&
           (cluster->node_count == first->node_count ||
            packets <= base * pair_count(cluster) / pair_count(first));
}

static bool
report(const char *name, double packets, bool fits)
{
    printf("  %-26s %8.2f%s\n", name, packets, fits ? "" : "  FAILED: too many");
    return fits;
}

int
main(int argc, char **argv)
{
    static struct cluster clusters[CLUSTER_COUNT_MAX];
    int count = argc / 2;
    bool passed = true, is_valid = argc % 2 == 1 && count >= 1 && count <= CLUSTER_COUNT_MAX;
    for (int i = 0; is_valid && i < count; i++) {
        clusters[i].node_count = (uint32_t)strtoul(argv[1 + 2 * i], NULL, 10);
        clusters[i].partition_count = (uint32_t)strtoul(argv[2 + 2 * i], NULL, 10);
        is_valid =
            clusters[i].node_count >= MEMBER_COUNT && clusters[i].node_count < SIM_MACHINE_MAX;
    }
    if (!is_valid) {
        fprintf(stderr, "usage: %s NODES PARTITIONS [NODES PARTITIONS]...\n", argv[0]);
        return 64;
    }
    for (struct cluster *cluster = clusters; cluster < clusters + count; cluster++) {
        simulate(cluster);
        printf("packets for each command, with %u nodes and %u partitions:\n", cluster->node_count,
               cluster->partition_count);
        for (size_t at = 0; at < BASE_COUNT_OF(commands); at++)
            passed &= report(commands[at].name, cluster->packets[at],
                             is_within_bounds(clusters, cluster, at));
        bool fits = cluster->pipelined * WRITER_COUNT * PIPELINE_COUNT <=
                    WAVE_PACKETS_MAX * pair_count(cluster) + cluster->partition_count / 2.0;
        passed &= report("pipelined SET, one node", cluster->pipelined, fits);
        report("pipelined SET, all nodes", cluster->spread, true);
        passed &= report("pipelined SET, full waves", cluster->crowded,
                         cluster->crowded <= cluster->pipelined);
        fflush(stdout);
    }
    return !passed;
}
