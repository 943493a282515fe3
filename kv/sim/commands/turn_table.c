/* SPDX-License-Identifier: Apache-2.0 */
/* Turns with any commands of the table: pipelined, in a transaction, in a script, or in any order.
 */
#include <stdio.h>
#include <string.h>

#include "db/redis/reply.h"
#include "kv/command/command.h"
#include "kv/command/route.h"
#include "kv/sim/commands/client.h"
#include "kv/sim/transactions/transactions.h"

#define MISTAKE_ONE_IN 10
#define LOCAL_ONE_IN 8
#define FLUSH_ONE_IN 20

static bool
is_one_of(const struct sim_request *request, uint32_t at, const char *const *words)
{
    while (*words && !sim_request_is(request, at, *words))
        words++;
    return *words != NULL;
}
#define IS_ONE_OF(request, at, ...) is_one_of(request, at, (const char *const[]){__VA_ARGS__, NULL})

/* Whether the connection gets other than one reply, or is different afterwards. */
static bool
changes_connection(const struct kv_command *command, const struct sim_request *request)
{
    return strstr(command->name, "subscribe") ||
           IS_ONE_OF(request, 0, "multi", "exec", "discard", "watch", "hello", "select", "reset",
                     "quit", "monitor", "sync") ||
           (sim_request_is(request, 0, "client") && IS_ONE_OF(request, 1, "reply", "tracking"));
}

/* The other workloads keep their keys in database 0, and in the last five. */
static bool
is_others_database(const struct command_client *client, const struct sim_request *request,
                   uint32_t at)
{
    _Static_assert(TRANSACTIONS_DB_MIN == 12, "the databases below");
    return IS_ONE_OF(request, at, "0", "11") ||
           (client->cluster->plan.transactions && IS_ONE_OF(request, at, "12", "13", "14", "15"));
}

static bool
harms_others(const struct command_client *client, const struct kv_command *command, bool is_plain,
             const struct sim_request *request)
{
    if (client->may_destroy || command->kind != KV_WRITE || kv_command_has_keys(command) ||
        command->script || command->publishes)
        return false;
    if (sim_request_is(request, 0, "swapdb"))
        return is_others_database(client, request, 1) || is_others_database(client, request, 2);
    return !sim_request_is(request, 0, "flushdb") || !is_plain || client->line.db == 0;
}

static const struct kv_command *
draw_command(struct command_client *client, bool is_local)
{
    const struct sim_generator *generator = &client->generator;
    for (;;) {
        const struct kv_command *command =
            generator->commands[client_below(client, generator->command_count)];
        bool flushes = strncmp(command->name, "flush", 5) == 0;
        if ((command->kind == KV_LOCAL) == is_local &&
            (!flushes || client->may_destroy || client_below(client, FLUSH_ONE_IN) == 0))
            return command;
    }
}

void
client_generate(struct command_client *client, bool is_plain, struct sim_request *request)
{
    if (is_plain && sim_generate_repair(&client->generator, request))
        return;
    if (client_below(client, SIM_SMALL_FILL_ONE_IN) == 0) {
        sim_generate_fill(&client->generator, SIM_SMALL_FILL_COUNT, request);
        return;
    }
    for (;; sim_request_deinit(request)) {
        const struct kv_command *command =
            draw_command(client, client_below(client, is_plain ? LOCAL_ONE_IN : 2) == 0);
        sim_generate(&client->generator, command, request);
        /* A mistake could pause all clients for ever. */
        if (client_below(client, MISTAKE_ONE_IN) == 0 && !sim_request_is(request, 1, "pause"))
            sim_generate_mistake(&client->generator, request);
        /* The reply of SYNC is no RESP. */
        if (!harms_others(client, command, is_plain, request) &&
            !(is_plain ? changes_connection(command, request) : sim_request_is(request, 0, "sync")))
            return;
    }
}

/* Whether one machine makes the reply, and not the server. */
static bool
is_machines(const struct command_client *client, const struct sim_request *request,
            const struct skein_redis_reply *reply)
{
    const struct kv_command *command = kv_command_find(request->argv[0]);
    if (!command || command->kind == KV_LOCAL || !kv_command_arity_ok(command, request->argc) ||
        (command->blocks && reply->type == SKEIN_REDIS_NULL) ||
        (sim_request_is(request, 0, "memory") && !sim_request_is(request, 1, "usage")))
        return false;
    if (reply->type == SKEIN_REDIS_ERROR && !redis_is_error(reply, "WRONGTYPE"))
        return false;
    struct kv_slots slots = kv_route(command, request->argv, request->argc);
    return !sim_plan_has_operator(&client->cluster->plan) || slots.first == slots.last;
}

void
client_check(struct command_client *client, const struct exchange *exchange,
             const struct sim_request *request, const struct skein_redis_reply *reply)
{
    sim_generator_learn(&client->generator, request, reply);
    if (is_machines(client, request, reply) &&
        !sim_reference_has_replied(client->reference, client->line.db, request->argv, request->argc,
                                   reply, exchange->begun_ns))
        sim_violation(client->cluster, SIM_SAFETY,
                      "node %u answered %s of client %u with a reply that no machine has made",
                      client->line.node, (const char *)request->argv[0].data, client->number);
}

bool
client_run(struct command_client *client, struct exchange *exchange)
{
    if (!exchange_run(client, exchange))
        return false;
    for (uint32_t i = 0; i < exchange->count; i++)
        client_check(client, exchange, &exchange->requests[i], &exchange->replies[i]);
    return true;
}

void
turn_pipeline(struct command_client *client)
{
    struct exchange exchange = {0};
    for (uint64_t left = 1 + client_below(client, EXCHANGE_COUNT_MAX); left > 0; left--)
        client_generate(client, true, exchange_next(&exchange));
    (void)client_run(client, &exchange);
    exchange_deinit(&exchange);
}

/* The requests from @first on are MULTI, the commands and EXEC. */
static void
check_transaction(struct command_client *client, const struct exchange *exchange, uint32_t first)
{
    const struct skein_redis_reply *result = &exchange->replies[exchange->count - 1];
    uint32_t count = exchange->count - first - 2, queued = 0;
    for (uint32_t i = 0; i < count; i++)
        queued += reply_is(&exchange->replies[first + 1 + i], "QUEUED");
    /* With a reason of its own, such as a script at a limit, EXEC may discard what was queued. */
    bool blames_queueing =
        redis_is_error(result, "EXECABORT") && !strstr(result->data, "because of: ");
    if (result->type == SKEIN_REDIS_ERROR  ? blames_queueing && queued == count
        : result->type == SKEIN_REDIS_NULL ? first == 0
                                           : result->count != count || queued != count) {
        sim_violation(client->cluster, SIM_SAFETY,
                      "EXEC of client %u does not fit its %u commands, of which %u were queued",
                      client->number, count, queued);
        return;
    }
    for (size_t i = 0; i < result->count; i++)
        client_check(client, exchange, &exchange->requests[first + 1 + i], &result->elements[i]);
}

void
turn_transaction(struct command_client *client)
{
    struct exchange exchange = {0};
    if (client_below(client, 3) == 0) {
        sim_generate_syntax(&client->generator, "", "WATCH key+", exchange_next(&exchange));
        client_generate(client, true, exchange_next(&exchange));
    }
    uint32_t first = exchange.count;
    EXCHANGE_ADD(&exchange, "MULTI");
    for (uint64_t left = client_below(client, 12); left > 0; left--)
        client_generate(client, true, exchange_next(&exchange));
    EXCHANGE_ADD(&exchange, "EXEC");
    if (exchange_run(client, &exchange))
        check_transaction(client, &exchange, first);
    exchange_deinit(&exchange);
}

/* The leader runs the command on its scratch copy, and all replicas then repeat its effect. */
void
turn_in_script(struct command_client *client)
{
    struct exchange exchange = {0};
    for (uint64_t left = 1 + client_below(client, 3); left > 0; left--) {
        struct sim_request inner = {0}, *request = exchange_next(&exchange);
        client_generate(client, true, &inner);
        sim_request_word(request, client_below(client, 4) ? "EVAL" : "EVAL_RO");
        sim_request_word(request, "return redis.pcall(unpack(ARGV))");
        sim_generate_syntax(&client->generator, "", "1 key", request);
        for (uint32_t i = 0; i < inner.argc; i++)
            sim_request_add(request, inner.argv[i].data, inner.argv[i].count);
        sim_request_deinit(&inner);
    }
    (void)client_run(client, &exchange);
    exchange_deinit(&exchange);
}

/* Whatever state the commands bring a connection into, its replies are well-formed. */
void
turn_wild(struct command_client *client)
{
    static const char *const openings[] = {
        "HELLO 3",
        "HELLO 3",
        "MULTI",
        "MONITOR",
        "CLIENT CAPA REDIRECT",
        "CLUSTER <SLOTS|SHARDS|NODES>",
        "PSUBSCRIBE '*",
        "CLIENT TRACKING ON [BCAST [PREFIX prefix]+|OPTIN|OPTOUT] [NOLOOP]",
        "CONFIG SET 'notify-keyspace-events KEA"};
    struct line line;
    if (!line_open(client, &line, 0))
        return;
    for (uint64_t left = 1 + client_below(client, 3); left > 0 && line.stream; left--) {
        struct exchange exchange = {0};
        if (*client->observer_token && client_below(client, 4) == 0)
            EXCHANGE_ADD(&exchange, "AUTH", client->observer_token);
        for (uint64_t i = client_below(client, 3); i > 0; i--)
            sim_generate_syntax(&client->generator, "",
                                openings[client_below(client, BASE_COUNT_OF(openings))],
                                exchange_next(&exchange));
        for (uint64_t i = 1 + client_below(client, 12); i > 0; i--)
            client_generate(client, false, exchange_next(&exchange));
        /* The token must be answered: not queued, muted, or shown by MONITOR. */
        sim_generate_syntax(&client->generator, "", "RESET", exchange_next(&exchange));
        if (exchange_send(client, &line, &exchange))
            (void)exchange_receive(client, &line, &exchange);
        exchange_deinit(&exchange);
    }
    line_close(&line);
}
