/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/hunt/hunt.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>

#define ARGC_MAX 64
#define CPU_SECONDS_MIN 60u
#define COST_FACTOR_MAX 40u
#define PROGRESS_NS (60 * SECOND_NS)

struct seed {
    struct sim_trial trial;
    uint64_t first_number;
    /* How many seeds of the batch have begun. A failure ends the batch, so it belongs to the last
     * of them. */
    uint32_t begun_count;
    uint32_t names_ends[SIM_BATCH_COUNT_MAX]; /* coverage.names_bytes after each seed */
    char flags[SIM_TRIAL_TEXT_BYTES];
    struct sim_coverage coverage;
    char why[SIM_HUNT_WHY_BYTES];
};

struct pin {
    struct sim_trial trial;
    uint64_t seed, cpu_ns; /* the seed is 0 until the mark is reached */
};

struct hunt {
    const struct sim_hunt_options *options;
    struct sim_guide guide;
    struct sim_mark_table marks;
    struct pin pins[SIM_MARKS_MAX];
    uint64_t seed_counts[SIM_KINDS_MAX];
    uint64_t next_seed, seed_count, failed_count;
    uint64_t begun_ns, progress_ns, cpu_ns;
    int status;
};

/* A seed from the clock, so that a later hunt uses higher seeds than an earlier hunt. The numbers
 * wrap after eleven days. */
static uint64_t
fresh_seed(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return ((uint64_t)now.tv_sec * 10000 + (uint64_t)now.tv_nsec / 100000) % 10000000000 + 1000000;
}

static double
in_seconds(uint64_t ns)
{
    return (double)ns / 1e9;
}

/* ---- results ---- */

static void
pin_if_cheaper(struct pin *pin, const struct sim_job *job, const char *name)
{
    const struct seed *seed = job->data;
    uint64_t cpu_ns = job->cpu_ns / seed->begun_count;
    uint32_t place = 0;
    while (seed->coverage.names + seed->names_ends[place] <= name)
        place++;
    if (pin->seed == 0 || cpu_ns < pin->cpu_ns)
        *pin = (struct pin){seed->trial, seed->first_number + place, cpu_ns};
}

static void
print_pins(const struct hunt *hunt, FILE *file)
{
    char flags[SIM_TRIAL_TEXT_BYTES];
    for (uint32_t i = 0; i < hunt->marks.count; i++) {
        const struct pin *pin = &hunt->pins[i];
        if (pin->seed == 0)
            continue;
        sim_guide_flags(&hunt->guide, &pin->trial, pin->seed, hunt->options->last_words, flags);
        fprintf(file, "%s %s\n", hunt->marks.names[i], flags);
    }
}

/* A batch of seeds counts as one run. */
static void
count_marks(struct hunt *hunt, const struct sim_job *job)
{
    const struct sim_coverage *coverage = &((const struct seed *)job->data)->coverage;
    struct sim_mark_set reached = {0};
    const char *end = coverage->names + coverage->names_bytes;
    for (const char *name = coverage->names; name < end; name += strlen(name) + 1) {
        uint32_t number = sim_mark_find(&hunt->marks, name);
        if (number == SIM_MARKS_MAX)
            continue;
        if (number == hunt->marks.count) {
            size_t bytes = strlen(name) + 1;
            number = sim_mark_declare(&hunt->marks, memcpy(mem_alloc(bytes), name, bytes));
        }
        sim_mark_set_add(&reached, number);
        if (job->status == 0)
            pin_if_cheaper(&hunt->pins[number], job, name);
    }
    sim_mark_count_run(&hunt->marks, &reached);
}

static void
print_sum(const struct hunt *hunt, const char *when)
{
    printf("%s%" PRIu64 " seeds passed, %" PRIu64 " failed; %" PRIu64
           " pairs reached in %.0f s, with %.0f s of processor time\n",
           when, hunt->seed_count - hunt->failed_count, hunt->failed_count, hunt->guide.pair_count,
           in_seconds(sim_runner_now_ns() - hunt->begun_ns), in_seconds(hunt->cpu_ns));
}

static void
print_report(const struct hunt *hunt)
{
    printf("%-24s %7s %7s %8s %10s\n", "kind", "seeds", "failed", "seconds", "new pairs");
    for (uint32_t i = 0; i < hunt->guide.kind_count; i++) {
        const struct sim_kind_state *state = &hunt->guide.states[i];
        if (hunt->guide.kinds[i].share > 0)
            printf("%-24s %7" PRIu64 " %7" PRIu64 " %8.1f %10" PRIu64 "\n",
                   hunt->guide.kinds[i].name, hunt->seed_counts[i], state->failed_count,
                   in_seconds(state->cpu_ns), state->pair_count);
    }
    (void)sim_mark_report(&hunt->marks, stdout);
    print_sum(hunt, "");
    if (hunt->options->pins)
        print_pins(hunt, hunt->options->pins);
}

/* ---- the hunt ---- */

static bool
has_time(const struct hunt *hunt)
{
    const struct sim_hunt_options *options = hunt->options;
    uint64_t seconds = (sim_runner_now_ns() - hunt->begun_ns) / SECOND_NS;
    return (!options->seconds || seconds < options->seconds) &&
           (!options->cpu_seconds || hunt->cpu_ns / SECOND_NS < options->cpu_seconds);
}

static uint32_t
count_seeds(const struct hunt *hunt, const struct sim_trial *trial)
{
    uint32_t count = hunt->options->kinds[trial->kind].batch_count;
    skein_assert(count <= SIM_BATCH_COUNT_MAX);
    return count > 0 ? count : 1;
}

/* Prepares the next job, or returns false once the time is up. Seeds that are still running then
 * are not killed, because one of them may be about to reveal a hang. */
static bool
next_seed(void *owner, struct sim_job *job)
{
    struct hunt *hunt = owner;
    struct seed *seed = job->data;
    if (!has_time(hunt))
        return false;
    seed->trial = sim_guide_next(&hunt->guide);
    seed->first_number = hunt->next_seed;
    hunt->next_seed += count_seeds(hunt, &seed->trial);
    job->cpu_seconds_max =
        CPU_SECONDS_MIN + hunt->options->kinds[seed->trial.kind].cost_ms * COST_FACTOR_MAX / 1000;
    return true;
}

static int
run_seed(const struct sim_hunt_options *options, struct seed *seed)
{
    char words[SIM_TRIAL_TEXT_BYTES], *argv[ARGC_MAX + 1] = {0}, *rest;
    int argc = 0;
    memcpy(words, seed->flags, sizeof(words));
    for (char *word = strtok_r(words, " ", &rest); word; word = strtok_r(NULL, " ", &rest)) {
        skein_assert(argc < ARGC_MAX);
        argv[argc++] = word;
    }
    return options->run(options->owner, argc, argv, seed->why);
}

static int
run_trial(void *owner, void *data)
{
    const struct hunt *hunt = owner;
    struct seed *seed = data;
    int status = 0;
    sim_coverage_record(&seed->coverage);
    for (uint32_t i = 0; status == 0 && i < count_seeds(hunt, &seed->trial); i++) {
        seed->begun_count++;
        sim_guide_flags(&hunt->guide, &seed->trial, seed->first_number + i,
                        hunt->options->last_words, seed->flags);
        status = run_seed(hunt->options, seed);
        seed->names_ends[i] = seed->coverage.names_bytes;
    }
    return status;
}

static bool
on_end(void *owner, const struct sim_job *job)
{
    struct hunt *hunt = owner;
    struct seed *seed = job->data;
    hunt->cpu_ns += job->cpu_ns;
    hunt->seed_count += seed->begun_count;
    hunt->seed_counts[seed->trial.kind] += seed->begun_count;
    count_marks(hunt, job);
    (void)sim_guide_on_result(&hunt->guide, &seed->trial, &seed->coverage, job->status == 0,
                              job->cpu_ns);
    if (job->crash[0])
        snprintf(seed->why, sizeof(seed->why), "%s%s",
                 job->status == SIM_JOB_CRASHED ? "crashed: " : "", job->crash);
    if (job->status != 0) {
        hunt->failed_count++;
        hunt->status = hunt->status ? hunt->status : job->status;
        printf("FAILED (%s, after %.0f s of processor time): %s\n  replay: %s %s%s\n",
               hunt->options->kinds[seed->trial.kind].name, in_seconds(hunt->cpu_ns), seed->why,
               hunt->options->command, seed->flags,
               hunt->options->replays_with_trace ? " --trace" : "");
    } else if (job->difference[0]) {
        printf("passed, but its runs differ: %s %s\n", hunt->options->command, seed->flags);
    }
    sim_job_print_notes(job);
    if (sim_runner_now_ns() - hunt->progress_ns >= PROGRESS_NS) {
        hunt->progress_ns = sim_runner_now_ns();
        print_sum(hunt, "so far, ");
    }
    fflush(stdout);
    return hunt->status == 0 || !hunt->options->stops_at_failure;
}

int
sim_hunt(const struct sim_hunt_options *options)
{
    skein_assert(options->seconds || options->cpu_seconds);
    skein_assert(strlen(options->last_words) <= SIM_HUNT_WORDS_BYTES_MAX);
    struct hunt *hunt = mem_zalloc(sizeof(*hunt));
    const struct sim_runner runner = {.owner = hunt,
                                      .data_bytes = sizeof(struct seed),
                                      .run = run_trial,
                                      .job_count = options->job_count,
                                      .next = next_seed,
                                      .on_end = on_end,
                                      .checks = options->checks};
    hunt->options = options;
    hunt->next_seed = options->first_seed ? options->first_seed : fresh_seed();
    hunt->marks = *options->marks;
    hunt->begun_ns = hunt->progress_ns = sim_runner_now_ns();
    sim_guide_init(&hunt->guide, options->kinds, options->kind_count, hunt->next_seed);
    printf("%s: hunting from seed %" PRIu64 ", %" PRIu32 " at a time\n", options->command,
           hunt->next_seed, sim_runner_job_count(&runner));
    int rc = sim_runner_many(&runner);
    if (rc == 0) {
        print_report(hunt);
        rc = hunt->status;
    }
    for (uint32_t i = options->marks->count; i < hunt->marks.count; i++)
        mem_free((void *)(uintptr_t)hunt->marks.names[i]);
    mem_free(hunt);
    return rc;
}
