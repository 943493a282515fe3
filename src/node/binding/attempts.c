/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers of a binding, whose code cannot run in their fibers. A handler's fiber offers its
 * attempt on shard 0 and waits there. The program takes the attempt through the gateway, and later
 * ends it. If the fiber is cancelled first, the attempt is gone, and its end is ignored.
 */
#include "node/binding/attempts.h"

#include <stdio.h>
#include <string.h>

#include "base/list.h"
#include "base/units.h"
#include "base/usage.h"
#include "node/binding/machine.h"
#include "node/service.h"
#include "skein/core.h"

#define TAKE_WAIT_NS (1000 * MS_NS)

struct attempt {
    struct attempt_queue *queue;
    const struct skein_delivery *messages;
    size_t count;
    char *why;
    uint64_t deadline_ns;
    uint64_t
        token; /* random, so that an end from before a restart meets no attempt; 0: not taken */
    struct skein_list link;
    struct skein_waitq ended;
    bool has_ended;
    int status;
};

int
skein_binding_send(const struct skein_partition_request *command, uint16_t edition,
                   const struct skein_outbox_message *how)
{
    USAGE_REQUIRE(command && how, "it needs a command and a message");
    if (edition > skein_command_edition())
        return -SKEIN_EFORMAT;
    struct skein_outbox_message message = *how;
    struct wire_writer frame = {0};
    binding_put_command(&frame, command);
    message.data = skein_bytes_static(frame.data, frame.count);
    int rc = skein_outbox_send(&message);
    wire_writer_deinit(&frame);
    return rc;
}

/* ---- the handler's fiber ---- */

static int64_t
offer(void *arg)
{
    struct attempt *attempt = arg;
    skein_waitq_init(&attempt->ended);
    list_push_back(&attempt->queue->offered, &attempt->link);
    skein_wake_one(&attempt->queue->takers);
    int rc = 0;
    while (rc == 0 && !attempt->has_ended)
        rc = skein_wait(&attempt->ended, attempt->deadline_ns);
    if (attempt->has_ended)
        return attempt->status;
    list_remove(&attempt->link);
    snprintf(attempt->why, SKEIN_WHY_BYTES_MAX, "the program has not %s the attempt in time",
             attempt->token ? "ended" : "taken");
    return rc;
}

static int
run(void *queue, const struct skein_delivery *messages, size_t count,
    char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    struct attempt attempt = {queue, messages, count, out_why, deadline_ns};
    return (int)(skein_shard_index() == 0 ? offer(&attempt)
                                          : skein_call(0, offer, &attempt, SKEIN_NEVER));
}

const struct skein_handler *
binding_attempts_init(struct binding_attempts *attempts, const struct skein_handler *handlers)
{
    size_t count = 0;
    for (; handlers && handlers[count].name; count++) {
        skein_assert(count < SKEIN_BINDING_HANDLER_COUNT_MAX); /* by binding_objection */
        struct attempt_queue *queue = &attempts->queues[count];
        list_init(&queue->offered);
        list_init(&queue->taken);
        skein_waitq_init(&queue->takers);
        attempts->rows[count] = handlers[count];
        attempts->rows[count].run = run;
        attempts->rows[count].arg = queue;
    }
    attempts->rows[count] = (struct skein_handler){0};
    return count > 0 ? attempts->rows : NULL;
}

/* ---- the gateway ---- */

static struct attempt_queue *
find_queue(const struct skein_node *node, const void *name, size_t bytes)
{
    for (const struct skein_handler *row = node->options.handlers; row && row->name; row++)
        if (strlen(row->name) == bytes && memcmp(row->name, name, bytes) == 0)
            return row->arg;
    return NULL;
}

static void
put_part(struct wire_writer *out, const void *data, size_t count)
{
    wire_put_u64(out, count);
    wire_put_raw(out, data, count);
}

int
binding_attempt_take(struct skein_node *node, const struct skein_gateway_call *call,
                     struct wire_writer *out)
{
    struct attempt_queue *queue =
        find_queue(node, call->request.command, call->request.command_bytes);
    if (!queue)
        return -SKEIN_ENOTFOUND;
    const uint64_t deadline_ns = skein_deadline_in(TAKE_WAIT_NS);
    for (int rc = 0; list_is_empty(&queue->offered); rc = skein_wait(&queue->takers, deadline_ns))
        if (rc < 0)
            return rc == -SKEIN_ETIMEDOUT ? 0 : -SKEIN_ECLOSED;
    struct attempt *attempt = LIST_ENTRY(queue->offered.next, struct attempt, link);
    list_remove(&attempt->link);
    list_push_back(&queue->taken, &attempt->link);
    attempt->token = skein_random() | 1;
    wire_put_u64(out, attempt->token);
    for (size_t i = 0; i < attempt->count; i++) {
        const struct skein_delivery *message = &attempt->messages[i];
        wire_put_u64(out, message->sent_ms);
        wire_put_u64(out, message->attempt);
        put_part(out, message->id, strlen(message->id));
        put_part(out, message->data.data, message->data.count);
    }
    return 0;
}

static struct attempt *
find_taken(const struct skein_node *node, uint64_t token)
{
    for (const struct skein_handler *row = node->options.handlers; row && row->name; row++) {
        const struct attempt_queue *queue = row->arg;
        list_for_each (link, &queue->taken)
            if (LIST_ENTRY(link, struct attempt, link)->token == token)
                return LIST_ENTRY(link, struct attempt, link);
    }
    return NULL;
}

/* The attempt's own fiber is suspended, so this shard may fill its result and its reason. */
int
binding_attempt_end(struct skein_node *node, const struct skein_gateway_call *call)
{
    const struct skein_partition_request *request = &call->request;
    struct attempt *attempt = find_taken(node, call->number);
    if (!attempt)
        return -SKEIN_ESTALE;
    if (call->kind == SKEIN_GATEWAY_ATTEMPT_FAIL) {
        attempt->status = -(int)request->sequence;
        snprintf(attempt->why, SKEIN_WHY_BYTES_MAX, "%.*s", (int)request->command_bytes,
                 request->command_bytes ? (const char *)request->command : "");
    } else if (request->command_bytes > 0) {
        struct wire_writer frame = {0};
        binding_put_command(&frame, request);
        skein_reply_put(attempt->messages->result, frame.data, frame.count);
        *attempt->messages->result_edition = call->edition;
        wire_writer_deinit(&frame);
    }
    list_remove(&attempt->link);
    attempt->has_ended = true;
    skein_wake_all(&attempt->ended);
    return 0;
}
