/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PLACEMENT_H
#define CLUSTER_PLACEMENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The choice of voters, for founding a cluster and for replacing a voter. */

struct placement {
    uint32_t zone; /* a hash of its name */
    bool witness;
    bool votes;    /* already chosen */
    bool eligible; /* may be chosen */
    bool has_data; /* a learner, which is ready sooner than a standby */
};

uint32_t placement_zone(const char *name);

/*
 * placement_choose - the best next voter of a group that is to have @voter_count: from the zone
 * with the fewest voters, and there a full member before a witness. Witnesses stay a minority.
 * **Returns** its index, or -1.
 */
int placement_choose(const struct placement *nodes, size_t count, uint32_t voter_count);

#endif
