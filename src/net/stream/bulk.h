/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STREAM_BULK_H
#define NET_STREAM_BULK_H

#include "core/io/await.h"
#include "core/io/bulk.h"
#include "net/stream/socket.h"
#include "skein/fiber.h"

#define STREAM_BULK_BYTES_MIN ((size_t)8 << 10)

/*
 * stream_writev_fresh - like skein_stream_writev, for bytes that the caller has just produced.
 * Sends usually wait for the end of the shard's turn. By then, the long messages of many
 * connections would have pushed each other out of the processor's cache, so these leave at once.
 */
static inline int
stream_writev_fresh(struct skein_stream *stream, struct iovec *iov, int iov_count,
                    uint64_t deadline_ns)
{
    size_t bytes = 0;
    for (int i = 0; i < iov_count; i++)
        bytes += iov[i].iov_len;
    int first = 0,
        handle = bytes >= STREAM_BULK_BYTES_MIN ? socket_stream_plain_handle(stream) : -1;
    if (handle >= 0 && !skein_cancelled()) {
        ssize_t n = socket_send_now(handle, iov, iov_count);
        if (n < 0 || (size_t)n == bytes)
            return n < 0 ? (int)n : 0;
        first = iov_advance(iov, iov_count, 0, (size_t)n);
    }
    return skein_stream_writev(stream, iov + first, iov_count - first, deadline_ns);
}

#endif
