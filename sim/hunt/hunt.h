/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_HUNT_H
#define SIM_HUNT_H

#include "sim/hunt/guide.h"
#include "sim/runner/runner.h"
#include "sim/world/marks.h"

/*
 * A hunt runs fresh seeds for a given time, each in a child process, and reports to standard
 * output. A trial is nothing but a command line, which the child parses as the program does. So
 * the command that is printed for a failure replays it, whatever the guide had learnt before.
 *
 *   guide.c -- a trial --> child: run(argc, argv) -- coverage.c, in shared memory --> guide.c
 */

#define SIM_HUNT_WHY_BYTES 768
#define SIM_HUNT_WORDS_BYTES_MAX 256u /* the limit on last_words */

struct sim_hunt_options {
    const char *command; /* what precedes the flags in a replay, such as "skein sim" */
    const struct sim_kind *kinds;
    uint32_t kind_count;
    const char *last_words;  /* flags for every trial (sim_guide_flags) */
    bool replays_with_trace; /* the command that replays a failure ends with --trace */
    /* No seed begins after either time limit. 0 means no limit, but at least one limit must be
     * set. */
    uint64_t seconds, cpu_seconds;
    uint64_t first_seed; /* 0 derives it from the clock */
    uint32_t job_count;  /* 0: one for each processor */
    bool stops_at_failure;
    /* Runs in the child. @argv lacks the program's name. **Returns** 0 if the seed has passed, else
     * an exit status from 1 to 125, and the reason in @out_why. */
    int (*run)(const void *owner, int argc, char **argv, char out_why[SIM_HUNT_WHY_BYTES]);
    const void *owner;
    const struct sim_mark_table *marks; /* the marks to report even if no seed reaches them */
    /* May be NULL. It gets a line for each mark, with the flags of the cheapest seed that has
     * reached it and passed. */
    FILE *pins;
    struct sim_checks checks;
};

/* sim_hunt - **Returns** 0 if all seeds have passed; else the status of the first failure, which is
 * 3 for a crash; -errno if no child could be started. */
int sim_hunt(const struct sim_hunt_options *options) SKEIN_MUST_CHECK;

#endif
