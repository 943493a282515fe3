/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hashes whose fields expire. Each field's value is its life in milliseconds, or 0 for one without
 * an expiry, so any state can be judged alone. The oracles compare the replicas' tables.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/sim/workload/workload.h"

#define TEXT_BYTES 24
#define FIELD_COUNT 4
#define LIFE_MS_MAX 3000

/* The replies of HMGET, HPTTL and HLEN, from one transaction. */
static bool
is_consistent(const struct kv_reply *replies)
{
    const struct kv_reply *values = &replies[0], *lives = &replies[1];
    int64_t count = 0;
    if (values->element_count != FIELD_COUNT || lives->element_count != FIELD_COUNT)
        return false;
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        const struct kv_reply *value = &values->elements[i];
        int64_t left_ms = lives->elements[i].integer;
        char text[TEXT_BYTES] = "";
        if (value->type == KV_REPLY_BULK && value->text.count < sizeof text)
            memcpy(text, value->text.data, value->text.count);
        int64_t life_ms = strtoll(text, NULL, 10);
        if (!text[0]       ? left_ms != -2
            : life_ms == 0 ? left_ms != -1
                           : left_ms < 0 || left_ms > life_ms)
            return false;
        count += text[0] != 0;
    }
    return count == replies[2].integer;
}

void
workload_fields_turn(struct sim_client *client)
{
    struct workload_call call;
    char key[TEXT_BYTES], field[] = {(char)('0' + skein_random() % FIELD_COUNT), 0},
                          life[TEXT_BYTES];
    uint64_t dice = skein_random() % 4;
    bool audits = dice == 0;
    snprintf(key, sizeof key, "fields%u", client->group);
    snprintf(life, sizeof life, "%u", dice == 1 ? 0 : 1 + (unsigned)(skein_random() % LIFE_MS_MAX));
    workload_call_init(&call, client);
    /* NOTYET would be hidden in EXECABORT, and each such transaction would wait in vain. */
    WORKLOAD_SEND(&call, "HPTTL", key, "FIELDS", "1", field);
    if (workload_receive(&call) != WORKLOAD_DONE) {
        workload_call_deinit(&call);
        return;
    }
    WORKLOAD_SEND(&call, "MULTI");
    if (audits) {
        WORKLOAD_SEND(&call, "HMGET", key, "0", "1", "2", "3");
        WORKLOAD_SEND(&call, "HPTTL", key, "FIELDS", "4", "0", "1", "2", "3");
        WORKLOAD_SEND(&call, "HLEN", key);
    } else {
        WORKLOAD_SEND(&call, "HSET", key, field, life);
    }
    if (dice > 1)
        WORKLOAD_SEND(&call, "HPEXPIRE", key, life, "FIELDS", "1", field);
    WORKLOAD_SEND(&call, "EXEC");
    if (workload_receive(&call) == WORKLOAD_DONE && audits && !workload_lacks_room(&call.reply) &&
        (call.reply.element_count != 3 || !is_consistent(call.reply.elements)))
        sim_violation(client->cluster, SIM_SAFETY,
                      "the fields of group %u disagree with their expiries", client->group);
    workload_call_deinit(&call);
}
