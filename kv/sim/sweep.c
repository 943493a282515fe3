/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/sweep.h"

#include "sim/runner/runner.h"

_Static_assert(SIM_CRASHED == SIM_JOB_CRASHED, "a verdict is an exit status");

struct sweep {
    const struct sim_sweep_options *options;
    struct sim_sweep_result *sum;
    uint64_t begun_count;
};

struct seed {
    uint64_t number;
    struct sim_run_result result;
};

static bool
next_seed(void *owner, struct sim_job *job)
{
    struct sweep *sweep = owner;
    const struct sim_sweep_options *options = sweep->options;
    struct seed *seed = job->data;
    if (sweep->begun_count == options->seed_count ||
        (options->stop_at_failure && sweep->sum->failed > 0))
        return false;
    seed->number = options->first_seed + sweep->begun_count++;
    job->cpu_seconds_max = SIM_JOB_CPU_SECONDS;
    return true;
}

static int
run_seed(void *owner, void *data)
{
    const struct sweep *sweep = owner;
    struct seed *seed = data;
    struct sim_run_options run = sweep->options->run;
    run.seed = seed->number;
    sim_run(&run, &seed->result);
    return (int)seed->result.verdict;
}

static void
account(struct sim_sweep_result *sum, uint64_t seed, const struct sim_run_result *result)
{
    sum->checked_ops += result->checked_ops;
    sum->simulated_ns += result->simulated_ns;
    if (result->verdict == SIM_PASSED) {
        sum->passed++;
        return;
    }
    if (sum->failed == 0 || seed < sum->failed_seed) {
        sum->failed_seed = seed;
        sum->verdict = result->verdict;
    }
    sum->failed++;
}

static bool
on_end(void *owner, const struct sim_job *job)
{
    struct sweep *sweep = owner;
    struct seed *seed = job->data;
    if (job->crash[0]) {
        seed->result = (struct sim_run_result){.verdict = SIM_CRASHED};
        snprintf(seed->result.reason, sizeof(seed->result.reason), "%s", job->crash);
    } else if (job->status != 0 && seed->result.verdict == SIM_PASSED) {
        /* Valgrind and the thread sanitizer report through the exit status. */
        seed->result.verdict = SIM_CRASHED;
        snprintf(seed->result.reason, sizeof(seed->result.reason), "ended with status %d",
                 job->status);
    }
    sweep->sum->cpu_ns += job->cpu_ns;
    account(sweep->sum, seed->number, &seed->result);
    if (sweep->options->on_result)
        sweep->options->on_result(sweep->options->owner, seed->number, &seed->result);
    return true;
}

int
sim_sweep(const struct sim_sweep_options *options, struct sim_sweep_result *out_result)
{
    struct sweep sweep = {options, out_result};
    const struct sim_runner runner = {.owner = &sweep,
                                      .data_bytes = sizeof(struct seed),
                                      .run = run_seed,
                                      .job_count = options->job_count,
                                      .next = next_seed,
                                      .on_end = on_end};
    uint64_t begun_ns = sim_runner_now_ns();
    *out_result = (struct sim_sweep_result){0};
    int rc = sim_runner_many(&runner);
    out_result->wall_ns = sim_runner_now_ns() - begun_ns;
    return rc;
}
