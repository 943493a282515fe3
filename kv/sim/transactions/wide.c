/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A wide register is a few keys that are only ever written together, with one value. A read must
 * find them all equal, and the register's history must be linearizable, also where a read looks at
 * only one of the keys.
 *
 * One register is in database 0. A second has a database of its own, which FLUSHDB empties and a
 * transaction with SWAPDB replaces. A third lies in two databases that plain SWAPDB exchanges. Its
 * value thus depends on the other database, so it is only checked for equal keys.
 */
#include <stdio.h>
#include <string.h>

#include "kv/sim/transactions/transactions.h"

#define KEY_COUNT 4
#define NAME_BYTES 32
/* The checker's cost grows with the unknown writes to one register. */
#define UNKNOWN_COUNT_MAX 8

enum place { IN_DB_0, FLUSHED, SWAPPED };
static const char *const databases[][2] = {[FLUSHED] = {"12", "13"}, [SWAPPED] = {"14", "15"}};
_Static_assert(TRANSACTIONS_DB_MIN == 12, "the databases above");

struct turn {
    struct workload_call *call;
    struct sim_transactions *space;
    enum place place;
    char name[NAME_BYTES], keys[KEY_COUNT][2 * NAME_BYTES], value[NAME_BYTES];
    bool is_recorded;
    size_t op;
};

static struct skein_linear_value
text_value(const char *text)
{
    return (struct skein_linear_value){text, strlen(text)};
}

static void
begin(struct turn *turn, enum skein_linear_kind kind)
{
    struct sim_client *client = turn->call->client;
    turn->is_recorded =
        turn->place != SWAPPED && (kind != SKEIN_LINEAR_READ || client->level != REPLICA_STALE);
    if (!turn->is_recorded)
        return;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    turn->op = skein_linear_call(turn->space->wide.history, client->number, kind,
                                 text_value(turn->name), text_value(turn->value),
                                 SKEIN_LINEAR_ABSENT, client->cluster->world.now_ns);
    mem_arena_set_current(previous);
}

/* @observed may be NULL. */
static void
end(struct turn *turn, enum workload_outcome outcome, const struct skein_linear_value *observed)
{
    struct wide *wide = &turn->space->wide;
    turn->space->answered_count += outcome == WORKLOAD_DONE;
    if (!turn->is_recorded)
        return;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    if (outcome == WORKLOAD_DONE)
        skein_linear_ok(wide->history, turn->op, observed != NULL,
                        observed ? *observed : SKEIN_LINEAR_ABSENT,
                        turn->call->client->cluster->world.now_ns);
    else if (outcome == WORKLOAD_REFUSED)
        skein_linear_fail(wide->history, turn->op);
    else
        skein_linear_unknown(wide->history, turn->op);
    mem_arena_set_current(previous);
    wide->unknown_counts[turn->place] += outcome == WORKLOAD_UNKNOWN;
}

static void
send_all(struct turn *turn, const char *command, const char *value)
{
    const char *words[2 + 2 * KEY_COUNT] = {command};
    for (int i = 0, at = 1; i < KEY_COUNT; i++) {
        words[at++] = turn->keys[i];
        if (value)
            words[at++] = value;
    }
    workload_send(turn->call, words);
}

static void
expect_whole(struct turn *turn, bool is_whole, const char *command)
{
    if (!is_whole)
        sim_violation(turn->call->client->cluster, SIM_SAFETY,
                      "a command was not atomic: %s of client %u saw a part of a write to %s",
                      command, turn->call->client->number, turn->name);
}

/* The reply counts keys. **Returns** whether it is an answer that counts them all. */
static bool
counts_all(struct turn *turn, enum workload_outcome outcome, const char *command)
{
    const struct kv_reply *reply = &turn->call->reply;
    int64_t count = outcome == WORKLOAD_DONE ? reply->integer + (int64_t)reply->element_count : 0;
    expect_whole(turn, count == 0 || count == KEY_COUNT, command);
    return count == KEY_COUNT;
}

static bool
read_value(struct turn *turn, bool of_all_keys)
{
    const struct kv_reply *first = &turn->call->reply;
    begin(turn, SKEIN_LINEAR_READ);
    if (of_all_keys)
        send_all(turn, "MGET", NULL);
    else
        WORKLOAD_SEND(turn->call, "GET", turn->keys[transactions_below(KEY_COUNT)]);
    if (workload_receive(turn->call) != WORKLOAD_DONE ||
        (of_all_keys && !workload_expect_array(turn->call, KEY_COUNT))) {
        end(turn, WORKLOAD_REFUSED, NULL);
        return false;
    }
    first = of_all_keys ? first->elements : first;
    for (int i = 1; of_all_keys && i < KEY_COUNT; i++)
        expect_whole(turn,
                     first[i].text.count == first->text.count &&
                         (first->text.count == 0 ||
                          memcmp(first[i].text.data, first->text.data, first->text.count) == 0),
                     "MGET");
    const struct skein_linear_value value = {first->text.data, first->text.count};
    end(turn, WORKLOAD_DONE, first->type == KV_REPLY_NULL ? &SKEIN_LINEAR_ABSENT : &value);
    return true;
}

static void
count_keys(struct turn *turn)
{
    char pattern[2 * NAME_BYTES];
    bool lists = transactions_below(3) == 0;
    snprintf(pattern, sizeof pattern, "%s:*", turn->name);
    if (lists)
        WORKLOAD_SEND(turn->call, "KEYS", pattern);
    else
        send_all(turn, "EXISTS", NULL);
    (void)counts_all(turn, workload_receive(turn->call), lists ? "KEYS" : "EXISTS");
}

static void
write_value(struct turn *turn, bool only_if_new)
{
    snprintf(turn->value, NAME_BYTES, "%u", ++turn->space->wide.value_count);
    begin(turn, only_if_new ? SKEIN_LINEAR_WRITE_NEW : SKEIN_LINEAR_WRITE);
    send_all(turn, only_if_new ? "MSETNX" : "MSET", turn->value);
    enum workload_outcome outcome = workload_receive(turn->call);
    const struct skein_linear_value old =
        turn->call->reply.integer == 1 ? SKEIN_LINEAR_ABSENT : text_value("");
    end(turn, outcome, only_if_new ? &old : NULL);
}

static void
delete_keys(struct turn *turn)
{
    begin(turn, SKEIN_LINEAR_DELETE);
    send_all(turn, transactions_below(2) ? "DEL" : "UNLINK", NULL);
    enum workload_outcome outcome = workload_receive(turn->call);
    const struct skein_linear_value existed =
        text_value(counts_all(turn, outcome, "DEL") ? "1" : "0");
    end(turn, outcome, &existed);
}

static void
flush_database(struct turn *turn)
{
    begin(turn, SKEIN_LINEAR_DELETE);
    WORKLOAD_SEND(turn->call, turn->space->wide.flushes_all ? "FLUSHALL" : "FLUSHDB");
    end(turn, workload_receive(turn->call), NULL);
}

static void
swap_databases(struct turn *turn)
{
    const char *const *pair = databases[turn->place];
    snprintf(turn->value, NAME_BYTES, "%u", ++turn->space->wide.value_count);
    begin(turn, SKEIN_LINEAR_WRITE);
    if (turn->place == SWAPPED) {
        WORKLOAD_SEND(turn->call, "SWAPDB", pair[0], pair[1]);
    } else {
        WORKLOAD_SEND(turn->call, "MULTI");
        WORKLOAD_SEND(turn->call, "SELECT", pair[1]);
        send_all(turn, "MSET", turn->value);
        WORKLOAD_SEND(turn->call, "SWAPDB", pair[0], pair[1]);
        WORKLOAD_SEND(turn->call, "SELECT", pair[0]);
        WORKLOAD_SEND(turn->call, "EXEC");
    }
    end(turn, workload_receive(turn->call), NULL);
}

/* A connection that fails in another database is broken, so no other turn gets it. */
static bool
select_database(struct workload_call *call, const char *database)
{
    if (!call->broken)
        WORKLOAD_SEND(call, "SELECT", database);
    return !call->broken && workload_receive(call) == WORKLOAD_DONE;
}

static bool
begin_turn(struct turn *turn, struct workload_call *call, enum place place)
{
    *turn = (struct turn){call, transactions_of(call->client), place};
    struct wide *wide = &turn->space->wide;
    if (wide->unknown_counts[IN_DB_0] >= UNKNOWN_COUNT_MAX) {
        wide->unknown_counts[IN_DB_0] = 0;
        wide->generation++;
    }
    if (place == IN_DB_0)
        snprintf(turn->name, NAME_BYTES, "wide%u", wide->generation);
    else
        snprintf(turn->name, NAME_BYTES, "db%s", databases[place][0]);
    for (int i = 0; i < KEY_COUNT; i++)
        snprintf(turn->keys[i], sizeof turn->keys[i], "%s:%d:key", turn->name, i);
    return place == IN_DB_0 || select_database(call, databases[place][0]);
}

void
wide_turn(struct workload_call *call)
{
    static const enum place places[] = {IN_DB_0, IN_DB_0, IN_DB_0, FLUSHED, SWAPPED};
    struct turn turn;
    bool flushes_all = transactions_of(call->client)->wide.flushes_all;
    if (!begin_turn(&turn, call,
                    flushes_all ? FLUSHED : places[transactions_below(BASE_COUNT_OF(places))]))
        return;
    /* FLUSHDB would also reach the keys of a new generation, so that register only gets reads. */
    bool is_worn = turn.space->wide.unknown_counts[turn.place] >= 3 * UNKNOWN_COUNT_MAX;
    uint32_t dice = transactions_below(is_worn ? 4 : turn.place == IN_DB_0 ? 10 : 14);
    if (dice < 3)
        (void)read_value(&turn, true);
    else if (dice < 4)
        count_keys(&turn);
    else if (dice < 9)
        write_value(&turn, dice == 8);
    else if (dice < 10)
        delete_keys(&turn);
    else if (dice < 11 + 2u * flushes_all)
        flush_database(&turn);
    else
        swap_databases(&turn);
    bool skips_reads = call->client->cluster->plan.dense && transactions_below(3) > 0;
    for (uint32_t left = skips_reads ? 0 : transactions_below(3); left > 0 && !call->broken; left--)
        (void)read_value(&turn, false);
    if (turn.place != IN_DB_0)
        (void)select_database(call, "0");
}

bool
wide_audit(struct workload_call *call)
{
    struct turn turn;
    for (enum place place = IN_DB_0; place <= SWAPPED; place++)
        if (!begin_turn(&turn, call, place) || !read_value(&turn, true))
            return false;
    return select_database(call, "0");
}
