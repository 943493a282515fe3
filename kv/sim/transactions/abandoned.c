/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clients that stay on their connections after UNKNOWN and go on writing, as the manual advises.
 * Each appends ascending numbers to its own keys, so a value shows the order in which its writes
 * were applied. No number may follow a higher number that was acknowledged. That also holds if an
 * operator flushes or restores the store meanwhile.
 */
#include <stdio.h>
#include <string.h>

#include "kv/sim/transactions/transactions.h"

#define KEY_COUNT 2u
/* The number of writes per connection. Write number n appends the character FIRST_TAG + n. */
#define WRITE_COUNT 64u
#define FIRST_TAG '0'
#define GAP_NS_MAX (400 * MS_NS)
#define PATIENCE_NS (5 * SECOND_NS)

struct writer {
    struct sim_cluster *cluster;
    uint32_t node;
    struct kv_client *client;
    struct kv_reply reply;
    char keys[KEY_COUNT][40];
    bool is_acknowledged[WRITE_COUNT];
};

static bool
ask(struct writer *writer, const char *const *words)
{
    return workload_ask(&writer->client, &writer->reply, PATIENCE_NS, words) &&
           writer->reply.type != KV_REPLY_ERROR;
}

static void
check(struct writer *writer, const char *key)
{
    if (!ask(writer, WORKLOAD_WORDS("GET", key)) || writer->reply.type != KV_REPLY_BULK)
        return;
    uint32_t acknowledged = 0;
    for (size_t i = 0; i < writer->reply.text.count; i++) {
        uint32_t number = (uint32_t)writer->reply.text.data[i] - FIRST_TAG;
        if (number < acknowledged)
            sim_violation(
                writer->cluster, SIM_SAFETY,
                "write %u of a connection to %s was applied after its acknowledged write %u",
                number, key, acknowledged);
        if (number < WRITE_COUNT && writer->is_acknowledged[number])
            acknowledged = number;
    }
}

/* Appends @number to @key, sometimes with a script. The script's first key is one that all writers
 * share, so that a node other than the client's may coordinate the transaction. */
static bool
append(struct writer *writer, const char *key, uint32_t number)
{
    static const char script[] =
        "redis.call('INCR', KEYS[1]) return redis.call('APPEND', KEYS[2], ARGV[1])";
    const char tag[] = {(char)(FIRST_TAG + number), '\0'};
    if (sim_transactions_are_on(writer->cluster) && transactions_below(4) == 0)
        return ask(writer, WORKLOAD_WORDS("EVAL", script, "2", "abandoned:all", key, tag));
    return ask(writer, WORKLOAD_WORDS("APPEND", key, tag));
}

static bool
pause_while_faulty(const struct writer *writer)
{
    return skein_sleep(skein_deadline_in(
               transactions_pause_ns(writer->cluster, skein_random() % GAP_NS_MAX))) == 0 &&
           writer->cluster->faults_on;
}

static void
use_connection(struct writer *writer)
{
    const char *key = writer->keys[0];
    bool has_failed = false;
    memset(writer->is_acknowledged, 0, sizeof(writer->is_acknowledged));
    for (uint32_t i = 0; i < WRITE_COUNT && writer->client && pause_while_faulty(writer); i++) {
        writer->is_acknowledged[i] = append(writer, key, i);
        has_failed |= !writer->is_acknowledged[i];
        if (!writer->is_acknowledged[i])
            continue;
        if (has_failed)
            check(writer, key);
        key = writer->keys[transactions_below(KEY_COUNT)];
    }
}

static void
writer_main(void *arg)
{
    struct writer *writer = arg;
    for (uint32_t round = 0; pause_while_faulty(writer); round++) {
        for (uint32_t i = 0; i < KEY_COUNT; i++)
            snprintf(writer->keys[i], sizeof(writer->keys[i]), "abandoned:%u:%u:%u", i,
                     writer->node, round);
        writer->client = transactions_connect(writer->cluster, writer->node);
        use_connection(writer);
        workload_close(&writer->client);
    }
    kv_reply_deinit(&writer->reply);
}

void
abandoned_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct writer *writers = mem_alloc(cluster->plan.node_count * sizeof(*writers));
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        writers[i] = (struct writer){cluster, i + 1};
        (void)!skein_spawn(&scope, "abandoned", writer_main, &writers[i], SKEIN_STACK_SMALL);
    }
    skein_scope_join(&scope);
    mem_free(writers);
}
