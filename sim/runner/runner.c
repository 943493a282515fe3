/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/runner.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "sim/runner/loop.h"
#include "sim/runner/repeat.h"
#include "sim/world/world.h"

struct shared {
    bool has_returned, has_leaked;
    struct sim_loop loop;
    struct sim_crashes crashes;
    struct sim_tail tail;
    max_align_t data[];
};

struct child {
    struct sim_job job;
    struct shared *shared;
    pid_t pid;
    bool was_killed; /* from outside, as when a debugger quits */
    /* Both are NULL unless the job may be repeated. */
    struct sim_recording *recording;
    void *first_data; /* the job's data as it was before the run */
};

uint64_t
sim_runner_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

uint32_t
sim_runner_job_count(const struct sim_runner *runner)
{
    long count = runner->job_count ? runner->job_count : sysconf(_SC_NPROCESSORS_ONLN);
    if (count < 1)
        return 1;
    return count < SIM_JOBS_MAX ? (uint32_t)count : SIM_JOBS_MAX;
}

/* ---- one child ---- */

static bool
child_init(const struct sim_runner *runner, struct child *child)
{
    struct shared *shared = mmap(NULL, sizeof(*shared) + runner->data_bytes, PROT_READ | PROT_WRITE,
                                 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED)
        return false;
    *child = (struct child){.job.data = shared->data, .shared = shared};
    return true;
}

static void
child_deinit(const struct sim_runner *runner, struct child *child)
{
    if (child->pid > 0) {
        kill(child->pid, SIGKILL);
        while (waitpid(child->pid, NULL, 0) < 0 && errno == EINTR)
            continue;
    }
    sim_repeat_close(child->recording);
    mem_free(child->first_data);
    munmap(child->shared, sizeof(*child->shared) + runner->data_bytes);
}

/* The child skips its exit handlers, and with them LeakSanitizer's own check. */
extern int lsan_check(void) __asm__("__lsan_do_recoverable_leak_check") __attribute__((weak));

static _Noreturn void
child_main(const struct sim_runner *runner, const struct child *child)
{
    rlim_t seconds = child->job.cpu_seconds_max;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (seconds > 0) {
        setrlimit(RLIMIT_CPU, &(struct rlimit){seconds, seconds + 2});
        setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    }
    mem_prefer_huge_pages();
    sim_crashes = &child->shared->crashes;
    if (runner->always_tells || (child->recording && child->recording->is_repeating))
        sim_tail = &child->shared->tail;
    sim_loop_watch(&child->shared->loop, runner->checks.turn_seconds_max);
    if (child->recording)
        sim_repeat_enter(child->recording);
    int status = runner->run(runner->owner, child->job.data);
    if (status == 0 && runner->checks.finds_leaks && lsan_check) {
        setitimer(ITIMER_VIRTUAL, &(struct itimerval){0}, NULL); /* this is no endless turn */
        child->shared->has_leaked = lsan_check() != 0;
    }
    child->shared->has_returned = true;
    if (runner->calls_exit_handlers)
        exit(status);
    fflush(NULL);
    _exit(status);
}

static int
child_start(const struct sim_runner *runner, struct child *child)
{
    sim_loop_prepare();
    fflush(NULL);
    child->pid = fork();
    if (child->pid == 0)
        child_main(runner, child);
    return child->pid < 0 ? -errno : 0;
}

/* Whether a signal comes from a person, a debugger or the kernel, and not from the seed's code. */
static bool
is_from_outside(int number)
{
    return number == SIGKILL || number == SIGTERM || number == SIGINT || number == SIGHUP ||
           number == SIGQUIT;
}

static void
note_end(struct child *child, int wait_status, const struct rusage *usage)
{
    struct sim_job *job = &child->job;
    child->pid = 0;
    job->cpu_ns = (uint64_t)(usage->ru_utime.tv_sec + usage->ru_stime.tv_sec) * SECOND_NS +
                  (uint64_t)(usage->ru_utime.tv_usec + usage->ru_stime.tv_usec) * 1000;
    job->status = SIM_JOB_CRASHED;
    sim_loop_describe(&child->shared->loop, job->backtrace, sizeof(job->backtrace));
    if (child->shared->loop.is_one_turn)
        snprintf(job->crash, sizeof(job->crash), "stopped in an endless loop");
    else if (WIFSIGNALED(wait_status))
        snprintf(job->crash, sizeof(job->crash), "ended by signal %d (%s)", WTERMSIG(wait_status),
                 strsignal(WTERMSIG(wait_status)));
    else if (child->shared->has_leaked)
        snprintf(job->crash, sizeof(job->crash), "LeakSanitizer has found a leak");
    else if (!child->shared->has_returned)
        snprintf(job->crash, sizeof(job->crash), "ended with status %d", WEXITSTATUS(wait_status));
    else
        job->status = WEXITSTATUS(wait_status);
    child->was_killed = WIFSIGNALED(wait_status) && is_from_outside(WTERMSIG(wait_status));
    if (job->status != 0) {
        job->crashes = child->shared->crashes;
        job->tail = child->shared->tail;
    }
}

/* **Returns** the index of the child that has ended, or -errno. */
static int
await_any(struct child *children, uint32_t count)
{
    for (;;) {
        struct rusage usage;
        int wait_status;
        pid_t pid = wait4(count == 1 ? children->pid : -1, &wait_status, 0, &usage);
        if (pid < 0 && errno != EINTR)
            return -errno;
        for (uint32_t i = 0; pid > 0 && i < count; i++) {
            if (children[i].pid != pid)
                continue;
            note_end(&children[i], wait_status, &usage);
            return (int)i;
        }
    }
}

int
sim_runner_one(const struct sim_runner *runner, struct sim_job *job)
{
    struct child child;
    if (!child_init(runner, &child))
        return -ENOMEM;
    memcpy(child.job.data, job->data, runner->data_bytes);
    child.job.cpu_seconds_max = job->cpu_seconds_max;
    int rc = child_start(runner, &child);
    if (rc == 0)
        rc = await_any(&child, 1);
    child.job.data = memcpy(job->data, child.job.data, runner->data_bytes);
    *job = child.job;
    child_deinit(runner, &child);
    return rc;
}

void
sim_job_print_notes(const struct sim_job *job)
{
    sim_crashes_print(&job->crashes, stdout);
    sim_tail_print(&job->tail, stdout);
    if (job->backtrace[0])
        printf("  stopped in: %s\n", job->backtrace);
    if (job->difference[0])
        printf("  %s\n", job->difference);
    fflush(stdout);
}

/* ---- many ---- */

struct pool {
    const struct sim_runner *runner;
    struct child *children;
    uint32_t count;
    bool is_stopped;
    uint64_t passed_count;
};

/* Decides whether to run a job a second time, to check that it is deterministic. A job that ran out
 * of processor time is not repeated, because it would only do so again, and one that was killed
 * has no end to compare. */
static bool
is_repeated(struct pool *pool, const struct child *child)
{
    const struct sim_checks *checks = &pool->runner->checks;
    if (!child->recording || child->job.backtrace[0] || child->was_killed ||
        child->job.status == EX_USAGE)
        return false;
    if (child->job.status != 0)
        return true;
    skein_assert(checks->repeat_every > 0); /* or the job would have no recording */
    pool->passed_count++;
    return pool->passed_count == 1 || pool->passed_count % checks->repeat_every == 0;
}

static void
repeat(struct pool *pool, struct child *first)
{
    const struct sim_runner *runner = pool->runner;
    struct sim_job *job = &first->job;
    struct child again;
    if (!child_init(runner, &again))
        return;
    memcpy(again.job.data, first->first_data, runner->data_bytes);
    again.job.cpu_seconds_max = job->cpu_seconds_max;
    again.recording = first->recording;
    first->recording = NULL;
    again.recording->is_repeating = true;
    again.shared->loop.is_repetition = true;
    again.shared->loop.given_up_ns = first->shared->loop.given_up_ns;
    if (child_start(runner, &again) == 0 && await_any(&again, 1) == 0 && !again.was_killed)
        sim_repeat_compare(again.recording, job, &again.job);
    if (job->status != 0 && again.job.status == job->status && !job->difference[0] &&
        !again.was_killed) {
        job->crashes = again.job.crashes;
        job->tail = again.job.tail;
    }
    child_deinit(runner, &again);
    if (!job->difference[0] || job->status != 0)
        return;
    job->status = 1;
    snprintf(job->crash, sizeof(job->crash), "two runs of this seed differ");
}

static int
end_one(struct pool *pool)
{
    int at = await_any(pool->children, pool->count);
    if (at < 0)
        return at;
    if (is_repeated(pool, &pool->children[at]))
        repeat(pool, &pool->children[at]);
    pool->is_stopped = !pool->runner->on_end(pool->runner->owner, &pool->children[at].job);
    child_deinit(pool->runner, &pool->children[at]);
    pool->children[at] = pool->children[--pool->count];
    return 0;
}

/* **Returns** 1 if a job was started, 0 if there are no more jobs, or -errno. */
static int
start_next(struct pool *pool)
{
    const struct sim_runner *runner = pool->runner;
    struct child child;
    int rc = 0;
    if (!child_init(runner, &child))
        return -ENOMEM;
    if (runner->next(runner->owner, &child.job)) {
        if (runner->checks.repeat_every > 0 && (child.recording = sim_repeat_open()))
            child.first_data =
                memcpy(mem_alloc(runner->data_bytes), child.job.data, runner->data_bytes);
        /* At the limit on processes, the job waits until another job has ended. */
        do
            rc = child_start(runner, &child);
        while (rc < 0 && pool->count > 0 && (rc = end_one(pool)) == 0 && !pool->is_stopped);
    }
    if (child.pid <= 0) {
        child_deinit(runner, &child);
        return rc;
    }
    pool->children[pool->count++] = child;
    return 1;
}

int
sim_runner_many(const struct sim_runner *runner)
{
    uint32_t count_max = sim_runner_job_count(runner);
    struct pool pool = {runner, mem_alloc(count_max * sizeof(struct child))};
    bool has_more = true;
    int rc = 0;
    while (rc >= 0 && !pool.is_stopped && (has_more || pool.count > 0)) {
        if (has_more && pool.count < count_max) {
            rc = start_next(&pool);
            has_more = rc > 0;
        } else {
            rc = end_one(&pool);
        }
    }
    while (pool.count > 0)
        child_deinit(runner, &pool.children[--pool.count]);
    mem_free(pool.children);
    return rc < 0 ? rc : 0;
}
