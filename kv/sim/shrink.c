/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/shrink.h"

#include "kv/sim/cluster.h"
#include "kv/sim/faults/faults.h"
#include "sim/runner/shrinker.h"
#include "kv/sim/sweep.h"
#include "skein/error.h"

/* The aimed faults follow the other kinds. */
enum size { SECONDS, FIRST_FAULT, STEPS = FIRST_FAULT + SIM_FAULT_COUNT + 1, CLIENTS, SIZE_COUNT };

struct shrink {
    struct sim_shrink_result *best;
    void (*on_smaller)(void *owner, const struct sim_run_options *options,
                       const struct sim_run_result *result);
    void *owner;
    struct sim_run_result trial; /* the latest */
};

static void
on_result(void *owner, uint64_t seed, const struct sim_run_result *result)
{
    struct shrink *shrink = owner;
    shrink->trial = *result;
}

static int
run_trial(struct shrink *shrink, const struct sim_run_options *options)
{
    struct sim_sweep_options sweep = {.run = *options,
                                      .first_seed = options->seed,
                                      .seed_count = 1,
                                      .job_count = 1,
                                      .on_result = on_result,
                                      .owner = shrink};
    struct sim_sweep_result sum;
    return sim_sweep(&sweep, &sum);
}

static struct sim_size
size_of(void *owner, uint32_t which)
{
    const struct sim_shrink_result *best = ((struct shrink *)owner)->best;
    const struct sim_run_options *options = &best->options;
    uint64_t seconds = options->seconds ? options->seconds : 30;
    uint64_t seen = best->result.simulated_ns / SECOND_NS + 1;
    switch (which) {
    case SECONDS:
        /* A crash does not tell how far the run has come. */
        if (best->result.verdict != SIM_CRASHED && seen < seconds)
            seconds = seen + 1;
        return (struct sim_size){1, seconds};
    case STEPS:
        if (options->faults_off == (2u << SIM_FAULT_COUNT) - 1)
            return (struct sim_size){0};
        return (struct sim_size){1, options->fault_steps_max ? options->fault_steps_max : 256};
    case CLIENTS:
        return (struct sim_size){1,
                                 options->client_count ? options->client_count : SIM_TEAM_CLIENTS};
    default:
        return (struct sim_size){0, !(options->faults_off >> (which - FIRST_FAULT) & 1)};
    }
}

static int
try_size(void *owner, uint32_t which, uint64_t value)
{
    struct shrink *shrink = owner;
    struct sim_run_options options = shrink->best->options;
    if (which == SECONDS)
        options.seconds = value;
    else if (which == STEPS)
        options.fault_steps_max = (uint32_t)value;
    else if (which == CLIENTS)
        options.client_count = (uint32_t)value;
    else
        options.faults_off |= 1u << (which - FIRST_FAULT);
    int rc = run_trial(shrink, &options);
    if (rc < 0 || shrink->trial.verdict != shrink->best->result.verdict)
        return rc;
    shrink->best->options = options;
    shrink->best->result = shrink->trial;
    if (shrink->on_smaller)
        shrink->on_smaller(shrink->owner, &options, &shrink->trial);
    return 1;
}

int
sim_shrink(const struct sim_run_options *options,
           void (*on_smaller)(void *owner, const struct sim_run_options *options,
                              const struct sim_run_result *result),
           void *owner, struct sim_shrink_result *out_result)
{
    *out_result = (struct sim_shrink_result){.options = *options};
    struct shrink shrink = {.best = out_result, .on_smaller = on_smaller, .owner = owner};
    out_result->options.trace = out_result->options.history = out_result->options.report = NULL;
    int rc = run_trial(&shrink, &out_result->options);
    if (rc < 0)
        return rc;
    out_result->result = shrink.trial;
    if (shrink.trial.verdict == SIM_PASSED)
        return -SKEIN_ENOTFOUND;
    rc = sim_shrinker_run(&(struct sim_shrinker){&shrink, SIZE_COUNT, size_of, try_size});
    if (rc < 0)
        return rc;
    out_result->runs = 1 + (uint32_t)rc;
    return 0;
}
