/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The watchdog's thread, which detects blocked shards. It measures time by counting its own ticks,
 * so that no shard is reported merely because the whole process was paused. It starts a separate
 * thread to log each report, because a log that nobody reads may be what has blocked the shard, and
 * would block the watchdog too.
 */
#include "core/sched/watchdog.h"

#include <errno.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/syscall.h>
#endif

#include "base/list.h"
#include "base/units.h"
#include "core/backend/thread.h"
#include "core/process/blocked_report.h"
#include "core/sched/stall.h"
#include "obs/log_thread.h"

#define TICK_NS (500 * MS_NS)

#ifdef __APPLE__ /* macOS condition variables support no other clock */
#define TICK_CLOCK CLOCK_REALTIME
#else
#define TICK_CLOCK CLOCK_MONOTONIC
#endif

struct watchdog {
    pthread_mutex_t lifecycle_lock; /* held while the thread starts or ends; taken before `lock` */
    pthread_t thread;
    bool has_thread;

    pthread_mutex_t lock;
    pthread_cond_t emptied; /* initialized only while the thread exists */
    struct skein_list entries;
    uint64_t stopping_ns; /* the time since the shutdown signal was seen */
    pthread_t reporter;
    bool has_reporter;

    atomic_bool is_reporting; /* while this is set, `report` belongs to the reporter */
    struct blocked_report report;
    _Atomic uint64_t shutdown_timeout_ns;
    atomic_bool is_stopping;

    /* When the latest tick was due and when it came, and when the next one is due, on TICK_CLOCK.
     * No tick is due while there is no thread. */
    _Atomic uint64_t last_due_ns, last_tick_ns, next_due_ns;
};

static struct watchdog watchdog;

/*
 * Resets the watchdog's state. This also runs in a forked child, which has none of the threads, and
 * starts a new watchdog if it runs a shard.
 */
static void
reset(void)
{
    watchdog = (struct watchdog){.lifecycle_lock = PTHREAD_MUTEX_INITIALIZER,
                                 .lock = PTHREAD_MUTEX_INITIALIZER};
    list_init(&watchdog.entries);
}

static void
set_up(void)
{
    reset();
    (void)pthread_atfork(NULL, NULL, reset);
}

static void
set_up_once(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, set_up);
}

static void *
reporter_main(void *unused)
{
    blocked_report_log(&watchdog.report);
    watchdog.is_reporting = false;
    return NULL;
}

/*
 * Starts a thread that logs a report about the shard of @entry. Returns false if no report was
 * started, in which case the caller may try again later.
 */
static bool
report(const struct watchdog_entry *entry, bool ends_process)
{
    if (watchdog.is_reporting)
        return false;
    blocked_report_init(&watchdog.report, entry);
    watchdog.report.ends_process = ends_process;
    if (!ends_process && entry->turn_ns != entry->seen_turn_ns)
        return false;
    if (watchdog.has_reporter)
        pthread_join(watchdog.reporter, NULL);
    watchdog.is_reporting = true;
    watchdog.has_reporter = thread_start(&watchdog.reporter, reporter_main, NULL) == 0;
    if (!watchdog.has_reporter)
        watchdog.is_reporting = false;
    return watchdog.has_reporter;
}

/*
 * Reports the blocked shard and exits. That is as safe as a crash, because whatever a node has
 * acknowledged is on disk.
 */
static _Noreturn void
end_process(const struct watchdog_entry *entry)
{
    const struct timespec pause = {.tv_nsec = 10 * MS_NS};
    bool is_reported = false;
    for (uint64_t waited_ns = 0; waited_ns < SECOND_NS; waited_ns += (uint64_t)pause.tv_nsec) {
        if (!is_reported)
            is_reported = report(entry, true);
        else if (!watchdog.is_reporting)
            break;
        nanosleep(&pause, NULL);
    }
    _exit(1);
}

/*
 * Returns whether a stuck shard has held up the shutdown for too long. If the shard's current turn
 * (iteration of its event loop) began after the shutdown signal, only the time that its thread
 * slept counts. A turn that computes may be doing the shutdown's own work: a healthy node frees all
 * its tables in one turn, which takes longer the more data it has.
 */
static bool
prevents_shutdown(const struct watchdog_entry *entry, uint64_t timeout_ns)
{
    if (timeout_ns == 0 || watchdog.stopping_ns < timeout_ns)
        return false;
    if (entry->stuck_ns >= watchdog.stopping_ns)
        return true;
    return entry->slept_ns >= timeout_ns && entry->slept_ns >= STALL_LOST_NS;
}

static void
check(struct watchdog_entry *entry, uint64_t timeout_ns)
{
    uint64_t turn_ns = entry->turn_ns;
    if (turn_ns == 0 || turn_ns != entry->seen_turn_ns) {
        entry->seen_turn_ns = turn_ns;
        entry->stuck_ns = entry->slept_ns = 0;
        entry->report_ns = STALL_LOST_NS;
        return;
    }
    bool is_runnable = blocked_report_is_runnable(entry->thread_id);
    entry->stuck_ns += TICK_NS;
    if (!is_runnable)
        entry->slept_ns += TICK_NS;
    if (entry->stuck_ns < STALL_LOST_NS)
        return;
    if (prevents_shutdown(entry, timeout_ns))
        end_process(entry);
    /* Report only a sleeping shard. The stall detector reports a shard that is computing, with a
     * backtrace.
     */
    if (!is_runnable && entry->stuck_ns >= entry->report_ns && report(entry, false))
        entry->report_ns = entry->stuck_ns + STALL_PERIOD_NS;
}

static void
tick(void)
{
    uint64_t timeout_ns = watchdog.shutdown_timeout_ns;
    sigset_t pending;
    watchdog.stopping_ns = watchdog.is_stopping ? watchdog.stopping_ns + TICK_NS : 0;
    /*
     * Also treat a pending SIGTERM or SIGINT as the start of a shutdown, because the shard that
     * should read the signal may itself be blocked.
     */
    if (timeout_ns > 0 && sigpending(&pending) == 0 &&
        (sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1))
        watchdog.is_stopping = true;
    list_for_each (link, &watchdog.entries)
        check(LIST_ENTRY(link, struct watchdog_entry, link), timeout_ns);
}

static uint64_t
tick_clock_ns(void)
{
    struct timespec now;
    clock_gettime(TICK_CLOCK, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

/* How much of the time since @begun_ns a tick has lost that was due at @due_ns and came at
 * @came_ns. If it was very late, the pause may have begun right after the tick before it. */
static uint64_t
lost_ns(uint64_t begun_ns, uint64_t due_ns, uint64_t came_ns)
{
    uint64_t from_ns = came_ns > due_ns + TICK_NS / 2 ? due_ns - TICK_NS : due_ns;
    if (from_ns < begun_ns)
        from_ns = begun_ns;
    return due_ns != 0 && came_ns > from_ns ? came_ns - from_ns : 0;
}

uint64_t
watchdog_without_pause(uint64_t ns)
{
    /* After a pause the caller may run before the watchdog does, whose tick is then overdue. */
    uint64_t next_due_ns = watchdog.next_due_ns, now_ns = tick_clock_ns();
    uint64_t begun_ns = now_ns > ns ? now_ns - ns : 0;
    uint64_t paused_ns = lost_ns(begun_ns, next_due_ns, now_ns) +
                         lost_ns(begun_ns, watchdog.last_due_ns, watchdog.last_tick_ns);
    return ns > paused_ns ? ns - paused_ns : 0;
}

static void *
watchdog_main(void *unused)
{
    pthread_mutex_lock(&watchdog.lock);
    while (!list_is_empty(&watchdog.entries)) {
        uint64_t due_ns = tick_clock_ns() + TICK_NS;
        watchdog.next_due_ns = due_ns;
        const struct timespec until = {(time_t)(due_ns / SECOND_NS), (long)(due_ns % SECOND_NS)};
        if (pthread_cond_timedwait(&watchdog.emptied, &watchdog.lock, &until) != ETIMEDOUT)
            continue;
        watchdog.last_due_ns = due_ns;
        watchdog.last_tick_ns = tick_clock_ns();
        tick();
    }
    watchdog.last_due_ns = 0;
    watchdog.next_due_ns = 0;
    pthread_mutex_unlock(&watchdog.lock);
    return NULL;
}

static void
start_thread(void)
{
    pthread_condattr_t attributes;
    pthread_condattr_init(&attributes);
#ifndef __APPLE__
    pthread_condattr_setclock(&attributes, TICK_CLOCK);
#endif
    pthread_cond_init(&watchdog.emptied, &attributes);
    pthread_condattr_destroy(&attributes);
    int rc = thread_start(&watchdog.thread, watchdog_main, NULL);
    watchdog.has_thread = rc == 0;
    if (rc == 0)
        return;
    pthread_cond_destroy(&watchdog.emptied);
    skein_log(SKEIN_LOG_WARN, "stall", "cannot start the thread that reports blocked shards",
              "error=\"%s\"", skein_error_text(rc));
}

void
watchdog_add(struct watchdog_entry *entry, const struct skein_shard *shard)
{
    set_up_once();
    *entry =
        (struct watchdog_entry){.shard = shard, .sink = log_sink_variable(), .thread_id = getpid()};
#ifdef __linux__
    entry->thread_id = syscall(SYS_gettid);
#endif
    pthread_mutex_lock(&watchdog.lifecycle_lock);
    pthread_mutex_lock(&watchdog.lock);
    list_push_back(&watchdog.entries, &entry->link);
    pthread_mutex_unlock(&watchdog.lock);
    if (!watchdog.has_thread)
        start_thread();
    pthread_mutex_unlock(&watchdog.lifecycle_lock);
}

void
watchdog_remove(struct watchdog_entry *entry)
{
    pthread_mutex_lock(&watchdog.lifecycle_lock);
    pthread_mutex_lock(&watchdog.lock);
    /* A forked child may close a shard of its parent, which is not in the child's list. */
    list_for_each_safe (link, &watchdog.entries)
        if (link == &entry->link)
            list_remove(link);
    bool is_last = list_is_empty(&watchdog.entries), had_reporter = watchdog.has_reporter;
    pthread_t reporter = watchdog.reporter;
    watchdog.has_reporter = false;
    pthread_mutex_unlock(&watchdog.lock);
    /* Wait for the reporter, because the shard's sink may be freed once this function has returned.
     */
    if (had_reporter)
        pthread_join(reporter, NULL);
    if (is_last && watchdog.has_thread) {
        pthread_cond_signal(&watchdog.emptied);
        pthread_join(watchdog.thread, NULL);
        pthread_cond_destroy(&watchdog.emptied);
        watchdog.has_thread = false;
    }
    pthread_mutex_unlock(&watchdog.lifecycle_lock);
}

void
watchdog_limit_shutdown(uint64_t timeout_ns)
{
    set_up_once();
    /*
     * When the limit is turned on, forget any earlier shutdown signal, because the program has
     * handled that signal itself.
     */
    if (atomic_exchange(&watchdog.shutdown_timeout_ns, timeout_ns) == 0)
        watchdog.is_stopping = false;
}

void
watchdog_note_signal(int number)
{
    if (number == SIGTERM || number == SIGINT)
        watchdog.is_stopping = true;
}
