/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STREAM_BORROWED_H
#define NET_STREAM_BORROWED_H

#include "skein/stream.h"

/* stream_borrow - return a stream through which the current shard can use @inner, a stream that
 * belongs to shard @home. If @home is the current shard, this returns @inner itself. Otherwise it
 * returns a wrapper that owns @inner, and each read and write costs a call between the shards.
 * Suspends. Any failure is reported by the first read. */
struct skein_stream *stream_borrow(struct skein_stream *inner, unsigned home);

/*
 * stream_call_at_home - if @stream is a wrapper from stream_borrow, call @fn with the wrapped
 * stream on that stream's own shard. Otherwise call @fn with @stream directly. Suspends.
 * **Returns** as skein_call.
 */
int64_t stream_call_at_home(struct skein_stream *stream, int64_t (*fn)(void *stream));

#endif
