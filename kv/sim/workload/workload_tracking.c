/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client-side caching. A client reads a key with tracking on and then writes it, and the node must
 * have queued an invalidation before it answers the write. The simulator's clients speak RESP2, so
 * a second connection to the same node receives it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/sim/workload/workload.h"

#define TEXT_BYTES 24
/* A node waits this long to catch up with a write, and then answers without the invalidation. */
#define CATCH_UP_NS SECOND_NS
#define ARG(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})

struct listener {
    struct kv_client *connection;
    struct kv_reply reply;
    uint64_t timeout_ns;
};

/* False if there is no reply, or an error. */
static bool
ask(struct listener *listener, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_deinit(&listener->reply);
    listener->reply = (struct kv_reply){0};
    kv_client_send(listener->connection, argv, argc);
    return kv_client_receive(listener->connection, &listener->reply,
                             skein_deadline_in(listener->timeout_ns)) >= 0 &&
           listener->reply.type != KV_REPLY_ERROR;
}

static void
read_and_write(struct workload_call *call, struct listener *listener)
{
    struct sim_client *client = call->client;
    char key[TEXT_BYTES], id[TEXT_BYTES];
    snprintf(key, sizeof key, "cached%u", client->group);
    if (!ask(listener, (const struct kv_arg[]){ARG("CLIENT"), ARG("ID")}, 2))
        return;
    snprintf(id, sizeof id, "%" PRId64, listener->reply.integer);
    if (!ask(listener, (const struct kv_arg[]){ARG("SUBSCRIBE"), ARG("__redis__:invalidate")}, 2))
        return;
    WORKLOAD_SEND(call, "CLIENT", "TRACKING", "ON", "REDIRECT", id);
    if (workload_receive(call) != WORKLOAD_DONE)
        return;
    WORKLOAD_SEND(call, "GET", key);
    if (workload_receive(call) != WORKLOAD_DONE)
        return;
    uint64_t begun_ns = skein_now_ns();
    WORKLOAD_SEND(call, "INCR", key);
    if (workload_receive(call) != WORKLOAD_DONE)
        return;
    /* A node's clock may run faster than the client's. */
    if (skein_now_ns() - begun_ns < CATCH_UP_NS / 2 && ask(listener, &ARG("PING"), 1) &&
        listener->reply.element_count != 3)
        sim_violation(client->cluster, SIM_SAFETY,
                      "node %u did not invalidate a key that its client had read", client->node);
    WORKLOAD_SEND(call, "CLIENT", "TRACKING", "OFF");
    (void)workload_receive(call);
}

void
workload_tracking_turn(struct sim_client *client)
{
    struct skein_addr addr = sim_group_addr(client->cluster, client->node, client->group);
    struct listener listener = {.timeout_ns = client->cluster->plan.client_timeout_ns};
    struct workload_call call;
    if (kv_client_connect(&listener.connection, &addr, skein_deadline_in(400 * MS_NS)) < 0)
        return;
    workload_call_init(&call, client);
    read_and_write(&call, &listener);
    workload_call_deinit(&call);
    kv_reply_deinit(&listener.reply);
    kv_client_close(listener.connection);
}
