/* SPDX-License-Identifier: Apache-2.0 */
#include "net/guard.h"
#include "net/stream/socket.h"
#include "core/owner.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/options.h"
#include "skein/file.h"

static int
handle_of(struct skein_stream *stream)
{
    return BASE_CONTAINER_OF(stream, struct socket_stream, base)->handle;
}

static __attribute__((noinline)) ssize_t
read_watched(struct socket_stream *socket, void *data, size_t count, uint64_t deadline_ns)
{
    net_guard_begin_read(socket->watcher);
    ssize_t n = skein_socket_recv(socket->handle, data, count, deadline_ns);
    if (socket->watcher) /* it may have been evicted meanwhile */
        net_guard_end_read(socket->watcher, n > 0);
    return n;
}

static ssize_t
socket_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    struct socket_stream *socket = BASE_CONTAINER_OF(stream, struct socket_stream, base);
    if (socket->watcher)
        return read_watched(socket, data, count, deadline_ns);
    return skein_socket_recv(socket->handle, data, count, deadline_ns);
}

static int
socket_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    return skein_socket_sendv(handle_of(stream), iov, iov_count, deadline_ns);
}

static int
socket_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    return skein_socket_shutdown(handle_of(stream));
}

static void
socket_close(struct skein_stream *stream)
{
    struct socket_stream *socket = BASE_CONTAINER_OF(stream, struct socket_stream, base);
    STREAM_CLOSE(stream);
    if (socket->watcher)
        socket->watcher->watched = NULL;
    socket->watcher = NULL;
    if (handle_of(stream) >= 0)
        skein_close(handle_of(stream));
    mem_free(stream);
}

static int
socket_peer(struct skein_stream *stream, struct skein_endpoint *out_endpoint)
{
    return skein_net_peer(handle_of(stream), out_endpoint);
}

static void
socket_identity(struct skein_stream *stream, struct skein_identity *out_identity)
{
    struct skein_credentials credentials;
    if (skein_net_credentials(handle_of(stream), &credentials) < 0)
        return;
    out_identity->kind = SKEIN_IDENTITY_USER;
    snprintf(out_identity->name, sizeof(out_identity->name), "uid:%" PRIu32, credentials.user_id);
}

static const struct skein_stream_ops socket_ops = {
    .read = socket_read,
    .writev = socket_writev,
    .shutdown = socket_shutdown,
    .close = socket_close,
    .peer = socket_peer,
    .identity = socket_identity,
    .socket = handle_of,
};

void
socket_stream_borrow(struct socket_stream *stream, int handle)
{
    skein_stream_init(&stream->base, &socket_ops);
    stream->handle = handle;
    stream->watcher = NULL;
}

int
socket_stream_plain_handle(struct skein_stream *stream)
{
    return stream->ops == &socket_ops ? handle_of(stream) : -1;
}

int
socket_stream_take(struct skein_stream *stream)
{
    skein_assert(stream->ops == &socket_ops);
    int handle = handle_of(stream);
    BASE_CONTAINER_OF(stream, struct socket_stream, base)->handle = -1;
    return handle;
}

struct skein_stream *
skein_stream_from_socket(int handle)
{
    USAGE_REQUIRE(handle >= 0, "the handle is negative, so it is an error code; check the result "
                               "of the call that opened it");
    struct socket_stream *stream = mem_alloc(sizeof(*stream));
    socket_stream_borrow(stream, handle);
    return &stream->base;
}

int
skein_stream_connect(struct skein_stream **out_stream, const struct skein_endpoint *endpoint,
                     const struct skein_net_options *options, uint64_t deadline_ns)
{
    OPTIONS_CHECK(net_options, options, NULL);
    int handle = skein_net_connect(endpoint, options, deadline_ns);
    if (handle < 0)
        return handle;
    *out_stream = skein_stream_from_socket(handle);
    return 0;
}
