/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_LIBRARY_TESTS_H
#define SIM_LIBRARY_TESTS_H

#include <stdlib.h>

#include "base/mem.h"
#include "skein/replica.h"

/* What the simulations of the library share: their arguments, and a counter as a state machine. */

/* sim_run_seeds - a program whose arguments are [COUNT [FIRST_SEED]]. **Returns** its exit status.
 */
static inline int
sim_run_seeds(int argc, char **argv, uint64_t usual_count, bool (*passes)(uint64_t seed))
{
    uint64_t count = argc > 1 ? strtoull(argv[1], NULL, 10) : usual_count;
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    bool passed = true;
    for (uint64_t seed = first; seed < first + count; seed++)
        passed &= passes(seed);
    return !passed;
}

static inline int
counter_open(void **out_machine, void *config)
{
    *out_machine = mem_zalloc(sizeof(uint64_t));
    return 0;
}

static inline void
counter_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    if (reply)
        skein_reply_put(reply, machine, sizeof(uint64_t));
}

static inline void
counter_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    ++*(uint64_t *)machine;
    counter_query(machine, command, reply);
}

static inline int
counter_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, sizeof(uint64_t));
}

static inline int
counter_load(void *machine, struct skein_source *source)
{
    uint64_t value = 0;
    int rc = skein_source_get(source, &value, sizeof value);
    *(uint64_t *)machine = rc < 0 ? 0 : value;
    return rc;
}

#endif
