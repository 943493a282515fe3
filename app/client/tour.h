/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLIENT_TOUR_H
#define APP_CLIENT_TOUR_H

#include "app/client/nodes.h"

/*
 * How every tool goes from node to node: in the order of --connect, round after round, with a pause
 * between two rounds, until a deadline. The caller says only what an attempt is.
 *
 *     struct tour tour = tour_begin(nodes, 0, deadline_ns);
 *     do {
 *         if (attempt(tour.at))
 *             return true;
 *     } while (tour_next(&tour));
 */

struct tour {
    const struct nodes *nodes; /* an attempt may add to them */
    uint32_t at;               /* the node whose turn it is */
    uint32_t first, round_count;
    uint64_t deadline_ns;
};

struct tour tour_begin(const struct nodes *nodes, uint32_t first, uint64_t deadline_ns);
/* tour_ends_round - whether every node has had its turn in this round. */
bool tour_ends_round(const struct tour *tour);
/* tour_next - go on after a failed attempt. Suspends.
 * **Returns** false if there is no time for another, or the fiber was cancelled. */
bool tour_next(struct tour *tour);

#endif
