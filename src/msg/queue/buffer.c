/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/queue/buffer.h"

#include <stdatomic.h>

#include "base/mem.h"
#include "core/stack/context.h"
#include "core/sched/sanitizer.h"
#include "msg/queue/spare.h"

#define SHIFT_MIN 8u
#define SHIFT_MAX 22u
#define SLACK_SHIFT_MIN 15u

#ifdef CONTEXT_ASAN
#define CACHE_BYTES_MAX ((size_t)1) /* recycling would hide a use after release */
#else
#define CACHE_BYTES_MAX ((size_t)16 << 20)
#endif

struct msg_loan {
    atomic_size_t holder_count; /* the loans, and 1 for all references on the shard */
};

struct buffer {
    struct bytes_owned owned; /* its context is the cache */
    struct buffer *next;
    size_t bytes;
    struct msg_loan loan;
};

struct msg_buffers {
    struct buffer *free[SHIFT_MAX + 1];
    size_t cached_bytes;
    size_t live_count;
    bool closed;
};

static size_t
capacity_of(unsigned shift)
{
    return ((size_t)1 << shift) + (shift >= SLACK_SHIFT_MIN ? MSG_BUFFER_SLACK_BYTES : 0);
}

static unsigned
shift_for(size_t bytes)
{
    if (bytes > (size_t)1 << SLACK_SHIFT_MIN)
        bytes -= MSG_BUFFER_SLACK_BYTES;
    return bytes <= 1u << SHIFT_MIN ? SHIFT_MIN : 64 - (unsigned)__builtin_clzll(bytes - 1);
}

static void
buffer_free(struct buffer *buffer)
{
    msg_spare_free(buffer, sizeof(*buffer) + buffer->bytes);
}

static bool
is_lent(struct buffer *buffer)
{
    if (atomic_load_explicit(&buffer->loan.holder_count, memory_order_acquire) > 1)
        return true;
    sanitizer_acquire(&buffer->loan);
    return false;
}

static void
on_drop(struct bytes_owned *owned)
{
    struct buffer *buffer = BASE_CONTAINER_OF(owned, struct buffer, owned);
    struct msg_buffers *buffers = owned->context;
    unsigned shift = shift_for(buffer->bytes);
    buffers->live_count--;
    if (!buffers->closed && shift <= SHIFT_MAX && !is_lent(buffer) &&
        buffers->cached_bytes + buffer->bytes <= CACHE_BYTES_MAX) {
        buffer->next = buffers->free[shift];
        buffers->free[shift] = buffer;
        buffers->cached_bytes += buffer->bytes;
        return;
    }
    msg_loan_release(&buffer->loan);
    if (buffers->closed && buffers->live_count == 0)
        mem_free(buffers);
}

struct msg_buffers *
msg_buffers_open(void)
{
    return mem_zalloc(sizeof(struct msg_buffers));
}

void
msg_buffers_close(struct msg_buffers *buffers)
{
    for (unsigned shift = SHIFT_MIN; shift <= SHIFT_MAX; shift++) {
        while (buffers->free[shift]) {
            struct buffer *buffer = buffers->free[shift];
            buffers->free[shift] = buffer->next;
            buffer_free(buffer);
        }
    }
    buffers->closed = true;
    if (buffers->live_count == 0)
        mem_free(buffers);
}

struct skein_bytes
msg_buffer_alloc(struct msg_buffers *buffers, size_t bytes)
{
    unsigned shift = shift_for(bytes);
    struct buffer *buffer = NULL;
    if (shift <= SHIFT_MAX) {
        bytes = capacity_of(shift);
        buffer = buffers->free[shift];
    }
    if (buffer) {
        buffers->free[shift] = buffer->next;
        buffers->cached_bytes -= bytes;
    } else if (!(buffer = msg_spare_alloc(sizeof(*buffer) + bytes))) {
        return (struct skein_bytes){0};
    }
    *buffer = (struct buffer){
        .owned = {.buf = {.refs = 1, .capacity_bytes = BYTES_OWNED}, on_drop, buffers},
        .bytes = bytes,
        .loan = {1}};
    buffers->live_count++;
    return (struct skein_bytes){&buffer->owned.buf, (const uint8_t *)(buffer + 1), bytes};
}

/* **Returns** NULL if @buf belongs to someone else. */
static struct buffer *
buffer_of(struct skein_bytes_buf *buf)
{
    if (!buf || buf->capacity_bytes != BYTES_OWNED)
        return NULL;
    struct bytes_owned *owned = BASE_CONTAINER_OF(buf, struct bytes_owned, buf);
    return owned->drop == on_drop ? BASE_CONTAINER_OF(owned, struct buffer, owned) : NULL;
}

bool
msg_buffer_is_shared(struct skein_bytes_buf *buf)
{
    struct buffer *buffer = buffer_of(buf);
    return buf->refs > 1 || (buffer && is_lent(buffer));
}

bool
msg_buffer_is_borrowed(struct skein_bytes_buf *buf)
{
    return buf->capacity_bytes == BYTES_OWNED && !buffer_of(buf);
}

/* The application may reuse its own counted parts unless it says otherwise. Received ones never
 * change. */
bool
msg_may_share(const struct skein_msg *message, struct skein_bytes part)
{
    return part.count >= SKEIN_MSG_NO_COPY_BYTES && part.buf &&
           ((message->flags & SKEIN_MSG_SHARE_PARTS) || buffer_of(part.buf));
}

struct msg_loan *
msg_loan_open(struct skein_bytes_buf *buf, size_t used_bytes)
{
    struct buffer *buffer = buffer_of(buf);
    if (!buffer || (buffer->bytes > MSG_BUFFER_SHARED_BYTES && buffer->bytes / 4 > used_bytes))
        return NULL;
    atomic_fetch_add_explicit(&buffer->loan.holder_count, 1, memory_order_relaxed);
    return &buffer->loan;
}

void
msg_loan_release(void *arg)
{
    struct msg_loan *loan = arg;
    sanitizer_release(loan);
    if (atomic_fetch_sub_explicit(&loan->holder_count, 1, memory_order_acq_rel) != 1)
        return;
    sanitizer_acquire(loan);
    buffer_free(BASE_CONTAINER_OF(loan, struct buffer, loan));
}
