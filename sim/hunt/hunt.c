/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/hunt/hunt.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define STATUS_CRASHED 3
#define ARGC_MAX 64
/* A seed that spins inside a node never gets to the world's own limit of events. */
#define CPU_SECONDS_MIN 60u
#define COST_FACTOR_MAX 40u
#define PROGRESS_NS (60 * SIM_SECOND)

/* What a child leaves behind, even if it crashes. */
struct outcome {
    struct sim_coverage coverage;
    bool is_complete;
    char why[SIM_HUNT_WHY_BYTES];
};

struct job {
    pid_t pid; /* 0: free */
    struct sim_trial trial;
    char flags[SIM_TRIAL_TEXT_BYTES];
    struct outcome *outcome;
};

struct hunt {
    const struct sim_hunt_options *options;
    struct sim_guide guide;
    struct sim_mark_table marks;
    struct job jobs[SIM_HUNT_JOBS_MAX];
    uint32_t job_count, running_count;
    uint64_t next_seed, failed_count;
    uint64_t begun_ns, progress_ns, cpu_ns;
    int status;
};

static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * SIM_SECOND + (uint64_t)now.tv_nsec;
}

static double
in_seconds(uint64_t ns)
{
    return (double)ns / 1e9;
}

/* ---- children ---- */

static _Noreturn void
child(const struct hunt *hunt, struct job *job)
{
    const struct sim_hunt_options *options = hunt->options;
    rlim_t seconds =
        CPU_SECONDS_MIN + (rlim_t)options->kinds[job->trial.kind].cost_ms * COST_FACTOR_MAX / 1000;
    char *argv[ARGC_MAX + 1] = {0}, *rest;
    int argc = 0;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    setrlimit(RLIMIT_CPU, &(struct rlimit){seconds, seconds + 1});
    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    mem_prefer_huge_pages();
    for (char *word = strtok_r(job->flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest)) {
        skein_assert(argc < ARGC_MAX);
        argv[argc++] = word;
    }
    sim_coverage_record(&job->outcome->coverage);
    int status = options->run(options->owner, argc, argv, job->outcome->why);
    job->outcome->is_complete = true;
    fflush(NULL);
    _exit(status); /* a leak check would find what the crashed nodes held */
}

static int
start_job(struct hunt *hunt)
{
    struct job *job = hunt->jobs;
    while (job->pid != 0)
        job++;
    job->outcome = mmap(NULL, sizeof(*job->outcome), PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (job->outcome == MAP_FAILED)
        return -errno;
    job->trial = sim_guide_next(&hunt->guide);
    sim_guide_flags(&hunt->guide, &job->trial, hunt->next_seed++, hunt->options->last_words,
                    job->flags);
    fflush(NULL);
    pid_t pid = fork();
    if (pid == 0)
        child(hunt, job);
    if (pid < 0) {
        int rc = -errno;
        munmap(job->outcome, sizeof(*job->outcome));
        return rc;
    }
    job->pid = pid;
    hunt->running_count++;
    return 0;
}

static void
free_job(struct hunt *hunt, struct job *job)
{
    munmap(job->outcome, sizeof(*job->outcome));
    job->pid = 0;
    hunt->running_count--;
}

static void
kill_jobs(struct hunt *hunt)
{
    for (struct job *job = hunt->jobs; job < hunt->jobs + hunt->job_count; job++) {
        if (job->pid == 0)
            continue;
        kill(job->pid, SIGKILL);
        while (waitpid(job->pid, NULL, 0) < 0 && errno == EINTR)
            continue;
        free_job(hunt, job);
    }
}

/* ---- results ---- */

static void
count_marks(struct hunt *hunt, const struct sim_coverage *coverage)
{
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
    }
    sim_mark_count_run(&hunt->marks, &reached);
}

/* Returns the exit status that stands for the seed, and completes its reason. */
static int
judge(struct outcome *outcome, int wait_status)
{
    if (outcome->is_complete && WIFEXITED(wait_status))
        return WEXITSTATUS(wait_status);
    if (WIFSIGNALED(wait_status))
        snprintf(outcome->why, sizeof(outcome->why), "crashed: ended by signal %d (%s)",
                 WTERMSIG(wait_status), strsignal(WTERMSIG(wait_status)));
    else
        snprintf(outcome->why, sizeof(outcome->why), "crashed: ended with status %d",
                 WEXITSTATUS(wait_status));
    return STATUS_CRASHED;
}

static void
take_result(struct hunt *hunt, struct job *job, int wait_status, const struct rusage *usage)
{
    uint64_t cpu_ns = (uint64_t)(usage->ru_utime.tv_sec + usage->ru_stime.tv_sec) * SIM_SECOND +
                      (uint64_t)(usage->ru_utime.tv_usec + usage->ru_stime.tv_usec) * 1000;
    int status = judge(job->outcome, wait_status);
    hunt->cpu_ns += cpu_ns;
    count_marks(hunt, &job->outcome->coverage);
    (void)sim_guide_on_result(&hunt->guide, &job->trial, &job->outcome->coverage, status == 0,
                              cpu_ns);
    if (status != 0) {
        hunt->failed_count++;
        hunt->status = hunt->status ? hunt->status : status;
        printf("FAILED (%s, after %.0f s of processor time): %s\n  replay: %s %s\n",
               hunt->options->kinds[job->trial.kind].name, in_seconds(hunt->cpu_ns),
               job->outcome->why, hunt->options->command, job->flags);
    }
    free_job(hunt, job);
}

static int
wait_for_one(struct hunt *hunt)
{
    struct rusage usage;
    int wait_status;
    pid_t pid = wait4(-1, &wait_status, 0, &usage);
    if (pid < 0)
        return errno == EINTR ? 0 : -errno;
    for (struct job *job = hunt->jobs; job < hunt->jobs + hunt->job_count; job++)
        if (job->pid == pid)
            take_result(hunt, job, wait_status, &usage);
    return 0;
}

static void
print_sum(const struct hunt *hunt, const char *when)
{
    printf("%s%" PRIu64 " seeds passed, %" PRIu64 " failed; %" PRIu64
           " pairs reached in %.0f s, with %.0f s of processor time\n",
           when, hunt->marks.run_count - hunt->failed_count, hunt->failed_count,
           hunt->guide.pair_count, in_seconds(clock_ns(CLOCK_MONOTONIC) - hunt->begun_ns),
           in_seconds(hunt->cpu_ns));
}

static void
print_report(const struct hunt *hunt)
{
    printf("%-18s %7s %7s %8s %10s\n", "kind", "seeds", "failed", "seconds", "new pairs");
    for (uint32_t i = 0; i < hunt->guide.kind_count; i++) {
        const struct sim_kind_state *state = &hunt->guide.states[i];
        if (hunt->guide.kinds[i].share > 0)
            printf("%-18s %7" PRIu64 " %7" PRIu64 " %8.1f %10" PRIu64 "\n",
                   hunt->guide.kinds[i].name, state->seed_count, state->failed_count,
                   in_seconds(state->cpu_ns), state->pair_count);
    }
    (void)sim_mark_report(&hunt->marks, stdout);
    print_sum(hunt, "");
}

/* ---- the hunt ---- */

static bool
has_time(const struct hunt *hunt)
{
    const struct sim_hunt_options *options = hunt->options;
    uint64_t seconds = (clock_ns(CLOCK_MONOTONIC) - hunt->begun_ns) / SIM_SECOND;
    return (!options->seconds || seconds < options->seconds) &&
           (!options->cpu_seconds || hunt->cpu_ns / SIM_SECOND < options->cpu_seconds);
}

/* Seeds that are running when the time is up go on, because one of them may be hanging. */
static int
run_jobs(struct hunt *hunt)
{
    int rc = 0;
    while (rc == 0 && !(hunt->status && hunt->options->stops_at_failure)) {
        while (rc == 0 && hunt->running_count < hunt->job_count && has_time(hunt))
            rc = start_job(hunt);
        if (hunt->running_count == 0)
            break;
        rc = wait_for_one(hunt);
        if (clock_ns(CLOCK_MONOTONIC) - hunt->progress_ns >= PROGRESS_NS) {
            hunt->progress_ns = clock_ns(CLOCK_MONOTONIC);
            print_sum(hunt, "so far, ");
        }
        fflush(stdout);
    }
    kill_jobs(hunt);
    return rc;
}

int
sim_hunt(const struct sim_hunt_options *options)
{
    skein_assert(options->seconds || options->cpu_seconds);
    skein_assert(strlen(options->last_words) <= SIM_HUNT_WORDS_BYTES_MAX);
    struct hunt *hunt = mem_zalloc(sizeof(*hunt));
    long job_count = options->job_count ? options->job_count : sysconf(_SC_NPROCESSORS_ONLN);
    hunt->options = options;
    hunt->job_count = job_count < 1 ? 1 : (uint32_t)job_count;
    if (hunt->job_count > SIM_HUNT_JOBS_MAX)
        hunt->job_count = SIM_HUNT_JOBS_MAX;
    /* The seeds of a later hunt lie beyond those of an earlier one, for eleven days. */
    hunt->next_seed = options->first_seed;
    if (hunt->next_seed == 0)
        hunt->next_seed = clock_ns(CLOCK_REALTIME) / 100000 % 10000000000 + 1000000;
    hunt->marks = *options->marks;
    hunt->begun_ns = hunt->progress_ns = clock_ns(CLOCK_MONOTONIC);
    sim_guide_init(&hunt->guide, options->kinds, options->kind_count, hunt->next_seed);
    printf("%s: hunting from seed %" PRIu64 ", %" PRIu32 " at a time\n", options->command,
           hunt->next_seed, hunt->job_count);
    int rc = run_jobs(hunt);
    if (rc == 0) {
        print_report(hunt);
        rc = hunt->status;
    }
    for (uint32_t i = options->marks->count; i < hunt->marks.count; i++)
        mem_free((void *)(uintptr_t)hunt->marks.names[i]);
    mem_free(hunt);
    return rc;
}
