/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_THREAD_HANDOFF_H
#define MSG_THREAD_HANDOFF_H

#include <stdbool.h>
#include <stddef.h>

#include "skein/msg.h"

/*
 * A queue of copied messages that can pass from one thread to another. Copies are packed into
 * chunks with an atomic reference count, so that a burst costs one allocation. The queue itself
 * needs a lock; a record that was taken from it does not. Zeroed memory is an empty queue.
 */

/* A smaller body is copied, because it would keep too much other memory alive. */
#define HANDOFF_LEND_BYTES_MIN (32 << 10)

struct handoff_chunk;

/* The owner of a body that is not copied. */
struct handoff_lender {
    void (*release)(void *arg);
    void *arg;
};

/* The message's body, topic, parts, route and identity all lie in the same chunk, except for a
 * body that is lent. */
struct handoff_record {
    struct skein_msg message;
    struct handoff_chunk *chunk;
    struct handoff_record *next;
    size_t bytes; /* of the record and its contents */
    bool is_reply;
    const void *receiver; /* the socket that gave it to the application */
};

struct handoff {
    struct handoff_record *first, *last;
    size_t count, bytes;
    struct handoff_chunk *open; /* the chunk that the next copy goes into */
};

/* handoff_push - append a copy of @message. **Returns** it, or NULL without memory. */
struct handoff_record *handoff_push(struct handoff *queue, const struct skein_msg *message);

/* handoff_push_received - the same on the shard, without copying a large body if possible. */
struct handoff_record *handoff_push_received(struct handoff *queue,
                                             const struct skein_msg *message);

/* handoff_push_lent - the same without copying the body. The record takes over @lender, unless the
 * result is NULL. The body adds @counted_bytes to the queue's size. */
struct handoff_record *handoff_push_lent(struct handoff *queue, const struct skein_msg *message,
                                         struct handoff_lender lender, size_t counted_bytes);

/* handoff_pop - take the first record, or NULL. Release it afterwards. */
struct handoff_record *handoff_pop(struct handoff *queue);

/* handoff_move - append all records of @from to @to. */
void handoff_move(struct handoff *to, struct handoff *from);

/* handoff_ref, handoff_release - keep a record alive, and let it go, on any thread. */
void handoff_ref(struct handoff_record *record);
void handoff_release(void *record);

/* handoff_deinit - release everything. **Returns** how many records were queued. */
size_t handoff_deinit(struct handoff *queue);

#endif
