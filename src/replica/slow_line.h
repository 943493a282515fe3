/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SLOW_LINE_H
#define REPLICA_SLOW_LINE_H

#include "base/amount.h"
#include "peer/durations.h"
#include "peer/timeouts.h"

/* A network link with a round trip of at least PEER_NEAR_ROUND_TRIP_NS is assumed to be as slow as
 * a home connection of 500 kbit/s. A command crosses such a link three times, to the leader and on
 * to two followers, which leaves about SLOW_LINE_BYTES_PER_MS. The first SLOW_LINE_FREE_BYTES get
 * no extra time, because the usual timeouts cover them. */
#define SLOW_LINE_BYTES_PER_MS 16u
#define SLOW_LINE_FREE_BYTES 4096u

/* slow_line_ms - the extra time to allow for sending @bytes of commands over a slow link. It is 0
 * on a LAN. A caller should not retry sooner, because the retry would only queue behind the first
 * copy. */
static inline uint64_t
slow_line_ms(struct timeouts timeouts, uint64_t bytes)
{
    if (timeouts.round_trip_ns < PEER_NEAR_ROUND_TRIP_NS)
        return 0;
    return amount_less(bytes, SLOW_LINE_FREE_BYTES) / SLOW_LINE_BYTES_PER_MS;
}

#endif
