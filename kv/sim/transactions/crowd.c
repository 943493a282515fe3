/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Several clients of one node send short pipelines at the same time, so that the node combines
 * their batches (kv/server/turn/combine.h). Each counter has a step of its own. So a reply shows
 * whether it is another client's, whether it is stale, and whether an increment was lost or
 * repeated.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/sim/transactions/transactions.h"

#define CLIENT_COUNT 5u
#define KEY_COUNT 6u
#define ROUND_COUNT_MAX 12u
#define STEP_MIN 1009u
#define OTHER_DB "11"

struct counter {
    int64_t least, most; /* in steps */
};

struct member {
    struct sim_cluster *cluster;
    uint32_t burst, number, node, round_count;
    struct kv_client *client;
    struct counter counters[KEY_COUNT];
};

static int64_t
step_of(const struct member *member, uint32_t key)
{
    return STEP_MIN + member->number * KEY_COUNT + key;
}

static void
send_one(struct member *member, uint32_t key, bool writes)
{
    char name[48], step[24];
    int name_bytes =
        snprintf(name, sizeof(name), "crowd:%u:%u:%u", member->burst, member->number, key);
    int step_bytes = snprintf(step, sizeof(step), "%" PRId64, step_of(member, key));
    const struct kv_arg argv[] = {{(const uint8_t *)(writes ? "INCRBY" : "GET"), writes ? 6 : 3},
                                  {(const uint8_t *)name, (size_t)name_bytes},
                                  {(const uint8_t *)step, (size_t)step_bytes}};
    kv_client_send(member->client, argv, writes ? 3 : 2);
}

/* -1 if the reply is none that the command can have. */
static int64_t
value_of(const struct kv_reply *reply, bool writes)
{
    char text[24];
    if (writes)
        return reply->type == KV_REPLY_INTEGER ? reply->integer : -1;
    if (reply->type != KV_REPLY_BULK)
        return reply->type == KV_REPLY_NULL ? 0 : -1;
    snprintf(text, sizeof(text), "%.*s", (int)reply->text.count, (const char *)reply->text.data);
    return strtoll(text, NULL, 10);
}

static void
check(struct member *member, uint32_t key, bool writes, const struct kv_reply *reply)
{
    struct counter *counter = &member->counters[key];
    if (reply->type == KV_REPLY_ERROR) {
        counter->most +=
            writes && reply->text.count >= 7 && memcmp(reply->text.data, "UNKNOWN", 7) == 0;
        return;
    }
    int64_t value = value_of(reply, writes), step = step_of(member, key);
    counter->least += writes;
    counter->most += writes;
    if (value % step != 0 || value / step < counter->least || value / step > counter->most)
        sim_violation(member->cluster, SIM_SAFETY,
                      "among combined pipelines, %s of crowd:%u:%u:%u gave %" PRId64
                      " instead of %" PRId64 " to %" PRId64 " times %" PRId64,
                      writes ? "INCRBY" : "GET", member->burst, member->number, key, value,
                      counter->least, counter->most, step);
    counter->least = value / step;
}

/* Bit i of @writes says whether command i writes. A mixed pipeline names each key twice, so that it
 * also reads its own writes. False if the connection has broken. */
static bool
run_round(struct member *member, uint32_t writes)
{
    uint32_t repeats = writes == 0 || writes == UINT32_MAX ? 1 : 2;
    uint32_t first = transactions_below(KEY_COUNT), count = 2 + transactions_below(KEY_COUNT - 1);
    uint64_t deadline_ns = skein_deadline_in(member->cluster->plan.client_timeout_ns);
    /* A client that leaves early must not take the others' replies with it. */
    if (transactions_below(40) == 0)
        deadline_ns = skein_deadline_in(MS_NS);
    for (uint32_t i = 0; i < count; i++)
        send_one(member, (first + i / repeats) % KEY_COUNT, writes >> i & 1);
    for (uint32_t i = 0; i < count; i++) {
        struct kv_reply reply = {0};
        if (kv_client_receive(member->client, &reply, deadline_ns) < 0)
            return false;
        check(member, (first + i / repeats) % KEY_COUNT, writes >> i & 1, &reply);
        kv_reply_deinit(&reply);
    }
    return true;
}

/* Clients that differ in their database or their level of reads must not be mixed up. */
static bool
set_up(struct member *member)
{
    static const char *const select[] = {"SELECT", OTHER_DB}, *const read[] = {"SKEIN", "READ",
                                                                               "follower"};
    struct kv_reply reply = {0};
    uint32_t dice = transactions_below(5);
    if (dice > 1)
        return true;
    int rc = kv_client_call(member->client, &reply, skein_deadline_in(SECOND_NS), dice ? 3 : 2,
                            dice ? read : select);
    kv_reply_deinit(&reply);
    return rc == 0;
}

static void
member_main(void *arg)
{
    struct member *member = arg;
    member->client = transactions_connect(member->cluster, member->node);
    if (!member->client)
        return;
    bool goes_on = set_up(member);
    for (uint32_t i = 0; i < member->round_count && goes_on && member->cluster->faults_on; i++) {
        const uint32_t writes[] = {UINT32_MAX, transactions_below(1u << KEY_COUNT), 0};
        goes_on = run_round(member, writes[i % BASE_COUNT_OF(writes)]);
    }
    kv_client_close(member->client);
}

void
crowd_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    uint64_t gap_ns_max = cluster->plan.dense ? 2 * SECOND_NS : 10 * SECOND_NS;
    for (uint32_t burst = 0;
         skein_sleep(skein_deadline_in(skein_random() % gap_ns_max)) == 0 && cluster->faults_on;
         burst++) {
        struct member members[CLIENT_COUNT];
        struct skein_scope scope;
        uint32_t node = 1 + transactions_below(cluster->plan.node_count);
        uint32_t round_count = 1 + transactions_below(ROUND_COUNT_MAX);
        if (!sim_transactions_are_on(cluster) || !cluster->transactions->are_due)
            continue;
        skein_scope_init(&scope);
        for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
            members[i] = (struct member){cluster, burst, i, node, round_count};
            (void)!skein_spawn(&scope, "crowd", member_main, &members[i], SKEIN_STACK_SMALL);
        }
        skein_scope_join(&scope);
    }
}
