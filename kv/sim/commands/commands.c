/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/commands/commands.h"

#include <jansson.h>
#include <stdio.h>

#include "cluster/admin/resources.h"
#include "kv/command/edition.h"
#include "kv/sim/commands/client.h"
#include "kv/sim/transactions/transactions.h"

#define CLIENT_COUNT 2
#define SEED UINT64_C(0x636f6d6d616e6473)
#define THINK_NS_MAX (100 * MS_NS)
#define RECONNECT_ONE_IN 25
#define LAST_TURN_COUNT 30

struct sim_commands {
    struct sim_reference *reference;
    struct command_client clients[CLIENT_COUNT];
    uint32_t running_count;
};

static const struct {
    void (*run)(struct command_client *client);
    uint32_t weight;
} turns[] = {{turn_pipeline, 160}, {turn_transaction, 40}, {turn_in_script, 30}, {turn_wild, 30},
             {turn_fill, 20},      {turn_script, 10},      {turn_pubsub, 6},     {turn_blocking, 6},
             {turn_shortage, 3},   {turn_long_read, 1},    {turn_model, 24},     {turn_export, 2},
             {turn_scatter, 10}};

/* Each connection has its own database, protocol and read level. */
static void
reconnect(struct command_client *client)
{
    struct exchange exchange = {0};
    struct line *line = &client->line;
    char db[4];
    line_close(line);
    if (!sim_plan_has_operator(&client->cluster->plan))
        client->group =
            (uint32_t)client_below(client, client->cluster->plan.group_count > 1 ? 2 : 1);
    if (!line_open(client, line, 0))
        return;
    line->db = (uint8_t)(client_below(client, 2) ? 0 : 1 + client_below(client, 2));
    line->resp3 = client_below(client, 3) == 0;
    snprintf(db, sizeof(db), "%u", line->db);
    EXCHANGE_ADD(&exchange, "SELECT", db);
    EXCHANGE_ADD(&exchange, "HELLO", line->resp3 ? "3" : "2");
    sim_generate_syntax(&client->generator, "", "SKEIN READ <LINEARIZABLE|LEASE|FOLLOWER|STALE ms>",
                        exchange_next(&exchange));
    if (!exchange_run(client, &exchange) || !reply_is(exchange.replies, "OK"))
        line_close(line);
    exchange_deinit(&exchange);
}

/* Whether the client should cause a shortage now. That is made likelier where each partition has
 * one copy, because a shortage on one node then affects only some partitions, and the planner
 * always has a node to move those to. */
static bool
favours_shortage(struct command_client *client)
{
    const struct sim_plan *plan = &client->cluster->plan;
    return plan->partitions && plan->replica_count == 1 && client_below(client, 4) == 0;
}

static void
take_turn(struct command_client *client)
{
    uint64_t total = 0;
    size_t chosen = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(turns); i++)
        chosen = client_below(client, total += turns[i].weight) < turns[i].weight ? i : chosen;
    if (!client->line.stream || client_below(client, RECONNECT_ONE_IN) == 0)
        reconnect(client);
    client->generator.wall_ms = skein_wall_ns() / MS_NS;
    client->generator.tag += client_below(client, 20) == 0;
    client->generator.has_transactions = sim_transactions_are_on(client->cluster);
    client->generator.mixes_tags =
        client_below(client, client->generator.has_transactions ? 2 : 8) == 0;
    if (client->line.stream && favours_shortage(client))
        turn_shortage(client);
    else if (client->line.stream)
        turns[chosen].run(client);
    if (client->cluster->plan.api && client->line.node && client_below(client, 2))
        turn_api(client);
}

/* FLUSHALL and the eviction of arbitrary keys run only after the other workloads have read their
 * keys for the last time. An operator's oracles read their keys until the very end. */
static void
take_last_turns(struct command_client *client)
{
    while (!sim_workload_done(client->cluster))
        if (skein_sleep(skein_deadline_in(THINK_NS_MAX)) < 0)
            return;
    client->may_destroy = true;
    for (int i = 0; i < LAST_TURN_COUNT; i++) {
        take_turn(client);
        if (i % 8 == 0 && client->line.stream)
            turn_shortage(client);
    }
}

static void
client_main(void *arg)
{
    struct command_client *client = arg;
    struct sim_cluster *cluster = client->cluster;
    /* The clients slow down once the faults have ended, because a quiet cluster shows few bugs but
     * costs as much to simulate. */
    while (!cluster->workload_stopping &&
           skein_sleep(skein_deadline_in(cluster->faults_on ? client_below(client, THINK_NS_MAX)
                                                            : 4 * THINK_NS_MAX)) == 0)
        take_turn(client);
    if (client == cluster->commands->clients && !sim_plan_has_operator(&cluster->plan))
        take_last_turns(client);
    line_close(&client->line);
    sim_generator_deinit(&client->generator);
    cluster->commands->running_count--;
}

void
sim_commands_open(struct sim_cluster *cluster)
{
    static const struct admin_resources resources = {NULL, 1 << 20, 1 << 30, SIM_FREE_BYTES,
                                                     2 * SIM_FREE_BYTES};
    admin_use_resources(&resources);
    cluster->commands = mem_zalloc(sizeof(*cluster->commands));
    cluster->commands->reference = sim_reference_open(cluster);
}

void
sim_commands_close(struct sim_cluster *cluster)
{
    sim_reference_close(cluster->commands->reference);
    mem_free(cluster->commands);
    admin_use_resources(NULL);
}

#define SIM_MEMORY_BYTES (UINT64_C(8) << 30)

/* Reports plenty of free memory, because the oracles cannot predict which command would fail for
 * lack of memory. */
static uint64_t
measure_headroom(void)
{
    return SIM_MEMORY_BYTES / 8;
}

void
sim_commands_on_start(struct sim_cluster *cluster, struct sim_host *host,
                      struct kv_node_options *options)
{
    if (!cluster->plan.commands)
        return;
    options->tap = sim_reference_tap(cluster->commands->reference, host);
    options->resources.is_watched = true;
    /* Some seeds get a memory limit, under which the leader runs trials of some batches
     * (kv/machine/cost/trial.h). */
    if (cluster->plan.seed % 4 == 3) {
        options->resources.process_bytes_max = SIM_MEMORY_BYTES;
        options->resources.maxmemory_bytes = 0;
        options->resources.measure_headroom = measure_headroom;
    }
    /* Some seeds use standalone mode, because only in that mode do the servers query each other
     * (kv/server/nodes/fanout.h). */
    if (cluster->plan.seed % 3 == 2)
        options->server.redis_mode = KV_REDIS_STANDALONE;
}

int
sim_commands_serve_api(struct sim_node *node, struct kv_admin *api, struct kv_node *kv)
{
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    char listen[32];
    snprintf(listen, sizeof(listen), "0.0.0.0:%u", SIM_API_PORT);
    /* JSON must be allocated in the node's arena, because a crash frees only that. */
    json_set_alloc_funcs(mem_alloc, mem_free);
    options.http_listen = node->cluster->plan.api ? listen : NULL;
    options.trust_network = true;
    return kv_admin_open(api, kv, options, node->why);
}

void
sim_commands_spawn(struct sim_cluster *cluster, struct skein_scope *scope)
{
    struct sim_commands *commands = cluster->commands;
    for (uint32_t i = 0; cluster->plan.commands && i < CLIENT_COUNT; i++) {
        struct command_client *client = &commands->clients[i];
        *client = (struct command_client){.cluster = cluster,
                                          .reference = commands->reference,
                                          .number = SIM_CLIENTS_MAX + 1 + i};
        sim_generator_init(&client->generator, (cluster->plan.seed ^ SEED) * CLIENT_COUNT + i);
        client->huge_count_left = client_below(client, 2) == 0;
        int rc = skein_spawn(scope, "commands", client_main, client, SKEIN_STACK_LARGE);
        skein_assert(rc == 0);
        commands->running_count++;
    }
}

bool
clients_may_have_killed(const struct sim_cluster *cluster, uint64_t since_ns)
{
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        if (cluster->commands->clients[i].kills_until_ns >= since_ns)
            return true;
    return false;
}

bool
sim_commands_done(const struct sim_cluster *cluster)
{
    return cluster->commands->running_count == 0;
}

uint64_t
sim_commands_checked_count(const struct sim_cluster *cluster)
{
    struct sim_reference_stats stats = sim_reference_stats(cluster->commands->reference);
    return stats.writes + stats.reads + stats.states;
}
