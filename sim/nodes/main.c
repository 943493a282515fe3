/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A seeded world for the messages of skein/cluster.h. Handlers are slow, fail, refuse and reply,
 * and the queues are small. With an odd seed, nodes also crash, close, move to another port and are
 * cut off. It uses only public functions, so it can be linked to a release too.
 */
#include <string.h>

#include "sim/nodes/world.h"
#include "skein/memory.h"
#include "skein/net.h"

#define BUSY_NS (15 * SECOND_NS)
#define PORT_COUNT 2u
/* Later messages are short, because encryption takes most of a run's time. */
#define LARGE_BYTES_MAX (12u << 20)

struct world world;

static uint64_t
draw(uint64_t count)
{
    return skein_random() % count;
}

static size_t
draw_bytes(bool is_reply)
{
    size_t most = world.queue_bytes_max / 4;
    if (world.sent_bytes > LARGE_BYTES_MAX)
        return 5;
    if (draw(is_reply ? 3 : 30) == 0)
        return most - draw(2) * draw(most / 2);
    return 5 + draw(1000);
}

static void
send_one(struct node *node, uint32_t to, bool is_reply)
{
    if (world.sent_count == MESSAGES_MAX || !node->cluster)
        return;
    size_t bytes = draw_bytes(is_reply);
    uint8_t *body = skein_alloc(bytes);
    if (!body)
        return;
    uint32_t index = world.sent_count++;
    struct sent *sent = &world.sent[index];
    *sent = (struct sent){.from = node->number,
                          .from_process = node->process,
                          .to = to,
                          .options.any_one = to == 0,
                          .bytes = bytes,
                          .is_reply = is_reply,
                          .is_sending = true,
                          .excused_ns = world.now_ns,
                          .outcome = NO_OUTCOME};
    sent->options.guarantee = (enum skein_cluster_guarantee)draw(3);
    sent->options.timeout_ns = draw(5) ? SKEIN_NEVER : 500 * MS_NS;
    sent->options.durable = sent->options.guarantee && draw(3) == 0;
    if (world.has_slow_handlers)
        sent->handling_ns = draw(draw(40) ? 20 * MS_NS : 3 * SECOND_NS);
    if (world.has_failing_handlers) {
        sent->failure_count = draw(20) ? 0 : 1 + (uint32_t)draw(3);
        sent->is_refused = draw(10) == 0;
    }
    sent->wants_reply = draw(is_reply ? 8 : 2) == 0;
    world.sent_bytes += sent->bytes;
    memset(body, (uint8_t)bytes, bytes);
    memcpy(body, &index, sizeof index);
    if (to == 0)
        judge_send(sent, skein_cluster_send_tag(node->cluster, "all", body, sent->bytes,
                                                &sent->options, &sent->id, SKEIN_NEVER));
    else
        judge_send(sent, skein_cluster_send(node->cluster, &world.nodes[to].key.public_key, body,
                                            sent->bytes, &sent->options, &sent->id, SKEIN_NEVER));
    skein_free(body);
}

static int
on_message(void *arg, const struct skein_cluster_message *message)
{
    struct node *node = arg;
    struct skein_cluster *cluster = node->cluster;
    uint32_t index;
    memcpy(&index, message->data, sizeof index);
    struct sent *sent = &world.sent[index];
    judge_offer(node, sent, message);
    if (sent->handling_ns && skein_sleep(skein_deadline_in(sent->handling_ns)) < 0)
        return -SKEIN_ECANCELED;
    world.progress_ns = world.now_ns;
    if (!cluster || sent->offer_count <= sent->failure_count) {
        if (sent->options.guarantee == SKEIN_CLUSTER_AT_MOST_ONCE)
            judge_verdict(node, sent, false);
        return -SKEIN_EREFUSED; /* the code alone refuses nothing */
    }
    uint32_t next = world.is_pipeline ? node->number + 1 : sent->from;
    if (sent->wants_reply && next <= NODE_COUNT)
        send_one(node, next, true);
    judge_verdict(node, sent, !sent->is_refused);
    return sent->is_refused ? skein_cluster_refuse(cluster, message) : 0;
}

static int
find(void *arg, struct skein_cluster_found *out_found, uint64_t deadline_ns)
{
    for (uint32_t i = 0; i < NODE_COUNT * PORT_COUNT; i++)
        out_found->addrs[out_found->count++] =
            skein_sim_addr(1 + i / PORT_COUNT, (uint16_t)(SKEIN_CLUSTER_PORT + i % PORT_COUNT));
    return 0;
}

static void
produce(struct node *node)
{
    while (skein_sleep(skein_deadline_in(draw(SECOND_NS))) == 0) {
        bool has_formed = skein_cluster_members(node->cluster, NULL, 0) == NODE_COUNT;
        if (world.is_ending || !(has_formed || world.has_faults))
            continue;
        if (world.has_faults && draw(30) == 0)
            return;
        uint32_t to = (uint32_t)draw(NODE_COUNT + 1);
        for (uint64_t count = draw(4) ? 2 : draw(60); count > 0 && !world.is_ending; count--)
            send_one(node, to, false);
    }
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct node *node = &world.nodes[number];
    char listen[32], why[SKEIN_WHY_BYTES_MAX];
    world.sim = sim;
    *node = (struct node){number, node->process + 1, node->key};
    snprintf(listen, sizeof listen, "0.0.0.0:%u", SKEIN_CLUSTER_PORT + (unsigned)draw(PORT_COUNT));
    const struct skein_cluster_options options = {.secret = "sixteen bytes or more",
                                                  .data_dir = "/cluster",
                                                  .key = &node->key,
                                                  .listen = listen,
                                                  .find = find,
                                                  .tags = "all",
                                                  .queue_bytes_max = world.queue_bytes_max,
                                                  .on_message = on_message,
                                                  .on_outcome = judge_outcome,
                                                  .arg = node};
    int rc = skein_gossip_cluster_open(&node->cluster, &options, why);
    if (rc == -SKEIN_ECORRUPT || rc == -SKEIN_EINVALID)
        skein_sim_fail(sim, "node %u: %s", number, why);
    if (rc < 0)
        return 0;
    produce(node);
    struct skein_cluster *cluster = node->cluster;
    node->cluster = NULL;
    skein_cluster_close(cluster);
    return 0;
}

/* Whatever was not lost with its sender's process must get an outcome, or the time runs out. */
static int
workload_main(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    while (!judge_progress() || !world.is_ending) {
        skein_sleep(skein_deadline_in(100 * MS_NS));
        world.now_ns += 100 * MS_NS;
        world.is_ending = world.now_ns > BUSY_NS && skein_sim_calm(sim) && world.sent_count > 0;
    }
    return 0;
}

static void
prepare(struct skein_sim_options *options)
{
    if (options->seed % 2 == 0)
        options->faults = 0;
    else
        options->always.loss = 50;
}

static int
run_seed(const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    static const size_t queue_bytes[] = {16u << 10, 64u << 10,
                                         (size_t)4 * SKEIN_CLUSTER_MESSAGE_BYTES_MAX};
    memset(&world, 0, sizeof world);
    world.now_ns = 1;
    world.has_faults = options->faults != 0 || options->always.loss != 0;
    world.has_slow_handlers = options->seed & 2;
    world.has_failing_handlers = options->seed & 4;
    world.is_pipeline = options->seed & 8;
    world.queue_bytes_max = queue_bytes[options->seed % 3];
    for (uint32_t i = 1; i <= NODE_COUNT; i++) {
        const uint8_t key_seed[SKEIN_KEY_SEED_BYTES] = {(uint8_t)i, (uint8_t)options->seed};
        int rc = skein_key_from_seed(&world.nodes[i].key, key_seed);
        if (rc < 0)
            return rc;
    }
    return skein_sim_run(options, out_result);
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    program.options.node_count = NODE_COUNT;
    program.options.node_main = node_main;
    program.options.workload_main = workload_main;
    program.options.faults_ns = BUSY_NS;
    program.prepare = prepare;
    program.run = run_seed;
    return skein_sim_main(&program, argc, argv);
}
