/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_THREAD_HANDOFF_H
#define MSG_THREAD_HANDOFF_H

#include <stdbool.h>
#include <stddef.h>

#include "base/assert.h"
#include "skein/msg.h"

/*
 * A queue of copied messages that can pass from one thread to another. Copies are packed into
 * chunks with an atomic reference count, so that a burst costs one allocation. The queue itself
 * needs a lock; a record that was taken from it does not. Zeroed memory is an empty queue.
 *
 * A record is larger than most messages. So small messages that differ only in their body and topic
 * form a run, which has one record. That record describes the run's oldest message, and the others
 * follow it in the chunk, each behind its two sizes. Every message has its own reference to the
 * chunk.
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
    bool is_application;
};

/* The message's body, topic, parts, route and identity all lie in the same chunk, except for
 * what is lent. */
struct handoff_record {
    struct skein_msg message;
    struct handoff_chunk *chunk;
    struct handoff_record *next;
    size_t bytes;            /* the size of the record and its contents, with the followers */
    uint32_t follower_count; /* the further messages of its run */
    uint32_t follower_at;    /* the offset of the next one in the chunk; 0 if it is no run */
    bool is_reply, is_cancelled;
    /* It is a copy of a run's record, made by handoff_take. */
    bool is_detached;
    /* The body is in a buffer of the application, so the record cannot lend it. */
    bool has_foreign_body;
    const void *receiver;   /* the socket that gave the message to the application */
    struct msg_entry *held; /* from msg_held_share, or NULL */
};

struct handoff {
    struct handoff_record *first, *last;
    size_t count, bytes;        /* the count includes the followers */
    struct handoff_chunk *open; /* the chunk that the next copy goes into */
};

/* handoff_push - append a copy of @message. **Returns** it, or NULL without memory. */
struct handoff_record *handoff_push(struct handoff *queue, const struct skein_msg *message);

/* handoff_push_packed - like handoff_push, but the message may join a run, whose record is then
 * returned. Empty such a queue with handoff_take, or with handoff_read and handoff_drop. */
struct handoff_record *handoff_push_packed(struct handoff *queue, const struct skein_msg *message);

/* handoff_push_received - like handoff_push, but on the shard, where it avoids copying large parts
 * if possible. */
struct handoff_record *handoff_push_received(struct handoff *queue,
                                             const struct skein_msg *message);

/* handoff_push_some - on the shard, append the first of @messages as handoff_push_packed or
 * handoff_push_received would, and those that join the same run. **Returns** how many were
 * appended; 0 without memory. */
size_t handoff_push_some(struct handoff *queue, const struct skein_msg *messages, size_t count);

/* handoff_push_lent - like handoff_push, but the body is not copied, and with SKEIN_MSG_SHARE_PARTS
 * neither are the parts. The record takes over @lender, unless the result is NULL. The lent bytes,
 * divided by @divisor, count toward the queue's size. */
struct handoff_record *handoff_push_lent(struct handoff *queue, const struct skein_msg *message,
                                         struct handoff_lender lender, size_t divisor);

/* handoff_abandon_loans - never call the application's lenders again, because the process exits.
 * **Returns** whether one of them has not got its bytes back. */
bool handoff_abandon_loans(void);

/* handoff_share - let a socket refer to the record's contents instead of copying them. @message is
 * a copy of the record's message. Call this on the shard, and call handoff_unshare after
 * sending. */
void handoff_share(struct handoff_record *record, struct skein_msg *message);
void handoff_unshare(struct skein_msg *message);

/* handoff_contains - whether @parts are those that the record was made with. */
bool handoff_contains(const struct handoff_record *record, const struct skein_bytes *parts);

/* handoff_pop - take the first record, which has no followers, or NULL. Release it afterwards. */
static inline struct handoff_record *
handoff_pop(struct handoff *queue)
{
    struct handoff_record *record = queue->first;
    if (record) {
        skein_assert(record->follower_count == 0);
        queue->first = record->next;
        queue->count--;
        queue->bytes -= record->bytes;
    }
    return record;
}

/* handoff_take - take the first message of a queue that is not empty, also out of a run. Pass the
 * result to handoff_release_taken, and never to handoff_ref if it is detached. */
struct handoff_record *handoff_take(struct handoff *queue);
void handoff_release_taken(struct handoff_record *record);

/* handoff_read - describe the next @count messages of a run, which stay in their queue. *@at is 0
 * for the first call. Only the body and topic are set, so fill @messages with the record's message
 * first. */
void handoff_read(const struct handoff_record *record, size_t *at, struct skein_msg *messages,
                  size_t count);

/* handoff_drop - remove and release the first @count messages, which belong to one record. */
void handoff_drop(struct handoff *queue, size_t count);

/* handoff_move - append all records of @from to @to. */
void handoff_move(struct handoff *to, struct handoff *from);

/* handoff_ref, handoff_release - keep a record alive, and let it go, on any thread. */
void handoff_ref(struct handoff_record *record);
void handoff_release(void *record);

/* handoff_deinit - release everything. **Returns** how many messages were queued. */
size_t handoff_deinit(struct handoff *queue);

#endif
