/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_WORK_H
#define CORE_WORK_H

#include <stdint.h>

/*
 * work_until - like skein_work, but with a deadline. When it passes or the fiber is cancelled, work
 * that still waits for a helper thread is withdrawn. Work that is running is waited for, and
 * @stop(@arg), which may be NULL, is called on the shard to make it return early. @stop must not
 * suspend.
 * **Returns** the result of @work; -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED if it never ran.
 * *@out_reason is one of these two codes if the wait was interrupted, and otherwise 0.
 */
int64_t work_until(int64_t (*work)(void *arg), void (*stop)(void *arg), void *arg, int *out_reason,
                   uint64_t deadline_ns);

#endif
