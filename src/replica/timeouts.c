/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/timeouts.h"

#include "base/amount.h"
#include "base/assert.h"
#include "base/units.h"

/* Schedulers and CPU quotas delay a healthy process for as long, whatever the election timeout. */
#define OUTAGE_NS_MIN (500 * MS_NS)
/* A peer needs time for its disk and its other work, however near it is. */
#define UNIT_NS_MIN SECOND_NS
/* Home routers forget a UDP mapping after 30 s, which leaves time to repeat a lost packet. */
#define QUIET_KEEP_ALIVE_NS (15 * SECOND_NS)

uint64_t
timeout_keep_alive_ns(uint64_t tick_ns)
{
    return tick_ns >= SECOND_NS ? QUIET_KEEP_ALIVE_NS : SECOND_NS;
}

uint64_t
timeout_advised_election_ns(uint64_t round_trip_ns)
{
    return TIMEOUT_ROUND_TRIPS_PER_ELECTION * round_trip_ns;
}

uint64_t
timeout_for(enum timeout kind, uint64_t election_ns, uint64_t round_trip_ns)
{
    uint64_t outage_ns = amount_max(election_ns, OUTAGE_NS_MIN);
    uint64_t unit_ns = amount_max(election_ns, UNIT_NS_MIN);
    /* No leader could be elected over a longer round trip, so such a sample includes a stall. */
    round_trip_ns = amount_min(round_trip_ns, unit_ns);
    unit_ns = amount_max(unit_ns, timeout_advised_election_ns(round_trip_ns));

    switch (kind) {
    case TIMEOUT_PING:
        return outage_ns / 25;
    case TIMEOUT_SILENCE:
        return amount_max(outage_ns / 5, 4 * round_trip_ns);
    case TIMEOUT_OUTAGE:
        return outage_ns;
    case TIMEOUT_EXCHANGE:
        return unit_ns / 2;
    case TIMEOUT_ANSWER:
        return unit_ns;
    case TIMEOUT_COMMIT:
        return 2 * unit_ns;
    case TIMEOUT_FAILOVER:
        return 3 * unit_ns;
    case TIMEOUT_OPERATION:
        return 5 * unit_ns;
    case TIMEOUT_ABANDON:
        break;
    }
    skein_assert(kind == TIMEOUT_ABANDON);
    return 10 * unit_ns;
}
