/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_UNACKED_H
#define NET_QUIC_UNACKED_H

#include "skein/stream.h"

/*
 * quic_stream_unacked_bytes - count the bytes written to @stream that the peer has not acknowledged
 * yet.
 * **Returns** that count; -EOPNOTSUPP if @stream is not a QUIC stream; the stream's write error if
 * it has one.
 */
int64_t quic_stream_unacked_bytes(struct skein_stream *stream);

#endif
