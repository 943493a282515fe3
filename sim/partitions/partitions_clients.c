/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The RESP clients of the store on partitions.
 *
 * Counters are incremented by INCR, by a script and under WATCH, and read by GET and MGET, also in
 * pipelines that span partitions. The upper ones have a twin, which transactions keep equal. Items
 * are pushed onto a few lists and moved from there by BLMOVE: each must exist exactly once.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "db/redis/client.h"
#include "sim/partitions/partitions_ledger.h"
#include "sim/user/user.h"

#define CLIENT_COUNT 8u
#define PLAIN_COUNTER_COUNT 16u
#define PIPELINE_MAX 8u
#define QUEUE_COUNT 3u
#define ITEM_COUNT_MAX 1024u
#define REPLY_NS (8 * SIM_SECOND)

enum outcome { DONE, REFUSED, UNKNOWN };

struct queue {
    uint32_t count, acknowledged_count;
    uint32_t possible_moves; /* that were sent and are not known to have moved nothing */
    struct {
        bool acknowledged, refused, delivered;
    } items[ITEM_COUNT_MAX];
};

struct client {
    struct ledger *ledger;
    struct queue *queues;
    uint32_t number, node;
    struct kv_client *connection;
    bool broken;
    struct kv_reply reply; /* the latest */
};

/* ---- commands and replies ---- */

/* Queues a command, whose words are separated by spaces. */
static void __attribute__((format(printf, 2, 3)))
ask(struct client *client, const char *format, ...)
{
    struct kv_arg argv[2 * PIPELINE_MAX];
    uint32_t argc = 0;
    char line[256];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    sim_trace_text(&client->ledger->sim->world.trace, client->number, "client.send", "%s", line);
    for (const char *at = line; *at; at += *at == ' ') {
        argv[argc] = (struct kv_arg){(const uint8_t *)at, strcspn(at, " ")};
        at += argv[argc++].count;
    }
    kv_client_send(client->connection, argv, argc);
}

static bool
begins(struct bytes text, const char *word)
{
    return text.count >= strlen(word) && memcmp(text.data, word, strlen(word)) == 0;
}

static enum outcome
receive(struct client *client)
{
    struct sim_run_result *result = client->ledger->result;
    kv_reply_deinit(&client->reply);
    client->reply = (struct kv_reply){0};
    client->broken = client->broken || kv_client_receive(client->connection, &client->reply,
                                                         skein_deadline_in(REPLY_NS)) < 0;
    if (!client->broken && client->reply.type != KV_REPLY_ERROR)
        return DONE;
    struct bytes text = client->reply.text;
    if (text.count)
        sim_trace_text(&client->ledger->sim->world.trace, client->number, "client.error", "%.*s",
                       (int)text.count, (const char *)text.data);
    if (begins(text, "ERR") || begins(text, "CROSSSLOT") || begins(text, "WRONGTYPE"))
        skein_sim_fail(client->ledger->sim, "a client got: %.*s", (int)text.count,
                       (const char *)text.data);
    bool is_unknown = client->broken || begins(text, "UNKNOWN");
    *(is_unknown ? &result->unknown_ops : &result->failed_ops) += 1;
    return is_unknown ? UNKNOWN : REFUSED;
}

/* The replies to MULTI, @count commands and EXEC. **Returns** the outcome of the last. */
static enum outcome
receive_transaction(struct client *client, uint32_t count)
{
    for (uint32_t i = 0; i <= count; i++)
        (void)receive(client);
    enum outcome outcome = receive(client);
    return outcome == DONE && client->reply.element_count != count ? REFUSED : outcome;
}

/* An absent key counts as 0. A key's name gives the number in it. */
static uint64_t
number_of(const struct kv_reply *reply)
{
    char text[32] = "";
    if (reply->type == KV_REPLY_INTEGER)
        return (uint64_t)reply->integer;
    if (reply->text.count > 0 && reply->text.count < sizeof text)
        memcpy(text, reply->text.data, reply->text.count);
    return strtoull(text + strspn(text, "{c"), NULL, 10);
}

static void
disconnect(struct client *client)
{
    kv_reply_deinit(&client->reply);
    client->reply = (struct kv_reply){0};
    if (client->connection)
        kv_client_close(client->connection);
    client->connection = NULL;
}

static bool
connect_to(struct client *client, uint32_t node)
{
    struct skein_addr addr = skein_sim_addr(node, SIM_CLIENT_PORT);
    disconnect(client);
    client->node = node;
    client->broken =
        node == client->ledger->witness ||
        kv_client_connect(&client->connection, &addr, skein_deadline_in(SIM_SECOND)) < 0;
    return !client->broken;
}

/* ---- counters ---- */

/* Half of the calls meet on a few counters, where a fault shows soonest. */
static uint8_t
draw_counter(void)
{
    return (uint8_t)below(below(2) ? 4 : PLAIN_COUNTER_COUNT);
}

static void
count(struct client *client, uint8_t key, enum outcome outcome, uint64_t least, uint64_t value)
{
    if (outcome == DONE)
        ledger_judge(client->ledger, key, true, least, value);
    client->ledger->counters[key].possible -= outcome == REFUSED;
}

/* The commands of a pipeline take effect in order, so each sees the acknowledged ones before it. */
static void
pipeline(struct client *client)
{
    struct ledger *ledger = client->ledger;
    uint32_t depth = below(2) ? 1 : 1 + (uint32_t)below(PIPELINE_MAX);
    uint64_t least[PLAIN_COUNTER_COUNT], begun_ns = skein_now_ns();
    uint8_t keys[PIPELINE_MAX];
    bool writes[PIPELINE_MAX];
    /* Nothing is served before the first election, or by a data node before it is attached. */
    bool is_timed = ledger->result->checked_ops > 0 &&
                    (client->node <= ROOT_COUNT || (ledger->mapped >> client->node & 1));
    for (uint32_t i = 0; i < depth; i++) {
        keys[i] = draw_counter();
        writes[i] = below(3) > 0;
        least[keys[i]] = ledger->counters[keys[i]].acknowledged;
        ledger->counters[keys[i]].possible += writes[i];
        ask(client, "%s {c%u}", writes[i] ? "INCR" : "GET", keys[i]);
    }
    for (uint32_t i = 0; i < depth; i++) {
        enum outcome outcome = receive(client);
        uint64_t value = outcome == DONE ? number_of(&client->reply) : least[keys[i]];
        if (writes[i])
            count(client, keys[i], outcome, least[keys[i]], value);
        else if (outcome == DONE)
            ledger_judge(ledger, keys[i], false, least[keys[i]], value);
        if (outcome == DONE && is_timed && skein_now_ns() - begun_ns > ledger->result->write_ns_max)
            ledger->result->write_ns_max = skein_now_ns() - begun_ns;
        least[keys[i]] = value;
    }
}

static bool
read_three(struct client *client, uint8_t first)
{
    uint64_t least[3];
    for (uint32_t i = 0; i < 3; i++)
        least[i] = client->ledger->counters[first + i].acknowledged;
    ask(client, "MGET {c%u} {c%u} {c%u}", first, first + 1, first + 2);
    if (receive(client) != DONE)
        return false;
    skein_assert(client->reply.element_count == 3);
    for (uint8_t i = 0; i < 3; i++)
        ledger_judge(client->ledger, first + i, false, least[i],
                     number_of(&client->reply.elements[i]));
    return true;
}

static void
run_script(struct client *client)
{
    uint8_t key = draw_counter();
    uint64_t least = client->ledger->counters[key].acknowledged;
    client->ledger->counters[key].possible++;
    ask(client, "EVAL return(redis.call('INCR',KEYS[1])) 1 {c%u}", key);
    enum outcome outcome = receive(client);
    count(client, key, outcome, least, number_of(&client->reply));
}

static uint64_t
value_of_twins(struct client *client, uint8_t key)
{
    const struct kv_reply *twins = client->reply.elements;
    if (number_of(&twins[0]) != number_of(&twins[1]))
        skein_sim_fail(client->ledger->sim, "counter %u is %" PRIu64 " and its twin %" PRIu64, key,
                       number_of(&twins[0]), number_of(&twins[1]));
    return number_of(&twins[0]);
}

static void
transact(struct client *client)
{
    struct ledger *ledger = client->ledger;
    uint8_t key = (uint8_t)(PLAIN_COUNTER_COUNT + below(SIM_COUNTER_COUNT - PLAIN_COUNTER_COUNT));
    uint64_t least = ledger->counters[key].acknowledged, value = 0;
    bool watches = below(2);
    if (watches) {
        ask(client, "WATCH {c%u}", key);
        ask(client, "MGET {c%u} twin{c%u}", key, key);
        bool is_watched = receive(client) == DONE;
        if (receive(client) != DONE || !is_watched) {
            client->broken = true;
            return;
        }
        ledger_judge(ledger, key, false, least, value = value_of_twins(client, key));
    }
    ledger->counters[key].possible++;
    ask(client, "MULTI");
    for (int twin = 0; twin < 2; twin++) {
        if (watches)
            ask(client, "SET %s{c%u} %" PRIu64, twin ? "twin" : "", key, value + 1);
        else
            ask(client, "INCR %s{c%u}", twin ? "twin" : "", key);
    }
    ask(client, "EXEC");
    enum outcome outcome = receive_transaction(client, 2);
    count(client, key, outcome, least,
          outcome == DONE && !watches ? value_of_twins(client, key) : value + 1);
}

static bool
list_keys(struct client *client)
{
    uint64_t expected = 0, present = 0, twice = 0;
    for (uint32_t i = 0; i < SIM_COUNTER_COUNT; i++)
        expected |= (uint64_t)(client->ledger->counters[i].acknowledged > 0) << i;
    ask(client, "KEYS {c*");
    if (receive(client) != DONE)
        return false;
    for (size_t i = 0; i < client->reply.element_count; i++) {
        uint64_t bit = UINT64_C(1) << number_of(&client->reply.elements[i]) % 64;
        twice |= present & bit;
        present |= bit;
    }
    if (twice || (expected & ~present))
        skein_sim_fail(client->ledger->sim,
                       "KEYS saw the counters %#" PRIx64 " twice and %#" PRIx64 " never", twice,
                       expected & ~present);
    return true;
}

/* ---- lists ---- */

static void
push(struct client *client, uint32_t at)
{
    struct queue *queue = &client->queues[at];
    if (queue->count == ITEM_COUNT_MAX)
        return;
    uint32_t item = queue->count++;
    ask(client, "RPUSH {q%u}in %u", at, item);
    enum outcome outcome = receive(client);
    queue->items[item].acknowledged = outcome == DONE;
    queue->items[item].refused = outcome == REFUSED;
    queue->acknowledged_count += outcome == DONE;
}

static void
move(struct client *client, uint32_t at)
{
    struct queue *queue = &client->queues[at];
    uint32_t pushed = queue->acknowledged_count;
    queue->possible_moves++;
    ask(client, "BLMOVE {q%u}in {q%u}out LEFT RIGHT %s", at, at, below(2) ? "0.05" : "0.5");
    enum outcome outcome = receive(client);
    if (outcome != DONE || client->reply.type != KV_REPLY_BULK) {
        queue->possible_moves -= outcome != UNKNOWN;
        if (outcome == DONE && pushed > queue->possible_moves)
            skein_sim_fail(client->ledger->sim, "BLMOVE timed out though list %u had items", at);
        return;
    }
    uint64_t item = number_of(&client->reply);
    if (item >= queue->count || queue->items[item].delivered)
        skein_sim_fail(client->ledger->sim, "list %u delivered item %" PRIu64 " again", at, item);
    else
        queue->items[item].delivered = true;
    client->ledger->result->checked_ops++;
}

/* Once the other clients have ended. */
static bool
audit(struct client *client, uint32_t at)
{
    const struct queue *queue = &client->queues[at];
    uint8_t seen[2][ITEM_COUNT_MAX] = {0};
    ask(client, "MULTI");
    ask(client, "LRANGE {q%u}in 0 -1", at);
    ask(client, "LRANGE {q%u}out 0 -1", at);
    ask(client, "EXEC");
    if (receive_transaction(client, 2) != DONE)
        return false;
    const struct kv_reply *lists = client->reply.elements;
    for (uint32_t list = 0; list < 2; list++)
        for (size_t i = 0; i < lists[list].element_count; i++)
            seen[list][number_of(&lists[list].elements[i]) % ITEM_COUNT_MAX]++;
    for (uint32_t item = 0; item < queue->count; item++) {
        int copies = seen[0][item] + seen[1][item];
        if (copies < queue->items[item].acknowledged || copies > !queue->items[item].refused ||
            seen[1][item] < queue->items[item].delivered)
            skein_sim_fail(client->ledger->sim,
                           "item %u of list %u is %u times in and %u times out", item, at,
                           seen[0][item], seen[1][item]);
    }
    if (lists[1].element_count > queue->possible_moves)
        skein_sim_fail(client->ledger->sim, "list %u has moved more items than were asked for", at);
    return true;
}

/* ---- clients ---- */

/* Keys that expire, and commands for several partitions, which only have to do no harm. */
static void
make_noise(struct client *client)
{
    uint32_t key = (uint32_t)below(100);
    ask(client, "MSET n%u 1 n%u 1", key, key + 1);
    ask(client, "PEXPIRE n%u 200", key);
    (void)receive(client);
    (void)receive(client);
}

static void
take_turn(struct client *client)
{
    /* Only a connection with nothing but plain commands is lent to another shard. */
    uint64_t dice = below(client->number <= CLIENT_COUNT / 2 ? 40 : 100);
    if (dice < 32)
        pipeline(client);
    else if (dice < 37)
        (void)read_three(client, (uint8_t)below(SIM_COUNTER_COUNT - 2));
    else if (dice < 40)
        make_noise(client);
    else if (dice < 58)
        transact(client);
    else if (dice < 64)
        run_script(client);
    else if (dice < 68)
        (void)list_keys(client);
    else if (dice < 83)
        push(client, (uint32_t)below(QUEUE_COUNT));
    else
        move(client, (uint32_t)below(QUEUE_COUNT));
}

static void
client_main(void *arg)
{
    struct client *client = arg;
    struct ledger *ledger = client->ledger;
    while (!ledger->settled && nap(ledger->think_ns_max / 2)) {
        uint64_t failed = ledger->result->failed_ops;
        /* Half of the connections go to node 1, so that it is busy enough to lend them. */
        if (client->connection ||
            connect_to(client, below(2) ? 1 : 1 + (uint32_t)below(ledger->node_count)))
            take_turn(client);
        if (client->broken || below(ledger->result->failed_ops > failed ? 2 : 100) == 0)
            disconnect(client);
    }
    disconnect(client);
}

static bool
verify(struct client *client, uint32_t node)
{
    bool answered = connect_to(client, node) && list_keys(client);
    for (uint8_t key = 0; answered && key < SIM_COUNTER_COUNT; key += 3)
        answered = read_three(client, key);
    for (uint32_t at = 0; answered && at < QUEUE_COUNT; at++)
        answered = audit(client, at);
    disconnect(client);
    return answered;
}

int
sim_store_workload(struct skein_sim *sim, void *arg)
{
    struct ledger *ledger = arg;
    struct queue *queues = mem_zalloc(QUEUE_COUNT * sizeof *queues);
    struct client clients[CLIENT_COUNT];
    struct skein_scope scope;
    int rc = 0;
    ledger_attach(ledger, sim);
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < CLIENT_COUNT && rc == 0; i++) {
        clients[i] = (struct client){ledger, queues, i + 1};
        rc = skein_spawn(&scope, "client", client_main, &clients[i], SKEIN_STACK_LARGE);
    }
    skein_scope_join(&scope);
    for (uint32_t node = 1; node <= ledger->node_count && nap(100 * SIM_MS);)
        node += node == ledger->witness || verify(clients, node);
    mem_free(queues);
    return rc;
}
