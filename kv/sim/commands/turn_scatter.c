/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commands whose keys lie in several partitions, and whose replies the server merges. The keys are
 * new and the client's own, and its reads are linearizable, so it knows each reply.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/sim/commands/client.h"

#define KEY_COUNT 6
#define LIFE_MS "5000"
/* After so many plain commands, shard 0 may migrate the connection to another shard. */
#define PLAIN_ROUND_COUNT 3
#define SCAN_STEP_COUNT_MAX 24

struct scatter {
    struct command_client *client;
    struct line line;
    struct exchange exchange;
    char keys[KEY_COUNT][SIM_WORD_BYTES], pattern[SIM_WORD_BYTES];
};

/* Each key's value is its name. */
static void
add_all(struct scatter *scatter, const char *name, int copies)
{
    struct sim_request *request = exchange_next(&scatter->exchange);
    sim_request_word(request, name);
    for (int i = 0; i < KEY_COUNT * copies; i++)
        sim_request_word(request, scatter->keys[i / copies]);
}

/* **Returns** the last reply, or NULL if there was any error. */
static const struct skein_redis_reply *
run(struct scatter *scatter)
{
    struct exchange *exchange = &scatter->exchange;
    if (!exchange_send(scatter->client, &scatter->line, exchange) ||
        !exchange_receive(scatter->client, &scatter->line, exchange) ||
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
expect(struct scatter *scatter, bool holds, const char *name)
{
    /* The last turns may remove any key. */
    if (!holds && !scatter->client->cluster->workload_stopping)
        sim_violation(scatter->client->cluster, SIM_SAFETY, "%s of the keys %s is wrong at node %u",
                      name, scatter->pattern, scatter->line.node);
    exchange_deinit(&scatter->exchange);
    return holds;
}

static bool
write_keys(struct scatter *scatter)
{
    bool expires = client_below(scatter->client, 2);
    if (expires)
        EXCHANGE_ADD(&scatter->exchange, "MULTI");
    add_all(scatter, "MSET", 2);
    for (int i = 0; expires && i < KEY_COUNT; i++)
        EXCHANGE_ADD(&scatter->exchange, "PEXPIRE", scatter->keys[i], LIFE_MS);
    if (expires)
        EXCHANGE_ADD(&scatter->exchange, "EXEC");
    const struct skein_redis_reply *reply = run(scatter);
    /* Another client's shortage may evict keys that have an expiry. */
    return reply &&
           expect(scatter,
                  expires ? reply->count == 1 + KEY_COUNT && reply_is(reply->elements, "OK") &&
                                reply->elements[KEY_COUNT].integer == 1
                          : reply_is(reply, "OK"),
                  "MSET") &&
           !expires;
}

static bool
read_keys(struct scatter *scatter)
{
    for (int i = 0; i < KEY_COUNT; i++)
        EXCHANGE_ADD(&scatter->exchange, "GET", scatter->keys[i]);
    add_all(scatter, "EXISTS", 1);
    add_all(scatter, "MGET", 1);
    const struct skein_redis_reply *reply = run(scatter);
    bool holds = reply && reply->count == KEY_COUNT && reply[-1].integer == KEY_COUNT;
    for (int i = 0; holds && i < KEY_COUNT; i++)
        holds = reply_is(&reply->elements[i], scatter->keys[i]) &&
                reply_is(&scatter->exchange.replies[i], scatter->keys[i]);
    return reply && expect(scatter, holds, "GET, EXISTS or MGET");
}

static uint32_t
bits_of(const struct scatter *scatter, const struct skein_redis_reply *names)
{
    uint32_t bits = 0;
    for (size_t i = 0; i < names->count * KEY_COUNT; i++)
        bits |= (uint32_t)reply_is(&names->elements[i / KEY_COUNT], scatter->keys[i % KEY_COUNT])
                << i % KEY_COUNT;
    return bits;
}

static bool
list_keys(struct scatter *scatter)
{
    const uint32_t all = (1u << KEY_COUNT) - 1;
    char cursor[SIM_WORD_BYTES] = "0";
    uint32_t seen = 0;
    EXCHANGE_ADD(&scatter->exchange, "DBSIZE");
    EXCHANGE_ADD(&scatter->exchange, "KEYS", scatter->pattern);
    const struct skein_redis_reply *reply = run(scatter);
    if (!reply || !expect(scatter,
                          reply->count == KEY_COUNT && bits_of(scatter, reply) == all &&
                              reply[-1].integer >= KEY_COUNT,
                          "KEYS or DBSIZE"))
        return false;
    for (int step = 0; step < SCAN_STEP_COUNT_MAX; step++) {
        EXCHANGE_ADD(&scatter->exchange, "SCAN", cursor, "MATCH", scatter->pattern, "COUNT", "40");
        if (!(reply = run(scatter)) || reply->count != 2)
            return false;
        seen |= bits_of(scatter, &reply->elements[1]);
        snprintf(cursor, sizeof(cursor), "%s", reply->elements[0].data);
        if (strcmp(cursor, "0") == 0)
            return expect(scatter, seen == all, "SCAN");
        exchange_deinit(&scatter->exchange);
    }
    return true;
}

void
turn_scatter(struct command_client *client)
{
    struct scatter scatter = {client};
    uint64_t number = ++client->sequence;
    snprintf(scatter.pattern, SIM_WORD_BYTES, "spread-%u-%" PRIu64 "-*", client->number, number);
    for (int i = 0; i < KEY_COUNT; i++)
        snprintf(scatter.keys[i], SIM_WORD_BYTES, "spread-%u-%" PRIu64 "-%d", client->number,
                 number, i);
    bool is_known = line_open(client, &scatter.line, 0) && write_keys(&scatter);
    for (int i = 0; i < PLAIN_ROUND_COUNT; i++)
        is_known = is_known && read_keys(&scatter);
    is_known = is_known && list_keys(&scatter);
    exchange_deinit(&scatter.exchange);
    add_all(&scatter, "DEL", 1);
    const struct skein_redis_reply *reply = run(&scatter);
    (void)expect(&scatter, !is_known || !reply || reply->integer == KEY_COUNT, "DEL");
    line_close(&scatter.line);
}
