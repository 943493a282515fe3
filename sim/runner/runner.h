/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_RUNNER_H
#define SIM_RUNNER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"
#include "sim/runner/tail.h"
#include "sim/world/story.h"

/*
 * Runs each seed in a child process, so that a failed assertion is a result like any other. Single
 * seeds, sweeps, hunts and shrinking all use it, for the store and for users' programs.
 *
 *   parent: next(job) -- fork --> child: run(data) -- shared memory --> parent: on_end(job)
 */

#define SIM_JOBS_MAX 64u
#define SIM_JOB_CRASHED 3
/* A limit on processor time, because a seed that spins inside a node never reaches the world's
 * limit on events. */
#define SIM_JOB_CPU_SECONDS 300u

struct sim_job {
    void *data;               /* the parent sees what the child wrote here, even after a crash */
    uint32_t cpu_seconds_max; /* 0 means no limit, and then a crash may dump core */

    int status;     /* what `run` has returned, or SIM_JOB_CRASHED */
    char crash[64]; /* such as "ended by signal 6 (Aborted)"; empty if `run` has returned */
    uint64_t cpu_ns;
    char backtrace[1024]; /* set if the child was stopped for its processor time; else empty */
    char difference[512]; /* how a repetition differed, or empty */
    struct sim_crashes crashes; /* of a job that has failed */
    struct sim_tail tail;       /* likewise */
};

/* What the runner checks in a simulation of skein/sim.h. If all fields are zero, nothing is
 * checked. */
struct sim_checks {
    /* Each failure is repeated, and so are the first passing job and one in this many. A passing
     * job whose repetition differs gets the status 1. */
    uint32_t repeat_every;
    bool finds_leaks;          /* if the program has LeakSanitizer */
    uint32_t turn_seconds_max; /* the processor time allowed for one turn of a machine */
};

struct sim_runner {
    void *owner;
    size_t data_bytes;
    /* Runs in the child. **Returns** 0 if the seed has passed, else a status from 1 to 125. */
    int (*run)(void *owner, void *data);
    /* Whether the child runs its exit handlers. Coverage tools need them, but a leak check would
     * report the memory that crashed nodes had from malloc. */
    bool calls_exit_handlers;
    /* Telling the application's story can double the cost of a run. So without this, a failure
     * gets its tail from its repetition. */
    bool always_tells;

    /* The rest is only for sim_runner_many. */
    uint32_t job_count; /* jobs at a time; 0 means one for each processor */
    /* Fills in the zeroed data of the next job. Returns false if there are no more jobs; running
     * jobs then continue. */
    bool (*next)(void *owner, struct sim_job *job);
    /* Called when a job has ended, in any order. Returning false kills the jobs that still run. */
    bool (*on_end)(void *owner, const struct sim_job *job);
    struct sim_checks checks; /* sim_runner_one repeats nothing */
};

/* sim_job_print_notes - print the job's crashes, story, backtrace and difference. */
void sim_job_print_notes(const struct sim_job *job);

/* sim_runner_many - run jobs until there are no more. **Returns** 0, or -errno if no child could be
 * started. */
int sim_runner_many(const struct sim_runner *runner) SKEIN_MUST_CHECK;

/* sim_runner_one - run @job, whose data is the caller's. **Returns** as sim_runner_many. */
int sim_runner_one(const struct sim_runner *runner, struct sim_job *job) SKEIN_MUST_CHECK;

/* sim_runner_job_count - how many jobs it runs at a time. */
uint32_t sim_runner_job_count(const struct sim_runner *runner);

/* sim_runner_now_ns - the real monotonic clock. */
uint64_t sim_runner_now_ns(void);

#endif
