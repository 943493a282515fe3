/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_BULK_H
#define PEER_LINK_BULK_H

#include "base/bytes.h"
#include "base/link_window.h"
#include "skein/error.h"
#include "skein/stream.h"

/*
 * Congestion control for bulk data whose receiver sends no acknowledgements of its own, such as a
 * backup on a client's connection, or one large log entry. The acknowledgements of TCP or QUIC
 * drive the congestion control instead. A stream that cannot report those is written at its own
 * speed.
 */

struct replica_link;

/* A zeroed writer is ready for use. It belongs to one stream. */
struct bulk_writer {
    struct link_flow flow;
    uint64_t written_bytes, looked_ns;
};

/* bulk_writer_await - wait until some of @count bytes may be written to @stream. The caller must
 * then write them. **Returns** how many; -SKEIN_ETIMEDOUT after @deadline_ns; -SKEIN_ECANCELED. */
ssize_t bulk_writer_await(struct bulk_writer *writer, struct skein_stream *stream, size_t count,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * bulk_write - write all @count bytes at the rate that congestion control allows. @timeout_ns
 * applies to each piece.
 * **Returns** as skein_stream_write.
 */
int bulk_write(struct bulk_writer *writer, struct skein_stream *stream, const void *data,
               size_t count, uint64_t timeout_ns) SKEIN_MUST_CHECK;

/* link_send_bulk - like the link's `send`, but the TCP and QUIC link writes @message with
 * bulk_write. */
int link_send_bulk(struct replica_link *link, uint32_t node, struct bytes message);

#endif
