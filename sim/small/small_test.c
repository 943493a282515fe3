/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the first seeds of each small world pass, and a seed does the same after other seeds have
 * run in its process. Otherwise a hunt would print commands that do not replay its failures. */
#include "sim/small/small.h"

#define SEED_COUNT 200u
#define REPEATED_COUNT 10u

static bool
passes(const struct small_world *world)
{
    uint64_t hashes[SEED_COUNT];
    for (unsigned i = 0; i < SEED_COUNT + REPEATED_COUNT; i++) {
        struct small_result result;
        unsigned place = i % SEED_COUNT;
        const char *fault = NULL;
        small_run(world, 1 + place, NULL, false, &result);
        if (result.verdict != SMALL_PASSED)
            fault = result.reason;
        else if (i >= SEED_COUNT && hashes[place] != result.trace_hash)
            fault = "the second run of a seed differs from the first";
        hashes[place] = result.trace_hash;
        if (fault) {
            printf("%s\n  replay: skein sim --world %s --seed %u\n", fault, world->name, 1 + place);
            return false;
        }
    }
    return true;
}

int
main(void)
{
    int status = 0;
    for (const struct small_world *world = small_worlds; world->name; world++)
        status |= !passes(world);
    return status;
}
