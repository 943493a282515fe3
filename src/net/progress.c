/* SPDX-License-Identifier: Apache-2.0 */
#include "net/progress.h"

#include <errno.h>

#include "base/amount.h"
#include "base/units.h"
#include "core/backend/socket/socket_health.h"
#include "core/backend/socket/socket_unacked.h"
#include "skein/shard.h"

/* The peer's machine counts as gone only if at least this many TCP retransmissions or probes are
 * unanswered, because the answer to a single one may still be on its way. */
#define UNANSWERED_COUNT_MIN 2

int64_t
net_unacked_bytes(struct skein_stream *stream)
{
    int handle = skein_stream_socket(stream);
    int64_t bytes = 0;
    int rc = handle < 0 ? -EOPNOTSUPP : skein_net_get(handle, SOCKET_UNACKED_BYTES, &bytes);
    return rc < 0 ? rc : bytes;
}

uint64_t
net_acked_bytes(struct skein_stream *stream)
{
    int handle = skein_stream_socket(stream);
    int64_t bytes = 0;
    int rc = handle < 0 ? -EOPNOTSUPP : skein_net_get(handle, SOCKET_ACKED_BYTES, &bytes);
    return rc < 0 ? 0 : (uint64_t)bytes;
}

void
net_progress_mark(struct net_progress *progress, struct skein_stream *stream)
{
    int64_t bytes = net_unacked_bytes(stream);
    *progress = (struct net_progress){.ahead_bytes = bytes < 0 ? 0 : (uint64_t)bytes};
    if (bytes >= NET_PROGRESS_BYTES_MIN)
        progress->acked_bytes = net_acked_bytes(stream);
}

bool
net_progress_moves(struct net_progress *progress, struct skein_stream *stream)
{
    uint64_t before_bytes = progress->ahead_bytes;
    if (before_bytes < NET_PROGRESS_BYTES_MIN)
        return false;
    int64_t bytes = net_unacked_bytes(stream);
    if (bytes < 0)
        return false;
    /* A write that is blocked refills the queue without having been counted, so the queue's length
     * alone would hide the progress. */
    uint64_t acked_bytes = net_acked_bytes(stream);
    uint64_t taken_bytes =
        progress->acked_bytes ? amount_less(acked_bytes, progress->acked_bytes) : 0;
    progress->acked_bytes = acked_bytes;
    progress->ahead_bytes = amount_min(amount_less((uint64_t)bytes, progress->behind_bytes),
                                       amount_less(before_bytes, taken_bytes));
    return progress->ahead_bytes + NET_PROGRESS_BYTES_MIN <= before_bytes;
}

int
net_has_vanished(struct net_liveness *liveness, int handle, bool expects_pulse, uint64_t timeout_ns)
{
    int64_t packed = 0;
    int rc = skein_net_get(handle, SOCKET_HEALTH, &packed);
    if (rc < 0)
        return rc;
    struct socket_health health = socket_health_unpack(packed);
    uint64_t now_ns = skein_now_ns(), quiet_ns = health.quiet_ms * MS_NS;
    bool was_suspect = liveness->is_suspect;
    uint64_t elapsed_ns = now_ns - liveness->sampled_ns;
    liveness->sampled_ns = now_ns;
    liveness->is_suspect = health.unanswered_count > 0;
    if (health.segment_count != liveness->segment_count || !expects_pulse)
        liveness->pulse_ns = now_ns;
    if (health.segment_count != liveness->segment_count) {
        /* A segment has arrived since the last sample. If the kernel has seen neither data nor an
         * acknowledgement in that time (quiet_ns), the segment was a keepalive, which shows that
         * the peer's keepalives reach this side. */
        liveness->has_pulse |= expects_pulse && quiet_ns > elapsed_ns + NET_PULSE_NS / 10;
        liveness->segment_count = health.segment_count;
        return 0;
    }
    if (liveness->has_pulse && now_ns - liveness->pulse_ns >= timeout_ns)
        return 1;
    return was_suspect && health.unanswered_count >= UNANSWERED_COUNT_MIN && quiet_ns >= timeout_ns;
}
