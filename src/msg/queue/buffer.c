/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/queue/buffer.h"

#include "base/mem.h"
#include "core/fiber/context.h"

#define SHIFT_MIN 8u
#define SHIFT_MAX 22u

#ifdef CONTEXT_ASAN
#define CACHE_BYTES_MAX ((size_t)1) /* recycling would hide a use after release */
#else
#define CACHE_BYTES_MAX ((size_t)16 << 20)
#endif

struct buffer {
    struct bytes_owned owned; /* its context is the cache */
    struct buffer *next;
    size_t bytes;
};

struct msg_buffers {
    struct buffer *free[SHIFT_MAX + 1];
    size_t cached_bytes;
    size_t live_count;
    bool closed;
};

static unsigned
shift_for(size_t bytes)
{
    return bytes <= 1u << SHIFT_MIN ? SHIFT_MIN : 64 - (unsigned)__builtin_clzll(bytes - 1);
}

static void
on_drop(struct bytes_owned *owned)
{
    struct buffer *buffer = BASE_CONTAINER_OF(owned, struct buffer, owned);
    struct msg_buffers *buffers = owned->context;
    unsigned shift = shift_for(buffer->bytes);
    buffers->live_count--;
    if (!buffers->closed && shift <= SHIFT_MAX &&
        buffers->cached_bytes + buffer->bytes <= CACHE_BYTES_MAX) {
        buffer->next = buffers->free[shift];
        buffers->free[shift] = buffer;
        buffers->cached_bytes += buffer->bytes;
        return;
    }
    mem_free(buffer);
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
            mem_free(buffer);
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
        bytes = (size_t)1 << shift;
        buffer = buffers->free[shift];
    }
    if (buffer) {
        buffers->free[shift] = buffer->next;
        buffers->cached_bytes -= bytes;
    } else if (!(buffer = mem_try_alloc(sizeof(*buffer) + bytes))) {
        return (struct skein_bytes){0};
    }
    *buffer = (struct buffer){
        .owned = {.buf = {.refs = 1, .capacity_bytes = BYTES_OWNED}, on_drop, buffers},
        .bytes = bytes};
    buffers->live_count++;
    return (struct skein_bytes){&buffer->owned.buf, (const uint8_t *)(buffer + 1), bytes};
}
