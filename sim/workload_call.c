/* SPDX-License-Identifier: Apache-2.0 */
/* Commands of the workloads that check invariants of their own, outside the recorded history. */
#include <string.h>

#include "sim/workload.h"

#define ARGC_MAX 8

void
workload_call_init(struct workload_call *call, struct sim_client *client)
{
    *call = (struct workload_call){.client = client};
}

void
workload_call_deinit(struct workload_call *call)
{
    kv_reply_deinit(&call->reply);
    if (call->broken)
        workload_disconnect(call->client);
}

void
workload_send(struct workload_call *call, const char *const *words)
{
    struct kv_arg argv[ARGC_MAX];
    uint32_t argc = 0;
    for (; words[argc]; argc++) {
        skein_assert(argc < ARGC_MAX);
        argv[argc] = (struct kv_arg){(const uint8_t *)words[argc], strlen(words[argc])};
    }
    sim_trace_line(&call->client->cluster->world.trace, call->client->number, "client.send",
                   words[0]);
    kv_client_send(call->client->connection, argv, argc);
    call->unanswered++;
}

enum workload_outcome
workload_receive(struct workload_call *call)
{
    struct sim_client *client = call->client;
    uint64_t deadline_ns = skein_deadline_in(client->cluster->plan.client_timeout_ns);
    skein_assert(call->unanswered > 0 && !call->broken);
    for (; call->unanswered > 0 && !call->broken; call->unanswered--) {
        kv_reply_deinit(&call->reply);
        call->reply = (struct kv_reply){0};
        call->broken = kv_client_receive(client->connection, &call->reply, deadline_ns) < 0;
    }
    if (call->broken)
        return WORKLOAD_UNKNOWN;
    if (call->reply.type != KV_REPLY_ERROR)
        return WORKLOAD_DONE;
    struct bytes text = call->reply.text;
    sim_trace_text(&client->cluster->world.trace, client->number, "client.error", "%.*s",
                   (int)text.count, (const char *)text.data);
    call->broken = true;
    /* A node that is down holds the edition back, and each such command then waits in vain. */
    if (text.count >= 6 && memcmp(text.data, "NOTYET", 6) == 0)
        client->plain_until_ns = skein_deadline_in(20 * SIM_SECOND);
    return text.count >= 7 && memcmp(text.data, "UNKNOWN", 7) == 0 ? WORKLOAD_UNKNOWN
                                                                   : WORKLOAD_REFUSED;
}
