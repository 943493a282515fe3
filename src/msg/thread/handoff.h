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

struct handoff_chunk;

/* The message's body, topic, parts, route and identity all lie in the same chunk. */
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
