/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STREAM_BORROWED_H
#define NET_STREAM_BORROWED_H

#include "skein/stream.h"

/* stream_borrow - make a stream for the current shard out of @inner, which belongs to shard @home
 * and cannot leave it. The result owns @inner, and is @inner itself on that shard. Each read and
 * write costs a call between the shards. Suspends. Any failure is reported by the first read. */
struct skein_stream *stream_borrow(struct skein_stream *inner, unsigned home);

/* stream_call_at_home - run @fn with the stream that @stream has borrowed, on that stream's shard.
 * Any other stream is passed to @fn itself. Suspends. **Returns** as skein_call. */
int64_t stream_call_at_home(struct skein_stream *stream, int64_t (*fn)(void *stream));

#endif
