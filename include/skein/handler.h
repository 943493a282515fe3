/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_HANDLER_H
#define SKEIN_HANDLER_H

#include "skein/bytes.h"
#include "skein/error.h"
#include "skein/replica.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Handlers take the messages that a service's commands send to the outside (skein/outbox.h), such
 * as a payment or a record for another database.
 *
 *     static int
 *     charge(void *arg, const struct skein_delivery *message, size_t count,
 *            char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
 *     {
 *         int rc = call_provider(message->id, message->data, deadline_ns);
 *         if (rc == 0)
 *             skein_reply_put(message->result, &paid, sizeof paid);     a command of the machine
 *         return rc;
 *     }
 *
 *     static const struct skein_handler handlers[] = {{"charge", charge}, {0}};
 *     options.handlers = handlers;                                      of skein/node.h
 *
 * A handler runs beside the leader of the message's partition, on that replica's shard, in a fiber
 * with a large stack. It runs only between `start_shard` and `stop_shard`, may suspend, and may
 * make requests to its own node.
 *
 * Each message is attempted at least once. An attempt is cancelled when its node stops or no longer
 * leads, and the next leader repeats it, so two attempts can overlap. Give the destination the
 * message's `id`, by which it recognizes a repetition. Only the first result
 * that is committed is applied.
 */

/* One message in an attempt. All that it points to is borrowed until the handler returns. */
struct skein_delivery {
    /* The message's idempotency key, or else an id that no other message has. It is the same in
     * every attempt. */
    const char *id;
    struct skein_bytes key; /* the routing key that the message belongs to */
    struct skein_bytes data;
    uint64_t sent_ms; /* the log time of the command that sent it */
    uint32_t attempt; /* from 1; it may begin again after a failover */
    /* With skein_reply_put, a successful handler may put a command of up to 1 MiB here. It is
     * applied exactly once, as a message to its key is. */
    struct skein_reply *result;
    /* The result waits until this edition is in force. It begins as the program's own. Lower it if
     * earlier versions know the command, so that results need not wait for a rolling upgrade. */
    uint16_t *result_edition;
    uint64_t reserved[4];
};

/*
 * skein_handler_fn - make one attempt at @count @messages, which is 1 except in an export. All its
 * waits end at @deadline_ns. A line in @out_why tells the operator why it has failed.
 * **Returns** 0 or more if all are done; -SKEIN_EREFUSED if they have failed permanently, and are
 * to be kept for the operator; -SKEIN_EFORMAT if this version cannot read one, which never counts
 * towards attempt_count_max; any other negative code to be tried again.
 */
typedef int skein_handler_fn(void *arg, const struct skein_delivery *messages, size_t count,
                             char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns);

/* A row of skein_node_options.handlers, which end with a zeroed row. 0 selects a default. */
struct skein_handler {
    const char *name; /* as in skein_outbox_message */
    skein_handler_fn *run;
    void *arg; /* shared between threads */
    /* The most attempts at once in each partition; 64, or 4 in an export. */
    uint32_t concurrency;
    /*
     * This makes the handler an export, which gets up to so many messages, or about 1 MiB, at once.
     * The messages of a routing key come in order, and its next batch begins after the previous one
     * has succeeded. A batch that fails is divided, until the message at fault holds up only its
     * own key. It is at most 65,536.
     */
    uint32_t batch_count;
    uint32_t attempt_count_max; /* after which a message has failed permanently; no limit */
    uint64_t timeout_ns;        /* of an attempt; 30 s */
    /* The pause before a retry doubles from the first to the second; 100 ms and 30 s. */
    uint64_t backoff_ns, backoff_ns_max;
    uint64_t reserved[4];
};

#ifdef __cplusplus
}
#endif

#endif
