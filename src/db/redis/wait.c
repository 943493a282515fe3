/* SPDX-License-Identifier: Apache-2.0 */
/*
 * WAIT and WAITAOF. They block their connection, so they cannot use the shared one; but they wait
 * only for their own connection's writes. So a private connection first makes a write that leaves
 * nothing behind. Replication is in order, so whoever has that write has all earlier ones.
 *
 * That holds only while the same server has been the primary throughout. So once a connection that
 * carried unconfirmed writes has ended, or their server has been left, they count as lost. The next
 * WAIT then fails, and so does the next WAIT of each fiber that has written before the loss.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/units.h"
#include "db/number.h"
#include "db/redis/internal.h"

#define KEY_BYTES 48
#define ARG_COUNT_MAX 4

/* ---- lost writes ---- */

/* The epoch rises with each loss. A fiber keeps the epoch of its first write since its last WAIT.
 * The clients of a thread share both, so that a fiber's record needs no client that outlives it. */
static _Thread_local uintptr_t epoch = 1;
static const struct skein_local first_write_epoch = {NULL};

uintptr_t
redis_wait_note_write(struct skein_redis *redis, struct redis_node *node)
{
    /* Skein acknowledges a write only once it is replicated. */
    if (redis->session.was_open || redis->connect)
        return 0;
    node->last_write = ++redis->writes.count;
    return epoch;
}

void
redis_wait_note_writer(uintptr_t write_epoch)
{
    if (!skein_local_get(&first_write_epoch))
        skein_local_set(&first_write_epoch, (void *)write_epoch);
}

void
redis_wait_note_loss(struct skein_redis *redis, uint64_t number)
{
    if (number <= redis->writes.settled)
        return;
    redis->writes.settled = redis->writes.count;
    redis->writes.loss_epoch = epoch++;
    redis->writes.is_loss_untold = true;
}

/* **Returns** whether the running fiber must be told of a loss, which then counts as told. */
static bool
take_loss(struct skein_redis *redis)
{
    uintptr_t first = (uintptr_t)skein_local_get(&first_write_epoch);
    bool is_lost = redis->writes.is_loss_untold || (first && first <= redis->writes.loss_epoch);
    if (is_lost)
        skein_local_set(&first_write_epoch, NULL);
    redis->writes.is_loss_untold = false;
    return is_lost;
}

/* Whether the @reply to @step shows a replica that has the writes, and as many as were wanted. */
static bool
confirms(const struct skein_redis_step *step, const struct skein_redis_reply *reply)
{
    int64_t wanted = 0;
    const struct skein_redis_arg *arg = &step->argv[step->argc > 1 ? step->argc - 2 : 0];
    int64_t count = reply->count == 2 ? reply->elements[1].integer : reply->integer;
    (void)db_parse_int(arg->data, arg->bytes, &wanted);
    return count >= wanted && (count > 0 || (reply->count == 2 && reply->elements[0].integer > 0));
}

/* ---- waiting ---- */

struct waiter {
    struct skein_redis *redis;
    const struct skein_redis_step *step;
    uint64_t begun_ns, deadline_ns;
};

/* Whether the client knows of a slot that @node owns, or, for NULL, of one whose owner it lacks. */
static bool
has_slot(const struct skein_redis *redis, const struct redis_node *node)
{
    for (int slot = 0; slot < REDIS_SLOT_COUNT; slot++)
        if ((redis->owners[slot] ? redis->nodes[redis->owners[slot] - 1] : NULL) == node)
            return true;
    return false;
}

/* After a failure, the client forgets a node's slots, but the node may still be their primary and
 * must then count. A user who may not ask for the map has to do with what redirects have taught. */
static int
recall_slots(const struct waiter *wait, const struct redis_node *node,
             struct skein_redis_reply *reply)
{
    if (has_slot(wait->redis, node) || !has_slot(wait->redis, NULL))
        return 0;
    const struct skein_redis_arg argv[] = {{"CLUSTER", 7}, {"SLOTS", 5}};
    struct redis_call call = {
        .request = {.steps = &(struct skein_redis_step){argv, 2}, .step_count = 1},
        .traits = REDIS_READS,
        .slot = REDIS_NO_SLOT,
        .keep_link = true};
    int rc = redis_call_run(wait->redis, &call, wait->deadline_ns);
    if (rc == 0) {
        struct redis_node *from = redis_link_node(call.link);
        redis_link_put_idle(call.link);
        redis_node_learn_map(wait->redis, from, &call.request.reply);
    }
    skein_redis_reply_deinit(reply);
    *reply = call.request.reply;
    return rc == -SKEIN_EREFUSED ? 0 : rc;
}

/* **Returns** the slot of a key that @node owns, or any key if it is NULL; else REDIS_NO_SLOT. */
static int
make_key(struct skein_redis *redis, const struct redis_node *node, char out_key[KEY_BYTES])
{
    bool owns = !node || has_slot(redis, node);
    for (uint64_t number = skein_random(); owns; number++) {
        snprintf(out_key, KEY_BYTES, "skein:wait:%" PRIx64, number);
        int slot = redis_key_slot(skein_redis_text(out_key));
        if (!node || (redis->owners[slot] && redis_node_for(redis, slot) == node))
            return slot;
    }
    return REDIS_NO_SLOT;
}

/* Writes the marker @key, on the node @only unless that is NULL. A user who may not write that key
 * has to wait on the shared connection. */
static int
link_after_writes(const struct waiter *wait, struct redis_node *only, const char *key, int slot,
                  struct redis_link **out_link, struct skein_redis_reply *reply)
{
    const struct skein_redis_arg set[] = {{"SET", 3}, skein_redis_text(key), {"", 0}};
    const struct skein_redis_arg del[] = {{"DEL", 3}, skein_redis_text(key)};
    const struct skein_redis_step steps[] = {{set, 3}, {del, 2}};
    struct redis_call call = {.request = {.steps = steps, .step_count = 2, .transaction = true},
                              .traits = REDIS_READS,
                              .slot = slot,
                              .keep_link = true,
                              .is_single = only != NULL,
                              .redirect = only};
    int rc = redis_call_run(wait->redis, &call, wait->deadline_ns);
    *out_link = call.link;
    skein_redis_reply_deinit(reply);
    *reply = call.request.reply;
    if (rc != -SKEIN_EREFUSED && rc != -SKEIN_EPROTO)
        return rc;
    return redis_node_link(wait->redis, only ? only : redis_node_for(wait->redis, slot), false,
                           out_link, reply, wait->deadline_ns);
}

/* The last argument is the timeout, which all nodes of a cluster share. 0 means none. */
static int
wait_on_link(const struct waiter *wait, struct redis_link *link, struct skein_redis_reply *reply)
{
    struct skein_redis_arg argv[ARG_COUNT_MAX];
    struct skein_redis_step step = *wait->step;
    struct skein_redis_arg last = step.argv[step.argc - 1];
    char text[DB_NUMBER_BYTES];
    int64_t timeout_ms, spent_ms = (int64_t)((skein_now_ns() - wait->begun_ns) / MS_NS);
    if (wait->redis->owners && step.argc <= ARG_COUNT_MAX && last.bytes > 0 &&
        db_parse_int(last.data, last.bytes, &timeout_ms) && timeout_ms > 0) {
        step.argv = memcpy(argv, step.argv, step.argc * sizeof(argv[0]));
        timeout_ms = timeout_ms > spent_ms ? timeout_ms - spent_ms : 1;
        argv[step.argc - 1] = (struct skein_redis_arg){text, db_format_int(text, timeout_ms)};
    }
    struct redis_request request = {.steps = &step, .step_count = 1, .blocks = true};
    int rc = redis_link_run(link, &request, wait->deadline_ns);
    skein_redis_reply_deinit(reply);
    *reply = request.reply;
    if (rc < 0 && rc != -SKEIN_ECANCELED && request.sent)
        return redis_unknown(reply);
    return rc == 0 && reply->type == SKEIN_REDIS_ERROR ? -SKEIN_EREFUSED : rc;
}

/* The marker was meant for @wanted, which may be NULL, and has gone to @reached. It proves nothing
 * about the writes on another server. */
static void
note_other_servers(struct skein_redis *redis, const struct redis_node *wanted,
                   const struct redis_node *reached)
{
    for (size_t i = 0; i < redis->node_count; i++)
        if (redis->nodes[i] != reached && (!redis->owners || redis->nodes[i] == wanted))
            redis_wait_note_loss(redis, redis->nodes[i]->last_write);
}

/* @node owns no slot in the map. It may be a primary under the name that the URL has for it, and
 * then accepts the marker of one that the map names. **Returns** like wait_on_node. */
static int
wait_on_alias(const struct waiter *wait, struct redis_node *node, struct skein_redis_reply *reply)
{
    struct skein_redis *redis = wait->redis;
    for (size_t i = 0; i < redis->node_count && node->last_write > redis->writes.settled; i++) {
        struct redis_link *link = NULL;
        char key[KEY_BYTES];
        int slot = make_key(redis, redis->nodes[i], key);
        if (slot == REDIS_NO_SLOT)
            continue;
        int rc = link_after_writes(wait, node, key, slot, &link, reply);
        if (rc == 0) {
            rc = wait_on_link(wait, link, reply);
            redis_link_put_idle(link);
        }
        if (rc != -SKEIN_EAGAIN)
            return rc;
        if (!redis_is_redirect(reply))
            break;
    }
    redis_wait_note_loss(redis, node->last_write);
    return 1;
}

/* **Returns** 0 with the server's reply; 1 if @node has no part in the result; an error. */
static int
wait_on_node(const struct waiter *wait, struct redis_node *node, struct skein_redis_reply *reply)
{
    struct redis_link *link = NULL;
    char key[KEY_BYTES];
    bool knew_cluster = wait->redis->owners != NULL;
    int rc = node ? recall_slots(wait, node, reply) : 0;
    if (rc < 0)
        return rc;
    int slot = make_key(wait->redis, node, key);
    if (node && slot == REDIS_NO_SLOT)
        return wait_on_alias(wait, node, reply);
    rc = link_after_writes(wait, NULL, key, slot, &link, reply);
    if (rc < 0)
        return rc;
    note_other_servers(wait->redis, node, redis_link_node(link));
    rc = !knew_cluster && wait->redis->owners ? 1 : wait_on_link(wait, link, reply);
    redis_link_put_idle(link);
    return rc;
}

/* The reply is one count, or an array of two. */
static void
keep_least(struct skein_redis_reply *least, const struct skein_redis_reply *other)
{
    if (other->integer < least->integer)
        least->integer = other->integer;
    for (size_t i = 0; i < least->count && i < other->count; i++)
        if (other->elements[i].integer < least->elements[i].integer)
            ((struct skein_redis_reply *)(uintptr_t)least->elements)[i].integer =
                other->elements[i].integer;
}

/* In a cluster, every primary counts that the client has written to. */
static int
wait_on_cluster(const struct waiter *wait, struct skein_redis_reply *reply)
{
    struct skein_redis *redis = wait->redis;
    int result = 1;
    for (size_t i = 0; i < redis->node_count && result >= 0; i++) {
        struct skein_redis_reply one = {0};
        int rc = redis->nodes[i]->written ? wait_on_node(wait, redis->nodes[i], &one) : 1;
        if (rc == 0 && result == 0) {
            keep_least(reply, &one);
        } else if (rc <= 0) {
            struct skein_redis_reply older = *reply;
            *reply = one;
            one = older;
            result = rc;
        }
        skein_redis_reply_deinit(&one);
    }
    return result > 0 ? wait_on_node(wait, NULL, reply) : result;
}

int
redis_wait(struct skein_redis *redis, const struct skein_redis_step *step,
           struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    const struct waiter wait = {redis, step, skein_now_ns(), skein_deadline_nearest(deadline_ns)};
    uint64_t write_count = redis->writes.count;
    bool is_lost = take_loss(redis);
    int rc = 0;
    redis->user_count++;
    if (!is_lost)
        rc = redis->owners ? 1 : wait_on_node(&wait, NULL, reply);
    if (rc > 0)
        rc = wait_on_cluster(&wait, reply);
    redis->user_count--;
    if (is_lost || (rc == 0 && take_loss(redis)))
        return redis_fail(reply, -SKEIN_EUNKNOWN,
                          "earlier writes may be lost, because their connection has ended or their "
                          "server is no longer the primary; write them again");
    if (rc == 0 && confirms(step, reply)) {
        skein_local_set(&first_write_epoch, NULL);
        if (write_count > redis->writes.settled)
            redis->writes.settled = write_count;
    }
    return rc;
}
