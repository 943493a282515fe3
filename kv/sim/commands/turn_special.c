/* SPDX-License-Identifier: Apache-2.0 */
/* Client turns that set up situations which random commands hardly ever produce. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/sim/commands/client.h"

/* A collection of this size makes a read long (kv_machine_is_long_read). */
#define HUGE_COUNT "21000"
#define MESSAGE_COUNT 4
#define MODEL_COMMAND_COUNT 150
#define TEXT_BYTES 48

static void
add(struct command_client *client, struct exchange *exchange, const char *context,
    const char *syntax)
{
    sim_generate_syntax(&client->generator, context, syntax, exchange_next(exchange));
}

/* Creates collections of many pages, and streams with pending entries. */
void
turn_fill(struct command_client *client)
{
    struct exchange exchange = {0};
    if (client_below(client, 4) > 0) {
        uint64_t count = client_below(client, 6) ? 20 + client_below(client, 150) : 700;
        sim_generate_fill(&client->generator, (uint32_t)count, exchange_next(&exchange));
    } else {
        add(client, &exchange, "stream", "XGROUP CREATE key group 0 MKSTREAM");
        while (exchange.count < EXCHANGE_COUNT_MAX - 1)
            add(client, &exchange, "stream", "XADD key * <field value>+");
        add(client, &exchange, "stream",
            "XREADGROUP GROUP group consumer COUNT count STREAMS key '>");
    }
    (void)client_run(client, &exchange);
    exchange_deinit(&exchange);
}

/* Sends long reads, which run on a snapshot in a fiber that yields. The huge collection expires
 * soon, because it makes every checkpoint slow. */
void
turn_long_read(struct command_client *client)
{
    struct exchange exchange = {0};
    if (client->huge_count_left == 0) {
        add(client, &exchange, "", "SADD '{0}few 'a 'b");
        (void)client_run(client, &exchange);
        exchange_deinit(&exchange);
        add(client, &exchange, "", "SRANDMEMBER '{0}few -" HUGE_COUNT);
    } else {
        client->huge_count_left--;
        EXCHANGE_ADD(
            &exchange, "EVAL",
            "redis.call('del', KEYS[1]) for i = 1, ARGV[1], 1000 do local t = {} "
            "for j = 1, 1000 do t[j] = (i + j) % 97 end "
            "redis.call('rpush', KEYS[1], unpack(t)) end redis.call('pexpire', KEYS[1], 600)",
            "1", "{0}huge", HUGE_COUNT);
        (void)client_run(client, &exchange);
        exchange_deinit(&exchange);
        add(client, &exchange, "", "LRANGE '{0}huge 0 -1|LPOS '{0}huge 5 COUNT 0|SORT_RO '{0}huge");
    }
    (void)client_run(client, &exchange);
    exchange_deinit(&exchange);
}

static bool
was_killed(const struct command_client *client, const struct exchange *exchange)
{
    return strstr(exchange->replies->data, "ERR Script killed by user") &&
           clients_may_have_killed(client->cluster, exchange->begun_ns);
}

/* Sends the one script of @exchange, which must reply "ok". */
static void
run_check(struct command_client *client, struct exchange *exchange, const char *what)
{
    /* A node whose allocations fail may abort any script. */
    if (client_run(client, exchange) && !reply_is(exchange->replies, "ok") &&
        !reply_is_trouble(exchange->replies) && !strstr(exchange->replies->data, " memory") &&
        !was_killed(client, exchange))
        sim_violation(client->cluster, SIM_SAFETY, "%s: %s", what, exchange->replies->data);
    exchange_deinit(exchange);
}

void
turn_model(struct command_client *client)
{
    struct exchange exchange = {0};
    sim_generate_checked(&client->generator, MODEL_COMMAND_COUNT, exchange_next(&exchange));
    run_check(client, &exchange, "the model disagrees");
}

void
turn_script(struct command_client *client)
{
    struct exchange exchange = {0};
    size_t count = sim_checking_script_count;
    EXCHANGE_ADD(&exchange, "EVAL", sim_checking_scripts[client_below(client, count)], "1",
                 "{1}script");
    run_check(client, &exchange, "one of sim_checking_scripts fails");
}

/* ---- shortage ---- */

/* Sets the node's limits, or only measures if @resources is NULL. **Returns** the memory in use, or
 * 0 if the node is down. */
static uint64_t
set_limits(struct sim_node *node, const struct kv_resources *resources)
{
    struct kv_server *server = sim_node_up(node) && node->kv ? kv_node_server(node->kv) : NULL;
    if (!server || node->exited || node->host->dying)
        return 0;
    if (resources) {
        struct mem_arena *arena = mem_arena_set_current(node->host->arena);
        kv_shortage_set_limits(server->options.shortage, resources);
        mem_arena_set_current(arena);
    }
    return server->options.shortage->memory_bytes;
}

/* For a moment the client's node is short of memory or disk space, and evicts or refuses. */
void
turn_shortage(struct command_client *client)
{
    struct sim_node *node = &client->cluster->nodes[client->line.node - 1];
    uint64_t maxmemory_bytes = set_limits(node, NULL) / 32 * (31 + client_below(client, 4));
    struct kv_resources resources = {
        .maxmemory_bytes = maxmemory_bytes,
        .policy = (enum kv_evict_policy)client_below(client, KV_EVICT_POLICY_COUNT)};
    if (!client->cluster->faults_on && !client->may_destroy)
        return;
    /* Switch to a policy with an odd number. Those policies evict only keys with an expiry, and no
     * other workload relies on such keys. */
    if (!client->may_destroy && resources.policy != KV_EVICT_NONE && resources.policy % 2 == 0)
        resources.policy--;
    if (client_below(client, 5) == 0)
        resources = (struct kv_resources){.disk_reserve_bytes = 2 * SIM_FREE_BYTES};
    /* Some shortages last until the other nodes and the planner have heard of them. The planner
     * relieves only a node that refuses writes, and not a cache that evicts. */
    bool lasts = client->cluster->faults_on && client->cluster->plan.partitions &&
                 client_below(client, 3) == 0;
    if (lasts && client_below(client, 4) != 0)
        resources =
            (struct kv_resources){.maxmemory_bytes = maxmemory_bytes / 2, .policy = KV_EVICT_NONE};
    (void)set_limits(node, &resources);
    if (lasts)
        (void)!skein_sleep(skein_deadline_in(1500 * MS_NS));
    for (int round = 0; round < 3; round++) {
        struct exchange exchange = {0};
        for (int i = 0; i < 6; i++)
            add(client, &exchange, "string", "SET spare value EX 3|SET spare value EX 3|GET spare");
        client_generate(client, true, exchange_next(&exchange));
        (void)client_run(client, &exchange);
        exchange_deinit(&exchange);
    }
    (void)set_limits(node, &(struct kv_resources){0});
}

/* ---- messages ---- */

/* Messages may be lost (docs/store/pubsub.md), but are not repeated, reordered or invented. */
static void
check_messages(struct command_client *client, const struct exchange *published,
               const struct exchange *received, const char *kind)
{
    uint32_t next = 0;
    for (size_t i = 0; i + 1 < received->reply_count; i++) {
        const struct skein_redis_reply *message = &received->replies[i];
        while (message->count >= 3 && next < published->count &&
               !sim_request_is(&published->requests[next], 2,
                               message->elements[message->count - 1].data))
            next++;
        if (message->count < 3 || !reply_is(message->elements, kind) ||
            next++ == published->count ||
            !sim_request_is(published->requests, 1, message->elements[message->count - 2].data)) {
            sim_violation(client->cluster, SIM_SAFETY, "client %u got a %s that was not next",
                          client->number, kind);
            return;
        }
    }
}

void
turn_pubsub(struct command_client *client)
{
    static const char *const ways[][4] = {{"SUBSCRIBE", "PUBLISH", "UNSUBSCRIBE", "message"},
                                          {"PSUBSCRIBE", "PUBLISH", "PUNSUBSCRIBE", "pmessage"},
                                          {"SSUBSCRIBE", "SPUBLISH", "SUNSUBSCRIBE", "smessage"}};
    const char *const *way = ways[client_below(client, BASE_COUNT_OF(ways))];
    struct exchange listening = {0}, publishing = {0};
    struct line line;
    char channel[TEXT_BYTES];
    snprintf(channel, sizeof(channel), "own-%u-%" PRIu64, client->number, ++client->sequence);
    EXCHANGE_ADD(&listening, way[0], channel);
    bool listens = line_open(client, &line, 0) && exchange_send(client, &line, &listening) &&
                   exchange_receive(client, &line, &listening) && listening.reply_count == 1 &&
                   listening.replies->count == 3;
    exchange_deinit(&listening);
    for (char text[] = "0"; text[0] < '0' + MESSAGE_COUNT; text[0]++)
        EXCHANGE_ADD(&publishing, way[1], channel, text);
    EXCHANGE_ADD(&listening, way[2], channel);
    if (listens && client_run(client, &publishing) && exchange_send(client, &line, &listening) &&
        exchange_receive(client, &line, &listening))
        check_messages(client, &publishing, &listening, way[3]);
    exchange_deinit(&listening);
    exchange_deinit(&publishing);
    line_close(&line);
}

/* Blocks two clients on one key of database 0, each at a random node, and then adds elements to
 * wake them. */
void
turn_blocking(struct command_client *client)
{
    static const char *const ways[][2] = {
        {"BLPOP '%s 0.9|BRPOP '%s 0.9", "RPUSH '%s 'a 'b"},
        {"BLMOVE '%s '{2}moved LEFT LEFT 0.9|BLMPOP 0.9 1 '%s LEFT", "LPUSH '%s 'a 'b"},
        {"BZPOPMIN '%s 0.9|BZMPOP 0.9 1 '%s MAX", "ZADD '%s 1 'a 1 'b"},
        {"XREAD BLOCK 900 STREAMS '%s $|XREAD BLOCK 900 STREAMS '%s 0", "XADD '%s * 'a 'b"}};
    size_t way = client_below(client, BASE_COUNT_OF(ways));
    struct exchange waits[2] = {0}, exchange = {0};
    struct line lines[2];
    char key[TEXT_BYTES], syntax[4 * TEXT_BYTES];
    snprintf(key, sizeof(key), "{2}wait-%u-%" PRIu64, client->number, ++client->sequence);
    for (size_t i = 0; i < 2; i++) {
        snprintf(syntax, sizeof(syntax), ways[way][0], key, key);
        add(client, &waits[i], "", syntax);
        if (line_open(client, &lines[i], 0))
            (void)exchange_send(client, &lines[i], &waits[i]);
    }
    (void)!skein_sleep(skein_deadline_in(client_below(client, 200) * MS_NS));
    snprintf(syntax, sizeof(syntax), ways[way][1], key);
    add(client, &exchange, "", syntax);
    EXCHANGE_ADD(&exchange, "PEXPIRE", key, "2000");
    EXCHANGE_ADD(&exchange, "PEXPIRE", "{2}moved", "2000");
    uint8_t db = client->line.db;
    if (db != 0)
        line_close(&client->line);
    if (db == 0 || line_open(client, &client->line, 0))
        (void)client_run(client, &exchange);
    for (size_t i = 0; i < 2; i++) {
        if (exchange_receive(client, &lines[i], &waits[i]) && waits[i].reply_count == 1)
            client_check(client, &waits[i], waits[i].requests, waits[i].replies);
        exchange_deinit(&waits[i]);
        line_close(&lines[i]);
    }
    exchange_deinit(&exchange);
}
