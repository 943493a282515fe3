/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transactions, multi-key commands and scripts. Each Raft group has a few accounts and a counter. A
 * transfer atomically moves an amount between two accounts and increments the counter. An audit
 * atomically reads them all: the balances must add up to zero, and the counter must lie between the
 * transfers that were acknowledged before the audit and those that may have been applied.
 *
 * With plan.transactions there is a second bank for each group, whose keys have no common tag.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/sim/transactions/transactions.h"

#define ACCOUNTS 3
#define KEYS (ACCOUNTS + 1)
#define TEXT_BYTES 24
#define BACKUP_REPLY_NS (4 * SECOND_NS)

static const char transfer_script[] = "redis.call('DECRBY', KEYS[1], ARGV[1]) "
                                      "redis.call('INCRBY', KEYS[2], ARGV[1]) "
                                      "return redis.call('INCR', KEYS[3])";
static const char undeclared_script[] = "redis.call('DECRBY', ARGV[2], ARGV[1]) "
                                        "redis.call('INCRBY', ARGV[3], ARGV[1]) "
                                        "return redis.call('INCR', KEYS[1])";
static const char audit_script[] =
    "return {redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]), "
    "redis.call('GET', KEYS[3]), redis.call('GET', KEYS[4])}";

struct turn {
    struct workload_call call;
    struct sim_bank *bank;
    uint32_t number;             /* from SIM_GROUPS_MAX on, its keys are spread */
    char keys[KEYS][TEXT_BYTES]; /* the counter is the last */
    const char *from, *to, *counter;
    int64_t amount;
    char amount_text[TEXT_BYTES];
};

static int64_t
number_of(const struct kv_reply *reply)
{
    char text[TEXT_BYTES] = "";
    if (reply->type == KV_REPLY_BULK && reply->text.count < sizeof text)
        memcpy(text, reply->text.data, reply->text.count);
    return strtoll(text, NULL, 10);
}

static bool
is_array_of(const struct kv_reply *reply, size_t count)
{
    return reply->type == KV_REPLY_ARRAY && reply->element_count == count;
}

/* Sends what is queued, the last of which applies the transfer. */
static void
commit(struct turn *turn)
{
    turn->bank->possible++;
    enum workload_outcome outcome = workload_receive(&turn->call);
    bool aborted = outcome == WORKLOAD_DONE && turn->call.reply.type == KV_REPLY_NULL;
    if (outcome == WORKLOAD_REFUSED || aborted)
        turn->bank->possible--;
    else if (outcome == WORKLOAD_DONE)
        turn->bank->acknowledged++;
}

static void
transfer_in_multi(struct turn *turn)
{
    WORKLOAD_SEND(&turn->call, "MULTI");
    WORKLOAD_SEND(&turn->call, "DECRBY", turn->from, turn->amount_text);
    WORKLOAD_SEND(&turn->call, "INCRBY", turn->to, turn->amount_text);
    WORKLOAD_SEND(&turn->call, "INCR", turn->counter);
    WORKLOAD_SEND(&turn->call, "EXEC");
    commit(turn);
}

static void
transfer_in_script(struct turn *turn)
{
    if (turn->number >= SIM_GROUPS_MAX && skein_random() % 2)
        WORKLOAD_SEND(&turn->call, "EVAL", undeclared_script, "1", turn->counter, turn->amount_text,
                      turn->from, turn->to);
    else
        WORKLOAD_SEND(&turn->call, "EVAL", transfer_script, "3", turn->from, turn->to,
                      turn->counter, turn->amount_text);
    commit(turn);
}

/* Read, compute and write back: only WATCH keeps this from overwriting another transfer. */
static void
transfer_with_watch(struct turn *turn)
{
    struct workload_call *call = &turn->call;
    char from[TEXT_BYTES], to[TEXT_BYTES];
    WORKLOAD_SEND(call, "WATCH", turn->from, turn->to);
    if (workload_receive(call) != WORKLOAD_DONE)
        return;
    WORKLOAD_SEND(call, "MGET", turn->from, turn->to);
    if (workload_receive(call) != WORKLOAD_DONE || !is_array_of(&call->reply, 2)) {
        call->broken = true; /* the connection still watches */
        return;
    }
    snprintf(from, sizeof from, "%" PRId64, number_of(&call->reply.elements[0]) - turn->amount);
    snprintf(to, sizeof to, "%" PRId64, number_of(&call->reply.elements[1]) + turn->amount);
    if (skein_sleep(skein_deadline_in(skein_random() % (50 * MS_NS))) < 0)
        return;
    WORKLOAD_SEND(call, "MULTI");
    WORKLOAD_SEND(call, "MSET", turn->from, from, turn->to, to);
    WORKLOAD_SEND(call, "INCR", turn->counter);
    WORKLOAD_SEND(call, "EXEC");
    commit(turn);
}

static void
send_audit(struct turn *turn)
{
    char(*keys)[TEXT_BYTES] = turn->keys;
    uint64_t way = skein_random() % 3;
    if (way == 0) {
        WORKLOAD_SEND(&turn->call, "MGET", keys[0], keys[1], keys[2], keys[3]);
    } else if (way == 1) {
        WORKLOAD_SEND(&turn->call, "EVAL", audit_script, "4", keys[0], keys[1], keys[2], keys[3]);
    } else {
        WORKLOAD_SEND(&turn->call, "MULTI");
        for (int i = 0; i < KEYS; i++)
            WORKLOAD_SEND(&turn->call, "GET", keys[i]);
        WORKLOAD_SEND(&turn->call, "EXEC");
    }
}

/* @reply has the keys of bank @number. @reader: "an audit" or "a backup". */
static void
check_balances(struct sim_cluster *cluster, uint32_t number, const struct kv_reply *reply,
               uint64_t least, const char *reader)
{
    uint64_t most = cluster->banks[number].possible;
    if (!is_array_of(reply, KEYS)) {
        sim_violation(cluster, SIM_SAFETY, "%s got a reply of type %d", reader, reply->type);
        return;
    }
    int64_t sum = 0;
    for (int i = 0; i < ACCOUNTS; i++)
        sum += number_of(&reply->elements[i]);
    uint64_t transfers = (uint64_t)number_of(&reply->elements[ACCOUNTS]);
    if (sum != 0)
        sim_violation(cluster, SIM_SAFETY,
                      "a transaction was not atomic: in %s, the accounts of bank %u add up to "
                      "%" PRId64,
                      reader, number, sum);
    else if (transfers < least || transfers > most)
        sim_violation(cluster, SIM_SAFETY,
                      "in %s, bank %u has applied %" PRIu64 " transactions, not %" PRIu64
                      " to %" PRIu64,
                      reader, number, transfers, least, most);
}

static bool
audit(struct turn *turn)
{
    struct sim_client *client = turn->call.client;
    uint64_t least = client->level == REPLICA_STALE ? 0 : turn->bank->acknowledged;
    send_audit(turn);
    if (workload_receive(&turn->call) != WORKLOAD_DONE || workload_lacks_room(&turn->call.reply))
        return false;
    check_balances(client->cluster, turn->number, &turn->call.reply, least, "an audit");
    return true;
}

static void
name_keys(uint32_t number, char keys[KEYS][TEXT_BYTES])
{
    for (int i = 0; i < KEYS; i++)
        if (number < SIM_GROUPS_MAX)
            snprintf(keys[i], TEXT_BYTES, "{bank%u}.%d", number, i);
        else
            snprintf(keys[i], TEXT_BYTES, "%d.bank%u", i, number);
}

static void
begin_turn(struct turn *turn, struct sim_client *client, bool is_spread)
{
    uint32_t number = client->group + (is_spread ? SIM_GROUPS_MAX : 0);
    *turn = (struct turn){.bank = &client->cluster->banks[number], .number = number};
    workload_call_init(&turn->call, client);
    name_keys(number, turn->keys);
    uint64_t from = skein_random() % ACCOUNTS;
    turn->from = turn->keys[from];
    turn->to = turn->keys[(from + 1) % ACCOUNTS];
    turn->counter = turn->keys[ACCOUNTS];
    /* Large, so that no two transfers cancel out: WATCH of the oldest edition compares values. */
    turn->amount = 1 + (int64_t)(skein_random() % 1000000000);
    snprintf(turn->amount_text, TEXT_BYTES, "%" PRId64, turn->amount);
}

void
workload_bank_turn(struct sim_client *client)
{
    struct turn turn;
    begin_turn(&turn, client, sim_transactions_are_on(client->cluster) && skein_random() % 8 > 0);
    uint64_t dice = skein_random() % 10;
    if (dice < 3)
        (void)audit(&turn);
    else if (dice < 5)
        transfer_in_script(&turn);
    else if (dice < 7 || client->level == REPLICA_STALE)
        transfer_in_multi(&turn);
    else
        transfer_with_watch(&turn);
    workload_call_deinit(&turn.call);
}

bool
workload_bank_audit(struct sim_client *client)
{
    bool answered = true;
    for (int spread = 0; answered && spread <= sim_transactions_are_on(client->cluster); spread++) {
        struct turn turn;
        begin_turn(&turn, client, spread);
        answered = audit(&turn);
        workload_call_deinit(&turn.call);
    }
    return answered;
}

bool
workload_bank_check_backup(struct sim_cluster *cluster, struct kv_client *connection,
                           const struct sim_bank before[SIM_BANKS_MAX])
{
    for (uint32_t number = 0; number < SIM_BANKS_MAX; number++) {
        char keys[KEYS][TEXT_BYTES];
        struct kv_reply reply = {0};
        if (cluster->banks[number].possible == 0)
            continue;
        name_keys(number, keys);
        if (kv_client_call(connection, &reply, skein_deadline_in(BACKUP_REPLY_NS), 1 + KEYS,
                           (const char *const[]){"MGET", keys[0], keys[1], keys[2], keys[3]}) < 0)
            return false;
        check_balances(cluster, number, &reply, before[number].acknowledged, "a backup");
        kv_reply_deinit(&reply);
    }
    return true;
}
