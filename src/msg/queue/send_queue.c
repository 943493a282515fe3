/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/queue/send_queue.h"

#include <string.h>

#include "base/mem.h"

#define CHUNK_BYTES_MAX ((size_t)128 << 10)
/* An idle queue keeps its array of pieces only while that is small. */
#define IDLE_PIECE_COUNT_MAX 32

static void
push(struct msg_send_queue *queue, struct skein_bytes bytes, size_t message_count)
{
    if (queue->first + queue->count == queue->capacity && queue->first > queue->count) {
        memmove(queue->pieces, queue->pieces + queue->first,
                queue->count * sizeof(queue->pieces[0]));
        queue->first = 0;
    }
    size_t end = queue->first + queue->count;
    mem_grow(&queue->pieces, &queue->capacity, end, sizeof(queue->pieces[0]));
    queue->pieces[end] = (struct msg_piece){bytes, message_count};
    queue->count++;
}

static void
seal_at(struct msg_send_queue *queue, uint8_t *end)
{
    if (end == queue->mark)
        return;
    push(queue, msg_view(queue->chunk.buf, queue->mark, (size_t)(end - queue->mark)),
         queue->open_count);
    queue->mark = end;
    queue->open_count = 0;
}

void
msg_send_queue_seal(struct msg_send_queue *queue)
{
    seal_at(queue, queue->at);
}

bool
msg_send_queue_grow(struct msg_send_queue *queue, size_t bytes)
{
    size_t wanted = queue->chunk.buf ? 4 * queue->chunk.count : queue->chunk_bytes;
    if (wanted > CHUNK_BYTES_MAX)
        wanted = CHUNK_BYTES_MAX;
    struct skein_bytes chunk = msg_buffer_alloc(queue->buffers, bytes > wanted ? bytes : wanted);
    if (!chunk.buf)
        return false;
    seal_at(queue, queue->at);
    msg_unref(&queue->chunk);
    queue->chunk = chunk;
    queue->mark = queue->at = msg_writable(chunk);
    queue->end = queue->at + chunk.count;
    return true;
}

void
msg_send_queue_attach(struct msg_send_queue *queue, uint8_t *at, struct skein_bytes bytes)
{
    seal_at(queue, at);
    push(queue, msg_view(bytes.buf, bytes.data, bytes.count), 0);
    queue->bytes += bytes.count;
}

size_t
msg_send_queue_take(struct msg_send_queue *queue, struct msg_piece *out_pieces, size_t count,
                    size_t bytes_max)
{
    size_t taken = 0, bytes = 0, copied_bytes = 0;
    seal_at(queue, queue->at);
    while (taken < count && queue->count > 0 && bytes < bytes_max) {
        struct msg_piece piece = queue->pieces[queue->first++];
        queue->count--;
        out_pieces[taken++] = piece;
        bytes += piece.bytes.count;
        copied_bytes += piece.message_count > 0 ? piece.bytes.count : 0;
    }
    if (queue->count == 0)
        queue->first = 0;
    queue->bytes -= bytes;
    queue->chunk_bytes = copied_bytes;
    return taken;
}

size_t
msg_send_queue_message_count(const struct msg_send_queue *queue)
{
    size_t message_count = queue->open_count;
    for (size_t i = queue->first; i < queue->first + queue->count; i++)
        message_count += queue->pieces[i].message_count;
    return message_count;
}

size_t
msg_send_queue_clear(struct msg_send_queue *queue)
{
    size_t message_count = msg_send_queue_message_count(queue);
    for (size_t i = queue->first; i < queue->first + queue->count; i++)
        msg_unref(&queue->pieces[i].bytes);
    msg_unref(&queue->chunk);
    queue->mark = queue->at = queue->end = NULL;
    queue->first = queue->count = queue->bytes = queue->open_count = 0;
    if (queue->capacity > IDLE_PIECE_COUNT_MAX) {
        mem_free(queue->pieces);
        queue->pieces = NULL;
        queue->capacity = 0;
    }
    return message_count;
}

void
msg_send_queue_deinit(struct msg_send_queue *queue)
{
    msg_send_queue_clear(queue);
    mem_free(queue->pieces);
    queue->pieces = NULL;
    queue->capacity = 0;
}
