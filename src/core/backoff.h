/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_BACKOFF_H
#define CORE_BACKOFF_H

#include "skein/fiber.h"
#include "skein/shard.h"

/* Exponential backoff: a pause that doubles from a minimum up to a maximum. */

struct backoff {
    uint64_t pause_ns; /* the next pause */
    uint64_t min_ns, max_ns;
};

/* backoff_doubled - @ns doubled @count times, but at most @max_ns. It cannot overflow. */
static inline uint64_t
backoff_doubled(uint64_t ns, uint32_t count, uint64_t max_ns)
{
    return count < 64 && ns <= max_ns >> count ? ns << count : max_ns;
}

/* backoff_jitter - a random time in the second half of @pause_ns, so that the clients of a
 * restarted server do not all return at once. */
static inline uint64_t
backoff_jitter(uint64_t pause_ns)
{
    uint64_t half_ns = pause_ns / 2;
    return half_ns ? half_ns + skein_random() % half_ns : pause_ns;
}

/*
 * backoff_since - return the pause for a loop that has been polling since @begun_ns. The pause is
 * an eighth of the time waited so far, clamped to the bounds.
 */
static inline uint64_t
backoff_since(uint64_t begun_ns, uint64_t min_ns, uint64_t max_ns)
{
    uint64_t pause_ns = (skein_now_ns() - begun_ns) / 8;
    return pause_ns < min_ns ? min_ns : pause_ns < max_ns ? pause_ns : max_ns;
}

static inline struct backoff
backoff_of(uint64_t min_ns, uint64_t max_ns)
{
    return (struct backoff){.pause_ns = min_ns, .min_ns = min_ns, .max_ns = max_ns};
}

static inline void
backoff_reset(struct backoff *backoff)
{
    backoff->pause_ns = backoff->min_ns;
}

/* backoff_next - take the next pause, and double the one after it. */
static inline uint64_t
backoff_next(struct backoff *backoff)
{
    uint64_t pause_ns = backoff->pause_ns;
    backoff->pause_ns = backoff_doubled(pause_ns, 1, backoff->max_ns);
    return pause_ns;
}

/* backoff_until - the time at which the next pause ends, but at most @deadline_ns. */
static inline uint64_t
backoff_until(struct backoff *backoff, uint64_t deadline_ns)
{
    uint64_t until_ns = skein_deadline_in(backoff_next(backoff));
    return until_ns < deadline_ns ? until_ns : deadline_ns;
}

/* backoff_sleep - sleep for the next pause, or until @deadline_ns. Returns as skein_sleep does. */
static inline int
backoff_sleep(struct backoff *backoff, uint64_t deadline_ns)
{
    return skein_sleep(backoff_until(backoff, deadline_ns));
}

#endif
