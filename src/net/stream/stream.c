/* SPDX-License-Identifier: Apache-2.0 */
/* The calls of skein/stream.h that are the same for every implementation. */
#include "skein/stream.h"

#include <errno.h>

#include "base/assert.h"
#include "base/callback.h"
#include "base/mem.h"
#include "base/options.h"
#include "core/failure.h"
#include "core/owner.h"

void
skein_stream_init(struct skein_stream *stream, const struct skein_stream_ops *ops)
{
    OPTIONS_REQUIRE(stream_ops, ops);
    USAGE_REQUIRE(ops->read && ops->writev && ops->shutdown && ops->close,
                  "an operation is NULL; set read, writev, shutdown and close");
    *stream = (struct skein_stream){.ops = ops, .shard = skein_shard_current()};
}

static int
fail_to_read(int rc)
{
    return failure_of(rc, FAILURE_UPSTREAM | FAILURE_MAY_HAVE_ACTED, "reading a stream");
}

ssize_t
skein_stream_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    STREAM_CHECK(stream);
    USAGE_REQUIRE(count > 0, "`count` is 0; pass at least 1");
    ssize_t n = CALLBACK(stream->ops->read(stream, data, count, deadline_ns));
    /* Record only these codes as an upstream failure. The other codes already count as this
     * server's own failure, which a client should not retry. */
    if (n < 0 && (n == -SKEIN_EEOF || n == -SKEIN_EPROTO || n == -SKEIN_ECLOSED))
        return fail_to_read((int)n);
    return n;
}

int
skein_stream_read_all(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    USAGE_INITIALIZED(stream, ops, "skein_stream_connect or skein_stream_init");
    for (size_t have = 0; have < count;) {
        ssize_t n = skein_stream_read(stream, (char *)data + have, count - have, deadline_ns);
        if (n <= 0)
            return n < 0 ? (int)n : fail_to_read(-SKEIN_EEOF);
        have += (size_t)n;
    }
    return 0;
}

int
skein_stream_write(struct skein_stream *stream, const void *data, size_t count,
                   uint64_t deadline_ns)
{
    STREAM_CHECK(stream);
    struct iovec iov = {.iov_base = (void *)(uintptr_t)data, .iov_len = count};
    return CALLBACK(stream->ops->writev(stream, &iov, 1, deadline_ns));
}

int
skein_stream_writev(struct skein_stream *stream, struct iovec *iov, int iov_count,
                    uint64_t deadline_ns)
{
    STREAM_CHECK(stream);
    USAGE_REQUIRE(iov_count >= 0, "`iov_count` is negative; pass the number of buffers");
    return CALLBACK(stream->ops->writev(stream, iov, iov_count, deadline_ns));
}

int
skein_stream_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    STREAM_CHECK(stream);
    return CALLBACK(stream->ops->shutdown(stream, deadline_ns));
}

void
skein_stream_close(struct skein_stream *stream)
{
    if (!stream)
        return;
    STREAM_CHECK(stream);
    skein_shield(true);
    CALLBACK(stream->ops->close(stream));
    skein_shield(false);
}

int
skein_stream_peer(struct skein_stream *stream, struct skein_endpoint *out_endpoint)
{
    STREAM_CHECK(stream);
    return stream->ops->peer ? stream->ops->peer(stream, out_endpoint) : -EOPNOTSUPP;
}

void
skein_stream_identity(struct skein_stream *stream, struct skein_identity *out_identity)
{
    STREAM_CHECK(stream);
    *out_identity = (struct skein_identity){.kind = SKEIN_IDENTITY_NONE};
    if (stream->ops->identity)
        stream->ops->identity(stream, out_identity);
}

const char *
skein_stream_protocol(struct skein_stream *stream)
{
    USAGE_INITIALIZED(stream, ops, "skein_stream_connect or skein_stream_init");
    return stream->ops->protocol ? stream->ops->protocol(stream) : NULL;
}

int
skein_stream_socket(struct skein_stream *stream)
{
    USAGE_INITIALIZED(stream, ops, "skein_stream_connect or skein_stream_init");
    return stream->ops->socket ? stream->ops->socket(stream) : -EOPNOTSUPP;
}

#define COPY_BYTES 65536

int64_t
skein_stream_copy(struct skein_stream *to, struct skein_stream *from, uint64_t deadline_ns)
{
    STREAM_CHECK(to);
    STREAM_CHECK(from);
    char *buffer = mem_alloc(COPY_BYTES);
    int64_t total = 0;
    ssize_t n;
    while ((n = skein_stream_read(from, buffer, COPY_BYTES, deadline_ns)) > 0) {
        total += n;
        if ((n = skein_stream_write(to, buffer, (size_t)n, deadline_ns)) < 0)
            break;
    }
    mem_free(buffer);
    return n < 0 ? n : total;
}
