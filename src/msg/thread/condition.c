/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/thread/condition.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdbool.h>
#include <time.h>

#include "base/units.h"

#ifdef __linux__
#include <sys/syscall.h>
#include <unistd.h>
#endif

#include "skein/error.h"
#include "skein/shard.h"

uint64_t
condition_deadline(int timeout_ms)
{
    if (timeout_ms < 0)
        return SKEIN_NEVER;
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec +
           (uint64_t)timeout_ms * 1000000;
}

static struct timespec
timespec_of(uint64_t ns)
{
    return (struct timespec){(time_t)(ns / SECOND_NS), (long)(ns % SECOND_NS)};
}

#ifdef __linux__

/* From linux/futex.h, which musl's compiler does not find. */
enum { WAIT_PRIVATE = 128, WAKE_PRIVATE = 129 };

void
condition_init(struct condition *condition)
{
    atomic_init(&condition->sequence, 0);
    atomic_init(&condition->has_waiters, false);
}

void
condition_deinit(struct condition *condition)
{
}

static bool
is_fault(int number)
{
    return number == SIGSEGV || number == SIGBUS || number == SIGFPE || number == SIGILL ||
           number == SIGABRT || number == SIGTRAP || number == SIGSYS;
}

/* The kernel honors SA_RESTART only in a wait without a timeout, and does not say which signal
 * ended another one. A program whose handlers all ask for a restart must never see EINTR. */
static bool
all_handlers_restart(void)
{
    sigset_t blocked;
    bool found = false;
    pthread_sigmask(SIG_BLOCK, NULL, &blocked);
    for (int number = 1; number < NSIG; number++) {
        struct sigaction action;
        if (is_fault(number) || sigismember(&blocked, number) == 1 ||
            sigaction(number, NULL, &action) < 0 || action.sa_handler == SIG_IGN)
            continue;
        /* A handler with SA_RESETHAND is gone by now, but its flags remain. */
        if (action.sa_handler == SIG_DFL && !(action.sa_flags & SA_RESETHAND))
            continue;
        if (!(action.sa_flags & SA_RESTART))
            return false;
        found = true;
    }
    return found;
}

int
condition_wait(struct condition *condition, pthread_mutex_t *lock, uint64_t deadline_ns)
{
    bool timed = deadline_ns != SKEIN_NEVER;
    uint64_t now_ns = timed ? condition_deadline(0) : 0;
    if (deadline_ns <= now_ns)
        return -SKEIN_ETIMEDOUT;
    struct timespec left = timespec_of(deadline_ns - now_ns);
    /* In this order, a broadcast that clears the flag also changes the sequence that was read. */
    unsigned sequence = atomic_load(&condition->sequence);
    atomic_store(&condition->has_waiters, true);
    pthread_mutex_unlock(lock);
    long rc = syscall(SYS_futex, &condition->sequence, WAIT_PRIVATE, sequence, timed ? &left : NULL,
                      NULL, 0);
    bool interrupted = rc < 0 && errno == EINTR && !(timed && all_handlers_restart());
    pthread_mutex_lock(lock);
    return interrupted ? -EINTR : 0;
}

void
condition_broadcast(struct condition *condition)
{
    if (!atomic_load(&condition->has_waiters) || !atomic_exchange(&condition->has_waiters, false))
        return;
    atomic_fetch_add(&condition->sequence, 1);
    syscall(SYS_futex, &condition->sequence, WAKE_PRIVATE, INT_MAX, NULL, NULL, 0);
}

#else

void
condition_init(struct condition *condition)
{
    pthread_condattr_t monotonic;
    pthread_condattr_init(&monotonic);
#ifndef __APPLE__
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
#endif
    pthread_cond_init(&condition->posix, &monotonic);
    pthread_condattr_destroy(&monotonic);
}

void
condition_deinit(struct condition *condition)
{
    pthread_cond_destroy(&condition->posix);
}

int
condition_wait(struct condition *condition, pthread_mutex_t *lock, uint64_t deadline_ns)
{
    if (deadline_ns == SKEIN_NEVER)
        return -pthread_cond_wait(&condition->posix, lock);
    uint64_t now_ns = condition_deadline(0);
    if (deadline_ns <= now_ns)
        return -SKEIN_ETIMEDOUT;
#ifdef __APPLE__ /* its conditions have no monotonic clock */
    struct timespec left = timespec_of(deadline_ns - now_ns);
    pthread_cond_timedwait_relative_np(&condition->posix, lock, &left);
#else
    struct timespec until = timespec_of(deadline_ns);
    pthread_cond_timedwait(&condition->posix, lock, &until);
#endif
    return 0;
}

void
condition_broadcast(struct condition *condition)
{
    pthread_cond_broadcast(&condition->posix);
}

#endif
