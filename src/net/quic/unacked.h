/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_UNACKED_H
#define NET_QUIC_UNACKED_H

#include "skein/stream.h"

/* quic_stream_unacked_bytes - **Returns** the bytes that were written to @stream, and that the peer
 * has not acknowledged yet; -EOPNOTSUPP if it is no QUIC stream; the error of its sending side. */
int64_t quic_stream_unacked_bytes(struct skein_stream *stream);

#endif
