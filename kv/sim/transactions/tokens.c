/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commands that move something between two keys. A few tokens wander between lists, and their twins
 * between sets. A baton, which is a list of several pages, is renamed from key to key. At every
 * instant each of them must be in exactly one place.
 */
#include <stdio.h>

#include "kv/sim/transactions/transactions.h"

#define PLACE_COUNT 3
#define TOKEN_COUNT 4
#define BATON_LENGTH 200
#define TEXT_OF(number) #number
#define TEXT(number) TEXT_OF(number)

static const char *const lists[PLACE_COUNT] = {"tokens:red", "tokens:green", "tokens:blue"};
static const char *const sets[PLACE_COUNT] = {"twins:red", "twins:green", "twins:blue"};
static const char *const batons[PLACE_COUNT] = {"baton:red", "baton:green", "baton:blue"};

static const char deal_script[] =
    "if redis.call('SETNX', KEYS[1], 1) == 0 then return 0 end "
    "for i = 0, ARGV[1] - 1 do redis.call('RPUSH', KEYS[2], i) redis.call('SADD', KEYS[3], i) end "
    "local items = {} "
    "for i = 1, ARGV[2] do items[i] = 'an item of the baton, number ' .. i end "
    "return redis.call('RPUSH', KEYS[4], unpack(items))";

static void
deal(struct workload_call *call)
{
    WORKLOAD_SEND(call, "EVAL", deal_script, "4", "tokens:dealt", lists[0], sets[0], batons[0],
                  TEXT(TOKEN_COUNT), TEXT(BATON_LENGTH));
    if (workload_receive(call) == WORKLOAD_DONE)
        transactions_of(call->client)->has_tokens = true;
}

/* A stale read may be from before the deal. */
static void
expect(struct workload_call *call, bool is_intact, bool is_empty, const char *what)
{
    transactions_of(call->client)->answered_count++;
    if (!is_intact && !(is_empty && call->client->level == REPLICA_STALE))
        sim_violation(call->client->cluster, SIM_SAFETY,
                      "a command was not atomic: client %u did not find %s exactly once",
                      call->client->number, what);
}

static void
expect_tokens(struct workload_call *call, const struct kv_reply *places, size_t place_count)
{
    uint32_t seen = 0, count = 0;
    for (const struct kv_reply *place = places; place < places + place_count; place++)
        for (size_t i = 0; i < place->element_count; i++, count++)
            if (place->elements[i].text.count == 1)
                seen |= 1u << (place->elements[i].text.data[0] - '0') % 32u;
    expect(call, count == TOKEN_COUNT && seen == (1u << TOKEN_COUNT) - 1, count == 0, "each token");
}

/* One command for each list, set and baton, in one transaction. */
bool
tokens_audit(struct workload_call *call)
{
    if (!transactions_of(call->client)->has_tokens)
        return true;
    WORKLOAD_SEND(call, "MULTI");
    for (int i = 0; i < PLACE_COUNT; i++)
        WORKLOAD_SEND(call, "LRANGE", lists[i], "0", "-1");
    for (int i = 0; i < PLACE_COUNT; i++)
        WORKLOAD_SEND(call, "SMEMBERS", sets[i]);
    for (int i = 0; i < PLACE_COUNT; i++)
        WORKLOAD_SEND(call, "LLEN", batons[i]);
    WORKLOAD_SEND(call, "EXEC");
    if (workload_receive(call) != WORKLOAD_DONE || !workload_expect_array(call, 3 * PLACE_COUNT) ||
        workload_lacks_room(&call->reply))
        return false;
    const struct kv_reply *replies = call->reply.elements;
    int64_t length = 0, holder_count = 0;
    expect_tokens(call, replies, PLACE_COUNT);
    expect_tokens(call, replies + PLACE_COUNT, PLACE_COUNT);
    for (int i = 2 * PLACE_COUNT; i < 3 * PLACE_COUNT; i++) {
        length += replies[i].integer;
        holder_count += replies[i].integer > 0;
    }
    expect(call, length == BATON_LENGTH && holder_count == 1, length == 0, "the baton");
    return true;
}

static void
look(struct workload_call *call, bool at_baton)
{
    const char *const *keys = at_baton ? batons : sets;
    WORKLOAD_SEND(call, at_baton ? "EXISTS" : "SUNION", keys[0], keys[1], keys[2]);
    if (workload_receive(call) != WORKLOAD_DONE)
        return;
    if (at_baton)
        expect(call, call->reply.integer == 1, call->reply.integer == 0, "the baton");
    else
        expect_tokens(call, &call->reply, 1);
}

static void
move(struct workload_call *call)
{
    uint32_t from = transactions_below(PLACE_COUNT), dice = transactions_below(8);
    uint32_t to = (from + 1 + transactions_below(PLACE_COUNT - 1)) % PLACE_COUNT;
    const char token[] = {(char)('0' + transactions_below(TOKEN_COUNT)), '\0'};
    if (dice == 0)
        WORKLOAD_SEND(call, "LMOVE", lists[from], lists[to], "LEFT", "RIGHT");
    else if (dice == 1)
        WORKLOAD_SEND(call, "RPOPLPUSH", lists[from], lists[to]);
    else if (dice == 2)
        WORKLOAD_SEND(call, "BLMOVE", lists[from], lists[to], "RIGHT", "LEFT", "0.1");
    else if (dice < 5)
        WORKLOAD_SEND(call, "SMOVE", sets[from], sets[to], token);
    else
        WORKLOAD_SEND(call, dice == 5 ? "RENAMENX" : "RENAME", batons[from], batons[to]);
    call->expected_error = "ERR no such key";
    transactions_of(call->client)->answered_count += workload_receive(call) == WORKLOAD_DONE;
    call->expected_error = NULL;
}

void
tokens_turn(struct workload_call *call)
{
    uint32_t dice = transactions_below(8);
    if (!transactions_of(call->client)->has_tokens)
        deal(call);
    else if (dice == 0)
        (void)tokens_audit(call);
    else if (dice < 3)
        look(call, dice == 1);
    else
        move(call);
}
