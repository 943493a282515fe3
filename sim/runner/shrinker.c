/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/shrinker.h"

#define RUN_COUNT_MAX 199

/* It bisects each size in turn, until a whole round has found nothing smaller. */
int
sim_shrinker_run(const struct sim_shrinker *shrinker)
{
    int run_count = 0;
    for (uint32_t turn = 0, idle_count = 0; idle_count < shrinker->size_count; turn++) {
        uint32_t which = turn % shrinker->size_count;
        struct sim_size size = shrinker->size_of(shrinker->owner, which);
        idle_count++;
        for (; size.least < size.present && run_count < RUN_COUNT_MAX; run_count++) {
            uint64_t middle = size.least + (size.present - size.least) / 2;
            int rc = shrinker->try_size(shrinker->owner, which, middle);
            if (rc < 0)
                return rc;
            if (rc > 0) {
                size.present = middle;
                idle_count = 0;
            } else {
                size.least = middle + 1;
            }
        }
    }
    return run_count;
}
