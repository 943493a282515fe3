/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SMALL_H
#define SIM_SMALL_H

#include "sim/world/marks.h"

/*
 * A small world runs one mechanism against a model of its neighbours, so that a seed takes
 * milliseconds (docs/design/testing.md). A new world needs a function here, a row in
 * small.c and a kind in hunt/kinds.c. A hunt runs many seeds in one process, so a world must keep
 * nothing from one seed to the next.
 */

struct small_world {
    const char *name;
    void (*run)(struct sim_world *world);
};

/* All small worlds. A row without a name ends the array. */
extern const struct small_world small_worlds[];

enum small_verdict { SMALL_PASSED, SMALL_UNSAFE, SMALL_STUCK };

struct small_result {
    enum small_verdict verdict;
    char reason[640];
    struct sim_mark_set marks;
    uint64_t checked_count, simulated_ns, event_count, trace_hash;
};

/* small_run - run one seed. @trace may be NULL, and @logs sends log lines to standard error. */
void small_run(const struct small_world *world, uint64_t seed, FILE *trace, bool logs,
               struct small_result *out_result);

/* ---- for the worlds, during small_run ---- */

void small_delivery(struct sim_world *world);
void small_guard(struct sim_world *world);
void small_log(struct sim_world *world);
void small_raft(struct sim_world *world);
void small_replay(struct sim_world *world);
void small_shipper(struct sim_world *world);

/* small_fail - record a failure. The first failure is the seed's verdict, and no further event
 * runs. */
void small_fail(enum small_verdict verdict, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
bool small_has_failed(void);
/* small_require - unless a promise @holds, fail as unsafe. **Returns** @holds. */
bool small_require(bool holds, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* small_run_for - run the events of the next @span_ns. */
void small_run_for(uint64_t span_ns);
/* small_run_fiber - run @main_fn to its end on a new machine with a disk. It must free all memory.
 */
void small_run_fiber(int (*main_fn)(void *arg), void *arg);
/* small_end_faults - no fault point fires any more. */
void small_end_faults(void);
/* small_trace - add an event to the trace. @what must be a string literal. */
void small_trace(uint64_t node, const char *what, uint64_t a, uint64_t b, uint64_t c);

/* small_draw - a number from @low to @high, both included. */
uint64_t small_draw(uint64_t low, uint64_t high);
bool small_one_in(uint64_t count);
/* SMALL_PICK - one of the arguments. */
#define SMALL_PICK(...)                           \
    ((const uint32_t[]){__VA_ARGS__})[small_draw( \
        0, sizeof((const uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t) - 1)]

#endif
