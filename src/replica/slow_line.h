/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SLOW_LINE_H
#define REPLICA_SLOW_LINE_H

#include "base/amount.h"
#include "base/units.h"
#include "replica/timeouts.h"

/* From this round trip on, the line may be a home's. At 500 kbit/s, commands reach a leader and
 * then two followers at this rate. The usual timeouts cover their first bytes. */
#define SLOW_LINE_ROUND_TRIP_NS (5 * MS_NS)
#define SLOW_LINE_BYTES_PER_MS 16u
#define SLOW_LINE_FREE_BYTES 4096u

/* slow_line_ms - the extra time that commands of @bytes may need on the slowest line. It is 0 on a
 * LAN. A caller that repeated them earlier would only queue the same bytes behind themselves. */
static inline uint64_t
slow_line_ms(struct timeouts timeouts, uint64_t bytes)
{
    if (timeouts.round_trip_ns < SLOW_LINE_ROUND_TRIP_NS)
        return 0;
    return amount_less(bytes, SLOW_LINE_FREE_BYTES) / SLOW_LINE_BYTES_PER_MS;
}

#endif
