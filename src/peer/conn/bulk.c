/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/conn/bulk.h"

#include "base/amount.h"
#include "base/mutation.h"
#include "base/units.h"
#include "net/progress.h"
#include "net/quic/unacked.h"
#include "net/stream/borrowed.h"
#include "peer/durations.h"
#include "skein/fiber.h"
#include "skein/shard.h"

static int64_t
unacked_by_quic(void *stream)
{
    return quic_stream_unacked_bytes(stream);
}

static int64_t
unacked_bytes(struct skein_stream *stream)
{
    if (skein_stream_socket(stream) < 0)
        return stream_call_at_home(stream, unacked_by_quic);
    return net_unacked_bytes(stream);
}

ssize_t
bulk_writer_await(struct bulk_writer *writer, struct skein_stream *stream, size_t count,
                  uint64_t deadline_ns)
{
    uint64_t begun_ns = skein_now_ns();
    for (;;) {
        int64_t unacked = unacked_bytes(stream);
        if (unacked < 0 || mutation_on(MUTATION_BULK_UNPACED))
            return (ssize_t)count; /* if the stream has failed, the write reports that */
        uint64_t now_ns = skein_now_ns(), waited_ns = now_ns - begun_ns;
        link_flow_ack(&writer->flow, amount_less(writer->written_bytes, (uint64_t)unacked),
                      now_ns - writer->looked_ns <= PEER_BULK_GAP_NS_MAX ? now_ns : 0);
        writer->looked_ns = now_ns;
        uint64_t bytes = amount_min(count, link_flow_next_bytes(&writer->flow, now_ns));
        if (bytes > 0) {
            writer->written_bytes += bytes;
            link_flow_send(&writer->flow, writer->written_bytes, bytes, now_ns);
            return (ssize_t)bytes;
        }
        if (now_ns >= deadline_ns)
            return -SKEIN_ETIMEDOUT;
        uint64_t pause_ns =
            amount_min(PEER_BULK_LOOK_NS_MIN + waited_ns / 2, PEER_BULK_LOOK_NS_MAX);
        int rc = skein_sleep(now_ns +
                             (waited_ns < PEER_BULK_STALL_NS ? pause_ns : PEER_BULK_STALL_LOOK_NS));
        if (rc < 0)
            return rc;
    }
}

int
bulk_write(struct bulk_writer *writer, struct skein_stream *stream, const void *data, size_t count,
           uint64_t timeout_ns)
{
    for (size_t at = 0; at < count;) {
        uint64_t deadline_ns = skein_deadline_in(timeout_ns);
        ssize_t bytes = bulk_writer_await(writer, stream, count - at, deadline_ns);
        if (bytes < 0)
            return (int)bytes;
        int rc = skein_stream_write(stream, (const uint8_t *)data + at, (size_t)bytes, deadline_ns);
        if (rc < 0)
            return rc;
        at += (size_t)bytes;
    }
    return 0;
}
