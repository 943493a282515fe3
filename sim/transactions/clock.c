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
#include "replica/white_box.h"
#include "sim/transactions/transactions.h"

#define LOOK_NS (25 * SIM_MS)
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
write_then_read(struct sim_cluster *cluster, uint32_t tag, uint32_t writer, uint32_t reader)
{
    char written[KEY_BYTES], near[KEY_BYTES], far[KEY_BYTES];
    name_key(written, tag, "written");
    name_key(near, tag, "read");
    name_key(far, transactions_below(TAG_COUNT), "read");
    int64_t write_ms =
        ask_node(cluster, writer, (const char *const[]){"EVAL", write_script, "1", written, NULL});
    if (write_ms < 0)
        return;
    int64_t read_ms = ask_node(cluster, reader,
                               (const char *const[]){"EVAL_RO", read_script, "2", near, far, NULL});
    if (read_ms >= 0 && read_ms < write_ms)
        sim_violation(cluster, SIM_SAFETY,
                      "the time of a transaction on %s and %s is %" PRId64
                      " ms before that of an earlier write",
                      near, far, write_ms - read_ms);
}

/* The real leader of @slot if @node wrongly believes to lead it, or else NULL. */
static const struct sim_node *
successor_of(const struct sim_node *node, uint32_t slot)
{
    const struct kv_server *server =
        sim_node_up(node) && node->kv ? kv_node_server(node->kv) : NULL;
    if (!server || server->layout->count < 2)
        return NULL;
    uint32_t group = kv_layout_owner(server->layout, slot)->id;
    const struct replica *replica = sim_node_group(node, group);
    if (!replica || !replica_leads(replica))
        return NULL;
    const struct sim_node *leader = sim_leader_of(node->cluster, group);
    return leader == node ? NULL : leader;
}

static void
look(struct sim_cluster *cluster, uint32_t tag)
{
    char key[KEY_BYTES];
    uint32_t slot = kv_slot(name_key(key, tag, ""));
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct sim_node *successor = successor_of(&cluster->nodes[i], slot);
        if (successor)
            write_then_read(cluster, tag, successor->host->number, i + 1);
    }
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
    uint32_t created_count = 0;
    while (skein_sleep(skein_deadline_in(LOOK_NS)) == 0 && cluster->faults_on) {
        if (!sim_transactions_are_on(cluster) || !cluster->transactions->are_due)
            continue;
        if (created_count < TAG_COUNT)
            created_count += create_key(cluster, created_count);
        if (transactions_below(IDLE_ONE_IN) == 0)
            write_then_read(cluster, transactions_below(TAG_COUNT), 0, 0);
        for (int i = 0; i < 4; i++)
            look(cluster, transactions_below(TAG_COUNT));
    }
}
