/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: whole nodes of skein/cluster.h, with their TLS and their files, under the simulator's
 * crashes, partitions, loss and disk errors. Concurrent starts never choose two sets of founders,
 * and messages keep their guarantees.
 *
 *     cluster_sim_test formation|messages FIRST_SEED COUNT
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/units.h"
#include "skein/cluster.h"
#include "skein/fiber.h"
#include "skein/net.h"
#include "skein/sim.h"

#define NODES_MAX 8
#define MESSAGES_MAX 4096
#define NO_OUTCOME 1

struct sent {
    uint32_t from, to, from_process;
    struct skein_cluster_send_options options;
    uint64_t id;
    bool accepted;
    int outcome;
    uint32_t delivery_count;
};

struct node {
    struct world *world;
    uint32_t number, process;
    struct skein_key key;
    bool decided;
    /* The newest ordered messages that this process has handled, by sender, plus 1. */
    uint32_t newest_durable[NODES_MAX], newest[NODES_MAX][256];
};

/* It lives outside the machines, so it survives their crashes. */
struct world {
    struct skein_sim *sim;
    uint32_t node_count, listed_count;
    struct node nodes[NODES_MAX];
    struct skein_cluster_founders founders;
    struct sent sent[MESSAGES_MAX];
    uint32_t sent_count;
};

static uint64_t repeat_count, given_up_count, recovered_count, message_count;

static void
pause_ms(uint64_t most)
{
    skein_sleep(skein_deadline_in(skein_random() % (most * MS_NS)));
}

static int
find(void *arg, struct skein_cluster_found *out_found, uint64_t deadline_ns)
{
    const struct world *world = ((struct node *)arg)->world;
    out_found->listed_count = world->listed_count;
    out_found->count = world->listed_count ? world->listed_count : world->node_count;
    for (uint32_t i = 0; i < out_found->count; i++)
        out_found->addrs[i] = skein_sim_addr(i + 1, SKEIN_CLUSTER_PORT);
    return 0;
}

static struct skein_cluster *
open_node(struct node *node, struct skein_cluster_options options)
{
    struct skein_endpoint own = {.addr = skein_sim_addr(node->number, SKEIN_CLUSTER_PORT)};
    char listen[SKEIN_ENDPOINT_TEXT_BYTES], why[SKEIN_WHY_BYTES_MAX];
    struct skein_cluster *cluster;
    options.secret = "sixteen bytes or more";
    options.listen = skein_net_format(&own, listen);
    options.data_dir = "/cluster";
    options.key = &node->key;
    options.find = find;
    options.arg = node;
    int rc = skein_gossip_cluster_open(&cluster, &options, why);
    if (rc == -SKEIN_ECORRUPT || rc == -SKEIN_EINVALID)
        skein_sim_fail(node->world->sim, "node %u: %s", node->number, why);
    return rc == 0 ? cluster : NULL;
}

/* ---- formation ---- */

static int
found(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct world *world = arg;
    struct skein_cluster_founders founders;
    world->sim = sim;
    pause_ms(1500);
    struct skein_cluster *cluster =
        open_node(&world->nodes[number], (struct skein_cluster_options){.expect_count = 3});
    if (cluster && skein_cluster_founders(cluster, &founders, SKEIN_NEVER) == 0) {
        if (world->founders.count && (founders.id != world->founders.id ||
                                      memcmp(founders.keys, world->founders.keys, 96) != 0))
            skein_sim_fail(sim, "node %u has founded a second cluster", number);
        world->founders = founders;
        world->nodes[number].decided = true;
        skein_sleep(SKEIN_NEVER);
    }
    skein_cluster_close(cluster);
    return 0;
}

static int
await_founders(struct skein_sim *sim, void *arg)
{
    struct world *world = arg;
    for (uint32_t i = 1; i <= world->node_count; i++)
        while (!world->nodes[i].decided)
            pause_ms(100);
    return world->founders.count != 3;
}

/* ---- messages ---- */

static void
check_order(struct node *node, uint32_t index)
{
    struct world *world = node->world;
    const struct sent *sent = &world->sent[index];
    uint32_t *newest = &node->newest[sent->from][sent->from_process % 256];
    bool durable = sent->options.durable && sent->accepted;
    if (index < *newest || (durable && index < node->newest_durable[sent->from]))
        skein_sim_fail(world->sim, "ordered message %u came twice or late", index);
    *newest = index + 1;
    if (durable)
        node->newest_durable[sent->from] = index + 1;
    for (uint32_t i = 0; i < index; i++) {
        const struct sent *before = &world->sent[i];
        if (before->from == sent->from && before->to == sent->to && before->accepted &&
            before->options.guarantee == SKEIN_CLUSTER_ORDERED &&
            before->options.timeout_ns == SKEIN_NEVER && before->delivery_count == 0 &&
            (before->options.durable ||
             (before->from_process == sent->from_process && !sent->options.durable)))
            skein_sim_fail(world->sim, "ordered message %u overtook %u", index, i);
    }
}

static int
on_message(void *arg, const struct skein_cluster_message *message)
{
    struct node *node = arg;
    struct world *world = node->world;
    uint32_t index;
    memcpy(&index, message->data, sizeof index);
    struct sent *sent = &world->sent[index];
    pause_ms(10);
    if (skein_random() % 20 == 0)
        return -SKEIN_EAGAIN;
    if (sent->to != node->number ||
        !skein_public_key_equal(&message->from, &world->nodes[sent->from].key.public_key))
        skein_sim_fail(world->sim, "message %u has the wrong sender or addressee", index);
    if (sent->outcome == -SKEIN_ETIMEDOUT)
        skein_sim_fail(world->sim, "message %u was reported as not delivered", index);
    if (sent->options.guarantee == SKEIN_CLUSTER_AT_MOST_ONCE && sent->delivery_count)
        skein_sim_fail(world->sim, "message %u came twice", index);
    if (sent->options.guarantee == SKEIN_CLUSTER_ORDERED)
        check_order(node, index);
    repeat_count += sent->delivery_count++ > 0;
    recovered_count += sent->from_process != world->nodes[sent->from].process;
    return 0;
}

static void
on_outcome(void *arg, uint64_t id, const struct skein_public_key *to, int status)
{
    struct node *node = arg;
    struct world *world = node->world;
    for (uint32_t i = world->sent_count; i-- > 0;) {
        struct sent *sent = &world->sent[i];
        if (sent->from != node->number || sent->id != id)
            continue;
        bool delivered = sent->delivery_count > 0;
        if ((status == 0 && !delivered) ||
            (status != 0 && status != -SKEIN_EUNKNOWN && delivered) ||
            (sent->outcome != NO_OUTCOME && !sent->options.durable))
            skein_sim_fail(world->sim, "message %u has a wrong or second outcome, %d", i, status);
        given_up_count += status != 0;
        sent->outcome = status;
        return;
    }
}

static void
send_one(struct node *node, struct skein_cluster *cluster)
{
    struct world *world = node->world;
    uint32_t body[300] = {world->sent_count++};
    struct sent *sent = &world->sent[body[0]];
    *sent =
        (struct sent){.from = node->number,
                      .to = 1 + (uint32_t)(skein_random() % world->node_count),
                      .from_process = node->process,
                      .options = {.guarantee = (enum skein_cluster_guarantee)(skein_random() % 3),
                                  .timeout_ns = skein_random() % 5 ? SKEIN_NEVER : 500 * MS_NS},
                      .outcome = NO_OUTCOME};
    sent->options.durable = sent->options.guarantee && skein_random() % 2;
    sent->accepted =
        skein_cluster_send(cluster, &world->nodes[sent->to].key.public_key, body,
                           4 + skein_random() % 1000, &sent->options, &sent->id, SKEIN_NEVER) == 0;
    message_count += sent->accepted;
}

static int
talk(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct world *world = arg;
    struct node *node = &world->nodes[number];
    world->sim = sim;
    *node = (struct node){world, number, node->process + 1, node->key};
    struct skein_cluster *cluster = open_node(
        node, (struct skein_cluster_options){.on_message = on_message, .on_outcome = on_outcome});
    while (cluster && !skein_cancelled()) {
        if (!skein_sim_calm(sim) && world->sent_count < MESSAGES_MAX)
            send_one(node, cluster);
        pause_ms(100);
    }
    skein_cluster_close(cluster);
    return 0;
}

/* Whatever was not lost with its sender's process must get an outcome, or time runs out. */
static int
await_outcomes(struct skein_sim *sim, void *arg)
{
    struct world *world = arg;
    while (!skein_sim_calm(sim))
        pause_ms(100);
    skein_sleep(skein_deadline_in(1000 * MS_NS));
    for (uint32_t i = 0; i < world->sent_count; i++) {
        const struct sent *sent = &world->sent[i];
        while (sent->accepted && sent->outcome == NO_OUTCOME &&
               (sent->options.durable || sent->from_process == world->nodes[sent->from].process))
            pause_ms(100);
        if (sent->options.guarantee && sent->options.timeout_ns == SKEIN_NEVER && sent->outcome < 0)
            skein_sim_fail(sim, "message %u was given up without a timeout", i);
    }
    return 0;
}

static bool
run_seed(bool formation, uint64_t seed)
{
    static struct world world;
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    char why[SKEIN_WHY_BYTES_MAX];
    /* Without a list, 3 founders are safe among up to 5 nodes; with one, among any number. */
    memset(&world, 0, sizeof world);
    world.node_count = !formation ? 3 : seed % 2 ? 5 : 7;
    world.listed_count = formation && seed % 2 == 0 ? 3 + (uint32_t)(seed / 2 % 5) : 0;
    for (uint32_t i = 1; i <= world.node_count; i++) {
        uint8_t key_seed[SKEIN_KEY_SEED_BYTES] = {(uint8_t)i, (uint8_t)seed};
        world.nodes[i] = (struct node){&world, i};
        if (skein_key_from_seed(&world.nodes[i].key, key_seed) < 0)
            return false;
    }
    options.seed = seed;
    options.node_count = world.node_count;
    options.node_main = formation ? found : talk;
    options.workload_main = formation ? await_founders : await_outcomes;
    options.arg = &world;
    if (skein_sim_set(&options,
                      formation ? "partition=100,fault-gap-ms=400,faults-ms=12000,time-ms=120000"
                                : "crash=25,power-loss=25,faults-ms=15000,time-ms=120000",
                      why) < 0 ||
        skein_sim_set(&options, "loss=5%", why) < 0 || skein_sim_run(&options, &result) < 0)
        abort();
    if (result.verdict != SKEIN_SIM_PASSED)
        printf("%s\nreplay: cluster_sim_test %s %" PRIu64 " 1\n", result.why,
               formation ? "formation" : "messages", seed);
    return result.verdict == SKEIN_SIM_PASSED;
}

int
main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: cluster_sim_test formation|messages FIRST_SEED COUNT\n");
        return 64;
    }
    bool formation = strcmp(argv[1], "formation") == 0;
    uint64_t first = strtoull(argv[2], NULL, 10), count = strtoull(argv[3], NULL, 10), passed = 0;
    for (uint64_t seed = first; seed < first + count; seed++)
        passed += run_seed(formation, seed);
    printf("%s: %" PRIu64 " of %" PRIu64 " seeds passed\n", argv[1], passed, count);
    if (!formation)
        printf("%" PRIu64 " messages, %" PRIu64 " repeated, %" PRIu64 " given up, %" PRIu64
               " delivered after their sender's restart\n",
               message_count, repeat_count, given_up_count, recovered_count);
    return passed != count || (!formation && message_count == 0);
}
