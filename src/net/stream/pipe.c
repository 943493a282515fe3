/* SPDX-License-Identifier: Apache-2.0 */
/* Two streams connected in memory, by one ring buffer for each direction. */
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "core/owner.h"
#include "skein/stream.h"

#define BUFFER_BYTES_DEFAULT ((size_t)64 << 10)

struct ring {
    char *data;
    size_t capacity, begin, count;
    bool shut_down;             /* by its writer */
    bool abandoned;             /* by its reader */
    struct skein_waitq changed; /* its reader or its writer; never both */
};

struct pipe_end {
    struct skein_stream base;
    struct pipe *pipe;
    struct ring *in, *out;
};

struct pipe {
    struct pipe_end ends[2];
    struct ring rings[2];
    char data[];
};

static struct pipe_end *
end_of(struct skein_stream *stream)
{
    return BASE_CONTAINER_OF(stream, struct pipe_end, base);
}

static size_t
smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static ssize_t
pipe_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    struct ring *ring = end_of(stream)->in;
    while (ring->count == 0 && !ring->shut_down) {
        int rc = skein_wait(&ring->changed, deadline_ns);
        if (rc < 0)
            return rc;
    }
    count = smaller(count, ring->count);
    size_t first = smaller(count, ring->capacity - ring->begin);
    memcpy(data, ring->data + ring->begin, first);
    memcpy((char *)data + first, ring->data, count - first);
    ring->begin = (ring->begin + count) % ring->capacity;
    ring->count -= count;
    skein_wake_all(&ring->changed);
    return (ssize_t)count;
}

static int
ring_write(struct ring *ring, const char *data, size_t count, uint64_t deadline_ns)
{
    while (count > 0) {
        if (ring->shut_down || ring->abandoned)
            return -EPIPE;
        if (ring->count == ring->capacity) {
            int rc = skein_wait(&ring->changed, deadline_ns);
            if (rc < 0)
                return rc;
            continue;
        }
        size_t at = (ring->begin + ring->count) % ring->capacity;
        size_t piece = smaller(count, smaller(ring->capacity - ring->count, ring->capacity - at));
        memcpy(ring->data + at, data, piece);
        ring->count += piece;
        data += piece;
        count -= piece;
        skein_wake_all(&ring->changed);
    }
    return 0;
}

static int
pipe_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    int rc = 0;
    for (int i = 0; i < iov_count && rc == 0; i++)
        rc = ring_write(end_of(stream)->out, iov[i].iov_base, iov[i].iov_len, deadline_ns);
    return rc;
}

static int
pipe_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    struct ring *ring = end_of(stream)->out;
    ring->shut_down = true;
    skein_wake_all(&ring->changed);
    return 0;
}

static void
pipe_close(struct skein_stream *stream)
{
    STREAM_CLOSE(stream);
    struct pipe_end *end = end_of(stream);
    end->out->shut_down = true;
    end->in->abandoned = true;
    skein_wake_all(&end->out->changed);
    skein_wake_all(&end->in->changed);
    if (end->out->abandoned)
        mem_free(end->pipe);
}

static const struct skein_stream_ops pipe_ops = {
    .read = pipe_read, .writev = pipe_writev, .shutdown = pipe_shutdown, .close = pipe_close};

int
skein_stream_pipe(struct skein_stream *out_ends[2], size_t buffer_bytes)
{
    if (buffer_bytes == 0)
        buffer_bytes = BUFFER_BYTES_DEFAULT;
    struct pipe *pipe =
        buffer_bytes <= SIZE_MAX / 8 ? mem_try_alloc(sizeof(*pipe) + 2 * buffer_bytes) : NULL;
    if (!pipe)
        return -SKEIN_ENOMEM;
    for (size_t i = 0; i < 2; i++) {
        pipe->rings[i] =
            (struct ring){.data = pipe->data + i * buffer_bytes, .capacity = buffer_bytes};
        skein_waitq_init(&pipe->rings[i].changed);
        pipe->ends[i] =
            (struct pipe_end){.pipe = pipe, .in = &pipe->rings[i], .out = &pipe->rings[1 - i]};
        skein_stream_init(&pipe->ends[i].base, &pipe_ops);
        out_ends[i] = &pipe->ends[i].base;
    }
    return 0;
}
