/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_QUEUE_SEND_QUEUE_H
#define MSG_QUEUE_SEND_QUEUE_H

#include "msg/queue/buffer.h"

/*
 * The encoded frames that wait for one connection. Headers and small bodies are appended to a
 * chunk, so a burst becomes one contiguous write. A large body is a piece of its own, by reference.
 * Zeroed memory with `buffers` set is an empty queue.
 */

struct msg_piece {
    struct skein_bytes bytes;
    size_t message_count; /* of the messages that start in it */
};

struct msg_send_queue {
    uint8_t *at, *end; /* the free part of the chunk */
    size_t bytes;
    size_t open_count; /* messages that start between `mark` and `at` */
    uint8_t *mark;     /* what precedes it has become pieces */
    struct skein_bytes chunk;
    size_t chunk_bytes; /* the size of the next chunk, which follows the size of the bursts */
    struct msg_piece *pieces;
    size_t first, count, capacity;
    struct msg_buffers *buffers;
};

/* msg_send_queue_grow - start a chunk with room for @bytes. **Returns** false without memory. */
bool msg_send_queue_grow(struct msg_send_queue *queue, size_t bytes);

/* msg_send_queue_reserve - append @bytes (at least 1) for the caller to fill; NULL without memory.
 */
static inline uint8_t *
msg_send_queue_reserve(struct msg_send_queue *queue, size_t bytes)
{
    if ((uintptr_t)queue->end - (uintptr_t)queue->at < bytes && !msg_send_queue_grow(queue, bytes))
        return NULL;
    uint8_t *space = queue->at;
    queue->at += bytes;
    queue->bytes += bytes;
    return space;
}

/* msg_send_queue_attach - insert counted @bytes without a copy, at a position within the last
 * reservation or at its end, and after any earlier insertion. Takes its own reference. */
void msg_send_queue_attach(struct msg_send_queue *queue, uint8_t *at, struct skein_bytes bytes);

/* msg_send_queue_seal - end the current piece. Call it after a message that goes on behind an
 * insertion, because a piece in which messages start must begin with a frame. */
void msg_send_queue_seal(struct msg_send_queue *queue);

/* msg_send_queue_take - remove up to @count pieces, stopping once they hold @bytes_max. The caller
 * owns their references. **Returns** how many there are. */
size_t msg_send_queue_take(struct msg_send_queue *queue, struct msg_piece *out_pieces, size_t count,
                           size_t bytes_max);

/* msg_send_queue_message_count - how many messages start in the queue. */
size_t msg_send_queue_message_count(const struct msg_send_queue *queue);

/* msg_send_queue_clear - drop everything and give all buffers back. **Returns** how many messages
 * were dropped. */
size_t msg_send_queue_clear(struct msg_send_queue *queue);

void msg_send_queue_deinit(struct msg_send_queue *queue);

#endif
