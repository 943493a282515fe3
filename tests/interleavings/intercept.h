/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_INTERLEAVINGS_INTERCEPT_H
#define TESTS_INTERLEAVINGS_INTERCEPT_H

/* Precedes each file that is checked, and leads its calls for threads and time to waiting.c. */

#include <pthread.h>
#include <sched.h>
#include <stdint.h>
#include <time.h>
#include <unistd.h>

#if __GNUC__ >= 11 /* it warns that ThreadSanitizer lacks fences, which the checker has */
#pragma GCC diagnostic ignored "-Wtsan"
#endif

/* A ring that is soon full keeps the cases short. */
#define MAILBOX_SLOT_COUNT 2u
#define MAILBOX_BATCH_COUNT 1u

int checked_lock(pthread_mutex_t *mutex);
int checked_unlock(pthread_mutex_t *mutex);
int checked_wait(pthread_cond_t *condition, pthread_mutex_t *mutex);
int checked_signal(pthread_cond_t *condition);
int checked_broadcast(pthread_cond_t *condition);
int checked_destroy(void *object);
int checked_join(pthread_t thread, void **out_result);
int checked_yield(void);
/* Every descriptor is the same eventfd, and a write sets this event. */
extern uint32_t checked_descriptor;
ssize_t checked_write(int fd, const void *data, size_t bytes);
long checked_syscall(long number, ...);
int checked_clock_gettime(clockid_t clock, struct timespec *out_time);

#define pthread_mutex_lock checked_lock
#define pthread_mutex_unlock checked_unlock
#define pthread_mutex_destroy checked_destroy
#define pthread_cond_wait checked_wait
#define pthread_cond_signal checked_signal
#define pthread_cond_broadcast checked_broadcast
#define pthread_cond_destroy checked_destroy
#define pthread_join checked_join
#define sched_yield checked_yield
#define write(...) checked_write(__VA_ARGS__)
#define syscall checked_syscall
#define clock_gettime checked_clock_gettime
/* Skein's own headers declare these. */
#define plain_run checked_run
#define thread_start checked_thread_start
#define plain_monotonic_ns checked_monotonic_ns

#endif
