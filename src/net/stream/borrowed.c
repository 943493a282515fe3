/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a shard (the borrower) use a stream that belongs to another shard (its home). A write is a
 * call to the home shard. A read cannot be such a call, because it may wait forever and the number
 * of calls between two shards is limited. So a fiber on the home shard reads, and passes each
 * result to the borrower in a call that returns once the bytes are consumed.
 */
#include "net/stream/borrowed.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/owner.h"
#include "core/smp/call.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define BUFFER_BYTES_MIN ((size_t)4 << 10)
#define BUFFER_BYTES_MAX ((size_t)512 << 10)

struct borrowed {
    struct skein_stream base;
    unsigned home, borrower;
    struct skein_identity identity;
    /* Only the home shard uses these two. */
    struct skein_stream *inner;
    struct skein_scope reader;
    /* Only the borrower uses the rest. */
    const uint8_t *offered;
    size_t offered_bytes;
    bool has_ended;
    int error; /* the error that ended the stream, or 0 */
    struct skein_waitq changed;
};

struct offer {
    struct borrowed *stream;
    uint8_t *data;
    ssize_t count;
};

struct write {
    struct skein_stream *inner;
    struct iovec *iov;
    int iov_count;
};

/* Retries the call until @fn has run or the fiber is cancelled. @fn must return 0, so that any
 * other result means that the call was cancelled or no fiber was available. */
static void
call_until_run(unsigned shard, int64_t (*fn)(void *arg), void *arg)
{
    while (call_own(shard, fn, arg, SKEIN_NEVER) < 0 && skein_sleep(skein_deadline_in(MS_NS)) == 0)
        continue;
}

static int64_t
hold_offer(void *arg)
{
    const struct offer *offer = arg;
    struct borrowed *stream = offer->stream;
    skein_assert(stream->offered_bytes == 0 && !stream->has_ended);
    skein_wake_all(&stream->changed);
    if (offer->count <= 0) {
        stream->has_ended = true;
        stream->error = (int)offer->count;
        return 0;
    }
    stream->offered = offer->data;
    stream->offered_bytes = (size_t)offer->count;
    while (stream->offered_bytes > 0 && skein_wait(&stream->changed, SKEIN_NEVER) == 0)
        continue;
    /* Drop any unread bytes. Some remain only if the wait was cancelled because the stream is
     * closing. */
    stream->offered_bytes = 0;
    return 0;
}

static void
read_at_home(void *arg)
{
    struct borrowed *stream = arg;
    size_t buffer_bytes = BUFFER_BYTES_MIN;
    struct offer offer = {stream, mem_alloc(buffer_bytes), 1};
    while (offer.count > 0 && !skein_cancelled()) {
        if ((size_t)offer.count == buffer_bytes && buffer_bytes < BUFFER_BYTES_MAX) {
            buffer_bytes *= 2;
            offer.data = mem_realloc(offer.data, buffer_bytes);
        }
        offer.count = skein_stream_read(stream->inner, offer.data, buffer_bytes, SKEIN_NEVER);
        call_until_run(stream->borrower, hold_offer, &offer);
    }
    mem_free(offer.data);
}

static ssize_t
borrowed_read(struct skein_stream *base, void *data, size_t count, uint64_t deadline_ns)
{
    struct borrowed *stream = (struct borrowed *)base;
    while (stream->offered_bytes == 0) {
        if (stream->has_ended)
            return stream->error;
        int rc = skein_wait(&stream->changed, deadline_ns);
        if (rc < 0)
            return rc;
    }
    if (count >= stream->offered_bytes) {
        count = stream->offered_bytes;
        skein_wake_all(&stream->changed);
    }
    memcpy(data, stream->offered, count);
    stream->offered += count;
    stream->offered_bytes -= count;
    return (ssize_t)count;
}

static int64_t
write_at_home(void *arg)
{
    const struct write *write = arg;
    return skein_stream_writev(write->inner, write->iov, write->iov_count, SKEIN_NEVER);
}

static int
borrowed_writev(struct skein_stream *base, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    const struct borrowed *stream = (struct borrowed *)base;
    struct write write = {stream->inner, iov, iov_count};
    return (int)call_own(stream->home, write_at_home, &write, deadline_ns);
}

static int64_t
shut_down_at_home(void *inner)
{
    return skein_stream_shutdown(inner, SKEIN_NEVER);
}

static int
borrowed_shutdown(struct skein_stream *base, uint64_t deadline_ns)
{
    const struct borrowed *stream = (struct borrowed *)base;
    return (int)call_own(stream->home, shut_down_at_home, stream->inner, deadline_ns);
}

static int64_t
close_at_home(void *arg)
{
    struct borrowed *stream = arg;
    skein_scope_cancel(&stream->reader);
    skein_scope_join(&stream->reader);
    skein_stream_close(stream->inner);
    return 0;
}

static void
borrowed_close(struct skein_stream *base)
{
    STREAM_CLOSE(base);
    struct borrowed *stream = (struct borrowed *)base;
    call_until_run(stream->home, close_at_home, stream);
    mem_free(stream);
}

static void
borrowed_identity(struct skein_stream *base, struct skein_identity *out_identity)
{
    *out_identity = ((struct borrowed *)base)->identity;
}

static int64_t
start_at_home(void *arg)
{
    struct borrowed *stream = arg;
    skein_stream_identity(stream->inner, &stream->identity);
    return skein_spawn(&stream->reader, "stream-lend", read_at_home, stream, SKEIN_STACK_LARGE);
}

static const struct skein_stream_ops borrowed_ops = {.read = borrowed_read,
                                                     .writev = borrowed_writev,
                                                     .shutdown = borrowed_shutdown,
                                                     .close = borrowed_close,
                                                     .identity = borrowed_identity};

int64_t
stream_call_at_home(struct skein_stream *base, int64_t (*fn)(void *stream))
{
    if (base->ops != &borrowed_ops)
        return fn(base);
    const struct borrowed *stream = (struct borrowed *)base;
    return call_own(stream->home, fn, stream->inner, SKEIN_NEVER);
}

struct skein_stream *
stream_borrow(struct skein_stream *inner, unsigned home)
{
    if (home == skein_shard_index())
        return inner;
    struct borrowed *stream = mem_alloc(sizeof(*stream));
    *stream = (struct borrowed){.home = home, .borrower = skein_shard_index(), .inner = inner};
    skein_stream_init(&stream->base, &borrowed_ops);
    skein_scope_init(&stream->reader);
    skein_waitq_init(&stream->changed);
    int rc = (int)call_own(home, start_at_home, stream, SKEIN_NEVER);
    if (rc < 0) {
        stream->has_ended = true;
        stream->error = rc;
    }
    return &stream->base;
}
