/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two ways to enqueue a job. In a pipeline, the push must not overtake the SET of the job's data.
 * With scripts that take ids from one counter, and so run in groups, each client must get its own
 * replies, and no id may be given out twice.
 */
#include <stdio.h>

#include "resp/resp.h"
#include "sim/transactions/transactions.h"

#define SCRIPT_COUNT_MAX 3

enum { JOB_STORED = 1, JOB_ARRIVED_EMPTY = 2 };

static const char enqueue_script[] = "local id = redis.call('INCR', KEYS[1]) "
                                     "return {id, redis.call('SETNX', 'job:' .. id, 1), "
                                     "redis.call('INCR', 'jobs:total'), ARGV[1] + 0}";

/* A SET that has failed excuses the missing data. Either fact may become known first. */
static void
note(struct workload_call *call, uint64_t job, uint8_t fact)
{
    uint8_t *facts = &transactions_of(call->client)->jobs.facts[job % JOBS_COUNT_MAX];
    if ((*facts |= fact) == (JOB_STORED | JOB_ARRIVED_EMPTY))
        sim_violation(call->client->cluster, SIM_SAFETY, "job %u arrived before its data",
                      (unsigned)job);
}

static enum workload_outcome
receive_one(struct workload_call *call)
{
    uint32_t later_count = call->unanswered - 1;
    call->unanswered = 1;
    enum workload_outcome outcome = workload_receive(call);
    call->unanswered = later_count;
    return outcome;
}

static void
produce(struct workload_call *call)
{
    struct jobs *jobs = &transactions_of(call->client)->jobs;
    char id[16], key[32];
    if (jobs->count == JOBS_COUNT_MAX)
        return;
    uint32_t job = jobs->count++;
    snprintf(id, sizeof(id), "%u", job);
    snprintf(key, sizeof(key), "job:data:%u", job);
    WORKLOAD_SEND(call, "SET", key, "data");
    WORKLOAD_SEND(call, "LPUSH", "jobs:waiting", id);
    if (receive_one(call) != WORKLOAD_DONE)
        return;
    note(call, job, JOB_STORED);
    (void)receive_one(call);
}

static void
consume(struct workload_call *call)
{
    char key[40];
    int64_t job;
    WORKLOAD_SEND(call, "BLPOP", "jobs:waiting", "0.3");
    if (workload_receive(call) != WORKLOAD_DONE || call->reply.element_count != 2 ||
        call->client->level == REPLICA_STALE ||
        !kv_resp_integer(call->reply.elements[1].text.data, call->reply.elements[1].text.count,
                         &job))
        return;
    snprintf(key, sizeof(key), "job:data:%lld", (long long)job);
    WORKLOAD_SEND(call, "EXISTS", key);
    if (workload_receive(call) == WORKLOAD_DONE && call->reply.integer == 0)
        note(call, (uint64_t)job, JOB_ARRIVED_EMPTY);
}

static void
enqueue_by_scripts(struct workload_call *call)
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

void
jobs_turn(struct workload_call *call)
{
    uint32_t dice = transactions_below(6);
    if (dice == 0)
        produce(call);
    else if (dice < 3)
        consume(call);
    else
        enqueue_by_scripts(call);
}
