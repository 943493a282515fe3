/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_RUNNER_SHRINKER_H
#define SIM_RUNNER_SHRINKER_H

#include "sim/runner/runner.h"

/*
 * The search for a smaller failure. The owner describes a run by numbered sizes, such as its length
 * or its number of clients. A kind of fault is a size that is 1 while it is on.
 *
 * Other faults make another run of the seed, so the smaller failure is not always the same one.
 */

struct sim_size {
    uint64_t least, present;
};

struct sim_shrinker {
    void *owner;
    uint32_t size_count;
    /* Of the smallest failure so far. */
    struct sim_size (*size_of)(void *owner, uint32_t which);
    /* Runs that failure with one size changed. **Returns** 1 if it fails with the same verdict, and
     * so is the smallest from now on; 0 if it does not; -errno. */
    int (*try_size)(void *owner, uint32_t which, uint64_t value);
};

/* sim_shrinker_run - **Returns** the number of runs, which is below 200, or try_size's error. */
int sim_shrinker_run(const struct sim_shrinker *shrinker) SKEIN_MUST_CHECK;

#endif
