/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_RARITY_H
#define SIM_RARITY_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Faults that treat all messages alike are spent on heartbeats and appends. A network therefore
 * counts the messages of each type, and disturbs the rare types far more often. Nobody has to list
 * those, so a new type is covered as soon as it is sent.
 */

#define SIM_RARITY_TYPE_COUNT 64u
#define SIM_RARITY_ONE_IN 32u

struct sim_rarity {
    uint64_t total, counts[SIM_RARITY_TYPE_COUNT];
};

/* sim_rarity_count - count one message. **Returns** whether its @type has been rare so far. */
static inline bool
sim_rarity_count(struct sim_rarity *rarity, uint32_t type)
{
    return rarity->counts[type % SIM_RARITY_TYPE_COUNT]++ * SIM_RARITY_ONE_IN <= rarity->total++;
}

#endif
