/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_WORK_H
#define CORE_WORK_H

#include <stdint.h>

/*
 * Runs Skein's own blocking calls. They use separate helper threads from skein_work, so that they
 * never wait behind the application's work.
 */

/* work_own - like skein_work. */
int64_t work_own(int64_t (*work)(void *arg), void *arg);

/*
 * work_until - like work_own, but with a deadline. When the deadline passes or the fiber is
 * cancelled, work that still waits for a helper thread is withdrawn. Work that is already running
 * is awaited, and @stop(@arg) is called on the shard to make it return early. @stop may be NULL,
 * and must not suspend. **Returns** the result of @work; -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED if it
 * never ran. *@out_reason is one of these two codes if the wait was interrupted, and otherwise 0.
 */
int64_t work_until(int64_t (*work)(void *arg), void (*stop)(void *arg), void *arg, int *out_reason,
                   uint64_t deadline_ns);

/*
 * work_statement - like work_until, for a statement of an embedded database. The application's SQL
 * can run for any length of time, so statements also have their own helper threads.
 */
int64_t work_statement(int64_t (*work)(void *arg), void (*stop)(void *arg), void *arg,
                       int *out_reason, uint64_t deadline_ns);

#endif
