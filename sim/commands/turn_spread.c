/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commands whose keys lie in several partitions, and whose replies the server merges. The keys are
 * new and the client's own, and its reads are linearizable, so it knows each reply.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "sim/commands/client.h"

#define KEY_COUNT 6
#define LIFE_MS "5000"
/* After so many plain commands, shard 0 may lend the connection to another shard. */
#define PLAIN_ROUND_COUNT 3
#define SCAN_STEP_COUNT_MAX 24

struct spread {
    struct command_client *client;
    struct line line;
    struct exchange exchange;
    char keys[KEY_COUNT][SIM_WORD_BYTES], pattern[SIM_WORD_BYTES];
};

/* Each key's value is its name. */
static void
add_all(struct spread *spread, const char *name, int copies)
{
    struct sim_request *request = exchange_next(&spread->exchange);
    sim_request_word(request, name);
    for (int i = 0; i < KEY_COUNT * copies; i++)
        sim_request_word(request, spread->keys[i / copies]);
}

/* **Returns** the last reply, or NULL if there was any error. */
static const struct skein_redis_reply *
run(struct spread *spread)
{
    struct exchange *exchange = &spread->exchange;
    if (!exchange_send(spread->client, &spread->line, exchange) ||
        !exchange_receive(spread->client, &spread->line, exchange) ||
        exchange->reply_count != exchange->count)
        return NULL;
    for (const struct skein_redis_reply *reply = exchange->replies;
         reply < exchange->replies + exchange->count; reply++) {
        bool failed = reply->type == SKEIN_REDIS_ERROR;
        for (size_t i = 0; i < reply->count; i++)
            failed |= reply->elements[i].type == SKEIN_REDIS_ERROR;
        if (failed)
            return NULL;
    }
    return &exchange->replies[exchange->count - 1];
}

static bool
expect(struct spread *spread, bool holds, const char *name)
{
    /* The last turns may remove any key. */
    if (!holds && !spread->client->cluster->workload_stopping)
        sim_violation(spread->client->cluster, SIM_SAFETY, "%s of the keys %s is wrong at node %u",
                      name, spread->pattern, spread->line.node);
    exchange_deinit(&spread->exchange);
    return holds;
}

static bool
write_keys(struct spread *spread)
{
    bool expires = client_below(spread->client, 2);
    if (expires)
        EXCHANGE_ADD(&spread->exchange, "MULTI");
    add_all(spread, "MSET", 2);
    for (int i = 0; expires && i < KEY_COUNT; i++)
        EXCHANGE_ADD(&spread->exchange, "PEXPIRE", spread->keys[i], LIFE_MS);
    if (expires)
        EXCHANGE_ADD(&spread->exchange, "EXEC");
    const struct skein_redis_reply *reply = run(spread);
    /* Another client's shortage may evict keys that have an expiry. */
    return reply &&
           expect(spread,
                  expires ? reply->count == 1 + KEY_COUNT && reply_is(reply->elements, "OK") &&
                                reply->elements[KEY_COUNT].integer == 1
                          : reply_is(reply, "OK"),
                  "MSET") &&
           !expires;
}

static bool
read_keys(struct spread *spread)
{
    for (int i = 0; i < KEY_COUNT; i++)
        EXCHANGE_ADD(&spread->exchange, "GET", spread->keys[i]);
    add_all(spread, "EXISTS", 1);
    add_all(spread, "MGET", 1);
    const struct skein_redis_reply *reply = run(spread);
    bool holds = reply && reply->count == KEY_COUNT && reply[-1].integer == KEY_COUNT;
    for (int i = 0; holds && i < KEY_COUNT; i++)
        holds = reply_is(&reply->elements[i], spread->keys[i]) &&
                reply_is(&spread->exchange.replies[i], spread->keys[i]);
    return reply && expect(spread, holds, "GET, EXISTS or MGET");
}

static uint32_t
bits_of(const struct spread *spread, const struct skein_redis_reply *names)
{
    uint32_t bits = 0;
    for (size_t i = 0; i < names->count * KEY_COUNT; i++)
        bits |= (uint32_t)reply_is(&names->elements[i / KEY_COUNT], spread->keys[i % KEY_COUNT])
                << i % KEY_COUNT;
    return bits;
}

static bool
list_keys(struct spread *spread)
{
    const uint32_t all = (1u << KEY_COUNT) - 1;
    char cursor[SIM_WORD_BYTES] = "0";
    uint32_t seen = 0;
    EXCHANGE_ADD(&spread->exchange, "DBSIZE");
    EXCHANGE_ADD(&spread->exchange, "KEYS", spread->pattern);
    const struct skein_redis_reply *reply = run(spread);
    if (!reply || !expect(spread,
                          reply->count == KEY_COUNT && bits_of(spread, reply) == all &&
                              reply[-1].integer >= KEY_COUNT,
                          "KEYS or DBSIZE"))
        return false;
    for (int step = 0; step < SCAN_STEP_COUNT_MAX; step++) {
        EXCHANGE_ADD(&spread->exchange, "SCAN", cursor, "MATCH", spread->pattern, "COUNT", "40");
        if (!(reply = run(spread)) || reply->count != 2)
            return false;
        seen |= bits_of(spread, &reply->elements[1]);
        snprintf(cursor, sizeof(cursor), "%s", reply->elements[0].data);
        if (strcmp(cursor, "0") == 0)
            return expect(spread, seen == all, "SCAN");
        exchange_deinit(&spread->exchange);
    }
    return true;
}

void
turn_spread(struct command_client *client)
{
    struct spread spread = {client};
    uint64_t number = ++client->sequence;
    snprintf(spread.pattern, SIM_WORD_BYTES, "spread-%u-%" PRIu64 "-*", client->number, number);
    for (int i = 0; i < KEY_COUNT; i++)
        snprintf(spread.keys[i], SIM_WORD_BYTES, "spread-%u-%" PRIu64 "-%d", client->number, number,
                 i);
    bool is_known = line_open(client, &spread.line, 0) && write_keys(&spread);
    for (int i = 0; i < PLAIN_ROUND_COUNT; i++)
        is_known = is_known && read_keys(&spread);
    is_known = is_known && list_keys(&spread);
    exchange_deinit(&spread.exchange);
    add_all(&spread, "DEL", 1);
    const struct skein_redis_reply *reply = run(&spread);
    (void)expect(&spread, !is_known || !reply || reply->integer == KEY_COUNT, "DEL");
    line_close(&spread.line);
}
