/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STREAM_SOCKET_H
#define NET_STREAM_SOCKET_H

#include "skein/stream.h"

/* A stream over a TCP or Unix socket. */
struct socket_stream {
    struct skein_stream base;
    int handle;
};

/* socket_stream_borrow - a stream in the caller's memory over a handle that the caller keeps. It
 * must not be closed. */
void socket_stream_borrow(struct socket_stream *stream, int handle);

/* socket_stream_take - take the handle out of a stream of skein_stream_from_socket, which can then
 * only be closed. */
int socket_stream_take(struct skein_stream *stream);

/* socket_stream_plain_handle - the handle of a stream that is nothing but a socket, or else -1. */
int socket_stream_plain_handle(struct skein_stream *stream);

#endif
