/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_EXTENTS_H
#define SIM_EXTENTS_H

#include <stddef.h>
#include <stdint.h>

/* A set of a file's bytes. Each range runs from `offset` up to `end`. Zeroed, the set is empty. */
struct sim_extents {
    struct sim_extent {
        uint64_t offset, end;
    } * list; /* in order, and none touches the next */
    size_t count, capacity;
    uint64_t bytes;
};

void sim_extents_add(struct sim_extents *set, uint64_t offset, uint64_t end);
void sim_extents_remove(struct sim_extents *set, uint64_t offset, uint64_t end);
/* sim_extents_missing - how many bytes of the range are not in the set. */
uint64_t sim_extents_missing(const struct sim_extents *set, uint64_t offset, uint64_t end);

#endif
