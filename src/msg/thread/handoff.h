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

/* A smaller body is copied instead of lent, because lending it would keep a much larger buffer
 * alive. */
#define HANDOFF_LEND_BYTES_MIN (32 << 10)

struct handoff_chunk;
struct msg_entry;

/* The owner of the bytes that are not copied. */
struct handoff_lender {
    void (*release)(void *arg); /* may be NULL */
    void *arg;
};

/* The message's body, topic, parts, route and identity all lie in the same chunk, except for
 * what is lent. */
struct handoff_record {
    struct skein_msg message;
    struct handoff_chunk *chunk;
    struct handoff_record *next;
    size_t bytes; /* the size of the record and its contents */
    bool is_reply, is_cancelled;
    /* The body is in a buffer of the application, so the record cannot lend it. */
    bool has_foreign_body;
    const void *receiver;   /* the socket that gave the message to the application */
    struct msg_entry *held; /* from msg_held_share, or NULL */
};

struct handoff {
    struct handoff_record *first, *last;
    size_t count, bytes;
    struct handoff_chunk *open; /* the chunk that the next copy goes into */
};

/* handoff_push - append a copy of @message. **Returns** it, or NULL without memory. */
struct handoff_record *handoff_push(struct handoff *queue, const struct skein_msg *message);

/* handoff_push_received - like handoff_push, but on the shard, where it avoids copying large parts
 * if possible. */
struct handoff_record *handoff_push_received(struct handoff *queue,
                                             const struct skein_msg *message);

/* handoff_push_lent - like handoff_push, but the body is not copied, and with SKEIN_MSG_SHARE_PARTS
 * neither are the parts. The record takes over @lender, unless the result is NULL. The lent bytes,
 * divided by @divisor, count toward the queue's size. */
struct handoff_record *handoff_push_lent(struct handoff *queue, const struct skein_msg *message,
                                         struct handoff_lender lender, size_t divisor);

/* handoff_share - let a socket refer to the record's contents instead of copying them. @message is
 * a copy of the record's message. Call this on the shard, and call handoff_unshare after
 * sending. */
void handoff_share(struct handoff_record *record, struct skein_msg *message);
void handoff_unshare(struct skein_msg *message);

/* handoff_contains - whether @parts are those that the record was made with. */
bool handoff_contains(const struct handoff_record *record, const struct skein_bytes *parts);

/* handoff_pop - take the first record, or NULL. Release it afterwards. */
static inline struct handoff_record *
handoff_pop(struct handoff *queue)
{
    struct handoff_record *record = queue->first;
    if (record) {
        queue->first = record->next;
        queue->count--;
        queue->bytes -= record->bytes;
    }
    return record;
}

/* handoff_move - append all records of @from to @to. */
void handoff_move(struct handoff *to, struct handoff *from);

/* handoff_ref, handoff_release - keep a record alive, and let it go, on any thread. */
void handoff_ref(struct handoff_record *record);
void handoff_release(void *record);

/* handoff_deinit - release everything. **Returns** how many records were queued. */
size_t handoff_deinit(struct handoff *queue);

#endif
