/* SPDX-License-Identifier: Apache-2.0 */
#include "app/client/tour.h"

#include "skein/shard.h"

#define PAUSE_NS UINT64_C(100000000)

struct tour
tour_begin(const struct nodes *nodes, uint32_t first, uint64_t deadline_ns)
{
    skein_assert(first < nodes->count);
    return (struct tour){.nodes = nodes, .at = first, .first = first, .deadline_ns = deadline_ns};
}

bool
tour_ends_round(const struct tour *tour)
{
    return (tour->at + 1) % tour->nodes->count == tour->first;
}

bool
tour_next(struct tour *tour)
{
    if (tour_ends_round(tour)) {
        /* A round without time would replace what the nodes have said by a time-out. */
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0 ||
            skein_deadline_in(PAUSE_NS) >= tour->deadline_ns)
            return false;
        tour->round_count++;
    }
    tour->at = (tour->at + 1) % tour->nodes->count;
    return !skein_cancelled() && skein_now_ns() < tour->deadline_ns;
}
