/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripts that enqueue a job take ids from one counter, and so run in groups. Each client must get
 * its own replies, and no id may be given out twice.
 */
#include <stdio.h>

#include "kv/sim/transactions/transactions.h"

#define SCRIPT_COUNT_MAX 3

static const char enqueue_script[] = "local id = redis.call('INCR', KEYS[1]) "
                                     "return {id, redis.call('SETNX', 'job:' .. id, 1), "
                                     "redis.call('INCR', 'jobs:total'), ARGV[1] + 0}";

static enum workload_outcome
receive_one(struct workload_call *call)
{
    uint32_t later_count = call->unanswered - 1;
    call->unanswered = 1;
    enum workload_outcome outcome = workload_receive(call);
    call->unanswered = later_count;
    return outcome;
}

void
jobs_turn(struct workload_call *call)
{
    struct jobs *jobs = &transactions_of(call->client)->jobs;
    uint32_t count = 1 + transactions_below(SCRIPT_COUNT_MAX), token = transactions_below(1u << 30);
    int64_t last_id = jobs->answered_id;
    char text[16];
    for (uint32_t i = 0; i < count; i++) {
        snprintf(text, sizeof(text), "%u", token + i);
        WORKLOAD_SEND(call, "EVAL", enqueue_script, "1", "jobs:id", text);
    }
    for (uint32_t i = 0; i < count; i++) {
        if (receive_one(call) != WORKLOAD_DONE || !workload_expect_array(call, 4))
            break;
        const struct kv_reply *got = call->reply.elements;
        if (got[0].integer <= last_id || got[1].integer != 1 || got[2].integer != got[0].integer ||
            got[3].integer != token + i)
            sim_violation(
                call->client->cluster, SIM_SAFETY,
                "the scripts on one counter did not run in order: client %u got id %lld after %lld",
                call->client->number, (long long)got[0].integer, (long long)last_id);
        last_id = got[0].integer;
        transactions_of(call->client)->answered_count++;
    }
    if (last_id > jobs->answered_id)
        jobs->answered_id = last_id;
}
