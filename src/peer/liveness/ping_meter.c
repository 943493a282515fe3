/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/liveness/ping_meter.h"

#include "base/amount.h"
#include "base/mutation.h"
#include "base/units.h"
#include "peer/durations.h"
#include "peer/timeouts.h"

#define PEAK_FACTOR 4u
/* A peer may be in outage for 1/LEAK_DIVISOR of the time without ever counting as unreliable. */
#define LEAK_DIVISOR 50u

static uint64_t
least_threshold_ns(const struct ping_meter *meter)
{
    return timeout_for(TIMEOUT_SILENCE, meter->timeout_ns, 0);
}

static void
advance_window(struct ping_meter *meter, uint64_t now_ns)
{
    uint64_t window = now_ns / PEER_MEMORY_NS;
    if (window == meter->window)
        return;
    meter->peak_ns[1] = window == meter->window + 1 ? meter->peak_ns[0] : 0;
    meter->peak_ns[0] = 0;
    meter->window = window;
}

/* Returns the lower of the last two round trips, because either may include a stall. */
static uint64_t
distance_ns(const struct ping_meter *meter)
{
    return amount_min(meter->round_trip_ns[0], meter->round_trip_ns[1]);
}

uint64_t
ping_meter_threshold_ns(struct ping_meter *meter, uint64_t now_ns)
{
    advance_window(meter, now_ns);
    uint64_t peak_ns = amount_max(meter->peak_ns[0], meter->peak_ns[1]);
    if (now_ns < meter->lone_ns + PEER_LONE_DELAY_TIMEOUTS * meter->timeout_ns)
        peak_ns = amount_max(peak_ns, meter->lone_delay_ns);
    return amount_max(
        amount_min(PEAK_FACTOR * peak_ns, PEER_OUTAGE_TIMEOUTS_MAX * meter->timeout_ns),
        timeout_for(TIMEOUT_SILENCE, meter->timeout_ns, distance_ns(meter)));
}

bool
ping_meter_is_near(const struct ping_meter *meter)
{
    return amount_max(meter->round_trip_ns[0], meter->round_trip_ns[1]) < PEER_NEAR_ROUND_TRIP_NS;
}

static void
add_outage(struct ping_meter *meter, uint64_t added_ns, uint64_t now_ns)
{
    meter->bucket_ns -= amount_min(meter->bucket_ns, (now_ns - meter->outage_ns) / LEAK_DIVISOR);
    meter->bucket_ns =
        amount_min(meter->bucket_ns + added_ns, PEER_BUCKET_TIMEOUTS * meter->timeout_ns);
    meter->counted_ns += added_ns;
    meter->outage_ns = now_ns;
}

/* Adds the current wait to the outages. Outages are measured against the fixed minimum threshold,
 * because with the adaptive threshold an overloaded peer would soon look normal. */
void
ping_meter_on_wait(struct ping_meter *meter, uint64_t waited_ns, uint64_t now_ns)
{
    waited_ns = amount_min(waited_ns, PEER_OUTAGE_TIMEOUTS_MAX * meter->timeout_ns);
    if (waited_ns > meter->counted_ns &&
        waited_ns >= least_threshold_ns(meter) + 2 * distance_ns(meter))
        add_outage(meter, waited_ns - meter->counted_ns, now_ns);
}

/* Counts a lost packet as an outage, even if the ping was answered soon. The following pings make
 * TCP retransmit quickly, but a single request would have waited for TCP's retransmission
 * timeout. */
void
ping_meter_on_loss(struct ping_meter *meter, uint64_t now_ns)
{
    if (meter->counted_ns == 0)
        add_outage(meter, least_threshold_ns(meter), now_ns);
}

/*
 * Records a delay for the adaptive threshold. A single outage of an otherwise prompt peer, as when
 * a cable is replugged, says little about the next minutes, so it counts only briefly. A busy
 * machine differs in that it also shows shorter delays, or soon has a second long delay.
 */
static void
note_delay(struct ping_meter *meter, uint64_t delay_ns, uint64_t now_ns)
{
    uint64_t least_ns = least_threshold_ns(meter);
    bool is_first = meter->lone_ns == 0 || now_ns >= meter->lone_ns + 2 * PEER_MEMORY_NS;
    if (is_first && delay_ns >= least_ns && ping_meter_threshold_ns(meter, now_ns) == least_ns) {
        meter->lone_delay_ns = delay_ns;
        meter->lone_ns = now_ns;
    } else {
        meter->peak_ns[0] = amount_max(meter->peak_ns[0], delay_ns);
    }
}

void
ping_meter_on_answer(struct ping_meter *meter, uint64_t waited_ns, uint64_t round_trip_ns,
                     uint64_t now_ns)
{
    advance_window(meter, now_ns);
    if (waited_ns < meter->timeout_ns && !mutation_on(MUTATION_DELAYS_FORGOTTEN))
        note_delay(meter, waited_ns, now_ns);
    meter->round_trip_ns[1] = meter->round_trip_ns[0];
    meter->round_trip_ns[0] = round_trip_ns;
    if (meter->counted_ns > 0)
        add_outage(meter, 0, now_ns);
    meter->counted_ns = 0;
}

uint64_t
ping_meter_unreliable_until_ns(const struct ping_meter *meter)
{
    if (meter->bucket_ns < PEER_BUCKET_LIMIT_TIMEOUTS * meter->timeout_ns ||
        mutation_on(MUTATION_UNRELIABLE_UNNOTICED))
        return 0;
    return meter->outage_ns + PEER_UNRELIABLE_TIMEOUTS * meter->timeout_ns;
}
