/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Events, mutexes, conditions and futexes, as atomic accesses that wait for a value. No wait ends
 * spuriously or by a timeout, because that would hide a lost wake-up.
 */
#include "tests/interleavings/intercept.h"

#include <errno.h>
#include <linux/futex.h>
#include <linux/membarrier.h>
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>

#include "base/assert.h"
#include "core/backend/io_plain.h"
#include "core/backend/thread.h"
#include "tests/interleavings/internal.h"

#define CALLER __builtin_return_address(0)

/* A queue of waiters is a word with a bit for each thread, which sleeps on its word here. */
static uint32_t woken[CHECKER_THREAD_COUNT_MAX];
static struct futex {
    const void *address;
    uint32_t waiters;
} futexes[16];
uint32_t checked_descriptor;

void
waiting_reset(void)
{
    memset(woken, 0, sizeof(woken));
    memset(futexes, 0, sizeof(futexes));
    checked_descriptor = 0;
}

static uint64_t
update(const char *name, void *caller, void *word, int order,
       uint64_t (*fn)(uint64_t old, uint64_t operand), uint64_t operand)
{
    return atomics_access(&(struct access){name, caller, word, 4, order, order, fn, operand});
}

/* Waits until @word is @value, and then inverts it. */
static void
await_and_flip(const char *name, void *caller, void *word, int order, bool value)
{
    atomics_access(&(struct access){name, caller, word, 4, order, order, atomics_replace, !value,
                                    ACCESS_WAITS, value});
}

void
checker_event_set(uint32_t *event)
{
    update("set event", CALLER, event, __ATOMIC_RELEASE, atomics_replace, 1);
}

void
checker_event_wait(uint32_t *event)
{
    checker_note("sleep", event, 0, CALLER);
    await_and_flip("wake up", CALLER, event, __ATOMIC_ACQUIRE, true);
}

int
checked_lock(pthread_mutex_t *mutex)
{
    await_and_flip("lock", CALLER, mutex, __ATOMIC_ACQUIRE, false);
    return 0;
}

int
checked_unlock(pthread_mutex_t *mutex)
{
    atomics_store(&(struct access){"unlock", CALLER, mutex, 4, __ATOMIC_RELEASE});
    return 0;
}

int
checked_destroy(void *object)
{
    races_access(object, 4, true, CALLER);
    return 0;
}

/* ---- queues of waiters ---- */

static uint64_t
with_bits(uint64_t old, uint64_t bits)
{
    return old | bits;
}

static uint64_t
without_bits(uint64_t old, uint64_t bits)
{
    return old & ~bits;
}

static void
sleep_in_queue(void *caller)
{
    checker_note("sleep", NULL, 0, caller);
    await_and_flip("wake up", caller, &woken[checker_thread], __ATOMIC_RELAXED, true);
}

static void
wake(uint64_t waiters, void *caller)
{
    for (unsigned i = 0; i < CHECKER_THREAD_COUNT_MAX; i++)
        if (waiters >> i & 1)
            update("wake", caller, &woken[i], __ATOMIC_RELAXED, atomics_replace, 1);
}

int
checked_wait(pthread_cond_t *condition, pthread_mutex_t *mutex)
{
    update("enqueue", CALLER, condition, __ATOMIC_RELAXED, with_bits, 1u << checker_thread);
    checked_unlock(mutex);
    sleep_in_queue(CALLER);
    return checked_lock(mutex);
}

/* Removes any one of the waiters, and stores its bit at the address @out_bit. */
static uint64_t
without_any_one(uint64_t waiters, uint64_t out_bit)
{
    uint64_t rest = waiters;
    for (unsigned skipped = checker_choose((unsigned)__builtin_popcountll(waiters)); skipped > 0;
         skipped--)
        rest &= rest - 1;
    *(uint64_t *)(uintptr_t)out_bit = rest & -rest;
    return waiters & ~(rest & -rest);
}

int
checked_signal(pthread_cond_t *condition)
{
    uint64_t bit = 0;
    update("signal", CALLER, condition, __ATOMIC_RELAXED, without_any_one, (uintptr_t)&bit);
    wake(bit, CALLER);
    return 0;
}

int
checked_broadcast(pthread_cond_t *condition)
{
    wake(update("broadcast", CALLER, condition, __ATOMIC_RELAXED, atomics_replace, 0), CALLER);
    return 0;
}

/* ---- system calls ---- */

static uint32_t *
waiters_of(const void *address)
{
    struct futex *futex = futexes;
    for (; futex->address && futex->address != address; futex++)
        skein_assert(futex + 1 < futexes + BASE_COUNT_OF(futexes));
    futex->address = address;
    return &futex->waiters;
}

/* As in the kernel, a waiter joins the queue before it compares the value. */
static long
futex_wait(uint32_t *address, uint32_t expected, void *caller)
{
    uint32_t *waiters = waiters_of(address), bit = 1u << checker_thread;
    update("enqueue", caller, waiters, __ATOMIC_ACQ_REL, with_bits, bit);
    if (atomics_access(&(struct access){"load", caller, address, 4}) != expected &&
        update("dequeue", caller, waiters, __ATOMIC_RELAXED, without_bits, bit) & bit) {
        errno = EAGAIN;
        return -1;
    }
    sleep_in_queue(caller);
    return 0;
}

long
checked_syscall(long number, ...)
{
    va_list arguments;
    long result = 0;
    va_start(arguments, number);
    if (number == SYS_membarrier) {
        if (va_arg(arguments, int) == MEMBARRIER_CMD_PRIVATE_EXPEDITED)
            atomics_fence(FENCE_ALL_THREADS, CALLER);
    } else {
        skein_assert(number == SYS_futex);
        uint32_t *address = va_arg(arguments, uint32_t *);
        int operation = va_arg(arguments, int);
        uint32_t value = va_arg(arguments, uint32_t);
        if (operation == FUTEX_WAIT_PRIVATE) {
            result = futex_wait(address, value, CALLER);
        } else {
            skein_assert(operation == FUTEX_WAKE_PRIVATE && value >= CHECKER_THREAD_COUNT_MAX);
            wake(update("wake all", CALLER, waiters_of(address), __ATOMIC_ACQ_REL, atomics_replace,
                        0),
                 CALLER);
        }
    }
    va_end(arguments);
    return result;
}

ssize_t
checked_write(int fd, const void *data, size_t bytes)
{
    checker_event_set(&checked_descriptor);
    return (ssize_t)bytes;
}

int
checked_thread_start(pthread_t *out_thread, void *(*run)(void *arg), void *arg)
{
    *out_thread = (pthread_t)(uintptr_t)checker_start(run, arg);
    return 0;
}

int
checked_join(pthread_t thread, void **out_result)
{
    checker_join((unsigned)(uintptr_t)thread);
    return 0;
}

/* A loop that yields waits for the other threads, so it goes on when they can do no more. */
int
checked_yield(void)
{
    checker_settle();
    return 0;
}

/* Time stands still. */
uint64_t
checked_monotonic_ns(void)
{
    return 1000000000;
}

int
checked_clock_gettime(clockid_t clock, struct timespec *out_time)
{
    *out_time = (struct timespec){.tv_sec = 1};
    return 0;
}
