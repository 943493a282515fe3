/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that a transaction sees the same time in all partitions. A few keys are always set,
 * renewed and read together, shortly before or after they expire, so each transaction must get the
 * same reply for all of them. A script also stores its current time, and must never find that an
 * earlier script has stored a later time. */
#include <stdio.h>

#include "kv/machine/exec.h"
#include "kv/sim/transactions/transactions.h"

#define KEY_COUNT 3
#define TURN_COUNT 5

static const char *const keys[KEY_COUNT] = {"due:red", "due:green", "due:blue"};

/* Runs one command on each of the three keys. Callers sometimes declare only one key, so that the
 * transaction discovers the others as it runs. */
static const char each_script[] =
    "local replies = {} for i, key in ipairs{'due:red', 'due:green', 'due:blue'} do "
    "replies[i] = redis.call(ARGV[1], key, unpack(ARGV, 2)) end return replies";
static const char clock_script[] =
    "local time = redis.call('TIME') local now = time[1] * 1000 + time[2] / 1000 "
    "return now - (redis.call('GETSET', 'due:clock', string.format('%.0f', now)) or now)";

/* Sends @name with up to three further words for each key, as one transaction. */
static void
send_each(struct workload_call *call, const char *eval, const char *name, const char *a,
          const char *b, const char *c)
{
    uint32_t dice = transactions_below(4);
    if (dice == 0) {
        WORKLOAD_SEND(call, eval, each_script, "3", keys[0], keys[1], keys[2], name, a, b, c);
    } else if (dice == 1) {
        WORKLOAD_SEND(call, eval, each_script, "1", keys[transactions_below(KEY_COUNT)], name, a, b,
                      c);
    } else {
        WORKLOAD_SEND(call, "MULTI");
        for (int i = 0; i < KEY_COUNT; i++)
            WORKLOAD_SEND(call, name, keys[i], a, b, c);
        WORKLOAD_SEND(call, "EXEC");
    }
}

void
sim_deadlines_on_applied(struct sim_cluster *cluster, struct bytes batch)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (kv_batch_open(&reader, batch) < 0 || !memmem(batch.data, batch.count, "due:", 4))
        return;
    while (kv_batch_next(&reader, &argv, &capacity, &argc) == 0)
        if (argv[0].count == 1 && argv[0].data[0] == KV_INTERNAL_EVICT)
            cluster->transactions->eviction_count++;
    mem_free(argv);
}

/* Expects the same reply for each key, unless there was an eviction, which takes the keys one by
 * one. @eviction_count is the count from before the keys were last set. */
static void
expect_alike(struct workload_call *call, uint64_t eviction_count, bool only_reads)
{
    if (workload_receive(call) != WORKLOAD_DONE || !workload_expect_array(call, KEY_COUNT))
        return;
    if (only_reads && workload_lacks_room(&call->reply))
        return;
    const struct kv_reply *replies = call->reply.elements;
    transactions_of(call->client)->answered_count++;
    if (call->client->cluster->transactions->eviction_count != eviction_count)
        return;
    for (int i = 1; i < KEY_COUNT; i++)
        if (replies[i].type != replies[0].type || replies[i].integer != replies[0].integer)
            sim_violation(
                call->client->cluster, SIM_SAFETY,
                "keys with one deadline did not expire together: client %u got %lld and %lld",
                call->client->number, (long long)replies[0].integer, (long long)replies[i].integer);
}

static void
check_clock(struct workload_call *call)
{
    WORKLOAD_SEND(call, "EVAL", clock_script, "1", keys[transactions_below(KEY_COUNT)]);
    if (workload_receive(call) == WORKLOAD_DONE && call->reply.integer < 0)
        sim_violation(call->client->cluster, SIM_SAFETY,
                      "a transaction of client %u ran %lld ms before its predecessor",
                      call->client->number, -(long long)call->reply.integer);
}

void
deadlines_turn(struct workload_call *call)
{
    const struct sim_cluster *cluster = call->client->cluster;
    char ms[16];
    if (!cluster->transactions->are_due)
        return;
    uint64_t eviction_count =
        call->client->level == REPLICA_STALE ? 0 : cluster->transactions->eviction_count;
    snprintf(ms, sizeof(ms), "%u", 1 + transactions_below(4u << transactions_below(6)));
    for (int turn = 0; turn < TURN_COUNT && !call->broken; turn++) {
        uint32_t dice = transactions_below(5);
        if (turn == 0)
            send_each(call, "EVAL", "SET", "1", "PX", ms);
        else if (dice < 2)
            send_each(call, "EVAL", "PEXPIRE", ms, NULL, NULL);
        else if (dice < 4)
            send_each(call, "EVAL_RO", dice == 2 ? "PEXPIRETIME" : "PTTL", NULL, NULL, NULL);
        else
            WORKLOAD_SEND(call, "MGET", keys[0], keys[1], keys[2]);
        expect_alike(call, eviction_count, turn > 0 && dice >= 2);
    }
    if (!call->broken)
        check_clock(call);
}
