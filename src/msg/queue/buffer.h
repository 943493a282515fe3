/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_QUEUE_BUFFER_H
#define MSG_QUEUE_BUFFER_H

#include "base/bytes.h"
#include "skein/msg.h"

/*
 * Counted buffers in power-of-two sizes, recycled within one shard.
 *
 * Both malloc and the shard's heap return blocks of this size to the kernel as soon as a queue
 * drains, and the page faults that follow cost more than moving the messages does.
 */

/* A large buffer has this much more, so that bodies of a power of two fit with their headers. */
#define MSG_BUFFER_SLACK_BYTES ((size_t)512)
/* The size of the buffer that several large messages share. */
#define MSG_BUFFER_SHARED_BYTES (((size_t)256 << 10) + MSG_BUFFER_SLACK_BYTES)

struct msg_buffers;

struct msg_buffers *msg_buffers_open(void);

/* msg_buffers_close - free the cache. Buffers that are still referenced stay valid. */
void msg_buffers_close(struct msg_buffers *buffers);

/* msg_buffer_alloc - a view of a whole buffer of at least @bytes; its `buf` is NULL if there is no
 * memory. */
struct skein_bytes msg_buffer_alloc(struct msg_buffers *buffers, size_t bytes);

/*
 * A loan keeps a buffer's bytes alive and unchanged for another thread, which can then read a large
 * message without a copy. Loans outlive the shard.
 */
struct msg_loan;

/* msg_loan_open - lend @buf, on its shard. **Returns** NULL if that is not one
 * of these buffers, or if it is much larger than @used_bytes. */
struct msg_loan *msg_loan_open(struct skein_bytes_buf *buf, size_t used_bytes);
/* msg_loan_release - on any thread. */
void msg_loan_release(void *loan);

/* msg_buffer_is_shared - whether anyone but the caller may still read @buf. */
bool msg_buffer_is_shared(struct skein_bytes_buf *buf);

/* msg_buffer_is_borrowed - whether @buf has an owner who waits to get it back. */
bool msg_buffer_is_borrowed(struct skein_bytes_buf *buf);

/* msg_view - a new reference to @count bytes at @data, which lie in @buf. */
static inline struct skein_bytes
msg_view(struct skein_bytes_buf *buf, const uint8_t *data, size_t count)
{
    buf->refs++;
    return (struct skein_bytes){.buf = buf, .data = data, .count = count};
}

/* msg_unref - skein_bytes_unref without a call, unless the reference is the last. */
static inline void
msg_unref(struct skein_bytes *bytes)
{
    struct skein_bytes_buf *buf = bytes->buf;
    if (!buf)
        return;
    if (buf->refs == 1) {
        skein_bytes_unref(bytes);
        return;
    }
    buf->refs--;
    bytes->buf = NULL;
}

/* msg_part_at - the body counts as part 0. */
static inline struct skein_bytes
msg_part_at(const struct skein_msg *message, size_t index)
{
    return index == 0 ? message->body : message->parts[index - 1];
}

/* msg_payload_bytes - the size of the body and the parts. */
static inline size_t
msg_payload_bytes(const struct skein_msg *message)
{
    size_t bytes = message->body.count;
    for (uint32_t i = 0; i < message->part_count; i++)
        bytes += message->parts[i].count;
    return bytes;
}

/* msg_may_share - whether @part of a message with parts may be kept by reference. */
bool msg_may_share(const struct skein_msg *message, struct skein_bytes part);

/* msg_writable - the bytes of a buffer that the caller is still filling. */
static inline uint8_t *
msg_writable(struct skein_bytes bytes)
{
    return (uint8_t *)(uintptr_t)bytes.data;
}

#endif
