/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A transaction never has an earlier time than a write that was acknowledged in one of its
 * partitions before it began. Key versions do not protect the time, so it shows a stale answer even
 * where no key has changed.
 *
 * A client writes at a partition's leader, and then starts a transaction at another node. It
 * hurries to any node that is deposed and does not know it yet.
 */
#include <inttypes.h>
#include <stdio.h>

#include "kv/server/server.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "kv/sim/transactions/transactions.h"

#define LOOK_NS (40 * MS_NS)
#define IDLE_ONE_IN 100
#define TAG_COUNT 16u
#define KEY_BYTES 24
#define RETURN_TIME "local t = redis.call('TIME') return t[1] * 1000 + math.floor(t[2] / 1000)"

static const char write_script[] = "redis.call('INCR', KEYS[1]) " RETURN_TIME;
static const char read_script[] = "redis.call('MGET', KEYS[1], KEYS[2]) " RETURN_TIME;

static struct kv_arg
name_key(char out_key[KEY_BYTES], uint32_t tag, const char *use)
{
    int count = snprintf(out_key, KEY_BYTES, "clock:{%u}%s", tag, use);
    return (struct kv_arg){(const uint8_t *)out_key, (size_t)count};
}

static int64_t
ask_node(struct sim_cluster *cluster, uint32_t node, const char *const *words)
{
    struct kv_client *client = transactions_connect(cluster, node);
    if (!client)
        return -1;
    int64_t value = transactions_ask(client, words);
    kv_client_close(client);
    return value;
}

/* Node 0 is any. */
static void
write_then_read(struct sim_cluster *cluster, uint32_t tag, uint32_t far_tag, uint32_t writer,
                uint32_t reader)
{
    char written[KEY_BYTES], near[KEY_BYTES], far[KEY_BYTES];
    name_key(written, tag, "written");
    name_key(near, tag, "read");
    name_key(far, far_tag, "read");
    int64_t write_ms =
        ask_node(cluster, writer, (const char *const[]){"EVAL", write_script, "1", written, NULL});
    sim_trace_text(&cluster->world.trace, 0, "CLK", "w %u %u %d", writer, reader, write_ms > 0);
    if (write_ms < 0)
        return;
    int64_t read_ms = ask_node(cluster, reader,
                               (const char *const[]){"EVAL_RO", read_script, "2", near, far, NULL});
    sim_trace_text(&cluster->world.trace, 0, "CLK", "r %u %u %ld", writer, reader,
                   read_ms < 0 ? -1 : read_ms - write_ms);
    if (read_ms >= 0 && read_ms < write_ms)
        sim_violation(cluster, SIM_SAFETY,
                      "the time of a transaction on %s and %s is %" PRId64
                      " ms before that of an earlier write",
                      near, far, write_ms - read_ms);
}

/* The second key is best in a partition that @node really leads, which has the same clock. */
static void
look_at(const struct sim_node *node, const uint32_t slots[TAG_COUNT])
{
    const struct kv_server *server =
        sim_node_up(node) && node->kv ? kv_node_server(node->kv) : NULL;
    const struct sim_node *successor = NULL;
    uint32_t stale_tag = 0, far_tag = transactions_below(TAG_COUNT);
    if (!server || server->layout->count < 2)
        return;
    for (uint32_t tag = 0; tag < TAG_COUNT; tag++) {
        uint32_t group = kv_layout_owner(server->layout, slots[tag])->id;
        const struct replica *replica = sim_node_group(node, group);
        if (!replica || !replica_leads(replica))
            continue;
        const struct sim_node *leader = sim_leader_of(node->cluster, group);
        if (leader == node) {
            far_tag = tag;
        } else {
            stale_tag = tag;
            successor = leader;
        }
    }
    if (successor)
        write_then_read(node->cluster, stale_tag, far_tag, successor->host->number,
                        node->host->number);
}

/* The version of an absent key changes with every expiry, which would hide a stale answer. */
static bool
create_key(struct sim_cluster *cluster, uint32_t tag)
{
    char key[KEY_BYTES];
    name_key(key, tag, "read");
    return ask_node(cluster, 0, (const char *const[]){"INCR", key, NULL}) > 0;
}

void
clock_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    uint32_t created_count = 0, slots[TAG_COUNT];
    char key[KEY_BYTES];
    for (uint32_t tag = 0; tag < TAG_COUNT; tag++)
        slots[tag] = kv_slot(name_key(key, tag, ""));
    while (skein_sleep(skein_deadline_in(LOOK_NS)) == 0 && cluster->faults_on) {
        if (!sim_transactions_are_on(cluster) || !cluster->transactions->are_due)
            continue;
        if (created_count < TAG_COUNT)
            created_count += create_key(cluster, created_count);
        if (transactions_below(IDLE_ONE_IN) == 0) {
            uint32_t far_tag = transactions_below(TAG_COUNT);
            write_then_read(cluster, transactions_below(TAG_COUNT), far_tag, 0, 0);
        }
        for (uint32_t i = 0; i < cluster->plan.node_count; i++)
            look_at(&cluster->nodes[i], slots);
    }
}
