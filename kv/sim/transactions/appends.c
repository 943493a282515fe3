/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transactions that append to a few lists and read them, for the checker in serial.c. A list with
 * an even number is a string such as "3,17,", so that MGET and MSET work on it. The others are the
 * store's lists.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/sim/transactions/transactions.h"

#define STEP_COUNT_MAX 4
#define LENGTH_MAX 24
#define DENSE_OPEN_COUNT 4
/* Each client may have drawn a list just before it became full. */
#define READ_COUNT_MAX (LENGTH_MAX + STEP_COUNT_MAX * SIM_CLIENTS_MAX)
#define NAME_BYTES 32

/* ARGV has a key and an element for each step, and an empty element means a read. */
static const char script[] =
    "local replies = {} "
    "for i = 1, #ARGV, 2 do "
    "  local key, element = ARGV[i], ARGV[i + 1] "
    "  local is_text = key:sub(1, 4) == 'text' "
    "  if element ~= '' then replies[#replies + 1] = redis.call(is_text and 'APPEND' or 'RPUSH', "
    "key, element) "
    "  elseif is_text then replies[#replies + 1] = redis.call('GET', key) "
    "  else replies[#replies + 1] = redis.call('LRANGE', key, 0, -1) end "
    "end "
    "return replies";

struct step {
    uint32_t key;
    bool appends;
    char name[NAME_BYTES], element[NAME_BYTES];
};

struct trans {
    struct workload_call *call;
    struct sim_transactions *space;
    uint32_t number, count;
    struct step steps[STEP_COUNT_MAX];
};

static bool
is_text(const struct step *step)
{
    return step->key % 2 == 0;
}

static struct step *
add_step(struct trans *txn, uint32_t key, bool appends)
{
    struct step *step = &txn->steps[txn->count++];
    *step = (struct step){.key = key, .appends = appends};
    snprintf(step->name, NAME_BYTES, "%s:%u", is_text(step) ? "text" : "list", key);
    return step;
}

/* The open lists at even places are strings. */
static struct step *
draw_step(struct trans *txn, uint32_t place, bool appends)
{
    struct appends *state = &txn->space->appends;
    if (state->lengths[place] >= LENGTH_MAX) {
        state->key_count += (state->key_count + place) % 2;
        state->keys[place] = state->key_count++;
        state->lengths[place] = 0;
    }
    state->lengths[place] += appends;
    return add_step(txn, state->keys[place], appends);
}

static uint32_t
draw_place(bool of_text)
{
    return 2 * transactions_below(APPENDS_OPEN_COUNT / 2) + !of_text;
}

static bool
is_dense(const struct trans *txn)
{
    return txn->call->client->cluster->plan.dense;
}

/* One transaction in four only reads. */
static void
draw_steps(struct trans *txn)
{
    bool may_append = transactions_below(4) > 0;
    for (uint32_t left = 2 + transactions_below(STEP_COUNT_MAX - 1); left > 0; left--) {
        uint32_t place = transactions_below(is_dense(txn) ? DENSE_OPEN_COUNT : APPENDS_OPEN_COUNT);
        draw_step(txn, place, may_append && transactions_below(3) > 0);
    }
}

/* ---- the history, which lives in the C library's heap ---- */

static void
begin(struct trans *txn)
{
    struct sim_client *client = txn->call->client;
    struct serial_history *history = txn->space->appends.history;
    bool is_stale = client->level == REPLICA_STALE;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    for (uint32_t i = 0; i < txn->count; i++)
        is_stale &= !txn->steps[i].appends;
    txn->number = serial_begin(history, is_stale);
    for (uint32_t i = 0; i < txn->count; i++) {
        struct step *step = &txn->steps[i];
        if (step->appends)
            snprintf(step->element, NAME_BYTES, is_text(step) ? "%u," : "%u",
                     serial_append(history, txn->number, i, step->key));
    }
    mem_arena_set_current(previous);
    for (uint32_t i = 0; i < txn->count; i++)
        sim_trace_text(&client->cluster->world.trace, client->number, "client.step", "T%u %s %s",
                       txn->number, txn->steps[i].name, txn->steps[i].element);
}

/* Anything but digits gives an element that nobody has appended. */
static size_t
parse_elements(struct bytes text, uint32_t *elements, size_t count)
{
    for (size_t at = 0; at < text.count && count < READ_COUNT_MAX; at++, count++)
        for (elements[count] = 0; at < text.count && text.data[at] != ','; at++)
            elements[count] = 10 * elements[count] + text.data[at] - '0';
    return count;
}

static void
record_read(struct trans *txn, uint32_t index, const struct kv_reply *reply)
{
    struct sim_client *client = txn->call->client;
    const struct step *step = &txn->steps[index];
    uint32_t elements[READ_COUNT_MAX];
    if (reply->type == KV_REPLY_ERROR && workload_lacks_room(reply))
        return;
    size_t count = parse_elements(reply->text, elements, 0);
    for (size_t i = 0; i < reply->element_count; i++)
        count = parse_elements(reply->elements[i].text, elements, count);
    sim_trace_text(&client->cluster->world.trace, client->number, "client.saw", "T%u %s to %u",
                   txn->number, step->name, count ? elements[count - 1] : 0);
    struct mem_arena *previous = mem_arena_set_current(NULL);
    serial_read(txn->space->appends.history, txn->number, index, step->key, elements, count);
    mem_arena_set_current(previous);
}

/* @replies: one for each step; NULL if they are recorded already, or if none is a read. */
static bool
end(struct trans *txn, enum workload_outcome outcome, const struct kv_reply *replies)
{
    static const enum serial_outcome outcomes[] = {[WORKLOAD_DONE] = SERIAL_COMMITTED,
                                                   [WORKLOAD_REFUSED] = SERIAL_ABORTED,
                                                   [WORKLOAD_UNKNOWN] = SERIAL_UNKNOWN};
    for (uint32_t i = 0; outcome == WORKLOAD_DONE && replies && i < txn->count; i++)
        if (!txn->steps[i].appends)
            record_read(txn, i, &replies[i]);
    serial_end(txn->space->appends.history, txn->number, outcomes[outcome]);
    txn->space->answered_count += outcome == WORKLOAD_DONE;
    return outcome == WORKLOAD_DONE;
}

/* The reply is an array whose first elements belong to the steps. */
static bool
end_with_array(struct trans *txn, enum workload_outcome outcome)
{
    if (outcome == WORKLOAD_DONE && !workload_expect_array(txn->call, txn->count))
        outcome = WORKLOAD_UNKNOWN;
    return end(txn, outcome, txn->call->reply.elements);
}

/* ---- the kinds of transactions ---- */

static void
send_step(struct trans *txn, const struct step *step)
{
    if (step->appends)
        WORKLOAD_SEND(txn->call, is_text(step) ? "APPEND" : "RPUSH", step->name, step->element);
    else if (is_text(step))
        WORKLOAD_SEND(txn->call, "GET", step->name);
    else
        WORKLOAD_SEND(txn->call, "LRANGE", step->name, "0", "-1");
}

static void
run_alone(struct trans *txn)
{
    begin(txn);
    send_step(txn, &txn->steps[0]);
    end(txn, workload_receive(txn->call), &txn->call->reply);
}

static bool
run_in_multi(struct trans *txn)
{
    const struct step *last = &txn->steps[txn->count - 1];
    char spare[NAME_BYTES];
    begin(txn);
    WORKLOAD_SEND(txn->call, "MULTI");
    for (uint32_t i = 0; i < txn->count; i++)
        send_step(txn, &txn->steps[i]);
    /* A round trip through another key, which must change nothing. */
    if (last->appends && transactions_below(3) == 0) {
        snprintf(spare, sizeof spare, "spare:%u", transactions_below(8));
        WORKLOAD_SEND(txn->call, "RENAME", last->name, spare);
        WORKLOAD_SEND(txn->call, "COPY", spare, last->name);
        WORKLOAD_SEND(txn->call, "DEL", spare);
    }
    WORKLOAD_SEND(txn->call, "EXEC");
    return end_with_array(txn, workload_receive(txn->call));
}

/* The script declares all of its keys, some, or none. */
static void
run_in_script(struct trans *txn)
{
    const char *words[4 + 3 * STEP_COUNT_MAX] = {"EVAL", script};
    uint32_t declared = transactions_below(2) ? txn->count : transactions_below(txn->count);
    const char declared_text[] = {(char)('0' + declared), '\0'};
    size_t at = 2;
    bool appends = false;
    begin(txn);
    words[at++] = declared_text;
    for (uint32_t i = 0; i < declared; i++)
        words[at++] = txn->steps[i].name;
    for (uint32_t i = 0; i < txn->count; i++) {
        words[at++] = txn->steps[i].name;
        words[at++] = txn->steps[i].element;
        appends |= txn->steps[i].appends;
    }
    if (!appends && transactions_below(2))
        words[0] = "EVAL_RO";
    if (appends && transactions_below(3) == 0) {
        end_with_array(txn, workload_call_once(txn->call, words));
        return;
    }
    workload_send(txn->call, words);
    end_with_array(txn, workload_receive(txn->call));
}

/* Two different strings. */
static void
draw_texts(struct trans *txn)
{
    uint32_t place = draw_place(true);
    draw_step(txn, place, false);
    draw_step(txn, (place + 2) % APPENDS_OPEN_COUNT, false);
}

static bool
run_mget(struct trans *txn)
{
    begin(txn);
    WORKLOAD_SEND(txn->call, "MGET", txn->steps[0].name, txn->steps[1].name);
    return end_with_array(txn, workload_receive(txn->call));
}

static char *
joined(struct bytes text, const char *element)
{
    char *both = mem_zalloc(text.count + NAME_BYTES);
    if (text.count > 0)
        memcpy(both, text.data, text.count);
    memcpy(both + text.count, element, strlen(element) + 1);
    return both;
}

/* The client reads two strings. Then it writes both back longer, or appends to some list. Only
 * WATCH prevents a lost update in the first case, and write skew in the second. */
static void
run_with_watch(struct trans *txn)
{
    struct workload_call *call = txn->call;
    struct step *steps = txn->steps;
    bool rewrites = transactions_below(2);
    draw_texts(txn);
    WORKLOAD_SEND(call, "WATCH", steps[0].name, steps[1].name);
    if (workload_receive(call) != WORKLOAD_DONE || !run_mget(txn) ||
        skein_sleep(skein_deadline_in(transactions_below(20) * MS_NS)) < 0)
        return;
    if (rewrites) {
        add_step(txn, steps[0].key, true);
        add_step(txn, steps[1].key, true);
    } else {
        draw_step(txn, transactions_below(APPENDS_OPEN_COUNT), true);
    }
    begin(txn);
    record_read(txn, 0, &call->reply.elements[0]);
    record_read(txn, 1, &call->reply.elements[1]);
    WORKLOAD_SEND(call, "MULTI");
    if (rewrites) {
        char *first = joined(call->reply.elements[0].text, steps[2].element);
        char *second = joined(call->reply.elements[1].text, steps[3].element);
        WORKLOAD_SEND(call, "MSET", steps[2].name, first, steps[3].name, second);
        mem_free(first);
        mem_free(second);
    } else {
        send_step(txn, &steps[2]);
    }
    WORKLOAD_SEND(call, "EXEC");
    enum workload_outcome outcome = workload_receive(call);
    bool is_aborted = outcome == WORKLOAD_DONE && call->reply.type == KV_REPLY_NULL;
    end(txn, is_aborted ? WORKLOAD_REFUSED : outcome, NULL);
}

/* The element waits in a list of its own, so a second execution would show as a null. */
static void
run_lmove(struct trans *txn)
{
    struct workload_call *call = txn->call;
    const struct step *step = draw_step(txn, draw_place(false), true);
    char source[NAME_BYTES];
    begin(txn);
    snprintf(source, sizeof source, "source:%u", txn->number);
    WORKLOAD_SEND(call, "RPUSH", source, step->element);
    if (workload_receive(call) != WORKLOAD_DONE) {
        end(txn, WORKLOAD_REFUSED, NULL);
        return;
    }
    if (transactions_below(2))
        WORKLOAD_SEND(call, "LMOVE", source, step->name, "LEFT", "RIGHT");
    else
        WORKLOAD_SEND(call, "BLMOVE", source, step->name, "LEFT", "RIGHT", "0.1");
    if (end(txn, workload_receive(call), NULL) && call->reply.type != KV_REPLY_BULK)
        sim_violation(call->client->cluster, SIM_SAFETY, "LMOVE did not find the element of %s",
                      source);
}

void
appends_turn(struct workload_call *call)
{
    struct trans txn = {call, transactions_of(call->client)};
    /* A dense run prefers the kinds with several steps, which conflict most. */
    uint32_t dice = transactions_below(is_dense(&txn) && transactions_below(4) > 0 ? 8 : 16);
    if (dice < 8)
        draw_steps(&txn);
    if (dice < 4) {
        run_in_multi(&txn);
    } else if (dice < 8) {
        run_in_script(&txn);
    } else if (dice < 11 && call->client->level != REPLICA_STALE) {
        run_with_watch(&txn);
    } else if (dice < 12) {
        run_lmove(&txn);
    } else if (dice < 14) {
        draw_texts(&txn);
        run_mget(&txn);
    } else {
        uint32_t place = transactions_below(APPENDS_OPEN_COUNT);
        draw_step(&txn, place, transactions_below(2));
        run_alone(&txn);
    }
    /* The reply may have overtaken the commit in some partition. */
    if (!call->broken && txn.count > 0 && transactions_below(is_dense(&txn) ? 6 : 2) == 1) {
        struct trans reader = {call, txn.space};
        add_step(&reader, txn.steps[transactions_below(txn.count)].key, false);
        run_alone(&reader);
    }
}

bool
appends_audit(struct workload_call *call)
{
    struct sim_transactions *space = transactions_of(call->client);
    for (uint32_t *key = &space->appends.audited_count; *key < space->appends.key_count;) {
        struct trans txn = {call, space};
        while (txn.count < STEP_COUNT_MAX)
            add_step(&txn, *key + txn.count, false);
        if (!run_in_multi(&txn) || workload_lacks_room(&call->reply))
            return false;
        *key += STEP_COUNT_MAX;
    }
    return true;
}
