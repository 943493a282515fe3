/* SPDX-License-Identifier: Apache-2.0 */
/* The client of the ledger (oracle_ledger.c): counters all over the key space. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/sim/operator/operator.h"

#define PREFIX "ledger:"
#define PIPELINE_MAX 6u
#define REPLY_NS (4 * SECOND_NS)

uint32_t
operator_ledger_slot(uint32_t key)
{
    char name[32];
    int count = snprintf(name, sizeof name, PREFIX "%u", key);
    return kv_slot((struct kv_arg){(const uint8_t *)name, (size_t)count});
}

/* Returns the number in @reply, which is a counter's value or, for a key's name, the number after
 * the prefix. An absent key counts as 0. */
static uint64_t
number_of(const struct kv_reply *reply)
{
    char text[32] = "";
    if (reply->type == KV_REPLY_INTEGER)
        return (uint64_t)reply->integer;
    if (reply->text.count > 0 && reply->text.count < sizeof text)
        memcpy(text, reply->text.data, reply->text.count);
    return strtoull(text + strspn(text, PREFIX), NULL, 10);
}

bool
operator_read_ledger(const struct sim_operator *admin, struct kv_client *client,
                     uint64_t out_values[ORACLE_LEDGER_KEYS])
{
    char line[16 * ORACLE_LEDGER_KEYS] = "MGET";
    struct kv_reply reply = {0};
    for (uint32_t key = 0; key < ORACLE_LEDGER_KEYS; key++)
        snprintf(line + strlen(line), sizeof line - strlen(line), " " PREFIX "%u", key);
    operator_send(client, line);
    bool answered = kv_client_receive(
                        client, &reply,
                        skein_deadline_in(sim_stretch_ns(&admin->cluster->plan, REPLY_NS))) == 0 &&
                    reply.element_count == ORACLE_LEDGER_KEYS;
    for (uint32_t key = 0; answered && key < ORACLE_LEDGER_KEYS; key++)
        out_values[key] = number_of(&reply.elements[key]);
    kv_reply_deinit(&reply);
    return answered;
}

static bool
read_all(struct sim_operator *admin, struct kv_client *client)
{
    const struct oracle_ledger before = admin->ledger;
    uint64_t values[ORACLE_LEDGER_KEYS];
    bool answered = operator_read_ledger(admin, client, values);
    for (uint32_t key = 0; answered && key < ORACLE_LEDGER_KEYS; key++)
        oracle_ledger_reply(admin->cluster, &admin->ledger, key, before.acknowledged[key],
                            values[key]);
    return answered;
}

/* Checks that KEYS lists no counter twice, and omits none that was written. After a split, both
 * partitions store all keys for a while, and each must list only its own. */
static bool
list_keys(struct sim_operator *admin, struct kv_client *client)
{
    uint32_t seen[ORACLE_LEDGER_KEYS] = {0};
    struct kv_reply reply = {0};
    operator_send(client, "KEYS " PREFIX "*");
    bool answered = kv_client_receive(
                        client, &reply,
                        skein_deadline_in(sim_stretch_ns(&admin->cluster->plan, REPLY_NS))) == 0 &&
                    reply.type == KV_REPLY_ARRAY;
    for (size_t i = 0; answered && i < reply.element_count; i++)
        seen[number_of(&reply.elements[i]) % ORACLE_LEDGER_KEYS]++;
    for (uint32_t key = 0; answered && key < ORACLE_LEDGER_KEYS; key++)
        if (seen[key] > 1 || (seen[key] == 0 && admin->ledger.acknowledged[key] > 0))
            sim_violation(admin->cluster, SIM_SAFETY, "KEYS lists " PREFIX "%u %u times", key,
                          seen[key]);
    kv_reply_deinit(&reply);
    return answered;
}

/* Sends a random pipeline of INCR and GET, and checks the replies. The commands for one key must
 * take effect in order. */
static bool
pipeline(struct sim_operator *admin, struct kv_client *client)
{
    struct oracle_ledger *ledger = &admin->ledger;
    uint32_t depth = 1 + (uint32_t)(skein_random() % PIPELINE_MAX), keys[PIPELINE_MAX];
    uint64_t deadline_ns = skein_deadline_in(sim_stretch_ns(&admin->cluster->plan, REPLY_NS));
    bool writes[PIPELINE_MAX], served = true;
    char line[32];
    struct oracle_increments *increments = &admin->increments;
    increments->pipeline_count++;
    for (uint32_t i = 0; i < depth; i++) {
        keys[i] = (uint32_t)(skein_random() % ORACLE_LEDGER_KEYS);
        writes[i] = skein_random() % 3 > 0;
        ledger->possible[keys[i]] += writes[i];
        snprintf(line, sizeof line, "%s " PREFIX "%u", writes[i] ? "INCR" : "GET", keys[i]);
        operator_send(client, line);
    }
    for (uint32_t i = 0; i < depth; i++) {
        struct kv_reply reply = {0};
        if (kv_client_receive(client, &reply, deadline_ns) < 0)
            return false;
        if (reply.type != KV_REPLY_ERROR)
            oracle_ledger_reply(admin->cluster, ledger, keys[i],
                                ledger->acknowledged[keys[i]] + writes[i], number_of(&reply));
        else if (!operator_begins(reply.text, "UNKNOWN"))
            ledger->possible[keys[i]] -= writes[i];
        if (writes[i] && reply.type != KV_REPLY_ERROR)
            increments->ring[increments->count++ % ORACLE_INCREMENTS] =
                (struct oracle_increment){keys[i], number_of(&reply), increments->pipeline_count};
        served &= reply.type != KV_REPLY_ERROR;
        kv_reply_deinit(&reply);
    }
    return served;
}

/* Whether a split is handing keys over to its child. The client then skips its pauses, because the
 * handover lasts only milliseconds and can go wrong only for requests that arrive meanwhile. */
static bool
is_handing_over(const struct sim_operator *admin)
{
    const struct partition_map *map = sim_newest_map(admin->cluster);
    return map && map->split.pending && !map->split.child.moving;
}

static void
work(struct sim_operator *admin)
{
    struct kv_client *client = NULL;
    uint32_t hurried = 0;
    while (!admin->stopping || admin->fiber_count > 0) {
        hurried = is_handing_over(admin) ? hurried + 1 : 0;
        for (int i = 0; i < 10 && (hurried == 0 || hurried > 50); i++) {
            operator_nap((admin->cluster->plan.large ? 400 : 25) * MS_NS);
            hurried += is_handing_over(admin);
        }
        if (!client && !(client = operator_connect(admin, 0)))
            continue;
        uint64_t dice = skein_random() % 20;
        bool served = dice == 0   ? read_all(admin, client)
                      : dice == 1 ? list_keys(admin, client)
                                  : pipeline(admin, client);
        operator_journal_add(admin);
        if (!served || skein_random() % 10 == 0) {
            kv_client_close(client);
            client = NULL;
        }
    }
    if (client)
        kv_client_close(client);
}

void
operator_ledger_main(void *arg)
{
    struct sim_operator *admin = arg;
    work(admin);
    mem_free(admin->journal);
    while (!admin->has_read_ledger) {
        operator_nap(50 * MS_NS);
        struct kv_client *client = operator_connect(admin, 0);
        if (!client)
            continue;
        admin->has_read_ledger = read_all(admin, client) && list_keys(admin, client);
        kv_client_close(client);
    }
}
