/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/watch.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/have.h"
#include "base/mem.h"
#include "core/sched/internal.h"
#include "core/sched/preempt.h"
#include "core/sched/stall.h"
#include "core/sched/watchdog.h"
#include "core/stand_in.h"
#include "skein/metrics.h"

#ifdef SKEIN_VALGRIND
#include <valgrind/valgrind.h>
#else
#define RUNNING_ON_VALGRIND 0
#endif

#define WATCH_READS_MAX 256
#define WATCH_SKIP_COUNT 32

struct watch {
    uint64_t stall_ns;
    uint64_t tick_ns; /* the resolution of the coarse clock */
    struct stall_budget budget;
    bool reporting;
    struct watchdog_entry watchdog;

    /*
     * These fields are shared with the signal handler, which runs on the same thread and only while
     * `shard` is set.
     */
    struct skein_shard *volatile shard;
    uint64_t begun_ns;
    struct stall stall; /* frame_count is 0 until the signal has taken a sample */
    bool lost;          /* the handler has already reported this turn on standard error */
    struct preempt preempt;

    uint64_t read_ns;    /* the last reading of the clock */
    uint32_t read_count; /* how many readings in a row have returned that value */
    bool skipping;       /* the clock is read only after several fibers have run */
    /*
     * Set permanently once a stall has happened while `skipping` was on, because the stalled fiber
     * could then not be named.
     */
    bool never_skip;
    uint64_t longest_ns; /* the longest gap between two readings in this turn */
    const char *longest_name;

#if HAVE_THREAD_TIMERS
    bool has_timer;
    timer_t timer;
    const char *stack_low, *stack_high; /* the bounds of the thread's own stack */
#endif
};

static const struct skein_metric rows[] = {
    {"skein_shard_stalls_total",
     "Times that a fiber ran without yielding for longer than the stall limit, which is 25 ms by "
     "default.",
     SKEIN_COUNTER, SKEIN_FIELD(struct watch, budget.total)},
    {"skein_shard_stalls_unreported_total", "Stalls that the rate limit kept out of the log.",
     SKEIN_COUNTER, SKEIN_FIELD(struct watch, budget.total_suppressed)},
};

#ifndef CLOCK_MONOTONIC_COARSE
#define CLOCK_MONOTONIC_COARSE CLOCK_MONOTONIC
#endif

static uint64_t
clock_ns(void)
{
    struct timespec now;
    struct stand_in *left = stand_in_leave(); /* use the real clock even in a simulation */
    clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    stand_in_return(left);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

/*
 * Returns a lower bound on an elapsed time, since the difference of two coarse readings may be one
 * tick too long.
 */
static uint64_t
at_least_ns(const struct watch *watch, uint64_t difference_ns)
{
    return difference_ns > watch->tick_ns ? difference_ns - watch->tick_ns : 0;
}

#if HAVE_THREAD_TIMERS

#include <sys/syscall.h>

#define WATCH_SIGNAL SIGURG
#define PERIOD_NS_MIN 1000000u
#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid
#endif

static void
look(struct watch *watch, const struct skein_shard *shard, void *machine)
{
    struct stall *stall = &watch->stall;
    uint64_t taken_ns = at_least_ns(watch, clock_ns() - watch->begun_ns);
    if (taken_ns < stall->look_after_ns)
        return;
    const struct skein_fiber *fiber = shard->running;
    const char *low = watch->stack_low, *high = watch->stack_high;
    stall->at_least_ns = taken_ns;
    stall->look_after_ns *= 2;
    stall->fiber = fiber ? fiber->name : NULL;
    if (fiber) {
        low = fiber->stack->low;
        high = low + fiber->stack->usable_bytes;
    }
    stall->frame_count = stall_frames(machine, low, high, stall->frames);
    if (taken_ns >= STALL_LOST_NS && !watch->lost) {
        watch->lost = true;
        stall_write(stall);
    }
}

static void
on_signal(int number, siginfo_t *info, void *machine)
{
    int saved_errno = errno;
    struct watch *watch = info->si_code == SI_TIMER ? info->si_value.sival_ptr : NULL;
    if (watch && watch->shard) {
        look(watch, watch->shard, machine);
        preempt_tick(&watch->preempt);
    }
    errno = saved_errno;
}

static bool
take_signal(void)
{
    struct sigaction before,
        action = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_RESTART};
    if (sigaction(WATCH_SIGNAL, NULL, &before) < 0)
        return false;
    bool ours = (before.sa_flags & SA_SIGINFO) && before.sa_sigaction == on_signal;
    bool free_one = !(before.sa_flags & SA_SIGINFO) &&
                    (before.sa_handler == SIG_DFL || before.sa_handler == SIG_IGN);
    if (ours)
        return true;
    sigemptyset(&action.sa_mask);
    sigaddset(&action.sa_mask, PREEMPT_SIGNAL);
    return free_one && sigaction(WATCH_SIGNAL, &action, NULL) == 0;
}

static void
set_blocked(bool blocked)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, WATCH_SIGNAL);
    pthread_sigmask(blocked ? SIG_BLOCK : SIG_UNBLOCK, &set, NULL);
}

static void
find_stack(struct watch *watch)
{
    pthread_attr_t attributes;
    void *low;
    size_t bytes;
    if (pthread_getattr_np(pthread_self(), &attributes) != 0)
        return;
    if (pthread_attr_getstack(&attributes, &low, &bytes) == 0) {
        watch->stack_low = low;
        watch->stack_high = watch->stack_low + bytes;
    }
    pthread_attr_destroy(&attributes);
}

static void
start_timer(struct watch *watch)
{
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID,
                             .sigev_signo = WATCH_SIGNAL,
                             .sigev_value.sival_ptr = watch};
    event.sigev_notify_thread_id = (pid_t)syscall(SYS_gettid);
    if (!take_signal() || timer_create(CLOCK_THREAD_CPUTIME_ID, &event, &watch->timer) < 0)
        return;
    watch->has_timer = true;
    find_stack(watch);
    set_blocked(false);
    uint64_t period_ns = watch->stall_ns / 2 > PERIOD_NS_MIN ? watch->stall_ns / 2 : PERIOD_NS_MIN;
    struct timespec period = {.tv_sec = (time_t)(period_ns / 1000000000u),
                              .tv_nsec = (long)(period_ns % 1000000000u)};
    timer_settime(watch->timer, 0, &(struct itimerspec){period, period}, NULL);
}

static void
stop_timer(struct watch *watch)
{
    if (!watch->has_timer)
        return;
    struct timespec now = {0};
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, WATCH_SIGNAL);
    /* Block the signal and discard pending ones, so that no handler uses the watch after it is
     * freed.
     */
    set_blocked(true);
    timer_delete(watch->timer);
    while (sigtimedwait(&set, NULL, &now) > 0)
        ;
    set_blocked(false);
}

#else

static void
start_timer(struct watch *watch)
{
}

static void
stop_timer(struct watch *watch)
{
}

#endif

struct watch *
watch_open(uint64_t stall_ns)
{
    if (stall_ns == SKEIN_NEVER || RUNNING_ON_VALGRIND)
        return NULL;
    struct watch *watch = mem_zalloc(sizeof(*watch));
    struct timespec tick = {0};
    clock_getres(CLOCK_MONOTONIC_COARSE, &tick);
    watch->stall_ns = stall_ns;
    watch->tick_ns = (uint64_t)tick.tv_nsec;
    start_timer(watch);
    return watch;
}

void
watch_close(struct watch *watch)
{
    if (!watch)
        return;
    stop_timer(watch);
    mem_free(watch);
}

struct preempt *
watch_preempt(struct watch *watch)
{
    return &watch->preempt;
}

void
watch_attach(struct skein_shard *shard)
{
    if (shard->watch.watch || shard->backend->ops->virtual_time)
        return;
    struct watch *watch = shard->watch.watch = watch_open(shard->stall_ns);
    if (!watch)
        return;
    watchdog_add(&watch->watchdog, shard);
    (void)!skein_metrics_add(shard->metrics, watch, rows, BASE_COUNT_OF(rows), NULL, 0);
}

void
watch_detach(struct skein_shard *shard)
{
    /* A simulated shard only borrows its watch from the simulator. */
    if (!shard->watch.watch || shard->backend->ops->virtual_time)
        return;
    watchdog_remove(&shard->watch.watch->watchdog);
    skein_metrics_remove(shard->metrics, shard->watch.watch);
    watch_close(shard->watch.watch);
    shard->watch.watch = NULL;
}

void
watch_begin(struct skein_shard *shard)
{
    struct watch *watch = shard->watch.watch;
    if (!watch)
        return;
    watch->begun_ns = watch->read_ns = clock_ns();
    atomic_store_explicit(&watch->watchdog.turn_ns, watch->begun_ns, memory_order_relaxed);
    watch->stall.look_after_ns = watch->stall_ns;
    watch->stall.frame_count = 0;
    watch->lost = watch->skipping = false;
    watch->longest_ns = watch->read_count = 0;
    shard->watch.skip_count = 1;
    atomic_signal_fence(memory_order_seq_cst);
    watch->shard = shard;
}

void
watch_read_clock(struct skein_shard *shard, const char *name)
{
    struct watch *watch = shard->watch.watch;
    uint64_t now_ns = clock_ns(), gap_ns = now_ns - watch->read_ns;
    if (gap_ns > watch->longest_ns) {
        watch->longest_ns = gap_ns;
        watch->longest_name = watch->skipping ? "unknown" : name;
        watch->never_skip |= watch->skipping && gap_ns > watch->stall_ns;
    }
    watch->read_count = gap_ns ? 0 : watch->read_count + 1;
    watch->read_ns = now_ns;
    watch->skipping = watch->read_count > WATCH_READS_MAX && !watch->never_skip;
    shard->watch.skip_count = watch->skipping ? WATCH_SKIP_COUNT : 1;
}

static void
report_turn(struct skein_shard *shard, struct watch *watch)
{
    struct stall *stall = &watch->stall;
    /*
     * Name the fiber that ran longest, without a backtrace, if the signal took no sample, or if
     * that fiber took most of the turn but the signal sampled another. The signal comes only while
     * the thread computes, so it misses a fiber that blocks.
     */
    bool mostly_one = watch->longest_ns > stall->at_least_ns / 2;
    if (stall->frame_count == 0 || (mostly_one && watch->longest_name != stall->fiber)) {
        stall->fiber = watch->longest_name;
        stall->frame_count = 0;
    }
    watch->reporting = true;
    stall_report(shard, &watch->budget, stall, watch->read_ns);
    watch->reporting = false;
}

void
watch_end(struct skein_shard *shard)
{
    struct watch *watch = shard->watch.watch;
    if (!watch)
        return;
    watch->shard = NULL;
    atomic_signal_fence(memory_order_seq_cst);
    watch_read_clock(shard, NULL);
    shard->watch.skip_count = 0;
    struct stall *stall = &watch->stall;
    stall->at_least_ns = at_least_ns(watch, watch->read_ns - watch->begun_ns);
    if (stall->at_least_ns >= watch->stall_ns)
        report_turn(shard, watch);
    /*
     * Tell the watchdog only now that the turn has ended, so that it also notices if writing the
     * stall report blocks.
     */
    atomic_store_explicit(&watch->watchdog.turn_ns, 0, memory_order_relaxed);
}

bool
watch_is_reporting(const struct watch *watch)
{
    return watch && watch->reporting;
}
