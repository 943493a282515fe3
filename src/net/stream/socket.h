/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STREAM_SOCKET_H
#define NET_STREAM_SOCKET_H

#include "skein/stream.h"

/* A stream over a TCP or Unix socket. */
struct socket_stream {
    struct skein_stream base;
    int handle;
    struct net_guard_entry *watcher; /* set by net_guard_watch, or NULL */
};

/* socket_stream_borrow - initialize @stream as a stream over the socket @handle. The caller still
 * owns both @stream's memory and @handle, and must not call skein_stream_close on the stream. */
void socket_stream_borrow(struct socket_stream *stream, int handle);

/* socket_stream_take - detach and return the socket of a stream that skein_stream_from_socket
 * created. Afterwards the stream may only be closed, which leaves the socket open. */
int socket_stream_take(struct skein_stream *stream);

/* socket_stream_plain_handle - return the stream's socket, or -1 if the stream is not a plain
 * socket stream (for example, if it uses TLS). */
int socket_stream_plain_handle(struct skein_stream *stream);

#endif
