/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/timeouts.h"

#include "base/amount.h"
#include "base/assert.h"
#include "base/mutation.h"
#include "base/units.h"
#include "peer/durations.h"
#include "skein/shard.h"

uint64_t
timeout_keep_alive_ns(uint64_t tick_ns)
{
    return tick_ns >= PEER_KEEP_ALIVE_NS ? PEER_QUIET_KEEP_ALIVE_NS : PEER_KEEP_ALIVE_NS;
}

static uint64_t
near_unit_ns(uint64_t election_ns)
{
    return amount_max(election_ns, PEER_UNIT_NS);
}

static uint64_t
unit_ns(uint64_t election_ns, uint64_t round_trip_ns)
{
    /* Without a measurement, assume the longest round trip that the election timeout suits. */
    if (round_trip_ns == 0)
        round_trip_ns = election_ns / PEER_ELECTION_ROUND_TRIPS;
    /* Make the unit as long as the election timeout, because the peer may in turn wait for a more
     * distant node. Limit that to 32 round trips, because on a LAN a long election timeout is meant
     * only to tolerate pauses, and should not lengthen other waits. */
    uint64_t beyond_ns = amount_min(election_ns, 4 * PEER_UNIT_ROUND_TRIPS * round_trip_ns);
    return amount_max(amount_max(PEER_UNIT_NS, beyond_ns), PEER_UNIT_ROUND_TRIPS * round_trip_ns);
}

uint64_t
timeout_for(enum timeout kind, uint64_t election_ns, uint64_t round_trip_ns)
{
    static const uint8_t quarters[] = {
        [TIMEOUT_EXCHANGE] = 1, [TIMEOUT_ROUND] = 3,     [TIMEOUT_ANSWER] = 4,
        [TIMEOUT_COMMIT] = 8,   [TIMEOUT_FAILOVER] = 12, [TIMEOUT_OPERATION] = 20,
        [TIMEOUT_ABANDON] = 40};
    uint64_t outage_ns = amount_max(election_ns, PEER_ELECTION_NS);
    if (mutation_on(MUTATION_TIMEOUTS_OF_LAN))
        round_trip_ns = 1;
    /* Cap the sample. No leader could be elected over a longer round trip, so a longer sample must
     * include a stall. */
    round_trip_ns = amount_min(round_trip_ns, near_unit_ns(election_ns));

    switch (kind) {
    case TIMEOUT_PING:
        return outage_ns / PEER_PINGS_PER_TIMEOUT;
    case TIMEOUT_SILENCE:
        return amount_max(outage_ns * PEER_SILENCE_PERIODS / PEER_PINGS_PER_TIMEOUT,
                          PEER_SILENCE_ROUND_TRIPS * round_trip_ns);
    case TIMEOUT_OUTAGE:
        return outage_ns;
    case TIMEOUT_BARRIER:
        return amount_max(unit_ns(election_ns, round_trip_ns) / 2,
                          PEER_BARRIER_ROUND_TRIPS * round_trip_ns);
    case TIMEOUT_LOCKS:
        return PEER_UNIT_NS / 4 + 2 * PEER_UNIT_ROUND_TRIPS * round_trip_ns;
    case TIMEOUT_COMMAND:
        return 5 * near_unit_ns(election_ns);
    default:
        skein_assert(kind < sizeof quarters && quarters[kind] > 0);
        return unit_ns(election_ns, round_trip_ns) / 4 * quarters[kind];
    }
}

uint64_t
timeouts_deadline(struct timeouts timeouts, enum timeout kind)
{
    return skein_deadline_in(timeouts_ns(timeouts, kind));
}

/* The threshold is a factor of two. Raft picks each timeout at random between one and two election
 * timeouts, so with a smaller factor the ranges of the two nodes still overlap. */
bool
timeouts_differ_much(uint64_t election_ns, uint64_t other_election_ns)
{
    return election_ns >= 2 * other_election_ns || other_election_ns >= 2 * election_ns;
}
