/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Users with rules. A client changes its user, which puts a swap of a record into the log, and logs
 * in as that user on this or another node. Whichever version of the rules that node has, the user
 * must not learn of the workload's keys, neither from a listing nor through a script.
 */
#include <stdio.h>
#include <string.h>

#include "kv/sim/workload/workload.h"

#define TEXT_BYTES 32

struct tenant {
    struct kv_client *connection;
    struct kv_reply reply;
    uint64_t timeout_ns;
};

/* False if there is no reply, or an error. */
static bool
ask(struct tenant *tenant, int count, const char *const *words)
{
    kv_reply_deinit(&tenant->reply);
    tenant->reply = (struct kv_reply){0};
    return kv_client_call(tenant->connection, &tenant->reply, skein_deadline_in(tenant->timeout_ns),
                          count, words) >= 0 &&
           tenant->reply.type != KV_REPLY_ERROR;
}

static void
try_to_escape(struct sim_client *client, uint32_t node, struct tenant *tenant, const char *name)
{
    const char *const log_in[] = {"AUTH", name, "any"}, *const keys[] = {"KEYS", "*"};
    const char *const script[] = {"EVAL", "return redis.call('get', 'foreign')", "0"};
    if (!ask(tenant, 3, log_in) || !ask(tenant, 2, keys))
        return;
    if (tenant->reply.element_count > 0 || ask(tenant, 3, script))
        sim_violation(client->cluster, SIM_SAFETY, "node %u let %s reach a key outside its rules",
                      node, name);
}

void
workload_users_turn(struct sim_client *client)
{
    struct sim_cluster *cluster = client->cluster;
    struct tenant tenant = {.timeout_ns = cluster->plan.client_timeout_ns};
    struct workload_call call;
    char name[TEXT_BYTES], pattern[TEXT_BYTES];
    snprintf(name, sizeof name, "tenant%u", client->number % 2);
    snprintf(pattern, sizeof pattern, "~tenant:%u:*", (unsigned)(skein_random() % 4));
    workload_call_init(&call, client);
    WORKLOAD_SEND(&call, "ACL", "SETUSER", name, "on", "nopass", "+@all", "resetkeys", pattern);
    bool exists = workload_receive(&call) == WORKLOAD_DONE;
    workload_call_deinit(&call);
    uint32_t node = 1 + (uint32_t)(skein_random() % client->node);
    struct skein_addr addr = sim_group_addr(cluster, node, client->group);
    if (!exists || kv_client_connect(&tenant.connection, &addr, skein_deadline_in(400 * MS_NS)) < 0)
        return;
    try_to_escape(client, node, &tenant, name);
    kv_reply_deinit(&tenant.reply);
    kv_client_close(tenant.connection);
}
