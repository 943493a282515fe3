/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pops, blocking or not. Each Raft group has a list that clients push numbered items to and pop
 * from, mostly while it is empty. No item may be delivered twice. An acknowledged item may be
 * missing from the list only if it was delivered, or if a pop whose result is not known can account
 * for it. A client that stays connected to a running node always learns that result.
 *
 * With plan.transactions there are several lists, and a pop takes from the first that has an item.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/sim/transactions/transactions.h"

#define TEXT_BYTES 24
#define LISTS_MAX 3

struct turn {
    struct workload_call call;
    struct sim_work_queue *queue;
    char keys[LISTS_MAX][TEXT_BYTES];
    uint32_t list_count, list; /* the latter for a command on one list */
    uint32_t began;            /* the queue's clock when the command was sent */
};

static void
fail(struct turn *turn, const char *what, uint32_t number)
{
    struct sim_client *client = turn->call.client;
    sim_violation(client->cluster, SIM_SAFETY, "the queue of group %u %s %u", client->group, what,
                  number);
}

/* Returns NULL, after reporting it, if the reply is not an item that may have been pushed. */
static struct sim_item *
item_of(struct turn *turn, const struct kv_reply *reply)
{
    char text[TEXT_BYTES] = "";
    if (reply->type == KV_REPLY_BULK && reply->text.count < sizeof text)
        memcpy(text, reply->text.data, reply->text.count);
    uint32_t number = (uint32_t)strtoul(text, NULL, 10);
    if (number > 0 && number <= turn->queue->count && !turn->queue->items[number - 1].refused)
        return &turn->queue->items[number - 1];
    fail(turn, "holds what was never pushed: item", number);
    return NULL;
}

/* Judges what @list held at some moment since the turn began. */
static void
check_contents(struct turn *turn, uint32_t list, const struct kv_reply *elements, size_t count)
{
    struct sim_work_queue *queue = turn->queue;
    uint32_t now = ++queue->clock, latest_sent = 0, missing = 0;
    for (size_t i = 0; i < count; i++) {
        struct sim_item *item = item_of(turn, &elements[i]);
        if (!item)
            return;
        uint32_t number = (uint32_t)(item - queue->items) + 1;
        if (item->seen == now || (item->popped && item->popped < turn->began))
            fail(turn, "has a second copy of item", number);
        else if (item->acknowledged && item->acknowledged < latest_sent)
            fail(turn, "is out of order at item", number);
        item->seen = now;
        latest_sent = item->sent > latest_sent ? item->sent : latest_sent;
    }
    for (uint32_t i = 0; i < queue->count; i++) {
        const struct sim_item *item = &queue->items[i];
        missing += item->list == list && item->acknowledged && item->acknowledged < turn->began &&
                   !item->popped && item->seen != now;
    }
    if (missing > queue->open_pops)
        fail(turn, "has lost items:", missing - queue->open_pops);
}

static void
push(struct turn *turn)
{
    struct sim_work_queue *queue = turn->queue;
    struct sim_item *item = &queue->items[queue->count++];
    char text[TEXT_BYTES];
    snprintf(text, sizeof text, "%u", queue->count);
    item->sent = turn->began;
    item->list = (uint8_t)turn->list;
    WORKLOAD_SEND(&turn->call, "RPUSH", turn->keys[turn->list], text);
    enum workload_outcome outcome = workload_receive(&turn->call);
    if (outcome == WORKLOAD_DONE)
        item->acknowledged = ++queue->clock;
    item->refused = outcome == WORKLOAD_REFUSED;
    if (item->refused && (item->popped || item->seen))
        fail(turn, "refused and yet holds item", (uint32_t)(item - queue->items) + 1);
}

/* Whether the pop, whose outcome is unknown, may have taken an item with it. */
static bool
may_have_lost_reply(const struct turn *turn)
{
    static const char stopping[] = "this node is stopping";
    const struct kv_reply *reply = &turn->call.reply;
    return turn->call.broken ||
           memmem(reply->text.data, reply->text.count, stopping, strlen(stopping));
}

enum pop_kind { POP_BLOCKING, POP_PLAIN, POP_OF_MANY };

static enum pop_kind
send_pop(struct turn *turn)
{
    static const char *const timeouts[] = {"0.01", "0.05", "0.2"};
    static const char *const counts[LISTS_MAX + 1] = {"0", "1", "2", "3"};
    uint64_t dice = skein_random() % 4;
    if (dice == 0) {
        WORKLOAD_SEND(&turn->call, "LPOP", turn->keys[turn->list]);
        return POP_PLAIN;
    }
    bool blocks = dice > 1;
    const char *words[LISTS_MAX + 4] = {blocks ? "BLPOP" : "LMPOP"};
    uint32_t count = 1;
    if (!blocks)
        words[count++] = counts[turn->list_count];
    for (uint32_t i = 0; i < turn->list_count; i++)
        words[count++] = turn->keys[i];
    words[count] = blocks ? timeouts[skein_random() % BASE_COUNT_OF(timeouts)] : "LEFT";
    workload_send(&turn->call, words);
    return blocks ? POP_BLOCKING : POP_OF_MANY;
}

/* The part of the reply that holds the item, or NULL if the pop has found nothing. */
static const struct kv_reply *
element_of(const struct kv_reply *reply, enum pop_kind kind)
{
    if (kind == POP_PLAIN)
        return reply->type == KV_REPLY_BULK ? reply : NULL;
    if (reply->type != KV_REPLY_ARRAY || reply->element_count != 2)
        return NULL;
    const struct kv_reply *second = &reply->elements[1];
    return kind == POP_OF_MANY && second->element_count == 1 ? second->elements : second;
}

static void
pop(struct turn *turn)
{
    struct sim_work_queue *queue = turn->queue;
    queue->open_pops++;
    enum pop_kind kind = send_pop(turn);
    enum workload_outcome outcome = workload_receive(&turn->call);
    queue->open_pops -= outcome != WORKLOAD_UNKNOWN || !may_have_lost_reply(turn);
    if (outcome != WORKLOAD_DONE)
        return;
    const struct kv_reply *element = element_of(&turn->call.reply, kind);
    struct sim_item *item = element ? item_of(turn, element) : NULL;
    /* The lists that it has tried before the item's were empty. */
    uint32_t first = kind == POP_PLAIN ? turn->list : 0;
    uint32_t end = kind == POP_PLAIN ? first + 1 : turn->list_count;
    for (uint32_t list = first; list < (item ? item->list : end); list++)
        check_contents(turn, list, NULL, 0);
    if (item && item->popped)
        fail(turn, "delivered twice item", (uint32_t)(item - queue->items) + 1);
    else if (item)
        item->popped = ++queue->clock;
}

static bool
audit(struct turn *turn)
{
    WORKLOAD_SEND(&turn->call, "LRANGE", turn->keys[turn->list], "0", "-1");
    if (workload_receive(&turn->call) != WORKLOAD_DONE)
        return false;
    if (turn->call.client->level != REPLICA_STALE)
        check_contents(turn, turn->list, turn->call.reply.elements, turn->call.reply.element_count);
    return true;
}

static void
begin_turn(struct turn *turn, struct sim_client *client)
{
    *turn = (struct turn){.queue = &client->cluster->queues[client->group]};
    turn->began = ++turn->queue->clock;
    workload_call_init(&turn->call, client);
    turn->list_count = sim_transactions_are_on(client->cluster) ? LISTS_MAX : 1;
    turn->list = turn->list_count > 1 ? (uint32_t)(skein_random() % LISTS_MAX) : 0;
    for (uint32_t i = 0; i < turn->list_count; i++)
        snprintf(turn->keys[i], TEXT_BYTES, "%.*squeue%u", (int)i, "++", client->group);
}

void
workload_queue_turn(struct sim_client *client)
{
    struct turn turn;
    begin_turn(&turn, client);
    uint64_t dice = skein_random() % 10;
    if (dice < 4 && turn.queue->count < SIM_QUEUE_ITEMS_MAX)
        push(&turn);
    else if (dice < 9)
        pop(&turn);
    else
        (void)audit(&turn);
    workload_call_deinit(&turn.call);
}

bool
workload_queue_audit(struct sim_client *client)
{
    struct turn turn;
    bool is_used = false; /* a cluster that is still being upgraded has no lists */
    begin_turn(&turn, client);
    for (uint32_t i = 0; i < turn.queue->count; i++)
        is_used |= turn.queue->items[i].acknowledged > 0;
    bool answered = true;
    for (turn.list = 0; is_used && answered && turn.list < turn.list_count; turn.list++)
        answered = audit(&turn);
    workload_call_deinit(&turn.call);
    return answered;
}
